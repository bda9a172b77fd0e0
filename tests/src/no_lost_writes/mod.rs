//! The hammer: programs on every node do everything that a file system allows, while daemons are
//! killed, stopped and cut off; in the end every content that a program wrote and closed must be
//! accounted for.
//!
//! The claim that is tested is P2 (docs/reference/guarantees.md): what a program wrote and closed ends up as
//! the current file, as a conflict copy, or in the history. One thing may be gone: what a program
//! itself destroyed, on the node where it was written, by overwriting or deleting the file. So
//! each program knows what it destroys, by inode and not by name (`site`), and `check` asks of
//! each content that is nowhere who destroyed it. No content may be there that nobody closed,
//! except states of files that stayed open for 30 s; each line of a content says who wrote it, so
//! that mixes are told. All folders must be equal, with owners, attributes and access lists;
//! nothing may be pending, no daemon may need a restart for that, and `fsck` must find nothing.
//!
//! On each node there is one writer more, whose files nobody else touches: what he made has to be there as
//! he left it (P9; [`crate::lone_writer`]); and there are programs that ask what is seen meanwhile (`apart`).
//!
//! What is done is decided by the seed; when it is done, and so what comes of it, is not.

mod apart;
mod book;
mod changes;
mod check;
mod content;
mod edits;
mod faults;
mod mapped;
mod names;
mod report;
mod saves;
mod settle;
mod site;
mod tight;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_support::clock;

use self::book::Book;
use self::faults::Faults;
use self::site::Site;
use self::writer::Writer;
use crate::cluster::{Cluster, SmallDisk, hosts};
use crate::{lone_writer, other_user};

/// What a run is told.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Decides what is done.
    pub seed: u64,
    /// Nodes.
    pub nodes: usize,
    /// Whether a witness votes beside them. The faults hit it too.
    pub has_witness: bool,
    /// How long the writers work.
    pub length: Duration,
    /// Writers on each node, besides one that holds files open.
    pub writers: usize,
    /// Pause of a writer between two things, at most.
    pub pause_ms: u64,
    /// On small disks that run out of room, with deletions that are rejected.
    pub is_tight: bool,
}

/// Runs the hammer and prints what it came to.
///
/// # Panics
/// When something was lost, torn or unequal, or a daemon ended by itself; everything is kept then.
pub fn run(options: Options) {
    let has_network = hosts::are_wanted();
    let mut cluster = if has_network {
        Cluster::start_on_hosts(options.nodes)
    } else {
        Cluster::start(options.nodes)
    };
    if options.has_witness {
        cluster.add_witness();
        cluster.await_ok();
    }
    // They go before the cluster does.
    let disks =
        if options.is_tight { tight::furnish(&mut cluster, options.length) } else { Vec::new() };
    // A node that finds files in its folder before it has taken up the cluster's asks what they are.
    cluster.await_converged();
    let book = Arc::new(Book::create(&cluster.root().join("hammer.log")));
    let mapper = mapped::build(cluster.root());
    let site = |node| Site::new(node, cluster.daemon(node), book.clone(), mapper.clone());
    let sites: Vec<Site> = (0..options.nodes).map(site).collect();
    report::begin(&options, &cluster, has_network);
    let (Work { faults, approvals, alone, watching }, other_user) = std::thread::scope(|scope| {
        let other_user = scope
            .spawn(|| if options.is_tight { Vec::new() } else { other_user::run(options.seed) });
        (work(&mut cluster, &sites, &disks, &options, has_network), other_user.join())
    });
    let mut settled = settle::settle(&mut cluster, &book, &options);
    settled.approvals += approvals;
    for (site, watching) in sites.iter().zip(watching) {
        apart::judge(site, watching);
    }
    let found = check::Found::read(&cluster, options.is_tight);
    let pages = book.pages();
    let mut verdict = check::judge(&cluster, &pages, &found);
    verdict.sequences = alone.len();
    verdict.changed = alone.into_iter().filter_map(|done| done.judge(&cluster)).collect();
    verdict.changed.extend(
        other_user.unwrap_or_else(|_| vec!["files of root: see the panic above".to_owned()]),
    );
    // After the comparisons, since it repairs what it finds.
    if settled.hang.is_none() {
        verdict.fsck = cluster.fsck();
    }
    book.flush();
    report::end(&options, &pages, &faults, &settled, &verdict);
    let failures = report::failures(&pages, &settled, &verdict);
    // The failures come last, because the end of a long output may be all that is kept.
    assert!(failures.is_empty(), "{}\n{}", cluster.describe(), failures.join("\n"));
}

/// Sequences of a lone writer.
const SEQUENCES_MAX: u32 = 2_000;

/// What was done.
struct Work {
    faults: report::Counts,
    approvals: u64,
    alone: Vec<lone_writer::Done>,
    watching: Vec<apart::Watching>,
}

/// Everything at once, for as long as it is to last.
fn work(
    cluster: &mut Cluster,
    sites: &[Site],
    disks: &[SmallDisk],
    options: &Options,
    has_network: bool,
) -> Work {
    let over = AtomicBool::new(false);
    let end = clock::now() + options.length;
    let pace = options.length / SEQUENCES_MAX;
    let (plain, told) = (cluster.root().join("plain"), cluster.root().join(changes::FILE));
    std::thread::scope(|scope| {
        // In a tight world nobody ends as he would elsewhere.
        let alone: Vec<_> = sites
            .iter()
            .filter(|_| !options.is_tight)
            .map(|site| {
                let seed = options.seed * 100 + u64::try_from(site.node).unwrap_or(0);
                let (plain, over) = (plain.join(site.node.to_string()), &over);
                scope.spawn(move || {
                    lone_writer::work_beside(seed, (&site.folder, &plain), pace, over)
                })
            })
            .collect();
        for site in sites {
            for number in 0..options.writers {
                let writer = Writer::new(site, number, options.seed, &over);
                scope.spawn(move || writer.run(options.pause_ms));
            }
            let holder = Writer::new(site, options.writers, options.seed, &over);
            scope.spawn(move || holder.hold());
        }
        scope.spawn(|| changes::follow(sites, &told, &over));
        let watching: Vec<_> =
            sites.iter().map(|site| apart::start(scope, sites, site, options, &over)).collect();
        let mut faults = Faults::new(cluster, (sites, disks), options.seed, has_network);
        faults.run(end);
        over.store(true, Ordering::Relaxed);
        let alone = alone.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect();
        let watching = watching.into_iter().map(|it| it.join().expect("a watcher")).collect();
        Work { faults: faults.counts, approvals: faults.approvals, alone, watching }
    })
}
