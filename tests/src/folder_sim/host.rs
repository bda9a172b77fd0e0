//! One node: its disk, its daemon, its users.

mod patch_link;
pub(super) mod patches;
mod spares;
mod worker;

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use pickbox_fs::simulated::FileSystem;
use pickbox_fs::{Accounts, FakeNameService, Folder, FolderError};
use pickbox_raft::api::{Command, Delivery, Role, RoleChange};
use pickbox_raft_core::ids::{ClusterId, Incarnation, NodeId, ReadId, Term};
use pickbox_raft_core::log::{Entry, Proposal};
use pickbox_store::agreed::level;
use pickbox_store::contents::history::HistoryStore;
use pickbox_store::contents::worker::patch_exchange::PatchExchange;
use pickbox_store::engine::ports::{Outgoing, StoreStatus, WatchRequest};
use pickbox_store::engine::{
    Engine, EngineOptions, Event, ExistingFilesPolicy, Fatal, FolderRule, InvariantCheck,
    LeftServices, StateDir, open_index, peer_codec, set_aside,
};
use pickbox_store::syncer::{self, SyncDone, SyncJob};
use pickbox_types::breaker::HoldRule;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::observation::{Observation, Seen, Sighting};
use pickbox_types::owner::OwnerRule;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::time::Time;
use pickbox_watch::simulated::Steps;

use self::patch_link::PatchLink;
use self::worker::Worker;
use super::between::Between;
use super::features::Feature;
use super::old_disks::DiskSnapshot;
use super::people::{People, Shared, Written, lock};
use super::replicated_log::length_at;
use super::said;

/// Sightings that the watcher may be ahead.
const SIGHTINGS_MAX: usize = 8;

/// What a kill takes away.
pub(super) struct Up {
    engine: Engine,
    invariants: InvariantCheck,
    watch: Steps,
    sightings: VecDeque<Sighting>,
    asks: VecDeque<WatchRequest>,
    pub(super) proposed: Option<Arc<Proposal>>,
    sync: Option<SyncJob>,
    history: Arc<HistoryStore>,
    worker: Worker,
    patch_link: PatchLink,
    /// Questions to the log for the index of a fresh read.
    reads: VecDeque<ReadId>,
    /// Messages to other engines that are not delivered yet.
    pub(super) messages: VecDeque<(NodeId, Vec<u8>)>,
    /// While it gets no entries before it has taken over a state: when the log tells it so next.
    pub(super) needs_state_us: Option<u64>,
    /// The events that wait while the disk is full.
    held_back: VecDeque<Event>,
    /// The servers without which its node goes on, as far as the engine was told.
    pub(super) left_out: Vec<NodeId>,
    /// The number of entries that the engine has last reported as placed.
    pub(super) reported_placed: usize,
    started_us: u64,
    life: u64,
}

/// The size of a disk that is not full, and what a full one has left.
const DISK_BYTES: u64 = 1 << 40;
const FULL_LEFT_BYTES: u64 = 12 << 20;

/// The most waiting requests that the watcher gets one by one.
const SINGLE_ASKS_MAX: usize = 256;

/// The direction in which a cut link still works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leak {
    /// The host gets entries and messages.
    Hears,
    /// Its proposals and messages arrive.
    Speaks,
}

