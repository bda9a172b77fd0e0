//! Raises the *level*, the version of the rules by which all nodes apply the log. An entry raises it for all later
//! entries, once every member knows the new rules.
//!
//! An admin decides when, because the former release cannot run any more afterwards, and no automatic update should
//! close that way back. A new cluster has no former release, so its *founder*, the node that created it, raises it to
//! the newest level in its first minute.

use pickbox_raft::api::Command;
use pickbox_raft::net::Protocol;
use pickbox_raft_core::members::Members;
use pickbox_types::level::Level;
use pickbox_types::node_status::Rules;
use pickbox_types::op::Op;
use pickbox_types::record::FileId;
use pickbox_types::requests::{Answer, Freshness, PeerReport, Query, Request};

use crate::agreed::level::VERSION;
use crate::engine::cluster::founding_mark;
use crate::engine::cluster::level_upgrade::{UpgradeStep, upgrade_step};
use crate::engine::cluster::peer_status_cache::ANSWER_MS;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::lifecycle::checkpoint_state::CHECKPOINT_LOG_BYTES;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// The founder of a cluster tries to raise the level for so long after its start.
const FOUNDING_MS: u64 = 60_000;
/// The founder sends no files for so long while other members have not answered.
const FIRST_LEVEL_MS: u64 = 5_000;
/// Interval between two tries.
const TRY_MS: u64 = 1_000;

impl Engine {
    /// The levels that this node reports to the others.
    pub(in crate::engine) fn rules(&self) -> Rules {
        Rules { level: self.index.level(), newest: self.cluster.upgrade.newest }
    }

    /// Raises the level of a new cluster, without a request, to the newest one that all its members know.
    pub(in crate::engine) fn raise_at_start(&mut self) -> Result<(), Fatal> {
        // While the start replays the log (not `is_live`), the level and the members in the index may be outdated.
        if !self.cluster.upgrade.is_founding || !self.is_live() {
            return Ok(());
        }
        let Rules { level, newest } = self.rules();
        // The level is reached, or the cluster is no longer new and an admin has to decide, or this node is not the
        // founder. `is_founding` only says that the state directory has a mark, which is written when a cluster is
        // created. On a node that has joined one it is a leftover, and must not upgrade that cluster unasked.
        if newest <= level || self.clock.now_ms >= FOUNDING_MS || self.me != Members::FOUNDER {
            self.cluster.upgrade.is_founding = false;
            // Otherwise the next start would try again. The mark has `newest` in its name, so that a later release does
            // not take a leftover one for its own: it would raise the level unasked, and close the way back.
            return Ok(founding_mark::remove(&self.disk.state, newest)?);
        }
        // Without a leader nothing can be committed. This runs in every pass, so the interval keeps requests from
        // piling up.
        if !self.knows_leader() || self.clock.now_ms < self.cluster.upgrade.next_try_ms {
            return Ok(());
        }
        self.cluster.upgrade.next_try_ms = self.clock.now_ms + TRY_MS;
        let reply = Box::new(|answer| log::debug!("event=level_at_start answer={answer:?}"));
        let request = Request { query: Query::RaiseLevel, freshness: Freshness::Local, reply };
        self.request_cluster_status(request)
    }

    /// Whether a new cluster of one is about to reach the newest level. Requests that depend on the level wait for
    /// that, unless the node may not propose: then they would wait for as long as it is halted.
    pub(in crate::engine) fn is_raising_alone(&self) -> bool {
        // A node that still replays its log may not propose either, but that ends by itself, so requests wait for it.
        self.level_to_come().is_some() && (!self.is_live() || self.may(Activity::Propose))
    }

    /// Whether the founder holds back its files. The *exact past*, the record of all changes, is kept only at higher
    /// levels, and should begin with an empty folder.
    pub(in crate::engine) fn awaits_first_level(&self) -> bool {
        let Rules { level, newest } = self.rules();
        // Without `is_founding`, or at the newest level, no rise is coming, and the files would wait for nothing.
        let awaits_members = self.cluster.upgrade.is_founding
            && level < newest
            // Other members may never answer. A lone founder depends on nobody, so its wait needs no such limit.
            && self.clock.now_ms < FIRST_LEVEL_MS;
        awaits_members || self.level_to_come().is_some()
    }

    /// The level that a new cluster of one will reach without a request.
    pub(in crate::engine) fn level_to_come(&self) -> Option<Level> {
        let Rules { level, newest } = self.rules();
        // Only the founder raises the level unasked, and only alone is it sure to succeed: another member may be silent
        // or run an older release. Files and requests would then wait for a level that does not come.
        let will_rise = self.cluster.upgrade.is_founding
            && level < newest
            && self.me == Members::FOUNDER
            && self.peers().is_empty();
        will_rise.then_some(newest)
    }

    /// Other rules apply from the next entry on. Requests a checkpoint, so that a former version finds a state that
    /// it refuses, and does not continue an older one by the old rules.
    pub(in crate::engine) fn level_raised(&mut self) {
        log::info!("event=level_raised level={}", self.index.level());
        // Pretending that so much of the log was applied makes the checkpoint due.
        self.lifecycle.bytes_since_checkpoint += CHECKPOINT_LOG_BYTES;
        self.require_current_protocol();
        // The new level may be the one from which on ignored files leave the cluster's tree.
        self.search_for_ignored(FileId::ROOT);
    }

    /// Ends the connections of the first release once later rules apply: it would skip entries that it does not
    /// know. Later versions stop at such entries by themselves.
    pub(in crate::engine) fn require_current_protocol(&mut self) {
        if self.index.level() > Level::FIRST {
            self.out.push_back(Outgoing::Log(Command::RequireProtocol(Protocol::V4)));
        }
    }

    /// Raises the level if all members have just reported that they know a higher one. A member that does not know it
    /// would stop replicating at that entry. Even a recent report does not count if the node is `silent`: it was
    /// unreachable since, or has not answered the last request, so it may have restarted with an older release.
    pub(in crate::engine) fn raise_level(&mut self, request: Request, others: &[PeerReport]) {
        // An older answer may come from a former run of the node, which may have been downgraded since.
        let told = |other: &PeerReport| match &other.vitals {
            Some((age_ms, vitals)) if !other.silent && *age_ms <= ANSWER_MS => Some(vitals.clone()),
            _ => None,
        };
        let mut members = vec![(self.me, Some(self.cluster.upgrade.newest))];
        let mut versions = vec![(self.me, VERSION.to_owned())];
        for other in others {
            let vitals = told(other);
            // `known` gives the first level for a release that reports none.
            members.push((other.id, vitals.as_ref().map(|vitals| vitals.rules.known().newest)));
            let version = vitals.map_or_else(|| "no answer".to_owned(), |vitals| vitals.version);
            versions.push((other.id, version));
        }
        match upgrade_step(self.index.level(), &members) {
            // All members have answered, and none knows a higher level.
            UpgradeStep::Settled => {
                (request.reply)(Answer::Committed(self.index.raised().unwrap_or_default()));
            }
            UpgradeStep::Raise(to) => self.take_write(ApiWrite::new(request, Op::Raise(to))),
            UpgradeStep::Hindered(ids) => {
                let hindering = versions.iter().filter(|(id, _)| ids.contains(id));
                let names: Vec<_> = hindering
                    .map(|(id, version)| format!("{} ({version})", self.member_name(*id)))
                    .collect();
                (request.reply)(Answer::Blocked(format!(
                    "nothing was changed, because these hosts run an older version or did \
                     not answer: {}. Upgrade or start them, then try again",
                    names.join(", ")
                )));
            }
        }
    }
}
