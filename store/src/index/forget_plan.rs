//! Finds the old versions that `pickbox forget PATH` concerns. All nodes do so when they apply the entry, so this is
//! one of the rules of the level.
//!
//! A path stands for every file that was ever at it or below it, and a file for all its versions under any name.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::forget::{FORGET_NAMED_MAX, ForgetReport, NamedFiles};
use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow};
use pickbox_types::level::Level;
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeRow, ForgottenFiles};
use pickbox_types::record::{Body, FileId};
use pickbox_types::snapshots::NamedSnapshot;
use redb::ReadableTable;

use super::change_rows::{
    self, BY_PIN, directory_prefix, pin_prefix, place_prefix, row_key, winner_prefix,
};
use super::error::IndexError;
use super::{IndexDb, tables};

/// Rows of one file that are read at a time.
const PAGE_ROWS: usize = 1_024;

/// Most files of one request, since every node stops applying entries while it searches their versions.
pub const FORGET_FILES_MAX: usize = 100_000;
/// The search ends at this number. It leaves room for the files that come between a request and its entry.
const SEARCHED_FILES_MAX: usize = 2 * FORGET_FILES_MAX;

/// What forgetting a path does.
#[derive(Debug, Default)]
pub struct ForgetPlan {
    /// The contents to remove, with their sizes.
    pub(super) contents: BTreeMap<ContentId, u64>,
    /// The number of files and directories that it concerns.
    pub files: usize,
    /// Those files.
    concerned: BTreeSet<FileId>,
    /// The description for people.
    pub report: ForgetReport,
}

/// The files and old contents that are found so far.
#[derive(Debug, Default)]
struct Findings {
    files: BTreeSet<FileId>,
    /// Each content with its size and a path that had it.
    old: BTreeMap<ContentId, (u64, RelPath)>,
}

impl Findings {
    fn add(&mut self, body: &Body, path: &RelPath) {
        if let Body::File { size: size @ 1.., content } = *body {
            self.old.entry(content).or_insert_with(|| (size, path.clone()));
        }
    }

