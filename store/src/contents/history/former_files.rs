//! Finds the former files of the folder that a program has [written to](super::origin).
//!
//! Such a file was an object, or was [leaving](super::leaving). It waits in the directory `former/` until the engine takes
//! it back to the folder.

use std::collections::BTreeSet;
use std::io;

use pickbox_fs::{Dir, File, FolderError, WriteWatch};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use rustix::io::Errno;

use super::leaving::{LeavingFiles, is_leaving};
use super::origin::{Origin, Suspicion, is_written};
use super::{HistoryStore, lock, names, packs, whole_blocks};

const DIRECTORY: &str = "former";

/// A file in `former/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerFile {
    pub(super) name: Name,
    /// The content that it had when it left the folder.
    pub content: ContentId,
    /// The file of the log that it was, if that is known.
    pub file: Option<FileId>,
    pub(super) bytes: u64,
}

/// The files in `former/`, and the watch on all directories that can have a former file.
#[derive(Debug, Default)]
pub(super) struct FormerFiles {
    pub(super) written: Vec<FormerFile>,
    pub(super) leaving: LeavingFiles,
    pub(super) watch: WriteWatch,
    watched: BTreeSet<Name>,
    has_warned: bool,
}

impl FormerFiles {
    fn warn_unwatched(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.has_warned, true) {
            log::warn!(
                "event=history_unwatched error=\"{error}\" consequence=\"a save through the mount of a \
                 replaced file is found only by a scrub or at the next start\""
            );
        }
    }
}

/// The metadata of a file in the history, and its mark.
pub(super) struct Examined {
    stat: Stat,
    origin: Option<Origin>,
}

impl Examined {
    pub(super) fn is_written(&self, suspicion: Suspicion) -> bool {
        is_written(&self.stat, self.origin.as_ref(), suspicion)
    }

    /// Whether deleting this name could lose a later save through a mount.
    pub(super) fn may_get_only_save(&self) -> bool {
        // No mount shows a copy that the daemon made. A file without a mark may be anything.
        let is_own_copy = self.origin.is_some_and(|origin| origin.file.is_none());
        // With another hard link, the save stays under that name.
        !is_own_copy && self.stat.nlink == 1
    }

    pub(super) fn as_former_file(&self, content: ContentId) -> FormerFile {
        FormerFile {
            name: Name::made(format!("{content}.{}", self.stat.ino)),
            content,
            file: self.origin.and_then(|origin| origin.file),
            bytes: whole_blocks(self.stat.size),
        }
    }
}

/// The content that the name of an object or of a former file begins with.
fn content_in(name: &Name) -> Option<ContentId> {
    ContentId::parse_hex(str::from_utf8(name.as_bytes()).ok()?.split('.').next()?)
}

/// Finding the files that programs have written to.
impl HistoryStore {
    /// Takes the files that programs have written to before this call. Each must go to [`Self::give_back`].
    #[must_use]
    pub fn take_written(&self) -> Vec<FormerFile> {
        let writes = self.former().watch.take();
        if writes.are_incomplete
            && let Err(error) = self.find_written()
        {
            log::warn!("event=history_failed error=\"{error}\"");
        }
        for content in writes.names.iter().filter_map(content_in) {
            let _moves = lock(&self.moves);
            self.review(content, Suspicion::Changed);
        }
        if writes.has_watched_files {
            let _moves = lock(&self.moves);
            self.review_leaving(|_| true);
        }
        if writes.has_free_probes && self.former().leaving.has_probes() {
            self.request_trim();
        }
        std::mem::take(&mut self.former().written)
    }

    /// Moves a written file to `name` in `to`, and gives it back its owner and permissions.
    ///
    /// # Errors
    /// When the disk refuses. The next [`Self::take_written`] has the file again, if another attempt can help.
    pub fn give_back(&self, file: FormerFile, to: &Dir, name: &Name) -> Result<(), FolderError> {
        let moved =
            self.former_directory().and_then(|dir| dir.rename_no_replace(&file.name, to, name));
        if let Err(error) = moved {
            // Another attempt would fail too: the folder has moved to another mount, or somebody has deleted the file.
            if ![Errno::XDEV, Errno::NOENT].contains(&error.errno()) {
                self.former().written.push(file);
            }
            return Err(error);
        }
        if let Some(Examined { stat, origin: Some(origin) }) = self.examine(to, name) {
            let restored = to.open_read(name).map_err(|error| error.errno()).and_then(|open| {
                open.remove_mark()?;
                open.set_properties(stat, origin.properties(stat.mtime))
            });
            if let Err(error) = restored {
                log::warn!("event=mode_not_set error=\"{error}\"");
            }
        }
        Ok(())
    }

