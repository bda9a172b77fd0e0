//! The dashboard: the files of its page, and JSON about this node's cluster.
//!
//! The page is a few files compiled into the program: no build step, nothing from other servers. The routes here
//! only read, and are about the node that serves them. Clients without rights see figures and no names
//! ([`Get::is_trusted`]). The routes about all folders of the host, and the actions, belong to the site's
//! [`Worker`](crate::http::Worker).

use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{FileAnswer, FileChange, FileQuery, FileRefusal};
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use serde::Serialize;

use crate::http::{Act, Answer, Get, Question, Route, ServerSentEvent, Status};
use crate::monitor;
use crate::protocol::arguments::{parse_number, parse_path};
use crate::protocol::command;
use crate::protocol::conflicts::CopyPath;
use crate::protocol::node::{Freshness, Lookup, Piece, Reply, Request};
use crate::protocol::refusal::{Code, Refusal, bad};
use crate::report::status::StatusReport;
use crate::server::authority::Need;
use crate::text::path_text;

/// Pause between two status requests of an open page.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Changes within this time are sent together.
const CHANGES_EVERY: Duration = Duration::from_millis(250);
/// How many bytes of a version are shown.
const SHOWN_BYTES_MAX: usize = 16 * 1024;

/// The route of one module of the page.
macro_rules! script {
    ($file:literal) => {
        page(
            concat!("/", $file),
            "a part of the dashboard's script",
            "text/javascript; charset=utf-8",
            include_bytes!(concat!("dashboard/", $file)),
        )
    };
}

/// What the dashboard's port serves.
pub const ROUTES: &[Route] = &[
    page("/", "the dashboard", "text/html; charset=utf-8", include_bytes!("dashboard/page.html")),
    page(
        "/page.css",
        "the dashboard's style sheet",
        "text/css; charset=utf-8",
        include_bytes!("dashboard/page.css"),
    ),
    script!("page.js"),
    script!("actions.js"),
    script!("address.js"),
    script!("api.js"),
    script!("diff.js"),
    script!("dom.js"),
    script!("groups.js"),
    script!("text.js"),
    script!("views/charts.js"),
    script!("views/compare.js"),
    script!("views/decisions.js"),
    script!("views/file.js"),
    script!("views/files.js"),
    script!("views/folders.js"),
    script!("views/held.js"),
    script!("views/hooks.js"),
    script!("views/joining.js"),
    script!("views/overview.js"),
    script!("views/problems.js"),
    script!("views/recent.js"),
    script!("views/service.js"),
    script!("views/services.js"),
    script!("views/timeline.js"),
    page(
        "/icon.svg",
        "the dashboard's icon",
        "image/svg+xml",
        include_bytes!("dashboard/icon.svg"),
    ),
    Route {
        path: "/api/cluster",
        about: "the output of STATUS json on this host",
        act: Act::Ask { ask: ask_cluster, render: cluster_json },
    },
    Route {
        path: "/api/events",
        about: "the same once a second, as server-sent events",
        act: Act::Stream { every: LOOK_EVERY, ask: ask_cluster, render: cluster_event },
    },
    Route {
        path: "/api/health",
        about: "the same as /health on the monitor port",
        act: Act::Ask { ask: ask_cluster, render: monitor::health },
    },
    Route {
        path: "/api/metrics",
        about: "the same as /metrics on the monitor port, as JSON",
        act: Act::Ask { ask: ask_cluster, render: metrics_json },
    },
    Route {
        path: "/api/changes",
        about: "the changes after the index ?after=, as server-sent events",
        act: Act::Stream { every: CHANGES_EVERY, ask: ask_changes, render: changes_event },
    },
    Route {
        path: "/api/conflicts",
        about: "the first page of CONFLICTS",
        act: Act::Ask { ask: ask_conflicts, render: json_answer },
    },
    Route {
        path: "/api/history",
        about: "the versions of ?path=",
        act: Act::Ask { ask: ask_history, render: json_answer },
    },
    Route {
        path: "/api/version",
        about: "the beginning of the version ?path=&index=, if it is a text file",
        act: Act::Ask { ask: ask_version, render: json_answer },
    },
];

