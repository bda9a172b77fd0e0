//! Scratch files for small contents that do not fit into memory until their files are placed. That happens while a
//! start reads the log, and with a large cut of a service.
//!
//! A file of its own for each content would cost as much as placing it. So contents are appended to a few *segments*.
//! These have no names, so a kill leaves nothing behind. They are never synced: the log keeps its entries until the
//! spool is empty.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Weak};

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::FileId;
use twox_hash::XxHash3_64;

/// The name of a segment in the state directory, for the moment in which it has one.
const SEGMENT: &str = "spool.tmp";
/// The size from which on a new segment is begun. A segment's space is given back with its last content, so the disk
/// needs room for the placed files and about one segment, and not for everything twice.
const SEGMENT_BYTES: u64 = if cfg!(test) { 8 } else { 16 * 1024 * 1024 };
/// The most segments, since each takes a descriptor. Beyond that, the caller keeps the contents elsewhere.
const SEGMENTS_MAX: usize = 256;

/// Where a content lies.
#[derive(Debug)]
struct Extent {
    content: ContentId,
    /// The XXH3-64 of its bytes. Their SHA-256 was verified with their entry, so this only has to show damage.
    checksum: u64,
    segment: Arc<File>,
    offset: u64,
    len: usize,
}

/// Contents by the file that waits for them.
#[derive(Debug, Default)]
pub(super) struct Spool {
    extents: BTreeMap<FileId, Extent>,
    /// The segment that is appended to, and its length. Only extents keep a segment alive, so this one is freed too.
    last: (Weak<File>, u64),
    /// Segments made since the spool was last empty: an upper bound for those that are open.
    segment_count: usize,
}

impl Spool {
    /// Appends the content of a file. `dir` is called for the directory in which to make a segment, if one is needed.
    pub(super) fn insert(
        &mut self,
        id: FileId,
        content: ContentId,
        data: &[u8],
        dir: impl FnOnce() -> Result<Dir, FolderError>,
    ) -> io::Result<()> {
        // Without extents, all segments are closed. If they still counted, the spool would refuse contents for good
        // once it had made `SEGMENTS_MAX` of them.
        if self.extents.is_empty() {
            self.segment_count = 0;
        }
        let (segment, offset) = match self.last.0.upgrade() {
            Some(segment) if self.last.1 < SEGMENT_BYTES => (segment, self.last.1),
            _ if self.segment_count >= SEGMENTS_MAX => return Err(ErrorKind::QuotaExceeded.into()),
            _ => {
                self.segment_count += 1;
                (Arc::new(dir().and_then(|dir| unnamed(&dir)).map_err(io::Error::other)?), 0)
            }
        };
        segment.write_all_at(data, offset)?;
        let end = offset + u64::try_from(data.len()).map_err(io::Error::other)?;
        self.last = (Arc::downgrade(&segment), end);
        let checksum = XxHash3_64::oneshot(data);
        self.extents.insert(id, Extent { content, checksum, segment, offset, len: data.len() });
        Ok(())
    }

    pub(super) fn has(&self, id: FileId, content: ContentId) -> bool {
        self.extents.get(&id).is_some_and(|extent| extent.content == content)
    }

    /// The bytes of a file, if they are this content and the disk has not damaged them.
    pub(super) fn read(&self, id: FileId, content: ContentId) -> Option<Vec<u8>> {
        let extent = self.extents.get(&id).filter(|extent| extent.content == content)?;
        let mut data = vec![0; extent.len];
        extent.segment.read_exact_at(&mut data, extent.offset).ok()?;
        (XxHash3_64::oneshot(&data) == extent.checksum).then_some(data)
    }

    pub(super) fn remove(&mut self, id: FileId) {
        self.extents.remove(&id);
    }

    /// The files that have contents here.
    pub(super) fn iter(&self) -> impl Iterator<Item = (FileId, ContentId)> {
        self.extents.iter().map(|(id, extent)| (*id, extent.content))
    }
}

/// Makes a file that has no name, and so vanishes when it is closed.
fn unnamed(dir: &Dir) -> Result<File, FolderError> {
    let name = Name::made(SEGMENT.to_owned());
    let file = dir.create_anew(&name)?;
    dir.unlink(&name)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;
    use pickbox_types::name::RelPath;

    use super::*;

    #[test]
    fn contents_come_back_whole_or_not_at_all() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join(SEGMENT), "left by a kill").unwrap();
        let mut spool = Spool::default();
        let texts = [(1, b"first"), (2, b"other"), (3, b"third")]
            .map(|(ordinal, text)| (FileId { ordinal, ..FileId::ROOT }, ContentId::of(text), text));
        for (id, content, text) in texts {
            let dir = || Folder::open(home.path())?.dir(&RelPath::root());
            spool.insert(id, content, text, dir).unwrap();
        }
        assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);
        let [(first, its_content, _), (other, content, text), (third, ..)] = texts;
        assert_eq!(spool.read(first, content), None, "the file waits for another content");
        spool.extents[&first].segment.write_all_at(b"F", 0).unwrap();
        assert_eq!(spool.read(first, its_content), None, "damaged");
        let segments = [first, third].map(|id| Arc::downgrade(&spool.extents[&id].segment));
        spool.remove(first);
        assert_eq!(spool.read(other, content).unwrap(), text);
        spool.remove(other);
        assert_eq!(segments.map(|it| it.strong_count()), [0, 1], "space is given back early");
    }
}
