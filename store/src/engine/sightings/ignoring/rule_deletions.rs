//! Tells an edit of an ignore file from its loss.
//!
//! Only an edit releases the files that a rule ignored. If the ignore file is deleted, or an older version comes back,
//! each host *pins* them, which keeps them ignored without a line. `rsync --delete`, `git checkout` and restores do
//! that without anybody thinking of the rules, and a secret that has spread cannot be recalled. The rule `unignore`
//! decides otherwise.
//!
//! An entry of an old level, which a start may still apply, keeps the meaning that it had then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_fs::FolderError;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, Rules, is_ignore_file};
use pickbox_types::level::Level;
use pickbox_types::name::Name;
use pickbox_types::op::{Change, Op};
use pickbox_types::record::{Body, FileId};
use pickbox_types::rules::{Assignment, Unignoring};

use crate::agreed::Touched;
use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::RuleFile;
use crate::engine::sightings::ignoring::departures::Pinning;
use crate::engine::sightings::ignoring::pins::RuleEdit;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Notes that the file of a row was deleted on this disk.
    pub(in crate::engine) fn note_rule_deletion(&mut self, id: LocalId, row: &Placed) {
        if is_ignore_file(&row.name) {
            self.sightings.ignoring.deleted.insert(id);
        }
    }

    /// The operation that accompanies the change of a row, if it is an ignore file that was deleted here. If another
    /// one has come to its name since, the log sees only a new version, which the other hosts would take for an edit.
    /// Earlier levels do not have the operation.
    pub(in crate::engine) fn keeps_ignored(&self, id: LocalId, row: &Placed) -> Option<Op> {
        let is_gone = row.seen.is_none() && is_ignore_file(&row.name);
        // `deleted` is kept only in memory, so after a restart only the row tells of the deletion. The row in turn
        // forgets it when a new file takes the name.
        let was_deleted = is_gone || self.sightings.ignoring.deleted.contains(&id);
        let base = row.base.as_ref()?;
        if !was_deleted {
            return None;
        }
        Some(Op::KeepIgnored { id: base.id })
    }

    /// Notes that a new row stands for the file of a deleted one.
    pub(in crate::engine) fn inherit_rule_deletion(&mut self, successor: LocalId, gone: LocalId) {
        let deleted = &mut self.sightings.ignoring.deleted;
        if deleted.remove(&gone) {
            deleted.insert(successor);
        }
    }

    /// Whether a change of an ignore file is an edit, and not its creation, deletion or restore.
    pub(super) fn is_edit_of_rules(&self, change: &Change, touch: &Touched) -> Result<bool, Fatal> {
        let Some((before, after)) = touch.before.as_ref().zip(touch.after.as_ref()) else {
            return Ok(false);
        };
        let Body::File { content, size } = after.body else { return Ok(false) };
        // `Replace` and `Cut` come from a write in the folder. Anything else comes from a client, such as `restore`. A
        // client's write is always judged by its contents, so that restoring an old version releases no files.
        let is_by_client =
            !matches!(change.ops.get(touch.op), Some(Op::Replace { .. } | Op::Cut(_)));
        // `cp` of a backup makes the same system calls as an editor, so from `Level::UNTRACK` on a write in the folder
        // is judged by its contents too. Taking back a line that was just added therefore counts as a restore. Its
        // files stay pinned and are reported, until the admin sets `unignore=always`. The exception is `size == 0`: a
        // user who empties the file means to end all its rules, even if it was empty once before.
        let may_be_backup = is_by_client || (self.index.level() >= Level::UNTRACK && size > 0);
        // An editor never sets the time back, but tools that restore files do.
        let is_older = after.attributes.mtime < before.attributes.mtime;
        let is_restored = is_older || (may_be_backup && self.is_former_version(content)?);
        // With this operation, the author's host says that the file was deleted and made again.
        Ok(!is_restored && !change.ops.contains(&Op::KeepIgnored { id: touch.id }))
    }

    /// Whether the newest version with this content in the history is that of an ignore file. Its directory does not
    /// matter, since that may have been renamed. A wrong yes only keeps files pinned.
    pub(super) fn is_former_version(&self, content: ContentId) -> Result<bool, Fatal> {
        let rows = self.index.newest_history(&HistoryFilter::Content(content), 1)?;
        Ok(rows.iter().any(|row| row.path.split().is_some_and(|(_, name)| is_ignore_file(&name))))
    }

    /// Tries again to read the outdated ignore files. Each pass calls it just before placing, which does not wait for
    /// them and may replace them.
    pub(in crate::engine) fn retry_unread_rules(&mut self) -> Result<(), Fatal> {
        std::mem::take(&mut self.sightings.ignoring.unread)
            .into_iter()
            .try_for_each(|id| self.keep_rules_in(id))
    }

    /// On a host that joins again with its former folder, pins what the ignore file in a directory ignores. The log may
    /// have replaced, moved or deleted that file since. Call it before the entries of the directory are taken in.
    pub(in crate::engine) fn keep_former_rules(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.adopts_former() { self.keep_rules_in(id) } else { Ok(()) }
    }

    /// Pins what the ignore file in a directory ignores, if that file is about to be replaced by the log's.
    pub(in crate::engine) fn keep_rules_in(&mut self, id: LocalId) -> Result<(), Fatal> {
        let name = Name::made(IGNORE_FILE.to_owned());
        let read = self.dir(id).and_then(|dir| dir.read_small(&name, IGNORE_BYTES_MAX));
        // These two errors, a refusal and any other failure such as one of the disk, leave open what the file says. The
        // others mean that there is no such file, or that a user is writing a new version.
        if let Err(FolderError::Blocked { .. } | FolderError::Other { .. }) = read {
            // Its rules may be all that protects a file, so nothing in the directory is sent until it can be read.
            self.sightings.ignoring.unread.insert(id);
        }
        // `None` is a file over the size limit, of which no line was ever in force. A version that a user is just
        // writing is no outdated one, and is proposed like any edit.
        let (Ok((stat, Some(text))), Some(path)) = (read, self.path_of_row(id)?) else {
            return Ok(());
        };
        // An ignore file from after the join is a user's edit, and not an outdated one. Its rules are about to be
        // proposed, so nothing is lost. The age is tested only on a host that joins again (`adopts_former`). The scan
        // after a power outage calls this too, for a file that it has found outdated already.
        if self.adopts_former() && !self.precedes_adoption(&stat) {
            return Ok(());
        }
        self.refresh_rules()?;
        let rules = self.sightings.ignoring.here.with_file(path, Arc::new(Rules::parse(&text)));
        // Paths that the log has by now are not pinned: the old line is outdated for them.
        self.rules_lost_in(id, &Arc::new(rules), Pinning::Unlogged)
    }

    /// Pins or releases files after the log changed the ignore files in `former`. `before` are the former rules of this
    /// disk, and `edited` are the files whose change was an edit.
    pub(super) fn rule_files_changed(
        &mut self,
        former: BTreeMap<FileId, RuleFile>,
        before: &Arc<Ignored>,
        edited: &BTreeSet<FileId>,
    ) -> Result<(), Fatal> {
        // Such an entry has released the files of its rules already.
        if self.index.level() < Level::RULES {
            return Ok(());
        }
        let at = self.index.position().index;
        let mut searched = Vec::new();
        for (id, old) in former {
            // A file that has moved to another directory is lost to this one.
            let new = self.sightings.ignoring.files.get(&id).filter(|new| new.dir == old.dir);
            // Only its attributes have changed, so no file has lost its line.
            if new.is_some_and(|new| new.content == old.content) {
                continue;
            }
            // Only an edit releases files. A file that cannot be decoded has no lines, so as an edit it would release
            // all that it ignored.
            let new = new.filter(|new| edited.contains(&id) && !new.rules.is_undecodable());
            let new = new.map(|new| new.rules.clone());
            match self.index.path_of(old.dir)?.zip(new) {
                Some((path, new)) => {
                    // This ends only the pins whose line the edit removes. `at` protects later pins if a start applies
                    // this entry again.
                    self.release_pins(&RuleEdit::new(path, [old.rules, new], at))?;
                    // Files with `unignore=never` stay ignored even after an edit, and need pins for that.
                    if self.index.rules().has(&Assignment::Unignore(Unignoring::Never)) {
                        searched.push((old.dir, Pinning::ByRule));
                    }
                }
                // This was no edit, or the directory has no path in the log by which the edit could name its pins. So
                // nothing is released, and what the former rules ignored is pinned, unless it has `unignore=always`.
                None => searched.push((old.dir, Pinning::All)),
            }
        }
        // A start applies entries again. `sweep` refuses a second search, which would pin files that were made since.
        // It notes the entry as searched and has the pins saved, so it is not asked if there is nothing to search.
        if !searched.is_empty() && self.sightings.ignoring.pins.sweep(at) {
            for (dir, pinning) in searched {
                // `row_of` gives the same for the top of the folder, so that test only saves a call.
                let local =
                    if dir == FileId::ROOT { Some(LocalId::ROOT) } else { self.row_of(dir)? };
                // Without a row, the directory was not placed here, or is ignored as a whole.
                local.map_or(Ok(()), |id| self.rules_lost_in(id, before, pinning))?;
            }
        }
        Ok(())
    }
}
