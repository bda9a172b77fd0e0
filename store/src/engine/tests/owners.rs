//! Whose files are, on hosts that call their users by other numbers, and on hosts that may not give
//! files away. These need root, and say so where they have not got it.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};

use pickbox_fs::{Accounts, FakeNameService, ServiceHealth};
use pickbox_types::owner::OwnerRule;
use pickbox_types::owner::OwnerRule::{Keep, Own};
use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, Way, rel, share};

/// Hosts by these rules; the first two call alice 1000 and 2000. `None` without root.
pub(super) fn fleet(rules: &[OwnerRule]) -> Option<Fleet> {
    if !rustix::process::geteuid().is_root() {
        println!("skipped: giving files away needs root");
        return None;
    }
    let mut fleet = Fleet::new(u64::try_from(rules.len()).unwrap());
    let hosts: [&[(&str, u32)]; 3] = [
        &[("root", 0), ("alice", 1000), ("staff", 50)],
        &[("root", 0), ("alice", 2000), ("bob", 1000), ("staff", 51)],
        &[("root", 0)],
    ];
    for (at, rule) in rules.iter().enumerate() {
        fleet.kill(at);
        let accounts = hosts[at].iter().map(|(name, id)| ((*name).to_owned(), *id));
        fleet.hosts[at].accounts = Some(accounts.collect());
        fleet.hosts[at].owner_rule = *rule;
        fleet.start(at);
    }
    fleet.settle();
    Some(fleet)
}

impl Fleet {
    /// Gives a running host a name service for its accounts, in this state of health and with an empty cache.
    pub(super) fn name_service(&mut self, at: usize, health: ServiceHealth) -> FakeNameService {
        let accounts = self.hosts[at].accounts.as_ref().unwrap();
        let accounts: Vec<_> = accounts.iter().map(|(name, id)| (name.as_str(), *id)).collect();
        let service = FakeNameService::new(&accounts);
        service.set_health(health);
        self.hosts[at].engine().disk.owners.accounts =
            Accounts::with_service(Box::new(service.clone()));
        service
    }

    /// Lets a name service recover, and the time for the next look-up pass.
    pub(super) fn recover_service(&mut self, at: usize, service: &FakeNameService) {
        service.set_health(ServiceHealth::Up);
        self.pass(at, 5_000);
        self.settle();
    }

    /// The lines of a host's status about files that wait.
    pub(super) fn waiting_lines(&mut self, at: usize) -> String {
        self.hosts[at].engine().store_status().unwrap().waiting.join("\n")
    }

    pub(super) fn owner(&self, at: usize, path: &str) -> (u32, u32) {
        let meta = self.hosts[at].path(path).symlink_metadata().unwrap();
        (meta.uid(), meta.gid())
    }

    pub(super) fn owners(&self, path: &str) -> Vec<(u32, u32)> {
        (0..self.hosts.len()).map(|at| self.owner(at, path)).collect()
    }

    /// Gives a file to others on one host, and lets everybody see it.
    pub(super) fn give_away(&mut self, at: usize, path: &str, owner: (u32, u32)) {
        lchown(self.hosts[at].path(path), Some(owner.0), Some(owner.1)).unwrap();
        self.look(at);
        self.settle();
    }

    /// Nothing is left to say, however often everybody looks.
    fn assert_quiet(&mut self) {
        self.converge();
        self.assert_same();
        let before = self.log_len();
        self.converge();
        assert_eq!(self.log_len(), before, "somebody goes on proposing");
    }
}

