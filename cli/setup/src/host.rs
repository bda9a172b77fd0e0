//! The host that is set up: all access to its files, and to the programs that change it.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::ops::Deref;
use std::os::unix::fs::{
    MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown, fchown,
};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use pickbox_host::exit::CliError;
use pickbox_host::installed::host_files::HostFiles;
use pickbox_mirror::is_of_mirror;
use pickbox_raft::core::ids::ClusterId;
use pickbox_raft::terminal::shell_word;
use rustix::fs::{AtFlags, CWD, RenameFlags, StatxFlags, renameat_with, statx};

/// How many files are checked for their owners. The rest is assumed to have the same ones.
const LOOKS_MAX: usize = 1_000_000;
/// Entries that do not count as files of the folder: of a file system at its root, and of a former
/// node.
const NOBODYS: [&str; 2] = ["lost+found", ".pickbox-state"];

/// The file that the state directory of a member has.
pub(super) const IDENTITY: &str = "identity";

/// Runs a program with these arguments. Returns its output, or the reason why it failed.
pub(super) type Programs<'a> = dyn Fn(&str, &[&str]) -> Result<String, String> + 'a;

/// This host, or a directory that takes its place in tests.
pub(super) struct Host<'a> {
    files: HostFiles,
    programs: &'a Programs<'a>,
}

/// A user of the host, with the group of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

/// Root.
pub(super) const ROOT: Account = Account { uid: 0, gid: 0 };

/// The directory to replicate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Folder {
    pub(super) is_there: bool,
    pub(super) is_empty: bool,
    /// The owners of the directory and of everything in it.
    pub(super) owners: BTreeSet<u32>,
    /// The cluster whose node used it last.
    pub(super) cluster: Option<ClusterId>,
}

/// The state of something before it was changed.
#[derive(Debug)]
pub(super) enum Former {
    /// The file did not exist.
    NoFile(PathBuf),
    /// The file had this content and mode.
    File(PathBuf, Vec<u8>, u32),
    /// There was no state. Anything that a daemon wrote there counts only once the node is a
    /// member or a mirror.
    NoState(PathBuf),
    /// The directory was empty, and has a copy of a state now.
    Copy(PathBuf),
    /// The directory did not exist.
    NoDirectory(PathBuf),
    /// It had another owner.
    Owner(PathBuf, Account),
    /// It had another owner, with all in it.
    Owners(PathBuf, Account),
    /// It was somewhere else.
    Place { now: PathBuf, before: PathBuf },
}

impl Host<'static> {
    /// The host on which this program runs.
    pub(super) fn real() -> Self {
        Self { files: HostFiles::real(), programs: &run_program }
    }
}

#[cfg(test)]
impl<'a> Host<'a> {
    pub(super) fn in_directory(root: &Path, programs: &'a Programs<'a>) -> Self {
        Self { files: HostFiles::in_directory(root), programs }
    }
}

impl Deref for Host<'_> {
    type Target = HostFiles;

    fn deref(&self) -> &HostFiles {
        &self.files
    }
}

