//! Holds a change that would take many files out of the tree, because mirrors and copies would lose them: the edit of an
//! ignore file, or the rename of a directory to a path below which the rules ignore its files.
//!
//! That change is held, and not the removals that follow from it. So the cluster never has a rule that is only half
//! applied, and a rejection only has to bring back the former ignore file or name.

use pickbox_types::breaker::WINDOW_MS;
use pickbox_types::content_id::ContentId;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};

use crate::engine::deletions::exemptions::is_never_held;
use crate::engine::deletions::held_deletions::HoldKind;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::placed::{HoldState, LocalId, Placed};

/// A change that made files ignored, and passed. Those of the last ten minutes count together, so that many small
/// changes cannot do what a large one may not.
#[derive(Clone, Copy, Debug)]
pub(super) struct IgnoredLately {
    row: LocalId,
    /// Tells this change from another one of the same row.
    content: ContentId,
    /// The files that it ignores.
    count: u64,
    /// All files that the tree had before it.
    files: u64,
    at_ms: u64,
}

impl Engine {
    /// What a hold of this row is about: the content of a file, or the new path of a directory. A hold applies only
    /// while that stays the same. `None` for a file that is unread, or a directory that was not renamed.
    pub(super) fn held_state(&self, id: LocalId, row: &Placed) -> Result<Option<ContentId>, Fatal> {
        if !row.is_seen_directory() {
            return Ok(row.content());
        }
        let Some(base) = &row.base else { return Ok(None) };
        let is_renamed = self.place_of(row)? != base.view.place;
        Ok(self.path_of_row(id)?.filter(|_| is_renamed).map(|path| ContentId::of(path.as_bytes())))
    }

    /// Holds a queued row if its change would make too many replicated files ignored, and returns whether it does.
    pub(in crate::engine) fn holds_rules(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let rule = self.deletions.held.rule;
        let files = self.folder_size().files;
        // Without any ignore rules, the rename of a directory ignores nothing. The test saves a search of the
        // directory.
        let can_ignore = is_ignore_file(&row.name)
            || (row.is_seen_directory() && !self.sightings.ignoring.is_empty());
        // A queued row that has a hold state was approved, and is not held again. A row outside the outbox is only
        // asked about because another one needs it. Its change is not sent yet, and is counted once it is queued.
        let is_undecided = can_ignore && row.hold.is_none() && self.pending.is_queued(id);
        // In a small folder, even all files are under the limit.
        let may_hold = is_undecided && rule.is_exceeded(files, files);
        if !may_hold {
            return Ok(false);
        }
        // An unread ignore file is not sent yet, and comes here again when it is read. A directory that was not renamed
        // ignores nothing new.
        let Some(content) = self.held_state(id, row)? else { return Ok(false) };
        // Only a directory is exempt. An edited ignore file has its path in the log too, and would never be held.
        if row.is_seen_directory() && self.takes_a_place(id)? {
            return Ok(false);
        }
        let count = u64::try_from(self.ignored_by_change(id)?.len()).unwrap_or(u64::MAX);
        let now_ms = self.clock.now_ms;
        let lately = &mut self.deletions.ignored_lately;
        // A queued row comes here again with each attempt at a proposal, and must not count twice.
        lately.retain(|change| {
            now_ms < change.at_ms + WINDOW_MS && (change.row, change.content) != (id, content)
        });
        let sum = lately.iter().map(|change| change.count).fold(count, u64::saturating_add);
        // The share is that of the tree before the first of these changes, since the present one has already lost their
        // files. A change that ignores nothing always passes, or a harmless edit would be held for what earlier ones
        // did.
        let files_before = lately.first().map_or(files, |change| change.files);
        if count == 0 || !rule.is_exceeded(sum, files_before) {
            // A note of a harmless change would add nothing to the sum, but could fix `files_before` too early.
            if count > 0 {
                lately.push(IgnoredLately { row: id, content, count, files, at_ms: now_ms });
            }
            return Ok(false);
        }
        // The change gets a hold of its own, so that it is decided apart from any deletions.
        let note = self.deletions.held.new_hold(self.clock.now_ms, wall_ms(&self.disk.folder));
        // Otherwise a later run could use the number again, and a late approval would decide the wrong hold.
        self.remember_number(note.number)?;
        self.deletions.held.note_kind(note.number, HoldKind::Rules);
        self.pending.hold(id, note.number);
        self.set_row(
            id,
            Some(&Placed { hold: Some(HoldState::Rules(note, content)), ..row.clone() }),
        )?;
        self.metrics.counters.holds += 1;
        log::error!("event=ignore_rules_held hold={} count={count}", self.hold_name(note.number));
        Ok(true)
    }

