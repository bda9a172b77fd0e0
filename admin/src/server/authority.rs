//! Who may do what.
//!
//! Clients are identified when they are accepted (see [`crate::server::listeners`]). Each command names the right that
//! it needs: [`AdminCommand::needs`](crate::protocol::command::AdminCommand::needs) and [`Request::needs`] match every
//! variant, so a new command does not compile without one.

use std::fmt;

use pickbox_raft::credentials::Uid;
use pickbox_types::files::FileQuery;

use crate::protocol::node::Request;

/// The right that a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// None: a client authenticates with it.
    Nothing,
    /// To be on this host. The answer tells the state of the node, without names or contents of files.
    Local,
    /// To be allowed to write somewhere in the folder, or to read: the command flushes or waits.
    Barrier,
    /// To be an account of a service, or full rights: the command takes the key of a job.
    Job,
    /// The read-only right: the command reads names or contents, whatever their modes.
    Read,
    /// Full rights: the command changes something.
    Trust,
}

impl Request {
    /// The right that a client needs for this request.
    pub(crate) fn needs(&self) -> Need {
        match self {
            Self::Status | Self::Own => Need::Local,
            Self::Flush { .. } | Self::Wait { .. } => Need::Barrier,
            Self::File(FileQuery::Once(_), _) => Need::Job,
            Self::Read(..)
            | Self::Held
            | Self::HeldFiles(..)
            | Self::IgnoredFiles(_)
            | Self::Rules(_)
            | Self::Services(_)
            | Self::Alerts
            | Self::Why(_) => Need::Read,
            // Listing join tokens too: who may join, and for how long, concerns only those who decide it.
            Self::Forward(_)
            | Self::Change(_)
            | Self::Transfer(_)
            | Self::Token(_)
            | Self::RotateKey(_)
            | Self::FinishUpgrade
            | Self::FlushHost { .. }
            | Self::Pause(..)
            | Self::Resume(_)
            | Self::Scrub(_)
            | Self::Resolve { .. }
            | Self::File(..)
            | Self::ChangeRules(_)
            | Self::ChangeService(_)
            | Self::PauseService(_)
            | Self::Forget(..)
            | Self::SetHook(_)
            | Self::ClearHook(_)
            | Self::ForgetHook(_)
            | Self::Lost(_)
            | Self::AlertSent(_)
            | Self::Mirror(_)
            | Self::Decide(..) => Need::Trust,
        }
    }
}

/// Who a client is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The user that runs this node, or root.
    Own(Uid),
    /// A user of the admin group.
    Member(Uid),
    /// A user of the reader group.
    Reader(Uid),
    /// A client that sent the token, from any host.
    Token,
    /// Another user of this host.
    Stranger(Uid),
    /// A client on this host that has closed its socket already, so that its user is unknown.
    Gone,
    /// A client on this host whose user the kernel does not tell.
    Unidentified,
    /// A client on another host that has not sent the token.
    Remote,
}

impl Caller {
    /// Whether it has full rights.
    pub(crate) fn is_trusted(self) -> bool {
        match self {
            Self::Own(_) | Self::Member(_) | Self::Token => true,
            Self::Reader(_)
            | Self::Stranger(_)
            | Self::Gone
            | Self::Unidentified
            | Self::Remote => false,
        }
    }

    /// Whether it has this right. The node has the last word where [`Self::judged_by_node`] says so.
    pub(crate) fn may(self, need: Need) -> bool {
        match need {
            Need::Nothing => true,
            Need::Local => self != Self::Remote,
            Need::Barrier | Need::Job => self.may(Need::Read) || matches!(self, Self::Stranger(_)),
            Need::Read => self.is_trusted() || matches!(self, Self::Reader(_)),
            Need::Trust => self.is_trusted(),
        }
    }

    /// Its user, if only the files in the folder can give it this right: see
    /// [`Node::submit_for_writer`](crate::Node::submit_for_writer).
    pub(crate) fn judged_by_node(self, need: Need) -> Option<Uid> {
        match (self, need) {
            (Self::Stranger(uid), Need::Barrier | Need::Job) | (Self::Reader(uid), Need::Job) => {
                Some(uid)
            }
            _ => None,
        }
    }

