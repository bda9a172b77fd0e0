//! Holds mass overwriting before the last good versions would leave the histories. The rule is in [`crate::brake`].
//!
//! An overwrite is a new content of a file, however a program wrote it, or the deletion of a file that has a
//! [successor](super::successors). It is weighed when it is about to be proposed, and counted when it is applied.
//! Writes of clients, which include restores, are neither.
//!
//! Held overwrites share the holds of deletions. Their rows carry [`Hold::Overwrite`], which survives a restart.

use pickbox_raft::core::ids::{Index as LogIndex, NodeId};

use crate::agreed::Touched;
use crate::agreed::level::Level;
use crate::brake::{Brake, BrakeRule, DisplacedVersion, HistoryRoom};
use crate::breaker::Verdict;
use crate::content_id::ContentId;
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::cluster::peer_status_cache::ANSWER_MS;
use crate::engine::deletions::overwrite_count::{DraftCount, HistoryCost};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::deleted_id;
use crate::engine::outbound::transfers::content_of;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::folder::Space;
use crate::history_rows::HistoryFilter;
use crate::op::{Change, Op};
use crate::placed::{Hold, LocalId, Placed};
use crate::reconcile::{Decision, Part};
use crate::record::{Body, FileId, Record};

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
            // Until the other nodes have answered, their disks are taken to be like this one.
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
        let bytes = postcard::to_allocvec(&self.deletions.overwrites.count);
        self.set_meta(COUNT_ROW, &bytes.map_err(|_| Fatal::Encode)?)
    }

    /// Whether overwrites can be held. The only node of a cluster has nowhere to take the old versions from.
    pub(super) fn has_brake(&self) -> bool {
        self.deletions.overwrites.rule != BrakeRule::Off
            && self.index.level() >= Level::RULES
            && self.index.members().members.len() > 1
    }

    /// Weighs the change of a queued row. Holds it if it is one overwrite too many.
    pub(in crate::engine) fn weigh_overwrite(
        &mut self,
        id: LocalId,
        row: &Placed,
        draft: &DraftCount,
    ) -> Result<Result<HistoryCost, Blocker>, Fatal> {
        let is_holding = self.deletions.held.holds_overwrites(&self.pending);
        // These files could fill the other disks, whose histories would shrink then.
        if is_holding
            && self.pending.is_queued(id)
            && !is_approved(row)
            && self.is_successor(row)?
        {
            self.hold_overwrite(id, row)?;
            return Ok(Err(Blocker::HeldDeletion));
        }
        let Some((file, version, content)) = self.displaced_by_row(id, row)? else {
            return Ok(Ok(HistoryCost::Nothing));
        };
        if draft.contents.contains(&content) {
            return Ok(Ok(HistoryCost::Nothing));
        }
        if !is_holding {
            self.deletions.overwrites.count.brake.expire(wall_ms(&self.disk.folder));
        }
        if !self.knows_room(version, draft)? {
            return Ok(Err(Blocker::OtherChange));
        }
        if self.stays_pinned(version, draft.pinned_bytes) && !is_holding {
            return Ok(Ok(HistoryCost::Pinned(version.bytes())));
        }
        let state = &self.deletions.overwrites;
        let brake = draft.brake.as_ref().unwrap_or(&state.count.brake);
        let joins = is_holding && brake.worst().is_some_and(|(since, _)| version.made <= since);
        let verdict = brake.weigh(state.rule, state.count.room, version);
        if verdict == Verdict::Pass && !joins || self.is_busy_file(id, file)? {
            return Ok(Ok(HistoryCost::Version(version, content)));
        }
        self.hold_overwrite(id, row)?;
        Ok(Err(Blocker::HeldDeletion))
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
                let (last, now_ms) = (self.index.position().index, wall_ms(&self.disk.folder));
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
        let is_weighed = self.has_brake() && self.pending.is_queued(id) && !is_approved(row);
        let Some(base) = row.base.as_ref().filter(|_| is_weighed) else { return Ok(None) };
        // An edit of an outdated version becomes a conflict copy.
        let record = self.index.record(base.id)?.filter(|record| record.version == base.version);
        let Some((version, content)) = record.as_ref().and_then(version_of) else {
            return Ok(None);
        };
        let is_overwrite = match row.content() {
            Some(new) => new != content && !self.was_version_of(new, base.id, row)?,
            None => {
                row.seen.is_some() || self.has_made_way(base.id, row)? || self.recreates_files()
            }
        };
        if !is_overwrite {
            return Ok(None);
        }
        for other in self.index.holders_of_content(content, LOOKED_MAX)? {
            if other != base.id && self.still_has_content(other, content)? {
                return Ok(None);
            }
        }
        Ok(Some((base.id, version, content)))
    }

    /// Whether a file had this content before: writing it is a restore.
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
    fn stays_pinned(&self, version: DisplacedVersion, drafted_bytes: u64) -> bool {
        let state = &self.deletions.overwrites;
        let needed =
            state.pinned_bytes.saturating_add(drafted_bytes).saturating_add(version.bytes());
        self.is_in_snapshot(version) && needed <= state.count.pinnable_bytes.max(ROOM_MIN.bytes)
    }

    fn is_in_snapshot(&self, version: DisplacedVersion) -> bool {
        self.index.snapshots().all().iter().any(|snapshot| snapshot.index >= version.made)
    }

    /// Whether a file is rewritten again and again. Only a few count as that, so that a mass cannot pass in this way.
    fn is_busy_file(&mut self, id: LocalId, file: FileId) -> Result<bool, Fatal> {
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
    fn knows_room(&mut self, version: DisplacedVersion, draft: &DraftCount) -> Result<bool, Fatal> {
        let (state, now_ms) = (&self.deletions.overwrites, self.clock.now_ms);
        let brake = draft.brake.as_ref().unwrap_or(&state.count.brake);
        let pinned = state.pinned_bytes.saturating_add(draft.pinned_bytes);
        let is_mass = brake.weigh(state.rule, ROOM_MIN, version) == Verdict::Hold
            || self.is_in_snapshot(version)
                && pinned.saturating_add(version.bytes()) > ROOM_MIN.bytes;
        if !is_mass && version.bytes() <= ROOM_MIN.bytes {
            return Ok(true);
        }
        let (every_ms, asked_ms) = (if is_mass { ASK_MS } else { ASK_SELDOM_MS }, state.asked_ms);
        let first_ms = asked_ms.map_or(now_ms, |(first_ms, _)| first_ms);
        let peers = self.peers();
        if asked_ms.is_none_or(|(_, last_ms)| now_ms >= last_ms + every_ms) {
            let state = &mut self.deletions.overwrites;
            state.asked_ms = Some((first_ms, now_ms));
            state.count.pinnable_bytes =
                state.count.pinnable_bytes.saturating_sub(state.pinned_bytes);
            state.pinned_bytes = 0;
            for peer in &peers {
                if self.cluster.peer_statuses.ask(*peer, now_ms) {
                    self.ask_peer(*peer, 0, PeerRequest::NodeStatus)?;
                }
            }
        }
        let heard = self.take_room_of(&peers);
        Ok(heard == peers.len() || now_ms >= first_ms + ANSWER_MS)
    }

    /// Takes the room from the last reports of these nodes, and returns how many have reported. The largest one counts,
    /// because one copy of a version is enough to bring it back.
    fn take_room_of(&mut self, peers: &[NodeId]) -> usize {
        let statuses = &self.cluster.peer_statuses;
        let reports = peers.iter().filter_map(|peer| {
            let status = statuses.last_heard(*peer)?;
            let (history, total) =
                (status.history.as_ref()?, status.disk.map_or(0, |it| it.total_bytes));
            Some((usable(history.room_bytes, history.room_objects, total), history.pinnable_bytes))
        });
        let reports: Vec<_> = reports.collect();
        if let Some((room, pinnable_bytes)) = reports.iter().max_by_key(|(room, _)| room.bytes) {
            let count = &mut self.deletions.overwrites.count;
            (count.room, count.pinnable_bytes) = (*room, *pinnable_bytes);
        }
        reports.len()
    }

    fn hold_overwrite(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let note = self.open_hold()?;
        if self.deletions.held.note_overwrites(note) {
            self.metrics.counters.holds += 1;
            log::error!("event=overwrites_held hold={}", self.hold_name(note.number));
        }
        self.pending.forget_deletion(id);
        self.pending.hold(id, note.number);
        self.end_held_offer(id);
        self.set_row(id, Some(&Placed { hold: Some(Hold::Overwrite(note)), ..row.clone() }))
    }

    /// Lets the other nodes drop a held content, and later changes go on without it.
    fn end_held_offer(&mut self, id: LocalId) {
        self.cancel_offer(id);
        self.contents.changing.forget(id);
        self.contents.transfers.file_order.offer_over(id);
        self.outbound.data.remove(id);
    }

    /// Keeps a row in its hold while it would still displace the cluster's version, and returns whether it does.
    pub(in crate::engine) fn stays_held(
        &mut self,
        id: LocalId,
        row: &mut Placed,
        decision: &Decision,
    ) -> Result<bool, Fatal> {
        let (Some(hold @ (Hold::Overwrite(_) | Hold::OverwriteApproved)), true) =
            (row.hold, self.is_live())
        else {
            return Ok(false);
        };
        let displaces = match (decision, &row.base) {
            (Decision::Delete, _) | (Decision::Create, None) => true,
            (Decision::Propose(parts), Some(base)) => {
                parts.content == Part::Change
                    && !self.is_sent_from_copy(id)
                    && self.index.record(base.id)?.is_some_and(|it| it.version == base.version)
            }
            _ => false,
        };
        match hold {
            Hold::Overwrite(note) if displaces => {
                self.deletions.held.note_overwrites(note);
                self.pending.hold(id, note.number);
                self.end_held_offer(id);
                return Ok(true);
            }
            _ if displaces => {}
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
        let count = self.deletions.overwrites.count.brake.worst().map_or(0, |(_, count)| count);
        if !self.has_brake() || origin != self.me && count <= 1 {
            return Ok(());
        }
        let mut counted = Vec::new();
        for touch in touched {
            let new = content_of(touch.after.as_ref());
            if new == content_of(touch.before.as_ref()) {
                continue;
            }
            let is_restore = count > 1 && self.count_restore(touch)?;
            let op = change.ops.get(touch.op).filter(|_| origin == self.me && !is_restore);
            let displaced = match op {
                Some(Op::Replace { .. } | Op::Delete { .. }) => self.displaced_by_entry(touch)?,
                Some(Op::Create { .. }) => self.deleted_before(touch, change.wall_ms)?,
                _ => None,
            };
            counted.extend(displaced);
        }
        counted.sort_unstable_by_key(|(_, content, _)| *content);
        counted.dedup_by_key(|(_, content, _)| *content);
        for (version, content, last) in counted {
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

    /// The version that this node overwrote in the last entry, with the entry before, unless a person approved that.
    fn displaced_by_entry(
        &mut self,
        touch: &Touched,
    ) -> Result<Option<(DisplacedVersion, ContentId, LogIndex)>, Fatal> {
        let Some(before) = &touch.before else { return Ok(None) };
        let row = self.row_of(touch.id)?.map_or(Ok(None), |id| self.row(id))?;
        if row.as_ref().is_some_and(is_approved) {
            // After a kill this entry would be applied again, and its rows would not say that any more.
            self.checkpoint_within(STORE_MS);
            return Ok(None);
        }
        if touch.after.is_none() && !self.was_succeeded(before)? {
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
        let Some(old) = old.filter(|old| old.displaced_by == self.me) else { return Ok(false) };
        let Body::File { size, .. } = old.body else { return Ok(false) };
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
            Verdict::Pass => {
                (state.count.brake, state.count.recreated) = (Brake::default(), (0, 0));
            }
            Verdict::Hold => state.count.brake.renew(wall_ms(&self.disk.folder)),
        }
        state.busy.clear();
        self.checkpoint_within(0);
    }

    /// Has the cluster's version placed over a held one, which goes to the history of this node.
    pub(super) fn reject_overwrite(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        // A successor is removed like a file that the log has deleted.
        let file = row.base.as_ref().map_or_else(|| deleted_id(id), |base| base.id);
        if let (Some(content), Some(path)) = (row.content(), self.path_of_row(id)?) {
            log::warn!("event=overwrite_rejected path=\"{path}\" content={content}");
        }
        self.place_anew(id, Placed { hold: None, ..row }, file)
    }
}

fn is_approved(row: &Placed) -> bool {
    matches!(row.hold, Some(Hold::Approved | Hold::OverwriteApproved))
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
