//! Copies a database that is in use into one file, as it was after some commit.
//!
//! Locks only make success likelier. Whether a copy counts is decided by what is seen before and after it:
//!
//! | database | the copy counts if |
//! |---|---|
//! | with a rollback journal | no transaction was half written at either end, and header and times are the same |
//! | in WAL mode, with a log | the log was neither deleted nor reset. Checkpoints may have torn pages of the copy, but all of those are in the log, whose committed pages are written over them |
//! | in WAL mode, without one | its times are the same, and were old enough to show a write |
//!
//! With [`CopyEffort::LogOnly`] the pages of the file are left where they are, and the result is a [`DatabaseView`].
//!
//! A copy can also [mark a moment](DatabaseCopy::mark_moment_in) at which its last commit was the latest one.

use std::collections::BTreeSet;

use pickbox_fs::{Dir, File};
use pickbox_types::name::Name;
use pickbox_types::sqlite::wal::{WAL_HEADER_BYTES, WalHeader, WalScan};
use pickbox_types::sqlite::{DatabaseHeader, SideFile};
use pickbox_types::stat::Stat;

use super::files::{OpenDatabase, may_hide_writes};
use super::journal_gate::JournalGate;
use super::marker::Marker;
use super::view::DatabaseView;
use super::wal_fold::WalFold;
use crate::contents::CopyEffort;
use crate::contents::live_file::{LiveFile, ReadError, slice_of};

/// Attempts in one step to find a moment between two transactions. Each takes some microseconds.
const TRIES_PER_STEP: u32 = 256;
/// Such attempts for one copy.
const TRIES_MAX: u32 = 8 * TRIES_PER_STEP;
/// How often one copy of a database with a rollback journal begins anew,
const RESTARTS_MAX: u64 = 256;
/// and how many bytes may be read in vain for that.
const RESTARTED_BYTES_MAX: u64 = 256 << 20;
/// Attempts to mark a moment between two commits of a log,
const MOMENTS_MAX: u32 = 32;
/// and how far the log may grow meanwhile.
const FOLLOWED_BYTES_MAX: u64 = 64 << 20;
/// Pieces in one step while writers wait for the copy.
const URGENT_PIECES: u32 = 64;

/// Why there is no copy.
#[derive(Debug)]
pub(crate) enum CopyFailure {
    /// The database changed, was locked, or cannot be read.
    Source(ReadError),
    /// The copy cannot be written.
    Target(std::io::Error),
}

impl From<ReadError> for CopyFailure {
    fn from(error: ReadError) -> Self {
        Self::Source(error)
    }
}

const CHANGED: CopyFailure = CopyFailure::Source(ReadError::Changed);

pub(super) fn unreadable(error: impl std::fmt::Display) -> CopyFailure {
    CopyFailure::Source(ReadError::Unreadable(error.to_string()))
}

/// The state of the database when the copy began.
#[derive(Debug)]
struct Beginning {
    stat: Stat,
    header: DatabaseHeader,
    wal: Option<(File, WalHeader)>,
    /// Whether the pages of the file are left where they are.
    is_in_place: bool,
}

/// What a copy does next.
#[derive(Debug)]
enum CopyPhase {
    Pages {
        copied: u64,
    },
    /// Looks for committed frames before this offset of the log.
    Scan {
        scan: WalScan,
        end: u64,
    },
    Fold(WalFold),
    Done,
}

/// A copy that is being made.
#[derive(Debug)]
pub(crate) struct DatabaseCopy {
    dir: Dir,
    database: OpenDatabase,
    target: File,
    effort: CopyEffort,
    marker: Option<Marker>,
    gate: Option<JournalGate>,
    /// The shared-memory file, once it is locked.
    locked_index: Option<File>,
    tries: u32,
    restarts_left: u64,
    beginning: Option<Beginning>,
    phase: CopyPhase,
    /// The offsets of the pages that came from the log, if no others are copied.
    folded: BTreeSet<u64>,
}

