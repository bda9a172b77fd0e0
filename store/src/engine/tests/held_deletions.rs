//! Trap T20: too many deletions are held, by the node on which they were made, for a person to
//! decide. The bounds here are lower than those of a daemon.

use std::os::unix::fs::PermissionsExt;

use pickbox_types::brake::{Brake, HistoryRoom};
use pickbox_types::breaker::{HoldRule, WINDOW_MS};
use pickbox_types::observation::{Hint, Sighting};
use pickbox_types::requests::{Answer, HeldFiles, HoldChoice, Query};
use pickbox_types::series::{PAUSE_MS, WAIT_MS_MAX};

use super::fleet::{Fleet, rel, share};
use crate::engine::deletions::rejections::RESTORES_AWAITED_MS;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::ports::HoldLine;

/// Held above 4 files and a quarter.
const RULE: HoldRule = HoldRule::Above { files: 4, percent: 25 };

/// Three nodes; node 2, on which things are deleted, holds early. Ten files, six of them below `d`.
fn fleet() -> Fleet {
    let mut fleet = Fleet::new(3);
    fleet.kill(1);
    fleet.hosts[1].hold_rule = RULE;
    fleet.start(1);
    fleet.settle();
    std::fs::create_dir(fleet.hosts[1].path("d")).unwrap();
    for n in 0..6 {
        fleet.hosts[1].write(&format!("d/{n}"), &format!("below {n}"));
    }
    for n in 0..4 {
        fleet.hosts[1].write(&format!("top{n}"), &format!("top {n}"));
    }
    fleet.converge();
    fleet
}

fn held(fleet: &mut Fleet) -> Vec<HoldLine> {
    let Answer::Held(lines) = fleet.ask(1, Query::Held) else { panic!() };
    lines
}

fn decide(fleet: &mut Fleet, query: Query) -> usize {
    match fleet.ask(1, query) {
        Answer::Decided { count } => count,
        other => panic!("{other:?}"),
    }
}

/// `rm -rf FOLDER/*` on node 2.
fn remove_all(fleet: &mut Fleet) {
    std::fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
    for n in 0..4 {
        std::fs::remove_file(fleet.hosts[1].path(&format!("top{n}"))).unwrap();
    }
    fleet.look(1);
    fleet.settle();
}

/// Trap T20, faults 46 and 47: the folder was emptied; no other node loses a file, from the first
/// one on, and STATUS says what to do.
#[test]
fn an_emptied_folder_is_held_whole() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    remove_all(&mut fleet);
    assert_eq!(fleet.hosts[0].tree(), before);
    assert_eq!(fleet.hosts[2].tree(), before);
    let lines = held(&mut fleet);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert_eq!((lines[0].id.as_str(), lines[0].files, lines[0].directories), ("node2-1", 10, 1));
    let status = fleet.hosts[1].engine().store_status().unwrap();
    assert_eq!((status.held, status.undecided, status.counters.holds), (11, 0, 1));
    let alarm = &status.alarms[0].text;
    assert!(alarm.contains("pickbox approve node2-1"), "{alarm}");
    assert!(alarm.contains("pickbox reject node2-1") && alarm.contains("10 files"), "{alarm}");
}

/// Trap T20, fault 47.
#[test]
fn what_is_approved_is_deleted_everywhere() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    assert_eq!(decide(&mut fleet, Query::Approve(HoldChoice::One("node2-1".into()))), 11);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
    assert!(fleet.hosts[1].engine().store_status().unwrap().alarms.is_empty());
}

/// Trap T20, fault 47.
#[test]
fn what_is_rejected_comes_back() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    remove_all(&mut fleet);
    assert_eq!(decide(&mut fleet, Query::Reject(HoldChoice::All)), 11);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].tree(), before);
    assert!(held(&mut fleet).is_empty());
    std::fs::remove_file(fleet.hosts[1].path("top1")).unwrap();
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree().len(), before.len() - 1, "and single deletions go on");
}

/// The fleet with so many further directories of 40 files below `d`, and the number of its rows.
fn large_tree(directories: usize) -> (Fleet, usize) {
    let mut fleet = fleet();
    for directory in 0..directories {
        std::fs::create_dir(fleet.hosts[1].path(&format!("d/sub{directory}"))).unwrap();
        for file in 0..40 {
            fleet.hosts[1]
                .write(&format!("d/sub{directory}/{file}"), &format!("{directory} {file}"));
        }
    }
    fleet.converge();
    let rows = fleet.hosts[1].tree().len();
    (fleet, rows)
}

/// A tree that takes a dozen slices, since those are small.
fn sliced_tree() -> (Fleet, usize) {
    let (mut fleet, rows) = large_tree(2);
    fleet.hosts[1].engine().deletions.slice_rows = 8;
    (fleet, rows)
}

