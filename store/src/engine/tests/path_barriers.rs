//! `flush` and `wait` for one path.

use std::fs;
use std::process::Command as Program;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::observation::{Flushed, Hint, Observation, Place, Question, Seen, Sighting};
use pickbox_types::requests::{Answer, HoldChoice, Query, Scope};

use super::fleet::{Fleet, rel, share};
use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse, QUESTIONS_VERSION};
use crate::engine::peer_message::PeerMessage;

/// The answer that a wait for the latest change in all folders gets at once.
fn wait(fleet: &mut Fleet, at: usize, below: &str) -> Option<Answer> {
    let index = Some(fleet.hosts[0].engine().index.position().index);
    let query = Query::Wait { index, scope: Scope::All, below: rel(below), timeout_ms: 60_000 };
    let answers = fleet.ask_only(at, query);
    let answer = answers.try_recv().ok();
    fleet.hosts[at].engine().give_up_requests();
    answer
}

pub(super) fn is_placed(fleet: &mut Fleet, below: &str) -> bool {
    let [here, there] = [0, 1].map(|at| matches!(wait(fleet, at, below), Some(Answer::Placed(_))));
    assert_eq!(here, there, "{below}");
    here
}

/// Two nodes with `site/page`, `site/old` and `logs/log`.
fn two_directories() -> Fleet {
    let mut fleet = Fleet::new(2);
    for directory in ["site", "logs"] {
        fs::create_dir(fleet.hosts[0].path(directory)).unwrap();
    }
    for path in ["site/page", "site/old", "logs/log"] {
        share(&mut fleet, 0, path, path);
    }
    fleet
}

/// Makes the second node unable to write these paths.
fn block(fleet: &Fleet, paths: &[String]) {
    let paths = paths.iter().map(|path| fleet.hosts[1].path(path));
    assert!(Program::new("mkfifo").args(paths).status().unwrap().success());
}

/// With few blocked files these are searched, with many the path.
#[test]
fn blocked_files_elsewhere_do_not_fail_a_wait() {
    for count in [1, 20] {
        let mut fleet = two_directories();
        let paths: Vec<String> = (0..count).map(|number| format!("logs/{number}")).collect();
        block(&fleet, &paths);
        for path in &paths {
            fleet.hosts[0].write(path, "text");
        }
        share(&mut fleet, 0, "site/page", "new");
        for below in ["site", "site/page", "logs/log", "log", "no/such/path"] {
            assert!(is_placed(&mut fleet, below), "{count}: {below}");
        }
        for below in ["", "logs", "logs/0", "logs/0/below"] {
            let answer = wait(&mut fleet, 0, below);
            assert!(
                matches!(&answer, Some(Answer::Blocked(why)) if why.starts_with("logs/")),
                "{count}: {answer:?}"
            );
        }
    }
}

#[test]
fn a_path_through_a_symlink_waits_for_its_target() {
    let mut fleet = two_directories();
    std::os::unix::fs::symlink("logs", fleet.hosts[0].path("current")).unwrap();
    share(&mut fleet, 0, "site/page", "new");
    block(&fleet, &["logs/0".to_owned()]);
    fleet.hosts[0].write("logs/0", "text");
    share(&mut fleet, 0, "site/page", "newer");
    assert!(is_placed(&mut fleet, "site"));
    assert!(!is_placed(&mut fleet, "current") && !is_placed(&mut fleet, "current/0"));
}

#[test]
fn a_rename_out_of_the_path_counts() {
    for count in [1, 20] {
        let mut fleet = two_directories();
        let paths: Vec<String> = (0..count).map(|number| format!("logs/{number}")).collect();
        block(&fleet, &paths);
        for path in &paths[1..] {
            fleet.hosts[0].write(path, "text");
        }
        share(&mut fleet, 0, "site/page", "new");
        fs::rename(fleet.hosts[0].path("site/old"), fleet.hosts[0].path("logs/0")).unwrap();
        let look = fleet.see_moved(0, &rel("logs/0")).unwrap();
        fleet.tell(0, look);
        // The second node keeps retrying the rename, so the fleet does not settle.
        for _ in 0..5 {
            fleet.answer_asks(0);
            fleet.pass(0, 1_000);
            fleet.commit(0);
            while fleet.deliver(0) || fleet.deliver(1) {}
        }
        assert!(!is_placed(&mut fleet, "site") && fleet.hosts[1].path("site/old").exists());
        assert!(is_placed(&mut fleet, "site/page"));
        fs::remove_file(fleet.hosts[1].path("logs/0")).unwrap();
        fleet.pass(1, 1_000);
        fleet.settle();
        assert!(is_placed(&mut fleet, "site") && !fleet.hosts[1].path("site/old").exists());
    }
}

