//! Connects [`Supersession`] with the connections, the core and the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use pickbox_raft_core::ids::{Epoch, NodeId};
use pickbox_raft_core::members::Members;
use pickbox_raft_core::supersession::{Credence, LaterEpochs, Supersession};
use pickbox_raft_core::time::Time;
use pickbox_support::clock;

use crate::net::LocalNode;
use crate::net::backoff::LogLimiter;

/// Watches for a later epoch of the cluster.
#[derive(Debug)]
pub(crate) struct EpochWatch {
    supersession: Supersession,
    /// What the disk has, or was told to store.
    stored: LaterEpochs,
    /// The last attempt to store it has failed.
    is_unstored: bool,
    /// Whether this node is stopped, for other threads.
    shown: Arc<AtomicBool>,
    /// The core's clock slows down in an idle cluster, so this part has its own.
    origin: Instant,
    doubts: LogLimiter,
}

impl EpochWatch {
    pub(crate) fn new(own: Epoch, stored: LaterEpochs, shown: Arc<AtomicBool>) -> Self {
        let supersession = Supersession::new(own, stored.clone());
        shown.store(supersession.is_superseded(), Ordering::Release);
        let (origin, doubts) = (clock::now(), LogLimiter::default());
        Self { supersession, stored, is_unstored: false, shown, origin, doubts }
    }

    fn now(&self) -> Time {
        Time::default().after(clock::now().saturating_duration_since(self.origin))
    }

    pub(super) fn is_superseded(&self) -> bool {
        self.supersession.is_superseded()
    }

    /// Takes up the members that are connected in this node's epoch.
    pub(super) fn see(&mut self, members: impl Iterator<Item = NodeId>) {
        let now = self.now();
        for member in members {
            if self.supersession.see(member, now) {
                log::warn!(target: "audit", "event=later_epoch_was_of_a_clone member={member}");
            }
        }
    }

    /// Takes up the epoch with which a member has refused this node.
    pub(super) fn hear(&mut self, member: NodeId, epoch: Epoch) {
        match self.supersession.hear(member, epoch, self.now()) {
            // The refusal is repeated about once a second, which paces the attempts.
            Credence::Believed if self.is_unstored => self.stored = LaterEpochs::default(),
            Credence::Believed | Credence::NotLater => {}
            why @ (Credence::FromWitness | Credence::OriginalMayRun) => {
                if self.doubts.allow(clock::now()).is_some() {
                    log::warn!(
                        target: "audit",
                        "event=later_epoch_doubted member={member} epoch={epoch} reason={why:?}"
                    );
                }
            }
        }
    }

    /// The later epochs, if they have to be stored and acted on.
    pub(super) fn take_news(&mut self) -> Option<LaterEpochs> {
        if self.stored == *self.supersession.later() {
            return None;
        }
        self.stored = self.supersession.later().clone();
        self.is_unstored = false;
        self.shown.store(self.is_superseded(), Ordering::Release);
        Some(self.stored.clone())
    }

    /// The disk has refused the news. This run stays stopped all the same.
    pub(super) fn note_unstored(&mut self) {
        self.is_unstored = true;
    }

    /// Says why this node is stopped and what to do, if it is.
    pub(super) fn alarm(&self, me: &LocalNode, members: &Members) -> Option<String> {
        let (by, epoch) = self.supersession.later().latest()?;
        let by = members.get(by).map_or("another host", |member| &member.name);
        let (name, own) = (&me.name, me.epoch);
        let cause = format!(
            "the cluster was re-created without {name} ({by} is at epoch {epoch}, {name} at {own})"
        );
        // The process of a witness says what to do.
        Some(if me.node.is_witness() {
            cause
        } else {
            format!(
                "{cause}, so {name} replicates nothing and runs no service. To rejoin, run `pickbox setup FOLDER \
                 --token-file FILE` on {name} with a token from {by}. Without a service, start it once with --join \
                 HOST:PORT --rejoin (add --token-file FILE if that address is on another host). To go on with the \
                 data of {name} instead, stop the re-created cluster, and run `pickbox recover` on {name}"
            )
        })
    }
}
