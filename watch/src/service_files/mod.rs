//! What only the watcher knows about the services that run here: the changes that it still keeps back, and the files
//! that stay open after a write.

mod search;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use foldhash::HashMap;
use pickbox_fs::Dir;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, OwnService, Place, Sighting};
use pickbox_types::stat::Stat;

use self::search::Search;
use crate::dirty::{DEFER_MAX, Mark, NameEvent};
use crate::watcher::Watcher;

/// A written file is kept open if it has not been closed for so long. Its snapshots begin then.
const KEPT_OPEN: Duration = DEFER_MAX;
/// The store is not told of a shorter delay.
const DELAY_MIN: Duration = Duration::from_secs(1);

/// The state of one service's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceFiles {
    /// The directory.
    pub directory: RelPath,
    /// The age of the oldest change that the store has not been told of, in milliseconds.
    pub unreported_ms: u64,
    /// The files that are kept open after a write, without SQLite databases, in order.
    pub kept_open: Vec<RelPath>,
}

/// The services whose writer is this node.
#[derive(Debug, Default)]
pub(crate) struct Services {
    own: Vec<OwnService>,
    search: Search,
}

impl Services {
    /// Takes the services that this node has now.
    pub(crate) fn follow(&mut self, own: Vec<OwnService>, now: Instant) {
        self.search.restart((!own.is_empty()).then_some(now));
        self.own = own;
    }

    fn at(&self, path: &RelPath) -> Option<&OwnService> {
        self.own.iter().find(|it| path.is_within(&it.directory))
    }
}

/// The changes of a marked name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    /// The time of the first one that is not reported.
    unreported: Option<Instant>,
    /// Whether bytes were written. A close alone does not show that.
    is_written: bool,
    /// Known only in the directory of a service.
    open: Option<Box<Opened>>,
}

/// A file in which each look has found a writer.
#[derive(Clone, Debug)]
struct Opened {
    /// From when on it counts as kept open.
    kept_from: Instant,
    /// At the last look.
    stat: Stat,
    is_sqlite: bool,
}

impl Writes {
    /// Takes an event of the name.
    pub(crate) fn note(&mut self, what: NameEvent, now: Instant) {
        match what {
            NameEvent::Closed => return,
            NameEvent::Found(hint) if !hint.has(Hint::FRESH) => return,
            NameEvent::Modified | NameEvent::Found(_) => self.is_written = true,
            NameEvent::MovedHere(from) => {
                self.is_written = from.is_some_and(|it| it.has(Hint::WROTE));
            }
            NameEvent::Went => (self.is_written, self.open) = (false, None),
            NameEvent::Created | NameEvent::Attributes => {}
        }
        self.unreported.get_or_insert(now);
    }

    /// The store has the file as it is.
    pub(crate) fn reported(&mut self) {
        self.unreported = None;
    }

    fn saw_open(&mut self, mut seen: Opened, now: Instant) {
        if let Some(before) = self.open.take().filter(|it| it.stat.same_inode(&seen.stat)) {
            seen.kept_from = seen.kept_from.min(before.kept_from);
            // A write through a mapping has no event.
            if !before.stat.same_content_hint(&seen.stat) {
                self.note(NameEvent::Modified, now);
            }
        }
        // A lock file is created or truncated, but has no data to lose.
        if seen.stat.size == 0 {
            self.reported();
        }
        self.open = Some(Box::new(seen));
    }

    fn is_kept_open(&self, now: Instant) -> bool {
        let counts = |it: &Opened| now >= it.kept_from && it.stat.size > 0 && !it.is_sqlite;
        self.is_written && self.open.as_deref().is_some_and(counts)
    }
}

impl Watcher {
    /// A look has found the file of a mark open for writing.
    pub(crate) fn note_open(&self, mark: &mut Mark, dir: &Dir, stat: Stat, now: Instant) {
        if self.services.at(dir.path()).is_some() {
            let is_sqlite = is_sqlite(dir, &mark.key.name);
            mark.writes.saw_open(Opened { kept_from: now + KEPT_OPEN, stat, is_sqlite }, now);
        }
    }

    /// Tells the store how long a service's change had waited, just after its observation.
    pub(crate) fn report_delay(&mut self, mark: &Mark, place: Place, dir: &Dir, now: Instant) {
        if let Some(since) = mark.writes.unreported
            && place == Place::Folder
            && self.services.at(dir.path()).is_some()
            && now >= since + DELAY_MIN
        {
            let path = dir.path().join(&mark.key.name);
            self.outbox.push_back(Sighting::Delayed { path, by_ms: age_ms(since, now) });
        }
    }

    /// The state of each service's directory.
    pub(crate) fn service_files(&self, now: Instant) -> Vec<ServiceFiles> {
        let empty = |it: &OwnService| ServiceFiles {
            directory: it.directory.clone(),
            ..ServiceFiles::default()
        };
        let mut all: Vec<_> = self.services.own.iter().map(empty).collect();
        if all.is_empty() {
            return all;
        }
        // Many marks share a directory, whose path is made only once.
        let mut directories = HashMap::default();
        for Mark { key, writes, .. } in self.dirty.all() {
            let found = directories.entry(key.dir).or_insert_with(|| {
                let (_, path) = self.tree.path(key.dir).filter(|it| it.0 == Place::Folder)?;
                Some((all.iter().position(|it| path.is_within(&it.directory))?, path))
            });
            let Some((at, path)) = found else { continue };
            let Some(files) = all.get_mut(*at) else { continue };
            let unreported_ms = writes.unreported.map_or(0, |since| age_ms(since, now));
            let is_kept_open = writes.is_kept_open(now);
            if (is_kept_open || unreported_ms > files.unreported_ms) && !self.is_ignored_file(key) {
                files.unreported_ms = files.unreported_ms.max(unreported_ms);
                files.kept_open.extend(is_kept_open.then(|| path.join(&key.name)));
            }
        }
        for files in &mut all {
            files.kept_open.sort_unstable();
        }
        all
    }
}

/// Whether a file is certainly an SQLite database or a side file of one.
fn is_sqlite(dir: &Dir, name: &Name) -> bool {
    dir.database_beside(name).surely_exists() || dir.database(name).surely_exists()
}

fn age_ms(since: Instant, now: Instant) -> u64 {
    u64::try_from(now.saturating_duration_since(since).as_millis()).unwrap_or(u64::MAX)
}
