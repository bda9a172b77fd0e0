//! An empty file in the state directory that says: this cluster is new, and has yet to reach the level in its name. A
//! *level* is a version of the rules for applying the log. A new cluster goes to the newest by itself; any other only
//! when an admin asks, because older releases cannot run afterwards.
//!
//! The log cannot tell the two apart. If the founder stops before the entry that raises the level, its log looks like
//! that of a cluster of the first release, whose way back must stay open.

use pickbox_fs::FolderError;
use pickbox_types::level::Level;
use pickbox_types::name::Name;

use crate::engine::disk::state_dir::StateDir;

/// The name of the mark. It has the level, so that a later release does not take a leftover mark for its own. That
/// release would raise the level unasked, and close the way back.
fn name(newest: Level) -> Name {
    Name::made(format!("founding.{newest}"))
}

/// Records durably that a program whose highest level is `newest` founds a cluster. Call it before the log is created.
///
/// # Errors
/// When the state directory fails.
pub fn mark_founding(state: &StateDir, newest: Level) -> Result<(), FolderError> {
    let root = state.dir()?;
    root.create_anew(&name(newest))?;
    root.sync()
}

pub(in crate::engine) fn exists(state: &StateDir, newest: Level) -> Result<bool, FolderError> {
    Ok(state.dir()?.look(&name(newest)).known()?.is_some())
}

pub(super) fn remove(state: &StateDir, newest: Level) -> Result<(), FolderError> {
    match state.dir()?.unlink(&name(newest)) {
        Err(FolderError::Absent(_)) => Ok(()),
        other => other,
    }
}
