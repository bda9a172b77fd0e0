//! Access lists (acl(5)) on the disk. If a file has one, the group bits of its mode are the mask,
//! which limits all listed users and groups; the rights of the owning group are an entry of the
//! list. The log gets what the mask leaves of this entry as the group's part of the mode, so no one
//! gets rights elsewhere through a list that does not name them. The rest goes with the list.

use rustix::io::Errno;

use super::inherit::is_unsupported;
use super::{FileHandle, Kind, Stat};
use pickbox_types::access_list::{AccessList, Lists, RIGHTS};

pub(super) const ACCESS: &[u8] = b"system.posix_acl_access";
pub(super) const DEFAULT: &[u8] = b"system.posix_acl_default";

/// The version of the kernel's format.
const VERSION: u32 = 2;
const HEADER_BYTES: usize = 4;
const ENTRY_BYTES: usize = 8;
/// The tags of the entries.
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHERS: u16 = 0x20;
/// The id in entries that are not about a certain user or group.
const NOBODY: u32 = u32::MAX;

/// A list together with its mode: the rights of owner, owning group and others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct PosixAcl {
    mode: u16,
    list: AccessList<u32>,
}

impl PosixAcl {
    /// The list of a file with this mode in the log.
    fn of_file(mode: u16, list: &AccessList<u32>) -> Self {
        Self { mode: mode & 0o777 | list.mode, list: AccessList { mode: 0, ..list.clone() } }
    }

    /// The part of a file's list that its mode in the log does not have.
    fn beyond_mode(self) -> Option<AccessList<u32>> {
        let mode = self.mode & self.list.masked_bits();
        Some(AccessList { mode, ..self.list }).filter(AccessList::is_extended)
    }

    fn read(bytes: &[u8]) -> Self {
        let mut whole = Self::default();
        let entries = bytes.get(HEADER_BYTES..).unwrap_or_default();
        for entry in entries.as_chunks::<ENTRY_BYTES>().0 {
            let [tag, tag_high, rights, rights_high, id @ ..] = *entry;
            let rights = u16::from_le_bytes([rights, rights_high]) & RIGHTS;
            let who = u32::from_le_bytes(id);
            match u16::from_le_bytes([tag, tag_high]) {
                OWNER => whole.mode |= rights << 6,
                OWNING_GROUP => whole.mode |= rights << 3,
                OTHERS => whole.mode |= rights,
                MASK => whole.list.mask = Some(rights),
                USER => whole.list.users.push((who, rights)),
                GROUP => whole.list.groups.push((who, rights)),
                _ => {}
            }
        }
        whole.list.users.sort_unstable();
        whole.list.groups.sort_unstable();
        whole
    }

    /// In the kernel's format: entries in this order, and ordered by number.
    fn write(&self) -> Vec<u8> {
        let Self { mode, list } = self;
        let named = |tag, people: &[(u32, u16)]| -> Vec<_> {
            people.iter().map(|(who, rights)| (tag, *rights, *who)).collect()
        };
        let entries = [
            vec![(OWNER, mode >> 6, NOBODY)],
            named(USER, &list.users),
            vec![(OWNING_GROUP, mode >> 3, NOBODY)],
            named(GROUP, &list.groups),
            list.mask.map(|mask| (MASK, mask, NOBODY)).into_iter().collect(),
            vec![(OTHERS, *mode, NOBODY)],
        ];
        let mut bytes = VERSION.to_le_bytes().to_vec();
        for (tag, rights, who) in entries.concat() {
            bytes.extend(tag.to_le_bytes());
            bytes.extend((rights & RIGHTS).to_le_bytes());
            bytes.extend(who.to_le_bytes());
        }
        bytes
    }

    /// What the owning group itself may do, in three bits; none if the mode of the thing says it.
    fn owning_group(&self) -> Option<u16> {
        self.list.mask.map(|mask| self.mode >> 3 & mask)
    }
}

/// This mode with these rights for the group.
#[must_use]
pub fn with_group(mode: u16, rights: u16) -> u16 {
    mode & !0o070 | (rights & RIGHTS) << 3
}

