//! Reads a path of this host as a path in a folder that still has the folder's symlinks, for a command that outlasts
//! their next switch.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use pickbox_fs::bind_sources;
use pickbox_types::name::RelPath;

use crate::path_word::{below, physical};

/// Linux gives up after so many links.
const LINKS_MAX: usize = 40;

/// The path in `folder` that the absolute path `place` leads to. Symlinks and bind mounts outside of the folder are
/// followed. A symlink in it stays, unless `..` comes right after it. `folder` has no symlinks itself.
#[must_use]
pub fn keeping_links(folder: &Path, place: &Path) -> Option<RelPath> {
    let names = |path: &Path| path.iter().rev().map(OsString::from).collect::<Vec<_>>();
    let (mut at, mut rest, mut links) = (PathBuf::new(), names(place), 0);
    while let Some(name) = rest.pop() {
        if name == ".." {
            at.pop();
        } else if name != "." {
            at.push(name);
        }
        if at.starts_with(folder) && rest.last().is_none_or(|next| next != "..") {
            continue;
        }
        if let Ok(target) = at.read_link() {
            links += 1;
            if links > LINKS_MAX {
                return None;
            }
            at.pop();
            rest.extend(names(&target));
        } else if !rest.iter().any(|name| name == "..") {
            // A bind mount has another parent than its source.
            at = bind_sources(&at).into_iter().find(|it| it.starts_with(folder)).unwrap_or(at);
        }
    }
    below(folder, &at)
}

/// The working directory with the symlinks by which the shell has entered it, if the shell has passed that on.
pub(super) fn entered_directory() -> Option<PathBuf> {
    let named = PathBuf::from(std::env::var_os("PWD")?);
    (named.is_absolute() && physical(&named) == std::env::current_dir().ok()?).then_some(named)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use proptest::prelude::*;
    use tempfile::TempDir;

    use super::*;
    use crate::path_word::as_path;

    /// A host with the folder `www`, and the path of its root.
    fn host() -> (TempDir, PathBuf) {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("www/releases/1/config")).unwrap();
        symlink("releases/1", root.join("www/current")).unwrap();
        symlink(root.join("www"), root.join("alias")).unwrap();
        symlink("./alias/current", root.join("site")).unwrap();
        symlink("circle", root.join("circle")).unwrap();
        (temporary, root)
    }

    #[test]
    fn only_the_links_on_the_way_into_the_folder_are_followed() {
        let (_temporary, root) = host();
        for (place, wanted) in [
            ("www/current/config/", Some("current/config")),
            ("alias/current/new/file", Some("current/new/file")),
            ("site", Some("current")),
            ("site/config/../public", Some("current/public")),
            ("www/../alias/current/config", Some("current/config")),
            ("site/config/../../2", Some("releases/2")),
            ("www/..", None),
            ("circle/a", None),
        ] {
            let found = keeping_links(&root.join("www"), &root.join(place));
            assert_eq!(found.map(|it| it.to_string()).as_deref(), wanted, "{place}");
        }
    }

    proptest! {
        #[test]
        fn the_path_leads_where_the_kernel_goes(names in prop::collection::vec(
            prop::sample::select(&["..", "www", "alias", "site", "current", "releases", "1", "config"][..]),
            0..30,
        )) {
            let (_temporary, root) = host();
            let (folder, mut place) = (root.join("www"), root.clone());
            for name in names {
                if place.join(name).canonicalize().is_ok_and(|it| it.starts_with(&root)) {
                    place.push(name);
                }
            }
            let found = keeping_links(&folder, &place).map(|it| physical(&folder.join(as_path(&it))));
            prop_assert_eq!(found, place.canonicalize().ok().filter(|it| it.starts_with(&folder)));
        }
    }
}
