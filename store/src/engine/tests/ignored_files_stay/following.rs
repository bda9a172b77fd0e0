//! What a directory gets from the one that it replaces.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use pickbox_types::sqlite::example_database;

use super::{
    BY_NAME, BY_PATH, Fleet, KEY, NESTED, Pace, TOP_RULES, give_keys, run, secrets, set_rule,
    site_on, top_names,
};

const SWAP: [&str; 3] = ["put new/config/shared", "mv site old", "mv new site"];
const OLD_KEY: &str = "old/config/key";

fn site(rules: (&str, &str)) -> Fleet {
    site_on(Fleet::new(2), rules)
}

fn says(fleet: &mut Fleet, at: usize, begin: &str) -> bool {
    fleet.hosts[at]
        .engine()
        .store_status()
        .unwrap()
        .ignoring
        .iter()
        .any(|line| line.starts_with(begin))
}

#[test]
fn a_directory_that_is_renamed_into_place_gets_copies_of_the_ignored_files() {
    let paces = [Pace::StepByStep, Pace::Killed, Pace::ReaderStopped];
    for (pace, rules) in paces.into_iter().zip([BY_NAME, BY_PATH, NESTED]) {
        let mut fleet = site(rules);
        run(&mut fleet, pace, &SWAP);
        for at in 0..2 {
            assert_eq!(secrets(&mut fleet, at), [OLD_KEY, KEY], "{pace:?}");
            assert!(says(&mut fleet, at, "site/config/key: is this host's copy"), "{pace:?}");
        }
        run(&mut fleet, pace, &["rm old"]);
        assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [[KEY]; 2], "{pace:?}");
        assert_eq!(top_names(&fleet, 1), ["site"], "{pace:?}");
    }
}

#[test]
fn an_original_that_is_in_use_again_or_was_edited_does_not_go_with_its_directory() {
    let mut fleet = site(BY_NAME);
    run(&mut fleet, Pace::StepByStep, &SWAP);
    run(&mut fleet, Pace::StepByStep, &["rm site", "mv old site"]);
    assert_eq!(
        (secrets(&mut fleet, 1), top_names(&fleet, 1)),
        (vec![KEY.to_owned()], vec!["site".to_owned()])
    );
    run(&mut fleet, Pace::StepByStep, &["rm site"]);
    assert_eq!(secrets(&mut fleet, 1), [KEY]);

    let mut fleet = site(BY_NAME);
    run(&mut fleet, Pace::StepByStep, &SWAP);
    fleet.hosts[1].write(OLD_KEY, "secret 1, edited");
    run(&mut fleet, Pace::StepByStep, &["rm old"]);
    assert_eq!(secrets(&mut fleet, 1), [OLD_KEY, KEY]);
}

#[test]
fn ignored_directories_and_side_files_stay_behind_and_are_named() {
    let mut fleet = site((TOP_RULES, "key\ncache/\n*.db*\n"));
    for path in ["site/cache/page", "site/app.db", "site/app.db-wal"] {
        give_keys(&mut fleet, path);
    }
    run(&mut fleet, Pace::StepByStep, &SWAP);
    for at in 0..2 {
        let left = secrets(&mut fleet, at);
        assert!(
            left.contains(&"old/cache/page".to_owned())
                && !fleet.hosts[at].path("site/cache").exists()
        );
        assert!(!fleet.hosts[at].path("site/app.db-wal").exists());
        assert!(says(&mut fleet, at, "old/cache: is ignored and was left behind"));
    }
}

#[test]
fn only_a_rule_fills_a_directory_that_is_made_anew_and_one_turns_copies_off() {
    let anew = &["mv site old", "put site/index"][..];
    for (rule, steps, expected) in [
        (None, anew, OLD_KEY),
        (Some("follow=all"), anew, KEY),
        (Some("follow=none"), &SWAP, OLD_KEY),
    ] {
        let mut fleet = site(BY_NAME);
        if let Some(rule) = rule {
            set_rule(&mut fleet, "/site", rule);
        }
        run(&mut fleet, Pace::StepByStep, steps);
        assert_eq!(secrets(&mut fleet, 1), [expected], "{rule:?}");
    }
}

#[test]
fn a_copy_is_closed_if_a_closed_directory_protected_the_original() {
    for rule in ["follow=files", "follow=all"] {
        let mut fleet = site(BY_NAME);
        set_rule(&mut fleet, "/site", rule);
        fs::set_permissions(fleet.hosts[0].path("site"), fs::Permissions::from_mode(0o700))
            .unwrap();
        fleet.converge();
        run(&mut fleet, Pace::StepByStep, &SWAP);
        for host in &fleet.hosts {
            assert_eq!(
                host.path(KEY).metadata().unwrap().permissions().mode() & 0o777,
                0o600,
                "{rule}"
            );
        }
    }
}

