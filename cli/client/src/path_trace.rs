//! Tells a path that was deleted or moved away from one that is misspelt.

use std::io::ErrorKind;
use std::time::Duration;

use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_restore::PastSource;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeOrder, ChangeQuery, ChangeScope};

use crate::node_client::found;
use crate::path_word::{PathWord, as_path, below, working_directory};
use crate::{NodeClient, Session};

/// How long the changes are searched, newest first. A long history must not slow down `flush`.
const SEARCH_MAX: Duration = Duration::from_millis(250);

/// What a folder knows of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathTrace {
    /// It exists, or it has existed.
    Found,
    /// It is neither in the folder nor in its history.
    Absent,
    /// The node does not tell, or this user may not look.
    Unknown,
}

impl Session {
    /// The path in the folder that a shell in the working directory means by a word, if that leads into the folder.
    pub fn entered_by(&self, text: &str) -> Option<RelPath> {
        let places = PathWord::parse(text).ok()?.places(&working_directory()?);
        let folder = self.local_folder()?;
        places.iter().find_map(|place| below(&folder, place))
    }

    /// Looks for a path on the disk and in the node's own state.
    pub fn trace(&self, path: &RelPath) -> PathTrace {
        if path.is_root() {
            return PathTrace::Found;
        }
        let folder = if self.is_local() { self.local_folder() } else { None };
        let is_hidden = match folder.map(|it| it.join(as_path(path)).symlink_metadata()) {
            Some(Ok(_)) => return PathTrace::Found,
            Some(Err(error)) => error.kind() == ErrorKind::PermissionDenied,
            None => false,
        };
        match self.client().and_then(|mut node| has_had(&mut node, path)) {
            Ok(true) => PathTrace::Found,
            Ok(false) if !is_hidden => PathTrace::Absent,
            _ => PathTrace::Unknown,
        }
    }
}

fn has_had(node: &mut NodeClient, path: &RelPath) -> Result<bool, CliError> {
    node.client.patience = Duration::ZERO;
    if node.has_version(path, Freshness::Local)? {
        return Ok(true);
    }
    // A directory has no versions, and a rename leaves none behind.
    let (until, order) = (clock::now() + SEARCH_MAX, ChangeOrder::NewestFirst);
    let mut query = ChangeQuery { path: path.clone(), order, ..ChangeQuery::default() };
    let mut past = node.past(Freshness::Local);
    while let Some(noted) = found(past.changes(&query, ChangeScope::Files))? {
        for change in &noted.page.changes {
            let is_own = change.from.iter().chain([&change.path]).any(|it| it.is_within(path));
            // Otherwise a directory above it has changed, and may have taken it along.
            let before = Index::new(change.key.index.get().saturating_sub(1));
            if is_own || found(past.entry_at(path, before))?.flatten().is_some() {
                return Ok(true);
            }
        }
        query.after = noted.page.next;
        if query.after.is_none() {
            break;
        }
        if until <= clock::now() {
            return Ok(false);
        }
    }
    drop(past);
    node.knows(path, Freshness::Local)
}
