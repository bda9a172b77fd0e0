//! Paths of the folder that are not replicated, and why. `pickbox status` lists them.
//!
//! A path stays in the list until the watcher reports it again, or until it is known to be gone. The list goes by path,
//! because many of these entries have no row. So it has to follow the renames of directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pickbox_types::ignored::{IGNORE_BYTES_MAX, IGNORE_FILE};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::Refusal;
use rustix::io::Errno;

/// The first pause before attributes that could not be read are read again.
const RETRY_MS_MIN: u64 = 500;
/// The longest such pause.
const RETRY_MS_MAX: u64 = 30_000;
/// Files whose attributes are read again in one go. The full scan reaches any others.
const RETRIES_MAX: usize = 4_096;

/// Why a path is not replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum LeftOut {
    /// It is no file, directory or symlink.
    Special,
    /// Its `stat` shows that it is the root of another file system or subvolume. A later look can end that.
    Beyond,
    /// An attempt to open it failed because it is a mount point or subvolume. It stays until a listing succeeds.
    Mounted,
    /// It cannot be read.
    Unreadable(Errno),
    /// Its user attributes or access lists cannot be read.
    Attributes(Errno),
    /// It is a directory that cannot be listed.
    Unlisted(Errno),
    /// Its path is longer than the log takes.
    TooLong,
    /// It is an ignore file over the size limit. Rules must fit into a log entry to be in force wherever it is applied.
    LongRules,
    /// It is a new file below an ignore file that cannot be decoded, and that may be meant to keep it secret.
    UndecodableRules,
    /// Its bytes are corrupt on this disk, and its change needs a sound copy that no node has delivered.
    Corrupt,
    /// The log refused it.
    Refused(Refusal),
}

impl LeftOut {
    /// The reason for a look that failed with this error.
    pub(in crate::engine) fn of(errno: Errno) -> Self {
        match errno {
            Errno::XDEV => Self::Mounted,
            Errno::NAMETOOLONG => Self::TooLong,
            other => Self::Unreadable(other),
        }
    }

    /// The reason for a list that failed with this error.
    pub(in crate::engine) fn of_list(errno: Errno) -> Self {
        match Self::of(errno) {
            Self::Unreadable(errno) => Self::Unlisted(errno),
            other => other,
        }
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Special => f.write_str("not a regular file, directory or symlink"),
            Self::Beyond | Self::Mounted => f.write_str("a mount point or subvolume"),
            Self::Unreadable(errno) => write!(f, "cannot be read: {errno}"),
            Self::Attributes(errno) => write!(f, "its attributes cannot be read: {errno}"),
            Self::Unlisted(errno) => write!(f, "cannot be listed: {errno}"),
            Self::TooLong => f.write_str("its path is too long"),
            Self::LongRules => write!(
                f,
                "longer than {IGNORE_BYTES_MAX} bytes: move some rules into files in \
                 subdirectories; the previous rules still apply"
            ),
            Self::UndecodableRules => write!(
                f,
                "a {IGNORE_FILE} file above it cannot be decoded, and may be meant to ignore it: save that file as UTF-8"
            ),
            Self::Corrupt => f.write_str(
                "it is corrupt on this disk, and no reachable host has an intact copy: restore it \
                 from a backup, or replace it with a copy of itself to accept the damage",
            ),
            Self::Refused(why) => write!(f, "it {why}"),
        }
    }
}

/// All paths that are left out.
#[derive(Debug, Default)]
pub(in crate::engine) struct AllLeftOut {
    paths: BTreeMap<RelPath, LeftOut>,
    /// When attributes that could not be read are read again, and the pause before that.
    retry: Option<(u64, u64)>,
}

impl AllLeftOut {
    /// Notes a path. Returns whether it is new, or has another reason than before.
    pub(in crate::engine) fn insert(&mut self, path: RelPath, why: LeftOut) -> bool {
        self.paths.insert(path, why) != Some(why)
    }

    pub(in crate::engine) fn remove(&mut self, path: &RelPath) {
        self.paths.remove(path);
    }

    /// Removes a path and all below it.
    pub(in crate::engine) fn forget(&mut self, path: &RelPath) {
        self.remove(path);
        self.moved(path, None);
    }

    /// Removes a path that the watcher has reported; the caller adds it again if the problem remains. A directory that
    /// could not be listed stays until a listing succeeds: a look says nothing about its entries, and may be an old
    /// one.
    pub(in crate::engine) fn looked_at(&mut self, path: &RelPath) {
        if !self.waits_for_list(path) {
            self.paths.remove(path);
        }
    }

    /// Whether a path is left out until it can be listed. Both reasons come from a failure to open or list it, which a
    /// successful `stat` does not disprove. If a look ended them, `status` would hide that the entries are not
    /// replicated.
    pub(in crate::engine) fn waits_for_list(&self, path: &RelPath) -> bool {
        matches!(self.paths.get(path), Some(LeftOut::Unlisted(_) | LeftOut::Mounted))
    }

    /// Whether a path is left out until its attributes can be read.
    pub(super) fn waits_for_attributes(&self, path: &RelPath) -> bool {
        matches!(self.paths.get(path), Some(LeftOut::Attributes(_)))
    }

    /// Makes sure that attributes which could not be read are read again. A running timer stays, so that further
    /// failures neither put the retry off nor shorten the pause.
    pub(super) fn schedule_retry(&mut self, now_ms: u64) {
        self.retry.get_or_insert((now_ms + RETRY_MS_MIN, RETRY_MS_MIN));
    }

