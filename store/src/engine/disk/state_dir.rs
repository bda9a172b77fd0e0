//! The state directory, with the staging, quarantine and history directories.
//!
//! Files enter and leave the folder by rename(2), which works only within one mount. So these three directories, and the
//! files of `--discard-local`, are in the first of these places that is on the folder's mount: the work directory of the
//! settings, the state directory, or [`OWN`] in the folder itself, which is not replicated.
//!
//! The history of a folder below `/etc` stays in the state directory, and old versions are copied there. It holds
//! private keys for weeks, and `/etc` is commonly put under version control or handed around whole.

use std::path::{Path, PathBuf};

use pickbox_fs::{Dir, Folder, FolderError, Properties};
use pickbox_types::ignored::OWN;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use crate::contents::PIECE_BYTES;
use crate::contents::history::HistoryStore;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::lost::INDEX;
use crate::index::IndexDb;

/// The directories that must be on the file system of the folder.
const NEAR: [&str; 3] = ["staging", "quarantine", HISTORY];
const HISTORY: &str = "history";
/// The directory for the files that `--discard-local` moves aside. It is created when it is needed.
pub(in crate::engine) const DISCARDED: &str = "discarded";
/// A file that is renamed into the folder and back, to test whether that works.
const PROBE: &str = "t.probe";

/// The state directory, opened, with the directories that the store keeps there.
#[derive(Debug)]
pub struct StateDir {
    root: Folder,
    path: PathBuf,
    /// The directory on the folder's mount that has [`NEAR`], and its path; `None` if the state directory has them.
    near: Option<(Dir, PathBuf)>,
    /// Whether the history's directory was missing at this start.
    has_new_history: bool,
}

/// All names in a directory.
pub(in crate::engine) fn names_in(dir: &Dir) -> Result<Vec<Name>, Fatal> {
    dir.list()?.map(|entry| Ok(entry?.name)).collect()
}

/// The names in a directory that begin with `prefix`. Such files store a value in their name, so that one system call
/// changes it.
pub(in crate::engine) fn files_called(root: &Dir, prefix: &str) -> Result<Vec<Name>, FolderError> {
    let names = root.list()?.map(|entry| entry.map(|entry| entry.name));
    let is_meant = |name: &Name| name.as_bytes().starts_with(prefix.as_bytes());
    // An error is kept, so that the listing fails instead of seeming shorter.
    names.filter(|name| name.as_ref().map_or(true, is_meant)).collect()
}

impl StateDir {
    /// Opens the state directory and creates its missing directories.
    ///
    /// # Errors
    /// When it cannot be opened or written to.
    pub fn open(path: PathBuf) -> Result<Self, FolderError> {
        Self::whole(Folder::open(&path)?, path)
    }

    fn whole(root: Folder, path: PathBuf) -> Result<Self, FolderError> {
        let has_new_history = existing(root.root(), HISTORY).is_none();
        for name in NEAR {
            made(root.root(), name)?;
        }
        Ok(Self { root, path, near: None, has_new_history })
    }

    /// A state directory on a simulated volume.
    ///
    /// # Errors
    /// As [`Self::open`].
    #[cfg(any(test, feature = "simulated"))]
    pub fn simulated(root: Folder) -> Result<Self, FolderError> {
        Self::whole(root, PathBuf::new())
    }

    /// Prepares it for the folder at `path`: the directories that must be on the folder's mount are moved there. `work` is
    /// the place that the operator has chosen for them.
    ///
    /// # Errors
    /// When a directory or a probe cannot be made, or the files of a former place cannot be moved.
    pub fn beside(
        mut self,
        (folder, path): (&Folder, &Path),
        work: Option<(&Folder, &Path)>,
    ) -> Result<Self, FolderError> {
        self.near = match work {
            // A place from which no rename reaches the folder is useless even if the operator chose it: nothing could
            // be placed. It is passed over without a warning.
            Some((work, path)) if reaches(&made(work.root(), "staging")?, folder.root())? => {
                Some((work.root().reopen()?, path.to_owned()))
            }
            _ if reaches(&self.child("staging")?, folder.root())? => None,
            _ => Some((made(folder.root(), OWN)?, path.join(OWN))),
        };
        if let Some((near, path)) = &self.near {
            log::info!("event=state_beside path=\"{}\"", path.display());
            if is_near(HISTORY, path) {
                self.has_new_history = existing(near, HISTORY).is_none();
            }
        }
        // An earlier run may have kept them in any of the places.
        let own = existing(folder.root(), OWN);
        let places = [Some(self.root.root()), own.as_ref(), work.map(|(work, _)| work.root())];
        // `DISCARDED` is not brought along: the files that were moved aside stay at the path that was reported.
        for name in NEAR {
            let target = self.child(name)?;
            for former in places.iter().filter_map(|place| existing((*place)?, name)) {
                // The present place is among them. Bringing it to itself would find each name there already, and then
                // delete the only copy as the original.
                if !former.stat_self()?.same_inode(&target.stat_self()?) && bring(&former, &target)?
                {
                    // A history that was only moved is not lost.
                    self.has_new_history &= name != HISTORY;
                }
            }
        }
        Ok(self)
    }

