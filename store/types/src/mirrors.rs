//! Mirrors: hosts that only receive one directory of the folder.

use pickbox_raft::core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::hook_status::{self, HookStatus};
use crate::why::cut_to;

/// The longest text of a mirror's problem.
const PROBLEM_BYTES_MAX: usize = 512;

/// What a mirror says about itself. Nothing in it is trusted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorReport {
    /// Its directory holds the tree of this index; zero before the first whole tree.
    pub placed_index: Index,
    /// What keeps it from placing the next tree.
    pub problem: Option<String>,
    /// Its hooks.
    pub hooks: Vec<HookStatus>,
}

impl MirrorReport {
    /// This report, cut to a size that a node keeps.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if let Some(problem) = &mut self.problem {
            cut_to(problem, PROBLEM_BYTES_MAX);
        }
        hook_status::bound(&mut self.hooks);
        self
    }
}
