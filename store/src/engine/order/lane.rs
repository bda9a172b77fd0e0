//! The large files that travel in one direction, and for how long changes have waited for them.
//!
//! Later changes wait for a large file, so that other hosts do not see an index or a link before the file that it
//! names. There is one *lane* for the way to the log and one for the way into this disk. A lane answers three kinds of
//! waits:
//!
//! | a change waits for | limit | asks |
//! |---|---|---|
//! | any earlier large file | [`ORDER_MS`] | `recent` |
//! | the large files that it leads to, as a link does | [`WAIT_MS`] | `holds_back` |
//! | any earlier large file, under the rule `order=strict` | none | `up_to` |
//!
//! The limits exist because a content that never arrives must not hold back everything. For the same reason, a change
//! must not wait anew whenever a large file changes again. `holds_back` sees to that itself. `recent` lists each new
//! transfer, so its callers do: on the way out a change waits only for transfers that began before it was queued, and
//! on the way in each file has `ORDER_MS` in all.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::{Name, RelPath};

use super::{ORDER_MS, WAIT_MS};

/// A large file that has not arrived, with what its direction has to know of it.
#[derive(Debug)]
struct LargeFile<T, Detail> {
    /// Its place for the changes that wait without a limit: the time (on the way out) or the entry (on the way in)
    /// since which it is missing. It stays when a transfer begins anew.
    turn: u64,
    detail: Detail,
    transfer: Option<Transfer<T>>,
}

/// The current attempt to bring a file over. Changes with a bound wait only for this.
#[derive(Debug)]
struct Transfer<T> {
    /// When it began, in milliseconds, and a counter that orders the transfers of one millisecond.
    began: (u64, u64),
    /// The directories above the file.
    above: Vec<T>,
}

/// Large files on their way, and the links that wait for them. `T` identifies a file or directory, and `Detail` is what
/// the direction keeps about each file.
#[derive(Debug)]
pub(super) struct Lane<T, Detail> {
    files: BTreeMap<T, LargeFile<T, Detail>>,
    /// All files by their turns.
    turns: BTreeSet<(u64, T)>,
    /// The files by the beginning of their transfers.
    order: BTreeMap<(u64, u64), T>,
    /// The number of transfers below each directory.
    below: BTreeMap<T, usize>,
    /// The files and directories that changes wait for, however often these files change.
    held_back: BTreeMap<T, HeldBack>,
    /// The links that wait to be changed: the path to which each still leads, and since when it waits. That path must
    /// not be deleted meanwhile, or the link would lead nowhere.
    links: BTreeMap<T, (RelPath, u64)>,
    /// The counter for the beginnings of transfers.
    next: u64,
}

impl<T, Detail> Default for Lane<T, Detail> {
    fn default() -> Self {
        Self {
            files: BTreeMap::new(),
            turns: BTreeSet::new(),
            order: BTreeMap::new(),
            below: BTreeMap::new(),
            held_back: BTreeMap::new(),
            links: BTreeMap::new(),
            next: 0,
        }
    }
}

/// Since when changes wait for a file or directory.
#[derive(Clone, Copy, Debug)]
struct HeldBack {
    since_ms: u64,
    /// When a change last asked about it.
    asked_ms: u64,
}

impl<T: Copy + Ord, Detail: Copy> Lane<T, Detail> {
    /// Adds a file, or gives it another turn.
    pub(super) fn expect(&mut self, id: T, turn: u64, detail: Detail) {
        let file = self.files.entry(id).or_insert(LargeFile { turn, detail, transfer: None });
        self.turns.remove(&(file.turn, id));
        file.turn = turn;
        file.detail = detail;
        self.turns.insert((turn, id));
    }

    /// The turn of a file, and its detail.
    pub(super) fn get(&self, id: T) -> Option<(u64, Detail)> {
        self.files.get(&id).map(|file| (file.turn, file.detail))
    }

    pub(super) fn expects_any(&self) -> bool {
        !self.files.is_empty()
    }

