//! Makes the files of this host equal to an archive, and keeps the former ones.
//!
//! Each path is walked from `/` without following a symlink, so no entry leads a later one out of its tree.

use std::collections::{BTreeMap, btree_map};
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::files::{
    Directory, PRIVATE_DIRECTORY, PRIVATE_FILE, PUBLIC_DIRECTORY, Replacement,
};
use pickbox_base::text::time_text;
use pickbox_raft::identity::random_u64;
use pickbox_supervisor::settings::{Body, Entry};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;

use super::archive::Archive;
use super::differences::Target;
use super::directories::account_number;

/// The directory in which each run that replaces files makes one of its own.
pub(super) const BACKUPS: &str = "/var/backups";

/// One run. It is safe to repeat after an interruption.
#[derive(Debug)]
pub(super) struct Unpacking<'a> {
    archive: &'a Archive,
    targets: Vec<Target>,
    /// The numbers of the accounts on this host, by database and name.
    numbers: BTreeMap<(&'static str, String), u32>,
}

impl<'a> Unpacking<'a> {
    /// Fails if this host lacks an account.
    pub(super) fn new(archive: &'a Archive, targets: Vec<Target>) -> Result<Self, CliError> {
        let mut numbers = BTreeMap::new();
        for target in &targets {
            let above = target.place.ancestors().skip(1).filter(|it| !it.exists());
            let above = above.filter_map(|it| archive.entries.get(it));
            for entry in target.wanted.0.values().chain(target.present.0.values()).chain(above) {
                for key in [("passwd", entry.owner.clone()), ("group", entry.group.clone())] {
                    if let btree_map::Entry::Vacant(unknown) = numbers.entry(key.clone()) {
                        unknown.insert(account_number(key.0, &key.1)?);
                    }
                }
            }
        }
        Ok(Self { archive, targets, numbers })
    }

    /// Copies each tree and file that is to change into a new private directory in `backups`, and returns that. There
    /// is none if files are only added.
    pub(super) fn keep_former(&self, backups: &Path) -> Result<Option<PathBuf>, CliError> {
        let loses = |target: &&Target| target.changes().iter().any(|it| it.present.is_some());
        let targets: Vec<_> = self.targets.iter().filter(loses).collect();
        if targets.is_empty() {
            return Ok(None);
        }
        let keep = || {
            let kept = private_directory(backups)?;
            for target in targets {
                for (path, entry) in &target.present.0 {
                    let bytes = match entry.body {
                        Body::File(_) => {
                            let place = target.place_of(path);
                            let (parent, name) = split(&place)?;
                            Directory::open_exact(parent)?.inode(name)?.read()?
                        }
                        _ => Vec::new(),
                    };
                    let copy: PathBuf = kept.iter().chain(path.iter().skip(1)).collect();
                    self.put(&copy, entry, &bytes)?;
                }
            }
            io::Result::Ok(Some(kept))
        };
        keep().map_err(CliError::local(format!(
            "Nothing was changed, because the former files cannot be kept in {}",
            shell_path(backups)
        )))
    }

    /// Changes the files, and reads them again to see that they are equal.
    pub(super) fn make_equal(mut self) -> Result<(), CliError> {
        for target in &self.targets {
            let changes = target.changes();
            let failed = |path| CliError::local(format!("Cannot change {}", shell_path(path)));
            // Files and symlinks replace each other in one step.
            let is_directory = |it: &Entry| it.body == Body::Directory;
            for change in changes.iter().rev().filter(|it| it.present.is_some()) {
                if change.present.map(is_directory) != change.wanted.map(is_directory) {
                    remove(&target.place_of(change.path)).map_err(failed(change.path))?;
                }
            }
            for change in &changes {
                let Some(entry) = change.wanted else { continue };
                self.put(&target.place_of(change.path), entry, self.archive.bytes_of(entry))
                    .map_err(failed(change.path))?;
            }
        }
        for target in self.targets.drain(..) {
            if let Some(change) = target.read()?.changes().first() {
                return Err(CliError::Cluster(format!(
                    "{} still differs from the archive. If a program changes it, it is no setting: pass it to \
                     --settings-except or --data of `pickbox service add`.",
                    shell_path(change.path)
                )));
            }
        }
        Ok(())
    }

    fn accounts(&self, entry: &Entry) -> io::Result<(u32, u32)> {
        let number = |database, name: &String| self.numbers.get(&(database, name.clone())).copied();
        let both = number("passwd", &entry.owner).zip(number("group", &entry.group));
        both.ok_or_else(|| io::Error::other("a directory above it was removed meanwhile"))
    }

    /// A file is always a new one, since the former may have a hard link outside the tree.
    fn put(&self, place: &Path, entry: &Entry, bytes: &[u8]) -> io::Result<()> {
        let (parent, name) = split(place)?;
        let parent = self.open_or_make(parent)?;
        let (uid, gid) = self.accounts(entry)?;
        match &entry.body {
            Body::Directory => {
                let (directory, _) = parent.make(name, PRIVATE_DIRECTORY)?;
                directory.set_owner(uid, Some(gid))?;
                directory.set_mode(entry.mode)?;
                directory.sync()
            }
            Body::File(_) => {
                let file = Replacement::within(parent, name, PRIVATE_FILE)?;
                file.set_owner(uid, gid)?;
                file.set_mode(entry.mode)?;
                file.finish(bytes)
            }
            Body::Link(target) => {
                let part = format!(".{:016x}.part", random_u64()?);
                parent.link(&part, target)?;
                parent.inode(&part)?.set_owner(uid, Some(gid))?;
                parent.rename(&part, &parent, name)?;
                parent.sync()
            }
        }
    }

