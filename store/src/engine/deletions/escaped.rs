//! Remembers the deletions that *escaped* a hold, and restores them if the hold is rejected.
//!
//! Nobody can tell at the first deleted file that a mass deletion follows. So the first deletion of a series, and
//! earlier ones that counted towards the limit, are committed before the hold begins. A rejection that brought back
//! only the held files would leave these deleted on all hosts, so it restores them from the history.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::files::{Check, Expect, FileAnswer, Source, Step, Transaction};
use pickbox_types::history_rows::{HistoryFilter, HistoryRow, Reason};
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::requests::{Answer, Freshness, HoldChoice, Query, Request};
use pickbox_types::restoring::FileData;
use pickbox_types::zones::Zones;

use crate::engine::deletions::bystanders::{DirectoryLosses, FEW};
use crate::engine::deletions::losses::{Fate, Loss};
use crate::engine::deletions::rejections::Decider;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::state::Engine;
use crate::state_file::{self, Survives};

/// The file in the state directory. Like the rows of a hold, it outlasts a restart.
const ESCAPED_FILE: &str = "escaped";

impl Engine {
    /// Reads the escaped files of the last run. A missing list counts as empty. A damaged one is only logged: the files
    /// are still in the history.
    pub(in crate::engine) fn load_escaped(&mut self) -> Result<(), Fatal> {
        match state_file::load(&self.disk.state.dir()?, ESCAPED_FILE)? {
            Some(escaped) => self.deletions.rejections.resume(escaped),
            None => log::warn!("event=escaped_damaged file={ESCAPED_FILE}"),
        }
        Ok(())
    }

    /// Writes the list, without the holds that have ended. If that fails, only this run can restore the files.
    fn save_escaped(&mut self) {
        self.deletions.rejections.keep_holds(&self.pending.holds().collect());
        let escaped = self.deletions.rejections.stored();
        let save = |dir| state_file::save(&dir, ESCAPED_FILE, &escaped, Survives::Outage);
        if let Err(error) = self.disk.state.dir().map_err(Into::into).and_then(save) {
            log::warn!("event=escaped_not_saved error=\"{error}\"");
        }
    }

    /// Records for hold `number` the deletions that passed before it and belong to the same accident.
    ///
    /// Only files with ids below `newest` existed when the mass deletion began; a newer one, such as a temporary file,
    /// is no victim of it. The `spared` services have no part in it. Deletions that look intended are left out, or a
    /// rejection would bring back what a user meant to delete.
    pub(super) fn note_escaped(
        &mut self,
        number: u32,
        newest: FileId,
        spared: &Zones,
    ) -> Result<(), Fatal> {
        let held = &self.deletions.held;
        let began_ms = held.series.began_ms();
        // `Passed` went before there was a mass deletion, and `Beside` during one, as seemingly unrelated. Both are
        // committed without a hold. The other fates belong to a hold already, or are not decided.
        let has_passed = |loss: &Loss| matches!(loss.fate, Fate::Passed | Fate::Beside);
        let passed =
            held.breaker.losses().filter(|(file, _, loss)| has_passed(loss) && *file < newest);
        let mut passed: Vec<_> = passed.map(|(_, at_ms, loss)| (at_ms, loss.clone())).collect();
        // Restoring an old file into the directory of an unaffected service would change it behind the service's back.
        passed.retain(|(_, loss)| !spared.at(&loss.deletion.path).is_service());
        // What passed in the held series itself is part of the accident. A deletion from before that series, or one
        // that was let pass beside a hold, may be unrelated.
        let may_be_apart = |at_ms: u64, loss: &Loss| at_ms < began_ms || loss.fate == Fate::Beside;
        let mut directories = BTreeMap::<_, DirectoryLosses>::new();
        for (_, loss) in passed.iter().filter(|(at_ms, loss)| may_be_apart(*at_ms, loss)) {
            directories.entry(loss.deletion.parent).or_default().now += 1;
        }
        let mut emptied = BTreeSet::new();
        for (.., loss) in
            held.breaker.losses().filter(|(.., loss)| matches!(loss.fate, Fate::Held(_)))
        {
            emptied.insert(loss.deletion.parent);
            directories.entry(loss.deletion.parent).and_modify(|losses| losses.earlier += 1);
        }
        // Such a deletion is unrelated if its directory keeps most of its entries, with the held ones counted as lost.
        let intact = self.intact_directories(&directories)?;
        let is_apart = |(at_ms, loss): &(u64, Loss)| {
            may_be_apart(*at_ms, loss) && intact.contains(&loss.deletion.parent)
        };
        // Many of those are an accident again: one that takes a file from each directory. The deletions that passed
        // beside a hold were limited in number when they passed, and stay out.
        let passed_before = |(_, loss): &(u64, Loss)| loss.fate == Fate::Passed;
        let are_few =
            passed.iter().filter(|entry| is_apart(entry) && passed_before(entry)).count() <= FEW;
        passed.retain(|entry| !is_apart(entry) || (!are_few && passed_before(entry)));
        let from_ms = passed.iter().map(|(at_ms, _)| *at_ms).fold(began_ms, u64::min);
        // A file whose content another file had was no loss, but may be part of the same accident: if it was deleted
        // since `from_ms`, or earlier from a directory in which deletions are held now.
        let mut paths = self.deletions.vacancies.take_copies(from_ms, &emptied);
        // Directories are not counted as losses either. One that the log still has is in the hold, or was made again.
        // There is no test for unrelated ones, so a directory that was deleted on purpose in that time comes back too.
        for path in self.deletions.vacancies.deleted_since(from_ms) {
            if self.index.resolve(path)?.is_none() {
                paths.insert(path.clone());
            }
        }
        for (_, Loss { deletion, .. }) in passed {
            // With this fate the loss is not collected again when further deletions join the hold.
            self.deletions.held.set_fate(deletion.file, Fate::Escaped(number));
            paths.insert(deletion.path);
        }
        // The copies and directories have not been checked against the spared services yet.
        paths.retain(|path| !spared.at(path).is_service());
        if self.deletions.rejections.add_escaped(number, paths) {
            self.save_escaped();
        }
        Ok(())
    }

