//! Old versions are read right or not at all, survive power cuts, and give way under a quota.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use pickbox_tests::cluster::{Cluster, PowerDisk, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_tests::sqlite_transactions::SqliteShell;
use pickbox_types::content_id::ContentId;

use crate::guarantees::files::noise;
use crate::guarantees::power::cut_and_restart;
use crate::locks::{await_file, finish, start};

fn object(cluster: &Cluster, node: usize, bytes: &[u8]) -> PathBuf {
    let hash = ContentId::of(bytes).to_string();
    cluster.daemon(node).state.join("history").join(&hash[..2]).join(&hash)
}

fn await_object(cluster: &Cluster, node: usize, bytes: &[u8]) {
    cluster.await_that("an intact object", |it| {
        fs::read(object(it, node, bytes)).is_ok_and(|it| it == bytes)
    });
}

/// Makes a version of `photo` that the second and third node keep, and returns it with its moment.
fn displaced_photo(cluster: &Cluster) -> (Vec<u8>, String) {
    let photo = noise(1, 3_000_000);
    cluster.write(0, "photo", &photo);
    cluster.await_content("photo", &photo);
    let moment = format!("@{}", cluster.pickbox(0, &["flush"]).0.trim());
    cluster.write(0, "photo", "mistake");
    for node in [1, 2] {
        await_object(cluster, node, &photo);
    }
    (photo, moment)
}

fn damage(path: PathBuf) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0; 4096], 4096).and_then(|()| file.sync_all()).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_reader_passes_over_a_damaged_version_also_with_reflinks() {
    if lacks(&[ROOT, "mkfs.xfs"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::formatted(&cluster.root().join("xfs"), 512, &["mkfs.xfs", "-q"]);
    cluster.move_to(1, &disk);
    let (photo, moment) = displaced_photo(&cluster);
    for reader in [
        "get photo >read",
        "export photo | tar -xO >read",
        "restore photo; $P wait $A; cp $F/photo read",
    ] {
        await_object(&cluster, 1, &photo);
        damage(object(&cluster, 1, &photo));
        let script = reader.replacen("photo", &format!("photo --at {moment} $A"), 1);
        finish(start(&cluster, 1, &format!("$P {script}")), 0, "");
        assert!(fs::read(cluster.root().join("read")).unwrap() == photo, "{reader}");
    }
    cluster.await_content("photo", &photo);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_repairs_its_old_versions_after_a_power_cut() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut disk = PowerDisk::boot();
    let mut cluster = Cluster::start_in(disk.place(), 3);
    let (photo, _) = displaced_photo(&cluster);
    damage(object(&cluster, 1, &photo));
    finish(start(&cluster, 0, "sync -f $F"), 0, "");
    cut_and_restart(&mut disk, &mut cluster);
    await_object(&cluster, 1, &photo);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_copied_snapshot_is_durable_when_the_command_returns() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut disk = PowerDisk::boot();
    let (mut cluster, photo) = (Cluster::start_in(disk.place(), 1), noise(1, 200_000));
    cluster.write(0, "photo", &photo);
    finish(
        start(&cluster, 0, "$P snapshot create --copy safe $A && echo new >$F/photo && $P sync $A"),
        0,
        "",
    );
    cut_and_restart(&mut disk, &mut cluster);
    assert!(cluster.tool(0, &["get", "photo", "--at", "@safe"]).output().unwrap().stdout == photo);
}

/// The archive stalls in its first file, while the other nodes give up the version of the database.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_slow_export_has_the_busy_database_of_its_moment() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    (0..8).for_each(|it| cluster.write(0, &format!("{it}.bin"), noise(it, 1 << 20)));
    let mut database = SqliteShell::open(&cluster.path(0, "shop.db"));
    database.run("pragma journal_mode=wal; create table t as select randomblob(1000) from generate_series(1, 16000);");
    let mut commit = |count| {
        for _ in 0..count {
            assert_eq!(database.run("insert into t values (1);"), "");
            cluster.assert_prints(0, &["sync"], 0, &[]);
        }
    };
    commit(12);
    let script = "$P export $A . | { head -c 1; touch begun; until [ -e go ]; do sleep 0.1; done; cat; } >backup.tar
        tar -xf backup.tar shop.db && sqlite3 shop.db 'select count(*) from t'";
    let export = start(&cluster, 0, script);
    await_file(&cluster, "begun");
    commit(5);
    fs::write(cluster.root().join("go"), "").unwrap();
    assert_eq!(finish(export, 0, ""), "16012\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_history_gives_way_under_a_quota_only_if_that_helps() {
    if lacks(&[ROOT, "mkfs.btrfs"]) {
        return;
    }
    let mut cluster = Cluster::start(2);
    let disk = cluster.root().join("btrfs");
    let _mounted = SmallDisk::formatted(&disk, 2048, &["mkfs.btrfs", "-q"]);
    let script = "btrfs subvolume create btrfs/f && btrfs quota enable btrfs && btrfs qgroup limit 30M btrfs/f";
    finish(start(&cluster, 0, script), 0, "");
    let node = cluster.prepare_node();
    cluster.daemon_mut(node).folder = disk.join("f");
    cluster.restart(node);
    cluster.await_members();
    for version in 0..12 {
        cluster.write(0, "export", noise(version, 3 << 20));
        cluster.await_content("export", noise(version, 3 << 20));
    }
    cluster.write(0, "too-large", noise(99, 40 << 20));
    cluster.await_that("a refusal", |it| {
        it.counter_sum("fetch_failures") > 0
            && it.pickbox(node, &["why", "too-large"]).0.contains("no space")
    });
    let kept = finish(start(&cluster, node, "find $F/.pickbox-state/history -size 3M"), 0, "");
    assert!(kept.lines().count() >= 3, "{kept}");
}
