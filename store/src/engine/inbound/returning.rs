//! Moves files from quarantine back into the folder, as new ones, below the directories of their [home](super::home).
//!
//! Quarantine is a directory beside the folder, for files that were replaced, deleted or moved out of the way. Some
//! hold a user's work that cannot be proposed from there: a large edit, an edit whose directory is deleted, a file
//! without a base. They usually return under the name of a conflict copy, and never overwrite anything. Deleted
//! directories above them are made again with their former rights, so that a private file stays private.

use std::sync::Arc;

use pickbox_fs::{Dir, FolderError, Properties};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{self, Observation};
use pickbox_types::op::Note;
use pickbox_types::owner::OwnerRule;
use pickbox_types::reconcile::Base;
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use crate::agreed::conflict::CONFLICT_TRIES_MAX;
use crate::agreed::conflict_name::CopyNames;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::displaced::{former_file, former_name};
use crate::engine::inbound::home::{Home, MissingDirectory};
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::mounts::saves::content_before_save;
use crate::engine::pending::reason::Quarantined;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// The permissions that the daemon needs on a directory to fill it, unless it is root.
const OWNER_RIGHTS: u16 = 0o700;

/// A directory on the way to a home.
#[derive(Debug)]
struct Station {
    /// `None` for an ignored directory.
    row: Option<LocalId>,
    dir: Arc<Dir>,
    path: RelPath,
}

/// Directories that deny their owner something, such as writing. They get their real mode once the file is in them.
type Unfinished = Vec<(Arc<Dir>, Properties)>;

impl Engine {
    /// Moves a file from quarantine back into the folder. If that is not possible now, the sweep tries again.
    pub(in crate::engine) fn return_to_folder(
        &mut self,
        id: LocalId,
        row: Placed,
    ) -> Result<(), Fatal> {
        // A halt, such as a missing folder or a full disk, forbids writing to the folder.
        if !self.may(Activity::Place) {
            return self.keep(id, Quarantined::Returning(None));
        }
        let home = self.home_on_disk(id, &row)?;
        let mut unfinished = Unfinished::new();
        let returned = match or_waits(self.open_home(&home, &mut unfinished))? {
            Ok(station) => self.move_home(id, row, &station, &home.name),
            Err(WaitReason::Blocked(error)) => self.keep(id, Quarantined::returning(error.errno())),
            Err(_) => self.keep(id, Quarantined::Returning(None)),
        };
        for (dir, properties) in unfinished {
            if let Err(error) = dir.set_own_properties(properties) {
                log::warn!("event=mode_not_set error=\"{error}\"");
            }
        }
        returned
    }

    /// Gives a deleted directory its `base` back, after the engine has moved it and dropped that. Without a base it
    /// would be sent as a new directory. With the base of a file that the log has deleted, comparing removes it, unless
    /// a new entry brings it back. Callers pass only such a base.
    pub(super) fn keep_deleted(&mut self, id: LocalId, base: Option<Base>) -> Result<(), Fatal> {
        // A row that still has its base was not moved, as when its return has to wait, and stays as it is.
        let row = self.row(id)?.filter(|row| row.base.is_none());
        let Some((mut row, mut base)) = row.zip(base) else { return Ok(()) };
        // The move was the engine's, and is no rename by a user.
        base.view.place = self.place_of(&row)?;
        row.base = Some(base);
        self.set_row(id, Some(&row))
    }

