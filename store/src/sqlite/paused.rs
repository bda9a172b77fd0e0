//! What a cut needs of SQLite: to keep the file of a database still until the pause, and to apply its side file to a copy.

use std::io;

use pickbox_types::sqlite::wal::{WAL_HEADER_BYTES, WalHeader, WalScan};
use pickbox_types::sqlite::{SHARED_LOCK, SideFile, WAL_READ_LOCKS};

use super::files::OpenDatabase;
use super::journal;
use super::journal_gate::{JournalGate, remove_unused_journal};
use crate::contents::PIECE_BYTES;
use crate::folder::{Dir, File, FolderError, Properties};
use crate::name::Name;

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
        if !self.database.file.try_read_lock(SHARED_LOCK) {
            return false;
        }
        self.locked_index =
            self.database.side_file(&self.dir, SideFile::SharedMemory).ok().flatten();
        self.locked_index.as_ref().is_none_or(|index| index.try_read_lock(WAL_READ_LOCKS))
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
    let committed = scan.committed();
    let Some(length) = committed.database_bytes else { return Ok(()) };
    // Each new page is in the log, except the one with the locks.
    if length > database.stat()?.size + scan.offset() + u64::from(header.page_bytes) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    for (to, from) in committed.pages {
        database.write_all_at(&journal::read_padded(side, from, header.page_bytes)?, to)?;
    }
    Ok(database.resize(length)?)
}
