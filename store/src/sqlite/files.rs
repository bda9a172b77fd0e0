//! An open database, and what the files beside it and their locks say about its programs.

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, Folder, FolderError, Found, Properties, processes};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::sqlite::state::{DatabaseState, Programs, SideContent};
use pickbox_types::sqlite::{
    DatabaseHeader, MAGIC_BYTES, RESERVED_LOCK, SHARED_LOCK, SideFile, WAL_READ_LOCKS,
    WAL_USE_LOCK, WAL_WRITE_LOCK, has_database_size,
};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::xattr::Xattrs;
use rustix::io::Errno;

/// Two writes within this time can have the same modification time: twice the longest tick of the kernel.
const TICK_MS: u64 = 20;
/// The same on file systems that keep only seconds.
const COARSE_TICK_MS: u64 = 2_000;

/// In a directory with this bit, only the owner of a file can delete it.
const STICKY: u16 = 0o1000;

/// The metadata of a database and of its write-ahead log.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseStamp {
    pub(crate) database: Stat,
    pub(crate) wal: Option<Stat>,
    /// Whether a write right after the look could have left both as they were.
    pub(crate) is_racy: bool,
}

impl DatabaseStamp {
    /// It is unknown if the look at either file fails.
    pub fn of(dir: &Dir, name: &Name) -> Found<Self> {
        dir.look(name).and_then(|database| {
            let wal = match filled_wal(dir, name).known() {
                Ok(wal) => wal,
                Err(error) => return Found::Unknown(error),
            };
            let is_racy = wal.iter().chain([&database]).any(|stat| may_hide_writes(dir, stat));
            Found::Present(Self { database, wal, is_racy })
        })
    }

    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let is_same_wal = match (&self.wal, &other.wal) {
            (Some(own), Some(other)) => own.same_content_hint(other),
            (own, other) => own == other,
        };
        is_same_wal && self.database.same_content_hint(&other.database)
    }

    /// Whether the files at a name are certainly still like this.
    pub(crate) fn is_current(&self, dir: &Dir, name: &Name) -> bool {
        Self::of(dir, name).is_surely(|now| now.is_like(self))
    }
}

/// A database that is open for reading.
#[derive(Debug)]
pub(crate) struct OpenDatabase {
    pub(crate) name: Name,
    pub(crate) file: File,
    pub(crate) header: DatabaseHeader,
}

impl OpenDatabase {
    /// Takes the locks of a reader in WAL mode. They stop checkpoints, while writers go on appending to the log. Returns
    /// false if that has to be tried again. `locked_index` gets the shared-memory file if there is one, with its locks.
    pub(super) fn lock_as_reader(&self, dir: &Dir, locked_index: &mut Option<File>) -> bool {
        if !self.file.try_read_lock(SHARED_LOCK) {
            return false;
        }
        if locked_index.is_some() {
            return true;
        }
        let Ok(Some(index)) = self.side_file(dir, SideFile::SharedMemory) else { return true };
        *locked_index = index.try_read_lock(WAL_READ_LOCKS).then_some(index);
        locked_index.is_some()
    }

    /// It is absent also if the file is no database. A file that cannot be read counts as none if it certainly has no
    /// side files: it then is its whole content, and a damaged one must not wait for its repair for ever.
    pub(crate) fn open(dir: &Dir, name: &Name) -> Found<Self> {
        match dir.database(name) {
            Found::Unknown(_) if !may_have_side_files(dir, name) => Found::Absent,
            found => found.map(|(file, header)| Self { name: name.clone(), file, header }),
        }
    }

    /// Opens an empty file that is to become the database `next`. A connection makes such a file, and SQLite writes the
    /// header only with the first commit.
    pub(super) fn open_empty(dir: &Dir, name: &Name, next: DatabaseHeader) -> Found<Self> {
        let header = DatabaseHeader::of_empty_file(next.page_bytes);
        let file = match dir.look(name).filter(is_empty).and_then(|_| dir.file(name)) {
            // No connection can be followed into a file that this process may not read.
            Found::Unknown(FolderError::Blocked { .. }) => Found::Absent,
            found => found,
        };
        let still_empty = file.filter(|file| file.stat().is_ok_and(|stat| is_empty(&stat)));
        still_empty.map(|file| Self { name: name.clone(), file, header })
    }

    fn is_empty(&self) -> bool {
        self.header == DatabaseHeader::of_empty_file(self.header.page_bytes)
    }

    /// Opens one of its side files, if that exists. An empty one may count as absent.
    pub(crate) fn side_file(&self, dir: &Dir, kind: SideFile) -> Result<Option<File>, FolderError> {
        let Some(name) = kind.name_beside(&self.name) else { return Ok(None) };
        match dir.file(&name) {
            Found::Unknown(_) if dir.look(&name).is_surely(|stat| stat.size == 0) => Ok(None),
            found => found.known(),
        }
    }

