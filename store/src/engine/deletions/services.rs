//! Keeps the deletions of a service out of a hold that deletions elsewhere have caused.
//!
//! A hold waits for a person, and the standbys of a service must not fall behind for an accident in another directory.
//! This concerns services whose files travel singly; cuts have a guard of their own.
//!
//! The service's deletions must be harmless by themselves, and it must keep as many files as it has lost. So
//! `rm -rf *` is held with all of a service, however small that is.

use std::collections::BTreeSet;

use pickbox_types::record::FileId;
use pickbox_types::zones::Zones;

use crate::engine::deletions::losses::{Deletion, Loss};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    /// The services that have no part in a mass deletion. `fresh` are the deletions that are being decided. Only files
    /// with ids below `newest` existed when the mass deletion began.
    pub(super) fn spared_services(
        &self,
        fresh: &[Deletion],
        newest: FileId,
    ) -> Result<Zones, Fatal> {
        // Its *breaker* has all files that were lost in the last ten minutes: those of `fresh`, held ones and sent
        // ones.
        let held = &self.deletions.held;
        let mut spared = Vec::new();
        for (directory, _) in self.order.services.zones().services() {
            // A directory without a row keeps no files, so there is nothing to spare. Files from `newest` on are left
            // out of its losses below, or the temporary files of a busy service would count against it.
            let Some(top) = self.resolve_local(directory)? else { continue };
            let is_its = |loss: &Loss| loss.deletion.path.is_within(directory);
            let losses =
                || held.breaker.losses().filter(|(file, _, loss)| *file < newest && is_its(loss));
            // Some of its files are held already, so the accident has reached it. Sending the rest would delete on the
            // standbys what a rejection is meant to keep.
            if losses().any(|(.., loss)| self.pending.is_held(loss.deletion.row)) {
                continue;
            }
            // Its own deletions would be held anyway, for their number or for their size. `is_mass_among` needs no test
            // of `newest`: for each past moment it counts only the files that existed then.
            let own = fresh.iter().filter(|deletion| deletion.path.is_within(directory));
            if held.breaker.is_mass_among(held.rule, is_its) || !self.fit_into_histories(own)? {
                continue;
            }
            // A small service stays under the limits even if it is wiped out. So it must keep as many files as it has
            // lost, and at least one, since deleted files that have a copy are no losses.
            if self.holds_files(top, losses().count().max(1))? {
                spared.push(directory.clone());
            }
        }
        Ok(spared.into_iter().collect())
    }

    /// The deletions of these services that a new hold would take: the undecided (`fresh`) ones, and those in the
    /// outbox, which a hold takes back.
    pub(super) fn deletions_in(
        &self,
        services: &Zones,
        fresh: &[Deletion],
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        // This filter only saves reading the rows outside all services.
        let queued = self.pending.queued().filter(|id| self.order.services.zone(*id).is_service());
        let queued = self.deletions_of(queued)?;
        let own =
            fresh.iter().chain(&queued).filter(|deletion| services.at(&deletion.path).is_service());
        Ok(own.map(|deletion| deletion.row).collect())
    }
}
