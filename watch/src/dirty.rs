//! Marks: the names that may have changed, and when to examine them. The clock is an argument.
//!
//! All events of a name gather in one [`Mark`] until the name is examined. A file is examined at
//! once when a writer closes it or when it is renamed. A new file waits for its close. Deleted
//! names wait for each other, since a delete followed by a create of the same name is one
//! replacement, and since mass deletions are weighed as a whole (traps T6, T8, T20); for the
//! exception see [`crate::lone_deletion`].

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use foldhash::HashMap;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::observation::Hint;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use pickbox_types::zones::{Zone, ZonedQueue};

use crate::lane::{TRIES_MAX, retry_pause};
use crate::service_files::Writes;
use crate::transient::is_transient;
use crate::tree::Key;

/// Hints about the inode and not the name: they follow a file when it is renamed.
const CHANGED: Hint = Hint::WROTE.with(Hint::ATTRIBUTES).with(Hint::PRECEDES_COPY);
/// The order of a file of ignore rules among marks that are due together.
const RULES_ORDER: u64 = 0;
/// Most marks. One more counts as a queue overflow: the whole folder is walked instead.
pub(crate) const MARKS_MAX: usize = 262_144;
/// Deleted names wait until there was no other deletion for this long...
pub(crate) const DELETE_QUIET: Duration = Duration::from_millis(250);
/// ...but no longer than this after the first.
pub(crate) const DELETE_WAIT_MAX: Duration = Duration::from_secs(1);
/// Delay before a file with a temporary name is examined.
pub(crate) const TRANSIENT_WAIT: Duration = Duration::from_secs(2);
/// Delay before a new file, or one written without a close, is checked for writers.
pub(crate) const PROBE_WAIT: Duration = Duration::from_millis(10);
/// Longest pause between two checks of a file that stays open.
pub(crate) const PROBE_WAIT_MAX: Duration = Duration::from_secs(2);
/// A file that is still open after this is read in any case, with [`Hint::HOT`].
pub(crate) const DEFER_MAX: Duration = Duration::from_secs(30);
/// So many open files that take a name in a row get [`DEFER_MAX`] anew. Without a limit, a log that is rotated faster
/// would never be read.
pub(crate) const SUCCESSORS_MAX: u8 = 3;

/// A file counts as open only after this time. Before, the descriptor may belong to a program that
/// another thread of the writer is starting: it has copies of all descriptors until it calls exec.
/// A user who closed the file and asks for a flush cannot know that.
pub(crate) const OPEN_MOMENT: Duration = Duration::from_millis(100);

const _: () = assert!(DELETE_QUIET.as_millis() < DELETE_WAIT_MAX.as_millis());
const _: () = assert!(PROBE_WAIT_MAX.as_millis() < DEFER_MAX.as_millis());

/// The meaning of one event for a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameEvent {
    /// The name was created.
    Created,
    /// A writer closed it.
    Closed,
    /// Bytes were written.
    Modified,
    /// A file was renamed to this name. Contains the hint of its former name, if that was in the
    /// folder.
    MovedHere(Option<Hint>),
    /// The name was deleted, or renamed to another name.
    Went,
    /// Mode, owner, times or link count changed.
    Attributes,
    /// A walk found it or the store asked for it, with these reasons.
    Found(Hint),
}

/// The effect of an event on the marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Noted {
    /// A new mark was made: hold its directory.
    New,
    /// The event was merged into an existing mark.
    Merged,
    /// The name was created and deleted before it was examined. The mark is gone: release its
    /// directory.
    Vanished,
    /// There are too many marks: walk the folder instead.
    Full,
}

/// What is known about one name since it was last examined.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about the name")]
pub(crate) struct Mark {
    /// Increases with each new mark; a flush waits for all marks below its own number.
    pub(crate) id: u64,
    pub(crate) key: Key,
    pub(crate) hint: Hint,
    pub(crate) zone: Zone,
    pub(crate) first: Instant,
    pub(crate) writes: Writes,
    /// When it was created; `None` once a writer closed it.
    created: Option<Instant>,
    /// The last write that was not followed by a close.
    pub(crate) unclosed: Option<Instant>,
    /// Whether the last that its writers did was to close it.
    pub(crate) is_closed: bool,
    /// The name did not exist before this mark and was never reported, so its deletion need not be
    /// reported either.
    born: bool,
    /// Since when it is known to be open for writing.
    busy_since: Option<Instant>,
    /// Since when each look has found a writer, or since the last snapshot. A close does not reset
    /// it: the next writer may always be there before the look.
    unread_since: Option<Instant>,
    /// The inode number and birth time of the file that was last found open.
    open_file: Option<(u64, Time)>,
    /// How often another open file has taken the name since the last snapshot.
    successors: u8,
    /// Whether one writer has stayed for [`OPEN_MOMENT`], or several in a row for
    /// [`PROBE_WAIT_MAX`]: then a flush names the file and does not wait.
    stays_open: bool,
    /// Whether a flush has arrived since a writer was last found. The flush must not rely on that
    /// finding: the kernel reports a close before it stops counting the writer, so a check right
    /// after the event can still find one, and no further event follows.
    awaits_check: bool,
    probe_count: u32,
    puzzle_count: u32,
    /// Whether it was examined and put back.
    deferred: bool,
    /// Whether it has lost its place in the order, since it or a directory above it was not where it should be.
    is_displaced: bool,
    /// The last snapshot that was reported while the file was open.
    handed: Option<Handed>,
    /// For a file in a new directory: when it came there, since no event says so. `None` once it
    /// was examined.
    found: Option<Time>,
    /// The mark of the name from which the file was renamed, while that is due right after this one.
    former: Option<u64>,
    wait: Wait,
}

/// A snapshot that was reported.
#[derive(Clone, Copy, Debug)]
enum Handed {
    /// With this metadata.
    As(Stat),
    /// The store has asked for the file since, so it lacks the snapshot.
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wait {
    /// Until a time; the number orders equal times.
    Until(Instant, u64),
    /// Until there are no more deletions for a while.
    Deletes(u64),
}

impl Mark {
    /// Whether to read the file even if it is open for writing.
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        self.unread_since.is_some_and(|since| now >= since + DEFER_MAX)
    }

