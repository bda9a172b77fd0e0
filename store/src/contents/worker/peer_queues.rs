//! Queues for peers whose connections are full, or while the limit of the rate is reached. They hold only messages, not
//! the bytes of pieces: those are read when it is their turn.
//!
//! The limit holds back pieces, and requests for pieces. To the windows of the protocol it looks like a slow link.

use std::collections::VecDeque;
use std::time::Duration;

use pickbox_raft::bulk::BulkError;
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

use super::ContentWorker;
use super::pacer::Pacer;
use super::processor_wait::ProcessorWait;
use crate::contents::chunks::{Chunk, encode_page};
use crate::contents::machine::Input;
use crate::contents::message::{Message, Source, encode};
use crate::contents::{SMALL_BATCH_BYTES, envelope};

/// Messages that may wait for one peer. If there are more, all are dropped, and the peer must ask again.
const WAITING_MAX: usize = 2048;
/// So many bytes leave without waiting for the end of the turn.
const FLUSH_BYTES: usize = 256 * 1024;

/// The queue for one peer.
#[derive(Debug, Default)]
pub(super) struct Link {
    waiting: VecDeque<Outgoing>,
    /// Ends of offers that wait until the queue is empty. A cut ends any number at once, and none is repeated.
    late_ends: VecDeque<Outgoing>,
    /// Whether the connection takes nothing until it is drained.
    is_full: bool,
    /// Whether messages were dropped.
    has_gap: bool,
    /// When a message last left the queue.
    served_at: Duration,
    /// The last [`Message::Load`].
    told_wait: ProcessorWait,
}

/// The limit of the rate in both directions.
#[derive(Debug, Default)]
pub(super) struct Pacers {
    sent: Pacer,
    pub(super) requested: Pacer,
}

impl Pacers {
    /// When the next message of a queue may go, as far as that depends on time.
    fn turn_of(&self, link: &Link) -> Option<Duration> {
        Some(match link.waiting.front().filter(|_| !link.is_full)? {
            Outgoing::Plain(Message::Get { .. } | Message::GetSmall { .. }) => {
                self.requested.free_at
            }
            Outgoing::Plain(_) | Outgoing::WithBytes(..) => Duration::ZERO,
            Outgoing::Piece { .. } | Outgoing::Small { .. } | Outgoing::Page { .. } => {
                self.sent.free_at
            }
        })
    }
}

/// A message to be sent.
#[derive(Clone, Debug)]
pub(super) enum Outgoing {
    /// A message without bytes.
    Plain(Message),
    /// One about patches, with the bytes that follow it.
    WithBytes(Message, Vec<u8>),
    /// A piece, whose request `waited` so long for this thread.
    Piece { source: Source, offset: u64, len: u32, waited: Duration },
    /// Small contents.
    Small { batch: u64, contents: Vec<ContentId> },
    /// A page of a list. Without chunks it says that the source is gone.
    Page { source: Source, page: Vec<Chunk> },
}

impl ContentWorker {
    /// Sends a message, or queues it.
    pub(super) fn send(&mut self, to: NodeId, outgoing: Outgoing) {
        let Some(link) = self.links.get_mut(&to) else { return };
        if link.waiting.len() >= WAITING_MAX / 2
            && matches!(outgoing, Outgoing::Plain(Message::Over { .. }))
        {
            link.late_ends.push_back(outgoing);
        } else if link.waiting.len() < WAITING_MAX {
            link.waiting.push_back(outgoing);
        } else {
            log::warn!("a peer requests data faster than it receives it: peer={to}");
            link.waiting.clear();
            link.has_gap = true;
        }
        self.send_queued();
    }

    /// Tells a peer that pulls from this host how busy it is, if that has changed.
    pub(super) fn tell_load(&mut self, to: NodeId) {
        let wait = self.processor_wait;
        if let Some(link) = self.links.get_mut(&to)
            && wait.differs_from(link.told_wait)
        {
            link.told_wait = wait;
            let wait_us = u32::try_from(wait.get().as_micros()).unwrap_or(u32::MAX);
            self.send(to, Outgoing::Plain(Message::Load(wait_us)));
        }
    }

