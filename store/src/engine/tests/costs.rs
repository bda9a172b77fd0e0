//! What a file costs, in counts that do not depend on the machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::fleet::{Fleet, rel, share};
use crate::contents::ContentCommand;

/// The writer's node and a receiver read and write each key of placed about once. No table is opened for it: the
/// database would refuse that, since they stay open.
#[test]
fn a_new_file_needs_few_accesses_to_the_database() {
    const FILES: u64 = 30;
    let mut fleet = Fleet::new(2);
    let accesses = |fleet: &mut Fleet| {
        [0, 1].map(|at| fleet.hosts[at].engine().index.placed_cache().accesses())
    };
    let before = accesses(&mut fleet);
    for number in 0..FILES {
        fleet.hosts[0].write(&format!("f{number}"), &number.to_string());
    }
    fleet.look(0);
    fleet.settle();
    fleet.look(1);
    fleet.assert_same();
    for (before, after) in before.into_iter().zip(accesses(&mut fleet)) {
        assert!(after - before <= 10 * FILES, "{} accesses", after - before);
    }
}

/// A node that comes back reads more contents from the log than its memory takes. The rest waits in staging.
#[test]
fn contents_from_the_log_are_not_fetched_again() {
    let mut fleet = Fleet::new(2);
    fleet.stop(1);
    let text = |number: usize| format!("{number:8}").repeat(4096);
    for number in 0..280 {
        fleet.hosts[0].write(&format!("f{number:03}"), &text(number));
    }
    // This one it has already, so its content is never taken from staging.
    fleet.hosts[1].write("f279", &text(279));
    fleet.look(0);
    fleet.settle();
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    let fetches =
        fleet.told.iter().filter(|(_, told)| matches!(told, ContentCommand::Fetch { .. }));
    assert_eq!(fetches.count(), 0);
    assert_eq!(fs::read_dir(fleet.hosts[1].state().join("staging")).unwrap().count(), 0);
}

/// `cp -a` opens a directory last. A look at its files would find the missing one, and ask the watcher about it.
#[test]
fn an_opened_directory_is_not_searched_while_it_waits_for_large_files() {
    let mut fleet = Fleet::new(2);
    let directory = fleet.hosts[0].path("d");
    fs::create_dir(&directory).unwrap();
    fs::set_permissions(&directory, Permissions::from_mode(0o700)).unwrap();
    share(&mut fleet, 0, "d/secret", "for the owner");
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("d/large", &"l".repeat(40_000));
    fleet.look(0);
    fleet.settle();
    fs::remove_file(directory.join("secret")).unwrap();
    fs::set_permissions(&directory, Permissions::from_mode(0o755)).unwrap();
    let opened = fleet.see(0, &rel("d")).unwrap();
    fleet.sight(0, opened);
    assert_eq!(fleet.asked(0), []);
    fleet.finish_offers(0);
    fleet.converge();
    fleet.assert_same();
}
