//! The request `SERVICE`: lists and changes the records of the services, and carries the messages about their pauses.

use std::time::Duration;

use pickbox_types::cuts::PAUSE_MAX_MS_ENDED;
use pickbox_types::cuts::open::PauseReport;
use pickbox_types::requests::Freshness;
use pickbox_types::services::Notice;
use pickbox_types::services::{
    Ailment, LostRequest, MAINTENANCE_MAX, MaintenanceStep, SERVICE_NAME_BYTES_MAX, SERVICES_MAX,
    ServiceAction, ServiceChange, ServiceRefusal, is_service_name,
};

use crate::protocol::arguments::split_word;
use crate::protocol::node::Request;
use crate::protocol::refusal::{Code, Refusal, bad};
use crate::protocol::rules;

/// So many open files fit into the line of a `SERVICE PAUSE`.
pub const OPEN_INODES_MAX: usize = 32_000;
/// How long its answer may take. The last cut of a service that has ended has no other limit.
pub const PAUSE_ANSWER_MAX: Duration = Duration::from_millis(PAUSE_MAX_MS_ENDED);

/// Parses what follows `SERVICE`.
pub(super) fn parse(text: &[u8]) -> Result<Request, Refusal> {
    let (word, rest) = split_word(text);
    match word.to_ascii_uppercase().as_slice() {
        b"LIST" if rest.is_empty() => Ok(Request::Services(Freshness::Fresh)),
        b"LIST" if rest.eq_ignore_ascii_case(b"local") => Ok(Request::Services(Freshness::Local)),
        b"CHANGE" => parse_change(rest).map(Request::ChangeService),
        b"LOST" => serde_json::from_slice(rest)
            .map(Request::Lost)
            .map_err(|error| bad(format!("the request about lost writes is invalid: {error}"))),
        b"PAUSE" => serde_json::from_slice(rest)
            .map(Request::PauseService)
            .map_err(|error| bad(format!("the message about the pause is invalid: {error}"))),
        _ => Err(bad(
            "usage: SERVICE LIST [local], SERVICE CHANGE {json}, SERVICE LOST {json} or SERVICE PAUSE {json}",
        )),
    }
}

fn parse_change(json: &[u8]) -> Result<ServiceChange, Refusal> {
    let change: ServiceChange = serde_json::from_slice(json)
        .map_err(|error| bad(format!("the change of the service is invalid: {error}")))?;
    match &change.action {
        ServiceAction::Add(name) | ServiceAction::Stand { name: Some(name), .. }
            if !is_service_name(name) =>
        {
            Err(refusal(ServiceRefusal::BadName))
        }
        ServiceAction::Move(node) | ServiceAction::Forget(node)
            if node.len() > SERVICE_NAME_BYTES_MAX =>
        {
            Err(refusal(ServiceRefusal::NoSuchNode))
        }
        ServiceAction::Notice(Some(it)) if *it != Notice::new(&it.text, it.is_bar) => {
            Err(bad("the notice is too long, or has a control character"))
        }
        ServiceAction::Condition(it)
            if it
                .ailment
                .as_ref()
                .is_some_and(|it| *it != Ailment::new(&it.text, it.is_failure)) =>
        {
            Err(bad("the ailment is too long, or has a control character"))
        }
        ServiceAction::Define(parts)
            if parts.flags().any(|(_, it)| it.contains(char::is_control)) =>
        {
            Err(bad("a part of the service has a control character"))
        }
        ServiceAction::Maintain(MaintenanceStep::Begin(length_ms))
            if Duration::from_millis(*length_ms) > MAINTENANCE_MAX =>
        {
            Err(bad(format!("maintenance lasts at most {} s", MAINTENANCE_MAX.as_secs())))
        }
        ServiceAction::Settings(it)
            if it.trees.keys().any(|path| path.contains(char::is_control)) =>
        {
            Err(bad("a path of the settings has a control character"))
        }
        ServiceAction::Attributes(_) => {
            Err(bad("only the daemon reports the attributes of a service"))
        }
        ServiceAction::FallBack(Some(_)) => {
            Err(bad("only the daemon chooses the cut to which a service returns"))
        }
        _ => Ok(change),
    }
}

/// The request line that lists the services.
#[must_use]
pub fn list_line(freshness: Freshness) -> &'static str {
    match freshness {
        Freshness::Fresh => "SERVICE LIST",
        Freshness::Local => "SERVICE LIST local",
    }
}

/// The request line for a change.
#[must_use]
pub fn line(change: &ServiceChange) -> String {
    // Encoding plain values does not fail.
    format!("SERVICE CHANGE {}", serde_json::to_string(change).unwrap_or_default())
}

