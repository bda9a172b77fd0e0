//! The rule `writer` on this node: only one host may change a directory, such as that of a service. The log
//! [enforces](crate::agreed) it, whatever a node knows. The directory of another writer is called a *fence*.
//!
//! In a directory of another writer:
//!
//! - `put_back` takes local changes back.
//! - `set_aside` keeps their bytes.
//! - `lost_directories` knows where such a change may be a lost write of a service.
//!
//! Where this host is the writer, `old_disk` finds the files that get the same treatment.
//!
//! In a directory of this node:
//!
//! - `commit_order` keeps databases and the files beside them in step.
//! - `needed_files` deals with files that a database names, and that are deleted before they are sent.
//! - `reused_names` deals with the *successors* that take the names of deleted files.
//!
//! For services:
//!
//! - `coverage` checks that their data is replicated at all.
//! - `last_changes` tells the standbys when a turn is sent.
//! - `service_requests` reads and changes their records.

mod commit_order;
mod coverage;
mod last_changes;
mod lost_directories;
mod needed_files;
mod old_disk;
mod put_back;
mod reused_names;
mod service_requests;
mod set_aside;

use std::collections::{BTreeMap, BTreeSet};

use self::commit_order::CommitOrder;
use self::last_changes::LastChanges;
use self::lost_directories::LostDirectories;
use self::needed_files::NeededFiles;
use self::reused_names::ReusedNames;
use self::set_aside::OpenSet;
pub(super) use self::set_aside::{directory, keep, names, remove_tree};
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::writers::{Fence, Fences, Reach};

use crate::engine::cuts::CutEvent;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The directories that have a writer, as this node sees them.
#[derive(Debug, Default)]
pub(super) struct Writers {
    /// The directories of other nodes.
    fences: Fences,
    /// The directories of this node.
    own: Vec<RelPath>,
    /// The rows whose change the log has refused in this node's last entry. They are put back even if this node's own
    /// check finds no fence, or they would be proposed again and again.
    refused: BTreeMap<LocalId, Fence>,
    /// The directories in which changes were set aside, until a flush has failed for that. Otherwise the next flush
    /// would find nothing pending, and claim that those changes were replicated.
    unreported: BTreeSet<RelPath>,
    /// The changed databases that are reported, and are kept once their programs have closed them.
    busy_databases: BTreeSet<LocalId>,
    /// The directory in which the next change is set aside.
    set: Option<OpenSet>,
    /// The directories of lost turns whose files are not all compared yet.
    pub(super) lost: LostDirectories,
    order: CommitOrder,
    needed: NeededFiles,
    reused: ReusedNames,
    last_changes: LastChanges,
}

impl Writers {
    pub(super) fn load(index: &IndexDb) -> Result<Self, Fatal> {
        Ok(Self { lost: LostDirectories::load(index)?, ..Self::default() })
    }

    /// Notes that the log has refused the change of a row.
    pub(super) fn refuse(&mut self, id: LocalId, fence: Fence) {
        self.refused.insert(id, fence);
    }

    /// Whether this node is the writer of a directory.
    pub(super) fn is_own(&self, directory: &RelPath) -> bool {
        self.own.contains(directory)
    }

    /// Whether a path is in a directory of this node.
    pub(super) fn is_in_own(&self, path: &RelPath) -> bool {
        self.own.iter().any(|directory| path.is_within(directory))
    }

    /// Whether changes in a writer's directory were set aside, and no flush above it has failed for that yet.
    pub(super) fn has_unreported(&self, directory: &RelPath) -> bool {
        self.unreported.contains(directory)
    }

    /// Forgets the refusals of the last entry once its rows are compared. They say nothing about later changes.
    pub(super) fn end_entry(&mut self) {
        self.refused.clear();
    }

    /// Whether a row has got a successor while this draft of a proposal was made, too late to be ordered with the
    /// databases. Sent now, it could replace a file that the log's version of a database still names.
    pub(super) fn awaits_next_draft(&self, id: LocalId) -> bool {
        self.reused.is_undrafted(id)
    }

    /// Notes that the file of a row was found at another name, so it was not deleted.
    pub(super) fn moved(&mut self, id: LocalId) {
        // The row no longer counts as showing a deleted file. If it is a successor, it stays one, since the log still
        // lacks it.
        self.reused.update(id);
        self.needed.stop_lingering(id);
    }

    /// The directory of another writer that a change at a path would cross.
    pub(super) fn fence_at(&self, path: &RelPath, reach: Reach) -> Option<&Fence> {
        self.fences.crossed_at(path, reach)
    }
}

