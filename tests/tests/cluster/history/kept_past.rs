//! The past on full disks, and on hosts that are replaced. Mounting needs root.

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;
use crate::support::scripts::{change, run};

/// Three nodes, each on a disk of its own; `None` for a user who cannot mount.
fn on_small_disks(mebibytes: u64) -> Option<(Cluster, [SmallDisk; 3])> {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return None;
    }
    let mut cluster = Cluster::start(3);
    let disks =
        ["1", "2", "3"].map(|at| SmallDisk::mount(&cluster.root().join(at), mebibytes, &[]));
    for (number, disk) in disks.iter().enumerate() {
        cluster.move_to(number, disk);
        cluster.await_members();
    }
    cluster.await_converged();
    Some((cluster, disks))
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn on_full_disks_the_past_is_read_and_a_snapshot_is_deleted() {
    let Some((cluster, disks)) = on_small_disks(400) else { return };
    cluster.write(0, "large", noise(1, 80 << 20));
    change(
        &cluster,
        0,
        "echo 1 >small; pickbox flush; pickbox wait --all; pickbox snapshot create old",
    );
    change(&cluster, 0, "rm large");
    // The node that deleted the file fetches it again. A fetch that fails on a full disk frees its space.
    cluster.await_that("all nodes keep the file", |cluster| {
        let nodes = cluster.status(0).map_or_default(|it| it.nodes);
        let pinned = nodes.iter().filter_map(|node| Some(node.history()?.pinned_bytes));
        pinned.filter(|bytes| *bytes >= 80 << 20).count() == 3
    });
    disks.iter().for_each(SmallDisk::fill);
    cluster.await_that("all nodes refuse writes", |cluster| {
        (0..3).all(|node| cluster.forward_write(node, "x", b"x").starts_with("ERROR no-space"))
    });
    cluster.assert_prints(1, &["snapshot", "list"], 0, &["old"]);
    cluster.assert_prints(1, &["log", "large"], 0, &["delete"]);
    assert_eq!(run(&cluster, 1, "pickbox export . --at @old | tar -t"), "large\nsmall\n");
    cluster.assert_prints(1, &["snapshot", "delete", "old"], 0, &["deleted"]);
    // Until it has noticed the space, a node applies no entry, and lists what it knew.
    cluster.await_that("node3 takes writes", |it| it.forward_write(2, "x", b"x").starts_with("OK"));
    assert!(!run(&cluster, 2, "pickbox snapshot list").contains("old"));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_restore_that_does_not_fit_changes_nothing() {
    let Some((cluster, _disks)) = on_small_disks(256) else { return };
    // The snapshot has these bytes once, and the folder needs them for each file.
    cluster.write(0, "0", noise(2, 12 << 20));
    change(&cluster, 0, "for n in {1..7}; do cp 0 $n; done; echo 1 >page");
    run(&cluster, 0, "pickbox wait --all; pickbox snapshot create all");
    change(&cluster, 0, "rm ?; echo 2 >page");
    let tree = cluster.await_converged();
    let ballast =
        |node: usize| cluster.folder(node).with_file_name("ballast").display().to_string();
    for path in (0..3).map(ballast) {
        let free = format!("$(df -m --output=avail $(dirname {path}) | tail -n 1)");
        run(&cluster, 0, &format!("fallocate -l $(({free} - 100))M {path}"));
    }
    let words = ["restore", ".", "--at", "@all", "--exact"];
    cluster.await_that("the nodes have measured their disks", |cluster| {
        cluster.pickbox(0, &[&words[..], &["--dry-run"]].concat()).0.contains("node3 needs")
    });
    cluster.assert_prints(0, &words, 1, &["nothing was changed", "no room"]);
    assert_eq!(cluster.await_converged(), tree);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_history_outlives_all_hosts_that_made_it() {
    let mut cluster = Cluster::start(2);
    let large = noise(3, 600_000);
    cluster.write(0, "large", &large);
    let at = change(&cluster, 0, "echo 1 >small");
    change(&cluster, 1, "echo 2 >small; rm large");
    let new = [cluster.add_node(), cluster.add_node()];
    cluster.await_converged();
    cluster.await_that("all is well", |cluster| cluster.pickbox(new[0], &["status"]).1 == Some(0));
    for old in [0, 1] {
        cluster.assert_prints(new[0], &["member", "remove", &format!("node{}", old + 1)], 0, &[]);
        cluster.kill(old);
    }
    run(&cluster, new[1], &format!("pickbox restore . --at {at}"));
    cluster.await_content("small", "1\n");
    cluster.await_content("large", large);
}
