//! Finds the files that other processes have open, as far as proc(5) shows them to this one.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use pickbox_types::stat::Stat;

/// A descriptor of another process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Descriptor {
    /// The number of the process.
    pub process: u32,
    /// Its link in /proc, which leads to the open file.
    pub link: PathBuf,
}

/// The descriptors of all other processes that may be looked at.
pub fn descriptors() -> impl Iterator<Item = Descriptor> {
    let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
    let processes =
        entries("/proc".into()).filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    processes.filter(|process| *process != std::process::id()).flat_map(move |process| {
        entries(format!("/proc/{process}/fd").into())
            .map(move |entry| Descriptor { process, link: entry.path() })
    })
}

/// The number of another process that has a file open.
#[must_use]
pub fn opener_of(file: &Stat) -> Option<u32> {
    let is_it = |it: &Descriptor| {
        fs::metadata(&it.link).is_ok_and(|it| (it.dev(), it.ino()) == (file.dev, file.ino))
    };
    descriptors().find(is_it).map(|descriptor| descriptor.process)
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