impl DatabaseCopy {
    /// Prepares a copy into `target`. It may make a file named `spare` in staging.
    pub(crate) fn new(
        (dir, database): (Dir, OpenDatabase),
        target: File,
        effort: CopyEffort,
        (staging, spare): (&Dir, Name),
    ) -> Self {
        let needs_gate = effort == CopyEffort::Delaying && !database.header.uses_wal;
        let gate =
            needs_gate.then(|| JournalGate::new(staging, spare, &dir, &database.name)).flatten();
        let size = database.file.stat().ok().filter(|_| needs_gate).map(|stat| stat.size);
        let restarts = size.and_then(|size| RESTARTED_BYTES_MAX.checked_div(size));
        let restarts_left = restarts.map_or(0, |restarts| restarts.min(RESTARTS_MAX));
        let phase = CopyPhase::Pages { copied: 0 };
        Self {
            dir,
            database,
            target,
            effort,
            marker: None,
            gate,
            locked_index: None,
            tries: 0,
            restarts_left,
            beginning: None,
            phase,
            folded: BTreeSet::new(),
        }
    }

    /// Has an event raised on a marker, after the last commit that the copy has and before the next one. There
    /// may be more such events.
    pub(crate) fn mark_moment_in(&mut self, marker: Marker) {
        self.marker = Some(marker);
    }

    fn mark_moment(&self) -> Result<(), CopyFailure> {
        self.marker.as_ref().map_or(Ok(()), Marker::mark).map_err(CopyFailure::Target)
    }

    /// Does a bounded part of the work; `buffer` must hold a frame of the largest page size. Returns whether the
    /// copy is complete.
    pub(crate) fn step(&mut self, buffer: &mut [u8]) -> Result<bool, CopyFailure> {
        match self.advance(buffer) {
            // No gate holds the writer up. A lock would make it fail, so the copy has to fit between two commits.
            Err(CopyFailure::Source(ReadError::Changed))
                if self.restarts_left > 0 && self.tries < TRIES_MAX =>
            {
                self.restarts_left -= 1;
                self.phase = CopyPhase::Pages { copied: 0 };
                Ok(false)
            }
            result => result,
        }
    }

    fn advance(&mut self, buffer: &mut [u8]) -> Result<bool, CopyFailure> {
        let beginning = self.beginning.take().map_or_else(|| self.begin(), |it| Ok(Some(it)))?;
        let Some(beginning) = beginning else { return Ok(false) };
        let may_delay_writers = self.effort == CopyEffort::Delaying && !beginning.header.uses_wal;
        let pieces = if may_delay_writers { URGENT_PIECES } else { 1 };
        for _ in 0..pieces {
            self.phase = match std::mem::replace(&mut self.phase, CopyPhase::Done) {
                CopyPhase::Pages { copied } => self.copy_pages(&beginning, copied, buffer)?,
                CopyPhase::Scan { scan, end } => self.scan(&beginning, scan, end, buffer)?,
                CopyPhase::Fold(fold) => self.fold(&beginning, fold, buffer)?,
                CopyPhase::Done => CopyPhase::Done,
            };
            if matches!(self.phase, CopyPhase::Done) {
                break;
            }
        }
        self.beginning = Some(beginning);
        Ok(matches!(self.phase, CopyPhase::Done))
    }

    /// The version, which stands for the database. That is opened anew, so that it has no locks.
    ///
    /// The database is synced first, since its program may not do that. Otherwise a power outage could set it back behind
    /// the copy, and that state would be replicated as its next version.
    pub(crate) fn into_version(self) -> Result<LiveFile, CopyFailure> {
        let Beginning { stat, header, is_in_place, .. } = self.beginning.ok_or(CHANGED)?;
        let original = self.dir.open_read(&self.database.name).map_err(|_| CHANGED)?;
        let wal = self.database.side_file(&self.dir, SideFile::Wal).map_err(unreadable)?;
        let uses_journal = !self.database.header.uses_wal;
        drop((self.gate, self.locked_index));
        // Otherwise it is closed here, which ends its locks before the syncs.
        let database = is_in_place.then_some(self.database);
        wal.iter().chain([&original]).try_for_each(File::sync_data).map_err(unreadable)?;
        if uses_journal {
            // The deletion of the journal is the commit.
            self.dir.sync().map_err(unreadable)?;
        }
        let (dir, copy, copied) = (self.dir, self.target, self.folded);
        Ok(match database {
            Some(database) => {
                let view = DatabaseView { dir, database, header, stat, copy, copied };
                LiveFile::viewing(view, original)?
            }
            None => LiveFile::standing_for(copy, original, stat)?,
        })
    }

