//! The controlling terminal, which only one process group at a time may read.

use std::fs::File;

use rustix::process::{Pid, getpgrp, test_kill_process_group};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp};

/// The terminal of this process, which it lends to the group of a command. SIGTTOU must be blocked to take it back.
#[derive(Debug)]
pub(super) struct LentTerminal {
    file: File,
    /// Its modes before it was first lent.
    modes: Option<Termios>,
}

impl LentTerminal {
    /// `None` if this process has no terminal.
    pub(super) fn open() -> Option<Self> {
        Some(Self { file: File::open("/dev/tty").ok()?, modes: None })
    }

    /// Whether the group of this process is in the foreground.
    pub(super) fn is_ours(&self) -> bool {
        tcgetpgrp(&self.file) == Ok(getpgrp())
    }

    /// Puts a group in the foreground, if that of this process is there.
    pub(super) fn lend(&mut self, group: Pid) {
        if self.is_ours() {
            self.modes = self.modes.take().or_else(|| tcgetattr(&self.file).ok());
            // It fails only if the terminal has hung up or the group is gone.
            let _ = tcsetpgrp(&self.file, group);
        }
    }

    /// Takes the terminal back from one of these groups, or from one that is gone, but not from the user's shell.
    /// Returns whether it did.
    pub(super) fn take_back(&self, groups: &[Pid]) -> bool {
        let is_borrower = |now: Pid| {
            groups.contains(&now) || test_kill_process_group(now) == Err(rustix::io::Errno::SRCH)
        };
        self.modes.is_some()
            && tcgetpgrp(&self.file).is_ok_and(is_borrower)
            && tcsetpgrp(&self.file, getpgrp()).is_ok()
    }

    /// Undoes what a command that was killed did to the modes.
    pub(super) fn reset(&self) {
        if let Some(modes) = &self.modes {
            let _ = tcsetattr(&self.file, OptionalActions::Now, modes);
        }
    }
}
