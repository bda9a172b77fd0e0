//! A service whose cuts have failed, between the end of its fallback to single files and its next cut.

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::CutMode;
use pickbox_types::files::{FileQuery, Transaction};
use pickbox_types::level::Level;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::Query;
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};

use super::files::write;
use super::fleet::{Fleet, rel, share};

/// Two hosts. The first one runs a service in `app` with this token, and its large files stay on offer.
fn service() -> (Fleet, Index) {
    let mut fleet = Fleet::of(2, Level::SERVICES);
    fleet.converge();
    std::fs::create_dir(fleet.hosts[0].path("app")).unwrap();
    share(&mut fleet, 0, "app/old", "first");
    share(&mut fleet, 0, "app/other", "other");
    // Nothing waits for cuts during an adoption, which ends with a checkpoint.
    fleet.checkpoint(0);
    assert!(fleet.hosts[0].engine().lifecycle.adoption.is_none());
    let token = fleet.locked(0, "app");
    let claim = RuleChange::Claim(Pattern::parse("/app").unwrap(), token);
    fleet.ask(0, Query::ChangeRules(claim));
    fleet.converge();
    fleet.has_slow_offers = true;
    (fleet, token)
}

/// The log learns that cuts have failed. The writer knows no fallback, as when that is over, so it wants cuts again.
fn end_fallback(fleet: &mut Fleet, token: Index) {
    let action = ServiceAction::Report(token, TurnReport::Cuts(CutMode::Failed));
    fleet.ask(0, Query::ChangeService(ServiceChange { directory: rel("app"), action }));
    let record = fleet.hosts[0].engine().index.services().at(&rel("app")).unwrap();
    assert_eq!(record.unsent().unwrap().cuts, CutMode::Failed);
}

/// Cuts wait for the client's version, and that waits for the service's change of the same path. Any other change
/// still waits for cuts, since single files would mix moments.
#[test]
fn only_a_change_that_is_in_the_way_of_a_file_of_the_log_does_not_wait_for_cuts() {
    for path in ["app/old", "app/new"] {
        let (mut fleet, token) = service();
        fleet.hosts[0].write(path, &"a".repeat(40_000));
        fleet.converge();
        let steps = vec![write(path, "by a client")];
        let transaction = Transaction { steps, tokens: vec![token], ..Transaction::default() };
        let _answer = fleet.ask_only(0, Query::File(FileQuery::Transact(transaction)));
        fleet.settle();
        assert_eq!(fleet.hosts[1].read(path), "by a client");
        end_fallback(&mut fleet, token);
        fleet.hosts[0].write("app/other", "overwritten");
        fleet.finish_offers(0);
        fleet.converge();
        assert!(fleet.hosts[0].engine().lags.has_all_files_of(&rel("app")), "{path}");
        assert_eq!(fleet.hosts[1].read("app/other"), "other", "{path}");
    }
}
