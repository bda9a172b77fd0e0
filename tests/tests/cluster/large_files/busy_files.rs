//! A large file that grows often is made from an earlier version, which nobody may notice.

use std::fs::{self, File};
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use pickbox_tests::cluster::{Cluster, MirrorProcess};
use rustix::fs::{Mode, OFlags, open};

use crate::guarantees::files::noise;
use crate::history::forget::{SECRET, traces};

const SIZE: usize = 8 << 20;
/// More versions than the history keeps at the beginning of a series.
const WARM_UP: usize = 20;

/// A cluster with a mirror, and the busy file `busy` on the first node.
struct Busy {
    mirror: MirrorProcess,
    cluster: Cluster,
    bytes: Vec<u8>,
    versions: usize,
}

impl Busy {
    fn start() -> Self {
        let cluster = Cluster::start(2);
        let mut mirror = MirrorProcess::new(&cluster, "edge", ".");
        mirror.start(&[]);
        let mut busy = Self { mirror, cluster, bytes: noise(1, SIZE), versions: 0 };
        busy.change(WARM_UP);
        busy
    }

    /// The file on the other member and on the mirror.
    fn copies(&self) -> [PathBuf; 2] {
        [self.cluster.path(1, "busy"), self.mirror.folder.join("busy")]
    }

    /// Makes so many versions. Looking at a copy must not keep it open, so its time tells that it has arrived.
    fn change(&mut self, versions: usize) {
        for _ in 0..versions {
            self.versions += 1;
            self.bytes.extend(format!("line {}\n", self.versions).bytes());
            self.cluster.write(0, "busy", &self.bytes);
            self.cluster.assert_prints(0, &["flush"], 0, &[]);
            let time = |path: &PathBuf| fs::metadata(path).and_then(|it| it.modified()).ok();
            let saved = time(&self.cluster.path(0, "busy"));
            self.cluster
                .await_that("the copies", |_| self.copies().iter().all(|it| time(it) == saved));
        }
        assert!(self.copies().iter().all(|copy| fs::read(copy).unwrap() == self.bytes));
    }

    /// What the two receivers have passed to the kernel for writing, with copies inside the kernel.
    fn written(&self) -> [usize; 2] {
        [self.cluster.daemon(1).pid(), self.mirror.pid()].map(|pid| {
            let counts = fs::read_to_string(format!("/proc/{}/io", pid.unwrap())).unwrap();
            counts.lines().find_map(|it| it.strip_prefix("wchar: ")).unwrap().parse().unwrap()
        })
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn receivers_write_little_of_a_busy_file() {
    let mut busy = Busy::start();
    let before = busy.written();
    busy.change(20);
    for (before, after) in before.into_iter().zip(busy.written()) {
        // The history may keep one of the versions, and a mirror does not wait for a spare that is in use.
        assert!(after - before < 4 * SIZE, "{} bytes for 20 versions", after - before);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_open_or_linked_version_never_changes() {
    let mut busy = Busy::start();
    let (opened, mut readers) =
        (busy.bytes.clone(), busy.copies().map(|it| File::open(it).unwrap()));
    busy.change(3);
    let (linked, backups) =
        (busy.bytes.clone(), ["member", "mirror"].map(|it| busy.cluster.root().join(it)));
    for (copy, backup) in busy.copies().iter().zip(&backups) {
        fs::hard_link(copy, backup).unwrap();
    }
    busy.change(6);
    for (reader, backup) in readers.iter_mut().zip(&backups) {
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert!(read == opened && fs::read(backup).unwrap() == linked);
    }
}

/// Like pages that wait in a socket, a descriptor with `O_PATH` does not count as a reader.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_unseen_reader_keeps_its_bytes_and_gets_no_private_ones() {
    let mut busy = Busy::start();
    let edits: [fn(&mut Busy); 3] = [
        |busy| busy.bytes[SIZE / 2] ^= 1,
        |busy| busy.bytes[SIZE - 1] ^= 1,
        |busy| {
            fs::set_permissions(busy.cluster.path(0, "busy"), fs::Permissions::from_mode(0o600))
                .unwrap();
        },
    ];
    for edit in edits {
        let held = busy.copies().map(|it| open(it, OFlags::PATH, Mode::empty()).unwrap());
        let before = busy.bytes.clone();
        busy.change(1);
        edit(&mut busy);
        busy.change(3);
        for file in held {
            let now = fs::read(format!("/proc/self/fd/{}", file.as_raw_fd())).unwrap();
            assert!(now.strip_prefix(&*before).is_some_and(|rest| rest.iter().all(|it| *it == 0)));
        }
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn forget_removes_the_spares() {
    let mut busy = Busy::start();
    busy.bytes[..SECRET.len()].copy_from_slice(SECRET.as_bytes());
    busy.change(3);
    busy.bytes[..SECRET.len()].fill(0);
    busy.change(1);
    let states = [&busy.cluster.daemon(1).state, &busy.mirror.state];
    assert!(states.iter().all(|state| !traces(state).is_empty()));
    let path = busy.cluster.path(0, "busy").display().to_string();
    busy.cluster.assert_prints(0, &["forget", &path], 0, &[]);
    assert_eq!(traces(states[0]), Vec::<PathBuf>::new());
    busy.cluster.await_that("the mirror has no spare", |_| traces(states[1]).is_empty());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_new_host_does_not_wait_for_the_versions_that_became_spares() {
    let mut busy = Busy::start();
    let node = busy.cluster.add_node();
    busy.cluster.await_members();
    busy.cluster.await_content("busy", &busy.bytes);
    busy.cluster.await_that("no problem", |it| it.pickbox(node, &["status"]).1 == Some(0));
    assert_eq!(busy.cluster.fsck(), [""; 0]);
}
