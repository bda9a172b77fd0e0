//! The client's end of a `WATCH`, which resumes after a broken connection.

use std::io;
use std::time::Instant;

use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::name::RelPath;

use super::{Client, FileError, PAUSE, parse, refused};
use crate::files::report::WatchedChange;
use crate::files::{FileCommand, WatchLine};
use crate::protocol::refusal::Code;

/// The changes below a path, in the order of the log, each entry once.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    below: RelPath,
    after: Option<Index>,
    is_open: bool,
}

impl Watch {
    pub(super) fn new(client: Client, below: RelPath, after: Option<Index>) -> Self {
        Self { client, below, after, is_open: false }
    }

    /// All changes up to this entry were returned; `None`: nothing is known yet.
    #[must_use]
    pub fn upto(&self) -> Option<Index> {
        self.after
    }

    /// Waits for the next changes: all those of some entries. Now and then there are none.
    ///
    /// # Errors
    /// See [`Client::stat`]; `compacted` when the log does not reach back that far.
    pub fn next_changes(&mut self) -> Result<Vec<WatchedChange>, FileError> {
        let mut lost: Option<Instant> = None;
        loop {
            match self.batch() {
                // A group of changes that was cut off is sent again.
                Err(error) if error.is_passing() || error.has(Code::Stopping) => {
                    let since = *lost.get_or_insert_with(clock::now);
                    if clock::now() >= since + self.client.patience {
                        return Err(error);
                    }
                    self.is_open = false;
                    self.client.turn_to_next();
                    std::thread::sleep(PAUSE);
                }
                other => return other,
            }
        }
    }

    fn batch(&mut self) -> Result<Vec<WatchedChange>, FileError> {
        if !self.is_open {
            let command = FileCommand::Watch { below: self.below.clone(), after: self.after };
            let answer = self.client.exchange(&command, &[])?;
            self.is_open = true;
            if let WatchLine::UpTo { upto } = parse(&answer)? {
                self.after = Some(Index::new(upto));
                return Ok(Vec::new());
            }
        }
        let mut changes = Vec::new();
        loop {
            let Some(wire) = &mut self.client.wire else {
                return Err(FileError::Unreachable(io::ErrorKind::NotConnected.into()));
            };
            let line = wire.line().map_err(FileError::Unreachable)?;
            if line.starts_with("ERROR ") {
                return Err(refused(&line));
            }
            match parse(&line)? {
                WatchLine::Change(change) => changes.push(*change),
                WatchLine::UpTo { upto } => {
                    self.after = Some(Index::new(upto));
                    return Ok(changes);
                }
            }
        }
    }
}
