//! The processes of this host and their open files, as far as proc(5) shows them to this one.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use pickbox_types::stat::Stat;
use pickbox_types::why::{Program, REASONS_MAX};

/// The bits of the access mode in the octal `flags` of a descriptor; zero means reading only.
const ACCESS_MODE: u32 = 0o3;

/// An entry of `/proc`. The process may end at any time, and then has nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    /// Its number.
    pub pid: u32,
    /// The inode of the entry, which changes when another process gets the number.
    ino: u64,
}

impl Process {
    /// Its directory in `/proc`.
    #[must_use]
    pub fn path(self) -> PathBuf {
        format!("/proc/{}", self.pid).into()
    }

    /// The text of one of its files.
    #[must_use]
    pub fn text(self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path().join(name)).unwrap_or_default()).into_owned()
    }

    /// The name of its program. Its owner can choose that.
    #[must_use]
    pub fn name(self) -> String {
        self.text("comm").trim_end().to_owned()
    }

    /// The systemd service that it belongs to.
    #[must_use]
    pub fn unit(self) -> Option<String> {
        self.text("cgroup").rsplit(['/', '\n']).find(|it| it.ends_with(".service")).map(Into::into)
    }

    /// Its descriptors, if they may be looked at.
    pub fn descriptors(self) -> impl Iterator<Item = Descriptor> {
        let entries = fs::read_dir(self.path().join("fd")).into_iter().flatten().flatten();
        entries.map(move |entry| Descriptor { process: self.pid, link: entry.path() })
    }

    /// Whether it stands in a directory, or has anything below that open.
    #[must_use]
    pub fn uses(self, directory: &Path) -> bool {
        let places = ["cwd", "root"].map(|name| self.path().join(name));
        let mut links = places.into_iter().chain(self.descriptors().map(|it| it.link));
        links.any(|link| fs::read_link(link).is_ok_and(|it| it.starts_with(directory)))
    }

    fn is_hidden(self) -> bool {
        fs::read_dir(self.path().join("fd"))
            .is_err_and(|it| it.kind() == io::ErrorKind::PermissionDenied)
    }
}

/// A descriptor of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Descriptor {
    /// The number of the process.
    pub process: u32,
    /// Its link in /proc, which leads to the open file.
    pub link: PathBuf,
}

impl Descriptor {
    fn inode(&self) -> Option<(u64, u64)> {
        self.link.metadata().ok().map(|it| (it.dev(), it.ino()))
    }

    fn writes(&self) -> bool {
        let infos = PathBuf::from(format!("/proc/{}/fdinfo", self.process));
        fs::read_to_string(infos.join(self.link.file_name().unwrap_or_default()))
            .is_ok_and(|info| is_for_writing(&info))
    }
}

/// All processes, for a caller that must not miss one.
///
/// # Errors
/// If `/proc` cannot be listed.
pub fn list() -> io::Result<Vec<Process>> {
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let pid = entry.file_name().to_str().and_then(|it| it.parse().ok());
        all.extend(pid.map(|pid| Process { pid, ino: entry.ino() }));
    }
    Ok(all)
}

/// All processes, or none if `/proc` cannot be listed.
pub fn all() -> impl Iterator<Item = Process> {
    list().unwrap_or_default().into_iter()
}

/// The descriptors of all other processes that may be looked at.
pub fn descriptors() -> impl Iterator<Item = Descriptor> {
    all().filter(|it| it.pid != std::process::id()).flat_map(Process::descriptors)
}

/// The number of another process that has a file open.
#[must_use]
pub fn opener_of(file: &Stat) -> Option<u32> {
    descriptors().find(|it| it.inode() == Some((file.dev, file.ino))).map(|it| it.process)
}

