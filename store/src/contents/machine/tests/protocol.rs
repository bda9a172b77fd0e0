//! Tests of the protocol's guarantees.

use std::time::Duration;

use pickbox_raft_core::ids::Index;

use super::net::{Dice, Live, Net, SMALL, content, large, node, path};
use crate::contents::machine::{Done, Durability, Input, Transit};
use crate::contents::message::{Message, OfferRefusal};
use crate::contents::{
    ContentCommand, ContentEvent, EndedOffer, FETCHES_MAX, FetchFailure, FetchForm,
    OFFERS_ACTIVE_MAX, PIECE_BYTES_U64, Quorum, Ticket,
};

const SECOND: Duration = Duration::from_secs(1);
/// Seeds of the random test. Thousands were tried when it was written.
const SEEDS: u64 = 12;

fn fetch(n: u64, size: u64) -> ContentCommand {
    ContentCommand::Fetch {
        content: content(n),
        size,
        from: vec![node(1)],
        form: FetchForm::Staged,
    }
}

/// The change of an offer is decided.
fn settled(ticket: u64) -> ContentCommand {
    ContentCommand::End { ticket: Ticket(ticket), after: Index::new(ticket) }
}

#[test]
fn an_offer_is_held_once_a_majority_has_it_synced() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 9));
    net.settle();
    let (what, holders) = net.held(1, 1).unwrap();
    assert_eq!((what, holders), (content(7), vec![node(2), node(3)]));
    assert_eq!(net.piece_bytes, 2 * large(7, 9).size, "nothing is sent twice");
    assert!(!net.node(1).staging.contains_key(&content(7)), "the origin makes no copy");
}

/// A witness stands in for the other server, which fetches the version later. A cluster of one needs no copy.
#[test]
fn a_server_that_goes_on_alone_syncs_the_file_and_keeps_a_copy() {
    for has_witness in [true, false] {
        let mut net = Net::connected(1);
        net.node(1).files.insert(path("f"), large(7, 2));
        let mut request = net.offer_request(1, 1, "f");
        request.quorum.has_witness = has_witness;
        net.command(1, ContentCommand::Offer(request));
        net.settle();
        assert_eq!(net.held(1, 1), Some((content(7), vec![node(1)])));
        assert_eq!(net.node(1).live_syncs, 1);
        assert_eq!(net.node(1).staging.contains_key(&content(7)), has_witness);
    }
}

#[test]
fn an_offer_waits_for_a_majority_and_no_longer() {
    let mut net = Net::connected(5);
    net.node(4).full = true;
    net.node(5).full = true;
    net.offer(1, 1, large(7, 2));
    net.settle();
    let (_, holders) = net.held(1, 1).expect("two peers and the origin's own copy are three");
    assert_eq!(holders, vec![node(1), node(2), node(3)]);
}

/// A full peer is asked again later (fault 21 and the like: it clears by itself).
#[test]
fn what_no_majority_can_hold_does_not_travel() {
    let mut net = Net::connected(4);
    (net.node(3).full, net.node(4).full) = (true, true);
    net.offer(1, 1, large(1, 50));
    net.run(60 * SECOND);
    assert!(net.piece_bytes < 1 << 20, "{}", net.piece_bytes);
    assert_eq!(net.node(2).machine.unanswered_bytes(node(1)), 0, "it holds up no other file");
    net.node(3).full = false;
    net.run(20 * SECOND);
    assert!(net.held(1, 1).is_some());
}

/// Source: a writer with a full disk could not send its last cut, so its service stayed down.
#[test]
fn beside_a_witness_the_other_server_is_enough_only_if_the_own_copy_fails() {
    let both = Some(vec![node(1), node(2)]);
    let cases = [(true, false, both), (true, true, Some(vec![node(2)])), (false, true, None)];
    for (has_witness, is_full, holders) in cases {
        let mut net = Net::connected(2);
        net.node(1).fails_own_copies = is_full;
        net.node(1).files.insert(path("f"), large(7, 2));
        let mut request = net.offer_request(1, 1, "f");
        if has_witness {
            request.quorum.has_witness = true;
            request.quorum.sets_without_own_disk = vec![vec![node(2)]];
        }
        net.command(1, ContentCommand::Offer(request));
        net.run(2 * SECOND);
        assert_eq!(net.held(1, 1).map(|(_, holders)| holders), holders);
    }
}

