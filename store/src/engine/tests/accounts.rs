//! Files follow the accounts of their host, and none of that is an edit. These need root.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};

use pickbox_fs::{FakeNameService, ServiceHealth};
use pickbox_types::owner::OwnerRule::Keep;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};

use super::access_lists::{ACCESS, DEFAULT, list};
use super::fleet::{Fleet, rel, share};
use super::owners::fleet;
use super::path_barriers::is_placed;

const ROOT: (&str, u32) = ("root", 0);
/// Alice has the number 1000 on the first host.
const ALICE: (&str, u32) = ("alice", 2000);
const BOB: (&str, u32) = ("bob", 1000);
const PATHS: [&str; 4] = ["d", "d/f", "d/g", "d/link"];

/// Two hosts with files of alice. The second has these accounts.
fn with_files(accounts: &[(&str, u32)]) -> Option<(Fleet, FakeNameService)> {
    let mut fleet = fleet(&[Keep, Keep])?;
    let service = fleet.name_service(1, ServiceHealth::Up);
    service.set_accounts(accounts);
    let host = &fleet.hosts[0];
    fs::create_dir(host.path("d")).unwrap();
    fs::set_permissions(host.path("d"), PermissionsExt::from_mode(0o2770)).unwrap();
    host.write("d/f", "one");
    host.write("d/g", "two");
    symlink("../plain", host.path("d/link")).unwrap();
    for path in PATHS {
        lchown(host.path(path), Some(1000), Some(1000)).unwrap();
    }
    share(&mut fleet, 0, "plain", "of root");
    fleet.converge();
    Some((fleet, service))
}

fn problems(fleet: &mut Fleet) -> String {
    pickbox_types::alarm::messages(&fleet.hosts[1].engine().store_status().unwrap().alarms)
        .join("\n")
}

fn start_with(fleet: &mut Fleet, accounts: &[(&str, u32)]) {
    fleet.hosts[1].accounts =
        Some(accounts.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect());
    fleet.start(1);
    fleet.converge();
}

#[track_caller]
fn assert_owned_by(fleet: &Fleet, id: u32) {
    for path in PATHS {
        assert_eq!(fleet.owners(path), [(1000, 1000), (id, id)], "{path}");
    }
}

#[test]
fn files_lose_only_a_lent_number_and_go_to_their_account() {
    let Some((mut fleet, service)) = with_files(&[ROOT]) else { return };
    let entries = fleet.log_len();
    let stages: [(&[_], _, _); 8] = [
        (&[ROOT], 1000, "no user alice (4 files kept as number 1000)"),
        (&[ROOT, BOB], 0, "no group alice (4 files given to root)"),
        (&[ROOT, BOB, ALICE], 2000, ""),
        (&[ROOT, ("alice", 3000)], 3000, ""),
        (&[ROOT], 3000, "--missing-account alice`"),
        (&[ROOT, ("bob", 3000)], 3000, "`pickbox rename-account alice bob`"),
        (&[ROOT, ("bob", 3000), ALICE], 3000, "`pickbox rename-account --group alice bob`"),
        (&[ROOT, ALICE], 2000, ""),
    ];
    for (accounts, id, problem) in stages {
        service.set_accounts(accounts);
        fleet.pass(1, 100);
        assert_owned_by(&fleet, id);
        let found = problems(&mut fleet);
        assert!(found.contains(problem) && found.is_empty() == problem.is_empty(), "{found}");
        fleet.converge();
    }
    assert_eq!(fleet.hosts[1].path("d").metadata().unwrap().mode() & 0o7777, 0o2770);
    assert_eq!((fleet.owner(1, "plain"), fleet.log_len()), ((0, 0), entries));
}

#[test]
fn accounts_that_change_while_the_daemon_is_stopped_are_followed() {
    let Some((mut fleet, _)) = with_files(&[ROOT]) else { return };
    for (accounts, id) in [(&[ROOT, BOB][..], 0), (&[ROOT, BOB, ALICE], 2000)] {
        fleet.stop(1);
        fleet.hosts[1].write("d/f", &format!("edited for {id}"));
        start_with(&mut fleet, accounts);
        assert_owned_by(&fleet, id);
        assert_eq!(fleet.hosts[0].read("d/f"), format!("edited for {id}"));
    }
}

