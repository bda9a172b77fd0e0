//! The promise of cuts: the log, and so each takeover, has a state that the writer's directory really had. That state
//! never goes back, and is no older than the last flush.
//!
//! The promise also holds between two turns. It lapses only if cuts are turned off for a service that a fault has kept from
//! being paused since early in its turn. The service overwrites more than a database, so it may never fall back to single files.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use pickbox_raft_core::ids::Index;
use pickbox_store::engine::Event;
use pickbox_supervisor::machine::Time;
use pickbox_types::cuts::CutMode;
use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::services::ServiceRecord;

use super::state::DirectoryState;
use super::timeline::Timeline;
use crate::folder_sim::people::{Shared, lock};
use crate::folder_sim::services::directory;
use crate::folder_sim::services::ledger::Ledger;
use crate::folder_sim::world::World;

const CUT: &str = "judged: a cut";
const PARTS: &str = "judged: a cut in several entries";
const FLUSH: &str = "judged: a flush under cuts";
const TAKEOVER: &str = "judged: a takeover finds a cut";
const LOSSY_TAKEOVER: &str = "judged: that cut is not the last state";
const STOPPED: &str = "excused: cuts are turned off";
pub(super) const KINDS: [&str; 6] = [CUT, PARTS, FLUSH, TAKEOVER, LOSSY_TAKEOVER, STOPPED];

const FLUSH_TIMEOUT_MS: u64 = 20_000;
/// For so long, a fault explains that cuts stop. A partition can delay the report.
const AFTERMATH: Duration = Duration::from_mins(1);
/// A turn that has had cuts for so long keeps them, even if its daemon restarts.
const ESTABLISHED: Duration = Duration::from_mins(2);

struct OpenFlush {
    at: usize,
    /// The life of the daemon there.
    life: u64,
    /// The number of the state when it was asked for.
    state: usize,
    answer: Receiver<Answer>,
}

#[derive(Default)]
pub(in crate::folder_sim::services) struct CutJudge {
    pub(super) timeline: Shared<Timeline>,
    /// The directory in the log.
    logged: DirectoryState,
    /// The lowest number that this state may have.
    oldest: usize,
    is_promised: bool,
    /// The turn that had cuts after the last entry.
    cut_turn: Option<Index>,
    /// Since when.
    cutting_since: Time,
    /// The number of the state at each length of the log that the promise covers.
    moments: BTreeMap<usize, usize>,
    flush: Option<OpenFlush>,
    explained_until: Time,
    /// Whether the writer was put back to an image since the last start. It turns cuts off until it has all files.
    has_old_disk: bool,
}

/// Whether the last entry has a further part of a cut.
fn ends_large_cut(world: &World) -> bool {
    let mut ops = world.log.changes_in(world.log.len() - 1..world.log.len()).flat_map(|it| it.ops);
    ops.any(|op| matches!(op, Op::Cut(part) if part.offset > 0))
}

impl CutJudge {
    /// Whether cuts are on, and the log has one.
    pub(super) fn is_cutting(&self) -> bool {
        self.is_promised && self.cut_turn.is_some()
    }

    pub(super) fn has_sent_all(&self) -> bool {
        *lock(&self.timeline).present() == self.logged
    }

    /// The state that a restore to a length of the log must give, if the promise covers that.
    pub(super) fn state_at(&self, length: usize) -> Option<DirectoryState> {
        self.moments.get(&length).map(|number| lock(&self.timeline).state(*number).clone())
    }

    /// The number of the state that the log has at least.
    pub(super) fn oldest(&self) -> usize {
        self.oldest
    }

    /// The admin lets the service go back, but to no state before this one.
    pub(in crate::folder_sim::services) fn allow_return_to(&mut self, number: usize) {
        self.oldest = number;
    }

    /// A fault keeps the service from being paused, or its files from being read.
    pub(super) fn note_fault(&mut self, now: Time) {
        self.explained_until = now + AFTERMATH;
    }

    /// Nothing is promised until the next cut or start.
    pub(super) fn lapse(&mut self) {
        (self.is_promised, self.flush) = (false, None);
    }

    /// A power cut or a restore has changed the directory on the last host of the service.
    pub(in crate::folder_sim::services) fn note_disk(&self, world: &World, at: usize) {
        lock(&self.timeline).note(&world.hosts[at].fs);
    }

    /// The writer is put back to an image. What that has is no state of the service.
    pub(in crate::folder_sim::services) fn note_image(&mut self) {
        self.has_old_disk = true;
    }

