//! `pickbox undo`: takes back the changes of a node, a time or a restore.

use std::ops::ControlFlow;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::node::Freshness;
use pickbox_raft::terminal::shell_word;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::{At, ChangeQuery, Depth, PastChange};

use super::revert::job::{JobId, JobRun, JobWords};
use super::revert::ledger::Maker;
use super::revert::summary::{LeftPath, counted};
use super::revert::undone_tree::{LeftAlone, LeftReason};
use super::revert::{planner, reading};
use crate::client::moment::AtArgument;
use crate::client::{Access, NodeClient, Session, SharedFlags};
use crate::exit::{CliError, Exit};
use crate::text::time_text;

/// Changes of one node with shorter pauses between them belong together.
const PAUSE_MS: u64 = 10_000;

/// Take back changes of every kind: edits, new files, deletions, renames, modes and owners. Later work of others is
/// left alone, and listed. Without --since or --job, it changes nothing and prints the command that takes back the
/// latest changes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "undo")]
pub(crate) struct UndoArguments {
    /// only the changes of the files that are or were at or below this path (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// only the changes that were made on the node with this name
    #[argh(option, arg_name = "name")]
    node: Option<String>,

    /// the changes since this moment: a time (14:00, 'yesterday 10:00'), an age (30m, 2h), @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    since: Option<String>,

    /// only the changes up to this moment (default: now)
    #[argh(option, arg_name = "moment")]
    until: Option<String>,

    /// the changes of one restore or undo, by the id that it printed
    #[argh(option, arg_name = "id")]
    job: Option<JobId>,

    /// only list what would be changed and what would be left as it is
    #[argh(switch)]
    dry_run: bool,
}

/// Which changes are taken back.
struct UndoSelection<'a> {
    node: Option<&'a str>,
    job: Option<JobId>,
    /// The hash of this command's arguments.
    command: u32,
    /// Each has the changes after its first index, up to the second.
    ranges: Vec<(Index, Index)>,
}

impl UndoSelection<'_> {
    fn maker(&self, change: &PastChange) -> Maker {
        // Otherwise a second run of `--since 5m` would take back the first one.
        if change.job.is_some_and(|mark| mark.command == self.command) {
            return Maker::ThisCommand;
        }
        let index = change.key.index;
        let is_selected = self.ranges.iter().any(|(after, upto)| *after < index && index <= *upto)
            && self.node.is_none_or(|node| node == change.node)
            && self.job.is_none_or(|job| change.job.map(JobId::from) == Some(job));
        if is_selected {
            Maker::Selected
        } else {
            Maker::Other { node: change.node.clone(), wall_ms: change.wall_ms }
        }
    }
}

pub(crate) fn undo(arguments: &UndoArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (since, until) = moments(arguments)?;
    let session = Session::open(shared, arguments.path.as_deref().as_slice())?;
    let top = arguments.path.as_deref().map(|word| session.path(word, Access::Revert));
    let top = top.transpose()?.unwrap_or_default();
    let mut node = session.client()?;
    let (path, id) = (top.to_string(), arguments.job.map(|job| job.to_string()));
    let flags = [&arguments.node, &arguments.since, &arguments.until, &id];
    let [name, from, to, id] = flags.map(|flag| flag.as_deref().unwrap_or_default());
    let mut job =
        JobRun::begin((&session, shared), &mut node, &["undo", &path, name, from, to, id])?;
    let mut words = vec!["undo".to_owned()];
    words.extend((!top.is_root()).then(|| session.word(&top)));
    let Some(since) = since else {
        let query =
            ChangeQuery { path: top, node: arguments.node.clone(), ..reading::newest_first() };
        let command =
            |flags: &str| session.suggestion(shared, &format!("{} {flags}", words.join(" ")));
        return Err(CliError::Usage(advice(&mut node, query, command)?));
    };
    let ranges =
        ranges(&mut node, &mut job, (&since, if from.is_empty() { id } else { from }), &until)?;
    let (after, upto) = (job.mark.after, job.mark.upto);
    let (name, command) = (arguments.node.as_deref(), job.mark.command);
    let selection = UndoSelection { node: name, job: arguments.job, command, ranges };
    let mut has_any = false;
    let tree = reading::undone(&mut node, &top, (after, job.now), |change| {
        let maker = selection.maker(change);
        has_any |= maker == Maker::Selected;
        maker
    })?;
    if !has_any {
        check_names(&session, arguments)?;
    }
    let tasks = planner::plan(tree.present, &tree.wanted);
    if tasks.is_empty()
        && !node.knows(&top, Freshness::Fresh)?
        && !node.knew(&top, Access::Revert)?
    {
        return Err(not_found(format!(
            "{} does not exist, and is not in the history",
            session.name(&top)
        )));
    }
    words.extend(name.map(|name| format!("--node {}", shell_word(name))));
    words.push(match arguments.job {
        Some(id) => format!("--job {id}"),
        None => format!("--since @{after} --until @{upto}"),
    });
    let why = if has_any { "no selected change is left to take back" } else { "no change matches" };
    let nothing = format!("Nothing to undo in {}: {why}.", session.name(&top));
    let left = tree.left.into_iter().map(left_path).collect();
    let words = JobWords { left, nothing, command: words.join(" ") };
    if arguments.dry_run { job.preview(tasks, words) } else { job.run(&mut node, &tasks, words) }
}

