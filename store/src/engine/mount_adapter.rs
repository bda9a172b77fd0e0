//! Connects [`Mounts`](super::mounts::Mounts) to the engine: it shows them the log and the rows, and acts on their
//! changes.
//!
//! Mounts cause two kinds of trouble:
//!
//! - A mount *in* the folder may *hide* replicated files. This host's programs then use other files than the cluster
//!   has, so no answer may vouch for such a path.
//! - A mount of a single file *from* the folder, as into a container, stays with its inode. Once the file is replaced,
//!   that inode is an old version in the history, and a program that writes through the mount overwrites it. Such a
//!   *save* goes back into the folder as a conflict copy.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;

use pickbox_types::content_id::ContentId;
use pickbox_types::links::{StrayLink, follow};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, FileId};

use crate::contents::history::FormerFile;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::kept_name;
use crate::engine::mounts::MountChanges;
use crate::engine::mounts::covered::Covered;
use crate::engine::mounts::saves::{Save, notice, saved_name};
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The entries of a covered directory that are examined. Ignored ones leave the log, so the first few decide.
const ENTRIES_MAX: usize = 64;

/// Why a path could not be followed through its symlinks.
enum NotFollowed {
    /// A link leads out of the folder, or in a circle.
    Stray,
    Failed(Fatal),
}

impl From<StrayLink> for NotFollowed {
    fn from(_: StrayLink) -> Self {
        Self::Stray
    }
}

/// Mounts in the folder.
impl Engine {
    /// Takes in new mounts, and the saves through mounts of old versions.
    pub(super) fn mounts_pass(&mut self) -> Result<(), Fatal> {
        self.poll_mounts();
        // Nothing is lost by waiting: both lists keep their items until they are taken.
        // Until the start has applied the log (`is_live`), the list of old versions may lack an overwritten one, which
        // would then not be fetched again.
        if self.is_live()
            // This is only defensive. After a power outage, the rows may be too old to tell a save from an old
            // version, but the sweep of the quarantine waits for the scan by itself.
            && !self.is_recovering()
        {
            // Versions that were overwritten in an earlier run, which may have ended before it had fetched them again.
            for content in self.mounts.saves.take_unchecked() {
                self.fetch_overwritten(content)?;
                // The note that it was overwritten ends once the history has the version in any form: as a file, in a
                // pack or as patches. Earlier, a restart would forget the repair. If the note stayed, a version that
                // the history drops later for space would be fetched again at the next start.
                if self.disk.history.has_version(content) {
                    self.mounts.saves.note_repaired(content);
                }
            }
            for file in self.disk.history.take_written() {
                self.take_back_save(file)?;
            }
            self.follow_saves()?;
        }
        Ok(())
    }

    /// Takes in what was mounted or unmounted since the last call.
    pub(super) fn poll_mounts(&mut self) {
        let changes = self.mounts.poll(&self.disk.folder);
        self.follow_mounts(changes);
    }

    fn follow_mounts(&mut self, MountChanges { mounted, unmounted }: MountChanges) {
        if !mounted.is_empty() {
            // An open directory leads beneath the mount, where no program would see what is placed.
            self.disk.dirs.clear();
        }
        // The watcher gets no event for a mount, and has to find that the path is left out now.
        for point in mounted {
            self.ask_watch(WatchRequest::Examine(point));
        }
        for point in unmounted {
            // Files that could not be placed beneath the mount are tried again at once, so that a `sync` that follows
            // the unmount is not told of the refusals from before it.
            let stuck = &self.inbound.stuck;
            // Refusals at other paths have other causes, and keep their own time for the next attempt.
            for &id in stuck.blocked() {
                if stuck.refused_at(id).is_some_and(|path| path.is_within(&point)) {
                    self.inbound.unplaced.insert(id);
                }
            }
            // A program that had its working directory beneath the mount may have changed files there.
            self.ask_watch(WatchRequest::Examine(point.clone()));
            self.ask_watch(WatchRequest::Rescan(point));
        }
    }

    /// The mount points and subvolumes below the top of the folder.
    pub(super) fn mount_points(&mut self) -> BTreeSet<RelPath> {
        // A poll would miss a mount point that has moved with a directory above it, since the kernel reports no change
        // for that.
        let changes = self.mounts.refresh(&self.disk.folder);
        self.follow_mounts(changes);
        // A subvolume is in no mount table, so it is known only from the watcher's report. That may be older than an
        // unmount, so the device is checked again.
        let folder = &self.disk.folder;
        let is_beyond =
            |path: &RelPath| folder.look(path).is_surely(|stat| stat.dev != folder.identity().dev);
        let subvolumes = (self.sightings.left_out.iter())
            .filter(|(path, why)| **why == LeftOut::Beyond && is_beyond(path))
            .map(|(path, _)| path);
        self.mounts.points().iter().chain(subvolumes).cloned().collect()
    }

