//! The file `superseded` in the state directory: the later epochs that keep this node
//! [stopped](pickbox_raft_core::supersession). The recovered hosts may be out of reach at the next start.

use pickbox_raft_core::ids::Epoch;
use pickbox_raft_core::supersession::LaterEpochs;

use crate::checked_file::{CheckedFile, Stored};
use crate::disk::{Disk, DiskResult};

const FILE: CheckedFile = CheckedFile { path: "superseded", magic: *b"PBOXSUP\n" };

/// Stores the later epochs durably. Without any, there is no file.
///
/// # Errors
/// When the disk is full or failed.
pub fn store<D: Disk>(disk: &D, later: &LaterEpochs) -> DiskResult<()> {
    if later.latest().is_some() { FILE.store(disk, later) } else { FILE.remove(disk) }
}

/// The stored epochs that are later than `own`. A damaged file keeps the node stopped.
///
/// # Errors
/// When the disk failed.
pub fn load<D: Disk>(disk: &D, own: Epoch) -> DiskResult<LaterEpochs> {
    Ok(match FILE.load(disk)? {
        Stored::Absent => LaterEpochs::default(),
        Stored::Damaged => {
            log::error!("event=superseded_damaged file={:?}", FILE.path);
            LaterEpochs::unknown(own)
        }
        Stored::Value(later) => LaterEpochs::after(later, own),
    })
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::disk::DiskFile;
    use crate::disk::sim::{Keep, SimDisk};

    #[test]
    fn a_stored_or_damaged_record_keeps_a_node_stopped_until_it_is_removed() {
        let (disk, own) = (SimDisk::new(), Epoch::new(4));
        assert_eq!(load(&disk, own).unwrap().latest(), None);
        let later = LaterEpochs::unknown(Epoch::new(6));
        store(&disk, &later).unwrap();
        disk.restart(Keep::Nothing);
        assert_eq!(load(&disk, own).unwrap(), later);
        disk.open(FILE.path).unwrap().write_at(&[IoSlice::new(b"rot")], 9).unwrap();
        assert_eq!(load(&disk, own).unwrap(), LaterEpochs::unknown(own));
        store(&disk, &LaterEpochs::default()).unwrap();
        disk.restart(Keep::Nothing);
        assert_eq!(load(&disk, own).unwrap().latest(), None);
    }
}
