//! What a witness costs. Needs root and `PostgreSQL`.
//!
//! | figure | how |
//! |---|---|
//! | memory | its peak, after the folder has grown and the witness has confirmed the last entry |
//! | writes | beside `pgbench` on a service, for some minutes: what its process sends to the disk, and what its own ext4 writes |
//! | edit | in turns in two clusters of two hosts, of which one has a distant witness |

use std::fs::{self, File};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use pickbox_support::clock;
use rustix::process::{Pid, kill_process};

use super::catch_up::await_rest;
use super::figures::{Row, Sample, number, table};
use super::floor::EDIT_BYTES;
use super::{start, work};
use crate::cluster::{Cluster, DelayLine, Place, Signal, SmallDisk, env_number, free};

const STEP_FILES: usize = 10_000;
const FILE_BYTES: usize = 64;
/// The time that a packet takes to or from the witness.
const DISTANCE: Duration = Duration::from_millis(100);
/// Transactions a second. Each cut then has changes, and more would only make the cuts larger and fewer.
const RATE: &str = "100";
/// The directory of the service.
const SERVICE: &str = "postgres";
/// The flags of `setpriv` for the account of `PostgreSQL`.
const AS_POSTGRES: [&str; 3] = ["--reuid=postgres", "--regid=postgres", "--clear-groups"];

/// The rows so far, and whether one has missed its limit. Times have none, since they depend on the machine.
#[derive(Debug, Default)]
struct Findings {
    rows: Vec<Row>,
    has_missed: bool,
}

impl Findings {
    fn add_megabytes(&mut self, what: &str, measured: f64, limit: f64, target: &'static str) {
        self.rows.push(Row::plain(what, format!("{measured:.1} MB"), target));
        self.has_missed |= measured >= limit;
    }
}

/// Measures the parts whose words are in `only`, or all. It fails if the witness needs more memory or writes more than
/// it may.
#[must_use]
pub fn witness(directory: &Path, only: &str, mut say: impl FnMut(&str)) -> Vec<Row> {
    let is_wanted = |word: &str| only.is_empty() || only.split(',').any(|it| it == word);
    let mut findings = Findings::default();
    fs::create_dir_all(directory).expect("the bench directory");
    if is_wanted("edit") {
        say("edits");
        findings.rows.extend(edits(directory, env_number("OPS", 150)));
    }
    if is_wanted("writes") {
        say("writes beside PostgreSQL");
        let minutes = u64::try_from(env_number("MINUTES", 5)).expect("few");
        writes(directory, Duration::from_mins(minutes), &mut findings);
    }
    if is_wanted("memory") {
        memory(directory, env_number("FILES", 1_000_000), &mut findings, say);
    }
    assert!(!findings.has_missed, "a limit is missed:\n{}", table(&findings.rows));
    findings.rows
}

fn memory(directory: &Path, file_count: usize, findings: &mut Findings, mut say: impl FnMut(&str)) {
    let mut cluster = start(directory, "memory", 2);
    cluster.add_witness();
    let peak_mb = |it: &Cluster| number(it.witness().memory_kb("VmHWM")) * 1024.0 / 1e6;
    findings.add_megabytes("memory with no files", peak_mb(&cluster), 30.0, "< 30 MB");
    for first in (0..file_count).step_by(STEP_FILES) {
        let end = file_count.min(first + STEP_FILES);
        work::write_files(&cluster.path(0, &format!("from{first}")), first..end, FILE_BYTES);
        cluster.ask(0, "FLUSH").expect("an answer");
        await_rest(&cluster);
        say(&format!("{end} files: {:.1} MB", peak_mb(&cluster)));
    }
    // The witness gets entries late. One server commits alone only when the witness has them all.
    cluster.await_ok();
    cluster.kill(1);
    cluster.write(0, "last", "alone");
    cluster.assert_prints(0, &["flush", "--timeout", "100s"], 0, &[]);
    let what = format!("peak memory with {file_count} files");
    findings.add_megabytes(&what, peak_mb(&cluster), 30.0, "< 30 MB");
    let own_mb = number(cluster.witness().memory_kb("RssAnon")) * 1024.0 / 1e6;
    let what = "memory in the end, without the pages of the program";
    findings.rows.push(Row::plain(what, format!("{own_mb:.1} MB"), "-"));
}

fn edits(directory: &Path, count: usize) -> Vec<Row> {
    let pair = |name: &str| {
        Cluster::start_on_hosts_in((0..2).map(|it| place(&directory.join(format!("{name}{it}")))))
    };
    let plain = pair("plain");
    let mut witnessed = pair("witnessed");
    witnessed.add_witness();
    let _line = DelayLine::before_last_host(witnessed.network(), DISTANCE);
    let round_trip = round_trip(&witnessed);
    assert!(round_trip >= DISTANCE * 2, "the witness is only {round_trip:?} away");
    witnessed.await_ok();
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..count {
        for (cluster, times) in [&plain, &witnessed].into_iter().zip(&mut times) {
            std::thread::sleep(work::PACE);
            times.push(work::edit(cluster, number, Some(&work::file_content(number, EDIT_BYTES))));
        }
    }
    witnessed.await_ok();
    let [without, with] = times.map(Sample::new);
    let row = |percent, target| {
        let what = format!("edit p{percent}, witness {DISTANCE:?} away (floor: two hosts)");
        Row::times(&what, with.percentile(percent), without.percentile(percent), target)
    };
    vec![row(50, "1 x floor"), row(95, "-")]
}

fn place(root: &Path) -> Place {
    fs::create_dir_all(root).expect("the bench directory");
    Place { root: root.to_owned(), logs: root.to_owned(), launcher: Vec::new() }
}

