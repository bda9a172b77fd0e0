//! Decides whether unexpected bytes in a file are rot or an edit.
//!
//! Whoever reads them, the file is a [suspect](super::suspects) first. Its row keeps the expected content, and nothing
//! is proposed for it. Once the watcher has reported all earlier events, the bytes are rot if a write can be excluded.

use std::collections::BTreeSet;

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
use crate::placed::{LocalId, Placed};

/// How often the verdict waits for the events of a file that has changed again. Then it counts as edited.
const ROUNDS_MAX: u32 = 4;
/// Files of the log, and pending rows, among which the names of an inode are looked for.
const CANDIDATES_MAX: usize = 4_096;

/// The verdict on a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RotVerdict {
    Rot,
    Edit,
    /// The file has changed since its row was written, so more events are on their way.
    Later,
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
        let Some(row) = self.row(file.row)?.filter(is_as_read) else { return Ok(()) };
        if self.suspect_rot(file.row, &row, found, None)? {
            return Ok(());
        }
        let finding = match self.cuts.doubt_about(file.stat.ino) {
            _ if found == UNREADABLE => {
                "cannot be read, and is not replaced because it may have been edited: check the disk, and restore \
                 the file"
            }
            Some(IoMode::Synchronous) => {
                "differs from the last cut under the same times, and is not replaced because its service has had it \
                 open for writing. It is sent when the service stops: check the disk, and restore the service if the \
                 file is corrupt"
            }
            Some(IoMode::Asynchronous | IoMode::Direct) => return self.take_as_edit(file.row),
            None if self.scrubs.doubts.risk(file.row).is_some() => {
                return self.take_as_edit(file.row);
            }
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
        if hint.has(Hint::WROTE.with(Hint::HOT)) {
            return Ok(false);
        }
        // The engine also asks after it has discarded a look, which may have been of a write.
        let is_certain = is_long_unchanged(&self.disk.folder, &seen.stat)
            || shows_writes(&seen.stat) && !hint.has(Hint::ASKED)
            || self.scrubs.suspects.get(id).is_some_and(|suspect| suspect.found == found);
        Ok(is_certain && self.has_scanned() && self.suspect_rot(id, row, found, None)?)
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
        Ok(content != found
            && seen.stat.same_content_hint(stat)
            && (shows_writes(&seen.stat) || is_long_unchanged(&self.disk.folder, &seen.stat))
            // The content of these rows is that of a copy.
            && !self.databases.has(id)
            && !self.needs_database_copy(row)
            && self.suspect_rot(id, row, found, None)?)
    }

    /// A row has kept its content although the file may have been written. This has the file read, unless its hash is
    /// `found` already, and decides about other bytes.
    pub(in crate::engine) fn test_kept_content(
        &mut self,
        id: LocalId,
        row: &Placed,
        found: Option<ContentId>,
        risk: Option<WriteRisk>,
    ) -> Result<(), Fatal> {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return Ok(()) };
        let found = match risk.filter(|_| found.is_none()) {
            Some(risk) if seen.stat.size > INLINE_BYTES_MAX => {
                self.scrubs.doubts.insert(id, row, risk, self.clock.now_ms);
                None
            }
            Some(_) => self.hash_small(row),
            None => found,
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
        if self.is_being_replaced(row) {
            return Ok(true);
        }
        let risk = risk.max(self.scrubs.doubts.risk(id));
        let may_be_written = risk == Some(WriteRisk::Writer);
        // That a file is still unreadable says nothing about its other bytes.
        if self.scrubs.known.sound_content(&seen.stat, found) == Some(expected)
            && !(may_be_written && found == UNREADABLE)
        {
            self.confirm_rot(id, row, found)?;
            return Ok(true);
        }
        // A content that the log never had is no version, and no other node has it.
        let is_version = seen.body.as_ref().map_or(Ok(false), |body| {
            let is_base = row.base.as_ref().is_some_and(|base| base.view.body == *body);
            if is_base { Ok(true) } else { self.is_content_known(body) }
        })?;
        if may_be_written
            || self.cuts.doubt_about(seen.stat.ino).is_some()
            || !is_version
            || row.parent == LocalId::QUARANTINE
            || seen.stat.ctime == Time::default()
            || self.lifecycle.racy.has(id, seen)
            || self.is_ignored_row(id, row)?
        {
            return Ok(false);
        }
        if self.scrubs.suspects.len() < ROTTEN_MAX || self.scrubs.suspects.get(id).is_some() {
            self.scrubs.suspects.insert(id, RotSuspect { expected, found, risk, rounds: 0 });
        } else {
            self.report_too_much_rot(id)?;
        }
        Ok(true)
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
            // The start may still find an edit, or the damage of a power outage.
            return Ok(());
        }
        for (id, suspect) in self.scrubs.suspects.answered(number) {
            let row = self.row(id)?.filter(|row| row.content() == Some(suspect.expected));
            let verdict = row.as_ref().map(|row| self.judge_suspect(id, row, suspect));
            self.scrubs.suspects.remove(id);
            match row.zip(verdict.transpose()?) {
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

    fn judge_suspect(
        &mut self,
        id: LocalId,
        row: &Placed,
        suspect: RotSuspect,
    ) -> Result<RotVerdict, Fatal> {
        let Some(known) = row.seen.as_ref().map(|seen| seen.stat) else {
            return Ok(RotVerdict::Edit);
        };
        let file = self.dir(row.parent).and_then(|dir| dir.open_read(&row.name)).ok();
        let Some((now, file)) = file.and_then(|file| Some((file.stat().ok()?, file))) else {
            return Ok(RotVerdict::Later);
        };
        let risk = suspect.risk.max(self.scrubs.doubts.risk(id));
        // A writer with a mapping changes no time until its pages are written back.
        if risk == Some(WriteRisk::Writer)
            || file.lease() == Lease::Busy
            || self.cuts.doubt_about(now.ino).is_some()
        {
            return Ok(RotVerdict::Edit);
        }
        // `ln a b; rm a` changes the file without an event for `b`, and so does `ln b c`.
        let has_other_names = risk.is_none() && now.nlink != known.nlink;
        if !(now.same_to_ctime(&known) || has_other_names && now.same_content_hint(&known)) {
            return Ok(RotVerdict::Later);
        }
        let is_known = self.scrubs.known.sound_content(&now, suspect.found).is_some();
        let is_rot = risk.is_none() || is_known || self.has_all_names(&now, suspect.expected)?;
        Ok(if is_rot { RotVerdict::Rot } else { RotVerdict::Edit })
    }

    /// Whether every name of an inode is a file of the folder that has this content and had no writer.
    fn has_all_names(&mut self, stat: &Stat, content: ContentId) -> Result<bool, Fatal> {
        let mut ids: BTreeSet<_> = self.pending.ids().take(CANDIDATES_MAX).collect();
        ids.extend(self.scrubs.suspects.ids());
        for file in self.index.holders_of_content(content, CANDIDATES_MAX)? {
            ids.extend(self.row_of(file)?);
        }
        let mut names = 0;
        for id in ids {
            let Some(row) = self.row(id)? else { continue };
            names += u32::from(
                row.seen.as_ref().is_some_and(|seen| seen.stat.same_content_hint(stat))
                    && row.content() == Some(content)
                    && row.parent != LocalId::QUARANTINE
                    && !self.pending.is_missing(id)
                    && self.scrubs.doubts.risk(id) != Some(WriteRisk::Writer)
                    && !self.is_ignored_row(id, &row)?,
            );
        }
        Ok(names >= stat.nlink)
    }

    /// Has the file of a row read anew, so that its bytes count as an edit.
    pub(in crate::engine) fn take_as_edit(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.scrubs.doubts.remove(id);
        self.scrubs.suspects.remove(id);
        self.forget_content(id)?;
        self.settle(id)
    }
}
