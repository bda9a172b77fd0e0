//! `pickbox service add`: puts a unit's data into a folder, and lets `pickbox-own@` run the unit.

mod checks;
mod placement;
mod privacy;
pub(super) mod saved;
mod steps;
mod unit_check;

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::StatusReport;
use pickbox_admin::advice::Place;
use pickbox_admin::service_words::trouble_words;
use pickbox_client::SharedFlags;
use pickbox_host::exit::CliError;
use pickbox_host::text::duration;
use pickbox_host::text::subject;
use pickbox_raft::terminal::shell_path;
use pickbox_setup::NodeService;
use pickbox_store::services::{ServiceAction, ServiceOrder, ServiceRecord};

use self::placement::Placement;
use self::unit_check::CheckedUnit;
use super::control::{TIMEOUT, after};
use super::local::node::LocalNode;
use super::local::note::{Note, Stage};
use super::local::settings::{self, OwnFlags};
use super::local::{self, data};
use super::lookup::FoundService;
use super::remove::{Intent, Removal};
use super::transcript::Transcript;
use crate::shared::locked_command::checked_ttl;
use crate::shared::max_pause;

/// How long another host or the supervisor may take to do its part.
const PATIENCE: Duration = Duration::from_mins(1);

/// Give a systemd service a standby. Run the same line on each host, first on the one that has the data. That host
/// stops the service, copies its data into the folder, and starts it again. Each further host sets its own data
/// aside, and stands by. The command is safe to repeat, also after an interruption.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
pub(super) struct AddService {
    /// the name of the unit, such as notes
    #[argh(positional)]
    name: String,

    /// the directory in which the service keeps its data, such as /var/lib/notes
    #[argh(option, arg_name = "directory")]
    data: PathBuf,

    /// how long the other hosts wait for this one if it fails (default 10s)
    #[argh(option, arg_name = "duration", from_str_fn(duration::seconds))]
    ttl: Option<u64>,

    /// never pause the service, and send its files one by one. If the service keeps files other than SQLite
    /// databases open, it may then fail to start on the next host after a crash
    #[argh(switch)]
    no_cuts: bool,

    /// how long the service may be paused for a cut, a consistent copy of its changed files (default 1s, and up to 10s
    /// if cuts keep failing). A pause also ends before --ttl is over
    #[argh(option, arg_name = "duration", from_str_fn(max_pause::parse))]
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
}

impl Role {
    fn of(node: &str, record: Option<&ServiceRecord>) -> Self {
        let is_first = record.is_none_or(|it| it.order == ServiceOrder::Adding(node.to_owned()));
        if is_first { Self::First } else { Self::Further }
    }
}

/// One run of the command.
struct Addition {
    node: LocalNode,
    daemon: NodeService,
    /// The status before the first change.
    status: StatusReport,
    note: Note,
    unit: CheckedUnit,
    role: Role,
    /// `--data`, without symlinks.
    data: PathBuf,
    /// The text of the supervisor's settings.
    settings: String,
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
        if self.flags() != OwnFlags::default() && addition.note.units.is_supervised() {
            transcript.warn(format!(
                "a changed --ttl, --no-cuts or --max-pause applies when {} is restarted.",
                addition.note.units.supervisor()
            ));
        }
        if !self.dry_run
            && let Err(error) = addition.carry_out(&mut transcript)
        {
            return Err(addition.give_up(&error, &mut transcript));
        }
        transcript.finish()
    }

    fn prepare(&self, name: &str, shared: &SharedFlags) -> Result<Addition, CliError> {
        let data = checks::data_directory(&self.data)?;
        let placement = Placement::find(name, &data, shared)?;
        if placement.note.stage == Stage::Stopped && !self.dry_run {
            // An interruption in this step can leave a linked unit without its link.
            placement.note.units.disable()?;
        }
        let settings = settings::text(name, &placement.note.place(), self.flags());
        let addition = Addition::new(placement, data, settings, self.timeout)?;
        Ok(Addition { is_folder_chosen: shared.chooses_node(), ..addition })
    }

    fn flags(&self) -> OwnFlags {
        OwnFlags { ttl: self.ttl, no_cuts: self.no_cuts, max_pause: self.max_pause }
    }
}

impl Addition {
    fn new(
        placement: Placement,
        data: PathBuf,
        settings: String,
        timeout: Duration,
    ) -> Result<Self, CliError> {
        let Placement { node, note, record } = placement;
        let unit = CheckedUnit::of(&note.units.service(), &data, &[])?;
        let daemon = NodeService::of(&node.installed).ok_or_else(|| {
            CliError::Cluster(format!(
                "{} is not installed. Run `pickbox setup` first.",
                node.installed.unit
            ))
        })?;
        let status = node.status()?;
        let role = Role::of(&status.node_id, record.as_ref());
        Ok(Self {
            node,
            daemon,
            status,
            note,
            unit,
            role,
            data,
            settings,
            is_restored: false,
            is_folder_chosen: false,
            timeout,
        })
    }