/// Without notes, the rename happened before the upgrade from 0.4.0.
#[test]
fn a_renamed_account_keeps_its_files_and_their_next_versions() {
    for has_notes in [true, false] {
        let Some((mut fleet, _)) = with_files(&[ROOT, ALICE]) else { return };
        fleet.stop(1);
        if !has_notes {
            fs::remove_file(fleet.hosts[1].state().join("stand-ins")).unwrap();
        }
        start_with(&mut fleet, &[ROOT, ("carol", 2000), BOB]);
        assert!(
            problems(&mut fleet).contains("the files of the user alice have the number of carol")
        );
        share(&mut fleet, 0, "d/f", "edited where alice has her name");
        share(&mut fleet, 1, "d/g", "edited by carol");
        fleet.hosts[0].write("d/new", "alice's own, in the group of the directory");
        fleet.give_away(0, "d/new", (1000, 1000));
        assert_owned_by(&fleet, 2000);
        assert_eq!(fleet.owner(1, "d/new"), (0, 2000));
    }
}

#[test]
fn a_number_that_a_former_version_has_lent_is_taken_back() {
    let Some((mut fleet, _)) = with_files(&[ROOT]) else { return };
    fleet.stop(1);
    fs::remove_file(fleet.hosts[1].state().join("stand-ins")).unwrap();
    start_with(&mut fleet, &[ROOT]);
    fleet.kill(1);
    start_with(&mut fleet, &[ROOT, BOB]);
    assert_owned_by(&fleet, 0);
}

#[test]
fn a_renamed_account_keeps_its_acl_entries_and_those_that_a_directory_passes_on() {
    let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
    fleet.set_list(0, "plain", ACCESS, &list(0o600, 6, (1000, 6)));
    fleet.set_list(0, "d", DEFAULT, &list(0o700, 6, (1000, 6)));
    service.set_accounts(&[ROOT, ("carol", 2000)]);
    fleet.converge();
    for (at, path) in [(0, "plain"), (1, "plain"), (0, "d/new"), (0, "apart")] {
        share(&mut fleet, at, path, &format!("written on {at}"));
    }
    fleet.set_list(0, "apart", ACCESS, &list(0o600, 6, (1000, 6)));
    let entries = fleet.log_len();
    fleet.kill(1);
    start_with(&mut fleet, &[ROOT, ("carol", 2000)]);
    for (path, there) in [("plain", &[(2000, 6)][..]), ("d/new", &[(2000, 6)]), ("apart", &[])] {
        assert_eq!([0, 1].map(|at| fleet.rights(at, path).0), [&[(1000, 6)], there], "{path}");
    }
    assert_eq!(fleet.log_len(), entries + 1, "only the entry that opens the new run");
}

#[test]
fn a_users_chown_is_sent_just_before_and_just_after_a_correction() {
    let Some((mut fleet, service)) = with_files(&[ROOT, BOB]) else { return };
    chown(fleet.hosts[1].path("d/f"), Some(4444), None).unwrap();
    service.set_accounts(&[ROOT, BOB, ALICE]);
    fleet.pass(1, 100);
    fleet.give_away(1, "d/g", (0, 0));
    assert_eq!(fleet.owners("d/f"), [(4444, 1000), (4444, 2000)]);
    assert_eq!(fleet.owners("d/g"), [(0, 0); 2]);
}

#[test]
fn a_late_sighting_from_between_two_corrections_is_no_edit() {
    let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
    fleet.hosts[1].write("d/f", "not reported yet");
    service.set_accounts(&[ROOT, ("alice", 3000)]);
    fleet.pass(1, 100);
    let late = fleet.see(1, &rel("d/f")).unwrap();
    service.set_accounts(&[ROOT, ALICE, ("bob", 3000)]);
    (0..3).for_each(|_| fleet.pass(1, 2_000));
    fleet.tell(1, late);
    fleet.commit(1);
    while fleet.deliver(0) {}
    assert_eq!(fleet.owner(0, "d/f"), (1000, 1000));
    fleet.converge();
    assert_owned_by(&fleet, 2000);
}

#[test]
fn the_way_back_from_an_unreported_correction_is_no_edit() {
    let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
    fleet.hosts[1].write("d/f", "not reported yet");
    service.set_accounts(&[ROOT, ("alice", 3000)]);
    fleet.pass(1, 100);
    let there = fleet.see(1, &rel("d/f")).unwrap();
    service.set_accounts(&[ROOT]);
    (0..3).for_each(|_| fleet.pass(1, 2_000));
    let back = fleet.see(1, &rel("d/f")).unwrap();
    fleet.tell(1, there);
    fleet.tell(1, back);
    fleet.converge();
    assert_eq!(fleet.owners("d/f"), [(1000, 1000), (2000, 2000)]);
}

