//! Checks the threads without which the node does nothing: `consensus`, `log-writer` and `apply`. Each gets a
//! question, and the next look collects the answers, so nothing waits for them.

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_raft::Handle;
use pickbox_raft::api::Command;
use pickbox_types::requests::{Freshness, Query, Request};

/// Looks without an answer after which the log names the thread that hangs.
const LOOKS_MAX: u32 = 2;

/// Questions the threads, round after round.
#[derive(Debug)]
pub(crate) struct Watchdog {
    log: Handle,
    engine: Sender<Request>,
    /// Consensus and the log writer.
    log_beat: Heartbeat,
    engine_beat: Heartbeat,
    /// Looks at this round that found an answer missing.
    looks: u32,
}

/// The question to one thread in a round.
#[derive(Debug)]
enum Heartbeat {
    /// Not asked yet: there was no room for the question.
    Unasked,
    Asked(Receiver<()>),
    Heard,
}

impl Watchdog {
    pub(crate) fn new(log: Handle, engine: Sender<Request>) -> Self {
        Self {
            log,
            engine,
            log_beat: Heartbeat::Unasked,
            engine_beat: Heartbeat::Unasked,
            looks: 0,
        }
    }

    /// Collects answers, and asks what was not asked yet. Returns whether all have answered since the last time
    /// that it returned true; then the next round begins.
    pub(crate) fn look(&mut self) -> bool {
        self.exchange();
        if !matches!((&self.log_beat, &self.engine_beat), (Heartbeat::Heard, Heartbeat::Heard)) {
            self.looks += 1;
            if self.looks == LOOKS_MAX {
                self.complain();
            }
            return false;
        }
        if self.looks >= LOOKS_MAX {
            log::warn!("event=threads_at_work_again");
        }
        self.looks = 0;
        (self.log_beat, self.engine_beat) = (Heartbeat::Unasked, Heartbeat::Unasked);
        self.exchange();
        true
    }

    fn exchange(&mut self) {
        self.log_beat.listen(|reply| self.log.try_send(Command::Pulse(reply)));
        self.engine_beat.listen(|reply| self.engine.try_send(question(reply)).is_ok());
    }

    fn complain(&self) {
        for (beat, threads) in
            [(&self.log_beat, "consensus or log-writer"), (&self.engine_beat, "apply")]
        {
            if !matches!(beat, Heartbeat::Heard) {
                log::error!("event=thread_hangs thread=\"{threads}\"");
            }
        }
    }
}

impl Heartbeat {
    fn listen(&mut self, ask: impl FnOnce(Sender<()>) -> bool) {
        match self {
            Self::Unasked => {
                let (reply, answer) = bounded(1);
                if ask(reply) {
                    *self = Self::Asked(answer);
                }
            }
            Self::Asked(answer) if answer.try_recv().is_ok() => *self = Self::Heard,
            Self::Asked(_) | Self::Heard => {}
        }
    }
}

/// The cheapest query that the engine answers by itself.
fn question(reply: Sender<()>) -> Request {
    let reply = Box::new(move |_| {
        // The receiver has room for one answer, or is gone.
        let _ = reply.try_send(());
    });
    Request { query: Query::Status, freshness: Freshness::Local, reply }
}
