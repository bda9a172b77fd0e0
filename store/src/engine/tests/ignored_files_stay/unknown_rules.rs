//! A rule that cannot be known releases nothing: its pins are lost, or its file cannot be decoded.

use std::fs;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use pickbox_types::problem_kind::ProblemKind;

use super::{
    BY_PATH, Fleet, KEY, Pace, TOP_RULES, is_in_log, rel, run, secrets, set_rule, share, site_on,
};
use crate::contents::ContentCommand;
use crate::engine::sightings::ignoring::IgnoreRules;
use crate::engine::tests::fleet::Way;

const MOVED_KEY: &str = "www/config/key";
const UNDECODABLE: &[u8] = b"\xff\xfek\0e\0y\0\n\0more\n";

/// Two hosts whose keys only a pin keeps ignored.
fn pinned() -> Fleet {
    let mut fleet = site_on(Fleet::new(2), BY_PATH);
    run(&mut fleet, Pace::StepByStep, &["mv site www"]);
    fleet
}

/// Files get their times from a clock that ticks every few milliseconds.
fn let_files_age() {
    sleep(Duration::from_millis(15));
}

fn lose_state(fleet: &mut Fleet, way: Way) {
    fleet.kill(1);
    fs::remove_dir_all(fleet.hosts[1].state()).unwrap();
    fs::create_dir(fleet.hosts[1].state()).unwrap();
    fs::write(fleet.hosts[1].state().join("index.redb"), "").unwrap();
    let_files_age();
    fleet.readmit(1, way);
}

/// The files for which the second host asks for a decision.
fn undecided(fleet: &mut Fleet) -> Vec<String> {
    let groups = fleet.hosts[1].engine().store_status().unwrap().unreleased;
    let mut paths: Vec<_> = groups.into_iter().flat_map(|it| it.paths).collect();
    paths.sort();
    paths
}

fn has_alarm(fleet: &mut Fleet, kind: ProblemKind) -> bool {
    fleet.hosts[1].engine().store_status().unwrap().alarms.iter().any(|it| it.kind == kind)
}

fn save_rules(fleet: &mut Fleet, bytes: &[u8]) {
    fs::write(fleet.hosts[0].path(TOP_RULES), bytes).unwrap();
    fleet.converge();
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_lost_state_withholds_old_files_until_a_person_decides() {
    for way in [Way::Log, Way::State] {
        let mut fleet = pinned();
        share(&mut fleet, 0, "deleted", "was in the log");
        share(&mut fleet, 0, "large", &"was in the log".repeat(5_000));
        fleet.kill(1);
        run(&mut fleet, Pace::StepByStep, &["rm deleted", "rm large"]);
        fs::create_dir(fleet.hosts[1].path("unsent")).unwrap();
        fleet.hosts[1].write("unsent/page", "made meanwhile");
        lose_state(&mut fleet, way);
        // The search does not depend on the run that noticed the loss.
        fleet.kill(1);
        fleet.start(1);
        let_files_age();
        fleet.hosts[1].write("new", "made afterwards");
        fleet.converge();
        assert_eq!(undecided(&mut fleet), ["unsent", MOVED_KEY], "{way:?}");
        assert!(has_alarm(&mut fleet, ProblemKind::StillIgnored));
        assert!(is_in_log(&mut fleet, "new") && !is_in_log(&mut fleet, "unsent"));
        assert!(!fleet.hosts[1].path("deleted").exists() && !fleet.hosts[1].path("large").exists());
        set_rule(&mut fleet, "/unsent", "unignore=always");
        set_rule(&mut fleet, "key", "unignore=never");
        run(&mut fleet, Pace::Killed, &["put other"]);
        assert_eq!(fleet.hosts[0].read("unsent/page"), "made meanwhile");
        assert_eq!(undecided(&mut fleet), [""; 0]);
        assert_eq!([0, 1].map(|at| secrets(&mut fleet, at)), [[MOVED_KEY]; 2]);
    }
}

#[test]
fn so_do_pins_that_are_damaged_unreadable_or_missing() {
    for harm in ["damaged", "unreadable", "missing"] {
        let mut fleet = pinned();
        fleet.stop(1);
        let [pins, paths] = ["ignored", "ignored-paths"].map(|it| fleet.hosts[1].state().join(it));
        fs::remove_file(&pins).unwrap();
        match harm {
            "damaged" => fs::write(&pins, "junk").unwrap(),
            "unreadable" => std::os::unix::fs::symlink("ignored", &pins).unwrap(),
            _ => fs::remove_file(paths).unwrap(),
        }
        let host = &fleet.hosts[1];
        fs::create_dir(host.path("made")).unwrap();
        fs::rename(host.path("www/config/shared"), host.path("made/shared")).unwrap();
        fs::rename(host.path("www"), host.path("web")).unwrap();
        let_files_age();
        fleet.start(1);
        fleet.converge();
        assert_eq!(undecided(&mut fleet), ["web/config/key"], "{harm}");
        assert!(is_in_log(&mut fleet, "made/shared") && !is_in_log(&mut fleet, "web/config/key"));
        fleet.stop(1);
        fleet.hosts[1].write("later", "the pins are whole again");
        let_files_age();
        fleet.start(1);
        fleet.converge();
        assert!(
            is_in_log(&mut fleet, "later") && !is_in_log(&mut fleet, "web/config/key"),
            "{harm}"
        );
    }
}

#[test]
fn a_lost_index_withholds_only_what_a_rule_may_have_covered() {
    let mut fleet = site_on(Fleet::new(2), BY_PATH);
    fleet.kill(1);
    let host = &fleet.hosts[1];
    fs::rename(host.path("site"), host.path("www")).unwrap();
    host.write("www/page", "made meanwhile");
    let_files_age();
    fleet.readmit(1, Way::Log);
    fleet.converge();
    assert_eq!(undecided(&mut fleet), [MOVED_KEY]);
    assert!(is_in_log(&mut fleet, "www/page") && !is_in_log(&mut fleet, MOVED_KEY));
}

#[test]
fn a_kept_secret_stays_also_at_a_path_that_the_log_had_or_has() {
    for has_path in [false, true] {
        let mut fleet = Fleet::new(2);
        share(&mut fleet, 0, "key", "shared by mistake");
        share(&mut fleet, 0, TOP_RULES, "key\n");
        set_rule(&mut fleet, "key", "unignore=never");
        fs::remove_file(fleet.hosts[0].path("key")).unwrap();
        run(&mut fleet, Pace::StepByStep, &["rm .pickboxignore"]);
        if has_path {
            fleet.hosts[1].write("key", "secret 1");
            share(&mut fleet, 0, "key", "public");
        }
        let (own, others) = (fleet.hosts[1].read("key"), fleet.hosts[0].tree());
        // The entries of the log would bring the rule back.
        lose_state(&mut fleet, Way::State);
        fleet.converge();
        assert_eq!((fleet.hosts[1].read("key"), fleet.hosts[0].tree()), (own, others));
        assert_eq!(has_alarm(&mut fleet, ProblemKind::StillIgnored), has_path);
    }
}

#[test]
fn an_undecodable_file_keeps_new_files_at_home_until_it_is_repaired() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "known", "one");
    fleet.hosts[0].write("key", "saved with the rules");
    save_rules(&mut fleet, UNDECODABLE);
    for (path, text) in [("known", "two"), ("page", "new"), ("large", &"new".repeat(20_000))] {
        share(&mut fleet, 0, path, text);
    }
    assert_eq!(fleet.hosts[1].tree().into_keys().collect::<Vec<_>>(), [TOP_RULES, "known"]);
    assert!(has_alarm(&mut fleet, ProblemKind::StillIgnored));
    assert!(!fleet.told.iter().any(|(_, told)| matches!(told, ContentCommand::Offer(_))));
    assert_eq!(fleet.hosts[1].read("known"), "two");
    save_rules(&mut fleet, b"key\n");
    assert_eq!(["key", "page", "large"].map(|it| is_in_log(&mut fleet, it)), [false, true, true]);
    assert!(!has_alarm(&mut fleet, ProblemKind::StillIgnored));
    assert_eq!(fleet.hosts[0].engine().store_status().unwrap().left_out, 0);
}

