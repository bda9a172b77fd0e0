//! `pickbox service move`, `stop` and `start`: each gives an order, and waits until the supervisors have carried it out.

use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::service_words::{failed_move_words, trouble_words};
use pickbox_base::exit::CliError;
use pickbox_base::text::duration;
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_client::SharedFlags;
use pickbox_client::ask::fetch_status;
use pickbox_client::services::{change_service, fetch_listed, fetch_service};
use pickbox_support::clock;
use pickbox_support::terminal::{escaped, shell_word};
use pickbox_types::node_status::NodeStatus;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{
    MoveFailure, ServiceAction, ServiceDetails, ServiceOrder, ServiceRecord, Turn, TurnEnd,
    TurnPhase,
};
use pickbox_types::writers::WriterStatus;

use super::failed_turn;
use super::lookup::{FoundService, find};

/// The default of `--timeout`.
pub(super) const TIMEOUT: Duration = Duration::from_mins(10);
/// The pause between two looks at the record.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The time for a supervisor to report, or to stand by again after its turn.
const REACTION: Duration = Duration::from_secs(10);
/// A service counts as started when it has not failed for so long.
pub(super) const SETTLING: Duration = Duration::from_secs(2);

/// Move a service to one of its standbys. Its changes are sent first, and nothing is lost. If they cannot be sent, the
/// service stays where it is.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "move")]
pub(super) struct MoveService {
    /// the name, a data directory or the directory of the service
    #[argh(positional)]
    name: String,

    /// the host that is to run it
    #[argh(positional, arg_name = "host")]
    node: String,

    /// how long to wait (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,
}

/// Stop a service, and keep it stopped on all hosts, also after a reboot. If a job of the service under `pickbox once`
/// runs this command, that job goes on.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "stop")]
pub(super) struct StopService {
    /// the name, a data directory or the directory of the service
    #[argh(positional)]
    name: String,

    /// how long to wait (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,
}

/// Start a stopped service, on its last host if possible. This also clears the problems about hosts on which it failed.
/// If `pickbox status` says that no reachable host has its last cut, it goes on from the newest cut that this host has
/// whole, without the later changes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "start")]
pub(super) struct StartService {
    /// the name, a data directory or the directory of the service
    #[argh(positional)]
    name: String,

    /// how long to wait (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,

    /// start it with its directory as it is, although a restore of that directory has not finished
    #[argh(switch)]
    force: bool,
}

impl MoveService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        show(&find(shared, &self.name)?.move_to(&self.node, self.timeout)?, shared)
    }
}

impl StopService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        show(&find(shared, &self.name)?.stop_sparing_job(self.timeout)?, shared)
    }
}

impl StartService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        let service = find(shared, &self.name)?;
        if self.force {
            service.order(ServiceAction::Restored)?;
        }
        service.fall_back_if_stranded()?;
        service.warn_of_awaited_changes();
        show(&service.start(self.timeout)?, shared)
    }
}

fn show(record: &ServiceRecord, shared: &SharedFlags) -> Result<(), CliError> {
    let name = record.label();
    match (record.running(), record.turns.last()) {
        _ if shared.json => show_json(record),
        (Some(turn), _) => show_text(&format!("{name} runs on {}.\n", turn.node)),
        (None, Some(turn)) => {
            show_text(&format!("{name} is stopped. Only {} may change its data.\n", turn.node))
        }
        (None, None) => show_text(&format!("{name} is stopped.\n")),
    }
}

pub(super) fn after(time: Duration) -> Instant {
    clock::now() + time.min(Duration::from_hours(24))
}

impl FoundService {
    /// Stops the service, and waits until all its changes are in the log.
    pub(super) fn stop(&self, timeout: Duration) -> Result<ServiceRecord, CliError> {
        self.refuse_own_job()?;
        self.order(ServiceAction::Stop)?;
        let is_over =
            |it: &ServiceRecord| Ok(it.running().is_none() || it.order != ServiceOrder::Stop);
        if let Some(turn) = self.watch(after(timeout), is_over)?.running() {
            return Err(self.failure(&format!(
                "still runs on {}. `pickbox service list` shows its state",
                turn.node
            )));
        }
        let record = self.watch(after(REACTION), |it| Ok(it.unsent().is_none()))?;
        match record.unsent() {
            _ if !matches!(record.order, ServiceOrder::Stop | ServiceOrder::Restoring { .. }) => {
                Err(self.failure("got another order meanwhile"))
            }
            Some(turn) => Err(self.failure(&format!(
                "is stopped, but {} has not sent all its changes. `pickbox status` shows why",
                turn.node
            ))),
            None => Ok(record),
        }
    }

