//! The names of all reasons to wait, so that the simulated folder can count which of them it reaches. A reason that
//! no run reaches is a gap in the simulation. Users never see these names.
//!
//! Three things can wait: a *row* (a change of this disk on its way to the log), a *file* (a version of the log on its
//! way to this disk), and the whole *node* (a halt). The types [`Wait`], [`WaitReason`] and [`Halt`] explain each
//! reason. Variants are named one by one where they wait for different things, and their data is ignored.

use crate::engine::gates::Halt;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::pending::reason::{Blocker, Quarantined, Wait};

/// Makes a function that names each value of a type, and the list of those names. A new variant does not compile until
/// it has a name.
macro_rules! names {
    ($name_of:ident($kind:ty), $all:ident: $($variant:pat => $name:literal,)*) => {
        const $all: &[&str] = &[$($name),*];

        pub(super) fn $name_of(reason: $kind) -> &'static str {
            match reason {
                $($variant => $name,)*
            }
        }
    };
}

names! { of_row(Wait), ROWS:
    Wait::Look { .. } => "a row waits: for a look",
    Wait::Missing { .. } => "a row waits: it left its place",
    Wait::Weighing => "a row waits: for the mass-deletion check",
    Wait::Held(_) => "a row waits: it is held",
    Wait::Offered => "a row waits: its content is offered",
    Wait::InFlight => "a row waits: for its commit",
    Wait::Refused => "a row waits: it was refused",
    Wait::AwaitsOperator => "a row waits: for --merge or --discard-local",
    Wait::Queued(None) => "a row waits: for its turn",
    Wait::Queued(Some(Blocker::RateLimit(_))) => "a row waits: for its rate limit",
    Wait::Queued(Some(Blocker::Content)) => "a row waits: for a majority with its content",
    Wait::Queued(Some(Blocker::Corrupt)) => "a row waits: it is corrupt",
    Wait::Queued(Some(Blocker::NewName(_))) => "a row waits: for its new name",
    Wait::Queued(Some(Blocker::LargeFile(_))) => "a row waits: for a large file",
    Wait::Queued(Some(Blocker::StrictOrder(_))) => "a row waits: for order=strict",
    Wait::Queued(Some(Blocker::Commits)) => "a row waits: to stay in step with databases",
    Wait::Queued(Some(Blocker::Cuts)) => "a row waits: for cuts",
    Wait::Queued(Some(Blocker::Link(_))) => "a row waits: for a symlink",
    Wait::Queued(Some(Blocker::Deletions)) => "a row waits: for deletions inside it",
    Wait::Queued(Some(Blocker::HeldDeletion)) => "a row waits: for a held deletion",
    Wait::Queued(Some(Blocker::Rules)) => "a row waits: for ignore rules",
    Wait::Queued(Some(Blocker::Directory)) => "a row waits: for its directory",
    Wait::Queued(Some(Blocker::Merge(_))) => "a row waits: to be merged",
    Wait::Queued(Some(Blocker::Unsettled)) => "a row waits: to be compared again",
    Wait::Queued(Some(Blocker::HistoryRoom)) => "a row waits: for the room in the histories",
    Wait::Queued(Some(Blocker::Needs(..))) => "a row waits: for another change",
    Wait::Queued(Some(Blocker::Repeats { .. })) => "a row waits: it repeats",
    Wait::Quarantined(Quarantined::Unexamined) => "a row waits: in quarantine",
    Wait::Quarantined(Quarantined::ForName { .. }) => "a row waits: in quarantine, for its name",
    Wait::Quarantined(Quarantined::Writer) => "a row waits: in quarantine, for a writer",
    Wait::Quarantined(Quarantined::Mounted) => "a row waits: in quarantine, for a mount",
    Wait::Quarantined(Quarantined::Reader) => "a row waits: in quarantine, for a reader of a database",
    Wait::Quarantined(Quarantined::Commits) => "a row waits: in quarantine, for a writer of a database",
    Wait::Quarantined(Quarantined::PossibleWriter { .. }) =>
        "a row waits: in quarantine, for a possible writer",
    Wait::Quarantined(Quarantined::Returning(_)) => "a row waits: in quarantine, to go back",
    Wait::Quarantined(Quarantined::NotKept(_)) => "a row waits: in quarantine, for the history",
    Wait::Quarantined(Quarantined::Failed(_)) => "a row waits: in quarantine, after an error",
}

names! { of_file(Option<&WaitReason>), FILES:
    None => "a file waits: for its turn",
    Some(WaitReason::Content(_)) => "a file waits: for its content",
    Some(WaitReason::Row(_)) => "a file waits: for a row",
    Some(WaitReason::Look(..)) => "a file waits: for a look",
    Some(WaitReason::Retry) => "a file waits: for the next attempt",
    Some(WaitReason::Stranded) => "a file waits: its former version is stranded",
    Some(WaitReason::Patching) => "a file waits: for its patches to be written",
    Some(WaitReason::RemovalsFirst) => "a file waits: for removals inside it",
    Some(WaitReason::DirectoryFirst) => "a file waits: for a subdirectory to move out",
    Some(WaitReason::Repeats { .. }) => "a file waits: it repeats",
    Some(WaitReason::GitLock) => "a file waits: for git",
    Some(WaitReason::DatabaseInUse(..)) => "a file waits: for the programs of a database",
    Some(WaitReason::Later(_)) => "a file waits: for an earlier large file",
    Some(WaitReason::BehindLargeFile(_)) => "a file waits: for a large file that it leads to",
    Some(WaitReason::StrictOrder(_)) => "a file waits: for order=strict",
    Some(WaitReason::NameVacated) => "a file waits: its name was just vacated",
    Some(WaitReason::Blocked(_)) => "a file waits: the file system refuses",
    Some(WaitReason::Account(_)) => "a file waits: for the name service",
}

names! { of_halt(Halt), HALTS:
    Halt::FolderGone => "a node waits: its folder is missing",
    Halt::ExistingFiles => "a node waits: for --merge or --discard-local",
    Halt::NoSpace => "a node waits: for space",
    Halt::OnReserve => "a node waits: for space, and still sends the changes of its service",
    Halt::OldVersion => "a node waits: for an upgrade",
    Halt::OldFormat => "a node waits: for finish-upgrade",
    Halt::Outvoted => "a node waits: it is outvoted",
    Halt::Paused => "a node waits: it is paused",
    Halt::StateRefused => "a node waits: it refused a state",
    Halt::Replaying => "a node waits: it applies the log",
    Halt::ComparingFiles => "a node waits: it compares existing files",
    Halt::Recovering => "a node waits: for the scan after a power cut",
    Halt::AdoptionScan => "a node waits: for the scan of a new folder",
    Halt::Scanning => "a node waits: for its first scan",
    Halt::FolderMode => "a node waits: for the folder's mode",
    Halt::NoLeader => "a node waits: for a leader",
}

/// The names of all reasons to wait.
pub fn reasons_to_wait() -> impl Iterator<Item = &'static str> {
    [ROWS, FILES, HALTS].into_iter().flatten().copied()
}