    /// The connection has room again.
    pub(super) fn drained(&mut self, peer: NodeId) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.is_full = false;
        }
    }

    /// When the limit of the rate lets the next message go.
    pub(super) fn send_deadline(&self) -> Option<Duration> {
        self.links.values().filter_map(|link| self.pacers.turn_of(link)).min()
    }

    /// Sends what may go now. The peers take turns.
    pub(super) fn send_queued(&mut self) {
        loop {
            let now = self.now();
            let due = self
                .links
                .iter_mut()
                .filter(|(_, link)| self.pacers.turn_of(link).is_some_and(|at| at <= now));
            let Some((&to, link)) = due.min_by_key(|(_, link)| link.served_at) else { return };
            if self.parts.wire.room(to) == Err(BulkError::Busy) {
                link.is_full = true;
                continue;
            }
            link.served_at = now;
            let Some(next) = link.waiting.pop_front() else { return };
            if link.waiting.is_empty() {
                link.waiting.extend(link.late_ends.pop_front());
            }
            let frame = self.frame(&next, now);
            self.unflushed_bytes += frame.len();
            // The engine sends on the same connection, and may have filled it meanwhile.
            if self.parts.wire.send(to, frame) == Err(BulkError::Busy)
                && let Some(link) = self.links.get_mut(&to)
            {
                link.waiting.push_front(next);
                link.is_full = true;
            }
            if self.unflushed_bytes >= FLUSH_BYTES {
                self.flush();
            }
        }
    }

    /// Wakes the thread of the connections, once for all messages so far.
    pub(super) fn flush(&mut self) {
        if std::mem::take(&mut self.unflushed_bytes) > 0 {
            self.parts.wire.flush();
        }
    }

    /// After dropped messages both sides repeat theirs, as after a new connection.
    pub(super) fn close_gaps(&mut self) {
        let is_ready = |link: &Link| link.has_gap && !link.is_full;
        if let Some((&peer, link)) = self.links.iter_mut().find(|(_, link)| is_ready(link)) {
            link.has_gap = false;
            self.input(Input::Up(peer), &[]);
        }
    }

    /// Makes the frame of a message, and counts it.
    fn frame(&mut self, outgoing: &Outgoing, now: Duration) -> Vec<u8> {
        let rate = (self.parts.rate_limit)();
        let (frame, waited) = match outgoing {
            Outgoing::Plain(message) => {
                if let Message::Get { len, .. } = message {
                    self.pacers.requested.charge((*len).into(), rate, now);
                }
                return encode(message, 0);
            }
            Outgoing::WithBytes(message, bytes) => {
                return [encode(message, 0).as_slice(), bytes].concat();
            }
            Outgoing::Piece { source, offset, len, waited } => {
                (self.piece(*source, *offset, *len), *waited)
            }
            Outgoing::Small { batch, contents } => {
                let share = rate.and_then(|rate| usize::try_from(rate.get() / 4).ok());
                let bytes_max = share.unwrap_or(usize::MAX).min(SMALL_BATCH_BYTES);
                (self.small(*batch, contents, bytes_max), Duration::ZERO)
            }
            Outgoing::Page { source, page } => (page_frame(*source, page), Duration::ZERO),
        };
        let frame = envelope::seal(frame, || waited + self.now().saturating_sub(now));
        let bytes = u64::try_from(frame.len()).unwrap_or_default();
        self.pacers.sent.charge(bytes, rate, now);
        self.counts.sent += bytes;
        frame
    }
}

fn page_frame(source: Source, page: &[Chunk]) -> Vec<u8> {
    let (Some(first), Some(last)) = (page.first(), page.last()) else {
        return encode(&Message::Gone(source), 0);
    };
    let header = Message::Chunks { source, offset: first.offset, end: last.end() };
    [encode(&header, 0), encode_page(page)].concat()
}