    /// Looks for a moment at which the copy can begin.
    fn begin(&mut self) -> Result<Option<Beginning>, CopyFailure> {
        if self.effort != CopyEffort::Delaying || self.database.needs_rollback(&self.dir) {
            return self.look()?.map(Some).ok_or(CHANGED);
        }
        for _ in 0..TRIES_PER_STEP {
            self.tries += 1;
            // A transaction can stay open for long without touching the database.
            let is_ready = self.hold_still() || self.tries == TRIES_MAX;
            if is_ready && let Some(beginning) = self.look()? {
                return Ok(Some(beginning));
            }
        }
        if self.tries < TRIES_MAX { Ok(None) } else { Err(CHANGED) }
    }

    /// Keeps programs from changing the database file, as far as none can fail by that. Returns false if that has to be
    /// tried again.
    fn hold_still(&mut self) -> bool {
        if !self.database.header.uses_wal {
            return self.gate.as_mut().is_none_or(|gate| gate.close(&self.dir));
        }
        self.database.lock_as_reader(&self.dir, &mut self.locked_index)
    }

    /// The log if there is one, and its header if that is valid.
    fn open_wal(&self) -> Result<(Option<File>, Option<WalHeader>), CopyFailure> {
        let wal = self.database.side_file(&self.dir, SideFile::Wal).map_err(unreadable)?;
        let header = wal.as_ref().map(wal_header).transpose()?.flatten();
        Ok((wal, header))
    }

    /// The state of the database, if a copy can begin now.
    fn look(&self) -> Result<Option<Beginning>, CopyFailure> {
        let (wal, wal_header) = self.open_wal()?;
        // After the log: the pages that a checkpoint has added from an earlier log are only in the file.
        let stat = self.database.file.stat().map_err(unreadable)?;
        let is_racy = may_hide_writes(&self.dir, &stat);
        let header = self.database.file.database_header().ok_or(CHANGED)?;
        let wal = wal.zip(wal_header.filter(|wal| wal.page_bytes == header.page_bytes));
        let is_unsure = header.uses_wal && self.locked_index.is_none() && is_racy;
        let can_begin = wal.is_some()
            || header.is_complete(stat.size)
                && !is_unsure
                && !self.database.is_half_written(&self.dir);
        if can_begin && header.uses_wal && wal.is_none() && self.marker.is_some() {
            // The next commit leaves the file as it is, so the end of the copy would be too late.
            self.mark_moment()?;
            if self.open_wal()?.1 != wal_header {
                return Ok(None);
            }
        }
        // Beside a log, only the times of the file show a checkpoint.
        let is_in_place =
            self.effort == CopyEffort::LogOnly && (wal.is_none() && !header.uses_wal || !is_racy);
        Ok(can_begin.then_some(Beginning { stat, header, wal, is_in_place }))
    }

    /// Fails if the pages that were copied so far are useless.
    fn check_pages(&self, beginning: &Beginning) -> Result<(), CopyFailure> {
        let counts = match &beginning.wal {
            Some((wal, header)) => {
                wal_header(wal)? == Some(*header) && wal.stat().map_err(unreadable)?.nlink > 0
            }
            None => self
                .database
                .is_unchanged(&self.dir, beginning.header, &beginning.stat)
                .map_err(unreadable)?,
        };
        if counts { Ok(()) } else { Err(CHANGED) }
    }

    fn copy_pages(
        &self,
        beginning: &Beginning,
        mut copied: u64,
        buffer: &mut [u8],
    ) -> Result<CopyPhase, CopyFailure> {
        let size = beginning.stat.size;
        let piece = slice_of(buffer, if beginning.is_in_place { 0 } else { size - copied });
        let read = self.database.file.read_at(piece, copied).map_err(unreadable)?;
        self.check_pages(beginning)?;
        let bytes = piece.get(..read).unwrap_or_default();
        self.target.write_all_at(bytes, copied).map_err(CopyFailure::Target)?;
        copied += u64::try_from(read).unwrap_or_default();
        // A checkpoint may have truncated the file.
        if read > 0 && copied < size {
            return Ok(CopyPhase::Pages { copied });
        }
        let Some((wal, header)) = &beginning.wal else {
            if self.marker.is_some() && !beginning.header.uses_wal {
                self.mark_moment()?;
                self.check_pages(beginning)?;
            }
            return self.end_at(size);
        };
        Ok(CopyPhase::Scan {
            scan: WalScan::new(*header),
            end: wal.stat().map_err(unreadable)?.size,
        })
    }

