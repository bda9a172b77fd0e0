//! The connections to other nodes, as the content worker uses them.

use pickbox_raft::bulk::{BulkError, BulkHandle};
use pickbox_raft::net::Protocol;
use pickbox_raft_core::ids::NodeId;

use super::message::Dialect;

/// Sends messages to peers: over the bulk connections, or over a simulated network in tests.
pub trait Wire {
    /// What a connected peer understands.
    fn dialect(&self, of: NodeId) -> Dialect;

    /// Whether a message can be queued now.
    ///
    /// # Errors
    /// As [`Wire::send`].
    fn room(&self, to: NodeId) -> Result<(), BulkError>;

    /// Queues a message. Messages to one peer keep their order, and are lost if the connection breaks.
    ///
    /// # Errors
    /// `Busy`: try again after `Drained`. `Unreachable`: try again after `Up`.
    fn send(&self, to: NodeId, bytes: Vec<u8>) -> Result<(), BulkError>;

    /// Sends the queued messages.
    fn flush(&self);
}

impl Wire for BulkHandle {
    fn dialect(&self, of: NodeId) -> Dialect {
        match self.protocol(of) {
            Some(it) if it >= Protocol::V6 => Dialect::Patches,
            Some(it) if it >= Protocol::V5 => Dialect::Chunks,
            _ => Dialect::WholeFiles,
        }
    }

    fn room(&self, to: NodeId) -> Result<(), BulkError> {
        Self::room(self, to)
    }

    fn send(&self, to: NodeId, bytes: Vec<u8>) -> Result<(), BulkError> {
        self.queue(to, bytes)
    }

    fn flush(&self) {
        Self::flush(self);
    }
}
