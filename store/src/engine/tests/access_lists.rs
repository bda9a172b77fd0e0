//! Access lists go where the things go, by the names of users and groups. These need a file system with access lists.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use pickbox_fs::{Folder, ServiceHealth};
use pickbox_types::access_list::{AccessList, Lists};
use pickbox_types::name::Name;
use rustix::fs::{XattrFlags, removexattr, setxattr};

use super::fleet::{Fleet, rel, share};
use crate::engine::disk::access_list_scan::{AccessListScan, ScanReason};
use crate::engine::sightings::attribute_review::AttributeReview;
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::placed::LocalId;

pub(super) const ACCESS: &str = "system.posix_acl_access";
pub(super) const DEFAULT: &str = "system.posix_acl_default";

/// A list as `setfacl` hands it to the kernel: this user, and the mode that goes with it.
pub(super) fn list(mode: u32, mask: u8, (user, rights): (u32, u8)) -> Vec<u8> {
    let entry = |tag: u8, rights: u8, who: u32| {
        [vec![tag, 0, rights & 7, 0], who.to_le_bytes().to_vec()].concat()
    };
    let bits = |shift: u32| u8::try_from(mode >> shift & 7).unwrap();
    let nobody = u32::MAX;
    let entries = [
        entry(1, bits(6), nobody),
        entry(2, rights, user),
        entry(4, bits(3), nobody),
        entry(16, mask, nobody),
        entry(32, bits(0), nobody),
    ];
    [vec![2, 0, 0, 0], entries.concat()].concat()
}

/// Three hosts: alice is 1000 and 2000 on the first two, and nobody on the third.
fn fleet() -> Option<Fleet> {
    let mut fleet = Fleet::new(3);
    let hosts: [&[(&str, u32)]; 3] = [
        &[("root", 0), ("alice", 1000)],
        &[("root", 0), ("alice", 2000), ("bob", 1000)],
        &[("root", 0), ("bob", 1000)],
    ];
    for (at, accounts) in hosts.iter().enumerate() {
        fleet.kill(at);
        let accounts = accounts.iter().map(|(name, id)| ((*name).to_owned(), *id));
        fleet.hosts[at].accounts = Some(accounts.collect());
        fleet.start(at);
    }
    fleet.hosts[0].write("probe", "");
    let probe = setxattr(
        fleet.hosts[0].path("probe"),
        ACCESS,
        &list(0o60, 4, (1000, 4)),
        XattrFlags::empty(),
    );
    fs::remove_file(fleet.hosts[0].path("probe")).unwrap();
    if let Err(errno) = probe {
        println!("skipped: this file system has no access lists: {errno}");
        return None;
    }
    Some(fleet)
}

impl Fleet {
    pub(super) fn set_list(&mut self, at: usize, path: &str, which: &str, list: &[u8]) {
        setxattr(self.hosts[at].path(path), which, list, XattrFlags::empty()).unwrap();
        self.look(at);
        self.settle();
    }

    pub(super) fn lists(&self, at: usize, path: &str) -> Lists<u32> {
        let folder = Folder::open(&self.hosts[at].path("")).unwrap();
        let (parent, name) = rel(path).split().unwrap();
        let dir = folder.dir(&parent).unwrap();
        dir.user_attributes(&name, &dir.stat(&name).unwrap()).unwrap().0.lists
    }

    /// Whom the list of a thing names, and the mode that is shown for it.
    pub(super) fn rights(&self, at: usize, path: &str) -> (Vec<(u32, u16)>, u32) {
        let mode = self.hosts[at].path(path).metadata().unwrap().mode() & 0o7777;
        (self.lists(at, path).access.map_or_else(Vec::new, |list| list.users), mode)
    }

    fn assert_nothing_to_say(&mut self) {
        self.converge();
        let before = self.log_len();
        self.converge();
        assert_eq!(self.log_len(), before, "somebody goes on proposing");
    }
}

fn chmod(fleet: &mut Fleet, at: usize, path: &str, mode: u32) {
    fs::set_permissions(fleet.hosts[at].path(path), PermissionsExt::from_mode(mode)).unwrap();
    fleet.look(at);
    fleet.settle();
}

