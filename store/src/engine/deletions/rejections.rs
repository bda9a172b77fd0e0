//! Rejections of holds that are still restoring the files that [escaped](super::escaped).

use std::collections::BTreeMap;

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_raft::core::ids::NodeId;

use crate::engine::ports::{Answer, Request};
use crate::name::RelPath;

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

/// One of the files that rejections are restoring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) struct RestoreId {
    rejection: u64,
    file: usize,
}

#[derive(Debug)]
struct OpenRejection {
    /// `None` once it has its answer.
    decider: Option<Decider>,
    answer_ms: u64,
    escaped: Vec<RelPath>,
    /// Files and directories that come back.
    count: usize,
    /// Each restore holds a sender until it ends, and sends the number of its files if it fails.
    failures: Receiver<usize>,
}

/// All rejections whose restores have not ended.
#[derive(Debug, Default)]
pub(in crate::engine) struct OpenRejections {
    open: BTreeMap<u64, OpenRejection>,
    last_number: u64,
}

impl OpenRejections {
    /// The files that may be on their way back.
    pub(in crate::engine) fn restores(&self) -> impl Iterator<Item = RestoreId> + '_ {
        self.open.iter().flat_map(|(number, open)| {
            (0..open.escaped.len()).map(|file| RestoreId { rejection: *number, file })
        })
    }

    /// The path of such a file; `None` once its rejection has ended.
    pub(in crate::engine) fn path(&self, id: RestoreId) -> Option<&RelPath> {
        self.open.get(&id.rejection)?.escaped.get(id.file)
    }

    /// When the next answer is due at the latest.
    pub(in crate::engine) fn deadline(&self) -> Option<u64> {
        self.open.values().filter(|open| open.decider.is_some()).map(|open| open.answer_ms).min()
    }

    /// Answers the clients, because the node stops. The held deletions are rejected in any case.
    pub(in crate::engine) fn give_up(&mut self) {
        for (decider, count) in self.take_answers(u64::MAX) {
            if let Decider::Client(request) = decider {
                (request.reply)(Answer::Decided { count });
            }
        }
    }

    pub(super) fn push(
        &mut self,
        decider: Decider,
        escaped: Vec<RelPath>,
        count: usize,
        failures: Receiver<usize>,
        now_ms: u64,
    ) {
        let answer_ms = now_ms + RESTORES_AWAITED_MS;
        let open = OpenRejection { decider: Some(decider), answer_ms, escaped, count, failures };
        self.last_number += 1;
        self.open.insert(self.last_number, open);
    }

    /// Removes the rejections that have ended. Returns who is to be answered now, and with which count.
    pub(super) fn take_answers(&mut self, now_ms: u64) -> Vec<(Decider, usize)> {
        let mut answers = Vec::new();
        self.open.retain(|_, open| {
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
