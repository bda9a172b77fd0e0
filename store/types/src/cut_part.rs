//! A [cut](crate::cuts) in the log. It takes effect at the entry of its last part, which is usually its only one.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::files::Step;
use crate::name::RelPath;
use crate::op::Incoming;

/// The most bytes of the steps in one part. The rest of an entry is left to the operations that go with the cut.
const STEPS_BYTES_MAX: usize = 896 * 1024;

/// Consecutive steps of a cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutPart {
    /// The directory of the service.
    pub directory: RelPath,
    /// The token of its turn.
    pub token: Index,
    /// The number by which the writer recognises the cut. The log does not use it.
    pub number: u64,
    /// The number of steps in earlier parts. With 0, a new cut begins.
    pub offset: u32,
    /// The steps. Once a last part is applied, it has those of the whole cut.
    pub steps: Vec<Step<Incoming>>,
    /// Whether the cut is complete with them.
    pub is_last: bool,
}

/// The first of these steps, as many as fit into one part.
#[must_use]
pub fn first_part(steps: &[Step<Incoming>]) -> &[Step<Incoming>] {
    let mut bytes = 0;
    let fitting = steps.iter().take_while(|step| {
        bytes += step.bytes(Incoming::bytes);
        bytes <= STEPS_BYTES_MAX
    });
    steps.get(..fitting.count().max(1)).unwrap_or_default()
}