#[test]
fn a_peer_that_was_full_gets_the_offer_again() {
    let mut net = Net::connected(3);
    net.node(3).full = true;
    net.offer(1, 1, large(7, 2));
    net.run(2 * SECOND);
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1), node(2)]);
    let (ticket, peer, reason) = (Ticket(1), node(3), OfferRefusal::NoSpace);
    assert!(net.saw(1, &ContentEvent::Refused { ticket, peer, reason }));
    assert_eq!(net.node(2).machine.unanswered_bytes(node(1)), 0, "it holds up no other file");
    net.node(3).full = false;
    net.run(20 * SECOND);
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1), node(2), node(3)]);
}

#[test]
fn with_one_peer_the_origin_makes_a_copy_of_its_own() {
    let mut net = Net::connected(2);
    net.offer(1, 1, large(7, 3));
    net.settle();
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1), node(2)]);
    net.command(1, settled(1));
    net.settle();
    assert!(!net.node(1).staging.contains_key(&content(7)), "released with the offer");
    assert!(net.node(2).staging.contains_key(&content(7)), "released by the log only");
}

#[test]
fn a_lone_voter_syncs_its_live_file() {
    let mut net = Net::new(1);
    net.offer(1, 1, large(7, 3));
    net.settle();
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1)]);
}

/// A peer that hangs with its connections open (SIGSTOP) is not waited for.
#[test]
fn a_silent_peer_is_replaced_by_an_own_copy() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 3));
    for _ in 0..20 {
        while net.deliver(node(1), node(2), false) || net.deliver(node(2), node(1), false) {}
        net.work(node(1));
        net.work(node(2));
        net.pass(Duration::from_millis(500));
    }
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1), node(2)]);
}

/// The third node answers, but its link is busy: it neither finishes a pull nor tells how far it is.
#[test]
fn a_slow_peer_holds_up_no_offer() {
    let mut net = Net::connected(3);
    let count = u64::try_from(5 * OFFERS_ACTIVE_MAX).unwrap();
    (1..=count).for_each(|ticket| net.offer(1, ticket, large(ticket, 1)));
    let mut ended = 0;
    for _ in 0..16 {
        while net.deliver(node(1), node(2), false)
            || net.deliver(node(2), node(1), false)
            || net.work(node(1))
            || net.work(node(2))
        {}
        while net.held(1, ended + 1).is_some() {
            ended += 1;
            net.command(1, settled(ended));
        }
        let (message, transit) = (Message::Bad(content(0)), Transit::default());
        net.input(node(1), Input::Message { from: node(3), message, payload_bytes: 0, transit });
        net.pass(Duration::from_millis(500));
    }
    assert_eq!(ended, count);
}

/// The third node takes 24 MiB a second, and is seconds behind the second.
#[test]
fn a_peer_that_is_behind_but_fast_costs_no_own_copy() {
    let mut net = Net::connected(3);
    (1..=48).for_each(|ticket| net.offer(1, ticket, large(ticket, 3)));
    for count in 1..=48 {
        while net.deliver(node(1), node(2), false)
            || net.deliver(node(2), node(1), false)
            || net.work(node(1))
            || net.work(node(2))
        {}
        while net.node(3).staging.len() < count
            && (net.work(node(3))
                || net.deliver(node(3), node(1), false)
                || net.deliver(node(1), node(3), false))
        {}
        net.pass(Duration::from_millis(125));
        assert_eq!(net.node(3).staging.len(), count);
        assert!(net.node(1).staging.is_empty(), "at {count}");
    }
}

#[test]
fn an_offer_is_declined_once_no_file_has_its_content() {
    let mut net = Net::connected(2);
    net.offer(1, 1, large(7, 9));
    while net.work(node(1)) {}
    while net.deliver(node(1), node(2), false) {}
    net.command(2, fetch(7, large(7, 9).size));
    net.command(2, ContentCommand::Release(content(7)));
    net.settle();
    assert_eq!(net.piece_bytes, 0);
    // This one was not committed, so it comes again.
    net.run(10 * SECOND);
    assert!(net.held(1, 1).is_some());
}

