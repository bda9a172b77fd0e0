//! What the design costs at least: an edit takes the way that it takes through three daemons, but the threads only make
//! their system calls and hand it on. There is no TLS, index, journal or decision, and the writer's node leads.
//!
//! The leader's watcher reads the file and its engine proposes it. All three logs are synced, the leader tells the
//! commit, and the engines of the followers place the file.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::thread::Scope;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded};
use inotify::{Inotify, WatchMask};
use pickbox_support::clock;

use super::figures::Sample;
use super::floor::{EDIT_BYTES, append, place, prepared_log};
use super::work::{PACE, file_content};
use crate::cluster::PATIENCE;

/// The times from before a file is written until both followers show it.
pub(super) fn latency(root: &Path, count: usize) -> Sample {
    let root = root.join("floor-relay");
    let folders = [1, 2, 3].map(|node| root.join(format!("n{node}")));
    for folder in &folders {
        fs::create_dir_all(folder).expect("a directory");
    }
    let [origin, followers @ ..] = &folders;
    std::thread::scope(|scope| {
        let links = followers.each_ref().map(|folder| follower(scope, folder, count));
        leader(scope, origin, links, count);
        let others = followers.each_ref().map(PathBuf::as_path);
        Sample::new((0..count).map(|number| timed_edit(number, origin, others)).collect())
    })
}

/// After a pause, writes a file in one folder and waits until the others have it.
pub(super) fn timed_edit(number: usize, origin: &Path, others: [&Path; 2]) -> Duration {
    std::thread::sleep(PACE);
    let (name, begun) = (number.to_string(), clock::now());
    fs::write(origin.join(&name), file_content(number, EDIT_BYTES)).expect("a file");
    for folder in others {
        while fs::read(folder.join(&name)).is_err() {
            assert!(begun.elapsed() < PATIENCE, "edit {number} does not arrive");
            std::thread::sleep(Duration::from_micros(100));
        }
    }
    begun.elapsed()
}

/// Starts a thread that does one step for each edit.
fn stage<'s>(
    scope: &'s Scope<'s, '_>,
    count: usize,
    mut step: impl FnMut(usize) -> io::Result<()> + Send + 's,
) {
    scope.spawn(move || (0..count).try_for_each(&mut step).expect("a step of the relay"));
}

fn pass<T>(to: &Sender<T>, item: T) -> io::Result<()> {
    to.send(item).map_err(|_| io::ErrorKind::BrokenPipe.into())
}

fn take<T>(from: &Receiver<T>) -> io::Result<T> {
    from.recv().map_err(io::Error::other)
}

/// Returns where the entries go, and where their syncs are reported.
fn log_writer<'s>(
    scope: &'s Scope<'s, '_>,
    folder: &Path,
    count: usize,
) -> (Sender<Vec<u8>>, Receiver<()>) {
    let log = prepared_log(&folder.with_extension("log"));
    let ((to_log, entries), (report, synced)) = (bounded::<Vec<u8>>(1), bounded(1));
    stage(scope, count, move |number| {
        append(&log, number, &take(&entries)?);
        pass(&report, ())
    });
    (to_log, synced)
}

fn leader<'s>(scope: &'s Scope<'s, '_>, folder: &'s Path, mut links: [TcpStream; 2], count: usize) {
    let mut inotify = Inotify::init().expect("inotify");
    inotify.watches().add(folder, WatchMask::CLOSE_WRITE).expect("a watch");
    let ((to_engine, sightings), (to_consensus, proposals)) = (bounded(1), bounded(1));
    let (to_log, synced) = log_writer(scope, folder, count);
    stage(scope, count, move |number| {
        inotify.read_events_blocking(&mut [0; 1024])?;
        pass(&to_engine, fs::read(folder.join(number.to_string()))?)
    });
    stage(scope, count, move |_| pass(&to_consensus, take(&sightings)?));
    stage(scope, count, move |_| {
        let entry = take(&proposals)?;
        pass(&to_log, entry.clone())?;
        links.iter_mut().try_for_each(|link| link.write_all(&entry))?;
        take(&synced)?;
        // One follower makes the majority. The other one places the file only after its own sync.
        links[0].read_exact(&mut [0])?;
        links.iter_mut().try_for_each(|link| link.write_all(b"c"))?;
        links[1].read_exact(&mut [0])
    });
}

/// Returns the leader's connection to it.
fn follower<'s>(scope: &'s Scope<'s, '_>, folder: &'s Path, count: usize) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let link = TcpStream::connect(listener.local_addr().expect("a port")).expect("a follower");
    let (mut leader, _) = listener.accept().expect("the leader");
    link.set_nodelay(true).and_then(|()| leader.set_nodelay(true)).expect("a socket");
    let ((to_log, synced), (to_engine, committed)) = (log_writer(scope, folder, count), bounded(1));
    stage(scope, count, move |_| {
        let mut entry = vec![0; EDIT_BYTES];
        leader.read_exact(&mut entry)?;
        pass(&to_log, entry.clone())?;
        take(&synced)?;
        leader.write_all(b"k")?;
        leader.read_exact(&mut [0])?;
        pass(&to_engine, entry)
    });
    let staged = folder.with_extension("staged");
    stage(scope, count, move |number| {
        place(&staged, &take(&committed)?, &folder.join(number.to_string()))
    });
    link
}
