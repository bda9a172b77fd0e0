//! Runs a command for as long as a lock is certain to be held.
//!
//! The command has a process group of its own, so that all of it can be ended. For the user it must behave as if it were
//! in the group of this process: signals are passed on, it gets the terminal when it needs it, and both stop together.

use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};

use pickbox_base::text::output::{self, say};
use pickbox_support::clock;
use rustix::process::{Signal, getpgid, getpid, kill_current_process_group, kill_process};

use crate::command_group::CommandGroup;
use crate::guard::kill_command;
use crate::held_lock::HeldLock;
use crate::processes::{PAUSE, ProcessGroups, is_pending};
use crate::signals::{FATAL, SignalInbox};
use crate::terminal::LentTerminal;

/// The longest time between SIGTERM and SIGKILL. It is a tenth of the lock's time.
const GRACE_MAX: Duration = Duration::from_secs(10);
/// The longest time until the guard learns of a renewal.
const TICK_MAX: Duration = Duration::from_millis(250);
/// How long systemd may take to signal all processes of a unit.
const BROADCAST_MAX: Duration = Duration::from_millis(100);

/// How a command under a lock ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockedEnd {
    /// By itself or by a user's signal, while the lock was held.
    Exited(ExitStatus),
    /// It was ended, because the lock was about to expire.
    Killed,
    /// The lock was about to expire before it started.
    NotStarted,
}

/// What may be left of a command when it has ended.
#[derive(Debug)]
pub(crate) enum Leftovers {
    /// The processes that it has put in the background stay.
    Stay,
    /// They get SIGTERM, and `patience` to end. Then the shell command `kill` is run for what is elsewhere.
    End { kill: Option<String>, patience: Duration },
}

/// The time between SIGTERM and SIGKILL under a lock that lasts for `ttl`.
fn grace_of(ttl: Duration) -> Duration {
    (ttl / 10).min(GRACE_MAX)
}

/// Runs a command under a lock that lasts for `ttl` after each renewal. Processes that it puts in the background stay.
///
/// # Errors
/// If the command cannot be started or watched.
pub fn run_while_held(
    command: &mut Command,
    lock: &HeldLock,
    ttl: Duration,
) -> io::Result<LockedEnd> {
    let mut signals = SignalInbox::open()?;
    let mut job = ForegroundJob::new(ttl, Leftovers::Stay)?;
    let mut progress = job.start(command, lock.safe_until());
    loop {
        if let Some(end) = progress.transpose() {
            job.finish(&signals)?;
            return end;
        }
        progress = job.watch(lock.safe_until(), &mut signals);
    }
}

/// The command and this process, which a shell sees as one job.
#[derive(Debug)]
pub(crate) struct ForegroundJob {
    group: CommandGroup,
    grace: Duration,
    leftovers: Leftovers,
    terminal: Option<LentTerminal>,
    /// Whether the command has the terminal while the job is in the foreground.
    wants_terminal: bool,
    /// Whether this process was told to stop, and waits for the command to stop first.
    is_stopping: bool,
    /// The groups that have got SIGTERM. Many programs take a second one as an order to quit without saving.
    terminated: Option<ProcessGroups>,
    /// Since when the command has been gone, but not all of its processes.
    lingering_since: Option<Instant>,
    end: Option<LockedEnd>,
}

impl ForegroundJob {
    /// Starts the guard for a command under a lock that lasts for `ttl`.
    pub(crate) fn new(ttl: Duration, leftovers: Leftovers) -> io::Result<Self> {
        let kill =
            if let Leftovers::End { kill, .. } = &leftovers { kill.as_deref() } else { None };
        Ok(Self {
            group: CommandGroup::with_kill(None, kill)?,
            grace: grace_of(ttl),
            leftovers,
            terminal: LentTerminal::open(),
            // In a pipeline another program may need the terminal, so the command gets it only on demand.
            wants_terminal: io::stdin().is_terminal() && output::is_terminal(),
            is_stopping: false,
            terminated: None,
            lingering_since: None,
            end: None,
        })
    }

