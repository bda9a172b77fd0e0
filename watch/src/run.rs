//! The watch thread: it empties the kernel's queue, examines paths, sends sightings and answers
//! requests.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, TryRecvError, TrySendError, never, select};
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token, Waker};
use pickbox_fs::Folder;
use pickbox_support::clock;
use pickbox_types::ignored::Ignored;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{OwnService, Question, Sighting, WatchFocus};
use pickbox_types::rules::RuleSet;

use crate::barriers::{Asks, Barriers};
use crate::events::Drained;
use crate::watcher::{Counts, WatchError, WatchOptions, Watcher};

/// Most requests for paths that wait.
const ASKS_MAX: usize = 65_536;
/// Most control requests that wait.
const CONTROLS_MAX: usize = 256;
/// Time for examining paths before the kernel's queue is read again.
const LOOK_SLICE: Duration = Duration::from_millis(2);
/// Directory entries that are listed before the kernel's queue is read again.
pub(crate) const LIST_ENTRIES: usize = 256;
/// Requests that are accepted in one turn.
const ASKS_PER_TURN: usize = 256;
/// Pause before a full channel is tried again.
const FULL_RETRY: Duration = Duration::from_millis(5);

/// Pause before events are read again while the store has not taken the last sightings, or a service
/// with cuts is writing. A program
/// pays for waking this thread inside its own system call.
const BUSY_RETRY: Duration = Duration::from_millis(1);

const QUEUE: Token = Token(0);
const WAKE: Token = Token(1);

/// A request to the watch thread.
#[derive(Debug)]
pub enum Ask {
    /// Examine this path, with its content. The answer is an observation with `ASKED`.
    Examine(RelPath),
    /// Walk this subtree.
    Walk(RelPath),
    /// Answer when everything written before this call has been reported, except files that are
    /// open for writing and walks of unwatched directories.
    Sync(Sender<()>),
    /// As `Sync`, but without delays: temporary names and deletions are examined at once, and
    /// directories without a watch are listed. The answer is a [`Sighting::Flushed`] after the
    /// sightings of everything written before.
    Flush(Question),
    /// The same for the directory of a service only.
    FlushService(Question, RelPath),
    /// Report the changes of services ahead of others.
    Focus(WatchFocus),
    /// Send the current counts.
    Status(Sender<Counts>),
    /// Ignore these paths from now on: do not watch or examine them. Paths that are no longer
    /// ignored are found by an [`Ask::Walk`] after this.
    Ignore(Arc<Ignored>),
    /// Follow the key `open` of these rules from now on.
    Rules(Arc<RuleSet>),
    /// From now on, report SQLite databases without waiting for their close.
    ReportOpenDatabases,
    /// From now on, these are the services whose writer is this node.
    Services(Vec<OwnService>),
    /// Stop the thread.
    Stop,
}

/// A request that was not accepted.
#[derive(Debug)]
pub enum NotTaken {
    /// Too many requests wait: take sightings, then try again.
    Full(Ask),
    /// The thread has ended.
    Ended(Ask),
}

impl fmt::Display for NotTaken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full(_) => "the watcher has too many requests waiting",
            Self::Ended(_) => "the watcher has stopped",
        })
    }
}

impl std::error::Error for NotTaken {}

/// Sends requests to the watch thread; never blocks.
#[derive(Clone, Debug)]
pub struct Handle {
    asks: Sender<Ask>,
    controls: Sender<Ask>,
    waker: Arc<Waker>,
    sightings: Sender<Sighting>,
}

impl Handle {
    /// Number of sightings that the store has not taken yet. To count all pending work, ask for
    /// [`Counts`] first and for this number then, and take no sightings in between.
    #[must_use]
    pub fn untaken(&self) -> usize {
        self.sightings.len()
    }

    /// Sends a request and wakes the thread.
    ///
    /// # Errors
    /// When too many requests wait, or the thread has ended. The error contains the request.
    pub fn ask(&self, ask: Ask) -> Result<(), NotTaken> {
        let queue = match &ask {
            Ask::Examine(_) | Ask::Walk(_) if self.asks.len() >= ASKS_MAX => {
                return Err(NotTaken::Full(ask));
            }
            Ask::Examine(_) | Ask::Walk(_) => &self.asks,
            Ask::Sync(_)
            | Ask::Flush(_)
            | Ask::FlushService(..)
            | Ask::Focus(_)
            | Ask::Status(_)
            | Ask::Ignore(_)
            | Ask::Rules(_)
            | Ask::ReportOpenDatabases
            | Ask::Services(_)
            | Ask::Stop => &self.controls,
        };
        queue.try_send(ask).map_err(|error| match error {
            TrySendError::Full(ask) => NotTaken::Full(ask),
            TrySendError::Disconnected(ask) => NotTaken::Ended(ask),
        })?;
        self.wake();
        Ok(())
    }

