//! Gives clients the SHA-256 of versions that the log names by their [trees](pickbox_types::block_tree).
//!
//! It stands between a client and the engine. An answer with such a version waits while another thread reads the version,
//! like any client. Requests that name the SHA-256 are then translated back. Lists of versions are passed on as they are,
//! and show no SHA-256 for a tree. Only a search for a SHA-256 looks further (`finding`).

mod finding;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, Source, Step};
use pickbox_types::hasher::{ContentCheck, Hasher};
use pickbox_types::past::{ChangePage, PastAnswer, PastEntry, PastQuery};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Freshness, Piece, Query, Request};
use pickbox_types::restoring::{FileData, StateHash};

use crate::background::Background;

/// Stands for the SHA-256 of a version that no host has any more, where a released client needs one.
const UNKNOWN: ContentId = ContentId([0; 32]);
/// The versions that are remembered, and likewise the states of files.
const KNOWN_MAX: usize = 16_384;
/// The answers that wait at a time.
const WAITING_MAX: usize = 16;
/// A page of changes ends early once it has taken so long.
const PAGE_TIME: Duration = Duration::from_secs(5);
/// The longest wait for the engine. It may have to fetch the version first.
const PIECE_WAIT: Duration = Duration::from_mins(10);

/// A map that forgets its oldest entries.
#[derive(Debug)]
struct Recent<T>(BTreeMap<T, T>, VecDeque<T>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(BTreeMap::new(), VecDeque::new())
    }
}

impl<T: Copy + Ord> Recent<T> {
    fn insert(&mut self, key: T, value: T) {
        if self.0.insert(key, value).is_none() {
            self.1.push_back(key);
        }
        if self.1.len() > KNOWN_MAX
            && let Some(oldest) = self.1.pop_front()
        {
            self.0.remove(&oldest);
        }
    }

    fn translate(&self, key: &mut T) -> bool {
        self.0.get(key).map(|value| *key = *value).is_some()
    }
}

#[derive(Debug, Default)]
struct Known {
    sums: Recent<ContentId>,
    trees: Recent<ContentId>,
    /// For the [`StateHash`] that a client computes from an answer, the one that the log has.
    states: Recent<u64>,
    waiting: usize,
}

/// See the module. Its clones share what is known.
#[derive(Clone, Debug)]
pub struct Checksums {
    engine: Sender<Request>,
    known: Arc<Mutex<Known>>,
}

/// A place in an answer that names a content.
enum Named<'a> {
    Body(&'a mut Body),
    Piece(&'a mut Piece),
    Entry(&'a mut PastEntry),
}

impl Named<'_> {
    /// The content and its size, if it is a tree.
    fn tree(&mut self) -> Option<(&mut ContentId, u64)> {
        let (content, size) = match self {
            Self::Body(Body::File { size, content })
            | Self::Entry(PastEntry { body: Body::File { size, content }, .. })
            | Self::Piece(Piece { size, content: Some(content), .. }) => (content, *size),
            _ => return None,
        };
        content.is_tree().then_some((content, size))
    }

    fn state(&self) -> Option<StateHash> {
        let Self::Entry(entry) = self else { return None };
        Some(StateHash::of(entry.id, &FileData::new(entry.body.clone(), entry.attributes.clone())))
    }
}

fn changes_in(answer: &mut Answer) -> Option<&mut ChangePage> {
    match answer {
        Answer::File(FileAnswer::Past(PastAnswer::Changes(page))) => Some(page),
        Answer::File(FileAnswer::Past(PastAnswer::NotedChanges(noted))) => Some(&mut noted.page),
        _ => None,
    }
}

/// The places in an answer that have to show a SHA-256.
fn named_in(answer: &mut Answer) -> Vec<Named<'_>> {
    match answer {
        Answer::Piece(piece) => vec![Named::Piece(piece)],
        Answer::File(FileAnswer::Entry { entry: Some(entry), .. }) => {
            vec![Named::Body(&mut entry.body)]
        }
        Answer::File(FileAnswer::Listing { entries, .. }) => {
            entries.iter_mut().map(|it| Named::Body(&mut it.1.body)).collect()
        }
        Answer::File(FileAnswer::Past(PastAnswer::Tree(page))) => {
            page.entries.iter_mut().map(|it| Named::Entry(&mut it.1)).collect()
        }
        other => {
            let changes = changes_in(other).into_iter().flat_map(|page| &mut page.changes);
            changes
                .flat_map(|it| it.before.iter_mut().chain(&mut it.after))
                .map(Named::Entry)
                .collect()
        }
    }
}