/// P11. Whom a list names gets his right on every host by his name, and nobody else gets any: not his group, not who has
/// his number elsewhere.
#[test]
fn an_access_list_goes_along_by_names() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 0, "f", "one");
    chmod(&mut fleet, 0, "f", 0o600);
    fleet.set_list(0, "f", ACCESS, &list(0o600, 4, (1000, 4)));
    let all = |fleet: &Fleet| [0, 1, 2].map(|at| fleet.rights(at, "f"));
    let named = |id, mode| (vec![(id, 4)], mode);
    assert_eq!(all(&fleet), [named(1000, 0o640), named(2000, 0o640), (vec![], 0o600)]);
    fleet.assert_nothing_to_say();
    // Edits elsewhere, of the content and of the mode, also where nobody knows her, leave it alone.
    share(&mut fleet, 2, "f", "two");
    share(&mut fleet, 1, "f", &"large ".repeat(20_000));
    chmod(&mut fleet, 2, "f", 0o604);
    assert_eq!(all(&fleet), [named(1000, 0o644), named(2000, 0o644), (vec![], 0o604)]);
    // Closed to all by the mask, and open again.
    chmod(&mut fleet, 1, "f", 0o600);
    assert_eq!(all(&fleet), [named(1000, 0o600), named(2000, 0o600), (vec![], 0o600)]);
    chmod(&mut fleet, 0, "f", 0o640);
    assert_eq!(all(&fleet), [named(1000, 0o640), named(2000, 0o640), (vec![], 0o600)]);
    removexattr(fleet.hosts[0].path("f"), ACCESS).unwrap();
    chmod(&mut fleet, 0, "f", 0o600);
    assert_eq!(all(&fleet), [0, 1, 2].map(|_| (vec![], 0o600)));
    fleet.assert_nothing_to_say();
}

/// The access list of a file as the kernel has it.
fn raw_list(fleet: &Fleet, at: usize, path: &str) -> Option<Vec<u8>> {
    let mut bytes = [0; 256];
    let count = rustix::fs::getxattr(fleet.hosts[at].path(path), ACCESS, &mut bytes).ok()?;
    Some(bytes[..count].to_vec())
}

/// A list with a mask that names nobody, as `setfacl -x` leaves it.
fn lone_mask(mode: u32, mask: u8) -> Vec<u8> {
    let mut bytes = list(mode, mask, (0, 0));
    bytes.drain(12..20);
    bytes
}

/// P11, acl(5): the mask hides rights of the owning group, and a later `chmod` shows them again.
#[test]
fn a_list_arrives_entry_for_entry_whatever_the_mask() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 0, "f", "one");
    let forms: [fn(u32, u8) -> Vec<u8>; 2] = [|mode, mask| list(mode, mask, (0, 6)), lone_mask];
    for form in forms {
        for (mode, mask) in [(0o660, 4), (0o670, 0), (0o640, 7), (0o640, 4)] {
            fleet.set_list(0, "f", ACCESS, &form(mode, mask));
            let assert_all = |fleet: &Fleet, mask| {
                let all = [0, 1, 2].map(|at| raw_list(fleet, at, "f"));
                assert_eq!(all, [0, 1, 2].map(|_| Some(form(mode, mask))), "{mode:o} {mask}");
            };
            assert_all(&fleet, mask);
            share(&mut fleet, 2, "f", &format!("{mode} {mask}"));
            assert_all(&fleet, mask);
            chmod(&mut fleet, 1, "f", 0o660);
            assert_all(&fleet, 6);
        }
        fleet.assert_nothing_to_say();
    }
    removexattr(fleet.hosts[1].path("f"), ACCESS).unwrap();
    fleet.assert_nothing_to_say();
    assert_eq!([0, 1, 2].map(|at| raw_list(&fleet, at, "f")), [None, None, None]);
}