    /// The files that a change with this turn waits for if it has no bound.
    pub(super) fn up_to(&self, turn: u64) -> impl Iterator<Item = T> + '_ {
        self.turns.iter().take_while(move |(at, _)| *at <= turn).map(|(_, id)| *id)
    }

    /// Begins the transfer of an expected file, unless it has one. A second would count the file twice in `below` and
    /// `order`. `stop` takes back only one, so the directories above it would never count as arrived.
    pub(super) fn set_off(&mut self, id: T, above: Vec<T>, now_ms: u64) {
        let Some(file) = self.files.get_mut(&id).filter(|file| file.transfer.is_none()) else {
            return;
        };
        self.next += 1;
        let began = (now_ms, self.next);
        for directory in &above {
            *self.below.entry(*directory).or_default() += 1;
        }
        self.order.insert(began, id);
        file.transfer = Some(Transfer { began, above });
    }

    fn transfer(&self, id: T) -> Option<&Transfer<T>> {
        self.files.get(&id)?.transfer.as_ref()
    }

    pub(super) fn is_under_way(&self, id: T) -> bool {
        self.transfer(id).is_some()
    }

    /// A file has arrived, or never will.
    pub(super) fn arrived(&mut self, id: T) {
        self.stop(id);
        if let Some(file) = self.files.remove(&id) {
            self.turns.remove(&(file.turn, id));
        }
    }

    /// Ends the transfer of a file. It keeps its turn, since it is still to come, and changes without a limit go on
    /// waiting for it.
    pub(super) fn stop(&mut self, id: T) {
        let transfer = self.files.get_mut(&id).and_then(|file| file.transfer.take());
        let Some(Transfer { began, above }) = transfer else { return };
        self.order.remove(&began);
        for directory in above {
            if let Some(count) = self.below.get_mut(&directory) {
                *count -= 1;
                if *count == 0 {
                    self.below.remove(&directory);
                }
            }
        }
    }

    /// The files whose transfers began less than [`ORDER_MS`] ago, in order, each with that time. Any later change
    /// waits for these.
    pub(super) fn recent(&self, now_ms: u64) -> impl Iterator<Item = (T, u64)> + '_ {
        let from = (now_ms + 1).saturating_sub(ORDER_MS);
        self.order.range((from, 0)..).map(|((began_ms, _), id)| (*id, *began_ms))
    }

    /// Whether a change that leads here waits for a file that is on its way here or below. A file that changes again
    /// and again starts its way anew each time, but this does not prolong the wait.
    pub(super) fn holds_back(&mut self, here: T, now_ms: u64) -> bool {
        if !self.is_under_way(here) && !self.below.contains_key(&here) {
            // Everything has arrived, so the next large file here gets the full wait.
            self.held_back.remove(&here);
            return false;
        }
        // An item stays as long as changes ask about it, even after its wait is over. Otherwise that would begin anew.
        // One that nobody asks about is dropped, or it would stay for ever. Twice `WAIT_MS` is a margin: with only one,
        // a change that next asks at the end of its wait would find the item gone, and wait again.
        self.held_back.retain(|_, held| now_ms < held.asked_ms.saturating_add(2 * WAIT_MS));
        let new = HeldBack { since_ms: now_ms, asked_ms: now_ms };
        let held = self.held_back.entry(here).or_insert(new);
        held.asked_ms = now_ms;
        now_ms < held.since_ms.saturating_add(WAIT_MS)
    }

    /// Whether a rename or deletion waits for its *heir*, the large file or directory that takes over its name. The
    /// name would be missing until the heir arrives. So this wait outlasts [`Self::holds_back`], for as long as an
    /// awaited file still `travels`.
    pub(super) fn holds_name(&mut self, heir: T, now_ms: u64, travels: impl Fn(T) -> bool) -> bool {
        if self.holds_back(heir, now_ms) {
            return true;
        }
        let Some(held) = self.held_back.get(&heir) else { return false };
        let is_below =
            |file: &T| self.transfer(*file).is_some_and(|transfer| transfer.above.contains(&heir));
        // Transfers that began after the limit do not count, or a directory that keeps getting files would never
        // arrive. Nor does a file that is listed but not moving (`travels`), such as one that rests between two offers:
        // no transfer would end that wait.
        let mut awaited = self.order.range(..(held.since_ms.saturating_add(WAIT_MS), 0));
        awaited.any(|(_, file)| (*file == heir || is_below(file)) && travels(*file))
    }

    pub(super) fn under_way(&self) -> impl Iterator<Item = T> + '_ {
        self.order.values().copied()
    }

    /// Whether any transfer is under way.
    pub(super) fn has_files(&self) -> bool {
        !self.order.is_empty()
    }

    /// Whether [`Self::holds_back`] has nothing to report and nothing to forget.
    pub(super) fn is_idle(&self) -> bool {
        self.order.is_empty() && self.held_back.is_empty()
    }

    pub(super) fn has_links(&self) -> bool {
        !self.links.is_empty()
    }

    /// Notes that a link waits. If it is changed again meanwhile, its time does not start anew.
    pub(super) fn link_waits(&mut self, link: T, to: RelPath, now_ms: u64) {
        self.links.entry(link).or_insert((RelPath::root(), now_ms)).0 = to;
    }

    pub(super) fn link_is_done(&mut self, link: T) {
        self.links.remove(&link);
    }

    /// Whether a link has waited for the longest time allowed.
    pub(super) fn is_link_overdue(&self, link: T, now_ms: u64) -> bool {
        self.links.get(&link).is_some_and(|(_, since_ms)| now_ms >= since_ms + WAIT_MS)
    }

    /// A waiting link that still leads to a path, below it, or to a directory above it. In the first two cases the
    /// deletion of the path would break the link. In the third, it would empty the old release that the link still
    /// shows. A link that is overdue holds back no deletion.
    pub(super) fn link_to(&self, path: &RelPath, now_ms: u64) -> Option<T> {
        let found = self.links.iter().find(|(_, (to, since_ms))| {
            now_ms < since_ms + WAIT_MS && (to.is_within(path) || path.is_within(to))
        });
        found.map(|(link, _)| *link)
    }

    /// The files that are on their way at or below `here`. If there are none below it, this is `here` itself, whether
    /// it travels or not: the caller has a wait that names it.
    pub(super) fn under_way_at(&self, here: T) -> Vec<T> {
        if !self.below.contains_key(&here) {
            return vec![here];
        }
        let is_below =
            |file: &T| self.transfer(*file).is_some_and(|transfer| transfer.above.contains(&here));
        self.order.values().copied().filter(is_below).collect()
    }
}