/// A hold of several slices of the usual size.
fn large_hold() -> (Fleet, usize) {
    let (mut fleet, rows) = large_tree(30);
    remove_all(&mut fleet);
    fleet.finish_slices(rows);
    (fleet, rows)
}

impl Fleet {
    /// Lets node 2 do all of its slices while no time passes. It has to hold so many rows then.
    fn finish_slices(&mut self, rows: usize) {
        for _ in 0..50 {
            self.pass(1, 0);
        }
        assert_eq!(self.hosts[1].engine().pending.held_count(), rows);
    }
}

/// Deletes `d` of a large tree, and makes the first pass after the series has ended. Returns the number of deleted rows.
fn begin_weighing(fleet: &mut Fleet) -> usize {
    std::fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
    fleet.look(1);
    let rows = fleet.hosts[1].engine().pending.weighing_count();
    fleet.pass(1, WAIT_MS_MAX);
    rows
}

#[test]
fn a_large_deletion_is_weighed_and_held_in_slices_and_none_of_it_passes() {
    let (mut fleet, _) = sliced_tree();
    let entries = fleet.log_len();
    let rows = begin_weighing(&mut fleet);
    let mut counts = vec![fleet.hosts[1].engine().pending.held_count()];
    assert_eq!(counts, [0], "it was weighed in one pass");
    for _ in 0..50 {
        fleet.pass(1, 0);
        counts.push(fleet.hosts[1].engine().pending.held_count());
    }
    assert!(counts.windows(2).all(|pair| pair[1] - pair[0] <= 2 * 8), "{counts:?}");
    assert_eq!(counts.last(), Some(&rows));
    fleet.settle();
    assert_eq!(fleet.log_len(), entries);
}

#[test]
fn a_decision_about_a_hold_that_is_being_filled_covers_all_of_it() {
    for is_approved in [true, false] {
        let (mut fleet, all) = sliced_tree();
        let rows = begin_weighing(&mut fleet);
        while fleet.hosts[1].engine().pending.held_count() == 0 {
            fleet.pass(1, 0);
        }
        let engine = fleet.hosts[1].engine();
        assert!(engine.pending.held_count() < rows);
        let choice = HoldChoice::All;
        let answer = if is_approved { engine.approve(&choice) } else { engine.reject(&choice) };
        assert_eq!(answer.unwrap(), Answer::Decided { count: rows });
        fleet.finish_slices(0);
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().len(), if is_approved { all - rows } else { all });
    }
}

/// The survey has seen the copies. They are gone when the deletion is decided.
#[test]
fn copies_that_vanish_during_a_survey_make_up_for_nothing() {
    let (mut fleet, _) = sliced_tree();
    super::tools::copy_tree(&fleet.hosts[1].path("d"), &fleet.hosts[1].path("copy"));
    fleet.converge();
    let before = fleet.hosts[0].tree();
    let rows = begin_weighing(&mut fleet);
    std::fs::remove_dir_all(fleet.hosts[1].path("copy")).unwrap();
    // A walk would let the survey begin anew.
    let gone = fleet.see(1, &rel("copy")).unwrap();
    fleet.sight(1, gone);
    fleet.finish_slices(2 * rows);
    fleet.settle();
    assert_eq!(fleet.hosts[0].tree(), before);
}

#[test]
fn a_flush_waits_for_the_review_that_ends_a_large_hold() {
    let (mut fleet, _) = sliced_tree();
    let saved = fleet.hosts[1].state().with_extension("saved");
    super::tools::copy_tree(&fleet.hosts[1].path("d"), &saved);
    let rows = begin_weighing(&mut fleet);
    fleet.finish_slices(rows);

    std::fs::rename(saved, fleet.hosts[1].path("elsewhere")).unwrap();
    fleet.look(1);
    while fleet.hosts[1].proposed.is_some() {
        fleet.commit(1);
        while fleet.deliver(1) {}
    }
    assert_eq!(fleet.hosts[1].engine().pending.held_count(), rows);
    let answer = fleet.ask_only(1, Query::Flush { below: rel(""), timeout_ms: 600_000 });
    while fleet.answer_asks(1) {}
    assert_eq!(fleet.hosts[1].engine().pending.held_count(), rows, "the review took one pass");
    fleet.finish_slices(0);
    fleet.converge();
    assert!(matches!(answer.try_recv(), Ok(Answer::Flushed(_))));
    assert!(!fleet.hosts[0].path("d").exists());
}

