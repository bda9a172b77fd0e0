//! `pickbox service add`: puts the data of a service into a folder, and lets `pickbox-own@` run its units.

mod checks;
mod comparison;
mod extension;
mod placement;
mod privacy;
mod reach;
mod request;
pub(super) mod saved;
mod steps;
pub(super) mod surroundings;
mod trial;
mod unit_check;

use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::StatusReport;
use pickbox_admin::advice::Place;
use pickbox_admin::service_words::trouble_words;
use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::DataMount;
use pickbox_base::steps::Transcript;
use pickbox_base::text::{duration, subject};
use pickbox_client::SharedFlags;
use pickbox_setup::NodeService;
use pickbox_supervisor::ServiceUnits;
use pickbox_supervisor::addresses::ServiceAddress;
use pickbox_supervisor::flags::{check_command, checked_ttl, max_pause};
use pickbox_supervisor::settings::Comparison;
use pickbox_types::services::{ServiceAction, ServiceOrder, ServiceParts, ServiceRecord};

use self::placement::Placement;
use self::request::Request;
use self::steps::Step;
use self::unit_check::CheckedUnits;
use super::control::{TIMEOUT, after};
use super::local::node::LocalNode;
use super::local::note::{Note, Stage};
use super::local::settings::{self, OwnFlags, Reach};
use super::local::{self, data};
use super::remove::{Intent, Removal};

/// How long another host or the supervisor may take to do its part.
const PATIENCE: Duration = Duration::from_mins(1);

/// Give a systemd service a standby. Run the same line on each host, first on the one that has the data. That host
/// stops the service, copies its data into the folder, and starts it again. Each further host sets its own data
/// aside, and stands by. The command is safe to repeat, also after an interruption. Repeat it with more parts to extend
/// a service, first on the host that runs it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
pub(super) struct AddService {
    /// the name of the service, such as notes; the unit of that name belongs to it
    #[argh(positional)]
    name: String,

    /// the directory in which the service keeps its data, such as /var/lib/notes; can be repeated
    #[argh(option, arg_name = "directory")]
    data: Vec<String>,

    /// a further unit that runs on the same host, such as its database or a timer; can be repeated
    #[argh(option, arg_name = "name")]
    unit: Vec<String>,

    /// a container of Podman or Docker that belongs to the service, apart from those that its units start; can be
    /// repeated
    #[argh(option, arg_name = "name")]
    container: Vec<String>,

    /// a file or directory that you edit, such as /etc/mysql. It stays on each host, and is compared between them. A
    /// host that lacks it does not stand by. Can be repeated
    #[argh(option, arg_name = "path")]
    settings: Vec<String>,

    /// report a difference in the --settings as a problem. Otherwise the status only mentions it
    #[argh(switch)]
    settings_must_match: bool,

    /// a file or directory in the --settings that is meant to differ between hosts; can be repeated
    #[argh(option, arg_name = "path")]
    settings_except: Vec<String>,

    /// an IPv4 or IPv6 address that moves with the service, such as 10.0.0.100/24; can be repeated
    #[argh(option, arg_name = "address")]
    address: Vec<ServiceAddress>,

    /// a shell command that succeeds while the service answers, such as 'mariadb-admin ping'. If it keeps failing, the
    /// service is restarted, and then moved
    #[argh(option, arg_name = "command", from_str_fn(check_command))]
    check: Option<String>,

    /// how long the other hosts wait for this one if it fails (default 10s)
    #[argh(option, arg_name = "duration", from_str_fn(duration::seconds))]
    ttl: Option<u64>,

    /// never pause the service, and send its files one by one. If the service keeps files other than SQLite
    /// databases open, it may then fail to start on the next host after a crash
    #[argh(switch)]
    no_cuts: bool,

    /// how long the service may be paused for a cut, a consistent copy of its changed files (default 1s, and up to 10s
    /// if cuts keep failing). A pause also ends before --ttl is over
    #[argh(option, arg_name = "duration", from_str_fn(max_pause))]
    max_pause: Option<Duration>,

    /// how long to wait for the data to be replicated, and for the start (default 10m)
    #[argh(option, default = "TIMEOUT", arg_name = "duration", from_str_fn(duration::parse))]
    timeout: Duration,

    /// run the checks and print the plan, without changing anything
    #[argh(switch)]
    dry_run: bool,
}

