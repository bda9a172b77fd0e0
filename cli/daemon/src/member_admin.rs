//! Handles requests to change the members: names become numbers, and refusals become sentences. Requests about
//! tokens and keys are handled in [`crate::token_admin`].

use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, bounded, select};
use pickbox_admin::join_tokens::TokenRequest;
use pickbox_admin::members::{Aim as Wanted, MemberChange, NodeName};
use pickbox_admin::mirrors::MirrorRequest;
use pickbox_admin::node::AbsentMembers;
use pickbox_admin::status::{MemberReport, MemberRole};
use pickbox_admin::{Code, Refusal, Reply, Ticket};
use pickbox_raft::Handle;
use pickbox_raft::api::{
    Aim, Change, ChangeRefusal, Command, MemberStatus, Role, Stall, StallCause, Status,
    TransferFailure,
};
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::limits::{MEMBERS_MAX, TOKENS_MAX};
use pickbox_raft_core::members::{Member, MemberRole as RaftRole};
use pickbox_support::clock;
use pickbox_types::alarm::Alarm;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::Request;

use crate::mirror_server::list::MirrorList;
use crate::redundancy::check_departure;
use crate::status_report::{silent_log, tell};
use crate::token_admin::KeyAdmin;

/// How long a change of the members or the leader may take.
pub(crate) const CHANGE: Duration = Duration::from_secs(15);
/// How long to wait until this node sees a change that is committed, or may be: an election or two.
const GOING: Duration = Duration::from_secs(3);
const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// A new leader has heard from every node that is there after this.
const HEARD_BY: Duration = Duration::from_secs(1);

/// A request of a client that waits for its turn.
#[derive(Debug)]
pub(crate) struct MemberRequest {
    pub(crate) what: MemberOperation,
    pub(crate) ticket: Ticket,
}

/// What is requested.
#[derive(Debug)]
pub(crate) enum MemberOperation {
    /// A change of the members.
    Change(MemberChange),
    /// Another leader.
    Transfer(Option<NodeName>),
    /// Something about join tokens.
    Token(TokenRequest),
    /// Something about mirrors.
    Mirror(MirrorRequest),
    /// A new key for this node.
    RotateKey(AbsentMembers),
}

/// The body of the thread `members`. It handles one request at a time, and in between it updates the files of
/// the keys when the log has changed them.
pub(crate) fn serve_requests(
    requests: &Receiver<MemberRequest>,
    own: &KeyAdmin,
    mirrors: &MirrorList,
) {
    let news = own.keys.news();
    loop {
        select! {
            recv(requests) -> request => match request {
                Ok(MemberRequest { what, ticket }) => ticket.answer(handle(what, own, mirrors)),
                Err(_) => return,
            },
            recv(news) -> _ => own.settle(),
        }
    }
}

fn handle(what: MemberOperation, own: &KeyAdmin, mirrors: &MirrorList) -> Result<Reply, Refusal> {
    match what {
        MemberOperation::Change(change) => change_members(change, &own.log, &mirrors.0),
        MemberOperation::Transfer(to) => transfer(to.as_ref(), &own.log),
        MemberOperation::Token(request) => mirrors.tokens(request, own),
        MemberOperation::Mirror(request) => mirrors.handle(request, own),
        MemberOperation::RotateKey(absent) => own.rotate(absent),
    }
}

fn change_members(
    change: MemberChange,
    log: &Handle,
    engine: &Sender<Request>,
) -> Result<Reply, Refusal> {
    let members = status(log)?.members;
    let order = order(&change, &members)?;
    // The check takes the word of the member that is to leave, which an intruder could use to stay.
    if !matches!(change, MemberChange::Expel(_)) {
        check_departure(&order, log, engine)?;
    }
    let removed = match &order {
        Change::Remove(id) => Some(*id),
        _ => None,
    };
    match ask_to_change(&order, log) {
        Ok(member) => Ok(Reply::Changed { number: member.id.unmarked().get(), change }),
        Err(ChangeRefusal::Unknown) if removed.is_some_and(|id| await_gone(id, log)) => {
            Ok(Reply::Changed { number: removed.unwrap_or_default().unmarked().get(), change })
        }
        Err(refusal) => Err(not_changed(refusal)),
    }
}

