//! `pickbox cluster`: several nodes on this machine, for tests and demonstrations.

pub(crate) mod clean;
mod grow;
pub(crate) mod layout;
pub(crate) mod process;
mod ready;
mod restart;
pub(crate) mod settings;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use argh::{ArgsInfo, FromArgValue, FromArgs};
use pickbox_admin::client::{Address, Target};
use pickbox_admin::{ClusterVerdict, StatusReport, json};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show, show_json, table};
use pickbox_base::text::suggest;
use pickbox_client::ask;
use serde::Serialize;

use crate::commands::status::{self, exit_of};
use clean::Consent;
use layout::{Layout, LocalNode};
use process::LaunchMode;
use settings::Settings;

/// Lines of each log that `logs` shows.
const LOG_LINES: usize = 40;
/// Time limit for an answer of a node that this tool did not start: another program may have its
/// port.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Run a test cluster on this machine. Several daemons run in the background, each with its own folder below ./data.
/// Their number and their ports are remembered there.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cluster")]
pub(crate) struct ClusterArguments {
    /// start, stop, restart, status, logs, clean, add or join
    #[argh(positional)]
    action: ClusterAction,

    /// number of daemons (default: as at the last start, else 3); for add: number of new daemons (default 1)
    #[argh(option, short = 'n', arg_name = "count")]
    nodes: Option<u16>,

    /// port on which node1 listens for the other daemons; node2 uses the next port, and so on (default: as at the
    /// last start, else 8001)
    #[argh(option, short = 'p')]
    port: Option<u16>,

    /// port on which node1 listens for commands; for join: that of the new daemon (default: as at the last start,
    /// else its --port + 1000)
    #[argh(option, short = 'a')]
    admin_port: Option<u16>,

    /// for status: ask the daemon with this admin address, HOST:PORT, which may belong to any cluster
    #[argh(option)]
    addr: Option<String>,

    /// directory that holds the folders of the daemons: DIR/node1, DIR/node2 and so on (default data)
    #[argh(option)]
    data_dir: Option<PathBuf>,

    /// read the settings from a file like those in examples/cluster-configs; flags override it
    #[argh(option, short = 'c')]
    config: Option<PathBuf>,

    /// for join: address or admin address of any daemon of the cluster, HOST:PORT
    #[argh(option)]
    leader: Option<String>,

    /// for join: name of the new daemon, such as node4; its folder is DIR/NAME
    #[argh(option)]
    node_id: Option<String>,

    /// for join: address on this machine where the new daemon listens for the others, HOST:PORT
    #[argh(option)]
    node_addr: Option<String>,

    /// print JSON
    #[argh(switch)]
    json: bool,

    /// for clean: do not ask for confirmation
    #[argh(switch)]
    yes: bool,

    /// for clean: stop the daemons first, and include those that `pickbox node start` created in DIR/node1,
    /// DIR/node2 and so on
    #[argh(switch)]
    stop: bool,
}

/// The action on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClusterAction {
    Start,
    Stop,
    Restart,
    Status,
    Logs,
    Clean,
    Add,
    Join,
}

/// An action on a local cluster.
pub(crate) const ACTIONS: [(&str, &str); 8] = [
    ("start", "start the daemons that are not running, and wait until all have joined"),
    ("stop", "stop all daemons and keep their folders"),
    (
        "restart",
        "restart the daemons one at a time, the leader last, so that the cluster stays available",
    ),
    ("status", "show the state of each daemon"),
    ("logs", "show the last lines of each daemon's log"),
    ("clean", "delete the folders, state and logs of the daemons, after asking"),
    ("add", "start more daemons, and wait until they vote"),
    ("join", "start a daemon on this machine that joins any running cluster"),
];

impl FromArgValue for ClusterAction {
    fn from_arg_value(word: &str) -> Result<Self, String> {
        match word {
            "start" => Ok(Self::Start),
            "stop" => Ok(Self::Stop),
            "restart" => Ok(Self::Restart),
            "status" => Ok(Self::Status),
            "logs" => Ok(Self::Logs),
            "clean" => Ok(Self::Clean),
            "add" => Ok(Self::Add),
            "join" => Ok(Self::Join),
            _ => Err(suggest::hint(word, ACTIONS.map(|(word, _)| word))),
        }
    }
}

