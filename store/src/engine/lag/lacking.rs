//! Since which entry the folder lacks committed changes of a service.

use super::{LagView, Lags};
use crate::agreed::Touched;
use crate::engine::fatal::Fatal;

impl Lags {
    /// Notes the changes of the entry that is being applied, before they are queued for placing.
    pub(in crate::engine) fn note_changes(&mut self, touched: &[Touched], view: &dyn LagView) {
        let now = view.now();
        for touch in touched {
            let was_placed = self.is_complete && !view.lacks(touch.id);
            for (directory, service) in &mut self.services {
                if touch.path.iter().chain(&touch.from).any(|path| path.is_within(directory)) {
                    if was_placed {
                        service.lacking.remove(touch.id);
                    }
                    service.lacking.insert(touch.id, now.index);
                    service.timeline.note(now.index, now.ms, now.ms);
                }
            }
        }
    }

    /// Makes sure that the first file of each service is still lacking.
    pub(in crate::engine) fn review_lacking(&mut self, view: &dyn LagView) -> Result<(), Fatal> {
        if !self.is_complete {
            if !view.knows_all_lacking() {
                return Ok(());
            }
            // This run has not followed the entries of these files, so only their newest versions are known.
            view.visit_lacking(&mut |id, paths, index| {
                for service in self.at(paths).filter(|it| !it.lacking.contains(id)) {
                    service.lacking.insert(id, index);
                }
            })?;
            self.is_complete = true;
        }
        let count = view.lacking_count();
        for lacking in self.services.values_mut().map(|it| &mut it.lacking) {
            // Placed files must not pile up behind one that is stuck.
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
