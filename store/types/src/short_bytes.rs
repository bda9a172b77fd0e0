//! Immutable bytes that need no allocation while they are short.
//!
//! Each row has several names of files and accounts, and nearly all are short. Rows are decoded, copied and compared
//! by the million. Clones of long bytes share them.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// As many bytes as fit into three words beside the length and the tag.
const INLINE_MAX: usize = 22;

/// Compares, hashes and is encoded like its slice.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ShortBytes(Storage);

/// Equal bytes have equal storage: the length decides the variant, and unused bytes are zero.
#[derive(Clone, PartialEq, Eq)]
enum Storage {
    Inline { len: u8, bytes: [u8; INLINE_MAX] },
    Shared(Arc<[u8]>),
}

impl From<&[u8]> for ShortBytes {
    #[inline]
    fn from(from: &[u8]) -> Self {
        let mut bytes = [0; INLINE_MAX];
        let (Some(used), Ok(len)) = (bytes.get_mut(..from.len()), u8::try_from(from.len())) else {
            return Self(Storage::Shared(from.into()));
        };
        used.copy_from_slice(from);
        Self(Storage::Inline { len, bytes })
    }
}

impl Deref for ShortBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Inline { len, bytes } => bytes.get(..usize::from(*len)).unwrap_or(bytes),
            Storage::Shared(bytes) => bytes,
        }
    }
}

impl Ord for ShortBytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(other)
    }
}

impl PartialOrd for ShortBytes {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for ShortBytes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for ShortBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

impl Serialize for ShortBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for ShortBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(ShortBytesVisitor)
    }
}

struct ShortBytesVisitor;

impl<'de> Visitor<'de> for ShortBytesVisitor {
    type Value = ShortBytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<ShortBytes, E> {
        Ok(bytes.into())
    }

    fn visit_seq<A: serde::de::SeqAccess<'de>>(self, items: A) -> Result<ShortBytes, A::Error> {
        crate::bytes::Bytes.visit_seq(items).map(|bytes| bytes.as_slice().into())
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use proptest::prelude::*;

    use super::*;

    const _: () = assert!(size_of::<ShortBytes>() <= 24);

    proptest! {
        /// Zeros, since unused bytes are zero; common beginnings, since only those compare across the variants.
        #[test]
        fn short_bytes_behave_like_their_slice(
            left in prop::collection::vec(0..2_u8, 0..2 * INLINE_MAX),
            common in 0..2 * INLINE_MAX,
            tail in prop::collection::vec(0..2_u8, 0..3),
        ) {
            let right = [&left[..common.min(left.len())], &tail].concat();
            let [short, other] = [&left, &right].map(|bytes| ShortBytes::from(bytes.as_slice()));
            prop_assert_eq!(&*short, left.as_slice());
            prop_assert_eq!((short == other, short.cmp(&other)), (left == right, left.cmp(&right)));
            let hasher = RandomState::new();
            prop_assert_eq!(hasher.hash_one(&short), hasher.hash_one(&left));
            let encoded = postcard::to_vec(&left).unwrap();
            prop_assert_eq!(&postcard::to_vec(&short).unwrap(), &encoded);
            prop_assert_eq!(postcard::from_bytes::<ShortBytes>(&encoded).unwrap(), short);
        }
    }
}
