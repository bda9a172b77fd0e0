//! Decides whether unexpected bytes in a file are an edit or *rot*: corruption by the disk, under unchanged size and
//! times.
//!
//! Both mistakes cost data. Rot that is taken for an edit replaces the sound version on all nodes, and an edit that is
//! taken for rot is undone by the repair.
//!
//! Whoever reads such bytes, the file is a [suspect](super::suspects) first. Its row keeps the expected content, and
//! nothing is proposed for it. Once the watcher has reported all earlier events, the bytes are rot if a write can be
//! excluded. In doubt they are an edit.

use std::collections::BTreeSet;

use pickbox_fs::FolderError;
use pickbox_fs::lease::Lease;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::cuts::open::IoMode;
use pickbox_types::observation::{Hint, Question};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use super::ROTTEN_MAX;
use super::evidence::{WriteRisk, shows_writes};
use super::suspects::RotSuspect;
use crate::contents::UNREADABLE;
use crate::contents::live_file::is_damage;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::is_long_unchanged;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;
use crate::locate::LocalFile;
use crate::placed::{LocalId, Placed, Seen};

/// How often the verdict waits for the events of a file that has changed again. A file that keeps changing is in use,
/// so it then counts as edited.
const ROUNDS_MAX: u32 = 4;
/// Files of the log, and pending rows, among which the names of an inode are looked for.
const CANDIDATES_MAX: usize = 4_096;

/// The verdict on a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RotVerdict {
    /// No program can have written the bytes, so the file is repaired.
    Rot,
    /// A write cannot be excluded, so the bytes are sent.
    Edit,
    /// The file has changed since its row was written, so more events are on their way.
    Later,
    /// The file cannot be examined now, as when the daemon has no descriptor left. That is no sign of a write.
    Unknown,
}

/// Why unexpected bytes in a file cannot be taken for rot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NotRot {
    /// A program had the file open for writing, or it changed unwatched.
    HadWriter,
    /// A service had it open for writing when it was last read, so its times do not prove its bytes.
    OpenInService,
    /// The log never had the expected content, so no other node has a copy to repair it with.
    NoVersion,
    /// It is a replaced file in quarantine, which is kept there because a program may still write to it.
    InQuarantine,
    /// Its mode forbade reading it, so the expected content was only assumed. Such a row has a change time of zero.
    NeverRead,
    /// It changed just before the last stop. A second write in the same tick of the clock would have left no trace.
    Racy,
    /// It is ignored, so its writes are not followed.
    Ignored,
}

impl Engine {
    /// The worker read other bytes in a file than its row says, or could not read it.
    pub(in crate::engine) fn rot_found(
        &mut self,
        file: &LocalFile,
        found: ContentId,
    ) -> Result<(), Fatal> {
        let is_as_read = |row: &Placed| {
            row.content() == Some(file.content)
                && row.seen.as_ref().is_some_and(|seen| seen.stat.same_to_ctime(&file.stat))
        };
        // If the row has changed since, the worker compared the file with an outdated content.
        let Some(row) = self.row(file.row)?.filter(is_as_read) else { return Ok(()) };
        if self.suspect_rot(file.row, &row, found, None)? {
            return Ok(());
        }
        // The file does not count as rotten, so it is not repaired. What is left is to send its bytes, or to report it.
        let finding = match self.cuts.doubt_about(file.stat.ino) {
            // There are no bytes to send.
            _ if found == UNREADABLE => {
                "cannot be read, and is not replaced because it may have been edited: check the disk, and restore \
                 the file"
            }
            // The writes of this service raise events, so the bytes may well be corrupt. They are not sent on this
            // finding.
            Some(IoMode::Synchronous) => {
                "differs from the last cut under the same times, and is not replaced because its service has had it \
                 open for writing. It is sent when the service stops: check the disk, and restore the service if the \
                 file is corrupt"
            }
            // Such writes can land without an event, after the times were set.
            Some(IoMode::Asynchronous | IoMode::Direct) => return self.take_as_edit(file.row),
            // This is the hidden write for which the file was to be read.
            None if self.scrubs.doubts.risk(file.row).is_some() => {
                return self.take_as_edit(file.row);
            }
            // The file is ignored, in quarantine, racy, was never read, or has a content that the log lacks (`NotRot`).
            // Nothing is done on this finding: it is left to the scan, the sweep or the proposal that reads it next.
            None => return Ok(()),
        };
        self.scrubs.problems.add(format!("{}: {finding}", file.path));
        Ok(())
    }

