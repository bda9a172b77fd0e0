//! Frames: divide the data of a connection into messages. `docs/internals/format.md` has a drawing under
//! "Transport".
//!
//! A frame is `length u32 | crc32 u32 | version u8 | kind u8 | payload`, little-endian. The
//! checksum covers everything but itself. [`Parser`] takes the bytes in pieces of any size. Its
//! memory is limited to a fixed multiple of the data that has arrived, whatever a length field
//! says.

use std::io;

/// The version of frames and of all messages in them.
pub(crate) const VERSION: u8 = 1;
/// Bytes before the payload.
pub(crate) const HEADER_BYTES: usize = 10;
/// The least that the parser allocates or reads at once.
const STAGE_BYTES: usize = 64 * 1024;
/// A full payload buffer grows by this factor. So this is the most that is allocated for each byte
/// received.
const GROWTH: usize = 4;

/// Largest greeting or refusal.
pub(crate) const GREETING_BYTES_MAX: usize = 4 * 1024;
/// Largest message without entries.
pub(crate) const CONTROL_BYTES_MAX: usize = 64 * 1024;
/// Largest message with entries: a batch of 1 MiB, one more record, and the data around them.
pub(crate) const ENTRIES_BYTES_MAX: usize = 2 * 1024 * 1024 + CONTROL_BYTES_MAX;
/// Largest message of the content connections: 4 MiB and a header of 64 KiB.
pub const CONTENT_BYTES_MAX: usize = 4 * 1024 * 1024 + 64 * 1024;

const _: () = assert!(GREETING_BYTES_MAX < CONTROL_BYTES_MAX, "greetings are the smallest");
const _: () = assert!(ENTRIES_BYTES_MAX < CONTENT_BYTES_MAX, "contents are the largest");

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// The dialer's greeting.
    Hello,
    /// The acceptor accepts the connection.
    Welcome,
    /// The acceptor refuses and closes the connection.
    Refused,
    /// A Raft message with few or no entries.
    Control,
    /// A Raft message with entries.
    Entries,
    /// A message between the consensus threads of two members: forwarded changes of the members,
    /// and their answers.
    ForwardedRequest,
    /// Data of the state machine.
    Content,
    /// The answer to a joining node or to a survey.
    Joined,
}

impl FrameKind {
    const ALL: [Self; 8] = [
        Self::Hello,
        Self::Welcome,
        Self::Refused,
        Self::Control,
        Self::Entries,
        Self::ForwardedRequest,
        Self::Content,
        Self::Joined,
    ];

    /// Its number on the wire.
    const fn code(self) -> u8 {
        match self {
            Self::Hello => 1,
            Self::Welcome => 2,
            Self::Refused => 3,
            Self::Control => 4,
            Self::Entries => 5,
            Self::ForwardedRequest => 6,
            Self::Content => 7,
            Self::Joined => 9,
        }
    }

    pub(crate) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    /// The largest payload.
    pub(crate) const fn bytes_max(self) -> usize {
        match self {
            Self::Hello | Self::Welcome | Self::Refused => GREETING_BYTES_MAX,
            Self::Control | Self::ForwardedRequest | Self::Joined => CONTROL_BYTES_MAX,
            Self::Entries => ENTRIES_BYTES_MAX,
            Self::Content => CONTENT_BYTES_MAX,
        }
    }
}

/// The stage of a connection, which decides what may arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// An accepted connection whose greeting is awaited.
    AwaitHello,
    /// A dialed connection, before and after the answer to its greeting. Nothing else is expected
    /// from the peer.
    AwaitWelcome,
    /// Raft messages.
    Consensus,
    /// Messages of the state machine.
    Bulk,
    /// The answer to a request to join or to a survey.
    AwaitJoined,
}

impl Phase {
    const fn admits(self, kind: FrameKind) -> bool {
        match self {
            Self::AwaitHello => matches!(kind, FrameKind::Hello),
            Self::AwaitWelcome => matches!(kind, FrameKind::Welcome | FrameKind::Refused),
            Self::Consensus => {
                matches!(
                    kind,
                    FrameKind::Control | FrameKind::Entries | FrameKind::ForwardedRequest
                )
            }
            Self::Bulk => matches!(kind, FrameKind::Content),
            Self::AwaitJoined => matches!(kind, FrameKind::Joined | FrameKind::Refused),
        }
    }
}

/// Why data is not a valid frame. The connection is unusable afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameError {
    /// Another version of the format, or another protocol altogether.
    Version(u8),
    /// A kind that does not exist.
    Kind(u8),
    /// A kind that is not allowed at this stage.
    Unexpected(FrameKind),
    /// Longer than its kind allows.
    TooLong(u32),
    /// The checksum does not match.
    Checksum,
}

impl std::fmt::Display for FrameError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Version(version) => write!(f, "frame of version {version}, not {VERSION}"),
            Self::Kind(code) => write!(f, "unknown kind of frame {code}"),
            Self::Unexpected(kind) => write!(f, "unexpected {kind:?} frame"),
            Self::TooLong(length) => write!(f, "a frame of {length} bytes exceeds the size limit"),
            Self::Checksum => write!(f, "a frame has a wrong checksum"),
        }
    }
}

impl std::error::Error for FrameError {}

/// One outgoing frame. The header is separate, so that large payloads are never copied.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) header: [u8; HEADER_BYTES],
    pub(crate) payload: Vec<u8>,
}

