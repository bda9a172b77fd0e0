//! The records follow the rules, the locks and the reports.

use proptest::prelude::*;

use super::*;
use crate::locks::LockOp;
use crate::pattern::Pattern;
use crate::rules::{Assignment, Rule};
use crate::writers::Writer;

/// A log with one service.
#[derive(Default)]
struct Log {
    services: Services,
    locks: Locks,
    index: u64,
    token: Index,
    wall_ms: u64,
}

fn path() -> RelPath {
    RelPath::new("app").unwrap()
}

impl Log {
    fn entry(&mut self, node: &'static str) -> ServiceEntry<'static> {
        self.index += 1;
        ServiceEntry { node, index: Index::new(self.index), wall_ms: self.wall_ms }
    }

    fn lock(&mut self, op: &LockOp) {
        let entry = self.entry("a");
        self.token = self.locks.apply(op, entry.index).unwrap().unwrap_or(self.token);
        self.services.follow_locks(&self.locks, TurnEnd::Lost, entry);
    }

    fn claim(&mut self, node: &str) {
        self.lock(&LockOp::Release { path: path(), token: self.token });
        self.lock(&LockOp::Take { path: path(), ttl_ms: 1 });
        let assignment = Assignment::Writer(Writer { node: node.into(), lock: Some(self.token) });
        let rules = vec![Rule { pattern: Pattern::of_path(&path()).unwrap(), assignment }];
        self.services.follow_rules(&rules.into(), Level::SAFETY, self.wall_ms);
    }

    fn run_for(&mut self, seconds: u64) {
        self.wall_ms += seconds * 1_000;
        self.lock(&LockOp::Renew { path: path(), token: self.token, ttl_ms: 1 });
    }

    fn act(&mut self, node: &'static str, action: ServiceAction) -> Result<(), ServiceRefusal> {
        let entry = self.entry(node);
        self.services.apply(&ServiceChange { directory: path(), action }, entry)
    }

    fn end(&mut self, how: TurnEnd) {
        let report = TurnReport::Ended { how, is_sent: true };
        self.act("a", ServiceAction::Report(self.token, report)).unwrap();
    }

    fn record(&self) -> &ServiceRecord {
        self.services.at(&path()).unwrap()
    }
}

proptest! {
    #[test]
    fn regular_failures_are_a_problem_without_a_break_until_they_end(period in 1..800_u64) {
        let mut log = Log::default();
        for round in 0..20 {
            log.claim("a");
            log.run_for(period);
            prop_assert_eq!(log.record().is_failing(), round >= 3);
            log.end(TurnEnd::Failed(1));
        }
        log.claim("a");
        log.run_for((2 * period).max(60));
        prop_assert_eq!(log.record().state(), ServiceState::Running);
    }
}

#[test]
fn a_host_that_failed_to_start_is_marked_until_such_a_host_works() {
    let mut log = Log::default();
    for node in ["a", "b"] {
        log.claim(node);
        log.end(TurnEnd::FailedToStart(1));
    }
    for (node, marked) in [("c", 2), ("a", 0)] {
        log.claim(node);
        log.run_for(60);
        assert_eq!(log.record().hosts.values().flatten().count(), marked);
    }
}

#[test]
fn only_a_writer_that_goes_on_with_unsent_changes_keeps_its_cuts() {
    for (next, is_sent, keeps) in [("a", false, true), ("a", true, false), ("b", false, false)] {
        let mut log = Log::default();
        log.claim("a");
        let report = TurnReport::Cuts(crate::cuts::CutMode::On);
        log.act("a", ServiceAction::Report(log.token, report)).unwrap();
        if is_sent {
            log.end(TurnEnd::Terminated);
        }
        log.claim(next);
        assert_eq!(log.record().cut_turn().is_some(), keeps, "{next}, {is_sent}");
    }
}

#[test]
fn a_service_has_had_cuts_once_they_have_lasted_and_until_they_are_turned_off() {
    use crate::cuts::CutMode::{Off, On};
    let mut log = Log::default();
    let set = |log: &mut Log, mode| {
        log.act("a", ServiceAction::Report(log.token, TurnReport::Cuts(mode))).unwrap();
    };
    let has_had = |log: &Log| log.record().has_had_cuts(log.wall_ms);
    // A short turn of a service that cannot be paused ends before that is reported.
    for (seconds, expected) in [(5, false), (60, true), (0, true)] {
        log.claim("a");
        set(&mut log, On);
        log.run_for(seconds);
        assert_eq!(has_had(&log), expected);
        log.end(TurnEnd::Terminated);
    }
    log.claim("a");
    assert!(has_had(&log));
    set(&mut log, Off);
    log.run_for(60);
    assert!(!has_had(&log));
}

#[test]
fn after_a_fallback_the_directory_is_a_cut_only_from_the_next_one_on() {
    use crate::cuts::CutMode::{Failed, On};
    use TurnReport::{Cuts, Started};
    let mut log = Log::default();
    log.claim("a");
    for report in [Cuts(On), Started, Cuts(Failed), Cuts(On)] {
        log.act("a", ServiceAction::Report(log.token, report)).unwrap();
    }
    log.services.note_cut(&path(), Index::new(8));
    let cuts = (0..10).filter(|at| log.record().was_cut_at(Index::new(*at)));
    assert_eq!(cuts.collect::<Vec<_>>(), [3, 4, 5, 8, 9]);
}

#[test]
fn only_the_end_of_a_restore_lets_the_service_start() {
    let mut log = Log::default();
    let restore = |index| ServiceAction::Restore(Index::new(index));
    log.claim("a");
    assert_eq!(log.act("a", restore(1)), Err(ServiceRefusal::NotStopped));
    log.end(TurnEnd::Terminated);
    for (meanwhile, afterwards) in
        [(restore(3), ServiceOrder::Run), (ServiceAction::Stop, ServiceOrder::Stop)]
    {
        log.act("a", restore(2)).unwrap();
        log.act("a", meanwhile).unwrap();
        for action in [ServiceAction::Start, ServiceAction::Move("b".into()), ServiceAction::Remove]
        {
            assert_eq!(log.act("b", action), Err(ServiceRefusal::Restoring));
        }
        assert!(
            matches!(log.record().order, ServiceOrder::Restoring { whole_at, .. } if whole_at.get() == 2)
        );
        log.act("a", ServiceAction::Restored).unwrap();
        assert_eq!(log.record().order, afterwards);
    }
}

#[test]
fn only_a_turn_that_has_ended_counts_as_sent() {
    let mut log = Log::default();
    log.claim("a");
    let former = log.token;
    log.claim("a");
    log.act("a", ServiceAction::Report(log.token, TurnReport::Sent)).unwrap();
    log.lock(&LockOp::Release { path: path(), token: log.token });
    for (token, is_sent) in [(former, false), (log.token, true)] {
        log.act("a", ServiceAction::Report(token, TurnReport::Sent)).unwrap();
        assert_eq!(log.record().unsent().is_none(), is_sent);
    }
}

#[test]
fn a_service_runs_only_between_its_first_hosts_addition_and_its_removal() {
    let mut log = Log::default();
    for node in ["a", "b"] {
        log.act(node, ServiceAction::Add("wiki".into())).unwrap();
    }
    assert_eq!(log.act("b", ServiceAction::Add("blog".into())), Err(ServiceRefusal::NameTaken));
    log.act("b", ServiceAction::Added).unwrap();
    assert_eq!(log.act("b", ServiceAction::Start), Err(ServiceRefusal::Adding));
    log.act("a", ServiceAction::Added).unwrap();
    assert_eq!(log.act("a", ServiceAction::Remove), Err(ServiceRefusal::NotStopped));
    for action in [ServiceAction::Stop, ServiceAction::Remove, ServiceAction::Leave] {
        log.act("a", action).unwrap();
    }
    assert_eq!(log.act("b", ServiceAction::Start), Err(ServiceRefusal::Removed));
    log.act("b", ServiceAction::Leave).unwrap();
    assert_eq!(log.services.all(), []);
}

#[test]
fn a_host_is_expected_back_until_it_is_removed_or_forgotten() {
    let mut log = Log::default();
    log.claim("a");
    for node in ["a", "b", "c"] {
        log.act(node, ServiceAction::Stand { name: None, trouble: None }).unwrap();
    }
    log.services
        .follow_members(|node| if node == "a" { HostFate::Removed } else { HostFate::Lost });
    assert!(log.record().hosts.is_empty());
    log.act("d", ServiceAction::Forget("c".into())).unwrap();
    log.services.follow_members(|_| HostFate::Replaced);
    log.act("d", ServiceAction::Start).unwrap();
    assert_eq!(log.record().hosts, [("b".to_owned(), Some(HostTrouble::Replaced))].into());
}

#[test]
fn a_notice_lasts_while_its_host_keeps_its_role_and_the_records_are_stored_as_before() {
    let mut log = Log::default();
    log.claim("a");
    for node in ["a", "b"] {
        log.act(node, ServiceAction::Stand { name: None, trouble: None }).unwrap();
    }
    let stored = postcard::to_vec(&log.services.0).unwrap();
    let parts = ServiceParts { units: ["db.service".to_owned()].into(), ..ServiceParts::default() };
    log.act("a", ServiceAction::Define(Box::new(parts.clone()))).unwrap();
    for (node, is_bar) in [("a", false), ("b", true), ("stranger", true)] {
        log.act(node, ServiceAction::Notice(Some(Notice::new("text", is_bar)))).unwrap();
    }
    let details = |log: &Log| log.services.details()[&path()].clone();
    assert_eq!(details(&log).notices.keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(postcard::to_vec(&log.services).unwrap(), stored);
    log.claim("b");
    assert_eq!(details(&log), ServiceDetails { parts, ..ServiceDetails::default() });
    let large =
        ServiceParts { data: ["a".repeat(SERVICES_BYTES_MAX)].into(), ..ServiceParts::default() };
    assert_eq!(log.act("a", ServiceAction::Define(Box::new(large))), Err(ServiceRefusal::TooMany));
}

#[test]
fn attributes_that_a_service_has_left_behind_are_reported_until_the_admin_ends_that() {
    let rules = |writer: &str, more: &[(&str, &str)]| {
        let writer = Assignment::Writer(Writer { node: writer.into(), lock: Some(Index::new(2)) });
        let more = more.iter().map(|(pattern, it)| (*pattern, it.parse().unwrap()));
        let rule =
            |(pattern, assignment)| Rule { pattern: Pattern::parse(pattern).unwrap(), assignment };
        RuleSet::from([("/app", writer)].into_iter().chain(more).map(rule).collect::<Vec<_>>())
    };
    let nodes = |log: &Log| {
        let reports = log.services.attributes().remove(&path()).cloned().unwrap_or_default();
        [reports.present, reports.dropped].map(|it| it.map_or_default(|it| it.node))
    };
    let finding = AttributeFinding::new([&b"security.NTACL"[..]], &path());
    let report = |log: &mut Log, node, is_found: bool, writer| {
        let finding = is_found.then_some(&finding);
        log.services
            .report_attributes(&path(), node, finding, &rules(writer, &[]), Level::SAFETY)
            .unwrap();
    };
    let mut log = Log::default();
    log.claim("a");
    report(&mut log, "a", true, "a");
    assert_eq!(nodes(&log), ["a", ""]);
    report(&mut log, "a", false, "a");
    assert_eq!(nodes(&log), ["", ""]);
    report(&mut log, "a", true, "a");
    for writer in ["b", "a"] {
        log.claim(writer);
        report(&mut log, "a", false, writer);
        assert_eq!(nodes(&log), ["", "a"]);
    }
    log.act("c", ServiceAction::Start).unwrap();
    assert_eq!(nodes(&log), ["", ""]);
    report(&mut log, "a", true, "a");
    log.services.follow_members(|_| HostFate::Replaced);
    assert_eq!(nodes(&log), ["", "a"]);
    let exception = [("*", "attributes=drop"), ("/app/share", "attributes=report")];
    for partial in [&exception[..], &[("/app/cache", "attributes=drop")]] {
        log.services.follow_rules(&rules("a", partial), Level::SAFETY, 0);
        assert_eq!(nodes(&log), ["", "a"]);
    }
    log.services.follow_rules(&rules("a", &[("/app", "attributes=drop")]), Level::SAFETY, 0);
    assert_eq!(nodes(&log), ["", ""]);
    // The report of a former writer can come late.
    report(&mut log, "b", true, "a");
    assert_eq!(nodes(&log), ["", "b"]);
}

#[test]
fn maintenance_counts_from_its_confirmation_and_ends_with_its_time_or_its_turn() {
    use MaintenanceStep::{Begin, End, Expired, Obeyed};
    let step = |log: &mut Log, step| log.act("a", ServiceAction::Maintain(step));
    let current = |log: &Log| log.services.listed()[0].maintenance;
    let begin = |log: &mut Log| {
        step(log, Begin(5_000)).unwrap();
        current(log).unwrap().order
    };
    let mut log = Log::default();
    log.claim("a");
    let first = begin(&mut log);
    assert_eq!(current(&log).unwrap().until_ms, None);
    for _ in 0..2 {
        log.run_for(1);
        step(&mut log, Obeyed(first)).unwrap();
        assert_eq!(current(&log).unwrap().until_ms, Some(6_000));
    }

    let second = begin(&mut log);
    for outdated in [Obeyed(first), Expired(first)] {
        step(&mut log, outdated).unwrap();
        assert_eq!(current(&log).map(|it| (it.is_obeyed, it.until_ms)), Some((false, Some(6_000))));
    }
    step(&mut log, Expired(second)).unwrap();
    assert_eq!(current(&log), None);

    let third = begin(&mut log);
    log.act("a", ServiceAction::Move("b".into())).unwrap();
    step(&mut log, Obeyed(third)).unwrap();
    assert!(!current(&log).unwrap().is_obeyed, "it is about to move");
    assert_eq!(step(&mut log, Begin(1)), Err(ServiceRefusal::NotRunning));
    log.claim("b");
    assert_eq!(*log.services.maintenances(), Maintenances::default());

    begin(&mut log);
    step(&mut log, End).unwrap();
    assert_eq!(current(&log), None);
    log.act("a", ServiceAction::Stop).unwrap();
    assert_eq!(step(&mut log, Begin(1)), Err(ServiceRefusal::Stopped));
}
