//! The write-ahead log: everything that a node must not forget, in one order, on disk.
//!
//! Term, vote and entries share *one* log of records, because two files could disagree after a
//! crash. A batch of [`LogOp`]s takes one vectored write and one `fdatasync`. The blocks for a
//! small batch were written before, so its sync changes no metadata. Operations that arrive during
//! a sync form the next batch.
//!
//! ```text
//!   wal/00000007.wal   wal/00000008.wal          wal/00000009.wal
//!   [head|e|e|h|e|..]  [head|e|e|e|......zeros]  [zeros, prepared ahead]
//! ```
//!
//! The log consists of segments, files of equal length. Each begins with a head that repeats the
//! state from earlier segments, except the entries, so that old segments can be deleted.
//! [`Wal::maintain`] prepares the next segment in advance, so that no acknowledgement waits for it.
//!
//! # After a crash
//! Of a batch that was not synced, any subset of sectors may be on the disk. So the first bad
//! record is the end of the log if everything after it can belong to that same batch, which was
//! never acknowledged.
//!
//! Each record also says which earlier records were synced when it was written. If a valid record
//! follows a bad one that was synced, the disk has changed durable bytes. Then the log refuses to
//! open, rather than forget acknowledged entries (Alagappan et al., FAST 2018).
//!
//! The newest batch has no later record to say that it was synced. So when the log becomes idle, it
//! writes a record for just that ([`Wal::confirm`]). This record is not synced, which would cost as
//! much as the batch. But it stays in the page cache when the process ends, and the kernel writes
//! it back within a minute. One case remains: the power fails before that, *and* this very batch is
//! damaged. Then the leader, which knows what this node acknowledged, detects the loss.
//!
//! # After a failed sync
//! The kernel may drop data that it could not write, and report success for the next sync (Rebello
//! et al., ATC 2020). So the log stops for good. When it is opened again, it first rewrites and
//! syncs the records that no sync has confirmed.

use std::collections::{BTreeMap, VecDeque};
use std::io::IoSlice;
use std::sync::Arc;

use pickbox_raft_core::Restored;
use pickbox_raft_core::event::LogOp;
use pickbox_raft_core::ids::{Index, LogPosition};
use pickbox_raft_core::log::{Entry, HardState};
use pickbox_raft_core::members::Members;
use serde::Serialize;

use crate::disk::{Disk, DiskFile};
use contents::{Contents, RecordLocation};
use erase::Erasure;
use record::{HEADER_BYTES, Head, Header, Mark, PAYLOAD_BYTES_MAX, RecordKind, record_bytes};
use segment::{RECORDS_FROM, Segment};
use spare::Spare;

mod contents;
mod erase;
mod error;
mod open;
#[doc(hidden)]
pub mod probe;
mod read;
mod record;
mod scan;
mod segment;
mod spare;
#[cfg(test)]
mod tests;

pub use error::WalError;
pub use spare::Maintained;

/// Default length of a segment.
pub const SEGMENT_BYTES: u32 = 16 * 1024 * 1024;
/// Shortest segment: its header and some records.
pub const SEGMENT_BYTES_MIN: u32 = 2 * RECORDS_FROM;
/// Longest segment: offsets in it have 32 bits.
pub const SEGMENT_BYTES_MAX: u32 = 1024 * 1024 * 1024;
/// The last 1/16 of each segment takes no entries. Other records must have room there when the disk
/// is full and there is no next segment.
const KEPT_SHARE: u32 = 16;
/// The second half of that is reserved for records that make space: compaction and reset.
const COMPACTION_SHARE: u32 = 2 * KEPT_SHARE;
/// A larger batch buffer is freed after use.
const BUFFER_BYTES_KEPT: usize = 1024 * 1024;

const _: () = assert!(SEGMENT_BYTES_MIN <= SEGMENT_BYTES && SEGMENT_BYTES <= SEGMENT_BYTES_MAX);
// A default segment has room for thousands of votes, each confirmed; the smallest one for one.
const _: () = assert!(SEGMENT_BYTES / COMPACTION_SHARE > 2000 * 256);
const _: () = assert!(SEGMENT_BYTES_MIN / COMPACTION_SHARE >= 256);

/// The settings of a log.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Length of new segments, a multiple of 4096; a record must fit into one.
    pub segment_bytes: u32,
    /// The random seed for the nonces of segments; new for each opening.
    pub nonce_seed: u64,
}

