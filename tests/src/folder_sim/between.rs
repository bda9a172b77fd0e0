//! What happens between two system calls of a daemon: users act, calls fail, the daemon dies.

use std::collections::VecDeque;
use std::sync::{Mutex, Weak};

use pickbox_fs::simulated::{Call, FileSystem};

use super::UserChange;
use super::people::{People, Shared, lock};
use super::services::Workload;
use super::tally::Tally;
use crate::raft_sim::Random;

/// Calls of a story.
const CALLS_MAX: usize = 40;
/// Deeds between the calls of one host. Each causes more calls, so without a limit some runs would never end.
const DEEDS_MAX: u64 = 1_500;

/// What happens before calls of the daemon.
#[derive(Debug)]
pub(super) struct Between {
    random: Random,
    people: Shared<People>,
    fs: FileSystem,
    /// The daemon dies after so many calls.
    pub(super) dies_in: Option<u64>,
    /// A user makes this change after so many calls.
    pub(super) acts_in: Option<(u64, UserChange)>,
    /// The last call that was made before it died.
    pub(super) killed_after: String,
    /// Of a thousand calls, before so many a user acts.
    pub(super) users: u64,
    /// Of a thousand calls, so many are refused.
    pub(super) refusals: u64,
    /// Whether the administrator has paused the daemon.
    pub(super) is_paused: bool,
    /// A call with which the daemon changed its folder during a pause.
    pub(super) changed_in_pause: Option<String>,
    /// The store of a service that runs on this host.
    pub(super) workload: Weak<Mutex<Workload>>,
    pub(super) calls: u64,
    pub(super) deeds: u64,
    pub(super) tally: Tally,
    /// The last calls.
    pub(super) last: VecDeque<String>,
}

impl Between {
    pub(super) fn new(fs: FileSystem, people: Shared<People>, seed: u64) -> Self {
        Self {
            random: Random::new(seed ^ 0x5eed),
            people,
            fs,
            dies_in: None,
            acts_in: None,
            killed_after: String::new(),
            users: 0,
            refusals: 0,
            is_paused: false,
            changed_in_pause: None,
            workload: Weak::new(),
            calls: 0,
            deeds: 0,
            tally: Tally::default(),
            last: VecDeque::new(),
        }
    }

    pub(super) fn call(&mut self, call: &Call) -> Result<(), rustix::io::Errno> {
        self.calls += 1;
        if self.last.len() >= CALLS_MAX {
            self.last.pop_front();
        }
        self.last.push_back(format!("{} {}", call.what, call.path));
        let changes = matches!(call.what, "exchange" | "rename" | "unlinkat" | "rmdir" | "mkdirat");
        if self.is_paused && changes && call.path.starts_with("folder/") {
            self.changed_in_pause = self.last.back().cloned();
        }
        if let Some(left) = &mut self.dies_in {
            if *left == 0 {
                self.dies_in = None;
                self.killed_after = self.last.iter().nth_back(1).cloned().unwrap_or_default();
                self.tally.note("an end at some call");
                let last: Vec<_> = self.last.iter().rev().take(4).collect();
                lock(&self.people).story.push(format!("  killed before the first of {last:?}"));
                self.fs.kill();
                return Ok(());
            }
            *left -= 1;
        }
        match &mut self.acts_in {
            Some((0, change)) => {
                let change = *change;
                self.acts_in = None;
                change(&self.fs)?;
            }
            Some((left, _)) => *left -= 1,
            None => {}
        }
        if call.what == "rename" && call.path.starts_with("state/staging/") {
            self.bring_again();
        }
        if self.random.per_mille(self.users) && self.deeds < DEEDS_MAX {
            self.deeds += 1;
            let mut people = lock(&self.people);
            people.story.push(format!("  in between, before {} {}:", call.what, call.path));
            people.act();
        }
        if let Some(workload) = self.workload.upgrade() {
            lock(&workload).before_call(call, &mut self.tally);
        }
        lock(&self.people).observe(call);
        let may_fail = call.path.starts_with("folder/")
            && matches!(call.what, "openat2" | "exchange" | "rename" | "unlinkat" | "fchmod");
        if may_fail && self.random.per_mille(self.refusals) {
            self.tally.note("a call refused");
            return Err(rustix::io::Errno::ACCESS);
        }
        // Not the mark of the folder itself: a daemon that cannot read it refuses to start.
        let is_entry = call.path.strip_prefix("folder/").is_some_and(|rest| !rest.is_empty());
        let reads_attributes = is_entry && matches!(call.what, "listxattr" | "getxattr");
        if reads_attributes && self.random.per_mille(4 * self.refusals) {
            self.tally.note("a read of attributes fails");
            return Err(rustix::io::Errno::IO);
        }
        let fails = match call.what {
            "statx" => is_entry && self.random.per_mille(self.refusals),
            "getdents64" => {
                call.path.starts_with("folder/") && self.random.per_mille(2 * self.refusals)
            }
            _ => false,
        };
        if fails {
            self.tally.note(if call.what == "statx" { "a look fails" } else { "a listing fails" });
            lock(&self.people).story.push(format!("  {} {} fails", call.what, call.path));
            return Err(rustix::io::Errno::IO);
        }
        Ok(())
    }

    /// The content worker may bring contents that are there already: equal files take their places.
    fn bring_again(&mut self) {
        let half = "state/staging/w.again";
        for name in self.fs.names("state/staging").unwrap_or_default() {
            let path = format!("state/staging/{name}");
            let Ok(bytes) = self.fs.read(&path) else { continue };
            if !name.starts_with("c.") || self.random.per_mille(500) {
                continue;
            }
            let made = self.fs.write(half, &bytes).and_then(|()| self.fs.set_mode(half, 0o600));
            if made.and_then(|()| self.fs.rename(half, &path)).is_ok() {
                self.tally.note("an equal content is brought");
            }
        }
    }
}