    /// Finds out which mounts hide replicated files now. Every answer that vouches for a path begins with this, because
    /// it also depends on the log: another host may have put a file into a directory that was empty.
    pub(super) fn review_mounts(&mut self) -> Result<(), Fatal> {
        let mut hiding = BTreeSet::new();
        for point in self.mount_points() {
            if self.would_hide_files(&point)? {
                hiding.insert(point);
            }
        }
        self.mounts.set_hiding(hiding);
        Ok(())
    }

    /// Whether a mount at this path hides replicated files. An empty file, or a directory with nothing but its ignore
    /// file, is a mere mount point: that is how each host gets a volume of its own.
    pub(super) fn would_hide_files(&mut self, point: &RelPath) -> Result<bool, Fatal> {
        Ok(self.covered_at(point)?.is_hidden())
    }

    /// What the folder would have at a mount point without the mount: by the log, or else by a row that is not sent
    /// yet.
    fn covered_at(&mut self, point: &RelPath) -> Result<Covered, Fatal> {
        // The row goes first: this disk may not have followed a rename of the log yet.
        let row = self.resolve_local(point)?;
        let file = match row {
            Some(row) => self.file_of(row)?,
            None => self.index.resolve(point)?,
        };
        let in_log = file.map_or(Ok(None), |id| self.index.record(id))?.map(|record| record.body);
        let on_disk = row.map_or(Ok(None), |id| self.row(id))?.and_then(|row| row.seen?.body);
        let Some(body) = in_log.or(on_disk) else { return Ok(Covered::Nothing) };
        // Each host keeps its own files at an ignored path, so a mount there hides nothing of the cluster's.
        if self.ignored_here(point, body == Body::Directory)?.is_some() {
            return Ok(Covered::Nothing);
        }
        Ok(match body {
            Body::File { size, .. } => Covered::File { size },
            Body::Symlink { .. } => Covered::Symlink,
            Body::Directory => Covered::Directory(self.replicated_names(point, file, row)?),
        })
    }

