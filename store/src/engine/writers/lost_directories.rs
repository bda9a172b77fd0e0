//! Remembers the directories of the turns that this host has lost, until all their files are compared.
//!
//! Any difference there may be a write that the service has acknowledged and that the takeover has lost. So it raises
//! the problem, even if it has no contents or looks like the damage of a power outage: `fdatasync` stores no times, so
//! a lost commit can have those of the last cut.

use std::collections::BTreeMap;

use pickbox_types::name::RelPath;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::index::IndexDb;

/// The row of the engine's table with the directories.
const ROW: &str = "lost-directories";

/// The directories, each with whether a walk has covered it since the loss, in this run.
#[derive(Debug, Default)]
pub(in crate::engine) struct LostDirectories(BTreeMap<RelPath, bool>);

impl LostDirectories {
    pub(super) fn load(index: &IndexDb) -> Result<Self, Fatal> {
        let stored = meta_of(index, ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        let all: Vec<RelPath> = stored.unwrap_or_default();
        Ok(Self(all.into_iter().map(|directory| (directory, false)).collect()))
    }

    /// Durable with the next checkpoint, and so together with the entry of the takeover.
    fn store(&self, index: &IndexDb) -> Result<(), Fatal> {
        if self.0.is_empty() {
            return drop_meta_of(index, ROW);
        }
        let all: Vec<_> = self.0.keys().collect();
        set_meta_of(index, ROW, &postcard::to_vec(&all).map_err(|_| Fatal::Encode)?)
    }

    pub(super) fn insert(&mut self, index: &IndexDb, directory: RelPath) -> Result<(), Fatal> {
        self.0.insert(directory, false);
        self.store(index)
    }

    pub(super) fn remove(&mut self, index: &IndexDb, directory: &RelPath) -> Result<(), Fatal> {
        self.0.remove(directory);
        self.store(index)
    }

    pub(super) fn covers(&self, path: &RelPath) -> bool {
        self.0.keys().any(|directory| path.is_within(directory))
    }

    /// The watcher has walked all below `top`.
    pub(in crate::engine) fn note_walk(&mut self, top: &RelPath) {
        for (directory, is_walked) in &mut self.0 {
            *is_walked |= directory.is_within(top);
        }
    }

    /// Those in which each difference has got its pending work.
    pub(super) fn walked(&self) -> Vec<RelPath> {
        let walked = self.0.iter().filter(|(_, is_walked)| **is_walked);
        walked.map(|(directory, _)| directory.clone()).collect()
    }
}
