//! The failover drill: a [gallery] runs under `pickbox own` on three hosts, and its host fails again and again.
//!
//! Each start of the gallery checks its database and its uploads. After each round, every row that was acknowledged and
//! is missing must be on the host that wrote it. It needs root.
//!
//! With two servers and a witness, each fault waits for `OK`. The server that takes over flushes while it is alone, so the
//! next fault shows whether the other one has really caught up. Before every other round, the witness fails.

mod events;
pub mod gallery;
mod ledger;
mod site;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;

use self::ledger::Start;
use self::site::{Site, WITNESS_HOST};
use crate::cluster::Tree;
use crate::raft_sim::Random;

/// What happens to a witness, in turn.
const WITNESS_FAULTS: [Fault; 4] = [Fault::PowerCut, Fault::Partition, Fault::Freeze, Fault::Crash];
/// The pictures that the gallery adds while the witness is away. That takes longer than a lock of 3 s lasts.
const PICTURES_WITHOUT_WITNESS: usize = 70;

/// How the gallery is run.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The program `drill`.
    pub program: PathBuf,
    /// The value of `--ttl`.
    pub ttl_s: usize,
    /// SQLite's: `wal` or `delete`.
    pub journal_mode: &'static str,
    /// Whether the third host is only a witness.
    pub has_witness: bool,
}

/// What happens to the host that runs the gallery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// All its programs are killed.
    Crash,
    /// It also loses what it has not synced.
    PowerCut,
    /// It runs on, and reaches no other host.
    Partition,
    /// All its programs stand still until another host has taken over.
    Freeze,
    /// It crashes while no other host stands by, and returns.
    CrashAndReturn,
    /// The same with a power cut.
    PowerCutAndReturn,
    /// Its `pickbox own` is stopped.
    PlannedMove,
}

/// All of them.
pub const FAULTS: [Fault; 7] = [
    Fault::Crash,
    Fault::PowerCut,
    Fault::Partition,
    Fault::Freeze,
    Fault::CrashAndReturn,
    Fault::PowerCutAndReturn,
    Fault::PlannedMove,
];

/// What a fault has cost.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The time until the gallery ran again.
    pub outage: Duration,
    /// The acknowledged rows that it lacked then.
    pub lost_rows: usize,
    /// The time in which those were written.
    pub lost_time: Duration,
}

/// Plays so many rounds. Each fault has its turn, in an order that the seed draws.
#[must_use]
pub fn run(setting: Setting, seed: u64, rounds: usize) -> BTreeMap<Fault, Vec<Cost>> {
    let (mut site, mut random) = (Site::start(setting), Random::new(seed));
    let (mut costs, mut due) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
    for number in 0..rounds {
        if due.is_empty() {
            due = FAULTS.to_vec();
        }
        let fault = due.swap_remove(random.below(due.len()));
        work(&mut site, &mut random);
        if site.has_witness() {
            site.await_ok();
            if number % 2 == 1 {
                lose_witness(&mut site, WITNESS_FAULTS[number / 2 % WITNESS_FAULTS.len()]);
            }
        }
        costs.entry(fault).or_default().push(round(&mut site, fault));
    }
    for &host in site.servers {
        site.retire(host);
    }
    // The first flush of a host reports what it has set aside.
    for &host in site.servers {
        let _ = site.cluster.pickbox(host, &["flush"]);
    }
    site.cluster.await_flushed();
    // The trees may differ in the last writer's write-ahead log.
    let mut faults = site.cluster.fsck();
    // A power cut can tear a small file that went to the history before it was synced.
    faults.retain(|fault| !fault.contains("the old version"));
    assert_eq!(faults, [""; 0]);
    let paths = site.cluster.trees().into_values().flat_map(Tree::into_keys);
    let copies: Vec<_> = paths.filter(|it| format!("{it:?}").contains(".conflict")).collect();
    assert!(copies.is_empty(), "{copies:?}");
    costs
}

/// Lets the gallery work for a while, with a flush in every other round.
fn work(site: &mut Site, random: &mut Random) {
    site.await_with(site.servers, "the other servers stand by", |it| {
        it.is_ready(0) && !it.ledger.starts().is_empty()
    });
    let (pictures, host) = (site.ledger.live(), holder(site));
    if random.below(2) == 0 && site.cluster.pickbox(host, &["flush"]).1 == Some(0) {
        site.ledger.promise(pictures);
    }
    let (starts, count) =
        (site.ledger.starts().len(), site.ledger.added_since_start() + random.below(30));
    site.await_with(site.servers, "the gallery works", |it| {
        it.ledger.starts().len() > starts || it.ledger.added_since_start() >= count
    });
}

