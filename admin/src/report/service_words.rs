//! The state of a service, in words for people.

use std::collections::BTreeSet;
use std::net::IpAddr;

use pickbox_types::cuts::{CutMode, CutTrouble};
use pickbox_types::kept_cuts::PinnedCut;
use pickbox_types::services::{
    HostTrouble, MoveFailure, ServiceRecord, ServiceState, Takeover, Turn, TurnEnd,
};
use pickbox_types::writers::WriterStatus;

use crate::report::doubt::UnknownService;
use crate::report::status::StatusReport;

/// What a table shows in place of the [state](state_word) of a service that is in maintenance.
pub const MAINTENANCE_WORD: &str = "maintenance";

/// The state of the service in a directory, as far as the host of the report knows it; a dash if it has no service.
#[must_use]
pub fn state_word(report: &StatusReport, status: &WriterStatus) -> &'static str {
    let by_lock = if status.is_running { ServiceState::Running } else { ServiceState::Down };
    match status.state.unwrap_or(by_lock) {
        _ if !status.is_service => "-",
        _ if report.doubt_about(status).is_some() => "unknown",
        ServiceState::Adding => "adding",
        ServiceState::Starting => "starting",
        ServiceState::Running => "running",
        ServiceState::Failing => "failing",
        ServiceState::Moving => "moving",
        ServiceState::Stopping => "stopping",
        ServiceState::Stopped => "stopped",
        ServiceState::Restoring => "restoring",
        ServiceState::Down => "down",
        ServiceState::Removed => "removed",
    }
}

/// The line that explains the state `unknown` of the service with this name.
#[must_use]
pub fn unknown_words(name: &str, unknown: &UnknownService) -> String {
    format!("{name} may be down: its state is unknown, because {}\n", unknown.text)
}

/// The standbys, then the hosts that cannot take over, and how far behind each is; `None` if there are none.
#[must_use]
pub fn lag_words(status: &WriterStatus) -> Option<String> {
    let of = |node: &String| match status.lag_ms.get(node) {
        Some(ms) => format!("{node} ({} s behind)", ms / 1_000),
        None => node.clone(),
    };
    let unready = status.lag_ms.iter().filter(|(node, _)| !status.standbys.contains(node));
    let unready = unready.map(|(node, ms)| format!("{node} (not ready, {} s behind)", ms / 1_000));
    status.standbys.iter().map(of).chain(unready).reduce(|all, next| format!("{all}, {next}"))
}

/// Whether a service has cuts, with their pause and lag; `None` if it does not run.
#[must_use]
pub fn cut_words(status: &WriterStatus) -> Option<String> {
    let trouble = status.cuts.as_ref().and_then(|it| it.trouble);
    let is_failing = !matches!(trouble, None | Some(CutTrouble::NoRoom | CutTrouble::Outsider));
    let mode = match status.cut_mode()? {
        _ if !status.is_running => return None,
        CutMode::On if is_failing => "failing, so the standbys stay at the last one",
        CutMode::On => "on",
        CutMode::Off => "off, so files are sent one by one",
        CutMode::Failed => "failed, so files are sent one by one",
    };
    let pause = status.cuts.as_ref().filter(|it| it.pauses > 0).map(|it| {
        let [median, longest] =
            [it.median_pause_us, it.longest_pause_us].map(|us| us.div_ceil(1_000));
        format!("; median pause {median} ms, longest {longest} ms")
    });
    let lag = status.unsent_ms.map(|ms| format!("; lag {}.{} s", ms / 1_000, ms % 1_000 / 100));
    Some([mode.to_owned()].into_iter().chain(pause).chain(lag).collect())
}

/// Why a cut is pinned. It follows "the service has".
#[must_use]
pub fn mass_change_words(pin: &PinnedCut) -> String {
    if pin.lacks_room {
        format!(
            "overwritten or deleted {} or more files, whose old versions do not fit the history",
            pin.files
        )
    } else {
        format!("deleted {} or more files", pin.files)
    }
}

/// How a turn went. It completes a sentence whose subject is the service.
#[must_use]
pub fn turn_words(turn: &Turn) -> String {
    let crashes = match turn.crashes {
        0 => None,
        1 => Some("crashed once".to_owned()),
        count => Some(format!("crashed {count} times")),
    };
    let end = turn.end.map(|end| match end {
        TurnEnd::Moved => "was moved".to_owned(),
        TurnEnd::Stopped => "was stopped".to_owned(),
        TurnEnd::Terminated | TurnEnd::Released => "was handed over".to_owned(),
        TurnEnd::Exited => "exited".to_owned(),
        TurnEnd::Failed(0) => "exited just after its start".to_owned(),
        TurnEnd::Failed(code) => format!("failed with exit code {code}"),
        TurnEnd::FailedToStart(code) => format!("failed to start, with exit code {code}"),
        TurnEnd::Lost => "ended because the host or its supervisor stopped answering".to_owned(),
    });
    crashes.into_iter().chain(end).collect::<Vec<_>>().join(" and ")
}

/// A takeover in a few words.
#[must_use]
pub fn takeover_headline(service: &str, takeover: &Takeover) -> String {
    format!("{service} moved from {} to {}", takeover.from.node, takeover.to.node)
}