    /// The watcher read the hash `found` in a file whose size and times are as before. Returns whether it may be rot.
    pub(in crate::engine) fn suspects_rot(
        &mut self,
        id: LocalId,
        row: &Placed,
        found: ContentId,
        hint: Hint,
    ) -> Result<bool, Fatal> {
        let (Some(_), Some(seen)) = (row.content(), &row.seen) else { return Ok(false) };
        // An event shows a write, or the file is still open for writing (`HOT`). `has` asks for either.
        if hint.has(Hint::WROTE.with(Hint::HOT)) {
            return Ok(false);
        }
        // Equal times exclude a write if they are so old that its event would have come, or if a write would have changed
        // them. The second does not hold for a look that the engine asked for: it also asks after it has discarded a look,
        // which may have been of a write.
        let excludes_write = is_long_unchanged(&self.disk.folder, &seen.stat)
            || (shows_writes(&seen.stat) && !hint.has(Hint::ASKED))
            // These bytes await their verdict already. A second look must not put them into the row as an edit.
            || self.scrubs.suspects.get(id).is_some_and(|suspect| suspect.found == found);
        // The first scan finds edits from while the daemon was down, which had no events.
        Ok(excludes_write && self.has_scanned() && self.suspect_rot(id, row, found, None)?)
    }

