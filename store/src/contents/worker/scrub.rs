//! Scrubs: reads files and old versions, and compares them with their hashes. The engine repairs rotten files.
//!
//! Several passes can be under way. What a peer, a client or the engine doubts comes first, then the scrub that an admin
//! ordered, then the slow one in the background.

use std::num::NonZeroU64;
use std::time::Duration;

use pickbox_fs::lease::Lease;
use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::scrub::{ScrubKind, ScrubReport};
use pickbox_types::time::Time;
use rustix::io::Errno;

use super::ContentWorker;
use super::chunk_lists::ChunkReader;
use super::content_file::ContentFile;
use super::scrubber::{FsckStep, ScrubPass, ScrubStep, Subject};
use crate::contents::chunks::Chunk;
use crate::contents::history::Damage;
use crate::contents::live_file::{LiveFile, ReadError};
use crate::contents::machine::TICK;
use crate::contents::{ContentEvent, UNREADABLE};
use crate::locate::LocalFile;
use crate::sqlite::files::is_database_with_wal;

/// The pace of the scrub in the background, in bytes a second.
const BACKGROUND_BYTES: u64 = 2 * 1024 * 1024;
/// What any step counts at that pace, for the seek.
const STEP_BYTES_MIN: u64 = 128 * 1024;

impl ContentWorker {
    /// Reads the files that hold a content.
    pub(super) fn verify(&mut self, content: ContentId) {
        self.stop_serving(content);
        let files = self.holders(content).into_iter().map(|file| Subject::File(Box::new(file)));
        let pass = self.scrubber.doubted.get_or_insert_default();
        for subject in [Subject::Version(content)].into_iter().chain(files) {
            pass.add(subject);
        }
    }

    /// Reads the old versions that may not have been on the disk at a power outage.
    pub(super) fn verify_after_cut(&mut self, noticed: Time) {
        self.scrubber.after_cut = Some(pass_over(self.parts.history.at_risk_in_cut(noticed).ok()));
    }

    /// Reads the objects that have the contents of current files.
    pub(super) fn verify_copies(&mut self, snapshot: Index) {
        let copies =
            self.parts.history.objects_with(|it| self.parts.catalog.is_current(it).unwrap_or(true));
        self.scrubber.copies = Some((snapshot, pass_over(copies.ok())));
    }

    /// Reads one file for the engine, from its start: a reading that has begun may be past a write.
    pub(super) fn check(&mut self, file: Box<LocalFile>) {
        let (pass, subject) = (self.scrubber.checked.get_or_insert_default(), Subject::File(file));
        pass.confirms = true;
        pass.reading.take_if(|(read, _)| *read == subject);
        pass.add(subject);
    }

    /// Begins the scrub that an admin ordered.
    pub(super) fn order_scrub(&mut self, kind: ScrubKind) {
        let mut pass = ScrubPass { drops_cache: true, ..self.whole_pass() };
        pass.report.kind = kind;
        if kind == ScrubKind::Fsck {
            pass.steps.extend(FsckStep::ALL.map(ScrubStep::Fsck));
        }
        self.scrubber.ordered = Some(pass);
        self.patches.check();
    }

    /// A pass over everything. Each run begins at another row, so that restarts do not keep it from the last ones.
    fn whole_pass(&self) -> ScrubPass {
        let end = self.parts.catalog.rows_end().unwrap_or(u64::MAX);
        let first = self.parts.incarnation.get().checked_rem(end).unwrap_or_default();
        let rows = [first..end, 0..first].map(ScrubStep::Rows);
        let steps = rows.into_iter().chain((0..=u8::MAX).map(ScrubStep::Group)).collect();
        ScrubPass { steps, ..ScrubPass::default() }
    }

    /// Does one step of the most urgent pass. Returns whether one was due.
    pub(super) fn scrub(&mut self, now: Duration) -> bool {
        if let Some(mut pass) = self.scrubber.doubted.take() {
            self.scrubber.doubted = self.step_pass(&mut pass).then_some(pass);
        } else if let Some(mut pass) = self.scrubber.checked.take() {
            self.scrubber.checked = self.step_pass(&mut pass).then_some(pass);
        } else if let Some(mut pass) = self.scrubber.after_cut.take() {
            self.scrubber.after_cut = self.step_pass(&mut pass).then_some(pass);
            if self.scrubber.after_cut.is_none() {
                self.notify(ContentEvent::VerifiedAfterOutage);
            }
        } else if let Some((snapshot, mut pass)) = self.scrubber.copies.take() {
            self.scrubber.copies = self.step_pass(&mut pass).then_some((snapshot, pass));
            if self.scrubber.copies.is_none() {
                self.notify(ContentEvent::VerifiedCopies(snapshot));
            }
        } else if let Some(mut pass) =
            self.scrubber.ordered.take_if(|it| it.has_steps() || !self.patches.is_checking)
        {
            pass.report.done = !self.step_pass(&mut pass);
            if pass.report.done {
                self.report_patches(&mut pass.report);
            }
            if pass.report.done || now >= self.scrubber.reported_at + TICK {
                self.scrubber.reported_at = now;
                self.notify(ContentEvent::Scrubbed(Box::new(pass.report.clone())));
            }
            self.scrubber.ordered = (!pass.report.done).then_some(pass);
        } else if self.scrubber.deadline().is_some_and(|due| due <= now) {
            self.scrub_in_background(now);
        } else {
            return false;
        }
        true
    }

