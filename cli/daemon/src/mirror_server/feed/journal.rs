//! The places of the folder that changed lately, for all mirrors of this node.
//!
//! One of the threads that wait for a change listens to the engine, and wakes the others. So an edit costs the engine
//! the same with one mirror as with hundreds.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, TryRecvError};
use pickbox_admin::mirror::{Depth, FeedRefusal};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::files::FileAnswer;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeQuery, ChangeScope};
use pickbox_types::requests::{Answer, Freshness};

use super::border;
use super::source::{FeedSource, Question, ask, changes};

/// Memory for places. A mirror that is further behind compares its whole tree.
const KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The memory of a place without its path, rounded up.
const PLACE_BYTES: usize = 64;
/// Most pages of changes that are read to catch up.
const PAGES_MAX: usize = 64;
/// Changes that follow each other more quickly reach the mirrors together.
const GATHER: Duration = Duration::from_millis(50);
/// Entries that change no file wake nobody, so the listener looks for them this often.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A majority is asked this often whether this node is up to date.
const CONFIRM_EVERY: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Journal {
    state: Mutex<JournalState>,
    news: Condvar,
}

#[derive(Debug, Default)]
struct JournalState {
    /// `places` is complete for the entries after this one,
    floor: Index,
    /// and up to this one. It is zero until the first mirror asks.
    newest: Index,
    places: VecDeque<(Index, RelPath, Depth)>,
    bytes: usize,
    read_at: Option<Instant>,
    has_listener: bool,
    /// The open question for the next change, while nobody listens.
    watch: Option<Receiver<Answer>>,
    contact: Contact,
}

/// Whether a majority confirms that this node is up to date.
#[derive(Debug, Default)]
struct Contact {
    question: Option<Receiver<Answer>>,
    asked_at: Option<Instant>,
    is_lost: bool,
}

/// What has happened in a mirror's directory since an entry.
#[derive(Debug)]
pub(super) struct News {
    pub(super) newest: Index,
    /// Relative to the directory.
    pub(super) places: Vec<(RelPath, Depth)>,
    /// Whether other nodes may know of changes that this one will not hear of.
    pub(super) is_cut_off: bool,
}

impl Journal {
    /// Reads the changes up to the newest entry of this node, and returns that entry.
    pub(super) fn catch_up(&self, source: &dyn FeedSource) -> Result<Index, FeedRefusal> {
        let mut state = self.lock();
        state.catch_up(source)?;
        self.news.notify_all();
        Ok(state.newest)
    }

    /// Waits until there is an entry after `seen`, or until the time is over.
    pub(super) fn wait(
        &self,
        source: &dyn FeedSource,
        (directory, seen): (&RelPath, Index),
        until: Instant,
    ) -> Result<News, FeedRefusal> {
        let mut state = self.lock();
        while state.newest <= seen
            && let Some(left) = until.checked_duration_since(clock::now())
        {
            if state.has_listener {
                let woken = self.news.wait_timeout(state, left);
                state = woken.unwrap_or_else(PoisonError::into_inner).0;
            } else {
                state = self.listen(state, source, left)?;
            }
        }
        Ok(state.news(directory, seen))
    }

    fn listen<'a>(
        &'a self,
        mut state: MutexGuard<'a, JournalState>,
        source: &dyn FeedSource,
        left: Duration,
    ) -> Result<MutexGuard<'a, JournalState>, FeedRefusal> {
        state.has_listener = true;
        let (watch, newest, read_at) = (state.watch.take(), state.newest, state.read_at);
        drop(state);
        let watch = watch.unwrap_or_else(|| source.submit(Question::Watch(newest)));
        let is_open =
            matches!(watch.recv_timeout(left.min(LOOK_EVERY)), Err(RecvTimeoutError::Timeout));
        if let Some(read_at) = read_at.filter(|_| !is_open) {
            std::thread::sleep((read_at + GATHER).saturating_duration_since(clock::now()));
        }
        let mut state = self.lock();
        (state.has_listener, state.watch) = (false, is_open.then_some(watch));
        self.news.notify_all();
        if !is_open || state.read_at.is_none_or(|at| at + LOOK_EVERY <= clock::now()) {
            state.contact.check(source);
            state.catch_up(source)?;
        }
        Ok(state)
    }

    fn lock(&self) -> MutexGuard<'_, JournalState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl JournalState {
    fn catch_up(&mut self, source: &dyn FeedSource) -> Result<(), FeedRefusal> {
        self.read_at = Some(clock::now());
        if self.newest > Index::ZERO && self.read_changes(source)? {
            return Ok(());
        }
        let answer = ask(source, Question::Newest(Freshness::Local), || Ok(()))?;
        let FileAnswer::Changes { upto, .. } = answer else { return Err(FeedRefusal::Busy) };
        (self.floor, self.newest, self.places, self.bytes) = (upto, upto, VecDeque::new(), 0);
        Ok(())
    }

    /// Adds the changes after `newest`. False if they are too many, or no longer known.
    fn read_changes(&mut self, source: &dyn FeedSource) -> Result<bool, FeedRefusal> {
        let mut query = ChangeQuery { since: Some(self.newest), ..ChangeQuery::default() };
        let mut found = Vec::new();
        for _ in 0..PAGES_MAX {
            let page = changes(source, (&query, ChangeScope::WithTimes), || Ok(()))?;
            if page.exact_since > self.newest {
                break;
            }
            for change in page.changes {
                let index = change.key.index;
                found.extend(
                    pickbox_restore::part::places(change).map(|(path, depth)| (index, path, depth)),
                );
            }
            let until = *query.until.get_or_insert(page.index);
            query.after = page.next;
            if query.after.is_none() {
                self.add(found, until);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add(&mut self, places: Vec<(Index, RelPath, Depth)>, newest: Index) {
        let bytes = |path: &RelPath| PLACE_BYTES + path.as_bytes().len();
        self.bytes += places.iter().map(|(_, path, _)| bytes(path)).sum::<usize>();
        self.places.extend(places);
        self.newest = newest;
        while self.bytes > KEPT_BYTES_MAX
            && let Some((index, path, _)) = self.places.pop_front()
        {
            self.floor = index;
            self.bytes -= bytes(&path);
        }
    }

    fn news(&self, directory: &RelPath, seen: Index) -> News {
        let places = if seen < self.floor {
            vec![(RelPath::root(), Depth::All)]
        } else {
            let later = self.places.range(self.places.partition_point(|it| it.0 <= seen)..);
            later.filter_map(|(_, path, depth)| border::seen(directory, path, *depth)).collect()
        };
        News { newest: self.newest, places, is_cut_off: self.contact.is_lost }
    }
}

impl Contact {
    /// Takes the answer to the last question, and asks again when that is due. It never waits.
    fn check(&mut self, source: &dyn FeedSource) {
        match self.question.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(answer) => self.is_lost = !matches!(answer, Ok(Answer::File(_) | Answer::Busy)),
            None => {}
        }
        let now = clock::now();
        let is_due = self.is_lost || self.asked_at.is_none_or(|at| at + CONFIRM_EVERY <= now);
        self.question = is_due.then(|| {
            self.asked_at = Some(now);
            source.submit(Question::Newest(Freshness::Fresh))
        });
    }
}
