//! The thread that copies contents. It connects the protocol with files, channels and connections.
//!
//! One turn takes some commands and some messages, does one short step of each long job, and makes finished contents
//! durable. The thread sleeps when there is nothing to do.

mod act;
mod assembly;
mod chunk_lists;
mod content_file;
mod cut_copies;
mod damaged_files;
mod databases;
mod fsck;
mod jobs;
mod lists;
mod pacer;
pub mod patch_exchange;
mod patch_inquiry;
mod patch_jobs;
mod patches;
mod peer_queues;
mod processor_wait;
mod receive;
mod repeats;
mod scrub;
mod scrubber;
mod search;
mod serve;
mod snapshots;
mod sole_copies;
mod space;
mod spares;
mod syncs;
#[cfg(test)]
mod tests;
mod upkeep;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Select, Sender, TryRecvError, TrySendError, select_biased};
use pickbox_fs::{Dir, Folder};
use pickbox_raft::bulk::BulkEvent;
use pickbox_raft_core::ids::{Incarnation, NodeId};
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::transfers::TransferCounts;

use self::assembly::Assembly;
use self::chunk_lists::ChunkLists;
use self::content_file::ContentFile;
use self::damaged_files::DamagedFiles;
use self::jobs::{Finishing, ReadJob};
use self::patch_exchange::PatchExchange;
use self::peer_queues::{Link, Pacers};
use self::processor_wait::ProcessorWait;
use self::scrubber::Scrubber;
use self::snapshots::Snapshot;
use self::upkeep::Upkeep;
use super::chunk_index::ChunkIndex;
use super::history::HistoryStore;
use super::live_file::LiveFile;
use super::machine::{Done, Input, Machine, PullKey, TICK, Transit};
use super::message::{BadFrame, Message, decode};
use super::remnants::Remnants;
use super::staging::{Integrity, Partial, Recovered};
use super::wire::Wire;
use super::{ContentCommand, ContentEvent, PIECE_BYTES, PIECE_BYTES_U64, Ticket, envelope};
use crate::engine::ENGINE_TAG;
use crate::locate::Catalog;
use crate::sqlite::copy::DatabaseCopy;

/// Messages taken in one turn,
const MESSAGES_PER_TURN: usize = 256;
/// unless those so far have moved this many bytes.
const BYTES_PER_TURN: u64 = 2 * PIECE_BYTES_U64;
/// Commands taken in one turn.
const COMMANDS_PER_TURN: usize = 256;
/// Events waiting for the engine, above which the worker takes no messages and reads no files. It always takes
/// commands: the engine may be blocked while it sends one. Each event may hold a small content.
const EVENTS_WAITING_MAX: usize = 128;
/// Contents that are made durable together. There may be fewer if nothing else is waiting.
const FINISH_BATCH_MAX: usize = 24;
/// Turns for which a whole content waits for others.
const FINISH_TURNS_MAX: u64 = 16;

/// The bytes a second that this node may send now, and receive; `None` without a limit.
pub type RateLimit = Box<dyn Fn() -> Option<NonZeroU64> + Send>;

/// The parts of a worker.
pub struct ContentParts {
    /// This node.
    pub node: NodeId,
    /// The run of this node.
    pub incarnation: Incarnation,
    /// The user's folder.
    pub folder: Arc<Folder>,
    /// A directory beside it that the watcher watches too.
    pub watched: Arc<Dir>,
    /// The staging directory.
    pub staging: Arc<Dir>,
    /// The contents that [`super::staging::recover`] found there.
    pub recovered: Vec<Recovered>,
    /// The displaced versions.
    pub history: Arc<HistoryStore>,
    /// Finds live files that hold a content.
    pub catalog: Box<dyn Catalog + Send>,
    /// Finds contents that have a chunk.
    pub chunks: ChunkIndex,
    /// The limit for transfers.
    pub rate_limit: RateLimit,
    /// The pause between two scrubs in the background; `None` for no such scrubs.
    pub scrub_interval: Option<Duration>,
    /// Sends to the peers.
    pub wire: Box<dyn Wire + Send>,
    /// Messages of the peers.
    pub messages: Receiver<BulkEvent>,
    /// Commands of the engine.
    pub commands: Receiver<ContentCommand>,
    /// Events for the engine.
    pub events: Sender<ContentEvent>,
    /// Messages that engines of other nodes send to this engine (see [`ENGINE_TAG`]).
    pub engine: Sender<(NodeId, Vec<u8>)>,
}

