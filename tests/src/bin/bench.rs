//! `make bench` and the targets `bench-*`: measures clusters on this machine and prints a table.
//!
//! The files are made below the directory `BENCH_DIR`, else `target/bench`: measure the disk that
//! matters. With `FORMER`, the path of another daemon, both are measured in turns and compared.
//! docs/reference/performance.md tells how to read the figures.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

use pickbox_tests::bench::{
    Parts, Plan, Row, ScanPlan, bursts, busy, catch_up, comparison, copies, costly, growth, holds,
    hooks, links, many_nodes, mirrors, past, run, scan, table, transfers, witness,
};
use pickbox_tests::cluster::env_number;

/// Set for one turn of a comparison.
const TURN: &str = "BENCH_TURN";

fn main() -> io::Result<()> {
    let base = env::var_os("BENCH_DIR").map_or_else(|| "target/bench".into(), PathBuf::from);
    let directory = std::path::absolute(base.join(std::process::id().to_string()))?;
    match env::var_os("FORMER") {
        Some(former) => println!("{}", in_turns(&directory, &former)?),
        None => println!("{}", table(&measure(&directory))),
    }
    // ext4 makes new files slowly for minutes after many were deleted, so nothing is deleted between turns.
    if env::var_os(TURN).is_some() { Ok(()) } else { fs::remove_dir_all(directory) }
}

fn measure(directory: &Path) -> Vec<Row> {
    let say = |step: &str| eprintln!("{step}");
    eprintln!("in {}", directory.display());
    match env::args().nth(1).as_deref() {
        None => {
            let plan = Plan::from_environment();
            let mut rows = run(directory, plan, say);
            // A comparison may be with a release that has no hooks.
            if plan.parts == Parts::All && env::var_os(TURN).is_none() {
                say("hooks");
                rows.extend(hooks(directory, plan.edit_count.min(60)));
                rows.extend(bursts(directory, plan.file_count, 3, say));
                rows.extend(copies(directory, 1, 3, say));
                rows.extend(costly(directory, say));
                rows.extend(busy(directory, "", 3, say));
            }
            rows
        }
        Some("bursts") => {
            bursts(directory, env_number("FILES", 10_000), env_number("ROUNDS", 3), say)
        }
        Some("copies") => copies(directory, env_number("SCALE", 1), env_number("ROUNDS", 3), say),
        Some("busy") => {
            busy(directory, &env::var("ONLY").unwrap_or_default(), env_number("ROUNDS", 3), say)
        }
        Some("costly") => costly(directory, say),
        Some("holds") => holds(directory, env_number("FILES", 100_000), say),
        Some("links") => links(directory, &env::var("ONLY").unwrap_or_default(), say),
        Some("hooks") => hooks(directory, env_number("OPS", 60)),
        Some("scan") => scan(directory, ScanPlan::from_environment(), say),
        Some("catch-up") => {
            let most = env_number("FILES", 100_000);
            catch_up(directory, &[most / 10, most], say)
        }
        Some("growth") => growth(directory, env_number("FILES", 1_000_000), say),
        Some("mirrors") => mirrors(
            directory,
            env_number("MIRRORS", 100),
            env_number("FILES", 500),
            env_number("OPS", 30),
        ),
        Some("nodes") => many_nodes(directory, env_number("NODES", 20), env_number("OPS", 60)),
        Some("past") => past(directory, env_number("FILES", 1_000_000), say),
        Some("transfers") => transfers(directory, env_number("BIG_MIB", 1024), say),
        Some("witness") => witness(directory, &env::var("ONLY").unwrap_or_default(), say),
        Some(other) => {
            eprintln!(
                "bench: '{other}' is not known: pass nothing, scan, bursts, busy, catch-up, copies, costly, growth, holds, hooks, links, mirrors, nodes, past, transfers or witness"
            );
            std::process::exit(2);
        }
    }
}

/// Runs this program for each daemon in each round. Who begins changes from round to round.
fn in_turns(directory: &Path, former: &OsStr) -> io::Result<String> {
    let (mut theirs, mut ours) = (Vec::new(), Vec::new());
    for round in 0..env_number("ROUNDS", 3) {
        for is_former in [round % 2 == 0, round % 2 == 1] {
            let mut turn = Command::new(env::current_exe()?);
            turn.args(env::args().skip(1)).stderr(Stdio::inherit());
            turn.env_remove("FORMER").env(TURN, "1").env("BENCH_DIR", directory);
            let output = turn.envs(is_former.then_some(("PICKBOXD", former))).output()?;
            if !output.status.success() {
                return Err(io::Error::other(format!("a turn ended with {}", output.status)));
            }
            let table = String::from_utf8_lossy(&output.stdout).into_owned();
            eprintln!("{} build:\n{table}", if is_former { "the former" } else { "this" });
            if is_former { &mut theirs } else { &mut ours }.push(table);
        }
    }
    Ok(comparison(&env::var("AGAINST").unwrap_or_else(|_| "former".into()), &theirs, &ours))
}
