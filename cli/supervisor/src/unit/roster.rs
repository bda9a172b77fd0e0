//! What the runner has found during a turn. The pause and the [killer](UnitKiller) read it, also after the runner has died.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};

use crate::pausing::{DataPlace, Extent};
use crate::processes::{ProcessId, ProcessStat};

/// The first argument of the killer. The path of the roster follows.
pub(super) const KILLER: &str = "--kill-service";

/// The processes and units around a running service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Roster {
    /// The top of the folder, and the directory in it.
    pub(super) place: Option<(PathBuf, String)>,
    /// The cgroups of the units that end with the turn.
    pub(crate) cgroups: Vec<PathBuf>,
    /// Those of the units that are only paused.
    pub(crate) guests: Vec<PathBuf>,
    /// The first processes of its containers.
    pub(crate) containers: Vec<ProcessId>,
    /// The active units that systemd stops with it, and that are to run on a standby too.
    pub(super) companions: Vec<String>,
    /// The latest unit or container that has crashed or ended by itself, as a sentence.
    pub(super) failure: Option<String>,
}

impl Roster {
    pub(crate) fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        files::replace(path, &serde_json::to_vec(self)?, PRIVATE_FILE)
    }

    pub(super) fn data_place(&self) -> Option<DataPlace> {
        let (folder, directory) = self.place.as_ref()?;
        DataPlace::find(folder, &RelPath::new(directory.as_str()).ok()?)
    }

    /// What ends with the turn.
    pub(super) fn extent(&self) -> Extent {
        Extent {
            cgroups: self.cgroups.clone(),
            containers: self.containers.clone(),
            ..Extent::default()
        }
    }

    /// Kills all of the service but its `ExecStop=`, which may know containers that the roster lacks. Returns whether
    /// nothing else is left.
    pub(super) fn kill(&self) -> bool {
        self.extent().end_processes(self.data_place().as_ref(), |_| false, is_stop_command)
    }
}

/// Only `ExecStop=` and `ExecStopPost=` get this variable (systemd.exec(5)).
fn is_stop_command(process: &ProcessStat) -> bool {
    let variables = fs::read(format!("/proc/{}/environ", process.pid)).unwrap_or_default();
    variables.split(|byte| *byte == 0).any(|it| it.starts_with(b"SERVICE_RESULT="))
}

/// The process with which the kill script ends a service.
#[derive(Debug)]
pub struct UnitKiller<'a>(&'a Path);

impl<'a> UnitKiller<'a> {
    /// The killer that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &'a [OsString]) -> Option<Self> {
        let [first, roster] = words else { return None };
        (first == KILLER).then(|| Self(Path::new(roster)))
    }

    /// Fails unless it has ended the service.
    pub fn serve(&self) -> ExitCode {
        let has_ended = Roster::read(self.0).is_some_and(|it| it.kill());
        if has_ended { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
