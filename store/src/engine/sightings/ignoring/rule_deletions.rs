//! Tells an edit of an ignore file from its loss.
//!
//! Only an edit releases the files that a rule ignored. If the ignore file is deleted, or an older version comes back,
//! each host pins them: `rsync --delete`, `rm -r` and restores do that without anybody thinking of the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::agreed::Touched;
use crate::content_id::ContentId;
use crate::engine::fatal::Fatal;
use crate::engine::sightings::ignoring::RuleFile;
use crate::engine::sightings::ignoring::pins::RuleEdit;
use crate::engine::state::Engine;
use crate::history_rows::HistoryFilter;
use crate::ignored::{Ignored, is_ignore_file};
use crate::name::Name;
use crate::op::{Change, Op};
use crate::placed::{LocalId, Placed};
use crate::record::{Body, FileId};

impl Engine {
    /// Notes that the file of a row was deleted on this disk.
    pub(in crate::engine) fn note_rule_deletion(&mut self, id: LocalId, row: &Placed) {
        if is_ignore_file(&row.name) {
            self.sightings.ignoring.deleted.insert(id);
        }
    }

    /// Notes that a file was deleted and made again with this content before the watcher looked. If it is an ignore file
    /// that has one of its former versions, as after `git checkout`, that is no edit either.
    pub(in crate::engine) fn note_rules_made_again(
        &mut self,
        (parent, name): (LocalId, &Name),
        content: ContentId,
    ) -> Result<(), Fatal> {
        if is_ignore_file(name)
            && let Some((id, _)) = self.row_at(parent, name)?
            && self.is_former_version(content)?
        {
            self.sightings.ignoring.deleted.insert(id);
        }
        Ok(())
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
        let Body::File { content, .. } = after.body else { return Ok(false) };
        let is_by_client = !matches!(change.ops.get(touch.op), Some(Op::Replace { .. }));
        let is_restored = after.attributes.mtime < before.attributes.mtime
            || is_by_client && self.is_former_version(content)?;
        Ok(!is_restored && !change.ops.contains(&Op::KeepIgnored { id: touch.id }))
    }

    pub(super) fn is_former_version(&self, content: ContentId) -> Result<bool, Fatal> {
        let rows = self.index.newest_history(&HistoryFilter::Content(content), 1)?;
        Ok(rows.iter().any(|row| row.path.split().is_some_and(|(_, name)| is_ignore_file(&name))))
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
        let (at, mut lost) = (self.index.position().index, Vec::new());
        for (id, old) in former {
            let new = self.sightings.ignoring.files.get(&id).filter(|new| new.dir == old.dir);
            if new.is_some_and(|new| new.content == old.content) {
                continue;
            }
            let new = new.filter(|_| edited.contains(&id)).map(|new| new.rules.clone());
            match self.index.path_of(old.dir)?.zip(new) {
                Some((path, new)) => {
                    self.release_pins(&RuleEdit::new(path, [old.rules, new], at))?;
                }
                None => lost.push(old.dir),
            }
        }
        if !lost.is_empty() && self.sightings.ignoring.pins.sweep(at) {
            for dir in lost {
                let local =
                    if dir == FileId::ROOT { Some(LocalId::ROOT) } else { self.row_of(dir)? };
                local.map_or(Ok(()), |id| self.rules_lost_in(id, before))?;
            }
        }
        Ok(())
    }
}