pub(crate) fn run(arguments: &ClusterArguments) -> Result<Exit, CliError> {
    let form = Form::from(arguments.json);
    if let Some(addr) = &arguments.addr {
        return match arguments.action {
            ClusterAction::Status => {
                status::status(&pickbox_client::SharedFlags::for_address(addr, arguments.json))
            }
            _ => Err(CliError::Usage(
                "Only `pickbox cluster status` takes --addr. To choose the admin ports of a local \
                 cluster, pass -a PORT."
                    .to_owned(),
            )),
        };
    }
    let settings = said(arguments)?;
    // Existing nodes keep their settings when others are added.
    let as_before =
        || Layout::choose(Settings { data_dir: settings.data_dir.clone(), ..Settings::default() });
    match arguments.action {
        ClusterAction::Start => start(&mut Layout::choose(settings)?, form),
        ClusterAction::Stop => stop(&Layout::choose(settings)?, form),
        ClusterAction::Restart => restart::roll(&mut Layout::choose(settings)?, form),
        ClusterAction::Status => status(&Layout::choose(settings)?, form),
        ClusterAction::Logs => logs(&Layout::choose(settings)?, form),
        ClusterAction::Clean => {
            // It deletes all nodes, so it must find all, whatever -n says.
            let clean = if arguments.stop { clean::stop_and_clean } else { clean::clean };
            clean(&as_before()?, Consent::from(arguments.yes), form)
        }
        ClusterAction::Add => grow::add(as_before()?, arguments.nodes.unwrap_or(1), form),
        ClusterAction::Join => {
            grow::join(as_before()?, &grow::JoiningNode::parse(arguments)?, form)
        }
    }
}

/// The settings of the flags, then those of the file.
fn said(arguments: &ClusterArguments) -> Result<Settings, CliError> {
    let of_flags = Settings {
        nodes: arguments.nodes,
        port: arguments.port,
        admin_port: arguments.admin_port,
        data_dir: arguments.data_dir.clone(),
        ..Settings::default()
    };
    let of_file = arguments.config.as_deref().map(Settings::read).transpose()?;
    Ok(of_flags.or(of_file.unwrap_or_default()))
}

/// The format of a printed status.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    People,
    Json,
}

impl From<bool> for Form {
    fn from(json: bool) -> Self {
        if json { Self::Json } else { Self::People }
    }
}

pub(crate) fn start(layout: &mut Layout, form: Form) -> Result<Exit, CliError> {
    bring_up(layout)?;
    status(layout, form)
}

/// Starts all nodes that do not run, and waits until they are members. If that fails, the started
/// nodes are stopped again: an incomplete cluster is useless and would disturb the next try.
pub(crate) fn bring_up(layout: &mut Layout) -> Result<(), CliError> {
    let nodes = layout.nodes();
    let is_new = !nodes.iter().any(LocalNode::has_state);
    for node in &nodes {
        if !runs(node)? {
            process::check_ports(node)?;
        }
    }
    layout.prepare()?;
    bring_up_nodes(&nodes).inspect_err(|_| {
        if is_new {
            // Report the first error, not one of stopping.
            let _ = stop(layout, Form::People);
        }
    })
}

fn bring_up_nodes(nodes: &[LocalNode]) -> Result<(), CliError> {
    let founder = nodes.iter().find(|node| node.has_state()).or_else(|| nodes.first());
    let founder = founder
        .ok_or_else(|| CliError::Cluster("A cluster needs at least one node.".to_owned()))?;
    let mut started = vec![start_node(founder, LaunchMode::Found)?];
    ready::await_leader(founder, &mut started)?;
    let old: Vec<&LocalNode> = nodes.iter().filter(|node| node.has_state()).collect();
    for node in nodes.iter().filter(|node| node.name != founder.name) {
        started.push(start_node(node, LaunchMode::Join(founder.peer))?);
    }
    let members = ready::await_member_list(&old, &mut started)?;
    let is_gone = |node: &LocalNode| {
        old.iter().any(|old| old.name == node.name) && !members.contains(&node.name)
    };
    let (gone, there): (Vec<LocalNode>, Vec<LocalNode>) = nodes.iter().cloned().partition(is_gone);
    for node in &gone {
        say_removed(node, there.first().map_or(founder.peer, |member| member.peer));
    }
    ready::await_members(&there, &mut started)
}

