//! Proves that a file has a content, and then recognises the pieces of that content in any file.
//!
//! A SHA-256 says nothing until the last byte, and a client cannot take back the pieces that it has passed on. So a
//! file is first read once for its hash, which leaves a fast checksum of each piece. Each piece is compared with its
//! checksum when it is sent, because a program may have changed the file since.

use pickbox_fs::File;
use pickbox_types::hasher::ContentCheck;
use twox_hash::XxHash3_64;

use super::content_reads::{CAT_PIECE_BYTES, ContentRange};

/// Pieces that one step hashes. All other work waits meanwhile.
const STEP_PIECES: usize = 4;

/// What a file has for a range.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Checked {
    /// These bytes of the content.
    Right(Vec<u8>),
    /// Other bytes, or none that the disk can read.
    Wrong,
    /// That takes further steps.
    NotYet,
}

/// What is known of the pieces of one content.
#[derive(Debug, Default)]
pub(super) struct VersionCheck {
    /// The checksum of each piece that was hashed so far.
    sums: Vec<u64>,
    /// The hash of the whole content, while the proof is under way.
    check: Option<ContentCheck>,
    hashed_bytes: u64,
    is_proven: bool,
}

impl VersionCheck {
    /// Whether the checksums are those of the content.
    pub(super) fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Reads a range, after one more step of the proof if that is not complete.
    pub(super) fn read(&mut self, file: &File, range: ContentRange) -> Checked {
        if !self.is_proven && self.step(file, range).is_none() {
            // The checksums are of wrong bytes, so the proof begins again with the next file.
            *self = Self::default();
            return Checked::Wrong;
        }
        if !self.is_proven {
            return Checked::NotYet;
        }
        // After the proof, a mismatch is the fault of this file only. The checksums stay, and serve for the next one.
        self.read_proven(file, range).map_or(Checked::Wrong, Checked::Right)
    }

    /// Hashes the next few pieces. `None` if the file turns out not to have the content.
    fn step(&mut self, file: &File, range: ContentRange) -> Option<()> {
        let check = self.check.get_or_insert_with(|| ContentCheck::new(range.content));
        for _ in 0..STEP_PIECES {
            let piece = ContentRange { offset: self.hashed_bytes, ..range }.read(file)?;
            check.update(&piece);
            self.sums.push(XxHash3_64::oneshot(&piece));
            self.hashed_bytes += CAT_PIECE_BYTES;
            if self.hashed_bytes >= range.size {
                self.is_proven = self.check.take()?.finish().is_ok();
                return self.is_proven.then_some(());
            }
        }
        Some(())
    }

    /// Reads a range and compares it with the checksums. Those cover whole pieces, and a range may begin anywhere, so
    /// up to two pieces are read.
    fn read_proven(&self, file: &File, range: ContentRange) -> Option<Vec<u8>> {
        let piece = |number: u64| {
            let bytes = ContentRange { offset: number * CAT_PIECE_BYTES, ..range }.read(file)?;
            let sum = self.sums.get(usize::try_from(number).ok()?)?;
            (XxHash3_64::oneshot(&bytes) == *sum).then_some(bytes)
        };
        let first = range.offset / CAT_PIECE_BYTES;
        let mut bytes = piece(first)?;
        // The `min` is only defensive: the caller answers an offset at or past the end without reading.
        bytes.drain(..usize::try_from(range.offset % CAT_PIECE_BYTES).ok()?.min(bytes.len()));
        // The range began inside the first piece, and reaches into the next.
        if bytes.len() < range.len() {
            bytes.extend(piece(first + 1)?);
            bytes.truncate(range.len());
        }
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;
    use pickbox_types::content_id::ContentId;
    use pickbox_types::name::Name;
    use proptest::prelude::*;

    use super::*;

    fn outcome(check: &mut VersionCheck, file: &File, range: ContentRange) -> Checked {
        (0..3).map(|_| check.read(file, range)).find(|it| *it != Checked::NotYet).unwrap()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn no_wrong_byte_is_returned_whenever_the_file_changes(
            (size, offset, damaged) in (1..2_000_000_u64).prop_flat_map(|it| (Just(it), 0..it, 0..it)),
        ) {
            let home = tempfile::tempdir().unwrap();
            let folder = Folder::open(home.path()).unwrap();
            let file = folder.root().create_new(&Name::new("f").unwrap()).unwrap();
            let bytes = &b"0123456".repeat(300_000)[..size.try_into().unwrap()];
            let range = ContentRange { content: ContentId::of(bytes), size, offset };
            let mut check = VersionCheck::default();
            file.write_all_at(bytes, 0).unwrap();
            file.write_all_at(b"x", damaged).unwrap();
            prop_assert!(outcome(&mut check, &file, range) == Checked::Wrong);
            file.write_all_at(bytes, 0).unwrap();
            prop_assert!(outcome(&mut check, &file, range) == Checked::Right(range.of(bytes).unwrap()));
            file.write_all_at(b"x", offset + u64::try_from(range.len()).unwrap() - 1).unwrap();
            prop_assert!(check.read(&file, range) == Checked::Wrong);
        }
    }
}
