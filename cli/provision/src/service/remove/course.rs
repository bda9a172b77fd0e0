//! Decides what removing a service means on this host. Pure.
//!
//! Only one host may end up with the plain service, and it must be one with the newest data.

use pickbox_types::services::{ServiceOrder, ServiceRecord};

use crate::service::local::note::Stage;

/// Why the service is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// The admin has asked for it, and can be asked back.
    Remove,
    /// The admin wants it here, and vouches that no other host will run it.
    Force,
    /// The daemon is about to end, and the other hosts keep a majority.
    HandOver,
    /// The daemon is about to end, and no majority is left then.
    Dissolve,
}

/// How far the node's knowledge can be trusted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Contact {
    /// A majority has confirmed it.
    Majority,
    /// It may be outdated, or the daemon does not answer.
    #[default]
    Alone,
    /// The cluster has gone on without this node.
    Excluded,
}

/// What this host knows of the service.
#[derive(Clone, Debug, Default)]
pub(super) struct Sight {
    pub(super) contact: Contact,
    pub(super) me: String,
    pub(super) members: Vec<String>,
    /// The node that the rule `writer` names.
    pub(super) writer: Option<String>,
    pub(super) record: Option<ServiceRecord>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Course {
    /// `add` has not touched the plain service.
    Forget,
    /// `add` has only stopped the plain service.
    Resume,
    /// The service is another host's.
    Leave,
    /// The cluster gives the service up, and it becomes a plain one here.
    TakeBack,
    /// The same, without the cluster.
    Seize,
    /// The data is copied and the cluster has given the service up, so only the local steps are left.
    Finish,
    /// The plain service gets this host's data, but is not started.
    Park,
    /// Only the admin can know.
    Refuse,
}

impl Sight {
    pub(super) fn is_writer(&self) -> bool {
        self.writer.as_ref() == Some(&self.me)
    }

    pub(super) fn order(&self) -> Option<&ServiceOrder> {
        self.record.as_ref().map(|it| &it.order)
    }

    pub(super) fn course(&self, stage: Stage, intent: Intent) -> Course {
        match (stage, self.order()) {
            (Stage::Planned, _) => Course::Forget,
            (Stage::Returning, _) | (Stage::Copied, Some(ServiceOrder::Removed)) => Course::Finish,
            (Stage::Parking, _) => Course::Park,
            (Stage::Stopped, Some(ServiceOrder::Adding(first))) if *first == self.me => {
                Course::Resume
            }
            (Stage::Stopped, None) if intent == Intent::Force => Course::Resume,
            (Stage::Leaving, _) | (Stage::Stopped, Some(_)) => Course::Leave,
            (_, Some(ServiceOrder::Removed)) if intent != Intent::Force => Course::Leave,
            (_, Some(ServiceOrder::Removed)) => Course::Refuse,
            _ => match &self.record {
                Some(record) if self.contact == Contact::Majority => {
                    self.with_majority(record, intent)
                }
                _ => self.without_majority(intent),
            },
        }
    }

    fn with_majority(&self, record: &ServiceRecord, intent: Intent) -> Course {
        let is_last = record.hosts.keys().all(|it| *it == self.me);
        if self.is_writer() {
            let rests = record.order == ServiceOrder::Stop && record.unsent().is_none();
            return if intent == Intent::HandOver && rests && !is_last {
                Course::Leave
            } else {
                Course::TakeBack
            };
        }
        let is_behind = record.unsent().is_some_and(|it| self.members.contains(&it.node));
        match intent {
            Intent::Force if record.running().is_some() => Course::Refuse,
            Intent::Force => Course::TakeBack,
            _ if is_last && !is_behind => Course::TakeBack,
            _ => Course::Leave,
        }
    }