    /// Its user, if known.
    pub(crate) fn uid(self) -> Option<Uid> {
        match self {
            Self::Own(uid) | Self::Member(uid) | Self::Reader(uid) | Self::Stranger(uid) => {
                Some(uid)
            }
            Self::Token | Self::Gone | Self::Unidentified | Self::Remote => None,
        }
    }
}

/// For the audit: the uid, or why there is none.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.uid()) {
            (_, Some(uid)) => write!(f, "{uid}"),
            (Self::Token, _) => f.write_str("token"),
            (Self::Gone, _) => f.write_str("gone"),
            (Self::Remote, _) => f.write_str("remote"),
            _ => f.write_str("unknown"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::command;

    const CALLERS: [Caller; 8] = [
        Caller::Own(Uid::ROOT),
        Caller::Member(Uid::from_raw_unchecked(1000)),
        Caller::Token,
        Caller::Reader(Uid::from_raw_unchecked(1001)),
        Caller::Stranger(Uid::from_raw_unchecked(65534)),
        Caller::Gone,
        Caller::Unidentified,
        Caller::Remote,
    ];

    /// Every command, with who may: a letter for each of [`CALLERS`] in their order, `-` for no, and `w` if
    /// the node decides by the files in the folder.
    const TABLE: &[(&str, &str)] = &[
        ("STATUS", "omtrsgu-"),
        ("STATUS json", "omtrsgu-"),
        ("MEMBERS", "omtrsgu-"),
        ("MEMBERS json", "omtrsgu-"),
        ("HELP", "omtrsgu-"),
        ("RIGHTS 1000", "omtrsgu-"),
        ("SESSION", "omtrsgu-"),
        ("AUTH 0123456789abcdef", "omtrsgue"),
        (r#"FORWARD {"op":"delete","path":"a"}"#, "omt-----"),
        ("ADD_VOTER node4 127.0.0.1:8004", "omt-----"),
        ("ADD_LEARNER node4 127.0.0.1:8004", "omt-----"),
        ("REMOVE node1", "omt-----"),
        ("REPLACE node1 node2 127.0.0.1:8004", "omt-----"),
        ("PROMOTE node1", "omt-----"),
        ("DEMOTE node1", "omt-----"),
        ("MOVE node1 127.0.0.1:8004", "omt-----"),
        ("TRANSFER", "omt-----"),
        ("TOKEN CREATE for node4 ttl 1h", "omt-----"),
        ("TOKEN LIST", "omt-----"),
        ("TOKEN LIST json", "omt-----"),
        ("TOKEN REVOKE 0123456789abcdef", "omt-----"),
        ("MIRROR TOKEN uses 2 path a", "omt-----"),
        ("MIRROR REVOKE edge", "omt-----"),
        ("ROTATE_KEY", "omt-----"),
        ("FINISH_UPGRADE", "omt-----"),
        ("FLUSH_HOST node1", "omt-----"),
        ("PAUSE all a new kernel", "omt-----"),
        ("RESUME", "omt-----"),
        ("SCRUB", "omt-----"),
        ("FSCK", "omt-----"),
        ("LOG a", "omtr----"),
        ("HISTORY a", "omtr----"),
        ("MOMENT", "omtr----"),
        ("TREE a 1 all", "omtr----"),
        ("CHANGES a", "omtr----"),
        (
            "CONTENT e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855 0 0",
            "omtr----",
        ),
        ("SNAPSHOT LIST", "omtr----"),
        ("SNAPSHOT DELETE a", "omt-----"),
        ("SNAPSHOT CREATE a", "omt-----"),
        ("SNAPSHOT SCHEDULE hourly 1", "omt-----"),
        ("LOCAL SNAPSHOT LIST", "omtr----"),
        ("LOCAL OPEN a r", "omtr----"),
        ("OPEN a w", "omt-----"),
        ("OPEN a rw", "omt-----"),
        ("OPEN a a create", "omt-----"),
        ("CAT a@1", "omtr----"),
        ("FIND e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "omtr----"),
        ("LOCAL LOG a", "omtr----"),
        ("OPEN a r", "omtr----"),
        ("READ 1 0 9", "omtr----"),
        ("WRITE 1 0 9", "omt-----"),
        ("CLOSE 1", "omtr----"),
        ("STAT a", "omtr----"),
        ("LOCAL STAT a", "omtr----"),
        ("LIST", "omtr----"),
        ("LIST a after b", "omtr----"),
        ("PUT a 9", "omt-----"),
        ("DELETE a", "omt-----"),
        ("MKDIR a", "omt-----"),
        ("RENAME a b", "omt-----"),
        (r#"TXN {"do":[{"op":"delete","path":"a"}]}"#, "omt-----"),
        ("LOCK a 30s", "omt-----"),
        ("LOCKS", "omt-----"),
        ("UNLOCK a 7", "omt-----"),
        ("ONCE a 1h 7", "omtww---"),
        ("WATCH", "omtr----"),
        ("WATCH a from 7", "omtr----"),
        ("CONFLICTS", "omtr----"),
        ("RESOLVE both a", "omt-----"),
        ("FLUSH", "omtrw---"),
        ("WHY a", "omtr----"),
        ("WAIT", "omtrw---"),
        ("WAIT 7 all timeout 5", "omtrw---"),
        ("FORGET a", "omt-----"),
        ("FORGET +dry-run a", "omt-----"),
        ("HELD", "omtr----"),
        ("HELD json", "omtr----"),
        ("HELD FILES node1-1", "omtr----"),
        ("IGNORED", "omtr----"),
        (r#"HOOK SET {"name":"a","path":"b"}"#, "omt-----"),
        ("HOOK CLEAR a", "omt-----"),
        (r#"HOOK SENT {"hook":"a","is_open":true,"conflicts":0,"facts":[]}"#, "omt-----"),
        ("HOOK FORGET a b", "omt-----"),
        ("APPROVE node1-1", "omt-----"),
        ("REJECT all", "omt-----"),
        ("SERVICE LIST", "omtr----"),
        (r#"SERVICE CHANGE {"directory":"a","action":"stop"}"#, "omt-----"),
        (r#"SERVICE LOST {"directory":"a","action":"discard"}"#, "omt-----"),
        (r#"SERVICE PAUSE {"directory":"a","token":7,"step":"unable"}"#, "omt-----"),
        ("RULE LIST", "omtr----"),
        ("RULE SET open=skip a", "omt-----"),
        ("RULE UNSET all a", "omt-----"),
        ("RULE CLAIM 7 /a", "omt-----"),
        ("RULE RESTORE writer=a /a", "omt-----"),
    ];

    /// Source: fault 91 and the design of the admin port: reading how a node is is open to this host,
    /// reading files is for the reader group too, and everything else is for its user, root, the admin group,
    /// and clients with the token.
    #[test]
    fn who_may_do_what() {
        for (line, who) in TABLE {
            let command = command::parse(line.as_bytes()).unwrap();
            assert!(line.contains(command.word()), "{line}: {}", command.word());
            assert_eq!(who.len(), CALLERS.len(), "{line}");
            for (caller, letter) in CALLERS.into_iter().zip(who.chars()) {
                assert_eq!(caller.may(command.needs()), letter != '-', "{line}: {caller:?}");
                let is_judged = caller.judged_by_node(command.needs()).is_some();
                assert_eq!(is_judged, letter == 'w', "{line}: {caller:?}");
            }
        }
    }

    /// Every word of `HELP` is in the table.
    #[test]
    fn the_table_knows_every_command() {
        let is_word = |word: &&str| {
            word.len() > 2 && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
        };
        let lines = crate::protocol::answer::HELP.lines().skip(1);
        for word in lines.filter_map(|line| line.split(' ').next().filter(is_word)) {
            assert!(TABLE.iter().any(|(line, _)| line.split(' ').next() == Some(word)), "{word}");
        }
    }
}