    /// Returns the service to an earlier cut, if the status of this host advises that. Only the admin's own command may
    /// accept this loss, so it is no part of [`Self::start`].
    fn fall_back_if_stranded(&self) -> Result<(), CliError> {
        // Without a status, a stranded service merely stays down, and any other must still start.
        let Ok(report) = fetch_status(self.session.target()) else { return Ok(()) };
        let directory = WriterStatus::directory_text(&self.record.directory);
        let directory = escaped(&directory);
        let own = report.nodes.iter().find(|it| it.node_id == report.node_id);
        let alarms = own.and_then(|it| it.vitals.as_ref()).map(NodeStatus::alarms);
        if !alarms.iter().flatten().any(|it| it.stranded_directory() == Some(&*directory)) {
            return Ok(());
        }
        self.order(ServiceAction::FallBack(None))?;
        let name = shell_word(self.record.label());
        say(format_args!(
            "Warning: no reachable host has the last cut of {name}, so it goes on from the newest cut that {} has \
             whole. If a host returns with the last cut, `pickbox export {name} --at @{} --to DIR` gets its data.",
            report.node_id, report.applied_index
        ));
        Ok(())
    }

    /// Says what a start gives up, if the standbys are waiting for the last writer.
    fn warn_of_awaited_changes(&self) {
        if let Some(Turn { node, end: Some(_), .. }) = self.record.awaited_turn() {
            say(format_args!(
                "Warning: only {node} has the last changes of {}. Unless it sends them now, a standby goes on without them.",
                shell_word(self.record.label())
            ));
        }
    }

    /// Starts the service, and waits until it runs.
    pub(super) fn start(&self, timeout: Duration) -> Result<ServiceRecord, CliError> {
        let before = self.read()?;
        self.order(ServiceAction::Start)?;
        self.await_start(&before, after(timeout))
    }

    /// Moves the service, and waits until it runs on the node.
    pub(super) fn move_to(&self, node: &str, timeout: Duration) -> Result<ServiceRecord, CliError> {
        let warn = |text: &String| say(format_args!("Warning: {text}"));
        let warning = self.settings_warning(node).inspect(warn);
        let moved = self.carry_out_move(node, timeout);
        // A change just before the move may have been reported only since.
        if warning.is_none() {
            self.settings_warning(node).inspect(warn);
        }
        moved
    }

    fn carry_out_move(&self, node: &str, timeout: Duration) -> Result<ServiceRecord, CliError> {
        let until = after(timeout);
        self.refuse_own_job()?;
        let before = self.require_standby(node)?;
        self.order(ServiceAction::Move(node.to_owned()))?;
        let is_moving = |it: &ServiceRecord| matches!(it.order, ServiceOrder::Move { .. });
        let record = self.watch(until, |it| Ok(!is_moving(it)))?;
        if is_moving(&record) {
            // It must not move later, when nobody expects it.
            let stay = record.turns.last().map(|turn| ServiceAction::Move(turn.node.clone()));
            self.order(stay.unwrap_or(ServiceAction::Start))?;
            return Err(self.failure(
                "has not moved in time, so the move is cancelled. Pass a longer --timeout",
            ));
        }
        let record = self.await_start(&before, until.max(after(REACTION)))?;
        match (record.running(), record.move_failure) {
            (Some(turn), _) if turn.node == node => Ok(record),
            (Some(turn), Some(why)) => Err(self.failure(&format!(
                "was not moved to {node}, and runs on {}, because {}{}",
                turn.node,
                failed_move_words(&record).unwrap_or_default(),
                self.detail(why, &turn.node).map_or_default(|text| format!(" ({text})"))
            ))),
            _ => Err(self.failure(&format!(
                "does not run on {node}. `pickbox service list` shows its state"
            ))),
        }
    }

    /// What the writer says about the changes that it has not sent.
    fn detail(&self, why: MoveFailure, writer: &str) -> Option<String> {
        let nodes = fetch_status(self.session.target()).ok()?.nodes;
        let status = nodes.into_iter().find(|it| it.node_id == writer)?.vitals?;
        if why == MoveFailure::NotTaken { None } else { status.waits }
    }

