//! The state directory, with the staging, quarantine and history directories.
//!
//! Files enter and leave the folder by rename(2), which works only within one file system. The folder may be a mount
//! point, a subvolume, or have its own quota, so that the state directory is on another file system. Then these three
//! directories are in the folder itself, in [`OWN`], which is not replicated. So are the files of `--discard-local`.
//!
//! The history of a folder below `/etc` stays in the state directory, and old versions are copied there. It holds
//! private keys for weeks, and `/etc` is commonly put under version control or handed around whole.

use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::contents::PIECE_BYTES;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::lost::INDEX;
use crate::folder::{Dir, Folder, FolderError, Kind, Properties};
use crate::ignored::OWN;
use crate::index::Index;
use crate::name::{Name, RelPath};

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
    /// Where [`NEAR`] lies, if not here.
    near: Option<(Dir, PathBuf)>,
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
    names.filter(|name| name.as_ref().map_or(true, is_meant)).collect()
}

impl StateDir {
    /// Opens the state directory and creates its missing directories.
    ///
    /// # Errors
    /// When it cannot be opened or written to.
    pub fn open(path: PathBuf) -> Result<Self, FolderError> {
        let root = Folder::open(&path)?;
        Self { root, path, near: None }.whole()
    }

    fn whole(self) -> Result<Self, FolderError> {
        for name in NEAR {
            self.child(name)?;
        }
        Ok(self)
    }

    /// A state directory on a simulated volume.
    ///
    /// # Errors
    /// As [`Self::open`].
    #[cfg(any(test, feature = "simulated"))]
    pub fn simulated(root: Folder) -> Result<Self, FolderError> {
        Self { root, path: PathBuf::new(), near: None }.whole()
    }

    /// Prepares it for the folder at `path`: the directories that must be on the folder's file system are moved there.
    ///
    /// # Errors
    /// When no file can be renamed into the folder.
    pub fn beside(mut self, folder: &Folder, path: &Path) -> Result<Self, FolderError> {
        if reaches(&self.child("staging")?, folder.root())? {
            // A former run may have kept these directories in the folder.
            if let Ok(own) = folder.root().open_dir(&Name::made(OWN.into())) {
                for name in NEAR {
                    bring(&made(&own, name)?, &self.child(name)?)?;
                }
            }
            return Ok(self);
        }
        let own = made(folder.root(), OWN)?;
        for name in NEAR {
            if is_near(name, path) {
                bring(&self.child(name)?, &made(&own, name)?)?;
            } else if let Ok(former) = own.open_dir(&Name::made(name.into())) {
                bring(&former, &self.child(name)?)?;
            }
        }
        log::info!("event=state_beside path=\"{}\"", path.join(OWN).display());
        self.near = Some((own, path.join(OWN)));
        Ok(self)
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

    /// The path of one of its directories.
    #[must_use]
    pub fn path_of(&self, name: &str) -> PathBuf {
        match &self.near {
            Some((_, near)) if is_near(name, near) => near.join(name),
            _ => self.path.join(name),
        }
    }

    /// Its part in the folder, if it has one.
    pub(in crate::engine) fn in_folder(&self) -> Option<&Dir> {
        self.near.as_ref().map(|(near, _)| near)
    }

    /// Whether it is on one file system with the folder.
    pub(in crate::engine) fn shares_file_system(&self) -> bool {
        self.near.is_none()
    }

    /// Whether neither of this and the folder contains the other, whatever their paths are: the store's files must not
    /// be replicated as user files.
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
    pub(in crate::engine) fn index(&self) -> Result<Index, Fatal> {
        #[cfg(any(test, feature = "simulated"))]
        if self.root.simulated().is_some() {
            let name = Name::new(INDEX).map_err(|_| FolderError::Absent(RelPath::root()))?;
            return Ok(Index::in_file(self.root.root().open_simulated(&name)?)?);
        }
        let path = self.path.join(INDEX);
        let name = Name::new(INDEX).map_err(|_| FolderError::Absent(RelPath::root()))?;
        if let Ok(stat) = self.root.root().stat(&name) {
            Index::shrink(&path, stat.size)?;
        }
        Ok(Index::open(&path)?)
    }
}

/// Whether this directory of the state is kept in a folder at `place` that rename(2) cannot reach.
fn is_near(name: &str, place: &Path) -> bool {
    match name {
        HISTORY => !place.starts_with("/etc"),
        _ => name == DISCARDED || NEAR.contains(&name),
    }
}

/// Whether files can be renamed and exchanged between two directories.
fn reaches(staging: &Dir, folder: &Dir) -> Result<bool, FolderError> {
    let (here, there) = (Name::made(PROBE.into()), Name::made(format!("{OWN}.probe")));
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
        Err(error) if error.errno() == Errno::XDEV => Ok(false),
        // Other errors are reported when the directory is used.
        _ => Ok(true),
    }
}

fn made(parent: &Dir, name: &str) -> Result<Dir, FolderError> {
    let name = Name::new(name).map_err(|_| FolderError::Absent(RelPath::root()))?;
    match parent.mkdir(&name, 0o700) {
        Err(FolderError::Exists(_)) => parent.open_dir(&name),
        other => other,
    }
}

/// Moves all files of a directory to another file system. After a crash, another call continues.
fn bring(from: &Dir, to: &Dir) -> Result<(), FolderError> {
    for entry in from.list()? {
        let name = entry?.name;
        let stat = from.stat(&name)?;
        let (mode, mtime, owner) = (stat.masked_mode(), stat.mtime, Some(stat.ids()));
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
                let part = Name::made("t.brought".into());
                or_absent(to.unlink(&part))?;
                copy((from, &name), (to, &part))?;
                to.set_properties_ours(&part, properties)?;
                or_there(to.rename_no_replace(&part, to, &name))?;
                or_absent(to.unlink(&part))?;
            }
            // Pipes and sockets have no content to keep.
            Kind::Special => {}
        }
        to.sync()?;
        from.unlink(&name)?;
    }
    Ok(())
}

fn copy((from, name): (&Dir, &Name), (to, part): (&Dir, &Name)) -> Result<(), FolderError> {
    let (source, target) = (from.open_read(name)?, to.create_new(part)?);
    let failed = |error: std::io::Error| {
        let errno = Errno::from_io_error(&error).unwrap_or(Errno::IO);
        FolderError::from_errno(to.path().join(name), errno)
    };
    let (mut buffer, mut offset) = (vec![0; PIECE_BYTES], 0);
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

    use super::*;
    use crate::content_id::ContentId;
    use crate::contents::history::{HistoryObject, HistoryStore, Stored};

    /// Source: `pickbox setup /etc/letsencrypt` must not keep former private keys below /etc.
    #[test]
    fn the_history_of_a_folder_below_etc_is_in_the_state_directory() {
        let [place, home] = ["/dev/shm", "/tmp"].map(|top| tempfile::tempdir_in(top).unwrap());
        let folder = Folder::open(place.path()).unwrap();
        let open = |path: &str| {
            let state = StateDir::open(home.path().to_owned()).unwrap();
            let state = state.beside(&folder, Path::new(path)).unwrap();
            (HistoryStore::open(state.child(HISTORY).unwrap()).unwrap(), state)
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
