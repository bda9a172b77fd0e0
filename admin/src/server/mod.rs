//! The admin server: its listeners and connections, the rights of its clients, and the loop that serves them.

pub(crate) mod access;
pub(crate) mod admin_group;
pub(crate) mod admission;
pub(crate) mod audit;
pub(crate) mod authority;
pub(crate) mod connection;
pub(crate) mod denial;
mod event_loop;
pub mod limits;
pub(crate) mod lines;
pub(crate) mod listeners;
mod nameless;
mod shares;
pub(crate) mod socket_file;
pub(crate) mod stream;
pub mod token;

pub use event_loop::{Admin, ServerOptions, Stopper};