fn say_removed(node: &LocalNode, member: SocketAddr) {
    let stop = process::running(node).ok().flatten().map(|pid| format!("kill {pid}; "));
    say(format_args!(
        "{} was removed from the cluster. Its files are unchanged. To let it join again, run:\n  {}{}",
        node.name,
        stop.unwrap_or_default(),
        process::rejoin_command(node, member)
    ));
}

/// Whether the daemon of the node runs, no matter how it was started.
fn runs(node: &LocalNode) -> Result<bool, CliError> {
    Ok(process::running(node)?.is_some() || answer_of_foreign(node).is_some())
}

/// The admin address and status of a node that was started by `pickbox node start` or `pickboxd`.
/// A node of another cluster may have the same name and port: the folder tells them apart.
fn answer_of_foreign(node: &LocalNode) -> Option<(Address, StatusReport)> {
    let ask = |address: Address| {
        let target = Target { address: address.clone(), token: None };
        let report = ask::with_client(target, |client| client.status(STATUS_TIMEOUT)).ok()?;
        let is_it = report.data_dir.as_ref().is_some_and(|at| Path::new(at) == node.folder);
        is_it.then_some((address, report))
    };
    // It may have been given other ports.
    ask(Address::Tcp(node.admin)).or_else(|| ask(Address::Unix(node.admin_socket())))
}

fn start_node(node: &LocalNode, mode: LaunchMode) -> Result<process::Started, CliError> {
    if let Some(pid) = process::running(node)? {
        say(format_args!("{} is already running (pid {pid})", node.name));
        return Ok(process::Started::before());
    }
    if answer_of_foreign(node).is_some() {
        say(format_args!("{} is already running (not started by `pickbox cluster`)", node.name));
        return Ok(process::Started::before());
    }
    let started = process::spawn(node, mode)?;
    say(format_args!("{} started; its log is {}", node.name, node.log_file.display()));
    Ok(started)
}

fn stop(layout: &Layout, form: Form) -> Result<Exit, CliError> {
    let mut stopping = Vec::new();
    for node in layout.nodes() {
        if process::terminate(&node)? {
            stopping.push(node);
        }
    }
    for node in &stopping {
        process::await_end(node)?;
        say(format_args!("{} stopped", node.name));
    }
    let left: Vec<LocalNode> = layout.existing().into_iter().filter(process::is_in_use).collect();
    for node in &left {
        say(format_args!(
            "{} is still running, since `pickbox cluster` did not start it. Stop it where you \
             started it.",
            node.name
        ));
    }
    if stopping.is_empty() && left.is_empty() {
        say(format_args!("No node is running in {}.", layout.root().display()));
    }
    if matches!(form, Form::Json) {
        show_json(&stopping.iter().map(|node| &node.name).collect::<Vec<_>>())?;
    }
    Ok(Exit::Ok)
}

/// One node as `cluster status --json` shows it.
#[derive(Serialize)]
struct NodeView {
    node_id: String,
    pid: Option<i32>,
    folder: String,
    admin: String,
    /// `null` when it does not answer.
    status: Option<StatusReport>,
}

fn status(layout: &Layout, form: Form) -> Result<Exit, CliError> {
    let nodes = layout.existing();
    if nodes.is_empty() {
        say(no_cluster(layout));
        if matches!(form, Form::Json) {
            show(b"[]\n")?;
        }
        return Ok(Exit::Unreachable);
    }
    let exit = status_of(&nodes, form)?;
    match layout.count_asked_for().filter(|&count| usize::from(count) > nodes.len()) {
        Some(count) => {
            say(format_args!("Only {} of the {count} nodes have been created.", nodes.len()));
            Ok(if exit == Exit::Ok { Exit::Failed } else { exit })
        }
        None => Ok(exit),
    }
}

fn no_cluster(layout: &Layout) -> String {
    format!(
        "There is no local cluster in {}. `pickbox cluster start{}` creates one, and --data-dir DIR \
         looks in another directory. To see the cluster of a running node, run `pickbox status`.",
        layout.root().display(),
        layout.flag()
    )
}

