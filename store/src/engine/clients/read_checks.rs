//! Checks what clients read from files of the folder. A client notices wrong bytes too, but does not tell the daemon,
//! which would send the same bytes again.

use std::collections::VecDeque;

use super::content_reads::ContentRange;
use crate::content_id::ContentId;
use crate::folder::Stat;
use crate::hasher::Hasher;

/// Reads that are followed at a time, and files that are remembered as failed.
const READS_MAX: usize = 64;
const FAILED_MAX: usize = 1_024;
/// How long a file is not read from after it failed. By then the content worker has checked it.
const FAILED_MS: u64 = 3_600_000;

/// The reads of contents with several pieces that are under way, and the files that failed; the newest first.
#[derive(Debug, Default)]
pub(super) struct ReadChecks {
    reads: VecDeque<RunningRead>,
    failed: VecDeque<(Stat, u64)>,
}

#[derive(Debug)]
struct RunningRead {
    content: ContentId,
    /// The bytes before this offset are hashed.
    offset: u64,
    hasher: Hasher,
}

impl ReadChecks {
    /// Takes in a piece. False if it is the last one of a read in order, and the pieces are not the content.
    pub(super) fn accepts(&mut self, range: ContentRange, data: &[u8]) -> bool {
        if range.is_whole() {
            return true;
        }
        let ContentRange { content, size, offset } = range;
        let at =
            self.reads.iter().position(|read| (read.content, read.offset) == (content, offset));
        let mut hasher = match at.and_then(|at| self.reads.remove(at)) {
            Some(read) => read.hasher,
            None if offset == 0 => Hasher::default(),
            None => return true,
        };
        hasher.update(data);
        let offset = offset.saturating_add(u64::try_from(data.len()).unwrap_or(u64::MAX));
        if offset >= size {
            return hasher.finish() == content;
        }
        self.reads.truncate(READS_MAX - 1);
        self.reads.push_front(RunningRead { content, offset, hasher });
        true
    }

    /// A file gave other bytes than its content, or an error.
    pub(super) fn fail(&mut self, stat: Stat, now_ms: u64) {
        self.failed.truncate(FAILED_MAX - 1);
        self.failed.push_front((stat, now_ms + FAILED_MS));
    }

    pub(super) fn has_failed(&self, stat: &Stat, now_ms: u64) -> bool {
        self.failed.iter().any(|(it, until_ms)| it.same_content_hint(stat) && now_ms < *until_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::clients::content_reads::CAT_PIECE_BYTES;

    #[test]
    fn reads_of_one_content_are_checked_each_by_itself() {
        let piece = usize::try_from(CAT_PIECE_BYTES).unwrap();
        let (sound, mut rotten) = (vec![1; 2 * piece + 1], vec![1; 2 * piece + 1]);
        rotten[7] = 0;
        let (content, size) = (ContentId::of(&sound), 2 * CAT_PIECE_BYTES + 1);
        let (mut checks, mut refused) = (ReadChecks::default(), Vec::new());
        for number in 0..3 {
            for bytes in [&sound, &rotten] {
                let offset = u64::try_from(number * piece).unwrap();
                let data = bytes.chunks(piece).nth(number).unwrap();
                if !checks.accepts(ContentRange { content, size, offset }, data) {
                    refused.push(number);
                }
            }
        }
        assert_eq!(refused, [2]);
    }
}
