//! A change in the making: its operations, and what it knows of the rows in it.

use std::collections::BTreeSet;

use foldhash::{HashMap, HashSet};
use pickbox_raft_core::ids::NodeId;
use pickbox_types::ignored::Ignored;
use pickbox_types::name::RelPath;
use pickbox_types::op::{CHANGE_BYTES_MAX, Location, Note, OPS_MAX, Op, Parent};
use pickbox_types::record::{Body, FileId};

use crate::engine::deletions::overwrite_count::DraftCount;
use crate::engine::order::chains::Needs;
use crate::engine::outbound::in_flight::Flight;
use crate::placed::LocalId;

/// The encoded size of an operation besides its path and its bytes, rounded up.
const OP_OVERHEAD_BYTES: usize = 512;
/// The encoded size of a note, rounded up.
const NOTE_BYTES: usize = 40;

/// A change in the making.
#[derive(Debug, Default)]
pub(super) struct Draft {
    pub(super) ops: Vec<Op>,
    flights: Vec<Flight>,
    rows: Rows,
    /// The state before the first thing stepped aside for another.
    before_ring: Option<Savepoint>,
    /// Ignore rules that the log does not have yet.
    pub(super) rules: Ignored,
    /// Whether the row that is being drafted, with all that it needs, is a file of such rules.
    pub(super) is_for_rules: bool,
    /// What the offered files need that it could not take. No rule of order holds these rows back.
    pub(super) needed_by_offers: BTreeSet<LocalId>,
    pub(super) needs: Needs,
    /// Whether the index of its entry becomes the token of a lock.
    pub(super) gives_lock: bool,
    /// The versions that it displaces.
    pub(super) displaced: DraftCount,
}

/// What a draft knows of rows.
#[derive(Clone, Debug, Default)]
struct Rows {
    /// The operation that makes each new directory.
    made: HashMap<LocalId, u32>,
    /// Rows that are in the draft, or need not be.
    done: HashSet<LocalId>,
    /// Rows that gave up their names and do not have their own yet, with their former places.
    aside: HashMap<LocalId, Location>,
    bytes: usize,
    /// The paths whose budget of versions it spends.
    versions: Vec<RelPath>,
    /// What the last [`Note::Existing`] says.
    are_existing: bool,
    /// The nodes that hold all large contents of the draft.
    holders: Option<BTreeSet<NodeId>>,
}

/// An earlier state of a draft.
#[derive(Debug)]
pub(super) struct Savepoint {
    op_count: usize,
    rows: Rows,
}

impl Draft {
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.ops.len() + 4 < OPS_MAX
            && (self.ops.is_empty()
                || self.rows.bytes + bytes + OP_OVERHEAD_BYTES < CHANGE_BYTES_MAX)
    }

    pub(super) fn push(&mut self, op: Op, flight: Flight, bytes: usize) {
        if let (Flight::Row(row), Op::Create { .. } | Op::CreateApart { .. }) = (&flight, &op)
            && let Ok(at) = u32::try_from(self.ops.len())
        {
            self.rows.made.insert(row.id, at);
        }
        self.rows.bytes += bytes + OP_OVERHEAD_BYTES;
        self.ops.push(op);
        self.flights.push(flight);
    }

    /// Adds a note on the operation that is pushed next.
    pub(super) fn note(&mut self, note: Option<Note>) {
        if let Some(note) = note {
            self.ops.push(Op::Note(note));
            self.flights.push(Flight::Forgotten);
            self.rows.bytes += NOTE_BYTES;
        }
    }

    /// Says whether the file that is created next was there before the folder was replicated.
    pub(super) fn note_existing(&mut self, is_existing: bool) {
        if std::mem::replace(&mut self.rows.are_existing, is_existing) != is_existing {
            self.note(Some(Note::Existing(is_existing)));
        }
    }

    /// Notes a version that counts once the change is sent. One that is taken back must cost nothing, or the changes of a
    /// ring could use up each other's budgets for ever.
    pub(super) fn count_version(&mut self, path: RelPath) {
        self.rows.versions.push(path);
    }

    pub(super) fn versions(&self) -> &[RelPath] {
        &self.rows.versions
    }

    /// Whether a row is in the draft, or need not be.
    pub(super) fn is_done(&self, id: LocalId) -> bool {
        self.rows.done.contains(&id)
    }

    pub(super) fn mark_done(&mut self, id: LocalId) {
        self.rows.done.insert(id);
    }

    /// Whether this change makes a directory.
    pub(super) fn makes(&self, id: LocalId) -> bool {
        self.rows.made.contains_key(&id)
    }

    /// The rows that this change brings to the log as directories.
    pub(super) fn directories(&self) -> impl Iterator<Item = LocalId> {
        self.ops.iter().zip(&self.flights).filter_map(|pair| match pair {
            (
                Op::Create { new, .. } | Op::CreateApart { new, .. } | Op::Replace { new, .. },
                Flight::Row(row),
            ) if new.body == Body::Directory => Some(row.id),
            _ => None,
        })
    }

    /// The reference to a directory that this change makes.
    pub(super) fn made_parent(&self, id: LocalId) -> Option<Parent> {
        self.rows.made.get(&id).map(|op| Parent::Op(*op))
    }

    /// Whether a thing has left its place in the log once this change is applied.
    pub(super) fn has_left(&self, id: LocalId) -> bool {
        self.is_done(id) || self.rows.aside.contains_key(&id)
    }

    pub(super) fn holders_mut(&mut self) -> &mut Option<BTreeSet<NodeId>> {
        &mut self.rows.holders
    }

    /// The nodes that would hold all large contents of the draft if it had one more, held by `holders`.
    pub(super) fn common_holders(&self, holders: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        match &self.rows.holders {
            None => holders.clone(),
            Some(others) => others.intersection(holders).copied().collect(),
        }
    }

    pub(super) fn into_parts(self) -> (Vec<Op>, Vec<Flight>, Option<BTreeSet<NodeId>>) {
        (self.ops, self.flights, self.rows.holders)
    }

    /// Moves a thing from `home` to a temporary name, so that another one can have its name.
    pub(super) fn step_aside(
        &mut self,
        id: LocalId,
        file: FileId,
        home: Location,
        to: Location,
        bytes: usize,
    ) {
        if self.before_ring.is_none() {
            self.before_ring = Some(self.savepoint());
        }
        self.push(Op::Move { id: file, to }, Flight::Forgotten, bytes);
        self.rows.aside.insert(id, home);
    }

    /// The former place of a thing that stepped aside, once.
    pub(super) fn take_home(&mut self, id: LocalId) -> Option<Location> {
        self.rows.aside.remove(&id)
    }

    /// Takes back everything since the first thing stepped aside.
    pub(super) fn take_back(&mut self) {
        if let Some(savepoint) = self.before_ring.take() {
            self.return_to(savepoint);
        }
    }

    pub(super) fn savepoint(&self) -> Savepoint {
        Savepoint { op_count: self.ops.len(), rows: self.rows.clone() }
    }

    pub(super) fn return_to(&mut self, Savepoint { op_count, rows }: Savepoint) {
        self.ops.truncate(op_count);
        self.flights.truncate(op_count);
        self.rows = rows;
    }

    /// All things that stepped aside have their places, so nothing has to be taken back.
    pub(super) fn ring_is_closed(&mut self) {
        self.before_ring = None;
    }
}
