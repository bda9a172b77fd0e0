//! Proposes the rows that are ahead of the log, and the writes of clients.
//!
//! Only one proposal is in flight at a time. Rows that change meanwhile wait in the outbox, and the next proposal takes
//! as many of them as fit. So a single edit leaves at once, and a burst forms batches. The rows of services go first,
//! because a takeover loses what was not sent.
//!
//! A *draft* is a proposal in the making. A large file is *offered* to the other nodes, and can be drafted once a
//! majority holds it. A *zone* is the directory of one service, or the whole folder.
//!
//! | file | job |
//! |---|---|
//! | `draft` | the draft, and what it knows of the rows in it |
//! | `order` | finds an order of creations, renames and deletions that the log can apply |
//! | `places` | answers the questions of `order` from the rows and the index |
//! | `draft_rows` | turns one row into operations |

mod draft;
mod draft_rows;
mod order;
mod places;

use std::sync::Arc;

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::Serial;
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_types::op::{Change, OPS_MAX, Op, Parent};
use pickbox_types::zones::Zone;

use self::draft::Draft;
use self::order::Drafted;
use crate::agreed::payload;
use crate::engine::clients::explain::PendingItem;
use crate::engine::clock::TICK_MS;
use crate::engine::cuts::CutEvent;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::order::chains::Tie;
use crate::engine::order::renames::WaitingRenames;
use crate::engine::order::services::ZoneRows;
use crate::engine::outbound::in_flight::{Flight, InFlight};
use crate::engine::outbound::write_set::WriteSet;
use crate::engine::pending::reason::{Blocker, Delay};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// If so many rows wait while large files travel, the next draft waits a moment. Each draft looks at all of them again,
/// and every file that arrives would cause one.
const WAITING_ROWS_MANY: usize = 128;
/// The most refused attempts at one proposal that are remembered. One leader may commit what the next one refuses, and
/// the note then tells which rows are in the log, so that they do not conflict with their own versions. This limit only
/// bounds the memory; later attempts get no note.
const REFUSED_MAX: usize = 4;

impl Engine {
    /// Proposes what waits, if nothing is in flight.
    pub(in crate::engine) fn propose(&mut self) -> Result<(), Fatal> {
        // These three can add rows to the outbox.
        self.review_needed_files()?;
        self.compare_renamed()?;
        self.weigh_deletions()?;
        // Until the log has opened this run, a proposal of the former one may still be committed.
        if !self.has_opened() || self.outbound.in_flight.is_some() {
            return Ok(());
        }
        if !self.is_live() {
            return self.propose_raise();
        }
        // A cut can need many proposals. They take turns with all else, so that no program loses a lock because its
        // renewal had to wait.
        if !self.outbound.was_cut {
            self.propose_cut()?;
        }
        if self.outbound.in_flight.is_none() {
            self.propose_rows_and_writes()?;
        }
        // This does nothing if a proposal is in flight by now. Otherwise no other work wanted its turn.
        self.propose_cut()
    }

    /// Proposes a raise of the level, if one waits. Any other write waits until the node is live.
    fn propose_raise(&mut self) -> Result<(), Fatal> {
        if !self.knows_leader() {
            return Ok(());
        }
        let Some(mut write) = self.outbound.api_writes.take_raise() else { return Ok(()) };
        write.goes_out();
        let mut draft = Draft::default();
        draft.push(write.op(), Flight::Api(write), 0);
        self.send(draft)
    }

    /// Proposes the next part of a cut, if one is ready. It gets a proposal to itself.
    fn propose_cut(&mut self) -> Result<(), Fatal> {
        let Some(entry) = self.draft_cut()? else { return Ok(()) };
        let mut draft = Draft::default();
        *draft.holders_mut() = entry.holders;
        // `Forgotten` says that no row or client waits for the outcome. `cuts` follows its entries itself.
        for op in entry.ops {
            draft.push(op, Flight::Forgotten, 0);
        }
        // A cut bears the time of its pause, so that a restore to a time has no later writes.
        let wall_ms = entry.wall_ms.unwrap_or_else(|| self.wall_now_ms());
        self.send_at(draft, wall_ms)
    }

