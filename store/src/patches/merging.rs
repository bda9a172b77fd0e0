//! Carries out the [thinning](super::thinning) of the store. A merged patch is durable before those that it replaces go.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pickbox_types::content_id::ContentId;
use pickbox_types::thinning::HistorySize;
use pickbox_types::time::Time;

use super::format::Header;
use super::thinning::{Candidate, Need, plan};
use super::{PatchError, PatchStore, Summary};

/// A chain with a damaged patch waits for its repair so long after its last version came.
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
            if let Err(error) = self.merge(version, onto) {
                log::warn!("event=merge_failed version={version} error=\"{error}\"");
            }
        }
        let is_unchanged = |version: &ContentId, needed| {
            candidates.get(version).is_some_and(|it| it.needed == needed)
        };
        self.remove(&plan.removals, is_unchanged);
        self.remove_broken(now);
        Ok(plan.optional)
    }

    /// The versions that can be read. Only those that are required keep their trees in memory.
    fn candidates(
        &self,
        needs: &BTreeMap<ContentId, Need>,
        now: Duration,
    ) -> BTreeMap<ContentId, Candidate> {
        let mut guard = self.state();
        let mut candidates = BTreeMap::new();
        let state = &mut *guard;
        for (version, stored) in
            state.versions.iter_mut().filter(|(it, _)| !state.broken.contains(it))
        {
            let need = match needs.get(version) {
                _ if stored.is_open() => Need::Required,
                _ if stored.is_forgotten => Need::Forgotten,
                Some(need) => *need,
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
        self.write_patch(
            (&scratch.dir, &file),
            &Summary { basis: onto, sums: Vec::new() },
            version,
        )?;
        let added = self.state().versions.get(&version).map(|it| it.added).unwrap_or_default();
        file.set_mtime(Time { secs: added.as_secs().try_into().unwrap_or(0), nanos: 0 })?;
        let mut patch =
            Arc::new(self.store_file((&scratch.dir, &scratch.name), Header::read(&file)?)?);
        let mut state = self.state();
        let are_sound = onto.into_iter().chain([version]).all(|it| state.is_sound(it));
        if let Some(stored) = state.versions.get_mut(&version).filter(|_| are_sound) {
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
            let is_free = successors.get(&Some(*version)).is_none_or(Vec::is_empty)
                && state
                    .versions
                    .get(version)
                    .is_some_and(|it| !it.is_open() && is_unchanged(version, it.needed));
            if is_free && let Some(stored) = state.versions.remove(version) {
                successors.entry(stored.former).or_default().retain(|it| it != version);
                state.trees.remove(version);
                stored.patch.retire();
                removed.push(stored);
            }
        }
        // The files go after the lock.
        drop(state);
    }

    /// Gives up the broken versions once they have waited in vain, or as soon as one of them is forgotten.
    fn remove_broken(&self, now: Duration) {
        let mut state = self.state();
        let mut broken = state.broken.iter().filter_map(|it| state.versions.get(it));
        if broken.clone().any(|it| it.is_forgotten) || broken.all(|it| it.added + REPAIR_WAIT < now)
        {
            for version in std::mem::take(&mut state.broken) {
                state.trees.remove(&version);
                state.versions.remove(&version).inspect(|it| it.patch.retire());
            }
        }
    }
}
