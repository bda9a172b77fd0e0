//! Finds deletions that git made itself and whose files it still has, so that they do not count as a mass deletion.
//!
//! git deletes objects by the thousand when a pack has them, refs when `packed-refs` has them, and files of the work
//! tree when another commit is checked out. It removes such a file together with its path in the index, and all files
//! of the index are among its objects. So a file whose path left the index was deleted by git, which still has it. A
//! file whose path is still in the index, or never was, was deleted by somebody else. All this holds only while the
//! repository itself exists. An edit that was never staged is not among the objects. This check does not notice if
//! `git rm -f` discards one.
//!
//! In this file, "index" means git's index, and `top` is the top directory of a work tree.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::git_index::checked_out;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use pickbox_types::reftable;
use pickbox_types::stat::Stat;

use crate::engine::deletions::exemptions::{
    PACKS_MAX, has_of_git, is_loose_object, is_part_of_pack, repository_of_refs,
};
use crate::engine::deletions::git_paths;
use crate::engine::deletions::repositories::hash;
use crate::engine::fatal::Fatal;
use crate::engine::git::reading::named;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Reads the index of a work tree if a reported path is that index, a part of a split index, or a `.git` that leads
    /// to it. Each version must be read when it appears, since only two versions show which paths git removed.
    pub(in crate::engine) fn saw_index(&mut self, path: &RelPath) {
        let name = path.as_bytes().rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        let is_index = name == b"index" || name.starts_with(b"sharedindex.");
        let Some((directory, _)) = (is_index || name == b".git").then(|| path.split()).flatten()
        else {
            return;
        };
        if !is_index {
            return self.follow_link(&directory);
        }
        let Some((above, name)) = directory.split() else { return };
        if name.as_bytes() == b".git" {
            return self.read_index(&above);
        }
        // The index of a submodule or linked work tree is in a directory of another name. Names can repeat, so the link
        // is followed to make sure.
        for top in self.deletions.repositories.linked_to(&name) {
            if self.git_directory(&top) == directory {
                self.read_index(&top);
            }
        }
    }

    /// Reads the index of a repository or linked work tree that a walk has found, unless it is known already. Without
    /// this first version, the first checkout after a start would be held.
    pub(in crate::engine) fn passed_by(&mut self, directory: &RelPath, looks: &[(Name, Stat)]) {
        if let Some((top, _)) = directory.split().filter(|(_, name)| name.as_bytes() == b".git")
            // The changes of a known index come through `saw_index`, so each walk need not parse it again.
            && !self.deletions.repositories.is_known(&top)
        {
            self.read_index(&top);
        }
        // A `.git` among the entries may be a file that leads to an index elsewhere. Here too, `is_known` only saves
        // reading it again.
        if looks.iter().any(|(name, _)| name.as_bytes() == b".git")
            && !self.deletions.repositories.is_known(directory)
        {
            self.follow_link(directory);
        }
    }

    /// Reads the index of a work tree whose `.git` is a file: a submodule, or one of `git worktree`.
    fn follow_link(&mut self, top: &RelPath) {
        let link = self.read_of_git(top, &named(".git"));
        let name = link.and_then(|link| git_paths::last_name(git_paths::of_link(&link)?));
        let is_linked = name.is_some();
        self.deletions.repositories.set_link(top, name);
        if is_linked {
            self.read_index(top);
        }
    }

    /// The directory with the index of a work tree.
    fn git_directory(&self, top: &RelPath) -> RelPath {
        let dot_git = named(".git");
        let is_linked = self.deletions.repositories.is_linked(top);
        let link = is_linked.then(|| self.read_of_git(top, &dot_git)).flatten();
        link.and_then(|link| self.find_of_git(top, git_paths::of_link(&link)?))
            .unwrap_or_else(|| top.join(&dot_git))
    }

    /// The directory of the folder that a path in one of git's files leads to. The folder may be elsewhere on the host
    /// that wrote an absolute path, so each ending of that is tried. The first one that has a `HEAD` is a git
    /// directory.
    fn find_of_git(&self, from: &RelPath, written: &[u8]) -> Option<RelPath> {
        git_paths::candidates(from, written)
            .into_iter()
            .find(|path| has_of_git(&self.disk.folder, path, "HEAD"))
    }

    fn read_index(&mut self, top: &RelPath) {
        let directory = self.git_directory(top);
        let sibling = |name: &Name| self.read_of_git(&directory, name);
        // An index that is missing, unreadable or too long changes nothing: no further path counts as removed, and the
        // next version is compared with the last one that was read.
        let Some(bytes) = sibling(&named("index")) else { return };
        // An index that cannot be parsed proves nothing, so deletions in its work tree count as any others.
        let Some(paths) = checked_out(&bytes, sibling, hash) else {
            self.deletions.repositories.remove(top);
            return;
        };
        self.deletions.repositories.update(top, paths.into_iter().collect(), self.clock.now_ms);
    }

    /// Reads the indexes of these work trees, because the watcher may not have reported their last changes yet.
    pub(in crate::engine) fn read_indexes_again(&mut self, tops: &BTreeSet<RelPath>) {
        for top in tops {
            self.read_index(top);
        }
    }

    /// Whether a git command is changing one of these work trees. A large series of deletions then waits, since git
    /// writes its index only after it has deleted the files.
    pub(in crate::engine) fn is_git_at_work(&self, tops: &BTreeSet<RelPath>) -> bool {
        tops.iter().any(|top| has_of_git(&self.disk.folder, &self.git_directory(top), "index.lock"))
    }

    /// The work trees that contain deletions which await the mass-deletion check.
    pub(in crate::engine) fn work_trees_of_fresh(&self) -> Result<BTreeSet<RelPath>, Fatal> {
        let mut tops = BTreeSet::new();
        if self.deletions.repositories.is_empty() {
            return Ok(tops);
        }
        for id in self.pending.weighing().collect::<Vec<_>>() {
            let Some(path) = self.path_of_row(id)? else { continue };
            tops.extend(self.deletions.repositories.work_tree(&path).cloned());
        }
        Ok(tops)
    }

    /// The deleted rows among these whose content a repository still has.
    pub(in crate::engine) fn kept_by_git(
        &self,
        rows: &BTreeSet<LocalId>,
    ) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut kept = BTreeSet::new();
        // Both are caches: whether each repository is intact, and the refs in its `packed-refs`.
        let mut sound = BTreeMap::new();
        let mut refs = BTreeMap::new();
        for id in rows {
            let Some(row) = self.row(*id)? else { continue };
            // These are git's own files, which no index lists. Without each test, `git gc`, a push of many refs to a
            // reftable, or `git pack-refs` would be held as a mass deletion.
            if self.is_packed_away(&row)?
                || self.is_merged_table(&row)?
                || self.is_packed_ref(&row, &mut refs)?
            {
                kept.insert(*id);
                continue;
            }
            if self.deletions.repositories.is_empty() {
                continue;
            }
            let Some(path) = self.path_of_row(*id)? else { continue };
            // Only a path that has lately left the index was removed by git. After `git rm --cached` the file stays,
            // and a much later deletion of it is a user's.
            let top = self.deletions.repositories.given_up_in(&path, self.clock.now_ms);
            let Some(top) = top.cloned() else { continue };
            let is_sound = match sound.get(&top) {
                Some(is_sound) => *is_sound,
                None => self.is_sound(&top)?,
            };
            sound.insert(top, is_sound);
            if is_sound {
                kept.insert(*id);
            }
        }
        Ok(kept)
    }

    /// Whether the repository of a work tree has the files that every repository has (gitrepository-layout(5)). If it
    /// is being deleted with its work tree, git no longer has the files.
    fn is_sound(&self, top: &RelPath) -> Result<bool, Fatal> {
        let own = self.git_directory(top);
        // The work trees of one repository share its objects and refs.
        let common = self.read_of_git(&own, &named("commondir"));
        let common = common.and_then(|path| self.find_of_git(&own, &path));
        let common = common.as_ref().unwrap_or(&own);
        for (directory, name) in
            [(&own, "index"), (&own, "HEAD"), (common, "objects"), (common, "refs")]
        {
            let path = directory.join(&named(name));
            // A deleted file keeps its row, without `seen`, until its deletion is committed. So the row alone does not
            // show that the repository is still there.
            let Some(id) = self.resolve_local(&path)? else { return Ok(false) };
            if self.row(id)?.is_none_or(|row| row.seen.is_none()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a row was an object or a pack of a repository that has a pack. `git gc` moves them into a new pack and
    /// deletes them. If the whole repository is deleted, its packs are deleted too. It is not checked that a pack has
    /// this very object. If the first `PACKS_MAX` names show no pack, the deletion counts like any other.
    fn is_packed_away(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(fan_out) = self.row(row.parent)? else { return Ok(false) };
        // Only these two kinds of files go into a pack. Any other name may be a user's file, which no pack has.
        if !is_loose_object(&fan_out.name, &row.name) && !is_part_of_pack(&fan_out.name, &row.name)
        {
            return Ok(false);
        }
        let packs = named("pack");
        let Some((packs, _)) = self.row_at(fan_out.parent, &packs)? else { return Ok(false) };
        let names = self.tables()?.children(packs, None, PACKS_MAX)?;
        for (name, id) in names {
            // Only a `.pack` has objects; the files beside it are indexes of it. It must still be on the disk (`seen`),
            // or the rows of deleted packs would excuse `rm -rf .git`.
            if name.as_bytes().ends_with(b".pack")
                && self.row(id)?.is_some_and(|pack| pack.seen.is_some())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a row was a table of refs, or the lock of one, in a repository that still has its list of tables. git
    /// writes a table for each ref of a push, and deletes it when it merges tables.
    fn is_merged_table(&self, row: &Placed) -> Result<bool, Fatal> {
        // The name of each table begins with its first update number in hexadecimal. Without a list on the disk, the
        // repository itself is being deleted, and the refs in the tables are lost.
        Ok(row.name.as_bytes().starts_with(b"0x")
            && self
                .row_at(row.parent, &named(reftable::LIST))?
                .is_some_and(|(_, list)| list.seen.is_some()))
    }

    /// Whether a row was a ref that `packed-refs` has now, with its name and value. `read` caches the packed refs of
    /// each repository.
    ///
    /// A ref with a newer value than the packed one would lose its commits. One whose value is packed only under
    /// another name would be lost itself.
    fn is_packed_ref(
        &self,
        row: &Placed,
        read: &mut BTreeMap<RelPath, BTreeMap<RelPath, ContentId>>,
    ) -> Result<bool, Fatal> {
        // A ref is an object id of 40 or 64 digits and a newline. The deleted file cannot be read, so its hash is
        // compared.
        let Some(Body::File { size: 41 | 65, content }) =
            row.base.as_ref().map(|base| &base.view.body)
        else {
            return Ok(false);
        };
        let Some(path) = self.path_of_row(row.parent)? else { return Ok(false) };
        let Some(repository) = repository_of_refs(&path) else { return Ok(false) };
        if !read.contains_key(&repository) {
            let bytes = self.read_of_git(&repository, &named("packed-refs")).unwrap_or_default();
            read.insert(repository.clone(), packed_refs(&bytes));
        }
        let name = path.join(&row.name).rebased(&repository, &RelPath::root());
        Ok(name.and_then(|name| read.get(&repository)?.get(&name)) == Some(content))
    }
}

/// The contents that the files of packed refs would have, by their paths in the repository. The lines are an object id
/// and a name.
fn packed_refs(packed: &[u8]) -> BTreeMap<RelPath, ContentId> {
    let parse = |line: &[u8]| {
        let mut words = line.split(|byte| *byte == b' ');
        let id = words.next()?;
        let name = RelPath::new(words.next()?).ok()?;
        let is_id = matches!(id.len(), 40 | 64) && id.iter().all(u8::is_ascii_hexdigit);
        is_id.then(|| (name, ContentId::of(&[id, b"\n"].concat())))
    };
    packed.split(|byte| *byte == b'\n').filter_map(parse).collect()
}
