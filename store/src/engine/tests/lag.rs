//! How far the data of a service is behind.

use pickbox_types::observation::Sighting;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;
use pickbox_types::service_lag::ServiceProgress;

use super::fleet::{Fleet, rel};

/// Two hosts. The first one runs a service in `app`.
fn service() -> Fleet {
    let mut fleet = super::writers::app("first");
    let token = fleet.locked(0, "app");
    let claim = RuleChange::Claim(Pattern::parse("/app").unwrap(), token);
    assert!(matches!(fleet.ask(0, Query::ChangeRules(claim)), Answer::Committed(_)));
    fleet.converge();
    fleet
}

fn edit(fleet: &mut Fleet, path: &str, text: &str) {
    fleet.hosts[0].write(path, text);
    let seen = fleet.see(0, &rel(path)).unwrap();
    fleet.tell(0, seen);
}

fn progress(fleet: &mut Fleet, at: usize) -> ServiceProgress {
    fleet.hosts[at].engine().store_status().unwrap().services.remove(0)
}

/// The lag of the second host in seconds, after some more on the writer's clock alone.
fn lag_after(fleet: &mut Fleet, seconds: u64) -> u64 {
    fleet.pass(0, seconds * 1_000);
    progress(fleet, 1).behind_ms(&progress(fleet, 0)) / 1_000
}

fn commit(fleet: &mut Fleet) {
    fleet.commit(0);
    while fleet.deliver(0) {}
}

#[test]
fn a_change_keeps_its_age_from_the_watcher_to_the_folder_of_the_standby() {
    let mut fleet = service();
    assert_eq!(lag_after(&mut fleet, 100), 0);
    fleet.has_slow_offers = true;
    edit(&mut fleet, "app/f", &"a".repeat(40_000));
    fleet.tell(0, Sighting::Delayed { path: rel("app/f"), by_ms: 30_000 });
    assert_eq!(lag_after(&mut fleet, 20), 50);
    edit(&mut fleet, "app/f", "again");
    assert_eq!(lag_after(&mut fleet, 20), 70);
    assert!(progress(&mut fleet, 0).is_lagging);
    commit(&mut fleet);
    assert_eq!(lag_after(&mut fleet, 5), 75);
    assert!(!progress(&mut fleet, 0).is_lagging);
    assert_eq!(fleet.backlog(1), [rel("app/f")]);
    assert_eq!(lag_after(&mut fleet, 5), 80);
    fleet.settle();
    assert_eq!(lag_after(&mut fleet, 0), 0);
}

#[test]
fn the_lag_of_a_file_that_always_has_an_unsent_change_does_not_grow() {
    let mut fleet = service();
    edit(&mut fleet, "app/f", "0");
    for number in 1..9 {
        edit(&mut fleet, "app/f", &number.to_string());
        assert!((1..=2).contains(&lag_after(&mut fleet, 1)));
        commit(&mut fleet);
        while fleet.deliver(1) {}
    }
}

#[test]
fn changes_outside_the_directory_do_not_count() {
    let mut fleet = service();
    edit(&mut fleet, "other", "x");
    assert_eq!(lag_after(&mut fleet, 70), 0);
    commit(&mut fleet);
    assert_eq!(lag_after(&mut fleet, 70), 0);
    assert_eq!(fleet.backlog(1), [rel("other")]);
    assert_eq!(lag_after(&mut fleet, 70), 0);
}
