//! New contents and attributes for existing files.

use pickbox_types::access_list::RIGHTS;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_rows::Reason;
use pickbox_types::name::PATH_BYTES_MAX;
use pickbox_types::op::{Incoming, Keep, Location, Note, Outcome, Refusal};
use pickbox_types::owner::Owner;
use pickbox_types::record::{Attributes, Body, FileId, Record, VersionVector};
use pickbox_types::time::Time;

use super::level::Level;
use super::namespace::{Namespace, not_root};
use super::{Stop, refuse};
use crate::index::IndexError;

/// Permission bits of files. They never get set-id or sticky bits.
const FILE_MODE_MASK: u16 = 0o777;
/// Permission bits of directories. Shared folders need set-group-id and sticky.
const DIRECTORY_MODE_MASK: u16 = 0o3777;
/// Symlinks have no mode of their own.
const SYMLINK_MODE: u16 = 0o777;
pub(super) const NANOS_MAX: u32 = 999_999_999;

impl Namespace<'_, '_> {
    pub(super) fn replace(
        &mut self,
        id: FileId,
        (base, keep): (&VersionVector, Keep),
        at: &Location,
        new: &Incoming,
    ) -> Result<Outcome, Stop> {
        not_root(id)?;
        check(new, INLINE_BYTES_MAX)?;
        let version = self.next_version(base);
        let Some(record) = self.record(id)? else {
            // Deleted meanwhile: an edit beats a deletion.
            return self.create_version(at, new, version);
        };
        if record.body == new.body {
            let version = record.version.joined(base);
            let attributes = keep.over(&record.attributes, &new.attributes);
            return Ok(self.merge(id, &record, &attributes, version)?);
        }
        if *base == record.version && self.can_become(id, &record, &new.body)? {
            if self.became_backup((id, &record), at)? {
                return self.create_version(at, new, version);
            }
            let new = &with_kept_attributes(new, keep, &record);
            match record.conflict_of {
                // Edited at the original name, where its author still has the losing version: the line goes on.
                Some(winner) if at.name != record.name => {
                    self.continue_line(winner, id, new, &version)?;
                }
                _ => self.overwrite(id, &record, new, version)?,
            }
            return Ok(Outcome::Done(id));
        }
        let kept = with_kept_attributes(new, keep, &record);
        if let Some(outcome) = self.replace_refreshed((id, &record), base, &kept)? {
            return Ok(outcome);
        }
        let line = record.losing.iter().find(|line| line.version == *base);
        if let Some(copy) = line.map(|line| line.copy)
            && let Some(before) = self.record(copy)?
            && self.can_become(copy, &before, &new.body)?
        {
            self.continue_line(id, copy, &with_kept_attributes(new, keep, &before), &version)?;
            return Ok(Outcome::Conflict { copy });
        }
        // The mark of its base tells which updates of refs are lost with it.
        let is_list = matches!(self.note, Some(Note::Reftable(_)));
        let version = if is_list { version.marked(base.mark()) } else { version };
        let mut loser = Record { version, ..self.fresh_from(record.parent, record.name, new) };
        if loser.attributes.owner.is_none() {
            loser.attributes.owner = record.attributes.owner;
        }
        self.keep_loser(id, loser)
    }

    /// The version that the current operation makes of `base`.
    pub(super) fn next_version(&self, base: &VersionVector) -> VersionVector {
        let mark = match self.note {
            Some(Note::GitIndex(mark) | Note::Reftable(mark)) => Some(mark),
            Some(Note::Backup(_) | Note::CopyOf(_) | Note::MovedIn | Note::Existing(_)) | None => {
                None
            }
        };
        base.bumped(self.context.origin, self.context.index).marked(mark)
    }

    /// Applies the next edit of a losing line to its copy.
    pub(super) fn continue_line(
        &mut self,
        winner: FileId,
        copy: FileId,
        new: &Incoming,
        version: &VersionVector,
    ) -> Result<(), IndexError> {
        let before = self.referenced(copy)?;
        self.set_content(copy, &before, before.clone(), new, version.clone())?;
        self.move_line(winner, copy, version)
    }

    /// Replaces the content of a file that was edited itself. A conflict copy becomes an ordinary file by that.
    pub(super) fn overwrite(
        &mut self,
        id: FileId,
        before: &Record,
        new: &Incoming,
        version: VersionVector,
    ) -> Result<(), IndexError> {
        let mut after = before.clone();
        self.end_line(id, &mut after)?;
        self.set_content(id, before, after, new, version)
    }

    pub(super) fn set_content(
        &mut self,
        id: FileId,
        before: &Record,
        mut after: Record,
        new: &Incoming,
        version: VersionVector,
    ) -> Result<(), IndexError> {
        if before.body != new.body {
            self.displace(id, before, Reason::Replaced)?;
        }
        after.body = new.body.clone();
        after.attributes = normalized(&new.body, &new.attributes, before.attributes.owner.as_ref());
        after.version = version;
        after.author = self.context.origin;
        self.update(id, before, after)
    }

