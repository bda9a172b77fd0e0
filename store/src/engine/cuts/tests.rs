//! Tests of the whole machine, without an engine.

mod rig;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use pickbox_fs::Folder;
use pickbox_types::cuts::{CutMode, CutTrouble, PauseAnswer, PauseStep, STALE_CUT_MS};
use pickbox_types::op::Op;
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};
use proptest::prelude::*;
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

use self::rig::{Rig, TOKEN};
use super::attempt::lacks_parent;
use super::{CutEvent, Cuts, noted_turns};
use crate::agreed::world::rel;

fn ready() -> PauseStep {
    PauseStep::Ready { open: Vec::new(), pause_max_ms: 1_000 }
}

/// A supervisor that tells the truth.
#[derive(Default)]
struct Supervisor {
    is_waiting: bool,
    /// The number of the pause that it has not reported as over.
    pause: Option<u64>,
    /// Whether the service runs although that pause was not answered.
    is_broken: bool,
    /// Whether it can no longer pause the service in time.
    is_slow: bool,
}

impl Supervisor {
    fn stands_still(&self) -> bool {
        self.pause.is_some() && !self.is_broken
    }

    /// Sends the next message, if the last one is answered.
    fn talk(&mut self, rig: &mut Rig) {
        let answer = rig.answer.take();
        if self.is_waiting && answer.is_none() {
            return;
        }
        self.is_waiting = true;
        let step = match (answer, self.pause.take()) {
            (Some(PauseAnswer::Pause(number)), _) => {
                (self.pause, self.is_broken) = (Some(number), self.is_slow);
                PauseStep::Paused { number, open: Vec::new() }
            }
            (_, Some(number)) => {
                PauseStep::Resumed { number, pause_us: 1_000, is_whole: !self.is_broken }
            }
            _ => ready(),
        };
        rig.say(step);
    }

    /// Lets everybody work for so many tenths of a second.
    fn run(&mut self, rig: &mut Rig, tenths: u64) {
        for _ in 0..tenths {
            self.talk(rig);
            rig.watch();
            rig.pass(100);
            rig.host.checkpoints += 1;
            rig.commit();
        }
    }
}

/// Cuts are on, and the log has the directory.
fn cutting() -> (Rig, Supervisor) {
    let (mut rig, mut supervisor) = (Rig::new(), Supervisor::default());
    supervisor.run(&mut rig, 30);
    assert_eq!(rig.host.world.paths(), ["app/"]);
    (rig, supervisor)
}

#[test]
fn cuts_begin_only_when_the_disk_has_all_files_durably() {
    let mut rig = Rig::new();
    rig.host.has_all_files = false;
    rig.say(ready());
    rig.pass(100);
    assert_eq!(noted_turns::all(&rig.host.world.index).unwrap(), []);
    rig.host.has_all_files = true;
    rig.pass(100);
    rig.pass(100);
    assert_eq!(noted_turns::all(&rig.host.world.index).unwrap(), [TOKEN]);
    assert!(rig.requests.is_empty(), "the note is not durable yet");
    rig.host.checkpoints += 1;
    rig.pass(100);
    assert!(!rig.cuts.are_on() && rig.answer.is_none(), "the start of the service waits");
    rig.commit();
    rig.pass(100);
    assert!(rig.cuts.covers(&rel("app/file")) && !rig.cuts.covers(&rel("apple")));
    assert_eq!(rig.answer, Some(PauseAnswer::Run));
}

#[test]
fn a_restart_goes_on_with_cuts_only_on_the_same_disk() {
    for is_same_disk in [true, false] {
        let (mut rig, _) = cutting();
        if !is_same_disk {
            noted_turns::forget(&rig.host.world.index).unwrap();
        }
        rig.cuts = Cuts::default();
        rig.step(CutEvent::ServicesChanged);
        assert_eq!(rig.cuts.are_on(), is_same_disk);
        rig.pass(100);
        rig.commit();
        assert_eq!(rig.logged_mode(), if is_same_disk { CutMode::On } else { CutMode::Off });
    }
}

