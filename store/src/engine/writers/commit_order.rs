//! Keeps the SQLite databases of a directory in step with the files beside them, so that no entry of the log has a
//! database that refers to a missing file. "A row for a file" means such an SQL row; any other row is the engine's.
//!
//! A program writes a file and then its row, or deletes a row and then its file. So a version of a database waits for the
//! files that were closed before it was copied, and a deletion waits for a version of each changed database that was
//! copied after it. Other files wait for neither, so these waits form no cycle. The exception is a file that
//! [replaces a deleted one](super::reused_names), a *successor*: it waits like the deletion, and the version that needs it
//! takes it along in the same change.
//!
//! Each wait is a *round*: the watcher reports all that has happened so far, and what is unsent then is awaited.
//! Later changes are not, so a busy program cannot prolong the wait. A *draft* is the next proposal while it is put
//! together. A database in use is sent as a *copy*; one *at rest*, which no program uses, is read like any file.
//!
//! All this applies only in directories whose writer this node is.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::observation::Question;

use crate::engine::fatal::Fatal;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// What a round waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    /// Files that are no databases. A database waits in such a round.
    Files,
    /// Databases. A deletion or a successor waits in such a round.
    Databases,
}

#[derive(Debug)]
struct Round {
    directory: RelPath,
    kind: Awaited,
    /// The rows that the round still waits for; `None` until the watcher has answered.
    unsent: Option<BTreeSet<LocalId>>,
    /// Whether the watcher had answered when the last draft began.
    precedes_draft: bool,
}

/// The rounds, and who waits for them.
#[derive(Debug, Default)]
pub(super) struct CommitOrder {
    rounds: BTreeMap<u64, Round>,
    /// The number of rounds so far, which is also the number of the next.
    count: u64,
    /// The number of rounds whose question to the watcher may have left. No row joins those, since the answer may lack
    /// what happened just before that row's change.
    asked: u64,
    /// For each waiting row its round, and the content that it had then.
    waiting: BTreeMap<LocalId, (u64, Option<ContentId>)>,
    /// For each database, the number of rounds before its last copy began.
    copies: BTreeMap<LocalId, u64>,
}

impl CommitOrder {
    /// Whether this node has copied a database as its writer.
    pub(super) fn has_databases(&self) -> bool {
        !self.copies.is_empty()
    }

    /// Takes a row out of its round, which began too early for the row's latest change.
    pub(super) fn leave_round(&mut self, id: LocalId) {
        self.waiting.remove(&id);
    }
}

impl Engine {
    /// The directory that has a row, if this node is its writer.
    pub(in crate::engine) fn own_directory(&self, id: LocalId) -> Result<Option<RelPath>, Fatal> {
        let path = if self.writers.own.is_empty() { None } else { self.path_of_row(id)? };
        Ok(path.and_then(|path| {
            self.writers.own.iter().find(|directory| path.is_within(directory)).cloned()
        }))
    }

    /// Forgets the rounds that no queued row waits for. It runs before each draft.
    pub(in crate::engine) fn begin_commit_order(&mut self) {
        let order = &mut self.writers.order;
        let pending = &self.pending;
        order.asked = order.count;
        order.waiting.retain(|id, _| pending.is_queued(*id));
        let used: BTreeSet<_> = order.waiting.values().map(|(round, _)| *round).collect();
        order.rounds.retain(|round, _| used.contains(round));
        order.rounds.values_mut().for_each(|round| round.precedes_draft = round.unsent.is_some());
        order.copies.retain(|id, _| self.databases.has(*id));
        self.writers.reused.begin_draft();
    }

