//! Finds the overdue work that the status reports: a long first scan, a change that is not sent, or an entry that is
//! not placed.
//!
//! Some waits are normal or are reported in another way, such as changes that await approval. Only work whose
//! explanation says that it should be prompt (`HealthRule::Prompt`) counts here.

use pickbox_types::node_status::{OverdueWork, WorkKind};

use crate::engine::clients::explain::{CHECKED_MAX, PendingItem};
use crate::engine::cluster::stall_detector::LATE_MS;
use crate::engine::fatal::Fatal;
use crate::engine::pending::explanation::HealthRule;
use crate::engine::state::Engine;

impl Engine {
    /// Whether the folder is behind the log, so that it has to be checked without an event.
    pub(in crate::engine) fn is_behind_log(&self) -> bool {
        self.index.position().index > self.placed_index()
    }

    /// Samples how far the folder is behind the log. During the first scan that is expected, and the scan is reported
    /// instead.
    pub(in crate::engine) fn stalls_tick(&mut self) {
        if self.has_scanned() {
            let applied = self.index.position().index;
            let placed = self.placed_index();
            self.metrics.stalls.sample(applied, placed, self.clock.now_ms);
        }
    }

    /// The first overdue work that is found, for STATUS. Only [`CHECKED_MAX`] items of each kind are examined, so that
    /// the status stays quick.
    pub(in crate::engine) fn late(&self) -> Result<Option<OverdueWork>, Fatal> {
        let now_ms = self.clock.now_ms;
        if !self.has_scanned() {
            // The engine's clock begins at its start.
            let late = OverdueWork { for_ms: now_ms, what: WorkKind::Scanning, detail: None };
            return Ok((now_ms >= LATE_MS).then_some(late));
        }
        // Held rows are never `Prompt`, but a large hold would use up `CHECKED_MAX` and hide the rows that are late.
        for id in self.pending.ids_outside_holds().take(CHECKED_MAX) {
            let for_ms = now_ms.saturating_sub(self.pending.since_ms(id).unwrap_or(now_ms));
            if for_ms >= LATE_MS
                && let Some(why) =
                    self.explain_row(id).filter(|why| why.health == HealthRule::Prompt)
            {
                let detail = Some(self.pending_line(PendingItem::Row(id), &why)?);
                return Ok(Some(OverdueWork { for_ms, what: WorkKind::Proposing, detail }));
            }
        }
        let behind = self.metrics.stalls.behind(self.placed_index(), now_ms);
        let Some((index, for_ms)) = behind.filter(|(_, for_ms)| *for_ms >= LATE_MS) else {
            return Ok(None);
        };
        // The files of entries up to the sampled one that are not placed yet.
        let mut files = self.pending_files(index).take(CHECKED_MAX);
        let Some((id, why)) = files.find(|(_, why)| why.health == HealthRule::Prompt) else {
            return Ok(None);
        };
        Ok(Some(OverdueWork {
            for_ms,
            what: WorkKind::Placing,
            detail: Some(self.file_words(id, &why)?),
        }))
    }
}
