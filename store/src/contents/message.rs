//! The messages between the content workers of two nodes.
//!
//! A frame is one version byte and a postcard-encoded [`Message`]. In [`Message::Piece`], [`Message::Small`],
//! [`Message::Chunks`] and [`Message::GetPatch`], raw bytes follow. See docs/internals/format.md.

use pickbox_raft_core::ids::{Incarnation, Index};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};

use super::chunks::{Chunk, PAGE_CHUNKS_MAX, PageSummary, decode_page};
use super::{PIECE_BYTES, SMALL_BATCH_BYTES, SMALL_BATCH_COUNT, Ticket};

/// The version of this protocol.
pub const VERSION: u8 = 1;
/// Maximum length of version and header, before the bytes of a piece.
pub const HEADER_BYTES_MAX: usize = 8 * 1024;
/// Maximum length of a frame.
pub const FRAME_BYTES_MAX: usize = HEADER_BYTES_MAX + PIECE_BYTES;

const _: () = assert!(SMALL_BATCH_BYTES <= PIECE_BYTES);
const _: () = assert!(SMALL_BATCH_COUNT * 40 + 64 <= HEADER_BYTES_MAX);

/// An offer, identified by the run of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OfferId {
    /// The run.
    pub incarnation: Incarnation,
    /// The number of the offer in that run.
    pub ticket: Ticket,
}

/// What to read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    /// A live file on offer. Its hash need not be known yet.
    Offer(OfferId),
    /// Any file that holds this content.
    Content(ContentId),
}

/// Why a node cannot take an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OfferRefusal {
    /// Its disk is full.
    NoSpace,
    /// It has too many open offers of that node.
    Busy,
    /// Its disk failed.
    Disk,
}

/// One small content in a [`Message::Small`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SmallItem {
    /// The content.
    pub content: ContentId,
    /// The number of bytes that belong to it, of those after the header.
    pub len: u32,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The first message on each connection. If it comes again, messages that the sender had queued are lost.
    Hello(Incarnation),
    /// An offer: the receiver may pull this file.
    Offer {
        /// The offer.
        id: OfferId,
        /// Its size.
        size: u64,
        /// Its content, once known.
        content: Option<ContentId>,
    },
    /// The content of an offer is known now.
    Sealed {
        /// The offer.
        id: OfferId,
        /// Its content.
        content: ContentId,
    },
    /// The offer is void: it will never be proposed.
    Drop(OfferId),
    /// A request for bytes.
    Get {
        /// What to read from.
        source: Source,
        /// Where the bytes begin.
        offset: u64,
        /// Their number, at most [`PIECE_BYTES`].
        len: u32,
    },
    /// The requested bytes, which follow the header.
    Piece {
        /// What they were read from.
        source: Source,
        /// Where they begin.
        offset: u64,
    },
    /// The requested bytes are not here (any more).
    Gone(Source),
    /// This node holds the offered content, immutable and synced.
    Have {
        /// The offer.
        id: OfferId,
        /// The hash of the received bytes.
        content: ContentId,
    },
    /// This node cannot take the offer.
    Failed {
        /// The offer.
        id: OfferId,
        /// The reason.
        reason: OfferRefusal,
    },
    /// A request for as many of these small contents as fit in one answer.
    GetSmall {
        /// The number of the request. Answers to older requests are ignored.
        batch: u64,
        /// The contents.
        contents: Vec<ContentId>,
    },
    /// Small contents, whose bytes follow the header in this order. Contents that are neither in `items` nor in `gone`
    /// did not fit: request them again.
    Small {
        /// The number of the request.
        batch: u64,
        /// The contents that follow.
        items: Vec<SmallItem>,
        /// Contents that are not here.
        gone: Vec<ContentId>,
    },
    /// The bytes that you sent for this content do not hash to it.
    Bad(ContentId),
    /// The offer is over. If the log names it, it does so at `after` or before.
    Over {
        /// The offer.
        id: OfferId,
        /// Its content.
        content: ContentId,
        /// The newest entry that the offering node had applied.
        after: Index,
    },
    /// A request for a page of the list of chunks. The answer waits until the file is read that far.
    GetChunks {
        /// What to list.
        source: Source,
        /// Where the first chunk begins.
        offset: u64,
    },
    /// A page of the list of chunks, which follows the header.
    Chunks {
        /// What is listed.
        source: Source,
        /// Where the first chunk begins.
        offset: u64,
        /// Where the last one ends.
        end: u64,
    },
    /// Follows an offer of a file of the folder.
    About {
        /// The offer.
        id: OfferId,
        /// The file.
        path: RelPath,
        /// The former content of the file, which probably has most of its chunks. None if its permissions have changed.
        basis: Option<ContentId>,
    },
    /// How much of an offer this node has.
    Progress {
        /// The offer.
        id: OfferId,
        /// The bytes in staging.
        present: u64,
        /// Those of them that it found on its own disk.
        reused: u64,
    },
    /// Answers [`Self::GetChunks`] in the place of a long page.
    Summary {
        /// What is listed.
        source: Source,
        /// The page.
        page: PageSummary,
    },
    /// As [`Self::GetChunks`], after a summary that matched no list here.
    GetEachChunk {
        /// What to list.
        source: Source,
        /// Where the first chunk begins.
        offset: u64,
    },
    /// The sender's threads have lately waited about so many microseconds for a processor. Its pieces are late by that
    /// much without any queue on the link.
    Load(u32),
    /// Follows the offer of a [patch](crate::patches). The receiver answers [`Self::Have`] once it has the version.
    Patch {
        /// The offer.
        id: OfferId,
        /// The version that it leads to.
        version: ContentId,
    },
    /// A request for the patch from one version to another. The [sums](crate::patches::Summary) of the first follow the
    /// header.
    GetPatch {
        /// The version that the sender has, if any.
        basis: Option<ContentId>,
        /// The one that it wants.
        version: ContentId,
    },
    /// The answer to that.
    PatchIs {
        /// The wanted version.
        version: ContentId,
        /// The patch as a content that can be fetched, with its size. `None` if this host cannot make it.
        patch: Option<(ContentId, u64)>,
    },
}

