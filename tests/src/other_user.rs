//! Files of another user than the daemon's: root writes into the folders of unprivileged daemons, as with the default
//! installation, and other nodes overwrite, rename and delete these files.
//!
//! The daemons of `make lone` and the hammer must run as root to take all that their writers do. So this runs beside
//! both, on a cluster of its own, while its daemons are killed too. Each file is changed a second time only after the
//! nodes agree, so a plain directory says what the result must be.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;

use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::attributes::AttributeChange;
use crate::cluster::{Cluster, Place, differences, read_whole_tree};
use crate::raft_sim::Random;

/// The user and group of the daemons.
const DAEMON_ID: u32 = 4242;
const NODES: usize = 3;
const CASES: usize = 60;

/// Runs the cases and returns what is wrong in the end. Does nothing without root.
#[must_use]
pub fn run(seed: u64) -> Vec<String> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let mut cluster = start();
    let (plain, mut random) = (cluster.root().join("plain"), Random::new(seed));
    fs::create_dir(&plain).expect("a directory");
    for step in [write, change] {
        for case in 0..CASES {
            // The first step is on one node, the second on any: also on the same.
            let (node, seed) = (random.below(NODES), random.next());
            for top in [cluster.folder(node), &plain] {
                step(&top.join(case.to_string()), &mut Random::new(seed))
                    .expect("a change by root");
            }
        }
        let node = random.below(NODES);
        cluster.kill(node);
        cluster.restart(node);
        cluster.await_flushed();
    }
    let comparable = |folder: &Path| {
        let mut tree = read_whole_tree(folder);
        for entry in tree.values_mut() {
            entry.attached.retain(|line| !line.starts_with("owner "));
        }
        tree
    };
    let (must, mut found) = (comparable(&plain), Vec::new());
    for node in 0..NODES {
        let differing = differences(&must, &comparable(cluster.folder(node)));
        found.extend(differing.iter().map(|line| format!("node{}: {line}", node + 1)));
    }
    found.extend(cluster.fsck());
    found.iter().map(|line| format!("files of root, unprivileged daemons: {line}")).collect()
}

fn start() -> Cluster {
    let mut place = Place::new();
    chown(&place.root, Some(DAEMON_ID), Some(DAEMON_ID)).expect("root may");
    let id = DAEMON_ID.to_string();
    place.launcher =
        ["setpriv", "--reuid", &id, "--regid", &id, "--clear-groups"].map(str::to_owned).to_vec();
    Cluster::start_in(place, NODES)
}

/// Writes a file that all may read, with a time that is the same in the plain directory.
fn save(path: &Path, random: &mut Random) -> io::Result<()> {
    let size = random.pick(&[0, 0, 40_000]).unwrap_or_default();
    fs::write(path, format!("{} {}", random.next(), "x".repeat(size)))?;
    let file = fs::File::open(path)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    if random.per_mille(300) {
        // The attribute to remove may be absent.
        let _ = AttributeChange::of_user(random).apply(&file);
    }
    file.set_modified(
        std::time::UNIX_EPOCH + std::time::Duration::from_secs(random.between(1, 1 << 30)),
    )
}

fn write(path: &Path, random: &mut Random) -> io::Result<()> {
    save(path, random)?;
    save(&path.with_extension("other"), random)
}

/// Only changes that a daemon can make to a file that is not its own: it cannot set mode, times or attributes.
fn change(path: &Path, random: &mut Random) -> io::Result<()> {
    let other = path.with_extension("other");
    match random.below(5) {
        0 => fs::remove_file(path),
        1 => save(path, random),
        2 => fs::rename(path, path.with_extension("moved")),
        3 => fs::rename(other, path),
        _ => Ok(renameat_with(CWD, path, CWD, other, RenameFlags::EXCHANGE)?),
    }
}
