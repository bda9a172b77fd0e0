//! Moves the former state of a node aside when the node is admitted anew over the same folder.
//!
//! The log or the state directory was lost, so the remaining index and journals are of no use to the node. One copy is
//! kept for people who investigate the loss. Files that are found by their names (`staging`, `quarantine`, `history`)
//! stay where they are.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::Name;

use crate::engine::disk::state_dir::StateDir;
use crate::engine::rows::journal_file::is_journal;

/// The directory of former states.
const LOST: &str = "lost";
/// The last former state of the store.
const KEPT: &str = "store";
/// The name of that directory until all files are in it, so that a crash leaves no half state under [`KEPT`].
const MOVING: &str = "store.new";
/// The file of the index.
pub(in crate::engine) const INDEX: &str = "index.redb";

/// Moves the index and the journals to `lost/store`, in place of a former state there. The move is durable when it
/// returns. Call it before the node's new identity is written and never after: from then on it works with a new index,
/// which would replace the former one here. It may be called again any number of times, also after a crash. An index
/// that no engine has used is deleted if a former state is kept already.
///
/// A node with a former state adopts its folder as its own: files that equal a known version are no edits (see
/// docs/internals/decisions/readmission.md).
///
/// # Errors
/// When the state directory cannot be written to. Files that were moved before stay moved.
pub fn set_aside(state: &StateDir) -> Result<(), FolderError> {
    set_aside_by_steps(state, &mut || Ok(()))
}

/// Whether there is a former state, even a half moved one. It shows that the node was admitted anew, so the folder is
/// adopted as its own.
pub(in crate::engine) fn was_set_aside(state: &StateDir) -> Result<bool, FolderError> {
    let lost = match state.dir()?.open_dir(&Name::made(LOST.into())) {
        Err(FolderError::Absent(_)) => return Ok(false),
        other => other?,
    };
    Ok(has(&lost, KEPT)? || has(&lost, MOVING)?)
}

/// Whether the former state is one that an engine has worked with, so that the state directory is not a new one. An
/// engine begins by creating a journal. If so, the node still has its *pins*, the names that stay ignored without a
/// rule: their file is in the state directory, and is not moved aside. If not, the start assumes that they are lost,
/// and withholds the files that may have had one. Otherwise it could send a file that was to stay on this host.
pub(in crate::engine) fn has_used_state(state: &StateDir) -> Result<bool, FolderError> {
    let kept = state
        .dir()?
        .open_dir(&Name::made(LOST.into()))
        .and_then(|lost| lost.open_dir(&Name::made(KEPT.into())));
    let names = Found::from(kept).and_then(|kept| kept.names()).known()?;
    Ok(names.is_some_and(|names| names.iter().any(is_journal)))
}

/// Calls `step` before each change, so that a test can simulate a crash there.
fn set_aside_by_steps(
    state: &StateDir,
    step: &mut dyn FnMut() -> Result<(), FolderError>,
) -> Result<(), FolderError> {
    let root = state.dir()?;
    let former = former_files(&root)?;
    step()?;
    let lost = state.child(LOST)?;
    if has(&lost, KEPT)? && !has(&lost, MOVING)? && !former.iter().any(is_journal) {
        // These files are from a start that did not come to an engine, which begins with a journal. They must not
        // replace the state that is kept.
        // With `MOVING` there, the journals may have been moved already, and the index that is left belongs to them.
        // Without `KEPT` there is nothing that they could replace.
        return former.iter().try_for_each(|name| root.unlink(name));
    }
    // Without files there is nothing to move, and an empty directory would pass for a former state. But with `MOVING`
    // there, an earlier call was interrupted after its last file, and has to be completed.
    if former.is_empty() && !has(&lost, MOVING)? {
        return Ok(());
    }
    let moving = Name::made(MOVING.into());
    let kept = Name::made(KEPT.into());
    step()?;
    let into = made(&lost, &moving)?;
    for name in former {
        step()?;
        if into.look(&name).known()?.is_some() {
            // A power outage undid a part of an earlier move, and left the file under both names. The rename does not
            // replace, so it would fail at every call. Nothing is lost, since the name in `root` moves here next.
            into.unlink(&name)?;
        }
        root.rename_no_replace(&name, &into, &name)?;
    }
    step()?;
    into.sync()?;
    lost.sync()?;
    root.sync()?;
    // The older state is removed only after this one is complete.
    remove(&lost, &kept, step)?;
    step()?;
    lost.rename_no_replace(&moving, &lost, &kept)?;
    step()?;
    lost.sync()
}

