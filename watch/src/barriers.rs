//! Requests that are answered when everything written before them has been reported.

use std::time::Instant;

use crossbeam_channel::Sender;
use pickbox_types::name::RelPath;
use pickbox_types::observation::Question;

use crate::services::ServiceFlush;
use crate::watcher::Watcher;

/// The barriers that are not passed yet.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    of_folder: Vec<Barrier>,
    of_services: Vec<ServiceFlush>,
}

/// Whether paths that the store asked for are still to be taken. A barrier waits for them too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asks {
    Waiting,
    Done,
}

/// A barrier: first all new directories must be walked, then all marks be reported.
#[derive(Debug)]
struct Barrier {
    /// The first sweep that begins after it.
    sweep: u64,
    noted_up_to: Option<u64>,
    /// The last walk whose marks were made due for it.
    hurried_walk: Option<u64>,
    reply: Waiter,
}

/// The receiver of the answer.
#[derive(Debug)]
enum Waiter {
    Caller(Sender<()>),
    Flush(Question),
}

impl Barriers {
    /// Adds an [`Ask::Sync`](crate::Ask::Sync).
    pub(crate) fn sync(&mut self, reply: Sender<()>, watcher: &Watcher) {
        self.push(Waiter::Caller(reply), watcher);
    }

    /// Adds an [`Ask::Flush`](crate::Ask::Flush).
    pub(crate) fn flush(&mut self, id: Question, watcher: &mut Watcher, now: Instant) {
        watcher.walk_soon(now);
        self.push(Waiter::Flush(id), watcher);
    }

    /// Adds an [`Ask::FlushService`](crate::Ask::FlushService).
    pub(crate) fn flush_service(
        &mut self,
        id: Question,
        directory: RelPath,
        watcher: &mut Watcher,
    ) {
        self.of_services.push(ServiceFlush::begin(id, directory, watcher));
    }

    fn push(&mut self, reply: Waiter, watcher: &Watcher) {
        let sweep = watcher.walks.next_sweep_number();
        self.of_folder.push(Barrier { sweep, noted_up_to: None, hurried_walk: None, reply });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.of_folder.is_empty() && self.of_services.is_empty()
    }

    /// Hurries what flushes wait for, and answers the barriers that are passed.
    pub(crate) fn pass(&mut self, watcher: &mut Watcher, asks: Asks, now: Instant) {
        self.of_services.retain_mut(|flush| !flush.pass(watcher, asks, now));
        if self.is_empty() || !watcher.outbox.is_empty() {
            return;
        }
        if self.of_folder.iter().any(|barrier| matches!(barrier.reply, Waiter::Flush(_))) {
            watcher.dirty.hurry_deletes(now);
            watcher.walks.hurry();
        }
        self.of_folder.retain_mut(|barrier| {
            // A walk ends only when its marks are reported, also those of temporary names.
            if let (Waiter::Flush(_), None, Some(walk)) =
                (&barrier.reply, barrier.noted_up_to, watcher.walks.listed_at())
                && barrier.hurried_walk.replace(walk) != Some(walk)
            {
                watcher.dirty.hurry_all(now);
            }
            let walked = asks == Asks::Done && watcher.is_walked_up_to(barrier.sweep);
            if walked && barrier.noted_up_to.is_none() {
                if matches!(barrier.reply, Waiter::Flush(_)) {
                    watcher.dirty.hurry_all(now);
                }
                barrier.noted_up_to = Some(watcher.dirty.next_id());
            }
            let passed = barrier.noted_up_to.filter(|id| watcher.dirty.is_settled_before(*id));
            match (passed, &barrier.reply) {
                (Some(_), Waiter::Caller(reply)) => drop(reply.try_send(())),
                (Some(id), Waiter::Flush(flush)) => watcher.flushed(*flush, id),
                (None, _) => {}
            }
            passed.is_none()
        });
    }
}
