//! Former files of the folder that are no objects, in the directory `former/`. There are two kinds:
//!
//! - A *written* file was an object until a program [wrote to it](super::origin). It waits here until the engine takes it
//!   back to the folder.
//! - A *duplicate* had the same bytes as an object. It is kept only because it may be mounted: a write to a deleted
//!   file could not be noticed. It goes with that object, or when newer duplicates need the room.

use std::collections::{BTreeSet, VecDeque};

use rustix::io::Errno;

use super::origin::{Origin, Suspicion, is_written};
use super::{HistoryStore, lock, names, packs, whole_blocks};
use crate::content_id::ContentId;
use crate::contents::staging::hash_file_with;
use crate::folder::{Dir, FolderError, Stat, WriteWatch};
use crate::hasher::Hasher;
use crate::name::Name;
use crate::record::FileId;

const DIRECTORY: &str = "former";
/// The most duplicates, and the most of one file, so that a file that toggles does not push out all others.
const DUPLICATES_MAX: u64 = 1_024;
const DUPLICATES_OF_FILE_MAX: usize = 4;
/// The largest duplicate. The files that programs mount and save one by one are settings.
const DUPLICATE_BYTES_MAX: u64 = 256 * 1024;
/// Duplicates take at most the history's share of the disk divided by this.
const SHARE_DIVISOR: u64 = 16;

/// A file in `former/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerFile {
    name: Name,
    /// The content that it had when it left the folder.
    pub content: ContentId,
    /// The file of the log that it was, if that is known.
    pub file: Option<FileId>,
    bytes: u64,
}

/// The files in `former/`, and the watch on all directories that can have a former file.
#[derive(Debug, Default)]
pub(super) struct FormerFiles {
    written: Vec<FormerFile>,
    /// The oldest first.
    duplicates: VecDeque<FormerFile>,
    watch: WriteWatch,
    watched: BTreeSet<Name>,
    has_warned: bool,
}

impl FormerFiles {
    /// The position of the duplicate that has to go next, if there are too many.
    fn surplus(&self, count_max: u64, bytes_max: u64) -> Option<usize> {
        let newest = self.duplicates.back()?.file;
        let of_newest = |it: &FormerFile| it.file == newest;
        if self.duplicates.iter().filter(|it| of_newest(it)).count() > DUPLICATES_OF_FILE_MAX {
            return self.duplicates.iter().position(of_newest);
        }
        let count = u64::try_from(self.duplicates.len()).unwrap_or(u64::MAX);
        let bytes: u64 = self.duplicates.iter().map(|it| it.bytes).sum();
        (count > count_max || bytes > bytes_max).then_some(0)
    }
}

/// The metadata of a file in the history, and its mark.
struct Examined {
    stat: Stat,
    origin: Option<Origin>,
}

impl Examined {
    fn is_written(&self, suspicion: Suspicion) -> bool {
        is_written(&self.stat, self.origin.as_ref(), suspicion)
    }

