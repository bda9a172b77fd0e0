//! Raises the *level*, the version of the rules by which all nodes apply the log. An entry raises it for all later
//! entries, once every member knows the new rules.
//!
//! An admin decides when, because the former release cannot run any more afterwards, and no automatic update should
//! close that way back. A new cluster has no former release, so it goes to the newest level at once.
//!
//! The engine works only from [`OLDEST_LIVE`] on. Below it, a node votes, stores and applies entries, and leaves its
//! folder alone until the level is raised.

use pickbox_types::level::Level;
use pickbox_types::node_status::Rules;
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, PeerReport, Query, Request};

use crate::agreed::level::{OLDEST_LIVE, VERSION};
use crate::engine::cluster::level_upgrade::{UpgradeStep, upgrade_step};
use crate::engine::cluster::peer_status_cache::ANSWER_MS;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::StartPhase;
use crate::engine::lifecycle::checkpoint_state::CHECKPOINT_LOG_BYTES;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

/// Interval between two proposals of the level of a new cluster.
const TRY_MS: u64 = 1_000;

impl Engine {
    /// The levels that this node reports to the others.
    pub(in crate::engine) fn rules(&self) -> Rules {
        Rules { level: self.index.level(), newest: self.cluster.upgrade.newest }
    }

    /// Whether the log is as a new cluster has it: at the first level, without a file. A cluster of the first release
    /// can look the same, but has nothing that a raise could change.
    pub(in crate::engine) fn is_cluster_new(&self) -> bool {
        self.index.level() == Level::FIRST && self.index.counts().records() == 0
    }

    /// Whether the node waits for an admin to raise the level.
    pub(in crate::engine) fn awaits_upgrade(&self) -> bool {
        self.lifecycle.phase == StartPhase::Opened && !self.is_cluster_new()
    }

    /// Proposes the newest level for a new cluster. Each member does, since any of them may not be running yet. The log
    /// ignores all proposals but the first.
    pub(in crate::engine) fn raise_at_start(&mut self) {
        // Until this run's opening entry, the index may be outdated.
        let is_needed = self.lifecycle.phase == StartPhase::Opened && self.is_cluster_new();
        let upgrade = &mut self.cluster.upgrade;
        if !is_needed || self.clock.now_ms < upgrade.next_try_ms {
            return;
        }
        upgrade.next_try_ms = self.clock.now_ms + TRY_MS;
        let raise = Op::Raise(upgrade.newest);
        let reply = Box::new(|answer| log::debug!("event=level_at_start answer={answer:?}"));
        let request = Request { query: Query::RaiseLevel, freshness: Freshness::Local, reply };
        self.take_write(ApiWrite::new(request, raise));
    }

    /// Begins to compare disk and log, if the run is open and the level allows it.
    pub(in crate::engine) fn go_live_if_allowed(&mut self) -> Result<(), Fatal> {
        if self.lifecycle.phase == StartPhase::Opened && self.index.level() >= OLDEST_LIVE {
            self.go_live()?;
        }
        Ok(())
    }

    /// Other rules apply from the next entry on. Requests a checkpoint, so that a former version finds a state that
    /// it refuses, and does not continue an older one by the old rules.
    pub(in crate::engine) fn level_raised(&mut self) {
        log::info!("event=level_raised level={}", self.index.level());
        // Pretending that so much of the log was applied makes the checkpoint due.
        self.lifecycle.bytes_since_checkpoint += CHECKPOINT_LOG_BYTES;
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
            members.push((other.id, vitals.as_ref().map(|vitals| vitals.rules.newest)));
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
