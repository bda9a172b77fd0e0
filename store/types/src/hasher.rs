//! SHA-256 over a stream of pieces.
//!
//! Uses `ring` rather than `sha2`: the speed is the same on CPUs with SHA instructions and twice as
//! high on others (AVX2 code), where hashing limits a transfer.

use std::fmt;

use ring::digest::{Context, SHA256};

use crate::content_id::ContentId;

/// A SHA-256 that grows by pieces.
#[derive(Clone)]
pub struct Hasher(Context);

impl Default for Hasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Hasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hasher")
    }
}

impl Hasher {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The id of all bytes added.
    #[must_use]
    pub fn finish(self) -> ContentId {
        let mut id = [0; 32];
        for (to, from) in id.iter_mut().zip(self.0.finish().as_ref()) {
            *to = *from;
        }
        ContentId(id)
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
