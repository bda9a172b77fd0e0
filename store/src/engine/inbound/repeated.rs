//! Small contents that several waiting files have in common, such as equal thumbnails or licences.
//!
//! A file that is placed takes its content out of staging, so the next equal file would have to fetch it again. Under
//! `order=strict`, each such fetch also makes all the other files try again, so the work would grow with the square of
//! their number. The bytes are therefore kept in memory for all of them. This is only a cache: a file that misses its
//! content here fetches it as usual.

use std::collections::{BTreeMap, VecDeque};

use pickbox_types::content_id::ContentId;

/// The most bytes that are kept. Beyond that, the oldest contents go.
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// The most contents that are kept, however small they are.
const CONTENTS_MAX: usize = 16 * 1024;

/// The cache of such contents.
#[derive(Debug, Default)]
pub(in crate::engine) struct RepeatedContents {
    bytes: BTreeMap<ContentId, Vec<u8>>,
    oldest_first: VecDeque<ContentId>,
    total: usize,
}

impl RepeatedContents {
    /// Keeps the bytes of a content, which the caller has checked against its id.
    pub(super) fn insert(&mut self, content: ContentId, bytes: Vec<u8>) {
        if self.bytes.contains_key(&content) {
            return;
        }
        self.total += bytes.len();
        self.bytes.insert(content, bytes);
        self.oldest_first.push_back(content);
        while (self.total > BYTES_MAX || self.bytes.len() > CONTENTS_MAX)
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.total -= self.bytes.remove(&oldest).map_or(0, |bytes| bytes.len());
        }
    }

    pub(in crate::engine) fn get(&self, content: ContentId) -> Option<&[u8]> {
        self.bytes.get(&content).map(Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_contents_go_when_the_cache_is_full() {
        let mut cache = RepeatedContents::default();
        let contents = [1, 2, 2, 3].map(|byte| {
            let bytes = vec![byte; BYTES_MAX / 2];
            let content = ContentId::of(&bytes);
            cache.insert(content, bytes);
            content
        });
        let first_bytes = contents.map(|content| cache.get(content).map(|bytes| bytes[0]));
        assert_eq!(first_bytes, [None, Some(2), Some(2), Some(3)]);
    }
}