#[test]
fn a_large_hold_is_decided_at_once_and_carried_out_in_slices() {
    for is_approved in [true, false] {
        let (mut fleet, rows) = large_hold();
        let before = fleet.hosts[0].tree();
        let [line] = &held(&mut fleet)[..] else { panic!("one hold") };
        assert_eq!((line.files, line.directories), (1_210, 31));
        assert_eq!(line.paths[..3], ["d/0", "top3", "d/1"].map(rel));

        let engine = fleet.hosts[1].engine();
        let all = HoldChoice::All;
        let answer = if is_approved { engine.approve(&all) } else { engine.reject(&all) };
        assert_eq!(answer.unwrap(), Answer::Decided { count: rows });
        let left: Vec<_> = engine.pending.held_in(1).collect();
        assert!(left.len() > rows / 2, "the request did more than a slice");
        assert!(left.iter().all(|id| engine.flush_rule(*id) == FlushRule::Waits));
        let status = engine.store_status().unwrap();
        assert_eq!((status.held, status.holds.len()), (0, 0));
        assert!(status.undecided >= u64::try_from(left.len()).unwrap());
        assert!(matches!(engine.reject(&all).unwrap(), Answer::NoHold(_)));

        for _ in 0..3 {
            fleet.pass(1, 0);
        }
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree().len(), if is_approved { 0 } else { before.len() });
    }
}

/// Whoever waits after a rejection waits for what comes back, whatever was told before.
#[test]
fn what_is_rejected_is_placed_no_more() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    let engine = fleet.hosts[1].engine();
    let index = engine.index.position().index;
    assert_eq!(engine.placed_index(), index);
    engine.reject(&HoldChoice::All).unwrap();
    assert!(engine.placed_index() < index);
    fleet.settle();
    assert_eq!(fleet.hosts[1].engine().placed_index(), index);
}

/// A closed directory is emptied, and then opened: the others do not open what they still have.
#[test]
fn what_is_deleted_is_not_shown_by_a_new_mode() {
    let mut fleet = fleet();
    let mode = |fleet: &Fleet, at: usize| {
        std::fs::metadata(fleet.hosts[at].path("d")).unwrap().permissions().mode() & 0o777
    };
    let set = |fleet: &Fleet, mode| {
        let mode = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(fleet.hosts[1].path("d"), mode).unwrap();
    };
    set(&fleet, 0o700);
    fleet.look(1);
    fleet.settle();
    for file in std::fs::read_dir(fleet.hosts[1].path("d")).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    for n in 0..4 {
        std::fs::remove_file(fleet.hosts[1].path(&format!("top{n}"))).unwrap();
    }
    fleet.look(1);
    set(&fleet, 0o755);
    fleet.look(1);
    fleet.settle();
    assert!(!held(&mut fleet).is_empty());
    assert_eq!((mode(&fleet, 0), mode(&fleet, 1)), (0o700, 0o755));
    decide(&mut fleet, Query::Approve(HoldChoice::All));
    fleet.converge();
    assert_eq!((mode(&fleet, 0), fleet.hosts[0].tree().len()), (0o755, 1));
}

/// The same where the deletion has to wait on another node: what is to go there was written to meanwhile.
#[test]
fn a_directory_is_not_opened_before_what_was_deleted_is_gone() {
    let mut fleet = fleet();
    let mode = |fleet: &Fleet| {
        std::fs::metadata(fleet.hosts[0].path("d")).unwrap().permissions().mode() & 0o777
    };
    let set = |fleet: &Fleet, mode| {
        let mode = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(fleet.hosts[1].path("d"), mode).unwrap();
    };
    set(&fleet, 0o700);
    fleet.look(1);
    fleet.converge();
    fleet.hosts[0].write("d/1", "an edit on its way");
    fleet.look(0);
    std::fs::remove_file(fleet.hosts[1].path("d/1")).unwrap();
    fleet.look(1);
    fleet.calm(1);
    fleet.commit(1);
    fleet.deliver(1);
    set(&fleet, 0o755);
    fleet.look(1);
    fleet.pass(1, 1_000);
    fleet.commit(1);
    fleet.deliver(1);
    while fleet.deliver(0) {}
    let log = fleet.hosts[1].engine().index.find(&rel("d")).unwrap().unwrap().record.unwrap();
    assert_eq!((log.attributes.mode, mode(&fleet)), (0o755, 0o700));
    assert!(fleet.hosts[0].path("d/1").exists());
    // The edit beats the deletion.
    fleet.converge();
    assert_eq!((mode(&fleet), fleet.hosts[1].read("d/1").as_str()), (0o755, "an edit on its way"));
}

