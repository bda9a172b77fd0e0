//! `pickbox node`: another name for `pickboxd`. Its flags are read in `command_line/daemon.rs`.

use argh::{ArgsInfo, FromArgs};

/// Run the daemon in the foreground, as pickboxd does. `start` and `multi` are the same, and take the flags of
/// pickboxd.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "node")]
pub(crate) struct NodeArguments {}
