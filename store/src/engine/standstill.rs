//! A check for tests and the simulator: pending changes must not wait for each other in a circle, or for work that
//! nobody will do. Each chain of waits has to end in something outside: a look of the watcher, a content, a time or a
//! person.
//!
//! The reason that a change gives for its wait is as old as its last attempt, so stale reasons can form a circle that
//! does not exist. Chains are therefore followed only at a *standstill*: after many ticks in which all steps were tried
//! again without effect.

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
    /// The engine's next tick as of the last call. It moves on with each tick.
    last_tick_ms: u64,
    /// The time of the first tick that was counted.
    first_tick_ms: Option<u64>,
}

impl Standstill {
    /// Counts a pass that has changed nothing, and follows all chains after every [`TICKS`] ticks. The caller replaces
    /// this value by a new one whenever the pending work changes.
    pub(super) fn check(&mut self, engine: &Engine) -> Result<(), String> {
        // Under a halt, or behind a proposal in flight, work may not be tried again, so its reasons stay stale.
        let is_working =
            engine.gates().halts().next().is_none() && engine.outbound.in_flight.is_none();
        let tick_ms = engine.clock.next_tick_ms;
        // Waiting work is retried by ticks, so a pass without one does not count.
        let has_ticked = std::mem::replace(&mut self.last_tick_ms, tick_ms) != tick_ms;
        if !has_ticked || !is_working {
            return Ok(());
        }
        self.ticks += 1;
        let first_ms = *self.first_tick_ms.get_or_insert(tick_ms);
        if !self.ticks.is_multiple_of(TICKS) {
            return Ok(());
        }
        // A wait with a time limit ends a chain, since the time will end it. Once every such limit has long passed, a
        // wait that is still there counts like any other. `WAIT_MS` is how long a change waits for a large file; twice
        // that leaves a margin.
        let are_bounds_over = tick_ms > first_ms + 2 * WAIT_MS;
        let mut search = Search::new(|item| {
            // Something waits for a file of the log to be placed, but that file is not queued for it.
            if matches!(item, PendingItem::File(_)) && engine.explain(item).is_none() {
                return Ok(Link::NotPending);
            }
            let (tie, awaited) = engine.awaited_by(item).map_err(|error| error.to_string())?;
            // The watcher's look will come whatever else the row waits for. Even a directory in quarantine is brought
            // back by a sweep to where the watcher can look.
            let awaits_look =
                matches!(item, PendingItem::Row(id) if engine.pending.awaits_look(id));
            // Both waits end by themselves, so following them further would report a circle that is no deadlock.
            let awaits_time = tie == Tie::Bounded && !are_bounds_over;
            Ok(Link::WaitsFor(if awaits_look || awaits_time { Vec::new() } else { awaited }))
        });
        for (item, _) in engine.pending_items(usize::MAX) {
            search.follow(item)?;
        }
        Ok(())
    }
}
