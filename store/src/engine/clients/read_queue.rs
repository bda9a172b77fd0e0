//! Keeps fresh reads until this node can answer them with all that was committed before they arrived.
//!
//! A read first waits for a *question* to the log, which has a majority confirm the index that is committed. Then it
//! waits until this node has applied that index. A new read never joins the question that is out, whose index may be
//! from before the read arrived.

use pickbox_raft_core::ids::{Incarnation, Index, ReadId};
use pickbox_types::requests::{Answer, Request};

/// Reads that may wait; one more is answered `Busy`.
pub(in crate::engine) const READS_MAX: usize = 1_024;
/// Longest wait of a read, including the time that this node takes to apply.
pub(in crate::engine) const READ_MS: u64 = 10_000;
/// Reads answered in one pass. More would delay edits and other clients.
const ANSWERED_PER_PASS: usize = 128;
/// Questions to the log before a read is refused. The second one gets a read over a change of the leader.
const TRIES_MAX: u32 = 2;

/// The read of one client.
#[derive(Debug)]
pub(super) struct QueuedRead {
    pub(super) request: Request,
    since_ms: u64,
    tries: u32,
}

/// All reads that are not answered yet.
#[derive(Debug)]
pub(in crate::engine) struct ReadQueue {
    /// Reads for the next question to the log.
    waiting: Vec<QueuedRead>,
    /// The question that is out, and its reads.
    asked: Option<(ReadId, Vec<QueuedRead>)>,
    /// Reads that wait until this node has applied the index.
    applying: Vec<(Index, Vec<QueuedRead>)>,
    last_id: ReadId,
}

impl ReadQueue {
    /// For one run. Its questions have numbers of their own, so that an answer to a former run is not taken for one to
    /// this run: they count on from the incarnation, a random 64-bit number.
    pub(in crate::engine) fn of(incarnation: Incarnation) -> Self {
        let last_id = ReadId::new(incarnation.get());
        Self { waiting: Vec::new(), asked: None, applying: Vec::new(), last_id }
    }

    /// How many reads wait.
    pub(in crate::engine) fn len(&self) -> usize {
        let asked = self.asked.as_ref().map_or(0, |(_, reads)| reads.len());
        let applying: usize = self.applying.iter().map(|(_, reads)| reads.len()).sum();
        self.waiting.len() + asked + applying
    }

    pub(super) fn push(&mut self, request: Request, now_ms: u64) {
        self.waiting.push(QueuedRead { request, since_ms: now_ms, tries: 0 });
    }

    /// The number of the next question to the log. `None` if no read needs one, or one is out. Reads that arrive
    /// meanwhile share the next one, so many readers cost one round trip to the majority.
    pub(super) fn next_question(&mut self) -> Option<ReadId> {
        if self.asked.is_some() || self.waiting.is_empty() {
            return None;
        }
        self.last_id = ReadId::new(self.last_id.get().wrapping_add(1));
        self.asked = Some((self.last_id, std::mem::take(&mut self.waiting)));
        Some(self.last_id)
    }

    /// Takes the reads of a question, if it is out. A late answer to an earlier question must not confirm these reads:
    /// its index may be from before they arrived.
    pub(super) fn take_question(&mut self, id: ReadId) -> Option<Vec<QueuedRead>> {
        self.asked.take_if(|(asked, _)| *asked == id).map(|(_, reads)| reads)
    }

    /// The log confirmed these reads up to `index`.
    pub(super) fn confirm(&mut self, index: Index, reads: Vec<QueuedRead>) {
        self.applying.push((index, reads));
    }

    /// The log could not confirm these reads: they are asked about once more, then refused. The second question needs
    /// no pause: while no leader is known, the log keeps it for up to two election timeouts.
    pub(super) fn retry(&mut self, reads: Vec<QueuedRead>) {
        for read in reads {
            let tries = read.tries + 1;
            if tries >= TRIES_MAX {
                (read.request.reply)(Answer::NoQuorum);
            } else {
                self.waiting.push(QueuedRead { tries, ..read });
            }
        }
    }

    /// Takes reads for one pass whose index is applied, in the order of their confirmation.
    pub(super) fn take_ready(&mut self, applied: Index) -> Vec<QueuedRead> {
        let mut ready = Vec::new();
        for (_, reads) in self.applying.iter_mut().filter(|(at, _)| *at <= applied) {
            let room = ANSWERED_PER_PASS - ready.len();
            ready.extend(reads.drain(..room.min(reads.len())));
        }
        self.applying.retain(|(_, reads)| !reads.is_empty());
        ready
    }

    /// Whether the next pass answers some.
    pub(super) fn has_ready(&self, applied: Index) -> bool {
        self.applying.iter().any(|(index, _)| *index <= applied)
    }

    /// Removes the reads for which `is_meant` holds, wherever they wait.
    fn take(&mut self, is_meant: impl Fn(&QueuedRead) -> bool) -> Vec<QueuedRead> {
        let asked = self.asked.iter_mut().map(|(_, reads)| reads);
        let applying = self.applying.iter_mut().map(|(_, reads)| reads);
        let mut taken = Vec::new();
        for reads in std::iter::once(&mut self.waiting).chain(asked).chain(applying) {
            taken.extend(reads.extract_if(.., |read| is_meant(read)));
        }
        self.applying.retain(|(_, reads)| !reads.is_empty());
        taken
    }

    /// Refuses the reads that have waited too long, with the reason.
    pub(super) fn refuse_late(&mut self, now_ms: u64, applied: Index) {
        let is_late = |read: &QueuedRead| now_ms.saturating_sub(read.since_ms) >= READ_MS;
        // The confirmed reads are set aside, so that `take` finds only those that no majority has confirmed.
        let mut applying = std::mem::take(&mut self.applying);
        // While confirmed reads are being answered there is a majority. The others are late only because of the load,
        // and get their turn.
        let is_served = applying.iter().any(|(index, _)| *index <= applied);
        if !is_served {
            for read in self.take(is_late) {
                (read.request.reply)(Answer::NoQuorum);
            }
        }
        // These are confirmed, but this node is slow to apply. A read whose index is applied is never refused, since
        // its answer is about to come.
        for (_, reads) in applying.iter_mut().filter(|(index, _)| *index > applied) {
            for read in reads.extract_if(.., |read| is_late(read)) {
                (read.request.reply)(Answer::Behind);
            }
        }
        applying.retain(|(_, reads)| !reads.is_empty());
        self.applying = applying;
        // Only one question is out at a time, so one whose reads are all refused would delay the next.
        self.asked.take_if(|(_, reads)| reads.is_empty());
    }

    /// Refuses all reads.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        for read in self.take(|_| true) {
            (read.request.reply)(answer.clone());
        }
        self.asked = None;
    }
}
