//! Whether two servers and a witness would survive the loss of a machine: the alarms that say otherwise, and the
//! changes of the members that would cause such a loss.
//!
//! `pickbox_admin::witness` turns the alarms into problems.

use crossbeam_channel::Sender;
use pickbox_admin::witness::{
    ONE_COPY, one_copy_alarm, refused_alarm, unconfirmed_alarm, unreached_alarm,
};
use pickbox_admin::{Code, Refusal};
use pickbox_raft::Handle;
use pickbox_raft::api::{Change, MemberStatus, Status};
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::{Delays, Redundancy, Unfitness};
use pickbox_types::alarm::Alarm;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::{Answer, Freshness, PeerReport, Query, Request};

use crate::member_admin::{await_status, name_of, status};
use crate::status_report::tell;

/// The alarms for this server's vitals. There are none without a witness.
pub(crate) fn alarms(log: &Status) -> Vec<Alarm> {
    let Some(witness) = witness_of(log) else { return Vec::new() };
    let name = &witness.member.name;
    let unfit = log.witness_unfitness.map(|unfitness| unfit_alarm(unfitness, name, log));
    let of_witness = if witness.connected {
        let text = "the witness is connected, but does not answer the leader, or has not stored the latest list of \
                    hosts. If this lasts, check its disk and its log";
        (log.redundancy == Some(Redundancy::WitnessBehind)).then(|| Alarm {
            member: Some(name.clone()),
            ..Alarm::new(ProblemKind::Unreachable, text)
        })
    } else {
        Some(unreached_alarm(name, &witness.member.address, &name_of(log.node, &log.members)))
    };
    // What a witness reported before it went away says nothing now.
    let unfit = unfit.filter(|_| witness.connected);
    of_witness.into_iter().chain(unfit).chain(one_copy(log)).chain(refused_vote(log)).collect()
}

/// The alarm that a takeover would not be in time. It is about the machine with the longest delay.
fn unfit_alarm(unfitness: Unfitness, witness: &str, log: &Status) -> Alarm {
    let of_witness = |text| Alarm {
        member: Some(witness.to_owned()),
        ..Alarm::new(ProblemKind::WitnessUnfit, text)
    };
    let Unfitness::Slow(Delays { sync, server_sync, server, round_trip }) = unfitness else {
        return of_witness(format!(
            "the witness's disk is full, so it may stop voting, and cannot restart. Free some space on {witness}"
        ));
    };
    let longest = sync.max(server_sync).max(round_trip);
    let seconds = longest.as_secs_f64();
    let risk = "too slow for a takeover, so a service could lose its lock when a server fails";
    if longest == sync {
        of_witness(format!(
            "the witness is {risk}. A write to its disk takes {seconds:.1} s or more. Stop other programs that write \
             to that disk on {witness}, or replace the disk or the witness"
        ))
    } else if longest == round_trip {
        of_witness(format!(
            "the witness is {risk}. A round trip to it takes {seconds:.1} s. Check the network to {witness}, or \
             replace the witness with a closer one"
        ))
    } else {
        let text = format!(
            "its disk is {risk}. A write to the replicated log takes {seconds:.1} s. Stop other programs that write to \
             the disk of its state directory, or replace that disk"
        );
        Alarm { member: Some(name_of(server, &log.members)), ..Alarm::new(ProblemKind::Late, text) }
    }
}

/// The alarm that this server needs the witness's vote, and was refused it.
fn refused_vote(log: &Status) -> Option<Alarm> {
    let missing = voting_servers(log).find(|it| !it.connected)?;
    let me = name_of(log.node, &log.members);
    log.is_refused_by_witness.then(|| refused_alarm(&me, &missing.member.name))
}

fn witness_of(log: &Status) -> Option<&MemberStatus> {
    log.members.iter().find(|known| known.member.id.is_witness())
}

fn voting_servers(log: &Status) -> impl Iterator<Item = &MemberStatus> {
    log.members.iter().filter(|it| it.member.role.is_voter() && !it.member.id.is_witness())
}

/// The alarm that a second copy is missing, as far as this server can tell.
fn one_copy(log: &Status) -> Option<Alarm> {
    match log.redundancy {
        Some(Redundancy::Full | Redundancy::WitnessBehind | Redundancy::WitnessUnfit) => None,
        Some(Redundancy::ServerBehind(server)) => Some(behind_alarm(log, server)),
        Some(Redundancy::LeaderCatchesUp) => Some(catching_up_alarm(log)),
        Some(Redundancy::OneServer) => {
            let text = format!(
                "only {} has a current copy of the folder, because no second server votes, and the witness stores no \
                 files. Add a server, promote one, or let a new one catch up; `pickbox member list` shows them",
                name_of(log.node, &log.members)
            );
            Some(Alarm::new(ONE_COPY, text))
        }
        // A candidate may be the leader of this very term by the time that its vitals are read.
        None => log.role.leader.is_none().then(unconfirmed_alarm),
    }
}

