//! The cgroup freezer, in both versions (`cgroup-v2.rst` and `freezer-subsystem.rst` of the kernel's admin guide).

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use pickbox_fs::MountLine;
use pickbox_support::terminal::shell_path;
use rustix::process::RawPid;

use crate::processes::read_kernel_file;

const SWITCH_V1: &str = "freezer.state";
const SWITCH_V2: &str = "cgroup.freeze";
/// The file that lists the processes of a cgroup, and takes new ones.
pub(super) const PROCESSES: &str = "cgroup.procs";

/// The cgroups of a process, each as a path from the top of its hierarchy (cgroups(7)).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(super) unified: Option<PathBuf>,
    pub(super) freezer_v1: Option<PathBuf>,
    systemd_v1: Option<PathBuf>,
}

impl Membership {
    /// It is empty if the process is gone.
    pub(crate) fn of(process: impl Display) -> Self {
        Self::parse(&read_kernel_file(format!("/proc/{process}/cgroup")).unwrap_or_default())
    }

    fn parse(text: &str) -> Self {
        let path_in = |hierarchy: &str| {
            let mut lines = text.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
            lines
                .find(|(names, _)| names.split(',').any(|it| it == hierarchy))
                .map(|(_, path)| path.into())
        };
        Self {
            unified: path_in(""),
            freezer_v1: path_in("freezer"),
            systemd_v1: path_in("name=systemd"),
        }
    }

    /// Its paths in the hierarchies that can have the cgroups of units.
    pub(crate) fn managed(&self) -> impl Iterator<Item = &PathBuf> {
        self.unified.iter().chain(&self.systemd_v1)
    }
}

/// The mounted cgroup hierarchies.
#[derive(Debug)]
pub(super) struct Hierarchies(Vec<MountLine>);

impl Hierarchies {
    pub(super) fn read() -> Self {
        Self(
            MountLine::table_of("self")
                .into_iter()
                .filter(|it| it.kind.starts_with(b"cgroup"))
                .collect(),
        )
    }

    /// The directory of a cgroup of version 2.
    pub(super) fn unified_directory(&self, cgroup: &Path) -> Option<PathBuf> {
        self.directories(cgroup).find(|it| it.join("cgroup.controllers").exists())
    }

    /// The freezer of such a cgroup, if this process may use it.
    pub(super) fn freezer(&self, cgroup: &Path) -> Option<Freezer> {
        self.directories(cgroup).map(|it| Freezer::of_directory(&it)).find(Freezer::is_usable)
    }

    /// The same for version 1.
    pub(super) fn freezer_v1(&self, cgroup: &Path) -> Option<Freezer> {
        self.directories(cgroup)
            .map(|it| Freezer { switch: it.join(SWITCH_V1) })
            .find(Freezer::is_usable)
    }

    fn directories(&self, cgroup: &Path) -> impl Iterator<Item = PathBuf> {
        self.0.iter().filter_map(move |mount| {
            let rest = cgroup.strip_prefix(&mount.root).ok()?;
            // A path with `..` is outside this cgroup namespace.
            rest.components().all(|it| it != Component::ParentDir).then(|| mount.point.join(rest))
        })
    }
}

/// The freezer of one cgroup and of those below it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Freezer {
    /// The file that turns it on and off.
    pub(super) switch: PathBuf,
}

/// How far a cgroup is frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FreezerState {
    /// It runs, or is gone.
    Thawed,
    Freezing,
    Frozen,
}

impl Freezer {
    /// That of a cgroup of version 2.
    pub(super) fn of_directory(directory: &Path) -> Self {
        Self { switch: directory.join(SWITCH_V2) }
    }

    pub(super) fn is_usable(&self) -> bool {
        File::options().write(true).open(&self.switch).is_ok()
    }

    pub(super) fn freeze(&self) -> io::Result<()> {
        self.set(if self.is_v1() { "FROZEN" } else { "1" })
    }

    pub(super) fn thaw(&self) {
        // It fails if the cgroup is gone.
        let _ = self.set(self.thawed_word());
    }

    /// The same as a line for a shell.
    pub(super) fn thaw_command(&self) -> String {
        format!("echo {} >{}\n", self.thawed_word(), shell_path(&self.switch))
    }

    pub(super) fn state(&self) -> FreezerState {
        let is_frozen = || {
            let events = fs::read_to_string(self.switch.with_file_name("cgroup.events"));
            events.is_ok_and(|it| it.lines().any(|line| line == "frozen 1"))
        };
        match fs::read_to_string(&self.switch).unwrap_or_default().trim() {
            "FROZEN" => FreezerState::Frozen,
            "1" if is_frozen() => FreezerState::Frozen,
            "1" | "FREEZING" => FreezerState::Freezing,
            _ => FreezerState::Thawed,
        }
    }

    /// The directories of the cgroups that it freezes, parents first.
    pub(super) fn directories(&self) -> Vec<PathBuf> {
        let (mut found, mut rest) = (Vec::new(), vec![self.switch.with_file_name("")]);
        while let Some(directory) = rest.pop() {
            let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
            rest.extend(
                entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir())).map(|it| it.path()),
            );
            found.push(directory);
        }
        found
    }

    /// The processes that it freezes.
    pub(super) fn processes(&self) -> Vec<RawPid> {
        let lists: String = self
            .directories()
            .iter()
            .filter_map(|it| fs::read_to_string(it.join(PROCESSES)).ok())
            .collect();
        lists.lines().filter_map(|line| line.parse().ok()).collect()
    }

    fn is_v1(&self) -> bool {
        self.switch.ends_with(SWITCH_V1)
    }

    fn thawed_word(&self) -> &'static str {
        if self.is_v1() { "THAWED" } else { "0" }
    }

    fn set(&self, word: &str) -> io::Result<()> {
        File::options().write(true).open(&self.switch)?.write_all(word.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hierarchy_has_its_own_path() {
        let found = Membership::parse(
            "9:name=systemd:/a.service\n6:cpu,freezer:/docker/b\n4:memory:/m\n0::/c:d\n",
        );
        assert_eq!(found.freezer_v1, Some("/docker/b".into()));
        assert_eq!(found.managed().collect::<Vec<_>>(), ["/c:d", "/a.service"].map(Path::new));
    }

    #[test]
    fn a_cgroup_outside_the_mount_has_no_directory() {
        for (root, cgroup, directory) in
            [("/box", "/box/a", Some("/cg/a")), ("/box", "/boxes", None), ("/", "/../a", None)]
        {
            let mount =
                MountLine::parse(format!("2 1 0:9 {root} /cg rw - cgroup2 none rw").as_bytes());
            let found = Hierarchies(vec![mount.unwrap()]).directories(Path::new(cgroup)).next();
            assert_eq!(found, directory.map(PathBuf::from));
        }
    }
}
