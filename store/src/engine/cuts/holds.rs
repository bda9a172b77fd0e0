//! Protects a service's data from a mass deletion or overwrite, without stopping its cuts.
//!
//! Elsewhere such a change is *held* until a person approves it. That would stop all cuts of the service, and a standby
//! would fall behind. So the change passes, and the cut before it is *pinned*: it becomes a snapshot until the admin
//! decides.
//!
//! This file lists what a cut deletes, overwrites and brings (*weighs* it), and [`CutGuard`] decides. New files can
//! make up for deleted ones, since an update of a program is no loss. They may come a cut later, so a decision can be
//! put off. To *keep* a cut is less than to pin it: the history preserves that moment for a while, without an alarm, so
//! that it can still be pinned if the losses go on.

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

/// A file is rewritten as a routine if its path has lost so many versions within a day. A further one is no alarm.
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

/// What the recent cuts of one service have deleted and overwritten.
#[derive(Debug, Default)]
struct ServiceGuards {
    /// The counts of the cuts that have taken effect.
    committed: CutGuard,
    /// The counts including the cut that is on its way, and the entry after which that was weighed. They are kept apart,
    /// because a cut that fails is weighed again and would count twice.
    sending: Option<(CutGuard, Index)>,
    late_pin: Option<LatePin>,
}

/// The counts of the services whose cuts this node has taken.
#[derive(Debug, Default)]
pub(super) struct CutHolds(BTreeMap<RelPath, ServiceGuards>);

impl CutHolds {
    /// Lets the cut that was weighed last count, since it has taken effect at the last entry of `index`.
    pub(super) fn committed(&mut self, directory: &RelPath, index: &crate::index::IndexDb) {
        if let Some(guards) = self.0.get_mut(directory)
            && let Some((guard, weighed)) = guards.sending.take()
        {
            // The hashes of large files are known only now. A content that stays unknown makes up for no deletion.
            let content_at = |path: &RelPath| FileContent::of(&index.record_at(path).ok()??.body);
            guards.committed = guard;
            // The guard has dated the losses by the last entry at the weighing. Other entries may have come since, so
            // it corrects that date, by which it later chooses the moment to pin.
            guards.committed.committed(weighed, index.position().index, content_at);
        }
    }

    /// When [`Step::review_holds`] is due.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        let due = |guards: &ServiceGuards| {
            guards.late_pin.as_ref().map(|pin| pin.due_ms).or(guards.committed.review_ms())
        };
        // A review stays overdue while it waits for a cut or an answer. Without the tick, the engine would spin.
        self.0.values().filter_map(due).min().map(|due_ms| due_ms.max(now_ms + TICK_MS))
    }
}

/// Follows the renames and removals of a cut, so that a later step can be compared with the right file of the log. For
/// each path that was renamed to or vacated, it has the path in the log's tree of what is there now.
#[derive(Default)]
struct StepOrigins(BTreeMap<RelPath, Option<RelPath>>);

