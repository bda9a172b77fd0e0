//! Files beside a database that are deleted before they are sent.

use std::fs;

use pickbox_types::moment_scope::MomentScope;
use pickbox_types::observation::{CopyMoment, Hint, Observation, Seen, Sighting};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::sqlite::example_database;

use super::fleet::{Fleet, rel};
use super::writers::app;
use crate::contents::{ContentCommand, ContentEvent, Reading};
use crate::engine::Event;

/// A writer that has begun to copy `app/db`.
fn copying() -> Fleet {
    begin_copy(app(""))
}

pub(super) fn begin_copy(mut fleet: Fleet) -> Fleet {
    fleet.has_slow_offers = true;
    fs::write(fleet.hosts[0].path("app/db"), example_database(&[1, 2])).unwrap();
    // With a log, it is never at rest.
    fleet.hosts[0].write("app/db-wal", "log");
    report(&mut fleet, "app/db");
    fleet
}

pub(super) fn report(fleet: &mut Fleet, path: &str) {
    let look = fleet.see(0, &rel(path)).unwrap();
    fleet.sight(0, look);
}

pub(super) fn pass_moment(fleet: &mut Fleet) {
    fleet.sight(0, Sighting::CopyMoment(CopyMoment::default()));
}

/// Completes the last copy, and returns whether the other host gets it. If not, the next one has begun.
pub(super) fn copy_arrives(fleet: &mut Fleet) -> bool {
    let offer = fleet.told.iter().rev().find_map(|(_, told)| match told {
        ContentCommand::Offer(it) if matches!(it.reading, Reading::Database { .. }) => Some(it),
        _ => None,
    });
    let (ticket, stat) = offer.map(|it| (it.ticket, it.expect)).unwrap();
    let bytes = example_database(&[1, 2]);
    fleet.give(0, Event::Content(ContentEvent::SmallSnapshot { ticket, stat, bytes }));
    for _ in 0..4 {
        fleet.settle();
        fleet.pass(0, 500);
    }
    fleet.hosts[1].path("app/db").exists()
}

/// A file has existed at the moment, and was gone when the watcher came to it.
fn lose_unseen(fleet: &mut Fleet, path: &str) {
    fleet.hosts[0].write(path, "");
    let Some(Sighting::Saw(look)) = fleet.see(0, &rel(path)) else { panic!("no look") };
    fs::remove_file(fleet.hosts[0].path(path)).unwrap();
    pass_moment(fleet);
    let hint = Hint::WENT.with(Hint::PRECEDES_COPY);
    fleet.sight(0, Sighting::Saw(Observation { seen: Seen::Gone, hint, ..look }));
}

#[test]
fn no_spoiled_copy_is_ever_sent_and_many_are_a_problem_until_the_files_are_ignored() {
    let mut fleet = copying();
    let problem = |fleet: &mut Fleet| {
        let (mut alarms, mut lines) = (Vec::new(), Vec::new());
        fleet.hosts[0].engine().report_databases(&mut alarms, &mut lines).unwrap();
        alarms.iter().any(|it| it.kind == ProblemKind::StaleDatabase).then(|| lines.concat())
    };
    for copies in 0..20 {
        assert!(copies > 2 || problem(&mut fleet).is_none());
        lose_unseen(&mut fleet, "app/job");
        assert!(!copy_arrives(&mut fleet), "{copies}");
    }
    assert!(problem(&mut fleet).unwrap().contains("app/job"));
    fleet.hosts[0].write("app/.pickboxignore", "job\n");
    report(&mut fleet, "app/.pickboxignore");
    fleet.settle();
    lose_unseen(&mut fleet, "app/job");
    assert!(copy_arrives(&mut fleet));
    assert_eq!(problem(&mut fleet), None);
}

#[test]
fn a_look_that_comes_too_late_spoils_the_copy_unless_the_file_went_before_the_moment() {
    for went_before in [false, true] {
        let mut fleet = copying();
        fleet.hosts[0].write("app/job", "");
        let look = fleet.see(0, &rel("app/job")).unwrap();
        fs::remove_file(fleet.hosts[0].path("app/job")).unwrap();
        fleet.sight(0, look);
        let deleted = went_before.then(|| rel("app/job")).into_iter().collect();
        fleet.sight(0, Sighting::CopyMoment(CopyMoment { deleted, ..CopyMoment::default() }));
        assert_eq!(copy_arrives(&mut fleet), went_before);
    }
}