/// Source: the security design: owners are kept by name, then by number.
#[test]
fn an_owner_is_a_name_first_and_a_number_else() {
    let Some(mut fleet) = fleet(&[Keep, Keep, Keep]) else { return };
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    chown(fleet.hosts[0].path("d"), Some(1000), Some(50)).unwrap();
    fleet.hosts[0].write("d/f", "alice's");
    chown(fleet.hosts[0].path("d/f"), Some(1000), Some(50)).unwrap();
    symlink("f", fleet.hosts[0].path("d/l")).unwrap();
    lchown(fleet.hosts[0].path("d/l"), Some(1000), Some(50)).unwrap();
    fleet.look(0);
    fleet.settle();
    for path in ["d", "d/f", "d/l"] {
        assert_eq!(fleet.owners(path), [(1000, 50), (2000, 51), (1000, 50)], "{path}");
    }
    fleet.assert_quiet();
    // An edit elsewhere by the same user, by way of a new inode as editors do.
    fleet.hosts[1].write("new", "hers too");
    chown(fleet.hosts[1].path("new"), Some(2000), Some(51)).unwrap();
    fs::rename(fleet.hosts[1].path("new"), fleet.hosts[1].path("d/f")).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("d/f"), "hers too");
    assert_eq!(fleet.owners("d/f"), [(1000, 50), (2000, 51), (1000, 50)]);
    fleet.assert_quiet();
    // A number without a name means that number.
    fleet.give_away(0, "d/f", (4444, 0));
    assert_eq!(fleet.owners("d/f"), [(4444, 0); 3]);
    fleet.assert_quiet();
}

/// Source: the security design: an owner is versioned with the attributes, the last in the log wins,
/// and nobody gets a conflict copy.
#[test]
fn the_last_owner_in_the_log_wins_without_a_copy() {
    let Some(mut fleet) = fleet(&[Keep, Keep, Keep]) else { return };
    share(&mut fleet, 0, "f", "one");
    for (at, uid) in [(0, 1000), (1, 1000)] {
        chown(fleet.hosts[at].path("f"), Some(uid), None).unwrap();
        fleet.look(at);
    }
    fs::write(fleet.hosts[2].path("f"), "two").unwrap();
    fleet.look(2);
    fleet.settle();
    fleet.assert_quiet();
    assert_eq!(fleet.hosts[0].tree().len(), 1, "no copy");
    assert_eq!(fleet.hosts[0].read("f"), "two");
    let owners: Vec<_> = fleet.owners("f").into_iter().map(|(uid, _)| uid).collect();
    let all = [[1000, 2000, 1000], [1000, 1000, 1000], [0, 0, 0]];
    assert!(all.iter().any(|one| owners == one), "one of the three, everywhere: {owners:?}");
    // A mode changed here does not take back an owner changed there.
    fleet.give_away(0, "f", (1000, 50));
    chown(fleet.hosts[0].path("f"), Some(4444), None).unwrap();
    fs::set_permissions(fleet.hosts[1].path("f"), PermissionsExt::from_mode(0o640)).unwrap();
    fleet.look(0);
    fleet.look(1);
    fleet.settle();
    fleet.assert_quiet();
    assert_eq!(fleet.owners("f"), [(4444, 50), (4444, 51), (4444, 50)]);
    assert_eq!(fleet.hosts[2].tree()["f"].split(' ').nth(1), Some("640"));
}