/// Why a service was taken over.
#[must_use]
pub fn takeover_cause(Takeover { from, ailment, .. }: &Takeover) -> String {
    let former = &from.node;
    match (from.end, ailment) {
        (Some(TurnEnd::Lost), _) => format!(
            "{former} stopped answering: the host, its network, its daemon or its supervisor failed, or most hosts \
             were shut down"
        ),
        (Some(TurnEnd::Failed(_) | TurnEnd::FailedToStart(_)), Some(text)) => {
            format!("on {former} it {}, and that host reported: \"{text}\"", turn_words(from))
        }
        (_, Some(text)) => format!("{former} gave the service up, and reported: \"{text}\""),
        _ => format!("on {former} it {}", turn_words(from)),
    }
}

/// A takeover in three sentences: what happened, why, and what is missing. `time` writes a moment.
#[must_use]
pub fn takeover_words(
    service: &str,
    takeover: &Takeover,
    time: impl Fn(u64) -> String,
) -> [String; 3] {
    let Takeover { from, to, cut_ms, .. } = takeover;
    let (former, present) = (&from.node, &to.node);
    let survived = match (from.cuts, cut_ms) {
        (CutMode::On, Some(ms)) => format!("the data of the cut of {}", time(*ms)),
        (CutMode::On, None) => format!("the data of the last cut from {former}"),
        _ => format!("the files as far as {former} had sent them"),
    };
    let data = if from.is_sent {
        format!("No writes are missing: {former} had sent all of them.")
    } else {
        format!(
            "{present} has {survived}, and lacks any later writes. {former} sets those aside when it is back, in \
             discarded/writer in its work directory; `pickbox status` then shows how to get them."
        )
    };
    let event = format!(
        "{present} took over the service {service} from {former} at {}.",
        time(to.began_ms)
    );
    [event, format!("Cause: {}.", takeover_cause(takeover)), data]
}

/// What is wrong with a service on a host.
#[must_use]
pub fn trouble_words(trouble: HostTrouble) -> &'static str {
    match trouble {
        HostTrouble::NoUnit => "the unit is missing, masked or invalid there",
        HostTrouble::NoProgram => "the program is missing there",
        HostTrouble::NoAccount => "the service's account is missing there",
        HostTrouble::NotReady => "the directory cannot be brought up to date there",
        HostTrouble::FailedToStart => "the last start there failed",
        HostTrouble::LeftBehind => "it has not caught up since it ran the service",
        HostTrouble::Replaced => "the service has not run there since the host was replaced",
    }
}

/// Why the latest move of a service failed, and what to do. `None` if it did not fail.
#[must_use]
pub fn failed_move_words(record: &ServiceRecord) -> Option<String> {
    let failure = record.move_failure?;
    // The record blames the destination whenever the next turn began elsewhere, also if it never got its chance.
    if failure == MoveFailure::NotTaken
        && let [.., former, _] = record.turns.as_slice()
        && former.end.is_some_and(|end| {
            !matches!(end, TurnEnd::Moved | TurnEnd::Released | TurnEnd::Terminated)
        })
    {
        let host = &former.node;
        return Some(if former.end == Some(TurnEnd::Lost) {
            format!(
                "{host} lost the lock before it had handed the service over: that host, its daemon or its supervisor \
                 did not answer in time. Read their messages there, and try again"
            )
        } else {
            format!(
                "on {host} it {} before the move was done. Read the messages of `pickbox own` there, and try again",
                turn_words(former)
            )
        });
    }
    Some(move_failure_words(failure).to_owned())
}

fn move_failure_words(failure: MoveFailure) -> &'static str {
    match failure {
        MoveFailure::Held => {
            "some of its changes are held or unreadable. Approve or reject what `pickbox held` lists, and try again"
        }
        MoveFailure::Open => {
            "another program has some of its files open for writing. Stop that program, and try again"
        }
        MoveFailure::Unsent => {
            "its changes could not be sent. Try again when `pickbox flush` succeeds there"
        }
        MoveFailure::NotTaken => {
            "the destination did not take it. Read the messages of `pickbox own` there"
        }
    }
}

/// The addresses of a service on one host, as the object of a sentence.
#[must_use]
pub fn addresses_words(addresses: &BTreeSet<IpAddr>) -> String {
    let all: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    if all.is_empty() { "no address".to_owned() } else { all.join(" and ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(end: TurnEnd) -> String {
        let turn = |end| Turn { node: "web1".to_owned(), end, ..Turn::default() };
        let record = ServiceRecord {
            move_failure: Some(MoveFailure::NotTaken),
            turns: vec![turn(Some(end)), turn(None)],
            ..ServiceRecord::default()
        };
        failed_move_words(&record).unwrap()
    }

    #[test]
    fn a_takeover_after_a_failure_names_the_unit() {
        let from =
            Turn { node: "web2".to_owned(), end: Some(TurnEnd::Failed(1)), ..Turn::default() };
        let ailment = Some("nginx.service has failed".to_owned());
        let takeover = Takeover { from, to: Turn::default(), ailment, cut_ms: None };
        assert_eq!(
            takeover_cause(&takeover),
            "on web2 it failed with exit code 1, and that host reported: \"nginx.service has failed\""
        );
    }

    #[test]
    fn a_move_blames_its_destination_only_if_the_service_was_handed_over() {
        assert!(after(TurnEnd::Moved).starts_with("the destination did not take it"));
        assert!(after(TurnEnd::Released).starts_with("the destination did not take it"));
        assert!(after(TurnEnd::Lost).starts_with("web1 lost the lock"));
        assert!(after(TurnEnd::Failed(3)).starts_with("on web1 it failed with exit code 3"));
    }
}
