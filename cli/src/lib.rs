//! `pickboxd`, the daemon, and `pickbox`, the command line tool.
//!
//! The other crates work with types. This one makes programs of them: it reads flags, starts threads, prints
//! text and returns exit codes. Three ideas shape the code:
//!
//! - **The daemon connects the crates.** `daemon/mod.rs` opens the disk, enters the sandbox and starts a thread for
//!   each part: `watch`, `apply` (the engine of the store), `consensus`, `log-writer`, `admin` and a few more.
//!   They send each other messages over bounded channels.
//! - **The tool is a client.** Most commands of `pickbox` send a request to a daemon and print its answer.
//! - **Each flag is described once**, in the structure that parses it. `--help`, the manual pages, the
//!   completions and the names in the configuration file come from there. So the doc comments of these
//!   structures are text for users.
//!
//! # The way of an edit through the daemon
//!
//! 1. The thread `watch` notices a changed file and sends it to `apply`.
//! 2. `apply` proposes the change to `consensus`, which replicates it; `log-writer` syncs it to the disk.
//! 3. When it is committed, `apply` gets it back on every node, and places the file where it is missing.
//!
//! # Where to begin
//!
//! For the daemon: `daemon/start.rs`, then `daemon/mod.rs`; `daemon/node.rs` answers the requests of clients.
//! For the client: `command_line/mod.rs` lists all commands, `command_line/tool.rs` runs them, and
//! `client/session.rs` chooses the node that they ask. Each command has a module in `commands`.
//!
//! # Output
//!
//! Standard output has what was asked for, and nothing else; messages go to standard error.
//!
//! | exit code | |
//! |---|---|
//! | 0 | done; for `status`: all is well |
//! | 1 | failed; for `status`: degraded, changes are accepted but something needs attention |
//! | 2 | no leader or no majority |
//! | 3 | the daemon cannot be reached |
//! | 64 | the command line is wrong (`EX_USAGE`, sysexits.h) |

mod client;
pub mod command_line;
mod commands;
pub mod daemon;
pub mod entry;
pub mod exit;
mod installed;
mod logging;
mod notify;
mod private_directory;
pub mod program;
mod programs;
pub mod settings;
mod shared;
mod signals;
mod supervision;
mod text;
mod threads;

pub use commands::cluster::settings::probe_cluster;
