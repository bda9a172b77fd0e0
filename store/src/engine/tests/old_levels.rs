//! A cluster whose level is too old to replicate files: a new one, or one of an early release.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use pickbox_raft_core::ids::{Incarnation, NodeId, Serial};
use pickbox_raft_core::log::{Content, Payload, Proposal};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{Step, Transaction};
use pickbox_types::level::Level;
use pickbox_types::op::{Change, Incoming, Op};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::requests::{Answer, HeldFiles, Query};
use pickbox_types::sqlite::example_database;
use pickbox_types::sqlite::wal::example_wal;
use pickbox_types::time::Time;

use super::fleet::{Fleet, LEVEL, rel, share};
use crate::agreed::level::{EDITIONS, OLDEST_LIVE};
use crate::agreed::payload;
use crate::contents::{ContentCommand, Reading};
use crate::placed::{LocalId, Placed};

const MODE: u16 = 0o644;
const SAVED_SECS: u32 = 1_700_000_000;

fn put(path: &str, bytes: &[u8]) -> Op {
    let size = u64::try_from(bytes.len()).unwrap();
    let mtime = Time { secs: SAVED_SECS.into(), nanos: 0 };
    let content = Incoming {
        body: Body::File { size, content: ContentId::of(bytes) },
        attributes: Attributes { mode: MODE, mtime, ..Attributes::default() },
        inline: Some(bytes.to_vec()),
    };
    let steps = vec![Step::Put { path: rel(path), content }];
    Op::Transact(Transaction { steps, ..Transaction::default() })
}

/// Three stopped hosts. An early release on the first has sent these files, and all folders have them.
fn left_at(level: Level, files: &[(&str, &[u8])]) -> Fleet {
    let mut fleet = Fleet::stopped(3);
    let encode = |op| payload::encode(&Change { wall_ms: 1, ops: vec![op] }, Level::FIRST).unwrap();
    let ops =
        [Op::Raise(level)].into_iter().chain(files.iter().map(|(path, bytes)| put(path, bytes)));
    let opening = Payload::Open { name: "node1".to_owned() };
    let payloads = [opening].into_iter().chain(ops.map(encode).map(Payload::Data));
    for (serial, payload) in (1..).map(Serial::new).zip(payloads) {
        let (origin, incarnation) = (NodeId::new(1), Incarnation::new(1));
        let proposal = Proposal { origin, incarnation, serial, holders: None, payload };
        fleet.append(Content::Proposal(proposal));
    }
    for host in &fleet.hosts {
        for (path, bytes) in files {
            let path = host.path(path);
            fs::write(&path, bytes).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(MODE.into())).unwrap();
            let saved = SystemTime::UNIX_EPOCH + Duration::from_secs(SAVED_SECS.into());
            File::open(path).unwrap().set_modified(saved).unwrap();
        }
    }
    fleet
}

fn start(fleet: &mut Fleet, hosts: &[usize]) {
    for at in hosts {
        fleet.start(*at);
    }
    fleet.settle();
}

/// Gives a file the row that the early release had for it.
fn add_row(fleet: &mut Fleet, at: usize, name: &str) {
    let engine = fleet.hosts[at].engine();
    let file = engine.index.resolve(&rel(name)).unwrap().unwrap();
    let agreed = engine.agreed(file).unwrap().unwrap();
    let stat = engine.disk.folder.look(&rel(name)).known().unwrap().unwrap();
    let row = Placed {
        parent: LocalId::ROOT,
        name: agreed.view.place.name.clone(),
        seen: Some(engine.seen(stat, Some(agreed.view.body.clone()), None)),
        base: Some(Base { id: file, view: agreed.view, version: agreed.version }),
        hold: None,
    };
    let id = engine.rows.new_id();
    engine.set_row(id, Some(&row)).unwrap();
}

fn problems(fleet: &mut Fleet, at: usize) -> Vec<ProblemKind> {
    fleet.hosts[at].engine().store_status().unwrap().alarms.iter().map(|it| it.kind).collect()
}

