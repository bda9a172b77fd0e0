//! Which IP address a link dials next. A pure decision.
//!
//! A link goes in rounds: all addresses of the peer's name, then those that were suggested since
//! the last round. A wrong one does no harm, because only the peer can prove its key.

use std::collections::VecDeque;
use std::net::SocketAddr;

use crate::names::HostLookup;

/// Suggestions that are kept for the next round.
const SUGGESTIONS_MAX: usize = 4;

/// The addresses that a link has yet to try.
#[derive(Debug, Default)]
pub(super) struct Route {
    round: VecDeque<SocketAddr>,
    suggested: Vec<String>,
    dialed: Option<SocketAddr>,
    /// Where the peer last answered.
    reached: Option<SocketAddr>,
}

impl Route {
    /// Adds an address to the next round.
    pub(super) fn suggest(&mut self, address: &str) {
        let is_new = !self.suggested.iter().any(|known| known == address);
        if is_new && self.suggested.len() < SUGGESTIONS_MAX {
            self.suggested.push(address.to_owned());
        }
    }

    /// The next address for the peer at `address`. Each comes once for each of its `keys`.
    ///
    /// # Errors
    /// When there is none: why the look-up failed, or `None` if it has not ended.
    pub(super) fn next(
        &mut self,
        address: &str,
        keys: usize,
        look_up: impl Fn(&str) -> HostLookup,
    ) -> Result<SocketAddr, Option<String>> {
        let (mut all, failure) = match look_up(address) {
            HostLookup::Found(all) => (all, None),
            HostLookup::Pending => (Vec::new(), None),
            HostLookup::Failed(why) => (Vec::new(), Some(why)),
        };
        if self.round.is_empty() {
            all.sort_by_key(|at| Some(*at) != self.reached);
            for suggested in std::mem::take(&mut self.suggested) {
                let HostLookup::Found(mut more) = look_up(&suggested) else { continue };
                more.retain(|at| !all.contains(at));
                all.append(&mut more);
            }
            // A lone address needs no round: the link takes the keys in turn.
            let times = if all.len() > 1 { keys } else { 1 };
            self.round.extend(all.into_iter().flat_map(|at| std::iter::repeat_n(at, times)));
        }
        self.dialed = self.round.pop_front();
        self.dialed.ok_or(failure)
    }

    /// Whether this round has more addresses.
    pub(super) fn has_more(&self) -> bool {
        !self.round.is_empty()
    }

    /// The peer has answered at the last address.
    pub(super) fn arrive(&mut self) {
        *self = Self { reached: self.dialed, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_up(address: &str) -> HostLookup {
        let at = |ports: &[u16]| ports.iter().map(|port| ([192, 0, 2, 1], *port).into()).collect();
        match address {
            "peer" => HostLookup::Found(at(&[1, 2])),
            "seed" => HostLookup::Found(at(&[2, 3])),
            "slow" => HostLookup::Pending,
            _ => HostLookup::Failed("unknown".into()),
        }
    }

    fn ports(route: &mut Route, keys: usize, count: usize) -> Vec<u16> {
        (0..count).map(|_| route.next("peer", keys, look_up).unwrap().port()).collect()
    }

    #[test]
    fn every_address_is_tried_with_every_key_and_a_suggestion_once() {
        let mut route = Route::default();
        for suggested in ["slow", "seed", "seed"] {
            route.suggest(suggested);
        }
        assert_eq!(ports(&mut route, 2, 11), [1, 1, 2, 2, 3, 3, 1, 1, 2, 2, 1]);
    }

    #[test]
    fn the_address_that_answered_comes_first() {
        let mut route = Route::default();
        assert_eq!(ports(&mut route, 1, 2), [1, 2]);
        route.arrive();
        assert_eq!(ports(&mut route, 1, 3), [2, 1, 2]);
    }

    #[test]
    fn a_name_without_an_address_does_not_hold_up_a_suggestion() {
        let mut route = Route::default();
        assert_eq!(route.next("slow", 1, look_up), Err(None));
        assert_eq!(route.next("typo", 1, look_up), Err(Some("unknown".into())));
        route.suggest("seed");
        assert_eq!(route.next("slow", 1, look_up).map(|at| at.port()), Ok(2));
    }
}
