//! What people copy into a folder: photos, larger files, a tree of sources.
//!
//! The time of a tree begins before `cp -a` into the folder of a follower, and ends when all nodes have all files. Its
//! floor is `cp -a` to three directories at once, and one sync. Each figure is the median of some rounds, in which
//! the floor and a new cluster take turns.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::Hasher;

use super::bursts::Editor;
use super::figures::{Row, Sample, number};
use super::floor::sync;
use super::start;
use super::work::{PACE, await_soon, cpu_us, file_content, memory, write_burst};

const MIB: usize = 1 << 20;

/// Measures in `directory`, with `scale` times the usual number of files and size of the single file.
#[must_use]
pub fn copies(
    directory: &Path,
    scale: usize,
    rounds: usize,
    mut say: impl FnMut(&str),
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (count, kib, target) in
        [(3_000 * scale, 100, "<= 1.8 x floor"), (300 * scale, 2_048, "<= 1.4 x floor")]
    {
        let (what, root) =
            (format!("{count} files of {kib} KiB"), directory.join(format!("copies{kib}")));
        say(&what);
        write_burst(&root.join("source"), count, kib * 1_024);
        rows.extend(tree(&what, &root, rounds, target, Editor::None));
        release_space(&root);
    }
    let (what, root) = (format!("{scale} x /usr/include"), directory.join("include"));
    say(&what);
    fs::create_dir_all(root.join("source")).expect("a directory");
    for copy in 0..scale {
        copy_at_once(
            &["cp", "-a"],
            Path::new("/usr/include"),
            &[root.join(format!("source/{copy}"))],
        );
    }
    rows.extend(tree(&what, &root, rounds, "<= 1.8 x floor", Editor::None));
    if scale == 1 && Command::new("rsync").arg("--version").output().is_ok() {
        let rsync = |round| three_copies(&["rsync", "-a"], &root, &format!("rsync{round}"));
        let taken = Sample::new((0..rounds).map(rsync).collect()).percentile(50);
        rows.push(Row::plain(
            &format!("{what} by three local rsyncs and one sync"),
            format!("{} ms", taken.as_millis()),
            "-",
        ));
    }
    say("single files");
    rows.extend(single_files(directory, 4 * scale));
    rows
}

/// Copies the tree `source` in `root`, while `editor` works on another node.
pub(super) fn tree(
    what: &str,
    root: &Path,
    rounds: usize,
    target: &'static str,
    editor: Editor,
) -> Vec<Row> {
    let source = root.join("source");
    let files = files_below(&source);
    let (mut floors, mut times, mut cpu, mut peak) = (Vec::new(), Vec::new(), 0.0, String::new());
    let mut edits = Vec::new();
    for round in 0..rounds {
        floors.push(three_copies(&["cp", "-a"], root, &format!("floor{round}")));
        release_space(&root.join(format!("floor{round}")));
        let mut cluster = start(root, &format!("nodes{round}"), 3);
        let writer = (cluster.leader() + 1) % 3;
        sync(root);
        edits.extend(editor.accompany(&cluster, (writer + 1) % 3, || {
            let (begun, cpu_before) = (clock::now(), cpu_us(&cluster));
            copy_at_once(&["cp", "-a"], &source, &[cluster.path(writer, "tree")]);
            for node in [(writer + 1) % 3, (writer + 2) % 3] {
                for file in &files {
                    // Files appear whole.
                    let path = cluster.path(node, "tree").join(file);
                    cluster.await_that("the tree is everywhere", |_| path.exists());
                }
            }
            times.push(begun.elapsed());
            cpu += (cpu_us(&cluster) - cpu_before) / number(files.len() * rounds);
        }));
        peak = memory(&cluster, "VmHWM");
        cluster.await_converged();
        (0..3).for_each(|node| cluster.kill(node));
        // Dropping it would delete its files.
        std::mem::forget(cluster);
        release_space(&root.join(format!("nodes{round}")));
    }
    let mut rows = vec![
        Row::times(
            what,
            Sample::new(times).percentile(50),
            Sample::new(floors).percentile(50),
            target,
        ),
        Row::plain(&format!("{what}: CPU time a file, all nodes"), format!("{cpu:.0} us"), "-"),
        Row::plain(&format!("{what}: memory at most, largest node"), peak, "-"),
    ];
    rows.extend(Editor::rows(what, edits));
    rows
}

