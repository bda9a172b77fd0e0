//! Many mirrors of three nodes: the time of a release, their memory, and what they cost an edit.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use pickbox_support::clock;

use super::beside_lsyncd::beside_lsyncd;
use super::figures::{Row, Sample, number};
use super::floor::EDIT_BYTES;
use super::work::{PACE, await_soon, cpu_us, edit, file_content, memory, write_burst};
use crate::cluster::{Cluster, PATIENCE, differences, read_tree, tool_program};

/// The directory that is mirrored.
const SITE: &str = "site";
/// The size of the small files of a release.
const FILE_BYTES: usize = 4096;
/// The size of its one large file.
const LARGE_BYTES: usize = 2 << 20;
/// The files of the tree in which single changes are measured.
const LARGE_TREE_FILES: usize = 20_000;
const IDLE: Duration = Duration::from_secs(5);

/// A process `pickbox mirror`.
struct Mirror {
    process: Child,
    directory: PathBuf,
}

impl Drop for Mirror {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

impl Mirror {
    /// Starts a mirror with a token of one of the nodes, so that all nodes serve some.
    fn start(cluster: &Cluster, number: usize) -> Self {
        let (name, node) = (format!("mirror{number}"), number % cluster.count());
        let home = cluster.root().join(&name);
        fs::create_dir(&home).expect("a directory");
        let (token, directory) = (home.join("token").display().to_string(), home.join(SITE));
        cluster.assert_prints(node, &["token", "create", "--mirror", SITE, "-o", &token], 0, &[]);
        let mut command = Command::new(tool_program());
        command.arg("mirror").arg(&directory).args(["--token-file", &token, "--node-id", &name]);
        let log = File::create(home.join("log")).expect("a log");
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        Self { process: process.expect("pickbox"), directory }
    }

