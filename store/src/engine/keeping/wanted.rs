//! The old contents that the history of this node should have and lacks, and the state of fetching each.
//!
//! One such list is for the contents of snapshots, and one for the versions that a new or returning node has missed. A
//! content is queued, being fetched, or *resting* between two attempts. The list also tells the status what each
//! snapshot lacks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::history_status::SnapshotGap;

use crate::contents::FetchFailure;

/// Small contents that are fetched at a time. A large one counts as many: files of the folder must not wait behind them.
const FETCHING_MAX: usize = 256;
const LARGE_WEIGHT: usize = 64;
/// The first pause before contents are tried again. It doubles up to the longest, and grows with their number,
/// so that many lacking contents do not keep the peers busy with requests.
const PAUSE_MS_MIN: u64 = 500;
const PAUSE_MS_MAX: u64 = 30_000;
const PAUSE_MS_EACH: u64 = 10;

/// Where a wanted content is on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lack {
    /// Nowhere.
    Missing,
    /// Nowhere, because a program on this host deleted the file. It is fetched like a missing one, but its loss raises
    /// no alarm for a scheduled snapshot.
    Deleted,
    /// Only in a current file, while a snapshot that was made with `--copy` needs a copy in the history.
    Uncopied,
    /// In a file that is about to be displaced, and will come to the history by itself.
    Leaving,
}

/// A content that is not in the history.
#[derive(Clone, Debug)]
pub(super) struct WantedContent {
    pub(super) size: u64,
    pub(super) lack: Lack,
    /// It belongs to the snapshots with these indices.
    pub(super) spans: Vec<Range<Index>>,
    /// Why the last attempts failed, and how many did so in a row.
    pub(super) failed: Option<(FetchFailure, u32)>,
}

/// All wanted contents. Each is in one of the three lists, so this is bounded by the contents of snapshots.
#[derive(Debug, Default)]
pub(super) struct WantedContents {
    all: BTreeMap<ContentId, WantedContent>,
    queue: VecDeque<ContentId>,
    /// Each with its weight against `FETCHING_MAX`.
    fetching: Vec<(ContentId, usize)>,
    /// They share one timer, and are all queued again at `rest_ends_ms`.
    resting: Vec<ContentId>,
    rest_ends_ms: u64,
    pause_ms: u64,
    /// Contents that entries displaced, with their sizes. It has yet to be checked whether a snapshot needs them.
    pub(super) unchecked: VecDeque<(ContentId, u64)>,
}

impl WantedContents {
    /// Notes the present state of a content, and queues it if it is new. A known one keeps its count of failures: it is
    /// noted again before each attempt, and would otherwise never count as lost.
    pub(super) fn note(&mut self, content: ContentId, wanted: WantedContent) {
        if let Some(known) = self.all.get_mut(&content) {
            *known = WantedContent { failed: known.failed, ..wanted };
        } else {
            self.all.insert(content, wanted);
            self.queue.push_back(content);
        }
    }

    /// Forgets a content that was taken from the queue.
    pub(super) fn remove(&mut self, content: ContentId) {
        self.all.remove(&content);
        // All has arrived, so the next failure begins with the shortest pause again.
        if self.all.is_empty() {
            self.pause_ms = 0;
        }
    }

    pub(super) fn queued(&self) -> usize {
        self.queue.len()
    }

    /// Takes the next content from the queue, with its size, if another fetch may begin.
    pub(super) fn next(&mut self) -> Option<(ContentId, u64)> {
        if self.fetching.iter().map(|(_, weight)| weight).sum::<usize>() >= FETCHING_MAX {
            return None;
        }
        let content = self.queue.pop_front()?;
        Some((content, self.all.get(&content)?.size))
    }

    pub(super) fn begin_fetch(&mut self, content: ContentId, size: u64) {
        self.fetching.push((content, if size > INLINE_BYTES_MAX { LARGE_WEIGHT } else { 1 }));
    }

    pub(super) fn fetching(&self) -> Vec<ContentId> {
        self.fetching.iter().map(|(content, _)| *content).collect()
    }

