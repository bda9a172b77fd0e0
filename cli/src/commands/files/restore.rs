//! `pickbox restore`: brings back former versions of files, and deleted directories.

mod exact;
mod parts;
mod report;
mod selection;

use std::collections::BTreeSet;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::files::HistoryPage;
use pickbox_admin::files::client::NoPast;
use pickbox_admin::node::Freshness;
use pickbox_store::files::Index;
use pickbox_store::name::RelPath;
use pickbox_store::past::At;
use pickbox_store::restoring::JobMark;

use self::exact::ExactRestore;
use self::report::RestoreReport;
pub(crate) use self::selection::Times;
use self::selection::{FoundVersion, Moment, Plan, SkipReason};
use super::DIRECTORY;
use super::revert::former_tree::LaterItems;
use super::revert::job::{self, JobMeter, JobRun};
use super::tree::{Past, Reading, Tree};
use crate::client::moment::AtArgument;
use crate::client::{Access, NodeClient, Session, SharedFlags};
use crate::exit::{CliError, Exit};
use crate::text::output::say;
use crate::text::time_text;

/// How far apart the clocks of nodes may be.
const CLOCKS_APART_MS: u64 = 60 * 60 * 1000;

/// Bring back an earlier version of a file or directory. The change reaches all hosts, and whatever it replaces
/// is kept in the history. With --at, names, bytes, modes and owners return to that moment, and files that were
/// added later stay unless you pass --exact. Without a moment, a file returns to its previous version, and in a
/// directory the most recent group of deletions is undone, such as one `rm -r`.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "restore")]
pub(crate) struct RestoreArguments {
    /// a file or directory, or PATH@INDEX with an index that `pickbox log` shows
    #[argh(positional)]
    path: String,

    /// restore the state at this moment: a time ('yesterday 10:00', '14:30 UTC'), an age (30m, 2h), @INDEX or @SNAPSHOT
    #[argh(option, arg_name = "moment")]
    at: Option<String>,

    /// also remove the files that were added after that moment
    #[argh(switch)]
    exact: bool,

    /// only list what would be restored and what would be left as it is
    #[argh(switch)]
    dry_run: bool,
}

/// Which version to restore from the history of contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Last,
    Version(u64),
    Time(u64),
}

pub(crate) fn restore(
    arguments: &RestoreArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let (word, at) = meant(&arguments.path, arguments.at.as_deref())?;
    if arguments.exact && at.is_none() {
        return Err(CliError::Usage(
            "--exact needs a moment. Pass --at, or PATH@INDEX.".to_owned(),
        ));
    }
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Revert)?;
    let mut node = session.client()?;
    let moment = arguments.at.as_deref().or(arguments.path.get(word.len()..)).unwrap_or_default();
    let command = if arguments.exact { "restore --exact" } else { "restore" };
    let begun = JobRun::begin((&session, shared), &mut node, &[command, &path.to_string(), moment]);
    let needs_past = arguments.exact || matches!(at, Some(At::Snapshot(_)));
    let mut job = match begun {
        Err(error) if NoPast::of(error.code()) == Some(NoPast::NotRecorded) && !needs_past => None,
        begun => Some(begun?),
    };
    let mut is_approximate = at.is_some() && job.is_none();
    if let (Some(job), Some(at)) = (&mut job, &at) {
        match to_moment(arguments, (&session, job), &mut node, (&path, at)) {
            Ok(Some(exit)) => return Ok(exit),
            Ok(None) => {}
            Err(error) if NoPast::of(error.code()) == Some(NoPast::TooEarly) && !needs_past => {
                is_approximate = true;
            }
            Err(error) => return Err(error),
        }
    }
    let wanted = match at {
        Some(At::Index(index)) => Wanted::Version(index.get()),
        Some(At::Time(ms)) => Wanted::Time(ms),
        _ => Wanted::Last,
    };
    let mut told = from_versions(&mut node, &session.name(&path), path, wanted)?;
    if is_approximate {
        say(
            "pickbox: the exact past does not reach back to that moment, so only overwritten and deleted files \
             are restored. Renames, and changes of mode or owner alone, are not taken back.",
        );
    }
    if !arguments.dry_run {
        job.iter_mut().try_for_each(|job| job.aim(job.now, ""))?;
        told.indices = carry_out(&mut node, &told.plan, job.as_ref().map(|job| job.mark))?;
        job::await_folder(&session, shared, &told.indices);
        told.undo = job.filter(|_| !told.indices.is_empty()).map(|job| job.undo_command());
    }
    if shared.json { told.as_json(&session) } else { told.in_words(&session, arguments.dry_run) }
}

