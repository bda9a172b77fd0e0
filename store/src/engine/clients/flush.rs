//! Answers `flush`, which promises that every change that was in the folder before the request is in the log.
//!
//! The difficulty is that the engine may not have heard of such a change yet. So a flush takes three steps:
//!
//! 1. The engine puts a *question* to the watcher. The watcher reads the kernel's event queue to its end, looks at the
//!    paths that it has noted, reports what it saw, and answers last. If the engine has asked for further looks
//!    meanwhile, the question is repeated.
//! 2. The work that is pending at the answer becomes the *items* of the flush, which is now *landing*. Later edits add
//!    no items, or a busy folder would never be flushed. But if a file leaves its row, the watcher is asked again, and
//!    the flush waits for the row that has the file then.
//! 3. An item ends when a proposal that was drafted after the answer decides it, or when its row is found equal to the
//!    log. When no item is left, the client gets the index at which the log has them all.
//!
//! One question stands for all flushes that waited when it was asked. A flush of one path waits only for the work that
//! concerns that path. Questions are asked by *zone*: the whole folder, or the directory of one service.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Serial;
use pickbox_types::cuts::CutTrouble;
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Flushed, Question};
use pickbox_types::requests::{Answer, Partial, PathSample, Request};
use pickbox_types::writers::{Fence, Reach};
use pickbox_types::zones::Zone;

use crate::engine::clients::explain::PendingItem;
use crate::engine::clients::flush_waits::{
    Departed, FLUSHES_MAX, NO_LEADER_MS, PendingFlush, WatcherQuestion, by_path, reply_all,
};
use crate::engine::fatal::Fatal;
use crate::engine::gates::{Activity, Halt};
use crate::engine::pending::Look;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::sightings::LOOK_MS;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Paths that an answer names of one kind.
const NAMED_MAX: usize = 8;

impl Engine {
    /// Asks the watcher for a look. All such requests go through here, because the watcher may answer a flush's
    /// question before it has done the look, and then that question has to be repeated.
    pub(in crate::engine) fn ask_watch(&mut self, ask: WatchRequest) {
        if let WatchRequest::Examine(path) | WatchRequest::Rescan(path) = &ask {
            self.clients.barriers.flushes.look_asked(path, self.order.services.zones());
        }
        self.out.push_back(Outgoing::Watch(ask));
    }

    /// Accepts a flush, or refuses it at once if it could not succeed.
    pub(in crate::engine) fn flush(&mut self, request: Request, below: RelPath, timeout_ms: u64) {
        // Updates what the two checks below know about free space.
        self.is_short_of_space();
        if let Some(refusal) = self.halted_answer(Activity::Flush) {
            (request.reply)(refusal);
        } else if self.waits_for_space() && self.index.services().position_above(&below).is_none() {
            // On a full disk, only the writer of a service gets past the halts: it goes on sending, so that the service
            // loses no changes. That exception covers only a path at or below the directory of some service
            // (`position_above`). Any other path, also one above a service, may have changes that are not sent from a
            // full disk. Its flush would wait for them until space is freed, so the client is told the cause at once.
            (request.reply)(Answer::NoSpace);
        } else if let Some(refusal) = self.unreported_answer(&below) {
            // A change below the path was undone since the last flush, because only another host may write there. It
            // will never reach the log, so one flush has to fail, as `fsync` does after a lost write.
            (request.reply)(refusal);
        } else if self.clients.barriers.flushes.len() >= FLUSHES_MAX {
            (request.reply)(Answer::Busy);
        } else {
            let until_ms = self.clock.now_ms.saturating_add(timeout_ms);
            self.clients.barriers.flushes.push(request, below, until_ms);
        }
    }

    /// Asks the watcher on behalf of all flushes that arrived in this pass.
    fn ask_for_flushes(&mut self) {
        if self.misses_rules() {
            // The content of an ignore file has not arrived. The paths that it may ignore are not sent meanwhile, so
            // the log may lack changes for which no work is pending.
            return;
        }
        for (id, zone) in self.clients.barriers.flushes.next_questions(self.order.services.zones())
        {
            self.out.push_back(self.order.services.flush_request(Question::Flush(id), zone));
        }
    }

