//! What the runner of a hook reports to its daemon, and what the daemon passes on to clients and other nodes.
//!
//! Hooks run outside the daemon. It only keeps their latest reports, so that every host can show them.

use serde::{Deserialize, Serialize};

use crate::name::RelPath;

/// A runner repeats its report this often, in milliseconds.
pub const REPORT_EVERY_MS: u64 = 5_000;
/// Most hooks of one folder on one host.
pub const HOOKS_MAX: usize = 64;
/// Longest name of a hook.
pub const HOOK_NAME_BYTES_MAX: usize = 64;
/// Longest text of a failure.
pub const FAILURE_BYTES_MAX: usize = 1024;

/// One hook on one host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookStatus {
    /// Its name; see [`is_hook_name`].
    pub name: String,
    /// What makes it run.
    pub trigger: HookTrigger,
    /// The path that it follows. `None` for [`HookTrigger::Status`], and for clients that may not see names.
    pub path: Option<RelPath>,
    /// What it is doing.
    pub state: HookState,
    /// Its command has succeeded after all changes below its path up to this index; zero if it never has.
    pub done_index: u64,
    /// The index of the tree that its `--copy-to` link points to.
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
    /// Whether it is a `pickbox run` in the foreground. The daemon forgets such a hook when its reports end.
    pub is_transient: bool,
}

/// What makes a hook run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookTrigger {
    /// A change at or below its path.
    #[default]
    Changes,
    /// A new verdict, conflict or hold.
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
    /// The number of runs in a row that failed.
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
