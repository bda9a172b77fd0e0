//! `pickbox setup`: from installed programs to a node that serves, in one command.
//!
//! `plan` derives the steps from the request (`request`) and the state of the host
//! (`host_state`), without changing anything. `steps` carries them out, and undoes them if one
//! fails. [`doctor`] checks a host before and after that.

mod addresses;
mod changes;
mod confinement;
pub mod doctor;
mod existing_files;
pub mod for_hosts;
pub mod for_services;
mod groups;
mod hook_runner;
mod host;
mod host_state;
mod left_hooks;
mod membership;
mod mirror;
mod missing_accounts;
mod places;
mod plan;
mod ports;
mod rejoin;
mod rename;
mod report;
mod request;
mod service;
mod serving;
mod settings;
mod steps;
mod undo;
mod unit;
mod witness;

use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use existing_files::ExistingFiles;
use groups::rights_sentences;
use host::Host;
use host_state::HostState;
use left_hooks::LeftHooks;
use membership::Membership;
use pickbox_admin::mirror::ClusterOwners;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::mirrors::InstalledMirror;
use pickbox_base::installed::nodes::{self, InstalledNode};
use pickbox_base::installed::undone;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::text::output::say;
use pickbox_base::text::subject;
use pickbox_client::preview::Preview;
use pickbox_raft::token::TokenKind;
use pickbox_support::terminal::shell_path;
use pickbox_types::owner::MissingAccount;
use plan::{Plan, PlanKind};
use report::SetupReport;
use request::{SetupMode, SetupRequest};
use serving::StartOutcome;
use steps::SetupStep;

pub use service::NodeService;
pub use undo::{BeforeUndo, UndoneNode};
pub use witness::state::HostWitnesses;

/// Set up a replicated folder on this host. The command creates the user, the directories, the settings and a
/// systemd service, starts the service, and enables it at boot. On the first host, pass --bootstrap; the command
/// then prints the line to run on the next host. With a token, it also brings back a host that was removed, missed a
/// recovery or lost its state. It is safe to repeat, also with other flags, which it applies or refuses.
#[derive(Debug, Default, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "setup")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub struct SetupArguments {
    /// the folder to replicate, such as /srv/shared; it is created if it does not exist
    #[argh(positional)]
    folder: Option<PathBuf>,

    /// create a new cluster with this host as the first one
    #[argh(switch)]
    bootstrap: bool,

    /// join a cluster with the token in this file (- for standard input); `pickbox token create` prints one on a
    /// host of the cluster. With the token of a mirror, the directory becomes a mirror
    #[argh(option)]
    token_file: Option<PathBuf>,

    /// make this machine the witness of two hosts: it votes, so that either can fail, but has no folder. It needs
    /// the token of `pickbox token create --witness`. Behind NAT, pass the public address to --host
    #[argh(switch)]
    witness: bool,

    /// IP address or host name at which the other hosts reach this one (default: its only address, or the one
    /// in the cluster's network)
    #[argh(option)]
    host: Option<String>,

    /// TCP port on which to listen for the other hosts (default: the port that the cluster uses, or 8001; if that is
    /// in use, the next free one)
    #[argh(option)]
    port: Option<u16>,

    /// HTTP port of the dashboard, on loopback; 0 turns it off (default: that of the host's other folders, or
    /// 8411; if that is in use, the next free one)
    #[argh(option)]
    dashboard_port: Option<u16>,

    /// directory for the daemon's key and replicated log (default: below /var/lib/pickbox); if the folder is already
    /// set up, its state is moved there
    #[argh(option)]
    state_dir: Option<PathBuf>,

    /// name of this host in the cluster (default: its host name); if the folder is already set up, a different name
    /// renames the host
    #[argh(option)]
    node_id: Option<String>,

    /// name of an additional folder on this host, such as www: its settings file and service are named after
    /// it, and other commands accept it as --folder NAME
    #[argh(option)]
    name: Option<String>,

    /// replicate the owner and group of each file, for folders that several users write to. The daemon then runs as
    /// root. A host that joins takes this setting from its cluster
    #[argh(switch)]
    keep_owners: bool,

    /// keep (the same as --keep-owners), numeric (the same, but by number instead of by name, for files of
    /// containers) or own (files belong to the user pickbox). Default: as in the cluster, and own in a new one
    #[argh(option)]
    owners: Option<String>,

    /// let this group read and watch every file of this folder, whatever its mode, but change nothing. The group is
    /// created if it is missing. If the folder is already set up, this restarts the daemon
    #[argh(option, arg_name = "group")]
    reader_group: Option<String>,

    /// let this group read and change every file of this folder, and remove hosts. The group is created if it is
    /// missing. It replaces the default group pickbox, which has these permissions in every folder that uses it, and
    /// so can read root's private keys
    #[argh(option, arg_name = "group")]
    admin_group: Option<String>,

    /// declare that this host is not meant to have this user and group, so that their files are not reported as a
    /// problem: a name, a number that has no name, or * for all. Can be repeated. If the folder is already set up,
    /// this restarts the daemon
    #[argh(option, arg_name = "name")]
    missing_account: Vec<MissingAccount>,

    /// when joining with a folder that is not empty: add its files to the cluster. If a file differs, the
    /// cluster's version keeps the name, and this host's becomes a conflict copy
    #[argh(switch)]
    merge: bool,

    /// when joining with a folder that is not empty: use the cluster's files, and move local files that are extra or
    /// different into discarded/ beside the file history
    #[argh(switch)]
    discard_local: bool,

    /// with --token-file: join again as a new host although the cluster has not refused this one, for example after
    /// its key was lost or all other hosts were replaced. The folder and its edits are kept
    #[argh(switch)]
    rejoin: bool,

    /// stop the service and disable it at boot; files, state and settings are kept. Services with a standby are
    /// first taken off this host, as by `pickbox service withdraw`. The command lists the programs and settings that
    /// still use the --copy-to links of the folder's hooks
    #[argh(switch)]
    undo: bool,

    /// print the steps, and the files that differ from the cluster's, without changing anything
    #[argh(switch)]
    dry_run: bool,

    /// print JSON
    #[argh(switch)]
    json: bool,
}