    /// Starts the command, which is gone by `deadline`. Returns `None` if it runs.
    pub(crate) fn start(
        &mut self,
        command: &mut Command,
        deadline: Instant,
    ) -> io::Result<Option<LockedEnd>> {
        self.group.set_deadline_with_grace(deadline, self.grace);
        self.lend_terminal();
        let started = self.group.spawn(command);
        SignalInbox::block()?;
        match started {
            Err(_) if self.group.is_overdue() => self.end = Some(LockedEnd::NotStarted),
            other => other?,
        }
        Ok(self.end)
    }

    /// Moves the deadline, and passes signals on for a moment. Returns `None` if it must be called again.
    pub(crate) fn watch(
        &mut self,
        deadline: Instant,
        signals: &mut SignalInbox,
    ) -> io::Result<Option<LockedEnd>> {
        self.group.set_deadline_with_grace(deadline, self.grace);
        let was_overdue = self.group.is_overdue();
        // This ends a group that is overdue.
        let status = self.group.wait(Duration::ZERO)?;
        if was_overdue {
            self.end = Some(LockedEnd::Killed);
        } else if self.group.is_overdue() {
            // The next call ends the group.
        } else if let Some(status) = status
            && !self.awaits_leftovers()
        {
            // A signal that came just before the end explains it.
            signals.receive(Duration::ZERO);
            self.end = Some(LockedEnd::Exited(status));
        } else if let Some(signal) = self.group.stopped_by()
            && !self.may_be_pause(signal)
        {
            self.follow_stop(signal, deadline)?;
        } else {
            self.lend_terminal();
            for signal in signals.receive((self.grace / 4).min(TICK_MAX)) {
                match (signal, &self.leftovers) {
                    (Signal::TERM, Leftovers::End { .. }) => self.pass_on_termination(signals),
                    _ => self.handle(signal),
                }
            }
        }
        Ok(self.end)
    }

    /// The process group of the command.
    pub(crate) fn group(&self) -> &CommandGroup {
        &self.group
    }

    /// When the command gets SIGTERM if it has this deadline.
    pub(crate) fn termination_before(&self, deadline: Instant) -> Instant {
        deadline.checked_sub(self.grace).unwrap_or(deadline)
    }

    /// Whether a service may have got this signal for a cut, which must not suspend the job.
    fn may_be_pause(&self, signal: Signal) -> bool {
        signal == Signal::STOP
            && !self.is_stopping
            && matches!(self.leftovers, Leftovers::End { .. })
    }

    /// Asks the command to stop, once.
    pub(crate) fn terminate(&mut self) {
        if self.terminated.is_none() {
            self.group.survey();
            self.terminated = Some(self.group.groups());
            if self.lingering_since.is_none() {
                self.group.groups().terminate_rest(None);
            }
        }
    }

    fn pass_on_termination(&mut self, signals: &SignalInbox) {
        let until = clock::now() + BROADCAST_MAX.min(self.grace);
        while self.terminated.is_none() && signals.is_terminated_by_init() && clock::now() < until {
            self.group.survey();
            std::thread::sleep(PAUSE);
            // The guard blocks signals, so it shows whether systemd has sent this one to the others too.
            if is_pending(self.group.id(), Signal::TERM.as_raw()) {
                self.terminated = Some(self.group.all_groups());
            }
        }
        self.terminate();
    }

    /// The command has ended. Asks its other processes to stop, and returns whether to wait for them.
    fn awaits_leftovers(&mut self) -> bool {
        let Leftovers::End { patience, .. } = self.leftovers else { return false };
        if !self.group.survey() {
            return false;
        }
        let since = *self.lingering_since.get_or_insert_with(|| {
            self.group.all_groups().terminate_rest(self.terminated.as_ref());
            clock::now()
        });
        // The caller keeps the time of a stop that it has asked for.
        self.terminated.is_some() || clock::now().duration_since(since) < patience
    }

    /// Takes the terminal back, and deals with the leftovers.
    pub(crate) fn finish(mut self, signals: &SignalInbox) -> io::Result<()> {
        if self.take_terminal_back() {
            self.finish_at_terminal(signals);
        }
        if let Leftovers::End { kill, .. } = &self.leftovers {
            let killer = kill.as_deref().map(|script| kill_command(script).spawn()).transpose();
            self.group.end(self.grace);
            // The lock must not be released before it is done.
            let status = killer?.map(|mut killer| killer.wait()).transpose()?;
            // These are the shell's own codes. Others are normal when there is nothing left to end.
            if let Some(126 | 127) = status.and_then(|it| it.code()) {
                say(format_args!(
                    "pickbox: the command of --kill was not found or cannot be executed, so parts of the service may \
                     still run on this host. Stop them, and correct the flag."
                ));
            }
        }
        Ok(())
    }

