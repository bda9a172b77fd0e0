//! Copies a service's data into the folder and out of it. A copy gets its name only when it is complete and durable.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use pickbox_admin::table::bytes_words;
use pickbox_host::exit::CliError;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, mkdirat, openat2, renameat, statvfs, syncfs};
use rustix::io::Errno;

use super::{cannot, sync_parent};
use crate::shared::open_files::written_below;

/// The name of the copy in a staging directory.
const COPY: &str = "data";

/// Opens a directory without following any symlink: other hosts and users may control parts of the path.
pub(crate) fn open_directory(path: &Path) -> Result<File, CliError> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    match openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
        Err(Errno::LOOP) => Err(CliError::Cluster(format!(
            "{} is a symlink or lies behind one, so it is not used. Put a real directory there.",
            path.display()
        ))),
        other => other.map(File::from).map_err(cannot("open", path)),
    }
}

/// Opens a directory, which is created for this owner alone if it is missing.
pub(crate) fn private_directory(path: &Path, owner: u32) -> Result<File, CliError> {
    let parent = open_directory(path.parent().unwrap_or(path))?;
    match mkdirat(&parent, path.file_name().unwrap_or_default(), Mode::RWXU) {
        Err(Errno::EXIST) => return open_directory(path),
        other => other.map_err(cannot("create", path))?,
    }
    let directory = open_directory(path)?;
    fchown(&directory, Some(owner), None)
        .and_then(|()| parent.sync_all())
        .map_err(cannot("create", path))?;
    Ok(directory)
}

/// The same, but it refuses a directory that another user has put there.
fn own_directory(path: &Path) -> Result<File, CliError> {
    let user = rustix::process::geteuid().as_raw();
    let directory = private_directory(path, user)?;
    if directory.metadata().map_err(cannot("read", path))?.uid() != user {
        return Err(CliError::Cluster(format!(
            "{} belongs to another user. Move it away.",
            path.display()
        )));
    }
    Ok(directory)
}

pub(crate) fn is_same_directory(one: &Path, other: &Path) -> bool {
    let id = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    id(one).is_some_and(|it| Some(it) == id(other))
}

