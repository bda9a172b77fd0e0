//! The state of the engine. Each field belongs to one part of the engine, which has its methods of [`Engine`] in a
//! folder of its own.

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
use crate::engine::takeover_bar_adapter::TakeoverBars;
use crate::engine::whole_cuts::StrandedServices;
use crate::engine::writers::Writers;
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The replicated folder of one node.
#[derive(Debug)]
pub struct Engine {
    pub(super) me: NodeId,
    /// The name of this host in the cluster.
    pub(super) name: String,
    /// The number of this run, which tells its proposals from those of former runs.
    pub(super) incarnation: Incarnation,
    /// The database with the agreed picture and the rows.
    pub(super) index: IndexDb,
    /// The messages that wait to be sent to other threads and nodes.
    pub(super) out: VecDeque<Outgoing>,
    pub(super) clock: Clock,
    /// What this disk has, and the journal of its changes.
    pub(super) rows: Rows,
    /// The work that is pending for each row, and why it waits.
    pub(super) pending: Pending,
    /// The folder, the state directory, the free space and the owners.
    pub(super) disk: DiskState,
    /// The way from the disk to the log: proposals.
    pub(super) outbound: Outbound,
    /// Files that left their place, and the holds.
    pub(super) deletions: Deletions,
    /// The versions of git's `tables.list` that lost a conflict. The ref updates in their tables are lost with them, so
    /// the engine needs these to report that and to keep those tables.
    pub(super) lost_lists: LostLists,
    /// What the watcher has reported or still owes, and the ignore rules.
    pub(super) sightings: Sightings,
    pub(super) cluster: ClusterState,
    pub(super) clients: Clients,
    /// The way from the log to the disk: staging, placing and quarantine.
    pub(super) inbound: Inbound,
    /// Large contents on their way between the nodes.
    pub(super) contents: Contents,
    /// Which contents of the past this node keeps.
    pub(super) keeping: Keeping,
    /// The snapshots that are being deleted to free a full disk.
    pub(super) ending: EndingSnapshots,
    /// The start, checkpoints, and the recovery after an outage.
    pub(super) lifecycle: Lifecycle,
    pub(super) databases: Databases,
    /// The search for corrupt files, and their repair.
    pub(super) scrubs: Scrubs,
    /// The erasing of versions that an admin has ordered to be forgotten.
    pub(super) forgetting: Forgetting,
    /// Which changes wait for which others.
    pub(super) order: Order,
    /// The directories that only one host may change.
    pub(super) writers: Writers,
    /// How far the data of each service is behind.
    pub(super) lags: Lags,
    /// The search for attributes that a move of a service would drop.
    pub(super) service_attributes: ServiceAttributes,
    /// The directories of services as this host had them when it lost them in a takeover.
    pub(super) lost_turns: LostTurns,
    /// The services whose last cut no reachable host has.
    pub(super) stranded_services: StrandedServices,
    /// What keeps the standbys from taking over the services whose changes this host cannot send.
    pub(super) takeover_bars: TakeoverBars,
    pub(super) cuts: Cuts,
    pub(super) mounts: Mounts,
    /// Wakes the engine when a job on another thread has ended.
    pub(super) bell: Bell,
    /// Jobs that would get threads of their own. Only a simulation has any: it has one thread, and runs them itself.
    pub(super) deferred_jobs: DeferredJobs,
    pub(super) metrics: Metrics,
}

impl Engine {
    /// A reader of the committed index, for other threads.
    #[must_use]
    pub fn index_reader(&self) -> crate::index::Reader {
        self.index.reader()
    }

    /// Whether the log has the opening entry of this run, so that this node may propose.
    pub(super) fn has_opened(&self) -> bool {
        self.lifecycle.phase >= StartPhase::Opened
    }

    /// Whether the start has replayed the log up to this run's first entry, and the level allows that disk and
    /// log are compared. The first scan may still be going on.
    pub(super) fn is_live(&self) -> bool {
        self.lifecycle.phase >= StartPhase::Scanning
    }

    /// Whether the first scan of the folder is complete, so that the changes from before this run are known.
    pub(super) fn has_scanned(&self) -> bool {
        self.lifecycle.phase == StartPhase::Live
    }

    /// Whether a row can be trusted to have no change that the log lacks. Callers take shortcuts for such a row, such
    /// as not looking at its file again.
    pub(super) fn is_settled(&self, id: LocalId) -> bool {
        // *Suspects* are files that a power outage may have damaged. During the scan after the outage (`is_recovering`)
        // their rows are pending, so the second test covers them. A suspect that is left after that scan need not be
        // pending, so no row is trusted until all are judged.
        //
        // `is_unsettled` holds for each reason to wait but the quarantine, such as an unsent edit or an awaited look. A
        // row in quarantine is outside the folder, and the sweep finds out whether it has an edit. With a wrong `true`,
        // a caller would skip the look that finds an edit or damage, or take the file for the log's version.
        (self.lifecycle.suspects.is_empty() || self.is_recovering())
            && !self.pending.is_unsettled(id)
    }

    /// Keeps the bytes of a small file that was just read, so that its proposal need not read them again. `None` drops
    /// the bytes of an earlier read, which may be outdated.
    pub(super) fn remember_data(&mut self, id: LocalId, data: Option<(ContentId, Vec<u8>)>) {
        match data {
            Some((content, data)) => self.outbound.data.insert(id, content, data),
            None => self.outbound.data.remove(id),
        }
    }
}
