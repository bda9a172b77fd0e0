//! Large files on their way to the others: an offer ends with its reason, and is made again while
//! there is one.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use pickbox_raft::api::{Delivery, ProposalError};
use pickbox_raft_core::ids::{Incarnation, Index, NodeId};
use pickbox_types::content_id::ContentId;

use super::fleet::{Fleet, rel, share};
use crate::contents::message::OfferId;
use crate::contents::{ContentCommand, ContentEvent, EndedOffer, Ticket};
use crate::engine::Event;
use crate::engine::inbound::staged::{staged_file_name, whole_name};
use crate::engine::inbound::wait_reason::WaitReason;
use crate::locate::Catalog;

fn large(word: &str) -> String {
    word.repeat(20_000)
}

/// A large file that a majority holds, and whose change is proposed.
fn proposed() -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "small");
    fleet.hosts[0].write("f", &large("one"));
    fleet.look(0);
    assert!(fleet.hosts[0].proposed.is_some());
    fleet
}

/// Up to where the log may name what the first node had on offer, for each that ended.
fn ends(fleet: &Fleet) -> Vec<Index> {
    let end = |(at, told): &(usize, ContentCommand)| match told {
        ContentCommand::End { after, .. } if *at == 0 => Some(*after),
        _ => None,
    };
    fleet.told.iter().filter_map(end).collect()
}

/// Those who hold a large file for its change may apply that later than its origin: they hear at which entry
/// it came, and drop nothing before.
#[test]
fn an_offer_ends_with_the_entry_that_names_it() {
    let mut fleet = proposed();
    assert_eq!(ends(&fleet), []);
    fleet.commit(0);
    while fleet.deliver(0) {}
    assert_eq!(ends(&fleet), [fleet.hosts[0].engine().index.position().index]);
    fleet.converge();
    fleet.assert_same();
}

/// The log refuses the proposal of a large file (those who hold it are no majority any more): the file
/// is brought to the others anew, and proposed again.
#[test]
fn a_large_file_whose_proposal_is_refused_is_offered_again() {
    let mut fleet = proposed();
    let serial = fleet.hosts[0].proposed.take().unwrap().serial;
    let refused = Delivery::Refused { serial, reason: ProposalError::NeedHolders };
    fleet.give(0, Event::Log(refused));
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("f"), large("one"));
    assert!(!fleet.hosts[0].engine().offers_anything());
}

/// The state that is taken over has the change: its offer is over, and what the others hold of it is
/// not taken back.
#[test]
fn the_offer_of_what_a_state_brought_is_settled() {
    let mut fleet = proposed();
    fleet.settle_others(0);
    fleet.need_state(0, 1);
    assert!(!fleet.hosts[0].engine().offers_anything());
    assert_eq!(ends(&fleet), [fleet.hosts[0].engine().index.position().index]);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("f"), large("one"));
}

/// A majority holds a large file, and before it is proposed the file is what the log has again:
/// nothing is on its way any more, and the others may let its bytes go.
#[test]
fn an_offer_that_is_held_ends_when_the_file_is_as_agreed_again() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "small");
    // One proposal at a time.
    fleet.hosts[0].write("g", "another");
    fleet.look(0);
    fleet.hosts[0].write("f", &large("one"));
    fleet.look(0);
    assert!(fleet.hosts[0].engine().offers_anything());
    fleet.hosts[0].write("f", "small");
    fleet.look(0);
    assert!(!fleet.hosts[0].engine().offers_anything());
    assert_eq!(ends(&fleet).len(), 1);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("f"), "small");
}

/// Trap T18. A large file is found by the first walk, and a majority holds it, before the walk meets
/// it again and has doubts about it: it is not waited for for ever.
#[test]
fn a_large_file_that_the_first_walk_doubts_is_offered_again() {
    for doubts in [false, true] {
        let mut fleet = Fleet::new(3);
        share(&mut fleet, 0, "f", "small");
        share(&mut fleet, 0, "g", "small");
        fleet.stop(0);
        fleet.hosts[0].write("f", &large("one"));
        fleet.hosts[0].write("g", "another");
        fleet.start(0);
        while fleet.deliver(0) {}
        for path in ["g", "f"] {
            let look = fleet.see(0, &rel(path)).unwrap();
            fleet.tell(0, look);
        }
        assert!(fleet.hosts[0].proposed.is_some(), "one proposal at a time");
        assert!(fleet.hosts[0].engine().offers_anything());
        if doubts {
            let engine = fleet.hosts[0].engine();
            let id = engine.resolve_local(&rel("f")).unwrap().unwrap();
            let row = engine.row(id).unwrap().unwrap();
            engine.read_racy(id, row).unwrap();
        } else {
            fleet.walk(0);
            let offers =
                |told: &&(usize, ContentCommand)| matches!(told.1, ContentCommand::Offer(_));
            assert_eq!(
                fleet.told.iter().filter(offers).count(),
                1,
                "nothing is in doubt that was read"
            );
        }
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[2].read("f"), large("one"));
        assert!(!fleet.hosts[0].engine().offers_anything());
    }
}