#[test]
fn a_directory_without_a_watch_spoils_only_the_copies_of_its_writer() {
    for (path, arrives) in [("app/new", false), ("elsewhere", true)] {
        let mut fleet = copying();
        let moment = CopyMoment { unwatched: vec![rel(path)], ..CopyMoment::default() };
        fleet.sight(0, Sighting::CopyMoment(moment));
        assert_eq!(copy_arrives(&mut fleet), arrives);
    }
}

#[test]
fn a_deleted_file_lingers_until_a_flush_of_it_or_until_its_time_is_over() {
    for is_flushed in [false, true] {
        let mut fleet = copying();
        let lingers = |fleet: &mut Fleet| {
            fleet.hosts[0].engine().resolve_local(&rel("app/upload")).unwrap().is_some()
        };
        let flush = |path| Query::Flush { below: rel(path), timeout_ms: 1_000 };
        fleet.hosts[0].write("app/upload", &"x".repeat(40_000));
        report(&mut fleet, "app/upload");
        pass_moment(&mut fleet);
        fs::remove_file(fleet.hosts[0].path("app/upload")).unwrap();
        fleet.look(0);
        assert!(matches!(fleet.ask(0, flush("elsewhere")), Answer::Flushed(_)));
        assert!(lingers(&mut fleet));
        if is_flushed {
            assert!(matches!(fleet.ask(0, flush("app/upload")), Answer::Flushed(_)));
        } else {
            fleet.pass(0, 10_000);
        }
        assert!(!lingers(&mut fleet) && !copy_arrives(&mut fleet));
    }
}

#[test]
fn a_file_that_was_sent_under_another_name_is_needed_until_its_rename_is_sent() {
    let mut fleet = copying();
    fs::rename(fleet.hosts[0].path("app/f"), fleet.hosts[0].path("app/upload")).unwrap();
    report(&mut fleet, "app/upload");
    pass_moment(&mut fleet);
    let id = fleet.hosts[0].engine().resolve_local(&rel("app/upload")).unwrap().unwrap();
    assert!(fleet.hosts[0].engine().is_needed(id));
    fleet.settle();
    assert!(!fleet.hosts[0].engine().is_needed(id));
}

#[test]
fn a_start_removes_the_marker_of_an_interrupted_copy() {
    let mut fleet = app("");
    let (before, name) = (fleet.hosts[0].tree(), MomentScope::of(&rel("app")).marker(1));
    let marker = fleet.hosts[0].state().join(format!("quarantine/{name}"));
    fleet.kill(0);
    fs::write(&marker, "\n").unwrap();
    fleet.start(0);
    fleet.converge();
    assert_eq!((marker.exists(), fleet.hosts[0].tree()), (false, before));
}

/// The line `cache/` ignores only a directory, so a file of that name would have been sent.
#[test]
fn a_lost_file_with_the_name_of_an_ignored_directory_spoils_the_copy() {
    for (way, arrives) in [
        ("directory", true),
        ("replaced", true),
        ("deleted", false),
        ("stale", false),
        ("late", false),
    ] {
        let mut fleet = app("");
        super::fleet::share(&mut fleet, 0, "app/.pickboxignore", "cache/\n");
        let mut fleet = begin_copy(fleet);
        fleet.hosts[0].write("app/cache", "upload");
        let Some(Sighting::Saw(look)) = fleet.see(0, &rel("app/cache")) else { panic!("no look") };
        fs::remove_file(fleet.hosts[0].path("app/cache")).unwrap();
        if matches!(way, "stale" | "replaced") {
            fleet.sight(0, Sighting::Saw(look.clone()));
        }
        if way == "replaced" {
            fs::create_dir(fleet.hosts[0].path("app/cache")).unwrap();
        }
        pass_moment(&mut fleet);
        let hint = Hint::PRECEDES_COPY;
        match way {
            "directory" => {
                fleet.sight(0, Sighting::Saw(Observation { seen: Seen::Gone, hint, ..look }));
            }
            "deleted" => fleet.sight(0, Sighting::DeletedUnseen(look.path)),
            "late" => fleet.sight(0, Sighting::Saw(Observation { hint, ..look })),
            _ => {}
        }
        assert_eq!(copy_arrives(&mut fleet), arrives, "{way}");
    }
}
