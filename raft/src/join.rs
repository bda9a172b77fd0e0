//! How a node joins a cluster: it asks any member, follows redirections to the leader, and waits.
//!
//! This blocks, because the node has nothing else to do yet. Its own listener must be bound before,
//! because the leader connects to it as soon as the change is committed.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::{ClusterId, Epoch, Fingerprint, LogPosition, NodeId, Term};
use pickbox_raft_core::members::Member;
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;
use serde::{Deserialize, Serialize};

use crate::identity::Identity;
use crate::keys::KeyRing;
use crate::names::{self, HostLookup};
use crate::net::Vouched;
use crate::net::frame::{Frame, FrameKind, Parser, Phase};
use crate::net::hello::{self, HandshakeRefusal, Hello, JoinReply, LogStatus, Purpose, Welcome};
use crate::net::join_request::JoinRequest;
use crate::net::link::HANDSHAKE_MAX;
use crate::net::secured::Secured;
use crate::net::tls::{self, Pin};
use crate::runs::Lineage;
use crate::token::{Token, TokenKind};
use crate::{address, credentials};

/// Time limit for connecting.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Time limit for looking up a host name: enough for a resolver to turn to its third server.
const LOOKUP_MAX: Duration = Duration::from_secs(15);
/// Time limit for an answer. The change has to be committed first.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The longest delay until a cancellation is noticed.
const LISTEN: Duration = Duration::from_millis(100);
/// Pauses between attempts.
const WAIT_MIN: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(2);
/// How often a waiting node logs that it waits.
const TELL_EVERY: Duration = Duration::from_secs(30);
/// Redirections followed without a pause.
const REDIRECTS_MAX: u32 = 3;
/// By default the admin port is this far above the port for peers.
const ADMIN_PORT_ABOVE: u16 = 1000;
/// By default the port for metrics is this far below the port for peers.
const MONITOR_PORT_BELOW: u16 = 2000;
/// Attempts at a member that refuses the token: it may learn of the token soon.
const REFUSALS_MAX: u32 = 5;
/// The end of the leader's answer if the member of that name is connected. Released versions send no
/// code for this case, so the words must stay.
pub(crate) const STOP_IT_FIRST: &str = "stop that node first, or choose another name";

/// The settings for joining a cluster.
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// Members to ask, in turn.
    pub seeds: Vec<Seed>,
    /// The only cluster that may admit this node, or zeros for any. With a token it is that of the
    /// token.
    pub cluster: ClusterId,
    /// The keys of this node.
    pub keys: KeyRing,
    /// The join token, if one is needed.
    pub token: Option<Token>,
    /// The name of this node.
    pub name: String,
    /// Where peers will reach it.
    pub address: String,
}

/// A member that can be asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// Its address, `HOST:PORT`.
    pub address: String,
    /// The key that it must prove. If `None`, it must prove the key in the join token, or run on
    /// this host as this user or root.
    pub key: Option<Fingerprint>,
}

/// The result of joining.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// Of which cluster.
    pub cluster: ClusterId,
    /// The epoch of the cluster.
    pub epoch: Epoch,
    /// The number of this node.
    pub node: NodeId,
    /// The members, including this node.
    pub peers: Vouched,
}

/// Why a node cannot join.
#[derive(Debug, PartialEq, Eq)]
pub enum JoinError {
    /// Not an address of the form `HOST:PORT`.
    Address(String),
    /// It is not known which key the node at this address must prove.
    Unverified(String),
    /// The name or address is invalid or belongs to another member. Has the member's text.
    Taken(String),
    /// The member at this address refuses this node.
    Refused {
        /// The address.
        address: String,
        /// The reason that it gave.
        reason: String,
    },
    /// The member at this address belongs to another cluster than the one that may admit this node.
    WrongCluster {
        /// The address.
        address: String,
        /// The cluster of that member.
        cluster: ClusterId,
    },
    /// The address answers, but is not a port for peers.
    OtherPort(SocketAddr),
    /// This node would be listed with a loopback address, though the cluster is on other hosts. Has the address from
    /// which it reaches them.
    Loopback(IpAddr),
    /// No member's address is known.
    NobodyToAsk,
    /// The caller cancelled it.
    Cancelled,
}

