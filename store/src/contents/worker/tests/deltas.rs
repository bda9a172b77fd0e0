//! Only what is new travels.

use std::fs;
use std::num::NonZeroU64;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;

use super::rig::{Cluster, MIB};
use crate::contents::chunk_index::CHUNK_INDEX;
use crate::contents::chunks::CHUNK_BYTES_MAX;
use crate::contents::chunks::tests::{noise, split};
use crate::contents::worker::upkeep::UPKEEP_EVERY;
use crate::contents::{ContentCommand, Ticket};

#[test]
fn an_edit_sends_the_chunks_that_it_touches() {
    let mut cluster = Cluster::new(2);
    let (one, other) = (noise(1, 3 * MIB), noise(2, 2 * MIB));
    assert!(cluster.share(1, "one", &one) > one.len());
    cluster.share(2, "other", &other);
    for (what, edited, chunks_max) in [
        ("a copy", one.clone(), 0),
        ("a byte in front", [b"x", &one[..]].concat(), 1),
        ("a byte less in the middle", [&one[..MIB], &one[MIB + 1..]].concat(), 1),
        ("an appended line", [&one[..], b"line"].concat(), 1),
        ("the first half", one[..3 * MIB / 2].to_vec(), 1),
        ("two files in one", [&other[..], &one[..]].concat(), 2),
    ] {
        let sent = cluster.share(1, what, &edited);
        assert!(sent < chunks_max * CHUNK_BYTES_MAX + 2_000, "{what}: {sent}");
    }
}

#[test]
fn copies_that_are_made_at_once_travel_once() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 3 * MIB));
    for file in ["a", "b", "c", "d"] {
        cluster.write_and_offer(1, file, &data);
    }
    cluster.settle();
    assert_eq!(cluster.nodes[&1].seen.len(), 4, "all are held");
    assert!(cluster.net().bytes < data.len() + 10_000);
}

#[test]
fn an_old_version_is_made_from_the_history() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, MIB));
    cluster.share(1, "f", &data);
    cluster.move_to_history(2, "f");
    assert!(cluster.share(1, "restored", &data) < 2_000);
}

/// As after an upgrade.
#[test]
fn a_former_version_that_the_index_lacks_is_listed_first() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 6 * MIB));
    cluster.share(1, "f", &data);
    cluster.kill(2);
    fs::remove_file(cluster.path(2, "state").join(CHUNK_INDEX)).unwrap();
    cluster.start(2);
    assert!(cluster.share(1, "f", &data[..2 * MIB]) < CHUNK_BYTES_MAX);
}

#[test]
fn a_fetch_takes_pieces_from_all_that_have_it() {
    let (mut cluster, data) = (Cluster::new(4), noise(1, 12 * MIB));
    for id in [1, 2] {
        cluster.write(id, "f", &data);
    }
    cluster.fetch(4, &data);
    cluster.settle();
    cluster.assert_staged(4, &data);
    let sent = [1, 2].map(|id| usize::try_from(cluster.nodes[&id].worker.counts.sent).unwrap());
    assert!(sent.iter().all(|sent| *sent > MIB / 8) && sent[0] + sent[1] < 13 * MIB, "{sent:?}");
}

#[test]
fn what_repeats_within_a_new_file_is_sent_once() {
    let (mut cluster, block) = (Cluster::new(2), noise(1, 2 * MIB));
    let data = [&block[..], &noise(2, MIB), &block.repeat(5), &vec![0; 3 * MIB]].concat();
    let sent = cluster.share(1, "f", &data);
    assert!((3 * MIB..4 * MIB).contains(&sent), "{sent}");
}

/// The list alone has 11 kB. The summaries of its pages begin in the middle of those in the index.
#[test]
fn a_list_that_the_receiver_has_most_of_is_not_sent_again() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 64 * MIB));
    cluster.share(1, "f", &data);
    let start = usize::try_from(split(&data[..MIB], MIB)[3].offset).unwrap();
    let sent = cluster.share(1, "tail", &data[start..]);
    assert!(sent < 1_500, "{sent}");
    let mut edited = data;
    edited[2 * MIB] ^= 1;
    let chunk = split(&edited[..3 * MIB], MIB).into_iter().find(|chunk| chunk.end() > 2 << 20);
    let sent = cluster.share(1, "edited", &edited) - usize::try_from(chunk.unwrap().len).unwrap();
    assert!(sent < 3_000, "{sent}");
}

