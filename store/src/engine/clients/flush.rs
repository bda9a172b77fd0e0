//! A flush: every change that was in the folder before the request is in the log (trap T28).
//!
//! A flush passes three stations. The *watcher* reads the kernel's queue to its end, looks at the paths
//! that it noted, and reports so behind the last of those sightings (`Sighting::Flushed`). A look may
//! lead to questions about other paths; then the watcher is asked once more. What is *undecided* then is
//! what the flush waits for: the first proposal drafted afterwards decides each of these rows, or the row
//! is found equal to the log. The *log* has all of it at the index of the answer. Later edits do not
//! delay a flush that has passed the watcher. But if a file leaves its row meanwhile, the watcher is asked
//! again, and the flush waits for the row that has the file then.
//!
//! One question to the watcher stands for all flushes that waited when it was asked, as with reads. A flush of one path
//! waits only for the work that concerns it ([`super::awaited_files`]). Each service has questions of its own.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Serial;
use pickbox_types::cuts::CutTrouble;
use pickbox_types::ignored::IGNORE_FILE;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Flushed, Question};
use pickbox_types::requests::{Answer, Partial, PathSample, Request};
use pickbox_types::writers::Reach;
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
    /// Asks the watcher for a look. All such requests go through here, because a flush counts them.
    pub(in crate::engine) fn ask_watch(&mut self, ask: WatchRequest) {
        if let WatchRequest::Examine(path) | WatchRequest::Rescan(path) = &ask {
            self.clients.barriers.flushes.look_asked(path, self.order.services.zones());
        }
        self.out.push_back(Outgoing::Watch(ask));
    }

    /// Accepts a flush.
    pub(in crate::engine) fn flush(&mut self, request: Request, below: RelPath, timeout_ms: u64) {
        self.is_short_of_space();
        if let Some(refusal) = self.halted_answer(Activity::Flush) {
            (request.reply)(refusal);
        } else if self.waits_for_space() && self.index.services().position_above(&below).is_none() {
            (request.reply)(Answer::NoSpace);
        } else if let Some(refusal) = self.unreported_answer(&below) {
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
            // Paths that the missing rules may ignore are left alone meanwhile, so the log may lack them.
            return;
        }
        for (id, zone) in self.clients.barriers.flushes.next_questions(self.order.services.zones())
        {
            self.out.push_back(self.order.services.flush_request(Question::Flush(id), zone));
        }
    }

    /// The watcher was too busy to take a request.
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
            Question::Round(number) => self.round_not_taken(number),
            // Scrubs ask again after a while, and that attempt to take a cut has ended.
            Question::Rot(_) | Question::FolderCheck(_) | Question::Cut(_) => {}
        }
    }

    /// Takes the question that the watcher has answered, unless it has to be asked again.
    fn close_question(&mut self, id: u64) -> Result<Option<WatcherQuestion>, Fatal> {
        let Some(question) = self.clients.barriers.flushes.question(id) else { return Ok(None) };
        let zone = question.zone;
        let misses_rules = self.misses_rules();
        if !misses_rules {
            // It stays out meanwhile, because these steps may ask for looks.
            for below in question.waiting.iter().map(|it| it.below.clone()).collect::<Vec<_>>() {
                self.end_lingering(&self.scope_of(&below)?)?;
            }
            self.end_waits_for_watcher(zone)?;
        }
        let flushes = &mut self.clients.barriers.flushes;
        match flushes.take_question(id) {
            Some(question) if misses_rules => flushes.ask_again(question.waiting),
            Some(question) if question.is_outdated => {
                let id = flushes.question_for(zone, question.waiting);
                self.out.push_back(self.order.services.flush_request(Question::Flush(id), zone));
            }
            question => return Ok(question),
        }
        Ok(None)
    }

    /// The watcher has reported everything that was written before it was asked.
    pub(in crate::engine) fn flushed(
        &mut self,
        number: u64,
        flushed: &Flushed,
    ) -> Result<(), Fatal> {
        let Some(question) = self.close_question(number)? else { return Ok(()) };
        let review = self.guard_flushed(question.zone)?;
        let serial = self
            .outbound
            .in_flight
            .as_ref()
            .map_or(self.outbound.last_serial, |it| it.proposal.serial);
        self.follow_departed(number, question.zone, serial)?;
        if question.waiting.is_empty() {
            return Ok(());
        }
        for waiting in &question.waiting {
            self.read_doubts_below(&self.scope_of(&waiting.below)?)?;
        }
        let pending: Vec<_> = self.outgoing_items().collect();
        // They are looked up once, however many paths are flushed.
        let mut paths_of = Vec::new();
        for (asked, waiting) in by_path(question.waiting) {
            let below = self.scope_of(&asked)?;
            if !question.zone.covers(self.order.services.zones().at(&below)) {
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

    /// What a flush of a path waits for. A symlink may lead anywhere.
    fn scope_of(&self, below: &RelPath) -> Result<RelPath, Fatal> {
        Ok(if self.has_symlink(below)? { RelPath::root() } else { below.clone() })
    }

    /// Decides what was put off in case the watcher had more to report.
    fn end_waits_for_watcher(&mut self, zone: Zone) -> Result<(), Fatal> {
        // A file that left its place and was not found by now was deleted.
        for id in self.pending.missing_until(u64::MAX) {
            if zone.covers(self.zone_of_row(id)?) {
                self.end_missing(id)?;
            }
        }
        self.claim_files()?;
        for id in self.pending.quarantined().collect::<Vec<_>>() {
            if let Some(row) = self.row(id)?.filter(|row| row.parent == LocalId::QUARANTINE) {
                self.sweep_one(id, row)?;
            }
        }
        if self.pending.end_look(LocalId::ROOT) {
            self.ask_watch(WatchRequest::Rescan(RelPath::root()));
        }
        Ok(())
    }

    /// Lets the flushes that seek files wait for the rows that have them at the watcher's answer to `question`.
    fn follow_departed(&mut self, question: u64, zone: Zone, serial: Serial) -> Result<(), Fatal> {
        let mut landing = std::mem::take(&mut self.clients.barriers.flushes.landing);
        for flush in &mut landing {
            let is_answered = zone.covers(self.order.services.zones().at(&flush.below));
            if !is_answered || !flush.seeks_files() || question <= flush.departed.question {
                continue;
            }
            for file in std::mem::take(&mut flush.departed).files {
                let Some(id) = self.tables()?.of_inode(file.ino)? else { continue };
                let seen = self.row(id)?.and_then(|row| row.seen);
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

    /// A flush waits for these: a series of deletions ends, and a file that rests or a database that was locked is read.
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

    /// Answers the flushes that are complete, and asks the watcher on behalf of new ones.
    pub(in crate::engine) fn flushes_pass(&mut self) -> Result<(), Fatal> {
        for mut landing in std::mem::take(&mut self.clients.barriers.flushes.landing) {
            if self.misses_rules() {
                // Its items may count as ignored now, although they are not in the log.
                self.clients.barriers.flushes.ask_again(landing.waiting);
                continue;
            }
            if self.deletions.reviews.delays(landing.review) {
                // Its held items may yet be released, and then it has to wait for them.
                self.clients.barriers.flushes.landing.push(landing);
                continue;
            }
            if self.has_files_to_untrack() {
                // They follow from the rules and renames that it has waited for.
                landing.items.insert(PendingItem::Untracking);
            }
            while let Some(item) = landing.items.first().copied() {
                match self.explain(item).map_or(FlushRule::Passes, |why| why.flush) {
                    FlushRule::Passes => {}
                    FlushRule::Waits => break,
                    FlushRule::NamesOpen => {
                        let path = self.path_of_item(item)?;
                        if !landing.open.paths.contains(&path) {
                            landing.open.add(path, NAMED_MAX);
                        }
                    }
                }
                landing.items.remove(&item);
            }
            // What was written at the path of a missing folder is in no log.
            if !landing.items.is_empty()
                || landing.seeks_files()
                || self.cuts.owes(&landing.below, landing.cut)
                || !self.is_folder_at_its_path()
            {
                self.clients.barriers.flushes.landing.push(landing);
                continue;
            }
            if !landing.unreadable.iter().all(|path| self.sightings.left_out.contains(path)) {
                // The answer would not name such a path any more, so its changes have to be waited for.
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

    /// What a flush does about a row.
    pub(in crate::engine) fn flush_rule(&self, id: LocalId) -> FlushRule {
        self.explain_row(id).map_or(FlushRule::Passes, |why| why.flush)
    }

    /// The answer to a flush that has nothing left to wait for.
    fn flush_answer(
        &mut self,
        flush: &PendingFlush,
        mut open: PathSample,
    ) -> Result<Answer, Fatal> {
        let PendingFlush { asked, below, cut, .. } = flush;
        if let Some(text) = self.unreplicated_service(below)? {
            return Ok(Answer::Blocked(text));
        }
        let mut unreadable = PathSample::default();
        for path in self.unreadable_at(below) {
            unreadable.add(path.clone(), NAMED_MAX);
        }
        self.review_mounts()?;
        let mounts = self.mounts_hiding(asked)?;
        let has_mounts = !mounts.is_empty();
        for point in mounts {
            unreadable.add(point, NAMED_MAX);
        }
        let mut lacks_cut = false;
        for (directory, why) in self.cuts.refusals(below, *cut) {
            // A move goes on in spite of open files, since the stop of the service helps with those.
            let sample = if why == CutTrouble::Unreadable { &mut unreadable } else { &mut open };
            sample.add(directory.clone(), NAMED_MAX);
            lacks_cut = true;
        }
        open.paths.truncate(NAMED_MAX);
        let index = self.index.position().index;
        let held = self.held_by_name(below)?;
        if open.count + held.count + unreadable.count == 0 {
            let fence = self.writers.fence_at(below, Reach::Entry).filter(|_| !below.is_root());
            return Ok(fence.cloned().map_or(Answer::Flushed(index), Answer::Fenced));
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

    /// The paths that concern `below` and should be replicated, but are not.
    fn unreadable_at(&self, below: &RelPath) -> impl Iterator<Item = &RelPath> {
        let should_be = |why| !matches!(why, LeftOut::Special | LeftOut::Beyond | LeftOut::Mounted);
        let all = self.sightings.left_out.iter();
        all.filter(move |(path, why)| path.overlaps(below) && should_be(**why))
            .map(|(path, _)| path)
    }

    /// The held deletions and overwrites that concern a path.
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
        if let Some(refusal) = self.halted_answer(Activity::Flush) {
            self.give_up_flushes(&refusal);
        }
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

    /// What a flush is waiting for.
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