/// How a daemon with these directories could write the system's files: the problem, and a command
/// that fixes it.
pub(crate) fn exposure(folder: &Path, state: &Path) -> Option<(String, String)> {
    let host = Host::real();
    let system = host_state::system_paths(&host);
    let objection = |own: &Path| confinement::objection(&system, &host.without_links(own));
    if let Some(why) = objection(folder).or_else(|| objection(state)) {
        let fix = "pickboxd --data-dir DIR --state-dir DIR    # choose directories that do not overlap with it";
        return Some((why, fix.to_owned()));
    }
    let nodes = nodes::find(&host);
    let node = nodes.iter().find(|node| node.folder == folder)?;
    confinement::exposure(&host, node).or_else(|| confinement::leftover(&host, node))
}

/// What an installed node should change: for each piece of advice, its subject, the reason and the command.
pub(crate) fn advice(
    node: &InstalledNode,
    dashboard: Option<u16>,
) -> Vec<(&'static str, String, String)> {
    changes::advice(node, dashboard)
}

/// Enables and starts the service that runs the hooks, and installs its unit if that is missing. Returns false
/// if systemd is not running on this host.
///
/// # Errors
/// If the unit cannot be written or started. The host is then left as it was.
pub fn start_hook_runner() -> Result<bool, CliError> {
    hook_runner::start(&Host::real(), || Ok(host_state::program()?.with_file_name("pickbox")))
}

/// Whether this host keeps no folder: each that it had was undone, and no daemon runs without settings.
#[must_use]
pub fn has_no_folder() -> bool {
    let host = Host::real();
    !nodes::has_unreadable(&host)
        && nodes::find(&host).iter().all(InstalledNode::is_undone)
        && InstalledMirror::all(&host).iter().all(InstalledMirror::is_undone)
        && pickbox_client::running_daemons().into_iter().next().is_none()
}

/// Runs `pickbox setup`.
///
/// # Errors
/// If the request is refused, or a step fails.
pub fn run(arguments: &SetupArguments, before_undo: BeforeUndo) -> Result<Exit, CliError> {
    if !arguments.dry_run && !rustix::process::geteuid().is_root() {
        return Err(CliError::Usage(
            "`pickbox setup` must run as root: use sudo. With --dry-run, any user can see what it would do."
                .to_owned(),
        ));
    }
    addresses::check_name(arguments.host.as_deref())?;
    let host = Host::real();
    match (arguments.undo, arguments.witness) {
        (true, _) if witness::is_meant_by_undo(&host, arguments) => witness::undo(&host, arguments),
        (true, _) => undo(&host, arguments, before_undo),
        (false, true) => witness::set_up(&host, arguments),
        (false, false) => set_up(&host, arguments),
    }
}

