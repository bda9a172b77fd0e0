//! IP addresses in settings: how they are written, and which loopback addresses a daemon listens on.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

/// Connections that may wait to be accepted, as for a `TcpListener`.
const BACKLOG: i32 = 128;

const LOOPBACK_V4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const LOOPBACK_V6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

/// Parses an IP address, with or without brackets, or `localhost`.
#[must_use]
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    if text.eq_ignore_ascii_case("localhost") {
        return Some(LOOPBACK_V4);
    }
    text.trim_start_matches('[').trim_end_matches(']').parse().ok()
}

/// Parses `IP:PORT` or `localhost:PORT`. `localhost` is in the address family of `own`, this node's address.
pub(crate) fn parse_peer(text: &str, own: IpAddr) -> Option<SocketAddr> {
    let address = match text.rsplit_once(':')? {
        (host, port) if host.eq_ignore_ascii_case("localhost") => {
            let ip = if own.is_ipv6() { LOOPBACK_V6 } else { LOOPBACK_V4 };
            SocketAddr::new(ip, port.parse().ok()?)
        }
        _ => text.parse().ok()?,
    };
    (address.port() != 0).then_some(address)
}

/// The addresses for clients of a node whose peers connect to `peers`: loopback first, then `given`.
///
/// A node on IPv6 has both loopback addresses, because clients and the manual use 127.0.0.1 by default.
pub(super) fn for_clients(peers: IpAddr, given: Option<IpAddr>) -> Vec<IpAddr> {
    let loopback = match peers {
        IpAddr::V4(_) if peers.is_loopback() => vec![peers],
        IpAddr::V4(_) => vec![LOOPBACK_V4],
        IpAddr::V6(_) => vec![LOOPBACK_V6, LOOPBACK_V4],
    };
    match given {
        // This is loopback, or includes it.
        Some(ip) if ip.to_canonical().is_loopback() || ip.is_unspecified() => vec![ip],
        _ => loopback.into_iter().chain(given).collect(),
    }
}

/// The value of `given` for which [`for_clients`] returns this list, if there is one.
pub(super) fn given(for_clients: &[IpAddr]) -> Option<IpAddr> {
    for_clients.last().copied().filter(|_| for_clients != [LOOPBACK_V6, LOOPBACK_V4])
}

/// Listens on all addresses of IPv4 and IPv6, whatever `net.ipv6.bindv6only` says.
///
/// # Errors
/// If the port cannot be bound, or the host has no IPv6.
pub fn listen_on_all(port: u16) -> io::Result<TcpListener> {
    let socket =
        net::socket_with(AddressFamily::INET6, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    sockopt::set_ipv6_v6only(&socket, false)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
    net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// The host name in the value of `--host`, in lower case. `None` for `localhost`, which is an IP address here.
#[must_use]
pub fn parse_name(text: &str) -> Option<String> {
    let is_name = parse_ip(text).is_none() && pickbox_raft::address::is_host_name(text);
    is_name.then(|| text.to_ascii_lowercase())
}

/// Whether a program can listen on an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// The port can be bound.
    Free,
    /// Another socket has it.
    InUse,
    /// The host does not have the IP address.
    Missing,
}

impl Availability {
    /// Tries to listen on the address.
    #[must_use]
    pub fn of(address: SocketAddr) -> Self {
        match TcpListener::bind(address).map_err(|error| error.kind()) {
            Err(ErrorKind::AddrInUse) => Self::InUse,
            // The real attempt reports a port that is forbidden.
            Ok(_) | Err(ErrorKind::PermissionDenied) => Self::Free,
            Err(_) => Self::Missing,
        }
    }

    /// Checks only whether the host has the IP address, without touching the port.
    #[must_use]
    pub fn of_ip(address: SocketAddr) -> Self {
        Self::of(SocketAddr::new(address.ip(), 0))
    }
}

/// Of two loopback addresses, drops the one that cannot be used. Any other list stays as it is.
///
/// 127.0.0.1 is only a convenience if `::1` exists: another node may have the same port there. `::1` is kept if
/// its port is in use, so that the start fails with that error.
pub fn usable(
    addresses: &[SocketAddr],
    availability: impl Fn(SocketAddr) -> Availability,
) -> Vec<SocketAddr> {
    let unusable = match *addresses {
        [v6, v4, ..] if (v6.ip(), v4.ip()) == (LOOPBACK_V6, LOOPBACK_V4) => {
            if availability(v6) == Availability::Missing {
                Some(v6)
            } else {
                Some(v4).filter(|v4| availability(*v4) != Availability::Free)
            }
        }
        _ => None,
    };
    addresses.iter().copied().filter(|address| Some(*address) != unusable).collect()
}

#[cfg(test)]
mod tests {
    use super::Availability::{Free, InUse, Missing};
    use super::*;

    #[test]
    fn localhost_is_an_address_and_other_names_are_not() {
        assert_eq!(parse_ip("LocalHost"), Some(LOOPBACK_V4));
        assert_eq!((parse_ip("[::1]"), parse_ip("web1")), (Some(LOOPBACK_V6), None));
        let peer = |text, own| parse_peer(text, own).map(|address| address.to_string());
        assert_eq!(peer("localhost:8001", LOOPBACK_V4).unwrap(), "127.0.0.1:8001");
        assert_eq!(peer("localhost:8001", LOOPBACK_V6).unwrap(), "[::1]:8001");
        assert_eq!(peer("[fd00::1]:8001", LOOPBACK_V4).unwrap(), "[fd00::1]:8001");
        for text in ["web1:8001", "localhost", "localhost:0", "fd00::1:8001", "10.0.0.1"] {
            assert_eq!(peer(text, LOOPBACK_V4), None, "{text}");
        }
    }

    #[test]
    fn a_host_needs_only_one_of_the_loopback_addresses() {
        let all = for_clients("fd00::1".parse().unwrap(), None);
        let all: Vec<SocketAddr> = all.into_iter().map(|ip| (ip, 9001).into()).collect();
        for (v6, v4, expected) in [
            (Free, Free, vec![LOOPBACK_V6, LOOPBACK_V4]),
            (Free, Missing, vec![LOOPBACK_V6]),
            (Free, InUse, vec![LOOPBACK_V6]),
            (Missing, Free, vec![LOOPBACK_V4]),
            (Missing, InUse, vec![LOOPBACK_V4]),
            (InUse, Free, vec![LOOPBACK_V6, LOOPBACK_V4]),
        ] {
            let kept = usable(&all, |address| if address.is_ipv6() { v6 } else { v4 });
            assert_eq!(kept.iter().map(SocketAddr::ip).collect::<Vec<_>>(), expected);
        }
        assert_eq!(usable(&all[1..], |_| InUse), all[1..], "the only address is never dropped");
    }
}