    /// Arranges for the repetition of a request that the watcher was too busy to take.
    pub(in crate::engine) fn not_taken(&mut self, ask: &WatchRequest) {
        match ask {
            WatchRequest::Flush(question) | WatchRequest::FlushService(question, _) => {
                self.question_not_taken(*question, ask);
            }
            WatchRequest::Ignore(_) => self.sightings.ignoring.mark_unsent(),
            WatchRequest::Focus(_) => self.order.services.focus_not_taken(),
            WatchRequest::Rules(_) => self.tell_watcher_rules(),
            WatchRequest::Services(_) => self.tell_watcher_services(),
            WatchRequest::ReportOpenDatabases => self.databases.is_watcher_told = false,
            WatchRequest::Examine(_) | WatchRequest::Rescan(_) => {
                // The path is not remembered: a look at the root scans the whole folder. The path may be a file from
                // before the node joined, so the comparison of those files with the log waits for the scan.
                let look = Look::until(self.clock.now_ms + LOOK_MS);
                self.pending.await_look(LocalId::ROOT, Look { delays_adoption: true, ..look });
            }
        }
    }

    fn question_not_taken(&mut self, question: Question, ask: &WatchRequest) {
        match question {
            Question::Flush(number) => {
                let flushes = &mut self.clients.barriers.flushes;
                if let Some(question) = flushes.take_question(number) {
                    flushes.ask_again(question.waiting);
                }
            }
            Question::Cut(number) if self.cuts.awaits_answer(number) => self.ask_watch(ask.clone()),
            // A *round* keeps a database in step with the files beside it. Its rows would wait for ever for this
            // answer, so it is dropped, and they begin a new one.
            Question::Round(number) => self.round_not_taken(number),
            // The checks for corrupt files (`Rot`, `FolderCheck`) ask again after a while. A cut that awaits no answer
            // belongs to an attempt that has ended.
            Question::Rot(_) | Question::FolderCheck(_) | Question::Cut(_) => {}
        }
    }

    /// Takes the question that the watcher has answered. `None` if no flush waits for it any more, or if the answer
    /// does not cover all earlier changes and the watcher has to be asked again.
    fn close_question(&mut self, id: u64) -> Result<Option<WatcherQuestion>, Fatal> {
        let Some(question) = self.clients.barriers.flushes.question(id) else { return Ok(None) };
        let zone = question.zone;
        let misses_rules = self.misses_rules();
        // While the content of an ignore file is missing, the question is repeated anyway. These steps would then end
        // delays for nothing.
        if !misses_rules {
            // The question is taken only afterwards, because these steps may ask for looks, which must outdate it.
            let paths: Vec<_> = question.waiting.iter().map(|flush| flush.below.clone()).collect();
            for below in paths {
                // The deletion of a file that a database's copy needs is put off. A flush has to include it.
                self.end_lingering(&self.scope_of(&below)?)?;
            }
            self.end_waits_for_watcher(zone)?;
        }
        let flushes = &mut self.clients.barriers.flushes;
        match flushes.take_question(id) {
            // While the content of an ignore file is missing, changes that it may ignore are not pending work.
            Some(question) if misses_rules => flushes.ask_again(question.waiting),
            // A look was asked for after the question, and may reveal a change from before the flush.
            Some(question) if question.is_outdated => {
                let id = flushes.question_for(zone, question.waiting);
                self.out.push_back(self.order.services.flush_request(Question::Flush(id), zone));
            }
            question => return Ok(question),
        }
        Ok(None)
    }

