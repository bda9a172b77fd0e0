//! What a power outage leaves of the history. An object comes by a rename, and is synced only on request.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

use super::{HistoryStore, names};
use crate::contents::file_hash::check_file;

/// An object that is so much older than the newest one is on the disk. By default, Linux writes back after 30 s.
const WRITTEN_BACK_SECS: i64 = 3_600;

/// A request to sync the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SyncRequest(u64);

/// The last request, and the last one that was carried out.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Syncs {
    requested: SyncRequest,
    done: SyncRequest,
}

impl HistoryStore {
    /// Asks for a call of [`Self::sync_if_requested`].
    pub(crate) fn request_sync(&self) -> SyncRequest {
        let mut usage = self.usage();
        usage.syncs.requested.0 += 1;
        self.request_trim();
        usage.syncs.requested
    }

    /// Whether all contents are durable that were here at the time of a request.
    pub(crate) fn is_synced(&self, request: SyncRequest) -> bool {
        request <= self.usage().syncs.done
    }

    /// Makes all contents durable, if the engine waits for that. After a failure, the next call tries again.
    pub fn sync_if_requested(&self) {
        let Syncs { requested, done } = self.usage().syncs;
        if requested == done {
            return;
        }
        self.sync_packs();
        match self.dir.sync_file_system() {
            Ok(()) => self.usage().syncs.done = requested,
            Err(error) => log::warn!("event=history_failed error=\"{error}\""),
        }
    }

    /// The objects that may not have been on the disk at a power outage, which was noticed at this time.
    ///
    /// # Errors
    /// When the history cannot be listed.
    pub fn at_risk_in_cut(&self, noticed: Time) -> Result<Vec<ContentId>, FolderError> {
        let mut objects = Vec::new();
        self.each_object(|object| {
            objects.push((object.since, object.content));
            Ok::<_, FolderError>(())
        })?;
        // The host may have been off for any time.
        let last = objects.iter().map(|(since, _)| *since).filter(|since| *since < noticed).max();
        let from = last.unwrap_or_default().secs.saturating_sub(WRITTEN_BACK_SECS);
        Ok(objects.into_iter().filter(|(since, _)| since.secs >= from).map(|(_, it)| it).collect())
    }

    /// The objects whose contents pass a test.
    pub(crate) fn objects_with(
        &self,
        is_meant: impl Fn(ContentId) -> bool,
    ) -> Result<Vec<ContentId>, FolderError> {
        let mut contents = Vec::new();
        self.each_object(|object| {
            contents.extend(is_meant(object.content).then_some(object.content));
            Ok::<_, FolderError>(())
        })?;
        Ok(contents)
    }

    /// Leaves one of two files with the same content as its object, and the other at `name` in `from`. The version counts
    /// as displaced now, and is at least as durable and intact as before.
    pub(super) fn renew(
        &self,
        from: &Dir,
        name: &Name,
        stat: &Stat,
        content: ContentId,
    ) -> Result<(), FolderError> {
        if stat.size <= INLINE_BYTES_MAX
            && let Some(known) = self.open_object(content)
            && check_file(&known, content).is_ok_and(|checked| checked.mismatch.is_none())
            && known.touch().is_ok()
        {
            return Ok(());
        }
        match from.file(name) {
            Found::Present(file) => file.sync_data().map_err(|error| self.failure(&error))?,
            Found::Absent => {}
            // A durable object must not give way to bytes that a power outage can take.
            Found::Unknown(_) => from.sync_file_system()?,
        }
        let absent = || FolderError::Absent(self.dir.path().clone());
        let (group, object) = names(content).ok_or_else(absent)?;
        from.exchange(name, &self.dir.open_dir(&group)?, &object)
    }
}
