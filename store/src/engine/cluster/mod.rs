//! The work that the nodes of a cluster do together, besides replicating files.
//!
//! | file | job |
//! |---|---|
//! | `peer_requests`, `peer_exchange`, `peer_codec` | the small requests that nodes send each other |
//! | `peer_status`, `peer_status_cache` | collect the status of all nodes |
//! | `compare`, `comparison` | check that all nodes get the same state from the log |
//! | `clocks` | compares the wall clocks |
//! | `pause`, `pause_order`, `pause_refusal` | distribute, store or refuse an order to pause replication |
//! | `quorum`, `leader_state` | answer clients while there is no leader |
//! | `upgrade`, `level_upgrade` | raise the *level*, the version of the rules for applying the log |
//! | `unsupported` | stops at an entry that only a later release understands |
//! | `rules` | changes of the folder's rules |
//! | `retention`, `retention_schedule`, `row_thinning` | shorten the list of old versions |
//! | `latency`, `latency_tracker` | measure how long an edit takes to reach all nodes |
//! | `stalls`, `stall_detector` | report work that is overdue |
//! | `tick` | timer work |

mod clocks;
mod compare;
pub(super) mod comparison;
mod latency;
pub(super) mod latency_tracker;
pub(super) mod leader_state;
mod level_upgrade;
mod pause;
pub(super) mod pause_order;
mod pause_refusal;
pub mod peer_codec;
mod peer_exchange;
pub mod peer_requests;
mod peer_status;
pub(super) mod peer_status_cache;
mod quorum;
mod retention;
pub(super) mod retention_schedule;
mod row_thinning;
mod rules;
pub(super) mod stall_detector;
mod stalls;
mod tick;
mod unsupported;
mod upgrade;

use pickbox_raft_core::ids::Index;
use pickbox_types::counters::Counters;
use pickbox_types::level::Level;

use self::comparison::Comparison;
use self::latency_tracker::LatencyTracker;
use self::leader_state::LeaderState;
use self::level_upgrade::{LevelUpgrade, UnsupportedEntry};
use self::pause_order::Pause;
use self::peer_status_cache::PeerStatusCache;
use self::retention_schedule::RetentionSchedule;
use self::stall_detector::StallDetector;

/// The state of the work that the nodes do together.
#[derive(Debug)]
pub(super) struct ClusterState {
    upgrade: LevelUpgrade,
    /// The first entry that this version does not understand.
    pub(super) unsupported: Option<UnsupportedEntry>,
    pub(super) retention: RetentionSchedule,
    pub(super) quorum: LeaderState,
    pub(super) pause: Pause,
    pub(super) peer_statuses: PeerStatusCache,
    pub(super) comparison: Comparison,
}

impl ClusterState {
    /// `newest` is the highest level that this program knows.
    pub(super) fn new(newest: Level) -> Self {
        Self {
            upgrade: LevelUpgrade::new(newest),
            unsupported: None,
            retention: RetentionSchedule::default(),
            quorum: LeaderState::default(),
            pause: Pause::default(),
            peer_statuses: PeerStatusCache::default(),
            comparison: Comparison::default(),
        }
    }
}

/// Counters and measurements.
#[derive(Debug, Default)]
pub(super) struct Metrics {
    pub(super) counters: Counters,
    /// The last applied and the last placed entry, as reported to the log. The log paces its delivery of entries by
    /// that, and the leader shows it for each member. It is kept here so that only changes are reported.
    pub(super) reported: (Index, Index),
    pub(super) stalls: StallDetector,
    pub(super) latency: LatencyTracker,
}
