//! `pickbox service restore`: stops a service, restores all its data, and starts it again.
//!
//! The restore is planned and checked twice: before the stop, so that nobody stops a service in vain, and after it, when
//! the directory no longer changes.

mod target;

use pickbox_admin::node::Freshness;
use pickbox_admin::{Code, rules};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_text};
use pickbox_base::text::{question, time_text};
use pickbox_client::ask::{ask_ok, fetch_status};
use pickbox_client::moment::AtArgument;
use pickbox_client::services::fetch_rules;
use pickbox_client::{NodeClient, Session, SharedFlags, find_service};
use pickbox_provision::service::{Downtime, RestoreService};
use pickbox_raft_core::ids::Index;
use pickbox_restore::Plan;
use pickbox_restore::restore::LaterItems;
use pickbox_restore::whole::WholeDirectory;
use pickbox_types::past::At;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, RuleChange};
use pickbox_types::services::ServiceOrder;
use pickbox_types::snapshots::SnapshotChange;
use pickbox_types::writers::Writer;

use self::target::RestoreTarget;
use crate::shared::lost_writes::await_standby;
use crate::shared::revert::hindrances::{Concern, Unsent};
use crate::shared::revert::job::{JobRequest, JobRun};
use crate::shared::revert::services::cuts::{CutServices, say_loss};
use crate::shared::revert::services::{LaterWrites, await_unlocked};

/// One run of the command.
struct ServiceRestore<'a> {
    arguments: &'a RestoreService,
    shared: &'a SharedFlags,
    session: &'a Session,
    target: RestoreTarget,
}

pub(crate) fn restore_service(
    arguments: &RestoreService,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let asked = super::moment(&arguments.at)?;
    let found = find_service(shared, &arguments.name, Freshness::Fresh)?;
    let target = RestoreTarget::new(&found, arguments)?;
    let run = ServiceRestore { arguments, shared, session: &found.session, target };
    let mut node = run.session.client()?;
    let mut job = run.begin_job(&mut node)?;
    let at = run.aim(&mut job, &mut node, &asked)?;
    let mut plan = run.plan(&mut node, at, job.now)?;
    run.show_directories(&mut node, &plan, at, job.now)?;
    say_loss(&mut node, &run.target.directory, &asked, &At::Index(at))?;
    let whole = WholeDirectory { path: &run.target.directory, now: job.now };
    if let Some(lost) = LaterWrites::of(run.session, whole, &plan) {
        say(format_args!("pickbox: the restore discards the later changes of {lost}"));
    }
    // This host may not be the writer yet, and the service sends its own changes when it stops.
    job.forget_unflushed();
    if arguments.dry_run {
        return job.finish(&mut node, plan, run.request(at, true));
    }
    job.rehearse(&mut node, &mut plan, &run.request(at, true))?;
    run.confirm()?;
    run.carry_out(at)
}

