//! User attributes and access lists (ACLs) for the harnesses: drawn at random, set by system calls, and compared.

use std::fmt;
use std::os::fd::AsFd;

use pickbox_fs::simulated::FileSystem;
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr};
use rustix::io::Errno;

use crate::raft_sim::Random;

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";
/// The users whom lists name. They have no rights on the files of other tests.
pub const USERS: [(&str, u32); 2] = [("daemon", 1), ("bin", 2)];
/// The tags of the entries of a list (`posix_acl_xattr.h`).
const OWNER: u8 = 0x01;
const USER: u8 = 0x02;
const OWNING_GROUP: u8 = 0x04;
const MASK: u8 = 0x10;
const OTHERS: u8 = 0x20;

/// A change of one extended attribute.
#[derive(Clone, Debug)]
pub struct AttributeChange {
    /// Its full name.
    pub name: &'static str,
    /// Its new value; `None` removes it.
    pub value: Option<Vec<u8>>,
}

impl AttributeChange {
    /// Sets or removes a `user.*` attribute.
    pub(crate) fn of_user(random: &mut Random) -> Self {
        let name = random.pick(&["user.one", "user.two"]).unwrap_or("user.one");
        Self {
            name,
            value: random.per_mille(750).then(|| random.below(1_000).to_string().into_bytes()),
        }
    }

    /// Sets or removes an access list or a default list. The owner keeps all rights.
    pub(crate) fn of_list(random: &mut Random) -> Self {
        Self::of_list_among(random, USERS.map(|(_, user)| user))
    }

    /// The same for other users.
    pub(crate) fn of_list_among(random: &mut Random, users: [u32; 2]) -> Self {
        let name = if random.per_mille(750) { ACCESS } else { DEFAULT };
        // Some lists have a mask but name nobody.
        let user = users.get(random.below(users.len() + 1)).copied();
        let mut rights = || random.pick(&[0, 4, 5, 7]).unwrap_or_default();
        let (named, group, others) = (rights(), rights(), rights() & 5);
        let entries = [
            (OWNER, 7),
            (USER, named),
            (OWNING_GROUP, group),
            (MASK, named | group),
            (OTHERS, others),
        ];
        let mut list = vec![2, 0, 0, 0];
        for (tag, rights) in entries {
            let Some(id) = (if tag == USER { user } else { Some(u32::MAX) }) else { continue };
            list.extend([tag, 0, rights, 0]);
            list.extend(id.to_le_bytes());
        }
        Self { name, value: random.per_mille(750).then_some(list) }
    }

    /// Whether it is about an access list.
    #[must_use]
    pub fn is_list(&self) -> bool {
        !self.name.starts_with("user.")
    }

    /// Makes the change on an open file or directory.
    ///
    /// # Errors
    /// As fsetxattr(2) and fremovexattr(2).
    pub fn apply(&self, file: impl AsFd) -> Result<(), Errno> {
        match &self.value {
            Some(value) => fsetxattr(file, self.name, value, XattrFlags::empty()),
            None => fremovexattr(file, self.name),
        }
    }

    /// Makes the change on a simulated file system.
    ///
    /// # Errors
    /// As lsetxattr(2) and lremovexattr(2).
    pub fn simulate(&self, fs: &FileSystem, path: &str) -> Result<(), Errno> {
        match &self.value {
            Some(value) => fs.set_attribute(path, self.name, value),
            None => fs.remove_attribute(path, self.name),
        }
    }
}

impl fmt::Display for AttributeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "set {}", in_words(self.name, value)),
            None => write!(f, "remove {}", self.name),
        }
    }
}

/// An attribute in a form that is equal on all nodes.
#[must_use]
pub fn in_words(name: &str, value: &[u8]) -> String {
    if name != ACCESS && name != DEFAULT {
        return format!("{name}={}", value.escape_ascii());
    }
    let entries = value.get(4..).unwrap_or_default().as_chunks::<8>().0;
    let entry = |[tag, _, rights, _, id @ ..]: &[u8; 8]| match *tag {
        OWNER => format!("u::{rights}"),
        USER => format!("u:{}:{rights}", u32::from_le_bytes(*id)),
        OWNING_GROUP => format!("g::{rights}"),
        MASK => format!("m::{rights}"),
        OTHERS => format!("o::{rights}"),
        _ => format!("g:{}:{rights}", u32::from_le_bytes(*id)),
    };
    format!("{name}={}", entries.iter().map(entry).collect::<Vec<_>>().join(","))
}
