//! Delays the change of a directory until the deletions that were made in it before are committed.
//!
//! After `rm private/sub/key; mv private/sub public`, or `rm private/*; chmod 755 private`, no other node may show the
//! deleted files in the new place or with the new permissions. Deletions reach the log later than other changes: the
//! watcher gathers them, and a hold may keep them until a person decides. So the change of the directory depends on
//! them, and on no later ones.
//!
//! A *draft* is an attempt to build the next proposal from the outbox. Each draft asks again whether the directory may
//! go.

use pickbox_fs::{FolderError, Found};
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::engine::fatal::Fatal;
use crate::engine::order::WAIT_MS;
use crate::engine::pending::prerequisites::{DeletionSearch, Prerequisites};
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// Rows that one draft checks below a directory. The search of a larger directory goes on in the next one.
const SEARCHED_MAX: usize = 10_000;

/// Up to so many pending deletions are checked for whether they are below a directory. With more, the directory is
/// searched instead.
const REMOVALS_MAX: usize = 1_024;

impl Engine {
    /// Notes that the watcher has reported the move of a directory. If it vouches that no deletion below is still to be
    /// reported, the directory need not be searched, so a rename takes the same time whatever it holds.
    pub(in crate::engine) fn directory_moved(
        &mut self,
        parent: LocalId,
        name: &Name,
        stat: &Stat,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // If the search were skipped wrongly, the directory would overtake a deletion that is not reported yet, and
        // other hosts would show that file. The watcher vouches only for a rename of which it saw both halves.
        if hint.has(Hint::PAIRED)
            // Neither hint may be set. `INCOMPLETE` says that deletions from inside may be unreported. `ATTRIBUTES` is
            // only a precaution: the watcher then reports the deletions first, and `is_opened` finds wider permissions.
            && !hint.has(Hint::INCOMPLETE.with(Hint::ATTRIBUTES))
            && let Some((id, row)) = self.row_at(parent, name)?
            // A row with another inode is another directory, about whose deletions the watcher has said nothing.
            && row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat))
            // The look may already show a `chmod` that came after the move. The watcher may not have read its event
            // yet, nor those of the deletions before it.
            && !is_opened(&row)
        {
            self.pending.set_prerequisites(id, Prerequisites::Reported);
        }
        Ok(())
    }

    /// Why the change of a directory has to wait for deletions; `None` if it need not.
    pub(in crate::engine) fn deletions_first(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<Blocker>, Fatal> {
        // A directory that is not in the outbox is only asked about because another row needs it. No change of it is
        // sent yet, and its search could not be stored. A change that exposes nothing, such as a narrower mode, must
        // not wait behind a hold.
        if !self.pending.is_queued(id) || !self.is_exposed(id, row)? {
            return Ok(None);
        }
        // The search is kept between drafts. Starting it anew would add later deletions, and the wait might never end.
        let mut search = match self.pending.take_prerequisites(id) {
            Some(Prerequisites::Search(search)) => search,
            Some(Prerequisites::Reported) if let Some(rows) = self.removals_below(id)? => {
                DeletionSearch { rows, searched_ms: self.clock.now_ms, ..DeletionSearch::default() }
            }
            _ => DeletionSearch { directories: vec![(id, None)], ..DeletionSearch::default() },
        };
        self.search_deletions(&mut search)?;
        // While directories are left to search, a deletion may be among them, so the change waits.
        let blocker = if search.directories.is_empty() {
            self.first_uncommitted(&mut search)?
        } else {
            Some(Blocker::Deletions)
        };
        self.pending.set_prerequisites(id, Prerequisites::Search(search));
        Ok(blocker)
    }

    /// Whether the change of a directory could show its files in a new place or to more users. A new directory has no
    /// base to compare with, so `Pending` remembers whether it was moved or made readable.
    fn is_exposed(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = &row.base else { return Ok(self.pending.is_exposed(id)) };
        Ok(is_opened(row) || self.place_of(row)? != base.view.place)
    }

    /// The reported deletions below a directory; `None` if there are too many deletions to check.
    pub(in crate::engine) fn removals_below(
        &self,
        directory: LocalId,
    ) -> Result<Option<Vec<LocalId>>, Fatal> {
        let Some(removals) = self.pending.removals(REMOVALS_MAX) else { return Ok(None) };
        let mut below = Vec::new();
        for id in removals {
            // `is_within` includes the directory itself, which would then wait for itself.
            if id != directory && self.rows().is_within(id, directory)? {
                below.push(id);
            }
        }
        Ok(Some(below))
    }

    /// Goes on with the search for deleted files. The disk shows those that the watcher has not reported yet.
    fn search_deletions(&mut self, search: &mut DeletionSearch) -> Result<(), Fatal> {
        let mut searched = 0;
        while searched < SEARCHED_MAX
            && let Some((directory, mut after)) = search.directories.pop()
        {
            search.searched_ms = self.clock.now_ms;
            let Some(page) = self.next_children(directory, &mut after)? else { continue };
            search.directories.push((directory, after));
            searched += page.len();
            for (_, id) in page {
                let Some(row) = self.row(id)? else { continue };
                // The three states of a deletion, from the latest to the earliest: the row shows it; the file has left
                // its place and may still turn up as moved (*missing*); only the disk shows it. A file in any of them
                // is still in the log, and would be exposed.
                if row.seen.is_none()
                    || self.pending.is_missing(id)
                    || self.is_gone_unreported(id, &row)?
                {
                    search.rows.push(id);
                }
                // This includes a deleted directory, since the files that were in it have to be awaited too.
                if !self.is_no_directory(id)? {
                    search.directories.push((id, None));
                }
            }
        }
        Ok(())
    }

    /// Drops the deletions that are done from the search. Returns the blocker for the first one that is not.
    fn first_uncommitted(&mut self, search: &mut DeletionSearch) -> Result<Option<Blocker>, Fatal> {
        // Only the wait for the watcher has a limit, since its report may never come. A deletion that the engine knows
        // needs none: it is committed, or a person is asked.
        let may_await_watcher = self.clock.now_ms < search.searched_ms.saturating_add(WAIT_MS);
        while let Some(id) = search.rows.last().copied() {
            if let Some(row) = self.row(id)? {
                // A hold waits for a person. With this blocker the reports say so, and a flush does not wait.
                if self.pending.is_held(id) {
                    return Ok(Some(Blocker::HeldDeletion));
                }
                // A queued deletion of a directory is not awaited. It may need the name of the directory that waits
                // here, so each would wait for the other. The files that were in it are awaited on their own. Its other
                // states are awaited, since they end without a draft: by a time limit, the mass-deletion check or a
                // person.
                let is_leaf =
                    row.base.as_ref().is_some_and(|base| base.view.body != Body::Directory);
                // The log still has the file while it is missing (it may yet count as deleted), weighing (the deletion
                // awaits the mass-deletion check), or ahead (in the outbox or in flight). A row that is ahead and
                // `seen` has its file back, so its change is an edit and no deletion.
                if self.pending.is_missing(id)
                    || self.pending.is_weighing(id)
                    || (row.seen.is_none() && is_leaf && self.pending.is_ahead(id))
                {
                    return Ok(Some(Blocker::Deletions));
                }
                if may_await_watcher && self.is_gone_unreported(id, &row)? {
                    self.ask_while_waiting(row.parent, &row.name)?;
                    return Ok(Some(Blocker::Deletions));
                }
            }
            search.rows.pop();
        }
        Ok(None)
    }

    /// Whether a row says that its file is there, and the disk has none or another one.
    fn is_gone_unreported(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(seen) = &row.seen else { return Ok(false) };
        let is_gone = match self.look(row.parent, &row.name) {
            // A mount hides a directory without deleting it. Its root has the kind `Special` and another inode, and no
            // deletion would ever be reported for it.
            Found::Present(found) => found.kind != Kind::Special && !seen.stat.same_inode(&found),
            // If the daemon may not read the directory, no deletion there will be reported.
            Found::Unknown(FolderError::Blocked { .. }) => false,
            // A failed look does not prove that the file is there, so the directory waits as for an unreported
            // deletion. After `WAIT_MS` it goes on all the same, or a lasting error would block it for ever.
            Found::Absent | Found::Unknown(_) => true,
        };
        // The deletion of an ignored file is never sent, so there is nothing to wait for.
        Ok(is_gone && !self.is_ignored_row(id, row)?)
    }
}

/// Whether a directory may give more users access than the log knows of.
fn is_opened(row: &Placed) -> bool {
    let both = row.seen.as_ref().zip(row.base.as_ref());
    both.is_some_and(|(seen, base)| seen.attributes().may_open(&base.view.attributes))
}
