//! A directory that cannot be listed while one above it is renamed keeps its ignored files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use super::{BY_PATH, Pace, is_in_log, run, secrets, site};
use crate::engine::tests::fleet::{Fleet, rel};

/// Renames a directory on the first host, and reports that while `closed` may not be listed.
fn rename_closed(fleet: &mut Fleet, from: &str, to: &str, closed: &str) {
    let host = &fleet.hosts[0];
    fs::rename(host.path(from), host.path(to)).unwrap();
    let closed = host.path(closed);
    let look = fleet.see_moved(0, &rel(to)).unwrap();
    let (mode, own) = (closed.metadata().unwrap().permissions(), capabilities(None).unwrap());
    fs::set_permissions(&closed, Permissions::from_mode(0o300)).unwrap();
    // Capabilities belong to the thread. Without them, permissions bind root too.
    set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own }).unwrap();
    fleet.sight(0, look);
    set_capabilities(None, own).unwrap();
    fs::set_permissions(&closed, mode).unwrap();
}

#[test]
fn a_failed_listing_releases_no_ignored_file() {
    for is_killed in [false, true] {
        let mut fleet = site(BY_PATH);
        rename_closed(&mut fleet, "site", "www", "www/config");
        if is_killed {
            fleet.kill(0);
            fleet.start(0);
        }
        run(&mut fleet, Pace::StepByStep, &["put www/config/public"]);
        assert!(
            is_in_log(&mut fleet, "www/config/public") && !is_in_log(&mut fleet, "www/config/key")
        );
        assert_eq!(secrets(&mut fleet, 1), ["www/config/key"]);
    }
}

#[test]
fn nor_does_a_move_of_the_directory_that_was_not_listed() {
    let mut fleet = site(BY_PATH);
    rename_closed(&mut fleet, "site", "www", "www/config");
    run(&mut fleet, Pace::StepByStep, &["mv www/config etc"]);
    assert!(is_in_log(&mut fleet, "etc/shared") && !is_in_log(&mut fleet, "etc/key"));
}
