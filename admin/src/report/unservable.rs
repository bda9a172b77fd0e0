//! The reasons for which a host's folder should not be served.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Why a folder is not a usable copy of the cluster's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Unservable {
    /// The node must rejoin: the cluster goes on without it.
    Excluded,
    /// The folder was removed, moved or unmounted.
    Missing,
    /// The folder has not had all files since the node joined.
    Incomplete,
    /// A reason of a later version.
    #[serde(other)]
    Other,
}

impl fmt::Display for Unservable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Excluded => {
                "the cluster goes on without this host, so its folder is outdated: see `pickbox status`"
            }
            Self::Missing => "the folder is missing",
            Self::Incomplete => "the folder has not received all files since this host joined",
            Self::Other => "see `pickbox status`",
        })
    }
}
