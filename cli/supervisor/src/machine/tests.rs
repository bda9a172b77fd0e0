//! Properties of the machine, on a host whose answers, delays and renewals are drawn from a seed.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use pickbox_admin::Code;
use pickbox_admin::files::LockReport;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::Name;
use pickbox_types::services::{ServiceRecord, Turn as ServiceTurn, TurnReport};
use pickbox_types::writers::standbys_path;
use twox_hash::XxHash3_64;

use super::*;

const SEEDS: u64 = 1_000;
/// Each run is told to stop within so many steps.
const STOP_WITHIN: u64 = 200;
const TTL: Duration = Duration::from_secs(10);
const TOKEN: Index = Index::new(100);
/// The wait statuses of SIGTERM and of the exit code 143.
const TERMINATED: [i32; 2] = [15, 143 << 8];

/// An action with its result, and the effects that the machine answered with.
struct Record {
    action: Action,
    before: Readings,
    failure: Option<Code>,
    effects: Vec<Effect>,
}

#[derive(Default)]
struct Run {
    seed: u64,
    draws: u64,
    readings: Readings,
    /// The hosts with an older ticket.
    ahead: u32,
    free_since: Option<Time>,
    /// For how long the service had been seen free at each request for the lock.
    waited: Vec<Option<Duration>>,
    exited: Option<ExitStatus>,
    is_overdue: bool,
    records: Vec<Record>,
    result: Option<Result<Outcome, CliError>>,
}

fn path() -> RelPath {
    RelPath::new("wiki").unwrap()
}

fn assignment() -> Assignment {
    Assignment {
        node: "here".to_owned(),
        path: path(),
        ttl: TTL,
        name: None,
        stop_timeout: TTL,
        setup: HostCondition::default(),
    }
}

impl Run {
    fn of(seed: u64) -> Self {
        let mut run = Self { seed, ..Self::default() };
        run.ahead = run.pick(&[0, 1, 2]);
        let stop_at = run.draw(STOP_WITHIN);
        let (mut supervisor, mut action) = Supervisor::start(assignment());
        for number in 0..STOP_WITHIN * 2 {
            let before = run.readings.clone();
            run.readings.is_told_to_stop = number >= stop_at;
            run.readings.is_terminated = number >= stop_at;
            run.pass_time();
            let event = run.perform(action);
            let failure = if let Event::Failed(error) = &event { error.code() } else { None };
            let Step { effects, next } = supervisor.step(event, &run.readings);
            for effect in &effects {
                match effect {
                    Effect::ReleaseLock | Effect::AbandonLock => run.readings.lock = None,
                    Effect::ReleaseTicket => run.readings.ticket = None,
                    Effect::SendRest(_) => {
                        let failure = CliError::Cluster(String::new()).into();
                        run.readings.sent =
                            Some(if run.draw(4) == 0 { Err(failure) } else { Ok(()) });
                    }
                    _ => {}
                }
            }
            run.records.push(Record { action, before, failure, effects });
            match next {
                Next::Perform(next) => action = next,
                Next::Exit(result) => return Self { result: Some(result), ..run },
            }
        }
        run
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.draws += 1;
        XxHash3_64::oneshot_with_seed(self.seed, &self.draws.to_le_bytes()) % below
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.draw(1 << 16)).unwrap() % choices.len()]
    }

    fn pass_time(&mut self) {
        let longest_ms = if self.draw(25) == 0 { 30_000 } else { 50 };
        let now = self.readings.now + Duration::from_millis(self.draw(longest_ms));
        self.readings.now = now;
        if self.draw(3) == 0
            && let Some(lock) = &mut self.readings.lock
            && now < lock.safe_until
        {
            lock.safe_until = now + TTL;
        }
    }

    fn perform(&mut self, action: Action) -> Event {
        let now = self.readings.now;
        let granted =
            |ttl| Some(LockReading { token: TOKEN, safe_until: now + ttl, trouble: None });
        match action {
            Action::Rest(pause) => self.readings.now += pause,
            _ if self.draw(30) == 0 => {
                let code =
                    self.pick(&[Code::NoQuorum, Code::TimedOut, Code::NotWriter, Code::Denied]);
                return Event::Failed(CliError::Refused { code, text: String::new() });
            }
            Action::Inspect => return Event::Inspected(None),
            Action::ListLocks => return Event::Locks(self.locks()),
            Action::TakeTicket(ttl) => self.readings.ticket = granted(ttl),
            Action::TakeLock(ttl) if self.draw(4) > 0 => {
                self.waited.push(self.free_since.map(|since| now.saturating_sub(since)));
                self.readings.lock = granted(ttl);
            }
            Action::StartService(deadline) | Action::WatchService(deadline) if deadline <= now => {
                self.is_overdue = true;
                return Event::Overdue;
            }
            Action::WatchService(_) if self.readings.is_told_to_stop || self.draw(15) == 0 => {
                let status = ExitStatus::from_raw(self.pick(&[TERMINATED, [0, 9]].concat()));
                self.exited = Some(status);
                return Event::Exited(status);
            }
            _ => {}
        }
        Event::Done
    }

    fn locks(&mut self) -> Vec<LockReport> {
        let ticket = |node| {
            standbys_path(&path()).join_all([format!("web{node}"), "1".to_owned()].map(Name::made))
        };
        let mut paths: Vec<_> = (0..self.ahead).map(ticket).collect();
        if self.draw(5) == 0 {
            paths.push(path());
            self.free_since = None;
        } else {
            self.free_since.get_or_insert(self.readings.now);
        }
        paths.into_iter().map(|path| LockReport { path, token: Index::new(1), ttl_ms: 1 }).collect()
    }

    /// The records before the start of the service, and those from then on.
    fn around_start(&self) -> Option<(&[Record], &[Record])> {
        let start =
            self.records.iter().position(|it| matches!(it.action, Action::StartService(_)))?;
        Some(self.records.split_at(start))
    }
}

