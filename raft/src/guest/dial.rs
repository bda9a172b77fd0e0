//! The guest's side: its key, and how it connects to a node.

use std::fmt;
use std::io::{self, ErrorKind, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use pickbox_raft_core::ids::{ClusterId, Fingerprint};
use pickbox_support::clock;

use super::answer::Admission;
use super::stream::{GuestStream, SharedSocket, timed_out};
use crate::disk::RealDisk;
use crate::identity::{check_name, random_u64};
use crate::keys::{KeyError, KeyRing, NodeKey};
use crate::names::{self, HostLookup};
use crate::net::join_request::JoinRequest;
use crate::net::secured::Secured;
use crate::net::tls::{self, Pin};
use crate::token::{Token, TokenKind};

/// Time limit for connecting to one address.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// How long an attempt waits for the first look-up of a name. A later attempt gets a later answer.
const LOOKUP_MAX: Duration = Duration::from_secs(3);
/// How often it checks for that answer.
const LOOKUP_PAUSE: Duration = Duration::from_millis(10);
/// Time limit for the answer. An enrolment has to be committed first.
const ANSWER_MAX: Duration = Duration::from_secs(20);
/// Attempts at a node that closes the connection at once. It does so when too many from one address are in their
/// handshake.
const ATTEMPTS_MAX: u64 = 8;
/// The longest pause before the next attempt grows by this much each time.
const PAUSE_STEP_MS: u64 = 50;

/// The private key of a guest.
#[derive(Clone, Debug)]
pub struct GuestKey(pub(super) NodeKey);

impl GuestKey {
    /// Reads the file `node.key` in `directory`, or creates it durably. The directory is created too, with mode 700.
    /// It is locked during the call, and all that it contains must be private.
    ///
    /// # Errors
    /// When the directory or the file cannot be used, or others have access to them.
    pub fn load_or_create(directory: &Path) -> io::Result<Self> {
        let disk = RealDisk::open(directory).map_err(io::Error::other)?;
        match KeyRing::load_or_create(&disk) {
            Ok(keys) => Ok(Self(keys.current())),
            Err(KeyError::Malformed(file)) => Err(io::Error::other(format!(
                "{} does not contain a key: remove it, revoke this mirror, and start with a new mirror token",
                directory.join(file).display()
            ))),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// The fingerprint by which the cluster lists it.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        self.0.fingerprint()
    }
}

/// Why a guest has no connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DialError {
    /// No node will admit it: it was revoked, or its token or name is not valid.
    Refused(String),
    /// Another node or a later attempt may succeed.
    Unreachable(String),
}

impl fmt::Display for DialError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(reason) | Self::Unreachable(reason)) = self;
        f.write_str(reason)
    }
}

impl std::error::Error for DialError {}

/// Connects to the node at `address` (`HOST:PORT`), which must prove one of `node_keys`; put the likeliest first.
/// With `enrol`, the token adds this key to the cluster's list under that name. A key that is listed already
/// needs no token, and does not use it up.
///
/// # Errors
/// See [`DialError`].
pub fn dial(
    address: &str,
    key: &GuestKey,
    node_keys: &[Fingerprint],
    enrol: Option<(&Token, &str)>,
) -> Result<GuestStream, DialError> {
    if let Some((token, name)) = enrol {
        check_name(name).map_err(|error| DialError::Refused(error.to_string()))?;
        if token.kind() != TokenKind::Mirror {
            return Err(DialError::Refused(
                "this token is for a member, not for a mirror: create one with `pickbox token create --mirror DIR`"
                    .to_owned(),
            ));
        }
    }
    dial_as(address, key, node_keys, enrol)
}

/// Connects to the node that a token of either kind names, for a preview of its cluster.
///
/// # Errors
/// See [`DialError`]. A node of 0.3.0 refuses.
pub fn dial_for_preview(token: &Token) -> Result<GuestStream, DialError> {
    let (key, _) = NodeKey::generate().map_err(|it| DialError::Unreachable(it.to_string()))?;
    dial_as(&token.address, &GuestKey(key), &[token.key], Some((token, "")))
}

fn dial_as(
    address: &str,
    key: &GuestKey,
    node_keys: &[Fingerprint],
    enrol: Option<(&Token, &str)>,
) -> Result<GuestStream, DialError> {
    let mut attempts = 1;
    loop {
        let reason = match attempt(address, key, node_keys, enrol) {
            Ok((Admission::Welcome, stream)) => return Ok(stream),
            Ok((Admission::Refused(reason), _)) => return Err(DialError::Refused(reason)),
            Ok((Admission::Later(reason), _)) => reason,
            Err(error) if is_closed(&error) && attempts < ATTEMPTS_MAX => {
                let pause = random_u64().unwrap_or_default() % (attempts * PAUSE_STEP_MS);
                std::thread::sleep(Duration::from_millis(pause));
                attempts += 1;
                continue;
            }
            Err(error) if is_closed(&error) => "the daemon closed the connection".to_owned(),
            Err(error) => tls::in_words(&error),
        };
        return Err(DialError::Unreachable(reason));
    }
}

fn is_closed(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

fn attempt(
    address: &str,
    key: &GuestKey,
    node_keys: &[Fingerprint],
    enrol: Option<(&Token, &str)>,
) -> io::Result<(Admission, GuestStream)> {
    let pin = Pin::OneOf(node_keys.to_vec());
    let dialer = tls::dialer(&key.0, pin, vec![tls::MIRROR.to_vec()]).map_err(io::Error::other)?;
    let mut stream = GuestStream::new(Secured::new(SharedSocket::new(connect(address)?), dialer))?;
    if !stream.secured.shake_hands()? {
        return Err(timed_out());
    }
    let exporter = stream.secured.exporter().unwrap_or_default();
    let (token, name) = enrol.unzip();
    let request = JoinRequest {
        cluster: token.map_or_else(ClusterId::default, |token| token.cluster),
        token: token.map_or([0; 32], Token::public_key),
        proof: token.map_or([0; 64], |token| token.prove(&exporter, key.fingerprint())),
        name: name.unwrap_or_default().to_owned(),
        address: String::new(),
        is_witness: false,
    };
    stream.write_all(&request.encode().ok_or(ErrorKind::InvalidInput)?)?;
    stream.set_timeout(ANSWER_MAX)?;
    Ok((Admission::read(&mut stream)?, stream))
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let mut failure = io::Error::other("the name has no address");
    for to in look_up(address)? {
        match TcpStream::connect_timeout(&to, CONNECT_MAX) {
            Ok(socket) => return socket.set_nodelay(true).map(|()| socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Like a node, a guest uses the last addresses of a name while its look-ups fail.
fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    let deadline = clock::now() + LOOKUP_MAX;
    while clock::now() < deadline {
        match names::look_up(address) {
            HostLookup::Found(all) => return Ok(all),
            HostLookup::Failed(why) => return Err(io::Error::other(why)),
            HostLookup::Pending => std::thread::sleep(LOOKUP_PAUSE),
        }
    }
    Err(io::Error::other("the name server does not answer"))
}
