//! What a folder in use costs: the bytes that a busy file writes to the disk, and the delay of an edit beside a copy.
//!
//! The bytes are those that the loop device of one receiver counts for one version, with its log and index. Each figure is
//! a median, and so leaves out the versions that the history keeps. Loop devices need root.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::bursts::Editor;
use super::copies::{copy_at_once, files_below, release_space, tree};
use super::figures::{Row, Sample, number};
use super::work::{PACE, file_content, new_file, write_burst};
use super::{floor, start};
use crate::cluster::{Cluster, MirrorProcess, SmallDisk};
use crate::sqlite_transactions::SqliteShell;

/// Versions that come first, and that are measured.
const FIRST_VERSIONS: usize = 5;
const VERSIONS: usize = 7;
const COMMIT: &str = "insert into t values(random(), hex(randomblob(200)));";
/// With a journal, and without work in the background.
const EXT4: &[&str] =
    &["mkfs.ext4", "-q", "-F", "-O", "has_journal", "-E", "lazy_itable_init=0,lazy_journal_init=0"];
const XFS: &[&str] = &["mkfs.xfs", "-q"];

/// Measures the parts that `only` names, or all, in `directory`.
#[must_use]
pub fn busy(directory: &Path, only: &str, rounds: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    fs::create_dir_all(directory).expect("the bench directory");
    let is_root = rustix::process::geteuid().is_root();
    let mut wants = |part: &str| {
        let is_wanted = (only.is_empty() || only.contains(part)) && (is_root || part == "edit");
        is_wanted.then(|| say(part)).is_some()
    };
    let mut rows = Vec::new();
    if wants("database") {
        rows.extend(compare("a commit to a database of 100 MB", directory, database));
        rows.extend(litestream(directory));
    }
    if wants("log") {
        rows.extend(compare("a line added to a log of 40 MiB", directory, log));
    }
    if wants("image") {
        rows.extend(compare("a byte changed in a file of 40 MiB", directory, image));
    }
    if wants("edit") {
        rows.extend(edits_beside_a_copy(directory, rounds));
    }
    if wants("journal") {
        let (root, what) = (directory.join("journal"), "3000 files of 100 KiB, with a journal");
        let _disk = SmallDisk::formatted(&root, 4_096, EXT4).direct();
        write_burst(&root.join("source"), 3_000, 100 * 1_024);
        rows.extend(tree(what, &root, rounds, "<= 1.8 x floor", Editor::None));
    }
    rows
}

/// Makes a file in this directory, and returns what changes it.
type Writer = fn(&Path) -> Box<dyn FnMut()>;

fn database(folder: &Path) -> Box<dyn FnMut()> {
    let made = folder.with_extension("database");
    SqliteShell::open(&made).run(
        "pragma journal_mode=wal; create table t(key, text); create index i on t(key);
         with recursive n(i) as (select 1 union all select i + 1 from n where i < 212000)
         insert into t select random(), hex(randomblob(200)) from n;",
    );
    fs::rename(made, folder.join("app.db")).expect("a database");
    let mut shell = SqliteShell::open(&folder.join("app.db"));
    shell.run(".timeout 20000");
    Box::new(move || assert_eq!(shell.run(COMMIT), ""))
}

fn log(folder: &Path) -> Box<dyn FnMut()> {
    let path = folder.join("app.log");
    fs::write(&path, file_content(1, 40 << 20)).expect("a log");
    Box::new(move || {
        let mut file = File::options().append(true).open(&path).expect("a log");
        writeln!(file, "one more line").expect("a log");
    })
}

fn image(folder: &Path) -> Box<dyn FnMut()> {
    let (path, mut bytes) = (folder.join("disk.img"), file_content(1, 40 << 20));
    Box::new(move || {
        bytes[20 << 20] = bytes[20 << 20].wrapping_add(1);
        fs::write(&path, &bytes).expect("an image");
    })
}

/// The bytes of a version on ext4, beside those on XFS: for a member and for a mirror.
fn compare(what: &str, directory: &Path, writer: Writer) -> Vec<Row> {
    let [ext4, xfs] = [EXT4, XFS].map(|command| {
        let root = directory.join(format!("{}-{}", command[0], what.len()));
        let written = bytes_of_a_version(&root, command, writer);
        fs::remove_dir_all(root).expect("the bench directory");
        written
    });
    let row = |(receiver, (ext4, xfs))| {
        let what = format!("{what}: a {receiver} writes, on ext4 against XFS");
        Row::rates(&what, ext4, xfs, "kB", "<= 2 x floor")
    };
    ["member", "mirror"].into_iter().zip(ext4.into_iter().zip(xfs)).map(row).collect()
}

