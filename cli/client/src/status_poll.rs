//! Asks a node for its status again and again, also across a restart of its daemon.

use std::time::{Duration, Instant};

use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_admin::node_report::Reached;
use pickbox_base::exit::CliError;
use pickbox_support::clock;

use crate::ask::{PATIENCE, with_client};

/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the daemon may be gone if the poll has no deadline.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// The least time for one report. A node waits a second for the others.
const ANSWER_MIN: Duration = Duration::from_secs(5);
/// How long a daemon that is back gets to reach the others, before they count as offline.
const RECONNECT: Duration = Duration::from_secs(5);

/// The reports of a node that has answered before.
#[derive(Debug)]
pub struct StatusPoll<'a> {
    target: &'a Target,
    deadline: Option<Instant>,
    next_at: Instant,
    failed_at: Option<Instant>,
}

impl<'a> StatusPoll<'a> {
    /// A poll that waits for an absent daemon until the deadline, or else for `OUTAGE_MAX` at a time.
    #[must_use]
    pub fn new(target: &'a Target, deadline: Option<Instant>) -> Self {
        Self { target, deadline, next_at: clock::now(), failed_at: None }
    }

    /// Whether the deadline has passed.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= clock::now())
    }

    /// Whether the daemon has been gone, so that it may have lost what it keeps in memory.
    #[must_use]
    pub fn was_interrupted(&self) -> bool {
        self.failed_at.is_some()
    }

    /// The first report at once, and each further one after a pause.
    ///
    /// # Errors
    /// If the node refuses, or stays away for too long.
    pub fn next_report(&mut self) -> Result<StatusReport, CliError> {
        let until = self.deadline.unwrap_or_else(|| clock::now() + OUTAGE_MAX);
        loop {
            std::thread::sleep(self.next_at.saturating_duration_since(clock::now()));
            let timeout = until.saturating_duration_since(clock::now()).clamp(ANSWER_MIN, PATIENCE);
            let answer = with_client(self.target, |client| client.status(timeout));
            let now = clock::now();
            self.next_at = now + PAUSE;
            let is_just_back = self.failed_at.is_some_and(|at| now < at + RECONNECT);
            match answer {
                _ if until <= now => return answer,
                Err(error) if error.is_transient() => self.failed_at = Some(now),
                Ok(report) if is_just_back && !has_reconnected(&report) => {}
                _ => return answer,
            }
        }
    }
}

fn has_reconnected(report: &StatusReport) -> bool {
    report.is_live && report.nodes.iter().all(|node| node.reached == Reached::Yes)
}

#[cfg(test)]
mod tests {
    use std::io::{Write, read_to_string};
    use std::net::TcpListener;

    use pickbox_admin::Code;

    use super::*;

    #[test]
    fn a_restart_is_outlasted_and_a_refusal_is_not() {
        let daemon = TcpListener::bind("127.0.0.1:0").unwrap();
        let target = daemon.local_addr().unwrap().into();
        let serve = move || {
            for answer in ["ERROR stopping: a\n", "", "ERROR starting: b\n", "ERROR denied: c\n"] {
                let (mut client, _) = daemon.accept().unwrap();
                read_to_string(&client).unwrap();
                client.write_all(answer.as_bytes()).unwrap();
            }
        };
        std::thread::Builder::new().spawn(serve).unwrap();
        let mut poll = StatusPoll::new(&target, None);
        assert_eq!(poll.next_report().unwrap_err().code(), Some(Code::Denied));
        assert!(poll.was_interrupted());
    }
}
