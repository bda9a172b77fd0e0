//! The routes of a port, and what their functions take and return.

use std::borrow::Cow;
use std::time::Duration;

use percent_encoding::percent_decode;

use crate::protocol::node::{Reply, Request};
use crate::protocol::refusal::Refusal;

/// One path that is served.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The exact path, such as `/health`.
    pub path: &'static str,
    /// A description for people: a line of [`Act::Index`].
    pub about: &'static str,
    /// How it is answered.
    pub act: Act,
}

/// How a route is answered.
#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// With the list of routes.
    Index,
    /// With fixed bytes.
    Page {
        /// The media type, such as `text/css; charset=utf-8`.
        media: &'static str,
        /// The content, sent without copying it.
        body: &'static [u8],
    },
    /// With an answer of the node.
    Ask {
        /// Makes the request to the node.
        ask: fn(&Get) -> Question,
        /// Turns the node's answer into one for the client.
        render: fn(&Get, Result<Reply, Refusal>) -> Answer,
    },
    /// With server-sent events, for as long as the client stays: the node is asked again and again.
    ///
    /// A client that reads slowly is served less often, and what it missed is in the next answer, so nothing
    /// queues up. The id of the last event is in [`Get::last_event_id`], also after a reconnect, since browsers
    /// send it.
    Stream {
        /// The pause between an event and the next question.
        every: Duration,
        /// Makes the request to the node. Any other result ends a stream that has begun.
        ask: fn(&Get) -> Question,
        /// The event to send; `None` when there is nothing new.
        render: fn(&Get, Result<Reply, Refusal>) -> Option<ServerSentEvent>,
    },
}

/// What a request leads to.
#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    /// The node is asked.
    Node(Request),
    /// The answer is known without the node.
    Answered(Answer),
}

/// A request that was accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Get {
    /// The target before a `?`, as it was sent.
    pub path: String,
    /// The query after the `?`, as it was sent.
    pub query: String,
    /// Whether the client asked for JSON.
    pub accepts_json: bool,
    /// The id of the last event that the client got, if it follows a stream.
    pub last_event_id: Option<String>,
    /// Whether the client has read-only or full rights, which it needs to see names of files. Always
    /// false where [`super::Site::visitors`] says that clients are not identified.
    pub is_trusted: bool,
}

impl Get {
    /// A field of the query, decoded: `path` of `?path=a%20b`. It is bytes, since names of files are.
    #[must_use]
    pub fn parameter(&self, name: &str) -> Option<Vec<u8>> {
        self.query.split('&').find_map(|field| {
            let (key, value) = field.split_once('=').unwrap_or((field, ""));
            (key == name).then(|| percent_decode(value.as_bytes()).collect())
        })
    }
}

/// The status of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// 200.
    Ok,
    /// 400: the request is malformed.
    BadRequest,
    /// 403: this client, or the page that it comes from, lacks the right.
    Forbidden,
    /// 404.
    NotFound,
    /// 405: the method is not GET or HEAD.
    MethodNotAllowed,
    /// 408: the head of the request took too long.
    RequestTimeout,
    /// 409: the request does not fit the present state.
    Conflict,
    /// 421: the request names another host.
    Misdirected,
    /// 431: the head of the request is too long.
    HeadTooLarge,
    /// 500.
    Internal,
    /// 503: there is no answer at the moment.
    Unavailable,
}

impl Status {
    /// The number and its words.
    pub(super) fn line(self) -> &'static str {
        match self {
            Self::Ok => "200 OK",
            Self::BadRequest => "400 Bad Request",
            Self::Forbidden => "403 Forbidden",
            Self::NotFound => "404 Not Found",
            Self::MethodNotAllowed => "405 Method Not Allowed",
            Self::RequestTimeout => "408 Request Timeout",
            Self::Conflict => "409 Conflict",
            Self::Misdirected => "421 Misdirected Request",
            Self::HeadTooLarge => "431 Request Header Fields Too Large",
            Self::Internal => "500 Internal Server Error",
            Self::Unavailable => "503 Service Unavailable",
        }
    }
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status.
    pub status: Status,
    /// The media type of the body.
    pub media: &'static str,
    /// The body.
    pub body: Cow<'static, [u8]>,
}

/// Plain text.
pub const TEXT: &str = "text/plain; charset=utf-8";
/// JSON.
pub const JSON: &str = "application/json";

impl Answer {
    /// Text for people, ended by a newline.
    #[must_use]
    pub fn text(status: Status, text: &str) -> Self {
        let body = Cow::Owned(format!("{text}\n").into_bytes());
        Self { status, media: TEXT, body }
    }

    /// A value as JSON.
    #[must_use]
    pub fn json(status: Status, value: &impl serde::Serialize) -> Self {
        match crate::text::json::line(value) {
            Ok(text) => {
                let body = Cow::Owned((text + "\n").into_bytes());
                Self { status, media: JSON, body }
            }
            Err(error) => {
                Self::text(Status::Internal, &format!("cannot encode the answer as JSON: {error}"))
            }
        }
    }
}

/// One event of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerSentEvent {
    /// The id that the client sends when it comes back; none keeps the former one.
    pub id: Option<String>,
    /// The name for the page's `addEventListener`; empty means `message`.
    pub name: &'static str,
    /// The content.
    pub data: String,
}

impl ServerSentEvent {
    /// The event as it is sent. Source: <https://html.spec.whatwg.org/multipage/server-sent-events.html>.
    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut text = String::new();
        let mut field = |name: &str, value: &str| {
            // A line end in a value would start another field.
            for line in value.split(['\r', '\n']) {
                text.extend([name, ": ", line, "\n"]);
            }
        };
        if let Some(id) = &self.id {
            field("id", id);
        }
        if !self.name.is_empty() {
            field("event", self.name);
        }
        field("data", &self.data);
        text.push('\n');
        text.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_bytes() {
        let get = Get { query: "a=1&path=caf%e9%2Fx+y&b".into(), ..Get::default() };
        assert_eq!(get.parameter("path").unwrap(), b"caf\xe9/x+y");
        assert_eq!(get.parameter("b").unwrap(), b"");
        assert_eq!(get.parameter("pat"), None);
    }

    #[test]
    fn an_event_cannot_begin_another() {
        let data = "one\n\nid: 9\rtwo".to_owned();
        let event = ServerSentEvent { id: Some("7".into()), name: "change", data };
        let text = String::from_utf8(event.bytes()).unwrap();
        assert_eq!(text, "id: 7\nevent: change\ndata: one\ndata: \ndata: id: 9\ndata: two\n\n");
    }
}
