//! The private directories on the file system of a kept directory: one for entries that wait to be renamed
//! into place, and one for the local changes that were moved aside.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use pickbox_fs::{Dir, Folder, FolderError, Properties};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::owner::Ids;
use pickbox_types::stat::{Kind, Stat};
use rustix::io::Errno;

use crate::spares::SPARES;

/// Where these directories are if the state directory is on another mount.
pub const INSIDE: &str = ".pickbox-mirror";
const STAGING: &str = "staging";
/// The owner may list and enter a directory.
pub(crate) const OWNER_READS: u16 = 0o500;
/// The owner may also change it.
pub(crate) const OWNER_WRITES: u16 = 0o700;
/// Most sets of local changes that are kept. The oldest go first, and the newest always stays.
const SETS_MAX: usize = 1000;
/// Most bytes in them.
const ASIDE_BYTES_MAX: u64 = 1 << 30;
/// What an entry counts at least, so that empty files are bounded too.
const ENTRY_BYTES: u64 = 4096;
/// Levels of directories that are measured or deleted. Each takes a file descriptor.
const LEVELS_MAX: usize = 512;

/// Why an entry is moved aside, which decides how long it is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shelf {
    /// It was in the directory before the mirror. It is never deleted.
    Original,
    /// The cluster has lost it in a forced recovery. It is never deleted.
    Recovered,
    /// It is a local change.
    Changed,
    /// It has left the tree because it is ignored. It is never deleted.
    Ignored,
}

impl Shelf {
    fn name(self) -> &'static str {
        match self {
            Self::Original => "original",
            Self::Recovered => "recovered",
            Self::Changed => "aside",
            Self::Ignored => "ignored",
        }
    }
}

/// The directories, open for one pass: `rm -rf` may remove them at any time.
#[derive(Debug)]
pub(crate) struct WorkArea {
    top: Dir,
    shown: PathBuf,
    pub(crate) staging: Dir,
    user: HostUser,
    shelf: Shelf,
    /// The directory for what this pass moves aside.
    set: Option<(Name, Dir)>,
}

impl WorkArea {
    pub(crate) fn open(
        (folder, folder_path): (&Folder, &Path),
        (state, state_path): (&Folder, &Path),
        (user, shelf): (HostUser, Shelf),
    ) -> Result<Self, FolderError> {
        let (top, shown) = if is_apart(folder, state) {
            (user.private(folder.root(), &Name::made(INSIDE.to_owned()))?, folder_path.join(INSIDE))
        } else {
            (state.root().reopen()?, state_path.to_owned())
        };
        let staging = user.private(&top, &Name::made(STAGING.to_owned()))?;
        Ok(Self { top, shown, staging, user, shelf, set: None })
    }

    /// Moves the entry that is or was at `path` to the same path in this pass's set.
    pub(crate) fn move_aside(
        &mut self,
        from: &Dir,
        name: &Name,
        path: &RelPath,
    ) -> Result<(), FolderError> {
        let Some((_, last)) = path.split() else { return Ok(()) };
        // Moving a directory changes its entry `..`.
        self.user.grant(from, name, from.stat(name)?, OWNER_WRITES)?;
        self.shelve(path, |into| from.rename_no_replace(name, into, &last))
    }

    /// Calls `put` with the directory of this pass's set in which the last name of `path` belongs, and is free.
    pub(crate) fn shelve<E: From<FolderError>>(
        &mut self,
        path: &RelPath,
        put: impl FnOnce(&Dir) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some((parent, last)) = path.split() else { return Ok(()) };
        let (mut set, mut into) = self.directory_for(&parent)?;
        if into.stat(&last).is_ok() {
            self.set = None;
            (set, into) = self.directory_for(&parent)?;
        }
        put(&into)?;
        let shelf_path = self.shown.join(self.shelf.name());
        log::warn!(
            "event=moved_aside path=\"{path}\" to=\"{}/{set}/{path}\"",
            shelf_path.display()
        );
        Ok(())
    }

    fn directory_for(&mut self, parent: &RelPath) -> Result<(Name, Dir), FolderError> {
        let (name, set) = if let Some(set) = self.set.take() {
            set
        } else {
            let now =
                jiff::Timestamp::default().saturating_add(self.top.wall()).unwrap_or_default();
            let name = Name::made(now.strftime("%Y%m%dT%H%M%S%.6fZ").to_string());
            let set = self.user.private(&self.shelf_directory()?, &name)?;
            (name, set)
        };
        let into =
            parent.names().try_fold(set.reopen()?, |dir, name| self.user.private(&dir, &name))?;
        self.set = Some((name.clone(), set));
        Ok((name, into))
    }

    fn shelf_directory(&self) -> Result<Dir, FolderError> {
        self.user.private(&self.top, &Name::made(self.shelf.name().to_owned()))
    }

    /// The directory of the spares.
    pub(crate) fn spares(&self) -> Option<Dir> {
        self.user.private(&self.top, &Name::made(SPARES.to_owned())).ok()
    }

    pub(crate) fn empty_staging(&self) -> Result<(), FolderError> {
        names(&self.staging)?.iter().try_for_each(|name| self.user.remove_tree(&self.staging, name))
    }

    /// Deletes what this pass has put on the shelf.
    pub(crate) fn drop_set(&self) -> Result<(), FolderError> {
        self.set
            .as_ref()
            .map_or(Ok(()), |(name, _)| self.user.remove_tree(&self.shelf_directory()?, name))
    }