    /// When [`Self::take_retries`] is due.
    pub(super) fn retry_ms(&self) -> Option<u64> {
        self.retry.map(|(due_ms, _)| due_ms)
    }

    /// The paths whose attributes are to be read again now. The pause doubles while there are any, so that a lasting
    /// error costs little.
    ///
    /// Only attributes are retried here, because the engine reads them itself. The watcher's look had succeeded, so the
    /// watcher sees no reason to come back, and the change that it reported would stay unsent. The watcher retries its
    /// own failed looks and listings, and the other reasons do not pass with time.
    pub(super) fn take_retries(&mut self, now_ms: u64) -> Vec<RelPath> {
        let Some((_, pause_ms)) = self.retry.filter(|(due_ms, _)| *due_ms <= now_ms) else {
            return Vec::new();
        };
        let failed = self.paths.iter().filter(|(_, why)| matches!(why, LeftOut::Attributes(_)));
        let due: Vec<_> = failed.map(|(path, _)| path.clone()).take(RETRIES_MAX).collect();
        let pause_ms = RETRY_MS_MAX.min(2 * pause_ms);
        // The paths stay in the list until they are looked at. With none left, the next failure starts at the shortest
        // pause.
        self.retry = (!due.is_empty()).then_some((now_ms + pause_ms, pause_ms));
        due
    }

    /// Keeps the paths for which `keeps` holds. It is also told whether a path is known to be a directory. An ignore
    /// rule such as `build/` needs that, and only `Unlisted` proves it. `Mounted` also comes from a failed look, and a
    /// file can be a mount point too.
    pub(in crate::engine) fn retain(&mut self, keeps: impl Fn(&RelPath, bool) -> bool) {
        self.paths.retain(|path, why| keeps(path, matches!(why, LeftOut::Unlisted(_))));
    }

    /// Moves the paths below a directory that was renamed, or removes them if it is gone (`to` is `None`). An entry for
    /// `from` itself stays: it is about whatever has that name now. Returns the new paths, which have to be looked at
    /// again: the watcher may have reported their changes by the former ones.
    pub(in crate::engine) fn moved(
        &mut self,
        from: &RelPath,
        to: Option<&RelPath>,
    ) -> Vec<RelPath> {
        let mut moved = Vec::new();
        for path in paths_below(self.paths.range(from..).map(|(path, _)| path), from) {
            let why = self.paths.remove(&path);
            if let (Some(why), Some(to)) = (why, to.and_then(|to| path.rebased(from, to))) {
                self.paths.insert(to.clone(), why);
                moved.push(to);
            }
        }
        moved
    }

    /// The names in a directory at or below which something is left out. A listing is compared with them, to end the
    /// reports of those that are gone. They may have no row by which that would be noticed.
    pub(in crate::engine) fn names_in(&self, directory: &RelPath) -> BTreeSet<Name> {
        let below = self.paths.range(directory..).map(|(path, _)| path);
        let depth = directory.names().count();
        paths_below(below, directory).iter().filter_map(|path| path.names().nth(depth)).collect()
    }

    /// Whether a path is left out, or something below it. It saves callers a look at the disk if there is no report to
    /// end.
    pub(in crate::engine) fn is_at_or_below(&self, path: &RelPath) -> bool {
        let from = self.paths.range(path..).map(|(path, _)| path);
        // Paths are sorted by their bytes, so `a.txt` lies between `a` and `a/b`. The prefix only bounds the search.
        let mut alike = from.take_while(|found| found.as_bytes().starts_with(path.as_bytes()));
        alike.any(|found| found.is_within(path))
    }

    pub(in crate::engine) fn contains(&self, path: &RelPath) -> bool {
        self.paths.contains_key(path)
    }

    pub(in crate::engine) fn get(&self, path: &RelPath) -> Option<LeftOut> {
        self.paths.get(path).copied()
    }

    pub(in crate::engine) fn len(&self) -> usize {
        self.paths.len()
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(in crate::engine) fn iter(&self) -> impl Iterator<Item = (&RelPath, &LeftOut)> {
        self.paths.iter()
    }
}

/// Moves the paths of a set that lie below a renamed directory, or removes them if it is gone (`to` is `None`). Returns
/// the new paths.
pub(in crate::engine) fn moved_below(
    paths: &mut BTreeSet<RelPath>,
    from: &RelPath,
    to: Option<&RelPath>,
) -> Vec<RelPath> {
    let mut moved = Vec::new();
    for path in paths_below(paths.range(from..), from) {
        paths.remove(&path);
        if let Some(new_path) = to.and_then(|to| path.rebased(from, to)) {
            moved.push(new_path);
        }
    }
    paths.extend(moved.iter().cloned());
    moved
}

/// The paths strictly below `from`, out of sorted paths that begin at `from`.
///
/// `from` itself is left out, because another entry may have that name by now, such as an unreadable file that has
/// replaced the directory. Its problem must not move or end with the directory's contents.
fn paths_below<'a>(paths: impl Iterator<Item = &'a RelPath>, from: &RelPath) -> Vec<RelPath> {
    // The prefix bounds the search, but `a.txt` has the prefix `a` too.
    let alike = paths.take_while(|path| path.as_bytes().starts_with(from.as_bytes()));
    alike.filter(|path| *path != from && path.is_within(from)).cloned().collect()
}