/// Restores from the exact past; `None` if the argument names a version that was never in the tree at that path.
fn to_moment(
    arguments: &RestoreArguments,
    (session, job): (&Session, &mut JobRun<'_>),
    node: &mut NodeClient,
    (path, at): (&RelPath, &At),
) -> Result<Option<Exit>, CliError> {
    let moment = AtArgument(at.clone());
    let after = moment.resolve(node, Freshness::Fresh)?.index.min(job.now);
    job.aim(after, arguments.at.as_deref().unwrap_or(&arguments.path))?;
    let later = if arguments.exact { LaterItems::Remove } else { LaterItems::Keep };
    let restore = ExactRestore { path, at: job.mark.after, later };
    if arguments.at.is_none() && !arguments.exact && restore.names_other_version(node)? {
        return Ok(None);
    }
    let Some((tasks, words)) = restore.plan(session, node, job.now)? else {
        let name = session.name(path);
        return Err(not_found(format!(
            "{name} did not exist at {moment}; `pickbox log` lists its changes"
        )));
    };
    if arguments.dry_run { job.preview(tasks, words) } else { job.run(node, &tasks, words) }
        .map(Some)
}

/// Plans a restore from the history of contents, which has no renames and no changes of attributes alone.
fn from_versions(
    node: &mut NodeClient,
    name: &str,
    path: RelPath,
    wanted: Wanted,
) -> Result<RestoreReport, CliError> {
    let (newest, kind) = node.kind_at(&path, Freshness::Fresh)?;
    if let Wanted::Version(index) = wanted
        && index > newest
    {
        return Err(not_found(format!("index {index} does not exist yet: the newest is {newest}")));
    }
    let is_directory = match kind {
        Some(kind) => kind == DIRECTORY,
        None => was_directory(node, &path, name)?,
    };
    let (plan, mut present) = if is_directory {
        plan_tree(node, &path, name, wanted)?
    } else {
        (plan_file(node, &path, name, wanted)?, BTreeSet::new())
    };
    present.extend(there_above(node, path)?);
    let made = made_directories(&plan, &present);
    let unknown = made.iter().find_map(|path| is_unknown(node, path).transpose()).transpose()?;
    Ok(RestoreReport { plan, present, made, unknown, indices: Vec::new(), undo: None })
}

/// The path of a missing directory about which the history has nothing: it was deleted before directories were
/// recorded.
fn is_unknown(node: &mut NodeClient, path: &RelPath) -> Result<Option<RelPath>, CliError> {
    let lines = match node.ask(|client| client.versions(path, Freshness::Fresh)) {
        Err(CliError::Refused { code: Code::NotFound, .. }) => Vec::new(),
        lines => lines?,
    };
    Ok(Some(path.clone()).filter(|_| !lines.iter().any(selection::is_directory)))
}

/// Parses `PATH`, `PATH@INDEX` or `PATH --at MOMENT`. An @ in a name that ends like an index is written `\x40`.
fn meant<'a>(word: &'a str, at: Option<&str>) -> Result<(&'a str, Option<At>), CliError> {
    let index = word.rsplit_once('@').and_then(|(path, digits)| {
        let is_number = digits.bytes().all(|digit| digit.is_ascii_digit());
        Some((path, digits.parse().ok().filter(|_| is_number)?))
    });
    match (index, at) {
        (Some(_), Some(_)) => {
            Err(CliError::Usage("Pass either PATH@INDEX or --at, not both.".to_owned()))
        }
        (Some((name, index)), None) => Ok((name, Some(At::Index(Index::new(index))))),
        (None, None) => Ok((word, None)),
        (None, Some(text)) => {
            let AtArgument(at) = text.parse().map_err(|why| {
                CliError::Usage(format!("Invalid value '{text}' for --at: {why}."))
            })?;
            Ok((word, Some(at)))
        }
    }
}

fn not_found(text: String) -> CliError {
    CliError::Refused { code: Code::NotFound, text }
}

/// Whether a path that is gone was a directory. The newest displaced version there or below tells.
fn was_directory(node: &mut NodeClient, path: &RelPath, name: &str) -> Result<bool, CliError> {
    let mut next = None::<String>;
    loop {
        let page = node.ask(|client| client.history(path, next.as_deref(), Freshness::Fresh))?;
        if let Some(newest) = page.versions.first() {
            return Ok(newest.path != *path || newest.entry.kind == "directory");
        }
        next = Some(page.next.ok_or_else(|| {
            not_found(format!("{name} does not exist, and is not in the history"))
        })?);
    }
}

/// Those of a path and its parent directories that exist.
fn there_above(node: &mut NodeClient, path: RelPath) -> Result<Vec<RelPath>, CliError> {
    let (mut there, mut at) = (Vec::new(), Some(path));
    while let Some(path) = at.filter(|path| !path.is_root()) {
        let is_there = !there.is_empty()
            || node.ask(|client| client.stat(&path, Freshness::Fresh))?.entry.is_some();
        at = path.split().map(|(parent, _)| parent);
        there.extend(Some(path).filter(|_| is_there));
    }
    Ok(there)
}

