//! Conflicts: naming the copy, making it, and remembering which edits belong to it.

use super::namespace::Namespace;
use super::parent::ParentPlan;
use super::{ChangeContext, Stop, refuse};
use crate::history_rows::Reason;
use crate::index::IndexError;
use crate::name::{NAME_BYTES_MAX, Name};
use crate::op::{Outcome, Refusal};
use crate::record::{Body, FileId, LosingLine, Record, VersionVector};

/// How many conflict names are tried for one thing: `-2`, `-3`...
pub const CONFLICT_TRIES_MAX: u32 = 64;
/// Losing lines that one file remembers, and so the number of its conflict copies. Further losing versions go to the
/// history only, until a user deals with one of the copies (trap T26). A move can add one line more: then the oldest is
/// forgotten, and its copy becomes an ordinary file.
pub const LOSING_LINES_MAX: usize = 16;

/// `NAME.conflict-NODE-INDEX`, followed by `-2` and so on from the second try on; `None` if that is no valid name. The
/// mark comes last so that programs that load `*.conf` do not load it.
pub(crate) fn conflict_name(
    name: &Name,
    node: impl std::fmt::Display,
    index: impl std::fmt::Display,
    number: u32,
) -> Option<Name> {
    let again = if number > 1 { format!("-{number}") } else { String::new() };
    let mark = format!(".conflict-{node}-{index}{again}");
    let room = NAME_BYTES_MAX.saturating_sub(mark.len());
    Name::new([cut(name.as_bytes(), room), mark.as_bytes()].concat()).ok()
}

impl Namespace<'_, '_> {
    pub(super) fn conflict_name(&self, name: &Name, number: u32) -> Result<Name, Stop> {
        let ChangeContext { origin_name, index, .. } = &self.context;
        conflict_name(name, origin_name, index, number).ok_or(Stop::Refused(Refusal::NameTooLong))
    }

    /// The first conflict name that is free in this directory.
    pub(super) fn free_conflict_name(&self, parent: FileId, name: &Name) -> Result<Name, Stop> {
        for number in 1..=CONFLICT_TRIES_MAX {
            let candidate = self.conflict_name(name, number)?;
            if self.child(parent, &candidate)?.is_none() {
                return Ok(candidate);
            }
        }
        refuse(Refusal::NameTooLong)
    }

    /// Makes `loser`, which has the place that it wanted, a conflict copy beside `winner`. In a git repository, or when
    /// there are too many copies, a file goes to the history instead.
    pub(super) fn keep_loser(
        &mut self,
        winner: FileId,
        mut loser: Record,
    ) -> Result<Outcome, Stop> {
        let parent = self.above(loser.parent)?;
        let is_whole = loser.body != Body::Directory;
        if is_whole && self.is_of_repository(loser.parent)? {
            let path = parent.path_below(&loser.name);
            self.displace_at(winner, path, &loser, Reason::Lost)?;
            return Ok(Outcome::History { winner });
        }
        if let Some(copy) = self.same_copy(winner, &loser)? {
            return Ok(Outcome::Conflict { copy });
        }
        if is_whole && self.referenced(winner)?.losing.len() >= LOSING_LINES_MAX {
            let path = parent.path_below(&loser.name);
            self.displace_at(winner, path, &loser, Reason::Lost)?;
            return Ok(Outcome::History { winner });
        }
        loser.name = self.free_conflict_name(loser.parent, &loser.name)?;
        self.check_path(&ParentPlan::there(loser.parent), &loser.name)?;
        loser.conflict_of = Some(winner);
        let version = loser.version.clone();
        let copy = self.insert(loser)?;
        self.add_line(winner, copy, version)?;
        Ok(Outcome::Conflict { copy })
    }

    /// The copy that has the content of `loser` already, if there is one: the two lines are merged.
    fn same_copy(&mut self, winner: FileId, loser: &Record) -> Result<Option<FileId>, IndexError> {
        for LosingLine { copy, .. } in self.referenced(winner)?.losing {
            let record = self.referenced(copy)?;
            if record.body == loser.body {
                let version = record.version.joined(&loser.version);
                self.merge(copy, &record, &loser.attributes, version)?;
                return Ok(Some(copy));
            }
        }
        Ok(None)
    }

    /// Records at `winner` that a losing line goes on in `copy`.
    pub(super) fn add_line(
        &mut self,
        winner: FileId,
        copy: FileId,
        version: VersionVector,
    ) -> Result<(), IndexError> {
        let ChangeContext { index: since, wall_ms, .. } = self.context;
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        after.losing.push(LosingLine { version, copy, since, wall_ms });
        let surplus = after.losing.len().saturating_sub(LOSING_LINES_MAX);
        let forgotten: Vec<LosingLine> = after.losing.drain(..surplus).collect();
        self.update(winner, &before, after)?;
        self.end_lines(forgotten)
    }

    /// Records at `winner` the new version of the line in `copy`.
    pub(super) fn move_line(
        &mut self,
        winner: FileId,
        copy: FileId,
        version: &VersionVector,
    ) -> Result<(), IndexError> {
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        for line in after.losing.iter_mut().filter(|line| line.copy == copy) {
            line.version = version.clone();
        }
        self.update(winner, &before, after)
    }

    /// Ends the line of `copy`, and clears the link in its `record`, which the caller writes.
    pub(super) fn end_line(&mut self, copy: FileId, record: &mut Record) -> Result<(), IndexError> {
        let Some(winner) = record.conflict_of.take() else { return Ok(()) };
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        after.losing.retain(|line| line.copy != copy);
        self.update(winner, &before, after)
    }

    /// Makes the copies of these lines ordinary files.
    pub(super) fn end_lines(&mut self, lines: Vec<LosingLine>) -> Result<(), IndexError> {
        for line in lines {
            let before = self.referenced(line.copy)?;
            let after = Record { conflict_of: None, ..before.clone() };
            self.update(line.copy, &before, after)?;
        }
        Ok(())
    }
}

/// The first bytes of a name, at most `room`, cut between UTF-8 characters if possible.
fn cut(name: &[u8], room: usize) -> &[u8] {
    let Some((kept, [next, ..])) = name.split_at_checked(room) else { return name };
    let inside = |byte: u8| byte & 0b1100_0000 == 0b1000_0000;
    if !inside(*next) {
        return kept;
    }
    // A character has at most three bytes after its first; more are not UTF-8.
    let tail = kept.iter().rev().take_while(|byte| inside(**byte)).count();
    match kept.split_at_checked(kept.len().saturating_sub(tail + 1)) {
        Some((shorter, _)) if tail < 3 && !shorter.is_empty() => shorter,
        _ => kept,
    }
}

#[cfg(test)]
mod tests {
    use super::cut;

    #[test]
    fn a_cut_name_ends_between_characters_where_it_can() {
        assert_eq!(cut(b"short", 10), b"short");
        assert_eq!(cut(b"plain", 3), b"pla");
        assert_eq!(cut("aé".as_bytes(), 2), b"a");
        assert_eq!(cut("aéb".as_bytes(), 3), "aé".as_bytes());
        assert_eq!(cut("a€€".as_bytes(), 6), "a€".as_bytes());
        assert_eq!(cut("a𝄞".as_bytes(), 4), b"a");
        assert_eq!(cut(&[0x80; 9], 4), [0x80; 4], "no UTF-8: cut where it is");
        assert_eq!(cut("é".as_bytes(), 1), &"é".as_bytes()[..1], "something must remain");
    }
}
