//! Replaces damaged *objects* of the history, the files that hold old versions, with copies from other nodes.
//!
//! A scrub finds them, or the check after a power outage: objects are not synced one by one, so an outage may tear
//! recent ones. The copy is fetched into staging, and moved from there into the history.

use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::time::Time;

use super::ROTTEN_MAX;
use crate::contents::{ContentCommand, FetchFailure};
use crate::engine::fatal::Fatal;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::state_file::{self, Survives};

/// The file of the state directory with the time of a power outage, until the objects that it may have damaged are read.
const UNCHECKED_FILE: &str = "unchecked-versions";

impl Engine {
    /// Asks the worker to read the objects that a power outage may have damaged, also if a former run did not finish
    /// that.
    pub(in crate::engine) fn check_versions_after_outage(&mut self) {
        let state = self.disk.state.dir();
        let unfinished = match state.as_ref().map(|dir| state_file::load(dir, UNCHECKED_FILE)) {
            // `time` is `None` if there is no such file.
            Ok(Ok(Some(time))) => time,
            // The file is damaged or cannot be read. Without a time, all objects are read.
            _ => Some(Time::default()),
        };
        // The worker reads all objects from a while before `noticed` up to now. So the time of an unfinished check,
        // which is earlier, covers the present outage too.
        let Some(noticed) = unfinished.or(self.lifecycle.outage.as_ref().map(|outage| outage.time))
        else {
            return;
        };
        let save = |dir| state_file::save(&dir, UNCHECKED_FILE, &Some(noticed), Survives::Outage);
        if let Err(error) = state.map_err(Into::into).and_then(save) {
            log::warn!("event=history_failed error=\"{error}\"");
        }
        self.out.push_back(Outgoing::Content(ContentCommand::VerifyAfterOutage(noticed)));
    }

    /// The worker has read those objects. If the note cannot be removed, the next run only reads them again.
    pub(in crate::engine) fn versions_checked_after_outage(&self) {
        // If the same content came into the history again before the check, it took the place of the damaged object.
        // That one was not read, and lies in `former/` until a trim deletes it. This only frees its space sooner.
        self.disk.history.request_trim();
        let _ = self.disk.state.dir().map(|dir| dir.unlink(&Name::made(UNCHECKED_FILE.to_owned())));
    }

    /// An object of the history cannot be read, or was corrupt and is removed.
    pub(in crate::engine) fn version_damaged(&mut self, content: ContentId) -> Result<(), Fatal> {
        // A removed object that no listed version names is not needed.
        let Some(size) = self.size_of_version(content)? else { return Ok(()) };
        if self.scrubs.versions.len() < ROTTEN_MAX {
            self.scrubs.versions.insert(content, size);
            self.fetch_from(content, size, Vec::new());
        } else {
            // Each retry asks for all waiting repairs, so their number is bounded. This one is left to the background
            // work that fetches missing old versions.
            self.fetch_version_later(content, size);
        }
        Ok(())
    }

    /// The size of a content that belongs into the history of this node.
    fn size_of_version(&self, content: ContentId) -> Result<Option<u64>, Fatal> {
        let rows = self.index.newest_history(&HistoryFilter::Content(content), 1)?;
        if let Some(Body::File { size, .. }) = rows.first().map(|row| &row.body) {
            return Ok(Some(*size));
        }
        // No listed version names it, but it is there and unreadable, and a snapshot may need it. If it was removed,
        // `object_was_corrupt` has had the contents of snapshots checked, which fetches it.
        let object = self.disk.history.open_object(content);
        Ok(object.and_then(|file| file.stat().ok()).map(|stat| stat.size))
    }

    /// A content is in staging. If its object in the history is damaged, it goes there. That takes it out of staging,
    /// so files of the folder come first: rotten ones, and those that wait to be placed. `retry_versions` fetches it
    /// again then.
    pub(in crate::engine) fn repair_version(&mut self, content: ContentId) -> Result<(), Fatal> {
        if !self.scrubs.versions.contains_key(&content)
            || self.scrubs.has_rotten_file_with(content)
            || self.inbound.stuck.wants(content)
            // Without the copy, the repair would be struck off below although nothing has replaced the object.
            || !self.look_in_staging(content).surely_exists()
        {
            return Ok(());
        }
        self.scrubs.versions.remove(&content);
        // The version was dropped from the history meanwhile.
        if self.size_of_version(content)?.is_none() {
            return Ok(());
        }
        // An object that is still there was unreadable. A corrupt one was removed and logged when it was found, and is
        // not listed again here.
        let is_listed = self.disk.history.has(content);
        // The copy takes the place of any object with this hash. The worker counts one offer of the given node as used.
        // A repair uses no other node's offer, so it gives `self.me`, and the worker fetches the content again if their
        // offers need it.
        let is_replaced = self.retire_staged(content, self.me);
        if !is_replaced {
            self.scrubs.problems.add(format!(
                "the old version {content} is damaged, and its intact copy could not be stored: check the disk, \
                 and run `pickbox scrub` again"
            ));
        } else if is_listed {
            self.scrubs.repaired.add(format!(
                "the old version {content} could not be read and has been replaced with an intact copy"
            ));
        }
        Ok(())
    }

    /// Gives up on an object of the history that cannot be fetched. An unreadable one stays, so the next scrub tries
    /// again.
    pub(in crate::engine) fn version_not_fetched(&mut self, content: ContentId, why: FetchFailure) {
        // This node is only fetching too much at once, and the next tick asks again.
        if why == FetchFailure::Busy {
            return;
        }
        let Some(size) = self.scrubs.versions.remove(&content) else { return };
        // No node could be asked, so one may still have it. After any other failure, the nodes that answered lack it,
        // or this disk cannot take it. It is not queued then.
        if why == FetchFailure::NobodyReachable {
            self.fetch_version_later(content, size);
        }
        // As in `repair_version`, only an unreadable object is listed. A corrupt one was logged when it was removed.
        if self.disk.history.has(content) {
            self.scrubs.problems.add(format!(
                "the old version {content} cannot be read, and no intact copy could be fetched: \
                 check the disk, and run `pickbox scrub` again when all hosts are online"
            ));
        }
        // This ends a fetch that still runs, unless a file or a client wants the content too.
        self.release_unwanted(Some(content));
    }

    /// Fetches again for the objects whose copies were needed elsewhere first.
    pub(super) fn retry_versions(&mut self) {
        for (content, size) in self.scrubs.versions.clone() {
            self.fetch_from(content, size, Vec::new());
        }
    }
}
