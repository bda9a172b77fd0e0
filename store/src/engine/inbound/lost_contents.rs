//! Ends the wait for contents that no member has any more.
//!
//! Such a content has a file in the log and bytes on no node. This happens when a file is deleted on all nodes before
//! one of them replicated it, and the deletion then does not take effect in the log. A node that waits for the content
//! would wait for ever. So it asks all members, at least twice. Each has to answer each time, so a host that is down
//! puts the verdict off. When no member has the content, an older version here becomes the current one; if there is
//! none, the file is deleted from the log. The files of a service with cuts are left out: only the admin lets those fall
//! back, and all together (`whole_cuts.rs`).
//!
//! A wrong verdict destroys data. So wherever a node is in doubt, it answers that it has the content, or not at all.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::op::Op;
use pickbox_types::record::{FileId, Record};
use pickbox_types::requests::{Freshness, Query, Request};
use pickbox_types::writers::Reach;

use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Time between two searches, in which the members have to answer.
const ASK_MS: u64 = 3_000;
/// Most contents in one request.
const CONTENTS_MAX: usize = 256;
/// A file without an older version is given up after this many searches. Nodes that have an older version go on with it
/// sooner, and theirs is better than none.
const LAST_ROUNDS: u32 = 5;
/// Files of one content that are looked at. A content of more files counts as present.
const FILES_MAX: usize = 4_096;

impl Engine {
    /// Asks all members for missing contents, and ends the wait for those that are lost.
    pub(in crate::engine) fn search_contents(&mut self) -> Result<(), Fatal> {
        // This judges the last search, which began while `knows_contents` held. It acts only on files that still wait.
        self.end_lost_contents()?;
        if self.clock.now_ms < self.inbound.content_search.next_ms || !self.knows_contents() {
            return Ok(());
        }
        self.inbound.content_search.next_ms = self.clock.now_ms + ASK_MS;
        // These are the contents whose fetch has found no reachable node that has them.
        let mut missing = Vec::new();
        for content in self.contents.transfers.missing() {
            missing.push((self.services_waiting_for(content)?.is_empty(), content));
        }
        // Those of services come first. Many others could fill the request, and keep a service down without a word.
        missing.sort_unstable();
        let mut contents = BTreeSet::new();
        for (_, content) in missing {
            // Only a content that keeps a file from being placed is worth it, and this node is a member to ask too.
            if contents.len() < CONTENTS_MAX
                && self.inbound.stuck.wants(content)
                && !self.has_content(content)?
            {
                contents.insert(content);
            }
        }
        if contents.is_empty() {
            // A content that is missing again later starts with a count of zero.
            self.inbound.content_search.clear();
            return Ok(());
        }
        let peers = self.peers();
        let question = PeerRequest::Contents { contents: contents.iter().copied().collect() };
        let number = self.inbound.content_search.begin(contents, &peers);
        for peer in peers {
            self.ask_peer(peer, number, question.clone())?;
        }
        Ok(())
    }

    /// Answers which of these contents this node does not have; `None` while it cannot know.
    pub(in crate::engine) fn lacks(
        &self,
        contents: &[ContentId],
    ) -> Result<Option<PeerResponse>, Fatal> {
        if !self.knows_contents() {
            return Ok(None);
        }
        let mut lacking = Vec::new();
        for content in contents.iter().take(CONTENTS_MAX) {
            if !self.has_content(*content)? {
                lacking.push(*content);
            }
        }
        Ok(Some(PeerResponse::Lacks { contents: lacking }))
    }

    /// Takes in the answer of a member: it has none of these contents.
    pub(in crate::engine) fn lacks_answered(
        &mut self,
        from: NodeId,
        number: u64,
        contents: Vec<ContentId>,
    ) {
        self.inbound.content_search.answer(from, number, &contents.into_iter().collect());
    }

    /// The contents that none of the members that answer has. There are none while this node cannot know what it has.
    pub(in crate::engine) fn unavailable_contents(&self) -> impl Iterator<Item = ContentId> {
        self.inbound.content_search.unavailable().filter(|_| self.knows_contents())
    }

    /// The members that have not answered the last search.
    pub(in crate::engine) fn absent_members(&self) -> impl Iterator<Item = NodeId> {
        self.inbound.content_search.absent()
    }

    /// Whether this node knows all that its disk holds. Before the first scan has ended and the files that were there
    /// at the join are compared, a file without a row may have any content. A halted node may not see its folder at
    /// all.
    fn knows_contents(&self) -> bool {
        self.has_scanned() && self.has_adopted() && self.may(Activity::Place)
    }

