//! Compares two trees: first path by path, then by the identity of their files.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use pickbox_types::name::RelPath;
use pickbox_types::past::PastEntry;
use pickbox_types::record::FileId;

use crate::shared::history::difference::{EntryAt, is_renamed};

/// An entry of a tree.
pub(super) type PathEntry = (RelPath, PastEntry);

/// A path whose entry is not the same in both trees.
#[derive(Debug)]
pub(super) struct PathDifference {
    pub(super) path: RelPath,
    pub(super) before: Option<PastEntry>,
    pub(super) after: Option<PastEntry>,
}

/// What became of one file or directory.
#[derive(Clone, Copy, Debug)]
pub(super) enum TreeChange<'a> {
    Added(EntryAt<'a>),
    Removed(EntryAt<'a>),
    /// It has the same path.
    Changed(EntryAt<'a>, EntryAt<'a>),
    Renamed(EntryAt<'a>, EntryAt<'a>),
}

/// The paths that differ. Both trees are in the order of a walk, and only their differences are kept in memory.
pub(super) fn by_path<E>(
    mut old: impl FnMut() -> Result<Option<PathEntry>, E>,
    mut new: impl FnMut() -> Result<Option<PathEntry>, E>,
) -> Result<Vec<PathDifference>, E> {
    let (mut left, mut right, mut all) = (old()?, new()?, Vec::new());
    loop {
        let order = match (&left, &right) {
            (None, None) => return Ok(all),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((one, _)), Some((other, _))) => one.names().cmp(other.names()),
        };
        let before = if order.is_le() { std::mem::replace(&mut left, old()?) } else { None };
        let after = if order.is_ge() { std::mem::replace(&mut right, new()?) } else { None };
        let ((old_path, before), (new_path, after)) = (before.unzip(), after.unzip());
        let is_same = before
            .as_ref()
            .zip(after.as_ref())
            .is_some_and(|(before, after)| before.id == after.id && !differs(before, after));
        if let Some(path) = old_path.or(new_path).filter(|_| !is_same) {
            all.push(PathDifference { path, before, after });
        }
    }
}

/// Whether two entries differ in more than their identity and modification time.
fn differs(before: &PastEntry, after: &PastEntry) -> bool {
    let (old, new) = (&before.attributes, &after.attributes);
    before.body != after.body
        || (old.mode, &old.owner, &old.xattrs) != (new.mode, &new.owner, &new.xattrs)
}

/// What became of the files at these paths. The contents of a renamed directory are listed only if they changed.
/// A file that took the place of a deleted one, as after a save in many editors, counts as the same file.
pub(super) fn by_identity(paths: &[PathDifference]) -> Vec<TreeChange<'_>> {
    let old: HashMap<FileId, EntryAt<'_>> = paths
        .iter()
        .filter_map(|it| it.before.as_ref().map(|entry| (entry.id, (&it.path, entry))))
        .collect();
    let new: HashSet<FileId> = paths.iter().filter_map(|it| Some(it.after.as_ref()?.id)).collect();
    let mut all = Vec::new();
    for PathDifference { path, before, after } in paths {
        let mut ended = before.as_ref().filter(|it| !new.contains(&it.id)).map(|it| (path, it));
        let change = after.as_ref().map(|after| {
            let now = (path, after);
            match old.get(&after.id).copied().or_else(|| ended.take()) {
                None => TreeChange::Added(now),
                Some(then) if !is_renamed(then, now) => TreeChange::Changed(then, now),
                Some(then) => TreeChange::Renamed(then, now),
            }
        });
        let is_news = |change: &TreeChange<'_>| match change {
            TreeChange::Changed(then, now) => differs(then.1, now.1),
            _ => true,
        };
        all.extend(ended.map(TreeChange::Removed));
        all.extend(change.filter(is_news));
    }
    all
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::content_id::ContentId;
    use pickbox_types::record::{Attributes, Body};

    use super::*;

    /// Each entry is `PATH:ID:PARENT:CONTENT`, in the order of a walk. A directory has no content.
    fn tree(text: &str) -> impl FnMut() -> Result<Option<PathEntry>, ()> {
        let mut entries = text.split_whitespace().map(|entry| {
            let parts: Vec<&str> = entry.split(':').collect();
            let [id, parent] = [1, 2].map(|at| FileId::from_number(parts[at].parse().unwrap()));
            let body = match parts[3] {
                "" => Body::Directory,
                text => Body::File { size: 1, content: ContentId::of(text.as_bytes()) },
            };
            let (attributes, version, author) = (Attributes::default(), Index::ZERO, String::new());
            (
                RelPath::new(parts[0]).unwrap(),
                PastEntry { id, parent, body, attributes, version, author },
            )
        });
        move || Ok(entries.next())
    }

    #[test]
    fn files_are_followed_by_their_identity() {
        for (old, new, wanted) in [
            ("a:1:0:x", "a:1:0:x", ""),
            ("a:1:0:x", "a:2:0:x", ""),
            ("a:1:0:x", "a:2:0:y", "~a"),
            ("a:1:0:x", "a:2:0: a/b:3:2:x", "~a +a/b"),
            ("a:1:0:x b:2:0:y", "b:1:0:x", "-b a>b"),
            ("a:1:0:x b:2:0:y", "a:2:0:y b:1:0:x", "b>a a>b"),
            ("log:1:0:x", "log:2:0:y log.1:1:0:x", "+log log>log.1"),
            ("d:1:0: d/a:2:1:x d/b:3:1:x", "e:1:0: e/a:2:1:x e/b:3:1:y", "d>e ~e/b"),
            // A walk has `d/a` before `d.txt`, although a dot sorts before a slash.
            ("d:1:0: d/a:2:1:x d.txt:3:0:x", "d:1:0: d.txt:3:0:x", "-d/a"),
        ] {
            let paths = by_path(tree(old), tree(new)).unwrap();
            let words = by_identity(&paths).into_iter().map(|change| match change {
                TreeChange::Added((path, _)) => format!("+{path}"),
                TreeChange::Removed((path, _)) => format!("-{path}"),
                TreeChange::Changed(_, (path, _)) => format!("~{path}"),
                TreeChange::Renamed((from, _), (to, _)) => format!("{from}>{to}"),
            });
            assert_eq!(words.collect::<Vec<_>>().join(" "), wanted, "{old} / {new}");
        }
    }
}
