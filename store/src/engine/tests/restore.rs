//! Versions that are named, and versions that come back.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal, PastVersion, Source, Step};
use pickbox_types::history_rows::Reason;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::restoring::{FileData, StateHash};

use super::files::transact;
use super::fleet::{Fleet, rel, share};
use crate::contents::{ContentEvent, FetchFailure};
use crate::engine::Event;

fn back(path: &str, version: Index) -> Step {
    Step::Put { path: rel(path), content: Source::Version(rel(path), version) }
}

impl Fleet {
    fn version(&mut self, at: usize, path: &str) -> Index {
        self.stat(at, path).unwrap().version
    }

    fn cat(&mut self, at: usize, path: &str, index: Index) -> Answer {
        self.ask(at, Query::Version { path: rel(path), index, offset: 0 })
    }

    fn past(&mut self, at: usize, below: &str) -> Vec<PastVersion> {
        match self.file(at, FileQuery::History { below: rel(below), before: None }) {
            FileAnswer::History { versions, next: None, .. } => versions,
            other => panic!("{other:?}"),
        }
    }
}

/// An entry that made no version of a path names none, also one that the log does not have yet: else a mistyped
/// number shows something else, and does so with success.
#[test]
fn an_entry_that_made_no_version_names_none() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let first = fleet.version(0, "f");
    share(&mut fleet, 0, "other", "");
    share(&mut fleet, 1, "f", "two");
    let second = fleet.version(0, "f");
    assert!(second.get() > first.get() + 1);
    for (index, text) in [(first, "one"), (second, "two")] {
        let Answer::Piece(piece) = fleet.cat(1, "f", index) else { panic!("{index}") };
        assert_eq!(piece.data, text.as_bytes());
    }
    for wrong in [first.next(), Index::new(9999), Index::ZERO] {
        let Answer::NoVersion(none) = fleet.cat(1, "f", wrong) else { panic!("{wrong}") };
        assert_eq!(none.there, [second, first]);
        assert_eq!(
            none.to_string(),
            format!("f has no version {wrong}; its newest versions are {second}, {first}")
        );
    }
    assert_eq!(fleet.cat(0, "nothing", first), Answer::NotFound);
    // What programs call the version of a file that was renamed, or written again as it was.
    fs::rename(fleet.hosts[0].path("f"), fleet.hosts[0].path("g")).unwrap();
    fleet.walk(0);
    fleet.settle();
    let existing_files = fleet.version(1, "g");
    assert!(
        existing_files > second && matches!(fleet.cat(1, "g", existing_files), Answer::Piece(_))
    );
}

/// A version comes back with its mode and time, on every node, by one entry; what was there is in the history.
#[test]
fn a_version_comes_back_with_its_mode_and_time() {
    let mut fleet = Fleet::new(3);
    let path = fleet.hosts[0].path("f");
    share(&mut fleet, 0, "f", "secret");
    fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
    fleet.walk(0);
    fleet.settle();
    let (before, made) = (fleet.stat(1, "f").unwrap(), fleet.version(1, "f"));
    fs::write(&path, "for all").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
    fleet.walk(0);
    fleet.settle();
    assert_eq!(fleet.stat(1, "f").unwrap().mode, 0o644);
    let length = fleet.log_len();
    let index = fleet.done(1, transact(vec![back("f", made)]));
    assert_eq!(fleet.log_len(), length + 1, "one entry");
    fleet.converge();
    for at in 0..3 {
        let now = fleet.stat(at, "f").unwrap();
        assert_eq!((now.version, now.mode, now.mtime), (index, 0o600, before.mtime));
        assert_eq!(fleet.hosts[at].read("f"), "secret");
        let file = fs::metadata(fleet.hosts[at].path("f")).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600);
    }
    let past = fleet.past(2, "f");
    assert_eq!(
        (past[0].until, past[0].reason, past[0].entry.mode),
        (index, Reason::Replaced, 0o644)
    );
}

/// A deleted directory comes back by one entry: small files in it, large ones ahead of it, links as they were.
#[test]
fn a_deleted_directory_comes_back_at_once() {
    let mut fleet = Fleet::new(3);
    let large = "x".repeat(usize::try_from(INLINE_BYTES_MAX).unwrap() * 40);
    let root = fleet.hosts[0].path("d");
    fs::create_dir_all(root.join("sub")).unwrap();
    for number in 0..20 {
        fs::write(root.join(format!("sub/{number}")), format!("text {number}")).unwrap();
    }
    fs::write(root.join("large"), &large).unwrap();
    std::os::unix::fs::symlink("sub/7", root.join("link")).unwrap();
    fleet.walk(0);
    fleet.settle();
    fleet.converge();
    let tree = fleet.hosts[0].tree();
    fs::remove_dir_all(&root).unwrap();
    fleet.walk(0);
    fleet.settle();
    fleet.converge();
    let past = fleet.past(1, "d");
    assert!(past.len() == 24 && past.iter().all(|version| version.reason == Reason::Deleted));
    let step = |version: &PastVersion| Step::Put {
        path: version.path.clone(),
        content: Source::Version(version.path.clone(), version.entry.version),
    };
    let length = fleet.log_len();
    fleet.done(2, transact(past.iter().map(step).collect()));
    assert_eq!(fleet.log_len(), length + 1, "one entry");
    fleet.converge();
    assert_eq!(fleet.hosts[1].tree(), tree);
}

