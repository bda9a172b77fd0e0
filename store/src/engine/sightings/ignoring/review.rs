//! Compares the files below a directory again after its rules changed.
//!
//! While a path is ignored, its changes are neither sent nor placed, and no later event repeats them. So when a rule
//! goes, the log's records, the rows and the disk are each gone through. When a rule comes, pending work for the files
//! that it covers has to end. The rules exist by the paths of the log (`agreed`), for records, and by those of this
//! disk (`here`), for rows. The two differ while a rename is under way. `pinned` adds the *pins*, names that stay
//! ignored on this host without a rule.

use std::collections::BTreeSet;

use pickbox_types::record::{Body, FileId};

use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::ignore_state::{IgnoreState, is_directory};
use crate::engine::sightings::ignoring::{FormerRules, RuleChange};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Compares what the new rules of a directory affect.
    pub(super) fn review(
        &mut self,
        dir: FileId,
        change: RuleChange,
        before: &FormerRules,
    ) -> Result<(), Fatal> {
        // Records that are ignored now have to leave the log's tree. During a replay this adds nothing, since the start
        // searches the whole tree afterwards.
        self.search_for_ignored(dir);
        // The log is being replayed at a start. Everything is compared after that anyway.
        if !self.is_live() {
            return Ok(());
        }
        self.review_open()?;
        // New files below an ignore file that could not be decoded were kept back. It may be repaired now.
        self.review_withheld()?;
        // Lines were only appended, and none with `!`. No file is released, so the costly comparison of everything
        // below is not needed.
        if change == RuleChange::Adds {
            return Ok(());
        }
        // After a move, the former rules are for other paths, and cannot tell what was ignored. `None` means that any
        // file may have been.
        let before = (change == RuleChange::TakesBack).then_some(before);
        self.review_records(dir, before)?;
        // `row_of` gives the same for the top of the folder, so that test only saves a call.
        let local = if dir == FileId::ROOT { Some(LocalId::ROOT) } else { self.row_of(dir)? };
        // The directory is not on this disk, so there is nothing more to compare.
        let Some(local) = local else { return Ok(()) };
        self.review_rows(local, before)?;

        // Changes of ignored files were not reported.
        self.ask_rescan(local)
    }

    /// Compares the rows below a directory that has followed the log to another path. When the log moved it, they still
    /// had their former paths here, and a rule for those kept them dormant.
    pub(in crate::engine) fn review_moved(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<(), Fatal> {
        // Without rules nothing was dormant, and a file has no rows below it.
        if self.sightings.ignoring.is_empty() || !is_directory(row) {
            return Ok(());
        }
        self.review_rows(id, None)?;
        self.ask_rescan(id)
    }

    /// Ends the pending work and the reported problems of paths that are ignored now, and retries what the former rules
    /// held up.
    fn review_open(&mut self) -> Result<(), Fatal> {
        // These files were deleted while they were ignored. No walk would find that.
        for id in std::mem::take(&mut self.sightings.ignoring.dormant_gone) {
            self.settle(id)?;
        }
        let ids: BTreeSet<LocalId> = self.pending.ids().collect();
        for id in ids {
            let Some(row) = self.row(id)? else { continue };
            // Every other state means that the row is ignored now. Its change would be sent against the new rule, so
            // settling withdraws it, drops the row, or turns a move to an ignored path into a deletion.
            if self.ignore_state(id, &row)? != IgnoreState::Replicated {
                self.settle(id)?;
            }
        }
        // The watcher does not look at ignored paths again, so nothing else would end these reports. It passes over
        // pinned names too.
        let here = self.sightings.ignoring.pinned.here.clone();
        self.sightings.left_out.retain(|path, is_dir| here.by(path, is_dir).is_none());
        self.sightings.open_for_writing.retain(|path| here.by(path, false).is_none());
        // Deleted directories that stay for their ignored files may have none left.
        for id in self.sightings.ignoring.kept.clone() {
            self.try_kept(id)?;
        }
        Ok(())
    }

    /// Queues files of the log to be placed that were ignored and are not any more.
    fn review_records(&mut self, dir: FileId, before: Option<&FormerRules>) -> Result<(), Fatal> {
        let Some(path) = self.index.path_of(dir)? else { return Ok(()) };
        let now = self.sightings.ignoring.agreed.clone();
        let mut stack = vec![(dir, path)];
        while let Some((dir, path)) = stack.pop() {
            let mut after = None;
            loop {
                let page = self.index.children(dir, after.as_ref(), 1024)?;
                let Some((last, _)) = page.last() else { break };
                after = Some(last.clone());
                for (name, id) in page {
                    let Some(record) = self.index.record(id)? else { continue };
                    let at = path.join(&name);
                    let is_dir = record.body == Body::Directory;
                    // It is still ignored, and so is all below it. Pins are not asked: placing checks them, and the end
                    // of a pin has its own review.
                    if now.by(&at, is_dir).is_some() {
                        continue;
                    }
                    let is_to_be_placed = match before {
                        // Also if it has a row: one of another kind, or at another path, may not have been ignored with
                        // the record, and `review_rows` would pass over it.
                        Some(before) => before.agreed.by(&at, is_dir).is_some(),
                        // After a move, `review_rows` compares all rows.
                        None => self.row_of(id)?.is_none(),
                    };
                    if is_to_be_placed {
                        self.inbound.unplaced.insert(id);
                    }
                    if is_dir {
                        stack.push((id, at));
                    }
                }
            }
        }
        Ok(())
    }

    /// Compares rows with the log that were ignored and are not any more. The walk finds what changed on the disk
    /// meanwhile.
    fn review_rows(&mut self, dir: LocalId, before: Option<&FormerRules>) -> Result<(), Fatal> {
        let mut stack = vec![dir];
        while let Some(dir) = stack.pop() {
            let mut after = None;
            while let Some(page) = self.next_children(dir, &mut after)? {
                for (_, id) in page {
                    let Some(row) = self.row(id)? else { continue };
                    if is_directory(&row) {
                        stack.push(id);
                    }
                    let may_have_been_ignored = match (before, self.path_of_row(id)?) {
                        (Some(before), Some(path)) => {
                            before.here.by(&path, is_directory(&row)).is_some()
                        }
                        // There are no former rules or no path to test. A row that was passed over wrongly would keep
                        // its difference from the log, while a needless comparison only costs time.
                        _ => true,
                    };
                    if may_have_been_ignored {
                        self.settle(id)?;
                    }
                }
            }
        }
        Ok(())
    }
}
