//! Runs a job as a part of the service in whose directory it starts.
//!
//! The supervisor knows the parent of the job by its title and its working directory, and pauses and ends all that
//! descends from it. The parent itself is never stopped: `sudo` and `su` would stop with it, and not continue.
//!
//! A job may stop its own service, as a cold backup does. The command for that finds the parent as a [`CallingJob`], and
//! has it put its title aside until that command has ended. This works with supervisors of earlier releases too.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pickbox_base::text::output::is_watched;
use pickbox_support::clock;
use pickbox_types::name::RelPath;
use rustix::process::{
    Pid, Signal, WaitOptions, geteuid, getpid, kill_process, set_child_subreaper, wait,
};

use crate::pausing::{DataPlace, Extent};
use crate::processes::{PAUSE, ProcessId, ProcessStat, Title};
use crate::service::JOB_GRACE;
use crate::signals::{FATAL, SPARE_JOB, SignalInbox};

/// The name of the parent in lists of processes.
pub(crate) const TITLE: &CStr = c"pickbox-job";
/// Its name while the job is spared. A supervisor keeps looking at a process with this name.
const SPARED_TITLE: &CStr = c"pickbox";
/// How long a parent may take to put its title aside. One of 0.6.0 never does.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// How many directories are examined to find one of the job's user.
const LOOKS_MAX: usize = 10_000;

/// Runs the command, passes signals on, and returns its exit code as a shell reports it. Call it on the main thread.
///
/// # Errors
/// If the command cannot be run.
pub fn run_job(command: &mut Command) -> io::Result<u8> {
    rustix::thread::set_name(TITLE)?;
    set_child_subreaper(Some(getpid()))?;
    let mut signals = SignalInbox::open()?;
    stand_in_own_directory(command);
    let job = Pid::from_child(&command.spawn()?);
    SignalInbox::block()?;
    let mut stoppers: Vec<ProcessId> = Vec::new();
    loop {
        while let Some((child, status)) = wait(WaitOptions::NOHANG)? {
            if child == job {
                let code = status.exit_status().or(status.terminating_signal().map(|it| 128 + it));
                return Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1));
            }
        }
        let patience = if stoppers.is_empty() { Duration::MAX } else { PAUSE };
        for signal in signals.receive(patience) {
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
        let senders = signals.take_spare_requests().into_iter().filter_map(ProcessStat::of);
        stoppers.extend(senders.map(|it| it.id()));
        // However that command ends, the job is a part of the service again afterwards.
        stoppers.retain(|it| it.is_alive());
        rustix::thread::set_name(if stoppers.is_empty() { TITLE } else { SPARED_TITLE })?;
    }
}

/// Moves this process to a directory that its user owns, if there is one at or below the working directory. The command
/// still starts in the working directory.
///
/// The supervisor takes the job of another user than root only from such a directory. A web server's account often owns
/// `uploads`, but not the top of the site.
fn stand_in_own_directory(command: &mut Command) {
    let user = geteuid();
    if !user.is_root()
        && let Ok(here) = std::env::current_dir()
        && let Some(own) = highest_directory_of(user.as_raw(), &here)
        && std::env::set_current_dir(own).is_ok()
    {
        command.current_dir(here);
    }
}

/// The directory of a user that is nearest to `top`, among the first [`LOOKS_MAX`]. Symlinks are not followed.
fn highest_directory_of(uid: u32, top: &Path) -> Option<PathBuf> {
    let mut waiting = VecDeque::from([top.to_owned()]);
    for _ in 0..LOOKS_MAX {
        let directory = waiting.pop_front()?;
        if directory.metadata().is_ok_and(|it| it.uid() == uid) {
            return Some(directory);
        }
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let below = entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()));
        waiting.extend(below.map(|it| it.path()));
    }
    None
}

/// The job of a service that this process belongs to.
#[derive(Debug)]
pub struct CallingJob {
    /// More than one if a job has called `pickbox once` itself.
    parents: Vec<ProcessStat>,
}

impl CallingJob {
    /// `None` if this process is in no job of the service that has this directory. `folder` is asked for the top of the
    /// folder only if the process is in any job.
    #[must_use]
    pub fn find(directory: &RelPath, folder: impl FnOnce() -> Option<PathBuf>) -> Option<Self> {
        let own = getpid().as_raw_pid();
        let line = std::iter::successors(ProcessStat::of(own), |it| ProcessStat::of(it.parent));
        let mut parents: Vec<_> = line.filter(|it| it.title == Title::Job).collect();
        if parents.is_empty() {
            return None;
        }
        let place = DataPlace::find(&folder()?, directory)?;
        parents.retain(|parent| {
            // After `runuser`, this process may not look at its ancestors. It has usually inherited their directory.
            let is_inside = place.has_as_directory(parent.pid);
            is_inside.or_else(|| place.has_as_directory(own)) == Some(true)
        });
        (!parents.is_empty()).then_some(Self { parents })
    }

    /// Takes the job out of its service until this process ends. Returns whether that has worked.
    #[must_use]
    pub fn spare(&self) -> bool {
        if self.parents.iter().any(ProcessStat::refuses_signals) {
            return false;
        }
        let until = clock::now() + ANSWER_MAX;
        let has_title = |parent: &&ProcessStat| {
            ProcessStat::of(parent.pid).is_some_and(|now| now.title == Title::Job)
        };
        while let Some(parent) = self.parents.iter().find(has_title) {
            if clock::now() >= until {
                return false;
            }
            // It is repeated, because a parent that has only just started its job ignores it.
            parent.signal(SPARE_JOB);
            std::thread::sleep(PAUSE);
        }
        true
    }

    /// Ends all processes of the job but this one, as the supervisor would have done.
    pub fn end(&self) {
        let roots = self.parents.iter().map(ProcessStat::id).collect();
        let is_spared = |process: &ProcessStat| {
            process.refuses_signals() || self.parents.iter().any(|it| it.pid == process.pid)
        };
        let extent = Extent { containers: roots, ..Extent::default() };
        extent.end_processes(None, |waited| waited < JOB_GRACE, is_spared);
    }
}
