//! Handles a request line: checks what its client may do, and answers it unless it needs the node.

use std::time::Instant;

use pickbox_types::forget::ForgetMode;

use crate::files::FileCommand;
use crate::protocol::answer;
use crate::protocol::command::{self, AdminCommand, Form};
use crate::protocol::node::Request;
use crate::protocol::refusal::{Code, Refusal};
use crate::server::admin_group::AdminGroup;
use crate::server::audit::Audit;
use crate::server::authority::{Caller, Need};
use crate::server::connection::{Connection, Line, LineEnd};
use crate::server::denial::denial;
use crate::server::limits::LINE_BYTES_MAX;
use crate::server::stream::Origin;
use crate::server::token::{AdminToken, Failures, SentToken};

/// The first answer to a client with the right token.
pub(crate) const AUTHENTICATED: &str = "OK authenticated\n";
/// The answer to a browser, or to anything else that speaks HTTP.
const NOT_HTTP: &str = "this is the admin port, which uses a line protocol and not HTTP; nothing was done. Send \
     HELP with nc for a list of commands";

/// Knows who has which rights, and logs what is refused.
#[derive(Debug)]
pub(crate) struct AccessControl {
    pub(crate) admin_group: AdminGroup,
    token: Option<AdminToken>,
    failures: Failures,
    audit: Audit,
}

/// The result of an accepted line: an answer, or work for the node.
enum LineOutcome {
    Text(&'static str),
    Work(Work),
}

/// A request that needs the node.
#[derive(Debug)]
pub(crate) enum Work {
    /// A request, and the form of its answer.
    Ask(Request, Form),
    /// A request of the file API.
    File(FileCommand),
}

/// Why a line was not carried out.
enum LineError {
    /// The client may send more lines.
    Refused(Refusal),
    /// The connection ends.
    Ended(Refusal),
}

impl From<Refusal> for LineError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl AccessControl {
    pub(crate) fn new(admin_group: AdminGroup, token: Option<AdminToken>) -> Self {
        Self { admin_group, token, failures: Failures::default(), audit: Audit::new() }
    }

    /// Answers a line if that needs no node; otherwise returns the work for the node.
    pub(crate) fn respond(
        &mut self,
        connection: &mut Connection,
        line: &Line,
        now: Instant,
    ) -> Option<Work> {
        let taken = self.take(connection, line, now);
        match &taken {
            Ok(LineOutcome::Text(AUTHENTICATED)) => {}
            _ => connection.settle_mode(),
        }
        match taken {
            Ok(LineOutcome::Work(work)) => return Some(work),
            Ok(LineOutcome::Text(text)) => connection.answer(text.as_bytes(), now),
            // The raw bytes after the line would be mistaken for requests.
            Err(LineError::Refused(reason)) if command::has_content(&line.bytes) => {
                connection.refuse(reason.code, &reason.text, now);
            }
            Err(LineError::Refused(reason)) => connection.answer(&answer::refusal(&reason), now),
            Err(LineError::Ended(reason)) => connection.refuse(reason.code, &reason.text, now),
        }
        None
    }

    /// Refuses a line that is longer than its client may send, and ends the connection.
    pub(crate) fn too_long(&mut self, connection: &mut Connection, now: Instant) {
        let visitor = connection.visitor;
        if visitor.caller.is_trusted() {
            let text = format!("the line is longer than {LINE_BYTES_MAX} bytes");
            return connection.refuse(Code::TooLong, &text, now);
        }
        self.audit.denied("LINE", visitor.caller, &visitor.origin, now);
        let what = format!("a line of more than {} bytes", connection.line_bytes_max());
        let need = if visitor.caller.may(Need::Read) { Need::Trust } else { Need::Read };
        let reason = denial(&what, need, visitor.caller, self.admin_group.names());
        connection.refuse(reason.code, &reason.text, now);
    }

