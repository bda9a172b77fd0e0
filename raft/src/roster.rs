//! The last committed members, stored in the file `peers` of the state directory.
//!
//! It is written when a node joins, because its log is still empty and has no keys, and after each
//! change of the members. At a start the log is known to be committed only up to the last
//! checkpoint; without this file the node would admit members that were removed since.

use crate::checked_file::{CheckedFile, Stored};
use crate::disk::{Disk, DiskError, DiskResult};
use crate::net::Vouched;

const FILE: CheckedFile = CheckedFile { path: "peers", magic: *b"PBOXPRS\n" };

/// Stores the members durably.
///
/// # Errors
/// When the disk is full or failed.
pub(crate) fn store<D: Disk>(disk: &D, vouched: &Vouched) -> DiskResult<()> {
    FILE.store(disk, vouched)
}

/// Loads the stored members, if there are any. A damaged file counts as missing: the node then
/// waits until it is admitted again.
///
/// # Errors
/// When the disk failed.
pub(crate) fn load<D: Disk>(disk: &D) -> Result<Option<Vouched>, DiskError> {
    Ok(match FILE.load::<_, Vouched>(disk)? {
        Stored::Absent => None,
        Stored::Value(vouched) if vouched.members.is_sound() => Some(vouched),
        Stored::Value(_) | Stored::Damaged => {
            log::error!("event=peers_damaged file={:?}", FILE.path);
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Fingerprint, Index};
    use pickbox_raft_core::members::Members;

    use super::*;
    use crate::disk::sim::{Fault, Keep, SimDisk};

    fn vouched(at: u64) -> Vouched {
        let members = Members::bootstrap("node1".into(), "host:1".into(), Fingerprint([1; 32]));
        Vouched { at: Index::new(at), members }
    }

    /// A power cut leaves the former list or the new one. A damaged file gives none.
    #[test]
    fn what_was_told_is_read_back_or_is_none() {
        for operation in 0..6 {
            for seed in 0..20 {
                let disk = SimDisk::new();
                assert_eq!(load(&disk).unwrap(), None);
                store(&disk, &vouched(1)).unwrap();
                disk.fail_at(disk.operations() + operation, Fault::PowerOff);
                let stored = store(&disk, &vouched(2));
                disk.clear_faults();
                disk.restart(Keep::Any(seed));
                let found = load(&disk).unwrap().unwrap();
                assert!(found == vouched(2) || found == vouched(1) && stored.is_err());
            }
        }
        let disk = SimDisk::new();
        store(&disk, &vouched(1)).unwrap();
        let whole = disk.peek(FILE.path).unwrap();
        for offset in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[offset] ^= 1;
            assert_eq!(FILE.decode::<Vouched>(&damaged), None, "flip at {offset}");
            assert_eq!(FILE.decode::<Vouched>(&whole[..offset]), None, "cut at {offset}");
        }
    }
}