    /// Takes the watcher's answer to the question `number`: it has reported everything that was written before. Fixes
    /// the items that each flush of that question waits for.
    pub(in crate::engine) fn flushed(
        &mut self,
        number: u64,
        flushed: &Flushed,
    ) -> Result<(), Fatal> {
        let Some(question) = self.close_question(number)? else { return Ok(()) };
        // The guard against mass deletions hurries its *review* of the holds. The flush awaits that review, or it could
        // fail for a hold that is about to end.
        let review = self.guard_flushed(question.zone)?;
        // The proposal in flight was drafted before the answer, so it may carry older versions of the rows. Only a
        // proposal with a higher serial than this may end an item.
        let serial = self
            .outbound
            .in_flight
            .as_ref()
            .map_or(self.outbound.last_serial, |in_flight| in_flight.proposal.serial);
        self.follow_departed(number, question.zone, serial)?;
        // The question was asked only to find departed files, or its flushes have ended.
        if question.waiting.is_empty() {
            return Ok(());
        }
        for waiting in &question.waiting {
            // A write may have left the times of a file unchanged. Rereading such files makes them pending work.
            self.read_doubts_below(&self.scope_of(&waiting.below)?)?;
        }
        let pending: Vec<_> = self.outgoing_items().collect();
        // The paths of the pending work are looked up once, however many paths are flushed.
        let mut paths_of = Vec::new();
        for (asked, waiting) in by_path(question.waiting) {
            let below = self.scope_of(&asked)?;
            if !question.zone.covers(self.order.services.zones().at(&below)) {
                // The answer is only about one service, but the path may lead out of it, as through a symlink.
                self.clients.barriers.flushes.widen(waiting);
                continue;
            }
            let mut items: BTreeSet<PendingItem> = BTreeSet::new();
            if below.is_root() {
                items.extend(&pending);
            } else {
                if paths_of.is_empty() {
                    paths_of = pending
                        .iter()
                        .map(|item| self.paths_of_item(*item))
                        .collect::<Result<Vec<_>, _>>()?;
                }
                let concerned = pending
                    .iter()
                    .zip(&paths_of)
                    .filter(|(_, paths)| paths.iter().any(|path| path.overlaps(&below)));
                items.extend(concerned.map(|(item, _)| item));
            }
            // The watcher counts all open files, but names only some. An unnamed one may be below the path, so only
            // those that are known to be elsewhere are subtracted.
            let paths: Vec<_> =
                flushed.open.iter().filter(|path| path.overlaps(&below)).cloned().collect();
            let elsewhere = flushed.open.len() - paths.len();
            let open = PathSample { count: flushed.open_count.saturating_sub(elsewhere), paths };
            let unreadable = self.unreadable_at(&below).cloned().collect();
            self.hurry(&items)?;
            let flush = PendingFlush {
                cut: self.cuts.demand(&below),
                waiting,
                asked,
                below,
                items,
                question: number,
                review,
                serial,
                open,
                unreadable,
                departed: Departed::default(),
            };
            self.clients.barriers.flushes.landing.push(flush);
        }
        Ok(())
    }

    /// The path whose changes a flush of `below` waits for: the whole folder if there is a symlink on the way, since
    /// that may lead anywhere.
    fn scope_of(&self, below: &RelPath) -> Result<RelPath, Fatal> {
        Ok(if self.has_symlink(below)? { RelPath::root() } else { below.clone() })
    }

    /// Decides what was put off in case the watcher had more to report. It has now reported all.
    fn end_waits_for_watcher(&mut self, zone: Zone) -> Result<(), Fatal> {
        // A file that left its place and was not found by now was deleted. That holds only in the zone of the answer:
        // elsewhere the other half of a rename may be unreported, and the file would be deleted on all hosts.
        for id in self.pending.missing_until(u64::MAX) {
            if zone.covers(self.zone_of_row(id)?) {
                self.end_missing(id)?;
            }
        }
        // A file in quarantine may have an edit from before the flush, which the log can only get once it is found.
        // `claim_files` first gives rows to such files that have none, or the loop would miss them.
        self.claim_files()?;
        for id in self.pending.quarantined().collect::<Vec<_>>() {
            // `sweep_one` looks for the name directly in quarantine. It would take the file of any other row for
            // removed, such as one that has returned to the folder meanwhile.
            if let Some(row) = self.row(id)?.filter(|row| row.parent == LocalId::QUARANTINE) {
                self.sweep_one(id, row)?;
            }
        }
        // A scan of the folder is owed, as after a request that the watcher did not take. It may find earlier changes.
        if self.pending.end_look(LocalId::ROOT) {
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
        }
        Ok(())
    }