#[test]
fn a_cut_has_all_but_the_ignored_files_and_satisfies_a_flush() {
    let (mut rig, mut supervisor) = cutting();
    rig.change("page", Some(b"text"));
    rig.change("secret", Some(b"key"));
    let flush = rig.cuts.demand(&rel("app"));
    assert!(rig.cuts.owes(&rel("app"), flush));
    supervisor.run(&mut rig, 15);
    assert_eq!(rig.host.world.paths(), ["app/", "app/page"]);
    assert!(!rig.cuts.owes(&rel("app"), flush));
    assert_eq!((rig.cuts.pending_count(), rig.failures), (0, Vec::new()));
}

/// A directory without a watch is listed for each pause, and all that differs from its row is marked.
#[test]
fn a_link_with_only_a_new_change_time_does_not_stop_the_cuts() {
    let (mut rig, mut supervisor) = cutting();
    rig.fs.symlink("page", "folder/app/link").unwrap();
    rig.doubt("link");
    supervisor.run(&mut rig, 15);
    rig.change("page", Some(b"text"));
    rig.fs.hard_link("folder/app/link", "folder/other name").unwrap();
    for _ in 0..30 {
        rig.doubt("link");
        supervisor.run(&mut rig, 1);
    }
    assert_eq!(rig.failures, [""; 0]);
    assert_eq!(rig.host.world.paths(), ["app/", "app/link", "app/page"]);
}

#[test]
fn an_idle_service_is_not_paused_for_a_flush() {
    let (mut rig, mut supervisor) = cutting();
    let flush = rig.cuts.demand(&rel("app"));
    for _ in 0..15 {
        supervisor.run(&mut rig, 1);
        assert_eq!(supervisor.pause, None);
    }
    assert!(!rig.cuts.owes(&rel("app"), flush));
}

#[test]
fn the_files_of_a_cut_that_was_on_its_way_are_handed_back_when_cuts_end() {
    let (mut rig, mut supervisor) = cutting();
    rig.change("page", Some(b"text"));
    for _ in 0..30 {
        supervisor.talk(&mut rig);
        rig.watch();
        rig.pass(100);
    }
    assert!(rig.cuts.sending.has_part_ready());
    let action = ServiceAction::Report(TOKEN, TurnReport::Cuts(CutMode::Off));
    let off = Op::Service(ServiceChange { directory: rel("app"), action });
    rig.host.world.change(1, vec![off]);
    rig.step(CutEvent::ServicesChanged);
    assert!(!rig.cuts.are_on() && !rig.cuts.sending.has_part_ready());
    assert!(rig.handed_back.unwrap().contains(&rel("app/page")));
}

/// Single files would mix moments.
#[test]
fn a_service_whose_pauses_keep_failing_stalls_and_refuses_flushes() {
    let (mut rig, mut supervisor) = cutting();
    supervisor.is_slow = true;
    rig.change("page", Some(b"text"));
    let flush = rig.cuts.demand(&rel("app"));
    supervisor.run(&mut rig, 150);
    let refusals: Vec<_> = rig.cuts.refusals(&rel("app"), flush).map(|(_, why)| why).collect();
    assert_eq!(refusals, [CutTrouble::TooSlow]);
    assert_eq!((rig.logged_mode(), rig.in_log().len()), (CutMode::On, 0));
    supervisor.is_slow = false;
    supervisor.run(&mut rig, 80);
    assert_eq!(rig.in_log(), rig.on_disk());
    assert_eq!(rig.cuts.status(&rel("app"), STALE_CUT_MS).unwrap().trouble, None);
}

#[test]
fn a_sole_database_falls_back_to_single_files_and_gets_cuts_again() {
    let (mut rig, mut supervisor) = cutting();
    supervisor.is_slow = true;
    rig.change("db", Some(&pickbox_types::sqlite::example_database(&[1, 2])));
    supervisor.run(&mut rig, 150);
    assert_eq!((rig.logged_mode(), rig.cuts.are_on()), (CutMode::Failed, false));
    rig.step(CutEvent::BeforeFiles);
    assert!(rig.cuts.returning().is_empty());
    rig.pass(60_000);
    rig.step(CutEvent::BeforeFiles);
    assert_eq!(rig.cuts.returning(), [rel("app")], "single files wait for the cuts");
    supervisor.run(&mut rig, 5);
    assert_eq!((rig.logged_mode(), rig.cuts.are_on()), (CutMode::On, true));
}

