//! Large files between real daemons: what travels, how it is shown, and rot on a real disk.

use std::fs::{self, File, FileTimes};
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::UNIX_EPOCH;

use pickbox_tests::cluster::{Cluster, SmallDisk, tool_program};
use pickbox_tests::needs::{ROOT, lacks, skip};
use pickbox_types::scrub::ScrubReport;

use crate::guarantees::files::noise;

const MIB: usize = 1 << 20;

/// The MiB that all running nodes sent since their starts, once their folders are equal.
fn sent_mib(cluster: &Cluster) -> u64 {
    cluster.await_converged();
    cluster.counter_sum("bytes_sent") >> 20
}

/// The exit code and the output of a command of `pickbox`.
fn pickbox(cluster: &Cluster, node: usize, words: &[&str]) -> (i32, String) {
    let address = cluster.daemon(node).admin_address().to_string();
    let output =
        Command::new(tool_program()).args(words).args(["--addr", &address]).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

fn overwrite(cluster: &Cluster, node: usize, path: &str, offset: u64) {
    let file = File::options().write(true).open(cluster.path(node, path)).unwrap();
    file.write_all_at(&noise(offset, 100), offset).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn known_contents_are_not_sent_again() {
    let (cluster, data) = (Cluster::start(3), noise(1, 12 * MIB));
    cluster.write(0, "a", &data);
    cluster.write(0, "b", "small");
    let before = sent_mib(&cluster);
    let steps: [(&str, &dyn Fn()); 6] = [
        ("moved over another", &|| fs::rename(cluster.path(0, "a"), cluster.path(0, "b")).unwrap()),
        ("deleted", &|| fs::remove_file(cluster.path(1, "b")).unwrap()),
        ("brought back", &|| cluster.write(1, "c", &data)),
        ("copied", &|| cluster.write(2, "d", &data)),
        ("overwritten in the middle", &|| overwrite(&cluster, 0, "c", 5_000_000)),
        ("a byte in front", &|| cluster.write(1, "d", [b"x", &data[..]].concat())),
    ];
    for (what, step) in steps {
        step();
        assert!(sent_mib(&cluster) - before < 4, "{what}");
    }
    for node in 0..3 {
        let (code, text) = pickbox(&cluster, node, &["fsck"]);
        assert!(
            code == 0 && text.contains("read 2 files") && text.contains("0 repaired"),
            "{text}"
        );
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_restore_sends_no_large_version() {
    let cluster = Cluster::start(3);
    let paths: Vec<_> = (0..70).map(|number| (number, format!("d/{number}"))).collect();
    fs::create_dir(cluster.path(0, "d")).unwrap();
    for (number, path) in &paths {
        cluster.write(0, path, noise(*number, 100_000));
        // The node where a file is deleted has no history of it.
        cluster.write(0, &format!("copy{number}"), noise(*number, 100_000));
    }
    cluster.await_converged();
    fs::remove_dir_all(cluster.path(0, "d")).unwrap();
    let before = sent_mib(&cluster);
    let (code, text) = pickbox(&cluster, 1, &["restore", "d"]);
    assert_eq!(code, 0, "{text}");
    for (number, path) in &paths {
        cluster.await_content(path, noise(*number, 100_000));
    }
    assert!(sent_mib(&cluster) - before < 2);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_transfer_uses_its_memory_again() {
    let (cluster, data) = (Cluster::start(3), noise(1, 256 * MIB));
    let faults = || (0..3).map(|node| cluster.daemon(node).minor_faults()).sum::<u64>();
    let before = faults();
    cluster.write(0, "f", &data);
    cluster.await_converged();
    let faults = usize::try_from(faults() - before).unwrap();
    assert!(faults < data.len() / 4096 / 3, "{faults} page faults");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn fsck_counts_the_old_versions_that_a_node_does_not_have() {
    const FILES: usize = 150;
    let mut cluster = Cluster::start(3);
    for version in ["old", "new"] {
        (0..FILES).for_each(|at| cluster.write(0, &format!("f{at}"), format!("{version} {at}")));
        cluster.await_converged();
    }
    let absent = |cluster: &Cluster, node| {
        let (code, text) = pickbox(cluster, node, &["fsck", "--json"]);
        assert_eq!(code, 0, "{text}");
        serde_json::from_str::<ScrubReport>(&text).unwrap().absent
    };
    assert_eq!(absent(&cluster, 1), 0);
    cluster.terminate(1);
    for group in fs::read_dir(cluster.daemon(1).state.join("history")).unwrap() {
        fs::remove_dir_all(group.unwrap().path()).unwrap();
    }
    cluster.restart(1);
    cluster.await_converged();
    assert_eq!([absent(&cluster, 1), absent(&cluster, 2)], [FILES.try_into().unwrap(), 0]);
    assert!(
        pickbox(&cluster, 1, &["fsck"])
            .1
            .starts_with("note: this host lacks 150 of the old versions")
    );
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_that_was_away_and_one_with_an_old_copy_fetch_the_differences() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "f", noise(1, 12 * MIB));
    cluster.await_converged();
    cluster.kill(2);
    let before = sent_mib(&cluster);
    for offset in [0, 7_000_000] {
        overwrite(&cluster, 0, "f", offset);
        cluster.await_converged();
    }
    let old = cluster.read(2, "f").unwrap();
    cluster.restart(2);
    assert!(sent_mib(&cluster) - before < 4);
    let fourth = cluster.prepare_node();
    fs::create_dir(cluster.folder(fourth)).unwrap();
    cluster.write(fourth, "f", old);
    cluster.daemon_mut(fourth).entry.push("--merge".to_owned());
    cluster.restart(fourth);
    assert!(sent_mib(&cluster) - before < 6);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_slow_transfer_is_shown_and_holds_up_no_other_node() {
    let mut cluster = Cluster::start(3);
    cluster.terminate(2);
    cluster.daemon_mut(2).entry.push("--bulk-rate=00:00,64K 12:00,65K".to_owned());
    cluster.restart(2);
    cluster.await_converged();
    cluster.write(0, "large", noise(1, 30 * MIB));
    cluster.await_that("node2 has it", |cluster| cluster.path(1, "large").exists());
    for (node, command, words) in [
        (0, "transfers", "large  to node3"),
        (2, "transfers", "large  from node1"),
        (2, "status", "transfer: large: "),
    ] {
        cluster.await_that(words, |cluster| pickbox(cluster, node, &[command]).1.contains(words));
    }
    cluster.write(1, "small", "overtakes");
    cluster.await_content("small", "overtakes");
    let report = cluster.status(2).unwrap();
    assert!(report.counters["transfer_bytes_left"] > 0);
    assert_eq!(report.without_names().transfers[0].path, None);
    cluster.kill(2);
    cluster.daemon_mut(2).entry.pop();
    cluster.restart(2);
    cluster.await_converged();
    assert_eq!(pickbox(&cluster, 2, &["fsck"]).0, 0);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn rot_on_the_device_is_repaired_and_does_not_spread() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), 300, &["-b4096"]);
    cluster.move_to(2, &disk);
    let files = [("small", noise(1, 900)), ("large", noise(2, 12 * MIB))];
    for (path, data) in &files {
        cluster.write(0, path, data);
    }
    let before = sent_mib(&cluster);
    for (path, _) in &files {
        disk.rot(&cluster.path(2, path));
    }
    // The damaged node sets the new time, and must not take that for a write.
    for (path, _) in &files {
        let times = FileTimes::new().set_accessed(UNIX_EPOCH).set_modified(UNIX_EPOCH);
        File::open(cluster.path(0, path)).unwrap().set_times(times).unwrap();
        cluster.await_that("the time is set", |it| {
            it.path(2, path).metadata().unwrap().modified().unwrap() == UNIX_EPOCH
        });
    }
    assert!(cluster.ask(2, "FLUSH").unwrap().starts_with("OK"));
    let (code, text) = pickbox(&cluster, 2, &["scrub"]);
    assert!(code == 0 && text.contains("repaired: large") && text.contains("2 repaired"), "{text}");
    for (path, data) in &files {
        cluster.await_content(path, data);
    }
    assert!(sent_mib(&cluster) - before < 3);

    cluster.terminate(0);
    cluster.terminate(1);
    disk.rot(&cluster.path(2, "large"));
    let (code, text) = pickbox(&cluster, 2, &["fsck"]);
    assert!(code == 1 && text.contains("PROBLEM: large: is corrupt"), "{text}");
    // The start reads the file again, since it is young.
    cluster.terminate(2);
    cluster.daemon_mut(2).entry.pop();
    cluster.restart(2);
    cluster.restart(0);
    cluster.await_content("large", &files[1].1);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_file_that_no_majority_can_hold_is_named_and_does_not_travel() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), 250, &[]);
    cluster.move_to(1, &disk);
    cluster.move_to(2, &disk);
    let before = sent_mib(&cluster);
    cluster.write(0, "large", noise(1, MIB).repeat(200));
    cluster.await_that("it says who lacks room", |cluster| {
        let waiting = cluster.status(0).unwrap().waiting.concat();
        waiting.starts_with("large: ") && waiting.matches("has no space").count() == 2
    });
    fs::remove_file(cluster.path(0, "large")).unwrap();
    assert!(sent_mib(&cluster) - before < 2);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn versions_share_their_blocks_where_there_are_reflinks() {
    if !fs::read_to_string("/proc/filesystems").unwrap().contains("xfs") {
        return skip("this kernel does not know XFS");
    }
    if lacks(&[ROOT, "mkfs.xfs"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::formatted(&cluster.root().join("xfs"), 4_000, &["mkfs.xfs", "-q"]);
    cluster.move_to(2, &disk);
    let mut data = noise(1, 40 * MIB + 1);
    let free_mib = |data: &[u8]| {
        cluster.write(0, "f", data);
        cluster.await_converged();
        let space = rustix::fs::statvfs(cluster.folder(2)).unwrap();
        (space.f_bfree * space.f_frsize) >> 20
    };
    let before = free_mib(&data);
    for len in [41 * MIB, 39 * MIB + 7, 39 * MIB + 7] {
        data.resize(len, 7);
        data[0] += 1;
        assert!(free_mib(&data) + 30 > before);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_edit_that_keeps_its_time_and_is_renamed_at_once_is_no_rot() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "a", noise(1, MIB));
    for (from, to, is_watched) in [("a", "b", true), ("b", "c", false)] {
        cluster.await_converged();
        if !is_watched {
            cluster.terminate(0);
        }
        let file = File::options().write(true).open(cluster.path(0, from)).unwrap();
        let time = file.metadata().unwrap().modified().unwrap();
        file.write_all_at(to.as_bytes(), 0).and_then(|()| file.set_modified(time)).unwrap();
        fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
        drop(file);
        let edited = cluster.read(0, to).unwrap();
        if !is_watched {
            cluster.restart(0);
        }
        cluster.await_content(to, edited);
    }
}
