//! A service whose cuts have failed, between the end of its fallback to single files and its next cut.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::CutMode;
use pickbox_types::files::{FileQuery, Transaction};
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::Query;
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use super::files::write;
use super::fleet::{Fleet, rel, share};
use crate::engine::cuts::CutEffect;

/// Two hosts. The first one runs a service in `app` with this token, and its large files stay on offer.
fn service() -> (Fleet, Index) {
    let mut fleet = Fleet::new(2);
    fleet.converge();
    fs::create_dir(fleet.hosts[0].path("app")).unwrap();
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

/// The log has a cut whose rows were never written, and the disk fails just when cuts end.
#[test]
fn a_file_that_cannot_be_looked_at_when_cuts_end_is_not_deleted() {
    for text in ["in the cut", "written after the cut"] {
        let mut fleet = super::writers::app("in the cut");
        let directory = fleet.hosts[0].path("app");
        fleet.hosts[0].write("app/f", text);
        let engine = fleet.hosts[0].engine();
        let id = engine.resolve_local(&rel("app/f")).unwrap().unwrap();
        engine.drop_rows_from(id).unwrap();

        let mode = directory.metadata().unwrap().permissions();
        let own = capabilities(None).unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o000)).unwrap();
        // Capabilities belong to the thread. Without them, permissions bind root too.
        set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own })
            .unwrap();
        let ended = CutEffect::Ended { directory: rel("app"), uneven: [rel("app/f")].into() };
        engine.carry_out_for_cuts(ended).unwrap();
        set_capabilities(None, own).unwrap();
        fs::set_permissions(&directory, mode).unwrap();

        // The watcher cannot read the file either, and has nothing more to report.
        for _ in 0..10 {
            fleet.calm(0);
            fleet.pass(0, 1_000);
            fleet.commit(0);
            while fleet.deliver(0) || fleet.deliver(1) {}
        }
        assert!(fleet.hosts[1].engine().index.resolve(&rel("app/f")).unwrap().is_some(), "{text}");
        fleet.converge();
        fleet.assert_same();
        assert_eq!(fleet.hosts[1].read("app/f"), text);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "{text}");
    }
}
