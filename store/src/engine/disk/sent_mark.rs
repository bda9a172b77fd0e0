//! Notices that this host has sent more than its disk remembers.
//!
//! After a power outage, a writer's disk has at least its last cut, and often newer writes that no other host has. After
//! the host was put back to an image, it has less. Neither the files nor their times tell the two apart, and the index
//! has gone back along with the folder.
//!
//! So a small file on the folder's file system, the *sent mark*, names a proposal before that leaves. It is synced after
//! the files of the proposal, so no outage leaves it behind the log. If the log has a later proposal of this node, the
//! disk is not known to have what that one sent.
//!
//! Only proposals that the disk is relied on for get a mark: those of cuts, of databases, and of a writer's directory.
//! Other edits would pay for it with a second sync.

use std::io;
use std::ops::RangeInclusive;

use pickbox_fs::{Dir, FolderError};
use pickbox_raft_core::ids::{Incarnation, Index, Serial};
use pickbox_types::name::Name;
use serde::{Deserialize, Serialize};

use crate::state_file::{self, Survives};

const FILE: &str = "sent";
/// The file keeps one size within one sector. So writing it needs no free space, and syncing it no commit of the file
/// system's journal.
const BODY_BYTES: usize = 124;

/// A proposal of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct ProposalId {
    pub(in crate::engine) run: Incarnation,
    pub(in crate::engine) serial: Serial,
}

/// What a disk remembers of the proposals of its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct SentMark {
    /// The disk is no older than this entry.
    after: Index,
    /// Nor than this proposal, whose entry may follow.
    sending: Option<ProposalId>,
    /// The entries that the disk was not known to have when it came back. They stay here until all files are judged,
    /// although later marks pass them.
    unknown: Option<RangeInclusive<Index>>,
    /// Whether a cut is among them, so that the next start has to adopt the folder.
    has_gone_back: bool,
}

impl SentMark {
    /// The mark of a disk that is no older than this entry.
    pub(in crate::engine) fn at(after: Index) -> Self {
        Self { after, sending: None, unknown: None, has_gone_back: false }
    }

    /// The mark in a directory. One that cannot be decoded says nothing, like a missing one.
    pub(in crate::engine) fn load(dir: &Dir) -> Result<Option<Self>, FolderError> {
        Ok(state_file::read(dir, FILE).known()?.flatten())
    }

    pub(in crate::engine) fn store(&self, dir: &Dir, survives: Survives) -> io::Result<()> {
        let mut body = [0; BODY_BYTES];
        postcard::to_slice(self, &mut body).map_err(io::Error::other)?;
        let bytes = [crc32fast::hash(&body).to_le_bytes().as_slice(), &body].concat();
        let name = Name::made(FILE.to_owned());
        let (file, is_new) = match dir.open_ours(&name) {
            Err(FolderError::Absent(_)) => (dir.create_new(&name), true),
            opened => (opened, false),
        };
        let file = file.map_err(io::Error::other)?;
        file.write_all_at(&bytes, 0)?;
        if survives == Survives::Outage {
            file.sync_data()?;
        }
        if is_new { dir.sync().map_err(io::Error::other) } else { Ok(()) }
    }

    /// Removes the mark durably.
    pub(in crate::engine) fn remove(dir: &Dir) -> Result<(), FolderError> {
        match dir.unlink(&Name::made(FILE.to_owned())) {
            Err(FolderError::Absent(_)) => Ok(()),
            removed => removed.and_then(|()| dir.sync()),
        }
    }

    /// Names a proposal that is about to leave. `after` is the last entry that is applied.
    pub(in crate::engine) fn send(&mut self, proposal: ProposalId, after: Index) {
        self.after = after;
        self.sending = Some(proposal);
    }

    /// Takes the entry of a proposal of this node, and returns whether the mark covers it. A node has one proposal in
    /// flight, so any other one that follows `after` was made later than the mark.
    pub(in crate::engine) fn follow(&mut self, index: Index, proposal: ProposalId) -> bool {
        if index > self.after && self.sending == Some(proposal) {
            self.after = index;
            self.sending = None;
        }
        index <= self.after
    }