/// Has the leader change the members. One that leads since a moment ago has not heard from every node yet: it is asked
/// again before a refusal for want of voters counts.
fn ask_to_change(order: &Change, log: &Handle) -> Result<Member, ChangeRefusal> {
    let end = clock::now() + HEARD_BY;
    loop {
        let answer = ask(log, |reply| Command::ChangeMembers { change: order.clone(), reply });
        match answer.unwrap_or(Err(ChangeRefusal::Unknown)) {
            Err(ChangeRefusal::TooFew { .. }) if clock::now() < end => {
                std::thread::sleep(LOOK_AGAIN);
            }
            answer => return answer,
        }
    }
}

/// Commits a change of the members.
pub(crate) fn change(log: &Handle, change: Change) -> Result<Member, Refusal> {
    let answer = ask(log, |reply| Command::ChangeMembers { change, reply });
    answer.unwrap_or(Err(ChangeRefusal::Unknown)).map_err(not_changed)
}

/// Whether a member is gone, if the leader has not answered. A leader that removes itself may end before its
/// answer arrives; then the list of members tells.
fn await_gone(id: NodeId, log: &Handle) -> bool {
    await_status(log, |status| {
        let is_member = status.members.iter().any(|known| known.member.id == id);
        !is_member && !status.changing
    })
}

/// Waits a little until the status of this node is as wanted. Returns whether it is.
pub(crate) fn await_status(log: &Handle, is_so: impl Fn(&Status) -> bool) -> bool {
    let end = clock::now() + GOING;
    while clock::now() < end {
        let Ok(status) = status(log) else { return false };
        if is_so(&status) {
            return true;
        }
        std::thread::sleep(LOOK_AGAIN);
    }
    false
}

fn transfer(to: Option<&NodeName>, log: &Handle) -> Result<Reply, Refusal> {
    let Status { members, role, .. } = status(log)?;
    let to =
        to.map(|name| find_server(name, &members, "never leads: choose a server")).transpose()?;
    let leader = if to.is_some() && to == role.leader {
        Ok(to.unwrap_or_default())
    } else {
        let answer = ask(log, |reply| Command::Transfer { to, reply });
        answer.unwrap_or(Err(TransferFailure::TimedOut))
    };
    match leader {
        Ok(leader) => Ok(Reply::Leads(name_of(leader, &members))),
        Err(failure) => {
            let to = to.map(|to| name_of(to, &members));
            Err(not_transferred(failure, to.as_deref()))
        }
    }
}

pub(crate) fn status(log: &Handle) -> Result<Status, Refusal> {
    tell(|reply| log.send(Command::Status(reply)).is_ok()).ok_or_else(silent_log)
}

/// Sends a command to the log; `None` if the answer does not come in time.
fn ask<T>(log: &Handle, command: impl FnOnce(Sender<T>) -> Command) -> Option<T> {
    let (reply, answer) = bounded(1);
    log.send(command(reply)).ok()?;
    answer.recv_timeout(CHANGE).ok()
}

/// Converts a change into the form of the log.
fn order(change: &MemberChange, members: &[MemberStatus]) -> Result<Change, Refusal> {
    let text = ToString::to_string;
    Ok(match change {
        MemberChange::Add { id, address, aim } => {
            let aim = match aim {
                Wanted::Voter => Aim::Voter,
                Wanted::Learner => Aim::Learner,
            };
            Change::Add { name: id.to_string(), address: address.to_string(), aim }
        }
        MemberChange::Remove(id) | MemberChange::Expel(id) => Change::Remove(find(id, members)?),
        MemberChange::Promote(id) => Change::Promote(find(id, members)?),
        MemberChange::Demote(id) => Change::Demote(find_server(
            id,
            members,
            "has no use without its vote: remove it instead",
        )?),
        MemberChange::Replace { old, id, address } => {
            let old = find(old, members)?;
            Change::Replace { old, name: text(id), address: address.to_string() }
        }
        MemberChange::Move { id, address } => {
            Change::Readdress { id: find(id, members)?, address: address.to_string() }
        }
    })
}

