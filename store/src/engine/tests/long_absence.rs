//! A host returns after the cluster has forgotten changes that it has missed.

use std::fs;
use std::os::unix::fs::symlink;

use pickbox_fs::Folder;
use pickbox_types::op::Op;
use pickbox_types::pattern::Pattern;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;

use super::durability::{cut_power, shift_journals};
use super::fleet::{Fleet, Way, rel, share};
use super::tools::{change_attributes, copy_tree, let_the_clock_tick};
use crate::engine::ExistingFilesPolicy::{self, Ask, Discard, Merge};
use crate::engine::FolderRule;

/// How host 1 comes back without the rows of its folder.
#[derive(Clone, Copy, Debug)]
enum Return {
    /// An image of the whole machine, or `--rejoin`.
    Readmitted(Way),
    /// A snapshot of the folder's disk, beside a later index.
    DataDisk,
    /// A copy of the folder, with `--accept-folder`.
    Copy,
}

const RETURNS: [Return; 4] =
    [Return::Readmitted(Way::Log), Return::Readmitted(Way::State), Return::DataDisk, Return::Copy];

/// The names in the state directory of host 1 that begin with a prefix.
fn state_files(fleet: &Fleet, prefix: &str) -> Vec<std::path::PathBuf> {
    let entries = fs::read_dir(fleet.hosts[1].state()).unwrap().map(Result::unwrap);
    let named = entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    named.map(|it| it.path()).collect()
}

fn come_back(fleet: &mut Fleet, how: Return) {
    let_the_clock_tick();
    match how {
        Return::Readmitted(way) => fleet.readmit(1, way),
        Return::DataDisk => {
            let stamp = state_files(fleet, "stamp.").remove(0);
            fs::rename(&stamp, stamp.with_file_name("stamp.1")).unwrap();
            fleet.start(1);
        }
        Return::Copy => {
            let folder = fleet.hosts[1].path("");
            let copy = fleet.hosts[1].state().with_file_name("copy");
            copy_tree(&folder, &copy);
            fs::remove_dir_all(&folder).unwrap();
            fs::rename(copy, folder).unwrap();
            let_the_clock_tick();
            fleet.try_start(1, FolderRule::Accept).unwrap();
        }
    }
}

fn upkeep(fleet: &mut Fleet, op: Op) {
    fleet.hosts[0].engine().propose_upkeep(op);
    fleet.settle();
}

/// All changes so far become older than the history.
fn expire_history(fleet: &mut Fleet) {
    upkeep(fleet, Op::PruneHistory { before_wall_ms: u64::MAX });
    upkeep(fleet, Op::PruneChanges { before_wall_ms: u64::MAX, rows_max: 0 });
    assert!(fleet.hosts[0].engine().index.past().unwrap().was_pruned());
}

fn large(letter: &str) -> String {
    letter.repeat(40_000)
}

/// A cluster with a site, which has been running for longer than its history reaches.
fn site() -> Fleet {
    let mut fleet = Fleet::new(2);
    fleet.hosts[1].existing_files = Ask;
    for directory in ["empty", "plugin"] {
        fs::create_dir(fleet.hosts[0].path(directory)).unwrap();
    }
    for name in ["config", "draft", "index", "plugin/main", "shell"] {
        fleet.hosts[0].write(name, name);
    }
    fleet.hosts[0].write("dump", &large("d"));
    fleet.converge();
    expire_history(&mut fleet);
    fleet
}

/// Deletes, overwrites and renames all but `index`, while host 1 is off.
fn clean_up(fleet: &mut Fleet) {
    let host = &fleet.hosts[0];
    for name in ["dump", "shell"] {
        fs::remove_file(host.path(name)).unwrap();
    }
    for directory in ["empty", "plugin"] {
        fs::remove_dir_all(host.path(directory)).unwrap();
    }
    fs::rename(host.path("draft"), host.path("final")).unwrap();
    fleet.converge();
    share(fleet, 0, "final", "rewritten");
    share(fleet, 0, "config", "new config");
}

/// Host 1 is off, and has missed a clean-up that the cluster has forgotten.
fn forgotten_clean_up() -> Fleet {
    let mut fleet = site();
    fleet.stop(1);
    clean_up(&mut fleet);
    expire_history(&mut fleet);
    fleet
}

const CLEAN: &str = "config final index";

fn names(fleet: &Fleet, at: usize) -> String {
    fleet.hosts[at].tree().into_keys().collect::<Vec<_>>().join(" ")
}

