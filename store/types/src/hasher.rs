//! SHA-256 over a stream of pieces.
//!
//! Uses `ring` rather than `sha2`: the speed is the same on CPUs with SHA instructions and twice as
//! high on others (AVX2 code), where hashing limits a transfer.

use std::fmt;

use ring::digest::{Context, SHA256};

use crate::block_tree::TreeHasher;
use crate::content_id::ContentId;

/// The id of a content that grows by pieces. By default it is the SHA-256.
#[derive(Clone)]
pub struct Hasher(Kind);

#[derive(Clone)]
enum Kind {
    Whole(Context),
    Tree(TreeHasher),
}

impl Default for Hasher {
    fn default() -> Self {
        Self(Kind::Whole(Context::new(&SHA256)))
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hasher")
    }
}

impl Hasher {
    /// One whose result can be compared with this id.
    #[must_use]
    pub fn like(id: ContentId) -> Self {
        if id.is_tree() { Self::tree() } else { Self::default() }
    }

    /// One that gives the root of a [tree](crate::block_tree).
    #[must_use]
    pub fn tree() -> Self {
        Self(Kind::Tree(TreeHasher::default()))
    }

    /// Whether it does.
    #[must_use]
    pub fn is_tree(&self) -> bool {
        matches!(self.0, Kind::Tree(_))
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            Kind::Whole(context) => context.update(bytes),
            Kind::Tree(tree) => tree.update(bytes),
        }
    }

    /// The id of all bytes added.
    #[must_use]
    pub fn finish(self) -> ContentId {
        match self.0 {
            Kind::Whole(context) => {
                ContentId(context.finish().as_ref().first_chunk().copied().unwrap_or_default())
            }
            Kind::Tree(tree) => tree.finish(),
        }
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    #[test]
    fn both_implementations_agree() {
        let bytes: Vec<u8> = (0..70_000u32).map(|n| n.to_le_bytes()[0]).collect();
        let mut hasher = Hasher::default();
        bytes.chunks(1000).for_each(|piece| hasher.update(piece));
        assert_eq!(hasher.finish(), ContentId(Sha256::digest(&bytes).into()));
    }
}
