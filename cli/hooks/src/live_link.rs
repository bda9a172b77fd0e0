//! The link of `--copy-to`, and the copies that it points to.
//!
//! The copies for `DIR/live` are `DIR/.live.trees/INDEX`. A copy is complete and on disk before one `rename` makes the
//! link point to it, so a service finds a whole tree at any moment and after any crash.
//!
//! A copy that is needed no more becomes the spare one, which the next run brings up to date. No two copies share a file.
//! `state/NAME` says what was written into each.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::{self, Directory, PRIVATE_DIRECTORY, PUBLIC_DIRECTORY};
use pickbox_checkout::HostUser;
use pickbox_fs::{Folder, FolderError};
use pickbox_support::terminal::shell_path;
use pickbox_types::name::Name;
use rustix::process::geteuid;

/// The name of the next link, among the copies.
const NEXT_LINK: &str = "next";
/// The name of the spare copy.
const SPARE: &str = "spare";
/// The private directory with the state of each copy.
const STATE: &str = "state";

/// One copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TreeName(pub(super) String);

impl TreeName {
    /// The index whose tree it has. A second copy of index 12 is called `12.1`.
    pub(super) fn index(&self) -> Option<u64> {
        self.0.split('.').next()?.parse().ok()
    }
}

/// A link and its copies.
#[derive(Debug)]
pub struct LiveLink {
    link: PathBuf,
    /// The two directories are held open, since other users may be able to rename those above them.
    parent: Directory,
    trees: Directory,
    /// The locked directory of the copies.
    lock: File,
}

impl LiveLink {
    /// Refuses a place that holds something else than a link or an empty directory.
    ///
    /// # Errors
    /// If the place is taken, cannot be examined, or is behind a symlink that root does not follow.
    pub fn check_place(link: &Path) -> Result<(), CliError> {
        files::resolve(link.parent().unwrap_or(link))
            .map_err(CliError::local(format!("Cannot use {}", shell_path(link))))?;
        let is_free = match fs::symlink_metadata(link) {
            Err(error) => error.kind() == ErrorKind::NotFound,
            Ok(found) if found.is_dir() => {
                fs::read_dir(link).is_ok_and(|mut it| it.next().is_none())
            }
            Ok(found) => found.is_symlink(),
        };
        if is_free {
            return Ok(());
        }
        Err(CliError::Usage(format!(
            "--copy-to makes {0} a symlink, but something else is there. Choose another path, or move it away first: \
             mv {0} {0}.old",
            shell_path(link)
        )))
    }

    /// Opens the directory of the copies, which is created if it is missing. Waits while another process uses it.
    pub(super) fn open(link: &Path) -> Result<Self, CliError> {
        let trees = trees_of(link);
        let open = || -> io::Result<Self> {
            let parent = link.parent().ok_or(ErrorKind::InvalidInput)?;
            let parent = Directory::create_all(parent, PUBLIC_DIRECTORY)?;
            let (trees, _) =
                parent.make(trees.file_name().unwrap_or_default(), PUBLIC_DIRECTORY)?;
            let found = trees.metadata()?;
            if found.uid() != geteuid().as_raw() || found.mode() & 0o022 != 0 {
                return Err(io::Error::other("other users can write to it"));
            }
            let lock = trees.file()?;
            lock.lock()?;
            Ok(Self { link: link.to_owned(), parent, trees, lock })
        };
        open().map_err(CliError::local(format!("Cannot keep copies in {}", shell_path(&trees))))
    }

    /// The copy that the link points to, if it exists.
    pub(super) fn active(&self) -> Option<TreeName> {
        tree_of(&self.link, &self.parent.target_of(self.name())?).filter(|tree| self.has(tree))
    }

    pub(super) fn has(&self, tree: &TreeName) -> bool {
        self.trees.inode(&tree.0).is_ok()
    }

    pub(super) fn has_spare(&self) -> bool {
        self.trees.inode(SPARE).is_ok()
    }

