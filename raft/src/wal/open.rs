//! Creates a log, and recovers one after a crash.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::io::IoSlice;
use std::sync::Arc;

use pickbox_raft_core::event::LogOp;
use pickbox_raft_core::ids::LogPosition;
use pickbox_raft_core::log::{Entry, HardState};
use pickbox_raft_core::members::Members;

use super::contents::{Contents, RecordLocation};
use super::erase::Erasure;
use super::record::{HEADER_BYTES, Head, Header, RecordBody};
use super::scan::{Reader, Tail};
use super::segment::{self, DIRECTORY, RECORDS_FROM, Segment, UNFINISHED};
use super::spare::Spare;
use super::{Options, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN, Wal, WalCounters, WalError};
use crate::disk::{Disk, DiskError, DiskFile, DiskResult};

/// Bytes copied at once when records are rewritten.
const COPY_BYTES: u32 = 1024 * 1024;
/// Size of a record that only confirms.
const CONFIRM_BYTES: u32 = 64;

const _: () = assert!(HEADER_BYTES == 64, "a record that only confirms is a header");

fn check(options: &Options) {
    let bytes = options.segment_bytes;
    assert!(bytes >= SEGMENT_BYTES_MIN, "a segment holds its header and some records");
    assert!(bytes <= SEGMENT_BYTES_MAX, "places in a segment have 32 bits");
    assert!(bytes.is_multiple_of(RECORDS_FROM), "a segment is whole pages");
}

pub(super) fn create<D: Disk>(disk: D, options: Options) -> Result<Wal<D>, WalError> {
    check(&options);
    disk.make_dir(DIRECTORY)?;
    disk.sync_dir("")?;
    for name in disk.list(DIRECTORY)? {
        disk.remove(&format!("{DIRECTORY}/{name}"))?;
    }
    disk.sync_dir(DIRECTORY)?;
    let state = Contents::new(HardState::default(), LogPosition::default(), Members::default());
    let mut wal = Wal {
        disk,
        options,
        state,
        segments: BTreeMap::new(),
        spare: Spare::Missing,
        queue: VecDeque::new(),
        buffer: Vec::new(),
        scratch: Vec::new(),
        offset: RECORDS_FROM,
        next_sequence: 1,
        durable_before: 1,
        confirmed_before: 1,
        keep_from: 1,
        erasure: Erasure::default(),
        counters: WalCounters::default(),
        last_batch_bytes: 0,
        stopped: false,
    };
    wal.rotate()?;
    wal.flush()?;
    wal.sync_written()?;
    Ok(wal)
}

type Replay<'a> = dyn FnMut(&LogOp) -> Result<(), String> + 'a;

pub(super) fn open<D: Disk>(
    disk: D,
    options: Options,
    replay: &mut Replay<'_>,
) -> Result<Wal<D>, WalError> {
    check(&options);
    let mut recovery = Recovery::default();
    for number in numbers(&disk)? {
        recovery.segment(segment::open(&disk, number)?, replay)?;
    }
    let recovered = recovery.finish()?;
    recovered.repair(&disk)?;
    let RecoveredLog {
        state,
        segments,
        spare,
        end,
        next_sequence,
        confirmed_before,
        keep_from,
        ..
    } = recovered;
    Ok(Wal {
        disk,
        options,
        state,
        segments: segments.into_iter().map(|segment| (segment.number, segment)).collect(),
        spare: spare.map_or(Spare::Missing, Spare::Ready),
        queue: VecDeque::new(),
        buffer: Vec::new(),
        scratch: Vec::new(),
        offset: end,
        next_sequence,
        durable_before: next_sequence,
        confirmed_before,
        keep_from,
        erasure: Erasure::default(),
        counters: WalCounters::default(),
        last_batch_bytes: 0,
        stopped: false,
    })
}

/// The numbers of the existing segments. Gaps are an error.
fn numbers<D: Disk>(disk: &D) -> Result<Vec<u32>, WalError> {
    let names = match disk.list(DIRECTORY) {
        Err(error) if error.is_not_found() => return Err(WalError::NotFound),
        names => names?,
    };
    let numbers: Vec<u32> = names.iter().filter_map(|name| segment::number_of(name)).collect();
    for (before, after) in numbers.iter().zip(numbers.iter().skip(1)) {
        if before + 1 != *after {
            return Err(WalError::MissingSegment { file: segment::path(before + 1) });
        }
    }
    if numbers.is_empty() { Err(WalError::NotFound) } else { Ok(numbers) }
}

