//! The programs that read a bank's database on one host.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use super::SqliteShell;
use super::accounts::{audit, audit_by};

/// How a program reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Habit {
    /// A connection for each request, with pauses.
    Short,
    /// The same, but the next connection is open before the last one is closed.
    Overlapping,
    /// One connection for all requests.
    Pooled,
    /// The same with `mode=ro`. It may keep an old version.
    ReadOnly,
    /// A connection that reads nothing until it ends.
    Idle,
    /// A connection with `immutable=1` that reads once.
    Immutable,
}

impl Habit {
    pub(super) const ALL: [Self; 6] =
        [Self::Short, Self::Overlapping, Self::Pooled, Self::ReadOnly, Self::Idle, Self::Immutable];
}

/// What all readers have found.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) reads: AtomicU64,
    pub(super) failures: Mutex<Vec<String>>,
}

/// A program that reads until it is dropped.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) habit: Habit,
    pub(super) database: PathBuf,
    /// The number of transfers that it found last.
    found: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Reads until `goes_on` says no.
fn read(
    habit: Habit,
    database: &Path,
    note: &dyn Fn(Result<u64, String>),
    goes_on: &dyn Fn(u64) -> bool,
) {
    let query = match habit {
        Habit::ReadOnly => "mode=ro",
        Habit::Immutable => "immutable=1",
        _ => "mode=rw",
    };
    if habit == Habit::Short {
        while goes_on(150) {
            note(audit(database));
        }
        return;
    }
    let mut shell = SqliteShell::open_with(database, query);
    if habit == Habit::Immutable {
        // SQLite promises it nothing once the file changes.
        shell.run("select count(*) from accounts;");
    }
    while goes_on(100) {
        match habit {
            Habit::Idle | Habit::Immutable => continue,
            Habit::Overlapping => shell = SqliteShell::open_with(database, query),
            _ => {}
        }
        note(audit_by(&mut shell));
    }
    if habit == Habit::Idle {
        note(audit_by(&mut shell));
    }
}

impl Reader {
    pub(super) fn start(habit: Habit, database: PathBuf, findings: &Arc<Findings>) -> Self {
        let (found, is_over) =
            (Arc::new(AtomicU64::new(u64::MAX)), Arc::new(AtomicBool::new(false)));
        let shared =
            (Arc::clone(&found), Arc::clone(&is_over), Arc::clone(findings), database.clone());
        let work = move || {
            let (found, is_over, findings, database) = shared;
            let note = |audited| {
                findings.reads.fetch_add(1, Ordering::Relaxed);
                match audited {
                    Ok(transfers) => found.store(transfers, Ordering::Relaxed),
                    Err(why) => {
                        let failure =
                            format!("{habit:?} reader of {}: {why:.300}", database.display());
                        findings.failures.lock().expect("no reader panics").push(failure);
                    }
                }
            };
            read(habit, &database, &note, &|pause_ms| {
                std::thread::sleep(Duration::from_millis(pause_ms));
                !is_over.load(Ordering::Relaxed)
            });
        };
        let thread = Some(std::thread::Builder::new().spawn(work).expect("a thread"));
        Self { habit, database, found, is_over, thread }
    }

    /// Whether it has seen so many transfers, or its habit does not promise that.
    pub(super) fn is_at(&self, transfers: u64) -> bool {
        matches!(self.habit, Habit::ReadOnly | Habit::Idle | Habit::Immutable)
            || self.found.load(Ordering::Relaxed) == transfers
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}
