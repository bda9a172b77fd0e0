//! What a `PUT` costs at least: its value goes through the log, and becomes a file on three nodes by bare system calls.
//! There is no admin port, index, journal or watcher. As with the daemons, the client waits only for the first file.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::Scope;

use crossbeam_channel::{Sender, bounded};

use super::floor::place;
use super::puts::Put;

/// How far a follower may lag, in files.
const LAG_MAX: usize = 1_024;

/// The threads that place files for the two followers. They end when it is dropped.
pub(super) struct Followers {
    root: PathBuf,
    queues: [Sender<(String, Vec<u8>)>; 2],
}

impl Followers {
    pub(super) fn start<'s>(scope: &'s Scope<'s, '_>, root: &Path) -> Self {
        let queues = ["n2", "n3"].map(|node| {
            let (folder, (queue, files)) = (root.join(node), bounded::<(String, Vec<u8>)>(LAG_MAX));
            let placer = Placer { staged: root.join(format!("{node}.staged")), folder };
            scope.spawn(move || files.iter().for_each(|(key, value)| placer.place(&key, &value)));
            queue
        });
        Self { root: root.to_owned(), queues }
    }

    /// A client of the log that also has its files placed.
    pub(super) fn behind<P: Put>(&self, log: P, number: usize) -> impl Put {
        let (folder, staged) = (self.root.join("n1"), self.root.join(format!("n1.staged{number}")));
        PlacingClient { log, leader: Placer { folder, staged }, followers: self }
    }
}

struct Placer {
    folder: PathBuf,
    staged: PathBuf,
}

impl Placer {
    fn place(&self, key: &str, value: &[u8]) {
        let path = self.folder.join(key);
        if place(&self.staged, value, &path).is_err() {
            fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
            fs::rename(&self.staged, path).expect("a file");
        }
    }
}

struct PlacingClient<'f, P> {
    log: P,
    leader: Placer,
    followers: &'f Followers,
}

impl<P: Put> Put for PlacingClient<'_, P> {
    fn put(&mut self, key: &str, value: &[u8]) {
        self.log.put(key, value);
        for queue in &self.followers.queues {
            queue.send((key.to_owned(), value.to_vec())).expect("a follower");
        }
        self.leader.place(key, value);
    }
}
