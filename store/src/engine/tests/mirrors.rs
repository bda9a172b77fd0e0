//! The agreed list of mirrors, and how far the status says that they are.

use std::fs;
use std::sync::Arc;

use pickbox_raft_core::ids::{Fingerprint, NodeId};
use pickbox_types::mirrors::{MirrorChange, MirrorQuery, MirrorRefusal, MirrorReport, MirrorToken};
use pickbox_types::requests::{Answer, Query};

use super::fleet::{Fleet, rel, share};

const KEY: Fingerprint = Fingerprint([9; 32]);

fn change(fleet: &mut Fleet, change: MirrorChange) -> Answer {
    fleet.ask(0, Query::Mirrors(MirrorQuery::Change(change)))
}

fn token() -> MirrorChange {
    MirrorChange::IssueToken(MirrorToken {
        public_key: [1; 32],
        directory: rel("site"),
        name: None,
        uses: 2,
        expires_ms: u64::MAX,
        issued_by: NodeId::new(1),
    })
}

fn enrol(fleet: &mut Fleet) {
    for step in [token(), MirrorChange::Enrol { token: [1; 32], name: "edge".into(), key: KEY }] {
        assert!(matches!(change(fleet, step), Answer::Committed(_)));
    }
}

#[test]
fn the_list_survives_a_restart_and_a_state_transfer_and_is_compared() {
    let mut fleet = Fleet::new(3);
    fleet.settle();
    fleet.stop(2);
    enrol(&mut fleet);
    fleet.checkpoint(1);
    fleet.stop(1);
    fleet.start(1);
    fleet.start(2);
    fleet.need_state(2, 0);
    fleet.settle();
    let index = &fleet.hosts[0].engine().index;
    let (set, digest) = (Arc::clone(index.mirrors()), index.compared_digest());
    assert_eq!((set.all().len(), set.tokens(0).count()), (1, 1));
    assert_ne!(digest, index.digest());
    for host in &mut fleet.hosts {
        let index = &host.engine().index;
        assert_eq!((index.mirrors(), index.compared_digest()), (&set, digest));
    }
}

#[test]
fn a_change_that_cannot_succeed_stays_out_of_the_log() {
    let mut fleet = Fleet::new(2);
    let entries = fleet.log_len();
    let answer = change(&mut fleet, MirrorChange::Revoke("edge".into()));
    assert_eq!(answer, Answer::MirrorRefused(MirrorRefusal::Unknown("edge".into())));
    assert_eq!(fleet.log_len(), entries);
}

#[test]
fn only_changes_of_its_directory_put_a_mirror_behind() {
    let mut fleet = Fleet::new(2);
    fleet.settle();
    fs::create_dir(fleet.hosts[0].path("site")).unwrap();
    share(&mut fleet, 0, "site/a", "one");
    enrol(&mut fleet);
    let placed_index = fleet.hosts[0].engine().index.position().index;
    let report = Box::new(MirrorReport { placed_index, ..MirrorReport::default() });
    fleet.ask(0, Query::Mirrors(MirrorQuery::Report(KEY, Some(report), None)));
    let is_current = |fleet: &mut Fleet| {
        let status = fleet.hosts[0].engine().store_status().unwrap();
        status.mirrors[0].placed_index == status.applied.get()
    };
    share(&mut fleet, 1, "elsewhere", "two");
    assert!(is_current(&mut fleet));
    share(&mut fleet, 1, "site/b", "three");
    assert!(!is_current(&mut fleet));
}

fn report(fleet: &mut Fleet, problem: Option<&str>) {
    let report = MirrorReport { problem: problem.map(str::to_owned), ..MirrorReport::default() };
    fleet.ask(0, Query::Mirrors(MirrorQuery::Report(KEY, Some(Box::new(report)), None)));
}

#[test]
fn the_problem_of_a_mirror_counts_when_it_is_repeated() {
    let mut fleet = Fleet::new(1);
    fleet.settle();
    enrol(&mut fleet);
    let shown = [Some("lost node2"), None, Some("full"), Some("full"), None].map(|problem| {
        report(&mut fleet, problem);
        fleet.hosts[0].engine().store_status().unwrap().mirrors[0].is_failing()
    });
    assert_eq!(shown, [false, false, false, true, false]);
}

#[test]
fn a_restart_neither_hides_the_absence_of_a_mirror_nor_invents_one() {
    const HOUR_MS: u64 = 3_600_000;
    for has_left in [false, true] {
        let mut fleet = Fleet::new(1);
        fleet.settle();
        enrol(&mut fleet);
        // The next run begins two hours later.
        fleet.hosts[0].engine().clock.ahead = -2 * HOUR_MS.cast_signed();
        report(&mut fleet, None);
        if has_left {
            fleet.ask(0, Query::Mirrors(MirrorQuery::Report(KEY, None, None)));
        }
        fleet.pass(0, 2_000);
        fleet.kill(0);
        fleet.hosts[0].now_ms = 0;
        fleet.start(0);
        fleet.settle();
        let contact = &fleet.hosts[0].engine().store_status().unwrap().mirror_contacts[0];
        assert_eq!((contact.has_reported, contact.ms_ago > HOUR_MS), (true, has_left));
    }
}
