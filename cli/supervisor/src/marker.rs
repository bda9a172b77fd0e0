//! A file that names the process group of a running command, so that a later process can end what is left of it.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use pickbox_base::files::{self, Directory, PRIVATE_FILE};
use rustix::process::RawPid;

use crate::processes::{ProcessGroups, ProcessStat};

/// How long a command that was left behind may take to end after SIGTERM.
const GRACE: Duration = Duration::from_secs(1);

/// A marker that this process wrote. Its line has the boot, the group, its session and the start of its leader:
/// process ids are reused, and a stranger must not be killed.
#[derive(Debug)]
pub(super) struct GroupMarker {
    path: PathBuf,
    line: String,
}

impl GroupMarker {
    /// Ends the group that the file names, if any of it is left.
    pub(super) fn end_former(path: &Path) -> io::Result<()> {
        let line = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other?,
        };
        let line = String::from_utf8_lossy(&line);
        match line.strip_prefix(&boot()).and_then(living_group) {
            Some(group) if !ProcessGroups::new(group, None).end(GRACE) => Err(io::Error::other(
                format!("the process group {group} of an earlier run cannot be killed"),
            )),
            _ => Ok(()),
        }
    }

    /// Names the group that `guard` leads.
    pub(super) fn write(path: &Path, guard: RawPid) -> io::Result<Self> {
        let ProcessStat { session, started, .. } =
            ProcessStat::of(guard).ok_or_else(|| io::Error::other("/proc cannot be read"))?;
        let line = format!("{}{guard} {session} {started}\n", boot());
        let (directory, name) = Directory::around(path)?;
        // It is usually missing. The new one need not be durable, since no group outlives the boot.
        let _ = directory.remove_file(name);
        directory.create(name, PRIVATE_FILE)?.write_all(line.as_bytes())?;
        Ok(Self { path: path.to_owned(), line })
    }

    /// Removes the file, unless another group has taken it over.
    pub(super) fn remove(&self) {
        if fs::read_to_string(&self.path).is_ok_and(|line| line == self.line) {
            // If it stays, the next run ends what this one left in the background.
            let _ = files::remove_file(&self.path);
        }
    }
}

/// The beginning of the line: this boot of the host, and of the container.
fn boot() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    format!("{} {} ", id.trim(), ProcessStat::of(1).map_or(0, |init| init.started))
}

/// The group in the rest of the line, if it still has processes.
fn living_group(rest: &str) -> Option<RawPid> {
    let mut fields = rest.split_ascii_whitespace();
    let group: RawPid = fields.next()?.parse().ok()?;
    let session: RawPid = fields.next()?.parse().ok()?;
    let started: u64 = fields.next()?.parse().ok()?;
    let is_reused = ProcessStat::of(group).is_some_and(|leader| leader.started != started);
    let lives = ProcessStat::all().iter().any(|it| (it.group, it.session) == (group, session));
    (lives && !is_reused).then_some(group)
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::{CommandExt, ExitStatusExt};
    use std::process::Command;

    use super::*;

    #[test]
    fn what_is_left_of_the_marked_group_is_ended_and_no_stranger() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("marker");
        GroupMarker::end_former(&path).unwrap();
        let sleeper = |group| Command::new("sleep").arg("600").process_group(group).spawn();
        let mut leader = sleeper(0).unwrap();
        let group = RawPid::try_from(leader.id()).unwrap();
        let mut member = sleeper(group).unwrap();
        let line = GroupMarker::write(&path, group).unwrap().line;
        for stranger in [format!("another-boot{line}"), line.replace('\n', "1\n"), String::new()] {
            fs::write(&path, stranger).unwrap();
            GroupMarker::end_former(&path).unwrap();
            assert_eq!(member.try_wait().unwrap(), None);
        }
        leader.kill().unwrap();
        leader.wait().unwrap();
        fs::write(&path, line).unwrap();
        GroupMarker::end_former(&path).unwrap();
        assert!(member.wait().unwrap().signal().is_some());
    }
}
