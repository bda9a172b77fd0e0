//! A scratch file for small contents that wait until a start has read the log.
//!
//! Nothing is placed until then. A file of its own for each content would cost as much as placing it. The spool has no
//! name and is never synced: the log keeps its entries until the spool is empty.

use std::collections::BTreeMap;
use std::io;

use crate::content_id::ContentId;
use crate::folder::{Dir, File, FolderError};
use crate::name::Name;
use crate::record::FileId;

/// Its name in the state directory, for the moment in which it has one.
const SPOOL: &str = "spool.tmp";

/// Where a content lies in the spool.
#[derive(Clone, Copy, Debug)]
struct Extent {
    content: ContentId,
    offset: u64,
    len: usize,
}

/// Contents by the file that waits for them. Its space is given back when the last one is removed.
#[derive(Debug, Default)]
pub(super) struct Spool {
    file: Option<File>,
    end: u64,
    extents: BTreeMap<FileId, Extent>,
}

impl Spool {
    /// Appends the content of a file. `dir` is asked for where the spool is made.
    pub(super) fn insert(
        &mut self,
        (id, content): (FileId, ContentId),
        data: &[u8],
        dir: impl FnOnce() -> Result<Dir, FolderError>,
    ) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(dir().and_then(|dir| unnamed(&dir)).map_err(io::Error::other)?),
        };
        file.write_all_at(data, self.end)?;
        self.extents.insert(id, Extent { content, offset: self.end, len: data.len() });
        self.end += u64::try_from(data.len()).map_err(io::Error::other)?;
        Ok(())
    }

    pub(super) fn has(&self, id: FileId, content: ContentId) -> bool {
        self.extents.get(&id).is_some_and(|extent| extent.content == content)
    }

    /// The bytes of a file, if they are this content. What the disk has damaged is fetched from other nodes.
    pub(super) fn read(&self, id: FileId, content: ContentId) -> Option<Vec<u8>> {
        let extent = self.extents.get(&id).filter(|extent| extent.content == content)?;
        let mut data = vec![0; extent.len];
        let read = self.file.as_ref()?.read_exact_at(&mut data, extent.offset);
        if read.is_err() || ContentId::of(&data) != content {
            log::warn!("event=spool_damaged content={content}");
            return None;
        }
        Some(data)
    }

    pub(super) fn remove(&mut self, id: FileId) {
        if self.extents.remove(&id).is_some() && self.extents.is_empty() {
            *self = Self::default();
        }
    }

    /// The files that have contents here.
    pub(super) fn iter(&self) -> impl Iterator<Item = (FileId, ContentId)> {
        self.extents.iter().map(|(id, extent)| (*id, extent.content))
    }
}

fn unnamed(dir: &Dir) -> Result<File, FolderError> {
    let name = Name::made(SPOOL.to_owned());
    let file = match dir.create_new(&name) {
        Err(FolderError::Exists(_)) => dir.unlink(&name).and_then(|()| dir.create_new(&name)),
        other => other,
    }?;
    dir.unlink(&name)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Folder;
    use crate::name::RelPath;

    #[test]
    fn contents_come_back_whole_or_not_at_all() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(SPOOL), "left by a kill").unwrap();
        let mut spool = Spool::default();
        let texts = [(1, b"first"), (2, b"other")]
            .map(|(ordinal, text)| (FileId { ordinal, ..FileId::ROOT }, ContentId::of(text), text));
        for (id, content, text) in texts {
            let dir = || Folder::open(home.path())?.dir(&RelPath::root());
            spool.insert((id, content), text, dir).unwrap();
        }
        assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);
        let [(first, its_content, _), (other, content, text)] = texts;
        assert_eq!(spool.read(first, content), None, "the file waits for another content");
        spool.file.as_ref().unwrap().write_all_at(b"F", 0).unwrap();
        assert_eq!(spool.read(first, its_content), None, "damaged");
        spool.remove(first);
        assert_eq!(spool.read(other, content).unwrap(), text);
        spool.remove(other);
        assert!(spool.file.is_none());
    }
}
