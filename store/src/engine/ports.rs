//! The input and output of the engine. All are values, so that a test can take the part of any neighbour.
//!
//! The neighbours are other threads: the *log* (consensus), the *watcher* (inotify and walks), the *content worker*
//! (transfers of large files, and the connections for them), and the *syncer* (which syncs files for a checkpoint).

use crossbeam_channel::{Receiver, Sender};
use pickbox_raft::api::{Command, Delivery};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::observation::Sighting;

use crate::contents::{ContentCommand, ContentEvent};
use crate::syncer::{SyncDone, SyncJob};

pub use pickbox_types::observation::WatchRequest;
pub use pickbox_types::requests::*;
pub use pickbox_types::status::{FolderCondition, HoldLine, StoreStatus};

/// A message from the engine.
#[derive(Debug)]
pub enum Outgoing {
    /// To the log.
    Log(Command),
    /// To the watcher.
    Watch(WatchRequest),
    /// To the content worker.
    Content(ContentCommand),
    /// To the engine of another node, over the content connections.
    Peer(NodeId, Vec<u8>),
    /// To the syncer.
    Sync(SyncJob),
    /// The status of this node for the engine of another node. The log and the watcher add their parts.
    NodeStatus {
        /// The node that asked.
        to: NodeId,
        /// The number of the request.
        number: u64,
        /// The part of the store.
        store: Box<StoreStatus>,
    },
}

/// An input of the engine.
#[derive(Debug)]
pub enum Event {
    /// From the log.
    Log(Delivery),
    /// From the watcher.
    Sighting(Sighting),
    /// From the content worker.
    Content(ContentEvent),
    /// From the engine of another node.
    Peer(NodeId, Vec<u8>),
    /// From a client.
    Request(Request),
    /// From the syncer.
    Synced(SyncDone),
}

/// Whether the watcher took a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// It was taken.
    Yes,
    /// Too many requests wait. The engine does not wait for room, since the watcher may be waiting for the engine. It
    /// repeats the request later, or asks for a walk of the whole folder in its place.
    No,
}

/// Whether another node can be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reached {
    /// There is a connection. The message was sent, or dropped because too many are waiting; that is no reason to tell
    /// clients that the node is offline.
    Yes,
    /// There is no connection. Clients that wait for that node are answered at once.
    No,
}

/// The channels to the neighbours. All are bounded, yet no two threads can wait for each other. The log and the content
/// worker keep what does not fit into their channels, and go on taking commands. The syncer gets one job at a time. The
/// watcher does wait for the engine, so the engine never waits for it (`Taken::No`).
pub struct Channels {
    /// From the log.
    pub deliveries: Receiver<Delivery>,
    /// From the watcher. Not read while a start replays the log, since there is no current agreed picture to compare
    /// sightings with. The watcher waits meanwhile.
    pub sightings: Receiver<Sighting>,
    /// From the content worker.
    pub contents: Receiver<ContentEvent>,
    /// From the engines of other nodes.
    pub peers: Receiver<(NodeId, Vec<u8>)>,
    /// From clients.
    pub requests: Receiver<Request>,
    /// From the syncer.
    pub synced: Receiver<SyncDone>,
    /// Tells the engine to make a last checkpoint and end.
    pub stop: Receiver<()>,
    /// To the log.
    pub log: Box<dyn Fn(Command) + Send>,
    /// To the watcher.
    pub watch: Box<dyn Fn(&WatchRequest) -> Taken + Send>,
    /// To the content worker.
    pub content: Box<dyn Fn(ContentCommand) + Send>,
    /// To the engine of another node. The message is lost if that node cannot be reached.
    pub peer: Box<dyn Fn(NodeId, Vec<u8>) -> Reached + Send>,
    /// To the syncer.
    pub sync: Sender<SyncJob>,
    /// Makes the status of this node from the part of the store.
    pub vitals: Box<dyn Fn(&StoreStatus) -> NodeStatus + Send>,
    /// A hash of the folder's path, by which the others see whether theirs is the same. Only then may the advice in a
    /// status use this path in a command for another host.
    pub path_hash: u64,
}

impl std::fmt::Debug for Channels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channels").finish_non_exhaustive()
    }
}
