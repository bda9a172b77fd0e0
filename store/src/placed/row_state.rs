//! The states of a row. Its stored form has no field for them, so this is the one place that tells them apart.

use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use super::{LocalId, Placed, Seen};

/// What a row stands for.
///
/// | from | when | to |
/// |---|---|---|
/// | no row | a user makes the file | `New` |
/// | no row | the file is placed | `Tracked` |
/// | `New` | it is committed | `Tracked` |
/// | `New` | a power outage has left it, or it is outdated | `Superseded` |
/// | `Tracked` | it is damaged, rejected or put back | `Superseded` |
/// | `Superseded` | the log's version replaces it | `Tracked` |
/// | `Tracked` | a user deletes it | `Gone` |
/// | `Gone` | it is found again | `Tracked` |
/// | `Gone` | the deletion is committed | `Vacant` |
/// | `Vacant` | no row is below it | no row |
/// | `Tracked` | another file needs its name | `Evicted` |
/// | `Evicted` | its own name is free | `Tracked` |
/// | `Tracked` | it is replaced or deleted, and perhaps edited | `Displaced` |
/// | `Displaced` | an edit returns to the folder | `New` |
/// | `Displaced` | it goes into the history | no row |
///
/// A displaced file gets a row of its own, since the former row goes on with the new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowState {
    /// The disk has it, and the log does not.
    New,
    /// The disk has it, and had a version in common with the log.
    Tracked,
    /// The disk has something that is not to be sent. The log's version replaces it.
    Superseded,
    /// It has left the disk, and the log does not know that yet.
    Gone,
    /// Neither has it. The row stays for rows below it, or for the outcome of its proposal.
    Vacant,
    /// It is in quarantine until its name is free, and still stands for its file.
    Evicted,
    /// It is in quarantine because it was replaced or deleted. Only its content matters.
    Displaced,
}

impl Placed {
    /// Its state.
    #[must_use]
    pub fn state(&self) -> RowState {
        if self.parent == LocalId::QUARANTINE {
            let is_evicted = self.base.as_ref().is_some_and(|it| it.view.place.name == self.name);
            return if is_evicted { RowState::Evicted } else { RowState::Displaced };
        }
        match (&self.seen, &self.base) {
            (Some(_), None) => RowState::New,
            (Some(_), Some(base)) if base.is_superseded() => RowState::Superseded,
            (Some(_), Some(_)) => RowState::Tracked,
            (None, Some(_)) => RowState::Gone,
            (None, None) => RowState::Vacant,
        }
    }
}

impl Seen {
    /// Whether a body is of the same kind as this entry.
    #[must_use]
    pub fn has_kind_of(&self, body: &Body) -> bool {
        self.stat.kind
            == match body {
                Body::File { .. } => Kind::File,
                Body::Directory => Kind::Directory,
                Body::Symlink { .. } => Kind::Symlink,
            }
    }
}
