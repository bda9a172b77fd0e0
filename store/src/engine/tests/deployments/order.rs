//! The rule `order=strict`, with a package repository.

use std::fs;

use super::super::fleet::{Fleet, rel, share};
use super::{mkdir, paths, set_rule};
use crate::engine::order::WAIT_MS;

fn large(text: &str) -> String {
    format!("{text}{}", " ".repeat(40_000))
}

fn repository() -> Fleet {
    let mut fleet = super::Fleet::new(3);
    set_rule(&mut fleet, "/repo", "order=strict");
    mkdir(&fleet, 0, "repo");
    share(&mut fleet, 0, "repo/app1", "small");
    share(&mut fleet, 0, "repo/Packages", "app1");
    fleet
}

fn publish(fleet: &mut Fleet, version: u32) {
    fleet.hosts[0].write(&format!("repo/app{version}"), &large(&version.to_string()));
    fleet.look(0);
    fleet.pass(0, 1);
    fleet.hosts[0].write("repo/Packages", &format!("app{version}"));
    fs::remove_file(fleet.hosts[0].path(&format!("repo/app{}", version - 1))).unwrap();
    fleet.look(0);
}

fn wait_long(fleet: &mut Fleet) {
    for _ in 0..2 {
        fleet.settle();
        (0..3).for_each(|at| fleet.pass(at, 2 * WAIT_MS));
    }
}

fn assert_ends_with(fleet: &mut Fleet, version: u32) {
    fleet.loses_contents = false;
    fleet.finish_offers(0);
    fleet.settle();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("repo/Packages").trim(), format!("app{version}"));
}

/// Once on the way to the log, once on the way into another disk; each also with a restart.
#[test]
fn an_index_and_a_deletion_wait_for_the_package_however_long_it_takes() {
    for (slow, restarts) in [(0, false), (0, true), (2, false), (2, true)] {
        let mut fleet = repository();
        (fleet.has_slow_offers, fleet.loses_contents) = (slow == 0, slow == 2);
        publish(&mut fleet, 2);
        share(&mut fleet, 0, "other", "not strict");
        if restarts {
            fleet.stop(slow);
            fleet.told.clear();
            fleet.start(slow);
        }
        wait_long(&mut fleet);
        assert_eq!(
            paths(&fleet, 2),
            ["other", "repo", "repo/Packages", "repo/app1"],
            "{slow} {restarts}"
        );
        assert_eq!(fleet.hosts[2].read("repo/Packages"), "app1", "{slow} {restarts}");
        let waiting = fleet.hosts[slow].engine().store_status().unwrap().waiting;
        assert!(
            waiting.iter().any(|line| line.ends_with("(rule order=strict): repo/app2")),
            "{waiting:?}"
        );
        assert_ends_with(&mut fleet, 2);
    }
}

#[test]
fn a_large_index_waits_too() {
    let mut fleet = repository();
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("repo/app2", &large("2"));
    fleet.look(0);
    fleet.pass(0, 1);
    fleet.has_slow_offers = false;
    share(&mut fleet, 0, "repo/Packages", &large("app2"));
    wait_long(&mut fleet);
    assert_eq!(fleet.hosts[2].read("repo/Packages"), "app1");
    assert_ends_with(&mut fleet, 2);
}

/// The second index replaces the first before that was shown, so the oldest one is still in use.
#[test]
fn a_deletion_waits_for_an_index_that_was_written_again() {
    for is_slow_out in [true, false] {
        let mut fleet = repository();
        (fleet.has_slow_offers, fleet.loses_contents) = (is_slow_out, !is_slow_out);
        for version in [2, 3] {
            publish(&mut fleet, version);
            wait_long(&mut fleet);
        }
        assert_eq!(paths(&fleet, 2), ["repo", "repo/Packages", "repo/app1"], "{is_slow_out}");
        assert_ends_with(&mut fleet, 3);
    }
}

/// The renamed file is read again after the restart, and so gets a turn before the new one. Its rename waits for the new one.
#[test]
fn a_large_file_that_was_only_renamed_does_not_hold_back_what_takes_its_name() {
    let mut fleet = repository();
    share(&mut fleet, 0, "repo/app2", &large("old"));
    fs::rename(fleet.hosts[0].path("repo/app2"), fleet.hosts[0].path("repo/app2.old")).unwrap();
    mkdir(&fleet, 0, "repo/app2");
    fleet.hosts[0].write("repo/app2/data", &large("new"));
    fleet.has_slow_offers = true;
    let look = fleet.see_moved(0, &rel("repo/app2.old")).unwrap();
    fleet.tell(0, look);
    fleet.look(0);
    fleet.checkpoint(0);
    fleet.kill(0);
    fleet.told.clear();
    fleet.start(0);
    fleet.has_slow_offers = false;
    wait_long(&mut fleet);
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("repo/app2/data").trim(), "new");
}

/// The deletion waits for the rename because of order, and the rename needs the deletion.
#[test]
fn a_deletion_does_not_wait_for_the_rename_that_needs_it() {
    let mut fleet = repository();
    mkdir(&fleet, 0, "repo/old");
    share(&mut fleet, 0, "repo/old/key", "deleted");
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("video", &large("new"));
    fleet.look(0);
    fs::remove_file(fleet.hosts[0].path("repo/old/key")).unwrap();
    fs::rename(fleet.hosts[0].path("repo/old"), fleet.hosts[0].path("repo/new")).unwrap();
    fleet.look(0);
    wait_long(&mut fleet);
    assert!(fleet.hosts[2].path("repo/old/key").exists());
    fleet.finish_offers(0);
    for _ in 0..30 {
        fleet.pass(0, 200);
        fleet.settle();
    }
    fleet.assert_same();
}

/// The large file cannot be sent before its directory has its new name, which the later file has.
#[test]
fn a_change_does_not_wait_for_a_file_in_a_directory_that_needs_its_name() {
    let mut fleet = repository();
    for name in ["repo/a", "repo/b"] {
        mkdir(&fleet, 0, name);
    }
    fleet.converge();
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("repo/a/app2", &large("new"));
    fleet.look(0);
    fleet.pass(0, 1);
    share(&mut fleet, 0, "repo/c", "later");
    for (from, to) in [("repo/a", "repo/c"), ("repo/b", "repo/a")] {
        fs::rename(fleet.hosts[1].path(from), fleet.hosts[1].path(to)).unwrap();
    }
    fleet.look(1);
    wait_long(&mut fleet);
    fleet.kill(0);
    fleet.told.clear();
    fleet.has_slow_offers = false;
    fleet.start(0);
    wait_long(&mut fleet);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("repo/c/app2").trim(), "new");
}
