//! Replaces a *rotten* file, one whose bytes the disk has corrupted, with a sound copy from another node.
//!
//! Nothing is touched before that copy is in staging, so a file of which no node has a sound copy stays as it is.
//! Meanwhile its row keeps the sound content, so that the rot is never sent. The rotten bytes go to the history, if
//! they can be read.

use pickbox_types::content_id::ContentId;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::de::DeserializeOwned;

use super::ROTTEN_MAX;
use crate::contents::UNREADABLE;
use crate::engine::fatal::Fatal;
use crate::engine::scrub::evidence::WriteRisk;
use crate::engine::state::Engine;
use crate::locate::LocalFile;
use crate::placed::{LocalId, Placed};

/// The row of the engine's table with the rotten files that wait.
const ROTTEN_ROW: &str = "rotten";
/// The row with the inodes whose rot is known.
const INODES_ROW: &str = "rotten-inodes";
/// How long a repair may wait for the change of its file to be committed before that is reported.
const PATIENCE_MS: u64 = 10_000;

impl Engine {
    /// Takes over the rotten files of the last run.
    pub(in crate::engine) fn load_rotten(&mut self) -> Result<(), Fatal> {
        self.scrubs.rotten = self.stored_or_default(ROTTEN_ROW)?;
        self.scrubs.known = self.stored_or_default(INODES_ROW)?;
        // Versions before 0.3.0 stored only the files.
        for (file, found) in self.scrubs.rotten.values() {
            self.scrubs.known.insert(&file.stat, *found, file.content);
        }
        Ok(())
    }

    fn stored_or_default<T: DeserializeOwned + Default>(&self, row: &str) -> Result<T, Fatal> {
        Ok(self.meta(row)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default())
    }

    /// Stores the rotten files and inodes with the next checkpoint, if they have changed. A run that forgot them would
    /// send the rotten bytes as an edit when it next reads the file.
    pub(super) fn save_rotten(&mut self) -> Result<(), Fatal> {
        let files = &self.scrubs.rotten;
        let inodes = &self.scrubs.known;
        for (row, is_empty, bytes) in [
            (ROTTEN_ROW, files.is_empty(), postcard::to_vec(files)),
            (INODES_ROW, inodes.is_empty(), postcard::to_vec(inodes)),
        ] {
            let bytes = bytes.map_err(|_| Fatal::Encode)?;
            let is_stored = self.meta(row)?.map_or(is_empty, |stored| stored == bytes);
            if !is_stored {
                // This asks for a checkpoint.
                self.lifecycle.bytes_since_checkpoint +=
                    u64::try_from(bytes.len()).unwrap_or_default();
                self.set_meta(row, &bytes)?;
            }
        }
        Ok(())
    }

    /// Notes that the file of a row is rotten and has the hash `found`, and fetches its sound content.
    pub(super) fn confirm_rot(
        &mut self,
        id: LocalId,
        row: &Placed,
        found: ContentId,
    ) -> Result<(), Fatal> {
        let Some(file) = self.local_file(id, row)? else { return Ok(()) };
        // The reading for which a doubt had asked has shown rot and no write, so the doubt ends. A doubt about a writer
        // would keep the file from being repaired (`row_at_rest`).
        self.scrubs.doubts.confirmed(id);
        self.scrubs.patient_until_ms = self.clock.now_ms + PATIENCE_MS;
        let LocalFile { path, content, stat, .. } = &file;
        // `known` goes by inode and outlives the repair. So the rot is not taken for an edit under another hard link,
        // or when the replaced file is read.
        if self.scrubs.known.insert(stat, found, *content) {
            let found =
                if found == UNREADABLE { "unreadable".to_owned() } else { found.to_string() };
            log::error!("event=rotten path=\"{path}\" expected={content} found={found}");
            self.scrubs.found += 1;
        }
        // The list is bounded, and the next scrub finds the other files again. A listed file needs no new place.
        if self.scrubs.rotten.len() >= ROTTEN_MAX && !self.scrubs.rotten.contains_key(&id) {
            return self.report_too_much_rot(id);
        }
        self.fetch_from(*content, stat.size, Vec::new());
        self.scrubs.rotten.insert(id, (file, found));
        Ok(())
    }

    pub(super) fn report_too_much_rot(&mut self, id: LocalId) -> Result<(), Fatal> {
        let path = self.path_of_row(id)?.unwrap_or_default();
        self.scrubs.problems.add(format!(
            "{path}: is corrupt, but too many files are already being repaired: run \
             `pickbox scrub` again"
        ));
        Ok(())
    }