/// How a page of a list may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageForm {
    /// As [`Message::Summary`], if it is long.
    Summary,
    /// As [`Message::Chunks`].
    EachChunk,
}

/// Why a frame cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadFrame {
    /// Longer than any frame may be.
    TooLong,
    /// An unknown version.
    Version,
    /// The header is not a message.
    Header,
    /// The number of bytes after the header is not the one that it states.
    Payload,
}

/// The frame of a message, without the bytes that follow it but with room for `payload_bytes` of them.
#[must_use]
pub fn encode(message: &Message, payload_bytes: usize) -> Vec<u8> {
    let mut frame = Vec::with_capacity(HEADER_BYTES_MAX.min(256) + payload_bytes);
    frame.push(VERSION);
    // This fails only for a full container or an unsupported type, and there is neither here.
    postcard::to_extend(message, &mut frame).map_or_default(|()| frame)
}

/// Decodes a frame into the message and the bytes after its header.
///
/// # Errors
/// When the frame has another version or is invalid.
pub fn decode(frame: &[u8]) -> Result<(Message, &[u8]), BadFrame> {
    if frame.len() > FRAME_BYTES_MAX {
        return Err(BadFrame::TooLong);
    }
    let (version, rest) = frame.split_first().ok_or(BadFrame::Header)?;
    if *version != VERSION {
        return Err(BadFrame::Version);
    }
    let (message, payload) =
        postcard::take_from_bytes::<Message>(rest).map_err(|_| BadFrame::Header)?;
    check(&message, payload)?;
    Ok((message, payload))
}

/// Checks that the bytes after a header are those that it states.
fn check(message: &Message, payload: &[u8]) -> Result<(), BadFrame> {
    let ok = match message {
        Message::Piece { .. } => !payload.is_empty() && payload.len() <= PIECE_BYTES,
        Message::Small { items, gone, .. } => {
            let told: u64 = items.iter().map(|item| u64::from(item.len)).sum();
            items.len() <= SMALL_BATCH_COUNT
                && gone.len() <= SMALL_BATCH_COUNT
                && u64::try_from(payload.len()) == Ok(told)
        }
        Message::GetSmall { contents, .. } => {
            contents.len() <= SMALL_BATCH_COUNT && payload.is_empty()
        }
        Message::Get { len, .. } => {
            payload.is_empty() && usize::try_from(*len).is_ok_and(|len| len <= PIECE_BYTES)
        }
        Message::Chunks { offset, end, .. } => decode_page(*offset, payload)
            .is_some_and(|page| page.last().map(Chunk::end) == Some(*end)),
        Message::Summary { page, .. } => {
            payload.is_empty() && usize::from(page.count) <= PAGE_CHUNKS_MAX
        }
        Message::GetPatch { .. } => payload.len() <= PIECE_BYTES,
        _ => payload.is_empty(),
    };
    ok.then_some(()).ok_or(BadFrame::Payload)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_piece_carries_its_bytes_behind_the_header() {
        let message =
            Message::Piece { source: Source::Content(ContentId::of(b"x")), offset: 1 << 40 };
        let mut frame = encode(&message, 5);
        frame.extend_from_slice(b"hello");
        assert_eq!(decode(&frame), Ok((message, &b"hello"[..])));
    }

    #[test]
    fn bytes_behind_a_message_that_has_none_are_refused() {
        let mut frame = encode(&Message::Bad(ContentId::of(b"x")), 0);
        assert!(decode(&frame).is_ok());
        frame.push(0);
        assert_eq!(decode(&frame), Err(BadFrame::Payload));
    }

    #[test]
    fn a_peer_cannot_ask_for_more_than_a_piece() {
        let source = Source::Content(ContentId::of(b"x"));
        let len = u32::try_from(PIECE_BYTES).unwrap() + 1;
        let frame = encode(&Message::Get { source, offset: 0, len }, 0);
        assert_eq!(decode(&frame), Err(BadFrame::Payload));
    }

    #[test]
    fn full_batches_fit_in_the_header() {
        let contents = vec![ContentId::of(b"x"); SMALL_BATCH_COUNT];
        assert!(
            encode(&Message::GetSmall { batch: u64::MAX, contents: contents.clone() }, 0).len()
                <= HEADER_BYTES_MAX
        );
        let items = contents.iter().map(|id| SmallItem { content: *id, len: u32::MAX }).collect();
        let message = Message::Small { batch: u64::MAX, items, gone: vec![] };
        assert!(encode(&message, 0).len() <= HEADER_BYTES_MAX);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        /// Bytes of a peer never crash the worker (fault 81 and the like).
        #[test]
        fn garbage_is_an_error_not_a_crash(mut bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode(&bytes);
            if let Some(first) = bytes.first_mut() {
                *first = VERSION;
            }
            let _ = decode(&bytes);
        }
    }
}
