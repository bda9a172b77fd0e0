//! Keeps other users out of the directories of a node or a mirror.

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use pickbox_fs::{Dir, Folder, Properties};
use pickbox_support::terminal::shell_path;
use pickbox_types::owner::Ids;
use pickbox_types::stat::Stat;
use rustix::process::geteuid;

const PRIVATE: u16 = 0o700;

/// The message for a directory that other users can access.
#[must_use]
pub fn open_words(path: &Path) -> String {
    let (uid, shown) = (geteuid().as_raw(), shell_path(path));
    format!(
        "other users can access {shown}; run: chown -R {uid} {shown} && chmod -R go-rwx {shown}"
    )
}

/// The metadata of a directory, if other users can enter it.
#[must_use]
pub fn open_to_others(dir: &Dir) -> Option<Stat> {
    dir.stat_self().ok().filter(|stat| stat.uid != geteuid().as_raw() || stat.mode & 0o077 != 0)
}

/// Closes a directory of the daemon again if other users can enter it.
///
/// # Errors
/// If it stays open, with the command that closes it.
pub fn keep_private(dir: &Dir, path: &Path) -> Result<(), String> {
    let Some(stat) = open_to_others(dir) else { return Ok(()) };
    let (owner, lists) = (Some(Ids { uid: geteuid().as_raw(), gid: stat.gid }), None);
    // Whether it has worked is checked below.
    let _ = dir.set_own_properties(Properties { mode: PRIVATE, mtime: stat.mtime, owner, lists });
    if open_to_others(dir).is_some() {
        return Err(open_words(path));
    }
    log::warn!(
        "event=directory_closed path=\"{}\" why=\"other users could access it (owner {}, mode {:03o})\"",
        path.display(),
        stat.uid,
        stat.mode
    );
    Ok(())
}

/// Opens the work directory, and creates it if it is missing. The node can do without, since nothing in it is its only
/// copy of an agreed file.
#[must_use]
pub fn open_work_dir(path: &Path) -> Option<Folder> {
    // It usually exists.
    let _ = DirBuilder::new().mode(0o700).create(path);
    let opened = Folder::open(path).map_err(|error| error.to_string()).and_then(|work| {
        // Whoever may write beside it could put a link to any directory in its place.
        let found = std::fs::symlink_metadata(path).map_err(|error| error.to_string())?;
        if found.ino() != work.identity().ino {
            return Err("it is a symlink".to_owned());
        }
        keep_private(work.root(), path)?;
        Ok(work)
    });
    let unusable = |why: &String| {
        log::warn!("event=work_dir_unusable path=\"{}\" error=\"{why}\"", path.display());
    };
    opened.inspect_err(unusable).ok()
}
