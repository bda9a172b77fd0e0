//! What the log knows about a directory: its current and its former content.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};

use pickbox_admin::Code;
use pickbox_admin::files::{Ended, EntryReport, HistoryPage, PastReport};
use pickbox_admin::node::{Freshness, VersionReport, VersionState};
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_types::name::{Name, RelPath};

/// A directory with its history.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    /// The versions and deletions of all its paths, newest first.
    pub(crate) lines: Vec<VersionReport>,
    /// The paths that are directories now.
    pub(crate) directories: BTreeSet<RelPath>,
    /// Whether there are older lines.
    pub(crate) has_more: bool,
}

/// The paths whose history is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Past {
    OfAll,
    /// Only those where nothing is now.
    OfGone,
}

/// A directory that is being read.
#[derive(Debug)]
pub(crate) struct Reading {
    current: Vec<VersionReport>,
    past: Vec<PastReport>,
    pub(crate) directories: BTreeSet<RelPath>,
}

impl Tree {
    /// Reads a directory. It reads the history until `is_enough` says so, which gets what was read and the last
    /// page.
    pub(crate) fn read(
        node: &mut NodeClient,
        (top, wanted): (&RelPath, Past),
        freshness: Freshness,
        is_enough: &dyn Fn(&Reading, &HistoryPage) -> bool,
    ) -> Result<Self, CliError> {
        // What is deleted after this listing will be in the history.
        let now = list_all(node, top, freshness)?;
        let is_directory = |(_, entry): &&(RelPath, EntryReport)| entry.kind == "directory";
        let directories = now.iter().filter(is_directory).map(|(path, _)| path.clone()).collect();
        let present: HashSet<RelPath> = now.iter().map(|(path, _)| path.clone()).collect();
        let current = now.into_iter().map(|(path, entry)| current_line(path, entry)).collect();
        let mut reading = Reading { current, past: Vec::new(), directories };
        let mut next = None::<String>;
        loop {
            let mut page =
                node.read(freshness, |client, how| client.history(top, next.as_deref(), how))?;
            let versions = std::mem::take(&mut page.versions).into_iter();
            let is_wanted =
                |past: &PastReport| wanted == Past::OfAll || !present.contains(&past.path);
            reading.past.extend(versions.filter(is_wanted));
            if page.next.is_none() || is_enough(&reading, &page) {
                let (lines, has_more) = (reading.lines(), page.next.is_some());
                return Ok(Self { lines, directories: reading.directories, has_more });
            }
            next = page.next;
        }
    }

    /// The paths that exist.
    pub(crate) fn present(&self) -> BTreeSet<RelPath> {
        let is_there = |line: &&VersionReport| line.state == VersionState::Current;
        self.lines.iter().filter(is_there).map(|line| line.path.clone()).collect()
    }
}

/// A directory and everything below it; empty if there is none.
fn list_all(
    node: &mut NodeClient,
    top: &RelPath,
    freshness: Freshness,
) -> Result<Vec<(RelPath, EntryReport)>, CliError> {
    let mut all = Vec::new();
    if !top.is_root() {
        let itself = node.read(freshness, |client, how| client.stat(top, how))?.entry;
        all.extend(itself.map(|entry| (top.clone(), entry)));
    }
    let mut open = vec![top.clone()];
    while let Some(directory) = open.pop() {
        let mut after = None;
        loop {
            let page = match node
                .read(freshness, |client, how| client.list(&directory, after.clone(), how))
            {
                // It was deleted or replaced in the meantime.
                Err(CliError::Refused { code: Code::NotFound | Code::NotADirectory, .. }) => {
                    break;
                }
                page => page?,
            };
            for named in page.entries {
                let Ok(name) = Name::new(named.name.as_bytes()) else { continue };
                let path = directory.join(&name);
                if named.entry.kind == "directory" {
                    open.push(path.clone());
                }
                after = Some(name);
                all.push((path, named.entry));
            }
            if !page.more {
                break;
            }
        }
    }
    Ok(all)
}

fn current_line(path: RelPath, entry: EntryReport) -> VersionReport {
    version_line(path, entry, VersionState::Current)
}

pub(crate) fn version_line(
    path: RelPath,
    entry: EntryReport,
    state: VersionState,
) -> VersionReport {
    let EntryReport { version, kind, size, sha256, mtime, node_id, .. } = entry;
    let (index, change, wall_ms) = (version, "write".to_owned(), None);
    let has_older = false;
    VersionReport {
        path,
        index,
        kind,
        change,
        node_id,
        size,
        sha256,
        mtime,
        wall_ms,
        has_older,
        state,
    }
}

/// The line of a former version, and that of its deletion if it was deleted.
fn past_lines(past: &PastReport) -> impl Iterator<Item = VersionReport> {
    let PastReport { path, entry, until, ended, ended_by, wall_ms, state } = past.clone();
    let deletion = (ended == Ended::Deleted).then(|| VersionReport {
        path: path.clone(),
        index: until,
        kind: entry.kind.clone(),
        change: "delete".to_owned(),
        node_id: ended_by,
        size: None,
        sha256: None,
        mtime: None,
        wall_ms: Some(wall_ms),
        has_older: false,
        state: VersionState::Gone,
    });
    let mut version = version_line(path, entry, state);
    if ended == Ended::Lost {
        "conflict".clone_into(&mut version.change);
    }
    deletion.into_iter().chain([version])
}

impl Reading {
    /// The versions and deletions so far, newest first.
    pub(crate) fn lines(&self) -> Vec<VersionReport> {
        let times: HashMap<u64, u64> =
            self.past.iter().map(|past| (past.until, past.wall_ms)).collect();
        let mut lines = self.current.clone();
        lines.extend(self.past.iter().flat_map(past_lines));
        for line in &mut lines {
            line.wall_ms = line.wall_ms.or_else(|| times.get(&line.index).copied());
        }
        // If an entry deleted one thing and made another, the deletion came first.
        lines.sort_by_key(|line| (Reverse(line.index), line.change == "delete"));
        lines
    }
}

/// What the protocol calls a directory.
pub(crate) const DIRECTORY: &str = "directory";
