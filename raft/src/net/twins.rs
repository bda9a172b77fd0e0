//! Two runs of one member at a time: which one stays, and when the other counts as a clone. The time is an argument.
//!
//! An open connection proves nothing, because it outlasts a power cut and may still deliver what a dead process has
//! sent. So the connected run is asked whether it lives *beside the refused one*, which it can answer only after that
//! one has started. See docs/internals/decisions/clones.md.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::{Incarnation, NodeId};

/// A clone is reported for this long after its last contact.
const REPORTED_FOR: Duration = Duration::from_secs(20);
/// The number of twins that are remembered. The one with the oldest contact is dropped first.
const TWINS_MAX: usize = 64;

/// A process that has the key of a member, and is not the connected one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Twin {
    pub(crate) member: NodeId,
    /// Zero for a process that does not run the log.
    pub(crate) run: Incarnation,
    pub(crate) address: String,
}

/// What this node knows about the runs of one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownRuns {
    /// The newest one that the log has opened.
    pub(crate) opened: Option<Incarnation>,
    /// The one that is connected.
    pub(crate) connected: Option<Incarnation>,
}

/// How a run that dials this node is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// No other run is in its way.
    Free,
    /// It is refused for now: the connected run may be dead.
    Suspect,
    /// It is refused for good.
    Cloned,
}

#[derive(Debug)]
struct Contact {
    twin: Twin,
    at: Instant,
    is_clone: bool,
}

/// The twins that have contacted this node, the latest last.
#[derive(Debug, Default)]
pub(crate) struct Twins(VecDeque<Contact>);

impl Twins {
    /// Decides about a run that dials this node.
    pub(crate) fn judge(&mut self, dialer: Twin, runs: KnownRuns, now: Instant) -> Standing {
        // The run that the log names goes first, even if its clone has reached this node before it.
        if runs.opened == Some(dialer.run) {
            return Standing::Free;
        }
        if self.0.iter().any(|it| it.is_clone && it.twin == dialer) {
            self.note_clone(dialer, now);
            return Standing::Cloned;
        }
        if runs.connected.is_none_or(|run| run == dialer.run) {
            return Standing::Free;
        }
        self.note(Contact { twin: dialer, at: now, is_clone: false });
        Standing::Suspect
    }

    /// The opened run of this member is alive beside the run `suspect`.
    pub(crate) fn confirm(&mut self, member: NodeId, suspect: Incarnation) {
        for Contact { twin, is_clone, .. } in &mut self.0 {
            *is_clone |= twin.member == member && twin.run == suspect;
        }
    }

    /// Records a contact with a process that is known to be a clone.
    pub(crate) fn note_clone(&mut self, twin: Twin, now: Instant) {
        self.note(Contact { twin, at: now, is_clone: true });
    }

    fn note(&mut self, contact: Contact) {
        self.0.retain(|it| it.twin != contact.twin);
        if self.0.len() == TWINS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(contact);
    }

    /// The address of a running clone of this member.
    pub(crate) fn clone_of(&self, member: NodeId, now: Instant) -> Option<&str> {
        let clones = self.0.iter().filter(|it| it.is_clone && now < it.at + REPORTED_FOR);
        clones.filter(|it| it.twin.member == member).map(|it| it.twin.address.as_str()).min()
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;
    use proptest::prelude::*;

    use super::*;

    const MEMBER: NodeId = NodeId::new(3);

    fn twin(run: u64) -> Twin {
        Twin { member: MEMBER, run: Incarnation::new(run), address: format!("host:{run}") }
    }

    /// The log has opened run 1.
    fn beside(connected: Option<u64>) -> KnownRuns {
        KnownRuns { opened: Some(Incarnation::new(1)), connected: connected.map(Incarnation::new) }
    }

    /// A power cut leaves the connection of the former run open.
    #[test]
    fn a_run_beside_a_dead_one_is_only_delayed() {
        let (mut twins, now) = (Twins::default(), clock::now());
        for _ in 0..3 {
            assert_eq!(twins.judge(twin(2), beside(Some(1)), now), Standing::Suspect);
        }
        assert_eq!(twins.clone_of(MEMBER, now), None);
        assert_eq!(twins.judge(twin(2), beside(None), now), Standing::Free);
    }

    #[test]
    fn a_run_beside_a_living_one_stays_out_and_is_reported_until_it_is_silent() {
        let (mut twins, now) = (Twins::default(), clock::now());
        twins.judge(twin(2), beside(Some(1)), now);
        twins.confirm(MEMBER, twin(2).run);
        assert_eq!(twins.judge(twin(2), beside(None), now), Standing::Cloned);
        assert_eq!(
            twins.judge(twin(3), beside(None), now),
            Standing::Free,
            "the original restarts"
        );
        assert_eq!(twins.clone_of(MEMBER, now), Some("host:2"));
        assert_eq!(twins.clone_of(NodeId::new(1), now), None);
        assert_eq!(twins.clone_of(MEMBER, now + REPORTED_FOR), None);
    }

    proptest! {
        #[test]
        fn no_clone_keeps_the_opened_run_out(runs in prop::collection::vec(1..200_u64, 0..200)) {
            let (mut twins, now) = (Twins::default(), clock::now());
            for run in runs {
                twins.judge(twin(run), beside(Some(1)), now);
                twins.confirm(MEMBER, twin(run).run);
                prop_assert_eq!(twins.judge(twin(1), beside(Some(run)), now), Standing::Free);
                prop_assert!(twins.0.len() <= TWINS_MAX);
            }
        }
    }
}