    /// Lists `former/` and begins to watch, at a start.
    pub(super) fn open_former_files(&self) -> Result<(), FolderError> {
        for entry in self.dir.list()? {
            let name = entry?.name;
            let is_group = name.as_bytes().len() == 2;
            if is_group && let Ok(dir) = self.dir.open_dir(&name) {
                self.watch(&name, &dir);
            }
        }
        let name = Name::made(DIRECTORY.to_owned());
        let dir = match self.above_former().open_dir(&name) {
            Err(FolderError::Absent(_)) => return Ok(()),
            other => other?,
        };
        self.watch(&name, &dir);
        let mut leaving = Vec::new();
        for entry in dir.list()? {
            let name = entry?.name;
            let Some(content) = content_in(&name) else { continue };
            let Some(examined) = self.examine(&dir, &name) else { continue };
            let file = FormerFile { name, ..examined.as_former_file(content) };
            if is_leaving(&file.name) {
                leaving.push(file);
            } else {
                self.former().written.push(file);
            }
        }
        self.inherit_leaving(&dir, leaving)
    }

    /// Finds written files by their times, after events were lost.
    fn find_written(&self) -> Result<(), FolderError> {
        let mut suspects = Vec::new();
        self.each_object(|object| {
            suspects.extend(object.ends_with_write.then_some(object.content));
            Ok::<_, FolderError>(())
        })?;
        self.check_suspects(suspects);
        Ok(())
    }

    /// Examines all leaving files, and these objects, whose last change [was a write](super::origin::ends_with_write).
    pub(super) fn check_suspects(&self, suspects: Vec<ContentId>) {
        let _moves = lock(&self.moves);
        for content in suspects {
            self.review(content, Suspicion::None);
        }
        self.review_leaving(|_| true);
    }

    /// Sets aside the object and the leaving files of a content, as far as they are written. The caller holds `moves`.
    pub(super) fn review(&self, content: ContentId, suspicion: Suspicion) {
        // After an error, the next scrub or removal of the object tries again.
        if let Err(error) = self.set_aside_if_written(content, suspicion) {
            log::warn!("event=history_failed error=\"{error}\"");
        }
        self.review_leaving(|it| it == content);
    }

    /// Watches a directory of the history, unless that was done before.
    pub(super) fn watch(&self, name: &Name, dir: &Dir) {
        let mut former = self.former();
        if former.watched.contains(name) {
            return;
        }
        match former.watch.add(dir) {
            Ok(()) => drop(former.watched.insert(name.clone())),
            Err(error) => former.warn_unwatched(&error),
        }
    }

    /// Watches a file in `former/` by its inode.
    pub(super) fn watch_file(&self, file: &FormerFile) {
        let Some(open) = self.open_former(file) else { return };
        let mut former = self.former();
        if let Err(error) = former.watch.add_file(&open) {
            former.warn_unwatched(&error);
        }
    }

    /// Moves an object to `former/` if a program has written to it, and returns whether it did. The caller holds `moves`.
    pub(super) fn set_aside_if_written(
        &self,
        content: ContentId,
        suspicion: Suspicion,
    ) -> Result<bool, FolderError> {
        if self.near.is_some() {
            // All objects are copies, which no mount shows.
            return Ok(false);
        }
        let Some((group, object)) = names(content) else { return Ok(false) };
        let examined = self.dir.open_dir(&group).ok().and_then(|dir| self.examine(&dir, &object));
        let Some(examined) = examined.filter(|it| it.is_written(suspicion)) else {
            return Ok(false);
        };
        let file = examined.as_former_file(content);
        let to = self.former_directory()?;
        self.remove_object(content, |dir, object| {
            dir.rename_no_replace(object, &to, &file.name).map(|()| true)
        })?;
        self.former().written.push(file);
        self.request_recount();
        Ok(true)
    }