    fn move_home(
        &mut self,
        id: LocalId,
        mut row: Placed,
        to: &Station,
        name: &Name,
    ) -> Result<(), Fatal> {
        // A former name that holds a hash marks an old version from the history, to which a program has written through
        // a bind mount of the file.
        let is_from_history = content_before_save(&former_name(&row.name)).is_some();
        // The file of the log that this one is an edit of, if that is known.
        let file = match &row.base {
            Some(base) => Some(base.id),
            None if is_from_history => former_file(&row.name),
            None => None,
        };
        // `directory()` is `None` if the log has deleted the file's directory. An edit wins over that deletion, and
        // nothing is left there for it to conflict with. While the directory is in the log, the name may belong to the
        // newer version. A file of unknown origin is not known to be an edit, so it never takes the plain name.
        let keeps_name = file.is_some() && self.home_in_log(&row)?.directory().is_none();
        // This is remembered so that the log lists the new file as a conflict of the old one. It is saved before the
        // move, in case of a kill.
        if let Some((file, seen)) = file.zip(row.seen.as_ref())
            // A directory or symlink returns all the same, but is not listed. The log does not demand this limit: it
            // would take the note for any kind.
            && seen.stat.kind == Kind::File
        {
            self.inbound.carried.came_late(&seen.stat, file);
            self.save_carried();
        }
        let names = keeps_name.then(|| name.clone()).into_iter();
        let names = names.chain(self.copy_names(&to.path, name, self.is_directory(id)?));
        let name = match move_to_first_free(&self.disk.quarantine, &row.name, &to.dir, names) {
            Ok(name) => name,
            Err(errno) => return self.keep(id, Quarantined::returning(errno)),
        };
        // A mount follows the file into the folder, so its program goes on saving to the copy. The status has to say
        // so. A file from the history was saved through such a mount already. For a replaced version, `shows_file` says
        // that a bind mount still shows this inode. A file that was only moved out of the way (not `is_displaced`) is
        // no old version, which is what the notice and the watch of a save are for.
        if let Some(seen) = &row.seen
            && (is_from_history || (row.is_displaced() && self.mounts.shows_file(&seen.stat)))
        {
            self.mounts.saves.add(&seen.stat, file);
        }
        self.pending.release(id);
        // Without a base it is proposed as a new file.
        row.base = None;
        let is_special = row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Special);
        match to.row {
            // The row gets the new name, and the watcher reads the file there.
            Some(parent) if !is_special => self.handed_over(Some((id, row)), parent, &name),
            // It is in an ignored directory, or is a pipe, socket or device. Those are not replicated, and have no
            // rows.
            parent => {
                self.children_vanish(id)?;
                self.set_row(id, None)?;
                parent.map_or(Ok(()), |parent| self.ask_examine(parent, &name))
            }
        }
    }

    /// Opens the directory of a home, after making those that are missing.
    fn open_home(&mut self, home: &Home<LocalId>, unfinished: &mut Unfinished) -> Placing<Station> {
        // A file can move into a directory that is itself in quarantine. But a new directory is taken in by its path in
        // the folder, so making one waits until the top is back there.
        let path = if home.missing.is_empty() {
            self.home_path(home.top)?
        } else {
            self.path_of_row(home.top)?
        };
        let path = path.ok_or(WaitReason::Row(home.top))?;
        let top = Station { row: Some(home.top), dir: self.dir_step(home.top)?, path };
        home.missing
            .iter()
            .try_fold(top, |above, missing| self.make_again(&above, missing, unfinished))
    }

    /// Makes a directory with its former rights. One that has its name by now serves instead, unless more users can
    /// read that one: then it gets the name of a conflict copy.
    fn make_again(
        &mut self,
        above: &Station,
        missing: &MissingDirectory,
        unfinished: &mut Unfinished,
    ) -> Placing<Station> {
        let properties = self.properties(&missing.attributes).map_err(WaitReason::from)?;
        let mut former = missing.attributes.clone();
        if self.disk.owners.rule != OwnerRule::Keep {
            // This host does not apply the log's owners, so the directory here may well have another one. Comparing
            // them below would reject it, and make a needless conflict copy of the directory.
            former.owner = None;
        }
        let copy_names = self.copy_names(&above.path, &missing.name, true);
        for name in std::iter::once(missing.name.clone()).chain(copy_names) {
            match above.dir.mkdir(&name, OWNER_RIGHTS).map(Arc::new) {
                Ok(dir) => {
                    let mode = properties.mode | OWNER_RIGHTS;
                    dir.set_own_user_attributes(&former.xattrs)
                        .and_then(|()| {
                            dir.set_own_properties(Properties { mode, ..properties.clone() })
                        })
                        .map_err(WaitReason::Blocked)?;
                    if mode != properties.mode {
                        unfinished.push((dir.clone(), properties));
                    }
                    return self.take_in(above, &name, dir);
                }
                Err(FolderError::Exists(_)) => {}
                Err(error) => return Err(WaitReason::Blocked(error).into()),
            }
            // A file or symlink has the name, or the directory cannot be opened. Either way the next name is tried.
            let Ok(dir) = above.dir.open_dir(&name) else { continue };
            let mode = dir.stat_self().map_err(WaitReason::Blocked)?.mode;
            let there = self.take_in(above, &name, Arc::new(dir))?;
            let seen = there.row.map_or(Ok(None), |id| self.row(id))?.and_then(|row| row.seen);
            let is_as_private = match seen {
                Some(seen) => seen.attributes().shows_no_more_than(&former),
                // An ignored directory has no row, so only its mode is known. Another mode might let more users in.
                None => mode == properties.mode,
            };
            if is_as_private {
                return Ok(there);
            }
        }
        Err(WaitReason::Blocked(FolderError::Exists(above.path.join(&missing.name))).into())
    }

    /// Gives a directory its row, by reporting it as the watcher would. The row of the returning file needs a parent at
    /// once. An ignored directory gets none.
    fn take_in(&mut self, above: &Station, name: &Name, dir: Arc<Dir>) -> Placing<Station> {
        let path = above.path.join(name);
        let is_ignored = self.ignored_here(&path, true)?.is_some();
        let (Some(parent), false) = (above.row, is_ignored) else {
            return Ok(Station { row: None, dir, path });
        };
        let stat = dir.stat_self().map_err(WaitReason::Blocked)?;
        let above_ino = above.dir.stat_self().map_err(WaitReason::Blocked)?.ino;
        let look = Observation::from_walk((&above.path, above_ino), name, stat);
        self.observe(Observation { seen: observation::Seen::Directory(stat), ..look })?;
        // The report may have left the row of a former file at the name, which must not become the parent.
        let is_this_directory =
            |row: &Placed| row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(&stat));
        let (id, _) = self
            .row_at(parent, name)?
            .filter(|(_, row)| is_this_directory(row))
            .ok_or(WaitReason::Look(parent, name.clone()))?;
        Ok(Station { row: Some(id), dir, path })
    }

    /// The note for a new file, if it is a displaced edit that went back into the folder: its conflict is to be listed.
    pub(in crate::engine) fn late_edit_note(&self, row: &Placed) -> Option<Note> {
        let file = self.inbound.carried.late_edit_of(&row.seen.as_ref()?.stat)?;
        // Under any other name there is no conflict to list. Either a user has renamed the file and so dealt with it,
        // or it returned under its plain name because the log had deleted its directory.
        String::from_utf8_lossy(row.name.as_bytes())
            .contains(".conflict-")
            .then_some(Note::CopyOf(file))
    }

    /// Moves a file to a free name like that of a conflict copy of `stood`. Returns the name.
    pub(in crate::engine) fn move_beside(
        &self,
        from: &Dir,
        name: &Name,
        into: LocalId,
        to: &Dir,
        stood: &Name,
    ) -> Result<Name, Errno> {
        let parent = self.home_path(into).map_err(|_| Errno::IO)?.ok_or(Errno::NOENT)?;
        let is_directory = from.look(name).is_surely(|stat| stat.kind == Kind::Directory);
        move_to_first_free(from, name, to, self.copy_names(&parent, stood, is_directory))
    }

    /// The names that a conflict copy of this node may get, in order.
    fn copy_names<'a>(
        &self,
        parent: &RelPath,
        name: &'a Name,
        is_directory: bool,
    ) -> impl Iterator<Item = Name> + use<'a> {
        let names =
            CopyNames::new((parent, name), is_directory, self.index.level(), self.index.rules());
        let node = self.name.clone();
        let index = self.index.position().index;
        (1..=CONFLICT_TRIES_MAX).filter_map(move |number| names.name(&node, index, number))
    }

    /// Moves a user's file that came into quarantine by mistake back into its directory, beside the file that has its
    /// name now. It had taken the name of the file that a rename was meant to move.
    pub(in crate::engine) fn give_back_stranger(
        &mut self,
        kept: &Name,
        parent: LocalId,
        dir: &Dir,
        name: &Name,
    ) -> Result<(), Fatal> {
        if let Ok(beside) = self.move_beside(&self.disk.quarantine, kept, parent, dir, name) {
            return self.ask_examine(parent, &beside);
        }
        // It cannot go back now: the sweep of the quarantine returns it.
        self.claim_file(kept.clone())
    }
}

/// Renames a file to the first of `names` that is free in `to`, and returns that name. Nothing is overwritten.
fn move_to_first_free(
    from: &Dir,
    name: &Name,
    to: &Dir,
    names: impl Iterator<Item = Name>,
) -> Result<Name, Errno> {
    for free in names {
        match from.rename_no_replace(name, to, &free) {
            Ok(()) => return Ok(free),
            Err(FolderError::Exists(_)) => {}
            Err(error) => return Err(error.errno()),
        }
    }
    Err(Errno::EXIST)
}
