//! A file that is ignored after it was replicated leaves the cluster's tree, and stays on all disks.

use std::fs;
use std::time::SystemTime;

use super::{
    BY_NAME, BY_PATH, Fleet, KEY, Level, NESTED, Pace, TOP_RULES, is_in_log, pair, pair_at, rel,
    run, secrets, set_rule, share, site_on,
};
use crate::breaker::HoldRule;
use crate::content_id::ContentId;
use crate::engine::ports::{Answer, HeldFiles, HoldChoice, Query};
use crate::observation::{Hint, Observation, Sighting};
use crate::why::Reason;

fn with_logs(mut fleet: Fleet, count: usize) -> Fleet {
    fs::create_dir(fleet.hosts[0].path("logs")).unwrap();
    (0..count).for_each(|n| fleet.hosts[0].write(&format!("logs/{n}"), &format!("line {n}")));
    fleet.converge();
    fleet
}

#[test]
fn it_stays_on_a_host_that_was_away_however_that_catches_up() {
    for takes_state in [false, true] {
        let (mut fleet, large) = (with_logs(pair_at(Level::UNTRACK), 1), "line ".repeat(10_000));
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
fn an_upgrade_lists_such_files_and_then_removes_them() {
    let mut fleet = with_logs(pair(), 2);
    share(&mut fleet, 0, TOP_RULES, "logs/\n");
    (0..2).for_each(|at| fleet.put(at, Level::UNTRACK));
    let page = HeldFiles { paths: vec![rel("logs/0"), rel("logs/1")], more: false };
    assert_eq!(fleet.ask(1, Query::IgnoredFiles { skip: 0 }), Answer::HeldFiles(page));
    fleet.raise(0);
    assert!(!is_in_log(&mut fleet, "logs"));
    assert_eq!([0, 1].map(|at| fleet.hosts[at].read("logs/1")), ["line 1"; 2]);
}

#[test]
fn a_rule_that_ignores_many_files_is_held_until_it_is_approved_or_exempt() {
    for way_out in ["approve", "reject", "exempt"] {
        let mut fleet = with_logs(pair_at(Level::UNTRACK), 10);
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
        let mut fleet = site_on(pair_at(Level::UNTRACK), rules);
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
    let mut fleet = with_logs(pair_at(Level::UNTRACK), 9);
    fleet.hosts[0].engine().deletions.held.rule = HoldRule::Above { files: 4, percent: 25 };
    share(&mut fleet, 0, TOP_RULES, "[0-2]\n");
    share(&mut fleet, 0, "logs/.pickboxignore", "[3-5]\n");
    assert_eq!(["logs/0", "logs/3"].map(|path| is_in_log(&mut fleet, path)), [false, true]);
}

#[test]
fn a_former_ignore_file_releases_nothing_if_it_is_deleted_and_made_again() {
    for (hint, rules, is_released) in [
        (Hint::DELETED, "*.o\n", false),
        (Hint::DELETED, "# never seen before\n", true),
        (Hint::WROTE, "*.o\n", true),
    ] {
        let mut fleet = pair_at(Level::UNTRACK);
        share(&mut fleet, 0, TOP_RULES, "*.o\n");
        let mut fleet = site_on(fleet, BY_NAME);
        fleet.hosts[0].write(TOP_RULES, rules);
        let Some(Sighting::Saw(seen)) = fleet.see(0, &rel(TOP_RULES)) else { panic!("no file") };
        fleet.tell(0, Sighting::Saw(Observation { hint, ..seen }));
        fleet.converge();
        assert_eq!(is_in_log(&mut fleet, KEY), is_released, "{hint:?} {rules:?}");
        let reasons = fleet.hosts[1].engine().facts_of(&rel(KEY)).unwrap().reasons;
        assert_eq!(reasons.contains(&Reason::StaysIgnored), !is_released, "{reasons:?}");
    }
}

#[test]
fn an_edit_releases_a_file_whose_directory_was_ignored_too() {
    let mut fleet = site_on(pair_at(Level::UNTRACK), BY_PATH);
    fs::remove_file(fleet.hosts[1].path(KEY)).unwrap();
    run(&mut fleet, Pace::StepByStep, &["rm .pickboxignore"]);
    share(&mut fleet, 0, TOP_RULES, "config/\n");
    fleet.converge();
    share(&mut fleet, 0, TOP_RULES, "# none\n");
    fleet.converge();
    assert!(is_in_log(&mut fleet, KEY));
}