    /// The worker found the bytes that a row names. If the file counted as rotten, the error of the disk has passed.
    pub(in crate::engine) fn found_sound(&mut self, id: LocalId) -> Result<(), Fatal> {
        self.scrubs.doubts.confirmed(id);
        // A suspect had unexpected bytes at one reading, and awaits its verdict.
        self.scrubs.suspects.remove(id);
        let Some((file, _)) = self.scrubs.rotten.remove(&id) else { return Ok(()) };
        self.scrubs.known.remove(&file.stat);
        self.release_unwanted(Some(file.content));
        self.resume_change(id)?;
        self.save_rotten()
    }

    /// A content is in staging: the rotten files that should have it are placed anew.
    pub(in crate::engine) fn repair_with(&mut self, content: ContentId) -> Result<(), Fatal> {
        let waiting = self.scrubs.rotten.iter().filter(|(_, (file, _))| file.content == content);
        let waiting: Vec<_> = waiting.map(|(id, rotten)| (*id, rotten.clone())).collect();
        for (id, (file, found)) in waiting {
            let Some(mut row) = self.row_at_rest(&file)? else {
                // It cannot be replaced now, and `retry_repairs` comes back to it. But a change that has to send its
                // content, such as a rename over another file, may have been put aside for lack of sound bytes. That
                // can go on now.
                self.resume_change(id)?;
                continue;
            };
            let (Some(seen), Some(base)) = (&mut row.seen, &row.base) else { continue };
            self.scrubs.rotten.remove(&id);
            // The row now gets the true hash. So the file differs from the log and is replaced, and the history keeps
            // it under the hash that it has.
            seen.body = Some(Body::File { size: file.stat.size, content: found });
            let agreed = base.id;
            // In the directory of a service that this host writes, nothing is placed otherwise.
            self.place_among_cuts(id, agreed)?;
            self.place_anew(id, row, agreed)?;
            let what = if found == UNREADABLE { "could not be read" } else { "was corrupt" };
            let path = self.path_of_row(id)?.unwrap_or(file.path);
            self.scrubs
                .repaired
                .add(format!("{path}: {what} and has been replaced with an intact copy"));
        }
        Ok(())
    }

    /// Whether a file is known to be unreadable.
    pub(in crate::engine) fn is_known_unreadable(&self, stat: &Stat) -> bool {
        self.scrubs.known.sound_content(stat, UNREADABLE).is_some()
    }

    /// Whether a row is that of a rotten file which only waits to be exchanged. [`Self::repair_with`] gives such a row
    /// the rotten hash as what was seen, and `place_anew` copies that into its base.
    pub(super) fn is_being_replaced(&self, row: &Placed) -> bool {
        let (Some(found), Some(seen), Some(base)) = (row.content(), &row.seen, &row.base) else {
            return false;
        };
        // With another base, the row has only just read the rotten bytes, and they still have to be hidden. Without the
        // second test, every unchanged file would count as rotten. `UNREADABLE` is the hash of no real bytes, so it
        // proves a repair even if `known` has dropped the inode.
        seen.body.as_ref() == Some(&base.view.body)
            && (found == UNREADABLE || self.scrubs.known.sound_content(&seen.stat, found).is_some())
    }

    /// A file was read again, after a `touch` say. If it has the bytes of its known rot, its row gets the sound content
    /// back, so that only the rest of the change is proposed.
    pub(in crate::engine) fn hide_known_rot(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        // A row that is being replaced needs its rotten hash, or the file would look sound and stay.
        if self.scrubs.known.is_empty() || self.is_being_replaced(row) {
            return Ok(());
        }
        let (Some(found), Some(seen)) = (row.content(), &mut row.seen) else { return Ok(()) };
        let Some(content) = self.scrubs.known.sound_content(&seen.stat, found) else {
            return Ok(());
        };
        seen.body = Some(Body::File { size: seen.stat.size, content });
        self.set_row(id, Some(row))?;
        // The offer is one of the rotten bytes.
        self.cancel_offer(id);
        self.confirm_rot(id, row, found)
    }

