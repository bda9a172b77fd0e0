//! The reports of hooks.

use pickbox_types::hook_status::{HookState, HookStatus, REPORT_EVERY_MS};
use pickbox_types::requests::{Answer, Query, Scope};
use rustix::fs::{XattrFlags, setxattr};

use super::fleet::{Fleet, rel, share};
use crate::state_file::{self, Survives};

fn applied(fleet: &mut Fleet) -> u64 {
    fleet.hosts[0].engine().index.position().index.get()
}

/// Reports a hook on `conf` that is done.
fn report(fleet: &mut Fleet, name: &str) {
    let (name, path, done_index) = (name.to_owned(), Some(rel("conf")), applied(fleet));
    let is_transient = name == "transient";
    let status = HookStatus {
        name,
        path,
        state: HookState::Idle,
        done_index,
        is_transient,
        ..HookStatus::default()
    };
    assert_eq!(fleet.ask(0, Query::SetHook(Box::new(status))), Answer::HookNoted);
}

fn hooks(fleet: &mut Fleet) -> Vec<HookStatus> {
    fleet.hosts[0].engine().store_status().unwrap().hooks
}

#[test]
fn a_hook_is_behind_only_after_a_change_of_its_path() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "conf", "one");
    report(&mut fleet, "reload");
    share(&mut fleet, 0, "other", "text");
    let before = applied(&mut fleet);
    assert_eq!(hooks(&mut fleet)[0].done_index, before);
    fleet.let_the_clock_tick(0);
    setxattr(fleet.hosts[0].path("conf"), "user.note", b"x", XattrFlags::empty()).unwrap();
    fleet.look(0);
    fleet.settle();
    share(&mut fleet, 0, "other", "more text");
    assert_eq!(hooks(&mut fleet)[0].done_index, before, "an attribute is a change too");
}

#[test]
fn a_hook_whose_runner_does_not_return_after_a_crash_is_stopped() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "conf", "one");
    for name in ["reload", "removed", "transient"] {
        report(&mut fleet, name);
    }
    assert_eq!(fleet.ask(0, Query::ClearHook("removed".to_owned())), Answer::HookNoted);
    fleet.kill(0);
    fleet.start(0);
    let states = |fleet: &mut Fleet| -> Vec<(String, HookState)> {
        hooks(fleet).into_iter().map(|hook| (hook.name, hook.state)).collect()
    };
    assert_eq!(states(&mut fleet), [("reload".to_owned(), HookState::Pending)]);
    for _ in 0..4 {
        fleet.pass(0, REPORT_EVERY_MS);
    }
    assert_eq!(states(&mut fleet), [("reload".to_owned(), HookState::Stopped)]);
}

#[test]
fn a_hook_is_missed_when_its_report_is_lost_but_not_after_its_removal() {
    let mut fleet = Fleet::new(1);
    share(&mut fleet, 0, "conf", "one");
    for name in ["reload", "removed", "transient"] {
        report(&mut fleet, name);
    }
    let rest = |fleet: &mut Fleet| {
        for _ in 0..3 {
            fleet.pass(0, 1_000);
            fleet.settle();
        }
    };
    rest(&mut fleet);
    let before = applied(&mut fleet);
    report(&mut fleet, "reload");
    rest(&mut fleet);
    assert_eq!(applied(&mut fleet), before, "a repeated report is no entry");

    fleet.ask(0, Query::SetPause(Scope::Here, Some("no writes".to_owned())));
    fleet.ask(0, Query::ClearHook("removed".to_owned()));
    fleet.kill(0);
    fleet.start(0);
    rest(&mut fleet);
    assert_eq!(hooks(&mut fleet).len(), 1);
    fleet.ask(0, Query::SetPause(Scope::Here, None));
    rest(&mut fleet);

    // The file as 0.4.0 writes it, with another hook.
    let other = vec![HookStatus { name: "other".to_owned(), ..HookStatus::default() }];
    let state = fleet.hosts[0].engine().disk.state.dir().unwrap();
    state_file::save(&state, "hook-reports", &other, Survives::Kill).unwrap();
    fleet.hosts[0].engine().load_hooks().unwrap();
    rest(&mut fleet);
    let status = fleet.hosts[0].engine().store_status().unwrap();
    assert_eq!((status.hooks.len(), status.missing_hooks), (2, vec!["reload".to_owned()]));
}
