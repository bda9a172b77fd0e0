//! The files in which a hook remembers its progress and its latest runs.

use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use pickbox_base::files::{self, Directory, PRIVATE_DIRECTORY, PRIVATE_FILE, Replacement};
use pickbox_checkout::AccountNumbers;
use pickbox_types::hook_status::{HookFailure, HookStep};
use serde::{Deserialize, Serialize};

use crate::alerts::{Reported, StatusSummary};
use crate::backlog::LogPlace;

const MEMORY: &str = "state.json";
const LOG: &str = "log";
const FORMER_LOG: &str = "log.1";
/// A log of this size replaces the former one.
const LOG_BYTES: u64 = 256 * 1024;
const REQUEST: &str = "request";

/// What a hook knows after a restart. If that is lost, the hook runs as if it were new.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HookMemory {
    /// That of the job whose command succeeded.
    pub fingerprint: String,
    /// The admin address that it last ran with, for the time when its definition cannot be read.
    pub(super) daemon: Option<String>,
    pub(super) cluster_id: String,
    pub(super) recoveries: u64,
    /// The command has succeeded after all changes up to this index of that cluster.
    pub(super) done_index: u64,
    /// The number of runs so far.
    pub runs: u64,
    pub(super) failures: u64,
    pub(super) last_run_ms: Option<u64>,
    pub(super) failure: Option<HookFailure>,
    /// Whether the command failed when it last ran, even if later runs failed before they got to it.
    pub(super) is_command_failing: bool,
    /// The copy with which the command last succeeded.
    pub(super) good_tree: Option<String>,
    /// Whether that copy had a file when the command ended.
    pub(super) good_tree_has_files: bool,
    /// The numbers of the accounts in that copy.
    pub(super) accounts: AccountNumbers,
    /// Whether the copies have all ACL entries. Those of 0.3.0 may lack some.
    pub(super) has_exact_copies: bool,
    /// The token of the lock for `--one-at-a-time`, while this host has it.
    pub(super) turn: Option<u64>,
    /// The state of the cluster that the command was last told.
    pub(super) notified: StatusSummary,
    /// What the hosts have reported between them, for `--once-per-cluster`.
    pub(super) reported: Reported,
}

impl HookMemory {
    /// The place up to which the command has succeeded.
    pub(super) fn done(&self) -> LogPlace {
        LogPlace {
            cluster_id: self.cluster_id.clone(),
            recoveries: self.recoveries,
            index: self.done_index,
        }
    }
}

/// One run, as `pickbox hook log` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoggedRun {
    /// When it began, in milliseconds since 1970.
    pub wall_ms: u64,
    /// How long it took.
    pub took_ms: u64,
    /// The index up to which it included all changes.
    pub index: u64,
    /// Why it ran.
    pub cause: String,
    /// The step that failed.
    pub failed: Option<HookStep>,
    /// Why that failed.
    pub error: Option<String>,
    /// The end of what the check and the command printed, and what the runner did about a failure.
    pub output: String,
    /// The number of the request of `pickbox hook run` that it answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<u64>,
}

/// The private directory of one hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookStateDirectory(pub PathBuf);

