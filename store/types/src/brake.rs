//! The brake on mass overwriting: it decides whether a node may displace one more version.
//!
//! Pure. To take back what a node did since some moment, the other nodes need the versions that were current then. So
//! an overwrite is held if, for some recent moment, those versions would no longer fit the history. A file counts once
//! however often it is rewritten, because only one of its versions was current at that moment.
//!
//! A moment stays recent while its versions keep being displaced. So slow overwriting adds up like fast overwriting,
//! and two deployments with a pause between them do not.

use std::fmt;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::breaker::Verdict;

/// A moment is dropped when none of its versions was displaced for this long.
pub const PAUSE_MS: u64 = 60 * 60 * 1000;
/// A moment is dropped at this age, or the ordinary edits of a busy node would add up for ever.
const AGE_MS_MAX: u64 = 7 * 24 * PAUSE_MS;
/// Most moments that are kept.
const MOMENTS_MAX: usize = 64;
/// A version takes whole blocks of this size.
const BLOCK_BYTES: u64 = 4096;

/// When overwrites are held: `--hold-overwrites`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrakeRule {
    /// Never.
    Off,
    /// When the old versions of more than this many files do not fit the history.
    Above(u64),
}

impl Default for BrakeRule {
    fn default() -> Self {
        Self::Above(3)
    }
}

impl fmt::Display for BrakeRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Above(files) => write!(f, "{files}"),
        }
    }
}

/// The old versions that a history can keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRoom {
    /// Their size.
    pub bytes: u64,
    /// Their number.
    pub versions: u64,
}

/// A version that is displaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplacedVersion {
    /// The entry that made it.
    pub made: Index,
    /// Its length.
    pub size: u64,
}

impl DisplacedVersion {
    /// The space that it takes in a history.
    #[must_use]
    pub fn bytes(self) -> u64 {
        self.size.checked_next_multiple_of(BLOCK_BYTES).unwrap_or(self.size)
    }
}

/// A number of displaced versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Burden {
    /// Those that fit a history by themselves.
    files: u64,
    /// Their size.
    bytes: u64,
    /// Those that do not. They are lost, but push no other version out.
    oversized: u64,
}

impl Burden {
    fn of(version: DisplacedVersion, room: HistoryRoom) -> Self {
        if version.bytes() > room.bytes {
            Self { oversized: 1, ..Self::default() }
        } else {
            Self { files: 1, bytes: version.bytes(), oversized: 0 }
        }
    }

    fn combine(self, other: Self, how: fn(u64, u64) -> u64) -> Self {
        Self {
            files: how(self.files, other.files),
            bytes: how(self.bytes, other.bytes),
            oversized: how(self.oversized, other.oversized),
        }
    }

    fn count(self) -> u64 {
        self.files.saturating_add(self.oversized)
    }
}

/// A state of the folder, and the versions of it that were displaced since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Baseline {
    index: Index,
    /// When its first version was displaced, and its last one, in milliseconds since 1970.
    began_ms: u64,
    grown_ms: u64,
    burden: Burden,
}

/// The recent moments of one node, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Brake {
    moments: Vec<Baseline>,
}

impl Brake {
    /// Whether one more version may be displaced.
    #[must_use]
    pub fn weigh(&self, rule: BrakeRule, room: HistoryRoom, version: DisplacedVersion) -> Verdict {
        let BrakeRule::Above(few) = rule else { return Verdict::Pass };
        let added = Burden::of(version, room);
        let had_it = self.moments.iter().filter(|moment| moment.index >= version.made);
        let is_too_much = |burden: Burden| {
            let Burden { files, bytes, oversized } = burden.combine(added, u64::saturating_add);
            if added.oversized > 0 {
                oversized > few
            } else {
                files > few && (bytes > room.bytes || files > room.versions)
            }
        };
        let mut burdens = had_it.map(|moment| moment.burden).chain([Burden::default()]);
        if burdens.any(is_too_much) { Verdict::Hold } else { Verdict::Pass }
    }

    /// Counts a version that was current until entry `last`.
    pub fn count(
        &mut self,
        room: HistoryRoom,
        version: DisplacedVersion,
        last: Index,
        now_ms: u64,
    ) {
        if self.moments.last().is_none_or(|newest| newest.index < last) {
            self.thin_out();
            let burden = Burden::default();
            self.moments.push(Baseline { index: last, began_ms: now_ms, grown_ms: now_ms, burden });
        }
        let added = Burden::of(version, room);
        for moment in self.moments.iter_mut().filter(|moment| moment.index >= version.made) {
            moment.burden = moment.burden.combine(added, u64::saturating_add);
            moment.grown_ms = now_ms;
        }
    }

    /// Takes back [`Self::count`], because the folder has that content again.
    pub fn restored(&mut self, room: HistoryRoom, version: DisplacedVersion, last: Index) {
        let removed = Burden::of(version, room);
        for moment in self.moments.iter_mut().filter(|it| (version.made..=last).contains(&it.index))
        {
            moment.burden = moment.burden.combine(removed, u64::saturating_sub);
        }
    }

    /// Drops the moments that are not recent any more.
    pub fn expire(&mut self, now_ms: u64) {
        self.moments.retain(|moment| {
            now_ms.saturating_sub(moment.grown_ms) < PAUSE_MS
                && now_ms.saturating_sub(moment.began_ms) < AGE_MS_MAX
        });
    }

    /// Makes all moments recent: the time for which overwrites were held is no pause.
    pub fn renew(&mut self, now_ms: u64) {
        for moment in &mut self.moments {
            (moment.began_ms, moment.grown_ms) = (now_ms, now_ms);
        }
    }

