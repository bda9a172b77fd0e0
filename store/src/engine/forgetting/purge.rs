//! Removes forgotten contents from the history and the replicated log, a little at each tick.
//!
//! `pickbox forget` promises that old versions, such as a leaked secret, are gone from the disk. So a *purge* counts as
//! done only when the log has deleted the entries, and the history was cleared at a time when no forgotten content
//! could enter it any more. Then the purge is *final*.

use std::collections::BTreeSet;

use crossbeam_channel::{TryRecvError, bounded};
use pickbox_raft::api::Command;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::{HistoryFilter, HistoryKey};
use pickbox_types::name::RelPath;

use super::{LogErasure, Purge, PurgeStep};
use crate::contents::history::TrimError;
use crate::engine::fatal::Fatal;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// The row of the engine's table with the last entry that is carried out.
const DONE_ROW: &str = "forgotten";
/// The work of one tick, in contents that are looked up.
const WORK_PER_TICK: usize = 2_048;
/// The work of removing a content, which may take a sync.
const REMOVAL_WORK: usize = 32;
/// The time between two checkpoints while the log still has the entries.
const CHECKPOINT_EVERY_MS: u64 = 2_000;
/// The time after which the steps are repeated if the disk refused one.
const RETRY_MS: u64 = 10_000;

impl Engine {
    /// Takes over how far the last run got.
    pub(in crate::engine) fn load_forgetting(&mut self) -> Result<(), Fatal> {
        let stored = self.meta(DONE_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        self.forgetting.done = stored.unwrap_or_default();
        Ok(())
    }

    /// Makes this start remove all forgotten contents again, because the disk was restored from a backup or a snapshot,
    /// which may have brought them back.
    pub(in crate::engine) fn repeat_forgetting(&mut self) -> Result<(), Fatal> {
        self.drop_meta(DONE_ROW)
    }

    pub(in crate::engine) fn forgetting_deadline(&self) -> Option<u64> {
        self.next_tick(self.forgetting.done < self.index.last_forget())
    }

    pub(in crate::engine) fn forgetting_tick(&mut self) -> Result<(), Fatal> {
        let through = self.index.last_forget();
        // Until the log is applied, the index may not know all versions, and those would be removed as unknown.
        // `is_live` says that the start has replayed it.
        if through <= self.forgetting.done || !self.is_live() {
            return Ok(());
        }
        let mut purge = match self.forgetting.purge.take() {
            Some(purge) if purge.through == through => purge,
            // A later `forget` starts the steps anew, and covers the earlier ones.
            _ => {
                // Snapshots lose the forgotten versions too, so their contents are counted again.
                self.snapshots_changed();
                let step = PurgeStep::Begin;
                let log = LogErasure::default();
                let sizes = BTreeSet::new();
                Purge { through, step, is_final: false, sizes, log, waits: None, next_ms: 0 }
            }
        };
        self.erase_log(&mut purge);
        if self.clock.now_ms >= purge.next_ms {
            match self.purge_steps(&mut purge) {
                // The node can go on with files that it cannot remove.
                Err(Fatal::Folder(error)) => {
                    log::warn!("event=forget_failed error=\"{error}\"");
                    purge.waits = Some(format!("its state directory refuses: {}", error.errno()));
                    purge.step = PurgeStep::Begin;
                    purge.next_ms = self.clock.now_ms + RETRY_MS;
                }
                other => other?,
            }
        }
        // The client is told that the bytes are gone once `done` moves. That would be false while a place is not
        // visited (`step`), a content may have come in behind the steps (`is_final`), or the log still has small
        // contents in its entries (`log`).
        if purge.step != PurgeStep::End || !purge.is_final || !purge.log.is_done {
            self.forgetting.purge = Some(purge);
            return Ok(());
        }
        log::info!("event=forgotten_removed index={through}");
        self.forgetting.done = through;
        // The checkpoint syncs the removals before it stores that they are done.
        self.lifecycle.unsynced.insert_all();
        self.checkpoint_within(0);
        self.set_meta(DONE_ROW, &postcard::to_vec(&through).map_err(|_| Fatal::Encode)?)
    }

    /// Whether the log may still have forgotten contents. Meanwhile it is not kept for members that are behind.
    ///
    /// Otherwise one member that is offline would keep the secret on all other disks.
    pub(in crate::engine) fn is_erasing_log(&self) -> bool {
        self.forgetting.purge.as_ref().is_some_and(|purge| !purge.log.is_done)
    }

    /// Asks the log to continue in a new file, and makes checkpoints until it has deleted the old ones. Small contents
    /// are in the entries themselves, and the log deletes only files that a checkpoint covers.
    fn erase_log(&mut self, purge: &mut Purge) {
        let log = &mut purge.log;
        match log.answer.as_ref().map(crossbeam_channel::Receiver::try_recv) {
            _ if log.is_done => return,
            // The last request is not answered yet. Further ones would only pile up in the log's queue.
            Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(true)) => {
                log.is_done = true;
                return;
            }
            // The log still has the entries. A checkpoint syncs the disk, so one is not made at each tick.
            Some(Ok(false)) if self.clock.now_ms >= log.next_checkpoint_ms => {
                log.next_checkpoint_ms = self.clock.now_ms + CHECKPOINT_EVERY_MS;
                // The log is also kept for a while for peers that have fetched the state, which would delay the
                // erasure.
                self.end_finished_senders();
                self.checkpoint_within(0);
            }
            // A *release* tells the log that a checkpoint covers its entries, so that it may delete them. The log
            // ignores one while its own copy of the entries is not durable, so the last one is repeated.
            _ => self.release_log_again(),
        }
        let (reply, answer) = bounded(1);
        log.answer = Some(answer);
        self.out.push_back(Outgoing::Log(Command::Erase { through: purge.through, reply }));
    }

