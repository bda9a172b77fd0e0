//! Where an object of the history came from, and whether a program has written to it since.
//!
//! A displaced file keeps its inode in the history. A container that has this single file mounted can still write to it,
//! and the daemon cannot see that mount. So each object is marked with what is needed to recognise such a write, and to
//! bring the file back to its directory.

use pickbox_fs::{File, Properties};
use pickbox_types::owner::Ids;
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

/// A file that has left the folder, as the engine last saw it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Displaced {
    /// The file of the log that it was, if that is known.
    pub(crate) file: Option<FileId>,
    /// Its modification time when its content was known.
    pub(crate) mtime: Time,
}

/// The mark of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The file of the log that it was in the folder. `None` for a copy that the daemon made.
    pub(super) file: Option<FileId>,
    /// Its modification time when it became an object.
    mtime: Time,
    /// Its permissions and owner before the history made it private.
    mode: u16,
    uid: u32,
    gid: u32,
}

impl Origin {
    /// The origin of a file that has this metadata before it becomes an object.
    pub(super) fn new(displaced: Option<Displaced>, stat: &Stat) -> Self {
        let Displaced { file, mtime } =
            displaced.unwrap_or(Displaced { file: None, mtime: stat.mtime });
        Self { file, mtime, mode: stat.mode, uid: stat.uid, gid: stat.gid }
    }

    /// Reads the mark of an object, which has the metadata `stat`.
    pub(super) fn read(object: &File, stat: &Stat, daemon: Ids) -> Option<Self> {
        // Another user who can write to the file could forge a mark, and so put a file into any directory.
        let is_private = stat.uid == daemon.uid && stat.mode == Properties::OURS.mode;
        postcard::from_bytes(&object.mark().filter(|_| is_private)?).ok()
    }

    /// Marks an object. That is not possible for the file of another user, or without extended attributes.
    pub(super) fn write(&self, object: &File) {
        let Ok(mark) = postcard::to_vec(self) else { return };
        if let Err(error) = object.set_mark(&mark) {
            log::debug!("event=history_not_marked error=\"{error}\"");
        }
    }

    /// The properties that the file gets back when it returns to the folder with this modification time.
    pub(super) fn properties(&self, mtime: Time) -> Properties {
        let owner = Ids { uid: self.uid, gid: self.gid };
        Properties { mode: self.mode, mtime, owner: Some(owner), lists: None }
    }
}

/// What is known about an object beside its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Suspicion {
    /// Nothing: it is looked at because it is about to be removed, or at a start.
    None,
    /// The kernel has reported a write to it, or its bytes do not match its name.
    Changed,
}

/// Whether a program has written to a file since it became an object. If not, other bytes in it are corruption.
pub(super) fn is_written(stat: &Stat, origin: Option<&Origin>, suspicion: Suspicion) -> bool {
    match origin {
        // The size is no evidence, because a power outage can leave an object short.
        Some(origin) => stat.mtime != origin.mtime,
        // The program wrote through the other name, which still has the bytes.
        None if stat.nlink > 1 => false,
        // Equal times alone prove nothing: the file may have been written and displaced within one tick of the clock.
        None => suspicion == Suspicion::Changed && ends_with_write(stat),
    }
}

/// Whether the last change of a file was a write, which sets both of its times. The rename into the history sets only one.
pub(super) fn ends_with_write(stat: &Stat) -> bool {
    stat.mtime == stat.ctime
}

#[cfg(test)]
mod tests {
    use pickbox_types::stat::Kind;
    use proptest::prelude::*;

    use super::*;

    fn stat(size: u64, mtime: i64, ctime: i64) -> Stat {
        let at = |secs| Time { secs, nanos: 0 };
        Stat {
            kind: Kind::File,
            ino: 7,
            btime: at(0),
            size,
            mtime: at(mtime),
            ctime: at(ctime),
            mode: 0o640,
            nlink: 1,
            uid: 33,
            gid: 33,
            dev: 1,
        }
    }

    proptest! {
        #[test]
        fn a_write_is_told_from_corruption(
            saved in 0..9_i64,
            size in 0..9_u64,
            is_marked in any::<bool>(),
        ) {
            let displaced = stat(5, saved, 10);
            let origin = is_marked.then(|| Origin::new(None, &displaced));
            let torn = stat(size, saved, 10);
            let written = stat(size, 11, 11);
            prop_assert!(!is_written(&torn, origin.as_ref(), Suspicion::Changed));
            prop_assert!(is_written(&written, origin.as_ref(), Suspicion::Changed));
            prop_assert_eq!(is_written(&written, origin.as_ref(), Suspicion::None), is_marked);
        }
    }

    #[test]
    fn a_write_through_another_hard_link_needs_no_rescue() {
        let linked = Stat { nlink: 2, ..stat(5, 11, 11) };
        assert!(!is_written(&linked, None, Suspicion::Changed));
    }
}