    /// Whether a directory takes the path of another one, as when a deployment swaps releases. The old one's removal or
    /// rename is sent, so holding the new one would leave the other hosts without either.
    fn takes_a_place(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        // The log still has the old directory at this path, or it has left the path in the last ten minutes
        // (`was_left`): the first half of the swap may be committed already.
        Ok(self.index.resolve(&path)?.is_some()
            || self.deletions.vacancies.was_left(&path, self.clock.now_ms))
    }

    /// The files and symlinks that the change of a row would take out of the tree, without those of `hold=never`.
    pub(super) fn ignored_by_change(&mut self, id: LocalId) -> Result<Vec<RelPath>, Fatal> {
        let Some(row) = self.row(id)? else { return Ok(Vec::new()) };
        let is_rename = row.is_seen_directory();
        // The search goes through the log's tree, in which a new directory has no files. So it misses files whose move
        // into the directory is not committed yet. That is a limit of the count, and no exemption.
        let Some(directory) = self.file_of(if is_rename { id } else { row.parent })? else {
            return Ok(Vec::new());
        };
        let Some(top) = self.index.path_of(directory)? else { return Ok(Vec::new()) };
        if is_rename {
            let Some(to) = self.path_of_row(id)? else { return Ok(Vec::new()) };
            // These are the log's rules at the paths of this disk, like `to`: ignore files in the directory have moved
            // with it.
            let then = self.ignore_rules_here()?;
            return self.newly_ignored(directory, |path| {
                path.rebased(&top, &to).filter(|path| then.certainly_by(path, false).is_some())
            });
        }
        // The file has no edit that will be proposed: it equals the log's, or is too large for an ignore file.
        let Some(rules) = self.rules_edited_in(id) else { return Ok(Vec::new()) };
        // An edit moves nothing, so the log's paths are judged by the log's rules with this one file replaced.
        let then = self.agreed_ignore_rules()?.with_file(top, rules);
        self.newly_ignored(directory, |path| then.certainly_by(path, false).map(|_| path.clone()))
    }

    /// The replicated files below a directory for which `ignored_as` gives the path at which they will be ignored.
    ///
    /// `certainly_by` finds no match while the rules for a path are not known yet, so that missing rules do not count
    /// as ignoring.
    fn newly_ignored(
        &mut self,
        directory: FileId,
        ignored_as: impl Fn(&RelPath) -> Option<RelPath>,
    ) -> Result<Vec<RelPath>, Fatal> {
        let now = self.agreed_ignore_rules()?;
        let mut found = Vec::new();
        self.each_record_below(directory, |path, _, record| {
            // The limit is a number of files, so directories would inflate the count.
            if record.body != Body::Directory
                && let Some(then) = ignored_as(path)
                // A file that is ignored already leaves the tree anyway. Holding this change would not keep it.
                && now.certainly_by(path, false).is_none()
                // With `hold=never`, the admin lets the files at this path go without approval, as in a cache.
                && !is_never_held(&self.index, path, false)
                // Otherwise the rename of a directory into such a cache would still need approval.
                && !is_never_held(&self.index, &then, false)
            {
                found.push(path.clone());
            }
        })?;
        Ok(found)
    }

    /// Gives a held directory the name again that it has in the log.
    pub(super) fn reject_rename(&mut self, id: LocalId, mut row: Placed) -> Result<(), Fatal> {
        let place = self.place_of(&row)?;
        // With the present place as its base, the comparison finds that the log has moved the directory, and moves it
        // back.
        if let Some(base) = &mut row.base {
            base.view.place = place;
        }
        self.set_row(id, Some(&Placed { hold: None, ..row }))?;
        self.settle(id)
    }
}
