//! Lets a file keep its content when it is renamed, linked or given other attributes. Reading it again would take as
//! long as it is large, and would make an edit of any rot in it.

use pickbox_fs::Found;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;

use crate::contents::UNREADABLE;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::wall_clock::is_long_unchanged;
use crate::engine::row_view::is_unchanged;
use crate::engine::scrub::evidence::{
    WriteRisk, excludes_writes, is_explained, remaining_risk, shows_writes,
};
use crate::engine::sightings::observed_entry::ObservedEntry;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// The content that a file keeps.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeptContent {
    content: ContentId,
    /// Why it may have been written all the same.
    risk: Option<WriteRisk>,
    /// The hash of its bytes, if the watcher read them.
    found: Option<ContentId>,
}

impl Engine {
    /// Gives a file that was just seen the content of its inode, if its events exclude a write. `occupant` is the row at
    /// its name.
    pub(super) fn keep_content(
        &mut self,
        found: &mut ObservedEntry,
        occupant: Option<&(LocalId, Placed)>,
        hint: Hint,
    ) -> Result<Option<KeptContent>, Fatal> {
        let kept = self.content_to_keep(&found.stat, occupant, hint)?;
        self.sightings.renamed_away.remove(&found.stat);
        let Some(kept) = kept else { return Ok(None) };
        let read = found.data.as_ref().map(|(content, _)| *content);
        found.data.take_if(|(content, _)| *content != kept.content);
        found.body = Some(Body::File { size: found.stat.size, content: kept.content });
        Ok(Some(KeptContent { found: read, ..kept }))
    }

    fn content_to_keep(
        &mut self,
        now: &Stat,
        occupant: Option<&(LocalId, Placed)>,
        hint: Hint,
    ) -> Result<Option<KeptContent>, Fatal> {
        if let Some(content) = self.content_while_gone(now, hint)? {
            return Ok(Some(KeptContent { content, risk: None, found: None }));
        }
        if let Some(content) = self.content_of_newly_linked(now, occupant, hint)? {
            return Ok(Some(KeptContent { content, risk: None, found: None }));
        }
        if now.kind != Kind::File || !excludes_writes(hint) || !self.has_scanned() {
            return Ok(None);
        }
        let own = occupant.filter(|(_, row)| has_inode(row, now));
        if own.and_then(|(_, row)| row.seen.as_ref()).is_some_and(|seen| is_unchanged(seen, now)) {
            return Ok(None);
        }
        let other = self.other_row_with(now, own.map(|(id, _)| *id))?;
        let (known, doubt) = match own.or(other.as_ref()) {
            // The content of a database includes its write-ahead log, which stays at the old name.
            Some((id, _)) if own.is_none() && self.databases.has(*id) => return Ok(None),
            Some((id, row)) => (self.certain_content(*id, row), self.scrubs.doubts.risk(*id)),
            None => (self.sightings.renamed_away.get(now), None),
        };
        let Some((before, content)) = known else { return Ok(None) };
        // A change through another name was taken in there, or was the repair of that name.
        let elsewhere = other.and_then(|(id, row)| self.certain_content(id, &row));
        let is_known = before.same_content_hint(now)
            && (elsewhere.is_some_and(|it| it.0.same_to_ctime(now) && it.1 == content)
                || self.sightings.renamed_away.explains_lost_names(&before, now)
                || self.is_known_unreadable(now));
        let risk = remaining_risk(&before, now, hint).max(doubt);
        let is_kept = is_known || is_explained(&before, now, hint);
        Ok(is_kept.then_some(KeptContent { content, risk, found: None }))
    }

    /// The content of a file that has only got a new name, as by `cp -al`. That raises no event at its old one.
    fn content_of_newly_linked(
        &mut self,
        now: &Stat,
        occupant: Option<&(LocalId, Placed)>,
        hint: Hint,
    ) -> Result<Option<ContentId>, Fatal> {
        let Some((id, row)) = occupant else { return Ok(None) };
        let Some((before, content)) = self.certain_content(*id, row) else { return Ok(None) };
        let events = Hint::WROTE.with(Hint::HOT).with(Hint::CREATED).with(Hint::MOVED_HERE);
        if !now.is_newly_linked(&before)
            || hint.has(events)
            || self.scrubs.doubts.risk(*id).is_some()
            || self.databases.has(*id)
            || self.lifecycle.outage.is_some()
        {
            return Ok(None);
        }
        // A new name in the folder has its own event, and what was found there holds for this name too.
        if let Some((other, row)) = self.other_row_with(now, Some(*id))?
            && (row.base.is_none()
                || row.content() != Some(content)
                || self.scrubs.doubts.risk(other).is_some())
        {
            return Ok(None);
        }
        // The link explains the new change time, however late that is.
        self.lifecycle.racy.was_read(*id);
        Ok(Some(content))
    }

    /// Whether a small file that is ahead of the log has the same bytes, although its change time is new: it lost a hard
    /// link, for example. While the watcher read it again, later changes would overtake it (P10).
    pub(super) fn still_has_unsent_content(
        &mut self,
        id: LocalId,
        row: &Placed,
        now: &Stat,
    ) -> bool {
        let Some((before, content)) = self.certain_content(id, row) else { return false };
        self.pending.is_ahead(id)
            && now.size <= INLINE_BYTES_MAX
            && before.same_content_hint(now)
            && !self.databases.has(id)
            && self.hash_small(row) == Some(content)
    }

