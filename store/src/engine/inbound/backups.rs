//! Keeps edits from being hidden in backups.
//!
//! `sed -i.bak` and many editors rename a file only to keep its old content, and write a new one, its *successor*, at
//! the name. An edit that another host makes at the same time follows the renamed file, where nobody would look for it.
//!
//! An edit is *carried* if a rename of its file, or of a directory above, did not know of it. If another file has or
//! gets the path at which it was made, it is in conflict with that file ([`crate::agreed::backups`]). The log sees this
//! by itself only if the file was renamed and its successor is there already. Otherwise the host that came second
//! notices it, remembers the path, and asks for the conflict copy when there is a successor:
//!
//! | first | second | noticed by the host that |
//! |---|---|---|
//! | rename | edit | edited: the edit is older than the rename on its disk, or the file was open then |
//! | edit | rename | renamed: the edit had not arrived on its disk |

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, Found};
use pickbox_types::name::{DEPTH_MAX, Name, PATH_BYTES_MAX, RelPath};
use pickbox_types::op::{Change, Location, Note, Op, Outcome, Parent};
use pickbox_types::reconcile::{Base, Place};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;

use crate::agreed::Touched;
use crate::agreed::backups::makes_backup;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::carried_edits::{CarriedEdits, Departure};
use crate::engine::row_view::place_in_log;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::state_file::{self, Survives};

/// The file in the state directory. Like the rows, it outlasts a kill.
const CARRIED_FILE: &str = "carried";

impl Engine {
    pub(in crate::engine) fn load_carried(&mut self) -> Result<(), Fatal> {
        match state_file::load::<CarriedEdits>(&self.disk.state.dir()?, CARRIED_FILE)? {
            Some(carried) => self.inbound.carried = carried.resumed(),
            None => log::warn!("event=carried_damaged file={CARRIED_FILE}"),
        }
        Ok(())
    }

    /// Writes the carried edits if they changed. After a failure, the next pass tries again.
    pub(in crate::engine) fn save_carried(&mut self) {
        let carried = &self.inbound.carried;
        if !carried.is_unsaved {
            return;
        }
        let save = |dir| state_file::save(&dir, CARRIED_FILE, carried, Survives::Kill);
        match self.disk.state.dir().map_err(Into::into).and_then(save) {
            Ok(()) => self.inbound.carried.is_unsaved = false,
            Err(error) => {
                if self.may_log() {
                    log::warn!("event=carried_not_saved error=\"{error}\"");
                }
            }
        }
    }

    /// The note for the rename of a row, if that makes a backup: a file has taken the old name, or the new name is like
    /// `x.bak`. The note has the content that the user saw, so that the log can tell whether an edit came in between.
    pub(in crate::engine) fn backup_note(
        &mut self,
        row: &Placed,
        base: &Base,
    ) -> Result<Option<Note>, Fatal> {
        let (Body::File { content, .. }, Place { parent: Some(parent), name }) =
            (&base.view.body, &base.view.place)
        else {
            return Ok(None);
        };
        // The watcher may not have reported the new file yet. A failed look counts as a file, or an edit could be
        // hidden. A directory at the name is no new version of the file. After any other rename there is no note, and
        // an edit rightly follows the file without a conflict. A name like `x.bak` is enough by itself, since the
        // successor may not be written yet.
        let is_replaced = self.row_of(*parent)?.is_some_and(|parent| {
            self.look(parent, name).may_be(|stat| stat.kind != Kind::Directory)
        });
        Ok((is_replaced || makes_backup(name, &row.name)).then_some(Note::Backup(*content)))
    }

    /// The place at which the edit of a file was made, if this disk has followed a rename since. The proposal names
    /// that place, so that the log sees a conflict with a file that has taken it. If the log has no such directory any
    /// more, no file can have the place.
    pub(in crate::engine) fn place_of_edit(&self, id: FileId) -> Result<Option<Location>, Fatal> {
        let Some(path) = self.inbound.carried.unfinished_at(id) else { return Ok(None) };
        let Some((directory, name)) = path.split() else { return Ok(None) };
        let parent = self.directory_in_log(&directory)?;
        Ok(parent.map(|parent| Location { parent: Parent::Id(parent), name, path: path.clone() }))
    }

    /// The directory that the log has at a path. The root is the only one without a record.
    fn directory_in_log(&self, path: &RelPath) -> Result<Option<FileId>, Fatal> {
        let Some(id) = self.index.resolve(path)? else { return Ok(None) };
        Ok(self.index.record(id)?.is_none_or(|record| record.body == Body::Directory).then_some(id))
    }

