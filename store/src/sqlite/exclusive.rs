//! Writes to a database as one of its connections would, with SQLite's locks and journals. If this process dies at any
//! point, the next connection finds either the old version or the new one.
//!
//! | connections | what keeps them out | what makes the write atomic |
//! |---|---|---|
//! | use the log | the locks in the shared-memory file, and an invalid header there | frames in the log |
//! | any other | the exclusive lock on the database | a rollback journal |

use std::io;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, bounded};
use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, FolderError};
use pickbox_support::clock;
use pickbox_types::name::Name;
use pickbox_types::sqlite::wal::{WAL_HEADER_BYTES, WalHeader, WalWriter};
use pickbox_types::sqlite::wal_index::{
    ATTEMPTED_OFFSET, INDEX_HEADERS_BYTES, MARKS_OFFSET, empty_headers, empty_marks,
};
use pickbox_types::sqlite::{
    PENDING_LOCK, RESERVED_LOCK, SHARED_LOCK, SideFile, WAL_ALL_READ_LOCKS, WAL_CHANGE_LOCKS,
    WAL_RECOVERY_LOCK, WAL_USE_LOCK, page_offset,
};
use pickbox_types::stat::Kind;

use super::comparison::committed_pages;
use super::files::{DatabaseStamp, OpenDatabase};
use super::journal::{
    page_count, read_padded, read_page, roll_back, roll_back_abandoned, save_pages, stands_alone,
};

/// The pause between two attempts to get a lock.
const POLL: Duration = Duration::from_micros(500);

/// For ten seconds, SQLite retries by itself while the header of the log's index is invalid, and then fails whatever its
/// busy timeout is. Up to one of them is spent on the locks.
const RETRIED_FOR: Duration = Duration::from_secs(7);

/// Why a database was not written.
#[derive(Debug)]
pub(super) enum NotWritten {
    /// A transaction did not end in time.
    Busy,
    /// It has changed since it was looked at.
    Changed,
    /// Only SQLite can roll its journal back.
    HotJournal,
    Failed(io::Error),
}