/// The start of the range, if there is one, and its end.
fn moments(arguments: &UndoArguments) -> Result<(Option<AtArgument>, AtArgument), CliError> {
    let parse = |flag: &str, text: &str| {
        let invalid = |why| CliError::Usage(format!("Invalid value '{text}' for {flag}: {why}."));
        text.parse::<AtArgument>().map_err(invalid)
    };
    let since = match (&arguments.since, arguments.job) {
        (Some(_), Some(_)) => {
            return Err(CliError::Usage("Pass either --since or --job, not both.".to_owned()));
        }
        (Some(text), None) => Some(match parse("--since", text)? {
            // The range includes the changes for which `pickbox log` prints this time.
            AtArgument(At::Time(ms)) => {
                let printed_ms = if time_text::ends_with_seconds(text.trim()) { 1000 } else { 1 };
                AtArgument(At::Time(ms.saturating_sub(printed_ms)))
            }
            other => other,
        }),
        (None, job) => job.map(|job| AtArgument(At::Index(job.began))),
    };
    let until = arguments.until.as_deref().map(|text| parse("--until", text)).transpose()?;
    Ok((since, until.unwrap_or(AtArgument::NOW)))
}

/// The ranges of indices to take back. A continued job also has that of its first run, since an age has moved on.
fn ranges(
    node: &mut NodeClient,
    job: &mut JobRun<'_>,
    (since, text): (&AtArgument, &str),
    until: &AtArgument,
) -> Result<Vec<(Index, Index)>, CliError> {
    let after = start(node, since)?.min(job.now);
    let upto = until.resolve(node, Freshness::Fresh)?.index.min(job.now);
    if upto < after {
        return Err(CliError::Usage("--until is before --since. Nothing was changed.".to_owned()));
    }
    job.mark.upto = upto;
    job.aim(after, text)?;
    Ok(vec![(job.mark.after, job.mark.upto), (after, upto)])
}

/// The index of `--since`. A time before the exact past will do if that began with an empty folder.
fn start(node: &mut NodeClient, since: &AtArgument) -> Result<Index, CliError> {
    let refusal = match since.resolve(node, Freshness::Fresh) {
        Err(CliError::Refused { code: code @ Code::Compacted, text }) => {
            CliError::Refused { code, text }
        }
        moment => return Ok(moment?.index),
    };
    let first = AtArgument::NOW.resolve(node, Freshness::Fresh)?.exact_since;
    let mut top = TreeWalk::new(&RelPath::root(), first, Depth::One);
    node.ask(|client| top.next_page(client))?.map_or(Ok(first), |_| Err(refusal))
}

/// Refuses a mistyped node or job. It is called if no change is selected.
fn check_names(session: &Session, arguments: &UndoArguments) -> Result<(), CliError> {
    if let Some(job) = arguments.job {
        return Err(not_found(format!("the history has no changes of the job {job}")));
    }
    let Some(name) = &arguments.node else { return Ok(()) };
    let names: Vec<&str> = session.status()?.members.iter().map(|it| it.node_id.as_str()).collect();
    if names.contains(&name.as_str()) {
        return Ok(());
    }
    Err(not_found(format!("no node is called '{name}': the members are {}", names.join(", "))))
}

fn not_found(text: String) -> CliError {
    CliError::Refused { code: Code::NotFound, text }
}

/// Says what to pass, with the command for the latest group of changes. `command` completes flags to a command.
fn advice(
    node: &mut NodeClient,
    query: ChangeQuery,
    command: impl Fn(&str) -> String,
) -> Result<String, CliError> {
    let (mut group, mut count) = (None::<(Index, PastChange)>, 0);
    reading::changes(node, query, |change| {
        if group.as_ref().is_some_and(|(_, later)| !belong_together(&change, later)) {
            return ControlFlow::Break(());
        }
        let newest = group.as_ref().map_or(change.key.index, |(newest, _)| *newest);
        (group, count) = (Some((newest, change)), count + 1);
        ControlFlow::Continue(())
    })?;
    let general = "Nothing was changed. Pass --since with the start of the changes to take back, such as \
                   --since 10m or --since 14:00.";
    let Some((newest, first)) = group else { return Ok(general.to_owned()) };
    let (name, before) = (shell_word(&first.node), first.key.index.get().saturating_sub(1));
    let flags = match first.job {
        Some(mark) => format!("--job {}", JobId::from(mark)),
        None => format!("--node {name} --since @{before} --until @{newest}"),
    };
    Ok(format!(
        "{general}\nMost recently, {} made {} from {} on, starting with {}. This takes them back, and with \
         --dry-run lists them:\n  {}",
        first.node,
        counted(count, "change", "changes"),
        time_text::local(first.wall_ms),
        first.path,
        command(&flags)
    ))
}

fn belong_together(earlier: &PastChange, later: &PastChange) -> bool {
    match [earlier, later].map(|change| change.job.map(JobId::from)) {
        [None, None] => {
            earlier.node == later.node && later.wall_ms.saturating_sub(earlier.wall_ms) <= PAUSE_MS
        }
        [one, other] => one == other,
    }
}

fn left_path(LeftAlone { path, reason, maker }: LeftAlone) -> LeftPath {
    let why = match reason {
        LeftReason::Changed => "changed later",
        LeftReason::Deleted => "deleted later",
        LeftReason::InDirectory => "added or changed later, so its directory stays",
        LeftReason::NameTaken => "its former place is taken",
    };
    let explanation = match maker {
        Some(Maker::Other { node, wall_ms }) => {
            format!("{why}: {node}, {}", time_text::local(wall_ms))
        }
        _ => why.to_owned(),
    };
    LeftPath {
        path,
        why,
        explanation: Some(explanation),
        is_refused: reason == LeftReason::NameTaken,
    }
}