    /// Wakes the thread. Useful when the channel of sightings was full and has room again.
    pub fn wake(&self) {
        // The thread also wakes up by itself within milliseconds when it has work.
        let _ = self.waker.wake();
    }
}

/// The state of the watch thread.
#[derive(Debug)]
pub struct Watch {
    watcher: Watcher,
    poll: Poll,
    asks: Receiver<Ask>,
    controls: Receiver<Ask>,
    sightings: Sender<Sighting>,
    barriers: Barriers,
}

/// Whether the thread continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ThreadFlow {
    Go,
    Stop,
}

impl Watch {
    /// Watches `folder` with everything below it, and each directory of `beside` (quarantine)
    /// without subdirectories, as `Place::Beside(0)`, `Beside(1)`... The sightings go to
    /// `sightings`, which should be bounded. A first walk of the folder begins with [`Self::run`].
    ///
    /// # Errors
    /// When the limits of inotify are reached or a directory cannot be watched.
    pub fn new(
        folder: Folder,
        beside: Vec<Folder>,
        options: WatchOptions,
        sightings: Sender<Sighting>,
    ) -> Result<(Self, Handle), WatchError> {
        pickbox_fs::lease::ignore_sigio().map_err(WatchError::Io)?;
        let watcher = Watcher::open(folder, beside, options, clock::now())?;
        let poll = Poll::new().map_err(WatchError::Io)?;
        let fd = watcher.raw_fd();
        poll.registry()
            .register(&mut SourceFd(&fd), QUEUE, Interest::READABLE)
            .map_err(WatchError::Io)?;
        let waker = Waker::new(poll.registry(), WAKE).map_err(WatchError::Io)?;
        // `Handle::ask` keeps the bound. A bounded channel would take its 2.5 MiB at once.
        let (ask_sender, asks) = crossbeam_channel::unbounded();
        let (control_sender, controls) = crossbeam_channel::bounded(CONTROLS_MAX);
        let handle = Handle {
            asks: ask_sender,
            controls: control_sender,
            waker: Arc::new(waker),
            sightings: sightings.clone(),
        };
        let barriers = Barriers::default();
        Ok((Self { watcher, poll, asks, controls, sightings, barriers }, handle))
    }

    /// Runs until it is stopped, or the store has ended.
    ///
    /// # Errors
    /// When polling or reading fails; [`WatchError::Remounted`].
    pub fn run(mut self) -> Result<(), WatchError> {
        let mut events = Events::with_capacity(8);
        let mut wait_for_store = Duration::ZERO;
        loop {
            let mut timeout = self.timeout(clock::now());
            let mut control = None;
            if !wait_for_store.is_zero() && timeout != Some(Duration::ZERO) {
                control = select! {
                    recv(self.controls) -> ask => ask.ok(),
                    // A wait for one channel alone would spin first.
                    recv(never::<()>()) -> _ => None,
                    default(wait_for_store) => None,
                };
                timeout = Some(Duration::ZERO);
            }
            match self.poll.poll(&mut events, timeout) {
                Err(error) if error.kind() != std::io::ErrorKind::Interrupted => {
                    return Err(WatchError::Io(error));
                }
                _ => {}
            }

            let is_busy = !self.sightings.is_empty() || self.watcher.cuts.next_due().is_some();
            let is_ahead = is_busy && events.iter().any(|event| event.token() == QUEUE);
            wait_for_store = if is_ahead { BUSY_RETRY } else { Duration::ZERO };
            if self.run_once(control)? == ThreadFlow::Stop {
                return Ok(());
            }
            // An open directory would keep its inode and its watch after it is deleted.
            self.watcher.reached.take();
        }
    }