    /// Its state now.
    pub(crate) fn state(&self, dir: &Dir) -> DatabaseState {
        let side = self.side_content(dir);
        let is_locked = self.has_connections();
        let index =
            is_locked.then(|| self.side_file(dir, SideFile::SharedMemory).ok()).flatten().flatten();
        let is_open = match self.file.lease() {
            // Even a read-only connection deletes the log that it finds beside an empty file.
            _ if self.is_empty() && self.file.is_open_elsewhere() => true,
            Lease::Unknown => is_locked,
            known => known == Lease::Busy,
        };
        let programs = if self.is_being_overwritten() {
            Programs::Overwriting
        } else if self.file.is_write_locked(RESERVED_LOCK.start..SHARED_LOCK.end)
            || index.as_ref().is_some_and(|index| index.is_write_locked(WAL_WRITE_LOCK))
        {
            Programs::InTransaction
        } else if is_open && self.header.uses_wal && !is_locked {
            Programs::Unstarted
        } else if is_open {
            Programs::Connected
        } else if index.is_some_and(|index| index.is_locked(WAL_USE_LOCK)) {
            Programs::ReadOnly
        } else {
            Programs::Absent
        };
        // Only its owner can give it the time of a version.
        let user = rustix::process::geteuid();
        let is_writable = self.file.stat().is_ok_and(|stat| {
            stat.nlink == 1
                && (user.is_root() || stat.uid == user.as_raw() && stat.mode & 0o200 != 0)
        });
        DatabaseState { side, programs, is_writable }
    }

    fn side_content(&self, dir: &Dir) -> SideContent {
        if self.needs_rollback(dir) {
            SideContent::HotJournal
        } else if filled_wal(dir, &self.name).may_exist() {
            SideContent::Log
        } else {
            SideContent::Nothing
        }
    }

    /// In WAL mode the exclusive lock says nothing about the file: only a checkpoint writes that.
    fn is_being_overwritten(&self) -> bool {
        !self.header.uses_wal && self.file.is_write_locked(SHARED_LOCK)
    }

    /// Whether the file may contain a part of a transaction with a rollback journal: a program is writing it, or has
    /// died while doing so. Unlike [`Self::state`], this is quick enough to find a moment between two commits.
    pub(crate) fn is_half_written(&self, dir: &Dir) -> bool {
        self.is_being_overwritten() || self.needs_rollback(dir)
    }

    /// How long a copy should wait because it could not be trusted yet: the last connection has just moved its log into
    /// the file. That is at most one tick of the kernel; a coarser clock is not waited for.
    pub(crate) fn settles_in_ms(&self, dir: &Dir) -> u64 {
        if !self.header.uses_wal || filled_wal(dir, &self.name).surely_exists() {
            return 0;
        }
        self.file.stat().map_or(0, |stat| (TICK_MS + 1).saturating_sub(age_ms(dir, &stat)))
    }

    /// Whether the file still has this header and these times, and no transaction is half written.
    pub(super) fn is_unchanged(
        &self,
        dir: &Dir,
        header: DatabaseHeader,
        stat: &Stat,
    ) -> Result<bool, Errno> {
        // In this order: a transaction that ends in between has changed the header.
        Ok((header.uses_wal || !self.is_half_written(dir))
            && self.file.database_header() == Some(header)
            && self.file.stat()?.same_content_hint(stat))
    }

    /// Whether it has a journal that belongs to no running transaction.
    pub(crate) fn needs_rollback(&self, dir: &Dir) -> bool {
        self.has_journal(dir) && !self.file.is_write_locked(RESERVED_LOCK)
    }

    /// Whether a journal exists that can be rolled back, or one that cannot be read.
    pub(crate) fn has_journal(&self, dir: &Dir) -> bool {
        let can_roll_back = |journal: File| {
            journal.read_up_to(MAGIC_BYTES).ok().is_none_or(|it| SideFile::Journal.has_magic(&it))
        };
        self.side_file(dir, SideFile::Journal).map_or(true, |it| it.is_some_and(can_roll_back))
    }

    /// Whether a program is reading it. In WAL mode: whether a connection has opened the side files.
    pub(crate) fn has_connections(&self) -> bool {
        self.file.is_locked(SHARED_LOCK)
    }
}

/// Makes an empty file in staging with the owner and permissions of a database, so that each of its writers can use it
/// as the journal. `None` if this process cannot make such a file.
pub(super) fn create_journal(
    staging: &Dir,
    spare: &Name,
    dir: &Dir,
    database: &Name,
) -> Option<File> {
    let rights = |stat: &Stat| (stat.ids(), stat.masked_mode());
    let make = || {
        let wanted = dir.stat(database)?;
        let properties = Properties { mode: wanted.masked_mode(), ..Properties::OURS };
        let file = staging.create_anew(spare)?;
        staging.set_properties_ours(spare, properties.clone())?;
        staging.inherit(spare, &properties, dir, database, &wanted, Xattrs::NONE)?;
        let fits = rights(&staging.stat(spare)?) == rights(&wanted)
            && (dir.stat_self()?.mode & STICKY == 0 || wanted.mode & 0o022 == 0);
        Ok::<_, FolderError>(fits.then_some(file))
    };
    make().ok()?
}

