//! What lies outside the folder, and how it comes back.

use std::fs;

use pickbox_fs::UNFINISHED_FILE;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use rustix::fs::{CWD, FileType, Mode};

use super::fleet::{Fleet, rel, share};
use crate::placed::LocalId;

/// A file waits in quarantine for its name, and the log deletes it behind the back of a run that is
/// killed: the next run does not leave it there.
#[test]
fn what_waits_for_its_name_is_not_left_when_the_log_has_it_no_more() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "f", "one");
    let engine = fleet.hosts[0].engine();
    let id = engine.resolve_local(&rel("f")).unwrap().unwrap();
    let mut row = engine.row(id).unwrap().unwrap();
    let kept = engine.quarantine_name(id, &row);
    row.base.as_mut().unwrap().id.ordinal = 1_000;
    engine.set_aside(id, row, kept.clone()).unwrap();
    let away = fleet.hosts[0].state().join(format!("quarantine/{kept}"));
    fs::rename(fleet.hosts[0].path("f"), &away).unwrap();
    let engine = fleet.hosts[0].engine();
    engine.pending.quarantine(id);
    engine.flush_journal().unwrap();
    fleet.settle();
    assert!(!away.exists());
    assert!(fleet.hosts[0].engine().row(id).unwrap().is_none());
    assert!(fleet.find_bytes(ContentId::of(b"one")).is_some(), "its bytes are history");
}

/// A large file waits in quarantine for its name, changed, and the log has it no more: only in the
/// folder can it be read and brought to the others, so it goes there beside its name.
#[test]
fn a_large_edit_of_what_waits_and_is_deleted_comes_back_beside() {
    let mut fleet = Fleet::new(3);
    let (old, new) = ("one".repeat(20_000), "two".repeat(20_000));
    share(&mut fleet, 0, "f", &old);
    let engine = fleet.hosts[0].engine();
    let id = engine.resolve_local(&rel("f")).unwrap().unwrap();
    let mut row = engine.row(id).unwrap().unwrap();
    let kept = engine.quarantine_name(id, &row);
    let away = fleet.hosts[0].state().join(format!("quarantine/{kept}"));
    fs::rename(fleet.hosts[0].path("f"), &away).unwrap();
    fs::write(&away, &new).unwrap();
    let engine = fleet.hosts[0].engine();
    let stat = engine.disk.quarantine.stat(&kept).unwrap();
    let body = Body::File { size: stat.size, content: ContentId::of(new.as_bytes()) };
    row.seen = Some(engine.seen(stat, Some(body), row.seen.as_ref()));
    engine.set_aside(id, row, kept.clone()).unwrap();
    fs::remove_file(fleet.hosts[1].path("f")).unwrap();
    fleet.look(1);
    fleet.converge();
    fleet.assert_same();
    assert!(!away.exists());
    assert!(fleet.hosts[2].tree().values().any(|text| text.contains("twotwo")));
}

/// A directory came out of the folder, a file of the log had gone in, and the daemon was killed: the
/// next run brings what a program had put into that directory back.
#[test]
fn a_directory_that_was_exchanged_before_a_kill_is_no_leftover() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let (id, changed) = {
        let engine = fleet.hosts[1].engine();
        let local = engine.resolve_local(&rel("f")).unwrap().unwrap();
        let id = engine.file_of(local).unwrap().unwrap();
        (id, engine.index.record(id).unwrap().unwrap().changed)
    };
    fleet.kill(1);
    let state = fleet.hosts[1].state();
    let out = state.join(format!("staging/{id}.{changed}.0123456789abcdef"));
    fs::create_dir(&out).unwrap();
    fs::write(out.join("g"), "new").unwrap();
    let empty = state.join(format!("staging/{id}.{changed}.-"));
    fs::create_dir(&empty).unwrap();
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert!(!out.exists() && !empty.exists());
    assert!(fleet.hosts[0].tree().values().any(|text| text.contains(") new (")));
}

/// A kill in the middle of writing what is about to be placed leaves nothing that is taken for an edit.
#[test]
fn what_was_half_written_in_staging_is_nobodys_version() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    fleet.kill(1);
    let half = fleet.hosts[1].state().join("staging").join(UNFINISHED_FILE);
    fs::write(&half, "").unwrap();
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert!(!half.exists());
    assert_eq!(fleet.hosts[0].tree().len(), 1);
}