    /// The content is equal, so only the attributes and the version may change.
    pub(super) fn merge(
        &mut self,
        id: FileId,
        before: &Record,
        attributes: &Attributes,
        version: VersionVector,
    ) -> Result<Outcome, IndexError> {
        let attributes = normalized_over(before, attributes);
        // A directory's version changes only at its creation.
        let version = if before.body == Body::Directory { before.version.clone() } else { version };
        if attributes != before.attributes || version != before.version {
            // The losing line of a copy has the same version as the copy.
            let moved = before.conflict_of.filter(|_| version != before.version);
            let after = Record { attributes, version: version.clone(), ..before.clone() };
            self.update(id, before, after)?;
            if let Some(winner) = moved {
                self.move_line(winner, id, &version)?;
            }
        }
        Ok(Outcome::Merged(id))
    }

    pub(super) fn set_attributes(
        &mut self,
        id: FileId,
        attributes: &Attributes,
        keep: Keep,
    ) -> Result<Outcome, Stop> {
        not_root(id)?;
        let Some(before) = self.record(id)? else { return Ok(Outcome::Nothing) };
        let attributes = &keep.over(&before.attributes, attributes);
        let attributes = normalized_over(&before, attributes);
        if attributes == before.attributes {
            return Ok(Outcome::Merged(id));
        }
        self.update(id, &before, Record { attributes, ..before.clone() })?;
        Ok(Outcome::Done(id))
    }

    /// Sets all attributes. Here a missing owner does not stand for the present one.
    pub(super) fn reset_attributes(&mut self, id: FileId, wanted: &Attributes) -> Result<(), Stop> {
        not_root(id)?;
        let before = self.referenced(id)?;
        let attributes =
            Attributes { owner: wanted.owner.clone(), ..normalized_over(&before, wanted) };
        if attributes != before.attributes {
            self.update(id, &before, Record { attributes, ..before.clone() })?;
        }
        Ok(())
    }

    /// Whether a record may get this body. Only a directory with entries must stay a directory.
    fn can_become(&self, id: FileId, record: &Record, body: &Body) -> Result<bool, IndexError> {
        let stays = record.body != Body::Directory || *body == Body::Directory;
        Ok(stays || self.is_empty(id)?)
    }

    /// A new record for incoming content.
    pub(super) fn fresh_from(
        &self,
        parent: FileId,
        name: pickbox_types::name::Name,
        new: &Incoming,
    ) -> Record {
        self.fresh(parent, name, new.body.clone(), normalized(&new.body, &new.attributes, None))
    }
}

/// The incoming content, with the old value of each attribute that its author did not change. Its bytes were checked
/// before, and are left out.
pub(super) fn with_kept_attributes(new: &Incoming, keep: Keep, before: &Record) -> Incoming {
    let attributes = keep.over(&before.attributes, &new.attributes);
    Incoming { body: new.body.clone(), attributes, inline: None }
}

/// Refuses an invalid body, and bytes that do not have the stated size and hash: peers are not trusted.
pub(super) fn check(new: &Incoming, inline_bytes_max: u64) -> Result<(), Stop> {
    let sound = match (&new.body, &new.inline) {
        (Body::File { size, content }, Some(bytes)) => {
            *size <= inline_bytes_max
                && u64::try_from(bytes.len()) == Ok(*size)
                && ContentId::of(bytes) == *content
        }
        (body, None) => is_body(body),
        (Body::Directory | Body::Symlink { .. }, Some(_)) => false,
    };
    if sound { Ok(()) } else { refuse(Refusal::Malformed) }
}

/// Whether a body is valid: a symlink needs a target, no longer than the kernel accepts.
fn is_body(body: &Body) -> bool {
    match body {
        Body::Symlink { target } => {
            !target.is_empty() && target.len() <= PATH_BYTES_MAX && !target.contains(&0)
        }
        Body::File { .. } | Body::Directory => true,
    }
}

/// Whether a record may have this body with these attributes.
pub(crate) fn is_normalized(body: &Body, attributes: &Attributes, level: Level) -> bool {
    let mut normal = normalized(body, attributes, None);
    if level >= Level::RULES && attributes.mtime.nanos <= NANOS_MAX {
        normal.mtime = attributes.mtime;
    }
    is_body(body) && normal == *attributes
}

/// New attributes for a record that keeps its body. The time of a directory has an operation of its own.
fn normalized_over(before: &Record, attributes: &Attributes) -> Attributes {
    let mut normal = normalized(&before.body, attributes, before.attributes.owner.as_ref());
    if before.body == Body::Directory {
        normal.mtime = before.attributes.mtime;
    }
    normal
}

/// The attributes as a record keeps them. A node that does not replicate owners sends none: the owner then stays
/// what it was.
fn normalized(body: &Body, attributes: &Attributes, owner_before: Option<&Owner>) -> Attributes {
    let owner = attributes.owner.as_ref().or(owner_before).cloned();
    let (mtime, xattrs) = (attributes.mtime, attributes.xattrs.of(body));
    // Mode and list may come from two nodes: the mask bounds the owning group, whose rights these are.
    let mask = xattrs.lists().access.and_then(|list| list.mask);
    let mode = attributes.mode & !mask.map_or(0, |mask| (!mask & RIGHTS) << 3);
    let mtime = Time { nanos: mtime.nanos.min(NANOS_MAX), ..mtime };
    match body {
        Body::File { .. } => Attributes { mode: mode & FILE_MODE_MASK, mtime, owner, xattrs },
        Body::Symlink { .. } => Attributes { mode: SYMLINK_MODE, mtime, owner, xattrs },
        Body::Directory => {
            let mode = mode & DIRECTORY_MODE_MASK;
            Attributes { mode, mtime: Time::default(), owner, xattrs }
        }
    }
}