const fn page(
    path: &'static str,
    about: &'static str,
    media: &'static str,
    body: &'static [u8],
) -> Route {
    Route { path, about, act: Act::Page { media, body } }
}

/// Whether this is one request of the admin protocol that only reads, and that is answered with one line of JSON.
#[must_use]
pub fn is_query(line: &str) -> bool {
    const WORDS: [&str; 6] = ["MOMENT", "TREE", "CHANGES", "SNAPSHOT", "CONFLICTS", "LOG"];
    let reads = |it: command::AdminCommand| it.needs() == Need::Read && WORDS.contains(&it.word());
    !line.contains(char::is_control) && command::parse(line.as_bytes()).is_ok_and(reads)
}

/// The cluster's status as the page gets it.
#[derive(Debug, Serialize)]
struct View {
    /// Whether the client may see names.
    entrusted: bool,
    #[serde(flatten, serialize_with = "write_report")]
    report: StatusReport,
}

fn write_report<S: serde::Serializer>(report: &StatusReport, out: S) -> Result<S::Ok, S::Error> {
    report.as_json().serialize(out)
}

/// The beginning of a version.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Excerpt {
    /// None if it is not text.
    text: Option<String>,
    /// Whether there is more of it.
    more: bool,
}

impl Excerpt {
    fn of(piece: &Piece) -> Self {
        let shown = piece.data.get(..SHOWN_BYTES_MAX).unwrap_or(&piece.data);
        let size = usize::try_from(piece.size).unwrap_or(usize::MAX);
        let (text, more) = match str::from_utf8(shown) {
            Ok(text) => (Some(text), shown.len() < size),
            // The excerpt may end in the middle of a character.
            Err(error) if error.error_len().is_none() && shown.len() < size => {
                let whole = shown.get(..error.valid_up_to());
                (whole.and_then(|bytes| str::from_utf8(bytes).ok()), true)
            }
            Err(_) => (None, false),
        };
        let text = text.filter(|text| !text.contains('\0'));
        Self { text: text.map(str::to_owned), more }
    }
}

fn ask_cluster(_: &Get) -> Question {
    Question::Node(Request::Status)
}

fn view(get: &Get, report: StatusReport) -> View {
    let report = if get.is_trusted { report } else { report.without_names() };
    View { entrusted: get.is_trusted, report }
}

fn cluster_json(get: &Get, result: Result<Reply, Refusal>) -> Answer {
    match result {
        Ok(Reply::Status(report)) => Answer::json(Status::Ok, &view(get, *report)),
        other => refused(other.err()),
    }
}

fn cluster_event(get: &Get, result: Result<Reply, Refusal>) -> Option<ServerSentEvent> {
    let Ok(Reply::Status(report)) = result else { return None };
    let data = serde_json::to_string(&view(get, *report)).ok()?;
    Some(ServerSentEvent { name: "cluster", data, ..ServerSentEvent::default() })
}

fn metrics_json(get: &Get, result: Result<Reply, Refusal>) -> Answer {
    monitor::metrics(&Get { accepts_json: true, ..get.clone() }, result)
}

/// Only clients with read-only or full rights get answers with names of files.
fn entrusted(get: &Get, ask: impl FnOnce() -> Result<Request, Refusal>) -> Question {
    if !get.is_trusted {
        let text = "only the user that runs this daemon, root and the users in its reader or admin group may see \
             file names and contents: open this page as one of them, directly or through \
             `ssh -L`";
        return Question::Answered(Answer::text(Status::Forbidden, text));
    }
    match ask() {
        Ok(request) => Question::Node(request),
        Err(why) => Question::Answered(Answer::text(Status::BadRequest, &why.text)),
    }
}