/// Whose data the service gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// That of this host.
    First,
    /// That of the cluster.
    Further,
    /// That of the cluster, and this host's for the parts that are new.
    Extending,
}

impl Role {
    fn of(node: &str, record: Option<&ServiceRecord>) -> Self {
        let is_first = record.is_none_or(|it| it.order == ServiceOrder::Adding(node.to_owned()));
        if is_first { Self::First } else { Self::Further }
    }
}

/// One run of the command.
struct Addition {
    host: Host<'static>,
    node: LocalNode,
    daemon: NodeService,
    /// The status before the first change.
    status: StatusReport,
    /// The record of the service before this command has told it anything that counts.
    record: Option<ServiceRecord>,
    note: Note,
    /// The note that this host has, until it is replaced by one with another layout.
    known: Option<Note>,
    service_units: ServiceUnits,
    checked: CheckedUnits,
    role: Role,
    /// The text of the supervisor's settings.
    settings: String,
    /// The text that they had, once the supervisor is started again for the new one.
    former_settings: Option<String>,
    /// Whether the service was stopped for that, and has to be started.
    has_halted: bool,
    /// The lines of the plan about its addresses and its check.
    reach_plan: Vec<String>,
    /// Whether the first host takes the data that is in the folder already, from a backup.
    is_restored: bool,
    /// Whether the admin has passed `--folder`.
    is_folder_chosen: bool,
    timeout: Duration,
}

impl AddService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        let name = local::service_name(&self.name)?;
        self.ttl.map(checked_ttl).transpose()?;
        local::require_systemd()?;
        let _lock = local::lock(name)?;
        let mut addition = self.prepare(name, shared)?;
        let warnings = addition.check()?;
        let mut transcript =
            Transcript { is_json: shared.json, dry_run: self.dry_run, ..Transcript::default() };
        addition.show_plan(&mut transcript);
        for warning in warnings {
            transcript.warn(warning);
        }
        let (units, restarts) =
            (&addition.note.units, addition.known.is_some() || addition.changes_reach());
        let has_others =
            OwnFlags { reach: Reach::default(), ..self.flags() } != OwnFlags::default();
        if has_others && units.is_supervised(&addition.host) && !restarts {
            transcript.warn(format!(
                "a changed --ttl, --no-cuts or --max-pause applies when {} is restarted.",
                units.supervisor()
            ));
        }
        addition.carry_out(&mut transcript)?;
        transcript.finish()
    }

    fn prepare(&self, name: &str, shared: &SharedFlags) -> Result<Addition, CliError> {
        let set = |words: &[String]| words.iter().cloned().collect();
        let given = ServiceParts {
            units: set(&self.unit),
            containers: set(&self.container),
            data: set(&self.data),
            settings: set(&self.settings),
        };
        let placement = Placement::find(name, &Request::of(&Host::real(), name, &given)?, shared)?;
        let settings = settings::text(name, &placement.note.place(), &self.flags());
        let mut addition = Addition::new(placement, settings, self.timeout)?;
        let except = set(&self.settings_except);
        addition.compare_with(&Comparison { must_match: self.settings_must_match, except })?;
        Ok(Addition { is_folder_chosen: shared.chooses_node(), ..addition })
    }

    fn flags(&self) -> OwnFlags {
        let reach = Reach { addresses: self.address.clone(), check: self.check.clone() };
        OwnFlags { reach, ttl: self.ttl, no_cuts: self.no_cuts, max_pause: self.max_pause }
    }
}

impl Addition {
    fn new(placement: Placement, settings: String, timeout: Duration) -> Result<Self, CliError> {
        let (host, Placement { node, mut note, known, record }) = (Host::real(), placement);
        let checked = CheckedUnits::of(&host, (&note.units.service(), &note.layout), &note.data())?;
        let daemon = NodeService::of(&node.installed).ok_or_else(|| {
            CliError::Cluster(format!(
                "{} is not installed. Run `pickbox setup` first.",
                node.installed.unit
            ))
        })?;
        let status = node.status()?;
        let has_more = note.layout.parts.first_beyond(&node.parts(&note.directory)?).is_some();
        let role = match Role::of(&status.node_id, record.as_ref()) {
            _ if note.former.is_some() => Role::Extending,
            Role::Further if known.is_some() && has_more => Role::Extending,
            role => role,
        };
        if known.is_some() {
            note.remember_units(&host)?;
        }
        Ok(Self {
            service_units: note.service_units(&host)?,
            host,
            node,
            daemon,
            status,
            record,
            note,
            known,
            checked,
            role,
            settings,
            former_settings: None,
            has_halted: false,
            reach_plan: Vec::new(),
            is_restored: false,
            is_folder_chosen: false,
            timeout,
        })
    }

