//! The world: the log, the nodes, and which step comes next.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::{NodeId, Serial};
use pickbox_raft_core::log::{Content, Payload, Proposal};
use pickbox_store::agreed::{level, payload};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::level::Level;
use pickbox_types::op::{Change, Op};
use pickbox_types::record::Body;

use super::admin::Admin;
use super::adoption::Strays;
use super::conditions::{self, Conditions};
use super::disk::bodies;
use super::features::{Feature, Features};
use super::host::Host;
use super::judge::SET_ASIDE;
use super::losses::Removable;
use super::machinery::Part;
use super::membership::founders;
use super::people::{Presence, Shared, Written, lock};
use super::power_cuts::Remnant;
use super::replicated_log::ReplicatedLog;
use super::witness::Witness;
use super::{Failure, Report, said};
use crate::raft_sim::{Random, fold};

/// Lines of a story.
const STORY_LINES: usize = 20_000;
/// Turns of a watcher in a round in which some part is slow.
const LOOKS: usize = 4;
/// A run with duels has one in place of so many steps.
const STEPS_PER_DUEL: u64 = 10;

pub(super) struct World {
    pub(super) random: Random,
    pub(super) features: Features,
    pub(super) conditions: Conditions,
    pub(super) hosts: Vec<Host>,
    pub(super) log: ReplicatedLog,
    /// The winner of the last election, if there was one.
    pub(super) elected: Option<NodeId>,
    pub(super) witness: Witness,
    pub(super) admin: Admin,
    /// The contents that a majority has: in the log, or after an offer.
    pub(super) held: HashMap<ContentId, Vec<u8>>,
    /// All contents that the log names, each with the length of the log before that. `None` after a recovery has
    /// discarded its entry.
    pub(super) committed: BTreeMap<ContentId, Option<usize>>,
    /// The contents of the log's tree whose last file a restored disk took away.
    pub(super) only_in_log: BTreeSet<ContentId>,
    /// The contents that were too large for the log.
    pub(super) offered: BTreeSet<ContentId>,
    pub(super) remnants: Vec<Remnant>,
    pub(super) strays: Strays,
    pub(super) removable: Removable,
    pub(super) written: Shared<Written>,
    pub(super) epoch: Instant,
    pub(super) now_us: u64,
    pub(super) report: Report,
}

fn in_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    format!("panic: {}", text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("?"))
}