    /// Notes which file was found open. The time that another one was open under this name does not count for it. No
    /// event tells that for sure: it may be lost, or still unread.
    pub(crate) fn found_open(&mut self, stat: &Stat) {
        let file = (stat.ino, stat.btime);
        let is_successor = self.open_file.replace(file).is_some_and(|former| former != file);
        if is_successor && self.successors < SUCCESSORS_MAX {
            self.successors += 1;
            self.unread_since = None;
        }
    }

    /// Whether a snapshot of the open file was reported.
    pub(crate) fn is_hot(&self) -> bool {
        self.handed.is_some()
    }

    /// Whether the store has a snapshot of the file with this metadata.
    pub(crate) fn is_handed(&self, stat: &Stat) -> bool {
        matches!(self.handed, Some(Handed::As(handed)) if handed.same_to_ctime(stat))
    }

    /// The store asks for the file, so the next snapshot is reported even if nothing changed.
    pub(crate) fn lose_snapshot(&mut self) {
        self.handed = self.handed.map(|_| Handed::Lost);
    }

    /// Whether the name should exist: no event reported its deletion, and it was not missing
    /// before.
    pub(crate) fn is_expected(&self) -> bool {
        !self.hint.has(Hint::WENT) && self.puzzle_count == 0
    }

    /// Whether it was created so recently that its writer may not have opened it yet: the kernel
    /// reports a creation before the open is complete.
    pub(crate) fn is_newborn(&self, now: Instant) -> bool {
        self.created.is_some_and(|created| now < created + PROBE_WAIT)
    }
}

impl Mark {
    /// Whether it is a deletion that was not examined yet.
    fn is_delete(&self) -> bool {
        matches!(self.wait, Wait::Deletes(_)) || self.is_released_delete()
    }

    /// Whether it is a deletion that only waits for its turn.
    fn is_released_delete(&self) -> bool {
        self.hint.has(Hint::WENT) && self.puzzle_count == 0 && matches!(self.wait, Wait::Until(..))
    }

    /// Bytes were written and the file is not closed: check it soon, once.
    fn after_modify(&self, now: Instant, order: u64) -> Wait {
        let seen_to = self.hint.has(Hint::WROTE.with(Hint::MOVED_HERE));
        match self.wait {
            // A check after the write is planned already, perhaps the next one of an open file.
            Wait::Until(due, _) if due > now || seen_to => self.wait,
            _ => Wait::Until(now + PROBE_WAIT, order),
        }
    }

    /// No writer is known any more: the pauses between checks are short again.
    fn forget_writer(&mut self) {
        (self.busy_since, self.stays_open, self.probe_count) = (None, false, 0);
    }

    /// Delays a file with a temporary name, unless the store needs it.
    fn delay_transient(&mut self) {
        if let Wait::Until(due, order) = self.wait
            && !self.hint.has(Hint::ASKED.with(Hint::PRECEDES_COPY))
            && is_transient(self.key.name.as_bytes())
        {
            self.wait = Wait::Until(due.max(self.first + TRANSIENT_WAIT), order);
        }
    }
}

/// All marks.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    by_id: HashMap<u64, Mark>,
    by_key: HashMap<Key, u64>,
    due: ZonedQueue<(Instant, u64, u64)>,
    /// The zone whose turn it was last.
    served: Zone,
    /// Whether the marks outside the services have to wait.
    serves_services_only: bool,
    went: BTreeSet<(u64, u64)>,
    /// Number of deletions so far.
    went_count: u64,
    went_first: Option<Instant>,
    went_last: Option<Instant>,
    /// Files found in new directories, the oldest first.
    found: ZonedQueue<(Time, u64)>,
    /// The marks that have lost their place in the order.
    displaced: ZonedQueue<u64>,
    /// Deletions that were released together and are not all examined yet.
    burst: BTreeSet<u64>,
    /// The marks that a flush waits for: all except files that stay open for writing.
    owed: BTreeSet<u64>,
    /// The last id or order number.
    counter: u64,
}

impl Marks {
    /// Number of marks.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The changes of a marked name.
    pub(crate) fn writes_mut(&mut self, key: &Key) -> Option<&mut Writes> {
        self.by_id.get_mut(self.by_key.get(key)?).map(|mark| &mut mark.writes)
    }

    /// Number of marked files that are open for writing.
    pub(crate) fn open_count(&self) -> usize {
        self.open_marks().count()
    }

    /// The marks of files that are open for writing.
    pub(crate) fn open_marks(&self) -> impl Iterator<Item = &Mark> {
        self.by_id.values().filter(|mark| mark.busy_since.is_some())
    }

    /// Number of open files that were reported as snapshots.
    pub(crate) fn hot_count(&self) -> usize {
        self.open_marks().filter(|mark| mark.is_hot()).count()
    }

    /// The hint of a name.
    pub(crate) fn hint(&self, key: &Key) -> Hint {
        let mark = self.by_key.get(key).and_then(|id| self.by_id.get(id));
        mark.map_or(Hint::default(), |mark| mark.hint)
    }

    /// Removes the mark of a name. Returns whether it had one.
    pub(crate) fn discard(&mut self, key: &Key) -> bool {
        self.by_key.get(key).copied().and_then(|id| self.remove(id)).is_some()
    }

    /// Whether a name is marked.
    pub(crate) fn is_marked(&self, key: &Key) -> bool {
        self.by_key.contains_key(key)
    }

    /// Number of marks that are not delayed by a writer; it shows how far the watcher is behind.
    pub(crate) fn owed_count(&self) -> usize {
        self.owed.len()
    }

