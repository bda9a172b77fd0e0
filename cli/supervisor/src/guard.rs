//! The guard: a process that leads the process group of a command, and ends that group when its owner cannot.
//!
//! The owner sends deadlines through a pipe. The guard acts when one passes, as it does if the owner is stopped, or
//! when the pipe closes because the owner has died. It blocks all signals, so those for the group do not disturb it.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::SigSet;
use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, RawPid, getpgrp, getpid};
use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::processes::ProcessGroups;
use crate::signals::with_signals_blocked;

/// The only argument of the process.
const ARGUMENT: &str = "--guard-process-group";
/// Its name in lists of processes.
const NAME: &str = "pickbox-guard";
/// The variable that has the [kill command](kill_command).
const KILL_COMMAND: &str = "PICKBOX_GUARD_KILL";
/// The longest time between SIGTERM and SIGKILL after the owner has died.
const ORPHAN_GRACE: Duration = Duration::from_secs(1);

/// When a group is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Deadlines {
    /// The time of SIGTERM.
    pub(super) terminate: Instant,
    /// The time of SIGKILL.
    pub(super) kill: Instant,
}

/// A message to the guard. Its times are in milliseconds of [`shared_clock`], so that a delay does not extend them.
#[derive(Clone, Copy, Debug)]
struct GuardOrder {
    /// The process of the command; 0 before its start.
    command: u64,
    terminate_ms: u64,
    kill_ms: u64,
}

impl GuardOrder {
    const NONE: Self = Self { command: 0, terminate_ms: u64::MAX, kill_ms: u64::MAX };
    const BYTES: usize = 24;

    fn to_bytes(self) -> Vec<u8> {
        [self.command, self.terminate_ms, self.kill_ms].map(u64::to_ne_bytes).concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let ([command, terminate_ms, kill_ms], _) = bytes.as_chunks::<8>() else { return None };
        let [command, terminate_ms, kill_ms] =
            [*command, *terminate_ms, *kill_ms].map(u64::from_ne_bytes);
        Some(Self { command, terminate_ms, kill_ms })
    }
}

/// The owner's side of a guard. Dropping it ends the guard alone.
#[derive(Debug)]
pub(super) struct GroupGuard {
    /// It is reaped last: until then no other group can get its number.
    process: Child,
    orders: File,
}

impl GroupGuard {
    /// Starts a guard in a new process group. When it has to end the group, it also starts the shell command `kill`.
    pub(super) fn start(kill: Option<&str>) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        // A guard that is stopped must not block its owner.
        rustix::io::ioctl_fionbio(&writer, true)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(ARGUMENT).process_group(0).current_dir("/");
        command.env_remove(KILL_COMMAND).envs(kill.map(|script| (KILL_COMMAND, script)));
        command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        let process = with_signals_blocked(|| command.spawn())?;
        Ok(Self { process, orders: OwnedFd::from(writer).into() })
    }

    /// The id of the guard and of its group.
    pub(super) fn pid(&self) -> Pid {
        Pid::from_child(&self.process)
    }

    /// Replaces the last order.
    pub(super) fn order(&mut self, command: Option<u32>, deadlines: Option<Deadlines>) {
        // In this sequence, a delay between the two readings makes the deadlines earlier.
        let shared = shared_clock();
        let now = clock::now();
        let in_ms = |at: Instant| {
            let at = shared.saturating_add(at.saturating_duration_since(now));
            u64::try_from(at.as_millis()).unwrap_or(u64::MAX)
        };
        let order = GuardOrder {
            command: command.unwrap_or(0).into(),
            // Not before the owner considers the group overdue, in spite of rounding.
            terminate_ms: deadlines.map_or(u64::MAX, |it| in_ms(it.terminate).saturating_add(2)),
            kill_ms: deadlines.map_or(u64::MAX, |it| in_ms(it.kill)),
        };
        // If the guard was killed, the owner is left to keep the deadlines.
        let _ = self.orders.write_all(&order.to_bytes());
    }
}

impl Drop for GroupGuard {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Whether this process was started as a guard.
#[must_use]
pub fn is_asked_for(words: &[OsString]) -> bool {
    matches!(words, [word] if word == ARGUMENT)
}

/// Guards the group of this process. It ends with the group.
pub fn serve() -> ExitCode {
    let input = io::stdin();
    if getpgrp() != getpid() || input.is_terminal() || SigSet::all().thread_block().is_err() {
        return ExitCode::FAILURE;
    }
    let left = |until_ms| Duration::from_millis(until_ms).saturating_sub(shared_clock());
    let mut order = GuardOrder::NONE;
    let grace = loop {
        let patience = left(order.terminate_ms);
        let timeout = Timespec::try_from(patience).ok();
        let mut fds = [PollFd::new(&input, PollFlags::IN)];
        if poll(&mut fds, timeout.as_ref()).unwrap_or(0) > 0 {
            let mut bytes = [0_u8; GuardOrder::BYTES];
            let is_whole = rustix::io::read(&input, &mut bytes) == Ok(GuardOrder::BYTES);
            let Some(next) = GuardOrder::from_bytes(&bytes).filter(|_| is_whole) else {
                let grace = Duration::from_millis(order.kill_ms.saturating_sub(order.terminate_ms));
                break grace.min(ORPHAN_GRACE).min(left(order.kill_ms));
            };
            order = next;
        } else if patience.is_zero() {
            break left(order.kill_ms);
        }
    };
    if let Ok(script) = std::env::var(KILL_COMMAND) {
        let _ = kill_command(&script).spawn();
    }
    ProcessGroups::new(getpid().as_raw_pid(), RawPid::try_from(order.command).ok()).end(grace);
    ExitCode::FAILURE
}

/// The command that ends what a group has started outside itself, such as a container. It outlives the group.
pub(super) fn kill_command(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).env_remove("NOTIFY_SOCKET").process_group(0).current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// The clock of [`Instant`], as a number that means the same in another process.
pub(super) fn shared_clock() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}