    /// Also for a cluster that keeps no records yet.
    fn without_majority(&self, intent: Intent) -> Course {
        // All others have given the service up, so none of them can have taken over.
        let is_last =
            self.record.as_ref().is_some_and(|it| it.hosts.keys().all(|it| *it == self.me));
        let is_standby = self.writer.is_some() && !self.is_writer();
        match intent {
            Intent::Force => Course::Seize,
            _ if self.is_writer() && is_last && self.contact == Contact::Alone => Course::Seize,
            // If the writer is lost, the admin may yet want this copy.
            Intent::Remove if !is_standby || self.contact == Contact::Alone => Course::Refuse,
            _ if is_standby && !is_last => Course::Leave,
            _ => Course::Park,
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::services::{Turn, TurnEnd};
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    /// What `b` sees with a majority, if `a` has had the last turn.
    fn standby(order: ServiceOrder, end: Option<TurnEnd>) -> Sight {
        let members = ["a", "b"].map(str::to_owned).to_vec();
        let record = ServiceRecord {
            order,
            hosts: members.iter().map(|it| (it.clone(), None)).collect(),
            turns: vec![Turn { node: "a".into(), end, ..Turn::default() }],
            ..ServiceRecord::default()
        };
        Sight {
            contact: Contact::Majority,
            me: "b".into(),
            members,
            writer: Some("a".into()),
            record: Some(record),
        }
    }

    #[test]
    fn force_takes_no_service_that_another_host_is_known_to_run() {
        let forced = |sight: Sight| sight.course(Stage::Shared, Intent::Force);
        assert_eq!(forced(standby(ServiceOrder::Run, Some(TurnEnd::Lost))), Course::TakeBack);
        assert_eq!(forced(standby(ServiceOrder::Run, None)), Course::Refuse);
        let plain_elsewhere = standby(ServiceOrder::Removed, Some(TurnEnd::Stopped));
        assert_eq!(forced(plain_elsewhere), Course::Refuse);
    }

    proptest! {
        /// The hosts remove the service of `a` in any order, and the majority goes at any point.
        #[test]
        fn at_most_one_host_gets_the_plain_service_and_it_has_the_newest_data(
            hosts in Just(["a", "b", "c"].map(str::to_owned).to_vec()).prop_shuffle(),
            intents in prop::array::uniform3(select(&[Intent::Remove, Intent::HandOver, Intent::Dissolve][..])),
            with_majority in 0..=3_usize,
            is_stopped: bool,
            is_sent: bool,
        ) {
            let (end, is_sent) = (is_stopped.then_some(TurnEnd::Stopped), is_stopped && is_sent);
            let mut record = ServiceRecord {
                order: if is_stopped { ServiceOrder::Stop } else { ServiceOrder::Run },
                hosts: hosts.iter().map(|it| (it.clone(), None)).collect(),
                turns: vec![Turn { node: "a".into(), end, is_sent, ..Turn::default() }],
                ..ServiceRecord::default()
            };
            let mut plain = Vec::new();
            for (number, me) in hosts.iter().enumerate() {
                let contact = if number < with_majority { Contact::Majority } else { Contact::Alone };
                let sight = Sight { contact, me: me.clone(), members: hosts.clone(), writer: Some("a".into()), record: Some(record.clone()) };
                let course = sight.course(Stage::Shared, intents[number]);
                prop_assert!(course != Course::Refuse || intents[number] == Intent::Remove);
                prop_assert!(course != Course::Leave || me != "a" || is_sent);
                prop_assert!(course != Course::Seize || record.hosts.len() == 1);
                plain.extend(matches!(course, Course::TakeBack | Course::Seize).then_some(me));
                if course == Course::TakeBack {
                    record.order = ServiceOrder::Removed;
                }
                if contact == Contact::Majority {
                    record.hosts.remove(me);
                }
            }
            prop_assert!(plain.len() == 1 || plain.is_empty() && with_majority < 3);
            prop_assert!(is_sent || plain.iter().all(|it| *it == "a"));
        }
    }
}