/// The state of the log as read so far.
#[derive(Debug)]
struct Recovery<F> {
    state: Option<Contents>,
    /// The segments with records.
    segments: Vec<Segment<F>>,
    /// The empty segment.
    spare: Option<Segment<F>>,
    next_sequence: u64,
    keep_from: u32,
    /// The value from the newest record.
    durable_before: u64,
    /// The offset in the newest segment after which no record is confirmed by a later one.
    unconfirmed_from: u32,
    /// The end of the newest segment's records.
    end: u32,
    /// The header at that end, if there is one whose payload is damaged.
    bad: Option<Header>,
}

impl<F> Default for Recovery<F> {
    fn default() -> Self {
        Self {
            state: None,
            segments: Vec::new(),
            spare: None,
            next_sequence: 1,
            keep_from: 1,
            durable_before: 0,
            unconfirmed_from: RECORDS_FROM,
            end: RECORDS_FROM,
            bad: None,
        }
    }
}

fn corrupt(number: u32, offset: u32, reason: impl Into<Cow<'static, str>>) -> WalError {
    let file = segment::path(number);
    WalError::Corrupt { file, offset: u64::from(offset), entry: None, reason: reason.into() }
}

/// The error for a damaged record that is known to have been durable.
fn rotten(number: u32, offset: u32, bad: Option<&Header>, reason: &'static str) -> WalError {
    let (file, entry) = (segment::path(number), bad.and_then(|header| header.entry));
    WalError::Corrupt { file, offset: u64::from(offset), entry, reason: reason.into() }
}

impl<F: DiskFile> Recovery<F> {
    /// Reads one segment, the next in order.
    fn segment(
        &mut self,
        mut segment: Segment<F>,
        replay: &mut Replay<'_>,
    ) -> Result<(), WalError> {
        let number = segment.number;
        if let Some(empty) = &self.spare {
            return Err(corrupt(
                empty.number,
                RECORDS_FROM,
                "the segment is empty, but is not the last one",
            ));
        }
        let mut reader = Reader::new(&segment);
        let Some(first) = reader.header(RECORDS_FROM)? else {
            self.spare = Some(segment);
            return Ok(());
        };
        self.check_joint(number, &first)?;
        let RecordBody::Head(head) = reader.body(&first)? else {
            return Err(corrupt(
                number,
                RECORDS_FROM,
                "the segment does not begin with a head record",
            ));
        };
        self.begin(number, &first, head.clone(), replay)?;
        (self.end, self.unconfirmed_from) = (RECORDS_FROM, RECORDS_FROM);
        self.step_over(&first);
        while let Some(header) = self.next(&mut reader)? {
            self.take(number, &header, reader.body(&header)?, replay)?;
            self.step_over(&header);
        }
        self.bad = reader.identity(self.end)?.filter(|bad| bad.sequence == self.next_sequence);
        segment.head_last = head.last.index;
        self.segments.push(segment);
        Ok(())
    }

    /// The next record of a segment, if it is undamaged.
    ///
    /// A record that only confirms takes no sequence number. So if the expected record follows
    /// after a gap of exactly that size, nothing else is missing.
    fn next(&self, reader: &mut Reader<'_, F>) -> Result<Option<Header>, WalError> {
        let follows = |header: &Header| header.sequence == self.next_sequence;
        let next = reader.header(self.end)?.filter(follows);
        if next.is_some() {
            return Ok(next);
        }
        let behind_gap = self.end.saturating_add(CONFIRM_BYTES);
        let next = reader.header(behind_gap)?.filter(follows);
        if next.is_some() {
            log::warn!("event=confirming_record_damaged offset={}", self.end);
        }
        Ok(next)
    }

    /// Checks that a segment's first record follows the last one of the segment before.
    fn check_joint(&self, number: u32, first: &Header) -> Result<(), WalError> {
        let Some(before) = self.segments.last() else { return Ok(()) };
        if first.sequence < self.next_sequence {
            return Err(WalError::Overlap { file: segment::path(number) });
        }
        if first.sequence > self.next_sequence {
            let reason = "a record that was synced to disk is damaged: the next segment continues \
                 from later records";
            return Err(rotten(before.number, self.end, self.bad.as_ref(), reason));
        }
        Ok(())
    }