    /// Adds what the check of the patches has found.
    fn report_patches(&mut self, report: &mut ScrubReport) {
        report.bytes += std::mem::take(&mut self.patches.checked_bytes);
        for version in std::mem::take(&mut self.patches.found_damaged) {
            report.repaired.add(format!(
                "the patch of the version {version} was corrupt, and is being requested from the other hosts"
            ));
        }
    }

    fn scrub_in_background(&mut self, now: Duration) {
        let mut pass = self.scrubber.background.take().unwrap_or_else(|| self.whole_pass());
        let (before, was_reading) = (pass.report.bytes, pass.reading.is_some());
        if !self.step_pass(&mut pass) {
            let ScrubReport { files, versions, bytes, .. } = pass.report;
            log::info!("event=scrubbed files={files} versions={versions} bytes={bytes}");
            self.patches.check();
            self.scrubber.pacer.free_at =
                now.saturating_add(self.scrubber.interval.unwrap_or_default());
            return;
        }
        if was_reading {
            let bytes = (pass.report.bytes - before).max(STEP_BYTES_MIN);
            self.scrubber.pacer.charge(bytes, NonZeroU64::new(BACKGROUND_BYTES), now);
        }
        self.scrubber.background = Some(pass);
    }

    /// Returns whether there was a step left.
    fn step_pass(&mut self, pass: &mut ScrubPass) -> bool {
        let ScrubPass { steps, reading, drops_cache, confirms, report } = pass;
        if let Some((subject, mut reader)) = reading.take() {
            let before = reader.chunker.offset();
            // The index gives no hints here: it is checked too.
            let read = self.with_buffer(|_, buffer| reader.step(buffer, |_| Vec::new()));
            report.bytes += reader.chunker.offset() - before;
            match read {
                Ok(None) => *reading = Some((subject, reader)),
                Ok(Some(found)) => {
                    if let Subject::File(file) = &subject
                        && file.content == found
                        && (self.damaged.remove(found, &file.stat) || *confirms)
                    {
                        self.notify(ContentEvent::Sound(file.row));
                    }
                    self.judge(subject, &reader, found, report);
                }
                Err(ReadError::Damaged(why)) => {
                    subject.log_unreadable(&why);
                    self.judge(subject, &reader, UNREADABLE, report);
                }
                Err(error) => subject.not_read(error, report),
            }
            return true;
        }
        let Some(step) = steps.pop_front() else { return false };
        let mut next = Vec::new();
        match step {
            ScrubStep::Read(subject) => match self.open_subject(&subject) {
                Ok(file) => {
                    if *drops_cache {
                        file.file().write_behind(0, file.size());
                    }
                    let mut reader = ChunkReader::new(file);
                    reader.chunker.name_like(subject.content());
                    *reading = Some((subject, reader));
                }
                Err(error) => subject.not_read(error, report),
            },
            ScrubStep::Rows(mut rows) => match self.parts.catalog.next_files(&mut rows) {
                Ok(files) => {
                    next.extend(
                        files
                            .into_iter()
                            .map(|file| ScrubStep::Read(Subject::File(Box::new(file)))),
                    );
                    next.extend((!rows.is_empty()).then_some(ScrubStep::Rows(rows)));
                }
                Err(error) => report.problems.add(format!("the index cannot be read: {error}")),
            },
            ScrubStep::Group(byte) => match self.parts.history.group(byte) {
                Ok(names) => {
                    for name in names {
                        match name {
                            Ok(content) => next.push(ScrubStep::Read(Subject::Version(content))),
                            Err(name) if report.kind == ScrubKind::Fsck => {
                                report.problems.add(format!(
                                    "history/{byte:02x}/{name} in the work directory is not an \
                                 old version and will never be cleaned up: move or delete it"
                                ));
                            }
                            Err(_) => {}
                        }
                    }
                }
                Err(error) => report.problems.add(format!("the history cannot be listed: {error}")),
            },
            ScrubStep::Fsck(step) => next.extend(self.fsck(step, report).map(ScrubStep::Fsck)),
        }
        next.into_iter().rev().for_each(|step| steps.push_front(step));
        true
    }

