//! One offered file, and what each node has of it.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;

use super::Action;
use super::meter::Meter;
use crate::contents::{OfferRequest, OfferedFile};

/// The least time that a peer gets after another one has all.
const LEAD_MIN: Duration = Duration::from_secs(2);

/// One offered file.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) request: OfferRequest,
    /// `None` until the file is open.
    pub(super) size: Option<u64>,
    /// Known once the file was read to its end.
    pub(super) hashed: Option<(ContentId, Stat)>,
    pub(super) peers: BTreeMap<NodeId, PeerCopy>,
    pub(super) own: OwnCopy,
    /// The number of holders in the last `ContentEvent::Held` for the current members.
    pub(super) reported_holders: usize,
    /// Whether `ContentEvent::Held` was ever sent: since then the log may name the offer.
    pub(super) was_held: bool,
    pub(super) state: OfferState,
    /// When it was opened.
    pub(super) since: Duration,
    /// When the first peer had all of it.
    pub(super) first_whole: Option<Duration>,
    /// When a peer last requested bytes of it.
    pub(super) last_request: Duration,
    /// When it was last repeated because no peer asked for it.
    pub(super) repeated_at: Duration,
    /// How far the peers are that have said so.
    pub(super) progress: BTreeMap<NodeId, PeerProgress>,
    /// Whether the file can still be copied for slow peers.
    pub(super) may_spare: bool,
}

/// What a peer last said of its pull.
#[derive(Debug)]
pub(super) struct PeerProgress {
    pub(super) present: u64,
    pub(super) reused: u64,
    pub(super) meter: Meter,
}

/// What a peer has of the offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerCopy {
    Nothing,
    Whole(ContentId),
    Refused { until: Duration },
}

/// What this node holds besides the live file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OwnCopy {
    Nothing,
    Making,
    Syncing,
    Copy(ContentId),
    Synced,
    Failed { until: Duration },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OfferState {
    Wanted,
    /// The engine ended the offer. If the log names it, it does so at this entry or before.
    Settled(Index),
}

impl Offer {
    pub(super) fn new(request: OfferRequest, now: Duration) -> Self {
        let peers = request.peers.iter().map(|peer| (*peer, PeerCopy::Nothing)).collect();
        Self {
            may_spare: matches!(request.file, OfferedFile::Live(_)),
            progress: BTreeMap::new(),
            request,
            size: None,
            hashed: None,
            peers,
            own: OwnCopy::Nothing,
            reported_holders: 0,
            was_held: false,
            state: OfferState::Wanted,
            since: now,
            first_whole: None,
            last_request: now,
            repeated_at: now,
        }
    }

    /// Whether it is a file of a cut that has not ended.
    pub(super) fn awaits_cut(&self) -> bool {
        self.state == OfferState::Wanted && matches!(self.request.file, OfferedFile::Cut { .. })
    }

    /// Whether enough nodes hold it. Beside a witness, this node need not be one of them once its copy has failed.
    pub(super) fn has_majority(&self, me: NodeId) -> bool {
        self.hashed.is_some_and(|(content, _)| {
            let holds = |node| self.holds(node, me, content);
            if matches!(self.own, OwnCopy::Failed { .. }) {
                self.request.quorum.satisfied(holds)
            } else {
                self.request.quorum.is_reached(holds)
            }
        })
    }

    /// What becomes of this node's own copy at the end.
    pub(super) fn disposal(&self, content: ContentId) -> Action {
        let is_lacked = self.lacking().next().is_some();
        match &self.request.file {
            OfferedFile::Cut { path, copy } if self.was_held && (is_lacked || copy.is_some()) => {
                Action::KeepForCut(content, path.clone())
            }
            _ if self.was_held && is_lacked => Action::Retire(content),
            _ => Action::Remove(content),
        }
    }

    pub(super) fn holds(&self, node: NodeId, me: NodeId, content: ContentId) -> bool {
        if node == me {
            return self.own == OwnCopy::Synced || self.own == OwnCopy::Copy(content);
        }
        self.peers.get(&node) == Some(&PeerCopy::Whole(content))
    }

    pub(super) fn holders(&self, me: NodeId, content: ContentId) -> Vec<NodeId> {
        let nodes = self.peers.keys().copied().chain([me]);
        let mut holders: Vec<NodeId> =
            nodes.filter(|node| self.holds(*node, me, content)).collect();
        holders.sort_unstable();
        holders
    }

    /// Whether this peer has less than half, and needs seconds more, while another one has all.
    pub(super) fn is_far_behind(&self, peer: NodeId) -> bool {
        let is_slow = |PeerProgress { present, meter, .. }: &PeerProgress| {
            let rest = self.size.unwrap_or_default().saturating_sub(*present);
            rest > *present && meter.rate.is_some_and(|rate| rest / 2 > rate)
        };
        self.progress.get(&peer).is_some_and(is_slow)
            && self.peers.values().any(|copy| matches!(copy, PeerCopy::Whole(_)))
    }

    /// Whether the peers that lack it have taken twice as long as the first that has it. They may report no progress at
    /// all: their link is busy with other files.
    pub(super) fn is_overdue(&self, now: Duration) -> bool {
        let due = |first: Duration| first + first.saturating_sub(self.since).max(LEAD_MIN);
        self.first_whole.is_some_and(|first| now > due(first))
    }

    /// Whether so many nodes cannot hold it that no majority is left.
    pub(super) fn is_refused(&self, me: NodeId) -> bool {
        let may_hold = |node| match self.peers.get(&node) {
            Some(copy) => !matches!(copy, PeerCopy::Refused { .. }),
            None => node == me && !matches!(self.own, OwnCopy::Failed { .. }),
        };
        !self.was_held && !self.request.quorum.satisfied(may_hold)
    }

    /// The peers that do not have all of it.
    pub(super) fn lacking(&self) -> impl Iterator<Item = (NodeId, PeerCopy)> {
        let peers = self.peers.iter().map(|(peer, copy)| (*peer, *copy));
        peers.filter(|(_, copy)| !matches!(copy, PeerCopy::Whole(_)))
    }

    /// Whether any node read other bytes than this one.
    pub(super) fn disagrees(&self, content: ContentId) -> bool {
        let other = |copy: &PeerCopy| matches!(copy, PeerCopy::Whole(theirs) if *theirs != content);
        self.peers.values().any(other)
            || matches!(self.own, OwnCopy::Copy(theirs) if theirs != content)
    }
}