#[test]
fn in_a_minority_an_offer_waits_and_goes_on_when_peers_come() {
    let mut net = Net::new(3);
    net.offer(1, 1, large(7, 3));
    net.run(10 * SECOND);
    assert_eq!(net.held(1, 1), None);
    assert!(!net.node(1).staging.contains_key(&content(7)), "a copy would not help");
    net.connect(node(1), node(3));
    net.run(SECOND);
    assert_eq!(net.held(1, 1).unwrap().1, vec![node(1), node(3)]);
}

/// Trap T6: a file that changes while it is copied is not a version.
#[test]
fn a_file_that_changes_on_its_way_is_reported_and_forgotten() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 9));
    for _ in 0..5 {
        net.deliver(node(1), node(2), false);
        net.deliver(node(2), node(1), false);
    }
    net.node(1).files.insert(path("f1"), large(8, 9));
    net.settle();
    assert!(net.saw(1, &ContentEvent::Changed(Ticket(1))));
    assert_eq!(net.held(1, 1), None);
    assert!(net.node(2).staging.is_empty() && net.node(3).staging.is_empty());
}

/// Trap T6, before a majority holds the file: nothing in the log can name it, so all copies are removed at once. A peer
/// that was away when the offer ended removes its copy too.
#[test]
fn an_offer_that_was_never_held_leaves_nothing_behind() {
    let mut net = Net::connected(7);
    (2..=5).for_each(|at| net.cut(node(1), node(at)));
    net.offer(1, 1, large(7, 2));
    net.settle();
    assert_eq!(net.held(1, 1), None);
    net.cut(node(1), node(7));
    net.command(1, settled(1));
    net.settle();
    assert!(!net.node(6).staging.contains_key(&content(7)));
    assert!(net.node(7).staging.contains_key(&content(7)), "it could not hear of it");
    net.connect(node(1), node(7));
    net.settle();
    assert!(!net.node(7).staging.contains_key(&content(7)));
}

#[test]
fn a_copy_that_another_offer_counts_on_survives_the_end_of_one() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.offer(2, 1, large(7, 2));
    net.settle();
    net.command(1, settled(1));
    net.settle();
    net.forget_over(3);
    assert!(net.node(3).staging.contains_key(&content(7)));
    net.command(2, settled(1));
    net.settle();
    net.forget_over(3);
    assert!(!net.node(3).staging.contains_key(&content(7)));
}

/// Two nodes add the same bytes. The first change is placed, which takes the copy away. The second change still has its
/// majority.
#[test]
fn a_copy_renamed_away_is_made_again_for_the_other_offer() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.offer(2, 1, large(7, 2));
    net.settle();
    net.command(3, fetch(7, large(7, 2).size));
    assert!(net.saw(3, &ContentEvent::Fetched(content(7))));
    net.node(3).staging.remove(&content(7));
    net.node(3).files.insert(path("placed"), large(7, 2));
    net.command(3, ContentCommand::Adopted { content: content(7), author: node(2) });
    net.settle();
    let staged = net.node(3).staging.get(&content(7)).copied();
    assert_eq!(staged, Some((large(7, 2).size, Durability::Synced)));
    net.node(3).staging.remove(&content(7));
    net.command(3, ContentCommand::Adopted { content: content(7), author: node(1) });
    net.settle();
    assert!(!net.node(3).staging.contains_key(&content(7)), "each change takes one");
}

#[test]
fn what_a_closed_run_offered_and_never_committed_goes() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.settle();
    let (origin, incarnation) = (node(1), net.node(1).machine.incarnation);
    net.crash(node(1));
    net.connect_all();
    net.settle();
    assert!(net.node(2).staging.contains_key(&content(7)), "only the log decides");
    net.command(2, ContentCommand::Close { origin, incarnation });
    assert!(!net.node(2).staging.contains_key(&content(7)));
}

