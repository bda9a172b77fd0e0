//! A cluster of any size: what `make test-cluster N=20` runs unless a name is said.

use std::fs;

use pickbox_tests::cluster::{Cluster, node_count};

/// Starts, replicates in all directions, loses its first node as far as it can, and stops.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_cluster_of_any_size_starts_replicates_and_stops() {
    let count = node_count();
    let mut cluster = Cluster::start(count);
    for node in 0..count {
        cluster.write(node, &format!("of-node{node}"), format!("{node}"));
    }
    cluster.write(0, "large", vec![7; 2_000_000]);
    cluster.await_converged();
    assert_eq!(fs::read_dir(cluster.folder(count - 1)).unwrap().count(), count + 1);
    if count > 2 {
        cluster.terminate(0);
        cluster.write(count - 1, "without-node0", "x");
        cluster.await_converged();
        cluster.restart(0);
        cluster.await_converged();
        cluster.await_content("without-node0", "x");
    }
    for node in 0..count {
        cluster.terminate(node);
    }
}

/// A cluster of one has no entry about members, and is its own majority.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_lone_node_takes_large_files() {
    let cluster = Cluster::start(1);
    cluster.write(0, "large", vec![7; 2_000_000]);
    cluster.await_converged();
    let versions = cluster.ask(0, "LOG large").unwrap();
    assert!(versions.contains("2000000"), "{versions}");
}
