//! Hands each message from the engine of another node to the part that it is for, and queues messages to those engines.
//! They carry the pages of a state transfer, digests of the agreed tree, and questions with their answers.

use pickbox_raft_core::ids::NodeId;

use crate::engine::cluster::peer_requests::PeerResponse;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::catchup::sender::PageRequest;
use crate::engine::peer_message::PeerMessage;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

impl Engine {
    /// Takes a message from the engine of the node `from`.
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
            // Perhaps a later version sent it. Another node's unreadable message must not end this node.
            Err(_) => log::warn!("event=peer_garbage from={from}"),
        }
        Ok(())
    }

    /// Takes a message while the disk is full. Only three kinds are handled then:
    ///
    /// - Questions are answered, so that other hosts can see what is wrong with this one.
    /// - The status of another node is read, since a client of this node waits for it.
    /// - The answer to an approval or rejection of another node's hold is read. Such a decision is sent only once, so
    ///   its outcome would otherwise stay unknown.
    ///
    /// The questions include orders, and some must get through: a decision about a hold is sent only once, and the
    /// deletion of a snapshot may be what frees the disk. The others come along, since questions are not filtered by
    /// kind. A decision about a hold changes rows only in memory until there is space. An order to pause is written to
    /// a small file; without space for that, it is not confirmed, and so is repeated.
    ///
    /// Other messages may lead to writes, and are dropped. State transfers are repeated, and so is this node's order to
    /// pause or resume, whose answer is dropped. But a `why` asked here then lacks the other nodes' facts, and a
    /// listing of another node's hold times out.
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

    /// Queues a message for the engine of another node. It is lost if that node cannot be reached.
    pub(in crate::engine) fn send_to_peer(
        &mut self,
        to: NodeId,
        message: &PeerMessage,
    ) -> Result<(), Fatal> {
        let bytes = postcard::to_vec(message).map_err(|_| Fatal::Encode)?;
        self.out.push_back(Outgoing::Peer(to, bytes));
        Ok(())
    }
}
