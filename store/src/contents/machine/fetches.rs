//! Contents that the engine wants. They are looked for on this node first, then requested from peers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::zones::Zone;

use super::lanes::Lanes;
use super::{Action, Machine, PullKey, STALL};
use crate::contents::message::{Message, SmallItem};
use crate::contents::{
    ContentEvent, FETCHES_MAX, FetchFailure, FetchForm, PULLS_ACTIVE_MAX, SMALL_BATCH_BYTES,
    SMALL_BATCH_COUNT,
};

/// First pause after no peer had it; doubled up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(500);
/// Longest pause between two attempts.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Large contents that are fetched at a time. Offers of peers must not wait until this node has caught up.
const LARGE_ACTIVE_MAX: usize = PULLS_ACTIVE_MAX / 2;

/// All contents that the engine wants and does not have.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    wanted: BTreeMap<ContentId, Fetch>,
    /// Large contents that are being fetched, or wait for their turn.
    large: Lanes<ContentId, LARGE_ACTIVE_MAX>,
    /// Small contents to be requested, by the peer that is to be asked.
    small: BTreeMap<NodeId, VecDeque<ContentId>>,
    /// The open request to each peer.
    requests: BTreeMap<NodeId, SmallRequest>,
    /// The number of the last request.
    batch: u64,
}

impl Fetches {
    pub(super) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    pub(super) fn zone_of(&self, content: ContentId) -> Option<Zone> {
        self.wanted.get(&content).map(|fetch| fetch.zone)
    }

    /// Queues a small content for a peer. Those of services go first.
    fn queue_small(&mut self, peer: NodeId, content: ContentId) {
        let is_urgent = self.zone_of(content).is_some_and(Zone::is_service);
        let queue = self.small.entry(peer).or_default();
        queue.insert(if is_urgent { 0 } else { queue.len() }, content);
    }

    /// The next contents to request from this peer.
    fn next_small_batch(&mut self, peer: NodeId) -> Vec<ContentId> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let Some(queue) = self.small.get_mut(&peer) else { return batch };
        while batch.len() < SMALL_BATCH_COUNT
            && bytes < SMALL_BATCH_BYTES
            && let Some(content) = queue.pop_front()
        {
            if let Some(Fetch { state: FetchState::Requested, size, .. }) =
                self.wanted.get(&content)
            {
                bytes += usize::try_from(*size).unwrap_or(usize::MAX);
                batch.push(content);
            }
        }
        batch
    }
}

/// A request for small contents.
#[derive(Debug)]
struct SmallRequest {
    batch: u64,
    contents: Vec<ContentId>,
    at: Duration,
}

/// A wanted content.
#[derive(Debug)]
struct Fetch {
    size: u64,
    zone: Zone,
    hints: Vec<NodeId>,
    /// Peers that do not have it, or sent other bytes.
    excluded: BTreeSet<NodeId>,
    state: FetchState,
    pause: Duration,
    reported: Option<FetchFailure>,
    requester: Requester,
}

/// Who wants a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Requester {
    Engine(FetchForm),
    /// Offers of peers, after the engine renamed the staged copy away.
    Offers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FetchState {
    Queued,
    /// Being looked for on this node.
    Local,
    /// An offer of a peer is bringing it.
    FromOffer,
    /// Requested from a peer, or about to be.
    Requested,
    /// No peer had it.
    Pausing {
        until: Duration,
    },
}

impl Fetch {
    fn is_small(&self) -> bool {
        self.size <= INLINE_BYTES_MAX
    }
}

impl Machine {
    /// The engine wants a content in staging.
    pub(super) fn fetch(
        &mut self,
        content: ContentId,
        size: u64,
        from: Vec<NodeId>,
        form: FetchForm,
    ) {
        if self.staged.has(content) {
            self.staged.claim(content);
            return self.notify(ContentEvent::Fetched(content));
        }
        if let Some(fetch) = self.fetches.wanted.get_mut(&content) {
            fetch.hints = from;
            fetch.requester = Requester::Engine(form);
        } else if self.fetches.wanted.len() >= FETCHES_MAX {
            self.notify(ContentEvent::FetchFailed { content, reason: FetchFailure::Busy });
        } else {
            self.add_fetch(content, size, from, Requester::Engine(form));
        }
    }

