//! How the steps of unfinished cuts are stored: one row each, by the token of the turn and the place in the cut.

use pickbox_raft_core::ids::Index;
use pickbox_types::digest::Digest;
use pickbox_types::files::Step;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::op::Incoming;
use pickbox_types::services::{ServiceRecord, Turn};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::state::State;
use super::tables::{self, Tables};
use super::{IndexDb, IndexError, NO_TRANSACTION};

/// A step that waits for the last part of its cut.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CollectedStep {
    pub(crate) token: Index,
    pub(crate) ordinal: u32,
    pub(crate) step: Step<Incoming>,
}

fn key_of(token: Index, ordinal: u32) -> [u8; 12] {
    HistoryKey { index: token, ordinal }.to_bytes()
}

fn parse_key(key: &[u8]) -> Result<HistoryKey, IndexError> {
    HistoryKey::from_bytes(key).ok_or(IndexError::Corrupt("the key of a step"))
}

/// The number of steps that a turn has collected.
pub(crate) fn count(tables: &Tables<'_>, token: Index) -> Result<u32, IndexError> {
    let (start, end) = (key_of(token, 0), key_of(token, u32::MAX));
    let last = tables.cut_steps.range(start.as_slice()..end.as_slice())?.next_back();
    last.map_or(Ok(0), |row| Ok(parse_key(row?.0.value())?.ordinal + 1))
}

/// Adds the next step of a turn.
pub(crate) fn push(
    tables: &mut Tables<'_>,
    state: &mut State,
    row: &CollectedStep,
) -> Result<(), IndexError> {
    let (key, bytes) = (key_of(row.token, row.ordinal), tables::encode(row)?);
    tables.cut_steps.insert(key.as_slice(), bytes.as_slice())?;
    state.cut_digest.add(&key, &bytes);
    Ok(())
}

/// Removes the steps of a turn, and returns them in order.
pub(crate) fn take(
    tables: &mut Tables<'_>,
    state: &mut State,
    token: Index,
) -> Result<Vec<Step<Incoming>>, IndexError> {
    let mut steps = Vec::new();
    for ordinal in 0..count(tables, token)? {
        let key = key_of(token, ordinal);
        let row = tables.cut_steps.remove(key.as_slice())?;
        let row = row.ok_or(IndexError::Corrupt("a step of a cut is missing"))?;
        state.cut_digest.remove(&key, row.value());
        steps.push(tables::decode::<CollectedStep>(row.value(), "a step of a cut")?.step);
    }
    Ok(steps)
}

/// The first token after `after` that has steps.
fn next_token(tables: &Tables<'_>, after: Index) -> Result<Option<Index>, IndexError> {
    let start = key_of(after, u32::MAX);
    let first = tables.cut_steps.range(start.as_slice()..)?.next();
    first.map(|row| Ok(parse_key(row?.0.value())?.index)).transpose()
}

impl IndexDb {
    /// Drops the steps of the turns that have no cuts any more, and of those that `is_void` names.
    pub(super) fn drop_unfinished_cuts(
        &mut self,
        is_void: impl Fn(&Turn) -> bool,
    ) -> Result<(), IndexError> {
        let mut after = Index::ZERO;
        while self.state.cut_digest != Digest::default()
            && let Some(token) = next_token(self.agreed()?, after)?
        {
            let mut turns = self.state.services.all().iter().filter_map(ServiceRecord::cut_turn);
            if turns.find(|turn| turn.token == token).is_none_or(&is_void) {
                let txn = self.txn.as_mut().ok_or(NO_TRANSACTION)?;
                self.changes +=
                    txn.change_agreed(|tables| take(tables, &mut self.state, token))?.len();
            }
            after = token;
        }
        Ok(())
    }
}
