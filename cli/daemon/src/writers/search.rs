//! Looks on the disk for a place where a user may write. An entry that cannot be examined counts as absent.

use std::collections::VecDeque;

use pickbox_fs::{Dir, Folder, Listing, UserAttributes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::{Kind, Stat};

use super::permissions::{FilePermissions, LocalUser, WayIn};

/// Entries that one step of a search examines.
const STEP_ENTRIES: usize = 256;

/// The result of one step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchStep {
    /// The user may write this file, or in this directory.
    Found(RelPath),
    /// The user may write nowhere.
    Nowhere,
    Unfinished,
}

/// The right that a user asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// To flush and wait. Any place where the user may write gives it.
    Barrier,
    /// To take the keys of jobs. Only a file or directory of the user in the data of a service gives it.
    Job,
}

/// A user who asks for a right.
#[derive(Clone, Debug)]
pub(super) struct Applicant {
    pub(super) user: LocalUser,
    pub(super) purpose: Purpose,
    /// The directories of the services.
    pub(super) services: Vec<RelPath>,
}

impl Applicant {
    /// Whether this path, or a directory above it, gives the user the right.
    pub(super) fn has_place(&self, folder: &Folder, path: &RelPath) -> bool {
        let is_writer = self.purpose == Purpose::Barrier && self.may_write_along(folder, path);
        is_writer || self.owns_data_along(folder, path)
    }

    fn may_write_along(&self, folder: &Folder, path: &RelPath) -> bool {
        let mut above = WayIn::Open;
        for found in along(folder, path) {
            if self.user.may_write(&found, above) {
                return true;
            }
            let Some(way) = self.user.enter(&found, above) else { return false };
            above = way;
        }
        false
    }

    fn owns_data_along(&self, folder: &Folder, path: &RelPath) -> bool {
        let Some(service) = self.service_around(path) else { return false };
        let mut data = along(folder, path).skip(service.names().count());
        data.any(|found| self.user.may_write(&found, WayIn::ThroughMount))
    }

    fn service_around(&self, path: &RelPath) -> Option<&RelPath> {
        self.services.iter().find(|directory| path.is_within(directory))
    }

    /// The path that the user's flush or wait for `path` is about. It includes `path`, and has only names that the user
    /// can look up: otherwise the answer would show whether a guessed name exists.
    pub(super) fn visible(&self, folder: &Folder, path: &RelPath) -> RelPath {
        let service = self.service_around(path);
        let data_depth = service.map_or(usize::MAX, |directory| directory.names().count());
        let mut is_barred = false;
        let mut existing = 0;
        for found in along(folder, path) {
            if found.kind == Kind::Directory {
                // The user reaches its own directory in a service through a mount.
                let is_way_in = existing >= data_depth && found.owner.uid == self.user.uid;
                is_barred = !is_way_in && (is_barred || !self.user.may_search(&found));
            }
            existing += 1;
        }
        if is_barred {
            // The status shows the directories of services to everybody.
            return service.cloned().unwrap_or_else(RelPath::root);
        }
        // The top has no name, so this ends with the first name that is missing. It may arrive as a private directory.
        RelPath::root().join_all(path.names().take(existing))
    }
}

/// A search for a place that gives a user its right. It goes level by level, since a user's directory is seldom deep.
#[derive(Debug)]
pub(super) struct WriteSearch {
    pub(super) applicant: Applicant,
    unlisted: VecDeque<(RelPath, WayIn)>,
    /// The directories of services, each of which is searched when nothing else is left.
    unsearched_services: Vec<RelPath>,
    current: Option<(Dir, Listing, WayIn)>,
}

impl WriteSearch {
    pub(super) fn new(folder: &Folder, applicant: Applicant) -> Self {
        let way = match applicant.purpose {
            Purpose::Barrier => top(folder).and_then(|top| applicant.user.enter(&top, WayIn::Open)),
            Purpose::Job => None,
        };
        Self {
            unlisted: way.map(|way| (RelPath::root(), way)).into_iter().collect(),
            unsearched_services: applicant.services.clone(),
            current: None,
            applicant,
        }
    }

    fn next_directory(&mut self) -> Option<(RelPath, WayIn)> {
        let service = || Some((self.unsearched_services.pop()?, WayIn::ThroughMount));
        self.unlisted.pop_front().or_else(service)
    }

