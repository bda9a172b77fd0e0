//! Keeps services from starting while their directories are half restored.
//!
//! A lock keeps out supervisors of every version and other restores, but ends with this process. So the record of the
//! service also gets an order that bars each start until the directory is whole again.

use std::sync::Arc;
use std::time::Duration;

use pickbox_admin::files::client::Client;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_client::moment::AtArgument;
use pickbox_client::services::change_service;
use pickbox_raft_core::ids::Index;
use pickbox_restore::ChangeReader;
use pickbox_restore::restore::LaterItems;
use pickbox_supervisor::{HeldLock, LockName};
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeQuery, ChangeScope};
use pickbox_types::restoring::JobMark;
use pickbox_types::services::ServiceAction;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;

use super::subject::SubjectService;
use crate::shared::file_requests::tokens;
use crate::shared::revert::hindrances::await_folder;
use crate::shared::revert::job::JobRun;
use crate::shared::revert::sending::{SendTerms, send_all};
use crate::shared::revert::summary::JobSummary;

const LOCK_TTL: Duration = Duration::from_secs(10);
/// The wait for an election, or for the lock of a restore that was killed.
const PATIENCE: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(200);

/// The services that one run keeps from starting.
pub(crate) struct StartBars<'a> {
    job: &'a JobRun<'a>,
    bars: Vec<StartBar>,
}

struct StartBar {
    service: SubjectService,
    /// `None` under a lock of the caller.
    lock: Option<HeldLock>,
}

impl<'a> StartBars<'a> {
    /// Bars the services. `terms` get the locks, and from now on a first Ctrl-C only ends the sending.
    pub(in crate::shared::revert) fn raise(
        job: &'a JobRun<'a>,
        node: &mut NodeClient,
        services: Vec<SubjectService>,
        terms: &mut SendTerms,
    ) -> Result<Self, CliError> {
        let bars = services.into_iter().map(|it| StartBar::lock(job, node, it));
        let bars = bars.collect::<Result<Vec<_>, _>>()?;
        terms.tokens.extend(bars.iter().flat_map(|it| &it.lock).map(HeldLock::token));
        if !bars.is_empty() {
            for signal in [SIGINT, SIGTERM] {
                flag::register_conditional_default(signal, Arc::clone(&terms.is_interrupted))
                    .and_then(|_| flag::register(signal, Arc::clone(&terms.is_interrupted)))
                    .map_err(CliError::local("Cannot handle signals"))?;
            }
        }
        bars.iter().try_for_each(|it| it.order(job, &ServiceAction::Restore(job.now)))?;
        Ok(Self { job, bars })
    }

    /// Lifts the bar of each directory that has got all its changes, or has been put back. Returns a sentence for each
    /// that is not as asked.
    pub(in crate::shared::revert) fn settle(
        self,
        node: &mut NodeClient,
        terms: SendTerms,
        summary: &mut JobSummary<'_>,
    ) -> Vec<String> {
        let Self { job, bars } = self;
        // With the same moment, this ends the failed job. With another hash, a later undo does not take it for its own work.
        let mark = terms.mark.map(|it| JobMark { command: !it.command, ..it });
        let terms = SendTerms { mark, is_interrupted: Arc::default(), ..terms };
        let (achieved, mut sentences) = (&mut summary.achieved, Vec::new());
        for bar in &bars {
            let (directory, title) = (bar.service.whole(job.now), bar.service.title(job));
            let has_failed = achieved.stopped.is_some()
                || achieved.missing.iter().any(|(it, _)| directory.has(it));
            let result = if has_failed { bar.roll_back(job, node, &terms) } else { Ok(()) };
            match result.and_then(|()| bar.order(job, &ServiceAction::Restored)) {
                Ok(()) if has_failed => {
                    summary.withheld.extend(achieved.done.extract_if(.., |it| it.path.is_within(directory.path)));
                    sentences.push(format!("{title} could not be restored whole, so it was put back as it was."));
                }
                Ok(()) => {}
                Err(error) => sentences.push(format!(
                    "{title} may be half restored: {error} The service {} start until you have run this again, or \
                     have taken it back:\n  {}",
                    if bar.service.record.is_some() { "does not" } else { "must not" },
                    bar.service.restore_command(job, bar.whole_at(job))
                )),
            }
        }
        sentences
    }
}