/// Checks a property for each seed. `None` means that it does not apply to that run.
fn check(property: impl Fn(&Run) -> Option<bool>) {
    let mut applied = 0;
    for seed in 0..SEEDS {
        let holds = property(&Run::of(seed));
        assert_ne!(holds, Some(false), "seed {seed}");
        applied += u64::from(holds.is_some());
    }
    assert!(applied >= SEEDS / 50, "only {applied} seeds reach this case");
}

#[test]
fn the_service_may_run_exactly_as_long_as_its_lock_is_safe() {
    check(|run| {
        Some(run.around_start()?.1.iter().all(|record| match record.action {
            Action::StartService(deadline) | Action::WatchService(deadline) => {
                record.before.lock.as_ref().is_some_and(|lock| lock.safe_until == deadline)
            }
            _ => true,
        }))
    });
}

#[test]
fn the_service_starts_only_on_a_healthy_writer_that_has_caught_up_under_the_lock() {
    check(|run| {
        let locked = run.around_start()?.0.rsplit(|it| it.before.lock.is_none()).next()?;
        let results: Vec<_> = locked.iter().map(|it| (it.action, it.failure)).collect();
        Some(matches!(
            results[..],
            [
                (Action::ReadRecord, None),
                (Action::CheckHealth, None),
                (Action::Refresh(_), _),
                (Action::Flush(_), None | Some(Code::NotWriter)),
                (Action::Wait(_), None),
                (Action::Claim(TOKEN), None),
                (Action::Wait(_), None),
                (Action::Rest(_), None),
                (Action::StartGuard, None),
            ]
        ))
    });
}

/// The service of these runs obeys the signal. The longest way is one round of a standby that gets the lock.
#[test]
fn a_request_to_stop_ends_the_supervisor_and_begins_no_turn() {
    check(|run| {
        let late: Vec<_> = run.records.iter().filter(|it| it.before.is_told_to_stop).collect();
        let begins_turn = late.iter().any(|it| it.action == Action::StartGuard);
        Some(run.result.is_some() && late.len() <= 18 && !begins_turn)
    });
}

