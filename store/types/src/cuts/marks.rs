//! The paths that may have changed since the last cut.

use std::collections::BTreeMap;

use crate::name::RelPath;

/// What may have happened to the bytes of a file, from the least to the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suspicion {
    /// Nothing, although its change time is new.
    #[default]
    Attributes,
    /// Its size and times tell.
    Unknown,
    /// A writer has closed it, perhaps after writing through a mapping.
    Closed,
    /// They were written, even if size and times are the same.
    Written,
}

/// Why a path has to be looked at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CutMark {
    /// If it is a file.
    pub suspicion: Suspicion,
    /// If it is a directory: whether all below it has to be looked at too.
    pub is_tree: bool,
    /// Whether a file of this name was deleted, and not just renamed.
    pub was_deleted: bool,
}

impl CutMark {
    /// For a name that has come or gone.
    pub const TREE: Self =
        Self { suspicion: Suspicion::Unknown, is_tree: true, was_deleted: false };
    /// For a file that was deleted.
    pub const DELETED: Self = Self { was_deleted: true, ..Self::TREE };
}

impl From<Suspicion> for CutMark {
    fn from(suspicion: Suspicion) -> Self {
        Self { suspicion, ..Self::default() }
    }
}

/// Marked paths. A directory comes before its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CutMarks(BTreeMap<RelPath, CutMark>);

impl CutMarks {
    /// Marks a path, or strengthens its mark.
    pub fn insert(&mut self, path: RelPath, mark: impl Into<CutMark>) {
        let (known, mark) = (self.0.entry(path).or_default(), mark.into());
        known.suspicion = known.suspicion.max(mark.suspicion);
        known.is_tree |= mark.is_tree;
        known.was_deleted |= mark.was_deleted;
    }

    /// As [`Self::insert`]. Too many marks, as of temporary names during an outage, become one for the tree at `top`.
    pub fn insert_bounded(&mut self, path: RelPath, mark: CutMark, top: &RelPath) {
        const MARKS_MAX: usize = 262_144;
        if self.0.len() >= MARKS_MAX {
            self.0 = BTreeMap::from([(top.clone(), CutMark::TREE)]);
        }
        self.insert(path, mark);
    }

    /// Moves all marks of `other` here.
    pub fn append(&mut self, other: &mut Self) {
        while let Some((path, mark)) = other.pop() {
            self.insert(path, mark);
        }
    }

    /// The marks, in order.
    pub fn all(&self) -> impl Iterator<Item = (&RelPath, &CutMark)> {
        self.0.iter()
    }

    /// Takes the first mark.
    pub fn pop(&mut self) -> Option<(RelPath, CutMark)> {
        self.0.pop_first()
    }

    /// Keeps the marks for which `keeps` holds.
    pub fn retain(&mut self, mut keeps: impl FnMut(&RelPath, CutMark) -> bool) {
        self.0.retain(|path, mark| keeps(path, *mark));
    }

    /// The number of marked paths.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no path is marked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