impl ServiceRestore<'_> {
    fn begin_job(&self, node: &mut NodeClient) -> Result<JobRun<'_>, CliError> {
        let directory = &self.target.directory;
        let command = self.target.scope.command(&self.arguments.at);
        let mut job = JobRun::begin((self.session, self.shared), node, directory, &[&command])?;
        job.no_past.take().map_or(Ok(job), Err)
    }

    /// The index that the moment means: that of an unfinished run, or else the nearest cut that is kept whole.
    fn aim(
        &self,
        job: &mut JobRun<'_>,
        node: &mut NodeClient,
        asked: &At,
    ) -> Result<Index, CliError> {
        let directory = &self.target.directory;
        let cut = CutServices::of(self.session).meant(node, directory, asked, Freshness::Fresh)?;
        let index = AtArgument(cut).resolve(node, Freshness::Fresh)?.index;
        job.aim(index.min(job.now), &self.arguments.at)?;
        let at = job.mark.after;
        if !directory.is_root() && node.ask(|client| client.entry_at(directory, at))?.is_none() {
            return Err(CliError::Cluster(format!(
                "Nothing was changed, because {} had no data in the folder at that moment. Choose a later one.",
                self.target.scope.name
            )));
        }
        Ok(at)
    }

    fn plan(&self, node: &mut NodeClient, at: Index, now: Index) -> Result<Plan, CliError> {
        let whole = WholeDirectory { path: &self.target.directory, now };
        let mut plan = whole.plan(&mut node.watched_past(), at, LaterItems::Remove)?;
        for data in &self.target.scope.except {
            let left = WholeDirectory { path: &data.path, now };
            if let ServiceOrder::Restoring { whole_at, .. } = self.target.order
                && !left
                    .plan(&mut node.watched_past(), whole_at, LaterItems::Remove)?
                    .tasks
                    .is_empty()
            {
                return Err(CliError::Cluster(format!(
                    "Nothing was changed: an unfinished restore has changed a part of {}, so that directory cannot be \
                     left out. Run this without that --except.",
                    data.word
                )));
            }
            left.withhold(&mut plan);
        }
        Ok(plan)
    }

    fn request(&self, at: Index, is_dry_run: bool) -> JobRequest<'_> {
        let RestoreTarget { directory, scope, .. } = &self.target;
        let command = scope.command(&format!("@{at}"));
        JobRequest {
            concern: Concern { top: directory, node: None, unsent: Unsent::All },
            nothing: format!("The data of {} is already as it was at that moment.", scope.name),
            later_command: command.clone(),
            command,
            shortfalls: Vec::new(),
            may_keep_later: false,
            is_dry_run,
            service: Some(scope),
        }
    }

    fn show_directories(
        &self,
        node: &mut NodeClient,
        plan: &Plan,
        at: Index,
        now: Index,
    ) -> Result<(), CliError> {
        // A kept cut can be older than the times that the past has.
        let moment = match AtArgument(At::Index(at)).resolve(node, Freshness::Local) {
            Ok(moment) => format!("{} (@{at})", time_text::local(moment.wall_ms)),
            Err(CliError::Refused { .. }) => format!("@{at}"),
            Err(error) => return Err(error),
        };
        say(format_args!(
            "pickbox: restoring the service {} to {moment}:\n{}",
            self.target.scope.name,
            self.target.directory_lines(self.session, plan, now).join("\n")
        ));
        Ok(())
    }

    fn confirm(&self) -> Result<(), CliError> {
        let text = if self.arguments.yes {
            return Ok(());
        } else if self.shared.json || !question::can_ask() {
            "Nothing was changed. To restore without a question, pass --yes."
        } else if question::agrees("Stop the service, restore it, and start it again?")? {
            return Ok(());
        } else {
            "Nothing was changed."
        };
        Err(CliError::Cluster(text.to_owned()))
    }

    fn carry_out(&self, at: Index) -> Result<Exit, CliError> {
        let name = &self.target.scope.name;
        let again = self.target.scope.command(&format!("@{at}"));
        let again = self.session.suggestion(self.shared, &again);
        say(format_args!("pickbox: stopping {name}. If this is interrupted, run: {again}"));
        let downtime = Downtime::begin(self.arguments, self.shared)?;
        let restored = self.restore_stopped(at);
        let is_done = matches!(restored, Ok(Exit::Ok));
        // A failed restore leaves the data whole or the service barred, so a service that ran can go on in the first case.
        if !is_done && !downtime.has_interrupted_service().unwrap_or(false) {
            say(format_args!("pickbox: {name} stays stopped."));
            return restored;
        }
        match (downtime.end(), restored) {
            (Ok(record), restored) => {
                if let Some(turn) = record.running().filter(|_| !self.shared.json) {
                    show_text(&format!("{name} runs on {}.\n", turn.node))?;
                }
                restored
            }
            (Err(error), Ok(_)) => Err(error),
            (Err(later), Err(error)) => {
                say(format_args!("pickbox: {later}"));
                Err(error)
            }
        }
    }

    fn restore_stopped(&self, at: Index) -> Result<Exit, CliError> {
        let mut node = self.session.client()?;
        self.become_writer(&mut node)?;
        // The history could otherwise thin out the cut that takes this restore back.
        if !CutServices::of(self.session).is_empty() {
            node.ask(|client| client.change_snapshots(SnapshotChange::KeepCuts))?;
        }
        let mut job = self.begin_job(&mut node)?;
        job.aim(at, &format!("@{at}"))?;
        let plan = self.plan(&mut node, at, job.now)?;
        job.finish(&mut node, plan, self.request(at, false))
    }

    /// Only the writer may change the directory. The stopped service has sent all its changes, so any host can become that.
    fn become_writer(&self, node: &mut NodeClient) -> Result<(), CliError> {
        let directory = &self.target.directory;
        let host = fetch_status(self.session.target())?.node_id;
        let rules = fetch_rules(self.session.target())?;
        if rules.writers().any(|(path, writer)| path == *directory && writer.node == host) {
            return Ok(());
        }
        // Changes that were made here meanwhile must be set aside, and not sent.
        await_standby(self.session, directory)?;
        await_unlocked(node, directory)?;
        let pattern = Pattern::of_path(directory).ok_or_else(|| CliError::Refused {
            code: Code::NotWriter,
            text: format!("no rule can name {directory}, so run this on the service's last host"),
        })?;
        let writer = Assignment::Writer(Writer { node: host, lock: None });
        ask_ok(self.session.target(), &rules::line(&RuleChange::Set(pattern, vec![writer])))
            .map(drop)
    }
}
