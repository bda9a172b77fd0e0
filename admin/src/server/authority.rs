//! Who may do what.
//!
//! Clients are identified when they are accepted (see [`crate::server::listeners`]). Each command names the right that
//! it needs: [`AdminCommand::needs`](crate::protocol::command::AdminCommand::needs) and [`Request::needs`] match every
//! variant, so a new command does not compile without one.

use std::fmt;

use pickbox_raft::credentials::Uid;
use pickbox_types::terminal::shell_word;

use crate::protocol::node::Request;
use crate::protocol::refusal::{Code, Refusal};

/// The right that a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// None: a client authenticates with it.
    Nothing,
    /// To be on this host. The answer tells the state of the node, without names or contents of files.
    Local,
    /// Full rights: the command reads names or contents, or changes something.
    Trust,
}

impl Request {
    /// The right that a client needs for this request.
    pub(crate) fn needs(&self) -> Need {
        match self {
            Self::Status | Self::Own => Need::Local,
            // Listing join tokens too: who may join, and for how long, concerns only those who decide it.
            Self::Forward(_)
            | Self::Change(_)
            | Self::Transfer(_)
            | Self::Token(_)
            | Self::RotateKey(_)
            | Self::FinishUpgrade
            | Self::Pause(..)
            | Self::Resume(_) | Self::Scrub(_)
            | Self::Resolve { .. }
            // `FLUSH` and `WAIT` read and change nothing, but their answers name paths, and they occupy the
            // node for minutes.
            | Self::Flush { .. }
            | Self::Wait { .. }
            | Self::Read(..)
            | Self::File(..)
            | Self::Held
            | Self::Rules
            | Self::ChangeRules(_)
            | Self::Why(_)
            | Self::Forget(..)
            | Self::SetHook(_)
            | Self::ClearHook(_)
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
            Self::Stranger(_) | Self::Gone | Self::Unidentified | Self::Remote => false,
        }
    }

    /// Whether it has this right.
    pub(crate) fn may(self, need: Need) -> bool {
        match need {
            Need::Nothing => true,
            Need::Local => self != Self::Remote,
            Need::Trust => self.is_trusted(),
        }
    }