    /// Whether this node has a content, or may have it: in the folder, in staging, in quarantine or in the history.
    fn has_content(&self, content: ContentId) -> Result<bool, Fatal> {
        let aside: Vec<LocalId> = self.pending.quarantined().collect();
        for id in aside {
            if self.row(id)?.is_some_and(|row| row.content() == Some(content)) {
                return Ok(true);
            }
        }
        let files = self.index.holders_of_content(content, FILES_MAX)?;
        for id in &files {
            // `incoming` has the bytes of small files that are not placed yet. No row shows those, and they may be the
            // last copy.
            if self.inbound.incoming.has(*id, content) || self.may_have(*id, content)? {
                return Ok(true);
            }
        }
        let is_staged = self.look_in_staging(content).may_exist();
        // The log here may be ahead or behind. If it does not name the content, this node cannot say that it has none.
        // At `FILES_MAX` the list is cut off, and a file that was not looked at may have the bytes.
        let is_known = !files.is_empty() && files.len() < FILES_MAX;
        Ok(is_staged
            || !is_known
            || self.disk.history.has(content)
            // A version of a service's large file may exist only as patches, from which it can be computed.
            || self.disk.history.patches().has(content))
    }

    /// Whether the row of a file has a content, or may have it: it is not read yet, or not settled.
    fn may_have(&self, id: FileId, content: ContentId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let Some(row) = self.row(local)? else { return Ok(false) };
        // The hash of an unread file is unknown, so it may be this very content.
        let is_unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        // While work is pending for the row, such as a look or a rename, the disk may have other bytes than the row
        // says. If those are the last copy, a denial would get the file reverted or deleted on all nodes. The wait for
        // the content itself is no pending work of the row, so it does not prevent the verdict.
        let is_open = self.pending.is_unsettled(local);
        Ok(row.content() == Some(content) || is_unread || is_open)
    }

    /// Lets the files that wait for lost contents go on without them.
    fn end_lost_contents(&mut self) -> Result<(), Fatal> {
        let mut ended = 0;
        let mut first = None;
        for (content, rounds) in self.inbound.content_search.lost() {
            for id in self.inbound.stuck.waiting_for(content) {
                let Some(record) = self.index.record(id)? else { continue };
                // The file has got a newer version meanwhile, which is not lost.
                if content_of(Some(&record)) != Some(content) {
                    continue;
                }
                if !self.may_fall_back_alone(id)? {
                    continue;
                }
                let goes_on = self.keep_local_version(id)?;
                // This node has no older version. Another one may, and gets time to propose it before the file is
                // deleted.
                if !goes_on && rounds < LAST_ROUNDS {
                    continue;
                }
                if !goes_on {
                    self.give_up_file(id, record);
                }
                ended += 1;
                if first.is_none() {
                    first = self.index.path_of(id)?;
                }
            }
        }
        if let Some(path) = first {
            log::error!(
                "event=content_gone files={ended} first=\"{path}\" text=\"no host has the \
                 content of these files any more: they are reverted to an older version if \
                 there is one, and otherwise removed from the cluster\""
            );
        }
        Ok(())
    }

    /// Whether this node may revert or delete a single file.
    fn may_fall_back_alone(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(self.index.path_of(id)?.is_none_or(|path| {
            // The other files of the service would stay as a later cut has them, a state that it never had.
            !self.index.services().has_cuts_above(&path)
                // The log would refuse the change, and the sound file here would be set aside as a foreign edit. The
                // writer of the directory decides.
                && self.writers.fence_at(&path, Reach::Entry).is_none()
        }))
    }

    /// Proposes to delete a file whose content is lost. The deletion names the lost version, so a newer one wins over
    /// it. It goes the way of a client's write, but nobody waits for the answer. Each search proposes it at most once,
    /// since `ContentSearch::lost` hands out a verdict only once. The deletion from a later search has no effect if the
    /// file is gone by then.
    fn give_up_file(&mut self, id: FileId, record: Record) {
        let reply = Box::new(|answer| log::debug!("event=file_given_up answer={answer:?}"));
        let request = Request { query: Query::Status, freshness: Freshness::Local, reply };
        self.take_write(ApiWrite::new(request, Op::Delete { id, base: record.version }));
    }

    /// Makes the version on this disk the next one of its file; false if there is none.
    fn keep_local_version(&mut self, id: FileId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let Some(mut row) = self.row(local)? else { return Ok(false) };
        // Only defensive: `row_of` finds a row by its base, and the caller has just read the record.
        let (Some(base), Some(record)) = (&mut row.base, self.index.record(id)?) else {
            return Ok(false);
        };
        // A file that is gone has no version to send. An unread one has changed since the search began, and may be the
        // lost content itself. The caller then waits, and `may_have` keeps the content out of further searches until
        // the file is read. From `LAST_ROUNDS` on, the caller deletes it from the log instead. Bytes here that differ
        // from the base outlive that: an edit beats a deletion, so they are sent as a new file.
        if row.seen.as_ref().is_none_or(|seen| seen.body.is_none()) {
            return Ok(false);
        }
        // With the lost version as its base, the file on this disk counts as an edit of it, and is sent without a
        // conflict. Place and attributes of the base stay, so that the log's rename or `chmod` is still placed here and
        // not undone.
        let agreed = self.agreed_of(&record);
        base.view.body = agreed.view.body;
        base.version = agreed.version;
        self.set_row(local, Some(&row))?;
        self.settle(local)?;
        Ok(true)
    }
}
