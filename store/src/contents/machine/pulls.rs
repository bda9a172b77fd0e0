//! The receiving side: how pulls begin and end.

use std::collections::{BTreeMap, VecDeque};

use pickbox_raft_core::ids::{Incarnation, NodeId};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

use super::lanes::Lanes;
use super::meter::Meter;
use super::pull::{Pull, PullStage};
use super::{Action, Durability, Machine, PullFailure, PullKey};
use crate::contents::message::{Message, OfferId, OfferRefusal, Source};
use crate::contents::{FetchFailure, OFFERS_PER_PEER_MAX, PULLS_ACTIVE_MAX};

/// All contents being received.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    pub(super) all: BTreeMap<PullKey, Pull>,
    pub(super) lanes: Lanes<PullKey, PULLS_ACTIVE_MAX>,
    /// The number of the last request for a piece.
    pub(super) requests: u64,
    /// Sizes of contents whose chunks did not fit. The size is all that is known of an offer at its start.
    distrusted: VecDeque<u64>,
}

impl Pulls {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn remove(&mut self, key: PullKey) -> Option<Pull> {
        self.lanes.remove(key);
        self.all.remove(&key)
    }

    pub(super) fn keys_where(&self, is_meant: impl Fn(&Pull) -> bool) -> Vec<PullKey> {
        self.all.iter().filter(|(_, pull)| is_meant(pull)).map(|(key, _)| *key).collect()
    }

    pub(super) fn unanswered_bytes(&self, peer: NodeId) -> u64 {
        let requests = self.all.values().flat_map(Pull::requests);
        requests.filter(|request| request.peer == peer).map(|request| request.len).sum()
    }

    /// The next pull of this size requests every byte. So a wrong list, or two chunks with one id, cost time only.
    pub(super) fn distrust_lists(&mut self, size: u64) {
        self.trust_lists(size);
        self.distrusted.truncate(PULLS_ACTIVE_MAX);
        self.distrusted.push_front(size);
    }

    fn trust_lists(&mut self, size: u64) {
        self.distrusted.retain(|distrusted| *distrusted != size);
    }
}

impl Machine {
    /// A peer offers a content.
    pub(super) fn offered(
        &mut self,
        from: NodeId,
        id: OfferId,
        size: u64,
        content: Option<ContentId>,
    ) {
        let key = PullKey::Offer { origin: from, id };
        if let Some(content) = self.staged.content_of(key).or(content)
            && self.staged.has(content)
        {
            return self.answer_from_staging(key, content);
        }
        if let Some(pull) = self.pulls.all.get_mut(&key) {
            pull.sealed = pull.sealed.or(content);
            return;
        }
        let is_its =
            |key: &&PullKey| matches!(key, PullKey::Offer { origin, .. } if *origin == from);
        let most = OFFERS_PER_PEER_MAX * (1 + self.zones.services().len());
        if self.pulls.all.keys().filter(is_its).count() >= most {
            return self.send(from, Message::Failed { id, reason: OfferRefusal::Busy });
        }
        self.enqueue(key, Pull::new(from, Source::Offer(id), size, content));
    }

    /// Starts to receive a content that the engine wants from this peer, or switches to this peer.
    pub(super) fn pull_content(&mut self, content: ContentId, size: u64, from: NodeId) {
        let key = PullKey::Content(content);
        if let Some(pull) = self.pulls.all.get_mut(&key) {
            pull.from = from;
            self.request_list(key);
            return self.request_from_all();
        }
        // The offering node is away, so the fetch goes on with what it sent.
        for offer in
            self.pulls.keys_where(|pull| pull.sealed == Some(content) && !self.is_up(pull.from))
        {
            self.suspend(offer);
        }
        self.enqueue(key, Pull::new(from, Source::Content(content), size, Some(content)));
    }

    fn enqueue(&mut self, key: PullKey, mut pull: Pull) {
        pull.zone = self.zone_of(key);
        self.pulls.lanes.push(key, pull.size, pull.zone);
        self.pulls.all.insert(key, pull);
        self.start_queued();
    }

    pub(super) fn start_queued(&mut self) {
        while let Some(key) = self.pulls.lanes.start_next() {
            self.start(key);
        }
    }

    fn start(&mut self, key: PullKey) {
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        (pull.stage, pull.meter) = (PullStage::Receiving, Meter::starting(self.now));
        let size = pull.size;
        if self.pulls.distrusted.contains(&size) {
            pull.want_unlisted();
            self.pulls.trust_lists(size);
        }
        self.act(Action::Begin { pull: key, size });
        self.finish_if_whole(key);
        self.request_list(key);
        self.request_from_all();
    }

    /// Drops all bytes of a pull and begins again.
    pub(super) fn restart(&mut self, key: PullKey) {
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        let (path, zone) = (pull.path.take(), pull.zone);
        *pull = Pull::new(pull.from, pull.source, pull.size, pull.sealed);
        (pull.path, pull.zone) = (path, zone);
        self.act(Action::Abandon(key));
        self.start(key);
    }

