//! Forged states whose sums are correct, but which no log can produce. They are refused before they are installed, so
//! that later entries never meet them. Found by the fuzz target `page`.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::{Index, LogPosition, NodeId, Serial, Term};
use pickbox_raft_core::members::Members;
use pickbox_types::history_rows::{HistoryKey, HistoryRow};
use pickbox_types::op::Incoming;
use pickbox_types::record::{Attributes, FileId, LosingLine, Record, VersionVector};
use pickbox_types::sessions::{Session, Sessions};
use redb::ReadableTable;

use super::state::State;
use super::tables::{LIVE, Tables};
use super::{Cursor, ImportError, IndexDb};
use crate::agreed::world::*;
use crate::agreed::{write_history, write_row};

/// Sends the state of a small world after `forge` changed it without a log entry.
fn give(forge: impl FnOnce(&mut Forger<'_>)) -> Result<(), ImportError> {
    let mut world = World::new();
    let id = world.done(1, create("f", file("one")));
    let base = world.version(id);
    world.done(1, replace(id, &base, "f", file("two")));
    world.conflict(2, replace(id, &base, "f", file("three")));
    world.put(2, "d/e", symlink("f"));
    {
        let index = &mut world.index;
        let txn = index.close_tables().unwrap();
        forge(&mut Forger { tables: Tables::open(&txn, &LIVE).unwrap(), state: &mut index.state });
        index.txn = Some(super::OpenTransaction::new(txn).unwrap());
    }
    let snapshot = world.index.snapshot().unwrap();
    let mut index = IndexDb::in_memory().unwrap();
    let mut importer = index.import_start()?;
    let mut cursor = Some(Cursor::default());
    while let Some(from) = cursor {
        let page = snapshot.page(&from, 500).unwrap();
        index.import_page(&mut importer, &page.bytes)?;
        cursor = page.next;
    }
    let taken = index.import_install(importer);
    assert!(taken.is_ok() || index.counts().records() == 0, "what is in force stays");
    taken
}

/// Changes rows and keeps all sums correct.
struct Forger<'a> {
    tables: Tables<'a>,
    state: &'a mut State,
}

impl Forger<'_> {
    fn find(&self, name: &str) -> (FileId, Record) {
        let named = |id: &FileId| {
            let record = super::tables::record(&self.tables.records, *id).unwrap();
            record.filter(|record| record.name.to_string().starts_with(name))
        };
        let all = (1..9).flat_map(|index| (0..3).map(move |ordinal| (index, ordinal)));
        let mut all =
            all.map(|(index, ordinal)| FileId { epoch: 0, index: Index::new(index), ordinal });
        all.find_map(|id| Some((id, named(&id)?))).unwrap()
    }

    /// Replaces a record.
    fn alter(&mut self, name: &str, change: impl FnOnce(&mut Record)) {
        let (id, before) = self.find(name);
        let mut after = before.clone();
        change(&mut after);
        write_row(&mut self.tables, self.state, id, Some(&before), Some(&after)).unwrap();
    }

    /// Adds a record.
    fn add(&mut self, id: FileId, parent: FileId, new: Incoming) {
        let (_, like) = self.find("f");
        let record = Record {
            parent,
            name: name("added"),
            body: new.body,
            attributes: new.attributes,
            losing: Vec::new(),
            conflict_of: None,
            ..like
        };
        write_row(&mut self.tables, self.state, id, None, Some(&record)).unwrap();
    }

    /// Adds a history row like the existing one.
    fn add_history(&mut self, index: u64, alter: impl FnOnce(&mut HistoryRow)) {
        let bytes = {
            let first = self.tables.history.first().unwrap().unwrap();
            first.1.value().to_vec()
        };
        let mut row: HistoryRow = super::tables::decode(&bytes, "a row").unwrap();
        row.key = HistoryKey { index: Index::new(index), ordinal: 40 };
        alter(&mut row);
        write_history(&mut self.tables, self.state, &row).unwrap();
    }

    fn session(&mut self, node: u64, session: Session) {
        let sessions = BTreeMap::from([(NodeId::new(node), session)]);
        let bytes = postcard::to_vec(&sessions).unwrap();
        self.state.sessions = postcard::from_bytes::<Sessions>(&bytes).unwrap();
    }
}

fn id(index: u64, ordinal: u32) -> FileId {
    FileId { epoch: 0, index: Index::new(index), ordinal }
}

