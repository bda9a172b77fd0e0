//! What the cluster does.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use pickbox_support::clock;

use super::figures::{Row, Sample, number};
use super::floor::{EDIT_BYTES, sync};
use crate::cluster::{Cluster, PATIENCE};

/// At most five edits a second: an idle processor wakes up slowly, as it does for people.
pub(super) const PACE: Duration = Duration::from_millis(200);
/// Size of a file of the burst.
pub(super) const FILE_BYTES: usize = 4096;
pub(super) const FILES_PER_DIRECTORY: usize = 100;
/// `USER_HZ` of every Linux that matters.
pub(super) const TICKS_PER_SECOND: f64 = 100.0;

/// Bytes that differ for each number and do not compress.
pub(super) fn file_content(number: usize, length: usize) -> Vec<u8> {
    let mut state = u64::try_from(number).expect("small").wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// Makes `count` files in directories of a hundred.
pub(super) fn write_burst(folder: &Path, count: usize, size: usize) {
    write_files(folder, 0..count, size);
}

/// Makes the files with these numbers.
pub(super) fn write_files(folder: &Path, numbers: Range<usize>, size: usize) {
    for number in numbers {
        let directory = folder.join(format!("d{:03}", number / FILES_PER_DIRECTORY));
        if number % FILES_PER_DIRECTORY == 0 {
            fs::create_dir_all(&directory).expect("a directory");
        }
        let path = directory.join(format!("f{number:05}"));
        fs::write(path, file_content(number, size)).expect("a file");
    }
}

/// Edits one after the other, each on another node.
pub(super) fn latency(
    cluster: &Cluster,
    count: usize,
    floor: &Sample,
    target: &'static str,
) -> Vec<Row> {
    cluster.await_converged();
    let before = counters(cluster);
    let edits = (0..count).map(|number| {
        std::thread::sleep(PACE);
        edit(cluster, number, Some(&file_content(number, EDIT_BYTES)))
    });
    let sample = Sample::new(edits.collect());
    let after = counters(cluster);
    cluster.await_converged();
    let mut rows: Vec<Row> = [(50, target), (95, "-"), (99, "-")]
        .into_iter()
        .map(|(percent, target)| {
            let what = format!("latency p{percent}, 1 KiB, paced");
            Row::times(&what, sample.percentile(percent), floor.percentile(percent), target)
        })
        .collect();
    let each = |key: usize| format!("{:.2}", number(after[key] - before[key]) / number(count));
    rows.push(Row::plain("log syncs per edit, all nodes", each(0), "-"));
    rows.push(Row::plain("messages per edit, all nodes", each(1), "-"));
    rows
}

/// Log syncs and messages of all nodes since their start.
fn counters(cluster: &Cluster) -> [u64; 2] {
    ["wal_syncs", "messages_sent"].map(|key| cluster.counter_sum(key))
}

/// Deletes the first files of [`latency`] in the same way, so far apart that they form no series.
pub(super) fn deletions(cluster: &Cluster, count: usize, floor: &Sample) -> Row {
    let deletions = (0..count).map(|number| {
        std::thread::sleep(Duration::from_millis(pickbox_types::series::PAUSE_MS) + PACE);
        edit(cluster, number, None)
    });
    let median = Sample::new(deletions.collect()).percentile(50);
    Row::times("deletion p50, paced", median, floor.percentile(50), "20 ms more")
}

/// From before a file is written, or deleted for `None`, until all others show that.
pub(super) fn edit(cluster: &Cluster, number: usize, content: Option<&[u8]>) -> Duration {
    let path = format!("edit{number:05}");
    let writer = number % cluster.count();
    let begun = clock::now();
    match content {
        Some(content) => cluster.write(writer, &path, content),
        None => fs::remove_file(cluster.path(writer, &path)).expect("a file"),
    }
    for node in (0..cluster.count()).filter(|&node| node != writer) {
        let has_arrived = || cluster.read(node, &path).as_deref() == content;
        await_soon(cluster, begun, "an edit does not arrive", has_arrived);
    }
    begun.elapsed()
}

/// From before a new small file is written on a node until all nodes have it.
pub(super) fn new_file(cluster: &Cluster, writer: usize, name: &str) -> Duration {
    let begun = clock::now();
    cluster.write(writer, name, file_content(name.len(), EDIT_BYTES));
    let has_arrived = || (0..cluster.count()).all(|node| cluster.path(node, name).exists());
    await_soon(cluster, begun, "an edit does not arrive", has_arrived);
    begun.elapsed()
}

/// Waits for the end of something that is being timed.
pub(super) fn await_soon(
    cluster: &Cluster,
    begun: Instant,
    failure: &str,
    is_done: impl Fn() -> bool,
) {
    while !is_done() {
        let elapsed = begun.elapsed();
        assert!(elapsed < PATIENCE, "{failure}\n{}", cluster.describe());
        // An error of at most one per cent, and a processor left to the daemons.
        let pause = (elapsed / 100).clamp(Duration::from_micros(100), Duration::from_millis(5));
        std::thread::sleep(pause);
    }
}

/// Many files at once on one node.
pub(super) fn burst(cluster: &Cluster, count: usize, floor: f64, placing_us: f64) -> Vec<Row> {
    let roots: Vec<_> = (0..cluster.count()).map(|node| cluster.path(node, "burst")).collect();
    fs::create_dir(&roots[0]).expect("a directory");
    cluster.await_converged();
    sync(cluster.root());
    let (cpu_before, written_before) = (cpu_us(cluster), written_kib(cluster.root()));
    let kernel_before = kernel_us(cluster);
    let begun = clock::now();
    std::thread::scope(|scope| {
        scope.spawn(|| write_burst(&roots[0], count, FILE_BYTES));
        for root in &roots {
            await_burst(cluster, root, count);
        }
    });
    let rate = number(count) / begun.elapsed().as_secs_f64();
    let cpu = (cpu_us(cluster) - cpu_before) / number(count);
    let kernel = (kernel_us(cluster) - kernel_before) / number(count);
    let split = format!("{kernel:.0} us; {:.2}", cpu * rate / 1e6);
    sync(cluster.root());
    let written = written_kib(cluster.root()).zip(written_before).map_or_else(
        || "unknown".to_owned(),
        |(now, before)| {
            format!("{:.1} x", number(now - before) / number(count * FILE_BYTES / 1024))
        },
    );
    cluster.await_converged();
    let what = format!("burst, {count} x 4 KiB");
    vec![
        Row::rates(&what, rate, floor, "files/s", ">= 0.5 x floor"),
        Row::rates(
            "its CPU time a file, all nodes (floor: placing twice)",
            cpu,
            2.0 * placing_us,
            "us",
            "<= 350 us",
        ),
        Row::plain("of that in the kernel; cores that the daemons kept busy", split, "-"),
        Row::plain("its bytes on the disk over its content, with the writer's own", written, "-"),
    ]
}

fn kernel_us(cluster: &Cluster) -> f64 {
    let ticks = |node| cluster.daemon(node).user_and_kernel_ticks()[1];
    number(cluster.running().into_iter().map(ticks).sum::<u64>()) / TICKS_PER_SECOND * 1e6
}

/// CPU time of all daemons so far.
pub(super) fn cpu_us(cluster: &Cluster) -> f64 {
    let ticks = cluster.running().into_iter().map(|node| cluster.daemon(node).cpu_ticks());
    number(ticks.sum::<u64>()) / TICKS_PER_SECOND * 1e6
}

/// What was written to the device of a path, if it has one: the seventh field counts sectors of 512 bytes.
fn written_kib(path: &Path) -> Option<u64> {
    let device = path.metadata().ok()?.dev();
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).ok()?;
    Some(stat.split_whitespace().nth(6)?.parse::<u64>().ok()? / 2)
}

