//! A new version inherits attributes from the file that it replaces, or from its directory if it is
//! a new file; also the owner if the log has none (trap T14). The log does not know these;
//! they belong to this host.
//!
//! Only the security label, access lists of the same owner, and those attributes of users
//! (`user.*`) that the log does not have are inherited. Capabilities (`security.capability`),
//! `trusted.*` and all others were given to the old content, so the new file does not get them.

use rustix::io::Errno;

use super::access_list::{ACCESS, DEFAULT, own_mode, set_mode};
use super::properties::set_owner_if_allowed;
use super::xattrs::{is_in, list};
use super::{Dir, FileHandle, FolderError, Properties, Result, Stat};
use pickbox_types::name::Name;
use pickbox_types::owner::Ids;
use pickbox_types::stat::Kind;
use pickbox_types::xattr::{XATTR_PREFIX, Xattrs};

/// The security label (selinux(8)): it says what a service may do with a file.
pub(super) const LABEL: &[u8] = b"security.selinux";
/// A directory with this bit passes its group on to new entries (inode(7)).
const SET_GROUP_ID: u16 = 0o2000;
/// The access lists; setting the first one changes the mode.
const ACLS: [&[u8]; 2] = [ACCESS, DEFAULT];
/// Attributes that the kernel gives a new file by itself: measurements, labels, and the view of XFS on access lists.
const MADE_BY_KERNEL: [&[u8]; 5] = [
    b"security.evm",
    b"security.ima",
    b"security.SMACK64",
    b"trusted.SGI_ACL_FILE",
    b"trusted.SGI_ACL_DEFAULT",
];
/// The beginnings of further labels that a host gives its files by its own policy.
const HOST_LABELS: [&[u8]; 3] = [b"security.SMACK64", b"security.apparmor", b"security.sehash"];
/// The namespaces of xattr(7). Any other belongs to one file system, such as `btrfs.compression`.
const NAMESPACES: [&[u8]; 4] = [XATTR_PREFIX, b"security.", b"trusted.", b"system."];
/// The hints that F2FS keeps for itself.
const F2FS_HINTS: &[u8] = b"system.advise";

/// What happens to the access lists of the replaced file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldLists {
    /// The new file gets them: they are managed by this host only.
    Inherit,
    /// The new file does not get them: the log has its own lists, or the file has another owner
    /// now, and a list is the decision of the owner.
    Drop,
}

/// What a staged file inherited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inherited {
    /// The new owner, if it changed.
    pub owner: Option<Ids>,
    /// The mode on the disk, if an access list changed it.
    pub mode: Option<u16>,
    /// Whether it inherited attributes of users: those too long for the log, or set since the last
    /// look.
    pub has_users_attributes: bool,
}

/// Whether an attribute is inherited. Attributes that the log had for the replaced version are left
/// out: the new version has them only if the log says so.
fn is_inherited(attribute: &[u8], lists: OldLists, replaced: &Xattrs) -> bool {
    attribute.starts_with(XATTR_PREFIX) && !is_in(replaced, attribute)
        || attribute == LABEL
        || (ACLS.contains(&attribute) && lists == OldLists::Inherit)
}

/// Whether a new file may have this attribute without anybody setting it.
pub(super) fn is_made_by_kernel(attribute: &[u8]) -> bool {
    attribute == LABEL || MADE_BY_KERNEL.contains(&attribute)
}

/// Whether an attribute is neither replicated nor inherited, so that a version from another node lacks it. Those that each
/// host or file system sets for itself do not count.
pub(super) fn is_dropped(attribute: &[u8]) -> bool {
    NAMESPACES.iter().any(|it| attribute.starts_with(it))
        && !is_inherited(attribute, OldLists::Inherit, Xattrs::NONE)
        && !MADE_BY_KERNEL.contains(&attribute)
        && !HOST_LABELS.iter().any(|it| attribute.starts_with(it))
        && attribute != F2FS_HINTS
}

impl Dir {
    /// The names of an entry's attributes that other nodes do not get, and that a version from another node would
    /// drop. Only `CAP_SYS_ADMIN` sees those in `trusted.*`.
    ///
    /// # Errors
    /// `Absent`; `Blocked` for a mount.
    pub fn dropped_attributes(&self, name: &Name) -> Result<Vec<Vec<u8>>> {
        let names = self.pin(name).and_then(|entry| list(&entry));
        let names = names.map_err(|errno| self.error(name, errno))?;
        let dropped = names.split(|byte| *byte == 0).filter(|name| is_dropped(name));
        Ok(dropped.map(<[u8]>::to_vec).collect())
    }
}

/// Whether an error means that something cannot be stored here: the daemon may not, the file system
/// does not support it, or it has just been deleted. This is no failure.
pub(super) fn is_unsupported(errno: Errno) -> bool {
    matches!(
        errno,
        Errno::PERM
            | Errno::ACCESS
            | Errno::OPNOTSUPP
            | Errno::NODATA
            | Errno::RANGE
            | Errno::INVAL
    )
}

