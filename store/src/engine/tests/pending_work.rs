//! Pending work has one reason, drains by itself or names an action, and never repeats unnoticed.

use std::fs::{self, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use pickbox_types::requests::{Answer, Query, Scope};
use pickbox_types::why::{PendingWork, Reason};

use super::fleet::{Fleet, rel, share};
use crate::engine::pending::Headway;
use crate::engine::pending::repeats::{REPEATS_MAX, REST_MS};
use crate::engine::ports::StoreStatus;

fn status(fleet: &mut Fleet, at: usize) -> StoreStatus {
    fleet.hosts[at].engine().store_status().unwrap()
}

fn pending(fleet: &mut Fleet, at: usize, path: &str) -> Vec<PendingWork> {
    fleet.hosts[at].engine().facts_of(&rel(path)).unwrap().pending
}

fn set_pause(fleet: &mut Fleet, at: usize, why: Option<&str>) {
    let answer = fleet.ask_only(at, Query::SetPause(Scope::Here, why.map(str::to_owned)));
    assert!(matches!(answer.try_recv(), Ok(Answer::PauseChanged(_))));
}

fn rename(fleet: &mut Fleet, at: usize, from: &str, to: &str) {
    fs::rename(fleet.hosts[at].path(from), fleet.hosts[at].path(to)).unwrap();
    let look = fleet.see_moved(at, &rel(to)).unwrap();
    fleet.tell(at, look);
}

fn chmod(fleet: &mut Fleet, at: usize, path: &str, mode: u32) {
    fs::set_permissions(fleet.hosts[at].path(path), Permissions::from_mode(mode)).unwrap();
    fleet.look(at);
}

#[test]
fn a_deletion_on_a_paused_node_has_one_reason() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "gone", "text");
    set_pause(&mut fleet, 0, Some("test"));
    fs::remove_file(fleet.hosts[0].path("gone")).unwrap();
    fleet.look(0);
    fleet.pass(0, 14_000);
    let status = status(&mut fleet, 0);
    assert_eq!(status.undecided, 1);
    assert_eq!(
        status.waiting,
        ["gone: is waiting because the host is paused: run `pickbox resume`"]
    );
    assert!(status.alarms[0].text.contains("1 local changes"), "{:?}", status.alarms);
    let [work] = &pending(&mut fleet, 0, "gone")[..] else { panic!("one reason") };
    assert_eq!(work.action.as_deref(), Some("run `pickbox resume`"));
}

#[test]
fn status_and_why_both_name_the_rate_limit() {
    let mut fleet = Fleet::new(1);
    for round in 0.. {
        assert!(round < 40, "the path is never limited");
        fleet.hosts[0].write("f", "text");
        fleet.look(0);
        if fleet.hosts[0].proposed.is_none() {
            break;
        }
        fleet.commit(0);
        fleet.deliver(0);
        fs::remove_file(fleet.hosts[0].path("f")).unwrap();
        fleet.look(0);
        fleet.commit(0);
        fleet.deliver(0);
    }
    let [work] = &pending(&mut fleet, 0, "f")[..] else { panic!("one reason") };
    assert!(work.text.starts_with("changes constantly"), "{work:?}");
    assert_eq!((work.next_step_ms, &work.reason), (Some(1_000), &Reason::NotProposed));
    assert_eq!(status(&mut fleet, 0).waiting, [format!("f: {}", work.text)]);
}

/// A file that stays in quarantine, because a program writes to it or may do so, has left the folder all the same.
#[test]
fn a_deleted_file_that_stays_in_quarantine_counts_as_placed() {
    pickbox_fs::lease::ignore_sigio().unwrap();
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "text");
    let mut writer = fs::File::options().append(true).open(fleet.hosts[1].path("f")).unwrap();
    fs::remove_file(fleet.hosts[0].path("f")).unwrap();
    fleet.look(0);
    fleet.settle();
    let now = status(&mut fleet, 1);
    assert_eq!((now.placed, now.unplaced, now.undecided), (now.applied, 0, 1));
    assert!(now.late.is_none() && now.alarms.is_empty(), "{now:?}");
    let [work] = &pending(&mut fleet, 1, "f")[..] else { panic!("one reason") };
    assert!(work.reason == Reason::FormerOpen && work.action.is_some(), "{work:?}");
    writer.write_all(b", and more").unwrap();
    drop(writer);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[0].read("f"), "text, and more");
}

#[test]
fn a_rename_that_two_nodes_made_does_not_undo_a_later_one() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    chmod(&mut fleet, 0, "d", 0o700);
    share(&mut fleet, 0, "d/draft", "text");
    set_pause(&mut fleet, 1, Some("test"));
    chmod(&mut fleet, 0, "d/draft", 0o600);
    for at in [0, 1] {
        rename(&mut fleet, at, "d/draft", "d/final");
    }
    fleet.settle();
    set_pause(&mut fleet, 1, None);
    fleet.settle();
    chmod(&mut fleet, 0, "d", 0o755);
    fleet.settle();
    fleet.assert_same();
    rename(&mut fleet, 0, "d/final", "d/draft");
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("d/draft"), "text");
}

