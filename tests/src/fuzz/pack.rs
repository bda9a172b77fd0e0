//! A pack of the history and its table, as a crash or a bad disk left them.

use pickbox_store::contents::history::reread_pack;
use pickbox_types::content_id::ContentId;

/// Takes the bytes for both.
pub(super) fn read(bytes: &[u8]) {
    let contents = reread_pack(bytes);
    assert!(contents.iter().map(|data| data.len()).sum::<usize>() <= bytes.len());
}

pub(super) fn examples() -> Vec<Vec<u8>> {
    let record = |data: &[u8; 3]| [&ContentId::of(data).0[..], &3_u32.to_le_bytes(), data].concat();
    vec![[record(b"one"), record(b"two")].concat()]
}