impl Frame {
    /// Creates a frame, unless the payload is too large for its kind.
    pub(crate) fn new(kind: FrameKind, payload: Vec<u8>) -> Option<Self> {
        if payload.len() > kind.bytes_max() {
            return None;
        }
        let length = u32::try_from(payload.len()).ok()?.to_le_bytes();
        let tail = [VERSION, kind.code()];
        let crc = checksum(length, tail, &payload).to_le_bytes();
        let [l0, l1, l2, l3] = length;
        let [c0, c1, c2, c3] = crc;
        let [version, code] = tail;
        Some(Self { header: [l0, l1, l2, l3, c0, c1, c2, c3, version, code], payload })
    }

    /// Bytes on the wire.
    pub(crate) fn len(&self) -> usize {
        HEADER_BYTES + self.payload.len()
    }
}

fn checksum(length: [u8; 4], tail: [u8; 2], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length);
    hasher.update(&tail);
    hasher.update(payload);
    hasher.finalize()
}

/// The checked header of a partly received frame.
#[derive(Clone, Copy, Debug)]
struct Header {
    length: usize,
    crc: u32,
    kind: FrameKind,
}

/// Divides a stream of bytes into frames.
#[derive(Debug)]
pub(crate) struct Parser {
    phase: Phase,
    /// Received bytes that are not yet part of `payload`. The first `taken` of them are used up.
    stage: Vec<u8>,
    taken: usize,
    header: Option<Header>,
    payload: Vec<u8>,
}

impl Parser {
    pub(crate) fn new(phase: Phase) -> Self {
        Self { phase, stage: Vec::new(), taken: 0, header: None, payload: Vec::new() }
    }

    /// Changes the stage of the connection.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
    }

    /// Whether all received bytes belong to frames that were taken.
    pub(crate) fn is_clean(&self) -> bool {
        self.staged().is_empty() && self.header.is_none()
    }

    /// Lets `read` append data to the buffer once, and returns its result. Call
    /// [`Parser::next_frame`] until it returns none before the next call.
    pub(crate) fn fill(
        &mut self,
        read: impl FnOnce(&mut Vec<u8>) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if let Some(header) = self.header
            && self.staged().is_empty()
            && header.length.saturating_sub(self.payload.len()) >= STAGE_BYTES
        {
            // The rest of a large payload is read directly into its buffer.
            self.grow(header.length);
            return read(&mut self.payload);
        }
        self.compact();
        self.stage.reserve(STAGE_BYTES.saturating_sub(self.stage.len()).max(HEADER_BYTES));
        read(&mut self.stage)
    }

    /// The next frame, if it has arrived completely.
    pub(crate) fn next_frame(&mut self) -> Result<Option<(FrameKind, Vec<u8>)>, FrameError> {
        let header = match self.header {
            Some(header) => header,
            None => match self.take_header()? {
                Some(header) => header,
                None => return Ok(None),
            },
        };
        self.header = Some(header);
        self.return_surplus(header.length);
        let missing = header.length.saturating_sub(self.payload.len());
        let (start, count) = (self.taken, missing.min(self.staged().len()));
        if count > 0 {
            let wanted = self.payload.len().saturating_add(count);
            self.payload.reserve_exact(wanted.saturating_sub(self.payload.len()));
            let bytes = self.stage.get(start..start.saturating_add(count)).unwrap_or_default();
            self.payload.extend_from_slice(bytes);
            self.taken = start.saturating_add(count);
        }
        if count < missing {
            return Ok(None);
        }
        self.header = None;
        let payload = std::mem::take(&mut self.payload);
        let length = u32::try_from(header.length).unwrap_or(u32::MAX).to_le_bytes();
        if checksum(length, [VERSION, header.kind.code()], &payload) != header.crc {
            return Err(FrameError::Checksum);
        }
        Ok(Some((header.kind, payload)))
    }

    /// Allocated bytes, to check the limit on memory.
    pub(crate) fn capacity(&self) -> usize {
        self.stage.capacity() + self.payload.capacity()
    }

    fn staged(&self) -> &[u8] {
        self.stage.get(self.taken..).unwrap_or_default()
    }

    fn take_header(&mut self) -> Result<Option<Header>, FrameError> {
        let Some(bytes) = self.staged().first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let [l0, l1, l2, l3, c0, c1, c2, c3, version, code] = *bytes;
        if version != VERSION {
            return Err(FrameError::Version(version));
        }
        let kind = FrameKind::from_code(code).ok_or(FrameError::Kind(code))?;
        if !self.phase.admits(kind) {
            return Err(FrameError::Unexpected(kind));
        }
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        let over = FrameError::TooLong(length);
        let length = usize::try_from(length).map_err(|_| over)?;
        if length > kind.bytes_max() {
            return Err(over);
        }
        self.taken = self.taken.saturating_add(HEADER_BYTES);
        Ok(Some(Header { length, crc: u32::from_le_bytes([c0, c1, c2, c3]), kind }))
    }

    /// Enlarges `payload` in proportion to the part that has arrived.
    fn grow(&mut self, length: usize) {
        let held = self.payload.len();
        if self.payload.capacity() > held {
            return;
        }
        let wanted = held.saturating_mul(GROWTH).max(STAGE_BYTES).min(length);
        self.payload.reserve_exact(wanted.saturating_sub(held));
    }

    /// Moves surplus bytes back to `stage`. An allocator may give more memory than requested, and
    /// then the start of the next frame may have been read into `payload`.
    fn return_surplus(&mut self, length: usize) {
        if self.payload.len() > length {
            let surplus = self.payload.split_off(length);
            self.compact();
            self.stage.extend_from_slice(&surplus);
        }
    }

    fn compact(&mut self) {
        if self.taken > 0 {
            self.stage.drain(..self.taken.min(self.stage.len()));
            self.taken = 0;
        }
    }
}
