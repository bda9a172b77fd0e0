//! Requests that the storage engine answers: the question to the engine, and the meaning of its
//! answer for a client.
//!
//! A new request of this kind needs a variant of [`Request`], its line in `command.rs`, its right in
//! `authority.rs`, and its question and the reading of its answer here. The daemon passes all of them
//! on in the same way.

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::alert_board::BoardChange;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal};
use pickbox_types::hook_status::HOOKS_MAX;
use pickbox_types::ignored::IGNORE_BYTES_MAX;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Refusal as Cannot, Take};
use pickbox_types::record::Body;
use pickbox_types::requests::{
    Answer, Availability, ConflictLine, ConflictPage, ConflictSide, Freshness, HeldFiles,
    HoldChoice, Partial, Piece as Part, Query, VersionLine,
};
use pickbox_types::status::HoldLine;

use crate::protocol::conflicts::{ConflictList, ConflictReport, CopyPath, SideReport};
use crate::protocol::forward::Operation;
use crate::protocol::holds::{HoldDecision, HoldReport, PathPage, ReportedPath};
use crate::protocol::node::{Lookup, Piece, Reply, Request, VersionReport, VersionState};
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{mirrors, rules, services};

/// Turns an answer of the engine into a reply.
type Read = Box<dyn FnOnce(Answer) -> Result<Reply, Refusal> + Send>;

/// A request as the engine gets it.
pub struct EngineRequest {
    /// The question.
    pub query: Query,
    /// How new the answer has to be.
    pub freshness: Freshness,
    /// What becomes of the answer.
    pub read: Read,
}

impl std::fmt::Debug for EngineRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("EngineRequest").field(&self.query).field(&self.freshness).finish()
    }
}

/// Reads an answer with a pattern; any other answer is a refusal.
macro_rules! read {
    ($pattern:pat => $reply:expr, else $refusal:path) => {
        Box::new(move |answer| match answer {
            $pattern => Ok($reply),
            other => Err($refusal(other)),
        })
    };
}

/// The request for the engine; `None` if another part of the daemon answers this one.
#[must_use]
pub fn of(request: Request) -> Option<EngineRequest> {
    let freshness = freshness_of(&request);
    let (query, read): (Query, Read) = match request {
        Request::Forward(forward) => {
            let path = forward.path;
            let query = match forward.operation {
                Operation::Write { data, .. } => Query::Put { path, data },
                Operation::Delete => Query::Remove { path },
            };
            (query, committed())
        }
        Request::FinishUpgrade => (Query::RaiseLevel, committed()),
        Request::ChangeRules(change) => (Query::ChangeRules(change), committed()),
        Request::ChangeService(change) => (Query::ChangeService(change), committed()),
        Request::Services(_) => {
            (Query::Services, read!(Answer::Services(all) => Reply::Services(all), else refusal))
        }
        Request::Lost(lost) => {
            (Query::Lost(lost), read!(Answer::Lost(it) => Reply::Lost(it), else refusal))
        }
        Request::PauseService(message) => (Query::PauseService(message), Box::new(pause_answer)),
        Request::Rules(_) => (Query::Rules, Box::new(rule_list)),
        Request::Resolve { path, take, seen } => resolution(path, take, seen),
        Request::Read(look, _) => question(look),
        Request::File(query, _) => file_question(query),
        Request::Why(path) => {
            (Query::Why(path), read!(Answer::Why(report) => Reply::Why(report), else refusal))
        }
        Request::Flush { below, timeout } => {
            (Query::Flush { below, timeout_ms: millis(timeout) }, Box::new(barrier))
        }
        Request::FlushHost { node, timeout } => {
            let query = Query::FlushHost { node: node.to_string(), timeout_ms: millis(timeout) };
            (query, Box::new(host_barrier))
        }
        Request::Wait { index, scope, below, timeout } => {
            let (index, timeout_ms) = (index.map(Index::new), millis(timeout));
            (Query::Wait { index, scope, below, timeout_ms }, Box::new(barrier))
        }
        Request::Pause(scope, why) => (
            Query::SetPause(scope, Some(why.as_str().to_owned())),
            read!(Answer::PauseChanged(before) => Reply::Paused(before), else refusal),
        ),
        Request::Resume(scope) => (
            Query::SetPause(scope, None),
            read!(Answer::PauseChanged(before) => Reply::Resumed(before.is_some()), else refusal),
        ),
        Request::Scrub(kind) => {
            (Query::Scrub(kind), read!(Answer::Scrubbing => Reply::Scrubbing, else refusal))
        }
        Request::Held => (Query::Held, Box::new(hold_list)),
        Request::HeldFiles(hold, skip) => (Query::HeldFiles { hold, skip }, Box::new(path_page)),
        Request::IgnoredFiles(skip) => (Query::IgnoredFiles { skip }, Box::new(path_page)),
        Request::Forget(path, mode) => (Query::Forget(path, mode), Box::new(forgotten)),
        Request::SetHook(status) => (Query::SetHook(status), Box::new(hook_noted)),
        Request::ClearHook(name) => (Query::ClearHook(name), Box::new(hook_noted)),
        Request::ForgetHook(hook) => (Query::ForgetHook(hook), Box::new(hook_forgotten)),
        Request::Alerts => (Query::Alerts, Box::new(alert_answer)),
        Request::AlertSent(alert) => {
            (Query::ChangeAlerts(BoardChange::Sent(alert)), Box::new(alert_answer))
        }
        Request::Decide(verdict, which) => decision(verdict, which),
        Request::Status
        | Request::Own
        | Request::Change(_)
        | Request::Transfer(_)
        | Request::Token(_)
        | Request::Mirror(_)
        | Request::RotateKey(_) => return None,
    };
    Some(EngineRequest { query, freshness, read })
}