    /// The directories that must exist for as long as the store runs.
    ///
    /// # Errors
    /// When one cannot be opened.
    pub fn needed(&self) -> Result<Vec<Dir>, FolderError> {
        NEAR.into_iter().map(|name| self.child(name)).collect()
    }

    /// Whether the history's directory was missing at this start, so that the old versions are gone. The start then
    /// fetches them from the other nodes.
    pub(in crate::engine) fn has_new_history(&self) -> bool {
        self.has_new_history
    }

    /// One of its directories, created if missing.
    ///
    /// # Errors
    /// When it cannot be created or opened.
    pub fn child(&self, name: &str) -> Result<Dir, FolderError> {
        match &self.near {
            Some((near, path)) if is_near(name, path) => made(near, name),
            _ => made(self.root.root(), name),
        }
    }

    /// The path of the directory itself.
    pub(in crate::engine) fn path(&self) -> &Path {
        &self.path
    }

    /// The path of one of its directories.
    #[must_use]
    pub fn path_of(&self, name: &str) -> PathBuf {
        match &self.near {
            Some((_, near)) if is_near(name, near) => near.join(name),
            _ => self.path.join(name),
        }
    }

    /// The directory in the work directory or in the folder that has staging and quarantine, with its path. `None` if
    /// they are in the state directory.
    #[must_use]
    pub fn near(&self) -> Option<(&Dir, &Path)> {
        self.near.as_ref().map(|(near, path)| (near, path.as_path()))
    }

    /// Opens the history.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn history(&self) -> Result<HistoryStore, FolderError> {
        // Only below `/etc` is the history apart from the other directories. Old versions are copied to it then, and
        // their originals wait in `near` until no program uses them.
        let apart = self.near.as_ref().filter(|(_, path)| !is_near(HISTORY, path));
        let near = apart.map(|(near, _)| near.reopen()).transpose()?;
        HistoryStore::open_with(self.child(HISTORY)?, near)
    }

    /// The directory that has staging and quarantine, and so is on the folder's file system.
    pub(in crate::engine) fn work_dir(&self) -> Result<Dir, FolderError> {
        self.near.as_ref().map_or_else(|| self.dir(), |(near, _)| near.reopen())
    }

    /// Whether the whole state directory is known to be on one file system with the folder.
    pub(in crate::engine) fn shares_file_system(&self) -> bool {
        self.near.is_none()
    }

    /// Whether neither the state directory nor the folder contains the other, whatever their paths are: the store's
    /// files must not be replicated as user files.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn is_apart(&self, folder: &Folder) -> Result<bool, FolderError> {
        Ok(!folder.holds(self.root.root())? && !self.root.holds(folder.root())?)
    }

    /// The directory itself.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn dir(&self) -> Result<Dir, FolderError> {
        self.root.dir(&RelPath::root())
    }

    /// Opens the index, or creates it.
    pub(in crate::engine) fn index(&self) -> Result<IndexDb, Fatal> {
        #[cfg(any(test, feature = "simulated"))]
        if self.root.simulated().is_some() {
            let name = Name::new(INDEX).map_err(|_| FolderError::Absent(RelPath::root()))?;
            return Ok(IndexDb::in_file(self.root.root().open_simulated(&name)?)?);
        }
        let path = self.path.join(INDEX);
        let name = Name::new(INDEX).map_err(|_| FolderError::Absent(RelPath::root()))?;
        if let Some(stat) = self.root.root().look(&name).known()? {
            // This compacts a file that is much larger than its rows, which is possible only while nobody reads it.
            IndexDb::shrink(&path, stat.size)?;
        }
        Ok(IndexDb::open(&path)?)
    }
}