    fn daemon_uid(&self) -> u32 {
        self.node.installed.state_dir.metadata().map_or(0, |it| it.uid())
    }

    /// The mounts that this command brings to this host.
    fn new_mounts(&self) -> Vec<DataMount> {
        let former = self.note.former.as_ref().map(|it| &it.layout);
        let before = former.or(self.known.as_ref().map(|it| &it.layout));
        let before = before.map_or_default(|it| it.mounts(&self.note.place()));
        let mut mounts = self.note.mounts();
        mounts.retain(|it| before.iter().all(|old| old.point != it.point));
        mounts
    }

    fn show_plan(&self, transcript: &mut Transcript) {
        let name = &self.note.units.name;
        let title = match self.role {
            Role::First => format!("Plan to add {name} with this host's data"),
            Role::Further => format!("Plan to add {name} with the cluster's data"),
            Role::Extending => format!("Plan to extend {name} with this host's data"),
        };
        let steps = self.steps().iter().filter_map(|it| self.describe(it)).collect();
        transcript.plan(
            &title,
            [
                steps,
                self.reach_plan.clone(),
                surroundings::plan(&self.host, &self.note, &self.service_units),
            ]
            .concat(),
        );
    }

    fn carry_out(&mut self, transcript: &mut Transcript) -> Result<(), CliError> {
        if self.role != Role::Extending {
            // The other steps depend on the role that the log gives this host.
            transcript.carry_out(self, &[Step::Register])?;
        }
        let steps = self.steps();
        transcript.carry_out(self, &steps)
    }

    /// Tells the cluster of this host. The log decides which host is the first.
    fn register(&mut self, transcript: &mut Transcript) -> Result<(), CliError> {
        let is_new = self.note.stage == Stage::Planned || self.known.is_some();
        let stage = match self.note.stage {
            _ if self.known.is_some() => Stage::Stopped,
            // A removal that has not reached the cluster is given up.
            Stage::Copied => Stage::Shared,
            stage => stage,
        };
        self.note.reach(stage)?;
        self.note.mounts().iter().try_for_each(|it| data::Staging::beside(&it.point).discard())?;
        let name = self.note.units.name.clone();
        self.node.order(&self.note.directory, &ServiceAction::Add(name.clone()))?;
        let record = self.record.insert(self.node.service(&self.note.directory)?.record);
        let planned =
            std::mem::replace(&mut self.role, Role::of(&self.status.node_id, Some(record)));
        if self.role == Role::Further {
            if is_new {
                self.note.expect_use(&self.host)?;
            }
            if planned == Role::First {
                transcript.warn(format!("another host has added {name} in the meantime."));
                self.show_plan(transcript);
                self.unused_data_warnings().into_iter().for_each(|it| transcript.warn(it));
            }
        } else if stage == Stage::Planned
            && !self.note.mounts().is_empty()
            && !self.is_restored
            && (planned == Role::Further || self.note.place().exists())
        {
            return Err(CliError::Cluster(format!(
                "{} is left from an earlier {name}. Run this command again.",
                self.note.place().display()
            )));
        } else if self.node.parts(&self.note.directory)? != self.note.layout.parts {
            self.define()?;
        }
        Ok(())
    }

    /// Tells the cluster what a host needs to stand by.
    fn define(&self) -> Result<(), CliError> {
        let parts = Box::new(self.note.layout.parts.clone());
        self.node.order(&self.note.directory, &ServiceAction::Define(parts))
    }

