//! Takes ignored paths out of the cluster's tree.
//!
//! Each node looks for records that the log's rules ignore, and proposes [`Op::Untrack`] for them until they are gone. So
//! it does not matter how a record came to be ignored, or which node is down. The files stay on all disks, without rows.
//!
//! Versions up to 0.5.0 do not see the rules of a file that has to be converted, such as one in UTF-16. They have
//! replicated files against them, and would send each one again that leaves the tree. So these rules take out only what
//! is there when their file changes or a directory moves. Other records are *spared*: they stay, dormant.
//!
//! Such a rule is called *converted*. `certainly_by` counts only real lines, while `by` also matches everything below
//! an ignore file that is still being fetched.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use pickbox_types::ignored::Ignored;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Change, Op};
use pickbox_types::record::{Body, FileId, Record};

use crate::agreed::Touched;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::index::last_place::Trace;
use crate::placed::LocalId;

/// Entries of a directory that are read at a time.
const PAGE_ENTRIES: usize = 1_024;

/// The records that have to leave the tree.
#[derive(Debug, Default)]
pub(super) struct Untracking {
    /// Directories that have not been searched since their rules changed.
    unsearched: BTreeSet<FileId>,
    /// The records to untrack, by the number of names in their paths, so that a directory comes after its entries.
    found: BTreeSet<(Reverse<usize>, FileId)>,
    /// The unsearched directories that have just moved, or whose ignore file has just changed.
    changed: BTreeSet<FileId>,
    /// The spared records, for `status`. Some of these may have gone, or not be ignored any more.
    spared: BTreeSet<FileId>,
}

impl Engine {
    /// The rules of the log, without the pins of this host. A pin ignores a name on one host only, so it must take
    /// nothing out of the tree.
    pub(in crate::engine) fn agreed_ignore_rules(&mut self) -> Result<Arc<Ignored>, Fatal> {
        self.refresh_rules()?;
        Ok(self.sightings.ignoring.agreed.clone())
    }

    /// The rules of the log by paths of this disk, without the pins of this host.
    pub(in crate::engine) fn ignore_rules_here(&mut self) -> Result<Arc<Ignored>, Fatal> {
        self.refresh_rules()?;
        Ok(self.sightings.ignoring.here.clone())
    }

    /// Visits all records below a directory of the log.
    pub(in crate::engine) fn each_record_below(
        &self,
        top: FileId,
        mut visit: impl FnMut(&RelPath, FileId, &Record),
    ) -> Result<(), Fatal> {
        let mut stack: Vec<_> =
            self.index.path_of(top)?.map(|path| (top, path)).into_iter().collect();
        while let Some((directory, path)) = stack.pop() {
            let mut page = self.index.children(directory, None, PAGE_ENTRIES)?;
            while let Some((last, _)) = page.last() {
                for (name, id) in &page {
                    let Some(record) = self.index.uncached_record(*id)? else { continue };
                    let path = path.join(name);
                    visit(&path, *id, &record);
                    if record.body == Body::Directory {
                        stack.push((*id, path));
                    }
                }
                page = self.index.children(directory, Some(last), PAGE_ENTRIES)?;
            }
        }
        Ok(())
    }

    /// Queues a directory of the log to be searched for ignored records. Without any ignore file there are none, and
    /// reading all records below it is saved.
    pub(in crate::engine) fn search_for_ignored(&mut self, directory: FileId) {
        if !self.sightings.ignoring.files.is_empty() {
            self.sightings.ignoring.untracking.unsearched.insert(directory);
        }
    }

    /// Notes that the entry which is being applied has moved a directory, or changed its ignore file.
    pub(super) fn note_rule_event(&mut self, directory: FileId) {
        // Entries that a start applies again (not `is_live`) do not count, or a restart would untrack the spared
        // records. The other test is that of `search_for_ignored`. Only a search removes the note, so without
        // one it would stay, and a later search would take it for a new event.
        if self.is_live() && !self.sightings.ignoring.files.is_empty() {
            self.sightings.ignoring.untracking.changed.insert(directory);
        }
    }

    /// The line of STATUS about spared records.
    pub(super) fn spared_line(&mut self) -> Result<Option<String>, Fatal> {
        let rules = self.agreed_ignore_rules()?;
        while let Some(id) = self.sightings.ignoring.untracking.spared.first().copied() {
            if let Some((path, record)) = self.index.path_of(id)?.zip(self.index.record(id)?)
                && let Some(rule) = rules.certainly_by(&path, record.body == Body::Directory)
            {
                return Ok(Some(format!(
                    "{path}: is in the cluster although {rule} ignores it, because versions up to 0.5.0 misread \
                     that file. Its changes are not replicated. To take all such files out of the cluster, save \
                     the ignore file as UTF-8 with LF line ends"
                )));
            }
            self.sightings.ignoring.untracking.spared.remove(&id);
        }
        Ok(None)
    }

