//! Commands for files without a folder: `get`, `put`, `ls`, `stat`, `rm`, `mkdir`, `mv`, `txn`,
//! `lock`, `once`, `watch`, `restore` and `undo`.
//!
//! All of them use [`pickbox_admin::files::client`]. The [`Session`] reads their paths.
//! A command under `pickbox lock`
//! finds the token of the lock in its environment ([`TOKENS`]), and so do these commands when they change
//! something.

mod bystanders;
mod change;
pub(crate) mod directory_log;
mod handover;
mod listing;
mod local;
mod lock;
mod once;
mod own;
pub(crate) mod restore;
mod revert;
mod transfer;
mod tree;
pub(crate) mod undo;
pub(crate) mod watch;

use pickbox_admin::files::Terms;
use pickbox_store::files::{Expect, Index};
use serde::Serialize;

use crate::client::{Session, SharedFlags};
use crate::exit::{CliError, Exit};
use crate::supervision::TOKENS;
use crate::text::output::{self, say};

pub(crate) use change::{
    MakeDirectoryArguments, MoveArguments, RemoveArguments, TransactArguments, make_directory,
    move_to, remove, transact,
};
pub(crate) use directory_log::{directory_log, lost_versions};
pub(crate) use listing::{ListArguments, StatArguments, list, stat};
pub(crate) use lock::{LockArguments, run_locked};
pub(crate) use once::{OnceArguments, run_once};
pub(crate) use own::{OwnArguments, run_owned};
pub(crate) use restore::{RestoreArguments, Times, restore};
pub(crate) use transfer::{GetArguments, PutArguments, get, put};
pub(crate) use undo::{UndoArguments, undo};
pub(crate) use watch::{WatchArguments, watch};

/// What the protocol calls a directory.
const DIRECTORY: &str = "directory";

/// The conditions from `--if-version`, and the locks of the environment.
fn terms(if_version: Option<&str>) -> Result<Terms, CliError> {
    let expect = match if_version {
        None => None,
        Some("absent") => Some(Expect::Absent),
        Some(text) => {
            let version = text.parse().map_err(|_| {
                CliError::Usage(format!(
                    "--if-version '{}' is not valid. Pass a version as `pickbox stat` shows it, or the word absent.",
                    text.escape_debug()
                ))
            })?;
            Some(Expect::Version(Index::new(version)))
        }
    };
    Ok(Terms { expect, tokens: tokens() })
}

fn tokens() -> Vec<Index> {
    let text = std::env::var(TOKENS).unwrap_or_default();
    text.split_ascii_whitespace().filter_map(|token| token.parse().ok().map(Index::new)).collect()
}

/// The output of `--json` for a change.
#[derive(Serialize)]
struct ChangeOutput {
    index: u64,
    /// The folder on the host of the node, if the node names it.
    folder: Option<String>,
}

/// Reports a change. Each line names a file in full, so that a change in the wrong place is noticed. They go
/// to standard error, since scripts expect no output.
fn changed(
    session: &Session,
    shared: &SharedFlags,
    index: Index,
    lines: &[String],
) -> Result<Exit, CliError> {
    if shared.json {
        let folder = session.folder().map(|folder| folder.display().to_string());
        return show_json(&ChangeOutput { index: index.get(), folder });
    }
    for line in lines {
        say(format_args!("{line} (index {index})"));
    }
    Ok(Exit::Ok)
}

fn show_json(value: &impl Serialize) -> Result<Exit, CliError> {
    output::show_json(value).map(|()| Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_is_a_version_or_absent() {
        assert_eq!(terms(Some("absent")).unwrap().expect, Some(Expect::Absent));
        assert!(terms(Some("-1")).is_err());
    }
}
