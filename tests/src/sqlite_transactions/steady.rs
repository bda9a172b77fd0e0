//! Bank transfers in SQLite databases, one in each journal mode, with readers on the other nodes while daemons are killed.
//!
//! The writers run on the first node, without a pause and without a busy timeout. They must get no error and lose no
//! transfer. Each copy that a reader opens must pass `integrity_check` and have all the money.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use pickbox_support::clock;

use super::SqliteShell;
use super::accounts::{audit, tables, transfers};
use crate::cluster::Cluster;

const MODES: [&str; 2] = ["delete", "wal"];
const TRANSFERS_PER_BATCH: u64 = 100;
const BATCHES_PER_CONNECTION: u64 = 50;
const READ_PAUSE: Duration = Duration::from_millis(100);

/// What happened to one database.
#[derive(Clone, Debug, Default)]
pub struct BankCounts {
    /// The journal mode.
    pub mode: &'static str,
    /// Transfers that the writer committed.
    pub transfers: u64,
    /// Copies that readers checked.
    pub reads: u64,
    /// How often a reader found a newer copy than before.
    pub versions: u64,
    /// The longest time for which a copy lacked a transfer.
    pub greatest_age: Duration,
    /// Errors of the writer, and copies that were not sound.
    pub failures: Vec<String>,
}

/// One database and what is known about it.
struct Ledger {
    name: String,
    counts: Mutex<BankCounts>,
    /// The number of transfers after each batch, and when that began.
    batches: Mutex<Vec<(u64, Instant)>>,
    /// For each node, the number of transfers in the copy that was read last.
    read: Vec<AtomicU64>,
}

fn locked<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().expect("no thread panics with it")
}

impl Ledger {
    fn create(cluster: &Cluster, mode: &'static str) -> Self {
        let name = format!("bank-{mode}.db");
        let script = format!("pragma journal_mode={mode}; {}", tables(0));
        let answer = SqliteShell::open(&cluster.path(0, &name)).run(&script);
        assert_eq!(answer, mode);
        let read = (0..cluster.count()).map(|_| AtomicU64::new(0)).collect();
        let counts = Mutex::new(BankCounts { mode, ..BankCounts::default() });
        Self { name, counts, batches: Mutex::default(), read }
    }

    fn write(&self, database: &Path, is_over: &AtomicBool) {
        let (mut shell, mut done) = (SqliteShell::open(database), 0);
        while !is_over.load(Ordering::Relaxed) {
            let batch = transfers(done..done + TRANSFERS_PER_BATCH);
            done += TRANSFERS_PER_BATCH;
            locked(&self.batches).push((done, clock::now()));
            let answer = shell.run(&format!("{batch}\nselect transfers from progress;"));
            locked(&self.counts).transfers = done;
            if answer != done.to_string() {
                return locked(&self.counts)
                    .failures
                    .push(format!("after {done} transfers: {answer}"));
            }
            if done.is_multiple_of(TRANSFERS_PER_BATCH * BATCHES_PER_CONNECTION) {
                drop(shell);
                shell = SqliteShell::open(database);
            }
        }
    }

    fn read(&self, node: usize, database: &Path, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            let (now, audited) = (clock::now(), audit(database));
            let mut counts = locked(&self.counts);
            counts.reads += 1;
            match audited {
                Err(failure) => return counts.failures.push(failure),
                Ok(transfers) => {
                    let before = self.read[node].swap(transfers, Ordering::Relaxed);
                    if transfers < before {
                        counts.failures.push(format!("{before} transfers became {transfers}"));
                    }
                    counts.versions += u64::from(transfers > before);
                    let batches = locked(&self.batches);
                    let lacking = batches.get(batches.partition_point(|it| it.0 <= transfers));
                    let age = lacking.map(|(_, began)| now.saturating_duration_since(*began));
                    counts.greatest_age = counts.greatest_age.max(age.unwrap_or_default());
                }
            }
            drop(counts);
            std::thread::sleep(READ_PAUSE);
        }
    }

    /// Whether each reader has seen more than these transfers. A failure ends the wait too.
    fn has_spread(&self, transfers: u64) -> bool {
        self.read.iter().skip(1).all(|read| read.load(Ordering::Relaxed) > transfers)
            || !locked(&self.counts).failures.is_empty()
    }
}

/// Ends the threads, also after a panic.
struct EndOnDrop<'a>(&'a AtomicBool);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Kills one daemon after the other, each once at least and for this long at least. After each restart, a newer
/// transfer must reach all readers. Returns the number of kills, and the counts for each journal mode.
#[must_use]
pub fn run(cluster: &mut Cluster, least: Duration) -> (usize, Vec<BankCounts>) {
    let ledgers = MODES.map(|mode| Ledger::create(cluster, mode));
    let folders: Vec<PathBuf> = (0..cluster.count()).map(|it| cluster.folder(it).into()).collect();
    let all_have = |ledger: &Ledger| {
        let (path, transfers) =
            (|it: &PathBuf| it.join(&ledger.name), locked(&ledger.counts).transfers);
        folders.iter().map(path).all(|path| path.exists() && audit(&path) == Ok(transfers))
    };
    cluster.await_that("the databases are everywhere", |_| ledgers.iter().all(all_have));
    let (is_over, end, mut kills) = (&AtomicBool::new(false), clock::now() + least, 0);
    std::thread::scope(|scope| {
        let _end = EndOnDrop(is_over);
        for (ledger, (node, folder)) in
            ledgers.iter().flat_map(|it| std::iter::repeat(it).zip(folders.iter().enumerate()))
        {
            scope.spawn(move || match (node, folder.join(&ledger.name)) {
                (0, database) => ledger.write(&database, is_over),
                (_, database) => ledger.read(node, &database, is_over),
            });
        }
        while kills < folders.len() || clock::now() < end {
            // Each kill meets the daemon at another step.
            let part = u32::try_from(kills * 37 % 100).unwrap_or_default();
            std::thread::sleep((least / 60).min(Duration::from_secs(10)) * part / 100);
            cluster.kill(kills % folders.len());
            cluster.restart(kills % folders.len());
            kills += 1;
            for (ledger, done) in ledgers.each_ref().map(|it| (it, locked(&it.counts).transfers)) {
                cluster.await_that("a new transfer is everywhere", |_| ledger.has_spread(done));
            }
        }
    });
    let counts: Vec<_> = ledgers.iter().map(|ledger| locked(&ledger.counts).clone()).collect();
    if counts.iter().all(|counts| counts.failures.is_empty()) {
        cluster.await_that("all transfers are everywhere", |_| ledgers.iter().all(all_have));
        let names = cluster.await_converged().into_keys().collect::<Vec<_>>();
        assert_eq!(names, ledgers.map(|it| it.name.into_bytes()), "no other file is left");
    }
    (kills, counts)
}
