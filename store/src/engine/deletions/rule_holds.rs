//! Holds an ignore file that would take many files out of the tree: mirrors and copies would lose them.
//!
//! The edit is held, and not the removals that follow from it. So the cluster never has a rule that is only half applied,
//! and a rejection only has to bring back the former ignore file.

use crate::agreed::level::Level;
use crate::breaker::WINDOW_MS;
use crate::content_id::ContentId;
use crate::engine::deletions::held_deletions::HoldKind;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::ignored::{Ignored, is_ignore_file};
use crate::name::RelPath;
use crate::placed::{Hold, LocalId, Placed};
use crate::record::Body;

/// An edit of an ignore file that passed. Those within the breaker's window count together.
#[derive(Clone, Copy, Debug)]
pub(super) struct IgnoredLately {
    row: LocalId,
    content: ContentId,
    /// The files that it ignores, and all files that the tree had.
    count: u64,
    files: u64,
    at_ms: u64,
}

impl Engine {
    /// Holds a queued row if it is such an ignore file, and returns whether it is.
    pub(in crate::engine) fn holds_rules(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let (rule, files) = (self.deletions.held.rule, self.folder_size().files);
        let may_hold = is_ignore_file(&row.name)
            && row.hold.is_none()
            && self.pending.is_queued(id)
            && self.index.level() >= Level::UNTRACK
            && rule.is_exceeded(files, files);
        let Some(content) = row.content().filter(|_| may_hold) else { return Ok(false) };
        let count = u64::try_from(self.ignored_by_edit(id)?.len()).unwrap_or(u64::MAX);
        let (now_ms, lately) = (self.clock.now_ms, &mut self.deletions.ignored_lately);
        lately.retain(|it| now_ms < it.at_ms + WINDOW_MS && (it.row, it.content) != (id, content));
        let sum = lately.iter().map(|it| it.count).fold(count, u64::saturating_add);
        if count == 0 || !rule.is_exceeded(sum, lately.first().map_or(files, |it| it.files)) {
            lately.extend((count > 0).then_some(IgnoredLately {
                row: id,
                content,
                count,
                files,
                at_ms: now_ms,
            }));
            return Ok(false);
        }
        let note = self.deletions.held.new_hold(self.clock.now_ms, wall_ms(&self.disk.folder));
        self.remember_number(note.number)?;
        self.deletions.held.note_kind(note.number, HoldKind::Rules);
        self.pending.hold(id, note.number);
        self.set_row(id, Some(&Placed { hold: Some(Hold::Rules(note, content)), ..row.clone() }))?;
        self.metrics.counters.holds += 1;
        log::error!("event=ignore_rules_held hold={} count={count}", self.hold_name(note.number));
        Ok(true)
    }

    /// The files and symlinks that the edited ignore file of a row would take out of the tree, without those of
    /// `hold=never`.
    pub(super) fn ignored_by_edit(&mut self, id: LocalId) -> Result<Vec<RelPath>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(Vec::new()) };
        let (Some(directory), Some(rules)) = (self.file_of(row.parent)?, self.rules_edited_in(id))
        else {
            return Ok(Vec::new());
        };
        let Some(top) = self.index.path_of(directory)? else { return Ok(Vec::new()) };
        let now = self.agreed_ignore_rules()?;
        let then = now.with_file(top, rules);
        let mut found = Vec::new();
        self.each_record_below(directory, |path, _, record| {
            let is_ignored = |rules: &Ignored| rules.certainly_by(path, false).is_some();
            if record.body != Body::Directory
                && is_ignored(&then)
                && !is_ignored(&now)
                && !self.is_never_held(path, false)
            {
                found.push(path.clone());
            }
        })?;
        Ok(found)
    }
}
