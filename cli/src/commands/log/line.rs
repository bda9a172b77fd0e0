//! A line of `pickbox log`.

use pickbox_admin::files::EntryReport;
use pickbox_admin::holds::ReportedPath;
use pickbox_admin::node::{VersionReport, VersionState};
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeNote, PastChange, PastEntry};
use serde::Serialize;

use crate::shared::history::difference::{in_words, is_renamed};
use crate::shared::history::look::entry_report;

/// A version or a change. It has the fields of `LOG`, and more.
#[derive(Debug, Serialize)]
pub(super) struct LogLine {
    #[serde(flatten)]
    pub(super) version: VersionReport,
    /// All that the change did; empty for a line from before the exact past.
    pub(super) changes: Vec<&'static str>,
    /// The former path, if the change moved the file.
    from: Option<ReportedPath>,
    /// The change in words, if it did more than write or delete.
    pub(super) detail: String,
    /// The time as `--at` understands it.
    #[serde(skip)]
    pub(super) time: String,
}

impl LogLine {
    /// A line of the list of displaced versions.
    pub(super) fn of_version(version: VersionReport, time: String) -> Self {
        Self { version, changes: Vec::new(), from: None, detail: String::new(), time }
    }

    /// The same line under the present path of its file. With that path, `restore` and `cat` find this version.
    pub(super) fn named(mut self, path: &RelPath) -> Self {
        if self.version.path != *path {
            let former = std::mem::replace(&mut self.version.path, path.clone());
            let semicolon = if self.detail.is_empty() { "" } else { "; " };
            self.detail = format!("as {former}{semicolon}{}", self.detail);
        }
        self
    }

    /// A line of the exact past.
    pub(super) fn of_change(
        change: &PastChange,
        (state, note): (VersionState, Option<ChangeNote>),
        time: String,
    ) -> Option<Self> {
        let EntryReport { kind, size, sha256, mtime, .. } =
            entry_report(change.after.as_ref().or(change.before.as_ref())?);
        let (mut from, mut details) = (None, Vec::new());
        let changes = match (&change.before, &change.after) {
            (Some(before), Some(after)) => {
                let renamed = |from: &_| is_renamed((from, before), (&change.path, after));
                from = change.from.clone().filter(renamed);
                details.extend(from.iter().map(|from| format!("from {from}")));
                let same_content = PastEntry { body: after.body.clone(), ..before.clone() };
                details.extend(in_words(&same_content, after));
                kinds(before, after, from.as_ref().map(|_| "rename"))
            }
            (None, _) => vec!["create"],
            (_, None) => vec!["delete"],
        };
        if note == Some(ChangeNote::Untracked) {
            details.push("ignored from now on, and kept on the hosts".to_owned());
        }
        let exists = change.after.is_some();
        let version = VersionReport {
            path: change.path.clone(),
            index: change.key.index.get(),
            // Scripts know the first version of a file as a write.
            change: changes
                .first()
                .filter(|word| **word != "create")
                .unwrap_or(&"write")
                .to_string(),
            node_id: change.node.clone(),
            size: size.filter(|_| exists),
            sha256: sha256.filter(|_| exists),
            mtime: mtime.filter(|_| exists),
            wall_ms: Some(change.wall_ms),
            has_older: false,
            state,
            kind,
        };
        Some(Self {
            version,
            changes,
            from: from.map(ReportedPath),
            detail: details.join("; "),
            time,
        })
    }
}

/// The words for what a change did to a file that it neither created nor deleted, the most important first.
fn kinds(before: &PastEntry, after: &PastEntry, rename: Option<&'static str>) -> Vec<&'static str> {
    let (old, new) = (&before.attributes, &after.attributes);
    let all = [
        (before.body != after.body).then_some("write"),
        rename,
        (old.mode != new.mode).then_some("mode"),
        (old.owner != new.owner).then_some("owner"),
        (old.xattrs != new.xattrs).then_some("attributes"),
    ];
    let all: Vec<_> = all.into_iter().flatten().collect();
    if all.is_empty() { vec!["touch"] } else { all }
}
