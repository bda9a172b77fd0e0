//! Records the directory of a service as this host left it, when another host takes over without its last changes.
//! `pickbox export --lost` reads that record.
//!
//! A turn, the time in which one host is the writer, is *sent* once the log has all its changes. It is *lost* if
//! another host becomes the writer before that.
//!
//! The files that `writers/set_aside.rs` keeps cannot give that state back: they are only those that differ, and the
//! cut that they belong to is soon thinned out of the history. So the whole directory is listed before anything is put
//! back.
//!
//! - `recording` lists the directory and keeps its files.
//! - `shelf` holds the records.
//! - `lost_turns_adapter`, beside this folder, connects both with the engine.
//! - `left_behind` uses both without an engine, before a host is taken back after a forced recovery.

mod left_behind;
mod recording;
mod shelf;

use std::collections::BTreeMap;

pub use self::left_behind::LeftServices;
pub(super) use self::recording::{EntryFacts, EntryView, Keep};
pub(super) use self::shelf::{PLACE, TurnShelf};
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::rules::RuleSet;
use pickbox_types::services::Services;

/// The pause between two searches for records that have expired.
const EXPIRE_EVERY_MS: u64 = 3_600_000;

/// Notices when this host loses a turn.
#[derive(Debug, Default)]
pub(super) struct LostTurns {
    /// This host's turns that are not sent yet, by directory. Each is named by the token of its lock.
    unsent: BTreeMap<RelPath, Index>,
    /// When the records were last searched, or else the start, in milliseconds of this run.
    searched_ms: u64,
}

impl LostTurns {
    /// Takes up the services and the rules as they are now. Returns the turns that `node` has just lost.
    pub(super) fn follow(
        &mut self,
        node: &str,
        services: &Services,
        rules: &RuleSet,
    ) -> BTreeMap<RelPath, Index> {
        // Only the latest turn of a service can be `unsent`. So a turn leaves this list when it is sent, or when the
        // next one begins. The next turn begins by the very change of the rule that names its writer, so both show in
        // the same call. The former list is therefore searched for lost turns. One that is still in the new list has
        // this node as its writer, and is not returned.
        let unsent = services.all().iter().filter_map(|record| {
            let turn = record.unsent().filter(|turn| turn.node == node)?;
            Some((record.directory.clone(), turn.token))
        });
        let mut lost = std::mem::replace(&mut self.unsent, unsent.collect());
        lost.retain(|directory, token| {
            // Without another writer, nothing is put back, so nothing is lost.
            let has_other_writer =
                rules.writers().any(|(path, writer)| path == *directory && writer.node != node);
            // A turn that was sent in the end is not lost. A host that takes over another node's state learns of that
            // report and of the next turn at once.
            let mut turns = services.at(directory).into_iter().flat_map(|record| &record.turns);
            // Recording a turn in one of these two cases would keep files on the disk, and offer lost writes that do
            // not exist.
            has_other_writer && !turns.any(|turn| turn.token == *token && turn.is_sent)
        });
        lost
    }

    /// Whether it is time to look for expired records. If so, the next time is an hour later, since a search reads the
    /// disk.
    pub(super) fn takes_search(&mut self, now_ms: u64) -> bool {
        let is_due = now_ms >= self.searched_ms + EXPIRE_EVERY_MS;
        if is_due {
            self.searched_ms = now_ms;
        }
        is_due
    }
}
