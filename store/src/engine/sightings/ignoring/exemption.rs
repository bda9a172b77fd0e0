//! The rows that ignore rules exempt from the check for forgotten work.

use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::ignore_state::is_directory;
use crate::engine::state::Engine;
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
        let mut sides = vec![(&*ignoring.pinned.here, here, is_directory(row))];
        if let Some(base) = &row.base
            && let Some((path, record)) =
                self.index.path_of(base.id)?.zip(self.index.record(base.id)?)
        {
            // The log may have another kind by now, which other rules match.
            sides.push((&ignoring.pinned.agreed, path, record.body == Body::Directory));
        }
        for (rules, path, is_directory) in sides {
            match rules.by(&path, is_directory) {
                Some(rule) if rule.is_known() => return Ok(Some(Exemption::Ignored(path))),
                Some(_) => return Ok(Some(Exemption::RulesPending)),
                None => {}
            }
        }
        Ok(ignoring.kept.contains(&id).then_some(Exemption::RulesPending))
    }
}