/// One change in the folder.
#[derive(Debug, Serialize)]
struct ChangeLine {
    index: u64,
    /// `file`, `directory`, `symlink`, or `deleted`.
    what: &'static str,
    #[serde(with = "path_text::json")]
    path: RelPath,
    /// Where it was before, if it was renamed.
    from: Option<CopyPath>,
    node_id: String,
    size: Option<u64>,
}

impl From<FileChange> for ChangeLine {
    fn from(change: FileChange) -> Self {
        let FileChange { index, path, entry, from, by } = change;
        let (what, size) = match entry.map(|entry| entry.body) {
            None => ("deleted", None),
            Some(Body::File { size, .. }) => ("file", Some(size)),
            Some(Body::Directory) => ("directory", None),
            Some(Body::Symlink { .. }) => ("symlink", None),
        };
        Self { index: index.get(), what, path, from: from.map(CopyPath), node_id: by, size }
    }
}

fn ask_changes(get: &Get) -> Question {
    entrusted(get, || {
        let last = get.last_event_id.as_ref().map(|id| id.as_bytes().to_vec());
        let after = last.or_else(|| get.parameter("after")).and_then(|text| parse_number(&text));
        let query = FileQuery::Changes { below: RelPath::root(), after: after.map(Index::new) };
        Ok(Request::File(query, Freshness::Local))
    })
}

fn changes_event(_: &Get, result: Result<Reply, Refusal>) -> Option<ServerSentEvent> {
    let (upto, changes) = match result {
        Ok(Reply::File(FileAnswer::Changes { upto, changes })) => (upto, changes),
        // Changes that far back are no longer known here.
        Ok(Reply::File(FileAnswer::Not(FileRefusal::Compacted(upto)))) => (upto, Vec::new()),
        _ => return None,
    };
    let lines: Vec<ChangeLine> = changes.into_iter().map(ChangeLine::from).collect();
    let data = serde_json::to_string(&lines).ok()?;
    Some(ServerSentEvent { id: Some(upto.get().to_string()), name: "changes", data })
}

fn ask_conflicts(get: &Get) -> Question {
    entrusted(get, || Ok(Request::Read(Lookup::Conflicts(None), Freshness::Local)))
}

fn ask_history(get: &Get) -> Question {
    entrusted(get, || Ok(Request::Read(Lookup::Log(path_of(get)?), Freshness::Local)))
}

fn ask_version(get: &Get) -> Question {
    entrusted(get, || {
        let index = get.parameter("index").and_then(|text| parse_number(&text));
        let index = index.ok_or_else(|| bad("usage: ?path=PATH&index=N"))?;
        let look = Lookup::Version { path: path_of(get)?, index, offset: 0 };
        Ok(Request::Read(look, Freshness::Local))
    })
}

/// A path in its text form, see [`crate::text::path_text`].
fn path_of(get: &Get) -> Result<RelPath, Refusal> {
    parse_path(&get.parameter("path").unwrap_or_default())
}

fn json_answer(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    match result {
        Ok(Reply::Conflicts(list)) => Answer::json(Status::Ok, &list),
        Ok(Reply::Versions(list)) => Answer::json(Status::Ok, &list),
        Ok(Reply::Piece(piece)) => Answer::json(Status::Ok, &Excerpt::of(&piece)),
        other => refused(other.err()),
    }
}