    /// Finds the files that left their rows while a flush waited for those, as by a rename over another file, and lets
    /// the flush wait for their new rows. Otherwise it would succeed without their changes.
    fn follow_departed(&mut self, question: u64, zone: Zone, serial: Serial) -> Result<(), Fatal> {
        let mut landing = std::mem::take(&mut self.clients.barriers.flushes.landing);
        for flush in &mut landing {
            // An answer about another service says nothing about this flush's files. They would not be found, and would
            // pass for deleted.
            let is_answered = zone.covers(self.order.services.zones().at(&flush.below));
            // A question from before the last departure may be answered before the watcher has seen the new place.
            let is_too_early = question <= flush.departed.question;
            // `seeks_files`: files have departed, and no item is left. While items remain, the newer `serial` and
            // `question` below would make those wait for a later proposal than they need.
            if !is_answered || !flush.seeks_files() || is_too_early {
                continue;
            }
            for file in std::mem::take(&mut flush.departed).files {
                let Some(id) = self.tables()?.of_inode(file.ino)? else { continue };
                let seen = self.row(id)?.and_then(|row| row.seen);
                // The number alone proves nothing: the file may be deleted, and its inode number used again.
                if seen.is_some_and(|seen| seen.stat.same_inode(&file)) {
                    flush.items.insert(PendingItem::Row(id));
                }
            }
            flush.question = question;
            flush.serial = serial;
            self.hurry(&flush.items)?;
        }
        self.clients.barriers.flushes.landing = landing;
        Ok(())
    }

    /// Ends the delays of rows that a flush waits for, so that the client need not sit them out: a database that was
    /// locked is tried again, deletions are *weighed* (checked for being so many that they must be held) without
    /// waiting for more of them, and a file that *rests* to space out its versions is read now.
    fn hurry(&mut self, items: &BTreeSet<PendingItem>) -> Result<(), Fatal> {
        for item in items {
            let PendingItem::Row(id) = *item else { continue };
            self.databases.retry(id);
            if self.pending.is_weighing(id) {
                self.deletions.held.series.flush();
            }
            if self.pending.is_resting(id) {
                self.look_again(id)?;
            }
        }
        Ok(())
    }

    /// Answers the flushes that are complete, and asks the watcher on behalf of new ones. A flush also waits for a
    /// *review*, which checks whether held changes can be released, or it would fail for a hold that is about to end.
    pub(in crate::engine) fn flushes_pass(&mut self) -> Result<(), Fatal> {
        for mut landing in std::mem::take(&mut self.clients.barriers.flushes.landing) {
            if self.misses_rules() {
                // The content of an ignore file is missing, so items may count as ignored although the log lacks them.
                self.clients.barriers.flushes.ask_again(landing.waiting);
                continue;
            }
            if self.deletions.reviews.delays(landing.review) {
                // The holds are being reviewed. Held items may yet be released, and the flush must then await them.
                self.clients.barriers.flushes.landing.push(landing);
                continue;
            }
            if self.has_files_to_untrack() {
                // Files that are now ignored have to leave the log's tree. That follows from the ignore rules and
                // renames that the flush has waited for, so it counts as an earlier change.
                landing.items.insert(PendingItem::Untracking);
            }
            // Drops the items that are done, or that the answer names instead of waiting for them. One item that waits
            // is enough to keep the flush, so the rest is left for a later pass.
            while let Some(item) = landing.items.first().copied() {
                match self.explain(item).map_or(FlushRule::Passes, |why| why.flush) {
                    FlushRule::Passes => {}
                    FlushRule::Waits => break,
                    // Only a program can end this work, by closing its file or unlocking its database, and it may never
                    // do so.
                    FlushRule::NamesOpen => {
                        let path = self.path_of_item(item)?;
                        if !landing.open.paths.contains(&path) {
                            landing.open.add(path, NAMED_MAX);
                        }
                    }
                }
                landing.items.remove(&item);
            }
            if self.has_to_wait(&landing) {
                self.clients.barriers.flushes.landing.push(landing);
                continue;
            }
            if !landing.unreadable.iter().all(|path| self.sightings.left_out.contains(path)) {
                // A path has become readable. The answer would no longer name it, and no item stands for its changes.
                self.clients.barriers.flushes.ask_again(landing.waiting);
                continue;
            }
            let open = std::mem::take(&mut landing.open);
            let answer = self.flush_answer(&landing, open)?;
            landing.answer(&answer);
        }
        self.ask_for_flushes();
        Ok(())
    }

