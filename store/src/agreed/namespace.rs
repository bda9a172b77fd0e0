//! The agreed tables while a change is applied. Only this module writes agreed records.

use std::sync::Arc;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::alert_board::BoardChange;
use pickbox_types::files::FileRefusal;
use pickbox_types::history_rows::{
    BY_TIME, HistoryFilter, HistoryKey, HistoryRow, PRUNE_ROWS_MAX, Reason, keys_of,
};
use pickbox_types::hook_roster::RosterChange;
use pickbox_types::locks::{LockOp, Locks};
use pickbox_types::mirrors::{MirrorChange, MirrorRefusal};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Change, Note, Op, Outcome, Refusal};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::rules::RuleSet;
use pickbox_types::services::{ServiceAction, ServiceChange, TurnEnd};
use pickbox_types::time::Time;
use pickbox_types::writers::Fences;
use redb::ReadableTable;

use super::directory_cache::DirectoryCache;
use super::level::{self, Level};
use super::tree::{Ancestry, PathEntry, children, find, is_repository};
use super::{ChangeContext, Effects, Stop, Touched};
use crate::index::IndexError;
use crate::index::once_keys::claim_key;
use crate::index::state::State;
use crate::index::tables::{self, Tables};

/// A move whose name was taken. It is tried again at the end of the change.
#[derive(Debug)]
pub(super) struct PendingMove {
    pub(super) op: usize,
    pub(super) id: FileId,
    pub(super) parent: FileId,
    /// The name that it wants.
    pub(super) name: Name,
    /// The conflict name that it has meanwhile.
    pub(super) beside: Name,
}

/// The agreed tables while one change is applied.
#[derive(Debug)]
pub(crate) struct Namespace<'a, 't> {
    pub(super) tables: &'a mut Tables<'t>,
    pub(super) state: &'a mut State,
    pub(super) directories: &'a mut DirectoryCache,
    pub(super) context: ChangeContext,
    pub(super) effects: Effects,
    pub(super) waiting: Vec<PendingMove>,
    /// The number of the current operation.
    pub(super) op: usize,
    /// The note on the current operation.
    pub(super) note: Option<Note>,
    /// The times that transactions give to directories.
    pub(super) given_times: Vec<(FileId, Time)>,
    /// The directories that the origin may not change.
    pub(super) fences: Fences,
    /// No later effect is merged into the first so many, because it may be taken back by itself.
    pub(super) sealed: usize,
    minted: u32,
}

impl<'a, 't> Namespace<'a, 't> {
    pub(crate) fn new(
        tables: &'a mut Tables<'t>,
        state: &'a mut State,
        directories: &'a mut DirectoryCache,
        context: ChangeContext,
    ) -> Self {
        let (effects, waiting) = (Effects::default(), Vec::new());
        let minted = level::edition(context.level).map_or(0, |edition| edition.ordinal);
        let (op, note, given_times) = (0, None, Vec::new());
        Self {
            tables,
            state,
            directories,
            context,
            effects,
            waiting,
            op,
            note,
            given_times,
            fences: Fences::default(),
            sealed: 0,
            minted,
        }
    }

    /// Applies all operations in order.
    pub(crate) fn change(mut self, change: &Change) -> Result<Effects, IndexError> {
        self.set_fences();
        for (number, op) in change.ops.iter().enumerate() {
            self.op = number;
            let outcome = match self.fenced(|it| it.op(op)) {
                Ok(outcome) => outcome,
                Err(Stop::Refused(refusal)) => Outcome::Refused(refusal),
                Err(Stop::Not(refusal)) => Outcome::Not(refusal),
                Err(Stop::Failed(error)) => return Err(error),
            };
            let ends_change =
                matches!((op, &outcome), (Op::Cut(_), Outcome::Refused(_) | Outcome::Not(_)));
            self.effects.outcomes.push(outcome);
            if ends_change {
                self.effects.outcomes.resize(change.ops.len(), Outcome::Nothing);
                break;
            }
            self.note = match op {
                Op::Note(note) if self.context.level >= Level::RULES => Some(*note),
                _ => None,
            };
        }
        self.retry_moves()?;
        self.time_directories_of_clients(change)?;
        self.record_changes(&change.ops)?;
        Ok(self.effects)
    }

