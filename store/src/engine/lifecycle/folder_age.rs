//! Tells whether a folder without rows is older than the history.
//!
//! The history recognises the files that the cluster has deleted, renamed or replaced, but only as far back as it
//! reaches. In an older folder, such a file looks like one that was never sent. The times of the files cannot tell the
//! two apart, since copies and restores change them. So each checkpoint notes how much of the log the folder shows, in
//! two places:
//!
//! - in an extended attribute of the folder, which goes along with its snapshots and copies
//! - in the name of a file in the state directory. A tool that restores folder and state in place may leave the
//!   attribute as it is, but brings that file back.
//!
//! The older note counts. Neither is synced: a note that is lost or outdated only costs a question.

use pickbox_fs::{Dir, FolderError};
use pickbox_raft_core::ids::{ClusterId, Index};
use pickbox_types::name::Name;
use pickbox_types::past::PastExtent;

use crate::engine::disk::state_dir::files_called;

/// Begins the name of the note in the state directory.
const PREFIX: &str = "shown.";

/// How much of the log a folder shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FolderAge {
    /// The folder has the changes up to this entry.
    pub(super) index: Index,
    /// The log's time of its newest change, when this was noted.
    pub(super) newest_ms: u64,
}

impl FolderAge {
    fn text(self, cluster: ClusterId) -> String {
        format!("{cluster}.{}.{}", self.index, self.newest_ms)
    }

    /// `None` for the note of another cluster too, whose entries say nothing about this log.
    fn parse(text: &str, cluster: ClusterId) -> Option<Self> {
        let (index, newest_ms) = text.strip_prefix(&format!("{cluster}."))?.split_once('.')?;
        Some(Self { index: Index::new(index.parse().ok()?), newest_ms: newest_ms.parse().ok()? })
    }

    fn older(self, other: Self) -> Self {
        Self { index: self.index.min(other.index), newest_ms: self.newest_ms.min(other.newest_ms) }
    }
}

/// Whether the cluster may have forgotten changes that a folder of this age has missed.
pub(super) fn may_precede_history(age: Option<FolderAge>, past: Option<&PastExtent>) -> bool {
    // With nothing dropped yet, the age does not matter, and need not be known.
    let Some(past) = past.filter(|past| past.was_pruned()) else { return false };
    match age {
        // A copy without attributes, or one from a release that noted no age, may be of any time.
        None => true,
        // The time is for a host that has missed a recovery. The numbers of its last entries were given out again, to
        // changes that it has never seen.
        Some(age) => age.index < past.exact_since() || age.newest_ms < past.exact_since_ms,
    }
}

/// The two notes of a folder's age.
#[derive(Debug, Default)]
pub(super) struct AgeNotes {
    cluster: ClusterId,
    /// What this run has written last. An idle folder is not written to.
    written: Option<FolderAge>,
}

impl AgeNotes {
    pub(super) fn new(cluster: ClusterId) -> Self {
        Self { cluster, written: None }
    }

    /// The age by the notes, if they tell it. `is_state_new` says that the state directory cannot have a note.
    pub(super) fn read(
        &self,
        folder: &Dir,
        state: &Dir,
        is_state_new: bool,
    ) -> Result<Option<FolderAge>, FolderError> {
        let of_folder = folder.age_mark()?.and_then(|text| FolderAge::parse(&text, self.cluster));
        let names = files_called(state, PREFIX)?;
        let of_state = names.iter().filter_map(|name| {
            FolderAge::parse(
                str::from_utf8(name.as_bytes()).ok()?.strip_prefix(PREFIX)?,
                self.cluster,
            )
        });
        Ok(match of_state.reduce(FolderAge::older) {
            Some(of_state) => of_folder.map(|of_folder| of_folder.older(of_state)),
            None if is_state_new => of_folder,
            // The state was restored from a backup without a note, and the files may have come with it.
            None => None,
        })
    }