    /// Notes the edits that were under way when this disk followed a rename of the log. The file of `row` is at `name`
    /// in `dir` now. Call this before the row changes, while it still has the former path.
    pub(super) fn rename_followed(
        &mut self,
        row: &Placed,
        dir: &Dir,
        name: &Name,
    ) -> Result<(), Fatal> {
        let Some(base) = &row.base else { return Ok(()) };
        let Some(from) = self.path_of_row(row.parent)?.map(|above| above.join(&row.name)) else {
            return Ok(());
        };
        // A conflict copy is listed among the conflicts already, so an edit in it is not hidden.
        if self.index.record(base.id)?.is_none_or(|record| record.conflict_of.is_some()) {
            return Ok(());
        }
        let mut edited = Vec::new();
        if base.view.body == Body::Directory {
            // Files that are open below the directory were opened by their former paths. In the order of bytes, `a.b`
            // lies between `a` and `a/b`, so the range has to be filtered.
            let open = self.sightings.open_for_writing.range(&from..);
            let alike = open.take_while(|path| path.as_bytes().starts_with(from.as_bytes()));
            for path in alike.filter(|path| path.is_within(&from)) {
                let file = self.resolve_local(path)?.map_or(Ok(None), |id| self.file_of(id))?;
                if let Some(file) = file {
                    edited.push((file, path.clone()));
                }
            }
            // Closed files with unsent edits are recognised later: they are older than the rename, whose time is the
            // parent's change time. If that time cannot be read, the rename is not remembered: such edits still follow
            // their files, but get no conflict copy.
            if let Ok(stat) = dir.stat_self() {
                self.inbound.carried.followed(stat.ctime, Departure { directory: base.id, from });
            }
        } else if self.is_being_edited(row, dir, name, &from) {
            edited.push((base.id, from));
        }
        for (file, path) in edited {
            self.inbound.carried.begun(file, path, self.clock.now_ms);
        }
        Ok(())
    }

    /// Whether the file of a row is open for writing, or differs from its base. The watcher knows it by `path`.
    fn is_being_edited(&self, row: &Placed, dir: &Dir, name: &Name, path: &RelPath) -> bool {
        let Some((seen, base)) = row.seen.as_ref().zip(row.base.as_ref()) else { return false };
        let writers = dir.open_read(name).ok().and_then(|file| file.writers());
        // A lease shows the writers. Where the file system cannot tell, the watcher's list has to do.
        let is_open = writers.map_or_else(
            || self.sightings.open_for_writing.contains(path),
            |lease| lease == Lease::Busy,
        );
        // The look comes last: a program may write and close in between, and would escape both tests.
        is_open
            // An edit that the watcher has reported, and that the log does not have yet.
            || seen.body.as_ref() != Some(&base.view.body)
            // An edit that it has not reported. A failed look counts as one, or the edit could stay hidden.
            || dir.look(name).may_be(|now| !now.same_content_hint(&seen.stat))
    }

    /// Ends the unfinished edits whose files are closed and in the log. In doubt an edit goes on: if it ended too
    /// early, its next commit would not be known as carried, and would get no conflict copy.
    pub(super) fn check_unfinished_edits(&mut self) -> Result<(), Fatal> {
        for file in self.inbound.carried.take_check(self.clock.now_ms) {
            let row = self.row_of(file)?.map_or(Ok(None), |id| self.row(id))?;
            let goes_on = match row {
                Some(row) => {
                    let path = self.path_of_row(row.parent)?.unwrap_or_default().join(&row.name);
                    let dir = Found::from(self.dir(row.parent));
                    dir.may_be(|dir| self.is_being_edited(&row, dir, &row.name, &path))
                }
                None => false,
            };
            if !goes_on {
                self.inbound.carried.finished(file);
            }
        }
        Ok(())
    }

