//! The thread of a supervisor that pauses the service when the daemon asks for it, as in its `pausing/dialogue.rs`.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_supervisor::machine::Time;
use pickbox_types::cuts::open::{OpenFiles, PauseReport};
use pickbox_types::cuts::{
    OpenInode, PAUSE_MAX_MS_DEFAULT, PAUSE_MAX_MS_ENDED, PauseAnswer, PauseStep,
};
use pickbox_types::requests::{Answer, Freshness, Query};

use crate::folder_sim::people::lock;
use crate::folder_sim::services::directory;
use crate::folder_sim::services::system::System;
use crate::raft_sim::Random;

const PAUSE_MAX: Duration = Duration::from_millis(PAUSE_MAX_MS_DEFAULT);
const RETRY: Duration = Duration::from_millis(100);
/// The longest wait for cuts before the service starts.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// What goes wrong with the pauses on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::folder_sim::services) enum PauseFault {
    /// Most end while the daemon secures the files, or do not begin.
    RunsOut,
    /// Some process is out of reach.
    Unable,
    /// The connection often breaks, before or after the daemon has got a message.
    Disconnects,
}

/// What the main thread of the supervisor knows of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::folder_sim::services) enum Processes {
    NotStarted,
    Running,
    Ended,
}

/// The processes of the service, as the kernel shows and stops them.
#[derive(Debug, Default)]
pub(in crate::folder_sim::services) struct Freezer {
    pub(super) open: OpenFiles,
    /// The latest end of the present pause.
    until: Option<Time>,
    /// It also ends after so many calls of the daemon.
    calls_left: usize,
    pauses: u64,
}

impl Freezer {
    fn freeze(&mut self, until: Time, calls: usize) {
        (self.until, self.calls_left) = (Some(until), calls);
        self.pauses += 1;
    }

    /// Returns whether the pause has lasted until now.
    pub(in crate::folder_sim::services) fn thaw(&mut self) -> bool {
        self.until.take().is_some()
    }

    /// A pause ends in time even if the supervisor is suspended.
    pub(in crate::folder_sim::services) fn note_time(&mut self, now: Time) {
        self.until.take_if(|until| now >= *until);
    }

    pub(super) fn note_call(&mut self) {
        self.calls_left = self.calls_left.saturating_sub(1);
        if self.calls_left == 0 {
            self.thaw();
        }
    }

    pub(in crate::folder_sim::services) fn is_frozen(&self) -> bool {
        self.until.is_some()
    }

    pub(super) fn pauses(&self) -> u64 {
        self.pauses
    }
}

/// The thread of one turn.
pub(in crate::folder_sim::services) struct Pauser {
    system: Rc<System>,
    token: Index,
    random: RefCell<Random>,
    is_answered: Cell<bool>,
    has_ended: Cell<bool>,
    processes: Cell<Processes>,
}

impl Pauser {
    pub(in crate::folder_sim::services) fn start(system: &Rc<System>, token: Index) -> Rc<Self> {
        let pauser = Rc::new(Self {
            system: system.clone(),
            token,
            random: RefCell::new(Random::new(system.now().subsec_micros().into())),
            is_answered: Cell::new(false),
            has_ended: Cell::new(false),
            processes: Cell::new(Processes::NotStarted),
        });
        system.spawn(pauser.clone().run());
        pauser
    }

    /// Waits until the service may start.
    pub(in crate::folder_sim::services) async fn await_cuts(&self) {
        self.system.wait(START_PATIENCE, || self.is_answered.get()).await;
    }

    pub(in crate::folder_sim::services) fn end(&self) {
        self.has_ended.set(true);
    }

    pub(in crate::folder_sim::services) fn note(&self, processes: Processes) {
        self.processes.set(processes);
    }

    /// A service that has ended needs no pause. But cuts are not turned on just for its last flush.
    async fn is_able(&self) -> bool {
        let has_cuts = async || {
            self.system.record().await.ok().flatten().is_some_and(|it| it.cut_turn().is_some())
        };
        self.system.pause_fault.get() != Some(PauseFault::Unable)
            || self.processes.get() == Processes::Ended && has_cuts().await
    }

    async fn run(self: Rc<Self>) {
        while !self.has_ended.get() {
            let is_able = self.is_able().await;
            let pause_max_ms = match self.processes.get() {
                Processes::Ended => PAUSE_MAX_MS_ENDED,
                Processes::NotStarted | Processes::Running => PAUSE_MAX_MS_DEFAULT,
            };
            let step = |open| {
                if is_able { PauseStep::Ready { open, pause_max_ms } } else { PauseStep::Unable }
            };
            let answer = self.send(step).await;
            self.is_answered.set(self.is_answered.get() || answer.is_some());
            match answer {
                Some(PauseAnswer::Pause(number)) if !self.has_ended.get() => {
                    self.pause(number).await;
                }
                Some(PauseAnswer::Run) if is_able => {}
                _ => self.system.sleep(RETRY).await,
            }
        }
    }

    async fn pause(&self, number: u64) {
        let (system, began) = (&self.system, self.system.now());
        let (mut is_whole, processes) = (false, self.processes.get());
        let paused = |open| PauseStep::Paused { number, open };
        if processes == Processes::Ended {
            is_whole = self.send(paused).await == Some(PauseAnswer::Run)
                && self.processes.get() == processes;
        } else if !self.suffers(PauseFault::RunsOut, 200) {
            let runs_out = self.suffers(PauseFault::RunsOut, 800);
            let calls = if runs_out { self.random.borrow_mut().below(40) } else { usize::MAX };
            lock(&system.freezer).freeze(began + PAUSE_MAX, calls);
            log::debug!("pause {number} begins, with {:?}", self.open());
            let answer = self.send(paused).await;
            is_whole = lock(&system.freezer).thaw() && answer == Some(PauseAnswer::Run);
        }
        let length = system.now().saturating_sub(began).min(PAUSE_MAX);
        let pause_us = u64::try_from(length.as_micros()).unwrap_or(u64::MAX).max(1);
        let pause_us = if processes == Processes::Running { pause_us } else { 0 };
        let resumed = PauseStep::Resumed { number, pause_us, is_whole };
        system.say(format!("{resumed:?}"));
        self.send(|_| resumed).await;
    }

    fn open(&self) -> OpenFiles {
        lock(&self.system.freezer).open.clone()
    }

    fn suffers(&self, fault: PauseFault, chance: u64) -> bool {
        self.system.pause_fault.get() == Some(fault) && self.random.borrow_mut().per_mille(chance)
    }

    async fn send(&self, step: impl FnOnce(Vec<OpenInode>) -> PauseStep) -> Option<PauseAnswer> {
        let query =
            Query::PauseService(PauseReport::new((directory(), self.token), &self.open(), step));
        if self.suffers(PauseFault::Disconnects, 300) {
            if self.random.borrow_mut().per_mille(500) {
                drop(self.system.send(query, Freshness::Local));
            }
            return None;
        }
        match self.system.ask_engine(query, Freshness::Local).await {
            Ok(Answer::PauseService(answer)) => Some(answer),
            _ => None,
        }
    }
}
