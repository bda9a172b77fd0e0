//! Parses request lines.

use std::time::Duration;

use pickbox_raft::credentials::Uid;
use pickbox_types::forget::ForgetMode;
use pickbox_types::name::RelPath;
use pickbox_types::rules::RuleChange;
use pickbox_types::scrub::ScrubKind;

use crate::files::{self, FileCommand};
use crate::protocol::arguments::{parse_number, parse_path, split_word};
use crate::protocol::content_hash::ContentHash;
use crate::protocol::forward::Forward;
use crate::protocol::holds::{self, HoldDecision};
use crate::protocol::join_tokens::{self, TokenRequest};
use crate::protocol::mirrors::{self, MirrorRequest};
use crate::protocol::node::{AbsentMembers, Freshness, Lookup, PauseReason, Request, Scope, Take};
use crate::protocol::refusal::{Code, Refusal, bad};
use crate::protocol::{conflicts, services};
use crate::protocol::{hooks, members, rules};
use crate::server::authority::Need;
use crate::server::token::SentToken;

/// A parsed request line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// Answered by the server itself.
    Help,
    /// Keeps the connection open.
    Session,
    /// Asks for the rights that both this user and the client have.
    Rights(Uid),
    /// Authenticates the client by the admin token.
    Auth(SentToken),
    /// A request of the file API.
    File(FileCommand),
    /// A request for the node, and how to show its answer.
    Ask(Request, Form),
}

impl AdminCommand {
    /// The right that a client needs for this command.
    pub(crate) fn needs(&self) -> Need {
        match self {
            Self::Help | Self::Session | Self::Rights(_) => Need::Local,
            Self::Auth(_) => Need::Nothing,
            Self::File(FileCommand::Once { .. }) => Need::Job,
            Self::File(command) if command.only_reads() => Need::Read,
            Self::File(_) => Need::Trust,
            Self::Ask(request, _) => request.needs(),
        }
    }

    /// The command's name, for the audit log and for messages. It has nothing else that the client wrote.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Help => "HELP",
            Self::Session => "SESSION",
            Self::Rights(_) => "RIGHTS",
            Self::Auth(_) => "AUTH",
            Self::File(command) => command.word(),
            Self::Ask(_, Form::MembersText | Form::MembersJson) => "MEMBERS",
            Self::Ask(Request::Status | Request::Own, _) => "STATUS",
            Self::Ask(Request::Forward(_), _) => "FORWARD",
            Self::Ask(Request::Change(change), _) => change.word(),
            Self::Ask(Request::Transfer(_), _) => "TRANSFER",
            Self::Ask(Request::Token(TokenRequest::Create { .. }), _) => "TOKEN CREATE",
            Self::Ask(Request::Token(TokenRequest::List), _) => "TOKEN LIST",
            Self::Ask(Request::Token(TokenRequest::Revoke(_)), _) => "TOKEN REVOKE",
            Self::Ask(Request::RotateKey(_), _) => "ROTATE_KEY",
            Self::Ask(Request::FinishUpgrade, _) => "FINISH_UPGRADE",
            Self::Ask(Request::File(..), _) => "FILE",
            Self::Ask(Request::Read(Lookup::Log(_), _), _) => "LOG",
            Self::Ask(Request::Read(Lookup::Version { .. } | Lookup::Cat { .. }, _), _) => "CAT",
            Self::Ask(Request::Read(Lookup::Find(_), _), _) => "FIND",
            Self::Ask(Request::Read(Lookup::Conflicts(_), _), _) => "CONFLICTS",
            Self::Ask(Request::Resolve { .. }, _) => "RESOLVE",
            Self::Ask(Request::Why(_), _) => "WHY",
            Self::Ask(Request::Flush { .. }, _) => "FLUSH",
            Self::Ask(Request::FlushHost { .. }, _) => "FLUSH_HOST",
            Self::Ask(Request::Wait { .. }, _) => "WAIT",
            Self::Ask(Request::Pause(..), _) => "PAUSE",
            Self::Ask(Request::Resume(_), _) => "RESUME",
            Self::Ask(Request::Scrub(ScrubKind::Scrub), _) => "SCRUB",
            Self::Ask(Request::Scrub(ScrubKind::Fsck), _) => "FSCK",
            Self::Ask(Request::Forget(..), _) => "FORGET",
            Self::Ask(Request::SetHook(_), _) => "HOOK SET",
            Self::Ask(Request::ClearHook(_), _) => "HOOK CLEAR",
            Self::Ask(Request::ForgetHook(_), _) => "HOOK FORGET",
            Self::Ask(Request::Alerts, _) => "HOOK ALERTS",
            Self::Ask(Request::AlertSent(_), _) => "HOOK SENT",
            Self::Ask(Request::Mirror(MirrorRequest::Token(_)), _) => "MIRROR TOKEN",
            Self::Ask(Request::Mirror(MirrorRequest::Revoke(_)), _) => "MIRROR REVOKE",
            Self::Ask(Request::Held, _) => "HELD",
            Self::Ask(Request::HeldFiles(..), _) => "HELD FILES",
            Self::Ask(Request::IgnoredFiles(_), _) => "IGNORED",
            Self::Ask(Request::Services(_), _) => "SERVICE LIST",
            Self::Ask(Request::ChangeService(_), _) => "SERVICE CHANGE",
            Self::Ask(Request::Lost(_), _) => "SERVICE LOST",
            Self::Ask(Request::PauseService(_), _) => "SERVICE PAUSE",
            Self::Ask(Request::Rules(_), _) => "RULE LIST",
            Self::Ask(Request::ChangeRules(RuleChange::Set(..)), _) => "RULE SET",
            Self::Ask(Request::ChangeRules(RuleChange::Unset(..)), _) => "RULE UNSET",
            Self::Ask(Request::ChangeRules(RuleChange::Claim(..)), _) => "RULE CLAIM",
            Self::Ask(Request::ChangeRules(RuleChange::Restore(..)), _) => "RULE RESTORE",
            Self::Ask(Request::Decide(decision, _), _) => decision.word(),
        }
    }
}

