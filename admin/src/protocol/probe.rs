//! Opens the parser of request lines to fuzzing; it is not public otherwise.
//!
//! Nothing here is part of this crate's API.

use std::fmt::Write;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pickbox_types::forget::ForgetMode;
use pickbox_types::name::RelPath;
use pickbox_types::requests::HoldChoice;
use pickbox_types::scrub::ScrubKind;

use crate::files::{FileCommand, txn};
use crate::protocol::answer;
use crate::protocol::command::{self, AdminCommand, Form};
use crate::protocol::forward::{Forward, Operation};
use crate::protocol::join_tokens::TokenRequest;
use crate::protocol::members::{Aim, MemberChange};
use crate::protocol::node::{AbsentMembers, Freshness, Lookup, Request, Scope, Take};
use crate::server::limits::{FORWARD_DATA_BYTES_MAX, ORIGIN_BYTES_MAX};
use crate::server::lines::LineBuffer;
use crate::text::path_text;

/// The longest answer that is an error.
const REFUSAL_BYTES_MAX: usize = 4096;

/// Passes bytes in pieces to the buffer of a connection, and parses each line. Returns how many were commands.
///
/// # Panics
/// When the lines depend on the pieces, when a line is longer than `line_bytes_max`, or as [`line`] does.
#[must_use]
pub fn stream(bytes: &[u8], piece: usize, line_bytes_max: usize) -> usize {
    let (mut buffer, mut lines) = (LineBuffer::default(), Vec::new());
    for piece in bytes.chunks(piece.max(1)) {
        buffer.push(piece);
        loop {
            match buffer.next_line(line_bytes_max) {
                Ok(Some(line)) => lines.push(line),
                Ok(None) => break,
                Err(_) => return lines.iter().filter(|text| line(text)).count(),
            }
        }
        assert!(buffer.len() <= line_bytes_max, "no more than a line waits");
    }
    lines.extend(Some(buffer.take_rest()).filter(|rest| !rest.is_empty()));
    let whole = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let whole: Vec<&[u8]> = whole.filter(|line| !line.is_empty()).collect();
    assert_eq!(lines, whole, "the lines are those of the whole");
    lines.iter().filter(|text| line(text)).count()
}

/// Parses a line. Returns whether it was a command.
///
/// # Panics
/// When a command cannot be written as a line and parsed again, needs more memory than the line, or names the
/// folder itself as a file; and when the answer to an invalid line is too long or has several lines.
fn line(text: &[u8]) -> bool {
    let parsed = match command::parse(text) {
        Ok(parsed) => parsed,
        Err(refusal) => {
            let answer = answer::refusal(&refusal);
            assert!(answer.len() <= REFUSAL_BYTES_MAX, "{} bytes", answer.len());
            let said = str::from_utf8(&answer).ok().and_then(|text| text.strip_suffix('\n'));
            assert!(said.is_some_and(|said| !said.chars().any(char::is_control)), "{said:?}");
            return false;
        }
    };
    if let AdminCommand::File(command) = &parsed {
        let kept = match command {
            FileCommand::Transact(transaction) => txn::held_bytes(transaction),
            _ => 0,
        };
        assert!(kept <= text.len(), "it holds too much");
        let again = command.to_string();
        assert_eq!(command::parse(again.as_bytes()).ok(), Some(parsed), "{again:?}");
        return true;
    }
    if let AdminCommand::Ask(request, form) = &parsed {
        assert!(request.held_bytes() <= size_of::<Request>() + text.len(), "it holds too much");
        assert!(!paths(request).any(RelPath::is_root), "the folder itself is no file");
        let again = say(request, *form);
        assert_eq!(command::parse(again.as_bytes()).ok(), Some(parsed), "{again:?}");
    }
    true
}

fn paths(request: &Request) -> impl Iterator<Item = &RelPath> {
    let path = match request {
        Request::Forward(Forward { path, .. })
        | Request::Resolve { path, .. }
        | Request::Why(path)
        | Request::Read(
            Lookup::Log(path) | Lookup::Version { path, .. } | Lookup::Cat { path, .. },
            _,
        ) => Some(path),
        _ => None,
    };
    path.into_iter()
}

