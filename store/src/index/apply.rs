//! Applying committed entries, one at a time. The agreed picture changes only here.

use pickbox_raft_core::ids::{Incarnation, LogPosition, NodeId, Serial};
use pickbox_raft_core::log::{Content, Entry, Payload, Proposal};
use pickbox_raft_core::members::Members;
use pickbox_types::level::Level;
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::sessions::Verdict;
use pickbox_types::turnover::Turnover;

use super::error::IndexError;
use super::{CHANGES_PER_COMMIT, IndexDb, NO_TRANSACTION};
use crate::agreed::{ChangeContext, Effects, Namespace, payload};

/// The result of one entry.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// The position of the entry.
    pub position: LogPosition,
    /// The kind of the entry, with its effects.
    pub what: EntryResult,
}

/// The result of an entry for the folder.
#[derive(Clone, Debug, PartialEq)]
pub enum EntryResult {
    /// A new leader's first entry.
    Noop,
    /// New members.
    Members,
    /// A new run of a node began. Its former run is closed for good.
    Opened {
        /// The node.
        node: NodeId,
        /// The run.
        incarnation: Incarnation,
    },
    /// Applied before: no effect.
    Duplicate {
        /// The node that proposed it.
        origin: NodeId,
        /// Its number.
        serial: Serial,
    },
    /// From a run that is not open, or ahead of the next serial: no effect.
    Stale {
        /// The node that proposed it.
        origin: NodeId,
        /// The run of that node.
        incarnation: Incarnation,
        /// Its number.
        serial: Serial,
    },
    /// The bytes are not a change: no effect, but the serial is used.
    Undecodable {
        /// The node that proposed it.
        origin: NodeId,
        /// Its number.
        serial: Serial,
    },
    /// A change of the folder.
    Change {
        /// The node that proposed it.
        origin: NodeId,
        /// Its number.
        serial: Serial,
        /// The change.
        change: Change,
        /// Its effects.
        effects: Effects,
    },
}

impl IndexDb {
    /// Applies the next entry.
    ///
    /// # Errors
    /// When the database fails, or the entry is not the next one: the node stops. The content of an entry never causes
    /// an error.
    pub fn apply(&mut self, entry: &Entry) -> Result<Applied, IndexError> {
        let due = self.state.position.index.next();
        if entry.index != due {
            return Err(IndexError::Gap { due, given: entry.index });
        }
        let position = LogPosition { index: entry.index, term: entry.term };
        let what = match &entry.content {
            Content::Noop => EntryResult::Noop,
            Content::Members(members) => self.set_members(members),
            Content::Proposal(proposal) => self.proposal(entry, proposal)?,
        };
        // The steps of an unfinished cut may have bytes that are to be forgotten. Its writer takes another one.
        let has_forgotten = self.state.last_forget == entry.index;
        self.drop_unfinished_cuts(|_| has_forgotten)?;
        self.state.position = position;
        if self.changes >= CHANGES_PER_COMMIT {
            self.commit()?;
        }
        Ok(Applied { position, what })
    }

    fn set_members(&mut self, members: &Members) -> EntryResult {
        let turnover = Turnover { before: &self.state.members, after: members };
        self.state.services.follow_members(|node| turnover.fate(node));
        self.state.hooks.follow_members(|node| turnover.fate(node));
        self.state.alerts.follow_members(|node| turnover.fate(node));
        self.state.members = members.clone();
        self.state.sessions.retain(members);
        let epoch = u32::try_from(members.epoch.get()).unwrap_or(u32::MAX);
        if epoch > self.state.epoch && self.state.level >= Level::SAFETY {
            self.state.locks.begin_epoch(epoch);
        }
        self.state.epoch = epoch;
        EntryResult::Members
    }

    fn proposal(&mut self, entry: &Entry, proposal: &Proposal) -> Result<EntryResult, IndexError> {
        let Proposal { origin, incarnation, serial, .. } = *proposal;
        match self.state.sessions.admit(proposal, &self.state.members) {
            Verdict::Opened => {
                let name = self.state.sessions.name_of(origin, &self.state.members);
                self.state.services.note_restart(&name);
                self.state.alerts.note_restart(&name);
                self.drop_unfinished_cuts(|turn| turn.node == name)?;
                return Ok(EntryResult::Opened { node: origin, incarnation });
            }
            Verdict::Duplicate => return Ok(EntryResult::Duplicate { origin, serial }),
            Verdict::Stale => return Ok(EntryResult::Stale { origin, incarnation, serial }),
            Verdict::Next => {}
        }
        let Some(mut change) = read(&proposal.payload) else {
            return Ok(EntryResult::Undecodable { origin, serial });
        };
        let mut effects = self.change(entry, origin, &change)?;
        for (op, mut steps) in std::mem::take(&mut effects.earlier_steps) {
            if let Some(Op::Cut(part)) = change.ops.get_mut(op) {
                steps.append(&mut part.steps);
                (part.steps, part.offset) = (steps, 0);
            }
        }
        Ok(EntryResult::Change { origin, serial, change, effects })
    }

    fn change(
        &mut self,
        entry: &Entry,
        origin: NodeId,
        change: &Change,
    ) -> Result<Effects, IndexError> {
        // A cut bears the time of its pause, as far as the changes since then let it.
        let is_cut =
            self.state.level >= Level::DEFAULTS && matches!(change.ops.first(), Some(Op::Cut(_)));
        let wall_ms = match self.past() {
            Some(past) if is_cut => past.time_of_cut(change.wall_ms),
            Some(past) => past.time_of_entry(change.wall_ms),
            None => change.wall_ms,
        };
        let context = ChangeContext {
            origin,
            origin_name: self.state.sessions.name_of(origin, &self.state.members),
            index: entry.index,
            epoch: self.state.epoch,
            level: self.state.level,
            wall_ms,
        };
        let effects = self.txn.as_mut().ok_or(NO_TRANSACTION)?.change_agreed(|tables| {
            Namespace::new(tables, &mut self.state, &mut self.directories, context).change(change)
        })?;
        for touched in &effects.touched {
            self.record_cache.get_mut().insert(touched.id, touched.after.clone().map(Box::new));
        }
        for (id, _) in &effects.timed {
            self.record_cache.get_mut().remove(id);
        }
        // A touched record and its row of the past count as one change.
        self.changes +=
            effects.timed.len() + effects.past_rows.saturating_sub(effects.touched.len());
        self.changes += effects.touched.len() + effects.displaced.len() + effects.pruned.len();
        self.changes += effects.collected_steps;
        let paths = effects.outcomes.iter().filter_map(|outcome| match outcome {
            Outcome::Forgotten(path) => Some(path),
            _ => None,
        });
        self.forget(paths, entry.index)?;
        Ok(effects)
    }
}

fn read(payload: &Payload) -> Option<Change> {
    match payload {
        Payload::Data(bytes) => payload::decode(bytes),
        Payload::Open { .. } => None,
    }
}
