//! The watcher without its thread, on a simulated volume: the simulator calls the same steps in the
//! same order.

use std::time::Instant;

use pickbox_fs::Folder;
use pickbox_types::observation::Sighting;
use pickbox_types::observation::WatchRequest;

use crate::barriers::{Asks, Barriers};
use crate::events::Drained;
use crate::watcher::{Counts, WatchError, WatchOptions, Watcher};

/// Directory entries listed in one step.
const LIST_ENTRIES: usize = 4;

/// A watcher that is driven by the simulator.
#[derive(Debug)]
pub struct Steps {
    watcher: Watcher,
    barriers: Barriers,
}

impl Steps {
    /// As [`crate::Watch::new`].
    ///
    /// # Errors
    /// As [`crate::Watch::new`].
    pub fn new(folder: Folder, beside: Vec<Folder>, now: Instant) -> Result<Self, WatchError> {
        let watcher = Watcher::open(folder, beside, WatchOptions::default(), now)?;
        Ok(Self { watcher, barriers: Barriers::default() })
    }

    /// Handles a request of the engine.
    pub fn ask(&mut self, ask: WatchRequest, now: Instant) {
        match ask {
            WatchRequest::Examine(path) => self.watcher.answer(path, now),
            WatchRequest::Rescan(top) => self.watcher.walks.request(top),
            WatchRequest::Ignore(ignored) => self.watcher.ignore(ignored),
            WatchRequest::Rules(rules) => self.watcher.hot.follow(rules),
            WatchRequest::ReportOpenDatabases => self.watcher.reports_open_databases = true,
            WatchRequest::FlushService(id, directory) => {
                self.barriers.flush_service(id, directory, &mut self.watcher);
            }
            WatchRequest::Focus(focus) => self.watcher.focus(focus),
            WatchRequest::Services(own) => self.watcher.follow_services(own, now),
            WatchRequest::Flush(id) => self.barriers.flush(id, &mut self.watcher, now),
        }
    }

    /// Whether a sighting waits to be taken. The thread then takes no request and examines nothing.
    #[must_use]
    pub fn is_backed_up(&self) -> bool {
        !self.watcher.outbox.is_empty()
    }

    /// One turn, as in the thread: the queue always comes first. With `has_taken_asks` it goes on although their answers
    /// wait to be taken.
    ///
    /// # Errors
    /// When the queue cannot be read.
    pub fn turn(&mut self, now: Instant, has_taken_asks: bool) -> Result<(), WatchError> {
        while self.watcher.drain(now)? == Drained::More {}
        self.watcher.expire_moves(now);
        self.watcher.retry_unreadable(now);
        self.watcher.check_root(now)?;
        if has_taken_asks || !self.is_backed_up() {
            self.watcher.step_fresh(LIST_ENTRIES, now);
            self.watcher.hand_on(now);
            self.watcher.step_cut_marks(now);
            // The sightings are on their way by now, as in the thread: a store that keeps asking
            // must not keep a walk from its end.
            self.watcher.step_linked(now);
            self.watcher.step_walk(LIST_ENTRIES, now);
        }
        self.watcher.report_deletions_complete();
        // Requests come in order here, so those before a flush have been taken.
        self.barriers.pass(&mut self.watcher, Asks::Done, now);
        self.watcher.reached.take();
        Ok(())
    }

    /// Takes the oldest sighting.
    pub fn take(&mut self) -> Option<Sighting> {
        self.watcher.outbox.pop_front()
    }

    /// Whether it has reported all that it has noticed, and no flush waits for it.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let Watcher { source, dirty, outbox, walks, fresh, .. } = &self.watcher;
        dirty.len() + outbox.len() + walks.count() + fresh.len() == 0
            && self.watcher.cuts.len() == 0
            && source.unread_bytes() == 0
            && self.watcher.read_ahead.is_empty()
            && self.barriers.is_empty()
    }

    /// Whether it has directories to list.
    #[must_use]
    pub fn is_walking(&self) -> bool {
        self.watcher.walks.count() + self.watcher.fresh.len() > 0
    }

    /// The state of the watcher.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.watcher.counts()
    }
}
