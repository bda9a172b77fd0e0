//! The placed journal: the rows that changed since the index was last made durable.
//!
//! The index is durable only at checkpoints, so a kill loses its newer rows. They are replayed from this append-only
//! file. Each batch is one write, and the file is never synced, since the page cache outlives the process. (A power outage
//! is detected elsewhere: see `engine/lifecycle/outage_recovery.rs`.)
//!
//! Before a file is placed in the folder, its future row is noted as an *intent*; the row itself follows. One thread
//! places one file at a time, so any later record means that the intent is over, done or not. Only an intent at the
//! very end is settled at start, by looking at the inode in that place.
//!
//! The proposal in flight is noted too. If its entry is committed after this process died, the next run links its rows
//! to the result, instead of taking its own change for that of another node.
//!
//! Record: length (u32 LE), CRC32 of the body (u32 LE), body (postcard [`Note`]). The first record that does not verify
//! ends the journal.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::{Incarnation, Index, Serial};
use pickbox_types::name::Name;
use pickbox_types::record::{Attributes, Body};
use serde::{Deserialize, Serialize};

use super::{LocalId, Placed};

/// The length and the checksum before a record's body.
const HEADER_BYTES: usize = 8;
/// Maximum length of a record body: the note of a whole proposal.
const NOTE_BYTES_MAX: u32 = 8 * 1024 * 1024;

/// The rows that a proposal in flight is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposalNote {
    /// The run of this node that made it.
    pub incarnation: Incarnation,
    /// Its number in that run.
    pub serial: Serial,
    /// CRC32 of its payload: a serial may be used twice if the first proposal was refused.
    pub payload_crc: u32,
    /// The row of each operation, in order; `None` for operations of clients.
    pub rows: Vec<Option<ProposedRow>>,
    /// The last entry that was applied when it was made. Versions before 0.5.0 neither write nor read it.
    pub after: Option<Index>,
}

/// The row that one operation is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProposedRow {
    /// The row.
    pub id: LocalId,
    /// The part of the row that changes.
    pub what: OperationKind,
    /// The disk as it was when the operation was made.
    pub facts: DiskFacts,
}

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationKind {
    /// A new file or new content.
    Content,
    /// Mode, time and owner.
    Attributes,
    /// Directory and name.
    Move,
    /// The file vanished.
    Delete,
}

/// The disk as it was when an operation was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFacts {
    /// The body; `None` if the file was gone.
    pub body: Option<Body>,
    /// Mode, time and owner.
    pub attributes: Attributes,
    /// The row of its directory.
    pub parent: LocalId,
    /// The name there.
    pub name: Name,
}

impl DiskFacts {
    /// The facts of a row as it is now.
    #[must_use]
    pub fn of(row: &Placed) -> Self {
        Self {
            body: row.seen.as_ref().and_then(|seen| seen.body.clone()),
            attributes: row.seen.as_ref().map_or_default(super::Seen::attributes),
            parent: row.parent,
            name: row.name.clone(),
        }
    }
}

/// One record of the journal. For writing, its row is a reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note<P = Placed> {
    /// The row is this; `None`: it was removed.
    Row(LocalId, Option<P>),
    /// The row will be this once the file is placed.
    Intent(LocalId, P),
    /// This proposal is in flight; `None`: there is none.
    Flight(Option<ProposalNote>),
}

/// Appends a record to a buffer. A record that is too long is left out. Only a flight can be so long; it then counts as
/// never noted.
pub fn encode(note: &Note<&Placed>, buffer: &mut Vec<u8>) {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_BYTES]);
    if crate::encoding::append(note, buffer).is_ok()
        && let Some((header, body)) =
            buffer.get_mut(start..).and_then(<[u8]>::split_first_chunk_mut)
        && let Ok(length @ ..=NOTE_BYTES_MAX) = u32::try_from(body.len())
    {
        let sum = crc32fast::hash(body);
        *header = (u64::from(sum) << u32::BITS | u64::from(length)).to_le_bytes();
    } else {
        buffer.truncate(start);
    }
}

