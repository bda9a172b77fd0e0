//! The files that a service has open for writing, and how they travel from its supervisor to the daemon.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use super::{OpenInode, PauseMessage, PauseStep, WriteAccess};
use crate::name::RelPath;

/// When the bytes of a write reach a file, from the earliest to the latest. Its times change when it is submitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum IoMode {
    /// Within the system call, which ends with an event.
    #[default]
    Synchronous,
    /// Perhaps without an event, but not while the service is paused: its process uses `io_uring(7)` or `io_submit(2)`.
    Asynchronous,
    /// Perhaps without an event, and also during a pause, since a write with `O_DIRECT` can wait in the disk's queue.
    Direct,
}

/// What a service can do to one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenFile {
    /// The widest access that a process has.
    pub access: WriteAccess,
    /// The latest mode that a process has.
    pub io: IoMode,
}

impl From<WriteAccess> for OpenFile {
    fn from(access: WriteAccess) -> Self {
        Self { access, io: IoMode::Synchronous }
    }
}

/// The open files of a service, by their inode numbers.
pub type OpenFiles = BTreeMap<u64, OpenFile>;

/// Adds one descriptor or mapping of a file.
pub fn add_open(files: &mut OpenFiles, ino: u64, file: OpenFile) {
    let known = files.entry(ino).or_insert(file);
    *known = OpenFile { access: known.access.max(file.access), io: known.io.max(file.io) };
}

/// A message with the modes of its open files. Version 0.5.0 ignores those, and does not send them.
///
/// The list is ordered by mode, so two counts are enough, and the longest one still fits into a line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseReport {
    /// The message.
    #[serde(flatten)]
    pub message: PauseMessage,
    /// So many files at the start of its list are [`IoMode::Direct`].
    #[serde(default)]
    direct: usize,
    /// So many after those are [`IoMode::Asynchronous`].
    #[serde(default)]
    asynchronous: usize,
}

impl From<PauseMessage> for PauseReport {
    fn from(message: PauseMessage) -> Self {
        Self { message, direct: 0, asynchronous: 0 }
    }
}

impl PauseReport {
    /// The report of a turn. `step` gets the list of the `open` files.
    #[must_use]
    pub fn new(
        (directory, token): (RelPath, Index),
        open: &OpenFiles,
        step: impl FnOnce(Vec<OpenInode>) -> PauseStep,
    ) -> Self {
        let mut files: Vec<_> = open.iter().collect();
        files.sort_by_key(|(_, file)| Reverse(file.io));
        let list = files.into_iter().map(|(&ino, file)| OpenInode { ino, access: file.access });
        let count = |io| open.values().filter(|it| it.io == io).count();
        Self {
            message: PauseMessage { directory, token, step: step(list.collect()) },
            direct: count(IoMode::Direct),
            asynchronous: count(IoMode::Asynchronous),
        }
    }

    /// The list of its step; empty if that has none.
    #[must_use]
    pub fn list(&self) -> &[OpenInode] {
        match &self.message.step {
            PauseStep::Ready { open, .. } | PauseStep::Paused { open, .. } => open,
            PauseStep::Unable | PauseStep::Resumed { .. } => &[],
        }
    }

    /// That list with the modes.
    #[must_use]
    pub fn open_files(&self) -> OpenFiles {
        let modes = std::iter::repeat_n(IoMode::Direct, self.direct)
            .chain(std::iter::repeat_n(IoMode::Asynchronous, self.asynchronous))
            .chain(std::iter::repeat(IoMode::Synchronous));
        let files = self.list().iter().zip(modes);
        files.map(|(it, io)| (it.ino, OpenFile { access: it.access, io })).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn any_file() -> impl Strategy<Value = OpenFile> {
        let access = select(&[WriteAccess::Appends, WriteAccess::Writes, WriteAccess::Maps]);
        let io = select(&[IoMode::Synchronous, IoMode::Asynchronous, IoMode::Direct]);
        (access, io).prop_map(|(access, io)| OpenFile { access, io })
    }

    proptest! {
        #[test]
        fn each_file_keeps_its_mode_and_a_plain_message_has_none(
            open in prop::collection::btree_map(any::<u64>(), any_file(), 0..20),
        ) {
            let turn = (RelPath::root(), Index::new(7));
            let report = PauseReport::new(turn, &open, |open| PauseStep::Paused { number: 1, open });
            prop_assert_eq!(&report.open_files(), &open);
            let plain: OpenFiles = open.iter().map(|(ino, it)| (*ino, it.access.into())).collect();
            prop_assert_eq!(PauseReport::from(report.message).open_files(), plain);
        }
    }
}
