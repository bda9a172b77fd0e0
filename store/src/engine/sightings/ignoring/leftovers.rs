//! Removes what must not keep a deleted directory on this disk: dead sockets, ignored files with the rule
//! `ignored=disposable`, and those that were copied into the directory's successor.
//!
//! When another host deletes a directory, this host's ignored files in it normally stay, and the directory with them:
//! no other host and no history has those files. The three kinds above are the exceptions, because nothing of value is
//! lost with them. Errors are dropped, since whatever is not removed simply keeps the directory.

use std::sync::Arc;

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, FolderError, Found, SocketState};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::rules::IgnoredFiles;
use pickbox_types::stat::{Kind, Stat};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// A step of removing a disposable tree.
#[derive(Debug)]
enum Removal {
    /// An entry to judge, with the path by which the rules are asked about it.
    Entry(RelPath),
    /// A directory whose entries were dealt with.
    Emptied,
}

impl Engine {
    /// Removes the leftovers in a directory that the log has deleted. Whatever cannot be removed keeps the directory.
    pub(in crate::engine) fn remove_leftovers(&mut self, id: LocalId) -> Result<(), Fatal> {
        let (Some(path), Ok(dir)) = (self.path_of_row(id)?, self.dir(id)) else { return Ok(()) };
        // Pins and trails name a directory by this key, its inode and birth time. Only a directory has one.
        let key = self.key_of(id)?;
        let Found::Present(names) = dir.names() else { return Ok(()) };
        for name in names {
            let Found::Present(stat) = dir.look(&name) else { continue };
            let path = path.join(&name);
            if stat.kind == Kind::Special {
                // A socket that a program listens on stays. One that the daemon may not test (`Private`) goes like a
                // dead one, as it would with `rm -r` on this host: unlike in `remove_dead_socket`, a user has asked to
                // delete it. Pipes and devices always stay: `socket_state` tests only sockets, so nothing shows that
                // they are unused.
                if let Some(SocketState::Dead | SocketState::Private) = dir.socket_state(&name) {
                    drop(dir.unlink(&name));
                }
            } else if let Some(entry) = key.map(|key| (key, name.clone()))
                && self.is_superseded(&dir, &entry, &stat)
                // A program that has it open for writing would go on writing into a deleted file. The metadata is read
                // again after that test, or a write whose program has just closed the file would be lost.
                && stat_if_unwritten(&dir, &name).is_some_and(|now| now.same_to_ctime(&stat))
            {
                // The directory that replaced this one got a copy (see `following`), and the original has not changed
                // since. That copy need not exist any more.
                // RACE: a program that opens or replaces it between the test and the removal loses its write. It is not
                // moved out first like other files: after a kill it would return from staging as a new file, and be
                // sent although it may be a secret.
                drop(dir.unlink(&name));
                self.sightings.ignoring.trails.remove(&entry);
            } else if self.ignored_here(&path, stat.kind == Kind::Directory)?.is_some() {
                // Programs such as pip rename a directory before they delete it. The file then stays ignored by a
                // *pin*, and the rule `ignored=disposable` matches the path that the pin remembers. An entry that is
                // not ignored never gets here: it may be a new file that has yet to be sent, whatever that rule says.
                let pin = key.and_then(|key| self.sightings.ignoring.pins.get(key, &name));
                self.remove_disposable(&dir, name, pin.map_or(path, |pin| pin.origin().clone()));
            }
        }
        Ok(())
    }

    /// Removes an ignored entry as far as it is disposable. `path` is where it was ignored.
    fn remove_disposable(&self, dir: &Arc<Dir>, name: Name, path: RelPath) {
        let mut stack = vec![(dir.clone(), name, Removal::Entry(path))];
        while let Some((dir, name, step)) = stack.pop() {
            let Removal::Entry(path) = step else {
                drop(dir.rmdir(&name));
                continue;
            };
            let Found::Present(stat) = dir.look(&name) else { continue };
            let is_directory = stat.kind == Kind::Directory;
            // Each entry is judged by itself: a narrower rule may keep a file in a disposable directory.
            let policy = self.index.rules().policy(path.as_bytes(), is_directory);
            if policy.ignored != IgnoredFiles::Disposable {
                continue;
            }
            if !is_directory {
                drop(dir.unlink(&name));
            } else if let Ok(below) = dir.open_dir(&name).map(Arc::new)
                && let Found::Present(names) = below.names()
            {
                stack.push((dir, name, Removal::Emptied));
                for name in names {
                    let step = Removal::Entry(path.join(&name));
                    stack.push((below.clone(), name, step));
                }
            }
        }
    }

    /// Removes a dead socket that has the name of a file of the log, and returns whether there was one. `error` is why
    /// that file could not be placed. The socket would block it for good. One that cannot be tested may be in use, and
    /// stays.
    pub(in crate::engine) fn remove_dead_socket(
        &mut self,
        error: &FolderError,
        parent: LocalId,
        name: &Name,
    ) -> bool {
        // RACE: a server that binds the name anew between the test and the removal loses its socket. Only `Exists` says
        // that something has the name.
        matches!(error, FolderError::Exists(_))
            && self.dir(parent).is_ok_and(|dir| {
                dir.socket_state(name) == Some(SocketState::Dead) && dir.unlink(name).is_ok()
            })
    }

    /// Tries again to remove all directories that were kept for ignored files, the deepest first. A change of the rules
    /// may have made those files disposable. A parent that was tried first would still be kept by its subdirectory.
    pub(in crate::engine) fn try_all_kept(&mut self) -> Result<(), Fatal> {
        let mut kept = Vec::new();
        for id in &self.sightings.ignoring.kept {
            if let Some(path) = self.path_of_row(*id)? {
                kept.push((path, *id));
            }
        }
        kept.sort_unstable();
        kept.into_iter().rev().try_for_each(|(_, id)| self.try_kept(id))
    }
}

/// The metadata of a file, unless it cannot be opened or a program has it open for writing. Where the file system
/// cannot tell that, the file counts as closed, or each replaced directory would stay for good.
fn stat_if_unwritten(dir: &Dir, name: &Name) -> Option<Stat> {
    let file = dir.open_read(name).ok()?;
    if file.lease() == Lease::Busy { None } else { file.stat().ok() }
}
