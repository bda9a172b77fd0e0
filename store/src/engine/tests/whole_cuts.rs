//! A host that has the log, but not the contents of a service's last cut. The tests write the cuts into the log.

use std::collections::BTreeMap;
use std::fs;

use pickbox_raft_core::ids::Index;
use pickbox_raft_core::log::{Content, Payload, Proposal};
use pickbox_types::content_id::ContentId;
use pickbox_types::cut_part::CutPart;
use pickbox_types::cuts::CutMode;
use pickbox_types::files::{Step, Transaction};
use pickbox_types::level::Level;
use pickbox_types::locks::LockOp;
use pickbox_types::op::{Change, Incoming, Op};
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{
    LostAction, LostRequest, ServiceAction, ServiceChange, ServiceRefusal, TurnReport,
};

use super::fleet::{Fleet, rel, share};
use crate::agreed::payload;
use crate::agreed::world::file;
use crate::contents::history::HistorySize;
use crate::contents::{ContentEvent, FetchFailure};
use crate::engine::Event;

const WRITER: usize = 0;
const STANDBY: usize = 1;
const OUTDATED: Answer = Answer::ServiceRefused(ServiceRefusal::CutOutdated);

/// A content that is too large for the log.
fn large(name: &str, generation: u8) -> String {
    format!("{name} {generation} ").repeat(8_000)
}

fn put(name: &str, generation: u8) -> Step<Incoming> {
    let content = Incoming { inline: None, ..file(&large(name, generation)) };
    Step::Put { path: rel(&format!("app/{name}")), content }
}

fn order(action: ServiceAction) -> ServiceChange {
    ServiceChange { directory: rel("app"), action }
}

/// A service whose writer is down, while its log goes on as if it were not.
struct Site {
    fleet: Fleet,
    token: Index,
}

impl Site {
    /// All hosts have `data` and `index` in generation 1, and cuts are on.
    fn new(hosts: u64) -> Self {
        let mut fleet = Fleet::new(hosts);
        fleet.converge();
        fs::create_dir(fleet.hosts[WRITER].path("app")).unwrap();
        for name in ["data", "index"] {
            share(&mut fleet, WRITER, &format!("app/{name}"), &large(name, 1));
        }
        fleet.checkpoint(WRITER);
        let token = fleet.locked(WRITER, "app");
        let claim = RuleChange::Claim(Pattern::parse("/app").unwrap(), token);
        fleet.ask(WRITER, Query::ChangeRules(claim));
        fleet.converge();
        fleet.stop(WRITER);
        // Its sent mark would lack the cuts that the test writes in its name.
        fs::remove_file(fleet.hosts[WRITER].state().join("sent")).unwrap();
        let mut site = Self { fleet, token };
        site.report(TurnReport::Cuts(CutMode::On));
        site
    }

    /// Appends an entry of the writer.
    fn commit(&mut self, op: Op) {
        let writer = self.fleet.hosts[WRITER].id;
        let last = self.fleet.log.iter().rev().find_map(|entry| match &entry.content {
            Content::Proposal(proposal) if proposal.origin == writer => Some(proposal.clone()),
            _ => None,
        });
        let last = last.unwrap();
        let wall_ms = self.fleet.hosts[STANDBY].engine().wall_now_ms();
        let bytes = payload::encode(&Change { wall_ms, ops: vec![op] }, Level::UPKEEP).unwrap();
        let payload = Payload::Data(bytes);
        self.fleet.append(Content::Proposal(Proposal {
            serial: last.serial.next(),
            payload,
            ..last
        }));
        self.fleet.settle();
    }

    fn report(&mut self, report: TurnReport) {
        self.commit(Op::Service(order(ServiceAction::Report(self.token, report))));
    }

    /// Returns the index of the cut.
    fn cut(&mut self, steps: Vec<Step<Incoming>>) -> usize {
        let index = self.fleet.log_len() + 1;
        let token = self.token;
        let part =
            CutPart { directory: rel("app"), token, number: 0, offset: 0, steps, is_last: true };
        self.commit(Op::Cut(part));
        index
    }

    /// Lets the hosts find a content.
    fn provide(&mut self, name: &str, generation: u8) {
        let place = self.fleet.hosts[WRITER].state().with_file_name(format!("{name}{generation}"));
        fs::write(place, large(name, generation)).unwrap();
    }

    fn end_turn(&mut self) {
        self.commit(Op::Lock(LockOp::Release { path: rel("app"), token: self.token }));
    }

    /// The fetches of `data` in a generation fail for a minute.
    fn miss(&mut self, generation: u8) {
        let content = ContentId::of(large("data", generation).as_bytes());
        let reason = FetchFailure::NobodyReachable;
        for at in STANDBY..self.fleet.hosts.len() {
            self.fleet.give(at, Event::Content(ContentEvent::FetchFailed { content, reason }));
        }
        for _ in 0..12 {
            self.fleet.settle();
        }
    }

    fn alarms(&mut self) -> Vec<String> {
        let alarms = self.fleet.hosts[STANDBY].engine().store_status().unwrap().alarms;
        alarms.into_iter().map(|it| it.text).collect()
    }

