//! Decides what a path means when it has two readings: from the top of the folder, as scripts written for 0.2.0
//! mean it, and from the working directory, as a shell does.

use pickbox_admin::node::Freshness;
use pickbox_raft_core::ids::Index;

/// What a command does with a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It only reads.
    Read(Freshness),
    /// It reads the tree at this index.
    ReadAt(Index, Freshness),
    /// It reads the changes of the path.
    ReadChanges(Freshness),
    /// It changes something.
    Change,
    /// It stores or follows the path as a name, such as that of a lock. It may change something.
    Name,
    /// It takes changes of the path back.
    Revert,
    /// It moves there a file that was named from the working directory. No older script can mean that.
    MoveFromHere,
    /// It waits for the path. The path may not have arrived yet, and the user may have no right to look it up.
    Await,
}

impl Access {
    /// How current the knowledge must be of which names exist.
    pub(super) fn freshness(self) -> Freshness {
        match self {
            Self::Read(freshness) | Self::ReadAt(_, freshness) | Self::ReadChanges(freshness) => {
                freshness
            }
            Self::Change | Self::Name | Self::Revert | Self::MoveFromHere | Self::Await => {
                Freshness::Fresh
            }
        }
    }
}

/// Which of the two readings are in the folder or its history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Existing {
    pub(super) from_top: bool,
    pub(super) from_here: bool,
}

/// The decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathChoice {
    FromTop,
    FromHere,
    /// From the top, and the user is told about the other one.
    FromTopWithNote,
    /// The command must not guess.
    Ambiguous,
}

pub(super) fn choose(existing: Existing, access: Access) -> PathChoice {
    match (existing.from_top, existing.from_here, access) {
        (true, true, Access::Change | Access::Name | Access::Revert)
        | (true, _, Access::MoveFromHere) => PathChoice::Ambiguous,
        (false, true, _) | (false, _, Access::MoveFromHere) => PathChoice::FromHere,
        (true, true, _) => PathChoice::FromTopWithNote,
        (_, false, _) => PathChoice::FromTop,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_has_its_reading() {
        use PathChoice::{Ambiguous, FromHere, FromTop, FromTopWithNote};
        let accesses = [Access::Read(Freshness::Local), Access::Change, Access::MoveFromHere];
        for (from_top, from_here, wanted) in [
            (false, false, [FromTop, FromTop, FromHere]),
            (true, false, [FromTop, FromTop, Ambiguous]),
            (false, true, [FromHere, FromHere, FromHere]),
            (true, true, [FromTopWithNote, Ambiguous, Ambiguous]),
        ] {
            let existing = Existing { from_top, from_here };
            assert_eq!(accesses.map(|access| choose(existing, access)), wanted, "{existing:?}");
        }
    }
}
