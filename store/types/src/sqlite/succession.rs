//! Whether the open connections of a database notice that its pages become those of another version.
//!
//! SQLite's own backup raises two counters in the header for that. A version must keep its bytes, so it can be written
//! under open connections only if it has higher counters already. A value that merely differs would not do: a later commit
//! could bring back the one that an idle connection remembers.

use std::collections::BTreeSet;

use super::{DatabaseHeader, HEADER_BYTES, lock_page, number_at};

/// The most pages of a schema, or of the list of free pages, that are followed.
const FOLLOWED_MAX: usize = 65_536;
const FREE_LIST_OFFSET: usize = 32;
/// Connections read the schema again if the number here has changed.
const SCHEMA_COOKIE_OFFSET: usize = 40;
/// The page size, the reserved bytes of a page, and the text encoding: a connection reads them only once.
const FIXED_OFFSETS: [usize; 4] = [16, 17, 20, 59];
const INTERIOR_PAGE: u8 = 5;

/// Reads a page by its number.
pub type Pages<'a> = &'a dyn Fn(u32) -> Option<Vec<u8>>;

/// Whether every connection to `old` works correctly after the pages `changed` have become those of `new`.
#[must_use]
pub fn is_successor(old: Pages<'_>, new: Pages<'_>, changed: &[u32]) -> bool {
    let compare = || {
        let (old_first, new_first) = (old(1)?, new(1)?);
        let (was, is) = (DatabaseHeader::parse(&old_first)?, DatabaseHeader::parse(&new_first)?);
        let has_same_format =
            FIXED_OFFSETS.iter().all(|at| old_first.get(*at) == new_first.get(*at));
        if !has_same_format || changed.contains(&lock_page(was.page_bytes)) {
            return Some(false);
        }
        let drops_cache =
            if was.uses_wal { is.uses_wal } else { is.change_counter > was.change_counter };
        if !drops_cache {
            // A rollback does not restore free pages, so it leaves such a version. Nobody reads them.
            let free = free_pages(old)?;
            return Some(changed.iter().all(|number| free.contains(number)));
        }
        let [was, is] = [old_first, new_first].map(|page| number_at(&page, SCHEMA_COOKIE_OFFSET));
        Some(is > was || is == was && schema(old)? == schema(new)?)
    };
    compare().unwrap_or(false)
}

/// The leaves of the table that has the schema, which begins on the first page.
fn schema(pages: Pages<'_>) -> Option<Vec<Vec<u8>>> {
    let (mut leaves, mut unread, mut seen) = (Vec::new(), vec![1], BTreeSet::new());
    while let Some(number) = unread.pop() {
        let page = pages(number).filter(|_| seen.insert(number) && seen.len() <= FOLLOWED_MAX)?;
        let node = page.get(if number == 1 { HEADER_BYTES } else { 0 }..)?;
        if node.first() != Some(&INTERIOR_PAGE) {
            leaves.push(node.to_vec());
            continue;
        }
        let short_at =
            |at: usize| Some(usize::from(u16::from_be_bytes(*node.get(at..)?.first_chunk()?)));
        for cell in 0..short_at(3)? {
            unread.push(number_at(&page, short_at(12 + 2 * cell)?)?);
        }
        unread.push(number_at(node, 8)?);
    }
    Some(leaves)
}

/// The free pages, without those that list them.
fn free_pages(pages: Pages<'_>) -> Option<BTreeSet<u32>> {
    let (mut free, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut next = number_at(&pages(1)?, FREE_LIST_OFFSET)?;
    while next != 0 {
        let page = pages(next).filter(|_| seen.insert(next) && seen.len() <= FOLLOWED_MAX)?;
        for at in 0..usize::try_from(number_at(&page, 4)?).ok()? {
            free.insert(number_at(&page, 8 + 4 * at)?);
        }
        next = number_at(&page, 0)?;
    }
    Some(free)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sqlite::example_database;

    /// Four pages: the root of the schema, its leaf, a list of free pages, and the free page 4.
    fn database(edits: &[(usize, u8)]) -> Vec<u8> {
        let mut bytes = example_database(&[0, 13, 0, 0]);
        let layout =
            [(19, 1), (27, 5), (35, 3), (43, 5), (100, 5), (111, 2), (1_031, 1), (1_035, 4)];
        layout.iter().chain(edits).for_each(|(at, byte)| bytes[*at] = *byte);
        bytes
    }

    #[test]
    fn a_version_succeeds_another_if_no_connection_can_keep_what_is_outdated() {
        let (wal, commit, schema) = ((19, 2), (27, 6), (600, 1));
        for (old, new, expected) in [
            (&[][..], &[commit][..], true),
            (&[], &[commit, wal], true),
            (&[], &[(27, 4)], false),
            (&[], &[(1_100, 1)], false),
            (&[], &[(1_600, 1)], true),
            (&[], &[commit, schema], false),
            (&[], &[commit, schema, (43, 6)], true),
            (&[], &[commit, (43, 4)], false),
            (&[], &[commit, (59, 2)], false),
            (&[wal], &[wal, (27, 4)], true),
            (&[wal], &[commit], false),
            (&[(111, 1)], &[(111, 1), commit], false),
        ] {
            let files = [database(old), database(new)];
            let page = |file: usize, number: u32| {
                files[file]
                    .chunks(512)
                    .nth(usize::try_from(number).ok()?.checked_sub(1)?)
                    .map(<[u8]>::to_vec)
            };
            let changed: Vec<_> = (1..=4).filter(|at| page(0, *at) != page(1, *at)).collect();
            let found = is_successor(&|at| page(0, at), &|at| page(1, at), &changed);
            assert_eq!(found, expected, "{old:?} {new:?}");
        }
    }
}
