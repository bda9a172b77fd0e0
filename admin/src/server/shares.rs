//! Limits the requests of users without full rights, so that they use up nothing that other clients need.

use std::collections::BTreeMap;

use mio::Token;

use crate::protocol::node::Request;
use crate::server::authority::{Caller, Need};
use crate::server::limits::SHARED_REQUESTS_MAX;

/// A request of a user without full rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    uid: u32,
    /// Each right has places of its own, so that watches leave room for flushes.
    pub(crate) need: Need,
    /// The command, if it is `FLUSH`, `WAIT` or `ONCE`.
    pub(crate) word: &'static str,
}

impl Share {
    /// `None` if the request is not limited here: its client has full rights, or it only asks for the status.
    pub(crate) fn of(caller: Caller, request: &Request) -> Option<Self> {
        let (Caller::Reader(uid) | Caller::Stranger(uid)) = caller else { return None };
        let need = match request.needs() {
            Need::Nothing | Need::Local => return None,
            Need::Barrier => Need::Barrier,
            Need::Job => Need::Job,
            // The steps of a file command were allowed with the command.
            Need::Read | Need::Trust => Need::Read,
        };
        let word = match request {
            Request::Flush { .. } => "FLUSH",
            Request::Wait { .. } => "WAIT",
            _ => "ONCE",
        };
        Some(Self { uid: uid.as_raw(), need, word })
    }
}

/// The limited requests that the node works on, even if their clients are gone.
#[derive(Debug, Default)]
pub(crate) struct Shares(BTreeMap<Token, Share>);

impl Shares {
    /// Takes a place, unless the user has as many as are still free. So one user gets half of them at most, and
    /// the next one half of the rest.
    pub(crate) fn take(&mut self, token: Token, share: Share) -> bool {
        let places = || self.0.values().filter(|other| other.need == share.need);
        let own = places().filter(|other| other.uid == share.uid).count();
        let has_room = own + places().count() < SHARED_REQUESTS_MAX;
        if has_room {
            self.0.insert(token, share);
        }
        has_room
    }

    /// Frees the place of an answered request, if it had one.
    pub(crate) fn release(&mut self, token: Token) -> Option<Share> {
        self.0.remove(&token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_gets_half_of_the_places_that_are_left() {
        let (mut shares, mut tokens) = (Shares::default(), (0..).map(Token));
        let mut fill = |shares: &mut Shares, uid, need| {
            let share = Share { uid, need, word: "WAIT" };
            tokens.by_ref().take_while(|token| shares.take(*token, share)).count()
        };
        let got: Vec<usize> = (0..9).map(|uid| fill(&mut shares, uid, Need::Barrier)).collect();
        assert_eq!(got, [64, 32, 16, 8, 4, 2, 1, 1, 0]);
        assert_eq!(fill(&mut shares, 0, Need::Read), 64, "reads have their own places");
        assert!(shares.release(Token(0)).is_some());
        assert_eq!(fill(&mut shares, 9, Need::Barrier), 1);
    }
}
