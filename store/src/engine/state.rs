//! The state of the engine. Each field belongs to one folder of the engine.

use std::collections::VecDeque;

use pickbox_raft_core::ids::{Incarnation, NodeId};
use pickbox_types::content_id::ContentId;

use crate::background::{Bell, DeferredJobs};
use crate::engine::clients::Clients;
use crate::engine::clock::Clock;
use crate::engine::cluster::{ClusterState, Metrics};
use crate::engine::cuts::Cuts;
use crate::engine::databases::Databases;
use crate::engine::deletions::Deletions;
use crate::engine::disk::DiskState;
use crate::engine::forgetting::Forgetting;
use crate::engine::git::LostLists;
use crate::engine::inbound::Inbound;
use crate::engine::keeping::Keeping;
use crate::engine::lag::Lags;
use crate::engine::lifecycle::{Lifecycle, StartPhase};
use crate::engine::local_attributes_adapter::ServiceAttributes;
use crate::engine::lost_turns::LostTurns;
use crate::engine::mounts::Mounts;
use crate::engine::order::Order;
use crate::engine::outbound::{Contents, Outbound};
use crate::engine::past::ending::EndingSnapshots;
use crate::engine::pending::Pending;
use crate::engine::ports::Outgoing;
use crate::engine::rows::Rows;
use crate::engine::scrub::Scrubs;
use crate::engine::sightings::Sightings;
use crate::engine::writers::Writers;
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The replicated folder of one node.
#[derive(Debug)]
pub struct Engine {
    pub(super) me: NodeId,
    pub(super) name: String,
    pub(super) incarnation: Incarnation,
    pub(super) index: IndexDb,
    pub(super) out: VecDeque<Outgoing>,
    pub(super) clock: Clock,
    pub(super) rows: Rows,
    pub(super) pending: Pending,
    pub(super) disk: DiskState,
    pub(super) outbound: Outbound,
    pub(super) deletions: Deletions,
    pub(super) lost_lists: LostLists,
    pub(super) sightings: Sightings,
    pub(super) cluster: ClusterState,
    pub(super) clients: Clients,
    pub(super) inbound: Inbound,
    pub(super) contents: Contents,
    pub(super) keeping: Keeping,
    pub(super) ending: EndingSnapshots,
    pub(super) lifecycle: Lifecycle,
    pub(super) databases: Databases,
    pub(super) scrubs: Scrubs,
    pub(super) forgetting: Forgetting,
    pub(super) order: Order,
    pub(super) writers: Writers,
    pub(super) lags: Lags,
    pub(super) service_attributes: ServiceAttributes,
    pub(super) lost_turns: LostTurns,
    pub(super) cuts: Cuts,
    pub(super) mounts: Mounts,
    pub(super) bell: Bell,
    /// Only a simulation has any.
    pub(super) deferred_jobs: DeferredJobs,
    pub(super) metrics: Metrics,
}

impl Engine {
    /// A reader of the committed index, for other threads.
    #[must_use]
    pub fn index_reader(&self) -> crate::index::Reader {
        self.index.reader()
    }

    /// Whether disk and log are compared.
    pub(super) fn is_live(&self) -> bool {
        self.lifecycle.phase >= StartPhase::Scanning
    }

    pub(super) fn has_scanned(&self) -> bool {
        self.lifecycle.phase == StartPhase::Live
    }

    /// Whether no work is pending for a row that the log has.
    pub(super) fn is_settled(&self, id: LocalId) -> bool {
        // During the scan after a power outage, the suspect rows are pending themselves.
        (self.lifecycle.suspects.is_empty() || self.is_recovering())
            && !self.pending.is_unsettled(id)
    }

    pub(super) fn remember_data(&mut self, id: LocalId, data: Option<(ContentId, Vec<u8>)>) {
        match data {
            Some((content, data)) => self.outbound.data.insert(id, content, data),
            None => self.outbound.data.remove(id),
        }
    }
}
