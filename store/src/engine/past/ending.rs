//! Deleting a snapshot on full disks.
//!
//! A node whose disk is full applies no entry, so it would never learn of the deletion that frees its space. It is told
//! beside the log, and its history then disregards the snapshot. If the deletion does not follow, the snapshot counts
//! again, and the node fetches what it has removed.

use pickbox_raft_core::ids::Index;
use pickbox_types::level::Level;
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::snapshots::{NamedSnapshot, SnapshotChange, SnapshotName};

use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// How long a client waits for the space of its snapshot.
const SPACE_WAIT_MS: u64 = 10_000;
/// How long the deletion may take to arrive once there is space.
const DELETION_WAIT_MS: u64 = 60_000;
/// Most clients that wait.
const WAITING_MAX: usize = 64;

/// The snapshots that the history disregards.
#[derive(Debug, Default)]
pub(in crate::engine) struct EndingSnapshots {
    snapshots: Vec<NamedSnapshot>,
    /// When they count again.
    until_ms: u64,
    /// The requests to delete them, each with the time at which it is refused.
    waiting: Vec<(Request, u64)>,
}

impl EndingSnapshots {
    pub(in crate::engine) fn deadline(&self) -> Option<u64> {
        (!self.snapshots.is_empty()).then_some(self.until_ms)
    }
}

impl Engine {
    /// Takes a request to delete a snapshot while the disk is full. It goes on when there is space.
    pub(in crate::engine) fn delete_without_space(
        &mut self,
        request: Request,
        name: &SnapshotName,
    ) -> Result<(), Fatal> {
        if self.index.snapshots().named(name).is_none() || self.ending.waiting.len() >= WAITING_MAX
        {
            (request.reply)(Answer::NoSpace);
            return Ok(());
        }
        self.ending.waiting.push((request, self.clock.now_ms + SPACE_WAIT_MS));
        self.snapshot_ends(name, self.index.position().index);
        self.announce_deletion(name)
    }

    /// Tells the other nodes of the snapshots that an entry of this node has deleted.
    pub(in crate::engine) fn announce_deletions(
        &mut self,
        change: &Change,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        for pair in change.ops.iter().zip(outcomes) {
            if let (Op::Snapshot(SnapshotChange::Delete(name)), Outcome::SnapshotsChanged(_)) = pair
            {
                self.announce_deletion(name)?;
            }
        }
        Ok(())
    }

    fn announce_deletion(&mut self, name: &SnapshotName) -> Result<(), Fatal> {
        // Former versions cannot read the request.
        if self.index.level() < Level::UNTRACK {
            return Ok(());
        }
        let before = self.index.position().index;
        self.peers().into_iter().try_for_each(|peer| {
            self.ask_peer(peer, 0, PeerRequest::SnapshotEnds { name: name.clone(), before })
        })
    }

    /// The snapshot of this name is being deleted, if it is from before an entry.
    pub(in crate::engine) fn snapshot_ends(&mut self, name: &SnapshotName, before: Index) {
        if let Some(snapshot) = self.index.snapshots().named(name).filter(|it| it.index < before)
            && self.waits_for_space()
            && !self.ending.snapshots.contains(snapshot)
        {
            log::warn!("event=snapshot_released name={name}");
            self.ending.snapshots.push(snapshot.clone());
            self.ending.until_ms = self.clock.now_ms + DELETION_WAIT_MS;
            self.disk.history.disregard(self.ending.snapshots.clone());
            // A file that was just exported would keep its space.
            self.clients.content_reads.close_all();
        }
    }

    /// The work of each pass, with or without space.
    pub(in crate::engine) fn ending_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let is_full = self.waits_for_space();
        for (request, until_ms) in std::mem::take(&mut self.ending.waiting) {
            if !is_full {
                self.read(request)?;
            } else if now_ms < until_ms {
                self.ending.waiting.push((request, until_ms));
            } else {
                (request.reply)(Answer::Blocked(
                    "the contents of the snapshot are removed from this host, but its disk is still too full to \
                     record the deletion: delete more snapshots or free other space, and run this again"
                        .to_owned(),
                ));
            }
        }
        if is_full {
            self.ending.until_ms = now_ms + DELETION_WAIT_MS;
        } else if self.ending.deadline().is_some_and(|until_ms| until_ms <= now_ms) {
            self.ending.snapshots.clear();
            self.disk.history.disregard(Vec::new());
            self.keeping.audit_again();
        }
        Ok(())
    }
}