    /// The content of a file that counted as deleted and has not changed: a directory above it was renamed unwatched.
    fn content_while_gone(&self, now: &Stat, hint: Hint) -> Result<Option<ContentId>, Fatal> {
        let gone = self.deletions.held.gone.get(&now.ino);
        if gone.is_none_or(|(_, _, ctime)| *ctime != Some(now.ctime))
            || hint.has(Hint::WROTE.with(Hint::HOT))
            // The first scan reads files again that may have changed within one tick.
            || self.has_scanned() && !shows_writes(now) && !is_long_unchanged(&self.disk.folder, now)
        {
            return Ok(None);
        }
        let base = self.gone_as(now)?.and_then(|(_, row)| row.base);
        Ok(base.and_then(|base| match base.view.body {
            Body::File { size, content } if size == now.size => {
                (base.view.attributes.mtime == now.mtime).then_some(content)
            }
            _ => None,
        }))
    }

    /// Notes that a name of a file was deleted while no program wrote to it, if the file has another row.
    pub(super) fn note_lost_name(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        if hint.has(Hint::WENT)
            && !hint.has(Hint::PAIRED)
            && excludes_writes(hint)
            && let Some((id, row)) = self.row_at(parent, name)?
            && let Some((stat, _)) = self.certain_content(id, &row)
            && self.scrubs.doubts.risk(id) != Some(WriteRisk::Writer)
            && (stat.nlink > 1 || self.other_row_with(&stat, Some(id))?.is_some())
        {
            self.sightings.renamed_away.lose_name(&stat);
        }
        Ok(())
    }

    /// A row in the folder that has the inode of a file, other than `own`.
    fn other_row_with(
        &mut self,
        stat: &Stat,
        own: Option<LocalId>,
    ) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let Some(id) = self.tables()?.of_inode(stat.ino)?.filter(|id| Some(*id) != own) else {
            return Ok(None);
        };
        let Some(row) = self.row(id)?.filter(|row| has_inode(row, stat)) else { return Ok(None) };
        let is_watched = row.parent != LocalId::QUARANTINE && !self.is_ignored_row(id, &row)?;
        Ok(is_watched.then_some((id, row)))
    }

    /// The content of a row with the `stat` that belongs to it, unless the file has to be read again.
    pub(in crate::engine) fn certain_content(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Option<(Stat, ContentId)> {
        // See `closed_to_this_daemon` for the time.
        let seen = row.seen.as_ref().filter(|seen| {
            seen.stat.ctime != Time::default() && !self.lifecycle.racy.has(id, seen)
        })?;
        Some((seen.stat, row.content()?))
    }

    /// The row at a name has taken in what [`Self::keep_content`] gave it.
    pub(super) fn content_was_kept(
        &mut self,
        parent: LocalId,
        name: &Name,
        KeptContent { content, risk, found }: KeptContent,
    ) -> Result<(), Fatal> {
        let row = self.row_at(parent, name)?.filter(|(_, row)| row.content() == Some(content));
        let Some((id, row)) = row else { return Ok(()) };
        let Some(stat) = row.seen.as_ref().map(|seen| seen.stat) else { return Ok(()) };
        self.lifecycle.explained.insert(id, &stat);
        self.note_new_name(id, &row);
        // A new link goes out at once like any large file, so that later changes do not overtake it.
        if row.base.is_none()
            && stat.size > INLINE_BYTES_MAX
            && self.pending.is_queued(id)
            && !self.pending.is_offered(id)
            && self.may(Activity::Propose)
        {
            self.offer(id, &row)?;
        }
        self.test_kept_content(id, &row, found, risk)
    }

    /// Remembers the content of a file that was renamed, before its row takes another file or none.
    pub(super) fn note_renamed_away(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        if hint.has(Hint::WENT)
            && hint.has(Hint::PAIRED)
            && excludes_writes(hint)
            && let Some((id, row)) = self.row_at(parent, name)?
            && self.scrubs.doubts.risk(id).is_none()
            && !self.databases.has(id)
            && let Some((stat, content)) = self.certain_content(id, &row)
        {
            self.sightings.renamed_away.insert(stat, content);
        }
        Ok(())
    }

    /// A look is discarded. If only its hint tells of a write, the file must not keep its content.
    pub(super) fn look_is_discarded(
        &mut self,
        occupant: Option<&(LocalId, Placed)>,
        found: &Stat,
        hint: Hint,
    ) -> Result<(), Fatal> {
        match occupant {
            Some((id, Placed { seen: Some(seen), .. }))
                if hint.has(Hint::WROTE)
                    && found.kind == Kind::File
                    && seen.stat.same_content_hint(found) =>
            {
                self.take_as_edit(*id)
            }
            _ => Ok(()),
        }
    }

    /// The disk could not return the bytes of a small file to the watcher. Returns whether the file is to be repaired,
    /// because a write can be excluded.
    pub(super) fn saw_damaged(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<bool, Fatal> {
        let Found::Present(stat) = self.look(parent, name) else { return Ok(false) };
        let occupant = self.row_at(parent, name)?;
        let known = occupant.as_ref().and_then(|(id, row)| self.certain_content(*id, row));
        let is_as_known = known.is_some_and(|(known, _)| known.same_to_ctime(&stat))
            && !hint.has(Hint::WROTE.with(Hint::HOT));
        if !is_as_known && self.content_to_keep(&stat, occupant.as_ref(), hint)?.is_none() {
            return Ok(false);
        }
        self.appeared(parent, name, ObservedEntry::unread(stat), hint)?;
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        Ok(self.hash_small(&row) == Some(UNREADABLE)
            && self.suspect_rot(id, &row, UNREADABLE, None)?)
    }
}

fn has_inode(row: &Placed, stat: &Stat) -> bool {
    row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat))
}