    fn op(&mut self, op: &Op) -> Result<Outcome, Stop> {
        match op {
            Op::Create { at, new } => self.create(at, new),
            Op::Replace { id, base, at, new, keep } => self.replace(*id, (base, *keep), at, new),
            Op::Attributes { id, attributes, keep } => self.set_attributes(*id, attributes, *keep),
            Op::Move { id, to } => self.move_file(*id, to),
            Op::Delete { id, base } => self.delete(*id, base),
            Op::Transact(transaction) => self.transact(transaction),
            Op::PruneHistory { before_wall_ms } => Ok(self.prune(*before_wall_ms)?),
            Op::Resolve { file, copy, take } => self.resolve(file, copy, *take),
            Op::Lock(asked) => self.lock(asked),
            Op::Rule(change) => Ok(Outcome::Rules(self.change_rules(change))),
            Op::CopyEdit { id, path, copied } => self.copy_edit(*id, path, copied),
            Op::CreateApart { at, new } => self.create_apart(at, new),
            Op::DirectoryTime { directory, mtime } => {
                Ok(self.set_directory_time(*directory, *mtime)?)
            }
            // `Index::forget` does it, when the rows of this entry are written.
            Op::Forget(path) if self.context.level >= Level::RULES => {
                Ok(Outcome::Forgotten(path.clone()))
            }
            Op::Untrack { id } if self.context.level >= Level::UNTRACK => self.untrack(*id),
            Op::KeepIgnored { .. } | Op::Note(_) | Op::Forget(_) | Op::Untrack { .. } => {
                Ok(Outcome::Nothing)
            }
            Op::Mirror(change) => Ok(Outcome::Mirrors(self.change_mirrors(change)?)),
            Op::Service(ServiceChange {
                directory,
                action: ServiceAction::FallBack(Some(cut)),
            }) => self.fall_back(directory, *cut),
            Op::Service(change) => Ok(self.change_service(change)),
            Op::Hooks(change) => Ok(self.change_roster(change)),
            Op::Alerts(change) => Ok(self.change_alerts(change)),
            Op::Cut(part) => self.cut(part),
            Op::Snapshot(change) => self.change_snapshots(change),
            Op::PruneChanges { before_wall_ms, rows_max } => {
                Ok(self.prune_changes(*before_wall_ms, *rows_max)?)
            }
            Op::ThinHistory(keys) => Ok(self.thin(keys)?),
            Op::Once(claim) if self.context.level >= Level::RULES => {
                Ok(claim_key(self.tables, claim, &self.context.origin_name, self.context.wall_ms)?)
            }
            Op::Once(_) => Err(Stop::Not(FileRefusal::KeysNeedUpgrade)),
            Op::Raise(to) => {
                let former = self.state.level;
                self.state.raise(*to, self.context.index, self.context.wall_ms);
                self.services_follow_rules();
                self.keep_service_defaults(former);
                Ok(Outcome::Raised)
            }
        }
    }

    /// The newest directory among these versions in the history.
    pub(super) fn last_directory(
        &self,
        of: &HistoryFilter<'_>,
    ) -> Result<Option<HistoryRow>, IndexError> {
        tables::last_directory(self.tables, of)
    }

    pub(super) fn record(&self, id: FileId) -> Result<Option<Record>, IndexError> {
        tables::record(&self.tables.records, id)
    }

    /// The record of an id that another record refers to.
    pub(super) fn referenced(&self, id: FileId) -> Result<Record, IndexError> {
        self.record(id)?.ok_or(IndexError::Corrupt("a record refers to a missing record"))
    }