impl Checksums {
    /// It reads versions from this engine.
    #[must_use]
    pub fn new(engine: Sender<Request>) -> Self {
        Self { engine, known: Arc::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        // A panic elsewhere ends the process.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The request of a client as the engine has to get it.
    #[must_use]
    pub fn translate(&self, Request { mut query, freshness, reply }: Request) -> Request {
        if let Query::File(FileQuery::Past(PastQuery::WithTrees(inner))) = query {
            return Request { query: Query::File(FileQuery::Past(*inner)), freshness, reply };
        }
        let checksums = self.clone();
        if let Query::Find(sum) = query {
            let reply = move |answer| {
                let lines = match answer {
                    Answer::Versions(lines) => lines,
                    Answer::NotFound => Vec::new(),
                    refusal => return reply(refusal),
                };
                checksums.answer_later(reply, move |it| {
                    let all = it.find(sum, lines)?;
                    Ok(if all.is_empty() { Answer::NotFound } else { Answer::Versions(all) })
                });
            };
            return Request { query, freshness, reply: Box::new(reply) };
        }
        self.name_trees(&mut query);
        Request { query, freshness, reply: Box::new(move |answer| checksums.answer(answer, reply)) }
    }

    fn name_trees(&self, query: &mut Query) {
        let known = self.known();
        match query {
            Query::File(FileQuery::Past(
                PastQuery::Content { content, .. } | PastQuery::IsForgotten(content),
            )) => {
                known.trees.translate(content);
            }
            Query::File(FileQuery::Transact(transaction)) => {
                for step in &mut transaction.steps {
                    match step {
                        Step::Expect(_, Some(StateHash(state))) => {
                            _ = known.states.translate(state);
                        }
                        Step::Put { content: Source::Past(data), .. } => {
                            if let Body::File { content, .. } = &mut data.body {
                                known.trees.translate(content);
                            }
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }

    /// Runs on the engine's thread.
    fn answer(self, mut answer: Answer, reply: Box<dyn FnOnce(Answer) + Send>) {
        if self.name_sums(&mut answer) {
            return reply(answer);
        }
        self.answer_later(reply, |it| it.complete(answer));
    }

    /// Replies with the result of `work`, which runs on a thread of its own.
    fn answer_later(
        self,
        reply: Box<dyn FnOnce(Answer) + Send>,
        work: impl FnOnce(&Self) -> Result<Answer, Box<Answer>> + Send + 'static,
    ) {
        {
            let mut known = self.known();
            if known.waiting >= WAITING_MAX {
                drop(known);
                return reply(Answer::Busy);
            }
            known.waiting += 1;
        }
        drop(Background::start(move || {
            let answer = work(&self).unwrap_or_else(|refusal| *refusal);
            self.known().waiting -= 1;
            reply(answer);
        }));
    }

    /// Replaces the trees whose SHA-256 is known. Returns whether none is left.
    fn name_sums(&self, answer: &mut Answer) -> bool {
        let mut is_complete = true;
        for mut named in named_in(answer) {
            if named.tree().is_none() {
                continue;
            }
            let (mut known, logged) = (self.known(), named.state());
            is_complete &= named.tree().is_none_or(|(content, _)| known.sums.translate(content));
            if let Some((shown, logged)) = named.state().zip(logged) {
                known.states.insert(shown.0, logged.0);
            }
        }
        is_complete
    }

    /// Reads the versions of an answer.
    fn complete(&self, mut answer: Answer) -> Result<Answer, Box<Answer>> {
        let until = clock::now() + PAGE_TIME;
        let is_past = matches!(answer, Answer::File(FileAnswer::Past(_)));
        loop {
            let mut all = named_in(&mut answer);
            let Some((content, size)) = all.iter_mut().find_map(Named::tree) else {
                return Ok(answer);
            };
            match self.read(*content, size) {
                Ok(()) => {}
                // Its bytes cannot be asked for either.
                Err(refusal) if is_past && matches!(*refusal, Answer::Unavailable(_)) => {
                    *content = UNKNOWN;
                }
                Err(refusal) => return Err(refusal),
            }
            self.name_sums(&mut answer);
            if clock::now() > until
                && let Some(page) = changes_in(&mut answer)
            {
                end_before_trees(page);
            }
            if let Answer::File(FileAnswer::Past(PastAnswer::NotedChanges(noted))) = &mut answer {
                noted.notes.truncate(noted.page.changes.len());
            }
        }
    }

    /// Asks the engine for what this host knows, and waits for the answer.
    fn ask(&self, query: Query) -> Answer {
        let (sender, answer) = bounded(1);
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        let request = Request { query, freshness: Freshness::Local, reply };
        drop(self.engine.send_timeout(request, PIECE_WAIT));
        answer.recv_timeout(PIECE_WAIT).unwrap_or(Answer::Busy)
    }

    fn read(&self, content: ContentId, size: u64) -> Result<(), Box<Answer>> {
        let mut hasher = Hasher::default();
        let mut check = ContentCheck::new(content);
        let mut offset = 0;
        while offset < size {
            let query = Query::File(FileQuery::Past(PastQuery::Content { content, size, offset }));
            match self.ask(query) {
                Answer::File(FileAnswer::Bytes(data)) | Answer::Piece(Piece { data, .. })
                    if !data.is_empty() =>
                {
                    hasher.update(&data);
                    check.update(&data);
                    offset += u64::try_from(data.len()).unwrap_or(u64::MAX);
                }
                other => return Err(Box::new(other)),
            }
        }
        if check.finish().is_err() {
            return Err(Box::new(Answer::Unavailable(
                "the content does not match its checksum".to_owned(),
            )));
        }
        let sum = hasher.finish().into_id();
        let mut known = self.known();
        known.sums.insert(content, sum);
        known.trees.insert(sum, content);
        Ok(())
    }
}

/// Leaves the changes from the first one with a tree on to the next page, unless that would leave none.
fn end_before_trees(page: &mut ChangePage) {
    let is_tree =
        |it: &PastEntry| matches!(it.body, Body::File { content, .. } if content.is_tree());
    let first = page.changes.iter().position(|it| it.before.iter().chain(&it.after).any(is_tree));
    if let Some(count @ 1..) = first {
        page.changes.truncate(count);
        page.states.truncate(count);
        page.next = page.changes.last().map(|it| it.key);
    }
}
