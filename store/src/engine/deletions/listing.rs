//! Lists the holds of this node and their files, for `status` and `pickbox held`.
//!
//! A *hold* is changes that await a person's approval. It can have very many rows, so its line comes from a summary
//! that follows the rows, and its files are sent in pages.

use pickbox_types::name::RelPath;
use pickbox_types::node_status::HeldOverwrites;
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::{Answer, HeldFiles, HoldChoice};

use crate::engine::deletions::held_deletions::HoldKind;
use crate::engine::deletions::holds::is_overwritten;
use crate::engine::deletions::summaries::HeldRow;
use crate::engine::fatal::Fatal;
use crate::engine::ports::HoldLine;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// The most bytes of paths in one answer, which may have to fit into a message to another node.
const PAGE_BYTES_MAX: usize = 32 * 1024;
/// Holds are numbered from 1, so this stands for the list of ignored files.
const NO_HOLD: u32 = 0;

impl Engine {
    /// All holds that await a decision, the oldest first.
    pub(in crate::engine) fn holds(&mut self) -> Result<Vec<HoldLine>, Fatal> {
        self.summarise_holds(usize::MAX)?;
        let mut lines = Vec::new();
        // A decided hold keeps rows until they have had their turn, but needs no person any more.
        for number in
            self.pending.holds().filter(|number| !self.deletions.decisions.covers(*number))
        {
            // Both tests are only defensive: a hold with rows has facts, and its summary was just brought up to date.
            let Some(held) = self.deletions.held.holds.get(&number) else { continue };
            let Some(summary) = self.deletions.summaries.get(number) else { continue };
            let mut paths = Vec::new();
            for id in summary.sample() {
                paths.extend(self.path_of_row(id)?);
            }
            let id = self.hold_name(number);
            // Some overwrites were replicated before the hold began. `undo_since` is the entry from which to undo them.
            // It is the moment since which this node has displaced the most files (`worst`). The node has one such
            // count for all holds.
            let overwrites = (summary.overwritten > 0).then(|| HeldOverwrites {
                id: id.clone(),
                files: summary.overwritten,
                undo_since: self.deletions.overwrites.count.brake.worst().map(|(at, _)| at.get()),
            });
            lines.push(HoldLine {
                id,
                node: self.name.clone(),
                since_ms: held.since_ms,
                files: summary.files,
                directories: summary.directories,
                paths,
                overwrites,
                // It is held because no history has room for the old versions.
                lacks_room: held.lacks_room(),
                // It is held because an ignore file or a rename would make many files ignored.
                is_of_rules: held.kind == HoldKind::Rules,
            });
        }
        Ok(lines)
    }

    /// Takes up to `most` of the rows that have entered or left a hold into the summaries.
    pub(super) fn summarise_holds(&mut self, most: usize) -> Result<(), Fatal> {
        for _ in 0..most {
            let Some(id) = self.pending.next_held_change() else { break };
            let row = self.held_row(id)?;
            self.deletions.summaries.set(id, row);
        }
        Ok(())
    }

    /// What the summaries need to know of a row; `None` if it is in no hold.
    fn held_row(&self, id: LocalId) -> Result<Option<HeldRow>, Fatal> {
        let Some(hold) = self.pending.hold_of(id) else { return Ok(None) };
        let Some(row) = self.row(id)? else { return Ok(None) };
        // The base tells the kind, since a deleted row has no `seen`.
        let is_directory = row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory);
        // Of the directories only a held rename (`Rules`) is named. Clients take a hold of one named directory and no
        // files for a rename, so with a name they would ask a person to approve a deletion as a rename.
        let facts = || self.deletions.held.holds.get(&hold);
        let is_named = !is_directory || facts().is_some_and(|facts| facts.kind == HoldKind::Rules);
        let path = if is_named { self.path_of_row(id)? } else { None };
        let path = path.map(|path| path.as_bytes().into());
        Ok(Some(HeldRow { hold, is_directory, is_overwritten: is_overwritten(&row), path }))
    }

    /// A page of the files of one hold, without the first `skip`. The first page fixes the list.
    pub(in crate::engine) fn held_files(&mut self, hold: &str, skip: u64) -> Result<Answer, Fatal> {
        // For one id, `chosen_holds` gives exactly one number, so the default is never used.
        let number = match self.chosen_holds(&HoldChoice::One(hold.to_owned())) {
            Ok(numbers) => numbers.first().copied().unwrap_or_default(),
            Err(why) => return Ok(Answer::NoHold(why)),
        };
        self.page_of(number, skip, |engine| engine.files_of_hold(number))
    }

    /// A page of the files that the tree has although they are ignored. At an old level such files stay in the log's
    /// tree. `finish-upgrade` lists them, because the new level takes them out of it; they stay on the disks.
    pub(in crate::engine) fn ignored_files(&mut self, skip: u64) -> Result<Answer, Fatal> {
        self.page_of(NO_HOLD, skip, |engine| {
            let rules = engine.agreed_ignore_rules()?;
            let mut paths = Vec::new();
            if !rules.is_empty() {
                engine.each_record_below(FileId::ROOT, |path, _, record| {
                    // Ignored directories leave the tree too, but `finish-upgrade` shows and counts these paths as
                    // files. `certainly_by` leaves out a path whose rules are not known yet, which may well stay.
                    let is_listed =
                        record.body != Body::Directory && rules.certainly_by(path, false).is_some();
                    if is_listed {
                        paths.push(path.clone());
                    }
                })?;
            }
            paths.sort_unstable();
            Ok(paths)
        })
    }

    /// A page of the paths that `list` gives, without the first `skip`. The list is made for the first page and kept
    /// until the last, so that changes in between neither shift the pages nor cost another listing. Only one list is
    /// kept. If two clients list different holds in turn, it is made anew, and their pages can shift.
    fn page_of(
        &mut self,
        number: u32,
        skip: u64,
        list: impl FnOnce(&mut Self) -> Result<Vec<RelPath>, Fatal>,
    ) -> Result<Answer, Fatal> {
        let all = match self.deletions.held.listed.take() {
            // The kept list may be that of another client's hold. And a first page (`skip` is 0) must show the present
            // files, not those of a listing that was broken off.
            Some((listed, all)) if listed == number && skip > 0 => all,
            _ => list(self)?,
        };
        let skip = usize::try_from(skip).unwrap_or(usize::MAX).min(all.len());
        let mut bytes = 0;
        let fits = |path: &&RelPath| {
            bytes += path.as_bytes().len() + size_of::<u32>();
            bytes <= PAGE_BYTES_MAX
        };
        let paths: Vec<_> = all.iter().skip(skip).take_while(fits).cloned().collect();
        let more = skip + paths.len() < all.len();
        self.deletions.held.listed = more.then_some((number, all));
        Ok(Answer::HeldFiles(HeldFiles { paths, more }))
    }

    /// The paths of the files and symlinks that a hold keeps in the cluster's tree as they are. Directories are left
    /// out, as they are from the count of files in the hold's line. The files in a deleted one have rows of their own.
    fn files_of_hold(&mut self, number: u32) -> Result<Vec<RelPath>, Fatal> {
        let mut paths = Vec::new();
        for id in self.pending.held_in(number).collect::<Vec<_>>() {
            // The row is an ignore file or a renamed directory. What is at stake is the files that it would ignore.
            if self.is_held_rules(id) {
                paths.extend(self.ignored_by_change(id)?);
            } else if self.is_no_directory(id)? {
                paths.extend(self.path_of_row(id)?);
            }
        }
        paths.sort_unstable();
        Ok(paths)
    }
}
