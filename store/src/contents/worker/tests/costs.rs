//! What a content costs, in counts that do not depend on the machine.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};

use pickbox_types::content_id::ContentId;
use pickbox_types::interim::InterimVersion;
use pickbox_types::name::RelPath;
use pickbox_types::sqlite::{HEADER_BYTES, example_database};

use super::rig::{Cluster, MIB, name};
use crate::contents::ContentCommand;
use crate::contents::chunks::tests::noise;
use crate::contents::costs::{HASHED, SYNCS};
use crate::contents::worker::TurnResult;

/// The bytes that this thread has read from files, and written to them.
fn copied() -> [usize; 2] {
    let text = fs::read_to_string("/proc/thread-self/io").unwrap();
    ["rchar: ", "wchar: "]
        .map(|key| text.lines().find_map(|line| line.strip_prefix(key)).unwrap().parse().unwrap())
}

/// Runs three nodes until they are idle. Returns the bytes that each has read.
pub(super) fn read_by_each(cluster: &mut Cluster) -> [usize; 3] {
    let (mut read, mut idle_turns) = ([0; 3], 0);
    while idle_turns < 6 {
        for (node, read) in cluster.nodes.values_mut().zip(&mut read) {
            let [before, _] = copied();
            idle_turns = if node.worker.turn() == TurnResult::Worked { 0 } else { idle_turns + 1 };
            *read += copied()[0] - before;
        }
    }
    cluster.settle();
    read
}

/// A database in WAL mode, of which no two chunks are equal.
pub(super) fn database(bytes: usize) -> Vec<u8> {
    let header = example_database(&vec![0; bytes / 512]);
    [&header[..HEADER_BYTES], &noise(1, bytes - HEADER_BYTES)].concat()
}

/// Three nodes have the second version of a database, and node 2 has the first as a spare. Returns the third.
fn with_spare() -> (Cluster, Vec<u8>) {
    let (mut cluster, mut data) = (Cluster::new(3), database(16 * MIB));
    cluster.share(1, "db", &data);
    let first = ContentId::of(&data);
    data[200] ^= 1;
    data[5 * MIB] ^= 1;
    cluster.write(1, "db", &data);
    cluster.move_to_history(2, "db");
    cluster.share(1, "db", &data);
    cluster.nodes[&2].worker.parts.history.settle(|_| Ok::<_, ()>(false)).unwrap();
    let (path, current) = (RelPath::new("db").unwrap(), ContentId::of(&data));
    cluster.known().interim.insert(first, InterimVersion { path, current });
    for id in 1..=3 {
        cluster.known().contents.insert(cluster.path(id, "folder").join("db"), current);
    }
    data[201] ^= 1;
    data[11 * MIB] ^= 1;
    (cluster, data)
}

#[test]
fn a_large_file_is_read_once_for_its_list() {
    let (mut cluster, data) = with_spare();
    cluster.write_and_offer(1, "db", &data);
    let [origin, ..] = read_by_each(&mut cluster);
    cluster.assert_staged(2, &data);
    assert!(origin < data.len() + MIB, "{origin} bytes read");
}

#[test]
fn a_spare_is_read_once() {
    let (mut cluster, data) = with_spare();
    cluster.write_and_offer(1, "db", &data);
    let [_, receiver, other] = read_by_each(&mut cluster);
    cluster.assert_staged(2, &data);
    assert!(receiver < data.len() + 2 * MIB, "{receiver} bytes read; {other} without a spare");
}

/// The list of a spare says which chunks it has, and may be wrong.
#[test]
fn a_corrupt_spare_costs_only_its_corrupt_chunks() {
    let (mut cluster, data) = with_spare();
    let spare = cluster.known().interim.keys().next().unwrap().to_string();
    let group = fs::read_dir(cluster.path(2, "history").join(&spare[..2])).unwrap();
    let object = File::options().write(true).open(group.last().unwrap().unwrap().path()).unwrap();
    for at in [3 << 20, 9 << 20] {
        object.write_all_at(b"corrupt", at).unwrap();
    }
    drop(object);
    let before = cluster.net().bytes;
    cluster.write_and_offer(1, "db", &data);
    cluster.settle();
    cluster.assert_staged(2, &data);
    assert!(cluster.net().bytes - before < 2 * MIB);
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

#[test]
fn only_the_file_of_a_service_gets_the_space_around_its_pages() {
    const SPAN: usize = 64 * 1024;
    let mut cluster = Cluster::new(2);
    let service = RelPath::new("service").unwrap();
    for id in [1, 2] {
        fs::create_dir(cluster.path(id, "folder").join("service")).unwrap();
        cluster.command(id, ContentCommand::Zones([service.clone()].into_iter().collect()));
    }
    let mut space_of = |path: &str, byte: u8| {
        let mut scattered = vec![0; 32 * SPAN];
        scattered.iter_mut().step_by(SPAN).for_each(|first| *first = byte);
        cluster.share(1, path, &scattered);
        let placed = fs::metadata(cluster.path(2, "folder").join(path)).unwrap();
        usize::try_from(placed.blocks() * 512).unwrap()
    };
    assert!(space_of("image", 1) < 4 * SPAN);
    assert!(space_of("service/table", 2) >= 32 * SPAN);
}
