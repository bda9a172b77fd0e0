//! `mv site old; mv new site` on node 1, while a program on node 2 fills the gap.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::super::fleet::{Fleet, rel, share};
use super::super::tools::set_immutable;
use super::{mkdir, paths};

/// What the log has when the directory of node 2 is proposed.
#[derive(Clone, Copy, Debug)]
enum Race {
    /// Not the second rename; it comes next.
    First,
    /// The second rename, which node 2 has not received.
    InFlight,
    /// The second rename, which node 2 has received.
    Unreported,
}

const RACES: [Race; 3] = [Race::First, Race::InFlight, Race::Unreported];

fn rename(fleet: &mut Fleet, at: usize, from: &str, to: &str) {
    fs::rename(fleet.hosts[at].path(from), fleet.hosts[at].path(to)).unwrap();
    let look = fleet.see_moved(at, &rel(to)).unwrap();
    fleet.tell(at, look);
}

fn two_releases() -> Fleet {
    let mut fleet = super::Fleet::new(3);
    mkdir(&fleet, 0, "site");
    mkdir(&fleet, 0, "new/cache");
    fleet.hosts[0].write("site/index", "old");
    share(&mut fleet, 0, "new/index", "new");
    fleet
}

fn swapped(race: Race, fill: impl Fn(&Fleet)) -> Fleet {
    let mut fleet = two_releases();
    rename(&mut fleet, 0, "site", "old");
    fleet.settle();
    rename(&mut fleet, 0, "new", "site");
    fill(&fleet);
    match race {
        Race::First => {
            fleet.look(1);
            fleet.settle_deaf(0);
        }
        Race::InFlight => {
            fleet.look(1);
            fleet.commit(0);
        }
        Race::Unreported => {
            fleet.commit(0);
            while fleet.deliver(1) {}
        }
    }
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[2].read("site/index"), "new", "{race:?}");
    fleet
}

impl Fleet {
    /// Settles the other hosts, while the proposal of this one stays on its way.
    fn settle_deaf(&mut self, at: usize) {
        let proposed = self.hosts[at].proposed.take();
        self.settle_others(at);
        self.hosts[at].proposed = proposed;
    }
}

fn conflicts(fleet: &mut Fleet) -> u64 {
    fleet.hosts[2].engine().index.counts().conflicts
}

#[test]
fn what_was_made_in_the_gap_is_merged_into_the_new_directory() {
    for race in RACES {
        let fleet = swapped(race, |fleet| {
            mkdir(fleet, 1, "site/cache/pages");
            fleet.hosts[1].write("site/cache/pages/home", "cached");
            fleet.hosts[1].write("site/session", "open");
        });
        let expected = "old old/index site site/cache site/cache/pages site/cache/pages/home site/index site/session";
        assert_eq!(paths(&fleet, 0).join(" "), expected, "{race:?}");
    }
}

#[test]
fn a_file_with_the_same_name_is_a_listed_conflict() {
    for race in RACES {
        let mut fleet = swapped(race, |fleet| {
            mkdir(fleet, 1, "site");
            fleet.hosts[1].write("site/index", "placeholder");
        });
        assert_eq!(conflicts(&mut fleet), 1, "{race:?}: {:?}", paths(&fleet, 0));
        assert!(fleet.hosts[2].tree().values().any(|file| file.contains("placeholder")));
    }
}

#[test]
fn a_private_directory_is_neither_shown_nor_closes_the_site() {
    for race in RACES {
        let mut fleet = swapped(race, |fleet| {
            mkdir(fleet, 1, "site");
            fs::set_permissions(fleet.hosts[1].path("site"), fs::Permissions::from_mode(0o700))
                .unwrap();
            fleet.hosts[1].write("site/secret", "key");
        });
        let tree = fleet.hosts[2].tree();
        assert_eq!(tree["site"], tree["old"], "{race:?}");
        assert!(!tree.contains_key("site/secret"), "{race:?}");
        assert_eq!(conflicts(&mut fleet), 1, "{race:?}: {tree:?}");
    }
}