    /// Checks whether the log's version of a file, which takes the place of the one that `row` was based on, is a
    /// carried edit. It is if a user of this host renamed a directory above it after that version was made: the user
    /// has not seen it.
    pub(super) fn edit_arrived(&mut self, row: &Placed) -> Result<(), Fatal> {
        let Some(base) = &row.base else { return Ok(()) };
        // A version with the bytes that the user saw hides nothing, and a copy of it would be a false conflict.
        let Some(record) =
            self.index.record(base.id)?.filter(|record| record.body != base.view.body)
        else {
            return Ok(());
        };
        let renames = self.inbound.carried.moved_here_after(record.made());
        let mut path = self.path_before(base.id, renames)?;
        // The user's rename may not be in the log yet. Then the log still has the path at which the edit was made.
        // Without pending work there is no such rename, which saves the search. The rename of the file itself is left
        // to `own_rename_applied`.
        let is_unsent = |row: &Placed, base: &Base| Ok(self.place_of(row)? != base.view.place);
        if path.is_none()
            && self.pending.active_count() > 0
            && self.any_above(row.parent, is_unsent)?
        {
            path = self.index.path_of(base.id)?;
        }
        if let Some(path) = path {
            self.inbound.carried.committed(base.id, path, record.made());
        }
        Ok(())
    }

