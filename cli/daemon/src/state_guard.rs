//! Looks after the directories of a running node, which `rm -r`, `chown -R` or a deployment can reach.
//!
//! | what happens | to the state directory | to the history and the unfinished files |
//! |---|---|---|
//! | it is deleted | the daemon ends | the daemon starts again, and fetches the old versions |
//! | other users get access | an alarm | the daemon closes the directory again |

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pickbox_base::installed::service_place::{Exposure, SERVICES, trusted_users};
use pickbox_base::private_directory::{keep_private, open_to_others, open_words};
use pickbox_base::settings::options::DaemonOptions;
use pickbox_fs::{Dir, FolderError};
use pickbox_raft::disk::RealDisk;
use pickbox_store::engine::StateDir;
use pickbox_support::terminal::shell_path;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::Name;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::services::ServiceOrder;
use pickbox_types::writers::WriterStatus;
use rustix::process::geteuid;

/// How often the directories are examined.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The entries of the state directory without which a node is no member.
const VITAL: [&str; 2] = ["identity", "wal"];

/// The alarms about the directories of a node, for the status.
#[derive(Clone, Debug)]
pub(crate) struct StateAlarm {
    risk: Arc<Mutex<Option<Risk>>>,
    folder: PathBuf,
    /// The users who may own the folder.
    trusted: Vec<u32>,
}

impl StateAlarm {
    pub(crate) fn get(&self) -> Option<Alarm> {
        let risk = *self.risk.lock().unwrap_or_else(PoisonError::into_inner);
        risk.map(|risk| Alarm::new(ProblemKind::StateAtRisk, risk.words()))
    }

    /// The alarm if other accounts can get at the data that `pickbox service add` has copied into the folder.
    pub(crate) fn of_services(&self, writers: &[WriterStatus]) -> Option<Alarm> {
        let is_added =
            |it: &&WriterStatus| Path::new(&it.directory).parent() == Some(Path::new(SERVICES));
        let records = writers.iter().filter(is_added).filter_map(|it| it.service.as_ref());
        let name = records
            .filter(|it| it.order != ServiceOrder::Removed)
            .find_map(|it| it.name.as_ref())?;
        let exposure = Exposure::find(&self.folder, &self.folder.join(SERVICES), &self.trusted)?;
        Some(Alarm::new(ProblemKind::StateAtRisk, exposure.problem(name)))
    }

    /// Returns whether it is another one than before.
    fn set(&self, risk: Option<Risk>) -> bool {
        std::mem::replace(&mut *self.risk.lock().unwrap_or_else(PoisonError::into_inner), risk)
            != risk
    }
}

/// What is wrong, while the node can go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Risk {
    Exposed,
    Moved,
    HistoryExposed,
    WithoutWorkDir,
}

impl Risk {
    /// Any user may read an alarm, so the paths are in the log.
    fn words(self) -> &'static str {
        match self {
            Self::Exposed => {
                "other users can access the state directory with the host's key, and the daemon will refuse to start: \
                 run the command in its log (event=state_at_risk), and then `pickbox member rotate-key`"
            }
            Self::Moved => {
                "the state directory was moved, so the next start will not find it: move it back"
            }
            Self::HistoryExposed => {
                "other users can access the file history: run the command in the daemon's log (event=state_at_risk)"
            }
            Self::WithoutWorkDir => {
                "the work directory is missing or on another mount than the folder, so the file history is kept elsewhere, \
                 perhaps in the folder: correct work-dir if it is wrong, and restart the daemon"
            }
        }
    }
}

/// What a node cannot go on without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// Its identity or its log.
    State,
    /// The contents of the work directory, which may be about to go too. The sandbox keeps the daemon from creating it.
    WorkDir,
    /// The history or the unfinished files, in another place.
    History,
}

impl Loss {
    pub(super) fn words(self, options: &DaemonOptions) -> String {
        match self {
            Self::State => gone_words(options),
            Self::WorkDir | Self::History => {
                "the directory with the file history and the unfinished files was deleted"
                    .to_owned()
            }
        }
    }
}