fn three_copies(program: &[&str], root: &Path, name: &str) -> Duration {
    fs::create_dir(root.join(name)).expect("a directory");
    sync(root);
    let begun = clock::now();
    copy_at_once(
        program,
        &root.join("source"),
        &["1", "2", "3"].map(|copy| root.join(name).join(copy)),
    );
    sync(root);
    begun.elapsed()
}

pub(super) fn copy_at_once(program: &[&str], source: &Path, copies: &[PathBuf]) {
    std::thread::scope(|scope| {
        for copy in copies {
            let mut command = Command::new(program[0]);
            command.args(&program[1..]).arg(source).arg(copy);
            scope.spawn(move || assert!(command.status().expect("a program").success()));
        }
    });
}

/// The regular files of a tree, relative to it.
pub(super) fn files_below(top: &Path) -> Vec<PathBuf> {
    let (mut files, mut directories) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(top.join(&directory)).expect("a directory").flatten() {
            let (kind, path) =
                (entry.file_type().expect("a type"), directory.join(entry.file_name()));
            if kind.is_dir() {
                directories.push(path);
            } else if kind.is_file() {
                files.push(path);
            }
        }
    }
    files
}

/// Empties the files of a tree. They are not deleted, since ext4 would then make new files slowly for minutes.
pub(super) fn release_space(top: &Path) {
    for file in files_below(top) {
        // A read-only file keeps its bytes.
        let _ = File::create(top.join(file));
    }
}

/// From before a file is written until both other nodes have it, in turn with [`bare_transfer`].
fn single_files(directory: &Path, mib: usize) -> [Row; 2] {
    let cluster = start(directory, "single", 3);
    let writer = (cluster.leader() + 1) % 3;
    let (mut floors, mut times) = (Vec::new(), Vec::new());
    for round in 0..20 {
        let (name, content) = (format!("single{round}"), file_content(round, mib * MIB));
        sync(directory);
        std::thread::sleep(PACE);
        floors.push(bare_transfer(&directory.join(&name), &content).expect("files and sockets"));
        std::thread::sleep(PACE);
        let begun = clock::now();
        cluster.write(writer, &name, &content);
        await_soon(&cluster, begun, "a file does not arrive", || {
            (0..3).all(|node| cluster.path(node, &name).exists())
        });
        times.push(begun.elapsed());
    }
    cluster.await_converged();
    let what = format!("one file of {mib} MiB, p50");
    [
        Row::times(
            &what,
            Sample::new(times).percentile(50),
            Sample::new(floors).percentile(50),
            "<= 2 x floor",
        ),
        Row::plain(
            &format!("one file of {mib} MiB: memory at most, largest node"),
            memory(&cluster, "VmHWM"),
            "-",
        ),
    ]
}

/// A file is written, hashed, and sent over plain TCP to two threads. Each hashes, writes, syncs and renames it.
fn bare_transfer(path: &Path, content: &[u8]) -> io::Result<Duration> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let connect = || -> io::Result<_> {
        Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
    };
    let links = [("a", connect()?), ("b", connect()?)];
    let begun = clock::now();
    fs::write(path, content)?;
    std::thread::scope(|scope| {
        let receivers = links.map(|(name, (mut sending, receiving))| {
            scope.spawn(move || sending.write_all(content).expect("a receiver"));
            scope.spawn(move || receive(receiving, &path.with_extension(name)))
        });
        let mut hasher = Hasher::default();
        hasher.update(content);
        let sent = hasher.finish().into_id();
        for receiver in receivers {
            assert_eq!(receiver.join().expect("a thread")?, sent);
        }
        Ok(begun.elapsed())
    })
}

fn receive(mut stream: TcpStream, path: &Path) -> io::Result<ContentId> {
    let partial = path.with_added_extension("partial");
    let (mut file, mut hasher, mut buffer) =
        (File::create(&partial)?, Hasher::default(), vec![0; MIB / 4]);
    while let read @ 1.. = stream.read(&mut buffer)? {
        hasher.update(&buffer[..read]);
        file.write_all(&buffer[..read])?;
    }
    file.sync_data()?;
    fs::rename(partial, path)?;
    Ok(hasher.finish().into_id())
}