    fn add_ended(&mut self, row: &ChangeRow) {
        if let Some(before) = &row.before {
            self.add(&before.body, row.head.from.as_ref().unwrap_or(&row.head.path));
        }
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

fn named(all: &BTreeSet<impl ToString>) -> NamedFiles {
    let first = all.iter().take(FORGET_NAMED_MAX).map(ToString::to_string);
    NamedFiles { count: wide(all.len()), paths: first.collect() }
}

impl IndexDb {
    /// What forgetting a path does; `None` if no file was ever there, as far as the past reaches.
    ///
    /// # Errors
    /// When the database fails.
    pub fn forget_plan(&self, path: &RelPath) -> Result<Option<ForgetPlan>, IndexError> {
        let mut found = Findings::default();
        self.find_in_tree(path, &mut found)?;
        self.find_by_former_paths(path, &mut found)?;
        if found.files.is_empty() {
            return Ok(None);
        }
        if found.files.len() > SEARCHED_FILES_MAX {
            return Ok(Some(ForgetPlan { files: found.files.len(), ..ForgetPlan::default() }));
        }
        for copy in self.copies(None, usize::MAX)? {
            let original = self.uncached_record(copy)?.and_then(|record| record.conflict_of);
            found.files.extend(original.filter(|it| found.files.contains(it)).map(|_| copy));
        }
        for winner in found.files.clone().into_iter().filter(|_| self.level() >= Level::UNTRACK) {
            self.each_change(&winner_prefix(winner), |row| {
                found.files.insert(row.file);
                found.add_ended(&row);
            })?;
        }
        for file in found.files.clone() {
            let mut after = None;
            while let page @ [.., last] =
                self.history(&HistoryFilter::File(file), after, PAGE_ROWS)?.as_slice()
            {
                after = Some(last.key);
                for row in page {
                    found.add(&row.body, &row.path);
                }
            }
        }
        // A snapshot may keep a version from under another name, long after the list of versions has lost it. Nodes differ in the
        // keys that deleted snapshots have left, so those must not count.
        self.each_change(BY_PIN, |row| {
            if found.files.contains(&row.file) && row.is_in(self.snapshots()) {
                found.add_ended(&row);
            }
        })?;
        self.plan_of(found).map(Some)
    }

    /// Follows a path through all directories that ever had its names, and takes all that was ever below it.
    fn find_in_tree(&self, path: &RelPath, found: &mut Findings) -> Result<(), IndexError> {
        let (mut at, mut names) = (BTreeSet::from([FileId::ROOT]), path.names().peekable());
        while let Some(name) = names.next() {
            let is_last = names.peek().is_none();
            for directory in std::mem::take(&mut at) {
                at.extend(self.lookup(directory, &name)?);
                self.each_change(&place_prefix(directory, &name), |row| {
                    at.insert(row.file);
                    if is_last {
                        found.add_ended(&row);
                    }
                })?;
            }
        }
        let mut waiting: Vec<_> = at.into_iter().collect();
        while let Some(id) = waiting.pop().filter(|_| found.files.len() <= SEARCHED_FILES_MAX) {
            if !found.files.insert(id) {
                continue;
            }
            waiting
                .extend(self.children(id, None, usize::MAX)?.into_iter().map(|(_, child)| child));
            self.each_change(&directory_prefix(id), |row| {
                waiting.push(row.file);
                found.add_ended(&row);
            })?;
        }
        Ok(())
    }

    /// Takes the files that the list of versions has at a path, below it, or as its conflict copies. The list reaches
    /// back before the exact past.
    fn find_by_former_paths(&self, path: &RelPath, found: &mut Findings) -> Result<(), IndexError> {
        let agreed = self.agreed()?;
        let ends: &[&[u8]] = if path.is_root() { &[b""] } else { &[b"\0", b"/", b".conflict-"] };
        let mut starts: Vec<_> = ends.iter().map(|end| [path.as_bytes(), *end].concat()).collect();
        // Changes from before level 9 do not say of which file a hidden copy was.
        if let Some((parent, name)) = path.split().filter(|_| self.level() >= Level::UNTRACK) {
            let slash: &[u8] = if parent.is_root() { b"" } else { b"/" };
            starts.push([parent.as_bytes(), slash, b".", name.as_bytes(), b".conflict-"].concat());
        }
        for start in starts {
            let prefix = [b"p".as_slice(), &start].concat();
            for key in agreed.history_keys.range(prefix.as_slice()..)? {
                let (key, _) = key?;
                if !key.value().starts_with(&prefix) {
                    break;
                }
                let row = tables::history_row(&agreed.history, row_key(key.value())?)?;
                found.files.extend(row.map(|HistoryRow { file, .. }| file));
            }
        }
        Ok(())
    }

    /// Visits the changes whose keys begin with `prefix`.
    fn each_change(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(ChangeRow),
    ) -> Result<(), IndexError> {
        let agreed = self.agreed()?;
        for key in agreed.change_keys.range(prefix..)? {
            let (key, _) = key?;
            if !key.value().starts_with(prefix) {
                break;
            }
            visit(change_rows::referenced(&agreed.changes, row_key(key.value())?)?);
        }
        Ok(())
    }

    /// Sets apart the contents that the folder still has.
    fn plan_of(&self, Findings { files, mut old }: Findings) -> Result<ForgetPlan, IndexError> {
        let others_with = |content| -> Result<Vec<FileId>, IndexError> {
            let holders = self.holders_of_content(content, usize::MAX)?;
            Ok(holders.into_iter().filter(|id| !files.contains(id)).collect())
        };
        let (mut present, mut kept) = (BTreeSet::new(), BTreeSet::new());
        for file in &files {
            if let Some(Body::File { size: 1.., content }) =
                self.uncached_record(*file)?.map(|it| it.body)
            {
                present.insert(*file);
                kept.insert(content);
            }
        }
        let (mut copies, mut blocking, mut paths) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for content in kept {
            old.remove(&content);
            copies.extend(others_with(content)?);
        }
        let mut plan = ForgetPlan { files: files.len(), ..ForgetPlan::default() };
        for (content, (size, path)) in old {
            let others = others_with(content)?;
            if others.is_empty() {
                plan.contents.insert(content, size);
                paths.insert(path);
            }
            blocking.extend(others);
        }
        plan.report = ForgetReport {
            index: None,
            versions: wide(plan.contents.len()),
            bytes: plan.contents.values().copied().fold(0, u64::saturating_add),
            files: named(&paths),
            present: self.named_files(&present)?,
            copies: self.named_files(&copies)?,
            blocking: self.named_files(&blocking)?,
            ..ForgetReport::default()
        };
        Ok(ForgetPlan { concerned: files, ..plan })
    }

    /// Completes the report of a plan with the other files and the snapshots that lose a version.
    ///
    /// # Errors
    /// When the database fails.
    pub fn with_side_effects(&self, plan: ForgetPlan) -> Result<ForgetReport, IndexError> {
        let (mut others, mut snapshots) = (BTreeSet::new(), BTreeSet::new());
        let is_other = |file: &FileId| !plan.concerned.contains(file);
        for content in plan.contents.keys() {
            if self.is_forgotten(*content)? {
                continue;
            }
            let rows = self.newest_history(&HistoryFilter::Content(*content), PAGE_ROWS)?;
            others.extend(rows.into_iter().filter(|row| is_other(&row.file)).map(|row| row.path));
            self.each_change(&pin_prefix(*content), |row| {
                let holders = self.snapshots_with(&row);
                snapshots.extend(holders.iter().map(|snapshot| snapshot.name.clone()));
                if !holders.is_empty() && is_other(&row.file) {
                    others.insert(row.head.from.unwrap_or(row.head.path));
                }
            })?;
        }
        Ok(ForgetReport { others: named(&others), snapshots: named(&snapshots), ..plan.report })
    }

    /// The snapshots from which contents were forgotten.
    ///
    /// # Errors
    /// When the database fails.
    pub fn forgotten_in_snapshots(&self) -> Result<Vec<ForgottenFiles>, IndexError> {
        let (mut counts, mut seen) = (BTreeMap::new(), BTreeSet::new());
        let limit = if self.snapshots().all().is_empty() { 0 } else { SEARCHED_FILES_MAX };
        for forgotten in self.forgotten(HistoryKey::default(), limit)? {
            if seen.insert(forgotten.content) && self.is_forgotten(forgotten.content)? {
                self.each_change(&pin_prefix(forgotten.content), |row| {
                    let indices: BTreeSet<_> =
                        self.snapshots_with(&row).iter().map(|it| it.index).collect();
                    for index in indices {
                        *counts.entry(index).or_default() += 1;
                    }
                })?;
            }
        }
        Ok(counts.into_iter().map(|(index, files)| ForgottenFiles { index, files }).collect())
    }

    /// The snapshots that have the state which a row ends.
    fn snapshots_with(&self, row: &ChangeRow) -> &[NamedSnapshot] {
        let until = row.head.key.index;
        self.snapshots().within(row.before.as_ref().map_or(until, |before| before.changed)..until)
    }

    fn named_files(&self, files: &BTreeSet<FileId>) -> Result<NamedFiles, IndexError> {
        let mut paths = Vec::new();
        for file in files.iter().take(FORGET_NAMED_MAX) {
            paths.extend(self.path_of(*file)?.map(|path| path.to_string()));
        }
        Ok(NamedFiles { count: wide(files.len()), paths })
    }
}
