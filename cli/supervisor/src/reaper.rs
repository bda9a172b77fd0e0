//! The reaper: the parent of a command, which adopts the processes that the command detaches.
//!
//! A daemon leaves its session, and its parent exits. Below a subreaper (`PR_SET_CHILD_SUBREAPER(2const)`) it still
//! descends from a member of the command's group, so the guard finds it. The owner cannot be that subreaper, because
//! the daemon must be found after the owner was killed too.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_support::clock;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpgrp, getpid, getppid, kill_process,
    kill_process_group, set_child_subreaper, wait,
};

use crate::processes::{KILLED_MAX, PAUSE, ProcessStat};
use crate::signals::{FATAL, SignalInbox};

/// The first argument of the process. The grace in milliseconds and the command follow.
const ARGUMENT: &str = "--reap-command";
/// Its name in lists of processes.
pub(crate) const NAME: &str = "pickbox-reaper";
/// After a signal the owner keeps the time and reports a timeout, so the reaper waits this much longer.
const OWNER_FIRST: Duration = Duration::from_secs(5);

/// A command below a reaper.
#[derive(Debug)]
pub struct Reaper<'a> {
    /// The time between SIGTERM and SIGKILL for what the command leaves behind.
    pub(crate) grace: Duration,
    /// The program of the command.
    pub(crate) program: &'a OsString,
    /// Its arguments.
    pub(crate) arguments: &'a [OsString],
}

impl<'a> Reaper<'a> {
    /// What starts the reaper. It exits as a shell would report the command, once all descendants have ended.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(ARGUMENT).arg(self.grace.as_millis().to_string());
        command.arg(self.program).args(self.arguments);
        command
    }

    /// The reaper that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &'a [OsString]) -> Option<Self> {
        let [first, grace, program, arguments @ ..] = words else { return None };
        let grace = Duration::from_millis(grace.to_str()?.parse().ok()?);
        (first == ARGUMENT).then_some(Self { grace, program, arguments })
    }

    /// Runs the command in the group of this process.
    ///
    /// # Errors
    /// If the command cannot be run.
    pub fn serve(&self) -> Result<ExitCode, CliError> {
        let failure = CliError::local(format!("Cannot run {}", self.program.display()));
        let status = self.run().map_err(failure)?;
        let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
        Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1).into())
    }

    fn run(&self) -> io::Result<WaitStatus> {
        set_child_subreaper(Some(getpid()))?;
        let mut signals = SignalInbox::open()?;
        let command = Pid::from_child(&Command::new(self.program).args(self.arguments).spawn()?);
        SignalInbox::block()?;
        let status = supervise(command, &mut signals)?;
        let left = ProcessStat::descendants_of(getpid());
        if !signals.has_seen_fatal() && left.iter().any(|it| it.group != getpgrp().as_raw_pid()) {
            say(format_args!(
                "pickbox: {} has ended, so the processes that it detached are stopped. A service must stay in the \
                 foreground.",
                self.program.display()
            ));
        }
        for process in left {
            let is_in_reach = [getpgrp(), command].map(Pid::as_raw_pid).contains(&process.group);
            let has_got_it = is_broadcast(&signals) || (is_in_reach && signals.has_seen_sigterm());
            if !has_got_it {
                process.signal(Signal::TERM);
            }
            process.signal(Signal::CONT);
        }
        let extra = if signals.is_terminated() { OWNER_FIRST } else { Duration::ZERO };
        await_descendants(self.grace + extra).map(|()| status)
    }
}

fn await_descendants(grace: Duration) -> io::Result<()> {
    let kill_at = clock::now() + grace;
    // It fails when no child is left.
    while let Ok(ended) = wait(WaitOptions::NOHANG) {
        if ended.is_some() {
            continue;
        }
        if clock::now() >= kill_at + KILLED_MAX {
            return Err(io::Error::other("a process that it left behind cannot be killed"));
        }
        if clock::now() >= kill_at {
            for process in ProcessStat::descendants_of(getpid()) {
                process.signal(Signal::KILL);
            }
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Whether systemd has sent SIGTERM to all processes. In a container, process 1 may be the owner instead.
fn is_broadcast(signals: &SignalInbox) -> bool {
    signals.is_terminated_by_init() && getppid() != Some(Pid::INIT)
}

/// Reaps children until the command has ended. To the owner, this process stands for the command.
fn supervise(command: Pid, signals: &mut SignalInbox) -> io::Result<WaitStatus> {
    // These may have reached the group before the command was in it.
    for signal in signals.receive(Duration::ZERO).into_iter().filter(|it| FATAL.contains(it)) {
        let _ = kill_process(command, signal);
    }
    loop {
        while let Some((child, status)) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED)? {
            match status.stopping_signal().and_then(Signal::from_named_raw) {
                _ if child != command => {}
                // Whoever has stopped the command alone would not continue this process.
                Some(Signal::STOP) => {}
                Some(stop) => {
                    kill_process(getpid(), stop)?;
                    SignalInbox::admit(stop)?;
                }
                None => {
                    signals.receive(Duration::ZERO);
                    return Ok(status);
                }
            }
        }
        for signal in signals.receive(Duration::MAX).into_iter().filter(|it| *it != Signal::CHILD) {
            if signal == Signal::TERM && is_broadcast(signals) {
                continue;
            }
            // It fails unless the command has made a group of its own, which has missed the signal.
            let _ = kill_process_group(command, signal);
        }
    }
}
