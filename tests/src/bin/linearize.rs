//! `make linearize`: clients, faults, and one order that explains every answer; see
//! [`pickbox_tests::linearize`].

use pickbox_tests::cluster::{env_number, is_witness_wanted};
use pickbox_tests::linearize::{Options, run};

fn main() {
    let has_witness = is_witness_wanted();
    let number = |name, default| u64::try_from(env_number(name, default)).unwrap_or(1);
    run(&Options {
        seed: number("SEED", 1),
        nodes: if has_witness { 2 } else { env_number("NODES", 3) },
        has_witness,
        operations: number("OPS", 100_000),
        clients: env_number("CLIENTS", 10),
        keys: u16::try_from(env_number("FILES", 10)).unwrap_or(10),
    });
}
