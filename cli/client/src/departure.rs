//! Brings the last changes of a host into the cluster, before that host leaves for good.

use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_support::clock;
use pickbox_types::level::Level;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::problem_kind::ProblemKind;

use crate::StatusPoll;
use crate::ask::{PATIENCE, ask_within, ok_of};
use crate::progress::with_progress;

/// The timeouts of the attempts. The first is short, since a paused host can only show that it has nothing to send.
const ATTEMPTS: [Duration; 3] =
    [Duration::from_secs(5), Duration::from_secs(15), Duration::from_secs(40)];
/// A host that is connected counts as dead after so long without an answer. A busy one misses single requests.
const SILENCE: Duration = Duration::from_secs(10);

/// Why the cluster may lack changes of a host.
#[derive(Debug)]
pub enum FetchError {
    /// The host has changes that it cannot send. The text says which, or why.
    Unsent(String),
    /// The daemon of the command could not be asked.
    Failed(CliError),
}

impl From<CliError> for FetchError {
    fn from(error: CliError) -> Self {
        Self::Failed(error)
    }
}

/// How to learn that a host has sent everything.
#[derive(Debug, PartialEq, Eq)]
enum Inquiry {
    /// It is dead, or is a witness, or is no member.
    Nobody,
    /// It is connected, but hangs.
    Silent,
    /// It has changes that no flush would send, and this problem says what to do with them.
    SetAside(String),
    Flush,
    /// One of the two daemons is too old to pass a flush on, so the status has to tell.
    Watch,
}

/// Returns when the cluster has all changes of a host, or at once if that host is dead.
///
/// # Errors
/// If the host answers, and has changes that it does not send within a minute.
pub fn fetch_changes(target: &Target, node: &str) -> Result<(), FetchError> {
    let (mut delay, mut had_pending) = (String::new(), false);
    for timeout in ATTEMPTS {
        let report = report_with_answer(target, node)?;
        let result = match inquiry(host(&report, &report.node_id), host(&report, node)) {
            Inquiry::Nobody | Inquiry::Silent if had_pending => {
                let why = "it has stopped answering while changes were pending";
                return Err(FetchError::Unsent(why.to_owned()));
            }
            Inquiry::Nobody => return Ok(()),
            Inquiry::Silent => {
                say(format_args!(
                    "Warning: {node} does not answer. Changes that it has not sent stay on its disk only."
                ));
                return Ok(());
            }
            Inquiry::SetAside(problem) => return Err(FetchError::Unsent(problem)),
            Inquiry::Flush => with_progress(target, || flush(target, node, timeout)),
            Inquiry::Watch => with_progress(target, || watch(target, node, timeout)),
        };
        let (code, text) = match result {
            Ok(()) => return Ok(()),
            Err(CliError::Refused { code, text }) => (code, text),
            Err(error) => return Err(error.into()),
        };
        let vitals = host(&report, node).and_then(|it| it.vitals.as_ref());
        had_pending = vitals.is_some_and(|it| it.pending > 0);
        match code {
            Code::TimedOut if vitals.is_some_and(NodeStatus::is_paused) => {
                return Err(FetchError::Unsent(text));
            }
            Code::Partial => return Err(FetchError::Unsent(text)),
            // `Blocked` comes at once, and need not last: only one flush fails for a change that was set aside.
            Code::TimedOut | Code::Unreachable | Code::Busy | Code::Blocked => delay = text,
            _ => return Err(CliError::Refused { code, text }.into()),
        }
    }
    Err(FetchError::Unsent(delay))
}

fn host<'a>(report: &'a StatusReport, node: &str) -> Option<&'a NodeReport> {
    report.nodes.iter().find(|it| it.node_id == node)
}

/// A status in which a host has answered since this call or is offline, unless that takes too long. The daemon keeps
/// answers for a moment, and the admin may just have solved a problem there.
fn report_with_answer(target: &Target, node: &str) -> Result<StatusReport, CliError> {
    let began = clock::now();
    let mut poll = StatusPoll::new(target, Some(began + SILENCE));
    loop {
        let waited = clock::now().duration_since(began);
        let report = poll.next_report()?;
        let is_known = |host: &NodeReport| match host.reached {
            Reached::Yes => host.heard_ms_ago.is_none_or(|ms| Duration::from_millis(ms) <= waited),
            reached => reached != Reached::Silent,
        };
        if poll.is_late() || host(&report, node).is_none_or(is_known) {
            return Ok(report);
        }
    }
}

