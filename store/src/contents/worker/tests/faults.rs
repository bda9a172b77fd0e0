//! Chunks that are lost, damaged or out of order, sources that change, and kills.

use std::fs;
use std::num::NonZeroU64;
use std::time::Duration;

use pickbox_raft::bulk::BulkEvent;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;

use super::rig::{Cluster, MIB, node};
use crate::contents::chunks::tests::{noise, split};
use crate::contents::chunks::{CHUNK_BYTES_MAX, Chunk};
use crate::contents::message::{Message, decode};
use crate::contents::remnants::SUCCESSOR_WAIT;
use crate::contents::worker::EVENTS_WAITING_MAX;
use crate::contents::{ContentCommand, ContentEvent, FetchForm, Ticket, envelope};
use crate::engine::ENGINE_TAG;

/// Whether a frame has a piece or a page.
fn has_payload(frame: &[u8]) -> bool {
    let (frame, _) = envelope::open(frame.to_vec()).unwrap();
    matches!(decode(&frame), Ok((Message::Piece { .. } | Message::Chunks { .. }, _)))
}

#[test]
fn lost_damaged_repeated_and_reordered_chunks_make_the_right_file() {
    for seed in 1..=24 {
        let (mut cluster, old) = (Cluster::new(3), noise(seed, 2 * MIB));
        cluster.share(1, "old", &old);
        let new = [&noise(seed + 100, MIB), &old[..], &noise(seed + 200, 3 * MIB / 2)].concat();
        let (mut dice, mut late) = (noise(seed, 40).into_iter(), None);
        cluster.net().fault = Some(Box::new(move |mut frame| {
            let throw = has_payload(&frame).then(|| dice.next()).flatten();
            match throw.map(|throw| throw % 10) {
                Some(0) => vec![],
                Some(1) => vec![frame.clone(), frame],
                Some(2) => late.replace(frame).into_iter().collect(),
                Some(3) => {
                    let last_of_payload = frame.len() - 9;
                    frame[last_of_payload] ^= 1;
                    vec![frame]
                }
                Some(_) => [frame].into_iter().chain(late.take()).collect(),
                None => vec![frame],
            }
        }));
        println!("seed {seed}");
        if seed % 2 == 0 {
            cluster.share(1, "new", &new);
        } else {
            cluster.write(1, "new", &new);
            cluster.write(2, "new", &new);
            cluster.fetch(3, &new);
            cluster.run_until_staged(3, &new);
            cluster.assert_staged(3, &new);
        }
    }
}

#[test]
fn a_rotten_chunk_of_this_disk_is_requested_instead() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 3 * MIB));
    cluster.share(1, "f", &data);
    cluster.rot(2, "f", MIB);
    let sent = cluster.share(1, "copy", &data);
    assert!((10_000..CHUNK_BYTES_MAX + 2_000).contains(&sent), "{sent}");
}

#[test]
fn a_peer_with_a_rotten_chunk_costs_that_chunk_and_learns_of_it() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 3 * MIB));
    cluster.share(1, "f", &data);
    cluster.rot(1, "f", data.len() - 1);
    cluster.start(3);
    cluster.settle();
    cluster.net().bytes = 0;
    cluster.fetch(3, &data);
    cluster.settle();
    cluster.assert_staged(3, &data);
    assert!(cluster.net().bytes < data.len() + 2 * CHUNK_BYTES_MAX);
    assert!(matches!(cluster.nodes[&1].seen.last(), Some(ContentEvent::Rotten { .. })));
}

#[test]
fn small_contents_reach_the_engine_as_bytes_once_they_are_verified() {
    let (mut cluster, data) = (Cluster::new(3), noise(1, 1_000));
    (1..=2).for_each(|id| _ = cluster.write(id, "f", &data));
    cluster.settle();
    let mut is_first = true;
    cluster.net().fault = Some(Box::new(move |mut frame| {
        if frame.len() > 1_000 && std::mem::take(&mut is_first) {
            frame[500] ^= 1;
        }
        vec![frame]
    }));
    let (content, form) = (ContentId::of(&data), FetchForm::StagedOrBytes);
    cluster.command(3, ContentCommand::Fetch { content, size: 1_000, from: Vec::new(), form });
    cluster.settle();
    assert_eq!(cluster.nodes[&3].seen, [ContentEvent::Bytes(content, data)]);
    assert!(cluster.staging_names(3).is_empty());
    assert_eq!(cluster.nodes[&3].worker.machine.deadline(), None, "the fetch is over");
}

