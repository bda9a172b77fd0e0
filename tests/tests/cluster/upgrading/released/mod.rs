//! What a released version stored opens in this one, whole.

mod eleven;
mod twelve;

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, UNIX_EPOCH};

use pickbox_admin::StatusReport;
use pickbox_store::agreed::level::OLDEST_LIVE;
use pickbox_support::clock;
use pickbox_tests::cluster::hosts::{Network, are_wanted};
use pickbox_tests::cluster::{
    Door, Host, Place, Tree, daemon_program, read_tree, read_whole_tree, tool_program,
};
use pickbox_tests::needs::lacks;
use pickbox_types::content_id::ContentId;
use pickbox_types::problem_kind::ProblemKind;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// Each archive holds a stopped cluster of three, as a release left it: `data/nodeN` and `data/.nodeN.pickbox`.
const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released");
/// What the nodes of 9fa7bc2 agreed on.
const FIRST_DIGEST: &str = "9eec0bffbc61ffe0abaddae674a3e7a94e0e084a27d47b4a50c6993cb16e4825";
/// What the nodes of ab6a817 agreed on.
const SECOND_DIGEST: &str = "5031b80abf41a2e9efd32fdb8439048bc96a08937bf6047e323934dfd8892704";
/// The names by which two members of the samples since 030526e are known. They had other addresses then.
const HOSTS: &str = "127.0.0.1 localhost\n127.0.2.1 web1.test\n127.0.2.2 web2.test\n";
/// Runs a program with the sample at `/mnt`, where it was made: hooks and mirrors store absolute paths.
const IN_PLACE: &str = r#"mount --bind "$0" bin && mount --bind hosts /etc/hosts && mount --rbind . /mnt &&
                          cd /mnt && exec "$@""#;
/// Ignored by the rules of the samples: only node1 has them.
const IGNORED: [&[u8]; 2] = [b"left.tmp", b"cache/blob"];
const PATIENCE: Duration = Duration::from_mins(1);
/// Times that all daemons are killed while they open it.
const KILLS: u64 = 10;

/// Its daemons, whose addresses are those of one machine.
struct Sample {
    root: PathBuf,
    host: Host,
    daemons: Vec<Child>,
    /// How many of the first nodes are members by a name of [`HOSTS`].
    named: u16,
}

impl Drop for Sample {
    fn drop(&mut self) {
        self.end();
    }
}

impl Sample {
    fn new(host: Host, archive: &str) -> Self {
        let root = Place::new().root;
        let mut tar = Command::new("tar");
        tar.args(["--acls", "--xattrs", "--numeric-owner", "-xpf"])
            .arg(Path::new(SAMPLES).join(archive));
        let unpacked = tar.arg("-C").arg(&root).status().expect("tar");
        assert!(unpacked.success(), "tar: {unpacked:?}");
        fs::create_dir(root.join("bin")).unwrap();
        fs::write(root.join("hosts"), HOSTS).unwrap();
        Self { root, host, daemons: Vec::new(), named: 0 }
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = self.host.command();
        command.args(["unshare", "--mount", "sh", "-c", IN_PLACE]).arg(program.parent().unwrap());
        command.arg(Path::new("/mnt/bin").join(program.file_name().unwrap()));
        command.current_dir(&self.root).stdin(Stdio::null());
        command
    }

    fn tool(&self, line: &str) -> Command {
        let mut command = self.command(&tool_program());
        command.args(line.split(' ')).env("PICKBOX_HOOKS", "/mnt/hooks");
        command
    }

    /// Runs `pickbox`, and checks its exit code.
    fn run(&self, line: &str, code: i32) {
        let output = self.tool(line).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    }

    fn json(&self, number: u16, line: &str) -> Value {
        let answer = self.ask(number, line).unwrap();
        let last = answer.lines().last().unwrap_or_default();
        serde_json::from_str(last.trim_start_matches("OK ")).expect(&answer)
    }

    fn folder(&self, number: u16) -> PathBuf {
        self.root.join(format!("data/node{number}"))
    }

