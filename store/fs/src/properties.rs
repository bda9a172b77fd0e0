//! Sets owner, mode and time of a file in the folder.
//!
//! The name is opened once, only for a handle (`O_PATH`), and the inode behind it is compared with
//! the expected one. All changes go to that inode. If somebody puts another file at the name
//! meanwhile, its owner and mode do not change (fault 85).

use rustix::io::Errno;

use super::access_list::{own_mode, set_mode, set_rights, write_lists};
use super::inherit::is_unsupported;
use super::{Dir, File, FileHandle, FolderError, Kind, Properties, Result, Stat};
use pickbox_types::access_list::Lists;
use pickbox_types::name::Name;
use pickbox_types::owner::Ids;
use pickbox_types::time::Time;

impl Dir {
    /// Changes owner, mode and time of an entry to `wanted`, where they differ and the daemon may.
    /// Files never get set-id or sticky bits; a symlink is not followed. Needs no read permission.
    ///
    /// # Errors
    /// `Unstable` when the name is not that of `expected`, or a user changed content, owner or mode
    /// since: that is an edit and goes first. `WrongKind` for a special file, `Absent`, `Blocked`
    /// without ownership.
    pub fn set_properties(&self, name: &Name, expected: &Stat, wanted: Properties) -> Result<Stat> {
        let failed = |errno| self.error(name, errno);
        let entry = self.pin(name).map_err(failed)?;
        let stat = entry.stat().map_err(failed)?;
        let same_rights = (stat.mode, stat.ids()) == (expected.mode, expected.ids());
        // Size and time of a directory change with its entries, which is no edit of it.
        let is_same = match stat.kind {
            Kind::Directory => stat.same_inode(expected),
            _ => stat.same_content_hint(expected),
        };
        if !is_same || !same_rights {
            return Err(FolderError::Unstable(self.path().join(name)));
        }
        if stat.kind == Kind::Special {
            return Err(FolderError::WrongKind(self.path().join(name)));
        }
        set_properties(&entry, stat, wanted).map_err(failed)?;
        entry.stat().map_err(failed)
    }

    /// As [`Self::set_properties`], in a directory of our own, where no other program puts anything.
    ///
    /// # Errors
    /// As [`Self::set_properties`].
    pub fn set_properties_ours(&self, name: &Name, wanted: Properties) -> Result<Stat> {
        self.set_properties(name, &self.stat(name)?, wanted)
    }

    /// Sets owner and mode of this directory.
    ///
    /// # Errors
    /// `Blocked` without ownership.
    pub fn set_own_properties(&self, wanted: Properties) -> Result<Stat> {
        let failed = |errno| FolderError::from_errno(self.path().clone(), errno);
        let stat = self.stat_self()?;
        set_properties(&self.handle, stat, wanted).map_err(failed)?;
        self.stat_self()
    }
}

impl Dir {
    /// Changes only the owner of an entry, so a program may be writing to it.
    ///
    /// # Errors
    /// `Unstable` when inode, owner or mode are not those of `expected`, and as `chown(2)`.
    pub fn change_owner(&self, name: &Name, expected: &Stat, ids: Ids) -> Result<Stat> {
        let changed = |from, to| (from != to).then_some(to);
        self.change_rights(name, expected, |entry| {
            entry.set_owner(changed(expected.uid, ids.uid), changed(expected.gid, ids.gid))
        })
    }

    /// Likewise replaces the access lists that are given. `mode` is the one in the log.
    ///
    /// # Errors
    /// As [`Self::change_owner`].
    pub fn change_lists(
        &self,
        name: &Name,
        expected: &Stat,
        mode: u16,
        lists: &Lists<u32>,
    ) -> Result<Stat> {
        self.change_rights(name, expected, |entry| write_lists(entry, mode, lists))
    }