/// Takes the witness away for a while. The gallery must not notice.
fn lose_witness(site: &mut Site, fault: Fault) {
    let starts = site.ledger.starts().len();
    let count = site.ledger.added_since_start() + PICTURES_WITHOUT_WITNESS;
    strike(site, WITNESS_HOST, fault);
    site.await_with(site.servers, "the gallery works without the witness", |it| {
        it.ledger.starts().len() > starts || it.ledger.added_since_start() >= count
    });
    await_flush(site);
    mend(site, WITNESS_HOST, fault);
    site.await_ok();
    assert_eq!(
        site.ledger.starts().len(),
        starts,
        "a {fault:?} of the witness stopped the gallery"
    );
}

/// Flushes on the host of the gallery, which must be possible while one machine is away.
fn await_flush(site: &mut Site) {
    let pictures = site.ledger.live();
    let host = holder(site);
    // The first flush of a host reports what it has set aside.
    site.cluster.await_that("a flush succeeds", |it| it.pickbox(host, &["flush"]).1 == Some(0));
    site.ledger.promise(pictures);
}

fn holder(site: &Site) -> usize {
    site.ledger.starts().last().expect("a start").host
}

fn round(site: &mut Site, fault: Fault) -> Cost {
    let (host, starts) = (holder(site), site.ledger.starts().len());
    let others: Vec<_> = site.servers.iter().copied().filter(|other| *other != host).collect();
    let returns = matches!(fault, Fault::CrashAndReturn | Fault::PowerCutAndReturn);
    for other in others.iter().filter(|_| returns) {
        site.retire(*other);
    }
    let began = events::now();
    let is_lossless = strike(site, host, fault) || returns;
    if returns {
        mend(site, host, fault);
    }
    let successors = if returns { vec![host] } else { others };
    site.await_with(&successors, "the gallery runs again", |it| it.ledger.starts().len() > starts);
    let Start { at, is_alone, .. } = site.ledger.starts()[starts];
    assert!(is_alone || fault == Fault::Freeze, "after a {fault:?}, two galleries ran at once");
    if !returns {
        if site.has_witness() {
            let has_worked = |it: &Site| it.ledger.added_since_start() > 0;
            site.await_with(&successors, "the gallery works on one server", has_worked);
            await_flush(site);
        }
        mend(site, host, fault);
        // After that, its gallery has ended.
        site.retire(host);
    }
    site.await_with(site.servers, "the host is back", |it| it.is_ready(host));
    let lost = site.ledger.take_lost();
    let has_moved_again = site.ledger.starts().len() > starts + 1;
    assert!(lost.is_empty() || !is_lossless || has_moved_again, "a {fault:?} has lost {lost:?}");
    for &host in site.servers {
        let is_kept = |site: &Site| {
            let kept = site.recover(host);
            lost.iter().all(|(name, picture)| picture.host != host || kept.contains(name))
        };
        site.await_with(
            site.servers,
            &format!("host {host} has its part of {lost:?} after a {fault:?}"),
            is_kept,
        );
        site.clear(host);
    }
    let times = || lost.values().map(|picture| picture.at).filter(|time| *time < at);
    let lost_time =
        times().min().map(|first| times().fold(began, Duration::max).saturating_sub(first));
    Cost {
        outage: at.saturating_sub(began),
        lost_rows: lost.len(),
        lost_time: lost_time.unwrap_or_default(),
    }
}

/// Returns whether `pickbox own` has said that all changes were sent.
fn strike(site: &mut Site, host: usize, fault: Fault) -> bool {
    match fault {
        Fault::Crash | Fault::CrashAndReturn => site.crash(host),
        Fault::PowerCut | Fault::PowerCutAndReturn => {
            site.cluster.machine_host(host).signal_all(Signal::STOP);
            site.disks[host].cut_power();
            site.crash(host);
        }
        Fault::Partition => site.cluster.network().cut_off(&[site.cluster.machine_host(host)]),
        Fault::Freeze => site.cluster.machine_host(host).signal_all(Signal::STOP),
        Fault::PlannedMove => return site.retire(host),
    }
    false
}

fn mend(site: &mut Site, host: usize, fault: Fault) {
    match fault {
        Fault::Crash | Fault::CrashAndReturn => site.cluster.restart_machine(host),
        Fault::PowerCut | Fault::PowerCutAndReturn => {
            site.disks[host].boot_again();
            site.cluster.restart_machine(host);
        }
        Fault::Partition => site.cluster.network().heal(),
        Fault::Freeze => site.cluster.machine_host(host).signal_all(Signal::CONT),
        Fault::PlannedMove => {}
    }
}
