//! Checks that each chain of waits ends in a look, a content, a time or a person.
//!
//! A reason is as old as the last attempt, so a chain counts only when all its steps have been tried again without effect.

mod search;

use self::search::{Link, Search};
use crate::engine::clients::explain::PendingItem;
use crate::engine::order::WAIT_MS;
use crate::engine::order::chains::Tie;
use crate::engine::state::Engine;

/// The ticks without any change after which all reasons are current.
const TICKS: u32 = 20;

/// The ticks since the pending work last changed.
#[derive(Debug, Default)]
pub(super) struct Standstill {
    ticks: u32,
    last_tick_ms: u64,
    first_tick_ms: Option<u64>,
}

impl Standstill {
    /// Counts a pass that has changed nothing.
    pub(super) fn check(&mut self, engine: &Engine) -> Result<(), String> {
        let is_working =
            engine.gates().halts().next().is_none() && engine.outbound.in_flight.is_none();
        let tick_ms = engine.clock.next_tick_ms;
        if std::mem::replace(&mut self.last_tick_ms, tick_ms) == tick_ms || !is_working {
            return Ok(());
        }
        self.ticks += 1;
        let first_ms = *self.first_tick_ms.get_or_insert(tick_ms);
        if !self.ticks.is_multiple_of(TICKS) {
            return Ok(());
        }
        // Every wait that a time ends would have ended by then.
        let are_bounds_over = tick_ms > first_ms + 2 * WAIT_MS;
        let mut search = Search::new(|item| {
            if matches!(item, PendingItem::File(_)) && engine.explain(item).is_none() {
                return Ok(Link::NotPending);
            }
            let (tie, awaited) = engine.awaited_by(item).map_err(|error| error.to_string())?;
            // A sweep brings a directory from quarantine to where the watcher can look.
            let awaits_look =
                matches!(item, PendingItem::Row(id) if engine.pending.awaits_look(id));
            let awaits_time = tie == Tie::Bounded && !are_bounds_over;
            Ok(Link::WaitsFor(if awaits_look || awaits_time { Vec::new() } else { awaited }))
        });
        for (item, _) in engine.pending_items(usize::MAX) {
            search.follow(item)?;
        }
        Ok(())
    }
}
