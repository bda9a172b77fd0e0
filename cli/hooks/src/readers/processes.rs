//! The processes and mounts that use the copy of a hook, as far as proc(5) shows them.

use std::fmt::{self, Display};
use std::fs;
use std::path::PathBuf;

use pickbox_raft::terminal::shell_word;
use pickbox_store::folder::MountLine;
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
    let pids = entries("/proc").filter_map(|path| path.file_name()?.to_str()?.parse().ok());
    let reads = |pid: &u32| {
        // The shell that runs this command may have a whole script as its argument.
        has_open(*pid, names)
            || *pid != parent && names_it(*pid, names)
            || source.iter().flat_map(|it| it.points(pid)).any(|point| !common.contains(&point))
    };
    pids.filter(|pid| *pid != std::process::id()).filter(reads).map(describe).collect()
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

fn has_open(pid: u32, names: &CopyNames) -> bool {
    let places = ["cwd", "root"].map(|name| PathBuf::from(format!("/proc/{pid}/{name}")));
    let mut links = places.into_iter().chain(entries(&format!("/proc/{pid}/fd")));
    links.any(|link| link.read_link().is_ok_and(|it| it.starts_with(names.trees())))
        || names.are_in(&text(pid, "maps"))
}

fn names_it(pid: u32, names: &CopyNames) -> bool {
    let is_setting = |it: &&str| !it.starts_with("PWD=") && !it.starts_with("OLDPWD=");
    names.are_in(&text(pid, "cmdline"))
        || text(pid, "environ").split('\0').filter(is_setting).any(|it| names.are_in(it))
}

fn describe(pid: u32) -> ReadingProcess {
    let groups = text(pid, "cgroup");
    let unit =
        groups.rsplit(['/', '\n']).find(|name| name.ends_with(".service")).map(str::to_owned);
    ReadingProcess { pid, name: text(pid, "comm").trim_end().to_owned(), unit }
}

/// A process may end at any time, and then has nothing.
fn text(pid: u32, name: &str) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default())
        .into_owned()
}

fn entries(directory: &str) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