/// Two things come back out of quarantine under one name, to a directory that is no more.
#[test]
fn what_comes_back_finds_a_name_and_a_place() {
    let mut fleet = Fleet::new(1);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    for path in ["d/f", "d/g"] {
        share(&mut fleet, 0, path, path);
    }
    let engine = fleet.hosts[0].engine();
    let ids = ["d/f", "d/g"].map(|path| engine.resolve_local(&rel(path)).unwrap().unwrap());
    let mut rows = Vec::new();
    for (number, id) in ids.into_iter().enumerate() {
        let mut row = engine.row(id).unwrap().unwrap();
        (row.parent, row.name) = (LocalId::QUARANTINE, Name::new(format!("{number}")).unwrap());
        row.base.as_mut().unwrap().view.place.name = Name::new("f").unwrap();
        engine.set_row(id, Some(&row)).unwrap();
        rows.push((id, row));
    }
    for (number, path) in ["d/f", "d/g"].iter().enumerate() {
        let away = fleet.hosts[0].state().join(format!("quarantine/{number}"));
        fs::rename(fleet.hosts[0].path(path), away).unwrap();
    }
    fs::remove_dir(fleet.hosts[0].path("d")).unwrap();
    let engine = fleet.hosts[0].engine();
    let directory = engine.resolve_local(&rel("d")).unwrap().unwrap();
    engine.vanished(directory).unwrap();
    for (id, row) in rows {
        engine.return_to_folder(id, row).unwrap();
    }
    let tree = fleet.hosts[0].tree();
    let names: Vec<_> = tree.keys().map(String::as_str).collect();
    let index = fleet.hosts[0].engine().index.position().index;
    let name = format!("d/f.conflict-node1-{index}");
    assert_eq!(names, ["d", name.as_str(), format!("{name}-2").as_str()]);
}

/// A row stands for another directory than before: what was open for it is not used for that.
#[test]
fn a_directory_that_is_another_one_is_opened_anew() {
    let mut fleet = Fleet::new(1);
    for path in ["d", "e"] {
        fs::create_dir(fleet.hosts[0].path(path)).unwrap();
    }
    share(&mut fleet, 0, "d/f", "one");
    share(&mut fleet, 0, "e/g", "two");
    let engine = fleet.hosts[0].engine();
    let [id, other] = ["d", "e"].map(|path| engine.resolve_local(&rel(path)).unwrap().unwrap());
    assert!(engine.dir(id).unwrap().stat(&Name::new("f").unwrap()).is_ok());
    let (mut row, stands) = (engine.row(id).unwrap().unwrap(), engine.row(other).unwrap().unwrap());
    row.name = stands.name;
    row.seen = stands.seen;
    engine.set_row(id, Some(&row)).unwrap();
    assert!(engine.dir(id).unwrap().stat(&Name::new("g").unwrap()).is_ok());
}

/// An eviction takes a user's new file along, and then the row ends: while the node runs, or with it.
#[test]
fn a_file_whose_row_ends_in_quarantine_comes_back() {
    for (is_killed, times) in [(false, 1), (true, 1), (false, 20_000), (true, 20_000)] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "f", "one");
        fleet.hosts[0].write("f", &"newest".repeat(times));
        let engine = fleet.hosts[0].engine();
        let id = engine.resolve_local(&rel("f")).unwrap().unwrap();
        let row = engine.row(id).unwrap().unwrap();
        assert!(engine.evict(id, row).is_ok());
        engine.set_row(id, None).unwrap();
        engine.flush_journal().unwrap();
        if is_killed {
            fleet.kill(0);
            fleet.start(0);
        }
        fleet.converge();
        fleet.assert_same();
        assert!(
            fleet.hosts[1].tree().values().any(|text| text.contains("newest")),
            "{is_killed} {times}"
        );
        assert_eq!(fs::read_dir(fleet.hosts[0].state().join("quarantine")).unwrap().count(), 0);
    }
}

/// Moves a directory to quarantine, as if another file needed its name. Returns its path there.
fn evict(fleet: &mut Fleet, at: usize, path: &str) -> std::path::PathBuf {
    let engine = fleet.hosts[at].engine();
    let id = engine.resolve_local(&rel(path)).unwrap().unwrap();
    let row = engine.row(id).unwrap().unwrap();
    engine.evict(id, row).unwrap();
    let name = engine.row(id).unwrap().unwrap().name;
    fleet.hosts[at].state().join("quarantine").join(name.to_string())
}

#[test]
fn a_directory_that_is_another_one_in_quarantine_holds_nothing_up() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    let kept = evict(&mut fleet, 0, "d");
    fs::rename(&kept, fleet.hosts[0].state().join("elsewhere")).unwrap();
    fs::create_dir(&kept).unwrap();
    fs::write(kept.join("stranger"), "text").unwrap();
    fleet.hosts[0].engine().disk.dirs.clear();
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.hosts[0].write("d/new", "text");
    fleet.look(0);
    fleet.pass(0, 1_000);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("d/new"), "text");
    assert!(fleet.hosts[1].tree().keys().any(|path| path.ends_with("/stranger")));
}

/// At the top of the folder, no rule would ignore the file.
#[test]
fn a_deleted_directory_returns_below_its_ignore_rules() {
    let mut fleet = Fleet::new(2);
    fs::create_dir_all(fleet.hosts[0].path("site/d")).unwrap();
    share(&mut fleet, 0, "site/.pickboxignore", ".env\n");
    fleet.hosts[1].write("site/d/.env", "secret");
    fs::remove_dir(fleet.hosts[0].path("site/d")).unwrap();
    fleet.look(0);
    fleet.settle_others(1);
    evict(&mut fleet, 1, "site/d");
    while fleet.deliver(1) {}
    fleet.converge();
    let has_secret = |at: usize| fleet.hosts[at].tree().keys().any(|path| path.ends_with("/.env"));
    assert_eq!([has_secret(0), has_secret(1)], [false, true]);
}

