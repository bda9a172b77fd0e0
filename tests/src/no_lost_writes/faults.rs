//! What happens to the daemons and their network while the writers work.
//!
//! A witness is hit like a node. Each machine returns with its disk, so a fault need not wait for `OK`: the others may have
//! to wait, but must lose nothing.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use pickbox_support::clock;

use super::site::Site;
use crate::cluster::{Cluster, Daemon, Signal, SmallDisk};
use crate::raft_sim::Random;

/// As many files as overflow the kernel's queue of 16,384 events, four events each, while nobody
/// reads it (trap T1).
const FLOOD: usize = 4_500;
/// Of them, so many stay.
const FLOOD_STAYS: usize = 60;
/// Bytes of each.
const FLOOD_BYTES: usize = 120;

/// One thing that goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    KillAll,
    KillAtStart,
    Freeze,
    FreezeAll,
    Overflow,
    Restart,
    CutOff,
    CutBetween,
    Deaf,
    Mute,
    Lose,
    Fill,
    FillInodes,
    FillAll,
}

use Fault::{
    CutBetween, CutOff, Deaf, Fill, FillAll, FillInodes, Freeze, FreezeAll, Kill, KillAll,
    KillAtStart, Lose, Mute, Overflow, Restart,
};

/// Without a network of our own.
const LOCAL: [Fault; 10] =
    [Kill, Kill, Kill, KillAll, KillAtStart, Freeze, Freeze, FreezeAll, Overflow, Restart];
/// What a network has besides.
const REMOTE: [Fault; 7] = [CutOff, CutOff, CutOff, CutBetween, Deaf, Mute, Lose];
/// What small disks have besides.
const TIGHT: [Fault; 8] = [Fill, Fill, Fill, FillInodes, FillInodes, FillInodes, FillAll, FillAll];

/// The one who breaks things.
#[derive(Debug)]
pub(super) struct Faults<'a> {
    cluster: &'a mut Cluster,
    sites: &'a [Site],
    /// One for each node, or none.
    disks: &'a [SmallDisk],
    random: Random,
    has_network: bool,
    pub counts: BTreeMap<&'static str, u64>,
    /// Times that deletions were held and approved.
    pub approvals: u64,
    flooded: u32,
}

impl<'a> Faults<'a> {
    pub(super) fn new(
        cluster: &'a mut Cluster,
        (sites, disks): (&'a [Site], &'a [SmallDisk]),
        seed: u64,
        has_network: bool,
    ) -> Self {
        let random = Random::new(seed ^ 0xfa17);
        Self {
            cluster,
            sites,
            disks,
            random,
            has_network,
            counts: BTreeMap::new(),
            approvals: 0,
            flooded: 0,
        }
    }

    /// One after the other, until the end.
    pub(super) fn run(&mut self, end: Instant) {
        loop {
            let calm = self.random.between(500, 6_000);
            if !sleep(calm, end) {
                return;
            }
            let mut choices = LOCAL.to_vec();
            choices.extend(REMOTE.iter().filter(|_| self.has_network));
            choices.extend(TIGHT.iter().filter(|_| !self.disks.is_empty()));
            let Some(fault) = self.random.pick(&choices) else { return };
            self.look_after_all();
            // On small disks a program decides about them.
            if self.disks.is_empty() {
                self.approvals += super::settle::approve(self.cluster);
            }
            self.strike(fault, end);
        }
    }

    fn strike(&mut self, fault: Fault, end: Instant) {
        let node = self.draw_victim(fault);
        let long = if self.random.per_mille(150) { 20_000 } else { 6_000 };
        let length = self.random.between(100, long);
        self.say(&format!("{fault:?} {} for {length} ms", self.cluster.machine(node).name));
        let name = match fault {
            Kill => {
                self.cluster.end_machine(node, Signal::KILL);
                sleep(length, end);
                self.cluster.restart_machine(node);
                "killed"
            }
            KillAll => {
                self.kill_all(length, end);
                "all killed"
            }
            KillAtStart => {
                for _ in 0..3 {
                    self.cluster.end_machine(node, Signal::KILL);
                    self.cluster.restart_machine(node);
                    let short = self.random.between(0, 700);
                    sleep(short, end);
                }
                "killed while starting"
            }
            Freeze => {
                self.cluster.machine(node).freeze();
                sleep(length, end);
                self.cluster.machine(node).signal(Signal::CONT);
                "stopped (SIGSTOP)"
            }
            FreezeAll => {
                let all = || (0..self.cluster.machine_count()).map(|it| self.cluster.machine(it));
                all().for_each(Daemon::freeze);
                sleep(length, end);
                all().for_each(|daemon| daemon.signal(Signal::CONT));
                "all stopped"
            }
            Overflow => {
                self.cluster.machine(node).freeze();
                self.flood(node);
                self.cluster.machine(node).signal(Signal::CONT);
                "queue overflowed"
            }
            Restart => {
                self.cluster.end_machine(node, Signal::TERM);
                sleep(length, end);
                self.cluster.restart_machine(node);
                "restarted"
            }
            CutOff | CutBetween | Deaf | Mute | Lose => {
                self.break_network(fault, node, length, end)
            }
            Fill | FillInodes | FillAll => self.fill(fault, node, length, end),
        };
        *self.counts.entry(name).or_default() += 1;
    }

