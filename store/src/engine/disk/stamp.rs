//! Notices that the folder's file system went back in time while the state did not.
//!
//! Otherwise the old files of a restored snapshot would be sent as edits, and the missing ones as deletions. A snapshot
//! keeps all that identifies the folder. So an empty file on the same file system, the *stamp* `stamp.NUMBER`,
//! gets a higher number at each start, checkpoint and stop, and the index stores that number. The rename is synced
//! before the index is, so no power outage leaves the file behind the index.
//!
//! A tool that restores a backup into the folder may bring an old stamp too, or delete the present one. That is an
//! admin's change of the same folder. It differs from a snapshot in what no tool can set: inodes and change times.

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::engine::disk::sent_mark::SentMark;
use crate::engine::disk::state_dir::{StateDir, files_called};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::meta_of;
use crate::engine::state::Engine;
use crate::index::IndexDb;

/// The row of the engine's table with the last [`StampNote`].
const STAMP_ROW: &str = "stamp";
/// The row with a copy of that note, which only releases write that keep a [sent mark](super::sent_mark).
const COPY_ROW: &str = "stamp-with-sent-mark";
const PREFIX: &str = "stamp.";

/// A stamp on the disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Stamp {
    number: u64,
    file: Stat,
}

/// The last stamp that is known to be durable, and its directory just after that.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct StampNote {
    stamp: Stamp,
    directory: Stat,
}

