//! What all programs of Pickbox need from their host: [`settings`], what is [`installed`], root's work on [`files`],
//! [`text`] for people, [`exit`] codes, [`threads`] and the log. It never talks to a node.

pub mod exit;
pub mod files;
pub mod installed;
pub mod logging;
pub mod notify;
pub mod private_directory;
pub mod programs;
pub mod settings;
pub mod signals;
pub mod systemd;
pub mod text;
pub mod threads;
