//! What happened on a host, as seen without the runner: by a client of nginx, by a thread that watches the link, and
//! by the script `stand-ins/record` around the check and the command.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, Tree, differences, read_tree};

use super::changes::Configuration;
use crate::recipes::host::WebHost;

pub(super) const LINK: &str = "etc/nginx/live";
const LOG: &str = "var/records/log";
const REQUEST_PAUSE: Duration = Duration::from_millis(5);

/// A tree that the link pointed to.
struct Active {
    /// From the name of its directory.
    index: u64,
    tree: Tree,
    page: String,
    /// How much of the log had been written.
    log_bytes: usize,
}

impl Active {
    fn read(target: &Path, copy: &Path, log_bytes: usize) -> Self {
        let index =
            target.file_name().and_then(|name| name.to_str()?.split('.').next()?.parse().ok());
        let (tree, page) = (read_tree(copy), Configuration::read(copy).page());
        Self { index: index.expect("an index"), tree, page, log_bytes }
    }
}

/// What a client and a look at the link showed on one host.
#[derive(Default)]
pub(super) struct Observed {
    requests: usize,
    failed_requests: Vec<String>,
    pages: BTreeSet<String>,
    active: Vec<Active>,
}

/// Sums over all hosts.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub(super) requests: usize,
    pub(super) passed_checks: usize,
    pub(super) failed_checks: usize,
    pub(super) commands: usize,
    pub(super) active_trees: usize,
    pub(super) served_pages: usize,
    /// By index.
    pub(super) exports: BTreeMap<u64, Tree>,
}

fn read_log(host: &WebHost) -> String {
    fs::read_to_string(host.path(LOG)).unwrap()
}

fn copy_path(host: &WebHost, name: &str) -> PathBuf {
    host.path("var/records").join(name)
}

/// Whether the check of this configuration has failed on a host.
pub(super) fn has_rejected(host: &WebHost, configuration: &Configuration) -> bool {
    let log = read_log(host);
    let mut failed = log.lines().rev().filter_map(|line| line.strip_prefix("failed "));
    failed.any(|name| Configuration::read(&copy_path(host, name)) == *configuration)
}

/// Sends requests and watches the link until the sender of `end` is dropped.
pub(super) fn observe(host: &WebHost, end: &Receiver<()>) -> Observed {
    let (mut observed, mut last) = (Observed::default(), PathBuf::new());
    let target = || host.path("etc/nginx").join(host.path(LINK).read_link().expect("the link"));
    while end.recv_timeout(REQUEST_PAUSE) == Err(RecvTimeoutError::Timeout) {
        observed.requests += 1;
        match host.get("/") {
            Ok(page) => drop(observed.pages.insert(page)),
            Err(error) => observed.failed_requests.push(error),
        }
        let now = target();
        if now != last {
            let active = Active::read(&now, &now, read_log(host).len());
            // Otherwise it may have been removed while it was read.
            if target() == now {
                observed.active.push(active);
                last = now;
            }
        }
    }
    observed
}

/// Panics unless all promises were kept on the host of a node.
pub(super) fn judge(
    cluster: &Cluster,
    node: usize,
    host: &WebHost,
    observed: Observed,
    counts: &mut Counts,
) {
    let Observed { requests, failed_requests, pages, mut active } = observed;
    let name = host.path("").display().to_string();
    assert!(failed_requests.is_empty(), "{name}: requests failed: {failed_requests:?}");
    let (mut passed, mut log_bytes) = (Vec::new(), 0);
    for line in read_log(host).lines() {
        log_bytes += line.len() + 1;
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["passed", copy] => passed.push((log_bytes, read_tree(&copy_path(host, copy)))),
            ["failed", _] => counts.failed_checks += 1,
            ["active", copy, target] => {
                counts.commands += 1;
                active.push(Active::read(Path::new(target), &copy_path(host, copy), log_bytes));
            }
            _ => panic!("{name}: {line}"),
        }
    }
    for Active { index, tree, log_bytes, .. } in &active {
        let has_passed = passed.iter().any(|(at, checked)| at <= log_bytes && checked == tree);
        assert!(has_passed, "{name}: tree {index} was active before it passed the check");
        let exported =
            counts.exports.entry(*index).or_insert_with(|| export(cluster, node, *index));
        let found = differences(exported, tree);
        assert!(found.is_empty(), "{name}: tree {index} differs from the export: {found:#?}");
    }
    for page in &pages {
        assert!(
            active.iter().any(|tree| tree.page == *page),
            "{name}: no active tree has {page:?}"
        );
    }
    counts.requests += requests;
    counts.passed_checks += passed.len();
    counts.active_trees += active.iter().map(|tree| tree.index).collect::<BTreeSet<_>>().len();
    counts.served_pages += pages.len();
}

fn export(cluster: &Cluster, node: usize, index: u64) -> Tree {
    let to = cluster.root().join(format!("export-{index}"));
    let words = ["export", "nginx", &format!("--at=@{index}"), "--to", to.to_str().unwrap()];
    cluster.assert_prints(node, &words, 0, &[]);
    read_tree(&to)
}
