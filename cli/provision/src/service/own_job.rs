//! Orders that a job gives to its own service. The end of the turn would kill the job, and with it the command.

use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_supervisor::CallingJob;
use pickbox_support::terminal::shell_word;
use pickbox_types::services::{ServiceRecord, TurnEnd};

use super::lookup::FoundService;

/// The error for a job that has ordered something that would kill it.
pub(super) fn refusal(label: &str) -> CliError {
    CliError::Cluster(format!(
        "Nothing was changed: this command runs in a job of the service {}, and would be killed with it. Start \
         `pickbox once` in another directory, or pass it --any-host.",
        shell_word(label)
    ))
}

/// Whether a job that began in the turn of `before` may go on. `now` is `None` if the cluster does not answer.
fn may_go_on(before: &ServiceRecord, now: Option<&ServiceRecord>) -> bool {
    let (Some(own), Some(last)) = (before.turns.last(), now.and_then(|it| it.turns.last())) else {
        // Without a majority, the lock runs out, and another host may take over.
        return false;
    };
    if last.node != own.node {
        // Another host has taken over, and the job's writes would be set aside.
        return false;
    }
    last.end != Some(TurnEnd::Lost)
}

impl FoundService {
    /// The job of the service that this process belongs to.
    fn calling_job(&self) -> Option<CallingJob> {
        CallingJob::find(&self.record.directory, || self.session.folder())
    }

    /// Fails if this process belongs to a job of the service.
    pub(super) fn refuse_own_job(&self) -> Result<(), CliError> {
        match self.calling_job() {
            Some(_) => Err(refusal(&self.record.label())),
            None => Ok(()),
        }
    }

    /// Stops the service, but not the job that this process belongs to.
    pub(super) fn stop_sparing_job(&self, timeout: Duration) -> Result<ServiceRecord, CliError> {
        let Some(job) = self.calling_job() else {
            return self.stop(timeout);
        };
        if !job.spare() {
            return Err(refusal(&self.record.label()));
        }
        let stopped = self.stop(timeout);
        let now = stopped.as_ref().ok().cloned().or_else(|| self.read().ok());
        // The supervisor has passed the job over meanwhile, also if it has lost its lock.
        if !may_go_on(&self.record, now.as_ref()) {
            say("pickbox: this host may have lost the lock of the service, so its job is ended.");
            job.end();
        }
        stopped
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::cuts::CutMode;
    use pickbox_types::services::{Turn, TurnPhase};

    use super::*;

    fn record(node: &str, end: Option<TurnEnd>) -> ServiceRecord {
        let turn = Turn {
            node: node.to_owned(),
            token: Index::new(1),
            began_ms: 0,
            phase: TurnPhase::Started,
            crashes: 0,
            end,
            ended_ms: None,
            is_sent: false,
            cuts: CutMode::default(),
            least_ttl_ms: 0,
        };
        ServiceRecord { turns: vec![turn], ..ServiceRecord::default() }
    }

    #[test]
    fn a_spared_job_goes_on_only_while_its_host_is_known_to_be_the_writer() {
        let before = record("web1", None);
        for (now, goes_on) in [
            (Some(record("web1", Some(TurnEnd::Stopped))), true),
            (Some(record("web1", None)), true),
            (Some(record("web1", Some(TurnEnd::Lost))), false),
            (Some(record("web2", Some(TurnEnd::Stopped))), false),
            (None, false),
        ] {
            assert_eq!(may_go_on(&before, now.as_ref()), goes_on, "{now:?}");
        }
    }
}
