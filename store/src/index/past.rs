//! Queries of the exact past: its moments and its changes. `past_tree` has its trees, and `past_pins` its contents.

use std::ops::{Bound, ControlFlow};

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::level::Level;
use pickbox_types::past::{
    At, ChangeHead, ChangeOrder, ChangeQuery, ChangeRow, ChangeScope, Moment, PastExtent,
    PastRefusal,
};
use pickbox_types::snapshots::{SnapshotRefusal, SnapshotSet};
use redb::ReadableTable;

use super::IndexDb;
use super::change_rows::{self, BY_JOB, row_key};
use super::error::IndexError;
use super::past_times::OwnClock;

/// Most rows that one search looks at, so that it delays edits by a few milliseconds at most.
pub(super) const LOOKED_MAX: usize = 8_000;

/// The key that sorts after all rows of an entry.
fn end_of_entry(index: Index) -> HistoryKey {
    HistoryKey { index, ordinal: u32::MAX }
}

fn head_of(row: &[u8]) -> Result<ChangeHead, IndexError> {
    let head = postcard::take_from_bytes(row).map(|(head, _)| head);
    head.map_err(|_| IndexError::Corrupt("a change"))
}

impl IndexDb {
    /// How far the exact past reaches; `None` until the cluster has the level that records it.
    #[must_use]
    pub fn past(&self) -> Option<&PastExtent> {
        (self.state.level >= Level::RULES).then_some(&self.state.past)
    }

    /// The snapshots.
    #[must_use]
    pub fn snapshots(&self) -> &SnapshotSet {
        &self.state.snapshots
    }

    /// Checks that the tree at an index is known.
    ///
    /// # Errors
    /// With the reason why it is not.
    pub fn check_exact(&self, index: Index) -> Result<(), PastRefusal> {
        let newest = self.position().index;
        if index >= newest {
            return if index == newest { Ok(()) } else { Err(PastRefusal::TooLate(newest)) };
        }
        let past = self.past().ok_or(PastRefusal::NeedsUpgrade)?;
        if index >= past.exact_since() || self.snapshots().has_tree_in(index..index.next()) {
            return Ok(());
        }
        Err(PastRefusal::TooEarly(past.exact_since(), past.exact_since_ms))
    }

    /// Finds a moment.
    ///
    /// # Errors
    /// When the database fails.
    pub fn moment(
        &self,
        at: &At,
        clock: OwnClock<'_>,
    ) -> Result<Result<Moment, PastRefusal>, IndexError> {
        let index = match (at, self.past()) {
            (At::Now, _) => Ok(self.position().index),
            (At::Index(index), _) => self.check_exact(*index).map(|()| *index),
            (_, None) => Err(PastRefusal::NeedsUpgrade),
            (At::Time(wall_ms), Some(past)) => self.index_at(past, *wall_ms, clock)?,
            (At::Snapshot(name), Some(_)) => {
                let unknown = || PastRefusal::Snapshot(SnapshotRefusal::Unknown(name.clone()));
                self.snapshots().named(name).map(|snapshot| snapshot.index).ok_or_else(unknown)
            }
        };
        let index = match index {
            Ok(index) => index,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let (exact_since, exact_since_ms) = self
            .past()
            .map_or((self.position().index, 0), |past| (past.exact_since(), past.exact_since_ms));
        Ok(Ok(Moment { index, wall_ms: self.time_of(index)?, exact_since, exact_since_ms }))
    }

    /// The time of the last change up to an index at which the tree is exact.
    fn time_of(&self, index: Index) -> Result<u64, IndexError> {
        let past = &self.state.past;
        if let [snapshot, ..] = self.snapshots().within(index..index.next()) {
            return Ok(snapshot.changed_ms);
        }
        if let Some(cut) = self.snapshots().cuts().first_in(index..index.next()) {
            return Ok(cut.changed_ms);
        }
        if index <= past.exact_since() {
            return Ok(past.exact_since_ms);
        }
        let (start, end) = (past.horizon.to_bytes(), end_of_entry(index).to_bytes());
        let range = (Bound::Excluded(start.as_slice()), Bound::Included(end.as_slice()));
        match self.agreed()?.changes.range(range)?.next_back() {
            Some(row) => Ok(head_of(row?.1.value())?.wall_ms),
            None => Ok(past.exact_since_ms),
        }
    }

    /// The time of the oldest change of the exact past.
    ///
    /// # Errors
    /// When the database fails.
    pub fn oldest_change_ms(&self) -> Result<Option<u64>, IndexError> {
        let oldest = change_rows::after(&self.agreed()?.changes, self.state.past.horizon, 1)?;
        Ok(oldest.first().map(|row| row.head.wall_ms))
    }

    /// Gives the changes that a query and a scope select to `take`, until that breaks or enough rows were looked at. Returns the
    /// key after which to go on, or `None` at the end.
    ///
    /// # Errors
    /// When the database fails.
    pub fn search_changes(
        &self,
        (query, scope): (&ChangeQuery, ChangeScope),
        mut take: impl FnMut(ChangeRow) -> ControlFlow<()>,
    ) -> Result<Option<HistoryKey>, IndexError> {
        let since = query.since.unwrap_or_default().max(self.state.past.exact_since());
        let until = query.until.unwrap_or(self.position().index);
        let (mut start, mut end) = (end_of_entry(since), end_of_entry(until));
        match (query.after, query.order) {
            (Some(key), ChangeOrder::OldestFirst) => start = start.max(key),
            (Some(key), ChangeOrder::NewestFirst) => end = end.min(key),
            (None, _) => {}
        }
        if start >= end {
            return Ok(None);
        }
        let agreed = self.agreed()?;
        let has_keys = scope == ChangeScope::Jobs && self.level() >= Level::UNTRACK;
        let prefix = if has_keys { BY_JOB } else { b"" };
        let [start, end] = [start, end].map(|key| [prefix, &key.to_bytes()].concat());
        let range = (Bound::Excluded(start.as_slice()), Bound::Excluded(end.as_slice()));
        let mut rows: Box<dyn DoubleEndedIterator<Item = Result<_, IndexError>>> = if has_keys {
            Box::new(agreed.change_keys.range(range)?.map(|key| {
                let row = agreed.changes.get(row_key(key?.0.value())?.to_bytes().as_slice())?;
                row.ok_or(IndexError::Corrupt("a key refers to a missing change"))
            }))
        } else {
            Box::new(agreed.changes.range(range)?.map(|row| Ok(row?.1)))
        };
        let (mut last, mut last_job) = (None, None);
        for _ in 0..LOOKED_MAX {
            let row = match query.order {
                ChangeOrder::OldestFirst => rows.next(),
                ChangeOrder::NewestFirst => rows.next_back(),
            };
            let Some(bytes) = row.transpose()? else { return Ok(None) };
            let head = head_of(bytes.value())?;
            last = Some(head.key);
            if head.concerns(&query.path) && query.node.as_ref().is_none_or(|it| *it == head.node) {
                let row = change_rows::decode(bytes.value())?;
                let is_wanted = match scope {
                    _ if row.is_time() => scope == ChangeScope::WithTimes,
                    ChangeScope::Files | ChangeScope::WithTimes => row.is_visible(),
                    ChangeScope::Jobs => {
                        let job = Some((head.key.index, row.job));
                        row.job.is_some() && std::mem::replace(&mut last_job, job) != job
                    }
                };
                if is_wanted && take(row).is_break() {
                    break;
                }
            }
        }
        Ok(last)
    }
}
