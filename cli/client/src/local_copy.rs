//! Reads contents from the folder of a node on this host, which is many times faster than asking its daemon.
//!
//! The folder has the present, and programs write to it. So its bytes are used only if they have the wanted hash.

use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use pickbox_fs::{Dir, File, Folder};
use pickbox_restore::holes::HoleFinder;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::ContentCheck;
use pickbox_types::name::RelPath;
use twox_hash::XxHash3_64;

/// A file up to this size is held in memory. A larger one is read in pieces of this size.
pub const PIECE_BYTES: u64 = 256 * 1024;

/// The folder of a node on this host.
#[derive(Debug)]
pub struct LocalCopies {
    folder: Folder,
    /// The directory of the latest file, if it could be opened.
    latest: (RelPath, Option<Dir>),
}

impl LocalCopies {
    /// `None` if this user cannot read the folder.
    #[must_use]
    pub fn open(path: &Path) -> Option<Self> {
        let folder = Folder::open(path).ok()?;
        let latest = (RelPath::root(), folder.root().reopen().ok());
        Some(Self { folder, latest })
    }

    /// The file at this path, whatever it has.
    pub fn file(&mut self, path: &RelPath) -> Option<File> {
        let (parent, name) = path.split()?;
        if self.latest.0 != parent {
            let dir = self.folder.dir(&parent).ok();
            self.latest = (parent, dir);
        }
        self.latest.1.as_ref()?.open_read(&name).ok()
    }

    /// A small content, if the file at this path begins with it.
    pub fn read(&mut self, path: &RelPath, size: u64, content: ContentId) -> Option<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(size).ok()?];
        self.file(path)?.read_exact_at(&mut bytes, 0).ok()?;
        content.names(&bytes).then_some(bytes)
    }
}

/// A large file that had the wanted content. It must be read a second time to be copied, and may change before
/// that. A checksum of each piece detects this at a small part of the cost of SHA-256.
#[derive(Debug)]
pub struct VerifiedFile {
    file: File,
    size: u64,
    seed: u64,
    checksums: Vec<u64>,
}

impl VerifiedFile {
    /// The file, if it begins with this large content. `holes` gets its bytes.
    #[must_use]
    pub fn new(
        file: File,
        size: u64,
        content: ContentId,
        mut holes: Option<&mut HoleFinder>,
    ) -> Option<Self> {
        if file.stat().ok()?.size < size {
            return None;
        }
        let seed = RandomState::new().hash_one(size);
        let mut verified = Self { file, size, seed, checksums: Vec::new() };
        let mut check = ContentCheck::new(content);
        let mut piece = Vec::new();
        let mut offset = 0;
        while offset < size {
            let checksum = verified.read_piece(offset, &mut piece)?;
            verified.checksums.push(checksum);
            check.update(&piece);
            if let Some(holes) = &mut holes {
                holes.update(&piece);
            }
            offset += PIECE_BYTES;
        }
        check.finish().is_ok().then_some(verified)
    }

    fn read_piece(&self, offset: u64, piece: &mut Vec<u8>) -> Option<u64> {
        piece.resize(usize::try_from(PIECE_BYTES.min(self.size - offset)).ok()?, 0);
        self.file.read_exact_at(piece, offset).ok()?;
        Some(XxHash3_64::oneshot_with_seed(self.seed, piece))
    }

    /// Passes on the pieces up to the first that has changed.
    ///
    /// # Errors
    /// If the receiver of the pieces fails.
    pub fn copy<E>(&self, mut out: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        let (mut piece, mut offset) = (Vec::new(), 0);
        for checksum in &self.checksums {
            if self.read_piece(offset, &mut piece) != Some(*checksum) {
                break;
            }
            out(&piece)?;
            offset += PIECE_BYTES;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write;

    use super::*;

    #[test]
    fn only_bytes_with_the_wanted_hash_are_used() {
        let top = tempfile::tempdir().unwrap();
        let size = 2 * PIECE_BYTES + 5;
        let mut bytes = vec![7; usize::try_from(size).unwrap()];
        let content = ContentId::of(&bytes);
        fs::write(top.path().join("f"), &bytes).unwrap();
        std::os::unix::fs::symlink("f", top.path().join("link")).unwrap();
        let mut copies = LocalCopies::open(top.path()).unwrap();
        let [path, link] = ["f", "link"].map(|path| RelPath::new(path).unwrap());
        assert_eq!(copies.read(&path, 2, ContentId::of(&[7, 7])), Some(vec![7, 7]));
        assert_eq!(copies.read(&path, 2, ContentId::of(&[7, 8])), None);
        assert!(copies.file(&link).is_none());
        let verified = VerifiedFile::new(copies.file(&path).unwrap(), size, content, None).unwrap();
        let copy_again = || {
            let mut out = Vec::new();
            verified.copy(|piece| out.write_all(piece)).unwrap();
            out
        };
        assert_eq!(copy_again(), bytes);
        *bytes.last_mut().unwrap() = 8;
        fs::write(top.path().join("f"), &bytes).unwrap();
        assert_eq!(copy_again(), bytes[..bytes.len() - 5]);
        assert!(VerifiedFile::new(copies.file(&path).unwrap(), size, content, None).is_none());
    }
}
