//! Decides what the relative paths in a settings file mean.
//!
//! They start at the daemon's working directory, which differs between a service and a shell. So the state of
//! the node decides: the paths start at the directory from which they lead to it. Version 0.1.0 also took `~`
//! for the name of an ordinary directory.

use std::path::{Path, PathBuf};

/// One way to read the relative paths of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PathBase {
    /// The directory at which they start.
    pub(super) directory: PathBuf,
    pub(super) tilde: Tilde,
}

/// The meaning of `~` at the start of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tilde {
    Home,
    /// An ordinary name, as in 0.1.0.
    Literal,
}

impl PathBase {
    /// All bases for these directories, the preferred one first.
    pub(super) fn all(directories: &[PathBuf]) -> Vec<Self> {
        let each = |tilde| directories.iter().map(move |it| Self { directory: it.clone(), tilde });
        each(Tilde::Home).chain(each(Tilde::Literal)).collect()
    }

    /// The path from this base. A `~` for the home directory is expanded later.
    pub(super) fn resolve(&self, path: &str) -> String {
        if self.tilde == Tilde::Home && path.starts_with('~') {
            return path.to_owned();
        }
        self.directory.join(path).display().to_string()
    }
}

/// What exists on disk where a base leads to a node's state.
#[derive(Debug)]
pub(super) struct FoundNode {
    pub(super) base: PathBase,
    /// Without symlinks.
    pub(super) state_dir: PathBuf,
    pub(super) has_folder: bool,
    /// How many of the relative paths, and of the directories that contain them, exist.
    pub(super) existing_paths: usize,
}

/// Chooses among the bases that lead to state, which are in the order of preference. Also returns the state
/// directory of another node, if a base leads to one.
///
/// The first node wins even if its folder is missing: the folder may only be unmounted, and that node is the
/// one that every version started from this directory. If several bases lead to its state (`state-dir` is
/// absolute), the other paths decide.
pub(super) fn choose(found: &[FoundNode]) -> Option<(&FoundNode, Option<&Path>)> {
    let state_dir = &found.first()?.state_dir;
    let same = found.iter().filter(|node| node.state_dir == *state_dir);
    // Of equal elements `max_by_key` returns the last.
    let best = same.rev().max_by_key(|node| (node.has_folder, node.existing_paths))?;
    let other = found.iter().find(|node| node.state_dir != *state_dir);
    Some((best, other.map(|node| node.state_dir.as_path())))
}

/// Whether the value of a setting is a path that is not absolute.
pub(super) fn is_relative(name: &str, value: &str) -> bool {
    let is_path = match name {
        "admin-socket" => value != "none",
        "token-file" => value != "-",
        _ => ["admin-token-file", "data-dir", "state-dir", "trace", "work-dir"].contains(&name),
    };
    is_path && !value.is_empty() && !value.starts_with('/')
}
