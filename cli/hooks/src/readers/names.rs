//! The paths by which a program can reach the copy of a hook.

use std::path::{Path, PathBuf};

use pickbox_client::physical;

use crate::live_link::trees_of;

/// The kernel follows no more symlinks in a row.
const HOPS_MAX: usize = 40;

/// The names of one copy.
#[derive(Debug)]
pub(super) struct CopyNames {
    /// The link of `--copy-to`, without symlinks above it.
    link: PathBuf,
    trees: PathBuf,
    symlinks: Vec<PathBuf>,
    /// All of these, and the link as it was written.
    words: Vec<String>,
}

impl CopyNames {
    /// The names of the copy at `written`, including those of the `symlinks` that lead into it.
    pub(super) fn new(written: &Path, symlinks: &[PathBuf]) -> Self {
        let link = entry(written);
        let trees = trees_of(&link);
        let leads_in = |path: &&PathBuf| {
            (physical(path).starts_with(&trees) || leads_below(path, &link))
                && !entry(path).starts_with(&link)
                && !entry(path).starts_with(&trees)
        };
        let symlinks: Vec<_> = symlinks.iter().filter(leads_in).cloned().collect();
        let all = [written, &link, &trees].into_iter().chain(symlinks.iter().map(PathBuf::as_path));
        let mut words: Vec<_> = all.map(|it| it.display().to_string()).collect();
        words.dedup();
        Self { link, trees, symlinks, words }
    }

    /// The directory with the present copy and the former ones.
    pub(super) fn trees(&self) -> &Path {
        &self.trees
    }

    pub(super) fn symlinks(&self) -> &[PathBuf] {
        &self.symlinks
    }

    /// Whether a text has one of the absolute paths.
    pub(super) fn are_in(&self, text: &str) -> bool {
        self.words.iter().any(|word| has_path(text, word))
    }

    /// Whether a file names the copy outside of its comments. One beside the link can do so by a relative path.
    pub(super) fn are_in_file(&self, path: &Path, text: &str) -> bool {
        let name = self.link.file_name().unwrap_or_default().to_string_lossy();
        let is_beside = entry(path).parent() == self.link.parent();
        let is_relative = |word: &str| {
            word.trim_start_matches("./").split_once('/').is_some_and(|(first, _)| first == name)
        };
        let has_relative =
            |line: &str| line.split(|it| it != '/' && !is_of_name(it)).any(is_relative);
        let mut lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
        (is_beside || self.are_in(text))
            && lines.any(|line| self.are_in(line) || is_beside && has_relative(line))
    }
}

/// The path without the symlinks that lead to it. One at its end stays.
fn entry(path: &Path) -> PathBuf {
    physical(path.parent().unwrap_or(path)).join(path.file_name().unwrap_or_default())
}

/// Whether a symlink leads to a plain directory or below it, even if that does not exist yet.
fn leads_below(symlink: &Path, directory: &Path) -> bool {
    let next = |it: &PathBuf| Some(physical(&it.parent()?.join(it.read_link().ok()?)));
    std::iter::successors(Some(entry(symlink)), next)
        .take(HOPS_MAX)
        .any(|it| it.starts_with(directory))
}

fn is_of_name(char: char) -> bool {
    char.is_alphanumeric() || "._-".contains(char)
}

/// Whether a text has this absolute path or one below it. A dash may come first, as in a systemd unit.
fn has_path(text: &str, path: &str) -> bool {
    text.match_indices(path).any(|(at, _)| {
        let before = text.get(..at).unwrap_or_default();
        let after = text.get(at + path.len()..).unwrap_or_default();
        !before.ends_with(|it| it != '-' && is_of_name(it)) && !after.starts_with(is_of_name)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_file_names_the_copy_by_a_whole_path_outside_of_comments() {
        let names = CopyNames::new(Path::new("/absent/live"), &[]);
        for (file, text, wanted) in [
            ("/a", "root /absent/live;", true),
            ("/a", "# a\nEnvironmentFile=-/absent/live/env", true),
            ("/a", "url = 'file:///absent/.live.trees/7/a'", true),
            ("/a", "  # root /absent/live;", false),
            ("/a", "/absent/live.old /absent/live-2 /mnt/absent/live", false),
            ("/a", "include live/*.conf;", false),
            ("/absent/a", "include ./live/*.conf;", true),
            ("/absent/a", "live keepalive/a /other/live/a", false),
        ] {
            assert_eq!(names.are_in_file(Path::new(file), text), wanted, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_quoted_path_is_found_in_any_text(before in ".*", path in "/[^']+", after in ".*") {
            let text = format!("{before}'{path}'{after}");
            prop_assert!(has_path(&text, &path));
        }
    }
}