/// Whether the directory `name` belongs into `place`, on the folder's mount, when the state directory is on another.
/// The history never goes below `/etc`, since it has old private keys.
fn is_near(name: &str, place: &Path) -> bool {
    match name {
        HISTORY => !place.starts_with("/etc"),
        _ => name == DISCARDED || NEAR.contains(&name),
    }
}

/// Whether files can be renamed and exchanged between two directories. It is tried, because a bind mount of the same
/// file system has the same device number and still refuses.
fn reaches(staging: &Dir, folder: &Dir) -> Result<bool, FolderError> {
    let here = Name::made(PROBE.into());
    let there = Name::made(format!("{OWN}.probe"));
    // A crash may have left the probes of an earlier start.
    for (dir, name) in [(staging, &here), (folder, &there)] {
        match dir.unlink(name) {
            Ok(()) | Err(FolderError::Absent(_)) => {}
            Err(error) => return Err(error),
        }
    }
    drop(staging.create_new(&here)?);
    let moved = staging.rename_no_replace(&here, folder, &there);
    let exchanged = moved.and_then(|()| {
        let exchanged =
            staging.create_new(&here).and_then(|_| folder.exchange(&there, staging, &here));
        folder.unlink(&there).and(exchanged)
    });
    staging.unlink(&here)?;
    match exchanged {
        // Only this error says that the two are on different mounts, so only for it would another place help.
        Err(error) if error.errno() == Errno::XDEV => Ok(false),
        // Another error of the rename or the exchange is reported when the directory is used. If a probe could not be
        // made, the start has failed above.
        _ => Ok(true),
    }
}

/// A directory that cannot be opened counts as missing, so its files are not brought to a new place.
fn existing(parent: &Dir, name: &str) -> Option<Dir> {
    parent.open_dir(&Name::made(name.into())).ok()
}

/// Opens a directory, and creates it if it is missing. It is private, since it holds the files of all users.
fn made(parent: &Dir, name: &str) -> Result<Dir, FolderError> {
    let name = Name::new(name).map_err(|_| FolderError::Absent(RelPath::root()))?;
    match parent.mkdir(&name, 0o700) {
        Err(FolderError::Exists(_)) => parent.open_dir(&name),
        other => other,
    }
}

/// Moves all files of a directory, also to another file system. Returns whether there were any. After a crash, another
/// call continues.
fn bring(from: &Dir, to: &Dir) -> Result<bool, FolderError> {
    let mut has_any = false;
    for entry in from.list()? {
        let name = entry?.name;
        has_any = true;
        if from.rename_no_replace(&name, to, &name).is_ok() {
            continue;
        }
        // The target is on another mount, or an interrupted call has made the name there already.
        let stat = from.stat(&name)?;
        let mode = stat.masked_mode();
        let mtime = stat.mtime;
        let owner = Some(stat.ids());
        // A copy has no ACLs or extended attributes, and a symlink keeps only its target.
        let properties = Properties { mode, mtime, owner, lists: None };
        match stat.kind {
            Kind::Directory => {
                let into = match to.mkdir(&name, 0o700) {
                    Err(FolderError::Exists(_)) => to.open_dir(&name)?,
                    other => other?,
                };
                bring(&from.open_dir(&name)?, &into)?;
                into.set_own_properties(properties)?;
                from.rmdir(&name)?;
                continue;
            }
            Kind::Symlink => {
                let (_, target) = from.read_link(&name)?;
                or_there(to.symlink(&name, &target))?;
            }
            Kind::File => {
                // The copy gets its name only when it is complete. So a file of that name is taken for the copy that an
                // interrupted call has made, without a comparison.
                let part = Name::made("t.brought".into());
                or_absent(to.unlink(&part))?;
                copy(from, &name, to, &part)?;
                to.set_properties_ours(&part, properties)?;
                or_there(to.rename_no_replace(&part, to, &name))?;
                or_absent(to.unlink(&part))?;
            }
            // Pipes and sockets have no content to keep.
            Kind::Special => {}
        }
        // The original goes only when its copy would survive a power outage.
        to.sync()?;
        from.unlink(&name)?;
    }
    Ok(has_any)
}

