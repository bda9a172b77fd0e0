//! Edits of large files: the time from the end of the user's own write until all nodes are at rest, and the bytes that
//! they sent. The floor is what a new version must cost: three nodes hash it, and two write and sync it.

use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::hasher::Hasher;

use super::catch_up::await_rest;
use super::figures::{Row, number};
use super::{floor, start, work};
use crate::cluster::Cluster;

const ROTATE: &str =
    "for n in $(seq 29 -1 1); do mv b/$n b/$((n + 1)); done; head -c 20MB /dev/urandom >b/1";

/// Measures with a file of so many MiB in `directory`, which must not exist.
#[must_use]
pub fn transfers(directory: &Path, mib: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let (cluster, mut rows) = (start(directory, "nodes", 3), Vec::new());
    let in_the_middle =
        format!("dd if=/dev/urandom of=f bs=1M count=1 seek={} conv=notrunc status=none", mib / 2);
    for (what, script) in [
        ("a new file", &*format!("head -c {mib}M /dev/urandom >f")),
        ("1 MiB changed in the middle", &in_the_middle),
        ("1 byte put in front", "(printf x; cat f) >../f && mv ../f f"),
    ] {
        say(what);
        let (taken, sent) = edit(&cluster, script);
        rows.push(Row::times(what, taken, new_version(&cluster.path(0, "f"), directory), "-"));
        rows.push(Row::plain(&format!("{what}: sent"), sent, "-"));
    }
    edit(&cluster, "mkdir b; for n in $(seq 30); do head -c 20MB /dev/urandom >b/$n; done");
    rows.push(Row::plain(
        "30 backups of 20 MB move up by one: sent",
        edit(&cluster, ROTATE).1,
        "40 MB",
    ));
    edit(&cluster, &format!("mkdir t; head -c {mib}M /dev/urandom | split -a4 -b1M - t/"));
    rows.push(Row::plain(
        "a tree of files of 1 MiB is copied: sent",
        edit(&cluster, "cp -a t u").1,
        "< 1 %",
    ));
    rows.push(Row::plain(
        "memory at most, largest node",
        work::memory(&cluster, "VmHWM"),
        "< 64 MiB",
    ));
    say("small files");
    // The same tree on both sides of the size up to which a content travels in the log.
    for (name, size) in [("in-log", INLINE_BYTES_MAX), ("in-chunks", INLINE_BYTES_MAX + 1)] {
        edit(
            &cluster,
            &format!(
                "mkdir {name}; head -c {} /dev/urandom | split -a4 -b{size} - {name}/",
                3_000 * size
            ),
        );
        rows.push(copied(
            &cluster,
            &format!("3,000 files of {size} bytes are copied"),
            &format!("cp -a {name} {name}.2"),
        ));
    }
    edit(&cluster, "cp -a /usr/include include");
    rows.push(copied(&cluster, "a copy of /usr/include is copied", "cp -a include include.2"));
    cluster.await_converged();
    rows
}

/// The time from the begin of a copy until all nodes are at rest, and the bytes that they sent.
fn copied(cluster: &Cluster, what: &str, script: &str) -> Row {
    floor::sync(cluster.root());
    let begun = clock::now();
    let (_, sent) = edit(cluster, script);
    Row::plain(what, format!("{:.2} s, {sent}", begun.elapsed().as_secs_f64()), "-")
}

/// Runs a script in the first folder.
fn edit(cluster: &Cluster, script: &str) -> (Duration, String) {
    floor::sync(cluster.root());
    let before = cluster.counter_sum("bytes_sent");
    let status = Command::new("sh").args(["-ec", script]).current_dir(cluster.folder(0)).status();
    assert!(status.expect("a shell").success(), "{script}");
    let begun = clock::now();
    cluster.ask(0, "FLUSH").expect("an answer");
    await_rest(cluster);
    (
        begun.elapsed(),
        format!("{:.2} MB", number((cluster.counter_sum("bytes_sent") - before) / 1000) / 1e3),
    )
}

fn new_version(file: &Path, directory: &Path) -> Duration {
    let node = |copies: bool| -> io::Result<()> {
        if copies {
            // `copy_file_range`, which shares the blocks where it can.
            let mut copy = tempfile::tempfile_in(directory)?;
            io::copy(&mut File::open(file)?, &mut copy)?;
            return copy.sync_data();
        }
        let (mut file, mut hasher, mut buffer) =
            (File::open(file)?, Hasher::default(), vec![0; 1 << 20]);
        while let read @ 1.. = io::Read::read(&mut file, &mut buffer)? {
            hasher.update(&buffer[..read]);
        }
        Ok(())
    };
    floor::sync(directory);
    let begun = clock::now();
    std::thread::scope(|scope| {
        for copies in [false, false, false, true, true] {
            scope.spawn(move || node(copies).expect("room on the disk"));
        }
    });
    begun.elapsed()
}
