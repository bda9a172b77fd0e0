//! The requests that wait for a later tree: `WAIT` and `WATCH`.

use std::time::Instant;

use pickbox_admin::{Code, Refusal, Reply};
use pickbox_raft_core::ids::Index;
use pickbox_types::files::{FileAnswer, FileRefusal};
use pickbox_types::name::RelPath;

use super::tree::PlacedTree;

/// What a request waits for.
#[derive(Debug)]
pub(super) enum Awaited {
    /// The tree of this index, or a later one.
    Tree(Index),
    /// Any tree after this index, for the changes below a path.
    Changes(RelPath, Index),
}

/// A request that is answered when a tree is in place, or its time is over.
#[derive(Debug)]
pub(crate) struct ParkedRequest {
    pub(super) awaited: Awaited,
    pub(super) deadline: Instant,
}

impl ParkedRequest {
    /// The answer, unless the request has to wait longer.
    pub(crate) fn answer(
        &self,
        tree: Option<&PlacedTree>,
        now: Instant,
    ) -> Option<Result<Reply, Refusal>> {
        let is_over = now >= self.deadline;
        match (&self.awaited, tree) {
            (Awaited::Tree(index), Some(tree)) if tree.index() >= *index => {
                Some(Ok(Reply::UpTo { index: index.get() }))
            }
            (Awaited::Changes(below, after), Some(tree)) if is_over || tree.index() != *after => {
                let upto = tree.index();
                Some(Ok(Reply::File(match tree.changes(below, *after) {
                    Some(changes) => FileAnswer::Changes { upto, changes },
                    None => FileAnswer::Not(FileRefusal::Compacted(upto)),
                })))
            }
            (Awaited::Tree(index) | Awaited::Changes(_, index), _) => is_over.then(|| {
                let text = format!("index {index} is not on this mirror yet; see `pickbox status`");
                Err(Refusal::new(Code::TimedOut, text))
            }),
        }
    }
}
