//! What each wait waits for, and the chains that follow from that.
//!
//! Rules of order make a change wait for an earlier large file. But that file may itself need the change, for example
//! to get its name free, and the two would wait for each other. So a row or file stores one reason, which names what it
//! waits for, and the rules of order ask [`Needs`] before they hold a change back. Reports show the same chains.
//!
//! Only rules of order ever yield. A hold for a person's approval, a deletion before its directory is made readable,
//! and ignore rules on their way protect data, so they count as needs.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::DEPTH_MAX;
use pickbox_types::record::FileId;

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::pending::reason::{Blocker, Quarantined, Wait};
use crate::engine::state::Engine;
use crate::placed::{LocalId, RowState};

/// The entries of a directory that are searched for one that keeps it from being removed.
const ENTRIES_MAX: usize = 64;

/// Why one change waits for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Tie {
    /// It cannot go first, or must not.
    Need,
    /// A rule of order with a time limit.
    Bounded,
    /// A rule of order without a time limit, such as `order=strict`. It has to yield, or a cycle would never end.
    Strict,
}

/// The rows that each row needs, worked out at most once for a draft.
#[derive(Debug, Default)]
pub(in crate::engine) struct Needs(BTreeMap<LocalId, BTreeSet<LocalId>>);

impl Needs {
    /// Whether `row` cannot be sent before `other`.
    pub(in crate::engine) fn has(
        &mut self,
        engine: &Engine,
        row: LocalId,
        other: LocalId,
    ) -> Result<bool, Fatal> {
        let needed = match self.0.entry(row) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert(engine.needed_by(row)?),
        };
        Ok(needed.contains(&other))
    }
}

impl Engine {
    /// The rows that a row waits for, through any number of others. A row that is awaited only by a strict rule is
    /// merely earlier, and is left out. The search still goes on through it, since what it needs holds up the whole
    /// chain.
    pub(in crate::engine) fn needed_by(&self, row: LocalId) -> Result<BTreeSet<LocalId>, Fatal> {
        let mut needed = BTreeSet::new();
        let mut met = BTreeSet::new();
        // Each item says whether it is *taken along*: needed by a large file that is on offer to the other nodes.
        let mut open = vec![(PendingItem::Row(row), false)];
        while let Some((item, is_taken_along)) = open.pop() {
            let (tie, awaited) = self.awaited_by(item)?;
            // No rule of order holds back what an offered file needs, so such a wait is about to end and leads nowhere.
            if is_taken_along && tie != Tie::Need {
                continue;
            }
            // What an offered file needs is taken along, and so is what that needs in turn. A mere rule of order passes
            // nothing on.
            let is_offered = matches!(item, PendingItem::Row(id) if self.pending.is_offered(id));
            for next in awaited {
                // A wait with a time limit counts: if its target waited for this row in turn, both would stand still
                // until the limit. A strict one does not: rows that count as needed are exempt from order, and could
                // then overtake the files that they follow.
                if let PendingItem::Row(id) = next
                    && tie != Tie::Strict
                {
                    needed.insert(id);
                }
                // Each item is searched once, as it was first met, so that a cycle ends the search.
                if met.insert(next) {
                    open.push((next, tie == Tie::Need && (is_offered || is_taken_along)));
                }
            }
        }
        Ok(needed)
    }

    /// The other work that some work waits for. There is none if it waits for a look, a content, a time or a person.
    pub(in crate::engine) fn awaited_by(
        &self,
        item: PendingItem,
    ) -> Result<(Tie, Vec<PendingItem>), Fatal> {
        match item {
            PendingItem::Row(id) => self.awaited_by_row(id),
            PendingItem::File(id) => self.awaited_by_file(id),
            _ => Ok((Tie::Need, Vec::new())),
        }
    }

