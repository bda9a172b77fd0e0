//! Creates the parts of the log. Nothing runs yet: the caller starts the threads.

use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::AtomicBool;
use std::{fmt, io};

use crossbeam_channel::Receiver;
use mio::Poll;
use pickbox_raft_core::event::LogOp;
use pickbox_raft_core::ids::{ClusterId, Epoch, Incarnation, Index, LogPosition, NodeId};
use pickbox_raft_core::limits::{ByteLimits, ENTRY_BYTES_MAX, INFLIGHT_BYTES_MAX};
use pickbox_raft_core::members::Members;
use pickbox_raft_core::time::Time;
use pickbox_raft_core::{Config, Core, CoreEvent, Restored};
use pickbox_support::clock;
use pickbox_support::terminal::shell_word;

use crate::api::Delivery;
use crate::bulk::{Bulk, BulkEvent, BulkHandle};
use crate::consensus::epochs::EpochWatch;
use crate::consensus::port::LogPort;
use crate::consensus::{Consensus, ConsensusParts, Handle};
use crate::disk::{Disk, DiskError};
use crate::identity::{self, Identity, IdentityError};
use crate::join::{self, JoinError, JoinOptions, Joined, Seed};
use crate::keys::{KeyError, KeyRing};
use crate::log_writer::LogWriter;
use crate::net::acceptor::HandshakeAcceptor;
use crate::net::transport::{self, Transport};
use crate::net::trust::{Logged, Trust};
use crate::net::waker::Waker;
use crate::net::{LocalNode, Runs, Vouched};
use crate::token::Token;
use crate::trace::Tracer;
use crate::wal::{self, Wal, WalError};
use crate::{roster, runs, superseded, witness};

/// Keeps in memory only what may be in flight, and hands over two full entries at a time. A slower
/// peer gets its entries from the page cache.
const LIMITS: ByteLimits = ByteLimits {
    recent_bytes: INFLIGHT_BYTES_MAX,
    apply_bytes: 2 * ENTRY_BYTES_MAX,
    ..ByteLimits::USUAL
};

/// How a node without state begins. A node with state ignores this and continues.
#[derive(Clone, Debug)]
pub enum Start {
    /// Fail: state is expected.
    Existing,
    /// Begin a new cluster, as its only member.
    Bootstrap,
    /// Join the cluster of these members.
    Join {
        /// The members to ask.
        seeds: Vec<Seed>,
        /// The join token, if one is needed.
        token: Option<Token>,
        /// The only cluster that may admit the node, or zeros for any.
        cluster: ClusterId,
    },
    /// Begin as this member: the cluster has already admitted it, but it has no state yet.
    Joined(Joined),
}

/// What [`open`] needs.
#[derive(Debug)]
pub struct Options<'a, D> {
    /// The state directory.
    pub disk: D,
    /// The socket that accepts peers; see [`listen`].
    pub listener: TcpListener,
    /// The keys of this node: see [`KeyRing::load_or_create`].
    pub keys: KeyRing,
    /// The name of this node.
    pub name: String,
    /// Where peers reach it, `HOST:PORT`.
    pub address: String,
    /// How to begin without state.
    pub start: Start,
    /// The last position that the state machine has applied durably. Zero without state.
    pub applied: LogPosition,
    /// The members as of `applied`, if the state machine got its state from a peer.
    pub installed: Option<Members>,
    /// The newest run of each member that the state machine has seen in the log.
    pub runs: Runs,
    /// Records each step of the core, if set.
    pub trace: Option<Tracer>,
    /// Set this to stop waiting for a join.
    pub cancelled: &'a AtomicBool,
}

