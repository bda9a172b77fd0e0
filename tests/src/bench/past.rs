//! Whether snapshots and reading the past cost the same in a small and a large folder, and `export` against `tar`.
//!
//! One node gets tiny files through the file API, a directory in each transaction. Each file is written twice, so
//! there are as many old versions as files.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::files::{Source, Step, Transaction};
use pickbox_types::name::RelPath;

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
    one_change: [CommandCost; 2],
}

/// A command, its median time, and the peak of its memory in KiB.
type CommandCost = (&'static str, Duration, usize);

/// Measures with a thousand files, with `file_count`, and the cost of one change with a tenth of that too.
#[must_use]
pub fn past(directory: &Path, file_count: usize, mut say: impl FnMut(&str)) -> Vec<Row> {
    let small = measure(&start(directory, "small", 1), 1, &mut say);
    let large =
        measure(&start(directory, "large", 1), file_count.div_ceil(DIRECTORY_FILES), &mut say);
    let tenth = start(directory, "tenth", 1);
    fill(&tenth, file_count.div_ceil(10 * DIRECTORY_FILES), &mut say);
    let tenth = one_change(&tenth);
    let against = |what| format!("{what}, {file_count} files against {DIRECTORY_FILES}");
    let [kib, floor_kib] = [large.export_kib, small.export_kib].map(number);
    let mut rows = vec![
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
    ];
    for ((name, time, kib), (_, floor, floor_kib)) in large.one_change.into_iter().zip(tenth) {
        let what = format!("{name} of one change, {file_count} files against {}", file_count / 10);
        rows.push(Row::times(&what, time, floor, "<= 2"));
        rows.push(Row::rates(
            &format!("peak memory of {what}"),
            number(kib),
            number(floor_kib),
            "KiB",
            "<= 2",
        ));
    }
    rows
}

/// Changes one file again and again, and compares and restores the whole folder each time.
fn one_change(cluster: &Cluster) -> [CommandCost; 2] {
    let addr = format!("--addr={}", cluster.daemon(0).admin_address());
    let (mut times, mut kib) = ([Vec::new(), Vec::new()], [0; 2]);
    for round in 0..2 * SHORT_RUNS {
        let changed = commit(cluster, [("d0/f0".to_owned(), format!("change {round}"))]);
        await_placed(cluster, changed);
        let at = format!("--at=@{}", changed - 1);
        for (which, words) in
            [&["diff", "."][..], &["restore", ".", "--exact"]].into_iter().enumerate()
        {
            let mut command = Command::new(tool_program());
            command.args(words).args([&at, &addr]);
            // Watching the memory takes a processor, so it has its own runs.
            if round < SHORT_RUNS {
                times[which].push(run(&mut command).0);
            } else {
                kib[which] = kib[which].max(watched_kib(&mut command));
            }
        }
    }
    let [diff, restore] = times.map(|times| Sample::new(times).percentile(50));
    [("diff", diff, kib[0]), ("restore --exact", restore, kib[1])]
}

/// Writes the files, and returns the index at which those of `d0` had their old contents.
fn fill(cluster: &Cluster, directories: usize, say: &mut impl FnMut(&str)) -> u64 {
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
    then
}

fn measure(cluster: &Cluster, directories: usize, say: &mut impl FnMut(&str)) -> PastFigures {
    let then = fill(cluster, directories, say);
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
        one_change: one_change(cluster),
    }
}

/// Writes all files of a directory in one transaction, and returns its index.
fn write_directory(cluster: &Cluster, directory: usize, version: &str) -> u64 {
    let paths = (0..DIRECTORY_FILES).map(|file| format!("d{directory}/f{file}"));
    commit(cluster, paths.map(|path| (path.clone(), format!("{version} {path}\n"))))
}

/// Writes texts to paths in one transaction, and returns its index.
fn commit(cluster: &Cluster, files: impl IntoIterator<Item = (String, String)>) -> u64 {
    let put = |(path, text): (String, String)| Step::Put {
        path: RelPath::new(path).expect("a path"),
        content: Source::Bytes(text.into_bytes()),
    };
    let steps = files.into_iter().map(put).collect();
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

/// Runs a short command, and returns the peak of its memory in KiB as it was last seen.
fn watched_kib(command: &mut Command) -> usize {
    let mut child = command.stdout(Stdio::null()).spawn().expect("a program");
    let kib = std::iter::from_fn(|| peak_kib(child.id())).last();
    assert!(child.wait().expect("its end").success(), "{command:?}");
    kib.unwrap_or(0)
}

fn peak_kib(process: u32) -> Option<usize> {
    let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    status.split("VmHWM:").nth(1)?.split_whitespace().next()?.parse().ok()
}
