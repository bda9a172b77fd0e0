//! A *draft*: the next proposal while it is put together, with what it knows of the rows in it.
//!
//! Parts of a draft can be taken back. That is needed for a *ring* of renames, such as a swap of two names: one entry
//! *steps aside* to a temporary name, and gets its own name later in the same change. If the ring cannot be completed,
//! none of it may be sent, or the other hosts would show the temporary name.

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
    /// The origin of each operation, in the same order.
    flights: Vec<Flight>,
    rows: Rows,
    /// The state before the first entry of an unfinished ring stepped aside.
    before_ring: Option<Savepoint>,
    /// Edited ignore rules that the log does not have yet. Rows that they would ignore wait, so that no secret is sent
    /// ahead of the rule that protects it.
    pub(super) rules: Ignored,
    /// Whether the row that is being drafted is an edited ignore file. The renames that it needs then do not wait for
    /// its rules, since the two would wait for each other.
    pub(super) is_for_rules: bool,
    /// The rows that blocked large files need. No rule of order holds these back, since such rules wait for large
    /// files.
    pub(super) needed_by_offers: BTreeSet<LocalId>,
    /// The rows that do not wait for the next cut of their service, because that cut waits for them.
    pub(super) needed_for_cuts: BTreeSet<LocalId>,
    /// A cache of which rows need which others.
    pub(super) needs: Needs,
    /// Whether it takes a lock. The position of its entry becomes the lock's token, so it cannot take a second one.
    /// Writes of clients come after all rows, and are never taken back.
    pub(super) gives_lock: bool,
    /// The versions that it replaces, counted for the guard against mass overwriting. Versions that are taken back stay
    /// counted for this draft, which errs towards a hold.
    pub(super) displaced: DraftCount,
}

/// What a draft knows of its rows. All of this is restored when a part of the draft is taken back.
#[derive(Clone, Debug, Default)]
struct Rows {
    /// The position of the operation that creates each new row. A new directory has no id in the log yet, so its
    /// entries refer to it by this.
    made: HashMap<LocalId, u32>,
    /// Rows that are in the draft, or need not be.
    done: HashSet<LocalId>,
    /// Rows that gave up their names and do not have their own yet, with their former places.
    aside: HashMap<LocalId, Location>,
    /// An estimate of the encoded size of all operations.
    bytes: usize,
    /// The paths whose budget it spends. That limits how often a path may change.
    versions: Vec<RelPath>,
    /// What the last [`Note::Existing`] says. Such a note holds for all later creations in the change.
    are_existing: bool,
    /// The nodes that hold all large contents of the draft; `None` while it has none. They must be a majority: a
    /// proposal names only one set of holders, and the leader refuses it otherwise.
    holders: Option<BTreeSet<NodeId>>,
}

/// An earlier state of a draft.
#[derive(Debug)]
pub(super) struct Savepoint {
    op_count: usize,
    rows: Rows,
}

impl Draft {
    /// Whether the operations of another row or write fit, if their paths and contents have so many bytes.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        // A row can add several operations after one check, such as a rename, a new content and its note. The
        // margin leaves room for five. A change with more than `OPS_MAX` could not be encoded.
        let has_room_for_ops = self.ops.len() + 4 < OPS_MAX;
        // An empty draft takes any size. Otherwise an item with too high an estimate could never be sent.
        has_room_for_ops
            && (self.ops.is_empty()
                || self.rows.bytes + bytes + OP_OVERHEAD_BYTES < CHANGE_BYTES_MAX)
    }

    /// Adds an operation, whose paths and contents have so many bytes.
    pub(super) fn push(&mut self, op: Op, flight: Flight, bytes: usize) {
        // `Replace` is left out, even if it makes a directory: that keeps the file's id, by which its entries name it.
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

    /// Says whether the file that is created next was there before the folder was replicated, so that an undo keeps it.
    /// A note is only added when the answer changes.
    pub(super) fn note_existing(&mut self, is_existing: bool) {
        if std::mem::replace(&mut self.rows.are_existing, is_existing) != is_existing {
            self.note(Some(Note::Existing(is_existing)));
        }
    }

    /// Notes a version that is charged to its path's budget once the change is sent. One that is taken back must cost
    /// nothing, or the changes of a ring could use up each other's budgets for ever.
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

    /// Whether this change creates the file or directory of a row.
    pub(super) fn makes(&self, id: LocalId) -> bool {
        self.rows.made.contains_key(&id)
    }

    /// The rows that this change brings to the log as directories. `Replace` is a file that became one. Their times
    /// have to be sent too.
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

    /// Whether a thing has left its place in the log once this change is applied. A done row that was only edited
    /// counts too. That is harmless: the caller asks whether anything is left to wait for.
    pub(super) fn has_left(&self, id: LocalId) -> bool {
        // A row that stepped aside is not done yet, but its name is free. Otherwise its ring would still wait for it.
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
        // Only the first savepoint is kept. A return to a later one would leave the first entry at its temporary name.
        if self.before_ring.is_none() {
            self.before_ring = Some(self.savepoint());
        }
        self.push(Op::Move { id: file, to }, Flight::Forgotten, bytes);
        self.rows.aside.insert(id, home);
    }

    /// Takes the former place of an entry that stepped aside. It no longer counts as aside then.
    pub(super) fn take_home(&mut self, id: LocalId) -> Option<Location> {
        self.rows.aside.remove(&id)
    }

    /// Gives up an unfinished ring: takes back everything since its first entry stepped aside.
    pub(super) fn take_back(&mut self) {
        if let Some(savepoint) = self.before_ring.take() {
            self.return_to(savepoint);
        }
    }

    pub(super) fn savepoint(&self) -> Savepoint {
        Savepoint { op_count: self.ops.len(), rows: self.rows.clone() }
    }

    /// Takes back everything that was added since a savepoint.
    pub(super) fn return_to(&mut self, savepoint: Savepoint) {
        let Savepoint { op_count, rows } = savepoint;
        self.ops.truncate(op_count);
        self.flights.truncate(op_count);
        self.rows = rows;
    }

    /// All things that stepped aside have their places, so nothing has to be taken back.
    pub(super) fn ring_is_closed(&mut self) {
        self.before_ring = None;
    }
}