    /// Some of the names in a directory that are not ignored: those of the log, and those that this disk has yet to send.
    fn replicated_names(
        &mut self,
        directory: &RelPath,
        file: Option<FileId>,
        row: Option<LocalId>,
    ) -> Result<Vec<Name>, Fatal> {
        let mut entries = Vec::new();
        if let Some(file) = file {
            for (name, id) in self.index.children(file, None, ENTRIES_MAX)? {
                let record = self.index.record(id)?;
                entries.push((name, record.is_some_and(|record| record.body == Body::Directory)));
            }
        }
        if let Some(row) = row {
            for (name, id) in self.tables()?.children(row, None, ENTRIES_MAX)? {
                // A row without `seen` stands for a file that is gone, and must not make an empty directory look
                // filled.
                if self.seen_stat(id)?.is_some() {
                    entries.push((name, self.is_directory(id)?));
                }
            }
        }
        let mut names = Vec::new();
        for (name, is_directory) in entries {
            if self.ignored_here(&directory.join(&name), is_directory)?.is_none() {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// The mounts that hid files at, above or below a path at the last review. Symlinks on the way are followed.
    pub(super) fn mounts_hiding(&self, path: &RelPath) -> Result<Vec<RelPath>, Fatal> {
        if self.mounts.hiding().is_empty() {
            return Ok(Vec::new());
        }
        // A mount can hide the path itself, any link on the way, or the place where the links lead.
        let mut places = vec![path.clone()];
        let target_at = |at: &RelPath| {
            let target = self.link_target_at(at).map_err(NotFollowed::Failed)?;
            if target.is_some() {
                places.push(at.clone());
            }
            Ok(target)
        };
        let top = || self.disk.folder.path().map(|top| top.as_os_str().as_bytes().to_vec());
        // With `true`, a link at the end of the path is followed too. `top` is the absolute path of the folder, for
        // targets that are absolute or lead above it.
        match follow((path, true), target_at, top) {
            Ok(followed) => places.push(followed.path),
            // A link that leaves the folder may come back into it anywhere, so every mount counts.
            Err(NotFollowed::Stray) => places.push(RelPath::root()),
            Err(NotFollowed::Failed(error)) => return Err(error),
        }
        let concerns = |point: &&RelPath| places.iter().any(|place| place.overlaps(point));
        Ok(self.mounts.hiding().iter().filter(concerns).cloned().collect())
    }

    /// Where a path leads through the symlinks of the log, with `follows_last` also through one at its end. `None` if
    /// a link leads out of the folder, or in a circle.
    pub(super) fn behind_links(
        &self,
        path: &RelPath,
        follows_last: bool,
    ) -> Result<Option<RelPath>, Fatal> {
        let target_at = |at: &RelPath| self.link_target_at(at).map_err(NotFollowed::Failed);
        let top = || self.disk.folder.path().map(|top| top.as_os_str().as_bytes().to_vec());
        match follow((path, follows_last), target_at, top) {
            Ok(followed) => Ok(Some(followed.path)),
            Err(NotFollowed::Stray) => Ok(None),
            Err(NotFollowed::Failed(error)) => Err(error),
        }
    }

    fn link_target_at(&self, path: &RelPath) -> Result<Option<Vec<u8>>, Fatal> {
        let record = self.index.resolve(path)?.map_or(Ok(None), |id| self.index.record(id))?;
        Ok(match record.map(|record| record.body) {
            Some(Body::Symlink { target }) => Some(target),
            _ => None,
        })
    }

    /// Whether the change of a file cannot be placed because of a mount that hides files.
    pub(super) fn waits_for_unmount(&self, id: FileId) -> Result<bool, Fatal> {
        let hiding = self.mounts.hiding();
        if hiding.is_empty() {
            return Ok(false);
        }
        let is_hidden = |path: &RelPath| hiding.iter().any(|point| path.is_within(point));
        // The path at which placing was refused usually tells, and saves two lookups for each of many files.
        if self.inbound.stuck.refused_at(id).is_some_and(is_hidden) {
            return Ok(true);
        }
        Ok(self.path_of_file(id)?.is_some_and(|path| is_hidden(&path)))
    }
}

/// Mounts of single files.
impl Engine {
    /// Moves an old version that a program has written to from the history to quarantine, whose sweep returns it to the
    /// folder. The history gets that version again from another host.
    fn take_back_save(&mut self, saved: FormerFile) -> Result<(), Fatal> {
        let content = saved.content;
        // Once the file has left the history, nothing else tells that this version is missing.
        self.mounts.saves.note_overwritten(content);
        let row_id = self.rows.new_id();
        let kept = kept_name(self.incarnation, row_id, saved.file, Some(&saved_name(content)));
        match self.disk.history.give_back(saved, &self.disk.quarantine, &kept) {
            Ok(()) => {
                log::warn!("event=old_version_written content={content}");
                self.claim_file(kept)?;
            }
            // The history keeps the file, and hands it over again in the next pass. It gives up only if the file is
            // deleted, or on another mount than the quarantine.
            Err(error) if self.may_log() => log::warn!("event=history_failed error=\"{error}\""),
            Err(_) => {}
        }
        self.fetch_overwritten(content)
    }

    /// Fetches an overwritten version from another host, as if it had been found corrupt, unless the history has it.
    fn fetch_overwritten(&mut self, content: ContentId) -> Result<(), Fatal> {
        // An earlier run may have fetched it already. It would then be treated as corrupt for no reason. `has` finds
        // only a file of its own, so a version in a pack or in patches is fetched again all the same.
        if self.disk.history.has(content) {
            return Ok(());
        }
        // This only has the contents of snapshots checked again, since one of them may need it.
        self.object_was_corrupt(content)?;
        // This fetches it, if a listed version names it.
        self.version_damaged(content)
    }

    /// Asks the watcher to examine the conflict copies of earlier saves, if a program has saved one of them again. The
    /// mount may hold a deleted name of such a file, for which the folder's watcher gets no events.
    fn follow_saves(&mut self) -> Result<(), Fatal> {
        if !self.has_scanned() {
            // Each save is taken for watching only once, and before the end of the first scan it may have no row yet.
            return Ok(());
        }
        let unwatched = self.mounts.saves.take_unwatched();
        for &save in &unwatched {
            let Some(id) = self.row_of_save(save)? else { continue };
            let Some(row) = self.row(id)? else { continue };
            // After a failure the file is not watched in this run. Further saves stay in it, but only a scan finds
            // them.
            if let Ok(dir) = self.dir(row.parent)
                && let Ok(file) = dir.open_read(&row.name)
            {
                self.mounts.saves.watch(&file);
            }
        }
        // A save just before the watch began has raised no event.
        if self.mounts.saves.take_writes() || !unwatched.is_empty() {
            for save in self.mounts.saves.all().to_vec() {
                if let Some(id) = self.row_of_save(save)? {
                    self.look_again(id)?;
                }
            }
        }
        Ok(())
    }

    fn row_of_save(&self, save: Save) -> Result<Option<LocalId>, Fatal> {
        let row = self.tables()?.of_inode(save.ino)?;
        let stat = row.map_or(Ok(None), |id| self.seen_stat(id))?;
        // The inode number may belong to another file by now.
        let is_saved_file = stat.is_some_and(|stat| save.is(&stat));
        Ok(if is_saved_file { row } else { None })
    }

    /// The notices about mounts through which programs have saved old versions.
    pub(super) fn save_notices(&mut self) -> Result<Vec<String>, Fatal> {
        let mut notices = Vec::new();
        for save in self.mounts.saves.all().to_vec() {
            let Some(row) = self.row_of_save(save)? else {
                // The copy was deleted or replaced. Only a complete scan proves that.
                if self.has_scanned() {
                    self.mounts.saves.remove(save);
                }
                continue;
            };
            let Some(copy) = self.path_of_row(row)? else { continue };
            let original = save.of.map_or(Ok(None), |id| self.index.path_of(id))?;
            notices.push(notice(&copy, original.as_ref()));
        }
        Ok(notices)
    }
}