/// A row waits for its content, and is not in the way of the others meanwhile: nobody asks for it time
/// and again.
#[test]
fn what_is_on_its_way_is_not_looked_at_all_the_time() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "small");
    fleet.hosts[0].write("g", "another");
    fleet.look(0);
    fleet.hosts[0].write("f", "a change that waits");
    fleet.look(0);
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("f", &large("one"));
    let look = fleet.see(0, &rel("f")).unwrap();
    fleet.tell(0, look);
    fleet.commit(0);
    for _ in 0..3 {
        while fleet.deliver(0) {}
        fleet.pass(0, 1);
        assert_eq!(fleet.asked(0), []);
    }
    fleet.finish_offers(0);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("f"), large("one"));
}

/// The content worker lets go of a content while it is being placed: that is waited for, as if it had
/// never been there, and is no reason to call the file blocked.
#[test]
fn a_content_that_goes_while_it_is_placed_blocks_nothing() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[0].write("f", &large("one"));
    fleet.look(0);
    fleet.commit(0);
    fleet.loses_contents = true;
    while fleet.deliver(1) {}
    let staged = fleet.hosts[1]
        .state()
        .join(format!("staging/c.{}", ContentId::of(large("one").as_bytes())));
    let engine = fleet.hosts[1].engine();
    let id = engine.index.resolve(&rel("f")).unwrap().unwrap();
    let record = engine.index.record(id).unwrap().unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let beside = staged.with_file_name("beside");
            while !is_over.load(Ordering::Relaxed) {
                fs::write(&beside, large("one")).unwrap();
                let _ = fs::rename(&beside, &staged);
                let _ = fs::remove_file(&staged);
            }
        });
        let mut met = 0;
        for _ in 0..20_000 {
            match engine.stage(id, &record) {
                Ok(made) => {
                    engine.unstage(&made);
                    met += 1;
                }
                Err(WaitReason::Content(_)) => {}
                Err(why) => {
                    is_over.store(true, Ordering::Relaxed);
                    panic!("{why:?}");
                }
            }
            if met > 200 {
                break;
            }
        }
        is_over.store(true, Ordering::Relaxed);
    });
}

/// The daemon is killed while a large change was seen and not read yet: the next run, to which the file
/// looks as it did to the last one, reads it.
#[test]
fn a_large_change_that_was_not_read_before_a_kill_is_read_after_it() {
    for walks in [false, true] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "f", &large("one"));
        fleet.has_slow_offers = true;
        fleet.hosts[0].write("f", &large("two"));
        fleet.look(0);
        fleet.checkpoint(0);
        fleet.kill(0);
        fleet.has_slow_offers = false;
        fleet.start(0);
        while fleet.deliver(0) {}
        if walks {
            fleet.walk(0);
        }
        fleet.settle();
        fleet.assert_same();
        assert_eq!(fleet.hosts[1].read("f"), large("two"));
    }
}

/// A large file cannot be put at its name at first, since a program was there before; then it is. After
/// a kill that first attempt counts for nothing, though the inode is the one that was meant.
#[test]
fn an_attempt_to_place_that_failed_is_not_taken_for_the_later_one() {
    let mut fleet = Fleet::new(3);
    fleet.hosts[1].write("f", "before");
    share(&mut fleet, 0, "f", &large("one"));
    fleet.converge();
    fleet.assert_same();
    let rows = fleet.hosts[1].tree();
    assert_eq!(rows.len(), 2, "{rows:?}");
    fleet.kill(1);
    fleet.start(1);
    fleet.converge();
    fleet.pass(1, 60_000);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree(), rows);
}

/// A node that lags hears that an offer is over before it has applied the entry that names its bytes:
/// they go from staging once they are not needed there, and not before.
#[test]
fn what_an_offer_brought_stays_until_its_entry_stands_here() {
    let mut fleet = Fleet::new(3);
    let data = large("one");
    let content = ContentId::of(data.as_bytes());
    share(&mut fleet, 0, "f", &data);
    let at = fleet.hosts[0].engine().index.position().index;
    let over = |after| {
        let id = OfferId { incarnation: Incarnation::new(1), ticket: Ticket(1) };
        ContentEvent::Over(EndedOffer { origin: NodeId::new(1), id, content, after })
    };
    let forgets = |fleet: &Fleet| {
        let is_it =
            |told: &&(usize, ContentCommand)| matches!(told, (2, ContentCommand::Forget { .. }));
        fleet.told.iter().filter(is_it).count()
    };
    fleet.give(2, Event::Content(over(at)));
    fleet.converge();
    assert_eq!(forgets(&fleet), 1);
    fleet.give(2, Event::Content(over(at.next())));
    fleet.converge();
    assert_eq!(forgets(&fleet), 1, "that entry may name it again");
    share(&mut fleet, 0, "g", "more");
    fleet.converge();
    assert_eq!(forgets(&fleet), 2);
}