    fn as_former_file(&self, content: ContentId) -> FormerFile {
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

/// Whether a duplicate has the bytes that its name says. One that cannot be read now counts as intact.
fn is_intact(dir: &Dir, duplicate: &FormerFile) -> bool {
    let Ok(file) = dir.open_read(&duplicate.name) else { return true };
    let hashed = hash_file_with(&file, Hasher::like(duplicate.content));
    !hashed.is_ok_and(|(found, _)| found != duplicate.content)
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
            // A history on another mount has only copies, so this was never a file of the folder. It stays where it is.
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
        let dir = match self.dir.open_dir(&name) {
            Err(FolderError::Absent(_)) => return Ok(()),
            other => other?,
        };
        self.watch(&name, &dir);
        let mut found = Vec::new();
        for entry in dir.list()? {
            let name = entry?.name;
            let Some(content) = content_in(&name) else { continue };
            let Some(examined) = self.examine(&dir, &name) else { continue };
            // A file without a mark is never kept as a duplicate.
            let is_written = examined.origin.is_none() || examined.is_written(Suspicion::None);
            let file = FormerFile { name, ..examined.as_former_file(content) };
            if is_written {
                self.former().written.push(file);
            } else if is_intact(&dir, &file) {
                found.push((examined.stat.ctime, file));
            } else {
                // A power outage has torn it, and no mount has survived that.
                dir.unlink(&file.name)?;
            }
        }
        found.sort_by_key(|(since, _)| *since);
        self.former().duplicates = found.into_iter().map(|(_, file)| file).collect();
        Ok(())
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

    /// Examines all duplicates, and these objects, whose last change [was a write](super::origin::ends_with_write).
    pub(super) fn check_suspects(&self, suspects: Vec<ContentId>) {
        let _moves = lock(&self.moves);
        for content in suspects {
            self.review(content, Suspicion::None);
        }
        self.review_duplicates(|_| true);
    }

    /// Sets aside the object and the duplicates of a content, as far as they are written. The caller holds `moves`.
    pub(super) fn review(&self, content: ContentId, suspicion: Suspicion) {
        // After an error, the next scrub or removal of the object tries again.
        if let Err(error) = self.set_aside_if_written(content, suspicion) {
            log::warn!("event=history_failed error=\"{error}\"");
        }
        self.review_duplicates(|it| it.content == content);
    }

    /// Watches a directory of the history, unless that was done before.
    pub(super) fn watch(&self, name: &Name, dir: &Dir) {
        let mut former = self.former();
        if former.watched.contains(name) {
            return;
        }
        match former.watch.add(dir) {
            Ok(()) => drop(former.watched.insert(name.clone())),
            Err(error) if !former.has_warned => {
                former.has_warned = true;
                log::warn!(
                    "event=history_unwatched error=\"{error}\" consequence=\"a save through the mount of a \
                     replaced file is found only by a scrub or at the next start\""
                );
            }
            Err(_) => {}
        }
    }

    /// Moves an object to `former/` if a program has written to it, and returns whether it did. The caller holds `moves`.
    pub(super) fn set_aside_if_written(
        &self,
        content: ContentId,
        suspicion: Suspicion,
    ) -> Result<bool, FolderError> {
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

    fn examine(&self, dir: &Dir, name: &Name) -> Option<Examined> {
        let file = dir.open_read(name).ok()?;
        let stat = file.stat().ok()?;
        Some(Examined { stat, origin: Origin::read(&file, &stat, self.owner) })
    }

    fn former_directory(&self) -> Result<Dir, FolderError> {
        let name = Name::made(DIRECTORY.to_owned());
        let dir = packs::subdirectory(&self.dir, &name)?;
        self.watch(&name, &dir);
        Ok(dir)
    }
}

/// Duplicates.
impl HistoryStore {
    /// Disposes of the entry `name` of `from`, whose content an object has too. The caller holds `moves`.
    pub(super) fn retire_duplicate(
        &self,
        from: &Dir,
        name: &Name,
        content: ContentId,
    ) -> Result<(), FolderError> {
        let Some(examined) = self.examine(from, name) else { return from.unlink(name) };
        let file = examined.as_former_file(content);
        let move_in = || from.rename_no_replace(name, &self.former_directory()?, &file.name);
        if examined.is_written(Suspicion::None) {
            move_in()?;
            self.former().written.push(file);
            return Ok(());
        }
        let may_be_mounted = file.file.is_some() && file.bytes <= DUPLICATE_BYTES_MAX;
        if !may_be_mounted || move_in().is_err() {
            return from.unlink(name);
        }
        self.former().duplicates.push_back(file);
        self.limit_duplicates();
        Ok(())
    }

    /// Removes duplicates until they are within their limits. The caller holds `moves`.
    pub(super) fn limit_duplicates(&self) {
        let share = self.usage().limit.versions;
        let count_max = DUPLICATES_MAX.min(share.objects / SHARE_DIVISOR);
        loop {
            let mut former = self.former();
            let surplus = former.surplus(count_max, share.bytes / SHARE_DIVISOR);
            let Some(file) = surplus.and_then(|at| former.duplicates.remove(at)) else { return };
            drop(former);
            if let Err(error) = self.remove_duplicate(&file) {
                log::warn!("event=history_failed error=\"{error}\"");
            }
        }
    }

    /// Removes the duplicates of the contents for which `is_meant` holds. The caller holds `moves`.
    pub(super) fn drop_duplicates(
        &self,
        is_meant: impl Fn(ContentId) -> bool,
    ) -> Result<(), FolderError> {
        for file in self.duplicates_with(|it| is_meant(it.content)) {
            self.remove_duplicate(&file)?;
            self.former().duplicates.retain(|it| it.name != file.name);
        }
        Ok(())
    }

    /// Deletes a duplicate, unless a program has written to it.
    fn remove_duplicate(&self, file: &FormerFile) -> Result<(), FolderError> {
        if self.is_duplicate_written(file) {
            self.former().written.push(file.clone());
            return Ok(());
        }
        // RACE: a write between the look and the deletion is lost, as any later one is.
        match self.former_directory()?.unlink(&file.name) {
            Err(FolderError::Absent(_)) => Ok(()),
            other => other,
        }
    }

    /// Counts those of some duplicates as written that a program has written to. The caller holds `moves`.
    fn review_duplicates(&self, is_meant: impl Fn(&FormerFile) -> bool) {
        for file in self.duplicates_with(is_meant) {
            if self.is_duplicate_written(&file) {
                let mut former = self.former();
                former.duplicates.retain(|it| it.name != file.name);
                former.written.push(file);
            }
        }
    }

    fn duplicates_with(&self, is_meant: impl Fn(&FormerFile) -> bool) -> Vec<FormerFile> {
        self.former().duplicates.iter().filter(|it| is_meant(it)).cloned().collect()
    }

    fn is_duplicate_written(&self, file: &FormerFile) -> bool {
        let examined = self.former_directory().ok().and_then(|dir| self.examine(&dir, &file.name));
        examined.is_some_and(|it| it.is_written(Suspicion::Changed))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;
    use crate::contents::history::{Damage, Displaced, HistorySize};
    use crate::folder::Folder;
    use crate::index::Index;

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
            let open = self.folder.root().open_read(&name).unwrap();
            let displaced =
                Displaced { file: Some(file(ordinal)), mtime: open.stat().unwrap().mtime };
            let content = ContentId::of(OLD);
            self.history
                .keep_open(self.folder.root(), &name, Some(&open), content, Some(displaced))
                .unwrap();
            mount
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
        let mut index = Index::in_memory().unwrap();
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
    fn a_start_deletes_a_duplicate_that_a_power_outage_has_torn() {
        let mut rig = Rig::new();
        let [_object, torn, intact] = [1, 2, 3].map(|ordinal| rig.displace(ordinal));
        save(&torn);
        torn.set_modified(std::time::UNIX_EPOCH).unwrap();
        rig.restart();
        assert!(!is_kept(&torn) && is_kept(&intact));
        assert_eq!(rig.written(), []);
    }

    #[test]
    fn a_file_that_toggles_pushes_out_only_its_own_duplicates_and_forgetting_takes_all() {
        let rig = Rig::new();
        let others = [1, 2].map(|ordinal| rig.displace(ordinal));
        let toggled: Vec<_> = (0..20).map(|_| rig.displace(3)).collect();
        assert!(others.iter().all(is_kept));
        assert_eq!(toggled.iter().filter(|it| is_kept(it)).count(), DUPLICATES_OF_FILE_MAX);

        rig.history.drop_object(ContentId::of(OLD)).unwrap();
        assert!(!others.iter().chain(&toggled).any(is_kept));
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