/// The same while no daemon runs: the walk of the next one may tell of the directory long before it tells what is gone.
#[test]
fn what_was_deleted_meanwhile_is_not_shown_by_a_new_mode() {
    let mut fleet = fleet();
    let directory = fleet.hosts[1].path("d");
    let set = |mode| {
        std::fs::set_permissions(&directory, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    set(0o700);
    fleet.look(1);
    fleet.settle();
    fleet.kill(1);
    std::fs::remove_file(directory.join("3")).unwrap();
    set(0o755);
    fleet.start(1);
    while fleet.deliver(1) {}
    let look = fleet.see(1, &rel("d")).unwrap();
    fleet.sight(1, look);
    let there = fleet.hosts[0].path("d");
    let is_open = || there.metadata().unwrap().permissions().mode() & 0o077 != 0;
    for _ in 0..20 {
        fleet.pass(1, 100);
        fleet.commit(1);
        while fleet.deliver(1) || fleet.deliver(0) {
            assert!(!is_open() || !there.join("3").exists());
        }
    }
    fleet.converge();
    assert!(is_open() && !there.join("3").exists());
}

/// The same with a directory that the log does not know yet, of which its node has heard more than of what was in it.
#[test]
fn what_was_deleted_is_not_shown_by_a_new_directory() {
    let mut fleet = fleet();
    let see = |fleet: &mut Fleet, path: &str| {
        let look = fleet.see(1, &rel(path)).unwrap();
        fleet.sight(1, look);
    };
    // As long as a proposal is on its way, the next one gathers.
    fleet.hosts[1].write("first", "x");
    see(&mut fleet, "first");
    let new = fleet.hosts[1].path("new");
    std::fs::create_dir(&new).unwrap();
    let set = |mode| std::fs::set_permissions(&new, std::fs::Permissions::from_mode(mode)).unwrap();
    set(0o700);
    fleet.hosts[1].write("new/secret", "for nobody");
    see(&mut fleet, "new");
    see(&mut fleet, "new/secret");
    std::fs::remove_file(new.join("secret")).unwrap();
    set(0o755);
    see(&mut fleet, "new");
    for _ in 0..3 {
        fleet.commit(1);
        while fleet.deliver(1) {}
    }
    see(&mut fleet, "new/secret");
    fleet.settle();
    let (mode, versions) = (fleet.hosts[0].path("new").metadata().unwrap(), "new/secret");
    assert_eq!(mode.permissions().mode() & 0o777, 0o755);
    assert!(fleet.hosts[0].engine().versions(&rel(versions)).unwrap().is_empty());
}

/// Trap T20: nothing is proposed before the watcher has told all that went together.
#[test]
fn the_first_deletion_waits_for_the_last() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    let mut looks = Vec::new();
    for n in 0..6 {
        let path = format!("d/{n}");
        std::fs::remove_file(fleet.hosts[1].path(&path)).unwrap();
        looks.push(fleet.see(1, &rel(&path)).unwrap());
    }
    let entries = fleet.log_len();
    for look in looks {
        fleet.sight(1, look);
        fleet.commit(1);
    }
    assert_eq!(fleet.log_len(), entries);
    fleet.calm(1);
    fleet.settle();
    assert_eq!(fleet.hosts[2].tree(), before);
    assert_eq!(held(&mut fleet)[0].files, 6);
}

/// Few deletions go at once with the word of the watcher: no timer of the store's own.
#[test]
fn a_single_deletion_waits_for_nothing_more() {
    let mut fleet = fleet();
    std::fs::remove_file(fleet.hosts[1].path("top0")).unwrap();
    let look = fleet.see(1, &rel("top0")).unwrap();
    fleet.sight(1, look);
    fleet.commit(1);
    assert_eq!(fleet.hosts[1].engine().pending.weighing_count(), 1);
    let before = fleet.log_len();
    fleet.calm(1);
    fleet.commit(1);
    assert_eq!(fleet.log_len(), before + 1, "no time has passed");
}

/// Trap T20: a hold outlives the daemon, however that ends, under the same name.
#[test]
fn a_hold_outlives_a_kill_and_a_stop() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    remove_all(&mut fleet);
    let lines = held(&mut fleet);
    // With other bounds it would not be held again: it is remembered, not found anew.
    fleet.hosts[1].hold_rule = HoldRule::Off;
    for round in 0..3 {
        if round == 1 {
            fleet.stop(1);
        } else {
            fleet.kill(1);
        }
        fleet.start(1);
        fleet.converge();
        assert_eq!(held(&mut fleet), lines, "round {round}");
        assert_eq!(fleet.hosts[0].tree(), before);
        fleet.checkpoint(1);
    }
    assert_eq!(decide(&mut fleet, Query::Approve(HoldChoice::All)), 11);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
}

/// Trap T20: an accident that a restart comes into: what goes after it is held with what went before,
/// though it would be few by itself.
#[test]
fn what_goes_after_a_restart_joins_the_hold() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    std::fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(held(&mut fleet)[0].files, 6);
    fleet.kill(1);
    fleet.start(1);
    fleet.converge();
    (0..3).for_each(|n| std::fs::remove_file(fleet.hosts[1].path(&format!("top{n}"))).unwrap());
    fleet.look(1);
    fleet.settle();
    let lines = held(&mut fleet);
    assert_eq!((lines.len(), lines[0].id.as_str(), lines[0].files), (1, "node2-1", 9));
    assert_eq!(fleet.hosts[0].tree(), before);
    // Somebody has looked: the window ends.
    assert_eq!(decide(&mut fleet, Query::Approve(HoldChoice::All)), 10);
    std::fs::remove_file(fleet.hosts[1].path("top3")).unwrap();
    fleet.converge();
    assert!(held(&mut fleet).is_empty());
    fleet.assert_same();
}

