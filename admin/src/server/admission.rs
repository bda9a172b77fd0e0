//! Decides who gets a connection when there are many: pure functions.
//!
//! - Clients with full rights always get one; others are closed for them.
//! - No other user of this host has more than a quarter of the connections, so that no user can keep out
//!   another.
//! - Clients that have not sent the token yet have a few seconds and few connections. At the limit the one that
//!   was silent longest is closed, since a client that knows the token sends it at once.

use std::net::IpAddr;
use std::time::Instant;

use mio::Token;

use crate::server::authority::Caller;
use crate::server::limits::{Limits, REMOTE_MAX, REMOTE_OF_ADDRESS_MAX};
use crate::server::stream::Origin;
use crate::server::token::network;

/// The quota that a connection counts for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionQuota {
    /// None: the client has full rights.
    Trusted,
    /// That of a user of this host.
    User(u32),
    /// That of all unidentified clients on this host.
    Unknown,
    /// That of a remote address, or of its network.
    Elsewhere(IpAddr),
}

impl ConnectionQuota {
    pub(crate) fn of(caller: Caller, origin: Origin) -> Self {
        match (caller, origin) {
            (Caller::Own(_) | Caller::Member(_) | Caller::Token, _) => Self::Trusted,
            (Caller::Reader(uid) | Caller::Stranger(uid), _) => Self::User(uid.as_raw()),
            (Caller::Remote, Origin::Tcp(from)) => Self::Elsewhere(network(from.ip())),
            (Caller::Gone | Caller::Unidentified | Caller::Remote, _) => Self::Unknown,
        }
    }
}

/// An open connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionSlot {
    pub(crate) token: Token,
    pub(crate) quota: ConnectionQuota,
    /// When its client last did something.
    pub(crate) last_active: Instant,
    /// Whether it waits for nothing but its client.
    pub(crate) is_idle: bool,
}

/// Where a new connection goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// There is room.
    Free,
    /// This one is closed for it.
    InPlaceOf(Token),
    /// There is no room.
    None,
}

/// Finds room for a new connection.
pub(crate) fn find(
    slots: &[ConnectionSlot],
    new: ConnectionQuota,
    limits: &Limits,
    now: Instant,
) -> Admission {
    let is_full = slots.len() >= limits.connections_max;
    let evictable = |slot: &&ConnectionSlot| {
        let silent = now.saturating_duration_since(slot.last_active);
        slot.is_idle && silent >= limits.evict_after
    };
    let others = || slots.iter().filter(|slot| slot.quota != ConnectionQuota::Trusted);
    match new {
        ConnectionQuota::Trusted if is_full => {
            let stranger = others().min_by_key(|slot| (!slot.is_idle, slot.last_active));
            in_place_of(stranger.or_else(|| oldest(slots.iter().filter(evictable))))
        }
        ConnectionQuota::Trusted => Admission::Free,
        ConnectionQuota::User(_) | ConnectionQuota::Unknown => {
            let own = || slots.iter().filter(|slot| slot.quota == new);
            if own().count() >= limits.connections_max.div_ceil(4) {
                in_place_of(oldest(own().filter(evictable)))
            } else if is_full {
                in_place_of(oldest(others().filter(evictable)))
            } else {
                Admission::Free
            }
        }
        ConnectionQuota::Elsewhere(_) => {
            let own = || slots.iter().filter(|slot| slot.quota == new);
            let all =
                || slots.iter().filter(|slot| matches!(slot.quota, ConnectionQuota::Elsewhere(_)));
            if own().count() >= REMOTE_OF_ADDRESS_MAX {
                in_place_of(oldest(own()))
            } else if all().count() >= REMOTE_MAX {
                in_place_of(oldest(all()))
            } else if is_full {
                in_place_of(oldest(others().filter(evictable)))
            } else {
                Admission::Free
            }
        }
    }
}

/// The connection to close when the system has no descriptor left.
pub(crate) fn longest_idle(slots: &[ConnectionSlot]) -> Option<Token> {
    let idle = slots.iter().filter(|slot| slot.is_idle);
    let first = idle.min_by_key(|slot| (slot.quota == ConnectionQuota::Trusted, slot.last_active));
    first.map(|slot| slot.token)
}

fn oldest<'a>(slots: impl Iterator<Item = &'a ConnectionSlot>) -> Option<&'a ConnectionSlot> {
    slots.min_by_key(|slot| slot.last_active)
}

