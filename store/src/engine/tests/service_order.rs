//! The changes of a service wait for nothing outside its directory.

use std::fs;

use pickbox_types::breaker::HoldRule;
use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, rel, share};
use super::needed_files::{begin_copy, pass_moment, report};
use super::reused_names::service;
use super::writers::app;
use crate::contents::{ContentCommand, ContentEvent};
use crate::engine::Event;
use crate::engine::ports::WatchRequest;

fn flush(path: &str) -> Query {
    Query::Flush { below: rel(path), timeout_ms: 600_000 }
}

/// Lets the writer's changes reach the other host, while no time passes.
fn exchange(fleet: &mut Fleet) {
    fleet.commit(0);
    for at in [0, 1] {
        while fleet.deliver(at) {}
    }
}

/// Once on the way to the log, and once on the way into the other disk. A plain writer waits for any file.
#[test]
fn a_change_waits_only_for_large_files_of_its_service() {
    for (is_service, large, waits) in
        [(true, "big", false), (true, "app/big", true), (false, "big", true)]
    {
        for is_slow_out in [true, false] {
            let mut fleet = if is_service { service() } else { app("first") };
            (fleet.has_slow_offers, fleet.loses_contents) = (is_slow_out, !is_slow_out);
            for (path, size) in [(large, 40_000), ("app/later", 1)] {
                fleet.hosts[0].write(path, &"x".repeat(size));
                report(&mut fleet, path);
                fleet.pass(0, 1);
                exchange(&mut fleet);
            }
            if waits {
                fleet.settle();
            }
            assert_eq!(fleet.hosts[1].path("app/later").exists(), !waits, "{large} {is_slow_out}");
            fleet.loses_contents = false;
            fleet.finish_offers(0);
            fleet.converge();
        }
    }
}

#[test]
fn a_large_file_that_comes_in_with_its_directory_is_waited_for() {
    let mut fleet = service();
    fleet.has_slow_offers = true;
    fs::create_dir(fleet.hosts[0].path("made")).unwrap();
    share(&mut fleet, 0, "made/big", &"x".repeat(40_000));
    fs::rename(fleet.hosts[0].path("made"), fleet.hosts[0].path("app/made")).unwrap();
    fleet.hosts[0].write("app/later", "x");
    for path in ["app/made", "app/later"] {
        report(&mut fleet, path);
    }
    fleet.settle();
    assert!(!fleet.hosts[1].path("app/later").exists());
}

#[test]
fn a_change_is_in_the_next_proposal_however_many_others_wait() {
    let mut fleet = service();
    for path in (0..60).map(|number| number.to_string()).chain(["app/later".to_owned()]) {
        fleet.hosts[0].write(&path, &format!("{path:32000}"));
        report(&mut fleet, &path);
        fleet.pass(0, 0);
    }
    exchange(&mut fleet);
    exchange(&mut fleet);
    let has = ["app/later", "1", "59"].map(|path| fleet.hosts[1].path(path).exists());
    assert_eq!(has, [true, true, false]);
    fleet.converge();
}

#[test]
fn a_flush_does_not_wait_for_that_of_the_folder_unless_a_link_leads_out() {
    let mut fleet = service();
    std::os::unix::fs::symlink("..", fleet.hosts[0].path("app/link")).unwrap();
    fleet.converge();
    let answers = ["", "app", "app/link"].map(|path| fleet.ask_only(0, flush(path)));
    let of_folder = fleet.asked(0).iter().find(|it| matches!(it, WatchRequest::Flush(_)));
    fleet.forget_ask(0, &of_folder.cloned().unwrap());
    fleet.settle();
    let are_flushed = answers.each_ref().map(|it| matches!(it.try_recv(), Ok(Answer::Flushed(_))));
    assert_eq!(are_flushed, [false, true, false]);
}

#[test]
fn a_flush_copies_a_database_at_once_that_was_just_sent() {
    let offers = |fleet: &Fleet| -> Vec<_> {
        let offer = |(_, told): &(usize, ContentCommand)| match told {
            ContentCommand::Offer(it) => Some((it.ticket, it.expect)),
            _ => None,
        };
        fleet.told.iter().filter_map(offer).collect()
    };
    let mut fleet = begin_copy(service());
    pass_moment(&mut fleet);
    let [(ticket, stat)] = offers(&fleet)[..] else { panic!("not one copy") };
    let bytes = fs::read(fleet.hosts[0].path("app/db")).unwrap();
    fleet.give(0, Event::Content(ContentEvent::SmallSnapshot { ticket, stat, bytes }));
    while fleet.answer_asks(0) {}
    while fleet.hosts[0].proposed.is_some() {
        exchange(&mut fleet);
    }
    fleet.hosts[0].write("app/db-wal", "a longer log");
    report(&mut fleet, "app/db-wal");
    while fleet.answer_asks(0) {}
    assert_eq!(offers(&fleet).len(), 1, "it rests");
    let _answer = fleet.ask_only(0, flush("app"));
    while fleet.answer_asks(0) {}
    assert_eq!(offers(&fleet).len(), 2);
}

#[test]
fn a_mass_deletion_takes_a_service_into_its_hold_only_if_that_is_emptied_too() {
    for is_emptied in [false, true] {
        let mut fleet = service();
        fleet.hosts[0].engine().deletions.held.rule = HoldRule::Above { files: 4, percent: 25 };
        for (directory, count) in [("other", 9), ("app/old", 3), ("app/kept", 3)] {
            fs::create_dir(fleet.hosts[0].path(directory)).unwrap();
            for path in (0..count).map(|number| format!("{directory}/{number}")) {
                fleet.hosts[0].write(&path, &path);
            }
        }
        fleet.converge();
        for directory in ["other", "app/old"] {
            fs::remove_dir_all(fleet.hosts[0].path(directory)).unwrap();
        }
        if is_emptied {
            fs::remove_file(fleet.hosts[0].path("app/f")).unwrap();
        }
        let answer = fleet.ask(0, flush("app"));
        assert_eq!(matches!(answer, Answer::Partial(_)), is_emptied, "{answer:?}");
        let stay = ["other/0", "app/old/0"].map(|path| fleet.hosts[1].path(path).exists());
        assert_eq!(stay, [true, is_emptied]);
    }
}
