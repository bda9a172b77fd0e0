//! The status of the history, and its alarms.
//!
//! A snapshot *pins* the contents that it needs, and the history never removes those. So snapshots can fill a disk, or
//! be incomplete if a content was lost before it was kept. A *gap* is what this node lacks of one snapshot.

use pickbox_types::alarm::Alarm;
use pickbox_types::history_status::{HistoryStatus, Horizon, SnapshotGap};
use pickbox_types::node_status::DiskSpace;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::snapshots::{NamedSnapshot, SnapshotKind};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Snapshots count as filling a disk only when less than this part of it can still be pinned.
const LEFT_DIVISOR: u64 = 20;
/// Snapshots are blamed for a full disk only if they take at least this part of it.
const PINNED_DIVISOR: u64 = 100;

impl Engine {
    /// The room and the completeness of the history of this node.
    pub(in crate::engine) fn history_status(&mut self) -> Result<HistoryStatus, Fatal> {
        let bytes_since = self.bytes_since()?;
        let gaps = self.snapshot_gaps();
        let history = &self.disk.history;
        let allowance = history.allowance();
        let pinned = history.pinned();
        Ok(HistoryStatus {
            room_bytes: allowance.promised().bytes,
            room_objects: allowance.promised().objects,
            pinned_bytes: pinned.bytes,
            pinned_objects: pinned.objects,
            packed_bytes: history.packed_bytes(),
            pinnable_bytes: allowance.pinnable.bytes,
            pinnable_objects: allowance.pinnable.objects,
            has_reflinks: history.has_reflinks(),
            names_since: self.names_since(),
            bytes_since,
            checked_index: self.checked_index(),
            gaps,
        })
    }

    /// What this node lacks of each snapshot. The copies of a snapshot with `--copy` count only once they are durable,
    /// so this asks the history for a sync when all are there. In a gap, `missing` contents are nowhere on this disk,
    /// and `uncopied` ones are only in a current file. `lost` and `refused` are among those two.
    fn snapshot_gaps(&mut self) -> Vec<SnapshotGap> {
        let history = &self.disk.history;
        let checked = self.checked_index();
        let mut gaps = Vec::new();
        let syncs = std::mem::take(&mut self.keeping.copy_syncs);
        for snapshot in self.index.snapshots().all() {
            let mut gap = self.keeping.wanted.gap(snapshot.index, snapshot.is_copied);
            let known = syncs.get(&gap.index).copied();
            // An empty gap proves nothing before all contents were looked for. If there is a sync, that was so earlier.
            let is_checked = known.is_some() || gap.index <= checked;
            // Only a snapshot with `--copy` promises durable copies. A sync before the last copy has arrived would not
            // cover it.
            if snapshot.is_copied && gap.missing + gap.uncopied == 0 && is_checked {
                let sync = known.unwrap_or_else(|| history.request_sync());
                self.keeping.copy_syncs.insert(gap.index, sync);
                // `snapshot create --copy` waits for the gap to close, and must not return before the copies survive an
                // outage.
                gap.uncopied = u64::from(!history.is_synced(sync));
            }
            if gap.missing + gap.uncopied > 0 {
                gaps.push(gap);
            }
        }
        // Readers take the first gap of an index. Of two snapshots at one index, that must be the one with `--copy`.
        // Otherwise its uncopied contents would not show, and `snapshot create --copy` would return too early.
        gaps.sort_by_key(|gap| (gap.index, std::cmp::Reverse(gap.uncopied)));
        gaps
    }

    /// Whether a snapshot needs a person, because no host has some of its contents.
    ///
    /// A scheduled snapshot is excused if it lacks only files that a program on this host deleted, so that they never
    /// reached the history. A clean-up job that runs on all hosts leaves no copy anywhere, and would raise the alarm
    /// for every such snapshot.
    ///
    /// A manual snapshot is not excused: a person made it, and may rely on restoring just those files. Only `lost`
    /// counts, since a content that is merely missing here is being fetched.
    fn is_incomplete(&self, snapshot: &NamedSnapshot, history: &HistoryStatus) -> bool {
        history.gaps.iter().any(|gap| gap.index == snapshot.index.get() && gap.lost > 0)
            && (snapshot.kind == SnapshotKind::Manual
                || !self.keeping.wanted.has_lost_only_deleted(snapshot.index))
    }

