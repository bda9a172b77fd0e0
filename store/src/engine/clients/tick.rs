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
        // A *draft* is a file that a client writes in staging for a transaction. That of a dead client would keep its
        // disk space until the next start.
        self.drafts_tick();
        // The leader measures the time of each lock, so it has to notice new and renewed ones.
        self.count_locks();
        // A hook whose runner has stopped reporting has to count as stopped, or the status would hide its death.
        self.clients.hooks.pass_time(now_ms);
        // The *roster* is the log's list of each host's hooks, from which a replaced host learns which it lacks. This
        // takes the answer to this host's last report, and proposes what the roster still lacks.
        self.update_roster();
        // Stores since when each mirror is away, so that a restart does not hide a dead one. That write is put off for
        // a moment, so that many mirrors share it.
        self.mirrors_tick();
        self.clients.reads.refuse_late(now_ms, applied);
        // Approvals and rejections of another host's hold that got no answer. The client is told that the outcome is
        // unknown.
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
            // This request waits for a change of the list of mirrors, without a timeout.
            mirror_follower: _,
            // `roster_deadline` covers it.
            roster_report: _,
            lock_clocks,
        } = &self.clients;
        // These keep no deadline of their own, so the engine ticks regularly while any exists. An idle engine does not
        // tick at all.
        let waits = content_reads.is_active()
            || reads.len() > 0
            // A `flush`, `wait`, `why` or decision about a remote hold has a timeout.
            || barriers.is_active()
            // The clock of a new or renewed lock starts only with the next pass. If the engine slept, the lock of a
            // dead holder would last that much longer.
            || lock_clocks.is_starting();
        [
            self.next_tick(waits),
            drafts.due_ms(),
            // A client that follows changes gets an empty answer then. The pass sends it, so the tick has no step for
            // it.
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