    /// Waits until the service runs here, or this host stands by.
    fn await_supervisor(&self) -> Result<ServiceRecord, CliError> {
        let (me, service) = (&self.status.node_id, self.node.service(&self.note.directory)?);
        let before = self.record.as_ref().unwrap_or(&service.record);
        let mut takes_part = false;
        let record = service.watch(after(PATIENCE.min(self.timeout)), |record| {
            let mut own = record.turns.iter().filter(|it| it.node == *me);
            takes_part = own.any(|it| it.end.is_none() || !before.turns.contains(it))
                || service.details().is_ok_and(|it| it.bar_on(me).is_none())
                    && service.standbys().is_ok_and(|all| all.contains(me));
            Ok(takes_part)
        })?;
        if !takes_part {
            let details = service.details()?;
            let why = details.bar_on(me).or(record.trouble_on(me).map(trouble_words));
            return Err(CliError::Cluster(format!(
                "This host does not stand by: {}. See `journalctl -u {}`.",
                why.unwrap_or("its supervisor is not ready"),
                self.note.units.supervisor()
            )));
        }
        let is_stopped =
            matches!(record.order, ServiceOrder::Stop | ServiceOrder::Restoring { .. });
        if is_stopped || record.running().is_some_and(|it| it.node != *me) {
            return Ok(record);
        }
        service.await_start(before, after(self.timeout))
    }

    /// Waits for the supervisor, and says where the service is.
    fn finish(&mut self, transcript: &mut Transcript) -> Result<(), CliError> {
        let record = self.await_supervisor()?;
        let new_mounts = self.new_mounts();
        self.note.units.start_dependents(&self.host).into_iter().for_each(|it| transcript.warn(it));
        self.note.former = None;
        self.note.reach(Stage::Shared)?;
        let service = self.node.service(&self.note.directory).ok();
        if let Some(warning) = service.and_then(|it| it.settings_warning(&self.status.node_id)) {
            transcript.warn(warning);
        }
        let name = &self.note.units.name;
        transcript.result(match record.running() {
            Some(turn) if turn.node == self.status.node_id => format!("{name} runs on this host, with its data in {}.", self.note.place().display()),
            Some(turn) => format!("{name} runs on {}, and this host stands by.", turn.node),
            None => format!("{name} is stopped, and this host stands by. To start it: pickbox service start {name}{flags}", flags = subject::adviser().flags(Place::Here)),
        });
        for aside in new_mounts.iter().filter_map(|it| data::asides(&it.point).pop()) {
            transcript.result(format!(
                "This host's former data is kept in {}. Delete it when you no longer need it.",
                aside.display()
            ));
        }
        let (command, others) = (
            self.note.command() + &self.reach().flags(),
            record.hosts.keys().filter(|it| **it != self.status.node_id),
        );
        if record.hosts.len() == 1 && !self.is_restored {
            transcript.result(format!("To add a standby, run this on another host: {command}"));
        } else if self.role == Role::Extending {
            let others = surroundings::listed(others);
            transcript.result(format!(
                "No other host stands by until you run this on {others}: {command}"
            ));
        }
        Ok(())
    }

    /// Backs out if this host has brought the data, or still has its own. Otherwise it says how to go on.
    fn give_up(&mut self, error: &CliError, transcript: &mut Transcript) -> CliError {
        let name = self.note.units.name.clone();
        if let Some(former) = self.former_settings.clone() {
            self.settings = former;
            let state = self.renew().map_or_else(
                |second| format!("They could not be taken back: {second}"),
                |()| format!("{name} has its former ones again."),
            );
            return CliError::Cluster(format!(
                "{error}\nThe new --address or --check does not work. {state}"
            ));
        }
        let is_only_host = || {
            let mut records = self.node.known_records().into_iter();
            let record = records.find(|it| it.directory == self.note.directory);
            record.is_some_and(|it| it.hosts.keys().all(|it| *it == self.status.node_id))
        };
        let can_back_out = match (self.note.stage, self.role) {
            (Stage::Planned, _) | (Stage::Stopped, Role::First) => true,
            (_, Role::First) => !self.is_restored && is_only_host(),
            (_, Role::Further | Role::Extending) => false,
        };
        if can_back_out
            && Removal::new(self.note.clone(), self.timeout).run(Intent::Remove, transcript).is_ok()
        {
            return CliError::Cluster(format!("{error}\n{name} was not added."));
        }
        if self.role == Role::Extending {
            return CliError::Cluster(match self.shrink(transcript) {
                Ok(()) => format!("{error}\n{name} was not extended."),
                Err(second) => format!(
                    "{error}\nExtending {name} is not finished, and no data is lost. It could not be taken back: \
                     {second}\nRepeat this command to go on."
                ),
            });
        }
        CliError::Cluster(format!(
            "{error}\nAdding {name} is not finished, and no data is lost. Repeat this command to go on, or run \
             `pickbox service remove {name}` to back out."
        ))
    }
}
