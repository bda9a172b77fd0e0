//! Reads and sets the extended attributes of users (`user.*`, xattr(7)) that the log manages.

use rustix::io::Errno;

use super::access_list::{ACCESS, DEFAULT, lists_of};
use super::inherit::{is_dropped, is_unsupported};
use super::{Dir, File, FileHandle, Folder, FolderError, Result, Stat};
use pickbox_types::access_list::Lists;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::xattr::{XATTR_PREFIX, Xattr, Xattrs, is_kept};

/// The attributes of a file that matter to the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicatedAttributes {
    /// Attributes that fit in the log, with access lists where the log has them.
    pub xattrs: Xattrs,
    /// The rights of the owning group, in three bits, if they are not those of the mode: an access
    /// list has them, or the log is to get fewer.
    pub group: Option<u16>,
}

/// The extended attributes of users that a file has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserAttributes {
    /// Attributes that fit in the log.
    pub kept: ReplicatedAttributes,
    /// Its access lists.
    pub lists: Lists<u32>,
    /// The full names of the others: there are too many, or they are too long.
    pub left_out: Vec<Vec<u8>>,
    /// Whether it has attributes of users that the daemon may not read. They are missing in `kept`,
    /// but not removed. Access lists need no permission, so they are known all the same.
    pub is_denied: bool,
    /// The full names of the attributes in other namespaces that a version from another node would drop. Only
    /// `CAP_SYS_ADMIN` sees those in `trusted.*`.
    pub dropped: Vec<Vec<u8>>,
}

impl UserAttributes {
    /// The full names of all attributes that other nodes lack, and do not set by themselves.
    #[must_use]
    pub fn unreplicated(&self) -> Vec<Vec<u8>> {
        [&self.dropped[..], &self.left_out].concat()
    }
}

impl Folder {
    /// Reads the attributes of whatever is at a path, and then its metadata. A symlink is not followed.
    ///
    /// # Errors
    /// `Absent`; `Blocked` for a mount; errors of the disk.
    pub fn attributes_at(&self, path: &RelPath) -> Result<(UserAttributes, Stat)> {
        let Some((above, name)) = path.split() else {
            return Ok((self.root().own_user_attributes()?, self.root().stat_self()?));
        };
        let dir = self.dir(&above)?;
        let both = dir.pin(&name).and_then(|entry| Ok((read(&entry)?, entry.stat()?)));
        both.map_err(|errno| dir.error(&name, errno))
    }
}

impl Dir {
    /// Reads the extended attributes of users and the access lists of the inode `expected`, which
    /// has this name. Also returns its metadata from after the read.
    ///
    /// # Errors
    /// `Absent`; `Unstable` when another inode has the name. A file system without attributes is no
    /// error: then there are none.
    pub fn user_attributes(&self, name: &Name, expected: &Stat) -> Result<(UserAttributes, Stat)> {
        let failed = |errno| self.error(name, errno);
        let entry = self.pin(name).map_err(failed)?;
        let found = read(&entry);
        let stat = entry.stat().map_err(failed)?;
        if !stat.same_inode(expected) {
            return Err(FolderError::Unstable(self.path().join(name)));
        }
        Ok((found.map_err(failed)?, stat))
    }

    /// Changes the extended attributes of users of an entry from `before` to `wanted`. Others stay,
    /// and so do those that the daemon may not change or the file system cannot hold.
    ///
    /// # Errors
    /// `Unstable` when the inode is not the `expected` one.
    pub fn change_user_attributes(
        &self,
        name: &Name,
        expected: &Stat,
        before: &Xattrs,
        wanted: &Xattrs,
    ) -> Result<()> {
        let failed = |errno| self.error(name, errno);
        let entry = self.pin(name).map_err(failed)?;
        if !entry.stat().map_err(failed)?.same_inode(expected) {
            return Err(FolderError::Unstable(self.path().join(name)));
        }
        let judge = |set| match set {
            // Its owner could set it, so the file belongs to another user. That is reported, as for its mode.
            Err(Errno::ACCESS) if expected.mode & 0o200 != 0 => set,
            set => ignore_unsupported(set),
        };
        changes(&entry, before, wanted).try_for_each(judge).map_err(failed)
    }

    /// Reads the extended attributes of users and the access lists of this directory.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn own_user_attributes(&self) -> Result<UserAttributes> {
        read(&self.handle).map_err(|errno| FolderError::from_errno(self.path().clone(), errno))
    }

    /// Sets the extended attributes of users of this directory.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn set_own_user_attributes(&self, wanted: &Xattrs) -> Result<()> {
        change(&self.handle, Xattrs::NONE, wanted)
            .map_err(|errno| FolderError::from_errno(self.path().clone(), errno))
    }
}

