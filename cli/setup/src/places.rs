//! Where a node or a mirror keeps what is not in its folder.
//!
//! The key and the log go below `/var/lib`, out of reach of web servers and deployments. Old versions and unfinished files
//! are renamed out of the folder and into it. That works only within one mount, and systemd makes a mount of each directory
//! that a service may write. So they go into a work directory, in the highest directory above the folder that the service
//! may have.

use std::path::{Path, PathBuf};

use pickbox_base::settings::system_paths::SystemPaths;
use pickbox_support::terminal::shell_path;
use pickbox_types::ignored::OWN;

use crate::unit;

/// The work directory with this name, for a folder whose mount begins at `mount`. There is none if the folder has no
/// directory above it that the service may write, or if the state directory is in that one anyway.
pub(super) fn work_dir(
    system: &SystemPaths,
    (folder, mount): (&Path, &Path),
    state: &Path,
    name: &str,
) -> Option<PathBuf> {
    let parent = unit::common(system, folder)?;
    let top = parent
        .ancestors()
        .take_while(|it| it.starts_with(mount) && !system.is_system(it))
        .last()?;
    (top != parent || state.parent() != Some(top)).then(|| top.join(name))
}

/// A sentence that says where the history is, if a web server or a deployment may reach it.
pub(super) fn history_words(folder: &Path, state: &Path, work: Option<&Path>) -> String {
    let why = "since it must be on the same mount as the folder";
    match work.or(Some(state).filter(|it| it.parent() == folder.parent())) {
        Some(place) => format!(
            "The file history is in {}, {why}. Do not let a web server serve all of {}.\n",
            shell_path(place),
            shell_path(place.parent().unwrap_or(place))
        ),
        None if folder.starts_with("/etc") => String::new(),
        None => format!(
            "The file history is in {}, {why}. Do not let a web server serve it, and exclude it from `rsync --delete`.\n",
            shell_path(folder.join(OWN))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_directory_is_as_far_above_the_folder_as_it_may_be() {
        let system = SystemPaths::new(Path::to_owned, None);
        for (folder, mount, wanted) in [
            ("/var/www/html/wp-content/uploads", "/", Some("/var/www/w")),
            ("/var/www/html/wp-content/uploads", "/var/www/html", Some("/var/www/html/w")),
            ("/srv/shared", "/", Some("/srv/w")),
            ("/srv/shared", "/srv/shared", None),
            ("/etc/nginx", "/", None),
            ("/var/lib/pickbox/folder", "/", None),
        ] {
            let state = Path::new("/var/lib/pickbox/state");
            let found = work_dir(&system, (Path::new(folder), Path::new(mount)), state, "w");
            assert_eq!(found.as_deref(), wanted.map(Path::new), "{folder} on {mount}");
        }
    }
}