    fn names_since(&self) -> Option<Horizon> {
        let past = self.index.past()?;
        Some(Horizon { index: past.exact_since().get(), wall_ms: past.exact_since_ms })
    }

    /// The entry up to which the contents of all snapshots have been looked for, so that no gap means a whole snapshot.
    fn checked_index(&self) -> u64 {
        let Some(done) = self.keeping.audit.done else { return 0 };
        // A displaced content that was not looked for yet can belong to any snapshot. So can a small file that did not
        // come through the log, and is not copied into the history yet (`has_packed`): overwriting it on all hosts
        // would lose it. Until both are done, no snapshot may be called whole.
        if !self.keeping.wanted.unchecked.is_empty() || !self.keeping.backfill.has_packed() {
            return 0;
        }
        // Nothing is known of a snapshot with `--copy` that is newer than the last pass over all contents, nor of
        // entries that the folder does not show yet. A newer snapshot without `--copy` needs no pass: its contents are
        // current files, and each is checked when it is displaced.
        let snapshots = self.index.snapshots().all().iter();
        let uncopied = snapshots.filter(|snapshot| snapshot.is_copied && snapshot.index > done);
        uncopied.map(|snapshot| snapshot.index.get() - 1).fold(self.placed_index().get(), u64::min)
    }

    /// The alarms about the history. Any user of the host may read alarms, so they name no snapshot.
    pub(in crate::engine) fn history_alarms(&self, history: &HistoryStatus) -> Vec<Alarm> {
        let mut alarms = Vec::from_iter(self.backfill_alarm());
        // Either the disk has refused a pinned content already, or it soon will.
        if history.gaps.iter().any(|gap| gap.refused > 0)
            || self.disk().is_some_and(|disk| fills(history, disk))
        {
            let text = format!(
                "snapshots are filling the disk of {}: they keep {} MiB there, and are never removed \
                 automatically. Add space, or delete snapshots with `pickbox snapshot delete NAME`",
                self.name,
                history.pinned_bytes.div_ceil(1024 * 1024)
            );
            alarms.push(Alarm::new(ProblemKind::SnapshotsFillDisk, text));
        }
        let snapshots = self.index.snapshots().all().iter();
        let incomplete =
            match snapshots.filter(|snapshot| self.is_incomplete(snapshot, history)).count() {
                0 => return alarms,
                1 => "1 snapshot is".to_owned(),
                count => format!("{count} snapshots are"),
            };
        let text = format!(
            "{incomplete} incomplete: no reachable host has the old contents of some files, for example \
             because they were overwritten in place on all hosts. Run `pickbox snapshot list`, and start \
             any host that is offline or delete the snapshot. `pickbox snapshot create NAME --copy` prevents this"
        );
        alarms.push(Alarm::new(ProblemKind::SnapshotIncomplete, text));
        alarms
    }
}

/// Whether it is the snapshots that leave little room on a disk.
fn fills(history: &HistoryStatus, disk: DiskSpace) -> bool {
    let lacks_bytes = history.pinnable_bytes < disk.total_bytes / LEFT_DIVISOR;
    let lacks_inodes = history.pinnable_objects < history.pinned_objects / LEFT_DIVISOR;
    let are_snapshots_large = history.pinned_bytes >= disk.total_bytes / PINNED_DIVISOR;
    // Without `are_snapshots_large`, a disk that other files have filled would get the useless advice to delete
    // snapshots. Inodes need no such test, since their room is measured against what snapshots take already.
    lacks_inodes || (lacks_bytes && are_snapshots_large)
}