#[derive(Clone, Copy, Debug)]
enum Deed {
    Write(&'static str),
    Delete(&'static str),
    Talk,
    BreakPause,
    Watch,
    Pass(u64),
    Commit,
    Flush,
}

fn any_deed() -> impl Strategy<Value = Deed> {
    let name = || prop::sample::select(vec!["a", "b", "c"]);
    prop_oneof![
        6 => name().prop_map(Deed::Write),
        1 => name().prop_map(Deed::Delete),
        4 => Just(Deed::Talk),
        2 => Just(Deed::BreakPause),
        3 => Just(Deed::Watch),
        4 => (1..400_u64).prop_map(Deed::Pass),
        2 => Just(Deed::Commit),
        1 => Just(Deed::Flush),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_log_has_only_states_that_the_disk_had(deeds in prop::collection::vec(any_deed(), 300)) {
        let (mut rig, mut supervisor) = cutting();
        let (mut states, mut flushes) = (vec![rig.on_disk()], Vec::new());
        for deed in deeds {
            match deed {
                Deed::Write(_) | Deed::Delete(_) if supervisor.stands_still() => {}
                Deed::Write(name) => rig.change(name, Some(&states.len().to_le_bytes())),
                Deed::Delete(name) => rig.change(name, None),
                Deed::Talk => supervisor.talk(&mut rig),
                Deed::BreakPause => supervisor.is_broken = true,
                Deed::Watch => rig.watch(),
                Deed::Pass(ms) => rig.pass(ms),
                Deed::Commit => rig.commit(),
                Deed::Flush => flushes.push((rig.cuts.demand(&rel("app")), states.len() - 1)),
            }
            states.push(rig.on_disk());
            let logged = rig.in_log();
            let Some(newest) = states.iter().rposition(|it| *it == logged) else {
                panic!("the disk never had {logged:?}");
            };
            for (flush, state) in &flushes {
                let is_open = rig.cuts.owes(&rel("app"), *flush)
                    || rig.cuts.refusals(&rel("app"), *flush).next().is_some();
                prop_assert!(is_open || newest >= *state, "flush {flush} lacks a write");
            }
        }
        supervisor.run(&mut rig, 80);
        prop_assert_eq!(rig.in_log(), rig.on_disk());
        prop_assert!(!supervisor.stands_still() && rig.cuts.pending_count() == 0);
    }
}

#[test]
fn a_path_that_is_too_long_for_the_log_fails_the_cut_before_it_is_proposed() {
    let mut rig = Rig::new();
    let level = "d".repeat(250);
    let mut path = "folder/app/short".to_owned();
    rig.fs.make_dir(&path).unwrap();
    for _ in 0..15 {
        path = format!("{path}/{level}");
        rig.fs.make_dir(&path).unwrap();
    }
    // No system call takes the whole path, so the file gets it by a rename.
    rig.fs.write(&format!("{path}/{}", "f".repeat(100)), b"text").unwrap();
    rig.fs.rename("folder/app/short", &format!("folder/app/{level}")).unwrap();
    let mut supervisor = Supervisor::default();
    supervisor.run(&mut rig, 30);
    let flush = rig.cuts.demand(&rel("app"));
    supervisor.run(&mut rig, 600);
    assert_eq!(rig.cuts.refusals(&rel("app"), flush).count(), 1);
    assert!(rig.in_log().is_empty());
}

/// The disk may work again when the survey looks, and the cut would then precede the private directory.
#[test]
fn a_failed_look_does_not_end_the_wait_for_the_directory_above_a_service() {
    let top = tempfile::tempdir().unwrap();
    let parent = top.path().join("private");
    fs::create_dir_all(parent.join("app")).unwrap();
    let mut rig = Rig::new();
    rig.host.folder = Folder::open(top.path()).unwrap();
    let waits = || lacks_parent(&rig.host, &rel("private/app")).unwrap();
    let own = capabilities(None).unwrap();
    fs::set_permissions(&parent, Permissions::from_mode(0o000)).unwrap();
    // Capabilities belong to the thread. Without them, permissions bind root too.
    set_capabilities(None, CapabilitySets { effective: CapabilitySet::empty(), ..own }).unwrap();
    let while_closed = waits();
    set_capabilities(None, own).unwrap();
    fs::set_permissions(&parent, Permissions::from_mode(0o700)).unwrap();
    assert_eq!([while_closed, waits()], [true; 2]);
    fs::remove_dir_all(&parent).unwrap();
    assert!(!waits());
}