/// Source: the security design: an unprivileged node neither proposes owners that it was forced to
/// choose nor undoes those of others.
#[test]
fn a_node_that_keeps_no_owners_leaves_those_of_others_alone() {
    let Some(mut fleet) = fleet(&[Keep, Own, Keep]) else { return };
    share(&mut fleet, 0, "f", "one");
    fleet.give_away(0, "f", (1000, 50));
    assert_eq!(fleet.owners("f"), [(1000, 50), (0, 0), (1000, 50)]);
    fleet.assert_quiet();
    // Content, mode and a new inode there: the owner stays everywhere else.
    share(&mut fleet, 1, "f", "two");
    fs::set_permissions(fleet.hosts[1].path("f"), PermissionsExt::from_mode(0o600)).unwrap();
    share(&mut fleet, 1, "new", "three");
    fs::rename(fleet.hosts[1].path("new"), fleet.hosts[1].path("f")).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.hosts[2].read("f"), "three");
    assert_eq!(fleet.owners("f"), [(1000, 50), (0, 0), (1000, 50)]);
    // Whatever stands there, it is nobody's affair but its own.
    fleet.give_away(1, "f", (7777, 7777));
    assert_eq!(fleet.owners("f"), [(1000, 50), (7777, 7777), (1000, 50)]);
    share(&mut fleet, 1, "made there", "whose?");
    fleet.give_away(1, "made there", (7777, 7777));
    assert_eq!(fleet.owners("made there"), [(0, 0), (7777, 7777), (0, 0)]);
    let put = Query::Put { path: super::fleet::rel("put"), data: b"by a program".to_vec() };
    assert!(matches!(fleet.ask(0, put), Answer::Committed(_)));
    assert_eq!(fleet.owners("put"), [(0, 0); 3]);
    fleet.assert_quiet();
    // Who keeps them says whose it is, as soon as somebody changes that.
    fleet.give_away(2, "made there", (1234, 0));
    assert_eq!(fleet.owners("made there"), [(1234, 0), (7777, 7777), (1234, 0)]);
    fleet.assert_quiet();
    // From now on it keeps them too: what it was kept from is made up for.
    fleet.kill(1);
    fleet.hosts[1].owner_rule = Keep;
    fleet.start(1);
    fleet.settle();
    assert_eq!(fleet.owner(1, "f"), (2000, 51));
    assert_eq!(fleet.owner(1, "made there"), (1234, 0));
    fleet.assert_quiet();
}

