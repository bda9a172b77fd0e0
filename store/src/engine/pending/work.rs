//! The record of all work that is pending for one row, and the one reason for waiting that follows from it.
//!
//! The *outbox* is the queue of rows with a change to send, and a *draft* is an attempt to build the next proposal from
//! it. An *offer* sends a large file to a majority before its change is proposed. A *stall* is work that has made no
//! progress for long, and is reported as a problem.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;

use crate::contents::Ticket;
use crate::engine::pending::prerequisites::Prerequisites;
use crate::engine::pending::reason::{Blocker, Delay, Quarantined, Wait};
use crate::engine::pending::repeats::Repeats;

/// How far a change of a row is on its way to the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// No change is known yet.
    #[default]
    Idle,
    /// Its deletion awaits the mass-deletion check.
    Weighing,
    /// Its deletion waits for a person, in the hold with this number.
    Held(u32),
    /// It is in the outbox.
    Queued(OutboxSlot),
    /// It is in a proposal whose outcome is not known.
    InFlight,
    /// The log cannot take it as it is.
    Refused,
    /// It was in the folder before the node joined, and an operator has to decide about it.
    AwaitsOperator,
}

/// Why a deletion may be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clearance {
    /// It passed the mass-deletion check. If later deletions are held, it is held with them.
    Passed,
    /// A person approved it, or it is exempt from the check. No later hold takes it back.
    Approved,
}

/// A row's place in the outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct OutboxSlot {
    /// Rows leave in the order of these numbers.
    pub(super) place: u64,
    /// When it entered the outbox, in microseconds of this run.
    pub(super) since_us: u64,
    /// Why the last draft could not take it.
    pub(super) blocker: Option<Blocker>,
}

/// A request to the watcher to examine a file once more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Look {
    /// When to ask again, in milliseconds of this run.
    pub(in crate::engine) at_ms: u64,
    /// Whether the adoption of a folder has to wait for it: the file was there before the node joined.
    pub(in crate::engine) delays_adoption: bool,
    /// Whether it was put off only to space the versions of the file. A flush does not wait for that time, and has the
    /// file read at once.
    pub(in crate::engine) is_rest: bool,
}

impl Look {
    /// One that is repeated at this time, unless the watcher has reported the file by then.
    pub(in crate::engine) const fn until(at_ms: u64) -> Self {
        Self { at_ms, delays_adoption: false, is_rest: false }
    }
}

/// The offer of a row's large file to the other nodes.
#[derive(Clone, Debug)]
pub(in crate::engine) struct RowOffer {
    pub(in crate::engine) ticket: Ticket,
    /// The file when it was offered.
    pub(in crate::engine) stat: Stat,
    /// Known once a majority holds the content.
    pub(in crate::engine) holders: Option<Holders>,
}

/// The nodes that hold a large content.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Holders {
    pub(in crate::engine) content: ContentId,
    pub(in crate::engine) nodes: BTreeSet<NodeId>,
}

/// All that is pending for one row.
#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) stage: Stage,
    /// Why its deletion may be proposed. That holds across a failed proposal, so the deletion is not checked twice.
    pub(super) clearance: Option<Clearance>,
    pub(super) look: Option<Look>,
    /// The file left its place, and counts as deleted at this time.
    pub(super) missing_until_ms: Option<u64>,
    pub(super) offer: Option<Box<RowOffer>>,
    /// Since when it is in quarantine, and why.
    pub(super) quarantine: Option<(u64, Quarantined)>,
    /// Whether it is a new directory that was moved or made readable since it was first seen. It then waits for the
    /// deletions below it, which are in `prerequisites`, so that no host shows the deleted files in the new place or to
    /// more users. Even a new directory can have some: files of the log may have been moved into it.
    pub(super) is_exposed: bool,
    pub(super) prerequisites: Option<Box<Prerequisites>>,
    /// When the work began or last made progress, in milliseconds of this run.
    pub(super) since_ms: u64,
    /// Whether an offer has reached a majority since the last commit.
    had_majority: bool,
    /// Commits in a row after which the same change had to be proposed again. With too many, the row rests and an alarm
    /// is raised.
    pub(super) repeats: Repeats,
}

/// A set of rows that can be listed without a look at all records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    AwaitsOperator,
    Offered,
    /// In the outbox, and the last draft could not take it.
    Blocked,
    InFlight,
    Look,
    Missing,
    Quarantined,
    Refused,
    Weighing,
    Held,
    /// Blocked until an event arrives, so that time alone changes nothing. These rows need no timer, so an idle engine
    /// can sleep.
    Parked,
    /// Its deletion has passed the check or was approved.
    Cleared,
    /// A majority holds its offered content.
    HasMajority,
}

impl Group {
    pub(super) const ALL: [Self; 13] = [
        Self::AwaitsOperator,
        Self::Offered,
        Self::Blocked,
        Self::InFlight,
        Self::Look,
        Self::Missing,
        Self::Quarantined,
        Self::Refused,
        Self::Weighing,
        Self::Held,
        Self::Parked,
        Self::Cleared,
        Self::HasMajority,
    ];
}