impl Options {
    /// Segments of the default length.
    #[must_use]
    pub fn new(nonce_seed: u64) -> Self {
        Self { segment_bytes: SEGMENT_BYTES, nonce_seed }
    }
}

/// Counts since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalCounters {
    /// Batches of records written: one system call each.
    pub writes: u64,
    /// Syncs of written batches.
    pub syncs: u64,
    /// Bytes of records written.
    pub bytes: u64,
    /// Records that only confirm the previous batch: one write each, in no batch, without a sync.
    pub confirmations: u64,
    /// Segments that were begun.
    pub rotations: u64,
    /// Syncs to prepare and delete segments. No acknowledgement waits for them.
    pub maintenance_syncs: u64,
    /// Zeros written to prepare blocks.
    pub zeroed_bytes: u64,
}

/// The part of a segment that a record may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UsableSpace {
    /// All but the reserved end.
    Entries,
    /// Also the reserve for term, vote and truncation: without space for entries a node must still
    /// be able to take part in elections.
    Promises,
    /// All of it.
    Compaction,
}

impl UsableSpace {
    /// The bytes that stay reserved in a segment of this length.
    fn kept_bytes(self, length: u32) -> u32 {
        match self {
            Self::Entries => length / KEPT_SHARE,
            Self::Promises => length / COMPACTION_SHARE,
            Self::Compaction => 0,
        }
    }
}

/// A record that is not encoded yet.
#[derive(Debug)]
enum PendingRecord {
    HardState(HardState),
    Entry(Arc<Entry>),
    Truncate(Index),
    Reset { at: LogPosition, members: Members },
    Compact { at: LogPosition, members: Members },
}

impl PendingRecord {
    fn room(&self) -> UsableSpace {
        match self {
            Self::Entry(_) => UsableSpace::Entries,
            Self::HardState(_) | Self::Truncate(_) => UsableSpace::Promises,
            Self::Reset { .. } | Self::Compact { .. } => UsableSpace::Compaction,
        }
    }
}

/// The log of one node. See the [module](self).
#[derive(Debug)]
pub struct Wal<D: Disk> {
    disk: D,
    options: Options,
    state: Contents,
    /// All segments with records, in order. The log writes to the last one.
    segments: BTreeMap<u32, Segment<D::File>>,
    spare: Spare<D::File>,
    /// Records that are not encoded yet. Empty except after [`WalError::Full`].
    queue: VecDeque<PendingRecord>,
    /// Encoded, not yet written; goes to `offset` of the last segment.
    buffer: Vec<u8>,
    scratch: Vec<u8>,
    offset: u32,
    next_sequence: u64,
    /// All records before this sequence are synced.
    durable_before: u64,
    /// The `durable_before` of the newest written record.
    confirmed_before: u64,
    /// Segments before this one are not needed.
    keep_from: u32,
    erasure: Erasure,
    counters: WalCounters,
    last_batch_bytes: u64,
    stopped: bool,
}

impl<D: Disk> Wal<D> {
    pub(crate) fn disk(&self) -> &D {
        &self.disk
    }

    /// Creates a new, empty log and removes existing segments. Those belong to a node that was
    /// never completely set up, because its identity is stored after this.
    ///
    /// # Errors
    /// When the disk is full or failed.
    pub fn create(disk: D, options: Options) -> Result<Self, WalError> {
        open::create(disk, options)
    }

    /// Opens the log and passes its content to `replay`, in order: first the term and vote and a
    /// [`LogOp::Reset`] to the position before the first entry, then all later operations. Needs
    /// memory for one record and twelve bytes an entry.
    ///
    /// # Errors
    /// When there is no log, when it is damaged, when `replay` rejects a record (its text is
    /// returned in [`WalError::Corrupt`]), or when the disk failed. Nothing was changed then.
    pub fn open(
        disk: D,
        options: Options,
        replay: &mut dyn FnMut(&LogOp) -> Result<(), String>,
    ) -> Result<Self, WalError> {
        open::open(disk, options, replay)
    }

    /// Opens the log and reads it into the initial state of the core.
    ///
    /// # Errors
    /// As [`Wal::open`].
    pub fn restore(disk: D, options: Options) -> Result<(Self, Restored), WalError> {
        let mut restored = Restored::default();
        let wal = Self::open(disk, options, &mut |op| restored.replay(op))?;
        Ok((wal, restored))
    }

    /// The position before the first entry that can be read.
    #[must_use]
    pub fn base(&self) -> LogPosition {
        self.state.base()
    }

