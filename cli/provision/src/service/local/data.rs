//! Copies a service's data into the folder and out of it. A copy gets its name only when it is complete and durable.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_admin::table::bytes_words;
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::files::{Directory, PRIVATE_DIRECTORY};
use pickbox_base::installed::service_layout::is_same_directory;
use pickbox_fs::processes::{mapped_below, written_below};
use pickbox_supervisor::settings::ASIDE_SUFFIX;
use rustix::fs::statvfs;
use rustix::process::geteuid;

use super::cannot;

/// The name of the copy in a staging directory.
const COPY: &str = "data";

/// Opens a directory without following any symlink: other hosts and users may control parts of the path.
pub(crate) fn open_directory(path: &Path) -> Result<Directory, CliError> {
    Directory::open_exact(path).map_err(cannot("open", path))
}

/// Opens the directory above a path in the same way, and returns the last name too.
fn around(path: &Path) -> Result<(Directory, &OsStr), CliError> {
    Ok((open_directory(path.parent().unwrap_or(path))?, path.file_name().unwrap_or_default()))
}

/// Opens a directory, which is created for this owner alone if it is missing.
pub(crate) fn private_directory(path: &Path, owner: u32) -> Result<Directory, CliError> {
    let (parent, name) = around(path)?;
    match parent.make(name, PRIVATE_DIRECTORY) {
        Ok((made, true)) => {
            made.set_owner(owner, None).map(|()| made).map_err(cannot("create", path))
        }
        Ok((found, false)) => Ok(found),
        // This has the better message for a symlink.
        Err(error) if error.kind() == ErrorKind::NotADirectory => open_directory(path),
        Err(error) => Err(cannot("create", path)(error)),
    }
}

/// Whether a directory is this user's, and nobody else can put anything into it.
fn is_own(found: &fs::Metadata) -> bool {
    found.is_dir() && found.uid() == geteuid().as_raw() && found.mode() & 0o022 == 0
}

/// Like [`private_directory`], but it refuses a directory that another user has put there.
fn own_directory(path: &Path) -> Result<Directory, CliError> {
    let directory = private_directory(path, geteuid().as_raw())?;
    if !is_own(&directory.metadata().map_err(cannot("read", path))?) {
        return Err(CliError::Cluster(format!(
            "{} belongs to another user, or others can write to it. Move it away.",
            path.display()
        )));
    }
    Ok(directory)
}

/// Mounts a directory at another. mount(8) gets both as descriptors, since it would follow a symlink in their paths.
pub(crate) fn bind(host: &Host<'_>, place: &Path, point: &Path) -> Result<(), CliError> {
    let (source, target) = (open_directory(place)?, open_directory(point)?);
    let [from, to] = [&source, &target].map(Directory::held_for_programs);
    host.run("mount", &["--no-canonicalize", "--bind", &from, &to])?;
    if is_same_directory(&source.held(), &open_directory(point)?.held()) {
        return Ok(());
    }
    Err(CliError::Cluster(format!(
        "{} was renamed while it was being mounted. Stop the program that does that.",
        point.display()
    )))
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
    let first = written_below(directory).pop_first();
    let Some((file, pids)) = first.or_else(|| mapped_below(directory).pop_first()) else {
        return Ok(());
    };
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

/// The places for former contents of a directory. The parent of each is private, since a web server may serve what is
/// around. A name that another user has taken is passed over.
fn aside_places(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let holders = (1..usize::MAX).map(|number| {
        let count = if number == 1 { String::new() } else { format!("-{number}") };
        with_suffix(directory, &format!("{ASIDE_SUFFIX}{count}"))
    });
    holders
        .filter(|holder| holder.symlink_metadata().map_or(true, |it| is_own(&it)))
        .map(|holder| holder.join(directory.file_name().unwrap_or_default()))
}

/// Where contents of a directory were set aside, the oldest first.
pub(crate) fn asides(directory: &Path) -> Vec<PathBuf> {
    aside_places(directory).take_while(|it| it.symlink_metadata().is_ok()).collect()
}

/// Where [`set_aside`] would put a directory.
pub(crate) fn next_aside(directory: &Path) -> PathBuf {
    aside_places(directory).find(|it| it.symlink_metadata().is_err()).unwrap_or_default()
}

/// Moves a directory out of the way, unless it is empty or missing.
pub(crate) fn set_aside(directory: &Path) -> Result<(), CliError> {
    if !has_entries(directory) {
        return Ok(());
    }
    let (to, (parent, name)) = (next_aside(directory), around(directory)?);
    let holder = own_directory(to.parent().unwrap_or(&to))?;
    move_durably((&parent, name), (&holder, name)).map_err(cannot("move", directory))
}

fn move_durably(
    (from, name): (&Directory, &OsStr),
    (to, new_name): (&Directory, &OsStr),
) -> io::Result<()> {
    from.rename(name, to, new_name)?;
    to.sync()?;
    from.sync()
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
        open_directory(from)?.copy_to(&self.fill_empty()?).map_err(cannot("copy", from))
    }

    /// Makes the copy of a directory that does not exist yet.
    pub(crate) fn fill_empty(&self) -> Result<Directory, CliError> {
        self.discard()?;
        let made = own_directory(&self.0)?.make(COPY, PRIVATE_DIRECTORY);
        Ok(made.map_err(cannot("write", &self.0))?.0)
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.0.join(COPY).exists()
    }

    /// Gives the copy its name. That replaces at most an empty directory.
    pub(crate) fn publish(&self, to: &Path) -> Result<(), CliError> {
        let (parent, name) = around(to)?;
        self.publish_in(&parent, name)
    }

    /// The same for a name in an open directory.
    pub(crate) fn publish_in(&self, parent: &Directory, name: &OsStr) -> Result<(), CliError> {
        move_durably((&own_directory(&self.0)?, COPY.as_ref()), (parent, name))
            .map_err(cannot("create", &parent.path().join(name)))?;
        self.discard()
    }

    pub(crate) fn discard(&self) -> Result<(), CliError> {
        if self.0.symlink_metadata().is_err_and(|it| it.kind() == ErrorKind::NotFound) {
            return Ok(());
        }
        let (staging, (parent, name)) = (own_directory(&self.0)?, around(&self.0)?);
        // Only the copy is removed: another user may have given this name to any directory beside it.
        let removed = match staging.remove_tree(COPY) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        };
        removed.and_then(|()| parent.remove_directory(name)).map_err(cannot("remove", &self.0))
    }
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

    #[test]
    fn links_beside_the_data_are_passed_over_or_refused() {
        let top = tempfile::tempdir().unwrap();
        let [data, closed] =
            ["data", "closed"].map(|it| top.path().canonicalize().unwrap().join(it));
        fs::create_dir_all(data.join("old")).unwrap();
        fs::create_dir_all(closed.join("data/secret")).unwrap();
        for suffix in [".before-pickbox", ".pickbox-copy"] {
            std::os::unix::fs::symlink(&closed, with_suffix(&data, suffix)).unwrap();
        }
        assert!(Staging::beside(&data).discard().is_err() && asides(&data).is_empty());
        set_aside(&data).unwrap();
        assert_eq!(asides(&data), [with_suffix(&data, ".before-pickbox-2").join("data")]);
        assert!(closed.join("data/secret").exists());
    }
}
