//! Runs a job as a part of the service in whose directory it starts.
//!
//! The supervisor knows the parent of the job by its title and its working directory, and pauses and ends all that
//! descends from it. The parent itself is never stopped: `sudo` and `su` would stop with it, and not continue.

use std::ffi::CStr;
use std::io;
use std::process::Command;
use std::time::Duration;

use pickbox_host::text::output::is_watched;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};

use crate::signals::{FATAL, SignalInbox};

/// The name of the parent in lists of processes.
pub(crate) const TITLE: &CStr = c"pickbox-job";

/// Runs the command, passes signals on, and returns its exit code as a shell reports it. Call it on the main thread.
///
/// # Errors
/// If the command cannot be run.
pub fn run_job(command: &mut Command) -> io::Result<u8> {
    rustix::thread::set_name(TITLE)?;
    set_child_subreaper(Some(getpid()))?;
    let mut signals = SignalInbox::open()?;
    let job = Pid::from_child(&command.spawn()?);
    SignalInbox::block()?;
    loop {
        while let Some((child, status)) = wait(WaitOptions::NOHANG)? {
            if child == job {
                let code = status.exit_status().or(status.terminating_signal().map(|it| 128 + it));
                return Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1));
            }
        }
        for signal in signals.receive(Duration::MAX) {
            match signal {
                // The terminal sends these to the job too.
                Signal::INT | Signal::QUIT if is_watched() => {}
                Signal::TSTP | Signal::TTIN | Signal::TTOU => {
                    kill_process(getpid(), signal)?;
                    SignalInbox::admit(signal)?;
                }
                _ if FATAL.contains(&signal) => _ = kill_process(job, signal),
                _ => {}
            }
        }
    }
}
