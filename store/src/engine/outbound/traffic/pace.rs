//! Limits the rate at which one file may change.
//!
//! Two programs on two hosts that rewrite a file whenever it arrives would do so for ever, as fast as the log permits.
//! So each path has a budget for new files and for versions that follow one of another node. (New files count because
//! such a program may delete the file and create it again.) The first versions in a row are free. After that one
//! version goes in each interval, the newest at that time. A node that goes on writing after its own version is not
//! limited. The budget of an idle path recovers at the same rate, so a user who saves by hand never waits. Each node
//! applies this limit before it proposes; it does not affect how entries are applied.

use foldhash::HashMap;
use pickbox_types::name::RelPath;

use crate::engine::outbound::budget::{Budget, Rate};

/// Most paths with a stored budget. Those that spent least are dropped first.
const PATHS_MAX: usize = 4_096;

/// The budget of files in general. Users do not save by hand that often.
pub(in crate::engine) const FILES: Rate = Rate { burst: 32, every_ms: 1_000 };
/// The budget of the index of a git repository. `git status` rewrites it although it only reads, also on a host where
/// it has just arrived.
pub(in crate::engine) const GIT_INDEX: Rate = Rate { burst: 8, every_ms: 5_000 };

/// The budget of a path. A git index is a file `index` at any depth below a name that ends in `.git`, which covers
/// worktrees and bare repositories.
pub(in crate::engine) fn rate_of(path: &RelPath) -> Rate {
    let mut names = path.names().rev();
    let is_index = names.next().is_some_and(|name| name.as_bytes() == b"index");
    if is_index && names.any(|name| name.as_bytes().ends_with(b".git")) { GIT_INDEX } else { FILES }
}

/// The spent budgets of all paths.
#[derive(Debug, Default)]
pub(in crate::engine) struct Pace {
    budgets: HashMap<RelPath, Budget>,
}

impl Pace {
    /// Whether a version at a path may go now; if not, the budget that is used up.
    pub(in crate::engine) fn check(&self, path: &RelPath, now_ms: u64) -> Result<(), Rate> {
        let rate = rate_of(path);
        let budget = self.budgets.get(path).copied().unwrap_or_default();
        if budget.next_ms(rate) > now_ms { Err(rate) } else { Ok(()) }
    }

    /// Charges a version that was proposed to the budget of its path.
    pub(in crate::engine) fn went(&mut self, path: &RelPath, now_ms: u64) {
        if self.budgets.len() >= PATHS_MAX && !self.budgets.contains_key(path) {
            self.forget(now_ms);
        }
        self.budgets.entry(path.clone()).or_default().spend(rate_of(path), now_ms);
    }

    /// Makes room by dropping the budgets that have at most four versions to pay off, as after a copy of many files.
    /// The paths that are being limited keep theirs. If that is not enough, all are dropped, which only gives each path
    /// another free burst.
    fn forget(&mut self, now_ms: u64) {
        self.budgets
            .retain(|path, budget| !budget.is_whole_at(now_ms + 4 * rate_of(path).every_ms));
        if self.budgets.len() >= PATHS_MAX {
            self.budgets.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rel(path: &str) -> RelPath {
        RelPath::new(path.as_bytes()).unwrap()
    }

    /// How many versions go in `ms` if one wants to go in each millisecond.
    fn count(pace: &mut Pace, path: &str, from_ms: u64, ms: u64) -> u64 {
        let path = rel(path);
        let mut count = 0;
        for now in from_ms..from_ms + ms {
            if pace.check(&path, now).is_ok() {
                pace.went(&path, now);
                count += 1;
            }
        }
        count
    }

    /// Trap T26: the first ones are free, then the rate is what it is, and rest restores.
    #[test]
    fn a_burst_is_free_and_the_rest_has_its_rate() {
        let mut pace = Pace::default();
        assert_eq!(count(&mut pace, "f", 0, 10), 10);
        assert_eq!(count(&mut pace, "f", 10, 990), 22);
        assert_eq!(count(&mut pace, "f", 1_000, 60_000), 60);
        assert_eq!(count(&mut pace, "g", 61_000, 10), 10, "another path has its own");
        assert_eq!(count(&mut pace, "f", 200_000, 10), 10, "whole again");
    }

    /// Trap T26: rest is not saved up; however long it was, the burst after it is the usual one.
    #[test]
    fn after_a_long_rest_the_burst_is_no_longer() {
        let mut pace = Pace::default();
        pace.went(&rel("f"), 0);
        assert_eq!(count(&mut pace, "f", 600_000, 990), 32);
        assert_eq!(count(&mut pace, "f", 600_990, 60_000), 60);
    }

    #[test]
    fn who_saves_once_a_second_never_waits() {
        let mut pace = Pace::default();
        for now in (0..10_000_000).step_by(1_000) {
            assert!(pace.check(&rel("f"), now).is_ok());
            pace.went(&rel("f"), now);
        }
    }

    /// Trap T9.
    #[test]
    fn an_index_of_git_has_a_smaller_budget() {
        assert_eq!(rate_of(&rel("r/.git/index")), GIT_INDEX);
        assert_eq!(rate_of(&rel(".git/worktrees/w/index")), GIT_INDEX);
        assert_eq!(rate_of(&rel("r.git/worktrees/w/index")), GIT_INDEX);
        assert_eq!(rate_of(&rel("index")), FILES);
        assert_eq!(rate_of(&rel(".git/HEAD")), FILES);
        assert_eq!(count(&mut Pace::default(), ".git/index", 0, 60_000), 8 + 11);
    }

    #[test]
    fn what_is_remembered_is_bounded_and_the_busy_are_kept() {
        let mut pace = Pace::default();
        count(&mut pace, "busy", 0, 10);
        for n in 0..3 * PATHS_MAX {
            pace.went(&rel(&format!("f{n}")), 10);
            assert!(pace.budgets.len() <= PATHS_MAX);
        }
        assert_eq!(count(&mut pace, "busy", 20, 200), 22);
    }
}
