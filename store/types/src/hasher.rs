//! Hashes a stream of pieces: a [`Hasher`] names new bytes, and a [`ContentCheck`] tells whether bytes are a known content.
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
    /// A hasher that names bytes by the same kind of id as this one.
    #[must_use]
    pub fn like(id: ContentId) -> Self {
        if id.is_tree() { Self::tree() } else { Self::default() }
    }

    /// One that gives the root of a [tree](crate::block_tree).
    #[must_use]
    pub fn tree() -> Self {
        Self(Kind::Tree(TreeHasher::default()))
    }

    /// Whether it gives the root of a tree.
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

    /// The hash of all bytes added.
    #[must_use]
    pub fn finish(self) -> Digest {
        Digest(match self.0 {
            Kind::Whole(context) => {
                ContentId(context.finish().as_ref().first_chunk().copied().unwrap_or_default())
            }
            Kind::Tree(tree) => tree.finish(),
        })
    }
}

/// A computed hash.
///
/// It cannot be compared with a [`ContentId`]: equal bytes can have two ids, so a difference would prove nothing. Use a
/// [`ContentCheck`] to ask whether bytes are a content.
///
/// ```compile_fail,E0308
/// use pickbox_types::{content_id::ContentId, hasher::Hasher};
///
/// assert!(Hasher::default().finish() == ContentId::of(b""));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(ContentId);

impl Digest {
    /// The id under which the bytes are stored or offered.
    #[must_use]
    pub fn into_id(self) -> ContentId {
        self.0
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Tells whether a stream of pieces is a content, whichever kind of id that has.
#[derive(Clone, Debug)]
pub struct ContentCheck {
    content: ContentId,
    hasher: Hasher,
}

impl ContentCheck {
    /// A check for this content that has seen no bytes yet.
    #[must_use]
    pub fn new(content: ContentId) -> Self {
        Self { content, hasher: Hasher::like(content) }
    }

    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    /// Returns the content if the bytes added are that content.
    ///
    /// # Errors
    /// Their own hash, if they are not.
    pub fn finish(self) -> Result<ContentId, Digest> {
        let found = self.hasher.finish();
        if found.0 == self.content { Ok(self.content) } else { Err(found) }
    }
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn both_implementations_agree() {
        let bytes: Vec<u8> = (0..70_000u32).map(|n| n.to_le_bytes()[0]).collect();
        let mut hasher = Hasher::default();
        bytes.chunks(1000).for_each(|piece| hasher.update(piece));
        assert_eq!(hasher.finish().into_id(), ContentId(Sha256::digest(&bytes).into()));
    }

    #[test]
    fn a_check_knows_the_same_bytes_by_both_kinds_of_id() {
        for mut hasher in [Hasher::default(), Hasher::tree()] {
            hasher.update(b"bytes");
            let content = hasher.finish().into_id();
            assert!(content.names(b"bytes"));
            assert!(!content.names(b"other"));
        }
    }
}
