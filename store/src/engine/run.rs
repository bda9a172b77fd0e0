//! The `apply` thread: takes events, then makes a [pass](super::pass) over the work that follows from them.

use std::iter::from_fn;
use std::ops::ControlFlow;
use std::time::Duration;

use crossbeam_channel::{Select, never, select_biased};
use pickbox_raft::api::{Delivery, Role};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Hint, Observation, Question, Seen, Sighting};

use crate::engine::clock::TICK_MS;
use crate::engine::cluster::peer_codec;
use crate::engine::content_events::ContentEvents;
use crate::engine::cuts::CutEvent;
use crate::engine::deliveries::Deliveries;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::mounts;
use crate::engine::outbound::Outbound;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::ports::{Channels, Event, Outgoing, Reached, Taken};
use crate::engine::sightings::owed_walk::Walk;
use crate::engine::state::Engine;

/// Events of one channel that are taken before those of the others.
const EVENTS_PER_PASS: usize = 64;
/// Files that entries may place, move or remove before clients and edits of this node get their turn.
const TRIED_PER_PASS: u64 = 128;
/// Rows that may wait for a proposal before sightings have to wait with the watcher.
const OUTBOX_MAX: usize = 16 * 1024;
/// Rows that are taken in while a proposal is in flight or has to wait. The cache of rows holds them.
const NEXT_BATCH_ROWS: usize = 1_024;
/// How long sightings wait for one proposal. A node without a majority must still know what is pending.
const BATCH_WAIT_MS: u64 = 250;

impl Engine {
    /// Runs until the log stops or the engine is told to; then makes a last checkpoint.
    ///
    /// # Errors
    /// When the index, the journal or the state directory fails: the node must stop.
    pub fn run(mut self, channels: &Channels) -> Result<(), Fatal> {
        let ended = self
            .run_until_stop(channels)
            .and_then(|()| self.end_database_writes(Duration::MAX))
            .and_then(|()| self.end_patch_jobs(Duration::MAX));
        if let Err(error) = ended.and_then(|()| self.save_doubts()) {
            self.index.abandon();
            return Err(error);
        }
        self.stop()
    }

    fn run_until_stop(&mut self, channels: &Channels) -> Result<(), Fatal> {
        let start = pickbox_support::clock::now();
        self.ask_to_open();
        let mut woken_by = None;
        let mut deliveries = Deliveries::default();
        let mut contents = ContentEvents::default();
        loop {
            let now = start.elapsed();
            self.set_time_us(u64::try_from(now.as_micros()).unwrap_or(u64::MAX));
            // The disk may have filled up during the wait. Then the event waits too.
            let was_woken = woken_by.is_some();
            if let Some(event) =
                woken_by.take_if(|event| matches!(event, Event::Request(_)) || !self.has_to_stall())
            {
                self.event(event)?;
            }
            let taken = self.take_events(channels, &mut deliveries, &mut contents)? || was_woken;
            if channels.stop.try_recv().is_ok() {
                return Ok(());
            }
            self.pass_sending(|engine| engine.send_outgoing(channels))?;
            self.send_outgoing(channels)?;
            if self.is_stalled() && !self.has_readers_to_serve() {
                Self::rest(channels);
            } else if !(taken || self.has_work() || deliveries.has_rest() || contents.has_rest()) {
                // The engine's clock stands at the beginning of the pass.
                let sleep =
                    self.longest_sleep().saturating_sub(start.elapsed().saturating_sub(now));
                match self.wait(channels, sleep) {
                    ControlFlow::Continue(Some(Event::Log(delivery))) => {
                        woken_by = deliveries.next(|| Some(delivery)).map(Event::Log);
                    }
                    ControlFlow::Continue(event) => woken_by = event,
                    ControlFlow::Break(()) => return Ok(()),
                }
            }
        }
    }

    /// Whether the next pass has work even without an event.
    pub(super) fn has_work(&self) -> bool {
        let has_to_place = !self.inbound.unplaced.is_empty() && self.may(Activity::Place);
        has_to_place
            || self.cuts.has_work()
            || self.has_owners_to_correct()
            || self.has_pages_to_send()
            || self.has_cut_to_propose()
            || self.has_drafts_to_fill()
            || self.has_readers_to_serve()
            || self.has_restore_work()
            || self.has_versions_to_copy()
            || self.has_folder_to_check()
            || self.has_reads_to_answer()
    }

    /// Sets the current time, in milliseconds of this run.
    pub fn set_time(&mut self, now_ms: u64) {
        self.set_time_us(now_ms.saturating_mul(1_000));
    }