/// The time in which a server connects to the host of the witness.
fn round_trip(cluster: &Cluster) -> Duration {
    let host = cluster.witness_host();
    let listener = host.within(|| TcpListener::bind((host.address, 0))).expect("a port");
    let address = listener.local_addr().expect("a port");
    let begun = clock::now();
    cluster.host(0).within(|| TcpStream::connect(address)).expect("a host");
    begun.elapsed()
}

fn writes(directory: &Path, length: Duration, findings: &mut Findings) {
    let root = directory.join("witness-disk");
    // Otherwise the kernel fills the tables of a new file system meanwhile.
    let habits = ["-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0"];
    let disk = SmallDisk::mount(&root, 256, &habits);
    let mut cluster = start(directory, "writes", 2);
    cluster.add_witness_in(&Place { logs: directory.to_owned(), ..place(&root) });
    let mut postgres = BusyPostgres::start(&cluster);
    let mut measure =
        |cluster: &Cluster, postgres: &mut BusyPostgres, when: &str, limit, target| {
            let counts = || {
                let entries = cluster.counter(0, "log_last").expect("a status");
                [cluster.witness().bytes_to_disk(), disk.written_bytes(), entries]
            };
            let before = counts();
            std::thread::sleep(length);
            let after = counts();
            postgres.assert_busy();
            let rate = |at: usize| number(after[at] - before[at]) / length.as_secs_f64();
            let daily_mb = |at: usize| rate(at) * 86_400.0 / 1e6;
            findings.add_megabytes(&format!("writes a day, {when}"), daily_mb(0), limit, target);
            findings.rows.extend([
                Row::plain("with the journal of its ext4", format!("{:.1} MB", daily_mb(1)), "-"),
                Row::plain("log entries a second meanwhile", format!("{:.1}", rate(2)), "-"),
            ]);
        };
    cluster.await_ok();
    measure(&cluster, &mut postgres, "both servers up", 50.0, "< 50 MB");
    cluster.await_ok();
    // A takeover would end the load, so the server that fails must not lead.
    let _ = cluster.pickbox(0, &["member", "transfer", "node1"]);
    cluster.await_that("node1 leads", |it| it.leader() == 0);
    cluster.await_ok();
    cluster.kill(1);
    cluster.assert_prints(0, &["flush", "--timeout", "100s"], 0, &[]);
    measure(&cluster, &mut postgres, "one server alone", f64::INFINITY, "about 1000 MB");
}

/// `PostgreSQL` under `pickbox own` on the first node, with a standby on the second, and `pgbench`.
#[derive(Debug)]
struct BusyPostgres {
    /// In the order of their start. The load is the last.
    children: Vec<Child>,
}

impl BusyPostgres {
    fn start(cluster: &Cluster) -> Self {
        let port = free().to_string();
        let log = || {
            let path = cluster.root().join("postgres.log");
            File::options().append(true).create(true).open(path).expect("a log")
        };
        let client = |name: &str, words: &[&str]| {
            let mut command = Command::new(postgres_program(name));
            command.args(["-h", "127.0.0.1", "-p", &port, "-U", "postgres"]).args(words);
            command.env("PGDATABASE", "postgres").stdout(log()).stderr(log());
            command
        };
        let own = |node: usize| {
            let data = cluster.path(node, SERVICE);
            let mut command = cluster.tool(node, &["own", &data.to_string_lossy(), "--no-readers"]);
            command.args(["--", "setpriv"]).args(AS_POSTGRES).arg(postgres_program("postgres"));
            command.args(["-h", "127.0.0.1", "-k", "", "-p", &port, "-D"]).arg(data);
            command.stdout(log()).stderr(log()).spawn().expect("pickbox")
        };
        let data = cluster.path(0, SERVICE);
        succeed(
            Command::new("install").args(["-d", "-m700", "-opostgres", "-gpostgres"]).arg(&data),
        );
        let mut create = Command::new("setpriv");
        create.args(AS_POSTGRES).arg(postgres_program("initdb")).args(["--auth", "trust"]);
        succeed(create.arg(&data).current_dir("/").stdout(log()));
        cluster.await_flushed();
        let mut postgres = Self { children: vec![own(0)] };
        cluster.await_that("PostgreSQL answers", |_| {
            std::thread::sleep(work::PACE);
            client("pg_isready", &["-q"]).status().expect("PostgreSQL").success()
        });
        succeed(&mut client("pgbench", &["--initialize", "--quiet"]));
        postgres.children.push(own(1));
        let load = ["--no-vacuum", "--client", "2", "--time", "86400", "--rate", RATE];
        postgres.children.push(client("pgbench", &load).spawn().expect("pgbench"));
        postgres
    }

    /// `pgbench` ends when it loses its server, and an idle service would make any witness look cheap.
    fn assert_busy(&mut self) {
        let load = self.children.last_mut().expect("pgbench");
        assert_eq!(load.try_wait().expect("a child"), None, "pgbench has ended: see postgres.log");
    }
}

impl Drop for BusyPostgres {
    fn drop(&mut self) {
        for child in self.children.iter_mut().rev() {
            if matches!(child.try_wait(), Ok(None)) {
                // It may end by itself meanwhile.
                let _ = kill_process(Pid::from_child(child), Signal::TERM);
                let _ = child.wait();
            }
        }
    }
}

/// Debian keeps them in a directory for each version, outside `PATH`.
fn postgres_program(name: &str) -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").expect("the package postgresql");
    let newest = versions.flatten().map(|it| it.path()).max().expect("the package postgresql");
    newest.join("bin").join(name)
}

fn succeed(command: &mut Command) {
    assert!(command.status().expect("a program").success(), "{command:?}");
}