impl Engine {
    /// Forgets what was known of a row's file, because the row is about to show another one, or none. A copy of a
    /// database that needs the file is given up.
    pub(super) fn row_loses_file(&mut self, id: LocalId) -> Result<(), Fatal> {
        // Its *round*, the set of changes that it waits for, was fixed before this change, and may lack some that have
        // to go first.
        self.writers.order.leave_round(id);
        self.writers.reused.forget(id);
        // A row *lingers* to send a deleted file that a copy needs. That is over, and the end of that time must not be
        // taken for the deletion of the next file.
        self.writers.needed.stop_lingering(id);
        self.lose_needed(id)
    }

    /// Whether a path is in the directory of a service that runs on this host. A scrub does not replace a corrupt file
    /// there, since the service would go on with the old inode.
    pub(super) fn runs_service_at(&self, path: &RelPath) -> bool {
        self.index.rules().writers().any(|(directory, writer)| {
            // The rule outlives the lock, so it alone does not show that the service runs. Both are the same on all
            // hosts, so without `is_own` the files of a standby would never be repaired.
            let is_locked =
                writer.lock.is_some_and(|token| self.index.locks().get(token).is_some());
            is_locked && path.is_within(&directory) && self.writers.is_own(&directory)
        })
    }

    /// The name by which rules and turns know this node: its name in the log's list of members, as on all other hosts.
    /// The configured one counts only until the log lists this node.
    pub(super) fn writer_name(&self) -> &str {
        let mut members = self.index.members().members.iter();
        members.find(|member| member.id == self.me).map_or(&self.name, |member| &member.name)
    }

    /// Takes up the writers that the rules name now.
    pub(super) fn writers_changed(&mut self) -> Result<(), Fatal> {
        // First, because it records a lost service's directory before anything in it is put back.
        self.follow_lost_turns()?;
        // Each service's changes get their own order, so that they do not wait behind the rest of the folder.
        self.follow_services();
        let rules = self.index.rules();
        let name = self.writer_name();
        let own = rules.writers().filter(|(_, writer)| writer.node == name);
        let own: Vec<_> = own.map(|(path, _)| path).collect();
        let fences = Fences::against(name, rules);
        // This node has become the writer of a directory, and its programs will build on the versions that were placed
        // here. A power outage can take files and rows back to the last checkpoint. What those programs wrote could
        // then pass for damage of a placed file and be replaced, or conflict with the very version that it builds on.
        // Until the start has replayed the log (`is_live`), this run has placed nothing, and each directory would look
        // new.
        if self.is_live() && own.iter().any(|path| !self.writers.own.contains(path)) {
            self.checkpoint_within(0);
        }
        self.follow_lags(&own);
        // This searches the own services for attributes that a move would drop. It reads their list from `follow_lags`.
        self.follow_service_attributes();
        // The cuts read this list to find this host's turns, so they are stepped afterwards.
        self.writers.own = own;
        // The rest concerns only directories that have got or lost another writer.
        if fences == self.writers.fences {
            return self.step_cuts(CutEvent::ServicesChanged);
        }
        // Only a directory that still has another writer fails the next flush. A host sets its stale changes aside on
        // purpose before it becomes the writer, and its flushes must not fail for that afterwards. `Reach::Entry` asks
        // whether the path itself is behind a fence, and not whether one lies below it.
        self.writers.unreported.retain(|path| fences.crossed_at(path, Reach::Entry).is_some());
        self.writers.fences = fences;
        self.step_cuts(CutEvent::ServicesChanged)?;
        if !self.is_live() {
            // All rows will be compared.
            return Ok(());
        }
        // Only the writer can take ignored files out of the log, and this node may have become that.
        self.search_for_ignored(FileId::ROOT);
        // Changes that are waiting to be sent or approved may be behind a fence now. No event would compare them again,
        // so that is done here, which puts them back. `is_held`: a deletion waits for the admin, and its file would
        // stay missing until then. `is_weighing`: a deletion awaits the check for mass deletions, and could end in such
        // a hold. `is_queued`: a change is in the outbox, and would be proposed only to be refused. A row that waits
        // for a look, an offer or the outcome of its proposal is compared anyway when that ends.
        for id in self.pending.ids().collect::<Vec<_>>() {
            let waits = self.pending.is_held(id)
                || self.pending.is_weighing(id)
                || self.pending.is_queued(id);
            if waits && self.row(id)?.map_or(Ok(None), |row| self.fence_around(&row))?.is_some() {
                self.settle(id)?;
            }
        }
        Ok(())
    }
}