    fn awaited_by_row(&self, id: LocalId) -> Result<(Tie, Vec<PendingItem>), Fatal> {
        let blocker = match self.pending.reason(id) {
            Some(Wait::Queued(Some(blocker))) => blocker,
            // It may be in quarantine, or below a directory that is. Then it depends on a placing, as an unsettled row
            // does.
            Some(Wait::Look { .. } | Wait::Quarantined(Quarantined::ForName { .. })) => {
                Blocker::Unsettled
            }
            _ => return Ok((Tie::Need, Vec::new())),
        };
        let (tie, mut rows) = match blocker {
            Blocker::Unsettled => {
                return Ok((Tie::Need, self.evicted_above(id)?.into_iter().collect()));
            }
            // A new directory is about to be merged into this one of the log, and waits for its placing.
            Blocker::Merge(file) => return Ok((Tie::Need, vec![PendingItem::File(file)])),
            Blocker::Needs(other, _) => (Tie::Need, vec![other]),
            Blocker::Directory => {
                (Tie::Need, self.row(id)?.map(|row| row.parent).into_iter().collect())
            }
            // A directory that was moved or made readable waits for the deletions below it, or other hosts would show
            // those files to more users.
            Blocker::Deletions => {
                // The list is worked off from its end, and a report names the first item. Reversed, that is the
                // deletion which holds the directory up now.
                (Tie::Need, self.pending.awaited_deletions(id).iter().rev().copied().collect())
            }
            Blocker::Rules => (Tie::Need, self.sightings.ignoring.edited_rows()),
            // `here` is the large file, or a directory with such files.
            Blocker::LargeFile(Some(here)) => {
                (Tie::Bounded, self.order.going_out.under_way_at(here))
            }
            // A deletion waits for the change of a link that still leads to its file, up to a time limit. Or it waits
            // for the transfer of the file's content under a new name, which it gives up if that is blocked.
            Blocker::Link(other) | Blocker::NewName(other) => (Tie::Bounded, vec![other]),
            Blocker::StrictOrder(Some(other)) => (Tie::Strict, vec![other]),
            // In a service, a database waits for new files, and a deletion for the databases. That is order without a
            // time limit too. A *round* is the set of those that were unsent when the wait began.
            Blocker::Commits => (Tie::Strict, self.unsent_in_round_of(id)),
            // These wait for a time, a transfer, a check, a cut, a person or an answer of the peers. They name no row
            // or file, so the chain ends here.
            Blocker::LargeFile(None)
            | Blocker::StrictOrder(None)
            | Blocker::RateLimit(_)
            | Blocker::Content
            | Blocker::Corrupt
            | Blocker::Cuts
            | Blocker::HeldDeletion
            | Blocker::HistoryRoom
            | Blocker::Repeats { .. } => (Tie::Need, Vec::new()),
        };
        // A list may include the row itself, such as that of the edited ignore files.
        rows.retain(|other| *other != id);
        Ok((tie, rows.into_iter().map(|row| self.work_of(row)).collect::<Result<_, _>>()?))
    }

    fn awaited_by_file(&self, id: FileId) -> Result<(Tie, Vec<PendingItem>), Fatal> {
        let (tie, files) = match self.inbound.stuck.get(id) {
            Some(WaitReason::Row(row)) => {
                let work = self.work_of(*row)?;
                // A file that waits for its own row does not wait for its own placing.
                let awaited =
                    if work == PendingItem::File(id) { PendingItem::Row(*row) } else { work };
                return Ok((Tie::Need, vec![awaited]));
            }
            // A directory waits for the files that the log has removed from it.
            Some(WaitReason::RemovalsFirst) if let Some(local) = self.row_of(id)? => {
                let rows = self.behind_below(local)?.into_keys();
                return Ok((
                    Tie::Need,
                    rows.map(|row| self.work_of(row)).collect::<Result<_, _>>()?,
                ));
            }
            Some(WaitReason::DirectoryFirst) => {
                let mut above = self.files_above(id)?;
                // Of the directories above its new place, it waits for those that have yet to be placed.
                above.retain(|directory| self.inbound.unplaced.since_of(*directory).is_some());
                (Tie::Need, above)
            }
            // `Later` is the short wait for any earlier large file, and `BehindLargeFile` the long one for a file that
            // this one leads to.
            Some(WaitReason::Later(here) | WaitReason::BehindLargeFile(here)) => {
                (Tie::Bounded, self.order.coming_in.under_way_at(*here))
            }
            Some(WaitReason::StrictOrder(earlier)) => (Tie::Strict, vec![*earlier]),
            _ => (Tie::Need, Vec::new()),
        };
        Ok((tie, files.into_iter().map(PendingItem::File).collect()))
    }

    /// What has to happen to a row next: its local change, or else the placing of its file. A local change comes first,
    /// since placing waits for it. With no placing due either, the row stands for itself: it may wait in quarantine,
    /// and its file has no reason to wait that the chain could follow.
    fn work_of(&self, row: LocalId) -> Result<PendingItem, Fatal> {
        Ok(match self.file_of(row)? {
            Some(file)
                if !self.pending.is_unsettled(row)
                    && self.inbound.unplaced.since_of(file).is_some() =>
            {
                PendingItem::File(file)
            }
            _ => PendingItem::Row(row),
        })
    }

    /// The placing that brings a row back from quarantine, where it can be neither read nor offered. A row is *evicted*
    /// to there, with all below it, while another file needs its name.
    fn evicted_above(&self, mut id: LocalId) -> Result<Option<PendingItem>, Fatal> {
        for _ in 0..DEPTH_MAX {
            let Some(row) = self.tables()?.shared(id)? else { break };
            if row.state() == RowState::Evicted {
                return Ok(row.base.as_ref().map(|base| PendingItem::File(base.id)));
            }
            id = row.parent;
        }
        Ok(None)
    }

    /// An entry of a directory for which work is pending, to name as the reason why the directory cannot be removed.
    /// Only the first entries are searched. Without a result, the caller waits for a look at the directory instead.
    pub(in crate::engine) fn busy_entry_of(
        &self,
        directory: LocalId,
    ) -> Result<Option<LocalId>, Fatal> {
        let entries = self.tables()?.children(directory, None, ENTRIES_MAX)?;
        // A local change comes first: it may bring the directory back.
        if let Some((_, id)) = entries.iter().find(|(_, id)| self.pending.is_unsettled(*id)) {
            return Ok(Some(*id));
        }
        for (_, id) in entries {
            if self.work_of(id)? != PendingItem::Row(id) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }
}
