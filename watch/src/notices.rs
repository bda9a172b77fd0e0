//! Messages about the watching of this folder, for STATUS and the log.

use std::collections::BTreeSet;
use std::time::Duration;

use log::{info, warn};
use pickbox_fs::{Dir, SilentFileSystem};
use pickbox_types::name::RelPath;

use crate::tree::{DirId, Tree};

/// Most mounts below the folder that are remembered.
const MOUNTS_MAX: usize = 1024;
/// Most paths of one kind in STATUS.
const NAMED_MAX: usize = 8;

/// The facts behind the messages.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    /// The folder's file system, if it can change without an event here (trap T27).
    quiet: Option<SilentFileSystem>,
    /// Other file systems below the folder, not entered (trap T27, fault 51).
    mounts: BTreeSet<RelPath>,
    /// Directories where names that differ only in case are the same name (trap T15).
    folding: BTreeSet<DirId>,
    /// Whether the log already says that some directories have no watch.
    said_unwatched: bool,
    said_folding: bool,
}

impl Notices {
    /// Checks the file system of the folder.
    pub(crate) fn of(root: &Dir) -> Self {
        let quiet = root.silent_file_system();
        if let Some(SilentFileSystem { name, changed_by }) = quiet {
            warn!(
                "event=quiet_file_system kind=\"{name}\" changed_by=\"{changed_by}\" \
                 consequence=\"such changes cause no inotify event on this host; only the \
                 full scan detects them\""
            );
        }
        Self { quiet, ..Self::default() }
    }

    /// Records another file system that is mounted here.
    pub(crate) fn met_mount(&mut self, path: &RelPath) {
        if self.mounts.len() < MOUNTS_MAX && self.mounts.insert(path.clone()) {
            info!("event=mount_left_alone path=\"{path}\"");
        }
    }

    /// Removes and returns the mounts for which `is_gone` holds.
    pub(crate) fn take_unmounted(&mut self, is_gone: impl FnMut(&RelPath) -> bool) -> Vec<RelPath> {
        self.mounts.extract_if(.., is_gone).collect()
    }

    /// Clears the mounts, since a walk of everything finds all of them again.
    pub(crate) fn forget_mounts(&mut self) {
        self.mounts.clear();
    }

    /// Records whether an entered directory ignores case.
    pub(crate) fn entered(&mut self, id: DirId, dir: &Dir) {
        if !dir.ignores_case() {
            self.folding.remove(&id);
            return;
        }
        self.folding.insert(id);
        if !std::mem::replace(&mut self.said_folding, true) {
            warn!(
                "event=case_folding path=\"{}\" consequence=\"the directory is \
                 case-insensitive, so it cannot hold files from other hosts whose names \
                 differ only in case\"",
                dir.path()
            );
        }
    }

    /// Removes a directory.
    pub(crate) fn forget(&mut self, id: DirId) {
        self.folding.remove(&id);
    }

    /// Records whether some directories have no watch. Returns whether that is news.
    pub(crate) fn lacks_watches(&mut self, lacks: bool) -> bool {
        lacks != std::mem::replace(&mut self.said_unwatched, lacks)
    }

    /// Facts worth knowing that need no action.
    pub(crate) fn lines(&self, tree: &Tree, scan_every: Option<Duration>) -> Vec<String> {
        let Self { quiet, mounts, folding, .. } = self;
        let mut lines = Vec::new();
        if let Some(SilentFileSystem { name, changed_by }) = quiet {
            let how = match scan_every {
                Some(every) => format!("the full scan detects them every {} s", every.as_secs()),
                None => "they are not detected, because the full scan is off (--scan-interval)"
                    .to_owned(),
            };
            lines.push(format!(
                "the folder is on {name}: changes made by {changed_by} cause no inotify \
                 event on this host; {how}"
            ));
        }
        let named = mounts.iter().take(NAMED_MAX);
        lines.extend(named.map(|path| {
            format!("{path}: another file system is mounted there, and is not replicated")
        }));
        if mounts.len() > NAMED_MAX {
            lines
                .push(format!("{} more mount points are not replicated", mounts.len() - NAMED_MAX));
        }
        let first = folding.first().and_then(|id| tree.path(*id));
        if let Some((_, path)) = first {
            let path = if path.is_root() { "the folder".to_owned() } else { path.to_string() };
            lines.push(format!(
                "{path}: is case-insensitive ({} such directories), so it cannot hold files \
                 from other hosts whose names differ only in case",
                folding.len()
            ));
        }
        lines
    }
}