#[test]
fn a_new_cluster_begins_at_the_newest_level_with_any_of_its_members() {
    let mut fleet = Fleet::stopped(3);
    start(&mut fleet, &[1, 2]);
    assert_eq!([fleet.level(1), fleet.level(2)], [LEVEL; 2]);
    share(&mut fleet, 1, "first", "text");
    assert_eq!((fleet.hosts[2].read("first"), problems(&mut fleet, 2)), ("text".into(), vec![]));
}

#[test]
fn a_founder_that_ended_before_it_raised_the_level_does_so_at_its_next_start() {
    for end in [Fleet::stop, Fleet::kill] {
        let mut fleet = Fleet::stopped(1);
        fleet.start(0);
        while fleet.deliver(0) {}
        assert_eq!(fleet.level(0), Level::FIRST);
        end(&mut fleet, 0);
        start(&mut fleet, &[0]);
        assert_eq!(fleet.level(0), LEVEL);
    }
}

#[test]
fn an_old_cluster_leaves_its_folders_alone_until_the_upgrade_is_finished() {
    for level in EDITIONS.iter().map(|it| it.level).filter(|level| *level < OLDEST_LIVE) {
        let mut fleet = left_at(level, &[("kept", b"old"), ("unplaced", b"old")]);
        fleet.hosts[0].write("unsent", "edit");
        fs::remove_file(fleet.hosts[1].path("unplaced")).unwrap();
        let trees = |fleet: &Fleet| [0, 1, 2].map(|at| fleet.hosts[at].tree());
        let (before, entries) = (trees(&fleet), fleet.log_len());
        start(&mut fleet, &[0, 1]);
        assert!(matches!(fleet.raise(0), Answer::Blocked(why) if why.contains("node3")));
        let put = Query::Put { path: rel("put"), data: b"x".to_vec() };
        for query in [Query::Flush { below: rel(""), timeout_ms: 9 }, put] {
            let answer = fleet.ask(1, query);
            assert!(matches!(answer, Answer::Blocked(why) if why.contains("finish-upgrade")));
        }
        assert_eq!(problems(&mut fleet, 0), [ProblemKind::UpgradeUnfinished]);
        assert_eq!((trees(&fleet), fleet.log_len()), (before, entries + 2), "only two openings");

        start(&mut fleet, &[2]);
        assert!(matches!(fleet.raise(1), Answer::Committed(_)));
        fleet.converge();
        fleet.assert_same();
        assert_eq!(["unsent", "unplaced"].map(|path| fleet.hosts[1].read(path)), ["edit", "old"]);
        assert_eq!((fleet.level(0), problems(&mut fleet, 0)), (LEVEL, vec![]));
    }
}

#[test]
fn an_upgrade_lists_the_ignored_files_of_the_log_and_then_removes_them() {
    let mut fleet = left_at(Level::RULES, &[("app.log", b"line"), (".pickboxignore", b"*.log\n")]);
    start(&mut fleet, &[0, 1, 2]);
    let page = HeldFiles { paths: vec![rel("app.log")], more: false };
    assert_eq!(fleet.ask(1, Query::IgnoredFiles { skip: 0 }), Answer::HeldFiles(page));
    fleet.raise(0);
    fleet.converge();
    assert_eq!(fleet.hosts[0].engine().index.resolve(&rel("app.log")).unwrap(), None);
    assert_eq!([0, 1].map(|at| fleet.hosts[at].read("app.log")), ["line"; 2]);
}

/// The first two releases sent it like any other file.
#[test]
fn a_replicated_write_ahead_log_stays_only_on_the_host_that_wrote_it() {
    let (database, wal) = (example_database(&[1, 2]), example_wal(1, &[(2, 7, 2)]));
    let mut fleet = left_at(Level::LISTS, &[("db", &database), ("db-wal", &wal)]);
    fleet.has_slow_offers = true;
    start(&mut fleet, &[0, 1, 2]);
    for (at, name) in (0..3).flat_map(|at| [(at, "db"), (at, "db-wal")]) {
        add_row(&mut fleet, at, name);
    }
    fleet.raise(0);
    fleet.converge();
    assert!(!fleet.hosts[1].path("db-wal").exists());
    let is_copy = |told: &ContentCommand| matches!(told, ContentCommand::Offer(it) if matches!(it.reading, Reading::Database { .. }));
    assert!(fleet.told.iter().any(|(at, told)| *at == 0 && is_copy(told)), "its commits are sent");
}