impl StepOrigins {
    /// Where the log has what is at a path after the steps so far. An entry moves with the nearest renamed directory
    /// above it.
    fn of(&self, path: &RelPath) -> Option<RelPath> {
        let mut upwards = std::iter::successors(Some(path.clone()), |below| Some(below.split()?.0));
        match upwards.find_map(|above| self.0.get_key_value(&above)) {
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
    /// Counts the losses of a cut, and adds an operation that pins an earlier cut if they are too many, or keeps the
    /// last one if they only surge or may be an update. It travels in the cut's own entry, so the loss never takes
    /// effect without it. The index has the tree before the cut.
    pub(super) fn weigh_cut(&mut self, cut: &mut SealedCut, draft: &CutDraft) -> Result<(), Fatal> {
        let terms = self.view.guard_terms();
        let changes = CutChanges {
            arrived: self.arrivals(cut)?,
            left_directories: self.left_directories(draft)?,
            ..self.counted_losses(cut, terms)?
        };
        let all = &mut self.cuts.holds.0;
        // The counts outlast a turn, or a restart of the service would split a mass deletion into harmless parts. They
        // go only with the service.
        all.retain(|directory, _| self.view.index().services().at(directory).is_some());
        let guards = all.entry(cut.directory.clone()).or_default();
        // `terms.last` is the last entry that is applied.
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
            // A cut on its way may bring the new files, or the pin, so the decision waits for it. Otherwise an ordinary
            // update would raise an alarm, or one loss would be pinned twice.
            let phase = self.cuts.services.get(directory).and_then(|service| service.phase());
            let is_sending = matches!(phase, Some(Phase::Sending));
            // It also waits for a cut that is being prepared, which takes long on a slow disk. But cuts can keep
            // failing, so this wait has a limit.
            let awaits_cut = self.cuts.unsent_since_ms(directory).is_some()
                && !guards.committed.is_out_of_time(self.now_ms);
            if guards.committed.review_ms().is_some_and(|due_ms| due_ms <= self.now_ms)
                && !is_sending
                && !awaits_cut
                // A new pin would replace the one that the log does not have yet, and leave that loss unprotected.
                && guards.late_pin.is_none()
                // This is `None` if new files have made up for the loss, or may still do so.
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

    /// Asks the log for a pin, again and again until it has answered. Returns the pin while it is still open.
    fn request_pin(&mut self, pin: LatePin) -> Option<LatePin> {
        match pin.answer.as_ref().map(Receiver::try_recv) {
            // The log has decided. A further request would only pin the loss twice, or be refused again.
            Some(Ok(Answer::File(_))) => None,
            Some(Err(TryRecvError::Empty)) => Some(pin),
            // The request has failed, for example for lack of a leader. Giving up would leave the loss unprotected. If
            // the log has taken it all the same, the repetition only adds a second snapshot.
            Some(_) => Some(LatePin { answer: None, due_ms: self.now_ms + PIN_AGAIN_MS, ..pin }),
            None if self.now_ms < pin.due_ms => Some(pin),
            None => {
                let query = PastQuery::ChangeSnapshots(SnapshotChange::PinCut(pin.change));
                let answer = self.ask(Query::File(FileQuery::Past(query)));
                Some(LatePin { answer: Some(answer), ..pin })
            }
        }
    }

    /// The files that a cut writes or renames, which may make up for deleted ones. One that is renamed twice, to free a
    /// name, is one arrival.
    fn arrivals(&self, cut: &SealedCut) -> Result<Vec<Arrival>, Fatal> {
        let mut arrivals = BTreeMap::new();
        let mut origins = StepOrigins::default();
        for step in &cut.steps {
            let arrived = match step {
                files::Step::Put { path, content } => {
                    content_of(content).map(|new| (path, ArrivalSource::Written(new)))
                }
                files::Step::Rename(at, path) => {
                    arrivals.remove(at);
                    let from = origins.of(at);
                    let moved = self.former_file(from.clone())?.zip(from);
                    moved.map(|((file, _), from)| (path, ArrivalSource::Moved { file, from }))
                }
                // A small file that an update writes again with the same bytes only gets a new time. It counts as
                // written, so that the deletion of its unpacked original is no loss. If the path has an arrival
                // already, that one stays: it says where the file came from.
                files::Step::Attributes(path, _) if !arrivals.contains_key(path) => self
                    .former_file(origins.of(path))?
                    .and_then(|(_, record)| FileContent::of(&record.body))
                    .map(|kept| (path, ArrivalSource::Written(kept))),
                _ => None,
            };
            if let Some((path, source)) = arrived {
                // A file that overwrites another fills no gap. Otherwise edits of the remaining files would excuse the
                // deletions in their directory.
                let overwrites = self.former_file(origins.of(path))?.is_some();
                arrivals.insert(path, Arrival { path: path.clone(), source, overwrites });
            }
            origins.follow(step);
        }
        Ok(arrivals.into_values().collect())
    }

    /// The directories of the log that a draft lacks, or has as other inodes. An update replaces whole directories. So
    /// the guard accepts a new file anywhere below one of these as the successor of a deleted one, and not only in the
    /// same subdirectory.
    fn left_directories(&self, draft: &CutDraft) -> Result<Vec<RelPath>, Fatal> {
        let mut left = Vec::new();
        for (path, entry) in &draft.entries {
            // A directory that keeps its inode (not `is_new`) was not replaced: any new file in its tree would excuse a
            // deletion there. If a file or symlink has taken the path, no successor can be below it. And if the log has
            // no directory there, none has left.
            if entry
                .as_ref()
                .is_none_or(|entry| entry.is_new && entry.seen.stat.kind == Kind::Directory)
                && self
                    .view
                    .index()
                    .record_at(path)?
                    .is_some_and(|record| record.body == Body::Directory)
            {
                left.push(path.clone());
            }
        }
        Ok(left)
    }

    /// The files that a cut deletes and the versions that it displaces, as far as they count.
    fn counted_losses(&self, cut: &SealedCut, terms: GuardTerms) -> Result<CutChanges, Fatal> {
        // The entry of the newest pinned cut.
        let pinned = self
            .view
            .index()
            .snapshots()
            .pinned_cuts(&cut.directory)
            .iter()
            .map(|pin| pin.index)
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
                // A pinned cut has this version already, so the rest of a mass change needs no second pin. And the rule
                // `hold=never` says that the admin wants no protection here (`false`: the path is no directory).
                _ if Some(made) <= pinned || is_never_held(self.view.index(), path, false) => true,
                // Under `Off` the guard pins nothing for the number of deletions. But counted, they could still keep a
                // cut, or pin one as displaced versions. And `git gc` deletes thousands of files that are in a pack
                // now, which loses nothing and would raise a false alarm.
                files::Step::Remove(_) => {
                    terms.deletions == HoldRule::Off || is_packed_on_disk(self.view.folder(), path)
                }
                // A file that the service keeps open, such as a database or a log, changes with every cut. Counting it
                // would pin cuts in normal operation.
                files::Step::Put { content: CutContent::File(new), .. } => new.is_open,
                _ => false,
            };
            if is_exempt {
                continue;
            }
            // The limit for deletions is about the number of files that vanish, so each counts whatever its bytes are.
            if matches!(step, files::Step::Remove(_)) {
                changes.deleted.push(GoneFile { file, path: path.clone(), made });
            }
            // The limit for overwrites is about the room in the histories, which the version of a deleted file takes
            // too. A version without bytes takes none.
            if let Body::File { size: size @ 1.., .. } = record.body
                // Under `Off` the guard pins nothing for these versions. But counted, a surge of them would keep a cut.
                && terms.overwrites != BrakeRule::Off
                // A snapshot keeps its versions whatever room the histories have, so a pin would save nothing more.
                && !is_in_snapshot(self.view.index(), DisplacedVersion { made, size })
                // Files that are rewritten all the time would pin cuts and raise alarms in normal operation.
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
            .filter(|record| record.body != Body::Directory)
            .map(|record| (file, record)))
    }

    fn is_rewritten_as_routine(&self, path: &RelPath) -> Result<bool, Fatal> {
        let rows =
            self.view.index().newest_history(&HistoryFilter::Path(path), ROUTINE_VERSIONS)?;
        let since_ms = self.view.wall_ms().saturating_sub(YOUNG_MS);
        Ok(rows.get(ROUTINE_VERSIONS - 1).is_some_and(|oldest| oldest.wall_ms >= since_ms))
    }
}

/// The size of a new content, with its hash if that is known already. `None` for a directory.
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
