//! A path as it stands on a command line, and the places that it can name.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use pickbox_admin::path_text;
use pickbox_base::exit::CliError;
use pickbox_fs::bind_sources;
use pickbox_types::name::RelPath;

use crate::keeping_links;

/// A path from the command line, with its escapes (`\\`, `\xNN`) decoded.
#[derive(Clone, Debug)]
pub(super) struct PathWord(PathBuf);

impl PathWord {
    pub(super) fn parse(word: &str) -> Result<Self, CliError> {
        let mut path = PathBuf::from(if word.starts_with('/') { "/" } else { "" });
        for name in word.split('/').filter(|name| !["", "."].contains(name)) {
            if name == ".." {
                path.push(name);
                continue;
            }
            let name = path_text::from_line(name.as_bytes()).map_err(|error| {
                CliError::Usage(format!(
                    "'{word}' is not a valid path: {error}. Write a backslash in a name twice."
                ))
            })?;
            path.push(as_path(&name));
        }
        Ok(Self(path))
    }

    pub(super) fn is_absolute(&self) -> bool {
        self.0.is_absolute()
    }

    /// Whether it has no name at all, like `.`.
    pub(super) fn is_dot(&self) -> bool {
        self.0.as_os_str().is_empty()
    }

    /// Whether it can lead out of the working directory.
    pub(super) fn can_leave(&self) -> bool {
        self.is_absolute() || self.0.components().any(|part| part == Component::ParentDir)
    }

    /// The path if it starts at the top of the folder. A path with `..` has no such reading.
    pub(super) fn counted_from_top(&self) -> Option<RelPath> {
        relative(self.0.strip_prefix("/").unwrap_or(&self.0))
    }

    /// Whether it is an absolute path in an existing directory of this host, other than `/`.
    pub(super) fn is_on_this_host(&self) -> bool {
        let is_real = |above: &Path| above != Path::new("/") && above.is_dir();
        self.is_absolute() && self.0.parent().is_some_and(is_real)
    }

    /// The places that a shell in this directory can mean, the most exact first: with the symlinks that lead
    /// to it followed, as it is written, and with a symlink at its end followed too. The sources of a bind mount come last.
    pub(super) fn places(&self, directory: &Path) -> Vec<PathBuf> {
        let whole = directory.join(&self.0);
        let entry = match (whole.parent(), whole.file_name()) {
            (Some(above), Some(name)) => physical(above).join(name),
            _ => physical(&whole),
        };
        let sources = [&entry, &physical(&whole)].map(|it| bind_sources(it)).concat();
        [entry, lexical(&whole), physical(&whole)].into_iter().chain(sources).collect()
    }

    /// The path in a folder of this host that an absolute path in a bind mount shows.
    pub(super) fn mounted_from(&self, folder: &Path) -> Option<RelPath> {
        bind_sources(&self.0).iter().find_map(|it| below(&physical(folder), it))
    }

    /// The path in a folder that a shell in this directory means. Only the symlinks on the way into the folder are
    /// followed. With `..`, all of them matter, so it has no such reading.
    pub(super) fn entering(&self, directory: &Path, folder: &Path) -> Option<RelPath> {
        let whole = directory.join(&self.0);
        let starts: Vec<_> = whole.ancestors().collect();
        let inside = |start: &Path| {
            below(
                folder,
                physical(start).join(whole.strip_prefix(start).ok()?).components().as_path(),
            )
        };
        let has_parent = whole.components().any(|part| part == Component::ParentDir);
        let first = starts.into_iter().rev().find(|start| physical(start).starts_with(folder));
        first.filter(|_| !has_parent).and_then(inside)
    }

    /// The same by [`keeping_links`], which also has a reading for `..`.
    pub(super) fn keeping_links(&self, directory: &Path, folder: &Path) -> Option<RelPath> {
        keeping_links(folder, &directory.join(&self.0))
    }

    /// The rest of an absolute path behind a folder, by their text alone: the folder may be on another host.
    pub(super) fn written_below(&self, folder: &Path) -> Option<RelPath> {
        below(folder, &self.0)
    }
}

/// The part of an absolute path behind a folder.
pub(super) fn below(folder: &Path, path: &Path) -> Option<RelPath> {
    relative(path.strip_prefix(folder).ok()?)
}

fn relative(path: &Path) -> Option<RelPath> {
    RelPath::new(path.as_os_str().as_bytes()).ok()
}

pub(super) fn as_path(path: &RelPath) -> &Path {
    Path::new(OsStr::from_bytes(path.as_bytes()))
}

/// An absolute path as Pickbox prints it, and as [`PathWord::parse`] reads it back.
pub(super) fn shown(path: &Path) -> String {
    let inner = path.strip_prefix("/").ok().and_then(relative);
    inner.map_or_else(|| path.display().to_string(), |inner| format!("/{inner}"))
}

/// An absolute path with the symlinks in its existing part followed. The rest may have been deleted.
#[must_use]
pub fn physical(path: &Path) -> PathBuf {
    let resolved =
        |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
    lexical(&path.ancestors().find_map(resolved).unwrap_or_else(|| path.to_owned()))
}

/// An absolute path without `..`.
fn lexical(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(clean.pop()),
            other => clean.push(other),
        }
    }
    clean
}

/// The working directory. If it was deleted, which is when people restore it, the shell still knows its name.
pub(super) fn working_directory() -> Option<PathBuf> {
    std::env::current_dir().ok().or_else(|| {
        let named = PathBuf::from(std::env::var_os("PWD")?);
        named.is_absolute().then(|| physical(&named))
    })
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use pickbox_base::exit::Exit;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_word_is_read_from_the_top() {
        let top = |word: &str| PathWord::parse(word).unwrap().counted_from_top();
        for (word, wanted) in [
            ("/a/b c/", &b"a/b c"[..]),
            ("./a", b"a"),
            ("a//./b ", b"a/b "),
            ("/", b""),
            (".", b""),
            ("a\\\\b", b"a\\b"),
            ("caf\\xe9\n", b"caf\xe9\n"),
        ] {
            assert_eq!(top(word).unwrap().as_bytes(), wanted, "{word}");
        }
        assert_eq!((top("../a"), top("a/..")), (None, None));
        for word in ["a\\", "a\\x00", "\\x2e\\x2e"] {
            assert_eq!(PathWord::parse(word).unwrap_err().exit(), Exit::Usage, "{word}");
        }
    }

    #[test]
    fn symlinks_are_followed_as_a_shell_follows_them() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("releases/3")).unwrap();
        symlink("releases/3", root.join("current")).unwrap();
        let places = |word: &str| {
            let places = PathWord::parse(word).unwrap().places(&root);
            places[..3].iter().map(|it| below(&root, it).unwrap().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(places("current"), ["current", "current", "releases/3"]);
        assert_eq!(places("current/gone/f")[..2], ["releases/3/gone/f", "current/gone/f"]);
        assert_eq!(places("current/../f")[..2], ["releases/f", "f"]);
        assert_eq!(places("gone/../f")[0], "f");
    }

    proptest! {
        #[test]
        fn a_printed_path_is_read_back(bytes in prop::collection::vec(any::<u8>(), 1..30)) {
            if let Ok(inner) = RelPath::new(bytes) {
                let whole = Path::new("/srv").join(as_path(&inner));
                let word = PathWord::parse(&shown(&whole)).unwrap();
                prop_assert_eq!(word.written_below(Path::new("/srv")), Some(inner));
            }
        }
    }
}