    /// Rejects held changes, and begins to restore the files that escaped them.
    pub(in crate::engine) fn reject_with_escaped(
        &mut self,
        decider: Decider,
        choice: &HoldChoice,
    ) -> Result<(), Fatal> {
        // If there is no such hold, `reject` answers with the error below.
        let holds = self.chosen_holds(choice).unwrap_or_default();
        let mut paths = Vec::new();
        for path in self.deletions.rejections.take_escaped(&holds) {
            // While a proposal is in flight, it may contain this deletion, which the history does not show yet.
            // `restore_of` checks the path again. With none in flight, a path without a deletion of this node has
            // nothing to restore.
            let is_owed =
                self.outbound.in_flight.is_some() || self.own_deletion_at(&path)?.is_some();
            if is_owed {
                paths.push(path);
            }
        }
        let answer = self.reject(choice)?;
        if paths.is_empty() {
            return self.answer_decider(decider, answer);
        }
        self.deletions.rejections.push(decider, answer, paths, self.clock.now_ms);
        self.save_escaped();
        Ok(())
    }

    /// Begins the next restore, and answers the rejections whose restores have ended or take long.
    pub(in crate::engine) fn rejections_pass(&mut self) -> Result<(), Fatal> {
        let had_open = self.deletions.rejections.has_open();
        self.deletions.rejections.take_outcome();
        // The deletions that were in flight at the rejection have to land first, and the log must be applied: otherwise
        // `restore_of` would not find them in the history, and skip their files. A restore that fails is given up in
        // the end, so none begins without a leader or while writes are halted. (`is_live` says that the start has
        // replayed the log. Writes are halted by a pause or a full disk, for example.)
        while self.outbound.in_flight.is_none()
            && self.is_live()
            && self.knows_leader()
            && self.may(Activity::Write)
            && let Some((paths, outcome)) = self.deletions.rejections.next_restore()
        {
            let restore = self.restore_of(&paths)?;
            let count = restore.steps.len();
            let reply = Box::new(move |answer| {
                let is_done = matches!(answer, Answer::File(FileAnswer::Done(_)));
                // The channel has room for the one outcome.
                let _ =
                    outcome.try_send(if is_done { Ok(count) } else { Err(format!("{answer:?}")) });
            });
            // Nothing is left to restore at these paths, so no entry is needed. The outcome still has to arrive, or the
            // rejection would never end.
            if count == 0 {
                reply(Answer::File(FileAnswer::Done(self.index.position().index)));
            } else {
                // A `Request` needs a query. This one is never carried out, and rejects nothing.
                let query = Query::Reject(HoldChoice::All);
                let freshness = Freshness::default();
                self.bring_back(Request { query, freshness, reply }, restore)?;
            }
            self.deletions.rejections.take_outcome();
        }
        for (decider, answer) in self.deletions.rejections.take_answers(self.clock.now_ms) {
            self.answer_decider(decider, answer)?;
        }
        // The stored list is cleared, or the next run would restore these paths again, also if a user has deleted them
        // on purpose since.
        if had_open && !self.deletions.rejections.has_open() {
            self.save_escaped();
        }
        Ok(())
    }

    /// The version that this node deleted last at a path, if the path is still free. A rejection must not undo the
    /// deletion of another host, nor replace a later file.
    ///
    /// If the newest old version left the path for another reason than a deletion, the escaped deletion is no longer
    /// the last thing that happened there, and there is nothing to undo.
    fn own_deletion_at(&self, path: &RelPath) -> Result<Option<HistoryRow>, Fatal> {
        let last = self.index.newest_history(&HistoryFilter::Path(path), 1)?.pop();
        let is_free = self.index.resolve(path)?.is_none();
        Ok(last
            .filter(|row| is_free && row.reason == Reason::Deleted && row.displaced_by == self.me))
    }

    /// The transaction that restores what this node deleted last at these paths.
    fn restore_of(&self, paths: &[RelPath]) -> Result<Transaction, Fatal> {
        let mut restore = Transaction::default();
        for path in paths {
            let Some(HistoryRow { body, attributes, .. }) = self.own_deletion_at(path)? else {
                continue;
            };
            let content = Source::Past(Box::new(FileData { body, attributes }));
            // A file that takes the path before the restore is committed must not be overwritten. The whole transaction
            // then fails, and its files are tried again one by one.
            restore.checks.push(Check { path: path.clone(), expect: Expect::Absent });
            restore.steps.push(Step::Put { path: path.clone(), content });
        }
        Ok(restore)
    }
}
