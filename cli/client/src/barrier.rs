//! A wait or a flush that outlasts a restart of the daemon and an election. Both are safe to repeat.

use std::time::{Duration, Instant};

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node::Scope;
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::name::RelPath;

use crate::ask::with_client;

/// The pause before the node is asked again.
pub const PAUSE: Duration = Duration::from_millis(20);
/// The shortest timeout of a request.
pub const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The longest one.
pub const TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// What to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// The folder shows the changes up to this index, or else up to the latest.
    Wait(Option<Index>),
    /// The changes in the folder are committed.
    Flush,
}

impl Barrier {
    /// Waits for a path until a deadline.
    ///
    /// # Errors
    /// If the time runs out, or the node cannot deal with some files.
    pub fn pass(self, target: &Target, below: &RelPath, until: Instant) -> Result<(), CliError> {
        self.pass_within(target, below, until, TIMEOUT_MAX)
    }

    /// The same, but a node that works gets at most `timeout`.
    ///
    /// # Errors
    /// If the time runs out, or the node cannot deal with some files.
    pub fn pass_within(
        self,
        target: &Target,
        below: &RelPath,
        until: Instant,
        timeout: Duration,
    ) -> Result<(), CliError> {
        loop {
            let timeout =
                until.saturating_duration_since(clock::now()).min(timeout).max(TIMEOUT_MIN);
            let answer = with_client(target, |client| match self {
                Self::Wait(index) => client.wait(index, Scope::Here, below, timeout),
                Self::Flush => client.flush(below, timeout),
            });
            match answer {
                Err(error) if error.is_transient() && clock::now() < until => {
                    std::thread::sleep(PAUSE);
                }
                _ => return answer.map(drop),
            }
        }
    }
}

/// Whether an error code says that some files are not done.
#[must_use]
pub fn is_about_files(code: Code) -> bool {
    matches!(code, Code::Partial | Code::Blocked | Code::TimedOut)
}
