//! Makes the steps of a cut from its draft.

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
    last: Option<RelPath>,
    changes: PathChanges<CutContent>,
    /// The files whose contents the log lacks, although the draft has relied on them.
    needed: Vec<RelPath>,
}

fn least_ttl_ms(service: &ServiceCuts) -> u64 {
    u64::try_from(service.draft.len())
        .map_or(TTL_MS_MAX, |paths| (paths / PATHS_PER_MS).min(TTL_MS_MAX))
}

impl Step<'_> {
    /// Whether a draft may have more than news for the rows.
    pub(super) fn differs_from_log(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<bool, Interruption> {
        let mut sealing = Sealing::default();
        Ok(service.draft.has_gaps
            || service.draft.present().any(|(_, it)| it.has_new_bytes())
            || !self.seal_paths(service, &mut sealing)?
            || self.steps_of(service, sealing).is_none_or(|it| !it.is_empty()))
    }

    /// Whether the locks of all services last while the nodes apply the cut.
    pub(super) fn do_locks_outlast(&self, service: &ServiceCuts) -> bool {
        let mut locks = self
            .view
            .index()
            .services()
            .all()
            .iter()
            .filter_map(|it| self.view.index().locks().get(it.running()?.token));
        locks.all(|lock| lock.ttl_ms >= least_ttl_ms(service))
    }

    /// The draft is secured and synced.
    pub(super) fn announce_cut(&mut self, service: &mut ServiceCuts) {
        // A lock that is still long from an earlier cut is running out, so this does not ask how long it is.
        if least_ttl_ms(service) > *LOCK_TTL_MS.start() {
            let report = TurnReport::LargeCut(least_ttl_ms(service));
            self.change_service(&service.directory, ServiceAction::Report(service.token, report));
        }
        service.enter(Phase::Announcing(self.now_ms + ANNOUNCED_MS));
    }

    /// Seals the next paths, and sends the cut after the last.
    pub(super) fn seal_cut(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let Some(Phase::Sealing(sealing)) = service.attempt.as_mut().map(|it| &mut it.phase) else {
            return Ok(());
        };
        let mut sealing = std::mem::take(sealing);
        if !self.seal_paths(service, &mut sealing)? {
            service.enter(Phase::Sealing(sealing));
            return Ok(());
        }
        let steps = self.steps_of(service, sealing).ok_or(Interruption::Log)?;
        if steps.is_empty() {
            self.land_draft(service);
            return Ok(());
        }
        let cut = SealedCut {
            directory: service.directory.clone(),
            token: service.token,
            paused_ms: service.attempt.as_ref().and_then(|it| it.paused_wall_ms),
            steps,
            companions: Vec::new(),
        };
        // A cut does not wait for the answers, so the room is asked for before it matters.
        self.effect(CutEffect::AskForRoom);
        self.then(&service.directory, Task::Send(cut));
        Ok(())
    }

    /// Weighs a sealed cut, and begins to send it.
    pub(super) fn send_cut(
        &mut self,
        service: &mut ServiceCuts,
        mut cut: SealedCut,
    ) -> Result<(), Fatal> {
        self.weigh_cut(&mut cut, &service.draft)?;
        if self.view.holds(Condition::AfterOutage)
            && service.pace.status().count == 0
            && cut.companions.is_empty()
        {
            // A power outage may have damaged what the service had not synced.
            cut.companions.push(Op::Snapshot(SnapshotChange::KeepCuts));
        }
        service.enter(Phase::Sending);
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
                // A rule may have come after the survey.
                if self.is_ignored_in_cut(
                    &service.draft,
                    path,
                    entry.seen.stat.kind == Kind::Directory,
                )? {
                    service.draft.entries.remove(path);
                    continue;
                }
                let is_open = service.supervisor.open.contains_key(&entry.seen.stat.ino);
                after = self
                    .source_of(path, entry, is_open)?
                    .map(|source| (state_of(entry, record.as_ref()), source));
                sealing.needed.extend(after.is_none().then(|| path.clone()));
            }
            let before = record.map(|it| PathState {
                is_directory: it.body == Body::Directory,
                attributes: it.attributes,
            });
            sealing.changes.insert(path.clone(), PathChange { before, after });
        }
        Ok(false)
    }

    /// `None` if contents are needed that the draft lacks. Those are wanted from then on.
    fn steps_of(
        &self,
        service: &mut ServiceCuts,
        sealing: Sealing,
    ) -> Option<Vec<files::Step<CutContent>>> {
        let Sealing { changes, mut needed, .. } = sealing;
        let index = self.view.index().position().index;
        match plan(changes, |number| {
            service.directory.join(&Name::made(format!(".pickbox-moving.{index}.{number}")))
        }) {
            Ok(steps) if needed.is_empty() => return Some(steps),
            Ok(_) => {}
            Err(ContentsNeeded(more)) => needed.extend(more),
        }
        for path in needed {
            if let Some(entry) = service.draft.get_mut(&path) {
                entry.origin = None;
                entry.bytes = DraftBytes::Wanted(None);
            }
            service.draft.unmovable.insert(path);
        }
        None
    }

    fn source_of(
        &self,
        path: &RelPath,
        entry: &DraftEntry,
        is_open: bool,
    ) -> Result<Option<ContentSource<CutContent>>, Fatal> {
        let here = |body: Body, inline| -> Result<_, Fatal> {
            if self.view.index().record_at(path)?.is_some_and(|it| it.body == body) {
                return Ok(Some(ContentSource::Logged(path.clone())));
            }
            Ok(Some(ContentSource::New(CutContent::Here(Incoming {
                body,
                attributes: entry.seen.attributes(),
                inline,
            }))))
        };
        if let Some(body) = entry.seen.body.clone() {
            return here(body, None);
        }
        let (copy, stat) = match (entry.secured().map(|it| (&it.bytes, it.stat)), &entry.origin) {
            (Some((SecuredBytes::Memory(bytes), _)), _) => {
                let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
                return here(
                    Body::File { size, content: ContentId::of(bytes) },
                    Some(bytes.clone()),
                );
            }
            (Some((SecuredBytes::Patch(made), _)), _) => {
                let version = made.opened.version;
                let size = made.size;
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
            (Some((SecuredBytes::InPlace, stat)), _) => (None, stat),
            (_, Some(origin))
                if !entry.has_new_bytes()
                    && content_of(self.view.index().record_at(&origin.path)?.as_ref())
                        == Some(origin.content) =>
            {
                return Ok(Some(ContentSource::Logged(origin.path.clone())));
            }
            _ => return Ok(None),
        };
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

fn state_of(entry: &DraftEntry, record: Option<&Record>) -> PathState {
    let stat = &entry.seen.stat;
    let mut attributes = entry.seen.attributes();
    let is_directory = stat.kind == Kind::Directory;
    if is_directory {
        attributes.mtime = record
            .map(|it| it.attributes.mtime)
            .filter(|logged| stands_for(stat.mtime, *logged))
            .unwrap_or(stat.mtime);
    }
    PathState { is_directory, attributes }
}
