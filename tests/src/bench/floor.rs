//! What the disk, the loopback and the processor do at best, by plain system calls.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::figures::{Sample, number};
use super::work::{FILE_BYTES, FILES_PER_DIRECTORY, PACE, file_content, write_burst};

pub(super) const EDIT_BYTES: usize = 1024;
/// The file that stands for a log: written in a ring, its blocks allocated before.
const LOG_BYTES: u64 = 4 << 20;
const MIB: usize = 1 << 20;

/// One edit of 1 KiB, paced as the real ones: written and synced here in parallel with being sent
/// to a follower that writes and syncs it too and answers with one byte; then written beside and
/// renamed into place in three directories. Nothing is watched or found.
pub(super) fn latency(root: &Path, count: usize) -> Sample {
    Sample::new(edits(root, 0..count))
}

/// The times of such edits with these numbers.
pub(super) fn edits(root: &Path, numbers: impl Iterator<Item = usize>) -> Vec<Duration> {
    let root = root.join("floor-latency");
    let folders: Vec<PathBuf> = (1..=3).map(|node| root.join(format!("n{node}"))).collect();
    make_all(&folders);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port");
    let follower_log = prepared_log(&root.join("log2"));
    let leader_log = prepared_log(&root.join("log1"));
    std::thread::scope(|scope| {
        scope.spawn(move || follow(&listener, &follower_log));
        let mut peer = TcpStream::connect(address).expect("the follower");
        peer.set_nodelay(true).expect("a socket");
        let edits = numbers.map(|number| {
            std::thread::sleep(PACE);
            edit(number, &leader_log, &mut peer, &folders)
        });
        edits.collect()
    })
}

/// What a write of 1 KiB to a prepared log and its `fdatasync` take, one after the other.
pub(super) fn log_sync(root: &Path, count: usize) -> Sample {
    let log = prepared_log(&root.join("floor-log"));
    let content = file_content(0, EDIT_BYTES);
    let writes = (0..count).map(|number| {
        let begun = clock::now();
        append(&log, number, &content);
        begun.elapsed()
    });
    Sample::new(writes.collect())
}

fn make_all(folders: &[PathBuf]) {
    for folder in folders {
        fs::create_dir_all(folder).expect("a directory");
    }
}

pub(super) fn prepared_log(path: &Path) -> File {
    let log = File::create(path).expect("a log");
    let zeros = vec![0; usize::try_from(LOG_BYTES).expect("small")];
    log.write_all_at(&zeros, 0).and_then(|()| log.sync_all()).expect("a log");
    log
}

pub(super) fn append(log: &File, number: usize, content: &[u8]) {
    let offset = u64::try_from(number * EDIT_BYTES).expect("small") % LOG_BYTES;
    log.write_all_at(content, offset).and_then(|()| log.sync_data()).expect("a log");
}

fn follow(listener: &TcpListener, log: &File) {
    let (mut peer, _) = listener.accept().expect("the leader");
    peer.set_nodelay(true).expect("a socket");
    let mut content = [0; EDIT_BYTES];
    let mut number = 0;
    while peer.read_exact(&mut content).is_ok() {
        append(log, number, &content);
        peer.write_all(b"k").expect("the leader");
        number += 1;
    }
}

fn edit(number: usize, log: &File, peer: &mut TcpStream, folders: &[PathBuf]) -> Duration {
    let content = file_content(number, EDIT_BYTES);
    let begun = clock::now();
    peer.write_all(&content).expect("the follower");
    append(log, number, &content);
    peer.read_exact(&mut [0]).expect("the follower");
    for folder in folders {
        let beside = folder.join(format!(".t{number}"));
        fs::write(&beside, &content).expect("a file");
        fs::rename(&beside, folder.join(format!("f{number}"))).expect("a file");
    }
    begun.elapsed()
}