    /// Proposes everything but cuts: rows, writes of clients and housekeeping.
    fn propose_rows_and_writes(&mut self) -> Result<(), Fatal> {
        // Files that were in the folder before it was replicated are marked in the log, so that an undo keeps them.
        // That ends here, once all of them are sent.
        self.end_first_files()?;
        self.find_files_to_untrack()?;
        // Each of these is work without a row in the outbox, and would wait for an unrelated edit if it were not
        // listed: records of ignored files to remove, writes of clients, times of directories, and conflict copies of
        // edits that a rename has carried off. The same goes for old history to prune (`before_ms`) and expired locks
        // to end.
        let idle = self.pending.queued_count() == 0
            && !self.has_files_to_untrack()
            && self.outbound.api_writes.is_empty()
            && !self.has_directory_times_to_send()
            && !self.inbound.carried.has_due();
        if idle && self.cluster.retention.before_ms.is_none() && !self.has_late_locks() {
            return Ok(());
        }
        // This pause only saves work. A client's write is not kept waiting for that.
        if self.clock.now_ms < self.outbound.next_draft_ms && self.outbound.api_writes.is_empty() {
            return Ok(());
        }
        let mut draft = Draft::default();
        // A halt does not stop the rest: a paused node still renews locks.
        if self.may(Activity::Propose) {
            self.draft_folder_changes(&mut draft)?;
        }
        if draft.has_room(0) {
            // If the log refuses one of these, its lock is late again.
            for op in self.end_late_locks() {
                draft.push(op, Flight::Forgotten, 0);
            }
        }
        self.draft_api_writes(&mut draft);
        if draft.has_room(0)
            && let Some(before_wall_ms) = self.cluster.retention.before_ms.take()
        {
            // If the log refuses it, the next check finds the same rows.
            draft.push(Op::PruneHistory { before_wall_ms }, Flight::Forgotten, 0);
        }
        if draft.ops.is_empty() { Ok(()) } else { self.send(draft) }
    }

    /// Drafts the changes of this disk, as far as its free space and the pace of bulk work allow.
    fn draft_folder_changes(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        if self.waits_for_space() {
            // From a full disk only the files of services are sent. A program may have cut another file short for lack
            // of space, and the admin can still repair that one while it has not spread. Edited ignore files are an
            // exception, wherever they are: they head each batch, since the rows that they would ignore wait for them.
            // The times of all directories go too.
            let queues = self.service_queues()?;
            self.draft_queues(queues, draft)?;
            return self.draft_directory_times(draft);
        }
        if self.outbound.pace.waits(self.clock.now_ms) {
            // The other hosts have yet to place an earlier batch. Services need not wait for that, unless ignored files
            // have to leave the log first: a new file may need one of their names. Only the full draft below removes
            // them, a limited number at a time.
            if !self.has_files_to_untrack() {
                self.draft_between_batches(draft)?;
            }
            return Ok(());
        }
        // Files that have become ignored leave the log first: a new file may need a name that one of them has.
        for id in self.files_to_untrack(OPS_MAX / 2)? {
            draft.push(Op::Untrack { id }, Flight::Forgotten, 0);
        }
        self.draft_rows(draft)?;
        self.draft_directory_times(draft)?;
        // An edit that another host's rename has carried off, such as into a backup, gets a conflict copy at its path.
        // One that does not fit stays due for the next draft.
        for (op, bytes) in self.copies_of_edits()? {
            if draft.has_room(bytes) {
                draft.push(op, Flight::Forgotten, bytes);
            }
        }
        Ok(())
    }

