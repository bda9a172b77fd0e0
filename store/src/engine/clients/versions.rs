//! Lists the versions of a path, and finds the one that an entry of the log made.
//!
//! There are three sources. A *record* has the current version of a file. The *history* has a row for each version that
//! was *displaced* (replaced or deleted), under the path at which it ended. The *exact past* knows the whole tree after
//! each entry, but reaches back only so far.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{Entry, FileAnswer, NoVersion, PastVersion};
use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow, Reason};
use pickbox_types::name::RelPath;
use pickbox_types::past::FileState;
use pickbox_types::record::{Body, Record};
use pickbox_types::requests::{ChangeKind, VersionLine};

use crate::engine::clients::file_version::{FileVersion, content_of, mtime_of};
use crate::engine::fatal::Fatal;
use crate::engine::ports::Availability;
use crate::engine::state::Engine;
use crate::index::StateAt;

/// Most versions in a list.
const VERSIONS_MAX: usize = 1_000;
/// Rows searched for the version at one entry: those displaced soonest after it.
const ROWS_AT_MAX: usize = 64;
/// Files that are checked for a content.
const HOLDERS_MAX: usize = 8;
/// Rows searched for one page of the versions displaced below a path, some 5 us each.
const ROWS_LOOKED_MAX: usize = 2_000;
/// Versions in one page, and bytes of their paths and link targets.
const PAGE_MAX: usize = 500;
const PAGE_BYTES_MAX: usize = 64 * 1024;

impl Engine {
    /// The name of a node, or its number if the log does not know it.
    pub(in crate::engine) fn author_name(&self, node: NodeId) -> String {
        // A *session* is the log's record of a node's last run, with its name. It covers a node that is not in the list
        // of members, such as a founder, which opens its first run before the log has named any member.
        let sessions = self.index.sessions();
        let members = self.index.members();
        let is_known =
            members.members.iter().any(|member| member.id == node) || sessions.get(node).is_some();
        // A made-up name such as `node6` might be the real name of another node.
        if is_known { sessions.name_of(node, members) } else { format!("number {node}") }
    }

    /// The line of a current version.
    fn current(&self, path: RelPath, record: &Record) -> VersionLine {
        let (content, size) = content_of(&record.body);
        VersionLine {
            path,
            index: record.made(),
            kind: record.body.kind(),
            content,
            size,
            author: self.author_name(record.author),
            mtime: mtime_of(&record.body, record.attributes.mtime),
            wall_ms: None,
            has_older: false,
            made: if record.conflict_of.is_some() {
                ChangeKind::Conflict
            } else {
                ChangeKind::Write
            },
            bytes: Availability::Current,
        }
    }

    /// The line of a displaced version.
    fn past(&self, row: HistoryRow) -> Result<VersionLine, Fatal> {
        let (content, size) = content_of(&row.body);
        // Empty files, directories and symlinks need no stored bytes.
        let is_here = match content {
            Some(content) => size == 0 || self.has_bytes(content)?,
            None => true,
        };
        Ok(VersionLine {
            path: row.path,
            index: row.made,
            kind: row.body.kind(),
            content,
            size,
            author: self.author_name(row.author),
            mtime: mtime_of(&row.body, row.attributes.mtime),
            wall_ms: None,
            has_older: false,
            // `Lost`: the version lost a conflict in which no copy could be made.
            made: if row.reason == Reason::Lost { ChangeKind::Conflict } else { ChangeKind::Write },
            bytes: if is_here { Availability::Kept } else { Availability::Gone },
        })
    }

    /// The line of the deletion that ended a version, if one did.
    fn deletion(&self, row: &HistoryRow) -> Option<VersionLine> {
        (row.reason == Reason::Deleted).then(|| VersionLine {
            path: row.path.clone(),
            index: row.key.index,
            kind: row.body.kind(),
            content: None,
            size: 0,
            author: self.author_name(row.displaced_by),
            mtime: None,
            wall_ms: Some(row.wall_ms),
            has_older: false,
            made: ChangeKind::Delete,
            bytes: Availability::Gone,
        })
    }

