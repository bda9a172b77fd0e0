//! The output of `pickbox restore` and `pickbox undo`.

use std::collections::BTreeSet;

use pickbox_admin::holds::ReportedPath;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_json, show_text, table};
use pickbox_base::text::subject::advised;
use pickbox_base::text::time_text;
use pickbox_client::Session;
use pickbox_restore::batches::{Achieved, TaskRefusal};
use pickbox_restore::{LeftPath, LeftReason, PathChange, Verb};
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use serde::Serialize;

/// How many changed paths the output names.
const NAMED_MAX: usize = 50;
const WITHHELD: &str = "the directory of its service is left as it is";

/// What to report.
pub(super) struct JobSummary<'a> {
    pub(super) session: &'a Session,
    /// With `--dry-run`, all changes count as done.
    pub(super) achieved: Achieved<CliError>,
    pub(super) left: Vec<LeftPath>,
    /// The changes in the directories of services that stay as they are. Only JSON lists them.
    pub(super) withheld: Vec<PathChange>,
    /// The command that takes the job back.
    pub(super) undo: Option<String>,
    /// The command that tries the missing paths again.
    pub(super) retry: String,
}

/// The output of `--json`.
#[derive(Serialize)]
struct JobOutput<'a> {
    indices: &'a [u64],
    folder: Option<String>,
    back: Vec<ChangedOutput>,
    removed: Vec<ChangedOutput>,
    left: Vec<ReasonOutput>,
    missing: Vec<ReasonOutput>,
    undo: Option<&'a str>,
}

#[derive(Serialize)]
struct ChangedOutput {
    path: ReportedPath,
    version: u64,
    kind: &'static str,
    size: Option<u64>,
    /// Whether the path existed before.
    replaces: bool,
    what: &'static str,
    from: Option<ReportedPath>,
}

#[derive(Serialize)]
struct ReasonOutput {
    path: ReportedPath,
    why: String,
}

