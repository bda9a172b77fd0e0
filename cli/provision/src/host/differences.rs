//! How the files of this host differ from an archive. Nothing is changed here.
//!
//! The host's own services, or a saved setup, choose the places. The archive only says what is to be in them.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;
use pickbox_base::text::unified_diff;
use pickbox_base::{Host, files};
use pickbox_supervisor::settings::{
    Body, Comparison, Entry, Exceptions, Tree, TreeReader, is_reachable_by_all,
};
use pickbox_support::terminal::{shell_path, shell_word};

use super::archive::{Archive, OTHERS_ENTER};
use super::file::HostSetup;
use super::outside::{OF_MACHINE, can_be_copied};
use crate::service::SavedService;

/// The lines of a changed file are shown up to these limits.
const DIFF_BYTES_MAX: usize = 1 << 20;
const DIFF_LINES_MAX: usize = 40;

/// The paths that may be written.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// The `--settings`, which are made equal as a whole.
    pub(super) trees: BTreeSet<PathBuf>,
    /// The single files that a saved setup lists.
    pub(super) listed: BTreeSet<PathBuf>,
    pub(super) exceptions: Exceptions,
}

impl Scope {
    /// The settings of a saved setup with its outside files, or else those of the services that this host `has`.
    pub(super) fn of(has: &[SavedService], setup: Option<&HostSetup>) -> Self {
        let services = setup.map_or(has, |it| &it.services);
        let all = || has.iter().chain(services);
        let comparison = all().fold(Comparison::default(), |all, it| all.with(&it.comparison));
        let mut exceptions = Exceptions::of(&Host::real(), &comparison);
        exceptions.named.extend(OF_MACHINE.map(PathBuf::from));
        exceptions.replicated.extend(all().flat_map(SavedService::mount_points));
        exceptions.replicated.extend(setup.iter().flat_map(|it| it.tops()));
        Self {
            trees: services.iter().flat_map(|it| &it.parts.settings).map(PathBuf::from).collect(),
            listed: setup.iter().flat_map(|it| it.outside_files()).map(Path::to_owned).collect(),
            exceptions,
        }
    }
}

/// A tree or a single file, as it is and as the archive has it.
#[derive(Debug)]
pub(super) struct Target {
    /// The path with which those of its entries begin.
    pub(super) top: PathBuf,
    /// Where that is, without symlinks.
    pub(super) place: PathBuf,
    pub(super) present: Tree,
    pub(super) wanted: Tree,
    /// Those of a tree. A single file has `None`.
    exceptions: Option<Exceptions>,
}

/// An entry that differs.
#[derive(Debug)]
pub(super) struct Change<'a> {
    pub(super) path: &'a Path,
    pub(super) present: Option<&'a Entry>,
    pub(super) wanted: Option<&'a Entry>,
}

fn unreadable(path: &Path) -> impl FnOnce(std::io::Error) -> CliError {
    CliError::local(format!("Cannot read {}", shell_path(path)))
}

impl Target {
    fn of_tree(top: &Path, mut wanted: Tree, exceptions: &Exceptions) -> Result<Self, CliError> {
        let place = files::resolve(top).map_err(unreadable(top))?;
        let exceptions = exceptions.seen_from(top, &place);
        wanted.leave_out(&exceptions);
        let present = Tree::default();
        Self { top: top.to_owned(), place, present, wanted, exceptions: Some(exceptions) }.read()
    }

    fn of_file(path: &Path, wanted: &Entry) -> Result<Self, CliError> {
        let mut place = files::resolve(path.parent().unwrap_or(path)).map_err(unreadable(path))?;
        place.extend(path.file_name());
        let wanted = Tree([(path.to_owned(), wanted.clone())].into());
        Self { top: path.to_owned(), place, present: Tree::default(), wanted, exceptions: None }
            .read()
    }

    /// The same with what this host has now.
    pub(super) fn read(self) -> Result<Self, CliError> {
        let mut reader = TreeReader::default();
        let present = match &self.exceptions {
            Some(exceptions) => reader.read(&self.top, exceptions),
            None => reader
                .read_entry(&self.place)
                .map(|found| Tree(found.map(|it| (self.top.clone(), it)).into_iter().collect())),
        };
        let present = present.map_err(unreadable(&self.top))?;
        Ok(Self { present, ..self })
    }