    /// Waits until the service runs. It is an error if it fails in a turn that `before` does not show as ended.
    pub(super) fn await_start(
        &self,
        before: &ServiceRecord,
        until: Instant,
    ) -> Result<ServiceRecord, CliError> {
        let (mut settled_at, mut hopeless_at) = (after(SETTLING), after(REACTION));
        let mut has_settled = false;
        let mut has_explained = false;
        let record = self.watch(until, |record| {
            self.check_turns(before, record)?;
            // A start may take minutes before it is given up.
            if !has_explained && let Some(words) = failed_turn::delay(self, record) {
                say(format_args!("Waiting: {} {words}.", shell_word(record.label())));
                has_explained = true;
            }
            match record.running() {
                _ if record.order.bar().is_some() => {
                    return Err(self.failure("was stopped meanwhile"));
                }
                Some(turn) if self.is_up(turn) => {
                    has_settled = clock::now() >= settled_at;
                }
                _ => settled_at = after(SETTLING),
            }
            if record.running().is_some() || !self.standbys().is_ok_and(|all| all.is_empty()) {
                hopeless_at = after(REACTION);
            }
            Ok(has_settled || clock::now() >= hopeless_at)
        })?;
        if !has_settled {
            if let Some(words) = failed_turn::delay(self, &record) {
                return Err(self.failure(&words));
            }
            return Err(self.failure("has not started yet. It starts when a host can run it; `pickbox status` shows what is missing"));
        }
        Ok(record)
    }

    /// Whether the service has started in a turn, and answers if it has a check.
    fn is_up(&self, turn: &Turn) -> bool {
        let Ok(condition) = self.details().map(|it| it.condition_on(&turn.node)) else {
            return false;
        };
        match turn.phase {
            _ if condition.has_check && condition.ailment.is_some_and(|it| it.is_failure) => false,
            TurnPhase::Claimed => !condition.has_check,
            TurnPhase::Starting => false,
            TurnPhase::Started => true,
        }
    }

    fn check_turns(&self, before: &ServiceRecord, now: &ServiceRecord) -> Result<(), CliError> {
        for turn in now.turns.iter().filter(|turn| turn.end != Some(TurnEnd::Moved)) {
            let former = before.turns.iter().find(|it| it.token == turn.token);
            let has_failed =
                matches!(turn.end, Some(TurnEnd::Failed(_) | TurnEnd::FailedToStart(_)));
            let has_crashed = turn.crashes > former.map_or(0, |it| it.crashes);
            if former.is_none_or(|it| it.end.is_none()) && (has_failed || has_crashed) {
                return Err(self.failure(&failed_turn::words(self, now, turn)?));
            }
        }
        Ok(())
    }

    fn require_standby(&self, node: &str) -> Result<ServiceRecord, CliError> {
        let is_member = self.session.status()?.members.iter().any(|it| it.node_id == node);
        let mut is_ready = false;
        let record = self.watch(after(REACTION), |record| {
            // The node explains the first two.
            is_ready = !is_member
                || record.order.bar().is_some()
                || record.running().is_some_and(|turn| turn.node == node)
                || self.standbys()?.iter().any(|it| it == node);
            Ok(is_ready)
        })?;
        if is_ready {
            return Ok(record);
        }
        let details = self.details()?;
        let why = details.bar_on(node).or(record.trouble_on(node).map(trouble_words));
        let why = why.unwrap_or("it is offline or behind, or does not have the service");
        Err(self.failure(&format!(
            "was not moved, because {node} is no standby: {why}. See `pickbox status`"
        )))
    }

    pub(super) fn standbys(&self) -> Result<Vec<String>, CliError> {
        let mut writers = fetch_status(self.session.target())?.writers.into_iter();
        let own = writers
            .find(|it| it.service.as_ref().is_some_and(|it| it.directory == self.record.directory));
        Ok(own.map_or_default(|it| it.standbys))
    }

    /// Changes the service without waiting for its supervisors.
    pub(super) fn order(&self, action: ServiceAction) -> Result<(), CliError> {
        change_service(self.session.target(), &self.record.directory, action)
    }

    /// The current record.
    pub(super) fn read(&self) -> Result<ServiceRecord, CliError> {
        let record =
            fetch_service(self.session.target(), &self.record.directory, Freshness::Fresh)?;
        record.ok_or_else(|| self.failure("is no service any more"))
    }

    /// Its current parts and notices.
    pub(super) fn details(&self) -> Result<ServiceDetails, CliError> {
        let mut all = fetch_listed(self.session.target(), Freshness::Local)?.into_iter();
        let own = all.find(|it| it.record.directory == self.record.directory);
        Ok(own.map_or_default(|it| it.details))
    }

    /// Returns the record when it is as wanted, or when the time is over. This outlasts an election.
    pub(super) fn watch(
        &self,
        until: Instant,
        mut is_wanted: impl FnMut(&ServiceRecord) -> Result<bool, CliError>,
    ) -> Result<ServiceRecord, CliError> {
        loop {
            let is_last = clock::now() >= until;
            match self.read() {
                Ok(record) if is_wanted(&record)? || is_last => return Ok(record),
                Err(error) if is_last || !error.is_transient() => return Err(error),
                _ => std::thread::sleep(LOOK_EVERY),
            }
        }
    }

    pub(super) fn failure(&self, what: &str) -> CliError {
        CliError::Cluster(format!("{} {what}.", shell_word(self.record.label())))
    }
}
