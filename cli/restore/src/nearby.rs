//! Finds the next moment worth trying when the content that a file had at some moment is gone.
//!
//! Asking the nodes for a content that is gone takes half a second, and a busy database has hundreds of those in a row.
//! But the rule by which the history gives them up is known, so they are skipped without asking.

use pickbox_raft_core::ids::Index;
use pickbox_types::interim::{SPARE_BYTES_MIN, TIMES_MAX, is_interim};
use pickbox_types::name::RelPath;
use pickbox_types::past::{ChangeScope, PastChange};
use pickbox_types::record::Body;

use crate::source::{ChangeReader, PastSource, previous};
use crate::whole::changes_around;

/// The most changes that are read on each side of the moment.
const CHANGES_MAX: usize = 5_000;

/// The direction of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Towards {
    /// Back in time.
    Earlier,
    /// Towards the present.
    Later,
}

/// The time in which a path had one content, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionSpan {
    /// Its first index, if that is known.
    pub began: Option<Index>,
    /// Its index that is nearest to the moment. Going no further finds the time that the kept versions of several
    /// databases have in common.
    pub nearest: Index,
    /// Whether it is the present version of a large file, which may go if the next one follows soon.
    pub is_fleeting: bool,
}

/// The end of such a time.
#[derive(Clone, Copy, Debug)]
struct VersionEnd {
    index: Index,
    wall_ms: u64,
    /// The size of the content if it was overwritten, and else zero.
    size: u64,
}

impl VersionEnd {
    fn of(change: PastChange) -> Option<Self> {
        let size = match [change.before, change.after].map(|side| side.map(|it| it.body)) {
            _ if change.from.is_some() => 0,
            [before, after] if before == after => return None,
            [Some(Body::File { size, .. }), Some(_)] => size,
            _ => 0,
        };
        Some(Self { index: change.key.index, wall_ms: change.wall_ms, size })
    }
}

/// The other versions of a path that the history should have kept, the nearest to a moment first.
///
/// # Errors
/// Those of the node.
pub fn kept_versions<N: PastSource>(
    node: &mut N,
    path: &RelPath,
    at: Index,
    towards: Towards,
) -> Result<Vec<VersionSpan>, N::Error> {
    let mut ends = Vec::new();
    let counts = match towards {
        Towards::Earlier => [CHANGES_MAX, 0],
        Towards::Later => [TIMES_MAX, CHANGES_MAX],
    };
    for (query, count) in changes_around(path, at).into_iter().zip(counts) {
        let mut changes = ChangeReader::new(query, ChangeScope::Files);
        for _ in 0..count {
            let Some(noted) = changes.read(node)? else { break };
            ends.extend(VersionEnd::of(noted.change));
        }
    }
    ends.sort_by_key(|it| it.index);
    ends.dedup_by_key(|it| it.index);
    Ok(kept_spans(&ends, at, towards))
}

/// `ends` are in the order of the log.
fn kept_spans(ends: &[VersionEnd], at: Index, towards: Towards) -> Vec<VersionSpan> {
    let span = |position: usize| {
        let began = position.checked_sub(1).and_then(|it| ends.get(it)).map(|it| it.index);
        let end = ends.get(position);
        let nearest = match towards {
            Towards::Earlier => previous(end.filter(|it| it.index <= at)?.index),
            Towards::Later => began.filter(|it| *it > at)?,
        };
        let series = ends.iter().take(position + 1).rev().take(TIMES_MAX);
        let times: Vec<_> = series.take_while(|it| it.size > 0).map(|it| it.wall_ms).collect();
        let is_fleeting = end.is_none() && ends.last().is_some_and(|it| it.size >= SPARE_BYTES_MIN);
        end.is_none_or(|it| !is_interim(it.size, &times)).then_some(VersionSpan {
            began,
            nearest,
            is_fleeting,
        })
    };
    let mut spans: Vec<_> = (0..=ends.len()).filter_map(span).collect();
    spans.sort_by_key(|it| it.nearest.get().abs_diff(at.get()));
    spans
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The ends of a database's versions for 50 minutes, in a log with one entry a second.
    fn busy(every: usize) -> Vec<VersionEnd> {
        let end = |second| VersionEnd {
            index: Index::new(second),
            wall_ms: second * 1_000,
            size: 1 << 20,
        };
        (1..3_000).step_by(every).map(end).collect()
    }

    proptest! {
        #[test]
        fn the_first_try_is_the_version_at_the_next_ten_minutes_of_the_clock(
            every in 1..20_usize,
            at in 1_220..1_780_u64,
        ) {
            let ends = busy(every);
            let version_at = |second| ends.iter().map(|it| it.index).rfind(|it| it.get() <= second);
            for (towards, second) in [(Towards::Earlier, 1_199), (Towards::Later, 1_799)] {
                let span = kept_spans(&ends, Index::new(at), towards)[0];
                prop_assert_eq!(span.began, version_at(second));
                prop_assert_eq!(span.began, version_at(span.nearest.get()));
                // It does not pass the second that all busy databases have a version of.
                prop_assert!(span.nearest.get().abs_diff(at) <= second.abs_diff(at));
            }
        }
    }

    #[test]
    fn only_the_present_version_of_a_database_is_fleeting() {
        let spans = kept_spans(&busy(1), Index::new(2_000), Towards::Later);
        assert_eq!(spans.iter().map(|it| it.is_fleeting).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn a_lost_upload_is_avoided_before_its_creation_and_after_its_deletion() {
        let ends = [5, 9].map(|index| VersionEnd { index: Index::new(index), wall_ms: 0, size: 0 });
        let nearest = |towards| kept_spans(&ends, Index::new(5), towards)[0].nearest.get();
        assert_eq!([Towards::Earlier, Towards::Later].map(nearest), [4, 9]);
    }
}
