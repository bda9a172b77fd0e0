//! The supervisor's side of the messages in [`pickbox_store::cuts`].

use std::path::Path;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use pickbox_admin::Code;
use pickbox_admin::files::client::{Client, FileError};
use pickbox_admin::services::PAUSE_ANSWER_MAX;
use pickbox_host::text::output::say;
use pickbox_raft::clock;
use pickbox_store::cuts::{PauseAnswer, PauseMessage, PauseStep};
use pickbox_store::files::Index;

use super::SharedRun;
use super::data_place::DataPlace;
use super::obstacle::Obstacle;
use super::reach::{PauseResult, Reach, Readiness};
use crate::background::Directory;

/// An obstacle only delays cuts for this long, as while a unit restarts or a setuid program runs. Then they end.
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

    fn message(&self, step: PauseStep) -> PauseMessage {
        PauseMessage { directory: self.directory.path.clone(), token: self.token, step }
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
    pause_max: Duration,
    /// Until when the lack of a container is no obstacle.
    starting_until: Instant,
}

impl Dialogue {
    pub(super) fn new(mut turn: TurnLink, folder: Option<&Path>, pause_max: Duration) -> Self {
        let place = folder.and_then(|it| DataPlace::find(it, &turn.directory.path));
        if place.is_none() {
            turn.unanswered = None;
        }
        Self {
            client: Client::new(vec![turn.directory.target.clone()]),
            reach: place.map(|place| Reach::new(turn.run.clone(), place, pause_max)),
            ability: Ability::Able,
            pause_max,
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
                        if self.ability == Ability::Unable && self.turn.run.lock().has_ended() =>
                    {
                        Ok(PauseAnswer::Run)
                    }
                    Ok(readiness) => self.offer_pause(readiness),
                    Err(Obstacle::NoContainer) if clock::now() < self.starting_until => {
                        self.offer_pause(Readiness { open: Vec::new(), pause_max: self.pause_max })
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

    fn offer_pause(&mut self, readiness: Readiness) -> Result<PauseAnswer, FileError> {
        if std::mem::replace(&mut self.ability, Ability::Able) == Ability::Unable {
            say(format_args!("pickbox: the service can be paused now, so cuts are turned on."));
        }
        let pause_max_ms = readiness.pause_max.as_millis().try_into().unwrap_or(u64::MAX);
        let answer = self.send(PauseStep::Ready { open: readiness.open, pause_max_ms })?;
        let PauseAnswer::Pause(number) = answer else { return Ok(answer) };
        let PauseResult { length, is_whole } = match &mut self.reach {
            Some(reach) if self.turn.outlasts(Duration::ZERO) => {
                reach.pause(|Readiness { open, pause_max }| {
                    let paused = self.turn.message(PauseStep::Paused { number, open });
                    matches!(self.client.pause_service(&paused, pause_max), Ok(PauseAnswer::Run))
                })
            }
            _ => PauseResult::default(),
        };
        if !is_whole {
            self.starting_until = clock::now();
        }
        let pause_us = length.as_micros().try_into().unwrap_or(u64::MAX);
        self.send(PauseStep::Resumed { number, pause_us, is_whole })
    }

    fn report(&mut self, obstacle: Obstacle) -> Result<PauseAnswer, FileError> {
        if self.ability == Ability::Able {
            self.ability = Ability::HinderedSince(clock::now());
        }
        if matches!(self.ability, Ability::HinderedSince(since) if clock::now() < since + OBSTACLE_GRACE)
        {
            return Ok(PauseAnswer::Run);
        }
        let answer = self.send(PauseStep::Unable)?;
        if answer != PauseAnswer::NoTurn && self.ability != Ability::Unable {
            self.ability = Ability::Unable;
            say(format_args!(
                "pickbox: cuts are off, so files are sent one by one. The service cannot be paused, because {obstacle}."
            ));
        }
        Ok(answer)
    }

    fn send(&mut self, step: PauseStep) -> Result<PauseAnswer, FileError> {
        let answer = match self.client.pause_service(&self.turn.message(step), PAUSE_ANSWER_MAX) {
            // The daemon is older than this program.
            Err(error) if matches!(error.code(), Some(Code::UnknownCommand | Code::BadRequest)) => {
                PauseAnswer::NoTurn
            }
            other => other?,
        };
        self.turn.unanswered = None;
        Ok(answer)
    }
}