/// Trap T20: nobody is asked twice, also if the daemon is killed right after the answer.
#[test]
fn an_approval_outlives_a_kill() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    let answer = fleet.ask_only(1, Query::Approve(HoldChoice::All));
    assert_eq!(answer.try_recv().unwrap(), Answer::Decided { count: 11 });
    fleet.kill(1);
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
}

/// Traps T12 and T20: an edit beats a deletion, held or not; the others stay held.
#[test]
fn an_edit_elsewhere_takes_a_file_out_of_the_hold() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    share(&mut fleet, 0, "d/3", "edited");
    share(&mut fleet, 0, "d/new", "made");
    assert_eq!(fleet.hosts[1].read("d/3"), "edited");
    assert_eq!(fleet.hosts[1].read("d/new"), "made");
    let lines = held(&mut fleet);
    assert_eq!((lines[0].files, lines[0].directories), (9, 0), "{lines:?}");
    assert_eq!(decide(&mut fleet, Query::Approve(HoldChoice::All)), 9);
    fleet.converge();
    fleet.assert_same();
    let left: Vec<_> = fleet.hosts[2].tree().into_keys().collect();
    assert_eq!(left, ["d", "d/3", "d/new"]);
}

/// Traps T8 and T20: `rm -rf build && make`: what is made again was replaced, not deleted.
#[test]
fn what_is_made_again_is_held_no_more() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    std::fs::create_dir(fleet.hosts[1].path("d")).unwrap();
    for n in 0..3 {
        fleet.hosts[1].write(&format!("d/{n}"), "built again");
    }
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[0].read("d/2"), "built again");
    assert_eq!(held(&mut fleet)[0].files, 7);
    for n in 3..6 {
        fleet.hosts[1].write(&format!("d/{n}.new"), "under another name");
    }
    for n in 0..4 {
        fleet.hosts[1].write(&format!("top{n}"), &format!("top {n}"));
    }
    fleet.converge();
    fleet.assert_same();
    assert!(held(&mut fleet).is_empty());
    assert_eq!(fleet.hosts[2].tree().len(), 11, "no conflict copies");
}

/// Trap T20: what was deleted elsewhere too needs no decision.
#[test]
fn what_others_delete_too_is_held_no_more() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    for n in 0..4 {
        std::fs::remove_file(fleet.hosts[0].path(&format!("top{n}"))).unwrap();
    }
    fleet.look(0);
    fleet.settle();
    assert_eq!(held(&mut fleet)[0].files, 6);
}

/// Trap T20: one after the other is the same as at once; what goes later belongs to the same hold.
#[test]
fn slow_deletions_are_held_once_they_are_too_many() {
    let mut fleet = fleet();
    for path in ["top0", "top1", "top2", "top3", "d/0", "d/1", "d/2", "d/3", "d/4"] {
        std::fs::remove_file(fleet.hosts[1].path(path)).unwrap();
        fleet.look(1);
        fleet.settle();
    }
    let lines = held(&mut fleet);
    assert_eq!((lines.len(), lines[0].files), (1, 2), "{lines:?}");
    assert_eq!(fleet.hosts[0].tree().len(), 4, "a few pass while `d` keeps as many");
    assert_eq!(decide(&mut fleet, Query::Reject(HoldChoice::All)), 9);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree().len(), 11, "those that passed are back too");
}

/// Trap T20: a tree that is moved out of the folder is deleted for the others.
#[test]
fn what_is_moved_out_of_the_folder_is_held() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    let away = fleet.hosts[1].path("").with_file_name("away");
    std::fs::rename(fleet.hosts[1].path("d"), &away).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(held(&mut fleet)[0].files, 6);
    assert_eq!(fleet.hosts[0].tree(), before);
    std::fs::rename(&away, fleet.hosts[1].path("d")).unwrap();
    fleet.converge();
    fleet.assert_same();
    assert!(held(&mut fleet).is_empty());
}

/// Traps T3 and T20: a moved inode is looked for before anything counts as deleted, also when a
/// walk meets its old place first. The files keep their history.
#[test]
fn what_was_moved_while_the_daemon_was_down_is_no_deletion() {
    let mut fleet = fleet();
    fleet.kill(1);
    std::fs::create_dir(fleet.hosts[1].path("z")).unwrap();
    for n in 0..6 {
        let (from, to) = (format!("d/{n}"), format!("z/{n}"));
        std::fs::rename(fleet.hosts[1].path(&from), fleet.hosts[1].path(&to)).unwrap();
    }
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert!(held(&mut fleet).is_empty());
    assert_eq!(fleet.hosts[0].read("z/5"), "below 5");
    let log = fleet.ask(0, Query::Log(rel("d/5")));
    assert_eq!(log, Answer::NotFound, "renamed, not deleted");
}

