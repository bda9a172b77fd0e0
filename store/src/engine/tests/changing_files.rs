//! Large files that change faster than they travel.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use pickbox_types::content_id::ContentId;
use pickbox_types::observation::{Flushed, Hint, Sighting};
use pickbox_types::requests::{Answer, Query};
use pickbox_types::transfers::TransferCounts;

use super::fleet::{Fleet, rel, share};
use crate::contents::{AdvancingOffers, ContentCommand, ContentEvent, OfferRequest, Reading};
use crate::engine::Event;
use crate::engine::outbound::snapshot_offers::Sending;
use crate::engine::ports::WatchRequest;

/// An offer of the first host, with the answer that its worker will give.
struct Taken {
    held: ContentEvent,
    text: String,
}

/// The watcher of the first host reports the log.
fn report(fleet: &mut Fleet, hint: Hint) {
    let Some(Sighting::Saw(mut look)) = fleet.see(0, &rel("log")) else { panic!("a look") };
    look.hint = hint;
    fleet.tell(0, Sighting::Saw(look));
}

fn write_line(fleet: &Fleet) {
    let mut file = fs::OpenOptions::new().append(true).open(fleet.hosts[0].path("log")).unwrap();
    file.write_all(b"line\n").unwrap();
}

fn append(fleet: &mut Fleet) {
    write_line(fleet);
    report(fleet, Hint::WROTE);
}

fn offers(fleet: &Fleet) -> Vec<OfferRequest> {
    let offer = |(at, command): &(usize, ContentCommand)| match command {
        ContentCommand::Offer(offer) if *at == 0 => Some(offer.clone()),
        _ => None,
    };
    fleet.told.iter().filter_map(offer).collect()
}

/// The worker copies the log for the newest offer.
fn take(fleet: &mut Fleet) -> Taken {
    let OfferRequest { ticket, expect: stat, reading, .. } = offers(fleet).pop().unwrap();
    assert_ne!(reading, Reading::InPlace);
    let text = fleet.hosts[0].read("log");
    let content = ContentId::of(text.as_bytes());
    fs::write(fleet.hosts[0].state().with_file_name(content.to_string()), &text).unwrap();
    let holders = fleet.hosts.iter().map(|host| host.id).collect();
    Taken { held: ContentEvent::Held { ticket, content, size: stat.size, stat, holders }, text }
}

/// The proposal of the first host reaches all folders. No watcher is asked.
fn land(fleet: &mut Fleet) {
    fleet.commit(0);
    while fleet.deliver(0) | fleet.deliver(1) {}
}

fn slow_fleet() -> Fleet {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "log", &"start\n".repeat(10_000));
    fleet.has_slow_offers = true;
    fleet
}

/// A log whose offers were interrupted so often that a snapshot of it is on offer.
fn changing() -> (Fleet, Taken) {
    let mut fleet = slow_fleet();
    (0..4).for_each(|_| append(&mut fleet));
    let taken = take(&mut fleet);
    (fleet, taken)
}

/// The writer stops, and no event is left to come.
fn assert_last_version_arrives(mut fleet: Fleet) {
    fleet.finish_offers(0);
    fleet.settle();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("log"), fleet.hosts[0].read("log"));
}

#[test]
fn a_growing_file_arrives_again_and_again() {
    let (mut fleet, mut taken) = changing();
    for round in 0..3 {
        let offered = offers(&fleet).len();
        append(&mut fleet);
        // The log changes again while it waits for another proposal, and while its own is under way.
        fleet.hosts[0].write("other", &round.to_string());
        let other = fleet.see(0, &rel("other")).unwrap();
        fleet.tell(0, other);
        fleet.pass(0, 1_000);
        fleet.give(0, Event::Content(taken.held));
        for _ in 0..2 {
            append(&mut fleet);
            assert_eq!(offers(&fleet).len(), offered, "a change ends no snapshot");
            land(&mut fleet);
        }
        assert_eq!(fleet.hosts[1].read("log"), taken.text);
        fleet.pass(0, 2_000);
        append(&mut fleet);
        taken = take(&mut fleet);
    }
    assert_last_version_arrives(fleet);
}

#[test]
fn the_last_write_arrives_although_it_was_reported_before_the_snapshot_landed() {
    let (mut fleet, taken) = changing();
    append(&mut fleet);
    fleet.give(0, Event::Content(taken.held));
    land(&mut fleet);
    assert_eq!(fleet.hosts[1].read("log"), taken.text);
    assert_last_version_arrives(fleet);
}

#[test]
fn a_file_that_is_replaced_all_the_time_arrives() {
    let (mut fleet, taken) = changing();
    for round in 0..3 {
        fleet.hosts[0].write("new", &format!("{round}").repeat(50_000));
        fs::rename(fleet.hosts[0].path("new"), fleet.hosts[0].path("log")).unwrap();
        report(&mut fleet, Hint::WROTE.with(Hint::MOVED_HERE));
    }
    fleet.give(0, Event::Content(taken.held));
    land(&mut fleet);
    assert_eq!(fleet.hosts[1].read("log"), taken.text);
    assert_last_version_arrives(fleet);
}

