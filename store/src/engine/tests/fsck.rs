//! `fsck` compares the folder with the log (P3).

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::{Duration, UNIX_EPOCH};

use pickbox_types::observation::{Flushed, Sighting};
use pickbox_types::requests::{Answer, Query};
use pickbox_types::scrub::{ScrubKind, ScrubReport};
use rustix::fs::{XattrFlags, setxattr};

use super::fleet::{Fleet, share};
use crate::contents::ContentEvent;
use crate::engine::ports::{Event, WatchRequest};

/// Whether the watcher has events for the changes that a test made.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Events {
    Lost,
    OnTheirWay,
}

/// Runs `fsck` on the first host; the content worker finds nothing.
fn fsck(fleet: &mut Fleet, events: Events) -> ScrubReport {
    fsck_while(fleet, events, |fleet| {
        fleet.finish_offers(0);
        fleet.commit(0);
        while fleet.deliver(0) {}
    })
}

/// As [`fsck`]; `cluster` does what the cluster does while the check waits.
fn fsck_while(fleet: &mut Fleet, events: Events, cluster: fn(&mut Fleet)) -> ScrubReport {
    assert_eq!(
        fleet.ask_only(0, Query::Scrub(ScrubKind::Fsck)).try_recv().unwrap(),
        Answer::Scrubbing
    );
    let report = ScrubReport { kind: ScrubKind::Fsck, done: true, ..ScrubReport::default() };
    fleet.give(0, Event::Content(ContentEvent::Scrubbed(Box::new(report))));
    for _ in 0..1_000 {
        let barrier = fleet.asked(0).iter().find_map(|ask| match ask {
            WatchRequest::Flush(id) => Some(*id),
            _ => None,
        });
        if let Some(id) = barrier {
            fleet.forget_ask(0, &WatchRequest::Flush(id));
            if events == Events::OnTheirWay {
                fleet.look(0);
            }
            while fleet.answer_asks(0) {}
            fleet.sight(0, Sighting::Flushed(Flushed::without_open_files(id)));
        } else if fleet.hosts[0].engine().has_folder_to_check() {
            fleet.pass(0, 0);
        } else {
            cluster(fleet);
            fleet.answer_asks(0);
            fleet.pass(0, 100);
        }
        if let Some(report) = fleet.hosts[0].engine().scrub_report().filter(|report| report.done) {
            return report;
        }
    }
    panic!("fsck does not end");
}

/// Two hosts with one change of each kind on the first, of which its engine knows nothing.
fn changed_in_every_way() -> Fleet {
    let mut fleet = Fleet::new(2);
    let top = fleet.hosts[0].path("d");
    let at = |name: &str| top.join(name);
    fs::create_dir(&top).unwrap();
    for name in ["gone", "kind", "small", "mode", "time", "attribute", "same"] {
        fs::write(at(name), name).unwrap();
        fs::set_permissions(at(name), Permissions::from_mode(0o644)).unwrap();
    }
    symlink("one", at("link")).unwrap();
    share(&mut fleet, 0, "d/large", &"a".repeat(40_000));
    fleet.converge();
    fleet.let_the_clock_tick(0);
    let set_time = |name, time| File::open(at(name)).unwrap().set_modified(time).unwrap();
    for (name, text) in [("small", "other".to_owned()), ("large", "b".repeat(40_000))] {
        let time = at(name).metadata().unwrap().modified().unwrap();
        fs::write(at(name), text).unwrap();
        set_time(name, time);
    }
    for name in ["gone", "kind", "link"] {
        fs::remove_file(at(name)).unwrap();
    }
    fs::write(at("extra"), "new").unwrap();
    fs::create_dir(at("kind")).unwrap();
    symlink("two", at("link")).unwrap();
    fs::set_permissions(at("mode"), Permissions::from_mode(0o600)).unwrap();
    set_time("time", UNIX_EPOCH + Duration::from_secs(1));
    setxattr(at("attribute"), "user.note", b"new", XattrFlags::empty()).unwrap();
    fleet
}