#[test]
fn of_two_deployments_the_first_keeps_the_name() {
    let mut fleet = two_releases();
    mkdir(&fleet, 1, "other");
    share(&mut fleet, 1, "other/page", "other");
    rename(&mut fleet, 0, "site", "old");
    fleet.settle();
    rename(&mut fleet, 0, "new", "site");
    rename(&mut fleet, 1, "other", "site");
    fleet.commit(0);
    fleet.settle();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("site/index"), "new");
    assert!(!fleet.hosts[1].path("site/page").exists());
    assert_eq!(conflicts(&mut fleet), 1);
}

#[test]
fn the_name_stays_free_between_the_two_renames() {
    let mut fleet = two_releases();
    rename(&mut fleet, 0, "site", "old");
    fleet.pass(0, 100);
    fleet.commit(0);
    while fleet.deliver(1) {}
    mkdir(&fleet, 1, "site/cache");
    fleet.look(1);
    fleet.settle_others(0);
    while fleet.deliver(0) {}
    assert!(!fleet.hosts[0].path("site").exists());
    fleet.settle();
    assert!(fleet.hosts[0].path("site/cache").exists(), "but not for ever");
}

#[test]
fn the_old_directory_stays_while_a_large_file_of_the_new_one_travels() {
    let mut fleet = two_releases();
    fleet.has_slow_offers = true;
    share(&mut fleet, 0, "new/app.js", &"large ".repeat(10_000));
    rename(&mut fleet, 0, "site", "old");
    rename(&mut fleet, 0, "new", "site");
    fleet.settle();
    assert_eq!(fleet.hosts[1].read("site/index"), "old");
    fleet.finish_offers(0);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("site/index"), "new");
}

/// `mv data old; mv new data` and `rm data; mv new data`, with the new file slow on its way out or in.
#[test]
fn the_old_file_stays_for_as_long_as_its_large_successor_travels() {
    for (is_slow_out, is_kept) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut fleet, large) = (super::Fleet::new(3), "large ".repeat(10_000));
        share(&mut fleet, 0, "data", "old");
        (fleet.has_slow_offers, fleet.loses_contents) = (is_slow_out, !is_slow_out);
        share(&mut fleet, 0, "new", &large);
        let [data, old, new] = ["data", "old", "new"].map(|name| fleet.hosts[0].path(name));
        if is_kept { std::fs::rename(&data, old) } else { std::fs::remove_file(&data) }.unwrap();
        std::fs::rename(new, data).unwrap();
        fleet.look(0);
        for _ in 0..20 {
            fleet.settle();
            assert_eq!(fleet.hosts[1].read("data"), "old", "{is_slow_out} {is_kept}");
        }
        fleet.loses_contents = false;
        fleet.finish_offers(0);
        fleet.has_slow_offers = false;
        fleet.settle();
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[1].read("data"), large);
    }
}

/// The cluster has deleted `site`. On node 2 an entry of it can neither be removed nor moved for a while.
#[test]
fn what_remains_of_a_deleted_directory_is_a_conflict_only_with_a_new_file() {
    for has_new_file in [false, true] {
        let mut fleet = two_releases();
        mkdir(&fleet, 0, "site/stuck");
        fleet.converge();
        let stuck = fs::File::open(fleet.hosts[1].path("site/stuck")).unwrap();
        if has_new_file {
            fleet.hosts[1].write("site/stuck/upload", "new");
        }
        if !set_immutable(&fleet.hosts[1].path("site/stuck"), true) {
            return println!("skipped: directories cannot be made immutable here");
        }
        fs::remove_dir_all(fleet.hosts[0].path("site")).unwrap();
        rename(&mut fleet, 0, "new", "site");
        fleet.look(0);
        fleet.settle_others(1);
        fleet.pass(0, 5_000);
        fleet.settle_others(1);
        while fleet.deliver(1) {}
        fleet.pass(1, 1_000);
        let is_swapped = fleet.hosts[1].path("site/cache").exists();
        let now = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&stuck));
        assert!(set_immutable(now.as_ref(), false) && is_swapped);
        fleet.pass(1, 60_000);
        fleet.converge();
        fleet.assert_same();
        let mut others = paths(&fleet, 0);
        others.retain(|path| !["site", "site/cache", "site/index"].contains(&path.as_str()));
        assert_eq!(others.len(), if has_new_file { 3 } else { 0 }, "{others:?}");
        assert!(others.iter().all(|path| path.starts_with("site.conflict-")), "{others:?}");
    }
}
