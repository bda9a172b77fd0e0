//! Tells the watcher which directory [the moment of a copy](crate::observation::CopyMoment) is about.
//!
//! The moment is a write to a *marker* in quarantine. Its event carries only a name, which is too short for a path.

use crate::content_id::ContentId;
use crate::name::{Name, RelPath};

const PREFIX: &str = "moment.";

/// Stands for the directory of a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MomentScope(ContentId);

impl MomentScope {
    /// The scope of the copies of all databases in a writer's directory.
    #[must_use]
    pub fn of(directory: &RelPath) -> Self {
        Self(ContentId::of(directory.as_bytes()))
    }

    /// The name of the marker of the copy with this number.
    #[must_use]
    pub fn marker(self, copy: u64) -> Name {
        Name::made(format!("{PREFIX}{}.{copy}", self.0))
    }

    /// Whether a marker has this scope.
    #[must_use]
    pub fn has(self, marker: &Name) -> bool {
        marker.as_bytes().starts_with(format!("{PREFIX}{}.", self.0).as_bytes())
    }
}

/// Whether a name in quarantine is that of a marker.
#[must_use]
pub fn is_marker(name: &Name) -> bool {
    name.as_bytes().starts_with(PREFIX.as_bytes())
}
