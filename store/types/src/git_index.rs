//! Reads the index of a git repository: the files that are checked out, and what is staged for them.
//!
//! Source: gitformat-index(5), versions 2 to 4, SHA-1 and SHA-256, whole or split. Pure. The input
//! comes from other programs: if any part of it is not understood (a later version, a truncated
//! file), the result is no list at all, never a shorter one.

use crate::git_bytes::{Rest, hex};
use crate::hasher::Hasher;
use crate::name::{Name, PATH_BYTES_MAX};

/// Size of an entry's fields before its object id: ten numbers about the file.
const STAT_BYTES: usize = 40;
/// Offset of the mode in these fields.
const MODE_AT: usize = 24;
/// The mode of a directory that stands for everything below it, in a sparse index.
const MODE_SPARSE_DIRECTORY: u64 = 0o040_000;
/// Flag: a second word of flags follows.
const EXTENDED: usize = 0x4000;
/// Mask for the length of the name; longer names have all bits set.
const LENGTH: usize = 0x0fff;
/// Flag in the second word: sparse-checkout left the file out of the work tree.
const SKIP_WORKTREE: u64 = 0x4000;

/// Calls `of` for each path that should be in the work tree, relative to its top, and returns the
/// results. `None` if the index is not valid. Paths are handled one by one, since a compressed
/// index can stand for names that are far longer than itself.
///
/// `sibling` reads another file of the index's directory: a split index has most entries there.
#[must_use]
pub fn checked_out<T>(
    bytes: &[u8],
    sibling: impl Fn(&Name) -> Option<Vec<u8>>,
    of: impl Fn(&[u8]) -> T,
) -> Option<Vec<T>> {
    let found = entries(bytes, &sibling, &|path, staged| {
        let is_expected = staged.flags & SKIP_WORKTREE == 0 && staged.mode != MODE_SPARSE_DIRECTORY;
        is_expected.then(|| of(path))
    })?;
    Some(found.into_iter().flatten().collect())
}

/// A hash of all that the next commit takes from an index: paths, modes, object ids and flags. It
/// leaves out what `git status` refreshes (times, inodes, caches) and how the index is stored.
/// The log keeps these numbers, so they must not change between versions of this program.
#[must_use]
pub fn fingerprint(bytes: &[u8], sibling: impl Fn(&Name) -> Option<Vec<u8>>) -> Option<u64> {
    let hashes = entries(bytes, &sibling, &|path, staged| {
        let mut hasher = Hasher::default();
        for part in [&staged.mode.to_be_bytes()[..], &staged.flags.to_be_bytes(), staged.id, path] {
            hasher.update(part);
        }
        Rest(&hasher.finish().into_id().0).number(8).unwrap_or_default()
    })?;
    // A sum, because a split index has its entries in another order.
    Some(hashes.into_iter().fold(0, u64::wrapping_add))
}

/// What is staged for a path.
#[derive(Clone, Copy)]
struct StagedEntry<'b> {
    mode: u64,
    id: &'b [u8],
    /// Both words of flags, without those that describe the encoding.
    flags: u64,
}

type Sibling<'f> = &'f dyn Fn(&Name) -> Option<Vec<u8>>;

fn entries<T>(
    bytes: &[u8],
    sibling: Sibling<'_>,
    of: &dyn Fn(&[u8], StagedEntry<'_>) -> T,
) -> Option<Vec<T>> {
    // The index does not say which hash the repository uses; with the wrong one it does not parse.
    [20, 32].into_iter().find_map(|hash_bytes| joined(bytes, hash_bytes, sibling, of))
}

/// The entries of an index, and those of its shared index that it does not delete.
fn joined<T>(
    bytes: &[u8],
    hash_bytes: usize,
    sibling: Sibling<'_>,
    of: &dyn Fn(&[u8], StagedEntry<'_>) -> T,
) -> Option<Vec<T>> {
    let (mut found, mut replacements) = (Vec::new(), Vec::new());
    let mut link = read(bytes, hash_bytes, |path, staged| {
        // An entry without a name replaces one of the shared index.
        if path.is_empty() {
            replacements.push(staged);
        } else {
            found.push(of(path, staged));
        }
        Some(())
    })?;
    let mut replacements = replacements.into_iter();
    if let Some(id) = link.take(hash_bytes).filter(|id| id.iter().any(|byte| *byte != 0)) {
        let shared = sibling(&Name::made(format!("sharedindex.{}", hex(id))))?;
        // An entry takes at least 64 bytes, and a word has 64 bits.
        let words_max = shared.len() / (64 * 64) + 1;
        let (deleted, replaced) = (bitmap(&mut link, words_max)?, bitmap(&mut link, words_max)?);
        let mut at = 0;
        read(&shared, hash_bytes, |path, staged| {
            let is_in =
                |words: &[u64]| words.get(at / 64).is_some_and(|it| it >> (at % 64) & 1 == 1);
            let staged = if is_in(&replaced) { replacements.next()? } else { staged };
            if !is_in(&deleted) {
                found.push(of(path, staged));
            }
            at += 1;
            Some(())
        })?;
    }
    replacements.next().is_none().then_some(found)
}

/// Calls `visit` for each entry of one file. Returns the extension `link`, which is empty unless
/// the index is split.
fn read<'b>(
    bytes: &'b [u8],
    hash_bytes: usize,
    mut visit: impl FnMut(&[u8], StagedEntry<'b>) -> Option<()>,
) -> Option<Rest<'b>> {
    let mut rest = Rest(bytes.get(..bytes.len().checked_sub(hash_bytes)?)?);
    let (signature, version, count) = (rest.take(4)?, rest.number(4)?, rest.number(4)?);
    if signature != b"DIRC" || !(2..=4).contains(&version) {
        return None;
    }
    let mut last = Vec::new();
    for _ in 0..count {
        let (path, staged) = entry(&mut rest, version, hash_bytes, &last)?;
        if path < last || path.len() > PATH_BYTES_MAX {
            return None;
        }
        visit(&path, staged)?;
        last = path;
    }
    let mut link = Rest(&[]);
    while !rest.0.is_empty() {
        let (name, length) = (rest.take(4)?, rest.length(4)?);
        let data = rest.take(length)?;
        if name == b"link" {
            link = Rest(data);
        }
    }
    Some(link)
}

fn entry<'b>(
    rest: &mut Rest<'b>,
    version: u64,
    hash_bytes: usize,
    last: &[u8],
) -> Option<(Vec<u8>, StagedEntry<'b>)> {
    let before = rest.0.len();
    let mode = Rest(rest.take(STAT_BYTES)?.get(MODE_AT..)?).number(4)?;
    let id = rest.take(hash_bytes)?;
    let first = rest.length(2)?;
    let second = if first & EXTENDED == 0 { 0 } else { rest.number(2)? };
    let path = if version == 4 {
        // The path is stored as the number of bytes to drop from the previous path, and the new
        // ending.
        let kept = last.len().checked_sub(rest.varint()?)?;
        [last.get(..kept)?, rest.until_nul()?].concat()
    } else {
        let path = rest.until_nul()?.to_vec();
        if first & LENGTH != path.len().min(LENGTH) {
            return None;
        }
        // One to eight NULs fill the entry to a multiple of eight bytes; one is already read.
        let used = before - rest.0.len();
        rest.take(used.next_multiple_of(8) - used)?;
        path
    };
    let flags = u64::try_from(first & !(EXTENDED | LENGTH)).ok()? << 16 | second;
    Some((path, StagedEntry { mode, id, flags }))
}

