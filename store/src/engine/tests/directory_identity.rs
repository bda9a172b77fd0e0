//! Directories that become other things for the log than they were, and what stands in them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, rel, share};

fn mkdir(fleet: &mut Fleet, at: usize, path: &str) {
    fs::create_dir(fleet.hosts[at].path(path)).unwrap();
    fleet.look(at);
    fleet.settle();
}

/// Source: promise P3. A directory was renamed on one host to a name that a new one has on another: for the
/// log both are one, and what was placed in the old one meanwhile is not where the log has it.
#[test]
fn what_stands_in_a_directory_that_another_one_stands_for_is_compared_anew() {
    let mut fleet = Fleet::new(2);
    mkdir(&mut fleet, 0, "old");
    let path = |at: usize, name: &str| fleet.hosts[at].path(name);
    fs::rename(path(0, "old"), path(0, "new")).unwrap();
    fs::write(path(0, "new/file"), "a file").unwrap();
    fs::create_dir(path(1, "new")).unwrap();
    fleet.look(0);
    for _ in 0..3 {
        fleet.commit(0);
        while fleet.deliver(0) {}
    }
    while fleet.deliver(1) {}
    fleet.settle();
    fleet.assert_same();
    assert_eq!(fleet.hosts[1].read("new/file"), "a file", "as it was renamed");
}

/// But what a user put there stays.
#[test]
fn what_a_user_moved_into_a_directory_that_another_one_stands_for_stays() {
    let mut fleet = Fleet::new(2);
    mkdir(&mut fleet, 0, "old");
    share(&mut fleet, 0, "one", "a file");
    let path = |at: usize, name: &str| fleet.hosts[at].path(name);
    fs::rename(path(0, "old"), path(0, "new")).unwrap();
    fs::create_dir(path(1, "new")).unwrap();
    fs::rename(path(1, "one"), path(1, "old/one")).unwrap();
    fs::write(path(1, "old/two"), "another file").unwrap();
    fleet.look(0);
    fleet.commit(0);
    while fleet.deliver(0) {}
    fleet.look(1);
    fleet.settle();
    fleet.assert_same();
    let paths: Vec<_> = fleet.hosts[0].tree().into_keys().collect();
    assert_eq!(paths, ["new", "new/one", "new/two"]);
}

/// A deployment while a node is down: another directory has the name, and a mode of its own. What stood there had the
/// former one by the log, so the new one's is placed and nobody's edit is undone.
#[test]
fn the_mode_of_a_directory_that_is_replaced_is_not_that_of_its_successor() {
    for edited in [false, true] {
        let mut fleet = Fleet::new(2);
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        share(&mut fleet, 0, "d/old", "old");
        fleet.kill(1);
        let top = fleet.hosts[0].path("");
        fs::create_dir(top.join("release")).unwrap();
        share(&mut fleet, 0, "release/new", "new");
        fs::remove_dir_all(top.join("d")).unwrap();
        fs::rename(top.join("release"), top.join("d")).unwrap();
        set_mode(&fleet, 0, 0o700);
        fleet.look(0);
        fleet.pass(0, 1_000);
        fleet.settle();
        if edited {
            set_mode(&fleet, 1, 0o711);
        }
        fleet.start(1);
        fleet.converge();
        let mode = fs::metadata(top.join("d")).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, if edited { 0o711 } else { 0o700 }, "edited there: {edited}");
        assert_eq!(fleet.hosts[1].read("d/new"), "new");
    }
}

fn set_mode(fleet: &Fleet, at: usize, mode: u32) {
    fs::set_permissions(fleet.hosts[at].path("d"), Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_directory_that_is_seen_in_its_former_subdirectory_first_forms_no_cycle() {
    let mut fleet = Fleet::new(2);
    mkdir(&mut fleet, 0, "outer");
    mkdir(&mut fleet, 0, "outer/inner");
    share(&mut fleet, 0, "outer/inner/f", "stays");
    // The engine keeps the inner directory open after this.
    share(&mut fleet, 1, "outer/inner/f", "stays here");
    let host = &fleet.hosts[0];
    fs::rename(host.path("outer/inner"), host.path("inner")).unwrap();
    fs::rename(host.path("outer"), host.path("inner/outer")).unwrap();
    let look = fleet.see_moved(0, &rel("inner/outer")).unwrap();
    fleet.tell(0, look);
    fleet.converge();
    assert_eq!(
        fleet.hosts[1].tree().into_keys().collect::<Vec<_>>(),
        ["inner", "inner/f", "inner/outer"]
    );
}

#[test]
fn a_past_version_is_read_by_the_path_that_it_had_before_an_exchange_of_directories() {
    let mut fleet = Fleet::new(1);
    for name in ["a", "b"] {
        mkdir(&mut fleet, 0, name);
        share(&mut fleet, 0, &format!("{name}/f"), name);
    }
    let index = fleet.hosts[0].engine().index.position().index;
    for (from, to) in [("a", "aside"), ("b", "a"), ("aside", "b")] {
        fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
        fleet.converge();
    }
    let answer = fleet.ask(0, Query::Cat { path: rel("a/f"), index, offset: 0 });
    assert!(matches!(&answer, Answer::Piece(piece) if piece.data == b"a"), "{answer:?}");
}

/// The file needs the name of a deleted directory, whose entries wait for the directory that the file has become.
#[test]
fn a_file_that_became_a_directory_takes_the_name_and_the_entries_of_a_deleted_one() {
    let mut fleet = Fleet::new(2);
    mkdir(&mut fleet, 0, "old");
    mkdir(&mut fleet, 0, "old/inner");
    share(&mut fleet, 0, "file", "a file");
    fleet.stop(1);
    let path = |name: &str| fleet.hosts[0].path(name);
    let [file, old, inner, moved] = ["file", "old", "old/inner", "file/inner"].map(path);
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    fleet.converge();
    fs::rename(inner, moved).unwrap();
    fleet.converge();
    fs::remove_dir(&old).unwrap();
    fleet.converge();
    fs::rename(file, old).unwrap();
    fleet.converge();
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert!(fleet.hosts[1].path("old/inner").is_dir());
}

/// Each of the two needs the name of a deleted directory that still holds the other.
#[test]
fn two_directories_take_the_names_of_each_others_deleted_parents() {
    let mut fleet = Fleet::new(2);
    for top in ["p", "q"] {
        mkdir(&mut fleet, 0, top);
        mkdir(&mut fleet, 0, &format!("{top}/in"));
        share(&mut fleet, 0, &format!("{top}/in/file"), top);
    }
    fleet.stop(1);
    let path = |name: &str| fleet.hosts[0].path(name);
    let [p, q, p_in, q_in, one, two] = ["p", "q", "p/in", "q/in", "one", "two"].map(path);
    fs::rename(p_in, &one).and_then(|()| fs::rename(q_in, &two)).unwrap();
    fleet.converge();
    fs::remove_dir(&p).and_then(|()| fs::remove_dir(&q)).unwrap();
    fleet.converge();
    fs::rename(one, q).and_then(|()| fs::rename(two, p)).unwrap();
    fleet.converge();
    fleet.start(1);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(["p/file", "q/file"].map(|path| fleet.hosts[1].read(path)), ["q", "p"]);
}
