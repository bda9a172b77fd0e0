//! One log entry changes a path only once.
//!
//! Clients name a version by the entry that made it. If one entry had two writes of a path, both versions would have
//! the same name, and a client that has read the first could overwrite the second without a conflict. So the second
//! write waits for the next entry.

use std::collections::BTreeSet;

use pickbox_types::name::RelPath;

/// The paths that the transactions of one entry change.
#[derive(Debug, Default)]
pub(in crate::engine) struct WriteSet(BTreeSet<RelPath>);

impl WriteSet {
    /// Adds all these paths and returns true, unless one of them equals, contains or lies below a path of the set. Then
    /// it adds none, since a transaction waits as a whole. Paths above and below count because a step on a directory,
    /// such as a rename, also affects the paths in it.
    pub(in crate::engine) fn take(&mut self, paths: &[&RelPath]) -> bool {
        let is_apart = !paths.iter().any(|path| self.meets(path));
        if is_apart {
            self.0.extend(paths.iter().copied().cloned());
        }
        is_apart
    }

    /// Whether the set has this path, one above it or one below it.
    fn meets(&self, path: &RelPath) -> bool {
        let mut above = Some(path.clone());
        while let Some(at) = above {
            if self.0.contains(&at) {
                return true;
            }
            above = at.split().map(|(parent, _)| parent);
        }
        // Paths below it sort after it. Between them may be others whose names only begin with the same bytes.
        let begins = |other: &&RelPath| other.as_bytes().starts_with(path.as_bytes());
        self.0.range(path..).take_while(begins).any(|other| other.is_within(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_that_meet_are_told_apart() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let mut apart = WriteSet::default();
        assert!(apart.take(&[&path("a/b"), &path("c")]));
        assert!(apart.take(&[&path("a/b-c"), &path("a/bc")]));
        for text in ["a/b", "a", "a/b/d", "c/d", ""] {
            assert!(!apart.take(&[&path("z"), &path(text)]), "{text}");
        }
        assert!(apart.take(&[&path("z")]), "what was not taken left nothing");
    }
}
