//! A file beside a database is deleted, and a new one gets its name.

use std::fs;

use pickbox_types::observation::{CopyMoment, Hint, Observation, Sighting};
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;

use super::fleet::{Fleet, rel};
use super::needed_files::{begin_copy, copy_arrives, pass_moment, report};
use super::writers::app;

/// The host of a service that has sent `app/f`.
pub(super) fn service() -> Fleet {
    let mut fleet = app("first");
    let claim = RuleChange::Claim(Pattern::parse("/app").unwrap(), fleet.locked(0, "app"));
    assert!(matches!(fleet.ask(0, Query::ChangeRules(claim)), Answer::Committed(_)));
    fleet
}

/// Deletes `app/f` and makes it anew. Returns the watcher's report.
fn recreate(fleet: &mut Fleet, text: &str) -> Sighting {
    fs::remove_file(fleet.hosts[0].path("app/f")).unwrap();
    fleet.hosts[0].write("app/f", text);
    let Some(Sighting::Saw(look)) = fleet.see(0, &rel("app/f")) else { panic!("no look") };
    Sighting::Saw(Observation { hint: Hint::WENT.with(Hint::CREATED).with(Hint::WROTE), ..look })
}

fn reuse(fleet: &mut Fleet, text: &str) {
    let look = recreate(fleet, text);
    fleet.sight(0, look);
}

/// A commit that the running copy lacks, so that the database is copied again.
fn commit(fleet: &mut Fleet) {
    fleet.hosts[0].write("app/db-wal", "a longer log");
    report(fleet, "app/db-wal");
}

#[test]
fn a_successor_waits_only_for_the_changed_database_of_a_service() {
    for (mut fleet, sent) in [
        (begin_copy(service()), "first"),
        (service(), "second"),
        (begin_copy(app("first")), "second"),
    ] {
        reuse(&mut fleet, "second");
        fleet.settle();
        assert_eq!(fleet.hosts[1].read("app/f"), sent);
    }
}

#[test]
fn a_copy_arrives_with_the_file_of_its_moment_and_no_later_one() {
    let mut fleet = begin_copy(service());
    reuse(&mut fleet, "second");
    pass_moment(&mut fleet);
    commit(&mut fleet);
    reuse(&mut fleet, "the third");
    assert!(copy_arrives(&mut fleet));
    assert_eq!(fleet.hosts[1].read("app/f"), "second");
    pass_moment(&mut fleet);
    assert!(copy_arrives(&mut fleet));
    assert_eq!(fleet.hosts[1].read("app/f"), "the third");
}

#[test]
fn the_moment_of_another_service_does_not_count() {
    let mut fleet = begin_copy(service());
    pass_moment(&mut fleet);
    commit(&mut fleet);
    reuse(&mut fleet, "second");
    fleet.sight(
        0,
        Sighting::CopyMoment(CopyMoment { directory: rel("other"), ..CopyMoment::default() }),
    );
    assert!(copy_arrives(&mut fleet));
    assert_eq!(fleet.hosts[1].read("app/f"), "first");
}

#[test]
fn the_former_file_does_not_pass_for_a_successor_that_went_too_soon() {
    let mut fleet = begin_copy(app("first"));
    // With a second name, its inode is not used again.
    fs::hard_link(fleet.hosts[0].path("app/f"), fleet.hosts[0].path("../first")).unwrap();
    let look = recreate(&mut fleet, "second");
    fs::remove_file(fleet.hosts[0].path("app/f")).unwrap();
    fleet.sight(0, look);
    pass_moment(&mut fleet);
    assert!(!copy_arrives(&mut fleet));
}
