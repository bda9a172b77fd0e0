//! Finds the long runs of zeros in a content, so that an archive can leave them out.
//!
//! They are found in the bytes and not on a disk, so every node finds the same ones.

use std::io::{self, Write};
use std::ops::Range;

/// A hole begins and ends at a multiple of this, or ends with the file.
const BLOCK_BYTES: u64 = 4096;
/// The shortest hole.
const HOLE_BYTES_MIN: u64 = 32 * 1024;
/// Not every program reads a sparse entry. So a file gets one only if its holes are this part of it, or this large.
const WORTH_DIVISOR: u64 = 4;
const WORTH_BYTES: u64 = 16 << 20;
/// Most parts with data. The rest of a file with more is taken as data.
const PARTS_MAX: usize = 1 << 16;

/// The parts of a content that are not holes, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DataParts(pub(crate) Vec<Range<u64>>);

/// Takes a content in pieces of any size.
#[derive(Debug, Default)]
pub struct HoleFinder {
    parts: Vec<Range<u64>>,
    size: u64,
}

impl HoleFinder {
    /// Whether a content of this size can have a hole.
    #[must_use]
    pub fn is_needed(size: u64) -> bool {
        size >= HOLE_BYTES_MIN
    }

    /// Takes the next bytes.
    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let start = self.size - self.size % BLOCK_BYTES;
            let room = usize::try_from(start + BLOCK_BYTES - self.size).unwrap_or(usize::MAX);
            let (block, rest) = bytes.split_at(room.min(bytes.len()));
            if block.iter().any(|byte| *byte != 0) {
                let is_full = self.parts.len() >= PARTS_MAX;
                match self.parts.last_mut() {
                    Some(last) if is_full || start < last.end + HOLE_BYTES_MIN => {
                        last.end = start + BLOCK_BYTES;
                    }
                    _ => self.parts.push(start..start + BLOCK_BYTES),
                }
            }
            self.size += u64::try_from(block.len()).unwrap_or_default();
            bytes = rest;
        }
    }

    /// The parts with data; `None` if the holes are not worth it.
    #[must_use]
    pub fn finish(mut self) -> Option<DataParts> {
        if let Some(last) = self.parts.last_mut() {
            last.end = last.end.min(self.size);
        }
        let holes = self.size - self.parts.iter().map(|part| part.end - part.start).sum::<u64>();
        let is_worth = holes >= HOLE_BYTES_MIN.max(WORTH_BYTES.min(self.size / WORTH_DIVISOR));
        is_worth.then_some(DataParts(self.parts))
    }
}

impl Write for HoleFinder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn the_parts_have_all_data_however_the_bytes_come(
            size in 150_000..300_000_usize, marks in prop::collection::vec(0..300_000_usize, 0..3), piece in 1_000..70_000_usize,
        ) {
            let mut bytes = vec![0; size];
            let marks: Vec<_> = marks.into_iter().filter(|at| *at < size).collect();
            for at in &marks {
                bytes[*at] = 1;
            }
            let found = |piece| {
                let mut finder = HoleFinder::default();
                bytes.chunks(piece).for_each(|piece| finder.update(piece));
                finder.finish().unwrap()
            };
            let parts = found(piece);
            prop_assert_eq!(&parts, &found(size));
            prop_assert!(marks.iter().all(|at| parts.0.iter().any(|part| part.contains(&u64::try_from(*at).unwrap()))));
            prop_assert!(parts.0.iter().all(|part| part.end <= u64::try_from(size).unwrap()));
        }
    }
}