    /// Puts as many rows of the outbox into a draft as fit, and notes why the others have to wait.
    fn draft_rows(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        let mut queues = self.service_queues()?;
        // Whether all waiting rows, if there are any, belong to one service.
        let is_one_service =
            queues.first().map_or(0, |first| first.rows.len()) == self.pending.queued_count();
        if !is_one_service && !self.order.services.zones().is_empty() {
            // Beside a service, other files always go in small batches, which `share` switches on for a while.
            // Otherwise standbys would get a backlog to place before the service's next change, or before a takeover.
            self.outbound.pace.share(self.clock.now_ms);
        }
        // The queue of the whole folder has the rows of services too. It is used alone if services have filled the last
        // draft (`is_crowded`) and could starve other files. With `is_one_service` both queues have the same rows, and
        // each would add a batch of them.
        if std::mem::take(&mut self.outbound.is_crowded) || is_one_service {
            queues.clear();
        }
        queues.push(ZoneRows {
            zone: Zone::Folder,
            rows: self.pending.queued().take(OPS_MAX).collect(),
        });
        self.draft_queues(queues, draft)
    }

    /// Drafts the rows of services while the next batch has to wait, unless they are bulk work themselves.
    fn draft_between_batches(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        let mut queues = self.service_queues()?;
        queues.retain(|queue| queue.rows.len() <= self.outbound.pace.ops_max(self.clock.now_ms));
        if queues.is_empty() {
            // The times of directories only go along with rows of services. Alone, they wait for the next batch.
            return Ok(());
        }
        self.draft_queues(queues, draft)?;
        self.draft_directory_times(draft)
    }

    /// Drafts a batch of each queue, until the draft is full.
    fn draft_queues(&mut self, queues: Vec<ZoneRows>, draft: &mut Draft) -> Result<(), Fatal> {
        // Two features have to be up to date before any row is judged: the order between a service's databases and its
        // other files, and the cuts, which decide whose rows are sent singly.
        self.begin_commit_order();
        self.step_cuts(CutEvent::BeforeFiles)?;
        draft.needed_for_cuts = self.rows_needed_for_cuts()?;
        // Edited ignore files head each batch, because the rows that their rules would ignore wait for them: a secret
        // must not be sent ahead of its rule. `rules_to_come` are those rules.
        let edited_rules = self.edited_rules();
        draft.rules = self.rules_to_come()?;
        let mut queues = queues.into_iter();
        for ZoneRows { zone, rows } in queues.by_ref() {
            // Large files that a majority holds go first, since other files may wait for them.
            let held = self
                .pending
                .queued_with_majority()
                .filter(|id| zone.covers(self.order.services.zone(*id)));
            let ids = edited_rules.iter().copied().chain(held).chain(rows).collect();
            if self.draft_batch(ids, draft)? == Drafted::Full {
                break;
            }
        }
        self.outbound.is_crowded = queues.next().is_some();
        Ok(())
    }