/// Else a scrub right after an edit would call a file lost that every peer has.
#[test]
fn a_content_that_peers_find_at_the_second_request_is_not_reported_missing() {
    for len in [1_000, MIB] {
        let (mut cluster, data) = (Cluster::new(2), noise(1, len));
        cluster.settle();
        cluster.net().bytes = 0;
        cluster.fetch(2, &data);
        cluster.settle();
        assert!(cluster.net().bytes > 0, "the peer was asked");
        cluster.write(1, "f", &data);
        cluster.run_until(|cluster| !cluster.nodes[&2].seen.is_empty());
        assert_eq!(cluster.nodes[&2].seen, [ContentEvent::Fetched(ContentId::of(&data))]);
    }
}

/// The index claims that a file has the chunks of another one, and even the checksums agree.
#[test]
fn chunks_that_only_seem_equal_end_in_a_whole_transfer() {
    let numbered = |number: u32| [&number.to_le_bytes()[..], &vec![0; 39_996]].concat();
    // Found by trying all numbers in order.
    let [here, wanted] = [47_208, 59_618].map(numbered);
    assert!(Chunk::of(0, &wanted).matches(&here));
    for is_offered in [true, false] {
        let mut cluster = Cluster::new(2);
        cluster.write(2, "here", &here);
        cluster
            .nodes
            .get_mut(&2)
            .unwrap()
            .worker
            .add_to_index(ContentId::of(&here), split(&wanted, MIB));
        if is_offered {
            cluster.share(1, "f", &wanted);
        } else {
            cluster.write(1, "f", &wanted);
            cluster.fetch(2, &wanted);
            cluster.run_until_staged(2, &wanted);
            cluster.assert_staged(2, &wanted);
        }
        assert_eq!(cluster.nodes[&2].worker.counts.reused, 40_000, "it was misled once");
    }
}

#[test]
fn a_source_that_changes_its_file_is_replaced() {
    let (mut cluster, data) = (Cluster::new(3), noise(1, 12 * MIB));
    cluster.write(1, "f", &data);
    cluster.write(2, "f", &data);
    cluster.fetch(3, &data);
    cluster.run_until(|cluster| cluster.net().bytes > 2 * MIB);
    cluster.write(1, "f", &noise(2, 11 * MIB));
    cluster.settle();
    cluster.assert_staged(3, &data);
}

#[test]
fn a_file_may_go_or_change_while_its_chunks_are_copied() {
    for is_collected in [true, false] {
        let (mut cluster, data) = (Cluster::new(2), noise(1, 8 * MIB));
        cluster.share(1, "f", &data);
        if is_collected {
            cluster.move_to_history(2, "f");
        }
        cluster.write_and_offer(1, "copy", &data);
        cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.reused > 0);
        cluster.write(2, "f", &noise(2, 6 * MIB));
        let parts = &mut cluster.nodes.get_mut(&2).unwrap().worker.parts;
        parts.history.drop_object(ContentId::of(&data)).unwrap();
        parts.chunks.remove(0);
        cluster.settle();
        cluster.assert_staged(2, &data);
    }
}

#[test]
fn a_transfer_goes_on_after_a_kill_of_either_side() {
    for killed in [1, 2] {
        let (mut cluster, data) = (Cluster::new(2), noise(1, 24 * MIB));
        cluster.write_and_offer(1, "f", &data);
        cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received > 12 << 20);
        cluster.kill(killed);
        cluster.start(killed);
        cluster.net().bytes = 0;
        if killed == 1 {
            cluster.write_and_offer(1, "f", &data);
        }
        cluster.settle();
        cluster.assert_staged(2, &data);
        assert!(cluster.net().bytes < 13 * MIB);
        assert_eq!(cluster.staging_names(2).len(), 1);
    }
}

#[test]
fn a_fetch_goes_on_where_the_offer_of_a_dead_node_stopped() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 24 * MIB));
    cluster.nodes.get_mut(&2).unwrap().worker.parts.rate_limit =
        Box::new(|| NonZeroU64::new(1 << 24));
    cluster.write_and_offer(1, "f", &data);
    cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received > 12 << 20);
    cluster.kill(1);
    cluster.start(3);
    cluster.write(3, "f", &data);
    cluster.fetch(2, &data);
    cluster.run_until(|cluster| {
        cluster.nodes[&2].seen.iter().any(|it| matches!(it, ContentEvent::Fetched(_)))
    });
    cluster.assert_staged(2, &data);
    assert!(cluster.nodes[&3].worker.counts.sent < 13 << 20);
    assert_eq!(cluster.staging_names(2).len(), 1);
}

