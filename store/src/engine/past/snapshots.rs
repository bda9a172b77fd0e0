//! Changes of the snapshots (`pickbox snapshot`), and their effect on this node. A snapshot is a name for an entry of
//! the log, and *pins* the contents of that entry's tree, so that the history keeps them.

use pickbox_types::files::{FileAnswer, FileRefusal};
use pickbox_types::op::Op;
use pickbox_types::past::PastRefusal;
use pickbox_types::requests::{Answer, Request};
use pickbox_types::snapshots::SnapshotChange;

use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

impl Engine {
    /// Proposes a change of the snapshots.
    pub(super) fn change_snapshots(&mut self, request: Request, change: SnapshotChange) {
        if self.index.level() >= change.level() {
            self.take_write(ApiWrite::new(request, Op::Snapshot(change)));
        } else {
            // The level says which features all members have. A member whose version cannot read the entry would stop
            // at it.
            let refusal = FileRefusal::Past(PastRefusal::NeedsUpgrade);
            (request.reply)(Answer::File(FileAnswer::Not(refusal)));
        }
    }

    /// Updates which contents this node keeps. Called at the start, after a state was taken over, and after each entry
    /// that changed the snapshots.
    pub(in crate::engine) fn snapshots_changed(&mut self) {
        log::debug!("event=snapshots count={}", self.index.snapshots().all().len());
        self.pins_changed();
    }
}
