//! Keeps later changes behind a rename that waits.
//!
//! A rename waits for [a large file that may take its former name](super::vacated_names). Otherwise the other hosts
//! would lack that name during the transfer. But programs put a file in place by a rename, and then write the file that
//! names it, as git does with an object and a ref. If that later change went first, other hosts would see a name for a
//! file that they lack.
//!
//! So a *draft*, the next proposal in the making, collects the renames that it passes over, and the rows after them
//! wait too: for [`ORDER_MS`], or for [`WAIT_MS`] in the same git repository. The limits keep a slow transfer from
//! holding back everything.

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
    /// One of them for each git repository that they are in, however long it has waited.
    repositories: BTreeMap<LocalId, LocalId>,
}

impl Engine {
    /// Notes that a draft passes over a row that waits for a large file. It counts if it was renamed (`vacated_name`),
    /// whichever large file that is.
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
            if let Some(repository) = self.repository_of_row(id)? {
                waiting.repositories.insert(repository, id);
            }
        }
        Ok(())
    }

    /// The waiting rename that a row has to stay behind, if any. The limit counts from the row's first such wait,
    /// however often it changes, so that a busy file is not held back for ever.
    pub(in crate::engine) fn rename_before(
        &mut self,
        id: LocalId,
        waiting: &WaitingRenames,
    ) -> Result<Option<LocalId>, Fatal> {
        let repository =
            if waiting.repositories.is_empty() { None } else { self.repository_of_row(id)? };
        let in_repository = repository.and_then(|repository| waiting.repositories.get(&repository));
        let (rename, most_ms) = match (in_repository, waiting.recent) {
            // In a repository the long limit applies, since a ref without its object breaks it.
            (Some(rename), _) => (*rename, WAIT_MS),
            (None, Some(rename)) => (rename, ORDER_MS),
            (None, None) => return Ok(None),
        };
        // A directory that the log lacks is empty when it arrives, so it names no missing file. And it may hold the
        // large file that the renames wait for: if it waited too, neither would go until the limit.
        if self.file_of(id)?.is_none() && self.is_directory(id)? {
            return Ok(None);
        }
        // If this row was renamed too, the call starts the clock of its own wait for an *heir*, the file that takes its
        // former name; the result is not needed. Otherwise the waits of a series of renames would add up.
        self.wait_for_heir(id)?;
        let since_ms = *self.order.behind_renames.entry(id).or_insert(self.clock.now_ms);
        Ok((self.clock.now_ms < since_ms + most_ms).then_some(rename))
    }
}