/// A wrong name in the list shows that it was taken over, and not computed.
#[test]
fn the_list_of_an_edited_file_takes_unchanged_chunks_from_the_index() {
    let (mut cluster, former) = (Cluster::new(2), noise(1, 2 * MIB));
    let mut chunks = split(&former, MIB);
    chunks[5].id = [7; 8];
    cluster.nodes.get_mut(&1).unwrap().worker.add_to_index(ContentId::of(&former), chunks);
    cluster.write(1, "former", &former);
    cluster.settle();
    let edited = [b"x", &former[..]].concat();
    cluster.share(1, "edited", &edited);
    let index = &mut cluster.nodes.get_mut(&1).unwrap().worker.parts.chunks;
    assert_eq!(index.page(ContentId::of(&edited), 0).unwrap()[5].id, [7; 8]);
}

#[test]
fn a_small_file_overtakes_a_large_one() {
    let (mut cluster, large, small) = (Cluster::new(2), noise(1, 24 * MIB), noise(2, 100_000));
    cluster.write_and_offer(1, "large", &large);
    cluster.run_until(|cluster| cluster.net().bytes > MIB);
    cluster.write_and_offer(1, "small", &small);
    cluster.run_until_staged(2, &small);
    assert!(cluster.staged(2, ContentId::of(&large)).is_none());
}

/// The time is the workers' own: it jumps while they are idle.
#[test]
fn the_rate_is_limited_for_all_peers_together_in_both_directions() {
    for (limited, seconds_min) in [(1, 30), (2, 15)] {
        let (mut cluster, data) = (Cluster::new(3), noise(1, MIB));
        cluster.nodes.get_mut(&limited).unwrap().worker.parts.rate_limit =
            Box::new(|| NonZeroU64::new(64 * 1024));
        let sent = cluster.share(1, "f", &data);
        assert!(cluster.nodes[&limited].worker.now() > Duration::from_secs(seconds_min - 1));
        assert!(sent < 5 * MIB / 2, "{sent}");
    }
}

#[test]
fn a_version_outlives_its_files_while_a_node_is_away() {
    for count in [3, 5] {
        let (mut cluster, data) = (Cluster::new(count), noise(1, MIB));
        cluster.kill(count);
        let stat = cluster.write(1, "f", &data);
        cluster.offer(1, 1, "f", stat, count);
        cluster.settle();
        cluster.command(1, ContentCommand::End { ticket: Ticket(1), after: Index::ZERO });
        cluster.settle();
        assert!(cluster.staging_names(1).is_empty());
        (2..count).for_each(|id| cluster.kill(id));
        cluster.write(1, "f", b"overwritten in place");
        cluster.start(count);
        cluster.fetch(count, &data);
        cluster.settle();
        cluster.assert_staged(count, &data);
    }
}

#[test]
fn lists_are_collected_when_their_contents_are_gone_and_not_before() {
    let mut cluster = Cluster::new(2);
    let files = ["stays", "old", "deleted", "moves"];
    let contents = [0, 1, 2, 3].map(|at| {
        let data = noise(1 + u64::try_from(at).unwrap(), 100_000);
        cluster.share(1, files[at], &data);
        ContentId::of(&data)
    });
    assert_eq!(
        cluster.nodes[&1].worker.parts.history.held().objects,
        0,
        "no spare copies while all keep up"
    );
    cluster.pass(UPKEEP_EVERY);
    let (folder, aside) = (cluster.path(2, "folder"), cluster.path(2, "aside"));
    cluster.move_to_history(2, "old");
    fs::remove_file(folder.join("deleted")).unwrap();
    fs::rename(folder.join("moves"), &aside).unwrap();
    cluster.pass(UPKEEP_EVERY);
    fs::rename(aside, folder.join("moved")).unwrap();
    cluster.pass(UPKEEP_EVERY);
    let index = &mut cluster.nodes.get_mut(&2).unwrap().worker.parts.chunks;
    assert_eq!(contents.map(|content| index.has(content)), [true, true, false, true]);
}

#[test]
fn a_new_file_that_both_nodes_offer_is_not_sent() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 24 * MIB));
    cluster.write_and_offer(1, "f", &data);
    cluster.write_and_offer(2, "f", &data);
    cluster.run_until(|it| it.held(1).is_some() && it.held(2).is_some());
    assert!(cluster.net().bytes < MIB, "{}", cluster.net().bytes);
}

#[test]
fn new_files_that_differ_in_their_heads_share_the_rest() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 8 * MIB));
    let files = ["a", "bb", "ccc"].map(|head| (head, [head.as_bytes(), &data].concat()));
    for (name, bytes) in &files {
        cluster.write_and_offer(1, name, bytes);
    }
    cluster.settle();
    for (_, bytes) in &files {
        cluster.assert_staged(2, bytes);
    }
    assert!(cluster.net().bytes < 9 * MIB, "{}", cluster.net().bytes);
}