    /// Whether a queued row has to wait: a database for files, or a deletion for databases. `is_drafted` says which rows
    /// are in the same change.
    pub(in crate::engine) fn waits_for_commits(
        &mut self,
        id: LocalId,
        is_drafted: impl Fn(LocalId) -> bool,
    ) -> Result<bool, Fatal> {
        let Some(directory) = self.own_directory(id)? else { return Ok(false) };
        let Some(row) = self.row(id)? else { return Ok(false) };
        // A successor is held back only in a service's directory, since elsewhere other hosts may be serving the file.
        // Nor is one held back that other files may depend on, such as an ignore file: the database waits for those
        // files, which would be a cycle. All such successors go like ordinary files.
        let is_successor = self.goes_with_databases(id)?;
        if is_successor {
            // This takes it off the list of large files that later changes wait for, although it is not sent. It waits
            // for the database, so the database and its other files must not wait for it.
            self.order.content_is_sent(id);
        }
        let order = &self.writers.order;
        // A newer version of a database may name newer files, so it needs a new round. For a successor, as for a
        // deletion, the content does not matter.
        let content = if is_successor { None } else { row.content() };
        let known = order.waiting.get(&id).filter(|(_, then)| *then == content);
        let Some((number, round)) = known.and_then(|(round, _)| order.rounds.get_key_value(round))
        else {
            let kind = match row.seen {
                // A deletion. Sent first, it would leave the log's database with a row for the file.
                None => Awaited::Databases,
                // Sent first, it could have rows for files that the log lacks.
                Some(_) if self.is_database(Some(id))? => Awaited::Files,
                // It removes the former file from the log, as a deletion does.
                Some(_) if is_successor => Awaited::Databases,
                // An ordinary file waits for nothing.
                Some(_) => return Ok(false),
            };
            let round = self.join_round(directory, kind);
            self.writers.order.waiting.insert(id, (round, content));
            return Ok(true);
        };
        // Until the watcher has answered, it is unknown what to wait for.
        let Some(unsent) = &round.unsent else { return Ok(true) };
        let is_database = round.kind == Awaited::Files;
        for other in unsent {
            // A successor waits for this database, so waiting for it would be a cycle. A queued one is taken along, and
            // one that the database cannot name is not needed. Only a needed one that is not ready yet is awaited.
            // Only a database takes successors along, so no other row may skip one.
            if is_database
                && self.goes_with_databases(*other)?
                && (self.pending.is_queued(*other) || !self.may_name(id, *other))
            {
                continue;
            }
            // A change is atomic, so a row in the same draft is early enough, if that version has all that is awaited.
            // One that was read before the round began (not `is_read_after`) does not: an older copy of a database may
            // still have the row of the deleted file.
            let goes_along = is_drafted(*other) && self.is_read_after(*other, *number);
            if !goes_along && self.is_unsent(*other, round.kind)? {
                return Ok(true);
            }
        }
        // Nothing is left to wait for, but a file that this version names may have been deleted unsent. Only a newer
        // copy can be without that row.
        let is_unsound = is_database && self.may_name_lost_file(id, &row);
        if is_unsound {
            self.copy_database_again(id)?;
        }
        Ok(is_unsound)
    }

    /// What is left of the round that a row waits for.
    pub(in crate::engine) fn unsent_in_round_of(&self, id: LocalId) -> Vec<LocalId> {
        let order = &self.writers.order;
        let round = order.waiting.get(&id).and_then(|(round, _)| order.rounds.get(round));
        let unsent = round.and_then(|round| round.unsent.as_ref()).into_iter().flatten().copied();
        unsent.filter(|row| self.pending.is_unsettled(*row)).collect()
    }