    /// A figure of its memory in KiB.
    fn memory_kb(&self, key: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/status", self.process.id()));
        let value = |line: &str| line.strip_prefix(key)?.split_whitespace().nth(1)?.parse().ok();
        text.expect("its status").lines().find_map(value).expect("the mirror runs")
    }
}

/// Measures `count` mirrors with a release of `file_count` files, and `edit_count` edits of each kind.
#[must_use]
pub fn mirrors(directory: &Path, count: usize, file_count: usize, edit_count: usize) -> Vec<Row> {
    let cluster = super::start(directory, "mirrors", 3);
    fs::create_dir(cluster.path(0, SITE)).expect("a directory");
    cluster.write(0, &format!("{SITE}/first"), "first");
    cluster.await_flushed();
    let alone = edits(&cluster, 0, edit_count, &[]);
    let bare_kb = nodes_kb(&cluster);
    let mirrors: Vec<_> = (0..count).map(|number| Mirror::start(&cluster, number)).collect();
    await_file(&cluster, &mirrors, "first", b"first", clock::now());
    let each_kb = number(nodes_kb(&cluster).saturating_sub(bare_kb)) / number(count);
    let before_us = cpu_us(&cluster);
    sleep(IDLE);
    let idle = (cpu_us(&cluster) - before_us) / IDLE.as_secs_f64() / 1e4;
    let outside = edits(&cluster, edit_count, edit_count, &[]);
    let inside = edits(&cluster, 2 * edit_count, edit_count, &mirrors);

    let mut rows = release(&cluster, &mirrors, file_count);
    let edge = |key| {
        let most = mirrors.iter().map(|mirror| mirror.memory_kb(key)).max().unwrap_or_default();
        format!("{:.1} MiB", number(most) / 1024.0)
    };
    rows.extend([
        Row::plain("memory of a node for each idle mirror", format!("{each_kb:.0} KiB"), "-"),
        Row::plain("peak memory of a node", memory(&cluster, "VmHWM"), "-"),
        Row::plain("private memory of a mirror after the release", edge("RssAnon"), "-"),
        Row::plain("peak memory of a mirror, with the program", edge("VmHWM"), "-"),
        Row::plain("CPU of all nodes with idle mirrors", format!("{idle:.1} % of a core"), "-"),
    ]);
    for percent in [50, 95] {
        let floor = alone.0.percentile(percent);
        for (what, sample) in [
            ("outside the mirrors' directory, to the nodes", &outside.0),
            ("inside it, to the nodes", &inside.0),
            ("inside it, to the last mirror", &inside.1),
        ] {
            let what = format!("edit p{percent} {what} (floor: without mirrors)");
            rows.push(Row::times(&what, sample.percentile(percent), floor, "-"));
        }
    }
    drop((mirrors, cluster));
    rows.extend(beside_lsyncd(directory, LARGE_TREE_FILES));
    rows
}

fn nodes_kb(cluster: &Cluster) -> u64 {
    (0..cluster.count()).map(|node| cluster.daemon(node).memory_kb("RssAnon")).sum()
}

/// The times until edits are on the other nodes, and on these mirrors too. Without mirrors, the edits are outside
/// their directory.
fn edits(cluster: &Cluster, first: usize, count: usize, mirrors: &[Mirror]) -> (Sample, Sample) {
    let one = |number: usize| {
        sleep(PACE);
        let content = file_content(number, EDIT_BYTES);
        if mirrors.is_empty() {
            let time = edit(cluster, number, Some(&content));
            return (time, time);
        }
        let (name, begun) = (format!("edit{number}"), clock::now());
        let path = format!("{SITE}/{name}");
        cluster.write(number % cluster.count(), &path, &content);
        for node in 0..cluster.count() {
            let has_it = || cluster.read(node, &path).as_ref() == Some(&content);
            await_soon(cluster, begun, "an edit does not arrive", has_it);
        }
        let on_nodes = begun.elapsed();
        await_file(cluster, mirrors, &name, &content, begun);
        (on_nodes, begun.elapsed())
    };
    let (nodes, all) = (first..first + count).map(one).unzip();
    (Sample::new(nodes), Sample::new(all))
}

fn await_file(cluster: &Cluster, mirrors: &[Mirror], name: &str, content: &[u8], begun: Instant) {
    for Mirror { directory, .. } in mirrors {
        let has_it = || fs::read(directory.join(name)).is_ok_and(|bytes| bytes == content);
        let failure = format!("{name} does not reach {}", directory.display());
        await_soon(cluster, begun, &failure, has_it);
    }
}

/// Moves a release into the directory, waits as a deployment would, and compares every mirror with an export.
fn release(cluster: &Cluster, mirrors: &[Mirror], file_count: usize) -> Vec<Row> {
    let (built, export) = (cluster.root().join("built"), cluster.root().join("export"));
    fs::create_dir(&built).expect("a directory");
    write_burst(&built, file_count, FILE_BYTES);
    fs::write(built.join("large"), file_content(file_count, LARGE_BYTES)).expect("a file");
    let timeout = format!("--timeout={}s", 5 * PATIENCE.as_secs());
    let begun = clock::now();
    fs::rename(&built, cluster.path(0, &format!("{SITE}/release"))).expect("a release");
    cluster.assert_prints(0, &["flush", &timeout], 0, &[]);
    cluster.assert_prints(0, &["wait", "--all", &timeout], 0, &[]);
    let on_nodes = begun.elapsed();
    cluster.assert_prints(0, &["wait", "--all", "--mirrors", &timeout], 0, &[]);
    let everywhere = begun.elapsed();

    cluster.assert_prints(0, &["export", SITE, "--to", &export.display().to_string()], 0, &[]);
    let expected = read_tree(&export);
    assert!(expected.len() > file_count, "the export lacks the release");
    for Mirror { directory, .. } in mirrors {
        let found = differences(&expected, &read_tree(directory));
        assert!(found.is_empty(), "{} differs from the export: {found:?}", directory.display());
    }
    let count = mirrors.len();
    let what =
        format!("release of {file_count} files and 2 MiB on {count} mirrors (floor: on the nodes)");
    vec![
        Row::times(&what, everywhere, on_nodes, "-"),
        Row::plain("mirrors that equal `export`", format!("{count} of {count}"), "all"),
    ]
}
