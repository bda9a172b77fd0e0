//! No edit loses without a listed conflict: not in a backup, and not beside a large file. A `touch` is no edit.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime};

use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, rel, share};

impl Fleet {
    /// Runs `work` on the first two hosts while they do not hear of each other. The changes of `first` come first in
    /// the log.
    pub(super) fn apart(&mut self, first: usize, way: Apart, work: impl Fn(&mut Self, usize)) {
        let second = 1 - first;
        if way == Apart::Down {
            self.stop(second);
        }
        work(self, first);
        work(self, second);
        self.look(first);
        if way == Apart::Down {
            self.settle_others(second);
            self.start(second);
        } else {
            self.look(second);
            while self.hosts[first].proposed.is_some() {
                self.commit(first);
                while self.deliver(first) {}
            }
        }
        self.settle();
        self.converge();
        self.assert_same();
    }

    /// The contents of both sides of each listed conflict that has a copy, sorted.
    fn listed(&mut self) -> Vec<String> {
        let Answer::Conflicts(page) = self.ask(2, Query::Conflicts(None)) else { panic!() };
        let paths = page.conflicts.into_iter().flat_map(|it| [it.path, it.copy.unwrap()]);
        let mut texts: Vec<_> = paths.map(|path| self.hosts[2].read(&path.to_string())).collect();
        texts.sort();
        texts
    }
}

/// Why a host does not hear of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Apart {
    Racing,
    Down,
}

/// Each order of two hosts, in each way.
pub(super) const ORDERS: [(usize, Apart); 4] =
    [(0, Apart::Racing), (1, Apart::Racing), (0, Apart::Down), (1, Apart::Down)];

/// Host 0 renames `f` and perhaps writes a new one, while host 1 edits it.
fn rename_and_edit(
    (first, way): (usize, Apart),
    to: &str,
    new: Option<&str>,
    times: usize,
) -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", &"old".repeat(times));
    fleet.apart(first, way, |fleet, at| {
        let host = &fleet.hosts[at];
        if at == 1 {
            return host.write("f", &"edit".repeat(times));
        }
        fs::rename(host.path("f"), host.path(to)).unwrap();
        new.inspect(|new| host.write("f", &new.repeat(times)));
        if fleet.hosts[0].is_up() {
            // As the watcher reports a rename.
            let moved = fleet.see_moved(0, &rel(to)).unwrap();
            fleet.tell(0, moved);
        }
    });
    fleet
}

/// `sed -i.bak`, `cp --backup=numbered`, or any other suffix.
#[test]
fn an_edit_is_in_conflict_with_the_file_that_replaces_a_backup() {
    for order in ORDERS {
        for (to, times) in [("a-copy", 1), ("f.bak", 12_000)] {
            let mut fleet = rename_and_edit(order, to, Some("new"), times);
            let sides = ["edit", "new"].map(|text| text.repeat(times));
            assert!(fleet.listed() == sides, "{order:?} {:?}", fleet.hosts[2].tree());
            assert!(fleet.hosts[2].read(to) == "old".repeat(times), "{order:?} {to}");
        }
    }
}

/// The new file may come much later.
#[test]
fn an_edit_follows_a_rename_unless_that_makes_a_backup() {
    for order in ORDERS {
        let fleet = rename_and_edit(order, "f~", None, 1);
        assert_eq!(["f", "f~"].map(|path| fleet.hosts[2].read(path)), ["edit", "old"], "{order:?}");
        let fleet = rename_and_edit(order, "g", None, 1);
        assert_eq!((fleet.hosts[2].read("g").as_str(), fleet.hosts[2].tree().len()), ("edit", 1));
    }
}

/// `mv f f-prev; cp new f`, and the new file reaches the log after both the rename and the edit.
#[test]
fn an_edit_is_in_conflict_with_a_file_that_takes_its_path_later() {
    for (order, times) in ORDERS.into_iter().zip([1, 12_000, 12_000, 1]) {
        let mut fleet = rename_and_edit(order, "f-prev", None, times);
        assert_eq!(fleet.listed(), [""; 0], "{order:?}");
        for at in 0..2 {
            fleet.kill(at);
            fleet.start(at);
        }
        share(&mut fleet, 0, "f", "new");
        fleet.converge();
        fleet.assert_same();
        assert!(fleet.listed() == ["edit".repeat(times), "new".into()], "{order:?}");
        let names = fleet.hosts[2].tree().into_keys();
        assert_eq!(names.filter(|name| name.starts_with("f.conflict-node2-")).count(), 1);
    }
}

#[test]
fn an_edit_at_the_new_path_ends_the_claim_to_the_old_one() {
    for order in ORDERS {
        let mut fleet = rename_and_edit(order, "g", None, 1);
        share(&mut fleet, 1, "g", "goes on");
        share(&mut fleet, 0, "f", "unrelated");
        fleet.converge();
        assert_eq!(fleet.listed(), [""; 0], "{order:?}");
    }
}

/// A site with two files, and its next release.
fn two_sites() -> Fleet {
    let mut fleet = Fleet::new(3);
    for site in ["site", "new"] {
        fs::create_dir_all(fleet.hosts[0].path(&format!("{site}/etc"))).unwrap();
        for file in ["index", "etc/f"] {
            fleet.hosts[0].write(&format!("{site}/{file}"), site);
        }
    }
    fleet.converge();
    fleet
}