    /// Whether the log may still lack a change that a landing flush has to include.
    fn has_to_wait(&self, flush: &PendingFlush) -> bool {
        !flush.items.is_empty()
            // A file has left its row, and its new row is not known yet.
            || flush.seeks_files()
            // The changes of a service are no items: they reach the log in the cut that the flush has demanded.
            || self.cuts.owes(&flush.below, flush.cut)
            // What was written at the path of a missing folder is in no log. The watcher notices that only within
            // seconds, so no halt may have refused the flush yet.
            || !self.is_folder_at_its_path()
    }

    /// What a flush does about a row.
    pub(in crate::engine) fn flush_rule(&self, id: LocalId) -> FlushRule {
        self.explain_row(id).map_or(FlushRule::Passes, |why| why.flush)
    }

    /// The answer to a flush that has nothing left to wait for. It is a success only if nothing was passed over: open
    /// files, held changes and unreadable paths are not in the log, and make it `Partial`.
    fn flush_answer(
        &mut self,
        flush: &PendingFlush,
        mut open: PathSample,
    ) -> Result<Answer, Fatal> {
        let PendingFlush { asked, below, cut, .. } = flush;
        // A service's directory that is not replicated, as when it is ignored, has no pending work. A success would
        // tell the service that its data is safe.
        if let Some(text) = self.unreplicated_service(below)? {
            return Ok(Answer::Blocked(text));
        }
        let mut unreadable = PathSample::default();
        for path in self.unreadable_at(below) {
            unreadable.add(path.clone(), NAMED_MAX);
        }
        // What a program writes onto a mount in the folder is never replicated. That fails the flush only if the mount
        // hides replicated files; a volume on an empty directory does not. `asked` is used because `below` may be
        // widened to the root, and unrelated mounts would count. `mounts_hiding` follows the symlinks itself.
        self.review_mounts()?;
        let mounts = self.mounts_hiding(asked)?;
        let has_mounts = !mounts.is_empty();
        for point in mounts {
            unreadable.add(point, NAMED_MAX);
        }
        let mut lacks_cut = false;
        for (directory, why) in self.cuts.refusals(below, *cut) {
            // The cuts of this service keep failing. The supervisor reads the counts in the answer, and tells a flush
            // that lacks only open files from other failures: stopping the service helps with those. So only a trouble
            // that a stop cannot cure counts as unreadable.
            let sample = if why == CutTrouble::Unreadable { &mut unreadable } else { &mut open };
            sample.add(directory.clone(), NAMED_MAX);
            lacks_cut = true;
        }
        open.paths.truncate(NAMED_MAX);
        let index = self.index.position().index;
        let held = self.held_by_name(below)?;
        if open.count + held.count + unreadable.count == 0 {
            // If only another host may write at this path, what the client wrote there is not replicated.
            return Ok(self.fence_of_flush(asked)?.map_or(Answer::Flushed(index), Answer::Fenced));
        }
        let has_overwrites = held.count > 0 && self.deletions.held.holds_overwrites(&self.pending);
        Ok(Answer::Partial(Box::new(Partial {
            index,
            open,
            held,
            has_overwrites,
            unreadable,
            lacks_cut,
            has_mounts,
        })))
    }