/// How an answer is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// Lines for people.
    Text,
    /// One line of JSON.
    Json,
    /// The members in a status report, as lines for people.
    MembersText,
    /// The same as one line of JSON.
    MembersJson,
}

/// Parses a line, which must be trimmed and not empty. Command words are not case sensitive.
pub(crate) fn parse(line: &[u8]) -> Result<AdminCommand, Refusal> {
    let (word, rest) = split_word(line);
    let ask = |request| Ok(AdminCommand::Ask(request, Form::Json));
    match word.to_ascii_uppercase().as_slice() {
        b"STATUS" => parse_status(rest),
        b"FORWARD" => ask(Request::Forward(Forward::parse(rest)?)),
        b"MEMBERS" => parse_members(Request::Status, rest),
        b"LOCAL" => parse_local(rest),
        b"TOKEN" => parse_token(rest),
        b"TRANSFER" => ask(Request::Transfer(members::parse_transfer(rest)?)),
        b"ROTATE_KEY" => parse_rotate(rest),
        b"RESOLVE" => ask(parse_resolve(rest)?),
        b"WHY" => parse_why(rest),
        b"FLUSH" => ask(parse_flush(rest)?),
        b"FLUSH_HOST" => ask(parse_flush_host(rest)?),
        b"WAIT" => ask(parse_wait(rest)?),
        b"PAUSE" => ask(parse_pause(rest)?),
        b"RESUME" => ask(parse_resume(rest)?),
        b"FORGET" => ask(parse_forget(rest)?),
        b"HOOK" => ask(hooks::parse(rest)?),
        b"MIRROR" => ask(Request::Mirror(mirrors::parse(rest)?)),
        b"HELD" => parse_held(rest),
        b"IGNORED" => ask(Request::IgnoredFiles(holds::parse_skip(rest)?)),
        b"SERVICE" => ask(services::parse(rest)?),
        b"RULE" => parse_rule(rest),
        b"APPROVE" => ask(parse_decision(HoldDecision::Approve, rest)?),
        b"REJECT" => ask(parse_decision(HoldDecision::Reject, rest)?),
        b"RIGHTS" => parse_rights(rest),
        b"AUTH" if !rest.is_empty() => Ok(AdminCommand::Auth(SentToken(rest.to_vec()))),
        b"AUTH" => Err(bad("usage: AUTH token")),
        b"FINISH_UPGRADE" if rest.is_empty() => ask(Request::FinishUpgrade),
        b"SCRUB" if rest.is_empty() => ask(Request::Scrub(ScrubKind::Scrub)),
        b"FSCK" if rest.is_empty() => ask(Request::Scrub(ScrubKind::Fsck)),
        b"SESSION" if rest.is_empty() => Ok(AdminCommand::Session),
        b"HELP" if rest.is_empty() => Ok(AdminCommand::Help),
        b"SESSION" | b"HELP" | b"FINISH_UPGRADE" | b"SCRUB" | b"FSCK" => {
            Err(bad("this command takes no arguments"))
        }
        _ => parse_other(word, rest),
    }
}

