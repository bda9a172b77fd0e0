//! Works out the space that a plan needs, before anything is changed.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::history_status::HistoryStatus;
use pickbox_types::record::Body;

use crate::batches::LARGE_BYTES_MAX;
use crate::plan::Task;

/// The space that a file takes is a multiple of this.
const BLOCK_BYTES: u64 = 4096;
/// A node takes no large file that leaves less than this free, and stops with less than a quarter of it.
const LEFT_BYTES: u64 = 64 << 20;
/// One transaction takes at most this part of the spare space: the versions that it displaces go only afterwards.
const BATCH_DIVISOR: u64 = 4;

/// The space of one node.
#[derive(Clone, Copy, Debug)]
pub struct NodeRoom<'a> {
    /// Its name.
    pub name: &'a str,
    /// Whether it is the node that is asked. It must write all files.
    pub is_own: bool,
    /// Whether it votes. A majority of the voters must take each large file.
    pub is_voter: bool,
    /// The free bytes of its disk.
    pub free_bytes: u64,
    /// Its history.
    pub history: &'a HistoryStatus,
}

/// What keeps the versions that a plan displaces, so that it can be taken back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WayBack {
    /// The history has room for them.
    History,
    /// A snapshot must be taken first.
    Snapshot,
    /// Nothing can keep them all.
    Incomplete,
}

/// A node without the space for a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// Its name.
    pub node: String,
    /// The bytes that it needs.
    pub needed: u64,
    /// The bytes that it has, or can free.
    pub spare: u64,
}

/// How a plan fits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fit {
    /// See [`WayBack`].
    pub way_back: WayBack,
    /// Most bytes of large files in one transaction.
    pub batch_bytes: u64,
    /// The nodes that cannot write all files.
    pub shortages: Vec<Shortage>,
    /// Whether the plan can be carried out without those.
    pub is_possible: bool,
}

/// The bytes of a plan.
#[derive(Debug, Default)]
struct Needs {
    written: u64,
    largest: u64,
    /// The most that is written beyond what has been displaced and can be dropped.
    peak: u64,
    displaced: u64,
    displaced_files: u64,
}

impl Needs {
    /// The versions up to `pinned` may be in a snapshot, so displacing them frees nothing.
    fn of(tasks: &[Task], pinned: Index) -> Self {
        let blocks = |size: u64| size.div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES);
        let (mut needs, mut freed) = (Self::default(), 0_u64);
        for task in tasks {
            for body in task.changes.iter().filter_map(|change| change.written()) {
                if let Body::File { size, .. } = body {
                    needs.written = needs.written.saturating_add(blocks(*size));
                    needs.largest = needs.largest.max(*size);
                }
            }
            needs.peak = needs.peak.max(needs.written.saturating_sub(freed));
            for (size, version) in &task.displaced {
                needs.displaced = needs.displaced.saturating_add(blocks(*size));
                needs.displaced_files += 1;
                freed =
                    freed.saturating_add(if *version > pinned.get() { blocks(*size) } else { 0 });
            }
        }
        needs
    }

    /// With reflinks, a file that comes from the history shares its blocks.
    fn on(&self, node: &NodeRoom<'_>, bytes: u64) -> u64 {
        if node.history.has_reflinks { self.largest.min(bytes) } else { bytes }
    }

    fn spare(&self, node: &NodeRoom<'_>) -> u64 {
        let left = if self.largest > INLINE_BYTES_MAX { LEFT_BYTES } else { LEFT_BYTES / 4 };
        node.history.pinnable_bytes.max(node.free_bytes.saturating_sub(left))
    }
}

