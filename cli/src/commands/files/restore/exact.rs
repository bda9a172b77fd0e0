//! `pickbox restore` to a moment of the exact past.

use std::collections::BTreeSet;

use pickbox_admin::Code;
use pickbox_admin::node::Freshness;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;

use super::selection::{self, SkipReason};
use crate::client::{NodeClient, Session};
use crate::commands::files::revert::former_tree::{FormerTree, LaterItems, former_tree};
use crate::commands::files::revert::job::JobWords;
use crate::commands::files::revert::picture::{ItemKey, Picture, parking_path};
use crate::commands::files::revert::planner::{Task, plan};
use crate::commands::files::revert::reading::picture;
use crate::commands::files::revert::summary::LeftPath;
use crate::exit::CliError;

/// What to restore.
pub(super) struct ExactRestore<'a> {
    pub(super) path: &'a RelPath,
    pub(super) at: Index,
    pub(super) later: LaterItems,
}

impl ExactRestore<'_> {
    /// Whether `PATH@INDEX` names a version of a file that the path did not have after that entry: one that lost a
    /// conflict, or that the file had under another name.
    pub(super) fn names_other_version(&self, node: &mut NodeClient) -> Result<bool, CliError> {
        if self.path.is_root() {
            return Ok(false);
        }
        let lines = match node.ask(|client| client.versions(self.path, Freshness::Fresh)) {
            Err(CliError::Refused { code: Code::NotFound, .. }) => return Ok(false),
            lines => lines?,
        };
        let selection::FoundVersion::Former(line) = selection::version(&lines, self.at.get())
        else {
            return Ok(false);
        };
        let then = node.ask(|client| client.entry_at(self.path, self.at))?;
        Ok(!selection::is_directory(line) && then.is_none_or(|entry| entry.version != self.at))
    }

    /// The tasks in the folder of index `now`; `None` if the path did not exist then, and is not to be removed.
    pub(super) fn plan(
        &self,
        session: &Session,
        node: &mut NodeClient,
        now: Index,
    ) -> Result<Option<(Vec<Task>, JobWords)>, CliError> {
        let Self { path, at, later } = *self;
        let has_path = |tree: &Picture| tree.along(path).len() == path.names().count();
        let then = Some(picture(node, path, at)?).filter(has_path);
        if then.is_none() && later == LaterItems::Keep {
            return Ok(None);
        }
        let mut present = picture(node, path, now)?;
        if let Some(parked) = parking_path(path) {
            present.extend(picture(node, &parked, now)?);
        }
        if then.is_none() && !has_path(&present) {
            return Ok(None);
        }
        let tree = former_tree((&then.unwrap_or_default(), &present), path, later, now.get());
        let exact = if later == LaterItems::Remove { " --exact" } else { "" };
        let words = JobWords {
            left: left(&tree, &present),
            nothing: format!(
                "Nothing to restore in {}: no file differs from that version.",
                session.folder_name()
            ),
            command: format!("restore {} --at @{at}{exact}", session.word(path)),
        };
        Ok(Some((plan(present, &tree.wanted), words)))
    }
}

/// The files that are as they were, and the items that came later.
fn left(tree: &FormerTree, present: &Picture) -> Vec<LeftPath> {
    let later: BTreeSet<ItemKey> = tree.later.iter().copied().collect();
    let mut left = Vec::new();
    for (key, item) in tree.wanted.preorder() {
        let (why, explanation) = if tree.aside.contains(&key) {
            let text = format!("added later, and moved aside from {}", present.path(key));
            (SkipReason::Newer, Some(text))
        } else if later.contains(&key) {
            (SkipReason::Newer, Some(SkipReason::Newer.explanation().to_owned()))
        } else if !item.is_directory() && present.get(key) == Some(item) {
            (SkipReason::Same, None)
        } else {
            continue;
        };
        left.push(LeftPath {
            path: tree.wanted.path(key),
            why: why.words(),
            explanation,
            is_refused: false,
        });
    }
    left
}
