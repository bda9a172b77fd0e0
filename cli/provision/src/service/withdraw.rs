//! `pickbox service withdraw`: settles the services that depend on this host, before its daemon stops for good.

use std::path::Path;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::StatusReport;
use pickbox_admin::node_report::Reached;
use pickbox_admin::status::MemberRole;
use pickbox_base::exit::CliError;
use pickbox_base::steps::Transcript;
use pickbox_base::text::subject;
use pickbox_client::{SharedFlags, physical};
use pickbox_setup::UndoneNode;
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::services::ServiceRecord;
use pickbox_types::writers::WriterStatus;

use super::dependents::{services, successor};
use super::local;
use super::local::node::LocalNode;
use super::local::note::Note;
use super::remove::{Intent, Removal};

/// The time for one move or stop. A package manager may be waiting.
const TIMEOUT: Duration = Duration::from_mins(4);

/// Take all services off this host, before its daemon stops for good. A service that runs here moves to a standby, or else
/// becomes a plain service. If the other hosts have no majority without this one, their services are stopped cleanly.
/// `pickbox setup --undo` and removing the package do this for you.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "withdraw")]
pub(super) struct WithdrawServices {
    /// print the plan, without changing anything
    #[argh(switch)]
    dry_run: bool,
}

impl WithdrawServices {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        local::require_systemd()?;
        let mut transcript =
            Transcript { is_json: shared.json, dry_run: self.dry_run, ..Transcript::default() };
        let mut folders: Vec<_> =
            LocalNode::chosen(shared)?.into_iter().map(|it| it.folder).collect();
        if !shared.chooses_node() {
            // The settings of a node may be gone.
            folders
                .extend(Note::names().iter().filter_map(|it| Some(Note::find(it).ok()??.folder)));
            folders.sort();
            folders.dedup();
        }
        let results: Vec<_> = folders.iter().map(|it| withdraw(it, &mut transcript)).collect();
        results.into_iter().collect::<Result<(), _>>()?;
        transcript.finish()
    }
}

/// The same for `pickbox setup --undo`. Returns the steps.
///
/// # Errors
/// If a service cannot be taken off this host.
pub fn before_undo(node: &UndoneNode<'_>) -> Result<Vec<String>, CliError> {
    let mut transcript =
        Transcript { is_json: node.is_json, dry_run: node.is_dry, ..Transcript::default() };
    withdraw(&physical(node.folder), &mut transcript)
        .map_err(|error| CliError::Cluster(format!("{error} The daemon was not stopped.")))?;
    Ok(transcript.steps)
}

/// One service that fails does not keep the others from being settled.
fn withdraw(folder: &Path, transcript: &mut Transcript) -> Result<(), CliError> {
    let (mut notes, mut failed) = (Vec::new(), Vec::new());
    for name in Note::names() {
        match Note::find(&name) {
            Ok(note) => notes.extend(note.filter(|it| it.folder == folder)),
            Err(error) => {
                transcript.warn(error.to_string());
                failed.push(name);
            }
        }
    }
    let mut intent = Intent::Dissolve;
    if let Some(cluster) = Cluster::of(folder) {
        intent = if cluster.outlasts_this_node() { Intent::HandOver } else { Intent::Dissolve };
        for service in services(&cluster.status) {
            let is_it = |note: &Note| note.directory.to_string() == service.directory;
            let is_moved = intent == Intent::HandOver && cluster.hand_over(service, transcript);
            let is_here = service.writer == cluster.status.node_id && !is_moved;
            if is_here && !notes.iter().any(is_it) || !is_here && intent == Intent::Dissolve {
                cluster.stop(service, transcript);
            } else if !is_here {
                cluster.warn_of_lost_vote(service, transcript);
            }
            if is_moved && transcript.dry_run {
                // The plan for the rest depends on the move.
                notes.retain(|it| !is_it(it));
            }
        }
    }
    for note in notes {
        let name = note.units.name.clone();
        let removed = local::lock(&name)
            .and_then(|_lock| Removal::new(note, TIMEOUT).run(intent, transcript));
        if let Err(error) = removed {
            transcript.warn(format!("{name}: {error}"));
            failed.push(name);
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(CliError::Cluster(format!(
        "These services could not be taken off this host: {}.",
        failed.join(", ")
    )))
}

/// A cluster that has services and a majority.
struct Cluster {
    node: LocalNode,
    status: StatusReport,
}

impl Cluster {
    fn of(folder: &Path) -> Option<Self> {
        let node = LocalNode::all().into_iter().find(|it| it.folder == folder)?;
        services(&node.status().ok()?).next()?;
        node.records().ok()?;
        Some(Self { status: node.status().ok()?, node })
    }

    /// How many other voters are online, and how many make a majority.
    fn votes(&self) -> (usize, usize) {
        let voters = || self.status.nodes.iter().filter(|it| it.member == MemberRole::Voter);
        let others =
            voters().filter(|it| it.node_id != self.status.node_id && it.reached != Reached::No);
        // The witness is not among the nodes.
        let witness = self.status.witness().filter(|it| it.role == MemberRole::Voter);
        let online = others.count() + usize::from(witness.is_some_and(|it| it.connected));
        let all = voters().count() + usize::from(witness.is_some());
        (online, all / 2 + 1)
    }

    fn outlasts_this_node(&self) -> bool {
        let (left, needed) = self.votes();
        left >= needed
    }

    fn warn_of_lost_vote(&self, service: &WriterStatus, transcript: &mut Transcript) {
        let (left, needed) = self.votes();
        if left == needed {
            transcript.warn(format!(
                "without this host, the service {} stops when one more voting host fails.",
                service.label()
            ));
        }
    }

    /// Moves a service of this host to a standby. Returns whether it did.
    fn hand_over(&self, service: &WriterStatus, transcript: &mut Transcript) -> bool {
        let (Some(to), Some(directory)) =
            (successor(&self.node.target, service), directory(service))
        else {
            return false;
        };
        if service.writer != self.status.node_id {
            return false;
        }
        let name = service.label();
        transcript.plan(
            &format!("The service {name} runs on this host"),
            vec![format!("move {name} to {to} with its last changes, and take it off this host")],
        );
        if transcript.dry_run {
            return true;
        }
        subject::set_folder(&self.node.folder);
        let moved = self.node.service(directory).and_then(|it| it.move_to(to, TIMEOUT));
        moved.map_err(|error| transcript.warn(error.to_string())).is_ok()
    }

    /// Stops a service that would otherwise be killed when its lock runs out.
    fn stop(&self, service: &WriterStatus, transcript: &mut Transcript) {
        let (name, writer) = (shell_word(service.label()), &service.writer);
        subject::set_folder(&self.node.folder);
        let mut advice = String::new();
        if let Some(ServiceRecord { directory, name: unit, .. }) = &service.service {
            transcript.plan(
                &format!("The service {name} depends on this host"),
                vec![format!("stop {name} on {writer}")],
            );
            if !transcript.dry_run
                && let Err(error) = self.node.service(directory).and_then(|it| it.stop(TIMEOUT))
            {
                transcript.warn(error.to_string());
            }
            advice = format!(" When the host is back, run `pickbox service start {name}`.");
            advice.extend(unit.iter().map(|unit| format!(" To make it a plain service instead, run this on {writer}: pickbox service remove {unit}")));
        }
        transcript.warn(format!("the service {name} CANNOT RUN without this host. Its newest data is on {writer}.{advice}"));
    }
}

fn directory(service: &WriterStatus) -> Option<&RelPath> {
    service.service.as_ref().map(|it| &it.directory)
}
