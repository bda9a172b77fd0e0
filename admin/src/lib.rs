//! The admin interface of a node: text requests over TCP and a unix socket, made for `nc`, and pages over HTTP.
//!
//! ```text
//! $ echo STATUS | nc 127.0.0.1 9001
//! OK  3/3 nodes  index 18204 everywhere  root 9f3c21aa..  0 pending  0 conflicts
//! ...
//! ```
//!
//! `docs/internals/protocol.md` has all requests and answers. Three ideas shape the code:
//!
//! - **The server knows the node by one trait.** It passes each [`Request`] to [`Node::submit`] with a
//!   [`Ticket`], and the node gives its answer to the ticket, from any thread.
//! - **One thread serves all clients** and never blocks. Connections do not wait for each other: `STATUS` is
//!   answered at once while the `FORWARD` of another client waits for a majority. Everything is bounded, see
//!   [`limits`].
//! - **Each command names the right that it needs.** The kernel identifies clients on this host when they are
//!   accepted. Clients on other hosts must send the admin token first. *Full rights* belong to the user that
//!   runs the node, root, the users of the admin group, and clients with the token. Users of the reader group
//!   may only read, and users who may write in the folder may flush and wait.
//!
//! # The way of a request
//!
//! 1. `listeners.rs` accepts a client and identifies it.
//! 2. `connection.rs` receives a line, and `command.rs` parses it.
//! 3. `access.rs` checks the client's rights (`authority.rs`).
//! 4. `server.rs` submits the request to the node and goes on with other clients.
//! 5. The node gives a [`Reply`] or a [`Refusal`] to the ticket, which wakes the loop. `answer.rs` turns it
//!    into text or JSON, and the connection sends it.
//!
//! # Where to begin
//!
//! `node.rs` has the trait, the requests and the replies; `command.rs` shows how lines become requests, and
//! [`Admin::run`] is the loop. Then there are [`files`], the file API; [`http`] with the [`dashboard`] and the
//! [`monitor`] port; [`status`], the report behind `STATUS`; and [`client`], the other end of a connection.

pub mod advice;
pub mod client;
pub mod dashboard;
pub mod files;
pub mod http;
pub mod mirror;
pub mod monitor;
mod protocol;
mod report;
mod server;
mod text;

pub use protocol::content_hash::ContentHash;
pub use protocol::node::{Node, Reply, Request, Ticket};
pub use protocol::refusal::{Code, Refusal};
pub use protocol::{
    conflicts, engine_request, forward, holds, join_tokens, members, mirrors, node, probe, rules,
    services,
};
pub use report::mirrors as mirror_report;
pub use report::status::StatusReport;
pub use report::verdict::ClusterVerdict;
pub use report::{
    doubt, history, hooks, node_report, problems, service_briefs, service_words, serving, status,
    transfers, verdict, why, witness,
};
pub use server::admin_group::{GroupSource, SystemGroups, user_number};
pub use server::denial::{DEFAULT_ADMIN_GROUP, READER_GRANT, admin_grant};
pub use server::limits::Limits;
pub use server::listeners::AdminError;
pub use server::socket_file::fits as fits_socket;
pub use server::{Admin, ServerOptions, Stopper};
pub use server::{limits, token};
pub use text::{json, path_text, table};
