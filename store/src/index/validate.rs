//! Checks whether a state from another node is one that applying a log can produce.
//!
//! A member may change the folder, but it must not crash its peers, or bring in anything that no log entry could.
//! Entries are checked when they are applied; a received state is checked here before it goes live. The checks cover
//! what the rest of the code relies on: ids and history keys that later entries do not use again, directories that form
//! a tree, losing lines that have their copies, modes without set-id bits, and bounded rows.

use pickbox_raft_core::ids::{Index, Term};
use pickbox_raft_core::members::Members;
use pickbox_types::history_rows::HistoryRow;
use pickbox_types::level::Level;
use pickbox_types::past::{ChangeDetails, ChangeRow};
use pickbox_types::record::{Body, FileId, Record};
use redb::ReadableTable;

use super::cut_steps::{self, CollectedStep};
use super::import::ImportError;
use super::pages::ROW_BYTES_MAX;
use super::state::State;
use super::tables::{self, Tables};
use crate::agreed::cut::is_step_of_cut;
use crate::agreed::{LOSING_LINES_MAX, is_normalized};

/// What a page adds to a row: its kind, its id and its length.
const ROW_FRAME_BYTES: usize = 64;

/// Refuses a row that is too long to be sent on in a page.
pub(super) fn check_length(row: &[u8]) -> Result<(), ImportError> {
    require(row.len() + ROW_FRAME_BYTES <= ROW_BYTES_MAX, "a row is too long")
}

/// Refuses a state row that no log can produce.
pub(super) fn check_head(head: &State) -> Result<(), ImportError> {
    let position = head.position;
    require(position.index <= Index::MAX && position.term <= Term::MAX, "the position")?;
    let none_yet = head.members == Members::default();
    require(none_yet || head.members.is_sound(), "the members")?;
    let epoch = u32::try_from(head.members.epoch.get()).unwrap_or(u32::MAX);
    require(head.epoch == epoch, "the epoch")?;
    require(head.sessions.are_sound(&head.members), "the runs")?;
    require(head.services.fits(), "the services")?;
    require(head.hooks.is_sound(), "the hooks")?;
    require(head.alerts.fits(), "the alerts")?;
    require(head.rules.fits(), "the rules")?;
    require(head.last_forget <= position.index, "the last entry that forgot something")?;
    require(head.snapshots.is_sound(position.index), "the snapshots")?;
    require(head.mirrors.is_sound(), "the mirrors")?;
    require(head.past.exact_since() <= position.index, "the extent of the past")?;
    require(head.locks.are_sound(position.index), "the locks")
}

/// Refuses a record that no entry up to the position of the state can make.
pub(super) fn check_record(head: &State, id: FileId, record: &Record) -> Result<(), ImportError> {
    // The next entries mint new ids, so none of those may exist yet.
    let minted = id.epoch < head.epoch
        || id.epoch == head.epoch && id.index <= head.position.index && id.index != Index::ZERO;
    require(minted, "an id that has not been assigned yet")?;
    require(
        is_normalized(&record.body, &record.attributes, head.level),
        "a link, a mode or a time",
    )?;
    require(record.named <= head.position.index, "a name newer than the state")?;
    require(record.losing.len() <= LOSING_LINES_MAX, "too many conflict entries")?;
    let since = record.losing.iter().map(|line| line.since).max();
    require(
        since.is_none_or(|since| since <= head.position.index),
        "a conflict newer than the state",
    )
}

/// Refuses a history row that no entry up to the position of the state can make.
pub(super) fn check_history(head: &State, row: &HistoryRow) -> Result<(), ImportError> {
    require(row.key.index <= head.position.index, "a replacement newer than the state")?;
    let may_be = row.body != Body::Directory || head.level >= Level::LISTS;
    require(may_be, "a directory has a file version")?;
    require(is_normalized(&row.body, &row.attributes, head.level), "a link, a mode or a time")
}

/// Refuses a row of the past that no entry up to the position of the state can make.
pub(super) fn check_change(head: &State, row: &ChangeRow) -> Result<(), ImportError> {
    require(head.level >= Level::RULES, "a change at a level that records none")?;
    require(row.head.key.index <= head.position.index, "a change newer than the state")?;
    let is_plain = row.more == ChangeDetails::default();
    require(is_plain || head.level >= Level::UNTRACK, "a change with details of a later level")?;
    for state in row.before.iter().chain(&row.after) {
        let is_sound = is_normalized(&state.body, &state.attributes, head.level);
        require(is_sound, "a link, a mode or a time")?;
    }
    Ok(())
}

/// Refuses a step that is not the next one of a cut that can still be completed.
pub(super) fn check_cut_step(
    head: &State,
    tables: &Tables<'_>,
    row: &CollectedStep,
) -> Result<(), ImportError> {
    let has_service = head.services.all().iter().any(|service| {
        service.cut_turn().is_some_and(|turn| turn.token == row.token)
            && is_step_of_cut(&row.step, &service.directory)
    });
    require(has_service && row.ordinal == cut_steps::count(tables, row.token)?, "a step of a cut")
}

fn require(sound: bool, what: &'static str) -> Result<(), ImportError> {
    if sound { Ok(()) } else { Err(ImportError::Damaged(what)) }
}

/// Walks down from the folder and counts. Each record has one place, so it is reached at most once. A record below a
/// file, below nothing or below itself is not reached.
pub(super) fn check_tree(tables: &Tables<'_>, count: u64) -> Result<(), ImportError> {
    let (mut waiting, mut reached) = (vec![FileId::ROOT], 0_u64);
    while let Some(directory) = waiting.pop() {
        let number = directory.to_number();
        for row in tables.names.range((number, [].as_slice())..)? {
            let (place, child) = row?;
            if place.value().0 != number {
                break;
            }
            let id = FileId::from_number(child.value());
            let record = referenced(tables, id)?;
            if record.body == Body::Directory {
                waiting.push(id);
            }
            check_lines(tables, id, &record)?;
            reached += 1;
        }
    }
    if reached == count {
        Ok(())
    } else {
        Err(ImportError::Mismatch("a file has no parent directory"))
    }
}

/// Checks that each losing line and its copy refer to each other.
fn check_lines(tables: &Tables<'_>, id: FileId, record: &Record) -> Result<(), ImportError> {
    let broken = || ImportError::Mismatch("a conflict has only one side");
    for line in &record.losing {
        let copy = referenced(tables, line.copy)?;
        if copy.conflict_of != Some(id) || copy.version != line.version {
            return Err(broken());
        }
    }
    if let Some(winner) = record.conflict_of {
        let winner = referenced(tables, winner)?;
        winner.losing.iter().find(|line| line.copy == id).ok_or_else(broken)?;
    }
    Ok(())
}

fn referenced(tables: &Tables<'_>, id: FileId) -> Result<Record, ImportError> {
    let record = tables::record(&tables.records, id)?;
    record.ok_or(ImportError::Mismatch("a row refers to a missing row"))
}
