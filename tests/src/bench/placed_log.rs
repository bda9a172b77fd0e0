//! What a `PUT` costs at least: its value goes through the log, and becomes a file on three nodes by bare system calls.
//! There is no admin port, index, journal or watcher. As with the daemons, the client does not wait for the files.

use std::fs;
use std::path::Path;
use std::thread::Scope;

use crossbeam_channel::{Sender, bounded};

use super::floor::place;
use super::puts::Put;

/// How far a node may lag, in files.
const LAG_MAX: usize = 1_024;

/// The threads that place files for the three nodes. They end when it is dropped.
pub(super) struct Placers {
    queues: [Sender<(String, Vec<u8>)>; 3],
}

impl Placers {
    pub(super) fn start<'s>(scope: &'s Scope<'s, '_>, root: &Path) -> Self {
        let queues = ["n1", "n2", "n3"].map(|node| {
            let (folder, (queue, files)) = (root.join(node), bounded::<(String, Vec<u8>)>(LAG_MAX));
            let staged = folder.with_extension("staged");
            scope.spawn(move || {
                for (key, value) in files {
                    place_with_parents(&staged, &value, &folder.join(key));
                }
            });
            queue
        });
        Self { queues }
    }

    /// A client of the log that also has its files placed.
    pub(super) fn behind<P: Put>(&self, log: P) -> impl Put {
        PlacingClient { log, placers: self }
    }
}

fn place_with_parents(staged: &Path, value: &[u8], path: &Path) {
    if place(staged, value, path).is_err() {
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::rename(staged, path).expect("a file");
    }
}

struct PlacingClient<'p, P> {
    log: P,
    placers: &'p Placers,
}

impl<P: Put> Put for PlacingClient<'_, P> {
    fn put(&mut self, key: &str, value: &[u8]) {
        self.log.put(key, value);
        for queue in &self.placers.queues {
            queue.send((key.to_owned(), value.to_vec())).expect("a placer");
        }
    }
}
