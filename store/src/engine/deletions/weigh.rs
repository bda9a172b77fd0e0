//! Decides whether the deletions of this node are too many ([`crate::data_loss`], [`crate::breaker`]; trap T20).
//!
//! Three kinds of deletions lose nothing and do not count:
//!
//! - of a file whose content another remaining file has: it was copied and removed;
//! - of an object or a ref of git that a pack, `packed-refs` or another table has now, while those exist;
//! - of a file of a work tree that git itself removed ([`crate::engine::deletions::git`]).
//!
//! The files that make up for a deletion may come after it: `rsync` deletes first, `git checkout` writes its index
//! last. So before deletions are held, the node waits until it has been quiet for [`QUIET_MS`]. This delays nobody,
//! because a person would have to decide about them anyway.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft::core::ids::Index as LogIndex;

use crate::breaker::{FolderSize, Verdict};
use crate::content_id::ContentId;
use crate::data_loss::{self, DeletedFile};
use crate::engine::deletions::held_deletions::DeletionReview;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::wall_clock::wall_ms;
use crate::engine::state::Engine;
use crate::placed::LocalId;
use crate::record::{Body, FileId};

/// Deletions are held only after no proposal or transfer was in progress for this time.
const QUIET_MS: u64 = 1_000;
/// The longest time that deletions wait for proposals and transfers.
const DOUBT_MS_MAX: u64 = 10_000;
/// The longest time that deletions wait for git to end a command.
const GIT_MS_MAX: u64 = 30_000;
/// Files with one content that are checked for remaining copies; more count as deleted.
const COPIES_MAX: usize = 1_024;

impl Engine {
    /// Passes the fresh deletions to the outbox, or holds them if they are too many.
    pub(in crate::engine) fn weigh_deletions(&mut self) -> Result<(), Fatal> {
        if self.pending.weighing_count() == 0
            || !self.deletions.held.is_due(self.clock.now_ms)
            || !self.may(Activity::Weigh)
            || self.looks_like_too_many()
        {
            return Ok(());
        }
        let doubt = self.deletions.held.doubt.take();
        let is_new = doubt.is_none();
        if let Some(doubt) = doubt {
            self.read_indexes_again(&doubt.work_trees);
        }
        self.recall_holds()?;
        let fresh = self.pending.weighing().collect();
        let gone = self.gone_files(&fresh)?;
        let surviving_copies = self.surviving_copies(&gone)?;
        let size = self.folder_size();
        let mut breaker = self.deletions.held.breaker.clone();
        let verdict = breaker.weigh(
            self.deletions.held.rule,
            size,
            &data_loss::lost(&gone, &surviving_copies),
        );
        if verdict == Verdict::Hold && is_new {
            let (now, work_trees) = (self.clock.now_ms, self.work_trees_of_fresh()?);
            self.deletions.held.doubt =
                Some(DeletionReview { since_ms: now, busy_ms: now, work_trees });
            return Ok(());
        }
        self.deletions.held.breaker = breaker;

        self.deletions.held.gone.clear();
        match verdict {
            Verdict::Pass => {
                self.pending.pass_deletions();
                Ok(())
            }
            Verdict::Hold => {
                let held = self.without_bystanders(fresh, size)?;
                if held.is_empty() { Ok(()) } else { self.hold(held) }
            }
        }
    }

    /// Counts the undecided holds of the last run in the window of the breaker. After a restart during an accident,
    /// further deletions belong to it.
    fn recall_holds(&mut self) -> Result<(), Fatal> {
        if self.deletions.held.has_recalled {
            return Ok(());
        }
        let held = self.deletions.held.recall(
            &self.pending,
            self.clock.now_ms,
            wall_ms(&self.disk.folder),
        );
        let gone = self.gone_files(&held.into_iter().collect())?;
        let ids: Vec<FileId> = gone.iter().map(|gone| gone.id).collect();
        let size = self.folder_size();
        // They are held already, so the verdict does not matter.
        let _ = self.deletions.held.breaker.weigh(self.deletions.held.rule, size, &ids);
        Ok(())
    }

    /// Whether deletions that look like too many have to wait, because files that make up for them may still come.
    fn looks_like_too_many(&mut self) -> bool {
        let Some(mut doubt) = self.deletions.held.doubt.take() else { return false };
        let (now, waited_ms) =
            (self.clock.now_ms, self.clock.now_ms.saturating_sub(doubt.since_ms));
        // The outbox does not count: files may wait there because of these deletions.
        let is_on_its_way = self.outbound.in_flight.is_some() || self.pending.has_offers();
        let is_busy = is_on_its_way && waited_ms < DOUBT_MS_MAX
            || waited_ms < GIT_MS_MAX && self.is_git_at_work(&doubt.work_trees);
        if is_busy {
            doubt.busy_ms = now;
        }
        let is_quiet = now.saturating_sub(doubt.busy_ms) >= QUIET_MS;
        self.deletions.held.doubt = Some(doubt);
        is_busy || !is_quiet
    }

    /// The files and symlinks among deleted rows, without those that git still has.
    fn gone_files(&self, rows: &BTreeSet<LocalId>) -> Result<Vec<DeletedFile>, Fatal> {
        let kept = self.kept_by_git(rows)?;
        let mut gone = Vec::new();
        for id in rows.difference(&kept) {
            let Some(base) = self.row(*id)?.and_then(|row| row.base) else { continue };
            let content = match base.view.body {
                Body::Directory => continue,
                Body::File { content, .. } => Some(content),
                Body::Symlink { .. } => None,
            };
            gone.push(DeletedFile { id: base.id, content });
        }
        Ok(gone)
    }

    /// The number of remaining files with the contents of these, counted no further than needed.
    fn surviving_copies(&self, gone: &[DeletedFile]) -> Result<BTreeMap<ContentId, usize>, Fatal> {
        let mut surviving_copies = BTreeMap::new();
        for (content, count) in data_loss::by_content(gone) {
            let mut living = 0;
            for id in self.index.holders_of_content(content, COPIES_MAX)? {
                if living == count {
                    break;
                }
                living += usize::from(self.still_has_content(id, content)?);
            }
            surviving_copies.insert(content, living);
        }
        Ok(surviving_copies)
    }

    /// Whether a file of the log still has its content, as far as this node knows: it is unchanged here, or not placed
    /// yet.
    pub(super) fn still_has_content(&self, id: FileId, content: ContentId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(true) };
        let Some(row) = self.row(local)? else { return Ok(true) };
        Ok(row.seen.is_some() && row.content() == Some(content))
    }

    pub(super) fn folder_size(&self) -> FolderSize {
        let counts = self.index.counts();
        let index = LogIndex::new(self.index.position().index.get().saturating_add(1));
        let epoch = u32::try_from(self.index.members().epoch.get()).unwrap_or(u32::MAX);
        let newest = FileId { epoch, index, ordinal: 0 };
        FolderSize { now_ms: self.clock.now_ms, files: counts.files + counts.symlinks, newest }
    }
}