/// The number of the member with this name.
fn find(name: &NodeName, members: &[MemberStatus]) -> Result<NodeId, Refusal> {
    let found = members.iter().find(|known| known.member.name == name.as_str());
    found.map(|known| known.member.id).ok_or_else(|| {
        Refusal::new(
            Code::NotFound,
            format!("no host is called {name}; `pickbox member list` lists them"),
        )
    })
}

/// The same for a request that a witness cannot follow. `why` says why not, and what to do.
fn find_server(name: &NodeName, members: &[MemberStatus], why: &str) -> Result<NodeId, Refusal> {
    let id = find(name, members)?;
    if id.is_witness() {
        let text = format!("{name} is the witness, which stores no files and {why}");
        return Err(Refusal::new(Code::NotAVoter, text));
    }
    Ok(id)
}

pub(crate) fn name_of(id: NodeId, members: &[MemberStatus]) -> String {
    let id = id.unmarked();
    let found = members.iter().find(|known| known.member.id.unmarked() == id);
    found.map_or_else(|| format!("number {id}"), |known| known.member.name.clone())
}

/// Why the members were not changed, and what to do.
fn not_changed(refusal: ChangeRefusal) -> Refusal {
    let (code, text) = match refusal {
        ChangeRefusal::NotLeader(_) => (
            Code::NoQuorum,
            "the cluster has no leader or no majority, so nothing was changed; see `pickbox status`, and try again \
             when there is a leader"
                .to_owned(),
        ),
        ChangeRefusal::InProgress { at } => (
            Code::InProgress,
            format!(
                "another change of the hosts or the leader is in progress (entry {at}), so nothing was \
                 changed; try again in a moment. `pickbox member list` shows the current hosts"
            ),
        ),
        ChangeRefusal::Taken(Member { name, address, .. }) => (
            Code::Taken,
            format!(
                "{name} at {address} is already a member, and two hosts cannot share a name or an \
                 address: choose another name and address, or remove {name} first"
            ),
        ),
        ChangeRefusal::Connected(Member { name, address, .. }) => (
            Code::Connected,
            format!(
                "a host called {name} is already connected from {address}: stop that one first, or choose \
                 another name"
            ),
        ),
        ChangeRefusal::NoSuchMember(id) => (
            Code::NotFound,
            format!(
                "that host (number {}) is no longer a member; `pickbox member list` lists the current ones",
                id.unmarked()
            ),
        ),
        ChangeRefusal::LastVoter => (
            Code::LastVoter,
            "it is the only host that votes, and a cluster needs at least one, so nothing was changed; add \
             another host or promote a learner, and wait until `pickbox member list` shows it as `voter`"
                .to_owned(),
        ),
        ChangeRefusal::TooFew { heard, needed, missing } => (
            Code::TooFew,
            format!(
                "{name} at {address} cannot be reached. After this change the cluster would have no \
                 majority ({heard} reachable, {needed} needed), so nothing was changed. Start {name} again, \
                 or remove or replace {name} first",
                name = missing.name,
                address = missing.address
            ),
        ),
        ChangeRefusal::Invalid => (
            Code::BadRequest,
            "the name or the address is not valid: a name has 1-64 letters, digits, dots, underscores or \
             dashes, and an address is HOST:PORT"
                .to_owned(),
        ),
        ChangeRefusal::TooMany => (
            Code::TooMany,
            format!("the cluster already has {MEMBERS_MAX} hosts, which is the limit; remove one first"),
        ),
        ChangeRefusal::Unknown => (
            Code::Unknown,
            "the leader changed or did not answer in time, so the change may or may not have been made; \
             see `pickbox member list`, and repeat the request if needed (that is safe)"
                .to_owned(),
        ),
        other => return not_admitted(other),
    };
    Refusal::new(code, text)
}

