//! The protocol as a state machine, without I/O and clock. [`Machine::step`] takes an input, [`Machine::actions`]
//! returns what is to be done, and [`Machine::deadline`] says when the next [`Input::Tick`] is due.
//!
//! Time is a [`Duration`] since any fixed moment, and never goes back.

mod fair_window;
mod fetches;
mod headroom;
mod lanes;
mod losses;
mod meter;
mod offer;
mod offers;
mod parked;
mod patches;
mod ports;
mod progress;
mod pull;
mod pulls;
mod requests;
mod services;
mod settled;
mod staged;
#[cfg(test)]
mod tests;
mod window;
mod windows;

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use pickbox_raft_core::ids::{Incarnation, NodeId};

use self::fetches::Fetches;
use self::offers::Offers;
pub use self::ports::{Action, Done, Durability, Input, PullFailure, PullKey, Transit};
use pickbox_types::content_id::ContentId;
use pickbox_types::zones::Zones;

use self::pulls::Pulls;
use self::staged::StagedSet;
use self::window::Window;
use self::windows::Windows;
use super::message::{Message, PageForm, Source};
use super::{ContentCommand, ContentEvent, EndedOffer};

/// How often the machine looks for stalled transfers while anything is under way.
pub const TICK: Duration = Duration::from_millis(500);
/// A peer that should answer and is silent for so long counts as away.
pub const STALL: Duration = Duration::from_secs(3);
/// Ended offers remembered for a peer that is away. The peer keeps its copies of older ones until
/// [`ContentCommand::Close`].
pub const UNSENT_ENDS_MAX: usize = 1024;

/// The state of a peer.
#[derive(Debug, Default)]
struct PeerState {
    /// Whether messages can be sent.
    up: bool,
    windows: Windows,
    /// See [`Message::Load`].
    processor_wait: Duration,
    /// When its last piece came.
    last_piece: Duration,
    /// When it last reported progress with an offer of this node.
    last_progress: Option<Duration>,
    /// Until when offers do not wait for it, once another peer has them.
    slow_until: Duration,
    /// Until when the contents that it took lately show that it is not slow.
    fast_until: Duration,
    /// Its run, once it said so.
    incarnation: Option<Incarnation>,
    /// When its last message came.
    last_message: Duration,
    /// Whether it has sent a `Hello` since it was connected.
    hello_state: HelloState,
    /// Ended offers that it has not heard of, because it was away.
    unsent_ends: VecDeque<Message>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum HelloState {
    #[default]
    Missing,
    Received,
}

/// The protocol of one node.
#[derive(Debug)]
pub struct Machine {
    incarnation: Incarnation,
    node: NodeId,
    now: Duration,
    ticked: Duration,
    peers: BTreeMap<NodeId, PeerState>,
    offers: Offers,
    pulls: Pulls,
    fetches: Fetches,
    staged: StagedSet,
    zones: Zones,
    actions: Vec<Action>,
}

impl Machine {
    /// A machine that starts with these contents in staging, given with their sizes. All count as wanted until the
    /// engine says otherwise.
    #[must_use]
    pub fn new(node: NodeId, incarnation: Incarnation, staged: &[(ContentId, u64)]) -> Self {
        Self {
            incarnation,
            node,
            now: Duration::ZERO,
            ticked: Duration::ZERO,
            peers: BTreeMap::new(),
            offers: Offers::default(),
            pulls: Pulls::default(),
            fetches: Fetches::default(),
            staged: StagedSet::recovered(staged),
            zones: Zones::default(),
            actions: Vec::new(),
        }
    }

    /// Takes one input.
    pub fn step(&mut self, now: Duration, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Command(command) => self.command(command),
            Input::Up(peer) => self.up(peer),
            Input::Down(peer) => self.down(peer),
            Input::Message { from, message, payload_bytes, transit } => {
                self.peer(from).last_message = now;
                self.message(from, message, payload_bytes, transit);
            }
            Input::Done(done) => self.done(done),
            Input::Tick => self.tick(),
        }
    }

