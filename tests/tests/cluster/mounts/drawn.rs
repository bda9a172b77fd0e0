//! Mounts that come and go as a seed draws them, among edits, deletions, saves of containers and killed daemons.
//!
//! `SEED` is the first seed, `RUNS` the number of seeds, and `STEPS` the length of each.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::fd::AsRawFd;

use pickbox_raft::disk::sim::Random;
use pickbox_tests::cluster::{Cluster, Kind, SmallDisk, env_number};
use pickbox_tests::needs::{ROOT, lacks};

use super::{Container, bind, volume_on};

const NODES: usize = 3;
/// The directories that get mounts. None is above another, and each has a file that stays.
const DIRECTORIES: [&str; 3] = ["uploads", "site/media", "site/cache"];
/// The files that containers mount, in the directory `settings`.
const SETTINGS: [&str; 2] = ["settings/a.json", "settings/b.json"];

/// A mount on a directory of a node.
struct Cover {
    _mount: SmallDisk,
    /// The directory beneath it, as a program has it that was working there.
    beneath: File,
}

/// A container, and what it has saved last.
struct Saver {
    container: Container,
    node: usize,
    last: Option<Vec<u8>>,
}

/// A cluster, and what must be in its folders in the end.
struct Run {
    // These are dropped before the cluster.
    covers: BTreeMap<(usize, &'static str), Cover>,
    savers: Vec<Saver>,
    cluster: Cluster,
    random: Random,
    step: usize,
    files: BTreeMap<String, Vec<u8>>,
    /// The files that were written beneath a mount, so that no other host may have them yet.
    unsent: BTreeSet<String>,
    counts: BTreeMap<&'static str, usize>,
}

impl Run {
    fn start(seed: u64) -> Self {
        let cluster = Cluster::start_with(NODES, &["--history-size=1M"]);
        for directory in DIRECTORIES.iter().chain(&["settings"]) {
            fs::create_dir_all(cluster.path(0, directory)).unwrap();
            cluster.write(0, &format!("{directory}/stays"), "stays");
        }
        for path in SETTINGS {
            cluster.write(0, path, "{}");
        }
        cluster.await_flushed();
        Self {
            covers: BTreeMap::new(),
            savers: Vec::new(),
            cluster,
            random: Random::new(seed),
            step: 0,
            files: BTreeMap::new(),
            unsent: BTreeSet::new(),
            counts: BTreeMap::new(),
        }
    }

    fn draw(&mut self, count: usize) -> usize {
        usize::try_from(self.random.below(count.try_into().unwrap())).unwrap()
    }

    /// Bytes that no other step has. One content in four is too large for a log entry.
    fn new_bytes(&mut self) -> Vec<u8> {
        let copies = if self.draw(4) == 0 { 6_000 } else { 1 };
        format!("step {}\n", self.step).repeat(copies).into_bytes()
    }

    fn take_step(&mut self) {
        self.step += 1;
        let node = self.draw(NODES);
        let directory = DIRECTORIES[self.draw(DIRECTORIES.len())];
        let what = match self.draw(12) {
            0..=2 => self.mount_or_unmount(node, directory),
            3..=5 => self.upload(node, directory),
            6 => self.delete(node, directory),
            7 => self.start_container(node),
            8 => self.replace_settings(node),
            9 | 10 => self.save(),
            _ => self.kill(node),
        };
        println!("step {}: {what} (node{}, {directory})", self.step, node + 1);
        *self.counts.entry(what).or_default() += 1;
        self.check_verdict();
    }