/// Why a request about a join token or a key changed nothing.
fn not_admitted(refusal: ChangeRefusal) -> Refusal {
    let (code, text) = match refusal {
        ChangeRefusal::NoSuchToken => (
            Code::NotFound,
            "there is no such join token: it was used, was revoked or has expired; `pickbox token list` shows the \
             valid ones"
                .to_owned(),
        ),
        ChangeRefusal::TokenForOther(name) => {
            (Code::Taken, format!("the join token is for a host called {name}"))
        }
        ChangeRefusal::TooManyTokens => (
            Code::TooMany,
            format!(
                "there are already {TOKENS_MAX} join tokens, which is the limit; `pickbox token list` shows them, and \
                 `pickbox token revoke ID` ends one early"
            ),
        ),
        ChangeRefusal::NotListed => (
            Code::Taken,
            "the key differs from the one that the cluster has for this name; `pickbox member list` shows the keys".to_owned(),
        ),
        _ => (Code::BadRequest, "this change of the hosts is not possible".to_owned()),
    };
    Refusal::new(code, text)
}

/// Why leadership was not handed over.
fn not_transferred(failure: TransferFailure, to: Option<&str>) -> Refusal {
    match (failure, to) {
        (TransferFailure::NotLeader, _) => Refusal::new(
            Code::NoQuorum,
            "the cluster has no leader; see `pickbox status`, and try again when there is one",
        ),
        (TransferFailure::NoTarget, Some(to)) => Refusal::new(
            Code::NotAVoter,
            format!("{to} does not vote, so it cannot lead: promote {to} first"),
        ),
        (TransferFailure::NoTarget, None) => Refusal::new(
            Code::NotAVoter,
            "there is no other voting host that could become the leader; add one, or promote a learner, first",
        ),
        (TransferFailure::TimedOut, to) => {
            let to = to.unwrap_or("the other voting hosts");
            let text = format!(
                "{to} did not take over in time, so the leader is unchanged; see in `pickbox member list` which hosts are \
                 connected and up to date, then try again"
            );
            Refusal::new(Code::TimedOut, text)
        }
    }
}

/// A member as clients see it.
pub(crate) fn member_report(known: &MemberStatus, log: &Status) -> MemberReport {
    let (own, leads_here) = (known.member.id == log.node, log.role.role == Role::Leader);
    // A witness has no folder, and gets its entries late on purpose. Its figures would make it look behind.
    let has_figures = !known.member.id.is_witness();
    let heard = has_figures && (own || leads_here);
    let matched = if own { log.last } else { known.matched };
    MemberReport {
        node_id: known.member.name.clone(),
        number: known.member.id.get(),
        address: known.member.address.clone(),
        key: known.member.key.map(|key| key.to_string()),
        role: match known.member.role {
            RaftRole::Voter => MemberRole::Voter,
            RaftRole::Learner => MemberRole::Learner,
            RaftRole::Staging { .. } => MemberRole::Staging,
        },
        replaces: match known.member.role {
            RaftRole::Staging { replaces } => replaces.map(|id| id.unmarked().get()),
            RaftRole::Voter | RaftRole::Learner => None,
        },
        connected: known.connected,
        leads: log.role.leader == Some(known.member.id),
        matched: (has_figures && leads_here).then_some(matched.get()),
        applied: heard.then_some(known.applied.get()),
        placed: heard.then_some(known.placed.get()),
    }
}

/// Conditions that need attention, as far as the log and its members know them.
pub(crate) fn alarms(log: &Status) -> Vec<Alarm> {
    let lost = log.members.iter().filter_map(|known| came_back_empty(&known.member, log));
    let refused = log.alarms.iter().map(|text| Alarm::new(ProblemKind::Excluded, text));
    let text = "the disk has no space for the replicated log: this host stores no changes until you free some space";
    let full = log.is_log_full.then(|| Alarm::new(ProblemKind::DiskFull, text));
    refused.chain(full).chain(lost).chain(log.members.iter().filter_map(cloned)).collect()
}

