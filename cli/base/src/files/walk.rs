//! Walks a path from one descriptor to the next, and judges each symlink on the way.

use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use pickbox_support::terminal::shell_path;
use rustix::fs::{CWD, Mode, PROC_SUPER_MAGIC, fstatfs, openat};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::inode::{Inode, PIN};
use super::links::{Link, Owner};

/// The kernel's limit for one path (`path_resolution(7)`).
const LINKS_MAX: u32 = 40;
const OTHERS_WRITE: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// The walk along one path.
pub(super) struct Walk {
    links_left: u32,
}

impl Walk {
    /// A walk, and the directory at which it begins.
    pub(super) fn begin(path: &Path) -> io::Result<(Self, Inode)> {
        let start = if path.has_root() {
            top()?
        } else {
            let here = std::env::current_dir().unwrap_or_default();
            Inode::new(openat(CWD, ".", PIN, Mode::empty())?, here)
        };
        Ok((Self { links_left: LINKS_MAX }, start))
    }

    /// Goes on by one part of the path.
    pub(super) fn step(&mut self, from: &Inode, part: Component<'_>) -> io::Result<Inode> {
        match part {
            Component::RootDir => top(),
            Component::CurDir | Component::Prefix(_) => from.duplicate(),
            Component::ParentDir => {
                let path = from.path.parent().unwrap_or(&from.path).to_owned();
                Ok(Inode::new(openat(&from.handle, "..", PIN, Mode::empty())?, path))
            }
            Component::Normal(name) => {
                let found = from.entry(name)?;
                if found.metadata()?.is_symlink() {
                    self.follow(from, name, &found)
                } else {
                    Ok(found)
                }
            }
        }
    }

    fn along(&mut self, from: Inode, path: &Path) -> io::Result<Inode> {
        path.components().try_fold(from, |at, part| self.step(&at, part))
    }

    fn follow(&mut self, parent: &Inode, name: &OsStr, link: &Inode) -> io::Result<Inode> {
        self.links_left = self.links_left.checked_sub(1).ok_or(Errno::LOOP)?;
        let reached = if fstatfs(&parent.handle)?.f_type == PROC_SUPER_MAGIC {
            // Such a link stands for an open file or another process's root, which its text may not lead to.
            let opened = openat(&parent.handle, name, PIN, Mode::empty());
            opened.map(|it| Inode::new(it, link.path.clone())).map_err(io::Error::from)
        } else {
            self.along(parent.duplicate()?, &link.target()?)
        };
        if geteuid().is_root() && !reached.as_ref().is_err_and(is_refusal) {
            judge(parent, link, reached.as_ref().ok())?;
        }
        reached
    }
}

fn top() -> io::Result<Inode> {
    Ok(Inode::new(openat(CWD, "/", PIN, Mode::empty())?, "/".into()))
}

/// Whether an error is this module's, and not the kernel's.
fn is_refusal(error: &io::Error) -> bool {
    error.kind() == ErrorKind::Other
}

fn judge(parent: &Inode, link: &Inode, target: Option<&Inode>) -> io::Result<()> {
    // In a user namespace, the root of the host has another number.
    let system = top()?.metadata()?.uid();
    let owner = |inode: &Inode| {
        let uid = inode.metadata()?.uid();
        io::Result::Ok(if uid == 0 || uid == system { Owner::Root } else { Owner::Account(uid) })
    };
    let mode = parent.metadata()?.mode();
    let is_shared = mode & OTHERS_WRITE != 0 && mode & STICKY == 0;
    let seen = Link {
        owner: owner(link)?,
        is_movable: is_shared || owner(parent)? != Owner::Root,
        target: target.map(owner).transpose()?,
        leads_out: target.is_none_or(|it| !it.path.starts_with(&parent.path)),
    };
    let Some(why) = seen.objection() else { return Ok(()) };
    Err(io::Error::other(format!(
        "root does not follow the symlink {} to {}, because {why}. If the link is intended, use the path of its \
         target instead",
        shell_path(&link.path),
        shell_path(link.target()?)
    )))
}

impl Inode {
    /// Opens what a path leads to.
    ///
    /// # Errors
    /// If it is missing, or behind a symlink that root does not follow.
    pub fn open(path: &Path) -> io::Result<Self> {
        let (mut walk, start) = Walk::begin(path)?;
        walk.along(start, path)
    }
}

/// The absolute path without symlinks, as far as it can be walked. The rest stays as it is written.
///
/// # Errors
/// If it has a symlink that root does not follow.
pub fn resolve(path: &Path) -> io::Result<PathBuf> {
    let (mut walk, mut at) = Walk::begin(path)?;
    let mut parts = path.components();
    while let Some(part) = parts.next() {
        match walk.step(&at, part) {
            Ok(next) => at = next,
            Err(error) if is_refusal(&error) => return Err(error),
            Err(_) => return Ok(at.path.components().chain([part]).chain(parts).collect()),
        }
    }
    Ok(at.path)
}
