//! Walks the tree of directories, on the tables of any transaction.

use std::ops::Bound;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::{Name, PATH_BYTES_MAX, RelPath};
use pickbox_types::record::{Body, FileId, Record};
use redb::ReadableTable;

use crate::index::IndexError;
use crate::index::tables::{PlaceKey, child, record};

/// A file and all directories above it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ancestry {
    /// From the top down.
    ids: Vec<FileId>,
    /// The whole path, even if it is too long.
    path: RelPath,
    /// The newest entry that renamed or moved any of them.
    last_move: Index,
}

impl Ancestry {
    /// Walks up from `id`. The folder itself has no ancestry.
    pub(crate) fn of(
        records: &impl ReadableTable<u128, &'static [u8]>,
        id: FileId,
    ) -> Result<Self, IndexError> {
        let count = records.len()?;
        let (mut id, mut names, mut last_move) = (id, Vec::new(), Index::ZERO);
        while id != FileId::ROOT {
            let row = record(records, id)?.ok_or(IndexError::Corrupt("a parent is missing"))?;
            names.push((id, row.name));
            (id, last_move) = (row.parent, last_move.max(row.named));
            let depth = u64::try_from(names.len()).unwrap_or(u64::MAX);
            assert!(depth <= count, "directories form a tree: no walk up is longer than all");
        }
        Ok(Self { last_move, ..Self::from_names(names) })
    }

    /// The ancestry of an entry of this directory.
    pub(crate) fn below(&self, id: FileId, record: &Record) -> Self {
        Self {
            ids: [self.ids.as_slice(), &[id]].concat(),
            path: self.path.join(&record.name),
            last_move: self.last_move.max(record.named),
        }
    }

    /// An ancestry that is good only for its path, from these ids and names, the lowest first.
    pub(crate) fn from_names(all: Vec<(FileId, Name)>) -> Self {
        let (ids, names): (_, Vec<_>) = all.into_iter().rev().unzip();
        Self { ids, path: RelPath::root().join_all(names), last_move: Index::ZERO }
    }

    /// Whether `id` is the file itself or above it.
    pub(crate) fn contains_file(&self, id: FileId) -> bool {
        self.ids.contains(&id)
    }

    /// The ids, from the lowest up.
    pub(crate) fn ids(&self) -> impl Iterator<Item = FileId> {
        self.ids.iter().rev().copied()
    }

    /// The number of names in its path.
    pub(crate) fn depth(&self) -> usize {
        self.ids.len()
    }

    /// Whether any of the names is `.git`.
    pub(crate) fn is_git(&self) -> bool {
        self.path.as_bytes().split(|byte| *byte == b'/').any(|name| name == b".git")
    }

    /// Length of the path in bytes.
    pub(crate) fn path_bytes(&self) -> usize {
        self.path.as_bytes().len()
    }

    /// The path of an entry of this directory, or as much of its lower end as fits.
    pub(crate) fn path_below(&self, name: &Name) -> RelPath {
        lower_end(self.path.join(name))
    }

    /// The path of an entry of this directory, unless it is too long.
    pub(crate) fn child_path(&self, name: &Name) -> Option<RelPath> {
        Some(self.path.join(name)).filter(|path| path.as_bytes().len() <= PATH_BYTES_MAX)
    }

    /// The entry since which the path of `record`, in this directory, holds just this.
    pub(crate) fn since(&self, record: &Record) -> Index {
        self.last_move.max(record.named).max(record.made())
    }

    /// The path, unless it is too long.
    pub(crate) fn path(&self) -> Option<RelPath> {
        (self.path_bytes() <= PATH_BYTES_MAX).then(|| self.path_end())
    }

    /// The path, or as much of its lower end as fits.
    pub(crate) fn path_end(&self) -> RelPath {
        lower_end(self.path.clone())
    }
}

/// As many of the last names of a path as fit into one.
fn lower_end(path: RelPath) -> RelPath {
    let mut bytes = path.as_bytes().len();
    if bytes <= PATH_BYTES_MAX {
        return path;
    }
    RelPath::root().join_all(path.names().skip_while(|name| {
        let is_too_long = bytes > PATH_BYTES_MAX;
        bytes = bytes.saturating_sub(name.as_bytes().len() + 1);
        is_too_long
    }))
}

/// The file, directory or symlink at a path.
#[derive(Clone, Debug)]
pub(crate) struct PathEntry {
    /// The file.
    pub(crate) id: FileId,
    /// Its record; `None` for the folder itself.
    pub(crate) record: Option<Record>,
    /// The entry since which the path holds just this. The rename of a directory above counts, since it brought
    /// something else to the path.
    pub(crate) since: Index,
    /// The newest entry that renamed or moved it or a directory above it.
    last_move: Index,
}

impl PathEntry {
    const ROOT: Self =
        Self { id: FileId::ROOT, record: None, since: Index::ZERO, last_move: Index::ZERO };

    /// An entry of this directory.
    pub(crate) fn below(&self, id: FileId, record: Record) -> Self {
        let last_move = self.last_move.max(record.named);
        Self { id, since: last_move.max(record.made()), last_move, record: Some(record) }
    }

    /// Whether it is a directory, as the folder itself is.
    pub(crate) fn is_directory(&self) -> bool {
        self.record.as_ref().is_none_or(|record| record.body == Body::Directory)
    }
}

/// Whether this directory is a repository of git by what is in it.
pub(crate) fn is_repository(
    records: &impl ReadableTable<u128, &'static [u8]>,
    names: &impl ReadableTable<PlaceKey, u128>,
    directory: FileId,
) -> Result<bool, IndexError> {
    super::repository::is_repository(|name| {
        let Some(id) = child(names, directory, name)? else { return Ok(None) };
        Ok(record(records, id)?.map(|record| record.body == Body::Directory))
    })
}

/// Finds what is at a path, without following symlinks.
pub(crate) fn find(
    records: &impl ReadableTable<u128, &'static [u8]>,
    names: &impl ReadableTable<PlaceKey, u128>,
    path: &RelPath,
) -> Result<Option<PathEntry>, IndexError> {
    let mut found = PathEntry::ROOT;
    for name in path.names() {
        let Some(id) = child(names, found.id, &name)? else { return Ok(None) };
        let row =
            record(records, id)?.ok_or(IndexError::Corrupt("a name refers to a missing record"))?;
        found = found.below(id, row);
    }
    Ok(Some(found))
}

/// Up to `limit` entries of a directory, by name, after `after`.
pub(crate) fn children(
    names: &impl ReadableTable<PlaceKey, u128>,
    parent: FileId,
    after: Option<&Name>,
    limit: usize,
) -> Result<Vec<(Name, FileId)>, IndexError> {
    let number = parent.to_number();
    let start = match after {
        Some(name) => Bound::Excluded((number, name.as_bytes())),
        None => Bound::Included((number, [].as_slice())),
    };
    let mut found = Vec::new();
    for row in names.range((start, Bound::Unbounded))?.take(limit) {
        let (key, id) = row?;
        let (above, name) = key.value();
        if above != number {
            break;
        }
        let name = Name::new(name).map_err(|_| IndexError::Corrupt("invalid name"))?;
        found.push((name, FileId::from_number(id.value())));
    }
    Ok(found)
}
