//! One database through a day that a seed draws: its size and modes, its readers, the moves and deaths of its writer, restores,
//! hosts that join, a mirror, and killed daemons. The seed fixes the steps, not their timing.
//!
//! After a successful `flush` and `wait`, a new connection on each host must find every transfer, and so must those that
//! stay open. No commit and no query may fail. At the end, every file that looks like a database must be sound.

mod in_place;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pickbox_support::clock;
use pickbox_types::problem_kind::ProblemKind;
use rustix::process::Signal;

use super::SqliteShell;
use super::accounts::{audit, tables, transfers};
use super::readers::{Findings, Habit, Reader};
use crate::cluster::{Cluster, MirrorProcess, PATIENCE, tool_program};
use crate::raft_sim::Random;

const DIRECTORY: &str = "bank";
const DATABASE: &str = "bank/app.db";
const JOURNAL_MODES: [&str; 6] = ["delete", "truncate", "persist", "wal", "wal", "wal"];
const MEMBERS: usize = 3;
const READERS_MAX: usize = 5;
/// Bytes for each account that make a database large enough to be read in place.
const BALLAST: u64 = 5_000;
/// The daemons say how they read a database only at this level.
const LOG_LEVEL: &str = "--log-level=debug";

/// How often each thing was drawn or found.
pub type Tally = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug)]
enum Step {
    Transfer,
    Check,
    ChangeReader,
    KillWriter,
    MoveWriter,
    FailOver,
    Migrate,
    Restore,
    Join,
    KillDaemon,
    WriteOnMirror,
    RaceFlush,
}

const STEPS: [Step; 21] = {
    use Step::{
        ChangeReader, Check, FailOver, Join, KillDaemon, KillWriter, Migrate, MoveWriter,
        RaceFlush, Restore, Transfer, WriteOnMirror,
    };
    [
        Transfer,
        Transfer,
        Transfer,
        Check,
        Check,
        ChangeReader,
        ChangeReader,
        ChangeReader,
        KillWriter,
        MoveWriter,
        MoveWriter,
        FailOver,
        Migrate,
        Restore,
        Join,
        KillDaemon,
        KillDaemon,
        WriteOnMirror,
        RaceFlush,
        RaceFlush,
        RaceFlush,
    ]
};

/// The fields are dropped in this order, so the programs end before their hosts.
struct Bank<'a> {
    writer: Option<SqliteShell>,
    readers: Vec<Reader>,
    mirror: Option<MirrorProcess>,
    cluster: Cluster,
    random: Random,
    journal_mode: &'static str,
    /// Whether the writer has `locking_mode=EXCLUSIVE`, so that nobody can read on its host.
    is_exclusive: bool,
    /// Whether the database has [`BALLAST`].
    is_large: bool,
    /// The writer's host.
    home: usize,
    transfers: u64,
    /// The index of an earlier check, and the transfers then.
    checked: Option<(String, u64)>,
    findings: Arc<Findings>,
    tally: &'a mut Tally,
    /// The modes and the steps so far.
    story: Vec<String>,
}

impl Drop for Bank<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let readers: Vec<_> = self.readers.iter().map(|it| (it.habit, &it.database)).collect();
            eprintln!("{}\nreaders: {readers:?}", self.story.join(", "));
        }
    }
}

/// Plays so many steps of a seed.
///
/// # Panics
/// When a promise is broken.
pub fn run(seed: u64, steps: usize, tally: &mut Tally) {
    let mut bank = Bank::open(seed, tally);
    for _ in 0..steps {
        let step = bank.random.pick(&STEPS).expect("a step");
        bank.story.push(format!("{step:?} on node{}", bank.home + 1));
        if bank.take(step).is_some() {
            bank.count(&format!("step: {step:?}"));
        }
        let failures = bank.findings.failures.lock().expect("no reader panics").clone();
        assert!(
            failures.is_empty(),
            "seed {seed}, {step:?}: {failures:#?}\n{}",
            bank.cluster.describe()
        );
    }
    bank.close();
}

