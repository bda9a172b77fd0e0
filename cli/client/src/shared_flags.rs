//! The flags that all commands which ask a node have in common.

use std::path::PathBuf;

use argh::{ArgsInfo, FromArgs};

use crate::ask::Output;

/// The flags that choose a daemon and the form of the output.
#[derive(Clone, Debug, Default, FromArgs, ArgsInfo)]
pub struct SharedFlags {
    /// the replicated folder to work on: its name, its path or its cluster's id (default: the folder that contains
    /// the path you pass or the working directory, otherwise this host's default folder)
    #[argh(option, arg_name = "name")]
    pub folder: Option<String>,

    /// ask the daemon at this admin address, HOST:PORT or unix:PATH; relative paths then start at the top of its
    /// folder
    #[argh(option, arg_name = "address")]
    pub addr: Option<String>,

    /// file with the admin token, which a daemon on another host requires (mode 0600)
    #[argh(option, arg_name = "file")]
    pub(super) token_file: Option<PathBuf>,

    /// print JSON
    #[argh(switch)]
    pub json: bool,
}

impl SharedFlags {
    /// The flags for the node at this admin address.
    #[must_use]
    pub fn for_address(addr: &str, json: bool) -> Self {
        Self { addr: Some(addr.to_owned()), json, ..Self::default() }
    }

    /// Whether a flag names the folder or the node.
    #[must_use]
    pub fn chooses_node(&self) -> bool {
        self.folder.is_some() || self.addr.is_some()
    }

    /// The form of standard output.
    #[must_use]
    pub fn output(&self) -> Output {
        Output::from(self.json)
    }
}
