//! Programs that watch files: the last that they hear of one agrees with the disk.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use inotify::{EventMask, Inotify, WatchDescriptor, WatchMask};

use super::Program;
use crate::no_lost_writes::site::Site;

/// Writes, replaces and deletes a few files, until the end is called.
pub(super) fn write(mut program: Program<'_>) {
    let home = program.home("told");
    while !program.is_over() {
        let path = home.join(format!("f{}", program.random.between(0, 5)));
        let new = path.with_extension("new");
        let mut text = vec![b'x'; usize::try_from(program.random.between(10, 3_000)).unwrap_or(10)];
        if program.random.per_mille(200) {
            text.resize(80_000, b'.');
        }
        let _ = fs::create_dir_all(&home);
        let done = match program.random.between(0, 9) {
            0..4 => fs::write(&path, text),
            4..8 => fs::write(&new, text).and_then(|()| fs::rename(&new, &path)),
            _ => fs::remove_file(&path),
        };
        if done.is_ok() {
            program.book.count("watched edit");
        }
        program.pause(5, 300);
    }
}

/// What a program heard last of each file.
#[derive(Debug)]
pub(in crate::no_lost_writes) struct Watching {
    inotify: Inotify,
    directories: BTreeMap<i32, PathBuf>,
    last: BTreeMap<(i32, OsString), EventMask>,
    /// Something was missed, or a directory is another one: it knows nothing for sure.
    is_blind: bool,
}

impl Watching {
    fn read(&mut self) {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(events) = self.inotify.read_events(&mut buffer) {
            let events: Vec<_> = events.map(|event| event.to_owned()).collect();
            if events.is_empty() {
                return;
            }
            for event in events {
                let lost = EventMask::Q_OVERFLOW | EventMask::IGNORED;
                self.is_blind |= event.mask.intersects(lost);
                if let Some(name) = event.name {
                    let directory = event.wd.get_watch_descriptor_id();
                    self.last.insert((directory, name), event.mask);
                }
            }
        }
    }

    /// Compares it with the disk, once nothing changes any more.
    pub(super) fn judge(mut self, site: &Site) {
        self.read();
        for ((directory, name), mask) in &self.last {
            let Some(directory) = self.directories.get(directory) else { continue };
            let path = directory.join(name);
            let is_gone = mask.intersects(EventMask::DELETE | EventMask::MOVED_FROM);
            if is_gone == path.exists() && !self.is_blind {
                let path = path.display();
                let node = site.node + 1;
                site.book.broken(format!("node{node}: the last event of {path} is {mask:?}"));
            }
        }
    }
}

/// Listens, until the end is called.
pub(super) fn watch(program: &Program<'_>) -> Watching {
    let inotify = Inotify::init().expect("an inotify instance");
    let (directories, last) = (BTreeMap::new(), BTreeMap::new());
    let mut watching = Watching { inotify, directories, last, is_blind: false };
    while !program.is_over() {
        for directory in fs::read_dir(program.folder.join(super::DIRECTORY).join("told"))
            .into_iter()
            .flatten()
            .flatten()
        {
            let path = directory.path();
            if !watching.directories.values().any(|known| *known == path)
                && let Some(descriptor) = add(&watching.inotify, &path)
            {
                watching.directories.insert(descriptor.get_watch_descriptor_id(), path);
            }
        }
        watching.read();
        std::thread::sleep(Duration::from_millis(50));
    }
    watching
}

fn add(inotify: &Inotify, path: &Path) -> Option<WatchDescriptor> {
    let names = WatchMask::CREATE | WatchMask::DELETE | WatchMask::MOVE;
    inotify.watches().add(path, names | WatchMask::CLOSE_WRITE | WatchMask::ONLYDIR).ok()
}
