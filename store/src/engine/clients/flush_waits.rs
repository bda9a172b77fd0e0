//! Keeps `flush` requests from their arrival to their answer. A flush promises that all earlier changes of the folder
//! are in the log.
//!
//! Each request is in one of three places:
//!
//! 1. `waiting`: for the next *question*, which asks the watcher to report all that has happened so far.
//! 2. `asked`: for the answer to such a question. A question is about a *zone*: the whole folder, or one service's
//!    directory.
//! 3. `landing`: for the commit of the work that was pending at the answer.
//!
//! A new flush never joins a question that is out, since the watcher may have answered that before the client's write.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Serial;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, PathSample, Request};
use pickbox_types::stat::Stat;
use pickbox_types::zones::{Zone, Zones};

use crate::engine::clients::explain::PendingItem;
use crate::engine::deletions::reviews::ReviewNumber;
use crate::placed::LocalId;

/// Flushes that may wait; one more is answered `Busy`.
pub(in crate::engine) const FLUSHES_MAX: usize = 256;
/// After this time without a leader, flushes that wait for the log are refused. An election takes less.
pub(in crate::engine) const NO_LEADER_MS: u64 = 3_000;

/// The flush of one client.
#[derive(Debug)]
pub(super) struct FlushRequest {
    request: Request,
    /// Only changes that concern this path count.
    pub(super) below: RelPath,
    until_ms: u64,
    /// Whether its path may lead out of the service that it is in, as through a symlink. It then needs a question about
    /// the whole folder.
    is_wide: bool,
}

impl FlushRequest {
    fn zone(&self, zones: &Zones) -> Zone {
        if self.is_wide { Zone::Folder } else { zones.at(&self.below) }
    }
}

/// Groups flushes by their paths.
pub(super) fn by_path(flushes: Vec<FlushRequest>) -> BTreeMap<RelPath, Vec<FlushRequest>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for flush in flushes {
        groups.entry(flush.below.clone()).or_default().push(flush);
    }
    groups
}

/// A question that is out to the watcher.
#[derive(Debug)]
pub(super) struct WatcherQuestion {
    id: u64,
    /// The part of the folder that it is about.
    pub(super) zone: Zone,
    /// Whether a look in that zone was requested after the question. The look may find earlier changes after the
    /// answer, so the question has to be repeated.
    pub(super) is_outdated: bool,
    /// The flushes that it stands for.
    pub(super) waiting: Vec<FlushRequest>,
}

/// Flushes that the watcher has answered.
#[derive(Debug)]
pub(super) struct PendingFlush {
    pub(super) waiting: Vec<FlushRequest>,
    /// The path that they all have.
    pub(super) asked: RelPath,
    /// The path whose changes they wait for: the whole folder, if theirs leads through a symlink.
    pub(super) below: RelPath,
    /// The work that was pending at the watcher's answer and still is.
    pub(super) items: BTreeSet<PendingItem>,
    /// The number of the question that the watcher answered.
    pub(super) question: u64,
    /// The review of the holds that has to end first, since it may release changes that the flush then has to wait for.
    pub(super) review: ReviewNumber,
    /// Only proposals with a higher number were drafted after the watcher's answer. Others may carry older versions.
    pub(super) serial: Serial,
    /// Files that are not in the log because programs have them open.
    pub(super) open: PathSample,
    /// Paths that could not be read at the watcher's answer. No item stands for their changes. The answer names them.
    /// If one becomes readable first, the flush begins again, or it would succeed without that change.
    pub(super) unreadable: Vec<RelPath>,
    pub(super) departed: Departed,
    /// The number under which it has demanded cuts of the services below its path, whose changes are not among `items`.
    pub(super) cut: u64,
}

/// Files that left their rows while a flush waited for those. Each is gone, or waits in another row: it was renamed
/// over another file, or exchanged with one. The flush has to follow it there, or it would succeed without its change.
#[derive(Debug, Default)]
pub(super) struct Departed {
    pub(super) files: Vec<Stat>,
    /// The rows that they left. The next file of such a row is a later edit, which must not delay the flush.
    rows: BTreeSet<LocalId>,
    /// The last question to the watcher that was asked too early to find them all.
    pub(super) question: u64,
}

impl PendingFlush {
    /// Whether the flush only has to learn where the departed files are. That is asked when all items are done, so that
    /// one question finds the files of them all. Without departed files, there is nothing to ask.
    pub(super) fn seeks_files(&self) -> bool {
        self.items.is_empty() && !self.departed.files.is_empty()
    }