#[test]
fn an_offer_that_the_peers_dropped_silently_is_repeated() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.settle();
    let (origin, incarnation) = (node(1), net.node(1).machine.incarnation);
    net.offer(1, 2, large(8, 2));
    while net.work(node(1)) {}
    for peer in [2, 3] {
        while net.deliver(node(1), node(peer), false) {}
        net.command(peer, ContentCommand::Close { origin, incarnation });
    }
    net.run(5 * SECOND);
    assert_eq!(net.held(1, 2), None, "both pulls are gone");
    net.run(10 * SECOND);
    assert_eq!(net.held(1, 2).map(|(held, _)| held), Some(content(8)));
}

/// The end of an offer says up to which entry the log may name it. Until that entry is applied here, a committed change
/// may need the bytes, so only the engine may have them removed.
#[test]
fn what_an_offer_brought_goes_when_the_engine_has_seen_its_end() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.settle();
    net.cut(node(1), node(3));
    net.command(1, settled(1));
    net.settle();
    let over = |net: &Net, at: u64| {
        net.nodes[&node(at)].events.iter().find_map(|event| match event {
            ContentEvent::Over(over) => Some(*over),
            _ => None,
        })
    };
    assert_eq!(over(&net, 3), None, "it could not hear of it");
    net.connect(node(1), node(3));
    net.settle();
    for at in [2, 3] {
        let EndedOffer { origin, id, content: what, after } = over(&net, at).unwrap();
        assert_eq!((origin, what, after), (node(1), content(7), Index::new(1)));
        assert!(net.node(at).staging.contains_key(&what), "node {at}");
        net.command(at, ContentCommand::Forget { origin, id });
        assert!(!net.node(at).staging.contains_key(&what), "node {at}");
    }
}

/// Several nodes offer the same contents again and again. Some changes are placed, others fail, and the offers end in
/// any order. While an offer is open, a synced copy exists or is on its way. Once all are over, there is none.
#[test]
fn copies_are_there_as_long_as_an_offer_needs_them_and_no_longer() {
    for seed in 0..200 {
        let mut dice = Dice::new(seed);
        let mut net = Net::connected(3);
        let mut open = Vec::new();
        for ticket in 1..=12 {
            let origin = 1 + dice.below(2);
            let what = dice.below(2);
            net.offer(origin, ticket, large(what, 2));
            net.settle();
            open.push((origin, ticket, what));
            while !open.is_empty() && (dice.below(2) == 0 || ticket == 12) {
                let at = usize::try_from(dice.below(u64::try_from(open.len()).unwrap())).unwrap();
                let (origin, ticket, what) = open.swap_remove(at);
                let what = content(what);
                if dice.below(2) == 0 && net.node(3).staging.remove(&what).is_some() {
                    let placed = Live { content: what, size: large(0, 2).size };
                    net.node(3).files.insert(path(&format!("placed {what}")), placed);
                    net.command(3, ContentCommand::Adopted { content: what, author: node(origin) });
                    net.settle();
                }
                net.command(origin, settled(ticket));
                net.settle();
                net.forget_over(3);
                net.settle();
                for (_, _, needed) in &open {
                    let copy = net.node(3).staging.get(&content(*needed)).map(|copy| copy.1);
                    assert_eq!(copy, Some(Durability::Synced), "seed {seed}: {open:?}");
                }
            }
        }
        assert!(net.node(3).staging.is_empty(), "seed {seed}: {:?}", net.node(3).staging);
    }
}

/// The members change and need a new majority: nodes that have the file do not receive it again.
#[test]
fn an_offer_is_judged_anew_when_the_members_change() {
    let mut net = Net::connected(3);
    let ids = net.ids();
    net.node(1).files.insert(path("f1"), large(7, 2));
    let mut request = net.offer_request(1, 1, "f1");
    request.peers = vec![node(2)];
    request.quorum = Quorum::of(vec![vec![node(1), node(2)]]);
    net.node(1).events.clear();
    net.input(node(1), Input::Command(ContentCommand::Offer(request)));
    let sets = vec![vec![node(1), node(2)], ids];
    let peers = vec![node(2), node(3)];
    let quorum = Quorum::of(sets);
    net.command(1, ContentCommand::Regroup { ticket: Ticket(1), peers, quorum });
    net.settle();
    assert_eq!(net.held(1, 1).unwrap().1.len(), 3);
    assert_eq!(net.piece_bytes, 2 * large(7, 2).size);
}