impl JoinError {
    /// Whether the leader hears from a member with the name of this node.
    #[must_use]
    pub fn is_name_connected(&self) -> bool {
        matches!(self, Self::Taken(text) if text.ends_with(STOP_IT_FIRST))
    }

    /// Whether the cluster knows no valid token like that of this node.
    #[must_use]
    pub fn is_token_refused(&self) -> bool {
        let spent = HandshakeRefusal::NotAdmitted.to_string();
        matches!(self, Self::Taken(reason) | Self::Refused { reason, .. } if *reason == spent)
    }
}

impl std::fmt::Display for JoinError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(address) => {
                write!(f, "{address:?} is not an address of the form HOST:PORT")
            }
            Self::Unverified(address) => write!(
                f,
                "the daemon at {address} runs on another host or as another user, so a join \
                 token is required: run `pickbox token create` on a host of the cluster, save its output \
                 in a file on this host, and start with --join {} --token-file FILE",
                shell_word(address)
            ),
            Self::Taken(text) => f.write_str(text),
            Self::Refused { address, reason } => {
                write!(f, "{address} refused the request: {reason}")
            }
            Self::WrongCluster { address, cluster } => write!(
                f,
                "{address} refused the request: {}. This host's state, folder or join token \
                 belongs to another cluster. To use the folder with the cluster at that \
                 address, move this host's state directory away, if it has one, and start \
                 once with --accept-folder",
                HandshakeRefusal::WrongCluster { ours: *cluster }
            ),
            Self::OtherPort(at) => {
                write!(f, "{at} answers, but is not the peer port of a daemon")?;
                f.write_str(": `pickbox member list` shows the addresses of all hosts")?;
                // The answer does not show which of its other ports this is.
                let of_admin = at.port().checked_sub(ADMIN_PORT_ABOVE).filter(|port| *port > 0);
                let of_metrics = at.port().checked_add(MONITOR_PORT_BELOW);
                let named = [("admin port", of_admin), ("metrics port", of_metrics)];
                for (what, port) in named {
                    let Some(port) = port else { continue };
                    let at = shell_word(SocketAddr::new(at.ip(), port).to_string());
                    write!(
                        f,
                        ". If this is the {what} and the ports are the defaults, pass --join {at}"
                    )?;
                }
                Ok(())
            }
            Self::Loopback(own) => write!(
                f,
                "this host listens on loopback only, where other hosts cannot reach it: add --host {own}. The join \
                 token is still valid"
            ),
            Self::NobodyToAsk => f.write_str("no host is known to send the join request to"),
            Self::Cancelled => f.write_str("the daemon was stopped before the host had joined"),
        }
    }
}

impl std::error::Error for JoinError {}

/// Why one attempt failed.
#[derive(Debug)]
enum Failure {
    /// A later attempt may succeed.
    Passing(String),
    /// The member refuses this node, but may not know the newest list.
    Refused(String),
    /// No attempt can succeed.
    Final(JoinError),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Passing(error.to_string())
    }
}

