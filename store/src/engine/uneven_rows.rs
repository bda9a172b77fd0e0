//! Finds the *uneven* rows, which may differ from their records, among all rows as last committed. The same pass takes
//! the *census*: it counts how many files use each account.
//!
//! A start waits for this, and nothing else can run meanwhile. It only reads, so several cores share the rows.
//!
//! The caller compares each uneven row in full, and skips the others. So a row that is listed needlessly only costs
//! time, while one that is missed might never be proposed or placed. In any doubt a row counts as uneven.

use std::num::NonZero;
use std::ops::Range;
use std::thread;

use pickbox_types::owner::OwnerRule;
use pickbox_types::reconcile::{Decision, Place, View, reconcile};
use pickbox_types::record::{FileId, Record};

use crate::engine::disk::owners::census::Census;
use crate::engine::row_view::{agreed_version, without_owner};
use crate::index::{IndexError, Reader, RecordLookup};
use crate::placed::{LocalId, Placed, ReadTables};

/// Up to this many rows, starting threads costs more than it saves. Tests have few rows, and must cover the threads
/// too.
const THREAD_ROWS_MIN: u64 = if cfg!(test) { 20 } else { 16_384 };
const THREADS_MAX: u64 = 4;

/// The rows below `end` that are not known to equal their records, in order. All rows are counted in `census`, which
/// must be empty.
pub(super) fn uneven_rows(
    reader: &Reader,
    end: LocalId,
    rule: OwnerRule,
    census: &mut Census,
) -> Result<Vec<LocalId>, IndexError> {
    let end = end.get();
    if end <= THREAD_ROWS_MIN {
        return uneven_among(reader, 0..end, rule, census);
    }
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let threads = u64::try_from(cores).unwrap_or(1).min(THREADS_MAX);
    let share = end.div_ceil(threads);
    let empty = &census.clone();
    thread::scope(|scope| {
        let begin = |part: u64| {
            let work = move || {
                let mut counted = empty.clone();
                uneven_among(reader, part * share..(part + 1) * share, rule, &mut counted)
                    .map(|rows| (rows, counted))
            };
            (thread::Builder::new().name("compare".to_owned()).spawn_scoped(scope, work), work)
        };
        let mut uneven = Vec::new();
        // Collected first, so that all threads are started before the first one is awaited.
        for (thread, work) in (0..threads).map(begin).collect::<Vec<_>>() {
            // If the thread could not be started or has failed, this one does its share: no row may be skipped.
            let (rows, counted) =
                thread.ok().and_then(|thread| thread.join().ok()).unwrap_or_else(work)?;
            uneven.extend(rows);
            census.merge(counted);
        }
        Ok(uneven)
    })
}

/// The uneven rows among those with these numbers.
fn uneven_among(
    reader: &Reader,
    numbers: Range<u64>,
    rule: OwnerRule,
    census: &mut Census,
) -> Result<Vec<LocalId>, IndexError> {
    // A new index has no tables of rows yet.
    let Some(tables) = ReadTables::open(reader)? else { return Ok(Vec::new()) };
    reader.with_records(|record_of| compare(&tables, record_of, numbers, rule, census))
}

fn compare(
    tables: &ReadTables,
    record_of: &mut RecordLookup<'_>,
    numbers: Range<u64>,
    rule: OwnerRule,
    census: &mut Census,
) -> Result<Vec<LocalId>, IndexError> {
    let mut uneven = Vec::new();
    // The last directory and its file in the log. The rows of one directory are close together, so this saves most
    // look-ups.
    let mut parent_row = LocalId::ROOT;
    let mut parent_file = Some(FileId::ROOT);
    for row in tables.rows(numbers)? {
        let (id, row) = row?;
        census.count_row(&row);
        if row.parent != parent_row {
            parent_row = row.parent;
            parent_file = tables.file_of(row.parent)?;
        }
        // A row without a record is new on this disk, or was deleted in the log. Both need work. Owners are left out on
        // both sides if this node does not set them, or they would show as differences that need no work.
        let record = row.base.as_ref().map(|base| record_of(base.id)).transpose()?.flatten();
        if !record
            .is_some_and(|record| is_even(without_owner(row, rule), parent_file, &record, rule))
        {
            uneven.push(id);
        }
    }
    Ok(uneven)
}

/// Whether a row certainly needs no work. `parent` is the file of the log that the row's directory stands for. A hold
/// needs no test: a held change is one that the log lacks, so its row differs anyway.
fn is_even(row: Placed, parent: Option<FileId>, record: &Record, rule: OwnerRule) -> bool {
    if row.parent == LocalId::QUARANTINE {
        // A replaced file still has to go into the history, or back into the folder.
        return false;
    }
    // Without `seen`, the file is gone from the disk.
    let Some(seen) = row.seen else { return false };
    if seen.xattrs.has_long_lists() {
        // An ACL that is too long for the log equals the log's placeholder for it. But it needs an alarm, which only
        // the full comparison raises.
        return false;
    }
    let attributes = seen.attributes();
    // Without a body, the content has yet to be read.
    let Some(body) = seen.body else { return false };
    let actual = View { body, attributes, place: Place { parent, name: row.name } };
    reconcile(Some(&agreed_version(record, rule)), row.base.as_ref(), Some(&actual))
        == Decision::Nothing
}