    /// Whether the content was being fetched. The caller removes it, or lets it rest.
    pub(super) fn end_fetch(&mut self, content: ContentId) -> bool {
        let before = self.fetching.len();
        self.fetching.retain(|(other, _)| *other != content);
        self.fetching.len() < before
    }

    /// Tries a content again later. Only failures of the same kind in a row add up, and `None` ends the count. That is
    /// for a content which only has to be checked again, such as one that is `Leaving`.
    pub(super) fn rest(&mut self, content: ContentId, failure: Option<FetchFailure>, now_ms: u64) {
        if let Some(wanted) = self.all.get_mut(&content) {
            // Otherwise an offline peer and one "nobody has it" would add up to a lost content, and raise a false
            // alarm.
            let before = wanted.failed.filter(|(why, _)| Some(*why) == failure);
            wanted.failed =
                failure.map(|why| (why, before.map_or(1, |(_, n)| n.saturating_add(1))));
        }
        // The pause doubles once for each round, and not for each content.
        if self.resting.is_empty() {
            self.pause_ms = (self.pause_ms * 2).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
            self.rest_ends_ms = now_ms + self.pause_ms;
        }
        self.rest_ends_ms += PAUSE_MS_EACH;
        self.resting.push(content);
    }

    /// Queues the contents whose rest is over.
    pub(super) fn wake(&mut self, now_ms: u64) {
        if now_ms >= self.rest_ends_ms {
            self.queue.extend(self.resting.drain(..));
        }
    }

    /// Ends the rest, since something has changed.
    pub(super) fn hurry(&mut self) {
        self.rest_ends_ms = 0;
        self.pause_ms = 0;
    }

    /// When there is work; 0 for the next tick.
    pub(super) fn due_ms(&self) -> Option<u64> {
        // The ticks also look for fetches that have failed or were ended elsewhere, which would keep their places.
        let is_idle =
            self.queue.is_empty() && self.fetching.is_empty() && self.unchecked.is_empty();
        if is_idle { (!self.resting.is_empty()).then_some(self.rest_ends_ms) } else { Some(0) }
    }

    /// Whether all contents that no node has of the snapshot at an index are of files that were deleted here.
    ///
    /// A scheduled snapshot raises no alarm then. A clean-up job that runs on all hosts leaves no copy anywhere, and
    /// would make every such snapshot need a person.
    pub(super) fn has_lost_only_deleted(&self, index: Index) -> bool {
        // This looks for a loss that cannot be excused: no deletion here explains it (`Missing`), two fetches in a row
        // found no holder, and it belongs to this snapshot. One failure may be a file that was being moved on a peer.
        !self.all.values().any(|wanted| {
            wanted.lack == Lack::Missing
                && matches!(wanted.failed, Some((FetchFailure::NobodyHasIt, 2..)))
                && wanted.spans.iter().any(|span| span.contains(&index))
        })
    }

    /// What this node lacks of the snapshot at an index.
    pub(super) fn gap(&self, index: Index, is_copied: bool) -> SnapshotGap {
        let mut gap = SnapshotGap { index: index.get(), ..SnapshotGap::default() };
        for wanted in
            self.all.values().filter(|wanted| wanted.spans.iter().any(|span| span.contains(&index)))
        {
            match wanted.lack {
                Lack::Missing | Lack::Deleted => gap.missing += 1,
                Lack::Uncopied if is_copied => gap.uncopied += 1,
                // The bytes are on this disk, which is all that this snapshot needs.
                Lack::Uncopied | Lack::Leaving => continue,
            }
            // A single failure proves little: the file may have been between two places on a peer, and after a lack of
            // space the history removes old versions to make room.
            match wanted.failed {
                // A content that a current file has is not lost, even if its copy failed.
                Some((FetchFailure::NobodyHasIt, 2..)) if wanted.lack != Lack::Uncopied => {
                    gap.lost += 1;
                }
                Some((FetchFailure::NoSpace | FetchFailure::Disk, 2..)) => gap.refused += 1,
                // Other failures, such as an unreachable or busy peer, may pass by themselves.
                _ => {}
            }
        }
        gap
    }
}
