//! `make lone`: sequences of one writer, judged by a plain directory; see [`pickbox_tests::lone_writer`].

use pickbox_tests::cluster::{env_number, hosts};
use pickbox_tests::lone_writer::{Faults, Options, Outage, run};

fn main() {
    let seed = u64::try_from(env_number("SEED", 1)).unwrap_or(1);
    let options = Options {
        seed,
        nodes: env_number("NODES", 3),
        cases: env_number("CASES", 2_000),
        faults: if env_number("KILLS", 0) == 0 { Faults::None } else { Faults::Kills },
    };
    let failures = std::thread::scope(|scope| {
        let other_user = scope.spawn(|| pickbox_tests::other_user::run(seed));
        let mut failures = run(&options);
        // The others must be a majority.
        if options.nodes >= 3 && hosts::are_wanted() {
            failures.extend(run(&Options { faults: Faults::Partitions(Outage::ALL), ..options }));
        }
        failures.extend(
            other_user
                .join()
                .unwrap_or_else(|_| vec!["files of root: see the panic above".to_owned()]),
        );
        failures
    });
    for failure in &failures {
        println!("{failure}");
    }
    if !failures.is_empty() {
        std::process::exit(1);
    }
}
