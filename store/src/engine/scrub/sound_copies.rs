//! Lets the changes of *rotten* files go on, those whose bytes the disk has corrupted.
//!
//! A file that was renamed over another one, or linked, needs its bytes for a proposal. Its own would spread the rot,
//! so they are taken from a sound copy that is fetched into staging. The file is repaired once its change is committed.

use pickbox_fs::Found;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use super::ROTTEN_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::whole_name;
use crate::engine::outbound::transfers::large_content;
use crate::engine::pending::reason::{Blocker, Wait};
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Prepares the bytes of a row for a proposal if its file is rotten, and tells why the proposal has to wait.
    pub(in crate::engine) fn wait_for_sound_copy(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<Option<Blocker>, Fatal> {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return Ok(None) };
        // It is not decided yet whether its bytes are rot or an edit.
        // A suspicion about another content is outdated: the file was edited since, and that edit must not wait.
        if self.scrubs.suspects.get(id).is_some_and(|suspect| suspect.expected == content) {
            return Ok(Some(Blocker::Corrupt));
        }
        // An earlier call has offered or read the sound bytes already. An offer of the file's own bytes is dropped as
        // soon as their hash shows rot, so it never leads to a proposal.
        let has_copy = self.pending.is_offered(id) || self.outbound.data.get(id, content).is_some();
        // The proposal goes on if the file's own bytes are sound, or if those of a sound copy are at hand.
        if !self.scrubs.is_rotten(id, content) || has_copy || self.take_sound_copy(id, row)? {
            return Ok(None);
        }
        // The empty list names no node that is known to have it. When the copy comes, `repair_with` resumes the change.
        self.fetch_from(content, seen.stat.size, Vec::new());
        if self.contents.transfers.has_failed(content) {
            // No node has sent a copy, and that may take for ever. So the change is put aside, and no flush waits for
            // it.
            self.leave_out(id, LeftOut::Corrupt)?;
        }
        Ok(Some(Blocker::Corrupt))
    }

    /// Notes a row that has kept the content of its inode unread, if that is large and has to be proposed for it.
    /// [`Self::awaited_new_name`] then holds back the deletion of the old name. A small content travels inside its
    /// proposal and has no offer to wait for. Its old name is not held back, which is a documented limit.
    pub(in crate::engine) fn note_new_name(&mut self, id: LocalId, row: &Placed) {
        let body = row.seen.as_ref().and_then(|seen| seen.body.as_ref());
        if let Some(content) = body.and_then(large_content)
            // If the base has this content, the log has it for this row already, and a deletion cannot take it away.
            && row.base.as_ref().map(|base| &base.view.body) != body
        {
            if self.scrubs.new_names.len() >= ROTTEN_MAX {
                // The list is bounded; that deletion does not wait then.
                self.scrubs.new_names.pop_first();
            }
            self.scrubs.new_names.insert(content, id);
        }
    }

    /// The row that the deletion of a file with this body has to wait for: a new name of the same inode, whose content
    /// is not on a majority yet. If the file turns out to be rotten, the other nodes have the only sound copies. After
    /// the deletion those would depend on their histories, which may have no room for them.
    pub(in crate::engine) fn awaited_new_name(
        &mut self,
        body: &Body,
    ) -> Result<Option<LocalId>, Fatal> {
        let Some(content) = large_content(body) else { return Ok(None) };
        let Some(&id) = self.scrubs.new_names.get(&content) else { return Ok(None) };
        // The row has no pending change any more, so nothing would ever end the wait.
        if !self.pending.is_unsettled(id) {
            self.scrubs.new_names.remove(&content);
            return Ok(None);
        }
        // An offer has holders once a majority has the content. Without an offer, the file has yet to be read, or is
        // suspected or known to be rotten (`distrusts`).
        let is_on_its_way = match self.pending.offer(id) {
            Some(offer) => offer.holders.is_none(),
            None => self.pending.awaits_look(id) || self.scrubs.distrusts(id),
        };
        // If the new name waits for anything but its content, that may in turn wait for the deletion, and neither would
        // go.
        // The waits that are listed end without the deletion: the transfer, a look of the watcher, the turn in the
        // outbox (`None`), a majority for the content, and the verdict on corrupt bytes or their sound copy.
        let is_blocked = self.pending.reason(id).is_some_and(|reason| {
            !matches!(
                reason,
                Wait::Offered
                    | Wait::Look { .. }
                    | Wait::Queued(None | Some(Blocker::Content | Blocker::Corrupt))
            )
        });
        let waits = is_on_its_way
            && !is_blocked
            // If the new name was edited since, it no longer needs the old bytes.
            && self.row(id)?.and_then(|row| row.content()) == Some(content);
        Ok(waits.then_some(id))
    }

    /// Resumes the change of a rotten file, if it was put aside for lack of sound bytes.
    pub(super) fn resume_change(&mut self, id: LocalId) -> Result<(), Fatal> {
        if let Some(path) = self.path_of_row(id)?
            && self.sightings.left_out.get(&path) == Some(LeftOut::Corrupt)
        {
            self.sightings.left_out.remove(&path);
        }
        // A row that was put aside counts as refused, and no event would have it compared again.
        if self.pending.is_refused(id) { self.settle(id) } else { Ok(()) }
    }

    /// The file in staging that stands in for the rotten file of a row.
    pub(in crate::engine) fn sound_copy(&self, id: LocalId, row: &Placed) -> Option<(Name, Stat)> {
        let name = whole_name(row.content().filter(|content| self.scrubs.is_rotten(id, *content))?);
        let Found::Present(stat) = self.disk.staging.look(&name) else { return None };
        Some((name, stat))
    }

    /// Offers or reads the sound copy of a rotten file. False if there is none.
    fn take_sound_copy(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some((name, stat)) = self.sound_copy(id, row) else { return Ok(false) };
        if stat.size > INLINE_BYTES_MAX {
            self.offer(id, row)?;
            return Ok(true);
        }
        let Ok((_, Some(data))) = self.disk.staging.read_small(&name, INLINE_BYTES_MAX) else {
            return Ok(false);
        };
        // The bytes are stored under their true hash, so a damaged copy is never sent as the row's content. The draft
        // then finds no bytes with that content (`small_bytes`), and leaves the row out of the proposal.
        self.outbound.data.insert(id, ContentId::of(&data), data);
        Ok(true)
    }
}
