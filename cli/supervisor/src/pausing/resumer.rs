//! The resumer: a process that ends a pause when its time is over, or when the supervisor has died.
//!
//! It is not part of the guard, which may be killed together with the supervisor. It has a process group of its own,
//! blocks all signals, and has a name that `pkill -f pickbox` does not match.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, RawPid, Signal, kill_process};
use rustix::time::Timespec;

use super::freezer::Freezer;
use crate::guard::shared_clock;
use crate::processes::ProcessStat;
use crate::signals::with_signals_blocked;

/// The only argument of the process.
const ARGUMENT: &str = "--end-pauses";
/// Its name in lists of processes.
const NAME: &str = "service-resumer";
/// An overdue pause is ended this often, because a supervisor that was suspended may still take the step that it has
/// announced.
const AGAIN: Duration = Duration::from_secs(1);

/// What undoes one step of a pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Release {
    Thaw(Freezer),
    Continue(RawPid),
}

impl Release {
    /// Undoes the last step first.
    pub(super) fn perform_all(releases: &[Self]) {
        for release in releases.iter().rev() {
            match release {
                Self::Thaw(freezer) => freezer.thaw(),
                Self::Continue(pid) => {
                    _ = Pid::from_raw(*pid).map(|pid| kill_process(pid, Signal::CONT));
                }
            }
        }
    }
}

/// A line to the resumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Notice {
    /// A pause begins, and may last until this time of [`shared_clock`].
    Begin(Duration),
    Owe(Release),
    End,
}

impl Notice {
    pub(super) fn begin(until: Instant) -> Self {
        Self::Begin(shared_clock() + until.saturating_duration_since(clock::now()))
    }

    /// So short a write to a pipe is atomic. The name of a cgroup cannot contain a newline.
    pub(super) fn send(&self, resumer: &mut dyn Write) -> io::Result<()> {
        let line = match self {
            Self::Begin(until) => format!("begin {}\n", until.as_micros()),
            Self::Owe(Release::Thaw(freezer)) => format!("thaw {}\n", freezer.switch.display()),
            Self::Owe(Release::Continue(pid)) => format!("continue {pid}\n"),
            Self::End => "end pause\n".to_owned(),
        };
        resumer.write_all(line.as_bytes())
    }

    fn parse(line: &str) -> Option<Self> {
        Some(match line.strip_suffix('\n')?.split_once(' ')? {
            ("begin", until) => Self::Begin(Duration::from_micros(until.parse().ok()?)),
            ("thaw", switch) => Self::Owe(Release::Thaw(Freezer { switch: switch.into() })),
            ("continue", pid) => {
                Self::Owe(Release::Continue(pid.parse().ok().filter(|it| *it > 0)?))
            }
            ("end", _) => Self::End,
            _ => return None,
        })
    }
}

/// The supervisor's side of a resumer. Dropping it ends the process.
#[derive(Debug)]
pub(super) struct Resumer {
    process: Child,
    pub(super) notices: PipeWriter,
}

impl Resumer {
    pub(super) fn start() -> io::Result<Self> {
        let (reader, notices) = io::pipe()?;
        // A resumer that is stopped must not block the supervisor.
        rustix::io::ioctl_fionbio(&notices, true)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg(ARGUMENT).process_group(0).current_dir("/");
        command.stdin(reader).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { process: with_signals_blocked(|| command.spawn())?, notices })
    }

    /// Whether nobody has killed or stopped it.
    pub(super) fn is_at_work(&self) -> bool {
        ProcessStat::of(Pid::from_child(&self.process).as_raw_pid())
            .is_some_and(|it| it.is_alive() && !it.is_suspended())
    }
}

impl Drop for Resumer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Whether this process was started as a resumer.
#[must_use]
pub fn is_asked_for(words: &[OsString]) -> bool {
    matches!(words, [word] if word == ARGUMENT)
}

/// Follows the pauses of the supervisor, until that has ended.
pub fn serve() -> ExitCode {
    let Ok(input) = io::stdin().as_fd().try_clone_to_owned() else { return ExitCode::FAILURE };
    let mut input = BufReader::new(PipeReader::from(input));
    let (mut until, mut owed) = (None::<Duration>, Vec::new());
    loop {
        let timeout =
            until.and_then(|it| Timespec::try_from(it.saturating_sub(shared_clock())).ok());
        let mut fds = [PollFd::new(input.get_ref(), PollFlags::IN)];
        if input.buffer().is_empty() && poll(&mut fds, timeout.as_ref()).unwrap_or(0) == 0 {
            Release::perform_all(&owed);
            until = until.and(Some(shared_clock() + AGAIN));
            continue;
        }
        let mut line = String::new();
        match input.read_line(&mut line).ok().and_then(|_| Notice::parse(&line)) {
            Some(Notice::Begin(time)) => (until, owed) = (Some(time), Vec::new()),
            Some(Notice::Owe(release)) => owed.push(release),
            Some(Notice::End) => (until, owed) = (None, Vec::new()),
            None => break,
        }
    }
    Release::perform_all(&owed);
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_whole_line_is_a_notice(time: u64, pid in 1..RawPid::MAX, path in "[^\n]*") {
            let [thaw, go_on] = [Release::Thaw(Freezer { switch: path.into() }), Release::Continue(pid)].map(Notice::Owe);
            for notice in [Notice::Begin(Duration::from_micros(time)), thaw, go_on, Notice::End] {
                let mut line = Vec::new();
                notice.send(&mut line).unwrap();
                let line = String::from_utf8(line).unwrap();
                prop_assert_eq!(Notice::parse(&line), Some(notice));
                prop_assert_eq!(Notice::parse(line.trim_end()), None);
            }
        }
    }
}
