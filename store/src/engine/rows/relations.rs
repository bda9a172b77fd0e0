//! Relates rows to the agreed tree: their files, their places and their actual state.
//!
//! A row names its directory by a local number, and the log names it by a file id. These reads translate, so that a row
//! can be compared with a *record*, the log's entry for a file.

use pickbox_types::name::{Name, RelPath};
use pickbox_types::reconcile::{Agreed, Decision, Place, View, reconcile};
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::Stat;

use super::RowReader;
use crate::engine::row_view::{Actual, agreed_version, place_in_log};
use crate::index::IndexError;
use crate::placed::{LocalId, Placed, Tables};

/// Rows of a directory that are read together.
const CHILDREN_PAGE: usize = 1024;

impl<'a> RowReader<'a> {
    pub(in crate::engine) fn tables(self) -> Result<Tables<'a>, IndexError> {
        Tables::of(self.index)
    }

    pub(in crate::engine) fn at_path(
        self,
        path: &RelPath,
    ) -> Result<Option<(LocalId, Placed)>, IndexError> {
        let Some(id) = self.resolve(path)? else { return Ok(None) };
        Ok(self.get(id)?.map(|row| (id, row)))
    }

    /// The next rows in a directory, in pages by name. `after` is the last name of the previous page and moves on.
    /// `None` after the last page.
    pub(in crate::engine) fn next_children(
        self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<Vec<(Name, LocalId)>>, IndexError> {
        let page = self.tables()?.children(directory, after.as_ref(), CHILDREN_PAGE)?;
        if let Some((last, _)) = page.last() {
            *after = Some(last.clone());
        }
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    /// The `stat` that the file of a row had when it was seen last; `None` if it is gone.
    pub(in crate::engine) fn seen_stat(self, id: LocalId) -> Result<Option<Stat>, IndexError> {
        Ok(self.tables()?.shared(id)?.and_then(|row| row.seen.as_ref().map(|seen| seen.stat)))
    }

    /// The file that the base of a row names; `None` if it has no base, as for a new file. The log may have deleted
    /// that file since.
    pub(in crate::engine) fn file_of(self, id: LocalId) -> Result<Option<FileId>, IndexError> {
        if id == LocalId::ROOT {
            return Ok(Some(FileId::ROOT));
        }
        Ok(self.tables()?.shared(id)?.and_then(|row| row.base.as_ref().map(|base| base.id)))
    }

    pub(in crate::engine) fn place_of(self, row: &Placed) -> Result<Place, IndexError> {
        if let (LocalId::QUARANTINE, Some(base)) = (row.parent, &row.base) {
            // The engine moved it to quarantine, not a user, so its place did not change. Otherwise the move would be
            // compared with the log as a rename. A row without a base has no other place to report.
            return Ok(base.view.place.clone());
        }
        Ok(Place { parent: self.file_of(row.parent)?, name: row.name.clone() })
    }

    /// The actual state of a row's file: the third picture.
    pub(in crate::engine) fn actual(self, row: &Placed) -> Result<Actual, IndexError> {
        let Some(seen) = &row.seen else { return Ok(Actual::Gone) };
        // Without the content, or the names of the accounts in its owner and ACL, a file cannot be compared with the
        // log. A placeholder for a name that is not known yet would differ from the log, and be sent as a change of the
        // owner.
        let Some(body) = seen.body.clone().filter(|_| !seen.lacks_names()) else {
            return Ok(Actual::Unread);
        };
        let place = self.place_of(row)?;
        Ok(Actual::Known(View { body, attributes: seen.attributes(), place }))
    }

    /// The agreed state of a record, without its owner if owners are not replicated.
    pub(in crate::engine) fn agreed_of(self, record: &Record) -> Agreed {
        agreed_version(record, self.rule)
    }

    /// Whether a row has the version, the place and the attributes of a record. It must also be the row of that file,
    /// and not of another one with the same name and content.
    ///
    /// The cuts of a service skip a row that passes, and examine the path of any other. So a wrong "yes" would leave a
    /// change out of the cut, and a file that is unread or gone gets a "no".
    pub(in crate::engine) fn is_as_logged(
        self,
        row: &Placed,
        record: &Record,
    ) -> Result<bool, IndexError> {
        // The test of the place only saves the work below: `reconcile` compares it too.
        let Some(actual) =
            self.actual(row)?.known().filter(|view| view.place == place_in_log(record))
        else {
            return Ok(false);
        };
        Ok(row.base.as_ref().map(|base| base.id)
            == self.index.lookup(record.parent, &record.name)?
            && reconcile(Some(&self.agreed_of(record)), row.base.as_ref(), Some(&actual))
                == Decision::Nothing)
    }

    /// Whether the directory with this inode has its row and its record at a path, and both are of the same file. A
    /// directory that is new, or was just moved or swapped, has not. The folder itself is always known.
    ///
    /// The cuts of a service ask this about the directory of an ignore file. That file is sent by itself only if the
    /// log has its directory at this path, and otherwise comes with the cut. The inode is known only by its number,
    /// since the watcher reports no more about the directory of a file.
    pub(in crate::engine) fn is_known_directory(
        self,
        path: &RelPath,
        ino: u64,
    ) -> Result<bool, IndexError> {
        let Some(id) = self.resolve(path)? else { return Ok(false) };
        let is_seen = self.seen_stat(id)?.is_some_and(|stat| stat.ino == ino);
        let file = self.file_of(id)?;
        // Without `is_seen`, the row could be that of a former directory at this path. Without `is_some`, a new
        // directory would pass, since it has no file on either side. The last test finds a directory that the log has
        // at another path.
        Ok(id == LocalId::ROOT
            || (is_seen && file.is_some() && file == self.index.resolve(path)?))
    }
}
