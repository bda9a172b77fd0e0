//! Since which entry the folder lacks committed changes of a service.

use crate::agreed::Touched;
use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Notes the changes of the entry that is being applied, before they are queued for placing.
    pub(in crate::engine) fn note_service_changes(&mut self, touched: &[Touched]) {
        if self.lags.services.is_empty() {
            return;
        }
        let (index, now_ms) = (self.index.position().index.get(), self.clock.now_ms);
        for touch in touched {
            let was_placed = self.lags.is_complete && self.lacks_since(touch.id).is_none();
            for (directory, service) in &mut self.lags.services {
                if touch.path.iter().chain(&touch.from).any(|path| path.is_within(directory)) {
                    if was_placed {
                        service.lacking.remove(touch.id);
                    }
                    service.lacking.insert(touch.id, index);
                    service.timeline.note(index, now_ms, now_ms);
                }
            }
        }
    }

    /// Makes sure that the first file of each service is still lacking.
    pub(super) fn review_lacking(&mut self) -> Result<(), Fatal> {
        if !self.lags.is_complete {
            if !self.is_live() || self.is_recovering() {
                return Ok(());
            }
            self.find_lacking()?;
        }
        let count = self.inbound.unplaced.all().len() + self.inbound.outdated.all().len();
        let mut services = std::mem::take(&mut self.lags.services);
        for lacking in services.values_mut().map(|it| &mut it.lacking) {
            // Placed files must not pile up behind one that is stuck.
            if lacking.len() > 2 * count {
                lacking.retain(|id| self.lacks_since(id).is_some());
            }
            while let Some((_, id)) = lacking.first()
                && self.lacks_since(id).is_none()
            {
                lacking.remove(id);
            }
        }
        self.lags.services = services;
        Ok(())
    }

    /// Adds the files whose entries this run has not followed. Only their newest versions are known.
    fn find_lacking(&mut self) -> Result<(), Fatal> {
        for (since, id) in self.inbound.unplaced.all().chain(self.inbound.outdated.all()) {
            let made = self.index.record(id)?.map_or(self.index.position().index, |it| it.made());
            let paths = self.paths_of_item(PendingItem::File(id))?;
            for service in self.lags.at(&paths).filter(|it| !it.lacking.contains(id)) {
                service.lacking.insert(id, since.max(made).get());
            }
        }
        self.lags.is_complete = true;
        Ok(())
    }
}
