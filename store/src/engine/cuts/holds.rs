//! Finds the changes of a cut that would be held without cuts. They pass, and [`CutGuard`] has the cut before them pinned.

use std::collections::BTreeMap;

use super::sealed::{CutContent, SealedCut};
use super::step::Step;
use crate::brake::{BrakeRule, DisplacedVersion};
use crate::breaker::HoldRule;
use crate::engine::deletions::exemptions::{is_in_snapshot, is_never_held, is_packed_on_disk};
use crate::engine::fatal::Fatal;
use crate::files::{self, Index};
use crate::history_rows::HistoryFilter;
use crate::kept_cuts::{CutChanges, CutGuard, GoneFile, GuardTerms, ServiceKey};
use crate::name::RelPath;
use crate::op::Op;
use crate::record::{Body, FileId, Record};
use crate::snapshots::SnapshotChange;
use crate::thinning::YOUNG_MS;

/// A file is rewritten as a routine if its path has lost so many versions within a day.
const ROUTINE_VERSIONS: usize = 3;

/// The counts of one service.
#[derive(Debug, Default)]
struct ServiceGuards {
    /// Those of the cuts that have taken effect.
    committed: CutGuard,
    /// The same with the cut that is on its way, and the entry after which that was weighed.
    sending: Option<(CutGuard, Index)>,
}

/// The counts of the services whose cuts this node has taken.
#[derive(Debug, Default)]
pub(super) struct CutHolds(BTreeMap<RelPath, ServiceGuards>);

impl CutHolds {
    /// The cut of a service that was weighed last has taken effect at this entry. Only now does it count.
    pub(super) fn committed(&mut self, directory: &RelPath, index: Index) {
        if let Some(guards) = self.0.get_mut(directory)
            && let Some((guard, weighed)) = guards.sending.take()
        {
            guards.committed = guard;
            guards.committed.committed(weighed, index);
        }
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
    pub(super) fn weigh_cut(&mut self, cut: &mut SealedCut) -> Result<(), Fatal> {
        let terms = self.view.guard_terms();
        let changes = self.counted_changes(cut, terms)?;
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
            log::error!("event=cut_pinned directory=\"{}\" files={}", cut.directory, mass.files);
        }
        cut.companions.extend(change.map(Op::Snapshot));
        Ok(())
    }

    fn counted_changes(&self, cut: &SealedCut, terms: GuardTerms) -> Result<CutChanges, Fatal> {
        let pinned = self
            .view
            .index()
            .snapshots()
            .pinned_cuts(&cut.directory)
            .iter()
            .map(|it| it.index)
            .max();
        let (mut changes, mut origins) = (CutChanges::default(), StepOrigins::default());
        for step in &cut.steps {
            let (files::Step::Put { path, .. }
            | files::Step::Remove(path)
            | files::Step::Rename(_, path)) = step
            else {
                continue;
            };
            let former = self.former_file(origins.of(path))?;
            origins.follow(step);
            let Some((file, record)) = former else {
                changes.created.extend(puts_file(step).then(|| path.clone()));
                continue;
            };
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

fn puts_file(step: &files::Step<CutContent>) -> bool {
    match step {
        files::Step::Put { content: CutContent::Here(new), .. } => new.body != Body::Directory,
        _ => matches!(step, files::Step::Put { .. }),
    }
}
