//! Work on a database or a cut that may take minutes, while the engine has to go on.

use std::time::Duration;

use crossbeam_channel::{Receiver, bounded};

/// A job on a thread of its own.
#[derive(Debug)]
pub(in crate::engine) struct Background<T>(Receiver<T>);

impl<T: Send + 'static> Background<T> {
    /// Starts a job. If there is no thread to be had, it is done at once.
    pub(in crate::engine) fn start<F: FnOnce() -> T + Send + 'static>(job: F) -> Self {
        let ((give, given), (done, result)) = (bounded::<F>(1), bounded(1));
        let work = move || given.recv().is_ok_and(|job| done.send(job()).is_ok());
        drop(std::thread::Builder::new().name("background".to_owned()).spawn(work));
        give.send(job).map_or_else(|unsent| Self::done(unsent.into_inner()()), |()| Self(result))
    }

    /// A job that has this result already.
    pub(in crate::engine) fn done(value: T) -> Self {
        let (done, result) = bounded(1);
        drop(done.send(value));
        Self(result)
    }

    /// Takes the result, if it comes within this time.
    pub(in crate::engine) fn result(&self, patience: Duration) -> Option<T> {
        self.0.recv_timeout(patience).ok()
    }
}
