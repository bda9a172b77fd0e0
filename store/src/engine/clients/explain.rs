//! Lists all pending work with its explanations. `status`, `why`, `flush` and `wait` all read it from here, so they
//! cannot disagree.
//!
//! The wording is in `pending/explanation.rs`, which does not know the engine: it gets its facts through
//! `Circumstances`, implemented below.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use crate::engine::deletions::rejections::RestoreId;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Gates;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::outbound::snapshot_offers::Sending;
use crate::engine::pending::explanation::{Circumstances, Explanation, Obstacle, TransferState};
use crate::engine::pending::reason::Wait;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Most rows, and most files, that a report checks for stalls and alarms. Those that can be stalled or alarming are
/// listed first.
pub(in crate::engine) const CHECKED_MAX: usize = 32 * 1024;

/// Something for which work is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) enum PendingItem {
    /// A change of this disk, on its way to the log.
    Row(LocalId),
    /// A change of the log, on its way to this disk.
    File(FileId),
    /// The modification time of a directory of this disk, on its way to the log.
    DirectoryTime(LocalId),
    /// A file whose deletion was rejected, on its way back into the log.
    Restore(RestoreId),
    /// The removal of ignored files from the tree.
    Untracking,
}

impl Circumstances for Engine {
    fn now_ms(&self) -> u64 {
        self.clock.now_ms
    }

    fn halts(&self) -> Gates {
        self.gates()
    }

    fn reason_of(&self, row: LocalId) -> Option<Wait> {
        self.pending.reason(row)
    }

    fn name_of_hold(&self, number: u32) -> String {
        self.hold_name(number)
    }

    fn is_decided(&self, hold: u32) -> bool {
        self.deletions.decisions.covers(hold)
    }

    fn is_overwrite(&self, id: LocalId) -> bool {
        self.is_held_overwrite(id)
    }

    fn is_ignore_file(&self, id: LocalId) -> bool {
        self.is_held_rules(id)
    }

    fn obstacle(&self, id: LocalId) -> Option<Obstacle> {
        // The name service has yet to name the file's owner, or an account in its ACL. Sent with a mere number, the
        // file could go to a wrong account on other hosts.
        if let Some(unknown) = self.disk.unnamed.awaited_by(id) {
            return Some(Obstacle::Account(unknown.clone()));
        }
        // A path is *left out* if it cannot be replicated, such as an unreadable file. Only the first obstacle that
        // holds is reported.
        let left_out = &self.sightings.left_out;
        let open = &self.sightings.open_for_writing;
        // Looking up the path is saved if no path has such an obstacle. An error of the index can be dropped here,
        // since the next step of the engine fails too.
        if !(left_out.is_empty() && open.is_empty())
            && let Ok(Some(path)) = self.path_of_row(id)
        {
            if let Some(why) = left_out.get(&path) {
                return Some(Obstacle::LeftOut(why));
            }
            if open.contains(&path) {
                return Some(Obstacle::Writer);
            }
        }
        if self.databases.has(id) {
            let is_stuck = self.databases.is_stuck(id);
            return Some(if is_stuck { Obstacle::LockedDatabase } else { Obstacle::Database });
        }
        let Sending::AwaitsSnapshot { due_ms } = self.sending(id)? else { return None };
        Some(Obstacle::Changing { due_ms })
    }

    fn outgoing(&self, id: LocalId) -> TransferState {
        // A transfer that is not moving is reported as a stall if it lasts. A stuck database is one of which the last
        // attempts to make a consistent copy have all failed. It counts as moving, because no transfer is at fault.
        // Its real cause (`Obstacle::LockedDatabase`) is shown only while the row waits for a look, not for an offer.
        let is_moving = self.sending(id).is_some_and(|sending| sending != Sending::Stalled)
            || self.databases.is_stuck(id);
        TransferState { text: self.why_on_offer(id), is_moving }
    }

    fn incoming_content(&self, content: ContentId) -> TransferState {
        let transfers = &self.contents.transfers;
        TransferState { text: transfers.why_missing(content), is_moving: transfers.is_receiving() }
    }

    fn has_moving_transfers(&self) -> bool {
        self.contents.transfers.is_receiving()
    }
}

