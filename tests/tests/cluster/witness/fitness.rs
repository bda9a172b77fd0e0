//! A witness that runs, and would not vote in time.

use std::fs;

use pickbox_tests::cluster::{Cluster, Place, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

use super::commit;

const UNFIT: &str = "witness-unfit,member=witness";

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_witness_with_a_slow_disk_is_a_problem_and_still_elects() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let mut cluster = Cluster::start_with_witness();
    cluster.await_ok();
    cluster.terminate_witness();
    let strace = "strace -D -f --seccomp-bpf -qq -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=1500ms";
    cluster.witness_mut().launcher = strace.split(' ').map(str::to_owned).collect();
    cluster.restart_witness();
    cluster.await_problems(&[0, 1], &[UNFIT]);
    cluster.assert_prints(0, &["doctor"], 1, &["too slow for a takeover", "replace the disk"]);

    let leader = cluster.leader();
    let term = cluster.status(leader).unwrap().term;
    cluster.kill(leader);
    for name in ["first", "second"] {
        commit(&cluster, 1 - leader, name, "beside a slow witness");
    }
    assert_eq!(cluster.status(1 - leader).unwrap().term, term + 1);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_witness_is_a_problem_while_its_disk_is_full() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    let root = cluster.root().join("witness-disk");
    let _disk = SmallDisk::mount(&root, 16, &[]);
    let logs = cluster.root().to_owned();
    cluster.add_witness_in(&Place { root: root.clone(), logs, launcher: Vec::new() });
    cluster.await_ok();

    let filler = root.join("filler");
    assert!(fs::write(&filler, vec![1; 16 << 20]).is_err());
    cluster.await_problems(&[0, 1], &[UNFIT]);
    cluster.assert_prints(1, &["status"], 1, &["the witness's disk is full"]);
    fs::remove_file(filler).unwrap();
    cluster.await_ok();
    cluster.terminate_witness();
}