#[test]
fn a_file_that_grows_on_its_way_keeps_what_has_arrived() {
    let (mut cluster, mut data) = (Cluster::new(2), noise(1, 24 * MIB));
    // The last time, all of it has arrived.
    for arrived in [8, 16, 24] {
        let ticket = cluster.write_and_offer(1, "f", &data);
        cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received >= arrived << 20);
        data.extend(b"a line");
        cluster.write(1, "f", &data);
        cluster.command(1, ContentCommand::End { ticket, after: Index::ZERO });
        cluster.settle();
    }
    cluster.share(1, "f", &data);
    assert!(cluster.nodes[&2].worker.counts.received < 26 << 20);
    cluster.pass(SUCCESSOR_WAIT);
    assert!(cluster.staging_names(2).len() <= 1, "{:?}", cluster.staging_names(2));
}

#[test]
fn a_remnant_waits_for_its_own_content_but_not_long_for_a_deleted_file() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 24 * MIB));
    cluster.write_and_offer(1, "f", &data);
    cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received > 12 << 20);
    cluster.kill(1);
    cluster.start(1);
    cluster.share(1, "of the same size", &noise(2, 24 * MIB));
    assert!(cluster.share(1, "f", &data) < 13 * MIB);

    let before = cluster.nodes[&2].worker.counts.received;
    let ticket = cluster.write_and_offer(1, "g", &noise(3, 24 * MIB));
    cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received > before + (4 << 20));
    cluster.command(1, ContentCommand::End { ticket, after: Index::ZERO });
    cluster.settle();
    assert_eq!(cluster.staging_names(2).len(), 1);
    cluster.pass(SUCCESSOR_WAIT);
    assert!(cluster.staging_names(2).is_empty());
}

/// After a power outage, a partial file may have any bytes.
#[test]
fn a_remnant_is_verified_and_goes_if_nothing_needs_it() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, 8 * MIB));
    cluster.kill(2);
    let staging = cluster.path(2, "staging");
    fs::write(
        staging.join("t.1.1.1"),
        [&noise(2, MIB), &data[MIB..7 * MIB], &vec![0; MIB]].concat(),
    )
    .unwrap();
    fs::write(staging.join("t.1.1.2"), vec![0; 9 * MIB]).unwrap();
    fs::write(staging.join("t.1.1.3"), vec![0; 8 * MIB]).unwrap();
    cluster.start(2);
    assert!(cluster.share(1, "f", &data) < 3 * MIB);
    cluster.pass(SUCCESSOR_WAIT);
    assert_eq!(cluster.staging_names(2).len(), 1);
    cluster.pass(Duration::from_mins(10));
    assert!(cluster.staging_names(2).is_empty());
}

/// The engine takes a content, and a second copy gets its name before the worker hears of that. `fsck` called it an
/// orphan, and it stayed until the next start.
#[test]
fn a_copy_that_is_named_while_the_engine_takes_the_first_does_not_stay() {
    let (mut cluster, data) = (Cluster::new(2), noise(1, MIB));
    let content = ContentId::of(&data);
    cluster.write(1, "f", &data);
    cluster.fetch(2, &data);
    cluster.settle();
    cluster.assert_staged(2, &data);
    cluster.command(2, ContentCommand::Adopted { content, author: super::rig::node(1) });
    cluster.settle();
    assert!(cluster.staging_names(2).is_empty());
}

#[test]
fn a_message_for_the_engine_passes_while_the_engine_takes_no_events() {
    let mut cluster = Cluster::new(2);
    cluster.settle();
    let inbox = cluster.net().inboxes[&node(1)].clone();
    let worker = &mut cluster.nodes.get_mut(&1).unwrap().worker;
    let (to_engine, engine) = crossbeam_channel::unbounded();
    let (full, _not_taken) = crossbeam_channel::bounded(0);
    worker.parts.engine = to_engine;
    worker.parts.events = full;
    (0..EVENTS_WAITING_MAX).for_each(|_| worker.notify(ContentEvent::Changed(Ticket(1))));

    let bytes = vec![ENGINE_TAG, 7];
    inbox.send(BulkEvent::Message { from: node(2), bytes, arrived: clock::now() }).unwrap();
    inbox.send(BulkEvent::Down(node(2))).unwrap();
    worker.turn();
    assert_eq!(engine.try_recv(), Ok((node(2), vec![7])));
    assert!(worker.links.contains_key(&node(2)), "all else waits");

    worker.waiting_events.clear();
    worker.turn();
    assert!(!worker.links.contains_key(&node(2)), "and is not lost");
}
