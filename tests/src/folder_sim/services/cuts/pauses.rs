//! The thread of a supervisor that pauses the service when the daemon asks for it, as in its `pausing/dialogue.rs`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use pickbox_store::cuts::{OpenInode, PAUSE_MAX_MS_DEFAULT, PauseAnswer, PauseMessage, PauseStep};
use pickbox_store::files::Index;
use pickbox_store::requests::{Answer, Freshness, Query};
use pickbox_supervisor::machine::Time;

use crate::folder_sim::people::lock;
use crate::folder_sim::services::directory;
use crate::folder_sim::services::system::System;
use crate::raft_sim::Random;

const PAUSE_MAX: Duration = Duration::from_millis(PAUSE_MAX_MS_DEFAULT);
const RETRY: Duration = Duration::from_millis(100);
/// The longest wait for cuts before the service starts.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// What goes wrong with the pauses on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::folder_sim::services) enum PauseFault {
    /// Most end while the daemon secures the files, or do not begin.
    RunsOut,
    /// Some process is out of reach.
    Unable,
    /// The connection often breaks, before or after the daemon has got a message.
    Disconnects,
}

/// The processes of the service, as the kernel shows and stops them.
#[derive(Debug, Default)]
pub(in crate::folder_sim::services) struct Freezer {
    pub(super) open: Vec<OpenInode>,
    /// The latest end of the present pause.
    until: Option<Time>,
    /// It also ends after so many calls of the daemon.
    calls_left: usize,
    pauses: u64,
}

impl Freezer {
    fn freeze(&mut self, until: Time, calls: usize) {
        (self.until, self.calls_left) = (Some(until), calls);
        self.pauses += 1;
    }

    /// Returns whether the pause has lasted until now.
    pub(in crate::folder_sim::services) fn thaw(&mut self) -> bool {
        self.until.take().is_some()
    }

    /// A pause ends in time even if the supervisor is suspended.
    pub(in crate::folder_sim::services) fn note_time(&mut self, now: Time) {
        self.until.take_if(|until| now >= *until);
    }

    pub(super) fn note_call(&mut self) {
        self.calls_left = self.calls_left.saturating_sub(1);
        if self.calls_left == 0 {
            self.thaw();
        }
    }

    pub(in crate::folder_sim::services) fn is_frozen(&self) -> bool {
        self.until.is_some()
    }

    pub(super) fn pauses(&self) -> u64 {
        self.pauses
    }
}

/// The thread of one turn.
pub(in crate::folder_sim::services) struct Pauser {
    system: Rc<System>,
    token: Index,
    random: RefCell<Random>,
    is_answered: Cell<bool>,
    has_ended: Cell<bool>,
}

impl Pauser {
    pub(in crate::folder_sim::services) fn start(system: &Rc<System>, token: Index) -> Rc<Self> {
        let pauser = Rc::new(Self {
            system: system.clone(),
            token,
            random: RefCell::new(Random::new(system.now().subsec_micros().into())),
            is_answered: Cell::new(false),
            has_ended: Cell::new(false),
        });
        system.spawn(pauser.clone().run());
        pauser
    }

    /// Waits until the service may start.
    pub(in crate::folder_sim::services) async fn await_cuts(&self) {
        self.system.wait(START_PATIENCE, || self.is_answered.get()).await;
    }

    pub(in crate::folder_sim::services) fn end(&self) {
        self.has_ended.set(true);
    }

    async fn run(self: Rc<Self>) {
        while !self.has_ended.get() {
            let is_able = self.system.pause_fault.get() != Some(PauseFault::Unable);
            let ready = PauseStep::Ready { open: self.open(), pause_max_ms: PAUSE_MAX_MS_DEFAULT };
            let answer = self.send(if is_able { ready } else { PauseStep::Unable }).await;
            self.is_answered.set(self.is_answered.get() || answer.is_some());
            match answer {
                Some(PauseAnswer::Pause(number)) if !self.has_ended.get() => {
                    self.pause(number).await;
                }
                Some(PauseAnswer::Run) if is_able => {}
                _ => self.system.sleep(RETRY).await,
            }
        }
    }

    async fn pause(&self, number: u64) {
        let (system, began) = (&self.system, self.system.now());
        let mut is_whole = false;
        if !self.suffers(PauseFault::RunsOut, 200) {
            let runs_out = self.suffers(PauseFault::RunsOut, 800);
            let calls = if runs_out { self.random.borrow_mut().below(40) } else { usize::MAX };
            lock(&system.freezer).freeze(began + PAUSE_MAX, calls);
            log::debug!("pause {number} begins, with {:?}", self.open());
            let answer = self.send(PauseStep::Paused { number, open: self.open() }).await;
            is_whole = lock(&system.freezer).thaw() && answer == Some(PauseAnswer::Run);
        }
        let length = system.now().saturating_sub(began).min(PAUSE_MAX);
        let pause_us = u64::try_from(length.as_micros()).unwrap_or(u64::MAX);
        let resumed = PauseStep::Resumed { number, pause_us, is_whole };
        system.say(format!("{resumed:?}"));
        self.send(resumed).await;
    }

    fn open(&self) -> Vec<OpenInode> {
        lock(&self.system.freezer).open.clone()
    }

    fn suffers(&self, fault: PauseFault, chance: u64) -> bool {
        self.system.pause_fault.get() == Some(fault) && self.random.borrow_mut().per_mille(chance)
    }

    async fn send(&self, step: PauseStep) -> Option<PauseAnswer> {
        let query =
            Query::PauseService(PauseMessage { directory: directory(), token: self.token, step });
        if self.suffers(PauseFault::Disconnects, 300) {
            if self.random.borrow_mut().per_mille(500) {
                drop(self.system.send(query, Freshness::Local));
            }
            return None;
        }
        match self.system.ask_engine(query, Freshness::Local).await {
            Ok(Answer::PauseService(answer)) => Some(answer),
            _ => None,
        }
    }
}
