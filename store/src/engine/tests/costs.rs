//! What a file costs, in counts that do not depend on the machine.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::fleet::{Fleet, rel, share};
use crate::contents::ContentCommand;
use crate::engine::disk::folder_identity::Standing;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::sightings::attribute_review::AttributeReview;
use crate::syncer::{SyncDone, SyncJob};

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

/// The rows are not in the order of their names, and a directory lies between the files.
#[test]
fn a_walk_asks_only_about_the_files_that_changed() {
    let mut fleet = Fleet::new(1);
    fs::create_dir(fleet.hosts[0].path("e")).unwrap();
    for name in ["h", "b", "f", "d", "g", "a"] {
        share(&mut fleet, 0, name, "text");
    }
    for name in ["b", "c", "g", "z"] {
        fleet.hosts[0].write(name, "another text");
    }
    // The files are so new that the walk would review the attributes of each, and skip none.
    fleet.hosts[0].engine().sightings.review = AttributeReview::default();
    fleet.walk(0);
    assert_eq!(fleet.asked(0), ["b", "c", "g", "z"].map(|name| WatchRequest::Examine(rel(name))));
    fleet.converge();
    fleet.assert_same();
}

fn text(number: usize) -> String {
    format!("{number:8}").repeat(4096)
}

/// Host 1 is down, and the log has more contents for it than its memory takes.
fn far_behind() -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.stop(1);
    for number in 0..280 {
        fleet.hosts[0].write(&format!("f{number:03}"), &text(number));
    }
    fleet.look(0);
    fleet.settle();
    fleet
}

fn staged_count(fleet: &Fleet) -> usize {
    fs::read_dir(fleet.hosts[1].state().join("staging")).unwrap().count()
}

fn assert_nothing_fetched(mut fleet: Fleet) {
    fleet.converge();
    fleet.assert_same();
    let fetches =
        fleet.told.iter().filter(|(_, told)| matches!(told, ContentCommand::Fetch { .. }));
    assert_eq!((fetches.count(), staged_count(&fleet)), (0, 0));
}

#[test]
fn contents_from_the_log_are_not_fetched_again() {
    let mut fleet = far_behind();
    // This one it has already, so its content is never placed.
    fleet.hosts[1].write("f279", &text(279));
    fleet.start(1);
    assert_nothing_fetched(fleet);
}

/// The spool does not outlive a run, so the log may only be cut once staging has its contents.
#[test]
fn contents_from_the_log_get_files_of_their_own_only_for_a_checkpoint() {
    let mut fleet = far_behind();
    fleet.start(1);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    while fleet.hosts[1].engine().index.resolve(&rel("f279")).unwrap().is_none() {
        fleet.deliver(1);
    }
    assert_eq!(staged_count(&fleet), 0);
    let engine = fleet.hosts[1].engine();
    assert_eq!(engine.begin_checkpoint().unwrap(), Some(SyncJob::All));
    assert_eq!(staged_count(&fleet), 280);
    fleet.stop(1);
    fleet.start(1);
    assert_nothing_fetched(fleet);
}

#[test]
fn the_log_is_not_cut_while_the_spool_is_damaged() {
    let mut fleet = far_behind();
    fleet.start(1);
    fleet.hosts[1].engine().disk.standing = Standing::Gone;
    while fleet.deliver(1) {}
    let state = fleet.hosts[1].state().canonicalize().unwrap();
    let is_segment = |open: &fs::DirEntry| {
        fs::read_link(open.path()).is_ok_and(|it| it == state.join("spool.tmp (deleted)"))
    };
    let segment = fs::read_dir("/proc/self/fd").unwrap().flatten().find(is_segment).unwrap();
    fs::write(segment.path(), text(999)).unwrap();
    assert_eq!(fleet.hosts[1].engine().begin_checkpoint().unwrap(), None);
    fleet.kill(1);
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
}

/// Under steady load a checkpoint neither makes edits wait for a long sync, nor goes on for ever.
#[test]
fn the_syncer_gets_the_files_that_came_during_its_sync() {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].engine().begin_checkpoint().unwrap();
    let jobs = [0, 1, 2, 3].map(|round| {
        for number in 0..20 {
            fleet.hosts[0].write(&format!("f{round}.{number}"), "text");
        }
        fleet.look(0);
        fleet.settle();
        let engine = fleet.hosts[1].engine();
        engine.synced(&SyncDone { failed: None }).unwrap();
        let is_sealed = engine.lifecycle.checkpoint.floor == engine.index.position();
        let jobs = engine.take_outgoing().filter(|it| matches!(it, Outgoing::Sync(_)));
        (jobs.count(), is_sealed)
    });
    assert_eq!(jobs, [(1, false), (1, false), (1, false), (0, true)]);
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