/// The request line about the writes that a takeover has left on a node.
#[must_use]
pub fn lost_line(request: &LostRequest) -> String {
    format!("SERVICE LOST {}", serde_json::to_string(request).unwrap_or_default())
}

/// The request line for a step of a pause.
pub(crate) fn pause_line(report: &PauseReport) -> String {
    format!("SERVICE PAUSE {}", serde_json::to_string(report).unwrap_or_default())
}

/// Why a service was not changed.
pub(crate) fn refusal(reason: ServiceRefusal) -> Refusal {
    let (code, text) = match reason {
        ServiceRefusal::Rule(reason) => return rules::refusal(reason),
        ServiceRefusal::BadName => {
            return bad(format!(
                "the name of a service is that of its unit, with 1 to {SERVICE_NAME_BYTES_MAX} letters, digits and the \
                 characters :-_.@"
            ));
        }
        ServiceRefusal::TooMany => {
            let text = format!(
                "a folder can have at most {SERVICES_MAX} services: remove one, or use another folder"
            );
            return Refusal::new(Code::TooLarge, text);
        }
        ServiceRefusal::NeedsUpgrade => (
            Code::Blocked,
            "the cluster still uses the format of an earlier version, which lacks this: upgrade all hosts, then \
             run `pickbox finish-upgrade`",
        ),
        ServiceRefusal::NoSuchService => (
            Code::NotFound,
            "no service has this directory: `pickbox service list` shows the services",
        ),
        ServiceRefusal::NameTaken => (
            Code::Conflict,
            "another service has this name or this directory: `pickbox service list` shows it",
        ),
        ServiceRefusal::NoSuchNode => {
            (Code::NotFound, "no host has this name: `pickbox member list` shows the names")
        }
        ServiceRefusal::Adding => (
            Code::Blocked,
            "the data of the service is not complete yet: let `pickbox service add` finish on its first host, or run \
             it again there",
        ),
        ServiceRefusal::Stopped => {
            (Code::Blocked, "the service is stopped: run `pickbox service start NAME` first")
        }
        ServiceRefusal::Restoring => (
            Code::Blocked,
            "a restore of the service's directory has not finished: let it finish, or run it again. `pickbox status` \
             shows how to take it back",
        ),
        ServiceRefusal::NotStopped => {
            (Code::Blocked, "the service is not stopped: run `pickbox service stop NAME` first")
        }
        ServiceRefusal::NotRunning => (
            Code::Blocked,
            "the service is moving, or no host runs it: try again when `pickbox service list` shows it on a host",
        ),
        ServiceRefusal::CutOutdated => (
            Code::Blocked,
            "the service was not returned to an earlier cut, because its state has changed meanwhile: check \
             `pickbox status`, and run the command again if that still advises it",
        ),
        ServiceRefusal::Removed => (
            Code::Blocked,
            "the service was removed from the cluster: run `pickbox service remove NAME` on its remaining hosts",
        ),
    };
    Refusal::new(code, text)
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use pickbox_types::cuts::open::{IoMode, OpenFile};
    use pickbox_types::cuts::{PauseMessage, PauseStep, WriteAccess};
    use pickbox_types::name::RelPath;

    use super::*;
    use crate::server::limits::LINE_BYTES_MAX;

    #[test]
    fn the_longest_message_about_a_pause_fits_into_a_line() {
        let file = OpenFile { access: WriteAccess::Appends, io: IoMode::Direct };
        let open = (0..=u64::MAX).rev().take(OPEN_INODES_MAX).map(|ino| (ino, file)).collect();
        let directory = RelPath::new(vec!["\"".repeat(250); 16].join("/").as_str()).unwrap();
        let step = |open| PauseStep::Paused { number: u64::MAX, open };
        let message = PauseReport::new((directory, Index::new(7)), &open, step);
        let line = pause_line(&message);
        assert!(line.len() <= LINE_BYTES_MAX);
        assert_eq!(parse(split_word(line.as_bytes()).1).unwrap(), Request::PauseService(message));
    }

    /// An upgrade leaves the supervisor running, and so does the way back.
    #[test]
    fn reports_and_the_messages_of_version_0_5_are_read_as_each_other() {
        let turn = (RelPath::new("app").unwrap(), Index::new(7));
        let open = [(3, OpenFile { access: WriteAccess::Writes, io: IoMode::Direct })].into();
        let report =
            PauseReport::new(turn, &open, |open| PauseStep::Ready { open, pause_max_ms: 5 });
        let message: PauseMessage = serde_json::from_value(serde_json::json!(report)).unwrap();
        assert_eq!(message, report.message);
        let read: PauseReport = serde_json::from_value(serde_json::json!(message)).unwrap();
        assert_eq!(read, message.into());
    }
}
