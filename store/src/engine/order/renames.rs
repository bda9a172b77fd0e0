//! Keeps later changes behind a rename that waits for [what may take its former name](super::vacated_names).
//!
//! Programs put a file in place by a rename, and then write the file that names it.

use std::collections::BTreeMap;

use super::{ORDER_MS, WAIT_MS};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The renames that a draft has had to pass over so far.
#[derive(Debug, Default)]
pub(in crate::engine) struct WaitingRenames {
    /// One of them that has waited for less than [`ORDER_MS`].
    recent: Option<LocalId>,
    /// One of them for each repository that they are in.
    repositories: BTreeMap<LocalId, LocalId>,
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
            if self.clock.now_ms < since_ms + ORDER_MS {
                waiting.recent = Some(id);
            }
            waiting
                .repositories
                .extend(self.repository_of_row(id)?.map(|repository| (repository, id)));
        }
        Ok(())
    }

    /// The rename among these that a row waits for. However often it changes, it does so only for its bound in all.
    pub(in crate::engine) fn rename_before(
        &mut self,
        id: LocalId,
        waiting: &WaitingRenames,
    ) -> Result<Option<LocalId>, Fatal> {
        let repository =
            if waiting.repositories.is_empty() { None } else { self.repository_of_row(id)? };
        let (rename, most_ms) =
            match (repository.and_then(|it| waiting.repositories.get(&it)), waiting.recent) {
                (Some(rename), _) => (*rename, WAIT_MS),
                (None, Some(rename)) => (rename, ORDER_MS),
                (None, None) => return Ok(None),
            };
        // A new directory shows nothing, and may hold what the renames wait for.
        if self.file_of(id)?.is_none() && self.is_directory(id)? {
            return Ok(None);
        }
        // If it was renamed too, its own wait runs meanwhile.
        self.wait_for_heir(id)?;
        let since_ms = *self.order.behind_renames.entry(id).or_insert(self.clock.now_ms);
        Ok((self.clock.now_ms < since_ms + most_ms).then_some(rename))
    }
}