#[track_caller]
fn refused(what: &str, forge: impl FnOnce(&mut Forger<'_>)) {
    let error = give(forge).unwrap_err();
    assert!(
        matches!(error, ImportError::Damaged(why) | ImportError::Mismatch(why) if why == what),
        "{error}"
    );
}

/// A state without impossible rows is accepted.
#[test]
fn what_is_not_forged_is_taken() {
    give(|_| {}).unwrap();
    give(|forger| forger.add(id(1, 0), FileId::ROOT, file("x"))).unwrap();
}

/// faults 84 and 86: a state cannot bring in set-id bits, or links that no kernel accepts.
#[test]
fn what_no_entry_brings_does_not_come_by_a_state() {
    let what = "a link, a mode or a time";
    refused(what, |forger| forger.alter("f", |record| record.attributes.mode = 0o4755));
    refused(what, |forger| forger.alter("d", |record| record.attributes.mode = 0o4755));
    refused(what, |forger| forger.alter("f", |record| record.attributes.mtime.nanos = 1 << 31));
    refused(what, |forger| forger.alter("e", |record| record.body = symlink("a\0b").body));
    refused(what, |forger| forger.alter("e", |record| record.body = symlink("").body));
    refused(what, |forger| forger.add_history(1, |row| row.attributes.mode = 0o4755));
    let what = "a directory has a file version";
    refused(what, |forger| forger.add_history(1, |row| row.body = directory().body));
}

/// fault 61: a walk up ends at the folder.
#[test]
fn directories_are_a_tree() {
    let what = "a file has no parent directory";
    refused(what, |forger| {
        let (d, _) = forger.find("d");
        forger.alter("d", |record| record.parent = d);
    });
    refused(what, |forger| {
        let attributes = Attributes { mode: 0o755, ..Attributes::default() };
        forger.add(id(1, 0), id(2, 0), Incoming { attributes, ..directory() });
        forger.alter("d", |record| record.parent = id(1, 0));
        let (d, _) = forger.find("d");
        forger.alter("added", |record| record.parent = d);
    });
    refused(what, |forger| {
        let (f, _) = forger.find("f");
        forger.add(id(1, 0), f, file("x"));
    });
    refused(what, |forger| forger.add(id(1, 0), id(1, 1), file("x")));
}

/// The next entry mints ids and keys of the history. They must be free.
#[test]
fn nothing_is_of_an_entry_to_come() {
    let next = |forger: &Forger<'_>| forger.state.position.index.next().get();
    refused("an id that has not been assigned yet", |forger| {
        forger.add(id(next(forger), 0), FileId::ROOT, file("x"));
    });
    refused("an id that has not been assigned yet", |forger| {
        forger.add(FileId { epoch: 1, ..id(1, 0) }, FileId::ROOT, file("x"));
    });
    refused("an id that has not been assigned yet", |forger| {
        forger.add(id(0, 1), FileId::ROOT, file("x"));
    });
    refused("a replacement newer than the state", |forger| {
        let index = next(forger);
        forger.add_history(index, |_| {});
    });
}

/// Applying an entry follows losing lines. A missing end would stop the node.
#[test]
fn conflicts_have_both_sides() {
    let what = "a conflict has only one side";
    refused(what, |forger| forger.alter("f.conflict", |record| record.conflict_of = None));
    refused(what, |forger| forger.alter("f", |record| record.losing.clear()));
    refused(what, |forger| {
        forger.alter("f", |record| record.losing[0].version = VersionVector::default());
    });
    refused("a row refers to a missing row", |forger| {
        let (version, copy) = (VersionVector::default(), id(1, 7));
        let line = LosingLine { version, copy, since: Index::new(1), wall_ms: 0 };
        forger.alter("f", |record| record.losing.push(line));
    });
    refused("a row refers to a missing row", |forger| {
        forger.alter("d", |record| record.conflict_of = Some(id(1, 7)));
    });
    refused("too many conflict entries", |forger| {
        forger.alter("f", |record| record.losing = vec![record.losing[0].clone(); 17]);
    });
}

/// fault 62: numbers at their maximum, which has no successor.
#[test]
fn numbers_have_a_next_one() {
    refused("the position", |forger| forger.state.position.index = Index::new(u64::MAX));
    refused("the position", |forger| {
        forger.state.position = LogPosition { term: Term::new(u64::MAX), ..forger.state.position };
    });
    refused("the runs", |forger| {
        forger.session(1, Session { last: Serial::new(u64::MAX), ..Session::default() });
    });
    refused("the runs", |forger| {
        forger.session(1, Session { name: "\u{1b}".into(), ..Session::default() });
    });
    refused("the epoch", |forger| forger.state.epoch = 7);
    refused("the members", |forger| {
        forger.state.members = Members { next_id: NodeId::new(9), ..Members::default() };
    });
}

/// fault 62: a received row must fit into a page when it is sent on.
#[test]
fn rows_are_as_short_as_ours() {
    let room = super::pages::ROW_BYTES_MAX - 64;
    assert!(super::validate::check_length(&vec![0; room]).is_ok());
    assert!(super::validate::check_length(&vec![0; room + 1]).is_err());
}