    fn fall_back(&mut self) -> Answer {
        self.fleet.ask(STANDBY, Query::ChangeService(order(ServiceAction::FallBack(None))))
    }

    fn tree(&self) -> BTreeMap<String, String> {
        self.fleet.hosts[STANDBY].tree()
    }
}

#[test]
fn a_service_returns_to_the_newest_whole_cut_and_its_former_writer_keeps_the_rest() {
    for hosts in [2, 3] {
        let mut site = Site::new(hosts);
        for (name, generation) in [("data", 2), ("index", 2), ("index", 3), ("upload", 3)] {
            site.provide(name, generation);
        }
        let control = Step::Put { path: rel("app/control"), content: file("2") };
        site.cut(vec![put("data", 2), put("index", 2), control]);
        let whole = site.tree();
        let gone = Step::Remove(rel("app/control"));
        let third = site.cut(vec![put("index", 3), put("upload", 3), gone, put("data", 3)]);
        site.cut(vec![put("data", 4)]);
        assert_eq!(site.fleet.hosts[STANDBY].read("app/index"), large("index", 3));
        site.miss(4);
        assert_eq!((site.alarms(), site.fall_back()), (Vec::new(), OUTDATED), "it still runs");

        site.end_turn();
        site.fleet.kill(STANDBY);
        site.fleet.start(STANDBY);
        site.fleet.settle();
        site.miss(4);
        let [alarm] = site.alarms().try_into().unwrap();
        let advice = format!("(@{}). Bring back node1 to lose nothing, or run", third - 1);
        assert!(alarm.contains(&advice), "{alarm}");
        // The history has to make room, and keeps only what that cut needs.
        site.fleet.checkpoint(STANDBY);
        let engine = site.fleet.hosts[STANDBY].engine();
        engine.disk.history.evict(&engine.index.reader(), HistorySize::default()).unwrap();
        let content = |generation| ContentId::of(large("index", generation).as_bytes());
        assert_eq!([1, 2].map(|it| engine.disk.history.has(content(it))), [false, true]);
        assert!(matches!(site.fall_back(), Answer::Committed(_)));
        site.fleet.converge();
        assert_eq!((site.tree(), site.alarms()), (whole.clone(), Vec::new()));

        site.fleet.hosts[WRITER].write("app/data", &large("data", 5));
        site.fleet.start(WRITER);
        site.fleet.converge();
        site.fleet.assert_same();
        assert_eq!(site.tree(), whole);
        let request = LostRequest { directory: rel("app"), action: LostAction::List };
        let Answer::Lost(lost) = site.fleet.ask(WRITER, Query::Lost(request)) else { panic!() };
        assert_eq!((lost.turns.len(), lost.set_aside), (1, 1));
    }
}

/// Source: the file was taken for an edit of the lost version, and then set aside as that of a foreign writer.
#[test]
fn no_single_file_falls_back_when_all_members_lack_a_content() {
    let mut site = Site::new(2);
    let whole = site.tree();
    site.cut(vec![put("data", 2)]);
    site.end_turn();
    let mut members = site.fleet.hosts[STANDBY].engine().index.members().clone();
    members.members.remove(WRITER);
    site.fleet.append(Content::Members(members));
    site.miss(2);
    let [alarm] = site.alarms().try_into().unwrap();
    assert!(alarm.contains("). Run `pickbox service start app` on node2"), "{alarm}");
    assert_eq!(site.tree(), whole);
    assert!(matches!(site.fall_back(), Answer::Committed(_)));
    site.fleet.converge();
    assert_eq!((site.tree(), site.alarms()), (whole, Vec::new()));
    assert_eq!(site.fleet.backlog(STANDBY), []);
}

#[test]
fn nothing_is_lost_if_the_contents_arrive_before_the_admin_decides() {
    let mut site = Site::new(2);
    site.cut(vec![put("data", 2)]);
    site.end_turn();
    site.miss(2);
    assert_eq!(site.alarms().len(), 1);
    site.provide("data", 2);
    site.fleet.settle();
    assert_eq!((site.alarms(), site.fall_back()), (Vec::new(), OUTDATED));
    assert_eq!(site.fleet.hosts[STANDBY].read("app/data"), large("data", 2));
}

/// The host has all that the directory had before `data` changed, but that was sent file by file.
#[test]
fn a_host_without_a_whole_cut_says_so_and_refuses() {
    let mut site = Site::new(2);
    site.report(TurnReport::Cuts(CutMode::Failed));
    // The entry of that report still has the last cut.
    site.report(TurnReport::Started);
    let steps = vec![put("data", 2)];
    let tokens = vec![site.token];
    site.commit(Op::Transact(Transaction { steps, tokens, checks: vec![] }));
    site.end_turn();
    site.miss(2);
    let entries = site.fleet.log_len();
    let [alarm] = site.alarms().try_into().unwrap();
    assert!(alarm.contains("node2 has no earlier cut whole either"), "{alarm}");
    assert!(matches!(site.fall_back(), Answer::Blocked(why) if why.contains("none of its cuts")));
    assert_eq!(site.fleet.log_len(), entries);
}
