//! One pass of the loop: the work that follows from the events, in five phases.
//!
//! | phase | comes here because |
//! |---|---|
//! | [`Engine::follow_threads`] | programs are paused or locked out until it is done, and it needs no free space |
//! | [`Engine::show_log`] | the proposal has to be compared with a disk that shows the log |
//! | [`Engine::send_changes`] | an edit must not wait for anything that follows |
//! | [`Engine::work_in_background`] | it may take long, for example to commit the index |
//! | [`Engine::report`] | an answer is a promise about all that came before, which has to be in the journal |

use std::time::Duration;

use pickbox_types::requests::Answer;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Does the work that follows from the events: places files, sends proposals and answers requests.
    ///
    /// # Errors
    /// As [`Self::run`].
    pub fn pass(&mut self) -> Result<(), Fatal> {
        self.pass_sending(|_| Ok(()))
    }

    /// Makes a pass, and calls `hand_over` to send the queued messages as soon as the proposal is among them. So an
    /// edit does not wait for the rest of the pass.
    pub(super) fn pass_sending(
        &mut self,
        hand_over: impl FnOnce(&mut Self) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        // This measures the free space, so it comes first: `ending_pass` and the cuts go by the result.
        let is_full = self.has_to_stall();
        self.follow_threads()?;
        // The index cannot be used any more after a failed write, so nothing is placed or proposed on a full disk.
        if is_full {
            return self.answer_without_space();
        }
        self.show_log()?;
        self.send_changes()?;
        hand_over(self)?;
        self.work_in_background()?;
        self.report()
    }

    /// Takes up the work that others wait for: readers, writes into databases, patches, and the pauses of services.
    fn follow_threads(&mut self) -> Result<(), Fatal> {
        // Deletions of snapshots that were asked for on a full disk.
        self.ending_pass()?;
        // Clients that read the bytes of a version.
        self.readers_pass()?;
        self.end_database_writes(Duration::ZERO)?;
        self.end_patch_jobs(Duration::ZERO)?;
        self.cuts_pass()
    }

    /// Makes the folder show the log.
    fn show_log(&mut self) -> Result<(), Fatal> {
        // These two decide what the rest of the pass may do: how files are treated that were in the folder before the
        // node joined, and the cluster's *level*, which says which features all members understand.
        self.end_adoption_policy()?;
        self.raise_at_start();
        // Reads need only the index, so they do not wait for the disk.
        self.answer_applied_reads()?;
        self.ask_for_reads();
        // Tells the watcher, once, to report databases while they are open, since one may never be closed.
        self.watch_databases();
        // Nothing must be placed beneath a new mount, or put into the history while it is mounted.
        self.mounts_pass()?;
        // Placing may replace an ignore file whose former rules were never read.
        self.retry_unread_rules()?;
        self.place_all()?;
        // Ignored files that moved away with their directory go back when a new directory gets its former path. That
        // directory may have just been placed.
        self.bring_ignored_home()
    }

    /// Proposes what the log lacks.
    fn send_changes(&mut self) -> Result<(), Fatal> {
        // Both add to what can be proposed: files that changed while a copy of them was sent, and transactions of
        // clients whose contents have reached a majority.
        self.end_snapshots()?;
        self.queue_large_transactions();
        self.propose()?;
        // While the outbox is full, the watcher reports only the changes of services. The proposal may have made room.
        self.focus_watcher();
        // The note about the proposal must be in the journal before it is sent, or a restart would not know of it.
        self.flush_journal()
    }

    /// Does a bounded share of each job that no edit waits for.
    fn work_in_background(&mut self) -> Result<(), Fatal> {
        // Corrects the owners of files after this host's accounts have changed.
        self.owners_pass()?;
        // Carries out decided holds. A tick ends with a proposal, which can then take the approved rows in this pass.
        self.holds_pass()?;
        // Files with the temporary names of rpm are replicated after all once they have lasted.
        self.rpm_names_pass()?;
        self.tick()?;
        // The tick places files too, so ignored files may have a directory to go back to.
        self.bring_ignored_home()?;
        // The agreed state, for nodes that are too far behind for the log.
        self.send_pages()?;
        // Copies old versions into clients' new files. Restores wait for those, so they follow.
        self.fill_drafts()?;
        self.restores_pass()?;
        // Keeps in the history the last replicated version of files that have become ignored.
        self.copy_last_versions()?;
        self.folder_check_pass()
    }

    /// Tells the log and the clients how far this host is.
    fn report(&mut self) -> Result<(), Fatal> {
        self.answer_change_polls();
        // The log drops the entries that are reported, so a restart must not need them. What was learnt from them is
        // saved first: the edits that a rename carried to another path, and the rows.
        self.save_carried();
        self.flush_journal()?;
        self.report_progress()?;
        // Restores the files that were deleted before a rejected hold began, and answers the person.
        self.rejections_pass()?;
        self.flushes_pass()?;
        self.peer_flushes_pass()?;
        self.path_reports_pass();
        self.peer_status_pass()?;
        self.directory_times_pass()?;
        self.lags_pass()?;
        // Drops the records of rows without work. Until here they keep their age, so work that ends and begins again
        // within a pass still counts as old.
        self.pending.end_pass();
        // Last, because a wait is over only when the directories have their times.
        self.waits_pass()
    }

    /// Answers the clients while the disk is full, and refuses what would need space.
    fn answer_without_space(&mut self) -> Result<(), Fatal> {
        // Entries that the log may drop free some space.
        self.release_log();
        // These would wait for as long as the disk is full, because the node applies no entries.
        self.refuse_writes_without_space();
        self.give_up_reads(&Answer::NoSpace);
        self.give_up_flushes(&Answer::NoSpace);
        self.peer_flushes_pass()?;
        // A person may decide a hold on a full disk too, and needs an answer. That changes only rows, and the index
        // keeps its changed pages in memory meanwhile. No restore begins, since writes are halted.
        self.holds_pass()?;
        self.rejections_pass()?;
        self.answer_change_polls();
        self.waits_pass()?;
        self.path_reports_pass();
        self.peer_status_pass()?;
        // This tries again to write the notes that did not fit. If the disk is still full, that is no error.
        self.flush_journal()
    }
}
