//! Records what each entry changed, from [`Level::RULES`] on, and removes the records that are no longer wanted.

use std::collections::BTreeMap;
use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::FileRefusal;
use pickbox_types::history_rows::{HistoryKey, PRUNE_ROWS_MAX};
use pickbox_types::name::RelPath;
use pickbox_types::op::{Note, Op, Outcome};
use pickbox_types::past::{ChangeDetails, ChangeHead, ChangeNote, ChangeRow, PastRefusal};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::restoring::JobMark;
use pickbox_types::snapshots::{SnapshotChange, SnapshotSet, SnapshotTime};

use super::level::Level;
use super::namespace::Namespace;
use super::tree::Ancestry;
use super::{Stop, Touched};
use crate::index::IndexError;
use crate::index::change_rows::{self, erase_change, write_change};

/// The first and the last effect of an entry on each file, in the order of the first.
fn net_effects(touched: &[Touched]) -> Vec<(&Touched, &Touched)> {
    let mut net: Vec<(&Touched, &Touched)> = Vec::with_capacity(touched.len());
    let mut positions = BTreeMap::new();
    for touch in touched {
        let position = *positions.entry(touch.id).or_insert(net.len());
        match net.get_mut(position) {
            Some((_, last)) => *last = touch,
            None => net.push((touch, touch)),
        }
    }
    net
}

fn moves_directory(touch: &Touched) -> bool {
    touch.from.is_some() && touch.before.as_ref().is_some_and(|it| it.body == Body::Directory)
}

fn job_of(op: &Op) -> Option<JobMark> {
    if let Op::Transact(asked) = op { asked.job() } else { None }
}

/// The note that each operation gives to a file that it creates or removes.
fn notes_of(ops: &[Op]) -> Vec<Option<ChangeNote>> {
    let mut is_existing = false;
    let note = |op: &Op| match op {
        Op::Note(Note::Existing(is_on)) => {
            is_existing = *is_on;
            None
        }
        Op::Create { .. } | Op::CreateApart { .. } => is_existing.then_some(ChangeNote::Existing),
        Op::Untrack { .. } => Some(ChangeNote::Untracked),
        _ => None,
    };
    ops.iter().map(note).collect()
}

fn details(first: &Touched, last: &Touched, notes: &[Option<ChangeNote>]) -> ChangeDetails {
    let has =
        |touch: &Touched, note| notes.get(touch.op).copied().flatten().filter(|it| *it == note);
    let note = match (&first.before, &last.after) {
        (None, _) => has(first, ChangeNote::Existing),
        (_, None) => has(last, ChangeNote::Untracked),
        _ => None,
    };
    ChangeDetails { note, copy_of: first.before.as_ref().and_then(|before| before.conflict_of) }
}

impl Namespace<'_, '_> {
    /// Writes a row for each file that the entry has changed.
    pub(super) fn record_changes(&mut self, ops: &[Op]) -> Result<(), IndexError> {
        if self.context.level < Level::RULES {
            return Ok(());
        }
        let touched = std::mem::take(&mut self.effects.touched);
        let net = net_effects(&touched);
        // An effect has the paths of its own moment, which differ from those before and after the entry then.
        let former: Option<BTreeMap<_, _>> = touched.iter().any(moves_directory).then(|| {
            net.iter().filter_map(|(first, _)| Some((first.id, first.before.as_ref()?))).collect()
        });
        let (node, index, wall_ms) =
            (self.context.origin_name.clone(), self.context.index, self.context.wall_ms);
        let head = |path| {
            let key = HistoryKey { index, ordinal: 0 };
            ChangeHead { key, node: node.clone(), wall_ms, from: None, path }
        };
        let (has_details, notes) = (self.context.level >= Level::UNTRACK, notes_of(ops));
        let (mut rows, mut deleted) = (Vec::with_capacity(net.len()), Vec::new());
        for (first, last) in net {
            let (old, new) = self.paths(first, last, former.as_ref())?;
            let Some(path) = new.or_else(|| old.clone()) else { continue };
            if let Some(before) = first.before.as_ref().filter(|it| it.body == Body::Directory)
                && last.after.as_ref().is_none_or(|after| after.body != Body::Directory)
            {
                deleted.push((first.id, before.clone(), path.clone()));
            }
            let head = ChangeHead { from: old.filter(|old| *old != path), ..head(path) };
            let (before, after) = (first.before.clone(), last.after.clone());
            let (before, after) = (before.map(Into::into), after.map(Into::into));
            let job = ops.get(last.op).and_then(job_of);
            let more =
                if has_details { details(first, last, &notes) } else { ChangeDetails::default() };
            rows.push(ChangeRow { head, file: first.id, before, after, job, more });
        }
        if has_details {
            rows.extend(self.ended_times(deleted, ops.iter().find_map(job_of), head)?);
        }
        self.effects.past_rows += rows.len();
        for (ordinal, mut row) in (0..).zip(rows) {
            row.head.key.ordinal = ordinal;
            write_change(self.tables, self.state, &row)?;
            self.state.past.newest_ms = wall_ms;
        }
        self.effects.touched = touched;
        Ok(())
    }

