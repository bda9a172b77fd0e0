//! The protocol between a mirror and a node: its messages, their frames, and the mirror's end of a connection.
//!
//! The mirror sends a [`FeedRequest`] and the node sends one [`Response`]. No request changes the folder. All paths are
//! relative to the mirror's directory, and contents are named by path and index, so a mirror has no way to name
//! anything outside that directory. `docs/internals/format.md` has the bytes.

mod client;
pub mod frame;
mod message;
mod order;

pub use client::{Client, Error};
pub use message::{
    CHANGED_PATHS_MAX, Changed, Chunk, ClusterOwners, FeedRefusal, FeedRequest, FilePart, Hello,
    ListQuery, ListedEntry, NEXT_WAIT, NodeAddress, PAGE_CHUNKS_MAX, Page, READ_BYTES_MAX,
    READ_PARTS_MAX, Response, Step, TopState,
};
pub use order::{OrderPage, OrderQuery, OrderedChange, UntrackedFile, UntrackedPage};
pub use pickbox_types::past::Depth;