/// Gives a directory of the first host a list that its row lacks, as an early release left it, and restarts that host.
/// `done` is what that release has stored about its scan for lists.
fn upgrade_with_list(fleet: &mut Fleet, list: &[u8], done: Option<&[u8]>) {
    setxattr(fleet.hosts[0].path("d"), ACCESS, list, XattrFlags::empty()).unwrap();
    let engine = fleet.hosts[0].engine();
    let id = engine.resolve_local(&rel("d")).unwrap().unwrap();
    let mut row = engine.row(id).unwrap().unwrap();
    row.seen.as_mut().unwrap().stat = engine.disk.folder.root().stat(&row.name).unwrap();
    engine.set_row(id, Some(&row)).unwrap();
    match done {
        Some(done) => engine.set_meta("lists", done).unwrap(),
        None => engine.drop_meta("lists").unwrap(),
    }
    fleet.stop(0);
    fleet.start(0);
    // As if the list were old: a walk reads recently changed attributes anyway.
    fleet.hosts[0].engine().sightings.review = AttributeReview::default();
    fleet.converge();
}

/// No event tells of them.
#[test]
fn lists_that_an_early_release_left_out_are_sent_after_the_upgrade() {
    for (list, done) in
        [(list(0o750, 5, (0, 5)), None), (lone_mask(0o750, 7), Some([1].as_slice()))]
    {
        let Some(mut fleet) = fleet() else { return };
        // A directory, because a restart reads recently changed files again anyway.
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        chmod(&mut fleet, 0, "d", 0o750);
        upgrade_with_list(&mut fleet, &list, done);
        assert_eq!(raw_list(&fleet, 1, "d"), Some(list));
        fleet.assert_nothing_to_say();
    }
}

/// What is made in a directory begins with the list that this has for it, on every host.
#[test]
fn a_list_for_what_is_made_in_a_directory_goes_along() {
    let Some(mut fleet) = fleet() else { return };
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    fleet.set_list(0, "d", DEFAULT, &list(0o70, 7, (1000, 7)));
    let of = |id| AccessList { mode: 0o070, mask: Some(7), users: vec![(id, 7)], groups: vec![] };
    let default = |fleet: &Fleet, at| fleet.lists(at, "d").default;
    assert_eq!(default(&fleet, 1), Some(of(2000)));
    assert_eq!(default(&fleet, 2), Some(AccessList { users: vec![], ..of(0) }));
    fleet.assert_nothing_to_say();
    removexattr(fleet.hosts[1].path("d"), DEFAULT).unwrap();
    fleet.look(1);
    fleet.settle();
    assert!((0..3).all(|at| default(&fleet, at).is_none()));
}

/// P11. What is attached is read a moment after the bytes: a list that was set in between is not for them.
#[test]
fn a_list_that_came_after_the_look_gives_no_right_to_what_was_looked_at() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 0, "f", "secret");
    let name = Name::new("f").unwrap();
    let folder = Folder::open(&fleet.hosts[0].path("")).unwrap();
    let root = folder.root();
    let (looked_at, folder_path) = (root.stat(&name).unwrap(), fleet.hosts[0].path(""));
    std::thread::sleep(std::time::Duration::from_millis(20));
    fs::write(fleet.hosts[0].path("f"), "for alice").unwrap();
    let list = list(0o600, 4, (1000, 4));
    setxattr(fleet.hosts[0].path("f"), ACCESS, &list, XattrFlags::empty()).unwrap();
    let engine = fleet.hosts[0].engine();
    let now = engine.disk.folder.root().stat(&name).unwrap();
    let found = engine.read_attributes(LocalId::ROOT, &name, &now, None).unwrap();
    assert!(found.attached.xattrs.has_lists());
    let earlier = engine.read_attributes(LocalId::ROOT, &name, &looked_at, None);
    assert_eq!(earlier.err(), Some(AttributesUnknown::Changed), "it is looked at again");
    // A file that grows all the time has changed at every read. Its list is the same before and after this look.
    fs::write(folder_path.join("f"), "for alice, and more").unwrap();
    assert!(engine.read_attributes(LocalId::ROOT, &name, &now, None).is_ok());
}

