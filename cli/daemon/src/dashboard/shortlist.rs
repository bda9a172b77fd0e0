//! A list of JSON values of any length, in bounded memory.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// How many items are kept.
const KEPT_MAX: usize = 500;

/// The first items of a list, with the number and a hash of all.
#[derive(Debug, Default, Serialize)]
pub(super) struct Shortlist {
    first: Vec<Value>,
    count: u64,
    #[serde(skip)]
    hasher: DefaultHasher,
}

impl Shortlist {
    /// Changes whenever any item does.
    pub(super) fn fingerprint(&self) -> u64 {
        self.hasher.finish()
    }
}

impl FromIterator<Value> for Shortlist {
    fn from_iter<I: IntoIterator<Item = Value>>(items: I) -> Self {
        let mut list = Self::default();
        for item in items {
            item.hash(&mut list.hasher);
            list.count += 1;
            if list.first.len() < KEPT_MAX {
                list.first.push(item);
            }
        }
        list
    }
}

impl<'de> Deserialize<'de> for Shortlist {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(ListVisitor)
    }
}

struct ListVisitor;

impl<'de> Visitor<'de> for ListVisitor {
    type Value = Shortlist;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Shortlist, A::Error> {
        std::iter::from_fn(|| items.next_element::<Value>().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_that_are_not_kept_still_count() {
        let [one, other]: [Shortlist; 2] =
            [1, 2].map(|last| (0..1000).chain([last]).map(Value::from).collect());
        assert_eq!((one.first.len(), one.count), (KEPT_MAX, 1001));
        assert_ne!(one.fingerprint(), other.fingerprint());
    }
}
