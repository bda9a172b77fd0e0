//! The turns whose cuts this very disk decides.
//!
//! With cuts, the disk decides whatever it has. So the log's word is not enough: the index must also say that this disk
//! had all the service's files, durably, when they were turned on. A folder that was replaced or restored lacks that note.

use pickbox_types::cuts::CutMode;
use pickbox_types::files;
use pickbox_types::name::RelPath;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::index::IndexDb;

/// The row of the engine's table with the tokens of those turns.
const ROW: &str = "cut-turns";

/// The tokens of the recent turns.
pub(in crate::engine) fn all(index: &IndexDb) -> Result<Vec<files::Index>, Fatal> {
    Ok(meta_of(index, ROW)?.and_then(|it| postcard::from_bytes(&it).ok()).unwrap_or_default())
}

/// Notes a turn, and drops those that the log has forgotten.
pub(in crate::engine) fn add(index: &IndexDb, token: files::Index) -> Result<(), Fatal> {
    let mut turns = all(index)?;
    let known = || index.services().all().iter().flat_map(|it| &it.turns);
    turns.retain(|noted| *noted != token && known().any(|it| it.token == *noted));
    turns.push(token);
    set_meta_of(index, ROW, &postcard::to_allocvec(&turns).map_err(|_| Fatal::Encode)?)
}

/// The folder is another one than in the last run.
pub(in crate::engine) fn forget(index: &IndexDb) -> Result<(), Fatal> {
    drop_meta_of(index, ROW)
}

/// Whether the last turn has cuts, and it or a turn whose cuts it continues is noted.
pub(super) fn is_deciding_disk(index: &IndexDb, directory: &RelPath) -> Result<bool, Fatal> {
    let turns = index.services().at(directory).map_or(&[][..], |it| &it.turns);
    let noted = all(index)?;
    let node = turns.last().map(|it| &it.node);
    let mut series =
        turns.iter().rev().take_while(|it| it.cuts == CutMode::On && Some(&it.node) == node);
    Ok(series.any(|it| noted.contains(&it.token)))
}
