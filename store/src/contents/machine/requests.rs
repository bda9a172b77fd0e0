//! What a pull asks of its peers: the list of chunks, page by page, and the pieces that this disk lacks.
//!
//! Pieces may come in any order. Whenever a request may be lost, its bytes are wanted again, and a late answer is ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::zones::Zone;

use super::pull::{Pull, PullStage};
use super::window::Sample;
use super::{Action, Machine, PullKey, Transit};
use crate::contents::message::{Message, Source};

/// How long a peer may send no piece, or no page, before it is asked again.
const REQUEST_STALL: Duration = Duration::from_secs(5);
/// One request in so many goes to the pull that has waited longest, so that a large file does not wait for ever.
const FAIR_REQUEST_EVERY: u64 = 4;
/// A fetch goes before an offer only if it lacks so many times less: offers are new edits, most fetches old ones.
const FETCH_WEIGHT: u64 = 8;
/// If one chunk is damaged this often, its checksum is wrong, or the offered file changed unnoticed.
const DAMAGES_MAX: u32 = 3;

/// Among the services that want bytes from a peer, the one whose last request is the oldest.
fn next_service(pulls: &BTreeMap<PullKey, Pull>, peer: NodeId) -> Option<Zone> {
    let mut last_requests = BTreeMap::<_, u64>::new();
    for pull in pulls.values().filter(|pull| pull.zone.is_service() && pull.wants_from(peer)) {
        let last = last_requests.entry(pull.zone).or_default();
        *last = pull.last_request.max(*last);
    }
    last_requests.into_iter().min_by_key(|(_, last)| *last).map(|(zone, _)| zone)
}

impl Machine {
    /// Requests the next page of the list. From a peer that has no lists, all bytes are wanted.
    pub(super) fn request_list(&mut self, key: PullKey) {
        let Some(pull) = self.pulls.all.get_mut(&key).filter(|pull| pull.awaits_list()) else {
            return;
        };
        let (peer, source, offset) = (pull.from, pull.source, pull.listed);
        pull.list_asked_at = self.now;
        self.send(peer, Message::GetChunks { source, offset });
    }

    /// The summary of a page came, and matched no list here. The worker turns the others into pages.
    pub(super) fn not_expanded(&mut self, from: NodeId, source: Source, offset: u64) {
        let pull = self.pulls.all.get(&PullKey::of(from, source));
        if pull.is_some_and(|pull| pull.awaits_list() && (pull.from, pull.listed) == (from, offset))
        {
            self.send(from, Message::GetEachChunk { source, offset });
        }
    }

    /// A page of the list came, for these bytes.
    pub(super) fn listed(&mut self, from: NodeId, source: Source, range: Range<u64>) {
        let key = PullKey::of(from, source);
        let Some(pull) = self.pulls.all.get_mut(&key).filter(|pull| pull.awaits_list()) else {
            return;
        };
        if pull.from != from || range.start != pull.listed || range.end > pull.size {
            return;
        }
        (pull.listed, pull.is_chunked) = (range.end, true);
        self.act(Action::Search { pull: key, offset: range.start });
        self.request_list(key);
    }

    /// Some chunks were looked for on this disk.
    pub(super) fn searched(&mut self, key: PullKey, found: u64, missing: Vec<Range<u64>>) {
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        pull.present += found;
        pull.reused += found;
        for range in missing {
            pull.want(range);
        }
        self.finish_if_whole(key);
        self.request_from_all();
    }

    /// A chunk in staging does not match its checksum. Only this chunk is requested again.
    pub(super) fn damaged(&mut self, key: PullKey, range: Range<u64>, sender: Option<NodeId>) {
        let Some(pull) = self.pulls.all.get_mut(&key) else { return };
        let times = if pull.damage.0 == range.start { pull.damage.1 + 1 } else { 1 };
        (pull.damage, pull.stage) = ((range.start, times), PullStage::Receiving);
        pull.present -= range.end - range.start;
        pull.want(range);
        let size = pull.size;
        self.pulls.distrust_lists(size);
        if times >= DAMAGES_MAX {
            self.restart(key);
        } else if let (PullKey::Content(content), Some(sender)) = (key, sender) {
            self.send(sender, Message::Bad(content));
            self.gone(sender, Source::Content(content));
        }
        self.request_from_all();
    }

    pub(super) fn request_from_all(&mut self) {
        let peers: Vec<NodeId> = self.peers.keys().copied().collect();
        for peer in peers {
            self.request_pieces(peer);
        }
    }

