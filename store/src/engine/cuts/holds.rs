//! Finds the changes of a cut that would be held without cuts. They pass, and [`CutGuard`] has the cut before them pinned.

use std::collections::BTreeMap;

use crossbeam_channel::{Receiver, TryRecvError};
use pickbox_raft_core::ids::Index;
use pickbox_types::brake::{BrakeRule, DisplacedVersion};
use pickbox_types::breaker::HoldRule;
use pickbox_types::files::{self, FileQuery};
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::kept_cuts::{
    Arrival, ArrivalSource, CutChanges, CutGuard, FileContent, GoneFile, GuardTerms, MassChange,
    ServiceKey,
};
use pickbox_types::name::RelPath;
use pickbox_types::op::Op;
use pickbox_types::past::PastQuery;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::requests::{Answer, Query};
use pickbox_types::snapshots::SnapshotChange;
use pickbox_types::stat::Kind;
use pickbox_types::thinning::YOUNG_MS;

use super::draft::CutDraft;
use super::sealed::{CutContent, SealedCut};
use super::service::Phase;
use super::step::Step;
use crate::engine::clock::TICK_MS;
use crate::engine::deletions::exemptions::{is_in_snapshot, is_never_held, is_packed_on_disk};
use crate::engine::fatal::Fatal;

/// A file is rewritten as a routine if its path has lost so many versions within a day.
const ROUTINE_VERSIONS: usize = 3;
/// The pause before a pin is requested again.
const PIN_AGAIN_MS: u64 = 2_000;

/// A pin that was decided between two cuts, and that the log does not have yet.
#[derive(Debug)]
struct LatePin {
    change: MassChange,
    /// Where the answer to its request will be, while that is under way.
    answer: Option<Receiver<Answer>>,
    /// The earliest time of the next request.
    due_ms: u64,
}

/// The counts of one service.
#[derive(Debug, Default)]
struct ServiceGuards {
    /// Those of the cuts that have taken effect.
    committed: CutGuard,
    /// The same with the cut that is on its way, and the entry after which that was weighed.
    sending: Option<(CutGuard, Index)>,
    late_pin: Option<LatePin>,
}

/// The counts of the services whose cuts this node has taken.
#[derive(Debug, Default)]
pub(super) struct CutHolds(BTreeMap<RelPath, ServiceGuards>);

impl CutHolds {
    /// The cut of a service that was weighed last has taken effect at the last entry of `index`. Only now does it count.
    pub(super) fn committed(&mut self, directory: &RelPath, index: &crate::index::IndexDb) {
        if let Some(guards) = self.0.get_mut(directory)
            && let Some((guard, weighed)) = guards.sending.take()
        {
            // A content that stays unknown makes up for no deletion.
            let content_at = |path: &RelPath| FileContent::of(&index.record_at(path).ok()??.body);
            guards.committed = guard;
            guards.committed.committed(weighed, index.position().index, content_at);
        }
    }

    /// When [`Step::review_holds`] is due.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        let due = |it: &ServiceGuards| {
            it.late_pin.as_ref().map(|pin| pin.due_ms).or(it.committed.review_ms())
        };
        self.0.values().filter_map(due).min().map(|due_ms| due_ms.max(now_ms + TICK_MS))
    }
}

/// For each path that the steps so far have renamed to or vacated, where its item is in the log's tree.
#[derive(Default)]
struct StepOrigins(BTreeMap<RelPath, Option<RelPath>>);

impl StepOrigins {
    fn of(&self, path: &RelPath) -> Option<RelPath> {
        let mut upwards = std::iter::successors(Some(path.clone()), |it| Some(it.split()?.0));
        match upwards.find_map(|it| self.0.get_key_value(&it)) {
            Some((top, origin)) => path.rebased(top, origin.as_ref()?),
            None => Some(path.clone()),
        }
    }

    fn follow(&mut self, step: &files::Step<CutContent>) {
        match step {
            files::Step::Rename(from, to) => {
                self.0.extend([(to.clone(), self.of(from)), (from.clone(), None)]);
            }
            files::Step::Remove(path) => _ = self.0.insert(path.clone(), None),
            _ => {}
        }
    }
}

