//! Members: their names and addresses, and the requests to change them.

use std::fmt;

use crate::protocol::refusal::{Refusal, bad};

/// The name of a node: 1-64 bytes of `[A-Za-z0-9._-]`, not starting with a dot or a dash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(String);

impl NodeName {
    /// Longest name.
    pub const BYTES_MAX: usize = 64;

    /// Checks a name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let fits = (1..=Self::BYTES_MAX).contains(&text.len()) && text.bytes().all(allowed);
        (fits && !text.starts_with(['.', '-'])).then(|| Self(text.to_owned()))
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Where a node listens: `HOST:PORT`, the port not zero.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerAddress(String);

impl PeerAddress {
    /// Longest host name (RFC 1035) with a port.
    pub const BYTES_MAX: usize = 253 + 6;

    /// Checks the shape; names are not looked up.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_[]:%".contains(&byte);
        let port_fits = port.parse::<u16>().is_ok_and(|port| port != 0);
        let host_fits = !host.is_empty() && host.bytes().all(allowed);
        (port_fits && host_fits && text.len() <= Self::BYTES_MAX).then(|| Self(text.to_owned()))
    }

    /// The address.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A change of the members. People name members by their names; the numbers are internal to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Add a node that is about to start, or that will be started with `--join`.
    Add {
        /// Its name.
        id: NodeName,
        /// Where its peers reach it.
        address: PeerAddress,
        /// What it is to become.
        aim: Aim,
    },
    /// Remove a member.
    Remove(NodeName),
    /// The same, even if it seems to have the only current copy of the folder.
    Expel(NodeName),
    /// Make a learner a voter.
    Promote(NodeName),
    /// Make a voter a learner.
    Demote(NodeName),
    /// Replace a member by another node. The member leaves once the new node votes.
    Replace {
        /// The member that leaves.
        old: NodeName,
        /// The new node. With the same name it is a node that comes back without its state.
        id: NodeName,
        /// Where its peers reach the new node.
        address: PeerAddress,
    },
    /// Change the address of a member.
    Move {
        /// The member.
        id: NodeName,
        /// Where its peers reach it.
        address: PeerAddress,
    },
}

/// What a new member is to become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    /// A voter, once it has caught up.
    Voter,
    /// A permanent learner.
    Learner,
}

impl MemberChange {
    /// The request word for this.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Add { aim: Aim::Voter, .. } => "ADD_VOTER",
            Self::Add { aim: Aim::Learner, .. } => "ADD_LEARNER",
            Self::Remove(_) | Self::Expel(_) => "REMOVE",
            Self::Promote(_) => "PROMOTE",
            Self::Demote(_) => "DEMOTE",
            Self::Replace { .. } => "REPLACE",
            Self::Move { .. } => "MOVE",
        }
    }
}

/// The result of a change, for people.
impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { aim: Aim::Voter, id, .. } | Self::Promote(id) => {
                write!(f, "{id} will become a voter once it has caught up")
            }
            Self::Add { aim: Aim::Learner, id, .. } => {
                write!(f, "{id} is a learner: it replicates the folder but does not vote")
            }
            Self::Remove(id) | Self::Expel(id) => {
                write!(f, "{id} is no longer a member; you can stop its daemon")
            }
            Self::Demote(id) => {
                write!(f, "{id} is now a learner: it replicates the folder but no longer votes")
            }
            Self::Replace { old, id, .. } if old == id => {
                write!(f, "{id} will vote again once it has caught up")
            }
            Self::Replace { old, id, .. } => {
                write!(
                    f,
                    "{id} will become a voter once it has caught up, and then {old} will be \
                     removed"
                )
            }
            Self::Move { id, address } => write!(f, "{id} is now at {address}"),
        }
    }
}

/// Parses the argument of `TRANSFER`: the voter that is to lead, if one is named.
pub(crate) fn parse_transfer(rest: &[u8]) -> Result<Option<NodeName>, Refusal> {
    match words_of(rest).as_slice() {
        [] => Ok(None),
        [id] => name(id).map(Some),
        _ => Err(usage("TRANSFER [id]", "TRANSFER node2")),
    }
}

