//! A file that is ignored after it was replicated leaves the cluster's tree, and stays on all disks.

use std::fs;
use std::time::SystemTime;

use pickbox_types::breaker::HoldRule;
use pickbox_types::content_id::ContentId;
use pickbox_types::requests::{Answer, HoldChoice, Query};
use pickbox_types::why::Reason;

use super::{
    BY_NAME, BY_PATH, Fleet, KEY, NESTED, Pace, TOP_RULES, give_keys, is_in_log, rel, run, secrets,
    set_rule, share, site_on,
};

fn with_logs(mut fleet: Fleet, count: usize) -> Fleet {
    fs::create_dir(fleet.hosts[0].path("logs")).unwrap();
    (0..count).for_each(|n| fleet.hosts[0].write(&format!("logs/{n}"), &format!("line {n}")));
    fleet.converge();
    fleet
}

#[test]
fn it_stays_on_a_host_that_was_away_however_that_catches_up() {
    for takes_state in [false, true] {
        let (mut fleet, large) = (with_logs(Fleet::new(2), 1), "line ".repeat(10_000));
        share(&mut fleet, 0, "logs/large", &large);
        fleet.stop(1);
        share(&mut fleet, 0, TOP_RULES, "logs/\n");
        assert!(!is_in_log(&mut fleet, "logs"));
        fleet.hosts[0].write("logs/large", "rotated");
        assert!(fleet.hosts[0].engine().disk.history.has(ContentId::of(large.as_bytes())));
        fleet.start(1);
        if takes_state {
            fleet.need_state(1, 0);
        }
        fleet.converge();
        assert_eq!(
            (fleet.hosts[1].read("logs/0"), fleet.hosts[1].read("logs/large")),
            ("line 0".to_owned(), large)
        );
        fs::remove_dir_all(fleet.hosts[0].path("logs")).unwrap();
        share(&mut fleet, 0, TOP_RULES, "# no rules\n");
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[0].read("logs/0"), "line 0", "without the rule they are new files");
    }
}

#[test]
fn a_rule_that_ignores_many_files_is_held_until_it_is_approved_or_exempt() {
    for way_out in ["approve", "reject", "exempt"] {
        let mut fleet = with_logs(Fleet::new(2), 10);
        share(&mut fleet, 0, TOP_RULES, "*.o\n");
        fleet.hosts[0].hold_rule = HoldRule::Above { files: 4, percent: 25 };
        for is_edited in [false, true] {
            fleet.kill(0);
            fleet.start(0);
            fleet.converge();
            if !is_edited {
                share(&mut fleet, 0, TOP_RULES, "logs/\n");
            }
        }
        assert!(is_in_log(&mut fleet, "logs/9") && fleet.hosts[1].read(TOP_RULES) == "*.o\n");
        let listed = fleet.ask(1, Query::HeldFiles { hold: "node1-1".to_owned(), skip: 0 });
        assert!(matches!(&listed, Answer::HeldFiles(page) if page.paths.len() == 10), "{listed:?}");
        match way_out {
            "approve" => drop(fleet.ask(0, Query::Approve(HoldChoice::All))),
            "reject" => drop(fleet.ask(0, Query::Reject(HoldChoice::All))),
            _ => set_rule(&mut fleet, "/logs", "hold=never"),
        }
        fleet.converge();
        assert_eq!(is_in_log(&mut fleet, "logs/9"), way_out == "reject", "{way_out}");
        assert_eq!(fleet.hosts[0].tree(), fleet.hosts[1].tree(), "{way_out}");
    }
}