/// The leader's alarm while it lacks files itself. Then it must not pass for the server with the current copy.
fn catching_up_alarm(log: &Status) -> Alarm {
    let Some(away) = voting_servers(log).find(|it| !it.connected) else {
        return behind_alarm(log, log.node);
    };
    let me = name_of(log.node, &log.members);
    let name = &away.member.name;
    let text = format!(
        "{name} is offline, and {me} has not caught up, so some files may be only on {name}. Start {name}. \
         `pickbox status` on {me} shows what it waits for"
    );
    Alarm { member: Some(name.clone()), ..Alarm::new(ONE_COPY, text) }
}

/// The leader's alarm if it finds that the server `found` lacks something.
fn behind_alarm(log: &Status, found: NodeId) -> Alarm {
    // A leader that is alone and busy finds itself too, since its folder lags its log. It is still the one with the copy.
    let progress = |it: &&MemberStatus| (it.connected, it.placed, it.member.id != found);
    let Some(last) = voting_servers(log).min_by_key(progress) else { return unconfirmed_alarm() };
    let others = voting_servers(log).filter(|it| it.member.id != last.member.id);
    let holders: Vec<_> = others.map(|it| it.member.name.as_str()).collect();
    let name = &last.member.name;
    let (cause, advice) = if last.connected {
        ("has not caught up", format!("If this lasts, see `pickbox status` on {name}"))
    } else {
        ("is offline", format!("Start {name}, or replace it"))
    };
    let text = match holders.as_slice() {
        [holder] => format!(
            "only {holder} has a current copy of the folder, because {name} {cause}. If {holder} fails now, Pickbox \
             waits for it or for you. {advice}"
        ),
        _ => format!("{name} {cause}, so no other host may fail now. {advice}"),
    };
    Alarm { member: Some(name.clone()), ..Alarm::new(ONE_COPY, text) }
}

/// Refuses a change that takes the vote from the only server with a current copy. The log would accept it once the other
/// server has the entries, although that may still lack their contents.
pub(crate) fn check_departure(
    change: &Change,
    log: &Handle,
    engine: &Sender<Request>,
) -> Result<(), Refusal> {
    let (Change::Remove(leaving) | Change::Demote(leaving) | Change::Replace { old: leaving, .. }) =
        change
    else {
        return Ok(());
    };
    let why = |status: &Status| refusal(*leaving, status, || reports(engine));
    // An election or another change of the members hides the second copy for a moment.
    if await_status(log, |status| why(status).is_none()) {
        return Ok(());
    }
    why(&status(log)?).map_or(Ok(()), Err)
}

/// What the other servers say of themselves; nothing if they take too long.
fn reports(engine: &Sender<Request>) -> Vec<PeerReport> {
    let answer = tell(|sender| {
        let reply = Box::new(move |answer| _ = sender.send(answer));
        engine
            .try_send(Request { query: Query::Cluster, freshness: Freshness::Local, reply })
            .is_ok()
    });
    match answer {
        Some(Answer::Cluster(_, others)) => others,
        _ => Vec::new(),
    }
}

/// Why a member must keep its vote for now, if so.
fn refusal(
    leaving: NodeId,
    log: &Status,
    reports: impl FnOnce() -> Vec<PeerReport>,
) -> Option<Refusal> {
    witness_of(log)?;
    // Without a leader the log refuses the change, and so it does for the only server. Of three, two remain.
    let leader = log.role.leader?;
    let servers: Vec<_> = voting_servers(log).map(|it| it.member.id).collect();
    if servers.len() != 2 || !servers.contains(&leaving) {
        return None;
    }
    let alarm = if leader == log.node {
        one_copy(log)?
    } else {
        let answer = reports().into_iter().find(|it| it.id == leader && !it.silent);
        let vitals = answer.and_then(|it| it.vitals);
        one_copy_alarm(log.role.term.get(), vitals.as_ref().map(|(_, vitals)| &**vitals))?
    };
    let name = name_of(leaving, &log.members);
    let why = match alarm.member {
        // The admin must be able to get rid of a server that is lost.
        Some(behind) if behind == name => return None,
        Some(behind) => {
            format!("{name} has the only current copy of the folder, because {behind} is behind")
        }
        None => format!("{name} may have the only current copy of the folder"),
    };
    let text = format!(
        "{why}, so nothing was changed. Try again when `pickbox status` no longer reports a single copy"
    );
    Some(Refusal::new(Code::TooFew, text))
}

#[cfg(test)]
mod tests {
    use pickbox_raft::api::Role;
    use pickbox_raft_core::ids::Index;
    use pickbox_raft_core::members::MemberRole;
    use pickbox_types::node_status::NodeStatus;
    use proptest::prelude::*;