/// P11. The scan for lists from before the level reads them by name, while programs replace files.
#[test]
fn a_list_that_the_scan_meets_gives_no_right_to_what_was_there_before() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 0, "f", "secret");
    chmod(&mut fleet, 0, "f", 0o600);
    fleet.hosts[0].engine().disk.lists_read = AccessListScan::Due(ScanReason::FirstRead);
    let (new, name) = (fleet.hosts[0].path("new"), fleet.hosts[0].path("f"));
    fs::write(&new, "for alice").unwrap();
    setxattr(&new, ACCESS, &list(0o600, 4, (1000, 4)), XattrFlags::empty()).unwrap();
    fs::rename(&new, &name).unwrap();
    // The watcher has not reported it yet.
    for _ in 0..5 {
        fleet.pass(0, 1_000);
        fleet.commit(0);
        while fleet.deliver(0) {}
        while fleet.deliver(1) {}
        fleet.pass(1, 1_000);
    }
    assert_eq!(fleet.hosts[0].engine().disk.lists_read, AccessListScan::Done);
    assert_eq!(
        (fleet.hosts[1].read("f").as_str(), fleet.rights(1, "f")),
        ("secret", (vec![], 0o600))
    );
    fleet.converge();
    assert_eq!(fleet.hosts[1].read("f"), "for alice");
    assert_eq!(fleet.rights(1, "f").0, [(2000, 4)]);
}

/// The scan for lists ends although files are made meanwhile.
#[test]
fn the_scan_for_lists_ends_at_the_rows_that_were_there() {
    let Some(mut fleet) = fleet() else { return };
    fleet.hosts[0].engine().disk.lists_read = AccessListScan::Due(ScanReason::FirstRead);
    for number in 0..4 {
        share(&mut fleet, 0, &format!("f{number}"), "text");
        fleet.pass(0, 1_000);
    }
    assert_eq!(fleet.hosts[0].engine().disk.lists_read, AccessListScan::Done);
}

/// P11. Who changes a list on a host does not speak of people whom that does not know: they keep what they had, also what was
/// taken from them. And where a group is unknown that may do less than others, others may do no more.
#[test]
fn whom_a_host_does_not_know_keeps_his_entry() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 1, "f", "one");
    // On the second host alice is 2000 and bob 1000; the first does not know bob, the third not alice.
    let both = [list(0o644, 4, (1000, 0)), vec![2, 0, 4, 0, 0xd0, 7, 0, 0]].concat();
    let (head, tail) = both.split_at(20);
    let (middle, alice) = tail.split_at(tail.len() - 8);
    fleet.set_list(1, "f", ACCESS, &[head, alice, middle].concat());
    let users = |fleet: &Fleet| [0, 1, 2].map(|at| fleet.rights(at, "f").0);
    let expected = [vec![(1000, 4)], vec![(1000, 0), (2000, 4)], vec![(1000, 0)]];
    assert_eq!(users(&fleet), expected);
    for at in [0, 2] {
        chmod(&mut fleet, at, "f", 0o640 + 4 * u32::try_from(at).unwrap() / 2);
        assert_eq!(users(&fleet), expected, "after a change on node{}", at + 1);
    }
    let guests = [list(0o644, 4, (1000, 4)), vec![8, 0, 0, 0, 0x39, 0x30, 0, 0]].concat();
    let (head, tail) = guests.split_at(28);
    let (middle, group) = tail.split_at(tail.len() - 8);
    for at in 0..3 {
        let accounts = fleet.hosts[at].accounts.as_mut().unwrap();
        accounts.extend((at == 1).then(|| ("guests".to_owned(), 12345)));
        fleet.stop(at);
        fleet.start(at);
    }
    fleet.converge();
    fleet.set_list(1, "f", ACCESS, &[head, group, middle].concat());
    assert_eq!([0, 1, 2].map(|at| fleet.rights(at, "f").1 & 7), [0, 4, 0]);
    fleet.assert_nothing_to_say();
}

