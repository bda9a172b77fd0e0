//! A cgroup for a command, below that of the supervisor, so that the limits and signals of its unit still apply.
//!
//! Version 1 is not used for this: it keeps a frozen process even from being killed.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use pickbox_base::exit::CliError;
use rustix::process::{RawPid, getpid};

use super::freezer::{Freezer, Hierarchies, Membership, PROCESSES};

/// The names of these cgroups begin with it.
const PREFIX: &str = "pickbox-command-";
/// The first argument of a [`CgroupEntry`]. Its fields follow.
const ARGUMENT: &str = "--enter-cgroup";

/// The cgroup of one start. Dropping it removes the cgroup.
#[derive(Debug)]
pub(crate) struct CommandCgroup {
    /// Its path in the hierarchy.
    pub(crate) path: PathBuf,
    directory: PathBuf,
    /// The lock on the directory shows that the supervisor lives, also in another PID namespace.
    handle: File,
}

impl CommandCgroup {
    /// `None` if this process cannot have a cgroup with a freezer.
    pub(crate) fn make() -> Option<Self> {
        let own = Membership::of("self").unified?;
        let parent = Hierarchies::read().unified_directory(&own)?;
        remove_stale(&parent);
        let name = format!("{PREFIX}{:016x}", RandomState::new().hash_one(std::process::id()));
        let directory = parent.join(&name);
        let handle = fs::create_dir(&directory).and_then(|()| File::open(&directory)).ok()?;
        let made = Self { path: own.join(name), directory, handle };
        (made.handle.try_lock().is_ok() && Freezer::of_directory(&made.directory).is_usable())
            .then_some(made)
    }

    /// What runs the program and the arguments of `inner` in this cgroup, under this name.
    pub(crate) fn around(&self, name: &OsStr, inner: &Command) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("pickbox").arg(ARGUMENT).arg(&self.directory).arg(name);
        command.arg(inner.get_program()).args(inner.get_args());
        command
    }
}

impl Drop for CommandCgroup {
    fn drop(&mut self) {
        let freezer = Freezer::of_directory(&self.directory);
        // The helpers that a container engine shares between containers outlive the command.
        for pid in freezer.processes() {
            let _ = move_process(pid, &self.directory.with_file_name(""));
        }
        remove(&freezer);
    }
}

/// Removes the cgroups of supervisors that were killed.
fn remove_stale(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && File::open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            remove(&Freezer::of_directory(&entry.path()));
        }
    }
}

/// A cgroup that still has processes stays, and is only thawed.
fn remove(freezer: &Freezer) {
    freezer.thaw();
    for directory in freezer.directories().iter().rev() {
        let _ = fs::remove_dir(directory);
    }
}

fn move_process(pid: RawPid, directory: &Path) -> io::Result<()> {
    File::options()
        .write(true)
        .open(directory.join(PROCESSES))?
        .write_all(pid.to_string().as_bytes())
}

/// A process that enters a cgroup and then becomes a command, so that no child of the command starts outside it.
#[derive(Debug)]
pub struct CgroupEntry<'a> {
    directory: &'a Path,
    name: &'a OsStr,
    program: &'a OsStr,
    arguments: &'a [OsString],
}

impl<'a> CgroupEntry<'a> {
    /// The entry that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &'a [OsString]) -> Option<Self> {
        let [first, directory, name, program, arguments @ ..] = words else { return None };
        (first == ARGUMENT).then_some(Self {
            directory: Path::new(directory),
            name,
            program,
            arguments,
        })
    }

    /// Returns only if the command cannot be run.
    #[must_use]
    pub fn serve(&self) -> CliError {
        // Outside the cgroup, the command is paused with signals.
        let _ = move_process(getpid().as_raw_pid(), self.directory);
        let source = Command::new(self.program).arg0(self.name).args(self.arguments).exec();
        CliError::Local { doing: format!("Cannot run {}", self.program.display()), source }
    }
}
