//! Stands in for the exchange of patches. The stores are real, so each of their calls can fail or be a daemon's last.
//!
//! Unlike other contents, a patched version is only where a host has stored it.

use std::sync::Arc;

use pickbox_store::content_id::ContentId;
use pickbox_store::contents::staging::staged_name;
use pickbox_store::contents::{ContentEvent, FetchForm, Reading};
use pickbox_store::engine::Event;
use pickbox_store::folder::{Dir, File, FolderError};
use pickbox_store::name::{Name, RelPath};
use pickbox_store::patches::{PatchError, PatchStore, Summary};

use super::Host;
use crate::folder_sim::disk::plain;
use crate::folder_sim::world::World;

const ACCEPTED: &str = "patches: one is accepted";
const CAUGHT_UP: &str = "patches: a host catches up";
const WHOLE: &str = "patches: a version is written whole";
pub(in crate::folder_sim) const KINDS: &[&str] = &[ACCEPTED, CAUGHT_UP, WHOLE];

const BYTES_MAX: usize = 1 << 24;

/// A file in staging, which is removed when this is dropped.
struct Draft {
    dir: Dir,
    name: Name,
    file: File,
}

impl Drop for Draft {
    fn drop(&mut self) {
        // The next start removes it otherwise.
        let _ = self.dir.unlink(&self.name);
    }
}

impl Host {
    /// Its patches, while its daemon lives.
    fn patches(&self) -> Option<Arc<PatchStore>> {
        let up = self.up.as_ref().filter(|up| up.life == self.fs.life())?;
        Some(up.history.patches().clone())
    }

    fn draft(&self) -> Result<Draft, PatchError> {
        let dir = self.fs.folder("state/staging")?.root().reopen()?;
        let name = Name::made("t.draft.exchange".to_owned());
        Ok(Draft { file: dir.create_anew(&name)?, dir, name })
    }

    fn accept(&self, patch: &[u8], version: ContentId) -> Result<(), PatchError> {
        let (store, draft) = (self.patches().ok_or(PatchError::Lacking)?, self.draft()?);
        draft.file.write_all_at(patch, 0)?;
        store.accept((&draft.dir, &draft.name), version).map(drop)
    }

    /// Gets a version from a peer. It begins from the basis if it has that, or else from the file at the path.
    fn catch_up(
        &self,
        peer: &Self,
        version: ContentId,
        (path, basis): (&RelPath, Option<ContentId>),
    ) -> Result<(), PatchError> {
        let (own, theirs) = self.patches().zip(peer.patches()).ok_or(PatchError::Lacking)?;
        let import = || {
            let (parent, name) = path.split()?;
            let file = self.open_folder().ok()?.dir(&parent).ok()?.open_read(&name).ok()?;
            own.import(&file, file.stat().ok()?.size).ok()
        };
        let start = basis.and_then(|it| own.hold(it)).or_else(import);
        let summary = start.as_ref().map(|it| own.summary(it.version, (version, 1 << 17)));
        let draft = peer.draft()?;
        theirs.write_patch(
            (&draft.dir, &draft.file),
            &summary.unwrap_or(Ok(Summary::default()))?,
            version,
        )?;
        self.accept(&draft.file.read_up_to(BYTES_MAX)?, version)
    }