    /// Finds the carried edits in an entry of this node, after its rows were linked.
    pub(super) fn find_carried_edits(
        &mut self,
        change: &Change,
        outcomes: &[Outcome],
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        for touch in touched {
            // An operation also touches other files than its own, such as a conflict copy, hence the test of `id`. An
            // edit with another outcome than `Done` has not put new bytes into the file, so nothing is hidden there.
            match (change.ops.get(touch.op), outcomes.get(touch.op)) {
                // Any outcome will do: a move that did not happen has no `touch.from`, and is skipped there.
                (Some(Op::Move { id, .. }), _) if *id == touch.id => {
                    self.own_rename_applied(touch)?;
                }
                (Some(Op::Replace { id, at, .. }), Some(Outcome::Done(_))) if *id == touch.id => {
                    self.own_edit_applied(touch, &at.path)?;
                }
                _ => {}
            }
        }
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            match (op, outcome) {
                // The log made no copy. Asking again is of use only after the file or the path has changed.
                (Op::CopyEdit { id, .. }, Outcome::Nothing) => self.inbound.carried.postpone(*id),
                (Op::CopyEdit { id, .. }, _) => {
                    // If more of the same edit follows, it replaces this copy instead of making another one.
                    let version = self.index.record(*id)?.map(|record| record.version);
                    self.inbound.carried.settled(*id, version);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Follows a rename by a user of this host. A directory is remembered for the edits that arrive below it later. A
    /// file carries an edit if the log has other bytes than the user saw.
    fn own_rename_applied(&mut self, touch: &Touched) -> Result<(), Fatal> {
        let (Some(from), Some(record)) = (touch.from.clone(), self.index.record(touch.id)?) else {
            return Ok(());
        };
        if record.body == Body::Directory {
            let departure = Departure { directory: touch.id, from };
            self.inbound.carried.moved_here(self.index.position().index, departure);
        } else if let Some(local) = self.row_of(touch.id)?
            && self
                .row(local)?
                .and_then(|row| row.base)
                .is_some_and(|base| base.view.body != record.body)
        {
            self.inbound.carried.committed(touch.id, from, record.made());
        }
        Ok(())
    }

    /// Checks whether an edit of this host, which was proposed for the path `at`, is carried. That is so if it was
    /// under way when this disk followed a rename, if it is older than the rename of a directory above, or if this disk
    /// has yet to follow a rename.
    fn own_edit_applied(&mut self, touch: &Touched, at: &RelPath) -> Result<(), Fatal> {
        let Some(local) = self.row_of(touch.id)? else { return Ok(()) };
        let mut path = self.inbound.carried.unfinished_at(touch.id).cloned();
        if let (None, Some(stat)) = (&path, self.seen_stat(local)?) {
            // The rename of a directory leaves the change times of its files alone, so the ctime is the time of the
            // edit.
            path = self.path_before(touch.id, self.inbound.carried.followed_since(stat.ctime))?;
        }
        // The log's move of a file to the name of a conflict copy does not count: that conflict is listed already.
        let is_behind = |_: &Placed, base: &Base| {
            let record = self.index.record(base.id)?.filter(|record| record.conflict_of.is_none());
            Ok(record.is_some_and(|record| place_in_log(&record) != base.view.place))
        };
        // The log has the file at another path than was proposed, because of a rename that is not placed here yet. A
        // row in quarantine, for which `path_of_row` has none, says nothing about where a user edited it. A path that
        // was found above is from an earlier rename, and so is the one that the user knew.
        if path.is_none()
            && touch.path.as_ref() != Some(at)
            && self.path_of_row(local)?.is_some()
            // Without this test, a rename by a user of this host, who knew of the edit, would make a conflict too.
            && self.any_above(local, is_behind)?
        {
            path = Some(at.clone());
        }
        if let Some(path) = path {
            self.inbound.carried.committed(touch.id, path, self.index.position().index);
        }
        Ok(())
    }

    /// The path of a file before the oldest of these renames that moved it. The newest comes first.
    fn path_before<'a>(
        &self,
        id: FileId,
        renames: impl Iterator<Item = &'a Departure>,
    ) -> Result<Option<RelPath>, Fatal> {
        let mut renames = renames.peekable();
        if renames.peek().is_none() {
            return Ok(None);
        }
        let mut above = Vec::new();
        let mut at = id;
        while let Some(record) = self.index.record(at)? {
            at = record.parent;
            above.push(at);
        }
        let Some(oldest) = renames.filter(|rename| above.contains(&rename.directory)).last() else {
            return Ok(None);
        };
        let paths = self.index.path_of(id)?.zip(self.index.path_of(oldest.directory)?);
        Ok(paths.and_then(|(file, directory)| file.rebased(&directory, &oldest.from)))
    }

    /// Whether a row, or one above it, has a base and passes a test.
    fn any_above(
        &self,
        mut at: LocalId,
        test: impl Fn(&Placed, &Base) -> Result<bool, Fatal>,
    ) -> Result<bool, Fatal> {
        for _ in 0..DEPTH_MAX {
            let Some(row) = self.tables()?.shared(at)? else { break };
            if at == LocalId::ROOT {
                break;
            }
            if row.base.as_ref().map_or(Ok(false), |base| test(&row, base))? {
                return Ok(true);
            }
            at = row.parent;
        }
        Ok(false)
    }

    /// Marks the carried edits for a check whose files an entry has changed, or whose former paths may have got a
    /// successor.
    pub(super) fn carried_touched(&mut self, touched: &[Touched]) {
        for touch in touched {
            let is_created_or_moved = touch.before.is_none() || touch.from.is_some();
            let new_path = if is_created_or_moved { touch.path.as_ref() } else { None };
            self.inbound.carried.touched(touch.id, new_path);
        }
    }

    /// The operations for the carried edits that need a copy now, each with the length of its path.
    pub(in crate::engine) fn copies_of_edits(&mut self) -> Result<Vec<(Op, usize)>, Fatal> {
        let mut ops = Vec::new();
        for id in self.inbound.carried.due() {
            let edit = self.inbound.carried.get(id).cloned();
            let current = edit.zip(self.index.record(id)?).filter(|(edit, record)| {
                // The operation names only the file. After a later version, it would copy other bytes than the edit's.
                edit.made == Some(record.made())
                    // An invalid or overlong path would make the whole change impossible to decode.
                    && edit.path.checked().is_ok_and(|path| path.len() <= PATH_BYTES_MAX)
                    // A conflict copy is listed among the conflicts already, so an edit in it is not hidden.
                    && record.conflict_of.is_none()
            });
            match current {
                Some((edit, record)) if self.has_successor(id, &record, &edit.path)? => {
                    let bytes = edit.path.as_bytes().len();
                    ops.push((Op::CopyEdit { id, path: edit.path, copied: edit.copied }, bytes));
                }
                // The path is empty so far. A successor may come much later.
                Some((edit, _)) if !self.is_at(id, &edit.path)? => {
                    self.inbound.carried.postpone(id);
                }
                // It was edited at its new path, deleted, or renamed back, or can get no copy. An unfinished edit stays
                // remembered for its next commit.
                _ => self.inbound.carried.settled(id, None),
            }
        }
        Ok(ops)
    }

    /// Whether another file has the former path of a file, or the file's name shows that it is a backup. A directory at
    /// the path does not count, since it is no new version of the file. Nor does the file itself.
    fn has_successor(&self, id: FileId, record: &Record, path: &RelPath) -> Result<bool, Fatal> {
        Ok(match self.index.resolve(path)? {
            Some(there) => there != id && self.directory_in_log(path)?.is_none(),
            None => path.split().is_some_and(|(_, name)| makes_backup(&name, &record.name)),
        })
    }

    /// Whether a file has this path both in the log and on this disk. The log alone is not enough: a user's rename may
    /// not be sent yet, and the edit would be forgotten just before that hides it.
    fn is_at(&self, id: FileId, path: &RelPath) -> Result<bool, Fatal> {
        Ok(self.index.resolve(path)? == Some(id) && self.path_of_file(id)?.as_ref() == Some(path))
    }
}