/// The leader's alarm for a member that gets no further. It is short, so that it passes a link that drops large packets.
pub(crate) fn stalled(known: &MemberStatus) -> Option<Alarm> {
    let Stall { lasted, cause } = known.stall?;
    let advice = match cause {
        StallCause::NoConnection => {
            "the leader cannot connect to it. Check the network and the firewalls between the two"
        }
        StallCause::BrokenConnections => {
            "the leader's connections to it break. Check the network between the two for a wrong MTU or packet \
             loss, and its daemon's log for restarts"
        }
        StallCause::NoAcknowledgement => {
            "it is connected, but confirms nothing to the leader. Check its disk, its daemon's log, and the MTU \
             of the network"
        }
    };
    let text =
        format!("it is behind and has made no progress for {} s: {advice}", lasted.as_secs());
    Some(Alarm { member: Some(known.member.name.clone()), ..Alarm::new(ProblemKind::Late, text) })
}

/// The alarm for a member whose clone is running.
fn cloned(known: &MemberStatus) -> Option<Alarm> {
    let (name, address) = (&known.member.name, known.clone_at.as_ref()?);
    let text = format!(
        "a clone of {name} is running at {address}, and is refused: stop pickboxd there, or add that host under \
         another name (see docs/reference/hosts.md#cloning-a-host)"
    );
    Some(Alarm { member: Some(name.clone()), ..Alarm::new(ProblemKind::Cloned, text) })
}