/// Trap T20: deletions made while the daemon was down are weighed when the first walk is over.
#[test]
fn what_was_deleted_while_the_daemon_was_down_is_held() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    fleet.kill(1);
    std::fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
    fleet.start(1);
    fleet.settle();
    assert_eq!(held(&mut fleet)[0].files, 6);
    assert_eq!(fleet.hosts[0].tree(), before);
}

/// Trap T20: a client that deletes one file after another means it.
#[test]
fn deletions_by_clients_are_not_held() {
    let mut fleet = fleet();
    for n in 0..6 {
        let path = rel(&format!("d/{n}"));
        assert!(matches!(fleet.ask(1, Query::Remove { path }), Answer::Committed(_)));
    }
    fleet.converge();
    fleet.assert_same();
    assert!(held(&mut fleet).is_empty());
}

/// Trap T20: to empty files is not to delete them: the versions before are in the history.
#[test]
fn emptied_files_are_edits() {
    let mut fleet = fleet();
    for n in 0..6 {
        fleet.hosts[1].write(&format!("d/{n}"), "");
    }
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("d/0"), "");
}

fn hold(id: &str) -> HoldChoice {
    HoldChoice::One(id.to_owned())
}

#[test]
fn a_hold_is_approved_and_rejected_from_another_node() {
    let mut fleet = fleet();
    let before = fleet.hosts[0].tree();
    remove_all(&mut fleet);
    assert_eq!(fleet.ask(0, Query::Reject(hold("node2-1"))), Answer::Decided { count: 11 });
    fleet.converge();
    assert_eq!(fleet.hosts[1].tree(), before);
    remove_all(&mut fleet);
    assert_eq!(fleet.ask(2, Query::Approve(hold("node2-2"))), Answer::Decided { count: 11 });
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
}

/// Scripts of 0.2.0 rely on it: only an id with the name of another node reaches that node.
#[test]
fn a_decision_that_does_not_name_the_hold_leaves_it_alone() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    for (choice, expected) in [
        (HoldChoice::All, "nothing is held on node1"),
        (hold("1"), "node1 has no hold 1"),
        (hold("node2-7"), "node2 has no hold node2-7"),
        (hold("node3-1"), "node3 has no hold node3-1"),
        (hold("node9-1"), "no host is named node9"),
    ] {
        for query in [Query::Approve(choice.clone()), Query::Reject(choice)] {
            let answer = fleet.ask(0, query);
            assert!(matches!(&answer, Answer::NoHold(why) if why.contains(expected)), "{answer:?}");
        }
    }
    assert_eq!(held(&mut fleet)[0].files, 10);
}

#[test]
fn a_decision_is_not_kept_for_a_node_that_is_offline() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    // A status from before the stop must not count.
    fleet.ask(0, Query::Cluster);
    fleet.stop(1);
    let answer = fleet.ask(0, Query::Approve(hold("node2-1")));
    assert!(
        matches!(&answer, Answer::Unreachable(why) if why.contains("node2 is offline")),
        "{answer:?}"
    );
    fleet.start(1);
    fleet.settle();
    assert_eq!(held(&mut fleet)[0].files, 10);
}

#[test]
fn a_node_that_has_not_caught_up_does_not_deny_its_hold() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    fleet.stop(1);
    fleet.start(1);
    let answer = fleet.hosts[1].engine().approve(&hold("node2-1")).unwrap();
    assert!(
        matches!(&answer, Answer::NoHold(why) if why.contains("has just started")),
        "{answer:?}"
    );
    fleet.settle();
    assert_eq!(decide(&mut fleet, Query::Approve(hold("node2-1"))), 11);
}

/// Asks node 1 to approve the hold of node 2. The status of node 2 arrives as `alter` leaves it, and all later
/// messages are lost.
fn approve_over_a_bad_link(alter: fn(&mut Vec<u8>)) -> Answer {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    fleet.wire = Some(std::collections::VecDeque::new());
    let answer = fleet.ask_only(0, Query::Approve(hold("node2-1")));
    for is_status in [false, true] {
        for mut letter in fleet.wire.replace(std::collections::VecDeque::new()).unwrap() {
            if is_status && letter.from == 1 {
                alter(&mut letter.bytes);
            }
            fleet.carry(letter);
        }
    }
    fleet.pass(0, 10_000);
    answer.try_recv().unwrap()
}

#[test]
fn a_decision_without_an_answer_has_an_unknown_outcome() {
    let answer = approve_over_a_bad_link(|_| ());
    assert!(
        matches!(&answer, Answer::TimedOut(why) if why.contains("may or may not")),
        "{answer:?}"
    );
}

/// `--hold-deletes off`.
#[test]
fn a_node_may_be_told_to_hold_nothing() {
    let mut fleet = fleet();
    fleet.kill(1);
    fleet.hosts[1].hold_rule = HoldRule::Off;
    fleet.start(1);
    remove_all(&mut fleet);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().is_empty());
}

