//! Tells an edit of an ignore file from its loss.
//!
//! Only an edit releases the files that a rule ignored. If the ignore file is deleted, or an older version comes back,
//! each host pins them: `rsync --delete`, `git checkout` and restores do that without anybody thinking of the rules.
//! The rule `unignore` decides otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pickbox_fs::FolderError;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE, Ignored, Rules, is_ignore_file};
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

    /// The operation that accompanies the change of a row, if it is an ignore file that was deleted here. Only this node
    /// knows that of one that has come back since.
    pub(in crate::engine) fn keeps_ignored(&self, id: LocalId, row: &Placed) -> Option<Op> {
        let is_gone = row.seen.is_none() && is_ignore_file(&row.name);
        let was_deleted = is_gone || self.sightings.ignoring.deleted.contains(&id);
        let base = row.base.as_ref().filter(|_| was_deleted && self.protects_ignored())?;
        Some(Op::KeepIgnored { id: base.id })
    }

    /// Notes that a new row stands for the file of a deleted one.
    pub(in crate::engine) fn inherit_rule_deletion(&mut self, successor: LocalId, gone: LocalId) {
        let deleted = &mut self.sightings.ignoring.deleted;
        if deleted.remove(&gone) {
            deleted.insert(successor);
        }
    }

    /// Whether a change of an ignore file is an edit.
    pub(super) fn is_edit_of_rules(&self, change: &Change, touch: &Touched) -> Result<bool, Fatal> {
        let Some((before, after)) = touch.before.as_ref().zip(touch.after.as_ref()) else {
            return Ok(false);
        };
        let Body::File { content, size } = after.body else { return Ok(false) };
        let is_by_client =
            !matches!(change.ops.get(touch.op), Some(Op::Replace { .. } | Op::Cut(_)));
        // Removing the last line is an edit, also the second time.
        let may_be_backup = is_by_client || self.untracks() && size > 0;
        let is_restored = after.attributes.mtime < before.attributes.mtime
            || may_be_backup && self.is_former_version(content)?;
        Ok(!is_restored && !change.ops.contains(&Op::KeepIgnored { id: touch.id }))
    }

    pub(super) fn is_former_version(&self, content: ContentId) -> Result<bool, Fatal> {
        let rows = self.index.newest_history(&HistoryFilter::Content(content), 1)?;
        Ok(rows.iter().any(|row| row.path.split().is_some_and(|(_, name)| is_ignore_file(&name))))
    }

    /// Tries again to read the outdated ignore files, before they are replaced.
    pub(in crate::engine) fn retry_unread_rules(&mut self) -> Result<(), Fatal> {
        std::mem::take(&mut self.sightings.ignoring.unread)
            .into_iter()
            .try_for_each(|id| self.keep_rules_in(id))
    }

    /// Pins what the ignore file in a directory of a former folder ignores. The log may have replaced, moved or deleted
    /// that file since. Call it before the entries of the directory are taken in.
    pub(in crate::engine) fn keep_former_rules(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.adopts_former() { self.keep_rules_in(id) } else { Ok(()) }
    }

    /// Pins what the ignore file in a directory ignores, if that file is about to be replaced by the log's.
    pub(in crate::engine) fn keep_rules_in(&mut self, id: LocalId) -> Result<(), Fatal> {
        if !self.protects_ignored() {
            return Ok(());
        }
        let name = Name::made(IGNORE_FILE.to_owned());
        let read = self.dir(id).and_then(|dir| dir.read_small(&name, IGNORE_BYTES_MAX));
        if let Err(FolderError::Blocked { .. } | FolderError::Other { .. }) = read {
            self.sightings.ignoring.unread.insert(id);
        }
        let (Ok((stat, Some(text))), Some(path)) = (read, self.path_of_row(id)?) else {
            return Ok(());
        };
        if self.adopts_former() && !self.precedes_adoption(&stat) {
            return Ok(());
        }
        self.refresh_rules()?;
        let rules = self.sightings.ignoring.here.with_file(path, Arc::new(Rules::parse(&text)));
        self.rules_lost_in(id, &Arc::new(rules), Pinning::Unlogged)
    }

    /// Pins or releases files after the log changed these ignore files. `before` are the former rules of this disk.
    pub(super) fn rule_files_changed(
        &mut self,
        former: BTreeMap<FileId, RuleFile>,
        before: &Arc<Ignored>,
        edited: &BTreeSet<FileId>,
    ) -> Result<(), Fatal> {
        if !self.protects_ignored() {
            return Ok(());
        }
        let at = self.index.position().index;
        let mut searched = Vec::new();
        for (id, old) in former {
            let new = self.sightings.ignoring.files.get(&id).filter(|new| new.dir == old.dir);
            if new.is_some_and(|new| new.content == old.content) {
                continue;
            }
            // A file that cannot be decoded takes no line back.
            let new = new.filter(|new| edited.contains(&id) && !new.rules.is_undecodable());
            let new = new.map(|new| new.rules.clone());
            match self.index.path_of(old.dir)?.zip(new) {
                Some((path, new)) => {
                    self.release_pins(&RuleEdit::new(path, [old.rules, new], at))?;
                    let keeps_any =
                        self.index.rules().has(&Assignment::Unignore(Unignoring::Never));
                    searched.extend(keeps_any.then_some((old.dir, Pinning::ByRule)));
                }
                None => searched.push((old.dir, Pinning::All)),
            }
        }
        if !searched.is_empty() && self.sightings.ignoring.pins.sweep(at) {
            for (dir, pinning) in searched {
                let local =
                    if dir == FileId::ROOT { Some(LocalId::ROOT) } else { self.row_of(dir)? };
                local.map_or(Ok(()), |id| self.rules_lost_in(id, before, pinning))?;
            }
        }
        Ok(())
    }
}
