//! The parts of a moved directory that could not be searched for ignored files.
//!
//! When a directory moves, its ignored files may lose their rule. They may be secrets, so a search gives each a *pin*,
//! which keeps it ignored on this host. A part that cannot be listed is a *gap*. Until its search succeeds, each new
//! entry in it is judged by the former rules when the watcher reports it. So nothing is released by a failed listing,
//! and nothing else waits for one.

use pickbox_types::name::{DEPTH_MAX, Name, RelPath};
use pickbox_types::stat::Kind;
use serde::{Deserialize, Serialize};

use super::Lost;
use super::departed::FormerPath;
use super::departures::{MovedBy, Pinning, Search, joined};
use super::pins::{DirectoryKey, HOME_MS};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::state_file::{self, Survives};

/// The file in the state directory. Like the pins, it is written before the rows that rely on it.
const GAPS_FILE: &str = "ignored-gaps";

/// What is left of the search of one directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Unsearched {
    /// The directory that moved.
    pub(super) top: DirectoryKey,
    /// The paths that it had, the last one first.
    pub(super) from: Vec<FormerPath>,
    /// Whether a user of this host moved it, or the engine for the log. With `follow=all`, that decides whether its
    /// ignored entries are copied or moved to a directory that takes its path.
    pub(super) by: MovedBy,
    /// Which of the files that have lost their line get a pin: all after a move, and fewer after an edit of the rules.
    /// `Unvouched` is the search of the whole folder after the stored pins were lost. It pins each old entry that the
    /// log never had.
    pub(super) pinning: Pinning,
    /// The directories to search, by their paths below it.
    #[serde(deserialize_with = "super::long_paths::list")]
    pub(super) gaps: Vec<RelPath>,
    /// When `search` last found it with a row, in milliseconds of this run. After a start it is zero, so the time for
    /// the directory to come back begins anew.
    #[serde(skip)]
    pub(super) seen_ms: u64,
}

impl Unsearched {
    /// The part of this search that lies in the subdirectory `key`, whose path below the top is `below`. It is a search
    /// of its own, with paths relative to that subdirectory. `None` if no gap touches the subdirectory.
    fn part_in(&self, key: DirectoryKey, below: &RelPath) -> Option<Self> {
        let root = RelPath::root();
        let inside = |gap: &RelPath| {
            // A subdirectory inside a gap is a gap as a whole.
            if below.is_within(gap) { Some(root.clone()) } else { gap.rebased(below, &root) }
        };
        let gaps: Vec<_> = self.gaps.iter().filter_map(inside).collect();
        let deeper = |former: &FormerPath| {
            FormerPath::new(joined(&former.path, below), former.rules.clone())
        };
        (!gaps.is_empty()).then(|| Self {
            top: key,
            from: self.from.iter().map(deeper).collect(),
            gaps,
            ..*self
        })
    }
}

/// All searches that are not complete.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    all: Vec<Unsearched>,
    is_unsaved: bool,
}

impl Gaps {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether the search after a loss of the pins is not complete.
    pub(super) fn has_unvouched(&self) -> bool {
        self.all.iter().any(|rest| rest.pinning == Pinning::Unvouched)
    }

    /// Whether the file may lack a gap. The journal is not written meanwhile: a restart would find the moved directory
    /// without its gap, and send its ignored files. An `Unvouched` search is noted in the index instead, so it is no
    /// reason to hold the journal back, as on a full disk.
    pub(super) fn has_unsaved(&self) -> bool {
        self.is_unsaved && self.all.iter().any(|rest| rest.pinning != Pinning::Unvouched)
    }

    /// Keeps what is left of a search, if anything is.
    pub(super) fn keep(&mut self, rest: Unsearched) {
        if !rest.gaps.is_empty() {
            self.all.push(rest);
            self.is_unsaved = true;
        }
    }
}

impl Engine {
    /// Reads the gaps at a start. A missing file means that there are none. If it is damaged or unreadable, any file
    /// may have lain in one, which is as bad as a loss of the pins.
    pub(super) fn load_gaps(&mut self) -> Result<(), Fatal> {
        // `load` gives an empty list for a missing file, and `None` for a damaged one.
        let Ok(Some(all)) = state_file::load(&self.disk.state.dir()?, GAPS_FILE) else {
            log::error!("event=pins_damaged file={GAPS_FILE}");
            return self.note_pin_loss(Lost::Pins);
        };
        self.sightings.ignoring.gaps.all = all;
        Ok(())
    }

