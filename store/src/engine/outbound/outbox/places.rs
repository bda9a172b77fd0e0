//! Tells the search for an order of changes (`order.rs`) what the log and this disk have, and what each row is to do.
//!
//! The search puts a row into a *draft*, the next proposal, after the rows that it needs. The answers describe the log
//! as it will be with the draft so far. For each row they say `Stay` (it sends no change of place or kind, so nothing
//! waits for it; an edit is still drafted), `Waits` (it cannot go now, and neither can what depends on it), `Delete` or
//! `Stand` (it gets a place).

use pickbox_types::name::Name;
use pickbox_types::reconcile::{Agreed, Base, Part};
use pickbox_types::record::{Body, FileId};

use super::draft::Draft;
use super::order::{
    Dependency, Drafted, LoggedState, Places, PlannedChange, Standing, TreeKind, draft_first,
};
use crate::engine::fatal::Fatal;
use crate::engine::pending::reason::Blocker;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// The engine and the draft that it works on.
#[derive(Debug)]
struct Drafting<'a> {
    engine: &'a mut Engine,
    draft: &'a mut Draft,
    /// The row for which the others are drafted.
    top: LocalId,
    /// Whether the draft is for a large file. Other changes wait for such a file, so the rows that it needs must not
    /// wait for large files in turn.
    is_large: bool,
}

fn kind_of(body: &Body) -> TreeKind {
    if *body == Body::Directory { TreeKind::Directory } else { TreeKind::Leaf }
}

impl Engine {
    /// Puts a row into a draft, after everything that it needs. `is_large` says that it is a large file or that one
    /// needs it, and exempts it from the waits for large files.
    pub(super) fn draft_in_order(
        &mut self,
        id: LocalId,
        is_large: bool,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        // The renames that an edited ignore file needs must not wait for its rules.
        draft.is_for_rules = self.rules_edited_in(id).is_some();
        // The renames that put a link's target in place go first, or the link would lead nowhere for a while. If one is
        // blocked, the link goes on all the same: the target may be waiting for the link's name. As they never hold it
        // back, they need no exemption by `is_large`.
        for renamed in self.renamed_on_way_of(id)? {
            match draft_first(
                &mut Drafting { engine: self, draft, top: renamed, is_large: false },
                renamed,
            )? {
                Drafted::Taken => draft.ring_is_closed(),
                Drafted::Blocked(_) => {}
                Drafted::Full => return Ok(Drafted::Full),
            }
        }
        draft_first(&mut Drafting { engine: self, draft, top: id, is_large }, id)
    }

    /// The change of a thing that vanished from this disk. If a large file needs it, it waits for no other large file.
    fn change_of_deleted(
        &mut self,
        id: LocalId,
        is_large: bool,
        base: &Base,
        agreed: &Agreed,
    ) -> Result<PlannedChange, Fatal> {
        if agreed.version != base.version {
            // Another node has made a newer version, so the deletion fails and the file comes back. It frees no name,
            // and a row that waited for that would never go.
            return Ok(PlannedChange::Stay);
        }
        // It is ignored here, and what happens to an ignored file is not sent.
        if self.is_asleep(base.id)? {
            return Ok(PlannedChange::Stay);
        }
        let kind = kind_of(&base.view.body);
        // A deletion must pass the mass-deletion check, or be approved, before it is queued. While it is weighed or
        // held, it is still reported as a deletion, so that a new file at its name can become the next version instead.
        // `is_held` says that it awaits a person's approval, and `is_weighing` that it awaits that check. Once queued,
        // it waits only for large files: earlier ones, or one that takes over its name.
        let blocker = if self.pending.is_held(id) {
            Some(Blocker::HeldDeletion)
        } else if self.pending.is_weighing(id) {
            Some(Blocker::Unsettled)
        } else if self.pending.is_queued(id) {
            if is_large { None } else { self.wait_for_offer(id)? }
        } else {
            // Its deletion has not come to that check yet. Settling the row starts it. Until then even a new file at
            // its name waits.
            self.settle(id)?;
            return Ok(PlannedChange::Waits(Blocker::Unsettled));
        };
        Ok(PlannedChange::Delete { kind, blocker })
    }