/// Whether the side files of the database at a name may add something to it.
#[must_use]
pub fn has_side_content(dir: &Dir, name: &Name) -> bool {
    OpenDatabase::open(dir, name).may_be(|it| it.side_content(dir) != SideContent::Nothing)
}

/// Whether a file has the kind and size of a database.
#[must_use]
pub fn may_be_database(stat: &Stat) -> bool {
    stat.kind == Kind::File && has_database_size(stat.size)
}

/// Whether a file is one that a connection makes for a new database.
#[must_use]
pub fn is_empty(stat: &Stat) -> bool {
    stat.kind == Kind::File && stat.size == 0
}

/// Names a process that uses the file at a name. A confined daemon can tell only those that have a lock.
#[must_use]
pub fn user_of(dir: &Dir, name: &Name) -> Option<String> {
    let file = dir.file(name).present()?;
    let opener = || processes::opener_of(&file.stat().ok()?);
    file.locked_by(SHARED_LOCK).or_else(opener).map(processes::describe)
}

/// Opens a file and takes a lease on it, which holds up the programs that open it for writing.
pub(super) fn leased(dir: &Dir, name: &Name) -> Option<File> {
    dir.file(name).present().filter(File::hold_lease)
}

/// Looks at a side file. A name that is too long for one has none.
pub(super) fn look_beside(dir: &Dir, database: &Name, kind: SideFile) -> Found {
    match Found::from(kind.name_beside(database)).and_then(|name| dir.look(&name)) {
        Found::Unknown(error) if error.errno() == Errno::NAMETOOLONG => Found::Absent,
        found => found,
    }
}

fn may_have_side_files(dir: &Dir, database: &Name) -> bool {
    SideFile::NAMED.into_iter().any(|kind| look_beside(dir, database, kind).may_exist())
}

/// The write-ahead log beside a database, unless it is empty. Readers make an empty one.
pub(crate) fn filled_wal(dir: &Dir, database: &Name) -> Found {
    look_beside(dir, database, SideFile::Wal).filter(|wal| wal.kind == Kind::File && wal.size > 0)
}

/// Whether the file at a path may be a database with a [`filled_wal`].
pub(crate) fn is_database_with_wal(folder: &Folder, path: &RelPath, seen: &Stat) -> bool {
    path.split().filter(|_| may_be_database(seen)).is_some_and(|(parent, name)| {
        Found::from(folder.dir(&parent)).may_be(|dir| {
            filled_wal(dir, &name).may_exist() && OpenDatabase::open(dir, &name).may_exist()
        })
    })
}

/// How far the modification time of a file in `dir` is from now, in milliseconds.
pub(crate) fn age_ms(dir: &Dir, stat: &Stat) -> u64 {
    let Time { secs, nanos } = stat.mtime;
    let written_ms = i128::from(secs) * 1_000 + i128::from(nanos / 1_000_000);
    let now_ms = i128::try_from(dir.wall().as_millis()).unwrap_or(i128::MAX);
    u64::try_from(now_ms.abs_diff(written_ms)).unwrap_or(u64::MAX)
}

/// Whether a write at this moment could leave the modification time as it is.
pub(crate) fn may_hide_writes(dir: &Dir, stat: &Stat) -> bool {
    age_ms(dir, stat) <= if stat.mtime.nanos == 0 { COARSE_TICK_MS } else { TICK_MS }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::simulated::FileSystem;
    use pickbox_types::sqlite::example_database;
    use pickbox_types::sqlite::wal::example_wal;

    use super::*;

    /// Each run of failing calls is tried, wherever it begins.
    #[test]
    fn no_failed_call_hides_the_log_of_a_database() {
        let fs = FileSystem::new();
        fs.make_dir("folder").unwrap();
        fs.write("folder/db", &example_database(&[1, 2])).unwrap();
        fs.write("folder/db-wal", &example_wal(1, &[(2, 7, 2)])).unwrap();
        let folder = fs.folder("folder").unwrap();
        let (dir, [db, wal]) = (folder.root(), ["db", "db-wal"].map(|it| Name::new(it).unwrap()));
        let (path, stat) = (RelPath::root().join(&db), dir.stat(&db).unwrap());
        let questions: [&dyn Fn() -> bool; 4] = [
            &|| DatabaseStamp::of(dir, &db).may_be(|stamp| stamp.wal.is_some()),
            &|| has_side_content(dir, &db),
            &|| is_database_with_wal(&folder, &path, &stat),
            &|| dir.database_beside(&wal).may_exist(),
        ];
        for (at, question) in questions.iter().enumerate() {
            for failing in (0..12).flat_map(|first| (1..6).map(move |count| first..first + count)) {
                let (mut calls, fails) = (0.., failing.clone());
                fs.set_hook(Some(Box::new(move |_| {
                    if fails.contains(&calls.next().unwrap()) { Err(Errno::IO) } else { Ok(()) }
                })));
                assert!(question(), "question {at}, calls {failing:?}");
            }
        }
    }
}