impl<'a> Bank<'a> {
    fn open(seed: u64, tally: &'a mut Tally) -> Self {
        let mut random = Random::new(seed);
        let journal_mode = random.pick(&JOURNAL_MODES).expect("a mode");
        let (page_bytes, vacuum) = (512 << random.below(8), random.below(3));
        let (is_exclusive, members) = (
            random.per_mille(200),
            if random.per_mille(300) { 1 } else { MEMBERS - random.below(2) },
        );
        let is_large = seed.is_multiple_of(2);
        let cluster = Cluster::start_with(members, &[LOG_LEVEL]);
        fs::create_dir(cluster.path(0, DIRECTORY)).expect("a directory");
        let tables = tables(if is_large { BALLAST } else { 0 });
        let layout =
            format!("pragma page_size={page_bytes}; pragma auto_vacuum={vacuum}; {tables}");
        // Every version has the tables.
        let new = cluster.root().join("new.db");
        assert_eq!(SqliteShell::open(&new).run(&layout), "");
        fs::rename(new, cluster.path(0, DATABASE)).expect("the same file system");
        let mut bank = Self {
            writer: None,
            readers: Vec::new(),
            mirror: None,
            cluster,
            random,
            journal_mode,
            is_exclusive,
            is_large,
            home: 0,
            transfers: 0,
            checked: None,
            findings: Arc::default(),
            tally,
            story: vec![format!(
                "seed {seed}: {journal_mode}, exclusive: {is_exclusive}, large: {is_large}, {layout:.50}"
            )],
        };
        bank.count(&format!(
            "mode: {journal_mode}{}",
            if is_exclusive { ", exclusive" } else { "" }
        ));
        bank.transfer();
        if bank.random.per_mille(600) {
            let mut mirror = MirrorProcess::new(&bank.cluster, "edge", DIRECTORY);
            mirror.start(&[]);
            bank.cluster.await_that("the mirror has begun", |_| {
                mirror.log_text().contains("event=tree_written")
            });
            bank.mirror = Some(mirror);
            bank.count("a mirror");
        }
        bank.check();
        (0..3).for_each(|_| bank.change_reader());
        bank
    }

    fn count(&mut self, what: &str) {
        *self.tally.entry(what.to_owned()).or_default() += 1;
    }

    /// `None` if the step is not possible now.
    fn take(&mut self, step: Step) -> Option<()> {
        let other = (self.home + 1 + self.random.below(MEMBERS - 1)) % self.cluster.count();
        let other = Some(other).filter(|other| *other != self.home);
        match step {
            Step::Transfer => self.transfer(),
            Step::Check => self.check(),
            Step::ChangeReader => self.change_reader(),
            Step::KillWriter => self.kill_writer(),
            Step::MoveWriter => self.move_writer(other?),
            Step::FailOver => self.fail_over(other.filter(|_| self.cluster.count() == MEMBERS)?),
            Step::Migrate => self.migrate(),
            Step::Restore => self.restore(self.checked.clone().filter(|_| other.is_some())?),
            Step::Join => self.join()?,
            Step::KillDaemon => self.kill_daemon(),
            Step::WriteOnMirror => self.write_on_mirror()?,
            Step::RaceFlush => self.race_flush()?,
        }
        Some(())
    }

    fn path(&self, node: usize) -> PathBuf {
        self.cluster.path(node, DATABASE)
    }

    fn mirror_path(&self) -> Option<PathBuf> {
        self.mirror.as_ref().map(|mirror| mirror.folder.join("app.db"))
    }

    fn conflict_copies(&self, node: usize) -> Vec<PathBuf> {
        let is_copy = |name: &str| {
            name.contains(".conflict-") && name.ends_with(|it: char| it.is_ascii_digit())
        };
        let entries =
            fs::read_dir(self.cluster.path(node, DIRECTORY)).expect("a directory").flatten();
        entries
            .filter(|entry| is_copy(&entry.file_name().to_string_lossy()))
            .map(|entry| entry.path())
            .collect()
    }

    /// The database on each host on which it can be read.
    fn readable(&self) -> Vec<PathBuf> {
        let members =
            (0..self.cluster.count()).filter(|node| !self.is_exclusive || *node != self.home);
        members.map(|node| self.path(node)).chain(self.mirror_path()).collect()
    }

    fn write(&mut self, statements: &str) {
        let (path, mode) = (self.path(self.home), self.journal_mode);
        let locking = if self.is_exclusive { "exclusive" } else { "normal" };
        let writer = self.writer.get_or_insert_with(|| {
            let mut shell = SqliteShell::open_with(&path, "mode=rw");
            let modes =
                shell.run(&format!("pragma locking_mode={locking}; pragma journal_mode={mode};"));
            assert_eq!(modes, format!("{locking} {mode}"));
            shell
        });
        assert_eq!(writer.run(statements), "", "{}", self.cluster.describe());
    }

    fn commit(&mut self, count: u64) {
        self.write(&transfers(self.transfers..self.transfers + count));
        self.transfers += count;
    }

    fn checkpoint(&mut self) {
        self.write(".output /dev/null\npragma wal_checkpoint(passive);\n.output");
    }

    fn transfer(&mut self) {
        let count = self.random.between(1, 40);
        self.commit(count);
        if self.random.per_mille(200) {
            self.checkpoint();
        }
        // Versions are taken and placed while the next steps run.
        std::thread::sleep(Duration::from_millis(self.random.between(0, 1_200)));
    }

    fn migrate(&mut self) {
        let change = [
            "create index if not exists by_note on accounts(note);",
            "drop index if exists by_note;",
            "vacuum;",
        ];
        let change = self.random.pick(&change).expect("a change");
        self.write(change);
    }

