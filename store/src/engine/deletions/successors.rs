//! Deletions that are overwrites in effect, because a new file takes the place of the deleted one.
//!
//! A program may write `report.doc.locked` or `report.enc` and delete `report.doc`, or delete the file and write it
//! again. All other deletions are left to the mass-deletion check, so freeing space is never held for its size.

use pickbox_raft::core::ids::Index as LogIndex;

use crate::agreed::Touched;
use crate::brake::{BrakeRule, DisplacedVersion, PAUSE_MS};
use crate::breaker::{HoldRule, WINDOW_MS};
use crate::content_id::ContentId;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::folder::{FolderError, Kind};
use crate::history_rows::{HistoryFilter, Reason};
use crate::name::Name;
use crate::placed::{LocalId, Placed};
use crate::record::{Body, FileId, Record};

/// Entries of a directory that are looked at after each beginning of a name.
const NEIGHBOURS_MAX: usize = 8;

impl Engine {
    /// Whether the file of a vanished row has a successor.
    pub(super) fn has_made_way(&self, file: FileId, row: &Placed) -> Result<bool, Fatal> {
        let Some(record) = self.index.record(file)? else { return Ok(false) };
        self.has_successor_in(row.parent, &row.name, &record)
    }

    /// Whether a file that was deleted from the log has a successor on this disk.
    pub(super) fn was_succeeded(&self, record: &Record) -> Result<bool, Fatal> {
        let Some(directory) = self.row_of(record.parent)? else { return Ok(false) };
        self.has_successor_in(directory, &record.name, record)
    }

    /// Whether a new file is named after a file of the log that has just left its directory here.
    pub(super) fn is_successor(&mut self, row: &Placed) -> Result<bool, Fatal> {
        let is_new = row.base.is_none()
            && row.content().is_some()
            && self.deletions.held.rule != HoldRule::Off;
        let Some(directory) = self.file_of(row.parent)?.filter(|_| is_new) else {
            return Ok(false);
        };
        let name = row.name.as_bytes();
        let ends = name.iter().enumerate().filter(|(_, byte)| !byte.is_ascii_alphanumeric());
        for start in
            ends.rev().filter_map(|(at, _)| Name::new(name.get(..at)?).ok()).take(NEIGHBOURS_MAX)
        {
            let mut others = self.index.children(directory, Some(&start), NEIGHBOURS_MAX)?;
            others.extend(self.index.lookup(directory, &start)?.map(|file| (start, file)));
            for (other, file) in others {
                // The watcher reports a deletion later than a new file, so the disk is asked.
                if is_named_after(name, other.as_bytes())
                    && self.row_of(file)?.is_some()
                    && matches!(
                        self.dir(row.parent).and_then(|dir| dir.stat(&other)),
                        Err(FolderError::Absent(_))
                    )
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn has_successor_in(
        &self,
        directory: LocalId,
        name: &Name,
        record: &Record,
    ) -> Result<bool, Fatal> {
        if self.deletions.held.rule == HoldRule::Off || !matches!(record.body, Body::File { .. }) {
            return Ok(false);
        }
        let since_ms = wall_ms(&self.disk.folder).saturating_sub(PAUSE_MS);
        let is_new = |row: Placed| {
            let is_recent = |secs| u64::try_from(secs).is_ok_and(|secs| secs >= since_ms / 1_000);
            row.seen.is_some_and(|it| it.stat.kind == Kind::File && is_recent(it.stat.ctime.secs))
                && row.base.is_none_or(|base| base.id.index > record.made())
        };
        let stem = stem(name.as_bytes()).and_then(|stem| Name::new(stem).ok());
        for start in [Some(name), stem.as_ref()].into_iter().flatten() {
            for (other, id) in self.tables()?.children(directory, Some(start), NEIGHBOURS_MAX)? {
                if is_named_after(other.as_bytes(), name.as_bytes())
                    && self.row(id)?.is_some_and(is_new)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The version that this node deleted shortly before it made a file at the same path, and its last entry.
    pub(super) fn deleted_before(
        &mut self,
        touch: &Touched,
        now_ms: u64,
    ) -> Result<Option<(DisplacedVersion, ContentId, LogIndex)>, Fatal> {
        let Some(path) = &touch.path else { return Ok(None) };
        let Some(old) = self.index.newest_history(&HistoryFilter::Path(path), 1)?.pop() else {
            return Ok(None);
        };
        let Body::File { size: size @ 1.., content } = old.body else { return Ok(None) };
        let is_recent = |ms: u64| now_ms.saturating_sub(ms) < WINDOW_MS;
        if (old.reason, old.displaced_by) != (Reason::Deleted, self.me) || !is_recent(old.wall_ms) {
            return Ok(None);
        }
        let (files, last_ms) = &mut self.deletions.overwrites.count.recreated;
        (*files, *last_ms) = (if is_recent(*last_ms) { *files + 1 } else { 1 }, now_ms);
        Ok(Some((DisplacedVersion { made: old.made, size }, content, old.key.index.previous())))
    }

    /// Whether a program is deleting many files and writing them again. Each deletion comes before its successor then.
    pub(super) fn recreates_files(&self) -> bool {
        let state = &self.deletions.overwrites;
        let (BrakeRule::Above(few), (files, last_ms)) = (state.rule, state.count.recreated) else {
            return false;
        };
        // One file that comes and goes, such as a lock, counts once in the brake.
        let counted = state.count.brake.worst().map_or(0, |(_, count)| count);
        files.min(counted) >= few.max(1)
            && self.deletions.held.rule != HoldRule::Off
            && wall_ms(&self.disk.folder).saturating_sub(last_ms) < WINDOW_MS
    }
}

/// A name without its extension. A number is none: `data.001` and `data.002` are not versions of one file.
fn stem(name: &[u8]) -> Option<&[u8]> {
    let (stem, extension) = name.split_at(name.iter().rposition(|byte| *byte == b'.')?);
    (!stem.is_empty() && extension.get(1).is_some_and(u8::is_ascii_alphabetic)).then_some(stem)
}

/// Whether a name is another one with an ending added, or with another extension.
fn is_named_after(new: &[u8], old: &[u8]) -> bool {
    let after = |start: &[u8]| new.strip_prefix(start).and_then(|rest| rest.first().copied());
    new != old
        && (after(old).is_some_and(|byte| !byte.is_ascii_alphanumeric())
            || stem(old).and_then(after) == Some(b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_keeps_the_name_or_its_stem() {
        for (new, old, expected) in [
            ("a.doc.locked", "a.doc", true),
            ("a.doc_crypt", "a.doc", true),
            ("a.enc", "a.doc", true),
            ("f1.locked", "f1", true),
            ("f10", "f1", false),
            ("a.doc", "a.doc", false),
            ("ab.doc", "a.doc", false),
            ("data.002", "data.001", false),
            (".b", ".a", false),
        ] {
            assert_eq!(is_named_after(new.as_bytes(), old.as_bytes()), expected, "{new} {old}");
        }
    }
}
