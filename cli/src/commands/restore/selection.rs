//! Decides which versions `pickbox restore` brings back from the list of displaced versions.
//!
//! A [`VersionReport`] is a line of `pickbox log`: an entry made a version, or deleted the file. So the content
//! of a path at some moment is its newest line up to then. Entries are ordered, clocks are not: times are only
//! used where no index is known.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_admin::node::{VersionReport, VersionState};
use pickbox_restore::LeftReason;
use pickbox_restore::put_back::PAUSE_MS;
use pickbox_types::name::RelPath;

use crate::shared::history::times::Times;

/// How many versions an error names.
const NAMED_MAX: usize = 8;

/// The moment whose state is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    /// After this entry was applied.
    Entry(u64),
    /// At this wall time, in milliseconds since 1970.
    Time(u64),
}

/// What was at a path at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FoundVersion<'a> {
    /// This version. Something else is there now, or nothing.
    Former(&'a VersionReport),
    /// The current version.
    Current,
    /// Nothing, as far as is known.
    Nothing,
}

/// What to restore.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Selection {
    /// The version for each path.
    pub(super) back: BTreeMap<RelPath, VersionReport>,
    pub(super) left: BTreeMap<RelPath, LeftReason>,
}

/// Whether a version was ever current. One that lost a conflict below `.git` was not.
fn was_there(line: &VersionReport) -> bool {
    line.change != "conflict" || line.state == VersionState::Current
}

/// Whether the current content equals this version, as after an earlier restore.
fn is_same(now: &VersionReport, version: &VersionReport) -> bool {
    now.state == VersionState::Current
        && now.sha256.is_some()
        && (&now.sha256, now.mtime) == (&version.sha256, version.mtime)
}

/// Whether a line is about a directory. It tells when the directory existed, not what was in it.
pub(super) fn is_directory(line: &VersionReport) -> bool {
    line.kind == "directory"
}

/// The paths that exist and are not directories.
fn files_now(lines: &[VersionReport]) -> BTreeSet<&RelPath> {
    let is_file =
        |line: &&VersionReport| line.state == VersionState::Current && !is_directory(line);
    lines.iter().filter(is_file).map(|line| &line.path).collect()
}

fn is_below(path: &RelPath, files: &BTreeSet<&RelPath>) -> bool {
    let above = |path: &RelPath| path.split().map(|(parent, _)| parent);
    std::iter::successors(above(path), above).any(|parent| files.contains(&parent))
}

fn is_deletion(line: &VersionReport) -> bool {
    line.change == "delete"
}

/// What was at a path at some moment. `lines` are those of this path, newest first.
pub(super) fn at_moment<'a>(
    lines: impl IntoIterator<Item = &'a VersionReport>,
    moment: Moment,
    times: &Times,
) -> FoundVersion<'a> {
    let is_before = |line: &&VersionReport| match moment {
        Moment::Entry(index) => line.index <= index,
        Moment::Time(ms) => times.made_ms(line) <= ms,
    };
    match lines.into_iter().filter(|line| was_there(line)).find(is_before) {
        None => FoundVersion::Nothing,
        Some(line) if is_deletion(line) => FoundVersion::Nothing,
        Some(line) if line.state == VersionState::Current => FoundVersion::Current,
        Some(line) => FoundVersion::Former(line),
    }
}

/// The version that an entry made.
pub(super) fn version(lines: &[VersionReport], index: u64) -> FoundVersion<'_> {
    match lines.iter().find(|line| line.index == index && !is_deletion(line)) {
        None => FoundVersion::Nothing,
        Some(line) if line.state == VersionState::Current => FoundVersion::Current,
        Some(line) => FoundVersion::Former(line),
    }
}

/// The newest versions, in words.
pub(super) fn named(lines: &[VersionReport]) -> String {
    let versions = lines.iter().filter(|line| !is_deletion(line)).take(NAMED_MAX);
    let versions: Vec<_> = versions.map(|line| line.index.to_string()).collect();
    format!("its newest versions are {}, and `pickbox log` lists all", versions.join(", "))
}