#[test]
fn a_missing_content_delays_only_the_waits_for_its_path() {
    let mut fleet = two_directories();
    fleet.hosts[0].write("logs/large", &"x".repeat(40_000));
    fleet.look(0);
    fleet.commit(0);
    fleet.lose_contents();
    while fleet.deliver(0) {}
    assert!(!is_placed(&mut fleet, "site"), "the entry is not applied there");
    while fleet.deliver(1) {}
    assert!(is_placed(&mut fleet, "site"));
    assert_eq!(wait(&mut fleet, 0, "logs"), None);
}

#[test]
fn a_flush_names_only_the_troubles_of_its_path() {
    let mut fleet = two_directories();
    fleet.hosts[0].write("logs/log", "not committed yet");
    fleet.look(0);
    let (place, path, hint) = (Place::Folder, rel("logs/secret"), Hint::SCANNED);
    let seen = Seen::Unreadable(rustix::io::Errno::ACCESS);
    fleet.sight(0, Sighting::Saw(Observation { place, path, dir_ino: 0, seen, hint }));
    let [site, logs] = [(1, "site"), (2, "logs")].map(|(id, below)| {
        let answers = fleet.ask_only(0, Query::Flush { below: rel(below), timeout_ms: 60_000 });
        fleet.sight(
            0,
            Sighting::Flushed(Flushed {
                id: Question::Flush(id),
                open_count: 1,
                open: vec![rel("logs/open")],
            }),
        );
        answers
    });
    assert!(matches!(site.try_recv(), Ok(Answer::Flushed(_))));
    assert!(logs.try_recv().is_err());
    fleet.commit(0);
    while fleet.deliver(0) {}
    let Ok(Answer::Partial(partial)) = logs.try_recv() else { panic!("an answer") };
    assert_eq!((partial.open.count, partial.unreadable.count), (1, 1));
}

/// Source: the encoding of 0.2.0, whose question ends with the index.
#[test]
fn the_question_of_an_older_node_is_about_the_whole_folder() {
    let question = PeerRequest::Placed { index: Index::new(9), below: rel("") };
    let wanted = PeerMessage::Ask { version: QUESTIONS_VERSION, number: 7, question };
    assert_eq!(PeerMessage::read(&[5, 1, 7, 0, 9]), Ok(wanted));
}

/// A rejection is carried out in slices, and the files of later ones are not queued yet.
#[test]
fn a_wait_for_a_path_includes_a_rejected_deletion_whose_turn_has_not_come() {
    let mut fleet = two_directories();
    for number in 100..220 {
        fleet.hosts[0].write(&format!("site/{number}"), &format!("text {number}"));
    }
    fleet.converge();
    for number in 100..220 {
        fs::remove_file(fleet.hosts[0].path(&format!("site/{number}"))).unwrap();
    }
    fleet.converge();
    let engine = fleet.hosts[0].engine();
    engine.deletions.slice_rows = 8;
    assert_eq!(engine.reject(&HoldChoice::All).unwrap(), Answer::Decided { count: 120 });
    // It is asked directly, since the fleet would make passes until all slices are done.
    let index = engine.index.position().index;
    let response = engine.placed_for(NodeId::new(2), 1, index, &rel("site/219")).unwrap();
    assert!(!fleet.hosts[0].path("site/219").exists());
    assert!(matches!(response, PeerResponse::Waits { .. }), "{response:?}");
    for _ in 0..20 {
        fleet.pass(0, 0);
    }
    assert!(is_placed(&mut fleet, "site/219") && fleet.hosts[0].path("site/219").exists());
}

/// What is written through a link is set aside if the link leads into the directory of another writer.
#[test]
fn a_flush_through_a_symlink_fails_in_the_directory_of_another_writer() {
    let mut fleet = super::writers::app("agreed");
    for directory in ["app/v1", "free"] {
        std::fs::create_dir(fleet.hosts[0].path(directory)).unwrap();
    }
    for (target, link) in [("v1", "app/current"), ("app/v1", "into"), ("../free", "app/out")] {
        std::os::unix::fs::symlink(target, fleet.hosts[0].path(link)).unwrap();
    }
    fleet.converge();
    let flush_link = Query::Flush { below: rel("into"), timeout_ms: 600_000 };
    assert!(matches!(fleet.ask(1, flush_link), Answer::Flushed(_)), "nothing was set aside yet");
    let paths = [("app/current/f", true), ("into/g", true), ("app/out/h", false)];
    for (path, _) in paths {
        fleet.hosts[1].write(path, "text");
    }
    fleet.converge();
    for (path, is_fenced) in paths.into_iter().chain([("app/out", true), ("into", true)]) {
        let flush = || Query::Flush { below: rel(path), timeout_ms: 600_000 };
        assert!(matches!(fleet.ask(0, flush()), Answer::Flushed(_)), "{path}");
        match fleet.ask(1, flush()) {
            Answer::Fenced(_) if is_fenced => {}
            Answer::Flushed(_) if !is_fenced => assert_eq!(fleet.hosts[0].read(path), "text"),
            other => panic!("{path}: {other:?}"),
        }
    }
}
