//! Checkpoints: make the index and the files durable, then let the log drop the entries before. For an edit only the
//! log is synced, so until then it may have the only durable copy.
//!
//! 1. Files that disk and log agreed on since the last checkpoint are synced on another thread: placed files, and
//!    committed edits of this node. Files that come meanwhile are synced next, the last few on this thread.
//! 2. The index is committed durably and a new journal begins.
//! 3. The log may drop the entries before, unless it keeps them for others (see `kept_log`).
//!
//! The *floor* is the entry up to which all files are placed and synced. Files of later entries are perhaps not on the
//! disk, so they are checked after a power outage (see `outage_recovery`). That check goes by the entry that changed a
//! file, so a large version from below the floor is synced before it is placed again.
//!
//! Setting `bytes_since_checkpoint` to at least 1 asks for a checkpoint even if no entry follows.

use std::collections::BTreeMap;

use pickbox_fs::FolderError;
use pickbox_raft_core::ids::{Index, LogPosition};

use crate::engine::disk::folder_identity::Standing;
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::engine::lifecycle::folder_age::FolderAge;
use crate::engine::lifecycle::outage::Outage;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::LocalId;
use crate::syncer::{SyncDone, SyncJob};

/// While more files than this wait to be placed, the floor of checkpoints stays where it is.
const LATE_FILES_MAX: usize = 256;
/// The time between two checkpoints of a server that is catching up beside a witness.
const SECOND_COPY_MS: u64 = 500;

impl Engine {
    /// When [`Self::checkpoint_tick`] has work.
    pub(super) fn checkpoint_deadline(&self) -> Option<u64> {
        let next_ms = self.next_tick(self.wants_checkpoint())?;
        // An open outage may end at any tick, and the spool is drained a part at each tick.
        let has_steps = self.lifecycle.outage.is_some() || self.has_spool();
        match self.lifecycle.checkpoint.due_ms(self.lifecycle.bytes_since_checkpoint) {
            Some(due_ms) if !has_steps => Some(due_ms.max(next_ms)),
            _ => Some(next_ms),
        }
    }

    fn wants_checkpoint(&self) -> bool {
        // Only a checkpoint ends an open power outage.
        let changed = self.lifecycle.bytes_since_checkpoint > 0 || self.lifecycle.outage.is_some();
        // On a full disk a checkpoint would write before it frees anything. `waits_for_space` is the result of the last
        // check, which will do here: `seal` asks the file system again. While the start replays the log (not
        // `is_live`), it is not known which files are still to be placed, so the floor could pass files that the disk
        // lacks.
        let is_able = self.is_live() && !self.waits_for_space();
        // A second checkpoint would overwrite `running`, and the end of the first sync would vouch for its files too.
        self.lifecycle.checkpoint.running.is_none() && is_able && changed
    }

    /// Asks for a checkpoint after this time. A later call replaces the request, even one for an earlier time.
    pub(in crate::engine) fn checkpoint_within(&mut self, ms: u64) {
        self.lifecycle.checkpoint.wanted_ms = Some(self.clock.now_ms + ms);
        self.lifecycle.bytes_since_checkpoint = self.lifecycle.bytes_since_checkpoint.max(1);
    }

    /// The placed index that the leader may rely on. Beside a witness, that can take a checkpoint (see `second_copy`).
    pub(in crate::engine) fn vouched_for(&mut self, placed: Index) -> Index {
        if self.index.members().witness().is_none() {
            return placed;
        }
        let checkpoint = &self.lifecycle.checkpoint;
        let is_coming = checkpoint.running.is_some() || checkpoint.wanted_ms.is_some();
        let vouching = self.lifecycle.second_copy.vouch(placed);
        if vouching.needs_checkpoint && !is_coming {
            self.checkpoint_within(SECOND_COPY_MS);
        }
        vouching.placed
    }

    pub(in crate::engine) fn checkpoint_tick(&mut self) -> Result<(), Fatal> {
        // The spool has small contents that wait to be placed. A checkpoint would write them to staging all at once,
        // and edits would wait. So it is emptied in steps first, and `drains_spool` is true meanwhile.
        if !self.wants_checkpoint() || self.drains_spool() {
            return Ok(());
        }
        // While a power outage is open, a user's change of a suspect file during a later stop of the daemon could count
        // as damage, and be undone. So it is closed as soon as it is repaired (`is_outage_settled`), ahead of the
        // usual time. After a `failed` checkpoint it waits for that time, or there would be a try at every tick.
        let settled = self.lifecycle.outage.is_some()
            && !self.lifecycle.checkpoint.failed
            && self.is_outage_settled()?;
        let bytes = self.lifecycle.bytes_since_checkpoint;
        let now_ms = self.clock.now_ms;
        if settled || self.lifecycle.checkpoint.due_ms(bytes).is_some_and(|due_ms| due_ms <= now_ms)
        {
            self.lifecycle.checkpoint.rounds = 0;
            self.lifecycle.checkpoint.wanted_ms = None;
            self.start_sync()?;
        }
        Ok(())
    }