    /// The offering node says which file it is.
    pub(super) fn described(
        &mut self,
        origin: NodeId,
        id: OfferId,
        path: RelPath,
        basis: Option<ContentId>,
    ) {
        let Some(pull) = self.pulls.all.get_mut(&PullKey::Offer { origin, id }) else { return };
        let zone = self.zones.at(&path);
        (pull.path, pull.basis) = (Some(path), basis);
        self.actions.extend(basis.map(Action::Index));
        self.assign_pull(PullKey::Offer { origin, id }, zone);
    }

    /// The path of an offered file, if that had a version before, with the same permissions.
    pub(crate) fn edited_path(&self, pull: PullKey) -> Option<&RelPath> {
        let pull = self.pulls.all.get(&pull)?;
        pull.basis.and(pull.path.as_ref())
    }

    pub(super) fn finish_if_whole(&mut self, key: PullKey) {
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        if pull.stage != PullStage::Receiving || pull.present < pull.size {
            return;
        }
        pull.stage = PullStage::Finishing;
        let (expect, durability) = match key {
            PullKey::Content(content) => (Some(content), Durability::Cached),
            PullKey::Offer { .. } | PullKey::Own(_) => (None, Durability::Synced),
        };
        self.act(Action::Finish { pull: key, expect, durability });
    }

    /// The offering node knows the content now. If it is in staging here already, the pull ends.
    pub(super) fn sealed(&mut self, from: NodeId, id: OfferId, content: ContentId) {
        let key = PullKey::Offer { origin: from, id };
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        pull.sealed = Some(content);
        if self.staged.has(content) && pull.stage != PullStage::Finishing {
            self.abandon(key);
            self.answer_from_staging(key, content);
        }
    }

    /// The offer is void, mostly because its file has changed.
    pub(super) fn dropped(&mut self, from: NodeId, id: OfferId) {
        let key = PullKey::Offer { origin: from, id };
        self.supersede(key);
        if let Some(content) = self.staged.content_of(key) {
            self.unref_with(content, key, Action::SupersedeStaged(content));
        }
    }

    /// The offer is over, and no file needs its content.
    pub(super) fn forget_offer(&mut self, from: NodeId, id: OfferId) {
        let key = PullKey::Offer { origin: from, id };
        self.supersede(key);
        if let Some(content) = self.staged.content_of(key) {
            self.unref(content, key);
        }
    }

    /// The log named a content, and no file has it any more: its offers would only take the link from others. An offer
    /// of a live file comes again if it is not committed yet. A refusal would end a client's write, which has no path.
    pub(super) fn decline_offers(&mut self, content: ContentId) {
        for key in self.pulls.keys_where(|pull| pull.sealed == Some(content) && pull.path.is_some())
        {
            if let PullKey::Offer { origin, id } = key {
                self.supersede(key);
                self.send(origin, Message::Failed { id, reason: OfferRefusal::Busy });
            }
        }
    }

    /// The peer does not have the requested bytes.
    pub(super) fn gone(&mut self, from: NodeId, source: Source) {
        let key = PullKey::of(from, source);
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        pull.withdraw(from);
        pull.lacking.insert(from);
        match key {
            _ if pull.from != from => self.request_from_all(),
            PullKey::Content(content) => self.source_gone(content, from),
            // The log may name it, and then it is fetched from another node.
            PullKey::Offer { .. } | PullKey::Own(_) => self.suspend(key),
        }
    }

    /// Ends a pull without a result. A fetch that waited for it looks elsewhere.
    pub(super) fn abandon(&mut self, key: PullKey) {
        self.end_pull(key, Action::Abandon(key));
    }

    /// The same, but a later pull can use its bytes.
    pub(super) fn suspend(&mut self, key: PullKey) {
        self.end_pull(key, Action::Suspend(key));
    }

    /// The same, for the next version of its file.
    pub(super) fn supersede(&mut self, key: PullKey) {
        self.end_pull(key, Action::Supersede(key));
    }

    fn end_pull(&mut self, key: PullKey, action: Action) {
        // Also without a pull: there may be this node's own copy, or a remnant.
        if self.pulls.all.contains_key(&key) || action != Action::Suspend(key) {
            self.act(action);
        }
        let Some(pull) = self.pulls.remove(key) else { return };
        self.pull_over(&pull, key);
    }

    /// Starts waiting pulls. A fetch that relied on this one looks elsewhere.
    fn pull_over(&mut self, pull: &Pull, key: PullKey) {
        self.start_queued();
        self.request_from_all();
        if let (PullKey::Offer { .. }, Some(content)) = (key, pull.sealed) {
            self.offer_pull_ended(content);
        }
    }

    /// Whether an offer is already bringing this content.
    pub(super) fn is_pulled_by_offer(&self, content: ContentId) -> bool {
        let coming = |(key, pull): (&PullKey, &Pull)| {
            matches!(key, PullKey::Offer { .. })
                && pull.sealed == Some(content)
                && self.is_up(pull.from)
        };
        self.pulls.all.iter().any(coming)
    }