fn decode_one(bytes: &[u8]) -> Option<(Note, &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (sum, rest) = rest.split_first_chunk::<4>()?;
    let length = u32::from_le_bytes(*length);
    if length > NOTE_BYTES_MAX {
        return None;
    }
    let (body, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    if crc32fast::hash(body) != u32::from_le_bytes(*sum) {
        return None;
    }
    // The zero stands for a missing `ProposalNote::after`.
    let note = postcard::from_bytes(body).or_else(|_| postcard::from_bytes(&[body, &[0]].concat()));
    Some((note.ok()?, rest))
}

/// The content of a journal.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Replay {
    /// The last row of each id.
    pub rows: BTreeMap<LocalId, Option<Placed>>,
    /// The intent, if it was the last record: the row to use if the file was placed. An earlier intent that failed must
    /// not count: the same inode may have got there since, for another row.
    pub intent: Option<(LocalId, Placed)>,
    /// The last flight that was noted, if any.
    pub flight: Option<Option<ProposalNote>>,
    /// Length of the valid records.
    pub valid_bytes: usize,
}

/// Reads a journal up to its first record that does not verify.
#[must_use]
pub fn replay(bytes: &[u8]) -> Replay {
    let mut found = Replay::default();
    let mut rest = bytes;
    while let Some((note, next)) = decode_one(rest) {
        found.intent = None;
        match note {
            Note::Row(id, row) => {
                found.rows.insert(id, row);
            }
            Note::Intent(id, row) => found.intent = Some((id, row)),
            Note::Flight(flight) => found.flight = Some(flight),
        }
        rest = next;
    }
    found.valid_bytes = bytes.len() - rest.len();
    found
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::Name;

    use super::*;

    fn row(name: &str) -> Placed {
        Placed {
            parent: LocalId::ROOT,
            name: Name::new(name).unwrap(),
            seen: None,
            base: None,
            hold: None,
        }
    }

    /// Trap T19: a journal cut at any byte gives the state after a whole record, never a mix.
    #[test]
    fn a_journal_cut_anywhere_replays_a_prefix() {
        let [first, second] = ["a", "b"].map(row);
        let notes = [
            Note::Row(LocalId(20), Some(&first)),
            Note::Intent(LocalId(21), &second),
            Note::Row(LocalId(21), Some(&second)),
            Note::Row(LocalId(20), None),
        ];
        let (mut bytes, mut ends) = (Vec::new(), vec![0]);
        for note in &notes {
            encode(note, &mut bytes);
            ends.push(bytes.len());
        }
        for cut in 0..=bytes.len() {
            let whole = ends.iter().rposition(|end| *end <= cut).unwrap();
            assert_eq!(replay(&bytes[..cut]).valid_bytes, ends[whole], "cut at {cut}");
        }
        let all = replay(&bytes);
        assert_eq!(all.intent, None);
        assert_eq!(all.rows[&LocalId(20)], None);
        let open = replay(&bytes[..ends[2]]).intent;
        assert_eq!(open, Some((LocalId(21), row("b"))), "an intent waits for its row");
    }

    /// An intent that failed ends with the next record of any kind.
    #[test]
    fn an_intent_is_over_with_the_next_note() {
        for next in
            [Note::Row(LocalId(20), None), Note::Intent(LocalId(20), &row("a")), Note::Flight(None)]
        {
            let mut bytes = Vec::new();
            encode(&Note::Intent(LocalId(21), &row("b")), &mut bytes);
            encode(&next, &mut bytes);
            let open = replay(&bytes).intent;
            assert!(open.is_none_or(|(id, _)| id == LocalId(20)));
        }
    }

    #[test]
    fn a_flight_of_a_former_release_is_read() {
        let body = [2, 1, 7, 3, 9, 1, 0];
        let bytes =
            [&7_u32.to_le_bytes()[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat();
        let (incarnation, serial) = (Incarnation::new(7), Serial::new(3));
        let note =
            ProposalNote { incarnation, serial, payload_crc: 9, rows: vec![None], after: None };
        assert_eq!(replay(&bytes).flight, Some(Some(note)));
    }

    /// Fault 61: a flipped bit ends the journal there, and never gives another row.
    #[test]
    fn a_flipped_bit_ends_the_journal() {
        let mut bytes = Vec::new();
        encode(&Note::Row(LocalId(20), Some(&row("a"))), &mut bytes);
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 1;
            assert_eq!(replay(&bad), Replay::default(), "flip at {at}");
        }
    }
}
