//! A reply becomes bytes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_support::terminal::escaped;
use serde::Serialize;

use crate::advice::{Adviser, inert};
use crate::json as wire_json;
use crate::protocol::command::Form;
use crate::protocol::node::{Piece, Reply};
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{holds, join_tokens, rules};
use crate::report::why;
use crate::server::limits::ANSWER_BYTES_MAX;

/// The answer to `HELP`.
pub(crate) const HELP: &str = "\
OK one request a line; answers are OK ... or ERROR code: text
STATUS                    show the state of the cluster
STATUS json               the same as one line of JSON
FORWARD {json}            commit op (write|delete), path, data (base64), hash, node_id, sequence
MEMBERS                   list the members of the cluster
MEMBERS json              the same as one line of JSON
LOCAL MEMBERS [json]      the same without asking the other members how far they are
ADD_VOTER id address      add a member that votes once it has caught up: ADD_VOTER node4 127.0.0.1:8004
ADD_LEARNER id address    add a member that replicates the folder but does not vote
REMOVE id [force]         remove a member, without fetching its changes; force: even if it has the only current copy
REPLACE id new-id new-address  replace a member with another node
PROMOTE id                make a learner a voter
DEMOTE id                 make a voter a learner
MOVE id address           change a member's address
TRANSFER [id]             transfer leadership to another voter
TOKEN CREATE [witness] [for NAME] [ttl DURATION]  create a token that lets one node join; valid for 1h by default
TOKEN LIST                list the unused join tokens; TOKEN LIST json prints JSON
TOKEN REVOKE id           revoke a join token
MIRROR TOKEN [for NAME] [ttl DURATION] [uses N] [path PATH]  create a token that admits mirrors of a directory
MIRROR REVOKE name        remove a mirror, and close its connections
ROTATE_KEY                replace this node's key; the old key stops working
FINISH_UPGRADE            switch to the new version's format; a downgrade is not possible afterwards
LOG path                  list the versions of a file
CAT [+as-of] [+OFFSET] path@index  print a version as base64; +as-of: the version that was current at that index
FIND sha256               list the paths that have or had this content
CONFLICTS [after KEY]     list conflicts and their copies; KEY is the \"next\" field of the previous page
RESOLVE ours|theirs|both [+INDEX,INDEX] path  resolve a conflict: keep the file, its conflict copy, or both
FORGET [+dry-run] path    remove the old versions of a path from all nodes; this cannot be undone
HELD                      list mass deletions and overwrites that await approval; HELD json prints JSON
HELD FILES id [skip]      list the files of a hold, a page at a time
IGNORED [skip]            list the ignored files that FINISH_UPGRADE takes out of the cluster
APPROVE id|all            replicate held changes
REJECT id|all             undo held changes and restore the files
RULE LIST [json]          list the rules by pattern
RULE SET key=value pattern  set a rule for all nodes: RULE SET conflicts=hidden /site
RULE UNSET key|all pattern  remove rules
SERVICE LIST [local]      list the services as JSON
SERVICE CHANGE {json}     start, stop or move a service: {\"directory\":\"wiki\",\"action\":\"stop\"}
SERVICE LOST {json}       list or discard the writes that a takeover has left on this node
SERVICE PAUSE {json}      for `pickbox own`: ask when to pause a service for a cut
PAUSE [all] [why]         stop replication on this node, or on all, until RESUME; the folders stay usable
RESUME [all]              resume replication
SCRUB, FSCK               start checking this node's files (FSCK: its state too); STATUS json shows the result
LOCAL LOG|CAT|FIND|CONFLICTS ...  read this node's copy: works without a majority, but may be out of date
WHY [+json] path          explain the state of a path on every node
FLUSH [timeout SECONDS] [path PATH]  wait until earlier changes in this node's folder are committed; answers OK INDEX
FLUSH_HOST id [timeout SECONDS]  the same for the whole folder of any member
WAIT [N] [all] [timeout SECONDS] [path PATH]  wait until all changes up to index N (default: now) are in this node's
                          folder, or with all in every member's folder; answers OK N. With PATH, other files do not count
HOOK SET {json}|CLEAR name  report the state of a hook on this host, or that it was removed
HOOK FORGET name node       stop expecting a hook on a host
HOOK ALERTS|SENT {json}     list the latest alerts, or record one
OPEN path r|w|rw|a [create] [exclusive]  open one version of a file; answers OK handle size version index sha256
READ handle offset length  answers OK n, a newline, and n raw bytes
WRITE handle offset length  write the raw bytes that follow the line
CLOSE handle [if-version N|absent] [token N] [mode OCTAL]  commit everything written as one change
STAT path                 show the version, size and SHA-256 of a path
LIST [path] [after NAME]  list a directory, at most 1000 entries at a time
HISTORY [path] [before KEY]  list replaced and deleted versions at or below path, newest first; KEY as for CONFLICTS
MOMENT [index N|time MILLISECONDS|snapshot NAME]  find the index of a moment of the exact past (default: now)
TREE path N self|entries|all [after PATH]  list a path, its entries or everything below it, as it was at index N
CHANGES path [node NAME] [since N] [until N] [newest-first] [after KEY] [notes|times|jobs]  list every change at or below path
CONTENT sha256 size offset  answers OK n, a newline, and n raw bytes of that content
CONTENT sha256 forgotten  tell whether FORGET has removed that content
SNAPSHOT LIST|FORGOTTEN|CREATE name [copy]|DELETE name|SCHEDULE [hourly N] [daily N]  list or change the snapshots
PUT path length [if-version N|absent] [token N] [mode OCTAL]  write a whole file from the raw bytes that follow the line
DELETE path               delete a path; DELETE, MKDIR and RENAME take if-version and token like PUT
MKDIR path                create a directory and its parents
RENAME path path          rename the first path to the second
TXN {json}                change several paths atomically: \"if\", \"do\", \"tokens\"
LOCK path TTL [renew N]   answers OK token N; until the lock expires, changes at or below path need that token
LOCKS                     list the locks that are held
UNLOCK path N             release a lock
ONCE key TTL TICKET       take the key of a job that runs on one host
WATCH [path] [from N]     print each change at or below path as a line, until you disconnect
LOCAL OPEN|STAT|LIST|HISTORY ...  read this node's copy; in all file commands, put a path with spaces in double quotes
RIGHTS uid                the rights that both you and this user have: full, read or none
SESSION                   as the first line: keep the connection open
AUTH token                as the first line, from another host: authenticate with the admin token
HELP                      show this text
Every user of this host may run STATUS, MEMBERS and HELP, and users who may write in the folder also FLUSH and WAIT.
Members of the node's reader group may run all commands that only read, for every file whatever its mode. The other
commands are only for the user that runs this node, root, and members of its admin group (pickbox by default).
";

/// The answer to `SESSION`.
pub(crate) const SESSION: &str = "OK session\n";

/// The lines of an answer, ended by a newline.
pub(crate) fn render(result: Result<Reply, Refusal>, form: Form) -> Vec<u8> {
    let text = result.and_then(|reply| render_reply(&reply, form));
    match text {
        Ok(text) if text.len() > ANSWER_BYTES_MAX => refusal(&Refusal::new(
            Code::TooLarge,
            format!("the answer exceeds {ANSWER_BYTES_MAX} bytes"),
        )),
        Ok(text) => text.into_bytes(),
        Err(reason) => refusal(&reason),
    }
}

/// Most characters of a refusal: some repeat what the client said.
const REFUSAL_CHARS_MAX: usize = 1000;

/// `ERROR code: text`, kept to one line that a terminal can show, whatever the text holds.
pub(crate) fn refusal(reason: &Refusal) -> Vec<u8> {
    let shown = |char: char| if char.is_control() { ' ' } else { char };
    let line: String = reason.to_string().chars().map(shown).take(REFUSAL_CHARS_MAX).collect();
    let text: String = escaped(&line).chars().take(REFUSAL_CHARS_MAX).collect();
    format!("ERROR {text}\n").into_bytes()
}

fn render_reply(reply: &Reply, form: Form) -> Result<String, Refusal> {
    match (reply, form) {
        (Reply::Status(report), Form::Text) => {
            Ok(report.clone().advised(&Adviser::of(report)).to_text())
        }
        (Reply::Status(report), Form::Json) => {
            json(&report.as_json()).map(|text| format!("{text}\n"))
        }
        (Reply::Status(report), Form::MembersText) => Ok(report.members_text()),
        (Reply::Status(report), Form::MembersJson) => {
            json(&report.members).map(|text| format!("{text}\n"))
        }
        (Reply::Why(report), Form::Text) => Ok(format!("OK {}", why::text(report))),
        (Reply::Why(report), _) => json(report).map(|text| format!("OK {text}\n")),
        (Reply::UpTo { index }, _) => Ok(format!("OK {index}\n")),
        (Reply::Committed { index }, _) => Ok(format!("OK index {index}\n")),
        (Reply::Changed { number, change }, _) => Ok(format!("OK member {number}: {change}\n")),
        (Reply::Leads(name), _) => Ok(format!("OK leader {name}\n")),
        (Reply::Token(line), _) => Ok(format!("OK {}\n", *line.0)),
        (Reply::Tokens(list), Form::Text) => Ok(join_tokens::list_text(list)),
        (Reply::Tokens(list), _) => json(list).map(|text| format!("{text}\n")),
        (Reply::Revoked(id), _) => Ok(format!("OK token {id} revoked\n")),
        (Reply::KeyChanged(key), _) => Ok(format!("OK key {key}\n")),
        (Reply::Versions(list) | Reply::Found(list), _) => {
            json(list).map(|text| format!("OK {text}\n"))
        }
        (Reply::Forgotten(report), _) => json(report).map(|text| format!("OK {text}\n")),
        (Reply::Conflicts(list), _) => json(list).map(|text| format!("OK {text}\n")),
        (Reply::Holds(list), Form::Text) => Ok(holds::list_text(list)),
        (Reply::Holds(list), _) => json(list).map(|text| format!("{text}\n")),
        (Reply::Paths(page), _) => json(page).map(|text| format!("OK {text}\n")),
        (Reply::PauseService(answer), _) => json(answer).map(|text| format!("OK {text}\n")),
        (Reply::Lost(report), _) => json(report).map(|text| format!("OK {text}\n")),
        (Reply::Services(list), _) => json(list).map(|text| format!("OK {text}\n")),
        (Reply::Rules(list), Form::Text) => Ok(rules::list_text(list)),
        (Reply::Rules(list), _) => json(list).map(|text| format!("OK {text}\n")),
        (Reply::Paused(before), _) => {
            let before = before.as_ref().map(|(node, why)| {
                format!("; this replaces a pause requested on {node}: {}", inert(why))
            });
            let before = escaped(before.as_deref().unwrap_or_default());
            Ok(format!(
                "OK paused: no changes are sent or written to the folder until RESUME{before}\n"
            ))
        }
        (Reply::Scrubbing, _) => {
            Ok("OK running: the result will be in the field `scrub` of STATUS json\n".to_owned())
        }
        (Reply::Alerts(board), _) => json(board).map(|text| format!("OK {text}\n")),
        (Reply::HookNoted, _) => Ok("OK noted\n".to_owned()),
        (Reply::Resumed(true), _) => Ok("OK resumed\n".to_owned()),
        (Reply::Resumed(false), _) => Ok("OK resumed; it was not paused\n".to_owned()),
        (Reply::Decided(decision, count), _) => Ok(decision.of_deletions(*count)),
        (Reply::OverwritesDecided(decision, count), _) => Ok(decision.of_overwrites(*count)),
        (Reply::File(_), _) => Err(Refusal::new(
            Code::Unsupported,
            "internal error: the node gave an unexpected answer",
        )),
        (Reply::Piece(piece), _) => {
            json(&PieceFields::from(piece)).map(|text| format!("OK {text}\n"))
        }
    }
}

pub(crate) fn json(value: &impl Serialize) -> Result<String, Refusal> {
    wire_json::line(value).map_err(|error| {
        Refusal::new(Code::Unsupported, format!("cannot encode the answer as JSON: {error}"))
    })
}

/// A [`Piece`] as JSON has it.
#[derive(Serialize)]
struct PieceFields {
    size: u64,
    sha256: Option<String>,
    offset: u64,
    data: String,
}

impl From<&Piece> for PieceFields {
    fn from(piece: &Piece) -> Self {
        let Piece { size, sha256, offset, data } = piece;
        let (size, offset) = (*size, *offset);
        Self { size, sha256: sha256.clone(), offset, data: STANDARD.encode(data) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::node::{VersionReport, VersionState};
    use crate::report::status::tests::healthy;
    use pickbox_types::name::RelPath;

    fn text(result: Result<Reply, Refusal>, form: Form) -> String {
        String::from_utf8(render(result, form)).unwrap()
    }

    #[test]
    fn status_json_is_one_line() {
        let reply = || Ok(Reply::Status(Box::new(healthy())));
        let answer = text(reply(), Form::Json);
        assert!(answer.starts_with('{') && answer.ends_with("}\n"));
        assert_eq!(answer.lines().count(), 1);
        assert!(text(reply(), Form::Text).lines().count() > 10);
    }

    #[test]
    fn members_are_a_part_of_the_status() {
        let reply = || Ok(Reply::Status(Box::new(healthy())));
        let answer = text(reply(), Form::MembersText);
        assert_eq!(answer.lines().next(), Some("OK  3 members  3 voters  leader node1"));
        assert_eq!(answer.lines().count(), 4);
        let answer = text(reply(), Form::MembersJson);
        let read: Vec<crate::report::status::MemberReport> = serde_json::from_str(&answer).unwrap();
        assert_eq!(read, healthy().members);
    }

    #[test]
    fn a_change_is_told_with_what_follows_from_it() {
        use crate::protocol::members::{MemberChange, NodeName, PeerAddress};

        let id = |text: &str| NodeName::parse(text).unwrap();
        let address = PeerAddress::parse("127.0.0.1:8004").unwrap();
        let change = MemberChange::Replace { old: id("node3"), id: id("node4"), address };
        assert_eq!(
            text(Ok(Reply::Changed { number: 7, change }), Form::Json),
            "OK member 7: node4 will become a voter once it has caught up, and then node3 will be removed\n"
        );
        assert_eq!(text(Ok(Reply::Leads("node2".into())), Form::Json), "OK leader node2\n");
    }

    #[test]
    fn an_error_is_one_line_whatever_it_quotes() {
        let reason = Refusal::new(Code::NotFound, "no\nsuch\r\nfile");
        assert_eq!(text(Err(reason), Form::Json), "ERROR not-found: no such  file\n");
        let reason = Refusal::new(Code::BadRequest, "\u{1b}[2J\u{9b}\u{7f}x");
        assert_eq!(text(Err(reason), Form::Json), "ERROR bad-request:  [2J  x\n");
        let reason = Refusal::new(Code::Ignored, "a\u{202e}b");
        assert_eq!(text(Err(reason), Form::Json), "ERROR ignored: a\\u{202e}b\n");
    }

    #[test]
    fn the_reason_of_a_replaced_pause_is_escaped() {
        let reply = Reply::Paused(Some(("node2".into(), "a\u{202e}b".into())));
        assert!(text(Ok(reply), Form::Text).ends_with("node2: a\\u{202e}b\n"));
    }

    /// fault 62: what a client says is not said back at any length. Source: the target `admin`.
    #[test]
    fn an_error_is_short_whatever_it_quotes() {
        let long = "\u{1}".repeat(1 << 20);
        for field in ["op", "node_id", "path", "x"] {
            let json = serde_json::json!({ "op": "?", "path": "a", field: long }).to_string();
            let refusal = crate::protocol::forward::Forward::parse(json.as_bytes()).unwrap_err();
            assert!(text(Err(refusal), Form::Json).len() < 4096, "{field}");
        }
        let json = format!("{{\"{}\":1}}", "x".repeat(1 << 20));
        let refusal = crate::protocol::forward::Forward::parse(json.as_bytes()).unwrap_err();
        assert!(text(Err(refusal), Form::Json).len() < 4096);
    }

    #[test]
    fn versions_and_pieces_are_json_after_ok() {
        let version = VersionReport {
            path: RelPath::new(&b"caf\xe9"[..]).unwrap(),
            index: 7,
            kind: "file".to_owned(),
            change: "write".to_owned(),
            node_id: "node1".to_owned(),
            size: Some(2),
            sha256: None,
            mtime: None,
            wall_ms: None,
            has_older: false,
            state: VersionState::Kept,
        };
        let answer = text(Ok(Reply::Versions(vec![version.clone()])), Form::Json);
        let read: Vec<VersionReport> =
            serde_json::from_str(answer.strip_prefix("OK ").unwrap()).unwrap();
        assert_eq!(read, vec![version]);
        let piece = Piece { size: 2, sha256: None, offset: 0, data: b"hi".to_vec() };
        assert_eq!(
            text(Ok(Reply::Piece(piece)), Form::Json),
            "OK {\"size\":2,\"sha256\":null,\"offset\":0,\"data\":\"aGk=\"}\n"
        );
    }

    #[test]
    fn an_answer_over_the_bound_is_an_error() {
        let piece = Piece { size: 0, sha256: None, offset: 0, data: vec![0; ANSWER_BYTES_MAX] };
        assert!(text(Ok(Reply::Piece(piece)), Form::Json).starts_with("ERROR too-large"));
    }
}