/// The parts of a log that is ready to run.
#[derive(Debug)]
pub struct Parts<D: Disk> {
    /// The body of the thread `consensus`.
    pub consensus: Consensus,
    /// The body of the thread `log-writer`. Ends after `consensus`.
    pub log_writer: LogWriter<D>,
    /// The body of the thread `gate`. Ends after `consensus`.
    pub gate: HandshakeAcceptor,
    /// The body of the thread `bulk`. Ends after `consensus`.
    pub bulk: Bulk,
    /// Commands to the log.
    pub handle: Handle,
    /// Messages from the log.
    pub deliveries: Receiver<Delivery>,
    /// Sends file contents to peers.
    pub bulk_handle: BulkHandle,
    /// File contents from peers.
    pub bulk_events: Receiver<BulkEvent>,
    /// The identity of this node.
    pub me: LocalNode,
}

/// Why a log cannot be opened.
#[derive(Debug)]
pub enum Error {
    /// Cannot listen on the address.
    Listen {
        /// Which.
        address: SocketAddr,
        /// Why.
        source: io::Error,
    },
    /// There is no state, and [`Start::Existing`] was given.
    NoState,
    /// The state belongs to another node.
    OtherName {
        /// The name it has.
        found: String,
        /// The name that was asked for.
        wanted: String,
    },
    /// The identity cannot be read or stored.
    Identity(IdentityError),
    /// There is no key, or it cannot be read.
    Key(KeyError),
    /// The log cannot be read or made.
    Wal(WalError),
    /// Durable bytes of the log have changed. This node must not act as the member that it was; it
    /// has to join again.
    Rot {
        /// What was found.
        source: WalError,
        /// The members, as far as the log could be read.
        members: Box<Members>,
    },
    /// The state machine is ahead of the log. Entries are delivered only when they are durable, so
    /// the log has lost some, or is an older copy.
    LogBehind {
        /// The last index that the state machine has applied.
        applied: Index,
        /// The last entry of the log.
        last: Index,
    },
    /// The cluster did not admit this node.
    Join(JoinError),
    /// The disk of the state directory failed.
    Disk(DiskError),
    /// The kernel refuses a poll, a socket or random bytes.
    Kernel(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Listen { address, source }
                if source.kind() == io::ErrorKind::AddrNotAvailable =>
            {
                write!(
                    f,
                    "cannot listen at {address} (--host must be an address of this host; use \
                     --advertise for an address that is forwarded to it; if the address of this \
                     host has changed, set host to the new one or to a host name)"
                )
            }
            Self::Listen { address, .. } => write!(f, "cannot listen at {address}"),
            Self::NoState => write!(
                f,
                "this host has no state yet: pass --bootstrap to create a cluster, or --join \
                 to join one"
            ),
            Self::OtherName { found, wanted } => {
                write!(
                    f,
                    "the state directory belongs to the node {found:?}, not {wanted:?}: pass \
                     --node-id {}, or use another folder",
                    shell_word(found)
                )
            }
            Self::Identity(error) => error.fmt(f),
            Self::Key(error) => error.fmt(f),
            Self::Wal(error) | Self::Rot { source: error, .. } => error.fmt(f),
            Self::Disk(error) => error.fmt(f),
            Self::LogBehind { applied, last } => {
                write!(
                    f,
                    "the replicated log has lost entries: it ends at entry {last}, but entry \
                     {applied} was already applied"
                )
            }
            Self::Join(error) => write!(f, "cannot join: {error}"),
            Self::Kernel(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Listen { source, .. } | Self::Kernel(source) => Some(source),
            Self::Identity(error) => error.source(),
            Self::Key(error) => error.source(),
            Self::Wal(error) | Self::Rot { source: error, .. } => error.source(),
            Self::Disk(error) => error.source(),
            _ => None,
        }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        Self::Kernel(error)
    }
}

impl From<IdentityError> for Error {
    fn from(error: IdentityError) -> Self {
        Self::Identity(error)
    }
}

impl From<KeyError> for Error {
    fn from(error: KeyError) -> Self {
        Self::Key(error)
    }
}

