//! The connections of mirrors to this node. One lock covers them and the list, so that no connection outlives the
//! revocation of its mirror.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use pickbox_raft::guest::{Closer, GuestDoor, GuestList};
use pickbox_raft_core::ids::{Fingerprint, Index};
use pickbox_types::mirrors::{MIRRORS_MAX, Mirror, MirrorSet};

use super::list::wall_ms;

/// Most threads for mirrors. `TasksMax` in the units allows for them.
const THREADS_MAX: usize = MIRRORS_MAX + 128;
/// Most threads for one key. A new connection closes the former one, whose thread takes a moment to notice.
const THREADS_PER_KEY_MAX: usize = 3;
/// Most threads for keys that are not listed yet. The holder of a token can make any number of keys.
const UNLISTED_MAX: usize = 64;

#[derive(Debug)]
struct MirrorConnection {
    /// The number of its [`Seat`].
    seat: u64,
    mirror: Mirror,
    closer: Closer,
}

#[derive(Debug, Default)]
struct Books {
    /// The list, as of the entry `index`.
    set: Arc<MirrorSet>,
    index: Index,
    confirmed: Option<Instant>,
    open: BTreeMap<Fingerprint, MirrorConnection>,
    /// The key of each thread, and whether it was listed when the thread began.
    seats: BTreeMap<u64, (Fingerprint, bool)>,
    next_seat: u64,
}

/// The list of mirrors as this node knows it, and their connections.
#[derive(Debug)]
pub(super) struct Register {
    door: GuestDoor,
    books: Mutex<Books>,
}

/// The right to one thread.
#[derive(Debug)]
pub(super) struct Seat {
    register: Arc<Register>,
    number: u64,
    key: Fingerprint,
}

impl Register {
    pub(super) fn new(door: GuestDoor) -> Self {
        Self { door, books: Mutex::default() }
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set(&self) -> Arc<MirrorSet> {
        Arc::clone(&self.books().set)
    }

    /// Takes the list as of an entry, unless a newer one is known, and closes the connections of mirrors that are
    /// gone. `confirmed`: it includes all that was committed at that time.
    pub(super) fn update(&self, index: Index, set: Arc<MirrorSet>, confirmed: Option<Instant>) {
        let mut books = self.books();
        if index >= books.index {
            books.open.retain(|_, MirrorConnection { mirror, closer, .. }| {
                let stays = set.named(&mirror.name) == Some(mirror);
                if !stays {
                    closer.close();
                    log::info!(target: "audit", "event=mirror_revoked name={}", mirror.name);
                }
                stays
            });
            (books.index, books.set) = (index, set);
        }
        books.confirmed = books.confirmed.max(confirmed);
        self.door.set_list(GuestList {
            keys: books.set.all().iter().map(|mirror| mirror.key).collect(),
            tokens: books.set.tokens(wall_ms()).map(|token| token.public_key).collect(),
            confirmed: books.confirmed,
        });
    }

    pub(super) fn has_connections(&self) -> bool {
        !self.books().open.is_empty()
    }

    pub(super) fn close_all(&self) {
        self.books().open.values().for_each(|connection| connection.closer.close());
    }

    /// A seat for a thread that serves this key, if there is room.
    pub(super) fn seat(self: &Arc<Self>, key: Fingerprint) -> Option<Seat> {
        let mut books = self.books();
        let is_listed = books.set.with_key(key).is_some();
        let of_key = books.seats.values().filter(|(other, _)| *other == key).count();
        let unlisted = books.seats.values().filter(|(_, is_listed)| !is_listed).count();
        let has_room = books.seats.len() < THREADS_MAX
            && of_key < THREADS_PER_KEY_MAX
            && (is_listed || unlisted < UNLISTED_MAX);
        has_room.then(|| {
            let number = books.next_seat;
            books.next_seat += 1;
            books.seats.insert(number, (key, is_listed));
            Seat { register: Arc::clone(self), number, key }
        })
    }
}

impl Seat {
    /// Enters the connection, and closes a former one with the same key. `None` if the key is not listed.
    pub(super) fn connect(&self, closer: Closer) -> Option<Mirror> {
        let mut books = self.register.books();
        let mirror = books.set.with_key(self.key)?.clone();
        books.seats.insert(self.number, (self.key, true));
        let connection = MirrorConnection { seat: self.number, mirror: mirror.clone(), closer };
        if let Some(former) = books.open.insert(self.key, connection) {
            former.closer.close();
        }
        Some(mirror)
    }

    /// Whether no later connection has replaced this one, and the mirror is still listed.
    pub(super) fn is_current(&self) -> bool {
        self.register.books().open.get(&self.key).is_some_and(|open| open.seat == self.number)
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut books = self.register.books();
        books.seats.remove(&self.number);
        if books.open.get(&self.key).is_some_and(|open| open.seat == self.number) {
            books.open.remove(&self.key);
        }
    }
}
