//! Reads trees and changes of the exact past from a node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use pickbox_admin::Code;
use pickbox_admin::files::client::{ChangeWalk, TreeWalk};
use pickbox_admin::node::Freshness;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::{ChangeOrder, ChangeQuery, Depth, PastChange, PastEntry};
use pickbox_store::record::{Body, FileId};
use pickbox_store::restoring::FileData;

use super::ledger::{Ledger, Maker, Posting};
use super::picture::{Item, ItemKey, Picture};
use super::undone_tree::{UndoneTree, undone_tree};
use crate::client::NodeClient;
use crate::exit::CliError;
use crate::text::output::Progress;

/// The item of an entry; `None` for the top of the folder.
fn item(path: &RelPath, entry: PastEntry) -> Option<(FileId, Item)> {
    let (parent, name) = (ItemKey::Directory(entry.parent), path.names().next_back()?);
    let data = FileData::new(entry.body, entry.attributes);
    Some((entry.id, Item { parent, name, data, version: entry.version.get() }))
}

fn walk(
    node: &mut NodeClient,
    mut walk: TreeWalk,
    mut visit: impl FnMut(FileId, Item),
) -> Result<(), CliError> {
    let (mut progress, mut count) = (Progress::new("comparing".to_owned()), 0);
    while let Some(page) = node.ask(|client| walk.next_page(client))? {
        count += page.len();
        progress.tell_text(&format!("{count} files"));
        for (id, item) in page.into_iter().filter_map(|(path, entry)| item(&path, entry)) {
            visit(id, item);
        }
    }
    Ok(())
}

/// A path at an index, with everything above and below it, as far as that existed.
pub(crate) fn picture(
    node: &mut NodeClient,
    top: &RelPath,
    at: Index,
) -> Result<Picture, CliError> {
    let (mut picture, mut path, mut is_directory) = (Picture::default(), RelPath::root(), true);
    let mut add = |id, item: Item| picture.insert(ItemKey::of(id, &item), item);
    for name in top.names() {
        path = path.join(&name);
        let entry = node.ask(|client| client.entry_at(&path, at))?;
        is_directory = entry.as_ref().is_some_and(|entry| entry.body == Body::Directory);
        if let Some((id, item)) = entry.and_then(|entry| item(&path, entry)) {
            add(id, item);
        }
        if !is_directory {
            break;
        }
    }
    if is_directory {
        walk(node, TreeWalk::new(top, at, Depth::All), add)?;
    }
    Ok(picture)
}

/// Visits changes until `visit` has enough.
pub(crate) fn changes(
    node: &mut NodeClient,
    query: ChangeQuery,
    mut visit: impl FnMut(PastChange) -> ControlFlow<()>,
) -> Result<(), CliError> {
    let (mut progress, mut count) = (Progress::new("reading the history".to_owned()), 0);
    let (since, mut walk) = (query.since, ChangeWalk::new(query, Freshness::Fresh));
    while let Some(page) = node.ask(|client| walk.next_page(client))? {
        if since.is_some_and(|since| since < page.exact_since) {
            let text = format!(
                "the exact past begins at index {}, so earlier changes cannot be taken back: pass \
                 --since @{0} or a later moment",
                page.exact_since
            );
            return Err(CliError::Refused { code: Code::Compacted, text });
        }
        count += page.changes.len();
        progress.tell_text(&format!("{count} changes"));
        if page.changes.into_iter().try_for_each(&mut visit).is_break() {
            break;
        }
    }
    Ok(())
}

/// The query for all changes, the newest first.
pub(crate) fn newest_first() -> ChangeQuery {
    ChangeQuery { order: ChangeOrder::NewestFirst, ..ChangeQuery::default() }
}

/// The result of taking back changes after the first index, in the folder of the second one.
///
/// It reads all changes between them, and the directories above the changed files. That is enough: a file that
/// is in the way of another one, or in a directory that goes, came there in this time.
pub(crate) fn undone(
    node: &mut NodeClient,
    top: &RelPath,
    (after, now): (Index, Index),
    mut maker: impl FnMut(&PastChange) -> Maker,
) -> Result<UndoneTree, CliError> {
    // For each directory, a path in it at some index.
    let (mut ledger, mut leads) = (Ledger::default(), BTreeMap::new());
    let query = ChangeQuery { since: Some(after), until: Some(now), ..ChangeQuery::default() };
    changes(node, query, |change| {
        let maker = maker(&change);
        let PastChange { key, path, from, before, after, job, .. } = change;
        let (from, earlier) = (from.as_ref().unwrap_or(&path), key.index.get().saturating_sub(1));
        let sides = [(before, from, Index::new(earlier)), (after, &path, key.index)];
        let [before, after] = sides.map(|(entry, path, index)| {
            let (id, item) = item(path, entry?)?;
            leads.entry(item.parent).or_insert_with(|| (path.clone(), index));
            Some((id, item))
        });
        if before != after
            && let Some(id) = before.as_ref().or(after.as_ref()).map(|(id, _)| *id)
        {
            let [before, after] = [before, after].map(|side| side.map(|(_, item)| item));
            let is_within = path.is_within(top) || from.is_within(top);
            ledger.post(Posting { id, before, after, maker, is_within, is_of_job: job.is_some() });
        }
        ControlFlow::Continue(())
    })?;
    add_directories(node, &mut ledger, leads.into_iter().collect())?;
    let mut listed = BTreeSet::new();
    loop {
        let tree = undone_tree(&ledger, top);
        if tree.merged.is_subset(&listed) {
            return Ok(tree);
        }
        for directory in tree.merged.into_iter().filter(|key| listed.insert(*key)) {
            let entries = TreeWalk::new(&ledger.path(directory), now, Depth::One);
            walk(node, entries, |id, item| ledger.add_unchanged(id, item))?;
        }
    }
}

/// Adds the directories that have not changed. Any index shows their present state.
fn add_directories(
    node: &mut NodeClient,
    ledger: &mut Ledger,
    mut leads: Vec<(ItemKey, (RelPath, Index))>,
) -> Result<(), CliError> {
    while let Some((directory, (below, index))) = leads.pop() {
        if ledger.knows(directory) {
            continue;
        }
        let path = below.split().map(|(parent, _)| parent).unwrap_or_default();
        let entry = node.ask(|client| client.entry_at(&path, index))?;
        let found = entry.and_then(|entry| item(&path, entry));
        let Some((id, item)) = found.filter(|(id, _)| *id == directory.id()) else {
            return Err(CliError::Cluster(format!(
                "Cannot find the directory of {below}, since its path is too long. Nothing was changed. \
                 Use `pickbox restore --at` on the paths that you need."
            )));
        };
        leads.push((item.parent, (path, index)));
        ledger.add_unchanged(id, item);
    }
    Ok(())
}