fn plan_file(
    node: &mut NodeClient,
    path: &RelPath,
    name: &str,
    wanted: Wanted,
) -> Result<Plan, CliError> {
    let mut lines = node.ask(|client| client.versions(path, Freshness::Fresh))?;
    lines.retain(|line| !selection::is_directory(line));
    let found = match wanted {
        Wanted::Last => {
            selection::former(&lines).map_or(FoundVersion::Nothing, FoundVersion::Former)
        }
        Wanted::Time(ms) => selection::at_moment(&lines, Moment::Time(ms), &Times::of(&lines)),
        Wanted::Version(index) => selection::version(&lines, index),
    };
    let mut plan = Plan::default();
    match found {
        FoundVersion::Former(line) => drop(plan.back.insert(path.clone(), line.clone())),
        FoundVersion::Current => drop(plan.left.insert(path.clone(), SkipReason::Same)),
        FoundVersion::Nothing => {
            let what = match wanted {
                Wanted::Last => "has no earlier version".to_owned(),
                Wanted::Time(ms) => format!("did not exist at {}", time_text::local(ms)),
                Wanted::Version(index) => format!("has no version {index}"),
            };
            return Err(not_found(format!("{name} {what}; {}", selection::named(&lines))));
        }
    }
    Ok(plan)
}

/// The plan for a directory, and the paths that exist in it.
fn plan_tree(
    node: &mut NodeClient,
    path: &RelPath,
    name: &str,
    wanted: Wanted,
) -> Result<(Plan, BTreeSet<RelPath>), CliError> {
    let is_enough = |reading: &Reading, page: &HistoryPage| match wanted {
        Wanted::Version(index) => page.reached().is_some_and(|reached| reached <= index),
        Wanted::Time(ms) => {
            page.back_to_ms.is_some_and(|back| back.saturating_add(CLOCKS_APART_MS) < ms)
        }
        Wanted::Last => page.back_to_ms.is_some_and(|back| {
            selection::has_last_deletion(&reading.lines(), &reading.directories, back)
        }),
    };
    let past = if wanted == Wanted::Last { Past::OfGone } else { Past::OfAll };
    let tree = Tree::read(node, (path, past), Freshness::Fresh, &is_enough)?;
    let plan = match wanted {
        Wanted::Last => selection::deleted_last(&tree.lines, &tree.directories),
        Wanted::Version(index) => {
            selection::tree_at(&tree.lines, &tree.directories, Moment::Entry(index))
        }
        Wanted::Time(ms) => selection::tree_at(&tree.lines, &tree.directories, Moment::Time(ms)),
    };
    let was_there = plan.left.values().any(|why| *why != SkipReason::Newer);
    if plan.back.is_empty() && !was_there {
        let text = match wanted {
            Wanted::Last => format!(
                "no deleted file is missing from {name}. To restore earlier versions, pass --at TIME or PATH@INDEX; \
                 `pickbox log` lists the changes"
            ),
            Wanted::Version(index) => {
                format!("the history has no files in {name} at index {index}")
            }
            Wanted::Time(ms) => {
                format!("the history has no files in {name} at {}", time_text::local(ms))
            }
        };
        return Err(not_found(text));
    }
    Ok((plan, tree.present()))
}

/// Carries out a plan in one change, or in as few as possible.
fn carry_out(
    node: &mut NodeClient,
    plan: &Plan,
    mark: Option<JobMark>,
) -> Result<Vec<u64>, CliError> {
    let changes = parts::changes(plan);
    if changes.len() > 1 {
        let (all, count) = (report::count(plan), changes.len());
        say(format_args!(
            "pickbox: {all} do not fit into one change, so the restore takes {count} steps. Each step is atomic."
        ));
    }
    let (mut indices, mut done, count) = (Vec::new(), 0, changes.len());
    let mut meter = JobMeter::new(plan.back.len());
    for steps in changes {
        if count > 1 {
            meter.tell(done);
        }
        let (files, is_last) = (steps.len(), indices.len() + 1 == count);
        let change = job::transaction(mark.map(|mark| JobMark { is_last, ..mark }), steps);
        match node.ask(|client| client.transact(change)) {
            Ok(index) => indices.push(index.get()),
            Err(error) => {
                if done > 0 {
                    say(format_args!(
                        "pickbox: restored {done} of {} in {} of {count} steps. The rest is unchanged: run the same command \
                         again to continue.",
                        report::count(plan),
                        indices.len(),
                    ));
                }
                return Err(error);
            }
        }
        done += files;
    }
    Ok(indices)
}

/// Missing directories that restored files need, and that are not restored themselves.
fn made_directories(plan: &Plan, present: &BTreeSet<RelPath>) -> BTreeSet<RelPath> {
    let mut made = BTreeSet::new();
    for path in plan.back.keys().filter(|path| !present.contains(*path)) {
        let mut above = path.split().map(|(parent, _)| parent);
        while let Some(directory) = above.filter(|it| !it.is_root() && !present.contains(it)) {
            above = directory.split().map(|(parent, _)| parent);
            if !made.insert(directory) {
                break;
            }
        }
    }
    made.retain(|path| !plan.back.contains_key(path));
    made
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_is_what_stands_behind_the_last_at() {
        let meant = |word| meant(word, None).unwrap();
        assert_eq!(meant("a@b@12"), ("a@b", Some(At::Index(Index::new(12)))));
        assert_eq!(meant("a@b"), ("a@b", None));
        assert_eq!(meant("a\\x4012"), ("a\\x4012", None));
        assert!(
            super::meant("a@1", Some("2h")).is_err() && super::meant("a", Some("soon")).is_err()
        );
    }
}
