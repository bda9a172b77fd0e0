//! Removes the versions of patched files that [thinning](super::thinning) does not keep.
//!
//! A version is stored as the blocks in which it differs from its *former* one, so its successors need its patch.
//! Before it can go, each of them is *merged*: it gets a new patch from an earlier version that stays. A merged patch
//! is durable before those that it replaces go, so a crash loses no version.
//!
//! Other threads use the store meanwhile, and its lock is not held while a patch is read or written. So each step checks
//! again what the plan assumed. A version is *broken* if a patch in its chain is damaged or missing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pickbox_types::content_id::ContentId;
use pickbox_types::thinning::HistorySize;
use pickbox_types::time::Time;

use super::format::Header;
use super::thinning::{Candidate, Need, plan};
use super::{PatchError, PatchStore, Summary};

/// Broken versions wait for a peer's repair until the newest of them is so old.
const REPAIR_WAIT: Duration = Duration::from_hours(1);

impl PatchStore {
    /// Removes the versions that are not needed or have no room. Returns about what the optional ones still take.
    pub(crate) fn thin<E>(
        &self,
        room: HistorySize,
        mut need_of: impl FnMut(ContentId) -> Result<Need, E>,
    ) -> Result<HistorySize, E> {
        let now = self.history.wall();
        let mut needs = BTreeMap::new();
        for version in self.versions() {
            needs.insert(version, need_of(version)?);
        }
        let candidates = self.candidates(&needs, now);
        let plan = plan(&candidates, now, room);
        for (version, onto) in plan.merges {
            // After a failure the version still builds on its former one, which `remove` therefore keeps.
            if let Err(error) = self.merge(version, onto) {
                log::warn!("event=merge_failed version={version} error=\"{error}\"");
            }
        }
        // A version that has come again since the plan was made has a newer time, and must stay.
        let is_unchanged = |version: &ContentId, needed| {
            candidates.get(version).is_some_and(|candidate| candidate.needed == needed)
        };
        self.remove(&plan.removals, is_unchanged);
        self.remove_broken(now);
        Ok(plan.optional)
    }

    /// The versions that can be read, with what the plan has to know of them. It also drops the trees of those that are
    /// neither required nor new from memory.
    fn candidates(
        &self,
        needs: &BTreeMap<ContentId, Need>,
        now: Duration,
    ) -> BTreeMap<ContentId, Candidate> {
        let mut guard = self.state();
        let mut candidates = BTreeMap::new();
        let state = &mut *guard;
        for (version, stored) in
            state.versions.iter_mut().filter(|(version, _)| !state.broken.contains(version))
        {
            let need = match needs.get(version) {
                // A job or a peer is reading it, or a cut with it is on its way to the log. Even forgetting waits for
                // that.
                _ if stored.is_open() => Need::Required,
                _ if stored.is_forgotten => Need::Forgotten,
                Some(need) => *need,
                // It has come after the needs were collected.
                None => Need::Required,
            };
            if need == Need::Required {
                stored.needed = now;
            } else if stored.added + Duration::from_mins(1) < now {
                state.trees.remove(version);
            }
            let former = stored.former;
            let bytes = stored.patch.bytes;
            let added = stored.added;
            let needed = stored.needed;
            candidates.insert(*version, Candidate { former, bytes, need, added, needed });
        }
        candidates
    }

    /// Gives a version a patch from an earlier one in its chain.
    fn merge(&self, version: ContentId, onto: Option<ContentId>) -> Result<(), PatchError> {
        let scratch = self.scratch(&self.dir()?);
        let file = scratch.create()?;
        self.write_patch(&scratch.dir, &file, &Summary { basis: onto, sums: Vec::new() }, version)?;
        // A start takes the age of a version from the time of its file, and a merge must not make it young again.
        let added = self.state().versions.get(&version).map_or_default(|stored| stored.added);
        file.set_mtime(Time { secs: added.as_secs().try_into().unwrap_or(0), nanos: 0 })?;
        let mut patch =
            Arc::new(self.store_file(&scratch.dir, &scratch.name, Header::read(&file)?)?);
        let mut state = self.state();
        // Either version may have been found damaged meanwhile. Then it is the new patch that is retired, not the old
        // one.
        let are_sound = onto.into_iter().chain([version]).all(|version| state.is_sound(version));
        if are_sound && let Some(stored) = state.versions.get_mut(&version) {
            std::mem::swap(&mut stored.patch, &mut patch);
            stored.former = onto;
        }
        drop(state);
        patch.retire();
        Ok(())
    }

    /// Removes versions, successors first, unless they have been opened, or have got a successor since the decision.
    fn remove(&self, versions: &[ContentId], is_unchanged: impl Fn(&ContentId, Duration) -> bool) {
        let mut state = self.state();
        let mut removed = Vec::new();
        let mut successors = state.successors();
        for version in versions {
            // A successor needs this patch: its merge has failed, or it is new.
            let is_free = successors.get(&Some(*version)).is_none_or(Vec::is_empty)
                && state.versions.get(version).is_some_and(|stored| {
                    !stored.is_open() && is_unchanged(version, stored.needed)
                });
            if is_free && let Some(stored) = state.versions.remove(version) {
                successors
                    .entry(stored.former)
                    .or_default()
                    .retain(|successor| successor != version);
                state.trees.remove(version);
                stored.patch.retire();
                removed.push(stored);
            }
        }
        // `removed` is dropped after this, so that no other thread waits for the lock while files are deleted.
        drop(state);
    }

    /// Gives up all broken versions once they have waited in vain for a repair. If one of them is forgotten they go at
    /// once: its bytes have to go, and a broken chain cannot be merged to keep the others.
    fn remove_broken(&self, now: Duration) {
        let mut state = self.state();
        let mut broken = state.broken.iter().filter_map(|version| state.versions.get(version));
        if broken.clone().any(|stored| stored.is_forgotten)
            || broken.all(|stored| stored.added + REPAIR_WAIT < now)
        {
            for version in std::mem::take(&mut state.broken) {
                state.trees.remove(&version);
                state.versions.remove(&version).inspect(|stored| stored.patch.retire());
            }
        }
    }
}
