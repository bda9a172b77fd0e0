//! The tree at an index: the present records that were there then, and the states that have ended since.
//!
//! The callers check with [`IndexDb::check_exact`] that the index is part of the exact past.

use std::ops::ControlFlow;

use pickbox_raft_core::ids::Index;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::level::Level;
use pickbox_types::name::{Name, PATH_BYTES_MAX, RelPath};
use pickbox_types::past::{ChangeRow, Depth, FileState, TreeQuery};
use pickbox_types::record::{Body, FileId};
use pickbox_types::time::Time;
use redb::ReadableTable;

use super::change_rows::{
    self, directory_prefix, directory_time_prefix, end_of, place_prefix, row_key,
};
use super::error::IndexError;
use super::{IndexDb, tables};
use crate::agreed::tree;

/// Most names that one page looks at. Names that a directory had only at other times count too.
const LOOKED_MAX: usize = 4_000;
/// Present names that are read at a time.
const NAMES_AHEAD: usize = 128;

/// A file, directory or symlink at a path at some index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateAt {
    /// The file.
    pub id: FileId,
    /// Its state.
    pub state: FileState,
    /// The newest entry that renamed or moved it or a directory above it.
    last_move: Index,
}

impl StateAt {
    /// The entry since which the path held just this content.
    #[must_use]
    pub fn version(&self) -> Index {
        self.last_move.max(self.state.made)
    }
}

/// A directory that is being listed.
#[derive(Debug)]
struct Listed {
    id: FileId,
    path: RelPath,
    last_move: Index,
    /// The last name that was looked at.
    after: Option<Name>,
    /// The next present names, the last one first; `None` when there are no more.
    present: Option<Vec<(Name, FileId)>>,
    /// The next name at which a state has ended.
    former: Option<Name>,
}

impl IndexDb {
    /// What was at a path just after an entry. The folder itself has no state.
    ///
    /// # Errors
    /// When the database fails.
    pub fn entry_at(&self, path: &RelPath, index: Index) -> Result<Option<StateAt>, IndexError> {
        let mut found: Option<StateAt> = None;
        for name in path.names() {
            let above = found.map_or((FileId::ROOT, Index::ZERO), |it| (it.id, it.last_move));
            found = self.child_at(above, &name, self.lookup(above.0, &name)?, index)?;
            if found.is_none() {
                break;
            }
        }
        Ok(found)
    }

    /// The time that a directory had just after an entry; zero if the cluster does not record such times.
    ///
    /// # Errors
    /// When the database fails.
    pub fn directory_time_at(&self, id: FileId, index: Index) -> Result<Time, IndexError> {
        if self.level() < Level::UNTRACK {
            return Ok(Time::default());
        }
        let attributes = match self.first_ended(&directory_time_prefix(id), index)? {
            Some(row) => row.before.map(|before| before.attributes),
            None => tables::record(&self.agreed()?.records, id)?.map(|record| record.attributes),
        };
        Ok(attributes.map_or_default(|it| it.mtime))
    }

    /// The first row after an entry among those whose keys have this prefix. Their states follow one another, so only
    /// this one can span the entry.
    fn first_ended(&self, prefix: &[u8], index: Index) -> Result<Option<ChangeRow>, IndexError> {
        let (agreed, start) = (self.agreed()?, HistoryKey { index, ordinal: u32::MAX }.to_bytes());
        let (start, end) = ([prefix, &start].concat(), end_of(prefix));
        let first = agreed.change_keys.range(start.as_slice()..end.as_slice())?.next();
        first
            .map(|key| change_rows::referenced(&agreed.changes, row_key(key?.0.value())?))
            .transpose()
    }

    /// The first `limit` states that have ended under a name of a directory after an entry, one for each entry, with their files.
    ///
    /// # Errors
    /// When the database fails.
    pub fn ended_under(
        &self,
        directory: FileId,
        name: &Name,
        mut after: Index,
        limit: usize,
    ) -> Result<Vec<(FileId, FileState)>, IndexError> {
        let (prefix, mut states) = (place_prefix(directory, name), Vec::new());
        while states.len() < limit
            && let Some(row) = self.first_ended(&prefix, after)?
        {
            after = row.head.key.index;
            states.extend(row.before.map(|state| (row.file, state)));
        }
        Ok(states)
    }

    /// What a directory had under a name at an index. `present` is what it has there now.
    fn child_at(
        &self,
        (directory, last_move): (FileId, Index),
        name: &Name,
        present: Option<FileId>,
        index: Index,
    ) -> Result<Option<StateAt>, IndexError> {
        let agreed = self.agreed()?;
        let found = |id, state: FileState| {
            let last_move = last_move.max(state.named);
            (state.changed <= index).then_some(StateAt { id, state, last_move })
        };
        if let Some(id) = present
            && let Some(record) = tables::record(&agreed.records, id)?
            && let Some(unchanged) = found(id, record.into())
        {
            return Ok(Some(unchanged));
        }
        let Some(row) = self.first_ended(&place_prefix(directory, name), index)? else {
            return Ok(None);
        };
        Ok(row.before.and_then(|before| found(row.file, before)))
    }

