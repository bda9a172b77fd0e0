//! Chooses the kept cuts for which one node has room. The service that takes the most loses a whole cut at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use pickbox_raft_core::ids::Index;

use super::{KEPT_CUTS_MAX, KeptCuts, least_missed};
use crate::content_id::ContentId;
use crate::thinning::HistorySize;

/// Some of the kept cuts, with one bit for each position.
type CutSet = u128;

const _: () = assert!(KEPT_CUTS_MAX <= 128);

fn set_of(positions: impl Iterator<Item = usize>) -> CutSet {
    positions.fold(0, |set, position| set | (1 << position))
}

/// The old contents that the kept cuts of one service need.
#[derive(Debug, Default)]
pub struct CutContents {
    contents: BTreeMap<ContentId, (CutSet, u64)>,
    /// The cuts of which this node lacks a content.
    broken: CutSet,
}

impl CutContents {
    /// A content that was current during `life` takes so many bytes.
    pub fn add(&mut self, cuts: &KeptCuts, life: Range<Index>, content: ContentId, bytes: u64) {
        self.contents.entry(content).or_insert((0, bytes)).0 |= set_of(cuts.positions(life));
    }

    /// A content that was current during `life` is not on this node.
    pub fn add_lacking(&mut self, cuts: &KeptCuts, life: Range<Index>) {
        self.broken |= set_of(cuts.positions(life));
    }
}

/// The cuts that one service still has.
struct ServiceChoice<'a> {
    needs: &'a CutContents,
    /// The sum of the contents that exactly these cuts need.
    sizes: BTreeMap<CutSet, HistorySize>,
    kept: CutSet,
    size: HistorySize,
}

impl<'a> ServiceChoice<'a> {
    fn new(cuts: &KeptCuts, needs: &'a CutContents, room: HistorySize) -> Self {
        let mut sizes = BTreeMap::<_, HistorySize>::new();
        for (set, bytes) in needs.contents.values() {
            let sum = sizes.entry(*set).or_default();
            *sum = sum.plus(HistorySize::one(*bytes));
        }
        let mut choice = Self { needs, sizes, kept: 0, size: HistorySize::default() };
        // No cut goes for one that would not fit by itself.
        let fitting =
            set_of((0..cuts.all().len()).filter(|at| choice.size_of(1 << at).is_within(room)));
        choice.keep(fitting);
        choice
    }

    fn size_of(&self, cuts: CutSet) -> HistorySize {
        let needed = self.sizes.iter().filter(|(set, _)| *set & cuts != 0);
        needed.fold(HistorySize::default(), |sum, (_, size)| sum.plus(*size))
    }

    fn keep(&mut self, cuts: CutSet) {
        (self.kept, self.size) = (cuts, self.size_of(cuts));
    }

    /// A broken cut goes first, but only if room is short: another node may have the rest of it.
    fn drop_one(&mut self, cuts: &KeptCuts) {
        let among = match self.kept & self.needs.broken {
            0 => self.kept,
            broken => broken,
        };
        let times = cuts.all().iter().map(|it| it.wall_ms).enumerate();
        let (positions, times): (Vec<_>, Vec<_>) =
            times.filter(|(at, _)| among & (1 << at) != 0).unzip();
        self.keep(positions.get(least_missed(&times)).map_or(0, |at| self.kept & !(1 << at)));
    }
}

/// The contents of the cuts that fit into `room`.
#[must_use]
pub fn contents_to_keep(
    cuts: &KeptCuts,
    services: &[CutContents],
    room: HistorySize,
) -> BTreeSet<ContentId> {
    let mut all: Vec<_> = services.iter().map(|it| ServiceChoice::new(cuts, it, room)).collect();
    let figures: [fn(HistorySize) -> u64; 2] = [|it| it.bytes, |it| it.objects];
    for figure in figures {
        while all.iter().map(|it| figure(it.size)).fold(0, u64::saturating_add) > figure(room)
            && let Some(largest) = all.iter_mut().max_by_key(|it| figure(it.size))
        {
            largest.drop_one(cuts);
        }
    }
    let kept = all
        .iter()
        .flat_map(|it| it.needs.contents.iter().filter(move |(_, (set, _))| set & it.kept != 0));
    kept.map(|(content, _)| *content).collect()
}

/// The room of the cuts in a history of the size `share`: half of it, and up to four fifths if the versions of `other`
/// files leave that. But it is at most what the [brake](crate::brake) has left `unpromised` to those, down to a tenth.
#[must_use]
pub fn room_for_cuts(
    share: HistorySize,
    other: HistorySize,
    unpromised: HistorySize,
) -> HistorySize {
    let room = |figure: fn(HistorySize) -> u64| {
        let tenth = figure(share) / 10;
        (8 * tenth - figure(other).min(3 * tenth)).min(figure(unpromised).max(tenth))
    };
    HistorySize { objects: room(|it| it.objects), bytes: room(|it| it.bytes) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kept_cuts::tests::moment;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// Each file changes at its own pace, and the history is trimmed after each cut.
        #[test]
        fn the_room_is_filled_with_whole_cuts(
            files in prop::collection::vec((1..5_u64, 1..99_u64), 1..5),
            fitting in 1..6_usize,
        ) {
            let bytes = files.iter().map(|(_, size)| size).sum::<u64>() * u64::try_from(fitting).unwrap();
            let versions = |at: u64| files.iter().enumerate().map(move |(file, (pace, size))| {
                let made = at - at % pace;
                let content = ContentId::of(format!("{file} {made}").as_bytes());
                (content, *size, Index::new(made)..Index::new(made + pace))
            });
            let (mut cuts, mut held) = (KeptCuts::default(), BTreeMap::new());
            for now in 0..40 {
                cuts.keep(moment(now));
                held.extend(versions(now).map(|(content, size, _)| (content, size)));
                let mut needs = CutContents::default();
                for (content, size, life) in (0..=now).flat_map(versions) {
                    if held.contains_key(&content) {
                        needs.add(&cuts, life, content, size);
                    } else {
                        needs.add_lacking(&cuts, life);
                    }
                }
                let kept = contents_to_keep(&cuts, &[needs], HistorySize { bytes, ..HistorySize::ALL });
                held.retain(|content, _| kept.contains(content));
                prop_assert!(held.values().sum::<u64>() <= bytes);
            }
            let whole: Vec<_> = (0..40).filter(|at| versions(*at).all(|it| held.contains_key(&it.0))).collect();
            prop_assert!(whole.len() >= fitting && whole.contains(&39), "{whole:?}");
            prop_assert!(fitting == 1 || whole.contains(&0), "{whole:?}");
        }
    }
}