    /// Requests as much from the peer as its window allows. Services come first, in turn, and then the pull that lacks
    /// least.
    fn request_pieces(&mut self, peer: NodeId) {
        while let Some(state) = self.peers.get_mut(&peer).filter(|state| state.up) {
            let (unanswered, number) = (self.pulls.unanswered_bytes(peer), self.pulls.requests + 1);
            let rank = |pull: &&mut Pull| match (number % FAIR_REQUEST_EVERY, pull.source) {
                (0, _) => pull.last_request,
                (_, Source::Offer(_)) => pull.size - pull.present,
                (_, Source::Content(_)) => (pull.size - pull.present).saturating_mul(FETCH_WEIGHT),
            };
            let service = next_service(&self.pulls.all, peer);
            let zone = if number.is_multiple_of(FAIR_REQUEST_EVERY) {
                Zone::Folder
            } else {
                service.unwrap_or_default()
            };
            let wanting = self.pulls.all.values_mut().filter(|pull| pull.wants_from(peer));
            let Some(pull) = wanting.filter(|pull| zone.covers(pull.zone)).min_by_key(rank) else {
                return;
            };
            let len_max = state.windows.admit(service.is_some(), unanswered, self.now);
            let Some(range) = len_max.and_then(|len| pull.request(peer, len, self.now)) else {
                return;
            };
            state.windows.requested(service.is_some(), range.end - range.start, self.now);
            (pull.last_request, self.pulls.requests) = (number, number);
            let len = u32::try_from(range.end - range.start).unwrap_or(u32::MAX);
            let request = Message::Get { source: pull.source, offset: range.start, len };
            self.send(peer, request);
        }
    }

    /// A piece came.
    pub(super) fn piece(
        &mut self,
        from: NodeId,
        source: Source,
        offset: u64,
        len: u64,
        Transit { wire_bytes, held, processor_wait }: Transit,
    ) {
        let (key, now) = (PullKey::of(from, source), self.now);
        let unanswered = self.pulls.unanswered_bytes(from);
        self.peer(from).last_piece = now;
        let pull = self.pulls.all.get_mut(&key);
        let Some(request) = pull.and_then(|pull| pull.receive(from, offset, len)) else { return };
        // If it was held for longer, it answers an earlier request for the same bytes.
        if let Some(delay) = now.checked_sub(request.at + held) {
            let peer = self.peer(from);
            // On each host, the thread of the connections has woken once to read and once to write.
            let jitter = 2 * (processor_wait + peer.processor_wait);
            let sample =
                Sample { len, wire_bytes, asked_at: request.at, delay, jitter, unanswered };
            peer.windows.answered(&sample, now);
        }
        // First, so that the peer works while this node writes.
        self.request_pieces(from);
        self.act(Action::Write { pull: key, offset, from });
        self.finish_if_whole(key);
    }

    /// Requests to the peer, or its answers, may be lost.
    pub(super) fn repeat_requests(&mut self, peer: NodeId) {
        for pull in self.pulls.all.values_mut() {
            pull.withdraw(peer);
            pull.lacking.remove(&peer);
        }
        for key in self.pulls.keys_where(|pull| pull.from == peer) {
            self.request_list(key);
        }
        self.request_from_all();
    }

    /// Repeats requests that got no answer, to another peer if there is one.
    pub(super) fn tick_pulls(&mut self) {
        let is_late = |since: Duration| self.now > since + REQUEST_STALL;
        let mut late = BTreeSet::new();
        for (key, pull) in &self.pulls.all {
            for request in pull.requests() {
                if let Some(peer) = self.peers.get_mut(&request.peer)
                    && is_late(request.at.max(peer.last_piece))
                {
                    peer.windows.usual.stalled();
                    late.insert((*key, request.peer));
                }
            }
            let is_idle = pull.requests().all(|request| request.peer != pull.from);
            if pull.awaits_list() && is_idle && is_late(pull.list_asked_at) {
                late.insert((*key, pull.from));
            }
        }
        for (key, peer) in late {
            let Some(pull) = self.pulls.all.get_mut(&key) else { continue };
            pull.withdraw(peer);
            pull.lacking.insert(peer);
            match key {
                PullKey::Content(content) if pull.from == peer => {
                    pull.list_asked_at = self.now;
                    self.source_silent(content, peer);
                }
                PullKey::Content(_) => {}
                PullKey::Offer { .. } | PullKey::Own(_) => self.request_list(key),
            }
        }
        self.request_from_all();
    }
}
