//! The directory with the records of lost turns.
//!
//! A turn is lost if another host takes over a service before the log has this host's last changes. Its record is a
//! directory with the list of the service's entries, the files that only this host has, and the file `TURN_FILE`. That
//! one is written last, so a record without it is incomplete.

use std::error::Error;

use pickbox_fs::{Dir, Folder, FolderError, Found};
use pickbox_raft_core::ids::Index;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::services::LostTurn;

use super::recording::{DirectoryListing, EntryView};
use crate::engine::fatal::Fatal;
use crate::engine::writers::{directory, names, remove_tree};
use crate::lost_turns::{ENTRIES_FILE, TURN_FILE, turn_name};
use crate::state_file::{self, Survives};

/// The name of the directory in `discarded`.
pub(in crate::engine) const PLACE: &str = "turns";
/// The most records of one service, since each keeps files from being freed. The oldest goes first.
const TURNS_MAX: usize = 8;
/// How long a record stays if the host has set nothing aside, so that no problem asks the admin to decide.
const UNREPORTED_MS: u64 = 7 * 24 * 3_600_000;

/// The records of all services.
#[derive(Debug)]
pub(in crate::engine) struct TurnShelf(Dir);

impl TurnShelf {
    /// Opens the shelf in the directory `discarded`, and creates it if it is missing.
    pub(in crate::engine) fn create(discarded: &Dir) -> Result<Self, FolderError> {
        directory(discarded, &Name::made(PLACE.to_owned())).map(Self)
    }

    /// Opens the shelf, if it exists.
    pub(in crate::engine) fn open(discarded: &Dir) -> Found<Self> {
        Found::from(discarded.open_dir(&Name::made(PLACE.to_owned()))).map(Self)
    }

    /// The complete records, the oldest first. One that cannot be opened is an error, or an export could take an older
    /// one for the last.
    pub(in crate::engine) fn turns(&self) -> Result<Vec<LostTurn>, FolderError> {
        let mut all = Vec::new();
        for name in names(&self.0)? {
            all.extend(self.turn(&name)?);
        }
        all.sort_by_key(|turn| turn.token);
        Ok(all)
    }

    fn turn(&self, name: &Name) -> Result<Option<LostTurn>, FolderError> {
        let record = Found::from(self.0.open_dir(name));
        Ok(record.and_then(|record| state_file::read(&record, TURN_FILE)).known()?.flatten())
    }

    /// When the `TURN_FILE` of a record was written, whether or not it can be read. `None` if the record is incomplete.
    fn completed_ms(&self, name: &Name) -> Result<Option<u64>, FolderError> {
        let record = Found::from(self.0.open_dir(name));
        let stat =
            record.and_then(|record| record.look(&Name::made(TURN_FILE.to_owned()))).known()?;
        Ok(stat.map(|stat| u64::try_from(stat.mtime.secs).unwrap_or(0).saturating_mul(1_000)))
    }

    /// Records a directory of the folder as it is now. The inner error is one of this disk, and costs only the record.
    /// `token` is that of the turn's lock, so it names the turn and orders the records.
    fn record(
        &self,
        folder: &Folder,
        path: &RelPath,
        token: Index,
        wall_ms: u64,
        view: &mut impl EntryView,
    ) -> Result<Result<(), Box<dyn Error>>, Fatal> {
        // A record that exists, or may exist, stays. After a restart the log is applied again, but the directory may no
        // longer be as it was left.
        match self.completed_ms(&turn_name(token)) {
            Ok(None) => {}
            known => return Ok(known.map(drop).map_err(Into::into)),
        }
        let listing = DirectoryListing::of(folder, path, view)?;
        let changed_ms = u64::try_from(listing.changed.secs).unwrap_or(0).saturating_mul(1_000);
        let turn = LostTurn { directory: path.clone(), token, changed_ms, recorded_ms: wall_ms };
        // A record that has failed is removed, so that its files do not take up space.
        Ok(self.write(folder, listing, &turn).inspect_err(|_| drop(self.remove(&turn))))
    }

    /// The same, and logs the outcome. A failure costs only the record: the changed files are still set aside one by
    /// one.
    pub(in crate::engine) fn record_and_log(
        &self,
        folder: &Folder,
        path: &RelPath,
        token: Index,
        wall_ms: u64,
        view: &mut impl EntryView,
    ) -> Result<(), Fatal> {
        match self.record(folder, path, token, wall_ms, view)? {
            Ok(()) => log::info!("event=turn_recorded directory=\"{path}\" turn={token}"),
            Err(error) => {
                log::warn!("event=turn_not_recorded directory=\"{path}\" error=\"{error}\"");
            }
        }
        Ok(())
    }

