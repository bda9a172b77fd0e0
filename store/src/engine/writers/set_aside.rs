//! Keeps what this host has written in a directory of another writer, in `discarded/writer/TIME/`, before the cluster's
//! versions replace it. It may be the only copy, as after a takeover. The files of a disk that came back with less than
//! this host had sent are kept in the same way.
//!
//! Such a *set* has the list `changes`, and the files below `files/` at their paths. A file gets a second name there
//! while it is still in the folder, so it is kept at once whatever its size, and a database has its log beside it.
//! Until the file is replaced, further writes change the kept one too. A set *is a problem* if it raises an alarm until
//! the admin has dealt with it.

use std::path::{Path, PathBuf};

use pickbox_fs::{Dir, File, FolderError, Found, Holes};
use pickbox_types::alarm::Alarm;
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::services::{LostAction, LostRequest};
use pickbox_types::stat::Kind;
use pickbox_types::time::time_name;
use pickbox_types::writers::Fence;
use rustix::io::Errno;

use crate::contents::live_file::copy;
use crate::engine::databases::side_files::side_files_of;
use crate::engine::disk::state_dir::DISCARDED;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

const SETS: &str = "writer";
const LIST: &str = "changes";
const FILES: &str = "files";
/// The entry of the list for a database that is still in use. A copy would be outdated by its next commit. So it is not
/// replaced until its programs have closed it, and is set aside then.
pub(super) const KEPT_WHEN_CLOSED: &str = "kept-when-closed";
/// A change after so long a pause begins a new set. The name of a set has the time of its first change, which would
/// otherwise say nothing about when the later ones were made.
const PAUSE_MS: u64 = 60_000;
/// So many of the oldest sets are kept, and as many of the newest. A program that runs on the wrong host must neither
/// fill the disk nor push out what a takeover left.
const KEPT_SETS: usize = 100;
/// The end of the name of a set that has no contents and is in a service. It is no problem: the scripts of a package
/// touch the data on a standby at each upgrade.
const WITHOUT_CONTENTS: &str = "-no-contents";
/// So many of the newest such sets are kept.
const KEPT_WITHOUT_CONTENTS: usize = 10;

/// The end of the name of a set with the files of an old disk, whose alarm names that cause.
const OF_OLD_DISK: &str = "-old-disk";

/// Why a change is set aside.
#[derive(Debug)]
pub(super) enum Cause {
    /// Another host is the writer of this directory.
    OtherWriter(Fence),
    /// The disk may be older than a version that this host has sent.
    OldDisk,
}

/// The set that takes the next change.
#[derive(Debug)]
pub(super) struct OpenSet {
    name: Name,
    used_ms: u64,
}

fn made(text: &str) -> Name {
    Name::made(text.to_owned())
}

fn lacks_contents(set: &Name) -> bool {
    set.as_bytes().ends_with(WITHOUT_CONTENTS.as_bytes())
}

fn is_of_old_disk(set: &Name) -> bool {
    set.as_bytes().ends_with(OF_OLD_DISK.as_bytes())
}

/// Opens a directory, and creates it if it is missing. It is private, since it may hold the files of any user.
pub(in crate::engine) fn directory(above: &Dir, name: &Name) -> Result<Dir, FolderError> {
    match above.open_dir(name) {
        Err(FolderError::Absent(_)) => above.mkdir(name, 0o700),
        other => other,
    }
}

/// Whether two open directories are known to be the same one.
fn is_same_directory(one: &Dir, other: &Dir) -> bool {
    match (one.stat_self(), other.stat_self()) {
        (Ok(one), Ok(other)) => one.dev == other.dev && one.same_inode(&other),
        _ => false,
    }
}

fn failure(dir: &Dir, error: &std::io::Error) -> FolderError {
    FolderError::from_errno(dir.path().clone(), Errno::from_io_error(error).unwrap_or(Errno::IO))
}