    /// The successors that a row takes along in its change, if it is a database that waits no longer.
    pub(in crate::engine) fn successors_for(&self, id: LocalId) -> Result<Vec<LocalId>, Fatal> {
        let order = &self.writers.order;
        let mut all = Vec::new();
        let round = order.waiting.get(&id).and_then(|(round, _)| order.rounds.get(round));
        let files = round
            .filter(|round| round.kind == Awaited::Files)
            .and_then(|round| round.unsent.as_ref());
        for &file in files.into_iter().flatten() {
            // It has to be ready to go (`is_queued`) and not be blocked for an unknown time, or it would hold the
            // database up. `FlushRule::Waits` excludes that: a flush does not wait for open, held or refused files. One
            // that the database cannot name must stay: it would replace a file that this version still names. Files
            // that are no such successors go by themselves.
            if self.pending.is_queued(file)
                && self.flush_rule(file) == FlushRule::Waits
                && self.may_name(id, file)
                && self.goes_with_databases(file)?
            {
                all.push(file);
            }
        }
        Ok(all)
    }

    /// Whether the new version of a database may name the file of a row. A copy names only files that existed at its
    /// moment. A database that was read at rest is still current, and may name any.
    fn may_name(&self, database: LocalId, file: LocalId) -> bool {
        !self.has_copy(database) || self.writers.needed.needs(database, file)
    }

    /// The number of a round whose question has not left yet. Rows share it, so a burst costs one question.
    fn join_round(&mut self, directory: RelPath, kind: Awaited) -> u64 {
        let order = &mut self.writers.order;
        let mut fresh = order.rounds.range(order.asked..);
        if let Some((number, _)) =
            fresh.find(|(_, round)| round.kind == kind && round.directory == directory)
        {
            return *number;
        }
        let number = order.count;
        order.count += 1;
        let zone = self.order.services.zones().at(&directory);
        order.rounds.insert(number, Round { directory, kind, unsent: None, precedes_draft: false });
        self.out.push_back(self.order.services.flush_request(Question::Round(number), zone));
        number
    }

    /// Whether a row has a change on this disk that a round of this kind waits for.
    fn is_unsent(&self, id: LocalId, kind: Awaited) -> Result<bool, Fatal> {
        if self.seen_stat(id)?.is_none() {
            // Its file is gone, so there is nothing to send but a deletion, which may itself wait for a database. If a
            // copy needs that file, `may_name_lost_file` keeps the copy from being sent.
            return Ok(false);
        }
        Ok(match kind {
            Awaited::Files => {
                // A file that not even a flush waits for, such as an open one, may never be complete.
                self.flush_rule(id) == FlushRule::Waits
                    // Nor may one that keeps changing, such as a log; only those have a `due_ms`. Waiting for either
                    // could keep the database unsent for ever. So the order is not promised for such files.
                    && self.contents.changing.due_ms(id).is_none()
                    // These two may wait for a database themselves, which would be a cycle: another database that waits
                    // for files, and a directory whose change needs deletions first.
                    && !self.is_ordered_database(id)
                    && !self.waits_for_deletions(id)
            }
            Awaited::Databases => {
                // A row with a copy may have no pending work (`is_unsettled`) until the copy is compared with its file
                // at the end of a pass. Without `has_copy`, a deletion could overtake the commits made since the copy.
                // A refused change is not proposed again as it is, and would hold the deletion up for ever.
                self.has_copy(id) || (self.pending.is_unsettled(id) && !self.pending.is_refused(id))
            }
        })
    }

    /// Whether a row has a copy (a *snapshot*) that the log lacks: one on offer to the other nodes, or one whose offer
    /// has ended.
    fn has_copy(&self, id: LocalId) -> bool {
        self.contents.snapshots.is_on_offer(id) || self.contents.snapshots.has_ended(id)
    }

    /// Whether a row needs a deletion first, which in turn may wait for a database.
    fn waits_for_deletions(&self, id: LocalId) -> bool {
        !self.pending.awaited_deletions(id).is_empty()
    }

    /// Whether a row is a database that waits for files. They must not wait for it too.
    pub(in crate::engine) fn is_ordered_database(&self, id: LocalId) -> bool {
        let order = &self.writers.order;
        let round = order.waiting.get(&id).and_then(|(round, _)| order.rounds.get(round));
        // From the start of its copy it counts as one, although it joins a round only when it is queued.
        order.copies.contains_key(&id) || round.is_some_and(|round| round.kind == Awaited::Files)
    }

