//! Peer transport: framed, versioned messages over TLS on non-blocking sockets.
//!
//! Each node listens at one address. A pair of members uses two connections for each purpose
//! (consensus, contents), one in each direction. The sender dials and only sends. So both sides
//! never race to connect, and each direction has its own back-pressure.
//!
//! A connection begins with a TLS handshake (`tls`), in which both sides prove their keys. Then a
//! greeting (`hello`) names the cluster, both nodes and the purpose. A connection that does not fit
//! is refused with a reason, counted, and logged at intervals.
//!
//! The thread `gate` owns the listener and all connections that have not proved a member's key
//! ([`acceptor`]). The consensus thread owns the members' connections (`transport`). Content
//! connections belong to the bulk thread ([`crate::bulk`]), so that no transfer delays a heartbeat.

pub mod acceptor;
pub(crate) mod admission;
pub(crate) mod backoff;
pub(crate) mod bulk_queues;
pub(crate) mod frame;
pub(crate) mod hello;
pub(crate) mod join_request;
pub(crate) mod link;
pub(crate) mod links;
mod outbox;
#[doc(hidden)]
pub mod probe;
pub(crate) mod protocol;
mod route;
pub(crate) mod secured;
pub(crate) mod stream;
pub(crate) mod tls;
pub(crate) mod transport;
pub(crate) mod trust;
pub(crate) mod twins;
pub(crate) mod waker;

pub use hello::{ADDRESS_BYTES_MAX, LocalNode, LogStatus, NAME_BYTES_MAX, Runs};
pub use trust::Vouched;
pub use waker::Waker;

#[cfg(test)]
pub(crate) mod tests;
