//! From the problems of a status to the text of an alert, for hooks with and without `--once-per-cluster`.

use std::time::Duration;

use pickbox_admin::client::{Address, Target};
use pickbox_admin::problems::{Problem, ProblemKind};
use pickbox_admin::status::Pending;
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_support::clock;
use serde_json::json;
use twox_hash::XxHash3_64;

use super::facts::{reported_part, sighting};
use super::message::Message;
use super::summary::{QuietFilter, StatusSummary};
use super::view::ClusterView;
use super::voice::Voice;
use crate::hook::{Hook, HookHost, HookJob};
use crate::state_directory::HookMemory;

const QUIET_TIME: Duration = Duration::from_mins(1);
/// Each trial lasts so many quiet times, with one look in each.
const LOOKS: u32 = 4;

/// A hook's way from its memory and a lasting view to its alerts.
type Form = fn(&mut HookMemory, &ClusterView) -> Vec<Message>;
const FORMS: [(&str, Form); 2] = [("on each host", per_host), ("once per cluster", shared)];

fn message(view: &ClusterView, earlier: &StatusSummary, summary: &StatusSummary) -> Message {
    let hook = Hook {
        name: "mail".to_owned(),
        target: Target { address: Address::Unix("/nowhere".into()), token: None },
        folder: Some("/srv".into()),
        job: HookJob { path: None, ..HookJob::example("") },
        host: HookHost::Service,
    };
    Message::new((&hook, "web1"), view, (earlier, summary))
}

fn per_host(memory: &mut HookMemory, view: &ClusterView) -> Vec<Message> {
    let mut filter = QuietFilter::default();
    let start = clock::now();
    let mut sent = Vec::new();
    for look in 0..LOOKS {
        let notified = &memory.notified;
        let now = start + QUIET_TIME * look;
        let counted = filter.pass((notified, notified.after(view)), QUIET_TIME, now);
        if !counted.events_since(notified).is_empty() {
            sent.push(message(view, notified, &counted));
        }
        memory.notified = counted;
    }
    sent
}

fn shared(memory: &mut HookMemory, view: &ClusterView) -> Vec<Message> {
    let mut voice = Voice::new(QUIET_TIME);
    let summary = memory.notified.after(view);
    let reported = &mut memory.reported;
    let mut sent = Vec::new();
    for _ in 0..LOOKS {
        let seen = sighting(("mail", reported), (view, &summary), None);
        voice.observe(&seen, QUIET_TIME, reported);
        if voice.is_due(&seen, reported, "web1") {
            sent.push(message(view, &reported_part(&summary, reported), &summary));
            reported.note_own(&seen, "web1");
        }
    }
    sent
}

/// The report of web1, which has nothing but these problems.
pub(super) fn report(reasons: Vec<Problem>) -> StatusReport {
    let member = |name: &str| json!({ "node_id": name, "number": 1, "address": "", "role": "voter", "connected": true, "leads": false });
    let report = json!({
        "verdict": ClusterVerdict::of(reasons.iter().map(|it| it.kind)), "reasons": [], "node_id": "web1",
        "cluster_id": "", "version": "", "role": "leader", "is_removed": false, "is_changing": false,
        "leader_id": "web1", "term": 1, "commit_index": 1, "applied_index": 1, "placed_index": 1, "pending": 0,
        "pending_parts": Pending::default(), "waiting": [], "alarms": [], "conflicts": 0, "root_digest": "",
        "members": (["web1", "web2", "web3"].map(member)), "nodes": [], "is_live": true, "counters": {},
    });
    StatusReport { reasons, ..serde_json::from_value(report).unwrap() }
}

fn view(reasons: Vec<Problem>) -> ClusterView {
    ClusterView { report: Ok(report(reasons)), services: Vec::new() }
}

fn variable<'a>(message: &'a Message, name: &str) -> &'a str {
    &message.variables.iter().find(|(it, _)| *it == name).unwrap().1
}

/// A problem of this kind with each of the labels that any problem can have.
fn shapes(kind: ProblemKind) -> [Problem; 6] {
    let plain = Problem::new(kind, "web2", "the news");
    let label = || Some("a".to_owned());
    [
        plain.clone().on_mirror(),
        Problem { hook: label(), ..plain.clone() },
        Problem { hold: label(), ..plain.clone() },
        Problem { directory: label(), ..plain.clone() },
        Problem { hold: label(), directory: label(), ..plain.clone() },
        plain,
    ]
}

/// The macro that defines the kinds also makes their list, so a new one is tried here without a change.
#[test]
fn every_kind_of_problem_is_one_alert_in_both_forms_also_beside_older_trouble() {
    let older = Problem::new(ProblemKind::NoQuorum, "web1", "older trouble");
    let lesser = Problem::new(ProblemKind::Paused, "web3", "older trouble");
    for problem in ProblemKind::ALL.iter().copied().flat_map(shapes) {
        assert_ne!(ClusterVerdict::of([problem.kind]), ClusterVerdict::Ok);
        let id = problem.id();
        // Beside these the verdict does not change, so only the problem itself can cause the alert.
        for before in [vec![], vec![lesser.clone()], vec![older.clone()]] {
            for (form, alerts) in FORMS {
                let mut memory = HookMemory::default();
                assert_eq!(alerts(&mut memory, &view(before.clone())).len(), before.len());
                let now = view([before.clone(), vec![problem.clone()]].concat());
                let sent = alerts(&mut memory, &now);
                let news: Vec<_> =
                    sent.iter().filter(|it| variable(it, "PICKBOX_EVENTS") != "verdict").collect();
                let [alert] = news[..] else { panic!("{id} {form}: {sent:#?}") };
                assert!(alert.lines.concat().contains("web2: the news"), "{id} {form}");

                let is_hold = id.to_string() == "held,member=web2,hold=a";
                let named = if is_hold { String::new() } else { id.to_string() };
                assert_eq!(variable(alert, "PICKBOX_NEW_PROBLEMS"), named, "{form}");
                let events = variable(alert, "PICKBOX_EVENTS");
                assert_eq!(events.contains("problem"), !is_hold, "{id} {form}");
                assert_eq!(events.contains("hold"), id.hold.is_some(), "{id} {form}");

                let mut restarted = serde_json::from_value(json!(memory)).unwrap();
                assert!(alerts(&mut restarted, &now).is_empty(), "{id} {form}");
            }
        }
    }
}