    fn manifest(&self) -> Value {
        serde_json::from_slice(&fs::read(self.root.join("MANIFEST.json")).unwrap()).unwrap()
    }

    /// Whether a directory has the regular files of a tree in the manifest, with their contents.
    fn has_files(&self, directory: &str, tree: &Value) -> bool {
        let mut files = tree.as_object().unwrap().iter().filter(|(_, entry)| entry[0] == "f");
        files.all(|(name, entry)| {
            let bytes = fs::read(self.root.join(directory).join(name));
            bytes.is_ok_and(|it| entry[6] == ContentId::of(&it).to_string())
        })
    }

    /// The cuts of the last hour expire by the times of their patches in a state directory.
    fn renew_patches(&self, state: &str) {
        let now = UNIX_EPOCH + clock::wall();
        for patch in fs::read_dir(self.root.join(state).join("history/patches")).unwrap() {
            File::open(patch.unwrap().path()).unwrap().set_modified(now).unwrap();
        }
    }

    /// Removes a file, and keeps the time of its directory.
    fn remove_unnoticed(&self, path: &str) {
        let path = self.root.join(path);
        let directory = File::open(path.parent().unwrap()).unwrap();
        let modified = directory.metadata().unwrap().modified().unwrap();
        fs::remove_file(path).unwrap();
        directory.set_modified(modified).unwrap();
    }

    /// Starts all. The files have other inode numbers than they had: that has to be accepted.
    fn start(&mut self) {
        self.start_nodes(1..=3);
    }

    fn start_nodes(&mut self, numbers: RangeInclusive<u16>) {
        for number in numbers {
            let mut command = self.daemon(number, "data", &format!("node{number}"));
            command.args((number <= self.named).then(|| format!("--host=web{number}.test")));
            for kind in ["state", "work"] {
                if self.root.join(format!("data/{kind}{number}")).exists() {
                    command.arg(format!("--{kind}-dir=/mnt/data/{kind}{number}"));
                }
            }
            self.daemons.push(command.spawn().unwrap());
        }
    }

    /// Starts all, but node3 only after the others have refused to finish the upgrade without it.
    fn start_with_late_member(&mut self) {
        self.start_nodes(1..=2);
        let is_refused =
            |answer: String| answer.starts_with("ERROR blocked") && answer.contains("node3");
        self.await_that(|| self.ask(1, "FINISH_UPGRADE").is_some_and(is_refused));
        self.start_nodes(3..=3);
    }

    /// Whether the cluster of a node replicates nothing until its upgrade is finished.
    fn is_old(&self, number: u16) -> bool {
        let report = self.status(number).expect("a status");
        let own = report.nodes.into_iter().find(|it| it.node_id == report.node_id);
        own.and_then(|it| it.vitals).expect("its own state").rules.level < OLDEST_LIVE
    }

    /// Finishes the upgrade of an old cluster, as soon as all its members answer.
    fn finish_upgrade(&self, number: u16) {
        if !self.is_old(number) {
            return;
        }
        let says_so = |it: StatusReport| {
            it.reasons.iter().any(|it| it.kind == ProblemKind::UpgradeUnfinished)
                && it.unready().is_some_and(|why| why.contains("finish-upgrade"))
        };
        self.await_that(|| self.status(number).is_some_and(says_so));
        let line = format!("finish-upgrade --addr 127.0.0.1:{}", 9000 + number);
        self.await_that(|| self.tool(&line).output().unwrap().status.success());
    }

    /// Starts a node of the second cluster. Its ports and its log have a number that is higher by ten.
    fn start_web(&mut self, number: u16) {
        let mut command = self.daemon(10 + number, "ten", &format!("web{number}"));
        self.daemons.push(command.spawn().unwrap());
    }

    fn daemon(&self, number: u16, cluster: &str, name: &str) -> Command {
        let log = File::create(self.root.join(format!("log{number}"))).unwrap();
        let mut command = self.command(&daemon_program());
        command.args(["--config=none", "--accept-folder", "--dashboard-port=0"]);
        command.arg(format!("--node-id={name}")).arg(format!("--port={}", 8000 + number));
        command.arg(format!("--data-dir=/mnt/{cluster}/{name}"));
        command.stderr(log.try_clone().unwrap()).stdout(log);
        command
    }

