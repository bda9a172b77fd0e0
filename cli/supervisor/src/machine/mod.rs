//! The decisions of the supervisor, as a state machine without I/O, clock or randomness.
//!
//! A driver performs one [`Action`] at a time, and passes its [`Event`] and fresh [`Readings`] to [`Supervisor::step`].
//! The supervisor is first a standby (`standby.rs`), and then has a turn as the writer (`turn.rs`). It stands by again
//! after a turn that the admin has ended with `pickbox service`, and exits after any other. During a turn,
//! `care.rs` decides when a service that cannot do its job is restarted or handed over, unless it is in
//! maintenance (`maintenance.rs`).
//!
//! The lock decides who runs the service, and the rule `writer` whose changes count. The rule outlives the lock. So a host
//! that crashed keeps its unsent changes unless another one has taken over, and then they never go live.

mod care;
mod checks;
mod maintenance;
mod precedence;
mod protocol;
mod reports;
mod standby;
#[cfg(test)]
mod tests;
mod turn;

use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_types::name::RelPath;
use pickbox_types::services::HostCondition;

use self::standby::Standby;
use self::turn::Turn;

pub use self::precedence::WRITER_PATIENCE;
pub use self::protocol::{
    Action, CheckResult, Defect, DefectKind, Effect, Event, Health, LockReading, MemberReading,
    Next, Outcome, Progress, Readings, SendFailure, Step, Time,
};

/// What a supervisor is responsible for.
#[derive(Clone, Debug)]
pub struct Assignment {
    /// The name of this host's node.
    pub node: String,
    /// The directory of the service.
    pub path: RelPath,
    /// How long the lock lasts after each renewal.
    pub ttl: Duration,
    /// The name of the service, if it has one.
    pub name: Option<String>,
    /// How long the service may take to stop while the lock is safe. [`Duration::MAX`] is no limit.
    pub stop_timeout: Duration,
    /// The addresses that move with it, and whether it has a check.
    pub setup: HostCondition,
}

/// The supervisor of one service on one host.
#[derive(Debug)]
pub struct Supervisor {
    assignment: Assignment,
    /// `None` after the exit.
    role: Option<Role>,
}

#[derive(Debug)]
enum Role {
    Standby(Box<Standby>),
    Writer(Box<Turn>),
}

/// Where a step leads.
enum Transition {
    To(Role, Action),
    Exit(Result<Outcome, CliError>),
}

/// What a role reads and writes during one step.
struct Context<'a> {
    assignment: &'a Assignment,
    readings: &'a Readings,
    effects: Vec<Effect>,
}

impl Context<'_> {
    fn announce(&mut self, message: String) {
        self.effects.push(Effect::Say(message));
    }
}

impl Supervisor {
    /// A new supervisor, and its first action.
    #[must_use]
    pub fn start(assignment: Assignment) -> (Self, Action) {
        (Self { assignment, role: Some(Role::Standby(Box::default())) }, Action::KeepStopped)
    }

    /// Takes the result of the last action, and decides what follows. A step after the exit does nothing, and
    /// reports a stop.
    #[must_use]
    pub fn step(&mut self, event: Event, readings: &Readings) -> Step {
        let mut context = Context { assignment: &self.assignment, readings, effects: Vec::new() };
        let transition = match self.role.take() {
            Some(Role::Standby(standby)) => standby.step(event, &mut context),
            Some(Role::Writer(turn)) => turn.step(event, &mut context),
            None => Transition::Exit(Ok(Outcome::Stopped)),
        };
        let next = match transition {
            Transition::To(role, action) => {
                self.role = Some(role);
                Next::Perform(action)
            }
            Transition::Exit(result) => Next::Exit(result),
        };
        Step { effects: context.effects, next }
    }
}
