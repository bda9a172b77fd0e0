//! How modes, access lists and owners act on each other (acl(5), xattr(7)).

use rustix::io::Errno;

use super::volume::{Inode, Result};
use crate::Kind;
use crate::access_list::{ACCESS, DEFAULT};

/// The user whom the daemon runs as. It is not privileged: other users' files are not its to change.
const DAEMON_UID: u32 = 0;
const HEADER_BYTES: usize = 4;
const ENTRY_BYTES: usize = 8;
/// The tags of the entries that the mode shows.
const OWNER: u8 = 0x01;
const OWNING_GROUP: u8 = 0x04;
const MASK: u8 = 0x10;
const OTHERS: u8 = 0x20;

/// The rights in a list that the mode shows, each with its position in the mode.
fn shown(list: &mut [u8]) -> impl Iterator<Item = (&mut u8, u16)> {
    let entries = list.get_mut(HEADER_BYTES..).unwrap_or_default().as_chunks_mut::<ENTRY_BYTES>().0;
    let group = if entries.iter().any(|[tag, ..]| *tag == MASK) { MASK } else { OWNING_GROUP };
    entries.iter_mut().filter_map(move |[tag, _, rights, ..]| match *tag {
        OWNER => Some((rights, 6)),
        OTHERS => Some((rights, 0)),
        tag => (tag == group).then_some((rights, 3)),
    })
}

fn rights_at(mode: u16, shift: u16) -> u8 {
    u8::try_from(mode >> shift & 0o7).unwrap_or_default()
}

impl Inode {
    /// Only the owner may change mode, times and access lists, or take a lease.
    pub(super) fn check_daemon_owns(&self) -> Result<()> {
        if self.uid == DAEMON_UID { Ok(()) } else { Err(Errno::PERM) }
    }

    /// An attribute of users needs the permission to write, which only the owner has here.
    pub(super) fn check_daemon_changes(&self, attribute: &[u8]) -> Result<()> {
        self.check_daemon_owns()
            .map_err(|errno| if attribute.starts_with(b"user.") { Errno::ACCESS } else { errno })
    }

    /// As chmod(2): the access list follows.
    pub(super) fn set_mode(&mut self, mode: u16) {
        self.mode = mode;
        if let Some(list) = self.attributes.get_mut(ACCESS) {
            shown(list).for_each(|(rights, shift)| *rights = rights_at(mode, shift));
        }
    }

    /// Whether an inode of this kind can have the attribute.
    pub(super) fn check_attribute(&self, name: &[u8]) -> Result<()> {
        match self.kind() {
            Kind::Symlink => Err(Errno::OPNOTSUPP),
            Kind::File | Kind::Special if name == DEFAULT => Err(Errno::ACCESS),
            _ => Ok(()),
        }
    }

    /// As setxattr(2): an access list sets the mode, and is stored only if it says more than that.
    pub(super) fn set_attribute(&mut self, name: &[u8], value: &[u8]) {
        let mut value = value.to_vec();
        if name == ACCESS {
            let bits = shown(&mut value).map(|(rights, shift)| u16::from(*rights) << shift);
            self.mode = self.mode & !0o777 | bits.sum::<u16>();
            if value.len() <= HEADER_BYTES + 3 * ENTRY_BYTES {
                self.attributes.remove(name);
                return;
            }
        }
        self.attributes.insert(name.to_vec(), value);
    }

    /// Gives a new inode the default list of its directory, limited by the mode that it was created with.
    pub(super) fn inherit_lists(&mut self, directory: &Self) {
        let default = directory.attributes.get(DEFAULT).filter(|_| self.kind() != Kind::Symlink);
        let Some(mut list) = default.cloned() else { return };
        if self.kind() == Kind::Directory {
            self.set_attribute(DEFAULT, &list);
        }
        shown(&mut list).for_each(|(rights, shift)| *rights &= rights_at(self.mode, shift));
        self.set_attribute(ACCESS, &list);
    }
}
