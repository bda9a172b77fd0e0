//! The whole contents in staging, and the offers that need them.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::{Incarnation, NodeId};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};

use super::{Action, Durability, Machine, PullKey};
use crate::contents::ContentEvent;
use crate::contents::message::OfferId;

/// The contents in staging, and those that offers need.
#[derive(Debug, Default)]
pub(super) struct StagedSet {
    contents: BTreeMap<ContentId, Staged>,
    uses: BTreeMap<ContentId, ContentUse>,
    /// The content of each offer.
    offers: BTreeMap<PullKey, ContentId>,
}

/// One content in staging.
#[derive(Debug)]
struct Staged {
    size: u64,
    durability: Durability,
    /// Whether the engine wants it there.
    claimed: Claim,
}

/// The offers that need a content, whether or not it is in staging.
#[derive(Debug, Default)]
struct ContentUse {
    /// The offers that are not over.
    refs: BTreeSet<PullKey>,
    /// For each node, how many of its offers have their change in the folder already. It is not known which offers
    /// these are. So each offer that ends reduces the number, and it is never too high.
    placed: BTreeMap<NodeId, usize>,
    /// Offers to be answered once the content is synced.
    waiting: BTreeSet<(NodeId, OfferId)>,
}

impl ContentUse {
    fn offers_of(&self, node: NodeId) -> usize {
        let is_its =
            |key: &&PullKey| matches!(key, PullKey::Offer { origin, .. } if *origin == node);
        self.refs.iter().filter(is_its).count()
    }

    /// Whether a copy must stay in staging, because the change of some offer may still come.
    fn is_needed(&self) -> bool {
        let is_open = |key: &PullKey| match key {
            PullKey::Offer { origin, .. } => {
                self.offers_of(*origin) > self.placed.get(origin).copied().unwrap_or_default()
            }
            PullKey::Own(_) | PullKey::Content(_) => true,
        };
        !self.waiting.is_empty() || self.refs.iter().any(is_open)
    }

    /// A change of this node is in the folder.
    fn place(&mut self, author: NodeId) {
        let most = self.offers_of(author);
        let placed = self.placed.entry(author).or_default();
        *placed = (*placed + 1).min(most);
    }