/// What a name stands for on a host is that host's affair, also when it changes: no user did that.
#[test]
fn an_account_that_comes_later_is_no_edit() {
    let Some(mut fleet) = fleet(&[Keep, Keep]) else { return };
    let service = fleet.name_service(1, ServiceHealth::Up);
    service.set_accounts(&[]);
    share(&mut fleet, 0, "f", "one");
    fleet.give_away(0, "f", (1000, 50));
    assert_eq!(fleet.owner(1, "f"), (1000, 50), "by number: nobody is called alice");
    let before = fleet.log_len();
    service.set_accounts(&[("alice", 3000), ("carol", 1000)]);
    fs::File::open(fleet.hosts[1].path("f")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    fleet.look(1);
    fleet.settle();
    assert_eq!(fleet.owners("f"), [(1000, 50), (3000, 50)], "alice's still");
    fleet.assert_quiet();
    assert_eq!(fleet.log_len(), before + 1, "the time, and nothing else");
    share(&mut fleet, 0, "f", "two");
    assert_eq!(fleet.owner(1, "f"), (3000, 50), "a new version goes by the name");
    fleet.assert_quiet();
}

/// Trap T14: shared folders live on set-group-id directories: neither a chmod nor a new owner
/// takes the bit; of files nothing of the kind is left.
#[test]
fn a_set_group_id_directory_changes_hands_whole() {
    let Some(mut fleet) = fleet(&[Keep, Keep]) else { return };
    let dir = fleet.hosts[0].path("d");
    fs::create_dir(&dir).unwrap();
    chown(&dir, Some(1000), Some(50)).unwrap();
    fs::set_permissions(&dir, PermissionsExt::from_mode(0o2575)).unwrap();
    let file = fleet.hosts[0].path("f");
    fs::write(&file, "#!").unwrap();
    chown(&file, Some(1000), Some(50)).unwrap();
    fs::set_permissions(&file, PermissionsExt::from_mode(0o6755)).unwrap();
    fleet.look(0);
    fleet.settle();
    let mode = |fleet: &Fleet, path: &str| {
        fs::metadata(fleet.hosts[1].path(path)).unwrap().mode() & 0o7777
    };
    assert_eq!((fleet.owner(1, "d"), mode(&fleet, "d")), ((2000, 51), 0o2575));
    assert_eq!((fleet.owner(1, "f"), mode(&fleet, "f")), ((2000, 51), 0o755));
    fleet.give_away(0, "d", (0, 4444));
    assert_eq!((fleet.owner(1, "d"), mode(&fleet, "d")), ((0, 4444), 0o2575));
    fs::set_permissions(&dir, PermissionsExt::from_mode(0o3777)).unwrap();
    fleet.look(0);
    fleet.settle();
    assert_eq!((fleet.owner(1, "d"), mode(&fleet, "d")), ((0, 4444), 0o3777));
    fs::set_permissions(&file, PermissionsExt::from_mode(0o755)).unwrap();
    fleet.assert_quiet();
}

impl Fleet {
    fn modes(&self, path: &str) -> Vec<u32> {
        self.hosts.iter().map(|host| host.path(path).metadata().unwrap().mode() & 0o7777).collect()
    }

    /// Sets group and mode on the first host, and lets everybody see it.
    fn grant(&mut self, path: &str, gid: u32, mode: u32) {
        fs::set_permissions(self.hosts[0].path(path), PermissionsExt::from_mode(mode)).unwrap();
        self.give_away(0, path, (0, gid));
    }
}

/// P11: where the group is not replicated, its rights do not go to the group of the daemon.
#[test]
fn rights_of_a_group_go_to_no_other_group() {
    for rules in [[Own, Own], [Own, Keep], [Keep, Own]] {
        let Some(mut fleet) = fleet(&rules) else { return };
        fleet.hosts[0].write("new", "for staff");
        fleet.grant("new", 50, 0o640);
        assert_eq!(fleet.modes("new"), [0o640, 0o600], "{rules:?}");
        share(&mut fleet, 0, "new", "edited");
        assert_eq!(fleet.modes("new"), [0o640, 0o600], "{rules:?}");
        share(&mut fleet, 0, "old", "for all");
        fleet.grant("old", 50, 0o664);
        assert_eq!(fleet.modes("old"), [0o664, 0o644], "{rules:?}");
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        fleet.grant("d", 50, 0o750);
        assert_eq!(fleet.modes("d"), [0o750, 0o700], "{rules:?}");
        fleet.grant("new", 0, 0o660);
        assert_eq!(fleet.modes("new"), [0o660; 2], "{rules:?}: the group of the daemons");
        let entries = fleet.log_len();
        fleet.converge();
        assert_eq!(fleet.log_len(), entries, "{rules:?}: the difference is no edit");
    }
}

/// A team shares a folder that has its group and the set-group-ID bit on every host.
#[test]
fn the_group_of_a_shared_folder_keeps_its_rights() {
    let Some(mut fleet) = fleet(&[Own, Own]) else { return };
    for (host, staff) in fleet.hosts.iter().zip([50, 51]) {
        chown(host.path(""), None, Some(staff)).unwrap();
        fs::set_permissions(host.path(""), PermissionsExt::from_mode(0o2770)).unwrap();
    }
    fleet.hosts[0].write("f", "ours");
    fleet.grant("f", 50, 0o660);
    assert_eq!((fleet.modes("f"), fleet.owners("f")), (vec![0o660; 2], vec![(0, 50), (0, 51)]));
}

/// P11: alice's number on the first host is bob's on the second.
#[test]
fn an_arriving_file_waits_for_the_name_service_and_others_pass() {
    for health in [ServiceHealth::Failing, ServiceHealth::Hanging] {
        let Some(mut fleet) = fleet(&[Keep, Keep]) else { return };
        share(&mut fleet, 0, "old", "one");
        let service = fleet.name_service(1, health);
        fleet.hosts[0].write("new", "secret");
        fleet.give_away(0, "new", (1000, 0));
        fleet.give_away(0, "old", (1000, 0));
        share(&mut fleet, 0, "of root", "passes");
        assert!(!fleet.hosts[1].path("new").exists());
        assert_eq!((fleet.owner(1, "old"), fleet.owner(1, "of root")), ((0, 0), (0, 0)));
        assert!(fleet.waiting_lines(1).contains("new: the lookup of user 'alice'"));
        fleet.recover_service(1, &service);
        assert_eq!([fleet.owner(1, "new"), fleet.owner(1, "old")], [(2000, 0); 2]);
        fleet.assert_quiet();
    }
}

/// P11: without its name, the number of the file would be taken for that of an unnamed account.
#[test]
fn a_local_file_waits_for_the_name_service_also_over_a_restart() {
    for (health, restarts) in [(ServiceHealth::Failing, false), (ServiceHealth::Hanging, true)] {
        let Some(mut fleet) = fleet(&[Keep, Keep]) else { return };
        let service = fleet.name_service(0, health);
        fs::create_dir(fleet.hosts[0].path("d")).unwrap();
        fleet.hosts[0].write("d/inside", "of root");
        fleet.hosts[0].write("large", &"secret ".repeat(20_000));
        chown(fleet.hosts[0].path("d"), Some(1000), None).unwrap();
        fleet.give_away(0, "large", (1000, 0));
        share(&mut fleet, 0, "of root", "passes");
        assert_eq!(fleet.hosts[1].tree().into_keys().collect::<Vec<_>>(), ["of root"]);
        assert!(fleet.waiting_lines(0).contains("large: the lookup of user 1000"));
        if restarts {
            fleet.kill(0);
            fleet.start(0);
        }
        fleet.recover_service(0, &service);
        assert_eq!([fleet.owner(1, "large"), fleet.owner(1, "d")], [(2000, 0); 2]);
        fleet.assert_quiet();
    }
}

/// P11: the directory is closed before the secret is put into it.
#[test]
fn files_wait_for_the_owner_and_mode_of_their_directory() {
    let Some(mut fleet) = fleet(&[Keep, Keep]) else { return };
    fs::create_dir(fleet.hosts[0].path("d")).unwrap();
    share(&mut fleet, 0, "d/public", "one");
    let service = fleet.name_service(1, ServiceHealth::Failing);
    fs::set_permissions(fleet.hosts[0].path("d"), PermissionsExt::from_mode(0o700)).unwrap();
    fleet.give_away(0, "d", (1000, 0));
    share(&mut fleet, 0, "d/secret", "two");
    assert!(!fleet.hosts[1].path("d/secret").exists());
    fleet.recover_service(1, &service);
    assert_eq!(fleet.owner(1, "d"), (2000, 0));
    fleet.assert_quiet();
}

/// The log has no owner for the new version, so that inherits the one of the file that it replaces.
#[test]
fn an_unreported_owner_that_a_new_version_inherits_is_sent() {
    let Some(mut fleet) = fleet(&[Own, Keep]) else { return };
    share(&mut fleet, 0, "file", "old");
    fleet.hosts[0].write("file", "the same on both");
    fleet.look(0);
    fleet.settle_others(1);
    fleet.hosts[1].write("file", "the same on both");
    chown(fleet.hosts[1].path("file"), Some(2000), Some(51)).unwrap();
    while fleet.deliver(1) {}
    fleet.converge();
    let record = fleet.hosts[0].engine().index.find(&rel("file")).unwrap().unwrap().record;
    assert_eq!(record.unwrap().attributes.owner.unwrap().group.id(), 51);
}

/// Without an owner in the log, a file belongs to the daemon on the others. Another owner would stay on this host only.
#[test]
fn an_owner_that_the_log_lacks_is_not_inherited_from_a_former_version() {
    let Some(mut fleet) = fleet(&[Own, Keep, Keep]) else { return };
    share(&mut fleet, 0, "file", "old");
    fleet.stop(1);
    chown(fleet.hosts[1].path("file"), None, Some(51)).unwrap();
    share(&mut fleet, 0, "file", "newer");
    fleet.readmit(1, Way::State);
    fleet.converge();
    fleet.assert_same();
    assert_eq!(fleet.owners("file"), [(0, 0); 3]);
}
