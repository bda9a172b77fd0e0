//! Finds the deletions that lose data: those of files whose content no remaining file has.
//!
//! Pure. Copying a tree and then removing the original (`mv` between file systems, `rsync --delete`
//! after a move at the source) deletes every file of it and loses nothing. So each deletion is
//! offset by one remaining file with the same content, one for one: if five hundred equal files are
//! deleted, one remaining file offsets one of them.
//!
//! An upgrade deletes files too, and puts others in their place. These offset deletions in the same way.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;

use crate::content_id::ContentId;
use crate::record::FileId;

/// A deleted file or symlink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeletedFile {
    /// Its id.
    pub id: FileId,
    /// Its content; `None` for a symlink.
    pub content: Option<ContentId>,
}

/// The number of deleted files for each content.
#[must_use]
pub fn by_content(gone: &[DeletedFile]) -> BTreeMap<ContentId, usize> {
    let mut counts = BTreeMap::new();
    for content in gone.iter().filter_map(|gone| gone.content) {
        *counts.entry(content).or_default() += 1;
    }
    counts
}

/// The deleted files that no remaining file offsets, ordered by id. `surviving_copies` is the number of
/// remaining files for each content. Among equal files the oldest count as lost, since they may
/// have existed at more of the moments that the breaker checks.
#[must_use]
pub fn lost(gone: &[DeletedFile], surviving_copies: &BTreeMap<ContentId, usize>) -> Vec<FileId> {
    let mut left = surviving_copies.clone();
    let mut sorted = gone.to_vec();
    sorted.sort_unstable();
    let mut lost: Vec<FileId> = Vec::with_capacity(sorted.len());
    for file in sorted.into_iter().rev() {
        let surviving_copies = file.content.and_then(|content| left.get_mut(&content));
        match surviving_copies {
            Some(count) if *count > 0 => *count -= 1,
            _ => lost.push(file.id),
        }
    }
    lost.reverse();
    lost
}

/// Pairs as many deleted files as possible with files that have arrived in their place. Each deleted file comes with
/// the first entry at which an arrival counts for it, and each other file with the entry at which it arrived.
#[must_use]
pub fn replacements<D, A>(
    mut deleted: Vec<(Index, D)>,
    mut arrived: Vec<(Index, A)>,
) -> Vec<(D, A)> {
    deleted.sort_by_key(|(since, _)| std::cmp::Reverse(*since));
    arrived.sort_by_key(|(at, _)| *at);
    let pair = |(since, file)| Some((file, arrived.pop_if(|(at, _)| *at >= since)?.1));
    deleted.into_iter().filter_map(pair).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::breaker::{Breaker, FolderSize, HoldRule, Verdict};

    fn id(index: u64) -> FileId {
        FileId { epoch: 0, index: Index::new(index), ordinal: 0 }
    }

    fn content(number: u64) -> ContentId {
        ContentId::of(&number.to_be_bytes())
    }

    fn gone(range: std::ops::Range<u64>) -> Vec<DeletedFile> {
        range.map(|n| DeletedFile { id: id(n), content: Some(content(n)) }).collect()
    }

    fn verdict(
        gone: &[DeletedFile],
        surviving_copies: &BTreeMap<ContentId, usize>,
        files: u64,
    ) -> Verdict {
        let scale = FolderSize { now_ms: 5, files, newest: id(99_999) };
        Breaker::default().weigh(HoldRule::default(), scale, &lost(gone, surviving_copies))
    }

    /// Trap T20: a tree that was copied and then removed passes; as many files deleted by `rm -rf`
    /// are held.
    #[test]
    fn a_copy_makes_up_for_the_original_and_nothing_else_does() {
        let all = gone(0..400);
        let copies: BTreeMap<_, _> = (0..400).map(|n| (content(n), 1)).collect();
        assert_eq!(verdict(&all, &copies, 800), Verdict::Pass);
        assert_eq!(verdict(&all, &BTreeMap::new(), 800), Verdict::Hold);
        let others: BTreeMap<_, _> = (400..800).map(|n| (content(n), 1)).collect();
        assert_eq!(verdict(&all, &others, 800), Verdict::Hold);
        let half: BTreeMap<_, _> = (0..199).map(|n| (content(n), 1)).collect();
        assert_eq!(verdict(&all, &half, 800), Verdict::Hold, "201 of 800 are too many");
    }

    /// Trap T20: one remaining file does not offset five hundred.
    #[test]
    fn one_heir_makes_up_for_one_file() {
        let equal: Vec<_> =
            (0..500).map(|n| DeletedFile { id: id(n), content: Some(content(7)) }).collect();
        let one = BTreeMap::from([(content(7), 1)]);
        assert_eq!(lost(&equal, &one), (0..499).map(id).collect::<Vec<_>>());
        assert_eq!(verdict(&equal, &one, 501), Verdict::Hold);
    }

    proptest! {
        /// By Hall's theorem, the deletions that stay unpaired are the worst shortage from any entry on.
        #[test]
        fn new_files_replace_as_many_older_ones_as_they_can(
            deleted in prop::collection::vec(0..6_u64, 0..20),
            arrived in prop::collection::vec(0..6_u64, 0..20),
        ) {
            let keyed = |all: &[u64]| all.iter().map(|at| (Index::new(*at), *at)).collect();
            let pairs = replacements(keyed(&deleted), keyed(&arrived));
            prop_assert!(pairs.iter().all(|(since, at)| at >= since));
            let from = |all: &[u64], first| all.iter().filter(|at| **at >= first).count();
            let shortage = (0..6).map(|at| from(&deleted, at).saturating_sub(from(&arrived, at))).max();
            prop_assert_eq!(Some(deleted.len() - pairs.len()), shortage);
        }

        /// The order of the files does not change the result. It has as many files as the remaining copies do
        /// not offset, no more of them with more copies, and only deleted ones.
        #[test]
        fn a_loss_depends_on_what_went_and_what_is_left_alone(
            contents in prop::collection::vec(prop::option::of(0..6_u64), 0..40),
            left in prop::collection::btree_map(0..8_u64, 0..5_usize, 0..8),
            seed in any::<prop::sample::Index>(),
        ) {
            let gone: Vec<DeletedFile> = (0..).zip(&contents)
                .map(|(n, of)| DeletedFile { id: id(n), content: of.map(content) })
                .collect();
            let surviving_copies: BTreeMap<_, _> = left.iter().map(|(n, count)| (content(*n), *count)).collect();
            let found = lost(&gone, &surviving_copies);
            let mut turned = gone.clone();
            if !turned.is_empty() {
                let by = seed.index(turned.len());
                turned.rotate_left(by);
            }
            prop_assert_eq!(&lost(&turned, &surviving_copies), &found);
            let made_up: usize = by_content(&gone).iter()
                .map(|(content, count)| (*count).min(surviving_copies.get(content).copied().unwrap_or(0)))
                .sum();
            prop_assert_eq!(found.len(), gone.len() - made_up);
            prop_assert!(found.iter().all(|id| gone.iter().any(|gone| gone.id == *id)));
            let more: BTreeMap<_, _> = surviving_copies.iter().map(|(content, n)| (*content, n + 1)).collect();
            prop_assert!(lost(&gone, &more).iter().all(|id| found.contains(id)));
            prop_assert_eq!(lost(&gone, &BTreeMap::new()).len(), gone.len());
        }
    }
}