/// P11: no entry is left out or given to another user while a name service is down, on either side.
#[test]
fn an_access_list_waits_for_the_name_service() {
    for down in [0, 1] {
        let Some(mut fleet) = fleet() else { return };
        share(&mut fleet, 0, "f", "one");
        chmod(&mut fleet, 0, "f", 0o600);
        let service = fleet.name_service(down, ServiceHealth::Failing);
        fleet.set_list(0, "f", ACCESS, &list(0o600, 4, (1000, 4)));
        assert_eq!(fleet.rights(1, "f"), (vec![], 0o600));
        assert!(fleet.waiting_lines(down).contains("f: the lookup of user"));
        fleet.recover_service(down, &service);
        assert_eq!(fleet.rights(1, "f"), (vec![(2000, 4)], 0o640));
        fleet.assert_nothing_to_say();
    }
}

/// Gives the first host 130 users with long names. Returns a list that denies them all rights.
fn long_list(fleet: &mut Fleet, mode: u32) -> Vec<u8> {
    let ids = 20_000..20_130_u32;
    let names = ids.clone().map(|id| (format!("firstname.lastname{id}@corp.example.com"), id));
    fleet.hosts[0].accounts.as_mut().unwrap().extend(names);
    fleet.name_service(0, ServiceHealth::Up);
    let mut bytes = list(mode, 5, (1000, 4));
    let entries = ids.flat_map(|id| [[2, 0, 0, 0], id.to_le_bytes()].concat());
    // Behind the header, the owner and alice.
    bytes.splice(20..20, entries);
    bytes
}

/// The lines about waiting files. Each comes with an alarm, which names no file.
fn alarms(fleet: &mut Fleet, at: usize) -> String {
    let status = fleet.hosts[at].engine().store_status().unwrap();
    assert_eq!(status.alarms.len(), status.waiting.len());
    assert!(status.alarms.iter().all(|alarm| alarm.text.starts_with("some files on node")));
    status.waiting.join("\n")
}

/// P11, acl(5): a named entry may give less than everybody has.
#[test]
fn a_list_that_is_too_long_makes_the_file_private_elsewhere_and_stays() {
    let Some(mut fleet) = fleet() else { return };
    share(&mut fleet, 0, "f", "one");
    let long = long_list(&mut fleet, 0o644);
    fleet.set_list(0, "f", ACCESS, &long);
    let own = fleet.rights(0, "f");
    assert_eq!((own.0.len(), own.1, fleet.rights(1, "f")), (131, 0o654, (vec![], 0o600)));
    share(&mut fleet, 1, "f", "two");
    assert_eq!((fleet.hosts[0].read("f"), fleet.rights(0, "f")), ("two".to_owned(), own.clone()));
    chmod(&mut fleet, 1, "f", 0o744);
    assert_eq!(
        (fleet.rights(0, "f"), fleet.rights(2, "f")),
        ((own.0.clone(), 0o754), (vec![], 0o700))
    );
    fleet.set_list(1, "f", ACCESS, &list(0o700, 4, (2000, 4)));
    assert_eq!(fleet.rights(0, "f").0, own.0, "a list from elsewhere does not replace it");
    fleet.assert_nothing_to_say();
    fleet.stop(0);
    fleet.start(0);
    fleet.settle();
    assert!(alarms(&mut fleet, 0).starts_with("f: its ACL is too long"));
    fleet.set_list(0, "f", ACCESS, &list(0o644, 4, (1000, 4)));
    assert_eq!(fleet.rights(1, "f"), (vec![(2000, 4)], 0o644));
    assert_eq!(alarms(&mut fleet, 0), "");
    fleet.assert_nothing_to_say();
}

/// P11: files that are created in the directory on another host would not get the list.
#[test]
fn a_default_list_that_is_too_long_makes_the_directory_private_elsewhere_and_stays() {
    let Some(mut fleet) = fleet() else { return };
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    chmod(&mut fleet, 0, "d", 0o755);
    let long = long_list(&mut fleet, 0o755);
    fleet.set_list(0, "d", DEFAULT, &long);
    let own = fleet.lists(0, "d");
    assert_eq!(fleet.rights(1, "d"), (vec![], 0o700));
    assert_eq!(fleet.lists(1, "d").default.map(|list| list.mode), Some(0o700));
    setxattr(fleet.hosts[1].path("d"), "user.note", b"1", XattrFlags::empty()).unwrap();
    fleet.assert_nothing_to_say();
    assert_eq!((fleet.lists(0, "d"), fleet.rights(0, "d").1), (own, 0o755));
    assert!(alarms(&mut fleet, 0).starts_with("d: its ACL is too long"));
}

