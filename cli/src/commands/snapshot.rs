//! `pickbox snapshot`: creates, lists, deletes and schedules snapshots.

mod bytes;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::files::client::Client;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text, table};
use pickbox_base::text::time_text;
use pickbox_client::ask::{Output, freshness};
use pickbox_client::{Session, SharedFlags};
use pickbox_types::snapshots::{NamedSnapshot, Schedule, SnapshotChange, SnapshotName};
use serde::Serialize;

use self::bytes::{SnapshotHolders, await_copies, check_room, status_for};
use crate::shared::waiting::flush_first;

/// Name the present state of the folder, to return to it later. The cluster keeps such a snapshot until you delete
/// it. Other commands take it as --at @NAME.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "snapshot")]
pub(crate) struct SnapshotArguments {
    #[argh(subcommand)]
    action: SnapshotAction,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum SnapshotAction {
    Create(CreateSnapshot),
    List(ListSnapshots),
    Delete(DeleteSnapshot),
    Schedule(ScheduleSnapshots),
}

/// Take a snapshot of the whole folder. It takes no time and no space at first, and grows as files change.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "create")]
struct CreateSnapshot {
    /// a name of letters, digits and . _ - : +
    #[argh(positional, from_str_fn(name))]
    name: SnapshotName,

    /// also copy the files into the history of each host, and wait for that; the snapshot then survives files being
    /// overwritten in place on all hosts at once
    #[argh(switch)]
    copy: bool,
}

/// List the snapshots, the oldest first, and their schedule. The column `NODES` shows how many hosts answer and have
/// all contents of a snapshot.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
struct ListSnapshots {
    /// use this host's own state, which may be out of date; works even if most hosts are offline
    #[argh(switch)]
    local: bool,
}

/// Delete a snapshot. Old versions that only this snapshot kept can then be removed from the history.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "delete")]
struct DeleteSnapshot {
    /// the name of the snapshot
    #[argh(positional, from_str_fn(name))]
    name: SnapshotName,
}

/// Take snapshots automatically, and keep the newest of them. Without flags, show the schedule.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "schedule")]
struct ScheduleSnapshots {
    /// take a snapshot every hour and keep this many; 0 stops taking them, and keeps those that exist
    #[argh(option, arg_name = "count")]
    hourly: Option<u16>,

    /// take a snapshot every day at midnight UTC and keep this many; 0 stops taking them, and keeps those that exist
    #[argh(option, arg_name = "count")]
    daily: Option<u16>,
}

/// A name, also as `--at` takes it.
fn name(text: &str) -> Result<SnapshotName, String> {
    Ok(text.strip_prefix('@').unwrap_or(text).parse()?)
}

/// The result of `create` and `delete`, for programs.
#[derive(Serialize)]
struct SnapshotChanged<'a> {
    name: &'a SnapshotName,
    index: u64,
}

/// The result of `list`.
#[derive(Serialize)]
struct ListedSnapshots<'a> {
    snapshots: Vec<ListedSnapshot<'a>>,
    schedule: Schedule,
}

#[derive(Serialize)]
struct ListedSnapshot<'a> {
    #[serde(flatten)]
    snapshot: &'a NamedSnapshot,
    #[serde(flatten)]
    holders: SnapshotHolders,
}

pub(crate) fn run(arguments: &SnapshotArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    match &arguments.action {
        SnapshotAction::Create(it) => create(&session, it, shared.output()),
        SnapshotAction::List(it) => list(&session, freshness(it.local), shared.output()),
        SnapshotAction::Delete(it) => delete(&session, &it.name, shared.output()),
        SnapshotAction::Schedule(it) => schedule(&session, it, shared.output()),
    }
}

fn change(session: &Session, change: SnapshotChange) -> Result<u64, CliError> {
    Ok(session.client()?.ask(|client| client.change_snapshots(change))?.get())
}

