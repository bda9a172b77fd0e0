//! What users attach to their files goes where the files go. These need a file system with
//! attributes of users, as nearly all have.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use pickbox_types::observation::{Hint, Observation, Seen, Sighting};
use pickbox_types::requests::{Answer, Query};
use rustix::fs::{
    CWD, FileType, Mode, RenameFlags, XattrFlags, getxattr, listxattr, mknodat, removexattr,
    renameat_with, setxattr,
};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use super::fleet::{Fleet, rel, share};

impl Fleet {
    fn attach(&mut self, at: usize, path: &str, name: &str, value: &[u8]) {
        let name = format!("user.{name}");
        setxattr(self.hosts[at].path(path), name, value, XattrFlags::empty()).unwrap();
        self.look(at);
        self.settle();
    }

    /// Returns when the next change on a host gets a later change time than all before it.
    pub(super) fn let_the_clock_tick(&self, at: usize) {
        let probe = self.hosts[at].state().join("probe");
        let stamp = || {
            fs::write(&probe, "x").unwrap();
            probe.metadata().map(|it| (it.ctime(), it.ctime_nsec())).unwrap()
        };
        let before = stamp();
        while stamp() == before {}
        fs::remove_file(probe).unwrap();
    }

    /// All attributes of users, by name without its prefix.
    fn attached(&self, at: usize, path: &str) -> BTreeMap<String, Vec<u8>> {
        let path = self.hosts[at].path(path);
        let mut names = vec![0; 4096];
        let count = listxattr(&path, &mut names[..]).unwrap();
        let text = String::from_utf8(names[..count].to_vec()).unwrap();
        let read = |name: &str| {
            let mut value = vec![0; 65536];
            let count = getxattr(&path, format!("user.{name}"), &mut value[..]).unwrap();
            value[..count].to_vec()
        };
        let names = text.split('\0').filter_map(|name| name.strip_prefix("user."));
        names.map(|name| (name.to_owned(), read(name))).collect()
    }

    fn assert_attached(&self, path: &str, expected: &[(&str, &str)]) {
        let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), value.as_bytes().to_vec());
        let expected: BTreeMap<_, _> = expected.iter().map(pair).collect();
        for at in 0..self.hosts.len() {
            assert_eq!(self.attached(at, path), expected, "node{}", at + 1);
        }
    }

    /// Nothing is left to say, however often everybody looks.
    fn assert_silent(&mut self) {
        self.converge();
        self.assert_same();
        let before = self.log_len();
        self.converge();
        assert_eq!(self.log_len(), before, "somebody goes on proposing");
    }
}

/// Traps T14, T10: what was attached a moment before the log renames a thing is told by a look that
/// comes too late, and by a change time that the rename moves as well.
#[test]
fn what_is_attached_to_a_thing_that_the_log_renames_is_not_overlooked() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "f", "one");
    for (old, new) in [("f", "g"), ("d", "e")] {
        fs::rename(fleet.hosts[1].path(old), fleet.hosts[1].path(new)).unwrap();
    }
    fleet.look(1);
    for path in ["f", "d"] {
        setxattr(fleet.hosts[0].path(path), "user.note", b"mine", XattrFlags::empty()).unwrap();
    }
    fleet.settle();
    fleet.look(0);
    fleet.settle();
    fleet.assert_attached("g", &[("note", "mine")]);
    fleet.assert_attached("e", &[("note", "mine")]);
    fleet.assert_silent();
}