/// Joins a cluster: asks until the change is committed, without a time limit.
///
/// # Errors
/// When it is refused for good, or `cancelled` became true.
pub fn join(options: &JoinOptions, cancelled: &AtomicBool) -> Result<Joined, JoinError> {
    for seed in &options.seeds {
        check(&seed.address)?;
    }
    let mut seeds = options.seeds.iter().cycle();
    let mut target = seeds.next().cloned().ok_or(JoinError::NobodyToAsk)?;
    let mut wait = WAIT_MIN;
    let (mut redirects, mut refusals) = (0, 0);
    let (mut told, mut again) = (String::new(), clock::now());
    let mut uses = uses_of(options);
    loop {
        let answer = ask_with_each(&mut uses, &target, options, cancelled);
        let check = match answer {
            Err(Failure::Passing(_)) => {
                "check that pickboxd is running there, that this is its --port, and that no \
                 firewall blocks it"
            }
            Err(_) => {
                "if this host was a member before, check that its folder is mounted at the same path"
            }
            Ok(_) => "if this lasts, run `pickbox status` on that host",
        };
        let reason = match answer {
            Ok(JoinReply::Joined { cluster, epoch, node, peers }) => {
                return Ok(Joined { cluster, epoch, node, peers });
            }
            Ok(JoinReply::Taken(text)) | Err(Failure::Final(JoinError::Taken(text))) => {
                return Err(JoinError::Taken(text));
            }
            Ok(JoinReply::NotLeader(Some((address, key)))) if redirects < REDIRECTS_MAX => {
                redirects += 1;
                target = Seed { address, key: Some(key) };
                continue;
            }
            Ok(JoinReply::NotLeader(_)) => "there is no leader".to_owned(),
            Ok(JoinReply::Standing(_) | JoinReply::Dismissed) => "unexpected answer".to_owned(),
            Ok(JoinReply::Later) => "another membership change is in progress".to_owned(),
            Err(Failure::Passing(reason)) => reason,
            Err(Failure::Refused(reason)) if refusals < REFUSALS_MAX => {
                refusals += 1;
                reason
            }
            Err(Failure::Refused(reason)) => {
                return Err(JoinError::Refused { address: target.address, reason });
            }
            // Another node may use this address now, and another seed may belong to the cluster.
            Err(Failure::Final(JoinError::Refused { reason, .. })) if options.seeds.len() > 1 => {
                reason
            }
            Err(Failure::Final(
                error @ (JoinError::WrongCluster { .. } | JoinError::OtherPort(_)),
            )) if options.seeds.len() > 1 => error.to_string(),
            Err(Failure::Final(error)) => return Err(error),
        };
        if told != reason || clock::now() >= again {
            log::warn!(
                "waiting to join: address={} reason=\"{reason}\" check=\"{check}\"",
                target.address
            );
            (told, again) = (reason, clock::now() + TELL_EVERY);
        }
        pause(wait, cancelled)?;
        wait = wait.saturating_mul(2).min(WAIT_MAX);
        redirects = 0;
        if let Some(next) = seeds.next() {
            target.clone_from(next);
        }
    }
}

/// Shows the members again and again that this clone still runs, so that they report it. Calls `on_round`
/// each time, and returns when `cancelled` is true.
pub fn announce_clone(options: &JoinOptions, cancelled: &AtomicBool, on_round: impl Fn()) {
    loop {
        on_round();
        for seed in &options.seeds {
            if let Err(failure) = send_clone_notice(seed, options, cancelled) {
                log::debug!(
                    "event=clone_notice_failed address={} reason={failure:?}",
                    seed.address
                );
            }
        }
        if pause(WAIT_MAX, cancelled).is_err() {
            return;
        }
    }
}

fn send_clone_notice(
    seed: &Seed,
    options: &JoinOptions,
    cancelled: &AtomicBool,
) -> Result<(), Failure> {
    let Some(key) = seed.key else { return Ok(()) };
    let security = (&options.keys, Pin::OneOf(vec![key]), tls::of_members());
    let mut connection = BlockingConnection::dial(&seed.address, security, cancelled)?;
    let protocol = connection.secured.agreed().ok_or_else(malformed)?;
    // The key shows whose clone this is.
    let hello = Hello {
        protocol: protocol.number(),
        cluster: options.cluster,
        epoch: Epoch::ZERO,
        from: NodeId::default(),
        name: options.name.clone(),
        address: options.address.clone(),
        to: NodeId::default(),
        lineage: Lineage::default(),
        purpose: Purpose::CloneNotice,
    };
    connection.send(hello::encode_greeting(FrameKind::Hello, &hello, protocol))?;
    connection.receive(clock::now() + HANDSHAKE_MAX)?;
    Ok(())
}