/// The words of an EWAH bitmap (git/git:Documentation/technical/bitmap-format.adoc), if they are
/// at most `words_max`.
fn bitmap(rest: &mut Rest<'_>, words_max: usize) -> Option<Vec<u64>> {
    let (_bits, count) = (rest.number(4)?, rest.length(4)?);
    let mut packed = Rest(rest.take(count.checked_mul(8)?)?);
    let _last_marker = rest.number(4)?;
    let mut words = Vec::new();
    // A marker has, from its lowest bit: the bit of a run, the words of that run (32 bits), and the
    // number of literal words that follow.
    while let Some(marker) = packed.number(8) {
        let run = usize::try_from(marker >> 1 & 0xffff_ffff).ok()?;
        let length = words.len().checked_add(run).filter(|length| *length <= words_max)?;
        words.resize(length, if marker & 1 == 0 { 0 } else { u64::MAX });
        for _ in 0..marker >> 33 {
            words.push(packed.number(8)?);
        }
    }
    Some(words)
}

/// An index of version 2 with these files.
#[cfg(any(test, feature = "testing"))]
#[must_use]
pub fn index_of(paths: &[&str]) -> Vec<u8> {
    let mut sorted = paths.to_vec();
    sorted.sort_unstable();
    let mut bytes = b"DIRC\0\0\0\x02".to_vec();
    bytes.extend(u32::try_from(sorted.len()).unwrap_or(0).to_be_bytes());
    for path in sorted {
        let start = bytes.len();
        bytes.extend([0; STAT_BYTES + 20]);
        bytes.extend(u16::try_from(path.len()).unwrap_or(0).to_be_bytes());
        bytes.extend(path.as_bytes());
        bytes.push(0);
        while !(bytes.len() - start).is_multiple_of(8) {
            bytes.push(0);
        }
    }
    bytes.extend([0; 20]);
    bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_cut_index_is_no_list() {
        let whole = index_of(&["a", "b/c", "some/longer/name"]);
        assert_eq!(checked_out(&whole, |_| None, <[u8]>::len).unwrap().len(), 3);
        for length in 0..whole.len() - 20 {
            assert_eq!(checked_out(&whole[..length], |_| None, <[u8]>::len), None, "{length}");
        }
    }

    #[test]
    fn the_fingerprint_covers_what_is_staged_and_not_the_cached_times() {
        let index = index_of(&["a", "b"]);
        let with_byte_changed = |at: usize| {
            let mut changed = index.clone();
            changed[12 + at] ^= 1;
            fingerprint(&changed, |_| None).unwrap()
        };
        let before = fingerprint(&index, |_| None).unwrap();
        for at in 0..STAT_BYTES + 20 {
            let is_staged = (MODE_AT..MODE_AT + 4).contains(&at) || at >= STAT_BYTES;
            assert_eq!(with_byte_changed(at) != before, is_staged, "byte {at}");
        }
        assert_ne!(fingerprint(&index_of(&["a", "c"]), |_| None), Some(before));
    }

    proptest! {
        #[test]
        fn whatever_the_bytes_are_it_ends(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let with_head = [&b"DIRC\0\0\0\x04"[..], &bytes].concat();
            let _ = (fingerprint(&bytes, |_| None), fingerprint(&with_head, |_| None));
        }
    }
}
