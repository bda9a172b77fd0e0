//! The mirror's connection to one node at a time: enrolment, the choice of a node, and the requests.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use pickbox_admin::mirror::{
    Changed, Chunk, Client, Error, FeedRefusal, FilePart, Hello, ListedEntry, NodeAddress,
    OrderQuery, OrderedChange, TopState, UntrackedFile,
};
use pickbox_base::exit::CliError;
use pickbox_checkout::{CopyFailure, Feed, ListedPart, Supplier, TreePosition, WantedEntry};
use pickbox_raft::guest::{DialError, GuestKey, GuestStream, dial};
use pickbox_raft::names;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::owner::AccountMapping;
use pickbox_types::past::Depth;
use pickbox_types::record::Body;

use crate::failure::MirrorFailure;
use crate::state::{KnownCluster, MirrorStateDirectory};

/// How long a node may be silent during a transfer.
const TRANSFER_PATIENCE: Duration = Duration::from_secs(30);
/// How long it may be silent when it is asked for the next tree.
const NEXT_PATIENCE: Duration = Duration::from_secs(10);
/// How often the list of nodes is read again.
const HELLO_EVERY: Duration = Duration::from_secs(10);
/// Of more changes in one step, the order is not asked for.
const ORDERED_MAX: usize = 1_000_000;

#[derive(Debug)]
struct NodeConnection {
    client: Client<GuestStream>,
    address: String,
    greeted: Instant,
}

#[derive(Debug)]
pub(super) struct Uplink {
    state: MirrorStateDirectory,
    key: GuestKey,
    known: KnownCluster,
    token: Option<Token>,
    name: String,
    connection: Option<NodeConnection>,
    /// The address of the last connection, also after its end.
    last_address: String,
    /// Counts the attempts, and so chooses the next node.
    turn: usize,
    /// Tells this process from one on another host that has the same key.
    run: u64,
}

impl Uplink {
    pub(super) fn new(
        state: MirrorStateDirectory,
        known: KnownCluster,
        token: Option<Token>,
        name: String,
    ) -> Result<Self, CliError> {
        let key = state.key()?;
        // Mirrors spread over the nodes by their keys.
        let turn = key.fingerprint().0.first().copied().map_or(0, usize::from);
        Ok(Self {
            state,
            key,
            known,
            token,
            name,
            connection: None,
            last_address: String::new(),
            turn,
            run: RandomState::new().hash_one(clock::wall()),
        })
    }

    pub(super) fn hello(&self) -> Option<&Hello> {
        self.known.hello.as_ref()
    }

    /// How the latest node that said so maps accounts.
    pub(super) fn mapping(&self) -> AccountMapping {
        AccountMapping::of(self.known.owners_by_number)
    }

    /// The address of the node that is connected.
    pub(super) fn address(&self) -> Option<&str> {
        self.connection.as_ref().map(|connection| connection.address.as_str())
    }

    pub(super) fn node_count(&self) -> usize {
        self.hello().map_or(1, |hello| hello.nodes.len())
    }

    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Asks for the tree after `have`, and lists what differs. It never returns a tree older than `floor`.
    pub(super) fn next(
        &mut self,
        (have, floor): (Option<TreePosition>, Option<TreePosition>),
        report: &MirrorReport,
    ) -> Result<(TreePosition, Vec<ListedPart>), MirrorFailure> {
        self.greet_if_due()?;
        let (Some(hello), Some(NodeConnection { client, .. })) =
            (&self.known.hello, &mut self.connection)
        else {
            return Err(offline().into());
        };
        let at = |index| TreePosition { cluster: hello.cluster, epoch: hello.epoch, index };
        let have = have.filter(|have| *have == at(have.index)).map(|have| have.index);
        client.stream().set_timeout(NEXT_PATIENCE)?;
        let step = client.next(have, report)?;
        client.stream().set_timeout(TRANSFER_PATIENCE)?;
        let position = at(step.index);
        if floor.is_some_and(|floor| position.is_before(floor)) {
            return Err(MirrorFailure::of_node("the host is behind this mirror"));
        }
        let paths = match step.changed {
            Changed::Paths(paths) if have.is_some() => paths,
            _ => vec![(RelPath::root(), Depth::All)],
        };
        let mut parts = Vec::new();
        for (path, depth) in paths {
            let listed = client.list_all(&path, step.index, depth)?.into_iter();
            let entries = listed
                .filter(|entry| !entry.path.is_root() || entry.body == Body::Directory)
                .map(|ListedEntry { path, body, attributes }| {
                    (path, WantedEntry { body, attributes })
                });
            parts.push(ListedPart { path, depth, entries: entries.collect() });
        }
        Ok((position, parts))
    }