/// Gives a file a second name, or copies it if the daemon may not. `Exists` if another file has that name.
pub(in crate::engine) fn keep(
    from: &Dir,
    name: &Name,
    to: &Dir,
    kept: &Name,
) -> Result<(), FolderError> {
    let stat = from.stat(name)?;
    match from.link(name, to, kept) {
        // An earlier attempt has kept this very file.
        Err(FolderError::Exists(_)) if to.stat(kept)?.same_inode(&stat) => Ok(()),
        // The kernel may refuse a link to another user's file, and some file systems have none. The first gives
        // `Blocked`, the second can give `Other`. Without the copy, the change could never be put back.
        Err(FolderError::Blocked { .. } | FolderError::Other { .. }) if stat.kind == Kind::File => {
            let original: File = from.open_read(name)?;
            let target: File = to.create_new(kept)?;
            let copied = copy(&original, &target, stat.size, Holes::Pages)
                .map_err(|error| failure(to, &error));
            // A part of a file must not pass for the whole.
            copied.inspect_err(|_| drop(to.unlink(kept)))
        }
        // The kernel may refuse a link to another user's symlink too, so it is made anew. Unlike a file, it gets no
        // second try after `Other`: the caller gets that error, and the symlink does not count as kept.
        Err(FolderError::Blocked { .. }) if stat.kind == Kind::Symlink => {
            to.symlink(kept, &from.read_link(name)?.1)
        }
        other => other,
    }
}

/// Appends a line to the list of a set.
fn note(set: &Dir, line: &str) -> Result<(), FolderError> {
    let list = set.open_ours(&made(LIST)).or_else(|_| set.create_new(&made(LIST)))?;
    let written = list
        .stat()
        .map_err(Into::into)
        .and_then(|stat| list.write_all_at(line.as_bytes(), stat.size));
    written.map_err(|error| failure(set, &error))
}

pub(in crate::engine) fn names(dir: &Dir) -> Result<Vec<Name>, FolderError> {
    dir.list()?.map(|entry| Ok(entry?.name)).collect()
}

/// Removes an entry, with at most `levels` levels of directories. A symlink is removed, not followed.
pub(in crate::engine) fn remove_tree(
    dir: &Dir,
    name: &Name,
    levels: usize,
) -> Result<(), FolderError> {
    // The limit bounds the recursion. At a directory that is deeper still, the `unlink` fails.
    let Some(inner) = dir.open_dir(name).ok().filter(|_| levels > 0) else {
        return dir.unlink(name);
    };
    names(&inner)?.iter().try_for_each(|name| remove_tree(&inner, name, levels - 1))?;
    dir.rmdir(name)
}

/// The lines of a set's list.
fn listed_changes(set: &Dir) -> Result<Vec<String>, FolderError> {
    let Some(list) = set.file(&made(LIST)).known()? else { return Ok(Vec::new()) };
    let size = set.stat(&made(LIST))?.size;
    let bytes = list.read_up_to(usize::try_from(size).unwrap_or(usize::MAX));
    let bytes = bytes.map_err(|error| failure(set, &error))?;
    Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
}