    fn set_time_us(&mut self, now_us: u64) {
        self.clock.now_ms = now_us / 1_000;
        self.clock.now_us = now_us;
        self.pending.set_time(now_us);
        self.start_lock_clocks();
        self.disk.owners.accounts.set_time(self.clock.now_ms);
    }

    /// Takes one event. [`Self::pass`] does the work that follows from it.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn event(&mut self, event: Event) -> Result<(), Fatal> {
        match event {
            Event::Log(delivery) => self.delivery(delivery),
            Event::Sighting(sighting) => {
                self.divert_sighting(sighting)?.map_or(Ok(()), |it| self.sighting(it))
            }
            Event::Content(event) => self.content_event(event),
            Event::Peer(from, bytes) => self.peer_message(from, &bytes),
            Event::Request(request) => self.request(request),
            Event::Synced(done) => self.synced(&done),
        }
    }

    /// The messages since the last call. They must not be sent before the notes about them are in the journal: see
    /// [`Self::is_journal_written`].
    pub fn take_outgoing(&mut self) -> impl Iterator<Item = Outgoing> + '_ {
        self.out.drain(..)
    }

    fn take_events(
        &mut self,
        channels: &Channels,
        deliveries: &mut Deliveries,
        contents: &mut ContentEvents,
    ) -> Result<bool, Fatal> {
        // An event that waits for space must not be overtaken, so only the next pass ends a rest.
        let mut taken = false;
        let rested = self.is_stalled();
        // While the disk is full, only clients are served. The log keeps its entries until there is space.
        let tried_max = self.inbound.tried_count() + TRIED_PER_PASS;
        for _ in 0..EVENTS_PER_PASS {
            let has_had_turn = self.inbound.tried_count() >= tried_max || self.has_backlog();
            if rested || self.has_to_stall() || has_had_turn {
                break;
            }
            let Some(delivery) = deliveries.next(|| channels.deliveries.try_recv().ok()) else {
                break;
            };
            taken = true;
            self.event(Event::Log(delivery))?;
        }
        macro_rules! take {
            ($items:expr, $wrap:expr) => {
                // All at once: a sender that waits for room is woken once, not for each.
                for item in $items.take(EVENTS_PER_PASS).collect::<Vec<_>>() {
                    taken = true;
                    self.event($wrap(item))?;
                }
            };
        }
        take!(channels.requests.try_iter(), Event::Request);
        let receive = || channels.contents.try_recv().ok();
        if rested || self.is_stalled() {
            for event in from_fn(|| contents.next_without_space(receive)).take(EVENTS_PER_PASS) {
                self.event(Event::Content(event))?;
            }
            for (from, bytes) in channels.peers.try_iter().take(EVENTS_PER_PASS) {
                self.peer_question(from, &bytes)?;
            }
            return Ok(taken);
        }
        take!(from_fn(|| contents.next(receive)), Event::Content);
        take!(channels.synced.try_iter(), Event::Synced);
        take!(channels.peers.try_iter(), |(from, bytes)| Event::Peer(from, bytes));
        if self.reads_sightings() {
            // All that the channel holds: each placed file has an echo, and edits of users wait behind the echoes.
            for _ in 0..channels.sightings.len() {
                if self.is_next_batch_full() {
                    break;
                }
                let Ok(sighting) = channels.sightings.try_recv() else { break };
                taken = true;
                self.event(Event::Sighting(sighting))?;
            }
        }
        Ok(taken)
    }

    /// Whether sightings are taken. They wait with the watcher during the start, and while too many rows wait in the
    /// outbox.
    #[must_use]
    pub fn takes_sightings(&self) -> bool {
        self.is_live() && self.pending.queued_count() < OUTBOX_MAX
    }

    /// Whether the watcher's channel is read. Services have room beyond a full outbox.
    fn reads_sightings(&self) -> bool {
        self.takes_sightings()
            || self.is_live()
                && self.order.services.is_focus_exclusive()
                && self.pending.queued_count() < 2 * OUTBOX_MAX
    }

    /// Whether the next proposal is full already. More rows and bytes would only be pushed out of memory
    /// before their turn, and be read again.
    fn is_next_batch_full(&self) -> bool {
        let Outbound { data, sent_ms, pace, .. } = &self.outbound;
        // The change of a service goes between two batches, so it must not wait behind other sightings.
        let is_paced = pace.waits(self.clock.now_ms) && self.order.services.zones().is_empty();
        (self.pending.in_flight_count() > 0 || is_paced)
            && !self.cuts.is_pausing()
            && !self.order.services.is_focus_exclusive()
            && self.clock.now_ms < sent_ms + BATCH_WAIT_MS
            && (data.fills_next_proposal() || self.pending.queued_count() >= NEXT_BATCH_ROWS)
    }

    /// Waits for clients, the stop, or the next check for space.
    fn rest(channels: &Channels) {
        let mut select = Select::new();
        select.recv(&channels.requests);
        select.recv(&channels.stop);
        let _ = select.ready_timeout(Duration::from_millis(TICK_MS));
    }

    /// Sleeps until the next event or deadline; breaks at the stop. It receives the event, because a wait for
    /// readiness alone spins and yields first, on a core that the other threads of the edit need.
    fn wait(&self, channels: &Channels, sleep: Duration) -> ControlFlow<(), Option<Event>> {
        let no_sightings = never();
        let is_ahead = self.is_next_batch_full();
        let sightings =
            if self.reads_sightings() && !is_ahead { &channels.sightings } else { &no_sightings };
        ControlFlow::Continue(select_biased! {
            recv(channels.stop) -> stop => match stop {
                Ok(()) => return ControlFlow::Break(()),
                Err(_) => None,
            },
            recv(self.bell.heard) -> _ => None,
            recv(channels.deliveries) -> delivery => delivery.ok().map(Event::Log),
            recv(channels.requests) -> request => request.ok().map(Event::Request),
            recv(channels.contents) -> event => event.ok().map(Event::Content),
            recv(channels.synced) -> done => done.ok().map(Event::Synced),
            recv(channels.peers) -> message => message.ok().map(|(from, bytes)| Event::Peer(from, bytes)),
            recv(sightings) -> sighting => sighting.ok().map(Event::Sighting),
            default(sleep) => None,
        })
    }

    /// The time until there is work without an event.
    pub(super) fn longest_sleep(&self) -> Duration {
        // Work that is due earlier is done at the next tick.
        let due_ms =
            self.deadline().into_iter().chain(self.next_tick(self.is_next_batch_full())).min();
        let sleep_ms = due_ms.map_or(u64::MAX, |due_ms| {
            due_ms.max(self.clock.next_tick_ms).saturating_sub(self.clock.now_ms)
        });
        Duration::from_millis(sleep_ms.min(mounts::CHECK_MS))
    }

    fn send_outgoing(&mut self, channels: &Channels) -> Result<(), Fatal> {
        if !self.is_journal_written() {
            // A proposal must not be out before the note about it.
            return Ok(());
        }
        let mut refused = Vec::new();
        let mut unreached = Vec::new();
        for outgoing in self.out.drain(..) {
            match outgoing {
                Outgoing::Log(command) => (channels.log)(command),
                Outgoing::Watch(ask) => {
                    if (channels.watch)(&ask) == Taken::No {
                        refused.push(ask);
                    }
                }
                Outgoing::Content(command) => (channels.content)(command),
                Outgoing::Peer(to, bytes) => {
                    if (channels.peer)(to, bytes) == Reached::No {
                        unreached.push(to);
                    }
                }
                Outgoing::NodeStatus { to, number, store } => {
                    let vitals = (channels.vitals)(&store);
                    (channels.peer)(
                        to,
                        peer_codec::encode_node_status(number, vitals, channels.path_hash),
                    );
                }
                Outgoing::Sync(job) => {
                    // The syncer takes one job at a time and the engine asks for no second one.
                    let _ = channels.sync.try_send(job);
                }
            }
        }
        for ask in refused {
            self.not_taken(&ask);
        }
        for peer in unreached {
            self.peer_unreachable(peer);
        }
        // Requests for the status of unreachable nodes need not wait.
        self.peer_status_pass()
    }

    fn delivery(&mut self, delivery: Delivery) -> Result<(), Fatal> {
        match delivery {
            Delivery::Entries(entries) => self.apply_entries(&entries),
            Delivery::Refused { serial, reason } => {
                log::debug!("event=refused serial={serial} reason={reason:?}");
                self.refused(serial)
            }
            Delivery::NeedState { from, at_least } => self.need_state(from, at_least),
            Delivery::Role(change) => {
                self.cluster.quorum.leads = change.role == Role::Leader;
                self.leader_is(change.leader);
                self.count_locks();
                Ok(())
            }
            Delivery::Read { id, index } => self.read_at(id, index),
            Delivery::Stopped(why) => Err(Fatal::Worker(why)),
        }
    }

    fn take_observation(&mut self, observation: Observation) -> Result<(), Fatal> {
        if matches!(observation.seen, Seen::Gone | Seen::ParentGone) {
            self.deletions.held.gather();
        }
        let before = self.pending.queued().next_back();
        if observation.hint.has(Hint::PRECEDES_COPY) {
            self.observe_needed(observation)?;
        } else {
            self.observe(observation)?;
        }
        self.follow_edit(before);
        Ok(())
    }

    fn sighting(&mut self, sighting: Sighting) -> Result<(), Fatal> {
        match sighting {
            Sighting::Saw(observation) => self.take_observation(observation),
            Sighting::DeletionsComplete => {
                self.deletions.held.end_gathering();
                Ok(())
            }
            Sighting::Looked { dir, ino, looks } => self.looked(dir, ino, looks),
            Sighting::Listed { dir, ino, mut names } => {
                self.deletions.held.gather();
                names.sort_unstable();
                self.listed(dir, ino, &names)
            }
            Sighting::Unlisted { dir, errno } => self.unlisted(dir, errno),
            Sighting::CopyMoment(moment) => self.copy_moment(&moment),
            Sighting::Marked(marks) => {
                self.take_cut_marks(marks);
                Ok(())
            }
            Sighting::DeletedUnseen(path) => self.miss(&path),
            Sighting::Delayed { path, by_ms } => self.change_was_delayed(&path, by_ms),
            Sighting::EventsLost => {
                self.spoil_copies(&RelPath::root());
                self.sightings.after_loss = Walk::Asked;
                Ok(())
            }
            Sighting::WalkStarted(top) => {
                if top.is_root() {
                    self.check_stamp()?;
                    self.sightings.after_loss.started();
                    self.sightings.ignoring.walk.started();
                    self.sightings.review.walk_started(wall_time(&self.disk.folder));
                }
                self.deletions.held.walk_started();
                Ok(())
            }
            Sighting::WalkDone { top, complete } => {
                if top.is_root() {
                    self.end_missed_directories()?;
                    self.sightings.after_loss.ended();
                    self.sightings.ignoring.walk.ended();
                    self.sightings.review.walk_done();
                }
                self.deletions.held.walk_done();
                self.walk_done(&top, complete)?;
                if !self.has_scanned() {
                    return Ok(());
                }
                self.recheck_unnamed_rows()?;
                self.end_racy()
            }
            Sighting::RootGone => {
                self.lose_root();
                Ok(())
            }
            Sighting::RootBack => {
                self.find_root();
                Ok(())
            }
            Sighting::Flushed(flushed) => match flushed.id {
                Question::Flush(number) => self.flushed(number, &flushed),
                Question::Cut(number) => self.step_cuts(CutEvent::Marked(number)),
                Question::Round(number) => self.round_flushed(number),
                Question::Rot(number) => self.suspects_flushed(number),
                Question::FolderCheck(number) => self.folder_check_flushed(number, &flushed),
            },
        }
    }

    pub(super) fn tick(&mut self) -> Result<(), Fatal> {
        if self.clock.now_ms < self.clock.next_tick_ms {
            return Ok(());
        }
        self.clock.next_tick_ms = self.clock.now_ms + TICK_MS;
        self.end_overdue_missing()?;
        self.disk_tick()?;
        self.sightings_tick()?;
        self.inbound_tick()?;
        self.cluster_tick()?;
        self.lifecycle_tick()?;
        self.outbound_tick()?;
        self.clients_tick()?;
        self.last_changes_tick()?;
        self.lost_turns_tick();
        self.service_attributes_tick()?;
        self.scrub_tick()?;
        self.forgetting_tick()?;
        if std::mem::take(&mut self.lifecycle.index_changed) {
            self.index.commit()?;
        }
        self.keeping_tick()?;
        self.propose()
    }

    /// When any part has work that needs no event, in milliseconds of this run; `None` if never. Each folder has its
    /// own deadline beside its tick.
    pub(super) fn deadline(&self) -> Option<u64> {
        let all = [
            self.next_tick(self.pending.waits_for_time()),
            self.disk_deadline(),
            self.owners_deadline(),
            self.sightings_deadline(),
            self.inbound_deadline(),
            self.cluster_deadline(),
            self.lifecycle_deadline(),
            self.outbound_deadline(),
            self.clients_deadline(),
            self.last_changes_deadline(),
            self.service_attributes_deadline(),
            self.cuts.deadline(self.clock.now_ms),
            self.guard_deadline(),
            self.scrubs.deadline(),
            self.forgetting_deadline(),
            self.keeping_deadline(),
            self.ending.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// The time of the next tick, if there is work that waits for time only.
    pub(super) fn next_tick(&self, waits: bool) -> Option<u64> {
        waits.then(|| self.clock.now_ms + TICK_MS)
    }
}