    pub(super) fn child(&self, parent: FileId, name: &Name) -> Result<Option<FileId>, IndexError> {
        tables::child(&self.tables.names, parent, name)
    }

    pub(super) fn is_directory(&self, id: FileId) -> Result<bool, IndexError> {
        if id == FileId::ROOT || self.directories.knows(id) {
            return Ok(true);
        }
        Ok(self.record(id)?.is_some_and(|record| record.body == Body::Directory))
    }

    pub(super) fn is_empty(&self, directory: FileId) -> Result<bool, IndexError> {
        Ok(children(&self.tables.names, directory, None, 1)?.is_empty())
    }

    /// The first entries of a directory.
    pub(super) fn entries(
        &self,
        directory: FileId,
        limit: usize,
    ) -> Result<Vec<(Name, FileId)>, IndexError> {
        children(&self.tables.names, directory, None, limit)
    }

    /// A directory with all directories above it.
    pub(super) fn above(&mut self, directory: FileId) -> Result<Arc<Ancestry>, IndexError> {
        self.directories.above(directory, || Ancestry::of(&self.tables.records, directory))
    }

    /// The path of a directory, read without the cache.
    pub(super) fn path_of_directory(&self, directory: FileId) -> Result<RelPath, IndexError> {
        Ok(Ancestry::of(&self.tables.records, directory)?.path_end())
    }

