//! Objects that no limit removes for now, because this node counts towards the majority that has a cut.

use std::collections::HashMap;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use super::{HistorySize, HistoryStore, bytes_on_disk};

/// The exempt objects, and the space that they take.
#[derive(Debug, Default)]
pub(super) struct ExemptObjects {
    sizes: HashMap<ContentId, HistorySize>,
    total: HistorySize,
}

impl ExemptObjects {
    pub(super) fn contains(&self, content: ContentId) -> bool {
        self.sizes.contains_key(&content)
    }

    pub(super) fn total(&self) -> HistorySize {
        self.total
    }

    fn insert(&mut self, content: ContentId, size: HistorySize) {
        self.total =
            self.total.plus(size).minus(self.sizes.insert(content, size).unwrap_or_default());
    }

    pub(super) fn remove(&mut self, content: ContentId) {
        self.total = self.total.minus(self.sizes.remove(&content).unwrap_or_default());
    }
}

impl HistoryStore {
    /// As [`Self::keep`]. The object is not trimmed until [`Self::end_exemption`] or the next start.
    pub(crate) fn keep_exempt(
        &self,
        from: &Dir,
        name: &Name,
        content: ContentId,
    ) -> Result<(), FolderError> {
        let size = HistorySize::one(bytes_on_disk(from, name, &from.stat(name)?));
        self.usage().exempt.insert(content, size);
        self.keep(from, name, content).map(drop).inspect_err(|_| self.end_exemption(content))
    }

    /// Makes an exempt object an ordinary one.
    pub(crate) fn end_exemption(&self, content: ContentId) {
        let mut usage = self.usage();
        usage.exempt.remove(content);
        if !usage.fits((usage.limit.versions, usage.limit.ceiling)) {
            self.request_trim();
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;

    use super::*;
    use crate::index::IndexDb;

    #[test]
    fn an_exempt_object_outlasts_a_history_without_room() {
        let top = tempfile::tempdir().unwrap();
        let (folder, mut index) =
            (Folder::open(top.path()).unwrap(), IndexDb::in_memory().unwrap());
        index.commit().unwrap();
        let store =
            HistoryStore::open(folder.root().mkdir(&Name::new("history").unwrap(), 0o700).unwrap())
                .unwrap();
        let [old, current] = ["old", "current"].map(|name| {
            std::fs::write(top.path().join(name), name).unwrap();
            let content = ContentId::of(name.as_bytes());
            store.keep_exempt(folder.root(), &Name::new(name).unwrap(), content).unwrap();
            content
        });
        store.settle(|_| Ok::<_, ()>(false)).unwrap();
        store.end_exemption(old);
        store.evict(&index.reader(), HistorySize::default()).unwrap();
        assert_eq!((store.has(old), store.has(current)), (false, true));
    }
}
