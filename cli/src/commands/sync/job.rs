//! The work of `sync` in one folder.

use std::time::{Duration, Instant};

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::show;
use pickbox_client::Session;
use pickbox_client::ask::Output;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;

use super::still_ignored;
use crate::shared::path_reports;
use crate::shared::waiting::{Receivers, flush_with_progress, show_index};

/// Who must get the changes, and by when.
#[derive(Clone, Copy, Debug)]
pub(super) struct SyncJob {
    pub(super) receivers: Receivers,
    pub(super) started: Instant,
    pub(super) timeout: Duration,
}

impl SyncJob {
    /// Flushes a path and waits for the receivers. Returns the index that they have.
    pub(super) fn run(self, session: &Session, below: &RelPath) -> Result<u64, CliError> {
        let Self { receivers, started, timeout } = self;
        let index = flush_with_progress(session.target(), below, timeout)?;
        let now = clock::now();
        // Without any time, the node could not even say who is late.
        let left = (started + timeout).saturating_duration_since(now).max(Duration::from_secs(1));
        let index = receivers.wait(session.target(), (Some(index), below), (now, left))?;
        still_ignored::check(session.target(), below, index, now + left)?;
        if !below.is_root()
            && let Some(file) = path_reports::ignored_by(session.target(), below)
        {
            return Err(CliError::Cluster(format!(
                "{} is not replicated, because a rule in {} ignores it. `pickbox why {}` shows the rule.",
                shell_word(below.as_bytes()),
                shell_word(file),
                session.word(below)
            )));
        }
        Ok(index)
    }

    /// Reports success.
    pub(super) fn show(
        self,
        index: u64,
        below: &RelPath,
        output: Output,
    ) -> Result<Exit, CliError> {
        match output {
            Output::Json => show_index(index, true),
            Output::People => {
                show(self.receivers.sentence(Some(index), below).as_bytes()).map(|()| Exit::Ok)
            }
        }
    }
}
