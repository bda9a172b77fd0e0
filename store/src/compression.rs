//! Compression by zstd, where it pays: for pieces of contents, and for changes in the log.

/// The fastest of zstd's ordinary levels: it keeps up with a gigabit link.
const LEVEL: i32 = 1;
/// Bytes from the middle that are compressed on trial.
const SAMPLE_BYTES: usize = 8 * 1024;

/// The bytes compressed, if that saves a tenth of a sample and of the whole.
pub(crate) fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let sample = bytes.chunks(SAMPLE_BYTES).nth(bytes.len() / SAMPLE_BYTES / 2)?;
    shrunk(sample).and_then(|_| shrunk(bytes))
}

fn shrunk(bytes: &[u8]) -> Option<Vec<u8>> {
    let packed = zstd::bulk::compress(bytes, LEVEL).ok()?;
    (packed.len() < bytes.len() - bytes.len() / 10).then_some(packed)
}

/// Inflates into `room`, and never beyond it. Returns whether the bytes are valid and fill it exactly.
pub(crate) fn inflate(packed: &[u8], room: &mut [u8]) -> bool {
    zstd::bulk::decompress_to_buffer(packed, room).is_ok_and(|len| len == room.len())
}