/// The alarm of host 1 that asks for a decision, after all that can happen.
fn question(fleet: &mut Fleet) -> Option<String> {
    fleet.converge();
    let alarms = fleet.hosts[1].engine().store_status().unwrap().alarms;
    alarms.into_iter().find(|it| it.kind == ProblemKind::ExistingFiles).map(|it| it.text)
}

fn restart_with(fleet: &mut Fleet, flag: ExistingFilesPolicy) {
    fleet.stop(1);
    fleet.hosts[1].existing_files = flag;
    fleet.start(1);
}

#[test]
fn what_the_cluster_has_forgotten_waits_for_a_decision() {
    for how in RETURNS {
        let mut fleet = forgotten_clean_up();
        come_back(&mut fleet, how);
        let before = fleet.hosts[1].tree();
        let asked = question(&mut fleet).unwrap_or_else(|| panic!("{how:?}"));
        for words in ["older than the history", "7 of its files", "--merge", "--discard-local"] {
            assert!(asked.contains(words), "{how:?}: {asked}");
        }
        assert_eq!(fleet.hosts[1].tree(), before);
        change_attributes(&fleet.hosts[1].path(""));
        fleet.hosts[1].write("upload", "made after the return");
        restart_with(&mut fleet, Ask);
        assert_eq!(question(&mut fleet), Some(asked), "{how:?}");
        assert_eq!(names(&fleet, 0), CLEAN, "{how:?}");

        restart_with(&mut fleet, Discard);
        assert_eq!(question(&mut fleet), None);
        fleet.assert_same();
        assert_eq!(names(&fleet, 0), format!("{CLEAN} upload"), "{how:?}");
        for name in ["config", "draft", "plugin/main", "shell"] {
            let kept = fs::read_to_string(fleet.hosts[1].state().join("discarded").join(name));
            assert_eq!(kept.unwrap(), name);
        }
    }
}

#[test]
fn a_forgotten_symlink_comes_back_only_with_merge() {
    let mut fleet = site();
    symlink("index", fleet.hosts[0].path("link")).unwrap();
    fleet.converge();
    fleet.stop(1);
    fs::remove_file(fleet.hosts[0].path("link")).unwrap();
    fleet.converge();
    expire_history(&mut fleet);
    come_back(&mut fleet, Return::DataDisk);
    assert!(question(&mut fleet).is_some());
    assert!(!fleet.hosts[0].path("link").is_symlink());
    restart_with(&mut fleet, Merge);
    assert_eq!(question(&mut fleet), None);
    assert!(fleet.hosts[0].path("link").is_symlink());
}

#[test]
fn a_flag_that_is_left_from_the_join_is_no_decision() {
    for flag in [Merge, Discard] {
        let mut fleet = forgotten_clean_up();
        fleet.hosts[1].existing_files = flag;
        come_back(&mut fleet, Return::Readmitted(Way::State));
        fleet.converge();
        restart_with(&mut fleet, flag);
        assert!(question(&mut fleet).unwrap().contains("restart once without it"));
        restart_with(&mut fleet, Ask);
        assert!(!question(&mut fleet).unwrap().contains("restart once without it"));
        assert_eq!(names(&fleet, 0), CLEAN);
        restart_with(&mut fleet, flag);
        assert_eq!(question(&mut fleet), None);
        assert_eq!(fleet.hosts[0].path("shell").exists(), flag == Merge);
    }
}

#[test]
fn an_old_copy_without_a_state_is_not_merged_unasked() {
    let mut fleet = forgotten_clean_up();
    fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    fs::create_dir(fleet.hosts[1].state()).unwrap();
    // The folder has the mark of a former member.
    let mark = fleet.hosts[0].engine().disk.folder.root().mark().unwrap().unwrap();
    Folder::open(&fleet.hosts[1].path("")).unwrap().root().set_mark(&mark).unwrap();
    let_the_clock_tick();
    fleet.start(1);
    assert!(question(&mut fleet).is_some());
    assert_eq!(names(&fleet, 0), CLEAN);
}

/// `rsync -a` leaves the attributes of the folder as they are.
#[test]
fn a_backup_of_folder_and_state_that_is_restored_in_place_is_as_old_as_the_state() {
    let mut fleet = site();
    fleet.checkpoint(1);
    let note = state_files(&fleet, "shown.").remove(0);
    clean_up(&mut fleet);
    expire_history(&mut fleet);
    fleet.stop(1);
    fleet.hosts[1].write("shell", "shell");
    fs::write(note, "").unwrap();
    come_back(&mut fleet, Return::Readmitted(Way::State));
    assert!(question(&mut fleet).is_some());
    assert_eq!(names(&fleet, 0), CLEAN);
}

