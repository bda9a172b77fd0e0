//! Decides from the cluster's locks what a waiter does next.
//!
//! Tickets are renewed rarely, so a valid one does not prove that its waiter is alive. If the first waiter leaves a free
//! lock unused, a later one *challenges* the tickets before its own: it shortens their time. A waiter that is alive sees
//! that, renews its ticket and keeps its place. The others expire together.

use std::time::Duration;

use pickbox_admin::files::LockReport;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;

/// The time of a challenged ticket.
pub(super) const SHORT_TTL: Duration = Duration::from_secs(3);
/// How long a free lock may stay unused before the tickets are challenged.
const UNUSED_MAX: Duration = Duration::from_millis(500);

/// Where a waiter stands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct QueuePlace {
    /// Whether no lock is in the way of the wanted one.
    is_free: bool,
    /// The token of the waiter's ticket.
    pub(super) own: Option<Index>,
    /// Whether that ticket must be renewed at once.
    pub(super) is_challenged: bool,
    /// The tickets before it; all, if it has none.
    ahead: Vec<LockReport>,
}

impl QueuePlace {
    /// The place of a ticket in the queue for a path. `locks` has the oldest first.
    pub(super) fn of(
        locks: &[LockReport],
        wanted: &RelPath,
        queue: &RelPath,
        ticket: &RelPath,
    ) -> Self {
        let earlier = locks.iter().take_while(|lock| lock.path != *ticket);
        let ahead = earlier.filter(|lock| lock.path.is_within(queue));
        let own = locks.iter().find(|lock| lock.path == *ticket);
        Self {
            is_free: !locks.iter().any(|lock| lock.path.overlaps(wanted)),
            own: own.map(|lock| lock.token),
            is_challenged: own.is_some_and(is_short),
            ahead: ahead.cloned().collect(),
        }
    }

    /// Whether the waiter may take the lock now.
    pub(super) fn is_turn(&self) -> bool {
        self.is_free && self.ahead.is_empty()
    }

    /// The tickets to challenge, if the place has been the same for this long. Challenging one again would extend it.
    pub(super) fn suspects(&self, unchanged: Duration) -> impl Iterator<Item = &LockReport> {
        let is_stalled =
            self.is_free && unchanged >= UNUSED_MAX && !self.ahead.first().is_some_and(is_short);
        self.ahead.iter().filter(move |ticket| is_stalled && !is_short(ticket))
    }
}

fn is_short(ticket: &LockReport) -> bool {
    Duration::from_millis(ticket.ttl_ms) <= SHORT_TTL
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::subsequence;

    use super::*;

    const PATHS: [&str; 8] = ["q/1", "q/2", "q/3", "q/4", "r/1", "a", "a/b/c", "a/bc"];

    proptest! {
        #[test]
        fn waiters_act_in_the_order_of_their_tickets(
            held in subsequence(&PATHS, 0..=PATHS.len()).prop_shuffle(),
            short in subsequence(&PATHS, 0..=3),
        ) {
            let path = |text: &str| RelPath::new(text).unwrap();
            let lock = |(token, text): (u64, &&str)| {
                let ttl_ms = if short.contains(text) { 3_000 } else { 60_000 };
                LockReport { path: path(text), token: Index::new(token), ttl_ms }
            };
            let locks: Vec<_> = (1..).zip(&held).map(lock).collect();
            let is_free = !held.contains(&"a") && !held.contains(&"a/b/c");
            let waiters = held.iter().filter(|it| it.starts_with("q/")).chain(&["q/new"]);
            let places: Vec<_> =
                waiters.map(|it| QueuePlace::of(&locks, &path("a/b"), &path("q"), &path(it))).collect();
            for (number, place) in places.iter().enumerate() {
                prop_assert_eq!(place.is_turn(), is_free && number == 0);
                prop_assert_eq!(place.suspects(Duration::ZERO).count(), 0);
                let suspects: Vec<_> = place.suspects(Duration::MAX).map(|it| it.token).collect();
                let earlier = places[..number].iter().filter(|it| !it.is_challenged);
                if is_free && !places[0].is_challenged {
                    prop_assert_eq!(suspects, earlier.filter_map(|it| it.own).collect::<Vec<_>>());
                } else {
                    prop_assert_eq!(suspects, []);
                }
            }
        }
    }
}
