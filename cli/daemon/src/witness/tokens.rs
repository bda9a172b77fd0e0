//! On a server: whether the cluster can take a witness, before a token is made for one.

use crossbeam_channel::Sender;
use pickbox_admin::members::NodeName;
use pickbox_admin::{Code, Refusal, engine_request};
use pickbox_raft::Handle;
use pickbox_raft_core::members::Member;
use pickbox_types::level::Level;
use pickbox_types::requests::{Answer, Freshness, Query, Request};

use crate::member_admin::status;
use crate::status_report::tell;

/// More voting servers are a majority without any one of them.
const SERVERS_MAX: usize = 2;

/// Refuses a token for a witness with this name if it could not join, or must not.
pub(crate) fn check(
    name: Option<&NodeName>,
    log: &Handle,
    engine: &Sender<Request>,
) -> Result<(), Refusal> {
    let answer = tell(|sender| {
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        engine
            .try_send(Request { query: Query::Status, freshness: Freshness::Local, reply })
            .is_ok()
    });
    let Some(Answer::Status(store)) = answer else { return Err(engine_request::busy()) };
    let members: Vec<Member> = status(log)?.members.into_iter().map(|it| it.member).collect();
    objection(name.map(NodeName::as_str), store.rules.level, &members).map_or(Ok(()), Err)
}

fn objection(name: Option<&str>, level: Level, members: &[Member]) -> Option<Refusal> {
    // A former release rejects a list of members with a witness, so it must be unable to return.
    if level < Level::UPKEEP {
        let text = "the cluster still uses a format that knows no witness: upgrade all hosts, then run `pickbox \
                    finish-upgrade`";
        return Some(Refusal::new(Code::Blocked, text));
    }
    let servers = || members.iter().filter(|member| !member.id.is_witness());
    let voting = servers().filter(|member| member.role.is_voter()).count();
    if voting > SERVERS_MAX {
        let text = format!(
            "the cluster has {voting} voting hosts, so it survives the loss of one without a witness; to put a \
             witness in the place of a host, first remove that one with `pickbox member remove NAME`"
        );
        return Some(Refusal::new(Code::TooMany, text));
    }
    if let Some(Member { name, .. }) = servers().find(|member| Some(member.name.as_str()) == name) {
        let text = format!(
            "{name} is a host with a folder, and a witness cannot take over its name: choose another name, or first \
             remove it with `pickbox member remove {name}`"
        );
        return Some(Refusal::new(Code::Taken, text));
    }
    let witness = members.iter().find(|member| member.id.is_witness());
    let Member { name, .. } = witness.filter(|member| Some(member.name.as_str()) != name)?;
    let text = format!(
        "{name} is already the witness, and a cluster has only one: to replace it or to admit it again, run `pickbox \
         token create --witness --node {name}`, or first remove it with `pickbox member remove {name}`"
    );
    Some(Refusal::new(Code::Taken, text))
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;
    use pickbox_raft_core::members::MemberRole;

    use super::*;

    /// Members by their names: `w` is a witness, and `l` a learner.
    fn members(names: &str) -> Vec<Member> {
        let member = |(number, name): (u64, char)| {
            let id = NodeId::new(number);
            Member {
                id: if name == 'w' { id.as_witness() } else { id },
                name: name.to_string(),
                address: format!("{name}:1"),
                role: if name == 'l' { MemberRole::Learner } else { MemberRole::Voter },
                key: None,
            }
        };
        (1..).zip(names.chars()).map(member).collect()
    }

    #[test]
    fn a_cluster_takes_one_witness_beside_at_most_two_voting_servers() {
        for (names, name, expected) in [
            ("a", None, None),
            ("abl", Some("x"), None),
            ("abw", Some("w"), None),
            ("abc", None, Some(Code::TooMany)),
            ("ab", Some("b"), Some(Code::Taken)),
            ("abw", None, Some(Code::Taken)),
            ("abw", Some("x"), Some(Code::Taken)),
        ] {
            let found = objection(name, Level::UPKEEP, &members(names));
            assert_eq!(found.map(|it| it.code), expected, "{names} {name:?}");
        }
        let old = objection(None, Level::FIRST, &members("ab"));
        assert_eq!(old.map(|it| it.code), Some(Code::Blocked));
    }
}
