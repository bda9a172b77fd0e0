//! When databases are copied, and write-ahead logs that were replicated as plain files before the upgrade.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use pickbox_types::requests::{Answer, Query};
use pickbox_types::sqlite::example_database;
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use super::fleet::{Fleet, rel};
use super::needed_files::report;
use super::writers::app;
use crate::contents::{ContentCommand, Reading};

/// How the first host has had its databases read so far.
fn readings(fleet: &Fleet) -> Vec<Reading> {
    let reading = |(at, told): &(usize, ContentCommand)| match told {
        ContentCommand::Offer(offer) if *at == 0 => Some(offer.reading),
        _ => None,
    };
    fleet.told.iter().filter_map(reading).collect()
}

/// Everything happens on the first host that needs no time.
fn run_at_once(fleet: &mut Fleet) {
    loop {
        fleet.commit(0);
        if !(fleet.answer_asks(0) | fleet.deliver(0)) {
            return;
        }
    }
}

/// The clock stands still throughout.
#[test]
fn a_flush_ends_the_rest_after_a_version() {
    let mut fleet = app("");
    for version in 1..=3_u8 {
        let pages = vec![version; 100 + usize::from(version)];
        fs::write(fleet.hosts[0].path("db"), example_database(&pages)).unwrap();
        // With a log, it is never at rest.
        fleet.hosts[0].write("db-wal", "log");
        report(&mut fleet, "db");
        run_at_once(&mut fleet);
        assert_eq!(readings(&fleet).len(), usize::from(version - 1).max(1), "it rests");
        let answers = fleet.ask_only(0, Query::Flush { below: rel(""), timeout_ms: 60_000 });
        run_at_once(&mut fleet);
        assert!(matches!(answers.try_recv(), Ok(Answer::Flushed(_))), "version {version}");
    }
}

/// No further event may come for a commit.
#[test]
fn a_commit_is_copied_although_the_look_at_its_log_fails() {
    for reported in ["db", "db-wal"] {
        let mut fleet = app("");
        let flush = |fleet: &mut Fleet| {
            let answers = fleet.ask_only(0, Query::Flush { below: rel(""), timeout_ms: 60_000 });
            run_at_once(fleet);
            matches!(answers.try_recv(), Ok(Answer::Flushed(_)))
        };
        fs::write(fleet.hosts[0].path("db"), example_database(&[1; 100])).unwrap();
        fleet.hosts[0].write("db-wal", "log");
        report(&mut fleet, "db");
        assert!(flush(&mut fleet));
        let before = readings(&fleet).len();
        fleet.hosts[0].write("db-wal", "log with a commit");
        let look = fleet.see(0, &rel(reported)).unwrap();
        let (top, own) = (fleet.hosts[0].path(""), capabilities(None).unwrap());
        let mode = top.metadata().unwrap().permissions();
        fs::set_permissions(&top, Permissions::from_mode(0o600)).unwrap();
        // Capabilities belong to the thread. Without them, permissions bind root too.
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own })
            .unwrap();
        fleet.sight(0, look);
        set_capabilities(None, own).unwrap();
        fs::set_permissions(&top, mode).unwrap();
        assert!(!flush(&mut fleet) || readings(&fleet).len() > before, "{reported}");
        fleet.pass(0, 5_000);
        assert!(flush(&mut fleet) || flush(&mut fleet), "{reported}");
        assert!(readings(&fleet).len() > before, "{reported}");
    }
}

#[test]
fn diverted_commits_are_reported_beside_an_older_conflict() {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    for at in 0..2 {
        fleet.hosts[at].write("other", &at.to_string());
        let look = fleet.see(at, &rel("other")).unwrap();
        fleet.tell(at, look);
    }
    fleet.settle();
    assert_eq!(fleet.hosts[1].engine().index.counts().conflicts, 1);

    fs::write(fleet.hosts[0].path("db"), example_database(&[1; 2])).unwrap();
    fs::write(fleet.hosts[1].path("db"), example_database(&[2; 2])).unwrap();
    let _connection = fs::File::options().write(true).open(fleet.hosts[1].path("db")).unwrap();
    for at in 0..2 {
        let look = fleet.see(at, &rel("db")).unwrap();
        fleet.tell(at, look);
    }
    fleet.settle();
    let status = fleet.hosts[1].engine().store_status().unwrap();
    let is_reported = status.alarms.iter().any(|alarm| alarm.text.contains("lost a conflict"));
    assert!(is_reported, "{:?} {:?}", status.alarms, status.waiting);
}
