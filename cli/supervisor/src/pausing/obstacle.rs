//! Why a service cannot be paused.

use std::{fmt, io};

use pickbox_admin::services::OPEN_INODES_MAX;
use rustix::process::RawPid;

/// What keeps the supervisor from pausing all of a service, or from listing its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    NoFolder,
    NoContainer,
    NoProcess,
    /// It has no process, and its start is not complete.
    NotStarted,
    /// This process may not be signalled or examined.
    Denied(RawPid),
    TooManyFiles,
    System(io::ErrorKind),
}

impl From<io::Error> for Obstacle {
    fn from(error: io::Error) -> Self {
        Self::System(error.kind())
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoFolder => f.write_str("this process does not see the folder. Run it where the folder has the same path as for the daemon"),
            Self::NoContainer => f.write_str(
                "it has --kill, but no container on this host has its directory mounted yet. Mount the directory \
                 itself or parts of it, not a directory above it",
            ),
            Self::NoProcess => f.write_str("none of its processes was found. If they belong to another unit, pass that one to --unit"),
            Self::NotStarted => f.write_str("it is still waiting for its start. Cuts begin when it has a process"),
            Self::Denied(pid) => write!(
                f,
                "this user may not stop its process {pid}, or list that one's open files. Run `pickbox own` as root, \
                 and in a container with CAP_SYS_PTRACE"
            ),
            Self::TooManyFiles => write!(f, "it has more than {OPEN_INODES_MAX} files open for writing. Lower its limit of open files"),
            Self::System(kind) => write!(f, "a system call failed ({kind}). Check that /proc is mounted, and the limits of this process"),
        }
    }
}
