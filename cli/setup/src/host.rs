//! The changes that a setup makes to the files of a host, and how each is taken back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory, Inode, PRIVATE_FILE, PUBLIC_DIRECTORY, Replacement};
use pickbox_mirror::is_of_mirror;
use pickbox_raft_core::ids::ClusterId;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// How many files are checked for their owners. The rest is assumed to have the same ones.
const LOOKS_MAX: usize = 1_000_000;
/// Entries that do not count as files of the folder: of a file system at its root, and of a former
/// node.
const NOBODYS: [&str; 2] = ["lost+found", ".pickbox-state"];

/// The file that the state directory of a member has.
pub(super) const IDENTITY: &str = "identity";

/// A host, with changes that can be taken back.
pub(super) struct Host<'a>(pickbox_base::Host<'a>);

/// A user of the host, with the group of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Account {
    fn take(self, inode: &Inode) -> io::Result<()> {
        inode.set_owner(self.uid, Some(self.gid))
    }
}

/// Root.
pub(super) const ROOT: Account = Account { uid: 0, gid: 0 };

/// The directory to replicate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Folder {
    pub(super) is_there: bool,
    pub(super) is_empty: bool,
    /// The owners of the directory and of everything in it.
    pub(super) owners: BTreeSet<u32>,
    /// The cluster whose node used it last.
    pub(super) cluster: Option<ClusterId>,
}

/// The state of something before it was changed.
#[derive(Debug)]
pub(super) enum Former {
    /// The file did not exist.
    NoFile(PathBuf),
    /// The file had this content and mode.
    File(PathBuf, Vec<u8>, u32),
    /// There was no state. Anything that a daemon wrote there counts only once the node is a
    /// member or a mirror.
    NoState(PathBuf),
    /// The directory was empty, and has a copy of a state now.
    Copy(Directory),
    /// The directory did not exist.
    NoDirectory(PathBuf),
    /// The directory had another owner.
    Owner(Directory, Account),
    /// The inodes with these numbers, in the directory, had other owners.
    Owners(Directory, BTreeMap<(u64, u64), Account>),
    /// It was somewhere else.
    Place { now: PathBuf, before: PathBuf },
}

impl Host<'static> {
    /// The host on which this program runs.
    pub(super) fn real() -> Self {
        Self(pickbox_base::Host::real())
    }
}

#[cfg(test)]
impl<'a> Host<'a> {
    pub(super) fn in_directory(root: &Path, programs: &'a pickbox_base::Programs<'a>) -> Self {
        Self(pickbox_base::Host::in_directory(root, programs))
    }
}

impl<'a> Deref for Host<'a> {
    type Target = pickbox_base::Host<'a>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Host<'_> {
    /// The highest directory at or above a path that is on the same mount, or that the path would be on.
    pub(super) fn mount_of(&self, path: &Path) -> PathBuf {
        let mount = |path: &Path| {
            let found = statx(CWD, self.at(path), AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
            // Each subvolume of btrfs is a device of its own.
            Some((found.stx_mnt_id, found.stx_dev_major, found.stx_dev_minor))
        };
        let own = path.ancestors().find_map(mount);
        let same = path.ancestors().take_while(|it| mount(it).is_none_or(|it| Some(it) == own));
        same.last().unwrap_or(path).to_owned()
    }

    /// Renames something, unless that would replace anything or cross a mount.
    pub(super) fn rename(&self, from: &Path, to: &Path) -> Option<Former> {
        self.move_to_free(from, to).ok()?;
        Some(Former::Place { now: to.to_owned(), before: from.to_owned() })
    }

    fn move_to_free(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (self.at(from), self.at(to));
        let ((source, name), (target, new_name)) =
            (Directory::around(&from)?, Directory::around(&to)?);
        source.rename_to_free(name, &target, new_name)
    }

    /// Opens a directory.
    pub(super) fn open(&self, path: &Path) -> io::Result<Directory> {
        Directory::open(&self.at(path))
    }

    /// Gives a directory with all in it to root. `changes` gets what was done, also after an error.
    pub(super) fn give_to_root(&self, path: &Path, changes: &mut Vec<Former>) -> io::Result<()> {
        let (directory, mut owners) = (self.open(path)?, BTreeMap::new());
        let given = directory.visit_all(&mut |inode| {
            let found = inode.metadata()?;
            let former = Account { uid: found.uid(), gid: found.gid() };
            owners.entry((found.dev(), found.ino())).or_insert(former);
            ROOT.take(inode)
        });
        changes.push(Former::Owners(directory, owners));
        given
    }

    /// Looks at a folder, and whose the files in it are.
    pub(super) fn folder(&self, path: &Path) -> Result<Folder, CliError> {
        let place = self.at(path);
        let doing = || CliError::local(format!("Cannot read {}", path.display()));
        let found = match fs::metadata(&place) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Folder::default()),
            other => other.map_err(doing())?,
        };
        if !found.is_dir() {
            return Err(CliError::Usage(format!("{} is not a directory.", path.display())));
        }
        let mut owners = BTreeSet::from([found.uid()]);
        let is_empty = owners_below(&place, &mut owners).map_err(doing())? == 0;
        Ok(Folder { is_there: true, is_empty, owners, cluster: None })
    }