/// A majority held the file, so a proposal may name it. Then both the members and the file change, and no new majority
/// is possible. The engine hears of that, and the copies stay until it ends the offer.
#[test]
fn what_was_held_once_stays_until_the_engine_ends_it() {
    let mut net = Net::connected(3);
    net.offer(1, 1, large(7, 2));
    net.settle();
    assert!(net.held(1, 1).is_some());
    let sets = vec![net.ids(), vec![node(4)]];
    let (peers, quorum) = (vec![node(2), node(3), node(4)], Quorum::of(sets));
    net.command(1, ContentCommand::Regroup { ticket: Ticket(1), peers, quorum });
    net.node(1).files.insert(path("f1"), large(8, 9));
    net.input(node(1), Input::Done(Done::OfferChanged(Ticket(1))));
    net.settle();
    assert!(net.saw(1, &ContentEvent::Changed(Ticket(1))));
    assert!(net.node(2).staging.contains_key(&content(7)));
    net.command(1, settled(1));
    net.settle();
    net.forget_over(2);
    assert!(!net.node(2).staging.contains_key(&content(7)));
}

#[test]
fn more_offers_than_may_be_open_wait_their_turn() {
    let mut net = Net::connected(3);
    let count = u64::try_from(OFFERS_ACTIVE_MAX).unwrap() + 20;
    for ticket in 1..=count {
        net.offer(1, ticket, large(1000 + ticket, 1));
    }
    net.settle();
    for ticket in 1..=count {
        if net.held(1, ticket).is_some() {
            net.command(1, settled(ticket));
        }
    }
    net.settle();
    assert!((1..=count).all(|ticket| net.held(1, ticket).is_some()));
}

/// More files than the sender offers and the receivers pull at a time, on a link that carries one message a round.
#[test]
fn a_small_offer_passes_a_queue_of_large_ones() {
    let mut net = Net::connected(3);
    (1..=100).for_each(|ticket| net.offer(1, ticket, large(ticket, 50)));
    let rounds = |net: &mut Net, count| {
        for _ in 0..count {
            for peer in [node(2), node(3)] {
                net.deliver(node(1), peer, false);
                while net.deliver(peer, node(1), false) || net.work(peer) || net.work(node(1)) {}
            }
        }
    };
    rounds(&mut net, 1_000);
    net.offer(1, 101, Live { content: content(101), size: 40_000 });
    rounds(&mut net, 500);
    assert!(net.held(1, 101).is_some());
    assert!((1..=100).filter(|ticket| net.held(1, *ticket).is_some()).count() < 10);
}

#[test]
fn no_offer_of_a_large_copy_is_refused() {
    let mut net = Net::new(3);
    (1..=5_000).for_each(|ticket| net.offer(1, ticket, large(ticket, 2)));
    assert_eq!(net.node(1).events, []);
}

#[test]
fn an_offer_advances_only_while_the_nodes_of_its_majority_take_something() {
    let mut net = Net::connected(3);
    net.cut(node(1), node(3));
    net.node(1).files.insert(path("f"), large(2, 2));
    let mut request = net.offer_request(1, 2, "f");
    request.quorum = Quorum::of(vec![vec![node(1), node(3)]]);
    net.command(1, ContentCommand::Offer(request));
    net.offer(1, 1, large(1, 2));
    assert!(!net.node(1).machine.advancing_offers().contains(Ticket(1)));
    net.settle();
    let advancing = net.node(1).machine.advancing_offers();
    assert!(advancing.contains(Ticket(1)) && !advancing.contains(Ticket(2)));
}

#[test]
fn the_report_of_advancing_offers_does_not_grow_with_the_queue() {
    let mut net = Net::connected(3);
    (1..=1_000).for_each(|ticket| net.offer(1, ticket, large(ticket, 1)));
    assert!(!net.node(1).machine.advancing_offers().contains(Ticket(1_000)));
    net.settle();
    let advancing = net.node(1).machine.advancing_offers();
    assert_eq!(advancing.open.len(), OFFERS_ACTIVE_MAX);
    assert!(advancing.contains(Ticket(1_000)) && !advancing.contains(Ticket(1_001)));
}

