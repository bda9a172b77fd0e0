//! How long a mirror keeps its tree while the cluster's has a gap. Time is an argument here.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use pickbox_admin::mirror::TopState;
use pickbox_types::name::RelPath;

/// A tree with a gap waits for so long, in case the next change fills it.
const SUCCESSOR_WAIT: Duration = Duration::from_millis(900);
/// Renames that never pause delay a tree by at most this.
const SUCCESSORS_WAIT_MAX: Duration = Duration::from_secs(4);
/// A mirror whose directory was deleted is emptied after this time.
const DELETION_GRACE: Duration = Duration::from_secs(10);
/// A directory that is away for longer than this is not in the middle of a deployment.
const AWAY_MAX: Duration = Duration::from_secs(3);

/// The wait for the successors of renamed directories.
#[derive(Debug, Default)]
pub(super) struct SuccessorWait {
    gaps: BTreeSet<RelPath>,
    /// When the first and the latest of them were noticed.
    since: Option<(Instant, Instant)>,
    /// The names that the latest wait has ended without.
    open: BTreeSet<RelPath>,
}

impl SuccessorWait {
    /// Whether a tree that leaves these names free has to wait. It does not if a name that readers are missing `is_filled` by
    /// a rename.
    pub(super) fn lasts<'a>(
        &mut self,
        gaps: impl Iterator<Item = &'a RelPath>,
        is_filled: impl Fn(&RelPath) -> bool,
        now: Instant,
    ) -> bool {
        let gaps: BTreeSet<RelPath> = gaps.cloned().collect();
        if gaps.is_empty() {
            self.since = None;
        } else if !gaps.is_subset(&self.gaps) {
            self.since.get_or_insert((now, now)).1 = now;
        }
        let fills = self.open.difference(&gaps).any(is_filled);
        self.gaps = gaps;
        let lasts = self.since.is_some_and(|(first, latest)| {
            !fills && now < (latest + SUCCESSOR_WAIT).min(first + SUCCESSORS_WAIT_MAX)
        });
        if fills {
            self.open.clear();
        } else if !lasts && !self.gaps.is_empty() {
            self.open.clone_from(&self.gaps);
        }
        lasts
    }
}

/// The time in which the cluster has no directory at the mirror's path.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    pub(super) state: TopState,
    pub(super) since: Instant,
}

impl Absence {
    /// Whether the mirror is to become empty.
    pub(super) fn is_final(self, has_files: bool, now: Instant) -> bool {
        match self.state {
            TopState::Deleted => !has_files || now >= self.since + DELETION_GRACE,
            TopState::Missing => !has_files,
            TopState::Here | TopState::Renamed | TopState::Replaced => false,
        }
    }

    /// Why the mirror keeps its files, once somebody has to act.
    pub(super) fn problem(self, directory: &RelPath, now: Instant) -> Option<String> {
        let (what, advice) = match self.state {
            _ if now < self.since + AWAY_MAX => return None,
            TopState::Here | TopState::Deleted => return None,
            TopState::Renamed => ("was renamed", "Rename it back, or create it again"),
            TopState::Missing => ("does not exist", "Create it"),
            TopState::Replaced => (
                "is a symlink or a file now, or is behind one",
                "A mirror follows no link: mirror a directory that holds both the link and its target",
            ),
        };
        Some(format!(
            "keeps the files that it has, since '{directory}' {what} in the cluster. {advice}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    #[test]
    fn renames_that_never_pause_do_not_stop_the_mirror() {
        let (mut wait, start) = (SuccessorWait::default(), clock::now());
        let gaps: Vec<_> =
            (0..20).map(|number| RelPath::new(number.to_string()).unwrap()).collect();
        let at =
            |halves: usize| start + Duration::from_millis(500) * u32::try_from(halves).unwrap();
        assert_eq!(
            (0..20).filter(|step| wait.lasts(gaps[..=*step].iter(), |_| false, at(*step))).count(),
            8
        );
        assert!(!wait.lasts([].iter(), |_| false, at(20)));
        assert_eq!(
            [21, 22, 23].map(|step| wait.lasts(gaps[..1].iter(), |_| false, at(step))),
            [true, true, false]
        );
    }

    #[test]
    fn a_late_second_rename_does_not_wait_again() {
        let (mut wait, start) = (SuccessorWait::default(), clock::now());
        let [www, new] = ["www", "new"].map(|name| [RelPath::new(name).unwrap()]);
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!([0, 2].map(|it| wait.lasts(www.iter(), |_| false, at(it))), [true, false]);
        assert!(!wait.lasts([].iter(), |_| false, at(3)));
        assert!(!wait.lasts(new.iter(), |name| www.contains(name), at(4)));
        assert!(!wait.lasts([].iter(), |_| false, at(5)));
        assert!(wait.lasts(www.iter(), |_| false, at(6)), "the next release");
    }

    #[test]
    fn only_a_deletion_empties_a_mirror() {
        let (since, directory) = (clock::now(), RelPath::new("www").unwrap());
        for state in [TopState::Deleted, TopState::Renamed, TopState::Replaced, TopState::Missing] {
            let (absence, later) = (Absence { state, since }, since + DELETION_GRACE);
            assert!(!absence.is_final(true, since) && absence.problem(&directory, since).is_none());
            assert_eq!(absence.is_final(true, later), state == TopState::Deleted);
            assert_eq!(absence.problem(&directory, later).is_none(), state == TopState::Deleted);
        }
    }
}
