//! What happens to the nodes meanwhile, and to a witness.
//!
//! Each machine returns with its disk. So a fault need not wait for `OK`: the others may have to wait, but must lose nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::cluster::{Cluster, Signal};
use crate::raft_sim::Random;

/// One thing that goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    KillLeader,
    Freeze,
    FreezeLeader,
    Restart,
    CutOff,
    CutOffLeader,
    CutBetween,
}

use Fault::{CutBetween, CutOff, CutOffLeader, Freeze, FreezeLeader, Kill, KillLeader, Restart};

const LOCAL: [Fault; 5] = [Kill, KillLeader, Freeze, FreezeLeader, Restart];
/// With a network of our own.
const REMOTE: [Fault; 3] = [CutOff, CutOffLeader, CutBetween];

/// Breaks one thing after the other while there is something left to do; how often each.
pub(super) fn run(
    cluster: &mut Cluster,
    seed: u64,
    left: &AtomicU64,
    has_network: bool,
) -> BTreeMap<&'static str, u64> {
    let (mut random, mut counts) = (Random::new(seed ^ 0xfa17), BTreeMap::new());
    let choices = if has_network { [&LOCAL[..], &REMOTE].concat() } else { LOCAL.to_vec() };
    while pause(random.between(1_000, 4_000), left) {
        let fault = random.pick(&choices).expect("there are some");
        let length = random.between(200, 4_000);
        let node = match fault {
            KillLeader | FreezeLeader | CutOffLeader => cluster.leader(),
            _ => random.below(cluster.machine_count()),
        };
        *counts.entry(strike(cluster, fault, node, length, left)).or_default() += 1;
        if cluster.is_witness(node) {
            *counts.entry("the witness was hit").or_default() += 1;
        }
    }
    counts
}

fn strike(
    cluster: &mut Cluster,
    fault: Fault,
    node: usize,
    length: u64,
    left: &AtomicU64,
) -> &'static str {
    match fault {
        Kill | KillLeader => {
            cluster.end_machine(node, Signal::KILL);
            pause(length, left);
            cluster.restart_machine(node);
            if fault == Kill { "killed" } else { "leader killed" }
        }
        Restart => {
            cluster.end_machine(node, Signal::TERM);
            cluster.restart_machine(node);
            "restarted"
        }
        Freeze | FreezeLeader => {
            cluster.machine(node).freeze();
            pause(length, left);
            cluster.machine(node).signal(Signal::CONT);
            if fault == Freeze { "stopped (SIGSTOP)" } else { "leader stopped (SIGSTOP)" }
        }
        CutOff | CutOffLeader => {
            cluster.network().cut_off(&[cluster.machine_host(node)]);
            pause(length, left);
            cluster.network().heal();
            if fault == CutOff { "cut off" } else { "leader cut off" }
        }
        CutBetween => {
            let other = (node + 1) % cluster.machine_count();
            cluster.network().cut_between(cluster.machine_host(node), cluster.machine_host(other));
            pause(length, left);
            cluster.network().heal();
            "two cut off from each other"
        }
    }
}

/// Whether there is still something to do afterwards.
fn pause(ms: u64, left: &AtomicU64) -> bool {
    const STEP: u64 = 50;
    for _ in 0..ms / STEP {
        if left.load(Ordering::Relaxed) == 0 {
            return false;
        }
        std::thread::sleep(Duration::from_millis(STEP));
    }
    left.load(Ordering::Relaxed) > 0
}
