//! What other threads tell the worker of a hook: changes, and the order to stop.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pickbox_support::clock;

use crate::backlog::{Backlog, HookBatch};
use crate::hook::HookJob;

/// The order to end a worker.
#[derive(Clone, Copy, Debug)]
pub struct StopOrder {
    /// A command that still runs then is ended.
    pub deadline: Instant,
    /// Whether the hook ceases to exist, so that it must leave nothing behind in the cluster.
    pub is_final: bool,
}

#[derive(Debug)]
struct Mail {
    backlog: Backlog,
    stop: Option<StopOrder>,
}

/// The state that the threads of one hook share.
#[derive(Debug)]
pub(super) struct HookInbox {
    mail: Mutex<Mail>,
    changed: Condvar,
}

impl HookInbox {
    pub(super) fn new(job: &HookJob) -> Self {
        let mail = Mail { backlog: Backlog::new(job), stop: None };
        Self { mail: Mutex::new(mail), changed: Condvar::new() }
    }

    fn mail(&self) -> MutexGuard<'_, Mail> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads or changes the backlog, and wakes the worker.
    pub(super) fn with_backlog<T>(&self, work: impl FnOnce(&mut Backlog) -> T) -> T {
        let result = work(&mut self.mail().backlog);
        self.changed.notify_all();
        result
    }

    /// Orders the worker to end. The first order counts.
    pub(super) fn stop(&self, order: StopOrder) {
        self.mail().stop.get_or_insert(order);
        self.changed.notify_all();
    }

    pub(super) fn stop_order(&self) -> Option<StopOrder> {
        self.mail().stop
    }

    /// Waits for this long. Returns false, and sooner, if the worker is to end.
    pub(super) fn rest(&self, duration: Duration) -> bool {
        let waited = self.changed.wait_timeout_while(self.mail(), duration, |it| it.stop.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.stop.is_none()
    }

    /// Takes the work of a run that is due. If there is none, it waits until one may be, or at most this long.
    pub(super) fn next_batch(&self, patience: Duration) -> Option<HookBatch> {
        let (mut mail, now) = (self.mail(), clock::now());
        if mail.stop.is_some() {
            return None;
        }
        let batch = mail.backlog.begin(now);
        if batch.is_none() {
            let left =
                mail.backlog.due().map_or(patience, |due| due.saturating_duration_since(now));
            drop(self.changed.wait_timeout(mail, left.min(patience)));
        }
        batch
    }
}