/// How tasks fit on these nodes, of `voters` in all. `pinned` is the index of the newest snapshot.
#[must_use]
pub fn fit(tasks: &[Task], pinned: Index, (nodes, voters): (&[NodeRoom<'_>], usize)) -> Fit {
    let needs = Needs::of(tasks, pinned);
    let keeps_all = |node: &NodeRoom<'_>| {
        needs.displaced_files <= node.history.room_objects
            && needs.displaced <= node.history.room_bytes
    };
    let may_pin =
        |node: &NodeRoom<'_>| needs.on(node, needs.written) <= node.history.pinnable_bytes;
    let way_back = if nodes.is_empty() || nodes.iter().any(keeps_all) {
        WayBack::History
    } else if nodes.iter().all(may_pin) {
        WayBack::Snapshot
    } else {
        WayBack::Incomplete
    };
    let (short, able): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|node| needs.on(node, needs.peak) > needs.spare(node));
    let spare = able.iter().map(|node| needs.spare(node)).min().unwrap_or(u64::MAX);
    let short_voters = short.iter().filter(|node| node.is_voter).count();
    let shortage = |node: &NodeRoom<'_>| Shortage {
        node: node.name.to_owned(),
        needed: needs.on(node, needs.peak),
        spare: needs.spare(node),
    };
    Fit {
        way_back,
        batch_bytes: (spare / BATCH_DIVISOR).min(LARGE_BYTES_MAX),
        shortages: short.iter().map(shortage).collect(),
        is_possible: short.iter().all(|node| !node.is_own) && 2 * short_voters < voters.max(1),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::content_id::ContentId;
    use pickbox_types::name::RelPath;
    use pickbox_types::record::Attributes;
    use pickbox_types::restoring::FileData;
    use proptest::prelude::*;

    use super::*;
    use crate::plan::{PathChange, Verb};

    const MIB: u64 = 1 << 20;

    /// Each pair is the MiB that a task writes and that it displaces. The displaced versions are of index 5.
    fn tasks(sizes: &[(u64, u64)]) -> Vec<Task> {
        let task = |(new, old): &(u64, u64)| {
            let body = Body::File { size: new * MIB, content: ContentId::of(b"") };
            let data = FileData::new(body, Attributes::default());
            let change = PathChange {
                verb: Verb::Replace,
                path: RelPath::root(),
                from: None,
                data,
                version: 1,
            };
            Task { steps: Vec::new(), changes: vec![change], displaced: vec![(old * MIB, 5)] }
        };
        sizes.iter().map(task).collect()
    }

    fn fit_on(sizes: &[(u64, u64)], pinned: u64, spare: &[u64]) -> Fit {
        let history = |mib: &u64| HistoryStatus {
            room_bytes: 50 * MIB,
            room_objects: 1_000,
            pinnable_bytes: mib * MIB,
            ..HistoryStatus::default()
        };
        let histories: Vec<_> = spare.iter().map(history).collect();
        let node = |(at, history)| NodeRoom {
            name: "",
            is_own: at == 0,
            is_voter: true,
            free_bytes: 0,
            history,
        };
        let nodes: Vec<_> = histories.iter().enumerate().map(node).collect();
        fit(&tasks(sizes), Index::new(pinned), (&nodes, nodes.len()))
    }

    #[test]
    fn the_way_back_is_given_up_before_the_restore_is() {
        let outcome = |count: usize, pinned, spare: &[u64]| {
            let fit = fit_on(&vec![(4, 4); count], pinned, spare);
            (fit.way_back, fit.is_possible, fit.shortages.len())
        };
        assert_eq!(outcome(10, 0, &[68; 3]), (WayBack::History, true, 0));
        assert_eq!(outcome(15, 0, &[68; 3]), (WayBack::Snapshot, true, 0));
        assert_eq!(outcome(42, 0, &[68; 3]), (WayBack::Incomplete, true, 0));
        // A snapshot has the displaced versions too.
        assert_eq!(outcome(42, 5, &[200, 200, 68]), (WayBack::Incomplete, true, 1));
        assert_eq!(outcome(42, 5, &[68, 200, 200]), (WayBack::Incomplete, false, 1));
        assert_eq!(outcome(42, 5, &[200, 68, 68]), (WayBack::Incomplete, false, 2));
    }

    proptest! {
        #[test]
        fn a_possible_plan_never_takes_more_than_is_spare(
            sizes in prop::collection::vec((0..40_u64, 0..40_u64), 0..12), spare in 0..200_u64,
        ) {
            let fit = fit_on(&sizes, 0, &[spare]);
            let (mut free, mut is_enough) = (spare, true);
            for (new, old) in sizes {
                is_enough &= new <= free;
                free = free.saturating_sub(new) + if fit.way_back == WayBack::Snapshot { 0 } else { old };
            }
            prop_assert_eq!(fit.is_possible, is_enough);
        }
    }
}
