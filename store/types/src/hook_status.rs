//! What the runner of a hook reports to its daemon, and what the daemon passes on to clients and other nodes.
//!
//! Hooks run outside the daemon. It only keeps their latest reports, so that every host can show them.

use serde::{Deserialize, Serialize};

use crate::name::RelPath;
use crate::problem_kind::ProblemKind;
use crate::why::cut_to;

/// A runner repeats its report this often, in milliseconds.
pub const REPORT_EVERY_MS: u64 = 5_000;
/// A hook without a report for so long is stopped.
pub const SILENT_MS: u64 = 3 * REPORT_EVERY_MS;
/// Most hooks of one folder on one host.
pub const HOOKS_MAX: usize = 64;
/// Longest name of a hook.
pub const HOOK_NAME_BYTES_MAX: usize = 64;
/// Longest text of a failure.
pub const FAILURE_BYTES_MAX: usize = 1024;
/// Room for the paths and failure texts of all hooks in the status of a node.
const DETAIL_BYTES_MAX: usize = 16 * 1024;
/// Longest path and failure text of the hooks for which that room does not suffice.
const SHORT_BYTES_MAX: usize = 128;
/// An index that no log reaches, and that every reader of JSON can hold.
const EVERY_INDEX: u64 = (1 << 53) - 1;
/// The [`HookStatus::active_index`] of a link that no longer leads to its copy. No tree has this index.
pub const BROKEN_LINK: u64 = 0;

/// One hook on one host.
///
/// Released nodes and mirrors store and send it by position, so neither it nor its parts can get new fields or variants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HookStatus {
    /// Its name; see [`is_hook_name`].
    pub name: String,
    /// What makes it run.
    pub trigger: HookTrigger,
    /// The path that it follows. `None` for [`HookTrigger::Status`], and for clients that may not see names.
    #[serde(with = "crate::json_path::optional")]
    pub path: Option<RelPath>,
    /// What it is doing.
    pub state: HookState,
    /// Its command has succeeded after all changes below its path up to this index; zero if it never has.
    pub done_index: u64,
    /// The index of the tree that its `--copy-to` link points to, or [`BROKEN_LINK`].
    pub active_index: Option<u64>,
    /// The number of its runs, including those that failed.
    pub runs: u64,
    /// The number of its runs that failed.
    pub failures: u64,
    /// When its latest run ended, in milliseconds since 1970.
    pub last_run_ms: Option<u64>,
    /// Why its latest run failed, if it did.
    pub failure: Option<HookFailure>,
    /// Whether its command keeps changing the path that it follows.
    pub is_looping: bool,
    /// Whether the daemon forgets it when its reports end, as for a `pickbox run` in the foreground.
    pub is_transient: bool,
}

impl HookStatus {
    /// The report about a hook whose definition cannot be used: a failure without a run. Its path is not known for
    /// certain, so it fails for every change, also in the eyes of earlier versions.
    #[must_use]
    pub fn invalid(name: String, why: &str) -> Self {
        let mut text = why.to_owned();
        cut_to(&mut text, FAILURE_BYTES_MAX);
        let failure =
            Some(HookFailure { step: HookStep::Check, index: EVERY_INDEX, count: 0, text });
        Self {
            name,
            path: Some(RelPath::root()),
            state: HookState::Pending,
            failure,
            ..Self::default()
        }
    }

    /// Whether it was made by [`Self::invalid`].
    #[must_use]
    pub fn is_invalid(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.count == 0)
    }

    /// What is wrong with it, the most basic problem first. Nothing else is known about a hook without a runner.
    #[must_use]
    pub fn problems(&self) -> Vec<ProblemKind> {
        if self.state == HookState::Stopped {
            return vec![ProblemKind::HookStopped];
        }
        if self.is_invalid() {
            return vec![ProblemKind::HookInvalid];
        }
        let all = [
            (ProblemKind::HookFailed, self.failure.is_some()),
            (ProblemKind::HookLinkBroken, self.active_index == Some(BROKEN_LINK)),
            (ProblemKind::HookLooping, self.is_looping),
        ];
        all.into_iter().filter_map(|(kind, holds)| holds.then_some(kind)).collect()
    }

    /// Whether it has done its job on its host: its command has succeeded, or its runner is watching the status.
    #[must_use]
    pub fn has_run(&self) -> bool {
        match self.trigger {
            HookTrigger::Changes => self.done_index > 0,
            HookTrigger::Status => self.state == HookState::Idle,
        }
    }

    /// Whether a person has to look at it.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        !self.problems().is_empty()
    }

    /// Whether this report is worth a write to the disk, after the one before it.
    #[must_use]
    pub fn needs_saving(&self, former: Option<&Self>) -> bool {
        former.and_then(Self::stored_part) != self.stored_part()
    }

    /// The part of a report that is stored; `None` if the hook is not.
    fn stored_part(&self) -> Option<impl PartialEq + use<'_>> {
        let failure = self.failure.as_ref().map(|failure| (failure.step, &failure.text));
        (!self.is_transient).then_some((self.trigger, &self.path, failure))
    }
}

