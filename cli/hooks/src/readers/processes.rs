//! The processes and mounts that use the copy of a hook, as far as proc(5) shows them.

use std::fmt::{self, Display};
use std::path::PathBuf;

use pickbox_fs::MountLine;
use pickbox_fs::processes::{self, Process};
use pickbox_support::terminal::shell_word;
use serde::Serialize;

use super::names::CopyNames;

/// A process that uses a copy.
#[derive(Debug, Serialize)]
pub(super) struct ReadingProcess {
    pid: u32,
    name: String,
    /// The systemd service that it belongs to.
    unit: Option<String>,
}

impl Display for ReadingProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} ({})", self.pid, shell_word(&self.name))?;
        self.unit.iter().try_for_each(|unit| write!(f, " of {}", shell_word(unit)))
    }
}

/// The processes that have a part of the copy open, stand in it, were started with its path, or have a mount of it
/// besides the `common` ones, as in a container.
pub(super) fn reading(names: &CopyNames, common: &[PathBuf]) -> Vec<ReadingProcess> {
    let (parent, source) = (std::os::unix::process::parent_id(), MountSource::of(names));
    let reads = |process: &Process| {
        let mut points = source.iter().flat_map(|it| it.points(process.pid));
        // The shell that runs this command may have a whole script as its argument.
        process.uses(names.trees())
            || names.are_in(&process.text("maps"))
            || process.pid != parent && names_it(*process, names)
            || points.any(|point| !common.contains(&point))
    };
    let found = processes::all().filter(|it| it.pid != std::process::id()).filter(reads);
    found.map(|it| ReadingProcess { pid: it.pid, name: it.name(), unit: it.unit() }).collect()
}

/// The directory of the copies as a table of mounts names it.
pub(super) struct MountSource {
    device: Vec<u8>,
    /// From the top of its file system.
    path: PathBuf,
}

impl MountSource {
    pub(super) fn of(names: &CopyNames) -> Option<Self> {
        let table = MountLine::table_of("self").into_iter();
        let around = table
            .filter(|it| names.trees().starts_with(&it.point))
            .max_by_key(|it| it.point.as_os_str().len())?;
        Some(Self {
            path: around.root.join(names.trees().strip_prefix(&around.point).ok()?),
            device: around.device,
        })
    }

    /// The mount points at which a process, which is a number or `self`, sees a part of it.
    pub(super) fn points(&self, process: impl Display) -> Vec<PathBuf> {
        let table = MountLine::table_of(process).into_iter();
        table
            .filter(|it| it.device == self.device && it.root.starts_with(&self.path))
            .map(|it| it.point)
            .collect()
    }
}

fn names_it(process: Process, names: &CopyNames) -> bool {
    let is_setting = |it: &&str| !it.starts_with("PWD=") && !it.starts_with("OLDPWD=");
    names.are_in(&process.text("cmdline"))
        || process.text("environ").split('\0').filter(is_setting).any(|it| names.are_in(it))
}