    pub(super) fn examine(&self, dir: &Dir, name: &Name) -> Option<Examined> {
        let file = dir.open_read(name).ok()?;
        let stat = file.stat().ok()?;
        Some(Examined { stat, origin: Origin::read(&file, &stat, self.owner) })
    }

    pub(super) fn open_former(&self, file: &FormerFile) -> Option<File> {
        self.former_directory().ok()?.open_read(&file.name).ok()
    }

    /// The directory that has `former/`. Files are renamed between that and the folder.
    fn above_former(&self) -> &Dir {
        self.near.as_ref().unwrap_or(&self.dir)
    }

    pub(super) fn former_directory(&self) -> Result<Dir, FolderError> {
        let name = Name::made(DIRECTORY.to_owned());
        let dir = packs::subdirectory(self.above_former(), &name)?;
        self.watch(&name, &dir);
        Ok(dir)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use pickbox_fs::Folder;

    use super::*;
    use crate::contents::history::{Damage, Displaced, HistorySize, OpenEntry};
    use crate::index::IndexDb;

    const OLD: &[u8] = b"old";

    struct Rig {
        top: tempfile::TempDir,
        folder: Folder,
        history: HistoryStore,
    }

    impl Rig {
        fn new() -> Self {
            let top = tempfile::tempdir().unwrap();
            let folder = Folder::open(top.path()).unwrap();
            let dir = folder.root().mkdir(&Name::new("history").unwrap(), 0o700).unwrap();
            let history = HistoryStore::open(dir).unwrap().unlimited();
            Self { top, folder, history }
        }

        fn restart(&mut self) {
            let dir = self.history.dir.reopen().unwrap();
            self.history = HistoryStore::open(dir).unwrap().unlimited();
        }

        /// Displaces a version of the file with this number. The result stands for a mount: it stays with the inode.
        fn displace(&self, ordinal: u32) -> fs::File {
            let path = self.top.path().join("f");
            fs::write(&path, OLD).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
            let mount = fs::File::open(&path).unwrap();
            mount.set_modified(std::time::UNIX_EPOCH).unwrap();
            let name = Name::new("f").unwrap();
            let open = OpenEntry::of(self.folder.root(), &name).unwrap();
            let displaced = Displaced { file: Some(file(ordinal)), mtime: open.stat.mtime };
            let content = ContentId::of(OLD);
            self.history
                .keep_open(self.folder.root(), &name, Some(&open), content, Some(displaced))
                .unwrap();
            mount
        }

        fn trim_all(&self) {
            let mut index = IndexDb::in_memory().unwrap();
            index.commit().unwrap();
            self.history.settle(|_| Ok::<_, ()>(false)).unwrap();
            self.history.evict(&index.reader(), HistorySize::default()).unwrap();
        }

        /// A program that another test is starting has all open files of this process for a moment.
        #[track_caller]
        fn await_leaving(&self, count: usize) {
            let leaving = || fs::read_dir(self.top.path().join("history/former")).unwrap().count();
            for _ in 0..3_000 {
                if leaving() <= count {
                    break;
                }
                std::thread::sleep(std::time::Duration::from_millis(10));
                self.history.delete_unused();
            }
            assert_eq!(leaving(), count);
        }

        /// The files that the written ones were. Each must come back with its bytes and its permissions.
        fn written(&self) -> Vec<Option<FileId>> {
            let path = self.top.path().join("back");
            let bring = |written: FormerFile| {
                let file = written.file;
                self.history
                    .give_back(written, self.folder.root(), &Name::new("back").unwrap())
                    .unwrap();
                assert_eq!(fs::read(&path).unwrap(), b"new");
                assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o640);
                fs::remove_file(&path).unwrap();
                file
            };
            self.history.take_written().into_iter().map(bring).collect()
        }
    }

    fn file(ordinal: u32) -> FileId {
        FileId { ordinal, ..FileId::ROOT }
    }

    fn save(mount: &fs::File) {
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(mount);
        fs::write(format!("/proc/self/fd/{descriptor}"), "new").unwrap();
    }

    fn is_kept(mount: &fs::File) -> bool {
        mount.metadata().unwrap().nlink() > 0
    }

