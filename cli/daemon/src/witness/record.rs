//! The file `witness` in the state directory: which token the witness has used, and whether it is out for good.

use std::io::IoSlice;

use pickbox_base::exit::AnyError;
use pickbox_raft::disk::{Disk, DiskFile, DiskResult};
use pickbox_raft::identity::Identity;
use serde::{Deserialize, Serialize};

use crate::readmission::{self, remove};

/// The name of the record in the state directory.
pub(crate) const RECORD_FILE: &str = "witness";
/// The longest record.
const BYTES_MAX: usize = 16 * 1024;
/// Only a server has these files.
const OF_SERVERS: [&str; 2] = ["index.redb", readmission::MARK];

/// What a witness remembers beside its log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The public key of the last token with which it has asked to join.
    pub(super) token: Option<[u8; 32]>,
    /// Why its state must never vote again.
    pub(super) out: Option<String>,
}

impl Record {
    /// Reads the record. A damaged one may have said that the witness is out, so it counts as that.
    pub(super) fn load<D: Disk>(disk: &D) -> Result<Self, AnyError> {
        let file = match disk.open(RECORD_FILE) {
            Err(error) if error.is_not_found() => return Ok(Self::default()),
            file => file?,
        };
        let mut bytes = vec![0; BYTES_MAX];
        let length = file.read_at(&mut bytes, 0)?;
        let record = serde_json::from_slice(bytes.get(..length).unwrap_or_default());
        let damaged =
            || Self { token: None, out: Some(format!("its file {RECORD_FILE:?} is corrupt")) };
        Ok(record.unwrap_or_else(|_| damaged()))
    }

    /// Writes the record durably.
    pub(super) fn store<D: Disk>(&self, disk: &D) -> Result<(), AnyError> {
        Ok(replace(disk, RECORD_FILE, &serde_json::to_vec(self)?)?)
    }
}

/// Replaces a file durably. After a crash it has the old bytes or the new ones.
fn replace<D: Disk>(disk: &D, path: &str, bytes: &[u8]) -> DiskResult<()> {
    let unfinished = format!("{path}.tmp");
    remove(disk, &unfinished)?;
    let file = disk.create(&unfinished)?;
    file.write_at(&[IoSlice::new(bytes)], 0)?;
    file.sync_data()?;
    disk.rename(&unfinished, path)?;
    disk.sync_dir("")
}

/// Whether a witness has used this state directory, even if it has not joined or is out.
pub(crate) fn is_of_witness<D: Disk>(disk: &D) -> bool {
    disk.open(RECORD_FILE).is_ok()
        || matches!(Identity::load(disk), Ok(Some(it)) if it.node.is_witness())
}

/// Whether a server has used this state directory, even if its identity is missing or damaged.
pub(super) fn is_of_server<D: Disk>(disk: &D) -> bool {
    OF_SERVERS.iter().any(|path| disk.open(path).is_ok())
        || matches!(Identity::load(disk), Ok(Some(it)) if !it.node.is_witness())
}

#[cfg(test)]
mod tests {
    use pickbox_raft::disk::sim::{Fault, Keep, SimDisk};

    use super::*;

    #[test]
    fn a_power_cut_leaves_the_old_record_or_the_new_one() {
        let old = Record { token: Some([1; 32]), out: None };
        let new = Record { out: Some("it is old".to_owned()), ..old.clone() };
        for operation in 0..7 {
            for seed in 0..20 {
                let disk = SimDisk::new();
                old.store(&disk).unwrap();
                disk.fail_at(disk.operations() + operation, Fault::PowerOff);
                let is_done = new.store(&disk).is_ok();
                disk.clear_faults();
                disk.restart(Keep::Any(seed));
                let found = Record::load(&disk).unwrap();
                assert!(found == new || (found == old && !is_done), "{found:?}");
            }
        }
    }

    #[test]
    fn a_damaged_record_keeps_the_witness_out() {
        let disk = SimDisk::new();
        assert!(!is_of_witness(&disk) && Record::load(&disk).unwrap().out.is_none());
        replace(&disk, RECORD_FILE, b"{\"token\":null,\"out\":\"it is").unwrap();
        assert!(Record::load(&disk).unwrap().out.is_some());
        assert!(is_of_witness(&disk) && !is_of_server(&disk));
    }
}