    /// Writes the gaps if they changed. After a failure, the next call tries again.
    pub(super) fn save_gaps(&mut self) {
        let gaps = &self.sightings.ignoring.gaps;
        if !gaps.is_unsaved {
            return;
        }
        // The search after a loss of the pins is noted in the index instead. Version 0.5.0 could not read it here.
        let all: Vec<_> =
            gaps.all.iter().filter(|rest| rest.pinning != Pinning::Unvouched).collect();
        let save = |dir| state_file::save(&dir, GAPS_FILE, &all, Survives::Outage);
        match self.disk.state.dir().map_err(Into::into).and_then(save) {
            Ok(()) => self.sightings.ignoring.gaps.is_unsaved = false,
            Err(error) if self.may_log() => log::error!("event=pins_not_saved error=\"{error}\""),
            Err(_) => {}
        }
    }

    /// The parts of all unfinished searches that lie in a directory.
    fn gaps_in(&self, directory: LocalId) -> Result<Vec<Unsearched>, Fatal> {
        let all = &self.sightings.ignoring.gaps.all;
        let mut parts = Vec::new();
        if all.is_empty() {
            return Ok(parts);
        }
        // A row whose directory is gone or was replaced by a file has no key. Pins are stored by that key, so none
        // could be made.
        let Some(key) = self.key_of(directory)? else { return Ok(parts) };
        let mut at = directory;
        let mut below = RelPath::root();
        // A search may have begun at this directory or at any above it.
        for _ in 0..DEPTH_MAX {
            let top = self.key_of(at)?;
            parts.extend(
                all.iter()
                    .filter(|rest| Some(rest.top) == top)
                    .filter_map(|rest| rest.part_in(key, &below)),
            );
            let Some(row) = self.row(at)? else { break };
            at = row.parent;
            below = joined(&RelPath::root().join(&row.name), &below);
        }
        Ok(parts)
    }

    /// Lets a directory that is about to move take its gaps along. The search of the directory above would not find it
    /// any more, and its files would be released.
    pub(super) fn carry_gaps(&mut self, row: &Placed, key: DirectoryKey) -> Result<(), Fatal> {
        for above in self.gaps_in(row.parent)? {
            if let Some(part) = above.part_in(key, &RelPath::root().join(&row.name)) {
                self.sightings.ignoring.gaps.keep(part);
            }
        }
        Ok(())
    }

    /// Pins an entry that the watcher has reported, if it lies in a gap and a former rule ignored it.
    pub(in crate::engine) fn pin_in_gap(
        &mut self,
        parent: LocalId,
        name: &Name,
        kind: Kind,
    ) -> Result<(), Fatal> {
        for part in self.gaps_in(parent)? {
            // Otherwise this directory was listed, and the gaps are further down. An entry that is reported in a listed
            // directory was judged by that listing, or is newer than the move and was never ignored.
            if part.gaps.iter().any(RelPath::is_root) {
                let search = Search::new(part, self.path_of_row(parent)?);
                self.pin_entry(&search, &search.top(parent), name, kind)?;
            }
        }
        Ok(())
    }

    /// Tries some of the unfinished searches again.
    pub(super) fn search_gaps_of(
        &mut self,
        is_due: impl Fn(&Unsearched) -> bool,
    ) -> Result<(), Fatal> {
        for mut rest in std::mem::take(&mut self.sightings.ignoring.gaps.all) {
            let before = rest.gaps.clone();
            match self.row_of_directory(rest.top)? {
                // `is_due` separates two kinds of search. The one after a loss of the pins has to wait for the replayed
                // log and all rules, or it would pin files that the cluster has or that a line ignores. The others are
                // repeated at each check after the first scan.
                _ if !is_due(&rest) => {}
                Some(id) => rest = self.search(id, rest)?,
                // A directory without a row may come back. After this long it counts as deleted. Ending its search at
                // once would release its files if it returns. Never ending it would repeat the check for ever.
                None if rest.seen_ms + HOME_MS <= self.clock.now_ms => rest.gaps.clear(),
                None => {}
            }
            let gaps = &mut self.sightings.ignoring.gaps;
            gaps.is_unsaved |= rest.gaps != before;
            if !rest.gaps.is_empty() {
                gaps.all.push(rest);
            }
        }
        Ok(())
    }
}