impl fmt::Debug for ContentParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContentParts").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The content worker. Build it, then call [`ContentWorker::run`] on a thread of its own.
#[derive(Debug)]
pub struct ContentWorker {
    parts: ContentParts,
    machine: Machine,
    #[cfg(not(test))]
    epoch: Instant,
    /// Tests move the clock themselves, so that a seed always gives the same run.
    #[cfg(test)]
    test_time: Duration,
    /// Live files on offer.
    offers: BTreeMap<Ticket, LiveFile>,
    /// Offers whose files are still being copied.
    snapshots: BTreeMap<Ticket, Snapshot>,
    database_copies: BTreeMap<Ticket, DatabaseCopy>,
    /// The offers of such copies.
    database_offers: BTreeSet<Ticket>,
    sole_copies: sole_copies::SoleCopies,
    cut_copies: cut_copies::CutCopies,
    spares: spares::Spares,
    patches: PatchExchange,
    lists: ChunkLists,
    /// Contents that are being pulled into staging.
    assemblies: BTreeMap<PullKey, Assembly>,
    remnants: Remnants,
    /// Contents that are being copied to staging from one file.
    partials: BTreeMap<PullKey, Partial>,
    /// Whole contents that still need their name.
    finishing: Vec<Finishing>,
    jobs: Vec<ReadJob>,
    /// Results that came up while other actions were carried out.
    late_results: Vec<Done>,
    /// Counts the turns, so that long and short work can alternate.
    turns: u64,
    turn_begun: Duration,
    /// How long the current message waited for this thread.
    message_waited: Duration,
    processor_wait: ProcessorWait,
    buffer: Vec<u8>,
    links: BTreeMap<NodeId, Link>,
    /// Bytes that went to the connections since they were last woken.
    unflushed_bytes: usize,
    /// What ended the last sleep.
    first_command: Option<ContentCommand>,
    /// What ended the last sleep, or waits for the engine to take its events.
    first_message: Option<BulkEvent>,
    served: VecDeque<(ContentId, ContentFile)>,
    damaged: DamagedFiles,
    pacers: Pacers,
    scrubber: Scrubber,
    upkeep: Upkeep,
    counts: TransferCounts,
    reported: Reported,
    waiting_events: VecDeque<ContentEvent>,
}

/// The last [`ContentEvent::Transfers`].
#[derive(Clone, Copy, Debug, Default)]
struct Reported {
    at: Duration,
    has_transfers: bool,
    counts: TransferCounts,
}

/// The result of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TurnResult {
    Worked,
    Idle,
    Over,
}

fn is_for_engine(event: &BulkEvent) -> bool {
    matches!(event, BulkEvent::Message { bytes, .. } if bytes.first() == Some(&ENGINE_TAG))
}

