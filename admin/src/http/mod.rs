//! HTTP: metrics for machines, pages for people.
//!
//! # To add a page
//!
//! Each port is a [`Site`]: a name, its addresses, and **one table of [`Route`]s**. To add a page, add a line
//! to the table:
//!
//! ```
//! use std::time::Duration;
//! use pickbox_admin::http::{Act, Answer, ServerSentEvent, Get, Question, Route, Status};
//! use pickbox_admin::{Refusal, Reply, Request};
//!
//! const ROUTES: &[Route] = &[
//!     // Bytes that are part of the program.
//!     Route {
//!         path: "/",
//!         about: "the page",
//!         act: Act::Page { media: "text/html; charset=utf-8", body: b"<!doctype html>" },
//!     },
//!     // An answer of the node, which comes in its own time.
//!     Route {
//!         path: "/api/term",
//!         about: "the term",
//!         act: Act::Ask { ask: status, render: term },
//!     },
//!     // The same as events, for an `EventSource`.
//!     Route {
//!         path: "/api/events",
//!         about: "the term, each second",
//!         act: Act::Stream { every: Duration::from_secs(1), ask: status, render: term_event },
//!     },
//! ];
//!
//! fn status(_: &Get) -> Question {
//!     Question::Node(Request::Status)
//! }
//!
//! fn term(_: &Get, result: Result<Reply, Refusal>) -> Answer {
//!     match result {
//!         Ok(Reply::Status(report)) => Answer::json(Status::Ok, &report.term),
//!         Ok(_) => Answer::text(Status::Internal, "an answer of another kind"),
//!         Err(why) => Answer::text(Status::Unavailable, &why.to_string()),
//!     }
//! }
//!
//! fn term_event(_: &Get, result: Result<Reply, Refusal>) -> Option<ServerSentEvent> {
//!     let Ok(Reply::Status(report)) = result else { return None };
//!     Some(ServerSentEvent { name: "term", data: report.term.to_string(), ..ServerSentEvent::default() })
//! }
//! ```
//!
//! The functions of a route run in the loop of all clients, so they must not wait. A stream asks the next
//! question only when the client has read the last event, so nothing queues up for a slow client.
//! [`crate::ServerOptions::sites`] takes the sites. Requests that take long, or change something, leave the loop
//! with their connection: see [`Worker`].
//!
//! # What is refused
//!
//! Any web page can send a browser on this host here. So only GET and HEAD without a body are accepted. The
//! field `Host` must be `localhost`, `127.0.0.1`, `[::1]`, the address that was reached or a configured name,
//! with any port (a tunnel has its own). `Origin` and `Sec-Fetch-Site` must not name another page. Other pages
//! cannot read the answers (no CORS). Answers forbid inline scripts and styles, frames, and everything from
//! other servers.
//!
//! There are two exceptions. A link on another site may open `/`. And a [`Worker`] also gets POST, if `Origin` is
//! present and names this server.
//!
//! # Many clients
//!
//! Everything is bounded, see [`Limits`]. At the limit of connections, the one that has waited for its client
//! longest is closed, so neither idle nor slow clients keep others out.

mod connection;
#[doc(hidden)]
pub mod head;
mod limits;
mod route;
mod server;
mod shared_port;
mod worker;

use std::net::SocketAddr;
use std::sync::Arc;

pub use limits::{HEAD_BYTES_MAX, HEADERS_MAX, Limits};
pub use route::{Act, Answer, Get, JSON, Question, Route, ServerSentEvent, Status, TEXT};
pub(crate) use server::{HTTP_FIRST, Sites};
pub use worker::{Exchange, WORKER_PATH, Worker};

/// What is served at one port.
#[derive(Clone, Debug)]
pub struct Site {
    /// Its name in messages, and for [`crate::Admin::site_addresses`].
    pub name: &'static str,
    /// Where it listens; port 0: any free one.
    pub addresses: Vec<SocketAddr>,
    /// What to do while another program has the port.
    pub taken: Taken,
    /// Further names of this host, without a port.
    pub hosts: Vec<String>,
    /// Whether clients are identified.
    pub visitors: Visitors,
    /// The routes.
    pub routes: &'static [Route],
    /// Answers the paths below [`WORKER_PATH`].
    pub worker: Option<Arc<dyn Worker>>,
    /// The limits.
    pub limits: Limits,
}

/// What to do when another program has the port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// Fail to start.
    Refuse,
    /// Leave it to that program for good. If the program is another node, take the port when it becomes free: so the
    /// nodes of a host may share one port.
    Wait,
    /// The same, but an address is taken only after those before it. So a program that has the port on 127.0.0.1
    /// does not lose its clients to `::1`.
    WaitInOrder,
}

/// Whether clients are identified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visitors {
    /// No: every user of this host may read everything.
    Anybody,
    /// The kernel is asked for the user of each client: see [`Get::is_trusted`].
    Known,
}
