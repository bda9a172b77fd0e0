//! The engine as the feed sees it: it can only be asked to read.

use std::fmt::Debug;
use std::io::Write;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use pickbox_admin::mirror::{FeedRefusal, Response, frame};
use pickbox_raft_core::ids::Index;
use pickbox_store::checksums::Checksums;
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal};
use pickbox_types::mirrors::MirrorQuery;
use pickbox_types::name::RelPath;
use pickbox_types::past::{
    ChangePage, ChangeQuery, ChangeScope, PastAnswer, PastQuery, PastRefusal, TreeQuery,
};
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::rules::RuleSet;

/// A mirror that waits for an answer hears this often that the node is alive.
pub(super) const PULSE_EVERY: Duration = Duration::from_secs(1);
/// The longest wait for an answer that the engine has at hand.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// The longest wait for a content, which may have to come from another node first. A tree waits for the patched
/// files in it.
const CONTENT_WAIT: Duration = Duration::from_mins(10);

/// All that the feed can ask.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// The newest entry. Only this question can be asked of a majority.
    Newest(Freshness),
    /// Answered when a file has changed after this entry, or after some seconds.
    Watch(Index),
    Changes(ChangeQuery, ChangeScope),
    Tree(TreeQuery),
    Rules,
    IsForgotten(ContentId),
    Piece {
        content: ContentId,
        size: u64,
        offset: u64,
    },
    /// Tells the node that the mirror with this name has ended as planned.
    SignOff(String),
}

/// What answers the feed.
pub(super) trait FeedSource: Debug + Send + Sync {
    /// Asks without waiting. The channel closes if there will be no answer.
    fn submit(&self, question: Question) -> Receiver<Answer>;
}

/// The engine. Mirrors know contents only by their SHA-256.
#[derive(Debug)]
pub(super) struct EngineSource(pub(super) Sender<Request>, pub(super) Checksums);

impl FeedSource for EngineSource {
    fn submit(&self, question: Question) -> Receiver<Answer> {
        let freshness = if let Question::Newest(it) = question { it } else { Freshness::Local };
        let changes = |after| Query::File(FileQuery::Changes { below: RelPath::root(), after });
        let past = |query| Query::File(FileQuery::Past(query));
        let query = match question {
            Question::Newest(_) => changes(None),
            Question::Watch(at) => changes(Some(at)),
            Question::Changes(query, scope) => {
                // A mirror needs only their paths. It gets the contents from trees.
                past(PastQuery::WithTrees(Box::new(PastQuery::NotedChanges(query, scope))))
            }
            Question::Tree(query) => past(PastQuery::Tree(query)),
            Question::SignOff(name) => Query::Mirrors(MirrorQuery::SignOff(name)),
            Question::Rules => Query::Rules,
            Question::IsForgotten(content) => past(PastQuery::IsForgotten(content)),
            Question::Piece { content, size, offset } => {
                past(PastQuery::Content { content, size, offset })
            }
        };
        let (sender, answer) = bounded(1);
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        // A request that the engine does not take is dropped, which closes the channel.
        drop(
            self.0.send_timeout(self.1.translate(Request { query, freshness, reply }), PULSE_EVERY),
        );
        answer
    }
}

/// Asks, and calls `beat` while it waits.
pub(super) fn ask(
    source: &dyn FeedSource,
    question: Question,
    beat: impl FnMut() -> Result<(), FeedRefusal>,
) -> Result<FileAnswer, FeedRefusal> {
    without_text(answer_to(source, question, beat)?)
}

/// Asks for the rules of the folder.
pub(super) fn rules(
    source: &dyn FeedSource,
    beat: impl FnMut() -> Result<(), FeedRefusal>,
) -> Result<RuleSet, FeedRefusal> {
    match answer_to(source, Question::Rules, beat)? {
        Answer::Rules(rules) => Ok(rules.into()),
        _ => Err(FeedRefusal::Busy),
    }
}

/// Asks whether `pickbox forget` has removed a content.
pub(super) fn is_forgotten(
    source: &dyn FeedSource,
    content: ContentId,
    beat: impl FnMut() -> Result<(), FeedRefusal>,
) -> Result<bool, FeedRefusal> {
    match ask(source, Question::IsForgotten(content), beat)? {
        FileAnswer::Past(PastAnswer::IsForgotten(is_forgotten)) => Ok(is_forgotten),
        _ => Err(FeedRefusal::Busy),
    }
}

pub(super) fn answer_to(
    source: &dyn FeedSource,
    question: Question,
    mut beat: impl FnMut() -> Result<(), FeedRefusal>,
) -> Result<Answer, FeedRefusal> {
    let is_content = matches!(question, Question::Piece { .. } | Question::Tree(_));
    let until = clock::now() + if is_content { CONTENT_WAIT } else { ANSWER_WAIT };
    let answer = source.submit(question);
    loop {
        beat()?;
        match answer.recv_timeout(PULSE_EVERY) {
            Ok(answer) => return Ok(answer),
            Err(RecvTimeoutError::Timeout) if clock::now() < until => {}
            Err(_) => return Err(FeedRefusal::Busy),
        }
    }
}

/// Asks for one page of changes.
pub(super) fn changes(
    source: &dyn FeedSource,
    (query, scope): (&ChangeQuery, ChangeScope),
    beat: impl FnMut() -> Result<(), FeedRefusal>,
) -> Result<ChangePage, FeedRefusal> {
    match ask(source, Question::Changes(query.clone(), scope), beat)? {
        FileAnswer::Past(PastAnswer::NotedChanges(noted)) => Ok(noted.page),
        _ => Err(FeedRefusal::Busy),
    }
}

/// The engine's refusals name paths of the whole folder, so only their kind is passed on.
fn without_text(answer: Answer) -> Result<FileAnswer, FeedRefusal> {
    match answer {
        Answer::File(FileAnswer::Not(refusal)) => Err(match refusal {
            FileRefusal::Past(PastRefusal::TooLate(_)) => FeedRefusal::Behind,
            FileRefusal::Past(PastRefusal::TooEarly(..)) => FeedRefusal::TooEarly,
            FileRefusal::NotFound(_) | FileRefusal::Cannot(..) => FeedRefusal::NotFound,
            _ => FeedRefusal::Busy,
        }),
        Answer::File(answer) => Ok(answer),
        Answer::Unavailable(_) => Err(FeedRefusal::Unavailable),
        _ => Err(FeedRefusal::Busy),
    }
}

/// Keeps a mirror waiting during long work, and ends that work when the mirror is gone.
pub(super) struct Pulse<'a> {
    stream: &'a mut dyn Write,
    due: Instant,
}

impl<'a> Pulse<'a> {
    pub(super) fn new(stream: &'a mut dyn Write) -> Self {
        Self { stream, due: clock::now() + PULSE_EVERY }
    }

    /// Sends [`Response::Working`] if that is due.
    pub(super) fn beat(&mut self) -> Result<(), FeedRefusal> {
        let now = clock::now();
        if now < self.due {
            return Ok(());
        }
        self.due = now + PULSE_EVERY;
        frame::write_response(&mut self.stream, &Response::Working).map_err(|_| FeedRefusal::Busy)
    }
}