/// The version before the current one, or before the deletion.
pub(super) fn former<'a>(
    lines: impl IntoIterator<Item = &'a VersionReport>,
) -> Option<&'a VersionReport> {
    let mut past = lines.into_iter().filter(|line| was_there(line));
    past.find(|line| !is_deletion(line) && line.state != VersionState::Current)
}

/// The plan for a directory as it was at some moment. What was added later stays.
pub(super) fn tree_at(
    lines: &[VersionReport],
    directories: &BTreeSet<RelPath>,
    moment: Moment,
) -> Selection {
    let (times, files, mut plan) = (Times::of(lines), files_now(lines), Selection::default());
    for (path, lines) in by_path(lines) {
        let now = lines.first().filter(|line| line.state == VersionState::Current);
        let left = match at_moment(lines.iter().copied(), moment, &times) {
            FoundVersion::Former(line) if directories.contains(path) && !is_directory(line) => {
                LeftReason::IsDirectory
            }
            _ if directories.contains(path) => continue,
            FoundVersion::Former(line)
                if is_directory(line) && now.is_some() || is_below(path, &files) =>
            {
                LeftReason::FileInTheWay
            }
            FoundVersion::Former(line) if now.is_some_and(|now| is_same(now, line)) => {
                LeftReason::Same
            }
            FoundVersion::Former(line) => {
                plan.back.insert(path.clone(), line.clone());
                continue;
            }
            FoundVersion::Current => LeftReason::Same,
            FoundVersion::Nothing if now.is_some() => LeftReason::Newer,
            FoundVersion::Nothing => continue,
        };
        plan.left.insert(path.clone(), left);
    }
    plan
}

/// The plan for what was deleted last in a directory, or with it, and is still missing.
pub(super) fn deleted_last(lines: &[VersionReport], directories: &BTreeSet<RelPath>) -> Selection {
    let paths = by_path(lines);
    let mut plan = Selection::default();
    for deletion in last_deletion(lines, directories).0 {
        let lines = paths.get(&deletion.path).into_iter().flatten().copied();
        if let Some(version) = former(lines) {
            plan.back.insert(deletion.path.clone(), version.clone());
        }
    }
    plan
}

/// Whether the lines have all of the last deletion. They have everything since this wall time.
pub(super) fn has_last_deletion(
    lines: &[VersionReport],
    directories: &BTreeSet<RelPath>,
    back_to_ms: u64,
) -> bool {
    let (deletions, is_ended) = last_deletion(lines, directories);
    let first_ms = deletions.last().and_then(|line| line.wall_ms);
    is_ended || first_ms.is_some_and(|ms| back_to_ms.saturating_add(PAUSE_MS) < ms)
}

/// The newest deletions that belong together, of paths that are still missing. Also whether an earlier deletion
/// is known that does not belong to them.
fn last_deletion<'a>(
    lines: &'a [VersionReport],
    directories: &BTreeSet<RelPath>,
) -> (Vec<&'a VersionReport>, bool) {
    let (mut seen, mut deletions) = (BTreeSet::new(), Vec::<&VersionReport>::new());
    let files = files_now(lines);
    for line in lines {
        // Only the newest line of a path tells whether it is gone.
        let is_newest = seen.insert(&line.path);
        let is_gone = is_newest && is_deletion(line) && !directories.contains(&line.path);
        if !is_gone || is_below(&line.path, &files) {
            continue;
        }
        if deletions.last().is_some_and(|later| !is_one_deed(line, later)) {
            return (deletions, true);
        }
        deletions.push(line);
    }
    (deletions, false)
}