impl JobSummary<'_> {
    pub(super) fn show_json(&self) -> Result<(), CliError> {
        let Achieved { done, missing, indices, .. } = &self.achieved;
        let vacated = done.iter().filter_map(|it| match it.verb {
            Verb::Remove => Some(&it.path),
            _ => it.from.as_ref(),
        });
        let vacated: BTreeSet<&RelPath> = vacated.collect();
        let changed = |change: &PathChange| ChangedOutput {
            path: ReportedPath(change.path.clone()),
            version: change.version,
            kind: change.data.body.kind(),
            size: change.size(),
            replaces: vacated.contains(&change.path)
                || change.verb != Verb::Create && change.from.is_none(),
            what: what(change),
            from: change.from.clone().map(ReportedPath),
        };
        let reason = |path: &RelPath, why| ReasonOutput { path: ReportedPath(path.clone()), why };
        let missing = missing.iter().map(|(it, why)| reason(&it.path, why.to_string()));
        let withheld = self.withheld.iter().map(|it| reason(&it.path, WITHHELD.to_owned()));
        show_json(&JobOutput {
            indices,
            folder: self.session.folder().map(|folder| folder.display().to_string()),
            back: done.iter().filter(|it| it.verb != Verb::Remove).map(changed).collect(),
            removed: done.iter().filter(|it| it.verb == Verb::Remove).map(changed).collect(),
            left: self
                .left
                .iter()
                .map(|left| reason(&left.path, why(&left.reason).to_owned()))
                .collect(),
            missing: missing.chain(withheld).collect(),
            undo: self.undo.as_deref(),
        })
    }

    /// The output of `--dry-run`.
    pub(super) fn show_plan(&self) -> Result<(), CliError> {
        let mut rows =
            vec![["WHAT", "PATH", "VERSION", "SIZE", "MODIFIED"].map(str::to_owned).to_vec()];
        for change in &self.achieved.done {
            let is_directory = change.data.body == Body::Directory;
            let from = change.from.as_ref().map_or_default(|from| format!(" (from {from})"));
            let path = format!("{}{}{from}", change.path, if is_directory { "/" } else { "" });
            let secs =
                u64::try_from(change.data.attributes.mtime.secs).ok().filter(|_| !is_directory);
            let mtime = secs.map(|secs| time_text::local(secs.saturating_mul(1000)));
            let [size, mtime] = [change.size().map(|size| size.to_string()), mtime]
                .map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
            rows.push(vec![what(change).to_owned(), path, change.version.to_string(), size, mtime]);
        }
        for (LeftPath { path, .. }, why) in self.explained() {
            rows.push(vec!["leave".to_owned(), format!("{path} ({why})")]);
        }
        let (amounts, folder, table) =
            (self.amounts("remove"), self.session.folder_name(), table(&rows));
        show_text(&format!(
            "{table}Would restore {amounts} in {folder}, and leave the rest unchanged.\n"
        ))
    }

    /// `nothing` is the sentence for a job that had nothing to do, and has no `shortfalls`.
    pub(super) fn show_result(&self, nothing: &str, shortfalls: &[String]) -> Result<(), CliError> {
        let Achieved { done, missing, indices, stopped, .. } = &self.achieved;
        let restored =
            format!("Restored {} in {}", self.amounts("removed"), self.session.folder_name());
        let mut lines = match indices.as_slice() {
            _ if done.is_empty()
                && missing.is_empty()
                && stopped.is_none()
                && shortfalls.is_empty() =>
            {
                vec![nothing.to_owned()]
            }
            _ if done.is_empty() => Vec::new(),
            [] => Vec::new(),
            [index] => vec![format!("{restored} at index {index}:")],
            [first, .., last] => vec![format!("{restored} at the indices {first} to {last}:")],
        };
        lines.extend(done.iter().take(NAMED_MAX).map(|change| self.line(change)));
        let more = done.len().saturating_sub(NAMED_MAX);
        lines.extend((more > 0).then(|| format!("  and {more} more")));
        for (is_refused, heading) in
            [(false, "Later work that stays:"), (true, "Not brought back:")]
        {
            let left: Vec<_> =
                self.explained().filter(|(it, _)| is_loss(&it.reason) == is_refused).collect();
            lines.extend((!left.is_empty()).then(|| heading.to_owned()));
            let named = left.iter().take(NAMED_MAX);
            lines.extend(
                named.map(|(it, why)| {
                    advised(&format!("  {} ({why})", self.session.name(&it.path)))
                }),
            );
            let more = left.len().saturating_sub(NAMED_MAX);
            lines.extend((more > 0).then(|| format!("  and {more} more (--dry-run lists all)")));
        }
        lines.extend(self.undo.as_ref().map(|command| format!("To take this back: {command}")));
        lines.iter().try_for_each(|line| show_text(&format!("{line}\n")))
    }

    /// Lists what is missing on standard error, and fails if anything is.
    pub(super) fn end(self, shortfalls: &[String]) -> Result<Exit, CliError> {
        let Achieved { missing, stopped, .. } = self.achieved;
        for (change, why) in &missing {
            let verb = if change.verb == Verb::Remove { "remove" } else { "restore" };
            say(format_args!("pickbox: cannot {verb} {}: {why}", self.session.name(&change.path)));
        }
        for sentence in shortfalls {
            say(format_args!("pickbox: {sentence}"));
        }
        if let Some(error) = stopped {
            say(format_args!("pickbox: stopped before the end. To continue: {}", self.retry));
            return Err(error);
        }
        if missing.is_empty() {
            return Ok(if shortfalls.is_empty() { Exit::Ok } else { Exit::Failed });
        }
        let count = |wanted| missing.iter().filter(|(_, why)| *why == wanted).count();
        let ignored = count(TaskRefusal::Ignored);
        if count(TaskRefusal::Forgotten) == missing.len() {
            let paths = counted(missing.len(), "path", "paths");
            return Err(CliError::Cluster(format!(
                "{paths} cannot be restored any more. The rest is done."
            )));
        }
        if ignored == missing.len() {
            return Err(CliError::Cluster(format!(
                "{} could not be restored, because each host keeps its own ignored files. `pickbox why PATH` \
                 names the rule, and `pickbox status` lists the files that stay ignored without one",
                counted(ignored, "path", "paths")
            )));
        }
        let hint = if count(TaskRefusal::Gone) > 0 {
            " If a host is offline, it may have the missing contents."
        } else {
            ""
        };
        Err(CliError::Cluster(format!(
            "{} could not be restored.{hint} To try again: {}",
            counted(missing.len(), "path", "paths"),
            self.retry
        )))
    }

    fn explained(&self) -> impl Iterator<Item = (&LeftPath, String)> {
        self.left.iter().filter_map(|left| Some((left, explanation(left)?)))
    }

    fn line(&self, change: &PathChange) -> String {
        let from = change.from.as_ref().map(|from| format!("renamed from {from}"));
        let detail = match change.verb {
            Verb::Create | Verb::Replace => Some(format!("version {}", change.version)),
            Verb::Adjust => Some(format!("attributes, mode {:o}", change.data.attributes.mode)),
            Verb::Rename => None,
            Verb::Remove => Some("removed".to_owned()),
        };
        let details: Vec<String> = detail.into_iter().chain(from).collect();
        format!("  {} ({})", self.session.name(&change.path), details.join(", "))
    }

    /// How much is restored and removed, in words.
    fn amounts(&self, remove: &str) -> String {
        let [back, removed] = [false, true].map(|is_removed| {
            let changes =
                self.achieved.done.iter().filter(|it| (it.verb == Verb::Remove) == is_removed);
            let directories = changes.clone().filter(|it| it.data.body == Body::Directory).count();
            (changes.count() - directories, directories)
        });
        match removed {
            (0, 0) => amount(back),
            _ => format!("{}, and {remove} {}", amount(back), amount(removed)),
        }
    }
}