/// Parses a request that changes the members; `None` if `word` is no such request.
pub(crate) fn parse(word: &[u8], rest: &[u8]) -> Option<Result<MemberChange, Refusal>> {
    let word = str::from_utf8(word).ok()?.to_ascii_uppercase();
    Some(match (word.as_str(), words_of(rest).as_slice()) {
        ("ADD_VOTER", [id, at]) => add(id, at, Aim::Voter),
        ("ADD_LEARNER", [id, at]) => add(id, at, Aim::Learner),
        ("REMOVE", [id]) => name(id).map(MemberChange::Remove),
        ("REMOVE", [id, word]) if word.eq_ignore_ascii_case("force") => {
            name(id).map(MemberChange::Expel)
        }
        ("PROMOTE", [id]) => name(id).map(MemberChange::Promote),
        ("DEMOTE", [id]) => name(id).map(MemberChange::Demote),
        ("REPLACE", [old, id, at]) => replace(old, id, at),
        ("MOVE", [id, at]) => {
            name(id).and_then(|id| address(at).map(|address| MemberChange::Move { id, address }))
        }
        ("ADD_VOTER", _) => Err(usage("ADD_VOTER id address", "ADD_VOTER node4 127.0.0.1:8004")),
        ("ADD_LEARNER", _) => {
            Err(usage("ADD_LEARNER id address", "ADD_LEARNER node4 127.0.0.1:8004"))
        }
        ("REMOVE", _) => Err(usage("REMOVE id [force]", "REMOVE node3")),
        ("PROMOTE", _) => Err(usage("PROMOTE id", "PROMOTE node4")),
        ("DEMOTE", _) => Err(usage("DEMOTE id", "DEMOTE node4")),
        ("REPLACE", _) => {
            Err(usage("REPLACE id new-id new-address", "REPLACE node3 node4 127.0.0.1:8004"))
        }
        ("MOVE", _) => Err(usage("MOVE id address", "MOVE node3 127.0.0.1:8013")),
        _ => return None,
    })
}

fn words_of(rest: &[u8]) -> Vec<&str> {
    str::from_utf8(rest).unwrap_or_default().split_ascii_whitespace().collect()
}

fn add(id: &str, at: &str, aim: Aim) -> Result<MemberChange, Refusal> {
    Ok(MemberChange::Add { id: name(id)?, address: address(at)?, aim })
}

fn replace(old: &str, id: &str, at: &str) -> Result<MemberChange, Refusal> {
    Ok(MemberChange::Replace { old: name(old)?, id: name(id)?, address: address(at)? })
}

fn name(text: &str) -> Result<NodeName, Refusal> {
    let rule = "id: a node name has 1-64 letters, digits, dots, underscores or dashes, and must not \
         start with a dot or dash";
    NodeName::parse(text).ok_or_else(|| bad(rule))
}

fn address(text: &str) -> Result<PeerAddress, Refusal> {
    PeerAddress::parse(text).ok_or_else(|| bad("address: expected HOST:PORT"))
}

fn usage(command: &str, example: &str) -> Refusal {
    bad(format!("usage: {command}, for example {example}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_names_are_plain_words() {
        for good in ["node1", "a", "A.b_c-9", &"x".repeat(64)] {
            assert!(NodeName::parse(good).is_some(), "{good}");
        }
        for bad in ["", ".a", "-a", "a b", "a/b", "é", &"x".repeat(65)] {
            assert!(NodeName::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn addresses_have_a_host_and_a_port() {
        for good in ["127.0.0.1:8001", "[::1]:8001", "host-1.lan:1"] {
            assert!(PeerAddress::parse(good).is_some(), "{good}");
        }
        for bad in ["", ":1", "a", "a:0", "a:65536", "a b:1", "a:x"] {
            assert!(PeerAddress::parse(bad).is_none(), "{bad}");
        }
    }
}