    /// Queues a record that a change has touched, if the rules ignore it.
    fn queue_touched(&mut self, id: FileId, record: &Record) -> Result<(), Fatal> {
        let Some(key) = self.untracking_key(id)? else { return Ok(()) };
        let rules = self.agreed_ignore_rules()?;
        let path = self.index.path_of(id)?.unwrap_or_default();
        let rule = rules.certainly_by(&path, record.body == Body::Directory);
        let untracking = &mut self.sightings.ignoring.untracking;
        let may_be_spared = rule.is_some_and(|rule| rules.is_converted(&rule));
        // A record under an ordinary rule always goes. Under a converted one, an old node would send it again.
        // A directory whose own move (`changed`) has brought it under a converted rule goes with its entries. The
        // search finds only what is below it, and would leave it in the tree, empty.
        if !may_be_spared || untracking.changed.contains(&id) {
            untracking.found.insert(key);
        } else if !untracking.found.contains(&key) {
            // A record that is in `found` leaves anyway. Sparing it would take the directories above it out of the
            // queue, and they would stay in the tree.
            untracking.spared.insert(id);
            // A directory cannot leave the tree without its entries.
            let mut above = record.parent;
            for depth in (1..key.0.0).rev() {
                untracking.found.remove(&(Reverse(depth), above));
                above = self.index.record(above)?.map_or(FileId::ROOT, |record| record.parent);
            }
        }
        Ok(())
    }

    /// The place of a record in the queue, if the rules ignore it.
    fn untracking_key(&mut self, id: FileId) -> Result<Option<(Reverse<usize>, FileId)>, Fatal> {
        let Some(record) = self.index.record(id)? else { return Ok(None) };
        let rules = self.agreed_ignore_rules()?;
        let is_directory = record.body == Body::Directory;
        // Rules whose bytes are not here yet cover everything, and must take nothing out.
        let path =
            self.index.path_of(id)?.filter(|path| rules.certainly_by(path, is_directory).is_some());
        // In or above a directory of another writer, only that writer can take records out of the tree. The log would
        // refuse this node's operation, and it would be proposed again for ever. If this node becomes the writer, it
        // searches the whole tree again.
        let path = path.filter(|path| {
            self.writers.fence_at(path, pickbox_types::writers::Reach::Tree).is_none()
        });
        Ok(path.map(|path| (Reverse(path.names().count()), id)))
    }

    /// Whether ignored records may be left in the tree.
    pub(in crate::engine) fn has_files_to_untrack(&self) -> bool {
        let Untracking { unsearched, found, .. } = &self.sightings.ignoring.untracking;
        !unsearched.is_empty() || !found.is_empty()
    }

    /// Searches the directories whose rules changed, and drops the records that need not go any more.
    pub(in crate::engine) fn find_files_to_untrack(&mut self) -> Result<(), Fatal> {
        while let Some(top) = self.sightings.ignoring.untracking.unsearched.pop_first() {
            let rules = self.agreed_ignore_rules()?;
            let mut found = Vec::new();
            let mut spared = Vec::new();
            let has_changed = self.sightings.ignoring.untracking.changed.remove(&top);
            let top_path = self.index.path_of(top)?;
            let changed = if has_changed { top_path } else { None };
            self.each_record_below(top, |path, id, record| {
                let Some(rule) = rules.certainly_by(path, record.body == Body::Directory) else {
                    return;
                };
                // A converted rule counts only if this event concerns it: its file is in the changed directory or
                // above. One further down has neither changed nor got other paths to match.
                let is_from_above = |changed: &RelPath| {
                    rule.file.split().is_some_and(|(directory, _)| changed.is_within(&directory))
                };
                // If a converted rule always counted, an old node would send the file and this one would take it out,
                // in turns for ever.
                if !rules.is_converted(&rule) || changed.as_ref().is_some_and(is_from_above) {
                    found.push((Reverse(path.names().count()), id));
                } else {
                    // No directory above it is in `found`. Below an ignored directory, each record has that directory's
                    // rule, and so the same verdict.
                    spared.push(id);
                }
            })?;
            self.sightings.ignoring.untracking.found.extend(found);
            self.sightings.ignoring.untracking.spared.extend(spared);
        }
        // Only the head of the queue is checked. That is enough for `has_files_to_untrack` to be right. A key with an
        // outdated depth goes too, since it could put a directory before its entries. The move that changed the depth
        // has the record judged anew, by `queue_touched` or by the search of the moved directory.
        while let Some(first) = self.sightings.ignoring.untracking.found.first().copied()
            && self.untracking_key(first.1)? != Some(first)
        {
            self.sightings.ignoring.untracking.found.remove(&first);
        }
        Ok(())
    }

