//! `make test-upgrade`: upgrades a cluster of each release to this version, and one of this version to the next; see
//! [`pickbox_tests::upgrade`].

use std::path::PathBuf;

use pickbox_tests::cluster::{daemon_program, env_number};
use pickbox_tests::upgrade::{Beginning, Options, run};

fn main() -> Result<(), &'static str> {
    let former = std::env::var_os("FORMER")
        .ok_or("set FORMER to the pickboxd of each release, with colons between")?;

    let from_release = |former: PathBuf| {
        let way = format!("from {}", former.display());
        ([former, daemon_program()], Beginning::Release, way)
    };
    let mut ways: Vec<_> = std::env::split_paths(&former).map(from_release).collect();
    if let Some(next) = std::env::var_os("NEXT").filter(|next| !next.is_empty()) {
        ways.push((
            [daemon_program(), next.into()],
            Beginning::ThisVersion,
            "to the next level".to_owned(),
        ));
    }
    let (nodes, first) = (env_number("NODES", 3), env_number("SEED", 1));
    for seed in first..first + env_number("RUNS", 1) {
        let seed = u64::try_from(seed).unwrap_or(1);
        for (programs, beginning, way) in ways.clone() {
            let report = run(&Options { programs, nodes, seed, beginning });
            println!(
                "seed {seed}: {way}; {} writes were acknowledged and {} files saved: all are there",
                report.acknowledged, report.saved
            );
        }
    }
    Ok(())
}
