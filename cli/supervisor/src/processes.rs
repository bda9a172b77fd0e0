//! Finds and signals the processes of a command.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use pickbox_fs::processes;
use pickbox_support::clock;
use rustix::process::{Pid, RawPid, Signal, kill_process, kill_process_group, test_kill_process};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// The pause between two looks at processes that are ending.
pub(super) const PAUSE: Duration = Duration::from_millis(10);
/// How long a killed process may take to end. It takes longer only if it hangs in the kernel or belongs to another user.
pub(super) const KILLED_MAX: Duration = Duration::from_secs(10);
/// The lowest group of a command. For kill(2), 0 means the caller's group and 1 all processes.
const GROUP_MIN: RawPid = 2;

/// A process, as `proc_pid_stat(5)` describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) pid: RawPid,
    pub(super) parent: RawPid,
    pub(super) group: RawPid,
    pub(super) session: RawPid,
    /// Clock ticks between the boot and its start.
    pub(super) started: u64,
    /// The letter for the state of its first thread.
    state: char,
    pub(super) title: Title,
}

/// What the name of a process says, which its owner can choose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Title {
    /// A command of Pickbox. It may become the next one at any age.
    Tool,
    /// The parent of a [job](crate::job).
    Job,
    Other,
}

/// A process, which is told from a later one with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessId {
    pid: RawPid,
    started: u64,
}

impl ProcessId {
    pub(super) fn is_alive(self) -> bool {
        ProcessStat::of(self.pid).is_some_and(|it| it.id() == self && it.living_thread().is_some())
    }
}

/// Whether the threads of a process can run, from the least active state to the most active.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RunState {
    Ended,
    Stopped,
    Running,
}

impl ProcessStat {
    pub(super) fn of(pid: RawPid) -> Option<Self> {
        Self::parse(pid, &read_kernel_file(format!("/proc/{pid}/stat")).ok()?)
    }

    /// All processes that have not ended.
    pub(super) fn all() -> Vec<Self> {
        let pids = processes::all().map(|it| it.pid.cast_signed());
        pids.filter_map(Self::of).filter(|process| !process.is_zombie()).collect()
    }

    /// The children of a process, their children, and so on.
    pub(super) fn descendants_of(ancestor: Pid) -> Vec<Self> {
        let (mut rest, mut found) = (Self::all(), Vec::new());
        let mut parents = BTreeSet::from([ancestor.as_raw_pid()]);
        while !parents.is_empty() {
            let children: Vec<_> = rest.extract_if(.., |it| parents.contains(&it.parent)).collect();
            parents = children.iter().map(|it| it.pid).collect();
            found.extend(children);
        }
        found
    }

    pub(super) fn id(&self) -> ProcessId {
        ProcessId { pid: self.pid, started: self.started }
    }

    /// Whether it still runs.
    pub(super) fn is_alive(&self) -> bool {
        Self::of(self.pid).is_some_and(|now| now.started == self.started && !now.is_zombie())
    }

    /// Whether a signal had stopped it when it was read.
    pub(super) fn is_suspended(&self) -> bool {
        self.state == 'T'
    }

    /// The present state of its most active thread.
    pub(super) fn run_state(&self) -> RunState {
        let state_of = |thread: Self| match thread.state {
            _ if thread.is_zombie() => RunState::Ended,
            'T' | 't' => RunState::Stopped,
            _ => RunState::Running,
        };
        self.threads().map(state_of).max().unwrap_or(RunState::Ended)
    }

    /// A thread that has not ended. The first one can end before the others.
    pub(super) fn living_thread(&self) -> Option<RawPid> {
        if self.is_zombie() {
            self.threads().find(|it| !it.is_zombie()).map(|it| it.pid)
        } else {
            Some(self.pid)
        }
    }

    /// A text that changes when one of its threads has run. `None` if the kernel does not count that.
    pub(super) fn activity(&self) -> Option<String> {
        let counts: String = self.read_threads("schedstat").map(|(_, line)| line).collect();
        counts.contains(|it| matches!(it, '1'..='9')).then_some(counts)
    }

    /// The time since its start.
    pub(super) fn age(&self) -> Duration {
        let uptime: Duration = clock_gettime(ClockId::Boottime).try_into().unwrap_or_default();
        let started_ms =
            self.started.saturating_mul(1_000) / rustix::param::clock_ticks_per_second().max(1);
        uptime.saturating_sub(Duration::from_millis(started_ms))
    }

    /// Whether this process lacks the permission to signal it.
    pub(super) fn refuses_signals(&self) -> bool {
        Pid::from_raw(self.pid)
            .is_some_and(|pid| test_kill_process(pid) == Err(rustix::io::Errno::PERM))
    }

    /// Sends it a signal, unless it is gone.
    pub(super) fn signal(&self, signal: Signal) {
        let _ = Pid::from_raw(self.pid).map(|pid| kill_process(pid, signal));
    }

    fn is_zombie(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }

    fn threads(&self) -> impl Iterator<Item = Self> {
        self.read_threads("stat").filter_map(|(thread, line)| Self::parse(thread, &line))
    }

    /// Its threads, each with the text of one of its files.
    fn read_threads(&self, file: &str) -> impl Iterator<Item = (RawPid, String)> {
        let entries =
            fs::read_dir(format!("/proc/{}/task", self.pid)).into_iter().flatten().flatten();
        entries.filter_map(move |entry| {
            Some((
                entry.file_name().to_str()?.parse().ok()?,
                read_kernel_file(entry.path().join(file)).ok()?,
            ))
        })
    }

