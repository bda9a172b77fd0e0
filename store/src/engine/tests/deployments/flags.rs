//! A maintenance flag beside a held purge.

use std::fs;

use pickbox_types::breaker::HoldRule;

use super::super::fleet::{Fleet, share};
use super::{mkdir, paths};

/// A site with eight scripts and eight cached pages, closed by a flag. Node 1 holds more than four deletions.
fn closed_site() -> Fleet {
    let mut fleet = super::Fleet::new(3);
    fleet.kill(0);
    fleet.hosts[0].hold_rule = HoldRule::Above { files: 4, percent: 25 };
    fleet.start(0);
    for directory in ["code", "cache"] {
        mkdir(&fleet, 0, directory);
        for n in 0..8 {
            fleet.hosts[0].write(&format!("{directory}/{n}"), &format!("{directory} {n}"));
        }
    }
    fleet.settle();
    fleet.converge();
    share(&mut fleet, 0, ".maintenance", "back soon");
    fleet
}

fn remove(fleet: &mut Fleet, paths: impl IntoIterator<Item = String>) {
    for path in paths {
        fs::remove_file(fleet.hosts[0].path(&path)).unwrap();
    }
    fleet.look(0);
    fleet.settle();
}

fn all_in(directory: &str) -> impl Iterator<Item = String> {
    (0..8).map(move |n| format!("{directory}/{n}"))
}

#[test]
fn a_flag_is_removed_while_the_purge_is_held() {
    for (is_at_once, restarts) in [(true, false), (false, false), (false, true)] {
        let mut fleet = closed_site();
        let flag = ".maintenance".to_owned();
        remove(&mut fleet, all_in("cache").chain(is_at_once.then(|| flag.clone())));
        if restarts {
            fleet.stop(0);
            fleet.start(0);
            fleet.settle();
        }
        remove(&mut fleet, (!is_at_once).then_some(flag));
        assert!(!fleet.hosts[1].path(".maintenance").exists(), "{is_at_once} {restarts}");
        assert_eq!((fleet.hosts[0].engine().pending.held_count(), paths(&fleet, 1).len()), (8, 18));
    }
}

#[test]
fn a_lock_from_after_the_hold_is_removed_and_the_rest_of_an_accident_is_held() {
    let mut fleet = closed_site();
    remove(&mut fleet, all_in("cache").take(7));
    share(&mut fleet, 0, "cache/lock", "1234");
    remove(&mut fleet, ["cache/lock".to_owned()]);
    assert!(!fleet.hosts[1].path("cache/lock").exists());
    remove(&mut fleet, all_in("cache").skip(7));
    remove(&mut fleet, all_in("code").take(5));
    assert_eq!((fleet.hosts[0].engine().pending.held_count(), paths(&fleet, 1).len()), (13, 19));
}
