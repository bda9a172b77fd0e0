//! `make bank`: see [`pickbox_tests::sqlite_transactions`].

use std::process::ExitCode;
use std::time::Duration;

use pickbox_support::clock;
use pickbox_tests::cluster::{Cluster, env_number};
use pickbox_tests::sqlite_transactions::drawn::{self, Tally};
use pickbox_tests::sqlite_transactions::steady::{self, BankCounts};

/// How old a copy may be.
const AGE_MAX: Duration = Duration::from_secs(30);
const STEPS_PER_SEED: usize = 25;

fn main() -> ExitCode {
    let number = |name, default| u64::try_from(env_number(name, default)).unwrap_or_default();
    let (time, first) = (Duration::from_mins(number("MINUTES", 30)), number("SEED", 1));
    let (end, mut tally) = (clock::now() + time, Tally::new());
    for seed in (first..).take_while(|seed| *seed == first || clock::now() < end) {
        println!("seed {seed}");
        drawn::run(seed, STEPS_PER_SEED, &mut tally);
    }
    for (what, count) in tally {
        println!("{count:7} {what}");
    }
    let (kills, all) = steady::run(&mut Cluster::start_default(), time / 20);
    println!("writers without a pause, {kills} daemons killed");
    for BankCounts { mode, transfers, reads, versions, greatest_age, failures } in &all {
        println!(
            "{mode}: {transfers} transfers, {reads} copies checked, {versions} of them new, the \
             oldest {greatest_age:.1?} old, {} failures",
            failures.len()
        );
        for failure in failures {
            println!("  {failure}");
        }
    }
    let is_sound = all.iter().all(|it| it.failures.is_empty() && it.greatest_age <= AGE_MAX);
    if is_sound { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