    fn handle(&mut self, signal: Signal) {
        if is_for_terminal(signal) && (self.take_terminal_back() || self.is_in_foreground()) {
            // Another program of the pipeline needs the terminal.
            self.wants_terminal = false;
            let _ = kill_current_process_group(Signal::CONT);
        } else if is_for_terminal(signal) || signal == Signal::TSTP {
            self.is_stopping = true;
            self.group.signal(Signal::TSTP);
        } else if signal == Signal::WINCH || FATAL.contains(&signal) {
            self.group.signal(signal);
        }
    }

    /// The command has stopped. Gives it the terminal if that is what it lacks, and otherwise stops with it.
    fn follow_stop(&mut self, signal: Signal, deadline: Instant) -> io::Result<()> {
        let had_terminal = self.take_terminal_back();
        let was_asked = std::mem::take(&mut self.is_stopping);
        if is_for_terminal(signal) && self.terminal.is_some() {
            self.wants_terminal = true;
            if !self.is_in_foreground() {
                kill_current_process_group(signal)?;
                SignalInbox::admit(signal)?;
                // Without a shell nothing stops this process, and the command would ask again at once.
                std::thread::sleep(self.grace.min(TICK_MAX) / 4);
            }
        } else if had_terminal || was_asked {
            let left = deadline.saturating_duration_since(clock::now());
            say(format_args!(
                "pickbox: the lock is not renewed while the command is suspended. Continue it within {} s, or it \
                 will be killed.",
                left.saturating_sub(self.grace).as_secs()
            ));
            if had_terminal {
                kill_current_process_group(Signal::TSTP)?;
            } else {
                kill_process(getpid(), Signal::TSTP)?;
            }
            SignalInbox::admit(Signal::TSTP)?;
        } else {
            // Somebody stopped the command alone. It keeps the lock.
            return Ok(());
        }
        if !self.group.is_overdue() {
            self.lend_terminal();
            self.group.signal(Signal::CONT);
        }
        Ok(())
    }

    /// Cleans up after a command that had the terminal. Ctrl-C went to it alone, and the calling script must get it too.
    fn finish_at_terminal(&self, signals: &SignalInbox) {
        match self.end {
            Some(LockedEnd::Exited(status)) if !signals.has_seen_fatal() => {
                // A command that catches the signal exits with 128 more, but so may one that got none. The guard is
                // in its group and blocks signals, so it still has those that the terminal sent.
                let caught = status
                    .code()
                    .map(|code| code - 128)
                    .filter(|it| is_pending(self.group.id(), *it));
                let number = status.signal().or(caught);
                let mut keys = [Signal::INT, Signal::QUIT].into_iter();
                if let Some(signal) = keys.find(|signal| number == Some(signal.as_raw())) {
                    let _ = kill_current_process_group(signal);
                }
            }
            Some(LockedEnd::Killed) => self.terminal.iter().for_each(LentTerminal::reset),
            _ => {}
        }
    }

    fn is_in_foreground(&self) -> bool {
        self.terminal.as_ref().is_some_and(LentTerminal::is_ours)
    }

    fn lend_terminal(&mut self) {
        if let Some(terminal) = self.terminal.as_mut().filter(|_| self.wants_terminal) {
            // The command may have made a group of its own.
            let own = self.group.command_id().and_then(|pid| getpgid(Some(pid)).ok());
            terminal.lend(own.unwrap_or(self.group.id()));
        }
    }

    fn take_terminal_back(&self) -> bool {
        let groups: Vec<_> = self.group.command_id().into_iter().chain([self.group.id()]).collect();
        self.terminal.as_ref().is_some_and(|terminal| terminal.take_back(&groups))
    }
}

/// Whether a signal stops a group that uses the terminal from the background.
fn is_for_terminal(signal: Signal) -> bool {
    signal == Signal::TTIN || signal == Signal::TTOU
}
