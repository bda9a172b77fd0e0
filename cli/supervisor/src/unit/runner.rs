//! The runner: the process that stands for a unit. It starts the unit, stops it on SIGTERM, and exits when it is down.
//!
//! So the supervisor treats a unit like any command, and never waits for systemd while it keeps the deadline of a lock.

use std::ffi::OsString;
use std::io::{self, PipeReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode};
use std::time::Duration;

use pickbox_host::exit::CliError;
use pickbox_host::systemd::{systemctl, systemctl_command};
use pickbox_host::text::output::say;
use pickbox_raft::clock;
use rustix::process::{Pid, Signal, getppid, kill_process};

use super::course::{Course, PERIOD, RESTARTS_MAX};
use super::gate;
use super::state::{PAUSE_MAX, PAUSE_MIN, UnitState, stop_within};
use crate::machine::Progress;
use crate::signals::SignalInbox;
use crate::stop_order::is_being_stopped;

/// The first argument of the process. The unit and its sockets follow.
const ARGUMENT: &str = "--run-unit";
/// Its name in lists of processes.
const NAME: &str = "pickbox-unit";
/// The longest pause between two readings of an active unit. The end of its main process is noticed sooner.
const ACTIVE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The exit code for a unit that systemd had to kill.
const KILLED: u8 = 137;

/// A unit below a runner.
#[derive(Debug)]
pub struct UnitRunner<'a> {
    pub(super) unit: &'a str,
    pub(super) sockets: Vec<&'a str>,
}

/// The supervisor's end of the runner's output.
#[derive(Debug)]
pub(super) struct ProgressFeed {
    pipe: PipeReader,
    latest: Progress,
}

impl ProgressFeed {
    /// It does not wait.
    pub(super) fn latest(&mut self) -> Progress {
        let mut record = [0; 5];
        while self.pipe.read_exact(&mut record).is_ok() {
            let [has_started, crashes @ ..] = record;
            self.latest =
                Progress { has_started: has_started == 1, crashes: u32::from_ne_bytes(crashes) };
        }
        self.latest
    }

    /// So short a write to a pipe is atomic.
    fn send(progress: Progress) {
        let record =
            [&[progress.has_started.into()], progress.crashes.to_ne_bytes().as_slice()].concat();
        let _ = rustix::io::write(io::stdout(), &record);
    }
}

impl<'a> UnitRunner<'a> {
    /// What starts the runner.
    pub(super) fn command(&self) -> io::Result<(Command, ProgressFeed)> {
        let (pipe, output) = io::pipe()?;
        rustix::io::ioctl_fionbio(&pipe, true)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).args([ARGUMENT, self.unit]).args(&self.sockets).stdout(output);
        Ok((command, ProgressFeed { pipe, latest: Progress::default() }))
    }

    /// The runner that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &'a [OsString]) -> Option<Self> {
        let words: Vec<_> = words.iter().map(|it| it.to_str()).collect::<Option<_>>()?;
        let [ARGUMENT, unit, sockets @ ..] = words.as_slice() else { return None };
        Some(Self { unit, sockets: sockets.to_vec() })
    }

    /// Runs the unit, and returns its exit code.
    ///
    /// # Errors
    /// If `systemctl` cannot be run.
    pub fn serve(&self) -> Result<ExitCode, CliError> {
        let supervisor = getppid();
        // Each `systemctl` inherits the mask, so the signals for the group do not end it.
        let signals = SignalInbox::open().and_then(|it| SignalInbox::block().map(|()| it));
        let mut signals = signals.map_err(CliError::local("Cannot receive signals"))?;
        let units = [self.sockets.as_slice(), &[self.unit]].concat();
        // A failure from an earlier turn would count towards the limit of starts.
        let _ = systemctl(&[&["reset-failed", "--"], units.as_slice()].concat());
        let course = Course::after(&UnitState::read(self.unit).unwrap_or_default());
        let start =
            systemctl_command().args(["start", "--"]).args(&units).stdout(io::stderr()).spawn();
        let mut start = start.map_err(CliError::local("Cannot run systemctl"))?;
        let own_end = self.follow(course, &mut start, &mut signals);
        gate::close(self.unit);
        let _ = start.kill().and_then(|()| start.wait());
        if own_end.is_some() {
            anticipate_stop(supervisor);
        }
        // The supervisor keeps the time.
        stop_within(&units, Duration::MAX)?;
        Ok(own_end.unwrap_or_else(|| self.code_of_stop()).into())
    }

    /// Returns the exit code when the unit has ended or keeps failing, and `None` after a signal.
    fn follow(
        &self,
        mut course: Course,
        start: &mut Child,
        signals: &mut SignalInbox,
    ) -> Option<u8> {
        let (unit, origin) = (self.unit, clock::now());
        let (mut last, mut pause) = (UnitState::default(), PAUSE_MIN);
        loop {
            rest(pause, &last, signals);
            if signals.has_seen_fatal() {
                return None;
            }
            // Until the client has ended, the start may not have reached systemd.
            let started = start.try_wait().ok().flatten();
            let Ok(state) = UnitState::read(unit) else { continue };
            course.note(&state, clock::now().duration_since(origin));
            ProgressFeed::send(course.progress);
            if course.keeps_failing() {
                say(format_args!(
                    "pickbox: {unit} needed {RESTARTS_MAX} restarts within {} s, so another host gets it.",
                    PERIOD.as_secs()
                ));
                return Some(course.failure.unwrap_or(1));
            }
            if let Some(started) = started
                && state.is_down()
                && !state.has_job()
            {
                say(format_args!(
                    "pickbox: {unit} has ended. `systemctl status {unit}` shows why."
                ));
                let has_run = started.success() || course.was_active;
                return Some(state.failure().unwrap_or((!has_run).into()));
            }
            let longest = if state.is_active() { ACTIVE_PAUSE_MAX } else { PAUSE_MAX };
            pause = if state == last { (pause * 2).min(longest) } else { PAUSE_MIN };
            last = state;
        }
    }

    fn code_of_stop(&self) -> u8 {
        if !UnitState::read(self.unit).is_ok_and(|it| it.has_timed_out()) {
            return 0;
        }
        say(format_args!(
            "pickbox: systemd has killed {}, because it timed out. If it needs longer to stop, raise its \
             TimeoutStopSec=, and restart `pickbox own`.",
            self.unit
        ));
        KILLED
    }
}

/// Waits for `pause`, a signal, or the end of the main process.
fn rest(pause: Duration, state: &UnitState, signals: &mut SignalInbox) {
    let until = clock::now() + pause;
    loop {
        signals.receive(PAUSE_MIN);
        if signals.has_seen_fatal() || state.is_outdated() || clock::now() >= until {
            return;
        }
    }
}

/// A shutdown may stop the unit before its supervisor. The early SIGTERM keeps that from counting as a failure.
fn anticipate_stop(supervisor: Option<Pid>) {
    if is_being_stopped() && getppid() == supervisor {
        let _ = supervisor.map(|pid| kill_process(pid, Signal::TERM));
    }
}
