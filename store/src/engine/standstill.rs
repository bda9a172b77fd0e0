//! Checks that each chain of waits ends in a look, a content, a time or a person.
//!
//! A reason is as old as the last attempt, so a chain counts only when all its steps have been tried again without effect.

use std::collections::BTreeSet;

use crate::engine::clients::explain::PendingItem;
use crate::engine::order::chains::Tie;
use crate::engine::state::Engine;

/// The ticks without any change after which all reasons are current.
const TICKS: u32 = 20;

/// The ticks since the pending work last changed.
#[derive(Debug, Default)]
pub(super) struct Standstill {
    ticks: u32,
    last_tick_ms: u64,
}

impl Standstill {
    /// Counts a turn that has changed nothing.
    pub(super) fn check(&mut self, engine: &Engine) -> Result<(), String> {
        let is_working =
            engine.gates().halts().next().is_none() && engine.outbound.in_flight.is_none();
        let tick_ms = engine.clock.next_tick_ms;
        if std::mem::replace(&mut self.last_tick_ms, tick_ms) == tick_ms || !is_working {
            return Ok(());
        }
        self.ticks += 1;
        if self.ticks != TICKS {
            return Ok(());
        }
        let mut ended = BTreeSet::new();
        for (item, _) in engine.pending_items(usize::MAX) {
            follow(engine, item, &mut Vec::new(), &mut ended)?;
        }
        Ok(())
    }
}

/// Fails if a chain from an item leads back into `chain`, or to a placing that is not pending.
fn follow(
    engine: &Engine,
    item: PendingItem,
    chain: &mut Vec<PendingItem>,
    ended: &mut BTreeSet<PendingItem>,
) -> Result<(), String> {
    if chain.contains(&item) {
        return Err(format!("a chain of waits has no end: {chain:?} wait for {item:?}"));
    }
    if matches!(item, PendingItem::File(_)) && engine.explain(item).is_none() {
        return Err(format!(
            "a chain of waits has no end: {chain:?} wait for {item:?}, which is not pending"
        ));
    }
    let (tie, awaited) = engine.awaited_by(item).map_err(|error| error.to_string())?;
    // A time ends a bounded wait, and a sweep brings a directory from quarantine to where the watcher can look.
    let has_own_end = tie == Tie::Bounded
        || matches!(item, PendingItem::Row(id) if engine.pending.awaits_look(id));
    if has_own_end || !ended.insert(item) {
        return Ok(());
    }
    chain.push(item);
    awaited.into_iter().try_for_each(|next| follow(engine, next, chain, ended))?;
    chain.pop();
    Ok(())
}
