//! Compares one path on the disk with the log, for `fsck`.
//!
//! Metadata, attributes and link targets are read from the disk. The row only supplies what the disk cannot say: what
//! this file system made of attributes that it cannot store, the name that an owner's id stands for, and the hash of a
//! file whose bytes the content worker has just verified.

use pickbox_fs::{Dir, Found};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::ignored::is_own;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::{Kind, Stat};

use super::difference::{Difference, differences};
use crate::engine::fatal::Fatal;
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

/// The three pictures of a path at one moment, and how the disk differs from the log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Mismatch {
    /// Empty if the only doubt is about the bytes of a large file that changed unnoticed: they are not hashed yet.
    pub(super) differences: Vec<Difference>,
    pub(super) stat: Option<Stat>,
    pub(super) row: Option<(LocalId, Placed)>,
    pub(super) record: Option<(FileId, Record)>,
}

/// The result for one path.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// The disk has what the log says.
    Equal,
    /// It is ignored, or cannot be replicated.
    Exempt,
    /// It changed while it was read, or the engine has work pending for it.
    Changing,
    /// It differs, and nothing that the engine knows explains that.
    Differs(Box<Mismatch>),
}

impl Engine {
    /// Compares a path with the log, opening its directory first.
    pub(super) fn compare_path(&mut self, path: &RelPath) -> Result<Compared, Fatal> {
        let Some((directory, name)) = path.split() else { return Ok(Compared::Equal) };
        match self.disk.folder.dir(&directory) {
            Ok(dir) => self.compare_entry(&dir, &name),
            // The directory was open a moment ago, so it has probably been moved or removed. The path is not taken for
            // equal, and a lasting error shows when the next `fsck` lists that directory.
            Err(_) => Ok(Compared::Changing),
        }
    }

    /// Compares an entry of an open directory with what the log has at its path.
    pub(super) fn compare_entry(&mut self, dir: &Dir, name: &Name) -> Result<Compared, Fatal> {
        let path = dir.path().join(name);
        let file = self.index.resolve(&path)?;
        let record = file.zip(file.map_or(Ok(None), |file| self.index.record(file))?);
        let parent = self.resolve_local(dir.path())?;
        let row = parent.map_or(Ok(None), |parent| self.row_at(parent, name))?;
        let found = dir.look(name);
        let stat = if let Found::Present(stat) = found { Some(stat) } else { None };
        let agreed = record.as_ref().map(|(_, record)| record);
        if self.is_exempt(&path, stat.as_ref(), agreed)? {
            return Ok(Compared::Exempt);
        }
        let seen = row.as_ref().and_then(|(_, row)| row.seen.as_ref());
        let differences = match (found, agreed, parent) {
            (Found::Absent, None, _) => return Ok(Compared::Equal),
            (Found::Absent, Some(_), _) => vec![Difference::Missing],
            (Found::Unknown(error), ..) => vec![Difference::Unreadable(error.errno())],
            (Found::Present(_), None, _) => vec![Difference::Extra],
            // The directory has no row yet, and attributes cannot be read without one.
            (Found::Present(_), Some(_), None) => return Ok(Compared::Changing),
            (Found::Present(stat), Some(agreed), Some(parent)) => {
                match self.read_differences(parent, dir, name, stat, seen, agreed) {
                    // A large file that was not hashed may have other bytes, so it must not pass as equal.
                    Ok((differences, Hashing::Known)) if differences.is_empty() => {
                        return Ok(Compared::Equal);
                    }
                    Ok((differences, _)) => differences,
                    Err(AttributesUnknown::Changed) => return Ok(Compared::Changing),
                    Err(AttributesUnknown::Failed(errno)) => vec![Difference::Unreadable(errno)],
                }
            }
        };
        if self.is_pending_at(&path)? {
            return Ok(Compared::Changing);
        }
        Ok(Compared::Differs(Box::new(Mismatch { differences, stat, row, record })))
    }

