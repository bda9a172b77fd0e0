//! The loop of the engine's thread, `apply`: it takes events, makes a [pass](super::pass) over the work that follows
//! from them, sends the resulting messages, and sleeps if nothing is left to do.
//!
//! One thread serves the log, the watcher, the clients and the other nodes. So each turn of the loop takes only a
//! bounded share from each of them, and a burst from one cannot starve the others.
//!
//! A node is *stalled* while its disk is full. The index cannot be used any more after a failed write, so a stalled
//! node only answers questions, and all other events wait until there is space. A *tick* is the timed work of all
//! parts, done at most every [`TICK_MS`].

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

/// The most events that are taken from one channel before the other channels get their turn.
const EVENTS_PER_PASS: usize = 64;
/// Files that entries may place, move or remove before clients and edits of this node get their turn.
const TRIED_PER_PASS: u64 = 128;
/// The most rows in the outbox. Beyond that, sightings wait in the watcher, which bounds the engine's memory.
const OUTBOX_MAX: usize = 16 * 1024;
/// The most rows that are collected for the next proposal while that cannot be sent yet. So many fit into the cache of
/// rows.
const NEXT_BATCH_ROWS: usize = 1_024;
/// How long sightings are left unread after a proposal was sent. Without a majority it is never committed, and the node
/// must still learn of local changes to report them as pending.
const BATCH_WAIT_MS: u64 = 250;

impl Engine {
    /// Runs until the log stops or the engine is told to; then makes a last checkpoint.
    ///
    /// # Errors
    /// When the index, the journal or the state directory fails: the node must stop.
    pub fn run(mut self, channels: &Channels) -> Result<(), Fatal> {
        // Jobs on other threads may still be writing into files of the folder. They are awaited, so that the last
        // checkpoint has their rows. `save_doubts` makes the next run read the files that may have been written unseen.
        let ended = self
            .run_until_stop(channels)
            .and_then(|()| self.end_database_writes(Duration::MAX))
            .and_then(|()| self.end_patch_jobs(Duration::MAX));
        if let Err(error) = ended.and_then(|()| self.save_doubts()) {
            // Closing the index would make its state durable in the middle of a step. It is left as a kill would leave
            // it, and the next run applies the log again from the last checkpoint.
            self.index.abandon();
            return Err(error);
        }
        self.stop()
    }

