//! Makes the steps of a cut from its draft.

use super::draft::{DraftBytes, DraftEntry};
use super::sealed::{CutContent, CutFile, SealedCut};
use super::service::{Interruption, Phase, ServiceCuts};
use crate::content_id::ContentId;
use crate::cuts::plan::{ContentSource, ContentsNeeded, PathChange, PathChanges, PathState, plan};
use crate::directory_time::stands_for;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::files::Step;
use crate::folder::Kind;
use crate::name::Name;
use crate::name::RelPath;
use crate::op::Incoming;
use crate::placed::Placed;
use crate::record::{Body, Record};
use crate::securing::SecuredBytes;

impl Engine {
    /// Whether a draft has more than news for the rows.
    pub(super) fn differs_from_log(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<bool, Interruption> {
        Ok(service.draft.has_gaps
            || service.draft.present().any(|(_, it)| it.has_new_bytes())
            || self.steps_of(service)?.is_none_or(|it| !it.is_empty()))
    }

    /// Sends the draft, which is secured and synced.
    pub(super) fn seal_cut(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let steps = self.steps_of(service)?.ok_or(Interruption::Log)?;
        if steps.is_empty() {
            return Ok(self.land_draft(service)?);
        }
        let mut cut = SealedCut {
            directory: service.directory.clone(),
            token: service.token,
            steps,
            companions: Vec::new(),
        };
        self.weigh_cut(&mut cut)?;
        service.enter(Phase::Sending);
        self.send_cut(cut);
        Ok(())
    }

    /// `None` if the log lacks contents that the draft has relied on. Those are wanted from then on.
    fn steps_of(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<Option<Vec<Step<CutContent>>>, Fatal> {
        self.drop_ignored_entries(service)?;
        let (mut changes, mut needed) = (PathChanges::new(), Vec::new());
        for (path, entry) in &service.draft.entries {
            let (record, mut after) = (self.logged_at(path)?, None);
            if let Some(entry) = entry {
                let is_open = service.supervisor.open.contains_key(&entry.seen.stat.ino);
                after = self
                    .source_of(path, entry, is_open)?
                    .map(|source| (state_of(entry, record.as_ref()), source));
                needed.extend(after.is_none().then(|| path.clone()));
            }
            let before = record.map(|it| PathState {
                is_directory: it.body == Body::Directory,
                attributes: it.attributes,
            });
            changes.insert(path.clone(), PathChange { before, after });
        }
        let index = self.index.position().index;
        match plan(changes, |number| {
            service.directory.join(&Name::made(format!(".pickbox-moving.{index}.{number}")))
        }) {
            Ok(steps) if needed.is_empty() => return Ok(Some(steps)),
            Ok(_) => {}
            Err(ContentsNeeded(more)) => needed.extend(more),
        }
        for path in needed {
            if let Some(entry) = service.draft.get_mut(&path) {
                (entry.origin, entry.bytes) = (None, DraftBytes::Wanted(None));
            }
            service.draft.unmovable.insert(path);
        }
        Ok(None)
    }

    /// A rule may have come after the survey of the files that it ignores.
    fn drop_ignored_entries(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let mut ignored = Vec::new();
        for (path, entry) in service.draft.present() {
            if self.is_ignored_in_cut(
                &service.draft,
                path,
                entry.seen.stat.kind == Kind::Directory,
            )? {
                ignored.push(path.clone());
            }
        }
        for path in ignored {
            service.draft.entries.remove(&path);
        }
        Ok(())
    }

    fn source_of(
        &self,
        path: &RelPath,
        entry: &DraftEntry,
        is_open: bool,
    ) -> Result<Option<ContentSource<CutContent>>, Fatal> {
        let here = |body: Body, inline| -> Result<_, Fatal> {
            if self.logged_at(path)?.is_some_and(|it| it.body == body) {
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
            (Some((SecuredBytes::Copy(copy), _)), _) => (Some(copy.name.clone()), copy.stat),
            (Some((SecuredBytes::InPlace, stat)), _) => (None, stat),
            (_, Some(origin))
                if !entry.has_new_bytes()
                    && content_of(self.logged_at(&origin.path)?.as_ref())
                        == Some(origin.content) =>
            {
                return Ok(Some(ContentSource::Logged(origin.path.clone())));
            }
            _ => return Ok(None),
        };
        let edited = self
            .row_at_path(path)?
            .map(|(_, row)| Placed { seen: Some(entry.seen.clone()), ..row });
        let basis = edited.map_or(Ok(None), |row| self.basis_of(&row))?;
        Ok(Some(ContentSource::New(CutContent::File(CutFile {
            copy,
            stat,
            attributes: entry.seen.attributes(),
            is_open,
            basis,
        }))))
    }
}

fn state_of(entry: &DraftEntry, record: Option<&Record>) -> PathState {
    let (stat, mut attributes) = (&entry.seen.stat, entry.seen.attributes());
    let is_directory = stat.kind == Kind::Directory;
    if is_directory {
        attributes.mtime = record
            .map(|it| it.attributes.mtime)
            .filter(|logged| stands_for(stat.mtime, *logged))
            .unwrap_or(stat.mtime);
    }
    PathState { is_directory, attributes }
}
