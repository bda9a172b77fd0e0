//! The places that a hook must not use, because another user or another host can write there.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::installed_mirrors;
use pickbox_base::installed::nodes::InstalledNode;
use pickbox_client::{folder_around, physical};
use pickbox_raft::credentials::{Uid, is_self_or_root};
use pickbox_support::terminal::shell_path;

/// The folder of a hook, and those that are set up on this host.
pub fn replicated_folders(own: Option<&Path>, installed: &[InstalledNode]) -> Vec<PathBuf> {
    own.into_iter()
        .chain(installed.iter().map(|node| node.folder.as_path()))
        .map(physical)
        .chain(installed_mirrors().into_iter().map(|mirror| mirror.folder))
        .collect()
}

/// Refuses a link for `--copy-to` that would be replicated itself, with all copies.
///
/// # Errors
/// If the link is inside one of the folders.
pub fn check_link(folders: &[PathBuf], link: &Path) -> Result<(), CliError> {
    let why = "The link of --copy-to and its copies belong to this host alone, so choose a path outside of the folder";
    refuse_within(folders, link, why)?;
    refuse_within(folder_around(link).as_slice(), link, why)?;
    if folders.iter().any(|folder| folder.starts_with(link)) {
        return Err(CliError::Usage(format!(
            "{} leads to a replicated folder. {why}.",
            shell_path(link)
        )));
    }
    Ok(())
}

/// Refuses a path in one of the folders. `why` gives the reason and what to do.
pub(super) fn refuse_within(folders: &[PathBuf], path: &Path, why: &str) -> Result<(), CliError> {
    // A symlink in a folder can be changed by every member, wherever it points now.
    let places: Vec<PathBuf> = path.ancestors().map(physical).collect();
    match folders.iter().find(|folder| places.iter().any(|place| place.starts_with(folder))) {
        None => Ok(()),
        Some(folder) => Err(CliError::Usage(format!(
            "{} is in the replicated folder {}. {why}.",
            shell_path(path),
            shell_path(folder)
        ))),
    }
}

/// Refuses a path that another user could write or replace.
pub(super) fn check_writers(path: &Path) -> Result<(), CliError> {
    let real = physical(path);
    for place in path.ancestors().chain(real.ancestors()) {
        let Ok(found) = fs::metadata(place) else { continue };
        let is_shared = found.mode() & 0o022 != 0;
        // In a sticky directory such as /tmp others cannot replace our entries, but they can add their own.
        let is_sticky =
            found.is_dir() && found.mode() & 0o1000 != 0 && place != path && place != real;
        if !is_self_or_root(Uid::from_raw(found.uid())) || is_shared && !is_sticky {
            return Err(CliError::Cluster(format!(
                "Other users can write to {0}, so a hook cannot rely on it. Make it safe: chown root {0} && \
                 chmod go-w {0}",
                shell_path(place)
            )));
        }
    }
    Ok(())
}
