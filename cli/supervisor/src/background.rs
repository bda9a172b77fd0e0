//! The requests that run beside the service. The main thread must not wait for the node, because it moves the guard's
//! deadline and passes signals on.

use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_client::ask::with_client;
use pickbox_client::barrier::Barrier;
use pickbox_client::services::{change_service, fetch_listed};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Freshness, Scope};
use pickbox_types::services::{ListedService, MoveFailure, ServiceAction};

use crate::machine::SendFailure;
use crate::signals::start_without_signals;

/// The pause between two readings of the record.
const READ_EVERY: Duration = Duration::from_millis(250);
/// The reports that wait for a node that does not answer. Further ones are dropped.
const REPORTS_MAX: usize = 16;
/// With so many tries, a report outlasts an election or a restart of the daemon.
const REPORT_TRIES: usize = 40;
/// How long a move waits for the other hosts before it stops the service.
const CATCH_UP: Duration = Duration::from_secs(30);

/// The directory of a service on its node.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    pub(crate) target: Target,
    pub(crate) path: RelPath,
}

/// The readings of all records. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct RecordFeed {
    pub(crate) readings: Receiver<Vec<ListedService>>,
    _alive: Sender<()>,
}

impl Directory {
    /// Starts the thread that sends reports.
    pub(crate) fn start_reporter(self) -> Result<Sender<ServiceAction>, CliError> {
        let (sender, reports) = bounded::<ServiceAction>(REPORTS_MAX);
        start_without_signals("report", move || {
            for report in reports {
                // The machine repeats what the record lacks, but cannot tell that for every report.
                for _ in 0..REPORT_TRIES {
                    match change_service(&self.target, &self.path, report.clone()) {
                        Err(error) if error.is_transient() => std::thread::sleep(READ_EVERY),
                        _ => break,
                    }
                }
            }
        })?;
        Ok(sender)
    }

    pub(crate) fn follow_record(self) -> Result<RecordFeed, CliError> {
        let ((sender, readings), (alive, ended)) = (unbounded(), bounded(0));
        start_without_signals("record", move || {
            let mut pause = Duration::ZERO;
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                if let Ok(records) = fetch_listed(&self.target, Freshness::Local) {
                    let _ = sender.send(records);
                }
                pause = READ_EVERY;
            }
        })?;
        Ok(RecordFeed { readings, _alive: alive })
    }

    /// Starts a flush. With [`Scope::All`], the other hosts then get some time to write the changes to their folders.
    pub(crate) fn send(self, scope: Scope, until: Instant) -> Receiver<Result<(), SendFailure>> {
        let (sender, result) = bounded(1);
        let of_thread = sender.clone();
        let started = start_without_signals("flush", move || {
            let sent =
                Barrier::Flush.pass(&self.target, &self.path, until).map_err(SendFailure::from);
            if scope == Scope::All && !sent.as_ref().is_err_and(|it| it.kind != MoveFailure::Open) {
                // This only shortens the time without a service.
                let _ = with_client(&self.target, |it| it.wait(None, scope, &self.path, CATCH_UP));
            }
            let _ = of_thread.send(sent);
        });
        if let Err(error) = started {
            let _ = sender.send(Err(error.into()));
        }
        result
    }
}