    /// Makes a directory unless it exists, and those around it for all to enter.
    pub(super) fn make(
        &self,
        path: &Path,
        (owner, mode): (Account, u32),
    ) -> io::Result<Vec<Former>> {
        let missing: Vec<&Path> = path.ancestors().take_while(|one| !self.has(one)).collect();
        let (mut new, mut at) =
            (Vec::new(), self.open(path.ancestors().nth(missing.len()).unwrap_or(path))?);
        for one in missing.into_iter().rev() {
            let mode = if one == path { mode } else { PUBLIC_DIRECTORY };
            let (directory, is_new) = at.make(one.file_name().unwrap_or_default(), mode)?;
            new.extend(is_new.then(|| Former::NoDirectory(one.to_owned())));
            if is_new && one == path && owner != ROOT {
                owner.take(&directory)?;
            }
            at = directory;
        }
        Ok(new)
    }

    /// Gives an empty directory to somebody.
    pub(super) fn give(&self, path: &Path, to: Account) -> io::Result<Former> {
        let directory = self.open(path)?;
        // It was empty when the plan was made, but another directory may have got its name since.
        if directory.names()?.iter().any(|name| NOBODYS.iter().all(|it| name != it)) {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        let found = directory.metadata()?;
        let former = Account { uid: found.uid(), gid: found.gid() };
        if former != to {
            to.take(&directory)?;
        }
        Ok(Former::Owner(directory, former))
    }

    /// Writes a file in one step: whoever reads it meanwhile finds the old one or the new one.
    pub(super) fn write(
        &self,
        path: &Path,
        text: &[u8],
        (owner, mode): (Account, u32),
    ) -> io::Result<Former> {
        let place = self.at(path);
        // A restored file is root's, so it must not get a set-ID bit that another user has chosen.
        let read = |it: Inode| {
            Ok(Former::File(path.to_owned(), it.read()?, it.metadata()?.mode() & 0o777))
        };
        let former =
            Inode::open(&place).and_then(read).unwrap_or_else(|_| Former::NoFile(path.to_owned()));
        let new = Replacement::begin(&place, PRIVATE_FILE)?;
        new.set_mode(mode)?;
        if owner != ROOT {
            new.set_owner(owner.uid, owner.gid)?;
        }
        new.finish(text).map(|()| former)
    }

    /// Removes a file; tells whether it was there.
    pub(super) fn remove(&self, path: &Path) -> bool {
        files::remove_file(&self.at(path)).is_ok()
    }

    /// Makes one thing as it was. A directory in which there is something by now stays.
    pub(super) fn restore(&self, former: &Former) {
        let done = match former {
            Former::NoFile(path) => files::remove_file(&self.at(path)),
            Former::File(path, bytes, mode) => self.write(path, bytes, (ROOT, *mode)).map(drop),
            Former::NoState(path)
                if self.has(&path.join(IDENTITY)) || is_of_mirror(&self.at(path)) =>
            {
                Ok(())
            }
            // The directory itself is removed as it was made.
            Former::NoState(path) => self.open(path).and_then(|it| empty(&it)),
            Former::Copy(directory) => empty(directory),
            Former::NoDirectory(path) => files::remove_directory(&self.at(path)),
            Former::Owner(directory, owner) => owner.take(directory),
            Former::Owners(directory, owners) => directory.visit_all(&mut |inode| {
                let found = inode.metadata()?;
                owners.get(&(found.dev(), found.ino())).map_or(Ok(()), |it| it.take(inode))
            }),
            Former::Place { now, before } => self.move_to_free(now, before),
        };
        // It may be gone, or in use: then there is nothing to make as it was.
        let _ = done;
    }
}

fn empty(directory: &Directory) -> io::Result<()> {
    directory.names()?.iter().try_for_each(|name| directory.remove_tree(name))
}

/// Adds the owners of all that is in a directory; counts it.
fn owners_below(top: &Path, owners: &mut BTreeSet<u32>) -> io::Result<usize> {
    let (mut count, mut waiting) = (0, vec![top.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            if directory == top && NOBODYS.iter().any(|name| entry.file_name() == *name) {
                continue;
            }
            // It may be gone by now.
            let Ok(found) = entry.metadata() else { continue };
            owners.insert(found.uid());
            count += 1;
            if count >= LOOKS_MAX {
                return Ok(count);
            }
            if found.is_dir() {
                waiting.push(entry.path());
            }
        }
    }
    Ok(count)
}
