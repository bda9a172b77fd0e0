//! Parses the head of a request into a [`Get`], or refuses it: a pure function of bytes.
//!
//! Any web page can make a browser send requests here. So a request must name this host, and must not come from
//! the page of another site. A page whose own name was made to point at this host fails the first check (DNS
//! rebinding). Load balancers use HTTP/1.0 and may name no host; browsers never do that.

use std::net::IpAddr;

use httparse::{EMPTY_HEADER, Error, Header, Request, Status as Parsed};

use super::limits::{HEAD_BYTES_MAX, HEADERS_MAX};
use super::route::{Answer, Get, Status};
use super::worker::WORKER_PATH;

/// The paths by which load balancers check a host.
const CHECKS: [&str; 3] = ["/serving", "/ready", "/health"];

/// The names of this host.
#[derive(Clone, Copy, Debug)]
pub struct HostNames<'a> {
    /// The address that the client connected to.
    pub reached: IpAddr,
    /// The configured names.
    pub given: &'a [String],
}

/// What happens to the connection after the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// It takes the next request.
    Keep,
    /// It ends.
    Close,
}

/// The method of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The client reads.
    Get,
    /// The head alone.
    Head,
    /// The client changes something. Its arguments are in the query.
    Post,
}

/// The supported versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HttpVersion {
    Http10,
    Http11,
}

/// A request that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// The request.
    pub get: Get,
    /// Its method.
    pub method: Method,
    /// What happens after the answer.
    pub persistence: Persistence,
    /// The length of the head; the next request follows it.
    pub bytes: usize,
}

/// Parses the head at the start of `bytes`; `None` until it is complete.
///
/// # Errors
/// Returns the answer to a request that is refused. The connection ends after it, since what follows could be a
/// body.
pub fn read(bytes: &[u8], names: HostNames) -> Result<Option<Head>, Answer> {
    let mut fields = [EMPTY_HEADER; HEADERS_MAX];
    let mut request = Request::new(&mut fields);
    let length = match request.parse(bytes) {
        Ok(Parsed::Complete(length)) if length <= HEAD_BYTES_MAX => length,
        Ok(Parsed::Partial) if bytes.len() < HEAD_BYTES_MAX => return Ok(None),
        Ok(_) | Err(Error::TooManyHeaders) => return Err(too_large()),
        Err(error) => {
            return Err(refused(Status::BadRequest, &format!("invalid HTTP request: {error}")));
        }
    };
    let method = match request.method {
        Some("GET") => Method::Get,
        Some("HEAD") => Method::Head,
        // HAProxy checks a server with this method unless it is told another one.
        Some("OPTIONS") if request.path.is_some_and(|it| CHECKS.contains(&it)) => Method::Get,
        Some("POST") if request.path.is_some_and(|it| it.starts_with(WORKER_PATH)) => Method::Post,
        _ => return Err(refused(Status::MethodNotAllowed, "only GET and HEAD are supported")),
    };
    let fields = Fields(request.headers);
    fields.check_bodiless()?;
    let version =
        if request.version == Some(0) { HttpVersion::Http10 } else { HttpVersion::Http11 };
    let host = fields.check_host(names, version)?;
    // The page itself is the same for everybody, and its address never starts an action.
    if !(request.path == Some("/") && fields.text("sec-fetch-dest") == Some("document")) {
        fields.check_origin(host)?;
    }
    if method == Method::Post && fields.text("origin").is_none() {
        return Err(refused(Status::Forbidden, "a POST request must have an Origin header"));
    }
    let target = request.path.filter(|target| target.starts_with('/'));
    let target =
        target.ok_or_else(|| refused(Status::BadRequest, "the request target must be a path"))?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let get = Get {
        path: path.to_owned(),
        query: query.to_owned(),
        accepts_json: fields.has_token("accept", "application/json"),
        last_event_id: fields.text("last-event-id").map(str::to_owned),
        is_trusted: false,
    };
    let closes = version == HttpVersion::Http10 || fields.has_token("connection", "close");
    let persistence = if closes { Persistence::Close } else { Persistence::Keep };
    Ok(Some(Head { get, method, persistence, bytes: length }))
}

fn refused(status: Status, why: &str) -> Answer {
    Answer::text(status, why)
}

/// The answer to a head over the limit.
pub(super) fn too_large() -> Answer {
    refused(
        Status::HeadTooLarge,
        &format!(
            "a request may have at most {HEAD_BYTES_MAX} bytes and {HEADERS_MAX} header fields"
        ),
    )
}

