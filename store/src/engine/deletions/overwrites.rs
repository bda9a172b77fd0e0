//! Holds changes before the last good versions would leave the histories. The rule is in [`pickbox_types::brake`].
//!
//! Bytes count alike whether their file is deleted, overwritten, or replaced under any name. A change is weighed when
//! it is about to be proposed, and counted when it is applied. A series of deletions is also weighed as a whole before
//! that. Writes of clients are neither: they name each file on purpose, and include the restores that undo an accident.
//!
//! A version is *displaced* when its file is overwritten or deleted. The *brake* counts the versions that this node
//! has displaced lately, and compares them with the *room* in the histories of the other nodes, from which a restore
//! would take them. A version that a snapshot *pins* takes none of that room. A *draft* is a proposal in the making.
//!
//! Held overwrites share the holds of deletions. Their rows carry [`HoldState::Overwrite`], which survives a restart.

use pickbox_fs::Space;
use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::brake::{Brake, BrakeRule, DisplacedVersion, HistoryRoom};
use pickbox_types::breaker::Verdict;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::ignored::is_ignore_file;
use pickbox_types::kept_cuts::GuardTerms;
use pickbox_types::op::{Change, Op};
use pickbox_types::reconcile::{Decision, Part};
use pickbox_types::record::{Body, FileId, Record};

use crate::agreed::Touched;
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::cluster::peer_status_cache::ANSWER_MS;
use crate::engine::deletions::exemptions::{is_in_snapshot, is_never_held};
use crate::engine::deletions::held_deletions::{HoldFacts, HoldKind};
use crate::engine::deletions::losses::{DeletedKind, Deletion, Fate, Loss};
use crate::engine::deletions::overwrite_count::{DraftCount, HistoryCost};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::deleted_id;
use crate::engine::outbound::transfers::content_of;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::placed::{HoldState, LocalId, Placed};

/// The row of the engine's table with the count.
const COUNT_ROW: &str = "overwrites";
/// The room that is taken for granted. With a hundredth of the disk, it keeps ordinary edits going on full disks.
const ROOM_MIN: HistoryRoom = HistoryRoom { bytes: 1024 * 1024, versions: 256 };
/// How often the other nodes are asked for their room: while many files are overwritten, and while few are.
const ASK_MS: u64 = 1_000;
const ASK_SELDOM_MS: u64 = 60_000;
/// A file is busy if so many of its versions were displaced within this time.
const BUSY_VERSIONS: usize = 4;
const BUSY_MS: u64 = 10 * 60 * 1000;
/// Most busy files that pass a hold.
const BUSY_FILES_MAX: usize = 8;
/// Files with one content that are checked for a remaining copy, and versions that are checked for a restore.
const LOOKED_MAX: usize = 8;
/// The count is stored this long after it changed in a way that the log does not tell.
const STORE_MS: u64 = 5_000;

