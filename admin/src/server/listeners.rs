//! The listeners for clients: TCP addresses, and a unix socket.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Instant;

use mio::net::TcpListener;
use mio::{Interest, Registry, Token};
use pickbox_raft::credentials;

use crate::server::admin_group::AdminGroup;
use crate::server::authority::Caller;
use crate::server::connection::Visitor;
use crate::server::socket_file::SocketFile;
use crate::server::stream::{Origin, Stream};

/// The token of the first listener.
pub(crate) const LISTENER_FIRST: usize = 1;
/// Most listeners.
pub(crate) const LISTENERS_MAX: usize = 8;
/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1024;

/// Why the server cannot start or go on.
#[derive(Debug)]
pub enum AdminError {
    /// The address cannot be listened on.
    Bind {
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// The unix socket cannot be made.
    Socket {
        /// Its path.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// Other hosts can reach the address, and there is no token.
    Open {
        /// The address.
        address: SocketAddr,
    },
    /// The address of an HTTP site cannot be listened on.
    Site {
        /// The name of the site.
        name: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
    /// There are too many addresses, or none.
    Count,
    /// The kernel's event queue failed.
    Poll(io::Error),
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bind { address, .. } => write!(f, "cannot listen on {address}"),
            Self::Socket { path, .. } => {
                write!(f, "cannot listen on the admin socket {}", path.display())
            }
            Self::Site { name, address, .. } => {
                write!(f, "cannot serve the {name} at {address}")
            }
            Self::Open { address } => {
                write!(f, "{address} is reachable from other hosts, so an admin token is required")
            }
            Self::Count => {
                write!(f, "the admin protocol needs 1 to {} addresses", LISTENERS_MAX - 1)
            }
            Self::Poll(_) => f.write_str("cannot poll the admin connections"),
        }
    }
}

impl std::error::Error for AdminError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Bind { source, .. }
            | Self::Socket { source, .. }
            | Self::Site { source, .. }
            | Self::Poll(source) => Some(source),
            Self::Open { .. } | Self::Count => None,
        }
    }
}

/// One listener.
#[derive(Debug)]
enum Listener {
    Tcp(TcpListener),
    Unix(SocketFile),
}

/// All listeners.
#[derive(Debug)]
pub(crate) struct Listeners {
    all: Vec<Listener>,
    addresses: Vec<SocketAddr>,
}

impl Listeners {
    /// Listens on `addresses` (port 0: any free one) and at `socket`, which is given to `group` if that exists.
    pub(crate) fn open(
        addresses: &[SocketAddr],
        socket: Option<PathBuf>,
        group: Option<&str>,
    ) -> Result<Self, AdminError> {
        if addresses.len() >= LISTENERS_MAX || addresses.is_empty() && socket.is_none() {
            return Err(AdminError::Count);
        }
        let mut listeners = Self { all: Vec::new(), addresses: Vec::new() };
        for &address in addresses {
            let (listener, local) =
                listen(address).map_err(|source| AdminError::Bind { address, source })?;
            listeners.all.push(Listener::Tcp(listener));
            listeners.addresses.push(local);
        }
        if let Some(path) = socket {
            let made = SocketFile::listen(path.clone(), group, BACKLOG);
            listeners
                .all
                .push(Listener::Unix(made.map_err(|source| AdminError::Socket { path, source })?));
        }
        Ok(listeners)
    }

    /// The TCP addresses.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Registers the listeners for events.
    pub(crate) fn register(&mut self, registry: &Registry) -> io::Result<()> {
        for (number, listener) in self.all.iter_mut().enumerate() {
            let token = Token(LISTENER_FIRST + number);
            match listener {
                Listener::Tcp(listener) => {
                    registry.register(listener, token, Interest::READABLE)?;
                }
                Listener::Unix(file) => {
                    registry.register(file.listener(), token, Interest::READABLE)?;
                }
            }
        }
        Ok(())
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Accepts the next client at a listener, and identifies it before anything of it is read.
    pub(crate) fn accept(
        &self,
        number: usize,
        admin_group: &mut AdminGroup,
        now: Instant,
    ) -> io::Result<(Stream, Visitor)> {
        match self.all.get(number) {
            Some(Listener::Tcp(listener)) => {
                let (stream, from) = listener.accept()?;
                let visitor = Visitor {
                    caller: tcp_caller(&stream, from, admin_group, now),
                    origin: Origin::Tcp(from),
                };
                Ok((Stream::Tcp(stream), visitor))
            }
            Some(Listener::Unix(file)) => {
                let stream = file.accept()?;
                let who = rustix::net::sockopt::socket_peercred(&stream);
                let caller =
                    who.map_or(Caller::Unidentified, |who| admin_group.caller(who.uid, now));
                Ok((Stream::Unix(stream), Visitor { caller, origin: Origin::Unix }))
            }
            None => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

/// Listens on an address. Also returns the address, since port 0 becomes a free one.
pub(crate) fn listen(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(address)?;
    // With mio's own backlog of 128, many clients at once would wait a second to connect.
    rustix::net::listen(&listener, BACKLOG)?;
    let local = listener.local_addr()?;
    Ok((listener, local))
}

/// Identifies a client of TCP: the kernel knows its user.
pub(crate) fn tcp_caller(
    stream: &mio::net::TcpStream,
    from: SocketAddr,
    admin_group: &mut AdminGroup,
    now: Instant,
) -> Caller {
    if !from.ip().to_canonical().is_loopback() {
        return Caller::Remote;
    }
    match credentials::peer_of(stream) {
        Ok(Some(uid)) => admin_group.caller(uid, now),
        Ok(None) => Caller::Gone,
        Err(error) => {
            log::debug!("admin=credentials error={error}");
            Caller::Unidentified
        }
    }
}