fn freshness_of(request: &Request) -> Freshness {
    match request {
        Request::Services(it)
        | Request::Rules(it)
        | Request::Read(_, it)
        | Request::File(_, it) => *it,
        Request::PauseService(_) => Freshness::Local,
        _ => Freshness::default(),
    }
}

fn committed() -> Read {
    read!(Answer::Committed(index) => Reply::Committed { index: index.get() }, else refusal)
}

fn pause_answer(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::PauseService(next) => Ok(Reply::PauseService(next)),
        other => Err(refusal(other)),
    }
}

fn resolution(path: RelPath, take: Take, seen: Option<(u64, u64)>) -> (Query, Read) {
    let seen = seen.map(|(file, copy)| (Index::new(file), Index::new(copy)));
    let read =
        read!(Answer::Committed(index) => Reply::Committed { index: index.get() }, else unresolved);
    (Query::Resolve { path, take, seen }, read)
}

fn file_question(query: FileQuery) -> (Query, Read) {
    let is_about_locks = matches!(query, FileQuery::Lock { .. } | FileQuery::Locks);
    let read = move |answer| match answer {
        Answer::File(answer) => Ok(Reply::File(answer)),
        // These need no content, so only the node itself can be unavailable.
        Answer::Unavailable(why) if is_about_locks => Err(Refusal::new(Code::Stopping, why)),
        other => Err(unread(other)),
    };
    (Query::File(query), Box::new(read))
}

fn forgotten(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::Forgotten(report) => Ok(Reply::Forgotten(report)),
        other => Err(refusal(other)),
    }
}

fn hook_noted(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::HookNoted => Ok(Reply::HookNoted),
        Answer::TooManyHooks => Err(Refusal::new(
            Code::TooLarge,
            format!("a folder can have at most {HOOKS_MAX} hooks on one host: remove one first"),
        )),
        other => Err(refusal(other)),
    }
}

fn hook_forgotten(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::NotFound => Err(Refusal::new(
            Code::NotFound,
            "the cluster expects no such hook on that host: `pickbox hook list` shows the hooks",
        )),
        other => committed()(other),
    }
}

fn alert_answer(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::Alerts(Some(board)) => Ok(Reply::Alerts(board)),
        Answer::Alerts(None) => Err(Refusal::new(
            Code::Unsupported,
            "the cluster records alerts only after `pickbox finish-upgrade`, and only if a host has a hook with --on-status",
        )),
        other => committed()(other),
    }
}

fn rule_list(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::Rules(rules) => Ok(Reply::Rules(rules.iter().map(Into::into).collect())),
        other => Err(refusal(other)),
    }
}