/// Asks a member for its status, on behalf of the stopped node `me`.
///
/// If the member's cluster was founded anew without `me`, the answer has only its epoch. The other values
/// are then those known here.
///
/// # Errors
/// When the address is invalid, nothing answers there, or it is another node.
pub fn survey(member: &Member, me: &Identity, keys: &KeyRing) -> Result<LogStatus, SurveyError> {
    check(&member.address)?;
    match exchange(member, me, keys, Purpose::Survey) {
        Ok(JoinReply::Standing(log_status)) => Ok(log_status),
        Ok(_) => Err(SurveyError::Silent("unexpected answer".to_owned())),
        Err(Failure::Passing(reason) | Failure::Refused(reason)) => {
            Err(SurveyError::Silent(reason))
        }
        Err(Failure::Final(error)) => Err(error.into()),
    }
}

/// Makes a witness leave the cluster for good, on behalf of the stopped server `me`, which is about to found the cluster
/// anew. Otherwise a lost server could return, and be a majority of the former cluster with the witness. It can be
/// repeated.
///
/// # Errors
/// When the witness cannot be asked, follows a leader, or cannot write to its disk.
pub fn dismiss(witness: &Member, me: &Identity, keys: &KeyRing) -> Result<(), SurveyError> {
    check(&witness.address)?;
    let reason = match exchange(witness, me, keys, Purpose::Dismissal) {
        Ok(JoinReply::Dismissed) => return Ok(()),
        Ok(JoinReply::Standing(LogStatus { leader: Some(_), .. })) => {
            "it follows a leader, so the majority is not lost"
        }
        // It has proved its key, so it must not pass for one that is lost.
        Ok(JoinReply::Standing(_)) | Err(Failure::Refused(_)) => {
            "it does not count this host as a member"
        }
        Ok(_) => "it cannot write to its disk",
        Err(Failure::Passing(reason)) => return Err(SurveyError::Silent(reason)),
        Err(Failure::Final(error)) => return Err(error.into()),
    };
    Err(JoinError::Refused { address: witness.address.clone(), reason: reason.to_owned() }.into())
}

/// Makes one request of a stopped node, and returns the answer.
fn exchange(
    member: &Member,
    me: &Identity,
    keys: &KeyRing,
    purpose: Purpose,
) -> Result<JoinReply, Failure> {
    let never = AtomicBool::new(false);
    let key =
        member.key.ok_or_else(|| Failure::Passing("the member has never connected".to_owned()))?;
    let pin = Pin::OneOf(vec![key]);
    let mut connection =
        BlockingConnection::dial(&member.address, (keys, pin, tls::of_members()), &never)?;
    let protocol = connection.secured.agreed().ok_or_else(malformed)?;
    let hello = Hello {
        protocol: protocol.number(),
        cluster: me.cluster,
        epoch: me.epoch,
        from: me.node,
        name: me.name.clone(),
        address: String::new(),
        to: member.id,
        lineage: Lineage::default(),
        purpose,
    };
    connection.send(hello::encode_greeting(FrameKind::Hello, &hello, protocol))?;
    match connection.receive(clock::now() + HANDSHAKE_MAX)? {
        (FrameKind::Welcome, payload)
            if hello::decode_greeting::<Welcome>(&payload, protocol).is_some() => {}
        (_, payload) => {
            return match hello::decode::<HandshakeRefusal>(&payload) {
                Some(HandshakeRefusal::Removed { epoch, .. }) => {
                    Ok(JoinReply::Standing(LogStatus {
                        cluster: me.cluster,
                        epoch,
                        node: member.id,
                        name: member.name.clone(),
                        term: Term::ZERO,
                        last: LogPosition::default(),
                        commit: LogPosition::default().index,
                        leader: None,
                    }))
                }
                refusal => {
                    let refusal = refusal.unwrap_or(HandshakeRefusal::Malformed);
                    Err(Failure::Refused(format!("refused: {refusal}")))
                }
            };
        }
    }
    connection.parser.enter(Phase::AwaitJoined);
    let (_, payload) = connection.receive(clock::now() + HANDSHAKE_MAX)?;
    hello::decode(&payload).ok_or_else(|| Failure::Passing("unexpected answer".to_owned()))
}