impl Step<'_> {
    /// Gives a cut the operation that keeps or pins an earlier one, if it needs that. The index has the tree before it.
    pub(super) fn weigh_cut(&mut self, cut: &mut SealedCut, draft: &CutDraft) -> Result<(), Fatal> {
        let terms = self.view.guard_terms();
        let changes = CutChanges {
            arrived: self.arrivals(cut)?,
            left_directories: self.left_directories(draft)?,
            ..self.counted_losses(cut, terms)?
        };
        let all = &mut self.cuts.holds.0;
        all.retain(|directory, _| self.view.index().services().at(directory).is_some());
        let guards = all.entry(cut.directory.clone()).or_default();
        let (guard, _) = guards.sending.insert((guards.committed.clone(), terms.last));
        let change = guard.weigh(
            ServiceKey::of(&cut.directory),
            &changes,
            terms,
            self.view.index().snapshots().cuts(),
        );
        if let Some(SnapshotChange::PinCut(mass)) = &change {
            log_pin(&cut.directory, mass);
        }
        cut.companions.extend(change.map(Op::Snapshot));
        Ok(())
    }

    /// Decides on the mass deletions that have waited for new files in vain. There may be no further cut, and the turn
    /// may be over.
    pub(super) fn review_holds(&mut self) {
        let mut all = std::mem::take(&mut self.cuts.holds.0);
        for (directory, guards) in &mut all {
            // A cut on its way may bring the new files, or the pin.
            let phase = self.cuts.services.get(directory).and_then(|it| it.phase());
            let is_sending = matches!(phase, Some(Phase::Sending));
            // So may the next one, which takes long on a slow disk. But cuts can also keep failing.
            let awaits_cut = self.cuts.unsent_since_ms(directory).is_some()
                && !guards.committed.is_out_of_time(self.now_ms);
            if guards.committed.review_ms().is_some_and(|due_ms| due_ms <= self.now_ms)
                && !is_sending
                && !awaits_cut
                && guards.late_pin.is_none()
                && let Some(change) = guards.committed.review(
                    ServiceKey::of(directory),
                    self.view.guard_terms(),
                    self.view.index().snapshots().cuts(),
                )
            {
                log_pin(directory, &change);
                guards.late_pin = Some(LatePin { change, answer: None, due_ms: self.now_ms });
            }
            guards.late_pin = guards.late_pin.take().and_then(|pin| self.request_pin(pin));
        }
        self.cuts.holds.0 = all;
    }

    /// Takes the next step of a pin. Returns it unless the log has decided on it.
    fn request_pin(&mut self, pin: LatePin) -> Option<LatePin> {
        match pin.answer.as_ref().map(Receiver::try_recv) {
            Some(Ok(Answer::File(_))) => None,
            Some(Err(TryRecvError::Empty)) => Some(pin),
            Some(_) => Some(LatePin { answer: None, due_ms: self.now_ms + PIN_AGAIN_MS, ..pin }),
            None if self.now_ms < pin.due_ms => Some(pin),
            None => {
                let query = PastQuery::ChangeSnapshots(SnapshotChange::PinCut(pin.change));
                let answer = self.ask(Query::File(FileQuery::Past(query)));
                Some(LatePin { answer: Some(answer), ..pin })
            }
        }
    }

    /// The files that a cut writes or renames. One that is renamed twice, to free a name, is one arrival.
    fn arrivals(&self, cut: &SealedCut) -> Result<Vec<Arrival>, Fatal> {
        let mut arrivals = BTreeMap::new();
        let mut origins = StepOrigins::default();
        for step in &cut.steps {
            let arrived = match step {
                files::Step::Put { path, content } => {
                    content_of(content).map(|it| (path, ArrivalSource::Written(it)))
                }
                files::Step::Rename(at, path) => {
                    arrivals.remove(at);
                    let from = origins.of(at);
                    let moved = self.former_file(from.clone())?.zip(from);
                    moved.map(|((file, _), from)| (path, ArrivalSource::Moved { file, from }))
                }
                // A small file that is written again with the same bytes only gets a new time.
                files::Step::Attributes(path, _) if !arrivals.contains_key(path) => self
                    .former_file(origins.of(path))?
                    .and_then(|(_, record)| FileContent::of(&record.body))
                    .map(|it| (path, ArrivalSource::Written(it))),
                _ => None,
            };
            if let Some((path, source)) = arrived {
                let overwrites = self.former_file(origins.of(path))?.is_some();
                arrivals.insert(path, Arrival { path: path.clone(), source, overwrites });
            }
            origins.follow(step);
        }
        Ok(arrivals.into_values().collect())
    }

    /// The directories of the log that a draft lacks, or has as other inodes.
    fn left_directories(&self, draft: &CutDraft) -> Result<Vec<RelPath>, Fatal> {
        let mut left = Vec::new();
        for (path, entry) in &draft.entries {
            if entry.as_ref().is_none_or(|it| it.is_new && it.seen.stat.kind == Kind::Directory)
                && self.view.index().record_at(path)?.is_some_and(|it| it.body == Body::Directory)
            {
                left.push(path.clone());
            }
        }
        Ok(left)
    }

    /// The files that a cut deletes and the versions that it displaces, as far as they count.
    fn counted_losses(&self, cut: &SealedCut, terms: GuardTerms) -> Result<CutChanges, Fatal> {
        let pinned = self
            .view
            .index()
            .snapshots()
            .pinned_cuts(&cut.directory)
            .iter()
            .map(|it| it.index)
            .max();
        let mut changes = CutChanges::default();
        let mut origins = StepOrigins::default();
        for step in &cut.steps {
            let (files::Step::Put { path, .. }
            | files::Step::Remove(path)
            | files::Step::Rename(_, path)) = step
            else {
                continue;
            };
            let former = self.former_file(origins.of(path))?;
            origins.follow(step);
            let Some((file, record)) = former else { continue };
            let made = record.made();
            let is_exempt = match step {
                // The rest of a mass change needs no second pin.
                _ if Some(made) <= pinned || is_never_held(self.view.index(), path, false) => true,
                files::Step::Remove(_) => {
                    terms.deletions == HoldRule::Off || is_packed_on_disk(self.view.folder(), path)
                }
                files::Step::Put { content: CutContent::File(new), .. } => new.is_open,
                _ => false,
            };
            if is_exempt {
                continue;
            }
            if matches!(step, files::Step::Remove(_)) {
                changes.deleted.push(GoneFile { file, path: path.clone(), made });
            }
            if let Body::File { size: size @ 1.., .. } = record.body
                && terms.overwrites != BrakeRule::Off
                && !is_in_snapshot(self.view.index(), DisplacedVersion { made, size })
                && !self.is_rewritten_as_routine(path)?
            {
                changes.displaced.push(DisplacedVersion { made, size });
            }
        }
        Ok(changes)
    }

    /// The file or symlink at a path of the log's tree.
    fn former_file(&self, path: Option<RelPath>) -> Result<Option<(FileId, Record)>, Fatal> {
        let Some(path) = path else { return Ok(None) };
        let Some(file) = self.view.index().resolve(&path)? else { return Ok(None) };
        Ok(self
            .view
            .index()
            .record(file)?
            .filter(|it| it.body != Body::Directory)
            .map(|it| (file, it)))
    }

    fn is_rewritten_as_routine(&self, path: &RelPath) -> Result<bool, Fatal> {
        let rows =
            self.view.index().newest_history(&HistoryFilter::Path(path), ROUTINE_VERSIONS)?;
        let since_ms = self.view.wall_ms().saturating_sub(YOUNG_MS);
        Ok(rows.get(ROUTINE_VERSIONS - 1).is_some_and(|oldest| oldest.wall_ms >= since_ms))
    }
}

/// `None` for a directory.
fn content_of(content: &CutContent) -> Option<FileContent> {
    match content {
        CutContent::Here(new) => FileContent::of(&new.body),
        CutContent::File(new) => {
            let size = new.patched.map_or(new.stat.size, |(_, size)| size);
            Some(FileContent { size, id: None })
        }
    }
}

fn log_pin(directory: &RelPath, change: &MassChange) {
    log::error!("event=cut_pinned directory=\"{directory}\" files={}", change.files);
}
