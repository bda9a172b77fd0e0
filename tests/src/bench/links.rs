//! Transfers between hosts that are far apart, narrow or busy, and an edit beside them. Needs root.
//!
//! A transfer lasts from before its files are moved into a follower's folder until both other hosts have all. For its floor,
//! the same bytes go over one plain TCP connection to each of those hosts, which hash, write and sync them. The edits are
//! made once a second on one of the receivers.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::hasher::Hasher;

use super::bursts::Editor;
use super::copies::files_below;
use super::figures::Row;
use super::floor::sync;
use super::work::write_burst;
use crate::cluster::{Cluster, DelayLine, Place};

const SMALL_BYTES: usize = 100_000;
const DELAY: Duration = Duration::from_millis(40);
/// Threads that compute on a busy machine, for each of its cores.
const BUSY_THREADS: usize = 4;
/// A transfer that has not ended by then counts with this time.
const GIVE_UP: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Far,
    Lossy,
    Narrow,
    Busy,
}

impl Link {
    const ALL: [Self; 4] = [Self::Far, Self::Lossy, Self::Narrow, Self::Busy];

    /// Its word in `ONLY`, and its description.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Far => ("far", "40 ms"),
            Self::Lossy => ("lossy", "40 ms, 1 % loss"),
            Self::Narrow => ("narrow", "10 Mbit/s"),
            Self::Busy => ("busy", "busy host"),
        }
    }

    /// The megabytes of a transfer. It takes some seconds, so that several edits fall into it.
    fn megabytes(self) -> usize {
        match self {
            Self::Far => 60,
            Self::Lossy => 20,
            Self::Narrow => 5,
            Self::Busy => 200,
        }
    }
}

/// Measures in `directory`, on the links whose words are in `only`, or on all.
#[must_use]
pub fn links(directory: &Path, only: &str, mut say: impl FnMut(&str)) -> Vec<Row> {
    let mut rows = Vec::new();
    for link in Link::ALL {
        let (word, description) = link.names();
        if !only.is_empty() && !only.split(',').any(|it| it == word) {
            continue;
        }
        let bytes = link.megabytes() * 1_000_000;
        for count in [bytes / SMALL_BYTES, 1] {
            let what = match count {
                1 => format!("{description}: one file of {} MB", link.megabytes()),
                _ => format!("{description}: {count} files of 100 kB"),
            };
            say(&what);
            let root = directory.join(format!("links-{word}-{count}"));
            write_burst(&root.join("source"), count, bytes / count);
            rows.extend(measure(&root, link, &what));
        }
    }
    rows
}

/// Transfers the tree `source` in `root` to a new cluster.
fn measure(root: &Path, link: Link, what: &str) -> Vec<Row> {
    let place = |number: usize| {
        let root = root.join(format!("host{number}"));
        fs::create_dir(&root).expect("the bench directory");
        Place { logs: root.clone(), root, launcher: Vec::new() }
    };
    let mut cluster = Cluster::start_on_hosts_in((0..3).map(place));
    let _line = match link {
        Link::Far => Some(DelayLine::start(cluster.network(), DELAY, 0)),
        Link::Lossy => Some(DelayLine::start(cluster.network(), DELAY, 1)),
        Link::Narrow => {
            (0..3).for_each(|node| cluster.host(node).narrow(10));
            None
        }
        Link::Busy => None,
    };
    // TCP remembers the link on which a connection began, and the floor has new connections.
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.restart(node));
    cluster.await_flushed();
    let writer = (cluster.leader() + 1) % 3;
    let receivers = [(writer + 1) % 3, (writer + 2) % 3];
    sync(root);

    let mut taken = Duration::ZERO;
    let (floor, edits) = beside_load(link == Link::Busy, || {
        let floor = plain_copy(&cluster, root, writer, receivers);
        let edits = Editor::EverySecond.accompany(&cluster, receivers[0], || {
            taken = transfer(&cluster, root, writer, receivers);
        });
        (floor, edits)
    });
    let mut rows = vec![Row::times(what, taken, floor, "<= 2 x floor")];
    rows.extend(Editor::rows(what, edits));
    rows
}

/// Does some work, while other threads keep all cores busy or not.
fn beside_load<T>(is_busy: bool, work: impl FnOnce() -> T) -> T {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(false, Ordering::Relaxed);
        }
    }
    let goes_on = AtomicBool::new(is_busy);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores * BUSY_THREADS {
            scope.spawn(|| {
                while goes_on.load(Ordering::Relaxed) {
                    std::hint::black_box(());
                }
            });
        }
        let _stop = Stop(&goes_on);
        work()
    })
}

fn transfer(cluster: &Cluster, root: &Path, writer: usize, receivers: [usize; 2]) -> Duration {
    let files = files_below(&root.join("source"));
    let begun = clock::now();
    fs::rename(root.join("source"), cluster.path(writer, "tree")).expect("a tree");
    for node in receivers {
        for file in &files {
            // Files appear whole.
            let path = cluster.path(node, "tree").join(file);
            while !path.exists() && begun.elapsed() < GIVE_UP {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }
    begun.elapsed()
}

fn plain_copy(cluster: &Cluster, root: &Path, writer: usize, receivers: [usize; 2]) -> Duration {
    let connections = receivers.map(|node| {
        let host = cluster.host(node);
        let listener = host.within(|| TcpListener::bind((host.address, 0))).expect("a port");
        let address = listener.local_addr().expect("a port");
        let sending = cluster.host(writer).within(|| TcpStream::connect(address)).expect("a host");
        (node, sending, listener.accept().expect("a connection").0)
    });
    let source = root.join("source");
    let files = files_below(&source);
    let begun = clock::now();
    std::thread::scope(|scope| {
        let (source, files) = (&source, &files);
        for (node, mut sending, receiving) in connections {
            scope.spawn(move || {
                for file in files {
                    let mut file = File::open(source.join(file)).expect("a file");
                    io::copy(&mut file, &mut sending).expect("a receiver");
                }
            });
            let copy = File::create(root.join(format!("floor{node}"))).expect("a file");
            scope.spawn(move || {
                hash(receiving, &copy).and_then(|()| copy.sync_data()).expect("a copy");
            });
        }
        for file in files {
            hash(File::open(source.join(file)).expect("a file"), io::sink()).expect("a file");
        }
    });
    begun.elapsed()
}

/// Copies bytes, and computes their hash.
fn hash(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut hasher = Hasher::default();
    let mut buffer = vec![0; 256 * 1024];
    while let read @ 1.. = from.read(&mut buffer)? {
        hasher.update(&buffer[..read]);
        to.write_all(&buffer[..read])?;
    }
    std::hint::black_box(hasher.finish());
    Ok(())
}