impl From<io::Error> for NotWritten {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl From<FolderError> for NotWritten {
    fn from(error: FolderError) -> Self {
        Self::Failed(error.errno().into())
    }
}

/// What the shared-memory file gets when the locks are released.
#[derive(Debug)]
enum Release {
    /// The header that it had. The log is emptied again if it got its header only for this attempt.
    Former { headers: Vec<u8>, empties_log: bool },
    /// Nothing, so the next connection rebuilds it from the log.
    Recovery,
}

/// The side files of a database whose connections use the log.
#[derive(Debug)]
struct SharedLog {
    wal: File,
    index: File,
    release: Release,
}

impl Drop for SharedLog {
    fn drop(&mut self) {
        if let Release::Former { headers, empties_log } = &self.release
            && self.index.write_all_at(headers, 0).is_ok()
            && *empties_log
        {
            // SQLite takes a log without frames for empty anyway.
            let _ = self.wal.resize(0);
        }
    }
}

/// A database that no connection reads or writes until this is dropped.
#[derive(Debug)]
pub(super) struct Exclusive {
    /// It is released before the lock on the database.
    shared: Option<SharedLog>,
    /// The shared-memory file once more, with the locks that keep readers out. They are released sooner.
    readers: Option<File>,
    database: OpenDatabase,
    /// The next number that no salt of this database has had.
    salt: u64,
}

/// Opens a file of a user for writing. One with several names could be any file of the host.
fn open_for_writing(dir: &Dir, name: Option<Name>) -> Result<Option<File>, NotWritten> {
    let file = match name.map(|name| dir.open_ours(&name)) {
        None | Some(Err(FolderError::Absent(_))) => return Ok(None),
        Some(opened) => opened?,
    };
    let stat = file.stat().map_err(io::Error::from)?;
    match (stat.kind, stat.nlink) {
        (Kind::File, 1) => Ok(Some(file)),
        (_, 0) => Err(NotWritten::Changed),
        _ => Err(io::Error::from(rustix::io::Errno::MLINK).into()),
    }
}

/// Tries `lock` until it succeeds, for at most `patience`. No event tells that another process has released a lock.
pub(super) fn await_moment(
    patience: Duration,
    mut lock: impl FnMut() -> Result<bool, NotWritten>,
) -> Result<(), NotWritten> {
    let until = clock::now() + patience;
    while !lock()? {
        if clock::now() >= until {
            return Err(NotWritten::Busy);
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}

impl Exclusive {
    /// Takes the locks of a database that must still have this stamp. New readers are held up for at most `patience`
    /// while the present ones finish.
    pub(super) fn acquire(
        (dir, &OpenDatabase { ref name, header, .. }): (&Dir, &OpenDatabase),
        stamp: &DatabaseStamp,
        patience: Duration,
    ) -> Result<Self, NotWritten> {
        let file = open_for_writing(dir, Some(name.clone()))?.ok_or(NotWritten::Changed)?;
        let salt = u64::try_from(dir.wall().as_nanos()).unwrap_or_default();
        let database = OpenDatabase { name: name.clone(), file, header };
        let mut exclusive = Self { shared: None, readers: None, database, salt };
        if header.uses_wal && exclusive.database.has_connections() {
            exclusive.stop_log_readers(dir, stamp, patience)?;
        } else {
            // A connection that has begun to use the log keeps its lock until it is closed.
            exclusive.lock_file(if header.uses_wal { Duration::ZERO } else { patience })?;
            exclusive.check(dir, stamp)?;
        }
        Ok(exclusive)
    }

    fn check(&self, dir: &Dir, stamp: &DatabaseStamp) -> Result<(), NotWritten> {
        let is_it = self.database.file.stat().is_ok_and(|stat| stat.same_inode(&stamp.database));
        (is_it && stamp.is_current(dir, &self.database.name))
            .then_some(())
            .ok_or(NotWritten::Changed)
    }

    /// The reserved lock is left out: it would make a reader take a hot journal for that of a running transaction.
    fn lock_file(&self, patience: Duration) -> Result<(), NotWritten> {
        let file = &self.database.file;
        if patience.is_zero() && file.is_locked(SHARED_LOCK) {
            return Err(NotWritten::Busy);
        }
        await_moment(patience, || {
            // Such a writer could not commit.
            if file.is_locked(RESERVED_LOCK) {
                return Err(NotWritten::Busy);
            }
            Ok(file.try_write_lock(PENDING_LOCK) && file.try_write_lock(SHARED_LOCK))
        })
    }

    fn stop_log_readers(
        &mut self,
        dir: &Dir,
        stamp: &DatabaseStamp,
        patience: Duration,
    ) -> Result<(), NotWritten> {
        // With this lock, no connection that closes deletes the side files.
        if !self.database.file.try_read_lock(SHARED_LOCK) {
            return Err(NotWritten::Busy);
        }
        let side = |kind: SideFile| open_for_writing(dir, kind.name_beside(&self.database.name));
        let (wal, index) =
            side(SideFile::Wal)?.zip(side(SideFile::SharedMemory)?).ok_or(NotWritten::Busy)?;
        let is_locked = index.is_locked(WAL_USE_LOCK)
            && !(patience.is_zero() && index.is_locked(WAL_ALL_READ_LOCKS))
            && index.try_read_lock(WAL_USE_LOCK)
            && index.try_write_lock(WAL_CHANGE_LOCKS);
        if !is_locked {
            return Err(NotWritten::Busy);
        }
        let readers = side(SideFile::SharedMemory)?.ok_or(NotWritten::Busy)?;
        self.check(dir, stamp)?;
        let start = wal.read_up_to(WAL_HEADER_BYTES + 1)?;
        let empties_log = start.len() <= WAL_HEADER_BYTES || WalHeader::parse(&start).is_none();
        let release =
            Release::Former { headers: index.read_up_to(INDEX_HEADERS_BYTES)?, empties_log };
        let shared = SharedLog { wal, index, release };
        if empties_log {
            // Each recovery from an empty log gives the same header, and an idle connection may remember that one from an
            // earlier version. SQLite reads the salt of a log only if something follows its header.
            shared.wal.write_all_at(&[self.new_log().1.as_slice(), &[0]].concat(), 0)?;
        }
        // New readers now wait and try again, for ten seconds, without an error.
        shared.index.write_all_at(&[0; INDEX_HEADERS_BYTES], 0)?;
        await_moment(patience, || Ok(readers.try_write_lock(WAL_ALL_READ_LOCKS)))?;
        (self.shared, self.readers) = (Some(shared), Some(readers));
        Ok(())
    }

    /// Does work that may outlast SQLite's own retries. Before they end, readers are told that the database is busy. Doing
    /// that at once would fail those without a busy timeout in every short write.
    pub(super) fn for_any_time<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let Some(readers) = self.readers.take() else { return work(self) };
        let (working, ended) = bounded::<()>(0);
        let take_lock = || {
            let mut pause = RETRIED_FOR;
            while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
                && !readers.try_write_lock(WAL_RECOVERY_LOCK)
            {
                pause = POLL;
            }
        };
        let result = std::thread::scope(|scope| {
            let _working = working;
            if std::thread::Builder::new().spawn_scoped(scope, take_lock).is_err() {
                let _ = readers.try_write_lock(WAL_RECOVERY_LOCK);
            }
            work(self)
        });
        self.readers = Some(readers);
        result
    }

    fn new_salt(&mut self) -> [u32; 2] {
        self.salt += 1;
        [self.salt >> 32, self.salt & u64::from(u32::MAX)]
            .map(|half| u32::try_from(half).unwrap_or(0))
    }

    fn new_log(&mut self) -> (WalWriter, Vec<u8>) {
        WalWriter::new(self.database.header.page_bytes, self.new_salt())
    }

    /// Whether connections use the log, and so may have pages and the schema in their caches.
    pub(super) fn has_log_readers(&self) -> bool {
        self.shared.is_some()
    }

    pub(super) fn file(&self) -> &File {
        &self.database.file
    }

    /// Rolls a hot journal back and deletes it.
    pub(super) fn roll_back(&self, dir: &Dir) -> Result<(), NotWritten> {
        let name = SideFile::Journal.name_beside(&self.database.name).ok_or(NotWritten::Changed)?;
        let journal = dir.open_read(&name).map_err(|_| NotWritten::HotJournal)?;
        let [own, of_journal] = [self.file(), &journal].map(|file| file.stat().ok());
        // Whoever made it must be able to write the database, and must have finished it.
        let is_trusted = own
            .zip(of_journal)
            .is_some_and(|(own, it)| [0, own.uid].contains(&it.uid) || own.mode & 0o022 != 0);
        if !is_trusted || journal.lease() == Lease::Busy || !stands_alone(&journal) {
            return Err(NotWritten::HotJournal);
        }
        roll_back_abandoned(&journal, self.file())?;
        self.file().sync_data()?;
        dir.unlink(&name)?;
        Ok(dir.sync()?)
    }

    /// Writes the commits of the log into the file. The log is empty afterwards, or will be after [`Self::finish`].
    pub(super) fn checkpoint(&mut self, dir: &Dir) -> Result<(), NotWritten> {
        let (file, page_bytes) = (&self.database.file, self.database.header.page_bytes);
        let Some(wal) = open_for_writing(dir, SideFile::Wal.name_beside(&self.database.name))?
        else {
            return Ok(());
        };
        let committed = committed_pages(&wal, page_bytes)?;
        if let Some(shared) = &mut self.shared {
            shared.release = Release::Recovery;
        }
        if let Some(size) = committed.database_bytes {
            wal.sync_data()?;
            for (to, from) in committed.pages {
                file.write_all_at(&read_padded(&wal, from, page_bytes)?, to)?;
            }
            file.resize(size).map_err(io::Error::from)?;
            file.sync_data()?;
        }
        if self.shared.is_none() {
            empty(&wal)?;
        }
        Ok(())
    }

    /// Gives the database the pages `changed` and the size of `next`. The former pages go to `journal`, an empty file
    /// with the name `spare` in `staging`. It must follow a [`Self::checkpoint`].
    pub(super) fn write(
        &mut self,
        dir: &Dir,
        (next, changed): (&File, &[u32]),
        (staging, spare, journal): (&Dir, &Name, &File),
    ) -> Result<(), NotWritten> {
        let (size, page_bytes) =
            (next.stat().map_err(io::Error::from)?.size, self.database.header.page_bytes);
        let [_, nonce] = self.new_salt();
        save_pages(self.file(), (changed, size), (journal, nonce), page_bytes)?;
        let (mut writer, header) = self.new_log();
        if let Some(SharedLog { wal, .. }) = &self.shared {
            // The first page commits, whether or not it has changed.
            let others = changed.iter().filter(|number| **number != 1).map(|number| (*number, 0));
            wal.write_all_at(&header, 0)?;
            let mut offset = u64::try_from(header.len()).unwrap_or(0);
            for (number, count) in others.chain([(1, page_count(size, page_bytes))]) {
                let frame = writer.frame(number, &read_page(next, number, page_bytes)?, count);
                wal.write_all_at(&frame, offset)?;
                offset += u64::try_from(frame.len()).unwrap_or(0);
            }
            wal.sync_data()?;
            return Ok(self.write_pages(next, changed, size)?);
        }
        let name = SideFile::Journal.name_beside(&self.database.name).ok_or(NotWritten::Changed)?;
        if self.database.has_journal(dir) {
            return Err(NotWritten::Changed);
        }
        journal.sync_data()?;
        // The journal modes TRUNCATE and PERSIST leave a file. If it stays, the rename says why.
        let _ = dir.unlink(&name);
        staging.rename_no_replace(spare, dir, &name)?;
        dir.sync()?;
        let written = self.write_pages(next, changed, size);
        if written.is_err() {
            roll_back(journal, self.file()).and_then(|()| self.file().sync_data())?;
        }
        dir.unlink(&name)?;
        dir.sync()?;
        Ok(written?)
    }

    fn write_pages(&self, next: &File, changed: &[u32], size: u64) -> io::Result<()> {
        let (file, page_bytes) = (self.file(), self.database.header.page_bytes);
        for number in changed {
            file.write_all_at(
                &read_page(next, *number, page_bytes)?,
                page_offset(*number, page_bytes),
            )?;
        }
        file.resize(size)?;
        file.sync_data()
    }

    /// Tells the connections that use the log that the file has everything, and that their caches are outdated.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.salt += 1;
        let Some(SharedLog { wal, index, .. }) = &self.shared else { return Ok(()) };
        index.write_all_at(&empty_marks(), MARKS_OFFSET)?;
        index.write_all_at(&[0; 4], ATTEMPTED_OFFSET)?;
        index.write_all_at(&empty_headers(self.salt), 0)?;
        // With a valid header, these locks would make them fail after ten seconds. They do not look into an empty log.
        self.readers = None;
        empty(wal)
    }
}

fn empty(wal: &File) -> io::Result<()> {
    if wal.stat()?.size == 0 {
        return Ok(());
    }
    wal.resize(0)?;
    wal.sync_data()
}
