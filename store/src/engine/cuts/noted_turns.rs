//! Remembers the turns for which this very disk may take cuts.
//!
//! A *turn* is the time for which one host holds a service's lock. Its *token* is the index of the entry that granted
//! the lock.
//!
//! A cut makes the log equal to the disk, so it deletes whatever the disk lacks. The log's word that cuts are on is
//! therefore not enough: the index must also say that this disk had all the service's files, durably, when they were
//! turned on. A folder that was replaced or restored lacks that note, and has to get all files first.

use pickbox_types::cuts::CutMode;
use pickbox_types::files;
use pickbox_types::name::RelPath;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::index::IndexDb;

/// The row of the engine's table with the tokens of those turns.
const ROW: &str = "cut-turns";

/// The tokens of the noted turns. A row that cannot be decoded counts as empty, which only delays cuts.
pub(in crate::engine) fn all(index: &IndexDb) -> Result<Vec<files::Index>, Fatal> {
    Ok(meta_of(index, ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default())
}

/// Notes a turn. Those that the log has forgotten are dropped, so that the list stays short.
pub(in crate::engine) fn add(index: &IndexDb, token: files::Index) -> Result<(), Fatal> {
    let mut turns = all(index)?;
    let known = || index.services().all().iter().flat_map(|record| &record.turns);
    turns.retain(|noted| *noted != token && known().any(|turn| turn.token == *noted));
    turns.push(token);
    set_meta_of(index, ROW, &postcard::to_vec(&turns).map_err(|_| Fatal::Encode)?)
}

/// Drops all notes, because the folder is not the one of the last run.
pub(in crate::engine) fn forget(index: &IndexDb) -> Result<(), Fatal> {
    drop_meta_of(index, ROW)
}

/// Whether this disk may take the cuts of the last turn.
///
/// A writer that begins a turn before its last one is sent keeps its cuts on, and the new turn has no note yet. So an
/// earlier note counts too, as long as all turns since then had cuts and the same host: nobody else has written.
pub(super) fn is_deciding_disk(index: &IndexDb, directory: &RelPath) -> Result<bool, Fatal> {
    let turns = index.services().at(directory).map_or(&[][..], |record| &record.turns);
    let noted = all(index)?;
    let node = turns.last().map(|turn| &turn.node);
    // After a turn of another host, or one without cuts, the log may have files that were not yet placed here. An older
    // note does not vouch for those, and the first cut would delete or revert them.
    let mut series =
        turns.iter().rev().take_while(|turn| turn.cuts == CutMode::On && Some(&turn.node) == node);
    Ok(series.any(|turn| noted.contains(&turn.token)))
}