    fn change_reader(&mut self) {
        if self.readers.len() >= READERS_MAX
            || self.random.per_mille(200) && !self.readers.is_empty()
        {
            self.readers.swap_remove(self.random.below(self.readers.len()));
        }
        let (habit, hosts) = (self.random.pick(&Habit::ALL).expect("a habit"), self.readable());
        if !hosts.is_empty() {
            let database = hosts[self.random.below(hosts.len())].clone();
            self.readers.push(Reader::start(habit, database, &self.findings));
            self.count(&format!("reader: {habit:?}"));
        }
    }

    /// Ends the readers on a host for which `ends` is true.
    fn end_readers(&mut self, node: usize, ends: impl Fn(Habit) -> bool) {
        let path = self.path(node);
        self.readers.retain(|reader| reader.database != path || !ends(reader.habit));
    }

    /// The writer dies in a transaction that has outgrown its cache.
    fn kill_writer(&mut self) {
        // A hot journal is an error for a read-only connection, and only a query rolls it back under an idle one.
        self.end_readers(self.home, |habit| {
            matches!(habit, Habit::ReadOnly | Habit::Idle | Habit::Immutable)
        });
        self.write("pragma cache_size=2; begin immediate; update accounts set balance = 0, note = randomblob(900);");
        self.writer.take().expect("a writer").kill();
    }

    fn kill_daemon(&mut self) {
        self.transfer();
        let victim = self.random.below(self.cluster.count() + usize::from(self.mirror.is_some()));
        if let Some(mirror) = self.mirror.as_mut().filter(|_| victim == self.cluster.count()) {
            mirror.end(Signal::KILL);
            return mirror.start(&[]);
        }
        self.cluster.kill(victim);
        self.transfer();
        self.cluster.restart(victim);
    }

    fn join(&mut self) -> Option<()> {
        let node = (self.cluster.count() < MEMBERS).then(|| self.cluster.prepare_node())?;
        self.cluster.daemon_mut(node).entry.push(LOG_LEVEL.to_owned());
        self.cluster.daemon_mut(node).start();
        self.cluster.await_members();
        self.check();
        Some(())
    }