/// Renames on the first host, and tells its engine as the watcher does.
fn rename(fleet: &mut Fleet, from: &str, to: &str) {
    fs::rename(fleet.hosts[0].path(from), fleet.hosts[0].path(to)).unwrap();
    if fleet.hosts[0].is_up() {
        let moved = fleet.see_moved(0, &rel(to)).unwrap();
        fleet.tell(0, moved);
    }
}

#[test]
fn an_edit_in_a_directory_that_is_replaced_is_in_conflict_with_the_new_file() {
    for (first, way) in ORDERS {
        for is_replaced in [true, false] {
            let mut fleet = two_sites();
            fleet.apart(first, way, |fleet, at| {
                if at == 1 {
                    return fleet.hosts[1].write("site/etc/f", "edit");
                }
                rename(fleet, "site", "site.bak");
                rename(fleet, "new", if is_replaced { "site" } else { "other" });
            });
            let sides = if is_replaced { &["edit", "new"][..] } else { &[] };
            assert_eq!(fleet.listed(), sides, "{first} {way:?} {:?}", fleet.hosts[2].tree());
            assert!(is_replaced || fleet.hosts[2].read("site.bak/etc/f") == "edit");
        }
    }
}

#[test]
fn edits_before_and_after_the_replacement_of_a_directory_are_no_conflicts() {
    let mut fleet = two_sites();
    share(&mut fleet, 1, "site/etc/f", "before");
    rename(&mut fleet, "site", "site.bak");
    rename(&mut fleet, "new", "site");
    fleet.hosts[0].write("site.bak/index", "by the host that renamed");
    fleet.converge();
    // The kernel's clock for files may not have advanced since this host followed the rename.
    let changed = |path| fs::metadata(path).map(|it| (it.ctime(), it.ctime_nsec())).unwrap();
    let host = &fleet.hosts[1];
    while changed(host.path("site.bak/etc/f")) <= changed(host.path("")) {
        host.write("site.bak/etc/f", "after");
    }
    fleet.converge();
    fleet.assert_same();
    assert_eq!(
        (fleet.listed().len(), fleet.hosts[2].read("site.bak/etc/f").as_str()),
        (0, "after")
    );
}

/// The program writes only after its host has followed the rename, and the daemon was restarted.
#[test]
fn what_is_written_to_a_file_that_was_open_at_its_rename_is_in_conflict_with_its_successor() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", "old");
    let mut open = File::options().append(true).open(fleet.hosts[1].path("f")).unwrap();
    rename(&mut fleet, "f", "f.2024");
    share(&mut fleet, 0, "f", "new");
    assert_eq!(fleet.hosts[1].read("f"), "new");
    fleet.kill(1);
    fleet.start(1);
    open.write_all(b" edit").unwrap();
    drop(open);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.listed(), ["new", "old edit"]);
    assert_eq!(fleet.hosts[2].read("f.2024"), "old");
}

#[test]
fn a_late_edit_of_a_large_file_is_listed_also_after_a_restart() {
    let (mut fleet, edit) = (Fleet::new(3), "edit".repeat(20_000));
    share(&mut fleet, 0, "f", &"old".repeat(20_000));
    fleet.hosts[1].write("f", &edit);
    fleet.hosts[0].write("f", "new");
    fleet.look(0);
    fleet.commit(0);
    while fleet.deliver(1) {}
    assert_eq!(fleet.hosts[1].tree().len(), 2, "the edit is back in the folder");
    fleet.kill(1);
    fleet.start(1);
    fleet.converge();
    assert!(fleet.listed() == [edit.as_str(), "new"], "{:?}", fleet.hosts[2].tree().keys());
}

/// Host 1 changes a large file unnoticed, just before a new version of host 0 replaces it.
fn replace_after(old: &str, change: impl Fn(&Fleet)) -> Fleet {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "f", old);
    change(&fleet);
    share(&mut fleet, 0, "f", "new");
    fleet.converge();
    fleet.assert_same();
    fleet
}

#[test]
fn a_touch_makes_no_copy_of_a_file_that_is_hashed_in_steps() {
    let fleet = replace_after(&"0123456789abcdef".repeat(20_000), |fleet| {
        let file = File::open(fleet.hosts[1].path("f")).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(7)).unwrap();
    });
    assert_eq!((fleet.hosts[1].read("f").as_str(), fleet.hosts[1].tree().len()), ("new", 1));
}

#[test]
fn a_late_edit_of_a_large_file_is_a_listed_conflict() {
    let edit = "edit".repeat(20_000);
    let mut fleet = replace_after(&"old".repeat(20_000), |fleet| fleet.hosts[1].write("f", &edit));
    assert!(fleet.listed() == [edit.as_str(), "new"], "{:?}", fleet.hosts[2].tree());
}

#[test]
fn every_node_says_when_several_hosts_keep_appending_to_one_file() {
    let mut fleet = Fleet::new(3);
    share(&mut fleet, 0, "app.log", "");
    for round in 0..3 {
        assert_eq!(fleet.hosts[2].engine().store_status().unwrap().notices, [""; 0]);
        fleet.apart(round % 2, Apart::Racing, |fleet, at| {
            let host = &fleet.hosts[at];
            host.write("app.log", &format!("{}line of {at}\n", host.read("app.log")));
        });
    }
    for host in &mut fleet.hosts {
        let notices = host.engine().store_status().unwrap().notices.concat();
        let begins = "app.log: several hosts keep appending to this file (node1, node2)";
        assert!(notices.starts_with(begins) && notices.contains("its own log file"), "{notices}");
    }
}