    #[test]
    fn a_write_is_found_in_an_object_and_in_its_duplicates_also_after_a_start() {
        for restarts in [false, true] {
            let mut rig = Rig::new();
            let mounts = [1, 2, 3].map(|ordinal| rig.displace(ordinal));
            assert_eq!(rig.written(), []);
            for (mount, ordinal) in mounts.iter().zip(1..) {
                save(mount);
                if restarts {
                    rig.restart();
                }
                assert_eq!(rig.written(), [Some(file(ordinal))]);
            }
            assert_eq!(rig.history.held(), HistorySize::default());
        }
    }

    #[test]
    fn no_removal_deletes_what_a_program_has_written() {
        let content = ContentId::of(OLD);
        let mut index = IndexDb::in_memory().unwrap();
        index.commit().unwrap();
        let removals: [&dyn Fn(&HistoryStore); 3] = [
            &|history| assert_eq!(history.drop_damaged(content), Ok(Damage::Write)),
            &|history| assert_eq!(history.drop_object(content).unwrap().count, 0),
            &|history| {
                assert_eq!(
                    history.evict(&index.reader(), HistorySize::default()).unwrap().count,
                    0
                );
            },
        ];
        for remove in removals {
            let rig = Rig::new();
            let mount = rig.displace(1);
            rig.history.settle(|_| Ok::<_, ()>(false)).unwrap();
            save(&mount);
            remove(&rig.history);
            assert!(!rig.history.has(content));
            assert_eq!(rig.written(), [Some(file(1))]);
        }
    }

    #[test]
    fn corruption_is_deleted() {
        let rig = Rig::new();
        let mount = rig.displace(1);
        save(&mount);
        mount.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(rig.history.drop_damaged(ContentId::of(OLD)), Ok(Damage::Corruption));
        assert!(!is_kept(&mount));
        assert_eq!(rig.written(), []);
    }

    #[test]
    fn a_trimmed_file_stays_for_as_long_as_it_is_mounted() {
        for restarts in [false, true] {
            let mut rig = Rig::new();
            let mounts = [1, 2].map(|ordinal| rig.displace(ordinal));
            rig.trim_all();
            assert!(!rig.history.has(ContentId::of(OLD)));
            if restarts {
                rig.restart();
                rig.trim_all();
            }
            for (mount, ordinal) in mounts.iter().zip(1..) {
                save(mount);
                assert_eq!(rig.written(), [Some(file(ordinal))]);
            }
            rig.await_leaving(0);
        }
    }

    #[test]
    fn a_mount_keeps_only_its_own_batch_and_that_goes_with_it() {
        let rig = Rig::new();
        drop(rig.displace(1));
        let mount = rig.displace(2);
        for _ in 0..100 {
            drop(rig.displace(3));
        }
        rig.trim_all();
        rig.await_leaving(32);
        assert!(is_kept(&mount));
        drop(mount);
        rig.await_leaving(0);
    }

    #[test]
    fn a_start_after_a_reboot_deletes_the_leaving_files_that_were_not_written() {
        let mut rig = Rig::new();
        let [written, _unwritten] = [1, 2].map(|ordinal| rig.displace(ordinal));
        rig.trim_all();
        save(&written);
        for entry in fs::read_dir(rig.top.path().join("history/former")).unwrap() {
            let path = entry.unwrap().path();
            fs::rename(&path, format!("{}0", path.display())).unwrap();
        }
        rig.restart();
        assert_eq!(rig.written(), [Some(file(1))]);
        rig.await_leaving(0);
    }

    #[test]
    fn forgetting_takes_the_mounted_files_too() {
        let rig = Rig::new();
        let mounts = [1, 2, 3].map(|ordinal| rig.displace(ordinal));
        rig.history.delete_unused();
        assert!(mounts.iter().all(is_kept));
        rig.history.drop_object(ContentId::of(OLD)).unwrap();
        assert!(!mounts.iter().any(is_kept));
    }

    #[test]
    fn the_mark_of_a_file_that_others_can_write_names_no_directory() {
        let rig = Rig::new();
        let mount = rig.displace(1);
        mount.set_permissions(fs::Permissions::from_mode(0o640)).unwrap();
        save(&mount);
        assert_eq!(rig.written(), [None]);
    }
}
