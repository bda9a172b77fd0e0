//! For tests: a folder as a map of paths, with its past, that applies transactions as the log does.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{Source, Step};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body, FileId};
use pickbox_types::restoring::{FileData, StateHash};

use crate::ledger::{Ledger, Maker, Posting};
use crate::picture::{Item, ItemKey, Picture};
use crate::undone_tree::{UndoneTree, undone_tree};

pub(crate) type Files = BTreeMap<RelPath, (FileId, FileData)>;

pub(crate) fn rel(path: &str) -> RelPath {
    RelPath::new(path).unwrap()
}

pub(crate) fn file(text: &str) -> FileData {
    let (size, content) = (text.len().try_into().unwrap(), ContentId::of(text.as_bytes()));
    FileData::new(Body::File { size, content }, Attributes { mode: 0o644, ..Attributes::default() })
}

pub(crate) fn directory() -> FileData {
    FileData::new(Body::Directory, Attributes { mode: 0o755, ..Attributes::default() })
}

pub(crate) fn put(path: RelPath, data: FileData) -> Step {
    Step::Put { path, content: Source::Past(Box::new(data)) }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FolderModel {
    pub(crate) files: Files,
    /// The changes since [`FolderModel::begin`], each with its paths.
    past: Vec<(Posting, Vec<RelPath>)>,
    minted: u64,
}

impl FolderModel {
    /// Starts the range of an undo, and returns the files at that moment.
    pub(crate) fn begin(&mut self) -> Files {
        self.past.clear();
        self.files.clone()
    }

    /// Applies all steps, or none.
    pub(crate) fn commit(&mut self, steps: &[Step], maker: &Maker) -> bool {
        let before = self.files.clone();
        if steps.iter().try_for_each(|step| self.step(step)).is_none() {
            self.files = before;
            return false;
        }
        let is_of_job = steps.iter().any(|step| matches!(step, Step::Expect(..)));
        let (old, new) = (items(&before), items(&self.files));
        for id in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let [before, after] = [&old, &new].map(|all| all.get(id).map(|(_, item)| item.clone()));
            if before != after {
                let paths = [&old, &new].into_iter().filter_map(|all| Some(all.get(id)?.0.clone()));
                let posting = Posting {
                    id: *id,
                    before,
                    after,
                    maker: maker.clone(),
                    is_within: false,
                    is_of_job,
                };
                self.past.push((posting, paths.collect()));
            }
        }
        true
    }

    fn step(&mut self, step: &Step) -> Option<()> {
        let path = step.target();
        let above = path.split()?.0;
        let has_parent = above.is_root()
            || self.files.get(&above).is_some_and(|(_, data)| data.body == Body::Directory);
        let is_empty = self.files.keys().all(|other| other == path || !other.is_within(path));
        match step {
            Step::Expect(_, wanted) => {
                let state = self.files.get(path).map(|(id, data)| StateHash::of(*id, data));
                (state == *wanted).then_some(())?;
            }
            Step::Put { content: Source::Past(data), .. } if has_parent && is_empty => {
                self.minted += 1;
                let new = FileId { index: Index::new(self.minted), ..FileId::ROOT };
                let id = self.files.get(path).map_or(new, |(id, _)| *id);
                self.files.insert(path.clone(), (id, (**data).clone()));
            }
            Step::Attributes(_, attributes) => {
                self.files.get_mut(path)?.1.attributes = attributes.clone();
            }
            Step::Remove(_) if is_empty => drop(self.files.remove(path)?),
            Step::Rename(from, to)
                if has_parent
                    && is_empty
                    && !to.is_within(from)
                    && self.files.contains_key(from) =>
            {
                self.files.remove(to);
                let moved = |(old, it): (RelPath, _)| (old.rebased(from, to).unwrap_or(old), it);
                self.files = std::mem::take(&mut self.files).into_iter().map(moved).collect();
            }
            _ => return None,
        }
        Some(())
    }

    /// The result of an undo that reads no more of the present tree than the command does.
    pub(crate) fn undone(&self, top: &RelPath) -> UndoneTree {
        let (mut ledger, now) = (Ledger::default(), items(&self.files));
        let mut parents = Vec::new();
        for (posting, paths) in &self.past {
            let is_within = paths.iter().any(|path| path.is_within(top));
            parents.extend(posting.before.iter().chain(&posting.after).map(|item| item.parent));
            ledger.post(Posting { is_within, ..posting.clone() });
        }
        while let Some(parent) = parents.pop() {
            if !ledger.knows(parent) {
                let item = now[&parent.id()].1.clone();
                parents.push(item.parent);
                ledger.add_unchanged(parent.id(), item);
            }
        }
        let mut listed = BTreeSet::new();
        loop {
            let tree = undone_tree(&ledger, top);
            if tree.merged.is_subset(&listed) {
                return tree;
            }
            listed.extend(tree.merged);
            for (id, (_, item)) in now.iter().filter(|(_, (_, item))| listed.contains(&item.parent))
            {
                ledger.add_unchanged(*id, item.clone());
            }
        }
    }
}

fn items(files: &Files) -> BTreeMap<FileId, (RelPath, Item)> {
    let item = |(path, (id, data)): (&RelPath, &(FileId, FileData))| {
        let (above, name) = path.split().unwrap();
        let parent = files.get(&above).map_or(ItemKey::ROOT, |(id, _)| ItemKey::Directory(*id));
        (*id, (path.clone(), Item { parent, name, data: data.clone(), version: 0 }))
    };
    files.iter().map(item).collect()
}

/// A path with everything above and below it.
pub(crate) fn picture(files: &Files, top: &RelPath) -> Picture {
    let mut picture = Picture::default();
    for (id, (path, item)) in items(files) {
        if path.is_within(top) || top.is_within(&path) {
            picture.insert(ItemKey::of(id, &item), item);
        }
    }
    picture
}

/// What a user sees at and below a path.
pub(crate) fn visible(files: &Files, top: &RelPath) -> BTreeMap<RelPath, FileData> {
    let within = files.iter().filter(|(path, _)| path.is_within(top));
    within.map(|(path, (_, data))| (path.clone(), data.clone())).collect()
}
