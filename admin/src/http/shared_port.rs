//! A port that the nodes of a host share, and that none of them takes from another program.
//!
//! The node that listens also holds a Unix socket whose abstract name is made from the address. Such a name belongs to the
//! network namespace, as the port does, and ends with its process (unix(7)). So a port that is in use while its name is
//! free belongs to another program, which may only be restarting when the port becomes free.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};

use mio::net::TcpListener;

use crate::server::listeners;

/// Attempts that find the port in use and the name free before a node gives up on a port that another node had. A process
/// that ends may close the two one after the other.
const ATTEMPTS_AFTER_NODE: u8 = 2;

/// What one node knows of an address.
#[derive(Debug)]
pub(super) enum SharedPort {
    /// Another node has it, or the host lacks the address. `attempts` are left if another program seems to have it.
    Awaited { attempts: u8 },
    /// This node listens.
    Held { _name: Option<UnixDatagram> },
    /// Another program has or had it.
    Foreign,
}

impl SharedPort {
    pub(super) const NEW: Self = Self::Awaited { attempts: 1 };

    pub(super) fn is_awaited(&self) -> bool {
        matches!(self, Self::Awaited { .. })
    }

    /// Listens, if no other node does.
    pub(super) fn take(&mut self, address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
        let Self::Awaited { attempts } = *self else { return Err(ErrorKind::AddrInUse.into()) };
        let name = match claim(address) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && address.port() != 0 => {
                *self = Self::Awaited { attempts: ATTEMPTS_AFTER_NODE };
                return Err(error);
            }
            // Without the name, other nodes only take this one for another program.
            claimed => claimed.ok(),
        };
        let listened = listeners::listen(address);
        *self = match &listened {
            Ok(_) => Self::Held { _name: name },
            Err(error) if error.kind() != ErrorKind::AddrInUse => Self::Awaited { attempts },
            Err(_) if attempts > 1 => Self::Awaited { attempts: attempts - 1 },
            Err(_) => Self::Foreign,
        };
        listened
    }
}

fn claim(address: SocketAddr) -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&net::SocketAddr::from_abstract_name(format!(
        "pickbox/http/{address}"
    ))?)
}