/// The answer for a refusal, in the words of the node.
fn refused(why: Option<Refusal>) -> Answer {
    let Some(Refusal { code, text }) = why else {
        return Answer::text(
            Status::Internal,
            "internal error: the daemon gave an unexpected answer",
        );
    };
    let status = match code {
        Code::NotFound | Code::Gone => Status::NotFound,
        Code::BadRequest | Code::NotADirectory | Code::IsADirectory => Status::BadRequest,
        _ => Status::Unavailable,
    };
    Answer::text(status, &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::status::tests::healthy;

    fn get(query: &str, is_trusted: bool) -> Get {
        Get { query: query.to_owned(), is_trusted, ..Get::default() }
    }

    fn piece(data: &[u8], size: u64) -> Piece {
        Piece { size, sha256: None, offset: 0, data: data.to_vec() }
    }

    /// fault 91: every route that may name a file asks who it is.
    #[test]
    fn strangers_get_figures_and_nothing_else() {
        let mut report = healthy();
        report.waiting.push("secret: held".to_owned());
        let transfers = r#"[{"path":"secret","direction":"in","nodes":[],"size":9,
            "done_bytes":1,"reused_bytes":0,"bytes_per_second":1}]"#;
        report.nodes[1].vitals.as_mut().unwrap().transfers =
            serde_json::from_str(transfers).unwrap();
        for is_trusted in [true, false] {
            let answer =
                cluster_json(&get("", is_trusted), Ok(Reply::Status(Box::new(report.clone()))));
            let text = String::from_utf8(answer.body.into_owned()).unwrap();
            assert_eq!(text.contains("secret"), is_trusted, "{text}");
            assert!(
                text.starts_with(&format!("{{\"entrusted\":{is_trusted},\"verdict\":\"ok\"")),
                "{text}"
            );
        }
        let query = "path=a&index=7";
        for route in ROUTES {
            let (Act::Ask { ask, .. } | Act::Stream { ask, .. }) = route.act else { continue };
            match ask(&get(query, false)) {
                Question::Node(request) => assert_eq!(request, Request::Status, "{}", route.path),
                Question::Answered(answer) => assert_eq!(answer.status, Status::Forbidden),
            }
            assert!(matches!(ask(&get(query, true)), Question::Node(_)), "{}", route.path);
        }
    }

    #[test]
    fn a_path_is_written_as_everywhere() {
        let Question::Node(Request::Read(Lookup::Log(path), Freshness::Local)) =
            ask_history(&get("path=caf%5Cxe9%2Fa", true))
        else {
            panic!("a read")
        };
        assert_eq!(path.as_bytes(), b"caf\xe9/a");
        assert!(matches!(ask_history(&get("path=..", true)), Question::Answered(_)));
    }

    /// A browser that connects again goes on where it was.
    #[test]
    fn changes_go_on_behind_the_last_that_was_told() {
        let after = |get: &Get| match ask_changes(get) {
            Question::Node(Request::File(FileQuery::Changes { after, .. }, _)) => after,
            other => panic!("{other:?}"),
        };
        let mut get = get("after=7", true);
        assert_eq!(after(&get), Some(Index::new(7)));
        let upto = Index::new(9);
        let path = RelPath::new("a").unwrap();
        let change = FileChange { index: upto, path, entry: None, from: None, by: "node2".into() };
        let answer = FileAnswer::Changes { upto, changes: vec![change] };
        let event = changes_event(&get, Ok(Reply::File(answer))).unwrap();
        assert_eq!(
            event.data,
            r#"[{"index":9,"what":"deleted","path":"a","from":null,"node_id":"node2","size":null}]"#
        );
        get.last_event_id = event.id;
        assert_eq!(after(&get), Some(upto));
        let answer = Reply::File(FileAnswer::Not(FileRefusal::Compacted(Index::new(20))));
        assert_eq!(changes_event(&get, Ok(answer)).unwrap().id.as_deref(), Some("20"));
    }

    #[test]
    fn text_is_shown_and_nothing_else() {
        let text = |data: &[u8], size| Excerpt::of(&piece(data, size));
        let shown = |text: &str, more| Excerpt { text: Some(text.to_owned()), more };
        assert_eq!(text(b"hi", 2), shown("hi", false));
        assert_eq!(text("né".as_bytes(), 3), shown("né", false));
        assert_eq!(text(b"n\xc3", 3), shown("n", true), "cut within a character");
        assert_eq!(text(b"n\xff", 2).text, None);
        assert_eq!(text(b"n\0", 2).text, None);
        let long = "x".repeat(SHOWN_BYTES_MAX + 1);
        assert!(text(long.as_bytes(), 1 << 20).more);
    }
}
