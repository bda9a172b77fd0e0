//! `make recorder`: exports of the past, judged by a plain directory; see [`pickbox_tests::lone_writer::record`].

use std::process::ExitCode;

use pickbox_tests::cluster::env_number;
use pickbox_tests::lone_writer::{Recording, record};

fn main() -> ExitCode {
    let seed = u64::try_from(env_number("SEED", 1)).unwrap_or(1);
    let (operations, indices) = (env_number("CALLS", 10_000), env_number("INDICES", 1_000));
    let failures = record(Recording { seed, operations, indices });
    if failures.is_empty() {
        println!(
            "{operations} operations of seed {seed}: all nodes exported {indices} indices exactly"
        );
        return ExitCode::SUCCESS;
    }
    println!("{}", failures.join("\n"));
    ExitCode::FAILURE
}