    /// One turn. The kernel's queue always comes first.
    fn run_once(&mut self, control: Option<Ask>) -> Result<ThreadFlow, WatchError> {
        // Taken before the queue is read, so everything written before a request is marked by then.
        let controls: Vec<Ask> = control.into_iter().chain(self.controls.try_iter()).collect();
        while self.watcher.drain(clock::now())? == Drained::More {}
        self.watcher.expire_moves(clock::now());
        self.watcher.retry_unreadable(clock::now());
        self.watcher.check_root(clock::now())?;
        for ask in controls {
            if self.control(ask) == ThreadFlow::Stop {
                return Ok(ThreadFlow::Stop);
            }
        }
        if self.flush() == ThreadFlow::Stop {
            return Ok(ThreadFlow::Stop);
        }
        if self.watcher.outbox.is_empty() {
            self.take_asks();
            self.watcher.step_cut_marks(clock::now());
            self.watcher.step_fresh(LIST_ENTRIES, clock::now());
            self.look_for(LOOK_SLICE);
            if self.watcher.outbox.is_empty() {
                self.watcher.step_linked(clock::now());
                self.watcher.step_search(clock::now());
                self.watcher.step_walk(LIST_ENTRIES, clock::now());
            }
        }
        self.watcher.report_deletions_complete();
        if self.flush() == ThreadFlow::Stop {
            return Ok(ThreadFlow::Stop);
        }
        let asks = if self.asks.is_empty() { Asks::Done } else { Asks::Waiting };
        self.barriers.pass(&mut self.watcher, asks, clock::now());
        if self.flush() == ThreadFlow::Stop {
            return Ok(ThreadFlow::Stop);
        }
        Ok(ThreadFlow::Go)
    }

    fn control(&mut self, ask: Ask) -> ThreadFlow {
        match ask {
            Ask::Stop => return ThreadFlow::Stop,
            // The sender may not wait for the answer any more.
            Ask::Status(reply) => {
                let asked = self.asks.len();
                let services = self.watcher.service_files(clock::now());
                let _ = reply.try_send(Counts { asked, services, ..self.watcher.counts() });
            }
            Ask::Sync(reply) => self.barriers.sync(reply, &self.watcher),
            Ask::Flush(id) => self.barriers.flush(id, &mut self.watcher, clock::now()),
            Ask::FlushService(id, directory) => {
                self.barriers.flush_service(id, directory, &mut self.watcher);
            }
            Ask::Focus(focus) => self.watcher.focus(focus),
            Ask::Examine(path) => self.watcher.answer(path, clock::now()),
            Ask::Walk(top) => self.watcher.walks.request(top),
            Ask::Ignore(ignored) => self.watcher.ignore(ignored),
            Ask::Rules(rules) => self.watcher.hot.follow(rules),
            Ask::ReportOpenDatabases => self.watcher.reports_open_databases = true,
            Ask::Services(own) => self.watcher.follow_services(own, clock::now()),
        }
        ThreadFlow::Go
    }

    fn take_asks(&mut self) {
        for _ in 0..ASKS_PER_TURN {
            match self.asks.try_recv() {
                Ok(ask) => drop(self.control(ask)),
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
            }
        }
    }

    /// Examines paths that are due until the time is over or the channel is full.
    fn look_for(&mut self, slice: Duration) {
        let end = clock::now() + slice;
        loop {
            let now = clock::now();
            if now >= end || !self.watcher.hand_on(now) {
                return;
            }
            self.watcher.report_deletions_complete();
            if self.flush() == ThreadFlow::Stop {
                return;
            }
            if !self.watcher.outbox.is_empty() {
                return;
            }
        }
    }

    /// Sends sightings while the channel has room.
    fn flush(&mut self) -> ThreadFlow {
        while let Some(sighting) = self.watcher.outbox.pop_front() {
            match self.sightings.try_send(sighting) {
                Ok(()) => {}
                Err(TrySendError::Full(sighting)) => {
                    self.watcher.outbox.push_front(sighting);
                    break;
                }
                Err(TrySendError::Disconnected(_)) => return ThreadFlow::Stop,
            }
        }
        ThreadFlow::Go
    }

    /// The longest time to sleep: zero while there is work.
    fn timeout(&self, now: Instant) -> Option<Duration> {
        if !self.watcher.outbox.is_empty() {
            return Some(FULL_RETRY);
        }
        if self.watcher.has_work() || !self.asks.is_empty() || !self.controls.is_empty() {
            return Some(Duration::ZERO);
        }
        let due = self.watcher.next_due().into_iter().chain(self.watcher.search_due()).min();
        due.map(|due| due.saturating_duration_since(now))
    }
}

impl Watcher {
    /// Whether a turn would have work without an event.
    fn has_work(&self) -> bool {
        if self.root_gone {
            return false;
        }
        self.fresh.has_work()
            || !self.read_ahead.is_empty()
            || self.walks.has_work() && self.dirty.owed_count() < crate::walk::WALK_MARKS_MAX
    }
}
