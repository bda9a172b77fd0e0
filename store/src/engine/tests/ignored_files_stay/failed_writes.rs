//! A directory is renamed while the pins for its ignored files cannot be written.

use std::fs;

use super::{BY_PATH, Fleet, is_in_log, rel, secrets, site_on};

/// A directory at the name of the draft makes each write of the pins fail.
const DRAFT: &str = "ignored-paths.new";

fn site() -> Fleet {
    site_on(Fleet::new(2), BY_PATH)
}

/// Renames the site on the first host, while the host `at` cannot write its pins.
fn renamed_without_pins(mut fleet: Fleet, at: usize) -> Fleet {
    fs::create_dir(fleet.hosts[at].state().join(DRAFT)).unwrap();
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("www")).unwrap();
    let moved = fleet.see_moved(0, &rel("www")).unwrap();
    fleet.tell(0, moved);
    fleet.pass(0, 100);
    fleet.commit(0);
    while fleet.deliver(1) {}
    assert!(fleet.hosts[at].path("www").exists());
    fleet
}

fn assert_keys_stay(fleet: &mut Fleet, at: usize) {
    fleet.converge();
    assert!(is_in_log(fleet, "www/config/shared"), "{at}");
    assert!(!is_in_log(fleet, "www/config/key"), "{at}");
    assert_eq!([0, 1].map(|at| secrets(fleet, at)), [["www/config/key"]; 2]);
}

#[test]
fn a_restart_before_the_pins_are_written_releases_nothing() {
    for at in 0..2 {
        for end in [Fleet::kill, Fleet::stop] {
            let mut fleet = renamed_without_pins(site(), at);
            end(&mut fleet, at);
            fs::remove_dir(fleet.hosts[at].state().join(DRAFT)).unwrap();
            fleet.start(at);
            assert_keys_stay(&mut fleet, at);
        }
    }
}

#[test]
fn nor_does_a_start_that_cannot_write_them_either() {
    for at in 0..2 {
        let mut fleet = site();
        fleet.checkpoint(at);
        let mut fleet = renamed_without_pins(fleet, at);
        fleet.kill(at);
        fleet.start(at);
        fleet.kill(at);
        fs::remove_dir(fleet.hosts[at].state().join(DRAFT)).unwrap();
        fleet.start(at);
        assert_keys_stay(&mut fleet, at);
    }
}

#[test]
fn a_host_goes_on_once_it_can_write_its_pins() {
    for at in 0..2 {
        let mut fleet = renamed_without_pins(site(), at);
        fs::remove_dir(fleet.hosts[at].state().join(DRAFT)).unwrap();
        assert_keys_stay(&mut fleet, at);
    }
}

#[test]
fn a_pin_whose_former_path_is_too_long_for_the_log_outlasts_a_restart() {
    let mut fleet = site_on(Fleet::new(2), (super::TOP_RULES, "/site/**/key*\n"));
    let level = "d".repeat(250);
    let below = [level.as_str(); 15].join("/");
    let name = pickbox_types::name::Name::new("key".repeat(40)).unwrap();
    // No system call takes the whole path, so the file gets it by a rename.
    let host = &fleet.hosts[0];
    fs::create_dir_all(host.path(&format!("site/short/{below}"))).unwrap();
    host.write(&format!("site/short/{below}/{name}"), "secret");
    fs::rename(host.path("site/short"), host.path(&format!("site/{level}"))).unwrap();
    fleet.look(0);
    fleet.settle();
    fs::rename(fleet.hosts[0].path("site"), fleet.hosts[0].path("www")).unwrap();
    fleet.look(0);
    fleet.settle();
    let path = rel(&format!("www/{level}/{below}")).join(&name);
    let line = |fleet: &mut Fleet| {
        fleet.hosts[0].engine().ignored_here(&path, false).unwrap().map(|rule| rule.line)
    };
    assert_eq!(line(&mut fleet), Some(1));
    fleet.stop(0);
    fleet.start(0);
    fleet.settle();
    assert_eq!(line(&mut fleet), Some(1), "after the restart");
}
