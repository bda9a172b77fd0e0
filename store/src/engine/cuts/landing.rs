//! Gives the rows of a directory the state of a cut that the log has.

use super::PATHS_PER_TURN;
use super::draft::{CutDraft, DraftEntry};
use super::service::{Attempt, Phase, ServiceCuts};
use crate::cuts::marks::{CutMark, Suspicion};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::files::Index;
use crate::folder::Kind;
use crate::name::RelPath;
use crate::op::Op;
use crate::placed::{Placed, Seen};
use crate::reconcile::Base;
use crate::securing::{SecuredBytes, Trust};

/// The rows that are not written yet.
#[derive(Debug)]
pub(super) struct Landing {
    /// The entry at which the log had the draft.
    index: Index,
    /// The paths whose rows may have to go, the deepest last. They come first, so that the rules for ignored files can
    /// follow a directory to its new path.
    leaving: Vec<RelPath>,
}

impl Engine {
    /// The entry that is being applied has the sealed cut of a directory.
    pub(in crate::engine) fn cut_landed(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        self.with_service(directory, |engine, service| {
            if let Some(Phase::Sending) = service.phase() {
                engine.land_draft(service)
            } else {
                Ok(())
            }
        })
    }

    /// Whether the rows follow the effects of an operation anyway, because it is a cut that has just landed.
    pub(in crate::engine) fn has_landed(&self, op: &Op) -> bool {
        matches!(op, Op::Cut(_)) && self.cuts.landed == self.index.position().index
    }

    /// The log has what the draft has.
    pub(super) fn land_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let (Some(attempt), draft) = (&mut service.attempt, &service.draft) else { return Ok(()) };
        if let Phase::Sending = attempt.phase {
            let copied_bytes = draft.size_of(|it| matches!(it, SecuredBytes::Copy(_)));
            log::debug!(
                "event=cut directory=\"{}\" paths={} copied_bytes={copied_bytes} took_ms={}",
                service.directory,
                draft.len(),
                self.clock.now_ms - attempt.began_ms
            );
            self.cuts.landed = self.index.position().index;
            service.pace.succeeded(attempt.began_ms, copied_bytes, self.clock.now_ms);
            self.cuts.holds.committed(&service.directory, self.index.position().index);
            self.cut_is_committed(&service.directory, draft.since_ms.unwrap_or(attempt.began_ms));
        } else {
            service.pace.found_nothing(attempt.began_ms);
        }
        (service.trouble, service.is_current) = (None, true);
        attempt.phase = Phase::Landing(Landing {
            index: self.index.position().index,
            leaving: draft.entries.keys().cloned().collect(),
        });
        self.land_paths(service, PATHS_PER_TURN)
    }

    /// Writes up to so many rows, if a cut is landing. The last one ends the attempt.
    pub(super) fn land_paths(
        &mut self,
        service: &mut ServiceCuts,
        most: usize,
    ) -> Result<(), Fatal> {
        let mut copies = Vec::new();
        for _ in 0..most {
            let Some(Attempt { phase: Phase::Landing(Landing { index, leaving }), covers, .. }) =
                &mut service.attempt
            else {
                break;
            };
            let (index, covers) = (*index, *covers);
            if let Some(path) = leaving.pop() {
                self.clear_path(service, &path)?;
            } else if let Some((path, entry)) = service.draft.entries.pop_first() {
                if let Some(directory) = self.cuts.directory_of(&path) {
                    directory.uneven.remove(&path);
                }
                entry.iter().try_for_each(|entry| self.land_entry(service, &path, entry, index))?;
                copies.extend(entry.filter(|it| {
                    it.secured().is_some_and(|it| matches!(it.bytes, SecuredBytes::Copy(_)))
                }));
            } else {
                (service.attempt, service.draft) = (None, CutDraft::default());
                if let Some(directory) = self.cuts.directory_of(&service.directory) {
                    directory.covered = covers;
                }
            }
        }
        if !copies.is_empty() {
            // Removing large files takes a while.
            self.in_background(|| drop(copies));
        }
        Ok(())
    }

    /// Removes the rows at and below a path that the cut has no use for.
    fn clear_path(&mut self, service: &mut ServiceCuts, path: &RelPath) -> Result<(), Fatal> {
        let entry = service.draft.entries.get(path).and_then(Option::as_ref);
        if entry.is_none_or(|it| it.is_new || it.secured().is_some()) {
            service.habits.stamps.remove(path);
        }
        let Some((id, row)) = self.rows().at_path(path)? else { return Ok(()) };
        if let Some(Seen { stat, .. }) = &row.seen
            && service.habits.names_of(stat.ino).next().is_none()
        {
            // The draft has this inode at no path.
            service.doubts.forget(stat.ino);
        }
        if entry.is_none_or(|it| row.is_seen_directory() && it.seen.stat.kind != Kind::Directory) {
            self.drop_rows_from(id)?;
            if let Some(base) = row.base.filter(|it| !self.cuts.to_place.contains_key(&it.id)) {
                self.inbound.unplaced.remove(base.id);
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
        let (mut seen, record) =
            (entry.seen.clone(), self.index.record_at(path)?.filter(|it| it.changed <= index));
        service.habits.forget_sole_name(path, Some(seen.stat));
        self.review_doubt(service, (path, entry), content_of(record.as_ref()))?;
        let is_logged = entry.has_new_bytes()
            || content_of(record.as_ref()) == entry.origin.as_ref().map(|it| it.content);
        if seen.body.is_none()
            && is_logged
            && entry.secured().is_none_or(|it| it.trust != Trust::Nothing)
        {
            seen.body = record.map(|it| it.body).filter(|body| seen.has_kind_of(body));
        }
        if seen.body.is_none() {
            self.mark_for_cut(path.clone(), Suspicion::Unknown);
        }
        let stamp = entry.secured().and_then(|it| it.database.as_ref()).map(|it| it.stamp);
        service
            .habits
            .stamps
            .extend(stamp.filter(|it| it.wal.is_some()).map(|it| (path.clone(), it)));
        if !self.base_row_on_log(path, Some(seen))? {
            self.mark_for_cut(path.clone(), CutMark::TREE);
        }
        Ok(())
    }

    /// Writes the row at a path, so that any difference between `seen` and the log is an edit. Returns false if its
    /// directory has no row.
    pub(super) fn base_row_on_log(
        &mut self,
        path: &RelPath,
        seen: Option<Seen>,
    ) -> Result<bool, Fatal> {
        let Some((above, name)) = path.split() else { return Ok(true) };
        let Some(parent) = self.resolve_local(&above)? else { return Ok(false) };
        let id = self.row_at(parent, &name)?.map_or_else(|| self.rows.new_id(), |(id, _)| id);
        let mut base = None;
        if let Some(file) = self.index.resolve(path)?
            && let Some(agreed) = self.agreed(file)?
        {
            if let Some(other) = self.row_of(file)?.filter(|other| *other != id)
                && let Some(row) = self.row(other)?
            {
                self.set_row(other, Some(&Placed { base: None, ..row }))?;
            }
            self.lifecycle.suspects.remove(&file);
            base = Some(Base { id: file, view: agreed.view, version: agreed.version });
        }
        self.forget_local(id);
        self.pending.end_missing(id);
        let row = Placed { parent, name, seen, base, hold: None };
        self.rules_moved(&row);
        self.note_long_lists(id, &row);
        self.set_row(id, (row.seen.is_some() || row.base.is_some()).then_some(&row))?;
        Ok(true)
    }
}
