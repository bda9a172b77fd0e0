//! Where a file or directory is, or was when it was deleted.

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::{HistoryFilter, HistoryKey};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Attributes, Body, FileId};

use super::error::IndexError;
use super::{IndexDb, tables};

/// Names something that may have been deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Trace {
    File(FileId),
    /// A directory of which only the path is known, from the row of the history with this key.
    Path(RelPath, HistoryKey),
}

/// The last known place of something.
#[derive(Clone, Debug)]
pub(crate) struct LastPlace {
    pub(crate) parent: Trace,
    pub(crate) name: Name,
    /// The attributes that it last had as a directory, if they are known.
    pub(crate) attributes: Option<Attributes>,
}

impl IndexDb {
    /// The last place of something; `None` if neither the tree nor the history has it.
    pub(crate) fn last_place(&self, of: &Trace) -> Result<Option<LastPlace>, IndexError> {
        let id = match of {
            Trace::File(id) => *id,
            Trace::Path(path, key) => return self.place_by_path(path, *key),
        };
        let (record, filter) = (self.record(id)?, HistoryFilter::File(id));
        let attributes = match record.as_ref().filter(|record| record.body == Body::Directory) {
            Some(record) => Some(record.attributes.clone()),
            None => tables::last_directory(self.agreed()?, &filter)?.map(|row| row.attributes),
        };
        if let Some(record) = record {
            return Ok(Some(LastPlace {
                parent: Trace::File(record.parent),
                name: record.name,
                attributes,
            }));
        }
        let Some(row) = self.newest_history(&filter, 1)?.pop() else { return Ok(None) };
        // The exact past knows the directory by its identity, whatever has happened to its path since.
        let before = Index::new(row.key.index.get().saturating_sub(1));
        if self.check_exact(before).is_ok()
            && let Some(last) = self.entry_at(&row.path, before)?.filter(|last| last.id == id)
        {
            let (parent, name) = (Trace::File(last.state.parent), last.state.name);
            return Ok(Some(LastPlace { parent, name, attributes }));
        }
        Ok(self.place_by_path(&row.path, row.key)?.map(|place| LastPlace { attributes, ..place }))
    }

    /// The place that a path meant when the history got the row with this key.
    fn place_by_path(
        &self,
        path: &RelPath,
        key: HistoryKey,
    ) -> Result<Option<LastPlace>, IndexError> {
        let Some((above, name)) = path.split() else { return Ok(None) };
        let deleted = tables::last_directory(self.agreed()?, &HistoryFilter::Path(&above))?;
        let deleted = deleted.filter(|row| row.key > key).map(|row| row.file);
        let was_there = |id: &FileId| id.index <= key.index;
        let found = deleted.into_iter().chain(self.resolve(&above)?).find(was_there);
        let parent = found.map_or(Trace::Path(above, key), Trace::File);
        Ok(Some(LastPlace { parent, name, attributes: None }))
    }
}