    fn run_until_stop(&mut self, channels: &Channels) -> Result<(), Fatal> {
        let start = pickbox_support::clock::now();
        // The first proposal of a run. Once it is applied, no proposal of the former run can be committed any more.
        self.ask_to_open();
        let mut woken_by = None;
        let mut deliveries = Deliveries::default();
        let mut contents = ContentEvents::default();
        loop {
            let now = start.elapsed();
            self.set_time_us(u64::try_from(now.as_micros()).unwrap_or(u64::MAX));
            // The event that ended the last sleep comes first. If the disk has filled up meanwhile, it is kept until
            // there is space. A client's request is not kept: it gets an answer even then.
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
            // Queued messages go out at two points: in the middle of the pass, so that a proposal does not wait for
            // background work, and at its end.
            self.pass_sending(|engine| engine.send_outgoing(channels))?;
            self.send_outgoing(channels)?;
            // Sending a file's content to a client needs no space, so a stalled node goes on with that at full speed.
            // Otherwise it rests, since the work and the events that it leaves undone would make it spin. Any other
            // node sleeps only if nothing is left for which no channel would wake it: what follows from the events just
            // `taken`, unfinished jobs, and events that were received but not handled yet (`has_rest`).
            if self.is_stalled() && !self.has_readers_to_serve() {
                Self::rest(channels);
            } else if !(taken || self.has_work() || deliveries.has_rest() || contents.has_rest()) {
                // The engine's clock was set at the beginning of this turn, so the time since then is deducted.
                let sleep =
                    self.longest_sleep().saturating_sub(start.elapsed().saturating_sub(now));
                match self.wait(channels, sleep) {
                    ControlFlow::Continue(Some(Event::Log(delivery))) => {
                        // A large delivery has to be split into parts like any other.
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
        // Under a halt these files stay unplaced, and counting them as work would make the loop spin.
        let has_to_place = !self.inbound.unplaced.is_empty() && self.may(Activity::Place);
        has_to_place
            // Each of these jobs does a bounded share in a pass, and no event announces the next share. If one were
            // missing here, the engine would sleep between its shares, while a client, a peer or a paused service
            // waits.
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
        // The expiry of a lock counts from a time read after its entry was applied. An earlier time could end a lock on
        // which its holder still relies.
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
                // A sighting in the directory of a service only marks paths for its next cut, and ends there.
                match self.divert_sighting(sighting)? {
                    Some(sighting) => self.sighting(sighting),
                    None => Ok(()),
                }
            }
            Event::Content(event) => self.content_event(event),
            Event::Peer(from, bytes) => self.peer_message(from, &bytes),
            Event::Request(request) => self.request(request),
            Event::Synced(done) => self.synced(&done),
        }
    }

    /// Takes the messages that wait to be sent. Send them only if [`Self::is_journal_written`]: otherwise a restart
    /// would not know of a proposal that the log may commit.
    pub fn take_outgoing(&mut self) -> impl Iterator<Item = Outgoing> + '_ {
        self.out.drain(..)
    }

    /// Takes a bounded share of the events that wait in each channel. Returns whether any was taken that may bring more
    /// work, in which case the loop does not sleep.
    fn take_events(
        &mut self,
        channels: &Channels,
        deliveries: &mut Deliveries,
        contents: &mut ContentEvents,
    ) -> Result<bool, Fatal> {
        let mut taken = false;
        // If the turn began stalled, it stays so even if space turns up meanwhile. The loop may be keeping an earlier
        // event (`woken_by`), which later ones must not overtake.
        let was_stalled = self.is_stalled();
        let tried_max = self.inbound.tried_count() + TRIED_PER_PASS;
        for _ in 0..EVENTS_PER_PASS {
            // Applying an entry also places its files. With a backlog of unplaced files, the contents of further
            // entries would outgrow the memory.
            let has_had_turn = self.inbound.tried_count() >= tried_max || self.has_backlog();
            // Entries that are not taken are not lost: the log keeps them.
            // `has_to_stall` asks the disk before each delivery, since the last one may have filled it, and a failed
            // write to the index ends the node.
            if was_stalled || self.has_to_stall() || has_had_turn {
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
                // Collected before any is handled, so that a sender that waits for room is woken once, not for each.
                for item in $items.take(EVENTS_PER_PASS).collect::<Vec<_>>() {
                    taken = true;
                    self.event($wrap(item))?;
                }
            };
        }
        take!(channels.requests.try_iter(), Event::Request);
        let receive = || channels.contents.try_recv().ok();
        // Without space, only those events are taken that write nothing. The node has to go on answering other hosts,
        // or it would seem to hang. They bring no work, so they do not count as taken.
        // `is_stalled` covers a disk that has filled up during this turn.
        if was_stalled || self.is_stalled() {
            for event in from_fn(|| contents.next_without_space(receive)).take(EVENTS_PER_PASS) {
                self.event(Event::Content(event))?;
            }
            // Messages of peers that could lead to a write do not wait. They are dropped, and their senders repeat
            // them.
            for (from, bytes) in channels.peers.try_iter().take(EVENTS_PER_PASS) {
                self.peer_question(from, &bytes)?;
            }
            return Ok(taken);
        }
        take!(from_fn(|| contents.next(receive)), Event::Content);
        take!(channels.synced.try_iter(), Event::Synced);
        take!(channels.peers.try_iter(), |(from, bytes)| Event::Peer(from, bytes));
        if self.reads_sightings() {
            // Not just `EVENTS_PER_PASS`, but all that the channel holds now: the watcher reports each file that the
            // engine has placed, and the edits of users wait behind those echoes.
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

    /// Whether sightings of the whole folder are taken. They wait in the watcher while a start replays the log, since
    /// there is no current agreed picture to compare them with, and while the outbox is full.
    #[must_use]
    pub fn takes_sightings(&self) -> bool {
        self.is_live() && self.pending.queued_count() < OUTBOX_MAX
    }

    /// Whether the watcher's channel is read.
    ///
    /// While the outbox is full, the watcher is told to report only the directories of services. Those reports are
    /// still read, up to a second limit: a takeover loses what a service has not sent, so its changes must not wait
    /// behind a burst elsewhere.
    fn reads_sightings(&self) -> bool {
        self.takes_sightings()
            // `is_live` is only defensive: the focus becomes exclusive only after the replay.
            || (self.is_live()
                // Without that focus, the sightings of all other files would overfill the outbox.
                && self.order.services.is_focus_exclusive()
                // Even with that focus, an outbox without a limit could fill the engine's memory.
                && self.pending.queued_count() < 2 * OUTBOX_MAX)
    }

    /// Whether sightings should wait in the watcher, because the next proposal is full and cannot be sent yet. More
    /// rows and bytes would only be pushed out of memory before their turn, and each file would be read and hashed
    /// twice.
    fn is_next_batch_full(&self) -> bool {
        let Outbound { data, sent_ms, pace, .. } = &self.outbound;
        // A burst is *paced*, that is, sent in batches with pauses, so that the edits of other hosts get in between.
        // The change of a service is sent during such a pause too, so in a folder with services it has to be read.
        let is_paced = pace.waits(self.clock.now_ms) && self.order.services.zones().is_empty();
        let next_has_to_wait = self.pending.in_flight_count() > 0 || is_paced;
        // A proposal that can leave now makes room at once, so holding sightings back would only delay them.
        if !next_has_to_wait {
            return false;
        }
        if self.cuts.is_pausing() {
            // A service is paused for a cut, which needs the watcher's answer. That comes as a sighting.
            return false;
        }
        if self.order.services.is_focus_exclusive() {
            // The watcher reports only the changes of services now, and those do not wait for the full outbox.
            return false;
        }
        let may_wait_longer = self.clock.now_ms < sent_ms + BATCH_WAIT_MS;
        may_wait_longer
            && (data.fills_next_proposal() || self.pending.queued_count() >= NEXT_BATCH_ROWS)
    }

    /// Sleeps while the disk is full: until a client's request, the stop, or the next check for space. The other
    /// channels are left out, because their unread events would end the sleep at once.
    fn rest(channels: &Channels) {
        let mut select = Select::new();
        select.recv(&channels.requests);
        select.recv(&channels.stop);
        let _ = select.ready_timeout(Duration::from_millis(TICK_MS));
    }

    /// Sleeps until the next event, for at most `sleep`. Returns that event, or `Break` if the engine is told to stop.
    ///
    /// The event is received here, because a wait for readiness alone spins and yields first, on a core that the other
    /// threads of an edit need.
    fn wait(&self, channels: &Channels, sleep: Duration) -> ControlFlow<(), Option<Event>> {
        // Sightings that would not be taken must not wake the engine either.
        let no_sightings = never();
        let is_batch_full = self.is_next_batch_full();
        let sightings = if self.reads_sightings() && !is_batch_full {
            &channels.sightings
        } else {
            &no_sightings
        };
        ControlFlow::Continue(select_biased! {
            recv(channels.stop) -> stop => match stop {
                Ok(()) => return ControlFlow::Break(()),
                // The daemon drops the sender only just before its process ends, and it stops the engine when the
                // thread behind another channel has ended. So a closed channel makes the loop spin only for a moment.
                Err(_) => None,
            },
            // A job on another thread has ended. The next pass collects its result.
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
        let deadline_ms = self.deadline();
        // No event says that `BATCH_WAIT_MS` is over, so the engine polls while it leaves sightings unread.
        let batch_check_ms = self.next_tick(self.is_next_batch_full());
        let due_ms = deadline_ms.into_iter().chain(batch_check_ms).min();
        // Timed work is only done by a tick, so waking before the next one would be useless.
        let sleep_ms = due_ms.map_or(u64::MAX, |due_ms| {
            due_ms.max(self.clock.next_tick_ms).saturating_sub(self.clock.now_ms)
        });
        // No event reports a new mount, so even an idle engine wakes up to look for one.
        Duration::from_millis(sleep_ms.min(mounts::CHECK_MS))
    }

    /// Hands the queued messages to the other threads, and deals with those that cannot be delivered.
    fn send_outgoing(&mut self, channels: &Channels) -> Result<(), Fatal> {
        if !self.is_journal_written() {
            // The disk is full. A proposal must not leave before the journal has the note about it, or a restart would
            // not know that the log may commit it. All messages stay queued, in their order.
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
                    // This is an answer, so no client of this node has to be told if the peer is unreachable.
                    (channels.peer)(
                        to,
                        peer_codec::encode_node_status(number, vitals, channels.path_hash),
                    );
                }
                Outgoing::Sync(job) => {
                    // This cannot fail for lack of room: the engine waits for the end of one job before it sends the
                    // next.
                    let _ = channels.sync.try_send(job);
                }
            }
        }
        // The engine never waits for a busy watcher. It arranges to ask again, or for a walk of the whole folder.
        for ask in refused {
            self.not_taken(&ask);
        }
        // Clients that wait for such a node are answered now, instead of running into their timeouts.
        for peer in unreached {
            self.peer_unreachable(peer);
        }
        // A client that asked for the status of all nodes may have been waiting only for the unreachable ones.
        self.peer_status_pass()
    }

    /// Takes a message of the log.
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
                // Only the leader lets locks expire, so their clocks start or stop with that role.
                self.count_locks();
                Ok(())
            }
            Delivery::LeftOut(servers) => {
                self.cluster.quorum.left_out = servers;
                self.regroup_offers();
                Ok(())
            }
            Delivery::Read { id, index } => self.read_at(id, index),
            Delivery::Stopped(why) => Err(Fatal::Worker(why)),
        }
    }

