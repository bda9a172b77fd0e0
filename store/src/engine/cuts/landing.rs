//! Gives the rows of a directory the state of a cut that the log has.

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::marks::Suspicion;
use pickbox_types::name::RelPath;
use pickbox_types::stat::Kind;

use super::PATHS_PER_PASS;
use super::draft::{CutDraft, DraftEntry};
use super::ports::CutEffect;
use super::service::{Attempt, Phase, ServiceCuts};
use super::step::{Step, Task};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;
use crate::placed::Seen;
use crate::securing::{COMPARED_PER_COPIED, SecuredBytes, Trust};

/// The rows that are not written yet.
#[derive(Debug)]
pub(super) struct Landing {
    /// The entry at which the log had the draft.
    index: Index,
    /// The paths whose rows may have to go, the deepest last. They come first, so that the rules for ignored files can
    /// follow a directory to its new path.
    leaving: Vec<RelPath>,
}

impl Step<'_> {
    /// The entry that is being applied has the sealed cut of a directory.
    pub(super) fn cut_landed(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        self.with_service(directory, |step, service| {
            if let Some(Phase::Sending) = service.phase() {
                step.land_draft(service);
            }
            Ok(())
        })
    }

    /// The log has what the draft has.
    pub(super) fn land_draft(&mut self, service: &mut ServiceCuts) {
        let (Some(attempt), draft) = (&mut service.attempt, &service.draft) else { return };
        if let Phase::Sending = attempt.phase {
            // A patched file is only compared, and only here.
            let copied_bytes = draft.size_of(|it| matches!(it, SecuredBytes::Copy(_)))
                + draft.size_of(|it| matches!(it, SecuredBytes::Patch(_))) / COMPARED_PER_COPIED;
            log::debug!(
                "event=cut directory=\"{}\" paths={} copied_bytes={copied_bytes} took_ms={}",
                service.directory,
                draft.len(),
                self.now_ms - attempt.began_ms
            );
            self.cuts.landed = self.view.index().position().index;
            service.pace.succeeded(attempt.began_ms, copied_bytes, self.now_ms);
            self.cuts.holds.committed(&service.directory, self.view.index());
            let since_ms = draft.since_ms.unwrap_or(attempt.began_ms);
            self.effect(CutEffect::Committed { directory: service.directory.clone(), since_ms });
        } else {
            service.pace.found_nothing(attempt.began_ms);
        }
        service.trouble = None;
        service.is_current = true;
        attempt.phase = Phase::Landing(Landing {
            index: self.view.index().position().index,
            leaving: draft.entries.keys().cloned().collect(),
        });
        self.then(&service.directory, Task::Land(PATHS_PER_PASS));
    }

    /// Writes the next of at `most` so many rows, if a cut is landing. The last one ends the attempt.
    pub(super) fn land_next(
        &mut self,
        service: &mut ServiceCuts,
        most: usize,
    ) -> Result<(), Fatal> {
        let attempt = service.attempt.as_mut().filter(|_| most > 0);
        let Some(Attempt { phase: Phase::Landing(Landing { index, leaving }), covers, .. }) =
            attempt
        else {
            if !service.landed_copies.is_empty() {
                let copies = std::mem::take(&mut service.landed_copies);
                self.effect(CutEffect::Discard(Box::new(copies)));
            }
            return Ok(());
        };
        let index = *index;
        let covers = *covers;
        if let Some(path) = leaving.pop() {
            self.clear_path(service, &path)?;
        } else if let Some((path, entry)) = service.draft.entries.pop_first() {
            if let Some(directory) = self.cuts.directory_of(&path) {
                directory.uneven.remove(&path);
            }
            entry.iter().try_for_each(|entry| self.land_entry(service, &path, entry, index))?;
            service.landed_copies.extend(entry.filter(|it| {
                it.secured().is_some_and(|it| {
                    matches!(it.bytes, SecuredBytes::Copy(_) | SecuredBytes::Patch(_))
                })
            }));
        } else {
            service.attempt = None;
            service.draft = CutDraft::default();
            if let Some(directory) = self.cuts.directory_of(&service.directory) {
                directory.covered = covers;
            }
        }
        self.then(&service.directory, Task::Land(most - 1));
        Ok(())
    }

    /// Removes the rows at and below a path that the cut has no use for.
    fn clear_path(&mut self, service: &mut ServiceCuts, path: &RelPath) -> Result<(), Fatal> {
        let entry = service.draft.entries.get(path).and_then(Option::as_ref);
        if entry.is_none_or(|it| it.is_new || it.secured().is_some()) {
            service.habits.stamps.remove(path);
        }
        let Some((id, row)) = self.view.rows().at_path(path)? else { return Ok(()) };
        if let Some(Seen { stat, .. }) = &row.seen
            && service.habits.names_of(stat.ino).next().is_none()
        {
            // The draft has this inode at no path.
            service.doubts.forget(stat.ino);
        }
        if entry.is_none_or(|it| row.is_seen_directory() && it.seen.stat.kind != Kind::Directory) {
            self.effect(CutEffect::DropRows(id));
            if let Some(base) = row.base.filter(|it| !self.cuts.to_place.contains_key(&it.id)) {
                self.effect(CutEffect::CancelPlacing(base.id));
            }
        }
        Ok(())
    }

    fn land_entry(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        index: Index,
    ) -> Result<(), Fatal> {
        let mut seen = entry.seen.clone();
        let record = self.view.index().record_at(path)?.filter(|it| it.changed <= index);
        service.habits.forget_sole_name(path, Some(seen.stat));
        self.review_doubt(service, path, entry, content_of(record.as_ref()))?;
        let is_logged = entry.has_new_bytes()
            || content_of(record.as_ref()) == entry.origin.as_ref().map(|it| it.content);
        if seen.body.is_none()
            && is_logged
            && entry.secured().is_none_or(|it| it.trust != Trust::Nothing)
        {
            seen.body = record.map(|it| it.body).filter(|body| seen.has_kind_of(body));
        }
        if seen.body.is_none() {
            self.mark(path.clone(), Suspicion::Unknown);
        }
        let stamp = entry.secured().and_then(|it| it.database.as_ref()).map(|it| it.stamp);
        service
            .habits
            .stamps
            .extend(stamp.filter(|it| it.wal.is_some()).map(|it| (path.clone(), it)));
        self.effect(CutEffect::WriteRow(path.clone(), Box::new(seen)));
        Ok(())
    }
}
