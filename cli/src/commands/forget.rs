//! `pickbox forget`: removes the old versions of a path from all nodes, and waits until they have done so.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::StatusReport;
use pickbox_admin::node::Freshness;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::table::bytes_words;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{harmless, say, show_json, show_text};
use pickbox_client::ask::{Output, ask_ok, fetch_status, parse, path_argument};
use pickbox_client::{Access, Session, SharedFlags, StatusPoll, service_or_path};
use pickbox_support::clock;
use pickbox_types::forget::{ForgetReport, NamedFiles};
use pickbox_types::hook_status::HookStatus;
use pickbox_types::mirror_status::MirrorStatus;
use pickbox_types::name::{Name, RelPath};
use serde::Serialize;

use crate::shared::waiting::flush_first;

const TIMEOUT_SECONDS: u64 = 30;

/// Remove the old versions of a file or directory from the history, the snapshots and the replicated log of all
/// hosts, for example after a secret has leaked. This cannot be undone. The present version stays, so replace or
/// delete the file first. The exit code is 1 if a host is not done yet, or if another file still has one of the old
/// contents; --dry-run checks again.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "forget")]
pub(crate) struct ForgetArguments {
    /// a path in the folder, also one that was deleted or renamed, or a service
    #[argh(positional)]
    path: String,

    /// show what would be removed, and the progress of earlier runs on each host; change nothing
    #[argh(switch)]
    dry_run: bool,

