//! A small file of the state directory that holds one value, behind a magic number and a checksum.

use std::io::IoSlice;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::disk::{Disk, DiskFile, DiskResult};

/// Magic and CRC.
const HEADER_BYTES: usize = 12;
/// The longest file: a list of 64 members and 64 tokens, each below 1 KiB.
const BYTES_MAX: usize = 256 * 1024;

/// The name of such a file, and the bytes with which it begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedFile {
    pub(crate) path: &'static str,
    pub(crate) magic: [u8; 8],
}

/// What a disk has of such a file.
#[derive(Debug)]
pub(crate) enum Stored<T> {
    Absent,
    Damaged,
    Value(T),
}

impl CheckedFile {
    /// Replaces the file durably. After a power cut it has the former value or the new one.
    pub(crate) fn store<D: Disk>(self, disk: &D, value: &impl Serialize) -> DiskResult<()> {
        let unfinished = format!("{}.tmp", self.path);
        remove(disk, &unfinished)?;
        let file = disk.create(&unfinished)?;
        // Serializing our own types into memory cannot fail.
        let body = postcard::to_vec(value).unwrap_or_default();
        let crc = crc32fast::hash(&body).to_le_bytes();
        file.write_at(&[IoSlice::new(&self.magic), IoSlice::new(&crc), IoSlice::new(&body)], 0)?;
        file.sync_data()?;
        disk.rename(&unfinished, self.path)?;
        disk.sync_dir("")
    }

    /// Removes the file durably, if it exists.
    pub(crate) fn remove<D: Disk>(self, disk: &D) -> DiskResult<()> {
        remove(disk, self.path)?;
        disk.sync_dir("")
    }

    pub(crate) fn load<D: Disk, T: DeserializeOwned>(self, disk: &D) -> DiskResult<Stored<T>> {
        let file = match disk.open(self.path) {
            Err(error) if error.is_not_found() => return Ok(Stored::Absent),
            file => file?,
        };
        let mut bytes = vec![0; BYTES_MAX];
        let length = file.read_at(&mut bytes, 0)?;
        let value = bytes.get(..length).and_then(|bytes| self.decode(bytes));
        Ok(value.map_or(Stored::Damaged, Stored::Value))
    }

    /// The value in the bytes of a whole file.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Option<T> {
        let (header, body) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let crc = header.strip_prefix(&self.magic)?;
        if crc != crc32fast::hash(body).to_le_bytes() {
            return None;
        }
        let (value, rest) = postcard::take_from_bytes(body).ok()?;
        rest.is_empty().then_some(value)
    }
}

fn remove<D: Disk>(disk: &D, path: &str) -> DiskResult<()> {
    match disk.remove(path) {
        Err(error) if error.is_not_found() => Ok(()),
        other => other,
    }
}