fn undo(
    host: &Host<'_>,
    arguments: &SetupArguments,
    before_undo: BeforeUndo,
) -> Result<Exit, CliError> {
    let SetupArguments { folder, name, dry_run, json, .. } = arguments;
    let folder =
        folder.as_deref().map(request::absolute).transpose()?.map(|it| host.without_links(&it));
    if let Some(mirror) = undo::select_mirror(host, name.as_deref(), folder.as_deref()) {
        return mirror::undo(host, arguments, &mirror);
    }
    let (mut earlier, mut membership) = (Vec::new(), Membership::Unknown);
    let prepare = |node: &DaemonOptions| {
        earlier =
            before_undo(&UndoneNode { folder: &node.data_dir, is_dry: *dry_run, is_json: *json })?;
        membership = Membership::ask(node);
        if *dry_run { Ok(()) } else { membership.send_last_changes(node) }
    };
    let (node, is_changed) =
        undo::undo(host, name.as_deref(), folder.as_deref(), *dry_run, prepare)?;
    let mut output = SetupReport::new(&node.instance, &node.options);
    if is_changed {
        output.steps.push(format!("run systemctl disable --now {}", node.instance));
    }
    let mut text = if *dry_run { listed(&output.steps) } else { undo::text(&node, is_changed) };
    if is_changed && !dry_run {
        text += &membership.text(&node);
    }
    output.left = LeftHooks::of(&node.options.data_dir);
    text += &output.left.text();
    output.steps.splice(..0, earlier);
    output.changed = !output.steps.is_empty() && !dry_run;
    output.show(*json, &text)?;
    Ok(Exit::Ok)
}

fn set_up(host: &Host<'_>, arguments: &SetupArguments) -> Result<Exit, CliError> {
    let mut request = SetupRequest::parse(host, arguments)?;
    let known = request.folder.as_ref().and_then(|it| InstalledMirror::of_folder(host, it));
    match (&request.entry, known) {
        (Some(SetupMode::Join(token)), _) if token.kind() == TokenKind::Mirror => {
            return mirror::set_up(host, arguments, &request, Some(token));
        }
        (Some(SetupMode::Join(token)), _) if token.kind() == TokenKind::Witness => {
            return Err(witness::needs_flag());
        }
        (None, Some(_)) => return mirror::set_up(host, arguments, &request, None),
        (Some(_), Some(known)) => return Err(mirror::is_taken(&known)),
        (_, None) => {}
    }
    groups::choose_node(host, arguments, &mut request);
    let found = HostState::look(host, &request)?;
    let preview = request.token().filter(|_| plan::is_new(&request, &found)).map(Preview::open);
    if let Some(Ok(preview)) = &preview {
        follow_owners(&mut request, preview.owners);
    }
    let mut plan = checked_plan(host, arguments, &request, &found)?;
    subject::set_folder(&plan.node.data_dir);
    let mut output = SetupReport::new(&request.instance, &plan.node);
    if plan.kind == PlanKind::Renamed {
        output.steps.push(rename::description(&plan.node));
        if !arguments.dry_run {
            plan.steps = rename::steps(host, &request.instance, &plan)?;
        }
    }
    let rejoining = rejoin::planned(host, &request, &found, &mut plan)?;
    output.steps.extend(plan.steps.iter().chain(&rejoining).map(SetupStep::to_string));
    if plan.kind == PlanKind::New {
        let DaemonOptions { data_dir, state_dir, work_dir, .. } = &plan.node;
        for finding in doctor::findings(data_dir, state_dir, work_dir.as_deref()) {
            say(format_args!("Warning: {finding}"));
        }
        if let Some(text) = addresses::warning(plan.node.listen_address.ip(), &found.addresses) {
            say(format_args!("Warning: {text}"));
        }
    }
    output.files = ExistingFiles::compare(host, arguments, &plan.node.data_dir, preview);
    if arguments.dry_run {
        let text = listed(&output.steps) + &output.files.text(usize::MAX);
        return output.show(arguments.json, &text).map(|()| Exit::Ok);
    }
    let outcome = start(host, (&request, &plan), &rejoining, &mut output.steps)?;
    output.changed = !output.steps.is_empty();
    conclude(host, (&request, &plan), (output, arguments.json), outcome)
}

/// The plan for a node with its groups, if its daemon can be kept away from the system's files.
fn checked_plan(
    host: &Host<'_>,
    arguments: &SetupArguments,
    request: &SetupRequest,
    found: &HostState,
) -> Result<Plan, CliError> {
    let mut plan = plan::plan(request, found)?;
    groups::add_steps(host, arguments, &request.instance, &mut plan)?;
    missing_accounts::add_steps(host, &arguments.missing_account, &request.instance, &mut plan)?;
    for directory in [&plan.node.data_dir, &plan.node.state_dir] {
        confinement::check(&found.system, &host.without_links(directory))?;
    }
    Ok(plan)
}

/// A host that joins treats owners as its cluster does, unless the command line says otherwise.
fn follow_owners(request: &mut SetupRequest, of_cluster: ClusterOwners) {
    let word = of_cluster.word();
    match request.owners {
        None if of_cluster == ClusterOwners::Own => {}
        None => {
            say(format_args!(
                "The cluster replicates owners, so this host does too (--owners {word}), and its daemon runs as root."
            ));
            request.owners = Some(of_cluster);
        }
        Some(said) if said != of_cluster => say(format_args!(
            "Warning: the cluster has --owners {word}, so files can have other owners on this host than there."
        )),
        Some(_) => {}
    }
}