    fn start_sync(&mut self) -> Result<(), Fatal> {
        if let Some(job) = self.begin_checkpoint()? {
            self.out.push_back(Outgoing::Sync(job));
        } else {
            self.lifecycle.checkpoint.failed = true;
            self.lifecycle.checkpoint.last_ms = self.clock.now_ms;
            self.lifecycle.bytes_since_checkpoint = self.lifecycle.bytes_since_checkpoint.max(1);
        }
        Ok(())
    }

    /// The last entry up to which all files are placed, which becomes the next floor.
    fn placed_before(&self) -> Index {
        let Some(since) = self.inbound.unplaced.since() else { return self.index.position().index };
        let before = Index::new(since.get().saturating_sub(1));
        // The files of a state that was taken over are of older entries than `since`. If the floor passed them, each
        // large one would need a sync of its own when it is placed. For a few files those syncs are cheap, so the floor
        // may rise. It stays below `since` in any case: a power outage may tear the files that are placed later.
        let is_many = self.inbound.unplaced.len() > LATE_FILES_MAX;
        if is_many { before.min(self.lifecycle.checkpoint.floor.index) } else { before }
    }

    /// Whether a checkpoint vouches for the files that were last changed by this entry, or is about to. If one of them
    /// is placed again, as in a repair, no check after a power outage would cover it.
    pub(in crate::engine) fn is_below_floor(&self, changed: Index) -> bool {
        let checkpoint = &self.lifecycle.checkpoint;
        changed <= checkpoint.floor.index.max(checkpoint.placed)
    }

    /// Begins a checkpoint and returns the sync that it needs. `None` if small contents could not be written to
    /// staging: then only the log has them.
    pub(in crate::engine) fn begin_checkpoint(&mut self) -> Result<Option<SyncJob>, Fatal> {
        // A tool such as `rsync -X` may have removed the attribute by which the next start recognises the folder.
        self.keep_mark();
        // These notes serve only the repair of a power outage. A later one gets its own from the entries that it replays.
        if self.lifecycle.outage.is_none() {
            self.lifecycle.own_writes.clear();
        }
        self.end_lost_directories()?;
        if let Err(error) = self.put_incoming_aside() {
            if self.may_log() {
                log::error!("event=checkpoint_failed error=\"{error}\"");
            }
            return Ok(None);
        }
        self.lifecycle.checkpoint.running = Some(self.index.position());
        self.lifecycle.checkpoint.placed = self.placed_before();
        self.lifecycle.second_copy.begin_sync(self.inbound.unplaced.floor);
        // Both are decided now, since only what is done by now is covered by this sync. An *adoption* is the comparison
        // of a folder without rows with the log. Its stored note may go only together with the durable rows, or the
        // next start would send outdated files as edits.
        self.lifecycle.checkpoint.settles_outage =
            self.lifecycle.outage.is_some() && self.is_outage_settled()?;
        self.lifecycle.checkpoint.ends_adoption =
            !self.has_leftovers_of_services()? && self.conclude_adoption()?;
        self.lifecycle.bytes_since_checkpoint = 0;
        // A sync that did not end does not count. This happens when the node stops.
        let under_way = std::mem::take(&mut self.lifecycle.checkpoint.syncing);
        self.lifecycle.unsynced.extend(under_way);
        self.lifecycle.checkpoint.syncing = std::mem::take(&mut self.lifecycle.unsynced);
        if self.lifecycle.checkpoint.syncing.whole {
            return Ok(Some(SyncJob::All));
        }
        self.job_for_rows().map(Some)
    }

    /// The job that syncs the rows of this checkpoint one by one.
    fn job_for_rows(&self) -> Result<SyncJob, Fatal> {
        let (mut paths, mut holders) = (Vec::new(), BTreeMap::new());
        for id in &self.lifecycle.checkpoint.syncing.rows {
            // A row without a path is in quarantine, and is not synced. Nor is a file that is renamed before the syncer
            // reaches it. Its row is listed again when it is placed, or its next change is committed.
            let Some(path) = self.path_of_row(*id)? else { continue };
            // That does not hold if its directory is renamed, so the syncer has to notice that.
            if let (Some((holder, _)), Some(row)) = (path.split(), self.row(*id)?)
                && row.parent != LocalId::ROOT
                && let Some(stat) = self.seen_stat(row.parent)?
            {
                holders.insert(holder, stat.ino);
            }
            paths.push(path);
        }
        Ok(SyncJob::Files { paths, holders })
    }

