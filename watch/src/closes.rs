//! Notices whether any program closes one of a few files that it had open for writing.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use inotify::{EventMask, Inotify, WatchDescriptor, WatchMask};

#[derive(Debug)]
struct WatchedFile {
    path: PathBuf,
    watch: WatchDescriptor,
    /// Its name, if the watch is on its directory.
    name: Option<OsString>,
}

/// The files that no writer has closed since they were added.
#[derive(Debug)]
pub struct CloseWatch {
    inotify: Inotify,
    files: Vec<WatchedFile>,
}

impl CloseWatch {
    /// Begins to watch these files. One that cannot be watched counts as closed.
    ///
    /// # Errors
    /// When the user has no inotify instance left.
    pub fn new(paths: impl Iterator<Item = PathBuf>) -> io::Result<Self> {
        let inotify = Inotify::init()?;
        let add = |path: &Path| inotify.watches().add(path, WatchMask::CLOSE_WRITE).ok();
        let watched = |path: PathBuf| {
            // A watch needs the permission to read, which a user often lacks for the log of a server.
            let (watch, name) = match add(&path) {
                Some(watch) => (watch, None),
                None => (add(path.parent()?)?, path.file_name().map(OsString::from)),
            };
            Some(WatchedFile { path, watch, name })
        };
        let files = paths.filter_map(watched).collect();
        Ok(Self { inotify, files })
    }

    /// Whether a writer may have closed this file.
    pub fn was_closed(&mut self, path: &Path) -> bool {
        let mut buffer = [0; 4096];
        while let Ok(events) = self.inotify.read_events(&mut buffer) {
            for event in events {
                self.files.retain(|file| {
                    !event.mask.contains(EventMask::Q_OVERFLOW)
                        && (file.watch != event.wd || file.name.as_deref() != event.name)
                });
            }
        }
        self.files.iter().all(|file| file.path != path)
    }
}
