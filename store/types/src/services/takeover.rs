//! Finds the moves of a service that nobody has ordered.

use super::{ListedService, Turn, TurnEnd, TurnPhase};
use crate::cuts::CutMode;

/// A service has started on another host, without an order or without its last changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// The turn in which it last ran before.
    pub from: Turn,
    /// The turn in which it has started.
    pub to: Turn,
    /// Why the former host has given it up, if that has said so.
    pub ailment: Option<String>,
    /// The time of the last cut that the new host has. `None` if the former one made no cuts, or the level has no times.
    pub cut_ms: Option<u64>,
}

/// The phase alone cannot tell: it returns to `Starting` whenever the service is down, as after a crash or at a shutdown.
fn may_have_run(turn: &Turn) -> bool {
    match (turn.phase, turn.end) {
        (TurnPhase::Started, _) | (_, Some(TurnEnd::Lost)) => true,
        (TurnPhase::Claimed, _) | (_, Some(TurnEnd::FailedToStart(_))) => false,
        (TurnPhase::Starting, Some(_)) => true,
        (TurnPhase::Starting, None) => turn.crashes > 0,
    }
}

impl ListedService {
    /// The takeovers among its recorded turns, the oldest first.
    #[must_use]
    pub fn takeovers(&self) -> Vec<Takeover> {
        // Supervisors of 0.4.0 report neither a start nor an end.
        let is_silent = !self.record.has_reports();
        let (mut all, mut former, mut has_failed_between) = (Vec::new(), None::<&Turn>, false);
        for turn in &self.record.turns {
            if !is_silent && !may_have_run(turn) {
                has_failed_between = true;
                continue;
            }
            if let Some(from) = former.filter(|it| it.node != turn.node) {
                let ailment = self.details.last_ailment(from).map(str::to_owned);
                let is_ordered = match from.end {
                    Some(TurnEnd::Released) if is_silent => true,
                    Some(TurnEnd::Moved | TurnEnd::Terminated | TurnEnd::Released) => from.is_sent,
                    // `service start` clears `is_sent`, in case the admin has changed the data meanwhile.
                    Some(TurnEnd::Stopped) => true,
                    _ => false,
                };
                if !is_ordered || ailment.is_some() || has_failed_between {
                    let cut_ms = self.last_cut_ms(from);
                    all.push(Takeover { from: from.clone(), to: turn.clone(), ailment, cut_ms });
                }
            }
            (former, has_failed_between) = (Some(turn), false);
        }
        all
    }

    /// A turn without a cut leaves the last one of an earlier turn.
    fn last_cut_ms(&self, turn: &Turn) -> Option<u64> {
        let until_then = self.details.turns.iter().filter(|it| it.token <= turn.token);
        until_then.filter_map(|it| it.last_cut_ms).max().filter(|_| turn.cuts == CutMode::On)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;

    use super::*;
    use crate::services::{ServiceRecord, TurnDetails};

    fn service(turns: &[(&str, TurnEnd, bool)]) -> ListedService {
        let turn = |(&(node, end, is_sent), token): (&(&str, TurnEnd, bool), u64)| Turn {
            node: node.to_owned(),
            token: Index::new(token),
            phase: match end {
                TurnEnd::Moved => TurnPhase::Started,
                _ => TurnPhase::Starting,
            },
            end: Some(end),
            is_sent,
            cuts: CutMode::On,
            ..Turn::default()
        };
        let turns =
            turns.iter().chain([&("z", TurnEnd::Moved, false)]).zip(1..).map(turn).collect();
        let record = ServiceRecord { turns, ..ServiceRecord::default() };
        ListedService { record, ..ListedService::default() }
    }

    #[test]
    fn only_an_ordered_move_with_all_changes_is_no_takeover() {
        use TurnEnd::{Failed, FailedToStart, Lost, Moved, Terminated};
        for (turns, expected) in [
            (&[("a", Moved, true), ("b", Terminated, true)][..], ""),
            (&[("z", Lost, false)], ""),
            (&[("a", Lost, true), ("b", Failed(1), true)], "abbz"),
            (&[("a", Terminated, false)], "az"),
            (&[("a", Lost, false), ("a", Terminated, true)], ""),
            (&[("a", Failed(1), true)], "az"),
            (&[("a", Moved, true), ("b", FailedToStart(1), true)], "az"),
        ] {
            let hosts =
                service(turns).takeovers().into_iter().flat_map(|it| [it.from.node, it.to.node]);
            assert_eq!(hosts.collect::<String>(), expected, "{turns:?}");
        }
    }

    #[test]
    fn a_takeover_has_its_cause_and_the_cut_that_survived() {
        let mut service = service(&[("a", TurnEnd::Lost, false), ("a", TurnEnd::Moved, true)]);
        let details = |token, last_cut_ms, ailment: Option<&str>| TurnDetails {
            token: Index::new(token),
            last_cut_ms,
            ailment: ailment.map(str::to_owned),
        };
        service.details.turns = vec![
            details(1, Some(7), None),
            details(2, None, Some("hung")),
            details(3, Some(9), None),
        ];
        let found = service.takeovers().into_iter().map(|it| (it.cut_ms, it.ailment));
        assert_eq!(found.collect::<Vec<_>>(), [(Some(7), Some("hung".to_owned()))]);
    }
}