#[test]
fn a_large_file_is_sent_although_its_directory_waits_for_its_name() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    fleet.has_slow_offers = true;
    let large = "x".repeat(100_000);
    fleet.hosts[0].write("d/large", &large);
    let seen = fleet.see(0, &rel("d/large")).unwrap();
    fleet.sight(0, seen);
    let id = fleet.hosts[0].engine().resolve_local(&rel("d/large")).unwrap().unwrap();
    evict(&mut fleet, 0, "d");
    let (pipe, mode) = (fleet.hosts[0].path("d"), Mode::from_raw_mode(0o600));
    rustix::fs::mknodat(CWD, pipe, FileType::Fifo, mode, 0).unwrap();
    let engine = fleet.hosts[0].engine();
    let mut row = engine.row(id).unwrap().unwrap();
    engine.cancel_offer(id);
    let content = ContentId::of(large.as_bytes());
    row.seen.as_mut().unwrap().body = Some(Body::File { size: 100_000, content });
    engine.set_row(id, Some(&row)).unwrap();
    engine.settle(id).unwrap();
    fleet.has_slow_offers = false;
    fleet.settle_others(1);
    while fleet.deliver(1) {}
    assert_eq!(fleet.hosts[1].read("d/large"), large);
}

/// The watcher reads nothing at an ignored name, so the sweep has to.
#[test]
fn an_unread_entry_with_an_ignored_name_leaves_quarantine() {
    for path in ["d", "d/f"] {
        let mut fleet = Fleet::new(2);
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        share(&mut fleet, 0, "d/f", "text");
        fs::rename(fleet.hosts[0].path(path), fleet.hosts[0].path("hidden")).unwrap();
        fleet.look(0);
        fleet.settle_others(1);
        fleet.hosts[0].write(".pickboxignore", "/hidden\n");
        fleet.look(0);
        fleet.settle_others(1);
        let id = fleet.hosts[1].engine().resolve_local(&rel(path)).unwrap().unwrap();
        fleet.hosts[1].write(".pickboxignore", "/hidden\n");
        fleet.look(1);
        let kept = evict(&mut fleet, 1, path);
        let engine = fleet.hosts[1].engine();
        let mut row = engine.row(id).unwrap().unwrap();
        row.seen.as_mut().unwrap().body = None;
        engine.set_row(id, Some(&row)).unwrap();
        while fleet.deliver(1) {}
        fleet.pass(1, 1_000);
        fleet.converge();
        assert!(!kept.exists() && fleet.hosts[0].path("hidden").exists(), "{path}");
    }
}

/// It returns to the folder, because the watcher cannot look at its entry in quarantine.
#[test]
fn a_deleted_directory_that_returns_for_a_look_stays_only_with_a_new_file() {
    use std::os::unix::fs::PermissionsExt;
    for has_new_file in [false, true] {
        let mut fleet = Fleet::new(2);
        fs::create_dir_all(fleet.hosts[0].path("d/e")).unwrap();
        fs::set_permissions(fleet.hosts[0].path("d"), fs::Permissions::from_mode(0o710)).unwrap();
        fleet.converge();
        fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
        fleet.look(0);
        fleet.pass(0, 5_000);
        fleet.settle_others(1);
        let [directory, entry] = ["d", "d/e"]
            .map(|path| fleet.hosts[1].engine().resolve_local(&rel(path)).unwrap().unwrap());
        let kept = evict(&mut fleet, 1, "d");
        if has_new_file {
            fs::write(kept.join("new"), "text").unwrap();
        }
        fleet.backlog(1);
        fleet.hosts[1].engine().look_again(entry).unwrap();
        fleet.hosts[1].engine().take_away(directory).unwrap();
        assert!(!kept.exists());
        fleet.converge();
        fleet.assert_same();
        let tree = fleet.hosts[0].tree();
        assert_eq!(tree.len(), if has_new_file { 2 } else { 0 }, "{tree:?}");
        assert!(tree.values().next().is_none_or(|top| top == "dir 710"), "{tree:?}");
    }
}

/// The place of `a` is below `b`, which a user replaced before `a` left the folder. The watcher never reports that.
#[test]
fn a_directory_leaves_quarantine_although_its_new_parent_was_replaced_in_it() {
    let mut fleet = Fleet::new(2);
    fs::create_dir_all(fleet.hosts[0].path("a/b")).unwrap();
    fleet.converge();
    for (from, to) in [("a/b", "c"), ("a", "c/a")] {
        fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
    }
    fleet.hosts[0].write("a", "takes the name");
    fleet.look(0);
    fleet.settle_others(1);
    fs::remove_dir(fleet.hosts[1].path("a/b")).unwrap();
    fleet.hosts[1].write("a/b", "of the user");
    while fleet.deliver(1) {}
    assert_eq!(fleet.hosts[1].read("a"), "takes the name");
    for _ in 0..3 {
        fleet.converge();
    }
    fleet.assert_same();
    assert!(fleet.hosts[0].tree().values().any(|text| text.contains("of the user")));
}