/// One node.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Host {
    pub(super) at: usize,
    /// Its number as a member, which changes when it is admitted anew.
    pub(super) id: NodeId,
    pub(super) holds: HoldRule,
    pub(super) owners: OwnerRule,
    pub(super) names: FakeNameService,
    /// Those of its accounts that come and go.
    pub(super) accounts: Vec<(&'static str, u32)>,
    /// All accounts that it has ever had.
    pub(super) former_accounts: BTreeSet<(&'static str, u32)>,
    pub(super) existing_files: ExistingFilesPolicy,
    /// Whether neither the log nor other nodes reach it.
    pub(super) is_cut_off: bool,
    /// What passes all the same.
    pub(super) leak: Option<Leak>,
    /// Whether no server leads. That happens only beside a witness.
    pub(super) lacks_leader: bool,
    /// Which folder its next start accepts.
    pub(super) folder_rule: FolderRule,
    /// The last snapshot of its data disk.
    pub(super) snapshot: Option<DiskSnapshot>,
    /// Whether it was put back to an image as the writer of a service, so that its engine may find that the folder went back.
    pub(super) may_be_behind: bool,
    /// Whether it has ever had to adopt its folder.
    pub(super) has_adopted: bool,
    /// The contents that power cuts took out of its folder. Users may have changed what was left.
    pub(super) damaged: BTreeSet<ContentId>,
    /// While its folder is being filled: the length of the log when it joined.
    pub(super) joined_at: Option<usize>,
    pub(super) fs: FileSystem,
    pub(super) people: Shared<People>,
    pub(super) between: Shared<Between>,
    pub(super) up: Option<Up>,
    /// The next entry of the log that it gets.
    pub(super) next: usize,
    runs: u64,
    overflows: u64,
}

fn in_words(error: &dyn std::error::Error) -> String {
    let source = error.source().map_or_default(|source| format!(": {source}"));
    format!("{error}{source}")
}

impl Host {
    pub(super) fn new(at: usize, seed: u64, written: Shared<Written>) -> Self {
        let fs = FileSystem::new();
        for dir in ["folder", "state"] {
            // Into an empty volume: it cannot fail.
            let _ = fs.make_dir(dir);
        }
        fs.write_back();
        let people = Arc::new(Mutex::new(People::new(at, fs.clone(), seed, written)));
        let between = Arc::new(Mutex::new(Between::new(fs.clone(), people.clone(), seed)));
        Self {
            at,
            id: NodeId::new(u64::try_from(at).unwrap_or(0) + 1),
            holds: HoldRule::default(),
            owners: OwnerRule::Own,
            accounts: Vec::new(),
            former_accounts: BTreeSet::new(),
            names: FakeNameService::fixed(&crate::attributes::USERS),
            existing_files: ExistingFilesPolicy::Merge,
            is_cut_off: false,
            leak: None,
            lacks_leader: false,
            folder_rule: FolderRule::Marked,
            snapshot: None,
            may_be_behind: false,
            has_adopted: false,
            damaged: BTreeSet::new(),
            joined_at: None,
            fs,
            people,
            between,
            up: None,
            next: 0,
            runs: 0,
            overflows: 0,
        }
    }

    pub(super) fn name(&self) -> String {
        format!("node{}", self.at + 1)
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        Incarnation::new(self.id.get() * 1000 + self.runs)
    }

    /// Times that events were lost, in all its lives.
    pub(super) fn overflows(&self) -> u64 {
        self.overflows + self.up.as_ref().map_or(0, |up| up.watch.counts().overflows)
    }

    /// Starts the daemon over what is on the disk. `false`: it died on the way.
    pub(super) fn start(&mut self, epoch: Instant, now_us: u64) -> Result<bool, String> {
        self.runs += 1;
        // `between` owns the file system. A strong reference in the hook would keep the disk of every seed in memory.
        let between = Arc::downgrade(&self.between);
        let hook = move |call: &_| between.upgrade().map_or(Ok(()), |it| lock(&it).call(call));
        self.fs.set_hook(Some(Box::new(hook)));
        let life = self.fs.life();
        match self.open(epoch, now_us, life) {
            _ if self.fs.life() != life => Ok(false),
            Ok(up) => {
                (self.up, self.folder_rule) = (Some(up), FolderRule::Marked);
                if let Some(snapshot) = &mut self.snapshot {
                    snapshot.precedes_start = true;
                }
                Ok(true)
            }
            Err(why) => Err(format!("{} does not start: {why}", self.name())),
        }
    }

    fn open(&mut self, epoch: Instant, now_us: u64, life: u64) -> Result<Up, String> {
        let failed = |error: FolderError| error.to_string();
        let fatal = |error: Fatal| in_words(&error);
        let state =
            StateDir::simulated(self.fs.folder("state").map_err(failed)?).map_err(failed)?;
        self.verify_staged();
        let (index, position) = open_index(&state).map_err(fatal)?;
        self.next = usize::try_from(position.applied.index.get()).unwrap_or(0);
        let history =
            Arc::new(state.child("history").and_then(HistoryStore::open).map_err(failed)?);
        let options = EngineOptions {
            me: self.id,
            name: self.name(),
            incarnation: self.incarnation(),
            folder: self.fs.folder("folder").map_err(failed)?,
            state,
            history: history.clone(),
            cluster: ClusterId([7; 16]),
            folder_rule: self.folder_rule,
            holds: self.holds,
            brake: pickbox_types::brake::BrakeRule::default(),
            existing_files: self.existing_files,
            owners: self.owners,
            accounts: Accounts::with_service(Box::new(self.names.clone())),
            missing_accounts: Vec::new(),
            newest: level::NEWEST,
        };
        let mut engine = Engine::open(options, index).map_err(fatal)?;
        engine.set_time(0);
        let folder = self.fs.folder("folder").map_err(failed)?;
        let quarantine = self.fs.folder("state/quarantine").map_err(failed)?;
        let now = epoch + Duration::from_micros(now_us);
        let watch = Steps::new(folder, vec![quarantine], now).map_err(|error| in_words(&error))?;
        let staging = self.fs.folder("state/staging").and_then(|it| it.root().reopen());
        let staging = Arc::new(staging.map_err(failed)?);
        let folder = Arc::new(self.fs.folder("folder").map_err(failed)?);
        let mut exchange = PatchExchange::new(history.patches().clone(), folder, staging.clone());
        exchange.defer_jobs(engine.deferred_jobs().clone());
        Ok(Up {
            patch_link: PatchLink::new(exchange, staging),
            engine,
            invariants: InvariantCheck::default(),
            watch,
            sightings: VecDeque::new(),
            asks: VecDeque::new(),
            proposed: None,
            sync: None,
            history,
            worker: Worker::new(lock(&self.people).features.has(Feature::Witness)),
            reads: VecDeque::new(),
            messages: VecDeque::new(),
            needs_state_us: None,
            held_back: VecDeque::new(),
            left_out: Vec::new(),
            reported_placed: 0,
            started_us: now_us,
            life,
        })
    }

    /// The content worker sets aside what a power cut has left under the name of another content.
    fn verify_staged(&self) {
        for name in self.fs.names("state/staging").unwrap_or_default() {
            let path = format!("state/staging/{name}");
            let Some(content) = name.strip_prefix("c.").and_then(ContentId::parse_hex) else {
                continue;
            };
            if let Ok(found) = self.fs.read(&path).map(|bytes| content.alike(&bytes))
                && found != content
            {
                // A user of this volume may have been faster.
                let _ = self.fs.rename(&path, &format!("state/staging/f.{found}"));
            }
        }
    }

    /// Ends the daemon at once.
    pub(super) fn kill(&mut self) {
        self.fs.kill();
        self.bury();
    }

    /// Ends the daemon in order.
    pub(super) fn stop(&mut self) -> Result<(), String> {
        let Some(up) = self.up.take() else { return Ok(()) };
        self.overflows += up.watch.counts().overflows;
        let stopped = up.engine.stop();
        let has_died = self.fs.life() != up.life;
        self.kill();
        match stopped {
            Err(error) if !has_died => Err(format!("{} stops: {}", self.name(), in_words(&error))),
            _ => Ok(()),
        }
    }

    /// Keeps the directories of the services, as a daemon does before it is taken back after a recovery.
    pub(super) fn record_services(&self) -> Result<(), String> {
        let (failed, fatal) = (|error: FolderError| error.to_string(), |it: Fatal| in_words(&it));
        self.fs.set_hook(None);
        let state = self.fs.folder("state").and_then(StateDir::simulated).map_err(failed)?;
        // A daemon does not start without its folder.
        let Ok(folder) = self.fs.folder("folder") else { return Ok(()) };
        let mut accounts = Accounts::with_service(Box::new(self.names.clone()));
        let services = LeftServices::open(&state).map_err(fatal)?;
        services.map_or(Ok(()), |it| it.record(&state, &folder, &mut accounts).map_err(fatal))
    }

    /// Sets the state of a stopped daemon aside, as `--rejoin` does.
    pub(super) fn lose_state(&mut self, id: NodeId) -> Result<(), String> {
        self.fs.set_hook(None);
        let state = self.fs.folder("state").and_then(StateDir::simulated);
        state.and_then(|state| set_aside(&state)).map_err(|error| error.to_string())?;
        (self.id, self.snapshot, self.next) = (id, None, 0);
        Ok(())
    }

    /// Whether there is no daemon. One that died in what its neighbours did for it is found here.
    pub(super) fn is_down(&mut self) -> bool {
        let life = self.fs.life();
        if self.up.as_ref().is_some_and(|up| up.life != life) {
            self.bury();
        }
        self.up.is_none()
    }

    fn bury(&mut self) {
        if let Some(up) = self.up.take() {
            self.overflows += up.watch.counts().overflows;
        }
        lock(&self.between).dies_in = None;
    }

    /// Lets the daemon do something. What it said is lost if it died meanwhile.
    fn with(
        &mut self,
        now_us: u64,
        act: impl FnOnce(&mut Up) -> Result<(), Fatal>,
    ) -> Result<(), String> {
        let name = self.name();
        let Some(up) = &mut self.up else { return Ok(()) };
        up.engine.set_time((now_us - up.started_us) / 1000);
        let acted = act(up);
        let at = self.at;
        lock(&self.people).story.extend(said::take().iter().map(|line| format!("host {at}{line}")));
        if self.fs.life() != up.life {
            self.bury();
            return Ok(());
        }
        if matches!(acted, Err(Fatal::FolderWentBack)) && std::mem::take(&mut self.may_be_behind) {
            lock(&self.people).story.push(format!("host {at}: finds that its folder went back"));
            self.kill();
            return Ok(());
        }
        acted.map_err(|error| format!("{name} ends: {}", in_words(&error)))?;
        if let Err(broken) = up.invariants.after_turn(&up.engine) {
            // The check reads the index, which fails if a kill was due at that very call.
            return if self.is_down() { Ok(()) } else { Err(format!("{name}: {broken}")) };
        }
        if let Some(next) = up.take_outgoing() {
            self.next = next;
        }
        let mut between = lock(&self.between);
        up.invariants.take_reasons().into_iter().for_each(|reason| between.tally.note(reason));
        match between.changed_in_pause.take() {
            Some(call) => Err(format!("{name} is paused, and calls {call}")),
            None => Ok(()),
        }
    }

    /// Whether what the others send reaches it.
    pub(super) fn hears(&self) -> bool {
        !self.is_cut_off || self.leak == Some(Leak::Hears)
    }

    /// Whether what it sends reaches the others.
    pub(super) fn is_heard(&self) -> bool {
        !self.is_cut_off || self.leak == Some(Leak::Speaks)
    }

    /// Tells the engine who leads. A host that hears nothing knows no leader.
    pub(super) fn tell_leader(&mut self, now_us: u64, leader: NodeId) -> Result<(), String> {
        let leader = (self.hears() && !self.lacks_leader).then_some(leader);
        let role = if leader == Some(self.id) { Role::Leader } else { Role::Follower };
        let change = RoleChange { role, term: Term::new(1), leader };
        self.give(now_us, Event::Log(Delivery::Role(change)))
    }

    /// Tells the engine that a message could not be sent.
    pub(super) fn tell_unreachable(&mut self, now_us: u64, peer: NodeId) -> Result<(), String> {
        self.with(now_us, |up| {
            up.engine.peer_unreachable(peer);
            up.engine.pass()
        })
    }

    /// The log answers a question for a fresh read; whether there was one.
    pub(super) fn confirm_read(&mut self, now_us: u64, log: &[Entry]) -> Result<bool, String> {
        let Some(id) = self.up.as_mut().and_then(|up| up.reads.pop_front()) else {
            return Ok(false);
        };
        let is_answered = !self.is_cut_off && !self.lacks_leader;
        let index = log.last().map(|entry| entry.index).filter(|_| is_answered);
        self.give(now_us, Event::Log(Delivery::Read { id, index }))?;
        Ok(true)
    }

    pub(super) fn is_full(&self) -> bool {
        self.fs.free_bytes() < DISK_BYTES / 2
    }

    /// Fills or frees the disk; whether that is a change.
    pub(super) fn set_full(&mut self, is_full: bool) -> bool {
        let was_full = self.is_full();
        self.fs.set_capacity(DISK_BYTES);
        if is_full {
            self.fs.set_capacity(DISK_BYTES - self.fs.free_bytes() + FULL_LEFT_BYTES);
        }
        was_full != is_full
    }

    /// Tells the engine something, and lets it do what follows. On a full disk it takes only requests, like the thread.
    pub(super) fn give(&mut self, now_us: u64, event: Event) -> Result<(), String> {
        self.with(now_us, |up| {
            match event {
                _ if !up.engine.is_stalled() && up.held_back.is_empty() => {
                    up.engine.event(event)?;
                }
                Event::Request(_) => up.engine.event(event)?,
                Event::Peer(from, bytes) => up.engine.peer_question(from, &bytes)?,
                _ => up.held_back.push_back(event),
            }
            up.make_pass()
        })
    }

    pub(super) fn turn(&mut self, now_us: u64) -> Result<(), String> {
        self.with(now_us, Up::make_pass)
    }

    /// Gives it the next entry of the log; whether there was one.
    pub(super) fn deliver(&mut self, now_us: u64, log: &[Entry]) -> Result<bool, String> {
        let Some(up) = &mut self.up else { return Ok(false) };
        let Some(entry) = log.get(self.next).cloned() else { return Ok(false) };
        if up.needs_state_us.is_some() || up.engine.has_to_stall() {
            return Ok(false);
        }
        self.next += 1;
        self.give(now_us, Event::Log(Delivery::Entries(vec![entry])))?;
        Ok(true)
    }

    /// The full scan of the folder, which comes every hour.
    pub(super) fn scan(&mut self) {
        if let Some(up) = &mut self.up {
            up.asks.push_back(WatchRequest::Rescan(RelPath::root()));
        }
    }

    /// One turn of the watcher.
    pub(super) fn look(&mut self, epoch: Instant, now_us: u64) -> Result<(), String> {
        let now = epoch + Duration::from_micros(now_us);
        let (mut failed, mut is_quiet) = (None, false);
        self.with(now_us, |up| {
            // One at a time gives more orders. A real turn takes all, so it never falls behind repeated requests.
            let count = if up.asks.len() > SINGLE_ASKS_MAX { up.asks.len() } else { 1 };
            up.take_sightings();
            let count = if up.watch.is_backed_up() { 0 } else { count.min(up.asks.len()) };
            for ask in up.asks.drain(..count) {
                up.watch.ask(ask, now);
            }
            up.take_sightings();
            failed = up.watch.turn(now, count > 0).err();
            is_quiet = !up.watch.is_backed_up();
            up.take_sightings();
            Ok(())
        })?;
        if is_quiet {
            lock(&self.people).quiet_us = now_us;
        }
        failed.map_or(Ok(()), |error| Err(in_words(&error)))
    }

    /// The engine takes a sighting; whether there was one that it takes.
    pub(super) fn hear(&mut self, now_us: u64) -> Result<bool, String> {
        let Some(up) = self.up.as_mut().filter(|up| up.takes_sightings()) else {
            return Ok(false);
        };
        let Some(sighting) = up.sightings.pop_front() else { return Ok(false) };
        let told = format!("host {} hears of {}", self.at, in_short(&sighting));
        lock(&self.people).story.push(told);
        self.give(now_us, Event::Sighting(sighting))?;
        Ok(true)
    }

    /// The syncer ends its job.
    pub(super) fn sync(&mut self, now_us: u64) -> Result<bool, String> {
        if let Some(up) = &self.up {
            up.history.sync_if_requested();
            // No history fills up here. So only the first step of a trim is taken, unless `forget` waits for a merge.
            if up.history.trim_requests().try_recv().is_ok() {
                up.history.delete_unused();
                if up.history.patches().has_forgotten() {
                    // After a refused call, the engine asks again.
                    let _ = up.history.trim(&up.engine.reader(), Time::default());
                }
            }
        }
        let Some(job) = self.up.as_mut().and_then(|up| up.sync.take()) else { return Ok(false) };
        let Ok(folder) = self.open_folder() else { return Ok(false) };
        let failed = syncer::sync(&folder, &job).err();
        self.give(now_us, Event::Synced(SyncDone { failed }))?;
        Ok(true)
    }

    /// The folder as the daemon's threads have it open, wherever it is now.
    fn open_folder(&self) -> Result<Folder, FolderError> {
        let path = lock(&self.people).folder_path();
        self.fs.folder(path)
    }

    /// Whether the daemon has nothing left to do by itself.
    pub(super) fn is_idle(&self) -> bool {
        let Some(up) = &self.up else { return true };
        self.has_seen_all()
            && up.worker.is_idle()
            && up.engine.deferred_jobs().count() == 0
            && up.sync.is_none()
            && up.proposed.is_none()
    }

    pub(super) fn takes_sightings(&self) -> bool {
        self.up.as_ref().is_some_and(Up::takes_sightings)
    }

    /// Whether the next turn of the watcher takes a request of the engine.
    pub(super) fn watcher_has_requests(&self) -> bool {
        self.up.as_ref().is_some_and(|up| !up.asks.is_empty() && !up.watch.is_backed_up())
    }

    /// Whether the watcher has directories to list.
    pub(super) fn is_walking(&self) -> bool {
        self.up.as_ref().is_some_and(|up| up.watch.is_walking())
    }

    /// Whether the engine knows all that the watcher has noticed. `status` counts the rest as pending.
    pub(super) fn has_seen_all(&self) -> bool {
        let Some(up) = &self.up else { return true };
        up.asks.is_empty() && up.sightings.is_empty() && up.watch.is_idle()
    }

    /// All that its engine knows.
    pub(super) fn dump(&mut self) -> String {
        self.up.as_mut().map_or_default(|up| up.engine.dump())
    }

    /// Its status; `None` if the daemon is down, or dies over the request.
    pub(super) fn status_if_up(&mut self, now_us: u64) -> Result<Option<StoreStatus>, String> {
        let status = self.status(now_us);
        if self.is_down() { Ok(None) } else { status.map(Some) }
    }

    pub(super) fn status(&mut self, now_us: u64) -> Result<StoreStatus, String> {
        let (send, receive) = std::sync::mpsc::channel();
        let reply = Box::new(move |answer| drop(send.send(answer)));
        let request = Request { query: Query::Status, freshness: Freshness::Local, reply };
        self.give(now_us, Event::Request(request))?;
        if let Some(Err(broken)) =
            self.up.as_ref().filter(|_| self.has_seen_all()).map(|up| {
                up.engine.check_nothing_is_forgotten().and_then(|it| self.check_dormant(&it))
            })
        {
            return Err(format!("{}: {broken}", self.name()));
        }
        match receive.try_recv() {
            Ok(Answer::Status(status)) => Ok(*status),
            other => Err(format!("{} answers {other:?}", self.name())),
        }
    }
}

/// A sighting in a few words.
fn in_short(sighting: &Sighting) -> String {
    match sighting {
        Sighting::Saw(Observation { place, path, dir_ino, seen, hint }) => {
            let seen = match seen {
                Seen::Directory(stat) => format!("directory {}", stat.ino),
                Seen::Small { stat, content, .. } => format!("file {} {content}", stat.ino),
                Seen::Large(stat) | Seen::StatOnly(stat) => format!("file {}", stat.ino),
                Seen::Busy(stat) => format!("busy {}", stat.ino),
                Seen::Gone => "nothing".to_owned(),
                Seen::ParentGone => "no parent".to_owned(),
                other => format!("{other:?}"),
            };
            format!("{place:?} '{path}' in {dir_ino}: {seen} by {hint:?}")
        }
        Sighting::Listed { dir, names, .. } => format!("list of '{dir}': {names:?}"),
        other => format!("{other:?}"),
    }
}

impl Up {
    fn make_pass(&mut self) -> Result<(), Fatal> {
        self.engine.pass()?;
        while !self.engine.is_stalled()
            && let Some(event) = self.held_back.pop_front()
        {
            self.engine.event(event)?;
            self.engine.pass()?;
        }
        Ok(())
    }

    fn takes_sightings(&self) -> bool {
        self.engine.takes_sightings() && !self.engine.is_stalled()
    }

    fn take_sightings(&mut self) {
        let room = SIGHTINGS_MAX.saturating_sub(self.sightings.len());
        self.sightings.extend(std::iter::from_fn(|| self.watch.take()).take(room));
    }

    /// Hands on what the engine said. Returns the length of the log that a state included, if it has installed one.
    fn take_outgoing(&mut self) -> Option<usize> {
        if !self.engine.is_journal_written() {
            return None;
        }
        let mut installed = None;
        for outgoing in self.engine.take_outgoing() {
            match outgoing {
                Outgoing::Log(Command::Propose(proposal)) => self.proposed = Some(proposal),
                Outgoing::Log(Command::Settled(serial)) => {
                    self.proposed.take_if(|proposal| proposal.serial <= serial);
                }
                Outgoing::Log(Command::Read(id)) => self.reads.push_back(id),
                Outgoing::Log(Command::Progress { placed, .. }) => {
                    self.reported_placed = length_at(placed);
                }
                // This log is on no disk.
                Outgoing::Log(Command::Erase { reply, .. }) => drop(reply.try_send(true)),
                Outgoing::Log(Command::StateInstalled { at, .. }) => {
                    (self.needs_state_us, installed) = (None, usize::try_from(at.index.get()).ok());
                }
                Outgoing::Log(_) => {}
                Outgoing::Watch(ask) => self.asks.push_back(ask),
                Outgoing::Content(command) => {
                    self.patch_link.command(&command);
                    self.worker.take(command);
                }
                Outgoing::Sync(job) => self.sync = Some(job),
                Outgoing::Peer(to, bytes) => self.messages.push_back((to, bytes)),
                Outgoing::NodeStatus { to, number, store } => {
                    let bytes = peer_codec::encode_node_status(number, NodeStatus::of(&store), 0);
                    self.messages.push_back((to, bytes));
                }
            }
        }
        installed
    }
}