    /// Runs `pickbox` until it succeeds, since a daemon may just have started. Returns its output.
    fn insist(&self, node: usize, words: &[&str]) -> String {
        let end = clock::now() + PATIENCE;
        loop {
            let (output, code) = self.cluster.pickbox(node, words);
            if code == Some(0) {
                return output;
            }
            assert!(
                clock::now() < end,
                "{words:?} on node{}: {output}\n{}",
                node + 1,
                self.cluster.describe()
            );
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn flush(&mut self) -> String {
        // No version can be taken under that lock.
        self.writer.take_if(|_| self.is_exclusive && self.journal_mode != "wal");
        self.insist(self.home, &["flush", "--timeout", "20"]).trim().to_owned()
    }

    fn check(&mut self) {
        let index = self.flush();
        self.insist(self.home, &["wait", &index, "--all", "--mirrors", "--timeout", "20"]);
        for database in self.readable() {
            assert_eq!(
                audit(&database),
                Ok(self.transfers),
                "{}\n{}",
                database.display(),
                self.cluster.describe()
            );
            self.count("checks after flush and wait");
        }
        let is_seen = |_: &Cluster| self.readers.iter().all(|reader| reader.is_at(self.transfers));
        self.cluster.await_that("open connections see the last transfer", is_seen);
        // A node that is alone keeps no former versions.
        if self.cluster.count() > 1 && (self.checked.is_none() || self.random.per_mille(400)) {
            if self.is_large {
                // The races make so many versions that the history gives some up.
                self.insist(self.home, &["snapshot", "create", &format!("checked-{index}")]);
            }
            self.checked = Some((index, self.transfers));
        }
    }

    fn make_home(&mut self, node: usize) {
        let is_exclusive = self.is_exclusive;
        self.end_readers(node, |_| is_exclusive);
        self.home = node;
    }

    /// The next host commits under the lock, and then goes on writing.
    fn move_writer(&mut self, to: usize) {
        self.writer = None;
        self.flush();
        self.make_home(to);
        self.cluster.await_that("the node has started", |cluster| cluster.status(to).is_some());
        let mut lock = Command::new(tool_program());
        lock.args([
            "lock",
            "--addr",
            &self.cluster.daemon(to).admin_address().to_string(),
            "writer",
            "--",
        ]);
        lock.args(["sqlite3", "-cmd", ".timeout 20000"]).arg(self.path(to));
        let output =
            lock.arg(transfers(self.transfers..self.transfers + 1)).output().expect("pickbox");
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{output:?}\n{}",
            self.cluster.describe()
        );
        self.transfers += 1;
    }

    /// The writer's host dies with commits that it has not sent, and returns after another one has gone on. Either side
    /// may win, and the other one's commits must be in a conflict copy.
    fn fail_over(&mut self, to: usize) {
        self.check();
        let (dead, sent) = (self.home, self.transfers);
        self.cluster.kill(dead);
        self.end_readers(dead, |_| true);
        self.transfer();
        self.kill_writer();
        let unsent = std::mem::replace(&mut self.transfers, sent);
        self.make_home(to);
        self.transfer();
        self.writer = None;
        if self.random.per_mille(500) {
            self.flush();
        }
        self.cluster.restart(dead);
        // The loser keeps its name while it is open, and the version of the other side is no successor.
        self.readers.clear();
        for node in [dead, to] {
            self.insist(node, &["flush", "--timeout", "20"]);
        }
        self.insist(to, &["wait", "--all", "--timeout", "20"]);
        let copies = self.conflict_copies(to);
        let found: Vec<_> = [self.path(to)]
            .iter()
            .chain(&copies)
            .map(|path| audit(path).expect("a sound file"))
            .collect();
        assert!(
            found.contains(&unsent) && found.contains(&self.transfers),
            "{found:?}: {unsent} and {}",
            self.transfers
        );
        for copy in copies {
            fs::remove_file(copy).expect("a conflict copy");
        }
        (self.transfers, self.checked) = (found[0], None);
        self.check();
    }

    /// An older version can reach a host only if its connections would notice that. Otherwise there must be an alarm.
    fn restore(&mut self, (index, transfers): (String, u64)) {
        self.writer = None;
        let now = self.flush();
        self.insist(self.home, &["wait", &now, "--all", "--mirrors", "--timeout", "20"]);
        let (said, code) =
            self.cluster.pickbox(self.home, &["restore", DATABASE, "--at", &format!("@{index}")]);
        let waits = code == Some(1) && said.contains("the changes are committed, but not yet in");
        assert!(code == Some(0) || waits, "{said}\n{}", self.cluster.describe());
        self.transfers = transfers;
        let mut has_alarm = false;
        self.cluster.await_that("the version is placed, or an alarm says why not", |cluster| {
            let kinds = [ProblemKind::DatabaseInUse, ProblemKind::MirrorFailing];
            has_alarm = cluster
                .status(0)
                .is_some_and(|it| it.reasons.iter().any(|it| kinds.contains(&it.kind)));
            has_alarm
                || cluster.pickbox(0, &["wait", "--all", "--mirrors", "--timeout", "1"]).1
                    == Some(0)
        });
        if has_alarm {
            self.readers.retain(|reader| reader.habit == Habit::Short);
            self.count("restores that waited for connections");
        }
        self.check();
    }

    /// A program on the mirror commits. That is moved aside.
    fn write_on_mirror(&mut self) -> Option<()> {
        let path = self.mirror_path()?;
        self.check();
        // A connection would keep its own commit in a database with a rollback journal.
        self.readers.retain(|reader| reader.database != path || self.journal_mode == "wal");
        let mut writer = SqliteShell::open_with(&path, "mode=rw");
        assert_eq!(writer.run(&transfers(self.transfers..self.transfers + 1)), "");
        let _connected = (self.journal_mode == "wal").then_some(writer);
        self.cluster.await_that("the mirror has the cluster's version", |_| {
            audit(&path) == Ok(self.transfers)
        });
        Some(())
    }

    fn close(mut self) {
        self.race_flush();
        self.writer = None;
        self.check();
        self.readers.clear();
        self.count_reads_in_place();
        let failures = self.findings.failures.lock().expect("no reader panics").clone();
        assert!(failures.is_empty(), "{failures:#?}");
        assert_eq!(
            self.conflict_copies(self.home),
            Vec::<PathBuf>::new(),
            "{}",
            self.cluster.describe()
        );
        *self.tally.entry("queries".to_owned()).or_default() +=
            self.findings.reads.load(Ordering::Relaxed);
        let members =
            (0..self.cluster.count()).map(|node| self.cluster.daemon(node).state.join("history"));
        for kept in
            members.chain(self.mirror.as_ref().map(|it| it.state.join("aside"))).collect::<Vec<_>>()
        {
            self.audit_below(&kept);
        }
    }

    /// Audits a copy of each database below a directory.
    fn audit_below(&mut self, directory: &Path) {
        for path in
            fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
        {
            match fs::read(&path) {
                Ok(bytes) if bytes.starts_with(b"SQLite format 3") => {
                    let copy = self.cluster.root().join("kept.db");
                    fs::write(&copy, bytes).expect("a copy");
                    assert_eq!(audit(&copy).err(), None, "{}", path.display());
                    self.count("kept versions");
                }
                Ok(_) => {}
                Err(_) => self.audit_below(&path),
            }
        }
    }
}
