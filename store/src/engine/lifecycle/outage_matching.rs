//! Recognises the entries that this node had from the log before a power outage, whatever became of their rows.
//!
//! An outage can undo renames and deletions that the daemon made, and can lose its rows. What is left would pass for a
//! user's work, and bring old names and versions back on all nodes.
//!
//! An entry whose name and modification time the log had since the last checkpoint, and that has not changed since the
//! outage, is that state of the log. A directory has no such time, so its entries decide. The row becomes
//! [superseded](crate::placed::RowState::Superseded): it is moved, replaced or removed, and never sent. Bytes play no
//! part, since the outage may have torn them.
//!
//! Former names come from the *exact past*, the index's record of each state that a file has had.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::{DEPTH_MAX, Name};
use pickbox_types::reconcile::{Base, View};
use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use super::outage_verdict::{OutageTimes, Placement};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::out_of_sight::file_of_temporary;
use crate::engine::lifecycle::adoption::{VERSIONS_MAX, deleted_id};
use crate::engine::row_view::{agreed_attributes, place_in_log};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// The most states of one name that are read. The oldest come first, and those are the ones from before the outage.
pub(super) const STATES_MAX: usize = 65_536;
/// The most files or directories that are followed for one name.
const HOLDERS_MAX: usize = 256;
/// The entries by which a directory is recognised.
const WITNESSES_MAX: usize = 64;

/// The entries of the log that a power outage may have undone on this disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutageSpan {
    /// The last log entry before them: a checkpoint has synced its files.
    pub(super) since: Index,
    /// The last one of them. Later entries came after the outage, so they cannot have left anything here.
    pub(super) over: Index,
    pub(super) times: OutageTimes,
}

impl OutageSpan {
    /// Whether the daemon may have put an entry of the disk at its name before the outage.
    fn covers(&self, stat: &Stat, placement: Placement) -> bool {
        // A new entry in a directory sets both of its times, and says nothing about when the directory got its name. By
        // its change time, a leftover in which a user has since made a file would pass for that user's, and be sent.
        // So its birth time has to do, if the file system has one. Equal times of a file show a write, which counts.
        let has_new_entries = stat.kind == Kind::Directory
            && stat.ctime == stat.mtime
            && stat.btime != Time::default();
        let arrived = if has_new_entries { stat.btime } else { stat.ctime };
        // An inode that was made, or got its name, after the daemon's run is a user's, even with the name and time of
        // an old version (`cp -p`). As a state of the log it would be replaced or removed. The daemon's run ends at the
        // reboot, or else at the detection of the outage. With `Placement::Survived` the row proves that the daemon had
        // finished with this file, so it ends at the last journal write already.
        !self.times.is_born_later(stat.btime) && self.times.may_be_daemons(arrived, placement)
    }
}

/// A state that a file of the log has or had.
#[derive(Clone, Debug)]
pub(super) struct LoggedFile {
    file: FileId,
    pub(super) body: Body,
    attributes: Attributes,
}

impl LoggedFile {
    /// Whether an entry of the disk may be what an outage has left of this state. An outage makes no file longer. So a
    /// longer file, or one with another modification time, may be a user's unsent edit, which a match would replace.
    pub(super) fn explains(&self, seen: &Seen) -> bool {
        let has_time = seen.attributes().mtime == self.attributes.mtime;
        seen.has_kind_of(&self.body)
            && match self.body {
                Body::Directory => true,
                Body::Symlink { .. } => has_time,
                Body::File { size, .. } => has_time && seen.stat.size <= size,
            }
    }
}

