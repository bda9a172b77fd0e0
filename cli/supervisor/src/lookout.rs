//! Watches the disk of a service, and during a turn the status of the cluster. Each has a thread, because each can hang.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_client::ask::fetch_status;
use pickbox_support::clock;
use pickbox_types::problem_kind::ProblemKind;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use crate::background::Directory;
use crate::machine::{Defect, DefectKind};
use crate::signals::start_without_signals;

/// The pause between two looks of a writer.
const EVERY: Duration = Duration::from_secs(3);
/// The pause between two test writes of a standby whose disk works.
const STANDBY_EVERY: Duration = Duration::from_secs(30);
/// A disk is slow if a test write takes longer.
const SLOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Sightings {
    is_writer: bool,
    /// When the test write began that is under way.
    writing_since: Option<Instant>,
    /// The error of the last one, and how long it took.
    write_error: Option<Errno>,
    write_took: Duration,
    /// Whether the daemon finds one of its disks full.
    is_full: bool,
    standbys: Vec<String>,
}

/// The threads of one supervisor. They end when this is dropped.
#[derive(Debug)]
pub(crate) struct Lookout(Arc<Mutex<Sightings>>);

fn open(sightings: &Mutex<Sightings>) -> MutexGuard<'_, Sightings> {
    sightings.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Lookout {
    /// `place` is the directory on this host, if that is known.
    pub(crate) fn start(directory: Directory, place: Option<PathBuf>) -> Result<Self, CliError> {
        let lookout = Self(Arc::default());
        lookout.repeat("status", move |sightings| {
            if open(sightings).is_writer
                && let Ok(status) = fetch_status(&directory.target)
            {
                open(sightings).note(&status, &directory.path.to_string());
            }
        })?;
        let Some(place) = place else { return Ok(lookout) };
        let mut due = clock::now();
        lookout.repeat("disk", move |sightings| {
            let began = clock::now();
            if open(sightings).begins_write(began, due) {
                let error = test_write(&place).err().and_then(|it| Errno::from_io_error(&it));
                let mut sightings = open(sightings);
                sightings.write_error = error.filter(|it| is_of_disk(*it));
                (sightings.writing_since, sightings.write_took) =
                    (None, clock::now().duration_since(began));
                due = began + STANDBY_EVERY;
            }
        })?;
        Ok(lookout)
    }

    fn repeat(
        &self,
        name: &str,
        mut look: impl FnMut(&Mutex<Sightings>) + Send + 'static,
    ) -> Result<(), CliError> {
        let sightings = Arc::downgrade(&self.0);
        start_without_signals(name, move || {
            while sightings.upgrade().map(|it| look(&it)).is_some() {
                std::thread::sleep(EVERY);
            }
        })
    }

    pub(crate) fn set_writer(&self, is_writer: bool) {
        let mut sightings = open(&self.0);
        if sightings.is_writer != is_writer {
            (sightings.is_writer, sightings.is_full, sightings.standbys) =
                (is_writer, false, Vec::new());
        }
    }

    pub(crate) fn standbys(&self) -> Vec<String> {
        open(&self.0).standbys.clone()
    }

    /// What is wrong with the disk.
    pub(crate) fn defect(&self) -> Option<Defect> {
        let sightings = open(&self.0);
        let hangs = sightings.writing_since.is_some_and(|it| clock::now() >= it + SLOW);
        let (kind, text) = match sightings.write_error {
            Some(Errno::NOSPC) => (DefectKind::Disk, "its disk is full".to_owned()),
            Some(error) => (DefectKind::Disk, format!("its disk refuses writes: {error}")),
            None if sightings.is_full => (DefectKind::Disk, "its disk is full".to_owned()),
            None if hangs || sightings.write_took >= SLOW => (
                DefectKind::SlowDisk,
                format!(
                    "its disk takes over {} s for a write. Look for the cause, or move the service",
                    SLOW.as_secs()
                ),
            ),
            None => return None,
        };
        Some(Defect { kind, text })
    }
}

impl Sightings {
    fn begins_write(&mut self, now: Instant, due: Instant) -> bool {
        self.writing_since =
            (self.is_writer || self.write_error.is_some() || now >= due).then_some(now);
        self.writing_since.is_some()
    }

    fn note(&mut self, status: &StatusReport, directory: &str) {
        let Some(own) =
            status.writers.iter().find(|it| it.directory == directory && self.is_writer)
        else {
            return;
        };
        let mut problems = status.reasons.iter().filter(|it| it.node_id == status.node_id);
        self.is_full = problems.any(|it| it.kind == ProblemKind::DiskFull);
        self.standbys.clone_from(&own.standbys);
        self.standbys.sort_by_key(|node| own.lag_ms.get(node).copied().unwrap_or(0));
    }
}

/// Writes a block to a file without a name, which neither the service nor the daemon sees.
fn test_write(directory: &Path) -> io::Result<()> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::EXCL | OFlags::CLOEXEC;
    let mut file = File::from(rustix::fs::open(directory, flags, Mode::empty())?);
    file.write_all(&[1; 4_096])?;
    file.sync_data()
}

/// Other errors only say that this process may not write there, or that the file system has no such files.
fn is_of_disk(error: Errno) -> bool {
    matches!(
        error,
        Errno::NOSPC | Errno::DQUOT | Errno::IO | Errno::ROFS | Errno::UCLEAN | Errno::BADMSG
    )
}