    #[track_caller]
    fn await_that(&self, is_so: impl Fn() -> bool) {
        let end = clock::now() + PATIENCE;
        while !is_so() {
            assert!(clock::now() < end, "it does not happen:\n{}", self.logs());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn end(&mut self) {
        for daemon in &mut self.daemons {
            // One that has ended by itself is told by what is missing.
            let _ = (daemon.kill(), daemon.wait());
        }
        self.daemons.clear();
    }

    fn ask(&self, number: u16, line: &str) -> Option<String> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9000 + number));
        Door { host: Some(self.host.clone()), address }.ask(line, PATIENCE).ok()
    }

    fn status(&self, number: u16) -> Option<StatusReport> {
        let answer = self.ask(number, "STATUS json")?;
        serde_json::from_str(answer.strip_prefix("OK ").unwrap_or(&answer)).ok()
    }

    /// Starts all, after killing them again and again while they open their state.
    fn start_after_kills(&mut self) {
        for number in 0..KILLS {
            self.start();
            std::thread::sleep(Duration::from_millis(number * 37));
            self.end();
        }
        self.start_with_late_member();
    }

    /// Waits until all nodes know a leader and have applied the same entries, and `is_so` holds for each.
    fn await_all(&self, is_so: impl Fn(u16, &StatusReport) -> bool) -> Vec<StatusReport> {
        let end = clock::now() + PATIENCE;
        loop {
            let all: Vec<_> = (1..=3).filter_map(|number| self.status(number)).collect();
            let is_there = |(number, it): (u16, &StatusReport)| {
                it.leader_id.is_some()
                    && it.applied_index == all[0].applied_index
                    && is_so(number, it)
            };
            if all.len() == 3 && (1..).zip(&all).all(is_there) {
                return all;
            }
            assert!(clock::now() < end, "no rest: {all:#?}\n{}", self.logs());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn logs(&self) -> String {
        let log = |number| fs::read_to_string(self.root.join(format!("log{number}")));
        (1..=3)
            .chain(11..=13)
            .chain(21..=23)
            .chain(31..=33)
            .map(|number| log(number).unwrap_or_default())
            .collect()
    }
}

fn without_ignored(mut tree: Tree) -> Tree {
    tree.retain(|path, _| !IGNORED.contains(&path.as_slice()));
    tree
}

/// Names, contents, modes, times, versions and conflicts: all is there, also if every daemon is killed again
/// and again while it opens what it has.
#[test]
#[ignore = "make test-cluster"]
fn what_the_first_release_stored_opens_whole() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), "9fa7bc2.tar.gz");
    let before = without_ignored(read_tree(&sample.folder(1)));
    assert!(before.len() > 60, "{before:?}");
    sample.start_after_kills();
    sample.await_all(|_, report| report.root_digest == FIRST_DIGEST);
    fs::write(sample.folder(3).join("unsent"), "edit").unwrap();
    sample.finish_upgrade(1);
    let has_edit = |number| sample.folder(number).join("unsent").exists();
    let reports = sample.await_all(|number, report| report.pending == 0 && has_edit(number));
    assert_eq!(reports[0].conflicts, 1);
    for number in 1..=3 {
        let mut tree = without_ignored(read_tree(&sample.folder(number)));
        tree.remove(b"unsent".as_slice());
        assert_eq!(tree, before, "node{number}");
    }
    // Former versions are history for 30 days.
    let versions = sample.ask(1, "LOG docs/note00.txt").unwrap();
    assert!(versions.contains(r#""index":28,"change":"write","node_id":"node3""#), "{versions}");
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

/// `member remove` and `recover` work before the upgrade is finished.
#[test]
#[ignore = "make test-cluster"]
fn an_old_cluster_goes_on_without_its_lost_members() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    for survivors in [2, 1] {
        let mut network = Network::new();
        let mut sample = Sample::new(network.add_host(), "9fa7bc2.tar.gz");
        if survivors == 1 {
            sample.run("recover --force-new-cluster --state-dir /mnt/data/.node1.pickbox", 0);
        }
        sample.start_nodes(1..=survivors);
        let is_up = |it: StatusReport| it.leader_id.is_some() && it.root_digest == FIRST_DIGEST;
        sample.await_that(|| sample.status(1).is_some_and(is_up));
        if survivors == 2 {
            sample.run("member remove node3", 0);
        }
        fs::write(sample.folder(1).join("unsent"), "edit").unwrap();
        sample.finish_upgrade(1);
        sample.run("sync", 0);
        assert!(!sample.json(survivors, "STAT unsent")["entry"].is_null());
        sample.end();
        let _ = fs::remove_dir_all(&sample.root);
    }
}

/// In this sample node1 was killed after its last checkpoint, and node3 is paused, behind, and has edits that it never
/// sent. It has owners, ACLs, attributes, chunked files and compressed entries.
#[test]
#[ignore = "make test-cluster"]
fn what_the_second_release_stored_opens_whole() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), "ab6a817.tar.xz");
    let tree = |sample: &Sample, number| without_ignored(read_whole_tree(&sample.folder(number)));
    let (mut wanted, paused) = (tree(&sample, 1), tree(&sample, 3));
    assert!(
        wanted.values().any(|entry| entry.attached.len() > 2),
        "no ACL or attribute: {wanted:?}"
    );
    sample.start_with_late_member();
    let reports = sample.await_all(|_, report| report.root_digest == SECOND_DIGEST);
    assert_eq!(reports[0].conflicts, 1);
    sample.finish_upgrade(1);
    sample.await_all(|number, report| {
        number != 3 || report.alarms.iter().any(|alarm| alarm.contains("a new kernel"))
    });
    assert_eq!(tree(&sample, 3), paused);

    assert!(sample.ask(3, "RESUME").unwrap().starts_with("OK"));
    for unsent in [b"unsent.log", b"unsent.txt"] {
        wanted.insert(unsent.to_vec(), paused[unsent.as_slice()].clone());
    }
    sample.await_all(|number, report| report.pending == 0 && tree(&sample, number) == wanted);
    let versions = sample.ask(2, "LOG big/rewritten").unwrap();
    assert!(versions.contains(r#""index":50,"change":"write","node_id":"node3""#), "{versions}");
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

/// That release kept no second copy of small files. Configuration management overwrites one on all hosts at once.
#[test]
#[ignore = "make test-cluster"]
fn a_snapshot_keeps_the_small_files_of_the_second_release() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), "ab6a817.tar.xz");
    let paths = [1, 2, 3].map(|number| sample.folder(number).join("batch/b03"));
    let wanted = fs::read(&paths[0]).unwrap();
    sample.start();
    sample.await_all(|_, report| report.root_digest == SECOND_DIGEST);
    assert!(sample.ask(3, "RESUME").unwrap().starts_with("OK"));
    sample.finish_upgrade(1);
    sample.await_all(|_, report| report.pending == 0);
    sample.run("snapshot create before", 0);
    let is_kept = |line: &str| line.starts_with("before") && line.contains("3/3");
    sample.await_all(|_, _| {
        let listed = sample.tool("snapshot list").output().unwrap().stdout;
        String::from_utf8_lossy(&listed).lines().any(is_kept)
    });
    let signal_all = |signal| {
        for daemon in &sample.daemons {
            kill_process(Pid::from_child(daemon), signal).unwrap();
        }
    };
    signal_all(Signal::STOP);
    for path in &paths {
        fs::write(path, "overwritten").unwrap();
    }
    signal_all(Signal::CONT);
    sample.run("flush", 0);
    sample.run("export batch --at @before --to kept", 0);
    assert_eq!(fs::read(sample.root.join("kept/b03")).unwrap(), wanted);
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