    pub(in crate::folder_sim::services) fn judge_entry(
        &mut self,
        world: &mut World,
    ) -> Result<(), String> {
        let former = std::mem::replace(&mut self.logged, DirectoryState::in_log(&world.log));
        if former != self.logged && (self.is_promised || self.cut_turn.is_some()) {
            let found = lock(&self.timeline).find(&self.logged, self.oldest);
            self.oldest =
                found.map_err(|wrong| format!("entry {} gives {wrong}", world.log.len()))?;
            (self.is_promised, lock(&self.timeline).sent) = (true, self.oldest);
            world.report.tally.note(CUT);
            let is_large = ends_large_cut(world);
            world.report.tally.note_times(PARTS, is_large.into());
            world.tell_timed(&format!("the log has state {}", self.oldest));
        }
        if self.is_promised {
            self.moments.insert(world.log.len(), self.oldest);
        }
        self.judge_mode(world)
    }

    fn judge_mode(&mut self, world: &mut World) -> Result<(), String> {
        let record = world.service_record();
        let cut_turn = record.and_then(ServiceRecord::cut_turn).map(|it| it.token);
        let former = std::mem::replace(&mut self.cut_turn, cut_turn);
        let same = record.and_then(ServiceRecord::unsent).filter(|it| Some(it.token) == former);
        if former != cut_turn && cut_turn.is_some() {
            self.cutting_since = world.now();
        }
        let is_excused = world.now() <= self.explained_until.min(self.cutting_since + ESTABLISHED);
        match same.map(|it| it.cuts) {
            None | Some(CutMode::On) => return Ok(()),
            // The promise goes on.
            Some(CutMode::Off) if self.has_old_disk => return Ok(()),
            Some(CutMode::Off) if is_excused => world.report.tally.note(STOPPED),
            Some(_) => return Err(format!("cuts stop without an excuse: {same:?}")),
        }
        self.lapse();
        Ok(())
    }

    /// Judges the directory on which the service starts, before the ledger takes it up.
    pub(in crate::folder_sim::services) fn judge_start(
        &mut self,
        world: &mut World,
        at: usize,
        ledger: &Ledger,
    ) -> Result<(), String> {
        let (found, mut timeline) =
            (DirectoryState::on_disk(&world.hosts[at].fs), lock(&self.timeline));
        if ledger.excuse().is_none() {
            found.require(timeline.present(), "the service does not find what it left")?;
        }
        if self.is_promised {
            timeline
                .find(&found, self.oldest)
                .map_err(|wrong| format!("the service finds {wrong}"))?;
            if at != ledger.host {
                world.report.tally.note(TAKEOVER);
                world
                    .report
                    .tally
                    .note_times(LOSSY_TAKEOVER, (found != *timeline.present()).into());
            }
        }
        timeline.note(&world.hosts[at].fs);
        // The same host may go on with changes that are not sent yet.
        if found == self.logged || at != ledger.host {
            (self.oldest, self.is_promised, self.flush) = (timeline.now(), true, None);
        }
        drop(timeline);
        self.has_old_disk = false;
        if self.cut_turn.is_none() {
            self.lapse();
        }
        Ok(())
    }

    /// The service runs `pickbox flush`, unless it waits for one.
    pub(super) fn flush(&mut self, world: &mut World, at: usize) -> Result<(), String> {
        if self.flush.is_some() || !self.is_cutting() {
            return Ok(());
        }
        let (state, (sender, answer)) = (lock(&self.timeline).now(), channel());
        world.tell_timed(&format!("host {at}: a flush of state {state}"));
        self.flush = Some(OpenFlush { at, life: world.hosts[at].fs.life(), state, answer });
        let query = Query::Flush { below: directory(), timeout_ms: FLUSH_TIMEOUT_MS };
        let reply = Box::new(move |answer| drop(sender.send(answer)));
        world.hosts[at].give(
            world.now_us,
            Event::Request(Request { query, freshness: Freshness::Fresh, reply }),
        )
    }

    /// Judges the answer to that flush, if it has come.
    pub(in crate::folder_sim::services) fn judge_flush(
        &mut self,
        world: &mut World,
    ) -> Result<(), String> {
        // A daemon that has died may have answered from calls that all failed.
        let Some(flush) = self.flush.take().filter(|it| it.life == world.hosts[it.at].fs.life())
        else {
            return Ok(());
        };
        match flush.answer.try_recv() {
            Err(TryRecvError::Empty) => self.flush = Some(flush),
            Ok(Answer::Flushed(_)) => {
                let found = lock(&self.timeline).find(&self.logged, self.oldest.max(flush.state));
                self.oldest =
                    found.map_err(|wrong| format!("after a flush, the log has {wrong}"))?;
                world.report.tally.note(FLUSH);
            }
            Ok(Answer::Partial(partial))
                if self.is_cutting() && world.now() > self.explained_until =>
            {
                return Err(format!("a flush under cuts leaves files out: {partial:?}"));
            }
            other => world.tell_timed(&format!("the flush ends with {other:?}")),
        }
        Ok(())
    }
}