    fn mount_or_unmount(&mut self, node: usize, directory: &'static str) -> &'static str {
        // Few mounts at a time leave room for commands that have to succeed.
        if self.covers.len() >= 2 {
            let key = self.draw(2);
            let key = *self.covers.keys().nth(key).unwrap();
            self.covers.remove(&key);
            return "unmount";
        }
        if self.covers.remove(&(node, directory)).is_some() {
            return "unmount";
        }
        let point = self.cluster.path(node, directory);
        let beneath = File::open(&point).unwrap();
        let mount = if self.draw(2) == 0 {
            volume_on(&point)
        } else {
            bind(&tempfile::tempdir_in(self.cluster.root()).unwrap().keep(), &point)
        };
        self.covers.insert((node, directory), Cover { _mount: mount, beneath });
        "mount"
    }

    fn upload(&mut self, node: usize, directory: &'static str) -> &'static str {
        let path = format!("{directory}/{}", self.step);
        let bytes = self.new_bytes();
        let goes_beneath = self.draw(2) == 0;
        let what = match self.covers.get(&(node, directory)) {
            Some(cover) if goes_beneath => {
                let beneath = format!("/proc/self/fd/{}/{}", cover.beneath.as_raw_fd(), self.step);
                fs::write(beneath, &bytes).unwrap();
                self.unsent.insert(path.clone());
                self.files.insert(path, bytes);
                "write beneath a mount"
            }
            Some(_) => {
                self.cluster.write(node, &path, &bytes);
                "write to a volume"
            }
            None => {
                self.cluster.write(node, &path, &bytes);
                self.files.insert(path, bytes);
                "upload"
            }
        };
        self.sync(node, directory);
        what
    }

    fn delete(&mut self, node: usize, directory: &'static str) -> &'static str {
        let is_here =
            |path: &&String| path.starts_with(directory) && self.cluster.path(node, path).exists();
        let Some(path) = self.files.keys().find(is_here).cloned() else { return "nothing" };
        fs::remove_file(self.cluster.path(node, &path)).unwrap();
        self.files.remove(&path);
        self.sync(node, directory);
        "delete"
    }

    /// `sync` fails exactly if some host has a mount on the directory. Otherwise all hosts have its files.
    fn sync(&mut self, node: usize, directory: &str) {
        if self.covers.keys().any(|(_, covered)| *covered == directory) {
            self.cluster.assert_prints(node, &["sync", directory], 1, &[]);
            return;
        }
        if self.unsent.extract_if(.., |path| path.starts_with(directory)).count() > 0 {
            for other in 0..NODES {
                self.cluster.assert_prints(other, &["flush", directory], 0, &[]);
            }
        }
        self.cluster.assert_prints(node, &["sync", directory], 0, &[]);
        for (path, bytes) in self.files.iter().filter(|(path, _)| path.starts_with(directory)) {
            for other in 0..NODES {
                let found = self.cluster.read(other, path);
                assert!(found.as_ref() == Some(bytes), "node{} lacks {path}", other + 1);
            }
        }
    }

    /// Starts a container, and has another host replace its file.
    fn start_container(&mut self, node: usize) -> &'static str {
        let path = SETTINGS[self.draw(SETTINGS.len())];
        if self.draw(2) == 0 {
            // The history has no room for this version, so it is kept only for the mount.
            self.cluster.write(node, path, format!("large {}\n", self.step).repeat(150_000));
            self.cluster.assert_prints(node, &["sync", "settings"], 0, &[]);
        }
        let container = Container::with_file(&self.cluster, node, path);
        self.savers.push(Saver { container, node, last: None });
        let bytes = self.new_bytes();
        let other = (node + 1) % NODES;
        self.cluster.write(other, path, bytes);
        self.cluster.assert_prints(other, &["sync", "settings"], 0, &[]);
        "start a container"
    }

    /// Equal contents make the history hold duplicates.
    fn replace_settings(&mut self, node: usize) -> &'static str {
        let path = SETTINGS[self.draw(SETTINGS.len())];
        self.cluster.write(node, path, "{}");
        self.cluster.assert_prints(node, &["sync", "settings"], 0, &[]);
        "replace a mounted file"
    }

    fn save(&mut self) -> &'static str {
        if self.savers.is_empty() {
            return "nothing";
        }
        let bytes = self.new_bytes();
        let chosen = self.draw(self.savers.len());
        let saver = &mut self.savers[chosen];
        saver.container.save(&bytes);
        saver.last = Some(bytes);
        self.cluster.assert_prints(saver.node, &["sync", "settings"], 0, &[]);
        self.check_saves();
        "save in a container"
    }

    fn check_saves(&self) {
        for node in 0..NODES {
            let entries = fs::read_dir(self.cluster.path(node, "settings")).unwrap();
            let all: Vec<_> = entries.map(|it| fs::read(it.unwrap().path()).unwrap()).collect();
            for saved in self.savers.iter().filter_map(|it| it.last.as_ref()) {
                assert!(all.contains(saved), "node{} lacks a save", node + 1);
            }
        }
    }

    fn kill(&mut self, node: usize) -> &'static str {
        self.cluster.kill(node);
        self.cluster.restart(node);
        self.cluster.await_members();
        "kill"
    }

    /// Exactly the hosts with a mount have a problem.
    fn check_verdict(&self) {
        let covered: BTreeSet<_> =
            self.covers.keys().map(|(node, _)| format!("node{}", node + 1)).collect();
        self.cluster.await_that("the hosts with mounts have problems", |cluster| {
            let reasons = cluster.status(0).map(|status| status.reasons);
            reasons.is_some_and(|all| {
                all.into_iter().map(|it| it.node_id).collect::<BTreeSet<_>>() == covered
            })
        });
    }

    /// Without the mounts, all hosts have exactly the files that were written to a folder.
    fn finish(mut self) {
        self.covers.clear();
        for node in 0..NODES {
            self.cluster.assert_prints(node, &["sync"], 0, &[]);
        }
        for directory in DIRECTORIES {
            self.sync(0, directory);
        }
        self.check_saves();
        let tree = self.cluster.await_converged();
        let files = tree.iter().filter(|(path, entry)| {
            matches!(entry.kind, Kind::File { .. }) && !path.starts_with(b"settings")
        });
        assert_eq!(files.count(), self.files.len() + DIRECTORIES.len());
        assert_eq!(self.cluster.fsck(), Vec::<String>::new());
        println!("{:?}", self.counts);
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn success_is_true_while_mounts_come_and_go() {
    if lacks(&[ROOT, "unshare"]) {
        return;
    }
    let first = env_number("SEED", 1);
    for seed in first..first + env_number("RUNS", 1) {
        println!("seed {seed}");
        let mut run = Run::start(seed.try_into().unwrap());
        for _ in 0..env_number("STEPS", 60) {
            run.take_step();
        }
        run.finish();
    }
}