/// Whether an answer has all that the manifest has. Later versions may add fields, and schedules add snapshots.
fn includes(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, it)| includes(&found[name], it)),
        (Value::Array(all), Value::Array(items)) => {
            items.iter().all(|item| all.iter().any(|it| includes(it, item)))
        }
        _ => found == wanted,
    }
}

/// This sample adds members by host name, rules, snapshots, forgotten versions and SQLite databases. A mirror and the
/// hooks of node2 were stopped before the last change of `site`. `MANIFEST.json` has what the release answered.
#[test]
#[ignore = "make test-cluster"]
fn what_the_third_release_stored_opens_whole() {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), "030526e.tar.xz");
    // No rule matches this ignored file any more. With another inode it would count as a new file.
    sample.remove_unnoticed("data/node2/app-moved/.env");
    opens_as_in_its_manifest(&mut sample);
    sample.end();
    let _ = fs::remove_dir_all(&sample.root);
}

/// This sample adds the rules of level 9, a stopped service, changes that were set aside, and separate state and work
/// directories on node2 and on a mirror, which was killed with a spare file.
#[test]
#[ignore = "make test-cluster"]
fn what_the_fourth_release_stored_opens_whole() {
    opens_with_writers("5a7a675.tar.xz");
}

/// The same cluster as 0.5.0 left it, at level 10.
#[test]
#[ignore = "make test-cluster"]
fn what_the_fifth_release_stored_opens_whole() {
    opens_with_writers("b27f6bd.tar.xz");
}