    /// Does a bounded part of the search.
    pub(super) fn step(&mut self, folder: &Folder) -> SearchStep {
        for _ in 0..STEP_ENTRIES {
            let Some((dir, listing, above)) = &mut self.current else {
                let Some((path, way)) = self.next_directory() else {
                    return SearchStep::Nowhere;
                };
                let listed = folder.dir(&path).and_then(|dir| Ok((dir.list()?, dir)));
                self.current = listed.ok().map(|(listing, dir)| (dir, listing, way));
                continue;
            };
            let Some(Ok(listed)) = listing.next() else {
                self.current = None;
                continue;
            };
            let Some(found) = entry(dir, &listed.name) else { continue };
            if self.applicant.user.may_write(&found, *above) {
                return SearchStep::Found(dir.path().join(&listed.name));
            }
            if let Some(way) = self.applicant.user.enter(&found, *above) {
                self.unlisted.push_back((dir.path().join(&listed.name), way));
            }
        }
        SearchStep::Unfinished
    }
}

/// The top of the folder and the entries on the way to a path, as far as they exist.
fn along(folder: &Folder, path: &RelPath) -> impl Iterator<Item = FilePermissions> {
    let top = top(folder);
    let mut next = top.as_ref().and_then(|_| folder.root().reopen().ok());
    let below = path.names().map_while(move |name| {
        let dir = next.take()?;
        next = dir.open_dir(&name).ok();
        entry(&dir, &name)
    });
    top.into_iter().chain(below)
}

fn top(folder: &Folder) -> Option<FilePermissions> {
    permissions(&folder.root().stat_self().ok()?, || folder.root().own_user_attributes().ok())
}

fn entry(dir: &Dir, name: &Name) -> Option<FilePermissions> {
    let stat = dir.stat(name).ok()?;
    permissions(&stat, || Some(dir.user_attributes(name, &stat).ok()?.0))
}

fn permissions(
    stat: &Stat,
    attributes: impl FnOnce() -> Option<UserAttributes>,
) -> Option<FilePermissions> {
    let mask = (stat.mode >> 3) & 0o7;
    // The kernel ignores an ACL with an empty mask. That of a file matters only if the mode lets others write.
    let is_needed = match stat.kind {
        Kind::Directory => mask != 0,
        Kind::File => mask != 0 && stat.mode & 0o022 != 0,
        Kind::Symlink | Kind::Special => false,
    };
    let attributes = if is_needed { attributes()? } else { UserAttributes::default() };
    Some(FilePermissions {
        kind: stat.kind,
        mode: stat.mode,
        owner: stat.ids(),
        owning_group: attributes.kept.group.unwrap_or(mask),
        acl: attributes.lists.access.unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn stranger() -> Applicant {
        let user = LocalUser { uid: 3_999_999_999, groups: Vec::new() };
        Applicant { user, purpose: Purpose::Barrier, services: vec![path("private/service")] }
    }

    fn path(text: &str) -> RelPath {
        RelPath::new(text).unwrap()
    }

    /// A folder with these directories, which have these modes.
    fn folder(directories: &[(&str, u32)]) -> (tempfile::TempDir, Folder) {
        let top = tempfile::tempdir().unwrap();
        for (name, mode) in [("", 0o755)].iter().chain(directories) {
            fs::create_dir_all(top.path().join(name)).unwrap();
            fs::set_permissions(top.path().join(name), fs::Permissions::from_mode(*mode)).unwrap();
        }
        let folder = Folder::open(top.path()).unwrap();
        (top, folder)
    }

    /// The result of a whole search, and the number of steps before the last.
    fn search(folder: &Folder) -> (SearchStep, usize) {
        let mut search = WriteSearch::new(folder, stranger());
        let mut steps = std::iter::repeat_with(|| search.step(folder)).zip(0..);
        steps.find(|(step, _)| *step != SearchStep::Unfinished).unwrap()
    }

    #[test]
    fn a_place_is_found_only_where_the_user_gets_to() {
        let (top, folder) = folder(&[("a", 0o755), ("private", 0o700), ("private/tmp", 0o777)]);
        for number in 0..STEP_ENTRIES {
            symlink("/tmp", top.path().join(number.to_string())).unwrap();
        }
        assert_eq!(search(&folder), (SearchStep::Nowhere, 1));
        assert!(!stranger().has_place(&folder, &path("private/tmp")));
        fs::write(top.path().join("a/log"), "").unwrap();
        fs::set_permissions(top.path().join("a/log"), fs::Permissions::from_mode(0o666)).unwrap();
        assert_eq!(search(&folder).0, SearchStep::Found(path("a/log")));
        assert!(stranger().has_place(&folder, &path("a/log")));
    }

    #[test]
    fn a_path_is_cut_to_the_names_that_the_user_can_look_up() {
        let (_top, folder) = folder(&[("up", 0o777), ("private", 0o750), ("private/is", 0o755)]);
        for (asked, used) in [
            ("up", "up"),
            ("up/new", "up/new"),
            ("up/new/guess", "up/new"),
            ("private", ""),
            ("private/is", ""),
            ("private/is-not", ""),
            ("private/service/guess", "private/service"),
            ("", ""),
        ] {
            assert_eq!(stranger().visible(&folder, &path(asked)), path(used), "{asked}");
        }
    }
}