/// Limits the size of the hooks in the status of a node, and drops those with invalid names.
pub(crate) fn bound(hooks: &mut Vec<HookStatus>) {
    hooks.retain(|hook| is_hook_name(&hook.name));
    hooks.truncate(HOOKS_MAX);
    let mut used = 0;
    for HookStatus { path, failure, .. } in hooks {
        let is_full = used >= DETAIL_BYTES_MAX;
        path.take_if(|path| is_full && path.as_bytes().len() > SHORT_BYTES_MAX);
        used += path.as_ref().map_or(0, |path| path.as_bytes().len());
        if let Some(HookFailure { text, .. }) = failure {
            cut_to(text, if is_full { SHORT_BYTES_MAX } else { FAILURE_BYTES_MAX });
            used += text.len();
        }
    }
}

/// What makes a hook run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookTrigger {
    /// A change at or below its path.
    #[default]
    Changes,
    /// A new verdict, problem, conflict or hold.
    Status,
}

/// What a hook is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookState {
    /// Nothing has changed since its last run.
    Idle,
    /// It will run when the changes have ended and are in the folder, or when its next try is due.
    Pending,
    /// It waits for its turn among the hosts.
    Queued,
    /// It is copying the tree, or running its check or its command.
    Running,
    /// Its runner does not report.
    #[default]
    Stopped,
}

/// A failed run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookFailure {
    /// The step that failed.
    pub step: HookStep,
    /// The run included all changes below the hook's path up to this index.
    pub index: u64,
    /// The number of runs in a row that failed; zero if the hook cannot run at all.
    pub count: u64,
    /// What happened, with the end of the command's output. Empty for clients that may not see names.
    pub text: String,
}

/// The steps of a run, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookStep {
    /// Waiting until the changes are in the folder. It fails if a file below the path is stuck.
    Wait,
    /// Copying the tree for `--copy-to`.
    Copy,
    /// The `--check`.
    Check,
    /// Waiting for the turn of `--one-at-a-time`. It fails if the command has failed on another host.
    Turn,
    /// The command.
    Command,
}

/// Whether a hook may have this name: letters, digits, dashes and underscores, with no dash at the start.
#[must_use]
pub fn is_hook_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let is_short = (1..=HOOK_NAME_BYTES_MAX).contains(&name.len());
    is_short && !name.starts_with('-') && name.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hooks_of_a_peer_are_limited_in_size() {
        let text = "ä".repeat(FAILURE_BYTES_MAX);
        let hook = HookStatus {
            name: "a".repeat(HOOK_NAME_BYTES_MAX),
            path: RelPath::new(vec!["n".repeat(200); 10].join("/")).ok(),
            failure: Some(HookFailure { step: HookStep::Check, index: 1, count: 1, text }),
            ..HookStatus::default()
        };
        let mut hooks = vec![HookStatus { name: "a\"} 1".to_owned(), ..hook.clone() }];
        hooks.extend(vec![hook.clone(); 2 * HOOKS_MAX]);
        bound(&mut hooks);
        assert_eq!(
            (hooks.len(), &hooks[0].name, &hooks[0].path),
            (HOOKS_MAX, &hook.name, &hook.path)
        );
        let bytes = postcard::to_vec(&hooks).unwrap();
        assert!(bytes.len() < 3 * DETAIL_BYTES_MAX, "{}", bytes.len());
        assert_eq!(postcard::from_bytes::<Vec<HookStatus>>(&bytes).unwrap(), hooks);
    }
}
