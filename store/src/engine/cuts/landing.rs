//! Gives the rows of a directory the state of a cut that the log has.

use super::draft::DraftEntry;
use super::service::{Phase, ServiceCuts};
use crate::cuts::marks::{CutMark, Suspicion};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::folder::Kind;
use crate::name::RelPath;
use crate::placed::{Placed, Seen};
use crate::reconcile::Base;
use crate::securing::{SecuredBytes, Trust};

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

    /// The log has what the draft has. This ends the attempt.
    pub(super) fn land_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let Some(attempt) = service.end_attempt() else { return Ok(()) };
        let draft = std::mem::take(&mut service.draft);
        if let Phase::Sending = attempt.phase {
            let copied_bytes = draft.size_of(|it| matches!(it, SecuredBytes::Copy(_)));
            log::debug!(
                "event=cut directory=\"{}\" paths={} copied_bytes={copied_bytes} took_ms={}",
                service.directory,
                draft.len(),
                self.clock.now_ms - attempt.began_ms
            );
            service.pace.succeeded(attempt.began_ms, copied_bytes);
            self.cuts.holds.committed(&service.directory, self.index.position().index);
            self.cut_is_committed(&service.directory, draft.since_ms.unwrap_or(attempt.began_ms));
        } else {
            service.pace.found_nothing(attempt.began_ms);
        }
        service.trouble = None;
        if let Some(directory) = self.cuts.directory_of(&service.directory) {
            directory.covered = attempt.covers;
            draft.entries.keys().for_each(|path| _ = directory.uneven.remove(path));
        }
        // First all that has left, so that the rules for ignored files can follow a directory to its new path.
        for (path, entry) in draft.entries.iter().rev() {
            if entry.as_ref().is_none_or(|it| it.is_new || it.secured().is_some()) {
                service.habits.stamps.remove(path);
            }
            if let Some((id, row)) = self.row_at_path(path)?
                && entry.as_ref().is_none_or(|it| {
                    row.is_seen_directory() && it.seen.stat.kind != Kind::Directory
                })
            {
                self.drop_rows_from(id)?;
            }
        }
        for (path, entry) in draft.present() {
            self.land_entry(service, path, entry)?;
        }
        if draft.present().any(|(_, it)| it.has_new_bytes()) {
            // Removing large copies takes a while.
            self.in_background(|| drop(draft));
        }
        Ok(())
    }

    fn land_entry(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
    ) -> Result<(), Fatal> {
        let (mut seen, record) = (entry.seen.clone(), self.logged_at(path)?);
        service.habits.forget_sole_name(path, Some(seen.stat));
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
        self.set_row(id, (row.seen.is_some() || row.base.is_some()).then_some(&row))?;
        Ok(true)
    }
}