    /// Syncs on this thread the few files that were placed during the sync. The index contains them, so their entries
    /// would not be applied again after a power outage, and a power outage of all nodes would lose their bytes. Returns
    /// the position up to which all is synced now; `None` after a failure.
    fn catch_up_sync(&mut self, position: LogPosition) -> Result<Option<LogPosition>, Fatal> {
        // No entry came during the sync. What was placed meanwhile is of entries after `placed`, which stay above the
        // floor. `begin_checkpoint` has written their small contents to staging. A large file that a repair places is
        // of an older entry, and was synced before it was placed (`is_below_floor`).
        if self.index.position() == position {
            return Ok(Some(position));
        }
        let Some(job) = self.begin_checkpoint()? else {
            self.lifecycle.checkpoint.failed = true;
            return Ok(None);
        };
        let now = self.lifecycle.checkpoint.running.take();
        let syncing = std::mem::take(&mut self.lifecycle.checkpoint.syncing);
        match crate::syncer::sync(&self.disk.folder, &job) {
            Ok(()) => Ok(now),
            Err(why) => {
                log::error!("event=checkpoint_failed error=\"{why}\"");
                self.lifecycle.checkpoint.failed = true;
                self.lifecycle.unsynced.extend(syncing);
                self.lifecycle.bytes_since_checkpoint =
                    self.lifecycle.bytes_since_checkpoint.max(1);
                Ok(None)
            }
        }
    }

    /// Takes the result of the syncer, and completes the checkpoint or begins another round.
    pub(in crate::engine) fn synced(&mut self, done: &SyncDone) -> Result<(), Fatal> {
        let Some(position) = self.lifecycle.checkpoint.running.take() else { return Ok(()) };
        self.lifecycle.checkpoint.last_ms = self.clock.now_ms;
        let synced = std::mem::take(&mut self.lifecycle.checkpoint.syncing);
        self.lifecycle.checkpoint.failed = done.failed.is_some();
        if let Some(why) = &done.failed {
            log::error!("event=checkpoint_failed error=\"{why}\"");
            self.lifecycle.unsynced.extend(synced);
            self.lifecycle.bytes_since_checkpoint = self.lifecycle.bytes_since_checkpoint.max(1);
            return Ok(());
        }
        // Many files came during the sync, and edits would wait while this thread synced them. The rounds are limited,
        // or a checkpoint would never end under steady load.
        // Without a new entry no further sync is needed, however many files were placed (see `catch_up_sync`).
        if self.index.position() != position && !self.lifecycle.unsynced.is_few() {
            // The file system was synced a moment ago, so another sync of all is quicker than one for each file.
            if synced.whole {
                self.lifecycle.unsynced.insert_all();
            }
            if self.lifecycle.checkpoint.takes_round() {
                return self.start_sync();
            }
        }
        // When the rounds are used up, this thread syncs all that is left, however much. Edits wait meanwhile.
        let Some(position) = self.catch_up_sync(position)? else { return Ok(()) };
        if !self.seal(position)? {
            self.lifecycle.bytes_since_checkpoint = self.lifecycle.bytes_since_checkpoint.max(1);
            return Ok(());
        }
        self.lifecycle.checkpoint.count += 1;
        self.lifecycle.second_copy.end_checkpoint(self.lifecycle.checkpoint.floor.index);
        self.lifecycle.kept_log.checkpointed(position.index);
        self.release_log();
        log::debug!("event=checkpoint index={}", position.index);
        Ok(())
    }

