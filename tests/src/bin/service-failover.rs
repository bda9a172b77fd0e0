//! `make drill`: see [`pickbox_tests::service_failover`]. With the word `gallery`, it is the service.

use std::path::Path;
use std::time::Duration;

use pickbox_tests::cluster::{env_number, is_witness_wanted};
use pickbox_tests::service_failover::{self, Cost, Setting, gallery};

fn main() {
    if let [_, _, host, mode, directory, events] = &std::env::args().collect::<Vec<_>>()[..] {
        let host = host.parse().expect("a number");
        return gallery::serve(host, Path::new(directory), Path::new(events), mode);
    }
    let (ttl_s, rounds) = (env_number("TTL", 3), env_number("ROUNDS", 200));
    let has_witness = is_witness_wanted();
    let program = std::env::current_exe().expect("a path");
    let seed = u64::try_from(env_number("SEED", 1)).unwrap_or_default();
    for (journal_mode, seed) in [("wal", seed), ("delete", !seed)] {
        if std::env::var("ONLY").is_ok_and(|only| only != journal_mode) {
            continue;
        }
        let setting = Setting { program: program.clone(), ttl_s, journal_mode, has_witness };
        let costs = service_failover::run(setting, seed, rounds.div_ceil(2));
        let witness = if has_witness { ", two servers and a witness" } else { "" };
        println!("journal mode {journal_mode}, --ttl {ttl_s}s{witness}: median and maximum");
        for (fault, all) in costs {
            println!(
                "{:>18} {:3} rounds: outage {:.1?}, lost rows {:?}, written in {:.1?}",
                format!("{fault:?}"),
                all.len(),
                spread(&all, |it| it.outage),
                spread(&all, |it| it.lost_rows),
                spread::<Duration>(&all, |it| it.lost_time),
            );
        }
    }
}

fn spread<T: Copy + Ord>(all: &[Cost], part: fn(&Cost) -> T) -> [T; 2] {
    let mut values: Vec<_> = all.iter().map(part).collect();
    values.sort_unstable();
    [values.len() / 2, values.len() - 1].map(|at| *values.get(at).expect("a round"))
}