fn in_place_of(slot: Option<&ConnectionSlot>) -> Admission {
    slot.map_or(Admission::None, |slot| Admission::InPlaceOf(slot.token))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pickbox_support::clock;

    use super::*;

    const ELSEWHERE: ConnectionQuota =
        ConnectionQuota::Elsewhere(IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1)));

    /// Slots with these quotas, the first one being the longest silent; all idle.
    fn slots(quotas: &[ConnectionQuota], now: Instant) -> Vec<ConnectionSlot> {
        let silent = (1..=quotas.len()).rev();
        let silent = silent.map(|count| Duration::from_secs(10) * u32::try_from(count).unwrap());
        let all = quotas.iter().zip(silent).enumerate();
        all.map(|(number, (&quota, silent))| ConnectionSlot {
            token: Token(number),
            quota,
            last_active: now.checked_sub(silent).unwrap(),
            is_idle: true,
        })
        .collect()
    }

    fn limits(connections_max: usize) -> Limits {
        Limits { connections_max, evict_after: Duration::from_secs(2), ..Limits::default() }
    }

    /// Source: fault 88.
    #[test]
    fn a_user_has_a_quarter_of_the_connections() {
        let now = clock::now() + Duration::from_hours(1);
        let one = ConnectionQuota::User(1000);
        let mut all = slots(&[one, one], now);
        assert_eq!(find(&all, one, &limits(8), now), Admission::InPlaceOf(Token(0)));
        assert_eq!(find(&all, ConnectionQuota::User(1001), &limits(8), now), Admission::Free);
        assert_eq!(find(&all, ConnectionQuota::Unknown, &limits(8), now), Admission::Free);
        for slot in &mut all {
            slot.last_active = now;
        }
        assert_eq!(find(&all, one, &limits(8), now), Admission::None, "both were just here");
        assert_eq!(
            find(&all, ConnectionQuota::Trusted, &limits(2), now),
            Admission::InPlaceOf(Token(0))
        );
    }

    /// Source: fault 88: whom the folder is entrusted to always finds room.
    #[test]
    fn strangers_give_way_to_the_trusted() {
        let now = clock::now() + Duration::from_hours(1);
        let (trusted, user) = (ConnectionQuota::Trusted, ConnectionQuota::User(1000));
        let mut all = slots(&[trusted, user, ELSEWHERE, ConnectionQuota::Unknown], now);
        assert_eq!(find(&all, trusted, &limits(4), now), Admission::InPlaceOf(Token(1)));
        // One that the node works for goes last, but it goes.
        all[1].is_idle = false;
        assert_eq!(find(&all, trusted, &limits(4), now), Admission::InPlaceOf(Token(2)));
        all[2].is_idle = false;
        all[3].is_idle = false;
        assert_eq!(find(&all, trusted, &limits(4), now), Admission::InPlaceOf(Token(1)));
        let among = slots(&[trusted; 4], now);
        assert_eq!(find(&among, trusted, &limits(4), now), Admission::InPlaceOf(Token(0)));
        assert_eq!(
            find(&among, user, &limits(4), now),
            Admission::None,
            "they do not give way to others"
        );
        assert_eq!(find(&among, ELSEWHERE, &limits(4), now), Admission::None);
    }

    #[test]
    fn who_has_said_no_token_gives_way_to_the_next() {
        let now = clock::now() + Duration::from_hours(1);
        let mut all = slots(&[ELSEWHERE; REMOTE_OF_ADDRESS_MAX], now);
        for slot in &mut all {
            slot.last_active = now;
        }
        assert_eq!(find(&all, ELSEWHERE, &limits(1024), now), Admission::InPlaceOf(Token(0)));
        let address = |number: usize| {
            ConnectionQuota::Elsewhere(IpAddr::V4(u32::try_from(number).unwrap().into()))
        };
        let many: Vec<ConnectionQuota> = (0..REMOTE_MAX).map(address).collect();
        let all = slots(&many, now);
        assert_eq!(find(&all, ELSEWHERE, &limits(1024), now), Admission::InPlaceOf(Token(0)));
        assert_eq!(find(&all, ConnectionQuota::Trusted, &limits(1024), now), Admission::Free);
    }

    #[test]
    fn without_descriptors_the_longest_silent_stranger_goes() {
        let now = clock::now() + Duration::from_hours(1);
        let (trusted, user) = (ConnectionQuota::Trusted, ConnectionQuota::User(1000));
        assert_eq!(longest_idle(&slots(&[trusted, user, user], now)), Some(Token(1)));
        assert_eq!(longest_idle(&slots(&[trusted, trusted], now)), Some(Token(0)));
        assert_eq!(longest_idle(&[]), None);
    }
}