fn create(session: &Session, arguments: &CreateSnapshot, output: Output) -> Result<Exit, CliError> {
    let name = &arguments.name;
    flush_first(session, "the snapshot lacks some changes of this host")?;
    if arguments.copy {
        check_room(session)?;
    }
    let index =
        change(session, SnapshotChange::Create { name: name.clone(), is_copied: arguments.copy })?;
    let copies = match arguments.copy.then(|| await_copies(session, name, index)).transpose()? {
        None => String::new(),
        Some(1) => ", with a copy on 1 host".to_owned(),
        Some(nodes) => format!(", with a copy on {nodes} hosts"),
    };
    match output {
        Output::Json => show_json(&SnapshotChanged { name, index })?,
        Output::People => show_text(&format!(
            "{}: created the snapshot @{name} at index {index}{copies}\n",
            session.folder_name()
        ))?,
    }
    Ok(Exit::Ok)
}

fn delete(session: &Session, name: &SnapshotName, output: Output) -> Result<Exit, CliError> {
    let index = change(session, SnapshotChange::Delete(name.clone()))?;
    match output {
        Output::Json => show_json(&SnapshotChanged { name, index })?,
        Output::People => {
            show_text(&format!("{}: deleted the snapshot @{name}\n", session.folder_name()))?;
        }
    }
    Ok(Exit::Ok)
}

fn schedule(
    session: &Session,
    &ScheduleSnapshots { hourly, daily }: &ScheduleSnapshots,
    output: Output,
) -> Result<Exit, CliError> {
    if hourly.or(daily).is_some() {
        change(session, SnapshotChange::Schedule { hourly, daily })?;
    }
    let schedule = session.client()?.read(Freshness::Fresh, Client::snapshots)?.schedule;
    match output {
        Output::Json => show_json(&schedule)?,
        Output::People => {
            show_text(&format!("{}: {}\n", session.folder_name(), schedule_words(schedule)))?;
        }
    }
    Ok(Exit::Ok)
}

fn schedule_words(schedule: Schedule) -> String {
    let kept = match (schedule.hourly, schedule.daily) {
        (0, 0) => return "no snapshots are scheduled".to_owned(),
        (hourly, 0) => format!("{hourly} hourly"),
        (0, daily) => format!("{daily} daily"),
        (hourly, daily) => format!("{hourly} hourly and {daily} daily"),
    };
    format!("the schedule keeps the last {kept} snapshots")
}

fn list(session: &Session, freshness: Freshness, output: Output) -> Result<Exit, CliError> {
    let mut node = session.client()?;
    let list = node.read(freshness, Client::snapshots)?;
    let forgotten = node.client.forgotten_in_snapshots().unwrap_or_default();
    let report = list.snapshots.last().map(|newest| status_for(session, newest)).transpose()?;
    let listed = |snapshot| {
        Some(ListedSnapshot {
            snapshot,
            holders: SnapshotHolders::of(report.as_ref()?, snapshot, &forgotten),
        })
    };
    let snapshots = list.snapshots.iter().filter_map(listed).collect();
    let list = ListedSnapshots { snapshots, schedule: list.schedule };
    match output {
        Output::Json => show_json(&list)?,
        Output::People if list.snapshots.is_empty() => show_text("no snapshots\n")?,
        Output::People => {
            let head = ["NAME", "TIME", "INDEX", "KIND", "NODES"].map(str::to_owned).to_vec();
            let rows = [head].into_iter().chain(list.snapshots.iter().map(row));
            show_text(&table(&rows.collect::<Vec<_>>()))?;
        }
    }
    if matches!(output, Output::People) && list.schedule != Schedule::default() {
        show_text(&format!("{}\n", schedule_words(list.schedule)))?;
    }
    Ok(Exit::Ok)
}

fn row(ListedSnapshot { snapshot, holders }: &ListedSnapshot<'_>) -> Vec<String> {
    let NamedSnapshot { name, index, wall_ms, kind, is_copied, .. } = snapshot;
    let kind = if *is_copied { "copy".to_owned() } else { kind.to_string() };
    vec![name.to_string(), time_text::local(*wall_ms), index.to_string(), kind, holders.cell()]
}
