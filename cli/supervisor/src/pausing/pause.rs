//! One pause of a service.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::{Duration, Instant};

use pickbox_support::clock;
use rustix::process::{RawPid, Signal};

use super::census::ServiceProcess;
use super::freezer::{Freezer, FreezerState};
use super::resumer::{Notice, Release};
use crate::processes::{ProcessStat, RunState};

/// The shortest and the longest time between two looks at processes that are stopping.
const LOOK_MIN: Duration = Duration::from_micros(100);
const LOOK_MAX: Duration = Duration::from_millis(1);

/// The processes that are paused. Dropping it lets them go on, except those that somebody else had paused before.
pub(super) struct Pause<'a> {
    /// The resumer learns of each step before it is taken.
    resumer: &'a mut dyn Write,
    until: Instant,
    frozen: BTreeSet<Freezer>,
    stopped: BTreeMap<RawPid, ProcessStat>,
    releases: Vec<Release>,
}

impl<'a> Pause<'a> {
    /// A pause without processes yet, which ends by this time.
    pub(super) fn new(resumer: &'a mut dyn Write, until: Instant) -> io::Result<Self> {
        Notice::begin(until).send(resumer)?;
        Ok(Self {
            resumer,
            until,
            frozen: BTreeSet::new(),
            stopped: BTreeMap::new(),
            releases: Vec::new(),
        })
    }

    /// Pauses these processes, and then those that `census` finds, until it finds no further one. Returns them all.
    pub(super) fn spread(
        &mut self,
        mut processes: Vec<ServiceProcess>,
        mut census: impl FnMut() -> io::Result<Vec<ServiceProcess>>,
    ) -> io::Result<Vec<ServiceProcess>> {
        while !processes.iter().all(|it| self.covers(it)) {
            self.time_left()?;
            processes.retain(|it| !self.covers(it));
            for freezer in processes.iter().filter_map(|it| it.freezer.as_ref()) {
                self.freeze(freezer)?;
            }
            self.wait_until(|| self.frozen.iter().all(|it| it.state() != FreezerState::Freezing))?;
            self.stop(
                processes.iter().filter(|it| it.freezer.is_none()).map(|it| it.stat).collect(),
            )?;
            processes = census()?;
        }
        // What has ended on the way cannot write any more.
        self.stopped.retain(|_, it| it.run_state() != RunState::Ended);
        self.frozen.retain(|it| it.switch.exists());
        Ok(processes)
    }

    /// Whether nothing has run since [`Self::spread`], if the service has these processes now.
    pub(super) fn has_held(&self, processes: &[ServiceProcess]) -> bool {
        let is_stopped = |it: &ProcessStat| it.run_state() == RunState::Stopped;
        processes.iter().all(|it| self.covers(it))
            && self.frozen.iter().all(|it| it.state() == FreezerState::Frozen)
            && self.stopped.values().all(is_stopped)
    }

    pub(super) fn time_left(&self) -> io::Result<Duration> {
        let left = self.until.saturating_duration_since(clock::now());
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
    }

    fn covers(&self, process: &ServiceProcess) -> bool {
        self.stopped.contains_key(&process.stat.pid)
            || process.freezer.as_ref().is_some_and(|it| self.frozen.contains(it))
    }

    fn freeze(&mut self, freezer: &Freezer) -> io::Result<()> {
        if self.frozen.insert(freezer.clone()) && freezer.state() == FreezerState::Thawed {
            self.owe(Release::Thaw(freezer.clone()))?;
            freezer.freeze()?;
        }
        Ok(())
    }