impl ContentWorker {
    /// A new worker.
    #[must_use]
    pub fn new(parts: ContentParts) -> Self {
        let intact = parts.recovered.iter().filter(|found| found.integrity == Integrity::Intact);
        let staged: Vec<(ContentId, u64)> =
            intact.map(|found| (found.content, found.size)).collect();
        let machine = Machine::new(parts.node, parts.incarnation, &staged);
        Self {
            remnants: Remnants::found_in(&parts.staging),
            scrubber: Scrubber::new(parts.scrub_interval),
            patches: PatchExchange::new(
                parts.history.patches().clone(),
                parts.folder.clone(),
                parts.staging.clone(),
            ),
            parts,
            machine,
            #[cfg(not(test))]
            epoch: clock::now(),
            #[cfg(test)]
            test_time: Duration::ZERO,
            offers: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            database_copies: BTreeMap::new(),
            database_offers: BTreeSet::new(),
            sole_copies: sole_copies::SoleCopies::default(),
            cut_copies: cut_copies::CutCopies::default(),
            spares: spares::Spares::default(),
            partials: BTreeMap::new(),
            finishing: Vec::new(),
            jobs: Vec::new(),
            lists: ChunkLists::default(),
            assemblies: BTreeMap::new(),
            late_results: Vec::new(),
            turns: 0,
            turn_begun: Duration::ZERO,
            message_waited: Duration::ZERO,
            processor_wait: ProcessorWait::default(),
            damaged: DamagedFiles::default(),
            pacers: Pacers::default(),
            upkeep: Upkeep::default(),
            counts: TransferCounts::default(),
            reported: Reported::default(),
            buffer: Vec::new(),
            links: BTreeMap::new(),
            unflushed_bytes: 0,
            first_command: None,
            first_message: None,
            served: VecDeque::new(),
            waiting_events: VecDeque::new(),
        }
    }

    /// Works until [`ContentCommand::Stop`], or until the engine or the connections are gone.
    pub fn run(mut self) {
        loop {
            match self.turn() {
                TurnResult::Worked => {}
                TurnResult::Idle => self.sleep(),
                TurnResult::Over => return,
            }
        }
    }

    fn turn(&mut self) -> TurnResult {
        self.send_waiting_events();
        let commands = self.take_commands();
        let messages = self.take_messages();
        if commands == TurnResult::Over || messages == TurnResult::Over {
            return TurnResult::Over;
        }
        self.turns = self.turns.wrapping_add(1);
        self.tick();
        self.send_queued();
        self.close_gaps();
        self.flush();
        let mut worked = commands == TurnResult::Worked || messages == TurnResult::Worked;
        worked |= self.parts.chunks.work();
        if !self.has_event_backlog() {
            worked |= self.assemble() | self.read_next_piece() | self.scrub(self.now());
        }
        worked |= self.finish_patches() | self.exchange_patches();
        if self.is_batch_due(messages) {
            self.flush();
            self.finish_batch();
            worked = true;
        }
        while let Some(done) = self.late_results.pop() {
            self.input(Input::Done(done), &[]);
            worked = true;
        }
        self.flush();
        if worked { TurnResult::Worked } else { TurnResult::Idle }
    }

    /// Whole contents wait for others while messages come or similar ones are on their way, but not for the end of a
    /// long transfer. A batch shares its syncs here, and one entry of the log afterwards.
    fn is_batch_due(&self, messages: TurnResult) -> bool {
        let has_company = self.finishing.iter().all(|whole| self.expects_one_like(whole));
        !self.finishing.is_empty()
            && (self.finishing.len() >= FINISH_BATCH_MAX
                || !has_company
                    && (messages == TurnResult::Idle
                        || self.turns.is_multiple_of(FINISH_TURNS_MAX)))
    }

    /// Lends the buffer for one piece.
    fn with_buffer<T>(&mut self, work: impl FnOnce(&mut Self, &mut [u8]) -> T) -> T {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.resize(PIECE_BYTES, 0);
        let result = work(self, &mut buffer);
        self.buffer = buffer;
        result
    }

    fn now(&self) -> Duration {
        #[cfg(test)]
        return self.test_time;
        #[cfg(not(test))]
        clock::now().saturating_duration_since(self.epoch)
    }

    fn has_event_backlog(&self) -> bool {
        self.waiting_events.len() >= EVENTS_WAITING_MAX
    }