impl Work {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { since_ms: now_ms, ..Self::default() }
    }

    /// The one reason why the row waits: that of the step which has to come first.
    pub(super) fn reason(&self) -> Option<Wait> {
        let is_on_its_way = self.offer.as_ref().is_some_and(|offer| offer.holders.is_none());
        Some(match (self.stage, self.missing_until_ms, self.look) {
            // Nothing else happens to the row until the log, the check or a person has decided.
            (Stage::InFlight, ..) => Wait::InFlight,
            (Stage::Held(number), ..) => Wait::Held(number),
            (Stage::Weighing, ..) => Wait::Weighing,
            (Stage::AwaitsOperator, ..) => Wait::AwaitsOperator,
            // A file that has left its place cannot be sent, whatever is queued or offered.
            (_, Some(until_ms), _) => Wait::Missing { until_ms },
            // A queued change cannot be proposed before a majority has its content.
            _ if is_on_its_way => Wait::Offered,
            // This comes before a look, since the blocker says what the last draft lacked, also if that was the look.
            (Stage::Queued(turn), ..) => Wait::Queued(turn.blocker),
            (_, _, Some(look)) => Wait::Look { at_ms: look.at_ms },
            // A majority has the content, but the row is not in the outbox.
            _ if self.offer.is_some() => Wait::Offered,
            // A look or an offer is a new attempt, so a refusal counts only without them.
            (Stage::Refused, ..) => Wait::Refused,
            // The quarantine must come last, since `Pending::is_unsettled` takes it to mean that nothing else is
            // pending. Otherwise a row there would count as settled while its edit is still to be read or sent.
            (Stage::Idle, ..) => Wait::Quarantined(self.quarantine?.1),
        })
    }

    /// Whether work is pending that goes on without a person's decision.
    ///
    /// `status` counts these rows as changes that are still to be sent. A hold, an operator's question and a refusal
    /// can last for days and are reported by themselves; with them, the count would never reach zero.
    pub(super) fn is_active(&self) -> bool {
        !matches!(self.reason(), None | Some(Wait::Held(_) | Wait::AwaitsOperator | Wait::Refused))
    }

    /// Whether it waits for a person or another program. That time does not count towards a stall. Neither does the
    /// unlimited wait under `order=strict`: if the large file ahead is stalled, that is reported itself.
    ///
    /// Otherwise a row would be reported as stalled the moment that such a wait ends. A person ends `Held`,
    /// `HeldDeletion` (a row behind a hold), `AwaitsOperator` and `Refused`. `Needs` with `StrictOrder` is a row behind
    /// one that waits under that rule. `Writer` is a program that has the former version open, and `PossibleWriter` is
    /// the fixed time for which the file is watched if the daemon cannot find that out. `Reader` is left out because it
    /// is to be reported if it lasts: its program reads outdated data. `Mounted` is never reported as a stall, and
    /// `Commits` raises an alarm at once, so their age plays no part while they last.
    pub(super) fn waits_for_others(&self) -> bool {
        matches!(
            self.reason(),
            Some(
                Wait::Held(_)
                    | Wait::AwaitsOperator
                    | Wait::Refused
                    | Wait::Queued(Some(
                        Blocker::HeldDeletion
                            | Blocker::StrictOrder(_)
                            | Blocker::Needs(_, Delay::StrictOrder)
                    ))
                    | Wait::Quarantined(Quarantined::Writer | Quarantined::PossibleWriter { .. })
            )
        )
    }

    pub(super) fn is_in(&self, group: Group) -> bool {
        let blocker = if let Stage::Queued(turn) = self.stage { turn.blocker } else { None };
        match group {
            Group::AwaitsOperator => self.stage == Stage::AwaitsOperator,
            Group::Offered => self.offer.is_some(),
            Group::Blocked => blocker.is_some(),
            Group::InFlight => self.stage == Stage::InFlight,
            Group::Look => self.look.is_some(),
            Group::Missing => self.missing_until_ms.is_some(),
            Group::Quarantined => self.quarantine.is_some(),
            Group::Refused => self.stage == Stage::Refused,
            Group::Weighing => self.stage == Stage::Weighing,
            Group::Held => matches!(self.stage, Stage::Held(_)),
            Group::Parked => blocker.is_some_and(Blocker::ends_by_event),
            Group::Cleared => self.clearance.is_some(),
            Group::HasMajority => self.offer.as_ref().is_some_and(|offer| offer.holders.is_some()),
        }
    }

    /// A commit made progress, so whatever is still pending is new work.
    pub(super) fn restart(&mut self, now_ms: u64) {
        self.since_ms = now_ms;
        self.had_majority = false;
        self.repeats = Repeats::default();
    }

    /// A majority holds the offered content. The end of a long transfer is progress, but only once for each commit: a
    /// file that is transferred again and again and never committed is stalled.
    pub(super) fn reach_majority(&mut self, holders: Holders, now_ms: u64) {
        let Some(offer) = &mut self.offer else { return };
        offer.holders = Some(holders);
        if !std::mem::replace(&mut self.had_majority, true) {
            self.since_ms = now_ms;
        }
    }
}
