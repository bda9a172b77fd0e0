//! The limits of the admin server.

use std::time::Duration;

use crate::server::token::TOKEN_BYTES_MAX;

/// Longest request line in bytes, without its newline: room for [`FORWARD_DATA_BYTES_MAX`] in
/// base64 and the longest path in JSON escapes.
pub const LINE_BYTES_MAX: usize = 3 * 512 * 1024;
/// Most content of one `FORWARD`, decoded.
pub const FORWARD_DATA_BYTES_MAX: usize = 1024 * 1024;
/// Most content in one answer to `CAT`; the rest is asked for with an offset.
pub const PIECE_BYTES_MAX: usize = 256 * 1024;
/// Longest answer; a longer one becomes `ERROR too-large`.
pub const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// Longest `node_id` field of a `FORWARD`, which is kept for the audit only.
pub const ORIGIN_BYTES_MAX: usize = 64;
/// Longest request line of a client with the read-only right, in bytes: two paths fit, with every byte escaped.
pub const LINE_OF_READER_BYTES_MAX: usize = 34 * 1024;
/// Flushes and waits of all users without full rights at a time, and likewise their reads and watches. This is half
/// of the flushes, or of the waits, that a node takes.
pub const SHARED_REQUESTS_MAX: usize = 128;
/// Longest request line of any other client, in bytes: its requests are short, and a token fits.
pub const LINE_OF_STRANGER_BYTES_MAX: usize = 1024;
/// Connections from other hosts that have not sent the token yet.
pub const REMOTE_MAX: usize = 64;
/// How many of these one address may have (IPv6: one network of 64 bits).
pub const REMOTE_OF_ADDRESS_MAX: usize = 8;
/// Bytes read from one connection before the next one has its turn.
pub(crate) const CHUNK_BYTES: usize = 64 * 1024;
/// Input that each connection may hold, however much the others hold.
pub(crate) const GUARANTEED_BYTES: usize = 4 * 1024;
/// Connections accepted in one turn of the loop.
pub(crate) const ACCEPTS_PER_TURN: usize = 64;

const _: () = assert!(FORWARD_DATA_BYTES_MAX / 3 * 4 + 64 * 1024 < LINE_BYTES_MAX);
const _: () = assert!(TOKEN_BYTES_MAX + 16 < LINE_OF_STRANGER_BYTES_MAX);
const _: () = assert!(LINE_OF_STRANGER_BYTES_MAX < GUARANTEED_BYTES);
const _: () = assert!(REMOTE_OF_ADDRESS_MAX < REMOTE_MAX);
const _: () = assert!(PIECE_BYTES_MAX / 3 * 4 + 1024 < ANSWER_BYTES_MAX);

/// The limits that tests make smaller.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections at a time. At the limit the longest idle one is closed if it has been idle for
    /// [`Limits::evict_after`]; otherwise the new client gets `ERROR busy`. A client with full rights replaces
    /// one without, idle or not. Any other user has a quarter of the connections at most.
    pub connections_max: usize,
    /// Requests that the node works on at a time; the next one gets `ERROR busy`. Half of them are reserved for
    /// clients with full rights.
    pub requests_max: usize,
    /// Bytes held in all buffers and unanswered requests together, beyond a small guaranteed share of each
    /// connection. A request over the limit gets `ERROR busy`.
    pub held_bytes_max: usize,
    /// How long a connection may be silent, or leave its answers unread.
    pub idle: Duration,
    /// How long a client may take to send one line, from its first byte on, or to read one answer, however
    /// steadily bytes flow.
    pub line: Duration,
    /// How long a client on another host may take to send the token, and one without full rights to send a
    /// line.
    pub greeting: Duration,
    /// How long a connection must have been idle before it may be closed to make room.
    pub evict_after: Duration,
    /// How long a request may wait for the node. After that its outcome is unknown.
    pub request: Duration,
    /// How long bytes are still read and dropped after the server closed its side, so that the last
    /// answer is not lost to a reset (RFC 1122, 4.2.2.13).
    pub linger: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 1024,
            requests_max: 1024,
            held_bytes_max: 16 * 1024 * 1024,
            idle: Duration::from_mins(1),
            line: Duration::from_secs(30),
            greeting: Duration::from_secs(5),
            evict_after: Duration::from_secs(2),
            request: Duration::from_secs(30),
            linger: Duration::from_secs(5),
        }
    }
}