/// The line for a request.
fn say(request: &Request, form: Form) -> String {
    match request {
        // There is no line for this one.
        Request::Own => String::new(),
        Request::Status => say_status(form).into(),
        Request::Forward(forward) => say_forward(forward),
        Request::Change(change) => say_change(change),
        Request::Transfer(None) => "TRANSFER".into(),
        Request::Transfer(Some(id)) => format!("TRANSFER {id}"),
        Request::Token(request) => say_token(request, form),
        Request::FinishUpgrade => "FINISH_UPGRADE".into(),
        Request::Pause(Scope::All, why) => format!("PAUSE all {}", why.as_str()),
        Request::Pause(Scope::Here, why) => format!("PAUSE {}", why.as_str()),
        Request::Resume(Scope::All) => "RESUME all".into(),
        Request::Resume(Scope::Here) => "RESUME".into(),
        Request::Scrub(ScrubKind::Scrub) => "SCRUB".into(),
        Request::Scrub(ScrubKind::Fsck) => "FSCK".into(),
        Request::RotateKey(AbsentMembers::Refuse) => "ROTATE_KEY".into(),
        Request::RotateKey(AbsentMembers::Leave) => "ROTATE_KEY anyway".into(),
        Request::Resolve { path, take, seen } => {
            let take = match take {
                Take::Ours => "ours",
                Take::Theirs => "theirs",
                Take::Both => "both",
            };
            let seen = seen.map_or_default(|(file, copy)| format!("+{file},{copy} "));
            format!("RESOLVE {take} {seen}{}", say_path(path))
        }
        Request::File(..) => unreachable!("no line is parsed to one: it is a `FileCommand`"),
        Request::Read(look, freshness) => {
            let local = if *freshness == Freshness::Local { "LOCAL " } else { "" };
            format!("{local}{}", say_look(look))
        }
        Request::Why(path) if form == Form::Json => format!("WHY +json {}", say_path(path)),
        Request::Why(path) => format!("WHY {}", say_path(path).replacen('+', "\\x2b", 1)),
        Request::Flush { below, timeout } => format!("FLUSH{}", say_limits(*timeout, below)),
        Request::FlushHost { node, timeout } => {
            format!("FLUSH_HOST {node} timeout {}", timeout.as_secs())
        }
        Request::Wait { index, scope, below, timeout } => {
            let index = index.map_or(String::new(), |index| format!(" {index}"));
            let all = if *scope == Scope::All { " all" } else { "" };
            format!("WAIT{index}{all}{}", say_limits(*timeout, below))
        }
        Request::SetHook(status) => {
            format!("HOOK SET {}", answer::json(status).unwrap_or_default())
        }
        Request::Mirror(request) => request.to_string(),
        Request::Alerts => "HOOK ALERTS".to_owned(),
        Request::AlertSent(alert) => {
            format!("HOOK SENT {}", answer::json(alert).unwrap_or_default())
        }
        Request::ClearHook(name) => format!("HOOK CLEAR {name}"),
        Request::ForgetHook(hook) => format!("HOOK FORGET {} {}", hook.name, hook.node),
        Request::Forget(path, mode) => {
            let option = if *mode == ForgetMode::DryRun { "+dry-run " } else { "" };
            format!("FORGET {option}{}", say_path(path).replacen('+', "\\x2b", 1))
        }
        Request::Held => if form == Form::Json { "HELD json" } else { "HELD" }.into(),
        Request::HeldFiles(id, skip) => format!("HELD FILES {id} {skip}"),
        Request::IgnoredFiles(skip) => format!("IGNORED {skip}"),
        Request::Rules(freshness) => say_rule_list(*freshness, form),
        Request::Services(freshness) => crate::protocol::services::list_line(*freshness).into(),
        Request::ChangeService(change) => crate::protocol::services::line(change),
        Request::Lost(lost) => crate::protocol::services::lost_line(lost),
        Request::PauseService(message) => crate::protocol::services::pause_line(message),
        Request::ChangeRules(change) => crate::protocol::rules::line(change),
        Request::Decide(verdict, HoldChoice::All) => format!("{} all", verdict.word()),
        Request::Decide(verdict, HoldChoice::One(id)) => format!("{} {id}", verdict.word()),
    }
}