/// The store's own files in a state directory.
fn former_files(root: &Dir) -> Result<Vec<Name>, FolderError> {
    let mut found = Vec::new();
    for entry in root.list()? {
        let name = entry?.name;
        if name.as_bytes() == INDEX.as_bytes() || is_journal(&name) {
            found.push(name);
        }
    }
    Ok(found)
}

fn has(dir: &Dir, name: &str) -> Result<bool, FolderError> {
    Ok(dir.look(&Name::made(name.into())).known()?.is_some())
}

fn made(parent: &Dir, name: &Name) -> Result<Dir, FolderError> {
    match parent.mkdir(name, 0o700) {
        Err(FolderError::Exists(_)) => parent.open_dir(name),
        other => other,
    }
}

/// Removes a directory of files, if it exists.
fn remove(
    parent: &Dir,
    name: &Name,
    step: &mut dyn FnMut() -> Result<(), FolderError>,
) -> Result<(), FolderError> {
    let dir = match parent.open_dir(name) {
        Err(FolderError::Absent(_)) => return Ok(()),
        other => other?,
    };
    for entry in dir.list()? {
        step()?;
        dir.unlink(&entry?.name)?;
    }
    step()?;
    parent.rmdir(name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use pickbox_types::name::RelPath;

    use super::*;

    /// The files in a state directory, without its usual directories.
    fn files(at: &Path) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        let mut stack = vec![at.to_path_buf()];
        while let Some(dir) = stack.pop() {
            for entry in std::fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    stack.push(path);
                } else {
                    let name = path.strip_prefix(at).unwrap().display().to_string();
                    found.insert(name, std::fs::read_to_string(path).unwrap());
                }
            }
        }
        found
    }

    fn state_with(at: &Path, text: &str) -> StateDir {
        for name in ["index.redb", "journal.3", "journal.4"] {
            std::fs::write(at.join(name), format!("{text} {name}")).unwrap();
        }
        std::fs::write(at.join("identity"), "not ours").unwrap();
        std::fs::create_dir_all(at.join("history/ab")).unwrap();
        std::fs::write(at.join("history/ab/abcd"), "bytes").unwrap();
        StateDir::open(at.to_path_buf()).unwrap()
    }

    fn expected(text: &str) -> BTreeMap<String, String> {
        let mut files = BTreeMap::from([
            ("identity".to_owned(), "not ours".to_owned()),
            ("history/ab/abcd".to_owned(), "bytes".to_owned()),
        ]);
        for name in ["index.redb", "journal.3", "journal.4"] {
            files.insert(format!("lost/store/{name}"), format!("{text} {name}"));
        }
        files
    }

    /// checklist 77 for a node's own state: after a crash at any moment, the next call completes the move, no former
    /// file is lost, and one former state is kept.
    #[test]
    fn a_crash_between_any_two_steps_is_made_up_for() {
        let crash = || FolderError::Absent(RelPath::root());
        for crash_at in 0.. {
            let home = tempfile::tempdir().unwrap();
            set_aside(&state_with(home.path(), "older")).unwrap();
            let state = state_with(home.path(), "former");
            let mut steps = 0;
            let mut step = || {
                steps += 1;
                if steps > crash_at { Err(crash()) } else { Ok(()) }
            };
            let ended = set_aside_by_steps(&state, &mut step).is_ok();
            let here = files(home.path());
            let is_there = |name: &str| {
                let text = format!("former {name}");
                here.values().any(|found| *found == text)
            };
            assert!(is_there("index.redb") && is_there("journal.4"), "{crash_at}: {here:?}");
            assert!(was_set_aside(&state).unwrap());
            for _ in 0..2 {
                set_aside(&state).unwrap();
                assert_eq!(files(home.path()), expected("former"), "step {crash_at}");
            }
            if ended {
                assert!(crash_at > 10, "every step was a place to crash at");
                return;
            }
        }
    }

    /// A start that created a new index and then ended must not replace the former one.
    #[test]
    fn an_index_that_was_never_worked_with_is_not_kept() {
        let home = tempfile::tempdir().unwrap();
        let state = state_with(home.path(), "former");
        set_aside(&state).unwrap();
        std::fs::write(home.path().join("index.redb"), "new and empty").unwrap();
        set_aside(&state).unwrap();
        assert_eq!(files(home.path()), expected("former"));
    }

    #[test]
    fn a_state_without_a_store_has_nothing_to_set_aside() {
        let home = tempfile::tempdir().unwrap();
        let state = StateDir::open(home.path().to_path_buf()).unwrap();
        set_aside(&state).unwrap();
        assert!(!was_set_aside(&state).unwrap());
    }
}