fn await_burst(cluster: &Cluster, root: &Path, count: usize) {
    for first in (0..count).step_by(FILES_PER_DIRECTORY) {
        let directory = root.join(format!("d{:03}", first / FILES_PER_DIRECTORY));
        let expected = FILES_PER_DIRECTORY.min(count - first);
        cluster.await_that("the burst is everywhere", |_| whole_files(&directory) == expected);
    }
}

fn whole_files(directory: &Path) -> usize {
    let Ok(entries) = fs::read_dir(directory) else { return 0 };
    let size = u64::try_from(FILE_BYTES).expect("small");
    let is_whole = |entry: &fs::DirEntry| entry.metadata().is_ok_and(|found| found.len() == size);
    entries.flatten().filter(is_whole).count()
}

/// What the daemons take when nothing happens, with the files of the burst in their folders.
pub(super) fn idle(cluster: &Cluster, seconds: usize) -> Vec<Row> {
    let times = || -> Vec<Duration> {
        cluster.running().into_iter().map(|node| cluster.daemon(node).cpu_time()).collect()
    };
    // What was begun by the burst (checkpoints) is not idleness.
    std::thread::sleep(Duration::from_secs(65));
    let before = times();
    std::thread::sleep(Duration::from_secs(u64::try_from(seconds).expect("small")));
    let used =
        times().into_iter().zip(before).map(|(after, before)| after.saturating_sub(before)).max();
    let a_minute = used.unwrap_or_default().as_secs_f64() / number(seconds) * 60.0;
    vec![
        Row::plain("idle CPU time a minute, busiest node", format!("{a_minute:.3} s"), "<= 0.03 s"),
        Row::plain("memory now, largest node", memory(cluster, "VmRSS"), "< 64 MiB"),
        Row::plain("memory at most so far, largest node", memory(cluster, "VmHWM"), "< 64 MiB"),
    ]
}

pub(super) fn memory(cluster: &Cluster, key: &str) -> String {
    let sizes = cluster.running().into_iter().map(|node| cluster.daemon(node).memory_kb(key));
    format!("{:.1} MiB", number(sizes.max().unwrap_or(0)) / 1024.0)
}

/// One large file.
pub(super) fn large(cluster: &Cluster, source: &Path, floor: f64) -> Vec<Row> {
    let size = source.metadata().expect("the source").len();
    let begun = clock::now();
    let mut copy =
        Command::new("cp").arg(source).arg(cluster.path(0, "large")).spawn().expect("cp");
    cluster.await_that("the large file is everywhere", |cluster| {
        (0..cluster.count()).all(|node| {
            let metadata = cluster.path(node, "large").metadata();
            metadata.is_ok_and(|metadata| metadata.len() == size)
        })
    });
    let rate = number(size / 1000) / 1000.0 / begun.elapsed().as_secs_f64();
    assert!(copy.wait().expect("cp").success());
    cluster.await_converged();
    let what = format!("one file of {} MiB", size >> 20);
    vec![
        Row::rates(&what, rate, floor, "MB/s", ">= 0.4 x floor"),
        Row::plain("memory at most, largest node", memory(cluster, "VmHWM"), "< 64 MiB"),
    ]
}