    /// The actions that follow from the inputs so far, in order.
    pub fn actions(&mut self) -> Vec<Action> {
        mem::take(&mut self.actions)
    }

    /// When the next [`Input::Tick`] is due; `None` while nothing is under way.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        let idle = self.offers.is_empty() && self.pulls.is_empty() && self.fetches.is_empty();
        let resumes = self.peers.values().filter_map(|peer| peer.windows.usual.resumes_at);
        (!idle).then(|| resumes.fold(self.ticked + TICK, Duration::min))
    }

    fn command(&mut self, command: ContentCommand) {
        match command {
            ContentCommand::Offer(request) => self.offer(request),
            ContentCommand::Regroup { ticket, peers, quorum } => {
                self.regroup(ticket, &peers, quorum);
            }
            ContentCommand::End { ticket, after } => self.end_offer(ticket, after),
            ContentCommand::Fetch { content, size, from, form } => {
                self.fetch(content, size, from, form);
            }
            ContentCommand::Prefer(content, zone) => self.prefer_fetch(content, zone),
            ContentCommand::Zones(zones) => self.set_zones(zones),
            ContentCommand::Release(content) => self.release(content),
            ContentCommand::Adopted { content, author } => self.adopted(content, author),
            ContentCommand::Forget { origin, id } => self.forget_offer(origin, id),
            ContentCommand::Close { origin, incarnation } => self.close(origin, incarnation),
            ContentCommand::Verify(content) => self.act(Action::Verify(content)),
            ContentCommand::Basis(content) => self.act(Action::Index(content)),
            // The worker handles these itself.
            ContentCommand::Scrub(_)
            | ContentCommand::DropRemnants
            | ContentCommand::WithoutReaders(_)
            | ContentCommand::PatchHint(..)
            | ContentCommand::Check(_)
            | ContentCommand::VerifyAfterOutage(_)
            | ContentCommand::VerifyCopies(_)
            | ContentCommand::Stop => {}
        }
    }

    fn message(&mut self, from: NodeId, message: Message, payload_bytes: u64, transit: Transit) {
        match message {
            Message::Hello(incarnation) => self.hello(from, incarnation),
            Message::Offer { id, size, content } => self.offered(from, id, size, content),
            Message::Sealed { id, content } => self.sealed(from, id, content),
            Message::Drop(id) => self.dropped(from, id),
            Message::Over { id, content, after } => {
                // Only the engine knows how far the log is applied.
                let over = EndedOffer { origin: from, id, content, after };
                self.notify(ContentEvent::Over(over));
            }
            Message::Get { source, offset, len } => {
                self.asked(from, source, Action::Answer { to: from, source, offset, len });
            }
            Message::GetChunks { source, offset } => {
                self.asked_for_page(from, source, offset, PageForm::Summary);
            }
            Message::GetEachChunk { source, offset } => {
                self.asked_for_page(from, source, offset, PageForm::EachChunk);
            }
            Message::Summary { source, page } => self.not_expanded(from, source, page.offset),
            Message::Chunks { source, offset, end } => self.listed(from, source, offset..end),
            Message::About { id, path, basis } => self.described(from, id, path, basis),
            Message::Progress { id, present, reused } => self.progressed(from, id, present, reused),
            Message::Piece { source, offset } => {
                self.piece(from, source, offset, payload_bytes, transit);
            }
            Message::Gone(source) => self.gone(from, source),
            Message::Have { id, content } => self.has(from, id, content),
            Message::Failed { id, reason } => self.refused(from, id, reason),
            Message::GetSmall { batch, contents } => {
                self.act(Action::AnswerSmall { to: from, batch, contents });
            }
            Message::Small { batch, items, gone } => self.small(from, batch, &items, &gone),
            Message::Load(wait_us) => {
                self.peer(from).processor_wait = Duration::from_micros(wait_us.into());
            }
            // The worker handles these itself.
            Message::Patch { .. } | Message::GetPatch { .. } | Message::PatchIs { .. } => {}
            Message::Bad(content) => self.act(Action::Verify(content)),
        }
    }

    fn asked_for_page(&mut self, to: NodeId, source: Source, offset: u64, form: PageForm) {
        self.asked(to, source, Action::AnswerChunks { to, source, offset, form });
    }

    fn done(&mut self, done: Done) {
        match done {
            Done::Opened { ticket, size } => self.opened(ticket, size),
            Done::OfferChanged(ticket) => self.offer_changed(ticket),
            Done::OfferUnreadable(ticket, words) => self.offer_unreadable(ticket, words),
            Done::OfferHashed { ticket, content, stat } => self.hashed(ticket, content, stat),
            Done::LiveSynced(ticket) => self.live_synced(ticket),
            Done::Stored { pull, content, size } => self.stored(pull, content, size),
            Done::Arrived(pull) => self.arrived(pull),
            Done::Passed(content) => self.passed(content),
            Done::PullFailed { pull, reason } => self.pull_failed(pull, reason),
            Done::Searched { pull, found, missing } => self.searched(pull, found, missing),
            Done::Damaged { pull, range, sender } => self.damaged(pull, range, sender),
            Done::Synced(content) => self.staged_synced(content),
            Done::Found { content, size } => self.found_staged(content, size),
            Done::StagedLost(content) => self.staged.forget(content),
        }
    }

    fn tick(&mut self) {
        // A request that still has to wait notes its time anew.
        self.peers.values_mut().for_each(|peer| peer.windows.usual.resumes_at = None);
        if self.now < self.ticked + TICK {
            return self.request_from_all();
        }
        self.ticked = self.now;
        self.tick_progress();
        self.tick_offers();
        self.tick_pulls();
        self.tick_fetches();
    }

    /// The peer is connected in both directions. Earlier messages of either side may be lost.
    fn up(&mut self, peer: NodeId) {
        let now = self.now;
        let state = self.peer(peer);
        (state.up, state.processor_wait) = (true, Duration::ZERO);
        state.windows.usual = Window::default();
        state.last_message = now;
        state.hello_state = HelloState::Missing;
        self.send(peer, Message::Hello(self.incarnation));
        self.resync(peer);
        self.retry_fetches(peer);
    }

    /// The peer says which run of it this is. A second `Hello` on the same connections means that it had to drop the
    /// messages that it had queued.
    fn hello(&mut self, from: NodeId, incarnation: Incarnation) {
        self.forget_other_runs(from, incarnation);
        if self.peer(from).incarnation.replace(incarnation).is_some_and(|it| it != incarnation) {
            self.holder_restarted(from);
        }
        let peer = self.peer(from);
        if mem::replace(&mut peer.hello_state, HelloState::Received) == HelloState::Received {
            self.resync(from);
        }
    }

    fn resync(&mut self, peer: NodeId) {
        for end in mem::take(&mut self.peer(peer).unsent_ends) {
            self.send(peer, end);
        }
        self.repeat_offers(peer);
        self.repeat_requests(peer);
        self.repeat_small_requests(peer);
    }

    fn down(&mut self, peer: NodeId) {
        self.peer(peer).up = false;
        self.repeat_small_requests(peer);
        self.source_disconnected(peer);
        self.check_all_offers();
    }

    fn peer(&mut self, id: NodeId) -> &mut PeerState {
        self.peers.entry(id).or_default()
    }

    /// Whether a peer is connected by a link on which a few short contents take no noticeable time.
    pub(crate) fn has_fast_link(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.up && peer.windows.usual.is_wide())
    }

    fn is_up(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.up)
    }

    /// Whether the peer is connected and has sent something lately, or `since` is recent.
    fn is_awake(&self, id: NodeId, since: Duration) -> bool {
        self.peers.get(&id).is_some_and(|peer| {
            peer.up && self.now.saturating_sub(peer.last_message.max(since)) <= STALL
        })
    }

    fn send(&mut self, to: NodeId, message: Message) {
        if self.is_up(to) {
            self.actions.push(Action::Send(to, message));
        }
    }

    fn act(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn notify(&mut self, event: ContentEvent) {
        self.actions.push(Action::Notify(event));
    }
}
