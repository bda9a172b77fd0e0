//! Runs the command of `--check` again and again while the service runs, in a thread of its own.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, PipeReader, PipeWriter, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{env, fs};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, TryRecvError, bounded};
use nix::unistd::{Uid, User};
use pickbox_base::exit::CliError;
use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_base::program;
use pickbox_base::text::output::say;
use pickbox_support::clock;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{Mode, fchmod};
use rustix::process::RawPid;
use rustix::time::Timespec;

use crate::command_group::CommandGroup;
use crate::machine::{CheckResult, Time};
use crate::pausing::{DataPlace, Extent, PauseClock};
use crate::processes::read_kernel_file;
use crate::signals::{start_without_signals, with_signals_admitted};

/// The pause between two checks, and the one before the first has passed.
const EVERY: Duration = Duration::from_secs(2);
const AT_START: Duration = Duration::from_millis(500);
/// A check that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two looks at a check that runs.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// So much of the output of a failed check is shown.
const OUTPUT_BYTES_MAX: usize = 500;
/// The capacity of a pipe.
const PIPE_BYTES: usize = 64 << 10;
/// A service works if it uses this much of a core or of the disk within the window. Answering a check takes less.
const WORK_WINDOW: Duration = Duration::from_secs(5);
const WORK_TICKS: u64 = 25;
const WORK_BYTES: u64 = 256 << 10;

/// The variables of this process's account, for a check that would lack them. systemd sets them only for a unit with
/// `User=`, and the clients of databases look for their password below `HOME`.
static ACCOUNT: LazyLock<Vec<(&str, OsString)>> = LazyLock::new(|| {
    let Ok(Some(user)) = User::from_uid(Uid::effective()) else { return Vec::new() };
    let name = OsString::from(user.name);
    vec![("HOME", user.dir.into()), ("USER", name.clone()), ("LOGNAME", name)]
});

/// How a check failed.
#[derive(Debug)]
pub(crate) struct CheckFailure {
    /// Words that follow "the check".
    why: String,
    /// The start of its output, on one line. It stays on this host.
    output: String,
}

impl CheckFailure {
    /// Both, for the admin of this host.
    pub(crate) fn words(&self) -> String {
        if self.output.is_empty() {
            self.why.clone()
        } else {
            format!("{}: {}", self.why, self.output)
        }
    }
}

/// Runs a check once.
pub(crate) fn run_check(script: &str) -> Result<(), CheckFailure> {
    let began = clock::now();
    run_until(script, || clock::now() >= began + TIMEOUT)
}

fn run_until(script: &str, is_over: impl Fn() -> bool) -> Result<(), CheckFailure> {
    let (status, output) = execute(script, is_over).map_err(|error| CheckFailure {
        why: "cannot be run".to_owned(),
        output: error.to_string(),
    })?;
    let why = match status.map(|it| it.code().or(it.signal().map(|signal| 128 + signal))) {
        Some(Some(0)) => return Ok(()),
        Some(code) => format!("fails with exit code {}", code.unwrap_or_default()),
        None => format!("does not end within {} s", TIMEOUT.as_secs()),
    };
    Err(CheckFailure { why, output })
}

/// The status unless its time was over, and the output. No process of it is left.
fn execute(script: &str, is_over: impl Fn() -> bool) -> io::Result<(Option<ExitStatus>, String)> {
    let (mut output, writer) = Output::open()?;
    let mut command = program("/bin/sh");
    command.args(["-c", script]).stdout(writer.try_clone()?).stderr(writer);
    command.envs(ACCOUNT.iter().filter(|(name, _)| env::var_os(name).is_none()).cloned());
    let mut group = CommandGroup::new(None)?;
    with_signals_admitted(|| group.spawn(&mut command))?;
    // It holds the writing end of the pipe.
    drop(command);
    let mut status = None;
    while status.is_none() && !is_over() {
        let is_open = output.read(LOOK_EVERY);
        status = group.wait(if is_open { Duration::ZERO } else { LOOK_EVERY })?;
    }
    group.signal(rustix::process::Signal::KILL);
    group.wait(TIMEOUT)?;
    output.read(Duration::ZERO);
    Ok((status, output.line()))
}