fn parse_rights(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let uid = parse_number(rest).and_then(|number| u32::try_from(number).ok());
    let uid = uid.filter(|uid| *uid != u32::MAX).ok_or_else(|| bad("usage: RIGHTS uid"))?;
    Ok(AdminCommand::Rights(Uid::from_raw(uid)))
}

fn parse_other(word: &[u8], rest: &[u8]) -> Result<AdminCommand, Refusal> {
    if let Some(command) = files::parse(word, rest, Freshness::Fresh) {
        return command.map(AdminCommand::File);
    }
    let request = if let Some(look) = parse_look(word, rest) {
        Request::Read(look?, Freshness::Fresh)
    } else {
        let change = members::parse(word, rest);
        Request::Change(change.unwrap_or_else(|| Err(unknown(word)))?)
    };
    Ok(AdminCommand::Ask(request, Form::Json))
}

/// Whether raw bytes follow this line, even if the line is no valid request.
pub(crate) fn has_content(line: &[u8]) -> bool {
    let (word, _) = split_word(line);
    word.eq_ignore_ascii_case(b"PUT") || word.eq_ignore_ascii_case(b"WRITE")
}

/// Whether this is a line of HTTP or of a similar protocol. A web page can make a browser on this host send
/// such lines, followed by lines that the page chooses.
///
/// `PUT` and `DELETE` are requests of this protocol too. In HTTP their target begins with a slash, which paths
/// here never do, and the line ends with the version of the protocol.
pub(crate) fn is_http(line: &[u8]) -> bool {
    const METHODS: [&[u8]; 9] =
        [b"GET", b"HEAD", b"POST", b"CONNECT", b"OPTIONS", b"TRACE", b"PATCH", b"PRI", b"QUERY"];
    let (word, rest) = split_word(line);
    let last = rest.rsplit(u8::is_ascii_whitespace).next().unwrap_or_default();
    let upper = word.to_ascii_uppercase();
    let names_http = last.to_ascii_uppercase().starts_with(b"HTTP/");
    match upper.as_slice() {
        b"PUT" | b"DELETE" => names_http || rest.starts_with(b"/"),
        method if METHODS.contains(&method) => true,
        _ => names_http && matches!(parse(line), Err(Refusal { code: Code::UnknownCommand, .. })),
    }
}

/// Parses a request that looks something up; `None` if `word` is none of those.
fn parse_look(word: &[u8], rest: &[u8]) -> Option<Result<Lookup, Refusal>> {
    match word.to_ascii_uppercase().as_slice() {
        b"LOG" => Some(parse_path(rest).map(Lookup::Log)),
        b"CAT" => Some(parse_cat(rest)),
        b"FIND" => Some(parse_find(rest)),
        b"CONFLICTS" => Some(conflicts::parse(rest).map(Lookup::Conflicts)),
        _ => None,
    }
}

fn parse_local(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let (word, rest) = split_word(rest);
    if word.eq_ignore_ascii_case(b"MEMBERS") {
        return parse_members(Request::Own, rest);
    }
    if let Some(command) = files::parse(word, rest, Freshness::Local) {
        return command.map(AdminCommand::File);
    }
    if word.eq_ignore_ascii_case(b"RULE")
        && let Ok(AdminCommand::Ask(Request::Rules(_), form)) = parse_rule(rest)
    {
        return Ok(AdminCommand::Ask(Request::Rules(Freshness::Local), form));
    }
    let usage = || {
        Err(bad(
            "LOCAL must be followed by LOG, CAT, FIND, CONFLICTS, MEMBERS, STAT, LIST, HISTORY, MOMENT, \
             TREE, CHANGES, SNAPSHOT LIST, RULE LIST or OPEN path r",
        ))
    };
    let look = parse_look(word, rest).unwrap_or_else(usage)?;
    Ok(AdminCommand::Ask(Request::Read(look, Freshness::Local), Form::Json))
}

fn unknown(word: &[u8]) -> Refusal {
    let shown = word.get(..32).unwrap_or(word).escape_ascii();
    Refusal::new(
        Code::UnknownCommand,
        format!("unknown command '{shown}'; HELP lists the commands"),
    )
}