    /// The content is in staging under its hash.
    pub(super) fn stored(&mut self, key: PullKey, content: ContentId, size: u64) {
        let pull = self.pulls.remove(key);
        match pull.as_ref().filter(|pull| pull.is_chunked) {
            Some(pull) if pull.sealed != Some(content) => self.pulls.distrust_lists(size),
            Some(pull) if pull.damage.1 > 0 => self.pulls.trust_lists(size),
            _ => {}
        }
        match key {
            PullKey::Offer { origin, id } => {
                self.staged.add(content, size, Durability::Synced);
                if pull.is_some() {
                    self.answer_have(origin, id, content);
                } else {
                    // The offer was dropped while the content was being finished.
                    self.remove_if_idle(content);
                }
            }
            PullKey::Content(_) => self.staged.add(content, size, Durability::Cached),
            PullKey::Own(ticket) => {
                self.staged.add(content, size, Durability::Synced);
                self.staged.add_ref(content, key);
                self.own_stored(ticket, content);
            }
        }
        self.sync_for_offers(content);
        self.fetched(content);
        if let Some(pull) = pull {
            self.pull_over(&pull, key);
        }
    }

    /// A synced copy of a peer's offer is here.
    pub(super) fn answer_have(&mut self, origin: NodeId, id: OfferId, content: ContentId) {
        self.staged.add_ref(content, PullKey::Offer { origin, id });

        self.send(origin, Message::Have { id, content });
    }

    /// The content could not be written to staging.
    pub(super) fn pull_failed(&mut self, key: PullKey, reason: PullFailure) {
        let pull = self.pulls.remove(key);
        match key {
            PullKey::Offer { origin, id } => {
                self.send(origin, Message::Failed { id, reason: reason.into() });
            }
            PullKey::Own(ticket) => self.own_failed(ticket, reason),
            PullKey::Content(content) => match reason {
                PullFailure::NoSpace => self.retry_later(content, FetchFailure::NoSpace),
                PullFailure::Disk => self.retry_later(content, FetchFailure::Disk),
                PullFailure::NotHere => self.no_local_source(content),
                PullFailure::Mismatch => {
                    if let Some(pull) = pull.as_ref().filter(|pull| pull.is_chunked) {
                        self.pulls.distrust_lists(pull.size);
                    }
                    // With chunks, all pieces matched their checksums: the senders are not to blame.
                    let whole = pull.as_ref().filter(|pull| !pull.is_chunked);
                    let senders = whole.map(|pull| pull.senders.clone());
                    self.mismatch(content, &senders.unwrap_or_default());
                }
            },
        }
        if let Some(pull) = pull {
            self.pull_over(&pull, key);
        }
    }

    /// The peer is away. Contents that others may have are requested from them; offers wait for the peer.
    pub(super) fn source_disconnected(&mut self, peer: NodeId) {
        self.pulls.all.values_mut().for_each(|pull| pull.withdraw(peer));
        self.request_from_all();
        let keys = self.pulls.all.iter().filter(|(_, pull)| pull.from == peer);
        let contents: Vec<(PullKey, Option<ContentId>)> =
            keys.map(|(key, pull)| (*key, pull.sealed)).collect();
        for (key, sealed) in contents {
            match (key, sealed) {
                (PullKey::Content(content), _) => self.try_next_source(content),
                (PullKey::Offer { .. }, Some(content)) => self.offer_pull_ended(content),
                _ => {}
            }
        }
    }

    /// Another run of the peer is up, so the offers of its former run are void. Contents that arrived whole wait for
    /// the log.
    pub(super) fn forget_other_runs(&mut self, peer: NodeId, incarnation: Incarnation) {
        self.suspend_where(|origin, id| origin == peer && id.incarnation != incarnation);
    }

    /// The log closed a run of a node.
    pub(super) fn close(&mut self, origin: NodeId, incarnation: Incarnation) {
        self.suspend_where(|node, id| node == origin && id.incarnation == incarnation);
        for (key, content) in self.staged.refs_of(origin, incarnation) {
            self.leave_small_to_engine(content);
            self.unref(content, key);
        }
    }

    fn suspend_where(&mut self, which: impl Fn(NodeId, OfferId) -> bool) {
        let hit =
            |key: &PullKey| matches!(key, PullKey::Offer { origin, id } if which(*origin, *id));
        let keys: Vec<PullKey> = self.pulls.all.keys().copied().filter(|key| hit(key)).collect();
        for key in keys {
            self.suspend(key);
        }
    }

    /// Whether a part of a wanted content is here.
    pub(super) fn is_pulling(&self, content: ContentId) -> bool {
        self.pulls.all.contains_key(&PullKey::Content(content))
    }

    /// Ends the pull of a content that is no longer wanted.
    pub(super) fn stop_pulling(&mut self, content: ContentId) {
        self.abandon(PullKey::Content(content));
    }

    /// Bytes requested from the peer and not received yet.
    #[must_use]
    pub fn unanswered_bytes(&self, peer: NodeId) -> u64 {
        self.pulls.unanswered_bytes(peer)
    }
}