    fn parse(pid: RawPid, line: &str) -> Option<Self> {
        // The name before these fields may contain spaces and parentheses.
        let (head, fields) = line.rsplit_once(')')?;
        let mut fields = fields.split_ascii_whitespace();
        Some(Self {
            pid,
            title: match head.split_once('(')?.1 {
                "pickbox" => Title::Tool,
                name if name.as_bytes() == crate::job::TITLE.to_bytes() => Title::Job,
                _ => Title::Other,
            },
            state: fields.next()?.parse().ok()?,
            parent: fields.next()?.parse().ok()?,
            group: fields.next()?.parse().ok()?,
            session: fields.next()?.parse().ok()?,
            started: fields.nth(15)?.parse().ok()?,
        })
    }
}

/// Reads a file that does not tell its size. `fs::read` would begin with many small reads, which prolong a pause.
pub(super) fn read_kernel_file(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::with_capacity(rustix::param::page_size());
    File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8(bytes)
        .unwrap_or_else(|it| String::from_utf8_lossy(it.as_bytes()).into_owned()))
}

/// Whether a process that blocks this signal has been sent it (`ShdPnd` in `proc_pid_status(5)`).
pub(super) fn is_pending(pid: Pid, signal: i32) -> bool {
    let status =
        fs::read_to_string(format!("/proc/{}/status", pid.as_raw_pid())).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("ShdPnd:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    (1..=64).contains(&signal) && (mask >> (signal - 1)) & 1 == 1
}

/// The process group of a command, and the groups that its descendants made, as `timeout` and shells do.
#[derive(Clone, Debug)]
pub(super) struct ProcessGroups {
    /// The group that the guard leads.
    guard: RawPid,
    others: BTreeSet<RawPid>,
}

impl ProcessGroups {
    /// `command` is the process of the command, which may have become the leader of another group.
    pub(super) fn new(guard: RawPid, command: Option<RawPid>) -> Self {
        Self { guard, others: command.into_iter().filter(|pid| *pid >= GROUP_MIN).collect() }
    }

    /// Signals the guard's group last, because the guard itself may be the caller.
    pub(super) fn signal(&self, signal: Signal) {
        signal_groups(self.others.iter().chain([&self.guard]), signal);
    }

    /// Sends SIGTERM to the groups that are not among `done`, and continues all.
    pub(super) fn terminate_rest(&self, done: Option<&Self>) {
        match done {
            Some(done) => signal_groups(self.others.difference(&done.others), Signal::TERM),
            None => self.signal(Signal::TERM),
        }
        self.signal(Signal::CONT);
    }

    /// Sends SIGTERM, and SIGKILL to what is left after `grace`. Returns whether all processes have ended.
    pub(super) fn end(mut self, grace: Duration) -> bool {
        let start = clock::now();
        let passed = || clock::now().duration_since(start);
        // A descendant is found only as long as its parent lives, or a reaper.
        self.find_members(&ProcessStat::all());
        self.terminate_rest(None);
        while self.find_members(&ProcessStat::all()) && passed() < grace {
            std::thread::sleep(PAUSE.min(grace.saturating_sub(passed())));
        }
        loop {
            self.signal(Signal::KILL);
            let is_gone = !self.find_members(&ProcessStat::all());
            if is_gone || passed() >= grace.saturating_add(KILLED_MAX) {
                return is_gone;
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Forgets the groups that have ended, because their numbers can be given out again.
    pub(super) fn forget_ended(&mut self, all: &[ProcessStat]) {
        self.others.retain(|group| all.iter().any(|it| it.group == *group));
    }

    /// Adds the groups of the members' children. Returns whether there is a member besides the guard.
    pub(super) fn find_members(&mut self, all: &[ProcessStat]) -> bool {
        loop {
            let is_member =
                |it: &&ProcessStat| it.group == self.guard || self.others.contains(&it.group);
            let members: BTreeSet<RawPid> = all.iter().filter(is_member).map(|it| it.pid).collect();
            let children = all.iter().filter(|it| members.contains(&it.parent) && !is_member(it));
            let groups: Vec<RawPid> =
                children.map(|it| it.group).filter(|group| *group >= GROUP_MIN).collect();
            if groups.is_empty() {
                return members.iter().any(|pid| *pid != self.guard);
            }
            self.others.extend(groups);
        }
    }
}

fn signal_groups<'a>(groups: impl Iterator<Item = &'a RawPid>, signal: Signal) {
    for group in groups.copied().filter(|group| *group >= GROUP_MIN).filter_map(Pid::from_raw) {
        // It fails if the group is gone.
        let _ = kill_process_group(group, signal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_cannot_forge_its_fields() {
        let line = "7 (a) Z 1 1 1) S 4 5 6 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 1 0 9876 100 200";
        let expected = ProcessStat {
            pid: 7,
            parent: 4,
            group: 5,
            session: 6,
            started: 9876,
            state: 'S',
            title: Title::Other,
        };
        assert_eq!(ProcessStat::parse(7, line), Some(expected));
        assert_eq!(ProcessStat::parse(7, "7 (a) S 4 5"), None);
    }

    #[test]
    fn groups_of_descendants_belong_to_the_command() {
        let process = |(pid, parent, group)| ProcessStat {
            pid,
            parent,
            group,
            session: 1,
            started: 0,
            state: 'S',
            title: Title::Other,
        };
        let all = [(9, 1, 9), (10, 9, 10), (11, 9, 10), (14, 13, 14), (13, 11, 13), (20, 9, 20)];
        let all = all.map(process);
        let mut groups = ProcessGroups::new(10, None);
        assert!(!groups.find_members(&all[..2]), "the guard alone does not count");
        assert!(groups.find_members(&all));
        assert_eq!(groups.others, BTreeSet::from([13, 14]));
    }
}
