//! Finds the rows that differ from their records, among all rows as last committed. The same pass counts their accounts.
//!
//! A start waits for this, and nothing else can run meanwhile. It only reads, so several cores share the rows.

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

/// Rows for which a thread pays. Tests have few rows, and must see them shared too.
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
        for (thread, work) in (0..threads).map(begin).collect::<Vec<_>>() {
            // If the system has no thread to spare, this one does the work.
            let (rows, counted) = thread.ok().and_then(|it| it.join().ok()).unwrap_or_else(work)?;
            uneven.extend(rows);
            census.merge(counted);
        }
        Ok(uneven)
    })
}

fn uneven_among(
    reader: &Reader,
    numbers: Range<u64>,
    rule: OwnerRule,
    census: &mut Census,
) -> Result<Vec<LocalId>, IndexError> {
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
    // The rows of one directory are close together.
    let mut parent = (LocalId::ROOT, Some(FileId::ROOT));
    for row in tables.rows(numbers)? {
        let (id, row) = row?;
        census.count_row(&row);
        if row.parent != parent.0 {
            parent = (row.parent, tables.file_of(row.parent)?);
        }
        let record = row.base.as_ref().map(|base| record_of(base.id)).transpose()?.flatten();
        if !record.is_some_and(|record| is_even(without_owner(row, rule), parent.1, &record, rule))
        {
            uneven.push(id);
        }
    }
    Ok(uneven)
}

/// Whether a row is in the folder, in the directory `parent`, and nothing is to be done about it.
fn is_even(row: Placed, parent: Option<FileId>, record: &Record, rule: OwnerRule) -> bool {
    let Some(seen) = row.seen.filter(|_| row.parent != LocalId::QUARANTINE) else { return false };
    if seen.xattrs.has_long_lists() {
        // The comparison raises the alarm.
        return false;
    }
    let (attributes, Some(body)) = (seen.attributes(), seen.body) else { return false };
    let actual = View { body, attributes, place: Place { parent, name: row.name } };
    reconcile(Some(&agreed_version(record, rule)), row.base.as_ref(), Some(&actual))
        == Decision::Nothing
}
