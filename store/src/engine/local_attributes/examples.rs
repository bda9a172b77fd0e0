//! Some paths for each extended attribute of a service that is not replicated. A file server has one on every file, so
//! not all are kept.
//!
//! A report needs only the names of the attributes and one path. The further paths are spares: when the first loses its
//! attribute, the next shows that it is still in use, without another walk of the service.

use std::collections::{BTreeMap, VecDeque};

use pickbox_types::name::RelPath;
use pickbox_types::services::{ATTRIBUTE_NAMES_MAX, AttributeFinding};

use super::Look;
use crate::engine::fatal::Fatal;

/// The most paths that are kept for one attribute.
pub(super) const PATHS_MAX: usize = 64;

/// The paths that had one attribute when they were read, the oldest first.
#[derive(Debug, Default)]
struct Bearers {
    paths: VecDeque<RelPath>,
    /// Whether there was no room for others.
    has_more: bool,
}

/// The examples of one service.
#[derive(Debug, Default)]
pub(super) struct Examples {
    by_name: BTreeMap<Vec<u8>, Bearers>,
    /// Whether there was no room for other names.
    has_more: bool,
    /// Whether examples are gone that stood for others, which only a walk can find.
    are_exhausted: bool,
}

impl Examples {
    pub(super) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(super) fn are_exhausted(&self) -> bool {
        self.are_exhausted
    }

    /// Notes that a walk of the whole service begins, which will find whatever had no room.
    pub(super) fn begin_walk(&mut self) {
        self.are_exhausted = false;
    }

    /// Adds an example if there is room, and otherwise notes that there are more.
    pub(super) fn insert(&mut self, name: &[u8], path: &RelPath) {
        // A finding has room for only so many names. A name that is known needs no more room, and still gets spares.
        if self.by_name.len() >= ATTRIBUTE_NAMES_MAX && !self.by_name.contains_key(name) {
            self.has_more = true;
            return;
        }
        let bearers = self.by_name.entry(name.to_vec()).or_default();
        if bearers.paths.contains(path) {
            return;
        }
        if bearers.paths.len() < PATHS_MAX {
            bearers.paths.push_back(path.clone());
        } else {
            bearers.has_more = true;
        }
    }

    /// Drops the first paths of each attribute until one may still have it. One is proof enough, so the others are not
    /// read. A path that cannot be read stays, since its attribute may still be there.
    pub(super) fn review(
        &mut self,
        mut look_at: impl FnMut(&RelPath) -> Result<Look, Fatal>,
    ) -> Result<(), Fatal> {
        for (name, bearers) in &mut self.by_name {
            while let Some(path) = bearers.paths.front()
                && matches!(look_at(path)?, Look::Known(names) if !names.contains(name))
            {
                bearers.paths.pop_front();
            }
        }
        for (_, gone) in self.by_name.extract_if(.., |_, bearers| bearers.paths.is_empty()) {
            // Other paths may still have this attribute, or a name that had no room fits now. Only a walk can find
            // either. A `has_more` that stays set, here or across a walk, can only cause a needless walk.
            self.are_exhausted |= gone.has_more || std::mem::take(&mut self.has_more);
        }
        Ok(())
    }

    /// The names of all attributes, with one path as an example.
    pub(super) fn finding(&self) -> Option<AttributeFinding> {
        let example = self.by_name.values().next()?.paths.front()?;
        Some(AttributeFinding::new(self.by_name.keys().map(Vec::as_slice), example))
    }
}
