//! The transfer of a *state*, the whole agreed tree, to one peer that lacks entries which the log has dropped. The peer
//! reads a snapshot of the index a page at a time. The limits keep transfers from delaying edits or filling the disk.

use pickbox_raft_core::ids::LogPosition;

use crate::index::{Cursor, PAGE_BYTES_MAX, Snapshot};

/// The approximate size of a page.
pub(super) const PAGE_BYTES: usize = 512 * 1024;
/// Pages sent in one pass of the engine. An entry waits for a transfer no longer than one page takes to be read.
pub(super) const PAGES_PER_PASS_MAX: usize = 1;
/// Pages sent in one tick of 100 ms: 20 MiB a second for all peers together.
pub(in crate::engine) const PAGES_PER_TICK_MAX: usize = 4;
/// Peers that may receive the state from this node at a time.
pub(super) const SERVED_MAX: usize = 4;
/// A snapshot is dropped when no page was requested for so long.
pub(in crate::engine) const SNAPSHOT_IDLE_MS: u64 = 30_000;
/// The log is kept for a snapshot, or for a member that is away, until so many bytes of entries follow. A slower transfer
/// may have to be followed by another.
pub(in crate::engine) const HELD_LOG_BYTES_MAX: u64 = 256 * 1024 * 1024;

const _: () = assert!(PAGES_PER_PASS_MAX <= PAGES_PER_TICK_MAX);
const _: () = assert!(PAGE_BYTES <= PAGE_BYTES_MAX);

/// A peer's request for a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum PageRequest {
    /// The first page of any state that is not older than `at_least`, where the leader's log begins.
    Begin { at_least: LogPosition },
    /// The page at `cursor` of the state of exactly this position.
    Continue { position: LogPosition, cursor: Cursor },
}

/// The transfer to one peer.
#[derive(Default)]
pub(super) struct StateSender {
    /// The state that the peer reads; taken for its first page.
    pub(super) snapshot: Option<Snapshot>,
    /// Bytes of entries that were applied before the snapshot was taken. Once `HELD_LOG_BYTES_MAX` more have followed,
    /// the log is no longer kept for this peer, so that a slow one cannot fill the disk.
    pub(super) begun_bytes: u64,
    /// When the peer last asked for a page. One that has died says nothing, and would keep its snapshot and the log for
    /// ever.
    pub(super) used_ms: u64,
    /// Whether the last page was sent. The log is still kept for the peer, but it no longer counts against
    /// [`SERVED_MAX`].
    pub(super) is_sent: bool,
    /// The last request, until it is answered.
    pub(super) request: Option<PageRequest>,
}

impl std::fmt::Debug for StateSender {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateSender")
            .field("position", &self.position())
            .field("used_ms", &self.used_ms)
            .field("request", &self.request)
            .finish_non_exhaustive()
    }
}

impl StateSender {
    pub(super) fn position(&self) -> Option<LogPosition> {
        self.snapshot.as_ref().map(Snapshot::position)
    }
}
