//! The mirror's end of a connection. It checks that each answer fits its request.

use std::fmt;
use std::io::{self, Read, Write};

use pickbox_raft_core::ids::Index;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::past::Depth;

use super::frame::{self, REQUEST_BYTES_MAX};
use super::message::{
    Chunk, FeedRefusal, FeedRequest, FilePart, Hello, ListQuery, ListedEntry, PAGE_CHUNKS_MAX,
    Page, READ_BYTES_MAX, READ_PARTS_MAX, Response, Step, TopState,
};
use super::order::{OrderPage, OrderQuery, UntrackedPage};

/// The encoded size of a part without its path, rounded up. The rest of a request is no larger.
const PART_BYTES: usize = 20;

/// Why a request failed.
#[derive(Debug)]
pub enum Error {
    /// The connection failed, and cannot be used any more.
    Io(io::Error),
    /// The node refused the request. The connection can still be used.
    Refused(FeedRefusal),
    /// The answer does not fit the request.
    Unexpected,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "the connection to the daemon failed: {error}"),
            Self::Refused(why) => why.fmt(f),
            Self::Unexpected => f.write_str("the answer of the daemon does not fit the request"),
        }
    }
}

impl std::error::Error for Error {}

/// A connection to a node.
#[derive(Debug)]
pub struct Client<S> {
    stream: S,
}

impl<S: Read + Write> Client<S> {
    /// A client on a stream that a node has admitted.
    pub fn new(stream: S) -> Self {
        Self { stream }
    }

    /// The stream.
    pub fn stream(&mut self) -> &mut S {
        &mut self.stream
    }