/// Why a node's status is unknown.
#[derive(Debug, PartialEq, Eq)]
pub enum SurveyError {
    /// It does not answer. Has the reason.
    Silent(String),
    /// It cannot be asked, or refuses to answer.
    Refused(JoinError),
}

impl From<JoinError> for SurveyError {
    fn from(error: JoinError) -> Self {
        Self::Refused(error)
    }
}

impl std::fmt::Display for SurveyError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Silent(reason) => f.write_str(reason),
            Self::Refused(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SurveyError {}

fn check(address: &str) -> Result<(), JoinError> {
    let is_address = address::literal(address).is_some() || address::named(address).is_some();
    if is_address { Ok(()) } else { Err(JoinError::Address(address.to_owned())) }
}

/// Waits for the IP addresses of `HOST:PORT`.
fn look_up(address: &str, cancelled: &AtomicBool) -> Result<Vec<SocketAddr>, Failure> {
    check(address).map_err(Failure::Final)?;
    let deadline = clock::now() + LOOKUP_MAX;
    while clock::now() < deadline {
        match names::look_up(address) {
            HostLookup::Found(all) => return Ok(all),
            HostLookup::Failed(why) => return Err(Failure::Passing(why)),
            HostLookup::Pending => pause(LISTEN, cancelled).map_err(Failure::Final)?,
        }
    }
    Err(Failure::Passing("the name server does not answer".to_owned()))
}

/// Waits between two steps of a join.
///
/// # Errors
/// When the join is cancelled meanwhile.
pub fn pause(wait: Duration, cancelled: &AtomicBool) -> Result<(), JoinError> {
    let until = clock::now() + wait;
    loop {
        if cancelled.load(Ordering::SeqCst) {
            return Err(JoinError::Cancelled);
        }
        let left = until.saturating_duration_since(clock::now());
        if left.is_zero() {
            return Ok(());
        }
        std::thread::sleep(left.min(LISTEN));
    }
}

/// The uses of the join token. Each node begins with another, so that few try the same.
fn uses_of(options: &JoinOptions) -> Vec<Token> {
    let mut uses = options.token.as_ref().map_or_default(Token::single_uses);
    let [first, ..] = options.keys.current().fingerprint().0;
    let first = usize::from(first).checked_rem(uses.len()).unwrap_or_default();
    uses.rotate_left(first);
    uses
}

/// Asks one member with each use of the token, until one is not refused. That one stays the first: an attempt whose
/// answer was lost must not spend another.
fn ask_with_each(
    uses: &mut [Token],
    seed: &Seed,
    options: &JoinOptions,
    cancelled: &AtomicBool,
) -> Result<JoinReply, Failure> {
    let spent = HandshakeRefusal::NotAdmitted.to_string();
    for _ in 1..uses.len() {
        match ask(seed, options, uses.first(), cancelled) {
            Ok(JoinReply::Taken(why)) | Err(Failure::Refused(why)) if why == spent => {
                uses.rotate_left(1);
            }
            answer => return answer,
        }
    }
    ask(seed, options, uses.first(), cancelled)
}

/// The cluster of whatever node is at this address. It is asked to admit a node of a cluster that does not exist, and
/// every release names its own cluster in the refusal. The node's key is not checked.
///
/// # Errors
/// Why there is no such answer, in words.
pub fn cluster_at(address: SocketAddr, keys: &KeyRing) -> Result<ClusterId, String> {
    let never = AtomicBool::new(false);
    let asked = || {
        let dialing = (keys, Pin::Any, tls::of_joiners());
        let mut connection = BlockingConnection::dial(&address.to_string(), dialing, &never)?;
        let request = JoinRequest {
            cluster: ClusterId([u8::MAX; 16]),
            token: [0; 32],
            proof: [0; 64],
            name: "new-node".to_owned(),
            address: address.to_string(),
            is_witness: false,
        };
        connection.write(&[&request.encode().ok_or_else(malformed)?])?;
        let (kind, payload) = connection.receive(clock::now() + HANDSHAKE_MAX)?;
        match hello::decode(&payload).filter(|_| kind == FrameKind::Refused) {
            Some(HandshakeRefusal::WrongCluster { ours }) => Ok(ours),
            _ => Err(malformed()),
        }
    };
    asked().map_err(|failure| match failure {
        Failure::Passing(reason) | Failure::Refused(reason) => reason,
        Failure::Final(error) => error.to_string(),
    })
}

/// Whether the node that created a token answers at this address. A node can join only through that one, since the
/// token vouches for no other key.
#[must_use]
pub fn is_issuer_at(address: SocketAddr, token: &Token, keys: &KeyRing) -> bool {
    let dialing = (keys, Pin::OneOf(vec![token.key]), tls::of_joiners());
    BlockingConnection::dial_at(address, dialing, &AtomicBool::new(false)).is_ok()
}

/// One attempt at one member.
fn ask(
    seed: &Seed,
    options: &JoinOptions,
    token: Option<&Token>,
    cancelled: &AtomicBool,
) -> Result<JoinReply, Failure> {
    let key = seed.key.or(token.map(|token| token.key));
    let pin = key.map_or(Pin::Any, |key| Pin::OneOf(vec![key]));
    let mut connection = BlockingConnection::dial(
        &seed.address,
        (&options.keys, pin, tls::of_joiners()),
        cancelled,
    )?;
    if key.is_none() && !connection.is_of_this_user() {
        return Err(Failure::Final(JoinError::Unverified(seed.address.clone())));
    }
    let socket = &connection.secured.socket;
    let (own, member) = (socket.local_addr()?.ip(), socket.peer_addr()?.ip());
    let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    let is_elsewhere = own != member && !is_loopback(member);
    if is_elsewhere && address::literal(&options.address).is_some_and(|at| is_loopback(at.ip())) {
        return Err(Failure::Final(JoinError::Loopback(own)));
    }
    let mine = options.keys.current().fingerprint();
    let exporter = connection.secured.exporter().ok_or_else(malformed)?;
    let request = JoinRequest {
        cluster: token.map_or(options.cluster, |token| token.cluster),
        token: token.map_or([0; 32], Token::public_key),
        proof: token.map_or([0; 64], |token| token.prove(&exporter, mine)),
        name: options.name.clone(),
        address: options.address.clone(),
        is_witness: token.is_some_and(|token| token.kind() == TokenKind::Witness),
    };
    let request = request.encode().ok_or_else(|| {
        Failure::Final(JoinError::Taken("the name or address is too long".to_owned()))
    })?;
    connection.write(&[&request])?;
    let (kind, payload) = connection.receive(clock::now() + ANSWER_MAX)?;
    if kind == FrameKind::Joined {
        return hello::decode(&payload).ok_or_else(malformed);
    }
    match hello::decode::<HandshakeRefusal>(&payload).ok_or_else(malformed)? {
        HandshakeRefusal::NotAdmitted => {
            Err(Failure::Refused(HandshakeRefusal::NotAdmitted.to_string()))
        }
        HandshakeRefusal::WrongCluster { ours } => {
            let address = seed.address.clone();
            Err(Failure::Final(JoinError::WrongCluster { address, cluster: ours }))
        }
        refusal => {
            let (address, reason) = (seed.address.clone(), refusal.to_string());
            Err(Failure::Final(JoinError::Refused { address, reason }))
        }
    }
}

fn malformed() -> Failure {
    Failure::Passing("malformed answer".to_owned())
}

/// A blocking connection.
struct BlockingConnection<'a> {
    secured: Secured<TcpStream>,
    parser: Parser,
    cancelled: &'a AtomicBool,
}