#[test]
fn a_fetch_asks_until_somebody_has_it() {
    let mut net = Net::connected(3);
    net.node(3).history.insert(content(7), large(7, 9).size);
    net.command(2, fetch(7, large(7, 9).size));
    net.settle();
    assert!(net.saw(2, &ContentEvent::Fetched(content(7))));
    assert_eq!(net.piece_bytes, large(7, 9).size);
}

#[test]
fn a_content_that_nobody_has_is_reported_once_and_asked_for_again() {
    let mut net = Net::connected(3);
    net.command(2, fetch(7, large(7, 9).size));
    net.run(10 * SECOND);
    let reason = FetchFailure::NobodyHasIt;
    let failed = ContentEvent::FetchFailed { content: content(7), reason };
    let told = net.node(2).events.iter().filter(|event| **event == failed).count();
    assert_eq!(told, 1);
    net.node(1).history.insert(content(7), large(7, 9).size);
    net.run(60 * SECOND);
    assert!(net.saw(2, &ContentEvent::Fetched(content(7))));
    assert!(net.nodes[&node(2)].machine.deadline().is_none(), "idle again");
}

/// Source: trap T31: a new node fetches missing contents from any node that has them, one after the other.
#[test]
fn a_fetch_goes_on_at_another_peer_where_the_first_stopped() {
    let mut net = Net::connected(3);
    for id in [1, 3] {
        net.node(id).history.insert(content(7), large(7, 20).size);
    }
    net.command(2, fetch(7, large(7, 20).size));
    for _ in 0..10 {
        net.deliver(node(2), node(1), false);
        net.deliver(node(1), node(2), false);
    }
    net.cut(node(1), node(2));
    net.settle();
    assert!(net.saw(2, &ContentEvent::Fetched(content(7))));
    let wasted = net.piece_bytes - large(7, 20).size;
    assert!(wasted <= 4 * PIECE_BYTES_U64, "at most the window: {wasted}");
}

#[test]
fn a_fetch_rides_on_an_offer_that_brings_the_same() {
    let mut net = Net::connected(2);
    net.offer(1, 1, large(7, 9));
    while net.work(node(1)) {}
    while net.deliver(node(1), node(2), false) {}
    net.command(2, fetch(7, large(7, 9).size));
    net.settle();
    assert!(net.saw(2, &ContentEvent::Fetched(content(7))));
    assert_eq!(net.piece_bytes, large(7, 9).size, "sent once");
}

#[test]
fn small_contents_come_in_batches() {
    let mut net = Net::connected(3);
    for n in 0..1000_u64 {
        let holder = if n.is_multiple_of(10) { 3 } else { 1 };
        net.node(holder).history.insert(content(n), SMALL);
        net.command(2, fetch(n, SMALL));
    }
    let mut asked = 0;
    for _ in 0..200 {
        asked += usize::from(net.deliver(node(2), node(1), false));
        net.deliver(node(1), node(2), false);
        net.deliver(node(2), node(3), false);
        net.deliver(node(3), node(2), false);
    }
    assert!((0..1000).all(|n| net.saw(2, &ContentEvent::Fetched(content(n)))));
    assert!(asked < 30, "{asked} messages for 1000 contents");
}

#[test]
fn wants_are_bounded() {
    let mut net = Net::new(1);
    for n in 0..u64::try_from(FETCHES_MAX).unwrap() {
        net.nodes.get_mut(&node(1)).unwrap().machine.step(net.now, Input::Command(fetch(n, 1)));
    }
    net.command(1, fetch(u64::MAX - 1, 1));
    let reason = FetchFailure::Busy;
    assert!(net.saw(1, &ContentEvent::FetchFailed { content: content(u64::MAX - 1), reason }));
}