fn status_of(nodes: &[LocalNode], form: Form) -> Result<Exit, CliError> {
    let views = nodes.iter().map(view).collect::<Result<Vec<_>, _>>()?;
    let text = match form {
        Form::Json => json::line(&views)
            .map(|json| format!("{json}\n"))
            .map_err(|error| CliError::Answer(error.to_string()))?,
        Form::People => people_text(&views),
    };
    show(text.as_bytes())?;
    Ok(overall(&views))
}

fn view(node: &LocalNode) -> Result<NodeView, CliError> {
    let pid = process::running(node)?;
    let (admin, status) = match pid {
        Some(_) => (None, ask::fetch_status(node.admin).ok()),
        None => answer_of_foreign(node).unzip(),
    };
    Ok(NodeView {
        node_id: node.name.clone(),
        pid,
        folder: node.folder.display().to_string(),
        admin: admin.unwrap_or(Address::Tcp(node.admin)).to_string(),
        status,
    })
}

fn people_text(views: &[NodeView]) -> String {
    let head = ["NODE", "PID", "ROLE", "ADMIN", "INDEX", "PENDING", "CONFLICTS", "ROOT", "FOLDER"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    for view in views {
        let mut row = vec![view.node_id.clone()];
        row.push(view.pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string()));
        let report = view.status.as_ref();
        let cell = |of: &dyn Fn(&StatusReport) -> String| report.map_or_else(|| "-".to_owned(), of);
        let role = if view.pid.is_some() { "no answer" } else { "stopped" };
        row.push(match report {
            None => role.to_owned(),
            Some(report) if report.is_removed => "removed".to_owned(),
            Some(report) => report.role.to_string(),
        });
        row.push(view.admin.clone());
        row.push(cell(&|report| report.placed_index.to_string()));
        row.push(cell(&|report| report.pending.to_string()));
        row.push(cell(&|report| report.conflicts.to_string()));
        row.push(cell(&|report| report.root_digest.chars().take(8).collect()));
        row.push(view.folder.clone());
        rows.push(row);
    }
    table(&rows)
}

/// The best verdict of all nodes, at most degraded if a node does not answer or was removed. Each
/// verdict is about the whole cluster; a worse one may only mean that the node was busy with many
/// requests.
fn overall(views: &[NodeView]) -> Exit {
    let reports = || views.iter().filter_map(|view| view.status.as_ref());
    // A removed node does not know the state of the cluster.
    let members = reports().filter(|report| !report.is_removed);
    // Mirrors are no part of a local cluster: one that is offline must not fail its start.
    let verdicts: Vec<ClusterVerdict> = members.map(StatusReport::verdict_of_members).collect();
    if reports().next().is_some() && verdicts.is_empty() {
        exit_of(ClusterVerdict::Degraded)
    } else if verdicts.is_empty() {
        Exit::Unreachable
    } else if verdicts.iter().all(|&verdict| verdict == ClusterVerdict::NoQuorum) {
        Exit::NoQuorum
    } else if verdicts.len() == views.len() && verdicts.contains(&ClusterVerdict::Ok) {
        Exit::Ok
    } else {
        exit_of(ClusterVerdict::Degraded)
    }
}

/// The end of a log as `cluster logs --json` shows it.
#[derive(Serialize)]
struct LogView {
    node_id: String,
    file: String,
    lines: Vec<String>,
}

fn logs(layout: &Layout, form: Form) -> Result<Exit, CliError> {
    let view = |node: LocalNode| LogView {
        file: node.log_file.display().to_string(),
        lines: process::last_log_lines(&node, LOG_LINES),
        node_id: node.name,
    };
    let views: Vec<LogView> =
        layout.nodes().into_iter().filter(|node| node.log_file.exists()).map(view).collect();
    if layout.existing().is_empty() && views.is_empty() {
        say(no_cluster(layout));
    } else if views.is_empty() {
        say(
            "These nodes were not started by `pickbox cluster`. They log to their own standard error.",
        );
    }
    match form {
        Form::Json => show_json(&views)?,
        Form::People => {
            for LogView { file, lines, .. } in &views {
                show(format!("==> {file} <==\n{}", lines.concat()).as_bytes())?;
            }
        }
    }
    Ok(Exit::Ok)
}