impl StartBar {
    /// Locks the directory, and makes sure that the plan still fits it.
    fn lock(
        job: &JobRun<'_>,
        node: &mut NodeClient,
        service: SubjectService,
    ) -> Result<Self, CliError> {
        let overtaken = || {
            let title = service.title(job);
            CliError::Cluster(format!(
                "Nothing was changed, because another program has just used {title}. Run this again."
            ))
        };
        let path = service.directory.clone();
        let lock = if is_locked_by_caller(node, &path)? {
            None
        } else {
            Some(
                HeldLock::try_take(&node.target, &LockName::Path(path.clone()), LOCK_TTL)?
                    .ok_or_else(overtaken)?,
            )
        };
        let query = ChangeQuery { path, since: Some(job.now), ..ChangeQuery::default() };
        match ChangeReader::new(query, ChangeScope::Files).read(&mut node.past(Freshness::Fresh))? {
            Some(_) => Err(overtaken()),
            None => Ok(Self { service, lock }),
        }
    }

    fn whole_at(&self, job: &JobRun<'_>) -> Index {
        self.service.torn_after().unwrap_or(job.now)
    }

    /// Changes the record, if there is one. Without the lock, the bar may be that of another restore by now.
    fn order(&self, job: &JobRun<'_>, action: &ServiceAction) -> Result<(), CliError> {
        if self.service.record.is_none() {
            return Ok(());
        }
        let until = clock::now() + PATIENCE;
        while clock::now() < until {
            if self.lock.as_ref().is_none_or(|it| clock::now() < it.safe_until()) {
                match change_service(job.session.target(), &self.service.directory, action.clone())
                {
                    Err(error) if error.is_transient() => {}
                    result => return result,
                }
            }
            std::thread::sleep(PAUSE);
        }
        Err(CliError::Cluster(
            "The cluster did not answer in time to keep the directory locked.".to_owned(),
        ))
    }

    /// Returns the directory to its last whole state.
    fn roll_back(
        &self,
        job: &JobRun<'_>,
        node: &mut NodeClient,
        terms: &SendTerms,
    ) -> Result<(), CliError> {
        let directory = self.service.whole(AtArgument::NOW.resolve(node, Freshness::Fresh)?.index);
        let plan =
            directory.plan(&mut node.watched_past(), self.whole_at(job), LaterItems::Remove)?;
        let mut achieved = send_all(node, &plan.tasks, terms);
        achieved.stopped.take().map_or(Ok(()), Err)?;
        let failure = match achieved.missing.first() {
            Some((change, why)) => Some(format!("cannot put back {}: {why}.", change.path)),
            None => await_folder(job, &achieved),
        };
        failure.map_or(Ok(()), |text| Err(CliError::Cluster(text)))
    }
}

/// The tokens of the locks that keep others from changing all of a directory.
fn locks_on(node: &mut NodeClient, directory: &RelPath) -> Result<Vec<Index>, CliError> {
    let locks = node.ask(Client::locks)?.into_iter();
    Ok(locks.filter(|it| it.path.overlaps(directory)).map(|it| it.token).collect())
}

/// Whether this command runs under a lock on the directory.
pub(super) fn is_locked_by_caller(
    node: &mut NodeClient,
    directory: &RelPath,
) -> Result<bool, CliError> {
    let own = tokens();
    Ok(!own.is_empty() && locks_on(node, directory)?.iter().any(|it| own.contains(it)))
}

/// Waits for the locks of others on the directory to end, and returns whether they have.
pub(crate) fn await_unlocked(node: &mut NodeClient, directory: &RelPath) -> Result<bool, CliError> {
    let (own, until) = (tokens(), clock::now() + PATIENCE);
    while !locks_on(node, directory)?.iter().all(|it| own.contains(it)) {
        if clock::now() >= until {
            return Ok(false);
        }
        std::thread::sleep(PAUSE);
    }
    Ok(true)
}