    /// The change of a thing that is both on this disk and in the log. `base` is the version that this disk has.
    fn change_of_known(
        &self,
        row: &Placed,
        now: pickbox_types::stat::Kind,
        base: &Base,
        agreed: &Agreed,
    ) -> Result<PlannedChange, Fatal> {
        let place = self.place_of(row)?;
        // A user moved it only if its place differs from both. If only the log has moved it or changed its kind since
        // the base, this disk follows the log. If both have made the same move, the log has the name already, and there
        // is nothing to free or to wait for.
        let moved = place != base.view.place && place != agreed.view.place;
        let was = LoggedState {
            kind: kind_of(&agreed.view.body),
            place: if moved { Part::Change } else { Part::Keep },
        };
        let now = if now == pickbox_types::stat::Kind::Directory {
            TreeKind::Directory
        } else {
            TreeKind::Leaf
        };
        let kind = if now == kind_of(&base.view.body) { was.kind } else { now };
        // An edit in place needs no other row first.
        if !moved && kind == was.kind {
            return Ok(PlannedChange::Stay);
        }
        // Its new directory, or one above, has itself gone missing, so its path is not known. A mere change of kind
        // need not wait for that, since it sends no place.
        if moved && !self.is_standing(row.parent)? {
            return Ok(PlannedChange::Waits(Blocker::Directory));
        }
        let parent = row.parent;
        let name = row.name.clone();
        let was = Some(was);
        Ok(PlannedChange::Stand(Standing { parent, name, kind, was }))
    }

    /// The change of a thing that the log does not have.
    fn change_of_new(
        &self,
        id: LocalId,
        row: &Placed,
        now: pickbox_types::stat::Kind,
    ) -> PlannedChange {
        if !self.pending.is_queued(id) {
            // It is not read yet, or not to be sent as it is. If it is a directory, the things in it wait too.
            return PlannedChange::Waits(Blocker::Unsettled);
        }
        let kind = if now == pickbox_types::stat::Kind::Directory {
            TreeKind::Directory
        } else {
            TreeKind::Leaf
        };
        let parent = row.parent;
        let name = row.name.clone();
        PlannedChange::Stand(Standing { parent, name, kind, was: None })
    }
}

