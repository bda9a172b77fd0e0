//! Finds the git repositories that an undo would leave in a state that they never had.
//!
//! The files of a repository refer to one another: taking back the objects of one commit breaks every later one. So an
//! undo takes back all that happened in a repository from some change on, or nothing.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::name::{DEPTH_MAX, Name, RelPath};

use crate::ledger::{Known, Ledger, Wish};
use crate::picture::ItemKey;
use crate::source::{PastSource, parent};

/// The directory that holds a repository beside its work tree.
const GIT: &[u8] = b".git";
/// git takes a directory with these entries for a repository.
const MARKS: [&str; 3] = ["HEAD", "objects", "refs"];

/// What an undo does to one repository.
#[derive(Default)]
struct Effect {
    /// The number of the first change that is taken back.
    first_undone: Option<usize>,
    /// The number of the last change of other work.
    last_other: Option<usize>,
    /// Whether a selected change stays.
    keeps_some: bool,
}

/// The work trees and bare repositories of which only a part would be taken back by an undo within `top`, which leaves
/// out the `excluded` items.
pub(crate) fn partly_undone<N: PastSource>(
    node: &mut N,
    ledger: &Ledger,
    (top, excluded): (&RelPath, &BTreeSet<ItemKey>),
    now: Index,
) -> Result<Vec<RelPath>, N::Error> {
    let repositories = repositories(node, ledger, now)?;
    if repositories.is_empty() {
        return Ok(Vec::new());
    }
    let (all, within) = (ledger.wishes(&RelPath::root()), ledger.wishes(top));
    let mut effects = BTreeMap::<ItemKey, Effect>::new();
    for (key, known) in
        ledger.known.iter().filter(|(_, it)| !it.last.name.as_bytes().ends_with(b".lock"))
    {
        let above = |key: &ItemKey| ledger.known.get(key).map(|known| known.last.parent);
        let mut way = std::iter::successors(Some(known.last.parent), above).take(DEPTH_MAX);
        let Some(repository) = way.find(|key| repositories.contains(key)) else { continue };
        let effect = effects.entry(repository).or_default();
        effect.last_other = effect.last_other.max(known.last_other);
        if !all.get(key).is_some_and(|wish| is_structural(known, wish)) {
            continue;
        }
        if !within.contains_key(key) || excluded.contains(key) {
            effect.keeps_some = true;
        // Even `git status` rewrites the index, and nothing refers to it.
        } else if known.last.name.as_bytes() != b"index" {
            effect.first_undone = effect.first_undone.into_iter().chain(known.first_selected).min();
        }
    }
    effects.retain(|_, it| {
        it.first_undone.is_some() && (it.keeps_some || it.last_other > it.first_undone)
    });
    let whole = |key| {
        let path = ledger.path(key);
        if path.names().next_back().is_some_and(|name| name.as_bytes() == GIT) {
            parent(&path)
        } else {
            path
        }
    };
    Ok(effects.into_keys().map(whole).collect())
}

/// Whether an item loses or regains its place or its content. Other modes and owners break no reference.
fn is_structural(known: &Known, wish: &Wish) -> bool {
    let now = known.exists.then_some(&known.last);
    let [now, wished] =
        [now, wish.item.as_ref()].map(|item| item.map(|it| (it.place(), &it.data.body)));
    now != wished
}

/// The known directories that are repositories.
fn repositories<N: PastSource>(
    node: &mut N,
    ledger: &Ledger,
    now: Index,
) -> Result<BTreeSet<ItemKey>, N::Error> {
    let (mut found, mut marked) = (BTreeSet::new(), BTreeMap::<ItemKey, BTreeSet<&[u8]>>::new());
    for (key, Known { last, .. }) in &ledger.known {
        let name = last.name.as_bytes();
        if name == GIT && last.is_directory() {
            found.insert(*key);
        } else if MARKS.iter().any(|mark| mark.as_bytes() == name) {
            marked.entry(last.parent).or_default().insert(name);
        }
    }
    for (key, names) in marked {
        let mut has_all = !found.contains(&key);
        for mark in MARKS.iter().filter(|mark| !names.contains(mark.as_bytes())) {
            let path = ledger.path(key).join(&Name::made((*mark).to_owned()));
            has_all = has_all && node.entry_at(&path, now)?.is_some();
        }
        found.extend(has_all.then_some(key));
    }
    Ok(found)
}
