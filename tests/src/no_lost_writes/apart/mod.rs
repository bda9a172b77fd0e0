//! Programs with directories of their own. Nobody else touches these; what is asked there is not whether anything is lost,
//! but what is seen meanwhile: who can read what (P11), whether anything shows before what it leads to (P10), and what
//! programs hear that watch files.

mod agreed;
mod growing;
mod pushes;
mod releases;
mod secrets;
mod together;
mod told;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Scope, ScopedJoinHandle};
use std::time::Duration;

use super::Options;
use super::book::Book;
use super::site::Site;
use crate::raft_sim::Random;

pub(super) use self::told::Watching;

/// Where all of it is, in each folder.
pub(super) const DIRECTORY: &str = "apart";

/// One program: on which node it runs, and until when.
#[derive(Clone, Debug)]
struct Program<'a> {
    node: usize,
    folder: PathBuf,
    book: Arc<Book>,
    random: Random,
    end: &'a AtomicBool,
}

impl<'a> Program<'a> {
    fn new(site: &Site, number: u64, seed: u64, end: &'a AtomicBool) -> Self {
        let stream = u64::try_from(site.node).unwrap_or(0) * 100 + 50 + number;
        let random = Random::new(seed ^ stream.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        Self { node: site.node, folder: site.folder.clone(), book: site.book.clone(), random, end }
    }

    fn is_over(&self) -> bool {
        self.end.load(Ordering::Relaxed)
    }

    fn pause(&mut self, at_least_ms: u64, at_most_ms: u64) {
        std::thread::sleep(Duration::from_millis(self.random.between(at_least_ms, at_most_ms)));
    }

    /// A directory below that of everybody here, one for each node.
    fn home(&self, what: &str) -> PathBuf {
        self.folder.join(DIRECTORY).join(what).join(format!("n{}", self.node + 1))
    }

    fn broken(&self, what: impl std::fmt::Display) {
        self.book.broken(format!("node{}: {what}", self.node + 1));
    }
}

/// Starts them on one node. The watching goes on until the nodes have come to rest. In a tight world deletions are
/// rejected, and what is asked of others' deletions is not.
pub(super) fn start<'s>(
    scope: &'s Scope<'s, '_>,
    sites: &'s [Site],
    site: &'s Site,
    options: &Options,
    end: &'s AtomicBool,
) -> ScopedJoinHandle<'s, Watching> {
    let (seed, is_tight) = (options.seed, options.is_tight);
    let program = |number| Program::new(site, number, seed, end);
    let (writer, reader) = (program(0), program(1));
    scope.spawn(move || secrets::write(writer, !is_tight));
    if rustix::process::geteuid().is_root() {
        scope.spawn(move || secrets::read(&reader));
    }
    let (writer, reader) = (program(2), program(3));
    scope.spawn(move || releases::write(writer));
    scope.spawn(move || releases::read(reader));
    let (pusher, writer, watcher) = (program(4), program(5), program(6));
    if !is_tight {
        scope.spawn(move || pushes::push(pusher));
    }
    let (waiter, folders) = (program(7), sites.iter().map(|site| site.folder.clone()));
    let folders: Vec<PathBuf> = folders.collect();
    if site.node == 0 {
        let (program, folders) = (program(8), folders.clone());
        scope.spawn(move || together::work(program, &folders));
    }
    if !is_tight {
        let program = program(9);
        scope.spawn(move || growing::write(program));
    }
    scope.spawn(move || agreed::work(waiter, &site.door, &folders, is_tight));
    scope.spawn(move || told::write(writer));
    scope.spawn(move || told::watch(&watcher))
}

/// Looks at what is left once the nodes have come to rest.
pub(super) fn judge(site: &Site, watching: Watching) {
    watching.judge(site);
    growing::judge(site);
    pushes::judge(site);
    releases::judge(site);
}