    fn take_commands(&mut self) -> TurnResult {
        for taken in 0..COMMANDS_PER_TURN {
            match self.first_command.take().map_or_else(|| self.parts.commands.try_recv(), Ok) {
                Ok(ContentCommand::Stop) | Err(TryRecvError::Disconnected) => {
                    return TurnResult::Over;
                }
                Ok(ContentCommand::Scrub(kind)) => self.order_scrub(kind),
                Ok(ContentCommand::WithoutReaders(zones)) => self.spares.without_readers = zones,
                Ok(ContentCommand::PatchHint(version, path, basis)) => {
                    self.patches.hint(version, path, basis);
                }
                Ok(ContentCommand::DropRemnants) => {
                    self.remnants.expire(&self.parts.staging, Duration::MAX);
                }
                Ok(ContentCommand::VerifyAfterOutage(noticed)) => self.verify_after_cut(noticed),
                Ok(ContentCommand::VerifyCopies(index)) => self.verify_copies(index),
                Ok(ContentCommand::Check(file)) => self.check(file),
                Ok(
                    command @ (ContentCommand::Adopted { content, .. }
                    | ContentCommand::Release(content)),
                ) => {
                    self.input(Input::Command(command), &[]);
                    self.reclaim_staged(content);
                }
                Ok(command) => self.input(Input::Command(command), &[]),
                Err(TryRecvError::Empty) if taken == 0 => return TurnResult::Idle,
                Err(TryRecvError::Empty) => break,
            }
        }
        TurnResult::Worked
    }

    fn take_messages(&mut self) -> TurnResult {
        let moved = |counts: TransferCounts| counts.sent + counts.received;
        let moved_max = moved(self.counts) + BYTES_PER_TURN;
        for taken in 0..MESSAGES_PER_TURN {
            if moved(self.counts) >= moved_max {
                break;
            }
            match self.first_message.take().map_or_else(|| self.parts.messages.try_recv(), Ok) {
                // It could add to the backlog. A message for the engine cannot, and its sender would seem offline if it waited.
                Ok(event) if self.has_event_backlog() && !is_for_engine(&event) => {
                    self.first_message = Some(event);
                    return if taken == 0 { TurnResult::Idle } else { TurnResult::Worked };
                }
                Ok(event) => self.bulk_event(event),
                Err(TryRecvError::Disconnected) => return TurnResult::Over,
                Err(TryRecvError::Empty) if taken == 0 => return TurnResult::Idle,
                Err(TryRecvError::Empty) => break,
            }
        }
        TurnResult::Worked
    }

    fn bulk_event(&mut self, event: BulkEvent) {
        match event {
            BulkEvent::Up(peer) => {
                self.links.insert(peer, Link::default());
                self.patches.reconnected(peer);
                self.input(Input::Up(peer), &[]);
            }
            BulkEvent::Down(peer) => {
                self.links.remove(&peer);
                self.input(Input::Down(peer), &[]);
            }
            BulkEvent::Drained(peer) => self.drained(peer),
            BulkEvent::Message { from, bytes, .. } if bytes.first() == Some(&ENGINE_TAG) => {
                self.pass_to_engine(from, &bytes);
            }
            BulkEvent::Message { from, bytes, arrived } => {
                if let Err(error) = self.take_frame(from, bytes, arrived) {
                    log::warn!("bad content message: peer={from} error={error:?}");
                }
            }
        }
    }

    fn take_frame(
        &mut self,
        from: NodeId,
        bytes: Vec<u8>,
        arrived: Instant,
    ) -> Result<(), BadFrame> {
        let wire_bytes = u64::try_from(bytes.len()).unwrap_or_default();
        let (frame, held) = envelope::open(bytes)?;
        let (message, payload) = decode(&frame)?;
        if !payload.is_empty() {
            self.counts.received += wire_bytes;
        }
        if let Message::Small { .. } = message {
            // Its request did not tell its size.
            let now = self.now();
            self.pacers.requested.charge(wire_bytes, (self.parts.rate_limit)(), now);
        }
        self.patches.take_message(from, &message, payload);
        let expanded = self.expand(&message);
        let (message, payload) = match &expanded {
            Some((page, bytes)) => (page.clone(), bytes.as_slice()),
            None => (message, payload),
        };
        self.message_waited = clock::now().saturating_duration_since(arrived);
        let payload_bytes = u64::try_from(payload.len()).unwrap_or(u64::MAX);
        let (held, processor_wait) = (held + self.message_waited, self.processor_wait.get());
        let transit = Transit { wire_bytes, held, processor_wait };
        self.input(Input::Message { from, message, payload_bytes, transit }, payload);
        Ok(())
    }

