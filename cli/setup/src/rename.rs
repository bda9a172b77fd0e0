//! `pickbox setup --node-id NAME` for a node that the cluster knows by another name: the node leaves,
//! and joins again over the same folder. Nothing has to be done on any other host.

use std::net::SocketAddr;

use pickbox_admin::StatusReport;
use pickbox_admin::status::MemberReport;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_client::ask;
use pickbox_raft::token::Token;

use crate::host::Host;
use crate::plan::Plan;
use crate::settings;
use crate::steps::SetupStep;

/// A drop-in file with which a node joins again although it has state.
fn once(token: &str) -> String {
    format!("[Service]\nEnvironment=\"PICKBOX_FLAGS=--rejoin --token-file {token}\"\n")
}

/// Describes the step that precedes all steps on this host.
pub(super) fn description(node: &DaemonOptions) -> String {
    format!("remove this host from the cluster, and join again as {}", node.node_id)
}

/// Lets the node leave the cluster; returns the steps that bring it back under the name of the plan.
///
/// # Errors
/// If no other member can admit the node. Nothing was changed then.
pub(super) fn steps(
    host: &Host<'_>,
    instance: &Instance,
    plan: &Plan,
) -> Result<Vec<SetupStep>, CliError> {
    let name = plan.node.node_id.as_str();
    let token = leave(nodes::admin(&plan.node)?, name)?;
    let (file, path) = (instance.settings(), instance.token());
    let text = settings::renamed(&host.text(&file.display().to_string()), name);
    Ok(vec![
        SetupStep::Write { path: file, text },
        SetupStep::Write { path: instance.drop_in_once(), text: once(&path.display().to_string()) },
        SetupStep::WriteToken { path, owner: plan.owner, token },
        SetupStep::systemctl("daemon-reload", ""),
        SetupStep::systemctl("restart", &instance.unit()),
    ])
}

fn leave(admin: SocketAddr, name: &str) -> Result<Token, CliError> {
    let report = ask::fetch_status(admin)?;
    let other = other(&report)?;
    let line = ask::ask_ok(admin, &format!("TOKEN CREATE for {name}"))?;
    let token = naming(&line, other)
        .ok_or_else(|| CliError::Answer("it is not a join token".to_owned()))?;
    ask::ask_ok(admin, &format!("REMOVE {}", report.node_id))?;
    Ok(token)
}

/// A member that can admit the node.
fn other(report: &StatusReport) -> Result<&MemberReport, CliError> {
    let others = || report.servers().filter(|member| member.node_id != report.node_id);
    let there = others().find(|member| member.connected && member.key.is_some());
    there.ok_or_else(|| {
        CliError::Cluster(format!(
            "{} can be renamed only through another host of its cluster, and {}. Nothing was changed.",
            report.node_id,
            if others().next().is_none() { "there are none" } else { "none can be reached" }
        ))
    })
}

/// The token, changed so that the node asks this member.
fn naming(line: &str, member: &MemberReport) -> Option<Token> {
    let mut parts: Vec<&str> = line.trim().split('/').collect();
    let [_, address, key, ..] = parts.as_mut_slice() else { return None };
    (*address, *key) = (&member.address, member.key.as_deref()?);
    Token::parse(&parts.join("/"))
}
