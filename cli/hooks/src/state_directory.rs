//! The files in which a hook remembers its progress and its latest runs.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use pickbox_copies::AccountNumbers;
use pickbox_store::hook_status::{HookFailure, HookStep};
use serde::{Deserialize, Serialize};

use crate::backlog::LogPlace;
use crate::notices::StatusSummary;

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
        create_private(&self.0)?;
        let file = File::open(&self.0)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// The file that names the process group of the running command.
    pub(super) fn group_marker(&self) -> PathBuf {
        self.0.join("group")
    }

    /// The stored progress, or the default if it cannot be read.
    #[must_use]
    pub fn load(&self) -> HookMemory {
        let bytes = fs::read(self.0.join(MEMORY)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(super) fn store(&self, memory: &HookMemory) -> io::Result<()> {
        replace_file(&self.0.join(MEMORY), &serde_json::to_vec(memory)?)
    }

    pub(super) fn append(&self, run: &LoggedRun) -> io::Result<()> {
        let path = self.0.join(LOG);
        if fs::metadata(&path).is_ok_and(|log| log.len() >= LOG_BYTES) {
            fs::rename(&path, self.0.join(FORMER_LOG))?;
        }
        // The newline comes first, so that a line which a crash cut off spoils no other.
        let line = [b"\n".as_slice(), &serde_json::to_vec(run)?].concat();
        File::options().append(true).create(true).mode(0o600).open(path)?.write_all(&line)
    }

    /// The latest runs, the oldest first.
    #[must_use]
    pub fn runs(&self) -> Vec<LoggedRun> {
        let logs = [FORMER_LOG, LOG].map(|name| fs::read(self.0.join(name)).unwrap_or_default());
        let lines = logs.iter().flat_map(|log| log.split(|byte| *byte == b'\n'));
        lines.filter_map(|line| serde_json::from_slice(line).ok()).collect()
    }

    /// Asks the runner for a run. The run is logged with this number, or with that of a later request.
    ///
    /// # Errors
    /// If the state directory cannot be written.
    pub fn request(&self, number: u64) -> io::Result<()> {
        create_private(&self.0)?;
        replace_file(&self.0.join(REQUEST), number.to_string().as_bytes())
    }

    /// The number of the latest request. It stays until `answer`, so that a restart does not lose it.
    #[must_use]
    pub fn requested(&self) -> Option<u64> {
        fs::read_to_string(self.0.join(REQUEST)).ok()?.parse().ok()
    }

    /// Removes the request with this number.
    pub(super) fn answer(&self, number: u64) -> io::Result<()> {
        // RACE: a request that comes between the two calls is removed too. Its client repeats it.
        if self.requested() == Some(number) {
            fs::remove_file(self.0.join(REQUEST))
        } else {
            Ok(())
        }
    }

    /// Deletes the directory, if it exists.
    ///
    /// # Errors
    /// If it cannot be deleted.
    pub fn remove(&self) -> io::Result<()> {
        match fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

/// Creates a directory that only this user can enter, and its parents.
///
/// # Errors
/// If one of them cannot be created.
pub fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Gives a private file a new content, durably and in one step.
///
/// # Errors
/// If it cannot be written. The former file then stays.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let unfinished = path.with_extension(format!("{}.tmp", std::process::id()));
    let mut options = File::options();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_data());
    if let Err(error) = written.and_then(|()| fs::rename(&unfinished, path)) {
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

#[cfg(test)]
mod tests {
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
        let first = directory.try_lock().unwrap();
        assert!(first.is_some() && directory.try_lock().unwrap().is_none());
    }
}