    /// Asks who the mirror is and which nodes there are.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn hello(&mut self) -> Result<Hello, Error> {
        let Response::Hello(hello) = self.ask(&FeedRequest::Hello)? else {
            return Err(Error::Unexpected);
        };
        Ok(hello)
    }

    /// Names this run of the mirror, and returns whether the node maps owners by number. A node of 0.3.0 refuses this as
    /// invalid, and closes the connection.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn introduce(&mut self, run: u64) -> Result<bool, Error> {
        match self.ask(&FeedRequest::Introduce { run })? {
            Response::Introduction { owners_by_number } => Ok(owners_by_number),
            _ => Err(Error::Unexpected),
        }
    }

    /// Says that the mirror ends as planned, so that its absence is no problem.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn sign_off(&mut self) -> Result<(), Error> {
        self.ask(&FeedRequest::SignOff).map(drop)
    }

    /// One page of the files that became ignored between two trees.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn untracked(&mut self, query: OrderQuery) -> Result<UntrackedPage, Error> {
        match self.ask(&FeedRequest::Untracked(query))? {
            Response::Untracked(page) if page.next.is_none() || page.next > query.after => Ok(page),
            _ => Err(Error::Unexpected),
        }
    }

    /// One page of the changes between two trees.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn changes(&mut self, query: OrderQuery) -> Result<OrderPage, Error> {
        match self.ask(&FeedRequest::Changes(query))? {
            Response::Changes(page) if page.next.is_none() || page.next > query.after => Ok(page),
            _ => Err(Error::Unexpected),
        }
    }

    /// What is at the path of the mirror's directory in a tree.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn top(&mut self, index: Index) -> Result<TopState, Error> {
        let Response::Top(state) = self.ask(&FeedRequest::Top(index))? else {
            return Err(Error::Unexpected);
        };
        Ok(state)
    }

    /// For each of these files, whether the rule `order=strict` applies to it.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, Error> {
        let longest = paths.iter().map(|path| path.as_bytes().len()).max().unwrap_or(0);
        let mut all = Vec::new();
        for batch in paths.chunks((frame::REQUEST_BYTES_MAX / 2 / (longest + 2)).max(1)) {
            match self.ask(&FeedRequest::Strict(batch.to_vec()))? {
                Response::Strict(answers) if answers.len() == batch.len() => all.extend(answers),
                _ => return Err(Error::Unexpected),
            }
        }
        Ok(all)
    }

    /// Whether `pickbox forget` has removed the content of a file in a tree.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn is_forgotten(&mut self, path: &RelPath, index: Index) -> Result<bool, Error> {
        match self.ask(&FeedRequest::IsForgotten { path: path.clone(), index })? {
            Response::IsForgotten(is_forgotten) => Ok(is_forgotten),
            _ => Err(Error::Unexpected),
        }
    }

    /// Begins a preview. Returns the tree that can be listed, and how the node treats owners.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn preview(&mut self) -> Result<(Index, super::ClusterOwners), Error> {
        match self.ask(&FeedRequest::Preview)? {
            Response::Preview { index, owners } => Ok((index, owners)),
            _ => Err(Error::Unexpected),
        }
    }

    /// Succeeds if the node's next tree has all that was committed before this call.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn confirm(&mut self) -> Result<(), Error> {
        let response = self.ask(&FeedRequest::Confirm)?;
        (response == Response::Confirmed).then_some(()).ok_or(Error::Unexpected)
    }

    /// Reports the state of the mirror and waits a while for a newer tree. Without `have`, it does not wait.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn next(&mut self, have: Option<Index>, report: &MirrorReport) -> Result<Step, Error> {
        match self.ask(&FeedRequest::Next { have, report: report.clone().bounded() })? {
            Response::Step(step) if have.is_none_or(|have| have <= step.index) => Ok(step),
            _ => Err(Error::Unexpected),
        }
    }

    /// One page of a tree.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn list(&mut self, query: &ListQuery) -> Result<Page, Error> {
        let is_inside = |entry: &ListedEntry| entry.path.is_within(&query.path);
        match self.ask(&FeedRequest::List(query.clone()))? {
            Response::Page(page) if page.entries.iter().all(is_inside) => Ok(page),
            _ => Err(Error::Unexpected),
        }
    }

    /// All pages of a tree: the path itself, then what is below it.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn list_all(
        &mut self,
        path: &RelPath,
        index: Index,
        depth: Depth,
    ) -> Result<Vec<ListedEntry>, Error> {
        let mut query = ListQuery { path: path.clone(), index, depth, after: None };
        let mut all = Vec::new();
        loop {
            let Page { entries, next } = self.list(&query)?;
            all.extend(entries);
            match next {
                None => return Ok(all),
                next if next == query.after => return Err(Error::Unexpected),
                next => query.after = next,
            }
        }
    }

    /// All chunks of a file, in order.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn chunks(&mut self, path: &RelPath, index: Index) -> Result<Vec<Chunk>, Error> {
        let mut all = Vec::new();
        loop {
            let from = u64::try_from(all.len()).unwrap_or(u64::MAX);
            let request = FeedRequest::Chunks { path: path.clone(), index, from };
            let Response::Chunks(page) = self.ask(&request)? else { return Err(Error::Unexpected) };
            all.extend(&page);
            if page.len() < PAGE_CHUNKS_MAX {
                return Ok(all);
            }
        }
    }

    /// The bytes of each part, in as few round trips as the limits allow. No part may be longer than
    /// [`READ_BYTES_MAX`]. The caller verifies the SHA-256 of each whole file.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn read(&mut self, index: Index, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, Error> {
        let mut all = Vec::with_capacity(parts.len());
        let mut rest = parts;
        while let Some((batch, later)) = rest.split_at_checked(batch_len(rest).max(1)) {
            let request = FeedRequest::Read { index, parts: batch.to_vec() };
            let Response::Bytes(bytes) = self.ask(&request)? else { return Err(Error::Unexpected) };
            let mut bytes = bytes.as_slice();
            for part in batch {
                let len = usize::try_from(part.len).unwrap_or(usize::MAX);
                all.push(bytes.split_off(..len).ok_or(Error::Unexpected)?.to_vec());
            }
            rest = later;
        }
        Ok(all)
    }

    fn ask(&mut self, request: &FeedRequest) -> Result<Response, Error> {
        frame::write_request(&mut self.stream, request).map_err(Error::Io)?;
        loop {
            match frame::read_response(&mut self.stream).map_err(Error::Io)? {
                Response::Working => {}
                Response::Refused(why) => return Err(Error::Refused(why)),
                response => return Ok(response),
            }
        }
    }
}

/// How many of the first parts fit into one request.
fn batch_len(parts: &[FilePart]) -> usize {
    let (mut asked, mut encoded) = (0_u32, PART_BYTES);
    let fits = |part: &&FilePart| {
        asked = asked.saturating_add(part.len);
        encoded += PART_BYTES + part.path.as_bytes().len();
        asked <= READ_BYTES_MAX && encoded <= REQUEST_BYTES_MAX
    };
    parts.iter().take(READ_PARTS_MAX).take_while(fits).count()
}