    /// The machine for a fault. A witness has no folder to flood, and no small disk.
    fn draw_victim(&mut self, fault: Fault) -> usize {
        let count = match fault {
            Overflow | Fill | FillInodes | FillAll => self.cluster.count(),
            _ => self.cluster.machine_count(),
        };
        let machine = self.random.below(count);
        if self.cluster.is_witness(machine) && !matches!(fault, KillAll | FreezeAll | Lose) {
            *self.counts.entry("only the witness was hit").or_default() += 1;
        }
        machine
    }

    fn kill_all(&mut self, length: u64, end: Instant) {
        let all: Vec<_> = (0..self.cluster.machine_count()).collect();
        for node in &all {
            // All at once: none lives to see another die.
            self.cluster.machine(*node).signal(Signal::KILL);
        }
        for node in &all {
            self.cluster.end_machine(*node, Signal::KILL);
        }
        sleep(length, end);
        for node in all {
            self.cluster.restart_machine(node);
        }
    }

    fn break_network(
        &mut self,
        fault: Fault,
        node: usize,
        length: u64,
        end: Instant,
    ) -> &'static str {
        let count = self.cluster.machine_count();
        let other = (node + 1 + self.random.below(count - 1)) % count;
        let is_worse = self.random.per_mille(250);
        let network = self.cluster.network();
        let hosts: Vec<_> = (0..count).map(|node| self.cluster.machine_host(node)).collect();
        let others: Vec<_> = (0..count).filter(|n| *n != node).map(|node| hosts[node]).collect();
        let name = match fault {
            CutBetween => {
                network.cut_between(hosts[node], hosts[other]);
                "two cut off from each other"
            }
            Deaf => {
                network.drop_one_way(&others, hosts[node]);
                "cut off one way: hears nobody"
            }
            Mute => {
                // What it says reaches only one of the others.
                network.drop_one_way(&[hosts[node]], hosts[other]);
                "cut off one way: not heard"
            }
            Lose => {
                network.lose(20);
                "one packet of five lost"
            }
            _ => {
                network.cut_off(&[hosts[node]]);
                "cut off"
            }
        };
        sleep(length, end);
        if is_worse {
            // Killed while it is cut off: it comes back into the same network.
            self.cluster.end_machine(node, Signal::KILL);
            self.cluster.restart_machine(node);
            *self.counts.entry("killed while cut off").or_default() += 1;
            sleep(length, end);
        }
        self.cluster.network().heal();
        name
    }

    /// Programs and daemons find no room. A daemon may end of it, if it says so.
    fn fill(&mut self, fault: Fault, node: usize, length: u64, end: Instant) -> &'static str {
        let disks = match fault {
            FillAll => self.disks,
            _ => &self.disks[node..=node],
        };
        let (name, fill): (_, fn(&SmallDisk)) = match fault {
            FillInodes => ("no inodes left", SmallDisk::fill_inodes),
            Fill => ("no room left", SmallDisk::fill),
            _ => ("no room left anywhere", SmallDisk::fill),
        };
        disks.iter().for_each(fill);
        sleep(length, end);
        disks.iter().for_each(SmallDisk::empty);
        self.look_after_all();
        name
    }

    /// Many files at once, most of which go again.
    fn flood(&mut self, node: usize) {
        self.flooded += 1;
        let site = &self.sites[node];
        let directory = site.folder.join(format!("flood{}", self.flooded % 2));
        // Whatever a writer made of it meanwhile is as good.
        let _ = fs::create_dir(&directory);
        for number in 0..FLOOD {
            let mark = super::content::Mark {
                node,
                writer: 90,
                count: self.flooded * 10_000 + u32::try_from(number).expect("few"),
            };
            let bytes = super::content::made(mark, 0, FLOOD_BYTES);
            let path = directory.join(format!("{}-{number}", self.flooded));
            let made = site.create(&path, "flood").and_then(|mut file| {
                file.write_at(0, &bytes)?;
                file.close()
            });
            if made.is_ok() && number >= FLOOD_STAYS {
                let _ = site.taking(&path, "flood", |path| fs::remove_file(path));
            }
        }
    }

    fn look_after_all(&mut self) {
        let ended = super::settle::restart_ended(self.cluster, &self.sites[0].book);
        if ended > 0 {
            *self.counts.entry("ended for lack of room").or_default() += ended;
        }
    }

    fn say(&self, line: &str) {
        if let Some(site) = self.sites.first() {
            site.book.say(format!("FAULT {line}"));
        }
    }
}

/// Whether the end has not come meanwhile.
fn sleep(ms: u64, end: Instant) -> bool {
    let until = (clock::now() + Duration::from_millis(ms)).min(end);
    std::thread::sleep(until.saturating_duration_since(clock::now()));
    clock::now() < end
}
