//! A power outage takes a host back to a moment of which it has no rows. What it had placed then is never sent.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Observation, Seen, Sighting};
use rustix::io::Errno;

use super::durability::{cut_power, shift_journals, tear};
use super::fleet::{Fleet, rel, share};
use crate::engine::gates::{Activity, Halt};

/// Host 1 has lost its power after a deployment, and is back at the moment before the swap.
fn cut_in_a_deployment() -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.checkpoint(1);
    let writer = &fleet.hosts[0];
    fs::create_dir_all(writer.path("new/empty")).unwrap();
    writer.write("new/index", "the next release");
    writer.write("new/.pickboxignore", "/key\n");
    writer.write("large", &"large".repeat(10_000));
    symlink("new", writer.path("link")).unwrap();
    share(&mut fleet, 0, "flag", "soon");
    let (names, moment) = (["new", "large", "link", "flag"], fleet.hosts[1].state().join("moment"));
    fs::create_dir(&moment).unwrap();
    let paths = names.map(|name| fleet.hosts[1].path(name));
    assert!(Command::new("cp").arg("-a").args(paths).arg(&moment).status().unwrap().success());
    fs::rename(fleet.hosts[0].path("new"), fleet.hosts[0].path("site")).unwrap();
    for name in &names[1..] {
        fs::remove_file(fleet.hosts[0].path(name)).unwrap();
    }
    fleet.converge();
    cut_power(&mut fleet, 1);
    let host = &fleet.hosts[1];
    fs::remove_dir_all(host.path("site")).unwrap();
    for name in names {
        fs::rename(moment.join(name), host.path(name)).unwrap();
    }
    tear(host, "flag", "");
    tear(host, "new/index", "\0\0\0\0");
    shift_journals(host, 60);
    fleet
}

#[test]
fn nothing_that_the_daemon_had_placed_is_sent() {
    for is_killed in [false, true] {
        let mut fleet = cut_in_a_deployment();
        let before = fleet.hosts[0].tree();
        fleet.start(1);
        if is_killed {
            fleet.commit(1);
            while fleet.deliver(1) {}
            fleet.walk(1);
            fleet.kill(1);
            fleet.start(1);
        }
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree(), before);
    }
}

#[test]
fn what_users_wrote_among_it_is_sent_unless_it_was_ignored() {
    let mut fleet = cut_in_a_deployment();
    for name in ["flag", "new/upload", "new/key"] {
        fleet.hosts[1].write(name, "mine");
    }
    fleet.start(1);
    fleet.converge();
    let names: Vec<_> = fleet.hosts[0].tree().into_keys().collect();
    assert_eq!(
        names,
        ["flag", "site", "site/.pickboxignore", "site/empty", "site/index", "site/upload"]
    );
    assert_eq!(fleet.hosts[1].read("site/key"), "mine");
}

/// Seed 20270108721: a save in place kept its time and lost its bytes, and no version has that time. Once a checkpoint
/// has synced a later version, only a user can have brought the former bytes back, so they are set aside.
#[test]
fn former_bytes_under_a_new_time_do_not_replace_an_unsynced_version() {
    for is_synced in [false, true] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 1, "f", "older");
        fleet.checkpoint(1);
        share(&mut fleet, 1, "f", "between");
        if is_synced {
            fleet.checkpoint(1);
        }
        share(&mut fleet, 1, "f", "newer");
        cut_power(&mut fleet, 1);
        let host = &fleet.hosts[1];
        host.write("f", "older");
        let unknown_time = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000);
        fs::File::open(host.path("f")).unwrap().set_modified(unknown_time).unwrap();
        shift_journals(host, 60);
        fleet.start(1);
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].read("f"), "newer");
        assert_eq!(fleet.hosts[1].engine().set_aside_alarm().is_some(), is_synced);
        assert_eq!(fleet.hosts[0].tree().len(), 1);
    }
}

#[test]
fn nothing_is_placed_or_proposed_before_the_scan_has_ended() {
    let mut fleet = cut_in_a_deployment();
    fleet.start(1);
    fleet.commit(1);
    while fleet.deliver(1) {}
    fleet.hosts[1].write("mine", "written during the scan");
    let look = fleet.see(1, &rel("mine")).unwrap();
    fleet.tell(1, look);
    let engine = fleet.hosts[1].engine();
    assert_eq!(engine.gates().check(Activity::Place), Err(Halt::Recovering));
    let waiting = engine.waiting(usize::MAX).unwrap();
    let why = "mine: is waiting because the host is checking its folder after a power cut";
    assert!(waiting.iter().any(|line| line == why), "{waiting:?}");
    fleet.converge();
    assert_eq!(fleet.hosts[0].read("mine"), "written during the scan");
}