    /// Takes what the watcher found at one path.
    fn take_observation(&mut self, observation: Observation) -> Result<(), Fatal> {
        // More deletions may follow. The check for mass deletion waits for `DeletionsComplete`, so that it judges them
        // together and not in harmless portions.
        if matches!(observation.seen, Seen::Gone | Seen::ParentGone) {
            self.deletions.held.gather();
        }
        let last_queued = self.pending.queued().next_back();
        // The file existed when a database was copied, and the copy may refer to it. So the copy must not be sent
        // without it.
        if observation.hint.has(Hint::PRECEDES_COPY) {
            self.observe_needed(observation)?;
        } else {
            self.observe(observation)?;
        }
        // For the metrics: if this sighting has queued an edit, the time until other hosts have it may be measured.
        self.follow_edit(last_queued);
        Ok(())
    }

    /// Takes a message of the watcher. A *walk* lists a directory tree and reports all of its entries.
    fn sighting(&mut self, sighting: Sighting) -> Result<(), Fatal> {
        match sighting {
            Sighting::Saw(observation) => self.take_observation(observation),
            Sighting::DeletionsComplete => {
                self.deletions.held.end_gathering();
                Ok(())
            }
            // The names and `stat`s that a walk has found in one directory.
            Sighting::Looked { dir, ino, looks } => self.looked(dir, ino, looks),
            // Known names that the listing lacks may be deletions, which are gathered like reported ones.
            Sighting::Listed { dir, ino, mut names } => {
                self.deletions.held.gather();
                names.sort_unstable();
                self.listed(dir, ino, &names)
            }
            // A directory could not be listed, which `pickbox status` reports.
            Sighting::Unlisted { dir, errno } => self.unlisted(dir, errno),
            // Says which files existed when a database was copied. The copy waits until those are sent.
            Sighting::CopyMoment(moment) => self.copy_moment(&moment),
            Sighting::Marked(marks) => {
                self.take_cut_marks(marks);
                Ok(())
            }
            // A copy of a database may refer to this file, which can no longer be sent. Such a copy is given up.
            Sighting::DeletedUnseen(path) => self.miss(&path, false),
            Sighting::Delayed { path, by_ms } => self.change_was_delayed(&path, by_ms),
            Sighting::EventsLost => {
                // The copies of databases that wait to be sent may refer to files that came and went unreported, so
                // they are given up. And the order of changes is unknown until a new walk of the whole folder has
                // ended.
                self.spoil_copies(&RelPath::root());
                self.sightings.after_loss = Walk::Asked;
                Ok(())
            }
            Sighting::WalkStarted(top) => {
                if top.is_root() {
                    // If the file system was rolled back to a snapshot, the walk would report old versions as edits.
                    self.check_stamp()?;
                    // These three need a look at every file, which only a walk of the whole folder gives: lost events,
                    // files that are no longer ignored, and attributes that may have changed unseen.
                    self.sightings.after_loss.started();
                    self.sightings.ignoring.walk.started();
                    self.sightings.review.walk_started(wall_time(&self.disk.folder));
                }
                // No deletion is judged during any walk, which may show that the files were only moved.
                self.deletions.held.walk_started();
                self.sightings.owed_listings.walk_started(&top);
                Ok(())
            }
            Sighting::WalkDone { top, complete } => {
                if top.is_root() {
                    // Only a walk of the whole folder proves that a missing directory was not moved elsewhere. One that
                    // is not `complete` counts too, or a single unreadable directory would keep these waits from ever
                    // ending.
                    self.end_missed_directories()?;
                    self.sightings.after_loss.ended();
                    self.sightings.ignoring.walk.ended();
                    self.sightings.review.walk_done();
                }
                self.deletions.held.walk_done();
                self.sightings.owed_listings.walk_done(self.clock.now_ms);
                self.walk_done(&top, complete)?;
                // The last two steps clear up after the former run, and rely on the first scan having seen every file.
                if !self.has_scanned() {
                    return Ok(());
                }
                // Rows that lost their names to other files, and whose own files have not turned up, are missing.
                self.recheck_unnamed_rows()?;
                // Files that changed just before the last stop are being read again now, so the note about them can go.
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
            // The watcher has reported everything that happened before a question. The part that asked can go on.
            Sighting::Flushed(flushed) => match flushed.id {
                Question::Flush(number) => self.flushed(number, &flushed),
                Question::Cut(number) => self.step_cuts(CutEvent::Marked(number)),
                // For the order between a service's databases and its other files.
                Question::Round(number) => self.round_flushed(number),
                // For files with unexpected bytes, which are corrupt only if no event shows an edit.
                Question::Rot(number) => self.suspects_flushed(number),
                Question::FolderCheck(number) => self.folder_check_flushed(number, &flushed),
            },
        }
    }

    /// Does the timed work of all parts, unless the last tick was less than [`TICK_MS`] ago.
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
        self.takeover_bars_tick()?;
        self.lost_turns_tick();
        self.service_attributes_tick()?;
        self.scrub_tick()?;
        self.forgetting_tick()?;
        // Other threads read only what is committed. `keeping_tick` comes after that, because those threads must see
        // the same snapshots as it does when it decides which old contents to keep.
        if std::mem::take(&mut self.lifecycle.index_changed) {
            self.index.commit()?;
        }
        self.keeping_tick()?;
        // The timed work may have queued changes, or ended their wait.
        self.propose()
    }

    /// The earliest time at which any part has work without an event, in milliseconds of this run; `None` if none has.
    /// An idle engine sleeps through its ticks, so each part with timed work has to be listed here. `lost_turns_tick`
    /// is not, since the locks of a service cause ticks all the time. The *guard* is the check for mass deletion.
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
            self.takeover_bars_deadline(),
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

    /// The deadline of a part that only polls: one tick from now if it `waits` for something, else none.
    pub(super) fn next_tick(&self, waits: bool) -> Option<u64> {
        waits.then(|| self.clock.now_ms + TICK_MS)
    }
}