    fn write(
        &self,
        folder: &Folder,
        listing: DirectoryListing,
        turn: &LostTurn,
    ) -> Result<(), Box<dyn Error>> {
        // A former record that cannot be read must not prevent this one, which can be made only now. It stays, and does
        // not count towards the limit: its service is unknown, and it may be the only copy of lost writes.
        let all = names(&self.0)?;
        let mut former: Vec<_> = all.iter().filter_map(|name| self.turn(name).ok()?).collect();
        former.sort_by_key(|old| old.token);
        // The limit is for each service, so that one that fails often does not push out the records of others.
        former.retain(|old| old.directory == turn.directory);
        // This makes room for one more record, and clears what a crash has left of this one. The limit holds even if a
        // problem still points to the oldest. The files that were set aside for it stay.
        for old in former.iter().rev().skip(TURNS_MAX - 1).chain([turn]) {
            self.remove(old)?;
        }
        let record = directory(&self.0, &turn_name(turn.token))?;
        let entries = listing.keep_files(folder, &record);
        state_file::save(&record, ENTRIES_FILE, &entries, Survives::Outage)?;
        state_file::save(&record, TURN_FILE, turn, Survives::Outage)?;
        // Otherwise an outage could lose the record's name, when the directory is put back and cannot be recorded
        // again.
        Ok(self.0.sync()?)
    }

    /// Removes a record, also an incomplete one.
    pub(in crate::engine) fn remove(&self, turn: &LostTurn) -> Result<(), FolderError> {
        // A record is one directory with only files in it, so one level is the limit of the removal.
        match remove_tree(&self.0, &turn_name(turn.token), 1) {
            // `write` clears the place of each new record, where there usually is nothing.
            Err(FolderError::Absent(_)) => Ok(()),
            other => other,
        }
    }

    /// Removes the records that are incomplete, or so old that nobody is going to ask for them. The caller checks that
    /// no problem still points the admin to them.
    pub(in crate::engine) fn expire(&self, wall_ms: u64) -> Result<(), FolderError> {
        for name in names(&self.0)? {
            // A record may be the only copy of lost writes. So if its `TURN_FILE` cannot be read or decoded, the time
            // of that file counts. One that cannot be opened ends the search.
            let recorded_ms = match self.turn(&name)? {
                Some(turn) => Some(turn.recorded_ms),
                None => self.completed_ms(&name)?,
            };
            // A record is written in one step on this thread, so an incomplete one was left by a crash and will never
            // be finished.
            if recorded_ms.is_none_or(|at_ms| wall_ms.saturating_sub(at_ms) >= UNREPORTED_MS) {
                remove_tree(&self.0, &name, 1)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use pickbox_types::record::Attributes;
    use pickbox_types::stat::Stat;

    use super::*;
    use crate::agreed::world::rel;
    use crate::engine::lost_turns::EntryFacts;
    use crate::engine::lost_turns::Keep;

    /// A host whose entries all differ from the log.
    struct AllChanged;

    impl EntryView for AllChanged {
        fn keep(&self) -> Keep {
            Keep::ChangedOrBusy
        }

        fn facts(&mut self, _: &RelPath, _: &Stat) -> Result<Option<EntryFacts>, Fatal> {
            Ok(Some(EntryFacts { attributes: Attributes::default(), logged: None }))
        }
    }

    #[test]
    fn an_unreadable_record_stays_and_does_not_prevent_the_next() {
        let disk = FileSystem::new();
        for path in ["discarded", "folder", "folder/app"] {
            disk.make_dir(path).unwrap();
        }
        disk.write("folder/app/data", b"unsent").unwrap();
        let folder = disk.folder("folder").unwrap();
        let shelf = TurnShelf::create(disk.folder("discarded").unwrap().root()).unwrap();
        let record = |token| {
            shelf.record(&folder, &rel("app"), Index::new(token), 0, &mut AllChanged).unwrap()
        };
        record(1).unwrap();
        // A directory in place of the file cannot be opened for reading.
        disk.rename("discarded/turns/1/turn", "saved").unwrap();
        disk.make_dir("discarded/turns/1/turn").unwrap();
        record(2).unwrap();
        assert!(shelf.turns().is_err(), "a list without it could pass for complete");
        disk.remove_dir("discarded/turns/1/turn").unwrap();
        disk.rename("saved", "discarded/turns/1/turn").unwrap();
        let tokens: Vec<_> = shelf.turns().unwrap().iter().map(|turn| turn.token.get()).collect();
        assert_eq!(tokens, [1, 2]);
    }

    #[test]
    fn a_damaged_record_stays_until_its_time_is_over() {
        let disk = FileSystem::new();
        for path in ["discarded", "folder", "folder/app"] {
            disk.make_dir(path).unwrap();
        }
        disk.write("folder/app/data", b"unsent").unwrap();
        let folder = disk.folder("folder").unwrap();
        let shelf = TurnShelf::create(disk.folder("discarded").unwrap().root()).unwrap();
        let now_ms = u64::try_from(folder.root().wall().as_millis()).unwrap();
        let record = || {
            let token = Index::new(1);
            shelf.record(&folder, &rel("app"), token, now_ms, &mut AllChanged).unwrap().unwrap();
        };
        record();
        disk.write("discarded/turns/1/turn", b"damaged").unwrap();
        // This one is incomplete.
        disk.make_dir("discarded/turns/2").unwrap();
        shelf.expire(now_ms + UNREPORTED_MS / 2).unwrap();
        assert_eq!(disk.names("discarded/turns").unwrap(), ["1"]);
        record();
        assert_eq!(disk.read("discarded/turns/1/turn").unwrap(), b"damaged");
        shelf.expire(now_ms + 2 * UNREPORTED_MS).unwrap();
        assert!(disk.names("discarded/turns").unwrap().is_empty());
    }
}
