//! A write that a client has asked for, such as a transaction on files, a lock or a rule. It goes into the log without
//! passing through the folder, and is answered when its entry is applied.

use std::collections::BTreeMap;

use pickbox_types::files::Step;
use pickbox_types::locks::LockOp;
use pickbox_types::name::RelPath;
use pickbox_types::op::{self, Op};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::services::{SERVICE_NAME_BYTES_MAX, ServiceAction};
use pickbox_types::snapshots::SNAPSHOT_NAME_BYTES_MAX;

use crate::contents::Ticket;
use crate::engine::clients::pending_transactions;

/// A client's write, from its arrival to its answer.
pub(in crate::engine) struct ApiWrite {
    /// Sends the answer to the client.
    pub(in crate::engine) reply: Box<dyn FnOnce(Answer) + Send>,
    pub(in crate::engine) op: Op,
    /// Whether it was in a proposal. Then it may be in the log, even if that proposal failed here.
    pub(in crate::engine) sent: Sent,
    /// Its contents that are too large for the log, by the tickets of their offers to the other nodes. A majority must
    /// hold them before the write is proposed.
    pub(in crate::engine) large: BTreeMap<Ticket, pending_transactions::Part>,
}

/// The size of ids with their versions in a change, rounded up.
const VERSIONS_BYTES: usize = 4 * 1024;

/// How many proposals have had a write. That decides what its client can be told after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Sent {
    /// It is certainly not in the log, so it can be refused.
    Never,
    /// It was in one proposal. If no outcome comes, its client is told that it is unknown. If another attempt is
    /// committed in its place, that did not have this write, so it is queued again.
    Once,
    /// Its first proposal was refused by one leader, but an earlier leader may have got it too and still commit it. If
    /// an earlier attempt turns out to be committed, repeating this write could do it twice, so its client is told that
    /// the outcome is unknown.
    Again,
}

impl std::fmt::Debug for ApiWrite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiWrite").field("op", &self.op).finish_non_exhaustive()
    }
}

impl ApiWrite {
    pub(in crate::engine) fn new(request: Request, op: Op) -> Self {
        let large = BTreeMap::new();
        Self { reply: request.reply, op, sent: Sent::Never, large }
    }

    /// An estimate of its size beyond the fixed allowance that each operation gets. It bounds both the queue of writes
    /// and the size of a proposal.
    pub(in crate::engine) fn bytes(&self) -> usize {
        match &self.op {
            Op::Transact(transaction) => transaction.bytes(op::Incoming::bytes),
            Op::Lock(asked) => asked.path().map_or(0, |path| path.as_bytes().len()),
            Op::Forget(path) => path.as_bytes().len(),
            Op::Rule(change) => change.pattern().as_str().len(),
            Op::Service(change) => change.directory.as_bytes().len() + SERVICE_NAME_BYTES_MAX,
            Op::Alerts(change) => postcard::to_vec(change).map_or(0, |bytes| bytes.len()),
            Op::Hooks(change) => postcard::to_vec(change).map_or(0, |bytes| bytes.len()),
            Op::Snapshot(_) => SNAPSHOT_NAME_BYTES_MAX,
            Op::Resolve { .. } | Op::Delete { .. } | Op::Mirror(_) => VERSIONS_BYTES,
            _ => 0,
        }
    }

    /// Counts a proposal that has this write.
    pub(in crate::engine) fn goes_out(&mut self) {
        self.sent = if self.sent == Sent::Never { Sent::Once } else { Sent::Again };
    }

    /// Whether it takes a lock. The position of its entry becomes the lock's token, so one entry can have only one such
    /// write. The return of a service to an earlier cut uses that position as the token of a turn, and so counts too.
    pub(in crate::engine) fn takes_lock(&self) -> bool {
        match &self.op {
            Op::Service(change) => matches!(change.action, ServiceAction::FallBack(_)),
            op => matches!(op, Op::Lock(LockOp::Take { .. })),
        }
    }

    /// Whether it renews or releases a lock. Such a write is accepted even during a pause: a running command would lose
    /// its lock without renewals, and others would wait for one that is not released. Taking a lock is refused then,
    /// since nothing that runs depends on it yet.
    pub(in crate::engine) fn keeps_lock(&self) -> bool {
        matches!(self.op, Op::Lock(LockOp::Renew { .. } | LockOp::Release { .. }))
    }

    pub(in crate::engine) fn op(&self) -> Op {
        self.op.clone()
    }

    /// The paths that a transaction changes; none for other writes. Clients name a version by its entry, so one entry
    /// must not change a path twice.
    pub(in crate::engine) fn paths(&self) -> Vec<&RelPath> {
        match &self.op {
            Op::Transact(transaction) => transaction.steps.iter().flat_map(Step::paths).collect(),
            _ => Vec::new(),
        }
    }

    pub(in crate::engine) fn answer(self, answer: Answer) {
        (self.reply)(answer);
    }

    /// Gives the write up. A refusal promises that nothing was done, so a write that was proposed gets `Unknown`
    /// instead: although one leader has refused its proposal, an earlier one may still commit it.
    pub(in crate::engine) fn refuse(self, refusal: Answer) {
        let answer = if self.sent == Sent::Never { refusal } else { Answer::Unknown };
        self.answer(answer);
    }
}