    /// Up to `most` records to untrack, each directory after its entries. They stay queued until they are gone.
    pub(in crate::engine) fn files_to_untrack(
        &mut self,
        most: usize,
    ) -> Result<Vec<FileId>, Fatal> {
        let first: Vec<_> =
            self.sightings.ignoring.untracking.found.iter().take(most).copied().collect();
        let mut files = Vec::new();
        for key in first {
            if self.untracking_key(key.1)? == Some(key) {
                files.push(key.1);
            } else {
                self.sightings.ignoring.untracking.found.remove(&key);
            }
        }
        Ok(files)
    }

    /// Lets go of the files that a change untracked, and queues the records that it brought to ignored paths.
    pub(super) fn untracking_touched(
        &mut self,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        for touch in touched {
            match (&touch.before, &touch.after) {
                (Some(last), None)
                    if matches!(change.ops.get(touch.op), Some(Op::Untrack { .. })) =>
                {
                    self.untracked(touch, last)?;
                }
                // Without an ignore file no rule can match, so this test only saves work.
                (_, Some(record)) if !self.sightings.ignoring.files.is_empty() => {
                    self.queue_touched(touch.id, record)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Drops the rows of a file that has left the tree, so that it is not deleted from this disk. `last` was its
    /// record.
    fn untracked(&mut self, touch: &Touched, last: &Record) -> Result<(), Fatal> {
        let Some(id) = self.row_of(touch.id)? else { return Ok(()) };
        let Some(row) = self.row(id)? else { return Ok(()) };
        if let Body::File { size, content } = last.body {
            // The file stays in the folder and may change, so the history needs a copy. None is kept if the file has
            // other bytes by now.
            self.keep_last_version(&row, content, size);
        }
        let path = touch.path.clone().unwrap_or_default();
        let is_in_place = self.file_of(row.parent)? == Some(last.parent)
            && row.name == last.name
            && !self.has_missed_ignored_move(row.parent, &path)?;
        // A file at the record's place stays even if the rule has gone since. One elsewhere stays if it is ignored
        // there, since an ignored file is never removed.
        if !is_in_place && !self.is_ignored_row(id, &row)? {
            // It never came to the ignored path on this disk, so it is deleted like any other file. As always, an
            // unsent edit wins over that deletion.
            return Ok(());
        }
        self.drop_rows_from(id)?;
        if self.ignored_in_log(&path, last.body == Body::Directory)?.is_none() {
            // The rule has gone meanwhile, so it is a new file, which the watcher has to report again.
            self.ask_examine(row.parent, &row.name)?;
        }
        Ok(())
    }

    /// Whether the log has moved a directory above a file to an ignored path, and this disk has not followed yet. It never
    /// will, since that directory leaves the tree too. A file that stayed would be sent again under its former path.
    /// `directory` has the file on this disk, and `path` is the file's in the log.
    fn has_missed_ignored_move(
        &mut self,
        directory: LocalId,
        path: &RelPath,
    ) -> Result<bool, Fatal> {
        let (mut id, mut path) = (directory, path.clone());
        while let Some((above, _)) = path.split()
 && let Some((_, name)) = above.split()
            && let Some(row) = self.row(id)?
            && let Some(base) = &row.base
            // A user who has moved the directory here may have taken it out of the ignored path on purpose.
            && base.view.place == self.place_of(&row)?
            && let Some(last) = self.index.last_place(&Trace::File(base.id))?
        {
            let has_other_parent = matches!(last.parent, Trace::File(parent) if Some(parent) != base.view.place.parent);
            if name != row.name || has_other_parent {
                return Ok(self.ignored_in_log(&above, true)?.is_some_and(|rule| rule.is_known()));
            }
            (id, path) = (row.parent, above);
        }
        Ok(false)
    }

    /// Drops a row and those below it. Their files stay. If the log has one of them elsewhere, `set_row` queues it to
    /// be placed anew.
    pub(in crate::engine) fn drop_rows_from(&mut self, top: LocalId) -> Result<(), Fatal> {
        let below = self.rows().below(top, usize::MAX / 2)?.unwrap_or_default();
        below.into_iter().rev().chain([top]).try_for_each(|id| self.set_row(id, None))
    }
}
