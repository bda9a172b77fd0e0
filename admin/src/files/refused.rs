//! Refusals of file requests, with the error codes and texts of the protocol.

use pickbox_types::files::FileRefusal;
use pickbox_types::name::RelPath;
use pickbox_types::once::KEYS_MAX;
use pickbox_types::op::Refusal as Cannot;

use crate::protocol::refusal::{Code, Refusal};
use pickbox_types::past::PastRefusal;
use pickbox_types::snapshots::SnapshotRefusal;

const KEYS_NEED_UPGRADE: &str = "keys for jobs need the format of version 0.3.0: upgrade all hosts, then run \
                                 `pickbox finish-upgrade`";

/// The refusal as a client sees it.
pub(super) fn refused(why: FileRefusal) -> Refusal {
    let (code, text) = match why {
        FileRefusal::NotFound(path) => (Code::NotFound, format!("{path} does not exist")),
        FileRefusal::NoVersion(none) => (
            Code::NotFound,
            format!("{none}; `pickbox log PATH` lists all versions; nothing was changed"),
        ),
        FileRefusal::Conflict { path, now: Some(now) } => (
            Code::Conflict,
            format!(
                "{path} is at version {now}, which is not what the request expected: nothing \
                 was changed; check the file and try again"
            ),
        ),
        FileRefusal::Conflict { path, now: None } => {
            (Code::Conflict, format!("{path} no longer exists: nothing was changed"))
        }
        FileRefusal::Locked { path } => (
            Code::Locked,
            format!(
                "{path} is locked by another client: nothing was changed; pass the lock's \
                 token, or wait until it is released"
            ),
        ),
        FileRefusal::Fenced(fence) => {
            (Code::NotWriter, crate::protocol::rules::fence_words(&fence))
        }
        FileRefusal::NoLock => (
            Code::NoLock,
            "no lock has this token (it may have expired or been released): nothing was changed"
                .to_owned(),
        ),
        FileRefusal::KeyTaken { node, age_ms, left_ms } => {
            let (age, left) = (age_ms / 1_000, left_ms.div_ceil(1_000));
            (Code::Taken, format!("{node} took this key {age} s ago; it is free again in {left} s"))
        }
        FileRefusal::TooManyKeys => (
            Code::TooMany,
            format!("the cluster already stores {KEYS_MAX} keys: use fewer keys, or shorter times"),
        ),
        FileRefusal::KeysNeedUpgrade => (Code::Blocked, KEYS_NEED_UPGRADE.to_owned()),
        FileRefusal::Cannot(path, why) => return cannot(&path, why),
        FileRefusal::Past(why) => (past_code(&why), why.to_string()),
        FileRefusal::Compacted(index) => (
            Code::Compacted,
            format!(
                "changes before index {index} are no longer recorded: read the current state \
                 with `pickbox ls`, then run `pickbox watch` with --from {index}"
            ),
        ),
        FileRefusal::NoDraft => (
            Code::NoHandle,
            "the data written to this handle has expired: open the file and write it again; \
             nothing was changed"
                .to_owned(),
        ),
        FileRefusal::TooMuch => (
            Code::TooMany,
            "the request is too large for one step, or too many writes are in progress on \
             this host: `pickbox put` the files one by one, or try again later; nothing was changed"
                .to_owned(),
        ),
    };
    Refusal::new(code, text)
}

fn past_code(why: &PastRefusal) -> Code {
    match why {
        PastRefusal::NeedsUpgrade => Code::Blocked,
        PastRefusal::TooEarly(..) => Code::Compacted,
        PastRefusal::ClocksDiffer(..) => Code::Conflict,
        PastRefusal::TooLate(_) | PastRefusal::Snapshot(SnapshotRefusal::Unknown(_)) => {
            Code::NotFound
        }
        PastRefusal::Snapshot(SnapshotRefusal::Taken(_)) => Code::Taken,
        PastRefusal::Snapshot(SnapshotRefusal::TooMany) => Code::TooMany,
    }
}

fn cannot(path: &RelPath, why: Cannot) -> Refusal {
    let code = match why {
        Cannot::IsADirectory | Cannot::NotEmpty => Code::IsADirectory,
        Cannot::NotADirectory => Code::NotADirectory,
        Cannot::NotAFile => Code::NotAFile,
        Cannot::Locked => Code::Locked,
        Cannot::Cycle | Cannot::Root | Cannot::NameTooLong | Cannot::Malformed => Code::BadRequest,
    };
    let path = if path.is_root() { ".".to_owned() } else { path.to_string() };
    Refusal::new(code, format!("{path} {why}: nothing was changed"))
}