    /// Notes an age whose files are synced.
    pub(super) fn write(&mut self, folder: &Dir, state: &Dir, age: FolderAge) {
        if self.written.replace(age) == Some(age) {
            return;
        }
        let text = age.text(self.cluster);
        let of_folder = folder.set_age_mark(&text);
        let of_state = leave_only(state, &Name::made(format!("{PREFIX}{text}")));
        // A file system without attributes fails at each checkpoint, so this is no warning.
        if let Err(error) = of_folder.and(of_state) {
            log::debug!("event=age_not_noted error=\"{error}\"");
        }
    }
}

/// Leaves one note in the state directory, with this name.
fn leave_only(state: &Dir, name: &Name) -> Result<(), FolderError> {
    let mut others = files_called(state, PREFIX)?;
    let is_there = others.contains(name);
    others.retain(|other| other != name);
    if !is_there {
        match others.pop() {
            Some(last) => state.rename_no_replace(&last, state, name)?,
            None => drop(state.create_new(name)?),
        }
    }
    others.iter().try_for_each(|other| state.unlink(other))
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use pickbox_types::history_rows::HistoryKey;
    use proptest::prelude::*;

    use super::*;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn age(index: u64, newest_ms: u64) -> FolderAge {
        FolderAge { index: Index::new(index), newest_ms }
    }

    proptest! {
        #[test]
        fn only_a_folder_that_shows_the_last_dropped_change_is_within_the_history(
            [index, newest_ms, dropped, dropped_ms] in prop::array::uniform4(0..6_u64),
        ) {
            let whole = PastExtent::beginning_at(Index::new(dropped), dropped_ms);
            let horizon = HistoryKey { index: Index::new(dropped), ordinal: 0 };
            let pruned = PastExtent { horizon, ..whole };
            let known = Some(age(index, newest_ms));
            let shows_it = index >= dropped && newest_ms >= dropped_ms;
            prop_assert_eq!(may_precede_history(known, Some(&pruned)), !shows_it);
            prop_assert!(may_precede_history(None, Some(&pruned)));
            prop_assert!(!may_precede_history(known, Some(&whole)));
            prop_assert!(!may_precede_history(None, Some(&whole)));
        }

        #[test]
        fn a_note_is_read_only_by_its_cluster(index: u64, newest_ms: u64, noise in "[0-9.+x-]{0,50}") {
            let text = age(index, newest_ms).text(CLUSTER);
            prop_assert_eq!(FolderAge::parse(&text, CLUSTER), Some(age(index, newest_ms)));
            prop_assert_eq!(FolderAge::parse(&text, ClusterId([8; 16])), None);
            prop_assert_eq!(FolderAge::parse(&format!("{text}.{noise}"), CLUSTER), None);
        }
    }

    #[test]
    fn the_oldest_note_counts_until_the_next_is_written() {
        let disk = FileSystem::new();
        let [folder, state] = ["folder", "state"].map(|name| {
            disk.make_dir(name).unwrap();
            disk.folder(name).unwrap().root().reopen().unwrap()
        });
        let mut notes = AgeNotes::new(CLUSTER);
        let read = |notes: &AgeNotes, is_new| notes.read(&folder, &state, is_new).unwrap();
        assert_eq!(read(&notes, true), None);
        notes.write(&folder, &state, age(5, 50));
        disk.write(&format!("state/{PREFIX}{}", age(2, 20).text(CLUSTER)), b"").unwrap();
        assert_eq!(read(&notes, false), Some(age(2, 20)));
        notes.write(&folder, &state, age(6, 60));
        assert_eq!(read(&notes, false), Some(age(6, 60)));
        disk.unlink(&format!("state/{PREFIX}{}", age(6, 60).text(CLUSTER))).unwrap();
        assert_eq!((read(&notes, false), read(&notes, true)), (None, Some(age(6, 60))));
    }
}