    /// Sends the same answer to all clients.
    pub(super) fn answer(self, answer: &Answer) {
        reply_all(self.waiting, answer);
    }
}

/// All flushes that are not answered yet.
#[derive(Debug, Default)]
pub(in crate::engine) struct Flushes {
    /// Flushes for the next question to the watcher.
    waiting: Vec<FlushRequest>,
    /// At most one for each zone.
    asked: Vec<WatcherQuestion>,
    pub(super) landing: Vec<PendingFlush>,
    last_id: u64,
    /// Looks requested from the watcher during this run.
    #[cfg(test)]
    pub(in crate::engine) looks_asked: u64,
}

impl Flushes {
    pub(super) fn len(&self) -> usize {
        let asked: usize = self.asked.iter().map(|asked| asked.waiting.len()).sum();
        let landing: usize = self.landing.iter().map(|landing| landing.waiting.len()).sum();
        self.waiting.len() + asked + landing
    }

    pub(super) fn push(&mut self, request: Request, below: RelPath, until_ms: u64) {
        self.waiting.push(FlushRequest { request, below, until_ms, is_wide: false });
    }

    /// Begins a question for each zone that needs one and has none out. Returns their numbers and zones. Flushes that
    /// arrive meanwhile share the next one, so many clients do not fill the watcher's queue.
    pub(super) fn next_questions(&mut self, zones: &Zones) -> Vec<(u64, Zone)> {
        let seeking = self
            .landing
            .iter()
            .filter(|flush| flush.seeks_files())
            .map(|flush| zones.at(&flush.below));
        let mut needed: BTreeSet<_> =
            self.waiting.iter().map(|flush| flush.zone(zones)).chain(seeking).collect();
        needed.retain(|zone| self.asked.iter().all(|question| question.zone != *zone));
        let begin = |zone| {
            let waiting = self.waiting.extract_if(.., |flush| flush.zone(zones) == zone).collect();
            (self.question_for(zone, waiting), zone)
        };
        needed.into_iter().map(begin).collect()
    }

    /// Notes a new question for these flushes, and returns its number.
    pub(super) fn question_for(&mut self, zone: Zone, waiting: Vec<FlushRequest>) -> u64 {
        self.last_id += 1;
        self.asked.push(WatcherQuestion { id: self.last_id, zone, is_outdated: false, waiting });
        self.last_id
    }

    /// Marks the questions about a path as outdated: the watcher is asked to look at the path, and may answer them
    /// before it has done so.
    pub(super) fn look_asked(&mut self, path: &RelPath, zones: &Zones) {
        #[cfg(test)]
        {
            self.looks_asked += 1;
        }
        for question in &mut self.asked {
            question.is_outdated |= path.overlaps(&zones.directory(question.zone));
        }
    }

    /// Lets flushes wait for the next question about the whole folder.
    pub(super) fn widen(&mut self, flushes: Vec<FlushRequest>) {
        self.waiting
            .extend(flushes.into_iter().map(|flush| FlushRequest { is_wide: true, ..flush }));
    }

    /// The question with this number, if it is out.
    pub(super) fn question(&self, id: u64) -> Option<&WatcherQuestion> {
        self.asked.iter().find(|asked| asked.id == id)
    }

    /// Takes the question with this number, if it is out.
    pub(super) fn take_question(&mut self, id: u64) -> Option<WatcherQuestion> {
        self.asked.extract_if(.., |asked| asked.id == id).next()
    }

    /// Lets flushes wait for the next question, which a later pass or tick puts.
    pub(super) fn ask_again(&mut self, flushes: Vec<FlushRequest>) {
        self.waiting.extend(flushes);
    }

    /// Lets the flushes that concern a service's directory begin again, because its changes switch between cuts and
    /// single files. What the flushes wait for would no longer stand for those changes.
    pub(in crate::engine) fn begin_again_at(&mut self, directory: &RelPath) {
        let concerned = self.landing.extract_if(.., |flush| flush.below.overlaps(directory));
        self.waiting.extend(concerned.flat_map(|flush| flush.waiting));
    }