    /// The directory of another writer that a flushed path is in. Symlinks are followed, since a write through one
    /// lands where it leads, be that into such a directory or out of it.
    fn fence_of_flush(&self, asked: &RelPath) -> Result<Option<Fence>, Fatal> {
        // A link at the end of the path is judged twice: the client may have changed the link, or written through it.
        for follows_last in [false, true] {
            // Where a link leaves the folder, only the path as it was given is known.
            let place = self.behind_links(asked, follows_last)?.unwrap_or_else(|| asked.clone());
            // The root is exempt: if the whole folder has a writer, every plain `flush` and `sync` on the other hosts
            // would fail, even with nothing written. It fails only after a change was really set aside.
            if !place.is_root()
                // `Reach::Entry` finds only a writer at or above the path. One further below must not fail the flush of
                // a path that this host may write.
                && let Some(fence) = self.writers.fence_at(&place, Reach::Entry)
                // Where the last link leads counts only if a change was set aside there. Otherwise the flush of a link
                // that was itself replicated would fail.
                && (!follows_last || self.writers.has_unreported(&fence.path))
            {
                return Ok(Some(fence.clone()));
            }
        }
        Ok(None)
    }

    /// The paths that concern `below` and should be replicated, but are not.
    fn unreadable_at(&self, below: &RelPath) -> impl Iterator<Item = &RelPath> {
        // Special files, such as sockets, and other file systems are never replicated, so they fail no flush. The
        // exception is a mount that hides replicated files, which `flush_answer` adds.
        let should_be = |why| !matches!(why, LeftOut::Special | LeftOut::Beyond | LeftOut::Mounted);
        let all = self.sightings.left_out.iter();
        all.filter(move |(path, why)| path.overlaps(below) && should_be(**why))
            .map(|(path, _)| path)
    }

    /// Counts the held deletions and overwrites that concern a path, and names the first ones.
    fn held_by_name(&self, below: &RelPath) -> Result<PathSample, Fatal> {
        let mut held = PathSample::default();
        for id in self.pending.holds().flat_map(|number| self.pending.held_in(number)) {
            if self.item_concerns(PendingItem::Row(id), below)? {
                held.count += 1;
                if held.count <= NAMED_MAX {
                    held.paths.extend(self.path_of_row(id)?);
                }
            }
        }
        Ok(held)
    }

    /// Ends the flushes that have waited too long, with the reason.
    pub(in crate::engine) fn flushes_tick(&mut self) -> Result<(), Fatal> {
        // A halt that refuses new flushes also ends the waiting ones.
        if let Some(refusal) = self.halted_answer(Activity::Flush) {
            self.give_up_flushes(&refusal);
        }
        // Nothing commits without a leader. Flushes that still wait for the watcher stay, since they may turn out to
        // need no commit.
        if self.has_no_leader_for(NO_LEADER_MS) {
            for flush in std::mem::take(&mut self.clients.barriers.flushes.landing) {
                flush.answer(&Answer::NoQuorum);
            }
        }
        let late = self.clients.barriers.flushes.take_late(self.clock.now_ms);
        for (below, late) in by_path(late) {
            reply_all(late, &Answer::TimedOut(self.flush_delay(&below)?));
        }
        Ok(())
    }

    /// What a flush is waiting for, as the message of its timeout. Causes that stop all work come before single files.
    fn flush_delay(&self, below: &RelPath) -> Result<String, Fatal> {
        if let Err(halt) = self.gates().check(Activity::Propose) {
            return Ok(self.halt_line(halt));
        }
        if self.misses_rules() {
            return Ok(format!("a {IGNORE_FILE} file is still being received"));
        }
        if !self.is_folder_at_its_path() {
            return Ok(Halt::FolderGone.cause().to_owned());
        }
        for item in self.outgoing_items() {
            if let Some(why) = self.explain(item).filter(|why| why.flush == FlushRule::Waits)
                && self.item_concerns(item, below)?
            {
                return self.pending_line(item, &why);
            }
        }
        Ok(self
            .cuts
            .flush_delay(below)
            .unwrap_or_else(|| "the folder is still being scanned".to_owned()))
    }

    /// Refuses all flushes.
    pub(in crate::engine) fn give_up_flushes(&mut self, answer: &Answer) {
        self.clients.barriers.flushes.give_up(answer);
    }
}