fn parse_status(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let form = match rest.to_ascii_lowercase().as_slice() {
        b"" => Form::Text,
        b"json" => Form::Json,
        _ => return Err(bad("usage: STATUS or STATUS json")),
    };
    Ok(AdminCommand::Ask(Request::Status, form))
}

fn parse_members(request: Request, rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let form = match rest.to_ascii_lowercase().as_slice() {
        b"" => Form::MembersText,
        b"json" => Form::MembersJson,
        _ => return Err(bad("usage: MEMBERS or MEMBERS json")),
    };
    Ok(AdminCommand::Ask(request, form))
}

fn parse_held(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let (word, arguments) = split_word(rest);
    if word.eq_ignore_ascii_case(b"files") {
        let (id, skip) = split_word(arguments);
        let request = Request::HeldFiles(holds::parse_id(id)?, holds::parse_skip(skip)?);
        return Ok(AdminCommand::Ask(request, Form::Text));
    }
    let form = match rest.to_ascii_lowercase().as_slice() {
        b"" => Form::Text,
        b"json" => Form::Json,
        _ => return Err(bad("usage: HELD, HELD json or HELD FILES id [skip]")),
    };
    Ok(AdminCommand::Ask(Request::Held, form))
}

fn parse_rule(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    Ok(match split_word(&rest.to_ascii_lowercase()) {
        (b"list", b"") => AdminCommand::Ask(Request::Rules(Freshness::Fresh), Form::Text),
        (b"list", b"json") => AdminCommand::Ask(Request::Rules(Freshness::Fresh), Form::Json),
        _ => AdminCommand::Ask(Request::ChangeRules(rules::parse_change(rest)?), Form::Json),
    })
}

fn parse_decision(decision: HoldDecision, rest: &[u8]) -> Result<Request, Refusal> {
    Ok(Request::Decide(decision, holds::parse(decision, rest)?))
}

fn parse_token(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let text = str::from_utf8(rest).unwrap_or_default();
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    let usage = "usage: TOKEN CREATE [witness] [for NAME] [ttl DURATION] [uses N], TOKEN LIST [json] or TOKEN REVOKE id";
    let (word, rest) = words.split_first().ok_or_else(|| bad(usage))?;
    let (request, form) = match (word.to_ascii_uppercase().as_str(), rest) {
        ("CREATE", words) => (join_tokens::parse_create(words)?, Form::Text),
        ("REVOKE", words) => (join_tokens::parse_revoke(words)?, Form::Text),
        ("LIST", []) => (TokenRequest::List, Form::Text),
        ("LIST", [form]) if form.eq_ignore_ascii_case("json") => (TokenRequest::List, Form::Json),
        _ => return Err(bad(usage)),
    };
    Ok(AdminCommand::Ask(Request::Token(request), form))
}

fn parse_rotate(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let absent = match rest.to_ascii_lowercase().as_slice() {
        b"" => AbsentMembers::Refuse,
        b"anyway" => AbsentMembers::Leave,
        _ => {
            return Err(bad(
                "usage: ROTATE_KEY [anyway], sent to the node whose key is to change; with \
                 anyway it proceeds even if members are unreachable",
            ));
        }
    };
    Ok(AdminCommand::Ask(Request::RotateKey(absent), Form::Text))
}

/// Default timeout of `FLUSH` and `WAIT`.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest timeout that a client may ask for.
const BARRIER_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// A request without `path PATH` at its end, and that path; without one, the top of the folder.
fn split_path(text: &[u8]) -> Result<(&[u8], RelPath), Refusal> {
    let mut rest = text;
    while !rest.is_empty() {
        let (word, behind) = split_word(rest);
        if word.eq_ignore_ascii_case(b"path") {
            let before = text.strip_suffix(rest).unwrap_or_default();
            return Ok((before, parse_path(behind)?));
        }
        rest = behind;
    }
    Ok((text, RelPath::root()))
}

/// The words of a request without `timeout SECONDS` at their end, and the timeout.
fn split_timeout(rest: &[u8]) -> Option<(Vec<&[u8]>, Duration)> {
    let mut words: Vec<&[u8]> =
        rest.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
    let at = words.iter().position(|word| word.eq_ignore_ascii_case(b"timeout"));
    let Some(at) = at else { return Some((words, BARRIER_TIMEOUT)) };
    let timeout = match words.split_off(at).as_slice() {
        [_, seconds] => Duration::from_secs(parse_number(seconds)?),
        _ => return None,
    };
    (timeout <= BARRIER_TIMEOUT_MAX).then_some((words, timeout))
}

