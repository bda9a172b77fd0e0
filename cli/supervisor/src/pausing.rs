//! Pauses a service for its cuts, when the daemon asks for that (`dialogue.rs`).
//!
//! A census finds the processes of the service. The cgroup of its command or unit is frozen, and the processes outside
//! that get SIGSTOP. The [`resumer`] ends a pause if this process cannot.

mod census;
mod command_cgroup;
mod data_place;
mod dialogue;
mod freezer;
mod obstacle;
mod open_files;
mod pause;
mod reach;
pub mod resumer;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_channel::{Sender, bounded};
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::cuts::limit::PauseLimit;

use self::dialogue::{Dialogue, TurnLink};
use crate::background::Directory;
use crate::signals::start_without_signals;

pub(crate) use self::census::Extent;
pub use self::command_cgroup::CgroupEntry;
pub(crate) use self::command_cgroup::CommandCgroup;
pub(crate) use self::data_place::DataPlace;
pub(crate) use self::freezer::Membership;

/// How long the start of a service waits for the daemon to turn cuts on.
const TURN_ON_MAX: Duration = Duration::from_secs(5);

/// How the admin wants the directory of a service to be replicated.
#[derive(Clone, Debug)]
pub struct CutOptions {
    /// The longest pause. `None` turns cuts off.
    pub pause_limit: Option<PauseLimit>,
    /// Whether nothing reads the directory on this host while it stands by.
    pub has_no_readers: bool,
    /// The top of the folder on this host, if it is known.
    pub folder: Option<PathBuf>,
}

/// What the main thread knows of the service.
#[derive(Clone, Debug, Default)]
struct Run {
    /// How often it was started in this turn.
    starts: u64,
    /// Where its processes are, unless it has ended.
    extent: Option<Extent>,
    /// Whether its start is complete.
    has_started: bool,
    /// When it is ended unless its lock is renewed. It must be able to handle signals then.
    deadline: Option<Instant>,
    /// The length of its earlier pauses, and since when it has been paused.
    paused_for: Duration,
    paused_since: Option<Instant>,
    /// Whether the admin may have stopped all of its processes.
    is_in_maintenance: bool,
}

impl Run {
    fn end_pause(&mut self, length: Duration) {
        (self.paused_for, self.paused_since) = (self.paused_for + length, None);
    }

    fn has_ended(&self) -> bool {
        self.starts > 0 && self.extent.is_none()
    }
}

#[derive(Clone, Debug, Default)]
struct SharedRun(Arc<Mutex<Run>>);

impl SharedRun {
    fn current(&self) -> Run {
        let run = self.lock().clone();
        Run { extent: run.extent.map(Extent::current), ..run }
    }

    fn lock(&self) -> MutexGuard<'_, Run> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tells for how long a service has been paused in this turn.
#[derive(Clone, Debug, Default)]
pub(crate) struct PauseClock(SharedRun);

impl PauseClock {
    pub(crate) fn total(&self) -> Duration {
        let run = self.0.lock();
        run.paused_for
            + run.paused_since.map_or(Duration::ZERO, |it| clock::now().duration_since(it))
    }
}

/// The thread that pauses the service during one turn. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Pauser {
    run: SharedRun,
    _alive: Sender<()>,
}

impl Pauser {
    /// Starts the thread unless cuts are off, and gives the daemon a moment to turn them on.
    pub(crate) fn start(
        directory: &Directory,
        token: Index,
        options: &CutOptions,
    ) -> Result<Option<Self>, CliError> {
        let Some(limit) = options.pause_limit else { return Ok(None) };
        let ((alive, ended), (unanswered, answered)) = (bounded(0), bounded(0));
        let run = SharedRun::default();
        let turn = TurnLink {
            directory: directory.clone(),
            token,
            run: run.clone(),
            ended,
            unanswered: Some(unanswered),
        };
        let dialogue = Dialogue::new(turn, options.folder.as_deref(), limit);
        start_without_signals("pause", move || dialogue.run())?;
        let _ = answered.recv_timeout(TURN_ON_MAX);
        Ok(Some(Self { run, _alive: alive }))
    }

    /// Starts the service with `start`, so that no pause can miss its first process.
    pub(crate) fn admit<T>(
        &self,
        start: impl FnOnce() -> io::Result<(T, Extent)>,
    ) -> io::Result<T> {
        let mut run = self.run.lock();
        run.starts += 1;
        run.is_in_maintenance = false;
        let (started, extent) = start()?;
        run.extent = Some(extent);
        Ok(started)
    }

    pub(crate) fn clock(&self) -> PauseClock {
        PauseClock(self.run.clone())
    }

    /// No pause lasts beyond this time.
    pub(crate) fn set_deadline(&self, deadline: Instant) {
        self.run.lock().deadline = Some(deadline);
    }

    /// During maintenance, a service without a process gets cuts too. Each start ends that.
    pub(crate) fn set_maintenance(&self, is_on: bool) {
        self.run.lock().is_in_maintenance = is_on;
    }

    /// Says whether the start of the service is complete. Until then it need not have a process.
    pub(crate) fn set_started(&self, has_started: bool) {
        self.run.lock().has_started = has_started;
    }

    /// All processes of the service were ended.
    pub(crate) fn note_end(&self) {
        let mut run = self.run.lock();
        (run.extent, run.deadline) = (None, None);
    }
}
