//! Searches the directories of services for open files whose writes had no event: those through a mapping, and those
//! before the daemon started. Such a file has a writer, and was modified during the service's turn.

use std::time::{Duration, Instant};

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, Found, Listing};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::{Hint, Place};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use super::{KEPT_OPEN, Opened, is_sqlite};
use crate::dirty::NameEvent;
use crate::tree::Key;
use crate::watcher::Watcher;

/// The entries that one step looks at.
const STEP_ENTRIES: usize = 128;
/// The pause after a step. It bounds the cost, however many files a service has.
const STEP_PAUSE: Duration = Duration::from_millis(250);
/// The same in the first round, which has to find again what the daemon's former run knew.
const FIRST_STEP_PAUSE: Duration = Duration::from_millis(10);
/// The pause after a round.
const ROUND_PAUSE: Duration = Duration::from_secs(10);
/// The clock of a file system runs in ticks, so it can be behind by this much.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The state of the search.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The time of the next step; `None` without services.
    due: Option<Instant>,
    current: Option<(Dir, Listing)>,
    /// The directories that this round has yet to list.
    waiting: Vec<RelPath>,
    is_past_first_round: bool,
}

impl Search {
    pub(super) fn restart(&mut self, due: Option<Instant>) {
        *self = Self { due, is_past_first_round: self.is_past_first_round, ..Self::default() };
    }

    fn is_between_rounds(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }
}

impl Watcher {
    /// The time of the next step.
    pub(crate) fn search_due(&self) -> Option<Instant> {
        self.services.search.due
    }

    /// Takes a step if one is due.
    pub(crate) fn step_search(&mut self, now: Instant) {
        if self.search_due().is_none_or(|due| now < due) {
            return;
        }
        // Only a walk makes the directories known.
        if self.root_gone || self.walks.seeks_everything() {
            self.services.search.due = Some(now + STEP_PAUSE);
            return;
        }
        let mut search = std::mem::take(&mut self.services.search);
        if search.is_between_rounds() {
            search.waiting.extend(self.services.own.iter().map(|it| it.directory.clone()));
        }
        for _ in 0..STEP_ENTRIES {
            self.search_entry(&mut search, now);
        }
        let pause = if search.is_between_rounds() {
            search.is_past_first_round = true;
            ROUND_PAUSE
        } else if search.is_past_first_round {
            STEP_PAUSE
        } else {
            FIRST_STEP_PAUSE
        };
        self.services.search = Search { due: Some(now + pause), ..search };
    }

    /// Looks at the next entry, or opens the next directory. The next round makes up for any error.
    fn search_entry(&mut self, search: &mut Search, now: Instant) -> Option<()> {
        let Some((dir, mut listing)) = search.current.take() else {
            let dir = self.folder(Place::Folder)?.dir(&search.waiting.pop()?).ok()?;
            search.current = Found::from(dir.list()).present().map(|listing| (dir, listing));
            return None;
        };
        let key = Key {
            dir: self.tree.find(self.root()?, dir.path())?,
            name: listing.next()?.ok()?.name,
        };
        let (dir, _) = search.current.insert((dir, listing));
        if self.tree.child(key.dir, &key.name).is_some() {
            search.waiting.push(dir.path().join(&key.name));
            return None;
        }
        let stat = self.written_and_open(dir, &key.name)?;
        if !self.dirty.is_marked(&key) && !self.is_ignored_file(&key) {
            self.note(&key, NameEvent::Found(Hint::WROTE), now);
        }
        // Nothing tells when it was opened, so a restart of the daemon must not make it seem new.
        let open_for = if search.is_past_first_round {
            Duration::ZERO
        } else {
            dir.wall().saturating_sub(since_1970(stat.btime))
        };
        let kept_from = now + KEPT_OPEN.saturating_sub(open_for);
        let writes = self.dirty.writes_mut(&key)?;
        writes.is_written = true;
        writes.saw_open(Opened { kept_from, stat, is_sqlite: false }, now);
        Some(())
    }

    fn written_and_open(&self, dir: &Dir, name: &Name) -> Option<Stat> {
        let began = Duration::from_millis(self.services.at(dir.path())?.began_ms);
        let stat = dir.look(name).present()?;
        let is_found = stat.kind == Kind::File
            && stat.size > 0
            && since_1970(stat.mtime) + CLOCK_TICK >= began
            // Not by a lease, which could make the service's `open` fail.
            && dir.open_read(name).ok()?.writers() == Some(Lease::Busy)
            && !is_sqlite(dir, name);
        is_found.then_some(stat)
    }
}

fn since_1970(time: Time) -> Duration {
    Duration::new(u64::try_from(time.secs).unwrap_or_default(), time.nanos)
}
