//! Which transfers are those of a service. Each node tells that by itself, from the path of the file.

use pickbox_types::zones::{Zone, Zones};

use super::pull::PullStage;
use super::{Machine, PullKey};
use crate::contents::OfferRequest;

/// The zone of an offered file.
pub(super) fn zone_of_offer(request: &OfferRequest, zones: &Zones) -> Zone {
    request.file.path().map_or(Zone::Folder, |path| zones.at(path))
}

impl Machine {
    /// The services have changed. The first files of a new one may be on their way already.
    pub(super) fn set_zones(&mut self, zones: Zones) {
        let pulls = self.pulls.all.iter();
        let pulls: Vec<_> =
            pulls.filter_map(|(key, it)| Some((*key, zones.at(it.path.as_ref()?)))).collect();
        self.zones = zones;
        for (key, zone) in pulls {
            self.assign_pull(key, zone);
        }
        self.requeue_offers();
    }

    /// The zone of a pull is known now.
    pub(super) fn assign_pull(&mut self, key: PullKey, zone: Zone) {
        let Some(pull) = self.pulls.all.get_mut(&key).filter(|it| it.zone != zone) else { return };
        pull.zone = zone;
        if pull.stage == PullStage::Queued {
            self.pulls.lanes.push(key, pull.size, zone);
            self.start_queued();
        }
    }

    /// The zone of a content that is being received, fetched or offered.
    pub(crate) fn zone_of(&self, key: PullKey) -> Zone {
        match key {
            PullKey::Offer { .. } => self.pulls.all.get(&key).map(|pull| pull.zone),
            PullKey::Content(content) => self.fetches.zone_of(content),
            PullKey::Own(ticket) => {
                self.offers.active.get(&ticket).map(|it| zone_of_offer(&it.request, &self.zones))
            }
        }
        .unwrap_or_default()
    }
}
