//! The two pipes between a supervisor and its runner: orders go to the runner's input, and its output has the progress.
//!
//! Nobody waits on them. Each record is so short that its write is atomic.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::process::Command;

use crate::machine::Progress;

/// The supervisor's ends.
#[derive(Debug)]
pub(super) struct RunnerLink {
    orders: PipeWriter,
    reports: PipeReader,
    latest: Progress,
}

impl RunnerLink {
    /// Gives the other ends to the command that starts the runner.
    pub(super) fn connect(command: &mut Command) -> io::Result<Self> {
        let (input, orders) = io::pipe()?;
        let (reports, output) = io::pipe()?;
        rustix::io::ioctl_fionbio(&input, true)?;
        rustix::io::ioctl_fionbio(&orders, true)?;
        rustix::io::ioctl_fionbio(&reports, true)?;
        command.stdin(input).stdout(output);
        Ok(Self { orders, reports, latest: Progress::default() })
    }

    /// What the runner has reported last.
    pub(super) fn progress(&mut self) -> Progress {
        let mut record = [0; 6];
        while self.reports.read_exact(&mut record).is_ok() {
            let [has_started, is_in_maintenance, crashes @ ..] = record;
            self.latest = Progress {
                has_started: has_started == 1,
                crashes: u32::from_ne_bytes(crashes),
                is_in_maintenance: is_in_maintenance == 1,
            };
        }
        self.latest
    }

    /// The runner confirms this in its progress.
    pub(super) fn set_maintenance(&mut self, is_on: bool) {
        // It fails only if the runner has ended.
        let _ = self.orders.write(&[is_on.into()]);
    }
}

/// In the runner: reports to the supervisor.
pub(super) fn send_progress(progress: Progress) {
    let flags = [progress.has_started, progress.is_in_maintenance].map(u8::from);
    let record = [flags.as_slice(), &progress.crashes.to_ne_bytes()].concat();
    let _ = rustix::io::write(io::stdout(), &record);
}

/// In the runner: whether the supervisor's next order turns maintenance on or off, if there is an order.
pub(super) fn receive_maintenance() -> Option<bool> {
    let mut order = [0];
    (rustix::io::read(io::stdin(), &mut order) == Ok(1)).then_some(order == [1])
}