/// Nothing is half restored: one version that is not there, or whose bytes nobody has, and all stays as it is.
#[test]
fn one_version_that_cannot_be_had_keeps_all_back() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "a", "one");
    share(&mut fleet, 0, "b", "two");
    let (a, b) = (fleet.version(0, "a"), fleet.version(0, "b"));
    share(&mut fleet, 0, "a", "new one");
    share(&mut fleet, 0, "b", "new two");
    let (tree, length) = (fleet.hosts[0].tree(), fleet.log_len());
    let answer = fleet.file(1, transact(vec![back("a", a), back("b", Index::new(9999))]));
    let FileAnswer::Not(FileRefusal::NoVersion(none)) = answer else { panic!("{answer:?}") };
    assert_eq!((none.path, none.there.len()), (rel("b"), 2));
    for at in 0..2 {
        for text in ["one", "two"] {
            fleet.hosts[at]
                .engine()
                .disk
                .history
                .drop_object(ContentId::of(text.as_bytes()))
                .unwrap();
        }
    }
    fleet.lose_contents();
    let asked = Query::File(transact(vec![back("a", a), back("b", b)]));
    let answers = fleet.ask_only(1, asked);
    fleet.settle();
    for text in ["one", "two"] {
        let (content, reason) = (ContentId::of(text.as_bytes()), FetchFailure::NobodyHasIt);
        fleet.give(1, Event::Content(ContentEvent::FetchFailed { content, reason }));
    }
    fleet.settle();
    let answer = answers.try_recv().unwrap();
    let Answer::Unavailable(why) = answer else { panic!("{answer:?}") };
    assert!(why.contains(&format!("a@{a}")) && why.contains(&format!("b@{b}")), "{why}");
    assert_eq!((fleet.hosts[1].tree(), fleet.log_len()), (tree, length));
}

/// What was displaced elsewhere is not told.
#[test]
fn the_history_of_a_directory_is_what_was_below_it() {
    let mut fleet = Fleet::new(2);
    for path in ["d", "e", "dd"] {
        fs::create_dir(fleet.hosts[0].path(path)).unwrap();
        for text in ["one", "two"] {
            share(&mut fleet, 0, &format!("{path}/f"), text);
        }
    }
    let paths = |past: Vec<PastVersion>| -> Vec<RelPath> {
        past.into_iter().map(|version| version.path).collect()
    };
    assert_eq!(paths(fleet.past(1, "d")), [rel("d/f")]);
    assert_eq!(paths(fleet.past(1, "")), [rel("dd/f"), rel("e/f"), rel("d/f")]);
}

/// The steps that give `f` its present state again, provided that it still has that state.
fn same_state(fleet: &mut Fleet) -> (Step, Step) {
    let found = fleet.hosts[0].engine().index.find(&rel("f")).unwrap().unwrap();
    let record = found.record.unwrap();
    let data = FileData::new(record.body, record.attributes);
    let expect = Step::Expect(rel("f"), Some(StateHash::of(found.id, &data)));
    (expect, Step::Put { path: rel("f"), content: Source::Past(Box::new(data)) })
}

/// A version would not show that only the mode has changed.
#[test]
fn a_state_comes_back_only_over_the_expected_one() {
    let mut fleet = Fleet::new(2);
    share(&mut fleet, 0, "f", "one");
    let (first, back) = same_state(&mut fleet);
    let mode = fleet.stat(0, "f").unwrap().mode;
    fs::set_permissions(fleet.hosts[0].path("f"), Permissions::from_mode(0o707)).unwrap();
    fleet.walk(0);
    fleet.settle();
    let refused = fleet.file(1, transact(vec![first, back.clone()]));
    assert!(matches!(refused, FileAnswer::Not(FileRefusal::Conflict { .. })), "{refused:?}");
    share(&mut fleet, 0, "f", "two");
    let (second, _) = same_state(&mut fleet);
    fleet.done(1, transact(vec![second, back]));
    fleet.converge();
    assert_eq!((fleet.hosts[0].read("f"), fleet.stat(0, "f").unwrap().mode), ("one".into(), mode));
}

/// A list that is cut off says so, also if no current version and no deletion adds a line to the rows of the history.
#[test]
fn a_path_whose_file_was_renamed_tells_of_its_older_versions() {
    let mut fleet = Fleet::new(1);
    for number in 0..1_010 {
        let data = format!("{number}").into_bytes();
        let answer = fleet.ask_only(0, Query::Put { path: rel("f"), data });
        fleet.commit(0);
        while fleet.deliver(0) {}
        assert!(matches!(answer.try_recv(), Ok(Answer::Committed(_))));
    }
    fleet.converge();
    fs::rename(fleet.hosts[0].path("f"), fleet.hosts[0].path("g")).unwrap();
    fleet.walk(0);
    fleet.settle();
    for path in ["g", "f"] {
        let Answer::Versions(lines) = fleet.ask(0, Query::Log(rel(path))) else { panic!() };
        assert_eq!(lines.len(), 1_000, "{path}");
        assert!(lines[999].has_older, "{path}");
    }
}
