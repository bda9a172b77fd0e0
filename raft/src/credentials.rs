//! Finds the user at the other end of a local connection.
//!
//! TCP does not transmit users, but the kernel knows the owner of each socket. For a connection
//! within this host, this module asks for the *other* socket. It is identified by both addresses,
//! since several sockets may share a port. The request uses `sock_diag(7)`, or `/proc/net/tcp`
//! (proc(5)) where that is missing.
//!
//! Three cases could mislead, and are excluded:
//!
//! - When a process has closed its socket, the kernel reports uid 0. Anybody can connect, send and
//!   close before the connection is accepted. So a uid counts only together with an inode.
//! - If there is no such connection, the kernel returns a listening socket with the same port. So
//!   an answer counts only if both addresses match.
//! - Another process may connect from the same port after the first one has reset its connection.
//!   So the connection is checked again after the lookup ([`peer_of`]): while it exists, no other
//!   has the same pair of addresses.
//!
//! Only connections over the loopback device in this network namespace are examined. If a process
//! forwards a port into it (a container proxy, `ssh -L`), all its clients appear as that process's
//! user. In a user namespace, users without a number there appear as the overflow uid, mostly
//! 65534.

mod diag;
mod table;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;

use rustix::io::Errno;
use rustix::net::{getpeername, getsockname};
pub use rustix::process::Uid;

/// The two ends of a TCP connection, as seen by the wanted socket. IPv4-mapped addresses are
/// converted to IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Ends {
    /// The address of the wanted socket.
    source: SocketAddr,
    /// The address that it is connected to.
    destination: SocketAddr,
}

impl Ends {
    fn new(source: SocketAddr, destination: SocketAddr) -> Self {
        let plain =
            |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        Self { source: plain(source), destination: plain(destination) }
    }

    fn reversed(self) -> Self {
        Self { source: self.destination, destination: self.source }
    }

    fn are_local(self) -> bool {
        let same = self.source.is_ipv4() == self.destination.is_ipv4();
        same && [self.source, self.destination].iter().all(|end| end.ip().is_loopback())
    }
}

/// The kernel's information about one socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Socket {
    ends: Ends,
    /// As in the kernel's `net/tcp_states.h`.
    state: u8,
    uid: u32,
    /// 0 if no process has it open.
    inode: u64,
}

impl Socket {
    /// The user that owns it, if it is a connection and still open.
    fn owner(self) -> Option<Uid> {
        // ESTABLISHED, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK, CLOSING. A socket in SYN_SENT
        // would belong to another connection than the accepted one.
        const CONNECTED: [u8; 6] = [1, 4, 5, 8, 9, 11];
        let counts = CONNECTED.contains(&self.state) && self.inode != 0 && self.uid != u32::MAX;
        counts.then(|| Uid::from_raw(self.uid))
    }
}

/// The user at the other end of an accepted connection. Call it once after accepting, before
/// anything is read. `None` if the connection is not local or is over, or the client has already
/// closed its socket.
///
/// # Errors
/// When neither netlink nor `/proc/net/tcp` can be read. Then the user is unknown, and nothing may
/// be granted.
pub fn peer_of(stream: impl AsFd) -> io::Result<Option<Uid>> {
    peer_by(&stream, owner_of)
}

/// [`peer_of`] with a replaceable lookup. `ask` returns the owner of the socket that is connected
/// to the first address from the second.
fn peer_by(
    stream: &impl AsFd,
    ask: impl FnOnce(SocketAddr, SocketAddr) -> io::Result<Option<Uid>>,
) -> io::Result<Option<Uid>> {
    let Some(peer) = connected_to(stream)? else { return Ok(None) };
    let owner = ask(SocketAddr::try_from(getsockname(stream)?)?, peer)?;
    // While this connection exists, no other has the same pair of addresses.
    let lasts = connected_to(stream)? == Some(peer);
    Ok(owner.filter(|_| lasts))
}

/// The address that a TCP socket is connected to; `None` once the connection is over.
fn connected_to(stream: &impl AsFd) -> io::Result<Option<SocketAddr>> {
    match getpeername(stream) {
        Ok(peer) => Ok(peer.map(SocketAddr::try_from).transpose()?),
        Err(Errno::NOTCONN) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// The user whose socket is connected from `peer` to `local`, an address of this host. The caller
/// must check afterwards that the connection still exists, as [`peer_of`] does.
///
/// # Errors
/// As [`peer_of`].
pub fn owner_of(local: SocketAddr, peer: SocketAddr) -> io::Result<Option<Uid>> {
    let wanted = Ends::new(peer, local);
    if !wanted.are_local() {
        return Ok(None);
    }
    Ok(find(wanted)?.and_then(Socket::owner))
}

/// The user that listens at a loopback address, if `sock_diag` knows one. Another may listen there a
/// moment later, so this serves for advice, not for rights.
#[must_use]
pub fn listener_at(address: SocketAddr) -> Option<Uid> {
    // No connection comes from port 0.
    let ends = Some(Ends::new(address, SocketAddr::new(address.ip(), 0)))
        .filter(|ends| ends.are_local())?;
    let socket = diag::find_or_listener(ends).ok()??;
    (socket.uid != u32::MAX).then(|| Uid::from_raw(socket.uid))
}

/// The address and the user of each UDP socket on loopback that is connected to this port.
pub fn datagram_sockets_to(port: u16) -> impl Iterator<Item = (SocketAddr, Uid)> {
    table::datagram_sockets()
        .filter(move |socket| socket.ends.are_local() && socket.ends.destination.port() == port)
        .filter_map(|socket| Some((socket.ends.source, socket.owner()?)))
}

fn find(wanted: Ends) -> io::Result<Option<Socket>> {
    match diag::find(wanted) {
        Ok(Some(socket)) => return Ok(Some(socket)),
        // The answer is the same if there is no such socket and if the kernel lacks the module. Our
        // own end always exists, so a search for it tells the two apart.
        Ok(None) if diag::find(wanted.reversed())?.is_some() => return Ok(None),
        Ok(None) => {}
        Err(error) => log::debug!("credentials=sock_diag error={error}"),
    }
    table::find(wanted)
}

/// Whether this user can do anything that this process can: the same user, or root.
#[must_use]
pub fn is_self_or_root(uid: Uid) -> bool {
    uid.is_root() || uid == rustix::process::geteuid()
}

#[cfg(test)]
mod tests;
