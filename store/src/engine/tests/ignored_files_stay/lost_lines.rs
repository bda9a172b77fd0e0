//! What becomes of ignored files when their ignore file changes.

use std::fs;

use pickbox_types::observation::WatchRequest;

use super::{
    BY_PATH, Fleet, KEY, Pace, TOP_RULES, is_in_log, run, secrets, set_rule, share, site_on,
};

fn site() -> Fleet {
    site_on(Fleet::new(2), BY_PATH)
}

#[test]
fn an_edit_while_a_directory_is_outside_the_folder_releases_only_what_it_takes_back() {
    for (rules, unignore, is_sent) in [
        ("/site/config/key\n*.o\n", None, false),
        ("*.o\n", None, true),
        ("*.o\n", Some("unignore=never"), false),
    ] {
        let mut fleet = site();
        fs::remove_file(fleet.hosts[1].path(KEY)).unwrap();
        if let Some(unignore) = unignore {
            set_rule(&mut fleet, "key", unignore);
        }
        run(&mut fleet, Pace::StepByStep, &["mv site ../outside"]);
        share(&mut fleet, 0, TOP_RULES, rules);
        run(&mut fleet, Pace::StepByStep, &["mv ../outside www"]);
        assert!(is_in_log(&mut fleet, "www/config/shared"));
        assert_eq!(is_in_log(&mut fleet, "www/config/key"), is_sent, "{rules} {unignore:?}");
    }
}

#[test]
fn an_ignore_file_that_becomes_a_symlink_counts_as_deleted() {
    let mut fleet = site();
    run(&mut fleet, Pace::StepByStep, &["put rules"]);
    std::os::unix::fs::symlink("rules", fleet.hosts[0].path("../link")).unwrap();
    run(&mut fleet, Pace::StepByStep, &["mv ../link .pickboxignore"]);
    assert!(fleet.hosts[1].path(TOP_RULES).is_symlink());
    for at in 0..2 {
        assert_eq!(secrets(&mut fleet, at), [KEY]);
        assert_eq!(fleet.hosts[at].ignored.files().count(), 0);
        assert_eq!(fleet.hosts[at].ignored.pins().len(), 1);
    }
}

#[test]
fn a_line_for_directories_does_not_hide_a_pinned_file_from_the_status() {
    let mut fleet = site();
    share(&mut fleet, 0, TOP_RULES, "/site/config/key\nkey/\n");
    run(&mut fleet, Pace::StepByStep, &["mv site www"]);
    let lines = fleet.hosts[1].engine().store_status().unwrap().ignoring;
    assert!(lines.iter().any(|line| line.starts_with("www/config/key: stays on")), "{lines:?}");
}

/// The watcher passes over the new file while the pin of the former directory still has its path.
#[test]
fn a_line_for_directories_does_not_prevent_the_walk_for_a_freed_pin() {
    for rules in ["/site/config/key\n*.o\n", "/site/config/key\nkey/\n"] {
        let mut fleet = site();
        share(&mut fleet, 0, TOP_RULES, rules);
        run(&mut fleet, Pace::StepByStep, &["mv site www"]);
        let host = &fleet.hosts[0];
        fs::rename(host.path("www/config"), host.path("www/old")).unwrap();
        fs::create_dir(host.path("www/config")).unwrap();
        host.write("www/config/key", "public");
        let directory = super::rel("www/config");
        let look = fleet.see(0, &directory).unwrap();
        fleet.tell(0, look);
        fleet.pass(0, 1);
        let asked = fleet.asked(0);
        assert!(asked.contains(&WatchRequest::Rescan(directory)), "{rules:?} {asked:?}");
    }
}
