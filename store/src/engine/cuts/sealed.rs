//! A finished cut, as it is handed over to be sent: the steps that turn the log's tree into the paused directory, and
//! where the bytes of each file are.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Incoming, Op};
use pickbox_types::record::Attributes;
use pickbox_types::stat::Stat;

use crate::contents::CutCopy;

/// The steps from the log's tree to a cut.
#[derive(Debug)]
pub(in crate::engine) struct SealedCut {
    pub(in crate::engine) directory: RelPath,
    /// The token of the turn. The log refuses the cut if another turn has begun.
    pub(in crate::engine) token: Index,
    /// When its pause ended, in milliseconds since 1970. The entry bears this time, so that a restore to a time has no
    /// later writes. For a service that has ended, it is the end of the last survey. With `None`, the entry has its
    /// ordinary time.
    pub(in crate::engine) paused_ms: Option<u64>,
    /// Any number of `Put`, `Remove`, `Rename`, `Attributes` and `DirectoryTime`, as in a transaction.
    pub(in crate::engine) steps: Vec<Step<CutContent>>,
    /// Operations for the entry at which the cut takes effect. They ask the history to *keep* the former cut for a
    /// while, or *pin* it as a snapshot until the admin decides. In a later entry they could get lost, and a mass
    /// deletion would have taken effect without them.
    pub(in crate::engine) companions: Vec<Op>,
}

/// The new content of a path.
#[derive(Clone, Debug)]
pub(in crate::engine) enum CutContent {
    /// A directory, a symlink, or a small file with its bytes.
    Here(Incoming),
    /// A file that the peers have to fetch first. It can be small, if the cut has more small files than the log may
    /// carry.
    File(CutFile),
}

/// A file that has to be offered to the peers. The offer computes its hash.
#[derive(Clone, Debug)]
pub(in crate::engine) struct CutFile {
    /// Its copy, which stays until the cut has ended. `None`: it is read in the folder, and a change spoils the cut.
    pub(in crate::engine) copy: Option<CutCopy>,
    /// The metadata of the copy, or else of the file. The offer fails if it finds others.
    pub(in crate::engine) stat: Stat,
    pub(in crate::engine) attributes: Attributes,
    /// Whether the service had it open for writing. Such a file, a database say, changes with every cut. So it does not
    /// count towards a mass overwrite, or normal operation would raise alarms.
    pub(in crate::engine) is_open: bool,
    /// The version of which it is an edit. Receivers can then update a spare copy instead of writing a whole new file.
    pub(in crate::engine) basis: Option<ContentId>,
    /// If the copy is a patch: the version that it leads to, and the size of that.
    pub(in crate::engine) patched: Option<(ContentId, u64)>,
}

/// Why a sealed cut will not take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum SendFailure {
    /// The file at this path changed or could not be read before a majority had it.
    File(RelPath),
    /// The log refused it, or its outcome is unknown. No proposal of it is in flight any more.
    Log,
}