    /// Drafts rows in this order, up to the size of a batch, and notes why the others wait. Returns `Full` if the draft
    /// has no room left, and otherwise `Taken`.
    fn draft_batch(&mut self, ids: Vec<LocalId>, draft: &mut Draft) -> Result<Drafted, Fatal> {
        let ops_max = self.outbound.pace.ops_max(self.clock.now_ms).saturating_add(draft.ops.len());
        let mut waiting = 0;
        let mut outcome = Drafted::Taken;
        // The renames that are passed over. Later rows wait for them: programs rename a file into place, and then write
        // the file that names it.
        let mut renames = WaitingRenames::default();
        let sees_all = ids.len() < OPS_MAX;
        for id in ids.into_iter().take(OPS_MAX) {
            if draft.ops.len() >= ops_max && self.brings_file(id)? {
                break;
            }
            // A row that an offered file needs must not wait for large files, or the two would wait for each other. An
            // offered file itself is exempt from the waits with a time limit, since it is what those wait for.
            let is_urgent = draft.needed_by_offers.contains(&id);
            let is_large = is_urgent || self.pending.is_offered(id);
            if !is_large && let Some(first) = self.large_file_before(id) {
                // A small change must not overtake a large file that was saved before it. Such rows keep their places
                // in the outbox, and all of them are released together. This wait is short and holds all later rows
                // back too, so it needs neither `sees_all` nor a note in `renames`.
                self.pending.note_blocker(id, Blocker::LargeFile(Some(first)));
                continue;
            }
            let drafted = if self.waits_for_cuts(id, &draft.needed_for_cuts)? {
                // Its service has sent single files for a time, and is about to get cuts again. The first cut carries
                // this row; sent alone, it would mix two moments of the service. The rows in `needed_for_cuts` are
                // exempt. They are in the way of files of the log, and cuts begin only when those are placed, so the
                // service would never send anything again.
                Drafted::Blocked(Blocker::Cuts)
            } else if !is_large
                && !draft.is_done(id)
                && let Some(rename) = self.rename_before(id, &renames)?
            {
                // It may name the file that an earlier, waiting rename puts in place. A large file does not wait here,
                // since the rename may be waiting for it. A row that is in the draft already (`is_done`) has gone ahead
                // because another one needs it.
                Drafted::Blocked(Blocker::LargeFile(Some(rename)))
            } else if !is_urgent && let Some(blocker) = self.strict_blocker(id, draft)? {
                // This wait has no time limit, and applies to offered files too, since an index may be large itself.
                Drafted::Blocked(blocker)
            } else if !is_urgent && self.waits_for_commits(id, |row| draft.is_done(row))? {
                // No entry may have a database that names a missing file. So a database waits for new files, and a
                // deletion waits for the databases. An urgent row is exempt: the database may be waiting for the large
                // file that needs this row, and none of the three would ever go. `is_large` would exempt too much,
                // since a database may be on offer itself.
                Drafted::Blocked(Blocker::Commits)
            } else if let Some(link) = self.link_to_deleted_row(id)? {
                // This row deletes what a symlink still leads to in the log, while the link's own change waits. The
                // link would lead nowhere on the other hosts. This wait has a time limit, so urgent rows need no
                // exemption.
                Drafted::Blocked(Blocker::Link(link))
            } else {
                self.draft_with_successors(id, is_large, draft)?
            };
            match drafted {
                Drafted::Full => {
                    outcome = Drafted::Full;
                    break;
                }
                // A row that waits for a large file keeps its place, so that later changes stay behind it. That is only
                // possible if a draft sees the whole outbox: otherwise the rows beyond would never get their turn.
                Drafted::Blocked(
                    blocker @ (Blocker::LargeFile(_) | Blocker::Needs(_, Delay::LargeFile)),
                ) if sees_all => {
                    self.pending.note_blocker(id, blocker);
                    self.note_waiting_rename(id, &mut renames)?;
                    waiting += 1;
                }
                Drafted::Blocked(blocker) => {
                    // It goes to the end of the outbox.
                    self.pending.block(id, blocker);
                    if blocker == Blocker::Directory {
                        // If the directory is gone, no event would ever end this wait.
                        self.check_directory_of(id)?;
                    }
                    // The rows that this large file needs become urgent for the rest of the draft. That is only for a
                    // real need, such as its name or directory. What it merely follows by a rule of order must keep its
                    // own place.
                    if self.pending.is_offered(id)
                        && self.awaited_by(PendingItem::Row(id))?.0 == Tie::Need
                    {
                        draft.needed_by_offers.extend(self.needed_by(id)?);
                    }
                    waiting += 1;
                }
                Drafted::Taken => {
                    // The row no longer waits behind a rename. Any *ring* of renames that it needed, such as a swap, is
                    // complete. Without the second call, a later ring that fails would take this one back too.
                    self.order.leaves_outbox(id);
                    draft.ring_is_closed();
                }
            }
        }
        if waiting >= WAITING_ROWS_MANY && self.pending.has_offers() {
            self.outbound.next_draft_ms = self.clock.now_ms + TICK_MS / 2;
        }
        Ok(outcome)
    }