    /// The paths of a file before and after the entry. `former` has the records from before the entry if it moved a
    /// directory.
    fn paths(
        &mut self,
        first: &Touched,
        last: &Touched,
        former: Option<&BTreeMap<FileId, &Record>>,
    ) -> Result<(Option<RelPath>, Option<RelPath>), IndexError> {
        let old = match (&first.before, first.from.as_ref().or(first.path.as_ref()), former) {
            (None, ..) => None,
            (Some(_), Some(path), None) => Some(path.clone()),
            (Some(before), ..) => Some(self.path_before_entry(before, former)?),
        };
        let new = match (&last.after, &last.path, former) {
            (None, ..) => None,
            (Some(_), Some(path), None) => Some(path.clone()),
            (Some(after), ..) => Some(self.above(after.parent)?.path_below(&after.name)),
        };
        Ok((old, new))
    }

    fn path_before_entry(
        &self,
        record: &Record,
        former: Option<&BTreeMap<FileId, &Record>>,
    ) -> Result<RelPath, IndexError> {
        let (mut names, mut parent) = (vec![(FileId::ROOT, record.name.clone())], record.parent);
        while parent != FileId::ROOT {
            let above = match former.and_then(|former| former.get(&parent)) {
                Some(above) => (*above).clone(),
                // Without `former`, only a path that is too long gets here, and its directory may be gone.
                None => match self.record(parent)? {
                    Some(above) => above,
                    None => break,
                },
            };
            names.push((parent, above.name));
            parent = above.parent;
        }
        Ok(Ancestry::from_names(names).path_end())
    }

    /// A new snapshot has the tree as it was before this entry.
    pub(super) fn change_snapshots(&mut self, change: &SnapshotChange) -> Result<Outcome, Stop> {
        let refused = |why| Stop::Not(FileRefusal::Past(why));
        if self.context.level < change.level() {
            return Err(refused(PastRefusal::NeedsUpgrade));
        }
        let now = self.moment_before();
        let set = self.state.snapshots.changed(change, now);
        self.set_snapshots(set.map_err(|why| refused(PastRefusal::Snapshot(why)))?);
        Ok(Outcome::SnapshotsChanged(now.index))
    }

    fn moment_before(&self) -> SnapshotTime {
        let index = Index::new(self.context.index.get().saturating_sub(1));
        SnapshotTime { index, wall_ms: self.context.wall_ms, changed_ms: self.state.past.newest_ms }
    }

    fn set_snapshots(&mut self, set: SnapshotSet) {
        let (dropped, past) = (self.state.snapshots.first_dropped(&set), &mut self.state.past);
        if let Some(index) = dropped.filter(|oldest| *oldest < past.horizon.index) {
            let from = HistoryKey { index, ordinal: u32::MAX };
            past.revisit = Some(past.revisit.map_or(from, |other| other.min(from)));
        }
        self.state.snapshots = Arc::new(set);
    }

    /// Keeps the moment before the first cut of each period.
    pub(super) fn keep_due_cut(&mut self) {
        if self.state.snapshots.cuts().is_due(self.context.wall_ms) {
            self.keep_cut();
        }
    }

    /// Keeps the moment before this entry.
    pub(super) fn keep_cut(&mut self) {
        if let Ok(set) =
            self.state.snapshots.changed(&SnapshotChange::KeepCuts, self.moment_before())
        {
            self.set_snapshots(set);
        }
    }

    /// Removes at most [`PRUNE_ROWS_MAX`] rows that no snapshot needs: those that a deleted snapshot kept, and then the
    /// oldest, while they are from before `before_wall_ms` or there are more than `rows_max`.
    pub(super) fn prune_changes(
        &mut self,
        before_wall_ms: u64,
        rows_max: u64,
    ) -> Result<Outcome, IndexError> {
        if self.state.snapshots.cuts().all().iter().any(|it| it.wall_ms < before_wall_ms) {
            let mut set = SnapshotSet::clone(&self.state.snapshots);
            set.cuts_mut().expire(before_wall_ms);
            self.set_snapshots(set);
        }
        let start = self.state.past.revisit.take().unwrap_or(self.state.past.horizon);
        let rows = change_rows::after(&self.tables.changes, start, PRUNE_ROWS_MAX)?;
        let (mut removed, is_all) = (0, rows.len() < PRUNE_ROWS_MAX);
        for row in rows {
            let (past, ChangeHead { key, wall_ms, .. }) = (&mut self.state.past, &row.head);
            past.revisit = Some(*key).filter(|key| *key < past.horizon && !is_all);
            if *key > past.horizon {
                if *wall_ms >= before_wall_ms && past.recent_rows <= rows_max {
                    break;
                }
                (past.horizon, past.exact_since_ms) = (*key, *wall_ms);
                past.recent_rows = past.recent_rows.saturating_sub(1);
            }
            if !row.is_in(&self.state.snapshots) {
                erase_change(self.tables, self.state, &row)?;
                removed += 1;
            }
            self.effects.past_rows += 1;
        }
        Ok(if removed == 0 { Outcome::Nothing } else { Outcome::Pruned(removed) })
    }
}
