//! Members whose addresses have changed: how they find each other, and how the log learns of it.
//!
//! A change of the list needs a majority, which may be out of reach at the listed addresses. So a
//! node without a leader also dials the addresses in its settings, and those at which its peers
//! reach the others. It recognises members by their keys. One connection between two is enough,
//! because the greeting has the dialer's address. With a leader, each node lists its own address.

use std::time::{Duration, Instant};

use pickbox_raft_core::event::Change;
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::members::Members;
use pickbox_support::clock;

use super::Consensus;
use super::membership_requests::{RequestedAction, Requester};
use crate::address;
use crate::net::backoff::LogLimiter;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks without a leader before the search begins. An ordinary election is over by then.
const CHECKS_BEFORE_SEARCH: u32 = 2;

/// The state of the search.
#[derive(Debug, Default)]
pub(super) struct Moves {
    seeds: Vec<String>,
    next_check: Option<Instant>,
    /// Checks in a row that found no leader.
    leaderless: u32,
    /// For refusals to list this node's address.
    pub(super) refusals: LogLimiter,
}

impl Consensus {
    /// Names addresses at which members may be, for times when no leader can be reached.
    pub fn search_at(&mut self, seeds: Vec<String>) {
        self.moves.seeds = seeds;
    }

    /// Searches for members, or lists this node's address, if that is due.
    pub(super) fn follow_moves(&mut self) {
        let now = clock::now();
        if self.moves.next_check.is_some_and(|next| now < next) {
            return;
        }
        self.moves.next_check = Some(now + CHECK_INTERVAL);
        if self.core.leader().is_some() {
            self.moves.leaderless = 0;
            return self.update_own_address();
        }
        self.moves.leaderless = self.moves.leaderless.saturating_add(1);
        if self.is_searching() {
            for seed in &self.moves.seeds {
                self.transport.links_mut().suggest_to_all(seed);
            }
            self.ask_for_peers();
        }
    }

    fn is_searching(&self) -> bool {
        self.moves.leaderless > CHECKS_BEFORE_SEARCH
    }

    /// Takes the addresses in a peer's list as suggestions.
    pub(super) fn note_addresses(&mut self, members: &Members) {
        if self.is_searching() {
            for member in members.peers() {
                self.transport.links_mut().suggest(member.id, &member.address);
            }
        }
    }

    /// Puts the addresses at which this node reaches the members into a list for a peer.
    pub(super) fn correct_addresses(&self, members: &mut Members) {
        for member in &mut members.members {
            if let Some(address) = self.transport.reached_at(member.id) {
                address.clone_into(&mut member.address);
            }
        }
    }

    /// Announces this node's address if the list of members has an old one.
    pub(super) fn update_own_address(&mut self) {
        if self.core.leader().is_none() || self.requests.is_announcing_address() {
            return;
        }
        let (id, own) = (self.core.id(), &self.transport.me().address);
        let is_elsewhere = |id| self.transport.reached_at(id).is_some_and(|at| at != own);
        if let Some(address) = address_to_list(self.core.members(), (id, own), is_elsewhere) {
            let change = Change::Readdress { id, address };
            self.submit_request(Requester::ThisNode, RequestedAction::Change(change));
        }
    }
}

/// The address that the member `id`, which is at `own`, asks to be listed with.
///
/// No two members may have the same one, so members that have swapped addresses would wait for each
/// other. They first move to another spelling of the new address, which frees the old one.
fn address_to_list(
    members: &Members,
    (id, own): (NodeId, &str),
    is_elsewhere: impl Fn(NodeId) -> bool,
) -> Option<String> {
    let listed = &members.get(id)?.address;
    let holder = members.members.iter().find(|member| member.id != id && member.address == own);
    let wanted = match holder {
        Some(holder) if is_elsewhere(holder.id) => address::respelled(own)?,
        _ => own.to_owned(),
    };
    (*listed != wanted).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use pickbox_raft_core::ids::Index;
    use proptest::prelude::*;

    use super::*;
    use crate::net::tests::rig::{members, node};

    fn at(port: u16) -> SocketAddr {
        ([192, 0, 2, 1], port).into()
    }

    proptest! {
        #[test]
        fn any_permutation_of_addresses_reaches_the_list(
            ports in Just((1..=6).collect::<Vec<u16>>()).prop_shuffle(),
        ) {
            let mut list = members(&[1, 2, 3, 4, 5].map(at));
            let moved: Vec<String> = ports.iter().take(5).map(|port| at(*port).to_string()).collect();
            for (number, own) in (1..).zip(&moved).cycle().take(2 * moved.len()) {
                let id = node(number);
                if let Some(address) = address_to_list(&list, (id, own), |_| true) {
                    let change = Change::Readdress { id, address };
                    list = list.changed(&change, Index::new(1), |_| true).unwrap().members;
                }
            }
            let listed: Vec<String> = list.members.into_iter().map(|member| member.address).collect();
            prop_assert_eq!(listed, moved);
        }
    }
}