/// A node and the origin of an offer end before that comes to anything: nobody will ever say that it is over.
/// The bytes are history then; those that a file waits for come to their name.
#[test]
fn what_a_start_finds_in_staging_is_placed_or_history() {
    let mut fleet = Fleet::new(2);
    let [idle, needed] = ["idle", "needed"].map(large);
    let staged = |fleet: &mut Fleet, data: &str| {
        let file = whole_name(ContentId::of(data.as_bytes()));
        std::fs::write(fleet.hosts[1].state().join("staging").join(file.to_string()), data)
            .unwrap();
    };
    fleet.kill(1);
    staged(&mut fleet, &idle);
    staged(&mut fleet, &needed);
    share(&mut fleet, 0, "f", &needed);
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    let host = &mut fleet.hosts[1];
    assert_eq!(host.read("f"), needed);
    assert_eq!(std::fs::read_dir(host.state().join("staging")).unwrap().count(), 0);
    assert!(host.engine().disk.history.open_object(ContentId::of(idle.as_bytes())).is_some());
}

/// A node that the log counts on for a large file is killed between taking its copy out of staging and showing
/// it: the copy is still there for the next start, though nobody else has one.
#[test]
fn a_copy_outlives_a_kill_while_it_is_placed() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    let data = large("one");
    share(&mut fleet, 0, "f", &data);
    let engine = fleet.hosts[0].engine();
    let id = engine.index.resolve(&rel("f")).unwrap().unwrap();
    let record = engine.index.record(id).unwrap().unwrap();
    let name = staged_file_name(id, &record, Some(ContentId::of(data.as_bytes())));
    let staging = fleet.hosts[1].state().join("staging");
    std::fs::write(staging.join(name.to_string()), &data).unwrap();
    fleet.loses_contents = true;
    fleet.start(1);
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("f"), data);
}

/// P9: a log of over 32 KiB is written to, moved aside and begun anew: its name is free for the new one at
/// once, though its last line is still on its way to the others.
#[test]
fn a_large_file_gives_up_its_name_before_its_content_is_everywhere() {
    let mut fleet = Fleet::new(3);
    let long = "line".repeat(10_000);
    share(&mut fleet, 0, "log", &long);
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("log", &format!("{long}last"));
    fs::rename(fleet.hosts[0].path("log"), fleet.hosts[0].path("log.1")).unwrap();
    fleet.hosts[0].write("log", "first");
    for path in ["log.1", "log"] {
        let look = fleet.see(0, &rel(path)).unwrap();
        fleet.tell(0, look);
    }
    fleet.settle();
    assert!(fleet.hosts[0].engine().offers_anything(), "it is on its way");
    assert_eq!((fleet.hosts[1].read("log"), fleet.hosts[1].read("log.1")), ("first".into(), long));
    fleet.finish_offers(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    let paths: Vec<_> = fleet.hosts[1].tree().into_keys().collect();
    assert_eq!(paths, ["log", "log.1"]);
    assert!(fleet.hosts[1].read("log.1").ends_with("last"));
}

/// P2: a large file is written to while its former version is being proposed, and just then another node
/// comes back and has that one too: the edit is not forgotten.
#[test]
fn a_late_holder_of_the_former_version_hides_no_edit() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "base");
    fleet.has_slow_offers = true;
    let text = "one".repeat(20_000);
    fleet.hosts[0].write("f", &text);
    let look = fleet.see(0, &rel("f")).unwrap();
    fleet.tell(0, look);
    let offer = fleet.told.iter().rev().find_map(|(at, command)| match command {
        ContentCommand::Offer(offer) if *at == 0 => Some(offer.clone()),
        _ => None,
    });
    let offer = offer.unwrap();
    let held = |holders: u64| {
        let (ticket, stat) = (offer.ticket, offer.expect);
        let (content, size) = (ContentId::of(text.as_bytes()), stat.size);
        let holders = (1..=holders).map(NodeId::new).collect();
        Event::Content(ContentEvent::Held { ticket, content, size, stat, holders })
    };
    fleet.give(0, held(2));
    assert!(fleet.hosts[0].proposed.is_some(), "a majority has it");
    fleet.hosts[0].write("f", &text[1..]);
    let look = fleet.see(0, &rel("f")).unwrap();
    fleet.tell(0, look);
    fleet.give(0, held(3));
    fleet.has_slow_offers = false;
    fleet.settle();
    // Nobody looks again: all that happened was told.
    assert_eq!(fleet.hosts[1].read("f"), text[1..]);
    fleet.assert_same();
}

#[test]
fn a_file_that_is_read_again_after_a_start_is_still_a_source_of_chunks() {
    let (mut fleet, text) = (Fleet::new(2), "large ".repeat(10_000));
    share(&mut fleet, 0, "f", &text);
    fleet.kill(1);
    fleet.has_slow_offers = true;
    fleet.start(1);
    fleet.settle();
    let (catalog, content) =
        (fleet.hosts[1].engine().index.reader(), ContentId::of(text.as_bytes()));
    assert_eq!(catalog.holders(content).unwrap(), []);
    assert_eq!(catalog.unread_holders(content).unwrap().len(), 1);
}
