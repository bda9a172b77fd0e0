//! Power cuts: all nodes on one ext4 that loses whatever was not synced.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, LOOK_AGAIN, PowerDisk, differences, env_number};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;

/// Cuts the power, starts all nodes again, and waits until they agree.
pub(crate) fn cut_and_restart(disk: &mut PowerDisk, cluster: &mut Cluster) {
    disk.cut_power();
    for node in 0..cluster.count() {
        cluster.kill(node);
    }
    disk.boot_again();
    for node in 0..cluster.count() {
        cluster.restart(node);
    }
    cluster.await_members();
    cluster.await_converged();
}

/// What must be there after the cut.
#[derive(Default)]
struct Promised(BTreeMap<String, Vec<u8>>);

impl Promised {
    /// Writes until the power fails: by the admin port, and by files that were seen elsewhere.
    fn work(&mut self, cluster: &Cluster, round: usize, until: std::time::Instant) {
        for number in 0.. {
            let seed = u64::try_from(round * 100_000 + number).unwrap();
            let content = match number % 7 {
                0 => noise(seed, 50_000),
                // Most of its chunks are copied from files that the power cut may damage.
                4 => [noise(1, 400_000), noise(seed, 900)].concat(),
                _ => noise(seed, 900),
            };
            let node = number % cluster.count();
            // Every other change replaces a file of an earlier round.
            let path =
                format!("file{}", if number % 2 == 0 { number } else { round * 1000 + number });
            let kept = if number % 3 == 0 {
                cluster.forward_write(node, &path, &content).starts_with("OK")
            } else {
                fs::write(cluster.path(node, &path), &content).is_ok()
                    && seen_elsewhere(cluster, node, &path, &content, until)
            };
            if kept && pickbox_support::clock::now() < until {
                self.0.insert(path, content);
            } else {
                // This one may be there or not, whole.
                self.0.remove(&path);
                return;
            }
        }
    }

    fn check(&self, folder: &Path) {
        for (path, content) in &self.0 {
            let found =
                fs::read(folder.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
            assert!(found == *content, "{path} in {}: {} bytes", folder.display(), found.len());
        }
    }
}

fn seen_elsewhere(
    cluster: &Cluster,
    node: usize,
    path: &str,
    content: &[u8],
    until: std::time::Instant,
) -> bool {
    let other = (node + 1) % cluster.count();
    while cluster.read(other, path).as_deref() != Some(content) {
        if pickbox_support::clock::now() > until {
            return false;
        }
        std::thread::sleep(LOOK_AGAIN);
    }
    true
}

/// fault 23, trap T25: `CUTS` power cuts (a hundred for the acceptance run) of all nodes at once,
/// while files are written and placed. No acknowledged content is lost, no file is emptied.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn power_cuts_lose_and_empty_nothing() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut disk = PowerDisk::boot();
    let mut cluster = Cluster::start_in(disk.place(), 3);
    let mut promised = Promised::default();
    for round in 0..env_number("CUTS", 5) {
        let lasting = Duration::from_millis(200 + u64::try_from(round * 137 % 900).unwrap());
        promised.work(&cluster, round, pickbox_support::clock::now() + lasting);
        cut_and_restart(&mut disk, &mut cluster);
        for node in 0..cluster.count() {
            promised.check(cluster.folder(node));
        }
    }
    println!("{} promised contents are there", promised.0.len());
}

/// A file that is written again, as after `reject` or a repair, is older than the last checkpoint. A power cut left
/// zeros in it, which were sent to all nodes as an edit.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_file_that_was_just_put_back_survives_a_power_cut() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut disk = PowerDisk::boot();
    let mut cluster = Cluster::start_in(disk.place(), 2);
    fs::create_dir(cluster.path(0, "d")).unwrap();
    for number in 0..120 {
        cluster.write(
            0,
            &format!("d/{number}"),
            noise(number, if number < 3 { 50_000 } else { 9 }),
        );
    }
    let before = cluster.await_converged();
    for node in 0..cluster.count() {
        // A clean stop makes a checkpoint.
        cluster.terminate(node);
        cluster.restart(node);
    }
    cluster.await_converged();
    for number in 0..120 {
        fs::remove_file(cluster.path(1, &format!("d/{number}"))).unwrap();
    }
    // The first deletion may be replicated before the hold begins.
    cluster.assert_prints(1, &["flush", "--timeout", "300"], 1, &["held"]);
    cluster.assert_prints(1, &["reject", "--all"], 0, &[]);
    cluster.await_converged();
    // This commits the file system's journal: the names are on the disk, and the bytes are not.
    fs::File::create(disk.place().root.join("other")).unwrap().sync_all().unwrap();
    cut_and_restart(&mut disk, &mut cluster);
    let found = differences(&before, &cluster.await_converged());
    assert!(found.is_empty(), "{}", found.join("\n"));
}
