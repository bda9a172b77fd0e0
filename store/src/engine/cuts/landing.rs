//! Writes the rows of a service's directory when the log has its cut, which is called *landing*.
//!
//! The cut came from this disk, so nothing is placed. The rows get what the cut's *draft* saw in the pause, not what
//! the disk has now: the service has gone on, and the next cut has to find its later changes. A large cut lands over
//! several passes, so that the engine can renew locks in between.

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
    /// The paths whose rows may have to go, the deepest last. Rows are removed before any is written. The rules of an
    /// ignore file belong to a directory of the log, and apply at the path of its row. So a renamed directory loses its
    /// old row first, and the rules then move to its new path.
    leaving: Vec<RelPath>,
}

impl Step<'_> {
    /// Begins the landing, because the entry that is being applied completes the cut of this directory.
    pub(super) fn cut_landed(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        self.with_service(directory, |step, service| {
            // In any other phase the draft is not the one that was sent, and the rows would claim bytes that the log
            // lacks.
            if let Some(Phase::Sending) = service.phase() {
                step.land_draft(service);
            }
            Ok(())
        })
    }

    /// Begins to write the rows. The log has what the draft has, by a cut that was just applied or because nothing
    /// differed.
    pub(super) fn land_draft(&mut self, service: &mut ServiceCuts) {
        let (Some(attempt), draft) = (&mut service.attempt, &service.draft) else { return };
        if let Phase::Sending = attempt.phase {
            // The cost of this cut decides how soon the next may follow. A patched file counts for less, since it is
            // only compared, and only on this host.
            let copied_bytes = draft.size_of(|bytes| matches!(bytes, SecuredBytes::Copy(_)))
                + draft.size_of(|bytes| matches!(bytes, SecuredBytes::Patch(_)))
                    / COMPARED_PER_COPIED;
            log::debug!(
                "event=cut directory=\"{}\" paths={} copied_bytes={copied_bytes} took_ms={}",
                service.directory,
                draft.len(),
                self.now_ms - attempt.began_ms
            );
            // This tells the engine not to place or compare the files of this entry, which came from this disk. If
            // nothing differed, there is no such entry.
            self.cuts.landed = self.view.index().position().index;
            service.pace.succeeded(attempt.began_ms, copied_bytes, self.now_ms);
            // Only now do its deletions and overwrites count towards a mass change. A cut that fails is weighed again.
            self.cuts.holds.committed(&service.directory, self.view.index());
            // The lag is measured from the oldest change in the cut.
            let since_ms = draft.since_ms.unwrap_or(attempt.began_ms);
            self.effect(CutEffect::Committed { directory: service.directory.clone(), since_ms });
        } else {
            service.pace.found_nothing(attempt.began_ms);
        }
        service.trouble = None;
        attempt.phase = Phase::Landing(Landing {
            index: self.view.index().position().index,
            leaving: draft.entries.keys().cloned().collect(),
        });
        self.then(&service.directory, Task::Land(PATHS_PER_PASS));
    }

    /// Takes one step of the landing, and schedules up to `most - 1` more. The last step ends the attempt.
    pub(super) fn land_next(
        &mut self,
        service: &mut ServiceCuts,
        most: usize,
    ) -> Result<(), Fatal> {
        let attempt = if most > 0 { service.attempt.as_mut() } else { None };
        let Some(Attempt { phase: Phase::Landing(Landing { index, leaving }), covers, .. }) =
            attempt
        else {
            // This pass has done its share. Another thread removes the copies, since that takes a while.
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
                // The row is about to match the log. A path that stayed *uneven* would be read and compared in vain
                // when cuts end.
                directory.uneven.remove(&path);
            }
            entry.iter().try_for_each(|entry| self.land_entry(service, &path, entry, index))?;
            // A copy or a patch owns a file, which is removed when the entry is dropped. Doing that here would hold up
            // the engine, so those entries are left to another thread.
            service.landed_copies.extend(entry.filter(|entry| {
                entry.secured().is_some_and(|secured| {
                    matches!(secured.bytes, SecuredBytes::Copy(_) | SecuredBytes::Patch(_))
                })
            }));
        } else {
            service.attempt = None;
            service.draft = CutDraft::default();
            if let Some(directory) = self.cuts.directory_of(&service.directory) {
                // `covers` is the number of the last flush whose writes this cut has. Only now are those flushes
                // satisfied, with the rows up to date.
                directory.covered = covers;
            }
        }
        self.then(&service.directory, Task::Land(most - 1));
        Ok(())
    }

    /// Removes the rows at and below a path that the cut has no use for, and forgets what was known of the former file.
    fn clear_path(&mut self, service: &mut ServiceCuts, path: &RelPath) -> Result<(), Fatal> {
        let entry = service.draft.entries.get(path).and_then(Option::as_ref);
        // The noted state of an SQLite write-ahead log is outdated if the database is gone, replaced or read anew. The
        // next survey would otherwise judge by it whether there are new commits.
        if entry.is_none_or(|entry| entry.is_new || entry.secured().is_some()) {
            service.habits.stamps.remove(path);
        }
        let Some((id, row)) = self.view.rows().at_path(path)? else { return Ok(()) };
        if let Some(Seen { stat, .. }) = &row.seen
            && service.habits.names_of(stat.ino).next().is_none()
        {
            // The draft has this inode at no path, so it need not be reread for late writes any more. A file that was
            // only renamed, or has another link, keeps its doubt. A late write changes no time, so no cut would find it
            // otherwise.
            service.doubts.forget(stat.ino);
        }
        // The path is gone, or a directory has become a file. Either way the rows below it would stand for files that
        // the cut has deleted. Any other row is simply overwritten later.
        if entry
            .is_none_or(|entry| row.is_seen_directory() && entry.seen.stat.kind != Kind::Directory)
        {
            self.effect(CutEffect::DropRows(id));
            // Placing the deletion could remove what the service has made there since. But a change by a client or a
            // scrub (`to_place`) still has to reach the folder.
            if let Some(base) = row.base.filter(|base| !self.cuts.to_place.contains_key(&base.id)) {
                self.effect(CutEffect::CancelPlacing(base.id));
            }
        }
        Ok(())
    }

    /// Writes the row for one entry of the draft. `index` is the entry of the log that has the cut.
    fn land_entry(
        &mut self,
        service: &mut ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        index: Index,
    ) -> Result<(), Fatal> {
        let mut seen = entry.seen.clone();
        // A version that a client has written since the cut says nothing about the bytes on this disk.
        let record = self.view.index().record_at(path)?.filter(|record| record.changed <= index);
        // The row leads from the inode to this path from now on, so the name need not stay in memory, unless it is one
        // of several hard links.
        service.habits.forget_sole_name(path, Some(seen.stat));
        // A file that was read while it was open for writing may get late bytes under the same times. This decides
        // whether and when it is read again.
        self.review_doubt(service, path, entry, content_of(record.as_ref()))?;
        // The row serves as a cache: a file with these times has this content. That is true if the log's content came
        // from this file or is the one that it was known to have, and if its times would show a further write. If
        // either fails, later surveys would trust the row, and the real bytes would never be sent. `Trust::Nothing` is
        // the mark of a file whose times may hide a write.
        let is_logged = entry.has_new_bytes()
            || content_of(record.as_ref()) == entry.origin.as_ref().map(|origin| origin.content);
        // An entry without secured bytes was not read for this cut, since it is known to have its origin's content or
        // is no regular file. So no read has put its times in doubt.
        let times_show_writes =
            entry.secured().is_none_or(|secured| secured.trust != Trust::Nothing);
        // A directory or a symlink has its body from the survey. The test of the kind is only defensive.
        if seen.body.is_none() && is_logged && times_show_writes {
            seen.body = record.map(|record| record.body).filter(|body| seen.has_kind_of(body));
        }
        // The row has no content, so the next cut reads the file again.
        if seen.body.is_none() {
            self.mark(path.clone(), Suspicion::Unknown);
        }
        // The cut has the commits of this write-ahead log. Its stamp lets the next survey tell whether there are more.
        // Without such a log, a commit changes the times of the database itself.
        if let Some(database) = entry.secured().and_then(|secured| secured.database.as_ref())
            && database.stamp.wal.is_some()
        {
            service.habits.stamps.insert(path.clone(), database.stamp);
        }
        self.effect(CutEffect::WriteRow(path.clone(), Box::new(seen)));
        Ok(())
    }
}
