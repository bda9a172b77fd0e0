//! What the protocol knows of [patches](crate::patches). To it they are contents; the worker makes versions of them.

use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::zones::Zone;

use super::{Machine, PullKey};
use crate::contents::{Reading, Ticket};

impl Machine {
    /// Whether an open offer is a patch.
    pub(crate) fn offers_patch(&self, ticket: Ticket) -> bool {
        self.offers
            .active
            .get(&ticket)
            .is_some_and(|it| matches!(it.request.reading, Reading::Patch(_)))
    }

    /// The former version of a file that is offered from the folder, if that is named by a tree.
    pub(crate) fn former_tree(&self, ticket: Ticket) -> Option<ContentId> {
        self.offers.active.get(&ticket)?.request.former_tree()
    }

    /// The path of the offer that is being pulled. `None` once the pull has ended.
    pub(crate) fn pulled_path(&self, key: PullKey) -> Option<&RelPath> {
        self.pulls.all.get(&key)?.path.as_ref()
    }

    /// The zone of a path.
    pub(crate) fn zone_at(&self, path: &RelPath) -> Zone {
        self.zones.at(path)
    }

    /// A patch that waits must not keep a slot from the one that it waits for.
    pub(super) fn arrived(&mut self, key: PullKey) {
        self.pulls.lanes.remove(key);
        self.start_queued();
    }
}