/// The second node has an edit of its own, so the equal change stays beside a different one for a while.
#[test]
fn a_chmod_that_two_nodes_made_does_not_undo_a_later_one() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "text");
    chmod(&mut fleet, 0, "f", 0o644);
    fleet.settle();
    set_pause(&mut fleet, 1, Some("test"));
    rename(&mut fleet, 1, "f", "g");
    for (at, mode) in [(1, 0o666), (0, 0o666), (0, 0o644)] {
        chmod(&mut fleet, at, ["f", "g"][at], mode);
        fleet.settle();
    }
    set_pause(&mut fleet, 1, None);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[0].tree()["g"].starts_with("file 644"), "{:?}", fleet.hosts[0].tree());
}

/// The second node has not seen its own write when the first node's version arrives and displaces it.
#[test]
fn the_same_large_content_on_two_nodes_is_no_conflict() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", &"1".repeat(40_000));
    fleet.hosts[1].write("f", &"2".repeat(50_000));
    share(&mut fleet, 0, "f", &"2".repeat(50_000));
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].tree().into_keys().collect::<Vec<_>>(), ["f"]);
}

#[test]
fn directories_that_swap_levels_need_no_person() {
    let mut fleet = Fleet::new(2);
    fs::create_dir_all(fleet.hosts[0].path("outer/inner")).unwrap();
    share(&mut fleet, 0, "outer/inner/f", "text");
    fleet.loses_contents = true;
    share(&mut fleet, 0, "outer/inner/large", &"x".repeat(100_000));
    rename(&mut fleet, 0, "outer/inner", "inner");
    fleet.settle();
    rename(&mut fleet, 0, "outer", "inner/outer");
    fleet.settle();
    assert_eq!(status(&mut fleet, 1).blocked, 0);
    let [work] = &pending(&mut fleet, 1, "inner/outer")[..] else { panic!("one reason") };
    assert!(work.action.is_none(), "{work:?}");
    fleet.loses_contents = false;
    fleet.converge();
    fleet.assert_same();
}

#[test]
fn swapped_directories_are_no_conflict() {
    let mut fleet = Fleet::new(2);
    for name in ["live", "next"] {
        fs::create_dir(fleet.hosts[0].path(name)).unwrap();
        share(&mut fleet, 0, &format!("{name}/f"), name);
    }
    for (from, to) in [("live", "t"), ("next", "live"), ("t", "next")] {
        fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
    }
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("live/f"), "next");
    assert_eq!(status(&mut fleet, 1).counters.conflicts, 0);
}

#[test]
fn a_change_that_is_sent_again_and_again_raises_an_alarm_and_rests() {
    let mut fleet = Fleet::new(1);
    set_pause(&mut fleet, 0, Some("test"));
    fleet.hosts[0].write("f", "text");
    fleet.look(0);
    let engine = fleet.hosts[0].engine();
    let row = engine.resolve_local(&rel("f")).unwrap().unwrap();
    (0..REPEATS_MAX).for_each(|_| engine.pending.committed(row, Headway::None));
    set_pause(&mut fleet, 0, None);
    assert!(fleet.hosts[0].proposed.is_none());
    let now = status(&mut fleet, 0);
    assert!(now.alarms[0].text.starts_with("1 file is stuck on node1"), "{now:?}");
    assert!(now.waiting[0].starts_with("f: the same change was sent many times"), "{now:?}");
    fleet.pass(0, REST_MS);
    fleet.settle();
    assert_eq!(status(&mut fleet, 0).alarms, []);
    fleet.assert_same();
}

#[test]
fn a_file_that_is_placed_again_and_again_raises_an_alarm_and_rests() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "f", "text");
    let now_ms = fleet.hosts[0].now_ms;
    let engine = fleet.hosts[0].engine();
    let file = engine.index.resolve(&rel("f")).unwrap().unwrap();
    engine.inbound.unplaced.insert(file);
    (0..REPEATS_MAX).for_each(|_| engine.inbound.unplaced.placed(file, now_ms));
    fleet.pass(0, 1_000);
    assert!(status(&mut fleet, 0).alarms[0].text.starts_with("1 file is stuck"));
    fleet.pass(0, REST_MS);
    assert_eq!(status(&mut fleet, 0).alarms, []);
    fleet.assert_same();
}

/// A power cut can leave the name of an order's file without its bytes. The order is then repeated.
#[test]
fn a_pause_is_stored_again_over_its_torn_file() {
    let mut fleet = Fleet::new(2);
    fleet.kill(1);
    fleet.ask(0, Query::SetPause(Scope::All, Some("test".to_owned())));
    let names = fs::read_dir(fleet.hosts[0].state()).unwrap();
    let mut names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let stored = names.find(|name| name.starts_with("pause.")).unwrap();
    let torn = format!("{}.0", stored.strip_suffix(".1").unwrap());
    fs::write(fleet.hosts[1].state().join(torn), "").unwrap();
    fleet.start(1);
    fleet.settle();
    assert!(fleet.hosts[1].engine().pause_trouble().is_some(), "the order was repeated");
    fleet.kill(1);
    fleet.start(1);
    assert!(fleet.hosts[1].engine().pause_trouble().is_some(), "the pause outlives a restart");
}