impl Host<'_> {
    pub(super) fn run(&self, program: &str, words: &[&str]) -> Result<String, CliError> {
        (self.programs)(program, words).map_err(|why| {
            let words: Vec<_> = words.iter().map(shell_word).collect();
            CliError::Cluster(format!("`{program} {}` failed: {}.", words.join(" "), why.trim()))
        })
    }

    /// The highest directory at or above a path that is on the same mount, or that the path would be on.
    pub(super) fn mount_of(&self, path: &Path) -> PathBuf {
        let mount = |path: &Path| {
            let found = statx(CWD, self.at(path), AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
            // Each subvolume of btrfs is a device of its own.
            Some((found.stx_mnt_id, found.stx_dev_major, found.stx_dev_minor))
        };
        let own = path.ancestors().find_map(mount);
        let same = path.ancestors().take_while(|it| mount(it).is_none_or(|it| Some(it) == own));
        same.last().unwrap_or(path).to_owned()
    }

    /// Renames something, unless that would replace anything or cross a mount.
    pub(super) fn rename(&self, from: &Path, to: &Path) -> Option<Former> {
        renameat_with(CWD, self.at(from), CWD, self.at(to), RenameFlags::NOREPLACE).ok()?;
        Some(Former::Place { now: to.to_owned(), before: from.to_owned() })
    }

    /// Gives a directory with all in it to somebody.
    pub(super) fn give_all(
        &self,
        path: &Path,
        Account { uid, gid }: Account,
    ) -> Result<(), CliError> {
        self.run("chown", &["-R", "-h", &format!("{uid}:{gid}"), &path.to_string_lossy()]).map(drop)
    }

    /// Looks at a folder, and whose the files in it are.
    pub(super) fn folder(&self, path: &Path) -> Result<Folder, CliError> {
        let place = self.at(path);
        let doing = || CliError::local(format!("Cannot read {}", path.display()));
        let found = match fs::metadata(&place) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Folder::default()),
            other => other.map_err(doing())?,
        };
        if !found.is_dir() {
            return Err(CliError::Usage(format!("{} is not a directory.", path.display())));
        }
        let mut owners = BTreeSet::from([found.uid()]);
        let is_empty = owners_below(&place, &mut owners).map_err(doing())? == 0;
        Ok(Folder { is_there: true, is_empty, owners, cluster: None })
    }

    /// Makes a directory, and those around it for all to enter.
    pub(super) fn make(
        &self,
        path: &Path,
        (owner, mode): (Account, u32),
    ) -> io::Result<Vec<Former>> {
        let mut new = Vec::new();
        let missing: Vec<&Path> = path.ancestors().take_while(|one| !self.has(one)).collect();
        for one in missing.into_iter().rev() {
            fs::create_dir(self.at(one))?;
            new.push(Former::NoDirectory(one.to_owned()));
            fs::set_permissions(self.at(one), Permissions::from_mode(0o755))?;
        }
        fs::set_permissions(self.at(path), Permissions::from_mode(mode))?;
        if owner != ROOT {
            self.give(path, owner)?;
        }
        Ok(new)
    }

    /// Gives a file or a directory to somebody.
    pub(super) fn give(&self, path: &Path, to: Account) -> io::Result<Former> {
        let found = fs::symlink_metadata(self.at(path))?;
        let former = Account { uid: found.uid(), gid: found.gid() };
        if former != to {
            chown(self.at(path), Some(to.uid), Some(to.gid))?;
        }
        Ok(Former::Owner(path.to_owned(), former))
    }

    /// Writes a file in one step: whoever reads it meanwhile finds the old one or the new one.
    pub(super) fn write(
        &self,
        path: &Path,
        text: &[u8],
        (owner, mode): (Account, u32),
    ) -> io::Result<Former> {
        let place = self.at(path);
        let former = match (fs::read(&place), fs::metadata(&place)) {
            (Ok(bytes), Ok(found)) => Former::File(path.to_owned(), bytes, found.mode() & 0o7777),
            _ => Former::NoFile(path.to_owned()),
        };
        let new = place.with_extension("new");
        let _ = fs::remove_file(&new);
        let written = File::options().write(true).create_new(true).mode(0o600).open(&new);
        let written = written.and_then(|mut file| {
            file.write_all(text)?;
            file.set_permissions(Permissions::from_mode(mode))?;
            if owner != ROOT {
                fchown(&file, Some(owner.uid), Some(owner.gid))?;
            }
            file.sync_all()?;
            fs::rename(&new, &place)
        });
        if written.is_err() {
            let _ = fs::remove_file(&new);
        }
        written.map(|()| former)
    }

    /// Removes a file; tells whether it was there.
    pub(super) fn remove(&self, path: &Path) -> bool {
        fs::remove_file(self.at(path)).is_ok()
    }

    fn empty(&self, directory: &Path) -> io::Result<()> {
        for entry in fs::read_dir(self.at(directory))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Makes one thing as it was. A directory in which there is something by now stays.
    pub(super) fn restore(&self, former: &Former) {
        let done = match former {
            Former::NoFile(path) => fs::remove_file(self.at(path)),
            Former::File(path, bytes, mode) => self.write(path, bytes, (ROOT, *mode)).map(drop),
            Former::NoState(path)
                if self.has(&path.join(IDENTITY)) || is_of_mirror(&self.at(path)) =>
            {
                Ok(())
            }
            // The directory itself is removed as it was made.
            Former::NoState(path) | Former::Copy(path) => self.empty(path),
            Former::NoDirectory(path) => fs::remove_dir(self.at(path)),
            Former::Owner(path, owner) => self.give(path, *owner).map(drop),
            Former::Owners(path, owner) => self.give_all(path, *owner).map_err(io::Error::other),
            Former::Place { now, before } => fs::rename(self.at(now), self.at(before)),
        };
        // It may be gone, or in use: then there is nothing to make as it was.
        let _ = done;
    }
}

/// Adds the owners of all that is in a directory; counts it.
fn owners_below(top: &Path, owners: &mut BTreeSet<u32>) -> io::Result<usize> {
    let (mut count, mut waiting) = (0, vec![top.to_owned()]);
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            if directory == top && NOBODYS.iter().any(|name| entry.file_name() == *name) {
                continue;
            }
            // It may be gone by now.
            let Ok(found) = entry.metadata() else { continue };
            owners.insert(found.uid());
            count += 1;
            if count >= LOOKS_MAX {
                return Ok(count);
            }
            if found.is_dir() {
                waiting.push(entry.path());
            }
        }
    }
    Ok(count)
}

fn run_program(program: &str, words: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(words).stdin(Stdio::null()).output();
    let output = output.map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    let why = text(&output.stderr);
    Err(if why.trim().is_empty() { output.status.to_string() } else { why })
}