/// The start of what a check prints. The rest is read and dropped, so the check neither blocks nor fails for it.
struct Output {
    pipe: PipeReader,
    kept: Vec<u8>,
}

impl Output {
    fn open() -> io::Result<(Self, PipeWriter)> {
        let (pipe, writer) = io::pipe()?;
        // A check that changes its user may open `/dev/stderr`.
        fchmod(&writer, Mode::from_raw_mode(0o622))?;
        Ok((Self { pipe, kept: Vec::new() }, writer))
    }

    /// Reads once, if anything comes within `patience`. Returns whether more can come.
    fn read(&mut self, patience: Duration) -> bool {
        let timeout = Timespec::try_from(patience).unwrap_or_default();
        if poll(&mut [PollFd::new(&self.pipe, PollFlags::IN)], Some(&timeout)) != Ok(1) {
            return true;
        }
        let mut buffer = vec![0; PIPE_BYTES];
        let count = self.pipe.read(&mut buffer).unwrap_or(0);
        buffer.truncate(count.min(OUTPUT_BYTES_MAX - self.kept.len()));
        self.kept.extend(buffer);
        count > 0
    }

    fn line(&self) -> String {
        String::from_utf8_lossy(&self.kept).replace(char::is_control, " ").trim().to_owned()
    }
}

/// What the checks of one start have found: the latest result, and when the service last worked.
type Findings = Arc<Mutex<(Option<CheckResult>, Time)>>;

/// The checks of one start. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct Checker {
    findings: Findings,
    _alive: Sender<()>,
}

/// What is checked.
pub(crate) struct CheckedService {
    pub(crate) script: String,
    /// The file from which the commands on this host learn how the check fails.
    pub(crate) report: Option<PathBuf>,
    pub(crate) extent: Extent,
    pub(crate) place: Option<DataPlace>,
    pub(crate) pauses: PauseClock,
    /// The moment from which the machine counts time.
    pub(crate) origin: Instant,
}

impl Checker {
    pub(crate) fn start(service: CheckedService) -> Result<Self, CliError> {
        let ((alive, ended), findings) = (bounded(0), Findings::default());
        let shared = Arc::clone(&findings);
        start_without_signals("check", move || service.run(&ended, &shared))?;
        Ok(Self { findings, _alive: alive })
    }

    /// The latest result, and when the service last worked.
    pub(crate) fn findings(&self) -> (Option<CheckResult>, Time) {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl CheckedService {
    fn run(self, ended: &Receiver<()>, findings: &Findings) {
        let (mut pause, mut meter) = (LOOK_EVERY, WorkMeter::default());
        let (mut has_passed, mut said) = (false, None);
        let first = clock::now();
        let has_ended = || ended.try_recv() == Err(TryRecvError::Disconnected);
        while ended.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let (began, before) = (clock::now(), self.pauses.total());
            let paused = || self.pauses.total().saturating_sub(before);
            let result = run_until(&self.script, || {
                has_ended() || clock::now() >= began + TIMEOUT + paused()
            });
            let now = clock::now();
            let is_starting = !has_passed && result.is_err() && now < first + TIMEOUT;
            pause = if is_starting { AT_START } else { EVERY };
            // The command may have a timeout of its own, which the pause has used up.
            if has_ended() || result.is_err() && paused() * 2 > now.duration_since(began) {
                continue;
            }
            has_passed |= result.is_ok();
            let has_worked = result.is_err() && meter.has_worked(now, || self.usage());
            let failure = result.err();
            let why = failure.as_ref().map(|it| it.why.clone());
            if !is_starting {
                self.report(failure.as_ref());
            }
            if !is_starting && why != said {
                let words = failure.map_or("passes".to_owned(), |it| it.words());
                say(format_args!("pickbox: the check {}.", words.trim_end_matches('.')));
                said.clone_from(&why);
            }
            let mut findings = findings.lock().unwrap_or_else(PoisonError::into_inner);
            findings.0 =
                Some(CheckResult { began: began.duration_since(self.origin), failure: why });
            if has_worked {
                findings.1 = now.duration_since(self.origin);
            }
        }
    }

    /// The report only adds to messages, so it may fail.
    fn report(&self, failure: Option<&CheckFailure>) {
        let Some(path) = &self.report else { return };
        let _ = match failure.map(|it| format!("its check {}", it.words())) {
            Some(text) => files::replace(path, text.as_bytes(), PRIVATE_FILE),
            None => fs::remove_file(path),
        };
    }

    fn usage(&self) -> BTreeMap<RawPid, Usage> {
        let processes = self.extent.clone().current().own_processes(self.place.as_ref());
        processes.iter().filter_map(|it| Some((it.pid, Usage::of(it.pid)?))).collect()
    }
}

/// What a process has used since its start.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    ticks: u64,
    bytes: u64,
}