    /// Puts a row into a draft. A service's database takes its *successors* along: files that have reused the name of a
    /// deleted one, and that this version of the database may name while the former version names the deleted file.
    ///
    /// The successors come first, so those that do not fit into the database's change go just before it. They are not
    /// taken back from a full draft, or a database with too many of them could never be sent.
    fn draft_with_successors(
        &mut self,
        id: LocalId,
        is_large: bool,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        let successors = self.successors_for(id)?;
        if successors.is_empty() {
            return self.draft_in_order(id, is_large, draft);
        }
        let before = draft.savepoint();
        for row in successors.into_iter().chain([id]) {
            // None of them waits for large files, as `true` says: the database has waited for its files already.
            match self.draft_in_order(row, true, draft)? {
                Drafted::Taken => draft.ring_is_closed(),
                Drafted::Blocked(blocker) => {
                    // Without the database, the successors would replace files that its former version names.
                    draft.return_to(before);
                    return Ok(Drafted::Blocked(if row == id {
                        blocker
                    } else {
                        Blocker::Commits
                    }));
                }
                Drafted::Full => return Ok(Drafted::Full),
            }
        }
        Ok(Drafted::Taken)
    }

    /// Whether a row is a regular file. A batch ends only before one, so that the deletions, directories and links of a
    /// swap of releases stay together.
    fn brings_file(&self, id: LocalId) -> Result<bool, Fatal> {
        Ok(self.seen_stat(id)?.is_some_and(|stat| stat.kind == pickbox_types::stat::Kind::File))
    }

    /// Why a row waits because of the rule `order=strict`: for an earlier large file, or, if it is a deletion, for the
    /// edit of an index that may still name the deleted file. A large file that needs its name may still take it along.
    fn strict_blocker(&self, id: LocalId, draft: &mut Draft) -> Result<Option<Blocker>, Fatal> {
        if let Some(blocker) = self.wait_strictly(id, id, &mut draft.needs)? {
            return Ok(Some(blocker));
        }
        let Some(edit) = self.edit_before(id)? else { return Ok(None) };
        // If the edit needs this deletion, the two would wait for each other. And an edit in the same draft (`is_done`)
        // is early enough, since a change takes effect as a whole.
        let waits = !draft.is_done(edit) && !draft.needs.has(self, edit, id)?;
        Ok(waits.then_some(Blocker::StrictOrder(Some(edit))))
    }

    /// Adds the times of the directories that users changed.
    fn draft_directory_times(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        // A directory that the log gets from this node needs its time sent too. This is not noted while the rows are
        // drafted: a directory that the draft takes back again would have its time sent in every pass.
        for id in draft.directories() {
            self.directory_proposed(id);
        }
        // A directory that neither the log nor this draft has is skipped. It is noted again when it is proposed.
        while draft.has_room(0)
            && let Some((id, mtime)) = self.next_directory_time(|id| draft.makes(id))?
        {
            if let Some(directory) = draft.made_parent(id).or(self.file_of(id)?.map(Parent::Id)) {
                draft.push(Op::DirectoryTime { directory, mtime }, Flight::Forgotten, 0);
            }
        }
        Ok(())
    }

    fn send(&mut self, draft: Draft) -> Result<(), Fatal> {
        self.send_at(draft, self.wall_now_ms())
    }

    /// Proposes a draft with this time of day, in milliseconds since 1970.
    fn send_at(&mut self, draft: Draft, wall_ms: u64) -> Result<(), Fatal> {
        // Each path has a budget of versions, so that programs on two hosts cannot answer each other at full speed.
        for path in draft.versions() {
            self.outbound.traffic.pace.went(path, self.clock.now_ms);
        }
        let (ops, flights, holders) = draft.into_parts();
        self.outbound.was_cut = matches!(ops.first(), Some(Op::Cut(_)));
        let change = Change { wall_ms, ops };
        let payload = payload::encode(&change, self.index.level()).map_err(|_| Fatal::Encode)?;
        let proposal = Arc::new(Proposal {
            origin: self.me,
            incarnation: self.incarnation,
            serial: self.outbound.last_serial.next(),
            holders: holders.map(|holders| holders.into_iter().collect()),
            payload: Payload::Data(payload),
        });
        let mut since_us = Vec::new();
        for row in flights.iter().filter_map(Flight::row) {
            since_us.extend(self.pending.send(row.id));
        }
        let sent_us = self.clock.now_us;
        // If this node misses the entry of the proposal, it looks for its effects only after this index.
        let after = self.index.position().index;
        let in_flight = InFlight { proposal: proposal.clone(), flights, since_us, sent_us, after };
        self.mark_as_sent(&change, &in_flight)?;
        self.note_flight(Some(&in_flight));
        self.outbound.in_flight = Some(in_flight);
        self.outbound.sent_ms = self.clock.now_ms;
        self.out.push_back(Outgoing::Log(Command::Propose(proposal)));
        Ok(())
    }