impl Engine {
    /// Bases a row on the state of the log that a power outage has left at its name, if there is one.
    pub(in crate::engine) fn match_after_outage(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        let Some(state) = self.state_left_by_outage(id, row)? else { return Ok(()) };
        let LoggedFile { file, body, attributes } = state;
        let view = View {
            attributes: agreed_attributes(attributes, &body, self.disk.owners.rule),
            body,
            place: self.place_of(row)?,
        };
        let agreed = self.agreed(file)?.map(|agreed| agreed.view);
        let has_newer_body = agreed.as_ref().is_some_and(|agreed| agreed.body != view.body);
        // With an equal body the file itself has the bytes, and only its name or attributes have to be restored.
        if has_newer_body && self.is_only_copy_lost(file)? {
            // This is the only node, and it has lost the bytes that would replace this file. So the file stays and
            // counts as the next version, torn or not: nothing better exists.
            return Ok(());
        }
        let is_outdated = agreed.as_ref() != Some(&view);
        let file = match &row.base {
            // The row keeps its file even if the entry is another one's, as after an undone replacement. Its own file
            // is then placed over the entry. Without a row, that file would seem to be missing.
            Some(base) => base.id,
            None if self.may_stand_for(file, id)? => file,
            // Only one row can stand for a file. This entry is a leftover, and is removed like a deleted file.
            None => deleted_id(id),
        };
        if view.body == Body::Directory {
            // It gets the modification time that the log has for it.
            self.directory_joined(id);
        }
        row.base = Some(Base::superseded(file, view));
        self.set_row(id, Some(row))?;
        // Its bytes may be torn. As a suspect it keeps the outage open, and is not sent without being judged.
        self.lifecycle.suspects.insert(file);
        self.lifecycle.recovered += u64::from(is_outdated);
        self.inbound.unplaced.insert(file);
        // An ignore file that equals the log's stays, and so do its rules.
        if is_outdated && is_ignore_file(&row.name) {
            // The ignore file is about to be replaced or removed. The files that it ignores must not be sent because of
            // that.
            self.keep_rules_in(row.parent)?;
        }
        Ok(())
    }

    /// Remembers which files of the log the inodes at and below a row were, before the row is given up. They may turn
    /// up where the scan could not look, under names that the exact past does not have.
    pub(super) fn note_unfound(&mut self, top: LocalId) -> Result<(), Fatal> {
        let below = self.rows().below(top, usize::MAX / 2)?.unwrap_or_default();
        for id in below.into_iter().chain([top]) {
            // Inode numbers are reused, so a number without a birth time identifies no file.
            if let Some((stat, file)) = self.seen_stat(id)?.zip(self.file_of(id)?)
                && stat.btime != Time::default()
            {
                self.lifecycle.unfound.insert((stat.ino, stat.btime), file);
            }
        }
        Ok(())
    }