    /// Where one of its entries is, without symlinks.
    pub(super) fn place_of(&self, path: &Path) -> PathBuf {
        self.place.iter().chain(path.iter().skip(self.top.iter().count())).collect()
    }

    /// Each directory comes before its entries.
    pub(super) fn changes(&self) -> Vec<Change<'_>> {
        let paths: BTreeSet<_> = self.present.0.keys().chain(self.wanted.0.keys()).collect();
        let all = paths.into_iter().map(|path| Change {
            path,
            present: self.present.0.get(path),
            wanted: self.wanted.0.get(path),
        });
        all.filter(|it| it.present != it.wanted && (it.wanted.is_some() || !self.must_stay(it)))
            .collect()
    }

    /// Whether it is a directory that may have files which are not to be touched.
    fn must_stay(&self, change: &Change<'_>) -> bool {
        change.present.is_some_and(|it| it.body == Body::Directory)
            && self.exceptions.as_ref().is_none_or(|it| it.is_any_in(change.path))
    }

    /// Why it cannot be made equal, if so.
    fn obstacle(&self, archive: &Archive) -> Option<String> {
        let changes = self.changes();
        let is_in_the_way = |it: &&Change<'_>| {
            self.must_stay(it) && it.wanted.is_some_and(|it| it.body != Body::Directory)
        };
        if let Some(change) = changes.iter().find(is_in_the_way) {
            let path = shell_path(change.path);
            return Some(format!("{path} is no directory on the saved host. Move it away."));
        }
        // The directories above are outside of what may be changed.
        let is_opener = |above: &&Path| {
            let saved = archive.entries.get(*above).filter(|it| it.body == Body::Directory);
            saved.is_some_and(|it| it.mode & OTHERS_ENTER == 0)
                && above.metadata().is_ok_and(|it| it.mode() & OTHERS_ENTER != 0)
        };
        let above = shell_path(self.top.ancestors().skip(1).find(is_opener)?);
        Some(format!(
            "{above} keeps {} private on the saved host, but not here. Run `chmod o-rwx {above}`.",
            shell_path(&self.top)
        ))
    }

    /// Its lines in the plan.
    pub(super) fn descriptions(&self, archive: &Archive) -> Vec<String> {
        let describe = |change: Change<'_>| {
            let path = shell_path(change.path);
            match (change.present, change.wanted) {
                (_, None) => format!("DELETE {path}"),
                (None, Some(new)) => format!("add {path} ({}, {})", kind(new), rights(new)),
                (Some(old), Some(new)) => {
                    let lines = self.changed_lines(change.path, archive.bytes_of(new));
                    let lines = lines.filter(|_| is_file(old) && is_file(new)).unwrap_or_default();
                    format!("change {path}: {}{lines}", aspects(old, new))
                }
            }
        };
        self.changes().into_iter().map(describe).collect()
    }

    /// The output may end up in a log, so it has only what every account can read on both hosts.
    fn changed_lines(&self, path: &Path, new: &[u8]) -> Option<String> {
        let place = self.place_of(path);
        let is_public = self.present.is_public(path)
            && self.wanted.is_public(path)
            && is_reachable_by_all(&place);
        let old = fs::read_to_string(is_public.then_some(place)?).ok()?;
        let new = str::from_utf8(new).ok().filter(|it| it.len() + old.len() <= DIFF_BYTES_MAX)?;
        let hunks = unified_diff::hunks(&old, new).replace('\t', "    ");
        let more = hunks.lines().nth(DIFF_LINES_MAX).map(|_| "...");
        let lines = hunks.lines().take(DIFF_LINES_MAX).chain(more);
        Some(lines.flat_map(|it| ["\n      ", it]).collect())
    }
}

fn is_file(entry: &Entry) -> bool {
    matches!(entry.body, Body::File(_))
}

fn kind(entry: &Entry) -> String {
    match &entry.body {
        Body::Directory => "a directory".to_owned(),
        Body::File(_) => "a file".to_owned(),
        Body::Link(target) => format!("a symlink to {}", shell_path(target)),
    }
}