impl Engine {
    /// Takes over the count of the last run.
    pub(in crate::engine) fn load_overwrites(&mut self) -> Result<(), Fatal> {
        let stored = self.meta(COUNT_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        if let Some(count) = stored {
            self.deletions.overwrites.count = count;
        } else if let Ok(Space { total, total_files, .. }) = Space::of(&self.disk.staging) {
            // A history gets a tenth of its disk. A file system that reports no total sets no limit.
            let tenth = |total: u64| if total == 0 { u64::MAX } else { total / 10 };
            self.deletions.overwrites.count.room = usable(tenth(total), tenth(total_files), total);
        }
        Ok(())
    }

    /// Stores the count with a checkpoint.
    pub(in crate::engine) fn save_overwrites(&mut self) -> Result<(), Fatal> {
        if !self.has_brake() {
            return Ok(());
        }
        let bytes = postcard::to_vec(&self.deletions.overwrites.count);
        self.set_meta(COUNT_ROW, &bytes.map_err(|_| Fatal::Encode)?)
    }

    /// Whether overwrites can be held. The only node of a cluster has nowhere to take the old versions from, so a
    /// rejection could restore nothing.
    pub(super) fn has_brake(&self) -> bool {
        self.deletions.overwrites.rule != BrakeRule::Off
            && self.index.members().servers().count() > 1
    }

    /// Asks the other nodes for their room now and then, so that it is known to callers that cannot wait for the
    /// answers.
    pub(in crate::engine) fn ask_for_room_ahead(&mut self) -> Result<(), Fatal> {
        if self.has_brake() {
            self.ask_for_room(ASK_SELDOM_MS)?;
        }
        Ok(())
    }

    /// The limits and figures by which the cut of a service is checked for a mass change.
    pub(in crate::engine) fn guard_terms(&self) -> GuardTerms {
        let overwrites =
            if self.has_brake() { self.deletions.overwrites.rule } else { BrakeRule::Off };
        GuardTerms {
            deletions: self.deletions.held.rule,
            overwrites,
            room: self.deletions.overwrites.count.room,
            size: self.folder_size(),
            last: self.index.position().index,
        }
    }

    /// Weighs the change of a queued row, and holds it if it is one overwrite too many. Returns what the change costs
    /// the histories, or why the draft cannot take it. `Blocker::HeldDeletion` stands for any hold, and passes on to
    /// the rows that need this one.
    pub(in crate::engine) fn weigh_overwrite(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &DraftCount,
    ) -> Result<Result<HistoryCost, Blocker>, Fatal> {
        // Only holds for lack of room matter here: one for the number of files says nothing about the histories. Such a
        // hold *covers* the directories in which it has rows.
        let open = || self.deletions.held.open(&self.pending).filter(|hold| hold.lacks_room());
        let is_holding = open().next().is_some();
        let is_covered = open().any(|hold| hold.covers(row.parent));
        // New large files beside held ones may be their replacements under other names. Sending them would fill the
        // other disks, and so shrink the histories that have the last good versions.
        if is_covered && self.takes_room(id, row)? {
            self.hold_overwrite(id, row)?;
            return Ok(Err(Blocker::HeldDeletion));
        }
        let Some((file, version, content)) = self.displaced_by_row(id, row)? else {
            return Ok(Ok(HistoryCost::Nothing));
        };
        // The count ends after an hour without overwrites. A pause that a hold enforces must not end it.
        if !is_holding {
            self.deletions.overwrites.count.brake.expire(wall_ms(&self.disk.folder));
        }
        // A content that the draft displaces already needs no further room.
        if !draft.contents.contains(&content) && !self.knows_room(version, draft)? {
            return Ok(Err(Blocker::HistoryRoom));
        }
        let mut room = self.deletions.overwrites.count.room;
        // The extra room is only for the time of a hold, or it would just raise the limit. Large files, and those in
        // the directories of the accident, would use it up at once.
        if is_holding && !is_covered && version.size <= INLINE_BYTES_MAX {
            // A hold must not keep a renewed certificate back, so small files elsewhere may use some of the spare
            // tenth.
            room = HistoryRoom {
                bytes: room.bytes.saturating_add(room.bytes / 20),
                versions: room.versions.saturating_add(room.versions / 20),
            };
        }
        match self.cost_of(version, content, room, draft) {
            Some(cost) => Ok(Ok(cost)),
            // A database or log in use would stop replicating for as long as the hold lasts, so its edits pass. Its
            // deletion (no `seen`) does not: no further versions would follow, and the last one would be at risk.
            None if row.seen.is_some() && self.is_busy_file(id, file)? => {
                Ok(Ok(HistoryCost::Version(version, content)))
            }
            None => self.hold_overwrite(id, row).map(|()| Err(Blocker::HeldDeletion)),
        }
    }

    /// What displacing one more version costs; `None` if the histories have no room for it.
    fn cost_of(
        &self,
        version: DisplacedVersion,
        content: ContentId,
        room: HistoryRoom,
        draft: &DraftCount,
    ) -> Option<HistoryCost> {
        // An empty file has no bytes to keep, and a history stores equal contents once.
        if version.size == 0 || draft.contents.contains(&content) {
            return Some(HistoryCost::Nothing);
        }
        if self.stays_pinned(version, draft.pinned_bytes) {
            return Some(HistoryCost::Pinned(version.bytes()));
        }
        let state = &self.deletions.overwrites;
        let brake = draft.brake.as_ref().unwrap_or(&state.count.brake);
        (brake.weigh(state.rule, room, version) == Verdict::Pass)
            .then_some(HistoryCost::Version(version, content))
    }

    /// Whether a queued row is a new large file, which the other nodes would store in free disk space. Their histories
    /// borrow that space for recent versions, and give it back as the disks fill.
    fn takes_room(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let is_large = row.seen.as_ref().is_some_and(|seen| seen.stat.size > INLINE_BYTES_MAX);
        // A file with a base is weighed by the version that it displaces. A small one travels in the log and takes
        // little space, so a lock file or a certificate still goes. A directory can have a large size too, but has no
        // `content` to send.
        Ok(row.base.is_none() && is_large && row.content().is_some() && self.is_weighed(id, row)?)
    }

    /// Whether the brake applies to the change of a row. Approved changes are exempt, or an approved mass would reach
    /// the limit again and be held anew. So are ignore files and paths with `hold=never`. If an edited ignore file were
    /// held, every change that its new rules match would wait too.
    ///
    /// A draft also asks about rows outside the outbox, because other rows need them. Their changes are not sent yet,
    /// and may be unread or in a hold already. They are weighed once they are queued.
    fn is_weighed(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        Ok(self.has_brake()
            && self.pending.is_queued(id)
            && !is_approved(row)
            && !is_ignore_file(&row.name)
            && !self.is_never_held_row(row)?)
    }

    /// Asks the other nodes for their room if a series of deletions is larger than the room that is taken for granted.
    /// False while their first answers are awaited.
    pub(super) fn knows_room_for(&mut self, fresh: &[Deletion]) -> Result<bool, Fatal> {
        let versions = fresh.iter().filter_map(|deletion| match deletion.kind {
            DeletedKind::File(version, _) => Some(version.bytes()),
            DeletedKind::Directory | DeletedKind::Symlink => None,
        });
        // A single deletion must leave at once, and is still weighed by itself when it is proposed. A series that fits
        // into `ROOM_MIN` does not wait either. It is weighed against the last known room, together with what the brake
        // has counted before, so it can still be held.
        let is_mass = fresh.len() > 1 && versions.fold(0, u64::saturating_add) > ROOM_MIN.bytes;
        if is_mass && self.has_brake() { self.ask_for_room(ASK_MS) } else { Ok(true) }
    }

    /// Checks whether the `fresh` (undecided) deletions must be held for their size. If so, returns an id above those
    /// of all files that belong to the mass deletion: the deletions of newer files do not join the hold. `newest` is
    /// above all ids.
    pub(super) fn exceeding_room(
        &mut self,
        fresh: &[Deletion],
        newest: FileId,
    ) -> Result<Option<FileId>, Fatal> {
        if !self.has_brake() {
            return Ok(None);
        }
        let open = || self.deletions.held.open(&self.pending);
        let held_newest = open().find_map(|hold| match hold.kind {
            HoldKind::LargeDeletions(newest) => Some(newest),
            _ => None,
        });
        // A pause that a hold enforces must not end the count.
        if !open().any(HoldFacts::lacks_room) {
            self.deletions.overwrites.count.brake.expire(wall_ms(&self.disk.folder));
        }
        if !self.fit_into_histories(fresh.iter())? {
            return Ok(Some(newest));
        }
        // The rest of a series that is held belongs to it, although it would fit by itself. Otherwise a slow `rm -r`
        // would pass in parts. Only a loss that was held since this series began shows that; a later series is judged
        // by itself.
        let held = &self.deletions.held;
        let goes_on = |(_, at_ms, loss): (_, u64, &Loss)| {
            at_ms >= held.series.began_ms() && matches!(loss.fate, Fate::Held(_))
        };
        let Some(held_newest) = held_newest else { return Ok(None) };
        Ok(held.breaker.losses().any(goes_on).then_some(held_newest))
    }

    /// Whether the histories have room for the files of these deletions, or need none.
    pub(super) fn fit_into_histories<'a>(
        &self,
        deletions: impl Iterator<Item = &'a Deletion>,
    ) -> Result<bool, Fatal> {
        if !self.has_brake() {
            return Ok(true);
        }
        let room = self.deletions.overwrites.count.room;
        let mut draft = DraftCount::default();
        for deletion in deletions {
            let DeletedKind::File(version, content) = deletion.kind else { continue };
            match self.cost_of(version, content, room, &draft) {
                // The bytes stay in the folder, so they need no room.
                _ if self.has_other_holder(deletion.file, content)? => {}
                Some(cost) => self.count_drafted(cost, &mut draft),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Whether another file still has a content.
    fn has_other_holder(&self, file: FileId, content: ContentId) -> Result<bool, Fatal> {
        for other in self.index.holders_of_content(content, LOOKED_MAX)? {
            if other != file && self.still_has_content(other, content)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds a change that a draft has taken to its count.
    pub(in crate::engine) fn count_drafted(&self, cost: HistoryCost, draft: &mut DraftCount) {
        let count = &self.deletions.overwrites.count;
        match cost {
            HistoryCost::Nothing => {}
            HistoryCost::Pinned(bytes) => {
                draft.pinned_bytes = draft.pinned_bytes.saturating_add(bytes);
            }
            HistoryCost::Version(version, content) => {
                let last = self.index.position().index;
                let now_ms = wall_ms(&self.disk.folder);
                let brake = draft.brake.get_or_insert_with(|| count.brake.clone());
                brake.count(count.room, version, last, now_ms);
                draft.contents.insert(content);
            }
        }
    }

    /// The version that the change of a row would leave to the histories alone.
    fn displaced_by_row(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<(FileId, DisplacedVersion, ContentId)>, Fatal> {
        let Some(base) = &row.base else { return Ok(None) };
        if !self.is_weighed(id, row)? {
            return Ok(None);
        }
        // An edit of an outdated version becomes a conflict copy, and the log does not carry out a deletion of one.
        // Neither displaces anything.
        let record = self.index.record(base.id)?.filter(|record| record.version == base.version);
        let Some((version, content)) = record.as_ref().and_then(version_of) else {
            return Ok(None);
        };
        // A rename or `chmod` displaces no bytes. A restore is the way out of an accident, and must not be held.
        if let Some(new) = row.content()
            && (new == content || self.was_version_of(new, base.id, row)?)
        {
            return Ok(None);
        }
        // The bytes stay in the folder in another file, so no history has to keep them.
        if self.has_other_holder(base.id, content)? {
            return Ok(None);
        }
        Ok(Some((base.id, version, content)))
    }

    /// Whether a file had this content before: writing it is a restore. An earlier file of the same name counts, since
    /// saving by rename gives a file a new id. An empty content does not: otherwise all files that were once empty
    /// could be truncated without a hold.
    fn was_version_of(
        &self,
        content: ContentId,
        file: FileId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let rows = self.index.newest_history(&HistoryFilter::Content(content), LOOKED_MAX)?;
        Ok(rows.iter().any(|old| {
            let has_name = || old.path.split().is_some_and(|(_, name)| name == row.name);
            matches!(old.body, Body::File { size: 1.., .. }) && (old.file == file || has_name())
        }))
    }

    /// Whether a snapshot keeps a version, and the other nodes have space for that.
    ///
    /// If they have not, the version counts like any other. Otherwise a single snapshot would let overwrites fill their
    /// disks.
    fn stays_pinned(&self, version: DisplacedVersion, drafted_bytes: u64) -> bool {
        let state = &self.deletions.overwrites;
        let needed =
            state.pinned_bytes.saturating_add(drafted_bytes).saturating_add(version.bytes());
        is_in_snapshot(&self.index, version)
            && needed <= state.count.pinnable_bytes.max(ROOM_MIN.bytes)
    }

    /// Whether a file is rewritten again and again. Only a few are admitted for their many recent versions, so that a
    /// mass cannot pass in this way.
    fn is_busy_file(&mut self, id: LocalId, file: FileId) -> Result<bool, Fatal> {
        // A database, or a file whose private copy is on offer, is known to be in use, and passes without that limit. A
        // file that was admitted stays so, and does not take a second one of the few places.
        if self.is_sent_from_copy(id) || self.deletions.overwrites.busy.contains(&file) {
            return Ok(true);
        }
        let rows = self.index.newest_history(&HistoryFilter::File(file), BUSY_VERSIONS)?;
        let since_ms = wall_ms(&self.disk.folder).saturating_sub(BUSY_MS);
        let busy = &mut self.deletions.overwrites.busy;
        Ok(rows.get(BUSY_VERSIONS - 1).is_some_and(|oldest| oldest.wall_ms >= since_ms)
            && busy.len() < BUSY_FILES_MAX
            && busy.insert(file))
    }

    /// Whether a program keeps writing to a file, so that its versions are copies and not the bytes in the folder.
    fn is_sent_from_copy(&self, id: LocalId) -> bool {
        self.contents.snapshots.is_on_offer(id) || self.databases.has(id)
    }

    /// Asks the other nodes for their room when it begins to matter. False while their first answers are awaited.
    ///
    /// Ordinary edits fit into `ROOM_MIN` and never wait. Many overwrites need recent figures; for a single large one,
    /// older figures do.
    fn knows_room(&mut self, version: DisplacedVersion, draft: &DraftCount) -> Result<bool, Fatal> {
        let state = &self.deletions.overwrites;
        let brake = draft.brake.as_ref().unwrap_or(&state.count.brake);
        let pinned = state.pinned_bytes.saturating_add(draft.pinned_bytes);
        let is_mass = brake.weigh(state.rule, ROOM_MIN, version) == Verdict::Hold
            // The brake does not count pinned versions, so the first test misses a mass of them. Beyond `ROOM_MIN`,
            // `stays_pinned` needs the space that the others have for them now. An old figure could fill their disks.
            || (is_in_snapshot(&self.index, version)
                && pinned.saturating_add(version.bytes()) > ROOM_MIN.bytes);
        // A single large version is no mass, but may exceed the room. Without asking, it could be weighed against the
        // estimate from this node's own disk (`load_overwrites`).
        if !is_mass && version.bytes() <= ROOM_MIN.bytes {
            return Ok(true);
        }
        self.ask_for_room(if is_mass { ASK_MS } else { ASK_SELDOM_MS })
    }

    /// Asks the other nodes for their room, unless they were asked within `every_ms`. False while the answers are
    /// awaited: the first of a run, and for many files the first after a pause, in which the disks may have filled.
    fn ask_for_room(&mut self, every_ms: u64) -> Result<bool, Fatal> {
        let now_ms = self.clock.now_ms;
        // For a mass of overwrites, a question from before a pause counts as never asked, so the wait begins anew.
        let is_for_few = every_ms > ASK_MS;
        let asked_ms = self.deletions.overwrites.asked_ms;
        let asked_ms =
            asked_ms.filter(|(_, last_ms)| is_for_few || now_ms < last_ms + ASK_SELDOM_MS);
        let first_ms = asked_ms.map_or(now_ms, |(first_ms, _)| first_ms);
        let peers = self.peers();
        if asked_ms.is_none_or(|(_, last_ms)| now_ms >= last_ms + every_ms) {
            let state = &mut self.deletions.overwrites;
            state.asked_ms = Some((first_ms, now_ms));
            // The next answers will include what was pinned so far. Until then it is taken off the old figure.
            state.count.pinnable_bytes =
                state.count.pinnable_bytes.saturating_sub(state.pinned_bytes);
            state.pinned_bytes = 0;
            for peer in &peers {
                // `ask` is false if a request is under way or the last answer is fresh. Any status will do, so the
                // request needs no number.
                if self.cluster.peer_statuses.ask(*peer, now_ms) {
                    self.ask_peer(*peer, 0, PeerRequest::NodeStatus)?;
                }
            }
        }
        self.take_room_of(&peers);
        let statuses = &self.cluster.peer_statuses;
        let is_awaited = |peer: &NodeId| statuses.is_awaited(*peer, first_ms);
        // A node that is offline must not stop the edits. After the wait, the last known room counts.
        Ok(now_ms >= first_ms + ANSWER_MS || !peers.iter().any(is_awaited))
    }

    /// Takes the room from the last reports of these nodes. The largest one counts, because one copy of a version is
    /// enough to bring it back.
    fn take_room_of(&mut self, peers: &[NodeId]) {
        let statuses = &self.cluster.peer_statuses;
        let reports = peers.iter().filter_map(|peer| {
            let status = statuses.last_heard(*peer)?;
            let history = status.history.as_ref()?;
            let total = status.disk.map_or(0, |disk| disk.total_bytes);
            Some((usable(history.room_bytes, history.room_objects, total), history.pinnable_bytes))
        });
        let reports: Vec<_> = reports.collect();
        if let Some((room, pinnable_bytes)) = reports.iter().max_by_key(|(room, _)| room.bytes) {
            let count = &mut self.deletions.overwrites.count;
            count.room = *room;
            count.pinnable_bytes = *pinnable_bytes;
        }
    }

    /// Takes a row out of the outbox into the open hold. The row stores that, so the hold survives a restart.
    fn hold_overwrite(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let note = self.open_hold()?;
        self.deletions.held.note_hold(note, row.parent);
        if self.deletions.held.note_kind(note.number, HoldKind::Overwrites) {
            self.metrics.counters.holds += 1;
            log::error!("event=overwrites_held hold={}", self.hold_name(note.number));
        }
        // If this is a deletion, it has passed the check for the number of files. That verdict is dropped, or a later
        // deletion of the file would skip the check.
        self.pending.forget_deletion(id);
        self.pending.hold(id, note.number);
        self.end_held_offer(id);
        self.set_row(id, Some(&Placed { hold: Some(HoldState::Overwrite(note)), ..row.clone() }))
    }

    /// Ends the transfer of a held content, so that the other nodes drop it and later changes do not wait behind it.
    fn end_held_offer(&mut self, id: LocalId) {
        self.cancel_offer(id);
        self.contents.changing.forget(id);
        self.order.offer_over(id);
        self.outbound.data.remove(id);
    }

    /// Keeps a row in its hold while it would still displace the cluster's version, and returns whether it does. This
    /// is called whenever the row is compared with the log, which also fills the holds again after a restart.
    pub(in crate::engine) fn stays_held(
        &mut self,
        id: LocalId,
        row: &mut Placed,
        decision: &Decision,
    ) -> Result<bool, Fatal> {
        // Deletions that the mass-deletion check has held are handled by `vanished_for_good`. These states are those of
        // `hold_overwrite`, which holds single deletions too, and of a change that would make many files ignored
        // (`Rules`).
        let Some(
            hold @ (HoldState::Overwrite(_) | HoldState::OverwriteApproved | HoldState::Rules(..)),
        ) = row.hold
        else {
            return Ok(false);
        };
        // Until the log is applied, `decision` rests on an outdated tree, and must not end a hold. The row keeps its
        // hold state. Nothing is proposed during the replay, and all rows are compared again after it.
        if !self.is_live() {
            return Ok(false);
        }
        let displaces = match (decision, &row.base) {
            // A deletion displaces the version as an overwrite does. A new file is in a hold because it takes the
            // histories' room, or is a new ignore file. `Create` with a base means that the log has deleted the file,
            // so no version is left to protect.
            (Decision::Delete, _) | (Decision::Create, None) => true,
            // A directory is held only for a rename that would make many of its files ignored.
            (Decision::Propose(parts), _) if row.is_seen_directory() => parts.place == Part::Change,
            // The file leaves the hold if it has its old content again, since nothing is displaced then. So it does if
            // it is now sent from a copy: a database or log in use would stop replicating until a person decides. Many
            // recent versions (`is_busy_file`) do not free a file that is held already. It also leaves if another host
            // has edited it: the held version then becomes a conflict copy, and displaces nothing.
            (Decision::Propose(parts), Some(base)) => {
                parts.content == Part::Change
                    && !self.is_sent_from_copy(id)
                    && self
                        .index
                        .record(base.id)?
                        .is_some_and(|record| record.version == base.version)
            }
            _ => false,
        };
        match hold {
            // The hold was for one content of an ignore file, or one path of a directory (`held_state`). Any other has
            // to be counted anew. A new rule `hold=never` frees such a row in `release_exempt`.
            HoldState::Rules(note, content)
                if displaces && self.held_state(id, row)? == Some(content) =>
            {
                self.deletions.held.note_hold(note, row.parent);
                self.deletions.held.note_kind(note.number, HoldKind::Rules);
                self.pending.hold(id, note.number);
                return Ok(true);
            }
            // A rule `hold=never` that was set meanwhile frees the row.
            HoldState::Overwrite(note) if displaces && !self.is_never_held_row(row)? => {
                self.deletions.held.note_hold(note, row.parent);
                self.deletions.held.note_kind(note.number, HoldKind::Overwrites);
                self.pending.hold(id, note.number);
                self.end_held_offer(id);
                return Ok(true);
            }
            // The approval stays in the row until the change is committed, or the row would be held again.
            HoldState::OverwriteApproved if displaces => {}
            // Nothing is left to hold, and an approval must not cover a later overwrite.
            _ => {
                row.hold = None;
                self.set_row(id, Some(row))?;
            }
        }
        Ok(false)
    }

    /// Counts the versions that an applied change displaced or brought back. Rows are as before its outcome.
    pub(in crate::engine) fn count_overwrites(
        &mut self,
        origin: NodeId,
        change: &Change,
        touched: &[Touched],
    ) -> Result<(), Fatal> {
        // The most files that were displaced since any moment that the brake remembers.
        let count = self.deletions.overwrites.count.brake.worst().map_or(0, |(_, count)| count);
        // The entry of another node matters only if it restores what this one displaced. Finding that out takes a
        // lookup for each file, which is saved while at most one file is counted.
        if !self.has_brake() || (origin != self.me && count <= 1) {
            return Ok(());
        }
        let mut counted = Vec::new();
        for touch in touched {
            let new = content_of(touch.after.as_ref());
            if new == content_of(touch.before.as_ref()) {
                continue;
            }
            // A restore frees room in the count, and is not counted itself, or undoing an accident would lead to a
            // hold. `count > 1` saves the same lookups for ordinary edits of a single file, whose restore then counts
            // as an overwrite.
            let is_restore = count > 1 && self.count_restore(touch)?;
            // Only this node's own edits count. The writes of clients are other operations.
            let op = change.ops.get(touch.op).filter(|_| origin == self.me && !is_restore);
            let displaced = match op {
                Some(Op::Replace { .. } | Op::Delete { .. }) => self.displaced_by_entry(touch)?,
                _ => None,
            };
            counted.extend(displaced);
        }
        // A history stores equal contents once.
        counted.sort_unstable_by_key(|(_, content, _)| *content);
        counted.dedup_by_key(|(_, content, _)| *content);
        for (version, content, last) in counted {
            // A content that a current file has is not at risk.
            if !self.index.holders_of_content(content, 1)?.is_empty() {
                continue;
            }
            let is_pinned = self.stays_pinned(version, 0);
            let state = &mut self.deletions.overwrites;
            if is_pinned {
                state.pinned_bytes = state.pinned_bytes.saturating_add(version.bytes());
            } else {
                state.count.brake.count(state.count.room, version, last, change.wall_ms);
            }
        }
        Ok(())
    }

    /// The version that this node displaced in the last entry, and the last entry at which it was current. `None` if it
    /// does not count: a person approved the change, or the path has `hold=never`.
    fn displaced_by_entry(
        &mut self,
        touch: &Touched,
    ) -> Result<Option<(DisplacedVersion, ContentId, Index)>, Fatal> {
        let Some(before) = &touch.before else { return Ok(None) };
        let row = self.row_of(touch.id)?.map_or(Ok(None), |id| self.row(id))?;
        if row.as_ref().is_some_and(is_approved) {
            // After a kill this entry would be applied again, when its row no longer shows the approval, and be
            // counted. A checkpoint ends that risk.
            self.checkpoint_within(STORE_MS);
            return Ok(None);
        }
        // Only files have bytes, so the path is not that of a directory (`false`).
        if touch.path.as_ref().is_some_and(|path| is_never_held(&self.index, path, false)) {
            return Ok(None);
        }
        let last = self.index.position().index.previous();
        Ok(version_of(before).map(|(version, content)| (version, content, last)))
    }

    /// Stops counting a version whose content a file has again. Returns whether there was one.
    fn count_restore(&mut self, touch: &Touched) -> Result<bool, Fatal> {
        let Some((_, content)) = touch.after.as_ref().and_then(version_of) else {
            return Ok(false);
        };
        let old = self.index.newest_history(&HistoryFilter::Content(content), 1)?.pop();
        // Only what this node displaced was counted.
        let Some(old) = old.filter(|old| old.displaced_by == self.me) else { return Ok(false) };
        let Body::File { size, .. } = old.body else { return Ok(false) };
        // The same bytes in an unrelated file do not bring this file back.
        if old.file != touch.id && Some(&old.path) != touch.path.as_ref() {
            return Ok(false);
        }
        let count = &mut self.deletions.overwrites.count;
        let version = DisplacedVersion { made: old.made, size };
        count.brake.restored(count.room, version, old.key.index.previous());
        Ok(true)
    }

    /// Starts the count anew after an approval. After a rejection it goes on, since the histories are still full.
    pub(super) fn overwrites_decided(&mut self, verdict: Verdict) {
        let state = &mut self.deletions.overwrites;
        match verdict {
            Verdict::Pass => state.count.brake = Brake::default(),
            // The count expires after an hour without overwrites, and the time in the hold must not pass for that.
            Verdict::Hold => state.count.brake.renew(wall_ms(&self.disk.folder)),
        }
        state.busy.clear();
        // The decision is not in the log, so only a checkpoint keeps its effect on the count.
        self.checkpoint_within(0);
    }

    /// Asks for the cluster's version to be placed over a held one. The rejected content goes to the history of this
    /// node, and the logged hash is the way to find it there.
    pub(super) fn reject_overwrite(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        // A new file is removed like a file that the log has deleted.
        let file = row.base.as_ref().map_or_else(|| deleted_id(id), |base| base.id);
        if let (Some(content), Some(path)) = (row.content(), self.path_of_row(id)?) {
            log::warn!("event=overwrite_rejected path=\"{path}\" content={content}");
        }
        self.place_anew(id, Placed { hold: None, ..row }, file)
    }
}

fn is_approved(row: &Placed) -> bool {
    matches!(row.hold, Some(HoldState::Approved | HoldState::OverwriteApproved))
}

/// The version of a record, if it has bytes.
fn version_of(record: &Record) -> Option<(DisplacedVersion, ContentId)> {
    let Body::File { size: size @ 1.., content } = record.body else { return None };
    Some((DisplacedVersion { made: record.made(), size }, content))
}

/// The part of a history's room that overwrites may fill. A tenth stays for the edits of other nodes, and for the
/// versions that a restore displaces.
fn usable(bytes: u64, versions: u64, disk_bytes: u64) -> HistoryRoom {
    HistoryRoom {
        bytes: (bytes - bytes / 10).max(disk_bytes / 100).max(ROOM_MIN.bytes),
        versions: (versions - versions / 10).max(ROOM_MIN.versions),
    }
}