impl Dir {
    /// Gives the staged `name` the access lists, the security label and the attributes of users of
    /// the file that it is about to replace, except attributes `known` to the log. It also gets the
    /// owner and group if `staged` has none. What the daemon may not do or the file system does not
    /// support is left out. Its own mode for owner, group and others stays.
    ///
    /// # Errors
    /// `Unstable` when `replaced` is not the inode that was `expected`: the owner and rights of
    /// another file do not fit this content. `NoSpace`, and errors of the disk. If `replaced` is
    /// gone, that is no error here: the exchange will report it.
    pub fn inherit(
        &self,
        name: &Name,
        staged: &Properties,
        from: &Self,
        replaced: &Name,
        expected: &Stat,
        known: &Xattrs,
    ) -> Result<Inherited> {
        let old = match from.pin(replaced) {
            Ok(old) => old,
            Err(Errno::NOENT) => return Ok(Inherited::default()),
            Err(errno) => return Err(from.error(replaced, errno)),
        };
        let old_stat = old.stat().map_err(|errno| from.error(replaced, errno))?;
        if !old_stat.same_inode(expected) {
            return Err(FolderError::Unstable(from.path().join(replaced)));
        }
        let failed = |errno| self.error(name, errno);
        let names = attribute_names(&old, &old_stat).map_err(failed)?;
        if names.is_empty() && (staged.owner.is_some() || self.stat(name)?.ids() == old_stat.ids())
        {
            return Ok(Inherited::default());
        }
        let new = self.pin(name).map_err(failed)?;
        let mut given = None;
        if staged.owner.is_none() {
            let own = new.stat().map_err(failed)?.ids();
            set_owner_if_allowed(&new, own, old_stat.ids()).map_err(failed)?;
            given = Some(old_stat.ids()).filter(|ids| *ids != own);
        }
        let mut inherited = Inherited::default();
        if !names.is_empty() {
            let old = Replaced { handle: old, stat: old_stat, names };
            let copied = copy_attributes(&new, staged, &old, known).map_err(failed)?;
            inherited.has_users_attributes = copied.has_users;
            if copied.has_list {
                inherited.mode = Some(new.stat().map_err(failed)?.mode);
            }
        }
        // The daemon may not have been allowed to change it.
        if given.is_some() {
            inherited.owner = Some(new.stat().map_err(failed)?.ids());
        }
        Ok(inherited)
    }
}

impl Dir {
    /// Gives the staged `name`, which replaces no file, what it would have if it had been created
    /// in `into`: that directory's security label, and its group if the directory passes it on and
    /// the log has none. Returns the owner if it changed.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn inherit_from_directory(
        &self,
        name: &Name,
        staged: &Properties,
        into: &Self,
        is_labelled: bool,
    ) -> Result<Option<Ids>> {
        let failed = |errno| self.error(name, errno);
        let above = if staged.owner.is_none() { Some(into.stat_self()?) } else { None };
        let group = above.filter(|above| above.mode & SET_GROUP_ID != 0).map(|above| above.gid);
        if group.is_none() && !is_labelled {
            return Ok(None);
        }
        let new = self.pin(name).map_err(failed)?;
        if is_labelled {
            let label = into.handle.attribute(LABEL);
            match label.and_then(|label| new.set_attribute(LABEL, &label)) {
                Err(errno) if !is_unsupported(errno) => return Err(failed(errno)),
                _ => {}
            }
        }
        let own = new.stat().map_err(failed)?.ids();
        let Some(gid) = group.filter(|gid| *gid != own.gid) else { return Ok(None) };
        set_owner_if_allowed(&new, own, Ids { gid, ..own }).map_err(failed)?;
        // The daemon may not have been allowed to change it.
        Ok(Some(new.stat().map_err(failed)?.ids()))
    }
}

/// The kinds of attributes that were inherited.
#[derive(Clone, Copy, Debug, Default)]
struct CopiedAttributes {
    /// An attribute of a user.
    has_users: bool,
    /// An access list.
    has_list: bool,
}

/// A file that is about to be replaced.
#[derive(Debug)]
struct Replaced {
    handle: FileHandle,
    stat: Stat,
    /// The names of its attributes, each followed by a zero byte.
    names: Vec<u8>,
}

/// The names of the attributes of a file or directory. Other kinds pass none on.
fn attribute_names(entry: &FileHandle, stat: &Stat) -> std::result::Result<Vec<u8>, Errno> {
    if !matches!(stat.kind, Kind::File | Kind::Directory) {
        return Ok(Vec::new());
    }
    match entry.attributes() {
        Err(errno) if is_unsupported(errno) => Ok(Vec::new()),
        other => other,
    }
}

fn copy_attributes(
    new: &FileHandle,
    staged: &Properties,
    Replaced { handle: old, stat: old_stat, names }: &Replaced,
    known: &Xattrs,
) -> std::result::Result<CopiedAttributes, Errno> {
    let stat = new.stat()?;
    if stat.kind != old_stat.kind {
        return Ok(CopiedAttributes::default());
    }
    let is_own_affair = staged.lists.is_none() && !known.has_lists() && stat.uid == old_stat.uid;
    let lists = if is_own_affair { OldLists::Inherit } else { OldLists::Drop };
    let mut copied = CopiedAttributes::default();
    for attribute in names.split(|byte| *byte == 0).filter(|name| is_inherited(name, lists, known))
    {
        let value = old.attribute(attribute);
        match value.and_then(|value| new.set_attribute(attribute, &value)) {
            Ok(()) => {
                copied.has_list |= attribute == ACCESS;
                copied.has_users |= attribute.starts_with(XATTR_PREFIX);
            }
            Err(errno) if is_unsupported(errno) => {
                let attribute = attribute.escape_ascii();
                log::debug!("event=attribute_not_kept attribute={attribute} error=\"{errno}\"");
            }
            Err(errno) => return Err(errno),
        }
    }
    // The list contains the old version's mode. The new version's mode takes precedence.
    let mode = stat.kind.mask_mode(staged.mode);
    if copied.has_list && own_mode(new, &new.stat()?)? != mode {
        set_mode(new, mode)?;
    }
    Ok(copied)
}