fn is_one_deed(earlier: &VersionReport, later: &VersionReport) -> bool {
    let pause = earlier.wall_ms.zip(later.wall_ms).map(|(from, to)| to.saturating_sub(from));
    earlier.index == later.index
        || earlier.node_id == later.node_id && pause.is_some_and(|pause| pause <= PAUSE_MS)
}

/// The lines of each path, newest first.
fn by_path(lines: &[VersionReport]) -> BTreeMap<&RelPath, Vec<&VersionReport>> {
    let mut paths: BTreeMap<&RelPath, Vec<&VersionReport>> = BTreeMap::new();
    for line in lines {
        paths.entry(&line.path).or_default().push(line);
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `PATH INDEX CHANGE NODE SECOND STATE`, the newest first; a directory ends with a slash.
    fn lines(text: &str) -> Vec<VersionReport> {
        let line = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let [path, index, change, node_id, second, state] = words[..] else { panic!("{line}") };
            let wall_ms = second.parse::<u64>().ok().map(|second| second * 1000);
            VersionReport {
                path: RelPath::new(path.trim_end_matches('/')).unwrap(),
                index: index.parse().unwrap(),
                kind: if path.ends_with('/') { "directory" } else { "file" }.to_owned(),
                change: change.to_owned(),
                node_id: node_id.to_owned(),
                size: Some(1),
                sha256: None,
                mtime: second.trim_start_matches('~').parse().ok(),
                wall_ms,
                has_older: false,
                state: match state {
                    "current" => VersionState::Current,
                    "kept" => VersionState::Kept,
                    _ => VersionState::Gone,
                },
            }
        };
        text.trim().lines().map(line).collect()
    }

    /// A file that came back already is not written again.
    #[test]
    fn what_holds_the_same_is_left_alone() {
        let mut all = lines(
            "a 30 write n1 100 current
             a 20 write n1 200 kept
             a 10 write n1 100 kept",
        );
        for line in &mut all {
            line.sha256 = line.mtime.map(|mtime| mtime.to_string());
            line.wall_ms = Some(line.index * 1000);
        }
        let plan = |index| shown(&tree_at(&all, &BTreeSet::new(), Moment::Entry(index)));
        assert_eq!((plan(15).as_str(), plan(25).as_str()), ("a Same", "a@20"));
    }

    fn shown(plan: &Selection) -> String {
        let back = plan.back.iter().map(|(path, line)| format!("{path}@{}", line.index));
        let left = plan.left.iter().map(|(path, why)| format!("{path} {why:?}"));
        back.chain(left).collect::<Vec<_>>().join(", ")
    }

    fn paths(names: &[&str]) -> BTreeSet<RelPath> {
        names.iter().map(|name| RelPath::new(*name).unwrap()).collect()
    }

    /// A time behind `~` is only that of the file: nobody noted when the entry was made.
    const FILE: &str = "
        f 30 write    n1 300 current
        f 20 write    n2 200 kept
        f 15 conflict n2 150 kept
        f 12 delete   n1 120 -
        f 10 write    n1 ~5  kept";

    #[test]
    fn the_version_before_is_the_one_before_the_current_or_the_deletion() {
        let file = lines(FILE);
        assert_eq!(former(&file).map(|line| line.index), Some(20));
        assert_eq!(former(&file[3..]).map(|line| line.index), Some(10));
        assert_eq!(former(&file[..1]), None);
        assert_eq!(version(&file, 30), FoundVersion::Current);
        assert_eq!(version(&file, 15), FoundVersion::Former(&file[2]));
        assert_eq!(
            (version(&file, 12), version(&file, 31)),
            (FoundVersion::Nothing, FoundVersion::Nothing)
        );
    }

    #[test]
    fn a_moment_has_the_version_that_was_there_then() {
        let file = lines(FILE);
        let times = Times::of(&file);
        let at = |moment| match at_moment(&file, moment, &times) {
            FoundVersion::Former(line) => line.index,
            FoundVersion::Current => 0,
            FoundVersion::Nothing => u64::MAX,
        };
        for (index, wanted) in [(99, 0), (30, 0), (29, 20), (19, u64::MAX), (11, 10), (9, u64::MAX)]
        {
            assert_eq!(at(Moment::Entry(index)), wanted, "entry {index}");
        }
        for (second, wanted) in [(400, 0), (299, 20), (150, u64::MAX), (100, 10), (4, u64::MAX)] {
            assert_eq!(at(Moment::Time(second * 1000)), wanted, "second {second}");
        }
    }

    /// An old file that is put into the folder was not there before the entries before it.
    #[test]
    fn a_file_is_no_older_than_its_place_in_the_log() {
        let all = lines(
            "a 40 delete n1 400 -
             b 31 write  n1 ~7  current
             a 30 write  n1 300 kept
             a 20 write  n1 200 kept",
        );
        let plan = |second: u64| tree_at(&all, &BTreeSet::new(), Moment::Time(second * 1000));
        assert_eq!(shown(&plan(250)), "a@20, b Newer");
        assert_eq!(shown(&plan(350)), "a@30, b Same");
    }

    #[test]
    fn a_directory_comes_back_as_it_was_and_loses_nothing() {
        let all = lines(
            "d/new 50 write  n1 ~500 current
             d/a   40 write  n1 400  current
             d/b   35 delete n1 350  -
             d/dir 34 write  n1 ~340 current
             d/dir 33 delete n1 330  -
             d/b   20 write  n1 ~200 kept
             d/dir 19 write  n1 ~190 kept
             d/a   18 write  n1 ~180 kept
             d/old 10 write  n1 ~100 current",
        );
        let plan = tree_at(&all, &paths(&["d/dir"]), Moment::Entry(32));
        assert_eq!(shown(&plan), "d/a@18, d/b@20, d/dir IsDirectory, d/new Newer, d/old Same");
    }

    /// One `rm -r` is one deed, however many entries it took; what went long before stays away.
    #[test]
    fn what_was_deleted_last_comes_back() {
        let all = lines(
            "d/again 60 write  n1 600 current
             d/b     55 delete n1 555 -
             d/a     54 delete n1 550 -
             d/again 53 delete n1 549 -
             d/other 52 delete n2 548 -
             d/old   30 delete n1 300 -
             d/a     20 write  n1 200 kept
             d/b     19 write  n1 190 kept
             d/old   18 write  n1 180 kept",
        );
        assert_eq!(shown(&deleted_last(&all, &BTreeSet::new())), "d/a@20, d/b@19");
        assert_eq!(shown(&deleted_last(&all, &paths(&["d/b"]))), "d/a@20");
        let is_whole = |count: usize, back_to: u64| {
            has_last_deletion(&all[..count], &BTreeSet::new(), back_to * 1000)
        };
        assert!(is_whole(5, 548) && is_whole(3, 500));
        assert!(!is_whole(3, 545) && !is_whole(1, 0));
    }

    /// Directories come back too, those with nothing in them as well; what a file has the place of stays away.
    #[test]
    fn directories_are_among_what_comes_back() {
        let all = lines(
            "d/sub/   60 write  n1 ~600 current
             d/x      50 write  n1 500 current
             d/sub/   42 delete n1 410 -
             d/x/     41 delete n1 410 -
             d/x/f    40 delete n1 410 -
             d/empty/ 39 delete n1 410 -
             d/x/f    12 write  n1 120 kept
             d/x/     11 write  n1 110 kept
             d/sub/   10 write  n1 100 kept
             d/empty/ 10 write  n1 100 kept",
        );
        let directories = paths(&["d/sub"]);
        let plan = tree_at(&all, &directories, Moment::Entry(30));
        assert_eq!(shown(&plan), "d/empty@10, d/x FileInTheWay, d/x/f FileInTheWay");
        assert_eq!(shown(&deleted_last(&all, &directories)), "d/empty@10");
    }
}