    /// A number above the ids of all marks so far.
    pub(crate) fn next_id(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    /// Files that were marked before `id` and are open for writing.
    pub(crate) fn open_before(&self, id: u64) -> impl Iterator<Item = &Key> {
        let open = move |mark: &&Mark| mark.busy_since.is_some() && mark.id < id;
        self.by_id.values().filter(open).map(|mark| &mark.key)
    }

    /// Makes all delayed marks due now: deletions, temporary names, checks of open files. Marks
    /// that wait for an explaining event, or for their writer to open the file, still wait for that,
    /// which takes milliseconds. A flush waits for one more check of each file that seemed open.
    pub(crate) fn hurry_all(&mut self, now: Instant) {
        self.release_deletes(now);
        for mark in self.by_id.values_mut().filter(|mark| mark.busy_since.is_some()) {
            mark.awaits_check = true;
            self.owed.insert(mark.id);
        }
        let late: Vec<u64> =
            self.due.all().range((now, u64::MAX, u64::MAX)..).map(|&(_, _, id)| id).collect();
        for id in late {
            let Some(mark) = self.by_id.get_mut(&id) else { continue };
            let Wait::Until(due, order) = mark.wait else { continue };
            if mark.puzzle_count > 0 {
                continue;
            }
            let soon = mark.created.map_or(now, |created| (created + PROBE_WAIT).clamp(now, due));
            mark.wait = Wait::Until(soon, order);
            self.due.remove(mark.zone, (due, order, id));
            self.due.insert(mark.zone, (soon, order, id));
        }
    }

    /// The names whose file was deleted.
    pub(crate) fn deleted(&self) -> impl Iterator<Item = &Key> {
        self.by_id.values().filter(|it| it.hint.shows_deletion()).map(|it| &it.key)
    }

    /// Takes [`Hint::PRECEDES_COPY`] from a name, and returns whether it had that.
    pub(crate) fn take_precedence(&mut self, key: &Key) -> bool {
        self.by_key.get(key).and_then(|id| self.by_id.get_mut(id)).is_some_and(|mark| {
            let before = mark.hint;
            mark.hint = before.without(Hint::PRECEDES_COPY);
            mark.hint != before
        })
    }

    /// Gives [`Hint::PRECEDES_COPY`] to the files that may be new and complete, among those that count.
    pub(crate) fn precede_copy(&mut self, counts: impl Fn(&Key) -> bool, now: Instant) {
        let arrived = Hint::CREATED.with(Hint::MOVED_HERE).with(Hint::FRESH);
        let mut delayed = Vec::new();
        for mark in self.by_id.values_mut() {
            let is_open = mark.unclosed.is_some() || mark.busy_since.is_some();
            if (mark.is_closed || mark.hint.has(arrived) && !is_open) && counts(&mark.key) {
                (mark.hint, mark.born) = (mark.hint.with(Hint::PRECEDES_COPY), false);
                if is_transient(mark.key.name.as_bytes()) {
                    delayed.push((mark.id, mark.key.clone()));
                }
            }
        }
        delayed.sort_unstable_by_key(|(id, _)| *id);
        for (_, key) in delayed {
            self.hurry(&key, now);
        }
    }

    /// Shortens the wait for deletions while a flush waits: as long as files are being deleted, a
    /// quiet moment might not come, and walks wait for it too.
    pub(crate) fn hurry_deletes(&mut self, now: Instant) {
        if self.went_first.is_some_and(|first| now >= first + DELETE_QUIET) {
            self.release_deletes(now);
        }
    }

    /// Whether everything marked before `id` is reported, except files that are open for writing.
    pub(crate) fn is_settled_before(&self, id: u64) -> bool {
        self.owed.first().is_none_or(|&first| first > id)
    }

    /// Applies an event to the marks.
    pub(crate) fn note(&mut self, key: &Key, what: NameEvent, now: Instant) -> Noted {
        let Some(&id) = self.by_key.get(key) else {
            return self.note_new(key, what, now);
        };
        let Some(mut mark) = self.remove(id) else { return Noted::Merged };
        if what == NameEvent::Went && mark.born {
            return Noted::Vanished;
        }
        self.merge(&mut mark, what, now);
        if matches!(what, NameEvent::Modified | NameEvent::Closed | NameEvent::Went)
            && let Some(former) = mark.former.take()
        {
            self.delay_former_name(former, now);
        }
        self.put(mark);
        Noted::Merged
    }

    /// A renamed file has changed again, which delays the look at it. Its former name waits with the deletions: if that
    /// were reported first, the store would send a deletion and a new file.
    fn delay_former_name(&mut self, id: u64, now: Instant) {
        let Some(mut mark) = self.remove(id) else { return };
        let is_vacant = !mark.hint.has(Hint::CREATED.with(Hint::MOVED_HERE).with(Hint::SCANNED));
        if is_vacant && !mark.hint.has(Hint::ASKED) {
            let order = self.next_id();
            mark.wait = self.gather_deletion(order, now);
        }
        self.put(mark);
    }

    /// Counts a deletion, and returns its wait for further ones.
    fn gather_deletion(&mut self, order: u64, now: Instant) -> Wait {
        self.went_count += 1;
        // A mark that is being examined is not in the set: it may be put back unchanged.
        if self.went.is_empty() || self.went_first.is_none() {
            self.went_first = Some(now);
        }
        self.went_last = Some(now);
        Wait::Deletes(order)
    }

    fn note_new(&mut self, key: &Key, what: NameEvent, now: Instant) -> Noted {
        if self.by_id.len() >= MARKS_MAX {
            return Noted::Full;
        }
        let id = self.next_id();
        let mut mark = Mark {
            id,
            key: key.clone(),
            hint: Hint::default(),
            zone: Zone::Folder,
            first: now,
            writes: Writes::default(),
            created: None,
            unclosed: None,
            is_closed: false,
            born: what == NameEvent::Created,
            busy_since: None,
            unread_since: None,
            open_file: None,
            successors: 0,
            stays_open: false,
            awaits_check: false,
            probe_count: 0,
            puzzle_count: 0,
            deferred: false,
            is_displaced: false,
            handed: None,
            found: None,
            former: None,
            wait: Wait::Until(now, id),
        };
        self.merge(&mut mark, what, now);
        self.put(mark);
        Noted::New
    }

    /// The rules: what an event adds to a mark, and when to examine the name.
    fn merge(&mut self, mark: &mut Mark, what: NameEvent, now: Instant) {
        let order = self.next_id();
        let at_once = Wait::Until(now, order);
        mark.writes.note(what, now);
        if !matches!(what, NameEvent::Attributes | NameEvent::Found(_)) {
            mark.is_closed = what == NameEvent::Closed;
        }
        match what {
            NameEvent::Created => {
                mark.hint = mark.hint.with(Hint::CREATED);
                mark.created = Some(now);
                mark.wait = at_once;
            }
            NameEvent::Closed => {
                mark.hint = mark.hint.with(Hint::WROTE);
                (mark.created, mark.unclosed) = (None, None);
                mark.forget_writer();
                mark.wait = at_once;
            }
            NameEvent::Modified => {
                mark.unclosed = Some(now);
                mark.wait = mark.after_modify(now, order);
                mark.hint = mark.hint.with(Hint::WROTE);
            }
            NameEvent::MovedHere(before) => {
                let inherited =
                    before.map_or(Hint::default(), |hint| Hint::PAIRED.with(hint.only(CHANGED)));
                mark.hint = mark.hint.with(Hint::MOVED_HERE).with(inherited);
                mark.born = false;
                mark.created = None;
                mark.forget_writer();
                mark.wait = at_once;
            }
            NameEvent::Went => {
                // In an exchange the name is back at once.
                mark.hint = Hint::WENT.with(mark.hint.only(Hint::ASKED.with(CHANGED)));
                (mark.created, mark.unclosed, mark.handed) = (None, None, None);
                mark.forget_writer();
                mark.is_displaced = false;
                mark.wait = self.gather_deletion(order, now);
            }
            NameEvent::Attributes => mark.hint = mark.hint.with(Hint::ATTRIBUTES),
            NameEvent::Found(hint) => {
                mark.hint = mark.hint.with(hint);
                // The store asked for it, or it was in a list of names.
                mark.born = false;
                let is_hurried = match mark.wait {
                    // One that is due keeps its place before later changes.
                    Wait::Until(due, _) => due > now && hint.has(Hint::ASKED),
                    Wait::Deletes(_) => true,
                };
                if is_hurried {
                    mark.wait = at_once;
                }
            }
        }
        mark.delay_transient();
        self.rules_first(mark, now);
    }

    /// Ignore rules affect how other files are reported, so they are the first of all due marks.
    fn rules_first(&self, mark: &mut Mark, now: Instant) {
        if is_ignore_file(&mark.key.name)
            && let Wait::Until(due, _) = mark.wait
            && due <= now
        {
            let first = self.due.all().first().map_or(now, |(first, ..)| now.min(*first));
            mark.wait = Wait::Until(first, RULES_ORDER);
        }
    }

    /// Handles a rename within the folder. The old name need not wait for other deletions, except
    /// if the new name is a temporary one: then a new file will soon replace the old one. The old
    /// name is examined after the new one, so the store already knows where the file is now.
    pub(crate) fn pair(&mut self, from: &Key, to: &Key, now: Instant) {
        let Some(mut mark) = self.by_key.get(from).copied().and_then(|id| self.remove(id)) else {
            return;
        };
        mark.hint = mark.hint.with(Hint::PAIRED).without(Hint::PRECEDES_COPY);
        if let Some(zone) = self.named(to).map(|(new, _)| new.zone) {
            // Only marks of one zone keep their order.
            if zone.is_service() {
                mark.zone = zone;
            } else {
                self.assign(to, mark.zone);
            }
        }
        if matches!(mark.wait, Wait::Deletes(_)) && !is_transient(to.name.as_bytes()) {
            mark.wait = Wait::Until(now, self.next_id());
            if let Some(new) = self.by_key.get(to).and_then(|id| self.by_id.get_mut(id)) {
                new.former = Some(mark.id);
            }
        }
        self.put(mark);
    }

    /// Makes a directory due now, even if its name looks temporary: its entries are reported only
    /// after it.
    pub(crate) fn hurry(&mut self, key: &Key, now: Instant) {
        if let Some(mut mark) = self.take_named(key, now) {
            mark.wait = Wait::Until(now, self.next_id());
            self.put(mark);
        }
    }

    /// Puts back a mark because the file is being written or keeps changing. The pauses get longer;
    /// a close makes it due at once.
    pub(crate) fn defer(&mut self, mut mark: Mark, now: Instant) {
        let exponent = mark.probe_count.min(16);
        let pause = PROBE_WAIT.saturating_mul(1 << exponent).min(PROBE_WAIT_MAX);
        mark.probe_count += 1;
        // The file was found, so it no longer waits for an explaining event.
        (mark.awaits_check, mark.is_displaced, mark.puzzle_count) = (false, false, 0);
        let busy_since = *mark.busy_since.get_or_insert(now);
        let since = *mark.unread_since.get_or_insert(now);
        mark.stays_open |= now >= busy_since + OPEN_MOMENT || now >= since + PROBE_WAIT_MAX;
        let limit = if now < since + DEFER_MAX { since + DEFER_MAX } else { now + pause };
        let order = self.next_id();
        mark.wait = Wait::Until((now + pause).min(limit), order);
        mark.deferred = true;
        self.put(mark);
    }

    /// Puts back the mark of a file that was just created.
    pub(crate) fn defer_newborn(&mut self, mut mark: Mark) {
        let created = mark.created.unwrap_or(mark.first);
        mark.wait = Wait::Until(created + PROBE_WAIT, mark.id);
        mark.deferred = true;
        self.put(mark);
    }

    /// Puts back a mark whose file or directory is not where it should be. Returns the mark after
    /// the last try.
    pub(crate) fn puzzle(&mut self, mut mark: Mark, now: Instant) -> Option<Mark> {
        if mark.puzzle_count >= TRIES_MAX {
            return Some(mark);
        }
        mark.wait = Wait::Until(now + retry_pause(mark.puzzle_count), mark.id);
        mark.puzzle_count += 1;
        (mark.deferred, mark.is_displaced) = (true, true);
        self.put(mark);
        None
    }

    /// Puts back a mark below a directory that waits for an explaining event.
    pub(crate) fn put_behind(&mut self, mark: Mark, not_before: Option<Instant>) {
        self.put_back(Mark { is_displaced: true, ..mark }, not_before);
    }

    /// Puts back the mark of a link that waits for others. No other link waits for it in turn.
    pub(crate) fn put_back_link(&mut self, mark: Mark, not_before: Option<Instant>) {
        self.put_back(Mark { is_displaced: false, ..mark }, not_before);
    }

    /// Whether a mark has lost its place in the order.
    pub(crate) fn has_displaced(&self, zone: Zone) -> bool {
        self.displaced.first(zone).is_some()
    }

    /// Puts back the mark of a file after a snapshot: it is checked until it is closed.
    pub(crate) fn keep_hot(&mut self, mut mark: Mark, handed: Stat, now: Instant) {
        mark.handed = Some(Handed::As(handed));
        mark.writes.reported();
        (mark.born, mark.successors) = (false, 0);
        (mark.busy_since, mark.unread_since) = (Some(now), Some(now));
        self.defer(mark, now);
    }

    /// When the next mark is due; `None` if there are no marks.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let due = self.heads().map(|(_, (due, ..))| due).min();
        due.into_iter().chain(self.went_due()).min()
    }

