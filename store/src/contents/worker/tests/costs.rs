//! What a content costs, in counts that do not depend on the machine.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};

use super::rig::{Cluster, MIB, name};
use crate::contents::chunks::tests::noise;
use crate::contents::costs::{HASHED, SYNCS};

/// The bytes that this thread has read from files, and written to them.
fn copied() -> [usize; 2] {
    let text = fs::read_to_string("/proc/thread-self/io").unwrap();
    ["rchar: ", "wchar: "]
        .map(|key| text.lines().find_map(|line| line.strip_prefix(key)).unwrap().parse().unwrap())
}

#[test]
fn a_file_just_too_large_for_the_log_takes_few_steps() {
    const FILES: usize = 16;
    const BYTES: usize = 33 * 1024;
    let mut cluster = Cluster::new(3);
    // It opens the windows and the indexes.
    cluster.share(1, "first", &noise(99, MIB));
    for (seed, _) in (1..).zip(0..FILES) {
        cluster.write_and_offer(1, &seed.to_string(), &noise(seed, BYTES));
    }
    let counts = |cluster: &Cluster| {
        let (net, [read, written]) = (cluster.net(), copied());
        let events = cluster.nodes.values().map(|node| node.seen.len()).sum();
        [HASHED.get(), read, written, SYNCS.get(), net.messages, net.flushes, events]
    };
    let before = counts(&cluster);
    cluster.settle();
    let after = counts(&cluster);
    let [hashed, read, written, syncs, messages, wake_ups, events] =
        std::array::from_fn(|at| after[at] - before[at]);
    let passes = [hashed, read, written].map(|bytes| bytes / (FILES * BYTES));
    assert_eq!(
        passes,
        [3, 3, 2],
        "each node hashes once; the origin reads for that and for each peer"
    );
    assert_eq!(syncs, 2 * (FILES + 1), "the files share the sync of their directory");
    assert_eq!(messages, 2 * 8 * FILES);
    assert!(wake_ups <= FILES, "{wake_ups} wake-ups of the connections");
    assert_eq!(events, FILES, "only the origin's engine hears of them");
}

#[test]
fn holes_are_neither_read_nor_reserved() {
    let mut cluster = Cluster::new(2);
    let image = File::create(cluster.path(1, "folder").join("image")).unwrap();
    image.set_len(96 << 20).and(image.write_all_at(&noise(1, 300_000), 40_000_001)).unwrap();
    let (stat, [before, _]) =
        (cluster.open(1, "folder").root().stat(&name("image")).unwrap(), copied());
    cluster.offer(1, 1, "image", stat, 2);
    while cluster.turns(1) {
        for entry in
            [1, 2].into_iter().flat_map(|id| fs::read_dir(cluster.path(id, "staging")).unwrap())
        {
            assert!(entry.unwrap().metadata().unwrap().blocks() * 512 < 1_200_000);
        }
    }
    assert!(copied()[0] - before < 8 * MIB, "{} bytes read", copied()[0] - before);
    cluster.assert_staged(2, &fs::read(cluster.path(1, "folder").join("image")).unwrap());
}
