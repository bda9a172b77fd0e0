//! Keeps long passes over large files from filling the page cache.
//!
//! A transfer or a scrub touches each byte once. Left in the cache, those bytes push out the files that programs use,
//! and each one needs a fresh page, which costs more than the copy itself. So pages are dropped behind the pass, and
//! the kernel uses the same few again.

use std::ops::Range;

use pickbox_fs::File;

/// Bytes behind a pass that stay in the cache. The disk has this long to write them, and a smaller file stays whole.
const KEPT_BYTES: u64 = 32 * 1024 * 1024;
/// A pass drops pages, and starts writing new ones to the disk, each time it has come this far.
pub(crate) const STEP_BYTES: u64 = 8 * 1024 * 1024;

/// Drops what is far behind these bytes, which were just read or written.
pub(crate) fn drop_behind(file: &File, passed: Range<u64>) {
    if let Some(range) = droppable(passed) {
        file.write_behind(range.start, range.end - range.start);
    }
}

/// Ranges overlap, because a page stays while it is being written.
fn droppable(passed: Range<u64>) -> Option<Range<u64>> {
    let step = passed.end - passed.end % STEP_BYTES;
    let end = step.saturating_sub(KEPT_BYTES);
    (passed.start < step && end > 0).then(|| end.saturating_sub(KEPT_BYTES)..end)
}

/// One pass of reads over a file. It drops nothing of a file that was in the cache before: a program may be using that.
#[derive(Debug, Default)]
pub(crate) struct ReadPass {
    was_cached: Option<bool>,
}

impl ReadPass {
    /// Announces a read of `len` bytes at `offset`, and returns the file for it.
    pub(crate) fn over<'f>(&mut self, file: &'f File, offset: u64, len: usize) -> &'f File {
        if self.drops_at(offset, |ahead| file.is_cached_at(ahead)) {
            drop_behind(file, offset..offset + u64::try_from(len).unwrap_or_default());
        }
        file
    }

    /// Asks once, about a byte that the kernel has not read ahead for this pass. A small file needs no answer.
    fn drops_at(&mut self, offset: u64, is_cached_at: impl FnOnce(u64) -> bool) -> bool {
        let is_cached = || is_cached_at(offset.saturating_add(2 * STEP_BYTES));
        offset >= STEP_BYTES && !*self.was_cached.get_or_insert_with(is_cached)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_file_that_was_in_the_cache_stays_there() {
        for was_cached in [true, false] {
            let mut pass = ReadPass::default();
            assert!(!pass.drops_at(0, |_| unreachable!("a small file")));
            assert_eq!(pass.drops_at(STEP_BYTES, |_| was_cached), !was_cached);
            assert_eq!(pass.drops_at(9 * STEP_BYTES, |_| true), !was_cached, "read ahead since");
        }
    }

    proptest! {
        #[test]
        fn a_pass_drops_all_but_its_last_bytes(lengths in prop::collection::vec(1..=2_u64 << 20, 0..200)) {
            let (mut offset, mut dropped, mut calls) = (0, 0, 0);
            for length in lengths {
                let range = droppable(offset..offset + length);
                offset += length;
                if let Some(range) = range {
                    prop_assert!(range.start <= dropped && range.end + KEPT_BYTES <= offset);
                    (dropped, calls) = (range.end, calls + 1);
                }
            }
            prop_assert!(offset - dropped < KEPT_BYTES + STEP_BYTES);
            prop_assert!(calls <= offset / STEP_BYTES);
        }
    }
}