    /// Handles a head. The first one says where the log begins; later ones repeat what is known.
    fn begin(
        &mut self,
        number: u32,
        header: &Header,
        head: Head,
        replay: &mut Replay<'_>,
    ) -> Result<(), WalError> {
        self.keep_from = head.keep_from;
        self.next_sequence = header.sequence;
        if let Some(state) = &self.state {
            let agrees = state.last() == head.last && state.hard_state == head.hard_state;
            return if agrees {
                Ok(())
            } else {
                Err(corrupt(
                    number,
                    RECORDS_FROM,
                    "its head record contradicts the earlier segments",
                ))
            };
        }
        let impossible = |text: String| corrupt(number, RECORDS_FROM, text);
        replay(&LogOp::HardState(head.hard_state)).map_err(impossible)?;
        let members = head.members.clone();
        replay(&LogOp::Reset { at: head.last, members }).map_err(impossible)?;
        self.state = Some(Contents::new(head.hard_state, head.last, head.members));
        Ok(())
    }

    fn step_over(&mut self, header: &Header) {
        if header.durable_before != self.durable_before {
            self.durable_before = header.durable_before;
            self.unconfirmed_from = header.offset;
        }
        self.next_sequence = header.sequence + header.kind.sequences();
        let bytes = u32::try_from(header.record_bytes()).unwrap_or(u32::MAX);
        self.end = header.offset.saturating_add(bytes);
    }

    /// Handles a record after the head.
    fn take(
        &mut self,
        number: u32,
        header: &Header,
        body: RecordBody,
        replay: &mut Replay<'_>,
    ) -> Result<(), WalError> {
        let wrong = |text: String| corrupt(number, header.offset, text);
        let Some(state) = &mut self.state else {
            return Err(wrong("a record precedes the head record".into()));
        };
        let payload_bytes = u32::try_from(header.length).unwrap_or(u32::MAX);
        let location = RecordLocation { segment: number, offset: header.offset, payload_bytes };
        match body {
            RecordBody::Head(_) => {
                Err(wrong("a head record is in the middle of the segment".into()))
            }
            RecordBody::HardState(hard_state) => {
                state.hard_state = hard_state;
                replay(&LogOp::HardState(hard_state)).map_err(wrong)
            }
            RecordBody::Entry(entry) if header.entry != Some(entry.position()) => {
                Err(wrong("its header names a different entry".into()))
            }
            RecordBody::Entry(entry) => append(state, entry, location, replay).map_err(wrong),
            RecordBody::Truncate(cut) if cut.last.index < state.base().index => {
                // The entries before the cut were compacted later, and their segments are gone.
                let (at, members) = (cut.last, cut.members);
                *state = Contents::new(state.hard_state, at, members.clone());
                replay(&LogOp::Reset { at, members }).map_err(wrong)
            }
            RecordBody::Truncate(cut) => {
                let from = cut.last.index.next();
                state.truncate(from);
                replay(&LogOp::Truncate { from }).map_err(wrong)
            }
            RecordBody::Reset(mark) => {
                self.keep_from = mark.keep_from;
                state.reset(&mark);
                replay(&LogOp::Reset { at: mark.at, members: mark.members }).map_err(wrong)
            }
            RecordBody::Compact(mark) => {
                self.keep_from = mark.keep_from;
                state.compact(&mark);
                let through = mark.at;
                replay(&LogOp::Compact { through, members: mark.members }).map_err(wrong)
            }
            RecordBody::Confirm => Ok(()),
        }
    }