    /// A service needs a wanted content.
    pub(super) fn prefer_fetch(&mut self, content: ContentId, zone: Zone) {
        let fetch = self.fetches.wanted.get_mut(&content);
        let Some(fetch) = fetch.filter(|it| !it.zone.is_service()) else { return };
        fetch.zone = zone;
        if fetch.is_small() {
            // As a rule it was queued a moment ago.
            let peer = self.fetches.small.iter_mut().find_map(|(peer, queue)| {
                queue.pop_back_if(|last| *last == content).and(Some(*peer))
            });
            if let Some(peer) = peer {
                self.fetches.queue_small(peer, content);
            }
        } else if fetch.state == FetchState::Queued {
            self.queue_fetch(content);
        }
        for key in self.pulls.keys_where(|pull| pull.sealed == Some(content)) {
            self.assign_pull(key, zone);
        }
    }

    /// Offers of peers need a content that was renamed away.
    pub(super) fn fetch_for_offers(&mut self, content: ContentId, size: u64) {
        if !self.fetches.wanted.contains_key(&content) {
            self.add_fetch(content, size, Vec::new(), Requester::Offers);
        }
    }

    fn add_fetch(
        &mut self,
        content: ContentId,
        size: u64,
        hints: Vec<NodeId>,
        requester: Requester,
    ) {
        let fetch = Fetch {
            size,
            zone: Zone::Folder,
            hints,
            excluded: BTreeSet::new(),
            state: FetchState::Queued,
            pause: BACKOFF_MIN,
            reported: None,
            requester,
        };
        self.fetches.wanted.insert(content, fetch);
        self.queue_fetch(content);
    }

    /// Starts a fetch. A large content waits for its turn; small ones do not wait behind it.
    fn queue_fetch(&mut self, content: ContentId) {
        let Some(fetch) = self.fetches.wanted.get_mut(&content) else { return };
        if fetch.is_small() {
            let size = fetch.size;
            return self.start_fetch(content, size);
        }
        fetch.state = FetchState::Queued;
        self.fetches.large.push(content, fetch.size, fetch.zone);
        self.start_queued_fetches();
    }

    /// Starts waiting fetches, as far as there is room.
    fn start_queued_fetches(&mut self) {
        while let Some(content) = self.fetches.large.start_next()
            && let Some(size) = self.fetches.wanted.get(&content).map(|fetch| fetch.size)
        {
            self.start_fetch(content, size);
        }
    }

    fn start_fetch(&mut self, content: ContentId, size: u64) {
        if content.is_tree() {
            // It may wait for the fetch of a patch, which needs a slot too.
            self.fetches.large.remove(content);
        }
        if self.is_pulled_by_offer(content) {
            self.set_state(content, FetchState::FromOffer);
        } else {
            self.set_state(content, FetchState::Local);
            self.act(Action::Local { content, size });
        }
    }

    fn set_state(&mut self, content: ContentId, state: FetchState) {
        if let Some(fetch) = self.fetches.wanted.get_mut(&content) {
            fetch.state = state;
        }
    }

    /// How the engine wants a content that is being looked for on this node.
    pub(crate) fn local_form(&self, content: ContentId) -> Option<FetchForm> {
        match self.fetches.wanted.get(&content)? {
            Fetch { state: FetchState::Local, requester: Requester::Engine(form), .. } => {
                Some(*form)
            }
            Fetch { state: FetchState::Local, .. } => Some(FetchForm::Staged),
            _ => None,
        }
    }

    /// No file of this node has it.
    pub(super) fn no_local_source(&mut self, content: ContentId) {
        self.try_next_source(content);
    }

    /// The offer that was bringing it ended without a result.
    pub(super) fn offer_pull_ended(&mut self, content: ContentId) {
        let waits_for_offer = |fetch: &Fetch| fetch.state == FetchState::FromOffer;
        if self.fetches.wanted.get(&content).is_some_and(waits_for_offer)
            && !self.is_pulled_by_offer(content)
        {
            self.try_next_source(content);
        }
    }

    /// Requests it from the next peer that may have it.
    pub(super) fn try_next_source(&mut self, content: ContentId) {
        let Some(fetch) = self.fetches.wanted.get(&content) else { return };
        let small = fetch.is_small();
        let Some(peer) = self.source_for(fetch) else { return self.no_source_left(content) };
        let size = fetch.size;
        self.set_state(content, FetchState::Requested);
        if small {
            self.fetches.queue_small(peer, content);
            self.request_small(peer);
        } else {
            self.pull_content(content, size, peer);
        }
    }