#[test]
fn a_file_that_stays_open_arrives_from_a_snapshot() {
    let mut fleet = slow_fleet();
    for _ in 0..2 {
        write_line(&fleet);
        report(&mut fleet, Hint::WROTE.with(Hint::HOT));
        let taken = take(&mut fleet);
        write_line(&fleet);
        fleet.give(0, Event::Content(taken.held));
        land(&mut fleet);
        assert_eq!(fleet.hosts[1].read("log"), taken.text);
    }
    report(&mut fleet, Hint::WROTE);
    assert_last_version_arrives(fleet);
}

#[test]
fn a_finished_download_does_not_wait_for_its_snapshot() {
    let mut fleet = slow_fleet();
    write_line(&fleet);
    report(&mut fleet, Hint::WROTE.with(Hint::HOT));
    append(&mut fleet);
    let readings: Vec<_> = offers(&fleet).iter().skip(1).map(|offer| offer.reading).collect();
    assert_eq!(readings, [Reading::SnapshotAsItIs, Reading::InPlace]);
    assert_last_version_arrives(fleet);
}

/// P11: the old bytes may be a secret that was removed before the file was made readable or published.
#[test]
fn a_snapshot_gets_no_later_mode_or_name() {
    for is_renamed in [false, true] {
        let (mut fleet, taken) = changing();
        let log = fleet.hosts[0].path("log");
        fleet.hosts[0].write("log", &"public".repeat(10_000));
        if is_renamed {
            fs::rename(log, fleet.hosts[0].path("published")).unwrap();
        } else {
            fs::set_permissions(log, fs::Permissions::from_mode(0o666)).unwrap();
        }
        fleet.look(0);
        fleet.give(0, Event::Content(taken.held));
        assert!(fleet.hosts[0].proposed.is_none());
        fleet.finish_offers(0);
        fleet.settle();
        fleet.assert_same();
    }
}

/// P4: the snapshot on its way lacks a line that was written before the flush.
#[test]
fn a_flush_waits_for_a_snapshot_that_began_after_it() {
    let (mut fleet, older) = changing();
    append(&mut fleet);
    let answers = fleet.ask_only(0, Query::Flush { below: rel(""), timeout_ms: 60_000 });
    let Some(&WatchRequest::Flush(id)) = fleet.asked(0).last() else { panic!("a question") };
    fleet.sight(0, Sighting::Flushed(Flushed { id, open_count: 0, open: Vec::new() }));
    fleet.give(0, Event::Content(older.held));
    land(&mut fleet);
    assert!(answers.try_recv().is_err());
    fleet.pass(0, 1_000);
    append(&mut fleet);
    let newer = take(&mut fleet);
    append(&mut fleet);
    fleet.give(0, Event::Content(newer.held));
    land(&mut fleet);
    assert!(matches!(answers.try_recv(), Ok(Answer::Flushed(_))));
}

/// The clock stands still throughout.
#[test]
fn a_flush_ends_the_rest_after_a_snapshot() {
    let (mut fleet, older) = changing();
    let offered = offers(&fleet).len();
    append(&mut fleet);
    fleet.give(0, Event::Content(older.held));
    land(&mut fleet);
    while fleet.answer_asks(0) {}
    assert_eq!(offers(&fleet).len(), offered, "it rests");
    let answers = fleet.ask_only(0, Query::Flush { below: rel(""), timeout_ms: 60_000 });
    while fleet.answer_asks(0) {}
    assert_eq!(offers(&fleet).len(), offered + 1);
    let newer = take(&mut fleet);
    fleet.give(0, Event::Content(newer.held));
    land(&mut fleet);
    assert!(matches!(answers.try_recv(), Ok(Answer::Flushed(_))));
}

#[test]
fn a_growing_file_that_loses_a_conflict_gives_up_its_name() {
    let (mut fleet, taken) = changing();
    fleet.hosts[1].write("log", "theirs");
    fleet.look(1);
    fleet.commit(1);
    fleet.give(0, Event::Content(taken.held));
    append(&mut fleet);
    land(&mut fleet);
    fleet.pass(0, 1_000);
    assert_eq!(fleet.hosts[0].read("log"), "theirs");
    fleet.finish_offers(0);
    fleet.settle();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].tree().len(), 2);
}

#[test]
fn the_progress_of_one_file_does_not_hide_that_another_is_stalled() {
    let (mut fleet, _) = changing();
    fleet.hosts[0].write("video", &"v".repeat(100_000));
    fleet.look(0);
    let advancing = AdvancingOffers::only(offers(&fleet).pop().unwrap().ticket);
    let report = ContentEvent::Transfers(Vec::new(), TransferCounts::default(), advancing);
    fleet.give(0, Event::Content(report));
    let sending = |fleet: &mut Fleet, path| {
        let engine = fleet.hosts[0].engine();
        let id = engine.resolve_local(&rel(path)).unwrap().unwrap();
        engine.sending(id).unwrap()
    };
    assert!(matches!(sending(&mut fleet, "log"), Sending::AwaitsSnapshot { .. }));
    (0..40).for_each(|_| fleet.pass(0, 1_000));
    assert_eq!(sending(&mut fleet, "video"), Sending::Advancing);
    assert_eq!(sending(&mut fleet, "log"), Sending::Stalled);
    let late = fleet.hosts[0].engine().store_status().unwrap().late.unwrap();
    assert!(late.detail.unwrap().starts_with("log"));
}
