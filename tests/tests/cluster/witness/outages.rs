//! One of the three machines is away.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Cluster, WITNESS};
use pickbox_tests::needs::{ROOT, lacks};

use super::{await_offline, commit};

const MARK: &str = "marked-7f3a91c2";

fn has(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

/// Whether a file below this directory contains the text.
fn is_stored(text: &str, directory: &Path) -> bool {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            is_stored(text, &path)
        } else {
            fs::read(&path).is_ok_and(|it| has(&it, text))
        }
    })
}

/// Whether the text is in memory that the process can write, freed or not.
fn is_in_memory(text: &str, pid: u32) -> bool {
    let memory = fs::File::open(format!("/proc/{pid}/mem")).unwrap();
    let maps = BufReader::new(fs::File::open(format!("/proc/{pid}/maps")).unwrap());
    maps.lines().map(Result::unwrap).filter(|line| line.contains(" rw")).any(|line| {
        let (start, end) = line.split(' ').next().unwrap().split_once('-').unwrap();
        let [start, end] = [start, end].map(|it| u64::from_str_radix(it, 16).unwrap());
        let mut bytes = vec![0; usize::try_from(end - start).unwrap()];
        memory.read_exact_at(&mut bytes, start).is_ok() && has(&bytes, text)
    })
}

/// `raft/src/cluster_tests/witness.rs` checks each message that a witness gets.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn either_server_goes_on_alone_and_the_witness_learns_nothing() {
    let mut cluster = Cluster::start_with_witness();
    for (down, alone) in [(0, 1), (1, 0)] {
        cluster.await_ok();
        cluster.kill(down);
        commit(&cluster, alone, &format!("{MARK}-small{alone}"), MARK);
        commit(
            &cluster,
            alone,
            &format!("{MARK}-large{alone}"),
            format!("{MARK}{alone}").repeat(20_000),
        );
        let mut lock = cluster.tool(alone, &["lock", &format!("/{MARK}-small{alone}")]);
        lock.args(["--", "true"]);
        super::assert_ends(lock, 0, &[]);
        cluster.restart(down);
        cluster.await_ok();
        assert_eq!(cluster.await_converged().len(), 2 + 2 * down);
    }
    let witness = cluster.witness();
    assert!(is_stored("node2", &witness.state) && !is_stored(MARK, &witness.state));
    assert!(!witness.log_text().contains(MARK));
    assert!(witness.memory_kb("RssAnon") < 30_000);
    // The sandbox closes its memory to other users.
    if !lacks(&[ROOT]) {
        let pid = witness.pid().unwrap();
        assert!(is_in_memory("node2", pid) && !is_in_memory(MARK, pid));
    }
    cluster.terminate_witness();
    assert_eq!(cluster.witness_status(), "stopped\n");
    commit(&cluster, 0, "without the witness", "x".repeat(100_000));
    cluster.await_converged();
    // It returns at another address.
    cluster.witness_mut().port = pickbox_tests::cluster::free();
    cluster.witness_mut().host_name = Some("localhost".to_owned());
    cluster.restart_witness();
    let address = cluster.witness().peer_address().to_string();
    cluster.await_that("it is listed there", |it| {
        it.member(0, WITNESS).is_some_and(|it| it.address == address)
    });
    cluster.await_ok();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_dead_server_is_replaced_while_the_other_is_alone_and_a_third_one_ends_the_witness() {
    let mut cluster = Cluster::start_with_witness();
    cluster.await_ok();
    cluster.kill(1);
    commit(&cluster, 0, "large", "x".repeat(100_000));
    let third = cluster.add_node();
    cluster.await_that("node3 votes", |it| {
        it.member(0, "node3").is_some_and(|it| it.role == pickbox_admin::status::MemberRole::Voter)
    });
    cluster.await_that("node2 is removed", |it| {
        it.pickbox(0, &["member", "remove", "node2"]).1 == Some(0)
    });
    cluster.await_ok();
    assert!(cluster.member(0, WITNESS).is_some(), "two servers still need it");
    cluster.kill(0);
    commit(&cluster, third, "of the new server", "x");
    cluster.restart(0);
    cluster.await_ok();
    cluster.add_node();
    cluster.await_witness("is out");
    cluster.await_that("the witness is not listed", |it| it.member(0, WITNESS).is_none());
    cluster.await_ok();
    assert_eq!(cluster.await_converged().len(), 2);
    cluster.assert_prints(0, &["token", "create", "--witness"], 1, &["3 voting hosts"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn only_one_server_goes_on_when_the_link_between_them_is_cut() {
    if !are_wanted() {
        return;
    }
    let cluster = Cluster::start_on_hosts_with_witness();
    cluster.await_ok();
    let leader = cluster.leader();
    cluster.network().cut_between(cluster.host(0), cluster.host(1));
    commit(&cluster, leader, "alone", "x".repeat(100_000));
    cluster.await_that("the other server has no leader", |it| {
        it.status(1 - leader).is_some_and(|it| it.leader_id.is_none())
    });
    assert_eq!(cluster.leader(), leader);
    cluster.network().heal();
    cluster.await_ok();
    cluster.network().cut_off(&[cluster.witness_host()]);
    commit(&cluster, 1 - leader, "without the witness", "x".repeat(100_000));
    cluster.await_witness("no leader");
    await_offline(&cluster, leader, WITNESS);
    cluster.network().heal();
    cluster.await_ok();
    assert_eq!(cluster.await_converged().len(), 2);
}