/// The path that a symbolic link in `directory` leads to, by its text alone; `None` if that is absolute or leaves the
/// folder.
pub(in crate::engine) fn target(directory: &RelPath, target: &[u8]) -> Option<RelPath> {
    let mut path = directory.clone();
    for part in target.split(|byte| *byte == b'/') {
        match part {
            // An absolute target begins with an empty part.
            b"" if part.as_ptr() == target.as_ptr() => return None,
            b"" | b"." => {}
            b".." => path = path.split()?.0,
            name => path = path.join(&Name::new(name).ok()?),
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_leads_to_what_its_text_says() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let from = |text: &str| target(&path("a/b"), text.as_bytes()).map(|path| path.to_string());
        assert_eq!(from("c/d"), Some("a/b/c/d".to_owned()));
        assert_eq!(from("../x/./y/"), Some("a/x/y".to_owned()));
        assert_eq!([from("/etc/passwd"), from("../../../out")], [None, None]);
    }

    #[test]
    fn what_comes_later_waits_for_a_second_and_what_leads_there_for_longer() {
        let mut moving = Lane::<u32, ()>::default();
        moving.expect(7, 1, ());
        moving.expect(8, 2, ());
        moving.set_off(7, vec![2, 1], 100);
        moving.set_off(8, vec![1], 500);
        assert_eq!(moving.recent(500).next(), Some((7, 100)));
        assert_eq!(moving.recent(100 + ORDER_MS).next(), Some((8, 500)));
        assert_eq!(moving.recent(500 + ORDER_MS).next(), None);
        assert!(
            moving.holds_back(2, 100) && moving.holds_back(7, 100) && !moving.holds_back(3, 100)
        );
        assert!(moving.holds_back(2, 99 + WAIT_MS));
        moving.stop(7);
        moving.set_off(7, vec![2, 1], 200);
        assert!(!moving.holds_back(2, 100 + WAIT_MS), "not longer, because it changes again");
        moving.stop(7);
        moving.stop(8);
        assert!(!moving.holds_back(2, 200 + WAIT_MS) && moving.below.is_empty());
        assert_eq!(moving.up_to(1).collect::<Vec<_>>(), [7], "without a bound it is still awaited");
        moving.arrived(7);
        assert_eq!(moving.up_to(2).collect::<Vec<_>>(), [8]);
    }

    #[test]
    fn what_a_waiting_link_leads_to_stays_for_a_while() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let mut links = Lane::<u32, ()>::default();
        links.link_waits(7, path("r1"), 100);
        for led in ["r1", "r1/a/b"] {
            assert!(links.link_to(&path(led), 100).is_some(), "{led}");
        }
        assert!(links.link_to(&path("r10"), 100).is_none());
        links.link_waits(7, path("r2/current"), 5_000);
        assert!(
            links.link_to(&path("r2"), 5_000).is_some()
                && links.link_to(&path("r1"), 5_000).is_none()
        );
        assert!(!links.is_link_overdue(7, 99 + WAIT_MS) && links.is_link_overdue(7, 100 + WAIT_MS));
        assert!(links.link_to(&path("r2"), 100 + WAIT_MS).is_none(), "not for ever");
        links.link_is_done(7);
        assert!(links.link_to(&path("r2"), 5_000).is_none());
    }
}