/// After a crash under systemd the folder is mounted anew, which looks like a power outage.
#[test]
fn what_is_made_again_after_a_crash_is_a_users() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("lock")).unwrap();
    fleet.converge();
    fs::remove_dir(fleet.hosts[0].path("lock")).unwrap();
    fleet.converge();
    cut_power(&mut fleet, 1);
    shift_journals(&fleet.hosts[1], -1);
    fs::create_dir(fleet.hosts[1].path("lock")).unwrap();
    let has_birth_time = fleet.hosts[1].path("lock").metadata().unwrap().created().is_ok();
    fleet.start(1);
    fleet.converge();
    let disk = &fleet.hosts[1].engine().disk;
    let can_tell = has_birth_time && disk.folder.root().is_ordered_with(&disk.state.dir().unwrap());
    assert_eq!(fleet.hosts[0].path("lock").exists(), can_tell);
}

/// Archives give all versions one time, so nothing shows that the disk has a later one than the row.
#[test]
fn a_torn_version_with_the_time_of_a_deleted_one_is_not_sent() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "synced");
    fleet.checkpoint(1);
    cut_power(&mut fleet, 1);
    tear(&fleet.hosts[1], "f", "");
    fs::remove_file(fleet.hosts[0].path("f")).unwrap();
    fleet.converge();
    fleet.start(1);
    fleet.converge();
    assert!(fleet.hosts.iter().all(|host| host.tree().is_empty()));
}

/// The row equals the log, but may be from before both renames.
#[test]
fn a_file_that_was_renamed_and_back_is_not_deleted() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "a", "text");
    fleet.checkpoint(1);
    for (from, to) in [("a", "b"), ("b", "a")] {
        fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
        fleet.converge();
    }
    cut_power(&mut fleet, 1);
    shift_journals(&fleet.hosts[1], -1);
    fs::remove_file(fleet.hosts[1].path("a")).unwrap();
    fleet.start(1);
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("a"), "text");
}

/// Starts host 1, whose first scan finds nothing but a mount on the directory `d`, and makes a checkpoint.
fn start_with_a_mount(fleet: &mut Fleet) {
    fleet.start(1);
    fleet.commit(1);
    while fleet.deliver(1) {}
    let Some(Sighting::Saw(look)) = fleet.see(1, &rel("d")) else { panic!() };
    let names = vec![Name::new("d").unwrap()];
    let listed = Sighting::Listed { dir: RelPath::root(), ino: look.dir_ino, names };
    fleet.sight(1, Sighting::WalkStarted(RelPath::root()));
    fleet.sight(1, Sighting::Saw(Observation { seen: Seen::Unreadable(Errno::XDEV), ..look }));
    fleet.sight(1, listed);
    fleet.tell(1, Sighting::WalkDone { top: RelPath::root(), complete: true });
    assert!(fleet.hosts[1].engine().has_scanned());
    fleet.checkpoint(1);
}

/// The outage has undone a deletion there. The file has no row, so no suspect keeps the outage open.
#[test]
fn what_a_mount_hid_during_the_scan_is_not_sent() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/stays", "text");
    fleet.checkpoint(1);
    share(&mut fleet, 0, "d/deleted", "old");
    let modified = fleet.hosts[1].path("d/deleted").metadata().unwrap().modified().unwrap();
    fs::remove_file(fleet.hosts[0].path("d/deleted")).unwrap();
    fleet.converge();
    cut_power(&mut fleet, 1);
    fleet.hosts[1].write("d/deleted", "old");
    fs::File::open(fleet.hosts[1].path("d/deleted")).unwrap().set_modified(modified).unwrap();
    shift_journals(&fleet.hosts[1], 60);
    start_with_a_mount(&mut fleet);
    // The mount is gone.
    fleet.converge();
    fleet.assert_same();
    assert!(!fleet.hosts[0].path("d/deleted").exists());
    fleet.checkpoint(1);
    assert!(fleet.hosts[1].engine().open_outage().unwrap().is_none());
}

#[test]
fn a_mount_on_an_empty_directory_keeps_no_outage_open() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    fleet.checkpoint(1);
    cut_power(&mut fleet, 1);
    start_with_a_mount(&mut fleet);
    assert!(fleet.hosts[1].engine().open_outage().unwrap().is_none());
}