    fn greet_if_due(&mut self) -> Result<(), MirrorFailure> {
        let is_due =
            self.connection.as_ref().is_none_or(|it| clock::now() >= it.greeted + HELLO_EVERY);
        if is_due { self.greet() } else { Ok(()) }
    }

    fn client(&mut self) -> Option<&mut Client<GuestStream>> {
        self.connection.as_mut().map(|it| &mut it.client)
    }

    /// Succeeds if the next tree has all that is committed now.
    pub(super) fn confirm(&mut self) -> Result<(), MirrorFailure> {
        self.greet_if_due()?;
        let client = self.client().ok_or_else(offline)?;
        client.stream().set_timeout(TRANSFER_PATIENCE)?;
        Ok(client.confirm()?)
    }

    /// Whether the version of a file in a tree was forgotten, if the node can tell.
    pub(super) fn is_forgotten(&mut self, path: &RelPath, index: Index) -> Option<bool> {
        match self.client()?.is_forgotten(path, index) {
            Ok(is_forgotten) => return Some(is_forgotten),
            Err(pickbox_admin::mirror::Error::Refused(_)) => {}
            // Its answer may still come.
            Err(_) => self.disconnect(),
        }
        None
    }

    /// Why the cluster has no directory for this mirror in a tree.
    pub(super) fn absent_top(&mut self, index: Index) -> Result<TopState, MirrorFailure> {
        Ok(self.client().map_or(Ok(TopState::Deleted), |client| client.top(index))?)
    }

    /// The changes between two trees, in their order. There are none if the node does not know them.
    pub(super) fn changes(
        &mut self,
        since: Index,
        until: Index,
    ) -> Result<Vec<OrderedChange>, MirrorFailure> {
        let (mut all, mut query) = (Vec::new(), OrderQuery { since, until, after: None });
        while let Some(client) = self.client().filter(|_| all.len() < ORDERED_MAX) {
            let page = match client.changes(query) {
                Err(Error::Refused(FeedRefusal::TooEarly)) => break,
                page => page?,
            };
            all.extend(page.changes);
            query.after = page.next;
            if query.after.is_none() {
                return Ok(all);
            }
        }
        Ok(Vec::new())
    }

    /// Sends a last report. It is only for `status`, so a failure does not matter.
    pub(super) fn report(&mut self, report: &MirrorReport) {
        if let Some(connection) = &mut self.connection {
            let _ = connection.client.next(None, report);
        }
    }

    /// Tells the node that this mirror is not meant to stay.
    pub(super) fn sign_off(&mut self) {
        if let Some(client) = self.client() {
            let _ = client.sign_off();
        }
    }

    /// The files that became ignored between two trees.
    pub(super) fn untracked(
        &mut self,
        since: Index,
        until: Index,
    ) -> Result<Vec<UntrackedFile>, MirrorFailure> {
        let (mut all, mut query) = (Vec::new(), OrderQuery { since, until, after: None });
        while let Some(client) = self.client() {
            let page = match client.untracked(query) {
                Err(Error::Refused(FeedRefusal::TooEarly)) => break,
                page => page?,
            };
            all.extend(page.files);
            query.after = page.next;
            if query.after.is_none() {
                break;
            }
        }
        Ok(all)
    }

