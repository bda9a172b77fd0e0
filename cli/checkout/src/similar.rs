//! Guesses which local file shares chunks with a file at a new path, such as the same file in the last release. Pure.
//!
//! A wrong guess costs one read of a file of at most twice the size. An index of all chunks would cost memory always.

use std::collections::BTreeMap;

use pickbox_admin::mirror::READ_BYTES_MAX;
use pickbox_types::name::RelPath;

/// The large files of the directory, by their names without version numbers, and by their sizes.
#[derive(Debug, Default)]
pub(crate) struct SimilarFiles<'a>(BTreeMap<Vec<u8>, BTreeMap<u64, &'a RelPath>>);

impl<'a> SimilarFiles<'a> {
    /// Takes paths with their sizes. Of equals the last counts, which is usually the newest release.
    pub(crate) fn among(files: impl Iterator<Item = (&'a RelPath, u64)>) -> Self {
        let mut similar = Self::default();
        for (path, size) in files.filter(|(_, size)| is_large(*size)) {
            similar.0.entry(name_without_digits(path)).or_default().insert(size, path);
        }
        similar
    }

    /// The file of such a name that is nearest in size.
    pub(crate) fn nearest(&self, path: &RelPath, size: u64) -> Option<&'a RelPath> {
        let sizes = self.0.get(&name_without_digits(path)).filter(|_| is_large(size))?;
        let smaller = sizes.range(..size).next_back();
        let larger = sizes.range(size..=size.saturating_mul(2)).next();
        let both = smaller.into_iter().chain(larger);
        both.min_by_key(|(other, _)| other.abs_diff(size)).map(|(_, path)| *path)
    }
}

/// Whether a file takes several requests. Smaller ones arrive sooner in a batch than by their chunks.
pub(crate) fn is_large(size: u64) -> bool {
    size > u64::from(READ_BYTES_MAX)
}

fn name_without_digits(path: &RelPath) -> Vec<u8> {
    let name = path.as_bytes().rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    name.iter().copied().filter(|byte| !byte.is_ascii_digit()).collect()
}