    /// The moment since which the most files were displaced, and their number.
    #[must_use]
    pub fn worst(&self) -> Option<(Index, u64)> {
        let counts = self.moments.iter().map(|moment| (moment.index, moment.burden.count()));
        counts.filter(|(_, count)| *count > 0).max_by_key(|(_, count)| *count)
    }

    /// Makes room for another moment.
    fn thin_out(&mut self) {
        // A later moment gets every version that an earlier one gets. So an earlier one that is behind stays behind.
        let mut at = self.moments.len();
        while at > 1 {
            at -= 1;
            if let Some([earlier, later]) = self.moments.get(at - 1..=at)
                && earlier.burden.combine(later.burden, u64::max) == later.burden
            {
                self.moments.remove(at - 1);
            }
        }
        if self.moments.len() < MOMENTS_MAX {
            return;
        }
        // The one that differs least from its successor is missed least.
        let pairs = self.moments.iter().zip(self.moments.iter().skip(1)).enumerate().skip(1).rev();
        let least = pairs.min_by_key(|(_, (it, next))| it.burden.bytes.abs_diff(next.burden.bytes));
        if let Some((at, _)) = least {
            self.moments.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ROOM: HistoryRoom = HistoryRoom { bytes: 100 * BLOCK_BYTES, versions: 1_000 };

    /// A node that overwrites one file in each entry.
    #[derive(Default)]
    struct Writer {
        brake: Brake,
        entry: u64,
        now_ms: u64,
    }

    impl Writer {
        /// Displaces a version of so many blocks, unless that is held.
        fn overwrites(&mut self, made: u64, blocks: u64, pause_ms: u64) -> bool {
            self.now_ms += pause_ms;
            self.brake.expire(self.now_ms);
            let version = DisplacedVersion { made: Index::new(made), size: blocks * BLOCK_BYTES };
            let passes = self.brake.weigh(BrakeRule::default(), ROOM, version) == Verdict::Pass;
            if passes {
                self.brake.count(ROOM, version, Index::new(self.entry), self.now_ms);
                self.entry += 1;
            }
            assert!(self.brake.moments.len() <= MOMENTS_MAX);
            passes
        }

        /// The number of old files that pass, of 400.
        fn passing(&mut self, blocks: u64, pause_ms: u64) -> usize {
            (0..400).take_while(|_| self.overwrites(0, blocks, pause_ms)).count()
        }
    }

    #[test]
    fn fast_and_slow_overwriting_stop_when_the_history_is_full() {
        for pause_ms in [0, 1_000, PAUSE_MS - 1] {
            let mut writer = Writer::default();
            assert_eq!(writer.passing(1, pause_ms), 100, "{pause_ms}");
            assert_eq!(writer.brake.worst(), Some((Index::ZERO, 100)));
        }
        assert_eq!(Writer::default().passing(1, PAUSE_MS), 400);
    }

    #[test]
    fn a_few_large_files_pass_and_many_do_not() {
        assert_eq!(Writer::default().passing(60, 0), 3);
        let mut writer = Writer::default();
        assert_eq!(writer.passing(500, 0), 3);
        assert_eq!(writer.passing(1, 0), 100, "oversized versions take no room");
    }

    #[test]
    fn files_that_are_rewritten_again_and_again_count_once() {
        for (files, blocks) in [(1, 500), (3, 90), (100, 1)] {
            let (mut writer, mut made) = (Writer::default(), vec![0; files]);
            for file in (0..files).cycle().take(2_000) {
                assert!(writer.overwrites(made[file], blocks, 10), "{files} files");
                made[file] = writer.entry;
            }
        }
    }

    #[test]
    fn files_that_came_after_an_earlier_edit_count_from_their_first_overwrite() {
        let mut writer = Writer::default();
        assert!(writer.overwrites(0, 1, 0));
        writer.entry = 50;
        assert_eq!((0..400).take_while(|_| writer.overwrites(40, 1, 0)).count(), 100);
        assert_eq!(writer.brake.worst(), Some((Index::new(50), 100)));
    }

    #[test]
    fn restored_versions_make_room_again() {
        let mut writer = Writer::default();
        assert_eq!(writer.passing(1, 0), 100);
        for last in 0..100 {
            let version = DisplacedVersion { made: Index::ZERO, size: 1 };
            writer.brake.restored(ROOM, version, Index::new(last));
        }
        assert_eq!(writer.brake.worst(), None);
        assert_eq!(writer.passing(1, 0), 100);
    }

    proptest! {
        /// Compares with a plain reading of the rule, in which every entry is a moment.
        #[test]
        fn it_holds_what_the_rule_says(steps in prop::collection::vec((0..30_usize, 0..20_u64), 1..60)) {
            let (mut writer, mut made, mut past) = (Writer::default(), [0; 30], Vec::new());
            for (file, blocks) in steps {
                let is_too_much = |moment: u64| {
                    let had = past.iter().filter(|(from, last, _)| (*from..=*last).contains(&moment));
                    let sizes: Vec<u64> = had.map(|(.., blocks)| *blocks).chain([blocks]).collect();
                    sizes.len() > 3 && sizes.iter().sum::<u64>() > 100
                };
                let (last, is_held) = (writer.entry, (made[file]..=writer.entry).any(is_too_much));
                prop_assert_eq!(writer.overwrites(made[file], blocks, 1), !is_held);
                if !is_held {
                    past.push((made[file], last, blocks));
                    made[file] = writer.entry;
                }
            }
        }
    }
}