#[test]
fn what_a_runner_of_0_6_0_has_reported_is_not_repeated_and_stays_readable_for_it() {
    let fact = |words: &str| XxHash3_64::oneshot(words.as_bytes());
    let paused = json!({
        "kind": "paused", "member": "web3", "mirror": null, "hook": null, "hold": null, "directory": null,
    });
    let stored = json!({
        "notified": {
            "verdict": "degraded", "conflicts": 0, "holds": [["web2", "web2-7"]], "problems": [paused], "takeovers": [],
        },
        "reported": {
            "has_begun": true, "heard": 0, "facts": [fact("hold,web2,web2-7"), fact("paused,member=web3")],
            "conflicts": 0, "verdict": "degraded", "opened_by": "web1", "has_other_hosts": false,
        },
    });
    let same = view(vec![
        Problem { hold: Some("web2-7".to_owned()), ..Problem::new(ProblemKind::Held, "web2", "") },
        Problem::new(ProblemKind::Paused, "web3", ""),
    ]);
    for (form, alerts) in FORMS {
        let mut memory: HookMemory = serde_json::from_value(stored.clone()).unwrap();
        assert!(alerts(&mut memory, &same).is_empty(), "{form}");
        assert_eq!(json!(memory)["notified"], stored["notified"]);
    }
}

#[test]
fn a_hold_is_not_repeated_when_its_host_has_been_offline() {
    let hold =
        Problem { hold: Some("a".to_owned()), ..Problem::new(ProblemKind::Held, "web2", "") };
    let offline = Problem::new(ProblemKind::Unreachable, "web2", "");
    let mut memory = HookMemory::default();
    let counts = [&hold, &offline, &hold].map(|it| {
        let sent = per_host(&mut memory, &view(vec![it.clone()]));
        sent.iter().filter(|it| variable(it, "PICKBOX_EVENTS").contains("hold")).count()
    });
    assert_eq!(counts, [1, 0, 0]);
}

#[test]
fn an_offline_host_does_not_silence_the_problems_of_another() {
    let offline = Problem::new(ProblemKind::Unreachable, "web2", "");
    let blocked = Problem::new(ProblemKind::Blocked, "web3", "");
    for (form, alerts) in FORMS {
        let mut memory = HookMemory::default();
        assert_eq!(alerts(&mut memory, &view(vec![offline.clone()])).len(), 1, "{form}");
        let sent = alerts(&mut memory, &view(vec![offline.clone(), blocked.clone()]));
        let news: Vec<_> = sent.iter().map(|it| variable(it, "PICKBOX_NEW_PROBLEMS")).collect();
        assert_eq!(news, ["blocked,member=web3"], "{form}");
    }
}

#[test]
fn an_alert_without_a_majority_says_first_that_the_service_may_be_down() {
    let mut alone = report(Vec::new());
    alone.members[1..].iter_mut().for_each(|it| it.connected = false);
    let service =
        json!({ "directory": "wiki", "writer": "web2", "is_service": true, "is_running": true });
    alone.writers = vec![serde_json::from_value(service).unwrap()];
    let view = ClusterView { report: Ok(alone.judged()), services: Vec::new() };
    for (form, alerts) in FORMS {
        let alert = alerts(&mut HookMemory::default(), &view).remove(0);
        assert_eq!(
            alert.subject, "Service wiki may be down; Pickbox /srv on web1: NO-QUORUM (was OK)",
            "{form}"
        );
        assert!(alert.lines[0].starts_with("Service wiki may be down"), "{alert:?}");
        assert!(alert.lines.concat().contains("Only if you have made sure"), "{alert:?}");
    }
}

#[test]
fn an_alert_begins_with_the_services_and_its_subject_names_first_those_that_are_not_up() {
    let alert = |states: &[&str]| {
        let service = |(number, state): (usize, &&str)| {
            let service = json!({
                "directory": format!("s{number}"), "writer": "web2", "is_service": true,
                "is_running": *state != "down", "state": state,
            });
            serde_json::from_value(service).unwrap()
        };
        let writers = states.iter().enumerate().map(service).collect();
        let report = StatusReport { writers, ..report(Vec::new()) };
        let view = ClusterView { report: Ok(report), services: Vec::new() };
        message(&view, &StatusSummary::default(), &StatusSummary::default())
    };
    for (states, beginning) in [
        (&[][..], ""),
        (&["running"], "Service s0 is up on web2; "),
        (&["running", "down"], "Service s1 is down, s0 is up on web2; "),
        (&["running"; 4], "All 4 services are up; "),
        (&["running", "running", "failing", "running"], "Service s2 is failing on web2; "),
        (&["down"; 4], "4 of 4 services are not known to be up; "),
    ] {
        assert_eq!(alert(states).subject, format!("{beginning}Pickbox /srv on web1: OK"));
    }
    assert_eq!(
        alert(&["running", "down"]).lines[..3],
        ["Service s0 is up on web2.", "Service s1 is down; it was last on web2.", ""]
    );
}