    /// Passes a message between engines on, such as a page of the agreed state. If the engine is busy, the message is
    /// lost, and requested again.
    fn pass_to_engine(&self, from: NodeId, bytes: &[u8]) {
        let bytes = bytes.get(1..).unwrap_or_default().to_vec();
        if self.parts.engine.try_send((from, bytes)).is_err() {
            log::debug!("event=page_dropped from={from}");
        }
    }

    /// Gives one input to the machine and carries out all actions that follow. `payload` holds the bytes after the
    /// header of a message.
    fn input(&mut self, input: Input, payload: &[u8]) {
        let now = self.now();
        self.machine.step(now, input);
        loop {
            let actions = self.machine.actions();
            if actions.is_empty() {
                return;
            }
            for action in actions {
                if let Some(done) = self.act(action, payload) {
                    self.machine.step(now, Input::Done(done));
                }
            }
        }
    }

    fn tick(&mut self) {
        let now = self.now();
        self.turn_begun = now;
        if self.machine.deadline().is_some_and(|due| due <= now) {
            self.input(Input::Tick, &[]);
        }
        self.keep_up(now);
        if self.report_deadline().is_some_and(|due| due <= now) && !self.has_event_backlog() {
            let transfers = self.machine.transfers();
            self.reported =
                Reported { at: now, has_transfers: !transfers.is_empty(), counts: self.counts };
            let advancing = self.machine.advancing_offers();
            self.notify(ContentEvent::Transfers(transfers, self.counts, advancing));
        }
    }

    /// When the engine hears of the transfers next, if there may be news.
    fn report_deadline(&self) -> Option<Duration> {
        let Reported { at, has_transfers, counts } = self.reported;
        match self.machine.deadline() {
            Some(_) => Some(at + TICK),
            None if has_transfers => Some(at),
            None => (counts != self.counts).then_some(at + TICK),
        }
    }

    /// When there is work that waits for time only.
    fn deadline(&self) -> Duration {
        let with_events = [
            self.report_deadline(),
            self.search_deadline(self.turn_begun),
            self.scrubber.deadline(),
            self.jobs.iter().map(ReadJob::due).min(),
        ];
        let with_events = with_events.into_iter().filter(|_| !self.has_event_backlog());
        with_events
            .chain([self.machine.deadline(), self.send_deadline(), self.remnants.deadline()])
            .chain([self.patches.deadline()])
            .flatten()
            .fold(self.upkeep.due, Duration::min)
    }

    fn notify(&mut self, event: ContentEvent) {
        self.waiting_events.push_back(event);
    }

    fn send_waiting_events(&mut self) {
        while let Some(event) = self.waiting_events.pop_front() {
            match self.parts.events.try_send(event) {
                Ok(()) => {}
                // The closed channel of commands ends the thread.
                Err(TrySendError::Disconnected(_)) => return,
                Err(TrySendError::Full(event)) => return self.waiting_events.push_front(event),
            }
        }
    }

    /// Waits for a command, a message, room for an event, or a deadline.
    fn sleep(&mut self) {
        let time = self.deadline().saturating_sub(self.now());
        if self.waiting_events.is_empty() {
            // A wait for readiness alone would spin and yield first. The next turn notices a closed channel.
            select_biased! {
                recv(self.parts.commands) -> command => self.first_command = command.ok(),
                recv(self.parts.messages) -> message => self.first_message = message.ok(),
                recv(self.patches.jobs.results()) -> done => self.patches.jobs.first = done.ok(),
                default(time) => {}
            }
            if let Some(BulkEvent::Message { arrived, .. }) = &self.first_message {
                self.processor_wait.note(clock::now().saturating_duration_since(*arrived));
            }
            return;
        }
        let mut select = Select::new();
        select.recv(&self.parts.commands);
        select.recv(self.patches.jobs.results());
        if self.first_message.is_none() {
            select.recv(&self.parts.messages);
        }
        select.send(&self.parts.events);
        // The next turn finds out what woke it, if anything.
        let _ = select.ready_timeout(time);
    }
}