fn decision(verdict: HoldDecision, which: HoldChoice) -> (Query, Read) {
    let query = match verdict {
        HoldDecision::Approve => Query::Approve(which),
        HoldDecision::Reject => Query::Reject(which),
    };
    let wide = |count| u64::try_from(count).unwrap_or(u64::MAX);
    let read = move |answer| match answer {
        Answer::Decided { count } => Ok(Reply::Decided(verdict, wide(count))),
        Answer::OverwritesDecided { count } => Ok(Reply::OverwritesDecided(verdict, wide(count))),
        other => Err(undecided(other)),
    };
    (query, Box::new(read))
}

/// Why held deletions were not approved or rejected.
fn undecided(answer: Answer) -> Refusal {
    match answer {
        Answer::Unreachable(why) => Refusal::new(Code::Unreachable, why),
        Answer::TimedOut(why) => Refusal::new(Code::Unknown, why),
        Answer::Unavailable(why) => Refusal::new(Code::Stopping, why),
        other => refusal(other),
    }
}

fn question(look: Lookup) -> (Query, Read) {
    let piece_of =
        || -> Read { read!(Answer::Piece(part) => Reply::Piece(piece(part)), else unread) };
    match look {
        Lookup::Log(path) => (
            Query::Log(path),
            read!(Answer::Versions(lines) => Reply::Versions(reports(lines)), else unread),
        ),
        Lookup::Version { path, index, offset } => {
            (Query::Version { path, index: Index::new(index), offset }, piece_of())
        }
        Lookup::Cat { path, index, offset } => {
            (Query::Cat { path, index: Index::new(index), offset }, piece_of())
        }
        Lookup::Find(hash) => (
            Query::Find(ContentId(hash.0)),
            read!(Answer::Versions(lines) => Reply::Found(reports(lines)), else unread),
        ),
        Lookup::Conflicts(after) => (
            Query::Conflicts(after),
            read!(Answer::Conflicts(page) => Reply::Conflicts(conflicts(page)), else unread),
        ),
    }
}

/// Too much is waiting.
#[must_use]
pub fn busy() -> Refusal {
    Refusal::new(Code::Busy, "too many requests are waiting: try again in a moment")
}

