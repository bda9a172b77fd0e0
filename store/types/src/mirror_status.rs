//! How far each mirror is, as a node tells it to clients and to other nodes.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::hook_status::{HookState, HookStatus, HookTrigger};
use crate::mirrors::{MIRRORS_MAX, Mirror};
use crate::name::RelPath;
use crate::why::cut_to;

/// Longest text about one mirror.
const TEXT_BYTES_MAX: usize = 512;
/// Room for the texts about all mirrors in one status.
const TEXTS_BYTES_MAX: usize = 32 * 1024;
/// Longest text of the mirrors for which that room does not suffice.
const SHORT_BYTES_MAX: usize = 48;

/// One mirror. Except for its name, directory and connection, this is what the mirror says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorStatus {
    /// Its name.
    pub name: String,
    /// The directory that it receives. `None` for clients that may not see names.
    #[serde(with = "crate::json_path::optional")]
    pub directory: Option<RelPath>,
    /// The node that it is connected to, if any.
    pub served_by: Option<String>,
    /// The age of its latest report in milliseconds; `None` if no running node has one.
    pub heard_ms_ago: Option<u64>,
    /// It has all changes of its directory up to this index; zero before its first tree, and without a report.
    pub placed_index: u64,
    /// The number of entries of the log from the first change that it lacks; `None` if `placed_index` is zero.
    pub behind: Option<u64>,
    /// What keeps it from following.
    pub problem: Option<String>,
    /// Its hooks that follow changes, if it has any.
    pub hooks: Option<MirrorHooks>,
}

/// The hooks of a mirror, taken together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorHooks {
    /// All have succeeded for the changes up to this index.
    pub done_index: u64,
    /// One that has failed or has no runner, and why.
    pub failure: Option<String>,
    /// That hook will not succeed for the changes up to this index by itself.
    pub failed_index: u64,
}

impl MirrorHooks {
    /// Sums up the hooks that follow changes; `None` if there are none.
    #[must_use]
    pub fn of(hooks: &[HookStatus]) -> Option<Self> {
        let following = || hooks.iter().filter(|hook| hook.trigger == HookTrigger::Changes);
        let done_index = following().map(|hook| hook.done_index).min()?;
        let failed = |hook: &HookStatus| match &hook.failure {
            _ if hook.state == HookState::Stopped => {
                Some((u64::MAX, format!("hook {} has no runner", hook.name)))
            }
            Some(failure) => {
                Some((failure.index, format!("hook {} failed: {}", hook.name, failure.text)))
            }
            None => None,
        };
        let (failed_index, failure) = following().filter_map(failed).max().unzip();
        Some(Self { done_index, failure, failed_index: failed_index.unwrap_or_default() })
    }
}

impl MirrorStatus {
    /// A mirror of which nothing was heard.
    #[must_use]
    pub fn unheard(mirror: &Mirror) -> Self {
        let (name, directory) = (mirror.name.clone(), Some(mirror.directory.clone()));
        Self { name, directory, ..Self::default() }
    }

    /// Its texts, which the mirror wrote.
    pub fn texts(&mut self) -> impl Iterator<Item = &mut String> {
        self.problem.iter_mut().chain(self.hooks.iter_mut().flat_map(|it| &mut it.failure))
    }

    /// Whether a person has to look at it.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.problem.is_some() || self.hooks.as_ref().is_some_and(|it| it.failure.is_some())
    }
}

/// Limits the size of the mirrors in a status, and puts each text on one line.
pub fn bound(mirrors: &mut Vec<MirrorStatus>) {
    mirrors.truncate(MIRRORS_MAX);
    let mut used = 0;
    for text in mirrors.iter_mut().flat_map(MirrorStatus::texts) {
        cut_to(text, if used < TEXTS_BYTES_MAX { TEXT_BYTES_MAX } else { SHORT_BYTES_MAX });
        *text = text.replace(char::is_control, " ");
        used += text.len();
    }
}

/// Each mirror of `listed` (ordered by name), with the newest report that any node has. A node that has lost its
/// contact with a mirror may not know that yet.
#[must_use]
pub fn merged(
    mut listed: Vec<MirrorStatus>,
    told: impl IntoIterator<Item = MirrorStatus>,
    commit: Index,
) -> Vec<MirrorStatus> {
    let age = |mirror: &MirrorStatus| mirror.heard_ms_ago.unwrap_or(u64::MAX);
    for other in told {
        let at = listed.binary_search_by(|mirror| mirror.name.cmp(&other.name));
        if let Some(known) = at.ok().and_then(|at| listed.get_mut(at))
            && age(&other) < age(known)
        {
            *known = MirrorStatus { directory: known.directory.take(), ..other };
        }
    }
    for mirror in &mut listed {
        let placed = Some(mirror.placed_index).filter(|placed| *placed > 0);
        mirror.behind = placed.map(|placed| commit.get().saturating_sub(placed));
    }
    bound(&mut listed);
    listed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(name: &str, node: &str, ms: Option<u64>, placed_index: u64) -> MirrorStatus {
        let (name, served_by) = (name.to_owned(), Some(node.to_owned()));
        MirrorStatus { name, served_by, heard_ms_ago: ms, placed_index, ..MirrorStatus::default() }
    }

    #[test]
    fn the_newest_report_counts_and_only_for_listed_mirrors() {
        let listed = vec![heard("a", "n1", Some(900), 3), heard("b", "n1", None, 0)];
        let told = [heard("a", "n2", Some(5), 8), heard("a", "n3", Some(70), 9)];
        let gone = heard("revoked", "n2", Some(1), 9);
        let all = merged(listed, told.into_iter().chain([gone]), Index::new(10));
        let seen: Vec<_> = all.iter().map(|it| (it.served_by.as_deref(), it.behind)).collect();
        assert_eq!(seen, [(Some("n2"), Some(2)), (Some("n1"), None)]);
    }

    #[test]
    fn the_status_of_all_mirrors_fits_into_a_message() {
        let text = Some("\x1b\"".repeat(9_000));
        let hooks = Some(MirrorHooks { failure: text.clone(), ..MirrorHooks::default() });
        let name = "n".repeat(64);
        let mirror = MirrorStatus { problem: text, hooks, ..heard(&name, &name, Some(1), 1) };
        let mut all = vec![mirror; MIRRORS_MAX + 1];
        bound(&mut all);
        assert!(postcard::to_vec(&all).unwrap().len() < 320 * 1024);
        assert!(!all[0].problem.as_ref().unwrap().contains('\x1b'));
    }
}