/// Files a second: three threads write the same files into three directories, then one `syncfs`.
pub(super) fn burst(root: &Path, count: usize) -> f64 {
    let root = root.join("floor-burst");
    let folders: Vec<PathBuf> = (1..=3).map(|node| root.join(format!("n{node}"))).collect();
    make_all(&folders);
    sync(&root);
    let begun = clock::now();
    std::thread::scope(|scope| {
        for folder in &folders {
            scope.spawn(move || write_burst(folder, count, FILE_BYTES));
        }
    });
    sync(&root);
    number(count) / begun.elapsed().as_secs_f64()
}

/// Makes a file that appears whole: it is written elsewhere, gets its mode and time, and is renamed.
pub(super) fn place(staged: &Path, content: &[u8], to: &Path) -> io::Result<()> {
    write_new(staged, content)?;
    fs::rename(staged, to)
}

fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(content)?;
    file.set_permissions(Permissions::from_mode(0o640))?;
    file.set_modified(UNIX_EPOCH)
}

/// [`place`]s the files with these numbers in directories of a hundred.
pub(super) fn place_files(root: &Path, numbers: Range<usize>, size: usize) -> io::Result<()> {
    let (staged, content) = (root.join("staged"), file_content(0, size));
    for number in numbers {
        let directory = root.join((number / FILES_PER_DIRECTORY).to_string());
        if number % FILES_PER_DIRECTORY == 0 {
            fs::create_dir_all(&directory)?;
        }
        place(&staged, &content, &directory.join(number.to_string()))?;
    }
    Ok(())
}

/// The time in which so many threads each [`place`] the files of a burst, as so many receivers do.
pub(super) fn placing(root: &Path, count: usize, receivers: usize) -> Duration {
    let begun = clock::now();
    std::thread::scope(|scope| {
        for receiver in 0..receivers {
            let root = root.join(format!("floor-placing{receiver}"));
            scope.spawn(move || place_files(&root, 0..count, FILE_BYTES).expect("files"));
        }
    });
    begun.elapsed()
}

/// The time in which one thread replaces the files that [`placing`] made for one receiver. It exchanges each, reads the
/// old version, and keeps that under its hash.
pub(super) fn replacing(root: &Path, count: usize) -> Duration {
    let root = root.join("floor-placing0");
    let (staged, history) = (root.join("staged"), root.join("history"));
    make_all(std::slice::from_ref(&history));
    sync(&root);
    let (begun, content) = (clock::now(), file_content(1, FILE_BYTES));
    for number in 0..count {
        let path = root.join(format!("{}/{number}", number / FILES_PER_DIRECTORY));
        write_new(&staged, &content).expect("a file");
        renameat_with(CWD, &staged, CWD, &path, RenameFlags::EXCHANGE).expect("two files");
        let old = ContentId::of(&fs::read(&staged).expect("the old version"));
        fs::rename(&staged, history.join(format!("{old}.{number}"))).expect("a file");
    }
    begun.elapsed()
}

/// A large file to copy, and MB a second of three copies at once, each synced.
pub(super) fn large(root: &Path, mib: usize) -> (PathBuf, f64) {
    let root = root.join("floor-large");
    fs::create_dir_all(&root).expect("a directory");
    let source = root.join("source");
    let mut file = File::create(&source).expect("a file");
    (0..mib).for_each(|number| file.write_all(&file_content(number, MIB)).expect("a file"));
    drop(file);
    sync(&root);
    let begun = clock::now();
    std::thread::scope(|scope| {
        for node in 1..=3 {
            let (source, copy) = (&source, root.join(format!("n{node}")));
            scope.spawn(move || copy_synced(source, &copy).expect("a copy"));
        }
    });
    let rate = number(mib * MIB / 1000) / 1000.0 / begun.elapsed().as_secs_f64();
    (source, rate)
}

fn copy_synced(source: &Path, copy: &Path) -> io::Result<()> {
    let (mut from, mut to) = (File::open(source)?, File::create(copy)?);
    let mut chunk = vec![0; MIB];
    loop {
        let count = from.read(&mut chunk)?;
        if count == 0 {
            return to.sync_all();
        }
        to.write_all(&chunk[..count])?;
    }
}

pub(super) fn sync(path: &Path) {
    let directory = File::open(path).expect("a directory");
    rustix::fs::syncfs(directory).expect("a file system");
}