/// Reports how the start went.
fn conclude(
    host: &Host<'_>,
    (request, plan): (&SetupRequest, &Plan),
    (mut output, json): (SetupReport, bool),
    outcome: StartOutcome,
) -> Result<Exit, CliError> {
    match outcome {
        StartOutcome::Waits(why) => {
            output.show(json, "")?;
            say(waits(request, plan, &why));
            Ok(Exit::Failed)
        }
        StartOutcome::Excluded(why) => {
            output.show(json, "")?;
            say(format_args!("pickbox: {why}."));
            Ok(Exit::Failed)
        }
        StartOutcome::Serves(report) => {
            clear(host, request);
            if let Some(token) =
                request.token().filter(|it| it.cluster.to_string() != report.cluster_id)
            {
                return Err(CliError::Usage(format!(
                    "This host is a member of cluster {}, and the token is for cluster {}, so it was not used. To \
                     add a folder of that cluster, pass another directory and --name NAME.",
                    report.cluster_id, token.cluster
                )));
            }
            output.missing_hooks = report::missing_hooks(&report);
            output.serves = true;
            if plan.kind == PlanKind::New {
                output.next = report::next(&plan.node, plan.owner, &report, &request.instance);
            }
            output.show(json, &output.text(&report, plan.owner))?;
            for alarm in &report.alarms {
                say(format_args!("alarm: {alarm}"));
            }
            Ok(Exit::Ok)
        }
    }
}

/// Starts the node, and lets it rejoin if that is planned or turns out to be necessary. Adds further steps to `done`.
fn start(
    host: &Host<'_>,
    (request, plan): (&SetupRequest, &Plan),
    rejoining: &[SetupStep],
    done: &mut Vec<String>,
) -> Result<StartOutcome, CliError> {
    let mut outcome = if rejoining.is_empty() {
        begin(host, request, plan)?
    } else {
        steps::carry_out(host, &plan.steps)?;
        rejoin::carry_out(host, &request.instance, plan, rejoining)?
    };
    host.remove(&undone::mark(&request.instance.unit()));
    // Only the word of a member makes a node give up its membership: the same line must stay safe to repeat.
    if let (StartOutcome::Excluded(_), Some(token)) = (&outcome, request.token()) {
        say("The cluster has gone on without this host. It joins again, and keeps its folder.");
        let steps = rejoin::steps(&request.instance, plan, token);
        done.extend(steps.iter().map(SetupStep::to_string));
        outcome = rejoin::carry_out(host, &request.instance, plan, &steps)?;
    }
    Ok(outcome)
}

/// Carries out the plan, and waits for the node. If a new node fails, everything is undone.
fn begin(host: &Host<'_>, request: &SetupRequest, plan: &Plan) -> Result<StartOutcome, CliError> {
    let left = |error| match plan.kind {
        PlanKind::Renamed => CliError::Cluster(format!(
            "{error}\nThe host has left its cluster; its files are kept. To join again, see \"Members\" in \
             docs/reference/operations.md."
        )),
        PlanKind::New | PlanKind::Known => error,
    };
    let changes = steps::carry_out(host, &plan.steps).map_err(left)?;
    serving::wait(host, &request.instance, &plan.node).map_err(|error| {
        if plan.kind != PlanKind::New {
            return left(error);
        }
        changes.take_back(host);
        CliError::Cluster(format!("{error}The setup was rolled back."))
    })
}

/// The message about a node that runs but does not serve yet.
fn waits(request: &SetupRequest, plan: &Plan, why: &str) -> String {
    let (instance, folder) = (&request.instance, &plan.node.data_dir);
    if plan.kind == PlanKind::Known {
        return format!(
            "pickbox: the daemon is not ready yet: {why}. It keeps trying; see `journalctl -u {instance}`. Check \
             that this host can reach the others. If they have a majority without it, run this command with \
             --rejoin and a new token."
        );
    }
    format!(
        "pickbox: the daemon is not ready yet: {why}. It keeps trying; see `journalctl -u {instance}`. Check \
         that this host can reach the other one, and that the token is unused and has not expired. To use a \
         new token, run the same command again. To give up, run `pickbox setup {}{} --undo`.",
        shell_path(folder),
        instance.flag()
    )
}

/// Removes the files that were needed only for joining.
fn clear(host: &Host<'_>, request: &SetupRequest) {
    host.remove(&request.instance.token());
    if host.remove(&request.instance.drop_in_once()) {
        // Without the reload, systemd would use the drop-in file until the next boot.
        let _ = host.systemctl(&["daemon-reload"]);
    }
}

fn listed(steps: &[String]) -> String {
    if steps.is_empty() {
        return "Nothing to do.\n".to_owned();
    }
    steps.join("\n") + "\n"
}

#[cfg(test)]
mod tests;