    /// Takes the steps of one tick. If something is in the way, they remove what they can, and are repeated later.
    fn purge_steps(&mut self, purge: &mut Purge) -> Result<(), Fatal> {
        let mut work = 0;
        while work < WORK_PER_TICK {
            purge.step = match purge.step.clone() {
                PurgeStep::End if purge.is_final => break,
                step @ (PurgeStep::Begin | PurgeStep::End) => {
                    // An obstacle is a place from which a forgotten content may yet enter the history: a file in the
                    // folder that is still to be replaced, the quarantine, or a transfer.
                    purge.waits = self.forget_obstacle(purge.through)?.map(str::to_owned);
                    purge.is_final = purge.waits.is_none();
                    // All that can be removed is gone. Another round is of use only when the obstacle is gone too.
                    if step == PurgeStep::End && !purge.is_final {
                        break;
                    }
                    PurgeStep::Listed(HistoryKey::default())
                }
                PurgeStep::Listed(after) => match self.index.forgotten(after, 1)?.pop() {
                    Some(row) => {
                        // The step `Discarded` hashes only files of these sizes, which saves reading all others.
                        purge.sizes.insert(row.size);
                        // A file may have got the same content again since it was forgotten. Then it is a new version,
                        // and stays (`is_forgotten` is false). `has_version` saves the removal, and its share of the
                        // tick, for what this history does not have.
                        let is_due = self.disk.history.has_version(row.content)
                            && self.index.is_forgotten(row.content)?;
                        work += 1 + if is_due { self.remove_version(row.content)? } else { 0 };
                        PurgeStep::Listed(row.key)
                    }
                    None => PurgeStep::Unlisted(0),
                },
                PurgeStep::Unlisted(group) => {
                    work += self.remove_unlisted(group)?;
                    match group.checked_add(1) {
                        Some(next) => PurgeStep::Unlisted(next),
                        None => self.clear_packs_and_former_log()?,
                    }
                }
                PurgeStep::Discarded(mut directories) => {
                    // The files that `--discard-local` moved aside may have forgotten contents too. Only those go,
                    // since the others may be a user's only copies.
                    if let Some(directory) = directories.pop() {
                        directories.extend(self.clear_discarded(&directory, &purge.sizes)?);
                        work += REMOVAL_WORK;
                        PurgeStep::Discarded(directories)
                    } else {
                        // The patches of a large file build on each other, so a forgotten one was only marked. It goes
                        // when the history merges it with its neighbours. `forget_obstacle` asks for that, and keeps
                        // the next round back until it is done.
                        purge.is_final &= !self.disk.history.patches().has_forgotten();
                        PurgeStep::End
                    }
                }
            };
        }
        Ok(())
    }

    /// Removes a content from the history, and returns the work of that.
    fn remove_version(&mut self, content: ContentId) -> Result<usize, Fatal> {
        self.disk.history.drop_object(content)?;
        // An open file would keep the bytes on the disk, and readable for clients.
        self.forget_open(content);
        Ok(REMOVAL_WORK)
    }

    /// Removes the contents that belong to no known file: rejected overwrites, corrupt copies, and versions that were
    /// never committed or have left the list. Any of them may be of the forgotten file. Returns the work of that. A
    /// `group` is the contents whose hash begins with this byte, which bounds one step.
    fn remove_unlisted(&mut self, group: u8) -> Result<usize, Fatal> {
        let mut work = 0;
        let mut contents = self.disk.history.patches().versions();
        contents.retain(|content| content.0.first() == Some(&group));
        // `flatten` drops only names that are no hashes. A failed listing is an error, and the steps begin again.
        contents.extend(self.disk.history.group(group)?.into_iter().flatten());
        for content in contents {
            // It stays if the list of old versions, a current file or a snapshot has it. The forgotten ones among those
            // were removed in the step before. Without any of the three tests, forgetting one path would remove the old
            // versions of others, the spare copies of current files, or what a snapshot needs.
            let is_known =
                !self.index.newest_history(&HistoryFilter::Content(content), 1)?.is_empty()
                    || !self.index.holders_of_content(content, 1)?.is_empty()
                    || self.index.is_pinned(content)?;
            work += if is_known { 1 } else { self.remove_version(content)? };
        }
        Ok(work)
    }

    /// Clears the packs, in which the history keeps small contents together, and a log that was set aside. Returns the
    /// next step. A log is set aside when its node is admitted anew.
    fn clear_packs_and_former_log(&mut self) -> Result<PurgeStep, Fatal> {
        // The packs are judged by the committed index, and only once they are told that it has their entries.
        // `keeping_tick` tells them.
        self.index.commit()?;
        self.keeping_tick()?;
        self.disk.history.expire_packs(&self.index.reader()).map_err(|error| match error {
            TrimError::Disk(error) => Fatal::Folder(error),
            TrimError::Index(error) => Fatal::Index(error),
        })?;
        self.remove_former_log()?;
        Ok(PurgeStep::Discarded(vec![RelPath::root()]))
    }
}
