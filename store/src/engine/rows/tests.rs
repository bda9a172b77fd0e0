//! Tests of the rows and their journal, without an engine.

use pickbox_fs::Folder;
use pickbox_types::reconcile::{Base, Place, View};
use pickbox_types::record::{Attributes, Body, FileId, VersionVector};
use pickbox_types::xattr::Xattrs;
use tempfile::TempDir;

use super::*;
use crate::placed::Seen;
use crate::placed::journal::replay;

struct Rig {
    state: Folder,
    index: IndexDb,
    rows: Rows,
    _home: TempDir,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

impl Rig {
    fn new() -> Self {
        let home = TempDir::new().unwrap();
        let state = Folder::open(home.path()).unwrap();
        let rows = Rows::new(JournalFile::open(state.root()).unwrap().0, OwnerRule::Own);
        Self { state, index: IndexDb::in_memory().unwrap(), rows, _home: home }
    }

    /// The row of a directory that is on the disk.
    fn row(&self, parent: LocalId, text: &str) -> Placed {
        let (stat, body) = (self.state.root().stat_self().unwrap(), Some(Body::Directory));
        let seen = Seen { stat, body, owner: None, xattrs: Xattrs::default(), unsupported: None };
        Placed { parent, name: name(text), seen: Some(seen), base: None, hold: None }
    }

    fn add(&mut self, row: &Placed) -> (LocalId, RowChange) {
        let id = self.rows.new_id();
        (id, self.rows.put(&self.index, id, Some(row)).unwrap())
    }
}

#[test]
fn rows_are_found_by_path_and_by_directory() {
    let mut rig = Rig::new();
    let (top, _) = rig.add(&rig.row(LocalId::ROOT, "a"));
    let (middle, _) = rig.add(&rig.row(top, "b"));
    let (low, _) = rig.add(&rig.row(middle, "c"));
    let (rows, path) = (rig.rows.reader(&rig.index), RelPath::new("a/b/c").unwrap());
    assert_eq!(rows.resolve(&path).unwrap(), Some(low));
    assert_eq!(rows.path(low).unwrap(), Some(path));
    assert_eq!(rows.below(top, 2).unwrap(), Some(vec![middle, low]));
    assert_eq!(rows.below(top, 1).unwrap(), None);
    assert!(rows.is_within(low, top).unwrap() && !rows.is_within(top, low).unwrap());
}

#[test]
fn a_change_names_the_row_that_lost_its_name() {
    let mut rig = Rig::new();
    let row = rig.row(LocalId::ROOT, "a");
    let (first, change) = rig.add(&row);
    assert_eq!((change.former, change.deprived), (None, None));
    assert_eq!(rig.add(&row).1.deprived, Some(first));
    let change = rig.rows.put(&rig.index, first, None).unwrap();
    assert_eq!((change.former, change.had_name), (Some(row), false));
}

#[test]
fn notes_that_the_disk_refuses_are_written_later() {
    let mut rig = Rig::new();
    let row = rig.row(LocalId::ROOT, "a");
    let (id, _) = rig.add(&row);
    rig.rows.limit_journal(Some(3));
    assert!(rig.rows.write_notes().is_err() && !rig.rows.are_notes_written());
    rig.rows.limit_journal(None);
    rig.rows.write_notes().unwrap();
    let (_, former) = JournalFile::open(rig.state.root()).unwrap();
    assert_eq!(replay(&former[0]).rows[&id].as_ref().map(|row| &row.name), Some(&row.name));
}

/// Otherwise placing would take the former version in quarantine for the file, and remove it again and again.
#[test]
fn a_displaced_row_stands_for_no_file() {
    let mut rig = Rig::new();
    let file = FileId { ordinal: 1, ..FileId::ROOT };
    let place = Place { parent: Some(FileId::ROOT), name: name("f") };
    let view = View { body: Body::Directory, attributes: Attributes::default(), place };
    let base = Some(Base { id: file, view, version: VersionVector::default() });
    let (id, _) = rig.add(&Placed { base: base.clone(), ..rig.row(LocalId::ROOT, "f") });
    assert_eq!(Tables::of(&rig.index).unwrap().of_file(file).unwrap(), Some(id));
    let displaced = Placed { base, ..rig.row(LocalId::QUARANTINE, "q.1.2.f") };
    for _ in 0..2 {
        rig.rows.put(&rig.index, id, Some(&displaced)).unwrap();
        assert_eq!(Tables::of(&rig.index).unwrap().of_file(file).unwrap(), None);
    }
}