impl Places for Drafting<'_> {
    fn planned_change(&mut self, id: LocalId) -> Result<PlannedChange, Fatal> {
        let Self { engine, draft, top, is_large } = self;
        let is_large = *is_large;
        // A row in the draft (`is_done`) has made its change, although the index does not show it yet. Others would ask
        // for it to go first again and again. The log cannot take a refused row, so others would wait for it for ever.
        if draft.is_done(id) || engine.pending.is_refused(id) {
            return Ok(PlannedChange::Stay);
        }
        let Some(row) = engine.row(id)? else { return Ok(PlannedChange::Stay) };
        if row.parent == LocalId::QUARANTINE {
            // The engine moved it out of the folder, not a user. Its directory and name are those in quarantine, so an
            // order by them would be for a place that the log never gets.
            return Ok(PlannedChange::Stay);
        }
        // It has left its place, or another row has taken its name. It is not known yet whether it was renamed or
        // deleted. A new file at its name could otherwise become its next version, or clash with it in the log,
        // although it was only renamed.
        if engine.pending.is_missing(id) || engine.tables()?.is_nameless(id)? {
            return Ok(PlannedChange::Waits(Blocker::Unsettled));
        }
        let agreed = match &row.base {
            Some(base) => engine.agreed(base.id)?,
            None => None,
        };
        // The rule `order=strict` also applies to a row that is only drafted because another one needs it. The row must
        // not wait for `top`, nor for a large file that needs it or `top`, or the wait would be circular. `needs`
        // caches who needs whom.
        if !is_large && let Some(blocker) = engine.wait_strictly(id, *top, &mut draft.needs)? {
            return Ok(PlannedChange::Waits(blocker));
        }
        // In this very draft it became the next version of a deleted file of a service (`inherit`). Such a file has to
        // go together with the service's databases. Their order was decided when the draft began, so only the next one
        // can arrange that.
        if engine.writers.awaits_next_draft(id) {
            return Ok(PlannedChange::Waits(Blocker::Commits));
        }
        let now = row.seen.as_ref().map(|seen| seen.stat.kind);
        match (now, &row.base, &agreed) {
            (None, Some(base), Some(agreed)) => {
                engine.change_of_deleted(id, is_large, base, agreed)
            }
            // Neither the disk nor the log has it.
            (None, ..) => Ok(PlannedChange::Stay),
            // A change must not overtake the large files that it follows or leads to.
            (Some(now), base, _)
                // A large file and a row that it needs would wait for each other.
                if !is_large
                    // A new directory may hold the large file that the others wait for. One with a `base` does wait, or
                    // its rename or new mode would publish it without its large files.
                    && (now != pickbox_types::stat::Kind::Directory || base.is_some())
                    && let Some(blocker) = engine.wait_for_offer(id)? =>
            {
                Ok(PlannedChange::Waits(blocker))
            }
            // A directory that was moved or made readable waits for the earlier deletions in it. Otherwise `rm
            // secret/*; chmod 755 secret` would show the secrets on other hosts.
            (Some(pickbox_types::stat::Kind::Directory), ..)
                if let Some(blocker) = engine.deletions_first(id, &row)? =>
            {
                Ok(PlannedChange::Waits(blocker))
            }
            (Some(now), Some(base), Some(agreed)) => {
                engine.change_of_known(&row, now, base, agreed)
            }
            (Some(now), ..) => Ok(engine.change_of_new(id, &row, now)),
        }
    }

    fn has_directory(&mut self, id: LocalId) -> Result<bool, Fatal> {
        // A row in quarantine is proposed for its place in the folder, which is looked up when it is drafted.
        if matches!(id, LocalId::ROOT | LocalId::QUARANTINE) || self.draft.makes(id) {
            return Ok(true);
        }
        let Some(file) = self.engine.file_of(id)? else { return Ok(false) };
        // If the log has deleted the directory, it makes it again by its path. If the directory is in the draft
        // (`is_done`), its change comes before this one, even where the index still shows a file.
        let record = self.engine.index.record(file)?;
        if self.draft.is_done(id) || record.is_none_or(|record| record.body == Body::Directory) {
            return Ok(true);
        }
        // The log has a file there. If this disk turns that into a directory, that change goes first. If it sends
        // nothing, another node has replaced the directory, and waiting would never end: the log puts the things that
        // go into it beside that file.
        Ok(matches!(self.planned_change(id)?, PlannedChange::Stay))
    }

    fn at(&mut self, parent: LocalId, name: &Name) -> Result<Option<LocalId>, Fatal> {
        let Some(parent) = self.engine.file_of(parent)? else { return Ok(None) };
        let Some(file) = self.engine.index.lookup(parent, name)? else { return Ok(None) };
        let there = self.engine.row_of(file)?;
        // The draft may have freed the name already.
        Ok(there.filter(|there| !self.draft.has_left(*there)))
    }

    fn above(&mut self, id: LocalId) -> Result<Option<LocalId>, Fatal> {
        let mut at = match self.engine.file_of(id)? {
            Some(file) if !self.draft.is_done(id) => file,
            // It is new or in the draft, so the log will have it where this disk does.
            _ => return Ok(self.engine.row(id)?.map(|row| row.parent)),
        };
        // Skips directories that this disk does not have.
        while let Some(record) = self.engine.index.record(at)? {
            at = record.parent;
            if at == FileId::ROOT {
                return Ok(Some(LocalId::ROOT));
            }
            if let Some(above) = self.engine.row_of(at)? {
                return Ok(Some(above));
            }
        }
        Ok(None)
    }

    fn below(
        &mut self,
        directory: LocalId,
        after: &mut Option<Name>,
    ) -> Result<Option<LocalId>, Fatal> {
        let Some(directory) = self.engine.file_of(directory)? else { return Ok(None) };
        while let Some((name, file)) =
            self.engine.index.children(directory, after.as_ref(), 1)?.pop()
        {
            *after = Some(name);
            // An entry without a row never was on this disk, so there is no change of it to wait for.
            if let Some(below) = self.engine.row_of(file)? {
                return Ok(Some(below));
            }
        }
        Ok(None)
    }

    /// Makes a new thing the next version of the deleted one at its name.
    fn inherit(&mut self, successor: LocalId, gone: LocalId) -> Result<(), Fatal> {
        self.engine.inherit(successor, gone)
    }

    fn put(&mut self, id: LocalId, dependency: Option<Dependency>) -> Result<Drafted, Fatal> {
        self.engine.draft_row(id, dependency, self.draft)
    }

    /// Gives a thing a temporary name, to break a *ring* of renames such as a swap.
    fn step_aside(&mut self, id: LocalId) -> Result<Drafted, Fatal> {
        self.engine.draft_aside(id, self.draft)
    }

    /// Undoes all since the last `ring_is_closed`, from the first step aside on. Without that call after a complete
    /// ring, a later one that fails would undo it too.
    fn take_back(&mut self) {
        self.draft.take_back();
    }
}
