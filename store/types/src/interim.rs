//! Which versions of a busy file the history gives up, so that their files can become later versions.
//!
//! To keep a version, a disk without reflinks has to write the next one whole. For a database that commits each second,
//! that would be terabytes a day. The rule uses only the list of versions, so all nodes keep the same ones.

use crate::content_id::ContentId;
use crate::name::RelPath;

/// A smaller file is always written whole.
pub const SPARE_BYTES_MIN: u64 = 256 * 1024;
/// A version that is replaced sooner than this is brief.
pub const BRIEF_MS: u64 = 60_000;
/// Of a series of brief versions, the first one in each such period of the clock is kept.
pub const PERIOD_MS: u64 = 600_000;
/// So are those at its beginning, up to so many bytes and versions. A person's saves rarely reach that.
const FIRST_BYTES: u64 = 128 << 20;
const FIRST_VERSIONS_MAX: usize = 32;

/// The most times that [`is_interim`] looks at.
pub const TIMES_MAX: usize = FIRST_VERSIONS_MAX + 2;

/// An interim version that nothing else needs, and whose file still has the same path and permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterimVersion {
    /// That path.
    pub path: RelPath,
    /// The content that the file has now.
    pub current: ContentId,
}

/// Whether the history does without a version of this size. `replaced_ms` says when it was replaced, and then when each
/// version before it was.
#[must_use]
pub fn is_interim(size: u64, replaced_ms: &[u64]) -> bool {
    let ([own, former, ..], true) = (replaced_ms, size >= SPARE_BYTES_MIN) else { return false };
    let first = usize::try_from(FIRST_BYTES / size).unwrap_or(0).clamp(1, FIRST_VERSIONS_MAX);
    let lives = replaced_ms.iter().zip(replaced_ms.iter().skip(1));
    let brief = lives.take_while(|(ended, began)| ended.abs_diff(**began) < BRIEF_MS).count();
    brief > first && own / PERIOD_MS == former / PERIOD_MS
}

/// The same for a file of a service with cuts, in a version that no kept cut has. Such a service is only restored to
/// whole cuts, so neither the beginning of a series nor a period counts. A file's first version may be an upload, and
/// stays.
#[must_use]
pub fn is_interim_under_cuts(size: u64, replaced_ms: &[u64]) -> bool {
    size >= SPARE_BYTES_MIN
        && matches!(replaced_ms, [own, former, ..] if own.abs_diff(*former) < BRIEF_MS)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// For versions with these lives: when each was replaced, and whether it is kept.
    fn kept(size: u64, lives_ms: &[u64]) -> Vec<(u64, bool)> {
        let mut times = std::collections::VecDeque::from([0]);
        let next = |life: &u64| {
            times.push_front(times[0] + life);
            times.truncate(TIMES_MAX);
            (times[0], !is_interim(size, times.make_contiguous()))
        };
        lives_ms.iter().map(next).collect()
    }

    #[test]
    fn a_busy_database_leaves_one_version_in_ten_minutes() {
        let day = kept(100_000_000, &vec![5_000; 24 * 720]);
        assert_eq!(day.iter().filter(|(_, is_kept)| *is_kept).count(), 1 + 24 * 6);
    }

    #[test]
    fn quick_saves_of_a_document_are_all_kept() {
        assert!(kept(4_000_000, &[2_000; 32]).iter().all(|(_, is_kept)| *is_kept));
        assert!(kept(200_000, &[2_000; 999]).iter().all(|(_, is_kept)| *is_kept));
    }

    #[test]
    fn under_cuts_only_a_first_version_and_one_that_has_lasted_are_kept() {
        let cases: [&[u64]; 3] = [&[900], &[90_900, 900], &[91_900, 90_900, 900]];
        assert_eq!(cases.map(|it| is_interim_under_cuts(2 << 20, it)), [false, false, true]);
    }

    proptest! {
        #[test]
        fn a_kept_version_was_current_shortly_before_each_that_is_not(
            size in 0..1_u64 << 28,
            lives_ms in prop::collection::vec(0..66_000_u64, 0..200),
        ) {
            let mut last_kept_ms = 0;
            for ((replaced_ms, is_kept), life_ms) in kept(size, &lives_ms).into_iter().zip(lives_ms) {
                last_kept_ms = if is_kept { replaced_ms } else { last_kept_ms };
                prop_assert!(replaced_ms - last_kept_ms < PERIOD_MS);
                prop_assert!(is_kept || life_ms < BRIEF_MS);
            }
        }
    }
}
