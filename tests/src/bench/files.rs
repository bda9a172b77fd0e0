//! Reading and writing a small file by the file API, beside a get and a put of etcd where it is installed.
//!
//! Both answer as a majority knows it. Ours opens the file, reads it and closes it, with its SHA-256
//! checked, so it asks three times where etcd's client asks once.

use std::path::Path;
use std::time::{Duration, Instant};

use pickbox_admin::files::Terms;
use pickbox_admin::files::client::Client;
use pickbox_admin::node::Freshness;
use pickbox_support::clock;
use pickbox_types::name::RelPath;

use super::catch_up::await_rest;
use super::etcd::{Etcd, EtcdClient};
use super::figures::{Row, Sample, number};
use super::floor;
use super::puts::{CLIENTS, Put, crowd};
use super::work::file_content;
use crate::cluster::Cluster;

const VALUE_BYTES: usize = 1024;
const ROUNDS: usize = 3;
const PLACED_FILES: usize = 10_000;

/// Answers of one side: to writes, and to reads.
struct Side {
    puts: Sample,
    gets: Sample,
}

impl Side {
    /// Writes each key of a round once, then reads each.
    fn take(
        (round, count): (usize, usize),
        mut put: impl FnMut(&str, &[u8]),
        mut get: impl FnMut(&str),
    ) -> Self {
        let keys: Vec<String> = (0..count).map(|key| format!("files/{round}/{key}")).collect();
        let time = |begun: Instant| begun.elapsed();
        let put = |(number, key): (usize, &String)| {
            let value = file_content(number, VALUE_BYTES);
            let begun = clock::now();
            put(key, &value);
            time(begun)
        };
        let puts: Vec<Duration> = keys.iter().enumerate().map(put).collect();
        let get = |key: &String| {
            let begun = clock::now();
            get(key);
            time(begun)
        };
        let gets = keys.iter().map(get).collect();
        Self { puts: Sample::new(puts), gets: Sample::new(gets) }
    }
}

/// The best round of several, in turns, for writes and for reads.
fn best(sides: Vec<Side>) -> (Sample, Sample) {
    let (puts, gets): (Vec<Sample>, Vec<Sample>) =
        sides.into_iter().map(|side| (side.puts, side.gets)).unzip();
    let least = |samples: Vec<Sample>| {
        samples.into_iter().min_by_key(|sample| sample.percentile(50)).expect("a round")
    };
    (least(puts), least(gets))
}

/// One client at the leader that waits for each answer.
pub(super) fn measure(cluster: &Cluster, root: &Path, count: usize, seconds: usize) -> Vec<Row> {
    let root = root.join("beside-files");
    std::fs::create_dir(&root).expect("the bench directory");
    let etcd = Etcd::start(&root);
    let (mut ours, mut repeated, mut theirs) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..ROUNDS {
        ours.push(our_round(cluster, round, count));
        // Equal bytes take the whole way through port, journal, log and index, but the file only gets a new time.
        repeated.push(our_round(cluster, round, count));
        if let Some(etcd) = &etcd {
            floor::sync(&root);
            let connect = || EtcdClient::connect(etcd.leader()).expect("etcd");
            let (mut writer, mut reader) = (connect(), connect());
            let put = |key: &str, value: &[u8]| writer.put(key, value);
            theirs.push(Side::take((round, count), put, |key| reader.get(key)));
        }
    }
    let (puts, gets) = best(ours);
    let beside = (!theirs.is_empty()).then(|| best(theirs));
    let (etcd_puts, etcd_gets) = beside.unzip();
    let mut rows = rows("PUT of 1 KiB", &puts, etcd_puts.as_ref(), "<= 0.6 x etcd");
    rows.extend(self::rows("PUT that makes no file", &best(repeated).0, etcd_puts.as_ref(), "-"));
    rows.extend(self::rows("OPEN, READ, CLOSE of 1 KiB", &gets, etcd_gets.as_ref(), "-"));
    rows.extend(etcd.into_iter().flat_map(|etcd| crowds(cluster, &etcd, &root, seconds)));
    rows
}

impl Put for Client {
    fn put(&mut self, key: &str, mut value: &[u8]) {
        let path = RelPath::new(format!("api/{key}")).expect("a path");
        self.put(&path, Terms::default(), &mut value, &mut |_| {}).expect("a put");
    }
}

/// Many clients at the leader: the best round of each side. Each write makes a file on three nodes, which bounds it.
fn crowds(cluster: &Cluster, etcd: &Etcd, root: &Path, seconds: usize) -> [Row; 2] {
    let (mut ours, mut theirs) = (0.0_f64, 0.0_f64);
    for round in 0..ROUNDS {
        let leader = cluster.daemon(cluster.leader()).admin_address();
        ours = ours.max(crowd(|_| Client::new(vec![leader.into()]), round, seconds).0);
        await_rest(cluster);
        floor::sync(root);
        let leader = etcd.leader();
        theirs =
            theirs.max(crowd(|_| EtcdClient::connect(leader).expect("etcd"), round, seconds).0);
    }
    let placed = number(PLACED_FILES) / floor::placing(root, PLACED_FILES, 3).as_secs_f64();
    let what = format!("PUT beside etcd: {CLIENTS} clients");
    [
        Row::rates(&what, ours, theirs, "writes/s", "-"),
        Row::rates(
            "three threads that only place files, beside etcd",
            placed,
            theirs,
            "files/s",
            "-",
        ),
    ]
}

fn our_round(cluster: &Cluster, round: usize, count: usize) -> Side {
    floor::sync(cluster.root());
    let leader = cluster.daemon(cluster.leader()).admin_address();
    let connect = || Client::new(vec![leader.into()]);
    let (mut writer, mut reader) = (connect(), connect());
    let path = |key: &str| RelPath::new(key).expect("a path");
    let put = |key: &str, mut value: &[u8]| {
        writer.put(&path(key), Terms::default(), &mut value, &mut |_| {}).expect("a put");
    };
    let get = |key: &str| {
        let mut data = Vec::with_capacity(VALUE_BYTES);
        reader.get(&path(key), Freshness::Fresh, &mut data, &mut |_, _| {}).expect("a get");
        assert_eq!(data.len(), VALUE_BYTES, "{key}");
    };
    Side::take((round, count), put, get)
}

fn rows(what: &str, ours: &Sample, etcd: Option<&Sample>, target: &'static str) -> Vec<Row> {
    let row = |percent: usize, target| {
        let measured = ours.percentile(percent);
        let Some(etcd) = etcd else {
            let measured = format!("{:.2} ms", measured.as_secs_f64() * 1e3);
            return Row::plain(&format!("{what}: p{percent}"), measured, "-");
        };
        let what = format!("{what} beside etcd (its figure, not a floor): p{percent}");
        Row::times(&what, measured, etcd.percentile(percent), target)
    };
    vec![row(50, target), row(99, "-")]
}
