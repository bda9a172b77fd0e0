//! The rows that ignore rules exempt from the check for forgotten work.
//!
//! After each pass, the tests and the simulator check that a row which differs from the log has pending work. An
//! ignored row rightly has none, since it is neither proposed nor placed. This file exists only in those builds.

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
    /// Why ignore rules exempt a row, if they do. It does not renew stale rules, because a check must not change what
    /// the engine does next.
    pub(in crate::engine) fn exemption_of(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<Exemption>, Fatal> {
        let ignoring = &self.sightings.ignoring;
        let Some(here) = self.path_of_row(id)? else { return Ok(None) };
        // There is no ignore file and no *pin*, which keeps a name ignored on this host after it has lost its rule.
        // This does not depend on the rules by path, so it holds even if those are stale.
        if ignoring.is_empty() {
            return Ok(None);
        }
        // The rules by path are outdated, so they cannot tell.
        if ignoring.stale {
            return Ok(Some(Exemption::RulesPending));
        }
        // `kept` has the directories that the log has deleted and that stay for their ignored files. Rules that are
        // being fetched make everything look ignored, so with those it is not certain.
        if ignoring.kept.contains(&id) && !ignoring.has_unknown() {
            return Ok(Some(Exemption::Ignored(here)));
        }
        // A rule may match the path on this disk or the path in the log. The two differ while a rename is under way.
        // `pinned` has the rules and pins by either kind of path.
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
                // It only stands for an ignore file whose bytes are not here yet.
                Some(_) => return Ok(Some(Exemption::RulesPending)),
                None => {}
            }
        }
        Ok(ignoring.kept.contains(&id).then_some(Exemption::RulesPending))
    }
}
