//! The real exchange of patches on one host. This stands in only for the protocol beneath it, which moves the bytes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::{Dir, NewFile, Properties};
use pickbox_raft_core::ids::{Incarnation, NodeId};
use pickbox_store::contents::machine::{Done, PullKey};
use pickbox_store::contents::message::{Message, OfferId};
use pickbox_store::contents::staging::staged_name;
use pickbox_store::contents::worker::patch_exchange::{PatchEffect, PatchExchange, PatchTransfers};
use pickbox_store::contents::{ContentCommand, ContentEvent, FetchFailure, FetchForm};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::xattr::Xattrs;

/// The time before a failed offer or fetch is tried again.
const RETRY_US: u64 = 1_000_000;
const BYTES_MAX: usize = 1 << 24;

/// The daemons that a host can reach.
pub(super) type Peers = BTreeMap<NodeId, Incarnation>;

/// A patch that a writer offers.
#[derive(Debug)]
pub(super) struct OfferedPatch {
    pub(super) origin: NodeId,
    pub(super) id: OfferId,
    pub(super) path: RelPath,
    pub(super) version: ContentId,
    pub(super) bytes: Vec<u8>,
}

impl OfferedPatch {
    pub(super) fn key(&self) -> PullKey {
        PullKey::Offer { origin: self.origin, id: self.id }
    }
}

/// What is on its way to a peer, or from one.
#[derive(Debug)]
pub(super) enum Errand {
    Send(Message, Vec<u8>),
    /// Get the patch that the peer has made for this host.
    Fetch(ContentId),
}

#[derive(Debug)]
struct Wish {
    size: u64,
    form: FetchForm,
    /// When to try again, after a failure.
    retry_us: Option<u64>,
}

#[derive(Debug, Default)]
struct Transfers {
    pulls: BTreeMap<PullKey, RelPath>,
    wishes: BTreeMap<ContentId, Wish>,
}

impl PatchTransfers for Transfers {
    fn pulled_path(&self, key: PullKey) -> Option<&RelPath> {
        self.pulls.get(&key)
    }

    fn local_form(&self, content: ContentId) -> Option<FetchForm> {
        self.wishes.get(&content).map(|wish| wish.form)
    }