impl Engine {
    /// Why a row of this disk waits; `None` if no work is pending for it.
    pub(in crate::engine) fn explain_row(&self, id: LocalId) -> Option<Explanation> {
        match self.pending.reason(id) {
            Some(reason) => Some(Explanation::of_row(id, reason, self)),
            // A file that kept changing was sent as a copy. Until the file is compared with that copy, the log may lack
            // a change although the row has no reason.
            None => self.contents.snapshots.has_ended(id).then(Explanation::of_sent_copy),
        }
    }

    /// Why some work is pending; `None` if it is done.
    pub(in crate::engine) fn explain(&self, item: PendingItem) -> Option<Explanation> {
        match item {
            PendingItem::Row(id) => self.explain_row(id),
            PendingItem::File(id) => self.explain_file(id),
            PendingItem::DirectoryTime(id) => {
                self.disk.times.is_owed(id).then(|| Explanation::of_directory_time(self.gates()))
            }
            PendingItem::Restore(id) => {
                self.deletions.rejections.path(id).map(|_| Explanation::of_restore(self.gates()))
            }
            PendingItem::Untracking => {
                self.has_files_to_untrack().then(|| Explanation::of_untracking(self.gates()))
            }
        }
    }

    /// Why a file of the log is not in the folder; `None` if it is.
    pub(in crate::engine) fn explain_file(&self, id: FileId) -> Option<Explanation> {
        self.inbound.unplaced.since_of(id)?;
        Some(Explanation::of_file(self.inbound.stuck.get(id), self))
    }