    fn end(&mut self, key: PullKey) {
        let PullKey::Offer { origin, id } = key else {
            self.refs.remove(&key);
            return;
        };
        self.waiting.remove(&(origin, id));
        if self.refs.remove(&key)
            && let Some(placed) = self.placed.get_mut(&origin)
        {
            *placed = placed.saturating_sub(1);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Engine,
    Nobody,
}

impl StagedSet {
    /// The contents found at start. They count as wanted until the engine says otherwise, and as not synced.
    pub(super) fn recovered(contents: &[(ContentId, u64)]) -> Self {
        let mut set = Self::default();
        for (content, size) in contents {
            set.add(*content, *size, Durability::Cached);
            set.claim(*content);
        }
        set
    }

    pub(super) fn has(&self, content: ContentId) -> bool {
        self.contents.contains_key(&content)
    }

    pub(super) fn add(&mut self, content: ContentId, size: u64, durability: Durability) {
        let new = Staged { size, durability, claimed: Claim::Nobody };
        let staged = self.contents.entry(content).or_insert(new);
        // If a newer copy replaced an older one, its durability counts.
        staged.durability = durability;
    }

    pub(super) fn add_ref(&mut self, content: ContentId, key: PullKey) {
        if self.has(content) {
            self.uses.entry(content).or_default().refs.insert(key);
            self.offers.insert(key, content);
        }
    }

    /// The content of this offer, if the offer is not over.
    pub(super) fn content_of(&self, key: PullKey) -> Option<ContentId> {
        self.offers.get(&key).copied()
    }

    pub(super) fn claim(&mut self, content: ContentId) {
        if let Some(staged) = self.contents.get_mut(&content) {
            staged.claimed = Claim::Engine;
        }
    }

    fn is_needed(&self, content: ContentId) -> bool {
        self.uses.get(&content).is_some_and(ContentUse::is_needed)
    }

    /// The content is lost, for all offers that needed it.
    pub(super) fn forget(&mut self, content: ContentId) {
        self.contents.remove(&content);
        for key in self.uses.remove(&content).unwrap_or_default().refs {
            self.offers.remove(&key);
        }
    }

    fn end(&mut self, content: ContentId, key: PullKey) {
        self.offers.remove(&key);
        let Some(uses) = self.uses.get_mut(&content) else { return };
        uses.end(key);
        if uses.refs.is_empty() && uses.waiting.is_empty() {
            self.uses.remove(&content);
        }
    }

    pub(super) fn refs_of(&self, node: NodeId, run: Incarnation) -> Vec<(PullKey, ContentId)> {
        let of_run = |key: &PullKey| match key {
            PullKey::Offer { origin, id } => *origin == node && id.incarnation == run,
            PullKey::Content(_) | PullKey::Own(_) => false,
        };
        let all = self.offers.iter().filter(|(key, _)| of_run(key));
        all.map(|(key, content)| (*key, *content)).collect()
    }
}

impl Machine {
    /// Whether a whole content is in staging, as far as the protocol knows.
    pub(crate) fn is_staged(&self, content: ContentId) -> bool {
        self.staged.has(content)
    }

    /// The content of a peer's offer is in staging already. It is synced before the answer, if necessary.
    pub(super) fn answer_from_staging(&mut self, key: PullKey, content: ContentId) {
        let PullKey::Offer { origin, id } = key else { return };
        let Some(staged) = self.staged.contents.get(&content) else { return };
        if staged.durability == Durability::Synced {
            return self.answer_have(origin, id, content);
        }
        let uses = self.staged.uses.entry(content).or_default();
        uses.waiting.insert((origin, id));
        if uses.waiting.len() == 1 {
            self.act(Action::SyncStaged(content));
        }
    }

    /// The content is durable, so the offers that waited for that are answered.
    pub(super) fn staged_synced(&mut self, content: ContentId) {
        let Some(staged) = self.staged.contents.get_mut(&content) else { return };
        staged.durability = Durability::Synced;
        self.answer_waiting(content);
    }

    fn answer_waiting(&mut self, content: ContentId) {
        let Some(uses) = self.staged.uses.get_mut(&content) else { return };
        for (origin, id) in std::mem::take(&mut uses.waiting) {
            self.answer_have(origin, id, content);
        }
    }

    /// Before it closes a run, the engine claims only the large contents that it needs. A cut offers small ones too.
    pub(super) fn leave_small_to_engine(&mut self, content: ContentId) {
        if self.staged.contents.get(&content).is_some_and(|it| it.size <= INLINE_BYTES_MAX) {
            self.staged.claim(content);
            self.notify(ContentEvent::Fetched(content));
        }
    }

    /// An offer is over.
    pub(super) fn unref(&mut self, content: ContentId, key: PullKey) {
        self.staged.end(content, key);
        if !self.staged.is_needed(content) {
            self.cancel_fetch_for_offers(content);
        }
        self.remove_if_idle(content);
    }

    /// As [`Self::unref`], but `disposal` takes a content that nobody needs here.
    pub(super) fn unref_with(&mut self, content: ContentId, key: PullKey, disposal: Action) {
        self.staged.end(content, key);
        self.dispose_if_idle(content, disposal);
        self.unref(content, key);
    }

    /// The engine no longer wants it.
    pub(super) fn release(&mut self, content: ContentId) {
        if self.cancel_fetch(content) && !self.staged.is_needed(content) {
            self.decline_offers(content);
        }
        if let Some(staged) = self.staged.contents.get_mut(&content) {
            staged.claimed = Claim::Nobody;
        }
        self.remove_if_idle(content);
    }

    pub(super) fn remove_if_idle(&mut self, content: ContentId) {
        self.dispose_if_idle(content, Action::Remove(content));
    }

    fn dispose_if_idle(&mut self, content: ContentId, action: Action) {
        let staged = self.staged.contents.get(&content);
        let is_claimed = |staged: &Staged| staged.claimed == Claim::Engine;
        if staged.is_some_and(|staged| !is_claimed(staged)) && !self.staged.is_needed(content) {
            self.staged.contents.remove(&content);
            self.act(action);
        }
    }

    /// The engine renamed the content out of staging, for a change of `author`. If more offers need it, another copy is
    /// made at once.
    pub(super) fn adopted(&mut self, content: ContentId, author: NodeId) {
        let Some(staged) = self.staged.contents.remove(&content) else { return };
        if let Some(uses) = self.staged.uses.get_mut(&content) {
            uses.place(author);
        }
        if self.staged.is_needed(content) {
            self.fetch_for_offers(content, staged.size);
        }
    }

    /// A copy is in staging although the engine took or released the content: another copy got the name before the
    /// command arrived, or the engine put its copy back. It stays only if something needs it.
    pub(super) fn found_staged(&mut self, content: ContentId, size: u64) {
        self.staged.add(content, size, Durability::Cached);
        self.sync_for_offers(content);
        self.fetched(content);
        self.remove_if_idle(content);
    }

    /// A copy is in staging again. It is synced if offers need it, and waiting offers are answered.
    pub(super) fn sync_for_offers(&mut self, content: ContentId) {
        let Some(staged) = self.staged.contents.get(&content) else { return };
        if staged.durability == Durability::Synced {
            self.answer_waiting(content);
        } else if self.staged.is_needed(content) {
            self.act(Action::SyncStaged(content));
        }
    }
}
