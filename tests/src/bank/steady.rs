//! Bank transfers in SQLite databases, one in each journal mode, with readers on the other nodes while daemons are killed.
//!
//! The writers run on the first node, without a pause and without a busy timeout. They must get no error and lose no
//! transfer. Each copy that a reader opens must pass `integrity_check` and have all the money.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use pickbox_raft::clock;

use crate::cluster::Cluster;

const MODES: [&str; 2] = ["delete", "wal"];
const ACCOUNTS: u64 = 1_000;
const FIRST_BALANCE: u64 = 1_000;
const TRANSFERS_PER_BATCH: u64 = 100;
const BATCHES_PER_CONNECTION: u64 = 50;
const READ_PAUSE: Duration = Duration::from_millis(100);
const END_OF_ANSWER: &str = "end-of-answer";

/// A connection of the program `sqlite3` that stays open until it is dropped.
#[derive(Debug)]
pub struct SqliteShell {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl SqliteShell {
    /// Starts the program.
    #[must_use]
    pub fn open(database: &Path) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec sqlite3 -batch "$0" 2>&1"#]).arg(database);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("sh");
        Self { output: BufReader::new(child.stdout.take().expect("a pipe")), child }
    }

    /// Runs statements, and returns their output and errors with a space between the lines.
    pub fn run(&mut self, statements: &str) -> String {
        let input = self.child.stdin.as_mut().expect("a pipe");
        writeln!(input, "{statements}\n.print {END_OF_ANSWER}").expect("sqlite3 runs");
        let lines = (&mut self.output).lines().map_while(Result::ok);
        lines.take_while(|line| line != END_OF_ANSWER).collect::<Vec<_>>().join(" ")
    }

    /// Ends the program without warning.
    pub fn kill(mut self) {
        self.child.kill().expect("sqlite3 runs");
    }
}

impl Drop for SqliteShell {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.child.wait();
    }
}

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

/// The number of transfers in a database; otherwise what is wrong with it.
fn audit(database: &Path) -> Result<u64, String> {
    let answer = SqliteShell::open(database).run(
        ".timeout 20000\nbegin; pragma integrity_check; select sum(balance) from accounts; \
         select transfers from progress; commit;",
    );
    let transfers = answer.strip_prefix(&format!("ok {} ", ACCOUNTS * FIRST_BALANCE));
    transfers.and_then(|it| it.parse().ok()).ok_or(format!("{}: {answer}", database.display()))
}

impl Ledger {
    fn create(cluster: &Cluster, mode: &'static str) -> Self {
        let name = format!("bank-{mode}.db");
        let answer = SqliteShell::open(&cluster.path(0, &name)).run(&format!(
            "pragma journal_mode={mode}; begin; create table progress as select 0 transfers; \
             create table accounts(id integer primary key, balance, note); \
             create index by_balance on accounts(balance); \
             with recursive c(id) as (select 0 union all select id + 1 from c limit {ACCOUNTS}) \
             insert into accounts select id, {FIRST_BALANCE}, randomblob(400) from c; commit;"
        ));
        assert_eq!(answer, mode);
        let read = (0..cluster.count()).map(|_| AtomicU64::new(0)).collect();
        let counts = Mutex::new(BankCounts { mode, ..BankCounts::default() });
        Self { name, counts, batches: Mutex::default(), read }
    }

    fn write(&self, database: &Path, is_over: &AtomicBool) {
        let (mut shell, mut done) = (SqliteShell::open(database), 0);
        while !is_over.load(Ordering::Relaxed) {
            let transfers = (done..done + TRANSFERS_PER_BATCH).map(|number| {
                let (from, to) = (number * 7_919 % ACCOUNTS, number * 104_729 / 7 % ACCOUNTS);
                let (amount, note) = (number % 97, 100 + number % 701);
                format!(
                    "begin; update accounts set balance = balance - {amount}, note = \
                     randomblob({note}) where id = {from}; update accounts set balance = balance \
                     + {amount} where id = {to}; update progress set transfers = transfers + 1; \
                     commit;"
                )
            });
            let batch = transfers.collect::<Vec<_>>().join("\n");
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
