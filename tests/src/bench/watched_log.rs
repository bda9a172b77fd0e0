//! What an edit costs if the engine costs nothing: a bare watcher reads the file, the real log commits it over TLS, and
//! the other nodes place it by bare system calls. There is no index, journal, hash or decision.

use std::fs;
use std::path::Path;

use crossbeam_channel::bounded;
use inotify::{Inotify, WatchMask};

use super::figures::Sample;
use super::floor::place;
use super::log::{LogCluster, thread};
use super::relay::timed_edit;

/// The times from before a file is written until both others show it. The nodes write in turn.
pub(super) fn latency(root: &Path, count: usize) -> Sample {
    let root = root.join("floor-watched-log");
    let folders = [1, 2, 3].map(|node| root.join(format!("n{node}")));
    for folder in &folders {
        fs::create_dir_all(folder).expect("a directory");
    }
    let log = LogCluster::start_with(&root, |node| {
        let (folder, staged) = (folders[node].clone(), folders[node].with_extension("staged"));
        Box::new(move |data| {
            let (number, content) = data.split_first_chunk().expect("a number");
            let path = folder.join(usize::from_le_bytes(*number).to_string());
            place(&staged, content, &path).expect("a file");
        })
    });
    for (node, folder) in folders.clone().into_iter().enumerate() {
        let mut inotify = Inotify::init().expect("inotify");
        inotify.watches().add(&folder, WatchMask::CLOSE_WRITE).expect("a watch");
        let wishes = log.wishes(node);
        // Not scoped: if an edit does not arrive, the watchers never end.
        thread("watch", move || {
            for number in (node..count).step_by(3) {
                inotify.read_events_blocking(&mut [0; 1024]).expect("an event");
                let content = fs::read(folder.join(number.to_string())).expect("a file");
                let data = [&number.to_le_bytes()[..], &content].concat();
                wishes.send((data, bounded(1).0)).expect("the node runs");
            }
        });
    }
    let edit = |number: usize| {
        let [origin, others @ ..] = [0, 1, 2].map(|next| &*folders[(number + next) % 3]);
        timed_edit(number, origin, others)
    };
    Sample::new((0..count).map(edit).collect())
}