/// Trap T14, fault 49: attributes of users of files and directories are replicated, changed, taken
/// away, and outlive an edit of the content on another node and a program's write.
#[test]
fn attributes_of_users_go_along() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.attach(0, "f", "note", b"mine");
    fleet.attach(1, "f", "binary", b"\0\xff");
    fleet.attach(2, "d", "of a directory", b"");
    fleet.assert_attached("d", &[("of a directory", "")]);
    assert_eq!(fleet.attached(2, "f").len(), 2);
    fleet.attach(1, "f", "binary", b"text");
    fleet.assert_attached("f", &[("note", "mine"), ("binary", "text")]);
    share(&mut fleet, 2, "f", "two, in place");
    fleet.assert_attached("f", &[("note", "mine"), ("binary", "text")]);
    let put = Query::Put { path: rel("f"), data: b"by a program".to_vec() };
    assert!(matches!(fleet.ask(0, put), Answer::Committed(_)));
    fleet.assert_attached("f", &[("note", "mine"), ("binary", "text")]);
    removexattr(fleet.hosts[0].path("f"), "user.note").unwrap();
    fleet.look(0);
    fleet.settle();
    fleet.assert_attached("f", &[("binary", "text")]);
    let large = "large ".repeat(20_000);
    share(&mut fleet, 1, "f", &large);
    fleet.assert_attached("f", &[("binary", "text")]);
    // A save by rename is another file, and has what that has.
    fs::write(fleet.hosts[1].path("new"), "three").unwrap();
    setxattr(fleet.hosts[1].path("new"), "user.fresh", b"1", XattrFlags::empty()).unwrap();
    fs::rename(fleet.hosts[1].path("new"), fleet.hosts[1].path("f")).unwrap();
    fleet.look(1);
    fleet.settle();
    fleet.assert_attached("f", &[("fresh", "1")]);
    fleet.assert_silent();
}

/// Trap T14: attributes are no content: the last in the log wins, different ones are put together,
/// and nobody gets a conflict copy.
#[test]
fn attributes_that_two_hosts_change_are_no_conflict() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "one");
    fleet.attach(0, "f", "both", b"0");
    for (at, name) in [(0, "left"), (1, "right")] {
        let path = fleet.hosts[at].path("f");
        setxattr(&path, format!("user.{name}"), b"x", XattrFlags::empty()).unwrap();
        setxattr(&path, "user.both", name.as_bytes(), XattrFlags::empty()).unwrap();
    }
    fleet.hosts[2].write("f", "edited meanwhile");
    for at in 0..3 {
        fleet.look(at);
    }
    fleet.settle();
    fleet.assert_silent();
    assert_eq!(fleet.hosts[0].tree().len(), 1);
    assert_eq!(fleet.hosts[1].read("f"), "edited meanwhile");
    let there = fleet.attached(0, "f");
    assert!((1..3).all(|at| fleet.attached(at, "f") == there), "{there:?}");
    let both = String::from_utf8(there["both"].clone()).unwrap();
    assert!(both == "left" || both == "right", "{both}");
}

/// Promise P8: what is too much stays where it is, also when a new version arrives; the mark is
/// each node's own.
#[test]
fn attributes_that_are_too_long_stay_on_their_host() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let path = fleet.hosts[0].path("f");
    let set = |name: &str, value: &[u8]| setxattr(&path, name, value, XattrFlags::empty());
    if set("user.long", &vec![b'x'; 5000]).is_err() {
        println!("skipped: this file system holds less than the log does");
        return;
    }
    set("user.pickbox", b"not the folder's").unwrap();
    fleet.attach(0, "f", "short", b"1");
    assert_eq!(fleet.attached(1, "f").into_keys().collect::<Vec<_>>(), ["short"]);
    share(&mut fleet, 1, "f", "two");
    let left = fleet.attached(0, "f");
    assert_eq!(left.keys().map(String::as_str).collect::<Vec<_>>(), ["long", "pickbox", "short"]);
    fleet.assert_silent();
}

/// A directory without attributes, mounted over the home of a host.
struct Bare(std::path::PathBuf);

impl Bare {
    fn over(path: std::path::PathBuf) -> Option<Self> {
        mount("none", &path, "ramfs", MountFlags::empty(), None).is_ok().then_some(Self(path))
    }
}

impl Drop for Bare {
    fn drop(&mut self) {
        let _ = unmount(&self.0, UnmountFlags::DETACH);
    }
}

