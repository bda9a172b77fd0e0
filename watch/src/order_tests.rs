//! The order of the reports when the watcher is behind (P10). As in `tests`, the test moves the clock.

use std::fs::{self, File};

use pickbox_types::name::RelPath;

use crate::tests::{Rig, brief};

/// The reports that come within some time, in their order.
fn reports(rig: &mut Rig, ms: u64) -> Vec<String> {
    rig.looks(ms).iter().map(|look| format!("{}: {}", look.path, brief(&look.seen))).collect()
}

fn with_file(name: &str) -> Rig {
    Rig::with(|folder| fs::write(folder.join(name), "1").unwrap())
}

/// A watcher that has not read the events of `mv old new` yet.
fn after_rename() -> Rig {
    let rig = with_file("old");
    fs::rename(rig.at("old"), rig.at("new")).unwrap();
    rig
}

#[test]
fn a_renamed_file_that_is_written_comes_before_its_former_name() {
    let mut rig = after_rename();
    rig.write("new", "2");
    assert_eq!(reports(&mut rig, 1_000), ["new: 2", "old: gone"]);
}

#[test]
fn a_former_name_waits_a_moment_for_the_writer_of_the_renamed_file() {
    let mut rig = after_rename();
    let _writer = File::create(rig.at("new")).unwrap();
    assert_eq!(reports(&mut rig, 100), [""; 0]);
    assert_eq!(reports(&mut rig, 200), ["old: gone"]);
}

#[test]
fn a_file_that_is_renamed_twice_comes_before_both_former_names() {
    let mut rig = after_rename();
    fs::rename(rig.at("new"), rig.at("last")).unwrap();
    assert_eq!(reports(&mut rig, 1_000), ["last: stat", "new: gone", "old: gone"]);
}

#[test]
fn a_new_file_at_a_former_name_does_not_wait() {
    let mut rig = after_rename();
    rig.write("old", "3");
    rig.write("new", "2");
    assert_eq!(reports(&mut rig, 0), ["old: 3", "new: 2"]);
}

#[test]
fn a_request_does_not_put_a_file_behind_later_ones() {
    let mut rig = Rig::new();
    rig.write("object", "1");
    rig.write("ref", "1");
    rig.watcher.drain(rig.now).unwrap();
    rig.watcher.answer(RelPath::new("object").unwrap(), rig.now);
    assert_eq!(reports(&mut rig, 0), ["object: 1", "ref: 1"]);
}

#[test]
fn a_request_does_not_bring_a_new_version_before_earlier_files() {
    let mut rig = with_file("ref");
    rig.watcher.answer(RelPath::new("ref").unwrap(), rig.now);
    rig.write("object", "2");
    rig.write("next", "2");
    fs::rename(rig.at("next"), rig.at("ref")).unwrap();
    assert!(rig.watcher.hand_on(rig.now));
    assert_eq!(reports(&mut rig, 10), ["object: 2", "ref: 2"]);
}

/// Usually all of this falls into one tick of the clock, so the times of the inode do not show the link.
#[test]
fn a_file_that_is_linked_in_at_once_comes_before_later_ones() {
    let mut rig = Rig::new();
    rig.write("../outside/object", "1");
    fs::hard_link(rig.at("../outside/object"), rig.at("object")).unwrap();
    rig.write("ref", "1");
    assert_eq!(reports(&mut rig, 100), ["object: 1", "ref: 1"]);
}

#[test]
fn a_ref_comes_after_the_objects_of_all_new_directories() {
    let mut rig = Rig::new();
    rig.mkdir("site.git/objects");
    rig.mkdir("site.git/refs/heads");
    rig.pass(0);
    for number in 0..600 {
        let directory = format!("site.git/objects/{:02x}", number % 256);
        rig.mkdir(&directory);
        rig.write(&format!("{directory}/{number}"), "object");
    }
    rig.write("site.git/refs/heads/main.lock", "ref");
    fs::rename(rig.at("site.git/refs/heads/main.lock"), rig.at("site.git/refs/heads/main"))
        .unwrap();
    rig.watcher.drain(rig.now).unwrap();
    while rig.watcher.hand_on(rig.now) {}
    let reports = reports(&mut rig, 0);
    let at = reports.iter().position(|it| it.ends_with(": ref")).unwrap();
    assert_eq!(reports[..at].iter().filter(|it| it.ends_with(": object")).count(), 600);
}

/// The rename comes at each step of the watcher's work on the release, and before it has read the events for it.
#[test]
fn a_link_comes_after_a_release_that_is_renamed_while_it_is_examined() {
    for steps_before in 0..8 {
        for steps_unaware in 1..8 {
            let mut rig = Rig::new();
            rig.mkdir("next");
            if steps_unaware % 2 == 0 {
                rig.pass(0);
            }
            rig.mkdir("next/pages");
            for name in ["next/a", "next/b", "next/pages/c", "next/pages/d"] {
                rig.write(name, "page");
            }
            let step = |rig: &mut Rig| {
                rig.watcher.step_fresh(2, rig.now);
                rig.watcher.hand_on(rig.now);
            };
            rig.watcher.drain(rig.now).unwrap();
            (0..steps_before).for_each(|_| step(&mut rig));
            fs::rename(rig.at("next"), rig.at("r2")).unwrap();
            (0..steps_unaware).for_each(|_| step(&mut rig));
            std::os::unix::fs::symlink("r2", rig.at("link")).unwrap();
            fs::rename(rig.at("link"), rig.at("current")).unwrap();

            let all: Vec<_> = (0..300).flat_map(|_| reports(&mut rig, 1)).collect();
            let at = all.iter().position(|it| it.starts_with("current: ")).unwrap();
            for name in ["a", "b", "c", "d"] {
                assert!(
                    all[..at].iter().any(|it| it.ends_with(&format!("/{name}: page"))),
                    "{name}, after {steps_before} and {steps_unaware} steps: {all:?}"
                );
            }
        }
    }
}
