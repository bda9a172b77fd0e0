//! Lets a file keep its known hash when it is renamed, linked or given other attributes.
//!
//! All of these give the file a new change time, as a write does. Reading it again would take as long as it is large,
//! and would turn any *rot* (silent corruption of the disk) into an edit that spreads to all hosts. But keeping the
//! hash of a file that was written would lose an edit. So it is kept only if the events, which the watcher passes on as
//! a `Hint`, or the link count explain the new change time. Where a `WriteRisk` remains, the file is read later and the
//! scrub decides between edit and rot.
//!
//! `Hint::has` holds if any of the given events is there. `PAIRED` is a rename within the folder, `WENT` the loss of a
//! name, and `HOT` a file that is still open for writing.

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
    /// Gives a file that was just seen the content of its inode, if its events exclude a write. `occupant` is the row
    /// at its name.
    pub(super) fn keep_content(
        &mut self,
        found: &mut ObservedEntry,
        occupant: Option<&(LocalId, Placed)>,
        hint: Hint,
    ) -> Result<Option<KeptContent>, Fatal> {
        let kept = self.content_to_keep(&found.stat, occupant, hint)?;
        // What was remembered about the inode's former names serves only one look.
        self.sightings.renamed_away.remove(&found.stat);
        let Some(kept) = kept else { return Ok(None) };
        let read = found.data.as_ref().map(|(content, _)| *content);
        // Bytes with another hash may be rot, and must not be sent. `content_was_kept` judges them.
        found.data.take_if(|(content, _)| *content != kept.content);
        found.body = Some(Body::File { size: found.stat.size, content: kept.content });
        Ok(Some(KeptContent { found: read, ..kept }))
    }

    /// The content that a file can keep without being read. `None` if the look is to be taken as it is.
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
        // The rest relies on having all events of the file. Until the first scan ends, it may have been written while
        // the daemon was stopped. `excludes_writes` says that no event of this name was missed, and that none was of a
        // writer. Only regular files have a hash to keep.
        if now.kind != Kind::File || !excludes_writes(hint) || !self.has_scanned() {
            return Ok(None);
        }
        let own = occupant.filter(|(_, row)| has_inode(row, now));
        // Nothing has changed, so there is nothing to explain.
        if own.and_then(|(_, row)| row.seen.as_ref()).is_some_and(|seen| is_unchanged(seen, now)) {
            return Ok(None);
        }
        let other = self.other_row_with(now, own.map(|(id, _)| *id))?;
        // The last known state of the inode: from the row at this name, from the row of a former name or hard link, or
        // from the memory of a row that has lost the file already.
        let (known, doubt) = match own.or(other.as_ref()) {
            // The content of a database includes its write-ahead log, which stays at the old name. So the file at the
            // new name may lack commits that the known hash includes.
            Some((id, _)) if own.is_none() && self.databases.has(*id) => return Ok(None),
            Some((id, row)) => (self.certain_content(*id, row), self.scrubs.doubts.risk(*id)),
            None => (self.sightings.renamed_away.get(now), None),
        };
        let Some((before, content)) = known else { return Ok(None) };
        let elsewhere = other.and_then(|(id, row)| self.certain_content(id, &row));
        // A change through another name was taken in there, or was the repair of that name. That row must have the
        // current change time, or it has missed a later change. And it must have the same content, or the change was a
        // write.
        let is_known_by_other_name = elsewhere.is_some_and(|(other_stat, other_content)| {
            other_stat.same_to_ctime(now) && other_content == content
        });
        // Besides an event at this name, three things let a file with the same size and modification time keep its
        // content: another name vouches for it, it has only lost names that were watched, or it is known to be damaged.
        // A read of that would fail, and the repair needs the sound hash.
        let is_known = before.same_content_hint(now)
            && (is_known_by_other_name
                || self.sightings.renamed_away.explains_lost_names(&before, now)
                || self.is_known_unreadable(now));
        // A file with further hard links may have been written through one of them without an event here. An earlier
        // `doubt` stays too, or the read that it asks for would be lost.
        let risk = remaining_risk(&before, now, hint).max(doubt);
        // `is_explained` holds if size and modification time are the same, no link was lost, and a rename, a new link
        // or a call like `chmod` accounts for the change time.
        let is_kept = is_known || is_explained(&before, now, hint);
        Ok(is_kept.then_some(KeptContent { content, risk, found: None }))
    }

    /// The content of a file that has only got a new name, as by `cp -al`. That raises no event at its old one. No risk
    /// is noted, and the first scan uses this too, or each such backup would have all files read again. The price is
    /// that a write through the new link which restores the time is taken for rot.
    fn content_of_newly_linked(
        &mut self,
        now: &Stat,
        occupant: Option<&(LocalId, Placed)>,
        hint: Hint,
    ) -> Result<Option<ContentId>, Fatal> {
        let Some((id, row)) = occupant else { return Ok(None) };
        let Some((before, content)) = self.certain_content(*id, row) else { return Ok(None) };
        let events = Hint::WROTE.with(Hint::HOT).with(Hint::CREATED).with(Hint::MOVED_HERE);
        // `is_newly_linked` asks for the same inode, size and modification time with a higher link count. `WROTE` and
        // `HOT` show a writer. After `CREATED` or `MOVED_HERE` the file has come back to this name, and may have been
        // written unwatched meanwhile. Keeping the hash without a risk would lose such an edit.
        if !now.is_newly_linked(&before) || hint.has(events) {
            return Ok(None);
        }
        // The row's hash may be outdated although size and modification time are the same: a write is suspected
        // already, a database has commits in its write-ahead log, or a power outage has damaged the file.
        let may_be_outdated = self.scrubs.doubts.risk(*id).is_some()
            || self.databases.has(*id)
            || self.lifecycle.outage.is_some();
        if may_be_outdated {
            return Ok(None);
        }
        // Another name in the folder has its own events, which may have been of a write. In the three cases below, the
        // rest of `content_to_keep` decides. It can keep the hash too, but notes a risk, so that the file is read.
        if let Some((other, row)) = self.other_row_with(now, Some(*id))?
            // That name is not in the log yet.
            && (row.base.is_none()
                // It was written through that name, or is still to be read there. This name would miss the edit.
                || row.content() != Some(content)
                // The hash at that name is itself unchecked, so its being equal proves nothing.
                || self.scrubs.doubts.risk(other).is_some())
        {
            return Ok(None);
        }
        // The row is about to get the new change time, which is late enough to make the file racy. It would then be
        // read after all, and rot would become an edit. The link explains that time, so it is marked like a read file.
        self.lifecycle.racy.was_read(*id);
        Ok(Some(content))
    }

    /// Whether a small file that waits to be sent has the same bytes, although its change time is new: it lost a hard
    /// link, for example. The engine reads it here, because later changes would overtake it while the watcher did. A
    /// database is left out, since the bytes of its main file are not all of its content.
    pub(super) fn still_has_unsent_content(
        &mut self,
        id: LocalId,
        row: &Placed,
        now: &Stat,
    ) -> bool {
        let Some((before, content)) = self.certain_content(id, row) else { return false };
        // Only a change that is queued or in flight (`is_ahead`) has a place to lose. Reading a large file would hold
        // up the engine. Another size or modification time shows a write, so no read is needed.
        self.pending.is_ahead(id)
            && now.size <= INLINE_BYTES_MAX
            && before.same_content_hint(now)
            && !self.databases.has(id)
            && self.hash_small(row) == Some(content)
    }

    /// The content of a file that counted as deleted and has not changed: a directory above it was renamed unwatched.
    fn content_while_gone(&self, now: &Stat, hint: Hint) -> Result<Option<ContentId>, Fatal> {
        // The change time is stored only if the file had the content of its base when it vanished.
        let gone = self.deletions.held.gone.get(&now.ino);
        // Another change time, or the event of a writer, means that it may have been edited since.
        if gone.is_none_or(|(_, _, ctime)| *ctime != Some(now.ctime))
            || hint.has(Hint::WROTE.with(Hint::HOT))
        {
            return Ok(None);
        }
        // A second write within one tick of the clock leaves the times as they are, and its event may still come. The
        // first scan needs no such caution: it reads those files again anyway. Nor is it needed if modification time
        // and change time differ (`shows_writes`), since any further write would set both to one value and so show, or
        // if they are so old that any event would have come (`is_long_unchanged`).
        if self.has_scanned() && !shows_writes(now) && !is_long_unchanged(&self.disk.folder, now) {
            return Ok(None);
        }
        let base = self.gone_as(now)?.and_then(|(_, row)| row.base);
        // A write within the same tick leaves the change time, and shows only in the size or the modification time.
        // With the old hash, that edit would be lost.
        Ok(base.and_then(|base| match base.view.body {
            Body::File { size, content } if size == now.size => {
                (base.view.attributes.mtime == now.mtime).then_some(content)
            }
            _ => None,
        }))
    }

    /// Notes that one of several hard links was deleted while no program wrote to it. That explains the new change time
    /// and the lower link count at the other names, which get no event.
    pub(super) fn note_lost_name(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // A rename (`PAIRED`) loses no name. And this name vouches for the others, so it must not have missed a write,
        // be unread, or await a read because of a writer: the other names would keep the old hash, and lose the edit.
        if hint.has(Hint::WENT)
            && !hint.has(Hint::PAIRED)
            && excludes_writes(hint)
            && let Some((id, row)) = self.row_at(parent, name)?
            && let Some((stat, _)) = self.certain_content(id, &row)
            // `OtherNames` may pass. It stands for a write through a link outside the folder, and while such a link
            // exists, `remaining_risk` has the other names read anyway.
            && self.scrubs.doubts.risk(id) != Some(WriteRisk::Writer)
            // A file with one name has no other to vouch for, and would only fill the bounded list. But the row's link
            // count may be from before the other name was made.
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
        // Only a name whose events are taken in can vouch for the file. A row in quarantine or at an ignored path may
        // have missed a write.
        let is_watched = row.parent != LocalId::QUARANTINE && !self.is_ignored_row(id, &row)?;
        Ok(is_watched.then_some((id, row)))
    }

    /// The content of a row with the `stat` that belongs to it, unless the file has to be read again.
    pub(in crate::engine) fn certain_content(
        &self,
        id: LocalId,
        row: &Placed,
    ) -> Option<(Stat, ContentId)> {
        // A change time of zero marks a file that could not be read, and whose content is only assumed. A racy file
        // changed just before the last stop, so a second write may hide behind its times.
        let seen = row.seen.as_ref().filter(|seen| {
            seen.stat.ctime != Time::default() && !self.lifecycle.racy.has(id, seen)
        })?;
        Some((seen.stat, row.content()?))
    }

    /// Follows up on [`Self::keep_content`] once the row at the name is updated, unless that row has another content.
    pub(super) fn content_was_kept(
        &mut self,
        parent: LocalId,
        name: &Name,
        kept: KeptContent,
    ) -> Result<(), Fatal> {
        let KeptContent { content, risk, found } = kept;
        let row = self.row_at(parent, name)?.filter(|(_, row)| row.content() == Some(content));
        let Some((id, row)) = row else { return Ok(()) };
        let Some(stat) = row.seen.as_ref().map(|seen| seen.stat) else { return Ok(()) };
        // The next start would otherwise read the file because of its recent change time.
        self.lifecycle.explained.insert(id, &stat);
        // If this unread file is rotten, other nodes have the only sound copies, under its old name. So the deletion of
        // that name waits until a majority holds the content for the new one.
        self.note_new_name(id, &row);
        // A large file is normally offered to the other nodes when it is read. This new link is not read, so it is
        // offered here, and later changes do not overtake it. A row with a base was usually just renamed, and the other
        // nodes have its bytes. If not, it is offered when its proposal is drafted. A small file travels inside its
        // proposal. A row that is not queued is not to be sent now, one that is on offer needs no second offer, and
        // nothing is offered while a halt stops proposals.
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

    /// Remembers the content of a file that was renamed within the folder, before its row takes another file or none. A
    /// file that may have been written is not remembered, nor a database, whose write-ahead log stays at the old name.
    pub(super) fn note_renamed_away(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // Without both events it has left the folder or not moved at all, and no new name will ask for the hash. A
        // doubt belongs to the row and would not go along, so the new name would trust an unchecked hash.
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

    /// Call it when a look is dropped. If only its hint told of a write, and size and modification time are as before,
    /// the next look would let the file keep its hash and the edit would be lost. So the file is read anew.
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
        // It may hold an edit, which a repair from another host would overwrite. So it must be unchanged and without
        // the event of a writer, or have only a change that lets it keep its hash. A remaining `WriteRisk` is not asked
        // for: it only calls for a read, and these bytes cannot be read.
        if !is_as_known && self.content_to_keep(&stat, occupant.as_ref(), hint)?.is_none() {
            return Ok(false);
        }
        self.appeared(parent, name, ObservedEntry::unread(stat), hint)?;
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        // The error may have been a passing one, so the engine tries the read itself.
        Ok(self.hash_small(&row) == Some(UNREADABLE)
            && self.suspect_rot(id, &row, UNREADABLE, None)?)
    }
}

fn has_inode(row: &Placed, stat: &Stat) -> bool {
    row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat))
}