impl From<DiskError> for Error {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<WalError> for Error {
    fn from(error: WalError) -> Self {
        Self::Wal(error)
    }
}

/// Opens the socket that accepts peers.
///
/// # Errors
/// When the address is in use, or does not belong to this host.
pub fn listen(address: SocketAddr) -> Result<TcpListener, Error> {
    TcpListener::bind(address).map_err(|source| Error::Listen { address, source })
}

/// Reads the state from disk, or creates a new one, and returns the bodies of the threads. If this
/// node joins a cluster, waits until it is admitted.
///
/// # Errors
/// See [`Error`].
pub fn open<D: Disk + Clone>(options: Options<'_, D>) -> Result<Parts<D>, Error> {
    let (identity, wal, restored) = recall_or_begin(&options)?;
    let incarnation = Incarnation::new(identity::random_u64()?.max(1));
    let opened = options.runs.get(&identity.node).copied();
    let lineage = runs::begin(&options.disk, incarnation, opened).map_err(Error::Disk)?;
    let last = restored.last().index;
    // A witness has no state machine, and needs no entry that its log has dropped.
    let applied = if identity.node.is_witness() { restored.base() } else { options.applied };
    if applied.index > last && options.installed.is_none() {
        return Err(Error::LogBehind { applied: applied.index, last });
    }
    let config = Config { limits: LIMITS, ..Config::new(identity.node, identity::random_u64()?) };
    let core = Core::new(config, restored, applied.index, Time::default());
    let needs_reset = is_log_outdated(&core, applied);
    let logged = Logged {
        in_force: (core.members(), core.members_index()),
        committed: (core.committed_members(), core.commit()),
    };
    let trust = Trust::new(logged, roster::load(&options.disk)?);
    settle_key(&options, &trust, identity.node)?;
    let me = LocalNode {
        cluster: identity.cluster,
        epoch: identity.epoch,
        node: identity.node,
        name: identity.name,
        address: options.address,
        incarnation,
        lineage,
        key: options.keys.current().fingerprint(),
    };
    let bulk = Bulk::open(me.clone(), options.keys.clone())?;
    let poll = Poll::new()?;
    let waker = Waker::new(poll.registry(), transport::WAKER)?;
    let of = (me.cluster, me.epoch);
    let (gate, acceptor_handle) =
        HandshakeAcceptor::open(options.listener, &options.keys, of, waker.clone())?;
    let transport = Transport::new(
        (poll, waker.clone()),
        (me.clone(), options.keys.clone()),
        (trust, options.runs),
        (acceptor_handle, bulk.control),
    );
    let (handle, commands) = Handle::new(waker.clone());
    let later = superseded::load(&options.disk, me.epoch)?;
    let (log, jobs, events) = LogPort::new();
    let log_writer = LogWriter::new(wal, jobs, events, Box::new(move || waker.wake()));
    let parts = ConsensusParts {
        core,
        origin: clock::now(),
        transport,
        commands,
        awaits_progress: handle.awaits_progress.clone(),
        epochs: EpochWatch::new(me.epoch, later, handle.superseded.clone()),
        log,
        applied: applied.index,
        tracer: options.trace,
    };
    let (mut consensus, deliveries) = Consensus::new(parts);
    if let Some(members) = options.installed.filter(|_| needs_reset) {
        consensus.step(CoreEvent::StateInstalled { at: applied, members });
    }
    Ok(Parts {
        consensus,
        log_writer,
        gate,
        bulk: bulk.bulk,
        handle,
        deliveries,
        bulk_handle: bulk.handle,
        bulk_events: bulk.events,
        me,
    })
}

/// Whether a crash has kept the log from being reset to an installed state. It then ends before that state, or has
/// stale entries in its place.
fn is_log_outdated(core: &Core, state: LogPosition) -> bool {
    state.index > core.last().index
        || core.term_at(state.index).is_some_and(|term| term != state.term)
}

/// Finishes a change of the key that was interrupted: the list of members says which key is in force.
fn settle_key<D: Disk>(
    options: &Options<'_, D>,
    trust: &Trust,
    me: NodeId,
) -> Result<(), KeyError> {
    if let Some(key) = trust.newest().members.get(me).and_then(|me| me.key)
        && options.keys.is_listed(key)
    {
        options.keys.settle(&options.disk)?;
    }
    Ok(())
}

fn recall_or_begin<D: Disk + Clone>(
    options: &Options<'_, D>,
) -> Result<(Identity, Wal<D>, Restored), Error> {
    identity::check_name(&options.name)?;
    let Some(identity) = Identity::load(&options.disk)? else {
        return begin(options);
    };
    let wal_options = wal_options(identity.node)?;
    if identity.name != options.name {
        let (found, wanted) = (identity.name, options.name.clone());
        return Err(Error::OtherName { found, wanted });
    }
    if !matches!(options.start, Start::Existing) {
        log::info!("this host already has state, so it neither creates nor joins a cluster");
    }
    let mut restored = Restored::default();
    match Wal::open(options.disk.clone(), wal_options, &mut |op| restored.replay(op)) {
        Ok(wal) => Ok((identity, wal, restored)),
        Err(source) if source.is_rot() => {
            Err(Error::Rot { source, members: Box::new(restored.members().clone()) })
        }
        Err(error) => Err(error.into()),
    }
}

/// Creates the state of a new node: first the log, and the identity last.
fn begin<D: Disk + Clone>(options: &Options<'_, D>) -> Result<(Identity, Wal<D>, Restored), Error> {
    let (name, address) = (options.name.clone(), options.address.clone());
    let (identity, members) = match &options.start {
        Start::Existing => return Err(Error::NoState),
        Start::Bootstrap => {
            let cluster = identity::random_cluster_id()?;
            let key = options.keys.current().fingerprint();
            let members = Members::bootstrap(name.clone(), address, key);
            // An interrupted join may have left the members of another cluster.
            roster::store(&options.disk, &Vouched { at: Index::ZERO, members: members.clone() })?;
            let (epoch, node) = (Epoch::ZERO, Members::FOUNDER);
            (Identity { cluster, epoch, node, name }, members)
        }
        Start::Join { seeds, token, cluster } => {
            let asked = JoinOptions {
                seeds: seeds.clone(),
                cluster: *cluster,
                keys: options.keys.clone(),
                token: token.clone(),
                name: name.clone(),
                address,
            };
            let joined = join::join(&asked, options.cancelled).map_err(Error::Join)?;
            roster::store(&options.disk, &joined.peers)?;
            as_joined(&joined, name)
        }
        Start::Joined(joined) => {
            roster::store(&options.disk, &joined.peers)?;
            as_joined(joined, name)
        }
    };
    let first = LogOp::Reset { at: LogPosition::default(), members };
    let mut restored = Restored::default();
    restored.replay(&first).map_err(io::Error::other)?;
    let mut wal = Wal::create(options.disk.clone(), wal_options(identity.node)?)?;
    wal.commit([first])?;
    identity.store(&options.disk)?;
    log::info!("new state: cluster={} node={}", identity.cluster, identity.node);
    Ok((identity, wal, restored))
}

fn wal_options(node: NodeId) -> io::Result<wal::Options> {
    let usual = wal::Options::new(identity::random_u64()?);
    let segment_bytes =
        if node.is_witness() { witness::SEGMENT_BYTES } else { usual.segment_bytes };
    Ok(wal::Options { segment_bytes, ..usual })
}

/// The log starts without members, which arrive with its entries. Until then the node trusts the
/// members from the join reply.
fn as_joined(joined: &Joined, name: String) -> (Identity, Members) {
    let Joined { cluster, epoch, node, .. } = *joined;
    (Identity { cluster, epoch, node, name }, Members::default())
}