/// The programs that write to the file with this inode, and whether some processes could not be checked.
#[must_use]
pub fn writers(dev: u64, ino: u64) -> (Vec<Program>, bool) {
    let Ok(all) = list() else { return (Vec::new(), true) };
    let writes =
        |it: &&Process| it.descriptors().any(|it| it.inode() == Some((dev, ino)) && it.writes());
    let found = all.iter().filter(writes).map(|it| Program { pid: it.pid, name: it.name() });
    (found.take(REASONS_MAX).collect(), all.iter().any(|it| it.is_hidden()))
}

/// The files below a directory that are open for writing, each with its processes.
#[must_use]
pub fn written_below(directory: &Path) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    written(|it| fs::read_link(&it.link).ok().filter(|it| it.starts_with(directory)))
}

/// The same for the files there that are mapped for writing, which need no descriptor (`proc_pid_maps(5)`).
#[must_use]
pub fn mapped_below(directory: &Path) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    let mut files = BTreeMap::<_, BTreeSet<_>>::new();
    for process in all() {
        for line in process.text("maps").lines() {
            let mode = line.split(' ').nth(1).unwrap_or_default();
            let path = line.find('/').and_then(|at| line.get(at..)).map(PathBuf::from);
            if let (Some(path), [_, b'w', _, b's']) = (path, mode.as_bytes())
                && path.starts_with(directory)
            {
                files.entry(path).or_default().insert(process.pid);
            }
        }
    }
    files
}

/// Those of these files that are open for writing, by whatever path, each with its processes.
pub fn written_among(files: impl Iterator<Item = PathBuf>) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    let inode = |file: fs::Metadata| (file.dev(), file.ino());
    let paths: BTreeMap<_, _> =
        files.filter_map(|path| Some((inode(path.symlink_metadata().ok()?), path))).collect();
    written(|it| paths.get(&it.inode()?).cloned())
}

/// `wanted` returns the path of a descriptor's file, if that is of interest.
fn written(wanted: impl Fn(&Descriptor) -> Option<PathBuf>) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    let mut files = BTreeMap::<_, BTreeSet<_>>::new();
    for descriptor in all().flat_map(Process::descriptors) {
        if let Some(path) = wanted(&descriptor).filter(|_| descriptor.writes()) {
            files.entry(path).or_default().insert(descriptor.process);
        }
    }
    files
}

/// A process, its parent and so on. The first process is left out, since it adopts every orphan.
pub fn lineage(pid: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(pid), |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok().filter(|parent| *parent > 1)
    })
}

/// Whether a descriptor is open for writing, by its line `flags:` in octal.
fn is_for_writing(info: &str) -> bool {
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok());
    flags.is_some_and(|flags| flags & ACCESS_MODE != 0)
}

/// Names a process for people: `process 12 (php-fpm)`. Its owner chooses the name, so only plain characters stay.
#[must_use]
pub fn describe(process: u32) -> String {
    let Ok(mut name) = fs::read_to_string(format!("/proc/{process}/comm")) else {
        return format!("process {process}");
    };
    name.retain(|char| char.is_ascii_alphanumeric() || " -_.:".contains(char));
    format!("process {process} ({name})")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: trap T6; `proc_pid_fd(5)`.
    #[test]
    fn who_writes_to_a_file_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        fs::write(&path, "text").unwrap();
        let at = fs::metadata(&path).unwrap();
        let own = std::process::id();
        let found = || writers(at.dev(), at.ino()).0.iter().any(|it| it.pid == own);
        assert!(!found());
        let reader = fs::File::open(&path).unwrap();
        assert!(!found(), "a reader is none");
        let writer = fs::File::options().append(true).open(&path).unwrap();
        assert!(found());
        drop((reader, writer));
        assert!(!found());
    }

    #[test]
    fn flags_are_octal() {
        assert!(is_for_writing("pos:\t0\nflags:\t0100001\nmnt_id:\t29\n"));
        assert!(is_for_writing("flags:\t02\n"));
        assert!(
            !is_for_writing("flags:\t0100000\n")
                && !is_for_writing("")
                && !is_for_writing("flags: x")
        );
    }
}