fn copy(from: &Dir, name: &Name, to: &Dir, part: &Name) -> Result<(), FolderError> {
    let source = from.open_read(name)?;
    let target = to.create_new(part)?;
    let failed = |error: std::io::Error| {
        let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
        FolderError::from_errno(to.path().join(name), errno)
    };
    let mut buffer = vec![0; PIECE_BYTES];
    let mut offset = 0;
    loop {
        let length = source.read_at(&mut buffer, offset).map_err(failed)?;
        let Some(read) = buffer.get(..length).filter(|read| !read.is_empty()) else { break };
        target.write_all_at(read, offset).map_err(failed)?;
        offset += u64::try_from(length).unwrap_or_default();
    }
    target.sync_all().map_err(failed)
}

/// Treats an existing file as success.
fn or_there(done: Result<(), FolderError>) -> Result<(), FolderError> {
    done.or_else(|error| if matches!(error, FolderError::Exists(_)) { Ok(()) } else { Err(error) })
}

/// Treats a missing file as success.
fn or_absent(done: Result<(), FolderError>) -> Result<(), FolderError> {
    done.or_else(|error| if matches!(error, FolderError::Absent(_)) { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pickbox_types::content_id::ContentId;

    use super::*;
    use crate::contents::history::{HistoryObject, HistoryStore, Stored};

    #[test]
    fn the_history_follows_the_work_directory_and_its_loss_is_noticed() {
        let [place, home] = ["/dev/shm", "/tmp"].map(|top| tempfile::tempdir_in(top).unwrap());
        let [folder, near] = ["folder", "work"].map(|name| place.path().join(name));
        let far = tempfile::tempdir_in("/tmp").unwrap();
        let open = |work: Option<&Path>| {
            let [folder, work] = [Some(folder.as_path()), work].map(|path| {
                fs::create_dir_all(path?).unwrap();
                Some((Folder::open(path?).unwrap(), path?))
            });
            let [folder, work] = [&folder, &work].map(|it| it.as_ref().map(|it| (&it.0, it.1)));
            let state = StateDir::open(home.path().to_owned()).unwrap();
            let state = state.beside(folder.unwrap(), work).unwrap();
            (state.path_of(HISTORY), state.has_new_history())
        };
        let [own, in_work] = [folder.join(OWN), near.clone()].map(|top| top.join(HISTORY));
        assert_eq!(open(Some(far.path())), (own.clone(), true), "it is on another mount");
        fs::write(own.join("old"), "old").unwrap();
        assert_eq!(open(Some(&near)), (in_work.clone(), false));
        assert!(in_work.join("old").exists() && !own.join("old").exists());
        assert!(!open(Some(&near)).1);
        fs::remove_dir_all(&near).unwrap();
        assert_eq!(open(Some(&near)), (in_work, true));
    }

    /// Source: `pickbox setup /etc/letsencrypt` must not keep former private keys below /etc.
    #[test]
    fn the_history_of_a_folder_below_etc_is_in_the_state_directory() {
        let [place, home] = ["/dev/shm", "/tmp"].map(|top| tempfile::tempdir_in(top).unwrap());
        let folder = Folder::open(place.path()).unwrap();
        let open = |path: &str| {
            let state = StateDir::open(home.path().to_owned()).unwrap();
            let state = state.beside((&folder, Path::new(path)), None).unwrap();
            (state.history().unwrap(), state)
        };
        let own = place.path().join(OWN);
        let keep = |(history, state): &(HistoryStore, StateDir), data: &[u8]| {
            fs::write(own.join("staging/f"), data).unwrap();
            let (staging, name) = (state.child("staging").unwrap(), Name::new("f").unwrap());
            history.keep(&staging, &name, ContentId::of(data)).unwrap()
        };
        let files = |name: &str| fs::read_dir(own.join(name)).unwrap().count();
        keep(&open("/srv/keys"), b"former");
        assert_eq!(files(HISTORY), 1);

        let (opened, large) = (open("/etc/keys"), vec![7; 2 * PIECE_BYTES + 1]);
        assert_eq!([keep(&opened, &large), keep(&opened, &large)], [Stored::New, Stored::Known]);
        assert_eq!([files(HISTORY), files("staging")], [0, 0]);
        for data in [b"former".as_slice(), &large] {
            let object = opened.0.open_verified(ContentId::of(data)).unwrap();
            assert!(matches!(object, HistoryObject::Intact(_)), "{object:?}");
        }
        assert_eq!(opened.0.held().objects, 2);
    }
}