/// Trap T14: a node whose file system cannot hold them leaves them as they are in the log: it never
/// proposes that they be gone, whatever else it changes.
#[test]
fn a_node_that_cannot_hold_attributes_takes_them_from_nobody() {
    let mut fleet = Fleet::new(3);
    fleet.kill(1);
    let home = fleet.hosts[1].state().parent().unwrap().to_owned();
    let Some(_bare) = Bare::over(home.clone()) else {
        println!("skipped: mounting a file system without attributes needs root");
        return;
    };
    for dir in ["folder", "state"] {
        fs::create_dir(home.join(dir)).unwrap();
    }
    fleet.start(1);
    fleet.settle();
    share(&mut fleet, 0, "f", "one");
    fleet.attach(0, "f", "note", b"mine");
    assert_eq!(fleet.attached(1, "f").len(), 0);
    fleet.assert_silent();
    let there = |fleet: &Fleet, at| fleet.attached(at, "f").contains_key("note");
    // Edits made there: of the content, of the mode, by a new file in its place.
    share(&mut fleet, 1, "f", "two");
    assert!(there(&fleet, 0) && there(&fleet, 2));
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
    fs::set_permissions(fleet.hosts[1].path("f"), mode).unwrap();
    fleet.look(1);
    fleet.settle();
    assert!(there(&fleet, 0) && there(&fleet, 2));
    fs::write(fleet.hosts[1].path("new"), "three").unwrap();
    fs::rename(fleet.hosts[1].path("new"), fleet.hosts[1].path("f")).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("f"), "three");
    assert!(there(&fleet, 0) && there(&fleet, 2));
    // Also over its restart, and when the others change them.
    fleet.kill(1);
    fleet.start(1);
    fleet.attach(2, "f", "more", b"2");
    share(&mut fleet, 2, "another", "four");
    fleet.attach(2, "another", "x", b"3");
    fleet.assert_silent();
    assert_eq!(fleet.attached(0, "f").len(), 2);
}

/// The watcher examines a file, and its directory is renamed before the engine reads the attributes.
#[test]
fn attributes_that_could_not_be_read_at_a_former_path_are_read_again() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("new")).unwrap();
    share(&mut fleet, 0, "new/f", "text");
    fleet.attach(0, "new/f", "state", b"draft");
    fleet.let_the_clock_tick(0);
    setxattr(fleet.hosts[0].path("new/f"), "user.state", b"final", XattrFlags::empty()).unwrap();
    let look = fleet.see(0, &rel("new/f")).unwrap();
    fs::rename(fleet.hosts[0].path("new"), fleet.hosts[0].path("done")).unwrap();
    fleet.hosts[0].engine().disk.dirs.clear();
    fleet.tell(0, look);
    let moved = fleet.see_moved(0, &rel("done")).unwrap();
    fleet.tell(0, moved);
    fleet.settle();
    fleet.assert_attached("done/f", &[("state", "final")]);
    fleet.assert_silent();
}

/// The watcher examines a directory, and it is exchanged with another before the engine reads the attributes.
#[test]
fn attributes_of_the_directory_that_took_the_name_are_not_sent() {
    let mut fleet = Fleet::new(2);
    for name in ["a", "b"] {
        fs::create_dir(fleet.hosts[0].path(name)).unwrap();
        fleet.attach(0, name, "state", name.as_bytes());
    }
    let [a, b] = ["a", "b"].map(|name| fleet.hosts[0].path(name));
    fleet.let_the_clock_tick(0);
    setxattr(&a, "user.state", b"a, changed", XattrFlags::empty()).unwrap();
    let look = fleet.see(0, &rel("a")).unwrap();
    renameat_with(CWD, &a, CWD, &b, RenameFlags::EXCHANGE).unwrap();
    fleet.tell(0, look);
    fleet.commit(0);
    while fleet.deliver(1) {}
    assert_eq!(fleet.attached(1, "a")["state"], b"a");
    fleet.assert_silent();
    fleet.assert_attached("a", &[("state", "b")]);
    fleet.assert_attached("b", &[("state", "a, changed")]);
}

/// The log changes the mode of a file whose new attribute the watcher has not reported yet.
#[test]
fn a_change_from_the_log_does_not_hide_an_unreported_attribute() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "text");
    fleet.let_the_clock_tick(1);
    setxattr(fleet.hosts[1].path("f"), "user.note", b"mine", XattrFlags::empty()).unwrap();
    fs::set_permissions(fleet.hosts[0].path("f"), fs::Permissions::from_mode(0o600)).unwrap();
    fleet.look(0);
    fleet.settle();
    fleet.assert_silent();
    assert_eq!(fleet.attached(0, "f"), fleet.attached(1, "f"));
}