#[test]
fn the_number_that_stands_for_a_missing_account_is_not_sent() {
    for (accounts, id) in [(&[ROOT][..], 1000), (&[ROOT, BOB], 0)] {
        let Some((mut fleet, _)) = with_files(accounts) else { return };
        let host = &fleet.hosts[1];
        fs::hard_link(host.path("d/f"), host.path("linked")).unwrap();
        fs::rename(host.path("d/g"), host.path("plain")).unwrap();
        lchown(host.path("d/link"), None, Some(4444)).unwrap();
        host.write("d/new", "by a container, or by root");
        chown(host.path("d/new"), Some(id), None).unwrap();
        fleet.converge();
        let sent = ["linked", "plain", "d/link", "d/new"].map(|path| fleet.owner(0, path));
        assert_eq!(sent, [(1000, 1000), (1000, 1000), (1000, 4444), (id, 1000)]);
    }
}

#[test]
fn a_number_without_a_name_stays_when_an_account_gets_it() {
    let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
    fleet.give_away(0, "plain", (4444, 0));
    fleet.hosts[1].write("own", "unpacked here");
    fleet.give_away(1, "own", (4444, 0));
    assert_eq!(problems(&mut fleet), "");
    service.set_accounts(&[ROOT, ALICE, ("carol", 4444)]);
    fleet.converge();
    assert_eq!([fleet.owners("plain"), fleet.owners("own")], [[(4444, 0); 2]; 2]);
    assert!(problems(&mut fleet).contains("`pickbox rename-account 4444 carol`"));
}

#[test]
fn the_problem_and_all_polling_end_with_the_last_file() {
    let Some((mut fleet, service)) = with_files(&[ROOT, BOB]) else { return };
    let why = fleet.hosts[1].engine().facts_of(&rel("d/f")).unwrap().pending;
    assert!(why[0].text.contains("has no user alice") && why[0].action.is_some(), "{why:?}");
    let asked = service.asked();
    (0..30).for_each(|_| fleet.pass(1, 2_000));
    assert_eq!(service.asked() - asked, 4, "each name and each number once a minute");
    fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
    fleet.converge();
    assert_eq!(problems(&mut fleet), "");
    assert_eq!(fleet.hosts[1].engine().owners_deadline(), None);
}

#[test]
fn a_declared_account_is_no_problem_and_is_still_followed() {
    let Some((mut fleet, service)) = with_files(&[ROOT]) else { return };
    fleet.hosts[1].engine().disk.owners.declared = vec!["alice".parse().unwrap()];
    service.set_accounts(&[ROOT, BOB]);
    fleet.converge();
    assert_owned_by(&fleet, 0);
    assert_eq!(problems(&mut fleet), "");
}

#[test]
fn a_name_service_that_is_down_changes_no_owner_and_ends_no_problem() {
    for health in [ServiceHealth::Failing, ServiceHealth::Hanging] {
        let Some((mut fleet, service)) = with_files(&[ROOT]) else { return };
        service.set_health(health);
        service.set_accounts(&[ROOT, BOB, ALICE]);
        fleet.converge();
        assert_owned_by(&fleet, 1000);
        assert!(problems(&mut fleet).contains("no user alice") && is_placed(&mut fleet, ""));
        fleet.recover_service(1, &service);
        assert_owned_by(&fleet, 2000);
    }
}

/// A standby waits like this before it starts its service.
#[test]
fn a_wait_finds_a_new_account_and_ends_after_the_last_of_many_bounded_steps() {
    const FILES: usize = 1_100;
    let Some((mut fleet, service)) = with_files(&[ROOT, BOB]) else { return };
    (0..FILES).for_each(|number| fleet.hosts[0].write(&format!("d/{number}"), ""));
    fleet.converge();
    let corrected = |fleet: &Fleet| {
        (0..FILES).filter(|it| fleet.owner(1, &format!("d/{it}")).1 == 2000).count()
    };
    service.set_accounts_silently(&[ROOT, BOB, ALICE]);
    assert!(!is_placed(&mut fleet, "d"));
    while fleet.hosts[1].engine().has_owners_to_correct() {
        assert!(problems(&mut fleet).contains("still being corrected"));
        let before = corrected(&fleet);
        fleet.pass(1, 1);
        assert!(corrected(&fleet) - before <= 128);
    }
    assert_eq!((corrected(&fleet), is_placed(&mut fleet, "d")), (FILES, true));
}

