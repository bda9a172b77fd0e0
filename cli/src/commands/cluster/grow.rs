//! Adds nodes to a running cluster: `pickbox cluster add` and `pickbox cluster join`.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use pickbox_admin::members::NodeName;
use pickbox_admin::status::StatusReport;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::settings::options::ADMIN_PORT_ABOVE;
use pickbox_base::text::output::say;
use pickbox_client::ask;
use pickbox_support::terminal::shell_path;

use super::layout::{Layout, LocalNode, Ports, admin_host};
use super::process::{self, LaunchMode};
use super::{ClusterArguments, Form, ready, runs, start_node, status, status_of};
use crate::commands::member;

/// How long to wait while finding out whether an address is a peer port or an admin port.
const GREETING: Duration = Duration::from_secs(2);

/// Adds nodes to the running local cluster, one after the other.
pub(super) fn add(mut layout: Layout, count: u16, form: Form) -> Result<Exit, CliError> {
    for _ in 0..count {
        let (member, report) = running_member(&layout)?;
        let is_member = |name: &str| report.members.iter().any(|member| member.node_id == name);
        let (name, ports) = layout.next(is_member).ok_or_else(|| {
            CliError::Cluster("No free name or port was found for another node.".to_owned())
        })?;
        let node = layout.add(name, ports);
        enter(&mut layout, node, member.peer)?;
    }
    status(&layout, form)
}

/// A running node of the local cluster that knows a leader.
fn running_member(layout: &Layout) -> Result<(LocalNode, StatusReport), CliError> {
    let mut nodes = layout.nodes().into_iter();
    let found = nodes.find_map(|node| {
        runs(&node).ok().filter(|runs| *runs)?;
        let report = ask::fetch_status(node.admin).ok()?;
        report.leader_id.is_some().then_some((node, report))
    });
    found.ok_or_else(|| {
        CliError::Cluster(
            format!("The local cluster is not running or has no leader. Run `pickbox cluster start{}` first. To \
             add a node to another cluster, use `pickbox cluster join`.", layout.flag())
        )
    })
}

/// The joining node, from the command line.
pub(super) struct JoiningNode {
    name: NodeName,
    peer: SocketAddr,
    admin: SocketAddr,
    member: SocketAddr,
}

impl JoiningNode {
    pub(super) fn parse(arguments: &ClusterArguments) -> Result<Self, CliError> {
        let text = needed(arguments.node_id.as_deref(), "--node-id")?;
        let name = NodeName::parse(text).ok_or_else(|| {
            usage(format!(
                "--node-id '{}' is not a valid name. Use 1 to 64 letters, digits, dots, underscores \
                 or dashes, and do not start with a dot or a dash.",
                text.escape_debug()
            ))
        })?;
        let peer = needed(arguments.node_addr.as_deref(), "--node-addr")?;
        let peer = address("--node-addr", peer)?;
        let port = arguments.admin_port.or_else(|| peer.port().checked_add(ADMIN_PORT_ABOVE));
        let port = port.ok_or_else(|| {
            usage(format!(
                "Pass -a PORT: the default admin port, {} + {ADMIN_PORT_ABOVE}, is above 65535.",
                peer.port()
            ))
        })?;
        let member = needed(arguments.leader.as_deref(), "--leader")?;
        let member = peer_address(address("--leader", member)?);
        Ok(Self { name, peer, admin: SocketAddr::new(admin_host(peer.ip()), port), member })
    }
}

fn needed<'a>(value: Option<&'a str>, flag: &str) -> Result<&'a str, CliError> {
    value.ok_or_else(|| {
        usage(format!(
            "{flag} is missing. For example: pickbox cluster join --leader 127.0.0.1:8001 --node-id \
             node4 --node-addr 127.0.0.1:8004"
        ))
    })
}

fn usage(text: String) -> CliError {
    CliError::Usage(text)
}

fn address(flag: &str, text: &str) -> Result<SocketAddr, CliError> {
    let found = ask::resolve(text).ok().filter(|address| address.port() != 0);
    found.ok_or_else(|| {
        usage(format!(
            "{flag} '{}' is not HOST:PORT, such as 127.0.0.1:8001 or [::1]:8001.",
            text.escape_debug()
        ))
    })
}

/// The peer address of the member at this address. Users mix up the two ports of a node: if the
/// address speaks the admin protocol, it reports the peer address of its leader.
fn peer_address(given: SocketAddr) -> SocketAddr {
    let report = ask::with_client(given, |client| client.status(GREETING)).ok();
    let leader = report.as_ref().and_then(|report| {
        let known = |name: &String| report.members.iter().find(|member| member.node_id == *name);
        known(report.leader_id.as_ref().unwrap_or(&report.node_id))
    });
    let Some(peer) = leader.and_then(|leader| ask::resolve(&leader.address).ok()) else {
        return given;
    };
    say(format_args!(
        "{given} is an admin address; joining through the leader's peer address {peer}"
    ));
    peer
}

/// Refuses an address without a listener, before anything is created.
fn check_reachable(member: SocketAddr) -> Result<(), CliError> {
    let unreachable = |source| CliError::Unreachable { address: member.to_string(), source };
    TcpStream::connect_timeout(&member, GREETING).map(drop).map_err(unreachable)
}

/// Starts a node on this machine that joins the cluster, and waits until it is a member.
pub(super) fn join(
    mut layout: Layout,
    joining: &JoiningNode,
    form: Form,
) -> Result<Exit, CliError> {
    let JoiningNode { name, peer, admin, member } = joining;
    check_reachable(*member)?;
    // Else the daemon would say so, in its log.
    TcpListener::bind(peer).map_err(CliError::local(format!(
        "The new node runs on this machine and cannot listen on --node-addr {peer}"
    )))?;
    let ports = Ports { peer: *peer, admin: *admin, monitor: None };
    let node = layout.add(name.to_string(), ports);
    enter(&mut layout, node, *member)?;
    // The other members may run on any host, so nodes that were never started here are not missing.
    let mut here = layout.nodes();
    here.retain(LocalNode::has_state);
    status_of(&here, form)
}

fn enter(layout: &mut Layout, node: Option<LocalNode>, member: SocketAddr) -> Result<(), CliError> {
    let node = node
        .ok_or_else(|| CliError::Cluster("The folder of the new node has no name.".to_owned()))?;
    if let Some(pid) = process::running(&node)? {
        return Err(CliError::Cluster(format!(
            "{} is already running (pid {pid}). Choose another --node-id.",
            node.name
        )));
    }
    if node.has_state() {
        return Err(CliError::Cluster(format!(
            "{} already belongs to a cluster; its state is in {}. Run `pickbox cluster start --data-dir {}` to start \
             it again, or choose another --node-id for a new node.",
            node.name,
            node.state.display(),
            shell_path(node.folder.parent().unwrap_or(&node.folder))
        )));
    }
    layout.prepare()?;
    let nodes = [node];
    let [node] = &nodes;
    let mut started = [start_node(node, LaunchMode::Join(member))?];
    ready::await_answers(&nodes, &mut started)?;
    member::await_settled(&node.admin.into(), &node.name)?;
    ready::await_history(&layout.existing(), &mut started);
    Ok(())
}