#[test]
fn the_loss_of_an_undecodable_file_releases_nothing() {
    let mut fleet = site_on(Fleet::new(2), BY_PATH);
    save_rules(&mut fleet, UNDECODABLE);
    share(&mut fleet, 1, "made", "meanwhile");
    run(&mut fleet, Pace::StepByStep, &["rm .pickboxignore"]);
    assert_eq!(undecided(&mut fleet), ["made", KEY]);
    assert!(!is_in_log(&mut fleet, "made") && !is_in_log(&mut fleet, KEY));
}

#[test]
fn rules_in_utf_16_ignore_new_files_and_take_out_replicated_ones() {
    let mut fleet = Fleet::new(2);
    run(&mut fleet, Pace::StepByStep, &["put cache/old"]);
    save_rules(&mut fleet, &utf16("\u{feff}key\r\ncache/\r\n"));
    run(&mut fleet, Pace::Killed, &["put key"]);
    assert!(!is_in_log(&mut fleet, "key") && !is_in_log(&mut fleet, "cache"));
    assert_eq!(fleet.hosts[1].read("cache/old"), "put cache/old");
}

/// A host of version 0.5.0 does not see the rule, and would send the file again each time.
#[test]
fn a_file_that_is_sent_against_such_rules_stays_in_the_tree_until_they_are_saved_as_utf_8() {
    let mut fleet = Fleet::new(2);
    save_rules(&mut fleet, &utf16("key\n"));
    // Until its next start, the first host knows no rules.
    fleet.hosts[0].engine().sightings.ignoring = IgnoreRules::default();
    fleet.hosts[0].ignored = Arc::default();
    share(&mut fleet, 0, "key", "sent by a former version");
    run(&mut fleet, Pace::Killed, &["put other"]);
    assert!(fleet.hosts[1].engine().index.resolve(&rel("key")).unwrap().is_some());
    let lines = fleet.hosts[1].engine().store_status().unwrap().ignoring;
    assert!(lines.iter().any(|it| it.starts_with("key: is in the cluster")), "{lines:?}");
    save_rules(&mut fleet, b"key\n");
    assert!(!is_in_log(&mut fleet, "key"));
    assert_eq!(fleet.hosts[0].read("key"), "sent by a former version");
}
