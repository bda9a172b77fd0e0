//! Metadata of one file, directory or symlink on the disk.

use serde::{Deserialize, Serialize};

use crate::owner::Ids;
use crate::time::Time;

/// Permission bits that are replicated for files: never set-id and sticky bits (trap T14).
const FILE_MODE_MASK: u16 = 0o777;
/// The same for directories: shared folders need set-group-id, public ones the sticky bit.
const DIRECTORY_MODE_MASK: u16 = 0o3777;

/// The kind of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link.
    Symlink,
    /// A pipe, socket, device, or the root of another mount: never replicated, never entered.
    Special,
}

impl Kind {
    /// The bits of `mode` that an entry of this kind may have in the log. Compare modes after this.
    #[must_use]
    pub fn mask_mode(self, mode: u16) -> u16 {
        match self {
            Self::Directory => mode & DIRECTORY_MODE_MASK,
            Self::File | Self::Symlink | Self::Special => mode & FILE_MODE_MASK,
        }
    }
}

/// Metadata at one moment. An inode is identified by (`ino`, `btime`) within one file system: inode
/// numbers are reused at once, birth times are not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    /// What it is.
    pub kind: Kind,
    /// Inode number.
    pub ino: u64,
    /// Birth time; zero where the file system keeps none.
    pub btime: Time,
    /// Bytes.
    pub size: u64,
    /// Time of last modification of the content.
    pub mtime: Time,
    /// Time of last change of anything, a rename included.
    pub ctime: Time,
    /// Permission bits, `0o7777`, as they are on disk: see [`Kind::mask_mode`].
    pub mode: u16,
    /// Number of names.
    pub nlink: u32,
    /// The owning user's number on this host.
    pub uid: u32,
    /// The group's number on this host.
    pub gid: u32,
    /// The file system; changes over reboots, so it is never stored.
    #[serde(skip)]
    pub dev: u64,
}

impl Stat {
    /// The permission bits that are replicated.
    #[must_use]
    pub fn masked_mode(&self) -> u16 {
        self.kind.mask_mode(self.mode)
    }

    /// User and group as numbers of this host.
    #[must_use]
    pub fn ids(&self) -> Ids {
        Ids { uid: self.uid, gid: self.gid }
    }

    /// Whether both are the same inode, whatever its name and content.
    #[must_use]
    pub fn same_inode(&self, other: &Self) -> bool {
        self.ino == other.ino && self.btime == other.btime && self.kind == other.kind
    }

    /// Whether the metadata gives no sign of other content. `ctime` is left out, since our own
    /// renames and exchanges change it. A write through `mmap` that is not yet written back can go
    /// unnoticed.
    #[must_use]
    pub fn same_content_hint(&self, other: &Self) -> bool {
        self.same_inode(other) && self.size == other.size && self.mtime == other.mtime
    }

    /// As [`Self::same_content_hint`], but `ctime` must be equal too: this also notices a program
    /// that set the mtime back.
    #[must_use]
    pub fn same_to_ctime(&self, other: &Self) -> bool {
        self.same_content_hint(other) && self.ctime == other.ctime
    }

    /// Whether it is the file `before` with more hard links, which explains another `ctime`.
    #[must_use]
    pub fn is_newly_linked(&self, before: &Self) -> bool {
        self.kind == Kind::File && self.same_content_hint(before) && self.nlink > before.nlink
    }
}
