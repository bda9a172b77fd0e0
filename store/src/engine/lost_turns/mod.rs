//! Records the directory of a service as this host left it, when another host takes over without its last changes.
//!
//! The sets of `writers/set_aside.rs` cannot give that state back: they have only the files that differ, and the cut that
//! these belong to is soon thinned out of the history. So the whole directory is listed before anything is put back.
//! `recording` does that, `shelf` holds the records, and `lost_turns_adapter` connects both with the engine.

mod recording;
mod shelf;

use std::collections::BTreeMap;

pub(super) use self::recording::{EntryFacts, EntryView};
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
    /// The tokens of this host's turns that are not sent yet, by directory.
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
        let unsent = services.all().iter().filter_map(|record| {
            let turn = record.unsent().filter(|it| it.node == node)?;
            Some((record.directory.clone(), turn.token))
        });
        let mut lost = std::mem::replace(&mut self.unsent, unsent.collect());
        lost.retain(|directory, token| {
            let has_other_writer =
                rules.writers().any(|(path, writer)| path == *directory && writer.node != node);
            // A host that takes over another node's state learns of the report and of the next turn at once.
            let mut turns = services.at(directory).into_iter().flat_map(|it| &it.turns);
            has_other_writer && !turns.any(|it| it.token == *token && it.is_sent)
        });
        lost
    }

    /// Whether it is time to look for expired records. If so, the next time is an hour later.
    pub(super) fn takes_search(&mut self, now_ms: u64) -> bool {
        let is_due = now_ms >= self.searched_ms + EXPIRE_EVERY_MS;
        if is_due {
            self.searched_ms = now_ms;
        }
        is_due
    }
}