fn rights(entry: &Entry) -> String {
    let accounts = format!("{}:{}", shell_word(&entry.owner), shell_word(&entry.group));
    match entry.body {
        Body::Link(_) => accounts,
        _ => format!("{accounts} {:04o}", entry.mode),
    }
}

/// What differs between two entries at one path.
fn aspects(old: &Entry, new: &Entry) -> String {
    let body = match (&old.body, &new.body) {
        (old, new) if old == new => None,
        (Body::File(_), Body::File(_)) => Some("its content".to_owned()),
        _ => Some(format!("{} becomes {}", kind(old), kind(new))),
    };
    let rights =
        (rights(old) != rights(new)).then(|| format!("{} becomes {}", rights(old), rights(new)));
    body.into_iter().chain(rights).collect::<Vec<_>>().join(", and ")
}

/// All that differs.
#[derive(Debug, Default)]
pub(super) struct Differences {
    /// The trees and files that have changes. None of them is in another one.
    pub(super) targets: Vec<Target>,
    /// The `--settings` that the archive does not have as a whole.
    pub(super) lacking: Vec<PathBuf>,
}

impl Differences {
    pub(super) fn find(scope: &Scope, archive: &Archive) -> Result<Self, CliError> {
        let mut found = Self::default();
        for top in &scope.trees {
            match root_of(top, scope, archive) {
                _ if found.covers(top) || scope.exceptions.covers(top) => {}
                Some(root) => found.add_tree(top, root, scope, archive)?,
                None => found.lacking.push(top.clone()),
            }
        }
        for path in scope.listed.iter().filter(|it| can_be_copied(it)) {
            let Some(entry) = archive.entries.get(path) else { continue };
            if found.covers(path) || scope.exceptions.covers(path) {
                continue;
            }
            // Its files are listed themselves, and bring it along.
            if entry.body != Body::Directory {
                found.targets.push(Target::of_file(path, entry)?);
            }
        }
        found.targets.retain(|it| !it.changes().is_empty());
        let obstacles: Vec<_> =
            found.targets.iter().filter_map(|it| it.obstacle(archive)).collect();
        if !obstacles.is_empty() {
            return Err(CliError::Cluster(format!(
                "Nothing was changed:\n  {}",
                obstacles.join("\n  ")
            )));
        }
        Ok(found)
    }

    fn covers(&self, path: &Path) -> bool {
        self.targets.iter().any(|it| path.starts_with(&it.top) || path.starts_with(&it.place))
    }

    fn add_tree(
        &mut self,
        top: &Path,
        root: &Path,
        scope: &Scope,
        archive: &Archive,
    ) -> Result<(), CliError> {
        // A new host gets a symlink at the top too, if the setup lists where it leads.
        let is_link = archive.entries.get(top).is_some_and(|it| matches!(it.body, Body::Link(_)));
        let gets_link = is_link && scope.listed.contains(root) && top.symlink_metadata().is_err();
        let own = if gets_link { root } else { top };
        let wanted = archive.tree(root, own).map_err(|path| {
            CliError::Usage(format!(
                "The archive is not valid: {} is in no directory. Write a new one with `pickbox host save --archive FILE`.",
                shell_path(path)
            ))
        })?;
        let target = Target::of_tree(own, wanted, &scope.exceptions.seen_from(own, top))?;
        if !can_be_copied(&target.place) {
            self.lacking.push(top.to_owned());
        } else if !self.covers(&target.place) {
            self.targets.retain(|it| !it.place.starts_with(&target.place));
            self.targets.push(target);
        }
        Ok(())
    }
}

/// The entry of the archive that is the top of these settings, if it has them as a whole.
fn root_of<'a>(top: &'a Path, scope: &Scope, archive: &'a Archive) -> Option<&'a Path> {
    // Version 0.6.0 marks no tree, but the setup that it saves lists each entry.
    let mut listed = scope.listed.iter().filter(|it| it.starts_with(top));
    let is_whole = scope.listed.contains(top) && listed.all(|it| archive.entries.contains_key(it));
    let root = archive.roots.get(top).map(PathBuf::as_path).or(is_whole.then_some(top))?;
    (!matches!(archive.entries.get(root)?.body, Body::Link(_))).then_some(root)
}
