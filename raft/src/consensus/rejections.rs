//! Members that refuse this node, and what follows from that.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_raft_core::members::Members;

use crate::net::LocalNode;
use crate::net::link::PermanentRejection;

/// The time in which members learn the key of a new node from the log, unless they are cut off from
/// it. "Unknown key" is not reported before.
const KEY_LEARNED_WITHIN: Duration = Duration::from_secs(15);

/// The members that refuse this node, each with its reason.
#[derive(Debug, Default)]
pub(crate) struct Rejections(BTreeMap<NodeId, Rejection>);

/// A refusal, which the member repeats at each attempt.
#[derive(Clone, Copy, Debug)]
struct Rejection {
    why: PermanentRejection,
    since: Instant,
    /// Whether it was logged.
    is_told: bool,
}

/// The situation of the refused node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RejectionContext<'a> {
    pub(crate) me: &'a LocalNode,
    /// Whether it knows a leader.
    pub(crate) follows: bool,
    pub(crate) now: Instant,
}

impl Rejection {
    fn is_for_twin(&self) -> bool {
        matches!(self.why, PermanentRejection::Twin | PermanentRejection::Cloned)
    }

    /// The text for operators, if it is time to report it.
    fn in_words(&self, RejectionContext { me, follows, now }: RejectionContext) -> Option<String> {
        // A node with a leader is a member, so a peer that does not know its key is only behind.
        let will_pass = self.why == PermanentRejection::UnknownKey
            && (follows || now.saturating_duration_since(self.since) < KEY_LEARNED_WITHIN);
        if will_pass { None } else { in_words(self.why, me) }
    }
}

impl Rejections {
    /// Records a refusal, and logs it once.
    pub(crate) fn record(
        &mut self,
        by: NodeId,
        why: PermanentRejection,
        context: RejectionContext,
    ) {
        let new = Rejection { why, since: context.now, is_told: false };
        let rejection = self.0.entry(by).or_insert(new);
        if rejection.why != why {
            *rejection = new;
        }
        if !rejection.is_told
            && let Some(text) = rejection.in_words(context)
        {
            rejection.is_told = true;
            log::error!("event=outcast by={by} text=\"{text}\"");
        }
    }

    /// This member accepts this node again.
    pub(crate) fn clear(&mut self, with: NodeId) {
        self.0.remove(&with);
    }

    /// Whether a member says that this node was removed.
    pub(crate) fn report_removal(&self) -> bool {
        self.0.values().any(|rejection| matches!(rejection.why, PermanentRejection::Removed(_)))
    }

    /// Whether a member refuses this node for a reason that only a rejoin ends.
    pub(crate) fn report_exclusion(&self, context: RejectionContext) -> bool {
        self.0.values().any(|rejection| {
            !rejection.is_for_twin()
                && rejection.why != PermanentRejection::OldState
                && rejection.in_words(context).is_some()
        })
    }

    /// Drops the refusals of former members.
    pub(crate) fn keep(&mut self, members: &Members) {
        self.0.retain(|id, _| members.peers().any(|member| member.id == *id));
    }

    /// Whether a member is connected to another run of this node.
    pub(crate) fn has_twin(&self) -> bool {
        self.0.values().any(Rejection::is_for_twin)
    }

    /// Whether enough members say that this node's state is an old one: a majority, or all others
    /// if there are fewer. A single one may be wrong, and the state is given up for good.
    pub(crate) fn agree_on_old_state(&self, members: &Members, me: NodeId) -> bool {
        // A witness knows no runs, so it never says this.
        let others = members.voting_servers().filter(|id| *id != me).count();
        let enough = (members.voters().count() / 2 + 1).min(others).max(1);
        // A witness has little to give up. And the server that does not know better may be the one that is behind,
        // which an old witness would elect.
        let needed = if me.is_witness() { 1 } else { enough };
        self.0.values().filter(|rejection| rejection.why == PermanentRejection::OldState).count()
            >= needed
    }

    /// The texts for operators, without duplicates.
    pub(crate) fn alarms(&self, context: RejectionContext) -> Vec<String> {
        let mut texts: Vec<String> = Vec::new();
        for text in self.0.values().filter_map(|rejection| rejection.in_words(context)) {
            if !texts.contains(&text) {
                texts.push(text);
            }
        }
        texts
    }
}

