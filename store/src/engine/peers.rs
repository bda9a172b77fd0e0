//! Messages from and to the engines of other nodes.

use pickbox_raft_core::ids::NodeId;

use crate::engine::cluster::peer_requests::PeerResponse;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::catchup::sender::PageRequest;
use crate::engine::peer_message::PeerMessage;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

impl Engine {
    pub(in crate::engine) fn peer_message(
        &mut self,
        from: NodeId,
        bytes: &[u8],
    ) -> Result<(), Fatal> {
        match PeerMessage::read(bytes) {
            Ok(PeerMessage::Begin { at_least }) => {
                self.page_requested(from, PageRequest::Begin { at_least });
            }
            Ok(PeerMessage::Continue { position, cursor }) => {
                self.page_requested(from, PageRequest::Continue { position, cursor });
            }
            Ok(PeerMessage::Page { next, bytes }) => return self.receive_page(from, next, &bytes),
            Ok(PeerMessage::Gone { position }) => return self.state_gone(from, position),
            Ok(PeerMessage::Sum(sum)) => return self.take_digest(from, sum),
            Ok(PeerMessage::Ask { version, number, question }) => {
                return self.asked(from, version, number, &question);
            }
            Ok(PeerMessage::Tell { version, number, told }) => {
                self.told(from, version, number, told)?;
            }
            Err(_) => log::warn!("event=peer_garbage from={from}"),
        }
        Ok(())
    }

    /// Takes a message while the disk is full: requests are answered and the status and decisions of other nodes are
    /// read. Other messages are dropped, because their senders repeat them.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn peer_question(&mut self, from: NodeId, bytes: &[u8]) -> Result<(), Fatal> {
        match PeerMessage::read(bytes) {
            Ok(
                PeerMessage::Ask { .. }
                | PeerMessage::Tell {
                    told:
                        PeerResponse::NodeStatus(..)
                        | PeerResponse::Decided { .. }
                        | PeerResponse::OverwritesDecided { .. }
                        | PeerResponse::NoHold { .. },
                    ..
                },
            ) => self.peer_message(from, bytes),
            _ => Ok(()),
        }
    }

    pub(in crate::engine) fn send_to_peer(
        &mut self,
        to: NodeId,
        message: &PeerMessage,
    ) -> Result<(), Fatal> {
        let bytes = postcard::to_allocvec(message).map_err(|_| Fatal::Encode)?;
        self.out.push_back(Outgoing::Peer(to, bytes));
        Ok(())
    }
}
