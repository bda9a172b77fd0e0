//! Sends requests to a running daemon, and reads its answers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::client::{Address, Target};
use pickbox_admin::files::client::{Client, FileError, request};
use pickbox_admin::node::Freshness;
use pickbox_admin::path_text::last_argument;
use pickbox_admin::token::Secret;
use pickbox_base::exit::CliError;
use pickbox_base::settings::secret_file;
use pickbox_base::text::output;
use pickbox_raft::credentials::{self, Uid};
use pickbox_types::name::RelPath;
use serde::Deserialize;

use crate::failed;

/// How long a daemon may take for one answer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(35);
/// The default address of a daemon.
pub const ADDRESS_DEFAULT: &str = "127.0.0.1:9001";
const PORT_DEFAULT: u16 = 9001;
/// How long one of the addresses of a host name may take to accept a connection.
pub(crate) const CONNECT: Duration = Duration::from_secs(3);

/// The address of the node that is asked if nothing chooses one. A daemon of 0.2.0 on an IPv6 host listens
/// only on `::1`.
pub(super) fn default_address() -> SocketAddr {
    let both = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let [v4, v6] = both.map(|ip: IpAddr| SocketAddr::new(ip, PORT_DEFAULT));
    let listens = |address| credentials::listener_at(address).is_some();
    if !listens(v4) && listens(v6) { v6 } else { v4 }
}

/// The status of one node.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_status(target: impl Into<Target>) -> Result<StatusReport, CliError> {
    with_client(target, |client| client.status(PATIENCE))
}

/// Makes requests with a client that does not retry.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn with_client<T>(
    target: impl Into<Target>,
    work: impl FnOnce(&mut Client) -> Result<T, FileError>,
) -> Result<T, CliError> {
    let target = target.into();
    let mut client = Client::new(vec![target.clone()]);
    client.patience = Duration::ZERO;
    work(&mut client).map_err(|error| failed(&target, error))
}

/// The form of standard output.
#[derive(Clone, Copy, Debug)]
pub enum Output {
    /// Text for people.
    People,
    /// JSON for programs.
    Json,
}

impl From<bool> for Output {
    fn from(json: bool) -> Self {
        if json { Self::Json } else { Self::People }
    }
}

/// A path as the last argument of a request line.
#[must_use]
pub fn path_argument(path: &RelPath) -> String {
    last_argument(&path.to_string())
}

/// The beginning of a request that reads.
#[must_use]
pub fn read_prefix(freshness: Freshness) -> &'static str {
    match freshness {
        Freshness::Fresh => "",
        Freshness::Local => "LOCAL ",
    }
}

/// How current an answer must be, by the flag `--local`.
#[must_use]
pub fn freshness(local: bool) -> Freshness {
    if local { Freshness::Local } else { Freshness::Fresh }
}

/// The node that `--addr` names, and the token of `--token-file`.
///
/// # Errors
/// If the address is not valid, or the token cannot be read.
pub fn target(addr: &str, token_file: Option<&Path>) -> Result<Target, CliError> {
    let address = match addr.strip_prefix("unix:") {
        Some(path) => Address::Unix(path.into()),
        None if addr == ADDRESS_DEFAULT => {
            let address = default_address();
            if let Some(warning) = credentials::listener_at(address).and_then(stranger_warning) {
                output::say(warning);
            }
            Address::Tcp(address)
        }
        None => Address::Tcp(resolve(addr)?),
    };
    Ok(Target { address, token: token(token_file)? })
}

/// Whether the daemon runs on this host.
#[must_use]
pub fn is_on_this_host(target: &Target) -> bool {
    match &target.address {
        Address::Unix(_) => true,
        Address::Tcp(address) => address.ip().is_loopback(),
    }
}

/// The token in the file of `--token-file`.
pub(super) fn token(file: Option<&Path>) -> Result<Option<Secret>, CliError> {
    let read = |path: &Path| {
        Secret::new(&secret_file::read(path)?).map_err(|error| secret_file::bad(path, error))
    };
    file.map(read).transpose()
}

/// Whether an account belongs to a person. Lower numbers belong to services (`UID_MIN`, login.defs(5)).
pub(super) fn is_person(uid: Uid) -> bool {
    uid.as_raw() >= 1000
}

/// A warning if another person runs the daemon at the default address: any user may take that port.
fn stranger_warning(uid: Uid) -> Option<String> {
    (is_person(uid) && !credentials::is_self_or_root(uid)).then(|| {
        format!(
            "Warning: the program at {ADDRESS_DEFAULT} belongs to another user (uid {uid}), who receives what \
             this command sends. To be sure that you reach your node, pass --addr unix:STATE-DIR/admin.sock."
        )
    })
}

/// The address behind `HOST:PORT`. If the host has several, as `localhost` often has, it is the first one that
/// accepts a connection.
///
/// # Errors
/// If the text names no address.
pub fn resolve(text: &str) -> Result<SocketAddr, CliError> {
    let all: Vec<SocketAddr> = text.to_socket_addrs().map_or_default(Iterator::collect);
    let accepts = |address: &&SocketAddr| {
        all.len() == 1 || TcpStream::connect_timeout(address, CONNECT).is_ok()
    };
    let fallback = || all.iter().find(|address| address.is_ipv4()).or(all.first());
    all.iter().find(accepts).or_else(fallback).copied().ok_or_else(|| {
        let shown = text.escape_debug();
        CliError::Usage(format!(
            "'{shown}' is not an address, or its host is unknown. Pass HOST:PORT, such as {ADDRESS_DEFAULT} or \
             [::1]:{PORT_DEFAULT}, or unix:PATH. To choose a folder by its name, pass --folder NAME."
        ))
    })
}

/// Sends a request and returns its answer. An `ERROR` is returned as an error.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn ask(target: impl Into<Target>, line: &str) -> Result<String, CliError> {
    ask_within(target, line, PATIENCE)
}

/// Like [`ask`], for requests that may take this long.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn ask_within(
    target: impl Into<Target>,
    line: &str,
    patience: Duration,
) -> Result<String, CliError> {
    let target = target.into();
    request(&target, line, patience).map_err(|error| failed(&target, error))
}

/// Sends a request and returns what follows the `OK` of its answer.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn ask_ok(target: impl Into<Target>, line: &str) -> Result<String, CliError> {
    ok_of(&ask(target, line)?)
}

/// What follows the `OK` of this answer.
pub(crate) fn ok_of(answer: &str) -> Result<String, CliError> {
    match answer.strip_prefix("OK ") {
        Some(rest) => Ok(rest.to_owned()),
        None => Err(CliError::Answer(answer.chars().take(80).collect())),
    }
}

/// Reads the JSON of an answer.
///
/// # Errors
/// If it does not have the expected form.
pub fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, CliError> {
    serde_json::from_str(json).map_err(|error| CliError::Answer(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_is_the_loopback_address_that_listens() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(resolve(&format!("localhost:{}", address.port())).unwrap(), address);
    }

    #[test]
    fn only_the_daemon_of_another_person_is_warned_of() {
        let me = rustix::process::geteuid().as_raw();
        let warns = |uid| stranger_warning(Uid::from_raw(uid)).is_some();
        assert_eq!([0, 999, me, me + 1000].map(warns), [false, false, false, true]);
    }
}
