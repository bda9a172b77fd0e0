//! A power outage that ended the last run, as stored in the index.

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

/// A power outage, from the start that detects it until all files that it may have damaged are checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct Outage {
    /// Files that the log changed after this entry are *suspect*: they may be damaged. `None` once a checkpoint has put
    /// those that are not checked yet into `left`.
    pub(in crate::engine) since: Option<Index>,
    /// When it was detected. A file that was written later is a user's, and no damage.
    pub(in crate::engine) time: Time,
    /// Files that were still suspect at the last checkpoint.
    pub(in crate::engine) left: Vec<FileId>,
}
