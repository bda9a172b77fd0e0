//! `pickbox undo`: takes back the changes of a node, a time or a restore.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::client::TreeWalk;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_base::text::time_text;
use pickbox_client::moment::AtArgument;
use pickbox_client::{Access, NodeClient, Session, SharedFlags, service_or_path};
use pickbox_raft_core::ids::Index;
use pickbox_restore::put_back::PAUSE_MS;
use pickbox_restore::undo::{Undo, Undone};
use pickbox_restore::{ChangeReader, LeftReason, NotedChange, Plan};
use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::past::{At, ChangeOrder, ChangeQuery, ChangeScope, Depth, PastChange};

use crate::shared::revert::hindrances::{Concern, Unsent};
use crate::shared::revert::job::{JobId, JobRequest, JobRun};
use crate::shared::revert::summary::counted;

/// Take back the recent changes of one host, or of all. This covers edits, new files, deletions, renames, modes and
/// owners. Later work of others is left alone, and listed. Without --since or --job, the command changes nothing,
/// and prints the line that takes back the latest changes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "undo")]
pub(crate) struct UndoArguments {
    /// only the changes of the files that are or were at or below this path, or in this service (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// only the changes that were made on the host with this name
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

    /// leave this file, directory or service as it is; can be repeated
    #[argh(option, arg_name = "path")]
    exclude: Vec<String>,

    /// only list what would be changed and what would be left as it is
    #[argh(switch)]
    dry_run: bool,
}

pub(crate) fn undo(arguments: &UndoArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (since, until) = moments(arguments)?;
    let path_word = |word: &str| service_or_path(shared, word, Access::Revert);
    let word = arguments.path.as_deref().map(path_word).transpose()?;
    let session = Session::open(shared, word.as_deref().as_slice())?;
    let top = word.map(|word| session.path(&word, Access::Revert));
    let (top, mut node) = (top.transpose()?.unwrap_or_default(), session.client()?);
    let excluded =
        arguments.exclude.iter().map(|word| known_path(&session, &mut node, &path_word(word)?));
    let excluded = excluded.collect::<Result<Vec<_>, _>>()?;
    let (path, id) = (top.to_string(), arguments.job.map(|job| job.to_string()));
    let flags = [&arguments.node, &arguments.since, &arguments.until, &id];
    let [name, from, to, id] = flags.map(|flag| flag.as_deref().unwrap_or_default());
    let mut job =
        JobRun::begin((&session, shared), &mut node, &top, &["undo", &path, name, from, to, id])?;
    job.no_past.take().map_or(Ok(()), Err)?;
    let mut words = vec!["undo".to_owned()];
    words.extend((!top.is_root()).then(|| session.word(&top)));
    words.extend(excluded.iter().map(|path| format!("--exclude {}", session.word(path))));
    let Some(since) = since else {
        let (node_name, order) = (arguments.node.clone(), ChangeOrder::NewestFirst);
        let query = ChangeQuery { path: top, node: node_name, order, ..ChangeQuery::default() };
        let command = |flags: &str| job.suggestion(&format!("{} {flags}", words.join(" ")));
        return Err(CliError::Usage(advice(&mut node, query, command)?));
    };
    let ranges =
        ranges(&mut node, &mut job, (&since, if from.is_empty() { id } else { from }), &until)?;
    let (name, of_job) =
        (arguments.node.as_deref(), arguments.job.map(|id| (id.began, id.command)));
    let undo =
        Undo { top: &top, excluded: &excluded, node: name, job: of_job, ranges, mark: job.mark };
    let Undone { plan, has_any, existing } = undo.plan(&mut node.watched_past(), job.now)?;
    if !has_any {
        check_names(&session, arguments)?;
    }
    if plan.tasks.is_empty() {
        check_known(&session, &mut node, &top)?;
    }
    if existing > 0 {
        let paths = counted(existing, "path was", "paths were");
        say(format_args!(
            "pickbox: {paths} there before the folder was replicated. An undo removes no such path."
        ));
    }
    session.mention_link(&top, Access::Revert);
    words.extend(name.map(|name| format!("--node {}", shell_word(name))));
    let until_then = format!("{} --since @{}", words.join(" "), job.mark.after);
    words.push(match arguments.job {
        Some(id) => format!("--job {id}"),
        None => format!("--since @{} --until @{}", job.mark.after, job.mark.upto),
    });
    let why = if has_any { "no selected change is left to take back" } else { "no change matches" };
    let has_end = arguments.job.is_some() || arguments.until.is_some();
    let request = JobRequest {
        concern: Concern {
            top: &top,
            node: name,
            unsent: if has_end { Unsent::None } else { Unsent::All },
        },
        nothing: format!("Nothing to undo in {}: {why}.", session.name(&top)),
        command: words.join(" "),
        later_command: if has_end { words.join(" ") } else { until_then },
        shortfalls: repository_offers(&session, &job, &plan),
        may_keep_later: true,
        service: None,
        is_dry_run: arguments.dry_run,
    };
    job.finish(&mut node, plan, request)
}

/// The path of `--exclude`. One that is mistyped would exclude nothing.
fn known_path(session: &Session, node: &mut NodeClient, word: &str) -> Result<RelPath, CliError> {
    let path = session.path(word, Access::Revert)?;
    check_known(session, node, &path).map(|()| path)
}

fn check_known(session: &Session, node: &mut NodeClient, path: &RelPath) -> Result<(), CliError> {
    if node.knows(path, Freshness::Fresh)? || node.knew(path, Access::Revert)? {
        return Ok(());
    }
    Err(not_found(format!("{} does not exist, and is not in the history", session.name(path))))
}

/// A sentence for each git repository that the plan leaves out.
fn repository_offers(session: &Session, job: &JobRun<'_>, plan: &Plan) -> Vec<String> {
    let repositories = plan.left.iter().filter(|left| left.reason == LeftReason::Repository);
    let offer = |path: &RelPath| {
        format!(
            "the git repository {} is left out, because taking back only a part of its changes would corrupt it. This \
             takes back all of them, those of other hosts too: {}",
            session.name(path),
            job.suggestion(&format!(
                "restore {} --at @{} --exact",
                session.word(path),
                job.mark.after
            ))
        )
    };
    repositories.map(|left| offer(&left.path)).collect()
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
    let names: Vec<&str> = session.status()?.servers().map(|it| it.node_id.as_str()).collect();
    if names.contains(&name.as_str()) {
        return Ok(());
    }
    Err(not_found(format!("no host is called '{name}': the members are {}", names.join(", "))))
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
    let (mut changes, mut past) =
        (ChangeReader::new(query, ChangeScope::Files), node.watched_past());
    while let Some(NotedChange { change, .. }) = changes.read(&mut past)?
        && group.as_ref().is_none_or(|(_, later)| belong_together(&change, later))
    {
        let newest = group.as_ref().map_or(change.key.index, |(newest, _)| *newest);
        (group, count) = (Some((newest, change)), count + 1);
    }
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
