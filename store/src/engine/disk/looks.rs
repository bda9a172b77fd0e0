//! The engine's own looks at the disk. Each has one of three answers ([`Found`]): present, absent or unknown.
//!
//! An unknown answer keeps the work pending, and never lets anything be sent, removed or vouched for.

use pickbox_fs::{Found, ListedEntry};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use crate::engine::inbound::staged::whole_name;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Looks at a name in the directory of a row. It is absent too if that directory has to be opened, and is gone from
    /// its path or is another inode. Any other error of the disk is unknown.
    pub(in crate::engine) fn look(&mut self, parent: LocalId, name: &Name) -> Found {
        self.dir(parent).and_then(|dir| dir.stat(name)).into()
    }

    /// Looks for the file of a row at its name. If another inode is there, the file counts as absent: the row says
    /// nothing about that one.
    pub(in crate::engine) fn look_for(&mut self, row: &Placed) -> Found {
        let Some(seen) = &row.seen else { return Found::Absent };
        match self.look(row.parent, &row.name) {
            Found::Present(other) if !other.same_inode(&seen.stat) => Found::Absent,
            found => found,
        }
    }

    /// Looks at the directory of a row, wherever a user has moved it since it was opened.
    pub(in crate::engine) fn look_at_directory(&mut self, id: LocalId) -> Found {
        self.dir(id).and_then(|dir| dir.stat_self()).into()
    }

    /// Lists the directory of a row.
    pub(in crate::engine) fn entries_of(&mut self, id: LocalId) -> Found<Vec<ListedEntry>> {
        self.dir(id).and_then(|dir| dir.list()?.collect()).into()
    }

    /// Looks for a complete content in staging.
    pub(in crate::engine) fn look_in_staging(&self, content: ContentId) -> Found {
        self.disk.staging.look(&whole_name(content))
    }
}
