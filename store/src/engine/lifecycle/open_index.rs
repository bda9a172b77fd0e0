//! Opens the index at the start of the node.

use pickbox_fs::FolderError;
use pickbox_raft_core::ids::LogPosition;
use pickbox_raft_core::members::Members;
use pickbox_types::name::{Name, RelPath};

use crate::engine::disk::state_dir::{StateDir, names_in};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::engine::lifecycle::lost::INDEX;
use crate::engine::rows::journal_file::is_journal;
use crate::index::{IndexDb, IndexError};

/// The position from which the log continues.
#[derive(Clone, Debug)]
pub struct Position {
    /// The last applied entry.
    pub applied: LogPosition,
    /// The members at that entry; empty before the first one.
    pub members: Members,
    /// Whether it was reached by a state transfer: only then may the log end before it.
    pub installed: bool,
}

/// The row of the engine's table with the position of the last installed state.
const INSTALLED_ROW: &str = "installed";

/// Stores that a state of this position, received from another node, is being installed. The next start can then tell a
/// log that rightly ends before the index from one that has lost entries.
pub(in crate::engine) fn note_installed(
    index: &IndexDb,
    position: LogPosition,
) -> Result<(), Fatal> {
    let bytes = postcard::to_vec(&position).map_err(|_| Fatal::Encode)?;
    set_meta_of(index, INSTALLED_ROW, &bytes)
}

/// Opens the index and reads its position, before other parts of the node start.
///
/// # Errors
/// When the index cannot be opened, or is damaged ([`Fatal::is_damaged_index`]).
pub fn open_index(state: &StateDir) -> Result<(IndexDb, Position), Fatal> {
    let name = Name::new(INDEX).map_err(|_| FolderError::Absent(RelPath::root()))?;
    let dir = state.dir()?;
    let is_empty = dir.look(&name).known()?.is_none_or(|stat| stat.size == 0);
    // The first journal is created after the index is on the disk. So with a journal, an empty index is a lost one, and
    // must not be taken for that of a new node.
    if is_empty && names_in(&dir)?.iter().any(is_journal) {
        return Err(IndexError::Corrupt("its file is empty or missing").into());
    }
    // The file is created here to set its mode. The library takes an empty file for a new index.
    match dir.create_new(&name) {
        Ok(_) | Err(FolderError::Exists(_)) => {}
        Err(error) => return Err(error.into()),
    }
    let index = state.index()?;
    let applied = index.position();
    let row = meta_of(&index, INSTALLED_ROW)?;
    let installed: Option<LogPosition> = row.and_then(|bytes| postcard::from_bytes(&bytes).ok());
    // Once a later entry is applied, the log must have that entry.
    let installed = installed == Some(applied);
    let position = Position { applied, members: index.members().clone(), installed };
    Ok((index, position))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: redb takes an empty file for a new database.
    #[test]
    fn an_empty_or_missing_index_is_damaged_once_the_node_has_run() {
        let home = tempfile::tempdir().unwrap();
        let state = StateDir::open(home.path().to_path_buf()).unwrap();
        std::fs::write(home.path().join(INDEX), "").unwrap();
        drop(open_index(&state).unwrap());
        std::fs::write(home.path().join("journal.1"), "").unwrap();
        drop(open_index(&state).unwrap());
        std::fs::write(home.path().join(INDEX), "").unwrap();
        assert!(open_index(&state).unwrap_err().is_damaged_index());
        std::fs::remove_file(home.path().join(INDEX)).unwrap();
        assert!(open_index(&state).unwrap_err().is_damaged_index());
    }
}