    use super::*;
    use crate::member_admin::tests::{member, status_of};

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);

    /// Two servers and the witness node3, seen by the leader node1.
    fn leader(redundancy: Redundancy) -> Status {
        let mut members = [1, 2, 3].map(|number| member(number, MemberRole::Voter));
        members[2].id = members[2].id.as_witness();
        Status { redundancy: Some(redundancy), ..status_of(members.into()) }
    }

    /// The same, seen by node2.
    fn follower() -> Status {
        let mut log = Status { node: TWO, redundancy: None, ..leader(Redundancy::Full) };
        log.role.role = Role::Follower;
        log
    }

    fn report_of(log: &Status) -> PeerReport {
        let vitals = NodeStatus { term: log.role.term.get(), ..NodeStatus::default() };
        let vitals = Some((0, Box::new(vitals.with_alarms(alarms(log)))));
        PeerReport { id: log.node, silent: false, vitals, path_hash: 0 }
    }

    #[test]
    fn only_full_redundancy_and_a_follower_in_touch_raise_no_alarm() {
        let kinds = |log: &Status| alarms(log).iter().map(|it| it.kind).collect::<Vec<_>>();
        assert_eq!(kinds(&leader(Redundancy::Full)), []);
        assert_eq!(kinds(&leader(Redundancy::OneServer)), [ONE_COPY]);
        assert_eq!(kinds(&leader(Redundancy::ServerBehind(TWO))), [ONE_COPY]);
        assert_eq!(kinds(&leader(Redundancy::WitnessBehind)), [ProblemKind::Unreachable]);
        let mut log = follower();
        assert_eq!(kinds(&log), []);
        log.role.leader = None;
        log.members[2].connected = false;
        assert_eq!(kinds(&log), [ProblemKind::Unreachable, ONE_COPY]);
        log.members.pop();
        assert_eq!(kinds(&log), [], "there is no witness");
    }

    #[test]
    fn a_slow_takeover_is_the_problem_of_the_machine_with_the_longest_delay() {
        let quick = Delays { server: TWO, ..Delays::default() };
        let seconds = std::time::Duration::from_secs(2);
        for (unfitness, member, remedy) in [
            (Unfitness::DiskFull, "node3", "Free some space on node3"),
            (Unfitness::Slow(Delays { sync: seconds, ..quick }), "node3", "that disk on node3"),
            (
                Unfitness::Slow(Delays { round_trip: seconds, ..quick }),
                "node3",
                "the network to node3",
            ),
            (
                Unfitness::Slow(Delays { server_sync: seconds, ..quick }),
                "node2",
                "its state directory",
            ),
        ] {
            let log =
                Status { witness_unfitness: Some(unfitness), ..leader(Redundancy::WitnessUnfit) };
            let [alarm] = &alarms(&log)[..] else { panic!("{:?}", alarms(&log)) };
            assert!(
                alarm.member.as_deref() == Some(member) && alarm.text.contains(remedy),
                "{alarm:?}"
            );
            assert_eq!(alarm.kind == ProblemKind::WitnessUnfit, member == "node3");
        }
    }

    #[test]
    fn a_refused_vote_is_an_alarm_only_while_the_other_server_is_missing() {
        for (is_refused, is_missing) in [(true, true), (true, false), (false, true)] {
            let mut log = Status { is_refused_by_witness: is_refused, ..follower() };
            log.role.leader = None;
            log.members[0].connected = !is_missing;
            let is_raised = alarms(&log).contains(&refused_alarm("node2", "node1"));
            assert_eq!(is_raised, is_refused && is_missing);
        }
    }

    #[test]
    fn a_busy_leader_is_not_taken_for_the_server_that_is_behind() {
        let mut log = leader(Redundancy::ServerBehind(ONE));
        assert!(alarms(&log)[0].text.starts_with("only node2 has"));
        log.members[1].placed = Index::new(1);
        assert!(alarms(&log)[0].text.starts_with("only node1 has"));
        log.members[1].placed = Index::new(9);
        log.members[1].connected = false;
        assert!(alarms(&log)[0].text.starts_with("only node1 has"));
    }

    #[test]
    fn a_leader_that_lacks_files_does_not_claim_the_current_copy() {
        let mut log = leader(Redundancy::LeaderCatchesUp);
        log.members[1].connected = false;
        assert!(alarms(&log)[0].text.contains("some files may be only on node2"));
    }

    proptest! {
        #[test]
        fn only_the_server_with_the_only_copy_must_stay_whichever_is_asked(
            behind in prop::option::of(prop::sample::select(vec![ONE, TWO])),
            leaving in prop::sample::select(vec![ONE, TWO, NodeId::new(3).as_witness()]),
        ) {
            let log = leader(behind.map_or(Redundancy::Full, Redundancy::ServerBehind));
            let must_stay = !leaving.is_witness() && behind.is_some_and(|behind| behind != leaving);
            prop_assert_eq!(refusal(leaving, &log, Vec::new).is_some(), must_stay);
            let told = || vec![report_of(&log)];
            prop_assert_eq!(refusal(leaving, &follower(), told).is_some(), must_stay);
            prop_assert_eq!(refusal(leaving, &follower(), Vec::new).is_some(), !leaving.is_witness());
        }
    }
}
