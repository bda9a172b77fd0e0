//! Notes for the judges what only shows between two calls of a daemon.

use pickbox_fs::simulated::Call;

use super::{People, lock};
use crate::folder_sim::disk::hash;
use crate::folder_sim::ignored_paths::IgnoredPaths;

/// When the folder was last searched for ignored paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Searched {
    deeds: u64,
    rules_version: usize,
}

impl People {
    /// Called before each call of the daemon.
    pub(in crate::folder_sim) fn observe(&mut self, call: &Call) {
        self.note_ignored();
        if matches!(call.what, "exchange" | "rename" | "mkdirat") {
            self.searched = None;
        }
        if call.what == "unlinkat"
            && call.path.starts_with("state/history/")
            && let Ok(bytes) = self.fs.read(&call.path)
            && !bytes.is_empty()
        {
            lock(&self.written).purged.insert(hash(&bytes));
        }
    }

    /// Asks about the ignored paths, including those that the folder has now.
    pub(in crate::folder_sim) fn with_ignored<T>(
        &mut self,
        ask: impl FnOnce(&IgnoredPaths) -> T,
    ) -> T {
        self.note_ignored();
        ask(&lock(&self.written).ignored)
    }

    /// Searches the folder for ignored paths, if it or the rules have changed.
    fn note_ignored(&mut self) {
        if !self.features.has_ignore_rules() {
            return;
        }
        let ignored = &mut lock(&self.written).ignored;
        let now = Searched { deeds: self.deeds, rules_version: ignored.version() };
        if self.searched.replace(now) != Some(now) {
            ignored.note_folder(self.host, &self.fs, self.folder_path());
        }
    }
}
