//! The sources of the workspace, as the tests of its structure read them: which files the daemon is made of, and what of
//! them is code.
//!
//! Modules under `#[cfg(test)]` and comments are left out.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The crates that a daemon is made of.
pub const ROOMS: [&str; 19] = [
    "store/support",
    "raft/core",
    "raft",
    "store/types",
    "store/fs",
    "store",
    "watch",
    "admin",
    "cli/restore",
    "cli/checkout",
    "cli/base",
    "cli/client",
    "cli/supervisor",
    "cli/daemon",
    "cli/mirror",
    "cli/hooks",
    "cli/setup",
    "cli/provision",
    "cli",
];

/// The root of the workspace.
#[must_use]
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace is above").to_owned()
}

/// The text of a file, by its path from the root.
///
/// # Panics
///
/// If it cannot be read.
#[must_use]
pub fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// All files below `top`, as paths from the root, without what is built or run there.
#[must_use]
pub fn files(top: &str) -> Vec<String> {
    let (mut found, mut waiting) = (Vec::new(), vec![root().join(top)]);
    while let Some(dir) = waiting.pop() {
        for entry in fs::read_dir(&dir).expect("it is a directory") {
            let path = entry.expect("it can be listed").path();
            let name =
                path.file_name().and_then(|name| name.to_str()).expect("names here are text");
            let is_cluster = dir == root() && (name == "staging" || name.starts_with("data-"));
            // In a further worktree of git it is a file.
            if [".git", "target", "data", "run", "corpus"].contains(&name) || is_cluster {
                continue;
            }
            if path.is_dir() {
                waiting.push(path);
            } else {
                found.push(
                    path.strip_prefix(root())
                        .ok()
                        .and_then(Path::to_str)
                        .expect("names here are text")
                        .to_owned(),
                );
            }
        }
    }
    found.sort();
    found
}

/// The Rust files below `top`.
#[must_use]
pub fn sources(top: &str) -> Vec<String> {
    let is_rust = |path: &String| Path::new(path).extension().is_some_and(|end| end == "rs");
    files(top).into_iter().filter(is_rust).collect()
}

/// The code of a file that is compiled into the daemon: without comments, without what follows
/// `#[cfg(test)]` in a module of its own, which stands last. Line by line, empty ones kept.
#[must_use]
pub fn code(text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut all = text.lines().peekable();
    while let Some(line) = all.next() {
        let opens = |next: &&str| next.contains("mod ") && next.trim_end().ends_with('{');
        if line.trim() == "#[cfg(test)]" && all.peek().is_some_and(opens) {
            break;
        }
        lines.push(without_comment(line).to_owned());
    }
    lines
}

/// A line without its comment.
#[must_use]
pub fn without_comment(line: &str) -> &str {
    // `://` stands in addresses.
    let comment = line.match_indices("//").find(|(at, _)| !line[..*at].ends_with(':'));
    comment.map_or(line, |(at, _)| &line[..at])
}

static TEST_MODULES: LazyLock<BTreeSet<String>> = LazyLock::new(test_modules);

/// Files and directories that hold modules under `#[cfg(test)]`.
#[must_use]
pub fn test_modules() -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for path in ROOMS.iter().flat_map(|room| sources(room)) {
        let text = read(&path);
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if line.trim() != "#[cfg(test)]" {
                continue;
            }
            let next = lines.next().unwrap_or_default();
            let name = next.trim_end_matches(';').rsplit(' ').next().unwrap_or_default();
            if next.ends_with(';') && next.contains("mod ") {
                let dir = module_dir(&path);
                found.insert(format!("{dir}/{name}.rs"));
                found.insert(format!("{dir}/{name}/"));
            }
        }
    }
    found
}

/// The directory in which the modules that a file declares are.
#[must_use]
pub fn module_dir(path: &str) -> String {
    let (dir, file) = path.rsplit_once('/').expect("a file in a directory");
    match file {
        "lib.rs" | "mod.rs" | "main.rs" => dir.to_owned(),
        _ => path.trim_end_matches(".rs").to_owned(),
    }
}

/// Whether a path is a place, or below one that ends with a slash.
#[must_use]
pub fn is_at(path: &str, place: &str) -> bool {
    path == place || place.ends_with('/') && path.starts_with(place)
}

/// The sources of a room that are part of the daemon.
#[must_use]
pub fn production(room: &str) -> Vec<String> {
    let mut all = sources(&format!("{room}/src"));
    all.retain(|path| !TEST_MODULES.iter().any(|place| is_at(path, place)));
    all
}