#[test]
fn a_return_within_the_history_asks_nothing() {
    for how in RETURNS {
        let mut fleet = site();
        fleet.stop(1);
        clean_up(&mut fleet);
        upkeep(&mut fleet, Op::Forget(rel("shell")));
        fleet.hosts[1].write("unsent", "unsent");
        come_back(&mut fleet, how);
        // As the entry point of a container does while the daemon starts.
        let_the_clock_tick();
        change_attributes(&fleet.hosts[1].path(""));
        assert_eq!(question(&mut fleet), None, "{how:?}");
        fleet.assert_same();
        assert_eq!(names(&fleet, 0), format!("{CLEAN} unsent"), "{how:?}");
    }
}

#[test]
fn an_old_folder_with_only_known_and_new_files_asks_nothing() {
    let mut fleet = site();
    fleet.stop(1);
    share(&mut fleet, 0, "news", "news");
    expire_history(&mut fleet);
    come_back(&mut fleet, Return::Readmitted(Way::State));
    let_the_clock_tick();
    fleet.hosts[1].write("upload", "made after the return");
    assert_eq!(question(&mut fleet), None);
    fleet.assert_same();
    assert!(fleet.hosts[0].path("upload").exists());
}

#[test]
fn a_host_that_was_only_off_knows_its_outdated_files_by_its_rows() {
    let mut fleet = forgotten_clean_up();
    fleet.hosts[1].write("unsent", "unsent");
    change_attributes(&fleet.hosts[1].path("shell"));
    fleet.start(1);
    fleet.need_state(1, 0);
    assert_eq!(question(&mut fleet), None);
    fleet.assert_same();
    assert_eq!(names(&fleet, 0), format!("{CLEAN} unsent"));
}

/// The power cut has lost the row of a file that was placed just before it.
#[test]
fn a_file_without_a_row_is_asked_about_if_the_power_cut_is_older_than_the_history() {
    for is_long_ago in [false, true] {
        let mut fleet = site();
        fleet.checkpoint(1);
        cut_power(&mut fleet, 1);
        share(&mut fleet, 0, "late", "late");
        copy_tree(&fleet.hosts[0].path("late"), &fleet.hosts[1].path("late"));
        fs::remove_file(fleet.hosts[0].path("late")).unwrap();
        fleet.converge();
        if is_long_ago {
            expire_history(&mut fleet);
        }
        shift_journals(&fleet.hosts[1], 60);
        let_the_clock_tick();
        fleet.start(1);
        assert_eq!(question(&mut fleet).is_some(), is_long_ago);
        restart_with(&mut fleet, Discard);
        assert_eq!(question(&mut fleet), None);
        fleet.assert_same();
        assert!(!fleet.hosts[0].path("late").exists());
    }
}

#[test]
fn a_last_upload_whose_commit_the_host_never_saw_is_not_sent_again() {
    let mut fleet = site();
    fleet.checkpoint(1);
    fleet.hosts[1].write("upload", "upload");
    fleet.look(1);
    fleet.commit(1);
    fleet.kill(1);
    fleet.converge();
    fs::remove_file(fleet.hosts[0].path("upload")).unwrap();
    fleet.converge();
    expire_history(&mut fleet);
    let_the_clock_tick();
    fleet.start(1);
    fleet.need_state(1, 0);
    assert!(question(&mut fleet).is_some());
    fleet.kill(1);
    fleet.start(1);
    assert!(question(&mut fleet).is_some());
    assert!(!fleet.hosts[0].path("upload").exists());
}

#[test]
fn forgotten_files_in_the_directory_of_another_writer_are_set_aside_without_a_question() {
    let mut fleet = site();
    let writer = vec!["writer=node1".parse().unwrap()];
    let rule = RuleChange::Set(Pattern::parse("/plugin").unwrap(), writer);
    assert!(matches!(fleet.ask(0, Query::ChangeRules(rule)), Answer::Committed(_)));
    fleet.stop(1);
    share(&mut fleet, 0, "plugin/main", "rewritten");
    expire_history(&mut fleet);
    come_back(&mut fleet, Return::Readmitted(Way::State));
    assert_eq!(question(&mut fleet), None);
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("plugin/main"), "rewritten");
    assert!(fleet.hosts[1].state().join("discarded/writer").exists());
}