impl Usage {
    /// From `proc_pid_stat(5)` and `proc_pid_io(5)`.
    fn of(pid: RawPid) -> Option<Self> {
        let stat = read_kernel_file(format!("/proc/{pid}/stat")).ok()?;
        let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        let io = read_kernel_file(format!("/proc/{pid}/io")).unwrap_or_default();
        let counts = io
            .lines()
            .filter_map(|it| it.strip_prefix("read_bytes: ").or(it.strip_prefix("write_bytes: ")));
        let number = |text: &str| text.parse::<u64>().unwrap_or(0);
        Some(Self { ticks: times.map(number).sum(), bytes: counts.map(number).sum() })
    }
}

/// Tells a service that recovers from one that waits for ever.
#[derive(Debug, Default)]
struct WorkMeter {
    last: Option<(Instant, BTreeMap<RawPid, Usage>)>,
}

impl WorkMeter {
    fn has_worked(&mut self, now: Instant, read: impl FnOnce() -> BTreeMap<RawPid, Usage>) -> bool {
        if self.last.as_ref().is_some_and(|(at, _)| now < *at + WORK_WINDOW) {
            return false;
        }
        let (present, mut used) = (read(), Usage::default());
        let former = self.last.take().map_or_default(|(_, it)| it);
        for (pid, usage) in &present {
            let before = former.get(pid).copied().unwrap_or_default();
            used.ticks += usage.ticks.saturating_sub(before.ticks);
            used.bytes += usage.bytes.saturating_sub(before.bytes);
        }
        self.last = Some((now, present));
        used.ticks >= WORK_TICKS || used.bytes >= WORK_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn only_the_start_of_a_long_output_is_kept_and_the_rest_can_be_written() {
        let (mut output, mut writer) = Output::open().unwrap();
        writer.write_all(b"denied\n").unwrap();
        for _ in 0..1_000 {
            writer.write_all(&[b'x'; 300]).unwrap();
            assert!(output.read(Duration::ZERO));
        }
        assert_eq!(output.kept.len(), OUTPUT_BYTES_MAX);
        assert!(output.line().starts_with("denied xx"));
    }

    #[test]
    fn only_what_was_used_since_the_last_look_is_work() {
        let (mut meter, start) = (WorkMeter::default(), clock::now());
        let looks = [(0, 900, 0), (1, 901, 0), (2, 930, 0), (3, 930, 1 << 20), (4, 931, 1 << 20)];
        let found = looks.map(|(window, ticks, bytes)| {
            meter.has_worked(start + WORK_WINDOW * window, || [(7, Usage { ticks, bytes })].into())
        });
        assert_eq!(found, [true, false, true, true, false]);
    }
}