/// Says what happened and what to do; `None` when the other node has the problem.
fn in_words(why: PermanentRejection, me: &LocalNode) -> Option<String> {
    match why {
        // `epochs.rs` judges that.
        PermanentRejection::OtherEpoch(_) => None,
        // The advice below is for servers. The process of a witness says what to do.
        PermanentRejection::Removed(_)
        | PermanentRejection::UnknownKey
        | PermanentRejection::OldState
            if me.node.is_witness() =>
        {
            Some(format!("another host refuses the witness {}: {why:?}", me.name))
        }
        PermanentRejection::Removed(at) => Some(removed(me, at)),
        PermanentRejection::UnknownKey => Some(format!(
            "another host does not recognize the key of {} (fingerprint {}): either this host \
             was removed long ago, or its node.key differs from the key that `pickbox member \
             list` shows on another host. To rejoin, run `pickbox setup FOLDER --token-file FILE` \
             with a token from a host of the cluster. Without a service, start it once with --join \
             HOST:PORT --rejoin --token-file FILE",
            me.name, me.key
        )),
        PermanentRejection::Twin | PermanentRejection::Cloned => Some(format!(
            "another process with the state of {} is already connected to the cluster, so \
             this one stays disconnected: stop one of the two",
            me.name
        )),
        PermanentRejection::OldState => Some(format!(
            "another host reports that the state of {} is a copy or an old image; if other \
             hosts confirm this, this host discards its state and rejoins automatically",
            me.name
        )),
    }
}

/// The text for a node that was removed.
pub(crate) fn removed(me: &LocalNode, at: Index) -> String {
    let entry = if at == Index::ZERO { String::new() } else { format!(" at index {at}") };
    format!(
        "{} (number {}) was removed from the cluster{entry}, so its folder is no longer \
         replicated. To rejoin, run `pickbox setup FOLDER --token-file FILE` with a token from a \
         host of the cluster. Without a service, start it once with --join HOST:PORT --rejoin (add \
         --token-file FILE if that address is on another host)",
        me.name, me.node
    )
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{ClusterId, Epoch, Fingerprint, Incarnation};
    use pickbox_raft_core::members::{Member, MemberRole};
    use pickbox_support::clock;

    use super::*;
    use crate::runs::Lineage;

    fn me() -> LocalNode {
        LocalNode {
            cluster: ClusterId::default(),
            epoch: Epoch::ZERO,
            node: NodeId::new(3),
            name: "node3".to_owned(),
            address: "host:3".to_owned(),
            incarnation: Incarnation::new(9),
            lineage: Lineage::of(Incarnation::new(9)),
            key: Fingerprint::default(),
        }
    }

    /// A node that knows no leader.
    fn stand(me: &LocalNode, now: Instant) -> RejectionContext<'_> {
        RejectionContext { me, follows: false, now }
    }

    /// Fault 67: a run that members have refused because of another run sends nothing until each of
    /// them accepts it or is removed.
    #[test]
    fn a_twin_is_one_until_all_who_said_so_welcome_it() {
        let (one, two) = (NodeId::new(1), NodeId::new(2));
        let me = me();
        let context = stand(&me, clock::now());
        let mut rejections = Rejections::default();
        assert!(!rejections.has_twin());
        rejections.record(one, PermanentRejection::Twin, context);
        rejections.record(two, PermanentRejection::Twin, context);
        assert_eq!(rejections.alarms(context).len(), 1, "it is told once");
        rejections.clear(one);
        assert!(rejections.has_twin());
        let members = Members::bootstrap("node1".into(), "host:1".into(), Fingerprint::default());
        rejections.keep(&members);
        assert!(!rejections.has_twin() && rejections.alarms(context).is_empty());
    }

    /// fault 68: a node does not give up its state because of a single member. It needs a majority,
    /// or all others if there are fewer.
    #[test]
    fn a_state_is_old_if_enough_say_so() {
        let member = |id| Member {
            id: NodeId::new(id),
            name: format!("node{id}"),
            address: format!("host:{id}"),
            role: MemberRole::Voter,
            key: None,
        };
        let me = me();
        for (voters, needed) in [(2, 1), (3, 2), (4, 3), (5, 3)] {
            let members =
                Members { members: (1..=voters).map(member).collect(), ..Members::default() };
            let mut rejections = Rejections::default();
            for by in 1..voters {
                rejections.record(
                    NodeId::new(by),
                    PermanentRejection::OldState,
                    stand(&me, clock::now()),
                );
                let agree = rejections.agree_on_old_state(&members, NodeId::new(voters));
                assert_eq!(agree, by >= needed, "{by} of {voters}");
            }
        }
    }

    /// "Unknown key" is not reported at first: when two nodes join at the same time, members learn
    /// the keys within seconds. It is not reported either while this node has a leader, because
    /// then it is a member.
    #[test]
    fn who_is_about_to_be_known_is_not_told_to_join_again() {
        let (me, one, start) = (me(), NodeId::new(1), clock::now());
        let (early, late) = (stand(&me, start), stand(&me, start + KEY_LEARNED_WITHIN));
        let mut rejections = Rejections::default();
        rejections.record(one, PermanentRejection::UnknownKey, early);
        assert!(rejections.alarms(early).is_empty() && !rejections.0[&one].is_told);
        rejections.record(
            one,
            PermanentRejection::UnknownKey,
            RejectionContext { follows: true, ..late },
        );
        assert!(rejections.alarms(RejectionContext { follows: true, ..late }).is_empty());
        assert!(!rejections.0[&one].is_told);
        rejections.record(one, PermanentRejection::UnknownKey, late);
        assert!(rejections.alarms(late)[0].contains("does not recognize the key"));
        assert!(rejections.0[&one].is_told);
    }
}