fn read_acl(thing: &FileHandle, which: &[u8]) -> Result<Option<PosixAcl>, Errno> {
    match thing.attribute(which) {
        // Any other error, a refusal too, leaves it unknown whether there is a list.
        Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(None),
        other => other.map(|bytes| Some(PosixAcl::read(&bytes))),
    }
}

/// The lists of a file, and the rights of its owning group if a list has them instead of the mode.
pub(super) fn lists_of(thing: &FileHandle) -> Result<(Lists<u32>, Option<u16>), Errno> {
    let access = read_acl(thing, ACCESS)?;
    let group = access.as_ref().and_then(PosixAcl::owning_group);
    let access = access.and_then(PosixAcl::beyond_mode);
    let default = read_acl(thing, DEFAULT)?;
    let default = default.map(|whole| AccessList { mode: whole.mode, ..whole.list });
    Ok((Lists { access, default }, group))
}

/// The mode of a file for the log.
pub(super) fn own_mode(thing: &FileHandle, stat: &Stat) -> Result<u16, Errno> {
    let mode = stat.masked_mode();
    let group = read_acl(thing, ACCESS)?.and_then(|whole| whole.owning_group());
    Ok(group.map_or(mode, |rights| with_group(mode, rights)))
}

/// Sets the mode. If the file has an access list, the owning group's entry is changed too.
pub(super) fn set_mode(thing: &FileHandle, mode: u16) -> Result<(), Errno> {
    // This sets the mask, which limits everybody in the list from here on.
    thing.set_mode_pinned(mode)?;
    let rights = mode >> 3 & RIGHTS;
    match read_acl(thing, ACCESS)? {
        Some(whole) if whole.owning_group().is_some_and(|now| now != rights) => {
            let changed = PosixAcl { mode: with_group(whole.mode, rights), ..whole };
            thing.set_attribute(ACCESS, &changed.write())
        }
        _ => Ok(()),
    }
}

/// Sets the mode together with the lists from the log. At no moment does anybody have more rights
/// than by the old or the new settings. Users and groups that this disk cannot name get none.
pub(super) fn set_rights(
    thing: &FileHandle,
    kind: Kind,
    mode: u16,
    lists: &Lists<u32>,
) -> Result<(), Errno> {
    let now = read_acl(thing, ACCESS)?;
    let wanted = lists.access.as_ref().map(|list| PosixAcl::of_file(mode, list));
    let is_held = match &wanted {
        Some(wanted) if now.as_ref() == Some(wanted) => true,
        Some(wanted) => is_set(thing, thing.set_attribute(ACCESS, &wanted.write()))?,
        None => false,
    };
    // Without the list, users with fewer rights than everybody would count as everybody.
    let mode = match &lists.access {
        Some(list) if !is_held => closed(mode, list),
        _ => mode,
    };
    if !is_held && now.is_some() {
        // Without the list, the mask would become the rights of the owning group.
        thing.set_mode_pinned(with_group(mode, 0))?;
        if !is_set(thing, thing.remove_attribute(ACCESS))? {
            return Ok(());
        }
    }
    let mask = wanted.and_then(|wanted| wanted.list.mask).filter(|_| is_held);
    let shown = mask.map_or(mode, |mask| with_group(mode, mask));
    if thing.stat()?.masked_mode() != shown {
        thing.set_mode_pinned(shown)?;
    }
    if kind == Kind::Directory {
        set_default(thing, lists.default.as_ref())?;
    }
    Ok(())
}

/// Writes the lists that are given, each in one call. It removes none, and does nothing on a disk without lists.
pub(super) fn write_lists(thing: &FileHandle, mode: u16, lists: &Lists<u32>) -> Result<(), Errno> {
    let access = lists.access.as_ref().map(|list| (ACCESS, PosixAcl::of_file(mode, list)));
    let default = lists.default.as_ref().map(|list| (DEFAULT, PosixAcl::of_file(0, list)));
    for (which, wanted) in access.into_iter().chain(default) {
        if read_acl(thing, which)?.as_ref() != Some(&wanted) {
            is_set(thing, thing.set_attribute(which, &wanted.write()))?;
        }
    }
    Ok(())
}