    fn is_staged(&self, _: ContentId) -> bool {
        false
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct PatchLink {
    exchange: PatchExchange,
    staging: Arc<Dir>,
    transfers: Transfers,
    peers: Peers,
    /// The offers whose versions it has stored.
    stored: BTreeSet<PullKey>,
    /// When the offers that it has refused may come again.
    refused: BTreeMap<PullKey, u64>,
    errands: VecDeque<(NodeId, Errand)>,
}

impl PatchLink {
    pub(super) fn new(exchange: PatchExchange, staging: Arc<Dir>) -> Self {
        Self {
            exchange,
            staging,
            transfers: Transfers::default(),
            peers: Peers::new(),
            stored: BTreeSet::new(),
            refused: BTreeMap::new(),
            errands: VecDeque::new(),
        }
    }

    /// Takes up a command of the engine, if it is about a patched version.
    pub(super) fn command(&mut self, command: &ContentCommand) {
        match *command {
            ContentCommand::Fetch { content, size, form, .. } if content.is_tree() => {
                self.transfers.wishes.entry(content).or_insert(Wish { size, form, retry_us: None });
                self.exchange.wish(content, size);
            }
            ContentCommand::Release(content) => drop(self.transfers.wishes.remove(&content)),
            ContentCommand::PatchHint(version, ref path, basis) => {
                self.exchange.hint(version, path.clone(), basis);
            }
            _ => {}
        }
    }

    pub(super) fn has_stored(&self, offer: PullKey) -> bool {
        self.stored.contains(&offer)
    }

    /// Whether it would take the patch of an offer now.
    pub(super) fn wants(&self, offer: PullKey, now_us: u64) -> bool {
        !self.has_stored(offer)
            && !self.transfers.pulls.contains_key(&offer)
            && self.refused.get(&offer).is_none_or(|retry_us| now_us >= *retry_us)
    }

    /// All bytes of an offered patch arrive.
    pub(super) fn receive(&mut self, patch: &OfferedPatch, now_us: u64) {
        let name = Name::made("t.draft.exchange".to_owned());
        let message = Message::Patch { id: patch.id, version: patch.version };
        self.exchange.take_message(patch.origin, &message, &[]);
        let size = u64::try_from(patch.bytes.len()).unwrap_or(u64::MAX);
        let has_arrived = self.stage(&name, &patch.bytes)
            && matches!(
                self.exchange.arrived(patch.key(), &name, (ContentId::of(&patch.bytes), size)),
                Done::Arrived(_)
            );
        if has_arrived {
            self.transfers.pulls.insert(patch.key(), patch.path.clone());
        } else {
            self.refused.insert(patch.key(), now_us + RETRY_US);
        }
    }

    fn stage(&self, name: &Name, bytes: &[u8]) -> bool {
        let file = NewFile { bytes, properties: Properties::OURS, xattrs: Xattrs::NONE };
        self.staging.write_new(name, file).is_ok()
    }

    pub(super) fn take_message(&mut self, from: NodeId, message: &Message, payload: &[u8]) {
        self.exchange.take_message(from, message, payload);
    }

    /// The bytes of a patch that it has made for a peer.
    pub(super) fn made(&self, patch: ContentId) -> Option<Vec<u8>> {
        self.exchange.open_made(patch)?.read_up_to(BYTES_MAX).ok()
    }

    /// The fetch of such a patch has ended, with its bytes or without.
    pub(super) fn fetched(&mut self, patch: ContentId, bytes: Option<&[u8]>) {
        let is_staged =
            staged_name(patch).zip(bytes).is_some_and(|(name, it)| self.stage(&name, it));
        self.exchange.take_event(&if is_staged {
            ContentEvent::Fetched(patch)
        } else {
            ContentEvent::FetchFailed { content: patch, reason: FetchFailure::NobodyHasIt }
        });
    }

    pub(super) fn next_errand(&mut self) -> Option<(NodeId, Errand)> {
        self.errands.pop_front()
    }

    /// The connection to a peer has broken, and what was on it is lost.
    pub(super) fn lose(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// The versions whose fetch has failed, and is due again.
    pub(super) fn due_wishes(&self, now_us: u64) -> Vec<ContentId> {
        let wishes = self.transfers.wishes.iter();
        let due = wishes.filter(|(_, wish)| wish.retry_us.is_some_and(|it| now_us >= it));
        due.map(|(version, _)| *version).collect()
    }

    pub(super) fn wish_again(&mut self, version: ContentId) {
        if let Some(wish) = self.transfers.wishes.get_mut(&version) {
            wish.retry_us = None;
            self.exchange.wish(version, wish.size);
        }
    }

    /// Lets the exchange take all steps that it can. Returns the versions that have come, each with the event for the engine.
    pub(super) fn advance(&mut self, peers: Peers, now_us: u64) -> Vec<(ContentId, ContentEvent)> {
        for (peer, run) in &peers {
            if self.peers.get(peer) != Some(run) {
                self.exchange.reconnected(*peer);
            }
        }
        let connected: Vec<_> = peers.keys().copied().collect();
        self.peers = peers;
        let now = Duration::from_micros(now_us);
        let effects = self.exchange.advance(&self.transfers, &connected, now);
        self.exchange.keep_up(&self.transfers, now);
        let come: Vec<_> = effects.into_iter().filter_map(|it| self.apply(it, now_us)).collect();
        for (version, _) in &come {
            self.transfers.wishes.remove(version);
        }
        come
    }

    fn apply(&mut self, effect: PatchEffect, now_us: u64) -> Option<(ContentId, ContentEvent)> {
        match effect {
            PatchEffect::Notify(event @ ContentEvent::Patchable(version)) => {
                return Some((version, event));
            }
            PatchEffect::Done(Done::Stored { pull: PullKey::Content(version), .. }) => {
                return Some((version, ContentEvent::Fetched(version)));
            }
            PatchEffect::Done(Done::Stored { pull, .. }) => {
                self.transfers.pulls.remove(&pull);
                self.stored.insert(pull);
            }
            PatchEffect::Done(Done::PullFailed { pull: PullKey::Content(version), .. })
            | PatchEffect::LookElsewhere(version, _) => {
                self.transfers.wishes.get_mut(&version)?.retry_us = Some(now_us + RETRY_US);
            }
            PatchEffect::Done(Done::PullFailed { pull, .. }) => {
                self.transfers.pulls.remove(&pull);
                self.refused.insert(pull, now_us + RETRY_US);
            }
            PatchEffect::Send(peer, message, bytes) => {
                self.errands.push_back((peer, Errand::Send(message, bytes)));
            }
            PatchEffect::Command(ContentCommand::Fetch { content, from, .. }) => {
                self.errands.push_back((*from.first()?, Errand::Fetch(content)));
            }
            PatchEffect::Done(_)
            | PatchEffect::Command(_)
            | PatchEffect::Notify(_)
            | PatchEffect::MakeRoom(_) => {}
        }
        None
    }
}
