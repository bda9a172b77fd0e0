//! The mirror's directory at its path on this host.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::private_directory::open_work_dir;
use pickbox_checkout::{CopyFailure, HostRights, HostUser, KeptDirectory, OtherFiles};
use pickbox_fs::lease::ignore_sigio;
use pickbox_fs::{Accounts, Folder, Whereabouts, processes};
use pickbox_support::terminal::shell_path;
use pickbox_types::name::Name;
use pickbox_types::owner::AccountMapping;

use crate::failure::MirrorFailure;
use crate::state::{open_directory, reopen_directory};

#[derive(Debug)]
pub(super) struct MirrorSite {
    pub(super) path: PathBuf,
    state_path: PathBuf,
    work_path: Option<PathBuf>,
    pub(super) directory: KeptDirectory,
}

impl MirrorSite {
    /// Both paths are absolute, and have no symlinks.
    pub(super) fn open(
        (path, state_path): (PathBuf, PathBuf),
        mapping: AccountMapping,
        other_files: OtherFiles,
    ) -> Result<Self, CliError> {
        let cannot = |path| CliError::local(format!("Cannot use {}", shell_path(path)));
        // A database is leased while it is exchanged.
        ignore_sigio().map_err(cannot(&path))?;
        let folder = (reopen_directory(&path).map_err(cannot(&path))?, path.clone());
        let state = (open_directory(&state_path).map_err(cannot(&state_path))?, state_path.clone());
        let directory = KeptDirectory::open(folder, state, rights(mapping), other_files)
            .map(|it| it.with_spares(pickbox_types::interim::SPARE_BYTES_MIN))
            .map_err(|failure| cannot(&state_path)(std::io::Error::other(failure.to_string())))?;
        Ok(Self { path, state_path, work_path: None, directory })
    }

    /// Keeps unfinished files and local changes in this directory.
    pub(super) fn with_work(self, work_path: Option<PathBuf>) -> Self {
        Self { work_path, ..self }
    }

    /// Maps accounts as the node does that serves the mirror.
    pub(super) fn set_mapping(&mut self, mapping: AccountMapping) {
        if mapping != self.directory.rights().mapping() {
            self.directory.set_rights(rights(mapping));
        }
    }

    /// Opens the directory again if it was deleted or replaced, and lets the next pass exchange it if that is needed.
    pub(super) fn prepare(&mut self) -> Result<(), MirrorFailure> {
        if self.directory.state().whereabouts() != Whereabouts::Here {
            return Err(MirrorFailure::Final(CliError::Cluster(format!(
                "The state directory {} is gone, and the mirror's key with it. Put it back, or start the mirror \
                 with a new token.",
                shell_path(&self.state_path)
            ))));
        }
        if self.directory.folder().whereabouts() != Whereabouts::Here {
            self.directory.replace(reopen_directory(&self.path).map_err(|error| {
                CopyFailure::Host(format!(
                    "cannot create {} again: {error}",
                    shell_path(&self.path)
                ))
            })?);
            log::warn!("event=directory_replaced path=\"{}\"", self.path.display());
        }
        if let Some(path) = &self.work_path {
            // It may have been deleted, or opened to others.
            self.directory.set_work(open_work_dir(path).map(|work| (work, path.clone())));
        }
        if self.directory.awaits_new_top() {
            self.offer_top();
        }
        Ok(())
    }

    /// A directory that is mounted elsewhere, as in a container, must stay: the mount would keep the former one.
    fn offer_top(&mut self) -> Option<()> {
        let (above, name) = self.path.parent().zip(self.path.file_name())?;
        let (parent, user) = (Folder::open(above).ok()?, HostUser::of_process());
        let (name, own) = (Name::new(name.as_bytes()).ok()?, *self.directory.folder().identity());
        let is_free = parent.root().stat(&name).is_ok_and(|it| it.same_inode(&own))
            && (user.is_root() || own.uid == user.0.uid)
            && rustix::fs::access(above, rustix::fs::Access::WRITE_OK).is_ok()
            && !may_be_mounted(&name);
        is_free.then_some(())?;
        self.directory.offer_top(parent.root().reopen().ok()?, name);
        Some(())
    }
}

fn rights(mapping: AccountMapping) -> HostRights {
    let user = HostUser::of_process();
    HostRights::new(Accounts::of_host(mapping), user, user.is_root())
}

/// Whether a process that this one can see has a mount of a directory with this name.
fn may_be_mounted(name: &Name) -> bool {
    let mut seen = BTreeSet::new();
    let has_it = |process: &Path| {
        let table = fs::read(process.join("mountinfo")).unwrap_or_default();
        table.split(|byte| *byte == b'\n').any(|line| is_mount_of(line, name.as_bytes()))
    };
    processes::all()
        .map(processes::Process::path)
        .filter(|process| {
            fs::read_link(process.join("ns/mnt")).map_or(true, |space| seen.insert(space))
        })
        .any(|process| has_it(&process))
}

/// The fourth field of a line is the source of the mount, with octal escapes (`proc_pid_mountinfo(5)`).
fn is_mount_of(line: &[u8], name: &[u8]) -> bool {
    let escaped = |byte: &u8| {
        if b" \t\n\\".contains(byte) { format!("\\{byte:03o}").into_bytes() } else { vec![*byte] }
    };
    let name: Vec<u8> = name.iter().flat_map(escaped).collect();
    let source = line.split(|byte| *byte == b' ').nth(3).unwrap_or_default();
    source.rsplit(|byte| *byte == b'/').next() == Some(&name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_in_the_place_of_the_directory_is_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().canonicalize().unwrap().join(name);
        let open = || {
            MirrorSite::open((at("top"), at("state")), AccountMapping::ByName, OtherFiles::Refuse)
        };
        let mut site = open().unwrap();
        fs::create_dir(at("other")).unwrap();
        fs::remove_dir(at("top")).unwrap();
        symlink("other", at("top")).unwrap();
        assert!(matches!(site.prepare(), Err(MirrorFailure::Passing(CopyFailure::Host(_)))));
        assert!(open().is_err());
    }

    #[test]
    fn a_mount_is_known_by_its_source() {
        let line = br"36 35 98:0 /var/www/my\040shop /usr/share/html rw - ext4 /dev/sda1 rw";
        assert_eq!(
            [&b"my shop"[..], b"html", b"shop"].map(|name| is_mount_of(line, name)),
            [true, false, false]
        );
    }
}
