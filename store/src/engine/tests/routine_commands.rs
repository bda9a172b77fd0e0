//! A pause or a removal leaves no changes behind.

use std::fs;

use pickbox_raft_core::ids::Index;
use pickbox_types::level::Level;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query, Scope};
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{ServiceAction, ServiceChange, TurnEnd, TurnReport};

use super::fleet::{Fleet, rel, share};

/// Two hosts at the level of 0.7.0. The first one runs a service in `app` with this token.
fn service() -> (Fleet, Index) {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    fs::create_dir(fleet.hosts[0].path("app")).unwrap();
    share(&mut fleet, 0, "app/orders", "none");
    let token = fleet.locked(0, "app");
    fleet.ask(0, Query::ChangeRules(RuleChange::Claim(Pattern::parse("/app").unwrap(), token)));
    change(&mut fleet, 0, ServiceAction::Stand { name: None, trouble: None });
    (fleet, token)
}

fn change(fleet: &mut Fleet, at: usize, action: ServiceAction) {
    let answer =
        fleet.ask(at, Query::ChangeService(ServiceChange { directory: rel("app"), action }));
    assert!(matches!(answer, Answer::Committed(_)), "{answer:?}");
}

fn pause(scope: Scope) -> Query {
    Query::SetPause(scope, Some("a test".to_owned()))
}

fn end_turn(fleet: &mut Fleet, token: Index) {
    let report = TurnReport::Ended { how: TurnEnd::Terminated, is_sent: false };
    change(fleet, 0, ServiceAction::Report(token, report));
}

/// Whether the standby waits for the writer.
fn is_barred(fleet: &mut Fleet) -> bool {
    fleet.hosts[1].engine().index.services().at(&rel("app")).unwrap().awaited_turn().is_some()
}

/// The service has written a large file during a pause of all hosts. Its transfer is slow.
fn paused_service() -> (Fleet, Index) {
    let (mut fleet, token) = service();
    assert_eq!(fleet.ask(1, pause(Scope::All)), Answer::PauseChanged(None));
    fleet.has_slow_offers = true;
    fleet.hosts[0].write("app/orders", &"many".repeat(10_000));
    fleet.converge();
    assert!(is_barred(&mut fleet));
    (fleet, token)
}

#[test]
fn only_the_writer_of_a_running_service_refuses_a_pause() {
    let (mut fleet, _) = service();
    let answer = fleet.ask(0, pause(Scope::Here));
    assert!(matches!(&answer, Answer::Blocked(why) if why.contains("service app")), "{answer:?}");
    assert!(!fleet.hosts[0].engine().cluster.pause.is_on());
    assert_eq!(fleet.ask(1, pause(Scope::Here)), Answer::PauseChanged(None));
    assert!(!is_barred(&mut fleet));
    assert_eq!(fleet.ask(0, pause(Scope::All)), Answer::PauseChanged(None));
    assert!(matches!(fleet.ask(0, pause(Scope::Here)), Answer::PauseChanged(Some(_))));
}

#[test]
fn a_takeover_is_barred_until_the_writes_of_a_pause_are_sent() {
    for restarts in [false, true] {
        let (mut fleet, _) = paused_service();
        fleet.ask(1, Query::SetPause(Scope::All, None));
        if restarts {
            fleet.stop(0);
            fleet.start(0);
        }
        fleet.converge();
        assert_eq!(fleet.hosts[1].read("app/orders").len(), "none".len());
        assert!(is_barred(&mut fleet), "the end of the pause is not enough");
        fleet.finish_offers(0);
        fleet.converge();
        assert_eq!(fleet.hosts[1].read("app/orders").len(), 40_000);
        assert!(!is_barred(&mut fleet));
    }
}

#[test]
fn only_a_start_of_the_waiting_service_gives_the_writes_of_a_pause_up() {
    let (mut fleet, token) = paused_service();
    change(&mut fleet, 1, ServiceAction::Start);
    assert!(is_barred(&mut fleet), "it was still running");
    change(&mut fleet, 1, ServiceAction::Stop);
    end_turn(&mut fleet, token);
    change(&mut fleet, 1, ServiceAction::Start);
    assert!(is_barred(&mut fleet), "it was stopped");
    change(&mut fleet, 1, ServiceAction::Start);
    assert!(!is_barred(&mut fleet));
}

#[test]
fn a_paused_writer_that_has_nothing_to_send_lets_a_standby_take_over() {
    let (mut fleet, token) = service();
    fleet.ask(1, pause(Scope::All));
    assert!(is_barred(&mut fleet));
    end_turn(&mut fleet, token);
    fleet.converge();
    let record = fleet.hosts[1].engine().index.services().at(&rel("app")).unwrap();
    assert_eq!((record.unsent(), record.trouble_on("node1")), (None, None));
}

fn flush_host(fleet: &mut Fleet, node: &str) -> Answer {
    fleet.ask(0, Query::FlushHost { node: node.to_owned(), timeout_ms: 3_000 })
}

#[test]
fn a_flush_of_a_host_fetches_changes_that_its_watcher_has_not_reported() {
    for (at, node) in [(0, "node1"), (1, "node2")] {
        let mut fleet = Fleet::new(2);
        fleet.converge();
        fleet.hosts[at].write("upload", "new");
        assert!(matches!(flush_host(&mut fleet, node), Answer::Flushed(_)));
        assert_eq!(fleet.hosts[1 - at].read("upload"), "new");
    }
}

#[test]
fn a_flush_of_a_host_says_why_its_changes_stay_there() {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    fleet.ask(1, pause(Scope::Here));
    assert!(matches!(flush_host(&mut fleet, "node2"), Answer::Flushed(_)), "nothing is pending");
    fleet.has_slow_offers = true;
    fleet.hosts[1].write("video", &"large".repeat(10_000));
    let answer = flush_host(&mut fleet, "node2");
    assert!(matches!(&answer, Answer::TimedOut(why) if why.starts_with("paused")), "{answer:?}");
    fleet.ask(1, Query::SetPause(Scope::Here, None));
    let answer = flush_host(&mut fleet, "node2");
    assert!(matches!(&answer, Answer::TimedOut(why) if why.contains("video")), "{answer:?}");
    fleet.kill(1);
    assert!(matches!(flush_host(&mut fleet, "node2"), Answer::Unreachable(_)));
    assert_eq!(flush_host(&mut fleet, "node9"), Answer::NotFound);
}

#[test]
fn a_host_of_a_former_release_is_sent_no_flush() {
    let mut fleet = Fleet::of(2, Level::UPKEEP);
    fleet.converge();
    let answer = flush_host(&mut fleet, "node2");
    assert!(matches!(&answer, Answer::Blocked(why) if why.contains("older version")), "{answer:?}");
}
