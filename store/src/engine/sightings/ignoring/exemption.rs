//! The rows that ignore rules exempt from the check for forgotten work.

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::ignore_state::is_directory;
use crate::engine::state::Engine;
use crate::name::RelPath;
use crate::placed::{LocalId, Placed};

/// Why a row may differ from the log while no work is pending for it.
#[derive(Debug)]
pub(in crate::engine) enum Exemption {
    /// This path of the row is ignored, or is a directory that stays for ignored files.
    Ignored(RelPath),
    /// The rules for its path are still being fetched, or the paths of the rules are about to be renewed.
    RulesPending,
}

impl Engine {
    /// Does not renew stale rules, because a check must not change what the engine does next.
    pub(in crate::engine) fn exemption_of(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<Exemption>, Fatal> {
        let ignoring = &self.sightings.ignoring;
        let Some(here) = self.path_of_row(id)? else { return Ok(None) };
        if ignoring.is_empty() {
            return Ok(None);
        }
        if ignoring.stale {
            return Ok(Some(Exemption::RulesPending));
        }
        if ignoring.kept.contains(&id) && !ignoring.has_unknown() {
            return Ok(Some(Exemption::Ignored(here)));
        }
        let in_log = row.base.as_ref().map_or(Ok(None), |base| self.index.path_of(base.id))?;
        for (rules, path) in
            [(&*ignoring.pinned.here, Some(here)), (&ignoring.pinned.agreed, in_log)]
        {
            let Some(path) = path else { continue };
            match rules.by(&path, is_directory(row)) {
                Some(rule) if rule.is_known() => return Ok(Some(Exemption::Ignored(path))),
                Some(_) => return Ok(Some(Exemption::RulesPending)),
                None => {}
            }
        }
        Ok(ignoring.kept.contains(&id).then_some(Exemption::RulesPending))
    }
}