/// The same cluster as 0.6.0 left it, at level 11.
#[test]
#[ignore = "make test-cluster"]
fn what_the_sixth_release_stored_opens_whole() {
    opens_with_writers("c873e46.tar.xz");
}

/// The same cluster as 0.7.0 left it, at level 12.
#[test]
#[ignore = "make test-cluster"]
fn what_the_seventh_release_stored_opens_whole() {
    opens_with_writers("e22b72f.tar.xz");
}

#[test]
#[ignore = "make test-cluster"]
fn the_services_of_the_fifth_release_keep_their_records_and_cuts() {
    keeps_records_and_cuts("b27f6bd.tar.xz");
}

#[test]
#[ignore = "make test-cluster"]
fn the_services_of_the_sixth_release_keep_their_records_and_cuts() {
    keeps_records_and_cuts("c873e46.tar.xz");
}

#[test]
#[ignore = "make test-cluster"]
fn the_services_of_the_seventh_release_keep_their_records_and_cuts() {
    keeps_records_and_cuts("e22b72f.tar.xz");
}

/// A sample of 0.5.0 or later has a second cluster in `ten`, with four services, kept cuts and a pinned one. The writer of
/// `live` was killed, and web3 has missed its last cuts, one of which has several entries.
fn keeps_records_and_cuts(archive: &str) {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), archive);
    let (root, manifest) = (sample.root.clone(), sample.manifest()["ten"].take());
    sample.start_web(2);
    sample.await_that(|| sample.ask(12, "LOCAL STAT live").is_some_and(|it| it.starts_with("OK")));
    let services = sample.json(12, "SERVICE LIST local");
    assert!(includes(&services, &manifest["services"]), "{services}");
    let mut snapshots = sample.json(12, "LOCAL SNAPSHOT LIST");
    // 0.5.0 gave a pin the kind `held`. Later releases name it in `pins`.
    if manifest["snapshots"].get("pins").is_none() {
        let pins = snapshots["pins"].as_array().unwrap().clone();
        let all = snapshots["snapshots"].as_array_mut().unwrap();
        all.iter_mut()
            .filter(|it| pins.contains(&it["name"]))
            .for_each(|it| it["kind"] = "held".into());
    }
    assert!(includes(&snapshots, &manifest["snapshots"]), "{snapshots}");
    assert!(!sample.has_files("ten/web3/live", &manifest["last_cut"]));
    sample.start_web(3);
    sample.await_that(|| {
        sample.status(13).is_some_and(|it| manifest["root_digest"] == it.root_digest)
    });
    if sample.is_old(13) {
        sample.start_web(1);
        sample.finish_upgrade(13);
    }
    sample.await_that(|| sample.has_files("ten/web3/live", &manifest["last_cut"]));
    let pin = manifest["pin"].as_str().unwrap();
    sample.run(&format!("export shop --at @{pin} --to pinned --addr 127.0.0.1:9013"), 0);
    assert!(sample.has_files("pinned", &manifest["pinned"]));
    sample.end();
    let _ = fs::remove_dir_all(&root);
}