pub(crate) fn has_entries(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

/// Refuses a copy of this size below a directory that lacks the room.
pub(crate) fn require_room(directory: &Path, bytes: u64) -> Result<(), CliError> {
    let disk = statvfs(directory).map_err(cannot("read", directory))?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if bytes <= free {
        return Ok(());
    }
    Err(CliError::Cluster(format!(
        "There is no room for a copy of the data: it has {}, and {} has {} free. Free some space.",
        bytes_words(bytes),
        directory.display(),
        bytes_words(free)
    )))
}

/// Refuses a directory in which a program still writes, because a copy would lack its next changes.
pub(crate) fn require_unused(directory: &Path) -> Result<(), CliError> {
    let Some((file, pids)) = written_below(directory).pop_first() else { return Ok(()) };
    let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
    Err(CliError::Cluster(format!(
        "A program outside the service (process {}) has {} open for writing. Stop it first.",
        pids.join(", "),
        file.display()
    )))
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut text = path.as_os_str().to_owned();
    text.push(suffix);
    text.into()
}

/// A place for the former contents of a directory. Its parent is private, since a web server may serve what is around.
fn aside(directory: &Path, number: usize) -> PathBuf {
    let count = if number == 1 { String::new() } else { format!("-{number}") };
    with_suffix(directory, &format!(".before-pickbox{count}"))
        .join(directory.file_name().unwrap_or_default())
}

/// Where contents of a directory were set aside, the oldest first.
pub(crate) fn asides(directory: &Path) -> Vec<PathBuf> {
    (1..usize::MAX).map(|number| aside(directory, number)).take_while(|it| it.exists()).collect()
}

/// Where [`set_aside`] would put a directory.
pub(crate) fn next_aside(directory: &Path) -> PathBuf {
    aside(directory, asides(directory).len() + 1)
}

/// Moves a directory out of the way, unless it is empty or missing.
pub(crate) fn set_aside(directory: &Path) -> Result<(), CliError> {
    if !has_entries(directory) {
        return Ok(());
    }
    let to = next_aside(directory);
    let (holder, name) =
        (own_directory(to.parent().unwrap_or(&to))?, to.file_name().unwrap_or_default());
    let parent = open_directory(directory.parent().unwrap_or(directory))?;
    renameat(parent, name, holder, name).map_err(cannot("move", directory))?;
    sync_parent(&to)?;
    sync_parent(directory)
}

/// A private directory in which a copy is made.
#[derive(Debug)]
pub(crate) struct Staging(pub(crate) PathBuf);

impl Staging {
    /// For a copy that is to become this directory.
    pub(crate) fn beside(directory: &Path) -> Self {
        Self(with_suffix(directory, ".pickbox-copy"))
    }

    /// Copies a directory with its owners, permissions, attributes, holes and hard links. An earlier copy is dropped.
    pub(crate) fn fill(&self, from: &Path) -> Result<(), CliError> {
        self.discard()?;
        let (source, staging) = (open_directory(from)?, own_directory(&self.0)?);
        copy(&source, &staging).map_err(cannot("copy", from))
    }

    /// Makes the copy of a directory that does not exist yet.
    pub(crate) fn fill_empty(&self) -> Result<(), CliError> {
        self.discard()?;
        own_directory(&self.0)?;
        DirBuilder::new().mode(0o700).create(self.0.join(COPY)).map_err(cannot("write", &self.0))
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.0.join(COPY).exists()
    }

    /// Gives the copy its name. That replaces at most an empty directory.
    pub(crate) fn publish(&self, to: &Path) -> Result<(), CliError> {
        let parent = open_directory(to.parent().unwrap_or(to))?;
        renameat(own_directory(&self.0)?, COPY, parent, to.file_name().unwrap_or_default())
            .map_err(cannot("create", to))?;
        sync_parent(to)?;
        self.discard()
    }

    pub(crate) fn discard(&self) -> Result<(), CliError> {
        if self.0.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound) {
            return Ok(());
        }
        // The `cp` of a command that was killed holds this lock until it ends.
        let locked = own_directory(&self.0)?.lock();
        locked.and_then(|()| fs::remove_dir_all(&self.0)).map_err(cannot("remove", &self.0))
    }
}

/// `cp` gets both directories as descriptors, so it follows no symlink that has appeared in their paths since.
fn copy(source: &File, staging: &File) -> io::Result<()> {
    staging.lock()?;
    let output = Command::new("cp")
        // With --archive alone, attributes that cannot be stored are dropped silently.
        .args(["--archive", "--preserve=xattr", "--reflink=auto", "--no-target-directory", "."])
        .arg(format!("/proc/self/fd/0/{COPY}"))
        .current_dir(format!("/proc/self/fd/{}", source.as_raw_fd()))
        .stdin(staging.try_clone()?)
        .output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr)
            .replace(&format!("/proc/self/fd/0/{COPY}/"), "");
        return Err(io::Error::other(
            said.lines().next().map_or(output.status.to_string(), str::to_owned),
        ));
    }
    Ok(syncfs(staging)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_never_merged_replaced_or_read_through_a_link() {
        let top = tempfile::tempdir().unwrap();
        let [from, to, link] =
            ["from", "to", "link"].map(|it| top.path().canonicalize().unwrap().join(it));
        fs::create_dir_all(from.join("new")).unwrap();
        fs::create_dir_all(to.join("old")).unwrap();
        std::os::unix::fs::symlink(&from, &link).unwrap();
        let staging = Staging::beside(&to);
        assert!(staging.fill(&link.join("new")).is_err());
        staging.fill(&from).unwrap();
        assert!(staging.publish(&to).is_err() && staging.publish(&link.join("x")).is_err());
        set_aside(&to).unwrap();
        staging.publish(&to).unwrap();
        set_aside(&to).unwrap();
        let kept: Vec<_> = asides(&to)
            .iter()
            .map(|it| ["old", "new"].map(|name| it.join(name).exists()))
            .collect();
        assert_eq!(kept, [[true, false], [false, true]]);
        assert!(!staging.0.exists());
    }
}
