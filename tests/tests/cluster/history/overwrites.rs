//! Mass overwriting on small disks: it is held before the last good versions are lost. Mounting needs root.

use std::fs;

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};
use serde_json::Value;

use crate::guarantees::files::noise;

/// MiB of a disk.
const DISK: u64 = 480;
/// The files fill a third of a disk.
const FILES: usize = 400;
const FILE_BYTES: usize = 380_000;

fn name(number: usize) -> String {
    format!("docs/{number}.doc")
}

fn content(number: usize, version: u64) -> Vec<u8> {
    noise(version * 1_000 + u64::try_from(number).unwrap(), FILE_BYTES)
}

/// A tenth of a disk, without borrowing.
const TENTH: &str = "48M";

/// Two nodes on small disks with the files; `None` without root.
fn small_cluster(history_size: &str) -> Option<(Cluster, Vec<SmallDisk>)> {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return None;
    }
    let mut cluster = Cluster::start(2);
    let mut disks = Vec::new();
    for node in 0..2 {
        disks.push(SmallDisk::mount(
            &cluster.root().join(format!("disk{node}")),
            DISK,
            &["-b4096"],
        ));
        cluster.daemon_mut(node).entry.push(format!("--history-size={history_size}"));
        cluster.move_to(node, &disks[node]);
    }
    cluster.await_converged();
    fs::create_dir(cluster.path(0, "docs")).unwrap();
    (0..FILES).for_each(|number| cluster.write(0, &name(number), content(number, 1)));
    settle(&cluster, 0);
    Some((cluster, disks))
}

/// Waits until all changes of a node are everywhere. None may be held.
#[track_caller]
fn settle(cluster: &Cluster, node: usize) {
    cluster.assert_prints(node, &["flush", "--timeout", "300"], 0, &[]);
    cluster.assert_prints(node, &["wait", "--all", "--timeout", "300"], 0, &[]);
}

fn kill_and_restart(cluster: &mut Cluster) {
    cluster.kill(1);
    cluster.restart(1);
    // A flush is refused until the node knows a leader, and then waits for its first scan.
    cluster.await_that("node2 has caught up", |cluster| {
        cluster
            .ask(1, "FLUSH")
            .is_ok_and(|answer| answer.starts_with("OK") || answer.starts_with("ERROR partial"))
    });
}

/// The one hold of the second node, once all of its changes are replicated or held.
#[track_caller]
fn hold(cluster: &Cluster) -> Value {
    cluster.assert_prints(1, &["flush", "--timeout", "300"], 1, &["overwrites are held"]);
    let holds: Value = serde_json::from_str(&cluster.pickbox(1, &["held", "--json"]).0).unwrap();
    assert_eq!(holds.as_array().unwrap().len(), 1, "{holds}");
    holds[0].clone()
}