    /// Removes the flushes for which `is_meant` holds, wherever they wait.
    fn take(&mut self, is_meant: impl Fn(&FlushRequest) -> bool) -> Vec<FlushRequest> {
        let asked = self.asked.iter_mut().map(|asked| &mut asked.waiting);
        let landing = self.landing.iter_mut().map(|landing| &mut landing.waiting);
        let mut taken = Vec::new();
        for waiting in std::iter::once(&mut self.waiting).chain(asked).chain(landing) {
            taken.extend(waiting.extract_if(.., |flush| is_meant(flush)));
        }
        // Without a client, it would still end delays and cause questions to the watcher.
        self.landing.retain(|landing| !landing.waiting.is_empty());
        taken
    }

    /// Removes the flushes whose timeout is over.
    pub(super) fn take_late(&mut self, now_ms: u64) -> Vec<FlushRequest> {
        let late = self.take(|flush| flush.until_ms <= now_ms);
        if !late.is_empty() {
            // A zone has one question at a time, so one whose flushes have all timed out would delay the next. This
            // also drops a question that only seeks departed files, which `next_questions` then puts again. Dropped at
            // every tick, such a question might never be answered.
            self.asked.retain(|asked| !asked.waiting.is_empty());
        }
        late
    }

    /// Refuses the flushes that concern a directory in which a change was undone, because another host is its writer.
    /// That change is no longer pending, so they would succeed without it. Returns whether one of them was of the whole
    /// folder or a path above the directory. If none was, the caller has to fail the next such flush, which would
    /// otherwise never learn of the loss.
    pub(in crate::engine) fn give_up_at(&mut self, directory: &RelPath, answer: &Answer) -> bool {
        let taken = self.take(|flush| flush.below.overlaps(directory));
        // A flush at or below the directory does not count: the client that flushes a path above it would still hear
        // nothing. The root always counts, because the directory may be the root itself, with no path above.
        let is_wider =
            taken.iter().any(|flush| flush.below.is_root() || !flush.below.is_within(directory));
        reply_all(taken, answer);
        is_wider
    }

    /// Refuses all flushes.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        reply_all(self.take(|_| true), answer);
        self.asked.clear();
    }

    /// Whether flushes have passed the watcher and wait for the log.
    pub(in crate::engine) fn await_commit(&self) -> bool {
        !self.landing.is_empty()
    }

    /// The number of the last question to the watcher.
    pub(in crate::engine) fn last_question(&self) -> u64 {
        self.last_id
    }

    /// Whether a flush that has passed the watcher waits for this row.
    pub(in crate::engine) fn wait_for(&self, id: LocalId) -> bool {
        self.landing.iter().any(|landing| landing.items.contains(&PendingItem::Row(id)))
    }

    /// Notes that a row no longer has this file, so that the flushes that wait for the row look for the file elsewhere.
    pub(in crate::engine) fn file_departed(&mut self, id: LocalId, file: &Stat) {
        for PendingFlush { items, departed, .. } in &mut self.landing {
            // A flush that does not wait for the row has no change in that file to follow. And only the first file that
            // leaves a row is from before the flush: following later ones might never end.
            if items.contains(&PendingItem::Row(id)) && departed.rows.insert(id) {
                departed.files.push(*file);
                // A question that is out already may have been answered before the file reached its new place.
                departed.question = self.last_id;
            }
        }
    }

    /// Ends the waits for rows that the proposal `serial` has brought into the log.
    ///
    /// A proposal counts only for flushes that the watcher answered before it was drafted. Even then it may carry an
    /// earlier copy of a file that keeps changing: `satisfies` tells whether the version of a row is new enough for the
    /// question with a number.
    pub(in crate::engine) fn landed(
        &mut self,
        rows: &[LocalId],
        serial: Serial,
        satisfies: impl Fn(LocalId, u64) -> bool,
    ) {
        for landing in self.landing.iter_mut().filter(|landing| serial > landing.serial) {
            for row in rows.iter().filter(|row| satisfies(**row, landing.question)) {
                landing.items.remove(&PendingItem::Row(*row));
            }
        }
    }

    /// Ends the waits for work that the proposal `serial` has brought into the log, if it was drafted after the
    /// watcher's answer. This is for work that is never sent from an earlier copy.
    pub(in crate::engine) fn items_landed(
        &mut self,
        items: impl Iterator<Item = PendingItem>,
        serial: Serial,
    ) {
        for item in items {
            for landing in self.landing.iter_mut().filter(|landing| serial > landing.serial) {
                landing.items.remove(&item);
            }
        }
    }
}

/// Sends the same answer to several clients.
pub(super) fn reply_all(flushes: Vec<FlushRequest>, answer: &Answer) {
    for flush in flushes {
        (flush.request.reply)(answer.clone());
    }
}