fn inquiry(own: Option<&NodeReport>, leaving: Option<&NodeReport>) -> Inquiry {
    let vitals = match leaving {
        Some(NodeReport { reached: Reached::Yes, vitals: Some(vitals), .. }) => vitals,
        None | Some(NodeReport { reached: Reached::No, .. }) => return Inquiry::Nobody,
        Some(_) => return Inquiry::Silent,
    };
    // These are the lost writes of a service, for example. The problem would leave the status with the host.
    if let Some(alarm) = vitals.alarms().into_iter().find(|it| it.kind == ProblemKind::SetAside) {
        return Inquiry::SetAside(alarm.text);
    }
    let own = own.and_then(|it| it.vitals.as_ref());
    // The level only identifies a release that has the request.
    let knows_request = |it: &NodeStatus| it.rules.newest >= Level::SAFETY;
    if knows_request(vitals) && own.is_some_and(knows_request) {
        Inquiry::Flush
    } else {
        Inquiry::Watch
    }
}

fn flush(target: &Target, node: &str, timeout: Duration) -> Result<(), CliError> {
    let line = format!("FLUSH_HOST {node} timeout {}", timeout.as_secs());
    ok_of(&ask_within(target, &line, timeout + PATIENCE)?).map(drop)
}

/// Waits until a host reports that nothing is pending, and fails as a flush does.
fn watch(target: &Target, node: &str, timeout: Duration) -> Result<(), CliError> {
    let mut poll = StatusPoll::new(target, Some(clock::now() + timeout));
    loop {
        let report = poll.next_report()?;
        let answer = host(&report, node).filter(|it| it.reached == Reached::Yes);
        let (code, text) = match answer.and_then(|it| it.vitals.as_ref()) {
            None => (Code::Unreachable, "it does not answer".to_owned()),
            Some(vitals) if vitals.pending == 0 => return Ok(()),
            Some(_) if !poll.is_late() => continue,
            Some(NodeStatus { pending, .. }) => (
                Code::TimedOut,
                format!("{pending} changes are pending; `pickbox status` shows why"),
            ),
        };
        return Err(CliError::Refused { code, text });
    }
}

#[cfg(test)]
mod tests {
    use pickbox_admin::status::MemberRole;
    use pickbox_types::alarm::Alarm;
    use pickbox_types::node_status::Rules;

    use super::*;

    fn node(name: &str, reached: Reached, newest: Level) -> NodeReport {
        let rules = Rules { level: Level::UPKEEP, newest };
        NodeReport {
            node_id: name.to_owned(),
            reached,
            leads: false,
            member: MemberRole::Voter,
            behind: None,
            heard_ms_ago: None,
            vitals: Some(NodeStatus { rules, ..NodeStatus::default() }),
        }
    }

    fn inquiry_of(own: Level, leaving: &NodeReport) -> Inquiry {
        inquiry(Some(&node("web1", Reached::Yes, own)), Some(leaving))
    }

    #[test]
    fn a_flush_is_passed_on_only_between_daemons_that_know_it() {
        let (new, old) = (Level::SAFETY, Level::UPKEEP);
        assert_eq!(inquiry_of(new, &node("web2", Reached::Yes, new)), Inquiry::Flush);
        assert_eq!(inquiry_of(new, &node("web2", Reached::Yes, old)), Inquiry::Watch);
        assert_eq!(inquiry_of(old, &node("web2", Reached::Yes, new)), Inquiry::Watch);
    }

    #[test]
    fn changes_that_were_set_aside_keep_only_a_host_that_answers() {
        let with_alarm = |reached| {
            let mut leaving = node("web2", reached, Level::SAFETY);
            let alarm = Alarm::new(ProblemKind::SetAside, "export them");
            leaving.vitals = leaving.vitals.map(|it| it.with_alarms(vec![alarm]));
            inquiry_of(Level::SAFETY, &leaving)
        };
        assert_eq!(with_alarm(Reached::Yes), Inquiry::SetAside("export them".to_owned()));
        assert_eq!(with_alarm(Reached::Silent), Inquiry::Silent);
        assert_eq!(with_alarm(Reached::No), Inquiry::Nobody);
    }
}
