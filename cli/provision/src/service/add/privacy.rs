//! Keeps a service's data out of a folder in which other accounts could get at it, such as a web root.

use std::collections::VecDeque;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::installed::service_place::{Exposure, SERVICES, trusted_users};
use pickbox_support::terminal::shell_path;
use pickbox_types::ignored::OWN;

use super::Addition;

/// How many entries are checked for their owners, from the top down.
const LOOKS_MAX: usize = 100_000;
const OTHERS_WRITE: u32 = 0o022;
const OTHER_FOLDER: &str = "Pass --folder with a folder that no web server serves. To create one, run `pickbox setup DIR \
                            --name NAME --keep-owners` on each host, on the first with --bootstrap";

impl Addition {
    /// Refuses a folder that exposes the data, and asks before it uses one that other accounts use. Returns a warning.
    pub(super) fn check_privacy(&self) -> Result<Option<String>, CliError> {
        let (folder, name) = (&self.note.folder, &self.note.units.name);
        let holder = folder.join(SERVICES);
        self.require_private(&holder)?;
        let services = self.status.writers.iter().filter(|it| it.is_service);
        let mut apart: Vec<_> = services.map(|it| folder.join(&it.directory)).collect();
        apart.extend([holder, folder.join(OWN)]);
        let owners = [trusted_users(self.daemon_uid()), self.checked.uids.clone()].concat();
        let Some(example) = used_by_others(folder, &apart, &owners) else { return Ok(None) };
        let (top, example) = (shell_path(folder), shell_path(example));
        let risk = format!(
            "other accounts can write to {example}. If {top} holds a site, a `chown -R` on it would give them the data of {name}"
        );
        if self.is_folder_chosen {
            return Ok(Some(format!("{risk}.")));
        }
        Err(CliError::Usage(format!(
            "{name} was not added: {risk}. {OTHER_FOLDER}. To use this one all the same, pass --folder {top}."
        )))
    }

    /// Refuses to put the data into `holder` if that or the folder lets another account in.
    pub(super) fn require_private(&self, holder: &Path) -> Result<(), CliError> {
        let folder = &self.note.folder;
        let Some(exposure) = Exposure::find(folder, holder, &trusted_users(self.daemon_uid()))
        else {
            return Ok(());
        };
        Err(CliError::Usage(format!(
            "The data of {} cannot go into {}: {}. {OTHER_FOLDER}. If this folder is not a site, you can instead {}.",
            self.note.units.name,
            shell_path(folder),
            exposure.cause(),
            exposure.repair()
        )))
    }
}

/// The folder if others can write to it, or else an entry that belongs to none of the `owners`. Directories that are
/// `apart` do not count.
fn used_by_others(folder: &Path, apart: &[PathBuf], owners: &[u32]) -> Option<PathBuf> {
    if folder.metadata().is_ok_and(|it| it.mode() & OTHERS_WRITE != 0) {
        return Some(folder.to_owned());
    }
    let (mut waiting, mut looks) = (VecDeque::from([folder.to_owned()]), 0..LOOKS_MAX);
    while let Some(directory) = waiting.pop_front() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            looks.next()?;
            match entry.metadata() {
                _ if apart.contains(&entry.path()) => {}
                Ok(found) if !owners.contains(&found.uid()) => return Some(entry.path()),
                Ok(found) if found.is_dir() => waiting.push_back(entry.path()),
                _ => {}
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_folder_counts_as_used_if_others_write_outside_the_services() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path();
        let (me, apart) = (top.metadata().unwrap().uid(), [top.join(SERVICES)]);
        fs::set_permissions(top, PermissionsExt::from_mode(0o755)).unwrap();
        fs::create_dir_all(top.join("services/notes")).unwrap();
        assert_eq!(used_by_others(top, &apart, &[]), None);
        fs::create_dir(top.join("uploads")).unwrap();
        assert_eq!(used_by_others(top, &apart, &[]), Some(top.join("uploads")));
        assert_eq!(used_by_others(top, &apart, &[me]), None);
        fs::set_permissions(top, PermissionsExt::from_mode(0o775)).unwrap();
        assert_eq!(used_by_others(top, &apart, &[me]).as_deref(), Some(top));
    }
}