    fn scan(
        &self,
        beginning: &Beginning,
        mut scan: WalScan,
        end: u64,
        buffer: &mut [u8],
    ) -> Result<CopyPhase, CopyFailure> {
        let (wal, header) = beginning.wal.as_ref().ok_or(CHANGED)?;
        let piece = slice_of(buffer, end.saturating_sub(scan.offset()));
        let read = wal.read_at(piece, scan.offset()).map_err(unreadable)?;
        if scan.take(piece.get(..read).unwrap_or_default()) {
            return Ok(CopyPhase::Scan { scan, end });
        }
        if self.marker.is_some() {
            self.scan_to_moment(beginning, &mut scan, buffer)?;
        }
        let size = self.database.file.stat().map_err(unreadable)?.size.max(beginning.stat.size);
        WalFold::new(&scan, *header, size + end.max(scan.offset())).map(CopyPhase::Fold)
    }

    /// Follows the log until no commit has come since the moment was marked.
    fn scan_to_moment(
        &self,
        beginning: &Beginning,
        scan: &mut WalScan,
        buffer: &mut [u8],
    ) -> Result<(), CopyFailure> {
        let (wal, header) = beginning.wal.as_ref().ok_or(CHANGED)?;
        // Room for one frame: the sooner the end is found, the less likely is another commit.
        let piece = slice_of(buffer, 2 * u64::from(header.page_bytes));
        let limit = scan.offset() + FOLLOWED_BYTES_MAX;
        let mut follow = || -> Result<u64, CopyFailure> {
            while scan.offset() < limit {
                let read = wal.read_at(piece, scan.offset()).map_err(unreadable)?;
                if !scan.take(piece.get(..read).unwrap_or_default()) {
                    return Ok(scan.rewind());
                }
            }
            Err(CHANGED)
        };
        let mut committed = follow()?;
        for _ in 0..MOMENTS_MAX {
            self.mark_moment()?;
            if std::mem::replace(&mut committed, follow()?) == committed {
                return self.check_pages(beginning);
            }
        }
        Err(CHANGED)
    }

    fn fold(
        &mut self,
        beginning: &Beginning,
        mut fold: WalFold,
        buffer: &mut [u8],
    ) -> Result<CopyPhase, CopyFailure> {
        let (wal, header) = beginning.wal.as_ref().ok_or(CHANGED)?;
        fold.write_some((wal, &self.target), buffer, |offset| {
            self.folded.extend(beginning.is_in_place.then_some(offset));
        })?;
        if wal_header(wal)? != Some(*header) {
            return Err(CHANGED);
        }
        if !fold.is_done() {
            return Ok(CopyPhase::Fold(fold));
        }
        self.end_at(fold.database_bytes().unwrap_or(beginning.stat.size))
    }

    fn end_at(&self, size: u64) -> Result<CopyPhase, CopyFailure> {
        self.target.resize(size).map_err(|errno| CopyFailure::Target(errno.into()))?;
        Ok(CopyPhase::Done)
    }
}