    /// Opens the spare copy and its state directory, each with its path. Both are created if they are missing.
    pub(super) fn open_spare(&self) -> Result<[(Folder, PathBuf); 2], CliError> {
        let open = |above: &Directory| above.make(SPARE, PRIVATE_DIRECTORY)?.0.folder();
        let top = trees_of(&self.link);
        let both = || {
            let (states, _) = self.trees.make(STATE, PRIVATE_DIRECTORY)?;
            Ok([
                (open(&self.trees)?, top.join(SPARE)),
                (open(&states)?, top.join(STATE).join(SPARE)),
            ])
        };
        both().map_err(self.cannot("create a copy for"))
    }

    /// Gives the top of the spare copy to a user and a group, if this is root.
    pub(super) fn give_spare_to(&self, uid: u32, gid: u32) -> Result<(), CliError> {
        let given = geteuid().is_root().then(|| self.trees.child(SPARE)?.set_owner(uid, Some(gid)));
        given.unwrap_or(Ok(())).map_err(self.cannot("create a copy for"))
    }

    pub(super) fn drop_spare(&self) -> Result<(), CliError> {
        self.remove(SPARE).map_err(self.cannot("remove old copies of"))
    }

    /// Makes the spare copy the one of an index.
    pub(super) fn take_spare(&self, index: u64) -> Result<TreeName, CliError> {
        let numbered = (1..=u16::MAX).map(|number| format!("{index}.{number}"));
        let mut names = std::iter::once(index.to_string()).chain(numbered).map(TreeName);
        let tree =
            names.find(|tree| !self.has(tree)).unwrap_or_else(|| TreeName(index.to_string()));
        self.rename(SPARE, &tree.0).map_err(self.cannot("create a copy for"))?;
        Ok(tree)
    }

    /// Renames a copy with its state. If a crash separates them, the next run compares the whole copy again.
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.remove(to)?;
        self.trees.rename(from, &self.trees, to)?;
        match self.trees.child(STATE).and_then(|states| states.rename(from, &states, to)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        }
    }

    /// Removes a copy with its state.
    fn remove(&self, tree: &str) -> io::Result<()> {
        let name = Name::new(tree.as_bytes()).map_err(|_| ErrorKind::InvalidInput)?;
        for above in [self.trees.child(STATE).and_then(|it| it.folder()), self.trees.folder()] {
            let above = match above {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                other => other?,
            };
            match HostUser::of_process().remove_tree(above.root(), &name) {
                Err(FolderError::Absent(_)) => {}
                removed => removed.map_err(|error| error.errno())?,
            }
        }
        Ok(())
    }

    /// The path of a copy, or of the single file in it.
    pub(super) fn path_of(&self, tree: &TreeName) -> PathBuf {
        trees_of(&self.link).join(&tree.0)
    }

    /// Points the link to a copy, or to the single file in it that has this name.
    pub(super) fn activate(&self, tree: &TreeName, file: Option<&OsStr>) -> Result<(), CliError> {
        Self::check_place(&self.link)?;
        let switch = || -> io::Result<()> {
            rustix::fs::syncfs(&self.lock)?;
            let mut target = PathBuf::from(trees_of(&self.link).file_name().unwrap_or_default());
            target.extend([OsStr::new(&tree.0)].into_iter().chain(file));
            // A crash may have left the first, and the user may have prepared the second as an empty directory.
            let _ = self.trees.remove_file(NEXT_LINK);
            let _ = self.parent.remove_directory(self.name());
            self.trees.link(NEXT_LINK, &target)?;
            self.trees.rename(NEXT_LINK, &self.parent, self.name())?;
            self.parent.sync()
        };
        switch().map_err(self.cannot("switch the link"))
    }

    /// The name of the single file that the link points to, if it does not point to a directory.
    pub(super) fn active_file(&self) -> Option<OsString> {
        Some(self.parent.target_of(self.name())?.iter().nth(2)?.to_owned())
    }

    /// Removes all copies but the active one, these, and one that becomes the spare copy.
    pub(super) fn prune(&self, kept: &[&TreeName]) -> Result<(), CliError> {
        let active = self.active();
        let prune = || -> io::Result<()> {
            for name in self.trees.names()? {
                let tree = TreeName(name.to_string_lossy().into_owned());
                if tree.index().is_some()
                    && Some(&tree) != active.as_ref()
                    && !kept.contains(&&tree)
                {
                    if self.has_spare() {
                        self.remove(&tree.0)?;
                    } else {
                        self.rename(&tree.0, SPARE)?;
                    }
                }
            }
            Ok(())
        };
        prune().map_err(self.cannot("remove old copies of"))
    }

    fn name(&self) -> &OsStr {
        self.link.file_name().unwrap_or_default()
    }

    fn cannot(&self, action: &str) -> impl FnOnce(io::Error) -> CliError + use<> {
        CliError::local(format!("Cannot {action} {}", shell_path(&self.link)))
    }
}

