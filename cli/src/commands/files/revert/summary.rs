//! The output of `pickbox restore --at` and `pickbox undo`.

use std::collections::BTreeSet;

use pickbox_admin::holds::ReportedPath;
use pickbox_store::name::RelPath;
use pickbox_store::record::Body;
use serde::Serialize;

use super::batches::Achieved;
use super::planner::{PathChange, Verb, size};
use crate::client::Session;
use crate::exit::{CliError, Exit};
use crate::text::output::{say, show_json, show_text, table};
use crate::text::time_text;

/// How many changed paths the output names.
const NAMED_MAX: usize = 50;

/// A path that is left as it is.
#[derive(Debug)]
pub(crate) struct LeftPath {
    pub(crate) path: RelPath,
    /// The value of `why` in JSON.
    pub(crate) why: &'static str,
    /// The reason for people; `None` if the path is not worth a line.
    pub(crate) explanation: Option<String>,
    /// Whether it is a selected file that does not come back, rather than later work.
    pub(crate) is_refused: bool,
}

/// What to report.
pub(super) struct JobSummary<'a> {
    pub(super) session: &'a Session,
    /// With `--dry-run`, all changes count as done.
    pub(super) achieved: Achieved,
    pub(super) left: Vec<LeftPath>,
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
    left: Vec<ReasonOutput<'a>>,
    missing: Vec<ReasonOutput<'a>>,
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
struct ReasonOutput<'a> {
    path: ReportedPath,
    why: &'a str,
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
            size: size(&change.data),
            replaces: vacated.contains(&change.path)
                || change.verb != Verb::Create && change.from.is_none(),
            what: what(change),
            from: change.from.clone().map(ReportedPath),
        };
        let reason = |path: &RelPath, why| ReasonOutput { path: ReportedPath(path.clone()), why };
        show_json(&JobOutput {
            indices,
            folder: self.session.folder().map(|folder| folder.display().to_string()),
            back: done.iter().filter(|it| it.verb != Verb::Remove).map(changed).collect(),
            removed: done.iter().filter(|it| it.verb == Verb::Remove).map(changed).collect(),
            left: self.left.iter().map(|left| reason(&left.path, left.why)).collect(),
            missing: missing.iter().map(|(it, why)| reason(&it.path, why.as_str())).collect(),
            undo: self.undo.as_deref(),
        })
    }

    /// The output of `--dry-run`.
    pub(super) fn show_plan(&self) -> Result<(), CliError> {
        let mut rows =
            vec![["WHAT", "PATH", "VERSION", "SIZE", "MODIFIED"].map(str::to_owned).to_vec()];
        for change in &self.achieved.done {
            let is_directory = change.data.body == Body::Directory;
            let from =
                change.from.as_ref().map(|from| format!(" (from {from})")).unwrap_or_default();
            let path = format!("{}{}{from}", change.path, if is_directory { "/" } else { "" });
            let secs =
                u64::try_from(change.data.attributes.mtime.secs).ok().filter(|_| !is_directory);
            let mtime = secs.map(|secs| time_text::local(secs.saturating_mul(1000)));
            let [size, mtime] = [size(&change.data).map(|size| size.to_string()), mtime]
                .map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
            rows.push(vec![what(change).to_owned(), path, change.version.to_string(), size, mtime]);
        }
        for (LeftPath { path, .. }, why) in self.explained() {
            rows.push(vec!["leave".to_owned(), format!("{path} ({why})")]);
        }
        let (amounts, folder, left) =
            (self.amounts("remove"), self.session.folder_name(), self.left.len());
        let table = table(&rows);
        show_text(&format!(
            "{table}Would restore {amounts} in {folder}, and leave {left} unchanged.\n"
        ))
    }

    /// `nothing` is the sentence for a job that had nothing to do.
    pub(super) fn show_result(&self, nothing: &str) -> Result<(), CliError> {
        let Achieved { done, missing, indices, stopped, .. } = &self.achieved;
        let restored =
            format!("Restored {} in {}", self.amounts("removed"), self.session.folder_name());
        let mut lines = match indices.as_slice() {
            [] if missing.is_empty() && stopped.is_none() => vec![nothing.to_owned()],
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
                self.explained().filter(|(it, _)| it.is_refused == is_refused).collect();
            lines.extend((!left.is_empty()).then(|| heading.to_owned()));
            let named = left.iter().take(NAMED_MAX);
            lines.extend(
                named.map(|(it, why)| format!("  {} ({why})", self.session.name(&it.path))),
            );
            let more = left.len().saturating_sub(NAMED_MAX);
            lines.extend((more > 0).then(|| format!("  and {more} more (--dry-run lists all)")));
        }
        lines.extend(self.undo.as_deref().map(undo_line));
        lines.iter().try_for_each(|line| show_text(&format!("{line}\n")))
    }

    /// Lists what is missing on standard error, and fails if anything is.
    pub(super) fn end(self) -> Result<Exit, CliError> {
        let Achieved { missing, stopped, is_any_gone, ignored, .. } = self.achieved;
        for (change, why) in &missing {
            let verb = if change.verb == Verb::Remove { "remove" } else { "restore" };
            say(format_args!("pickbox: cannot {verb} {}: {why}", self.session.name(&change.path)));
        }
        if let Some(error) = stopped {
            say(format_args!("pickbox: stopped before the end. To continue: {}", self.retry));
            return Err(error);
        }
        if missing.is_empty() {
            return Ok(Exit::Ok);
        }
        if ignored == missing.len() {
            return Err(CliError::Cluster(format!(
                "{} could not be restored, because each host keeps its own ignored files. `pickbox why PATH` \
                 names the rule, and `pickbox status` lists the files that stay ignored without one",
                counted(ignored, "path", "paths")
            )));
        }
        let hint = if is_any_gone {
            " If a node is offline, it may have the missing contents."
        } else {
            ""
        };
        Err(CliError::Cluster(format!(
            "{} could not be restored.{hint} To try again: {}",
            counted(missing.len(), "path", "paths"),
            self.retry
        )))
    }

    fn explained(&self) -> impl Iterator<Item = (&LeftPath, &String)> {
        self.left.iter().filter_map(|left| Some((left, left.explanation.as_ref()?)))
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

/// The line that names the command which takes a job back.
pub(crate) fn undo_line(command: &str) -> String {
    format!("To take this back: {command}")
}

/// Numbers of files and directories in words.
pub(crate) fn amount((files, directories): (usize, usize)) -> String {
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
