//! A command in a process group of its own, which does not outlive its deadline or this process.

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, pidfd_open, waitid};
use rustix::time::Timespec;

use crate::guard::{Deadlines, GroupGuard};
use crate::marker::GroupMarker;
use crate::processes::{ProcessGroups, ProcessStat};

/// The time between SIGTERM and SIGKILL when a running command is dropped.
const DROP_GRACE: Duration = Duration::from_secs(1);
/// The pause between two looks at the command on a kernel without `pidfd_open(2)`.
const PAUSE: Duration = Duration::from_millis(5);

/// The process group of one command. Dropping it ends a command that still runs. Processes that a finished command
/// left in the background stay.
#[derive(Debug)]
pub struct CommandGroup {
    guard: GroupGuard,
    command: Option<Child>,
    deadlines: Option<Deadlines>,
    marker: Option<GroupMarker>,
    /// The groups at the last [`Self::survey`].
    surveyed: Option<ProcessGroups>,
}

impl CommandGroup {
    /// Starts the guard of a new group. With a `marker` file, it first ends what is left of the group that used this
    /// file last.
    ///
    /// # Errors
    /// If the former group cannot be ended, the guard cannot be started, or the marker cannot be written.
    pub fn new(marker: Option<&Path>) -> io::Result<Self> {
        Self::with_kill(marker, None)
    }

    /// The same, and the guard starts the shell command `kill` if it has to end the group.
    pub(super) fn with_kill(marker: Option<&Path>, kill: Option<&str>) -> io::Result<Self> {
        marker.map(GroupMarker::end_former).transpose()?;
        let guard = GroupGuard::start(kill)?;
        let marker = marker.map(|path| GroupMarker::write(path, guard.pid().as_raw_pid()));
        Ok(Self {
            marker: marker.transpose()?,
            guard,
            command: None,
            deadlines: None,
            surveyed: None,
        })
    }

    /// Starts the command in the group.
    ///
    /// # Errors
    /// If the group is overdue, or the command cannot be started.
    ///
    /// # Panics
    /// If the group has a command already.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<()> {
        assert!(self.command.is_none(), "a group has one command");
        if self.is_overdue() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let child = command.process_group(self.guard.pid().as_raw_pid()).spawn()?;
        self.guard.order(Some(child.id()), self.deadlines);
        self.command = Some(child);
        Ok(())
    }

    /// Has the group killed at this time, even if this process is stopped. A deadline that has passed stays.
    pub fn set_deadline(&mut self, deadline: Instant) {
        self.set_deadline_with_grace(deadline, Duration::ZERO);
    }

    /// The same, and the group gets SIGTERM `grace` before the deadline.
    pub(crate) fn set_deadline_with_grace(&mut self, deadline: Instant, grace: Duration) {
        let terminate = deadline.checked_sub(grace).unwrap_or(deadline);
        let new = Some(Deadlines { terminate, kill: deadline });
        if new == self.deadlines || self.is_overdue() {
            return;
        }
        self.guard.order(self.command.as_ref().map(Child::id), new);
        // Otherwise the guard may have begun to end the group before the order came.
        if !self.is_overdue() {
            self.deadlines = new;
        }
    }

    /// Whether the time to end the group has come.
    pub(crate) fn is_overdue(&self) -> bool {
        self.deadlines.is_some_and(|it| it.terminate <= clock::now())
    }

    /// Waits until the command has ended, or for `patience`.
    ///
    /// # Errors
    /// If no command was started, or the system cannot wait for it.
    pub fn wait(&mut self, patience: Duration) -> io::Result<Option<ExitStatus>> {
        let start = clock::now();
        loop {
            let now = clock::now();
            let until = |at: Instant| at.saturating_duration_since(now);
            let mut left = patience.saturating_sub(now.duration_since(start));
            let is_last = left.is_zero();
            match self.deadlines.map(|it| (until(it.terminate), until(it.kill))) {
                // The guard does the same, unless somebody has killed it.
                Some((calm, grace)) if calm.is_zero() => self.end(grace),
                Some((calm, _)) => left = left.min(calm),
                None => {}
            }
            let child = self.command.as_mut().ok_or_else(|| io::Error::other("no command runs"))?;
            let status = child.try_wait()?;
            if status.is_some() || is_last {
                return Ok(status);
            }
            let exit = pidfd_open(Pid::from_child(child), PidfdFlags::empty()).ok();
            let mut fds: Vec<_> = exit.iter().map(|fd| PollFd::new(fd, PollFlags::IN)).collect();
            let timeout = Timespec::try_from(if exit.is_some() { left } else { PAUSE }).ok();
            // A signal only makes the loop look again.
            let _ = poll(&mut fds, timeout.as_ref());
        }
    }

    /// Sends SIGTERM to the group, and SIGKILL after `grace`. Returns when it is gone.
    pub fn end(&mut self, grace: Duration) {
        if !self.all_groups().end(grace) {
            // The file stays, so the next run does not start beside this one.
            self.marker = None;
        }
    }

    /// Sends a signal to the group.
    pub fn signal(&self, signal: Signal) {
        self.groups().signal(signal);
    }

    /// Notes the groups of all descendants, which cannot be found once their parents have ended. Returns whether any
    /// process is left.
    pub(super) fn survey(&mut self) -> bool {
        let (groups, all) = (self.all_groups(), ProcessStat::all());
        let groups = self.surveyed.insert(groups);
        groups.forget_ended(&all);
        groups.find_members(&all)
    }

    /// The groups that [`Self::signal`] reaches, and those that a survey has found.
    pub(super) fn all_groups(&self) -> ProcessGroups {
        self.surveyed.clone().unwrap_or_else(|| self.groups())
    }

    /// The signal that has stopped the command since the last call.
    pub(super) fn stopped_by(&self) -> Option<Signal> {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        let status = waitid(WaitId::Pid(self.command_id()?), options).ok()??;
        status.stopping_signal().and_then(Signal::from_named_raw)
    }

    /// The id of the group.
    pub(super) fn id(&self) -> Pid {
        self.guard.pid()
    }

    /// The process of the command.
    pub(super) fn command_id(&self) -> Option<Pid> {
        self.command.as_ref().map(Pid::from_child)
    }

    /// The groups that [`Self::signal`] reaches.
    pub(super) fn groups(&self) -> ProcessGroups {
        ProcessGroups::new(self.id().as_raw_pid(), self.command_id().map(Pid::as_raw_pid))
    }
}

impl Drop for CommandGroup {
    fn drop(&mut self) {
        if self.command.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None))) {
            self.end(DROP_GRACE);
            // This reaps it.
            let _ = self.command.as_mut().map(Child::try_wait);
        }
        if let Some(marker) = &self.marker {
            marker.remove();
        }
    }
}
