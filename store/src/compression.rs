//! Compression by zstd, where it pays: for pieces of contents, and for changes in the log.

use std::cell::RefCell;

use zstd::bulk::{Compressor, Decompressor};

/// The fastest of zstd's ordinary levels: it keeps up with a gigabit link.
const LEVEL: i32 = 1;
/// Bytes from the middle that are compressed on trial.
const SAMPLE_BYTES: usize = 8 * 1024;

thread_local! {
    // Setting up a context takes longer than compressing a sample.
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = RefCell::new(Compressor::new(LEVEL).ok());
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The bytes compressed, if that saves a tenth of a sample and of the whole.
pub(crate) fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let sample = bytes.chunks(SAMPLE_BYTES).nth(bytes.len() / SAMPLE_BYTES / 2)?;
    let packed = shrunk(sample)?;
    if sample.len() == bytes.len() { Some(packed) } else { shrunk(bytes) }
}

fn shrunk(bytes: &[u8]) -> Option<Vec<u8>> {
    let packed = COMPRESSOR.with_borrow_mut(|context| context.as_mut()?.compress(bytes).ok())?;
    (packed.len() < bytes.len() - bytes.len() / 10).then_some(packed)
}

/// Inflates into `room`, and never beyond it. Returns whether the bytes are valid and fill it exactly.
pub(crate) fn inflate(packed: &[u8], room: &mut [u8]) -> bool {
    DECOMPRESSOR
        .with_borrow_mut(|context| context.decompress_to_buffer(packed, room))
        .is_ok_and(|len| len == room.len())
}
