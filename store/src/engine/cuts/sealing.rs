//! Turns the draft of a cut into steps for the log, which is called *sealing*.
//!
//! The *draft* lists the paths at which a service's directory may differ from the log, with the copies that were made
//! for them. Sealing compares each with the log once more, and `plan` orders the differences as puts, renames and
//! removals. A large draft is sealed over several passes, so that the engine can renew locks in between.

use std::ops::Bound;

use pickbox_types::content_id::ContentId;
use pickbox_types::cuts::plan::{
    ContentSource, ContentsNeeded, PathChange, PathChanges, PathState, plan,
};
use pickbox_types::directory_time::stands_for;
use pickbox_types::files::{self, LOCK_TTL_MS};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Incoming, Op};
use pickbox_types::record::{Body, Record};
use pickbox_types::services::{ServiceAction, TurnReport};
use pickbox_types::snapshots::SnapshotChange;
use pickbox_types::stat::Kind;

use super::PATHS_PER_PASS;
use super::draft::{DraftBytes, DraftEntry};
use super::ports::CutEffect;
use super::sealed::{CutContent, CutFile, SealedCut};
use super::service::{Interruption, Phase, ServiceCuts};
use super::step::{Step, Task};
use super::view::Condition;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::{basis_of, content_of};
use crate::placed::Placed;
use crate::securing::SecuredBytes;

/// A node applies at least so many paths of a cut in a millisecond, even under load.
const PATHS_PER_MS: u64 = 2;
/// The longest lock that a cut asks for. A takeover would wait as long.
const TTL_MS_MAX: u64 = 300_000;
/// How long a large cut waits for the supervisors. Those of version 0.4.0 never follow.
const ANNOUNCED_MS: u64 = 5_000;

/// The entries of a draft that are compared with the log so far.
#[derive(Debug, Default)]
pub(super) struct Sealing {
    /// The path after which the next pass goes on.
    last: Option<RelPath>,
    changes: PathChanges<CutContent>,
    /// The files whose contents the log lacks, although the draft has relied on them.
    needed: Vec<RelPath>,
}

/// How long a lock has to last so that it does not expire while the nodes apply this cut, during which they renew none.
fn least_ttl_ms(service: &ServiceCuts) -> u64 {
    u64::try_from(service.draft.len())
        .map_or(TTL_MS_MAX, |paths| (paths / PATHS_PER_MS).min(TTL_MS_MAX))
}

