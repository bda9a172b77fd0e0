//! Access to the record format for fuzzing.
//!
//! Not part of this crate's interface.

use pickbox_raft_core::ids::{Fingerprint, Index, LogPosition, NodeId, Term};
use pickbox_raft_core::log::{Content, Entry, HardState};
use pickbox_raft_core::members::Members;
use serde::Serialize;

use super::record::{
    Cut, HEADER_BYTES, Head, Header, Mark, PAYLOAD_BYTES_MAX, RecordBody, RecordKind,
};

/// Decodes bytes as the payload of a record.
///
/// # Panics
/// When a valid payload changes by being written and read again.
pub fn payload(kind: u8, bytes: &[u8]) {
    let kind = kind_of(kind);
    let Some(body) = RecordBody::decode(kind, bytes) else { return };
    let again = encode(&body);
    assert!(again.len() <= bytes.len(), "no more is written than was read");
    assert_eq!(RecordBody::decode(kind, &again), Some(body), "what was written can be read");
}

/// Decodes bytes as a header and its payload. With [`Mend::Yes`] the header's checksum is corrected
/// first.
///
/// # Panics
/// When a valid record changes by being written and read again, or exceeds a limit.
pub fn record(bytes: &[u8], mend: Mend) {
    let mut bytes = bytes.to_vec();
    if mend == Mend::Yes {
        let crc = crc32fast::hash(bytes.get(4..HEADER_BYTES).unwrap_or_default());
        if let Some(place) = bytes.get_mut(..4) {
            place.copy_from_slice(&crc.to_le_bytes());
        }
    }
    let Some(header) = Header::parse(&bytes) else { return };
    assert!(header.length <= PAYLOAD_BYTES_MAX, "{header:?}");
    let Some(payload) = header.whole_payload(&bytes) else { return };
    let mut again = Vec::new();
    header.encode(payload, &mut again);
    assert_eq!(again.len(), header.record_bytes(), "it is as long as it says");
    let written = bytes.get(..HEADER_BYTES + payload.len());
    assert_eq!(again.get(..HEADER_BYTES + payload.len()), written, "there is one way to write it");
}

/// Whether to correct checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mend {
    /// Randomly changed bytes get past the first check.
    Yes,
    /// As on a disk.
    No,
}

fn kind_of(number: u8) -> RecordKind {
    let place = usize::from(number) % RecordKind::ALL.len();
    RecordKind::ALL.get(place).copied().unwrap_or(RecordKind::Confirm)
}

fn encode(body: &RecordBody) -> Vec<u8> {
    fn of(value: &impl Serialize) -> Vec<u8> {
        postcard::to_vec(value).unwrap_or_default()
    }
    match body {
        RecordBody::Head(head) => of(head),
        RecordBody::HardState(state) => of(state),
        RecordBody::Entry(entry) => of(entry),
        RecordBody::Truncate(cut) => of(cut),
        RecordBody::Reset(mark) | RecordBody::Compact(mark) => of(mark),
        RecordBody::Confirm => Vec::new(),
    }
}

/// A payload of each kind, with the number that [`payload`] takes for it.
#[must_use]
pub fn payloads() -> Vec<(u8, Vec<u8>)> {
    (0..).zip(bodies()).map(|(kind, body)| (kind, encode(&body))).collect()
}

/// A complete record of each kind.
#[must_use]
pub fn records() -> Vec<Vec<u8>> {
    let record = |(kind, payload): (u8, Vec<u8>)| {
        let kind = kind_of(kind);
        let header = Header {
            payload_crc: crc32fast::hash(&payload),
            nonce: 7,
            sequence: 9,
            durable_before: 8,
            entry: (kind == RecordKind::Entry).then_some(position()),
            offset: 4096,
            length: payload.len(),
            kind,
        };
        let mut bytes = Vec::new();
        header.encode(&payload, &mut bytes);
        bytes
    };
    payloads().into_iter().map(record).collect()
}

fn position() -> LogPosition {
    LogPosition { index: Index::new(300), term: Term::new(2) }
}

/// One of each, in the order of [`RecordKind::ALL`].
fn bodies() -> [RecordBody; 7] {
    let at = position();
    let hard_state = HardState { term: at.term, voted_for: Some(NodeId::new(1)) };
    let members = Members::bootstrap("node1".into(), "host:1".into(), Fingerprint([1; 32]));
    let mark = Mark { at, members: members.clone(), keep_from: 3 };
    let entry = Entry { index: at.index, term: at.term, content: Content::Noop };
    [
        RecordBody::Head(Head { hard_state, last: at, members: members.clone(), keep_from: 2 }),
        RecordBody::HardState(hard_state),
        RecordBody::Entry(entry),
        RecordBody::Truncate(Cut { last: at, members }),
        RecordBody::Reset(mark.clone()),
        RecordBody::Compact(mark),
        RecordBody::Confirm,
    ]
}