/// Opens a sample of 0.4.0 or later.
fn opens_with_writers(archive: &str) {
    if !are_wanted() || lacks(&["xz"]) {
        return;
    }
    let mut network = Network::new();
    let mut sample = Sample::new(network.add_host(), archive);
    let root = sample.root.clone();
    let tree = |path: &str| read_whole_tree(&root.join(path));
    // This ignore file is held, and `--accept-folder` would end the hold.
    sample.remove_unnoticed("data/node1/doomed/.pickboxignore");
    let set_aside = tree("data/work2/discarded/writer");
    opens_as_in_its_manifest(&mut sample);

    let writers = &sample.json(1, "STATUS json")["writers"];
    assert!(includes(writers, &sample.manifest()["writers"]), "{writers}");
    assert!(sample.ask(2, "MKDIR fenced/new").unwrap().starts_with("ERROR not-writer"));
    assert_eq!(tree("data/work2/discarded/writer"), set_aside);
    for ignored in ["logs/app.log", "app-moved/.env", "lost/secret"] {
        assert!(sample.folder(2).join(ignored).exists(), "{ignored}");
        assert!(sample.json(1, &format!("STAT {ignored}"))["entry"].is_null(), "{ignored}");
    }
    let places = "--state-dir /mnt/edge/state --work-dir /mnt/edge/work";
    sample.run(&format!("mirror /mnt/edge/busy {places} --once"), 0);
    assert_eq!(tree("edge/busy"), tree("data/node1/busy"));
    sample.end();
    let _ = fs::remove_dir_all(&root);
}

/// Starts a sample of 0.3.0 or later with its mirror and hooks, checks them, and resumes node3.
fn opens_as_in_its_manifest(sample: &mut Sample) {
    let (root, manifest) = (sample.root.clone(), sample.manifest());
    let tree = |path: &str| read_whole_tree(&root.join(path));
    let before = ["data/node1", "data/node3"].map(tree);
    sample.named = 2;
    sample.start_with_late_member();
    sample.await_all(|_, report| manifest["root_digest"] == report.root_digest);
    sample.finish_upgrade(1);
    sample.run("wait", 0);
    assert_eq!(["data/node1", "data/node3"].map(tree), before);
    for (line, name) in [("RULE LIST json", "rules"), ("MEMBERS json", "members")] {
        let answer = sample.json(1, line);
        assert!(includes(&answer, &manifest[name]), "{line}: {answer}");
    }
    assert_eq!(sample.json(1, "SNAPSHOT LIST")["schedule"], manifest["snapshots"]["schedule"]);
    sample.run("export . --at @first --to first", 0);
    assert_eq!(tree("first/app"), tree("data/node1/app-moved"));
    sample.run(&format!("cat keys/env@{}", manifest["forgotten"][0][1]), 1);

    let site = tree("data/node1/site");
    sample.run("mirror /mnt/edge/www --once", 0);
    assert_eq!(tree("edge/www"), site);
    sample.run("mirror /mnt/edge/revoked --once", 64);
    sample.daemons.push(sample.tool("hook serve").stderr(Stdio::null()).spawn().unwrap());
    let was_told = || fs::read_to_string(root.join("ran/site")).is_ok_and(|it| it.contains("site"));
    sample.await_all(|_, _| was_told());
    assert_eq!(tree("live/site/"), site);

    assert!(sample.ask(3, "RESUME").unwrap().starts_with("OK"));
    sample.await_all(|number, report| {
        report.pending == 0 && sample.folder(number).join("unsent.log").exists()
    });
}