/// The mode, reduced so that nobody has more rights than by this list.
fn closed(mode: u16, list: &AccessList<u32>) -> u16 {
    let bits = list.bounds(RIGHTS, |_, _| true);
    mode & (0o7700 | bits << 3 | bits)
}

fn set_default(thing: &FileHandle, wanted: Option<&AccessList<u32>>) -> Result<(), Errno> {
    let now = read_acl(thing, DEFAULT)?;
    let wanted = wanted
        .map(|list| PosixAcl { mode: list.mode, list: AccessList { mode: 0, ..list.clone() } });
    if now == wanted {
        return Ok(());
    }
    let is_held = match &wanted {
        Some(wanted) => is_set(thing, thing.set_attribute(DEFAULT, &wanted.write()))?,
        None => false,
    };
    if !is_held && now.is_some() {
        is_set(thing, thing.remove_attribute(DEFAULT))?;
    }
    Ok(())
}

/// Whether the change was made. It is no error if this disk cannot store it.
fn is_set(thing: &FileHandle, done: Result<(), Errno>) -> Result<bool, Errno> {
    match done {
        Ok(()) => Ok(true),
        // Either the disk refuses lists, or the file is another user's. Only then its mode is refused too.
        Err(Errno::PERM) => thing.set_mode_pinned(thing.stat()?.mode).map(|()| false),
        Err(Errno::NOSPC | Errno::DQUOT | Errno::TOOBIG) => Ok(false),
        Err(errno) if is_unsupported(errno) => Ok(false),
        Err(errno) => Err(errno),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn whole(mode: u16, mask: Option<u16>, users: &[(u32, u16)]) -> PosixAcl {
        let list = AccessList { mask, users: users.to_vec(), ..AccessList::default() };
        PosixAcl { mode, list }
    }

    #[test]
    fn a_right_of_one_user_is_none_of_the_group() {
        assert_eq!(whole(0o600, Some(4), &[(7, 4)]).owning_group(), Some(0));
        assert_eq!(with_group(0o640, 0), 0o600);
        assert_eq!(whole(0o660, Some(4), &[]).owning_group(), Some(4), "the mask bounds it");
        assert_eq!(whole(0o640, None, &[]).owning_group(), None, "the mode says it");
    }

    /// acl(5), and `posix_acl_xattr.h`: the entries in order, each with tag, rights and number.
    #[test]
    fn a_list_is_written_as_the_kernel_wants_it() {
        let bytes = whole(0o640, Some(4), &[(7, 6)]).write();
        let entry = |tag: u8, rights: u8, who: [u8; 4]| [&[tag, 0, rights, 0][..], &who].concat();
        let nobody = [0xff; 4];
        let entries = [
            vec![2, 0, 0, 0],
            entry(1, 6, nobody),
            entry(2, 6, [7, 0, 0, 0]),
            entry(4, 4, nobody),
            entry(16, 4, nobody),
            entry(32, 0, nobody),
        ];
        assert_eq!(bytes, entries.concat());
    }

    proptest! {
        /// Mode and list in the log add up to the list on the disk, whatever the mask is.
        #[test]
        fn a_list_is_split_and_joined_entry_for_entry(
            mode in 0u16..0o1000,
            mask in 0u16..8,
            user in prop::option::of(0u16..8),
        ) {
            let users: Vec<_> = user.map(|rights| (7, rights)).into_iter().collect();
            let on_disk = whole(mode, Some(mask), &users);
            let in_log = with_group(mode, on_disk.owning_group().unwrap());
            let list = on_disk.clone().beyond_mode().unwrap();
            prop_assert_eq!(PosixAcl::of_file(in_log, &list), on_disk);
        }

        /// Any bytes are read without a panic, and a list that was read is written in the same way.
        #[test]
        fn any_bytes_are_read(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let read = PosixAcl::read(&bytes);
            let again = PosixAcl::read(&read.write());
            prop_assert_eq!(again, read);
        }
    }
}