    /// The position of the last entry.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.state.last()
    }

    /// Term and vote.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.state.hard_state
    }

    /// Counts since the log was opened.
    #[must_use]
    pub fn counters(&self) -> WalCounters {
        self.counters
    }

    /// Size of all segments on disk, including the spare one.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        let used: u64 = self.segments.values().map(|segment| u64::from(segment.length)).sum();
        used + self.spare.bytes()
    }

    /// Writes and syncs a batch: all of it is durable when this returns.
    ///
    /// # Errors
    /// [`WalError::Full`]: the rest of the batch waits; call this again, with nothing or with
    /// more. After any other error the log has stopped.
    ///
    /// # Panics
    /// When an operation does not fit the log: an entry that does not follow the last one, a
    /// truncation of what was compacted.
    pub fn commit(&mut self, ops: impl IntoIterator<Item = LogOp>) -> Result<(), WalError> {
        self.write(ops)?;
        self.sync()
    }

    /// Writes a batch; [`Wal::sync`] makes it durable.
    ///
    /// # Errors
    /// As [`Wal::commit`].
    ///
    /// # Panics
    /// As [`Wal::commit`].
    pub fn write(&mut self, ops: impl IntoIterator<Item = LogOp>) -> Result<(), WalError> {
        for op in ops {
            match op {
                LogOp::HardState(state) => self.queue.push_back(PendingRecord::HardState(state)),
                LogOp::Truncate { from } => self.queue.push_back(PendingRecord::Truncate(from)),
                LogOp::Append(entries) => {
                    self.queue.extend(entries.into_iter().map(PendingRecord::Entry));
                }
                LogOp::Reset { at, members } => {
                    self.queue.push_back(PendingRecord::Reset { at, members });
                }
                LogOp::Compact { through, members } => {
                    self.queue.push_back(PendingRecord::Compact { at: through, members });
                }
            }
        }
        self.guarded(|wal| {
            while let Some(item) = wal.queue.pop_front() {
                match wal.push(&item) {
                    Ok(()) => {}
                    Err(error) => {
                        wal.queue.push_front(item);
                        wal.find_space(error)?;
                    }
                }
            }
            wal.flush()
        })
    }

    /// Makes all that was written durable.
    ///
    /// # Errors
    /// When the disk failed: the log has stopped.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.guarded(Self::sync_written)
    }

    /// Writes a record that the newest batch was synced, once for each batch and without a sync.
    /// Call it when no other batch follows at once, which would say the same.
    ///
    /// # Errors
    /// When the disk failed: the log has stopped.
    pub fn confirm(&mut self) -> Result<(), WalError> {
        self.guarded(|wal| {
            let is_news = wal.confirmed_before < wal.durable_before;
            if !is_news || !wal.is_synced() || !wal.fits(0, UsableSpace::Promises) {
                return Ok(());
            }
            wal.scratch.clear();
            wal.put(RecordKind::Confirm, None);
            wal.write_buffer()?;
            wal.counters.confirmations += 1;
            Ok(())
        })
    }

    /// Closes the log. A last record confirms that everything was synced, and is synced too.
    ///
    /// # Errors
    /// When the disk failed.
    pub fn close(mut self) -> Result<(), WalError> {
        self.confirm()?;
        let newest = self.current().filter(|_| self.is_synced());
        newest.map_or(Ok(()), |segment| segment.file.sync_data()).map_err(WalError::Disk)
    }

    /// Whether all that was written is durable.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.durable_before == self.next_sequence && self.queue.is_empty()
    }

    /// Runs a step. If it fails for any reason but a full disk, the log stops for good.
    fn guarded<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        if self.stopped {
            return Err(WalError::Stopped);
        }
        let result = step(self);
        self.stopped = !matches!(result, Ok(_) | Err(WalError::Full(_)));
        result
    }

    /// Makes space by deleting obsolete segments. If there are none, a waiting compaction or reset
    /// may make some obsolete; there is room reserved for its record.
    fn find_space(&mut self, error: WalError) -> Result<(), WalError> {
        if !matches!(error, WalError::Full(_)) {
            return Err(error);
        }
        let skipped = self.first_obsolete().is_none() && self.skip_to_reset();
        if !skipped && self.first_obsolete().is_none() {
            self.compact_first()?;
        }
        self.flush()?;
        self.sync_written()?;
        match self.first_obsolete() {
            Some(first) => self.drop_segment(first).map(|_| ()),
            None if skipped => Ok(()),
            None => Err(error),
        }
    }

    /// A waiting reset makes earlier waiting records pointless, except term and vote. Drops them,
    /// and returns whether there were any.
    fn skip_to_reset(&mut self) -> bool {
        let is_reset = |item: &PendingRecord| matches!(item, PendingRecord::Reset { .. });
        let Some(place) = self.queue.iter().rposition(is_reset) else { return false };
        let mut from_reset = self.queue.split_off(place);
        self.queue.retain(|item| matches!(item, PendingRecord::HardState(_)));
        let skipped = self.queue.len() < place;
        self.queue.append(&mut from_reset);
        skipped
    }

    /// Moves a waiting compaction to the front, if it does not concern the records before it.
    fn compact_first(&mut self) -> Result<(), WalError> {
        let is_next = |item: &PendingRecord| match item {
            PendingRecord::Compact { at, .. } => self.state.has(*at),
            _ => false,
        };
        let Some(place) = self.queue.iter().position(is_next) else { return Ok(()) };
        let Some(compaction) = self.queue.remove(place) else { return Ok(()) };
        self.push(&compaction).inspect_err(|_| {
            // The reserved room is used up, so it waits like all others.
            self.queue.insert(place, compaction);
        })
    }

    fn push(&mut self, item: &PendingRecord) -> Result<(), WalError> {
        let payload_bytes = self.encode(item)?;
        self.make_room(payload_bytes, item.room())?;
        match item {
            PendingRecord::HardState(state) => {
                self.put(RecordKind::HardState, None);
                self.state.hard_state = *state;
            }
            PendingRecord::Entry(entry) => {
                let location = self.put(RecordKind::Entry, Some(entry.position()));
                self.state.append(entry, location);
            }
            PendingRecord::Truncate(from) => {
                self.put(RecordKind::Truncate, None);
                self.state.truncate(*from);
            }
            PendingRecord::Reset { at, members } => {
                let keep_from = self.current().map_or(0, |segment| segment.number);
                let mark = Mark { at: *at, members: members.clone(), keep_from };
                self.encode_payload(&mark)?;
                self.put(RecordKind::Reset, None);
                self.keep_from = mark.keep_from;
                self.state.reset(&mark);
            }
            PendingRecord::Compact { at, members } => {
                let keep_from = self.first_needed_after(*at);
                let mark = Mark { at: *at, members: members.clone(), keep_from };
                self.encode_payload(&mark)?;
                self.put(RecordKind::Compact, None);
                self.keep_from = mark.keep_from;
                self.state.compact(&mark);
            }
        }
        Ok(())
    }

    /// Encodes the payload into the scratch buffer. Returns the largest size that it may need.
    fn encode(&mut self, item: &PendingRecord) -> Result<usize, WalError> {
        match item {
            PendingRecord::HardState(state) => self.encode_payload(state),
            PendingRecord::Entry(entry) => self.encode_payload(&**entry),
            PendingRecord::Truncate(from) => self.encode_payload(&self.state.cut(*from)),
            PendingRecord::Reset { at, members } | PendingRecord::Compact { at, members } => {
                // The number may grow if this record begins a segment.
                let keep_from = u32::MAX;
                self.encode_payload(&Mark { at: *at, members: members.clone(), keep_from })
            }
        }
    }

    fn encode_payload(&mut self, value: &impl Serialize) -> Result<usize, WalError> {
        self.scratch.clear();
        // Serializing our own types into memory cannot fail.
        if postcard::to_extend(value, &mut self.scratch).is_err() {
            self.scratch.clear();
        }
        let bytes = self.scratch.len();
        let room = usize::try_from(self.options.segment_bytes - RECORDS_FROM).unwrap_or(usize::MAX);
        let bytes_max = (room - HEADER_BYTES).min(PAYLOAD_BYTES_MAX);
        if bytes > bytes_max { Err(WalError::TooLarge { bytes, bytes_max }) } else { Ok(bytes) }
    }

    /// Begins the next segment if the current one has no room for a payload of this size.
    fn make_room(&mut self, payload_bytes: usize, room: UsableSpace) -> Result<(), WalError> {
        if self.fits(payload_bytes, room) {
            return Ok(());
        }
        let payload = std::mem::take(&mut self.scratch);
        self.flush()?;
        // The existence of records in the next segment means that this one is durable.
        self.sync_written()?;
        self.rotate()?;
        self.scratch = payload;
        if self.fits(payload_bytes, room) {
            return Ok(());
        }
        let bytes_max = usize::try_from(self.options.segment_bytes).unwrap_or(0);
        Err(WalError::TooLarge { bytes: payload_bytes, bytes_max })
    }

    fn fits(&self, payload_bytes: usize, room: UsableSpace) -> bool {
        let end = self.end() + u64::try_from(record_bytes(payload_bytes)).unwrap_or(u64::MAX / 2);
        self.current().is_some_and(|segment| {
            end <= u64::from(segment.length - room.kept_bytes(segment.length))
        })
    }

    /// Where the next record begins in the current segment.
    fn end(&self) -> u64 {
        u64::from(self.offset) + u64::try_from(self.buffer.len()).unwrap_or(u64::MAX / 2)
    }

    fn current(&self) -> Option<&Segment<D::File>> {
        self.segments.values().next_back()
    }

    /// Adds the scratch buffer to the batch as a record, and returns its location.
    fn put(&mut self, kind: RecordKind, entry: Option<LogPosition>) -> RecordLocation {
        let offset = u32::try_from(self.end()).unwrap_or(u32::MAX);
        let (segment, nonce) = self.current().map_or((0, 0), |s| (s.number, s.nonce));
        let header = Header {
            payload_crc: crc32fast::hash(&self.scratch),
            nonce,
            sequence: self.next_sequence,
            durable_before: self.durable_before,
            entry,
            offset,
            length: self.scratch.len(),
            kind,
        };
        header.encode(&self.scratch, &mut self.buffer);
        self.next_sequence += kind.sequences();
        self.confirmed_before = self.durable_before;
        let payload_bytes = u32::try_from(self.scratch.len()).unwrap_or(u32::MAX);
        RecordLocation { segment, offset, payload_bytes }
    }

    /// The first segment needed after a compaction: the newest one at whose beginning the log ended
    /// at or before this position.
    fn first_needed_after(&self, position: LogPosition) -> u32 {
        // The base counts too: a log that gets no entries, like that of an idle witness, still fills segments.
        if !self.state.has(position) && position != self.state.base() {
            return self.keep_from;
        }
        let candidates = self.segments.range(self.keep_from..).rev();
        let mut suiting = candidates.filter(|(_, segment)| segment.head_last <= position.index);
        suiting.next().map_or(self.keep_from, |(number, _)| *number)
    }

    /// Writes the batch with one system call.
    fn flush(&mut self) -> Result<(), WalError> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let bytes = u64::try_from(self.buffer.len()).unwrap_or(0);
        self.write_buffer()?;
        self.counters.writes += 1;
        self.counters.bytes += bytes;
        self.last_batch_bytes = bytes;
        Ok(())
    }

    fn write_buffer(&mut self) -> Result<(), WalError> {
        let Some(segment) = self.segments.values().next_back() else {
            return Err(WalError::NotFound);
        };
        let end = self.end();
        assert!(end <= u64::from(segment.length), "a batch stays within its segment");
        // The blocks are allocated, so an error here does not mean a full disk.
        let parts = [IoSlice::new(&self.buffer)];
        segment.file.write_at(&parts, u64::from(self.offset)).map_err(WalError::Disk)?;
        self.offset = u32::try_from(end).unwrap_or(u32::MAX);
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_KEPT);
        Ok(())
    }

    fn sync_written(&mut self) -> Result<(), WalError> {
        assert!(self.buffer.is_empty(), "what is synced was written");
        if self.durable_before == self.next_sequence {
            return Ok(());
        }
        let Some(segment) = self.segments.values().next_back() else {
            return Err(WalError::NotFound);
        };
        segment.file.sync_data().map_err(WalError::Disk)?;
        self.counters.syncs += 1;
        self.durable_before = self.next_sequence;
        Ok(())
    }

    /// Begins the next segment. Its head is written with the batch.
    fn rotate(&mut self) -> Result<(), WalError> {
        assert!(self.durable_before == self.next_sequence, "the segment before is durable");
        let mut segment = self.take_spare()?;
        segment.head_last = self.state.last().index;
        self.segments.insert(segment.number, segment);
        self.offset = RECORDS_FROM;
        self.counters.rotations += 1;
        let head = Head {
            hard_state: self.state.hard_state,
            last: self.state.last(),
            members: self.state.members(),
            keep_from: self.keep_from,
        };
        self.encode_payload(&head)?;
        self.put(RecordKind::Head, None);
        Ok(())
    }
}
