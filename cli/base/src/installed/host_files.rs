//! Reads the files of this host, or of a directory that takes its place in tests.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::files;

/// The files below a root directory.
#[derive(Debug)]
pub struct HostFiles {
    root: PathBuf,
}

impl HostFiles {
    /// The files of the host on which this program runs.
    #[must_use]
    pub fn real() -> Self {
        Self::in_directory(Path::new("/"))
    }

    /// The files of a host whose root is this directory.
    #[must_use]
    pub fn in_directory(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// Where a path of the host is for this program.
    #[must_use]
    pub fn at(&self, path: &Path) -> PathBuf {
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// The text of a file; nothing if it cannot be read.
    #[must_use]
    pub fn text(&self, path: &str) -> String {
        fs::read_to_string(self.at(Path::new(path))).unwrap_or_default()
    }

    /// Whether a path exists.
    #[must_use]
    pub fn has(&self, path: &Path) -> bool {
        self.at(path).exists()
    }

    /// The names in a directory, in order.
    #[must_use]
    pub fn names(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.at(Path::new(directory))).into_iter().flatten().flatten();
        let mut names: Vec<String> =
            entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    /// The path without links, as far as it is there, for a place that root is going to change.
    ///
    /// # Errors
    /// If it has a symlink that root does not follow.
    pub fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let real = files::resolve(&self.at(path))?;
        Ok(real
            .strip_prefix(&self.root)
            .map_or_else(|_| path.to_owned(), |it| Path::new("/").join(it)))
    }

    /// The path without links, as far as it is there. It follows any link, so it is only for comparing paths.
    #[must_use]
    pub fn without_links(&self, path: &Path) -> PathBuf {
        let found = path.ancestors().find_map(|place| {
            let real = fs::canonicalize(self.at(place)).ok()?;
            let real = Path::new("/").join(real.strip_prefix(&self.root).ok()?);
            let rest = path.strip_prefix(place).ok()?;
            Some(if rest == Path::new("") { real } else { real.join(rest) })
        });
        found.unwrap_or_else(|| path.to_owned())
    }
}