    fn open_subject(&self, subject: &Subject) -> Result<ContentFile, ReadError> {
        match subject {
            // The content of its row includes the log.
            Subject::File(file)
                if is_database_with_wal(&self.parts.folder, &file.path, &file.stat) =>
            {
                Err(ReadError::Changed)
            }
            Subject::File(file) => {
                let folder = &self.parts.folder;
                // A mount is reported once, by the check of the folder, and not for each file that it hides.
                let is_hidden =
                    || folder.look(&file.path).known().is_err_and(|it| it.errno() == Errno::XDEV);
                let opened = LiveFile::open(folder, &file.path, file.stat).map(ContentFile::Live);
                opened.map_err(|error| if is_hidden() { ReadError::Changed } else { error })
            }
            Subject::Version(content) => self
                .parts
                .history
                .open_object(*content)
                .map(ContentFile::Ours)
                .ok_or(ReadError::Changed),
        }
    }

    /// A file has the hash `found`, or is [`UNREADABLE`].
    fn judge(
        &mut self,
        subject: Subject,
        reader: &ChunkReader,
        found: ContentId,
        report: &mut ScrubReport,
    ) {
        let (count, expected) = match &subject {
            Subject::File(file) => (&mut report.files, file.content),
            Subject::Version(content) => (&mut report.versions, *content),
        };
        *count += 1;
        let handle = reader.file.file();
        // Writes through a mapping change no time until they are written back.
        let is_untouched = |file: &LocalFile| {
            handle.lease() != Lease::Busy
                && handle
                    .stat()
                    .is_ok_and(|it| it.same_to_ctime(&file.stat) || it.is_newly_linked(&file.stat))
        };
        match subject {
            _ if found == expected => {
                if let (false, Ok(stat)) = (self.damaged.is_empty(), handle.stat()) {
                    self.damaged.remove(found, &stat);
                }
                self.check_list(found, reader.chunker.chunks(), report);
            }
            Subject::Version(content) if found == UNREADABLE => {
                self.stop_serving(content);
                if let Ok(stat) = handle.stat() {
                    self.damaged.insert(content, stat, found);
                }
                self.notify(ContentEvent::Unreadable(content));
            }
            Subject::Version(content) => self.drop_version(content, report),
            Subject::File(file) if is_untouched(&file) => {
                self.stop_serving(file.content);
                self.damaged.insert(file.content, file.stat, found);
                self.notify(ContentEvent::Rotten { file, found });
            }
            Subject::File(_) => report.skipped += 1,
        }
    }

    /// Adds the list of a sound content to the index, or replaces a wrong one.
    fn check_list(&mut self, content: ContentId, chunks: &[Chunk], report: &mut ScrubReport) {
        if chunks.last().map_or(0, Chunk::end) <= INLINE_BYTES_MAX {
            return;
        }
        let wrong = self.parts.chunks.read(|tables| {
            let Some(number) = tables.number(content)? else { return Ok(None) };
            Ok((!tables.has_chunks(number, chunks)?).then_some(number))
        });
        if let Some(number) = wrong {
            self.parts.chunks.remove(number);
            report
                .repaired
                .add(format!("the chunk list of {content} was wrong, and is being rebuilt"));
        }
        self.parts.chunks.add(content, chunks.to_vec());
    }

    fn drop_version(&mut self, content: ContentId, report: &mut ScrubReport) {
        self.stop_serving(content);
        match self.parts.history.drop_damaged(content) {
            Ok(damage) => {
                report.repaired.add(match damage {
                    Damage::Corruption => format!(
                        "the old version {content} was corrupt and was removed from this host; \
                         other hosts may still have it"
                    ),
                    Damage::Write => format!(
                        "a program has written to the old version {content}, probably through the mount of a \
                         single file; that file was set aside, and `pickbox status` shows where it is now"
                    ),
                });
                self.notify(ContentEvent::Corrupt(content));
            }
            Err(error) => {
                log::warn!("cannot remove a corrupt old version: {error}");
                report.problems.add(format!(
                    "the old version {content} is corrupt and cannot be removed: {error}"
                ));
            }
        }
    }
}

/// A pass over these objects of the history, or over all if they could not be listed.
fn pass_over(contents: Option<Vec<ContentId>>) -> ScrubPass {
    let steps = match contents {
        Some(contents) => contents.into_iter().map(Subject::Version).map(ScrubStep::Read).collect(),
        None => (0..=u8::MAX).map(ScrubStep::Group).collect(),
    };
    ScrubPass { steps, ..ScrubPass::default() }
}
