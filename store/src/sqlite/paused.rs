//! What a cut needs of SQLite: to keep the file of a database still until the pause, and to apply its side file to a copy.

use std::io;

use pickbox_fs::{Dir, File, FolderError, Properties};
use pickbox_types::name::Name;
use pickbox_types::sqlite::SideFile;
use pickbox_types::sqlite::wal::{WAL_HEADER_BYTES, WalHeader, WalScan};

use super::copy::CopyFailure;
use super::files::OpenDatabase;
use super::journal;
use super::journal_gate::{JournalGate, remove_unused_journal};
use super::wal_fold::WalFold;
use crate::contents::PIECE_BYTES;

/// Attempts to find a moment between two transactions or checkpoints. Each takes some microseconds.
const TRIES_MAX: u32 = 16_384;

/// Puts off the writes to the file of a database until it is dropped, without an error for any program.
#[derive(Debug)]
pub(crate) struct Stillness {
    dir: Dir,
    database: OpenDatabase,
    gate: Option<JournalGate>,
    /// The shared-memory file, with the locks of a reader.
    locked_index: Option<File>,
}

impl Stillness {
    /// `None` if that is not possible now. It may make a file named `spare` in staging.
    pub(crate) fn begin(dir: &Dir, name: &Name, staging: &Dir, spare: Name) -> Option<Self> {
        let database = OpenDatabase::open(dir, name).present()?;
        let gate = if database.header.uses_wal {
            None
        } else {
            Some(JournalGate::new(staging, spare, dir, name)?)
        };
        let mut stillness = Self { dir: dir.reopen().ok()?, database, gate, locked_index: None };
        (0..TRIES_MAX).any(|_| stillness.try_hold()).then_some(stillness)
    }

    fn try_hold(&mut self) -> bool {
        if let Some(gate) = &mut self.gate {
            return gate.close(&self.dir) && !self.database.is_half_written(&self.dir);
        }
        self.database.lock_as_reader(&self.dir, &mut self.locked_index)
    }

    /// Whether commits wait for it.
    pub(crate) fn delays_commits(&self) -> bool {
        self.gate.is_some()
    }

    /// Whether no checkpoint can run.
    pub(crate) fn stops_checkpoints(&self) -> bool {
        self.locked_index.is_some()
    }
}

impl Drop for Stillness {
    fn drop(&mut self) {
        if self.gate.take().is_some() {
            remove_unused_journal(&self.dir, &self.database.name);
        }
    }
}

/// What the next connection would apply to a database if its programs were killed now.
#[derive(Debug)]
pub(crate) enum Recovery {
    Nothing,
    Apply(SideFile, File),
    /// The file may have a part of a transaction, whose journal is in memory or depends on other databases.
    Impossible,
}

impl Recovery {
    pub(crate) fn of(dir: &Dir, database: &OpenDatabase) -> Result<Self, FolderError> {
        let journal = database.side_file(dir, SideFile::Journal)?;
        // `locking_mode=EXCLUSIVE` keeps its lock and its journal between transactions.
        let keeps_journal = journal
            .as_ref()
            .is_some_and(|it| it.stat().is_ok_and(|it| it.mtime != Properties::OURS.mtime));
        if let Some(journal) = journal
            && database.has_journal(dir)
        {
            return Ok(if journal::stands_alone(&journal) {
                Self::Apply(SideFile::Journal, journal)
            } else {
                Self::Impossible
            });
        }
        Ok(match database.side_file(dir, SideFile::Wal)? {
            Some(wal) if !wal.stat().is_ok_and(|it| it.size == 0) => {
                Self::Apply(SideFile::Wal, wal)
            }
            _ if !keeps_journal && database.is_half_written(dir) => Self::Impossible,
            _ => Self::Nothing,
        })
    }
}

/// Applies the copy of a side file to the copy of its database.
pub(crate) fn apply_side_file(kind: SideFile, side: &File, database: &File) -> io::Result<()> {
    if kind == SideFile::Journal {
        return journal::roll_back(side, database);
    }
    let page_bytes = database.database_header().map(|it| it.page_bytes);
    let header = WalHeader::parse(&side.read_up_to(WAL_HEADER_BYTES)?);
    let Some(header) = header.filter(|it| Some(it.page_bytes) == page_bytes) else { return Ok(()) };
    let (mut scan, mut buffer) = (WalScan::new(header), vec![0; PIECE_BYTES]);
    loop {
        let read = side.read_at(&mut buffer, scan.offset())?;
        if !scan.take(buffer.get(..read).unwrap_or_default()) {
            break;
        }
    }
    let as_io = |failure| match failure {
        CopyFailure::Target(error) => error,
        CopyFailure::Source(_) => io::ErrorKind::InvalidData.into(),
    };
    let file_bytes = database.stat()?.size + scan.offset();
    let mut fold = WalFold::new(&scan, header, file_bytes).map_err(as_io)?;
    while !fold.is_done() {
        fold.write_some((side, database), &mut buffer, drop).map_err(as_io)?;
    }
    fold.database_bytes().map_or(Ok(()), |bytes| Ok(database.resize(bytes)?))
}
