//! The files that *escaped* holds, and the rejections that are restoring them.
//!
//! The first deletions of an accident are committed before their hold begins: they escape it. When a person rejects the
//! hold, [`super::escaped`] restores these files from the history, one transaction at a time. This file keeps the
//! progress of that, and the answer that the person waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Request};
use serde::{Deserialize, Serialize};

/// Files in one restore. A transaction may have only a limited number of contents that do not fit into its entry. So
/// few files stay within that at any size.
const RESTORED_TOGETHER: usize = 32;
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

/// The number of files that a restore brought back, or why it failed. Paths that are taken again are skipped, and not
/// counted.
pub(super) type RestoreOutcome = Result<usize, String>;

#[derive(Debug)]
struct OpenRejection {
    /// Who waits, and the answer so far; `None` once it was given.
    waiting: Option<(Decider, Answer)>,
    /// When the answer is given even if restores are left.
    answer_ms: u64,
    /// The paths to restore, sorted so that a directory comes before its entries.
    escaped: Vec<RelPath>,
    /// So many of them are done.
    done: usize,
    /// Up to here they are restored one by one, because one of them made a restore of several fail.
    singly_until: usize,
    restored: usize,
}

impl OpenRejection {
    fn new(waiting: Option<(Decider, Answer)>, escaped: Vec<RelPath>, answer_ms: u64) -> Self {
        Self { waiting, answer_ms, escaped, done: 0, singly_until: 0, restored: 0 }
    }

    /// The files of its next restore.
    fn next(&self) -> Range<usize> {
        let most = if self.done < self.singly_until { 1 } else { RESTORED_TOGETHER };
        self.done..self.escaped.len().min(self.done + most)
    }

    /// Takes its answer, which counts the files that are back or on their way.
    fn take_answer(&mut self) -> Option<(Decider, Answer)> {
        let (decider, mut answer) = self.waiting.take()?;
        if let Answer::Decided { count } | Answer::OverwritesDecided { count } = &mut answer {
            *count += self.restored + self.escaped.len() - self.done;
        }
        Some((decider, answer))
    }
}

/// The escaped files, as the state directory has them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct EscapedFiles {
    /// By the number of their hold.
    held: BTreeMap<u32, BTreeSet<RelPath>>,
    /// Those whose hold was rejected.
    rejected: Vec<RelPath>,
}

/// The escaped files of the open holds, and all rejections whose restores have not ended.
#[derive(Debug, Default)]
pub(in crate::engine) struct OpenRejections {
    held: BTreeMap<u32, BTreeSet<RelPath>>,
    open: BTreeMap<u64, OpenRejection>,
    last_number: u64,
    /// The restore under way, which is one of the first rejection.
    restoring: Option<Receiver<RestoreOutcome>>,
}

impl OpenRejections {
    /// Goes on with what the last run stored.
    pub(super) fn resume(&mut self, EscapedFiles { held, rejected }: EscapedFiles) {
        self.held = held;
        if !rejected.is_empty() {
            // Nobody waits for an answer any more. The rejections of this run are numbered from 1, so these go first.
            self.open.insert(0, OpenRejection::new(None, rejected, 0));
        }
    }

    /// What the next run needs: the escaped files of the open holds, and the rejected ones that are not back yet.
    pub(super) fn stored(&self) -> EscapedFiles {
        let rejected = self.open.values().flat_map(|open| open.escaped.iter().skip(open.done));
        EscapedFiles { held: self.held.clone(), rejected: rejected.cloned().collect() }
    }

    /// Adds paths to a hold, and returns whether any is new.
    pub(super) fn add_escaped(&mut self, hold: u32, mut paths: BTreeSet<RelPath>) -> bool {
        let known = self.held.entry(hold).or_default();
        let count = known.len();
        known.append(&mut paths);
        known.len() > count
    }

    pub(super) fn take_escaped(&mut self, holds: &[u32]) -> BTreeSet<RelPath> {
        holds.iter().filter_map(|hold| self.held.remove(hold)).flatten().collect()
    }

    /// Forgets the escaped files of all holds that are not `open`. Such a hold was approved or has ended by itself, so
    /// they stay deleted.
    pub(super) fn keep_holds(&mut self, open: &BTreeSet<u32>) {
        self.held.retain(|hold, _| open.contains(hold));
    }