#[test]
fn the_deploying_host_names_its_copies_and_those_that_a_rollback_leaves_behind() {
    for rule in ["follow=files", "follow=all"] {
        let mut fleet = site(BY_NAME);
        set_rule(&mut fleet, "/site", rule);
        run(&mut fleet, Pace::StepByStep, &SWAP);
        assert!(says(&mut fleet, 0, "site/config/key: is this host's copy"), "{rule}");
        fleet.hosts[0].write(KEY, "secret 0, edited");
        run(&mut fleet, Pace::StepByStep, &["mv site bad", "mv old site"]);
        assert!(
            says(&mut fleet, 0, "bad/config/key: is ignored and was left behind by a rollback"),
            "{rule}"
        );
    }
}

/// The program opened the file after the copy was made, and has not written yet.
#[test]
fn an_original_that_is_open_for_writing_does_not_go_with_its_directory() {
    let mut fleet = site(BY_NAME);
    run(&mut fleet, Pace::StepByStep, &SWAP);
    let mut file = fs::File::options().append(true).open(fleet.hosts[1].path(OLD_KEY)).unwrap();
    run(&mut fleet, Pace::StepByStep, &["rm old"]);
    file.write_all(b", edited").unwrap();
    drop(file);
    fleet.converge();
    assert_eq!(secrets(&mut fleet, 1), [OLD_KEY, KEY]);
    assert!(fleet.hosts[1].read(OLD_KEY).ends_with(", edited"));
}

/// No rule matches the write-ahead log, so it moves only as a part of its database.
#[test]
fn a_side_file_is_closed_with_its_database() {
    let mut fleet = site((TOP_RULES, "key\napp.db\n"));
    set_rule(&mut fleet, "/site", "follow=all");
    fs::set_permissions(fleet.hosts[0].path("site"), fs::Permissions::from_mode(0o700)).unwrap();
    let paths = ["site/app.db", "site/app.db-wal"].map(|path| fleet.hosts[1].path(path));
    for (path, bytes) in paths.iter().zip([example_database(&[1]), Vec::new()]) {
        fs::write(path, bytes).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o644)).unwrap();
    }
    fleet.converge();
    run(&mut fleet, Pace::StepByStep, &SWAP);
    let modes = paths.map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
    assert_eq!(modes, [0o600; 2]);
}

#[test]
fn a_database_follows_only_together_with_a_wal_that_is_ignored_too() {
    for (wal_bytes, follows) in [(32, true), (17 << 20, false)] {
        let mut fleet = site((TOP_RULES, "key\n*.db*\n"));
        set_rule(&mut fleet, "/site", "follow=all");
        let host = &fleet.hosts[0];
        // A header with pages of 4 KiB.
        host.write("site/app.db", &format!("SQLite format 3\0\x10{}", "\0".repeat(4_079)));
        let mut wal = fs::File::create(host.path("site/app.db-wal")).unwrap();
        wal.write_all(&[0x37, 0x7f, 0x06, 0x82]).unwrap();
        wal.set_len(wal_bytes).unwrap();
        drop(wal);
        run(&mut fleet, Pace::StepByStep, &SWAP);
        let exists = |path| fleet.hosts[0].path(path).exists();
        assert_eq!(["site/app.db", "site/app.db-wal"].map(exists), [follows; 2]);
    }
}

#[test]
fn an_original_that_was_rewritten_with_its_size_and_time_does_not_go_with_its_directory() {
    let mut fleet = site(BY_NAME);
    run(&mut fleet, Pace::StepByStep, &SWAP);
    let edited = fleet.hosts[1].read(OLD_KEY).replace("key", "new");
    let mut file = fs::File::options().write(true).open(fleet.hosts[1].path(OLD_KEY)).unwrap();
    let mtime = file.metadata().unwrap().modified().unwrap();
    file.write_all(edited.as_bytes()).unwrap();
    file.set_modified(mtime).unwrap();
    drop(file);
    run(&mut fleet, Pace::StepByStep, &["rm old"]);
    assert_eq!(secrets(&mut fleet, 1), [OLD_KEY, KEY]);
    assert_eq!(fleet.hosts[1].read(OLD_KEY), edited);
}

#[test]
fn neither_its_new_mode_nor_an_edit_of_its_copy_keeps_an_original() {
    for edits_copy in [false, true] {
        let mut fleet = site(BY_NAME);
        run(&mut fleet, Pace::StepByStep, &SWAP);
        let host = &fleet.hosts[1];
        if edits_copy {
            host.write(KEY, "secret 1, edited");
        } else {
            fs::set_permissions(host.path(OLD_KEY), fs::Permissions::from_mode(0o400)).unwrap();
        }
        run(&mut fleet, Pace::StepByStep, &["rm old"]);
        assert_eq!(secrets(&mut fleet, 1), [KEY], "edits_copy: {edits_copy}");
    }
}