    /// Whether the folder, staging or the history holds a content, as far as is known without reading. It may be a
    /// false no, after a failed look or beyond `HOLDERS_MAX` files. That only understates what this node has, in
    /// listings and in the extent of its history: a read makes its own search.
    pub(in crate::engine) fn has_bytes(&self, content: ContentId) -> Result<bool, Fatal> {
        // `has_version` includes versions that are packed, or exist only as patches.
        if self.disk.history.has_version(content) || self.look_in_staging(content).surely_exists() {
            return Ok(true);
        }
        for id in self.index.holders_of_content(content, HOLDERS_MAX)? {
            // The log's version of this file may be unplaced or edited here, so the row has to confirm it.
            if let Some(local) = self.row_of(id)?
                && self.row(local)?.and_then(|row| row.content()) == Some(content)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The versions of a path, newest first: those of its current file under all names, and those of the
    /// files that were there before.
    pub(in crate::engine) fn versions(&self, path: &RelPath) -> Result<Vec<VersionLine>, Fatal> {
        // One row beyond the limit shows that there are older ones.
        let rows_max = VERSIONS_MAX + 1;
        let mut rows = self.index.newest_history(&HistoryFilter::Path(path), rows_max)?;
        let mut lines = Vec::new();
        if let Some(id) = self.index.resolve(path)?
            && let Some(record) = self.index.record(id)?
        {
            lines.push(self.current(path.clone(), &record));
            rows.extend(self.index.newest_history(&HistoryFilter::File(id), rows_max)?);
        }
        rows.sort_by_key(|row| std::cmp::Reverse(row.key));
        // A version of the current file at this very path was found by both searches.
        rows.dedup_by_key(|row| row.key);
        for row in rows {
            // Further lines would only be cut off.
            if lines.len() > VERSIONS_MAX {
                break;
            }
            lines.extend(self.deletion(&row));
            lines.push(self.past(row)?);
        }
        let has_older = lines.len() > VERSIONS_MAX;
        lines.truncate(VERSIONS_MAX);
        if let Some(oldest) = lines.last_mut() {
            oldest.has_older = has_older;
        }
        self.with_times(lines)
    }

    /// Adds when the versions were made. Only rows of the history have times, so the time is known only if the same
    /// entry displaced some version.
    fn with_times(&self, mut lines: Vec<VersionLine>) -> Result<Vec<VersionLine>, Fatal> {
        for line in lines.iter_mut().filter(|line| line.wall_ms.is_none()) {
            let end = HistoryKey { index: line.index, ordinal: u32::MAX };
            let last = self.index.history_before(Some(end), 1)?.pop();
            line.wall_ms = last.filter(|row| row.key.index == line.index).map(|row| row.wall_ms);
        }
        Ok(lines)
    }

    /// What a path held after entry `index`. The file that has the path today may have been elsewhere then.
    pub(in crate::engine) fn body_as_of(
        &self,
        path: &RelPath,
        index: Index,
    ) -> Result<Option<Body>, Fatal> {
        // The history only approximates renames, so it is asked only if the exact past has no file there. That includes
        // a path that was empty at `index`: it then gives the version that its present file had under another name.
        Ok(match self.exact_entry(path, index)? {
            Some(exact) => Some(exact.state.body),
            None => self.version_at(path, index)?.map(|version| version.body),
        })
    }

    /// The version of a path after entry `index`. If that entry made one there, it is this version, even if
    /// the same entry displaced it.
    fn version_at(&self, path: &RelPath, index: Index) -> Result<Option<FileVersion>, Fatal> {
        // The candidates are the versions that ended at `index` or later: at this path, or of the file that has it now.
        let before = Index::new(index.get().saturating_sub(1));
        let after = Some(HistoryKey { index: before, ordinal: u32::MAX });
        let ended_since = |of| self.index.history(&of, after, ROWS_AT_MAX);
        let mut rows = ended_since(HistoryFilter::Path(path))?;
        let mut current = None;
        if let Some(id) = self.index.resolve(path)? {
            rows.extend(ended_since(HistoryFilter::File(id))?);
            current = self.index.record(id)?;
        }
        let made = current.as_ref().map(Record::made);
        // An entry may make and displace several versions of a path; the last one counts. That is the current one, if
        // this entry made it. This comes before the exact past, which shows only what the entry left, not a version
        // that it displaced again.
        let made_by_entry = rows.iter().filter(|row| row.made == index && made != Some(index));
        if let Some(row) = made_by_entry.max_by_key(|row| row.key) {
            return Ok(Some(FileVersion::of_row(row.clone())));
        }
        // The rows above have the paths at which versions ended, which need not be those at `index`. So the exact past
        // is preferred to them. It is not needed if this very entry made the current version.
        if made != Some(index)
            && let Some(exact) = self.exact_entry(path, index)?
        {
            let FileState { body, attributes, made, .. } = exact.state;
            return Ok(Some(FileVersion { body, attributes, made }));
        }
        // The current version counts only if it existed at `index`. A later one would give the client bytes from after
        // the entry that it named.
        if let Some(record) = current
            && made.is_some_and(|made| made <= index)
        {
            return Ok(Some(FileVersion::of_record(record)));
        }
        Ok(rows.into_iter().find(|row| row.was_current_at(index)).map(FileVersion::of_row))
    }

    /// What the exact past has at a path, if it reaches back to that index. For an entry that is pruned or not applied
    /// yet, its rows would give a wrong version.
    fn exact_entry(&self, path: &RelPath, index: Index) -> Result<Option<StateAt>, Fatal> {
        // In a cluster that records no exact past, `check_exact` still accepts the newest entry, and `entry_at` would
        // rightly give the present record. So the test of `past` prevents no harm. It only keeps such a cluster
        // answering from the history and the records, as older versions do.
        let is_exact = self.index.past().is_some() && self.index.check_exact(index).is_ok();
        Ok(if is_exact { self.index.entry_at(path, index)? } else { None })
    }

    /// The version of a path that entry `index` made, or brought to that path. A version that merely existed then does
    /// not count: the client has named a wrong number, and gets the right ones instead of other bytes.
    pub(in crate::engine) fn version_named(
        &self,
        path: &RelPath,
        index: Index,
    ) -> Result<Result<FileVersion, NoVersion>, Fatal> {
        if let Some(version) = self.version_at(path, index)?
            && (version.made == index || self.is_current_since(path, index)?)
        {
            return Ok(Ok(version));
        }
        let mut there: Vec<_> = self.versions(path)?;
        // A deletion is no version that could be read or restored.
        there.retain(|line| line.made != ChangeKind::Delete);
        let there = there.iter().map(|line| line.index).take(NoVersion::NAMED_MAX).collect();
        Ok(Err(NoVersion { path: path.clone(), index, there }))
    }

    /// Whether clients know the version of a path by this entry though another one made its content: this
    /// entry renamed the file to the path, or wrote the same bytes again.
    fn is_current_since(&self, path: &RelPath, index: Index) -> Result<bool, Fatal> {
        let exact = self.exact_entry(path, index)?;
        // `version` and `since` are the numbers that listings show, which a rename of the file or of a directory above
        // raises. `changed` is the last entry that changed the file itself, also without new bytes. A client that was
        // told either number would otherwise be refused.
        if exact.is_some_and(|exact| exact.version() == index || exact.state.changed == index) {
            return Ok(true);
        }
        // The same test on the present tree, for an entry that the exact past does not reach.
        let found = self.index.find(path)?;
        Ok(found.is_some_and(|found| {
            found.since == index || found.record.is_some_and(|record| record.changed == index)
        }))
    }

    /// A page of the versions that were displaced at or below a path, newest first. The search is bounded, so a page
    /// may be empty and still have a next one.
    pub(in crate::engine) fn displaced_below(
        &self,
        below: &RelPath,
        before: Option<HistoryKey>,
    ) -> Result<FileAnswer, Fatal> {
        let rows = self.index.history_before(before, ROWS_LOOKED_MAX)?;
        let is_all = rows.len() < ROWS_LOOKED_MAX;
        let mut next = if is_all { None } else { rows.last().map(|row| row.key) };
        let mut back_to_ms = rows.last().map(|row| row.wall_ms);
        let mut versions = Vec::new();
        let mut bytes = 0;
        for row in rows.into_iter().filter(|row| row.path.is_within(below)) {
            let key = row.key;
            let wall_ms = row.wall_ms;
            let target = if let Body::Symlink { target } = &row.body { target.len() } else { 0 };
            bytes += row.path.as_bytes().len() + target;
            versions.push(self.past_version(row)?);
            if versions.len() >= PAGE_MAX || bytes >= PAGE_BYTES_MAX {
                // The page is full before the searched rows are used up, so the next one continues from here.
                next = Some(key);
                back_to_ms = Some(wall_ms);
                break;
            }
        }
        Ok(FileAnswer::History { at: self.index.position().index, versions, next, back_to_ms })
    }

    fn past_version(&self, row: HistoryRow) -> Result<PastVersion, Fatal> {
        let is_here = match &row.body {
            Body::File { size: 1.., content } => self.has_bytes(*content)?,
            _ => true,
        };
        let entry = Entry {
            version: row.made,
            mode: row.attributes.mode,
            mtime: mtime_of(&row.body, row.attributes.mtime),
            author: self.author_name(row.author),
            body: row.body,
        };
        let by = self.author_name(row.displaced_by);
        let HistoryRow { path, key, reason, wall_ms, .. } = row;
        Ok(PastVersion { path, entry, until: key.index, reason, by, wall_ms, is_here })
    }

    /// The versions that hold a content, current ones first.
    pub(in crate::engine) fn find(&self, content: ContentId) -> Result<Vec<VersionLine>, Fatal> {
        let mut lines = Vec::new();
        for id in self.index.holders_of_content(content, VERSIONS_MAX)? {
            if let (Some(record), Some(path)) = (self.index.record(id)?, self.index.path_of(id)?) {
                lines.push(self.current(path, &record));
            }
        }
        for row in self.index.newest_history(&HistoryFilter::Content(content), VERSIONS_MAX)? {
            lines.push(self.past(row)?);
        }
        self.with_times(lines)
    }
}
