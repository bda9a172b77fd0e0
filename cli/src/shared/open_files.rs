//! Finds the programs on this host that have a file open for writing, as far as the current user may see:
//! `/proc/PID/fd` and `/proc/PID/fdinfo` (`proc_pid_fd(5)`, `proc_pid_fdinfo(5)`).
//!
//! The tool does this, since the daemon is confined to its folder and can see no process but its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use pickbox_store::why::{Program, REASONS_MAX};

/// The bits of the access mode in the octal `flags` of a descriptor; zero means reading only.
const ACCESS_MODE: u32 = 0o3;

/// The programs that write to the file with this inode, and whether some processes could not be checked.
pub(crate) fn writers(dev: u64, ino: u64) -> (Vec<Program>, bool) {
    let (mut by, mut hidden) = (Vec::new(), false);
    let Ok(processes) = fs::read_dir("/proc") else { return (by, true) };
    for process in processes.flatten() {
        let name = process.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        match writes(&process.path(), dev, ino) {
            Some(true) if by.len() < REASONS_MAX => {
                let name = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
                by.push(Program { pid, name: name.trim_end().to_owned() });
            }
            Some(_) => {}
            None => hidden = true,
        }
    }
    (by, hidden)
}

/// The files below a directory that are open for writing, each with its processes.
pub(crate) fn written_below(directory: &Path) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    written(|descriptor| fs::read_link(descriptor).ok().filter(|it| it.starts_with(directory)))
}

/// Those of these files that are open for writing, by whatever path, each with its processes.
pub(crate) fn written_among(
    files: impl Iterator<Item = PathBuf>,
) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    let inode = |file: fs::Metadata| (file.dev(), file.ino());
    let paths: BTreeMap<_, _> =
        files.filter_map(|path| Some((inode(path.symlink_metadata().ok()?), path))).collect();
    written(|descriptor| paths.get(&inode(descriptor.metadata().ok()?)).cloned())
}

/// `wanted` returns the path of a descriptor's file, if that is of interest.
fn written(wanted: impl Fn(&Path) -> Option<PathBuf>) -> BTreeMap<PathBuf, BTreeSet<u32>> {
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let mut files = BTreeMap::<_, BTreeSet<_>>::new();
    for process in entries(Path::new("/proc")) {
        let Some(pid) = process.file_name().to_str().and_then(|it| it.parse().ok()) else {
            continue;
        };
        for descriptor in entries(&process.path().join("fd")) {
            if let Some(path) = wanted(&descriptor.path())
                && let Ok(info) =
                    fs::read_to_string(process.path().join("fdinfo").join(descriptor.file_name()))
                && is_for_writing(&info)
            {
                files.entry(path).or_default().insert(pid);
            }
        }
    }
    files
}

/// A process, its parent and so on. The first process is left out, since it adopts every orphan.
pub(crate) fn lineage(pid: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(pid), |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
        parent.trim().parse().ok().filter(|parent| *parent > 1)
    })
}

/// Whether a process writes to the file; `None` if its descriptors may not be seen. A process that has ended
/// does not write.
fn writes(process: &Path, dev: u64, ino: u64) -> Option<bool> {
    let descriptors = match fs::read_dir(process.join("fd")) {
        Ok(descriptors) => descriptors,
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => return None,
        Err(_) => return Some(false),
    };
    let is_it =
        |path: &Path| fs::metadata(path).is_ok_and(|file| (file.dev(), file.ino()) == (dev, ino));
    Some(descriptors.flatten().any(|descriptor| {
        is_it(&descriptor.path())
            && fs::read_to_string(process.join("fdinfo").join(descriptor.file_name()))
                .is_ok_and(|info| is_for_writing(&info))
    }))
}

/// Whether a descriptor is open for writing, by its line `flags:` in octal.
fn is_for_writing(info: &str) -> bool {
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok());
    flags.is_some_and(|flags| flags & ACCESS_MODE != 0)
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
        let found = || writers(at.dev(), at.ino()).0.iter().any(|program| program.pid == own);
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