    fn daemon_uid(&self) -> u32 {
        self.node.installed.state_dir.metadata().map_or(0, |it| it.uid())
    }

    fn show_plan(&self, transcript: &mut Transcript) {
        let whose = if self.role == Role::First { "this host's" } else { "the cluster's" };
        let title = format!("Plan to add {} with {whose} data", self.note.units.name);
        transcript.plan(&title, self.steps().into_iter().map(|it| self.describe(it)).collect());
    }

    fn carry_out(&mut self, transcript: &mut Transcript) -> Result<(), CliError> {
        let service = self.register(transcript)?;

        for step in self.steps() {
            self.perform(step)?;
        }
        let record = self.await_supervisor(&service)?;
        let name = &self.note.units.name;
        transcript.result(match record.running() {
            Some(turn) if turn.node == self.status.node_id => format!("{name} runs on this host, with its data in {}.", self.note.place().display()),
            Some(turn) => format!("{name} runs on {}, and this host stands by.", turn.node),
            None => format!("{name} is stopped, and this host stands by. To start it: pickbox service start {name}{flags}", flags = subject::adviser().flags(Place::Here)),
        });
        if let Some(aside) = data::asides(&self.data).last() {
            transcript.result(format!(
                "This host's former data is kept in {}. Delete it when you no longer need it.",
                aside.display()
            ));
        }
        if record.hosts.len() == 1 && !self.is_restored {
            transcript.result(format!(
                "To add a standby, run this on another host: pickbox service add {name} --data {}",
                shell_path(&self.data)
            ));
        }
        Ok(())
    }

    /// Tells the cluster of this host. The log decides which host is the first.
    fn register(&mut self, transcript: &mut Transcript) -> Result<FoundService, CliError> {
        // A removal that has not reached the cluster is given up.
        self.note.reach(if self.note.stage == Stage::Copied {
            Stage::Shared
        } else {
            self.note.stage
        })?;
        self.note.mount.iter().try_for_each(|it| data::Staging::beside(it).discard())?;
        let name = self.note.units.name.clone();
        self.node.order(&self.note.directory, &ServiceAction::Add(name.clone()))?;
        let service = self.node.service(&self.note.directory)?;
        let planned = std::mem::replace(
            &mut self.role,
            Role::of(&self.status.node_id, Some(&service.record)),
        );
        if self.role == Role::Further {
            if self.note.stage == Stage::Planned {
                self.note.units.expect_use();
            }
            if planned == Role::First {
                transcript.warn(format!("another host has added {name} in the meantime."));
                self.show_plan(transcript);
                self.unused_data_warning().into_iter().for_each(|it| transcript.warn(it));
            }
        } else if self.note.stage == Stage::Planned
            && self.note.mount.is_some()
            && !self.is_restored
            && (planned == Role::Further || self.note.place().exists())
        {
            return Err(CliError::Cluster(format!(
                "{} is left from an earlier {name}. Run this command again.",
                self.note.place().display()
            )));
        }
        Ok(service)
    }

    /// Waits until the service runs here, or this host stands by.
    fn await_supervisor(&self, service: &FoundService) -> Result<ServiceRecord, CliError> {
        let me = &self.status.node_id;
        let mut takes_part = false;
        let record = service.watch(after(PATIENCE.min(self.timeout)), |record| {
            let mut own = record.turns.iter().filter(|it| it.node == *me);
            takes_part = own.any(|it| it.end.is_none() || !service.record.turns.contains(it))
                || service.standbys().is_ok_and(|all| all.contains(me));
            Ok(takes_part)
        })?;
        if !takes_part {
            return Err(CliError::Cluster(format!(
                "This host does not stand by: {}. See `journalctl -u {}`.",
                record.trouble_on(me).map_or("its supervisor is not ready", trouble_words),
                self.note.units.supervisor()
            )));
        }
        let is_stopped =
            matches!(record.order, ServiceOrder::Stop | ServiceOrder::Restoring { .. });
        if is_stopped || record.running().is_some_and(|it| it.node != *me) {
            return Ok(record);
        }
        service.await_start(&service.record, after(self.timeout))
    }

    /// Backs out while the plain service still has its data. Otherwise it says how to go on.
    fn give_up(self, error: &CliError, transcript: &mut Transcript) -> CliError {
        let name = self.note.units.name.clone();
        let can_back_out = matches!(
            (self.note.stage, self.role),
            (Stage::Planned, _) | (Stage::Stopped, Role::First)
        );
        if can_back_out
            && Removal::new(self.note, self.timeout).run(Intent::Remove, transcript).is_ok()
        {
            return CliError::Cluster(format!("{error}\n{name} was not added."));
        }
        CliError::Cluster(format!(
            "{error}\nAdding {name} is not finished, and no data is lost. Repeat this command to go on, or run \
             `pickbox service remove {name}` to back out."
        ))
    }
}
