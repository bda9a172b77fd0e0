//! The connections to other nodes, as the content worker uses them.

use pickbox_raft::bulk::{BulkError, BulkHandle};
use pickbox_raft_core::ids::NodeId;

/// Sends messages to peers: over the bulk connections, or over a simulated network in tests.
pub trait Wire {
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