impl StampNote {
    fn load(index: &IndexDb) -> Result<Option<Self>, Fatal> {
        Ok(meta_of(index, STAMP_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }

    /// Whether a directory with these stamps is from before this note.
    fn is_later_than(&self, directory: &Stat, found: &[Stamp]) -> bool {
        // A higher number is normal: the last run may have ended before the index had its note. An equal one also
        // passes a snapshot from after the last checkpoint, which is a documented limit. After a reboot, that is
        // repaired like a power outage.
        if found.iter().any(|stamp| stamp.number >= self.stamp.number) {
            return false;
        }
        // The very same file under an older name proves a snapshot, since a tool would have made a new file. But
        // without a birth time, a new file may look like the one whose inode number it got.
        let has_former_name = self.stamp.file.btime != Time::default()
            && found.iter().any(|stamp| stamp.file.same_inode(&self.stamp.file));
        // No tool can set a change time back. This also covers a snapshot from before the file was made.
        // The change time of another directory, as after a move of the state, says nothing about this one.
        let is_directory_older =
            directory.same_inode(&self.directory) && directory.ctime < self.directory.ctime;
        // With neither sign, a tool has removed or replaced the stamp. Taking that for a snapshot would undo the backup
        // that the admin has restored on purpose.
        has_former_name || is_directory_older
    }
}

fn name_of(number: u64) -> Name {
    Name::made(format!("{PREFIX}{number}"))
}

/// The number of a stamp. Other spellings, such as `stamp.01`, are no stamps: the file is later found by its number.
fn number_of(name: &Name) -> Option<u64> {
    let number = str::from_utf8(name.as_bytes()).ok()?.strip_prefix(PREFIX)?.parse().ok()?;
    (name_of(number) == *name).then_some(number)
}

/// The stamps in a directory, the highest last.
fn stamps_in(dir: &Dir) -> Result<Vec<Stamp>, FolderError> {
    let mut numbers: Vec<_> = files_called(dir, PREFIX)?.iter().filter_map(number_of).collect();
    numbers.sort_unstable();
    let stamp = |number| Ok(Stamp { number, file: dir.stat(&name_of(number))? });
    numbers.into_iter().map(stamp).collect()
}

/// Leaves one durable stamp in a directory, with at least this number and a higher one than any before.
fn advance(dir: &Dir, at_least: u64) -> Result<StampNote, FolderError> {
    let mut found = stamps_in(dir)?;
    let last = found.pop();
    let number = last.map_or(at_least, |last| at_least.max(last.number.saturating_add(1)));
    // A rename keeps the inode, by which a snapshot is recognised.
    match last {
        Some(last) => dir.rename_no_replace(&name_of(last.number), dir, &name_of(number))?,
        None => drop(dir.create_new(&name_of(number))?),
    }
    // Further stamps come from a restored backup.
    found.iter().try_for_each(|other| dir.unlink(&name_of(other.number)))?;
    dir.sync()?;
    let stamp = Stamp { number, file: dir.stat(&name_of(number))? };
    Ok(StampNote { stamp, directory: dir.stat_self()? })
}

/// Whether the folder's file system is older than the index or the log, and other members can bring it up to date. The only member
/// of a cluster has lost the newer files with the disk, so its folder is what counts.
pub(in crate::engine) fn has_gone_back(index: &IndexDb, state: &StateDir) -> Result<bool, Fatal> {
    let Some(note) = StampNote::load(index)? else { return Ok(false) };
    // It has staging, from which files are renamed into the folder. So it is on the folder's mount, wherever the index
    // is.
    let dir = state.work_dir()?;
    // The index may have gone back along with the folder. The last run has then found that out from the log.
    if SentMark::load(&dir)?.is_some_and(|mark| mark.has_gone_back()) {
        return Ok(true);
    }
    // A folder that went back is *adopted*: its rows are dropped, and old versions are replaced by the log's. The only
    // member would then wait for newer contents that no host has.
    Ok(index.members().servers().count() != 1
        && note.is_later_than(&dir.stat_self()?, &stamps_in(&dir)?))
}

/// Whether the last run kept a sent mark. Each start advances the stamp, so the two rows differ after an older release.
pub(super) fn is_with_sent_mark(index: &IndexDb) -> Result<bool, Fatal> {
    Ok(meta_of(index, COPY_ROW)? == meta_of(index, STAMP_ROW)?)
}

impl Engine {
    /// Ends this run if the file system was rolled back under it, as ZFS can do. The next start adopts the folder.
    pub(in crate::engine) fn check_stamp(&self) -> Result<(), Fatal> {
        match has_gone_back(&self.index, &self.disk.state) {
            Ok(true) => Err(Fatal::FolderWentBack),
            // A disk that is gone is reported as such, and checked again when it is back.
            Ok(false) | Err(Fatal::Folder(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Sets the present state of the file system apart from all earlier ones; durable with the next checkpoint.
    pub(in crate::engine) fn advance_stamp(&mut self) -> Result<(), Fatal> {
        let next =
            StampNote::load(&self.index)?.map_or(0, |note| note.stamp.number.saturating_add(1));
        // The clock keeps a new state that finds no stamp from beginning at 0. A snapshot from the time of a former
        // state could then have a higher number than the index, and would pass as current.
        let at_least = next.max(self.wall_now_ms());
        match self.disk.state.work_dir().and_then(|dir| advance(&dir, at_least)) {
            Ok(note) => {
                let bytes = postcard::to_vec(&note).map_err(|_| Fatal::Encode)?;
                [STAMP_ROW, COPY_ROW].into_iter().try_for_each(|row| self.set_meta(row, &bytes))
            }
            Err(error) => {
                // The index keeps its former note, so it is not ahead of the disk.
                log::warn!("event=stamp_failed error=\"{error}\"");
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use proptest::prelude::*;

    use super::*;

    fn work(disk: &FileSystem) -> Dir {
        disk.folder("work").unwrap().root().reopen().unwrap()
    }

    fn is_older(disk: &FileSystem, note: &StampNote) -> bool {
        let dir = work(disk);
        note.is_later_than(&dir.stat_self().unwrap(), &stamps_in(&dir).unwrap())
    }

    proptest! {
        #[test]
        fn every_older_snapshot_is_noticed_but_no_power_cut_and_no_tool(
            steps in prop::collection::vec(0..5_u8, 1..24),
            dice: u64,
        ) {
            let disk = FileSystem::new();
            disk.make_dir("work").unwrap();
            let mut images = vec![disk.image()];
            let mut note = advance(&work(&disk), 1).unwrap();
            for step in steps {
                match step {
                    0 => disk.cut_power(&mut |sides| dice % sides),
                    // The run ends before the index has the note.
                    1 => drop(advance(&work(&disk), note.stamp.number + 1)),
                    // A tool restores a backup that has an old stamp.
                    2 => {
                        for name in disk.names("work").unwrap() {
                            disk.unlink(&format!("work/{name}")).unwrap();
                        }
                        disk.write("work/stamp.1", b"").unwrap();
                    }
                    _ => {
                        images.push(disk.image());
                        note = advance(&work(&disk), note.stamp.number + 100).unwrap();
                    }
                }
                prop_assert!(!is_older(&disk, &note));
            }
            for image in &images {
                disk.roll_back(image);
                prop_assert!(is_older(&disk, &note));
            }
        }
    }

    #[test]
    fn a_snapshot_is_noticed_after_its_permissions_were_changed() {
        let disk = FileSystem::new();
        disk.make_dir("work").unwrap();
        advance(&work(&disk), 1).unwrap();
        let image = disk.image();
        let note = advance(&work(&disk), 2).unwrap();
        disk.roll_back(&image);
        disk.set_mode("work", 0o700).unwrap();
        assert!(is_older(&disk, &note));
    }
}
