//! The paths that a command gets on standard input.

use std::collections::BTreeSet;

use pickbox_types::name::RelPath;

/// A longer list is replaced by the hook's own path.
const PATHS_MAX: usize = 200_000;
/// The same for the bytes of all paths together.
const BYTES_MAX: usize = 16 << 20;

/// Changed paths at or below one path. A directory stands for everything in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChangedPaths {
    below: RelPath,
    /// `None` if anything may have changed.
    paths: Option<BTreeSet<RelPath>>,
    bytes: usize,
}

impl ChangedPaths {
    /// An empty list.
    pub(super) fn new(below: RelPath) -> Self {
        Self { below, paths: Some(BTreeSet::new()), bytes: 0 }
    }

    /// Returns the list, and leaves an empty one.
    pub(super) fn take(&mut self) -> Self {
        let empty = Self::new(self.below.clone());
        std::mem::replace(self, empty)
    }

    /// Adds a path. A directory above the hook's path counts as that path, and other paths outside of it are left out.
    pub(super) fn add(&mut self, path: &RelPath) {
        let path = if self.below.is_within(path) { &self.below } else { path };
        let Some(paths) = self.paths.as_mut().filter(|_| path.is_within(&self.below)) else {
            return;
        };
        if paths.insert(path.clone()) {
            self.bytes += path.as_bytes().len();
        }
        if paths.len() > PATHS_MAX || self.bytes > BYTES_MAX {
            self.add_everything();
        }
    }

    pub(super) fn add_everything(&mut self) {
        self.paths = None;
    }

    pub(super) fn add_all(&mut self, other: &Self) {
        match &other.paths {
            Some(paths) => paths.iter().for_each(|path| self.add(path)),
            None => self.add_everything(),
        }
    }

    pub(super) fn is_everything(&self) -> bool {
        self.paths.is_none()
    }

    /// The paths, of which there is at least one.
    pub(super) fn listed(&self) -> Vec<&RelPath> {
        let paths = self.paths.as_ref().filter(|paths| !paths.is_empty());
        paths.map_or_else(|| vec![&self.below], |paths| paths.iter().collect())
    }

    /// One path on each line. Escaping keeps a name with a newline from passing for two paths.
    pub(super) fn lines(&self) -> Vec<u8> {
        self.joined(b'\n', |path| path.to_string().into_bytes())
    }

    /// The paths as they are, each followed by a zero byte.
    pub(super) fn null_separated(&self) -> Vec<u8> {
        self.joined(0, |path| path.as_bytes().to_vec())
    }

    fn joined(&self, end: u8, bytes_of: fn(&RelPath) -> Vec<u8>) -> Vec<u8> {
        let mut all = Vec::new();
        for path in self.listed() {
            // No program may take a name for a flag.
            let prefix = match path.as_bytes().first() {
                None => ".",
                Some(b'-') => "./",
                Some(_) => "",
            };
            all.extend(prefix.bytes().chain(bytes_of(path)).chain([end]));
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(below: &str, paths: &[&str]) -> ChangedPaths {
        let mut changed = ChangedPaths::new(RelPath::new(below).unwrap());
        for path in paths {
            changed.add(&RelPath::new(*path).unwrap());
        }
        changed
    }

    #[test]
    fn only_paths_below_the_hook_are_listed() {
        assert_eq!(of("a/b", &["a/b/d", "a/bc", "x", "a/b/c", "a/b/d"]).lines(), b"a/b/c\na/b/d\n");
        assert_eq!(of("a/b", &["a"]).lines(), b"a/b\n");
        assert_eq!(of("", &[]).lines(), b".\n");
    }

    #[test]
    fn a_name_passes_for_no_flag_and_no_second_path() {
        let changed = of("", &["-rf", "a\n../b", "c d"]);
        assert_eq!(changed.lines(), b"./-rf\na\\n../b\nc d\n");
        assert_eq!(changed.null_separated(), b"./-rf\0a\n../b\0c d\0");
    }

    #[test]
    fn a_list_that_is_too_long_becomes_the_path_of_the_hook() {
        let mut changed = of("a", &[]);
        let long = format!("{}/", "x".repeat(199)).repeat(20);
        for number in 0..BYTES_MAX / long.len() {
            changed.add(&RelPath::new(format!("a/{long}{number}")).unwrap());
        }
        assert_eq!(changed.lines(), b"a\n");
    }
}
