//! An open file that holds a content, whoever owns it.

use pickbox_fs::File;

use crate::contents::Ticket;
use crate::contents::live_file::{LiveFile, ReadError, read_exact};
use crate::contents::machine::Done;

/// A file that holds a content.
#[derive(Debug)]
pub(super) enum ContentFile {
    /// A file of the daemon.
    Ours(File),
    /// A file of the user, which may change.
    Live(LiveFile),
}

impl ContentFile {
    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> Result<(), ReadError> {
        match self {
            Self::Ours(file) => read_exact(file, buffer, offset),
            Self::Live(live) => {
                live.read(buffer, offset)?;
                live.look().map(|_| ())
            }
        }
    }

    pub(super) fn file(&self) -> &File {
        match self {
            Self::Ours(file) => file,
            Self::Live(live) => live.file(),
        }
    }

    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Ours(file) => file.stat().map_or(0, |stat| stat.size),
            Self::Live(live) => live.size(),
        }
    }
}

/// The result for the protocol when an offered file can no longer be read as expected.
pub(super) fn offer_over(ticket: Ticket, error: ReadError) -> Done {
    match error {
        ReadError::Changed => Done::OfferChanged(ticket),
        ReadError::Unreadable(words) | ReadError::Damaged(words) => {
            Done::OfferUnreadable(ticket, words)
        }
    }
}