    /// Its user, if known.
    fn uid(self) -> Option<Uid> {
        match self {
            Self::Own(uid) | Self::Member(uid) | Self::Stranger(uid) => Some(uid),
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

/// The answer to a client without the right: who has it, who asked, and what to do. `what` is the command, or
/// another word for what is refused; `group` is the admin group, if one was named.
pub(crate) fn denial(what: &str, caller: Caller, group: Option<&str>) -> Refusal {
    let own = rustix::process::geteuid();
    let people = match group {
        Some(group) => {
            format!("the user that runs this node (uid {own}), root and the group {group}")
        }
        None => format!("the user that runs this node (uid {own}) and root"),
    };
    let text = match caller {
        Caller::Gone => {
            "the client closed the connection before its user could be identified: keep the \
             connection open until the answer arrives (with nc, do not pass -q 0)"
                .to_owned()
        }
        Caller::Unidentified => format!(
            "{what} is allowed only for {people}, and this system cannot identify the user \
             of a TCP connection: use the unix socket (pickbox --addr \
             unix:STATE-DIR/admin.sock)"
        ),
        Caller::Remote => {
            "authentication required: pass --token-file FILE to pickbox, or send AUTH and \
             the token as the first line"
                .to_owned()
        }
        Caller::Stranger(_) | Caller::Own(_) | Caller::Member(_) | Caller::Token => {
            let advice = match group.map(shell_word) {
                Some(group) => format!(
                    "run the command as one of them (sudo -u '#{own}'), or have root run \
                     `usermod -aG {group} USER`. Members of that group can read and change \
                     every file in every folder whose node uses the group"
                ),
                None => format!("run the command as one of them (sudo -u '#{own}')"),
            };
            format!("{what} is allowed only for {people}; you are uid {caller}: {advice}")
        }
    };
    Refusal::new(Code::Denied, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::command;

    const CALLERS: [Caller; 7] = [
        Caller::Own(Uid::ROOT),
        Caller::Member(Uid::from_raw_unchecked(1000)),
        Caller::Token,
        Caller::Stranger(Uid::from_raw_unchecked(65534)),
        Caller::Gone,
        Caller::Unidentified,
        Caller::Remote,
    ];

    /// Every command, with who may: a letter for each of [`CALLERS`] in their order, `-` for no.
    const TABLE: [(&str, &str); 71] = [
        ("STATUS", "omtsgu-"),
        ("STATUS json", "omtsgu-"),
        ("MEMBERS", "omtsgu-"),
        ("MEMBERS json", "omtsgu-"),
        ("HELP", "omtsgu-"),
        ("SESSION", "omtsgu-"),
        ("AUTH 0123456789abcdef", "omtsgur"),
        (r#"FORWARD {"op":"delete","path":"a"}"#, "omt----"),
        ("ADD_VOTER node4 127.0.0.1:8004", "omt----"),
        ("ADD_LEARNER node4 127.0.0.1:8004", "omt----"),
        ("REMOVE node1", "omt----"),
        ("REPLACE node1 node2 127.0.0.1:8004", "omt----"),
        ("PROMOTE node1", "omt----"),
        ("DEMOTE node1", "omt----"),
        ("MOVE node1 127.0.0.1:8004", "omt----"),
        ("TRANSFER", "omt----"),
        ("TOKEN CREATE for node4 ttl 1h", "omt----"),
        ("TOKEN LIST", "omt----"),
        ("TOKEN LIST json", "omt----"),
        ("TOKEN REVOKE 0123456789abcdef", "omt----"),
        ("ROTATE_KEY", "omt----"),
        ("FINISH_UPGRADE", "omt----"),
        ("PAUSE all a new kernel", "omt----"),
        ("RESUME", "omt----"),
        ("SCRUB", "omt----"),
        ("FSCK", "omt----"),
        ("LOG a", "omt----"),
        ("HISTORY a", "omt----"),
        ("MOMENT", "omt----"),
        ("TREE a 1 all", "omt----"),
        ("CHANGES a", "omt----"),
        ("CONTENT e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855 0 0", "omt----"),
        ("SNAPSHOT LIST", "omt----"),
        ("SNAPSHOT DELETE a", "omt----"),
        ("CAT a@1", "omt----"),
        ("FIND e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "omt----"),
        ("LOCAL LOG a", "omt----"),
        ("OPEN a r", "omt----"),
        ("READ 1 0 9", "omt----"),
        ("WRITE 1 0 9", "omt----"),
        ("CLOSE 1", "omt----"),
        ("STAT a", "omt----"),
        ("LOCAL STAT a", "omt----"),
        ("LIST", "omt----"),
        ("LIST a after b", "omt----"),
        ("PUT a 9", "omt----"),
        ("DELETE a", "omt----"),
        ("MKDIR a", "omt----"),
        ("RENAME a b", "omt----"),
        (r#"TXN {"do":[{"op":"delete","path":"a"}]}"#, "omt----"),
        ("LOCK a 30s", "omt----"),
        ("UNLOCK a 7", "omt----"),
        ("ONCE a 1h 7", "omt----"),
        ("WATCH", "omt----"),
        ("WATCH a from 7", "omt----"),
        ("CONFLICTS", "omt----"),
        ("RESOLVE both a", "omt----"),
        ("FLUSH", "omt----"),
        ("WHY a", "omt----"),
        ("WAIT", "omt----"),
        ("WAIT 7 all timeout 5", "omt----"),
        ("FORGET a", "omt----"),
        ("FORGET +dry-run a", "omt----"),
        ("HELD", "omt----"),
        (r#"HOOK SET {"name":"a","path":"b"}"#, "omt----"),
        ("HOOK CLEAR a", "omt----"),
        ("HELD json", "omt----"),
        ("APPROVE node1-1", "omt----"),
        ("REJECT all", "omt----"),
        ("RULE LIST", "omt----"),
        ("RULE SET open=skip a", "omt----"),
        ("RULE UNSET all a", "omt----"),
    ];

    /// Source: fault 91 and the design of the admin port: reading how a node is is open to this host,
    /// everything else is for its user, root, the group, and who says the token.
    #[test]
    fn who_may_do_what() {
        for (line, who) in TABLE {
            let command = command::parse(line.as_bytes()).unwrap();
            assert!(line.contains(command.word()), "{line}: {}", command.word());
            for (caller, letter) in CALLERS.into_iter().zip(who.chars()) {
                assert_eq!(caller.may(command.needs()), letter != '-', "{line}: {caller:?}");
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

    #[test]
    fn a_denial_says_who_may_and_what_to_do() {
        let own = rustix::process::geteuid();
        let text = |caller, group| denial("REMOVE", caller, group).to_string();
        let stranger = Caller::Stranger(Uid::from_raw(65534));
        assert_eq!(
            text(stranger, Some("pickbox")),
            format!(
                "denied: REMOVE is allowed only for the user that runs this node (uid {own}), root and the group \
                 pickbox; you are uid 65534: run the command as one of them (sudo -u '#{own}'), or have \
                 root run `usermod -aG pickbox USER`. Members of that group can read and change every file \
                 in every folder whose node uses the group"
            )
        );
        assert!(!text(stranger, None).contains("group"));
        assert!(text(Caller::Gone, None).starts_with("denied: the client closed"));
        assert!(text(Caller::Unidentified, None).contains("unix:"));
        assert!(text(Caller::Remote, None).contains("AUTH"));
    }
}