#[test]
fn each_difference_is_named_and_repaired() {
    let mut fleet = changed_in_every_way();
    let report = fsck(&mut fleet, Events::Lost);
    let expected = [
        ("attribute", "different user.* attributes"),
        ("extra", "not in the replicated log"),
        ("gone", "missing on this disk"),
        ("kind", "a directory instead of a file"),
        ("large", "different content"),
        ("link", "different link target"),
        ("mode", "mode 0600 instead of 0644"),
        ("small", "different content"),
        ("time", "different modification time"),
    ];
    let mut lines = report.repaired.first.clone();
    lines.sort();
    assert_eq!((lines.len(), report.problems.count), (expected.len(), 0), "{report:#?}");
    for (line, (name, how)) in lines.iter().zip(expected) {
        assert!(line.starts_with(&format!("d/{name}: ")) && line.contains(how), "{line}");
    }
    fleet.settle();
    fleet.assert_same();
    let again = fsck(&mut fleet, Events::Lost);
    assert_eq!((again.repaired.count, again.problems.count, again.skipped), (0, 0, 0));
}

#[test]
fn changes_whose_events_are_on_their_way_are_no_differences() {
    let report = fsck(&mut changed_in_every_way(), Events::OnTheirWay);
    assert_eq!((report.repaired.count, report.problems.count), (0, 0), "{report:#?}");
}

#[test]
fn pending_open_and_ignored_files_are_no_differences() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/f", "text");
    share(&mut fleet, 0, ".pickboxignore", "*.tmp\n");
    fleet.hosts[0].write("ignored.tmp", "local");
    fs::rename(fleet.hosts[0].path("d"), fleet.hosts[0].path("e")).unwrap();
    fleet.look(0);
    let _open = File::create(fleet.hosts[0].path("open")).unwrap();
    let report = fsck(&mut fleet, Events::Lost);
    assert_eq!((report.repaired.count, report.problems.count), (0, 0), "{report:#?}");
    assert_eq!(report.skipped, 3, "both names of the directory, and the open file");
}

/// Earlier versions could store a new change time with the old attributes, so that no scan finds the difference.
#[test]
fn a_row_that_hides_a_difference_is_not_trusted() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "text");
    setxattr(fleet.hosts[0].path("f"), "user.note", b"new", XattrFlags::empty()).unwrap();
    let (engine, name) = (fleet.hosts[0].engine(), pickbox_types::name::Name::new("f").unwrap());
    let (id, mut row) = engine.row_at(crate::placed::LocalId::ROOT, &name).unwrap().unwrap();
    row.seen.as_mut().unwrap().stat = engine.disk.folder.root().stat(&name).unwrap();
    engine.set_row(id, Some(&row)).unwrap();
    let report = fsck(&mut fleet, Events::Lost);
    assert_eq!((report.repaired.count, report.problems.count), (1, 0), "{report:#?}");
}

/// The bytes of a large file are compared only after it is read, which may outlast the check, as may its proposal.
#[test]
fn a_missed_large_edit_that_is_not_committed_in_time_is_not_omitted() {
    for is_read in [true, false] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "large", &"a".repeat(40_000));
        fleet.let_the_clock_tick(0);
        let path = fleet.hosts[0].path("large");
        let time = path.metadata().unwrap().modified().unwrap();
        fs::write(&path, "b".repeat(40_000)).unwrap();
        File::open(&path).unwrap().set_modified(time).unwrap();
        fleet.has_slow_offers = !is_read;
        let report = fsck_while(&mut fleet, Events::Lost, |_| {});
        let counts = (report.repaired.count, report.problems.count, report.skipped);
        assert_eq!(counts, if is_read { (0, 1, 0) } else { (0, 0, 1) }, "{report:#?}");
    }
}