fn say_limits(timeout: Duration, below: &RelPath) -> String {
    let path = if below.is_root() { String::new() } else { format!(" path {}", say_path(below)) };
    format!(" timeout {}{path}", timeout.as_secs())
}

fn say_rule_list(freshness: Freshness, form: Form) -> String {
    let local = if freshness == Freshness::Local { "LOCAL " } else { "" };
    format!("{local}RULE LIST{}", if form == Form::Json { " json" } else { "" })
}

fn say_look(look: &Lookup) -> String {
    match look {
        Lookup::Log(path) => format!("LOG {}", say_path(path)),
        Lookup::Version { path, index, offset } => {
            format!("CAT +{offset} {}@{index}", say_path(path))
        }
        Lookup::Cat { path, index, offset } => {
            format!("CAT +as-of +{offset} {}@{index}", say_path(path))
        }
        Lookup::Find(hash) => format!("FIND {hash}"),
        Lookup::Conflicts(None) => "CONFLICTS".into(),
        Lookup::Conflicts(Some(key)) => format!("CONFLICTS after {key}"),
    }
}

/// A space at either end would be trimmed with the line.
fn say_path(path: &RelPath) -> String {
    path.to_string().replace(' ', "\\x20")
}

fn say_token(request: &TokenRequest, form: Form) -> String {
    match request {
        TokenRequest::Create { name, lifetime, uses, is_witness } => {
            let kind = if *is_witness { " witness" } else { "" };
            let name = name.as_ref().map_or_default(|name| format!(" for {name}"));
            format!("TOKEN CREATE{kind}{name} ttl {}s uses {uses}", lifetime.as_secs())
        }
        TokenRequest::List if form == Form::Json => "TOKEN LIST json".into(),
        TokenRequest::List => "TOKEN LIST".into(),
        TokenRequest::Revoke(id) => format!("TOKEN REVOKE {id}"),
    }
}

fn say_status(form: Form) -> &'static str {
    match form {
        Form::Text => "STATUS",
        Form::Json => "STATUS json",
        Form::MembersText => "MEMBERS",
        Form::MembersJson => "MEMBERS json",
    }
}

fn say_change(change: &MemberChange) -> String {
    match change {
        MemberChange::Add { id, address, aim: Aim::Voter } => format!("ADD_VOTER {id} {address}"),
        MemberChange::Add { id, address, aim: Aim::Learner } => {
            format!("ADD_LEARNER {id} {address}")
        }
        MemberChange::Remove(id) => format!("REMOVE {id}"),
        MemberChange::Expel(id) => format!("REMOVE {id} force"),
        MemberChange::Promote(id) => format!("PROMOTE {id}"),
        MemberChange::Demote(id) => format!("DEMOTE {id}"),
        MemberChange::Replace { old, id, address } => format!("REPLACE {old} {id} {address}"),
        MemberChange::Move { id, address } => format!("MOVE {id} {address}"),
    }
}

fn say_forward(forward: &Forward) -> String {
    let Forward { path, operation, node_id, sequence } = forward;
    let mut json = serde_json::json!({ "path": path_text::to_json(path) });
    let mut put = |key: &str, value: serde_json::Value| {
        if let Some(fields) = json.as_object_mut() {
            fields.insert(key.into(), value);
        }
    };
    match operation {
        Operation::Write { data, hash } => {
            assert!(data.len() <= FORWARD_DATA_BYTES_MAX, "{} bytes", data.len());
            put("op", "write".into());
            put("data", STANDARD.encode(data).into());
            put("hash", hash.to_string().into());
        }
        Operation::Delete => put("op", "delete".into()),
    }
    if let Some(node_id) = node_id {
        assert!(node_id.len() <= ORIGIN_BYTES_MAX, "{node_id:?}");
        put("node_id", node_id.as_str().into());
    }
    if let Some(sequence) = sequence {
        put("sequence", (*sequence).into());
    }
    let mut line = String::new();
    // Writing to a String cannot fail.
    let _ = write!(line, "FORWARD {json}");
    line
}
