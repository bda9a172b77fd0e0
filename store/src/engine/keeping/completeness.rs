//! Finds how far back this node has the bytes of all versions, for the line `history: complete since` of the status.
//!
//! The list of versions is searched from its end for one whose bytes are not here. That happens only when somebody
//! asks, and covers only the new rows, unless the history has removed something. The files of a service with cuts do not
//! count: most of their versions are not meant to be kept.

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::{HistoryKey, HistoryRow};
use pickbox_types::history_status::Horizon;
use pickbox_types::record::Body;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Rows in one step of the search, some 10 us each.
const ROWS_PER_STEP: usize = 1_024;
/// The key under which the engine notes the newest row that has left the list.
const PRUNED: &str = "pruned";

impl Engine {
    /// The entry after which no version lacks its bytes. During a long search it is as far as that has come.
    pub(super) fn bytes_since(&mut self) -> Result<Horizon, Fatal> {
        let placed = self.placed_index();
        let removals = self.disk.history.removals();
        let state = &mut self.keeping.completeness;
        // A search that is under way goes on at the ticks. Starting anew at each question would keep it from ending.
        if state.search.is_none() {
            // The history has removed something since the last search, so the rows that were checked must be checked
            // again.
            if std::mem::replace(&mut state.removals, removals) != removals {
                state.checked = Index::ZERO;
            }
            // The versions that later entries displace may still be in the folder.
            state.search = Some((placed, HistoryKey { index: placed, ordinal: u32::MAX }, 0));
            self.search_gap()?;
        }
        let state = &self.keeping.completeness;
        let reached =
            state.search.map(|(_, key, wall_ms)| Horizon { index: key.index.get(), wall_ms });
        // Nothing is promised for the rows that the search has not reached, or that have left the list.
        Ok(reached.unwrap_or(state.gap).max(self.pruned_until()?))
    }

    /// Does the next step of the search, if there is one.
    pub(super) fn search_gap(&mut self) -> Result<(), Fatal> {
        let Some((top, before, _)) = self.keeping.completeness.search.take() else { return Ok(()) };
        let state = &self.keeping.completeness;
        // Only the newest gap matters, so the search ends at the known one, or at the rows that were checked before. A
        // known gap is not checked again. It is forgotten when the fetching of old versions ends, and at a restart.
        let bottom = state.checked.max(Index::new(state.gap.index));
        let mut rows = if top > bottom {
            self.index.history_before(Some(before), ROWS_PER_STEP)?
        } else {
            Vec::new()
        };
        rows.retain(|row| row.key.index > bottom);
        let mut next = rows.get(ROWS_PER_STEP - 1).map(|row| (top, row.key, row.wall_ms));
        // A large file that a program here overwrote or deleted left no copy on this node. The other nodes are expected
        // to keep it, so no row that this node displaced counts as a gap; they are not asked. The size is not tested,
        // so a small version passes too, even if the history has dropped its copy. In a cluster of one there is no
        // other node, so these rows count, or the history would always seem complete.
        let is_alone = self.peers().is_empty();
        for row in rows.iter().filter(|row| is_alone || row.displaced_by != self.me) {
            if self.lacks_version(row)? {
                self.keeping.completeness.gap = horizon_of(row);
                next = None;
                break;
            }
        }
        self.keeping.completeness.search = next;
        if next.is_none() {
            self.keeping.completeness.checked = top.max(bottom);
        }
        Ok(())
    }

    /// Whether the bytes of an old version are missing on this node. Directories, symlinks and empty files have none.
    fn lacks_version(&self, row: &HistoryRow) -> Result<bool, Fatal> {
        let Body::File { content, size: 1.. } = row.body else { return Ok(false) };
        // A service with cuts drops most of its versions on purpose, and would keep the history from ever being
        // complete. `has_bytes` also finds them in staging or in a current file, from where a restore can take them.
        if self.index.services().has_cuts_above(&row.path) || self.has_bytes(content)? {
            return Ok(false);
        }
        // A version in quarantine is on its way into the history.
        for id in self.pending.quarantined() {
            if self
                .row(id)?
                .and_then(|quarantined| quarantined.base)
                .is_some_and(|base| base.view.body == row.body)
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Stores the newest of the rows that have left the list of versions. The search cannot find them any more, and
    /// would call the history complete for their time.
    pub(super) fn note_pruned(&mut self, rows: &[HistoryRow]) -> Result<(), Fatal> {
        // The rows of a service with cuts leave the list early on purpose, and say nothing about the other files.
        let rows = rows.iter().filter(|row| !self.index.services().has_cuts_above(&row.path));
        let Some(newest) = rows.map(horizon_of).max() else { return Ok(()) };
        let newest = newest.max(self.pruned_until()?);
        self.set_meta(PRUNED, &postcard::to_vec(&newest).map_err(|_| Fatal::Encode)?)
    }

    fn pruned_until(&self) -> Result<Horizon, Fatal> {
        Ok(self
            .meta(PRUNED)?
            .and_then(|bytes| postcard::from_bytes(&bytes).ok())
            .unwrap_or_default())
    }
}

fn horizon_of(row: &HistoryRow) -> Horizon {
    Horizon { index: row.key.index.get(), wall_ms: row.wall_ms }
}
