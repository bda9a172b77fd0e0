//! Work on a database, a cut or a patch that may take minutes, while the thread that wants it has to go on.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};

/// Wakes a thread when a job is done. A paused service cannot wait for the next tick.
#[derive(Debug)]
pub(crate) struct Bell {
    ring: Sender<()>,
    pub(crate) heard: Receiver<()>,
}

impl Default for Bell {
    fn default() -> Self {
        let (ring, heard) = bounded(1);
        Self { ring, heard }
    }
}

impl Bell {
    /// A function that rings it. A bell that is ringing already is enough.
    pub(crate) fn ringer(&self) -> impl FnOnce() + Send + use<> {
        let ring = self.ring.clone();
        move || _ = ring.try_send(())
    }
}

type DeferredJob = Box<dyn FnOnce() + Send>;

/// Jobs that would get threads of their own. A simulation has one thread, so it runs each when its seed says so.
#[derive(Clone, Default)]
pub struct DeferredJobs(Arc<Mutex<Vec<DeferredJob>>>);

impl fmt::Debug for DeferredJobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DeferredJobs").field(&self.count()).finish()
    }
}

impl DeferredJobs {
    fn waiting(&self) -> MutexGuard<'_, Vec<DeferredJob>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of jobs that wait.
    #[must_use]
    pub fn count(&self) -> usize {
        self.waiting().len()
    }

    /// Runs the job at this position among those that wait, if there is one.
    pub fn run(&self, position: usize) {
        let mut waiting = self.waiting();
        if position < waiting.len() {
            let job = waiting.remove(position);
            drop(waiting);
            job();
        }
    }

    pub(crate) fn start<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Background<T> {
        let (done, result) = bounded(1);
        self.waiting().push(Box::new(move || drop(done.send(job()))));
        Background(result)
    }
}

/// A job on a thread of its own.
#[derive(Debug)]
pub(crate) struct Background<T>(Receiver<T>);

impl<T: Send + 'static> Background<T> {
    /// Starts a job. If there is no thread to be had, it is done at once.
    pub(crate) fn start<F: FnOnce() -> T + Send + 'static>(job: F) -> Self {
        Self::start_then(job, || {})
    }

    /// The same, and calls `then` on that thread once the result can be taken.
    pub(crate) fn start_then<F: FnOnce() -> T + Send + 'static>(
        job: F,
        then: impl FnOnce() + Send + 'static,
    ) -> Self {
        let ((give, given), (done, result)) = (bounded::<F>(1), bounded(1));
        let work = move || {
            if given.recv().is_ok_and(|job| done.send(job()).is_ok()) {
                then();
            }
        };
        drop(std::thread::Builder::new().name("background".to_owned()).spawn(work));
        give.send(job).map_or_else(|unsent| Self::done(unsent.into_inner()()), |()| Self(result))
    }

    /// A job that has this result already.
    pub(crate) fn done(value: T) -> Self {
        let (done, result) = bounded(1);
        drop(done.send(value));
        Self(result)
    }

    /// Takes the result, if it comes within this time.
    pub(crate) fn result(&self, patience: Duration) -> Option<T> {
        self.0.recv_timeout(patience).ok()
    }
}