    fn source_for(&self, fetch: &Fetch) -> Option<NodeId> {
        let connected = self.peers.iter().filter(|(_, peer)| peer.up).map(|(id, _)| *id);
        let mut candidates = fetch.hints.iter().copied().chain(connected);
        candidates.find(|peer| self.is_up(*peer) && !fetch.excluded.contains(peer))
    }

    /// No connected peer is left to ask. After a pause, all are asked again. If only connections are missing, the bytes
    /// received so far are kept.
    fn no_source_left(&mut self, content: ContentId) {
        let asked =
            self.fetches.wanted.get(&content).is_some_and(|fetch| !fetch.excluded.is_empty());
        let reason = if asked { FetchFailure::NobodyHasIt } else { FetchFailure::NobodyReachable };
        if asked {
            self.suspend(PullKey::Content(content));
        }
        self.retry_later(content, reason);
    }

    /// It cannot be fetched now: tries again after a pause.
    pub(super) fn retry_later(&mut self, content: ContentId, reason: FetchFailure) {
        let now = self.now;
        self.fetches.large.remove(content);
        let Some(fetch) = self.fetches.wanted.get_mut(&content) else { return };
        // A peer's catalog is as old as its last commit, so it misses a file that was just placed or renamed.
        let is_certain = reason != FetchFailure::NobodyHasIt || fetch.pause > BACKOFF_MIN;
        fetch.state = FetchState::Pausing { until: now + fetch.pause };
        fetch.pause = (fetch.pause * 2).min(BACKOFF_MAX);
        if is_certain
            && fetch.reported.replace(reason) != Some(reason)
            && fetch.requester != Requester::Offers
        {
            self.notify(ContentEvent::FetchFailed { content, reason });
        }
        self.start_queued_fetches();
    }

    /// The peer does not have it.
    pub(super) fn source_gone(&mut self, content: ContentId, from: NodeId) {
        if let Some(fetch) = self.fetches.wanted.get_mut(&content) {
            fetch.excluded.insert(from);
        }
        self.try_next_source(content);
    }

    /// The peer does not answer, so another one is asked if possible.
    pub(super) fn source_silent(&mut self, content: ContentId, from: NodeId) {
        let Some(fetch) = self.fetches.wanted.get_mut(&content) else { return };
        fetch.excluded.insert(from);
        let other = self.fetches.wanted.get(&content).and_then(|fetch| self.source_for(fetch));
        if other.is_none()
            && let Some(fetch) = self.fetches.wanted.get_mut(&content)
        {
            fetch.excluded.remove(&from);
        }
        self.try_next_source(content);
    }

    /// The received bytes do not hash to the content. If they all came from one peer, it gets a [`Message::Bad`].
    pub(super) fn mismatch(&mut self, content: ContentId, senders: &BTreeSet<NodeId>) {
        if let (1, Some(sender)) = (senders.len(), senders.first()) {
            log::warn!("data from a peer does not match its hash: peer={sender} content={content}");
            self.send(*sender, Message::Bad(content));
        }
        if let Some(fetch) = self.fetches.wanted.get_mut(&content) {
            fetch.excluded.extend(senders);
        }
        self.try_next_source(content);
    }

    /// It is in staging.
    pub(super) fn fetched(&mut self, content: ContentId) {
        let Some(fetch) = self.fetches.wanted.remove(&content) else { return };
        self.fetches.large.remove(content);
        self.stop_pulling(content);
        if let Requester::Engine(_) = fetch.requester {
            self.staged.claim(content);
            self.notify(ContentEvent::Fetched(content));
        } else {
            self.remove_if_idle(content);
        }
        self.start_queued_fetches();
    }

    /// The engine has the bytes, or the patches.
    pub(super) fn passed(&mut self, content: ContentId) {
        self.fetches.wanted.remove(&content);
    }

    /// The offers that needed it are over.
    pub(super) fn cancel_fetch_for_offers(&mut self, content: ContentId) {
        if self
            .fetches
            .wanted
            .get(&content)
            .is_some_and(|fetch| fetch.requester == Requester::Offers)
        {
            self.cancel_fetch(content);
        }
    }

    /// It is no longer wanted. Returns whether it was.
    pub(super) fn cancel_fetch(&mut self, content: ContentId) -> bool {
        let was_wanted = self.fetches.wanted.remove(&content).is_some();
        if was_wanted {
            self.fetches.large.remove(content);
            self.supersede(PullKey::Content(content));
            self.start_queued_fetches();
        }
        was_wanted
    }

