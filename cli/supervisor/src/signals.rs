//! Receives the signals that are meant for a command, without changing what the command inherits.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, io};

use nix::sys::signal::{SigSet, SigmaskHow};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use pickbox_base::exit::CliError;
use pickbox_base::threads::start_detached;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{RawPid, Signal};
use rustix::time::Timespec;
use signal_hook::flag;

/// The signals that would end this process.
pub(super) const FATAL: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];
/// Asks the parent of a [job](crate::job) to have it spared. Every other process ignores this signal by default.
pub(super) const SPARE_JOB: Signal = Signal::URG;
/// That one, and those of job control and of the terminal.
const OTHERS: [Signal; 7] = [
    SPARE_JOB,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
    Signal::CONT,
    Signal::CHILD,
    Signal::WINCH,
];

/// The signals that this process has received. They are blocked and read from a descriptor, but only after the start of
/// the command, which would inherit the mask. Until then, handlers note the fatal ones.
#[derive(Debug)]
pub(crate) struct SignalInbox {
    descriptor: SignalFd,
    noted: Vec<(Signal, Arc<AtomicBool>)>,
    /// Lets the fatal signals end this process again.
    is_closed: Arc<AtomicBool>,
    former_mask: SigSet,
    has_seen_fatal: bool,
    is_terminated: bool,
    /// Who has sent the first SIGTERM, if that is known.
    terminator: Option<u32>,
    /// Who has sent [`SPARE_JOB`].
    spare_requests: BTreeSet<RawPid>,
}

impl SignalInbox {
    /// Call it before the command starts.
    pub(crate) fn open() -> io::Result<Self> {
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let descriptor = SignalFd::with_flags(&all(), flags)?;
        let (is_closed, ignored) = (Arc::new(AtomicBool::new(false)), ignored());
        let mut noted = Vec::new();
        // With a handler, the command would not inherit that a signal is ignored, as under `nohup`.
        for signal in FATAL.into_iter().filter(|it| ignored & (1 << (it.as_raw() - 1)) == 0) {
            let has_come = Arc::new(AtomicBool::new(false));
            flag::register(signal.as_raw(), Arc::clone(&has_come))?;
            flag::register_conditional_default(signal.as_raw(), Arc::clone(&is_closed))?;
            noted.push((signal, has_come));
        }
        let former_mask = SigSet::thread_get_mask()?;
        Ok(Self {
            descriptor,
            noted,
            is_closed,
            former_mask,
            has_seen_fatal: false,
            is_terminated: false,
            terminator: None,
            spare_requests: BTreeSet::new(),
        })
    }

    /// Call it when the command has started.
    pub(super) fn block() -> io::Result<()> {
        Ok(all().thread_block()?)
    }

    /// Call it before another command starts.
    pub(crate) fn unblock(&self) -> io::Result<()> {
        Ok(self.former_mask.thread_set_mask()?)
    }

    /// Waits up to `patience` for signals.
    pub(super) fn receive(&mut self, patience: Duration) -> Vec<Signal> {
        let noted =
            self.noted.iter().filter(|(_, has_come)| has_come.swap(false, Ordering::AcqRel));
        let mut signals: Vec<Signal> = noted.map(|(signal, _)| *signal).collect();
        if signals.is_empty() {
            let mut fds = [PollFd::new(&self.descriptor, PollFlags::IN)];
            let _ = poll(&mut fds, Timespec::try_from(patience).ok().as_ref());
        }
        while let Ok(Some(info)) = self.descriptor.read_signal() {
            let signal = i32::try_from(info.ssi_signo).ok().and_then(Signal::from_named_raw);
            if signal == Some(Signal::TERM) {
                self.terminator.get_or_insert(info.ssi_pid);
            }
            if signal == Some(SPARE_JOB) {
                self.spare_requests.insert(info.ssi_pid.cast_signed());
            }
            signals.extend(signal);
        }
        self.has_seen_fatal |= signals.iter().any(|signal| FATAL.contains(signal));
        self.is_terminated |= signals.contains(&Signal::TERM) || signals.contains(&Signal::INT);
        signals
    }

    /// Takes the senders of the [`SPARE_JOB`] signals that were received.
    pub(super) fn take_spare_requests(&mut self) -> BTreeSet<RawPid> {
        std::mem::take(&mut self.spare_requests)
    }

    /// Waits up to `patience` while no command runs.
    pub(crate) fn rest(&mut self, patience: Duration) {
        self.receive(patience);
        self.receive(Duration::ZERO);
    }

    /// Whether somebody has tried to end this process.
    pub(crate) fn has_seen_fatal(&self) -> bool {
        self.has_seen_fatal
    }

    /// Whether that was SIGTERM or SIGINT.
    pub(crate) fn is_terminated(&self) -> bool {
        self.is_terminated
    }

    /// Whether SIGTERM has come since the start of the command.
    pub(super) fn has_seen_sigterm(&self) -> bool {
        self.terminator.is_some()
    }

    /// Whether SIGTERM came from process 1. By default, systemd sends it to all processes of a unit.
    pub(super) fn is_terminated_by_init(&self) -> bool {
        self.terminator == Some(1)
    }

    /// The command has survived the other signals, so they were not meant to end anything.
    pub(crate) fn forget_reloads(&mut self) {
        self.has_seen_fatal = self.is_terminated;
    }

    /// Lets a pending stop signal take effect. Returns when this process is continued, or at once if no shell could
    /// continue it.
    pub(super) fn admit(stop: Signal) -> io::Result<()> {
        let mask = set_of(&[stop]).thread_swap_mask(SigmaskHow::SIG_UNBLOCK)?;
        Ok(mask.thread_set_mask()?)
    }
}

impl Drop for SignalInbox {
    fn drop(&mut self) {
        let _ = self.former_mask.thread_set_mask();
        // `timeout` sends its signal twice. The second one must not keep this process from finishing.
        self.is_closed.store(!self.has_seen_fatal, Ordering::Release);
    }
}

/// Starts a thread that nobody joins, and that leaves all signals to the main thread.
///
/// # Errors
/// If the system refuses another thread.
pub fn start_without_signals(
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> Result<(), CliError> {
    let started = with_signals_blocked(|| start_detached(name, body));
    started.map_err(CliError::local("Cannot start a thread"))
}

/// Starts a thread or a process that inherits a mask of all signals, and so is safe from its first instruction on.
pub(super) fn with_signals_blocked<T>(start: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let started = start();
    mask.thread_set_mask()?;
    started
}

/// Starts a process without blocked signals, from a thread that blocks them. Meanwhile the handlers note the fatal ones.
pub(super) fn with_signals_admitted<T>(start: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mask = SigSet::empty().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let started = start();
    mask.thread_set_mask()?;
    started
}

fn all() -> SigSet {
    set_of(&FATAL) | set_of(&OTHERS)
}

fn set_of(signals: &[Signal]) -> SigSet {
    signals.iter().filter_map(|it| nix::sys::signal::Signal::try_from(it.as_raw()).ok()).collect()
}

/// The ignored signals: bit 0 stands for signal 1 (`proc_pid_status(5)`).
fn ignored() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bits = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    bits.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0)
}
