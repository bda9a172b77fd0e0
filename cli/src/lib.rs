//! `pickboxd`, the daemon, and `pickbox`, the command line tool.
//!
//! This crate reads the command line and runs the commands. The daemon, the mirror, the hook runner, the supervisor
//! and the installer are crates below it.
//!
//! `command_line/mod.rs` lists all commands, and `command_line/tool.rs` runs them. Each has a module with its name in
//! `commands`, and `shared` has the code that several of them use. Most open a [`pickbox_client::Session`], send a
//! request and print its answer.
//!
//! Each flag is described once, in the structure that parses it. `--help`, the manual pages, the completions and the
//! names in the configuration file come from there. So the doc comments of these structures are text for users.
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

pub mod command_line;
pub mod commands;
pub mod entry;
pub mod program;
mod shared;

pub use commands::cluster::settings::probe_cluster;
