//! Has the [files in doubt](pickbox_types::cuts::doubts) read, and takes the readings in.

use std::collections::BTreeSet;

use pickbox_types::content_id::ContentId;
use pickbox_types::cuts::doubts::{Change, CutDoubts, Occasion, Reading};
use pickbox_types::cuts::marks::Suspicion;
use pickbox_types::cuts::open::IoMode;
use pickbox_types::name::RelPath;

use super::directory::CutDirectory;
use super::draft::{CutDraft, DraftEntry};
use super::ports::CutEffect;
use super::service::{Habits, ServiceCuts};
use super::step::Step;
use super::view::Condition;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::is_long_unchanged;
use crate::placed::LocalId;

impl Step<'_> {
    /// The rows in the directory of a service that have this inode, with their paths.
    pub(super) fn rows_of_inode(
        &self,
        service: &ServiceCuts,
        ino: u64,
    ) -> Result<Vec<(LocalId, RelPath)>, Fatal> {
        self.rows_below(&service.directory, &service.habits, ino)
    }

    fn rows_below(
        &self,
        directory: &RelPath,
        habits: &Habits,
        ino: u64,
    ) -> Result<Vec<(LocalId, RelPath)>, Fatal> {
        let mut ids: BTreeSet<_> = self.view.rows().tables()?.of_inode(ino)?.into_iter().collect();
        for path in habits.names_of(ino) {
            ids.extend(self.view.rows().resolve(&path)?);
        }
        let mut rows = Vec::new();
        for id in ids {
            let path = self.view.rows().path(id)?.filter(|it| it.is_within(directory));
            rows.extend(path.map(|path| (id, path)));
        }
        Ok(rows)
    }

    /// Marks the files whose time for another reading has come.
    pub(super) fn mark_due_doubts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let due = service.doubts.take_due(self.now_ms);
        due.into_iter().try_for_each(|ino| self.mark_doubt(service, ino))
    }

    /// Marks the files that the survey which begins now has to have read, although they look unchanged.
    pub(super) fn mark_doubts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let Some(attempt) = &service.attempt else { return Ok(()) };
        let is_flush =
            self.cuts.directories.get(&service.directory).is_some_and(CutDirectory::is_urgent);
        let occasion = match (attempt.is_paused, attempt.rounds) {
            (true, _) => Occasion::Pause,
            (false, 0) if service.has_ended() => Occasion::End,
            (false, 0) if is_flush => Occasion::Flush,
            (false, _) => return Ok(()),
        };
        if occasion == Occasion::End {
            // These were read in an attempt that has failed.
            service.draft.unsecure(|it| it.writer.is_some());
        }
        for ino in service.doubts.wanted(occasion).collect::<Vec<_>>() {
            // SQLite writes synchronously, whatever else its process does.
            let is_database = |(_, path): &(_, RelPath)| service.habits.stamps.contains_key(path);
            let is_exempt = occasion == Occasion::Flush
                && service.doubts.mode_of(ino) == Some(IoMode::Asynchronous)
                && self.rows_of_inode(service, ino)?.iter().any(is_database);
            if !is_exempt {
                self.mark_doubt(service, ino)?;
            }
        }
        Ok(())
    }

    fn mark_doubt(&mut self, service: &mut ServiceCuts, ino: u64) -> Result<(), Fatal> {
        let rows = self.rows_of_inode(service, ino)?;
        if rows.is_empty() {
            service.doubts.forget(ino);
        }
        for (id, path) in rows {
            // Rot that was found before the service opened the file must not be sent.
            if !self.view.holds(Condition::Distrusts(id)) {
                service.draft.doubted.insert(ino);
                self.mark(path, Suspicion::Written);
            }
        }
        Ok(())
    }

    /// The log has the `logged` content for an entry of the draft, whose row is not written yet.
    pub(super) fn review_doubt(
        &self,
        service: &mut ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        logged: Option<ContentId>,
    ) -> Result<(), Fatal> {
        let (Some(secured), Some(attempt)) = (entry.secured(), &service.attempt) else {
            return Ok(());
        };
        let stat = &secured.stat;
        let before = self.view.rows().at_path(path)?.map(|(_, row)| row);
        let before =
            before.filter(|row| row.seen.as_ref().is_some_and(|it| it.stat.same_to_ctime(stat)));
        // A restart has lost what the former run knew of the file.
        let is_recent =
            !service.doubts.has_queue(stat.ino) && !is_long_unchanged(self.view.folder(), stat);
        let change = match before.map(|row| row.content()) {
            Some(Some(content)) if Some(content) != logged => Change::LateBytes,
            Some(Some(_)) if !is_recent => Change::Nothing,
            _ => Change::Times,
        };
        let reading =
            Reading { writer: secured.writer, began_ms: attempt.began_ms, size: stat.size, change };
        service.doubts.read(stat.ino, reading, self.now_ms);
        Ok(())
    }

    /// The cuts of a service have ended without a last one. Its files in doubt are compared like any others.
    pub(super) fn hand_over_doubts(
        &mut self,
        directory: &RelPath,
        (doubts, habits, draft): (CutDoubts, Habits, CutDraft),
    ) -> Result<(), Fatal> {
        for ino in doubts.wanted(Occasion::End) {
            for (id, _) in self.rows_below(directory, &habits, ino)? {
                if !self.view.holds(Condition::Distrusts(id)) {
                    self.effect(CutEffect::TakeAsEdit(id));
                }
            }
        }
        self.effect(CutEffect::Discard(Box::new(draft)));
        Ok(())
    }
}