    /// Forgets rotten files that were written since, and fetches again for those that were busy.
    pub(super) fn retry_repairs(&mut self) -> Result<(), Fatal> {
        for (id, (mut file, found)) in std::mem::take(&mut self.scrubs.rotten) {
            // A row without a content is being read, and may turn out unchanged.
            // It may also have the sound content or the rotten hash. Any third content, or another inode, size or
            // modification time, is an edit, and leaves nothing to repair.
            let is_same = |row: &Placed| {
                row.content().is_none_or(|content| content == file.content || content == found)
                    && row.seen.as_ref().is_some_and(|seen| seen.stat.same_content_hint(&file.stat))
            };
            if !self.row(id)?.as_ref().is_some_and(is_same) {
                self.release_unwanted(Some(file.content));
                continue;
            }
            // The copy is of use if the file may be replaced now, or if its change was put off for lack of sound bytes.
            if self.row_at_rest(&file)?.is_some() || self.pending.is_refused(id) {
                self.fetch_from(file.content, file.stat.size, Vec::new());
            }
            file.path = self.path_of_row(id)?.unwrap_or(file.path);
            self.scrubs.rotten.insert(id, (file, found));
        }
        Ok(())
    }

    /// The alarm about rotten files that cannot be repaired. Any user of the host may read alarms, so it names no file.
    pub(in crate::engine) fn rot_alarm(&self) -> Option<String> {
        let count = self.beyond_repair().count();
        (count > 0).then(|| {
            format!(
                "{count} files on this disk are corrupt and cannot be repaired now: `pickbox \
             scrub` lists them"
            )
        })
    }

    /// A sentence for each rotten file whose repair is not under way.
    pub(in crate::engine) fn beyond_repair(&self) -> impl Iterator<Item = String> {
        let transfers = &self.contents.transfers;
        self.scrubs.rotten.values().filter_map(|(LocalFile { path, content, .. }, _)| {
            let why = if transfers.has_failed(*content) {
                format!(
                    "{}. If no host has an intact copy, restore the file from a backup",
                    transfers.why_missing(*content)
                )
            } else if self.runs_service_at(path) {
                "is not replaced while its service runs here: move or stop the service to have it repaired".to_owned()
            } else if transfers.fetching.contains(content)
                || self.clock.now_ms < self.scrubs.patient_until_ms
            {
                // The copy is on its way, or the file may only be waiting for its change to be committed.
                return None;
            } else {
                "will be repaired when it is no longer in use".to_owned()
            };
            Some(format!("{path}: is corrupt on this disk, and {why}"))
        })
    }

    /// The row of a rotten file, if the file may be replaced now: its content is one that the log has or had, and
    /// nothing is to be read or proposed.
    fn row_at_rest(&mut self, file: &LocalFile) -> Result<Option<Placed>, Fatal> {
        let Some(row) = self.row(file.row)? else { return Ok(None) };
        let (Some(seen), Some(base)) = (&row.seen, &row.base) else { return Ok(None) };
        // The placing would undo a change of the content that the log does not have yet.
        // The row must still expect the sound content, that content must be its base and not an unsent edit, and the
        // file must not have been written or replaced since its rot was found.
        let is_unedited = row.content() == Some(file.content)
            && seen.body.as_ref() == Some(&base.view.body)
            && seen.stat.same_content_hint(&file.stat);
        // A change time of zero marks a file whose mode forbids reading it. Its row only assumes the content, size and
        // modification time of the base, so `is_unedited` would miss an edit, and the repair would replace it.
        if !is_unedited || seen.stat.ctime == Time::default() {
            return Ok(None);
        }
        // The first scan, or the work that is pending for the row, may still show an edit.
        if !self.has_scanned() || !self.is_settled(file.row) {
            return Ok(None);
        }
        // A program or a service may have written to it without changing its times. Further hard links alone
        // (`OtherNames`) do not count: the verdict has weighed those already.
        if self.scrubs.doubts.risk(file.row) == Some(WriteRisk::Writer)
            || self.cuts.doubt_about(file.stat.ino).is_some()
        {
            return Ok(None);
        }
        // A program that has it open would go on with the old inode.
        // Its further writes would miss the repaired file. A running service may have any of its files open, so its
        // whole directory waits.
        if self.runs_service_at(&file.path) || self.sightings.open_for_writing.contains(&file.path)
        {
            return Ok(None);
        }
        // An ignored file is this host's own, and is never replaced.
        if self.is_ignored_row(file.row, &row)? {
            return Ok(None);
        }
        Ok(Some(row))
    }
}
