//! How a command reaches a node: its address, the paths in its folder, and its answers.
//!
//! A command gets the [`SharedFlags`] and opens a [`Session`], which has chosen the folder and reads paths in it.

pub(crate) mod ask;
pub(crate) mod barrier;
mod folders;
pub(crate) mod hook_reports;
mod links;
pub(crate) mod local_copy;
pub(crate) mod moment;
mod node_client;
mod past_reader;
mod path_word;
pub(crate) mod preview;
mod reading;
pub(crate) mod rules;
mod running;
mod session;
mod shared_flags;
mod status_poll;
mod version;

pub(crate) use folders::{daemon_of, folder_around, running_daemons};
pub(crate) use links::WrittenPath;
pub(crate) use node_client::{NodeClient, failed};
pub(crate) use path_word::physical;
pub(crate) use reading::Access;
pub(crate) use session::Session;
pub(crate) use shared_flags::SharedFlags;
pub(crate) use status_poll::StatusPoll;
pub(crate) use version::is_older;
