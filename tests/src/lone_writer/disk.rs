//! Two directories to which the same is done.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{CWD, Mode, OFlags, RenameFlags, renameat_with};

use super::{Call, Habits, make};
use crate::cluster::read_tree;

/// Between two writes to a growing file.
const GROW_PAUSE: Duration = Duration::from_millis(2);

/// One in the folder of a node, and a plain one.
#[derive(Clone, Debug)]
pub(super) struct Twins {
    pub(super) folder: PathBuf,
    pub(super) plain: PathBuf,
}

/// Which inode of the folder stands for which of the plain directory.
#[derive(Debug, Default)]
pub(super) struct Inodes(BTreeMap<u64, u64>);

/// What a call came to: its error is compared, not its words.
type Came = Result<(), io::ErrorKind>;

impl Twins {
    /// What is there before, and known to all nodes.
    pub(super) fn begin(&self, habits: &mut Habits) {
        for top in [&self.folder, &self.plain] {
            make(&top.join("d"));
        }
        for path in ["a", "b", "d/a"] {
            let call = Call::Write(path.to_owned(), habits.text());
            let came = self.act(&call, &mut Inodes::default());
            assert_eq!(came, [Ok(()), Ok(())], "{call}");
        }
    }

    /// The inodes that stand for each other now.
    pub(super) fn inodes(&self) -> Inodes {
        let mut inodes = Inodes::default();
        for path in read_tree(&self.plain).keys() {
            inodes.note(self, &String::from_utf8_lossy(path));
        }
        inodes
    }

    /// Makes one call in the plain directory, and in this directory on all nodes. It may fail on a node that has
    /// received it from another one already.
    pub(super) fn act_on_all(&self, call: &Call, tops: impl Iterator<Item = PathBuf>) {
        for top in tops.chain([self.plain.clone()]) {
            let _ = act(call, &top);
        }
    }

    /// Makes one call in both.
    pub(super) fn act(&self, call: &Call, inodes: &mut Inodes) -> [Came; 2] {
        let came = [&self.folder, &self.plain].map(|top| act(call, top).map_err(|e| e.kind()));
        if let Some(path) = call.makes().filter(|_| came == [Ok(()), Ok(())]) {
            inodes.note(self, path);
            self.same_time(path);
        }
        came
    }

    /// The plain file gets the time of the other: the two were written a moment apart.
    pub(super) fn same_time(&self, path: &str) {
        let (here, there) = (self.folder.join(path), self.plain.join(path));
        // What was written by way of a link, too.
        let is_file = |path: &Path| path.metadata().is_ok_and(|it| it.is_file());
        if is_file(&here) && is_file(&there) {
            let modified = here.metadata().and_then(|it| it.modified());
            // Whoever may not write to it (a mode that he gave it) sees another time, and says so.
            let _ = modified.and_then(|time| File::open(&there)?.set_modified(time));
        }
    }
}

impl Inodes {
    fn note(&mut self, twins: &Twins, path: &str) {
        // The thing itself, and what a link leads to: that may just have been made.
        for look in [Path::symlink_metadata, Path::metadata] {
            let inode = |top: &Path| look(&top.join(path)).map(|it| it.ino());
            if let (Ok(here), Ok(there)) = (inode(&twins.folder), inode(&twins.plain)) {
                self.0.insert(there, here);
            }
        }
    }

    /// What in the folder is not the thing that the writer made.
    pub(super) fn touched(&self, twins: &Twins) -> Vec<String> {
        let mut found = Vec::new();
        for path in read_tree(&twins.plain).keys() {
            let path = String::from_utf8_lossy(path);
            let inode = |top: &Path| top.join(&*path).symlink_metadata().map_or(0, |it| it.ino());
            let (here, there) = (inode(&twins.folder), inode(&twins.plain));
            if self.0.get(&there) != Some(&here) {
                found.push(format!("{path}: another inode took the place of what was written"));
            }
        }
        found
    }
}

/// Makes a call below a directory.
fn act(call: &Call, top: &Path) -> io::Result<()> {
    let at = |path: &str| top.join(path);
    match call {
        Call::Write(path, bytes) => fs::write(at(path), bytes),
        Call::Append(path, bytes) => {
            OpenOptions::new().append(true).open(at(path))?.write_all(bytes)
        }
        Call::Patch(path, bytes) => {
            OpenOptions::new().write(true).open(at(path))?.write_all_at(bytes, 0)
        }
        Call::Truncate(path) => {
            let file = OpenOptions::new().write(true).open(at(path))?;
            file.set_len(file.metadata()?.len().saturating_sub(1))
        }
        Call::Rename(from, to) => fs::rename(at(from), at(to)),
        Call::Exchange(one, other) => {
            Ok(renameat_with(CWD, at(one), CWD, at(other), RenameFlags::EXCHANGE)?)
        }
        Call::Link(from, to) => fs::hard_link(at(from), at(to)),
        Call::RemoveTree(path) if at(path).symlink_metadata()?.is_dir() => {
            fs::remove_dir_all(at(path))
        }
        Call::Unlink(path) | Call::RemoveTree(path) => fs::remove_file(at(path)),
        Call::MakeDir(path) => fs::create_dir(at(path)),
        Call::Symlink(target, path) => std::os::unix::fs::symlink(target, at(path)),
        Call::Mode(path, mode) if at(path).symlink_metadata()?.is_symlink() => {
            // chmod(2) would follow it, wherever it leads.
            let _ = mode;
            Err(io::ErrorKind::Unsupported.into())
        }
        Call::Mode(path, mode) => {
            fs::set_permissions(at(path), Permissions::from_mode(u32::from(*mode)))
        }
        Call::Attribute(path, change) => {
            Ok(change.apply(rustix::fs::open(at(path), OFlags::NOFOLLOW, Mode::empty())?)?)
        }
        Call::Grow(path, bytes, times) => {
            let mut file = OpenOptions::new().create(true).append(true).open(at(path))?;
            (0..*times)
                .try_for_each(|_| file.write_all(bytes).map(|()| std::thread::sleep(GROW_PAUSE)))
        }
    }
}