    /// Requests as many small contents from a peer as fit in one answer, unless it owes an answer.
    fn request_small(&mut self, peer: NodeId) {
        if self.fetches.requests.contains_key(&peer) {
            return;
        }
        let contents = self.fetches.next_small_batch(peer);
        if !contents.is_empty() {
            self.fetches.batch += 1;
            let batch = self.fetches.batch;
            let asked = SmallRequest { batch, contents: contents.clone(), at: self.now };
            self.fetches.requests.insert(peer, asked);
            self.send(peer, Message::GetSmall { batch, contents });
        }
    }

    /// Small contents came.
    pub(super) fn small(
        &mut self,
        from: NodeId,
        batch: u64,
        items: &[SmallItem],
        gone: &[ContentId],
    ) {
        let answers = |request: &SmallRequest| request.batch == batch;
        if !self.fetches.requests.get(&from).is_some_and(answers) {
            return;
        }
        let asked = self.fetches.requests.remove(&from).map(|asked| asked.contents);
        let asked = asked.unwrap_or_default();
        let mut offset = 0;
        let mut answered = BTreeSet::new();
        for item in items {
            let len = usize::try_from(item.len).unwrap_or(usize::MAX);
            let content = item.content;
            if let Some(fetch) = self.fetches.wanted.get(&content)
                && asked.contains(&content)
                && answered.insert(content)
            {
                self.act(match fetch.requester {
                    Requester::Engine(FetchForm::StagedOrBytes) => {
                        Action::PassSmall { content, offset, len }
                    }
                    _ => Action::StoreSmall { content, offset, len },
                });
            }
            offset += len;
        }
        for content in asked {
            if gone.contains(&content) {
                self.source_gone(content, from);
            } else if !answered.contains(&content) {
                self.fetches.queue_small(from, content);
            } else if let Some(fetch) = self.fetches.wanted.get_mut(&content) {
                // If the bytes turn out to be wrong, this peer is not asked again.
                fetch.excluded.insert(from);
            }
        }
        self.request_small(from);
    }

    /// The request to the peer may be lost, or the peer is away.
    pub(super) fn repeat_small_requests(&mut self, peer: NodeId) {
        let asked = self.fetches.requests.remove(&peer);
        let queued = self.fetches.small.remove(&peer).unwrap_or_default();
        for content in asked.into_iter().flat_map(|asked| asked.contents).chain(queued) {
            self.try_next_source(content);
        }
    }

    /// A peer is connected (again). It may have what no other peer had.
    pub(super) fn retry_fetches(&mut self, peer: NodeId) {
        let waits = |fetch: &Fetch| matches!(fetch.state, FetchState::Pausing { .. });
        let waiting = self.fetches.wanted.iter_mut().filter(|(_, fetch)| waits(fetch));
        let mut again = Vec::new();
        for (content, fetch) in waiting {
            fetch.excluded.remove(&peer);
            fetch.pause = BACKOFF_MIN;
            again.push(*content);
        }
        self.restart_fetches(again);
    }

    fn restart_fetches(&mut self, contents: Vec<ContentId>) {
        for content in contents {
            if self.is_pulling(content) {
                self.try_next_source(content);
            } else {
                self.queue_fetch(content);
            }
        }
    }

    pub(super) fn tick_fetches(&mut self) {
        let now = self.now;
        let due =
            |fetch: &Fetch| matches!(fetch.state, FetchState::Pausing { until } if until <= now);
        let mut again = Vec::new();
        for (content, fetch) in self.fetches.wanted.iter_mut().filter(|(_, fetch)| due(fetch)) {
            fetch.excluded.clear();
            again.push(*content);
        }
        self.restart_fetches(again);
        let silent = |asked: &SmallRequest| now.saturating_sub(asked.at) > STALL * 2;
        let silent = self.fetches.requests.iter().filter(|(_, asked)| silent(asked));
        let silent: Vec<NodeId> = silent.map(|(peer, _)| *peer).collect();
        for peer in silent {
            let asked = self.fetches.requests.remove(&peer);
            // Each further request to it would take as long.
            let queued = self.fetches.small.remove(&peer).unwrap_or_default();
            for content in asked.into_iter().flat_map(|asked| asked.contents).chain(queued) {
                self.source_gone(content, peer);
            }
        }
    }
}
