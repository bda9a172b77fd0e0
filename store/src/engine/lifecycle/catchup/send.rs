//! Sends the *state*, the whole agreed tree, to nodes that lack entries which the log has dropped.
//!
//! A peer asks for one page at a time. All its pages come from one *snapshot* of the index, and the log is kept from
//! that position on, so that the peer can continue with the entries that follow.

use pickbox_raft_core::ids::{LogPosition, NodeId};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::catchup::sender::{PAGES_PER_PASS_MAX, PageRequest, StateSender};
use crate::engine::peer_message::PeerMessage;
use crate::engine::state::Engine;
use crate::index::Cursor;

impl Engine {
    pub(in crate::engine) fn page_requested(&mut self, from: NodeId, request: PageRequest) {
        self.lifecycle.catchup.request(from, request, self.clock.now_ms);
    }

    /// Whether a peer waits for a page that may be sent before the next tick.
    pub(in crate::engine) fn has_pages_to_send(&self) -> bool {
        self.lifecycle.catchup.has_pages_to_send()
    }

    /// Sends the pages of this pass, to one peer after the other.
    pub(in crate::engine) fn send_pages(&mut self) -> Result<(), Fatal> {
        for _ in 0..PAGES_PER_PASS_MAX {
            let Some(to) = self.lifecycle.catchup.next_peer() else { return Ok(()) };
            self.answer_request(to)?;
        }
        Ok(())
    }

    fn answer_request(&mut self, to: NodeId) -> Result<(), Fatal> {
        let Some(mut sender) = self.lifecycle.catchup.senders.remove(&to) else { return Ok(()) };
        match sender.request.take() {
            Some(PageRequest::Begin { at_least }) => {
                // If the log is not kept for a snapshot any more, the snapshot would not connect to it.
                if !self.lifecycle.catchup.holds_log_for(sender.begun_bytes) {
                    sender.snapshot = None;
                }
                self.take_snapshot_for(&mut sender, |has| has.index >= at_least.index)?;
                // The leader's log begins after `at_least`, so the peer could not go on from an older state. It gets no
                // answer, and asks again.
                if sender.position().is_some_and(|has| has.index >= at_least.index) {
                    self.send_page(to, &mut sender, Cursor::default())?;
                }
            }
            Some(PageRequest::Continue { position, cursor }) => {
                // If no entry was applied since the snapshot was dropped, a new one is the same. A transfer that has
                // begun goes on even if the log is not kept for it here: the leader may still have those entries.
                self.take_snapshot_for(&mut sender, |has| has == position)?;
                if sender.position() == Some(position) {
                    self.send_page(to, &mut sender, cursor)?;
                } else {
                    // Pages of two positions do not fit together, so the peer has to begin again.
                    self.send_to_peer(to, &PeerMessage::Gone { position })?;
                }
            }
            None => {}
        }
        // A peer without a snapshot gets no pages from here, and must not take one of the few places for transfers.
        if sender.snapshot.is_some() {
            self.lifecycle.catchup.senders.insert(to, sender);
        }
        Ok(())
    }

    /// Takes a new snapshot if the one of a peer is not suitable and a new one is. A suitable one stays, since the peer
    /// may have pages of it.
    fn take_snapshot_for(
        &mut self,
        sender: &mut StateSender,
        is_suitable: impl Fn(LogPosition) -> bool,
    ) -> Result<(), Fatal> {
        // An unsuitable new one could not be sent, and would only keep the log from being dropped.
        if !sender.position().is_some_and(&is_suitable) && is_suitable(self.index.position()) {
            sender.snapshot = Some(self.index.snapshot()?);
            sender.begun_bytes = self.lifecycle.catchup.applied_bytes;
        }
        Ok(())
    }

    fn send_page(
        &mut self,
        to: NodeId,
        sender: &mut StateSender,
        cursor: Cursor,
    ) -> Result<(), Fatal> {
        let Some(snapshot) = &sender.snapshot else { return Ok(()) };
        let page = snapshot.page(&cursor, self.lifecycle.catchup.page_bytes)?;
        sender.is_sent = page.next.is_none();
        self.send_to_peer(to, &PeerMessage::Page { next: page.next, bytes: page.bytes })
    }

    pub(in crate::engine) fn senders_tick(&mut self) {
        self.lifecycle.catchup.sent_pages = 0;
        self.lifecycle.catchup.end_idle_senders(self.clock.now_ms);
    }

    /// Stops keeping the log for peers that have their last page, when an admin has ordered old contents to be erased.
    /// The entries that contain them could not be dropped otherwise. A peer that still lacks later entries fetches a
    /// new state. A peer with an open request stays: it asks again for a page that was lost, and would have to begin
    /// anew.
    pub(in crate::engine) fn end_finished_senders(&mut self) {
        self.lifecycle
            .catchup
            .senders
            .retain(|_, sender| !sender.is_sent || sender.request.is_some());
    }

    /// Counts the bytes of applied entries, which limit how long the log is kept for receivers.
    pub(in crate::engine) fn count_applied(&mut self, bytes: u64) {
        self.lifecycle.catchup.applied_bytes =
            self.lifecycle.catchup.applied_bytes.saturating_add(bytes);
    }
}