    /// All work on its way to the log. A flush waits for nothing else.
    pub(in crate::engine) fn outgoing_items(&self) -> impl Iterator<Item = PendingItem> + '_ {
        self.pending.ids().map(PendingItem::Row).chain(self.other_outgoing())
    }

    /// The work on its way to the log that [`Pending`](crate::engine::pending::Pending) has no record of.
    pub(super) fn other_outgoing(&self) -> impl Iterator<Item = PendingItem> + '_ {
        // Rows that were sent as a copy and are yet to be compared again. One that has a reason is listed already.
        let copies = self.contents.snapshots.ended().into_iter();
        let copies = copies.filter(|id| self.pending.reason(*id).is_none()).map(PendingItem::Row);
        copies
            .chain(self.deletions.rejections.restores().map(PendingItem::Restore))
            .chain(self.disk.times.owed().map(PendingItem::DirectoryTime))
            .chain(self.has_files_to_untrack().then_some(PendingItem::Untracking))
    }

    /// The files that wait to be placed since an entry up to `index`. Later ones are left out: in a busy folder, a wait
    /// that included them might never end. Those that are stuck for a reason come first, so that a limit does not hide
    /// them behind those that only wait for their turn.
    pub(in crate::engine) fn pending_files(
        &self,
        index: Index,
    ) -> impl Iterator<Item = (FileId, Explanation)> + '_ {
        let unplaced = &self.inbound.unplaced;
        let stuck = &self.inbound.stuck;
        let is_meant =
            move |id: &FileId| unplaced.since_of(*id).is_some_and(|since| since <= index);
        let in_turn =
            unplaced.all().take_while(move |(since, _)| *since <= index).map(|(_, id)| id);
        let all = stuck
            .iter()
            .map(|(id, _)| id)
            .filter(is_meant)
            .chain(in_turn.filter(|id| stuck.get(*id).is_none()));
        all.filter_map(|id| Some((id, self.explain_file(id)?)))
    }

    /// The pending work in both directions, up to `limit` items of each.
    #[cfg(any(test, feature = "simulated"))]
    pub(in crate::engine) fn pending_items(
        &self,
        limit: usize,
    ) -> impl Iterator<Item = (PendingItem, Explanation)> + '_ {
        self.explained(self.outgoing_items(), limit)
    }

    /// The pending work in both directions, up to `limit` items of each. It leaves out the holds that await a decision:
    /// reports give each one line, and its many rows would use up the limit. The rows of a decided hold are ordinary
    /// work again.
    pub(in crate::engine) fn items_outside_holds(
        &self,
        limit: usize,
    ) -> impl Iterator<Item = (PendingItem, Explanation)> + '_ {
        let decided = self.pending.holds().filter(|hold| self.is_decided(*hold));
        let decided = decided.flat_map(|hold| self.pending.held_in(hold));
        let rows = self.pending.ids_outside_holds().chain(decided).map(PendingItem::Row);
        self.explained(rows.chain(self.other_outgoing()), limit)
    }

    fn explained(
        &self,
        outgoing: impl Iterator<Item = PendingItem>,
        limit: usize,
    ) -> impl Iterator<Item = (PendingItem, Explanation)> {
        let files = self
            .pending_files(Index::MAX)
            .take(limit)
            .map(|(id, why)| (PendingItem::File(id), why));
        let outgoing = outgoing.filter_map(|item| Some((item, self.explain(item)?)));
        files.chain(outgoing.take(limit))
    }

    /// The pending work at a path. Several rows can have one path, such as a file and its former version.
    pub(in crate::engine) fn pending_at(&self, path: &RelPath) -> Result<Vec<Explanation>, Fatal> {
        let mut found = Vec::new();
        let mut files: Vec<_> = self.index.resolve(path)?.into_iter().collect();
        let name = path.split().map(|(_, name)| name);
        for id in self.pending.ids() {
            let row = self.tables()?.shared(id)?;
            // Working out a path costs several look-ups, so rows with another name are skipped. A row in quarantine may
            // be shown under another name than its own.
            // A row that cannot be found has no name to rule it out.
            let may_match = row.is_none_or(|row| {
                row.parent == LocalId::QUARANTINE || Some(&row.name) == name.as_ref()
            });
            if may_match && self.shown_path(id)? == *path {
                found.push(PendingItem::Row(id));
            }
        }
        for item in self.other_outgoing() {
            if self.path_of_item(item)? == *path {
                found.push(item);
            }
        }
        // A file that the log has deleted or moved is still at its former path here.
        if let Some(id) = self.resolve_local(path)? {
            files.extend(self.file_of(id)?.filter(|file| !files.contains(file)));
        }
        found.extend(files.into_iter().map(PendingItem::File));
        found
            .into_iter()
            .filter_map(|item| Some(self.with_object(item, self.explain(item)?)))
            .collect()
    }

    /// Adds to an explanation the path that its work waits for, unless that is its own. Only reports need it.
    pub(in crate::engine) fn with_object(
        &self,
        item: PendingItem,
        why: Explanation,
    ) -> Result<Explanation, Fatal> {
        // `awaited_by` gives the kind of the wait, which a report does not need, and the awaited work. A line has room
        // for one path, so the first stands for all.
        let path = match (item, self.awaited_by(item)?.1.first()) {
            (_, Some(awaited)) => self.path_of_item(*awaited)?,
            // The file waits for no other work, but for the watcher to look at a name.
            (PendingItem::File(id), None)
                if let Some(WaitReason::Look(parent, name)) = self.inbound.stuck.get(id) =>
            {
                self.shown_path(*parent)?.join(name)
            }
            _ => return Ok(why),
        };
        // `path_of_item` gives the root for work that has no known path, so naming it would mislead.
        Ok(if path.is_root() || path == self.path_of_item(item)? { why } else { why.naming(&path) })
    }

    /// The line that names an item and its reason.
    pub(in crate::engine) fn pending_line(
        &self,
        item: PendingItem,
        why: &Explanation,
    ) -> Result<String, Fatal> {
        Ok(format!(
            "{}: {}",
            self.path_of_item(item)?,
            self.with_object(item, why.clone())?.words()
        ))
    }

    /// The path under which users know an item.
    pub(in crate::engine) fn path_of_item(&self, item: PendingItem) -> Result<RelPath, Fatal> {
        match item {
            PendingItem::Row(id) | PendingItem::DirectoryTime(id) => self.shown_path(id),
            PendingItem::Restore(id) => {
                Ok(self.deletions.rejections.path(id).cloned().unwrap_or_default())
            }
            PendingItem::Untracking => Ok(RelPath::root()),
            PendingItem::File(id) => match (self.index.path_of(id)?, self.row_of(id)?) {
                // The log has deleted the file, so only its row still has a path.
                (None, Some(local)) => self.shown_path(local),
                (path, _) => Ok(path.unwrap_or_default()),
            },
        }
    }

    /// The path under which users know a row. For a row in quarantine, or below one, that is where it belongs.
    pub(in crate::engine) fn shown_path(&self, id: LocalId) -> Result<RelPath, Fatal> {
        if let Some(path) = self.home_path(id)? {
            return Ok(path);
        }
        // A row that has lost its name can outlive the row of its directory. Then the directory's path is taken from
        // the log.
        let Some(row) = self.row(id)? else { return Ok(RelPath::root()) };
        Ok(self
            .home_path_in_log(&row)?
            .and_then(|path| path.split())
            .map_or_else(RelPath::root, |(directory, _)| directory)
            .join(&row.name))
    }
}