impl File {
    /// Whether it is certain that the file has no attributes of users, no access list, and none that would be dropped.
    #[must_use]
    pub fn is_bare(&self) -> bool {
        let counts =
            |name: &[u8]| name.starts_with(XATTR_PREFIX) || name == ACCESS || is_dropped(name);
        list_open(&self.handle).is_ok_and(|listed| !listed.split(|byte| *byte == 0).any(counts))
    }
}

/// The names of all attributes of an inode, each followed by a zero byte. A file system without attributes has none.
pub(super) fn list(entry: &FileHandle) -> std::result::Result<Vec<u8>, Errno> {
    entry.attributes().or_else(none_if_unsupported)
}

/// The same for a file that is open for reading.
fn list_open(file: &FileHandle) -> std::result::Result<Vec<u8>, Errno> {
    file.attributes_of_open().or_else(none_if_unsupported)
}

fn none_if_unsupported(errno: Errno) -> std::result::Result<Vec<u8>, Errno> {
    if errno == Errno::OPNOTSUPP { Ok(Vec::new()) } else { Err(errno) }
}

/// Removes all attributes of users from an open file, as far as possible.
pub(super) fn clear(entry: &FileHandle) -> std::result::Result<(), Errno> {
    let listed = list_open(entry)?;
    let mut names = listed.split(|byte| *byte == 0).filter(|name| name.starts_with(XATTR_PREFIX));
    names.try_for_each(|name| match entry.remove_attribute(name) {
        Err(errno) if is_unsupported(errno) => Ok(()),
        other => other,
    })
}

/// Reads the attributes of an inode. Takes a single call if there are none.
fn read(entry: &FileHandle) -> std::result::Result<UserAttributes, Errno> {
    let listed = list(entry)?;
    let dropped = listed.split(|byte| *byte == 0).filter(|name| is_dropped(name));
    let dropped = dropped.map(<[u8]>::to_vec).collect();
    let mut found = UserAttributes { dropped, ..UserAttributes::default() };
    if listed.split(|byte| *byte == 0).any(|name| name == ACCESS || name == DEFAULT) {
        (found.lists, found.kept.group) = lists_of(entry)?;
    }
    let mut names = user_names(&listed);
    names.sort_unstable();
    for name in names {
        let whole = [XATTR_PREFIX, name].concat();
        match entry.attribute(&whole) {
            Ok(value) => {
                if found.kept.xattrs.push(name.to_vec(), value).is_err() {
                    found.left_out.push(whole);
                }
            }
            Err(Errno::ACCESS | Errno::PERM) => found.is_denied = true,
            // It was just deleted.
            Err(Errno::NODATA) => {}
            Err(errno) => return Err(errno),
        }
    }
    Ok(found)
}

/// The names of users' attributes that the log may have, without their prefix.
fn user_names(listed: &[u8]) -> Vec<&[u8]> {
    let names = listed.split(|byte| *byte == 0);
    names.filter_map(|name| name.strip_prefix(XATTR_PREFIX)).filter(|name| is_kept(name)).collect()
}

/// Whether the set has an attribute with this full name.
pub(super) fn is_in(set: &Xattrs, whole: &[u8]) -> bool {
    whole.strip_prefix(XATTR_PREFIX).is_some_and(|name| set.get(name).is_some())
}

/// Changes the attributes from one set to another, as far as possible.
pub(super) fn change(
    thing: &FileHandle,
    before: &Xattrs,
    wanted: &Xattrs,
) -> std::result::Result<(), Errno> {
    changes(thing, before, wanted).try_for_each(ignore_unsupported)
}

/// Makes the calls of [`change`] one by one, and gives their results.
fn changes(
    thing: &FileHandle,
    before: &Xattrs,
    wanted: &Xattrs,
) -> impl Iterator<Item = std::result::Result<(), Errno>> {
    let whole = |xattr: &Xattr| [XATTR_PREFIX, xattr.name()].concat();
    let gone = before.of_users().filter(|xattr| wanted.get(xattr.name()).is_none());
    let new = wanted.of_users().filter(|it| before.get(it.name()) != Some(it.value()));
    gone.map(move |xattr| thing.remove_attribute(&whole(xattr)))
        .chain(new.map(move |xattr| thing.set_attribute(&whole(xattr), xattr.value())))
}

/// Ignores errors that mean that the disk cannot hold an attribute. Reading the file again shows
/// it.
fn ignore_unsupported(set: std::result::Result<(), Errno>) -> std::result::Result<(), Errno> {
    match set {
        // ext4 also reports this if only the space for attributes is used up.
        Err(Errno::NOSPC | Errno::DQUOT | Errno::TOOBIG) => Ok(()),
        Err(errno) if is_unsupported(errno) => Ok(()),
        other => other,
    }
}