/// Traps T20 and T28: a flush does not wait for a person; it says what it leaves behind.
#[test]
fn a_flush_names_what_is_held() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    fleet.hosts[1].write("new", "new");
    let answer = fleet.ask(1, Query::Flush { below: rel(""), timeout_ms: 60_000 });
    let Answer::Partial(partial) = answer else { panic!("{answer:?}") };
    assert_eq!((partial.held.count, partial.open.count), (11, 0), "{partial:?}");
    assert!(!partial.held.paths.is_empty());
    let answer = fleet.ask(1, Query::Flush { below: rel("d"), timeout_ms: 60_000 });
    assert!(matches!(&answer, Answer::Partial(partial) if partial.held.count == 7), "{answer:?}");
    let answer = fleet.ask(1, Query::Flush { below: rel("new"), timeout_ms: 60_000 });
    assert!(matches!(answer, Answer::Flushed(_)), "{answer:?}");
}

/// The first file of `rm -r` was committed as a lone deletion. One that was deleted on purpose before stays deleted.
#[test]
fn the_file_that_escaped_a_hold_comes_back_with_it() {
    let mut fleet = fleet();
    let remove = |fleet: &mut Fleet, path: &str| {
        std::fs::remove_file(fleet.hosts[1].path(path)).unwrap();
        let look = fleet.see(1, &rel(path)).unwrap();
        fleet.sight(1, look);
    };
    remove(&mut fleet, "top0");
    fleet.converge();
    fleet.pass(1, PAUSE_MS);
    let before = fleet.hosts[0].tree();
    remove(&mut fleet, "d/0");
    fleet.calm(1);
    fleet.settle();
    assert!(!fleet.hosts[0].path("d/0").exists());
    (1..6).for_each(|n| remove(&mut fleet, &format!("d/{n}")));
    fleet.calm(1);
    fleet.settle();
    assert_eq!(decide(&mut fleet, Query::Reject(HoldChoice::All)), 6);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].tree(), before);
}

/// The first file did not count, because it had a copy then. A copy that was deleted on purpose before stays deleted.
#[test]
fn an_escaped_file_comes_back_although_it_had_a_copy() {
    for (first, pause_ms) in [("d/copy", PAUSE_MS), ("e/copy", 0)] {
        let mut fleet = fleet();
        let remove = |fleet: &mut Fleet, path: &str| {
            std::fs::remove_file(fleet.hosts[1].path(path)).unwrap();
            let look = fleet.see(1, &rel(path)).unwrap();
            fleet.sight(1, look);
        };
        std::fs::create_dir(fleet.hosts[1].path("e")).unwrap();
        for path in [first, "spare"] {
            share(&mut fleet, 1, path, "below 5");
        }
        remove(&mut fleet, "spare");
        fleet.converge();
        fleet.pass(1, PAUSE_MS);
        let before = fleet.hosts[0].tree();
        remove(&mut fleet, first);
        fleet.calm(1);
        fleet.commit(1);
        while fleet.deliver(0) {}
        assert!(!fleet.hosts[0].path(first).exists());
        fleet.pass(1, pause_ms);
        (0..6).for_each(|n| remove(&mut fleet, &format!("d/{n}")));
        fleet.calm(1);
        fleet.settle();
        assert_eq!(decide(&mut fleet, Query::Reject(HoldChoice::All)), 7, "{first}");
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].tree(), before);
    }
}

/// Node2 holds 6 deletions, and 40 escaped: more than one restore takes. Also returns the tree before.
fn hold_after_many_escaped() -> (Fleet, std::collections::BTreeMap<String, String>) {
    let mut fleet = fleet();
    let remove = |fleet: &mut Fleet, path: &str| {
        std::fs::remove_file(fleet.hosts[1].path(path)).unwrap();
        let look = fleet.see(1, &rel(path)).unwrap();
        fleet.sight(1, look);
    };
    (0..40).for_each(|n| fleet.hosts[1].write(&format!("early{n}"), &n.to_string()));
    fleet.converge();
    let before = fleet.hosts[0].tree();
    fleet.hosts[1].engine().deletions.held.rule = HoldRule::Above { files: 42, percent: 25 };
    (0..40).for_each(|n| remove(&mut fleet, &format!("early{n}")));
    fleet.converge();
    (0..6).for_each(|n| remove(&mut fleet, &format!("d/{n}")));
    fleet.calm(1);
    fleet.settle();
    (fleet, before)
}

#[test]
fn a_rejection_from_any_node_restores_and_counts_the_files_that_escaped() {
    for asked in [0, 1] {
        let (mut fleet, before) = hold_after_many_escaped();
        assert_eq!(fleet.ask(asked, Query::Reject(hold("node2-1"))), Answer::Decided { count: 46 });
        assert_eq!(fleet.hosts[0].tree(), before);
    }
}

