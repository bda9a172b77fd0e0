//! Rereads the files of a service whose times may hide a late write.
//!
//! The kernel sets the times of a file when a write is submitted. With direct or asynchronous I/O the bytes land later,
//! and without an event, so a reading can find old bytes under the final times. A file that was read while it was open
//! for writing therefore stays [*in doubt*](pickbox_types::cuts::doubts) until a reading that began with no writer
//! left.
//!
//! `CutDoubts` knows those files by inode, and when each is due. This file *marks* their paths, so that the next survey
//! for a cut reads them although they look unchanged, and tells `CutDoubts` what each reading has found.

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

/// What is left of a service's cuts after they were turned off.
#[derive(Debug)]
pub(super) struct EndedCuts {
    pub(super) doubts: CutDoubts,
    pub(super) habits: Habits,
    pub(super) draft: CutDraft,
}

impl Step<'_> {
    /// The rows in the directory of a service that have this inode, with their paths.
    pub(super) fn rows_of_inode(
        &self,
        service: &ServiceCuts,
        ino: u64,
    ) -> Result<Vec<(LocalId, RelPath)>, Fatal> {
        self.rows_below(&service.directory, &service.habits, ino)
    }

    /// The rows below a directory that have this inode. The index knows one row for an inode; `habits` knows its hard
    /// links.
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
            if let Some(path) = self.view.rows().path(id)?
                // A name outside the directory is not part of this service's cuts.
                && path.is_within(directory)
            {
                rows.push((id, path));
            }
        }
        Ok(rows)
    }

    /// Marks the files with direct writes whose time for another reading has come. No event would bring a cut for them.
    pub(super) fn mark_due_doubts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let due = service.doubts.take_due(self.now_ms);
        due.into_iter().try_for_each(|ino| self.mark_doubt(service, ino))
    }

    /// Marks the files in doubt that the survey which begins now has to read. Reading all of them for each cut would
    /// cost as much as the whole database, so the occasion decides.
    pub(super) fn mark_doubts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let Some(attempt) = &service.attempt else { return Ok(()) };
        // A directory is urgent exactly while a flush waits for its cut.
        let is_flush =
            self.cuts.directories.get(&service.directory).is_some_and(CutDirectory::is_urgent);
        let occasion = match (attempt.is_paused, attempt.rounds) {
            // The files with recent direct writes. A database may have recorded a checkpoint of its own that relies on
            // those pages, and a cut with that record but without the pages would be corrupt.
            (true, _) => Occasion::Pause,
            // All files in doubt, so that a move to another host is exact.
            (false, 0) if service.has_ended() => Occasion::End,
            // The files with direct or asynchronous I/O, since a flush promises all earlier writes.
            (false, 0) if is_flush => Occasion::Flush,
            // An ordinary cut reads none before its pause, and further rounds do not repeat the readings of the first.
            (false, _) => return Ok(()),
        };
        if occasion == Occasion::End {
            // A failed attempt may have left copies that were made while the service had the files open. Those can lack
            // queued writes, so they are made again.
            service.draft.unsecure(|secured| secured.writer.is_some());
        }
        for ino in service.doubts.wanted(occasion).collect::<Vec<_>>() {
            // A file counts as asynchronous if its process uses such I/O for anything. But SQLite writes synchronously,
            // so a flush need not read a whole database for that. `stamps` has the databases with a write-ahead log in
            // their last cut; any other is simply read. The exemption is only for a flush, which can come often; the
            // end of a service must be exact. And it is not for `IoMode::Direct`, which is known of the file itself, so
            // that its writes can really be queued.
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

    /// Marks all names of a file as written, so that the survey does not trust its times.
    fn mark_doubt(&mut self, service: &mut ServiceCuts, ino: u64) -> Result<(), Fatal> {
        let rows = self.rows_of_inode(service, ino)?;
        if rows.is_empty() {
            // The file has left the directory. No reading could end its doubt, so it would come up again and again.
            service.doubts.forget(ino);
        }
        for (id, path) in rows {
            // If a scrub has found the file corrupt, rereading it would send the corruption to all hosts as an edit.
            if !self.view.meets(Condition::Distrusts(id)) {
                // The mark names the path of the row, which is outdated if a directory above was renamed. The survey
                // then finds the file by its inode.
                service.draft.doubted.insert(ino);
                self.mark(path, Suspicion::Written);
            }
        }
        Ok(())
    }

    /// Tells the doubts what the reading of a file has found, which ends its doubt or schedules the next reading.
    ///
    /// This runs when the log has the cut, so `logged`, the log's content for the file, is what this reading has found.
    /// Its row still has the reading before, so the two can be compared.
    pub(super) fn review_doubt(
        &self,
        service: &mut ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        logged: Option<ContentId>,
    ) -> Result<(), Fatal> {
        // A file that this attempt has not read stays as doubtful as it was.
        let Some(secured) = entry.secured() else { return Ok(()) };
        let Some(attempt) = &service.attempt else { return Ok(()) };
        let stat = &secured.stat;
        let row = self.view.rows().at_path(path)?.map(|(_, row)| row);
        // Only under the same times do other bytes prove a late write. With new times they are an ordinary one.
        let content_under_same_times = row
            .filter(|row| row.seen.as_ref().is_some_and(|seen| seen.stat.same_to_ctime(stat)))
            .and_then(|row| row.content());
        // Doubts are not stored. After a restart, only its recent times show that a file may still have queued writes;
        // taken for idle, it would not be reread in the pauses, and cuts could lack those writes. Once this run follows
        // its queue (`has_queue`), the same times must not count as new again, or the readings would not become rarer.
        let is_recent =
            !service.doubts.has_queue(stat.ino) && !is_long_unchanged(self.view.folder(), stat);
        let change = match content_under_same_times {
            // A write has landed late, so the queue is still moving and the file is watched for longer.
            Some(content) if Some(content) != logged => Change::LateBytes,
            // The readings become rarer.
            Some(_) if !is_recent => Change::Nothing,
            // New writes were submitted, which may still be queued.
            _ => Change::Times,
        };
        let reading =
            Reading { writer: secured.writer, began_ms: attempt.began_ms, size: stat.size, change };
        service.doubts.read(stat.ino, reading, self.now_ms);
        Ok(())
    }

    /// Asks the engine to reread the files that are still in doubt when cuts end. Replication file by file trusts
    /// times, so it would never send a late write, and a scrub would take that for corruption.
    pub(super) fn hand_over_doubts(
        &mut self,
        directory: &RelPath,
        ended: EndedCuts,
    ) -> Result<(), Fatal> {
        let EndedCuts { doubts, habits, draft } = ended;
        for ino in doubts.wanted(Occasion::End) {
            for (id, _) in self.rows_below(directory, &habits, ino)? {
                // Corruption that a scrub has found must not become an edit.
                if !self.view.meets(Condition::Distrusts(id)) {
                    self.effect(CutEffect::TakeAsEdit(id));
                }
            }
        }
        // The draft owns copies of files, and removing those would hold up the engine.
        self.effect(CutEffect::Discard(Box::new(draft)));
        Ok(())
    }
}