fn parse_why(rest: &[u8]) -> Result<AdminCommand, Refusal> {
    let (path, form) = match rest.strip_prefix(b"+json ") {
        Some(path) => (path.trim_ascii(), Form::Json),
        None => (rest, Form::Text),
    };
    Ok(AdminCommand::Ask(Request::Why(parse_path(path)?), form))
}

fn parse_forget(rest: &[u8]) -> Result<Request, Refusal> {
    let (path, mode) = match split_word(rest) {
        (b"+dry-run", path) => (path, ForgetMode::DryRun),
        // A mistyped option must not forget anything.
        ([b'+', ..], _) => {
            return Err(bad("usage: FORGET [+dry-run] path; write a leading + as \\x2b"));
        }
        _ => (rest, ForgetMode::Remove),
    };
    Ok(Request::Forget(parse_path(path)?, mode))
}

fn parse_flush(rest: &[u8]) -> Result<Request, Refusal> {
    let (rest, below) = split_path(rest)?;
    match split_timeout(rest) {
        Some((words, timeout)) if words.is_empty() => Ok(Request::Flush { below, timeout }),
        _ => Err(bad("usage: FLUSH [timeout SECONDS] [path PATH], where SECONDS is at most 86400")),
    }
}

fn parse_flush_host(rest: &[u8]) -> Result<Request, Refusal> {
    let (name, rest) = split_word(rest);
    match (str::from_utf8(name).ok().and_then(members::NodeName::parse), split_timeout(rest)) {
        (Some(node), Some((words, timeout))) if words.is_empty() => {
            Ok(Request::FlushHost { node, timeout })
        }
        _ => Err(bad("usage: FLUSH_HOST id [timeout SECONDS], where SECONDS is at most 86400")),
    }
}

fn parse_wait(rest: &[u8]) -> Result<Request, Refusal> {
    let usage = "usage: WAIT [N] [all] [timeout SECONDS] [path PATH], where N is an index and SECONDS is \
         at most 86400";
    let (rest, below) = split_path(rest)?;
    let (words, timeout) = split_timeout(rest).ok_or_else(|| bad(usage))?;
    let is_all = |word: &[u8]| word.eq_ignore_ascii_case(b"all");
    let (index, scope) = match words.as_slice() {
        [] => (None, Scope::Here),
        [word] if is_all(word) => (None, Scope::All),
        [number] => (Some(parse_number(number).ok_or_else(|| bad(usage))?), Scope::Here),
        [number, word] if is_all(word) => {
            (Some(parse_number(number).ok_or_else(|| bad(usage))?), Scope::All)
        }
        _ => return Err(bad(usage)),
    };
    Ok(Request::Wait { index, scope, below, timeout })
}

fn parse_pause(rest: &[u8]) -> Result<Request, Refusal> {
    let (word, behind) = split_word(rest);
    let is_all = word.eq_ignore_ascii_case(b"all");
    let (scope, text) = if is_all { (Scope::All, behind) } else { (Scope::Here, rest) };
    let why = PauseReason::new(text).ok_or_else(|| {
        bad("usage: PAUSE [all] [reason], where the reason is one line of UTF-8 text without \
             control characters")
    })?;
    Ok(Request::Pause(scope, why))
}

fn parse_resume(rest: &[u8]) -> Result<Request, Refusal> {
    match rest {
        b"" => Ok(Request::Resume(Scope::Here)),
        word if word.eq_ignore_ascii_case(b"all") => Ok(Request::Resume(Scope::All)),
        _ => Err(bad("usage: RESUME or RESUME all")),
    }
}

fn parse_cat(rest: &[u8]) -> Result<Lookup, Refusal> {
    const USAGE: &str = "usage: CAT path@index, where LOG path lists the indexes";
    let (is_as_of, rest) = match rest.strip_prefix(b"+as-of ") {
        Some(rest) => (true, rest.trim_ascii()),
        None => (false, rest),
    };
    let (offset, version) = match rest.strip_prefix(b"+") {
        Some(text) => {
            let (number, version) = split_word(text);
            (parse_number(number).ok_or_else(|| bad("offset: not a number"))?, version)
        }
        None => (0, rest),
    };
    let at = version.iter().rposition(|&byte| byte == b'@').ok_or_else(|| bad(USAGE))?;
    let (path, index) = version.split_at(at);
    let index = index.get(1..).and_then(parse_number).ok_or_else(|| bad(USAGE))?;
    let path = parse_path(path)?;
    Ok(if is_as_of {
        Lookup::Cat { path, index, offset }
    } else {
        Lookup::Version { path, index, offset }
    })
}

