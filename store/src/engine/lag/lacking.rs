//! Follows since which entry the folder lacks committed changes of a service. The oldest such entry gives a standby's
//! lag.
//!
//! Files are added as entries are applied. Nothing reports when one is placed, so placed files are removed lazily: only
//! the oldest member of a set has to be right.

use super::{LagView, Lags};
use crate::agreed::Touched;
use crate::engine::fatal::Fatal;

impl Lags {
    /// Notes the changes of the entry that is being applied, before they are queued for placing.
    pub(in crate::engine) fn note_changes(&mut self, touched: &[Touched], view: &dyn LagView) {
        let now = view.now();
        for touch in touched {
            // For a file that still lacks an earlier change, `insert` keeps that older entry, or a busy file that is
            // never placed would show no lag. If it was placed meanwhile, its old entry is only a leftover. But until
            // `review_lacking` has searched (`is_complete`), `lacks` may be false for a file that the start has yet to
            // find.
            let was_placed = self.is_complete && !view.lacks(touch.id);
            for (directory, service) in &mut self.services {
                // A rename concerns the services at both of its ends.
                if touch.path.iter().chain(&touch.from).any(|path| path.is_within(directory)) {
                    if was_placed {
                        service.lacking.remove(touch.id);
                    }
                    service.lacking.insert(touch.id, now.index);
                    // The first time is when the change was made, the second is the present. Only the writer knows the
                    // first, and it corrects this guess.
                    service.timeline.note(now.index, now.ms, now.ms);
                }
            }
        }
    }

    /// Makes sure that the oldest file in each service's set is still lacking. If entries were not followed, it first
    /// searches for their files.
    pub(in crate::engine) fn review_lacking(&mut self, view: &dyn LagView) -> Result<(), Fatal> {
        if !self.is_complete {
            // A search during the start would miss files, and is not repeated. These sets also answer
            // `has_all_files_of`, by which cuts are turned on. The first cut would then delete the missed files on all
            // hosts.
            if !view.knows_all_lacking() {
                return Ok(());
            }
            // This run has not followed the entries of these files, so only their newest versions are known.
            view.visit_lacking(&mut |id, paths, index| {
                // A file that is in the set keeps the entry that was noted for it. `index` is only a guess, and an
                // earlier one would replace that entry. Otherwise the filter changes nothing.
                for service in self.at(paths).filter(|service| !service.lacking.contains(id)) {
                    service.lacking.insert(id, index);
                }
            })?;
            self.is_complete = true;
        }
        let count = view.lacking_count();
        for lacking in self.services.values_mut().map(|service| &mut service.lacking) {
            // Placed files must not pile up behind one that is stuck. At twice the count, a sweep removes at least
            // half, which pays for it.
            if lacking.len() > 2 * count {
                lacking.retain(|id| view.lacks(id));
            }
            while let Some((_, id)) = lacking.first()
                && !view.lacks(id)
            {
                lacking.remove(id);
            }
        }
        Ok(())
    }
}