    /// Checks what follows the last record and decides whether the log is undamaged.
    fn finish(mut self) -> Result<RecoveredLog<F>, WalError> {
        let torn = match self.segments.last() {
            Some(segment) => tail(segment, self.end, self.next_sequence, self.bad.as_ref())?,
            None => None,
        };
        let torn_spare = match &self.spare {
            Some(segment) => tail(segment, RECORDS_FROM, self.next_sequence, None)?,
            None => None,
        };
        let (Some(state), Some(first)) = (self.state.take(), self.segments.first()) else {
            return Err(match &self.spare {
                Some(only) if only.number > 1 => {
                    corrupt(only.number, RECORDS_FROM, "the head record is missing")
                }
                _ => WalError::NotFound,
            });
        };
        if first.number > self.keep_from {
            return Err(WalError::MissingSegment { file: segment::path(first.number - 1) });
        }
        Ok(RecoveredLog {
            state,
            segments: self.segments,
            spare: self.spare,
            next_sequence: self.next_sequence,
            confirmed_before: self.durable_before,
            keep_from: self.keep_from,
            unconfirmed_from: self.unconfirmed_from,
            end: self.end,
            torn,
            torn_spare,
        })
    }
}

fn append(
    state: &mut Contents,
    entry: Entry,
    location: RecordLocation,
    replay: &mut Replay<'_>,
) -> Result<(), String> {
    if !state.accepts(entry.index, entry.term) {
        return Err(format!("entry {} does not follow {}", entry.index, state.last().index));
    }
    state.append(&entry, location);
    replay(&LogOp::Append(vec![Arc::new(entry)]))
}

/// The end of the torn data after a segment's records, which has to be erased.
fn tail<F: DiskFile>(
    segment: &Segment<F>,
    end: u32,
    missing: u64,
    bad: Option<&Header>,
) -> Result<Option<u32>, WalError> {
    match Reader::new(segment).tail(end, missing)? {
        Tail::Clean => Ok(None),
        Tail::Torn { end } => Ok(Some(end)),
        Tail::Rotten => {
            Err(rotten(segment.number, end, bad, "a record that was synced to disk is damaged"))
        }
    }
}

/// An undamaged log.
#[derive(Debug)]
struct RecoveredLog<F> {
    state: Contents,
    segments: Vec<Segment<F>>,
    spare: Option<Segment<F>>,
    next_sequence: u64,
    confirmed_before: u64,
    keep_from: u32,
    unconfirmed_from: u32,
    end: u32,
    /// The end of the remains of an unsynced batch, which have to be erased.
    torn: Option<u32>,
    torn_spare: Option<u32>,
}

impl<F: DiskFile> RecoveredLog<F> {
    /// Makes all valid records durable and erases torn ones. A crash in between does no harm: the
    /// log reads the same at the next start.
    fn repair<D: Disk>(&self, disk: &D) -> Result<(), WalError> {
        if let Some(segment) = self.segments.last() {
            lengthen(segment)?;
            // After a failed sync these bytes may be only in the page cache, where they count as
            // clean.
            copy_onto_itself(&segment.file, self.unconfirmed_from, self.end)?;
            wipe(segment, self.end, self.torn)?;
            segment.file.sync_data().map_err(WalError::Disk)?;
        }
        if let Some(segment) = &self.spare {
            lengthen(segment)?;
            wipe(segment, RECORDS_FROM, self.torn_spare)?;
            segment.file.sync_data().map_err(WalError::Disk)?;
        }
        match disk.remove(UNFINISHED) {
            Err(error) if !error.is_not_found() => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }
        disk.sync_dir(DIRECTORY).map_err(WalError::Disk)
    }
}

/// Restores the length of a file that was cut short.
fn lengthen<F: DiskFile>(segment: &Segment<F>) -> Result<(), WalError> {
    let length = segment.file.length()?;
    let missing = u64::from(segment.length).saturating_sub(length);
    Ok(segment.file.write_zeros(length, missing)?)
}

fn copy_onto_itself<F: DiskFile>(file: &F, from: u32, end: u32) -> DiskResult<()> {
    let mut offset = from;
    while offset < end {
        let step = COPY_BYTES.min(end - offset);
        let mut bytes = vec![0; usize::try_from(step).unwrap_or(0)];
        let read = file.read_at(&mut bytes, u64::from(offset))?;
        bytes.truncate(read);
        file.write_at(&[IoSlice::new(&bytes)], u64::from(offset))?;
        offset += step;
    }
    Ok(())
}

fn wipe<F: DiskFile>(segment: &Segment<F>, from: u32, end: Option<u32>) -> Result<(), DiskError> {
    let bytes = end.map_or(0, |end| u64::from(end.saturating_sub(from)));
    segment.file.write_zeros(u64::from(from), bytes)
}