    fn take(
        &mut self,
        connection: &mut Connection,
        line: &Line,
        now: Instant,
    ) -> Result<LineOutcome, LineError> {
        if command::is_http(&line.bytes) {
            return Err(LineError::Ended(Refusal::new(Code::BadRequest, NOT_HTTP)));
        }
        let command = match command::parse(&line.bytes) {
            // A client whose first line is no command speaks another protocol. Its next line might look like a
            // command.
            Err(reason) if reason.code == Code::UnknownCommand && connection.is_fresh() => {
                return Err(LineError::Ended(reason));
            }
            other => other,
        };
        let caller = connection.visitor.caller;
        if caller == Caller::Remote && !matches!(command, Ok(AdminCommand::Auth(_))) {
            let word = command.as_ref().map_or("-", AdminCommand::word);
            return Err(LineError::Ended(self.deny(connection, word, Need::Local, now)));
        }
        let command = command?;
        if !caller.may(command.needs()) {
            return Err(self.deny(connection, command.word(), command.needs(), now).into());
        }
        self.carry_out(connection, command, line.end, now)
    }

    /// Logs that a client lacks the right for a command, and returns its answer.
    pub(crate) fn deny(
        &mut self,
        connection: &Connection,
        word: &str,
        need: Need,
        now: Instant,
    ) -> Refusal {
        let visitor = connection.visitor;
        self.audit.denied(word, visitor.caller, &visitor.origin, now);
        denial(word, need, visitor.caller, self.admin_group.names())
    }

    fn carry_out(
        &mut self,
        connection: &mut Connection,
        command: AdminCommand,
        end: LineEnd,
        now: Instant,
    ) -> Result<LineOutcome, LineError> {
        match command {
            AdminCommand::Ask(request, _) if end == LineEnd::Input && request.is_change() => {
                Err(cut_off().into())
            }
            AdminCommand::File(command) if end == LineEnd::Input && command.is_change() => {
                Err(cut_off().into())
            }
            AdminCommand::Ask(request @ Request::Forget(_, ForgetMode::Remove), form) => {
                let visitor = connection.visitor;
                log::warn!(target: "audit", "event=forget_requested uid={} address={}", visitor.caller, visitor.origin);
                Ok(LineOutcome::Work(Work::Ask(request, form)))
            }
            AdminCommand::Ask(request, form) => Ok(LineOutcome::Work(Work::Ask(request, form))),
            AdminCommand::File(command) => Ok(LineOutcome::Work(Work::File(command))),
            AdminCommand::Help => Ok(LineOutcome::Text(answer::HELP)),
            AdminCommand::Rights(uid) => {
                let client = connection.visitor.caller;
                let mut both_may =
                    |need| client.may(need) && self.admin_group.caller(uid, now).may(need);
                Ok(LineOutcome::Text(match (both_may(Need::Trust), both_may(Need::Read)) {
                    (true, _) => "OK full\n",
                    (false, true) => "OK read\n",
                    (false, false) => "OK none\n",
                }))
            }
            AdminCommand::Session => {
                connection.begin_session()?;
                Ok(LineOutcome::Text(answer::SESSION))
            }
            AdminCommand::Auth(said) => {
                self.authenticate(connection, &said, now)?;
                Ok(LineOutcome::Text(AUTHENTICATED))
            }
        }
    }

    fn authenticate(
        &mut self,
        connection: &mut Connection,
        said: &SentToken,
        now: Instant,
    ) -> Result<(), LineError> {
        let Some(token) = &self.token else {
            let text =
                "this daemon has no admin token: access depends on the local user who connects";
            return Err(Refusal::new(Code::Unsupported, text).into());
        };
        let origin = connection.visitor.origin;
        let Origin::Tcp(from) = origin else {
            let text =
                "the unix socket takes no token: access depends on the local user who connects";
            return Err(Refusal::new(Code::Unsupported, text).into());
        };
        if self.failures.is_paused(from.ip(), now) {
            self.audit.wrong_token(self.failures.note(from.ip(), now), &origin, now);
            let text = "too many wrong tokens came from your address: try again in a minute";
            return Err(LineError::Ended(Refusal::new(Code::Denied, text)));
        }
        if token.is(said) {
            return Ok(connection.authenticate()?);
        }
        self.audit.wrong_token(self.failures.note(from.ip(), now), &origin, now);
        Err(LineError::Ended(Refusal::new(Code::Denied, "wrong admin token for this daemon")))
    }
}

fn cut_off() -> Refusal {
    let text = "the last line does not end with a newline and may be truncated, so it was not run";
    Refusal::new(Code::BadRequest, text)
}
