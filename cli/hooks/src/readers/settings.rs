//! Reads the places where a host keeps its units, settings and scripts.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_client::physical;
use rustix::fs::{Mode, OFlags};

use super::names::CopyNames;
use crate::registry::HookRegistry;

/// The directories with settings, which are searched to [`DEEP`] levels.
const SETTINGS: [&str; 8] = [
    "/etc",
    "/run/systemd/system",
    "/run/systemd/transient",
    "/usr/lib/systemd/system",
    "/usr/local/bin",
    "/usr/local/etc",
    "/usr/local/sbin",
    "/var/spool/cron",
];
/// The directories that have mostly data, which are searched to [`SHALLOW`] levels.
const APPLICATIONS: [&str; 3] = ["/opt", "/srv", "/var/www"];
const DEEP: usize = 8;
const SHALLOW: usize = 3;
/// The search ends after so many entries, or so much text.
const ENTRIES_MAX: usize = 50_000;
const TEXT_BYTES_MAX: usize = 64 << 20;
/// A larger file is taken for data.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// So is one with a zero byte among its first ones.
const HEAD_BYTES: u64 = 512;

/// The symlinks and text files that one search has found.
#[derive(Debug, Default)]
pub(super) struct HostSettings {
    symlinks: Vec<PathBuf>,
    files: Vec<(PathBuf, String)>,
    /// The device and inode of each directory that is done.
    listed: BTreeSet<(u64, u64)>,
    entries: usize,
    text_bytes: usize,
}

impl HostSettings {
    /// Searches the usual places and the directories of these links. Without links, it searches nothing.
    pub(super) fn around(links: &[PathBuf]) -> Self {
        let mut found = Self::default();
        if links.is_empty() {
            return found;
        }
        // The definitions of the hooks name their links, but do not read them.
        let own = HookRegistry::open().ok().and_then(|it| it.directory().metadata().ok());
        found.listed.extend(own.map(|it| (it.dev(), it.ino())));
        found.search(SETTINGS.map(Path::new), DEEP);
        // Settings can be behind a symlink, as those in the copy of another hook are.
        let behind = found.symlinks.clone();
        found.search(links.iter().filter_map(|link| link.parent()), SHALLOW);
        found.search(behind.iter().map(PathBuf::as_path), SHALLOW);
        found.search(APPLICATIONS.map(Path::new), SHALLOW);
        found.symlinks.sort();
        found.files.sort();
        found
    }

    /// Goes level by level, so that a large directory does not use up the limit before the others. It enters no
    /// symlinks, hidden directories or other file systems.
    fn search<'a>(&mut self, tops: impl IntoIterator<Item = &'a Path>, levels: usize) {
        let mut queue: VecDeque<_> = tops.into_iter().map(|top| (top.to_owned(), levels)).collect();
        while let Some((directory, levels)) = queue.pop_front() {
            let Ok(own) = directory.metadata() else { continue };
            if !self.listed.insert((own.dev(), own.ino())) {
                continue;
            }
            for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
                self.entries += 1;
                if !self.is_complete() {
                    return;
                }
                let Ok(found) = entry.metadata() else { continue };
                let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
                if found.is_symlink() {
                    self.symlinks.push(entry.path());
                }
                if found.is_dir() && levels > 1 && !is_hidden && found.dev() == own.dev() {
                    queue.push_back((entry.path(), levels - 1));
                } else if let Some(text) = text_of(&entry.path()) {
                    self.text_bytes += text.len();
                    self.files.push((entry.path(), text));
                }
            }
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.entries <= ENTRIES_MAX && self.text_bytes <= TEXT_BYTES_MAX
    }

    pub(super) fn symlinks(&self) -> &[PathBuf] {
        &self.symlinks
    }

    /// The files outside of a copy that name it.
    pub(super) fn naming(&self, names: &CopyNames) -> Vec<PathBuf> {
        let files = self.files.iter().filter(|(path, text)| names.are_in_file(path, text));
        files
            .map(|(path, _)| path.clone())
            .filter(|it| !physical(it).starts_with(names.trees()))
            .collect()
    }
}

/// The content of a small text file. Those of /proc count as empty.
fn text_of(path: &Path) -> Option<String> {
    path.metadata().ok().filter(|it| it.is_file() && (1..=FILE_BYTES_MAX).contains(&it.len()))?;
    // RACE: a pipe may have taken its place. That yields nothing, and does not block.
    let flags = OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let (file, mut bytes) =
        (File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?), Vec::new());
    (&file).take(HEAD_BYTES).read_to_end(&mut bytes).ok()?;
    if bytes.contains(&0) {
        return None;
    }
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
