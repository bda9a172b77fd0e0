//! Decides what a user may do with a file, as the kernel does (`path_resolution(7)`, acl(5)).

use pickbox_types::access_list::AccessList;
use pickbox_types::owner::Ids;
use pickbox_types::stat::Kind;

const WRITE: u16 = 0o2;
const SEARCH: u16 = 0o1;

/// A user of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocalUser {
    pub(super) uid: u32,
    /// Its groups, as far as the daemon can see them.
    pub(super) groups: Vec<u32>,
}

/// Everything that decides access to one file or directory.
#[derive(Clone, Debug)]
pub(super) struct FilePermissions {
    pub(super) kind: Kind,
    /// The mode on the disk. With an ACL, its bits for the group are the mask.
    pub(super) mode: u16,
    pub(super) owner: Ids,
    /// The permissions of the owning group, in three bits.
    pub(super) owning_group: u16,
    /// The named users and groups of its ACL.
    pub(super) acl: AccessList<u32>,
}

/// Whether a user gets into a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WayIn {
    /// The user may search it and all directories above it.
    Open,
    /// Only through a group that the user is not known to have. A service can be given groups that the user
    /// database does not list.
    ThroughGroup,
    /// It is in the data of a service. The service's accounts reach that through mounts, whatever lies above it.
    ThroughMount,
}

impl LocalUser {
    /// Whether the user may look up names in this directory.
    pub(super) fn may_search(&self, directory: &FilePermissions) -> bool {
        self.may(directory, SEARCH)
    }

    /// The way into a directory, given the way into its parent; `None` if there is none.
    pub(super) fn enter(&self, directory: &FilePermissions, above: WayIn) -> Option<WayIn> {
        match directory.kind {
            Kind::Directory if above == WayIn::ThroughMount => Some(above),
            Kind::Directory if self.may_search(directory) => Some(above),
            Kind::Directory if (directory.mode >> 3) & SEARCH != 0 => Some(WayIn::ThroughGroup),
            _ => None,
        }
    }

    /// Whether the user may write this file, or in this directory, given the way into its parent. Unless that is
    /// [`WayIn::Open`], only the user's own files count: they show that the user gets there.
    pub(super) fn may_write(&self, file: &FilePermissions, above: WayIn) -> bool {
        let wanted = match file.kind {
            Kind::Directory => WRITE | SEARCH,
            Kind::File => WRITE,
            Kind::Symlink | Kind::Special => return false,
        };
        file.owner.uid == self.uid || (above == WayIn::Open && self.may(file, wanted))
    }

    fn may(&self, file: &FilePermissions, wanted: u16) -> bool {
        let allows = |bits: u16| bits & wanted == wanted;
        let mask = file.mode >> 3;
        // The owner can change the mode.
        if file.owner.uid == self.uid {
            return true;
        }
        if let Some((_, bits)) = file.acl.users.iter().find(|(uid, _)| *uid == self.uid) {
            return allows(bits & mask);
        }
        let groups = file.acl.groups.iter().copied().chain([(file.owner.gid, file.owning_group)]);
        let mut own = groups.filter(|(gid, _)| self.groups.contains(gid)).peekable();
        if own.peek().is_none() {
            return allows(file.mode);
        }
        own.any(|(_, bits)| allows(bits & mask))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> LocalUser {
        LocalUser { uid: 33, groups: vec![33, 50] }
    }

    fn directory(mode: u16, uid: u32, gid: u32) -> FilePermissions {
        let (owner, owning_group) = (Ids { uid, gid }, (mode >> 3) & 0o7);
        let acl = AccessList::default();
        FilePermissions { kind: Kind::Directory, mode, owner, owning_group, acl }
    }

    /// Source: `path_resolution(7)`: only the first class that matches counts.
    #[test]
    fn the_owner_the_group_or_others_may_write() {
        for (mode, uid, gid, expected) in [
            (0o555, 33, 0, true),
            (0o775, 0, 50, true),
            (0o1777, 0, 0, true),
            (0o775, 0, 0, false),
            (0o757, 0, 50, false),
            (0o766, 0, 50, false),
        ] {
            let may = user().may_write(&directory(mode, uid, gid), WayIn::Open);
            assert_eq!(may, expected, "{mode:o} {uid}:{gid}");
        }
        let link = FilePermissions { kind: Kind::Symlink, ..directory(0o777, 0, 0) };
        assert!(!user().may_write(&link, WayIn::Open), "its mode means nothing");
    }

    /// Source: acl(5), "Access check algorithm".
    #[test]
    fn an_acl_counts_as_far_as_its_mask_allows() {
        let may = |mode, gid, users: &[(u32, u16)], groups: &[(u32, u16)]| {
            let (users, groups) = (users.to_vec(), groups.to_vec());
            let acl = AccessList { users, groups, ..AccessList::default() };
            let file = FilePermissions { acl, owning_group: 0o5, ..directory(mode, 0, gid) };
            user().may_write(&file, WayIn::Open)
        };
        assert!(may(0o770, 0, &[(33, 7)], &[]) && may(0o770, 33, &[], &[(50, 7)]));
        assert!(!may(0o750, 0, &[(33, 7)], &[]), "the mask forbids it");
        assert!(!may(0o777, 0, &[(33, 5)], &[(50, 7)]), "the entry of the user decides");
        assert!(!may(0o770, 50, &[(34, 7)], &[]), "the mask is not the group's permission");
    }

    #[test]
    fn behind_a_foreign_group_only_own_files_count() {
        assert_eq!(user().enter(&directory(0o700, 0, 0), WayIn::Open), None);
        let way = user().enter(&directory(0o770, 0, 9), WayIn::Open).unwrap();
        assert_eq!(user().enter(&directory(0o755, 0, 0), way), Some(WayIn::ThroughGroup));
        assert!(!user().may_write(&directory(0o777, 0, 0), way));
        assert!(user().may_write(&directory(0o755, 33, 9), way));
    }
}
