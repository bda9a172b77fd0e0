//! The only place that starts threads. Each has a name, and the owner of a group joins its threads.

use std::io;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, unbounded};
use pickbox_support::clock;

/// The end of a thread. `failure` is `None` if all was well.
#[derive(Debug)]
pub struct Ended {
    /// The name of the thread.
    pub name: &'static str,
    /// What went wrong.
    pub failure: Option<String>,
}

/// The threads of a daemon.
#[derive(Debug)]
pub struct ThreadGroup {
    threads: Vec<(&'static str, JoinHandle<()>)>,
    // Each thread sends one message at most, so their number is the bound.
    endings: (Sender<Ended>, Receiver<Ended>),
}

impl Default for ThreadGroup {
    fn default() -> Self {
        Self::new()
    }
}

impl ThreadGroup {
    /// A group without threads.
    #[must_use]
    pub fn new() -> Self {
        Self { threads: Vec::new(), endings: unbounded() }
    }

    /// Starts a thread. `body` returns what went wrong, if anything.
    ///
    /// # Errors
    /// If the system refuses another thread.
    pub fn start(
        &mut self,
        name: &'static str,
        body: impl FnOnce() -> Option<String> + Send + 'static,
    ) -> io::Result<()> {
        let endings = self.endings.0.clone();
        let thread = Builder::new().name(name.to_owned()).spawn(move || {
            let failure = body();
            // The receiver is gone once the daemon has ended.
            let _ = endings.send(Ended { name, failure });
        })?;
        self.threads.push((name, thread));
        Ok(())
    }

    /// Receives the end of each thread.
    #[must_use]
    pub fn endings(&self) -> &Receiver<Ended> {
        &self.endings.1
    }

    /// Joins all threads that end within `patience`. The others are logged and left behind, since the process
    /// is about to end (checklist 140).
    pub fn join(self, patience: Duration) {
        let until = clock::now() + patience;
        for (name, thread) in self.threads {
            if !wait(&thread, until) {
                log::warn!("event=left_behind thread={name}");
                continue;
            }
            if thread.join().is_err() {
                log::error!("event=thread_panicked thread={name}");
            }
        }
    }
}

/// Starts a thread that nobody joins, for work that may never end and may be cut off at any point.
///
/// # Errors
/// If the system refuses another thread.
pub fn start_detached(name: &str, body: impl FnOnce() + Send + 'static) -> io::Result<()> {
    Builder::new().name(name.to_owned()).spawn(body).map(drop)
}

fn wait(thread: &JoinHandle<()>, until: Instant) -> bool {
    while !thread.is_finished() {
        if clock::now() >= until {
            return false;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    true
}
