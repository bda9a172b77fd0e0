//! Rejections of holds that are still restoring the files that [escaped](super::escaped).

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_raft::core::ids::NodeId;

use crate::engine::ports::Request;

/// The answer waits so long for the restores. A client or another node gives up after ten seconds.
pub(in crate::engine) const RESTORES_AWAITED_MS: u64 = 5_000;

/// Who waits for the answer to a decision about a hold.
#[derive(Debug)]
pub(in crate::engine) enum Decider {
    Client(Request),
    /// Another node, with the number of its request and the id of the hold.
    Peer {
        from: NodeId,
        number: u64,
        hold: String,
    },
}

#[derive(Debug)]
struct OpenRejection {
    /// `None` once it has its answer.
    decider: Option<Decider>,
    answer_ms: u64,
    /// Files and directories that come back.
    count: usize,
    /// Each restore holds a sender until it ends, and sends the number of its files if it fails.
    failures: Receiver<usize>,
}

/// All rejections whose restores have not ended.
#[derive(Debug, Default)]
pub(in crate::engine) struct OpenRejections(Vec<OpenRejection>);

impl OpenRejections {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(
        &mut self,
        decider: Decider,
        count: usize,
        failures: Receiver<usize>,
        now_ms: u64,
    ) {
        let answer_ms = now_ms + RESTORES_AWAITED_MS;
        self.0.push(OpenRejection { decider: Some(decider), answer_ms, count, failures });
    }

    /// Removes the rejections that have ended. Returns who is to be answered now, and with which count.
    pub(super) fn take_answers(&mut self, now_ms: u64) -> Vec<(Decider, usize)> {
        let mut answers = Vec::new();
        self.0.retain_mut(|open| {
            let has_ended = loop {
                match open.failures.try_recv() {
                    Ok(files) => open.count -= files,
                    Err(error) => break error == TryRecvError::Disconnected,
                }
            };
            if has_ended || now_ms >= open.answer_ms {
                answers.extend(open.decider.take().map(|decider| (decider, open.count)));
            }
            !has_ended
        });
        answers
    }
}
