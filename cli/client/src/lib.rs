//! How a command reaches a node: its address, the paths in its folder, and its answers.
//!
//! A command gets the [`SharedFlags`] and opens a [`Session`], which has chosen the folder and reads paths in it.

mod advice;
pub mod ask;
pub mod barrier;
pub mod departure;
mod folders;
pub mod hook_reports;
mod host_folders;
mod kept_links;
mod links;
pub mod local_copy;
pub mod moment;
mod node_client;
mod past_reader;
mod path_trace;
mod path_word;
pub mod preview;
pub mod progress;
mod reading;
pub mod rules;
mod running;
mod service_lookup;
pub mod service_parts;
pub mod services;
mod session;
mod shared_flags;
mod status_poll;

pub use self::past_reader::PastReader;
pub use folders::{daemon_of, folder_around, running_daemons};
pub use host_folders::{HostFolders, folder_flags};
pub use kept_links::keeping_links;
pub use links::WrittenPath;
pub use node_client::{NodeClient, failed};
pub use path_trace::PathTrace;
pub use path_word::physical;
pub use reading::Access;
pub use service_lookup::{
    LocatedService, find_service, mention_service, mounted_file, mounted_lock, mounted_path,
    open_service_or_path, service_or_path,
};
pub use session::Session;
pub use shared_flags::SharedFlags;
pub use status_poll::StatusPoll;
