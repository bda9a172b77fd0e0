//! Remembers what recently changed files had when the daemon started after a power outage.
//!
//! The log is replayed only once a majority answers, and programs go on saving meanwhile. A save builds on this node's
//! last version only if the disk came back with that version, which nothing shows after the save. So the files are read
//! at once, on a thread of their own, before it is known which ones will matter.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use pickbox_fs::{Dir, Folder};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::background::Background;
use crate::contents::file_hash::hash_file;

/// A checkpoint syncs a version within about a minute, so only files that changed shortly before the outage can matter.
/// A file that is not read counts as one that did not come back whole, which loses nothing.
const RECENT_SECS: i64 = 600;
/// The most files that are remembered, and the largest one that is read.
const FILES_MAX: usize = 200_000;
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A file as the start found it.
#[derive(Clone, Copy, Debug)]
pub(super) struct FoundFile {
    pub(super) stat: Stat,
    pub(super) content: ContentId,
}

type FoundFiles = Mutex<BTreeMap<RelPath, FoundFile>>;

/// The files that were read so far. Dropping it ends the reading.
#[derive(Debug, Default)]
pub(in crate::engine) struct FirstLook {
    found: Arc<FoundFiles>,
    reading: Option<Background<()>>,
}

fn lock(found: &FoundFiles) -> MutexGuard<'_, BTreeMap<RelPath, FoundFile>> {
    found.lock().unwrap_or_else(PoisonError::into_inner)
}

impl FirstLook {
    /// Begins to read the files that changed around `last_write`, the last sign of the former run, or later. `start`
    /// gives the work its thread.
    pub(super) fn begin(
        folder: Folder,
        last_write: Time,
        start: impl FnOnce(Box<dyn FnOnce() + Send>) -> Background<()>,
    ) -> Self {
        let found = Arc::default();
        let reader = Reader { found: Arc::downgrade(&found), folder };
        let since_secs = last_write.secs.saturating_sub(RECENT_SECS);
        Self { found, reading: Some(start(Box::new(move || reader.read_all(since_secs)))) }
    }

    pub(super) fn at(&self, path: &RelPath) -> Option<FoundFile> {
        lock(&self.found).get(path).copied()
    }

    pub(super) fn end(&mut self) {
        if self.reading.is_some() {
            *self = Self::default();
        }
    }

    #[cfg(test)]
    pub(in crate::engine) fn wait(&self) {
        if let Some(reading) = &self.reading {
            reading.result(std::time::Duration::from_mins(1));
        }
    }
}

struct Reader {
    found: Weak<FoundFiles>,
    folder: Folder,
}

impl Reader {
    /// Reads the small files first, since programs save those most often. What cannot be read is passed over.
    fn read_all(&self, since_secs: i64) {
        let mut directories = vec![RelPath::root()];
        let mut large = Vec::new();
        while let Some(path) = directories.pop().filter(|_| self.is_wanted()) {
            let Ok(dir) = self.folder.dir(&path) else { continue };
            for name in dir.names().present().unwrap_or_default() {
                let Some(stat) = dir.look(&name).present() else { continue };
                let is_recent = stat.kind == Kind::File && stat.ctime.secs >= since_secs;
                if stat.kind == Kind::Directory {
                    directories.push(path.join(&name));
                } else if is_recent && stat.size <= INLINE_BYTES_MAX {
                    self.read(&dir, &path, &name);
                } else if is_recent && stat.size <= FILE_BYTES_MAX && large.len() < FILES_MAX {
                    large.push((path.clone(), name));
                }
            }
        }
        for (path, name) in large {
            if let Ok(dir) = self.folder.dir(&path) {
                self.read(&dir, &path, &name);
            }
        }
    }

    fn is_wanted(&self) -> bool {
        self.found.upgrade().is_some_and(|found| lock(&found).len() < FILES_MAX)
    }

    fn read(&self, dir: &Dir, above: &RelPath, name: &Name) {
        if self.is_wanted()
            && let Some(file) = dir.file(name).present()
            && let Ok(stat) = file.stat()
            && let Ok((digest, _)) = hash_file(&file)
            && let Some(found) = self.found.upgrade()
        {
            lock(&found).insert(above.join(name), FoundFile { stat, content: digest.into_id() });
        }
    }
}