#[test]
fn what_is_released_is_neither_kept_nor_fetched() {
    let mut net = Net::connected(2);
    net.node(1).history.insert(content(7), large(7, 9).size);
    net.command(2, fetch(7, large(7, 9).size));
    net.deliver(node(2), node(1), false);
    net.command(2, ContentCommand::Release(content(7)));
    net.settle();
    assert!(!net.node(2).staging.contains_key(&content(7)));
    net.command(2, fetch(7, large(7, 9).size));
    net.settle();
    assert!(net.node(2).staging.contains_key(&content(7)));
    net.command(2, ContentCommand::Release(content(7)));
    assert!(!net.node(2).staging.contains_key(&content(7)));
}

#[test]
fn what_a_start_finds_counts_after_a_sync() {
    let mut net = Net::connected(3);
    net.node(2).staging.insert(content(7), (large(7, 9).size, Durability::Cached));
    net.crash(node(2));
    net.offer(1, 1, large(7, 9));
    while net.work(node(1)) {}
    net.connect_all();
    net.settle();
    assert_eq!(net.held(1, 1).unwrap().1, net.ids());
    assert_eq!(net.piece_bytes, large(7, 9).size, "sent to the other only");
}

/// Cuts, crashes, duplicates, delays (faults 24 and the like): `Held` is always true (checked when it is sent), and
/// once the faults end, everything is held and fetched.
#[test]
fn through_random_faults_every_held_is_true_and_everything_arrives() {
    for seed in 1..=SEEDS {
        let mut dice = Dice::new(seed);
        let mut net = Net::connected(3 + dice.below(2) * 2);
        let nodes = u64::try_from(net.nodes.len()).unwrap();
        for n in 0..20_u64 {
            let holder = 1 + dice.below(nodes);
            let size = if n.is_multiple_of(2) { SMALL } else { large(n, n).size };
            net.node(holder).history.insert(content(n), size);
        }
        let mut ticket = 0;
        for _ in 0..1500 {
            random_step(&mut net, &mut dice, &mut ticket);
            net.check_bounds();
        }
        net.connect_all();
        for n in 0..20_u64 {
            let size = if n.is_multiple_of(2) { SMALL } else { large(n, n).size };
            net.command(
                1,
                ContentCommand::Fetch {
                    content: content(n),
                    size,
                    from: vec![],
                    form: FetchForm::Staged,
                },
            );
        }
        net.offer(1, 10_000, large(10_000, 3));
        net.run(120 * SECOND);
        assert!(net.held(1, 10_000).is_some(), "seed {seed}");
        for n in 0..20_u64 {
            let machine = &net.nodes[&node(1)].machine;
            assert!(
                net.saw(1, &ContentEvent::Fetched(content(n))),
                "seed {seed}, content {n}: {:?} {:?}",
                machine.fetches,
                machine.staged
            );
        }
    }
}

fn random_step(net: &mut Net, dice: &mut Dice, ticket: &mut u64) {
    let nodes = u64::try_from(net.nodes.len()).unwrap();
    let a = node(1 + dice.below(nodes));
    let b = node(1 + dice.below(nodes));
    match dice.below(100) {
        0 => net.cut(a, b),
        1 if dice.below(4) == 0 => net.crash(a),
        2..5 => net.connect(a, b),
        5 => net.pass(Duration::from_millis(100 * dice.below(60))),
        6..8 => {
            *ticket += 1;
            let live =
                Live { content: content(100 + dice.below(5)), ..large(0, 1 + dice.below(9)) };
            net.offer(a.get(), *ticket, Live { size: live.size, content: sized(live) });
        }
        8 => {
            let n = dice.below(20);
            let size = if n.is_multiple_of(2) { SMALL } else { large(n, n).size };
            net.command(
                a.get(),
                ContentCommand::Fetch {
                    content: content(n),
                    size,
                    from: vec![b],
                    form: FetchForm::Staged,
                },
            );
        }
        9 | 10 => net.command(a.get(), settled(dice.below(*ticket + 1))),
        11..14 => {
            net.deliver(a, b, true);
        }
        14..40 => {
            net.work(a);
        }
        _ => {
            net.deliver(a, b, false);
        }
    }
}

/// The hash depends on the size too, since one content has one size.
fn sized(live: Live) -> pickbox_types::content_id::ContentId {
    pickbox_types::content_id::ContentId::of(format!("{} {}", live.content, live.size).as_bytes())
}