impl<'a> BlockingConnection<'a> {
    /// Connects to the first of the host's addresses at which the TLS handshake succeeds.
    fn dial(
        address: &str,
        (keys, pin, alpn): (&KeyRing, Pin, Vec<Vec<u8>>),
        cancelled: &'a AtomicBool,
    ) -> Result<Self, Failure> {
        let mut outcome = Err(malformed());
        for to in look_up(address, cancelled)? {
            outcome = Self::dial_at(to, (keys, pin.clone(), alpn.clone()), cancelled);
            if matches!(outcome, Ok(_) | Err(Failure::Final(JoinError::Cancelled))) {
                break;
            }
        }
        outcome
    }

    /// Connects and completes the TLS handshake.
    fn dial_at(
        to: SocketAddr,
        (keys, pin, alpn): (&KeyRing, Pin, Vec<Vec<u8>>),
        cancelled: &'a AtomicBool,
    ) -> Result<Self, Failure> {
        let socket = TcpStream::connect_timeout(&to, CONNECT_MAX)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(LISTEN))?;
        socket.set_write_timeout(Some(CONNECT_MAX))?;
        let is_joiner = alpn == tls::of_joiners();
        let awaited = if is_joiner { Phase::AwaitJoined } else { Phase::AwaitWelcome };
        let dialer = tls::dialer(&keys.current(), pin, alpn).map_err(io::Error::other)?;
        let parser = Parser::new(awaited);
        let mut connection = Self { secured: Secured::new(socket, dialer), parser, cancelled };
        let deadline = clock::now() + HANDSHAKE_MAX;
        let failed = |error: io::Error| {
            if tls::is_foreign(&error) {
                Failure::Final(JoinError::OtherPort(to))
            } else {
                Failure::Passing(tls::in_words(&error))
            }
        };
        while !connection.secured.shake_hands().map_err(failed)? {
            connection.go_on_until(deadline)?;
        }
        Ok(connection)
    }

    /// Whether the other end runs on this host as this user or root, who can read this node's key
    /// and folder anyway.
    fn is_of_this_user(&self) -> bool {
        let peer = credentials::peer_of(&self.secured.socket);
        matches!(peer, Ok(Some(uid)) if credentials::is_self_or_root(uid))
    }

    fn go_on_until(&self, deadline: Instant) -> Result<(), Failure> {
        if self.cancelled.load(Ordering::SeqCst) {
            return Err(Failure::Final(JoinError::Cancelled));
        }
        if clock::now() >= deadline {
            return Err(Failure::Passing("no answer in time".to_owned()));
        }
        Ok(())
    }

    fn send(&mut self, frame: Option<Frame>) -> Result<(), Failure> {
        let frame = frame.ok_or_else(malformed)?;
        self.write(&[&frame.header, &frame.payload])
    }

    fn write(&mut self, parts: &[&[u8]]) -> Result<(), Failure> {
        let bytes = parts.concat();
        let taken = self.secured.write_vectored(&[io::IoSlice::new(&bytes)])?;
        if taken < bytes.len() {
            return Err(Failure::Passing("the message is too long".to_owned()));
        }
        Ok(())
    }

    /// Waits for one frame.
    fn receive(&mut self, deadline: Instant) -> Result<(FrameKind, Vec<u8>), Failure> {
        loop {
            let frame = self.parser.next_frame().map_err(|e| Failure::Passing(e.to_string()))?;
            if let Some(frame) = frame {
                return Ok(frame);
            }
            match self.parser.fill(|buffer| self.secured.read_into(buffer)) {
                Ok(0) => {
                    return Err(Failure::Passing(
                        "the connection was closed without an answer".to_owned(),
                    ));
                }
                Ok(_) => {}
                Err(error) if is_pause(&error) => self.go_on_until(deadline)?,
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn is_pause(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted)
}