/// P11. Version 0.2.0 recorded a list that was too long as absent, together with the new change time.
#[test]
fn a_long_list_from_version_0_2_0_is_found_once_after_the_upgrade() {
    let Some(mut fleet) = fleet() else { return };
    // A directory, because a restart reads recently changed files again anyway.
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    chmod(&mut fleet, 0, "d", 0o755);
    let long = long_list(&mut fleet, 0o755);
    upgrade_with_list(&mut fleet, &long, Some(&[]));
    assert_eq!((fleet.rights(0, "d").0.len(), fleet.rights(1, "d")), (131, (vec![], 0o700)));
    assert!(alarms(&mut fleet, 0).starts_with("d: its ACL is too long"));
    fleet.stop(0);
    fleet.start(0);
    assert_eq!(fleet.hosts[0].engine().disk.lists_read, AccessListScan::Done);
}

/// P11. Unlike the first scan, the scan after an upgrade must not protect lists from removal.
#[test]
fn a_list_is_removed_during_the_scan_for_long_lists() {
    let Some(mut fleet) = shared_with_alice() else { return };
    removexattr(fleet.hosts[0].path("f"), ACCESS).unwrap();
    fleet.look(0);
    fleet.pass(0, 1_000);
    fleet.commit(0);
    // The scan begins with the next tick, which is after the removal has arrived.
    fleet.hosts[1].engine().disk.lists_read = AccessListScan::Due(ScanReason::LongLists);
    while fleet.deliver(1) {}
    fleet.converge();
    assert_eq!([0, 1].map(|at| fleet.rights(at, "f").0), [vec![], vec![]]);
}

/// Three hosts with a file `f` that only its owner and alice may read.
fn shared_with_alice() -> Option<Fleet> {
    let mut fleet = fleet()?;
    share(&mut fleet, 0, "f", "one");
    fleet.set_list(0, "f", ACCESS, &list(0o600, 4, (1000, 4)));
    fleet.let_the_clock_tick(0);
    Some(fleet)
}

/// P11. The watcher has not reported the edit or the new list when another host's version replaces the file.
#[test]
fn the_conflict_copy_of_a_displaced_file_has_its_newest_list() {
    let Some(mut fleet) = shared_with_alice() else { return };
    let path = fleet.hosts[0].path("f");
    setxattr(&path, ACCESS, &list(0o600, 4, (1000, 0)), XattrFlags::empty()).unwrap();
    fs::write(&path, "not for alice").unwrap();
    share(&mut fleet, 1, "f", "two");
    fleet.converge();
    let tree = fleet.hosts[1].tree();
    let (copy, _) = tree.iter().find(|(_, text)| text.contains("not for alice")).unwrap();
    assert_eq!([0, 1].map(|at| fleet.rights(at, copy).0), [[(1000, 0)], [(2000, 0)]]);
    fleet.assert_nothing_to_say();
}

/// P11. The same without an edit: the replaced file goes to the history, and the change must not go with it.
#[test]
fn an_unreported_change_of_permissions_survives_a_new_version() {
    for (rights, mode) in [(0, 0o640), (4, 0o600)] {
        let Some(mut fleet) = shared_with_alice() else { return };
        let path = fleet.hosts[0].path("f");
        setxattr(&path, ACCESS, &list(0o600, 4, (1000, rights)), XattrFlags::empty()).unwrap();
        fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
        share(&mut fleet, 1, "f", "two");
        fleet.converge();
        assert_eq!(fleet.hosts[0].read("f"), "two");
        assert_eq!(fleet.rights(1, "f"), (vec![(2000, rights.into())], mode));
        fleet.assert_nothing_to_say();
    }
}
