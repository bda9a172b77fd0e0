//! Replaces a rotten file. Nothing is touched before its content is in staging, so a file of which no node has a sound
//! copy stays as it is. The rotten bytes go to the history.

use super::ROTTEN_MAX;
use crate::content_id::ContentId;
use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::locate::LocalFile;
use crate::observation::Hint;
use crate::placed::{LocalId, Placed};
use crate::record::Body;

/// After this time, the event of any write that shares a file's change time has come.
const EVENTS_SETTLED_SECS: i64 = 60;

impl Engine {
    /// The worker read other bytes in a file than its row says.
    pub(in crate::engine) fn rot_found(
        &mut self,
        file: LocalFile,
        found: ContentId,
    ) -> Result<(), Fatal> {
        let Some(mut row) = self.row_at_rest(&file)? else { return Ok(()) };
        if self.scrubs.written.remove(&file.row) {
            if let Some(seen) = &mut row.seen {
                seen.body = None;
            }
            self.set_row(file.row, Some(&row))?;
            return self.settle(file.row);
        }
        let LocalFile { path, content, stat, .. } = &file;
        if self.scrubs.rotten.len() >= ROTTEN_MAX {
            self.scrubs
                .problems
                .add(format!("{path}: is damaged, with too many others: scrub again"));
            return Ok(());
        }
        log::error!("event=rotten path=\"{path}\" expected={content} found={found}");
        self.fetch_from(*content, stat.size, Vec::new());
        self.scrubs.found +=
            u64::from(self.scrubs.rotten.insert(file.row, (file, found)).is_none());
        Ok(())
    }

    /// The watcher read other bytes in a file whose size and times are as before. Returns whether no write explains
    /// that: then the worker checks the file, and the bytes are no edit.
    pub(in crate::engine) fn suspects_rot(
        &mut self,
        id: LocalId,
        row: &Placed,
        hint: Hint,
    ) -> bool {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return false };
        let age_secs = wall_time(&self.disk.folder).secs.saturating_sub(seen.stat.ctime.secs);
        let is_suspect = !hint.has(Hint::WROTE.with(Hint::HOT))
            && age_secs > EVENTS_SETTLED_SECS
            && self.is_at_rest(id, row);
        if is_suspect {
            self.out.push_back(Outgoing::Content(ContentCommand::Verify(content)));
        }
        is_suspect
    }

    /// A content is in staging: the rotten files that should have it are placed anew.
    pub(in crate::engine) fn repair_with(&mut self, content: ContentId) -> Result<(), Fatal> {
        let waiting = self.scrubs.rotten.extract_if(.., |_, (file, _)| file.content == content);
        for (id, (file, found)) in waiting.collect::<Vec<_>>() {
            if self.scrubs.written.contains(&id) {
                self.rot_found(file, found)?;
                continue;
            }
            let Some(mut row) = self.row_at_rest(&file)? else { continue };
            let (Some(seen), Some(base)) = (&mut row.seen, &row.base) else { continue };
            seen.body = Some(Body::File { size: file.stat.size, content: found });
            let agreed = base.id;
            self.place_anew(id, row, agreed)?;
            self.scrubs
                .repaired
                .add(format!("{}: was damaged, and is replaced by a sound copy", file.path));
        }
        Ok(())
    }

    /// The alarm about rotten files for which no sound copy is to be had. Those that have changed since are forgotten.
    pub(in crate::engine) fn rot_alarm(&mut self) -> Result<Option<String>, Fatal> {
        for (id, (file, found)) in std::mem::take(&mut self.scrubs.rotten) {
            if self.row(id)?.is_some_and(|row| is_as_read(&row, &file)) {
                self.scrubs.rotten.insert(id, (file, found));
            } else {
                self.is_left(Some(file.content));
            }
        }
        // Any user of the host may read alarms, so it names no file.
        let count = self.beyond_repair().count();
        Ok((count > 0).then(|| format!("{count} files are damaged on this disk, and no sound copy could be fetched: `pickbox scrub` names them")))
    }

    /// A sentence for each rotten file whose content could not be fetched.
    pub(in crate::engine) fn beyond_repair(&self) -> impl Iterator<Item = String> {
        let transfers = &self.contents.transfers;
        let files = self.scrubs.rotten.values().map(|(file, _)| file);
        files.filter(|file| transfers.has_failed(file.content)).map(|LocalFile { path, content, .. }| {
            let why = transfers.why_missing(*content);
            format!("{path}: is damaged on this disk, and {why}. If no node has a sound copy, write it again from a backup")
        })
    }

    /// The row of a file, if it is as the worker knew it.
    fn row_at_rest(&mut self, file: &LocalFile) -> Result<Option<Placed>, Fatal> {
        let Some(row) = self.row(file.row)? else { return Ok(None) };
        let is_meant = is_as_read(&row, file)
            && self.is_at_rest(file.row, &row)
            && !self.sightings.open_for_writing.contains(&file.path)
            && !self.is_ignored_row(file.row, &row)?;
        Ok(is_meant.then_some(row))
    }

    /// Whether a file has a content that the log has or had, and nothing is to be read or proposed.
    fn is_at_rest(&self, id: LocalId, row: &Placed) -> bool {
        let (Some(seen), Some(base)) = (&row.seen, &row.base) else { return false };
        seen.body.as_ref() == Some(&base.view.body)
            && self.has_scanned()
            && self.is_settled(id)
            && !self.is_in_flight(id)
    }
}

fn is_as_read(row: &Placed, file: &LocalFile) -> bool {
    row.content() == Some(file.content)
        && row.seen.as_ref().is_some_and(|seen| seen.stat.same_to_ctime(&file.stat))
}
