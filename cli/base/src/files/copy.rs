//! Copies a tree as `cp -a` does, but by descriptors. Content and attributes of a copy come from the same open inode, so
//! a user who swaps names meanwhile gets nothing from outside the tree.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use pickbox_support::terminal::shell_path;
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, SeekFrom, Timespec, Timestamps, XattrFlags, getxattr,
    ioctl_ficlone, linkat, listxattr, mkdirat, mknodat, removexattr, seek, setxattr, syncfs,
    utimensat,
};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::trees::deeper;
use super::{Directory, Inode, PRIVATE_DIRECTORY, PRIVATE_FILE};

/// The longest list of names, and the longest value (xattr(7)).
const XATTR_BYTES_MAX: usize = 64 * 1024;
const ACLS: [&str; 2] = ["system.posix_acl_access", "system.posix_acl_default"];
/// The beginnings of attributes that the kernel or one kind of file system manages. A copy may refuse them.
const MANAGED: [&str; 5] =
    ["security.selinux", "security.evm", "system.nfs4", "trusted.SGI_", "btrfs."];
const MODE_BITS: u32 = 0o7777;

impl Directory {
    /// Makes an empty directory a durable copy of this one, with owners, modes, times, extended attributes, ACLs, hard
    /// links, holes and special files. `to` is private until it gets its owner and mode, at the end.
    ///
    /// # Errors
    /// If anything cannot be read or stored. The message names the entry.
    pub fn copy_to(&self, to: &Self) -> io::Result<()> {
        to.set_owner(geteuid().as_raw(), None)?;
        to.set_mode(PRIVATE_DIRECTORY)?;
        if !to.names()?.is_empty() {
            return Err(Errno::NOTEMPTY.into());
        }
        // The copies must not inherit an ACL from the place where they are made.
        to.remove_access_lists()?;
        let (found, top) = (self.metadata()?, to.file()?);
        let mut copy =
            TreeCopy { top: to, linked: BTreeMap::new(), buffer: vec![0; XATTR_BYTES_MAX] };
        copy.entries(self, to, 0)?;
        copy.attributes(self, &found, to)?;
        Ok(syncfs(top)?)
    }

    /// Gives another directory the owner, the mode, the times, the extended attributes and the ACLs of this one.
    ///
    /// # Errors
    /// If they cannot be read or stored.
    pub fn copy_attributes_to(&self, to: &Self) -> io::Result<()> {
        to.remove_access_lists()?;
        let buffer = vec![0; XATTR_BYTES_MAX];
        TreeCopy { top: to, linked: BTreeMap::new(), buffer }.attributes(
            self,
            &self.metadata()?,
            to,
        )
    }

    /// Removes its ACL, and the one that it passes on.
    ///
    /// # Errors
    /// If that is not allowed.
    pub fn remove_access_lists(&self) -> io::Result<()> {
        for name in ACLS {
            match removexattr(self.held(), name) {
                Err(Errno::NODATA | Errno::OPNOTSUPP) => {}
                other => other?,
            }
        }
        Ok(())
    }
}

struct TreeCopy<'a> {
    top: &'a Directory,
    /// The first copy of each inode that has several names, from the top.
    linked: BTreeMap<(u64, u64), PathBuf>,
    buffer: Vec<u8>,
}

impl TreeCopy<'_> {
    fn entries(&mut self, from: &Directory, to: &Directory, depth: usize) -> io::Result<()> {
        for name in from.names()? {
            let named = |error: io::Error| {
                io::Error::new(
                    error.kind(),
                    format!("{}: {error}", shell_path(from.path.join(&name))),
                )
            };
            let source = from.inode(&name).map_err(named)?;
            let found = source.metadata()?;
            if found.is_dir() {
                mkdirat(&to.handle, &name, Mode::RWXU).map_err(|it| named(it.into()))?;
                let (source, copy) = (Directory::try_from(source)?, to.child(&name)?);
                self.entries(&source, &copy, deeper(depth)?)?;
                self.attributes(&source, &found, &copy).map_err(named)?;
            } else {
                self.leaf(&source, &found, to, &name).map_err(named)?;
            }
        }
        Ok(())
    }

    /// Copies anything but a directory.
    fn leaf(
        &mut self,
        source: &Inode,
        found: &Metadata,
        to: &Directory,
        name: &OsStr,
    ) -> io::Result<()> {
        if found.nlink() > 1 {
            let id = (found.dev(), found.ino());
            if let Some(first) = self.linked.get(&id) {
                return Ok(linkat(&self.top.handle, first, &to.handle, name, AtFlags::empty())?);
            }
            let within = to.path.strip_prefix(&self.top.path).map_err(io::Error::other)?;
            self.linked.insert(id, within.join(name));
        }
        match FileType::from_raw_mode(found.mode()) {
            FileType::RegularFile => {
                content(&File::open(source.held())?, &to.create(name, PRIVATE_FILE)?)?;
            }
            FileType::Symlink => to.link(name, &source.target()?)?,
            kind => mknodat(&to.handle, name, kind, Mode::empty(), found.rdev())?,
        }
        self.attributes(source, found, &to.inode(name)?)
    }

    /// The owner comes first, because changing it clears set-ID bits and capabilities.
    fn attributes(&mut self, source: &Inode, found: &Metadata, copy: &Inode) -> io::Result<()> {
        copy.set_owner(found.uid(), Some(found.gid()))?;
        let (from, to) = (source.held(), copy.held());
        let count = match listxattr(&from, self.buffer.as_mut_slice()) {
            Err(Errno::OPNOTSUPP) => 0,
            other => other?,
        };
        let names = self.buffer.get(..count).unwrap_or_default().to_vec();
        for name in names.split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
            let copied = getxattr(&from, name, self.buffer.as_mut_slice()).and_then(|count| {
                setxattr(
                    &to,
                    name,
                    self.buffer.get(..count).unwrap_or_default(),
                    XattrFlags::empty(),
                )
            });
            if let Err(errno) = copied
                && !MANAGED.iter().any(|it| name.starts_with(it.as_bytes()))
            {
                let name = name.escape_ascii();
                return Err(io::Error::other(format!("cannot copy its attribute {name}: {errno}")));
            }
        }
        if !found.is_symlink() {
            copy.set_mode(found.mode() & MODE_BITS)?;
        }
        let times = Timestamps {
            last_access: Timespec { tv_sec: found.atime(), tv_nsec: found.atime_nsec() },
            last_modification: Timespec { tv_sec: found.mtime(), tv_nsec: found.mtime_nsec() },
        };
        Ok(utimensat(CWD, &to, &times, AtFlags::empty())?)
    }
}

/// Shares the blocks if the file system can, and otherwise copies all but the holes.
fn content(from: &File, mut to: &File) -> io::Result<()> {
    if ioctl_ficlone(to, from).is_ok() {
        return Ok(());
    }
    let (size, mut offset) = (from.metadata()?.len(), 0);
    while offset < size {
        let start = match seek(from, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => break,
            other => other?,
        };
        offset = seek(from, SeekFrom::Hole(start))?.max(start + 1);
        seek(from, SeekFrom::Start(start))?;
        seek(to, SeekFrom::Start(start))?;
        io::copy(&mut from.take(offset - start), &mut to)?;
    }
    to.set_len(size)
}
