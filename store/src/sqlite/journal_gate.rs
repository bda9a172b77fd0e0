//! Holds up the next transaction of a database with a rollback journal, without an error for its program.
//!
//! A lock would make a writer fail that has no busy timeout. But SQLite opens the journal for writing before it changes
//! the database, and that call waits while another process has a read lease on the file (fcntl(2), "Leases"). If no
//! journal exists, an empty one is put there. SQLite ignores an empty journal, and its next transaction deletes it.

use pickbox_fs::{Dir, File, Properties};
use pickbox_types::name::Name;
use pickbox_types::sqlite::SideFile;

use super::files::{create_journal, leased};

/// A gate that is open at first. It opens again when it is dropped, or when this process dies.
#[derive(Debug)]
pub(super) struct JournalGate {
    journal: Name,
    staging: Dir,
    /// An empty, leased file in staging that can become the journal.
    spare: Option<(Name, File)>,
    /// The leased journal, while the gate is closed.
    leased: Option<File>,
}

impl JournalGate {
    /// Prepares a gate. `spare` is a free name in staging.
    pub(super) fn new(staging: &Dir, spare: Name, dir: &Dir, database: &Name) -> Option<Self> {
        let (journal, staging) = (SideFile::Journal.name_beside(database)?, staging.reopen().ok()?);
        // A lease needs the file closed for writing.
        let is_made = create_journal(&staging, &spare, dir, database).is_some();
        let file = is_made.then(|| leased(&staging, &spare)).flatten();
        if file.is_none() {
            let _ = staging.unlink(&spare);
        }
        Some(Self { journal, staging, spare: file.map(|file| (spare, file)), leased: None })
    }

    /// Tries to close the gate, which is possible only between two transactions. Returns whether it is closed.
    pub(super) fn close(&mut self, dir: &Dir) -> bool {
        // A writer closes its journal a moment before it deletes it.
        self.leased.take_if(|journal| !journal.stat().is_ok_and(|stat| stat.nlink > 0));
        if self.leased.is_some() {
            return true;
        }
        let put = |(name, _): &mut (Name, File)| {
            self.staging.rename_no_replace(name, dir, &self.journal).is_ok()
        };
        self.leased = match self.spare.take_if(put) {
            Some((_, file)) => Some(file),
            // The journal modes TRUNCATE and PERSIST keep the file.
            None => leased(dir, &self.journal),
        };
        self.leased.is_some()
    }
}

impl Drop for JournalGate {
    fn drop(&mut self) {
        if let Some((name, _)) = &self.spare {
            // The next start removes it otherwise.
            let _ = self.staging.unlink(name);
        }
    }
}

/// Removes a journal that a gate has left and no transaction has used, unless a program has the database open.
pub(crate) fn remove_unused_journal(dir: &Dir, database: &Name) {
    let Some(journal) = SideFile::Journal.name_beside(database) else { return };
    let is_unused =
        || dir.look(&journal).is_surely(|it| (it.size, it.mtime) == (0, Properties::OURS.mtime));
    // A commit fails if its journal is gone. The lease keeps programs out meanwhile.
    if is_unused()
        && let Some(_leased) = leased(dir, database)
        && is_unused()
    {
        let _ = dir.unlink(&journal);
    }
}
