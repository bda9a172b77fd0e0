//! Keeps the deletions of a service out of a hold that deletions elsewhere have caused.
//!
//! They must be harmless by themselves, and the service must keep as many files as it has lost. So `rm -rf *` is held
//! with all of a service, however small that is.

use std::collections::BTreeSet;

use pickbox_types::record::FileId;
use pickbox_types::zones::Zones;

use crate::engine::deletions::losses::{Deletion, Loss};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    /// The services that have no part in a mass deletion of the files below `newest`.
    pub(super) fn spared_services(
        &self,
        fresh: &[Deletion],
        newest: FileId,
    ) -> Result<Zones, Fatal> {
        let held = &self.deletions.held;
        let mut spared = Vec::new();
        for (directory, _) in self.order.services.zones().services() {
            let Some(top) = self.resolve_local(directory)? else { continue };
            let is_its = |loss: &Loss| loss.deletion.path.is_within(directory);
            let losses =
                || held.breaker.losses().filter(|(file, _, loss)| *file < newest && is_its(loss));
            if !losses().any(|(.., loss)| self.pending.is_held(loss.deletion.row))
                && !held.breaker.is_mass_among(held.rule, is_its)
                && self
                    .fit_into_histories(fresh.iter().filter(|it| it.path.is_within(directory)))?
                && self.holds_files(top, losses().count().max(1))?
            {
                spared.push(directory.clone());
            }
        }
        Ok(spared.into_iter().collect())
    }

    /// The deletions of these services that a new hold would take: fresh ones, and those in the outbox.
    pub(super) fn deletions_in(
        &self,
        services: &Zones,
        fresh: &[Deletion],
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let queued = self.pending.queued().filter(|id| self.order.services.zone(*id).is_service());
        let queued = self.deletions_of(queued)?;
        let own = fresh.iter().chain(&queued).filter(|it| services.at(&it.path).is_service());
        Ok(own.map(|it| it.row).collect())
    }
}
