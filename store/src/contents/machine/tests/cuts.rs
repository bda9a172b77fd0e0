//! Any number of files of a cut stay on a majority until the cut ends.

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::Name;

use super::net::{Dice, Live, Net, SMALL, content, node, path};
use crate::contents::{
    ContentCommand, ContentEvent, CutCopy, OfferRequest, OfferedFile, Quorum, Ticket,
};

fn offer_cut(net: &mut Net, files: u64) {
    for ticket in 0..files {
        let name = format!("copy{ticket}");
        net.node(1).files.insert(path(&name), Live { content: content(ticket), size: SMALL });
        let file = OfferedFile::Cut {
            path: path("app/f"),
            copy: Name::new(&name).ok().map(CutCopy::Staged),
        };
        let request = OfferRequest { file, ..net.offer_request(1, ticket, &name) };
        net.command(1, ContentCommand::Offer(request));
    }
}

fn end_cut(net: &mut Net, files: u64) {
    for ticket in (0..files).map(Ticket) {
        net.command(1, ContentCommand::End { ticket, after: Index::new(1) });
    }
    net.settle();
}

/// Restarts a node whose history has no room for what was in staging.
fn restart_empty(net: &mut Net, id: u64) {
    net.node(id).staging.clear();
    net.crash(node(id));
    net.connect_all();
}

#[test]
fn more_files_than_slots_are_held_without_an_open_file_or_an_own_copy() {
    let mut net = Net::connected(3);
    offer_cut(&mut net, 300);
    net.settle();
    assert!((0..300).all(|ticket| net.held(1, ticket).is_some()));
    assert!(net.node(1).open.is_empty() && net.node(1).staging.is_empty());
    net.run(Duration::from_mins(1));
    net.forget_over(2);
    assert_eq!(net.node(2).staging.len(), 300);
    end_cut(&mut net, 300);
    net.forget_over(2);
    assert!(net.node(2).staging.is_empty());
}

#[test]
fn the_writer_keeps_its_copies_if_the_majority_needs_them() {
    for nodes in 1..=3 {
        let mut net = Net::connected(nodes);
        net.cut(node(1), node(3));
        offer_cut(&mut net, 100);
        net.settle();
        end_cut(&mut net, 100);
        assert_eq!((net.node(1).history.len(), net.node(1).staging.len()), (100, 0));
    }
}

#[test]
fn a_restarted_holder_gets_the_files_again() {
    let mut net = Net::connected(3);
    offer_cut(&mut net, 100);
    net.settle();
    net.node(1).events.clear();
    restart_empty(&mut net, 2);
    net.settle();
    assert!(net.saw(1, &ContentEvent::NoLongerHeld(Ticket(0))));
    assert!((0..100).all(|ticket| net.held(1, ticket).is_some()));
    assert_eq!(net.node(2).staging.len(), 100);
}

#[test]
fn new_members_get_the_files_that_were_held_before() {
    let mut net = Net::connected(3);
    offer_cut(&mut net, 100);
    net.settle();
    net.start(node(4));
    net.connect_all();
    for ticket in (0..100).map(Ticket) {
        let (peers, quorum) = ([2, 3, 4].map(node).to_vec(), Quorum::of(vec![net.ids()]));
        net.command(1, ContentCommand::Regroup { ticket, peers, quorum });
    }
    net.settle();
    assert!((0..100).all(|ticket| net.held(1, ticket).unwrap().1.contains(&node(4))));
}

#[test]
fn a_small_file_outlasts_the_run_of_its_writer_until_the_engine_releases_it() {
    let mut net = Net::connected(3);
    offer_cut(&mut net, 1);
    net.settle();
    let incarnation = net.node(1).machine.incarnation;
    net.command(2, ContentCommand::Close { origin: node(1), incarnation });
    assert!(net.saw(2, &ContentEvent::Fetched(content(0))) && net.node(2).staging.len() == 1);
    net.command(2, ContentCommand::Release(content(0)));
    assert!(net.node(2).staging.is_empty());
}

#[test]
fn a_cut_waits_through_outages_restarts_and_full_disks() {
    for seed in 0..20 {
        let (mut net, mut dice) = (Net::connected(3), Dice::new(seed));
        offer_cut(&mut net, 80);
        for _ in 0..3_000 {
            let peer = 2 + dice.below(2);
            match dice.below(500) {
                0 => net.cut(node(1), node(peer)),
                1 => {
                    net.crash(node(peer));
                    net.connect_all();
                }
                2 => net.node(peer).full ^= true,
                3..10 => net.pass(Duration::from_secs(1)),
                _ => {
                    for (from, to) in [(node(1), node(peer)), (node(peer), node(1))] {
                        net.deliver(from, to, false);
                        net.work(to);
                    }
                }
            }
        }
        (net.node(2).full, net.node(3).full) = (false, false);
        net.connect_all();
        net.run(Duration::from_secs(30));
        let parked = &net.node(1).machine.offers.parked;
        assert_eq!(
            parked.values().filter(|it| it.reported_holders >= 2).count(),
            80,
            "seed {seed}"
        );
    }
}