    /// wait this long for the hosts, such as 90s or 5m (default 30s); they continue after the command has returned
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// The result, for programs.
#[derive(Serialize)]
struct ForgetResult {
    /// The path of the folder on the node that was asked.
    folder: Option<String>,
    #[serde(flatten)]
    report: ForgetReport,
    nodes: Vec<NodeResult>,
    /// Copies outside the folder, which may still have the versions.
    left: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct NodeResult {
    node_id: String,
    done: bool,
    /// Why it is not done.
    waits: Option<String>,
}

impl NodeResult {
    fn of(node: &NodeReport, index: u64) -> Self {
        let progress = node.vitals.as_ref().map(|status| &status.forgetting);
        let done = progress.is_some_and(|progress| progress.done_index >= index);
        let waits = match node.reached {
            Reached::No => "it is offline, and removes them when it is back",
            Reached::Silent => "it does not answer",
            Reached::Yes => progress
                .and_then(|it| it.waits.as_deref())
                .unwrap_or("it has not caught up with the cluster yet"),
        };
        Self { node_id: node.node_id.clone(), done, waits: (!done).then(|| waits.to_owned()) }
    }
}

pub(crate) fn forget(arguments: &ForgetArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let word = &service_or_path(shared, &arguments.path, Access::Revert)?;
    let session = Session::open(shared, &[word])?;
    let followed = session.follow(&session.written(word, Access::Revert)?, Access::Revert)?;
    let path = followed.path;
    // The edit that replaced the secret may be only a moment old.
    flush_first(&session, "versions that this folder has just replaced may stay")?;
    let option = if arguments.dry_run { "+dry-run " } else { "" };
    // A plus sign at the beginning would make the path an option.
    let argument = path_argument(&path).replace('+', "\\x2b");
    let answer = ask_ok(session.target(), &format!("FORGET {option}{argument}"))?;
    let report: ForgetReport = parse(&answer)?;
    let nodes = match report.index {
        Some(index) => await_nodes(&session, index, Duration::from_secs(arguments.timeout))?,
        None => earlier_progress(&fetch_status(session.target().clone())?),
    };
    let is_done = report.blocking.count == 0 && nodes.iter().all(|node| node.done);
    let folder = session.folder().map(|path| path.display().to_string());
    let result =
        ForgetResult { folder, report, nodes, left: copies_outside(session.status()?, &path) };
    if let Some(link) = followed.link {
        say(format_args!(
            "pickbox: {} is a symlink. Its former targets may have the same secret, so forget it there too: \
             `pickbox log {}` lists its changes.",
            session.name(&link),
            session.word(&link)
        ));
    }
    for path in swap_files(&session, &path) {
        say(format_args!(
            "pickbox: an editor's file may have the same secret. To forget it too: {}",
            session.suggestion(shared, &format!("forget {}", session.word(&path)))
        ));
    }
    match shared.output() {
        Output::Json => show_json(&result)?,
        Output::People => show_text(&for_people(&session.name(&path), &result))?,
    }
    Ok(if is_done { Exit::Ok } else { Exit::Failed })
}

/// The hooks that keep copies of a path. No daemon knows where those are.
fn copies_outside(status: &StatusReport, path: &RelPath) -> Vec<String> {
    let hooks = status.nodes.iter().flat_map(|node| {
        node.vitals.iter().flat_map(|vitals| &vitals.hooks).map(move |hook| (&node.node_id, hook))
    });
    let has_copies = |hook: &HookStatus| {
        hook.active_index.is_some() && hook.path.as_ref().is_none_or(|it| it.overlaps(path))
    };
    let hooks = hooks.filter(|(_, hook)| has_copies(hook));
    let hooks =
        hooks.map(|(node, hook)| format!("the former copies of the hook {} on {node}", hook.name));
    let has_path =
        |mirror: &&MirrorStatus| mirror.directory.as_ref().is_none_or(|it| it.overlaps(path));
    let mirrors = status.mirrors.iter().filter(has_path);
    hooks
        .chain(mirrors.map(|it| {
            format!("the mirror {} until it is current, the copies of its hooks, and what it has set aside in ignored/ in its state directory", it.name)
        }))
        .collect()
}

/// The swap and backup files that editors keep beside a file, as far as the history has them.
fn swap_files(session: &Session, path: &RelPath) -> Vec<RelPath> {
    let (Some((parent, name)), Ok(mut node)) = (path.split(), session.client()) else {
        return Vec::new();
    };
    let forms = [(".", ".swp"), (".", ".swo"), ("", "~"), ("#", "#"), ("", ".save")];
    let named = |(lead, end): (&str, &str)| {
        Name::new([lead.as_bytes(), name.as_bytes(), end.as_bytes()].concat()).ok()
    };
    let paths = forms.into_iter().filter_map(named).map(|name| parent.join(&name));
    paths
        .filter(|path| node.client.versions(path, Freshness::Local).is_ok_and(|it| !it.is_empty()))
        .collect()
}

/// How far the nodes are with all that was forgotten so far; nothing if there never was anything.
fn earlier_progress(status: &StatusReport) -> Vec<NodeResult> {
    // A node that waits knows of a later entry than the one that it has carried out.
    let known =
        status.nodes.iter().filter_map(|node| node.vitals.as_ref()).map(|it| &it.forgetting);
    let index = known.map(|it| it.done_index.saturating_add(u64::from(it.waits.is_some()))).max();
    let Some(index @ 1..) = index else { return Vec::new() };
    status.nodes.iter().map(|node| NodeResult::of(node, index)).collect()
}

/// Waits until each node is done or offline, or the time is over.
fn await_nodes(
    session: &Session,
    index: u64,
    timeout: Duration,
) -> Result<Vec<NodeResult>, CliError> {
    let mut poll = StatusPoll::new(session.target(), clock::now().checked_add(timeout));
    loop {
        let status = poll.next_report()?;
        let nodes: Vec<_> = status.nodes.iter().map(|node| NodeResult::of(node, index)).collect();
        let is_at_work = |(node, result): (&NodeReport, &NodeResult)| {
            !result.done && node.reached != Reached::No
        };
        if !status.nodes.iter().zip(&nodes).any(is_at_work) || poll.is_late() {
            return Ok(nodes);
        }
    }
}

fn list(heading: &str, NamedFiles { count, paths }: &NamedFiles) -> Vec<String> {
    let more = count.saturating_sub(u64::try_from(paths.len()).unwrap_or(u64::MAX));
    let lines = paths.iter().cloned().chain((more > 0).then(|| format!("and {more} more")));
    let heading = (*count > 0).then(|| heading.to_owned());
    heading.into_iter().chain(lines.map(|line| format!("  {line}"))).collect()
}

fn for_people(name: &str, result: &ForgetResult) -> String {
    let ForgetReport {
        index,
        versions,
        bytes,
        files,
        present,
        copies,
        blocking,
        others,
        snapshots,
    } = &result.report;
    let noun = if *versions == 1 { "version" } else { "versions" };
    let what = format!("{versions} old {noun} ({}) of {name}", bytes_words(*bytes));
    let mut lines = vec![match index {
        None => format!("Would forget {what}. That cannot be undone. Nothing was changed."),
        Some(index) => format!("Forgot {what} at index {index}. This cannot be undone."),
    }];
    lines.extend(list("They are versions of:", files));
    lines.extend(list("Other files had the same contents, and lose those versions too:", others));
    lines.extend(list("Snapshots that can no longer be restored completely:", snapshots));
    lines.extend(list(
        "The present version stays. To remove it, replace or delete the file and run this again:",
        present,
    ));
    lines.extend(list("The same content is still in the folder as:", copies));
    lines.extend(list(
        "NOT forgotten: old versions are still in the folder under other names. Replace or delete these, and run this again:",
        blocking,
    ));
    if !result.left.is_empty() {
        lines.push(
            "NOT removed: copies outside the folder. A hook's are beside its --copy-to link:"
                .to_owned(),
        );
        lines.extend(result.left.iter().map(|copy| format!("  {}", harmless(copy))));
    }
    if index.is_none() && !result.nodes.is_empty() {
        lines.push("The versions that were forgotten earlier:".to_owned());
    }
    lines.extend(result.nodes.iter().map(|node| match &node.waits {
        None => format!("{}: removed", node.node_id),
        Some(why) => format!("{}: NOT YET removed: {why}", node.node_id),
    }));
    if result.nodes.iter().any(|node| !node.done) {
        lines.push("To check again without forgetting more, add --dry-run.".to_owned());
    }
    format!("{}\n", lines.join("\n"))
}
