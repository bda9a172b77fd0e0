//! Bytes that change under the same times, as when a queued write lands. The tests change them on the device.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

use super::services::{own, stop};
use crate::large_files::rot::drop_from_cache;
use crate::locks::await_file;

const NEEDS: [&str; 3] = [ROOT, "mkfs.ext4", "python3"];
const TABLE: &str = "app/table";

/// A service on the first node that has opened its table with these flags of Python's `os`.
fn serve(flags: &str) -> (Cluster, SmallDisk, Child) {
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), 300, &["-b4096"]);
    cluster.move_to(0, &disk);
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.write(0, TABLE, vec![b'o'; 100_000]);
    cluster.await_converged();
    let program = format!(
        "import os, sys, time\nos.open(sys.argv[1], {flags})\nopen('opened', 'w')\ntime.sleep(600)"
    );
    fs::write(cluster.root().join("service.py"), program).unwrap();
    let service = format!(r#"exec python3 service.py "$F/{TABLE}""#);
    let owner = own(&cluster, 0, "--ttl 60 --max-pause 20s", &service);
    await_file(&cluster, "opened");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    (cluster, disk, owner)
}

fn change_table(cluster: &Cluster, disk: &SmallDisk) {
    disk.rot(&cluster.path(0, TABLE));
    drop_from_cache(&cluster.path(0, TABLE));
}

/// Whether the table on a node has that change.
fn has_change(cluster: &Cluster, node: usize) -> bool {
    cluster.assert_prints(node, &["wait"], 0, &[]);
    cluster.read(node, TABLE).unwrap().starts_with(b"rot")
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_flush_reads_a_file_that_is_open_for_direct_writes() {
    if lacks(&NEEDS) {
        return;
    }
    let (cluster, disk, owner) = serve("os.O_RDWR | os.O_DIRECT");
    change_table(&cluster, &disk);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    assert!(has_change(&cluster, 1));
    stop(owner);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_end_of_a_turn_compares_each_file_that_was_open_for_writing() {
    if lacks(&NEEDS) {
        return;
    }
    let (cluster, disk, owner) = serve("os.O_RDWR");
    change_table(&cluster, &disk);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    assert!(!has_change(&cluster, 1), "a flush need not read a file with synchronous writes");
    stop(owner);
    assert!(has_change(&cluster, 1));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_scrub_only_reports_until_the_service_has_stopped() {
    if lacks(&NEEDS) {
        return;
    }
    let (cluster, disk, owner) = serve("os.O_RDONLY");
    change_table(&cluster, &disk);
    cluster.assert_prints(0, &["scrub"], 1, &[TABLE, "is not replaced while its service runs"]);
    assert_eq!([0, 1].map(|node| has_change(&cluster, node)), [true, false]);
    stop(owner);
    cluster.await_content(TABLE, vec![b'o'; 100_000]);
}