    fn change_rights(
        &self,
        name: &Name,
        expected: &Stat,
        change: impl FnOnce(&FileHandle) -> std::result::Result<(), Errno>,
    ) -> Result<Stat> {
        let failed = |errno| self.error(name, errno);
        let entry = self.pin(name).map_err(failed)?;
        let stat = entry.stat().map_err(failed)?;
        if !stat.same_inode(expected) || (stat.mode, stat.ids()) != (expected.mode, expected.ids())
        {
            return Err(FolderError::Unstable(self.path().join(name)));
        }
        // RACE: a user's change of the same attribute between the look and this call is overwritten.
        change(&entry).and_then(|()| entry.stat()).map_err(failed)
    }

    /// Sets the modification time of this directory.
    ///
    /// # Errors
    /// `Blocked` without ownership.
    pub fn set_own_mtime(&self, mtime: Time) -> Result<()> {
        let set = self.handle.set_mtime_pinned(mtime);
        set.map_err(|errno| FolderError::from_errno(self.path().clone(), errno))
    }

    /// Sets only the mode of this directory; an access list stays as it is, except for its mask.
    ///
    /// # Errors
    /// `Blocked` without ownership.
    pub fn set_own_mode(&self, mode: u16) -> Result<Stat> {
        let set = self.handle.set_mode_pinned(mode);
        set.map_err(|errno| FolderError::from_errno(self.path().clone(), errno))?;
        self.stat_self()
    }
}

impl File {
    /// Sets the change time to now, and changes nothing else.
    ///
    /// # Errors
    /// Without ownership.
    pub fn touch(&self) -> std::result::Result<(), Errno> {
        self.handle.set_mode(self.stat()?.mode)
    }

    /// Changes owner, mode and time from `stat` to `wanted`, where they differ and the daemon may.
    ///
    /// # Errors
    /// Without ownership.
    pub fn set_properties(&self, stat: Stat, wanted: Properties) -> std::result::Result<(), Errno> {
        set_properties(&self.handle, stat, wanted)
    }
}

fn set_properties(
    entry: &FileHandle,
    stat: Stat,
    wanted: Properties,
) -> std::result::Result<(), Errno> {
    let Properties { mode, mtime, owner, lists } = wanted;
    let mode = stat.kind.mask_mode(mode);
    // The owner goes first: the new mode must not give rights to the old owner.
    if let Some(ids) = owner {
        set_owner_if_allowed(entry, stat.ids(), ids)?;
    }
    // With an access list, the group bits of the mode do not show the group's rights.
    let may_differ = stat.masked_mode() != mode || mode & 0o070 != 0;
    match lists {
        _ if stat.kind == Kind::Symlink => {}
        Some(lists) => set_rights(entry, stat.kind, mode, &lists)?,
        None if may_differ && own_mode(entry, &stat)? != mode => set_mode(entry, mode)?,
        None => {}
    }
    if stat.kind != Kind::Directory && stat.mtime != mtime {
        entry.set_mtime_pinned(mtime)?;
    }
    Ok(())
}

/// Changes the owner of an open file, if it is not right already. If the daemon may not
/// do so or the file system has no owners, the old owner stays; that concerns this host only and is
/// no error.
pub(super) fn set_owner_if_allowed(
    thing: &FileHandle,
    from: Ids,
    ids: Ids,
) -> std::result::Result<(), Errno> {
    let owner = (from.uid != ids.uid).then_some(ids.uid);
    let group = (from.gid != ids.gid).then_some(ids.gid);
    if owner.is_none() && group.is_none() {
        return Ok(());
    }
    // A daemon that is not root may still choose among the groups that it is in.
    let given = thing.set_owner(owner, group).or_else(|errno| match (owner, group) {
        (Some(_), Some(_)) if is_unsupported(errno) => thing.set_owner(None, group).and(Err(errno)),
        _ => Err(errno),
    });
    match given {
        Err(errno) if is_unsupported(errno) => {
            log::debug!("event=owner_not_set uid={} gid={} error=\"{errno}\"", ids.uid, ids.gid);
            Ok(())
        }
        other => other,
    }
}