    /// A missing directory is as private as on the saved host.
    fn open_or_make(&self, place: &Path) -> io::Result<Directory> {
        match Directory::open_exact(place) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            opened => return opened,
        }
        if let Some(entry) = self.archive.entries.get(place).filter(|it| it.body == Body::Directory)
        {
            self.put(place, entry, &[])?;
            return Directory::open_exact(place);
        }
        let (parent, name) = split(place)?;
        Ok(self.open_or_make(parent)?.make(name, PUBLIC_DIRECTORY)?.0)
    }
}

fn split(place: &Path) -> io::Result<(&Path, &OsStr)> {
    place.parent().zip(place.file_name()).ok_or_else(|| ErrorKind::InvalidInput.into())
}

/// A directory has lost its entries by then, except for sockets and the like.
fn remove(place: &Path) -> io::Result<()> {
    let (parent, name) = split(place)?;
    let parent = Directory::open_exact(parent)?;
    parent.remove_tree(name)?;
    parent.sync()
}

/// Makes a directory with the time in its name, and returns its path without symlinks.
fn private_directory(backups: &Path) -> io::Result<PathBuf> {
    let now_ms = u64::try_from(clock::wall().as_millis()).unwrap_or(u64::MAX);
    let time = time_text::local(now_ms).replace(|it: char| !it.is_ascii_digit(), "");
    let name = format!("pickbox-{time}-{:04x}", random_u64()? & 0xffff);
    match Directory::create_all(backups, PUBLIC_DIRECTORY)?.make(name, PRIVATE_DIRECTORY)? {
        (directory, true) => Ok(directory.require_own()?.path().to_owned()),
        (_, false) => Err(ErrorKind::AlreadyExists.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use pickbox_supervisor::settings::{Exceptions, TreeReader};
    use proptest::prelude::*;

    use super::*;
    use crate::host::archive;
    use crate::host::differences::{Differences, Scope};
    use crate::host::outside::settings_in;

    /// Paths, with their kinds and a choice of their contents and modes.
    fn entries() -> impl Strategy<Value = Vec<(String, u8, bool)>> {
        prop::collection::vec(("[abx](/[abx]){0,2}", 0..4_u8, any::<bool>()), 0..8)
    }

    /// Makes the tree anew. Its symlinks and hard links lead to `outside`.
    fn make(top: &Path, outside: &Path, entries: &[(String, u8, bool)]) {
        let _ = fs::remove_dir_all(top);
        fs::create_dir(top).unwrap();
        for (path, kind, is_other) in entries {
            let path = top.join(path);
            let is_plain = |it: &Path| it.symlink_metadata().map_or(true, |it| it.is_dir());
            if !path.ancestors().all(is_plain) || path.exists() {
                continue;
            }
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mode = if *is_other { 0o700 } else { 0o755 };
            match kind {
                0 => Directory::create_all(&path, mode).map(drop),
                1 => pickbox_base::files::replace(&path, &[u8::from(*is_other)], mode),
                2 => fs::hard_link(outside.join("a"), &path),
                _ => symlink(outside, &path),
            }
            .unwrap();
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn a_tree_becomes_equal_and_keeps_its_exception_and_nothing_outside_changes(saved in entries(), own in entries()) {
            let directory = tempfile::tempdir().unwrap();
            let home = directory.path().canonicalize().unwrap();
            let [top, outside, backups, packed] = ["top", "outside", "backups", "files.tar"].map(|it| home.join(it));
            fs::create_dir(&outside).unwrap();
            fs::write(outside.join("a"), [0]).unwrap();
            let exceptions = Exceptions { named: vec![top.join("x")], replicated: Vec::new() };
            let read = |path: &Path, exceptions| TreeReader::default().read(path, exceptions).unwrap();
            let none = Exceptions::default();
            let untouched = || {
                let excepted = read(&top, &none).0.into_iter().filter(|it| exceptions.covers(&it.0));
                (read(&outside, &none), excepted.collect::<Vec<_>>())
            };

            make(&top, &outside, &saved);
            let wanted = read(&top, &exceptions);
            let mut files = settings_in(&top).unwrap();
            files.push(outside.join("a"));
            archive::write(&files.iter().map(PathBuf::as_path).collect::<Vec<_>>(), &[top.as_path()].into(), &packed).unwrap();
            fs::write(outside.join("a"), [1]).unwrap();
            make(&top, &outside, &own);
            let (former, before) = (read(&top, &exceptions), untouched());

            let archive = Archive::read(&packed).unwrap();
            let scope = Scope { trees: [top.clone()].into(), exceptions: exceptions.clone(), ..Scope::default() };
            let unpacking = Unpacking::new(&archive, Differences::find(&scope, &archive).unwrap().targets).unwrap();
            let kept = unpacking.keep_former(&backups).unwrap();
            unpacking.make_equal().unwrap();
            prop_assert_eq!(&read(&top, &exceptions), &wanted);
            prop_assert_eq!(untouched(), before);
            match kept {
                Some(kept) => {
                    let copy = read(&kept.join(top.strip_prefix("/").unwrap()), &none);
                    prop_assert!(copy.0.values().eq(former.0.values()));
                }
                None => prop_assert!(former.0.iter().all(|(path, it)| wanted.0.get(path) == Some(it))),
            }
        }
    }
}