    /// Parents stop before their children, and go on after them. So no shell sees a stopped job, and a parent in
    /// vfork(2), which cannot stop, does not wait for a stopped child.
    fn stop(&mut self, mut rest: Vec<ProcessStat>) -> io::Result<()> {
        while !rest.is_empty() {
            self.time_left()?;
            let running: BTreeSet<_> = rest.iter().map(|it| it.pid).collect();
            let mut eldest: Vec<_> =
                rest.extract_if(.., |it| !running.contains(&it.parent)).collect();
            for process in &eldest {
                self.stopped.insert(process.pid, *process);
            }
            eldest.retain(|it| !it.is_suspended());
            for process in &eldest {
                self.owe(Release::Continue(process.pid))?;
            }
            self.wait_until(|| {
                // This is repeated, because a SIGCONT of somebody else cancels it.
                for process in &eldest {
                    process.signal(Signal::STOP);
                }
                eldest.retain(|it| it.run_state() == RunState::Running);
                eldest.is_empty()
            })?;
        }
        Ok(())
    }

    fn owe(&mut self, release: Release) -> io::Result<()> {
        Notice::Owe(release.clone()).send(self.resumer)?;
        self.releases.push(release);
        Ok(())
    }

    fn wait_until(&self, mut is_done: impl FnMut() -> bool) -> io::Result<()> {
        let mut rest = LOOK_MIN;
        while !is_done() {
            std::thread::sleep(rest.min(self.time_left()?));
            rest = (rest * 2).min(LOOK_MAX);
        }
        Ok(())
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        Release::perform_all(&self.releases);
        let _ = Notice::End.send(self.resumer);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Child, Command, Stdio};

    use pickbox_types::name::RelPath;
    use rustix::process::Pid;

    use super::*;
    use crate::pausing::census::{Census, Extent};
    use crate::pausing::data_place::DataPlace;

    /// A shell and two children, which end when this is dropped.
    struct Family {
        shell: Child,
        census: Census,
    }

    impl Family {
        fn start() -> Self {
            let mut command = Command::new("sh");
            command.args(["-c", "setsid cat | cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut shell = command.spawn().unwrap();
            shell.stdin.as_mut().unwrap().write_all(b"x").unwrap();
            shell.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
            let place =
                DataPlace::find(&std::env::temp_dir(), &RelPath::new("no-such-service").unwrap());
            Self { shell, census: Census::new(place.unwrap()) }
        }

        fn processes(&mut self) -> Vec<ServiceProcess> {
            let command = Some(Pid::from_child(&self.shell).as_raw_pid());
            self.census.take(&Extent { command, ..Extent::default() }).unwrap()
        }

        /// It begins with the shell alone, as if the children were born during the pause.
        fn pause<'a>(&mut self, resumer: &'a mut Vec<u8>) -> Pause<'a> {
            let mut pause = Pause::new(resumer, clock::now() + Duration::from_mins(1)).unwrap();
            let shell = self.processes()[..1].to_vec();
            pause.spread(shell, || Ok(self.processes())).unwrap();
            pause
        }

        fn stopped(&mut self) -> usize {
            self.processes().iter().filter(|it| it.stat.is_suspended()).count()
        }
    }

    impl Drop for Family {
        fn drop(&mut self) {
            self.shell.wait().unwrap();
        }
    }

    #[test]
    fn a_pause_reaches_all_descendants_and_is_spoilt_if_one_goes_on() {
        let (mut family, mut notices) = (Family::start(), Vec::new());
        let pause = family.pause(&mut notices);
        assert_eq!(family.stopped(), 3);
        assert!(pause.has_held(&family.processes()));
        assert!(!pause.has_held(&Family::start().processes()), "these have joined the service");
        family.processes()[2].stat.signal(Signal::CONT);
        assert!(!pause.has_held(&family.processes()));
        drop(pause);
        assert_eq!(family.stopped(), 0);
        assert_eq!(String::from_utf8(notices).unwrap().matches("continue").count(), 3);
    }

    #[test]
    fn processes_that_were_stopped_before_stay_stopped() {
        let (mut family, mut notices) = (Family::start(), Vec::new());
        let _before = family.pause(&mut notices);
        assert!(family.pause(&mut Vec::new()).has_held(&family.processes()));
        assert_eq!(family.stopped(), 3);
    }
}
