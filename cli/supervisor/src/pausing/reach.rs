//! Decides whether all of a service can be paused, and pauses it.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use pickbox_admin::services::PAUSE_ANSWER_MAX;
use pickbox_base::text::output::say;
use pickbox_support::clock;
use pickbox_types::cuts::limit::PauseLimit;
use pickbox_types::cuts::open::OpenFiles;

use super::census::{Census, ServiceProcess};
use super::data_place::DataPlace;
use super::obstacle::Obstacle;
use super::open_files::{self, OpenFileCache};
use super::pause::Pause;
use super::resumer::Resumer;
use super::{Run, SharedRun};

/// A service that can be paused.
#[derive(Debug)]
pub(super) struct Readiness {
    pub(super) open: OpenFiles,
    /// How long the daemon may take to secure its files.
    pub(super) pause_max: Duration,
}

/// How a pause went.
#[derive(Debug, Default)]
pub(super) struct PauseResult {
    pub(super) length: Duration,
    pub(super) is_whole: bool,
}

/// The supervisor's hold on the processes of its service.
#[derive(Debug)]
pub(super) struct Reach {
    run: SharedRun,
    limit: PauseLimit,
    /// The origin of the limit's clock.
    began: Instant,
    census: Census,
    open_files: OpenFileCache,
    resumer: Option<Resumer>,
    /// Once a container was found, the lack of one means that it has ended, not that it is hidden.
    has_found_container: bool,
    thaw_script: String,
    /// Whether the admin has been told how the service is paused.
    is_announced: bool,
}

impl Reach {
    pub(super) fn new(run: SharedRun, place: DataPlace, limit: PauseLimit) -> Self {
        Self {
            run,
            limit,
            began: clock::now(),
            census: Census::new(place),
            open_files: OpenFileCache::default(),
            resumer: None,
            has_found_container: false,
            thaw_script: String::new(),
            is_announced: false,
        }
    }

    /// How long the next pause of the running service may last.
    pub(super) fn pause_max(&self) -> Duration {
        Duration::from_millis(self.limit.ms())
    }

    /// Examines the service while it runs.
    pub(super) fn readiness(&mut self) -> Result<Readiness, Obstacle> {
        self.census.review();
        let run = self.run.current();
        let processes = self.prepare(&run)?;
        let has_ended = run.has_ended() && processes.is_empty();
        Ok(Readiness {
            open: self.open_files.list(&processes, &self.census.place)?,
            pause_max: if has_ended { PAUSE_ANSWER_MAX } else { self.pause_max() },
        })
    }

    /// Pauses the service while `secure` runs, which returns whether it has succeeded.
    pub(super) fn pause(&mut self, secure: impl FnOnce(Readiness) -> bool) -> PauseResult {
        let run = self.run.current();
        let Ok(processes) = self.prepare(&run) else { return PauseResult::default() };
        self.announce(&processes);
        let (start, is_empty) = (clock::now(), processes.is_empty());
        self.run.lock().paused_since = Some(start);
        let is_whole = self.hold(&run, processes, secure) == Ok(true);
        let length = if is_empty { Duration::ZERO } else { clock::now().duration_since(start) };
        self.run.lock().end_pause(length);
        let was_complete = self.census.was_complete(&run.extent.unwrap_or_default());
        let is_whole = is_whole && was_complete && self.run.lock().starts == run.starts;
        let before = self.pause_max();
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.limit.paused(ms(length), is_whole, ms(start.duration_since(self.began)));
        if self.pause_max() > before {
            say(format_args!(
                "pickbox: the cuts of the service need longer pauses, so these may now last up to {} s. To set a \
                 fixed limit, pass --max-pause.",
                self.pause_max().as_secs()
            ));
        }
        PauseResult { length, is_whole }
    }

    fn hold(
        &mut self,
        run: &Run,
        processes: Vec<ServiceProcess>,
        secure: impl FnOnce(Readiness) -> bool,
    ) -> Result<bool, Obstacle> {
        let until =
            clock::now() + if processes.is_empty() { PAUSE_ANSWER_MAX } else { self.pause_max() };
        let Some(resumer) = &mut self.resumer else { return Ok(false) };
        let extent = run.extent.clone().unwrap_or_default();
        let mut pause =
            Pause::new(&mut resumer.notices, run.deadline.map_or(until, |it| it.min(until)))?;
        let processes = pause.spread(processes, || self.census.update(&extent))?;
        let open = open_files::list(&processes, &self.census.place)?;
        Ok(secure(Readiness { open, pause_max: pause.time_left()? })
            && pause.has_held(&self.census.update(&extent)?))
    }

    /// Finds the processes, and makes sure that they can be paused and would be resumed.
    fn prepare(&mut self, run: &Run) -> Result<Vec<ServiceProcess>, Obstacle> {
        let extent = run.extent.clone().unwrap_or_default();
        let processes = self.census.take(&extent)?;
        self.has_found_container |= processes.iter().any(|it| it.is_contained);
        if extent.has_containers && !self.has_found_container && extent.containers.is_empty() {
            return Err(Obstacle::NoContainer);
        }
        if run.extent.is_some() && processes.is_empty() && !run.is_in_maintenance {
            return Err(if run.has_started { Obstacle::NoProcess } else { Obstacle::NotStarted });
        }
        if let Some(process) =
            processes.iter().find(|it| it.freezer.is_none() && it.stat.refuses_signals())
        {
            return Err(Obstacle::Denied(process.stat.pid));
        }
        if !self.resumer.as_ref().is_some_and(Resumer::is_at_work) {
            self.resumer = Some(Resumer::start()?);
        }
        let script: BTreeSet<_> = processes.iter().map(ServiceProcess::thaw_command).collect();
        let script = String::from_iter(script);
        if let Some(path) = &extent.thaw_script
            && (script != self.thaw_script || !path.exists())
        {
            fs::write(path, &script)?;
            self.thaw_script = script;
        }
        Ok(processes)
    }

    fn announce(&mut self, processes: &[ServiceProcess]) {
        if processes.is_empty() || std::mem::replace(&mut self.is_announced, true) {
            return;
        }
        let what = if self.has_found_container {
            "the service and its containers are"
        } else {
            "the service is"
        };
        let how = match processes.iter().filter(|it| it.freezer.is_some()).count() {
            0 => "SIGSTOP",
            frozen if frozen == processes.len() => "the cgroup freezer",
            _ => "the cgroup freezer and SIGSTOP",
        };
        say(format_args!("pickbox: for each cut, {what} paused with {how}."));
    }
}