/// Runs the commands that `held` names for restoring the files, and checks that all are back.
fn take_back(cluster: &Cluster) {
    let (advice, _) = cluster.pickbox(1, &["held"]);
    let (_, commands) = advice.split_once("To restore the files:\n").expect(&advice);
    let (commands, exemption) = commands.split_once("\n\n").expect(&advice);
    assert!(exemption.contains("pickbox rule set /docs hold=never"), "{advice}");
    // `undo` is only named if some old versions were displaced before the hold began.
    assert!(commands.starts_with("  pickbox reject") && commands.lines().count() <= 2, "{advice}");
    for line in commands.lines() {
        // They must work on another node too.
        let (command, _) = line.split_once(" --addr ").expect(line);
        cluster.assert_prints(0, &command.split_whitespace().skip(1).collect::<Vec<_>>(), 0, &[]);
    }
    settle(cluster, 1);
    for node in 0..2 {
        let is_back =
            |number: &usize| cluster.read(node, &name(*number)) == Some(content(*number, 1));
        assert_eq!((0..FILES).filter(is_back).count(), FILES, "node{}", node + 1);
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn all_overwritten_files_come_back_with_two_commands() {
    let Some((mut cluster, _disks)) = small_cluster(TENTH) else { return };
    let overwrite = |cluster: &Cluster, number: usize| match number % 8 {
        0 => cluster.write(1, &name(number), ""),
        1 | 2 => {
            let beside = cluster.folder(1).with_file_name("new");
            fs::write(&beside, content(number, 2)).unwrap();
            fs::rename(beside, cluster.path(1, &name(number))).unwrap();
        }
        _ => cluster.write(1, &name(number), content(number, 2)),
    };
    // Each of the first two batches fits the history by itself, and the daemon is killed between them.
    (0..70).for_each(|number| overwrite(&cluster, number));
    settle(&cluster, 1);
    kill_and_restart(&mut cluster);
    (70..140).for_each(|number| overwrite(&cluster, number));
    assert!(hold(&cluster)["overwritten"].as_u64() > Some(0));
    (140..FILES).for_each(|number| overwrite(&cluster, number));
    let before = hold(&cluster);
    kill_and_restart(&mut cluster);
    assert_eq!(hold(&cluster), before);

    cluster.assert_prints(1, &["why", &name(FILES - 1)], 0, &["mass overwrite", "reject node2-1"]);
    let alarm = cluster.status(1).unwrap().to_text();
    for part in ["overwrites are held", "pickbox reject node2-1", "pickbox undo --node node2"] {
        assert!(alarm.contains(part), "{part}: {alarm}");
    }
    take_back(&cluster);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn files_that_are_replaced_under_other_names_come_back_and_deployments_pass() {
    let Some((cluster, _disks)) = small_cluster(TENTH) else { return };
    // A folder in which the deletions are too few for the mass-deletion check.
    fs::create_dir(cluster.path(0, "small")).unwrap();
    (0..400).for_each(|number| cluster.write(0, &format!("small/{number}"), format!("{number}")));
    settle(&cluster, 0);
    for number in 0..150 {
        cluster.write(1, &format!("{}.locked", name(number)), content(number, 2));
        fs::remove_file(cluster.path(1, &name(number))).unwrap();
    }
    assert!(hold(&cluster)["overwritten"].as_u64() > Some(0));
    take_back(&cluster);
    // `undo` takes a snapshot if very many new files were replicated before the hold. Versions that a snapshot keeps
    // do not count towards the next hold.
    let listed = cluster.pickbox(0, &["snapshot", "list", "--json"]).0;
    for snapshot in serde_json::from_str::<Value>(&listed).unwrap()["snapshots"].as_array().unwrap()
    {
        cluster.assert_prints(
            0,
            &["snapshot", "delete", snapshot["name"].as_str().unwrap()],
            0,
            &[],
        );
    }
    settle(&cluster, 1);

    // Deployments that fit the history pass, however often they are repeated.
    for version in 3..6 {
        (0..70).for_each(|number| cluster.write(1, &name(number), content(number, version)));
        settle(&cluster, 1);
    }
    // One that does not fit is replicated after the approval, and the next edit is not held for it.
    (0..150).for_each(|number| cluster.write(1, &name(number), content(number, 6)));
    let id = hold(&cluster)["hold_id"].as_str().unwrap().to_owned();
    cluster.assert_prints(0, &["approve", &id], 0, &["overwrites approved"]);
    settle(&cluster, 1);
    cluster.write(1, &name(399), content(399, 7));
    settle(&cluster, 1);
    assert_eq!(cluster.read(0, &name(149)), Some(content(149, 6)));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_history_borrows_free_space_before_anything_is_held() {
    let Some((cluster, _disks)) = small_cluster("auto") else { return };
    let before = format!("@{}", cluster.pickbox(1, &["flush"]).0.trim());
    // They take more than a tenth of the disk.
    (0..135).for_each(|number| cluster.write(1, &name(number), ""));
    settle(&cluster, 1);
    cluster.assert_prints(1, &["restore", "docs", "--at", &before], 0, &[]);
    settle(&cluster, 1);
    let is_back = |number: &usize| cluster.read(1, &name(*number)) == Some(content(*number, 1));
    assert_eq!((0..FILES).filter(is_back).count(), FILES);
}
