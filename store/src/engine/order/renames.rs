//! Keeps later changes behind a rename that waits for [what may take its former name](super::vacated_names).
//!
//! Programs put a file in place by a rename, and then write the file that names it.

use std::collections::BTreeSet;

use super::{ORDER_MS, WAIT_MS};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The renames that a draft has had to pass over so far.
#[derive(Debug, Default)]
pub(in crate::engine) struct WaitingRenames {
    /// Whether one of them has waited for less than [`ORDER_MS`].
    has_recent: bool,
    /// The repositories that they are in.
    repositories: BTreeSet<LocalId>,
}

impl Engine {
    /// Notes that a draft passes over a row, which may have been renamed.
    pub(in crate::engine) fn note_waiting_rename(
        &mut self,
        id: LocalId,
        waiting: &mut WaitingRenames,
    ) -> Result<(), Fatal> {
        if self.row(id)?.map_or(Ok(None), |row| self.vacated_name(&row))?.is_some() {
            let since_ms = self.pending.queued_ms(id).unwrap_or_default();
            waiting.has_recent |= self.clock.now_ms < since_ms + ORDER_MS;
            waiting.repositories.extend(self.repository_of_row(id)?);
        }
        Ok(())
    }

    /// Whether a row waits for these renames. However often it changes, it does so only for its bound in all.
    pub(in crate::engine) fn waits_for_renames(
        &mut self,
        id: LocalId,
        waiting: &WaitingRenames,
    ) -> Result<bool, Fatal> {
        let leads_there = !waiting.repositories.is_empty()
            && self.repository_of_row(id)?.is_some_and(|it| waiting.repositories.contains(&it));
        // A new directory shows nothing, and may hold what the renames wait for.
        if !leads_there && !waiting.has_recent
            || self.file_of(id)?.is_none() && self.is_directory(id)?
        {
            return Ok(false);
        }
        // If it was renamed too, its own wait runs meanwhile.
        self.keeps_name_out(id)?;
        let since_ms = *self.order.behind_renames.entry(id).or_insert(self.clock.now_ms);
        Ok(self.clock.now_ms < since_ms + if leads_there { WAIT_MS } else { ORDER_MS })
    }
}
