//! The envelope around an answer with bytes: it compresses the frame where that pays, and says how
//! long the sender took to answer. See docs/internals/format.md.

use std::time::Duration;

use super::message::{BadFrame, FRAME_BYTES_MAX, VERSION};
use crate::compression::{compress, inflate};

/// The first byte of an envelope, in the place of the frame's version.
const TAG: u8 = 2;

/// Puts a frame into an envelope. `held` is asked last: how long the request has been on this node.
pub fn seal(mut frame: Vec<u8>, held: impl FnOnce() -> Duration) -> Vec<u8> {
    let body = frame.get(1..).unwrap_or_default();
    let mut inflated_len = 0;
    if let Some(packed) = compress(body) {
        inflated_len = u32::try_from(body.len()).unwrap_or(u32::MAX);
        frame.splice(1.., packed);
    }
    if let Some(version) = frame.first_mut() {
        *version = TAG;
    }
    // At the end, so that a piece need not be moved.
    frame.extend(inflated_len.to_le_bytes());
    frame.extend(u32::try_from(held().as_micros()).unwrap_or(u32::MAX).to_le_bytes());
    frame
}

/// The frame in an envelope, and how long its request was on the other node. A bare frame is returned as it is.
///
/// # Errors
/// When it declares more bytes than a frame may have, or does not inflate to what it declares.
pub fn open(mut bytes: Vec<u8>) -> Result<(Vec<u8>, Duration), BadFrame> {
    let [version @ TAG, rest @ ..] = bytes.as_mut_slice() else {
        return Ok((bytes, Duration::ZERO));
    };
    *version = VERSION;
    let (rest, held_us) = rest.split_last_chunk().ok_or(BadFrame::Header)?;
    let (body, inflated_len) = rest.split_last_chunk().ok_or(BadFrame::Header)?;
    let held = Duration::from_micros(u32::from_le_bytes(*held_us).into());
    match usize::try_from(u32::from_le_bytes(*inflated_len)) {
        Ok(0) => {
            let len = 1 + body.len();
            bytes.truncate(len);
            Ok((bytes, held))
        }
        Ok(len @ ..FRAME_BYTES_MAX) => {
            let mut frame = vec![VERSION; 1 + len];
            let room = frame.get_mut(1..).unwrap_or_default();
            if inflate(body, room) { Ok((frame, held)) } else { Err(BadFrame::Payload) }
        }
        _ => Err(BadFrame::TooLong),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contents::chunks::tests::noise;

    const HELD: Duration = Duration::from_micros(1_234);

    #[test]
    fn only_what_shrinks_is_compressed() {
        for (body, sent_max) in
            [(noise(1, 100_000), 100_009), (b"text ".repeat(20_000), 100), (vec![], 9)]
        {
            let frame = [vec![VERSION], body].concat();
            let sealed = seal(frame.clone(), || HELD);
            assert!(sealed.len() <= sent_max, "{}", sealed.len());
            assert_eq!(open(sealed), Ok((frame.clone(), HELD)));
            assert_eq!(open(frame.clone()), Ok((frame, Duration::ZERO)));
        }
    }

    #[test]
    fn nothing_inflates_beyond_its_declared_size() {
        let bomb = seal(vec![VERSION; 20 * FRAME_BYTES_MAX], || HELD);
        assert_eq!(open(bomb.clone()), Err(BadFrame::TooLong));
        for mut lying in [bomb, seal(vec![VERSION; 900], || HELD)] {
            let at = lying.len() - 8;
            lying[at..at + 4].copy_from_slice(&1_000_u32.to_le_bytes());
            assert_eq!(open(lying), Err(BadFrame::Payload));
        }
        assert_eq!(open(vec![TAG, 0, 0]), Err(BadFrame::Header));
    }
}