#[test]
fn a_file_that_cannot_be_corrected_is_a_problem_and_delays_only_its_path() {
    let Some((mut fleet, service)) = with_files(&[ROOT, BOB]) else { return };
    let file = fs::File::open(fleet.hosts[1].path("d/f")).unwrap();
    let flags = ioctl_getflags(&file).unwrap_or(IFlags::empty());
    if let Err(errno) = ioctl_setflags(&file, flags | IFlags::IMMUTABLE) {
        println!("skipped: this file system has no immutable files: {errno}");
        return;
    }
    service.set_accounts(&[ROOT, BOB, ALICE]);
    fleet.converge();
    let (problem, lines) = (problems(&mut fleet), fleet.waiting_lines(1));
    let placed = ["d", "plain"].map(|path| is_placed(&mut fleet, path));
    ioctl_setflags(&file, flags).unwrap();
    assert!(problem.contains("cannot be corrected") && lines.contains("d/f: its owner"), "{lines}");
    assert_eq!(placed, [false, true]);
    fleet.converge();
    assert_owned_by(&fleet, 2000);
    assert_eq!(problems(&mut fleet), "");
}

#[test]
fn acl_entries_follow_their_account_and_can_be_removed_afterwards() {
    for has_notes in [true, false] {
        let Some((mut fleet, _)) = with_files(&[ROOT, BOB]) else { return };
        fleet.set_list(0, "plain", ACCESS, &list(0o600, 6, (1000, 6)));
        fleet.set_list(0, "d", DEFAULT, &list(0o700, 6, (1000, 6)));
        fleet.stop(1);
        if !has_notes {
            // As 0.4.0 left it.
            fs::remove_file(fleet.hosts[1].state().join("stand-ins")).unwrap();
        }
        let named = |fleet: &Fleet, at| {
            [fleet.rights(at, "plain").0, fleet.lists(at, "d").default.unwrap().users].concat()
        };
        for (account, entries) in [
            (ALICE, &[(2000, 6); 2][..]),
            (("bob", 2000), &[(2000, 6); 2]),
            (("alice", 7), &[(7, 6); 2]),
        ] {
            fleet.kill(1);
            start_with(&mut fleet, &[ROOT, account]);
            assert_eq!([named(&fleet, 0), named(&fleet, 1)], [&[(1000, 6); 2], entries]);
            fleet.hosts[1].write("plain", account.0);
        }
        fleet.set_list(1, "plain", ACCESS, &list(0o600, 6, (4444, 6)));
        assert_eq!(fleet.rights(0, "plain"), (vec![(4444, 6)], 0o660));
    }
}

/// Source: the simulated folder. The answer for a name is still cached when its number is looked up for the first time.
#[test]
fn the_number_of_an_account_that_has_just_gone_is_not_sent_as_an_acl_entry() {
    for later in [&[ROOT][..], &[ROOT, ("bob", 3000)]] {
        let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
        fleet.set_list(0, "plain", ACCESS, &list(0o600, 6, (1000, 6)));
        // Without files that alice owns, nothing else asks for the name of her number.
        fs::remove_dir_all(fleet.hosts[0].path("d")).unwrap();
        fleet.converge();
        fleet.hosts[1].write("plain", "not reported yet");
        service.set_accounts(&[ROOT, ("alice", 3000)]);
        fleet.pass(1, 100);
        assert_eq!(fleet.rights(1, "plain").0, [(3000, 6)]);
        // This empties the cache, and only the name is looked up again.
        service.set_accounts(&[ROOT, ("alice", 3000)]);
        fleet.pass(1, 100);
        service.set_accounts_silently(later);
        fleet.converge();
        assert_eq!(fleet.hosts[0].read("plain"), "not reported yet");
        assert_eq!(fleet.rights(0, "plain").0, [(1000, 6)]);
    }
}

#[test]
fn a_new_entry_inherits_the_account_of_a_default_acl_and_not_its_former_number() {
    let Some((mut fleet, service)) = with_files(&[ROOT, ALICE]) else { return };
    fleet.set_list(0, "d", DEFAULT, &list(0o700, 6, (1000, 6)));
    service.set_accounts(&[ROOT]);
    fleet.converge();
    fs::create_dir(fleet.hosts[1].path("d/below")).unwrap();
    fleet.hosts[1].write("d/below/new", "for alice");
    fleet.converge();
    for path in ["d/below", "d/below/new"] {
        assert_eq!(fleet.rights(0, path).0, [(1000, 6)], "{path}");
    }
}