    /// Gives the entries below the directory of a query to `take`, until that breaks or enough names were looked at.
    /// `top` is that directory, or `None` for the folder itself. Returns the path after which to go on, or `None` at the
    /// end. Paths that are too long for a folder are left out.
    ///
    /// # Errors
    /// When the database fails.
    pub fn walk_past(
        &self,
        query: &TreeQuery,
        top: Option<&StateAt>,
        mut take: impl FnMut(RelPath, StateAt) -> ControlFlow<()>,
    ) -> Result<Option<RelPath>, IndexError> {
        let mut open = self.resume(query, top)?;
        let mut looked = 0;
        while let Some(directory) = open.last_mut() {
            let Some((name, present)) = self.next_name(directory)? else {
                open.pop();
                continue;
            };
            let path = directory.path.join(&name);
            if path.as_bytes().len() > PATH_BYTES_MAX {
                continue;
            }
            looked += 1;
            let above = (directory.id, directory.last_move);
            let mut is_full = looked >= LOOKED_MAX;
            if let Some(found) = self.child_at(above, &name, present, query.index)? {
                if query.depth == Depth::All && found.state.body == Body::Directory {
                    open.push(self.listed(Some(&found), path.clone(), None, query.index)?);
                }
                is_full |= take(path.clone(), found).is_break();
            }
            if is_full {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// The directories that were being listed when the page before ended.
    fn resume(&self, query: &TreeQuery, top: Option<&StateAt>) -> Result<Vec<Listed>, IndexError> {
        let done = query.after.iter().flat_map(RelPath::names);
        let mut done = done.skip(query.path.names().count());
        let (mut open, mut directory, mut path) = (Vec::new(), top.cloned(), query.path.clone());
        loop {
            let name = done.next();
            let listed =
                self.listed(directory.as_ref(), path.clone(), name.clone(), query.index)?;
            let above = (listed.id, listed.last_move);
            open.push(listed);
            let Some(name) = name.filter(|_| query.depth == Depth::All) else { return Ok(open) };
            directory = self.child_at(above, &name, self.lookup(above.0, &name)?, query.index)?;
            if directory.as_ref().is_none_or(|found| found.state.body != Body::Directory) {
                return Ok(open);
            }
            path = path.join(&name);
        }
    }

    fn listed(
        &self,
        directory: Option<&StateAt>,
        path: RelPath,
        after: Option<Name>,
        index: Index,
    ) -> Result<Listed, IndexError> {
        let (id, last_move) =
            directory.map_or((FileId::ROOT, Index::ZERO), |it| (it.id, it.last_move));
        let is_past = index < self.position().index;
        let former = if is_past { self.former_name(id, after.as_ref())? } else { None };
        Ok(Listed { id, path, last_move, after, present: Some(Vec::new()), former })
    }

    /// The next name that a directory has or had, with the file that is there now.
    fn next_name(&self, listed: &mut Listed) -> Result<Option<(Name, Option<FileId>)>, IndexError> {
        if listed.present.as_ref().is_some_and(Vec::is_empty) {
            let names = &self.agreed()?.names;
            let mut ahead = tree::children(names, listed.id, listed.after.as_ref(), NAMES_AHEAD)?;
            ahead.reverse();
            listed.present = Some(ahead).filter(|ahead| !ahead.is_empty());
        }
        let former = listed.former.as_ref();
        let is_first = |(name, _): &mut (Name, FileId)| {
            former.is_none_or(|former| name.as_bytes() <= former.as_bytes())
        };
        let next = match listed.present.as_mut().and_then(|ahead| ahead.pop_if(is_first)) {
            Some((name, id)) => Some((name, Some(id))),
            None => former.map(|name| (name.clone(), None)),
        };
        if let Some((name, _)) = &next {
            if former == Some(name) {
                listed.former = self.former_name(listed.id, Some(name))?;
            }
            listed.after = Some(name.clone());
        }
        Ok(next)
    }

    /// The first name after `after` at which a state has ended.
    fn former_name(
        &self,
        directory: FileId,
        after: Option<&Name>,
    ) -> Result<Option<Name>, IndexError> {
        let prefix = directory_prefix(directory);
        let start = after.map_or_else(|| prefix.clone(), |it| end_of(&place_prefix(directory, it)));
        let first = self.agreed()?.change_keys.range(start.as_slice()..)?.next();
        let Some((key, _)) = first.transpose()? else { return Ok(None) };
        let Some(rest) = key.value().strip_prefix(prefix.as_slice()) else { return Ok(None) };
        let name = rest.split(|byte| *byte == 0).next().and_then(|name| Name::new(name).ok());
        name.map(Some).ok_or(IndexError::Corrupt("a key of a change"))
    }
}