/// The header fields.
struct Fields<'a>(&'a [Header<'a>]);

impl<'a> Fields<'a> {
    fn all(&self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
        let named = move |field: &&Header| field.name.eq_ignore_ascii_case(name);
        self.0.iter().filter(named).map(|field| field.value.trim_ascii())
    }

    /// The first field of this name, if it is text.
    fn text(&self, name: &'a str) -> Option<&'a str> {
        self.all(name).next().and_then(|value| str::from_utf8(value).ok())
    }

    /// Whether a list has this word, with any parameters.
    fn has_token(&self, name: &'a str, token: &str) -> bool {
        let words = self.all(name).flat_map(|value| value.split(|&byte| byte == b','));
        let mut words = words.map(|word| word.split(|&byte| byte == b';').next());
        words.any(|word| {
            word.is_some_and(|word| word.trim_ascii().eq_ignore_ascii_case(token.as_bytes()))
        })
    }

    /// Refuses a body, which would be mistaken for the next request.
    fn check_bodiless(&self) -> Result<(), Answer> {
        let has_length = self.all("content-length").any(|length| length != b"0");
        if has_length || self.all("transfer-encoding").next().is_some() {
            return Err(refused(Status::BadRequest, "a request must not have a body"));
        }
        Ok(())
    }

    /// The host that the client names, if any: before HTTP/1.1 it is optional (RFC 9112, 3.2).
    fn check_host(
        &self,
        names: HostNames,
        version: HttpVersion,
    ) -> Result<Option<&'a str>, Answer> {
        let mut hosts = self.all("host");
        let host = match (hosts.next(), hosts.next()) {
            (Some(host), None) => str::from_utf8(host).unwrap_or_default(),
            (None, _) if version == HttpVersion::Http10 => return Ok(None),
            _ => {
                return Err(refused(
                    Status::BadRequest,
                    "a request must have exactly one Host header",
                ));
            }
        };
        if names.contain(host) {
            return Ok(Some(host));
        }
        Err(refused(
            Status::Misdirected,
            "this host name is not allowed: use localhost, or start pickboxd with \
             --http-name NAME",
        ))
    }

    /// Refuses requests from pages of other sites. A typed address and the pages of this server are accepted.
    fn check_origin(&self, host: Option<&str>) -> Result<(), Answer> {
        let is_own = |origin: &[u8]| {
            let named = origin.strip_prefix(b"http://").zip(host);
            named.is_some_and(|(rest, host)| rest.eq_ignore_ascii_case(host.as_bytes()))
        };
        let is_near = |site: &[u8]| matches!(site, b"same-origin" | b"none");
        if self.all("origin").all(is_own) && self.all("sec-fetch-site").all(is_near) {
            return Ok(());
        }
        let why = "requests from other web sites are not allowed: type the address into the \
             browser yourself";
        Err(refused(Status::Forbidden, why))
    }
}

impl HostNames<'_> {
    /// Whether a field `Host` names this host. Its port may be any, since a tunnel has its own.
    fn contain(&self, host: &str) -> bool {
        let Some(name) = without_port(host) else { return false };
        let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
        let is_reached = address.is_ok_and(|address| address == self.reached.to_canonical());
        is_reached
            || ["127.0.0.1", "[::1]", "localhost"].iter().any(|own| name.eq_ignore_ascii_case(own))
            || self.given.iter().any(|own| name.eq_ignore_ascii_case(own))
    }
}