    /// The last entry that the mark covers among skipped ones. `own` has those in which this node wrote the versions of
    /// a whole state. That does not name their proposals, so the first after the mark is taken for the one it names.
    pub(in crate::engine) fn covered_among(&self, own: impl Iterator<Item = Index>) -> Index {
        let first = own.filter(|index| *index > self.after).min();
        first.filter(|_| self.sending.is_some()).unwrap_or(self.after)
    }

    /// Notes an entry of this node that the mark does not cover.
    pub(in crate::engine) fn note_unknown(&mut self, index: Index) {
        let (first, last) = self.unknown.take().map_or((index, index), RangeInclusive::into_inner);
        self.unknown = Some(first.min(index)..=last.max(index));
    }

    pub(in crate::engine) fn is_unknown(&self, index: Index) -> bool {
        self.unknown.as_ref().is_some_and(|unknown| unknown.contains(&index))
    }

    /// All files are judged, so the disk has what the log has, or something newer.
    pub(in crate::engine) fn forget_unknown(&mut self) {
        self.unknown = None;
    }

    pub(in crate::engine) fn note_gone_back(&mut self) {
        self.has_gone_back = true;
    }

    pub(in crate::engine) fn has_gone_back(&self) -> bool {
        self.has_gone_back
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use proptest::prelude::*;

    use super::*;

    fn work(disk: &FileSystem) -> Dir {
        disk.folder("work").unwrap().root().reopen().unwrap()
    }

    /// Which of these entries the mark on a disk covers when they are replayed.
    fn covered(disk: &FileSystem, log: &[(Index, ProposalId)]) -> Vec<bool> {
        let mut mark = SentMark::load(&work(disk)).unwrap().unwrap();
        log.iter().map(|(index, proposal)| mark.follow(*index, *proposal)).collect()
    }

    proptest! {
        #[test]
        fn an_image_lacks_exactly_the_later_proposals_and_a_power_cut_none(
            are_committed in prop::collection::vec(any::<bool>(), 1..12),
            dice: u64,
        ) {
            let disk = FileSystem::new();
            disk.make_dir("work").unwrap();
            let mut mark = SentMark::at(Index::ZERO);
            let mut log = Vec::new();
            let mut images = Vec::new();
            for (run, is_committed) in (1..).zip(are_committed) {
                let proposal = ProposalId { run: Incarnation::new(run), serial: Serial::new(2) };
                mark.send(proposal, Index::new(10 * run));
                mark.store(&work(&disk), Survives::Outage).unwrap();
                if is_committed {
                    log.push((Index::new(10 * run + 5), proposal));
                }
                images.push((disk.image(), log.len()));
                if is_committed {
                    prop_assert!(mark.follow(Index::new(10 * run + 5), proposal));
                    mark.store(&work(&disk), Survives::Kill).unwrap();
                }
                disk.cut_power(&mut |sides| dice % sides);
                prop_assert_eq!(covered(&disk, &log), vec![true; log.len()]);
            }
            for (image, known) in images {
                disk.roll_back(&image);
                let expected: Vec<_> = (0..log.len()).map(|position| position < known).collect();
                prop_assert_eq!(covered(&disk, &log), expected);
            }
        }
    }

    #[test]
    fn the_longest_mark_fits_and_a_damaged_one_says_nothing() {
        let disk = FileSystem::new();
        disk.make_dir("work").unwrap();
        let mut mark = SentMark::at(Index::MAX);
        let run = Incarnation::new(u64::MAX);
        mark.send(ProposalId { run, serial: Serial::new(u64::MAX) }, Index::MAX);
        mark.note_unknown(Index::MAX);
        mark.store(&work(&disk), Survives::Outage).unwrap();
        assert_eq!(SentMark::load(&work(&disk)).unwrap(), Some(mark));
        disk.write("work/sent", &[1; 128]).unwrap();
        assert_eq!(SentMark::load(&work(&disk)).unwrap(), None);
    }
}