/// The daemon's own change of a directory must not come back as an edit, and undo the writer's next one.
#[test]
fn attributes_that_follow_new_entries_of_a_directory_are_not_sent_back() {
    let mut fleet = Fleet::new(2);
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    fleet.let_the_clock_tick(1);
    share(&mut fleet, 0, "d/f", "changes the time of the directory");
    for value in ["one", "two"] {
        fleet.let_the_clock_tick(0);
        setxattr(fleet.hosts[0].path("d"), "user.state", value.as_bytes(), XattrFlags::empty())
            .unwrap();
        fleet.look(0);
        fleet.commit(0);
        while fleet.deliver(0) || fleet.deliver(1) {}
        assert_eq!(fleet.attached(1, "d")["state"], value.as_bytes());
        assert!(fleet.hosts[1].engine().inbound.stuck.is_empty());
    }
    fleet.assert_silent();
    fleet.assert_attached("d", &[("state", "two")]);
}

/// An error interrupts the setting of attributes, they cannot be read then, and the node is killed before its next look.
#[test]
fn attributes_that_were_partly_set_before_a_kill_do_not_undo_newer_ones() {
    let mut fleet = Fleet::new(2);
    let set = |path: &std::path::Path, value: &[u8]| {
        setxattr(path, "user.a", value, XattrFlags::empty()).is_ok()
    };
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    let (first, second) = (fleet.hosts[0].path("d"), fleet.hosts[1].path("d"));
    if !set(&first, b"old") {
        return println!("skipped: no extended attributes here");
    }
    fleet.look(0);
    fleet.settle_others(1);
    let engine = fleet.hosts[0].engine();
    let id = engine.resolve_local(&rel("d")).unwrap().unwrap();
    let wanted = engine.row(id).unwrap().unwrap().base.unwrap().view.attributes;
    let away = fleet.hosts[1].state().join("away");
    assert!(set(&second, b"old"));
    fs::rename(&second, &away).unwrap();
    let engine = fleet.hosts[1].engine();
    let id = engine.resolve_local(&rel("d")).unwrap().unwrap();
    let row = engine.row(id).unwrap().unwrap();
    assert_eq!(engine.with_attributes_set(id, &row, &wanted), None);
    fs::rename(&away, &second).unwrap();
    fleet.kill(1);
    assert!(set(&first, b"new"));
    fleet.look(0);
    fleet.settle_others(1);
    fleet.start(1);
    fleet.converge();
    for path in [first, second] {
        let mut value = [0; 3];
        getxattr(path, "user.a", &mut value).unwrap();
        assert_eq!(&value, b"new");
    }
}

/// A large content waits in staging while its name is taken, and gets its attributes at each attempt.
#[test]
fn an_attribute_that_was_removed_while_its_file_waited_does_not_arrive() {
    for restarts in [false, true] {
        let mut fleet = Fleet::new(2);
        mknodat(CWD, fleet.hosts[1].path("f"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        fleet.hosts[0].write("f", &"x".repeat(40_000));
        fleet.attach(0, "f", "removed", b"1");
        fleet.attach(0, "f", "kept", b"2");
        removexattr(fleet.hosts[0].path("f"), "user.removed").unwrap();
        fleet.look(0);
        fleet.settle();
        if restarts {
            fleet.kill(1);
            fleet.start(1);
        }
        fs::remove_file(fleet.hosts[1].path("f")).unwrap();
        fleet.assert_silent();
        fleet.assert_attached("f", &[("kept", "2")]);
    }
}

/// The engine may set attributes within the tick in which the watcher has found none. The look then has the current
/// change time.
#[test]
fn the_watchers_word_that_a_file_is_bare_counts_only_for_a_new_one() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "known", "text");
    fleet.attach(0, "known", "note", b"kept");
    fleet.hosts[1].write("new", "text");
    // No watcher would miss this one. It shows that the disk is not asked again.
    setxattr(fleet.hosts[1].path("new"), "user.note", b"unread", XattrFlags::empty()).unwrap();
    for path in ["known", "new"] {
        let Some(Sighting::Saw(mut look)) = fleet.see(1, &rel(path)) else { panic!() };
        let Seen::Small { is_bare, .. } = &mut look.seen else { panic!() };
        assert!(!std::mem::replace(is_bare, true));
        fleet.tell(1, Sighting::Saw(Observation { hint: Hint::ATTRIBUTES, ..look }));
    }
    fleet.settle();
    fleet.assert_attached("known", &[("note", "kept")]);
    assert_eq!(fleet.attached(0, "new"), BTreeMap::new());
}
