//! Which deletions are reported at once, with the kernel's inotify and a clock of the test.

use std::fs;

use pickbox_types::observation::{Seen, Sighting};

use crate::tests::Rig;

fn rig() -> Rig {
    Rig::with(|folder| {
        fs::create_dir(folder.join("d")).unwrap();
        for name in ["a", "b", "c", "d/f", ".pickboxignore"] {
            fs::write(folder.join(name), "").unwrap();
        }
    })
}

/// Deletes these files, lets `ms` pass, and returns what is reported as gone.
fn gone_after(rig: &mut Rig, names: &[&str], ms: u64) -> Vec<String> {
    for name in names {
        fs::remove_file(rig.at(name)).unwrap();
    }
    let gone = rig.looks(ms).into_iter().filter(|look| look.seen == Seen::Gone);
    gone.map(|look| look.path.to_string()).collect()
}

#[test]
fn a_lone_deletion_leaves_soon_and_those_behind_it_are_gathered() {
    let mut rig = rig();
    assert_eq!(gone_after(&mut rig, &["a"], 20), ["a"]);
    assert!(gone_after(&mut rig, &["b"], 200).is_empty());
    assert!(gone_after(&mut rig, &["c"], 200).is_empty());
    assert_eq!(gone_after(&mut rig, &[], 50), ["b", "c"]);
    rig.watcher.report_deletions_complete();
    assert_eq!(rig.pass(0), [Sighting::DeletionsComplete]);
    assert_eq!(gone_after(&mut rig, &["d/f"], 20), ["d/f"]);
}

#[test]
fn no_deletion_overtakes_a_gathered_one() {
    let mut rig = rig();
    assert!(gone_after(&mut rig, &[".pickboxignore"], 30).is_empty());
    assert!(gone_after(&mut rig, &["a"], 30).is_empty());
}

#[test]
fn none_of_a_quick_series_escapes() {
    assert!(gone_after(&mut rig(), &["a", "b"], 200).is_empty());
}

#[test]
fn a_name_that_is_made_again_by_the_next_command_is_never_gone() {
    let mut rig = rig();
    assert!(gone_after(&mut rig, &["a"], 10).is_empty());
    rig.write("a", "new");
    assert!(gone_after(&mut rig, &[], 300).is_empty());
}

#[test]
fn ignore_rules_wait_for_their_successor() {
    assert!(gone_after(&mut rig(), &[".pickboxignore"], 200).is_empty());
}

#[test]
fn a_directory_does_not_overtake_what_was_moved_out_of_it() {
    let mut rig = rig();
    fs::rename(rig.at("d/f"), rig.at("../outside/f")).unwrap();
    fs::remove_dir(rig.at("d")).unwrap();
    assert!(gone_after(&mut rig, &[], 200).is_empty());
}

/// The directory of the last look has left the folder. What is written there does not belong to the folder.
#[test]
fn an_open_directory_is_not_kept_over_new_events() {
    let mut rig = rig();
    rig.write("d/f", "inside");
    rig.pass(0);
    fs::rename(rig.at("d"), rig.at("../outside/d")).unwrap();
    rig.write("../outside/d/f", "outside");
    assert!(!rig.looks(0).iter().any(|look| matches!(look.seen, Seen::Small { .. })));
}
