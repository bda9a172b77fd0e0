//! Gives each [`TakeoverBar`] the facts about its turn, and makes its requests.

use std::collections::BTreeMap;

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Query};
use pickbox_types::services::{HostTrouble, ServiceAction, ServiceChange, ServiceRecord, Turn};

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::engine::takeover_bar::{BarRequest, HostMark, TakeoverBar, TurnSight, TurnStage};

/// The timeout of one flush.
const FLUSH_MS: u64 = 60_000;

/// The bars of this host's turns, by their tokens.
#[derive(Debug, Default)]
pub(super) struct TakeoverBars(BTreeMap<Index, BarInUse>);

#[derive(Debug, Default)]
struct BarInUse {
    bar: TakeoverBar,
    /// Where the answer to its request will be.
    answer: Option<Receiver<Answer>>,
}

/// The last turn of a service, which is this host's.
struct OwnTurn {
    token: Index,
    directory: RelPath,
    sight: TurnSight,
}

impl Engine {
    /// Takes the next step for each bar.
    pub(super) fn takeover_bars_tick(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        // The bars of turns that are no longer listed are dropped.
        let mut former = std::mem::take(&mut self.takeover_bars.0);
        for OwnTurn { token, directory, sight } in self.own_turns().collect::<Vec<_>>() {
            let BarInUse { mut bar, mut answer } = former.remove(&token).unwrap_or_default();
            match answer.as_ref().map(Receiver::try_recv) {
                None | Some(Err(TryRecvError::Empty)) => {}
                Some(result) => {
                    answer = None;
                    bar.take_answer(&result.unwrap_or(Answer::Unknown), now_ms);
                }
            }
            if let Some(request) = bar.step(sight, now_ms) {
                answer = Some(self.ask_as_client(query_for(request, directory))?);
            }
            self.takeover_bars.0.insert(token, BarInUse { bar, answer });
        }
        Ok(())
    }

    /// The time when the next tick is needed.
    pub(super) fn takeover_bars_deadline(&self) -> Option<u64> {
        self.next_tick(self.own_turns().any(|turn| turn.sight.needs_attention()))
    }

    fn own_turns(&self) -> impl Iterator<Item = OwnTurn> {
        // The turns in a log that is still being replayed may be long over.
        let records = self.index.services().all().iter().filter(|_| self.is_live());
        records.filter(|record| self.writers.is_own(&record.directory)).filter_map(|record| {
            let turn = record.turns.last()?;
            // A report would add this host to those that have the service. One that was removed from the service would
            // then pass for a standby again, so a writer that is not listed has no bar.
            let mark = match record.hosts.get(&turn.node)? {
                None => HostMark::Clear,
                Some(HostTrouble::LeftBehind) => HostMark::Barred,
                Some(_) => HostMark::OtherTrouble,
            };
            let sight = TurnSight {
                stage: stage_of(record, turn),
                mark,
                is_paused: self.cluster.pause.is_on(),
                cuts: self.cuts.health(&record.directory, self.clock.now_ms),
            };
            Some(OwnTurn { token: turn.token, directory: record.directory.clone(), sight })
        })
    }
}

fn stage_of(record: &ServiceRecord, turn: &Turn) -> TurnStage {
    match turn.end {
        _ if turn.is_sent => TurnStage::Sent,
        None => TurnStage::Running,
        Some(_) if record.order.bar().is_some() => TurnStage::Stopped,
        Some(_) => TurnStage::Vacant,
    }
}

fn query_for(request: BarRequest, directory: RelPath) -> Query {
    let trouble = match request {
        BarRequest::Flush => return Query::Flush { below: directory, timeout_ms: FLUSH_MS },
        BarRequest::Raise => Some(HostTrouble::LeftBehind),
        BarRequest::Lower => None,
    };
    // `Stand` sets this host's trouble in the record; `name: None` leaves the name of the service alone.
    let action = ServiceAction::Stand { name: None, trouble };
    Query::ChangeService(ServiceChange { directory, action })
}