    /// Whether a directory belongs to a git repository, where no conflict copies may be made. At the first level that
    /// is any directory below `.git`; later levels also recognise a repository by its entries.
    pub(super) fn is_of_repository(&mut self, directory: FileId) -> Result<bool, IndexError> {
        let above = self.above(directory)?;
        if above.is_git() || self.context.level < Level::LISTS {
            return Ok(above.is_git());
        }
        let Tables { records, names, .. } = &self.tables;
        for id in above.ids().chain([FileId::ROOT]) {
            if is_repository(records, names, id)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn mint(&mut self) -> FileId {
        let ordinal = self.minted;
        self.minted += 1;
        FileId { epoch: self.context.epoch, index: self.context.index, ordinal }
    }

    /// A new record.
    pub(super) fn insert(&mut self, record: Record) -> Result<FileId, IndexError> {
        let id = self.mint();
        self.write(id, None, Some(record))?;
        Ok(id)
    }

    /// Replaces a record, and marks it as changed by this entry.
    pub(super) fn update(
        &mut self,
        id: FileId,
        before: &Record,
        mut after: Record,
    ) -> Result<(), IndexError> {
        after.changed = self.context.index;
        if (before.parent, &before.name) != (after.parent, &after.name) {
            after.named = self.context.index;
        }
        self.write(id, Some(before.clone()), Some(after))
    }

    /// Replaces a record without listing it as touched. Its place, body and version must stay as they are.
    pub(super) fn write_quietly(
        &mut self,
        id: FileId,
        before: &Record,
        after: &Record,
    ) -> Result<(), IndexError> {
        write_row(self.tables, self.state, id, Some(before), Some(after))
    }

    /// Removes a record.
    pub(super) fn erase(&mut self, id: FileId, before: Record) -> Result<(), IndexError> {
        self.write(id, Some(before), None)
    }

    fn write(
        &mut self,
        id: FileId,
        before: Option<Record>,
        after: Option<Record>,
    ) -> Result<(), IndexError> {
        if before.as_ref().is_some_and(|before| before.body == Body::Directory) {
            self.directories.forget();
        }
        let touched = self.touched(id, before, after)?;
        let (before, after) = (touched.before.as_ref(), touched.after.as_ref());
        write_row(self.tables, self.state, id, before, after)?;
        match self.effects.touched.get_mut(self.sealed..).and_then(<[_]>::last_mut) {
            // Each content that the file had gets an effect of its own, because its bytes are kept.
            Some(last) if last.id == id && last.op == self.op && keeps_body(last, after) => {
                last.merge(touched);
            }
            _ => self.effects.touched.push(touched),
        }
        Ok(())
    }

    /// The effect of a write that is about to happen, with its paths.
    fn touched(
        &mut self,
        id: FileId,
        before: Option<Record>,
        after: Option<Record>,
    ) -> Result<Touched, IndexError> {
        let place = |record: &Record| (record.parent, record.name.clone());
        let (old, new) = (before.as_ref().map(place), after.as_ref().map(place));
        let mut from = None;
        if let Some((parent, name)) = old.as_ref().filter(|_| old != new) {
            from = self.above(*parent)?.child_path(name);
        }
        let (mut path, mut since) = (None, self.context.index);
        if let Some(after) = &after {
            let above = self.above(after.parent)?;
            (path, since) = (above.child_path(&after.name), above.since(after));
        } else {
            std::mem::swap(&mut path, &mut from);
        }
        Ok(Touched { id, path, from, since, op: self.op, before, after })
    }

    fn lock(&mut self, asked: &LockOp) -> Result<Outcome, Stop> {
        let held = self.state.locks.apply(asked, self.context.index).map_err(Stop::Not)?;
        let has_expired = matches!(asked, LockOp::Expire { .. });
        self.services_follow_locks(if has_expired { TurnEnd::Lost } else { TurnEnd::Released });
        Ok(held.map_or(Outcome::Transacted, |token| Outcome::Locked { token }))
    }

    /// A node that is leaving can still propose, but no longer speaks for the host of its name.
    fn change_roster(&mut self, change: &RosterChange) -> Outcome {
        let members = &self.state.members;
        let is_member = members.members.is_empty() || members.get(self.context.origin).is_some();
        if is_member && self.context.level >= Level::SERVICES {
            let origin = self.origin_node();
            self.state.hooks.apply(change, &origin);
        }
        Outcome::Nothing
    }

    fn change_alerts(&mut self, change: &BoardChange) -> Outcome {
        if self.context.level >= Level::DEFAULTS {
            let origin = self.origin_node();
            self.state.alerts.apply(change, &origin, self.context.index);
        }
        Outcome::Nothing
    }

    fn change_mirrors(
        &mut self,
        change: &MirrorChange,
    ) -> Result<Result<(), MirrorRefusal>, IndexError> {
        if self.context.level < Level::RULES {
            return Ok(Err(MirrorRefusal::NeedsUpgrade));
        }
        match self.state.mirrors.changed(change, (self.context.index, self.context.wall_ms)) {
            Ok(set) => self.state.set_mirrors(set).map(Ok),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// The name of a node, as it appears in the names of conflict copies.
    pub(super) fn name_of(&self, node: NodeId) -> String {
        self.state.sessions.name_of(node, &self.state.members)
    }

    /// The rules by pattern.
    pub(super) fn rules(&self) -> &RuleSet {
        &self.state.rules
    }

    /// The locks that programs hold.
    pub(super) fn locks(&self) -> &Locks {
        &self.state.locks
    }

    /// What is at a path, and the entry since which the path holds just that.
    pub(super) fn entry_at(&self, path: &RelPath) -> Result<Option<PathEntry>, IndexError> {
        find(&self.tables.records, &self.tables.names, path)
    }

    /// Undoes everything since the effects had these lengths.
    pub(super) fn undo(&mut self, touched: usize, displaced: usize) -> Result<(), IndexError> {
        for Touched { id, before, after, .. } in self.effects.touched.drain(touched..).rev() {
            if before.is_none() && after.is_none() {
                continue;
            }
            write_row(self.tables, self.state, id, after.as_ref(), before.as_ref())?;
        }
        for row in self.effects.displaced.drain(displaced..) {
            erase_history(self.tables, self.state, &row)?;
        }
        self.directories.forget();
        Ok(())
    }

    /// Adds the version in `record` to the history. At the first level, directories have no history.
    pub(super) fn displace(
        &mut self,
        id: FileId,
        record: &Record,
        reason: Reason,
    ) -> Result<(), IndexError> {
        if record.body == Body::Directory && self.context.level < Level::LISTS {
            return Ok(());
        }
        let path = self.above(record.parent)?.path_below(&record.name);
        self.displace_at(id, path, record, reason)
    }

    /// The same for a version that is at this path, or would have been.
    pub(super) fn displace_at(
        &mut self,
        file: FileId,
        path: RelPath,
        record: &Record,
        reason: Reason,
    ) -> Result<(), IndexError> {
        let ordinal = u32::try_from(self.effects.displaced.len())
            .map_err(|_| IndexError::Corrupt("a change replaced too many records"))?;
        let row = HistoryRow {
            key: HistoryKey { index: self.context.index, ordinal },
            file,
            path,
            body: record.body.clone(),
            attributes: record.attributes.clone(),
            version: record.version.clone(),
            author: record.author,
            made: record.made(),
            displaced_by: self.context.origin,
            wall_ms: self.context.wall_ms,
            reason,
        };
        write_history(self.tables, self.state, &row)?;
        self.effects.displaced.push(row);
        Ok(())
    }

    /// Removes these rows of earlier entries, as far as they still exist.
    fn thin(&mut self, keys: &[HistoryKey]) -> Result<Outcome, IndexError> {
        let (index, mut count) = (self.context.index, 0);
        for &key in keys.iter().take(PRUNE_ROWS_MAX).filter(|key| key.index < index) {
            let Some(row) = tables::history_row(&self.tables.history, key)? else { continue };
            erase_history(self.tables, self.state, &row)?;
            self.effects.pruned.push(row);
            count += 1;
        }
        Ok(if count == 0 { Outcome::Nothing } else { Outcome::Pruned(count) })
    }

    fn prune(&mut self, before_wall_ms: u64) -> Result<Outcome, IndexError> {
        let end = [BY_TIME, &before_wall_ms.to_be_bytes()].concat();
        let old = self.tables.history_keys.range(BY_TIME..end.as_slice())?;
        let old = old.take(PRUNE_ROWS_MAX).map(|row| {
            let (key, _) = row?;
            let tail = key.value().get(BY_TIME.len() + size_of::<u64>()..);
            let key = tail.and_then(HistoryKey::from_bytes);
            key.ok_or(IndexError::Corrupt("invalid history key"))
        });
        let old = old.collect::<Result<Vec<_>, IndexError>>()?;
        for &key in &old {
            let row = tables::history_row(&self.tables.history, key)?
                .ok_or(IndexError::Corrupt("a history key refers to a missing row"))?;
            erase_history(self.tables, self.state, &row)?;
            self.effects.pruned.push(row);
        }
        Ok(match u32::try_from(old.len()).unwrap_or(u32::MAX) {
            0 => Outcome::Nothing,
            rows => Outcome::Pruned(rows),
        })
    }
}

/// Writes one record with everything that follows from it: names, contents, digest, counts.
pub(crate) fn write_row(
    tables: &mut Tables<'_>,
    state: &mut State,
    id: FileId,
    before: Option<&Record>,
    after: Option<&Record>,
) -> Result<(), IndexError> {
    let (key, number) = (id.to_bytes(), id.to_number());
    write_place(tables, number, before, after)?;
    write_content(tables, number, before, after)?;
    write_copy(tables, number, before, after)?;
    if let Some(after) = after {
        let row = tables::encode(after)?;
        let old = tables.records.insert(number, row.as_slice())?;
        state.digest.add(&key, &row);
        state.counts.add(after);
        assert!(old.is_some() == before.is_some(), "what was there is what was said to be there");
        if let Some(old) = old {
            state.digest.remove(&key, old.value());
        }
    } else {
        let old = tables.records.remove(number)?;
        let old = old.ok_or(IndexError::Corrupt("a record to be removed is missing"))?;
        state.digest.remove(&key, old.value());
    }
    if let Some(before) = before {
        state.counts.remove(before);
    }
    Ok(())
}

fn write_place(
    tables: &mut Tables<'_>,
    number: u128,
    before: Option<&Record>,
    after: Option<&Record>,
) -> Result<(), IndexError> {
    let place = |record: &Record| (record.parent, record.name.clone());
    if before.map(place) == after.map(place) {
        return Ok(());
    }
    if let Some(old) = before {
        tables.names.remove((old.parent.to_number(), old.name.as_bytes()))?;
    }
    if let Some(new) = after {
        let taken = tables.names.insert((new.parent.to_number(), new.name.as_bytes()), number)?;
        assert!(taken.is_none(), "a name is free when it is given");
    }
    Ok(())
}

fn write_content(
    tables: &mut Tables<'_>,
    number: u128,
    before: Option<&Record>,
    after: Option<&Record>,
) -> Result<(), IndexError> {
    let content = |record: &Record| match record.body {
        Body::File { content, .. } => Some(content),
        _ => None,
    };
    let (old, new) = (before.and_then(content), after.and_then(content));
    if old == new {
        return Ok(());
    }
    if let Some(old) = old {
        tables.contents.remove((&old.0, number))?;
    }
    if let Some(new) = new {
        tables.contents.insert((&new.0, number), ())?;
    }
    Ok(())
}

fn write_copy(
    tables: &mut Tables<'_>,
    number: u128,
    before: Option<&Record>,
    after: Option<&Record>,
) -> Result<(), IndexError> {
    let is_copy = |record: Option<&Record>| record.is_some_and(|it| it.conflict_of.is_some());
    match (is_copy(before), is_copy(after)) {
        (false, true) => drop(tables.copies.insert(number, ())?),
        (true, false) => drop(tables.copies.remove(number)?),
        (true, true) | (false, false) => {}
    }
    Ok(())
}

/// Writes one row of the history with its keys.
pub(crate) fn write_history(
    tables: &mut Tables<'_>,
    state: &mut State,
    row: &HistoryRow,
) -> Result<(), IndexError> {
    let bytes = tables::encode(row)?;
    let old = tables.history.insert(row.key.to_bytes().as_slice(), bytes.as_slice())?;
    assert!(old.is_none(), "a row of the history is written once");
    drop(old);
    for key in keys_of(row) {
        tables.history_keys.insert(key.as_slice(), ())?;
    }
    state.history_rows += 1;
    Ok(())
}

fn erase_history(
    tables: &mut Tables<'_>,
    state: &mut State,
    row: &HistoryRow,
) -> Result<(), IndexError> {
    tables.history.remove(row.key.to_bytes().as_slice())?;
    for key in keys_of(row) {
        tables.history_keys.remove(key.as_slice())?;
    }
    state.history_rows -= 1;
    Ok(())
}

impl Touched {
    /// Merges the next effect on the same file into this one.
    fn merge(&mut self, next: Self) {
        let left = self.from.take().filter(|_| self.before.is_some());
        if next.after.is_none() {
            // The file was removed from its first path.
            self.path = left.or(next.path);
        } else {
            self.from = left.or(next.from.filter(|_| self.before.is_some()));
            self.path = next.path;
        }
        (self.since, self.after) = (next.since, next.after);
    }
}

/// Whether the last write of this record had the same bytes as `after`, or none.
fn keeps_body(last: &Touched, after: Option<&Record>) -> bool {
    match last.after.as_ref().map(|record| &record.body) {
        Some(body @ Body::File { .. }) => after.is_some_and(|after| after.body == *body),
        _ => true,
    }
}

/// Refuses an operation on the folder itself.
pub(super) fn not_root(id: FileId) -> Result<(), Stop> {
    if id == FileId::ROOT { super::refuse(Refusal::Root) } else { Ok(()) }
}
