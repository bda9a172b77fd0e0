//! What the thread that keeps a mirror shares with the mirror's admin socket.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use pickbox_admin::{Code, Refusal, Ticket};
use pickbox_checkout::{ReplacedFiles, TreePosition};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::hook_status::HookStatus;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body};

use crate::hook_list::HookList;
use crate::local::{ParkedRequest, PlacedTree};

/// What `pickbox status` says about a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MirrorFacts {
    /// The mirror's name.
    pub(crate) name: String,
    /// Its cluster, in hex.
    pub(crate) cluster_id: String,
    /// The directory of the cluster's folder that it receives.
    pub(crate) directory: RelPath,
    /// The address of the node that serves it now.
    pub(crate) source: Option<String>,
    /// Why it does not follow the cluster, as a sentence without its end.
    pub(crate) problem: Option<String>,
    /// The accounts that its files need and this host lacks, likewise.
    pub(crate) gaps: Option<String>,
    /// Whether it maps owners by number.
    pub(crate) owners_by_number: bool,
    /// The forced recoveries of the cluster before the tree that is in place.
    pub(crate) recoveries: u64,
}

#[derive(Debug, Default)]
pub(super) struct BoardState {
    pub(super) facts: MirrorFacts,
    /// `None` until the first tree is in place.
    pub(super) tree: Option<PlacedTree>,
    /// The requests that wait for the next tree.
    pub(super) parked: VecDeque<(ParkedRequest, Ticket)>,
    pub(super) hooks: HookList,
    /// When this run began, in seconds since 1970.
    pub(super) started: u64,
    pub(super) replaced: ReplacedFiles,
}

impl BoardState {
    /// Answers the parked requests that need not wait any longer.
    pub(super) fn answer_parked(&mut self, now: Instant) {
        if let Some(tree) = &mut self.tree {
            tree.pins.expire(now);
        }
        for (request, ticket) in std::mem::take(&mut self.parked) {
            match request.answer(self.tree.as_ref(), now) {
                Some(answer) => ticket.answer(answer),
                None => self.parked.push_back((request, ticket)),
            }
        }
    }
}

/// The state of a running mirror, for `status`, `wait` and hooks on its host. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MirrorBoard(Arc<Mutex<BoardState>>);

impl MirrorBoard {
    /// The board at the start of a run, with the hooks that the former run knew.
    pub(super) fn open(state_dir: &Path, replaced: &ReplacedFiles) -> Self {
        let hooks = HookList::open(state_dir, clock::now());
        Self(Arc::new(Mutex::new(BoardState {
            hooks,
            started: clock::wall().as_secs(),
            replaced: replaced.clone(),
            ..BoardState::default()
        })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, BoardState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes what `status` says.
    pub(crate) fn update(&self, change: impl FnOnce(&mut MirrorFacts)) {
        change(&mut self.state().facts);
    }

    /// Says that the first tree of this run is in place, or the first of another cluster or epoch. The indices before it
    /// mean nothing, so all who wait for one must begin again.
    pub(crate) fn publish_tree(
        &self,
        position: TreePosition,
        entries: impl IntoIterator<Item = (RelPath, Body, Attributes)>,
    ) {
        let mut state = self.state();
        state.facts.recoveries = position.epoch.into();
        if state.tree.replace(PlacedTree::new(position.index, entries)).is_some() {
            for (_, ticket) in std::mem::take(&mut state.parked) {
                ticket.answer(Err(Refusal::new(
                    Code::Busy,
                    "the cluster of this mirror was re-created: try again",
                )));
            }
        }
        state.answer_parked(clock::now());
    }

    /// Says that the tree of `index` is in place. It differs from the former one at most at these paths, in this order;
    /// `None` removes a path with everything below it. Does nothing before the first [`Self::publish_tree`].
    pub(crate) fn publish_step(
        &self,
        index: Index,
        changes: impl IntoIterator<Item = (RelPath, Option<(Body, Attributes)>)>,
    ) {
        let mut state = self.state();
        if let BoardState { tree: Some(tree), replaced, .. } = &mut *state {
            tree.step(index, changes, replaced);
        }
        state.answer_parked(clock::now());
    }

    /// The hooks of this host, for the report to the cluster.
    pub(crate) fn hooks(&self) -> Vec<HookStatus> {
        self.state().hooks.statuses(clock::now())
    }
}