    /// Adds the waiting writes of clients in their order, as far as they can share one entry.
    fn draft_api_writes(&mut self, draft: &mut Draft) {
        if !self.knows_leader() {
            // No proposal can succeed now. As long as a write was never proposed, its client can be told for certain
            // that it had no effect.
            return;
        }
        let mut written = WriteSet::default();
        let mut later = Vec::new();
        while let Some(mut write) = self.outbound.api_writes.pop_front() {
            // One majority must hold all large contents of an entry. A write that would break this waits, without
            // holding up those behind it.
            if !self.joins(&write, draft.holders_mut()) {
                later.push(write);
                continue;
            }
            let bytes = write.bytes();
            // The position of the entry becomes the token of a lock, and no two holders may get the same token.
            let is_second_lock = write.takes_lock() && draft.gives_lock;
            // Clients name a version by its entry, so `written` lets an entry change each path only once. With two
            // versions of one name, a client that has read the first could overwrite the second unnoticed.
            if !draft.has_room(bytes) || is_second_lock || !written.take(&write.paths()) {
                later.push(write);
                break;
            }
            draft.gives_lock |= write.takes_lock();
            // The peers must keep its large contents until the outcome is known.
            self.contents.undecided_offers.extend(write.large.keys());
            // From now on the log may have the write, so its client can no longer be told that it had no effect.
            write.goes_out();
            let op = write.op();
            draft.push(op, Flight::Api(write), bytes);
        }
        for write in later.into_iter().rev() {
            self.outbound.api_writes.push_front(write);
        }
    }

    /// Notes the proposal in flight in the journal, for the case that this run ends before its outcome is known. The
    /// note is written before the proposal leaves, and again with the rows that its outcome changes.
    pub(in crate::engine) fn note_flight(&mut self, in_flight: Option<&InFlight>) {
        self.rows.note_flight(in_flight.map(InFlight::note));
    }

    /// The log refused the proposal, so its rows and writes wait again.
    pub(in crate::engine) fn refused(&mut self, serial: Serial) -> Result<(), Fatal> {
        let is_current =
            self.outbound.in_flight.as_ref().is_some_and(|sent| sent.proposal.serial == serial);
        if !is_current {
            // A late refusal of an earlier proposal says nothing about this one.
            return Ok(());
        }
        let Some(in_flight) = self.outbound.in_flight.take() else { return Ok(()) };
        if self.outbound.refused.len() < REFUSED_MAX {
            self.outbound.refused.push(in_flight.note());
        }
        self.give_back(in_flight)
    }

    /// Puts the writes of a proposal back into their queue. Its rows are compared anew instead of being repeated, since
    /// the folder may have changed. A `Name` is a row of which only the rename was proposed.
    pub(in crate::engine) fn give_back(&mut self, in_flight: InFlight) -> Result<(), Fatal> {
        self.note_flight(None);
        self.disk.times.send_again(self.clock.now_ms);
        let mut rows = Vec::new();
        for flight in in_flight.flights.into_iter().rev() {
            match flight {
                Flight::Row(row) | Flight::Name(row) => rows.push(row.id),
                Flight::Api(mut write) => {
                    // The members may have changed, and with them the majority for its large contents.
                    self.recheck_holders(&mut write);
                    self.outbound.api_writes.push_front(write);
                }
                Flight::Forgotten => {}
            }
        }
        for id in rows.into_iter().rev() {
            self.pending.land(id);

            // This is also called after loading another node's whole state, which may have the change all the same.
            // (The clients were then told that the outcome is unknown, so their writes are not repeated.) So the other
            // nodes keep the content, and it is offered again if it is still needed.
            self.end_proposed_offer(id);
            self.settle(id)?;
        }
        Ok(())
    }
}
