//! Work that must not cost more than it looks: a growing log, a sparse image, many ignore files,
//! and a flush after renames.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use pickbox_support::clock;

use super::catch_up::await_rest;
use super::figures::{Row, Sample, number};
use super::start;
use super::work::{PACE, file_content, memory, write_burst};
use crate::cluster::Cluster;

/// Measures each kind of work in a cluster of its own, below `directory`.
#[must_use]
pub fn costly(directory: &Path, mut say: impl FnMut(&str)) -> Vec<Row> {
    let mut measure = |name: &str, work: fn(&Cluster) -> Vec<Row>| {
        say(name);
        work(&start(directory, name, 3))
    };
    [
        measure("renames", flush_after_renames),
        measure("ignore-files", ignore_files),
        measure("growing-log", growing_log),
        measure("sparse-image", sparse_image),
    ]
    .concat()
}

/// The time of a flush on the first node.
fn flush(cluster: &Cluster) -> Duration {
    let begun = clock::now();
    let answer = cluster.ask(0, "FLUSH").expect("an answer");
    assert!(answer.starts_with("OK"), "{answer}");
    begun.elapsed()
}

/// Each round makes 50 directories with a file, and renames all but one. The folder has other files too, so that a walk
/// of all of it would show.
fn flush_after_renames(cluster: &Cluster) -> Vec<Row> {
    write_burst(&cluster.path(0, "others"), 20_000, 32);
    let measure = |kind: &str, target: fn(usize) -> Option<String>| {
        let rounds = (0..12).map(|round| {
            flush(cluster);
            await_rest(cluster);
            let path = |name: String| cluster.path(0, &format!("{kind}{round}.{name}"));
            for directory in (0..50).map(|at| path(at.to_string())) {
                fs::create_dir(&directory).expect("a directory");
                fs::write(directory.join("f"), "text").expect("a file");
            }
            for (at, to) in (0..49).filter_map(|at| Some((at, target(at)?))) {
                fs::rename(path(at.to_string()), path(to)).expect("a directory");
            }
            flush(cluster)
        });
        Sample::new(rounds.collect())
    };
    let plain = measure("plain", |_| None);
    let renamed = measure("renamed", |at| Some(format!("{at}.new")));
    let nested = measure("nested", |at| Some(format!("{}/d", at + 1)));
    cluster.await_converged();
    let rows = |how: &str, times: &Sample| {
        [50, 100].map(|percent| {
            let what = format!("flush after directories were {how}, p{percent} (floor: without)");
            Row::times(&what, times.percentile(percent), plain.percentile(percent), "as without")
        })
    };
    [rows("renamed", &renamed), rows("nested 49 deep", &nested)].concat()
}

fn ignore_files(cluster: &Cluster) -> Vec<Row> {
    for file in 0..1_024 {
        let lines = (0..75).map(|line| format!("*.tmp{line}\n/build{line}/\ncache{file}/**/*.py[cod]\n!keep{line}.log\nvendor{line}\n"));
        fs::create_dir(cluster.path(0, &format!("d{file}"))).expect("a directory");
        cluster.write(
            0,
            &format!("d{file}/.pickboxignore"),
            lines.collect::<Vec<_>>().concat().as_bytes(),
        );
    }
    flush(cluster);
    await_rest(cluster);
    vec![Row::plain(
        "1,024 ignore files of 4.5 KB: memory at most, largest node",
        memory(cluster, "VmHWM"),
        "< 64 MiB",
    )]
}

fn growing_log(cluster: &Cluster) -> Vec<Row> {
    const BYTES: usize = 200_000_000;
    const LINE: &[u8] = b"GET /index.html 200\n";
    cluster.write(0, "log", file_content(0, BYTES));
    flush(cluster);
    await_rest(cluster);
    let cpu = || [0, 1, 2].map(|node| cluster.daemon(node).cpu_time());
    let (begun, before, mut written, mut oldest) =
        (clock::now(), cpu(), Vec::new(), Duration::ZERO);
    for _ in 0..350 {
        let log = File::options().append(true).open(cluster.path(0, "log"));
        log.and_then(|mut log| log.write_all(LINE)).expect("the log");
        written.push(clock::now());
        std::thread::sleep(PACE);
        for node in 1..3 {
            let size =
                usize::try_from(cluster.path(node, "log").metadata().expect("the log").len())
                    .expect("small");
            oldest = written
                .get((size - BYTES) / LINE.len())
                .map_or(oldest, |first| oldest.max(first.elapsed()));
        }
    }
    let used =
        cpu().into_iter().zip(before).map(|(after, before)| after.saturating_sub(before)).max();
    let percent = used.unwrap_or_default().div_duration_f64(begun.elapsed()) * 100.0;
    vec![
        Row::plain(
            "log of 200 MB, five lines a second: CPU of one core, busiest node",
            format!("{percent:.1} %"),
            "<= 10 %",
        ),
        Row::plain("its oldest copy", format!("{:.1} s", oldest.as_secs_f64()), "<= 60 s"),
    ]
}

fn sparse_image(cluster: &Cluster) -> Vec<Row> {
    const BYTES: u64 = 20_000_000_000;
    let patch = |offset, bytes: &[u8]| {
        let image =
            File::options().create(true).truncate(false).write(true).open(cluster.path(0, "image"));
        image
            .and_then(|image| image.set_len(BYTES).and(image.write_all_at(bytes, offset)))
            .expect("an image");
        let (begun, mut found) = (clock::now(), vec![0; bytes.len()]);
        for node in 1..3 {
            while File::open(cluster.path(node, "image"))
                .and_then(|image| image.read_exact_at(&mut found, offset))
                .is_err()
                || found != bytes
            {
                assert!(begun.elapsed() < Duration::from_mins(10), "{}", cluster.describe());
                std::thread::sleep(PACE);
            }
        }
        begun.elapsed()
    };
    patch(0, &file_content(0, 1 << 20));
    let read = || (0..3).map(|node| cluster.daemon(node).bytes_read()).sum::<u64>();
    let (before, taken) = (read(), patch(BYTES / 2, &file_content(1, 4_096)));
    let megabytes = |bytes: u64| format!("{:.1} MB", number(bytes / 1_000) / 1e3);
    let blocks = cluster.path(1, "image").metadata().expect("the image").blocks();
    vec![
        Row::plain(
            "4 KiB patched in a sparse image of 20 GB",
            format!("{:.1} s", taken.as_secs_f64()),
            "-",
        ),
        Row::plain("read for it, all nodes", megabytes(read() - before), "no holes"),
        Row::plain("its space on another node", megabytes(blocks * 512), "no holes"),
    ]
}