    /// Commits the index durably; false if the disk is too full.
    fn seal(&mut self, position: LogPosition) -> Result<bool, Fatal> {
        let state = self.disk.state.dir()?;
        // After a failed write the index would refuse all calls.
        if self.is_short_of_space() {
            return Ok(false);
        }
        // A file system that was rolled back during this run must not get a checkpoint that vouches for it.
        self.check_stamp()?;
        match self.rows.rotate_journal(&state) {
            Err(FolderError::NoSpace(_)) => return Ok(false),
            other => other?,
        }
        // A file that is applied but not placed yet was not synced, so it has to stay above the floor.
        let index = position.index.min(self.lifecycle.checkpoint.placed);
        self.lifecycle.checkpoint.floor = LogPosition { index, ..position };
        let bytes =
            postcard::to_vec(&self.lifecycle.checkpoint.floor).map_err(|_| Fatal::Encode)?;
        self.set_meta("floor", &bytes)?;
        if std::mem::take(&mut self.lifecycle.checkpoint.settles_outage) {
            // This is the key of the open power outage.
            self.drop_meta("cut")?;
            self.lifecycle.outage = None;
            self.lifecycle.outage_span = None;
            self.lifecycle.unfound.clear();
            self.lifecycle.first_look.end();
        } else if let Some(Outage { time, .. }) = self.lifecycle.outage {
            // Changes of checked files are edits again, even while other files are still suspect. With `since: None`,
            // the next start searches for no further suspects, and takes only `left`.
            let left = self.lifecycle.suspects.iter().copied().collect();
            self.note_outage(Outage { since: None, time, left })?;
        }
        if std::mem::take(&mut self.lifecycle.checkpoint.ends_adoption) {
            adoption::drop_notes(&self.index)?;
            self.lifecycle.adoption = None;
        }
        if let Some(adoption) = &mut self.lifecycle.adoption {
            adoption.save(&self.index)?;
        }
        // If a new folder has got all its files, that is stored now that they are synced. A node that restarts without
        // a majority could not find it out again, and would report its folder as incomplete.
        self.store_filling()?;
        // The index has the rows now, but only the journal has the proposal in flight.
        let flight = self.outbound.in_flight.take();
        self.note_flight(flight.as_ref());
        self.outbound.in_flight = flight;
        self.flush_journal()?;
        if !self.is_journal_written() {
            // Only the former journal has the note about the proposal, so it must stay. What has changed above does no
            // harm: the files are synced, the log keeps its entries, and a crash goes back to the last checkpoint.
            return Ok(false);
        }
        // The list of changes that clients follow, and the count by which mass overwrites are held, could be rebuilt
        // only from the entries that are about to be dropped.
        self.save_changes()?;
        self.save_overwrites()?;
        // Those entries also have the small old versions that the history has packed. A failure is only logged, since
        // it costs just this node's copies of old versions.
        self.disk.history.sync_packs();
        // By the stamp, a later start notices a disk snapshot from before this checkpoint.
        self.advance_stamp()?;
        self.index.checkpoint()?;
        self.rows.remove_older_journals(&state)?;
        // A folder that is being adopted may still have files of any age, and one that is gone is not written to.
        if self.lifecycle.adoption.is_none() && self.disk.standing != Standing::Gone {
            let newest_ms = self.index.past().map_or(0, |past| past.newest_ms);
            let age = FolderAge { index, newest_ms };
            self.lifecycle.age_notes.write(self.disk.folder.root(), &state, age);
        }
        Ok(true)
    }

    /// Ends this run with a checkpoint. Without one, the next start recovers from the log and the journal, as after a
    /// kill: only the log may have the contents of the last entries.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn stop(mut self) -> Result<(), Fatal> {
        self.give_up_requests();
        let sealed = self.last_checkpoint();
        if !matches!(sealed, Ok(true)) {
            // A durable index would claim entries whose files are not synced, and they would not be applied again.
            self.index.abandon();
        }
        sealed.map(drop)
    }

    /// Makes a checkpoint that marks the stop as clean; false if that is not possible.
    fn last_checkpoint(&mut self) -> Result<bool, Fatal> {
        // During the replay the floor could pass files that are not placed, and on a full disk the index cannot be
        // written.
        if !self.is_live() || self.is_short_of_space() {
            return Ok(false);
        }
        let Some(job) = self.begin_checkpoint()? else { return Ok(false) };
        if let Err(why) = crate::syncer::sync(&self.disk.folder, &job) {
            log::error!("event=checkpoint_failed error=\"{why}\"");
            return Ok(false);
        }
        // This sets the log's time on the directories that are due, and notes that. Without the note, the next start
        // would undo a `touch` of a directory that a user makes while the daemon is down.
        self.settle_directory_times()?;
        // With this, the next start does not take a reboot for a power outage.
        self.set_meta("mark", b"clean")?;
        let is_sealed = self.seal(self.index.position())?;
        if !is_sealed {
            log::warn!("event=checkpoint_failed error=\"the disk is full\"");
        }
        Ok(is_sealed)
    }

    /// Stores a value in the engine's own table of the index; durable with the next checkpoint.
    pub(in crate::engine) fn set_meta(&mut self, key: &str, value: &[u8]) -> Result<(), Fatal> {
        set_meta_of(&self.index, key, value)
    }

    pub(in crate::engine) fn drop_meta(&mut self, key: &str) -> Result<(), Fatal> {
        drop_meta_of(&self.index, key)
    }

    pub(in crate::engine) fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, Fatal> {
        meta_of(&self.index, key)
    }
}