impl Step<'_> {
    /// Whether a draft may change the log, so that the service has to be paused. Otherwise only the rows are behind.
    pub(super) fn differs_from_log(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<bool, Interruption> {
        // A path that changed too quickly to be surveyed (`has_gaps`) holds still only in a pause. New bytes need one
        // too, so that all files are from one moment.
        if service.draft.has_gaps || service.draft.present().any(|(_, entry)| entry.has_new_bytes())
        {
            return Ok(true);
        }
        // A draft that is too large for a trial in one pass counts as different.
        let mut sealing = Sealing::default();
        if !self.seal_paths(service, &mut sealing)? {
            return Ok(true);
        }
        // Without a plan, some files have to be copied after all, which needs the pause as well.
        Ok(self.steps_of(service, sealing).is_none_or(|steps| !steps.is_empty()))
    }

    /// Whether the locks of all services last while the nodes apply the cut. It compares their full lifetimes, since
    /// the supervisors keep renewing them. Until it is true, the attempt waits, for `ANNOUNCED_MS` at most.
    pub(super) fn do_locks_outlast(&self, service: &ServiceCuts) -> bool {
        let mut locks = self
            .view
            .index()
            .services()
            .all()
            .iter()
            .filter_map(|record| self.view.index().locks().get(record.running()?.token));
        locks.all(|lock| lock.ttl_ms >= least_ttl_ms(service))
    }

    /// Asks all supervisors to lengthen their locks, if the cut is so large that the shortest lock could expire while
    /// it is applied. That would stop a healthy service.
    pub(super) fn announce_cut(&mut self, service: &mut ServiceCuts) {
        // This compares with the shortest lifetime that a lock can have, not with the present ones. A lock that was
        // lengthened for an earlier cut stays long only for a while, and could be short again when this one is applied.
        if least_ttl_ms(service) > *LOCK_TTL_MS.start() {
            let report = TurnReport::LargeCut(least_ttl_ms(service));
            self.change_service(&service.directory, ServiceAction::Report(service.token, report));
        }
        // A small cut leaves this phase at once, since every lock outlasts it.
        service.enter(Phase::Announcing(self.now_ms + ANNOUNCED_MS));
    }

    /// Seals the next paths, and sends the cut after the last.
    pub(super) fn seal_cut(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let Some(Phase::Sealing(sealing)) =
            service.attempt.as_mut().map(|attempt| &mut attempt.phase)
        else {
            return Ok(());
        };
        let mut sealing = std::mem::take(sealing);
        if !self.seal_paths(service, &mut sealing)? {
            service.enter(Phase::Sealing(sealing));
            return Ok(());
        }
        // Without a plan, some files have to be copied after all, which needs a new pause. So this attempt counts as
        // failed, and the next compares the whole directory again.
        let steps = self.steps_of(service, sealing).ok_or(Interruption::Log)?;
        // The log has this state already, so only the rows are written.
        if steps.is_empty() {
            self.land_draft(service);
            return Ok(());
        }
        let cut = SealedCut {
            directory: service.directory.clone(),
            token: service.token,
            paused_ms: service.attempt.as_ref().and_then(|attempt| attempt.paused_wall_ms),
            steps,
            companions: Vec::new(),
        };
        // The other hosts' room for old versions decides what counts as a mass overwrite. A cut does not wait for their
        // answers, so this is for the sake of later cuts.
        self.effect(CutEffect::AskForRoom);
        self.then(&service.directory, Task::Send(cut));
        Ok(())
    }

    /// Checks a sealed cut for mass deletions and overwrites, and begins to send it.
    pub(super) fn send_cut(
        &mut self,
        service: &mut ServiceCuts,
        mut cut: SealedCut,
    ) -> Result<(), Fatal> {
        self.weigh_cut(&mut cut, &service.draft)?;
        // A power outage may have damaged what the service had not synced. So the first cut after it asks the history
        // to keep the one before, the last that is known to be whole. A *companion* is such a request, and travels in
        // the cut's own entry.
        if self.view.meets(Condition::AfterOutage)
            // A later cut of this turn would keep one that may have the damage.
            && service.pace.status().count == 0
            // This only saves an operation: any companion that `weigh_cut` has added keeps the former cut too.
            && cut.companions.is_empty()
        {
            cut.companions.push(Op::Snapshot(SnapshotChange::KeepCuts));
        }
        service.enter(Phase::Sending);
        // A service has only one cut on its way, so this is only defensive. If an abandoned cut takes effect all the
        // same, `follow_part` fails the new one.
        self.abandon_cut(&cut.directory);
        self.effect(CutEffect::Send(cut));
        Ok(())
    }

    /// Compares the next entries with the log. Returns whether none is left.
    fn seal_paths(
        &mut self,
        service: &mut ServiceCuts,
        sealing: &mut Sealing,
    ) -> Result<bool, Fatal> {
        for _ in 0..PATHS_PER_PASS {
            let rest =
                (sealing.last.as_ref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
            let Some((path, entry)) = service.draft.entries.range(rest).next() else {
                return Ok(true);
            };
            let path = &*sealing.last.insert(path.clone());
            let record = self.view.index().record_at(path)?;
            let mut after = None;
            if let Some(entry) = entry {
                // An ignore rule may have come after the survey, and the file must not be sent in spite of it. A
                // deletion exposes nothing, so it is not checked again.
                if self.is_ignored_in_cut(
                    &service.draft,
                    path,
                    entry.seen.stat.kind == Kind::Directory,
                )? {
                    service.draft.entries.remove(path);
                    continue;
                }
                // A file that was open for writing in the pause changes with every cut. It does not count towards a
                // mass overwrite, or normal operation would pin cuts.
                let is_open = service.supervisor.open.contains_key(&entry.seen.stat.ino);
                after = self
                    .source_of(path, entry, is_open)?
                    .map(|source| (state_of(entry, record.as_ref()), source));
                if after.is_none() {
                    sealing.needed.push(path.clone());
                }
            }
            let before = record.map(|record| PathState {
                is_directory: record.body == Body::Directory,
                attributes: record.attributes,
            });
            sealing.changes.insert(path.clone(), PathChange { before, after });
        }
        Ok(false)
    }

    /// Plans the steps. Returns `None` if the draft has relied on contents that the log lacks, or that no rename can
    /// bring to their paths. The next job then copies those files.
    fn steps_of(
        &self,
        service: &mut ServiceCuts,
        sealing: Sealing,
    ) -> Option<Vec<files::Step<CutContent>>> {
        let Sealing { changes, mut needed, .. } = sealing;
        let index = self.view.index().position().index;
        // Renames that form a cycle need a temporary name.
        match plan(changes, |number| {
            service.directory.join(&Name::made(format!(".pickbox-moving.{index}.{number}")))
        }) {
            // The plan saw no file at a `needed` path, so its steps would leave that file out, or delete it.
            Ok(steps) if needed.is_empty() => return Some(steps),
            Ok(_) => {}
            Err(ContentsNeeded(more)) => needed.extend(more),
        }
        for path in needed {
            if let Some(entry) = service.draft.get_mut(&path) {
                entry.origin = None;
                entry.bytes = DraftBytes::Wanted(None);
            }
            // Otherwise the next survey would find the same rename again.
            service.draft.unmovable.insert(path);
        }
        None
    }

    /// Where the content of an entry comes from: the log, or this cut. `None` if neither has it.
    fn source_of(
        &self,
        path: &RelPath,
        entry: &DraftEntry,
        is_open: bool,
    ) -> Result<Option<ContentSource<CutContent>>, Fatal> {
        // A content that travels in the step itself, unless the log has the same at this path.
        let here = |body: Body, inline| -> Result<_, Fatal> {
            if self.view.index().record_at(path)?.is_some_and(|record| record.body == body) {
                return Ok(Some(ContentSource::Logged(path.clone())));
            }
            Ok(Some(ContentSource::New(CutContent::Here(Incoming {
                body,
                attributes: entry.seen.attributes(),
                inline,
            }))))
        };
        // A directory or a symlink. A regular file never has a body in a draft.
        if let Some(body) = entry.seen.body.clone() {
            return here(body, None);
        }
        let (copy, stat) =
            match (entry.secured().map(|secured| (&secured.bytes, secured.stat)), &entry.origin) {
                (Some((SecuredBytes::Memory(bytes), _)), _) => {
                    let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
                    return here(
                        Body::File { size, content: ContentId::of(bytes) },
                        Some(bytes.clone()),
                    );
                }
                // A patch names its former version itself, so it needs no `basis`.
                (Some((SecuredBytes::Patch(made), _)), _) => {
                    let version = made.opened.version;
                    let size = made.size;
                    // No block has changed.
                    if content_of(self.view.index().record_at(path)?.as_ref()) == Some(version) {
                        return Ok(Some(ContentSource::Logged(path.clone())));
                    }
                    return Ok(Some(ContentSource::New(CutContent::File(CutFile {
                        copy: Some(made.file.place.clone()),
                        stat: made.file.stat,
                        attributes: entry.seen.attributes(),
                        is_open,
                        basis: None,
                        patched: Some((version, size)),
                    }))));
                }
                (Some((SecuredBytes::Copy(copy), _)), _) => (Some(copy.place.clone()), copy.stat),
                // A closed file can be read in the folder. If it changes after all, its offer notices, and the cut
                // fails.
                (Some((SecuredBytes::InPlace, stat)), _) => (None, stat),
                // The file was not copied because the log had its content. That has to be true still: if the file has
                // bytes of its own, or the log has changed at the origin, the cut would give the path a wrong content.
                (_, Some(origin))
                    if !entry.has_new_bytes()
                        && content_of(self.view.index().record_at(&origin.path)?.as_ref())
                            == Some(origin.content) =>
                {
                    return Ok(Some(ContentSource::Logged(origin.path.clone())));
                }
                _ => return Ok(None),
            };
        // The *basis* is the version of which this one is an edit. With it, a receiver can update a former copy that it
        // has kept, instead of writing the whole file. `basis_of` allows that only if the permissions are unchanged, so
        // it needs those from the pause, not the row's older ones.
        let edited = self
            .view
            .rows()
            .at_path(path)?
            .map(|(_, row)| Placed { seen: Some(entry.seen.clone()), ..row });
        let basis = edited.map_or(Ok(None), |row| basis_of(self.view.index(), &row))?;
        Ok(Some(ContentSource::New(CutContent::File(CutFile {
            copy,
            stat,
            attributes: entry.seen.attributes(),
            is_open,
            basis,
            patched: None,
        }))))
    }
}

/// The kind and attributes that the cut gives a path. When placing adds a file to a directory, it sets the directory's
/// time a few microseconds after the log's, so that programs list it again. Such a time *stands for* the log's, and
/// must not be sent as a change.
fn state_of(entry: &DraftEntry, record: Option<&Record>) -> PathState {
    let stat = &entry.seen.stat;
    let mut attributes = entry.seen.attributes();
    let is_directory = stat.kind == Kind::Directory;
    if is_directory {
        attributes.mtime = record
            .map(|record| record.attributes.mtime)
            .filter(|logged| stands_for(stat.mtime, *logged))
            .unwrap_or(stat.mtime);
    }
    PathState { is_directory, attributes }
}