/// The alarm for a member that came back without its state. Its former self was removed at once, so it replaces
/// a number that is no longer a member.
fn came_back_empty(member: &Member, log: &Status) -> Option<Alarm> {
    let RaftRole::Staging { replaces: Some(former) } = member.role else { return None };
    let is_member = log.members.iter().any(|known| known.member.id == former);
    // A witness that does not vote is a problem already.
    (!is_member && !member.id.is_witness()).then(|| {
        let text = format!(
            "{} came back without its state (was number {former}, is {} now) and is catching up; it does \
             not vote until it has caught up",
            member.name, member.id
        );
Alarm { member: Some(member.name.clone()), ..Alarm::new(ProblemKind::Rejoining, text) }
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use pickbox_admin::members::PeerAddress;
    use pickbox_raft::api::{Counters, RoleChange};
    use pickbox_raft_core::ids::{ClusterId, Incarnation, Index, Term};

    use super::*;

    pub(crate) fn member(number: u64, role: RaftRole) -> Member {
        let (name, address) = (format!("node{number}"), format!("127.0.0.1:{}", 8000 + number));
        Member { id: NodeId::new(number), name, address, role, key: None }
    }

    /// Seen by number 1, which leads.
    pub(crate) fn status_of(members: Vec<Member>) -> Status {
        let known = |member| MemberStatus {
            member,
            connected: true,
            version: None,
            clone_at: None,
            matched: Index::new(5),
            applied: Index::new(4),
            placed: Index::new(3),
            stall: None,
        };
        let leader = Some(NodeId::new(1));
        Status {
            cluster: ClusterId::default(),
            node: NodeId::new(1),
            incarnation: Incarnation::ZERO,
            role: RoleChange { role: Role::Leader, term: Term::new(2), leader },
            commit: Index::new(6),
            last: Index::new(7),
            first: Index::new(1),
            members: members.into_iter().map(known).collect(),
            changing: false,
            redundancy: None,
            tokens: Vec::new(),
            alarms: Vec::new(),
            witness_unfitness: None,
            is_refused_by_witness: false,
            is_log_full: false,
            is_removed: false,
            is_excluded: false,
            counters: Counters::default(),
        }
    }

    fn id(text: &str) -> NodeName {
        NodeName::parse(text).unwrap()
    }

    #[test]
    fn names_become_numbers() {
        let members = status_of(vec![member(1, RaftRole::Voter), member(7, RaftRole::Learner)]);
        let members = members.members;
        let change = order(&MemberChange::Remove(id("node7")), &members).unwrap();
        assert_eq!(change, Change::Remove(NodeId::new(7)));
        let address = PeerAddress::parse("127.0.0.1:9").unwrap();
        let replace = MemberChange::Replace { old: id("node1"), id: id("new"), address };
        let (name, address) = ("new".to_owned(), "127.0.0.1:9".to_owned());
        let expected = Change::Replace { old: NodeId::new(1), name, address };
        assert_eq!(order(&replace, &members).unwrap(), expected);
        let unknown = order(&MemberChange::Demote(id("node2")), &members).unwrap_err();
        let text = "not-found: no host is called node2; `pickbox member list` lists them";
        assert_eq!(unknown.to_string(), text);
    }

    /// checklist 99: a refused change says whom it is about, what is missing, and what helps.
    #[test]
    fn every_refusal_says_what_helps() {
        let three = || member(3, RaftRole::Voter);
        for (refusal, code, words) in [
            (ChangeRefusal::NotLeader(None), "no-quorum", "when there is a leader"),
            (ChangeRefusal::InProgress { at: Index::new(9) }, "in-progress", "entry 9"),
            (ChangeRefusal::Taken(three()), "taken", "node3 at 127.0.0.1:8003"),
            (ChangeRefusal::Connected(three()), "connected", "stop that one first"),
            (ChangeRefusal::NoSuchMember(NodeId::new(4)), "not-found", "number 4"),
            (ChangeRefusal::LastVoter, "last-voter", "add another host"),
            (
                ChangeRefusal::TooFew { heard: 1, needed: 2, missing: Box::new(three()) },
                "too-few",
                "(1 reachable, 2 needed)",
            ),
            (ChangeRefusal::Invalid, "bad-request", "1-64 letters"),
            (ChangeRefusal::TooMany, "too-many", "64 hosts"),
            (ChangeRefusal::Unknown, "unknown", "repeat the request"),
        ] {
            let refusal = not_changed(refusal);
            assert_eq!(refusal.code.to_string(), code, "{refusal}");
            assert!(refusal.text.contains(words), "{refusal}");
        }
    }

    #[test]
    fn a_refused_handover_says_who_could_not() {
        let text = |failure, to| not_transferred(failure, to).to_string();
        assert!(text(TransferFailure::NoTarget, Some("node4")).contains("promote node4"));
        assert!(text(TransferFailure::NoTarget, None).starts_with("not-a-voter: "));
        assert!(text(TransferFailure::TimedOut, Some("node4")).starts_with("timed-out: node4 did"));
        assert!(text(TransferFailure::NotLeader, None).starts_with("no-quorum: "));
    }

    /// checklist 101: who forgot its votes is shown until it votes again.
    #[test]
    fn a_node_that_came_back_empty_is_an_alarm() {
        let replaces = |number| RaftRole::Staging { replaces: Some(NodeId::new(number)) };
        let planned =
            vec![member(1, RaftRole::Voter), member(2, RaftRole::Voter), member(4, replaces(2))];
        assert_eq!(alarms(&status_of(planned)), []);
        let lost = vec![member(1, RaftRole::Voter), member(4, replaces(2))];
        let mut status = status_of(lost);
        status.alarms.push("the log has one too".to_owned());
        let all = alarms(&status);
        let words = "node4 came back without its state (was number 2, is 4 now) and is catching up";
        assert!(all.len() == 2 && all[1].text.starts_with(words), "{all:?}");
    }

    #[test]
    fn what_only_the_leader_knows_is_told_by_it_alone() {
        let replaces = Some(NodeId::new(1));
        let mut status =
            status_of(vec![member(1, RaftRole::Voter), member(2, RaftRole::Staging { replaces })]);
        let report = member_report(&status.members[1], &status);
        assert_eq!((report.matched, report.applied), (Some(5), Some(4)));
        assert_eq!((report.role, report.replaces), (MemberRole::Staging, Some(1)));
        let own = member_report(&status.members[0], &status);
        assert!(own.leads && own.matched == Some(7), "its own log is its own end");
        status.role.role = Role::Follower;
        let report = member_report(&status.members[1], &status);
        assert_eq!((report.matched, report.applied), (None, None));
    }
}