impl World {
    /// Plays a story in the world of a seed.
    pub(super) fn live(
        seed: u64,
        story: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<Report, Failure> {
        said::listen();
        super::disk::forget_hashes();
        let failure = |reason, story| Failure { seed, reason, story };
        let mut world = Self::new(seed).map_err(|reason| failure(reason, Vec::new()))?;
        let lived = catch_unwind(AssertUnwindSafe(|| story(&mut world)));
        match lived.unwrap_or_else(|panic| Err(in_panic(&*panic))) {
            Ok(()) => Ok(world.report),
            Err(reason) => {
                world.tell("--- it fails".to_owned());
                for host in &mut world.hosts {
                    let name = host.name();
                    let last: Vec<_> = lock(&host.between).last.iter().cloned().collect();
                    world.report.story.push(format!("{name} called {}", last.join(", ")));
                    world.report.story.push(format!("{name} knows {}", host.dump()));
                }
                Err(failure(reason, world.report.story))
            }
        }
    }

    pub(super) fn new(seed: u64) -> Result<Self, String> {
        let mut random = Random::new(seed);
        let written = Shared::<Written>::default();
        let mut features = Features::default();
        features.draw_witness(seed);
        let count = random.pick(&[1, 2, 2, 3, 3, 3]).unwrap_or(3);
        let count = if features.has(Feature::Witness) { 2 } else { count };
        let mut hosts: Vec<_> =
            (0..count).map(|at| Host::new(at, random.next(), written.clone())).collect();
        features.draw(&mut random);
        let conditions = Conditions::draw(&mut random, &features);
        features.draw_services(seed);
        features.draw_accounts(seed);
        features.draw_hooks(seed);
        features.draw_disks(seed);
        for host in &mut hosts {
            conditions.apply(host, &features);
        }
        if features.has(Feature::Reader) && count > 1 {
            lock(&hosts[count - 1].people).is_reader = true;
        }
        lock(&hosts[0].people).prepare_areas();
        let mut world = Self { random, features, conditions, ..Self::of(hosts, written)? };
        world.report.hash = seed;
        world.begin_at(conditions.level)?;
        if world.features.has(Feature::Witness) {
            world.admit_witness()?;
        }
        world.tell(format!("{count} hosts, {conditions:?}, {:?}", world.features));
        Ok(world)
    }

    /// Hosts on which nothing happens by chance.
    pub(super) fn without_faults(count: usize) -> Result<Self, String> {
        let written = Shared::<Written>::default();
        Self::of((0..count).map(|at| Host::new(at, 0, written.clone())).collect(), written)
    }

    fn of(hosts: Vec<Host>, written: Shared<Written>) -> Result<Self, String> {
        let mut log = ReplicatedLog::new()?;
        log.append(Content::Members(founders(&hosts)))?;
        Ok(Self {
            random: Random::new(0),
            features: Features::default(),
            conditions: Conditions::CALM,
            hosts,
            log,
            elected: None,
            witness: Witness::default(),
            admin: Admin::default(),
            held: HashMap::new(),
            committed: BTreeMap::new(),
            only_in_log: BTreeSet::new(),
            offered: BTreeSet::new(),
            remnants: Vec::new(),
            strays: Strays::default(),
            removable: Removable::default(),
            written,
            epoch: pickbox_support::clock::now(),
            now_us: 0,
            report: Report::default(),
        })
    }

    /// Puts a former run of the first node into the log, which raised the level.
    fn begin_at(&mut self, level: Level) -> Result<(), String> {
        let [at_newest, at_former] = conditions::KINDS;
        self.report.tally.note(if level == level::NEWEST { at_newest } else { at_former });
        let raise = Change { wall_ms: 0, ops: vec![Op::Raise(level)] };
        let raise = payload::encode(&raise, Level::FIRST).map_err(|error| error.to_string())?;
        self.append_from(0, 1, Payload::Open { name: self.hosts[0].name() })?;
        self.append_from(0, 2, Payload::Data(raise))
    }

    fn append_from(&mut self, at: usize, serial: u64, payload: Payload) -> Result<(), String> {
        let (origin, incarnation) = (self.hosts[at].id, self.hosts[at].incarnation());
        let serial = Serial::new(serial);
        let proposal = Proposal { origin, incarnation, serial, holders: None, payload };
        self.log.append(Content::Proposal(proposal))
    }

    pub(super) fn tell(&mut self, line: String) {
        for host in &self.hosts {
            self.report.story.append(&mut lock(&host.people).story);
        }
        self.report.story.append(&mut said::take());
        // A daemon that waits asks the same again and again.
        if !line.is_empty() && self.report.story.last() != Some(&line) {
            self.report.story.push(line);
        }
        if self.report.story.len() > 2 * STORY_LINES && !log::log_enabled!(log::Level::Trace) {
            self.report.story.drain(..STORY_LINES);
        }
    }

    pub(super) fn run(&mut self, steps: u64) -> Result<(), String> {
        for at in 0..self.hosts.len() {
            self.start(at)?;
        }
        let has_duels = self.features.has(Feature::Duels) && self.hosts.len() > 1;
        for _ in 0..if has_duels { steps / STEPS_PER_DUEL } else { steps } {
            self.maybe_change_accounts();
            self.step()?;
            self.note();
        }
        if self.features.has(Feature::Outages) {
            // No later fault excuses what these ones do.
            for at in 0..self.hosts.len() {
                self.settle(1)?;
                self.outage(at)?;
            }
        }
        if has_duels {
            (0..steps / STEPS_PER_DUEL).try_for_each(|_| self.duel())?;
        }
        self.come_to_rest()?;
        self.check_settled_tree()?;
        if self.features.has(Feature::Accounts) {
            self.end_account_changes()?;
        }
        if self.features.has(Feature::Jobs) {
            self.restore_and_undo()?;
        }
        self.end_ignoring()?;
        self.hold_trials()?;
        self.check_rest()?;
        self.check_with_fsck()?;
        if self.features.has(Feature::Jobs) {
            self.compare_mirror()?;
            self.sign_mirror_off()?;
        }
        self.play_last_trials()?;
        self.note();
        self.sum_up();
        Ok(())
    }

    /// These have power cuts, and come last so that those excuse nothing.
    fn play_last_trials(&mut self) -> Result<(), String> {
        if self.features.has(Feature::Accounts) {
            self.try_account_changes()?;
        }
        if self.has_witness() {
            self.try_witness()?;
        }
        if self.features.has(Feature::PowerCuts) && self.hosts.len() > 1 {
            let writer = self.random.below(self.hosts.len());
            self.cut_receivers(writer)?;
        }
        // A service has its own such trial. And that of ignored files is over, so the folders have to stay equal.
        let is_plain = !self.features.has(Feature::Services) && !self.features.has_ignore_rules();
        if self.features.has(Feature::Images) && is_plain && self.hosts.len() > 1 {
            self.try_image()?;
            self.check_rest()?;
        }
        if self.features.has(Feature::Snapshots) {
            self.copy_snapshot_and_cut()?;
        }
        if self.features.has(Feature::Services) {
            self.run_service()?;
        } else if self.features.has(Feature::Snapshots) && self.hosts.len() > 1 {
            self.recycle_beside_snapshots()?;
        }
        Ok(())
    }

    /// Adds what the hosts have counted to the report.
    fn sum_up(&mut self) {
        for host in &self.hosts {
            let between = lock(&host.between);
            self.report.calls += between.calls;
            self.report.in_between += between.deeds;
            let people = lock(&host.people);
            self.report.deeds += people.deeds;
            self.report.tally.add(&people.tally);
            self.report.tally.add(&between.tally);
            self.report.tally.note_times("a queue overflowed", host.overflows());
            for body in bodies(&host.fs, SET_ASIDE).values() {
                match body {
                    Body::File { size: ..=INLINE_BYTES_MAX, .. } => {
                        self.report.tally.note("set aside: a small file");
                    }
                    Body::File { .. } => self.report.tally.note("set aside: a large file"),
                    _ => {}
                }
            }
        }
        self.report.entries = u64::try_from(self.log.len()).unwrap_or(0);
    }

    /// Folds what can be told apart into the hash.
    fn note(&mut self) {
        let mut hash = fold(self.report.hash, u64::try_from(self.log.len()).unwrap_or(0));
        for host in &self.hosts {
            hash = fold(hash, lock(&host.between).calls);
            hash = fold(hash, u64::try_from(host.next).unwrap_or(0));
        }
        self.report.hash = hash;
    }

    pub(super) fn start(&mut self, at: usize) -> Result<(), String> {
        // A daemon refuses to start on another folder.
        lock(&self.hosts[at].people).bring_folder_back();
        if !self.hosts[at].start(self.epoch, self.now_us)? {
            return Ok(());
        }
        self.tell(format!("host {at}: starts"));
        self.append_from(at, 1, Payload::Open { name: self.hosts[at].name() })?;
        self.hosts[at].lacks_leader = !self.has_leader();
        self.follow_witness()?;
        let leader = self.leader();
        self.hosts[at].tell_leader(self.now_us, leader)
    }

    pub(super) fn pass(&mut self, us: u64) {
        self.now_us += us;
        for host in &self.hosts {
            host.fs.pass(Duration::from_micros(us));
            lock(&host.people).now_us = self.now_us;
        }
    }

    pub(super) fn step(&mut self) -> Result<(), String> {
        let at = self.random.below(self.hosts.len());
        let us = self.random.pick(&[100, 1_000, 20_000, 300_000]).unwrap_or(100);
        self.pass(us);
        if self.hosts.get_mut(at).is_some_and(Host::is_down) {
            if self.random.per_mille(700) {
                self.act(at);
                return Ok(());
            }
            return self.start(at);
        }
        match u64::try_from(self.random.below(1000)).unwrap_or(0) {
            chance if chance < self.conditions.kills => self.end(at)?,
            20..=30 => self.set_cut_off(at, !self.hosts[at].is_cut_off)?,
            31..=35 => {
                let us = 1_000_000 * (1 + u64::try_from(self.random.below(40)).unwrap_or(0));
                self.tell(format!("{} s pass", us / 1_000_000));
                self.report.tally.note("nothing happens for seconds");
                self.pass(us);
            }
            36..=40 => {
                self.tell(format!("host {at}: the kernel writes back"));
                self.report.tally.note("the kernel writes back");
                self.hosts[at].fs.write_back();
            }
            41..=220 => self.act(at),
            221..=235 => self.act_on_all(at),
            236..=255 if self.features.has(Feature::Contests) => self.contest(at)?,
            256..=275 => self.change_members(at)?,
            276..=300 if self.features.has(Feature::LostFolder) => self.move_folder(at),
            301..=420 => self.administer(at)?,
            421..=440 if self.features.has(Feature::Jobs) => self.run_job(at)?,
            461..=490 if self.features.has(Feature::Jobs) => self.run_mirror(at)?,
            441..=460 if self.features.has(Feature::FullDisk) => {
                let is_full = self.random.per_mille(300);
                self.set_full(at, is_full)?;
            }
            491..=510 if self.features.has(Feature::Writers) => self.change_writer(at)?,
            511..=520 if self.features.has(Feature::Outages) => self.outage(at)?,
            521..=540 if self.features.has(Feature::OldDisks) => self.use_snapshot(at)?,
            541..=555 if self.has_witness() => self.disturb_witness()?,
            chance if chance >= 1000 - self.conditions.rounds => self.catch_up()?,
            _ => {
                let part = self.random.pick(&Part::ALL).unwrap_or(Part::Turn);
                self.machinery(at, part)?;
            }
        }
        Ok(())
    }

    /// All daemons work for a while. On some of them one part is slow, and does nothing meanwhile.
    fn catch_up(&mut self) -> Result<(), String> {
        for at in 0..self.hosts.len() {
            let slow = self.random.pick(&Part::ALL).filter(|_| self.random.per_mille(500));
            for _ in 0..LOOKS {
                self.round(at, slow.or(Some(Part::Turn)))?;
                self.pass(20_000);
            }
        }
        Ok(())
    }

    /// Cuts a host off from the log and the other hosts, or ends that.
    pub(super) fn set_cut_off(&mut self, at: usize, is_cut_off: bool) -> Result<(), String> {
        if std::mem::replace(&mut self.hosts[at].is_cut_off, is_cut_off) == is_cut_off {
            return Ok(());
        }
        self.hosts[at].leak = if is_cut_off { self.draw_leak() } else { None };
        self.report.tally.note_times("cut off from the log", is_cut_off.into());
        self.tell(format!("host {at}: is {}", if is_cut_off { "cut off" } else { "connected" }));
        self.follow_witness()?;
        let leader = self.leader();
        self.hosts[at].tell_leader(self.now_us, leader)?;
        // An answer is judged by the state in which it was given.
        self.collect_answers()
    }

    /// Fills the disk of a host so far that its daemon pauses while users can still write, or frees it.
    pub(super) fn set_full(&mut self, at: usize, is_full: bool) -> Result<(), String> {
        if !self.hosts[at].set_full(is_full) {
            return Ok(());
        }
        self.report.tally.note_times("a full disk", is_full.into());
        self.tell(format!("host {at}: its disk {}", if is_full { "is full" } else { "has space" }));
        self.hosts[at].turn(self.now_us)?;
        self.collect_answers()
    }

    /// The folder of a host is lost, as with its mount, or comes back.
    fn move_folder(&mut self, at: usize) {
        let mut people = lock(&self.hosts[at].people);
        if people.presence == Presence::FolderLost {
            people.bring_folder_back();
        } else if self.random.per_mille(300) {
            people.lose_folder();
        }
    }

    pub(super) fn act(&mut self, at: usize) {
        lock(&self.hosts[at].people).act();
        self.tell(String::new());
    }

    /// The users of all hosts do the same at once, to something that this host has.
    fn act_on_all(&mut self, at: usize) {
        let deed = lock(&self.hosts[at].people).draw_for_all();
        let done = self.hosts.iter().filter(|host| lock(&host.people).act_as_all(&deed)).count();
        if done > 1 {
            self.report.tally.note(deed.kind());
        }
        self.tell(String::new());
    }

    /// The users of this host and the next one change the same few paths, each in his own way. Often both begin with
    /// the same tree, and one daemon is much faster than the other.
    fn contest(&mut self, at: usize) -> Result<(), String> {
        let paths = lock(&self.hosts[at].people).draw_contested();
        let (both, is_staged) = ([at, (at + 1) % self.hosts.len()], self.random.per_mille(700));
        for at in both.into_iter().filter(|_| is_staged) {
            if self.hosts[at].is_down() {
                self.start(at)?;
            }
            self.set_cut_off(at, false)?;
            self.work_alone(at)?;
        }
        for at in both {
            lock(&self.hosts[at].people).contest(&paths);
        }
        self.tell(String::new());
        if is_staged {
            self.work_alone(at)?;
            while self.machinery(both[1], Part::Deliver)? {}
            if self.random.per_mille(700) {
                lock(&self.hosts[both[1]].people).end_programs();
            }
        }
        Ok(())
    }

    /// A contest that has to settle by itself. Among other steps, a later deed or a restart ends most deadlocks.
    fn duel(&mut self) -> Result<(), String> {
        self.settle(1)?;
        let at = self.random.below(self.hosts.len());
        self.contest(at)
    }

    /// One daemon works for a second.
    pub(super) fn work_alone(&mut self, at: usize) -> Result<(), String> {
        for _ in 0..LOOKS {
            self.round(at, None)?;
            self.pass(300_000);
        }
        Ok(())
    }

    /// Stops or kills a daemon, or takes its power, now or at one of its next calls.
    fn end(&mut self, at: usize) -> Result<(), String> {
        if self.random.per_mille(500) {
            let calls = u64::try_from(self.random.below(60)).unwrap_or(0);
            self.tell(format!("host {at}: will be killed after {calls} calls"));
            lock(&self.hosts[at].between).dies_in = Some(calls);
            return Ok(());
        }
        if self.random.per_mille(200) {
            self.tell(format!("host {at}: stops"));
            self.report.tally.note("a stop");
            return self.hosts[at].stop();
        }
        self.hosts[at].kill();
        if self.features.has(Feature::PowerCuts) && self.random.per_mille(500) {
            self.cut_power(at);
        } else {
            self.tell(format!("host {at}: killed"));
            self.report.tally.note("a kill");
        }
        Ok(())
    }
}