    fn stage_whole(&self, version: ContentId) -> Result<(), PatchError> {
        let (store, name) = self.patches().zip(staged_name(version)).ok_or(PatchError::Lacking)?;
        let draft = self.draft()?;
        store.write_version((&draft.dir, &draft.file), None, version)?;
        match draft.dir.rename_no_replace(&draft.name, &draft.dir, &name) {
            Ok(()) | Err(FolderError::Exists(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// No kill, power cut or full disk has left a damaged patch.
    pub(in crate::folder_sim) fn check_patches(&self) -> Result<(), String> {
        let Some(store) = self.patches() else { return Ok(()) };
        match store.versions().into_iter().find(|it| store.check(*it) == Err(PatchError::Damaged)) {
            Some(version) => Err(format!("host {} has a damaged patch to {version}", self.at)),
            None => Ok(()),
        }
    }

    /// The SHA-256 of each version that it has as patches.
    pub(in crate::folder_sim) fn patched_contents(&self) -> Vec<ContentId> {
        let Some(store) = self.patches() else { return Vec::new() };
        store.versions().into_iter().filter(|it| store.has(*it)).map(plain).collect()
    }
}

impl World {
    /// If the next offer of a host is a patch: whether the offer has ended. Some peers miss it, as far as a majority remains.
    pub(in crate::folder_sim) fn offer_patch(&mut self, at: usize) -> Result<Option<bool>, String> {
        let next = self.hosts[at].up.as_ref().and_then(|up| up.worker.offers.front().cloned());
        let Some((Reading::Patch(version), offer)) = next.map(|it| (it.reading, it)) else {
            return Ok(None);
        };
        let (writer, mut holders) = (&self.hosts[at], vec![self.hosts[at].id]);
        let (Ok((stat, Some(patch))), Some(place)) =
            (writer.read_offered(&offer), offer.file.path())
        else {
            return Ok(None);
        };
        let mut others: Vec<_> =
            self.hosts.iter().filter(|it| offer.peers.contains(&it.id) && !it.is_cut_off).collect();
        if self.random.per_mille(500) {
            others.reverse();
        }
        for peer in others {
            if offer.quorum.satisfied(|id| holders.contains(&id)) && self.random.per_mille(300) {
                break;
            }
            let kind = match peer.accept(&patch, version) {
                Err(PatchError::Lacking) => {
                    peer.catch_up(writer, version, (place, offer.basis)).map(|()| CAUGHT_UP)
                }
                other => other.map(|()| ACCEPTED),
            };
            if let Ok(kind) = kind {
                self.report.tally.note(kind);
                holders.push(peer.id);
            }
        }
        let Some(up) = &mut self.hosts[at].up else { return Ok(Some(false)) };
        if !offer.quorum.satisfied(|id| holders.contains(&id)) {
            up.worker.offers.rotate_left(1);
            return Ok(Some(false));
        }
        up.worker.offers.pop_front();
        let (ticket, content) = (offer.ticket, ContentId::of(&patch));
        let held = ContentEvent::Held { ticket, content, size: stat.size, stat, holders };
        self.offered.insert(plain(version));
        self.hosts[at].give(self.now_us, Event::Content(held)).map(|()| Some(true))
    }

    /// Brings a host one version that it wants and some host has as patches. Returns whether there was one.
    pub(in crate::folder_sim) fn fetch_patched(&mut self, at: usize) -> Result<bool, String> {
        let host = &self.hosts[at];
        let Some((up, own)) = host.up.as_ref().zip(host.patches()) else { return Ok(false) };
        let bring = |&(version, form): &(ContentId, FetchForm)| {
            let mut kinds = Vec::new();
            if !own.has(version) {
                let (path, basis) = up.worker.hints.get(&version).cloned().unwrap_or_default();
                let has_it =
                    |it: &&Host| !it.is_cut_off && it.patches().is_some_and(|it| it.has(version));
                host.catch_up(self.hosts.iter().find(has_it)?, version, (&path, basis)).ok()?;
                kinds.push(CAUGHT_UP);
            }
            if form == FetchForm::StagedOrPatches {
                return Some((version, ContentEvent::Patchable(version), kinds));
            }
            host.stage_whole(version).ok()?;
            kinds.push(WHOLE);
            Some((version, ContentEvent::Fetched(version), kinds))
        };
        let Some((version, event, kinds)) = up.worker.wanted.iter().find_map(bring) else {
            return Ok(false);
        };
        for kind in kinds {
            self.report.tally.note(kind);
        }
        if let Some(up) = &mut self.hosts[at].up {
            up.worker.wanted.retain(|(it, _)| *it != version);
        }
        self.hosts[at].give(self.now_us, Event::Content(event)).map(|()| true)
    }

    /// The bytes of a version that no host has as patches, if some file has them.
    pub(in crate::folder_sim) fn find_unpatched(&self, version: ContentId) -> Option<Vec<u8>> {
        let is_patched = self.hosts.iter().filter_map(Host::patches).any(|it| it.has(version));
        if is_patched { None } else { self.find(plain(version)) }
    }
}