    /// Whether the guarantees make an exception for a path: it is ignored, is one of the daemon's own, is the journal
    /// or write-ahead log of a database, was left out for a reason that `status` names, or is a socket, pipe or device.
    fn is_exempt(
        &mut self,
        path: &RelPath,
        stat: Option<&Stat>,
        agreed: Option<&Record>,
    ) -> Result<bool, Fatal> {
        let is_directory = stat.map(|stat| stat.kind == Kind::Directory);
        let is_agreed_directory = agreed.map(|record| record.body == Body::Directory);
        // A rule may apply to directories only, and disk and log may disagree about the kind, and about the rules. So
        // each kind is tried with both sets of rules, or `fsck` could report a path that is meant to differ.
        for is_directory in is_directory.into_iter().chain(is_agreed_directory) {
            if self.ignored_here(path, is_directory)?.is_some()
                || self.ignored_in_log(path, is_directory)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(is_own(path)
            || self.is_side_file(path)
            || self.sightings.left_out.contains(path)
            || stat.is_some_and(|stat| stat.kind == Kind::Special))
    }

    /// Reads an entry and compares it with its record.
    fn read_differences(
        &mut self,
        parent: LocalId,
        dir: &Dir,
        name: &Name,
        stat: Stat,
        seen: Option<&Seen>,
        record: &Record,
    ) -> Result<(Vec<Difference>, Hashing), AttributesUnknown> {
        // If the file is as its row has it, the worker has just checked the row's hash against the bytes: `fsck` begins
        // with a scrub of all files.
        let verified =
            seen.filter(|seen| seen.stat.same_to_ctime(&stat)).and_then(|seen| seen.body.clone());
        let (body, bytes) = match (stat.kind, verified, &record.body) {
            (Kind::Directory, ..) => (Body::Directory, Hashing::Known),
            (Kind::Symlink, ..) => {
                (Body::Symlink { target: dir.read_link(name)?.1 }, Hashing::Known)
            }
            (_, Some(body), _) => (body, Hashing::Known),
            // Hashing a large file would stop the engine. It is assumed to be equal, and stays a mismatch until it has
            // been read.
            (_, None, Body::File { content, .. }) if stat.size > INLINE_BYTES_MAX => {
                (Body::File { size: stat.size, content: *content }, Hashing::NotHashed)
            }
            (_, None, _) => {
                // There are no bytes if the file is over the limit. It has just grown then, or the log has another kind
                // here, so it differs whatever the hash is.
                let data = dir.read_small(name, INLINE_BYTES_MAX)?.1.unwrap_or_default();
                (Body::File { size: stat.size, content: ContentId::of(&data) }, Hashing::Known)
            }
        };
        let read = self.read_attributes(parent, name, &stat, seen)?;
        let attributes = self.seen(stat, None, seen).with(Some(read.attached)).attributes();
        let agreed = self.agreed_of(record).view;
        Ok((differences(&body, &attributes, &agreed.body, &agreed.attributes), bytes))
    }

    /// Whether pending work explains a difference at a path: work for the path itself, or for a directory above it that
    /// is not where the log has it.
    fn is_pending_at(&self, path: &RelPath) -> Result<bool, Fatal> {
        // The watcher keeps such a file back, so it differs without any pending row.
        if self.sightings.open_for_writing.contains(path) {
            return Ok(true);
        }
        let mut at = path.clone();
        while let Some((above, _)) = at.split() {
            let local = self.resolve_local(&at)?;
            let file = self.index.resolve(&at)?;
            let own_file = local.map_or(Ok(None), |local| self.file_of(local))?;
            let own_row = file.map_or(Ok(None), |file| self.row_of(file))?;
            // After a rename, the row at this path and the file that the log has here may differ. Both count.
            let is_pending =
                [local, own_row].into_iter().flatten().any(|id| self.has_work_for_row(id))
                    || [file, own_file]
                        .into_iter()
                        .flatten()
                        .any(|id| self.inbound.unplaced.since_of(id).is_some());
            // Other work for a directory, such as a new mode, explains nothing below it.
            let is_misplaced = own_file != file;
            if is_pending && (at == *path || is_misplaced) {
                return Ok(true);
            }
            at = above;
        }
        Ok(false)
    }

    fn has_work_for_row(&self, id: LocalId) -> bool {
        // Not settled: the row has a change that the log may lack, or files are still to be judged after a power
        // outage. `reason` adds the rows that wait in quarantine. Either would be reported as a missed change.
        !self.is_settled(id)
            || self.pending.reason(id).is_some()
            // The log has deleted this directory. It stays for the ignored files in it.
            || self.sightings.ignoring.kept.contains(&id)
    }
}

/// Whether the hash of a file's bytes is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hashing {
    /// The comparison covers the bytes.
    Known,
    /// The file is large and has changed since its row was written, so its bytes were not compared.
    NotHashed,
}
