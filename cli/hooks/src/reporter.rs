//! The thread that keeps the daemon informed about a hook.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use pickbox_admin::client::Target;
use pickbox_base::exit::Exit;
use pickbox_base::threads::ThreadGroup;
use pickbox_client::hook_reports;
use pickbox_types::hook_status::{HookStatus, REPORT_EVERY_MS};

/// The pause before a report is repeated for a daemon that was not running.
const RETRY: Duration = Duration::from_millis(500);
/// Longer than a report can take.
const END: Duration = Duration::from_secs(6);

/// Sends each new status of a hook, and repeats the latest as a sign of life. The worker never waits for it.
#[derive(Debug)]
pub(super) struct HookReporter {
    latest: Arc<Mutex<HookStatus>>,
    wake: Sender<()>,
    threads: ThreadGroup,
}

impl HookReporter {
    pub(super) fn start(target: Target, first: HookStatus) -> io::Result<Self> {
        let latest = Arc::new(Mutex::new(first));
        let (wake, woken) = bounded(1);
        let (mut threads, shared) = (ThreadGroup::new(), Arc::clone(&latest));
        threads.start("hook-report", move || {
            report(&target, &shared, &woken);
            None
        })?;
        Ok(Self { latest, wake, threads })
    }

    pub(super) fn update(&self, status: HookStatus) {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if *latest != status {
            *latest = status;
            // A full channel wakes the thread just as well.
            let _ = self.wake.try_send(());
        }
    }

    /// Sends what is new, and ends the thread.
    pub(super) fn finish(self) {
        drop(self.wake);
        self.threads.join(END);
    }
}

fn report(target: &Target, latest: &Mutex<HookStatus>, woken: &Receiver<()>) {
    loop {
        let status = latest.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // A daemon of 0.2.0 refuses reports, and so does any daemon from a user with read-only rights.
        let pause = match hook_reports::send(target, &status) {
            Err(error) if error.exit() == Exit::Unreachable => RETRY,
            Err(_) if status.is_transient && !status.is_invalid() => Duration::from_mins(10),
            _ => Duration::from_millis(REPORT_EVERY_MS),
        };
        if woken.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
    }
}
