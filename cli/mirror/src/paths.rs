//! Finds the mirror's directory and its state directory from the command line.

use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::settings::options::default_state_dir;
use pickbox_client::folder_around;
use pickbox_client::preview::Preview;
use pickbox_raft::token::Token;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;

use crate::state::{self, KnownCluster};

/// Both paths without symlinks.
pub(super) fn find(dir: &Path, state_dir: Option<&Path>) -> Result<(PathBuf, PathBuf), CliError> {
    let resolved = |path: &Path| state::resolved(path).map_err(cannot_use(path));
    let (path, written) = (resolved(dir)?, absolute(dir)?);
    let beside_link = default_state_dir(&written)
        .ok()
        .filter(|it| written.is_symlink() && state::is_of_mirror(it));
    let state_path = match state_dir.or(beside_link.as_deref()) {
        Some(given) => resolved(given)?,
        None if path.parent().is_none() => path.clone(),
        None => resolved(&default_state_dir(&path)?)?,
    };
    if path.starts_with(&state_path) || state_path.starts_with(&path) {
        return Err(CliError::Usage(format!(
            "The directory {} and the state directory {} must not be inside each other. Choose another directory, \
             or pass --state-dir.",
            shell_path(&path),
            shell_path(&state_path)
        )));
    }
    Ok((path, state_path))
}

/// The absolute path of the work directory, for the mirror at `path`.
pub(super) fn work(given: &Path, path: &Path) -> Result<PathBuf, CliError> {
    let (work, real) = (absolute(given)?, state::resolved(given).map_err(cannot_use(given))?);
    if real.starts_with(path) || path.starts_with(&real) {
        return Err(CliError::Usage(format!(
            "--work-dir {} overlaps with the mirror's directory. Choose a directory of its own.",
            shell_path(given)
        )));
    }
    Ok(work)
}

/// Refuses a directory with other files than the cluster's before the mirror enrols, so that the token and the name stay
/// free. Without a preview, the first pass refuses it.
pub(super) fn check_unoccupied(path: &Path, token: &Token) -> Result<(), CliError> {
    if path.read_dir().map_or(true, |mut entries| entries.next().is_none()) {
        return Ok(());
    }
    let differing = Preview::open(token).and_then(|it| it.compare(path)).unwrap_or_default();
    let first = differing.keys().find(|it| it.as_bytes() != pickbox_checkout::INSIDE.as_bytes());
    first.map_or(Ok(()), |first| Err(occupied(path, first)))
}

/// The error for a directory that has other files than the cluster's.
pub(super) fn occupied(path: &Path, first: &RelPath) -> CliError {
    CliError::Usage(format!(
        "{} contains files that differ from the cluster's, such as '{first}', so nothing was changed. \
         Choose an empty directory, or pass --discard-local to move such files aside.",
        shell_path(path)
    ))
}

fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    Ok(std::path::absolute(path).map_err(cannot_use(path))?.components().collect())
}

fn cannot_use(path: &Path) -> impl FnOnce(std::io::Error) -> CliError + use<> {
    CliError::local(format!("Cannot use {}", shell_path(path)))
}

/// Refuses a symlink whose target has changed since the last start. Otherwise anyone who can write beside the mirror could
/// make it empty any directory. `is_ours` tells whether the mirror has written to the one at `path`.
pub(super) fn check_links(
    dir: &Path,
    path: &Path,
    known: &KnownCluster,
    is_ours: impl FnOnce() -> bool,
) -> Result<(), CliError> {
    let written = absolute(dir)?;
    let Some(link) = written.ancestors().find(|it| it.is_symlink()) else { return Ok(()) };
    let is_known = match &known.place {
        Some(place) => *place == path.to_string_lossy(),
        // A mirror of 0.3.0 has not stored its place.
        None => known.hello.is_none() || link != written && !path.exists(),
    };
    if is_known || is_ours() {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "{} is a symlink, and leads away from the directory of this mirror, so nothing was changed. Remove the link. If \
         the mirror has moved, start it with its real path, {}.",
        shell_path(link),
        shell_path(path)
    )))
}

/// A member would send the mirror's files and key to its cluster, and another mirror would move them aside.
pub(super) fn check_outside(path: &Path) -> Result<(), CliError> {
    let Some(folder) = folder_around(path) else { return Ok(()) };
    Err(CliError::Usage(format!(
        "{} is inside {}, which Pickbox already replicates. Choose a directory outside it.",
        shell_path(path),
        shell_path(&folder)
    )))
}
