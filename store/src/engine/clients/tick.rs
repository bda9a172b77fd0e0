//! The timer work for clients: timeouts, expiries and repetitions, which no event would bring about.

use crate::engine::clients::Clients;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Ends requests that have waited too long, and closes what clients no longer use.
    pub(in crate::engine) fn clients_tick(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let applied = self.index.position().index;
        self.clients.content_reads.close_unused(now_ms);
        self.drafts_tick();
        self.count_locks();
        self.clients.hooks.pass_time(now_ms);
        self.update_roster();
        self.mirrors_tick();
        self.clients.reads.refuse_late(now_ms, applied);
        self.clients.barriers.decisions.give_up(|sent| sent.until_ms <= now_ms);
        self.flushes_tick()?;
        self.waits_tick()
    }

    /// The time when the next tick is needed.
    pub(in crate::engine) fn clients_deadline(&self) -> Option<u64> {
        // Every field is named, so that a new one cannot be added without a thought for its deadline.
        let Clients {
            reads,
            barriers,
            content_reads,
            drafts,
            changes,
            hooks,
            mirrors,
            mirror_follower: _,
            roster_report: _,
            lock_clocks,
        } = &self.clients;
        // These keep no deadline of their own, so the engine ticks regularly while any exists. An idle engine does not
        // tick at all.
        let waits = content_reads.is_active()
            || reads.len() > 0
            || barriers.is_active()
            || lock_clocks.is_starting();
        [
            self.next_tick(waits),
            drafts.due_ms(),
            changes.due_ms(),
            hooks.due_ms(),
            self.roster_deadline(),
            mirrors.due_ms(),
            lock_clocks.due_ms(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}
