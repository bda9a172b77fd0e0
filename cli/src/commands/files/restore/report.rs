//! The output of `pickbox restore`.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_admin::holds::ReportedPath;
use pickbox_admin::node::VersionReport;
use pickbox_store::name::RelPath;
use serde::Serialize;

use super::selection::{self, Plan, SkipReason};
use crate::client::Session;
use crate::commands::files::revert::summary::{amount, undo_line};
use crate::commands::files::show_json;
use crate::exit::{CliError, Exit};
use crate::text::output::{show, table};
use crate::text::time_text;

/// How many restored paths the output names.
const NAMED_MAX: usize = 50;

/// What to report.
pub(super) struct RestoreReport {
    pub(super) plan: Plan,
    /// The paths that exist.
    pub(super) present: BTreeSet<RelPath>,
    /// Directories that are made for what goes into them.
    pub(super) made: BTreeSet<RelPath>,
    /// One of these whose mode is unknown.
    pub(super) unknown: Option<RelPath>,
    /// The entries that made the changes; none if there was nothing to do.
    pub(super) indices: Vec<u64>,
    /// The command that takes them back, if the cluster records the exact past.
    pub(super) undo: Option<String>,
}

/// The output of `--json`.
#[derive(Serialize)]
struct Report {
    /// The entries that made the changes; none with `--dry-run`, or if there was nothing to do.
    indices: Vec<u64>,
    /// The folder on the host of the node, if the node names it.
    folder: Option<String>,
    back: Vec<BackReport>,
    left: Vec<LeftReport>,
    undo: Option<String>,
}

#[derive(Serialize)]
struct BackReport {
    path: ReportedPath,
    version: u64,
    kind: String,
    size: Option<u64>,
    /// Whether it replaces something, which goes into the history.
    replaces: bool,
}

#[derive(Serialize)]
struct LeftReport {
    path: ReportedPath,
    why: &'static str,
}

impl RestoreReport {
    pub(super) fn as_json(&self, session: &Session) -> Result<Exit, CliError> {
        let back = |(path, line): (&RelPath, &VersionReport)| BackReport {
            path: ReportedPath(path.clone()),
            version: line.index,
            kind: line.kind.clone(),
            size: line.size,
            replaces: self.present.contains(path),
        };
        let left = |(path, why): (&RelPath, &SkipReason)| LeftReport {
            path: ReportedPath(path.clone()),
            why: why.words(),
        };
        show_json(&Report {
            indices: self.indices.clone(),
            folder: session.folder().map(|folder| folder.display().to_string()),
            back: self.plan.back.iter().map(back).collect(),
            left: self.plan.left.iter().map(left).collect(),
            undo: self.undo.clone(),
        })
    }

    pub(super) fn in_words(&self, session: &Session, is_trial: bool) -> Result<Exit, CliError> {
        let (back, left, folder) = (count(&self.plan), self.plan.left.len(), session.folder_name());
        let indices: Vec<_> = self.indices.iter().map(ToString::to_string).collect();
        let mut lines = vec![match (is_trial, indices.as_slice()) {
            (true, _) => format!(
                "{}Would restore {back} in {folder}, and leave {left} unchanged.",
                self.listing()
            ),
            (false, []) => {
                format!("Nothing to restore in {folder}: no file differs from that version.")
            }
            (false, [index]) => format!("Restored {back} in {folder} at index {index}:"),
            (false, all) => {
                format!("Restored {back} in {folder} at the indices {}:", all.join(", "))
            }
        }];
        if !is_trial {
            let named = self.plan.back.iter().take(NAMED_MAX);
            lines.extend(
                named.map(|(path, line)| {
                    format!("  {} (version {})", session.name(path), line.index)
                }),
            );
            let more = self.plan.back.len().saturating_sub(NAMED_MAX);
            lines.extend((more > 0).then(|| format!("  and {more} more")));
        }
        lines.extend(self.unknown.as_ref().map(|path| {
            format!("The history does not have the mode of {path}/, so it gets 755, as do other such directories.")
        }));
        lines.extend(self.undo.as_deref().map(undo_line));
        show(format!("{}\n", lines.join("\n")).as_bytes())?;
        Ok(Exit::Ok)
    }

    fn listing(&self) -> String {
        let head = ["WHAT", "PATH", "VERSION", "SIZE", "MODIFIED"].map(str::to_owned).to_vec();
        let mut rows = BTreeMap::new();
        for path in &self.made {
            rows.insert(path, vec!["make".to_owned(), format!("{path}/")]);
        }
        for (path, line) in &self.plan.back {
            let (what, mark) = match (selection::is_directory(line), self.present.contains(path)) {
                (true, _) => ("make", "/"),
                (false, true) => ("replace", ""),
                (false, false) => ("write", ""),
            };
            let size = line.size.map_or("-".to_owned(), |size| size.to_string());
            let mtime = line.mtime.and_then(|secs| u64::try_from(secs).ok());
            let mtime =
                mtime.map_or("-".to_owned(), |secs| time_text::local(secs.saturating_mul(1000)));
            let shown = format!("{path}{mark}");
            rows.insert(path, vec![what.to_owned(), shown, line.index.to_string(), size, mtime]);
        }
        for (path, why) in &self.plan.left {
            rows.insert(path, vec!["leave".to_owned(), format!("{path} ({})", why.explanation())]);
        }
        table(&std::iter::once(head).chain(rows.into_values()).collect::<Vec<_>>())
    }
}

/// How much is restored, in words.
pub(super) fn count(plan: &Plan) -> String {
    let directories = plan.back.values().filter(|line| selection::is_directory(line)).count();
    amount((plan.back.len() - directories, directories))
}