    /// The contents of the tree of `index`.
    pub(super) fn supplier(&mut self, index: Index) -> impl Supplier + use<'_> {
        NodeSupplier { client: self.client(), index }
    }

    /// Connects if necessary, and stores what the node says about the cluster.
    fn greet(&mut self) -> Result<(), MirrorFailure> {
        let is_new = self.connection.is_none();
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect()?,
        };
        connection.client.stream().set_timeout(NEXT_PATIENCE)?;
        let mut hello = connection.client.hello()?;
        let former = self.hello().filter(|former| former.cluster == hello.cluster);
        if former.is_some_and(|former| hello.epoch < former.epoch) {
            return Err(MirrorFailure::of_node("the host has missed a recovery of the cluster"));
        }
        if let Some(former) = former.filter(|_| hello.nodes.is_empty()) {
            hello.nodes.clone_from(&former.nodes);
        }
        if is_new || former != Some(&hello) {
            // The name server may fail together with this node.
            for node in &hello.nodes {
                drop(names::look_up(&node.address));
            }
        }
        if self.new_token().is_some() && former.is_some_and(|it| it.directory == hello.directory) {
            log::warn!(
                "event=token_not_needed why=\"this host already mirrors '/{}'\" advice=\"for another directory, run \
                 `pickbox mirrors revoke {}` on a host of the cluster first, and then create a token\"",
                if hello.directory.is_root() { String::new() } else { hello.directory.to_string() },
                hello.name
            );
        }
        let spent_token = self.token.as_ref().map(Token::public_key).or(self.known.spent_token);
        let owners_by_number = if is_new {
            connection.client.introduce(self.run)?
        } else {
            self.known.owners_by_number
        };
        let known = KnownCluster {
            hello: Some(hello),
            spent_token,
            owners_by_number,
            ..self.known.clone()
        };
        if known != self.known {
            self.state.store(&known)?;
            self.known = known;
        }
        self.connection = Some(NodeConnection { greeted: clock::now(), ..connection });
        Ok(())
    }

    /// The token, unless the mirror has had it before.
    fn new_token(&self) -> Option<&Token> {
        self.token.as_ref().filter(|token| Some(token.public_key()) != self.known.spent_token)
    }

    /// Tries the next node. The node of the token is one of them: all other addresses may be out of date.
    fn connect(&mut self) -> Result<NodeConnection, MirrorFailure> {
        // With a token of another cluster, the nodes of the former one must not answer first.
        let is_meant =
            |hello: &&Hello| self.new_token().is_none_or(|it| it.cluster == hello.cluster);
        let mut nodes = self.hello().filter(is_meant).map_or_default(|hello| hello.nodes.clone());
        let listed_count = nodes.len();
        let of_token =
            self.token.as_ref().map(|it| NodeAddress { address: it.address.clone(), key: it.key });
        nodes.extend(of_token.filter(|node| !nodes.contains(node)));
        self.turn = self.turn.wrapping_add(1);
        let chosen = self.turn.checked_rem(nodes.len()).unwrap_or(0);
        let Some(NodeAddress { address, key }) = nodes.get(chosen) else {
            return Err(offline().into());
        };
        // Nodes may have swapped their addresses.
        let others =
            nodes.iter().take(listed_count).map(|node| node.key).filter(|other| other != key);
        let keys: Vec<_> = [*key].into_iter().chain(others).collect();
        let new_token = self.new_token();
        let is_listed = chosen < listed_count;
        let enrol = new_token.filter(|_| !is_listed).map(|token| (token, self.name.as_str()));
        match dial(address, &self.key, &keys, enrol) {
            Ok(stream) => {
                if self.last_address != *address {
                    log::info!("event=connected node={address}");
                    self.last_address.clone_from(address);
                }
                Ok(NodeConnection {
                    client: Client::new(stream),
                    address: address.clone(),
                    greeted: clock::now(),
                })
            }
            Err(DialError::Refused(_)) if is_listed && new_token.is_some() => {
                log::info!("event=enrolling why=\"the mirror was revoked and has a new token\"");
                self.key = self.state.new_key().map_err(MirrorFailure::Final)?;
                self.known.hello = None;
                self.state.store(&self.known)?;
                self.connect()
            }
            Err(DialError::Refused(reason)) if is_listed || listed_count == 0 => {
                Err(MirrorFailure::Final(CliError::Usage(format!(
                    "{address} refused this mirror: {}. The files stay as they are.",
                    reason.trim_end_matches('.')
                ))))
            }
            Err(error) => {
                Err(MirrorFailure::of_node(format!("cannot connect to {address}: {error}")))
            }
        }
    }
}

fn offline() -> CopyFailure {
    CopyFailure::Node("no host is connected".to_owned())
}

struct NodeSupplier<'a> {
    client: Option<&'a mut Client<GuestStream>>,
    index: Index,
}

impl Feed for NodeSupplier<'_> {
    fn strict(&mut self, paths: &[RelPath]) -> Result<Vec<bool>, CopyFailure> {
        Ok(self.client.as_mut().ok_or_else(offline)?.strict(paths)?)
    }

    fn chunks(&mut self, path: &RelPath) -> Result<Vec<Chunk>, CopyFailure> {
        Ok(self.client.as_mut().ok_or_else(offline)?.chunks(path, self.index)?)
    }

    fn read(&mut self, parts: &[FilePart]) -> Result<Vec<Vec<u8>>, CopyFailure> {
        let bytes: u64 = parts.iter().map(|part| u64::from(part.len)).sum();
        let read = self.client.as_mut().ok_or_else(offline)?.read(self.index, parts)?;
        log::debug!("event=fetched parts={} bytes={bytes}", parts.len());
        Ok(read)
    }
}
