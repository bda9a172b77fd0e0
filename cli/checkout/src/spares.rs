//! Keeps the file that a pass has replaced as a *spare*. The next version at its path is written into it, so a database or
//! a growing file costs only the pages that differ.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_fs::{Dir, File, Folder, free_bytes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Attributes;
use pickbox_types::stat::Stat;

use crate::fetch::WantedFile;
use crate::ledger::TreePosition;

/// Their directory, beside the staging directory.
pub(crate) const SPARES: &str = "spares";
const COUNT_MAX: usize = 16;
/// A file that stays as it is for so long is not busy.
const KEPT_FOR: Duration = Duration::from_mins(2);
/// A spare is kept only if so many times its size is free.
const FREE_FACTOR: u64 = 2;

#[derive(Debug)]
struct Spare {
    name: Name,
    /// Those of the version that replaced it.
    attributes: Attributes,
    /// A tree that had it.
    tree: TreePosition,
    /// The time of day when it was replaced.
    since: Duration,
}

/// The spares of a kept directory, by their former paths.
#[derive(Debug, Default)]
pub struct Spares {
    /// The size of the smallest; `None` if none are kept.
    bytes_min: Option<u64>,
    /// The last complete tree.
    tree: Option<TreePosition>,
    dir: Option<Dir>,
    by_path: BTreeMap<RelPath, Spare>,
    names_used: u64,
}

impl Spares {
    pub(crate) fn from_size(bytes_min: u64) -> Self {
        Self { bytes_min: Some(bytes_min), ..Self::default() }
    }

    /// The directory has this tree now.
    pub(crate) fn complete(&mut self, tree: Option<TreePosition>) {
        self.tree = tree;
    }

    /// Takes the file that was replaced at `path`, if it is worth that. `own` opens the directory of the spares.
    pub(crate) fn keep(
        &mut self,
        (path, stat): (&RelPath, &Stat),
        (from, name): (&Dir, &Name),
        attributes: &Attributes,
        own: impl FnOnce() -> Option<Dir>,
    ) -> Option<()> {
        let (tree, bytes_min) = self.tree.zip(self.bytes_min)?;
        let is_worthwhile = stat.size >= bytes_min
            && stat.nlink == 1
            && self.by_path.len() < COUNT_MAX
            && free_bytes(from).ok()? / FREE_FACTOR >= stat.size;
        is_worthwhile.then_some(())?;
        self.retain(|other, _| other != path);
        self.names_used += 1;
        let (dir, kept) = (self.dir.insert(own()?), Name::made(self.names_used.to_string()));
        from.rename_no_replace(name, dir, &kept).ok()?;
        self.by_path.insert(
            path.clone(),
            Spare { name: kept, attributes: attributes.clone(), tree, since: dir.wall() },
        );
        Some(())
    }

    /// Moves the spare of a path to `name` in staging and opens it, unless a program can still see it, or the
    /// permissions have changed since.
    pub(crate) fn take(
        &mut self,
        folder: &Folder,
        WantedFile { path, size, .. }: WantedFile<'_>,
        attributes: &Attributes,
        (staging, name): (&Dir, &Name),
    ) -> Option<File> {
        let (dir, spare) = self.dir.as_ref().zip(self.by_path.remove(path))?;
        let take = || {
            let (parent, current) = path.split()?;
            let parent = folder.dir(&parent).ok()?;
            let rights = |dir: &Dir, name| {
                let (found, stat) = dir.user_attributes(name, &dir.stat(name).ok()?).ok()?;
                Some((stat.ids(), stat.mode, found.lists))
            };
            if !attributes.has_rights_of(&spare.attributes)
                || rights(dir, &spare.name)? != rights(&parent, &current)?
            {
                return None;
            }
            // A power cut must not bring the file back to its path once its bytes are changed.
            parent.sync().ok()?;
            let file = dir.open_to_update(&spare.name, size)?;
            dir.rename_no_replace(&spare.name, staging, name).ok().map(|()| file)
        };
        take().or_else(|| dir.unlink(&spare.name).ok().and(None))
    }

    /// Deletes those that are old, and those for which `may_stay` is false. It gets the path, and a tree that had the
    /// file there.
    pub fn retain(&mut self, mut may_stay: impl FnMut(&RelPath, TreePosition) -> bool) {
        let Some(dir) = &self.dir else { return };
        self.by_path.retain(|path, spare| {
            let stays = dir.wall().abs_diff(spare.since) < KEPT_FOR && may_stay(path, spare.tree);
            if !stays {
                // The next start removes it otherwise.
                let _ = dir.unlink(&spare.name);
            }
            stays
        });
    }

    /// Deletes all. Returns whether there were any.
    pub(crate) fn clear(&mut self) -> bool {
        let had_any = !self.by_path.is_empty();
        self.retain(|_, _| false);
        had_any
    }
}
