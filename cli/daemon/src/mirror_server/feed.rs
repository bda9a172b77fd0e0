//! Serves mirrors: answers the requests of [`pickbox_admin::mirror`] from the exact past.
//!
//! Each connection has a thread, which is a client of the engine. What many mirrors ask alike, the engine answers
//! once: all connections share one `journal` of changes, and the caches of `reading`. `border` decides what a mirror
//! may see.

mod border;
mod cache;
mod journal;
mod reading;
mod session;
mod source;
#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind, Read, Write};

use crossbeam_channel::Sender;
use pickbox_admin::mirror::{ClusterOwners, FeedRefusal, FeedRequest, Hello, Response, frame};
use pickbox_store::checksums::Checksums;
use pickbox_store::engine::ports;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;

pub(crate) use self::border::Guest;
use self::journal::Journal;
use self::reading::FeedReader;
use self::session::FeedSession;
use self::source::{EngineSource, FeedSource, Pulse, Question, ask};

/// What the connections of all mirrors share.
#[derive(Debug)]
pub(crate) struct Feed {
    source: Box<dyn FeedSource>,
    journal: Journal,
    caches: reading::Caches,
    owners: ClusterOwners,
}

impl Feed {
    /// A feed from this engine. It asks nothing until a mirror does.
    pub(crate) fn new(engine: Sender<ports::Request>, owners: ClusterOwners) -> Self {
        let source = EngineSource(engine.clone(), Checksums::new(engine));
        Self { owners, ..Self::from_source(Box::new(source)) }
    }

    fn from_source(source: Box<dyn FeedSource>) -> Self {
        Self {
            source,
            journal: Journal::default(),
            caches: reading::Caches::default(),
            owners: ClusterOwners::Own,
        }
    }

    /// Lets the holder of a token list one tree of a directory: the newest, without any content.
    ///
    /// # Errors
    /// When the connection ends, or the host asks for anything else.
    pub(crate) fn preview(
        &self,
        stream: &mut (impl Read + Write),
        directory: &RelPath,
    ) -> io::Result<()> {
        let refuse = |stream: &mut _, why| frame::write_response(stream, &Response::Refused(why));
        if frame::read_request(stream)? != FeedRequest::Preview {
            return refuse(stream, FeedRefusal::Invalid);
        }
        let index = match self.journal.catch_up(&*self.source) {
            Ok(index) => index,
            Err(why) => return refuse(stream, why),
        };
        frame::write_response(stream, &Response::Preview { index, owners: self.owners })?;
        let reader = FeedReader::new(&*self.source, &self.caches);
        let session = FeedSession::new(Guest { directory, enrolled: index }, reader);
        loop {
            let page = match frame::read_request(stream)? {
                FeedRequest::List(query) if query.index == index => {
                    session.list(&query, &mut Pulse::new(stream))
                }
                _ => return refuse(stream, FeedRefusal::Invalid),
            };
            frame::write_response(stream, &page.map_or_else(Response::Refused, Response::Page))?;
        }
    }

    /// Answers the requests of an admitted mirror until it closes the connection. `on_report` also gets the number of
    /// its run.
    ///
    /// # Errors
    /// When the connection fails, or the mirror sends anything but a request.
    pub(crate) fn serve(
        &self,
        stream: &mut (impl Read + Write),
        guest: Guest<'_>,
        mut hello: impl FnMut() -> Option<Hello>,
        mut on_report: impl FnMut((MirrorReport, Option<u64>)),
    ) -> io::Result<()> {
        let mut session = FeedSession::new(guest, FeedReader::new(&*self.source, &self.caches));
        loop {
            let request = match frame::read_request(stream) {
                Ok(request) => request,
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    frame::write_response(stream, &Response::Refused(FeedRefusal::Invalid))?;
                    return Err(error);
                }
                Err(error) => return Err(error),
            };
            let pulse = &mut Pulse::new(stream);
            let response = match request {
                FeedRequest::Hello => hello().map(Response::Hello).ok_or(FeedRefusal::Busy),
                FeedRequest::Next { have, report } => {
                    on_report((report.bounded(), session.run()));
                    self.caches.expire();
                    session.next(&self.journal, &*self.source, have).map(Response::Step)
                }
                FeedRequest::List(query) => session.list(&query, pulse).map(Response::Page),
                FeedRequest::Chunks { path, index, from } => {
                    session.chunks(&path, index, from, pulse).map(Response::Chunks)
                }
                FeedRequest::Read { index, parts } => {
                    session.read(index, &parts, pulse).map(Response::Bytes)
                }
                FeedRequest::Introduce { run } => {
                    session.introduce(run);
                    Ok(Response::Introduction {
                        owners_by_number: self.owners == ClusterOwners::Numeric,
                    })
                }
                FeedRequest::Changes(query) => session.changes(query, pulse).map(Response::Changes),
                FeedRequest::Top(index) => session.top(index, pulse).map(Response::Top),
                FeedRequest::Strict(paths) => source::rules(&*self.source, || pulse.beat())
                    .map(|rules| Response::Strict(session.strict(&rules, &paths))),
                FeedRequest::IsForgotten { path, index } => session
                    .content(&path, index, pulse)
                    .and_then(|(it, _)| source::is_forgotten(&*self.source, it, || pulse.beat()))
                    .map(Response::IsForgotten),
                FeedRequest::Untracked(query) => {
                    session.untracked(query, pulse).map(Response::Untracked)
                }
                FeedRequest::SignOff => hello()
                    .ok_or(FeedRefusal::Busy)
                    .and_then(|it| {
                        source::answer_to(&*self.source, Question::SignOff(it.name), || {
                            pulse.beat()
                        })
                    })
                    .map(|_| Response::Confirmed),
                FeedRequest::Preview => Err(FeedRefusal::Invalid),
                FeedRequest::Confirm => {
                    let answer =
                        ask(&*self.source, Question::Newest(ports::Freshness::Fresh), || {
                            pulse.beat()
                        });
                    answer.map(|_| Response::Confirmed).map_err(|_| FeedRefusal::Behind)
                }
            };
            frame::write_response(stream, &response.unwrap_or_else(Response::Refused))?;
        }
    }
}