impl HookStateDirectory {
    /// Takes the right to run the hook, which lasts until the file is closed. `None` if another process has it.
    ///
    /// # Errors
    /// If the directory cannot be created or opened.
    pub fn try_lock(&self) -> io::Result<Option<File>> {
        let file = create_private(&self.0)?.file()?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Whether a process runs the hook. Unlike [`Self::try_lock`], it creates nothing.
    pub(super) fn is_locked(&self) -> bool {
        let file = self.open().and_then(|it| it.file());
        file.is_ok_and(|it| matches!(it.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    fn open(&self) -> io::Result<Directory> {
        Directory::open(&self.0)?.require_own()
    }

    /// The content of one of its files. One that cannot be read has none.
    fn read(&self, name: &str) -> Vec<u8> {
        self.open().and_then(|it| it.inode(name)?.read()).unwrap_or_default()
    }

    /// The file that names the process group of the running command.
    pub(super) fn group_marker(&self) -> PathBuf {
        self.0.join("group")
    }

    /// The stored progress, or the default if it cannot be read.
    #[must_use]
    pub fn load(&self) -> HookMemory {
        serde_json::from_slice(&self.read(MEMORY)).unwrap_or_default()
    }

    pub(super) fn store(&self, memory: &HookMemory) -> io::Result<()> {
        Replacement::within(self.open()?, MEMORY, PRIVATE_FILE)?
            .finish(&serde_json::to_vec(memory)?)
    }

    pub(super) fn append(&self, run: &LoggedRun) -> io::Result<()> {
        let directory = self.open()?;
        if directory
            .inode(LOG)
            .and_then(|log| log.metadata())
            .is_ok_and(|log| log.len() >= LOG_BYTES)
        {
            directory.rename(LOG, &directory, FORMER_LOG)?;
        }
        // The newline comes first, so that a line which a crash cut off spoils no other.
        let line = [b"\n".as_slice(), &serde_json::to_vec(run)?].concat();
        directory.append(LOG)?.write_all(&line)
    }

    /// The latest runs, the oldest first.
    #[must_use]
    pub fn runs(&self) -> Vec<LoggedRun> {
        let logs = [FORMER_LOG, LOG].map(|name| self.read(name));
        let lines = logs.iter().flat_map(|log| log.split(|byte| *byte == b'\n'));
        lines.filter_map(|line| serde_json::from_slice(line).ok()).collect()
    }

    /// Asks the runner for a run. The run is logged with this number, or with that of a later request.
    ///
    /// # Errors
    /// If the state directory cannot be written.
    pub fn request(&self, number: u64) -> io::Result<()> {
        Replacement::within(create_private(&self.0)?, REQUEST, PRIVATE_FILE)?
            .finish(number.to_string().as_bytes())
    }

    /// The number of the latest request. It stays until `answer`, so that a restart does not lose it.
    #[must_use]
    pub fn requested(&self) -> Option<u64> {
        String::from_utf8(self.read(REQUEST)).ok()?.parse().ok()
    }

    /// Removes the request with this number.
    pub(super) fn answer(&self, number: u64) -> io::Result<()> {
        // RACE: a request that comes between the two calls is removed too. Its client repeats it.
        if self.requested() == Some(number) { self.open()?.remove_file(REQUEST) } else { Ok(()) }
    }

    /// Deletes the directory, if it exists.
    ///
    /// # Errors
    /// If it cannot be deleted.
    pub fn remove(&self) -> io::Result<()> {
        match files::remove_tree(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

/// Opens a directory that only this user can enter. It is created with its parents if it is missing.
///
/// # Errors
/// If one of them cannot be created, or if this is root and the directory is another user's.
pub fn create_private(directory: &Path) -> io::Result<Directory> {
    Directory::create_all(directory, PRIVATE_DIRECTORY)?.require_own()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_log_is_bounded_and_survives_a_torn_line() {
        let top = tempfile::tempdir().unwrap();
        let directory = HookStateDirectory(top.path().to_owned());
        fs::write(top.path().join(LOG), "\n{\"wall_ms\":1").unwrap();
        let run = |index| LoggedRun { index, output: "x".repeat(4_096), ..LoggedRun::default() };
        directory.append(&run(0)).unwrap();
        assert_eq!(directory.runs(), [run(0)]);
        (1..=500).for_each(|index| directory.append(&run(index)).unwrap());
        let runs = directory.runs();
        assert!(
            (60..130).contains(&runs.len()) && runs.last() == Some(&run(500)),
            "{}",
            runs.len()
        );
    }

    #[test]
    fn only_one_process_runs_a_hook() {
        let top = tempfile::tempdir().unwrap();
        let directory = HookStateDirectory(top.path().join("a/b"));
        assert!(!directory.is_locked() && !directory.0.exists());
        let first = directory.try_lock().unwrap();
        assert!(directory.is_locked());
        assert!(first.is_some() && directory.try_lock().unwrap().is_none());
    }
}