fn bytes_of_a_version(root: &Path, command: &[&str], writer: Writer) -> [f64; 2] {
    fs::create_dir_all(root).expect("the bench directory");
    let disks = ["member", "edge"].map(|it| SmallDisk::formatted(&root.join(it), 8_192, command));
    let mut cluster = start(root, "nodes", 3);
    cluster.move_to(2, &disks[0]);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "/");
    mirror.folder = root.join("edge/copy");
    mirror.start(&[]);
    let mut change = writer(cluster.folder(0));
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..FIRST_VERSIONS + VERSIONS {
        let before = disks.each_ref().map(SmallDisk::written_bytes);
        change();
        cluster.assert_prints(0, &["sync", "--mirrors", "--timeout", "2m"], 0, &[]);
        std::thread::sleep(Duration::from_millis(500));
        for ((sample, disk), before) in samples.iter_mut().zip(&disks).zip(before) {
            sample.push(disk.written_bytes() - before);
        }
    }
    samples.map(|mut sample| median_kb(sample.split_off(FIRST_VERSIONS)))
}

fn median_kb(mut bytes: Vec<u64>) -> f64 {
    bytes.sort_unstable();
    number(bytes[bytes.len() / 2] / 1_000)
}

/// The same commits, which Litestream writes to a directory on ext4, if that is installed.
fn litestream(directory: &Path) -> Option<Row> {
    Command::new("litestream").arg("version").output().ok()?;
    let (source, replica) = (directory.join("litestream"), directory.join("replica"));
    fs::create_dir(&source).expect("a directory");
    let (disk, mut commit) = (SmallDisk::formatted(&replica, 2_048, EXT4), database(&source));
    let mut child = Command::new("litestream")
        .arg("replicate")
        .args([source.join("app.db"), format!("file://{}/app", replica.display()).into()])
        .stdout(Stdio::null())
        .spawn()
        .ok()?;
    let version = |_| {
        let before = disk.written_bytes();
        commit();
        // It looks for commits once a second.
        std::thread::sleep(Duration::from_millis(1_500));
        disk.written_bytes() - before
    };
    let mut sample: Vec<_> = (0..FIRST_VERSIONS + VERSIONS).map(version).collect();
    child.kill().and_then(|()| child.wait()).expect("litestream");
    let written = format!("{:.0} kB", median_kb(sample.split_off(FIRST_VERSIONS)));
    Some(Row::plain("the same commit: the replica of Litestream writes, on ext4", written, "-"))
}

/// Edits on one follower while `/usr/include` is copied into the other. Their floor is measured during the same copies.
fn edits_beside_a_copy(directory: &Path, rounds: usize) -> [Row; 2] {
    let (source, root) = (Path::new("/usr/include"), directory.join("beside"));
    let (files, cluster) = (files_below(source), start(&root, "nodes", 3));
    let [copier, editor] = [1, 2].map(|it| (cluster.leader() + it) % 3);
    let (mut edits, mut floors) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        floor::sync(&root);
        let (tree, is_copying) = (format!("tree{round}"), AtomicBool::new(true));
        let lasts = |_: &usize| is_copying.load(Ordering::Relaxed);
        std::thread::scope(|scope| {
            scope.spawn(|| floors.extend(floor::edits(&root, (0..).take_while(lasts))));
            scope.spawn(|| {
                let edit = |number| edit(&cluster, editor, &format!("edit{round}-{number}"));
                edits.extend((0..).take_while(lasts).map(edit));
            });
            copy_at_once(&["cp", "-a"], source, &[cluster.path(copier, &tree)]);
            for path in files.iter().flat_map(|it| [0, 1, 2].map(|node| (node, it))) {
                let path = cluster.path(path.0, &tree).join(path.1);
                cluster.await_that("the tree is everywhere", |_| path.exists());
            }
            is_copying.store(false, Ordering::Relaxed);
        });
    }
    drop(cluster);
    release_space(&root);
    let (edits, floors) = (Sample::new(edits), Sample::new(floors));
    [(50, "<= 5 x floor"), (95, "-")].map(|(percent, target)| {
        let what = format!("an edit while another node copies /usr/include in, p{percent}");
        Row::times(&what, edits.percentile(percent), floors.percentile(percent), target)
    })
}

fn edit(cluster: &Cluster, editor: usize, name: &str) -> Duration {
    std::thread::sleep(PACE);
    new_file(cluster, editor, name)
}