/// Why the engine did not do something.
#[must_use]
pub fn refusal(answer: Answer) -> Refusal {
    match answer {
        Answer::Busy => busy(),
        Answer::NoQuorum => Refusal::new(
            Code::NoQuorum,
            "there is no leader, because a majority of the voting hosts cannot be reached or an \
             election is in progress: nothing was done; see `pickbox status` and try again",
        ),
        Answer::Unknown => Refusal::new(
            Code::Unknown,
            "the change was sent, but then contact with the majority was lost: it may still \
             be committed later; check with `pickbox log PATH` before you retry",
        ),
        Answer::NoSpace => Refusal::new(
            Code::NoSpace,
            "the disk of this host is full or has no room for this file, so nothing was done: free \
             some space or use another host",
        ),
        Answer::Ignored(rule) => {
            Refusal::new(Code::Ignored, format!("the path is ignored by {rule}: nothing was done"))
        }
        Answer::Fenced(fence) | Answer::File(FileAnswer::Not(FileRefusal::Fenced(fence))) => {
            Refusal::new(Code::NotWriter, rules::fence_words(&fence))
        }
        Answer::RulesTooLong => Refusal::new(
            Code::TooLarge,
            format!(
                "a .pickboxignore file may have at most {IGNORE_BYTES_MAX} bytes: move some \
                 rules into .pickboxignore files in subdirectories; nothing was done"
            ),
        ),
        Answer::NoVersion(none) => Refusal::new(
            Code::NotFound,
            format!(
                "{none}; `pickbox log PATH` lists all versions, and `pickbox cat --as-of` shows the file as it was at any index"
            ),
        ),
        Answer::NotFound => Refusal::new(Code::NotFound, "no such file, version or content"),
        Answer::ServiceRefused(reason) => services::refusal(reason),
        Answer::RuleRefused(reason) => rules::refusal(reason),
        Answer::MirrorRefused(reason) => mirrors::refusal(&reason),
        Answer::NoHold(why) => Refusal::new(Code::NotFound, why),
        Answer::Blocked(why) => Refusal::new(Code::Blocked, why),
        Answer::Unavailable(why) => Refusal::new(Code::Gone, why),
        Answer::Refused(Cannot::IsADirectory) => {
            Refusal::new(Code::IsADirectory, "the path is a directory: delete it first")
        }
        Answer::Refused(Cannot::NotADirectory) => Refusal::new(
            Code::NotADirectory,
            "a parent in the path is a file or a symlink: nothing was changed",
        ),
        Answer::Refused(Cannot::NotEmpty) => Refusal::new(
            Code::IsADirectory,
            "the directory is not empty: delete its contents first; nothing was changed",
        ),
        Answer::Refused(other) => {
            Refusal::new(Code::BadRequest, format!("the path {other}: nothing was changed"))
        }
        _ => {
            Refusal::new(Code::Unsupported, "internal error: the daemon gave an unexpected answer")
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The answer to a flush or a wait.
fn barrier(answer: Answer) -> Result<Reply, Refusal> {
    Err(match answer {
        Answer::Flushed(index) | Answer::Placed(index) => {
            return Ok(Reply::UpTo { index: index.get() });
        }
        Answer::Partial(partial) => Refusal::new(Code::Partial, partial_words(&partial)),
        Answer::Blocked(why) => Refusal::new(Code::Blocked, why),
        Answer::Unreachable(why) => Refusal::new(Code::Unreachable, why),
        Answer::TimedOut(why) => Refusal::new(Code::TimedOut, why),
        Answer::NoQuorum => Refusal::new(
            Code::NoQuorum,
            "there is no leader, because a majority of the voting hosts cannot be reached or an \
             election is in progress: local changes are kept, and will be committed when \
             there is a leader again",
        ),
        Answer::NoSpace => Refusal::new(
            Code::Blocked,
            "the disk of this host is full: replication is stopped on this host until you \
             free some space",
        ),
        Answer::Unavailable(why) => Refusal::new(Code::Stopping, why),
        other => unread(other),
    })
}

fn host_barrier(answer: Answer) -> Result<Reply, Refusal> {
    match answer {
        Answer::NotFound => Err(Refusal::new(
            Code::NotFound,
            "no host with a folder has this name: `pickbox member list` shows the hosts",
        )),
        other => barrier(other),
    }
}

/// What a flush could not bring into the log.
fn partial_words(partial: &Partial) -> String {
    let Partial { index, open, held, has_overwrites, unreadable, lacks_cut, has_mounts } = partial;
    let mut parts = vec![format!(
        "{} open, {} held, {} unreadable; those files were not committed, but everything else \
         is committed at index {index}",
        open.count, held.count, unreadable.count
    )];
    if *has_overwrites {
        parts.push("overwrites are held until you approve or reject them".to_owned());
    }
    if *lacks_cut {
        parts.push(
            "the cuts of a service keep failing, so none of its changes was committed: see `pickbox status`".to_owned(),
        );
    }
    if *has_mounts {
        parts.push(
            "a mount hides replicated files, and nothing in it is replicated: see `pickbox status`"
                .to_owned(),
        );
    }
    for (what, named) in [("open", open), ("held", held), ("unreadable", unreadable)] {
        parts.extend(named.paths.iter().map(|path| format!("{what}: {path}")));
        if named.count > named.paths.len() {
            parts.push(format!("{what}: {} more", named.count - named.paths.len()));
        }
    }
    parts.join("; ")
}

/// Why a read was not answered.
fn unread(answer: Answer) -> Refusal {
    match answer {
        Answer::NoQuorum => Refusal::new(
            Code::NoQuorum,
            "the latest state cannot be confirmed with a majority of the voting hosts: try again, \
             or use another host; `pickbox log`, `cat` or `ls` with --local (in the protocol: LOCAL) \
             reads this host's copy, which may be out of date",
        ),
        Answer::Behind => Refusal::new(
            Code::Busy,
            "this host has not caught up with the cluster yet: try again, or use another \
             host; `pickbox log`, `cat` or `ls` with --local (in the protocol: LOCAL) reads this \
             host's copy, which may be out of date",
        ),
        other => refusal(other),
    }
}

/// Why a conflict was not ended.
fn unresolved(answer: Answer) -> Refusal {
    match answer {
        Answer::Changed => Refusal::new(
            Code::Changed,
            "the file or its conflict copy has changed, or a local change is still being \
             sent: nothing was done; review both with `pickbox conflicts` and \
             try again",
        ),
        Answer::Several(copies) => {
            let copies: Vec<String> = copies.iter().map(ToString::to_string).collect();
            let copies = copies.join(", ");
            Refusal::new(
                Code::Several,
                format!("the file has several conflict copies; pass the one to resolve: {copies}"),
            )
        }
        Answer::NotFound => Refusal::new(
            Code::NotFound,
            "this path has no open conflict; `pickbox conflicts` lists them. A \
             conflict whose losing version is only in the history needs no resolving: \
             `pickbox cat PATH@INDEX` shows that version",
        ),
        Answer::Refused(Cannot::NotEmpty) => Refusal::new(
            Code::IsADirectory,
            "the version to discard is a directory that is not empty: move or delete its \
             contents first, or keep both (--take both)",
        ),
        Answer::Refused(Cannot::Cycle) => Refusal::new(
            Code::IsADirectory,
            "the file has been moved into its own conflict copy: move it out first, or keep \
             both (--take both)",
        ),
        other => unread(other),
    }
}

fn piece(part: Part) -> Piece {
    let Part { size, offset, content, data } = part;
    Piece { size, sha256: content.map(|content| content.to_string()), offset, data }
}

fn reports(lines: Vec<VersionLine>) -> Vec<VersionReport> {
    lines.into_iter().map(version_report).collect()
}

fn version_report(line: VersionLine) -> VersionReport {
    let is_file = line.content.is_some();
    VersionReport {
        path: line.path,
        index: line.index.get(),
        kind: line.kind.to_owned(),
        change: line.made.to_string(),
        node_id: line.author,
        size: is_file.then_some(line.size),
        sha256: line.content.and_then(ContentId::sha256),
        mtime: line.mtime.map(|mtime| mtime.secs),
        wall_ms: line.wall_ms,
        has_older: line.has_older,
        state: match line.bytes {
            Availability::Current => VersionState::Current,
            Availability::Kept => VersionState::Kept,
            Availability::Gone => VersionState::Gone,
        },
    }
}

fn path_page(answer: Answer) -> Result<Reply, Refusal> {
    let Answer::HeldFiles(HeldFiles { paths, more }) = answer else { return Err(refusal(answer)) };
    Ok(Reply::Paths(PathPage { paths: paths.into_iter().map(ReportedPath).collect(), more }))
}

fn hold_list(answer: Answer) -> Result<Reply, Refusal> {
    let Answer::Held(lines) = answer else { return Err(refusal(answer)) };
    Ok(Reply::Holds(lines.into_iter().map(hold_report).collect()))
}

fn hold_report(line: HoldLine) -> HoldReport {
    HoldReport {
        hold_id: line.id,
        node_id: line.node,
        since: line.since_ms / 1000,
        files: line.files,
        directories: line.directories,
        paths: line.paths.into_iter().map(ReportedPath).collect(),
        overwritten: line.overwrites.as_ref().map_or(0, |held| held.files),
        undo_since: line.overwrites.and_then(|held| held.undo_since),
    }
}

fn conflicts(page: ConflictPage) -> ConflictList {
    ConflictList {
        open: page.open,
        next: page.next.map(|key| key.to_string()),
        conflicts: page.conflicts.into_iter().map(conflict_report).collect(),
    }
}

fn conflict_report(line: ConflictLine) -> ConflictReport {
    ConflictReport {
        differs: line.differs(),
        path: line.path,
        winner: line.winner.map(side),
        copy: line.copy.map(CopyPath),
        loser: side(line.loser),
        since: line.since.get(),
        wall_ms: line.wall_ms,
    }
}

fn side(of: ConflictSide) -> SideReport {
    let (kind, size, sha256) = match of.body {
        Body::File { size, content } => ("file", Some(size), content.sha256()),
        Body::Directory => ("directory", None, None),
        Body::Symlink { .. } => ("symlink", None, None),
    };
    let (index, node_id) = (of.index.get(), of.author);
    let (mtime, mtime_ns) = of.mtime.map(|time| (time.secs, time.nanos)).unzip();
    SideReport { index, node_id, kind: kind.to_owned(), size, sha256, mtime, mtime_ns }
}