#[test]
fn a_flush_waits_for_a_restore_that_outlasts_the_answer_to_the_rejection() {
    let (mut fleet, before) = hold_after_many_escaped();
    let rejected = fleet.ask_only(1, Query::Reject(HoldChoice::All));
    assert!(rejected.try_recv().is_err());
    fleet.pass(1, RESTORES_AWAITED_MS);
    assert_eq!(rejected.try_recv(), Ok(Answer::Decided { count: 46 }));
    let flushed = fleet.ask_only(1, Query::Flush { below: rel("early0"), timeout_ms: 60_000 });
    let other = fleet.ask_only(1, Query::Flush { below: rel("top0"), timeout_ms: 60_000 });
    while fleet.answer_asks(1) {}
    assert!(matches!(other.try_recv(), Ok(Answer::Flushed(_))));
    assert!(flushed.try_recv().is_err(), "nothing is committed yet");
    fleet.converge();
    assert!(matches!(flushed.try_recv(), Ok(Answer::Flushed(_))));
    assert_eq!(fleet.hosts[0].tree(), before);
}

#[test]
fn any_node_lists_all_files_of_a_hold() {
    let mut fleet = fleet();
    remove_all(&mut fleet);
    for at in [0, 1] {
        let answer = fleet.ask(at, Query::HeldFiles { hold: "node2-1".to_owned(), skip: 5 });
        let paths = ["d/5", "top0", "top1", "top2", "top3"].map(rel).to_vec();
        assert_eq!(answer, Answer::HeldFiles(HeldFiles { paths, more: false }));
    }
}

#[test]
fn a_flush_decides_a_series_at_once() {
    let mut fleet = fleet();
    (0..3).for_each(|n| std::fs::remove_file(fleet.hosts[1].path(&format!("d/{n}"))).unwrap());
    fleet.look(1);
    assert!(fleet.hosts[1].proposed.is_none(), "more may follow");
    let flushed = fleet.ask_only(1, Query::Flush { below: rel(""), timeout_ms: 60_000 });
    for _ in 0..4 {
        fleet.answer_asks(1);
        fleet.commit(1);
        while fleet.deliver(1) {}
    }
    assert!(matches!(flushed.try_recv(), Ok(Answer::Flushed(_))), "no time has passed");
}

/// P10: `rm current; ln -s NEW current` must not leave other nodes without a link.
#[test]
fn a_symlink_that_is_deleted_alone_waits_for_a_successor() {
    let mut fleet = fleet();
    std::os::unix::fs::symlink("d", fleet.hosts[1].path("current")).unwrap();
    fleet.converge();
    std::fs::remove_file(fleet.hosts[1].path("current")).unwrap();
    let Some(Sighting::Saw(mut look)) = fleet.see(1, &rel("current")) else { panic!() };
    look.hint = Hint::WENT.with(Hint::LONE);
    fleet.tell(1, Sighting::Saw(look));
    assert!(fleet.hosts[1].engine().outbound.in_flight.is_none());
    fleet.pass(1, 1_000);
    fleet.settle();
    assert!(!fleet.hosts[0].path("current").exists());
}

/// The histories are as full as before, so further overwrites would push old versions out.
#[test]
fn approving_deletions_does_not_let_the_overwrites_of_another_hold_go_on() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    fleet.hosts[1].hold_rule = RULE;
    fleet.start(1);
    fleet.settle();
    let write = |fleet: &mut Fleet, numbers: std::ops::Range<u32>, text: &str| {
        for number in numbers {
            fleet.hosts[1].write(&format!("top{number}"), &format!("{text} {number}"));
        }
        fleet.converge();
    };
    std::fs::create_dir(fleet.hosts[1].path("d")).unwrap();
    for number in 0..6 {
        fleet.hosts[1].write(&format!("d/{number}"), &format!("below {number}"));
    }
    write(&mut fleet, 0..12, "old");
    // As the last run would have stored a small history.
    let count = (Brake::default(), HistoryRoom { bytes: 1 << 30, versions: 8 }, 0_u64);
    let engine = fleet.hosts[1].engine();
    engine.set_meta("overwrites", &postcard::to_vec(&count).unwrap()).unwrap();
    engine.load_overwrites().unwrap();
    let held_files =
        |fleet: &mut Fleet| held(fleet).iter().map(|line| line.files).collect::<Vec<_>>();

    std::fs::remove_dir_all(fleet.hosts[1].path("d")).unwrap();
    fleet.converge();
    fleet.pass(1, WINDOW_MS + 1);
    write(&mut fleet, 0..10, "overwritten");
    assert_eq!(held_files(&mut fleet), [6, 2]);
    decide(&mut fleet, Query::Approve(HoldChoice::One("node2-1".into())));
    write(&mut fleet, 10..11, "overwritten");
    assert_eq!(fleet.hosts[0].read("top10"), "old 10");
    assert_eq!(held_files(&mut fleet), [3]);

    fleet.ask(1, Query::Approve(HoldChoice::All));
    write(&mut fleet, 11..12, "overwritten");
    fleet.assert_same();
}