/// What to do about a member without its state.
pub(super) fn gone_words(options: &DaemonOptions) -> String {
    format!(
        "The state of this host in {} was deleted; its folder is kept. To take it back into its cluster, run `pickbox token \
         create --node {}` on another host, and `pickbox setup {} --token-file FILE` here (or start pickboxd with \
         --token-file). See docs/reference/hosts.md#if-its-state-was-deleted",
        shell_path(&options.state_dir),
        options.node_id,
        shell_path(&options.data_dir)
    )
}

/// The open directories of a node.
#[derive(Debug)]
pub(super) struct StateGuard {
    disk: RealDisk,
    top: (Dir, PathBuf),
    /// The directory with the history, if that is another one.
    near: Option<(Dir, PathBuf)>,
    /// The work directory of the settings.
    work_dir: Option<PathBuf>,
    needed: Vec<Dir>,
    alarm: StateAlarm,
}

impl StateGuard {
    pub(super) fn new(
        disk: RealDisk,
        state: &StateDir,
        options: &DaemonOptions,
    ) -> Result<Self, FolderError> {
        let near = state.near().map(|(dir, path)| dir.reopen().map(|dir| (dir, path.to_owned())));
        let guard = Self {
            disk,
            top: (state.dir()?, options.state_dir.clone()),
            near: near.transpose()?,
            work_dir: options.work_dir.clone(),
            // Some file systems never count links.
            needed: state.needed()?.into_iter().filter(|dir| !is_deleted(dir)).collect(),
            alarm: StateAlarm {
                risk: Arc::default(),
                folder: options.data_dir.clone(),
                trusted: trusted_users(geteuid().as_raw()),
            },
        };
        guard.look();
        Ok(guard)
    }

    pub(super) fn alarm(&self) -> StateAlarm {
        self.alarm.clone()
    }

    /// What has been deleted.
    pub(super) fn loss(&self) -> Option<Loss> {
        let is_absent = |name: &str| {
            matches!(self.top.0.stat(&Name::made(name.to_owned())), Err(FolderError::Absent(_)))
        };
        if VITAL.into_iter().any(is_absent) {
            Some(Loss::State)
        } else if self.needed.iter().any(is_deleted) {
            Some(if self.work().is_some() { Loss::WorkDir } else { Loss::History })
        } else {
            None
        }
    }

    /// The work directory, if it is in use.
    fn work(&self) -> Option<&Dir> {
        let near = self.near.as_ref().filter(|(_, path)| self.work_dir.as_ref() == Some(path));
        near.map(|(dir, _)| dir)
    }

    /// Closes what has been opened to others, and updates the alarm.
    pub(super) fn look(&self) {
        let (risk, detail) = self.risk().unzip();
        if self.alarm.set(risk) {
            match detail {
                Some(detail) => log::error!("event=state_at_risk detail=\"{detail}\""),
                None => log::info!("event=state_safe"),
            }
        }
    }

    fn risk(&self) -> Option<(Risk, String)> {
        let history = self.near.as_ref().and_then(|(dir, path)| keep_private(dir, path).err());
        let (top, path) = &self.top;
        let shown = shell_path(path);
        if !self.disk.has_private_entries() {
            // The alarm stays either way: the key may have been read.
            let _ = keep_private(top, path);
            return Some((Risk::Exposed, open_words(path)));
        }
        if open_to_others(top).is_some() {
            return Some((Risk::Exposed, open_words(path)));
        }
        let here = top.stat_self().ok().map(|stat| stat.ino);
        if path.symlink_metadata().ok().map(|found| found.ino()) != here {
            return Some((Risk::Moved, format!("the state directory is no longer at {shown}")));
        }
        let unused = self.work_dir.as_ref().filter(|_| self.work().is_none());
        let unused =
            unused.map(|it| format!("the work directory {} is not in use", shell_path(it)));
        history.map(|it| (Risk::HistoryExposed, it)).or(unused.map(|it| (Risk::WithoutWorkDir, it)))
    }
}

fn is_deleted(dir: &Dir) -> bool {
    dir.stat_self().is_ok_and(|stat| stat.nlink == 0)
}