    fn went_due(&self) -> Option<Instant> {
        if self.went.is_empty() {
            return None;
        }
        Some((self.went_last? + DELETE_QUIET).min(self.went_first? + DELETE_WAIT_MAX))
    }

    /// The first mark of each zone that is being served. Ignore rules apply to the services too.
    fn heads(&self) -> impl Iterator<Item = (Zone, (Instant, u64, u64))> {
        self.due.heads().filter(|(zone, (_, order, _))| {
            !self.serves_services_only || zone.is_service() || *order == RULES_ORDER
        })
    }

    /// Sets whether the marks outside the services have to wait.
    pub(crate) fn serve_services_only(&mut self, is_so: bool) {
        self.serves_services_only = is_so;
    }

    /// Lets the mark of a name take its turns with those of a service. No mark leaves the services again.
    pub(crate) fn assign(&mut self, key: &Key, zone: Zone) {
        if zone.is_service()
            && let Some(mark) = self.by_key.get(key).copied().and_then(|id| self.remove(id))
        {
            self.put(Mark { zone, ..mark });
        }
    }

    /// All marks, in no order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Mark> {
        self.by_id.values()
    }

    /// Whether a flush has to wait for a mark.
    pub(crate) fn is_owed(&self, id: u64) -> bool {
        self.owed.contains(&id)
    }

    /// Takes the next mark that is due. The zones take turns.
    pub(crate) fn take_ready(&mut self, now: Instant) -> Option<Mark> {
        if self.went_due().is_some_and(|due| due <= now) {
            self.release_deletes(now);
        }
        let ready = self.heads().filter(|(_, (due, ..))| *due <= now);
        let (zone, (.., id)) = ready
            .min_by_key(|(zone, (_, order, _))| (*order != RULES_ORDER, *zone <= self.served))?;
        self.served = zone;
        self.remove(id)
    }

    /// Number of deletions so far.
    pub(crate) fn went_count(&self) -> u64 {
        self.went_count
    }

    /// Deletions that were not examined yet.
    pub(crate) fn went(&self) -> impl Iterator<Item = &Mark> {
        let waiting = self.went.iter().map(|(_, id)| id);
        waiting
            .chain(&self.burst)
            .filter_map(|id| self.by_id.get(id))
            .filter(|mark| mark.is_delete())
    }

    /// Takes one of these before its time.
    pub(crate) fn take_went(&mut self, id: u64) -> Option<Mark> {
        self.by_id.get(&id).filter(|mark| mark.is_delete())?;
        self.remove(id)
    }

    /// Takes the mark of a lone deletion before its time. Files in new directories may be older, so
    /// it stays while there are any.
    pub(crate) fn take_lone(&mut self, key: &Key) -> Option<Mark> {
        let (mark, Wait::Deletes(_)) = self.named(key)? else { return None };
        if self.serves_services_only || !self.found.all().is_empty() {
            return None;
        }
        self.remove(mark.id)
    }

    /// Records when a file that was found in a new directory came there.
    pub(crate) fn found(&mut self, key: &Key, time: Time) {
        if let Some(mut mark) = self.by_key.get(key).copied().and_then(|id| self.remove(id)) {
            mark.found = Some(time);
            self.put(mark);
        }
    }

    /// Whether one of these files existed at this time.
    pub(crate) fn has_found(&self, zone: Zone, upto: Time) -> bool {
        self.found.first(zone).is_some_and(|(time, _)| time <= upto)
    }

    /// Takes the oldest of these files, if it existed at this time.
    pub(crate) fn take_found(&mut self, zone: Zone, upto: Time) -> Option<Mark> {
        let (time, id) = self.found.first(zone)?;
        let mark = if time <= upto { self.remove(id) } else { None };
        mark.map(|mark| Mark { found: None, ..mark })
    }

    /// Takes the mark of this name before its time, unless it waits with other deletions, or was
    /// examined and put back.
    pub(crate) fn take_named(&mut self, key: &Key, now: Instant) -> Option<Mark> {
        match self.named(key)? {
            (_, Wait::Deletes(_)) => None,
            (mark, Wait::Until(due, _)) if due > now && mark.deferred => None,
            (mark, _) => self.remove(mark.id),
        }
    }

    /// When this name is examined again, if it waits for an explaining event.
    pub(crate) fn puzzled_until(&self, key: &Key) -> Option<Instant> {
        match self.named(key)? {
            (mark, Wait::Until(due, _)) if mark.puzzle_count > 0 => Some(due),
            _ => None,
        }
    }

    fn named(&self, key: &Key) -> Option<(&Mark, Wait)> {
        let mark = self.by_id.get(self.by_key.get(key)?)?;
        Some((mark, mark.wait))
    }

    /// Puts back a mark, either unchanged or with an earliest time.
    pub(crate) fn put_back(&mut self, mut mark: Mark, not_before: Option<Instant>) {
        if let (Wait::Until(due, order), Some(not_before)) = (mark.wait, not_before) {
            mark.wait = Wait::Until(due.max(not_before), order);
        }
        self.put(mark);
    }

    /// Whether all deletions that were released together are examined, except those that wait for
    /// an explaining event.
    pub(crate) fn is_burst_over(&mut self) -> bool {
        while let Some(id) = self.burst.first() {
            if self.by_id.get(id).is_some_and(Mark::is_released_delete) {
                return false;
            }
            self.burst.pop_first();
        }
        true
    }

    /// Makes all deletions due at once, in their order, so the store can weigh them as a whole.
    fn release_deletes(&mut self, now: Instant) {
        while let Some((_, id)) = self.went.pop_first() {
            self.burst.insert(id);
            if let Some(mark) = self.by_id.get_mut(&id)
                && let Wait::Deletes(order) = mark.wait
            {
                mark.wait = Wait::Until(now, order);
                self.due.insert(mark.zone, (now, order, id));
            }
        }
        (self.went_first, self.went_last) = (None, None);
    }

    fn remove(&mut self, id: u64) -> Option<Mark> {
        let mark = self.by_id.remove(&id)?;
        self.by_key.remove(&mark.key);
        self.owed.remove(&id);
        if mark.is_displaced {
            self.displaced.remove(mark.zone, id);
        }
        if let Some(time) = mark.found {
            self.found.remove(mark.zone, (time, id));
        }
        match mark.wait {
            Wait::Until(due, order) => self.due.remove(mark.zone, (due, order, id)),
            Wait::Deletes(order) => self.went.remove(&(order, id)),
        };
        Some(mark)
    }

    fn put(&mut self, mark: Mark) {
        match mark.wait {
            Wait::Until(due, order) => self.due.insert(mark.zone, (due, order, mark.id)),
            Wait::Deletes(order) => self.went.insert((order, mark.id)),
        };
        if mark.busy_since.is_none() || !mark.stays_open || mark.awaits_check {
            self.owed.insert(mark.id);
        }
        if let Some(time) = mark.found.filter(|_| !mark.deferred) {
            self.found.insert(mark.zone, (time, mark.id));
        }
        if mark.is_displaced {
            self.displaced.insert(mark.zone, mark.id);
        }
        self.by_key.insert(mark.key.clone(), mark.id);
        self.by_id.insert(mark.id, mark);
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::name::Name;
    use pickbox_types::observation::Place;

    use super::*;
    use crate::tree::Tree;

    /// Marks in one directory, at times in milliseconds.
    struct Script {
        dirty: Marks,
        dir: crate::tree::DirId,
        zero: Instant,
    }

    impl Script {
        fn new() -> Self {
            let dir = Tree::default().add_root(Place::Folder);
            Self { dirty: Marks::default(), dir, zero: pickbox_support::clock::now() }
        }

        fn at(&self, ms: u64) -> Instant {
            self.zero + Duration::from_millis(ms)
        }

        fn key(&self, name: &str) -> Key {
            Key { dir: self.dir, name: Name::new(name).unwrap() }
        }

        fn note(&mut self, ms: u64, name: &str, what: NameEvent) -> Noted {
            let (key, now) = (self.key(name), self.at(ms));
            self.dirty.note(&key, what, now)
        }

        fn notes(&mut self, ms: u64, name: &str, whats: &[NameEvent]) {
            for what in whats {
                self.note(ms, name, *what);
            }
        }

        fn take(&mut self, ms: u64) -> Vec<(String, Hint)> {
            let now = self.at(ms);
            std::iter::from_fn(|| self.dirty.take_ready(now))
                .map(|mark| (mark.key.name.to_string(), mark.hint))
                .collect()
        }

        fn names(&mut self, ms: u64) -> Vec<String> {
            self.take(ms).into_iter().map(|(name, _)| name).collect()
        }
    }

    use NameEvent::{Attributes, Closed, Created, Found, Modified, MovedHere, Went};

    /// trap T6: no settle time after a close.
    #[test]
    fn a_closed_file_is_looked_at_at_once() {
        let mut script = Script::new();
        script.notes(0, "f", &[Created, Modified, Modified, Closed]);
        assert_eq!(script.take(0), [("f".into(), Hint::CREATED.with(Hint::WROTE))]);
        assert_eq!(script.dirty.next_due(), None);
    }

    /// trap T6: a file that is written without a close is checked, with longer and longer pauses,
    /// until the close.
    #[test]
    fn an_open_file_is_probed_and_waits_for_its_close() {
        let mut script = Script::new();
        script.note(0, "f", Modified);
        assert!(script.take(9).is_empty());
        let mut probes = Vec::new();
        let mut ms = 0;
        while ms < DEFER_MAX.as_millis().try_into().unwrap() {
            let now = script.at(ms);
            if let Some(mark) = script.dirty.take_ready(now) {
                assert!(!mark.is_overdue(now));
                script.dirty.defer(mark, now);
                probes.push(ms);
            }
            ms += 10;
        }
        assert_eq!(probes[..6], [10, 20, 40, 80, 160, 320]);
        assert!(probes.windows(2).all(|pair| pair[1] - pair[0] <= 2000), "{probes:?}");
        assert_eq!(script.dirty.open_count(), 1);
        let now = script.at(30_010);
        let mark = script.dirty.take_ready(now).expect("a last look after 30 s");
        assert!(mark.is_overdue(now));
        script.dirty.defer(mark, now);
        script.note(30_011, "f", Closed);
        assert_eq!(script.names(30_011), ["f"]);
        assert_eq!(script.dirty.open_count(), 0);
    }

    /// Source: trap T28. A flush waits for a file that is open for a moment only (a child of its
    /// writer has copies of all descriptors until it calls exec). It does not wait for one that
    /// stays open, even if snapshots were taken. The kernel reports a close before it releases the
    /// file, so the first check may come too early.
    #[test]
    fn after_a_close_a_file_that_seems_open_is_probed_soon_again() {
        let mut script = Script::new();
        script.note(0, "f", NameEvent::Created);
        for probe in 0..6 {
            let now = script.at(1_000 * probe);
            let mark = script.dirty.take_ready(now).unwrap();
            script.dirty.defer(mark, now);
        }
        script.note(5_100, "f", NameEvent::Closed);
        let now = script.at(5_100);
        let mark = script.dirty.take_ready(now).unwrap();
        script.dirty.defer(mark, now);
        assert_eq!(script.dirty.next_due(), Some(now + PROBE_WAIT));
    }

    #[test]
    fn a_flush_waits_for_what_is_open_for_a_moment_only() {
        let mut script = Script::new();
        script.note(0, "f", Closed);
        let noted = script.dirty.next_id();
        let probe = |script: &mut Script, ms: u64| {
            let now = script.at(ms);
            let mark = script.dirty.take_ready(now).expect("a probe");
            script.dirty.defer(mark, now);
            script.dirty.is_settled_before(noted)
        };
        assert!(!probe(&mut script, 0) && !probe(&mut script, 99));
        assert_eq!(script.dirty.open_before(noted).count(), 1);
        script.note(99, "f", Closed);
        assert_eq!(script.names(99), ["f"]);
        assert!(script.dirty.is_settled_before(noted));
        assert_eq!(script.dirty.open_before(noted).count(), 0);

        script.note(1_000, "f", Modified);
        let noted = script.dirty.next_id();
        let mut is_settled = |ms: u64| {
            let now = script.at(ms);
            let mark = script.dirty.take_ready(now).expect("a probe");
            script.dirty.defer(mark, now);
            script.dirty.is_settled_before(noted)
        };
        assert!(!is_settled(1_010) && is_settled(1_110), "it stays open");
        script.dirty.hurry_all(script.at(1_120));
        assert!(!script.dirty.is_settled_before(noted), "the next flush looks again");
        let now = script.at(1_120);
        let mark = script.dirty.take_ready(now).expect("a probe");
        let stat = pickbox_fs::Folder::open(std::path::Path::new("/")).unwrap();
        script.dirty.keep_hot(mark, stat.root().stat_self().unwrap(), now);
        assert!(script.dirty.is_settled_before(noted), "and finds what it knows");
        assert_eq!(script.dirty.open_before(noted).count(), 1);
    }

    /// Linux, `__fput`: the close event is sent before the write count drops. A flush that arrives
    /// after the close must check the file again, whatever state its mark is in.
    #[test]
    fn a_flush_does_not_trust_a_check_from_before_it() {
        for (case, flush_ms) in [("waiting", 5_001), ("due", 5_010), ("changed", 5_001)] {
            let mut script = Script::new();
            let find_writer = |script: &mut Script, ms| {
                let mark = script.dirty.take_ready(script.at(ms)).expect("a check");
                script.dirty.defer(mark, script.at(ms));
            };
            script.note(0, "f", Modified);
            find_writer(&mut script, 10);
            script.note(5_000, "f", Closed);
            find_writer(&mut script, 5_000);
            script.dirty.hurry_all(script.at(flush_ms));
            let flush = script.dirty.next_id();
            if case == "changed" {
                script.note(flush_ms, "f", Attributes);
            }
            assert!(!script.dirty.is_settled_before(flush), "{case}");
            assert_eq!(script.names(flush_ms), ["f"], "{case}");
            assert!(script.dirty.is_settled_before(flush), "{case}");
            assert_eq!(script.dirty.open_before(flush).count(), 0, "{case}");
        }
    }

    /// trap T8, T20: deletions wait for each other, but not for ever, and are reported together, in
    /// order.
    #[test]
    fn deletes_gather() {
        let mut script = Script::new();
        for ms in (0..800).step_by(200) {
            script.note(ms, &format!("f{ms}"), Went);
            assert!(script.take(ms + 199).is_empty());
        }
        assert!(script.names(849).is_empty());
        assert_eq!(script.names(850).len(), 4);
        for ms in (3000..4000).step_by(200) {
            script.note(ms, &format!("g{ms}"), Went);
            assert!(script.take(ms).is_empty());
        }
        let names = script.names(4000);
        assert_eq!((names.len(), names[0].as_str()), (5, "g3000"));
        script.note(5000, "h", Went);
        assert!(script.take(5249).is_empty(), "the second begins anew");
    }

    /// Source: trap T1. A name that a walk listed does not disappear without a report, whatever was
    /// known about it.
    #[test]
    fn a_name_that_was_listed_is_told_when_it_goes() {
        let mut script = Script::new();
        script.notes(0, "f", &[Created, Found(Hint::SCANNED)]);
        assert_eq!(script.note(1, "f", Went), Noted::Merged);
        assert_eq!(script.names(300), ["f"]);
    }

    /// trap T8: delete and create of one name are one replacement, at once.
    #[test]
    fn a_name_that_comes_back_does_not_wait() {
        let mut script = Script::new();
        script.notes(0, "f", &[Went, Created, Modified, Closed]);
        let expected = Hint::WENT.with(Hint::CREATED).with(Hint::WROTE);
        assert_eq!(script.take(0), [("f".into(), expected)]);
        script.note(1, "g", Went);
        script.note(2, "g", MovedHere(None));
        assert_eq!(script.take(2), [("g".into(), Hint::WENT.with(Hint::MOVED_HERE))]);
    }

    /// trap T8: a file that is created and deleted between two checks is not reported...
    #[test]
    fn a_name_that_came_and_went_is_forgotten() {
        let mut script = Script::new();
        assert_eq!(script.note(0, "4913", Created), Noted::New);
        assert_eq!(script.note(0, "4913", Closed), Noted::Merged);
        assert_eq!(script.note(0, "4913", Went), Noted::Vanished);
        assert_eq!((script.dirty.len(), script.dirty.next_due()), (0, None));
        // ...unless it replaced another file, or existed before.
        script.notes(1, "f", &[MovedHere(None), Went]);
        script.notes(1, "g", &[Attributes, Created, Went]);
        script.notes(1, "h", &[Went, Created, Went]);
        assert_eq!(script.names(300), ["f", "g", "h"]);
    }

    /// trap T8: temporary names are delayed, not excluded, and a rename ends the delay.
    #[test]
    fn passing_names_are_late() {
        let mut script = Script::new();
        script.notes(0, ".f.swp", &[Created, Closed]);
        script.notes(0, "f~", &[MovedHere(None)]);
        script.notes(1000, ".f.swp", &[Modified, Closed]);
        assert!(script.take(1999).is_empty());
        assert_eq!(script.names(2000), ["f~", ".f.swp"]);
        script.notes(3000, ".f.AbC123", &[Created, Closed]);
        let hint = script.dirty.hint(&script.key(".f.AbC123"));
        script.note(3001, ".f.AbC123", Went);
        script.note(3001, "f", MovedHere(Some(hint)));
        let expected = Hint::MOVED_HERE.with(Hint::PAIRED).with(Hint::WROTE);
        assert_eq!(script.take(3001), [("f".into(), expected)]);
    }

    /// trap T3: a rename within the folder is recognised: the old name does not wait for other
    /// deletions, and comes after the new one. trap T8: but it does wait after a rename to a
    /// temporary name, as when editors keep a backup.
    #[test]
    fn both_halves_of_a_rename_are_looked_at_together() {
        let mut script = Script::new();
        script.notes(0, "a", &[Went]);
        script.notes(0, "b", &[MovedHere(Some(Hint::default()))]);
        let (a, b, now) = (script.key("a"), script.key("b"), script.at(0));
        script.dirty.pair(&a, &b, now);
        let paired = |hint: Hint| hint.with(Hint::PAIRED);
        let expected = [("b".into(), paired(Hint::MOVED_HERE)), ("a".into(), paired(Hint::WENT))];
        assert_eq!(script.take(0), expected);
        script.notes(10, "f", &[Went]);
        script.notes(10, "f~", &[MovedHere(Some(Hint::default()))]);
        let (f, backup, now) = (script.key("f"), script.key("f~"), script.at(10));
        script.dirty.pair(&f, &backup, now);
        assert!(script.take(10).is_empty());
        script.notes(20, "f", &[Created, Closed]);
        assert_eq!(script.names(20), ["f"]);
    }

    /// Trap T10: an exchange reports the new file before it reports that the old one is gone. A
    /// mode, owner or time that is set then, or a backup name, does not make the wait endless.
    #[test]
    fn a_name_that_went_is_looked_at_whatever_comes_after() {
        let mut script = Script::new();
        script.notes(0, "f", &[MovedHere(None), Went, Attributes]);
        assert!(script.take(249).is_empty());
        assert_eq!(script.names(250), ["f"]);
        script.notes(1000, "g", &[Went]);
        script.notes(1000, "g~", &[MovedHere(Some(Hint::default()))]);
        let (g, backup, now) = (script.key("g"), script.key("g~"), script.at(1000));
        script.dirty.pair(&g, &backup, now);
        assert_eq!(script.names(1250), ["g"]);
    }

    /// git writes objects before the refs that name them: the last change of each counts (T9).
    #[test]
    fn looks_follow_the_order_of_the_last_changes() {
        let mut script = Script::new();
        script.note(0, "ref", Closed);
        script.note(0, "object", Closed);
        script.note(0, "ref", Closed);
        assert_eq!(script.names(0), ["object", "ref"]);
    }

    /// A file is created before its writer counts as one: an immediate check would find no writer.
    #[test]
    fn a_newborn_file_is_given_a_moment() {
        let mut script = Script::new();
        script.notes(0, "f", &[Went, Created]);
        let now = script.at(0);
        let mark = script.dirty.take_ready(now).unwrap();
        assert!(mark.is_newborn(now) && mark.is_newborn(script.at(9)));
        script.dirty.defer_newborn(mark);
        assert!(script.take(9).is_empty());
        let now = script.at(10);
        assert!(!script.dirty.take_ready(now).unwrap().is_newborn(now));
    }

    /// trap T28: a flush waits for names that were marked before it, not for later ones, and not
    /// for files that stay open.
    #[test]
    fn a_flush_waits_for_what_was_before_it() {
        let mut script = Script::new();
        script.note(0, "open", Modified);
        let now = script.at(10);
        let mark = script.dirty.take_ready(now).unwrap();
        script.dirty.defer(mark, now);
        script.note(11, "f", Closed);
        script.note(11, "gone", Went);
        let flush = script.dirty.next_id();
        script.note(12, "later", Closed);
        script.note(12, "f", Closed);
        assert!(!script.dirty.is_settled_before(flush));
        assert_eq!(script.names(12), ["later", "f"]);
        assert!(!script.dirty.is_settled_before(flush), "the delete is still held");
        script.note(13, "later", Closed);
        let deletes = script.at(300);
        while script.dirty.take_ready(deletes).is_some() {}
        assert!(script.dirty.is_settled_before(flush));
    }

    /// trap T28: a flush does not wait for more deletions, or for the delay of a temporary name. A
    /// file that seemed open is checked once more, and named if it still is.
    #[test]
    fn a_flush_makes_due_what_waits_for_its_time() {
        let mut script = Script::new();
        script.note(0, "open", Modified);
        for ms in [10, 20, 40, 80, 160] {
            let now = script.at(ms);
            let mark = script.dirty.take_ready(now).unwrap();
            script.dirty.defer(mark, now);
        }
        script.notes(170, "gone", &[Went]);
        script.notes(170, ".f.swp", &[Created, Closed]);
        assert!(script.take(171).is_empty());
        let now = script.at(171);
        script.dirty.hurry_all(now);
        let flush = script.dirty.next_id();
        assert!(!script.dirty.is_settled_before(flush));
        let mut names = Vec::new();
        while let Some(mark) = script.dirty.take_ready(now) {
            names.push(mark.key.name.to_string());
            if names.last().is_some_and(|name| name == "open") {
                script.dirty.defer(mark, now);
            }
        }
        names.sort();
        assert_eq!(names, [".f.swp", "gone", "open"]);
        assert!(script.dirty.is_settled_before(flush));
        let open: Vec<String> =
            script.dirty.open_before(flush).map(|key| key.name.to_string()).collect();
        assert_eq!(open, ["open"]);
    }

    /// Trap T20: deletes that calmed down together are over when the last was taken, whatever
    /// came meanwhile.
    #[test]
    fn deletes_that_go_together_are_over_together() {
        let mut script = Script::new();
        for name in ["a", "b", "c"] {
            script.note(0, name, Went);
        }
        assert!(script.dirty.is_burst_over(), "they still wait for more");
        let now = script.at(250);
        script.dirty.take_ready(now).unwrap();
        assert!(!script.dirty.is_burst_over());
        script.note(251, "later", Went);
        let back = script.dirty.take_ready(now).unwrap();
        script.dirty.put_back(back, None);
        assert!(!script.dirty.is_burst_over(), "put back is not looked at");
        while script.dirty.take_ready(now).is_some() {}
        assert!(script.dirty.is_burst_over(), "the later one is of another");
    }

    #[test]
    fn a_walk_that_finds_a_deleted_name_looks_at_it() {
        let mut script = Script::new();
        script.notes(0, "f", &[Went, Found(Hint::SCANNED)]);
        assert_eq!(script.take(0), [("f".into(), Hint::WENT.with(Hint::SCANNED))]);
    }

    /// A flush waits for the writer of a new file to open it, but not for the delay of its temporary name.
    #[test]
    fn a_flush_does_not_wait_for_a_new_temporary_name() {
        let mut script = Script::new();
        script.note(0, ".f.swp", NameEvent::Created);
        script.dirty.hurry_all(script.at(1));
        assert_eq!(script.dirty.next_due(), Some(script.at(0) + PROBE_WAIT));
    }
}
