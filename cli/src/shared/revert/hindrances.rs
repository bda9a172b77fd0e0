//! Finds what keeps a folder from being as a restore or undo asks, although the cluster's tree is: changes that hosts
//! have not sent, and results that the folder does not show.

use std::time::Duration;

use pickbox_admin::node::{Freshness, Scope};
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::{harmless, say};
use pickbox_client::NodeClient;
use pickbox_client::ask::fetch_status;
use pickbox_raft_core::ids::Index;
use pickbox_restore::batches::Achieved;
use pickbox_restore::{ChangeReader, Task, Verb};
use pickbox_types::name::RelPath;
use pickbox_types::node_status::Hold;
use pickbox_types::past::{ChangeOrder, ChangeQuery, ChangeScope};

use super::job::JobRun;
use crate::shared::holds::all_paths;
use crate::shared::waiting::wait_with_progress;

/// How long to wait for this host's edits before a job, and for progress of its folder afterwards.
pub(super) const BARRIER: Duration = Duration::from_secs(10);

/// The changes that a job is to take back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Concern<'a> {
    /// They are at or below this path.
    pub(crate) top: &'a RelPath,
    /// They are of this node only.
    pub(crate) node: Option<&'a str>,
    pub(crate) unsent: Unsent,
}

/// Which changes that are not committed yet belong to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unsent {
    /// None: the range has ended.
    None,
    /// Those that are held.
    Held,
    All,
}

/// What hosts have not sent, a sentence each. It also warns of offline hosts that may have more.
pub(crate) fn before(
    job: &JobRun<'_>,
    node: &mut NodeClient,
    status: &StatusReport,
    concern: &Concern<'_>,
) -> Result<Vec<String>, CliError> {
    let is_meant = |it: &&NodeReport| {
        concern.unsent != Unsent::None && concern.node.is_none_or(|name| name == it.node_id)
    };
    let mut sentences = Vec::new();
    for host in status.nodes.iter().filter(is_meant) {
        let (name, count) = (&host.node_id, sentences.len());
        let holds = host.vitals.iter().flat_map(|vitals| &vitals.holds);
        sentences.extend(holds.filter(|hold| touches(job, hold, concern.top)).map(|Hold { id, .. }| {
            format!(
                "{name} holds changes of these files, so its folder is not as asked. Discard them with `{}`, and run \
                 this again.",
                job.suggestion(&format!("reject {id}"))
            )
        }));
        if *name == status.node_id {
            let error = job.unflushed.as_ref().filter(|_| sentences.len() == count);
            sentences.extend(error.and_then(|error| own_edits(error, concern.unsent)));
        } else if let Some(why) = absence(host).filter(|_| concern.unsent == Unsent::All) {
            let sentence = format!(
                "{name} {why}, and may have more changes that it has not sent. Run this again when they have arrived, \
                 or keep them out with `{}`.",
                job.suggestion(&format!("member remove {name} --force"))
            );
            if concern.node.is_some() {
                sentences.push(sentence);
            } else if has_changed(node, name, concern.top, job.mark.after)? {
                say(format_args!("pickbox: {sentence}"));
            }
        }
    }
    Ok(sentences)
}

/// Whether a hold has a file at or below a path. One whose files cannot be listed may have.
fn touches(job: &JobRun<'_>, hold: &Hold, top: &RelPath) -> bool {
    match all_paths(job.session, &format!("HELD FILES {}", hold.id)) {
        Ok(files) => top.is_root() || files.iter().any(|file| file.0.overlaps(top)),
        // The status can be older than a decision.
        Err(error) => error.code() != Some(Code::NotFound),
    }
}

/// The sentence for a flush that has failed, if the edits that it waited for matter.
fn own_edits(error: &CliError, unsent: Unsent) -> Option<String> {
    let text = harmless(&error.to_string());
    if unsent == Unsent::All && matches!(error.code(), Some(Code::Partial | Code::TimedOut)) {
        return Some(format!(
            "some edits on this host are not committed, so they are not taken back: {text} Close the files or stop the \
             program that writes them, and run this again."
        ));
    }
    say(format_args!(
        "pickbox: some edits on the host are not committed, and stay as they are: {text}"
    ));
    None
}

/// Why a node's changes do not reach the cluster.
fn absence(host: &NodeReport) -> Option<&'static str> {
    match host.reached {
        Reached::No => Some("is offline"),
        Reached::Silent => Some("does not answer"),
        Reached::Yes => {
            host.vitals.as_ref().filter(|it| it.is_paused() && it.pending > 0).map(|_| "is paused")
        }
    }
}

fn has_changed(
    node: &mut NodeClient,
    name: &str,
    top: &RelPath,
    since: Index,
) -> Result<bool, CliError> {
    let (path, order) = (top.clone(), ChangeOrder::NewestFirst);
    let query = ChangeQuery {
        path,
        node: Some(name.to_owned()),
        since: Some(since),
        order,
        ..ChangeQuery::default()
    };
    Ok(ChangeReader::new(query, ChangeScope::Files)
        .read(&mut node.past(Freshness::Local))?
        .is_some())
}

/// After `chmod -R` or `chown -R` of the whole folder, its top has been changed too.
pub(super) fn mention_top(job: &JobRun<'_>, top: &RelPath, tasks: &[Task]) {
    let mut changes = tasks.iter().flat_map(|task| &task.changes);
    if top.is_root() && changes.any(|it| it.verb == Verb::Adjust && it.path.names().count() == 1) {
        say(format_args!(
            "pickbox: the mode and owner of {} itself are not replicated, and are not taken back. If they were \
             changed too, set them on that host.",
            job.session.folder_name()
        ));
    }
}

/// Waits until the node's folder has the changes, for as long as it gets on. Returns a sentence if it does not.
pub(super) fn await_folder(job: &JobRun<'_>, achieved: &Achieved<CliError>) -> Option<String> {
    let (last, target) = (*achieved.indices.last()?, job.session.target());
    let mut paths =
        achieved.done.iter().flat_map(|change| change.from.iter().chain([&change.path]));
    let first = paths.next().cloned().unwrap_or_default();
    let shared = |above: RelPath, path: &RelPath| {
        let names = above.names().zip(path.names()).take_while(|(one, other)| one == other);
        RelPath::root().join_all(names.map(|(name, _)| name))
    };
    let (below, mut progress) = (paths.fold(first, shared), None);
    loop {
        let error = wait_with_progress(target, Some(last), Scope::Here, &below, BARRIER).err()?;
        let now = fetch_status(target).ok().filter(|_| error.code() == Some(Code::TimedOut)).map(
            |status| {
                (
                    status.placed_index,
                    status.pending,
                    status.transfers.iter().map(|it| it.done_bytes).sum::<u64>(),
                )
            },
        );
        if now.is_none() || std::mem::replace(&mut progress, now) == now {
            return Some(format!(
                "the changes are committed, but not yet in {}: {} To wait for them: {}",
                job.session.folder_name(),
                harmless(&error.to_string()),
                job.suggestion(&format!("wait {last}"))
            ));
        }
    }
}