/// The value of `why` in JSON.
fn why(reason: &LeftReason) -> &'static str {
    match reason {
        LeftReason::Same => "is as it was",
        LeftReason::Newer | LeftReason::MovedAside(_) => "was not there then",
        LeftReason::IsDirectory => "is a directory now",
        LeftReason::FileInTheWay => "a file is in its way now",
        LeftReason::Changed => "changed later",
        LeftReason::Deleted => "deleted later",
        LeftReason::InDirectory => "added or changed later, so its directory stays",
        LeftReason::NameTaken => "its former place is taken",
        LeftReason::Repository => "a git repository that would be taken back only in part",
    }
}

/// The reason for people; `None` if the path is not worth a line.
pub(super) fn explanation(LeftPath { reason, by, .. }: &LeftPath) -> Option<String> {
    Some(match (reason, by) {
        (LeftReason::Same, _) => return None,
        (LeftReason::Newer, _) => "added later".to_owned(),
        (LeftReason::MovedAside(from), _) => format!("added later, and moved aside from {from}"),
        (LeftReason::IsDirectory, _) => "a directory has this name now".to_owned(),
        (LeftReason::FileInTheWay, _) => {
            "a file has this name now, or that of a parent directory".to_owned()
        }
        (_, Some((node, wall_ms))) => {
            format!("{}: {node}, {}", why(reason), time_text::local(*wall_ms))
        }
        (_, None) => why(reason).to_owned(),
    })
}

/// Whether something that was asked for does not come back, rather than later work stays.
fn is_loss(reason: &LeftReason) -> bool {
    use LeftReason::{FileInTheWay, IsDirectory, NameTaken, Repository};
    matches!(reason, IsDirectory | FileInTheWay | NameTaken | Repository)
}

/// Numbers of files and directories in words.
fn amount((files, directories): (usize, usize)) -> String {
    let words = (counted(files, "file", "files"), counted(directories, "directory", "directories"));
    match (files, directories) {
        (_, 0) => words.0,
        (0, _) => words.1,
        _ => format!("{} and {}", words.0, words.1),
    }
}

pub(crate) fn counted(count: usize, one: &str, more: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { more })
}

fn what(change: &PathChange) -> &'static str {
    match change.verb {
        Verb::Create if change.data.body == Body::Directory => "make",
        Verb::Create => "write",
        Verb::Replace => "replace",
        Verb::Adjust => "attributes",
        Verb::Rename => "rename",
        Verb::Remove => "remove",
    }
}