    /// The file of a row was read for a proposal, and had this `stat` and hash. Returns whether it may be rotten.
    pub(in crate::engine) fn suspects_rot_in_change(
        &mut self,
        id: LocalId,
        row: &Placed,
        stat: &Stat,
        found: ContentId,
    ) -> Result<bool, Fatal> {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return Ok(false) };
        // The expected hash shows a sound file. Another inode, size or modification time shows an ordinary edit, which
        // a repair must not undo.
        if content == found || !seen.stat.same_content_hint(stat) {
            return Ok(false);
        }
        // A write in the same tick as the last one keeps the times, and its event may still be on its way. That is
        // excluded if modification and change time differ (`shows_writes`), since a write makes them equal, or if they
        // are old. A newer change time in `stat` decides nothing here, since the verdict waits for its event.
        if !shows_writes(&seen.stat) && !is_long_unchanged(&self.disk.folder, &seen.stat) {
            return Ok(false);
        }
        // The row of a database in use has the content of a consistent copy, which the file itself need not equal.
        // `has` covers those that are tracked, and `needs_database_copy` one that is in use and not tracked yet.
        if self.databases.has(id) || self.needs_database_copy(row) {
            return Ok(false);
        }
        self.suspect_rot(id, row, found, None)
    }

    /// Checks a row that has kept its content unread, through a rename or a link, say. `found` is the file's hash if it
    /// was read, and `risk` says why it may have been written. Other bytes make the file a suspect or an edit.
    pub(in crate::engine) fn test_kept_content(
        &mut self,
        id: LocalId,
        row: &Placed,
        found: Option<ContentId>,
        risk: Option<WriteRisk>,
    ) -> Result<(), Fatal> {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return Ok(()) };
        let found = match (found, risk) {
            // Reading a large file here would stop the engine, so the worker reads it later.
            (None, Some(risk)) if seen.stat.size > INLINE_BYTES_MAX => {
                self.scrubs.doubts.insert(id, row, risk, self.clock.now_ms);
                None
            }
            (None, Some(_)) => self.hash_small(row),
            // The file was read already, or there is no risk. Without one, no write can hide, and rot is left to
            // scrubs.
            _ => found,
        };
        match found.filter(|found| *found != content) {
            Some(found) if !self.suspect_rot(id, row, found, risk)? => self.take_as_edit(id),
            _ => Ok(()),
        }
    }

    /// The hash of the small file of a row, or [`UNREADABLE`]. `None` if it has changed or may not be read.
    pub(in crate::engine) fn hash_small(&mut self, row: &Placed) -> Option<ContentId> {
        let seen = row.seen.as_ref()?;
        match self.dir(row.parent).ok()?.read_small(&row.name, INLINE_BYTES_MAX) {
            Ok((stat, Some(data))) if stat.same_content_hint(&seen.stat) => {
                Some(ContentId::of(&data))
            }
            Err(error) if is_damage(error.errno()) => Some(UNREADABLE),
            _ => None,
        }
    }

    /// Makes a file a suspect, or confirms rot that is known. False if the bytes with the hash `found` are an edit.
    pub(in crate::engine) fn suspect_rot(
        &mut self,
        id: LocalId,
        row: &Placed,
        found: ContentId,
        risk: Option<WriteRisk>,
    ) -> Result<bool, Fatal> {
        let (Some(expected), Some(seen)) = (row.content(), &row.seen) else { return Ok(false) };
        // Its rot is confirmed, and its repair is under way. A write that comes now is not lost: the file is looked at
        // when it has been exchanged, like any replaced file.
        if self.is_being_replaced(row) {
            return Ok(true);
        }
        let risk = risk.max(self.scrubs.doubts.risk(id));
        let may_be_written = risk == Some(WriteRisk::Writer);
        // Exactly the known rotten bytes are no edit, even after a writer. `confirm_rot` repairs with the row's content
        // (`expected`). If that is not the one that rotted, this is a new finding, and goes through the tests below.
        if self.scrubs.known.sound_content(&seen.stat, found) == Some(expected)
            // That a file is still unreadable says nothing about its other bytes, which the writer may have changed.
            && !(may_be_written && found == UNREADABLE)
        {
            self.confirm_rot(id, row, found)?;
            return Ok(true);
        }
        if self.why_not_rot(id, row, seen, may_be_written)?.is_some() {
            return Ok(false);
        }
        // A file that is a suspect already only has its entry replaced, so the limit does not apply to it.
        if self.scrubs.suspects.len() < ROTTEN_MAX || self.scrubs.suspects.get(id).is_some() {
            self.scrubs.suspects.insert(id, RotSuspect { expected, found, risk, rounds: 0 });
        } else {
            // It is still no edit. A later scrub finds it again.
            self.report_too_much_rot(id)?;
        }
        Ok(true)
    }

    /// Why unexpected bytes in the file of a row cannot be rot; `None` if they may be.
    fn why_not_rot(
        &mut self,
        id: LocalId,
        row: &Placed,
        seen: &Seen,
        may_be_written: bool,
    ) -> Result<Option<NotRot>, Fatal> {
        let is_version = match &seen.body {
            Some(body) if row.base.as_ref().is_some_and(|base| base.view.body == *body) => true,
            Some(body) => self.is_content_known(body)?,
            None => false,
        };
        Ok(if may_be_written {
            Some(NotRot::HadWriter)
        } else if self.cuts.doubt_about(seen.stat.ino).is_some() {
            Some(NotRot::OpenInService)
        } else if !is_version {
            Some(NotRot::NoVersion)
        } else if row.parent == LocalId::QUARANTINE {
            Some(NotRot::InQuarantine)
        } else if seen.stat.ctime == Time::default() {
            Some(NotRot::NeverRead)
        } else if self.lifecycle.racy.has(id, seen) {
            Some(NotRot::Racy)
        } else if self.is_ignored_row(id, row)? {
            Some(NotRot::Ignored)
        } else {
            None
        })
    }

    /// Asks the watcher to report the events from before the suspects were read.
    pub(super) fn ask_about_suspects(&mut self) {
        if let Some(barrier) = self.scrubs.suspects.next_barrier(self.clock.now_ms) {
            self.out.push_back(Outgoing::Watch(WatchRequest::Flush(Question::Rot(barrier))));
        }
    }

    /// Takes the watcher's answer to a question about the suspects.
    pub(in crate::engine) fn suspects_flushed(&mut self, number: u64) -> Result<(), Fatal> {
        if !self.has_scanned() || !self.lifecycle.suspects.is_empty() {
            // The start may still find an edit, or the damage of a power outage (`lifecycle.suspects` are the files
            // that it may have damaged, not those of this module). The question is repeated.
            return Ok(());
        }
        for (id, suspect) in self.scrubs.suspects.answered(number) {
            // If the row has another content by now, an event has shown an edit, and nothing is left to decide.
            let row = self.row(id)?.filter(|row| row.content() == Some(suspect.expected));
            let verdict = row.as_ref().map(|row| self.judge_suspect(id, row, suspect));
            let verdict = verdict.transpose()?;
            // It stays a suspect until the question is repeated. If this counted as a round, its rot would be sent.
            if verdict == Some(RotVerdict::Unknown) {
                continue;
            }
            self.scrubs.suspects.remove(id);
            match row.zip(verdict) {
                Some((row, RotVerdict::Rot)) => self.confirm_rot(id, &row, suspect.found)?,
                Some((_, RotVerdict::Later)) if suspect.rounds < ROUNDS_MAX => {
                    let rounds = suspect.rounds + 1;
                    self.scrubs.suspects.insert(id, RotSuspect { rounds, ..suspect });
                }
                Some(_) => self.take_as_edit(id)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Judges a suspect once the events from before its reading have come.
    fn judge_suspect(
        &mut self,
        id: LocalId,
        row: &Placed,
        suspect: RotSuspect,
    ) -> Result<RotVerdict, Fatal> {
        // Only defensive: the caller passes a row with a content, and that has `seen`.
        let Some(known) = row.seen.as_ref().map(|seen| seen.stat) else {
            return Ok(RotVerdict::Edit);
        };
        let file = match self.dir(row.parent).and_then(|dir| dir.open_read(&row.name)) {
            Ok(file) => file,
            // The damage that made it a suspect may last for good, and a scrub would wait for it. No other bytes were
            // read in this file, so it is read anew after the last round, and reported if that fails.
            Err(error) if suspect.found == UNREADABLE && is_damage(error.errno()) => {
                return Ok(RotVerdict::Later);
            }
            Err(FolderError::Other { .. }) => return Ok(RotVerdict::Unknown),
            // A user has renamed, deleted, replaced or closed it, and that event is still to come.
            Err(_) => return Ok(RotVerdict::Later),
        };
        let Ok(now) = file.stat() else { return Ok(RotVerdict::Unknown) };
        let risk = suspect.risk.max(self.scrubs.doubts.risk(id));
        // A writer was seen, has it open now, or is a service that had it open. A writer with a mapping changes no time
        // until its pages are written back. Where the lease cannot tell, only events and times decide. The repair keeps
        // the former bytes in the history.
        if risk == Some(WriteRisk::Writer)
            || file.lease() == Lease::Busy
            || self.cuts.doubt_about(now.ino).is_some()
        {
            return Ok(RotVerdict::Edit);
        }
        // `ln a b; rm a` moves the change time without an event for `b`, and so does `ln b c`. Waiting for one is useless.
        // With a risk, the name that came or went may have been used for a write, so the change is not excused.
        let has_other_names = risk.is_none() && now.nlink != known.nlink;
        let is_unchanged =
            now.same_to_ctime(&known) || (has_other_names && now.same_content_hint(&known));
        if !is_unchanged {
            return Ok(RotVerdict::Later);
        }
        // The only risk left is a write through another name. That raises no event if the name is outside the folder.
        // Bytes that were confirmed as rot in this inode, as under another of its names, do not count as such a write.
        // Sending them would replace the sound version on all nodes.
        let is_known = self.scrubs.known.sound_content(&now, suspect.found).is_some();
        // With any other bytes, such a write is excluded only if all names are watched.
        let is_rot = risk.is_none() || is_known || self.has_all_names(&now, suspect.expected)?;
        Ok(if is_rot { RotVerdict::Rot } else { RotVerdict::Edit })
    }

    /// Whether every name of an inode is a file of the folder that has this content and had no writer.
    fn has_all_names(&mut self, stat: &Stat, content: ContentId) -> Result<bool, Fatal> {
        // Each name is a file of the log with this content, or a new link that is still pending.
        let mut ids: BTreeSet<_> = self.pending.ids().take(CANDIDATES_MAX).collect();
        ids.extend(self.scrubs.suspects.ids());
        for file in self.index.holders_of_content(content, CANDIDATES_MAX)? {
            ids.extend(self.row_of(file)?);
        }
        let mut names = 0;
        for id in ids {
            let Some(row) = self.row(id)? else { continue };
            let is_name = row.seen.as_ref().is_some_and(|seen| seen.stat.same_content_hint(stat))
                // A name that is unread, or has other bytes in its row, may be the one that was written to.
                && row.content() == Some(content);
            // A write through a name that is in quarantine, gone or ignored would not have been noticed.
            let excludes_write = is_name
                && row.parent != LocalId::QUARANTINE
                && !self.pending.is_missing(id)
                // A writer of this name may have made the bytes, and a repair would undo its edit.
                && self.scrubs.doubts.risk(id) != Some(WriteRisk::Writer)
                && !self.is_ignored_row(id, &row)?;
            names += u32::from(excludes_write);
        }
        Ok(names >= stat.nlink)
    }

    /// Makes a row forget its content, so that its file is read anew and its bytes count as an edit.
    pub(in crate::engine) fn take_as_edit(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.scrubs.doubts.remove(id);
        self.scrubs.suspects.remove(id);
        self.forget_content(id)?;
        self.settle(id)
    }
}