fn parse_resolve(rest: &[u8]) -> Result<Request, Refusal> {
    const USAGE: &str = "usage: RESOLVE ours|theirs|both [+N,M] path, where N and M are the versions of the \
         file and its conflict copy that you reviewed";
    let (side, rest) = split_word(rest);
    let take = str::from_utf8(side).ok().and_then(Take::parse).ok_or_else(|| bad(USAGE))?;
    let (seen, path) = match rest.strip_prefix(b"+") {
        Some(text) => {
            let (pair, path) = split_word(text);
            (Some(parse_pair(pair).ok_or_else(|| bad(USAGE))?), path)
        }
        None => (None, rest),
    };
    Ok(Request::Resolve { path: parse_path(path)?, take, seen })
}

fn parse_pair(text: &[u8]) -> Option<(u64, u64)> {
    let at = text.iter().position(|&byte| byte == b',')?;
    let (left, right) = text.split_at(at);
    Some((parse_number(left)?, parse_number(right.get(1..)?)?))
}

fn parse_find(rest: &[u8]) -> Result<Lookup, Refusal> {
    let hash = str::from_utf8(rest).ok().and_then(ContentHash::parse);
    hash.map(Lookup::Find).ok_or_else(|| bad("expected a SHA-256 hash of 64 hex digits"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Source: RFC 9112, 3; fault 87.
    #[test]
    fn lines_of_http_are_known() {
        for line in [
            "GET / HTTP/1.1",
            "post /status HTTP/1.0",
            "OPTIONS * HTTP/1.1",
            "GET /",
            "PRI * HTTP/2.0",
            "BREW /pot HTTP/1.1",
            "PUT /a HTTP/1.1",
            "put /a",
            "DELETE /a 5 HTTP/1.1",
            "DELETE http://127.0.0.1/a HTTP/1.1",
            "PUT * HTTP/1.1",
            "FORWARDX / http/1.1",
        ] {
            assert!(is_http(line.as_bytes()), "{line}");
        }
        for line in [
            "STATUS",
            "LOG GET / HTTP/1.1",
            "CAT a HTTP/1.1",
            "HELP",
            "BEGIN",
            "PUT a 5",
            "DELETE a",
            "DELETE a/HTTP/b",
            "",
        ] {
            assert!(!is_http(line.as_bytes()), "{line}");
        }
    }

    fn request(line: &str) -> Request {
        match parse(line.as_bytes()).unwrap() {
            AdminCommand::Ask(request, _) => request,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn commands_are_read() {
        assert_eq!(parse(b"STATUS").unwrap(), AdminCommand::Ask(Request::Status, Form::Text));
        assert_eq!(parse(b"status  JSON").unwrap(), AdminCommand::Ask(Request::Status, Form::Json));
        assert_eq!(parse(b"HELP").unwrap(), AdminCommand::Help);
        assert_eq!(parse(b"SESSION").unwrap(), AdminCommand::Session);
        let path = |text: &str| RelPath::new(text.as_bytes()).unwrap();
        let find = format!("find {}", "0a".repeat(32));
        for (line, look) in [
            ("LOG a b/c", Lookup::Log(path("a b/c"))),
            ("CAT a@b@12", Lookup::Version { path: path("a@b"), index: 12, offset: 0 }),
            ("CAT +9 a@12", Lookup::Version { path: path("a"), index: 12, offset: 9 }),
            ("CAT +as-of +9 a@12", Lookup::Cat { path: path("a"), index: 12, offset: 9 }),
            ("CAT +as-of a@12", Lookup::Cat { path: path("a"), index: 12, offset: 0 }),
            ("CONFLICTS", Lookup::Conflicts(None)),
            (find.as_str(), Lookup::Find(ContentHash([10; 32]))),
        ] {
            assert_eq!(request(line), Request::Read(look.clone(), Freshness::Fresh));
            let local = request(&format!("local  {line}"));
            assert_eq!(local, Request::Read(look, Freshness::Local));
        }
    }

    /// Trap T28.
    #[test]
    fn barriers_are_read() {
        let flush = |seconds| Request::Flush {
            below: RelPath::root(),
            timeout: Duration::from_secs(seconds),
        };
        assert_eq!(request("FLUSH"), flush(30));
        assert_eq!(request("flush  Timeout 5"), flush(5));
        let wait = |index, scope, seconds| Request::Wait {
            index,
            scope,
            below: RelPath::root(),
            timeout: Duration::from_secs(seconds),
        };
        for (line, wanted) in [
            ("WAIT", wait(None, Scope::Here, 30)),
            ("WAIT all", wait(None, Scope::All, 30)),
            ("wait 7", wait(Some(7), Scope::Here, 30)),
            ("WAIT 7 ALL timeout 86400", wait(Some(7), Scope::All, 86_400)),
            ("WAIT timeout 0", wait(None, Scope::Here, 0)),
        ] {
            assert_eq!(request(line), wanted, "{line}");
        }
        let (below, timeout) =
            (RelPath::new("all  path timeout 5").unwrap(), Duration::from_secs(9));
        assert_eq!(
            request("WAIT 7 timeout 9 Path all  path timeout 5"),
            Request::Wait { index: Some(7), scope: Scope::Here, below: below.clone(), timeout }
        );
        assert_eq!(
            request("FLUSH timeout 9 path all  path timeout 5"),
            Request::Flush { below, timeout }
        );
        let path = RelPath::new("a b").unwrap();
        for (line, form) in [("WHY a b", Form::Text), ("why +json a b", Form::Json)] {
            let why = AdminCommand::Ask(Request::Why(path.clone()), form);
            assert_eq!(parse(line.as_bytes()).unwrap(), why, "{line}");
        }
        for line in [
            "WHY",
            "WHY +json ../a",
            "WHY ../a",
            "FLUSH 1",
            "FLUSH timeout",
            "FLUSH path",
            "WAIT path ../a",
            "WAIT all 7",
            "WAIT -1",
            "WAIT timeout 86401",
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap_err().code, Code::BadRequest, "{line}");
        }
    }

    #[test]
    fn changes_of_members_are_read() {
        use crate::protocol::members::{Aim, MemberChange, NodeName, PeerAddress};

        let id = |text: &str| NodeName::parse(text).unwrap();
        let address = || PeerAddress::parse("127.0.0.1:8004").unwrap();
        let [voter, learner] = [Aim::Voter, Aim::Learner].map(|aim| MemberChange::Add {
            id: id("n4"),
            address: address(),
            aim,
        });
        let (old, new) = (id("n3"), id("n4"));
        for (line, change) in [
            ("ADD_VOTER n4 127.0.0.1:8004", voter),
            ("add_learner  n4  127.0.0.1:8004", learner),
            ("REMOVE n3", MemberChange::Remove(id("n3"))),
            ("REMOVE n3 force", MemberChange::Expel(id("n3"))),
            ("PROMOTE n3", MemberChange::Promote(id("n3"))),
            ("DEMOTE n3", MemberChange::Demote(id("n3"))),
            (
                "REPLACE n3 n4 127.0.0.1:8004",
                MemberChange::Replace { old, id: new, address: address() },
            ),
            ("MOVE n3 127.0.0.1:8004", MemberChange::Move { id: id("n3"), address: address() }),
        ] {
            let asked = request(line);
            assert!(asked.is_change(), "half of it must not be acted upon: {line}");
            assert_eq!(asked, Request::Change(change), "{line}");
        }
        assert_eq!(request("TRANSFER"), Request::Transfer(None));
        assert_eq!(request("transfer n2"), Request::Transfer(Some(id("n2"))));
        assert!(request("TRANSFER").is_change());
        let members = |form| AdminCommand::Ask(Request::Status, form);
        assert!(request("TOKEN CREATE").is_change() && request("rotate_key").is_change());
        assert!(request("token revoke 0123456789abcdef").is_change());
        let list = |form| AdminCommand::Ask(Request::Token(TokenRequest::List), form);
        assert_eq!(parse(b"TOKEN LIST").unwrap(), list(Form::Text));
        assert_eq!(parse(b"token list JSON").unwrap(), list(Form::Json));
        assert_eq!(request("ROTATE_KEY Anyway"), Request::RotateKey(AbsentMembers::Leave));
        assert_eq!(parse(b"MEMBERS").unwrap(), members(Form::MembersText));
        assert_eq!(parse(b"members JSON").unwrap(), members(Form::MembersJson));
        assert_eq!(request("LOCAL MEMBERS json"), Request::Own);
    }

    #[test]
    fn the_end_of_a_conflict_is_read() {
        let path = RelPath::new(&b"a b"[..]).unwrap();
        for (line, take, seen) in [
            ("RESOLVE ours a b", Take::Ours, None),
            ("resolve Theirs  +3,40 a b", Take::Theirs, Some((3, 40))),
            ("RESOLVE both a b", Take::Both, None),
        ] {
            let asked = request(line);
            assert!(asked.is_change(), "half of it must not be acted upon: {line}");
            assert_eq!(asked, Request::Resolve { path: path.clone(), take, seen }, "{line}");
        }
        for line in [
            "RESOLVE",
            "RESOLVE a",
            "RESOLVE mine a",
            "RESOLVE ours",
            "RESOLVE ours +3 a",
            "RESOLVE ours +3,x a",
            "RESOLVE ours +3,-4 a",
            "RESOLVE ours ../a",
            "CONFLICTS json",
            "CONFLICTS after",
            "CONFLICTS after c.1",
            "CONFLICTS after c.1.+2.3",
            "LOCAL RESOLVE ours a",
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap_err().code, Code::BadRequest, "{line}");
        }
    }

    #[test]
    fn a_page_is_asked_for_by_the_key_that_was_shown() {
        for key in ["c.0.12.1", "h.7.0"] {
            let Request::Read(Lookup::Conflicts(Some(parsed)), _) =
                request(&format!("CONFLICTS after {key}"))
            else {
                panic!("{key}")
            };
            assert_eq!(parsed.to_string(), key);
        }
    }

    #[test]
    fn anything_else_is_an_error_that_helps() {
        for (line, code) in [
            ("GET / HTTP/1.1", Code::UnknownCommand),
            ("STATUS xml", Code::BadRequest),
            ("ADD_VOTER node4", Code::BadRequest),
            ("ADD_VOTER -x 127.0.0.1:1", Code::BadRequest),
            ("ADD_VOTER node4 127.0.0.1:0", Code::BadRequest),
            ("ADD_LEARNER node4", Code::BadRequest),
            ("REMOVE", Code::BadRequest),
            ("REMOVE a b", Code::BadRequest),
            ("FLUSH_HOST", Code::BadRequest),
            ("FLUSH_HOST a path b", Code::BadRequest),
            ("REMOVE 127.0.0.1:8004", Code::BadRequest),
            ("PROMOTE", Code::BadRequest),
            ("DEMOTE \u{e9}", Code::BadRequest),
            ("REPLACE node3 node4", Code::BadRequest),
            ("MOVE node3", Code::BadRequest),
            ("TOKEN", Code::BadRequest),
            ("TOKEN LIST xml", Code::BadRequest),
            ("TOKEN SHOW", Code::BadRequest),
            ("TOKEN CREATE node4", Code::BadRequest),
            ("TOKEN REVOKE", Code::BadRequest),
            ("TOKEN \u{e9}", Code::BadRequest),
            ("ROTATE_KEY node1", Code::BadRequest),
            ("TRANSFER a b", Code::BadRequest),
            ("MEMBERS xml", Code::BadRequest),
            ("LOG", Code::BadRequest),
            ("LOG ../x", Code::BadRequest),
            ("CAT a", Code::BadRequest),
            ("CAT a@-1", Code::BadRequest),
            ("CAT a@+1", Code::BadRequest),
            ("FIND 12", Code::BadRequest),
            ("LOCAL", Code::BadRequest),
            ("LOCAL STATUS", Code::BadRequest),
            ("LOCAL LOG", Code::BadRequest),
            ("FORWARD", Code::BadRequest),
            ("HELP me", Code::BadRequest),
            ("HELD xml", Code::BadRequest),
            ("APPROVE", Code::BadRequest),
            ("REJECT a b", Code::BadRequest),
        ] {
            assert_eq!(parse(line.as_bytes()).unwrap_err().code, code, "{line}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(512))]

        /// fault 60: no bytes upset the parser, and its words fit on one short line.
        #[test]
        fn garbage_gets_a_short_answer(
            word in prop_oneof![Just("CAT "), Just("LOG "), Just("FORWARD {"), Just("ADD_VOTER "), Just("REPLACE "), Just("TOKEN CREATE for "), Just("")],
            tail in prop::collection::vec(any::<u8>(), 1..200),
        ) {
            let line = [word.as_bytes(), &tail].concat();
            if let Err(refusal) = parse(&line) {
                prop_assert!(refusal.text.len() < 400);
            }
        }
    }
}