#[test]
fn losing_an_ignore_file_or_getting_an_older_one_releases_nothing() {
    for (rules, is_deleted) in [(BY_NAME, true), (BY_NAME, false), (NESTED, true), (NESTED, false)]
    {
        let mut fleet = site_on(Fleet::new(2), rules);
        let file = fleet.hosts[0].path(rules.0);
        if is_deleted {
            fs::remove_file(file).unwrap();
        } else {
            fs::write(&file, "# from a backup\n").unwrap();
            fs::File::open(file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        run(&mut fleet, Pace::Killed, &["put other"]);
        assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [[KEY]; 2], "{rules:?} {is_deleted}");
        assert!(!is_in_log(&mut fleet, KEY));
    }
}

#[test]
fn ignore_files_that_are_written_one_after_another_count_together() {
    let mut fleet = with_logs(Fleet::new(2), 9);
    fleet.hosts[0].engine().deletions.held.rule = HoldRule::Above { files: 4, percent: 25 };
    share(&mut fleet, 0, TOP_RULES, "[0-2]\n");
    share(&mut fleet, 0, "logs/.pickboxignore", "[3-5]\n");
    assert_eq!(["logs/0", "logs/3"].map(|path| is_in_log(&mut fleet, path)), [false, true]);
}

#[test]
fn the_contents_of_an_ignore_file_and_the_rule_decide_what_is_released() {
    let (former, new) = ("*.o\n", "# never seen before\n");
    for (rule, rules, is_released) in [
        ("unignore=edit", former, false),
        ("unignore=edit", new, true),
        ("unignore=edit", "", true),
        ("unignore=always", former, true),
        ("unignore=never", new, false),
    ] {
        // In the second case the rule covers only one file of an ignored directory.
        for ignoring in [BY_NAME, (TOP_RULES, "/site/own/\nkey\n")] {
            let mut fleet = Fleet::new(2);
            for earlier in ["", former] {
                share(&mut fleet, 0, TOP_RULES, earlier);
            }
            let mut fleet = site_on(fleet, ignoring);
            give_keys(&mut fleet, "site/own/key");
            set_rule(&mut fleet, if is_released { "*" } else { "key" }, rule);
            share(&mut fleet, 0, TOP_RULES, rules);
            fleet.converge();
            let logged = [KEY, "site/own/key"].map(|path| is_in_log(&mut fleet, path));
            assert_eq!(logged, [is_released; 2], "{rule} {rules:?} {ignoring:?}");
            let reasons = fleet.hosts[1].engine().facts_of(&rel(KEY)).unwrap().reasons;
            assert_eq!(reasons.contains(&Reason::StaysIgnored), !is_released, "{reasons:?}");
        }
    }
}

#[test]
fn the_command_that_the_status_names_replicates_a_file_that_lost_its_line() {
    let mut fleet = site_on(Fleet::new(2), BY_NAME);
    fs::remove_file(fleet.hosts[0].path(KEY)).unwrap();
    run(&mut fleet, Pace::StepByStep, &["rm .pickboxignore"]);
    let lines = fleet.hosts[1].engine().ignore_lines().unwrap();
    assert!(lines[0].ends_with("`pickbox rule set /site/config/key unignore=always`"), "{lines:?}");
    fleet.stop(1);
    set_rule(&mut fleet, "/site/config/key", "unignore=always");
    fleet.start(1);
    fleet.converge();
    assert!(fleet.hosts[0].read(KEY).starts_with("secret 1"));
}

#[test]
fn a_rename_that_ignores_many_files_is_held_unless_it_replaces_a_directory() {
    for way_out in ["approve", "reject", "exempt", "back", "swap"] {
        let mut fleet = with_logs(Fleet::new(2), 10);
        share(&mut fleet, 0, TOP_RULES, "/site/[0-9]\n");
        if way_out == "swap" {
            run(&mut fleet, Pace::StepByStep, &["put site/index", "mv site old"]);
        }
        fleet.hosts[0].hold_rule = HoldRule::Above { files: 4, percent: 25 };
        fleet.hosts[0].engine().deletions.held.rule = fleet.hosts[0].hold_rule;
        run(&mut fleet, Pace::Killed, &["mv logs site", "put other"]);
        assert_eq!(is_in_log(&mut fleet, "logs/9"), way_out != "swap", "{way_out}");
        assert!(is_in_log(&mut fleet, "other"));
        match way_out {
            "approve" => drop(fleet.ask(0, Query::Approve(HoldChoice::All))),
            "reject" => {
                let listed = fleet.ask(1, Query::HeldFiles { hold: "node1-1".to_owned(), skip: 0 });
                assert!(
                    matches!(&listed, Answer::HeldFiles(it) if it.paths.len() == 10),
                    "{listed:?}"
                );
                drop(fleet.ask(0, Query::Reject(HoldChoice::All)));
            }
            "exempt" => set_rule(&mut fleet, "/site", "hold=never"),
            "back" => run(&mut fleet, Pace::StepByStep, &["mv site logs"]),
            _ => {}
        }
        fleet.converge();
        let is_back = ["reject", "back"].contains(&way_out);
        let logged = ["logs/9", "site", "site/9"].map(|path| is_in_log(&mut fleet, path));
        assert_eq!(logged, [is_back, !is_back, false], "{way_out}");
        assert_eq!(fleet.hosts[0].tree(), fleet.hosts[1].tree(), "{way_out}");
        assert_eq!(fleet.hosts[0].engine().pending.held_count(), 0, "{way_out}");
    }
}

#[test]
fn an_edit_releases_a_file_whose_directory_was_ignored_too() {
    let mut fleet = site_on(Fleet::new(2), BY_PATH);
    fs::remove_file(fleet.hosts[1].path(KEY)).unwrap();
    run(&mut fleet, Pace::StepByStep, &["rm .pickboxignore"]);
    share(&mut fleet, 0, TOP_RULES, "config/\n");
    fleet.converge();
    share(&mut fleet, 0, TOP_RULES, "# none\n");
    fleet.converge();
    assert!(is_in_log(&mut fleet, KEY));
}
