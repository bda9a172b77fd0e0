//! Concurrent versions of the index of a git repository (trap T9).
//!
//! `git status` rewrites the index to cache times and inodes. If that version won against the one of a commit on
//! another host, the index would stage the reverse of the commit. So each version has the fingerprint of what it
//! stages as its mark, and only versions that stage different things can be in conflict.

use pickbox_types::op::{Incoming, Note, Outcome};
use pickbox_types::record::{Body, FileId, Record, VersionVector};

use super::namespace::Namespace;
use crate::index::IndexError;

impl Namespace<'_, '_> {
    /// Applies a version of an index that is based on a former one. `None` if that is a conflict, or no index.
    pub(super) fn replace_refreshed(
        &mut self,
        (id, record): (FileId, &Record),
        base: &VersionVector,
        new: &Incoming,
    ) -> Result<Option<Outcome>, IndexError> {
        let (Some(Note::GitIndex(staged)), Some(current), None) =
            (self.note, record.version.mark(), record.conflict_of)
        else {
            return Ok(None);
        };
        if !matches!(record.body, Body::File { .. }) {
            return Ok(None);
        }
        if current == staged || base.mark() == Some(current) {
            self.overwrite(id, record, new, self.next_version(&record.version))?;
            return Ok(Some(Outcome::Done(id)));
        }
        Ok((base.mark() == Some(staged)).then_some(Outcome::Outdated { winner: id }))
    }
}