    /// Takes the watcher's answer to the question of a round: all earlier changes have rows now, and the unsent ones
    /// are awaited.
    pub(in crate::engine) fn round_flushed(&mut self, number: u64) -> Result<(), Fatal> {
        let Some(round) = self.writers.order.rounds.get(&number) else { return Ok(()) };
        let directory = round.directory.clone();
        let kind = round.kind;
        let mut unsent = BTreeSet::new();
        for id in self.pending.ids().chain(self.contents.snapshots.ended()).collect::<Vec<_>>() {
            if self.path_of_row(id)?.is_some_and(|path| path.is_within(&directory))
                // Databases wait only for files, and deletions only for databases. `is_unsent` does not test what a
                // row is: it skips a database only once that is being copied or waits for files itself.
                && self.is_database(Some(id))? == (kind == Awaited::Databases)
                && self.is_unsent(id, kind)?
            {
                unsent.insert(id);
            }
        }
        self.writers.order.rounds.entry(number).and_modify(|round| round.unsent = Some(unsent));
        Ok(())
    }

    /// Drops a round whose question the watcher did not take. Its rows begin a new one.
    pub(in crate::engine) fn round_not_taken(&mut self, number: u64) {
        self.writers.order.rounds.remove(&number);
    }

    /// Notes that the copy of a database begins. `directory` is the one around it whose writer this node is, if any.
    pub(in crate::engine) fn copy_begins(&mut self, id: LocalId, directory: Option<RelPath>) {
        let order = &mut self.writers.order;
        // The new copy may name files that the former round does not cover.
        order.waiting.remove(&id);
        if directory.is_some() {
            order.copies.insert(id, order.count);
        }
        self.writers.needed.begin(id, directory);
    }

    /// Whether the new content of a database may have the row of a file that no host has.
    fn may_name_lost_file(&mut self, id: LocalId, row: &Placed) -> bool {
        let body = row.seen.as_ref().and_then(|seen| seen.body.as_ref());
        // The cluster has this content already; only the name or the attributes have changed.
        if body == row.base.as_ref().map(|base| &base.view.body) {
            return false;
        }
        if self.has_copy(id) {
            return !self.writers.needed.is_sound(id);
        }
        // It was read at rest. Without a commit since then, it still has all its files. `needs_database_copy` says that
        // a program has used it again. That may have deleted a file which this version names, and only a copy keeps
        // track of those.
        self.needs_database_copy(row)
    }

    /// Notes that the log has the change of a row. Only the rounds that this version satisfies stop waiting for the
    /// row.
    pub(in crate::engine) fn landed_in_order(&mut self, id: LocalId) {
        let rounds = self.writers.order.rounds.keys().copied();
        let satisfied: Vec<_> = rounds.filter(|round| self.is_read_after(id, *round)).collect();
        let order = &mut self.writers.order;
        order.waiting.remove(&id);
        // This is false if the log got the former file, which a successor has replaced since. A copy still needs the
        // successor then.
        if self.writers.reused.landed(id) {
            self.writers.needed.landed(id);
        }
        for round in satisfied {
            if let Some(Round { unsent: Some(unsent), .. }) = order.rounds.get_mut(&round) {
                unsent.remove(&id);
            }
        }
    }

    /// Whether the version of a row in the last draft has all that was written before a round began.
    fn is_read_after(&self, id: LocalId, round: u64) -> bool {
        let order = &self.writers.order;
        // A copy is as old as its beginning. Any other file is drafted as it was last reported. The entry in `copies`
        // outlives the copy: without `has_copy`, a database that was read at rest later would seem as old as that copy.
        match order.copies.get(&id).filter(|_| self.has_copy(id)) {
            Some(rounds_before) => round < *rounds_before,
            None => order.rounds.get(&round).is_some_and(|round| round.precedes_draft),
        }
    }
}
