//! Whether snapshots and reading the past cost the same in a small and a large folder, and `export` against `tar`.
//!
//! One node gets tiny files through the file API, a directory in each transaction. Each file is written twice, so
//! there are as many old versions as files.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use pickbox_raft::clock;
use pickbox_store::files::{Source, Step, Transaction};
use pickbox_store::name::RelPath;

use super::catch_up::await_rest;
use super::figures::{Row, Sample, number};
use super::start;
use crate::cluster::{Cluster, tool_program};

/// Files of one directory, which is also the small folder.
const DIRECTORY_FILES: usize = 1_000;
/// Runs of a short command, whose median is reported.
const SHORT_RUNS: usize = 15;
/// Runs of `export` and of `tar`, in turns.
const LONG_RUNS: usize = 3;

/// The medians for one size of the folder.
struct PastFigures {
    snapshot: Duration,
    listing: Duration,
    export: Duration,
    export_kib: usize,
    tar: Duration,
    /// Of one directory in which no file has its present content.
    old_export: Duration,
}

/// Measures with a thousand files and with `file_count`.
#[must_use]
pub fn past(directory: &Path, file_count: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let small = measure(&start(directory, "small", 1), 1, &mut say);
    let large =
        measure(&start(directory, "large", 1), file_count.div_ceil(DIRECTORY_FILES), &mut say);
    let against = |what| format!("{what}, {file_count} files against {DIRECTORY_FILES}");
    let [kib, floor_kib] = [large.export_kib, small.export_kib].map(number);
    vec![
        Row::times(&against("snapshot create"), large.snapshot, small.snapshot, "about 1"),
        Row::times(
            &against("ls of a directory in the past"),
            large.listing,
            small.listing,
            "about 1",
        ),
        Row::times(
            &against("export of a directory of old versions"),
            large.old_export,
            small.old_export,
            "about 1",
        ),
        Row::times(
            &format!("export of {DIRECTORY_FILES} files against tar"),
            small.export,
            small.tar,
            "-",
        ),
        Row::times(
            &format!("export of {file_count} files against tar"),
            large.export,
            large.tar,
            "<= 2",
        ),
        Row::rates(&against("peak memory of export"), kib, floor_kib, "KiB", "bounded"),
    ]
}

fn measure(cluster: &Cluster, directories: usize, say: &mut impl FnMut(&str)) -> PastFigures {
    // The directory that is listed is written last, so that its past is the last to be pruned.
    let mut then = 0;
    for directory in (0..directories).rev() {
        then = write_directory(cluster, directory, "old");
        // A version that never reached the folder would be cheaper than a real one.
        await_placed(cluster, then);
        write_directory(cluster, directory, "new");
        if directory % 100 == 0 {
            say(&format!("{} files written twice", (directories - directory) * DIRECTORY_FILES));
        }
    }
    await_rest(cluster);
    let (address, at) = (cluster.daemon(0).admin_address(), format!("--at=@{then}"));
    let pickbox = |words: &[&str]| {
        let mut command = Command::new(tool_program());
        run(command.args(words).arg(format!("--addr={address}")))
    };
    let median = |times: Vec<Duration>| Sample::new(times).percentile(50);
    let short = |run: &dyn Fn(usize) -> (Duration, usize)| {
        median((0..SHORT_RUNS).map(|it| run(it).0).collect())
    };
    let snapshot = short(&|number| pickbox(&["snapshot", "create", &format!("s{number}")]));
    let listing = short(&|_| pickbox(&["ls", "-l", "d0", &at]));
    let old_export = short(&|_| pickbox(&["export", "d0", &at]));
    let (mut exports, mut tars, mut export_kib) = (Vec::new(), Vec::new(), 0);
    for _ in 0..LONG_RUNS {
        tars.push(
            run(Command::new("tar").args(["-cf", "-", "."]).current_dir(cluster.folder(0))).0,
        );
        let (time, kib) = pickbox(&["export", ".", "--at=@s0"]);
        exports.push(time);
        export_kib = export_kib.max(kib);
    }
    PastFigures {
        snapshot,
        listing,
        export: median(exports),
        export_kib,
        tar: median(tars),
        old_export,
    }
}

/// Writes all files of a directory in one transaction, and returns its index.
fn write_directory(cluster: &Cluster, directory: usize, version: &str) -> u64 {
    let put = |file| {
        let path = format!("d{directory}/f{file}");
        let content = Source::Bytes(format!("{version} {path}\n").into_bytes());
        Step::Put { path: RelPath::new(path).expect("a path"), content }
    };
    let steps = (0..DIRECTORY_FILES).map(put).collect();
    let line = pickbox_admin::files::FileCommand::Transact(Transaction {
        steps,
        ..Transaction::default()
    });
    let answer = cluster.ask(0, &line.to_string()).expect("an answer");
    let index = answer.trim().strip_prefix("OK index ").and_then(|index| index.parse().ok());
    index.ok_or(answer).expect("an index")
}

fn await_placed(cluster: &Cluster, index: u64) {
    let answer = cluster.ask(0, &format!("WAIT {index}")).expect("an answer");
    assert!(answer.starts_with("OK"), "{answer}");
}

/// Runs a command and reads its output, since tar reads no file if it writes to /dev/null. Returns the time, and the
/// peak of its memory in KiB as of its last output.
fn run(command: &mut Command) -> (Duration, usize) {
    /// The memory is looked up after so many reads.
    const LOOK_EVERY: usize = 16;
    let begun = clock::now();
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("a program");
    let (mut output, mut buffer) = (child.stdout.take().expect("a pipe"), vec![0; 1 << 16]);
    let (mut reads, mut next_look, mut kib) = (0, 0, 0);
    while output.read(&mut buffer).expect("the output") > 0 {
        if reads >= next_look {
            kib = kib.max(peak_kib(child.id()).unwrap_or(0));
            // Looking must cost nothing that can be measured.
            next_look = reads + LOOK_EVERY.max(reads / 100);
        }
        reads += 1;
    }
    let ended = child.wait_with_output().expect("its end");
    assert!(ended.status.success(), "{command:?}: {}", String::from_utf8_lossy(&ended.stderr));
    (begun.elapsed(), kib)
}

fn peak_kib(process: u32) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    status.split("VmHWM:").nth(1)?.split_whitespace().next()?.parse().ok()
}
