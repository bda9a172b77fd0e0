//! The requests of clients. `requests.rs` accepts all of them. Many kinds have one file with the engine's decisions,
//! and one with the state of the waiting requests.
//!
//! | file | what it does |
//! |---|---|
//! | `requests.rs` | dispatches requests, and queues writes for the log |
//! | `tick.rs` | timeouts and other timer work |
//! | `barriers.rs` | gathers the requests that wait for the log or for other nodes |
//! | `reads.rs` | makes a read see all that was committed before it |
//! | `read_queue.rs` | the reads that wait for that |
//! | `files.rs` | reads and transactions by path |
//! | `drafts.rs` | files that clients write in staging before they commit them |
//! | `draft_files.rs` | the open files of drafts, and their disk space |
//! | `large_transactions.rs` | brings large contents to a majority before their transaction is proposed |
//! | `pending_transactions.rs` | the transactions that wait for that |
//! | `restore.rs` | gathers the bytes of old versions for a transaction |
//! | `pending_restores.rs` | the transactions that wait for those bytes |
//! | `conflicts.rs` | lists and resolves conflicts |
//! | `versions.rs` | lists the versions of a path, and finds one by its entry |
//! | `file_version.rs` | one version, current or past |
//! | `cat.rs` | answers the readers of a version, piece by piece |
//! | `version_reads.rs` | finds the bytes of a version, here or on another node |
//! | `version_check.rs` | proves that a file has those bytes |
//! | `content_reads.rs` | the waiting readers, and the files that stay open for them |
//! | `changes.rs` | tells clients that follow the folder what changed |
//! | `recent_changes.rs` | the newest changes, in memory |
//! | `flush.rs` | waits until the log has this folder's changes |
//! | `flush_waits.rs` | the flushes that wait |
//! | `remote_flushes.rs` | flushes the folder of another node |
//! | `waits.rs` | waits until folders show an entry |
//! | `placement_waits.rs` | those waits, of clients and of other nodes |
//! | `shown.rs` | decides whether this folder shows an entry |
//! | `hindered.rs` | what the folder shows apart from holds, databases in use and mounts |
//! | `awaited_files.rs` | finds the pending work that concerns one path |
//! | `explain.rs` | lists all pending work with its reasons |
//! | `status.rs` | this node's figures and alarms |
//! | `why.rs` | what the nodes know about one path |
//! | `path_reports.rs` | those reports, while they wait for other nodes |
//! | `remote_holds.rs` | lists and decides the holds of other nodes |
//! | `sent_decisions.rs` | those requests, while they wait for an answer |
//! | `lock_requests.rs` | requests for a new lock |
//! | `locks.rs` | the leader's expiry of locks |
//! | `lock_clocks.rs` | the timers for that |
//! | `once.rs` | claims of the keys of `pickbox once` |
//! | `hooks.rs` | takes and stores the reports of hooks |
//! | `hook_board.rs` | the latest report of each hook |
//! | `hook_roster.rs` | keeps the agreed list of this host's hooks up to date |
//! | `mirrors.rs` | requests about mirrors, and their reports |
//! | `mirror_board.rs` | the latest report of each mirror, and how long it has been away |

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
mod remote_flushes;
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
    /// The request that waits for the next change of the list of mirrors. One is enough, since only this daemon's
    /// server for mirrors asks. A newer request replaces the older one, which gets no answer.
    mirror_follower: Option<Request>,
    lock_clocks: LockClocks,
}

impl Clients {
    pub(super) fn new(incarnation: Incarnation) -> Self {
        Self {
            // The reads are numbered from the incarnation, so that no late answer to a former run is taken for theirs.
            reads: ReadQueue::of(incarnation),
            barriers: Barriers::default(),
            content_reads: ContentReads::default(),
            drafts: Drafts::default(),
            changes: RecentChanges::default(),
            hooks: HookBoard::default(),
            // The first report may be proposed from time 0, that is, at once.
            roster_report: RosterReport::Allowed(0),
            mirrors: MirrorBoard::default(),
            mirror_follower: None,
            lock_clocks: LockClocks::default(),
        }
    }
}
