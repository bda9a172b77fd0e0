//! What all programs of Pickbox need from their host: [`settings`], what is [`installed`], root's work on [`files`],
//! the [`Host`] that commands change in [`steps`], [`text`] for people, [`exit`] codes, [`threads`] and the log. It never talks to a node.

pub mod exit;
pub mod files;
mod host;
pub mod host_addresses;
pub mod installed;
pub mod logging;
pub mod notify;
pub mod private_directory;
pub mod settings;
pub mod signals;
pub mod steps;
pub mod systemd;
pub mod text;
pub mod threads;

pub use self::host::{Host, Programs, program};