fn wal_header(wal: &File) -> Result<Option<WalHeader>, CopyFailure> {
    Ok(WalHeader::parse(&wal.read_up_to(WAL_HEADER_BYTES).map_err(unreadable)?))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::time::{Duration, SystemTime};

    use pickbox_fs::Folder;
    use pickbox_types::sqlite::wal::example_wal;
    use pickbox_types::sqlite::{SHARED_LOCK, example_database};
    use proptest::prelude::*;

    use super::*;

    /// Copies a database of four pages with this log, two pages a step. `meanwhile` runs after the first step.
    fn copied(wal: &[u8], meanwhile: impl FnOnce(&Path)) -> Option<Vec<u8>> {
        let temporary = tempfile::tempdir().unwrap();
        fs::write(temporary.path().join("db"), example_database(&[1, 2, 3, 4])).unwrap();
        fs::write(temporary.path().join("db-wal"), wal).unwrap();
        let folder = Folder::open(temporary.path()).unwrap();
        let (dir, name) = (folder.root(), |text: &str| Name::new(text).unwrap());
        let source =
            (dir.reopen().unwrap(), OpenDatabase::open(dir, &name("db")).present().unwrap());
        let target = dir.create_new(&name("copy")).unwrap();
        let mut copy =
            DatabaseCopy::new(source, target, CopyEffort::Unnoticed, (dir, name("spare")));
        let buffer = &mut [0; 1_024];
        assert!(!copy.step(buffer).unwrap());
        meanwhile(temporary.path());
        while !copy.step(buffer).ok()? {}
        Some(fs::read(temporary.path().join("copy")).unwrap())
    }

    #[test]
    fn committed_pages_of_the_log_are_in_the_copy_and_others_are_not() {
        let wal = example_wal(1, &[(2, 7, 0), (5, 8, 5), (3, 9, 0)]);
        let copy = copied(&wal, |_| ()).unwrap();
        assert_eq!(copy[512..], example_database(&[1, 7, 3, 4, 8])[512..]);
        let shrunk = copied(&example_wal(1, &[(4, 7, 4), (2, 8, 2)]), |_| ()).unwrap();
        assert_eq!(shrunk[512..], [8; 512]);
    }

    #[test]
    fn a_checkpoint_during_the_copy_does_no_harm() {
        let copy = copied(&example_wal(1, &[(2, 7, 4)]), |dir| {
            fs::write(dir.join("db-wal"), example_wal(1, &[(2, 7, 4), (2, 8, 0), (4, 9, 4)]))
                .unwrap();
            fs::write(dir.join("db"), example_database(&[1, 8, 3, 9])).unwrap();
        });
        assert_eq!(copy, Some(example_database(&[1, 8, 3, 9])));
    }

    #[test]
    fn a_copy_fails_if_the_log_is_reset_or_deleted() {
        let wal = example_wal(1, &[(2, 7, 4)]);
        let reset = example_wal(2, &[(3, 8, 4)]);
        assert_eq!(copied(&wal, |dir| fs::write(dir.join("db-wal"), reset).unwrap()), None);
        assert_eq!(copied(&wal, |dir| fs::remove_file(dir.join("db-wal")).unwrap()), None);
    }

    /// As with `journal_mode=MEMORY`: the writer passes the gate, and has no busy timeout.
    #[test]
    fn a_writer_without_a_journal_meets_no_lock_and_the_copy_has_its_last_commit() {
        let temporary = tempfile::tempdir().unwrap();
        let commit = |number: u8| {
            let mut bytes = example_database(&[number; 300]);
            (bytes[18], bytes[19], bytes[27]) = (1, 1, number);
            fs::write(temporary.path().join("db"), &bytes).unwrap();
            bytes
        };
        let mut last = commit(0);
        let folder = Folder::open(temporary.path()).unwrap();
        let (dir, name) = (folder.root(), |text: &str| Name::new(text).unwrap());
        let source =
            (dir.reopen().unwrap(), OpenDatabase::open(dir, &name("db")).present().unwrap());
        let target = dir.create_new(&name("copy")).unwrap();
        let mut copy =
            DatabaseCopy::new(source, target, CopyEffort::Delaying, (dir, name("spare")));
        let (writer, mut commits) = (dir.open_read(&name("db")).unwrap(), 1..=20);
        while !copy.step(&mut [0; 1_024]).unwrap() {
            assert!(!writer.is_locked(SHARED_LOCK));
            last = commits.next().map_or(last, commit);
        }
        assert!(commits.is_empty() && fs::read(temporary.path().join("copy")).unwrap() == last);
    }

    /// The scan has passed a transaction that is rolled back then, and the next one overwrites its frames.
    #[test]
    fn a_marked_copy_has_the_commits_up_to_its_moment() {
        let temporary = tempfile::tempdir().unwrap();
        let log = |frames| fs::write(temporary.path().join("db-wal"), example_wal(1, frames));
        fs::write(temporary.path().join("db"), example_database(&[1, 2, 3, 4])).unwrap();
        log(&[(2, 7, 4), (3, 6, 0)]).unwrap();
        let folder = Folder::open(temporary.path()).unwrap();
        let (dir, name) = (folder.root(), |text: &str| Name::new(text).unwrap());
        let source =
            (dir.reopen().unwrap(), OpenDatabase::open(dir, &name("db")).present().unwrap());
        let target = dir.create_new(&name("copy")).unwrap();
        let mut copy =
            DatabaseCopy::new(source, target, CopyEffort::Unnoticed, (dir, name("spare")));
        copy.mark_moment_in(Marker::create(dir.reopen().unwrap().into(), name("marker")).unwrap());
        while !matches!(&copy.phase, CopyPhase::Scan { scan, end } if scan.offset() == *end) {
            assert!(!copy.step(&mut [0; 1_024]).unwrap());
        }
        log(&[(2, 7, 4), (4, 8, 4), (2, 9, 4)]).unwrap();
        while !copy.step(&mut [0; 1_024]).unwrap() {}
        let copied = fs::read(temporary.path().join("copy")).unwrap();
        assert_eq!(copied, example_database(&[1, 9, 3, 8]));
        assert!(dir.stat(&name("marker")).unwrap().size > 0);
        copy.into_version().unwrap();
        assert!(!temporary.path().join("marker").exists());
    }

    /// Writes a database with this modification time.
    fn write_database(dir: &Path, bytes: &[u8], time: SystemTime) {
        fs::write(dir.join("db"), bytes).unwrap();
        fs::File::open(dir.join("db")).unwrap().set_modified(time).unwrap();
    }

    /// Takes a version of the database in a directory, in place if that is possible.
    fn version_in(dir: &Path) -> Option<LiveFile> {
        let folder = Folder::open(dir).unwrap();
        let (dir, name) = (folder.root(), |text: &str| Name::new(text).unwrap());
        let source =
            (dir.reopen().unwrap(), OpenDatabase::open(dir, &name("db")).present().unwrap());
        let target = dir.create_new(&name("copy")).unwrap();
        let mut copy = DatabaseCopy::new(source, target, CopyEffort::LogOnly, (dir, name("spare")));
        while !copy.step(&mut [0; 1_024]).ok()? {}
        copy.into_version().ok()
    }

    proptest! {
        #[test]
        fn a_view_has_the_bytes_of_a_copy(
            frames in prop::collection::vec((2..9_u32, any::<u8>(), 0..9_u32), 0..8),
            piece_bytes in 1..3_000_usize,
        ) {
            let (temporary, wal) = (tempfile::tempdir().unwrap(), example_wal(1, &frames));
            write_database(temporary.path(), &example_database(&[1, 2, 3, 4]), SystemTime::UNIX_EPOCH);
            fs::write(temporary.path().join("db-wal"), &wal).unwrap();
            let viewed = version_in(temporary.path()).map(|version| {
                assert!(version.is_view());
                let mut bytes = vec![0xff; version.size().try_into().unwrap()];
                for (number, piece) in bytes.chunks_mut(piece_bytes).enumerate() {
                    version.read(piece, (number * piece_bytes).try_into().unwrap()).unwrap();
                }
                bytes
            });
            prop_assert_eq!(viewed, copied(&wal, |_| ()));
        }
    }

    #[test]
    fn a_view_ends_with_a_commit_that_leaves_the_times_as_they_were() {
        let (temporary, time) = (tempfile::tempdir().unwrap(), SystemTime::UNIX_EPOCH);
        let mut bytes = example_database(&[1, 2, 3, 4]);
        (bytes[18], bytes[19]) = (1, 1);
        write_database(temporary.path(), &bytes, time);
        let version = version_in(temporary.path()).unwrap();
        assert_eq!(version.read(&mut [0; 512], 512), Ok(()));
        bytes[27] += 1;
        write_database(temporary.path(), &bytes, time);
        assert_eq!(version.read(&mut [0; 512], 512), Err(ReadError::Changed));
    }

    #[test]
    fn a_file_whose_times_could_hide_a_checkpoint_is_copied_whole() {
        let temporary = tempfile::tempdir().unwrap();
        // A whole second, as on a coarse file system, is too young for two seconds.
        let now = Folder::open(temporary.path()).unwrap().root().wall();
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs() + 2);
        write_database(temporary.path(), &example_database(&[1, 2, 3, 4]), time);
        fs::write(temporary.path().join("db-wal"), example_wal(1, &[(2, 7, 4)])).unwrap();
        assert!(!version_in(temporary.path()).unwrap().is_view());
        let copy = fs::read(temporary.path().join("copy")).unwrap();
        assert_eq!(copy, example_database(&[1, 7, 3, 4]));
    }

    #[test]
    fn a_log_that_claims_terabytes_is_refused() {
        assert_eq!(copied(&example_wal(1, &[(2, 7, u32::MAX)]), |_| ()), None);
    }
}
