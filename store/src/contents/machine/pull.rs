//! One content on its way here. Each of its bytes is in one of five states, in this order: not listed yet, being looked
//! for on this disk, wanted from a peer, requested, here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::zones::Zone;

use super::meter::Meter;
use super::window::PIECE_BYTES_MIN;
use crate::contents::PIECE_BYTES_U64;
use crate::contents::message::Source;

/// Contents from this size on are fetched from all peers at once. A smaller one would only wait for the farthest.
const SHARED_BYTES_MIN: u64 = 4 * PIECE_BYTES_U64;

/// One content being received.
#[derive(Debug)]
pub(super) struct Pull {
    /// The peer that lists its chunks, and is asked for pieces in any case.
    pub(super) from: NodeId,
    pub(super) source: Source,
    pub(super) size: u64,
    pub(super) zone: Zone,
    pub(super) stage: PullStage,
    /// The content, according to the offering node.
    pub(super) sealed: Option<ContentId>,
    /// The file, according to the offering node.
    pub(super) path: Option<RelPath>,
    /// The former content of that file, if it had the same permissions.
    pub(super) basis: Option<ContentId>,
    /// The bytes before this offset are listed, or are wanted without a list.
    pub(super) listed: u64,
    /// When the next page of the list was requested.
    pub(super) list_asked_at: Duration,
    /// Whether a list of chunks is used.
    pub(super) is_chunked: bool,
    /// Start and end of the ranges to request.
    wanted: BTreeMap<u64, u64>,
    /// The unanswered requests, by offset.
    requests: BTreeMap<u64, PieceRequest>,
    /// Bytes that are here.
    pub(super) present: u64,
    /// Those of them that were found on this disk.
    pub(super) reused: u64,
    /// The peers that sent bytes of it.
    pub(super) senders: BTreeSet<NodeId>,
    /// The peers that do not have it, or are silent.
    pub(super) lacking: BTreeSet<NodeId>,
    /// The offset of the last damaged chunk, and how often it was damaged.
    pub(super) damage: (u64, u32),
    /// The number of its last request, among those of all pulls.
    pub(super) last_request: u64,
    pub(super) meter: Meter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PullStage {
    Queued,
    Receiving,
    Finishing,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PieceRequest {
    pub(super) peer: NodeId,
    pub(super) len: u64,
    pub(super) at: Duration,
}

impl Pull {
    pub(super) fn new(from: NodeId, source: Source, size: u64, sealed: Option<ContentId>) -> Self {
        Self {
            from,
            source,
            size,
            zone: Zone::Folder,
            stage: PullStage::Queued,
            sealed,
            path: None,
            basis: None,
            listed: 0,
            list_asked_at: Duration::ZERO,
            is_chunked: false,
            wanted: BTreeMap::new(),
            requests: BTreeMap::new(),
            present: 0,
            reused: 0,
            senders: BTreeSet::new(),
            lacking: BTreeSet::new(),
            damage: (0, 0),
            last_request: 0,
            meter: Meter::default(),
        }
    }

    pub(super) fn awaits_list(&self) -> bool {
        self.stage == PullStage::Receiving && self.listed < self.size
    }

    /// Wants all bytes that are not listed, without looking for them on this disk.
    pub(super) fn want_unlisted(&mut self) {
        self.want(self.listed..self.size);
        self.listed = self.size;
    }

    pub(super) fn want(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        let end = self.wanted.remove(&range.end).unwrap_or(range.end);
        let before = self.wanted.range(..range.start).next_back();
        let adjacent = before.filter(|(_, end)| **end == range.start);
        self.wanted.insert(adjacent.map_or(range.start, |(start, _)| *start), end);
    }

    /// Whether this peer may be asked for a piece. Bytes of several peers are mixed only where checksums tell whose
    /// were wrong.
    pub(super) fn wants_from(&self, peer: NodeId) -> bool {
        let is_shared = self.is_chunked
            && self.size >= SHARED_BYTES_MIN
            && matches!(self.source, Source::Content(_));
        !self.wanted.is_empty() && (peer == self.from || is_shared && !self.lacking.contains(&peer))
    }

    /// Notes a request for the first wanted bytes, at most `len_max`, and returns them.
    pub(super) fn request(
        &mut self,
        peer: NodeId,
        len_max: u64,
        at: Duration,
    ) -> Option<Range<u64>> {
        let (start, wanted_end) = self.wanted.pop_first()?;
        let end = wanted_end.min((start - start % PIECE_BYTES_MIN).saturating_add(len_max));
        self.want(end..wanted_end);
        self.requests.insert(start, PieceRequest { peer, len: end - start, at });
        Some(start..end)
    }

    /// Takes a piece. `None` if it answers no open request: it is late, or a duplicate.
    pub(super) fn receive(&mut self, peer: NodeId, offset: u64, len: u64) -> Option<PieceRequest> {
        self.requests.get(&offset).filter(|request| (request.peer, request.len) == (peer, len))?;
        self.present += len;
        self.senders.insert(peer);
        self.requests.remove(&offset)
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &PieceRequest> {
        self.requests.values()
    }

    /// The requests to this peer may be lost: their bytes are wanted again.
    pub(super) fn withdraw(&mut self, peer: NodeId) {
        let lost: Vec<_> =
            self.requests.extract_if(.., |_, request| request.peer == peer).collect();
        for (offset, request) in lost {
            self.want(offset..offset + request.len);
        }
    }
}