#[test]
fn the_lock_is_held_until_all_processes_of_the_service_have_ended() {
    check(|run| {
        let end = run.around_start()?.1.iter().find(|it| it.action == Action::EndService);
        Some(end.is_some_and(|end| end.before.lock.is_some()))
    });
}

#[test]
fn the_changes_of_a_service_that_has_ended_are_flushed_before_the_release() {
    check(|run| {
        run.exited?;
        let is_ended = |it: &Record| it.action == Action::EndService && it.failure.is_none();
        let [end, .., last] = &run.records[run.records.iter().position(is_ended)?..] else {
            return Some(false);
        };
        let is_sent = run.readings.sent.as_ref().is_some_and(Result::is_ok);
        let lies = matches!(last.action, Action::Report(_, TurnReport::Ended { is_sent: said, .. }) if said != is_sent);
        Some(
            matches!(end.effects[..], [Effect::SendRest(_)])
                && last.before.lock.is_some()
                && last.effects.contains(&Effect::ReleaseLock)
                && !lies
                && is_sent == run.result.as_ref()?.is_ok(),
        )
    });
}

#[test]
fn a_lock_that_runs_out_is_abandoned_with_an_error() {
    check(|run| {
        let last = run.records.last()?;
        let is_abandoned = last.effects == [Effect::AbandonLock] && run.result.as_ref()?.is_err();
        (run.is_overdue && last.failure.is_none()).then_some(is_abandoned)
    });
}

#[test]
fn a_writer_stops_without_a_release_once_the_log_names_another() {
    let assignment = assignment();
    let lock = LockReading { token: TOKEN, safe_until: TTL, trouble: None };
    let next = |node: &str, token| {
        let turn = ServiceTurn { node: node.to_owned(), token, ..ServiceTurn::default() };
        let record = ServiceRecord { turns: vec![turn], ..ServiceRecord::new(path()) };
        let readings =
            Readings { lock: Some(lock.clone()), record: Some(record), ..Readings::default() };
        let role = Some(Role::Writer(Box::default()));
        let mut supervisor = Supervisor { assignment: assignment.clone(), role };
        [(); 3].map(|()| supervisor.step(Event::Done, &readings))
    };
    for (node, token) in [("here", TOKEN), ("there", TOKEN.previous())] {
        let [.., step] = next(node, token);
        assert!(matches!(step.next, Next::Perform(Action::WatchService(_))), "{step:?}");
    }
    for token in [TOKEN, TOKEN.next()] {
        let [_, end, exit] = next("there", token);
        assert!(matches!(end.next, Next::Perform(Action::EndService)), "{end:?}");
        assert_eq!(exit.effects, [Effect::AbandonLock]);
        let Next::Exit(Err(error)) = exit.next else { panic!("{exit:?}") };
        assert!(error.to_string().contains("there is the writer of wiki now"), "{error}");
    }
}

#[test]
fn neither_a_waiting_standby_nor_an_ended_supervisor_blocks_other_hosts() {
    check(|run| {
        let blocks = |it: &Record| it.action == Action::Connect && it.before.lock.is_some();
        let Readings { lock, ticket, .. } = &run.readings;
        Some(!run.records.iter().any(blocks) && lock.is_none() && ticket.is_none())
    });
}

#[test]
fn each_older_ticket_gets_a_head_start() {
    check(|run| Some(*run.waited.iter().min()? >= Some(Duration::from_millis(400) * run.ahead)));
}

#[test]
fn a_ticket_outlasts_only_transient_failures() {
    check(|run| {
        let failed =
            run.records.iter().find(|it| it.action == Action::ListLocks && it.failure.is_some())?;
        Some(failed.effects.contains(&Effect::ReleaseTicket) != (failed.failure? == Code::NoQuorum))
    });
}

#[test]
fn the_status_of_the_service_is_passed_on_unless_the_request_to_stop_caused_it() {
    check(|run| {
        let status = run.exited?;
        let was_stopped = run.readings.is_told_to_stop && TERMINATED.contains(&status.into_raw());
        let expected = if was_stopped { Outcome::Stopped } else { Outcome::Exited(status) };
        Some(*run.result.as_ref()?.as_ref().ok()? == expected)
    });
}