/// The copy that a link with this target names.
pub(super) fn tree_of(link: &Path, target: &Path) -> Option<TreeName> {
    let within = target.strip_prefix(trees_of(link).file_name()?).ok()?;
    Some(TreeName(within.iter().next()?.to_str()?.to_owned()))
}

/// The directory of the copies for a link.
pub(super) fn trees_of(link: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.extend([link.file_name().unwrap_or_default(), OsStr::new(".trees")]);
    link.with_file_name(name)
}

/// Whether this is the name of such a directory.
pub(super) fn is_trees_name(name: &OsStr) -> bool {
    name.as_encoded_bytes().strip_prefix(b".").is_some_and(|rest| rest.ends_with(b".trees"))
}

/// The value of `--copy-to` as an absolute path without a slash at its end.
///
/// # Errors
/// If the path is empty, or the working directory is unknown.
pub fn absolute_link(link: Option<&Path>) -> Result<Option<PathBuf>, CliError> {
    let absolute = link.map(std::path::absolute).transpose();
    Ok(absolute
        .map_err(CliError::local("Cannot use --copy-to"))?
        .map(|it| it.components().collect()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn create(link: &LiveLink, index: u64, text: &str) -> TreeName {
        let [(_, spare), _] = link.open_spare().unwrap();
        fs::write(spare.join("f"), text).unwrap();
        link.take_spare(index).unwrap()
    }

    #[test]
    fn the_link_shows_a_copy_only_when_it_is_activated() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("etc/live");
        fs::create_dir_all(&path).unwrap();
        let link = LiveLink::open(&path).unwrap();
        let first = create(&link, 7, "first");
        assert_eq!(link.active(), None);
        link.activate(&first, None).unwrap();
        let [second, third] = ["second", "third"].map(|text| create(&link, 7, text));
        assert_eq!(fs::read(path.join("f")).unwrap(), b"first");
        link.prune(&[&third]).unwrap();
        assert_eq!([&first, &second, &third].map(|tree| link.has(tree)), [true, false, true]);
        assert_eq!(fs::read(trees_of(&path).join("spare/f")).unwrap(), b"second");
        link.activate(&third, Some(OsStr::new("f"))).unwrap();
        assert_eq!((fs::read(&path).unwrap(), third.index()), (b"third".to_vec(), Some(7)));
        assert_eq!((link.active(), link.active_file()), (Some(third), Some("f".into())));
    }

    #[test]
    fn files_that_are_not_ours_are_left_alone() {
        let top = tempfile::tempdir().unwrap();
        let (path, elsewhere) = (top.path().join("live"), top.path().join("elsewhere"));
        fs::create_dir_all(elsewhere.join("1")).unwrap();
        symlink(&elsewhere, trees_of(&path)).unwrap();
        assert!(LiveLink::open(&path).is_err());
        fs::remove_file(trees_of(&path)).unwrap();
        fs::write(&path, "precious").unwrap();
        let link = LiveLink::open(&path).unwrap();
        assert!(
            link.activate(&create(&link, 1, ""), None).unwrap_err().to_string().contains("mv ")
        );
        assert_eq!(fs::read(&path).unwrap(), b"precious");
    }
}
