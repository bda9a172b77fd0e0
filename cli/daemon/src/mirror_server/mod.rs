//! Serves mirrors: admits them by the agreed list, gives each a thread, and closes the connections of revoked ones.
//!
//! ```text
//!   gate ─ Guest ─▶ mirrors ─▶ mirror (one for each connection) ─ Request ─▶ engine
//!     ▲                                                                        │
//!     └──────────── GuestList ─────────── register ◀───────── the list ────────┘
//! ```

mod feed;
pub(crate) mod list;
mod register;
mod requests;
pub(crate) mod service;
