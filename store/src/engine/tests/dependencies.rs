//! A directory is moved or made readable only after the deletions that were made in it before (P10).

use std::fs;

use pickbox_types::observation::{Hint, Observation, Sighting};
use pickbox_types::requests::{Answer, HoldChoice, Query};

use super::fleet::{Fleet, rel, share};

/// Two hosts with a file in `private/sub`.
fn fleet() -> Fleet {
    let mut fleet = Fleet::new(2);
    fs::create_dir_all(fleet.hosts[0].path("private/sub")).unwrap();
    share(&mut fleet, 0, "private/sub/key", "secret");
    fleet
}

/// Reports a path of the first host, and nothing about deletions.
fn report(fleet: &mut Fleet, path: &str, hint: Hint) {
    let Some(Sighting::Saw(seen)) = fleet.see(0, &rel(path)) else { panic!("{path}") };
    fleet.sight(0, Sighting::Saw(Observation { hint, ..seen }));
}

/// Moves `private/sub` into the open. The watcher adds `doubt` if it has deletions left to report.
fn move_out(fleet: &mut Fleet, doubt: Hint) {
    fs::rename(fleet.hosts[0].path("private/sub"), fleet.hosts[0].path("public")).unwrap();
    report(fleet, "public", Hint::MOVED_HERE.with(Hint::PAIRED).with(doubt));
    // A rename waits a moment for a second one, with which it would be a swap.
    fleet.pass(0, 100);
    // The move is judged again only after the proposal that is in flight.
    step(fleet);
}

/// Commits and delivers entry by entry. The second host must never show the file in the open.
fn step(fleet: &mut Fleet) {
    fleet.commit(0);
    while fleet.deliver(0) {}
    while fleet.deliver(1) {
        assert!(!fleet.hosts[1].path("public/key").exists(), "the deleted file is shown");
    }
}

/// Lets the watcher report the rest, and all changes arrive.
fn finish(fleet: &mut Fleet) {
    step(fleet);
    fleet.look(0);
    (0..4).for_each(|_| step(fleet));
    assert!(fleet.hosts[1].path("public").exists());
    fleet.converge();
    fleet.assert_same();
}

#[test]
fn a_move_waits_for_a_deletion_that_is_not_reported_yet() {
    let mut fleet = fleet();
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    move_out(&mut fleet, Hint::INCOMPLETE);
    let waiting = fleet.hosts[0].engine().store_status().unwrap().waiting;
    assert_eq!(
        waiting[0],
        "public: is waiting until earlier deletions inside it are sent: public/key"
    );
    finish(&mut fleet);
}

#[test]
fn a_move_waits_for_a_deletion_that_awaits_the_check() {
    let mut fleet = fleet();
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    report(&mut fleet, "private/sub/key", Hint::WENT);
    move_out(&mut fleet, Hint::default());
    finish(&mut fleet);
}

#[test]
fn a_move_waits_also_if_another_change_needs_its_name() {
    let mut fleet = fleet();
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    move_out(&mut fleet, Hint::INCOMPLETE);
    fleet.hosts[0].write("private/sub", "a file in its place");
    report(&mut fleet, "private/sub", Hint::WROTE);
    finish(&mut fleet);
}

#[test]
fn a_new_directory_that_is_moved_does_not_bring_its_deleted_files() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("private")).unwrap();
    fleet.look(0);
    fs::create_dir(fleet.hosts[0].path("private/sub")).unwrap();
    fleet.hosts[0].write("private/sub/key", "secret");
    fleet.look(0);
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    move_out(&mut fleet, Hint::INCOMPLETE);
    step(&mut fleet);
    finish(&mut fleet);
}

#[test]
fn a_move_does_not_wait_for_later_deletions() {
    let mut fleet = fleet();
    share(&mut fleet, 0, "private/sub/later", "text");
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    report(&mut fleet, "private/sub/key", Hint::WENT);
    move_out(&mut fleet, Hint::default());
    fleet.calm(0);
    fs::remove_file(fleet.hosts[0].path("public/later")).unwrap();
    report(&mut fleet, "public/later", Hint::WENT);
    (0..2).for_each(|_| step(&mut fleet));
    assert!(fleet.hosts[1].path("public/later").exists());
}

#[test]
fn a_move_above_held_deletions_asks_for_the_decision_and_lets_a_flush_pass() {
    let mut fleet = fleet();
    for number in 0..120 {
        fleet.hosts[0].write(&format!("private/sub/{number}"), &format!("text {number}"));
    }
    fleet.converge();
    for entry in fs::read_dir(fleet.hosts[0].path("private/sub")).unwrap() {
        fs::remove_file(entry.unwrap().path()).unwrap();
    }
    move_out(&mut fleet, Hint::INCOMPLETE);
    fs::create_dir(fleet.hosts[0].path("private/sub")).unwrap();
    fleet.look(0);
    let answer = fleet.ask(0, Query::Flush { below: rel(""), timeout_ms: 60_000 });
    assert!(matches!(&answer, Answer::Partial(partial) if partial.held.count == 121), "{answer:?}");
    assert!(!fleet.hosts[1].path("public").exists());
    let work = fleet.hosts[0].engine().facts_of(&rel("public")).unwrap().pending;
    assert!(work[0].action.as_ref().is_some_and(|it| it.contains("pickbox held")), "{work:?}");
    let _answer = fleet.ask_only(0, Query::Approve(HoldChoice::All));
    finish(&mut fleet);
}

/// A node that starts, or takes over a state, may come to the directory first.
#[test]
fn a_node_that_was_down_removes_the_file_before_it_moves_the_directory() {
    let mut fleet = fleet();
    fleet.stop(1);
    fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
    fleet.look(0);
    fleet.settle_others(1);
    move_out(&mut fleet, Hint::default());
    fleet.settle_others(1);
    fleet.start(1);
    fleet.backlog(1);
    let engine = fleet.hosts[1].engine();
    let directory = engine.index.resolve(&rel("public")).unwrap().unwrap();
    engine.inbound.unplaced.take(directory);
    engine.try_place(directory).unwrap();
    assert!(fleet.hosts[1].path("public").exists() && !fleet.hosts[1].path("public/key").exists());
}

/// An unread file is not queued for its removal, since it may hold an edit.
#[test]
fn a_move_waits_for_a_deleted_file_that_is_unread() {
    for (is_one_entry, is_edited) in [(false, false), (true, false), (false, true)] {
        let mut fleet = fleet();
        if is_edited {
            fleet.hosts[1].write("private/sub/key", "edited");
        }
        let engine = fleet.hosts[1].engine();
        let key = engine.resolve_local(&rel("private/sub/key")).unwrap().unwrap();
        engine.take_as_edit(key).unwrap();
        fs::remove_file(fleet.hosts[0].path("private/sub/key")).unwrap();
        if is_one_entry {
            report(&mut fleet, "private/sub/key", Hint::WENT);
        } else {
            fleet.look(0);
            fleet.settle_others(1);
        }
        move_out(&mut fleet, Hint::default());
        fleet.calm(0);
        fleet.settle_others(1);
        fleet.hosts[0].write("later", "text");
        fleet.look(0);
        fleet.settle_others(1);
        step(&mut fleet);
        fleet.pass(1, 1_000);
        assert!(!fleet.hosts[1].path("public").exists());
        fleet.converge();
        fleet.assert_same();
        let tree = fleet.hosts[1].tree();
        assert!(tree.contains_key("public"));
        assert_eq!(tree.keys().any(|path| path.contains("key")), is_edited, "{tree:?}");
    }
}