    /// The files that are on their way back, which count as pending work in reports and waits.
    pub(in crate::engine) fn restores(&self) -> impl Iterator<Item = RestoreId> + '_ {
        self.open.iter().flat_map(|(number, open)| {
            (open.done..open.escaped.len()).map(|file| RestoreId { rejection: *number, file })
        })
    }

    /// The path of a file that is being restored; `None` once its restore has ended.
    pub(in crate::engine) fn path(&self, id: RestoreId) -> Option<&RelPath> {
        self.open.get(&id.rejection).filter(|open| id.file >= open.done)?.escaped.get(id.file)
    }

    pub(super) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether a restore is to be begun.
    pub(super) fn has_to_send(&self) -> bool {
        self.has_open() && self.restoring.is_none()
    }

    /// When the next answer is due at the latest.
    pub(super) fn deadline(&self) -> Option<u64> {
        // The time of an answer that was given may be past, and would make the engine spin until the restores end.
        self.open.values().filter(|open| open.waiting.is_some()).map(|open| open.answer_ms).min()
    }

    /// Answers the clients, because the node stops. The next run restores the rest.
    pub(in crate::engine) fn give_up(&mut self) {
        for (decider, answer) in self.take_answers(u64::MAX) {
            // Only a client's answer can be given from here. One for another node needs the engine to send it. That
            // node's client then gets no confirmation, although the rejection has taken effect.
            if let Decider::Client(request) = decider {
                (request.reply)(answer);
            }
        }
    }

    /// Begins the restores of a rejection. `answer` goes to the decider when they have ended or take too long.
    pub(super) fn push(
        &mut self,
        decider: Decider,
        answer: Answer,
        escaped: Vec<RelPath>,
        now_ms: u64,
    ) {
        self.last_number += 1;
        let open =
            OpenRejection::new(Some((decider, answer)), escaped, now_ms + RESTORES_AWAITED_MS);
        self.open.insert(self.last_number, open);
    }

    fn current(&mut self) -> Option<&mut OpenRejection> {
        self.open.values_mut().find(|open| open.done < open.escaped.len())
    }

    /// The paths of the next restore, and where its outcome goes. `None` while another one is under way.
    pub(super) fn next_restore(&mut self) -> Option<(Vec<RelPath>, Sender<RestoreOutcome>)> {
        // `done` moves on only with an outcome, so a second restore would be of the same files.
        if self.restoring.is_some() {
            return None;
        }
        let paths = self.current().and_then(|open| open.escaped.get(open.next()))?.to_vec();
        let (sender, receiver) = bounded(1);
        self.restoring = Some(receiver);
        Some((paths, sender))
    }

    /// Takes the outcome of the restore under way, if it has ended.
    pub(super) fn take_outcome(&mut self) {
        let outcome = match self.restoring.as_ref().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            // A request that was dropped without an answer counts as failed, or no further restore would ever begin.
            Some(outcome) => outcome.unwrap_or_else(|error| Err(error.to_string())),
        };
        self.restoring = None;
        let Some(open) = self.current() else { return };
        let files = open.next();
        match outcome {
            Ok(count) => {
                open.done = files.end;
                open.restored += count;
            }
            // A restore is all or nothing, so one bad file fails the others too. They are all tried again, one by one.
            Err(_) if open.done >= open.singly_until => open.singly_until = files.end,
            // It failed alone too. It is given up, so that the files after it get their turn. No restore begins without
            // a leader or during a halt, but one that these interrupt is given up too. The file is still in the
            // history.
            Err(why) => {
                let path = open.escaped.get(open.done).cloned().unwrap_or_default();
                log::warn!("event=first_deletion_not_restored path=\"{path}\" outcome={why}");
                open.done += 1;
            }
        }
    }

    /// Removes the rejections that have ended. Returns who is to be answered now, and how.
    pub(super) fn take_answers(&mut self, now_ms: u64) -> Vec<(Decider, Answer)> {
        let mut answers = Vec::new();
        self.open.retain(|_, open| {
            let has_ended = open.done == open.escaped.len();
            // Without the time limit, the client would give up on a long restore, and report a failure although the
            // rejection has taken effect. The restores go on after the answer.
            if has_ended || now_ms >= open.answer_ms {
                answers.extend(open.take_answer());
            }
            !has_ended
        });
        answers
    }
}
