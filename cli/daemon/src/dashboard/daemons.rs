//! The daemons that share a dashboard, and the rights of a visitor at each.
//!
//! The sandbox hides the settings and processes of other daemons. So each one keeps a UDP socket from its admin
//! address to the dashboard's port. Nothing is ever sent: the kernel's table of sockets is the list, and it names the
//! user of each.

use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_base::exit::CliError;
use pickbox_client::ask::ask_within;
use pickbox_raft::credentials::{self, Uid};
use serde::Serialize;

/// The user of the daemons that `pickbox setup` creates.
const SERVICE_USER: &str = "pickbox";
/// How long a daemon may take to name the rights of a user. One that hangs must not hold up the page for long.
const RIGHTS_WITHIN: Duration = Duration::from_secs(3);

/// The daemons of this host that have the same dashboard port.
#[derive(Debug)]
pub(super) struct HostDaemons {
    own: SocketAddr,
    port: u16,
    service_user: Option<Uid>,
    _entry: Option<UdpSocket>,
}

impl HostDaemons {
    /// Enters this daemon in the list, for as long as the value lives.
    pub(super) fn join(own: SocketAddr, port: u16) -> Self {
        let entry = UdpSocket::bind(own).and_then(|it| it.connect((own.ip(), port)).map(|()| it));
        if let Err(error) = &entry {
            log::warn!(
                "http=unlisted address={own} error=\"{error}\": this UDP port cannot be used, so the dashboard \
                 shows this folder only while this daemon serves it"
            );
        }
        let service_user = pickbox_admin::user_number(SERVICE_USER);
        Self { own, port, service_user, _entry: entry.ok() }
    }

    /// Their admin addresses, this daemon's first.
    pub(super) fn list(&self) -> Vec<SocketAddr> {
        let is_trusted =
            |user| credentials::is_self_or_root(user) || Some(user) == self.service_user;
        // A program of any other user could grant rights, and then leave its port to a real daemon.
        let others: BTreeSet<SocketAddr> = credentials::datagram_sockets_to(self.port)
            .filter(|(address, user)| *address != self.own && is_trusted(*user))
            .map(|(address, _)| address)
            .filter(|address| credentials::listener_at(*address).is_some_and(is_trusted))
            .collect();
        [self.own].into_iter().chain(others).collect()
    }

    /// The daemon that a request names, or else this one. No other address is ever contacted.
    pub(super) fn checked(&self, named: Option<SocketAddr>) -> Result<SocketAddr, CliError> {
        let address = named.unwrap_or(self.own);
        if address == self.own || self.list().contains(&address) {
            return Ok(address);
        }
        let text = format!("No daemon of this dashboard is running at {address}.");
        Err(CliError::Refused { code: Code::NotFound, text })
    }
}

/// What a visitor may do in one folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Rights {
    /// See figures, without names of files.
    None,
    /// Read every file and its history.
    Read,
    /// Also change them.
    Full,
}

impl Rights {
    /// The rights that a daemon gives both to this user and to this process.
    pub(super) fn of(user: Option<Uid>, daemon: SocketAddr) -> Result<Self, CliError> {
        let Some(user) = user else { return Ok(Self::None) };
        let answer = ask_within(daemon, &format!("RIGHTS {}", user.as_raw()), RIGHTS_WITHIN)?;
        Ok(match answer.as_str() {
            "OK full" => Self::Full,
            "OK read" => Self::Read,
            _ => Self::None,
        })
    }

    /// The message for a visitor who lacks these rights.
    pub(super) fn denial(self) -> &'static str {
        if self == Self::Full {
            "Only root, the daemon's user and the folder's admin group may change this folder. Open the page \
             as one of them, directly or through `ssh -L`."
        } else {
            "Only root, the daemon's user and the folder's reader and admin groups may see its files. Open the \
             page as one of them, directly or through `ssh -L`."
        }
    }
}