    /// Deletes all local changes.
    pub(crate) fn drop_changes(&self) -> Result<(), FolderError> {
        let name = Name::made(self.shelf.name().to_owned());
        if self.set.is_some() { self.user.remove_tree(&self.top, &name) } else { Ok(()) }
    }

    /// Deletes the oldest local changes if this pass has added some. `sizes` remembers the sets' sizes.
    pub(crate) fn prune(&self, sizes: &mut BTreeMap<Name, u64>) -> Result<(), FolderError> {
        let Some((newest, _)) = self.set.as_ref().filter(|_| self.shelf == Shelf::Changed) else {
            return Ok(());
        };
        let (shelf_dir, known) = (self.shelf_directory()?, std::mem::take(sizes));
        for name in names(&shelf_dir)? {
            let bytes =
                known.get(&name).copied().unwrap_or_else(|| measure(&shelf_dir, &name, LEVELS_MAX));
            sizes.insert(name, bytes);
        }
        let mut bytes = sizes.values().copied().fold(0, u64::saturating_add);
        while (sizes.len() > SETS_MAX || bytes > ASIDE_BYTES_MAX)
            && let Some(oldest) = sizes.keys().find(|name| *name != newest).cloned()
        {
            bytes = bytes.saturating_sub(sizes.remove(&oldest).unwrap_or(0));
            self.user.remove_tree(&shelf_dir, &oldest)?;
            log::info!("event=aside_deleted set={oldest}");
        }
        Ok(())
    }
}

/// Whether entries cannot be renamed from the state directory into the kept one.
pub(crate) fn is_apart(folder: &Folder, state: &Folder) -> bool {
    // rename(2) compares the mounts before it looks for the name.
    let absent = Name::made("never-created".to_owned());
    let probe = state.root().rename_no_replace(&absent, folder.root(), &absent);
    state.identity().dev != folder.identity().dev
        || probe.is_err_and(|error| error.errno() == Errno::XDEV)
}

pub(crate) fn names(dir: &Dir) -> Result<Vec<Name>, FolderError> {
    dir.list()?.map(|entry| entry.map(|entry| entry.name)).collect()
}

fn measure(dir: &Dir, name: &Name, levels: usize) -> u64 {
    let own = dir.allocated_bytes(name).unwrap_or(0).max(ENTRY_BYTES);
    let Some((inner, levels)) = dir.open_dir(name).ok().zip(levels.checked_sub(1)) else {
        return own;
    };
    let entries = names(&inner).unwrap_or_default();
    entries.iter().map(|name| measure(&inner, name, levels)).fold(own, u64::saturating_add)
}

/// The user and group of the process that writes.
#[derive(Clone, Copy, Debug)]
pub struct HostUser(pub Ids);

impl HostUser {
    /// Those of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let (uid, gid) = (rustix::process::geteuid(), rustix::process::getegid());
        Self(Ids { uid: uid.as_raw(), gid: gid.as_raw() })
    }

    /// Whether it needs no permissions, and may give files away.
    #[must_use]
    pub fn is_root(self) -> bool {
        self.0.uid == 0
    }

    /// Opens a directory that only this user may enter, and creates it if necessary.
    ///
    /// # Errors
    /// If that fails, or the directory belongs to another user.
    pub fn private(self, dir: &Dir, name: &Name) -> Result<Dir, FolderError> {
        let opened = match dir.open_dir(name) {
            Err(FolderError::Absent(_)) => return dir.mkdir(name, OWNER_WRITES),
            opened => opened?,
        };
        if opened.stat_self()?.uid != self.0.uid {
            return Err(FolderError::from_errno(opened.path().clone(), Errno::ACCESS));
        }
        Ok(opened)
    }

    /// Adds permissions for the owner to a directory, unless this user needs none.
    pub(crate) fn grant(
        self,
        dir: &Dir,
        name: &Name,
        stat: Stat,
        bits: u16,
    ) -> Result<Stat, FolderError> {
        if stat.kind != Kind::Directory || stat.mode & bits == bits || self.is_root() {
            return Ok(stat);
        }
        dir.set_properties(name, &stat, Properties { mode: stat.mode | bits, ..Properties::OURS })
    }

    /// Adds permissions for the owner to an open directory of this user.
    pub(crate) fn grant_own(self, dir: &Dir, bits: u16) -> Result<(), FolderError> {
        if self.is_root() {
            return Ok(());
        }
        let stat = dir.stat_self()?;
        if stat.uid == self.0.uid && stat.mode & bits != bits {
            dir.set_own_mode(stat.mode | bits)?;
        }
        Ok(())
    }

    /// Deletes an entry with everything in it. No symlink is followed.
    ///
    /// # Errors
    /// If a part of it cannot be deleted.
    pub fn remove_tree(self, dir: &Dir, name: &Name) -> Result<(), FolderError> {
        self.remove_levels(dir, name, LEVELS_MAX)
    }

    fn remove_levels(self, dir: &Dir, name: &Name, levels: usize) -> Result<(), FolderError> {
        if self.grant(dir, name, dir.stat(name)?, OWNER_WRITES)?.kind != Kind::Directory {
            return dir.unlink(name);
        }
        if let Some(levels) = levels.checked_sub(1) {
            let inner = dir.open_dir(name)?;
            names(&inner)?.iter().try_for_each(|name| self.remove_levels(&inner, name, levels))?;
        }
        dir.rmdir(name)
    }
}
