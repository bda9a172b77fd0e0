//! The supervisor's side of the messages in [`pickbox_types::cuts`].

use std::path::Path;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use pickbox_admin::files::client::{Client, FileError};
use pickbox_admin::services::PAUSE_ANSWER_MAX;
use pickbox_base::text::output::say;
use pickbox_client::services::fetch_service;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::cuts::limit::PauseLimit;
use pickbox_types::cuts::open::{OpenFiles, PauseReport};
use pickbox_types::cuts::{OpenInode, PauseAnswer, PauseStep};
use pickbox_types::requests::Freshness;

use super::SharedRun;
use super::data_place::DataPlace;
use super::obstacle::Obstacle;
use super::reach::{PauseResult, Reach, Readiness};
use crate::background::Directory;

/// An obstacle only delays cuts for this long, as while a unit restarts or a setuid program runs. Then it is reported.
const OBSTACLE_GRACE: Duration = Duration::from_secs(4);
/// Before that grace begins, the first container may take this long to start, unless a cut is waiting.
const CONTAINER_START: Duration = Duration::from_secs(30);
/// The time between two looks at an obstacle, and between two tries to reach the daemon.
const RETRY: Duration = Duration::from_millis(100);
/// The longest time between two messages to a daemon that takes no cuts.
const NO_TURN_MAX: Duration = Duration::from_secs(5);
/// The priority of the thread. A paused service waits for it, so it must not wait behind the other work of a busy host.
const NICE: i32 = -10;

/// What connects the thread with its turn.
#[derive(Debug)]
pub(super) struct TurnLink {
    pub(super) directory: Directory,
    pub(super) token: Index,
    pub(super) run: SharedRun,
    /// It is disconnected when the turn ends.
    pub(super) ended: Receiver<()>,
    /// Dropping it lets the service start.
    pub(super) unanswered: Option<Sender<()>>,
}

impl TurnLink {
    fn outlasts(&self, rest: Duration) -> bool {
        self.ended.recv_timeout(rest) == Err(RecvTimeoutError::Timeout)
    }

    fn report(
        &self,
        open: &OpenFiles,
        step: impl FnOnce(Vec<OpenInode>) -> PauseStep,
    ) -> PauseReport {
        PauseReport::new((self.directory.path.clone(), self.token), open, step)
    }

    /// Whether the changes of the turn reach the log only in cuts.
    fn has_cuts(&self) -> bool {
        let record = fetch_service(&self.directory.target, &self.directory.path, Freshness::Local);
        record.ok().flatten().is_some_and(|it| it.cut_turn().is_some())
    }
}

/// Whether the service could be paused at the last look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ability {
    Able,
    HinderedSince(Instant),
    /// The daemon and the admin have been told.
    Unable,
}

/// The messages of one turn.
#[derive(Debug)]
pub(super) struct Dialogue {
    turn: TurnLink,
    client: Client,
    /// `None` if this process does not see the folder.
    reach: Option<Reach>,
    ability: Ability,
    limit: PauseLimit,
    /// Until when the lack of a container is no obstacle.
    starting_until: Instant,
}

impl Dialogue {
    pub(super) fn new(mut turn: TurnLink, folder: Option<&Path>, limit: PauseLimit) -> Self {
        let place = folder.and_then(|it| DataPlace::find(it, &turn.directory.path));
        if place.is_none() {
            turn.unanswered = None;
        }
        Self {
            client: Client::new(vec![turn.directory.target.clone()]),
            reach: place.map(|place| Reach::new(turn.run.clone(), place, limit)),
            ability: Ability::Able,
            limit,
            starting_until: clock::now() + CONTAINER_START,
            turn,
        }
    }

    /// Returns when the turn has ended.
    pub(super) fn run(mut self) {
        // On Linux this concerns only the calling thread. It fails without root.
        let _ = rustix::process::setpriority_process(None, NICE);
        let mut rest = Duration::ZERO;
        while self.turn.outlasts(rest) {
            let answer =
                match self.reach.as_mut().ok_or(Obstacle::NoFolder).and_then(Reach::readiness) {
                    // Cuts are not turned on just for the last flush.
                    Ok(_)
                        if self.ability == Ability::Unable
                            && self.turn.run.lock().has_ended()
                            && !self.turn.has_cuts() =>
                    {
                        Ok(PauseAnswer::Run)
                    }
                    Ok(readiness) => self.offer_pause(&readiness),
                    Err(Obstacle::NoContainer) if clock::now() < self.starting_until => {
                        let pause_max = Duration::from_millis(self.limit.ms());
                        self.offer_pause(&Readiness { open: OpenFiles::new(), pause_max })
                    }
                    Err(obstacle) => self.report(obstacle),
                };
            rest = match (answer, self.ability) {
                (Ok(PauseAnswer::NoTurn), _) => (rest * 2).clamp(RETRY, NO_TURN_MAX),
                (Ok(_), Ability::Able) => Duration::ZERO,
                _ => RETRY,
            };
        }
    }

    fn offer_pause(&mut self, readiness: &Readiness) -> Result<PauseAnswer, FileError> {
        if std::mem::replace(&mut self.ability, Ability::Able) == Ability::Unable {
            say(format_args!("pickbox: the service can be paused now, so it gets cuts."));
        }
        let pause_max_ms = readiness.pause_max.as_millis().try_into().unwrap_or(u64::MAX);
        let answer = self.send(
            &self.turn.report(&readiness.open, |open| PauseStep::Ready { open, pause_max_ms }),
        )?;
        let PauseAnswer::Pause(number) = answer else { return Ok(answer) };
        let PauseResult { length, is_whole } = match &mut self.reach {
            Some(reach) if self.turn.outlasts(Duration::ZERO) => {
                reach.pause(|Readiness { open, pause_max }| {
                    let paused = self.turn.report(&open, |open| PauseStep::Paused { number, open });
                    matches!(self.client.report_pause(&paused, pause_max), Ok(PauseAnswer::Run))
                })
            }
            _ => PauseResult::default(),
        };
        if !is_whole {
            self.starting_until = clock::now();
        }
        let pause_us = length.as_micros().try_into().unwrap_or(u64::MAX);
        self.send_step(PauseStep::Resumed { number, pause_us, is_whole })
    }

    fn report(&mut self, obstacle: Obstacle) -> Result<PauseAnswer, FileError> {
        if self.ability == Ability::Able {
            self.ability = Ability::HinderedSince(clock::now());
        }
        if matches!(self.ability, Ability::HinderedSince(since) if clock::now() < since + OBSTACLE_GRACE)
        {
            return Ok(PauseAnswer::Run);
        }
        let answer = self.send_step(PauseStep::Unable)?;
        if answer != PauseAnswer::NoTurn && self.ability != Ability::Unable {
            self.ability = Ability::Unable;
            say(format_args!(
                "pickbox: the service cannot be paused, because {obstacle}. If it has had cuts, its standbys stay at the \
                 last one. Otherwise cuts are off, so files are sent one by one."
            ));
        }
        Ok(answer)
    }

    fn send_step(&mut self, step: PauseStep) -> Result<PauseAnswer, FileError> {
        self.send(&self.turn.report(&OpenFiles::new(), |_| step))
    }

    fn send(&mut self, report: &PauseReport) -> Result<PauseAnswer, FileError> {
        let answer = self.client.report_pause(report, PAUSE_ANSWER_MAX)?;
        self.turn.unanswered = None;
        Ok(answer)
    }
}
