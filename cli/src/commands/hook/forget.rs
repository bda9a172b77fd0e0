//! `pickbox hook remove --node`: gives up a hook that a host has lost.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text};
use pickbox_client::ask::ask_ok;
use pickbox_client::{HostFolders, SharedFlags, StatusPoll};
use pickbox_raft::identity::check_name;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use pickbox_types::hook_roster::HostHook;
use pickbox_types::hook_status::HookStatus;

/// How long the command waits for the status to show the change.
const PATIENCE: Duration = Duration::from_secs(3);

pub(super) fn forget(name: &str, node: &str, shared: &SharedFlags) -> Result<Exit, CliError> {
    if check_name(node).is_err() {
        return Err(CliError::Usage(format!(
            "{} is not the name of a host. `pickbox member list` shows the names.",
            shell_word(node)
        )));
    }
    let wanted = HostHook { node: node.to_owned(), name: name.to_owned() };
    let session = HostFolders::of(shared, &[])?
        .only_with(&format!("a hook {name} on {node}"), |it| {
            Ok(find(it.status()?, &wanted).is_some())
        })?;
    if find(session.status()?, &wanted)
        .is_some_and(|(host, hook)| host.reached == Reached::Yes && !host.lacks(hook))
    {
        return Err(CliError::Cluster(format!(
            "{node} still has the hook {name}, and only that host can remove it: run `pickbox hook remove {name}` on {node}."
        )));
    }
    ask_ok(session.target(), &format!("HOOK FORGET {name} {node}"))?;
    let is_shown = |report: StatusReport| {
        find(&report, &wanted).is_some_and(|(host, _)| host.reached == Reached::Yes)
    };
    let mut poll = StatusPoll::new(session.target(), Some(clock::now() + PATIENCE));
    while poll.next_report().is_ok_and(is_shown) && !poll.is_late() {}
    if shared.json {
        show_json(&wanted)?;
    } else {
        show_text(&format!("The hook {name} is no longer expected on {node}.\n"))?;
    }
    Ok(Exit::Ok)
}

fn find<'a>(
    report: &'a StatusReport,
    wanted: &HostHook,
) -> Option<(&'a NodeReport, &'a HookStatus)> {
    let host = report.nodes.iter().find(|it| it.node_id == wanted.node)?;
    Some((host, host.hooks().iter().find(|it| it.name == wanted.name)?))
}
