//! The bytes of old versions and snapshots, on disks that are too small for all of them.

use std::fs;

use pickbox_tests::cluster::{Cluster, SmallDisk, env_number};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_types::content_id::ContentId;

use crate::guarantees::files::noise;

const MIB: usize = 1 << 20;
/// MiB of a disk.
const SIZE: usize = 256;

/// Moves these nodes to disks of their own.
fn on_small_disks(cluster: &mut Cluster, nodes: &[usize]) -> Vec<SmallDisk> {
    let mount = |cluster: &Cluster, node: usize| {
        let at = cluster.root().join(format!("small{node}"));
        SmallDisk::mount(&at, SIZE.try_into().unwrap(), &["-b", "4096", "-O", "^has_journal"])
    };
    let disks: Vec<_> = nodes.iter().map(|node| mount(cluster, *node)).collect();
    for (node, disk) in nodes.iter().zip(&disks) {
        cluster.move_to(*node, disk);
    }
    cluster.await_converged();
    disks
}

fn await_output(cluster: &Cluster, node: usize, words: &[&str], part: &str) {
    cluster.await_that(&format!("pickbox {words:?} prints {part:?}"), |cluster| {
        cluster.pickbox(node, words).0.contains(part)
    });
}

fn await_everywhere(cluster: &Cluster, writer: usize) {
    cluster.assert_prints(writer, &["flush", "--timeout", "120"], 0, &[]);
    cluster.assert_prints(writer, &["wait", "--all", "--timeout", "120"], 0, &[]);
}

/// Whether the history of a node has an object with these bytes.
fn has_object(cluster: &Cluster, node: usize, data: &[u8]) -> bool {
    let hash = ContentId::of(data).to_string();
    let path = cluster.daemon(node).state.join("history").join(&hash[..2]).join(&hash);
    fs::read(path).is_ok_and(|found| found == data)
}

/// The changes are `DISKS` times the size of a disk: ten with `make test-snapshot`.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_snapshot_survives_whole_disks_of_changes_and_the_loss_of_any_node() {
    const BUSY_MIB: usize = 20;
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let _disks = on_small_disks(&mut cluster, &[0, 1, 2]);
    let mut busy = noise(9, BUSY_MIB * MIB);
    let files =
        [("a", noise(1, MIB)), ("b", noise(2, MIB)), ("c", noise(3, 100)), ("busy", busy.clone())];
    for (path, data) in &files {
        cluster.write(0, path, data);
    }
    await_everywhere(&cluster, 0);
    cluster.assert_prints(0, &["snapshot", "create", "good"], 0, &[]);
    let versions = files.each_ref().map(|(path, _)| {
        let log: serde_json::Value =
            serde_json::from_str(&cluster.pickbox(0, &["stat", "--json", path]).0).unwrap();
        format!("{path}@{}", log["entry"]["version"])
    });

    // Each node destroys one file in place, so only the others have its bytes.
    for (node, path) in ["a", "b", "c"].into_iter().enumerate() {
        cluster.write(node, path, "spoilt");
        await_everywhere(&cluster, node);
    }
    for round in 0..=env_number("DISKS", 1) * SIZE / BUSY_MIB {
        busy[round] ^= 1;
        cluster.write(0, "busy", &busy);
        await_everywhere(&cluster, 0);
    }
    await_output(&cluster, 0, &["snapshot", "list"], "3/3");
    cluster.assert_prints(1, &["fsck"], 0, &[]);
    await_output(&cluster, 0, &["status"], "names, modes and owners since");

    let copy = cluster.root().join("copy");
    for lost in 0..3 {
        cluster.kill(lost);
        let asked = (lost + 1) % 3;
        await_output(&cluster, asked, &["snapshot", "list"], "2/3");
        for (version, (path, data)) in versions.iter().zip(&files) {
            let address = cluster.daemon(asked).admin_address().to_string();
            let mut cat = std::process::Command::new(pickbox_tests::cluster::tool_program());
            cat.args(["cat", version, "--addr", &address]);
            assert!(cat.stdout(fs::File::create(&copy).unwrap()).status().unwrap().success());
            assert!(fs::read(&copy).unwrap() == *data, "{path} without node {lost}");
        }
        cluster.restart(lost);
        cluster.await_agreement();
    }

    let late = cluster.add_node();
    await_output(&cluster, late, &["snapshot", "list"], "4/4");
    assert!(has_object(&cluster, late, &files[0].1));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn snapshots_that_fill_a_disk_raise_an_alarm_until_they_are_deleted() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(1);
    let _disk = on_small_disks(&mut cluster, &[0]);
    let free_mib = |cluster: &Cluster| {
        let space = rustix::fs::statvfs(cluster.folder(0)).unwrap();
        usize::try_from(space.f_bavail * space.f_frsize).unwrap() / MIB
    };
    let data = noise(1, 30 * MIB);
    cluster.write(0, "f", &data);
    await_everywhere(&cluster, 0);
    cluster.assert_prints(0, &["snapshot", "create", "--copy", "first"], 0, &[]);
    assert!(has_object(&cluster, 0, &data));

    cluster.write(0, "f", vec![7; (free_mib(&cluster) + 30 - 90) * MIB]);
    await_everywhere(&cluster, 0);
    await_output(&cluster, 0, &["status"], "snapshots are filling the disk of node1");
    cluster.assert_prints(0, &["snapshot", "create", "--copy", "second"], 1, &["no room", "node1"]);
    let (list, _) = cluster.pickbox(0, &["snapshot", "list"]);
    assert!(list.contains("1/1") && !list.contains("second"), "{list}");
    assert!(has_object(&cluster, 0, &data));

    cluster.assert_prints(0, &["snapshot", "delete", "first"], 0, &[]);
    cluster.await_that("the room is back", |cluster| {
        !has_object(cluster, 0, &data) && cluster.pickbox(0, &["status"]).1 == Some(0)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_overwrite_on_all_nodes_is_reported_unless_the_snapshot_was_copied() {
    let cluster = Cluster::start(3);
    let overwrite_everywhere = |seed| {
        cluster.assert_prints(0, &["pause", "--all", "for a test"], 0, &[]);
        (0..3).for_each(|node| cluster.write(node, "f", noise(seed, MIB)));
        cluster.assert_prints(0, &["resume", "--all"], 0, &[]);
        cluster.await_converged();
    };
    cluster.write(0, "f", noise(1, MIB));
    cluster.await_converged();
    cluster.assert_prints(0, &["snapshot", "create", "--copy", "copied"], 0, &["3 hosts"]);
    overwrite_everywhere(2);
    assert!((0..3).all(|node| has_object(&cluster, node, &noise(1, MIB))));
    cluster.assert_prints(0, &["snapshot", "create", "plain"], 0, &[]);
    overwrite_everywhere(3);
    await_output(&cluster, 1, &["status"], "1 snapshot is incomplete");
    await_output(&cluster, 1, &["snapshot", "list"], "0/3");
    await_output(&cluster, 1, &["snapshot", "list"], "1 file is on no host");
    await_output(&cluster, 1, &["snapshot", "list"], "3/3");
}