    /// The state of the log that an outage has left at the name of a row. `None` if a user made the entry, or the row's
    /// base explains it already.
    fn state_left_by_outage(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<LoggedFile>, Fatal> {
        let (Some(span), Some(seen)) = (self.lifecycle.outage_span, &row.seen) else {
            return Ok(None);
        };
        // Names in quarantine are not those of the log; `is_left_by_outage` judges those files.
        if row.parent == LocalId::QUARANTINE || !span.covers(&seen.stat, Placement::Unknown) {
            return Ok(None);
        }
        if let Some(base) = &row.base {
            // The entry is what its row says, so the usual comparison handles it. Another place may be an undone
            // rename, and another kind or time an undone replacement; unmatched, they would be sent as a user's.
            let is_as_base = base.view.place == self.place_of(row)?
                && seen.has_kind_of(&base.view.body)
                && seen.attributes().mtime == base.view.attributes.mtime;
            if is_as_base {
                return Ok(None);
            }
            // If the row proves that the daemon had finished with this file, a later change is a user's.
            let placement = self.placement(row, self.agreed(base.id)?.as_ref())?;
            if !span.covers(&seen.stat, placement) {
                return Ok(None);
            }
            // Commits in a write-ahead log leave the time of their database alone. It would pass for an old version,
            // and be replaced with those commits unsent. A database that has lost its base does not get this test.
            if self.open_database(row).may_exist() {
                return Ok(None);
            }
        }
        // Directories are matched before their entries. So one without a base is a user's, and so is all in it.
        let Some(parent) = self.file_of(row.parent)? else { return Ok(None) };
        // The usual case: the directory of the row had this file under this name.
        let mut states = self.states_at(span, parent, &row.name)?;
        // Any directory of the log would explain a directory, so those are told apart by their entries below.
        if !row.is_seen_directory()
            && let Some(state) = self.explaining(&states, seen)?
        {
            return Ok(Some(state));
        }
        // Other directories of the log may have had the same path, and the one on the disk may be any of them.
        for other in
            self.directories_at(span, row.parent)?.into_iter().filter(|other| *other != parent)
        {
            states.extend(self.states_at(span, other, &row.name)?);
        }
        // If the exact past does not reach back to the checkpoint, the history still has the replaced and deleted
        // versions.
        if let Some(path) = self.path_of_row(id)?
            && self.index.check_exact(span.since).is_err()
        {
            states.extend(self.versions_in(span, &HistoryFilter::Path(&path))?);
        }
        // Under a name that the log does not know, the inode may tell the file, or the temporary name that the daemon
        // gave it during a move.
        let by_inode = self.lifecycle.unfound.get(&(seen.stat.ino, seen.stat.btime)).copied();
        states.extend(self.present_state(by_inode.or_else(|| file_of_temporary(&row.name)))?);
        if row.is_seen_directory() {
            states.retain(|state| state.explains(seen));
            return self.likeliest_directory(span, id, states);
        }
        // A rename is placed before the content that came with it, so a file may have its new name and an older
        // version.
        // `rev` puts the file that the inode has told first, so that the limit does not drop it.
        let mut files: Vec<_> = states.iter().rev().map(|state| state.file).collect();
        files.dedup();
        for file in files.into_iter().take(HOLDERS_MAX) {
            states.extend(self.versions_in(span, &HistoryFilter::File(file))?);
        }
        self.explaining(&states, seen)
    }

    /// The first state that explains an entry. A file that is still in the log and has no row is preferred, since its
    /// bytes need not be fetched again.
    fn explaining(&self, states: &[LoggedFile], seen: &Seen) -> Result<Option<LoggedFile>, Fatal> {
        let mut fitting = states.iter().filter(|state| state.explains(seen));
        for state in fitting.clone() {
            if self.row_of(state.file)?.is_none() && self.index.record(state.file)?.is_some() {
                return Ok(Some(state.clone()));
            }
        }
        Ok(fitting.next().cloned())
    }

    /// Which of the directories in `states` the row `id` is: the one that had the most of its entries. Among equals,
    /// one that the log has at this place is preferred, and then one that has no row.
    fn likeliest_directory(
        &self,
        span: OutageSpan,
        id: LocalId,
        states: Vec<LoggedFile>,
    ) -> Result<Option<LoggedFile>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(None) };
        // A row that survived knows its directory.
        if let Some(base) = row.base.as_ref().filter(|base| base.view.body == Body::Directory) {
            return Ok(states.into_iter().find(|state| state.file == base.id));
        }
        let mut entries = Vec::new();
        for (name, child) in self.tables()?.children(id, None, WITNESSES_MAX)? {
            let seen = self.row(child)?.and_then(|row| row.seen);
            // What a user has made since the outage says nothing about the directory.
            if let Some(seen) = seen
                && span.covers(&seen.stat, Placement::Unknown)
            {
                entries.push((name, seen));
            }
        }
        let place = self.place_of(&row)?;
        let mut best = None;
        // A directory fits if it had one of the entries (`known`), if the log has it here, or if there is no entry that
        // could tell. A leftover that fits no state is sent as a new directory.
        for state in states.into_iter().rev().take(HOLDERS_MAX) {
            let mut known = 0_usize;
            for (name, seen) in &entries {
                let logged = self.states_at(span, state.file, name)?;
                known += usize::from(logged.iter().any(|entry| entry.explains(seen)));
            }
            // Only one row can stand for a directory. Matched with one that has a row, this one would be a leftover,
            // and be removed.
            let is_free = self.row_of(state.file)?.is_none();
            let is_here = is_free
                && self
                    .index
                    .record(state.file)?
                    .is_some_and(|record| place_in_log(&record) == place);
            let rank = (known, is_here, is_free);
            // A directory that has left this name, and had none of the entries, is not this one: a user made this one.
            let is_plausible = known > 0 || is_here || entries.is_empty();
            // `states` begins with those of the row's own parent, the newest first. Those from other sources follow. It
            // is read backwards, so with `>=` that newest state wins a tie. Of more than `HOLDERS_MAX` states, the
            // first ones are not tried.
            if is_plausible && best.as_ref().is_none_or(|(most, _)| rank >= *most) {
                best = Some((rank, state));
            }
        }
        Ok(best.map(|(_, state)| state))
    }

    /// Whether the row `id` may stand for a file: no other row does, and no entry without a base has the file's present
    /// path. Such an entry is where the file belongs, so it has the better claim.
    fn may_stand_for(&self, file: FileId, id: LocalId) -> Result<bool, Fatal> {
        if self.row_of(file)?.is_some() {
            return Ok(false);
        }
        let Some(path) = self.index.path_of(file)? else { return Ok(true) };
        let Some(there) = self.resolve_local(&path)?.filter(|there| *there != id) else {
            return Ok(true);
        };
        // An entry that stands for another file does not compete for this one.
        Ok(self.file_of(there)?.is_some())
    }

    /// The directories of the log that the row of a directory may be: several may have had its path.
    fn directories_at(&self, span: OutageSpan, mut id: LocalId) -> Result<BTreeSet<FileId>, Fatal> {
        let mut rows = Vec::new();
        while rows.len() < DEPTH_MAX
            && let Some(row) = self.row(id)?
        {
            id = row.parent;
            rows.push(row);
        }
        let mut found = BTreeSet::from([FileId::ROOT]);
        for row in rows.into_iter().rev() {
            for above in std::mem::take(&mut found).into_iter().take(HOLDERS_MAX) {
                let states = self.states_at(span, above, &row.name)?.into_iter();
                found.extend(
                    states.filter(|state| state.body == Body::Directory).map(|state| state.file),
                );
            }
            found.extend(row.base.map(|base| base.id));
        }
        Ok(found)
    }

    /// What a directory had under a name during the span, the newest first.
    fn states_at(
        &self,
        span: OutageSpan,
        directory: FileId,
        name: &Name,
    ) -> Result<Vec<LoggedFile>, Fatal> {
        let mut states = self.index.ended_under(directory, name, span.since, STATES_MAX)?;
        if let Some(file) = self.index.lookup(directory, name)? {
            states.extend(self.index.record(file)?.map(|record| (file, record.into())));
        }
        // A state that got its name or its content after the outage was never on this disk.
        let in_span =
            states.into_iter().rev().filter(|(_, state)| state.named.max(state.made) <= span.over);
        Ok(in_span
            .map(|(file, state)| LoggedFile {
                file,
                body: state.body,
                attributes: state.attributes,
            })
            .collect())
    }

    /// The state that a file has in the log now.
    pub(super) fn present_state(&self, file: Option<FileId>) -> Result<Option<LoggedFile>, Fatal> {
        let Some(file) = file else { return Ok(None) };
        Ok(self.index.record(file)?.map(|record| LoggedFile {
            file,
            body: record.body,
            attributes: record.attributes,
        }))
    }

    /// The versions in the history that were current during the span.
    pub(super) fn versions_in(
        &self,
        span: OutageSpan,
        filter: &HistoryFilter<'_>,
    ) -> Result<Vec<LoggedFile>, Fatal> {
        let versions = self.index.newest_history(filter, VERSIONS_MAX)?.into_iter();
        // A version that ended up to `since` had left this disk at the checkpoint, and one made after `over` never got
        // here. A file that looks like either is a user's copy, and must not be replaced.
        let in_span = versions.filter(|old| old.key.index > span.since && old.made <= span.over);
        Ok(in_span
            .map(|old| LoggedFile { file: old.file, body: old.body, attributes: old.attributes })
            .collect())
    }
}
