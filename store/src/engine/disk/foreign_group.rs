//! Keeps a group's rights from going to other people when a node does not replicate owners (`--owners own`).
//!
//! Such a node gives a new file the group that the kernel would: that of the daemon, or that of a set-group-ID
//! directory. Any other group is *foreign*: its rights would go to different people. So a foreign group counts as
//! having no more rights than everybody.

use pickbox_fs::{AccountUnknown, Dir, with_group};
use pickbox_types::access_list::RIGHTS;
use pickbox_types::owner::{AccountKind, Owner, OwnerRule};
use pickbox_types::stat::Stat;

use crate::engine::state::Engine;
use crate::placed::Seen;

/// A directory with this bit passes its group on to new entries (inode(7)).
pub(super) const SET_GROUP_ID: u16 = 0o2000;

impl Engine {
    /// The rights of the owning group that go into the log; `None` for those of the mode. `listed` are its rights by an
    /// access list. For a foreign group they are reduced to those of everybody.
    pub(in crate::engine) fn group_rights(
        &self,
        dir: &Dir,
        stat: &Stat,
        known: Option<&Seen>,
        listed: Option<u16>,
    ) -> Option<u16> {
        let rights = listed.unwrap_or(stat.mode >> 3 & RIGHTS);
        let others = stat.mode & RIGHTS;
        // Rights that the log has already, as from a version that did not reduce them, are not taken back. Otherwise an
        // upgrade would send a `chmod` that locks the group out on all hosts. That holds only while group and mode are
        // as they were, and the row has just these rights. After a `chgrp` or `chmod` they are a new grant, and a row
        // whose rights were reduced must not get them back by a second look.
        let is_agreed = |known: &Seen| {
            (known.stat.gid, known.stat.mode) == (stat.gid, stat.mode)
                && known.attributes().mode >> 3 & RIGHTS == rights
        };
        // With replicated owners, the group goes along with its rights.
        let travels = self.disk.owners.rule == OwnerRule::Keep
            // The group may do no more than everybody.
            || rights & !others == 0
            // The group is not foreign.
            || self.gives_group(dir, stat.gid)
            // The log has these rights already, under this name or another.
            || known.is_some_and(is_agreed)
            || self.seen_elsewhere(stat).as_ref().is_some_and(is_agreed);
        if travels { listed } else { Some(rights & others) }
    }

    /// What was last seen of a file that may have been renamed.
    pub(in crate::engine) fn seen_elsewhere(&self, stat: &Stat) -> Option<Seen> {
        let id = self.tables().ok()?.of_inode(stat.ino).ok()??;
        self.row(id).ok()??.seen.filter(|seen| seen.stat.same_inode(stat))
    }

    /// The mode to set for a file to which another node gave this owner, although this node cannot set it. The group
    /// keeps rights beyond everybody's only if it is the daemon's own group, or the one that the top of the folder
    /// passes on. The file's own directory is not known here.
    pub(super) fn mode_without_owner(
        &mut self,
        mode: u16,
        owner: &Owner,
    ) -> Result<u16, AccountUnknown> {
        let closed = with_group(mode, mode >> 3 & mode);
        // A daemon that sends owners normally runs as root. So group 0 is that daemon's own, and this daemon's group
        // stands for it. If `closed` takes nothing away, the group does not matter, and the file need not wait for a
        // look-up.
        if closed == mode || owner.group.id() == 0 {
            return Ok(mode);
        }
        let gid = self.disk.owners.accounts.owner_id(AccountKind::Group, &owner.group)?;
        // A result of 0 means that this host lacks the group.
        Ok(if gid != 0 && self.gives_group(self.disk.folder.root(), gid) { mode } else { closed })
    }

    /// Whether files that this daemon places in a directory may get this group. The daemon's own group, which staging
    /// has, counts in every directory, also in a set-group-ID one.
    fn gives_group(&self, dir: &Dir, gid: u32) -> bool {
        self.disk.staging.stat_self().is_ok_and(|own| own.gid == gid)
            || dir.stat_self().is_ok_and(|dir| dir.mode & SET_GROUP_ID != 0 && dir.gid == gid)
    }
}
