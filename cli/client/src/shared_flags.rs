//! The flags that all commands which ask a node have in common.

use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_raft::terminal::{shell_path, shell_word};

use crate::ask::Output;

/// The flags that choose a node and the form of the output.
#[derive(Debug, Default, FromArgs, ArgsInfo)]
pub struct SharedFlags {
    /// the replicated folder to work on: its name or its path (default: the folder that contains the
    /// path you pass or the working directory, otherwise that of the node at 127.0.0.1:9001)
    #[argh(option, arg_name = "name")]
    pub folder: Option<String>,

    /// ask the node at this admin address, HOST:PORT or unix:PATH; relative paths then start at the top
    /// of its folder
    #[argh(option, arg_name = "address")]
    pub addr: Option<String>,

    /// file with the admin token, which a node on another host requires (mode 0600)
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

    /// The flags that choose the same node in a suggested command, each after a space. `folder` is the folder that
    /// was chosen on this host.
    pub(super) fn for_suggestion(&self, folder: Option<&Path>) -> String {
        let node = match (&self.addr, folder) {
            (Some(addr), _) => Some(format!(" --addr {}", shell_word(addr))),
            (None, folder) => folder.map(|folder| format!(" --folder {}", shell_path(folder))),
        };
        let token =
            self.token_file.as_ref().map(|file| format!(" --token-file {}", shell_path(file)));
        node.into_iter().chain(token).collect()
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
