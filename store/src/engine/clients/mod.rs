//! The requests of clients.
//!
//! `requests.rs` accepts all of them. Reads wait until the log confirms them (`reads.rs`), writes become part of a
//! proposal (`files.rs`, `large_transactions.rs`, `restore.rs`). `flush.rs`, `waits.rs` and `why.rs` wait for the log,
//! the folder or the other nodes. The other files define the state of these requests.

mod awaited_files;
mod barriers;
mod cat;
mod changes;
mod conflicts;
pub(super) mod content_reads;
pub(super) mod draft_files;
mod drafts;
pub(super) mod explain;
mod file_version;
mod files;
mod flush;
pub(super) mod flush_waits;
mod hindered;
mod hook_board;
mod hook_roster;
mod hooks;
mod large_transactions;
mod lock_clocks;
mod lock_requests;
mod locks;
mod mirror_board;
mod mirrors;
mod once;
pub(super) mod path_reports;
pub(super) mod pending_restores;
pub(super) mod pending_transactions;
pub(super) mod placement_waits;
pub(super) mod read_queue;
mod reads;
pub(super) mod recent_changes;
mod remote_holds;
mod requests;
mod restore;
mod sent_decisions;
pub(super) mod shown;
mod status;
mod tick;
mod version_check;
mod version_reads;
mod versions;
mod waits;
mod why;

use pickbox_raft_core::ids::Incarnation;
use pickbox_types::requests::Request;

use self::barriers::Barriers;
use self::content_reads::ContentReads;
use self::draft_files::Drafts;
use self::hook_board::HookBoard;
use self::hook_roster::RosterReport;
use self::lock_clocks::LockClocks;
use self::mirror_board::MirrorBoard;
use self::read_queue::ReadQueue;
use self::recent_changes::RecentChanges;

/// The requests that wait for an answer, and the clocks of their locks.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) reads: ReadQueue,
    pub(super) barriers: Barriers,
    pub(in crate::engine) content_reads: ContentReads,
    pub(super) drafts: Drafts,
    pub(super) changes: RecentChanges,
    hooks: HookBoard,
    roster_report: RosterReport,
    mirrors: MirrorBoard,
    /// The request that waits for the next change of the mirrors.
    mirror_follower: Option<Request>,
    lock_clocks: LockClocks,
}

impl Clients {
    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self {
            reads: ReadQueue::of(incarnation),
            barriers: Barriers::default(),
            content_reads: ContentReads::default(),
            drafts: Drafts::default(),
            changes: RecentChanges::default(),
            hooks: HookBoard::default(),
            roster_report: RosterReport::Allowed(0),
            mirrors: MirrorBoard::default(),
            mirror_follower: None,
            lock_clocks: LockClocks::default(),
        }
    }
}