/// Whether a line of a list is about a directory, or a path in it.
fn is_change_in(line: &str, directory: &RelPath) -> bool {
    let rest = line.split_once(' ').and_then(|(_, path)| path.strip_prefix(&directory.to_string()));
    directory.is_root() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Removes the entry at the end of a chain of names, and then the directories of the chain that are empty.
fn prune(dir: &Dir, chain: &[Name]) -> Result<(), FolderError> {
    let Some((name, rest)) = chain.split_first() else { return Ok(()) };
    if dir.look(name).known()?.is_none() {
        return Ok(());
    }
    if rest.is_empty() {
        return remove_tree(dir, name, DEPTH_MAX);
    }
    let inner = dir.open_dir(name)?;
    prune(&inner, rest)?;
    if names(&inner)?.is_empty() { dir.rmdir(name) } else { Ok(()) }
}

impl Engine {
    /// Where new sets are made.
    pub(super) fn set_aside_path(&self) -> PathBuf {
        self.disk.state.path_of(DISCARDED).join(SETS)
    }

    /// Lists the change of a row, and keeps its file if that `has_bytes` of its own. False if the disk refuses.
    pub(super) fn set_aside_row(
        &mut self,
        id: LocalId,
        row: &Placed,
        cause: &Cause,
        what: &str,
        has_bytes: bool,
    ) -> Result<bool, Fatal> {
        let path = self.home_path(id)?.unwrap_or_else(|| RelPath::root().join(&row.name));
        let is_leaf = row.seen.as_ref().is_some_and(|seen| seen.stat.kind != Kind::Directory);
        let is_in_service = self.index.services().position_above(&path).is_some();
        let is_filled = row.seen.as_ref().is_some_and(|seen| seen.stat.size > 0);
        // Only then could data be lost. Without `has_bytes`, the log has the content. A directory has a size but no
        // data, and an empty file has none either.
        let has_contents = has_bytes && is_leaf && is_filled;
        // Outside a service every change counts, so that the admin learns that even a deletion or a `chmod` was undone.
        // In a service, package scripts make changes without contents on every standby, so those would raise an alarm
        // at each upgrade. A database in use has contents, although they are kept only later. And in a lost turn, even
        // a deletion may have been acknowledged.
        let is_problem = !is_in_service
            || has_contents
            || what == KEPT_WHEN_CLOSED
            || self.is_of_lost_turn(id, row)?;
        let mut attempt = |is_new| {
            let set = self.open_set(cause, is_new, is_problem)?;
            // Without bytes of its own, the file has the log's content. A directory cannot be linked, and its entries
            // are set aside by themselves. And a set that raises no alarm is soon removed, so it gets no files; the
            // only ones that this leaves out are empty.
            if has_bytes && is_leaf && is_problem {
                self.keep_in(&set, row, &path)?;
            }
            note(&set, &format!("{what} {path}\n"))
        };
        // The open set may have an earlier version at this path, or a file where a directory is needed. Nothing that is
        // kept is overwritten, so the change begins a new set.
        let kept = attempt(false).or_else(|error| match error {
            FolderError::Exists(_) | FolderError::NotDirectory(_) => attempt(true),
            other => Err(other),
        });
        // The next checkpoint has to sync the set, which is outside the directories that it knows as changed.
        self.lifecycle.unsynced.insert_all();
        if self.may_log() {
            match &kept {
                Ok(()) => log::warn!("event=set_aside path=\"{path}\" change={what}"),
                Err(error) => log::warn!("event=not_set_aside path=\"{path}\" error=\"{error}\""),
            }
        }
        Ok(kept.is_ok())
    }

    /// Keeps the file of a row at `path` in a set, with the side files of a database.
    fn keep_in(&mut self, set: &Dir, row: &Placed, path: &RelPath) -> Result<(), FolderError> {
        let (above, name) = path.split().ok_or_else(|| FolderError::WrongKind(path.clone()))?;
        let to = above
            .names()
            .try_fold(directory(set, &made(FILES))?, |at, name| directory(&at, &name))?;
        let from = self.dir(row.parent)?;
        // Another file may have taken the name. The file of the row would count as kept then, wherever it is, and be
        // replaced without a copy. The name is checked again after the link, since that can also happen in between.
        let has_its_name = || match (&row.seen, from.stat(&row.name)?) {
            (Some(seen), now) if now.same_inode(&seen.stat) => Ok(()),
            _ => Err(FolderError::Unstable(path.clone())),
        };
        has_its_name()?;
        keep(&from, &row.name, &to, &name)?;
        has_its_name()?;
        // The commits of a database may be in its side files. Only the shared memory (`-shm`) is left out: SQLite makes
        // it anew, and would share it with the live database otherwise.
        let side_files = side_files_of(&from, &row.name);
        for side in side_files.iter().filter(|side| !side.as_bytes().ends_with(b"-shm")) {
            match keep(&from, side, &to, side) {
                // It has gone since it was listed, so there is nothing to keep. If other errors were passed over too,
                // the database could count as kept without its latest commits.
                Err(FolderError::Absent(_)) => {}
                other => other?,
            }
        }
        Ok(())
    }

    /// The set for a change: the open one if it fits, or else a new one. The admin may have deleted the open one, so it
    /// is made again if necessary.
    fn open_set(
        &mut self,
        cause: &Cause,
        is_new: bool,
        is_problem: bool,
    ) -> Result<Dir, FolderError> {
        let sets = directory(&self.disk.state.child(DISCARDED)?, &made(SETS))?;
        let now_ms = self.clock.now_ms;
        let open =
            self.writers.set.as_mut().filter(|open| !is_new && now_ms < open.used_ms + PAUSE_MS);
        // A problem must not hide in a set that raises no alarm. A harmless change may join any set, but must not bring
        // back a deleted one that was a problem, or the alarm that the admin has just ended would return.
        let fits = |set: &Name| match (is_problem, lacks_contents(set)) {
            (true, lacks) => !lacks && is_of_old_disk(set) == matches!(cause, Cause::OldDisk),
            (false, lacks) => lacks || sets.look(set).may_exist(),
        };
        if let Some(open) = open.filter(|open| fits(&open.name)) {
            open.used_ms = now_ms;
            return directory(&sets, &open.name);
        }
        let mut former = names(&sets)?;
        former.sort_unstable();
        let (empty, full): (Vec<_>, Vec<_>) = former.iter().partition(|set| lacks_contents(set));
        for old in empty.iter().rev().skip(KEPT_WITHOUT_CONTENTS - 1) {
            remove_tree(&sets, old, DEPTH_MAX)?;
        }
        // The oldest and the newest stay, so the one after the oldest makes room for a new problem. A harmless change
        // adds no such set, and must not cost one that may have the only copy of a file. That set may have only copies
        // too, but without a limit the disk would fill up.
        if is_problem
            && full.len() >= 2 * KEPT_SETS
            && let Some(middle) = full.get(KEPT_SETS)
        {
            log::warn!("event=set_aside_deleted set={middle}");
            remove_tree(&sets, middle, DEPTH_MAX)?;
        }
        let time = time_name(self.wall_now_ms());
        let end = match cause {
            _ if !is_problem => WITHOUT_CONTENTS,
            Cause::OtherWriter(_) => "",
            Cause::OldDisk => OF_OLD_DISK,
        };
        let mut free =
            (0..=former.len()).map(|serial| Name::made(format!("{time}-{serial:03}{end}")));
        let name = free.find(|name| !former.contains(name)).unwrap_or_else(|| made(&time));
        directory(&sets, &self.writers.set.insert(OpenSet { name, used_ms: now_ms }).name)
    }

    /// The directories that may have sets, with their paths. New sets are on the folder's mount if the state directory
    /// is not, since hard links cannot cross mounts. Those that an earlier run has left in the state directory count
    /// too, since they are never moved.
    fn places_of_sets(&self) -> Vec<(Found<Dir>, PathBuf)> {
        let sets_in = |top: &Dir| {
            Found::from(
                top.open_dir(&made(DISCARDED)).and_then(|above| above.open_dir(&made(SETS))),
            )
        };
        let state = &self.disk.state;
        let in_state = Found::from(state.dir()).and_then(|top| sets_in(&top));
        let near = state.near().map_or(Found::Absent, |(near, _)| sets_in(near));
        // The work directory may be the state directory itself, whose changes would then be counted twice.
        let is_same =
            near.is_surely(|near| in_state.is_surely(|other| is_same_directory(near, other)));
        let mut places = vec![(near, self.set_aside_path())];
        if !is_same {
            places.push((in_state, state.path().join(DISCARDED).join(SETS)));
        }
        places
    }

    /// Counts the changes in the directory of a service that are listed in sets which are a problem, and discards their
    /// files if the request says so. A set stays, with its whole list, for as long as it has anything else that is a
    /// problem.
    pub(in crate::engine) fn review_sets(&self, request: &LostRequest) -> Result<u64, FolderError> {
        let mut count = 0;
        for (sets, _) in self.places_of_sets() {
            if let Some(sets) = sets.known()? {
                count += self.review_sets_in(&sets, request)?;
            }
        }
        Ok(count)
    }

    /// Does the work of [`Self::review_sets`] in one directory of sets.
    fn review_sets_in(&self, sets: &Dir, request: &LostRequest) -> Result<u64, FolderError> {
        let services = self.index.services().all();
        // Whether a line is a problem only through its kept file. In a service only contents count, except for a
        // database that is still to be kept.
        let needs_files = |line: &String| {
            !line.starts_with(KEPT_WHEN_CLOSED)
                && services.iter().any(|service| is_change_in(line, &service.directory))
        };
        let chain: Vec<_> = [made(FILES)].into_iter().chain(request.directory.names()).collect();
        let mut count = 0;
        for name in names(sets)?.iter().filter(|set| !lacks_contents(set)) {
            let Some(set) = Found::from(sets.open_dir(name)).known()? else { continue };
            let (own, others): (Vec<_>, Vec<_>) = listed_changes(&set)?
                .into_iter()
                .partition(|line| is_change_in(line, &request.directory));
            count += u64::try_from(own.len()).unwrap_or(0);
            // A listing must delete nothing. A set without changes in this directory was not asked about, so it stays.
            if request.action == LostAction::List || own.is_empty() {
                continue;
            }
            prune(&set, &chain)?;
            // The set goes if it has no file left, and no other line is a problem by itself. Otherwise discarding the
            // changes of one service would delete the kept files of another directory, or end an alarm that the admin
            // has not dealt with. After a failed look the set stays, since it may still have files.
            if !set.look(&made(FILES)).may_exist() && others.iter().all(needs_files) {
                remove_tree(sets, name, DEPTH_MAX)?;
            }
        }
        Ok(count)
    }

    /// The alarm that lasts until the admin has removed the sets.
    pub(in crate::engine) fn set_aside_alarm(&self) -> Option<Alarm> {
        self.places_of_sets().into_iter().find_map(|(sets, place)| self.alarm_of_sets(sets, &place))
    }

    /// The alarm for one directory of sets, whose path is `place`.
    fn alarm_of_sets(&self, sets: Found<Dir>, place: &Path) -> Option<Alarm> {
        let place = place.display();
        let sets = match sets.known() {
            Ok(sets) => sets?,
            // It may have the only copies of files. Without an alarm, the records of lost turns would expire too.
            Err(error) => {
                let text = format!(
                    "changes on {} may have been set aside, but {place} cannot be opened there ({error}): make it \
                     readable for the daemon",
                    self.name
                );
                return Some(Alarm::new(ProblemKind::SetAside, text));
            }
        };
        // At most `KEPT_WITHOUT_CONTENTS` sets are harmless, so one more name finds a problem if there is any. A
        // directory that opens but cannot be listed counts as one.
        let some = sets.first_names(KEPT_WITHOUT_CONTENTS + 1);
        if !some.may_be(|names| names.iter().any(|set| !lacks_contents(set))) {
            return None;
        }
        // Any other set keeps the alarm up when these are dealt with, and is named then.
        if some.is_surely(|names| names.iter().any(is_of_old_disk)) {
            let text = format!(
                "files on {} were set aside, because its disk came back from a power cut, a snapshot or a recovery \
                 with other versions than the cluster's. The cluster's versions replaced them, but they may have later \
                 writes: copy what you need from {place} there, then delete it",
                self.name
            );
            return Some(Alarm::new(ProblemKind::SetAside, text));
        }
        let remedy = match self.lost_turn_advice() {
            Some(advice) => format!("{advice}. The single files are in {place} there"),
            None => format!(": copy what you need from {place} there, then delete it"),
        };
        let text = format!(
            "changes on {} were set aside, because another host is the writer of their directory{remedy}",
            self.name
        );
        Some(Alarm::new(ProblemKind::SetAside, text))
    }
}
