//! Deleting a snapshot on full disks.
//!
//! A snapshot keeps old contents in the history. A node whose disk is full applies no entry, so it would never learn of
//! the deletion that frees its space. So it is told by a message beside the log, and its history then *disregards* the
//! snapshot: it may remove what only that snapshot keeps. If the deletion does not follow, the snapshot counts again,
//! and the node fetches what it has removed.

use pickbox_raft_core::ids::Index;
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
        // An unknown snapshot frees nothing. The answer is not "no such snapshot", since this node may be behind the
        // log. The limit on waiting clients only bounds their memory.
        if self.index.snapshots().named(name).is_none() || self.ending.waiting.len() >= WAITING_MAX
        {
            (request.reply)(Answer::NoSpace);
            return Ok(());
        }
        self.ending.waiting.push((request, self.clock.now_ms + SPACE_WAIT_MS));
        // A snapshot has the index of the entry before the one that made it, so this covers even the newest.
        self.snapshot_ends(name, self.index.position().index);
        // The other disks may be full too, and the deletion needs a majority that can store it.
        self.announce_deletion(name)
    }

    /// Tells the other nodes of the snapshots that an entry of this node has deleted, since one with a full disk does
    /// not apply that entry.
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
        // No response comes, so the request needs no number (0). It is sent once: a full node that misses it keeps the
        // contents until it has space for the entry, or the deletion is asked for there.
        let before = self.index.position().index;
        self.peers().into_iter().try_for_each(|peer| {
            self.ask_peer(peer, 0, PeerRequest::SnapshotEnds { name: name.clone(), before })
        })
    }

    /// Lets the history disregard a snapshot that is being deleted. Only one from before the entry `before` is meant: a
    /// later one of the same name is another snapshot.
    pub(in crate::engine) fn snapshot_ends(&mut self, name: &SnapshotName, before: Index) {
        // The message may be late, so without `before` it could cost the contents of a new snapshot of that name. A
        // node that has space learns of the deletion from the log, and need not risk removing contents in vain. And a
        // snapshot that is disregarded already is announced again when its deletion is repeated or committed, which
        // must not make the list grow.
        if let Some(snapshot) = self.index.snapshots().named(name)
            && snapshot.index < before
            && self.waits_for_space()
            && !self.ending.snapshots.contains(snapshot)
        {
            log::warn!("event=snapshot_released name={name}");
            self.ending.snapshots.push(snapshot.clone());
            self.ending.until_ms = self.clock.now_ms + DELETION_WAIT_MS;
            self.disk.history.disregard(self.ending.snapshots.clone());
            // Versions stay open for a while after a client has read them, and an open file keeps its space.
            self.clients.content_reads.close_all();
        }
    }

    /// Continues the deletions that wait for space, and lets snapshots count again if their deletion has not come. It
    /// runs in each pass, also on a full disk.
    pub(in crate::engine) fn ending_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let is_full = self.waits_for_space();
        for (request, until_ms) in std::mem::take(&mut self.ending.waiting) {
            if !is_full {
                // There is space again, so the request takes the ordinary way into the log.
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
            // The deletion cannot be applied while the disk is full, so its time has not begun. Otherwise the snapshot
            // could count again before its space was freed. That also holds after the client was refused above: the
            // contents stay given up, and its message says so.
            self.ending.until_ms = now_ms + DELETION_WAIT_MS;
        } else if self.ending.deadline().is_some_and(|until_ms| until_ms <= now_ms) {
            self.ending.snapshots.clear();
            self.disk.history.disregard(Vec::new());
            // If a snapshot still exists, the audit finds its missing contents and has them fetched.
            self.keeping.audit_again();
        }
        Ok(())
    }
}