fn without_port(host: &str) -> Option<&str> {
    let end = if host.starts_with('[') {
        host.find(']')? + 1
    } else {
        host.find(':').unwrap_or(host.len())
    };
    let (name, port) = host.split_at_checked(end)?;
    let is_port = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    (port.is_empty() || port.strip_prefix(':').is_some_and(is_port)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LOOPBACK: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn names(given: &[String]) -> HostNames<'_> {
        HostNames { reached: LOOPBACK, given }
    }

    fn head(fields: &str) -> Result<Option<Head>, Answer> {
        let text = format!("GET /a?b=c HTTP/1.1\r\n{fields}\r\n");
        read(text.as_bytes(), names(&["node1.example".to_owned()]))
    }

    fn status(fields: &str) -> Status {
        head(fields).map_or_else(|answer| answer.status, |_| Status::Ok)
    }

    #[test]
    fn a_request_is_read() {
        let head = head("Host: localhost\r\nAccept: text/html, application/json;q=0.9\r\n");
        let head = head.unwrap().unwrap();
        assert_eq!((head.get.path.as_str(), head.get.query.as_str()), ("/a", "b=c"));
        assert_eq!((head.get.accepts_json, head.persistence), (true, Persistence::Keep));
    }

    /// Prevents DNS rebinding. The port may be that of a tunnel.
    #[test]
    fn the_host_must_be_this_one() {
        for own in [
            "localhost",
            "LOCALHOST:18080",
            "127.0.0.1:6001",
            "[::1]:6001",
            "[::1]",
            "node1.example:80",
        ] {
            assert_eq!(status(&format!("Host: {own}\r\n")), Status::Ok, "{own}");
        }
        for foreign in [
            "evil.example",
            "localhost.evil.example",
            "localhost:80.evil.example",
            "127.0.0.1.evil.example",
            "10.0.0.1",
            "[::1",
            "[::1]x",
            "",
            "localhost, evil.example",
            "evil.example@localhost",
        ] {
            assert_eq!(status(&format!("Host: {foreign}\r\n")), Status::Misdirected, "{foreign}");
        }
        assert_eq!(status(""), Status::BadRequest);
        assert_eq!(status("Host: localhost\r\nHost: evil.example\r\n"), Status::BadRequest);
    }

    /// Source: `option httpchk GET /ready` of `HAProxy` sends just this. Who names a host, or comes from a page, is
    /// held to it all the same.
    #[test]
    fn a_balancer_names_no_host() {
        let ask = |fields: &str| {
            let text = format!("GET /ready HTTP/1.0\r\n{fields}\r\n");
            read(text.as_bytes(), names(&[])).map_err(|answer| answer.status)
        };
        let head = ask("").unwrap().unwrap();
        assert_eq!((head.get.path.as_str(), head.persistence), ("/ready", Persistence::Close));
        assert_eq!(ask("Host: evil.example\r\n"), Err(Status::Misdirected));
        assert_eq!(ask("Host: localhost\r\nHost: localhost\r\n"), Err(Status::BadRequest));
        assert_eq!(ask("Origin: http://evil.example\r\n"), Err(Status::Forbidden));
        assert_eq!(ask("Sec-Fetch-Site: cross-site\r\n"), Err(Status::Forbidden));
    }

    #[test]
    fn the_address_that_was_reached_is_a_name() {
        let reached = "10.0.0.5".parse().unwrap();
        let text = b"GET / HTTP/1.1\r\nHost: 10.0.0.5:6001\r\n\r\n";
        assert!(read(text, HostNames { reached, given: &[] }).is_ok());
        assert!(read(text, names(&[])).is_err());
    }

    /// Source: Fetch Metadata, <https://www.w3.org/TR/fetch-metadata/>.
    #[test]
    fn other_pages_are_refused() {
        for (fields, wanted) in [
            ("Origin: http://localhost:8080\r\n", Status::Ok),
            ("Sec-Fetch-Site: same-origin\r\n", Status::Ok),
            ("Sec-Fetch-Site: none\r\n", Status::Ok),
            ("Origin: http://localhost:9999\r\n", Status::Forbidden),
            ("Origin: https://localhost:8080\r\n", Status::Forbidden),
            ("Origin: null\r\n", Status::Forbidden),
            ("Origin: http://localhost:8080\r\nOrigin: http://evil\r\n", Status::Forbidden),
            ("Sec-Fetch-Site: cross-site\r\n", Status::Forbidden),
            ("Sec-Fetch-Site: same-site\r\n", Status::Forbidden),
        ] {
            assert_eq!(status(&format!("Host: localhost:8080\r\n{fields}")), wanted, "{fields}");
        }
    }

    #[test]
    fn only_reading_is_served_and_nothing_with_a_body() {
        for (line, wanted) in [
            ("POST / HTTP/1.1", Status::MethodNotAllowed),
            ("OPTIONS * HTTP/1.1", Status::MethodNotAllowed),
            ("OPTIONS / HTTP/1.1", Status::MethodNotAllowed),
            ("GET http://localhost/ HTTP/1.1", Status::BadRequest),
            ("GET / HTTP/2.0", Status::BadRequest),
            ("SSH-2.0-OpenSSH", Status::BadRequest),
        ] {
            let text = format!("{line}\r\nHost: localhost\r\n\r\n");
            let answer = read(text.as_bytes(), names(&[])).unwrap_err();
            assert_eq!(answer.status, wanted, "{line}");
        }
        assert_eq!(status("Host: localhost\r\nContent-Length: 5\r\n"), Status::BadRequest);
        assert_eq!(status("Host: localhost\r\nTransfer-Encoding: chunked\r\n"), Status::BadRequest);
    }

    #[test]
    fn another_site_may_link_to_the_page_and_only_the_page_may_post() {
        let link = "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: document\r\n";
        for (line, fields, is_accepted) in [
            ("GET /", link, true),
            ("GET /", "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: iframe\r\n", false),
            ("GET /api/folders/download", link, false),
            ("POST /api/folders/act", "Origin: http://localhost\r\n", true),
            ("POST /api/folders/act", "Origin: http://localhost:81\r\n", false),
            ("POST /api/folders/act", "", false),
        ] {
            let text = format!("{line} HTTP/1.1\r\nHost: localhost\r\n{fields}\r\n");
            assert_eq!(read(text.as_bytes(), names(&[])).is_ok(), is_accepted, "{text}");
        }
    }

    #[test]
    fn a_head_has_bounds() {
        let long = format!("Host: localhost\r\nX: {}\r\n", "x".repeat(HEAD_BYTES_MAX));
        assert_eq!(status(&long), Status::HeadTooLarge);
        let many = format!("Host: localhost\r\n{}", "X: y\r\n".repeat(HEADERS_MAX));
        assert_eq!(status(&many), Status::HeadTooLarge);
        let endless = [b"GET /".as_slice(), &vec![b'x'; HEAD_BYTES_MAX]].concat();
        assert_eq!(read(&endless, names(&[])).unwrap_err().status, Status::HeadTooLarge);
    }

    proptest! {
        /// However little of a request has come: it is waited for, and taken whole at the end.
        #[test]
        fn a_part_of_a_head_is_waited_for(cut in 0_usize..58) {
            let text = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nX-Field: value\r\n\r\n";
            prop_assert_eq!(read(&text[..cut], names(&[])), Ok(None));
            prop_assert_eq!(read(text, names(&[])).unwrap().unwrap().bytes, text.len());
        }
    }
}
